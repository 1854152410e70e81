//! What the settings of a node protect. Nodes compare this, because clients and other nodes reach
//! all data through the weakest node.

/// A set of facts about the settings of one node. The bits are stored in the metadata, so none ever
/// changes its meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protection(pub u16);

impl Protection {
    /// Requests need ACLs.
    pub const ACLS: Protection = Protection(1);
    /// Neither a listener nor the admin server lets a client without a login get all records.
    pub const LIMITS_ANONYMOUS: Protection = Protection(1 << 1);
    /// A resource without ACLs is closed.
    pub const DENIES_BY_DEFAULT: Protection = Protection(1 << 2);
    /// The user has set `security.allow_weaker_node`.
    pub const MAY_BE_WEAKER: Protection = Protection(1 << 3);
    /// The node has logins or ACLs, and its port for nodes is on a network that it does not trust.
    pub const NEEDS_PROOF: Protection = Protection(1 << 4);
    /// The node has a certificate or the shared secret, and `cluster.tls_required` is on.
    pub const DEMANDS_PROOF: Protection = Protection(1 << 5);
    /// The node has the shared secret.
    pub const SECRET: Protection = Protection(1 << 6);
    /// The node has settings with which it starts only before the upgrade is finalized.
    pub const UNSAFE: Protection = Protection(1 << 7);

    /// The protections that a node must not lack, each with the settings that lack it.
    const COMPARED: [(Protection, &str); 3] = [
        (Protection::ACLS, "security.authorize is off"),
        (
            Protection::LIMITS_ANONYMOUS,
            "a listener or admin.anonymous lets clients without a login in",
        ),
        (
            Protection::DENIES_BY_DEFAULT,
            "security.allow_everyone_if_no_acl_found is on",
        ),
    ];

    /// Whether the set has this fact.
    pub fn has(self, fact: Protection) -> bool {
        self.0 & fact.0 == fact.0
    }

    /// The set with this fact too, if the fact `holds`.
    #[must_use]
    pub fn with(self, fact: Protection, holds: bool) -> Protection {
        Protection(self.0 | if holds { fact.0 } else { 0 })
    }

    /// Why this node is weaker than a cluster that has each protection for which `is_expected`
    /// holds. `None` if it is not weaker, or may be.
    pub fn weakness(self, is_expected: impl Fn(Protection) -> bool) -> Option<&'static str> {
        if self.has(Protection::MAY_BE_WEAKER) {
            return None;
        }
        self.lack(is_expected)
    }

    /// As [`Protection::weakness`], also for a node that may be weaker.
    pub fn lack(self, is_expected: impl Fn(Protection) -> bool) -> Option<&'static str> {
        let mut compared = Protection::COMPARED.into_iter();
        let lacking = compared.find(|(fact, _)| is_expected(*fact) && !self.has(*fact));
        lacking.map(|(_, reason)| reason)
    }
}
