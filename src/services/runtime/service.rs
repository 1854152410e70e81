//! A service: its name, its threads, and their restarts.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use streambus_telemetry::{Registry, ServiceMetrics, os_reason};

use crate::panics::{adopt_thread, owner};
use crate::{Panicked, RestartPause, StopSignal, Stopper, catch, catch_async, stop_pair};

/// Rust's default.
const STACK_BYTES: usize = 2 << 20;

/// The system refuses a thread or its event queue.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot start the {name} thread: {}; raise the limits on processes and open files",
    os_reason(source)
)]
pub struct ThreadRefused {
    pub(crate) name: String,
    pub(crate) source: io::Error,
}

/// Starts the threads of one service. Their panics are logged and counted under its name, and do
/// not end the process. Clones are the same service.
#[derive(Clone)]
pub struct Service {
    name: &'static str,
    pub(crate) stack_bytes: usize,
    metrics: Arc<ServiceMetrics>,
    panics: Arc<AtomicU64>,
}

impl Service {
    /// A service that has this name in the metrics and in the health report.
    pub fn new(name: &'static str, metrics: &Registry) -> Service {
        Service {
            name,
            stack_bytes: STACK_BYTES,
            metrics: ServiceMetrics::new(metrics, name),
            panics: Arc::default(),
        }
    }

    /// The service that has started the calling thread.
    pub fn current() -> Option<Service> {
        owner()
    }

    /// Gives its threads a stack of this size. Unused pages cost nothing.
    #[must_use]
    pub fn with_stack(mut self, bytes: usize) -> Service {
        self.stack_bytes = bytes;
        self
    }

    /// Its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The panics on all its threads so far.
    pub fn panics(&self) -> u64 {
        self.panics.load(Ordering::Relaxed)
    }

    pub(crate) fn count_panic(&self) {
        self.metrics.panics.increment(1);
        self.panics.fetch_add(1, Ordering::Relaxed);
    }

    /// Makes the calling thread one of this service for the rest of its life: for scoped threads.
    pub fn adopt_thread(&self) {
        adopt_thread(self);
    }

    /// Starts a thread that runs once. A data core must not call this: the thread would inherit
    /// the core's CPU.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn spawn<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<JoinHandle<T>, ThreadRefused> {
        let service = self.clone();
        let name = name.to_owned();
        let builder = thread::Builder::new().name(name.clone());
        let started = builder.stack_size(self.stack_bytes).spawn(move || {
            service.adopt_thread();
            work()
        });
        started.map_err(|source| ThreadRefused { name, source })
    }

    /// Starts a thread that calls `run` until it returns `Ok` or is stopped. A growing pause
    /// follows an error or a panic. So `run` should build its state anew at each call.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn supervise(
        &self,
        name: &str,
        mut run: impl FnMut(&StopSignal) -> Result<(), String> + Send + 'static,
    ) -> Result<ServiceThread, ThreadRefused> {
        let service = self.clone();
        self.spawn_with_stop(name, move |stop| {
            let mut pauses = RestartPause::default();
            loop {
                let began = Instant::now();
                let Some(reason) = failure(catch(|| run(&stop))) else {
                    return;
                };
                let pause = pauses.after(began.elapsed());
                let _outage = service.outage(&reason, pause);
                if !stop.sleep(pause) {
                    return;
                }
            }
        })
    }

    /// As [`Service::supervise`], for a task on an [`Executor`](crate::Executor). Drop it to stop.
    pub async fn keep_running<F: Future<Output = Result<(), String>>>(
        self,
        mut run: impl FnMut() -> F,
    ) {
        let mut pauses = RestartPause::default();
        loop {
            let began = Instant::now();
            let Some(reason) = failure(catch_async(async { run().await }).await) else {
                return;
            };
            let pause = pauses.after(began.elapsed());
            let _outage = self.outage(&reason, pause);
            tokio::time::sleep(pause).await;
        }
    }

    /// Logs that a part has failed. Health reports that until the result is dropped.
    #[must_use]
    pub fn outage(&self, reason: &dyn Display, pause: Duration) -> impl Send + Sync + use<> {
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        tracing::warn!(service = self.name, %reason, pause_ms, "a service starts again after a pause");
        self.metrics.part_failed();
        Outage(Arc::clone(&self.metrics))
    }

    pub(crate) fn spawn_with_stop(
        &self,
        name: &str,
        work: impl FnOnce(StopSignal) + Send + 'static,
    ) -> Result<ServiceThread, ThreadRefused> {
        let (stopper, stop) = stop_pair();
        let (running, ended) = stop_pair();
        self.spawn(name, move || {
            let _running = running;
            work(stop);
        })?;
        Ok(ServiceThread {
            stopper: Some(stopper),
            ended,
            stop_timeout: Duration::ZERO,
        })
    }
}

fn failure(outcome: Result<Result<(), String>, Panicked>) -> Option<String> {
    outcome.map_or_else(|_| Some("a panic".to_owned()), Result::err)
}

struct Outage(Arc<ServiceMetrics>);

impl Drop for Outage {
    fn drop(&mut self) {
        self.0.part_restarted();
    }
}

/// A running thread. Dropping this sets its [`StopSignal`].
#[derive(Debug)]
#[must_use = "dropping it stops the thread"]
pub struct ServiceThread {
    stopper: Option<Stopper>,
    ended: StopSignal,
    stop_timeout: Duration,
}

impl ServiceThread {
    /// Makes the drop wait for the end of the thread, for this time at most.
    pub fn awaited_for(mut self, time: Duration) -> ServiceThread {
        self.stop_timeout = time;
        self
    }
}

impl Drop for ServiceThread {
    fn drop(&mut self) {
        drop(self.stopper.take());
        if !self.stop_timeout.is_zero() {
            self.ended.sleep(self.stop_timeout);
        }
    }
}
