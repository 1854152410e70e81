//! The metrics of tiered storage.

use metrics::{Counter, Gauge};

use crate::families;
use crate::registry::Registry;

const OPERATIONS: [&str; 4] = ["put", "get", "list", "delete"];
const CAUSES: [&str; 6] = [
    "unreachable",
    "missing",
    "damaged",
    "key",
    "location",
    "disk",
];

/// What one core counts.
pub struct TierMetrics {
    /// Bytes of its replicas of tiered partitions.
    pub local_bytes: Gauge,
    /// Bytes that the store has of the partitions that it leads.
    pub remote_bytes: Gauge,
    /// Their bytes that wait for an upload.
    pub waiting_bytes: Gauge,
    /// How long the oldest of those has waited.
    pub waiting_seconds: Gauge,
    /// The partitions whose upload is overdue.
    pub stalled: Gauge,
    /// The memory of downloads.
    pub cache_bytes: Gauge,
    /// Bytes that it has written to the store.
    pub uploaded_bytes: Counter,
    /// Bytes that it has read from there.
    pub downloaded_bytes: Counter,
    /// Requests: put, get, list and delete.
    pub requests: [Counter; OPERATIONS.len()],
    /// Failures: unreachable, missing, damaged, key, location and disk.
    pub errors: [Counter; CAUSES.len()],
}

impl TierMetrics {
    pub(crate) fn new(registry: &Registry, core: &str) -> TierMetrics {
        let core = ("core", core);
        let gauge = |family| registry.gauge(family, &[core]);
        TierMetrics {
            local_bytes: gauge(families::TIER_LOCAL),
            remote_bytes: gauge(families::TIER_REMOTE),
            waiting_bytes: gauge(families::TIER_WAITING),
            waiting_seconds: gauge(families::TIER_OLDEST),
            stalled: gauge(families::TIER_STALLED),
            cache_bytes: gauge(families::TIER_CACHE),
            uploaded_bytes: registry.counter(families::TIER_UPLOADED, &[core]),
            downloaded_bytes: registry.counter(families::TIER_DOWNLOADED, &[core]),
            requests: OPERATIONS
                .map(|it| registry.counter(families::TIER_REQUESTS, &[core, ("operation", it)])),
            errors: CAUSES
                .map(|it| registry.counter(families::TIER_ERRORS, &[core, ("cause", it)])),
        }
    }
}
