//! A thread that wakes cores which may sleep although they have ready tasks.
//!
//! This works around a bug of glommio 0.12. An executor sleeps over ready tasks if its preemption
//! timer expires before the first of them runs (`run_task_queues` then reports that there were
//! none). This happens if the thread loses its CPU in between. Only an event wakes the executor
//! again, and its own timers cannot be that event: after a long pause all of them have fired, and
//! the tasks that would set new ones are asleep. So another thread must send the wake-up.
//!
//! A core needs no wake-up if its thread has not run since it handled the last one. The kernel
//! counts how often a thread was put on a CPU (`schedstat`), and the task that handles a wake-up
//! records this count. Counting tasks would not help, because the executor that needs the wake-up
//! is the one that runs none. The count misses one kind of pause: a hypervisor that takes the CPU
//! from a running thread. [`EXCUSED_MAX`] limits the sleep after that.
//!
//! So an executor sleeps over ready tasks for at most [`PERIOD`] on a busy node, [`PERIOD_MAX`] on
//! a quiet one, and [`EXCUSED_MAX`] after a pause by the hypervisor or during a [`rest`].
//!
//! Our own executor has no such bug. It joins for the other result, [`shares_cpu`].

use std::cell::RefCell;
use std::fs::File;
use std::future::poll_fn;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::task::{Poll, Waker};
use std::thread;
use std::time::Duration;

use crate::task::{Queue, spawn_in};
use crate::time::{Instant, now};

mod first_poll;
mod rest;

pub(crate) use first_poll::FirstPoll;
pub(crate) use rest::end_rest;
pub use rest::upkeep_pause;
use rest::{BEATS, REST};

/// The time between two checks of the cores while any of them is busy.
const PERIOD: Duration = Duration::from_millis(5);
/// The time between two checks doubles up to this while no core is busy.
const PERIOD_MAX: Duration = Duration::from_millis(100);
/// A core that has not run since its last wake-up is woken at this interval.
const EXCUSED_MAX: Duration = Duration::from_secs(1);
/// A core is busy if it was put on its CPU more often than this between two checks. Handling a
/// timer takes one or two.
const QUIET_RUNS: u64 = 3;

/// How long the time that a thread waits for its CPU is measured before it is evaluated.
const WAIT_WINDOW: Duration = Duration::from_millis(50);
/// A thread shares its CPU with others if it waits for more than one part in this many of the time.
const SHARED_PART: u32 = 16;

/// The cores to check. An executor that serves requests never holds the lock.
static CORES: Mutex<Vec<WatchedCore>> = Mutex::new(Vec::new());
static STARTED: Once = Once::new();

thread_local! {
    static OWN: RefCell<Option<Arc<Core>>> = const { RefCell::new(None) };
}

/// The state that a core and the thread share.
struct Core {
    /// The kernel's counters for the core's thread. `None` if the kernel has none.
    counts: Option<File>,
    /// [`Counts::runs`] when the last wake-up was handled; 0 before the first.
    served: AtomicU64,
    /// Whether other threads use the core's CPU.
    shares_cpu: AtomicBool,
    /// Whether glommio runs its tasks.
    may_oversleep: bool,
}

impl Core {
    fn counts(&self) -> Option<Counts> {
        Counts::read(self.counts.as_ref()?)
    }
}

/// The kernel's counters for a thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Counts {
    /// The total time that it waited for a CPU.
    pub(crate) waited: Duration,
    /// How often it was put on a CPU.
    runs: u64,
}

impl Counts {
    /// Reads a thread's `schedstat`.
    pub(crate) fn read(schedstat: &File) -> Option<Counts> {
        let mut line = [0; 80];
        let count = schedstat.read_at(&mut line, 0).ok()?;
        Counts::parse(std::str::from_utf8(&line[..count]).ok()?)
    }

    /// Parses a line of `schedstat`: nanoseconds on a CPU, nanoseconds of waiting for one, number
    /// of runs.
    fn parse(line: &str) -> Option<Counts> {
        let mut fields = line.split_whitespace().skip(1);
        let waited_ns = fields.next()?.parse().ok()?;
        // Every running thread was put on a CPU. The count is 0 only if the kernel does not count.
        let runs = fields.next()?.parse().ok().filter(|runs| *runs > 0)?;
        Some(Counts {
            waited: Duration::from_nanos(waited_ns),
            runs,
        })
    }
}

/// A core, as the thread sees it.
struct WatchedCore {
    core: Arc<Core>,
    waker: Waker,
    pulse: Pulse,
    wait: WaitForCpu,
}

/// The result of checking a core.
#[derive(Debug, PartialEq, Eq)]
struct Look {
    /// Whether to wake it.
    beat: bool,
    /// Whether it is busy, so that it must be checked again soon.
    works: bool,
}

/// Decides when a core is woken.
struct Pulse {
    runs: u64,
    beaten: Instant,
}

impl Pulse {
    fn look(&mut self, runs: Option<u64>, served: u64, now: Instant) -> Look {
        let Some(runs) = runs else {
            // Without counters, wake every core.
            return Look {
                beat: true,
                works: true,
            };
        };
        let ran = runs.saturating_sub(self.runs);
        self.runs = runs;
        let beat = runs != served || now.since(self.beaten) >= EXCUSED_MAX;
        if beat {
            self.beaten = now;
        }
        Look {
            beat,
            works: ran > QUIET_RUNS,
        }
    }
}

/// Measures how much of the time a thread waits for its CPU.
struct WaitForCpu {
    since: Instant,
    waited: Duration,
}

impl WaitForCpu {
    /// Returns whether the thread shares its CPU, at the end of each measurement.
    fn look(&mut self, waited: Duration, now: Instant) -> Option<bool> {
        let passed = now.since(self.since);
        if passed < WAIT_WINDOW {
            return None;
        }
        let share = waited.saturating_sub(self.waited);
        self.since = now;
        self.waited = waited;
        Some(share > passed / SHARED_PART)
    }
}

/// The time until the next check.
fn next_period(period: Duration, works: bool) -> Duration {
    if works {
        PERIOD
    } else {
        (period * 2).min(PERIOD_MAX)
    }
}

/// Starts the thread, once per process. The calling thread must not be pinned, because the new
/// thread inherits its CPUs.
pub(crate) fn start() {
    STARTED.call_once(|| {
        first_poll::handle_signals().expect("the signal exists and may be handled");
        let beating = thread::Builder::new()
            .name("heartbeat".to_owned())
            .spawn(beat);
        // A process that cannot start threads has no executors either.
        drop(beating.expect("the system has room for a thread"));
    });
}

fn beat() {
    let mut period = PERIOD;
    let mut stepped = now();
    loop {
        let rests = REST.has_begun();
        if rests {
            thread::park_timeout(EXCUSED_MAX);
        } else {
            thread::sleep(period);
        }
        first_poll::interrupt(now());
        let mut works = false;
        let mut cores = CORES.lock().unwrap_or_else(PoisonError::into_inner);
        for watched in cores.iter_mut() {
            works |= watched.look(now());
        }
        drop(cores);
        // In a whole second, timers alone may run a core often enough to look busy.
        period = next_period(period, works && !rests);
        if period == PERIOD_MAX && stepped.elapsed() >= rest::STEP_EVERY {
            stepped = now();
            REST.step();
        }
    }
}

impl WatchedCore {
    /// Wakes the core if it may need it. Returns whether the core is busy.
    fn look(&mut self, now: Instant) -> bool {
        let counts = self.core.counts();
        let served = self.core.served.load(Ordering::Relaxed);
        let look = if self.core.may_oversleep {
            self.pulse
                .look(counts.map(|counts| counts.runs), served, now)
        } else {
            self.pulse.look(Some(0), 0, now)
        };
        if look.beat {
            self.waker.wake_by_ref();
        }
        let shares = counts.and_then(|counts| self.wait.look(counts.waited, now));
        if let Some(shares) = shares {
            self.core.shares_cpu.store(shares, Ordering::Relaxed);
        }
        look.works
    }
}

/// Registers the executor of this thread. Its first task awaits this once.
pub(crate) async fn join() {
    let core = Arc::new(Core {
        counts: File::open("/proc/thread-self/schedstat").ok(),
        served: AtomicU64::new(0),
        shares_cpu: AtomicBool::new(false),
        may_oversleep: !crate::scheduler::is_running(),
    });
    OWN.set(Some(Arc::clone(&core)));
    // The caller handles wake-ups until the task has run for the first time.
    register(&core).await;
    let serve = async move {
        register(&core).await;
        poll_fn(|_| {
            if let Some(counts) = core.counts() {
                core.served.store(counts.runs, Ordering::Relaxed);
            }
            BEATS.with(|beats| beats.notify_all());
            Poll::<()>::Pending
        })
        .await;
    };
    spawn_in(Queue::Foreground, serve).detach();
}

/// Registers the calling task as the one to wake.
async fn register(core: &Arc<Core>) {
    poll_fn(|cx| {
        let waker = cx.waker().clone();
        let mut cores = CORES.lock().unwrap_or_else(PoisonError::into_inner);
        match cores
            .iter_mut()
            .find(|other| Arc::ptr_eq(&other.core, core))
        {
            Some(watched) => watched.waker = waker,
            None => cores.push(WatchedCore {
                core: Arc::clone(core),
                waker,
                pulse: Pulse {
                    runs: 0,
                    beaten: now(),
                },
                wait: WaitForCpu {
                    since: now(),
                    waited: Duration::ZERO,
                },
            }),
        }
        Poll::Ready(())
    })
    .await;
}

/// Whether other threads use the CPU of this core, as far as the kernel reports.
pub(crate) fn shares_cpu() -> bool {
    OWN.with_borrow(|own| {
        own.as_ref()
            .is_some_and(|core| core.shares_cpu.load(Ordering::Relaxed))
    })
}

/// Unregisters the executor of this thread, which is about to end.
pub(crate) fn leave() {
    let Some(own) = OWN.take() else { return };
    let mut cores = CORES.lock().unwrap_or_else(PoisonError::into_inner);
    cores.retain(|watched| !Arc::ptr_eq(&watched.core, &own));
}

#[cfg(test)]
mod tests;
