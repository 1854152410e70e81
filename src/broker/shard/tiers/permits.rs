//! Bounds on work that runs at a time, and on its rate.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::sync::{Line, Notify};
use streambus_shards::{now, sleep};

/// How often a waiting transfer checks whether its rate has changed.
const RATE_POLL: Duration = Duration::from_secs(1);

/// A fair semaphore: tasks get their amounts in the order in which they ask.
#[derive(Default)]
pub(super) struct Permits {
    taken: Cell<usize>,
    line: Rc<Line>,
    returned: Notify,
}

/// An amount that a task has taken from [`Permits`]. Dropping the permit returns the amount.
pub(super) struct Permit<'a> {
    permits: &'a Permits,
    amount: usize,
}

impl Permits {
    /// Waits until `amount` fits within `total`, and takes it. An amount that exceeds the total is
    /// granted when nothing else is taken. `total` is read again whenever a permit is returned.
    pub(super) async fn take(&self, amount: usize, total: impl Fn() -> usize) -> Permit<'_> {
        let place = self.line.join();
        place.first().await;
        while self.taken.get() > 0 && self.taken.get() + amount > total() {
            self.returned.notified().await;
        }
        self.taken.update(|taken| taken + amount);
        Permit {
            permits: self,
            amount,
        }
    }
}

impl Permit<'_> {
    /// The sum of all outstanding permits, including this one.
    pub(super) fn all_taken(&self) -> usize {
        self.permits.taken.get()
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.permits.taken.update(|taken| taken - self.amount);
        self.permits.returned.notify_all();
    }
}

/// Delays transfers, so that they do not exceed a rate.
#[derive(Default)]
pub(super) struct TransferPace {
    /// When the last transfer began, as the time since the start.
    last_began: Cell<Duration>,
    last_bytes: Cell<u64>,
    line: Rc<Line>,
}

impl TransferPace {
    /// Waits until a transfer of `bytes` may begin. The wait depends on the previous transfer: at 1
    /// MB/s, a transfer of 2 MB delays the next one by 2 s.
    pub(super) async fn wait_for_turn(&self, bytes: u64, bytes_per_second: impl Fn() -> u64) {
        let place = self.line.join();
        place.first().await;
        let began = self.last_began.get();
        let earlier_bytes = self.last_bytes.get();
        loop {
            let takes =
                Duration::from_micros(earlier_bytes * 1_000_000 / bytes_per_second().max(1));
            let left = (began + takes).saturating_sub(now().since_start());
            if left.is_zero() {
                self.last_began.set(now().since_start());
                self.last_bytes.set(bytes);
                return;
            }
            sleep(left.min(RATE_POLL)).await;
        }
    }
}
