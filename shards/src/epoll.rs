//! Our own executor.
//!
//! It runs tasks with `scheduler`, works on files with `uring` or with `file_threads`, and sleeps
//! in the epoll set of its sockets. That set also has the ring, a doorbell for other threads and an
//! alarm for timers. So a sleep is one system call.

mod alarm;

use std::future::Future;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mio::Token;

use crate::doorbell::Doorbell;
use crate::file_threads::FileThreads;
use crate::scheduler::Scheduler;
use crate::sockets::Sockets;
use crate::spin;
use crate::task::SHARES;
use crate::timers;
use crate::uring::Uring;
use alarm::Alarm;

/// Tokens that no socket has. Their events only end a sleep: the executor checks its mail and the
/// clock anyway. So a task that looks at the set may discard them.
const DOORBELL: Token = Token(usize::MAX - 1);
const ALARM: Token = Token(usize::MAX - 2);

/// An executor that has not run yet.
pub(crate) struct EpollExecutor {
    sockets: Sockets,
    doorbell: Arc<Doorbell>,
    alarm: Alarm,
    /// `None` if files go through the ring.
    files: Option<FileThreads>,
}

impl EpollExecutor {
    pub(crate) fn new(has_ring: bool) -> io::Result<EpollExecutor> {
        let sockets = Sockets::new()?;
        let doorbell = Arc::new(sockets.with_set(|set| Doorbell::new(set, DOORBELL))?);
        Ok(EpollExecutor {
            alarm: sockets.with_set(|set| Alarm::new(set, ALARM))?,
            files: (!has_ring)
                .then(|| FileThreads::new(Arc::clone(&doorbell)))
                .transpose()?,
            sockets,
            doorbell,
        })
    }

    /// Runs `future` as a task, and the tasks that it spawns. Drops those that remain at its end.
    pub(crate) fn run<T>(self, future: impl Future<Output = T>) -> T {
        let scheduler = Scheduler::start(&SHARES, Arc::clone(&self.doorbell));
        self.files.map_or_else(Uring::begin, FileThreads::start);
        let mut running = EventLoop {
            scheduler: Rc::clone(&scheduler),
            sockets: self.sockets.adopt(),
            doorbell: self.doorbell,
            alarm: self.alarm,
        };
        scheduler.run(future, || running.wait_for_events())
    }
}

/// An executor that runs. Dropping it ends its tasks and threads, also after a panic.
struct EventLoop {
    scheduler: Rc<Scheduler>,
    sockets: Rc<Sockets>,
    doorbell: Arc<Doorbell>,
    alarm: Alarm,
}

impl EventLoop {
    /// Wakes the tasks whose events have come. Sleeps if no task is ready.
    fn wait_for_events(&mut self) {
        let next_timer = timers::wake_own();
        let look_at_threads = || {
            self.scheduler.take_mail();
            spin::reap_files();
        };
        if self.scheduler.has_ready_tasks() {
            self.sockets.wake_ready(Some(Duration::ZERO));
            return look_at_threads();
        }
        let has_work = spin::before_sleep(next_timer, || {
            self.sockets.wake_ready(Some(Duration::ZERO));
            look_at_threads();
            self.scheduler.has_ready_tasks()
        });
        if has_work {
            return;
        }
        if let Some(deadline) = next_timer {
            self.alarm.ring_by(deadline);
        }
        self.doorbell.guard_sleep(|| {
            look_at_threads();
            let is_busy = self.scheduler.has_ready_tasks();
            self.sockets.wake_ready(is_busy.then_some(Duration::ZERO));
        });
        look_at_threads();
        timers::wake_own();
    }
}

impl Drop for EventLoop {
    fn drop(&mut self) {
        FileThreads::end();
        Uring::end();
        self.scheduler.end();
        FileThreads::forget();
    }
}

#[cfg(test)]
mod tests;
