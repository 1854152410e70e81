//! A thread that runs the futures of a service.

use std::time::Duration;

use tokio::runtime::{Builder, Handle};

use crate::{Service, ServiceThread, ThreadRefused};

/// Runs tasks on one thread, until this is dropped. A task that panics ends alone.
#[derive(Debug)]
#[must_use = "dropping it ends its tasks"]
pub struct Executor {
    handle: Handle,
    thread: ServiceThread,
}

impl Service {
    /// Starts an executor. Its `spawn_blocking` has up to `workers_max` further threads, which
    /// start on demand and end after ten idle seconds.
    ///
    /// # Errors
    /// If the system refuses the thread or its event queue.
    pub fn executor(&self, name: &str, workers_max: usize) -> Result<Executor, ThreadRefused> {
        let service = self.clone();
        let runtime = Builder::new_current_thread()
            .enable_all()
            .thread_name(format!("{name}-work"))
            .thread_stack_size(self.stack_bytes)
            .max_blocking_threads(workers_max)
            .on_thread_start(move || service.adopt_thread())
            .build();
        let runtime = runtime.map_err(|source| ThreadRefused {
            name: name.to_owned(),
            source,
        })?;
        let handle = runtime.handle().clone();
        let thread = self.spawn_with_stop(name, move |stop| {
            runtime.block_on(stop.wait());
            // A worker may wait for a core that has ended.
            runtime.shutdown_background();
        })?;
        Ok(Executor { handle, thread })
    }
}

impl Executor {
    /// Spawns its tasks, from any thread.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Makes the drop wait until the tasks are dropped, for this time at most.
    pub fn awaited_for(self, time: Duration) -> Executor {
        let thread = self.thread.awaited_for(time);
        Executor { thread, ..self }
    }
}
