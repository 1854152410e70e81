//! Deadlines for progress when bytes are received from or sent to a client.
//!
//! A deadline for a whole request would cut clients on slow lines, and would let idle clients hold
//! memory until it ends. So the deadline starts again each time a certain number of bytes has
//! moved.

use std::time::Duration;

use streambus_shards::Instant;

/// A client must accept this many bytes of a response within the time limit, or the rest if it is
/// smaller: 35 KB/s with the default of 30 s. If any single byte counted as progress, a client
/// could hold 55 MiB for years. With this step it can do so for half an hour.
pub(super) const WRITE_STEP_BYTES: usize = 1 << 20;
/// A client must send this many bytes of a request within the time limit. The step is larger than
/// for responses, because a core full of unfinished requests cannot read other large ones.
pub(super) const READ_STEP_BYTES: usize = 4 << 20;

/// A deadline that starts again after each step. It only decides; the caller measures time and
/// waits.
#[derive(Debug)]
pub(super) struct ProgressDeadline {
    limit: Duration,
    step_bytes: usize,
    /// When the current step began.
    since: Instant,
    /// How many bytes had moved by then.
    moved: usize,
}

impl ProgressDeadline {
    /// Starts the first step now. `moved` bytes have already moved.
    pub(super) fn new(
        limit: Duration,
        step_bytes: usize,
        moved: usize,
        now: Instant,
    ) -> ProgressDeadline {
        ProgressDeadline {
            limit,
            step_bytes,
            since: now,
            moved,
        }
    }

    /// The time left for the current step, after `moved` bytes in total. Zero if the deadline has
    /// passed.
    pub(super) fn left(&mut self, moved: usize, now: Instant) -> Duration {
        if moved >= self.moved + self.step_bytes {
            (self.moved, self.since) = (moved, now);
        }
        self.limit.saturating_sub(now.since(self.since))
    }

    /// Extends the deadline by the time in which the broker made the client wait.
    pub(super) fn excuse(&mut self, waited: Duration) {
        self.since = self.since + waited;
    }
}

#[cfg(test)]
mod tests {
    use streambus_shards::now;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    #[test]
    fn a_step_moves_the_deadline_and_less_does_not() {
        // Proves how much time a transfer has left. Each case has the bytes moved, the seconds
        // since the start and the seconds left.
        let step = 1_000;
        let steady = [(step, 20, 30), (2 * step, 40, 30), (2 * step + 1, 69, 1)];
        let in_one_go = [(40 * step, 29, 30), (40 * step, 58, 1)];
        let drips = [(1, 1, 29), (20, 20, 10), (step - 1, 30, 0)];
        let nothing = [(0, 29, 1), (0, 30, 0), (0, 31, 0)];
        let late = [(step, 31, 30)];
        for moments in [&steady[..], &in_one_go, &drips, &nothing, &late] {
            let start = now();
            let mut progress_deadline = ProgressDeadline::new(LIMIT, step, 0, start);
            for (moved, at, left) in moments {
                let at = start + Duration::from_secs(*at);
                let left = Duration::from_secs(*left);
                assert_eq!(progress_deadline.left(*moved, at), left, "{moments:?}");
            }
        }
    }

    #[test]
    fn a_wait_that_is_not_the_clients_does_not_count() {
        let start = now();
        let mut progress_deadline = ProgressDeadline::new(LIMIT, 1_000, 7, start);
        progress_deadline.excuse(Duration::from_secs(100));
        let at = start + Duration::from_secs(110);
        assert_eq!(progress_deadline.left(7, at), Duration::from_secs(20));
    }
}
