//! Limits the bytes per second that a node sends to replicas that catch up.

use std::collections::BTreeMap;
use std::time::Duration;

/// The longest pause, so that a new rate soon has its effect.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A sender that comes this late still gets the whole rate. Timers and other cores delay each one.
const LATENESS_MAX: Duration = Duration::from_millis(10);

/// The limits of one replica, in bytes a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rates {
    /// For all that the node sends to throttled replicas.
    pub in_all: Option<u64>,
    /// For what it sends to the throttled replicas on the follower's node.
    pub to_follower: Option<u64>,
}

/// The throttle of one node, for all its cores. `N` identifies a node.
#[derive(Debug)]
pub struct Throttle<N> {
    in_all: Bucket,
    followers: BTreeMap<N, Bucket>,
}

impl<N> Default for Throttle<N> {
    fn default() -> Throttle<N> {
        Throttle {
            in_all: Bucket::default(),
            followers: BTreeMap::new(),
        }
    }
}

impl<N: Ord> Throttle<N> {
    /// Lets bytes pass to a follower, if both rates allow it.
    ///
    /// # Errors
    /// How long to wait before the next try.
    pub fn take(
        &mut self,
        follower: N,
        bytes: usize,
        rates: Rates,
        now: Duration,
    ) -> Result<(), Duration> {
        let buckets = [
            (&mut self.in_all, rates.in_all),
            (
                self.followers.entry(follower).or_default(),
                rates.to_follower,
            ),
        ];
        let limiting = buckets.map(|(bucket, rate)| Some((bucket.due(rate?), bucket)));
        let due = limiting.iter().flatten().map(|(due, _)| *due).max();
        if let Some(due) = due.filter(|due| now < *due) {
            return Err(due.saturating_sub(now).min(PAUSE_MAX));
        }
        for (due, bucket) in limiting.into_iter().flatten() {
            bucket.last_bytes = bytes as u64;
            bucket.last_time = due.max(now.saturating_sub(LATENESS_MAX));
        }
        Ok(())
    }
}

/// A leaky bucket. Bytes pass when the earlier ones are paid for, so that a batch of any size does.
#[derive(Debug, Default)]
struct Bucket {
    last_bytes: u64,
    last_time: Duration,
}

impl Bucket {
    /// When the last bytes are paid for.
    fn due(&self, per_second: u64) -> Duration {
        let micros = self.last_bytes.saturating_mul(1_000_000) / per_second.max(1);
        self.last_time.saturating_add(Duration::from_micros(micros))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The follower, the bytes, both rates, the time, and the pause, both in milliseconds.
    type Row = (u16, usize, [Option<u64>; 2], u64, Option<u64>);

    fn run(table: &[Row]) {
        let mut throttle = Throttle::default();
        for row @ (follower, bytes, [in_all, to_follower], now_ms, pause_ms) in table {
            let rates = Rates {
                in_all: *in_all,
                to_follower: *to_follower,
            };
            let taken = throttle.take(*follower, *bytes, rates, Duration::from_millis(*now_ms));
            assert_eq!(taken.err(), pause_ms.map(Duration::from_millis), "{row:?}");
        }
    }

    #[test]
    fn bytes_wait_for_the_earlier_ones() {
        // Also proves that a late sender loses no time, and that an idle one saves up little.
        let rate = |rate| [Some(rate), None];
        run(&[
            (1, 50, rate(1_000), 0, None),
            (2, 50, rate(1_000), 20, Some(30)),
            (2, 50, rate(1_000), 55, None),
            (1, 50, rate(1_000), 99, Some(1)),
            (1, 50, rate(1_000), 500, None),
            (1, 1, rate(1_000), 500, Some(40)),
            (1, 1, rate(0), 500, Some(100)),
            (1, 1, rate(1_000_000), 500, None),
        ]);
    }

    #[test]
    fn each_follower_has_a_rate_of_its_own() {
        // Also proves that bytes which wait for one rate cost nothing of the other.
        let own = [None, Some(1_000)];
        let both = [Some(1_000), Some(1_000)];
        run(&[
            (1, 50, own, 0, None),
            (1, 50, both, 0, Some(50)),
            (2, 20, both, 0, None),
            (3, 20, both, 0, Some(20)),
            (3, 20, own, 0, None),
        ]);
    }
}
