//! Settings of the schema registry.

use crate::field::choice;
use crate::section::section;
use crate::value::Bound::{OneOf, TextBytes};
use crate::{Effect::Tested, Scope::File};

/// The longest IPv6 address with its brackets, scope and port.
const ADDRESS_BYTES_MAX: usize = 64;

choice! {
    /// When the registry admits callers without a login because a listener does.
    pub enum AnonymousRegistry {
        /// While `User:ANONYMOUS` is a super user.
        Auto = "auto",
        /// Always.
        On = "on",
        /// Never.
        Off = "off",
    }
}

section! {
    /// The schema registry. The admin port always serves it under `/registry`.
    pub struct RegistryConfig in "registry" {
        /// A port of its own for the schema registry, as ADDRESS:PORT. It has the TLS and the
        /// logins of the admin port. When unset, nothing else listens.
        address: Option<String> = None, TextBytes(ADDRESS_BYTES_MAX), File,
            Tested("the_registry_gets_a_port_of_its_own");
        /// Whether callers without a login get the rights of `User:ANONYMOUS`, while an equally
        /// reachable listener admits such clients: "on", "off", or "auto" while that user is a
        /// super user. It never opens the REST API.
        anonymous: AnonymousRegistry = AnonymousRegistry::Auto, OneOf(AnonymousRegistry::NAMES), File,
            Tested("the_registry_is_no_more_open_than_a_listener");
    }
}
