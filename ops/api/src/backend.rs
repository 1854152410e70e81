//! Runs the work of a call on another thread, with a Kafka client that acts as the caller.
//!
//! The server's own thread also answers `/health`, so it never waits for the broker and never
//! builds a large answer. Threads start on demand and end after ten idle seconds.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_runtime::Workers;

use crate::ApiError;
use crate::clients::{CLIENT_ID, ClientPool, PATIENCE, client_config, is_reusable};
use crate::shares::owner_of;

/// Threads, and clients that block them. These clients must not produce or fetch: see `records`.
pub(crate) struct Backend {
    entry: Arc<dyn Entry>,
    client_id: String,
    workers: Workers,
    idle: ClientPool<Client>,
}

impl Backend {
    pub(crate) fn new(entry: Arc<dyn Entry>, workers: Workers) -> Arc<Backend> {
        Arc::new(Backend {
            entry,
            client_id: CLIENT_ID.to_owned(),
            workers,
            idle: ClientPool::new(),
        })
    }

    /// The same threads, with clients that show an operator the topics and users of all tenants.
    pub(crate) fn for_all_tenants(&self) -> Arc<Backend> {
        Arc::new(Backend {
            entry: Arc::clone(&self.entry),
            client_id: format!("{ALL_TENANTS_CLIENT}-{}", self.client_id),
            workers: self.workers.clone(),
            idle: ClientPool::new(),
        })
    }

    /// Runs `work` in the caller's turn. It runs to its end even if the caller goes away.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        caller: Caller,
        work: impl FnOnce(&mut Client) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let owner = owner_of(&caller.principal);
        let backend = Arc::clone(self);
        let with_client = move || {
            let kept = backend.idle.take(&caller);
            let mut client = kept.map_or_else(|| backend.connect(caller.clone()), Ok)?;
            let outcome = work(&mut client);
            if is_reusable(client.router(), &outcome) {
                backend.idle.keep(caller, client);
            }
            outcome
        };
        self.workers.run(&owner, with_client).await?
    }

    /// A new client. It blocks.
    pub(crate) fn connect(&self, caller: Caller) -> Result<Client, ApiError> {
        let config = client_config(&self.client_id, PATIENCE);
        Ok(Client::in_process(Arc::clone(&self.entry), caller, config)?)
    }

    /// A new client that gives up on a broker after this time, also within one request.
    pub(crate) fn connect_within(
        &self,
        caller: Caller,
        time: Duration,
    ) -> Result<Client, ApiError> {
        let mut config = client_config(&self.client_id, time);
        config.connection.request_timeout_ms = time.as_secs() * 1_000;
        Ok(Client::in_process(Arc::clone(&self.entry), caller, config)?)
    }
}
