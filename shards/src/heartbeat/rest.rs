//! Lets an idle process wake each core only once a second. A wake-up from a long sleep takes up to
//! 100 µs of CPU time in a virtual machine, far more than the upkeep that it is for.
//!
//! The process rests after some seconds without a received byte, a message between cores or an
//! operation on a file. The first of these ends the rest at once. Nodes of a cluster exchange
//! heartbeats, so they do not rest while they hold a lease.

use std::rc::Rc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::thread::{self, Thread};
use std::time::Duration;

use crate::sim::world;
use crate::sync::Notify;
use crate::time::sleep;

/// The time between two steps towards the rest. Two steps without work in between reach it.
pub(super) const STEP_EVERY: Duration = Duration::from_secs(2);

const WORKING: u8 = 0;
const RESTING: u8 = 2;

pub(super) static REST: Rest = Rest::new();

thread_local! {
    /// Notified at each wake-up by the heartbeat.
    pub(super) static BEATS: Rc<Notify> = Rc::new(Notify::new());
}

/// Whether the process rests. Busy cores only read this, so it has a cache line of its own.
#[repr(align(128))]
pub(super) struct Rest {
    steps: AtomicU8,
    sleeper: OnceLock<Thread>,
}

impl Rest {
    const fn new() -> Rest {
        Rest {
            steps: AtomicU8::new(WORKING),
            sleeper: OnceLock::new(),
        }
    }

    /// Moves towards the rest. Its end unparks the calling thread.
    pub(super) fn step(&self) {
        self.sleeper.get_or_init(thread::current);
        let next = |steps| (steps < RESTING).then_some(steps + 1);
        // An error means that it rests already.
        let _ = self.steps.try_update(Relaxed, Relaxed, next);
    }

    pub(super) fn has_begun(&self) -> bool {
        self.steps.load(Relaxed) == RESTING
    }

    fn end(&self) {
        if self.steps.load(Relaxed) != WORKING
            && self.steps.swap(WORKING, Relaxed) == RESTING
            && let Some(sleeper) = self.sleeper.get()
        {
            sleeper.unpark();
        }
    }
}

/// Records that the process has work.
pub(crate) fn end_rest() {
    REST.end();
}

/// The pause between two rounds of upkeep: `period`, or about a second while the process is idle.
/// All such pauses of a core then end in one wake-up.
pub async fn upkeep_pause(period: Duration) {
    if world::current().is_none() && REST.has_begun() {
        BEATS.with(Rc::clone).notified().await;
    } else {
        sleep(period).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_steps_without_work_begin_the_rest_and_work_wakes_the_sleeper() {
        let rest = Rest::new();
        for (has_worked, rests) in [(false, false), (true, false), (false, true), (false, true)] {
            if has_worked {
                rest.end();
            }
            rest.step();
            assert_eq!(rest.has_begun(), rests);
        }
        let began = std::time::Instant::now();
        let long = Duration::from_secs(30);
        rest.end();
        thread::park_timeout(long);
        assert!(began.elapsed() < long && !rest.has_begun());
    }
}
