//! What one core has to do: its time, its traffic, its partitions, groups and transactions.

use std::sync::Arc;

use metrics::{Counter, Gauge};

use crate::{cells::Seconds, families, registry::Registry};

/// The states of groups in Kafka's words, in the order of [`CoordinatorMetrics::groups`].
pub const GROUP_STATES: [&str; 7] = [
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "NotReady",
];

/// The load of one core.
pub struct LoadMetrics {
    /// CPU time for work.
    pub busy: Arc<Seconds>,
    /// Bytes read from sockets.
    pub received_bytes: Counter,
    /// Bytes written to sockets.
    pub sent_bytes: Counter,
    /// Replicas on this core, in any role.
    pub replicas: Gauge,
    /// Partitions that it leads.
    pub leaders: Gauge,
}

impl LoadMetrics {
    pub(crate) fn new(registry: &Registry, core: &str) -> LoadMetrics {
        let labels = [("core", core)];
        LoadMetrics {
            busy: registry.seconds(families::CORE_BUSY, &labels),
            received_bytes: registry.counter(families::NETWORK_RECEIVED, &labels),
            sent_bytes: registry.counter(families::NETWORK_SENT, &labels),
            replicas: registry.gauge(families::REPLICAS, &labels),
            leaders: registry.gauge(families::LEADERS, &labels),
        }
    }
}

/// The groups and transactions that one core coordinates.
pub struct CoordinatorMetrics {
    /// Groups in each of [`GROUP_STATES`].
    pub groups: [Gauge; GROUP_STATES.len()],
    /// Their members.
    pub members: Gauge,
    /// New generations and epochs of groups.
    pub rebalances: Counter,
    /// Transactions that have begun and are not decided.
    pub transactions_open: Gauge,
    /// Decisions to commit.
    pub committed: Counter,
    /// Decisions to abort.
    pub aborted: Counter,
    /// Those of them that a timeout has caused.
    pub timed_out: Counter,
    /// Share groups, in the partitions that the core leads.
    pub shares: ShareMetrics,
}

impl CoordinatorMetrics {
    pub(crate) fn new(registry: &Registry, core: &str) -> CoordinatorMetrics {
        let core = ("core", core);
        let counter = |family| registry.counter(family, &[core]);
        let groups = |state| registry.gauge(families::GROUPS, &[core, ("state", state)]);
        CoordinatorMetrics {
            groups: GROUP_STATES.map(groups),
            members: registry.gauge(families::GROUP_MEMBERS, &[core]),
            rebalances: counter(families::GROUP_REBALANCES),
            transactions_open: registry.gauge(families::TRANSACTIONS_OPEN, &[core]),
            committed: counter(families::TRANSACTIONS_COMMITTED),
            aborted: counter(families::TRANSACTIONS_ABORTED),
            timed_out: counter(families::TRANSACTIONS_TIMED_OUT),
            shares: ShareMetrics {
                records: SHARE_OUTCOMES.map(|outcome| {
                    registry.counter(families::SHARE_RECORDS, &[core, ("outcome", outcome)])
                }),
                sessions: registry.gauge(families::SHARE_SESSIONS, &[core]),
                dead_letters: counter(families::DEAD_LETTERS),
                dead_letter_failures: counter(families::DEAD_LETTER_FAILURES),
            },
        }
    }
}

const SHARE_OUTCOMES: [&str; 6] = [
    "delivered",
    "accepted",
    "released",
    "rejected",
    "expired",
    "exhausted",
];

/// What one core does for share groups.
pub struct ShareMetrics {
    /// Records that were delivered, accepted, released, rejected, expired and exhausted.
    pub records: [Counter; SHARE_OUTCOMES.len()],
    /// Open sessions.
    pub sessions: Gauge,
    /// Dead letters that were written.
    pub dead_letters: Counter,
    /// Failed attempts to write some.
    pub dead_letter_failures: Counter,
}
