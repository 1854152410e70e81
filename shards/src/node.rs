//! Starts and stops the cores of a node.

use std::future::Future;
use std::io::{self, Write};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};

use crate::affinity::{cpus_of, data_cpus, pin, unpin};
use crate::backend::{Backend, chosen_backend};
use crate::epoll::EpollExecutor;
use crate::file_threads::FileThreads;
use crate::heartbeat::{self, FirstPoll};
use crate::mesh::{CoreId, Mesh, mesh_seeds};
use crate::ring_memory::{patiently, with_its_code};
use crate::sim::world;
use crate::sockets::Sockets;
use crate::spin;
use crate::task::create_queues;
use crate::timers;
use crate::uring::Uring;

/// The memory for glommio's registered buffers, which are not used. This is the minimum; it counts
/// against the memlock limit.
const IO_MEMORY_BYTES: usize = 64 << 10;
/// The number of entries in each of glommio's rings.
pub(crate) const RING_ENTRIES: u32 = 256;
/// How long a core runs ready tasks before it checks its rings.
const PREEMPT_AFTER: Duration = Duration::from_millis(5);

/// How many cores to start, and how.
#[derive(Debug, Clone)]
pub struct NodePlan {
    /// The number of cores.
    pub cores: usize,
    /// Whether to pin each core's thread to a CPU. Ignored if there are more cores than CPUs.
    pub pin: bool,
    /// How long an idle core looks for work before it sleeps. Waking a sleeping core takes tens of
    /// microseconds. See `spin` for the conditions. Ignored if cores share CPUs, because they would
    /// take time from each other. With [`POLL`](crate::POLL), the cores never sleep, pinned or not.
    pub spin: Duration,
}

/// What a core gets when it starts.
pub struct CoreContext<Q, R> {
    /// Its number.
    pub core: CoreId,
    /// The number of cores.
    pub cores: usize,
    /// Its end of the mesh.
    pub mesh: Mesh<Q, R>,
}

/// Why the cores could not start.
#[derive(Debug, thiserror::Error)]
#[error("core {core} could not start: {reason}")]
pub struct StartFailed {
    /// The core that failed.
    pub core: usize,
    /// The error of glommio or the kernel.
    pub reason: String,
}

impl StartFailed {
    fn new(core: usize, reason: &dyn std::fmt::Display) -> StartFailed {
        StartFailed {
            core,
            reason: reason.to_string(),
        }
    }
}

/// Runs `body` once on each core. Returns all results, in the order of the cores, when all have
/// ended. If any executor cannot be created, no body starts.
///
/// # Errors
/// [`StartFailed`] if an executor could not be created.
pub fn run_node<Q, R, T, F>(
    plan: &NodePlan,
    body: impl Fn(CoreContext<Q, R>) -> F + Clone + Send + 'static,
) -> Result<Vec<T>, StartFailed>
where
    Q: Send + 'static,
    R: Send + 'static,
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    heartbeat::start();
    let cpus = data_cpus().unwrap_or_else(online_cpus);
    let backend = chosen_backend().backend;
    let (started, all_started) = mpsc::channel();
    let mut threads = Vec::new();
    for (core, seed) in mesh_seeds::<Q, R>(plan.cores).into_iter().enumerate() {
        let own_cpus = plan.cores <= cpus.len();
        let (placement, spin) = match cpus.get(core) {
            Some(cpu) if plan.pin && own_cpus => (Placement::Fixed(*cpu), plan.spin),
            _ if plan.spin == spin::POLL => (Placement::Unbound, plan.spin),
            _ => (Placement::Unbound, Duration::ZERO),
        };
        let body = body.clone();
        let cores = plan.cores;
        let started = started.clone();
        let (go, may_go) = mpsc::channel();
        let thread = thread::Builder::new()
            .name(format!("core-{core}"))
            .spawn(move || {
                let executor = CoreExecutor::new(backend, &placement)?;
                crate::heap::register_heap(core);
                let report = started.send(());
                drop(started);
                if report.is_err() || may_go.recv().is_err() {
                    // Another core could not start, and reports the reason.
                    return Ok(None);
                }
                Ok(Some(executor.run(spin, async move {
                    let mesh = seed.grow();
                    let core = mesh.core();
                    let end = mesh.clone();
                    let result = body(CoreContext { core, cores, mesh }).await;
                    // Tasks that are still there hold the mesh, but will never run again.
                    end.stop();
                    result
                })))
            })
            .map_err(|failed| StartFailed::new(core, &failed))?;
        threads.push((go, thread));
    }
    drop(started);
    // This ends when each core has reported or failed.
    let all = all_started.iter().count() == plan.cores;
    let threads: Vec<_> = threads
        .into_iter()
        .map(|(go, thread)| {
            if all {
                // A core that has failed reports the reason when its thread is joined.
                let _ = go.send(());
            }
            thread
        })
        .collect();
    let mut results = Vec::new();
    for (core, thread) in threads.into_iter().enumerate() {
        let ended = thread
            .join()
            .map_err(|_| StartFailed::new(core, &"its thread panicked"))?;
        results.extend(ended.map_err(|failed: io::Error| StartFailed::new(core, &failed))?);
    }
    Ok(results)
}

/// Runs one future on a new executor on this thread, for tests and offline tools.
///
/// # Errors
/// [`StartFailed`].
pub fn run_alone<T: 'static>(future: impl Future<Output = T>) -> Result<T, StartFailed> {
    run_alone_on(chosen_backend().backend, future)
}

pub(crate) fn run_alone_on<T>(
    backend: Backend,
    future: impl Future<Output = T>,
) -> Result<T, StartFailed> {
    heartbeat::start();
    let executor = CoreExecutor::new(backend, &Placement::Unbound);
    let executor = executor.map_err(|error| StartFailed::new(0, &error))?;
    Ok(executor.run(Duration::ZERO, future))
}

/// Runs a future on a new thread with an executor of its own. The thread may use every CPU of the
/// process, also if a pinned core calls this. If it gets no executor, the process ends.
///
/// # Errors
/// If the system has no room for a thread.
pub fn spawn_thread<F: Future<Output = ()> + 'static>(
    name: &'static str,
    body: impl FnOnce() -> F + Send + 'static,
) -> io::Result<()> {
    if let Some(world) = world::current() {
        world.spawn_thread(async move { body().await });
        return Ok(());
    }
    let run = move || {
        unpin();
        if let Err(failed) = run_alone(async move { body().await }) {
            exit(&format!("the thread {name} can't start: {}", failed.reason));
        }
    };
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(run)
        .map(drop)
}

pub(crate) fn executor(placement: &Placement) -> io::Result<LocalExecutor> {
    patiently(|| {
        LocalExecutorBuilder::new(placement.clone())
            .io_memory(IO_MEMORY_BYTES)
            .ring_depth(RING_ENTRIES as usize)
            .preempt_timer(PREEMPT_AFTER)
            .spin_before_park(Duration::ZERO)
            .make()
            .map_err(|error| with_its_code(error.into()))
    })
}

/// An executor of either backend that has not run yet.
enum CoreExecutor {
    Glommio(LocalExecutor, Sockets),
    Epoll(EpollExecutor),
}

impl CoreExecutor {
    fn new(backend: Backend, placement: &Placement) -> io::Result<CoreExecutor> {
        // glommio would read the machine's topology to pin, and panics without `/sys`.
        if let Placement::Fixed(cpu) = placement {
            pin(*cpu)?;
        }

        if backend == Backend::Glommio {
            return Ok(CoreExecutor::Glommio(
                executor(&Placement::Unbound)?,
                Sockets::new()?,
            ));
        }
        EpollExecutor::new(backend == Backend::Uring).map(CoreExecutor::Epoll)
    }

    fn run<T>(self, spin: Duration, future: impl Future<Output = T>) -> T {
        // On the heap, so that the futures around it stay small.
        let future = Box::pin(future);
        match self {
            CoreExecutor::Epoll(executor) => executor.run(first_task(spin, future)),
            CoreExecutor::Glommio(executor, sockets) => {
                let first_poll = FirstPoll::awaited();
                executor.run(async move {
                    drop(first_poll);
                    Uring::begin();
                    create_queues();
                    sockets.start();
                    first_task(spin, future).await
                })
            }
        }
    }
}

/// Awaits `future` between the start and the end of the parts of an executor.
async fn first_task<T>(spin: Duration, future: impl Future<Output = T>) -> T {
    timers::start();
    spin::start(spin);
    heartbeat::join().await;
    let result = future.await;
    spin::end().await;
    Sockets::end().await;
    timers::end().await;
    Uring::give_up().await;
    FileThreads::end();
    // Call this last: the calls above need an executor that does not oversleep.
    heartbeat::leave();
    result
}

/// The CPUs that this process may use.
pub fn online_cpus() -> Vec<usize> {
    cpus_of(0).unwrap_or_else(|| vec![0])
}

/// Makes any panic end the process after its message. A node with a failed part must not continue,
/// and acknowledged records are on disk.
pub fn abort_on_panic() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        before(info);
        std::process::abort();
    }));
}

/// Ends the process with a message and exit code 1, because a node with a failed part must not
/// continue. Never returns.
pub async fn halt<T>(reason: &str) -> T {
    if let Some(world) = world::current() {
        world.halt(reason);
        return std::future::pending().await;
    }
    exit(reason)
}

fn exit(reason: &str) -> ! {
    // `eprintln!` would panic if standard error is closed.
    let _ = writeln!(io::stderr(), "streambus: {reason}");
    std::process::exit(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_of_a_pinned_core_may_use_all_cpus() {
        let plan = NodePlan {
            cores: 1,
            pin: true,
            spin: Duration::ZERO,
        };
        let (tell, report) = mpsc::channel();
        let pinned = run_node(&plan, move |_: CoreContext<(), ()>| {
            let tell = tell.clone();
            async move {
                spawn_thread(
                    "test",
                    move || async move { tell.send(online_cpus()).unwrap() },
                )
                .unwrap();
                online_cpus().len()
            }
        });
        assert_eq!(pinned.unwrap(), [1]);
        assert_eq!(report.recv().unwrap(), online_cpus());
    }
}
