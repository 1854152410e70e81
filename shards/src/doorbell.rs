//! Ends the sleep of an executor on epoll, from another thread.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering, fence};

use mio::{Registry, Token};

/// An `eventfd` in the executor's epoll set. Ringing costs a system call only if the executor
/// sleeps.
#[derive(Debug)]
pub(crate) struct Doorbell {
    asleep: AtomicBool,
    waker: mio::Waker,
}

impl Doorbell {
    pub(crate) fn new(set: &Registry, token: Token) -> io::Result<Doorbell> {
        Ok(Doorbell {
            asleep: AtomicBool::new(false),
            waker: mio::Waker::new(set, token)?,
        })
    }

    /// Makes the executor notice what this thread has just left for it.
    pub(crate) fn ring(&self) {
        // Pairs with the fence in `guard_sleep`: either the executor finds the work, or this side
        // sees the flag.
        fence(Ordering::SeqCst);
        if self.asleep.load(Ordering::Relaxed) && self.asleep.swap(false, Ordering::Relaxed) {
            self.waker.wake().expect("an eventfd takes every write");
        }
    }

    /// Calls `look_and_sleep`, which must first look for work of other threads, and may then wait
    /// for the epoll set. Work that it does not find ends that wait.
    pub(crate) fn guard_sleep(&self, look_and_sleep: impl FnOnce()) {
        self.asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        look_and_sleep();
        self.asleep.store(false, Ordering::Relaxed);
    }
}
