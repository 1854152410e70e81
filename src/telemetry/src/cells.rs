//! Two kinds of series that the exporter lacks: a counter of seconds, and a gauge that can be read.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use metrics::{Gauge, GaugeFn};

/// A counter of time. The exporter's own counters hold only whole numbers.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct Seconds(AtomicU64);

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl Seconds {
    /// Adds time.
    pub fn add(&self, time: Duration) {
        self.0.fetch_add(nanos(time), Relaxed);
    }

    /// Raises the counter to a total that is counted elsewhere.
    pub(crate) fn raise_to(&self, total: Duration) {
        self.0.fetch_max(nanos(total), Relaxed);
    }

    pub(crate) fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Relaxed))
    }
}

/// Passes changes to a gauge of the exporter, and keeps their result for the health report.
pub(crate) struct ReadableGauge {
    exported: Gauge,
    /// The bits of an `f64`.
    value: AtomicU64,
}

impl ReadableGauge {
    pub(crate) fn new(exported: Gauge) -> ReadableGauge {
        ReadableGauge {
            exported,
            value: AtomicU64::new(0),
        }
    }

    pub(crate) fn get(&self) -> f64 {
        f64::from_bits(self.value.load(Relaxed))
    }
}

// Each of these gauges has one writer, so a change is a load and a store.
impl GaugeFn for ReadableGauge {
    fn increment(&self, value: f64) {
        self.value.store((self.get() + value).to_bits(), Relaxed);
        self.exported.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.increment(-value);
    }

    fn set(&self, value: f64) {
        self.value.store(value.to_bits(), Relaxed);
        self.exported.set(value);
    }
}
