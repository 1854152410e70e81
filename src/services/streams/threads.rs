//! The threads that plan and run users' queries, and how their work is stopped.

use std::sync::Once;
use std::thread::Builder;

use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::error::{RefusalKind, Result};

const NAME_PREFIX: &str = "query-";
/// Parsers recurse, and need more stack when they are not optimized. Unused pages cost nothing.
const STACK_BYTES: usize = 32 << 20;

/// A thread for users' SQL. A panic on it fails one query, and does not end the node.
pub fn query_thread(name: &str) -> Builder {
    Builder::new()
        .name(format!("{NAME_PREFIX}{name}"))
        .stack_size(STACK_BYTES)
}

/// A node ends after any panic. A stored query that causes one would then end every node, again at
/// each start. These threads hold nothing that the broker relies on, so they may unwind.
pub(crate) fn survive_panics() {
    static DONE: Once = Once::new();
    DONE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| match std::thread::current().name() {
            Some(name) if name.starts_with(NAME_PREFIX) => {
                tracing::error!(%info, "a query met a bug; please report it");
            }
            _ => before(info),
        }));
    });
}

/// A thread that runs futures until this is dropped.
pub(crate) struct RuntimeThread {
    pub(crate) handle: Handle,
    _stopper: Stopper,
}

impl RuntimeThread {
    pub(crate) fn start(name: &str) -> Result<RuntimeThread> {
        let refused = |error| {
            RefusalKind::Unavailable.because(format!("a thread for queries can't start: {error}"))
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name(format!("{NAME_PREFIX}plan"))
            .thread_stack_size(STACK_BYTES)
            .max_blocking_threads(4)
            .build()
            .map_err(refused)?;
        let (handle, (stopper, mut stop)) = (runtime.handle().clone(), stop_pair());
        let run = move || {
            runtime.block_on(stop.wait());
            runtime.shutdown_background();
        };
        query_thread(name).spawn(run).map_err(refused)?;
        Ok(RuntimeThread {
            handle,
            _stopper: stopper,
        })
    }
}

/// Runs slow work on another thread, so that heartbeats go on.
pub(crate) async fn apart<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| RefusalKind::Invalid.because(MET_A_BUG))?
}

pub(crate) const MET_A_BUG: &str = "the query met a bug; the worker's log has the place";

/// Dropping it asks some work to stop.
pub(crate) struct Stopper {
    _sender: watch::Sender<()>,
}

/// The other end of a [`Stopper`].
#[derive(Clone)]
pub(crate) struct StopSignal(watch::Receiver<()>);

pub(crate) fn stop_pair() -> (Stopper, StopSignal) {
    let (sender, receiver) = watch::channel(());
    (Stopper { _sender: sender }, StopSignal(receiver))
}

impl StopSignal {
    pub(crate) fn is_set(&self) -> bool {
        self.0.has_changed().is_err()
    }

    pub(crate) async fn wait(&mut self) {
        while self.0.changed().await.is_ok() {}
    }

    /// `None` if the signal comes first. The work is then dropped.
    pub(crate) async fn unless_set<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait() => None,
            done = work => Some(done),
        }
    }
}
