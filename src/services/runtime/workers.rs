//! Threads for slow work, on which owners take turns.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use streambus_telemetry::Doorbell;
use tokio::runtime::Handle;
use tokio::task::JoinError;

use crate::stop::park_on;
use crate::{Panicked, TurnLimits, Turns};

/// A future keeps its thread during a wait of this length. Most answers of the broker come sooner,
/// and a new turn costs two switches between threads.
const LINGER: Duration = Duration::from_millis(2);
/// After this time, a future gives its thread back at its next wait.
const SLICE: Duration = Duration::from_millis(20);

/// Why work has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WorkLost {
    /// It has panicked.
    #[error(transparent)]
    Panicked(#[from] Panicked),
    /// Its executor has ended.
    #[error("the node stops; ask another")]
    Stopping,
}

impl From<JoinError> for WorkLost {
    fn from(error: JoinError) -> WorkLost {
        if error.is_panic() {
            Panicked.into()
        } else {
            WorkLost::Stopping
        }
    }
}

/// A share of the workers of an [`Executor`](crate::Executor). Clones have the same share.
///
/// Work that has begun must be able to continue, so nothing is refused here. Callers limit how much
/// work they admit.
#[derive(Debug, Clone)]
pub struct Workers {
    turns: Turns,
    executor: Option<Handle>,
}

impl Workers {
    /// One thread for each turn, of the executor that the caller of the work runs on.
    pub fn new(limits: TurnLimits) -> Workers {
        assert_eq!(limits.waiting_max, usize::MAX, "workers refuse nothing");
        Workers {
            turns: Turns::new(limits),
            executor: None,
        }
    }

    /// Takes the threads of this executor instead.
    #[must_use]
    pub fn of(self, executor: Handle) -> Workers {
        let executor = Some(executor);
        Workers { executor, ..self }
    }

    /// Runs `work` in the owner's turn. Once begun, it runs to its end even if this is dropped.
    ///
    /// # Errors
    /// If it panics, or the executor ends.
    pub async fn run<T: Send + 'static>(
        &self,
        owner: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkLost> {
        let turn = self.turns.take(owner).await.expect("any number may wait");
        let span = tracing::Span::current();
        let executor = self.executor.clone().unwrap_or_else(Handle::current);
        let done = executor.spawn_blocking(move || {
            let _held = (turn, span.enter());
            work()
        });
        Ok(done.await?)
    }

    /// Polls a future in the owner's turns. So it may compute for long, and holds no thread while
    /// it waits.
    ///
    /// # Errors
    /// If it panics, or the executor ends.
    pub fn drive<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        owner: &str,
        work: F,
    ) -> impl Future<Output = Result<T, WorkLost>> + Send + use<T, F> {
        let mut work: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(work);
        let workers = self.clone();
        let owner = owner.to_owned();
        async move {
            let wakeup = Arc::new(Wakeup::default());
            loop {
                let own = Arc::clone(&wakeup);
                let slice = move || poll_for_a_slice(work.as_mut(), &own).ok_or(work);
                work = match workers.run(&owner, slice).await? {
                    Ok(done) => return Ok(done),
                    Err(waiting) => waiting,
                };
                wakeup.0.rung().await;
            }
        }
    }
}

#[derive(Default)]
struct Wakeup(Doorbell);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.ring();
    }
}

fn poll_for_a_slice<T>(
    mut work: Pin<&mut (dyn Future<Output = T> + Send)>,
    wakeup: &Arc<Wakeup>,
) -> Option<T> {
    let began = Instant::now();
    let waker = Waker::from(Arc::clone(wakeup));
    loop {
        if let Poll::Ready(done) = work.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(done);
        }
        if began.elapsed() >= SLICE {
            return None;
        }
        park_on(pin!(wakeup.0.rung()), LINGER)?;
    }
}
