//! The tenants of the cluster, for its operators, and the tenant of a login.

use std::ops::Bound::{Excluded, Unbounded};

use streambus_broker_shard::remote_asks;
use streambus_metadata::Refusal;
use streambus_metadata::tables::{FormerTenant, Tenant};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::split;

use super::Call;
use crate::broker::Broker;
use crate::host::Host;

impl<H: Host> Call<H> {
    /// The tenant that the connection's listener is bound to. A service logs its callers in as a
    /// listener without one does.
    pub(super) fn bound_tenant(&self) -> Option<&str> {
        let listener = self.config().listeners.get(self.conn.view.listener())?;
        let tenant = listener.tenant.as_deref();
        tenant.filter(|_| !self.conn.is_in_process)
    }

    /// The user, with its tenant, that a proven name stands for on this listener.
    ///
    /// # Errors
    /// Why the login fails, for the log.
    pub(crate) fn principal_of(&self, login: &str) -> Result<Principal, String> {
        self.broker.image(|image| {
            let (tenant, name) = match (self.bound_tenant(), image.split_user(login)) {
                (None, None) => return Ok(Principal::user(login)),
                (Some(bound), Some((other, _))) if other != bound => {
                    return Err(format!("a user of tenant {other} at a listener of {bound}"));
                }
                (_, Some(named)) => named,
                (Some(bound), None) => (bound, login),
            };
            if name.is_empty() || image.tenant(tenant).is_none() {
                return Err(format!("no user of a tenant that exists: {tenant}"));
            }
            Ok(Principal::user(name).within(Some(tenant)))
        })
    }
}

impl Call {
    /// Whether this node gives a name of the form `ID/NAME` only to users with a password.
    pub fn names_only_by_passwords(&self) -> bool {
        self.broker.guard.security.names_only_by_passwords()
    }
}

/// All tenants of the cluster, for an operator.
pub struct Tenants<'c, H> {
    call: &'c Call<H>,
}

impl<H: Host> Call<H> {
    /// The tenants. Only for a request that has passed a gate on the cluster.
    pub fn tenants(&self) -> Tenants<'_, H> {
        let is_cleared = self.is_cleared || !self.is_restricted();
        assert!(
            is_cleared && self.conn.tenant.is_none(),
            "tenants are not for everybody"
        );
        Tenants { call: self }
    }
}

impl<H: Host> Tenants<'_, H> {
    /// The next `count` tenants after an id.
    pub fn page(&self, after: &str, count: usize) -> Vec<(String, Tenant)> {
        self.call.broker.image(|image| {
            let all = image.table::<Tenant>();
            let next = all
                .range::<str, _>((Excluded(after), Unbounded))
                .take(count);
            next.map(|(id, one)| (id.clone(), one.clone())).collect()
        })
    }

    /// The tenant with this id.
    pub fn get(&self, id: &str) -> Option<Tenant> {
        self.call.broker.image(|image| image.tenant(id).cloned())
    }

    /// Whether the last tenant with this id was deleted. Then no login with that id succeeds.
    pub fn was_deleted(&self, id: &str) -> bool {
        self.call.broker.image(|image| {
            image.tenant(id).is_none() && image.table::<FormerTenant>().contains_key(id)
        })
    }

    /// Refuses a new tenant that would take the cluster's own admins in.
    ///
    /// # Errors
    /// The refusal.
    pub fn check_admins_stay(&self, id: &str) -> Result<(), Refusal> {
        let security = &self.call.config().security;
        let mut names = { security.super_user_names() }.chain(security.admin_user.as_deref());
        let Some(name) = names.find(|name| split(name).is_some_and(|(of, _)| of == id)) else {
            return Ok(());
        };
        let message = format!(
            "the super user {name:?} would become a user of tenant {id}; choose another id"
        );
        Err(Refusal::new(ErrorCode::PolicyViolation, message))
    }
}

impl Tenants<'_, Broker> {
    /// The connections of a tenant's clients to all nodes. `None` if one does not answer.
    pub async fn connections(&self, id: &str) -> Option<u64> {
        remote_asks::tenant_connections(&self.call.broker.shard.messenger, id).await
    }
}
