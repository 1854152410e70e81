//! The metrics of the schema registry, and of validation.

use std::sync::Arc;

use metrics::{Counter, Gauge};

use crate::cells::Seconds;
use crate::families;
use crate::registry::Registry;

/// What the schema registry of one node counts.
pub struct SchemaMetrics {
    /// By result: success, refused, denied, failure.
    requests: [Counter; 4],
    subjects: Gauge,
    versions: Gauge,
    /// Changes that were decided again, because another node wrote first.
    pub conflicts: Counter,
    /// Records of `_schemas` that could not be read.
    pub skipped: Counter,
}

impl SchemaMetrics {
    /// Creates the series.
    pub fn new(registry: &Registry) -> SchemaMetrics {
        let requests = |result| registry.counter(families::SCHEMA_REQUESTS, &[("result", result)]);
        SchemaMetrics {
            requests: ["success", "refused", "denied", "failure"].map(requests),
            subjects: registry.gauge(families::SCHEMA_SUBJECTS, &[]),
            versions: registry.gauge(families::SCHEMA_VERSIONS, &[]),
            conflicts: registry.counter(families::SCHEMA_CONFLICTS, &[]),
            skipped: registry.counter(families::SCHEMA_SKIPPED, &[]),
        }
    }

    /// Counts a request by the HTTP status of its answer.
    pub fn count_request(&self, status: u16) {
        let result = match status {
            ..400 => 0,
            401 | 403 => 2,
            400..500 => 1,
            500.. => 3,
        };
        self.requests[result].increment(1);
    }

    /// Records what the registry holds.
    #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
    pub fn set_size(&self, subjects: usize, versions: usize) {
        self.subjects.set(subjects as f64);
        self.versions.set(versions as f64);
    }
}

/// The batches that one core checks against their schemas.
pub struct ValidationMetrics {
    /// Those that pass.
    pub valid: Counter,
    /// Those that are refused for good.
    pub invalid: Counter,
    /// Those that their producers send again.
    pub undecided: Counter,
    /// Waits for the registry.
    pub lookups: Counter,
    /// The time of all checks.
    pub time: Arc<Seconds>,
}

impl ValidationMetrics {
    pub(crate) fn new(registry: &Registry, core: &str) -> ValidationMetrics {
        let core = ("core", core);
        let batches =
            |result| registry.counter(families::VALIDATED_BATCHES, &[core, ("result", result)]);
        ValidationMetrics {
            valid: batches("valid"),
            invalid: batches("invalid"),
            undecided: batches("undecided"),
            lookups: registry.counter(families::VALIDATION_LOOKUPS, &[core]),
            time: registry.seconds(families::VALIDATION_SECONDS, &[core]),
        }
    }
}
