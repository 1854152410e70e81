//! The threads that make the blocking calls of one core on the epoll backend.
//!
//! They stand in for the core's ring for files, with the same guarantees:
//!
//! * An operation that has begun runs to its end, even if its task is dropped. It owns its memory
//!   and its file until then.
//! * An operation that waits for its turn never begins if its task is dropped.
//! * Operations begin in the order of their calls, and may end in any order.
//!
//! The core gives a job only to an idle thread, through a ring, so it takes no lock. Whatever a job
//! returns is dropped on the core, so buffers return to the core's pool. The foreground and the
//! background have their own threads, so a commit never waits for a thread behind cold reads.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::thread;

use crate::affinity::{ask_for_short_slices, run_on, worker_cpus};
use crate::doorbell::Doorbell;
use crate::ring::{Consumer, Producer, ring};
use crate::spin;
use crate::sync::{Line, Notify};

/// The most operations at a time in the foreground, and in the background. A thread starts when it
/// is first needed. A lane has one commit at a time, and 16 reads of tables keep a disk busy.
const RUNNING_MAX: usize = 16;
/// A job is little more than a system call.
const STACK_BYTES: usize = 256 << 10;

type JobOutput = Box<dyn Any + Send>;
type FileJob = Box<dyn FnOnce() -> JobOutput + Send>;

thread_local! {
    /// Whether this thread's executor has no ring. It stays set while the executor ends.
    static ARE_USED: Cell<bool> = const { Cell::new(false) };
    static FILE_THREADS: RefCell<Option<Rc<FileThreads>>> = const { RefCell::new(None) };
}

/// One thread, as its core sees it. Dropping it waits for its job.
struct FileThread {
    /// `None` ends the thread.
    jobs: Producer<Option<FileJob>>,
    outputs: Consumer<JobOutput>,
    handle: Option<thread::JoinHandle<()>>,
}

impl FileThread {
    fn start(doorbell: Arc<Doorbell>) -> io::Result<FileThread> {
        // Room for one job and the end.
        let (jobs, taken) = ring(2);
        let (given, outputs) = ring(1);
        let builder = thread::Builder::new().name("files".to_owned());
        let cpus = worker_cpus();
        let handle = builder.stack_size(STACK_BYTES).spawn(move || {
            // A pinned core has started this thread.
            run_on(&cpus);
            work(taken, given, &doorbell);
        })?;
        Ok(FileThread {
            jobs,
            outputs,
            handle: Some(handle),
        })
    }

    fn send(&mut self, job: Option<FileJob>) {
        assert!(self.jobs.push(job).is_ok(), "a thread has one job at most");
        if let Some(handle) = &self.handle {
            handle.thread().unpark();
        }
    }
}

impl Drop for FileThread {
    fn drop(&mut self) {
        self.send(None);
        // A thread that has panicked has reported that itself.
        let _ = self.handle.take().map(thread::JoinHandle::join);
    }
}

fn work(mut jobs: Consumer<Option<FileJob>>, mut outputs: Producer<JobOutput>, core: &Doorbell) {
    ask_for_short_slices();
    loop {
        match jobs.pop() {
            Some(Some(job)) => {
                assert!(outputs.push(job()).is_ok(), "the last output was taken");
                core.ring();
            }
            Some(None) => return,
            None => thread::park(),
        }
    }
}

/// Where the output of a job waits for its task.
#[derive(Default)]
struct OutputSlot {
    output: Cell<Option<JobOutput>>,
    waker: Cell<Option<Waker>>,
}

struct RunningJob {
    thread: FileThread,
    background: bool,
    slot: Rc<OutputSlot>,
}

/// The threads of one core.
pub(crate) struct FileThreads {
    /// The thread that worked last is at the end, and works next: its memory is in the caches.
    idle: RefCell<Vec<FileThread>>,
    running: RefCell<Vec<RunningJob>>,
    /// Operations that wait for a thread, in the foreground and in the background.
    lines: [Rc<Line>; 2],
    /// Notified when a thread has become idle.
    freed: Notify,
    doorbell: Arc<Doorbell>,
}

impl FileThreads {
    /// Starts the first thread. So operations can always go on, also if the process may have no
    /// more threads later.
    pub(crate) fn new(doorbell: Arc<Doorbell>) -> io::Result<FileThreads> {
        Ok(FileThreads {
            idle: RefCell::new(vec![FileThread::start(Arc::clone(&doorbell))?]),
            running: RefCell::default(),
            lines: Default::default(),
            freed: Notify::new(),
            doorbell,
        })
    }

    /// Makes these the threads of this thread's executor.
    pub(crate) fn start(self) {
        ARE_USED.set(true);
        FILE_THREADS.set(Some(Rc::new(self)));
    }

    /// Whether this thread's executor works on files with threads.
    pub(crate) fn are_used() -> bool {
        ARE_USED.get()
    }

    /// Called when the executor of this thread has ended.
    pub(crate) fn forget() {
        ARE_USED.set(false);
    }

    /// Waits for the jobs that have begun, and ends the threads, because the executor is about to
    /// end. So no write reaches a file after that. Later operations never begin.
    pub(crate) fn end() {
        if let Some(own) = FILE_THREADS.take() {
            drop((own.running.take(), own.idle.take()));
        }
    }

    /// Whether this thread has an executor on epoll that is not about to end.
    pub(crate) fn exist() -> bool {
        // An error while the thread ends.
        FILE_THREADS.try_with(|own| own.borrow().is_some()) == Ok(true)
    }

    /// Whether a thread of this core has a job.
    pub(crate) fn are_working() -> bool {
        let is_working = |own: &Rc<FileThreads>| !own.running.borrow().is_empty();
        FILE_THREADS.with_borrow(|own| own.as_ref().is_some_and(is_working))
    }

    /// Wakes the tasks of this core whose jobs have ended. Returns whether there were any.
    pub(crate) fn reap_own() -> bool {
        FILE_THREADS.with_borrow(|own| own.as_ref().is_some_and(|own| own.reap()))
    }

    fn reap(&self) -> bool {
        let mut came = false;
        while let Some((job, output)) = self.take_ended() {
            came = true;
            self.idle.borrow_mut().push(job.thread);
            job.slot.output.set(Some(output));
            if let Some(waker) = job.slot.waker.take() {
                waker.wake();
            }
        }
        if came {
            self.freed.notify_all();
            spin::work_came();
        }
        came
    }

    fn take_ended(&self) -> Option<(RunningJob, JobOutput)> {
        let mut running = self.running.borrow_mut();
        let mut all = running.iter_mut().enumerate();
        let (index, output) =
            all.find_map(|(index, job)| Some((index, job.thread.outputs.pop()?)))?;
        Some((running.remove(index), output))
    }

    /// Runs `job` on one of this core's threads. Never returns if the executor is about to end.
    pub(crate) async fn run<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
        let output = FileThreads::run_boxed(Box::new(move || Box::new(job()))).await;
        *output.downcast().expect("the type that the job returns")
    }

    async fn run_boxed(job: FileJob) -> JobOutput {
        let Some(own) = FILE_THREADS.with_borrow(Clone::clone) else {
            return pending().await;
        };
        let background = spin::in_background();
        let slot = Rc::<OutputSlot>::default();
        let mut thread = own.wait_for_thread(background).await;
        thread.send(Some(job));
        own.running.borrow_mut().push(RunningJob {
            thread,
            background,
            slot: Rc::clone(&slot),
        });
        if !background {
            // A client waits for the output, which comes soon.
            spin::work_came();
        }
        poll_fn(|cx| {
            if let Some(output) = slot.output.take() {
                return Poll::Ready(output);
            }
            slot.waker.set(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await
    }

    /// Waits for an idle thread, after the operations of this kind that waited before.
    async fn wait_for_thread(&self, background: bool) -> FileThread {
        let place = self.lines[usize::from(background)].join();
        place.first().await;
        loop {
            if let Some(thread) = self.take_thread(background) {
                return thread;
            }
            self.freed.notified().await;
        }
    }

    fn take_thread(&self, background: bool) -> Option<FileThread> {
        let running = self.running.borrow();
        let alike = running.iter().filter(|job| job.background == background);
        if alike.count() >= RUNNING_MAX || !FileThreads::exist() {
            return None;
        }
        let idle = self.idle.borrow_mut().pop();
        // If the system refuses a thread, another one is running, and will become idle.
        idle.or_else(|| FileThread::start(Arc::clone(&self.doorbell)).ok())
    }
}

#[cfg(test)]
mod tests;
