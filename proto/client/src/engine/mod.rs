//! The engine under all producers and consumers. It starts no task and needs no runtime.
//!
//! Its parts are synchronous: [`sender`], [`fetcher`] and [`group`]. A step takes the answers that
//! have come, and queues requests on [`Line`]s. The owner moves the bytes, outside of any lock:
//!
//! 1. [`Line::collect`] on each line.
//! 2. A step of each part, with one [`Turn`].
//! 3. [`Network::exchange`], which writes and waits.
//!
//! No step waits for a broker. So each deadline holds while brokers are silent.

mod commits;
pub(crate) mod fetcher;
pub(crate) mod group;
mod inquiry;
mod line;
mod network;
mod placer;
pub(crate) mod queries;
pub(crate) mod sender;
mod session;
pub(crate) mod transactor;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(crate) use line::Line;
pub(crate) use network::{Network, Pool};

/// The longest time between two steps. A connection's timeout is noticed this late at most.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// The pause after a request that has failed.
pub(crate) const RETRY_MS: u64 = 100;

/// The time of one step, and how long its owner may wait afterwards.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Turn {
    pub(crate) now_ms: u64,
    wait: Duration,
    /// How long a transport that blocks may take for a connection or a write.
    stall_max: Duration,
}

impl Turn {
    /// Whether this time has come. If not, the next step comes at this time at the latest.
    pub(crate) fn is_due(&mut self, at_ms: u64) -> bool {
        if at_ms > self.now_ms {
            self.wait_at_most(Duration::from_millis(at_ms - self.now_ms));
        }
        at_ms <= self.now_ms
    }

    /// Asks for the next step at once.
    pub(crate) fn again(&mut self) {
        self.wait = Duration::ZERO;
    }

    pub(crate) fn is_again(&self) -> bool {
        self.wait.is_zero()
    }

    pub(crate) fn wait_at_most(&mut self, time: Duration) {
        self.wait = self.wait.min(time);
    }

    /// Keeps a transport that blocks from passing this deadline by more than a second.
    pub(crate) fn stall_until(&mut self, deadline_ms: u64) {
        let left_ms = deadline_ms.saturating_sub(self.now_ms).max(1_000);
        self.stall_max = self.stall_max.min(Duration::from_millis(left_ms));
    }
}

/// No code of the application runs under these locks, so only our own bug poisons one.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
