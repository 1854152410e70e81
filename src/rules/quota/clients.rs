//! Which of Kafka's client quotas applies to a connection.

/// How a quota names the user, or the client id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameMatch {
    /// By the connection's own name.
    Exact,
    /// By the default. Each name then has the whole quota for itself.
    Default,
    /// Not at all. All names then share the quota.
    Absent,
}

/// How a quota names a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientMatch {
    /// Its user.
    pub user: NameMatch,
    /// Its client id.
    pub client_id: NameMatch,
}

const fn by(user: NameMatch, client_id: NameMatch) -> ClientMatch {
    ClientMatch { user, client_id }
}

/// Kafka's order. For each rate, the first quota that exists applies.
pub const PRECEDENCE: [ClientMatch; 8] = [
    by(NameMatch::Exact, NameMatch::Exact),
    by(NameMatch::Exact, NameMatch::Default),
    by(NameMatch::Exact, NameMatch::Absent),
    by(NameMatch::Default, NameMatch::Exact),
    by(NameMatch::Default, NameMatch::Default),
    by(NameMatch::Default, NameMatch::Absent),
    by(NameMatch::Absent, NameMatch::Exact),
    by(NameMatch::Absent, NameMatch::Default),
];

impl NameMatch {
    /// The name under which a connection spends. Connections with the same names share a quota.
    pub fn spender(self, name: &str) -> Option<&str> {
        (self != NameMatch::Absent).then_some(name)
    }
}
