//! Synchronisation between tasks of one core.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// A [`Notify`] keeps room for this many waiters.
const KEPT_WAITERS_MAX: usize = 4;

/// Waits for the first of two futures, and drops the other.
pub async fn either(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    let mut one = pin!(one);
    let mut other = pin!(other);
    poll_fn(|cx| {
        let done = one.as_mut().poll(cx).is_ready() || other.as_mut().poll(cx).is_ready();
        if done { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Waits for the first of several futures, and drops the others.
pub async fn any(mut futures: Vec<impl Future + Unpin>) {
    poll_fn(|cx| {
        let mut all = futures.iter_mut();
        if all.any(|future| Pin::new(future).poll(cx).is_ready()) {
            return Poll::Ready(());
        }
        Poll::Pending
    })
    .await;
}

/// Wakes waiting tasks.
///
/// [`Notify::notify_one`] wakes one waiting task. If none waits, one notification is remembered for
/// the next. [`Notify::notify_all`] wakes every task that has called [`Notify::notified`] before.
#[derive(Debug, Default)]
pub struct Notify {
    /// The number of calls to `notify_all`. A waiter resolves when it has changed.
    rings: Cell<u64>,
    /// Whether a notification for one task is remembered.
    stored: Cell<bool>,
    /// Waiting tasks in order of arrival, so by ascending id. Thousands of connections may wait.
    waiting: RefCell<VecDeque<(u64, Waker)>>,
    /// Waiters that `notify_one` has woken and that were not polled since.
    rung: RefCell<Vec<u64>>,
    next_id: Cell<u64>,
}

impl Notify {
    /// Creates an instance without notifications.
    pub const fn new() -> Notify {
        Notify {
            rings: Cell::new(0),
            stored: Cell::new(false),
            waiting: RefCell::new(VecDeque::new()),
            rung: RefCell::new(Vec::new()),
            next_id: Cell::new(0),
        }
    }

    /// Wakes one waiting task, or the next one that waits.
    pub fn notify_one(&self) {
        let first = self.waiting.borrow_mut().pop_front();
        let Some((id, waker)) = first else {
            self.stored.set(true);
            return;
        };
        self.rung.borrow_mut().push(id);
        waker.wake();
    }

    /// Wakes every waiting task.
    pub fn notify_all(&self) {
        self.rings.set(self.rings.get() + 1);
        let mut waiting = self.waiting.take();
        for (_, waker) in waiting.drain(..) {
            waker.wake();
        }
        // The next wait then allocates nothing.
        if (1..=KEPT_WAITERS_MAX).contains(&waiting.capacity()) && !self.is_awaited() {
            self.waiting.replace(waiting);
        }
    }

    /// Resolves with the next notification. Notifications count from this call on, not from the
    /// first poll. So no change is lost between checking a state and waiting for its change.
    pub fn notified(&self) -> Notified<'_> {
        Notified {
            bell: self,
            seen: self.rings.get(),
            id: None,
        }
    }

    /// Whether a task waits and has not been woken yet.
    pub fn is_awaited(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    /// Whether `notify_one` has woken this waiter. Returns true only once.
    fn take_ring(&self, id: u64) -> bool {
        let mut rung = self.rung.borrow_mut();
        let place = rung.iter().position(|other| *other == id);
        place.map(|place| rung.swap_remove(place)).is_some()
    }
}

/// See [`Notify::notified`].
#[derive(Debug)]
pub struct Notified<'a> {
    bell: &'a Notify,
    seen: u64,
    /// Set while it waits, or after `notify_one` has woken it.
    id: Option<u64>,
}

impl Future for Notified<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let bell = self.bell;
        if let Some(id) = self.id
            && bell.take_ring(id)
        {
            self.id = None;
            return Poll::Ready(());
        }
        if bell.rings.get() != self.seen || bell.stored.take() {
            return Poll::Ready(());
        }
        let mut waiting = bell.waiting.borrow_mut();
        let known = self.id.and_then(|id| place_of(&waiting, id));
        if let Some(place) = known {
            waiting[place].1.clone_from(cx.waker());
        } else {
            let id = bell.next_id.get();
            bell.next_id.set(id + 1);
            waiting.push_back((id, cx.waker().clone()));
            self.id = Some(id);
        }
        Poll::Pending
    }
}

impl Drop for Notified<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        if self.bell.take_ring(id) {
            // This task was woken by `notify_one` but does not use the notification. Pass it on.
            self.bell.notify_one();
            return;
        }
        let mut waiting = self.bell.waiting.borrow_mut();
        if let Some(place) = place_of(&waiting, id) {
            waiting.remove(place);
        }
    }
}

fn place_of(waiting: &VecDeque<(u64, Waker)>, id: u64) -> Option<usize> {
    waiting.binary_search_by_key(&id, |(other, _)| *other).ok()
}

/// A queue of tasks. Each may continue when all earlier ones have left.
#[derive(Debug, Default)]
pub struct Line {
    /// The numbers of the places in the queue, ascending.
    standing: RefCell<VecDeque<(u64, Option<Waker>)>>,
    next_number: Cell<u64>,
}

impl Line {
    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.standing.borrow().is_empty()
    }

    /// Joins the queue at its end. The place is taken at once, not when the caller first waits.
    pub fn join(self: &Rc<Line>) -> Place {
        let number = self.next_number.get();
        self.next_number.set(number + 1);
        self.standing.borrow_mut().push_back((number, None));
        Place {
            line: Rc::clone(self),
            number,
        }
    }
}

/// A place in a [`Line`]. Dropping it lets the next task continue.
#[derive(Debug)]
pub struct Place {
    line: Rc<Line>,
    number: u64,
}

impl Place {
    /// Resolves when no earlier place is left.
    pub fn first(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            let mut standing = self.line.standing.borrow_mut();
            let at = standing.binary_search_by_key(&self.number, |(number, _)| *number);
            let at = at.expect("a place is in its line until it is dropped");
            if at == 0 {
                return Poll::Ready(());
            }
            standing[at].1 = Some(cx.waker().clone());
            Poll::Pending
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let next = {
            let mut standing = self.line.standing.borrow_mut();
            if let Ok(at) = standing.binary_search_by_key(&self.number, |(number, _)| *number) {
                standing.remove(at);
            }
            standing.front_mut().and_then(|(_, waker)| waker.take())
        };
        if let Some(waker) = next {
            waker.wake();
        }
    }
}

/// Passes one value to one waiting task.
#[derive(Debug)]
pub struct Slot<T> {
    value: RefCell<Option<T>>,
    filled: Notify,
}

impl<T> Default for Slot<T> {
    fn default() -> Slot<T> {
        Slot {
            value: RefCell::new(None),
            filled: Notify::new(),
        }
    }
}

impl<T> Slot<T> {
    /// Creates an empty slot.
    pub fn new() -> Slot<T> {
        Slot::default()
    }

    /// Stores the value. Replaces a value that was not taken.
    pub fn fill(&self, value: T) {
        *self.value.borrow_mut() = Some(value);
        self.filled.notify_one();
    }

    /// Waits for the value and takes it.
    pub async fn take(&self) -> T {
        loop {
            if let Some(value) = self.value.borrow_mut().take() {
                return value;
            }
            self.filled.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Waker;

    use super::*;

    fn poll(future: Pin<&mut impl Future<Output = ()>>) -> bool {
        future
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready()
    }

    #[test]
    fn ring_for_one_is_remembered_once_and_passed_on() {
        // Proves that no ring is lost and none is counted twice.
        let bell = Notify::new();
        bell.notify_one();
        bell.notify_one();
        assert!(poll(pin!(bell.notified())));
        let mut first = Box::pin(bell.notified());
        let mut second = pin!(bell.notified());
        assert!(!poll(first.as_mut()) && !poll(second.as_mut()));
        bell.notify_one();
        assert!(bell.is_awaited());
        drop(first);
        assert!(!bell.is_awaited());
        assert!(poll(second), "the dropped waiter's ring went to the next");
        assert!(!poll(pin!(bell.notified())), "and is gone with it");
    }

    #[test]
    fn each_ring_wakes_another_waiter() {
        // Proves that two rings in a row reach two waiters, whoever is polled first, and no third.
        let bell = Notify::new();
        let mut waiters: Vec<_> = (0..3).map(|_| Box::pin(bell.notified())).collect();
        assert!(!waiters.iter_mut().any(|waiter| poll(waiter.as_mut())));
        bell.notify_one();
        bell.notify_one();
        let mut woken = waiters.iter_mut().rev().map(|waiter| poll(waiter.as_mut()));
        assert!(woken.by_ref().eq([false, true, true]));
        bell.notify_one();
        assert!(poll(waiters[2].as_mut()));
        assert!(!poll(pin!(bell.notified())), "nothing is left over");
    }

    #[test]
    fn a_line_goes_in_the_order_in_which_it_was_joined() {
        // Proves that nobody goes before those who came earlier, whoever is polled first, and that
        // leaving the line lets the next go.
        let line = Rc::new(Line::default());
        assert!(line.is_empty());
        let first = line.join();
        let second = line.join();
        let third = line.join();
        assert!(!poll(pin!(third.first())) && !poll(pin!(second.first())));
        assert!(poll(pin!(first.first())));
        drop(second);
        assert!(!poll(pin!(third.first())), "the first still stands");
        drop(first);
        assert!(poll(pin!(third.first())));
        drop(third);
        assert!(line.is_empty());
    }

    #[test]
    fn ring_for_all_counts_from_the_call() {
        // Proves that a ring between making the future and polling it is not lost.
        let bell = Notify::new();
        let early = bell.notified();
        bell.notify_all();
        let late = bell.notified();
        assert!(poll(pin!(early)));
        assert!(!poll(pin!(late)));
    }
}
