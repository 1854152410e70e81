//! Wakes an executor that sleeps before its first task has run.
//!
//! The parent module wakes a task. But the same bug of glommio can strike before the first task has
//! been polled, when the executor has none that could be woken. Only a signal ends its sleep then:
//! the kernel returns `EINTR`, and glommio checks for ready tasks again.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::time::{Instant, now};

/// How long a first poll may take before its thread gets a signal, and the time between two
/// signals.
const SIGNAL_AFTER: Duration = Duration::from_millis(50);

/// The threads whose executors have not polled their first task yet.
static WAITING: Mutex<Vec<StartingThread>> = Mutex::new(Vec::new());

struct StartingThread {
    thread: libc::pthread_t,
    since: Instant,
}

/// Stands for the first poll on this thread. Its first task drops it.
pub(crate) struct FirstPoll {
    thread: libc::pthread_t,
}

impl FirstPoll {
    /// Call this right before the executor of this thread runs.
    pub(crate) fn awaited() -> FirstPoll {
        // SAFETY: it has no conditions.
        let thread = unsafe { libc::pthread_self() };
        waiting(|threads| {
            threads.push(StartingThread {
                thread,
                since: now(),
            });
        });
        super::end_rest();
        FirstPoll { thread }
    }
}

impl Drop for FirstPoll {
    fn drop(&mut self) {
        waiting(|threads| threads.retain(|other| other.thread != self.thread));
    }
}

fn waiting<T>(change: impl FnOnce(&mut Vec<StartingThread>) -> T) -> T {
    change(&mut WAITING.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Prepares the process for the signals. Without a handler the kernel would drop them.
pub(super) fn handle_signals() -> io::Result<()> {
    extern "C" fn ignore(_signal: libc::c_int) {}
    // SAFETY: an all-zero action is valid: no flags, no blocked signals. Without `SA_RESTART` the
    // interrupted call returns.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    action.sa_sigaction = ignore as extern "C" fn(libc::c_int) as libc::sighandler_t;
    // SAFETY: the action is initialised, and its handler does nothing.
    match unsafe { libc::sigaction(libc::SIGURG, &raw const action, std::ptr::null_mut()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Interrupts the sleep of each thread that has waited for too long.
pub(super) fn interrupt(now: Instant) {
    waiting(|threads| {
        for waiting in threads {
            if now.since(waiting.since) >= SIGNAL_AFTER {
                waiting.since = now;
                // SAFETY: the thread is alive: it removes itself under this lock before it ends.
                unsafe { libc::pthread_kill(waiting.thread, libc::SIGURG) };
            }
        }
    });
}
