//! How many bytes a second a partition gets.

use std::time::Duration;

use streambus_shards::{Instant, now};

/// The rate is the mean of one or two such times. A shorter burst should move no replica.
const WINDOW: Duration = Duration::from_mins(5);

/// The bytes that a replica had got at two earlier moments, the older one first.
pub(crate) struct TrafficMarks([(Instant, u64); 2]);

impl TrafficMarks {
    pub(super) fn new(appended_bytes: u64) -> TrafficMarks {
        TrafficMarks([(now(), appended_bytes); 2])
    }

    /// Call this regularly.
    pub(super) fn note(&mut self, appended_bytes: u64) {
        let [_, newer] = self.0;
        if newer.0.elapsed() >= WINDOW {
            self.0 = [newer, (now(), appended_bytes)];
        }
    }

    pub(super) fn bytes_per_second(&self, appended_bytes: u64) -> u64 {
        let [(since, before), _] = self.0;
        appended_bytes.saturating_sub(before) / since.elapsed().as_secs().max(1)
    }
}
