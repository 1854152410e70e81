//! The timers of one core, which share a single timer of glommio, or the alarm of our own
//! executor.
//!
//! glommio 0.12 keeps an entry for each time that a timer was polled, until the timer would have
//! fired, and checks all entries in each turn of its loop. A broker has several timers for each of
//! thousands of connections, and most of them never fire.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::scheduler;
use crate::sync::Notify;
use crate::task::{Queue, Task, spawn_in};
use crate::time::{Instant, now};

thread_local! {
    static TIMERS: RefCell<Option<Rc<Timers>>> = const { RefCell::new(None) };
    static DRIVER: Cell<Option<Task<()>>> = const { Cell::new(None) };
}

/// The timers of this core.
#[derive(Default)]
struct Timers {
    waiting: RefCell<BTreeMap<(Instant, u64), Waker>>,
    next_id: Cell<u64>,
    /// The time that the glommio timer is set to.
    armed: Cell<Option<Instant>>,
    /// Notified when a new timer is due earlier.
    earlier: Notify,
}

impl Timers {
    fn insert(&self, deadline: Instant, waker: &Waker) -> (Instant, u64) {
        let key = (deadline, self.next_id.replace(self.next_id.get() + 1));
        self.waiting.borrow_mut().insert(key, waker.clone());
        if self.armed.get().is_none_or(|armed| deadline < armed) {
            self.armed.set(Some(deadline));
            self.earlier.notify_one();
        }
        key
    }

    /// Updates the waker of a timer. Returns `false` if the timer has already fired.
    fn renew(&self, key: (Instant, u64), waker: &Waker) -> bool {
        let mut waiting = self.waiting.borrow_mut();
        let Some(known) = waiting.get_mut(&key) else {
            return false;
        };
        known.clone_from(waker);
        true
    }

    fn remove(&self, key: (Instant, u64)) {
        self.waiting.borrow_mut().remove(&key);
    }

    /// Wakes all tasks that are due. Returns when the next one is due.
    fn wake_due(&self, now: Instant) -> Option<Instant> {
        loop {
            let mut waiting = self.waiting.borrow_mut();
            let first = waiting.first_entry()?;
            let (deadline, _) = *first.key();
            if deadline > now {
                return Some(deadline);
            }
            let waker = first.remove();
            // A woken task may access the timers at once.
            drop(waiting);
            waker.wake();
        }
    }
}

/// Creates the timers of this thread's executor. Called once, before its first task.
pub(crate) fn start() {
    let timers = Rc::new(Timers::default());
    TIMERS.set(Some(Rc::clone(&timers)));
    // Our own executor calls `wake_own` itself.
    if !scheduler::is_running() {
        DRIVER.set(Some(spawn_in(Queue::Foreground, drive(timers))));
    }
}

/// Wakes the tasks of this core that are due. Returns when the next one is due.
pub(crate) fn wake_own() -> Option<Instant> {
    TIMERS.with_borrow(|timers| timers.as_ref()?.wake_due(now()))
}

/// Stops the timers, because the executor of this thread is about to end.
pub(crate) async fn end() {
    TIMERS.set(None);
    if let Some(driver) = DRIVER.take() {
        driver.cancel().await;
    }
}

async fn drive(timers: Rc<Timers>) {
    loop {
        let next = timers.wake_due(now());
        timers.armed.set(next);
        let mut earlier = pin!(timers.earlier.notified());
        let mut timer = None;
        poll_fn(|cx| {
            if earlier.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            let Some(deadline) = next else {
                return Poll::Pending;
            };
            // Create a new glommio timer for each wait, so that none is polled twice.
            let timer = timer.insert(glommio::timer::Timer::new(deadline - now()));
            Pin::new(timer).poll(cx).map(drop)
        })
        .await;
    }
}

/// Resolves at a given time.
pub(crate) struct CoreTimer {
    /// `None` if the executor is about to end. Then the timer never wakes its task.
    timers: Option<Rc<Timers>>,
    deadline: Instant,
    /// Whether the first poll may wait without a look at the clock. If the deadline has passed
    /// since the timer was made, the executor wakes the task at its next look.
    is_new: bool,
    key: Option<(Instant, u64)>,
}

impl CoreTimer {
    /// A timer that resolves after `duration`.
    pub(crate) fn new(duration: Duration) -> CoreTimer {
        CoreTimer {
            timers: TIMERS.with_borrow(Clone::clone),
            deadline: now() + duration,
            is_new: duration >= Duration::from_millis(1),
            key: None,
        }
    }
}

impl Future for CoreTimer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if !std::mem::take(&mut self.is_new) && now() >= self.deadline {
            return Poll::Ready(());
        }
        let Some(timers) = &self.timers else {
            return Poll::Pending;
        };
        match self.key {
            Some(key) if timers.renew(key, cx.waker()) => {}
            _ => self.key = Some(timers.insert(self.deadline, cx.waker())),
        }
        Poll::Pending
    }
}

impl Drop for CoreTimer {
    fn drop(&mut self) {
        if let (Some(timers), Some(key)) = (&self.timers, self.key) {
            timers.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{run_alone, sleep, spawn, timeout, yield_now};

    fn waiting() -> usize {
        TIMERS.with_borrow(|timers| {
            let timers = timers.as_ref().expect("on a core");
            timers.waiting.borrow().len()
        })
    }

    async fn is_pending(timer: &mut CoreTimer) -> bool {
        poll_fn(|cx| Poll::Ready(Pin::new(&mut *timer).poll(cx).is_pending())).await
    }

    #[test]
    fn a_timer_is_kept_once_and_no_longer_than_it_lives() {
        // Proves that neither polls nor timers that are given up leave anything behind.
        run_alone(async {
            let bell = Rc::new(Notify::new());
            let mut tasks = Vec::new();
            for _ in 0..100 {
                let bell = Rc::clone(&bell);
                tasks.push(spawn(async move {
                    let mut timer = CoreTimer::new(Duration::from_mins(5));
                    for _ in 0..10 {
                        assert!(is_pending(&mut timer).await);
                    }
                    let rung = timeout(Duration::from_mins(5), bell.notified()).await;
                    assert_eq!(rung, Ok(()));
                }));
            }
            // Each task runs up to its bell.
            yield_now().await;
            assert_eq!(waiting(), 200);
            bell.notify_all();
            for task in tasks {
                task.await;
            }
            assert_eq!(waiting(), 0);
        })
        .expect("an executor");
    }

    #[test]
    fn timers_fire_in_the_order_of_their_times_and_not_early() {
        // Proves that a timer which is due before those already waiting is not late, and that no
        // timer is early.
        run_alone(async {
            let mut far = CoreTimer::new(Duration::from_mins(1));
            assert!(is_pending(&mut far).await);
            yield_now().await;
            let fired = Rc::new(RefCell::new(Vec::new()));
            let tasks: Vec<_> = [60, 20, 40, 1, 0]
                .into_iter()
                .map(|ms| {
                    let fired = Rc::clone(&fired);
                    spawn(async move {
                        let begun = now();
                        let duration = Duration::from_millis(ms);
                        let mut timer = CoreTimer::new(duration);
                        (&mut timer).await;
                        assert!(begun.elapsed() >= duration);
                        // A timer that was due at once has no key, and no place in the order.
                        fired.borrow_mut().extend(timer.key);
                    })
                })
                .collect();
            for task in tasks {
                task.await;
            }
            assert!(fired.borrow().is_sorted(), "{fired:?}");
            assert!(is_pending(&mut far).await);
            drop(far);
            assert_eq!(waiting(), 0);
        })
        .expect("an executor");
    }

    #[test]
    fn a_task_may_use_timers_until_its_executor_ends() {
        // Proves that the last tasks of an executor cause no panic after its timers have ended.
        run_alone(async {
            let sleeping = async {
                loop {
                    sleep(Duration::ZERO).await;
                    yield_now().await;
                }
            };
            spawn(sleeping).detach();
            yield_now().await;
        })
        .expect("an executor");
    }
}
