//! Kafka clients that act as callers, kept between calls.
//!
//! The broker throttles a client by pausing its connection. So a kept client carries the pause that
//! one call has caused over to the next, and each kind of work has a pool of its own.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use streambus_client::driver::{AsyncClient, ClientConfig, InProcess};
use streambus_client::router::Router;
use streambus_proto::in_process::{Caller, Entry};
use streambus_runtime::lock;

use crate::ApiError;

/// The most clients that wait for the next call of their caller.
const IDLE_MAX: usize = 32;
/// Those that stay for other ports of a caller without a tenant. A browser keeps six connections.
const OTHER_PORTS_MAX: usize = 6;
/// How long they wait.
const IDLE_FOR: Duration = Duration::from_secs(20);
/// A client that knows more topics is not kept: its memory costs more than a new connection.
const TOPICS_KEPT_MAX: usize = 1_000;
/// How long a call waits for a leader or a coordinator.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
pub(crate) const CLIENT_ID: &str = "streambus-api";

pub(crate) fn client_config(client_id: &str, patience: Duration) -> ClientConfig {
    ClientConfig {
        client_id: client_id.to_owned(),
        connect_timeout: patience,
        patience,
        ..ClientConfig::default()
    }
}

/// Whether a client with this router is worth keeping after this outcome.
pub(crate) fn is_reusable<T>(router: &Router, outcome: &Result<T, ApiError>) -> bool {
    let is_broken = |error: &ApiError| error.status == StatusCode::SERVICE_UNAVAILABLE;
    !outcome.as_ref().is_err_and(is_broken) && router.topics().nth(TOPICS_KEPT_MAX).is_none()
}

/// Clients between two calls.
pub(crate) struct ClientPool<C>(Arc<Mutex<IdleClients<C>>>);

struct IdleClients<C> {
    /// The oldest first.
    clients: Vec<(Caller, C, Instant)>,
    /// Whether a task will close them.
    is_watched: bool,
}

impl<C: Send + 'static> ClientPool<C> {
    pub(crate) fn new() -> Self {
        ClientPool(Arc::new(Mutex::new(IdleClients {
            clients: Vec::new(),
            is_watched: false,
        })))
    }

    pub(crate) fn take(&self, caller: &Caller) -> Option<C> {
        let clients = &mut lock(&self.0).clients;
        if let Some(at) = clients.iter().rposition(|(of, ..)| of == caller) {
            return Some(clients.remove(at).1);
        }
        // A script makes each call from a new port, and must not use up its tenant's connections.
        // So the client that it opens now replaces an earlier one.
        let kept_max = if caller.principal.tenant().is_some() {
            0
        } else {
            OTHER_PORTS_MAX
        };
        let of_other_ports: Vec<usize> = (0..clients.len())
            .filter(|at| clients[*at].0.without_port() == caller.without_port())
            .collect();
        if of_other_ports.len() > kept_max {
            clients.remove(of_other_ports[0]);
        }
        None
    }

    pub(crate) fn keep(&self, caller: Caller, client: C) {
        let mut idle = lock(&self.0);
        if idle.clients.len() == IDLE_MAX {
            idle.clients.remove(0);
        }
        idle.clients.push((caller, client, Instant::now()));
        if !std::mem::replace(&mut idle.is_watched, true) {
            drop(idle);
            tokio::spawn(close_idle(Arc::clone(&self.0)));
        }
    }
}

/// Ends when no client is left, so that an idle node has no timer.
async fn close_idle<C>(idle: Arc<Mutex<IdleClients<C>>>) {
    loop {
        tokio::time::sleep(IDLE_FOR / 4).await;
        let mut idle = lock(&idle);
        idle.clients
            .retain(|(.., since)| since.elapsed() < IDLE_FOR);
        idle.is_watched = !idle.clients.is_empty();
        if !idle.is_watched {
            return;
        }
    }
}

/// Clients that hold no thread while they wait.
pub(crate) struct AsyncClients {
    entry: Arc<dyn Entry>,
    idle: ClientPool<AsyncClient>,
}

impl AsyncClients {
    pub(crate) fn new(entry: Arc<dyn Entry>) -> AsyncClients {
        let idle = ClientPool::new();
        AsyncClients { entry, idle }
    }

    /// A kept client of the caller, or a new one.
    pub(crate) async fn take(&self, caller: &Caller) -> Result<AsyncClient, ApiError> {
        match self.idle.take(caller) {
            Some(client) => Ok(client),
            None => self.connect(caller).await,
        }
    }

    pub(crate) async fn connect(&self, caller: &Caller) -> Result<AsyncClient, ApiError> {
        let transport = InProcess::new(Arc::clone(&self.entry), caller.clone());
        let config = client_config(CLIENT_ID, PATIENCE);
        Ok(Box::pin(AsyncClient::in_process(transport, config)).await?)
    }

    /// Takes the client back after work with this outcome, which it passes on.
    pub(crate) fn give_back<T>(
        &self,
        caller: &Caller,
        client: AsyncClient,
        outcome: Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        if is_reusable(client.router(), &outcome) {
            self.idle.keep(caller.clone(), client);
        }
        outcome
    }
}
