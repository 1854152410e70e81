//! Producers and consumers for applications. They work in tasks of the tokio runtime.
//!
//! Each leader has a task and a connection of its own, so a quiet or frozen one delays no other.
//! Another task finds the leaders. You may drop any future of this module at any point.

mod consumer;
mod exactly_once;
mod jobs;
mod leaders;
mod producer;
mod record;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};

use tokio::runtime::Handle;

use crate::driver::{AsyncClient, ClientConfig, Secured, Tcp, Transport};
use crate::error::ClientError;
use crate::security::Security;
pub use consumer::{ConsumerEvent, ConsumerOptions, StreamConsumer};
pub use exactly_once::ExactlyOnceProducer;
pub use jobs::{Job, JobStream};
pub use producer::{DeliveryFuture, OutgoingRecord, ProducerStats, Receipt, SharedProducer};
pub use record::ConsumedRecord;

/// A cluster that has answered. It makes producers and consumers, on any thread.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// It has no connection. Each task copies it.
    seed: Arc<AsyncClient>,
    runtime: Handle,
}

impl Cluster {
    /// Connects to any of these brokers: `host:port`, several separated by commas. Background work
    /// runs on the runtime of this call, which needs its I/O and time drivers.
    ///
    /// # Errors
    /// [`ClientError::Transport`] if none of them answers.
    pub async fn connect(bootstrap: &str) -> Result<Cluster, ClientError> {
        Cluster::connect_over(bootstrap, ClientConfig::default(), Arc::new(Tcp)).await
    }

    /// As [`Cluster::connect`], with other timeouts, TLS, or a login.
    ///
    /// # Errors
    /// Also [`ClientError::Refused`] if the login fails.
    pub async fn connect_with(
        bootstrap: &str,
        config: ClientConfig,
        security: Security,
    ) -> Result<Cluster, ClientError> {
        let transport = Arc::new(Secured::new(Arc::new(Tcp), security));
        Cluster::connect_over(bootstrap, config, transport).await
    }

    /// As [`Cluster::connect`], over a transport that never blocks.
    ///
    /// # Errors
    /// As [`Cluster::connect_with`].
    pub async fn connect_over(
        bootstrap: &str,
        config: ClientConfig,
        transport: Arc<dyn Transport>,
    ) -> Result<Cluster, ClientError> {
        let client = AsyncClient::connect(bootstrap, config, transport).await?;
        Ok(Cluster {
            seed: Arc::new(client.twin()),
            runtime: Handle::current(),
        })
    }

    /// A client for all other calls, such as creating topics.
    pub fn client(&self) -> AsyncClient {
        self.seed.twin()
    }

    /// A client whose calls have one attempt, for a task with a loop of its own.
    fn impatient_client(&self) -> AsyncClient {
        let mut client = self.client();
        client.set_patience(std::time::Duration::ZERO);
        client
    }

    fn now_ms(&self) -> u64 {
        self.seed.now_ms()
    }
}

/// No code of the application runs under these locks, so only our own bug poisons one.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// The error of a call whose background task is gone.
fn stopped() -> ClientError {
    ClientError::GaveUp("it is closed, or its runtime has stopped".to_owned())
}

fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
