//! Counts the bytes of requests that the connections of one core have in progress, and decides who
//! must wait.
//!
//! Three rules:
//!
//! * A connection without unanswered requests is always read. So other connections that have filled
//!   the core cannot block a request of ordinary size.
//! * A request that outgrows the first buffer needs room and waits for it.
//! * While there is no room, one connection at a time may finish its request above the limit.
//!   Otherwise half-read requests could wait for each other forever.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};

use streambus_shards::sync::Notify;
use streambus_shards::{LastingTask, spawn};

/// The counts of one core.
#[derive(Debug)]
pub(crate) struct InFlight {
    bytes: Cell<usize>,
    bytes_max: usize,
    /// The part of the bytes that is for the entries of requests. This memory is allocated anew for
    /// each request.
    entry_bytes: Cell<usize>,
    /// The highest value of `entry_bytes` since [`InFlight::has_ebbed`] last returned true.
    entry_bytes_peak: Cell<usize>,
    /// Whether a connection is growing above the limit.
    turn_taken: Cell<bool>,
    /// Notified when bytes are freed, or when a connection has stopped growing above the limit.
    freed: Notify,
    /// Notified when a connection starts to grow above the limit. Requests that only wait and hold
    /// room should then end.
    crowded: Notify,
}

impl InFlight {
    /// Creates the counts of a core that may have `bytes_max` in progress.
    pub(crate) fn new(bytes_max: usize) -> Rc<InFlight> {
        Rc::new(InFlight {
            bytes: Cell::new(0),
            bytes_max,
            entry_bytes: Cell::new(0),
            entry_bytes_peak: Cell::new(0),
            turn_taken: Cell::new(false),
            freed: Notify::new(),
            crowded: Notify::new(),
        })
    }

    /// Whether the limit is reached.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.get() >= self.bytes_max
    }

    /// Whether a connection grows above the limit, so that others are waiting for room.
    pub(crate) fn is_crowded(&self) -> bool {
        self.turn_taken.get()
    }

    /// Ends requests that only wait, because the node stops.
    pub(crate) fn end_waits(&self) {
        self.crowded.notify_all();
    }

    /// Waits until a connection starts to grow above the limit, or the node stops.
    pub(crate) fn crowded(&self) -> impl Future<Output = ()> {
        self.crowded.notified()
    }

    /// The number of bytes in progress.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Waits until something has been freed since this call.
    pub(crate) fn freed(&self) -> impl Future<Output = ()> {
        self.freed.notified()
    }

    /// Counts bytes that have already arrived.
    pub(crate) fn charge(self: &Rc<Self>, bytes: usize) -> Charge {
        self.bytes.set(self.bytes.get() + bytes);
        Charge {
            owner: Rc::clone(self),
            bytes,
            entry_bytes: 0,
            has_turn: false,
        }
    }

    /// Runs work on a request to its end, even if the client disconnects. Other cores hold `bytes`
    /// of the request until then, so the bytes are counted until then.
    pub(crate) fn see_through<T: 'static>(
        self: &Rc<Self>,
        bytes: usize,
        work: impl Future<Output = T> + 'static,
    ) -> ChargedWork<T> {
        let left_behind: Rc<RefCell<Option<Charge>>> = Rc::default();
        let seen = Rc::downgrade(&left_behind);
        let task = spawn(async move {
            let done = work.await;
            drop(left_behind);
            done
        });
        ChargedWork {
            task: task.lasting(),
            left_behind: seen,
            owner: Rc::clone(self),
            bytes,
        }
    }

    /// The bytes that are counted for the entries of requests.
    pub(crate) fn entry_bytes(&self) -> usize {
        self.entry_bytes.get()
    }

    /// Whether `entry_bytes` has dropped by at least `bytes` from its peak since this last returned
    /// true. If so, the allocator holds that much unused memory.
    pub(crate) fn has_ebbed(&self, bytes: usize) -> bool {
        let now = self.entry_bytes.get();
        let ebbed = self.entry_bytes_peak.get() >= now + bytes;
        if ebbed {
            self.entry_bytes_peak.set(now);
        }
        ebbed
    }

    /// Adds bytes to a charge. Waits until there is room, or until no other connection grows above
    /// the limit.
    pub(crate) async fn grow(&self, charge: &mut Charge, bytes: usize) {
        loop {
            let freed = self.freed.notified();
            if self.try_grow(charge, bytes) {
                return;
            }
            freed.await;
        }
    }

    /// Adds bytes to a charge if there is room, or if no other connection grows above the limit.
    pub(crate) fn try_grow(&self, charge: &mut Charge, bytes: usize) -> bool {
        if self.is_full() && !charge.has_turn {
            if self.turn_taken.get() {
                return false;
            }
            self.turn_taken.set(true);
            self.crowded.notify_all();
            charge.has_turn = true;
        }
        self.bytes.set(self.bytes.get() + bytes);
        charge.bytes += bytes;
        true
    }
}

/// Bytes that are counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    owner: Rc<InFlight>,
    bytes: usize,
    /// The part of the bytes that is for entries.
    entry_bytes: usize,
    has_turn: bool,
}

impl Charge {
    /// The number of bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether this is the one charge that may exceed the limit.
    pub(crate) fn is_above_the_limit(&self) -> bool {
        self.has_turn
    }

    /// Marks `bytes` of the charge as being for entries.
    pub(crate) fn is_for_entries(&mut self, bytes: usize) {
        self.entry_bytes += bytes;
        assert!(self.entry_bytes <= self.bytes, "a part of the charge");
        let all = &self.owner.entry_bytes;
        all.set(all.get() + bytes);
        let peak = &self.owner.entry_bytes_peak;
        peak.set(peak.get().max(all.get()));
    }

    /// Merges another charge into this one.
    pub(crate) fn merge(&mut self, mut other: Charge) {
        self.bytes += std::mem::take(&mut other.bytes);
        self.entry_bytes += std::mem::take(&mut other.entry_bytes);
        self.has_turn |= std::mem::take(&mut other.has_turn);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let left = self.owner.bytes.get().checked_sub(self.bytes);
        self.owner
            .bytes
            .set(left.expect("no more bytes come back than were counted"));
        let entries = &self.owner.entry_bytes;
        entries.set(entries.get() - self.entry_bytes);
        if self.has_turn {
            self.owner.turn_taken.set(false);
        }
        if self.bytes > 0 || self.has_turn {
            self.owner.freed.notify_all();
        }
    }
}

/// The work that [`InFlight::see_through`] runs, and its result. The client's own charge counts the
/// bytes until this is dropped.
pub(crate) struct ChargedWork<T: 'static> {
    task: LastingTask<T>,
    /// Takes over the charge if the client disconnects. Gone once the work is done.
    left_behind: Weak<RefCell<Option<Charge>>>,
    owner: Rc<InFlight>,
    bytes: usize,
}

impl<T> Future for ChargedWork<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.task).poll(cx)
    }
}

impl<T> Drop for ChargedWork<T> {
    fn drop(&mut self) {
        if let Some(left_behind) = self.left_behind.upgrade() {
            left_behind.replace(Some(self.owner.charge(self.bytes)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_holds_but_for_one_turn() {
        // Proves that charges stop growing at the bound, that exactly one may grow beyond it, and
        // that its turn and its bytes are released.
        let all = InFlight::new(100);
        let (mut first, mut second) = (all.charge(60), all.charge(40));
        assert!(all.is_full());
        assert!(!all.is_crowded());
        let crowded = all.crowded();
        assert!(all.try_grow(&mut first, 50), "the turn was free");
        assert!(all.is_crowded());
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(std::pin::pin!(crowded).poll(&mut cx).is_ready());
        assert!(all.try_grow(&mut first, 50), "and is its own");
        assert!(!all.try_grow(&mut second, 1), "only one has it");
        assert_eq!((first.bytes(), second.bytes()), (160, 40));
        drop(first);
        assert!(!all.is_full());
        assert!(all.try_grow(&mut second, 70));
        assert!(all.is_full());
        drop(second);
        assert_eq!(all.bytes.get(), 0);
        let mut one = all.charge(1);
        one.merge(all.charge(2));
        assert_eq!((one.bytes(), all.bytes.get()), (3, 3));
        drop(one);
        assert_eq!(all.bytes.get(), 0);
    }

    #[test]
    fn memory_of_entries_ebbs_once_they_are_answered() {
        // Proves that the entries of many requests count together, and that `has_ebbed` reports
        // their release once, and not while they are held.
        let all = InFlight::new(1_000);
        let mut held: Vec<Charge> = Vec::new();
        for _ in 0..5 {
            let mut charge = all.charge(30);
            charge.is_for_entries(20);
            held.push(charge);
        }
        assert!(!all.has_ebbed(50));
        held.truncate(3);
        assert_eq!((all.entry_bytes(), all.has_ebbed(50)), (60, false));
        let mut merged = all.charge(1);
        merged.merge(held.pop().expect("three are left"));
        drop(held);
        assert_eq!((all.entry_bytes(), all.has_ebbed(50)), (20, true));
        assert!(!all.has_ebbed(50));
        drop(merged);
        assert_eq!((all.entry_bytes(), all.bytes()), (0, 0));
        assert!(!all.has_ebbed(50) && all.has_ebbed(20));
    }
}
