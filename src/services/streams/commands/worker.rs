//! `streambus query worker`: runs tasks in a process of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use serde_json::Value;
use streambus_cli::connect::{connect, local_broker};
use streambus_cli::interrupt::stop_flag;
use streambus_cli::{CliError, profile};
use streambus_client::driver::{AsyncClient, Secured, Tcp};
use streambus_telemetry::{Registry, logs};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::size;
use crate::calls::{ServiceCall, ask, ask_async};
use crate::connector::{Connector, random_id};
use crate::create::within;
use crate::definition::Definition;
use crate::error::Result;
use crate::service::FOLLOW_EVERY;
use crate::worker::{LOOK_EVERY, Worker, WorkerConfig};

/// How long a worker that must stop waits for its last transactions.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// Run tasks of the queries that your login has created, until Ctrl-C.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "worker")]
pub(super) struct RunWorker {
    /// run only this query; may be repeated (default: all of yours)
    #[argh(option)]
    query: Vec<String>,
    /// what `query describe` calls this worker (default: a random name)
    #[argh(option)]
    name: Option<String>,
    /// threads that run tasks (default: one for each CPU)
    #[argh(option)]
    threads: Option<usize>,
    /// the most state of all its tasks together (default: 1GiB)
    #[argh(option, default = "1 << 30", from_str_fn(size))]
    state_limit: u64,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl RunWorker {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let cpus = std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(256));
        let config = WorkerConfig {
            name: self
                .name
                .clone()
                .unwrap_or_else(|| format!("worker {}", random_id())),
            threads: within("--threads", self.threads.unwrap_or(cpus), &(1..=256))?,
            state_bytes_max: self.state_limit,
            limit_name: "--state-limit",
        };
        within("the length of --name", config.name.len(), &(1..=200))?;
        // A wrong address or login is an error now. Later, the worker waits for the cluster.
        ask::<Vec<Value>>(&mut connect(&self.bootstrap)?, &ServiceCall::Owned)?;
        let refused = |error: &dyn std::fmt::Display| CliError::Refused(error.to_string());
        let stop = stop_flag().map_err(CliError::Signals)?;
        let _log = logs::start("info", logs::Format::Auto).map_err(|error| refused(&error))?;
        let connector = Connector {
            transport: Arc::new(Secured::new(Arc::new(Tcp), profile::current()?.security)),
            bootstrap: self.bootstrap.clone(),
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_stack_size(32 << 20)
            .build()
            .map_err(|error| refused(&error))?;
        tracing::info!(
            name = config.name,
            threads = config.threads,
            "the worker runs"
        );
        runtime.block_on(self.work(config, connector, &stop));
        runtime.shutdown_background();
        Ok(())
    }

    async fn work(&self, config: WorkerConfig, connector: Connector, stop: &AtomicBool) {
        let (sender, owned) = watch::channel(Vec::new());
        tokio::spawn(follow(connector.clone(), sender));
        let mut worker = Worker::new(config, &Registry::new());
        while !stop.load(Ordering::Relaxed) {
            let queries = owned.borrow().clone();
            let is_wanted = |query: &&Arc<Definition>| {
                self.query.is_empty() || self.query.contains(&query.name)
            };
            worker.follow(queries.iter().filter(is_wanted), |_| connector.clone());
            sleep(LOOK_EVERY).await;
        }
        let _ = timeout(STOP_WITHIN, worker.stop()).await;
    }
}

/// Keeps asking for the login's queries. Without an answer, tasks go on with the last one.
async fn follow(connector: Connector, owned: watch::Sender<Vec<Arc<Definition>>>) {
    let (mut client, mut had_failed) = (None, false);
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
