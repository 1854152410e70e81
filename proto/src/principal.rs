//! Who sends a request.

use std::fmt;
use std::sync::Arc;

/// The user on whose behalf a connection acts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    name: Arc<str>,
    is_service: bool,
    tenant: Option<Arc<str>>,
}

impl Principal {
    /// The user with this name. The caller has verified that the name is true.
    pub fn user(name: &str) -> Principal {
        Principal {
            name: name.into(),
            is_service: false,
            tenant: None,
        }
    }

    /// A service of the cluster that acts for no user. It may do everything, and no login gives it.
    pub fn service(name: &str) -> Principal {
        Principal {
            name: name.into(),
            is_service: true,
            tenant: None,
        }
    }

    /// The same user or service within a tenant, or the default one for `None`. Its connections
    /// see only that tenant's names.
    #[must_use]
    pub fn within(mut self, tenant: Option<&str>) -> Principal {
        self.tenant = tenant.map(Arc::from);
        self
    }

    /// The id of its tenant. `None` for the default tenant.
    pub fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    /// Whether [`Principal::service`] made it.
    pub fn is_service(&self) -> bool {
        self.is_service
    }

    /// A client that has not logged in, by Kafka's name for it.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// The user's name within its tenant.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name that is unique in the cluster: `ID/NAME` for the user of a tenant.
    pub fn whole_name(&self) -> String {
        match &self.tenant {
            Some(tenant) => crate::tenant::joined(tenant, &self.name),
            None => self.name.to_string(),
        }
    }
}

/// Kafka's form, `User:alice`. The name is escaped, because clients choose it.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_service { "Service" } else { "User" };
        write!(f, "{kind}:{}", self.name.escape_debug())
    }
}
