//! How many transfers share the link to the store, how long each may take, and how fast they run.

use std::time::Duration;

/// A request is given up when the store has made no progress for this long.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The progress of an upload does not show, so it counts as running at this rate.
const UNSEEN_BYTES_PER_SECOND: u64 = 16 << 10;
/// While others make progress, a request has this long, and a second for each KiB.
const AGE_MAX: Duration = Duration::from_mins(5);

/// The first and the largest [`LinkWindow`].
const WINDOWS: [usize; 2] = [2 << 20, 1 << 30];

/// Downloads keep at least the first rate, and have no limit above the second.
const REPLAY_RATES: [u64; 2] = [16 << 20, 4 << 30];

/// Whether to give up a request for `bytes`, of which `unseen_bytes` move without showing progress.
pub fn is_overdue(age: Duration, silence: Duration, (bytes, unseen_bytes): (u64, u64)) -> bool {
    silence >= SILENCE_MAX + Duration::from_secs(unseen_bytes / UNSEEN_BYTES_PER_SECOND)
        || age >= AGE_MAX + Duration::from_secs(bytes >> 10)
}

/// The bytes that may be under way in one direction: what the link carries in a given time. With
/// more, each transfer would only take longer.
#[derive(Debug)]
pub struct LinkWindow {
    bytes_max: usize,
    queue_time: Duration,
    /// The shortest time of any request, which is the store's own latency.
    fastest: Option<Duration>,
    delivered: usize,
}

/// The state of the link when a transfer began.
#[derive(Debug, Clone, Copy)]
pub struct TransferStart {
    at: Duration,
    delivered: usize,
}

impl LinkWindow {
    /// Transfers should take at most `queue_time` more than twice the store's latency.
    pub fn new(queue_time: Duration) -> LinkWindow {
        LinkWindow {
            bytes_max: WINDOWS[0],
            queue_time,
            fastest: None,
            delivered: 0,
        }
    }

    /// The limit. A larger transfer runs alone.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Any request to the store has succeeded in this time.
    pub fn answered_in(&mut self, time: Duration) {
        self.fastest = Some(self.fastest.map_or(time, |it| it.min(time)));
    }

    /// A transfer begins.
    pub fn begin(&self, now: Duration) -> TransferStart {
        TransferStart {
            at: now,
            delivered: self.delivered,
        }
    }

    /// A transfer has moved its bytes, or has failed.
    ///
    /// # Panics
    /// If it has begun later.
    pub fn end(&mut self, start: TransferStart, bytes: Option<usize>, now: Duration) {
        assert!(start.at <= now && start.delivered <= self.delivered);
        let Some(bytes) = bytes else {
            self.bytes_max = WINDOWS[0].max(self.bytes_max / 2).min(self.bytes_max);
            return;
        };
        self.delivered += bytes;
        let took = now.saturating_sub(start.at);
        let allowed = self.queue_time + 2 * self.fastest.unwrap_or_default();
        let limit = if took <= allowed {
            self.bytes_max + bytes
        } else {
            let carried = (self.delivered - start.delivered) as u128;
            let carried = carried * allowed.as_micros() / took.as_micros();
            // Room for two more finds out whether each connection is slow, and not the link.
            usize::try_from(carried).unwrap_or(0) + 2 * bytes
        };
        self.bytes_max = limit.min(WINDOWS[1]);
    }
}

/// Slows the downloads of a core while producers' cores wait for their CPUs.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplayRate(Option<u64>);

impl ReplayRate {
    /// Whether a core that takes records has waited too long. A hundredth of the time reaches the
    /// p99.
    pub fn is_crowded(waited: Duration, period: Duration) -> bool {
        waited > period / 50
    }

    /// In bytes a second. `None` is no limit.
    pub fn limit(self) -> Option<u64> {
        self.0
    }

    /// A period has ended in which the core has downloaded and appended at these rates.
    pub fn adapt(&mut self, is_crowded: bool, downloaded: u64, appended: u64) {
        // A consumer that is slower than the producers would never catch up.
        let least = REPLAY_RATES[0].max(appended + appended / 2);
        self.0 = match self.0 {
            _ if is_crowded && downloaded > 0 => Some(least.max(downloaded / 4)),
            Some(rate) if is_crowded => Some(rate),
            rate => rate.map(|it| it + it / 4),
        };
        self.0.take_if(|rate| *rate > REPLAY_RATES[1]);
    }
}
