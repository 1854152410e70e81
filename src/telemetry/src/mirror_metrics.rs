//! The metrics of links to other clusters.

use metrics::{Counter, Gauge};

use crate::families;
use crate::registry::Registry;

/// What one node counts for one link.
#[derive(Clone)]
pub struct MirrorMetrics {
    lag_records: Gauge,
    lag_seconds: Gauge,
    stopped_topics: Gauge,
    /// Bytes of batches that were copied.
    pub bytes: Counter,
    /// Requests to the source that failed.
    pub failures: Counter,
}

impl MirrorMetrics {
    /// Creates the series, or finds them again.
    pub fn new(registry: &Registry, link: &str) -> MirrorMetrics {
        let labels = [("link", link)];
        MirrorMetrics {
            lag_records: registry.gauge(families::MIRROR_LAG_RECORDS, &labels),
            lag_seconds: registry.gauge(families::MIRROR_LAG_SECONDS, &labels),
            stopped_topics: registry.gauge(families::MIRROR_STOPPED, &labels),
            bytes: registry.counter(families::MIRROR_BYTES, &labels),
            failures: registry.counter(families::MIRROR_FAILURES, &labels),
        }
    }

    /// Records how far the link is behind, and how many of its topics have stopped.
    #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
    pub fn set(&self, lag_records: i64, lag_ms: i64, stopped_topics: usize) {
        self.lag_records.set(lag_records as f64);
        self.lag_seconds.set(lag_ms as f64 / 1_000.0);
        self.stopped_topics.set(stopped_topics as f64);
    }
}
