//! Lets a core wake the thread that waits for its output, so that an idle node need not poll.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use atomic_waker::AtomicWaker;

/// A flag that one task waits for. Only the first ring after a wait began costs a system call.
#[derive(Debug, Default)]
pub struct Doorbell {
    has_rung: AtomicBool,
    waiter: AtomicWaker,
}

impl Doorbell {
    /// Sets the flag. It never waits.
    pub fn ring(&self) {
        if !self.has_rung.swap(true, Ordering::AcqRel) {
            self.waiter.wake();
        }
    }

    /// Waits for the flag, and clears it.
    pub fn rung(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            self.waiter.register(cx.waker());
            if self.has_rung.swap(false, Ordering::AcqRel) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
    }
}
