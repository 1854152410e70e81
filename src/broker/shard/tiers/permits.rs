//! Bounds on work that runs at a time, and on its rate.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::sync::{Line, Notify};
use streambus_shards::{now, sleep};

/// How often work that waits for its rate looks whether the rate has changed.
const RATE_LOOK: Duration = Duration::from_secs(1);

/// An amount that tasks take parts of, in the order in which they ask.
#[derive(Default)]
pub(super) struct Permits {
    taken: Cell<usize>,
    line: Rc<Line>,
    returned: Notify,
}

/// A part of [`Permits`], until it is dropped.
pub(super) struct Permit<'a>(&'a Permits, usize);

impl Permits {
    /// Waits until `amount` of `total` is free, or all of it. The total may change before a return.
    pub(super) async fn take(&self, amount: usize, total: impl Fn() -> usize) -> Permit<'_> {
        let place = self.line.join();
        place.first().await;
        while self.taken.get() > 0 && self.taken.get() + amount > total() {
            self.returned.notified().await;
        }
        self.taken.update(|taken| taken + amount);
        Permit(self, amount)
    }
}

impl Permit<'_> {
    /// What all permits have taken, with this one.
    pub(super) fn all_taken(&self) -> usize {
        self.0.taken.get()
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.taken.update(|taken| taken - self.1);
        self.0.returned.notify_all();
    }
}

/// Spaces transfers, so that they keep a rate.
#[derive(Default)]
pub(super) struct TransferPace {
    /// When the last one began, and its bytes.
    last: Cell<(Duration, u64)>,
    line: Rc<Line>,
}

impl TransferPace {
    /// Waits until the rate has paid for the last transfer.
    pub(super) async fn pass(&self, bytes: u64, bytes_per_second: impl Fn() -> u64) {
        let place = self.line.join();
        place.first().await;
        let (began, earlier) = self.last.get();
        loop {
            let takes = Duration::from_micros(earlier * 1_000_000 / bytes_per_second().max(1));
            let left = (began + takes).saturating_sub(now().since_start());
            if left.is_zero() {
                return self.last.set((now().since_start(), bytes));
            }
            sleep(left.min(RATE_LOOK)).await;
        }
    }
}
