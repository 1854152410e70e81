//! Producers and consumers for applications. They work in tasks of the tokio runtime.
//!
//! Each has one task, and a connection to each leader. So a quiet or frozen leader delays no other.
//! You may drop any future of this module at any point.

mod consumer;
mod exactly_once;
mod jobs;
mod producer;
mod record;

use std::sync::{Arc, Mutex, MutexGuard, TryLockError};

use tokio::runtime::Handle;

use crate::driver::{AsyncClient, ClientConfig, Pending, Secured, Tcp, Transport};
use crate::engine::{Network, lock};
use crate::error::ClientError;
use crate::security::Security;
pub use consumer::{ConsumerEvent, ConsumerItem, ConsumerOptions, StreamConsumer};
pub use exactly_once::ExactlyOnceProducer;
pub use jobs::{Job, JobStream};
pub use producer::{
    ClaimError, DeliveryFuture, OutgoingRecord, ProducerOptions, ProducerStats, Receipt,
    SharedProducer, SoleDelivery, SoleWriter,
};
pub use record::ConsumedRecord;

type CommitReply = tokio::sync::oneshot::Sender<Result<(), ClientError>>;

/// A cluster that has answered. It makes producers and consumers, on any thread.
#[derive(Clone)]
pub struct Cluster {
    /// It has no connection. Each task copies it.
    seed: Arc<AsyncClient>,
    spawn: Arc<dyn Fn(Pending<'static, ()>) + Send + Sync>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Cluster").field(&self.seed).finish()
    }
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
        let runtime = Handle::current();
        Cluster::connect_on(bootstrap, config, transport, move |task| {
            drop(runtime.spawn(task));
        })
        .await
    }

    /// As [`Cluster::connect_over`], without a tokio runtime. `spawn` must run each task to its
    /// end.
    ///
    /// # Errors
    /// As [`Cluster::connect_with`].
    pub async fn connect_on(
        bootstrap: &str,
        config: ClientConfig,
        transport: Arc<dyn Transport>,
        spawn: impl Fn(Pending<'static, ()>) + Send + Sync + 'static,
    ) -> Result<Cluster, ClientError> {
        let client = AsyncClient::connect(bootstrap, config, transport).await?;
        Ok(Cluster {
            seed: Arc::new(client.twin()),
            spawn: Arc::new(spawn),
        })
    }

    /// A client for all other calls, such as creating topics.
    pub fn client(&self) -> AsyncClient {
        self.seed.twin()
    }

    fn network(&self) -> Network {
        self.client().network()
    }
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
