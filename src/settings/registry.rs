//! Settings of the schema registry.

use crate::section::section;
use crate::value::Bound::TextBytes;
use crate::{Effect::Tested, Scope::File};

/// The longest IPv6 address with its brackets, scope and port.
const ADDRESS_BYTES_MAX: usize = 64;

section! {
    /// The schema registry. The admin port always serves it under `/registry`.
    pub struct RegistryConfig in "registry" {
        /// A port of its own for the schema registry, as ADDRESS:PORT. It has the TLS and the
        /// logins of the admin port. When unset, nothing else listens.
        address: Option<String> = None, TextBytes(ADDRESS_BYTES_MAX), File,
            Tested("the_registry_gets_a_port_of_its_own");
    }
}
