//! The metrics of the services around the broker, which the health report reads too.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use metrics::{Counter, Gauge};

use crate::families;
use crate::registry::Registry;

/// What a node counts for one service.
pub struct ServiceMetrics {
    /// Panics on its threads.
    pub panics: Counter,
    restarts: Counter,
    down: Gauge,
    /// Its parts that wait for their restart.
    parts_down: AtomicU32,
}

impl ServiceMetrics {
    /// Creates the series, or finds them again.
    pub fn new(registry: &Registry, service: &'static str) -> Arc<ServiceMetrics> {
        let labels = [("service", service)];
        let new = Arc::new(ServiceMetrics {
            panics: registry.counter(families::SERVICE_PANICS, &labels),
            restarts: registry.counter(families::SERVICE_RESTARTS, &labels),
            down: registry.gauge(families::SERVICE_PARTS_DOWN, &labels),
            parts_down: AtomicU32::new(0),
        });
        Arc::clone(registry.services().entry(service).or_insert(new))
    }

    /// Records that a part has failed, and waits for its restart.
    pub fn part_failed(&self) {
        self.parts_down.fetch_add(1, Relaxed);
        self.down.increment(1);
    }

    /// Records that the wait of such a part is over.
    pub fn part_restarted(&self) {
        self.parts_down.fetch_sub(1, Relaxed);
        self.down.decrement(1);
        self.restarts.increment(1);
    }

    pub(crate) fn is_down(&self) -> bool {
        self.parts_down.load(Relaxed) > 0
    }
}
