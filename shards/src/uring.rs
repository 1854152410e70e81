//! The core's own `io_uring` for files, and for sends that go out together.
//!
//! glommio's files write only buffers that glommio allocated. But the log must write the front of a
//! buffer while the rest still fills. So each core has its own ring for files. The executor watches
//! the ring's descriptor, which becomes readable when an operation has completed.
//!
//! Memory that an operation points to is kept here until the kernel has finished, even if the task
//! that started it was dropped.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::{Future, pending};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use glommio::io::PollableFd;
use io_uring::{IoUring, opcode, squeue};

use crate::affinity::{cpu_set, worker_cpus};
use crate::ring_memory::patiently;
use crate::scheduler;
use crate::sockets::Sockets;
use crate::spin;
use crate::sync::{Line, Notify};
use crate::task::{Queue, Task, spawn_in};
use crate::time::sleep;
use crate::tuning::Tuning;

/// The most operations of a core at a time. Further ones wait.
const OPERATIONS_MAX: usize = 256;

/// The most operations of [`Uring::run_at_once`]. They take no place among the others. The
/// queue of completions has room for both kinds.
pub(crate) const AT_ONCE_MAX: usize = 128;
const _: () = assert!(AT_ONCE_MAX <= OPERATIONS_MAX);

/// The most attempts to submit operations that the kernel refuses: some milliseconds.
const SUBMITS_MAX: usize = 10_000;

/// We cancel nothing. The kernel cancels an operation, before it has begun, if it cannot start a
/// worker thread, for example at a limit of processes. These attempts wait ten seconds for one.
const ATTEMPTS_MAX: usize = 1_000;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(10);
const CANCELLED: i32 = -libc::ECANCELED;

/// An operation: the memory that it keeps alive, and its result.
struct RingOperation {
    keep: Option<Box<dyn Any>>,
    result: Option<i32>,
    waker: Option<Waker>,
    /// Whether the waiting future was dropped. If so, the completion frees this entry.
    orphaned: bool,
    /// Whether its result is a new descriptor.
    opens: bool,
}

impl RingOperation {
    /// Releases the result, which nobody takes.
    fn discard(&mut self) {
        if let Some(descriptor) = self.result.take().filter(|it| self.opens && *it >= 0) {
            // SAFETY: the kernel gave this descriptor to this operation, and nobody has seen it.
            drop(unsafe { OwnedFd::from_raw_fd(descriptor) });
        }
    }
}

struct RingState {
    ring: IoUring,
    operations: Vec<Option<RingOperation>>,
    free: Vec<usize>,
    /// The completions of [`Uring::run_at_once`]: the index of each operation, and its result.
    at_once: Vec<(usize, i32)>,
}

impl Drop for RingState {
    fn drop(&mut self) {
        // The kernel may still access the memory of unfinished operations, so it is never freed.
        // This happens only if an executor ends while it uses files.
        let unfinished = |operation: &RingOperation| operation.result.is_none();
        let left = self.operations.drain(..).flatten().filter(unfinished);
        left.for_each(|operation| std::mem::forget(operation.keep));
    }
}

/// The ring of one core.
pub(crate) struct Uring {
    inner: RefCell<RingState>,
    /// Operations that wait for a free entry, in order.
    line: Rc<Line>,
    /// Notified when the first of them may check again.
    freed: Notify,
    /// Whether operations are only queued, to be submitted together.
    is_plugged: Cell<bool>,
    /// How often the kernel took only a part of the queue. That may separate a linked pair.
    partial_submits: Cell<u64>,
}

thread_local! {
    static URING: RefCell<Option<Rc<Uring>>> = const { RefCell::new(None) };
    /// The task that handles completions while the executor waits.
    static REAPER: Cell<Option<Task<()>>> = const { Cell::new(None) };
    /// Whether this thread's executor is about to end. Its remaining tasks may still run, but must
    /// not create another ring: the next executor of this thread would use it, and would never
    /// learn of completions, because the task that handles them belongs to the old executor.
    static ENDING: Cell<bool> = const { Cell::new(false) };
}

struct RingFd(RawFd);

impl AsRawFd for RingFd {
    fn as_raw_fd(&self) -> RawFd {
        self.0
    }
}

impl Uring {
    /// The ring of this core. Created when first used. Never returns if the executor is about to
    /// end.
    pub(crate) async fn current() -> io::Result<Rc<Uring>> {
        if let Some(uring) = Uring::existing() {
            return Ok(uring);
        }
        if ENDING.get() {
            pending::<()>().await;
        }
        let entries = u32::try_from(OPERATIONS_MAX).expect("a small number");
        let ring = patiently(|| IoUring::new(entries))?;
        // The kernel's workers inherit no affinity. This applies to those of all rings of this
        // thread, but only to workers that start later.
        let workers = cpu_set(&worker_cpus());
        Tuning::RingWorkerCpus.check(ring.submitter().register_iowq_aff(&workers));
        let fd = ring.as_raw_fd();
        let uring = Rc::new(Uring {
            inner: RefCell::new(RingState {
                ring,
                operations: (0..OPERATIONS_MAX).map(|_| None).collect(),
                free: (0..OPERATIONS_MAX).rev().collect(),
                at_once: Vec::new(),
            }),
            line: Rc::default(),
            freed: Notify::new(),
            is_plugged: Cell::new(false),
            partial_submits: Cell::new(0),
        });
        if scheduler::is_running() {
            Sockets::wake_for(fd)?;
            URING.set(Some(Rc::clone(&uring)));
            return Ok(uring);
        }
        let watched = Rc::clone(&uring);
        let readable = PollableFd::new(RingFd(fd)).map_err(io::Error::other)?;
        let reaper = spawn_in(Queue::Foreground, async move {
            while readable.readable().await.is_ok() {
                watched.reap();
            }
        });
        REAPER.set(Some(reaper));
        URING.set(Some(Rc::clone(&uring)));
        Ok(uring)
    }

    /// The ring of this core, if it has one.
    pub(crate) fn existing() -> Option<Rc<Uring>> {
        // `None` while the thread ends.
        URING
            .try_with(|uring| uring.borrow().clone())
            .ok()
            .flatten()
    }

    /// The operations of this core that have not completed.
    pub(crate) fn unfinished() -> usize {
        Uring::existing().map_or(0, |uring| OPERATIONS_MAX - uring.inner.borrow().free.len())
    }

    /// Called when an executor begins on this thread.
    pub(crate) fn begin() {
        ENDING.set(false);
    }

    /// Drops this thread's ring, because its executor is about to end. A remaining task would keep
    /// the executor's rings alive too.
    pub(crate) async fn give_up() {
        Uring::end();
        if let Some(reaper) = REAPER.take() {
            reaper.cancel().await;
        }
    }

    /// The same for an executor without a task for completions.
    pub(crate) fn end() {
        ENDING.set(true);
        URING.set(None);
    }

    /// Submits the operations that `begin` starts with one call. It must close none of their files.
    pub(crate) fn together<T>(begin: impl FnOnce() -> T) -> T {
        let Some(uring) = Uring::existing() else {
            return begin();
        };
        uring.is_plugged.set(true);
        let value = begin();
        uring.is_plugged.set(false);
        uring.submit();
        value
    }

    /// Handles the completions of this core's ring. Returns whether there were any.
    pub(crate) fn reap_own() -> bool {
        URING.with_borrow(|uring| uring.as_ref().is_some_and(|uring| uring.reap()))
    }

    /// Wakes the tasks whose operations have completed. Returns whether there were any. Cheap if
    /// there are none.
    pub(crate) fn reap(&self) -> bool {
        let mut wakers = Vec::new();
        let mut came = false;
        {
            let mut inner = self.inner.borrow_mut();
            let RingState {
                ring,
                operations,
                free,
                at_once,
            } = &mut *inner;
            for completion in ring.completion() {
                came = true;
                let place = usize::try_from(completion.user_data()).expect("our own number");
                if let Some(index) = place.checked_sub(OPERATIONS_MAX) {
                    at_once.push((index, completion.result()));
                    continue;
                }
                let operation = operations[place]
                    .as_mut()
                    .expect("a completion has its operation");
                operation.result = Some(completion.result());
                wakers.extend(operation.waker.take());
                if operation.orphaned {
                    operation.discard();
                    operations[place] = None;
                    free.push(place);
                    self.freed.notify_one();
                }
            }
        }
        if came {
            spin::work_came();
        }
        wakers.into_iter().for_each(Waker::wake);
        came
    }

    /// Runs one operation. Returns its result and the memory that was kept for it.
    ///
    /// # Safety
    /// `keep` owns everything that `entry` points to, at an address that does not change when
    /// `keep` moves. Nobody accesses it until this returns.
    pub(crate) async unsafe fn run<K: 'static>(
        self: &Rc<Self>,
        entry: squeue::Entry,
        keep: K,
    ) -> (io::Result<usize>, K) {
        // SAFETY: the caller's promise.
        let (result, keep) = unsafe { self.complete(&entry, Box::new(keep)).await };
        (in_words(result), unbox(keep))
    }

    /// Runs operations that never wait with one system call. Passes the index and the result of
    /// each to `completed`.
    ///
    /// # Safety
    /// Everything that the entries point to lives until this returns.
    pub(crate) unsafe fn run_at_once(
        &self,
        entries: impl ExactSizeIterator<Item = squeue::Entry>,
        mut completed: impl FnMut(usize, io::Result<usize>),
    ) {
        let count = entries.len();
        assert!(count <= AT_ONCE_MAX, "{count} operations at once");
        assert!(!self.is_plugged.get(), "the queue is not empty");
        {
            let mut inner = self.inner.borrow_mut();
            let mut queue = inner.ring.submission();
            for (place, entry) in (OPERATIONS_MAX as u64..).zip(entries) {
                // SAFETY: the caller's promise, and this returns only after all completions.
                let pushed = unsafe { queue.push(&entry.user_data(place)) };
                assert!(pushed.is_ok(), "each submission empties the queue");
            }
        }
        self.submit();
        while self.inner.borrow().at_once.len() < count {
            // After a signal, the loop waits again.
            let _ = self.inner.borrow().ring.submit_and_wait(1);
            self.reap();
        }
        for (index, result) in self.inner.borrow_mut().at_once.drain(..) {
            completed(index, in_words(result));
        }
    }

    /// Submits an operation until the kernel runs it.
    ///
    /// # Safety
    /// As [`Uring::run`].
    async unsafe fn complete(
        self: &Rc<Self>,
        entry: &squeue::Entry,
        mut keep: Box<dyn Any>,
    ) -> (i32, Box<dyn Any>) {
        for _ in 0..ATTEMPTS_MAX {
            self.room_for(1).await;
            // SAFETY: the caller's promise.
            let waiting = unsafe { self.push(entry.clone(), keep) };
            self.submit();
            match waiting.await {
                (CANCELLED, back) => keep = back,
                ended => return ended,
            }
            Box::pin(sleep(ATTEMPT_PAUSE)).await;
        }
        (CANCELLED, keep)
    }

    /// Runs a write and then a sync, normally with one call. Returns both results; a sync that did
    /// not run has `ECANCELED`. `file` keeps the descriptor of both open.
    ///
    /// # Safety
    /// As [`Uring::run`] for the write. The sync points to nothing.
    pub(crate) async unsafe fn run_linked(
        self: &Rc<Self>,
        (write, keep): (squeue::Entry, Box<dyn Any>),
        (sync, file): (squeue::Entry, Box<dyn Any>),
    ) -> (io::Result<usize>, io::Result<usize>) {
        self.room_for(2).await;
        let partial_submits = self.partial_submits.get();
        // SAFETY: the caller's promise.
        let first = unsafe { self.push(write.clone().flags(squeue::Flags::IO_LINK), keep) };
        // SAFETY: it points to nothing.
        let second = unsafe { self.push(sync.clone(), file) };
        self.submit();
        let (mut written, keep) = first.await;
        let (mut synced, file) = second.await;
        // A sync that was separated from its write may have run first.
        let may_be_early = self.partial_submits.get() != partial_submits;
        if written == CANCELLED {
            // SAFETY: the caller's promise.
            (written, _) = unsafe { Box::pin(self.complete(&write, keep)).await };
        }
        // A sync that has run and failed is never repeated.
        if written >= 0 && (synced == CANCELLED || (synced >= 0 && may_be_early)) {
            // SAFETY: it points to nothing.
            (synced, _) = unsafe { Box::pin(self.complete(&sync, file)).await };
        }
        (in_words(written), in_words(synced))
    }

    /// Waits until this many entries are free, after operations that waited before.
    async fn room_for(&self, operations: usize) {
        let has_room = || self.inner.borrow().free.len() >= operations;
        if self.line.is_empty() && has_room() {
            return;
        }
        let place = self.line.join();
        place.first().await;
        while !has_room() {
            self.freed.notified().await;
        }
    }

    /// Queues one operation for the next submission.
    ///
    /// # Safety
    /// As [`Uring::run`].
    unsafe fn push(self: &Rc<Self>, entry: squeue::Entry, keep: Box<dyn Any>) -> Completion {
        let mut inner = self.inner.borrow_mut();
        let place = inner
            .free
            .pop()
            .expect("room was just seen, and nothing awaited since");
        inner.operations[place] = Some(RingOperation {
            keep: Some(keep),
            result: None,
            waker: None,
            orphaned: false,
            opens: entry.get_opcode() == u32::from(opcode::OpenAt::CODE),
        });
        let entry = entry.user_data(place as u64);
        // SAFETY: the caller's promise, and `keep` is now owned by the operation's place. There are
        // as many entries as places, so the queue has room.
        let pushed = unsafe { inner.ring.submission().push(&entry) };
        assert!(pushed.is_ok(), "as many entries as places");
        Completion {
            uring: Rc::clone(self),
            place,
            done: false,
        }
    }

    /// Submits all queued operations.
    fn submit(&self) {
        let mut refused = 0;
        loop {
            let mut inner = self.inner.borrow_mut();
            let queued = inner.ring.submission().len();
            if queued == 0 || self.is_plugged.get() {
                return;
            }
            match inner.ring.submit() {
                Ok(taken) if taken == queued => break,
                // The kernel stops after an entry that it rejects, or when it is short of memory.
                Ok(taken) => {
                    refused += usize::from(taken == 0);
                    assert!(refused < SUBMITS_MAX, "io_uring takes no entry");
                    self.partial_submits.set(self.partial_submits.get() + 1);
                }
                Err(failed) if failed.kind() == io::ErrorKind::Interrupted => {}
                // The kernel is short of memory. Nobody else would submit these operations, so try
                // again a limited number of times.
                Err(failed) => {
                    refused += 1;
                    assert!(refused < SUBMITS_MAX, "io_uring_enter failed: {failed}");
                    drop(inner);
                    self.reap();
                    std::thread::yield_now();
                }
            }
        }
        if !spin::in_background() {
            // A client waits for the completion, which comes soon.
            spin::work_came();
        }
        // Handle operations that completed at once, without waiting for glommio to notice them.
        self.reap();
    }
}

fn in_words(result: i32) -> io::Result<usize> {
    match result {
        negative if negative < 0 => Err(io::Error::from_raw_os_error(-negative)),
        count => Ok(usize::try_from(count).expect("not negative")),
    }
}

fn unbox<K: 'static>(keep: Box<dyn Any>) -> K {
    *keep.downcast().expect("the type it was stored with")
}

struct Completion {
    uring: Rc<Uring>,
    place: usize,
    done: bool,
}

impl Future for Completion {
    type Output = (i32, Box<dyn Any>);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let uring = Rc::clone(&self.uring);
        let mut inner = uring.inner.borrow_mut();
        let operation = inner.operations[self.place]
            .as_mut()
            .expect("held until taken below");
        let Some(result) = operation.result else {
            operation.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let keep = operation.keep.take().expect("taken once");
        inner.operations[self.place] = None;
        let place = self.place;
        inner.free.push(place);
        self.done = true;
        drop(inner);
        uring.freed.notify_one();
        Poll::Ready((result, keep))
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        let mut inner = self.uring.inner.borrow_mut();
        let operation = inner.operations[self.place]
            .as_mut()
            .expect("not taken yet");
        if operation.result.is_none() {
            operation.orphaned = true;
            return;
        }
        operation.discard();
        inner.operations[self.place] = None;
        let place = self.place;
        inner.free.push(place);
        drop(inner);
        self.uring.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use io_uring::types::{Fd, Timespec};

    use super::*;
    use crate::disk::{File, OpenOptions};
    use crate::{run_alone, spawn, timeout, yield_now};

    /// An operation that the kernel completes after a millisecond.
    async fn slow_operation() {
        let uring = Uring::current().await.expect("a ring");
        let time = Box::new(Timespec::from(Duration::from_millis(1)));
        let entry = opcode::Timeout::new(&raw const *time).build();
        // SAFETY: the entry points into the box, which the ring keeps.
        let (ended, _) = unsafe { uring.run(entry, time).await };
        let error = ended.expect_err("the kernel reports that the time is up");
        assert_eq!(error.raw_os_error(), Some(libc::ETIME));
    }

    /// Starts an operation. Returns its result if it has ended at once.
    fn begin<F: Future>(operation: Pin<&mut F>) -> Poll<F::Output> {
        operation.poll(&mut Context::from_waker(Waker::noop()))
    }

    async fn run(uring: &Rc<Uring>, entry: squeue::Entry) -> io::Result<usize> {
        // SAFETY: the entries of these tests point to nothing.
        unsafe { uring.run(entry, ()).await.0 }
    }

    #[test]
    fn an_operation_that_the_kernel_cancels_runs_again() {
        for is_linked in [false, true] {
            let ended = run_alone(async move {
                let uring = Uring::current().await.expect("a ring");
                let (reader, writer) = io::pipe().expect("a pipe");
                let readable = libc::POLLIN.unsigned_abs().into();
                let wait = opcode::PollAdd::new(Fd(reader.as_raw_fd()), readable).build();
                let place = *uring.inner.borrow().free.last().expect("room");
                let mut waiting = pin!(async {
                    if !is_linked {
                        return run(&uring, wait).await;
                    }
                    let next = opcode::Nop::new().build();
                    // SAFETY: they point to nothing.
                    let both =
                        unsafe { uring.run_linked((wait, Box::new(())), (next, Box::new(()))) };
                    let (first, second) = both.await;
                    first.and(second)
                });
                assert!(begin(waiting.as_mut()).is_pending());
                let cancel = opcode::AsyncCancel::new(place as u64).build();
                run(&uring, cancel).await.expect("it is found");
                drop(writer);
                waiting.await.expect("the second attempt");
            });
            ended.expect("an executor");
        }
    }

    #[test]
    fn operations_behind_a_rejected_one_are_submitted() {
        let ended = run_alone(async {
            let uring = Uring::current().await.expect("a ring");
            let unknown = opcode::Nop::new().build().personality(77);
            let mut rejected = pin!(run(&uring, unknown));
            let mut behind = pin!(run(&uring, opcode::Nop::new().build()));
            Uring::together(|| {
                assert!(begin(rejected.as_mut()).is_pending());
                assert!(begin(behind.as_mut()).is_pending());
            });
            assert_eq!(uring.partial_submits.get(), 1);
            rejected.await.expect_err("an unknown personality");
            behind.await.expect("a sound operation");
        });
        ended.expect("an executor");
    }

    #[test]
    fn an_open_that_nobody_awaits_leaves_no_descriptor() {
        for has_completed in [false, true] {
            let ended = run_alone(async move {
                let home = tempfile::tempdir().expect("a folder");
                let path = home.path().join("abandoned");
                let uring = Uring::current().await.expect("a ring");
                let options = OpenOptions {
                    write: true,
                    create: true,
                    ..OpenOptions::default()
                };
                let mut opening = Box::pin(File::open(&path, options));
                let kept = Uring::together(|| {
                    assert!(begin(opening.as_mut()).is_pending());
                    has_completed.then_some(opening)
                });
                let runs = |operation: &RingOperation| operation.result.is_none();
                while uring.inner.borrow().operations.iter().flatten().any(runs) {
                    slow_operation().await;
                }
                drop(kept);
                let path = path.canonicalize().expect("it was created");
                let open = std::fs::read_dir("/proc/self/fd").expect("our descriptors");
                let mut open = open.flatten().flat_map(|one| one.path().read_link());
                assert!(!open.any(|one| one == path), "{has_completed}");
            });
            ended.expect("an executor");
        }
    }

    #[test]
    fn an_executor_does_not_use_the_ring_of_the_last_one() {
        // Proves that operations complete in a new executor on the same thread, if tasks of the
        // last one used files until it ended.
        for round in 0..3 {
            let ended = run_alone(async move {
                let waited = timeout(Duration::from_secs(10), slow_operation()).await;
                assert_eq!(waited, Ok(()), "round {round}");
                let use_files = async {
                    loop {
                        Uring::current().await.expect("a ring");
                        yield_now().await;
                    }
                };
                spawn(use_files).detach();
                yield_now().await;
            });
            ended.expect("an executor");
        }
    }
}
