//! A bounded ring with one producer and one consumer, between two cores (Lamport 1983).
//!
//! The producer only pushes and the consumer only pops. Each keeps a copy of the other's position,
//! so a cache line moves between the cores only when the copy is outdated.
//!
//! A producer that finds the ring full sets a flag, and the consumer checks it after making room:
//! see [`Consumer::room_is_wanted`].

use std::mem::MaybeUninit;

use crate::atomics::{Arc, AtomicUsize, Ordering, UnsafeCell, fence};

/// Puts each position on its own cache line.
#[repr(align(128))]
struct PaddedPosition(AtomicUsize);

struct Shared<T> {
    slots: Box<[UnsafeCell<MaybeUninit<T>>]>,
    mask: usize,
    /// The next slot to pop. Only the consumer writes it.
    head: PaddedPosition,
    /// The next slot to push. Only the producer writes it.
    tail: PaddedPosition,
    /// Set to 1 when the producer has found the ring full. The consumer resets it.
    room_wanted: PaddedPosition,
}

// SAFETY: a slot is touched by the producer before `tail` passes it and by the consumer after; the
// release/acquire pair on `tail` and `head` hands it over. T itself moves between threads.
unsafe impl<T: Send> Sync for Shared<T> {}
// SAFETY: as above.
unsafe impl<T: Send> Send for Shared<T> {}

impl<T> Drop for Shared<T> {
    fn drop(&mut self) {
        // Relaxed is enough: both sides have gone, and dropping the last reference ordered their
        // accesses.
        let mut head = self.head.0.load(Ordering::Relaxed);
        let tail = self.tail.0.load(Ordering::Relaxed);
        while head != tail {
            self.slots[head & self.mask].with_mut(|slot| {
                // SAFETY: slots from head to tail were written and not read; nobody else is left.
                unsafe { (*slot).assume_init_drop() };
            });
            head = head.wrapping_add(1);
        }
    }
}

/// The sending end.
pub(crate) struct Producer<T> {
    shared: Arc<Shared<T>>,
    tail: usize,
    head_seen: usize,
}

/// The receiving end.
pub(crate) struct Consumer<T> {
    shared: Arc<Shared<T>>,
    head: usize,
    tail_seen: usize,
}

/// Creates a ring with `capacity` slots, rounded up to a power of two.
pub(crate) fn ring<T: Send>(capacity: usize) -> (Producer<T>, Consumer<T>) {
    let places = capacity.next_power_of_two();
    let shared = Arc::new(Shared {
        slots: (0..places)
            .map(|_| UnsafeCell::new(MaybeUninit::uninit()))
            .collect(),
        mask: places - 1,
        head: PaddedPosition(AtomicUsize::new(0)),
        tail: PaddedPosition(AtomicUsize::new(0)),
        room_wanted: PaddedPosition(AtomicUsize::new(0)),
    });
    let producer = Producer {
        shared: Arc::clone(&shared),
        tail: 0,
        head_seen: 0,
    };
    (
        producer,
        Consumer {
            shared,
            head: 0,
            tail_seen: 0,
        },
    )
}

impl<T: Send> Producer<T> {
    fn is_full(&mut self) -> bool {
        let places = self.shared.slots.len();
        if self.tail.wrapping_sub(self.head_seen) == places {
            self.head_seen = self.shared.head.0.load(Ordering::Acquire);
        }
        self.tail.wrapping_sub(self.head_seen) == places
    }

    /// Pushes a value, or returns it if the ring is full. The consumer notices this with its next
    /// pop.
    pub(crate) fn push(&mut self, value: T) -> Result<(), T> {
        if self.is_full() {
            self.shared.room_wanted.0.store(1, Ordering::Relaxed);
            // Pairs with the fence in `room_is_wanted`: either the consumer sees the flag, or this
            // side sees its pop.
            fence(Ordering::SeqCst);
            if self.is_full() {
                return Err(value);
            }
        }
        self.shared.slots[self.tail & self.shared.mask].with_mut(|slot| {
            // SAFETY: the slot is free: the consumer's head, read with acquire, has passed it.
            unsafe { (*slot).write(value) };
        });
        self.tail = self.tail.wrapping_add(1);
        self.shared.tail.0.store(self.tail, Ordering::Release);
        Ok(())
    }
}

impl<T: Send> Consumer<T> {
    /// Whether there is nothing to pop. A value that was just pushed may be noticed with a delay.
    pub(crate) fn is_empty(&self) -> bool {
        // Relaxed is enough, because nothing depends on it. `pop` checks again.
        self.head == self.tail_seen && self.head == self.shared.tail.0.load(Ordering::Relaxed)
    }

    /// Whether the producer has found the ring full since this last returned true. If called after
    /// a pop, it never misses a producer that waits for room.
    pub(crate) fn room_is_wanted(&self) -> bool {
        // Pairs with the fence in `push`.
        fence(Ordering::SeqCst);
        let wanted = &self.shared.room_wanted.0;
        if wanted.load(Ordering::Relaxed) == 0 {
            return false;
        }
        wanted.store(0, Ordering::Relaxed);
        true
    }

    /// Pops the oldest value, if there is one.
    pub(crate) fn pop(&mut self) -> Option<T> {
        if self.head == self.tail_seen {
            self.tail_seen = self.shared.tail.0.load(Ordering::Acquire);
            if self.head == self.tail_seen {
                return None;
            }
        }
        let value = self.shared.slots[self.head & self.shared.mask].with(|slot| {
            // SAFETY: the producer's tail, read with acquire, has passed the slot: it is written,
            // and it is read once, for head moves on.
            unsafe { (*slot).assume_init_read() }
        });
        self.head = self.head.wrapping_add(1);
        self.shared.head.0.store(self.head, Ordering::Release);
        Some(value)
    }
}
