//! Counts the real tasks of a thread, and remembers those that ran longest without a yield.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::time::Duration;

use crate::time::wall_ms;

/// Shorter polls are no stalls. The coarse clock ticks every 1 to 10 ms.
const STALL_MIN: Duration = Duration::from_millis(12);
/// How many stalls are remembered.
const STALLS_MAX: usize = 8;
/// How long they are remembered, so that those of the start don't hide later ones.
const REMEMBERED_MS: i64 = 600_000;

thread_local! {
    static TASKS: Cell<u64> = const { Cell::new(0) };
    static STALLS: RefCell<Vec<Stall>> = const { RefCell::new(Vec::new()) };
}

/// A poll that kept all other tasks of its thread waiting. It includes the time in which the
/// thread had no CPU.
#[derive(Debug, Clone, Copy)]
pub struct Stall {
    /// The type of the task's future, which names its function.
    pub task: &'static str,
    /// When it ended, in milliseconds since 1970.
    pub ended_ms: i64,
    /// How long it took.
    pub took: Duration,
}

/// The number of tasks of this thread.
pub fn task_count() -> u64 {
    TASKS.get()
}

/// The longest stalls of this thread in the last ten minutes, the longest first.
pub fn longest_stalls() -> Vec<Stall> {
    STALLS.with_borrow_mut(|stalls| {
        forget_old(stalls);
        stalls.clone()
    })
}

fn forget_old(stalls: &mut Vec<Stall>) {
    let oldest_ms = wall_ms() - REMEMBERED_MS;
    stalls.retain(|stall| stall.ended_ms >= oldest_ms);
}

/// Counts a task while it exists.
pub(crate) struct CountedTask(());

impl CountedTask {
    pub(crate) fn new() -> CountedTask {
        TASKS.set(TASKS.get() + 1);
        CountedTask(())
    }
}

impl Drop for CountedTask {
    fn drop(&mut self) {
        TASKS.set(TASKS.get().saturating_sub(1));
    }
}

/// Exists while a task is polled.
pub(crate) struct StallWatch {
    task: &'static str,
    began: Duration,
}

impl StallWatch {
    pub(crate) fn begin<F>() -> StallWatch {
        StallWatch {
            task: std::any::type_name::<F>(),
            began: coarse_now(),
        }
    }
}

impl Drop for StallWatch {
    fn drop(&mut self) {
        let took = coarse_now().saturating_sub(self.began);
        if took >= STALL_MIN {
            remember(self.task, took);
        }
    }
}

#[cold]
fn remember(task: &'static str, took: Duration) {
    let task = task.trim_end_matches("::{{closure}}");
    let ended_ms = wall_ms();
    STALLS.with_borrow_mut(|stalls| {
        forget_old(stalls);
        stalls.push(Stall {
            task,
            ended_ms,
            took,
        });
        stalls.sort_by_key(|stall| Reverse(stall.took));
        stalls.truncate(STALLS_MAX);
    });
}

/// The time of the last timer tick. Reading it takes a few nanoseconds.
fn coarse_now() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is a valid timespec to write to.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, &raw mut time) };
    let nanos = u32::try_from(time.tv_nsec).unwrap_or(0);
    Duration::new(time.tv_sec.unsigned_abs(), nanos)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{run_alone, spawn};

    #[expect(clippy::unused_async, reason = "it names the task")]
    async fn blocks() {
        std::thread::sleep(STALL_MIN * 3);
    }

    #[test]
    fn a_task_is_counted_and_its_stall_is_named() {
        run_alone(async {
            let before = task_count();
            let task = spawn(blocks());
            assert_eq!(task_count(), before + 1);
            task.await;
            assert_eq!(task_count(), before);
            let stalls = longest_stalls();
            let named = stalls.iter().find(|stall| stall.task.ends_with("::blocks"));
            assert!(named.unwrap().took >= STALL_MIN, "{stalls:?}");
        })
        .expect("an executor");
    }
}
