//! Measures the rate at which a partition is written.

use std::time::Duration;

use streambus_shards::{Instant, now};

/// The time between two samples. The rate is the mean over one to two windows, so that a short
/// burst moves no replica.
const WINDOW: Duration = Duration::from_mins(5);

/// The last two samples of the bytes that were appended to a replica.
pub(crate) struct TrafficMarks {
    older: TrafficSample,
    newer: TrafficSample,
}

#[derive(Clone, Copy)]
struct TrafficSample {
    taken: Instant,
    appended_bytes: u64,
}

impl TrafficMarks {
    pub(super) fn new(appended_bytes: u64) -> TrafficMarks {
        let first = TrafficSample {
            taken: now(),
            appended_bytes,
        };
        TrafficMarks {
            older: first,
            newer: first,
        }
    }

    /// Takes a sample if a window has passed since the last one. Call this regularly.
    pub(super) fn sample(&mut self, appended_bytes: u64) {
        if self.newer.taken.elapsed() >= WINDOW {
            self.older = self.newer;
            self.newer = TrafficSample {
                taken: now(),
                appended_bytes,
            };
        }
    }

    /// The mean rate since the older sample.
    pub(super) fn bytes_per_second(&self, appended_bytes: u64) -> u64 {
        let bytes = appended_bytes.saturating_sub(self.older.appended_bytes);
        bytes / self.older.taken.elapsed().as_secs().max(1)
    }
}
