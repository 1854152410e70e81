//! What a node counts of the metrics that clients push.

use metrics::{Counter, Gauge};

use crate::families;
use crate::registry::Registry;

/// The series of one node. No label comes from a client.
#[derive(Clone)]
pub struct PushMetrics {
    /// Pushes that were stored.
    pub kept: Counter,
    /// Pushes that found no room.
    pub dropped: Counter,
    /// Pushes that were refused for their size.
    pub too_large: Counter,
    /// The clients that are slow in their queue, on the wire, in their loop, and nowhere.
    pub clients: [Gauge; 4],
}

impl PushMetrics {
    /// Creates the series, or finds them again.
    pub fn new(registry: &Registry) -> PushMetrics {
        let pushes = |outcome| registry.counter(families::CLIENT_PUSHES, &[("outcome", outcome)]);
        let clients = |part| registry.gauge(families::CLIENTS_PUSHING, &[("slow_in", part)]);
        PushMetrics {
            kept: pushes("kept"),
            dropped: pushes("dropped"),
            too_large: pushes("too_large"),
            clients: ["queue", "wire", "loop", "nowhere"].map(clients),
        }
    }
}
