//! A worker in a process of its own, which runs the queries of its login.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use streambus_client::blocking::Client;
use streambus_client::driver::{AsyncClient, Secured, Tcp};
use streambus_client::security::Security;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::calls::{ServiceCall, ask, ask_async};
use crate::connector::{Connector, random_id};
use crate::create::within;
use crate::definition::Definition;
use crate::duties::FOLLOW_EVERY;
use crate::error::Result;
use crate::worker::{LOOK_EVERY, Worker, WorkerConfig};

/// How long a worker that must stop waits for its last transactions.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// Each report has the name of its worker.
pub(crate) const NAME_BYTES_MAX: usize = 200;

/// What `streambus query worker` runs.
pub struct ExternalWorker {
    config: WorkerConfig,
    /// Empty for all.
    queries: Vec<String>,
}

impl ExternalWorker {
    /// The defaults are a random name, and a thread for each CPU.
    ///
    /// # Errors
    /// If a value is out of its bounds.
    pub fn new(
        name: Option<String>,
        threads: Option<usize>,
        state_bytes_max: u64,
        queries: Vec<String>,
    ) -> Result<ExternalWorker> {
        let cpus = std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(256));
        let config = WorkerConfig {
            name: name.unwrap_or_else(|| format!("worker {}", random_id())),
            threads: within("--threads", threads.unwrap_or(cpus), &(1..=256))?,
            state_bytes_max,
            limit_name: "--state-limit",
            buffer_bytes: usize::MAX,
        };
        within(
            "the length of --name",
            config.name.len(),
            &(1..=NAME_BYTES_MAX),
        )?;
        Ok(ExternalWorker { config, queries })
    }

    /// Asks once for the login's queries.
    ///
    /// # Errors
    /// If the cluster does not answer, or refuses.
    pub fn check_login(client: &mut Client) -> Result<()> {
        ask::<Vec<Value>>(client, &ServiceCall::Owned).map(drop)
    }

    /// Runs tasks until `stop` is set.
    ///
    /// # Errors
    /// If the system refuses a runtime.
    pub fn run(self, bootstrap: String, security: Security, stop: &AtomicBool) -> io::Result<()> {
        let connector = Connector {
            transport: Arc::new(Secured::new(Arc::new(Tcp), security)),
            bootstrap,
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        tracing::info!(
            name = self.config.name,
            threads = self.config.threads,
            "the worker runs"
        );
        runtime.block_on(self.work(connector, stop));
        runtime.shutdown_background();
        Ok(())
    }

    async fn work(self, connector: Connector, stop: &AtomicBool) {
        let (sender, owned) = watch::channel(Vec::new());
        tokio::spawn(follow(connector.clone(), sender));
        let mut worker = Worker::new(self.config, None);
        while !stop.load(Ordering::Relaxed) {
            let queries = owned.borrow().clone();
            let is_wanted = |query: &&Arc<Definition>| {
                self.queries.is_empty() || self.queries.contains(&query.name)
            };
            worker.follow(queries.iter().filter(is_wanted), |_| connector.clone());
            sleep(LOOK_EVERY).await;
        }
        let _ = timeout(STOP_WITHIN, worker.stop()).await;
    }
}

/// Keeps asking for the login's queries. Without an answer, tasks go on with the last one.
async fn follow(connector: Connector, owned: watch::Sender<Vec<Arc<Definition>>>) {
    let mut client = None;
    let mut had_failed = false;
    loop {
        let asked = Box::pin(ask_owned(&connector, &mut client)).await;
        match &asked {
            Ok(queries) => drop(owned.send_replace(queries.clone())),
            Err(error) if !had_failed => tracing::warn!(%error, "the stored queries can't be read"),
            Err(_) => {}
        }
        had_failed = asked.is_err();
        sleep(FOLLOW_EVERY).await;
    }
}

async fn ask_owned(
    connector: &Connector,
    kept: &mut Option<AsyncClient>,
) -> Result<Vec<Arc<Definition>>> {
    let mut client = match kept.take() {
        Some(client) => client,
        None => connector.connect().await?,
    };
    let owned: Vec<Value> = ask_async(&mut client, &ServiceCall::Owned).await?;
    *kept = Some(client);
    let known = owned
        .iter()
        .filter_map(|one| Definition::read(one.to_string().as_bytes()));
    Ok(known.map(Arc::new).collect())
}
