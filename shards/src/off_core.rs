//! Runs short computations that would stall a core, such as signatures and password hashes, on
//! threads of lower priority. The threads start at the first use.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::thread;

use atomic_waker::AtomicWaker;

use crate::affinity::{shared_cpus, unpin};
use crate::sim::world;

/// More threads would only take time from the cores.
const THREADS_MAX: usize = 4;
/// The jobs that wait for one thread. A connection has at most one.
const WAITING_MAX: usize = 8_192;
/// A core gets nine tenths of a CPU that it shares with such a thread.
const NICENESS: libc::c_int = 10;

type Job = Box<dyn FnOnce() + Send>;

static QUEUES: LazyLock<Vec<SyncSender<Job>>> = LazyLock::new(|| {
    let count = shared_cpus().len();
    let start = |_| {
        let (queue, jobs) = sync_channel(WAITING_MAX);
        let builder = thread::Builder::new().name("off-core".to_owned());
        builder.spawn(move || work(&jobs)).ok().map(|_| queue)
    };
    (0..count.clamp(1, THREADS_MAX)).filter_map(start).collect()
});
static TURN: AtomicUsize = AtomicUsize::new(0);

fn work(jobs: &Receiver<Job>) {
    // A pinned core has started this thread.
    unpin();
    // SAFETY: the call takes no pointer. On Linux it changes only this thread.
    unsafe { libc::nice(NICENESS) };
    for job in jobs {
        job();
    }
}

/// Computes a value on another thread. If the future is dropped before the job has begun, the job
/// is skipped. A simulation computes the value in place.
///
/// # Errors
/// `ResourceBusy` if too many jobs wait.
pub async fn off_core<T: Send + 'static>(
    job: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if world::current().is_some() {
        return Ok(job());
    }
    let busy = || io::Error::new(io::ErrorKind::ResourceBusy, "too many logins at once");
    let waker = Arc::new(AtomicWaker::new());
    let (sender, result) = sync_channel(1);
    let waiting = Arc::downgrade(&waker);
    let job = move || {
        if waiting.strong_count() > 0
            && sender.try_send(job()).is_ok()
            && let Some(waker) = waiting.upgrade()
        {
            waker.wake();
        }
    };
    let turn = TURN.fetch_add(1, Ordering::Relaxed);
    let queue = QUEUES.get(turn % QUEUES.len().max(1)).ok_or_else(busy)?;
    queue.try_send(Box::new(job)).map_err(|_| busy())?;
    poll_fn(|cx| {
        waker.register(cx.waker());
        match result.try_recv() {
            Ok(value) => Poll::Ready(Ok(value)),
            Err(TryRecvError::Empty) => Poll::Pending,
            Err(TryRecvError::Disconnected) => Poll::Ready(Err(busy())),
        }
    })
    .await
}
