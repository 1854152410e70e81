//! Whom a stored query acts as.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use streambus_proto::in_process::Caller;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::joined;

use crate::error::{RefusalKind, Result};

/// A [`Caller`] as the catalogue stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    /// `None` for the default tenant.
    pub(crate) tenant: Option<String>,
    pub(crate) user: String,
    /// Where the query was created from. ACLs may name a host.
    pub(crate) address: IpAddr,
}

impl Owner {
    /// The name that one of its topics has for an operator.
    pub(crate) fn stored_name(&self, topic: &str) -> String {
        let tenant = self.tenant.as_ref();
        tenant.map_or_else(|| topic.to_owned(), |id| joined(id, topic))
    }

    /// Refuses a caller that could not be restored exactly, because its query would act as another.
    pub(crate) fn of(caller: &Caller) -> Result<Owner> {
        let owner = Owner {
            tenant: caller.principal.tenant().map(str::to_owned),
            user: caller.principal.name().to_owned(),
            address: caller.address,
        };
        if owner.caller() != caller.without_port() {
            let message = format!("{} can have no queries", caller.principal);
            return Err(RefusalKind::Forbidden.because(message));
        }
        Ok(owner)
    }

    pub(crate) fn caller(&self) -> Caller {
        Caller {
            principal: Principal::user(&self.user).within(self.tenant.as_deref()),
            port: 0,
            address: self.address,
        }
    }

    /// The user's name in the whole cluster.
    pub(crate) fn login(&self) -> String {
        self.tenant
            .as_ref()
            .map_or_else(|| self.user.clone(), |id| joined(id, &self.user))
    }

    /// Whether both are the same user, wherever they connect from.
    pub(crate) fn is(&self, other: &Owner) -> bool {
        (&self.tenant, &self.user) == (&other.tenant, &other.user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_owns_no_query() {
        let caller = |principal| Caller {
            principal,
            address: [10, 0, 0, 1].into(),
            port: 0,
        };
        let alice = caller(Principal::user("alice").within(Some("a")));
        assert_eq!(Owner::of(&alice).unwrap().caller(), alice);
        assert!(Owner::of(&caller(Principal::service("alice"))).is_err());
    }
}
