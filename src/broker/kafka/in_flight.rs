//! Counts the bytes of requests that the connections of one core have in progress, and decides who
//! must wait.
//!
//! Four rules:
//!
//! * A connection without unanswered requests is always read. So other connections that have filled
//!   the core cannot block a request of ordinary size. Its entries have some headroom of their own.
//! * A request that outgrows the first buffer needs room and waits for it.
//! * While there is no room, one request at a time has the **turn**: it may grow above the limit.
//!   Otherwise half-read requests could wait for each other forever. It keeps the turn until it is
//!   answered, so the limit, the headroom and that one request bound the memory.
//! * Nothing that a request waits for needs room. Replication and Raft have their own connections,
//!   and services do not wait. A long poll ends soon, because its connection may hold room.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use streambus_settings::memory::{HEADROOM_PARTS, ORDINARY_REQUEST_BYTES};
use streambus_shards::sync::Notify;
use streambus_shards::{LastingTask, spawn};

/// How long a fetch may wait for records on a crowded core. Without any wait, idle consumers would
/// keep the core busy with fetches.
pub(crate) const CROWDED_WAIT_MAX: Duration = Duration::from_millis(100);

/// Who needs room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claimant {
    /// A request that has outgrown the first buffer.
    Large,
    /// A request of ordinary size, such as a heartbeat. It may use the headroom.
    Ordinary,
    /// A service. The request with the turn may wait for one, as for the schema registry. So a
    /// service never waits, and takes from the node's reserve.
    Service,
}

impl Claimant {
    /// The claimant for a request of this size.
    pub(crate) fn of(request_bytes: usize, is_service: bool) -> Claimant {
        if is_service {
            Claimant::Service
        } else if request_bytes <= ORDINARY_REQUEST_BYTES {
            Claimant::Ordinary
        } else {
            Claimant::Large
        }
    }
}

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
    /// The part of the bytes that is above the limit. The turn is free if this is 0.
    turn_bytes: Cell<usize>,
    /// Notified when bytes are freed.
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
            turn_bytes: Cell::new(0),
            freed: Notify::new(),
            crowded: Notify::new(),
        })
    }

    /// Whether the limit is reached.
    pub(crate) fn is_full(&self) -> bool {
        !self.has_room(1, Claimant::Large)
    }

    /// The request with the turn is left out, so that a slow one does not stop those that fit.
    fn has_room(&self, bytes: usize, claimant: Claimant) -> bool {
        let wanted = self.bytes.get() - self.turn_bytes.get() + bytes;
        match claimant {
            Claimant::Large => wanted <= self.bytes_max,
            Claimant::Ordinary => wanted <= self.bytes_max + self.bytes_max / HEADROOM_PARTS,
            Claimant::Service => true,
        }
    }

    /// Whether a request is above the limit, so that others may be waiting for room.
    pub(crate) fn is_crowded(&self) -> bool {
        self.turn_bytes.get() > 0
    }

    /// Ends requests that only wait, because the node stops.
    pub(crate) fn end_waits(&self) {
        self.crowded.notify_all();
    }

    /// What limits a wait for records: a future that ends when the core gets crowded or the node
    /// stops, and the longest wait. On a core that is crowded already, only a short time does.
    /// Otherwise each change of the turn would wake all waiting fetches.
    pub(crate) fn crowded(&self) -> (impl Future<Output = ()>, Duration) {
        let (notified, wait_max) = if self.is_crowded() {
            (None, CROWDED_WAIT_MAX)
        } else {
            (Some(self.crowded.notified()), Duration::MAX)
        };
        let crowded = async {
            match notified {
                Some(notified) => notified.await,
                None => pending().await,
            }
        };
        (crowded, wait_max)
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
            turn_bytes: 0,
        }
    }

    /// Runs work on a request to its end, even if the client disconnects. Other cores hold `bytes`
    /// of the request until then, so the bytes are counted until then.
    pub(crate) fn see_through<T: 'static>(
        self: &Rc<Self>,
        bytes: usize,
        request: &Charge,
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
            has_turn: request.is_above_the_limit(),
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

    /// Adds bytes to a charge. Waits until there is room, or until the turn is free.
    pub(crate) async fn grow(&self, charge: &mut Charge, bytes: usize, claimant: Claimant) {
        loop {
            let freed = self.freed.notified();
            if self.try_grow(charge, bytes, claimant) {
                return;
            }
            freed.await;
        }
    }

    /// Adds bytes to a charge if there is room, or if no other request has the turn.
    pub(crate) fn try_grow(&self, charge: &mut Charge, bytes: usize, claimant: Claimant) -> bool {
        if charge.is_above_the_limit() || !self.has_room(bytes, claimant) {
            if self.is_crowded() && !charge.is_above_the_limit() {
                return false;
            }
            self.count_for_turn(charge, bytes);
        }
        self.bytes.set(self.bytes.get() + bytes);
        charge.bytes += bytes;
        true
    }

    fn count_for_turn(&self, charge: &mut Charge, bytes: usize) {
        if !self.is_crowded() {
            self.crowded.notify_all();
        }
        self.turn_bytes.update(|all| all + bytes);
        charge.turn_bytes += bytes;
    }

    /// Counts a request whose client has disconnected. If it had the turn, it keeps it. Otherwise a
    /// client that times out and sends again would add one request after the other.
    fn charge_abandoned(self: &Rc<Self>, bytes: usize, has_turn: bool) -> Charge {
        let mut charge = self.charge(bytes);
        if has_turn {
            self.count_for_turn(&mut charge, bytes);
        }
        charge
    }
}

/// Bytes that are counted until this is dropped.
#[derive(Debug)]
pub struct Charge {
    owner: Rc<InFlight>,
    bytes: usize,
    /// The part of the bytes that is for entries.
    entry_bytes: usize,
    /// The part of the bytes that is above the limit.
    turn_bytes: usize,
}

impl Charge {
    /// The number of bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether this is the one charge that may exceed the limit.
    pub(crate) fn is_above_the_limit(&self) -> bool {
        self.turn_bytes > 0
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
        self.turn_bytes += std::mem::take(&mut other.turn_bytes);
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
        self.owner.turn_bytes.update(|all| all - self.turn_bytes);
        if self.bytes > 0 {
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
    has_turn: bool,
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
            left_behind.replace(Some(self.owner.charge_abandoned(self.bytes, self.has_turn)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Claimant::{Large, Ordinary, Service};
    use super::*;

    #[test]
    fn the_bound_holds_but_for_one_turn() {
        // Proves that charges stop growing at the bound, that exactly one may grow beyond it, and
        // that its turn and its bytes are released.
        let all = InFlight::new(100);
        let mut first = all.charge(60);
        let mut second = all.charge(40);
        assert!(all.is_full());
        assert!(!all.is_crowded());
        let (crowded, _) = all.crowded();
        assert!(all.try_grow(&mut first, 50, Large), "the turn was free");
        assert!(all.is_crowded());
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(std::pin::pin!(crowded).poll(&mut cx).is_ready());
        assert!(all.try_grow(&mut first, 50, Large), "and is its own");
        assert!(!all.try_grow(&mut second, 1, Large), "only one has it");
        assert_eq!((first.bytes(), second.bytes()), (160, 40));
        drop(first);
        assert!(!all.is_full());
        assert!(all.try_grow(&mut second, 60, Large));
        assert!(all.is_full() && !all.is_crowded());
        drop(second);
        assert_eq!(all.bytes.get(), 0);
        let mut one = all.charge(1);
        one.merge(all.charge(2));
        assert_eq!((one.bytes(), all.bytes.get()), (3, 3));
        drop(one);
        assert_eq!(all.bytes.get(), 0);
    }

    #[test]
    fn only_what_fits_grows_beside_the_request_with_the_turn() {
        // Bytes that are counted, the claimant and its bytes; then whether it gets them.
        for (counted, claimant, bytes, expected) in [
            (40, Large, 60, true),
            (40, Large, 61, false),
            (100, Ordinary, 25, true),
            (100, Ordinary, 26, false),
            (500, Service, 500, true),
        ] {
            let all = InFlight::new(100);
            let mut turn = all.charge(0);
            let mut other = all.charge(counted);
            assert!(all.try_grow(&mut turn, 1_000, Large) && turn.is_above_the_limit());
            let has_grown = all.try_grow(&mut other, bytes, claimant);
            assert_eq!(has_grown, expected, "{counted} {claimant:?} {bytes}");
            assert!(!other.is_above_the_limit());
        }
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
