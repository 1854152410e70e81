//! Runs the tasks of one thread, by the same rules as glommio.
//!
//! Ready tasks of one queue run in the order in which they were woken. Queues with ready tasks
//! divide the time by their shares. A task that another thread wakes arrives as mail, so the
//! scheduler's own state needs no synchronisation.

mod dump;
mod queues;
mod spawned;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use crate::doorbell::Doorbell;
pub use dump::{TaskWaits, dump_tasks};
use queues::RunQueues;
pub(crate) use spawned::JoinHandle;
use spawned::{Runnable, Spawned};

/// How long tasks run before the executor looks for events. A request waits this long for
/// background work. A look costs one system call, under a hundredth of this.
const SLICE: Duration = Duration::from_micros(200);

thread_local! {
    static SCHEDULER: RefCell<Option<Rc<Scheduler>>> = const { RefCell::new(None) };
    /// Whether `SCHEDULER` is set. This is one load.
    static RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// Names a task. Wakers outlive their tasks and slots are used again, so the key has a serial
/// number too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TaskKey {
    slot: usize,
    serial: u64,
}

/// A task that has not ended.
struct ScheduledTask {
    /// `None` for the future of [`Scheduler::run`], which may borrow from its caller.
    task: Option<Rc<dyn Runnable>>,
    serial: u64,
    queue: usize,
    /// Whether its key is in its queue. A queue holds each task at most once.
    is_ready: bool,
}

/// The tasks of a scheduler. Never borrowed while a task is polled or dropped.
struct TaskTable {
    slots: Vec<Option<ScheduledTask>>,
    free: Vec<usize>,
    next_serial: u64,
    queues: RunQueues<TaskKey>,
}

impl TaskTable {
    fn get(&mut self, key: TaskKey) -> Option<&mut ScheduledTask> {
        let found = self.slots[key.slot].as_mut();
        found.filter(|task| task.serial == key.serial)
    }

    fn reserve(&mut self) -> TaskKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.next_serial += 1;
        let serial = self.next_serial;
        TaskKey { slot, serial }
    }

    /// Puts a new task into its reserved slot, and at the end of its queue.
    fn insert(&mut self, key: TaskKey, queue: usize, task: Option<Rc<dyn Runnable>>) {
        self.slots[key.slot] = Some(ScheduledTask {
            task,
            serial: key.serial,
            queue,
            is_ready: false,
        });
        self.make_ready(key);
    }

    fn make_ready(&mut self, key: TaskKey) {
        if let Some(task) = self.get(key).filter(|task| !task.is_ready) {
            task.is_ready = true;
            let queue = task.queue;
            self.queues.push(queue, key);
        }
    }

    /// Takes the next ready task of a queue. Skips tasks that woke themselves and then ended.
    fn next_of(&mut self, queue: usize) -> Option<(TaskKey, Option<Rc<dyn Runnable>>)> {
        loop {
            let key = self.queues.pop(queue)?;
            if let Some(task) = self.get(key) {
                task.is_ready = false;
                return Some((key, task.task.clone()));
            }
        }
    }

    fn remove(&mut self, slot: usize) -> Option<Rc<dyn Runnable>> {
        let removed = self.slots[slot].take()?;
        self.free.push(slot);
        removed.task
    }
}

/// Where other threads leave the tasks that they wake. It holds each task at most once.
struct Mailbox {
    woken: Sender<Arc<TaskWaker>>,
    doorbell: Arc<Doorbell>,
}

struct TaskWaker {
    key: TaskKey,
    /// Whether it is in the mailbox.
    mailed: AtomicBool,
    mailbox: Arc<Mailbox>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let woken_here = SCHEDULER.try_with(|scheduler| match &*scheduler.borrow() {
            Some(own) if Arc::ptr_eq(&own.mailbox, &self.mailbox) => {
                own.tasks.borrow_mut().make_ready(self.key);
                true
            }
            _ => false,
        });
        // The swap pairs with that in `take_mail`. So the task sees what this thread has written,
        // also if it was in the mailbox already.
        if woken_here == Ok(true) || self.mailed.swap(true, Ordering::AcqRel) {
            return;
        }
        // This fails only if the executor has ended.
        if self.mailbox.woken.send(Arc::clone(self)).is_ok() {
            self.mailbox.doorbell.ring();
        }
    }
}

/// The scheduler of one thread.
pub(crate) struct Scheduler {
    tasks: RefCell<TaskTable>,
    /// The queue of the running task.
    queue: Cell<usize>,
    slice_end: Cell<Instant>,
    /// See [`wake_last`].
    deferred: RefCell<Vec<Waker>>,
    mailbox: Arc<Mailbox>,
    mail: Receiver<Arc<TaskWaker>>,
}

impl Scheduler {
    /// Creates this thread's scheduler, with a queue for each of the `shares`.
    pub(crate) fn start(shares: &[usize], doorbell: Arc<Doorbell>) -> Rc<Scheduler> {
        assert!(!RUNNING.replace(true), "a thread has one executor");
        let (woken, mail) = channel();
        let scheduler = Rc::new(Scheduler {
            tasks: RefCell::new(TaskTable {
                slots: Vec::new(),
                free: Vec::new(),
                next_serial: 0,
                queues: RunQueues::new(shares),
            }),
            queue: Cell::new(0),
            slice_end: Cell::new(Instant::now()),
            deferred: RefCell::default(),
            mailbox: Arc::new(Mailbox { woken, doorbell }),
            mail,
        });
        SCHEDULER.set(Some(Rc::clone(&scheduler)));
        scheduler
    }

    /// Drops the tasks that have not ended, and those that their destructors spawn. Then this
    /// thread has no scheduler.
    pub(crate) fn end(&self) {
        let mut left = true;
        while left {
            left = false;
            let slots = self.tasks.borrow().slots.len();
            for slot in 0..slots {
                let Some(task) = self.tasks.borrow_mut().remove(slot) else {
                    continue;
                };
                left = true;
                if std::thread::panicking() {
                    // A destructor may find broken state, and a second panic would abort.
                    std::mem::forget(task);
                } else {
                    task.abandon();
                }
            }
        }
        RUNNING.set(false);
        SCHEDULER.set(None);
    }

    /// Runs `future` as a task of the first queue, and the other tasks, until the slice in which it
    /// ends is over. Calls `wait_for_events` between two slices.
    pub(crate) fn run<T>(
        &self,
        future: impl Future<Output = T>,
        mut wait_for_events: impl FnMut(),
    ) -> T {
        let (key, waker) = self.reserve();
        self.tasks.borrow_mut().insert(key, 0, None);
        let mut future = pin!(future);
        let mut value = None;
        loop {
            self.run_slice(&mut || {
                let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
                polled.map(|ready| value = Some(ready))
            });
            if let Some(value) = value {
                return value;
            }
            wait_for_events();
        }
    }

    /// Reserves the slot of a new task, and creates its waker.
    fn reserve(&self) -> (TaskKey, Waker) {
        let key = self.tasks.borrow_mut().reserve();
        let waker = TaskWaker {
            key,
            mailed: AtomicBool::new(false),
            mailbox: Arc::clone(&self.mailbox),
        };
        (key, Waker::from(Arc::new(waker)))
    }

    /// Runs ready tasks until there are none, or for one [`SLICE`]. Runs at least one, however long
    /// the thread has lost its CPU.
    fn run_slice(&self, poll_first: &mut dyn FnMut() -> Poll<()>) {
        let mut began = Instant::now();
        let end = began + SLICE;
        self.slice_end.set(end);
        while began < end {
            self.wake_deferred();
            let Some(queue) = self.tasks.borrow_mut().queues.choose() else {
                return;
            };
            self.queue.set(queue);
            let mut ended = began;
            while ended < end && self.run_next_of(queue, poll_first) {
                ended = Instant::now();
            }
            self.tasks.borrow_mut().queues.charge(queue, ended - began);
            began = ended;
        }
    }

    fn wake_deferred(&self) {
        // A waker may defer another one.
        let mut deferred = self.deferred.take();
        deferred.drain(..).for_each(Waker::wake);
        if self.deferred.borrow().is_empty() {
            self.deferred.replace(deferred);
        }
    }

    /// Polls the next ready task of a queue. Returns whether there was one.
    fn run_next_of(&self, queue: usize, poll_first: &mut dyn FnMut() -> Poll<()>) -> bool {
        let Some((key, task)) = self.tasks.borrow_mut().next_of(queue) else {
            return false;
        };
        let polled = task.as_ref().map_or_else(poll_first, |task| task.poll());
        if polled.is_ready() {
            // `task` still refers to it, so nothing is dropped within the borrow.
            self.tasks.borrow_mut().remove(key.slot);
        }
        true
    }

    /// Whether any task is ready.
    pub(crate) fn has_ready_tasks(&self) -> bool {
        !self.tasks.borrow().queues.is_empty() || !self.deferred.borrow().is_empty()
    }

    /// Makes the tasks ready that other threads have woken.
    pub(crate) fn take_mail(&self) {
        // Empty the mailbox first. A task can't enter it again before its flag is cleared, so a
        // thread that wakes without a pause can't keep the scheduler here.
        let mail: Vec<_> = self.mail.try_iter().collect();
        let mut tasks = self.tasks.borrow_mut();
        for woken in mail {
            woken.mailed.swap(false, Ordering::AcqRel);
            tasks.make_ready(woken.key);
        }
    }
}

/// Whether this thread's executor is our own.
pub(crate) fn is_running() -> bool {
    RUNNING.get()
}

fn with_own<T>(act: impl FnOnce(&Scheduler) -> T) -> T {
    SCHEDULER.with_borrow(|own| act(own.as_ref().expect("this thread has a scheduler")))
}

/// Adds a task at the end of a queue. `None` stands for the queue of the calling task.
pub(crate) fn spawn<T: 'static>(
    queue: Option<usize>,
    name: &'static str,
    future: Pin<Box<dyn Future<Output = T>>>,
) -> JoinHandle<T> {
    with_own(|scheduler| {
        let (key, waker) = scheduler.reserve();
        let (task, handle) = Spawned::with_handle(name, future, waker);
        let queue = queue.unwrap_or(scheduler.queue.get());
        scheduler.tasks.borrow_mut().insert(key, queue, Some(task));
        handle
    })
}

/// Wakes a task once the running queue has no other ready task, or its time slice is over. So the
/// tasks that are woken beside it run first, and also those that they wake. With glommio and in a
/// simulation, this is an ordinary wake.
pub fn wake_last(waker: Waker) {
    if is_running() {
        with_own(|scheduler| scheduler.deferred.borrow_mut().push(waker));
    } else {
        waker.wake();
    }
}

/// The number of ready tasks in the queue of the running task. 0 with glommio.
pub(crate) fn ready_beside() -> usize {
    if !is_running() {
        return 0;
    }
    with_own(|scheduler| {
        scheduler
            .tasks
            .borrow()
            .queues
            .len_of(scheduler.queue.get())
    })
}

/// Whether the running task should yield.
pub(crate) fn slice_is_over() -> bool {
    Instant::now() >= with_own(|scheduler| scheduler.slice_end.get())
}
