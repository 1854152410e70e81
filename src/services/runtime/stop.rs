//! Tells tasks and threads to end.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Dropping it asks some work to stop.
#[derive(Debug)]
pub struct Stopper {
    _sender: watch::Sender<()>,
}

/// The other end of a [`Stopper`].
#[derive(Debug, Clone)]
pub struct StopSignal(watch::Receiver<()>);

/// A signal, and what sets it.
pub fn stop_pair() -> (Stopper, StopSignal) {
    let (sender, receiver) = watch::channel(());
    (Stopper { _sender: sender }, StopSignal(receiver))
}

impl StopSignal {
    /// Whether the work should end.
    pub fn is_set(&self) -> bool {
        self.0.has_changed().is_err()
    }

    /// Waits for the signal.
    pub async fn wait(&self) {
        let mut receiver = self.0.clone();
        while receiver.changed().await.is_ok() {}
    }

    /// `None` if the signal comes first. The work is then dropped.
    pub async fn unless_set<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait() => None,
            done = work => Some(done),
        }
    }

    /// As [`StopSignal::unless_set`], for a thread without an executor.
    pub fn block_on<T>(&self, event: impl Future<Output = T>) -> Option<T> {
        park_on(pin!(self.unless_set(event)), Duration::MAX).flatten()
    }

    /// Blocks for this time, or until the signal. Returns whether the work should go on.
    pub fn sleep(&self, time: Duration) -> bool {
        park_on(pin!(self.wait()), time).is_none()
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Parks this thread until the future is ready, for `time` at most.
pub(crate) fn park_on<T>(
    mut event: Pin<&mut impl Future<Output = T>>,
    time: Duration,
) -> Option<T> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let began = Instant::now();
    loop {
        if let Poll::Ready(value) = event.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(value);
        }
        thread::park_timeout(time.checked_sub(began.elapsed())?);
    }
}
