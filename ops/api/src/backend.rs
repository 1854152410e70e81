//! Runs the work of a call on another thread, with a Kafka client that acts as the caller.
//!
//! The server's own thread also answers `/health`, so it never waits for the broker and never
//! builds a large answer. Threads start on demand and end after ten idle seconds.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::error::ClientError;
use streambus_client::request::{Reply, Request};
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use tokio::sync::Semaphore;

use crate::ApiError;

/// The most clients that wait for the next call of their caller.
const IDLE_MAX: usize = 16;
/// How long they wait.
const IDLE_FOR: Duration = Duration::from_secs(20);
/// A client that knows more topics is not kept: its memory costs more than a new connection.
const TOPICS_KEPT_MAX: usize = 1_000;
/// How long a call waits for a leader or a coordinator.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// Threads and clients for one kind of work.
pub(crate) struct Backend {
    entry: Arc<dyn Entry>,
    client_id: String,
    /// One for each thread. The server's limit of connections bounds the calls that wait.
    threads: Arc<Semaphore>,
    idle: Mutex<IdleClients>,
}

#[derive(Default)]
struct IdleClients {
    /// The oldest first.
    clients: Vec<(Caller, Client, Instant)>,
    /// Whether a task will close them.
    is_watched: bool,
}

/// Locks a mutex whose content is sound after any panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Backend {
    pub(crate) fn new(entry: Arc<dyn Entry>, threads_max: usize) -> Arc<Backend> {
        Arc::new(Backend {
            entry,
            client_id: "streambus-api".to_owned(),
            threads: Arc::new(Semaphore::new(threads_max)),
            idle: Mutex::default(),
        })
    }

    /// The same threads, with clients that show an operator the topics and users of all tenants.
    pub(crate) fn for_all_tenants(&self) -> Arc<Backend> {
        Arc::new(Backend {
            entry: Arc::clone(&self.entry),
            client_id: format!("{ALL_TENANTS_CLIENT}-{}", self.client_id),
            threads: Arc::clone(&self.threads),
            idle: Mutex::default(),
        })
    }

    /// Runs `work` once a thread is free. It runs to its end even if the caller goes away.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        caller: Caller,
        work: impl FnOnce(&mut Client) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let (thread, backend) = (
            Arc::clone(&self.threads).acquire_owned().await,
            self.clone(),
        );
        let span = tracing::Span::current();
        let done = tokio::task::spawn_blocking(move || {
            let _held = (thread, span.enter());
            let mut client = backend.take(&caller)?;
            let outcome = work(&mut client);
            let is_broken = |error: &ApiError| error.status == StatusCode::SERVICE_UNAVAILABLE;
            if !outcome.as_ref().is_err_and(is_broken) {
                backend.keep(caller, client);
            }
            outcome
        });
        let stops = |_| Err(ApiError::unavailable("the node stops; ask another"));
        done.await.unwrap_or_else(stops)
    }

    /// A new client. It blocks.
    pub(crate) fn connect(&self, caller: Caller) -> Result<Client, ApiError> {
        let config = ClientConfig {
            client_id: self.client_id.clone(),
            connect_timeout: PATIENCE,
            patience: PATIENCE,
            ..ClientConfig::default()
        };
        Ok(Client::in_process(Arc::clone(&self.entry), caller, config)?)
    }

    /// A new client that gives up on a broker after this time, also within one request.
    pub(crate) fn connect_within(
        &self,
        caller: Caller,
        time: Duration,
    ) -> Result<Client, ApiError> {
        let mut config = ClientConfig {
            client_id: self.client_id.clone(),
            connect_timeout: time,
            patience: time,
            ..ClientConfig::default()
        };
        config.connection.request_timeout_ms = time.as_secs() * 1_000;
        Ok(Client::in_process(Arc::clone(&self.entry), caller, config)?)
    }

    fn take(&self, caller: &Caller) -> Result<Client, ApiError> {
        let mut idle = lock(&self.idle);
        if let Some(at) = idle.clients.iter().rposition(|(of, ..)| of == caller) {
            return Ok(idle.clients.remove(at).1);
        }
        drop(idle);
        self.connect(caller.clone())
    }

    fn keep(self: Arc<Self>, caller: Caller, client: Client) {
        if client.router().topics().nth(TOPICS_KEPT_MAX).is_some() {
            return;
        }
        let mut idle = lock(&self.idle);
        if idle.clients.len() == IDLE_MAX {
            idle.clients.remove(0);
        }
        idle.clients.push((caller, client, Instant::now()));
        if !std::mem::replace(&mut idle.is_watched, true) {
            drop(idle);
            tokio::spawn(self.close_idle());
        }
    }

    /// Ends when no client is left, so that an idle node has no timer.
    async fn close_idle(self: Arc<Self>) {
        loop {
            tokio::time::sleep(IDLE_FOR / 4).await;
            let mut idle = lock(&self.idle);
            idle.clients
                .retain(|(.., since)| since.elapsed() < IDLE_FOR);
            idle.is_watched = !idle.clients.is_empty();
            if !idle.is_watched {
                return;
            }
        }
    }
}

/// Sends a request that changes nothing to this node. It is sent again if the node had closed an
/// idle connection.
pub(crate) fn ask<R: Request>(client: &mut Client, request: &R) -> Result<Reply<R>, ClientError> {
    match client.call(None, request) {
        Err(ClientError::Transport(_)) => client.call(None, request),
        answered => answered,
    }
}
