//! Finds out what the tasks of a thread wait for.
//!
//! A future that waits clones its waker. So each task is polled once with a waker that records the
//! stack of whoever clones it. Between dumps, nothing is recorded or checked.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::rc::Rc;
use std::task::{Poll, RawWaker, RawWakerVTable, Waker};

use super::spawned::Runnable;
use super::{TaskKey, is_running, with_own};
use crate::sync::Notify;

/// A stack takes some tens of microseconds, and requests queue behind these tasks.
const TASKS_AT_ONCE: usize = 8;
/// A task may wait for thousands of partitions.
const WAITS_MAX: usize = 16;

/// The name of a task, and the stack of each of its waits, as addresses of calls.
pub type TaskWaits = (&'static str, Stacks);
type Stacks = Vec<Vec<u64>>;
type Unwinder = fn() -> Vec<u64>;

thread_local! {
    /// Set while a [`ProbedTask`] is polled.
    static RECORDING: RefCell<Option<(Unwinder, Stacks)>> = const { RefCell::new(None) };
}

struct TaskDump {
    own_stack: Unwinder,
    found: RefCell<BTreeMap<TaskWaits, u64>>,
    unpolled: Cell<usize>,
    polled: Notify,
}

/// Counts the spawned tasks of this thread by what they wait for. They go on meanwhile. `own_stack`
/// returns its callers. The result is `None` unless our own scheduler runs the thread.
pub async fn dump_tasks(own_stack: Unwinder) -> Option<BTreeMap<TaskWaits, u64>> {
    if !is_running() {
        return None;
    }
    let dump = Rc::new(TaskDump {
        own_stack,
        found: RefCell::default(),
        unpolled: Cell::new(0),
        polled: Notify::new(),
    });
    let slots = with_own(|scheduler| scheduler.tasks.borrow().slots.len());
    for first in (0..slots).step_by(TASKS_AT_ONCE) {
        for slot in first..slots.min(first + TASKS_AT_ONCE) {
            probe(slot, &dump);
        }
        while dump.unpolled.get() > 0 {
            dump.polled.notified().await;
        }
    }
    Some(dump.found.take())
}

fn probe(slot: usize, dump: &Rc<TaskDump>) {
    with_own(|scheduler| {
        let mut tasks = scheduler.tasks.borrow_mut();
        if let Some(scheduled) = &mut tasks.slots[slot]
            && let Some(task) = scheduled.task.take()
        {
            dump.unpolled.update(|count| count + 1);
            let serial = scheduled.serial;
            let dump = Rc::clone(dump);
            let key = TaskKey { slot, serial };
            scheduled.task = Some(Rc::new(ProbedTask { key, task, dump }));
            tasks.make_ready(key);
        }
    });
}

/// Takes the place of a task for one poll.
struct ProbedTask {
    key: TaskKey,
    task: Rc<dyn Runnable>,
    dump: Rc<TaskDump>,
}

impl Runnable for ProbedTask {
    // Readers of a stack cut it at the functions of this module.
    #[inline(never)]
    fn poll_with(&self, waker: &Waker) -> Poll<()> {
        with_own(|scheduler| {
            if let Some(scheduled) = scheduler.tasks.borrow_mut().get(self.key) {
                scheduled.task = Some(Rc::clone(&self.task));
            }
        });
        // SAFETY: this waker is only lent, and ends before `waker`. Its clones are clones of that
        // one. Its functions may run on any thread.
        let recorder = unsafe { Waker::new(std::ptr::from_ref(waker).cast(), &RECORDER) };
        RECORDING.set(Some((self.dump.own_stack, Vec::new())));
        let polled = self.task.poll_with(&recorder);
        if let Some((_, mut waits)) = RECORDING.take().filter(|_| polled.is_pending()) {
            waits.dedup();
            let waits = (self.name(), waits);
            *self.dump.found.borrow_mut().entry(waits).or_default() += 1;
        }
        self.dump.unpolled.update(|count| count - 1);
        self.dump.polled.notify_one();
        polled
    }

    fn waker(&self) -> &Waker {
        self.task.waker()
    }

    fn name(&self) -> &'static str {
        self.task.name()
    }

    fn abandon(&self) {
        self.task.abandon();
    }
}

/// The data of such a waker is a `&Waker`.
static RECORDER: RawWakerVTable = RawWakerVTable::new(clone, wake, wake, |_| {});

unsafe fn clone(data: *const ()) -> RawWaker {
    record();
    // SAFETY: see `RECORDER`.
    let own = ManuallyDrop::new(unsafe { &*data.cast::<Waker>() }.clone());
    RawWaker::new(own.data(), own.vtable())
}

/// A task that yields wakes itself.
unsafe fn wake(data: *const ()) {
    record();
    // SAFETY: see `RECORDER`.
    unsafe { &*data.cast::<Waker>() }.wake_by_ref();
}

fn record() {
    RECORDING.with_borrow_mut(|recording| {
        if let Some((own_stack, waits)) = recording
            && waits.len() < WAITS_MAX
        {
            waits.push(own_stack());
        }
    });
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;

    use super::*;
    use crate::{Queue, run_alone, spawn, spawn_in};

    thread_local! {
        /// Stands for the stack.
        static PLACE: Cell<u64> = const { Cell::new(0) };
    }

    async fn wait_at(place: u64, bell: Rc<Notify>) {
        let mut rung = pin!(bell.notified());
        poll_fn(|cx| {
            PLACE.set(place);
            let polled = rung.as_mut().poll(cx);
            PLACE.set(0);
            polled
        })
        .await;
    }

    #[test]
    fn tasks_are_counted_by_their_waits_and_still_wake() {
        run_alone(async {
            let bell = Rc::new(Notify::new());
            let mut tasks: Vec<_> = (0..20).map(|_| spawn(wait_at(1, bell.clone()))).collect();
            tasks.push(spawn_in(Queue::Scrub, wait_at(2, bell.clone())));
            let name = std::any::type_name_of_val(&wait_at(0, bell.clone()));
            for waiting in [20, 19] {
                let Some(found) = spawn(dump_tasks(|| vec![PLACE.get()])).await else {
                    return assert!(!is_running());
                };
                // Each task also waits for its cancellation.
                let at = |place| found[&(name, vec![vec![place], vec![0]])];
                assert_eq!([at(1), at(2)], [waiting, 1]);
                drop(tasks.remove(0));
            }
            bell.notify_all();
            for task in tasks {
                task.await;
            }
        })
        .expect("an executor");
    }
}
