//! What backups and mirrors carry of a cluster's state, and why they leave the rest.
//!
//! Each kind of metadata and each internal topic names its [`StateKind`], or it does not compile.
//! The commands report from this table, and a test compares the manual with it.

use crate::protection::Protection::{self, Changes, Contents, Everything};

/// What a backup or a mirror does with a kind of state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Carriage {
    /// It brings it, or names what it lacks.
    Carried,
    /// It brings it with this flag.
    OnRequest(&'static str),
    /// It leaves it, for this reason.
    Left(&'static str),
}

use Carriage::{Carried, Left, OnRequest};

macro_rules! state_kinds {
    ($($kind:ident $name:literal, backup: $backup:expr, mirror: $mirror:expr;)*) => {
        /// A part of a cluster's state.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum StateKind {
            $(#[doc = $name] $kind,)*
        }

        impl StateKind {
            /// All kinds.
            pub const ALL: &[StateKind] = &[$(StateKind::$kind,)*];

            /// Its name in reports.
            pub fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// What a backup of the whole cluster does with it.
            pub fn in_backup(self) -> Carriage {
                [$($backup,)*][self as usize]
            }

            /// What a link does with it.
            pub fn in_mirror(self) -> Carriage {
                [$($mirror,)*][self as usize]
            }
        }
    };
}

const OWN: Carriage = Left("each cluster has its own");
const RESTART: Carriage = Left("restart the producers");

state_kinds! {
    Topics "topics with their records and settings", backup: Carried, mirror: Carried;
    Views "views with their filters and owners", backup: Carried, mirror: Carried;
    Deletions "deletions of records", backup: Carried, mirror: OnRequest("--deletions");
    GroupOffsets "offsets of consumer groups", backup: Carried, mirror: Carried;
    ShareProgress "progress of share groups", backup: Carried, mirror: Carried;
    GroupSettings "settings of groups", backup: Carried,
        mirror: Left("only those of share groups follow");
    Schemas "schemas", backup: Carried, mirror: Carried;
    Acls "ACLs", backup: Carried, mirror: OnRequest("--acls");
    Users "users outside tenants", backup: Carried, mirror: Left("create them on both clusters");
    DelegationTokens "delegation tokens", backup: OWN, mirror: OWN;
    Tenants "tenants with their users and quotas", backup: Carried, mirror: OnRequest("--tenants");
    ClientQuotas "client quotas", backup: Carried,
        mirror: Left("set them on both clusters; --quota-factor copies them once");
    ClusterSettings "settings of the cluster", backup: Carried, mirror: OWN;
    MetricSubscriptions "subscriptions to client metrics", backup: OWN, mirror: OWN;
    Queries "stored queries", backup: Carried,
        mirror: Left("their state would not fit topics that lag unevenly");
    AuditLog "the audit topic", backup: Carried, mirror: OWN;
    Producers "transactional ids and producer ids", backup: RESTART, mirror: RESTART;
    Links "links", backup: Left("their secrets never leave the cluster"), mirror: OWN;
    Nodes "nodes, their settings and the assignment of replicas", backup: OWN, mirror: OWN;
}

impl StateKind {
    /// Why it is missing, for a report. `None` if it is carried.
    pub fn absence(self, carriage: Carriage) -> Option<String> {
        match carriage {
            Carried => None,
            OnRequest(flag) => Some(format!("{} (only with {flag})", self.name())),
            Left(reason) => Some(format!("{} ({reason})", self.name())),
        }
    }
}

/// A topic in which the broker or a service keeps state. Only this module can declare one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InternalTopic {
    name: &'static str,
    holds: StateKind,
    pub(crate) protection: Option<Protection>,
}

macro_rules! internal_topics {
    ($($constant:ident $name:literal $kind:ident $protection:expr;)*) => {
        impl InternalTopic {
            $(
                #[doc = concat!("`", $name, "`.")]
                pub const $constant: Self =
                    Self { name: $name, holds: StateKind::$kind, protection: $protection };
            )*
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$constant,)*];
        }
    };
}

// Kafka's own rules protect the first two. Whoever could write a query could act as any user.
internal_topics! {
    OFFSETS "__consumer_offsets" GroupOffsets None;
    TRANSACTIONS "__transaction_state" Producers None;
    QUERIES "__streambus_queries" Queries Some(Everything);
    QUERY_REPORTS "__streambus_query_reports" Nodes Some(Everything);
    SCHEMAS "_schemas" Schemas Some(Changes);
    MIRRORS "_mirrors" Links Some(Changes);
    AUDIT "_audit" AuditLog Some(Contents);
}

impl InternalTopic {
    /// Its name.
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// What it holds.
    pub fn holds(self) -> StateKind {
        self.holds
    }

    /// The internal topic with this name, also that of a tenant.
    pub fn named(stored: &str) -> Option<InternalTopic> {
        Self::ALL
            .iter()
            .copied()
            .find(|one| one.name == own_name(stored))
    }
}

/// Whether a topic or a group has a part of the state of a stored query. The records that a query
/// has rejected are ordinary data.
pub fn is_query_state(stored: &str) -> bool {
    own_name(stored).starts_with("_query.") && stored.rsplit('.').next() != Some("rejected")
}

/// Whether committed offsets are all that a group of this type has. A listing names the type.
/// Any other group must be reported as missing, until it has a [`StateKind`] and is carried.
pub fn has_only_offsets(group_type: &str) -> bool {
    ["", "classic", "consumer", "streams"]
        .iter()
        .any(|known| known.eq_ignore_ascii_case(group_type))
}

/// Whether a listing names this type for a share group.
pub fn is_share_group(group_type: &str) -> bool {
    group_type.eq_ignore_ascii_case(crate::share::GROUP_TYPE)
}

fn own_name(stored: &str) -> &str {
    crate::tenant::split(stored).map_or(stored, |(_, own)| own)
}
