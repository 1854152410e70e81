//! Who sends a request.

use std::fmt;
use std::sync::Arc;

/// The user on whose behalf a connection acts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    name: Arc<str>,
}

impl Principal {
    /// The user with this name. The caller has verified that the name is true.
    pub fn user(name: &str) -> Principal {
        Principal { name: name.into() }
    }

    /// A client that has not logged in, by Kafka's name for it.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// The user's name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Kafka's form, `User:alice`. The name is escaped, because clients choose it.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User:{}", self.name.escape_debug())
    }
}
