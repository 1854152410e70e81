//! The metrics of the worker that runs SQL queries.

use metrics::{Counter, Gauge};

use crate::families;
use crate::registry::Registry;

/// What the worker of one node counts. No series names a query, because names belong to tenants.
pub struct QueryMetrics {
    /// Records of sources.
    pub read: Counter,
    /// Rows in sinks.
    pub written: Counter,
    /// Records in side topics.
    pub rejected: Counter,
    /// Committed transactions.
    pub commits: Counter,
    /// Tasks that failed and began again from their changelog.
    pub restarts: Counter,
    /// Queries that this worker paused.
    pub pauses: Counter,
    /// By state: restoring, running, failing.
    tasks: [Gauge; 3],
    state_bytes: Gauge,
}

impl QueryMetrics {
    /// Creates the series.
    pub fn new(registry: &Registry) -> QueryMetrics {
        let records = |kind| registry.counter(families::QUERY_RECORDS, &[("kind", kind)]);
        let tasks = |state| registry.gauge(families::QUERY_TASKS, &[("state", state)]);
        QueryMetrics {
            read: records("read"),
            written: records("written"),
            rejected: records("rejected"),
            commits: registry.counter(families::QUERY_COMMITS, &[]),
            restarts: registry.counter(families::QUERY_RESTARTS, &[]),
            pauses: registry.counter(families::QUERY_PAUSES, &[]),
            tasks: ["restoring", "running", "failing"].map(tasks),
            state_bytes: registry.gauge(families::QUERY_STATE_BYTES, &[]),
        }
    }

    /// Records how many tasks restore, run and fail, and the size of their state.
    #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
    pub fn set_tasks(&self, counts: [usize; 3], state_bytes: u64) {
        for (gauge, count) in self.tasks.iter().zip(counts) {
            gauge.set(count as f64);
        }
        self.state_bytes.set(state_bytes as f64);
    }
}
