//! Looks for work before a core sleeps.
//!
//! Waking a sleeping core takes tens of microseconds. So an idle core first looks for work for a
//! short time. This takes CPU time from other processes, so a core does it only
//!
//! * after work from outside (another core, a socket, the disk), not after a timer or a heartbeat,
//!   and not after the request of a client that rarely sends one,
//! * while it has paid off recently: enough of the last waits were short, and few were long,
//! * while no other thread waits for the CPU.
//!
//! With the limit [`POLL`], none of these conditions applies, and the core never sleeps.
//!
//! Our own executor calls [`before_sleep`]. glommio's `spin_before_park` would look after every
//! wake-up, so it is off. Instead, the task in this file runs when no other task of its queue is
//! ready, unless a background task has just run. It checks the mesh, the ring for files and the
//! sockets directly. Now and then it lets glommio check its own rings and timers.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::hint::spin_loop;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use crate::file_threads::FileThreads;
use crate::heartbeat;
use crate::scheduler;
use crate::sim::world;
use crate::sockets::Sockets;
use crate::task::{Queue, Task, spawn_in};
use crate::time::{Instant, now};
use crate::uring::Uring;
use crate::usage;

/// The time to look for work of a core that never sleeps.
pub const POLL: Duration = Duration::MAX;

/// The time between two checks of the sockets, each of which is a system call. Another core often
/// answers sooner.
const SOCKETS_EVERY: Duration = Duration::from_micros(1);
/// The time between two checks by glommio, which take several microseconds. They also happen while
/// two cores keep answering each other.
const GLOMMIO_LOOKS_EVERY: Duration = Duration::from_micros(50);
/// The time of glommio's timer: long enough not to expire before it is first polled, and short
/// enough to have expired at the next check.
const PASS: Duration = Duration::from_nanos(150);
/// How long a core does not look for work after a background task. A task of another queue may be
/// ready and would have to wait.
const BACKGROUND_PAUSE: Duration = Duration::from_millis(10);
/// The least time between two looks of a busy core. Each is a system call.
const BUSY_LOOKS_EVERY: Duration = Duration::from_micros(250);

thread_local! {
    static SPIN: RefCell<Option<Rc<Spin>>> = const { RefCell::new(None) };
    static LOOKER: Cell<Option<Task<()>>> = const { Cell::new(None) };
    /// The number of polls of tasks on this thread.
    static POLLS: Cell<u64> = const { Cell::new(0) };
    /// Whether the current task is a background task.
    static IN_BACKGROUND: Cell<bool> = const { Cell::new(false) };
    static BACKGROUND_RAN: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The last call of [`look_for_work`] that looked.
    static BUSY_LOOKED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// How long the last 16 waits for work took. One bit for each, the newest in the lowest bit.
#[derive(Debug, Clone, Copy)]
struct Payoff {
    /// Those within the limit, and those within twice the limit.
    short: u16,
    near: u16,
}

impl Payoff {
    /// How many waits a look must have saved: one in four. If each request waits for the disk and
    /// then for the client, it is one in two.
    const AT_LEAST: u32 = 4;
    /// A core is busy if this many of its waits were near the limit.
    const BUSY: u32 = 14;

    /// Starts with the assumption that looking pays off.
    fn new() -> Payoff {
        Payoff {
            short: u16::MAX,
            near: u16::MAX,
        }
    }

    fn record(&mut self, wait: Duration, limit: Duration) {
        let add = |waits: &mut u16, bound| *waits = (*waits << 1) | u16::from(wait <= bound);
        add(&mut self.short, limit);
        add(&mut self.near, limit.saturating_mul(2));
    }

    /// A core that often sleeps does not look: the kernel takes its CPU for a free one, and wakes
    /// clients and its own workers there.
    fn pays(self) -> bool {
        self.short.count_ones() >= Payoff::AT_LEAST && self.near.count_ones() >= Payoff::BUSY
    }
}

/// The state of one core.
struct Spin {
    /// How long to look.
    limit: Duration,
    payoff: Cell<Payoff>,
    /// Since when nothing has come from outside. `None` while the core has work.
    idle_since: Cell<Option<Instant>>,
    /// Whether work has come from outside since the core was last idle.
    came: Cell<bool>,
    glommio_looked: Cell<Instant>,
    waker: Cell<Option<Waker>>,
    /// Functions that check for work outside of the ring for files, and wake the task that handles
    /// it.
    looks: RefCell<Vec<Box<dyn Fn() -> bool>>>,
}

/// Makes this thread's executor look for work for up to `limit` before it sleeps.
pub(crate) fn start(limit: Duration) {
    if limit.is_zero() {
        return;
    }
    let spin = Rc::new(Spin {
        limit,
        payoff: Cell::new(Payoff::new()),
        idle_since: Cell::new(None),
        came: Cell::new(false),
        glommio_looked: Cell::new(now()),
        waker: Cell::new(None),
        looks: RefCell::default(),
    });
    SPIN.set(Some(Rc::clone(&spin)));
    if !scheduler::is_running() {
        LOOKER.set(Some(spawn_in(Queue::Foreground, spin.run())));
    }
}

/// Calls `look` until it finds work, if that pays. Returns whether there is work, or `next_timer`
/// is due.
pub(crate) fn before_sleep(next_timer: Option<Instant>, look: impl Fn() -> bool) -> bool {
    let Some(spin) = SPIN.with_borrow(Clone::clone) else {
        return false;
    };
    let began = now();
    if spin.came.replace(false) || spin.polls() {
        spin.idle_since.set(Some(began));
    }
    let may_look = spin.polls() || spin.pays();
    let Some(since) = spin.idle_since.get().filter(|_| may_look) else {
        return false;
    };
    let end = since + spin.limit;
    let mut at = began;
    while at < end {
        // Both each time, or a busy neighbour could keep the sockets waiting.
        let from_cores = spin.looks.borrow().iter().any(|look| look());
        let found = look() || from_cores;
        if !found && (spin.polls() || FileThreads::are_working() || Uring::unfinished() > 0) {
            // The thread whose job this core waits for may need this CPU. So does the kernel's
            // worker that ends a synced write, if the disk interrupts this CPU. A core that polls
            // has no other moment at which it leaves its CPU.
            std::thread::yield_now();
        }
        at = spun_since(at);
        if found || next_timer.is_some_and(|due| due <= at) {
            return true;
        }
        spin_loop();
    }
    false
}

/// Stops this, because the executor of this thread is about to end.
pub(crate) async fn end() {
    SPIN.set(None);
    if let Some(looker) = LOOKER.take() {
        looker.cancel().await;
    }
}

/// Adds a function that returns whether there is work, and wakes the task that handles it.
pub(crate) fn look_at(look: impl Fn() -> bool + 'static) {
    SPIN.with_borrow(|spin| {
        if let Some(spin) = spin {
            spin.looks.borrow_mut().push(Box::new(look));
        }
    });
}

/// Wakes the tasks whose sockets or files are ready. They run at the caller's next yield. Returns
/// whether there was any such event.
///
/// Call it between the steps of long work: as long as any task is ready, glommio looks by itself
/// only every 5 ms. It looks at most every 250 µs. A simulated core needs no such call.
pub fn look_for_work() -> bool {
    let is_recent = |looked: Instant| looked.elapsed() < BUSY_LOOKS_EVERY;
    if world::current().is_some() || BUSY_LOOKED.get().is_some_and(is_recent) {
        return false;
    }
    BUSY_LOOKED.set(Some(now()));
    let completed = reap_files();
    Sockets::wake_own() || completed
}

/// Wakes the tasks whose operations on files have ended. Returns whether there were any.
pub(crate) fn reap_files() -> bool {
    if FileThreads::are_used() {
        return FileThreads::reap_own();
    }
    Uring::reap_own()
}

/// Records that work has come from outside of this core.
pub(crate) fn work_came() {
    heartbeat::end_rest();
    SPIN.with_borrow(|spin| {
        if let Some(spin) = spin {
            spin.work_came();
        }
    });
}

/// Whether the current task is a background task.
pub(crate) fn in_background() -> bool {
    IN_BACKGROUND.get()
}

/// Exists while a task of this thread is polled.
pub(crate) struct Turn;

impl Turn {
    pub(crate) fn begin(background: bool) -> Turn {
        POLLS.set(POLLS.get().wrapping_add(1));
        if background {
            IN_BACKGROUND.set(true);
            BACKGROUND_RAN.set(Some(now()));
        }
        Turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        IN_BACKGROUND.set(false);
    }
}

impl Spin {
    fn polls(&self) -> bool {
        self.limit == POLL
    }

    fn pays(&self) -> bool {
        self.payoff.get().pays() && !heartbeat::shares_cpu()
    }

    fn work_came(&self) {
        if let Some(since) = self.idle_since.take() {
            let mut payoff = self.payoff.get();
            payoff.record(since.elapsed(), self.limit);
            self.payoff.set(payoff);
        }
        if !self.came.replace(true)
            && let Some(waker) = self.waker.take()
        {
            waker.wake();
        }
    }

    async fn run(self: Rc<Self>) {
        loop {
            poll_fn(|cx| {
                if self.came.get() || self.polls() {
                    return Poll::Ready(());
                }
                self.waker.set(Some(cx.waker().clone()));
                Poll::Pending
            })
            .await;
            while others_ran().await {}
            self.came.set(false);
            self.idle_since.set(Some(now()));
            if self.polls() || self.may_look() {
                self.look().await;
            }
        }
    }

    fn may_look(&self) -> bool {
        let ran = BACKGROUND_RAN.get();
        self.pays() && ran.is_none_or(|ran| ran.elapsed() >= BACKGROUND_PAUSE)
    }

    /// Looks until there is work or the time is up.
    async fn look(&self) {
        let began = now();
        let mut at = began;
        while at.since(began) < self.limit {
            if at.since(self.glommio_looked.get()) >= GLOMMIO_LOOKS_EVERY {
                let polls = POLLS.get();
                glommio_looks().await;
                self.glommio_looked.set(now());
                // One poll is this task's own. Any other one was work.
                if POLLS.get() == polls.wrapping_add(1) {
                    spun_since(at);
                }
            } else if self.look_for(SOCKETS_EVERY) {
                spun_since(at);
                return;
            } else {
                let woke = Sockets::wake_own();
                at = spun_since(at);
                if !woke {
                    if self.polls() {
                        std::thread::yield_now();
                    }
                    continue;
                }
            }
            while others_ran().await {}
            if self.came.get() {
                return;
            }
            at = now();
        }
    }

    /// Looks for this time at the mesh and the ring for files. Returns whether there is work.
    fn look_for(&self, time: Duration) -> bool {
        let began = now();
        loop {
            if reap_files() || self.looks.borrow().iter().any(|look| look()) {
                return true;
            }
            if began.elapsed() >= time {
                return false;
            }

            spin_loop();
        }
    }
}

/// Counts the time since `at` as idle. Returns the present time.
fn spun_since(at: Instant) -> Instant {
    let present = now();
    usage::spun(present.since(at));
    present
}

/// Lets glommio check its rings once. A timer keeps it from sleeping.
async fn glommio_looks() {
    let mut timer = None;
    poll_fn(|cx| {
        if timer.is_some() {
            return Poll::Ready(());
        }
        let timer = timer.insert(glommio::timer::Timer::new(PASS));
        if Pin::new(timer).poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await;
}

/// Lets every ready task of this queue run once. Returns whether there was one.
async fn others_ran() -> bool {
    let before = POLLS.get();
    let mut yielded = false;
    poll_fn(|cx| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
    // One poll is this task's own.
    POLLS.get() != before.wrapping_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looking_stops_when_it_does_not_pay_and_begins_again_when_it_would() {
        let limit = Duration::from_micros(200);
        let mut payoff = Payoff::new();
        for (load, waits_us, pays) in [
            ("rare requests", &[5_000][..], false),
            ("one request after the other", &[250, 60], true),
            ("a light load", &[250, 60, 1_500], false),
            ("each wait is just too long", &[250], false),
            ("two cores answer each other", &[2], true),
        ] {
            for (round, wait) in waits_us.iter().cycle().take(40).enumerate() {
                payoff.record(Duration::from_micros(*wait), limit);
                assert!(round < 15 || payoff.pays() == pays, "{load}");
            }
        }
    }
}
