//! A worker: it takes part in the queries that it is given, within its threads and its memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use streambus_settings::units::bytes;
use streambus_telemetry::{QueryMetrics, Registry};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::board::Board;
use crate::connector::Connector;
use crate::definition::Definition;
use crate::error::Result;
use crate::runner::{self, QueryRun};
use crate::threads::{RuntimeThread, Stopper, stop_pair};

/// How often a worker adds up the state of its tasks.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);

pub(crate) struct WorkerConfig {
    /// What `query describe` calls it.
    pub(crate) name: String,
    pub(crate) threads: usize,
    /// For all its tasks together.
    pub(crate) state_bytes_max: u64,
    /// The setting or flag of that limit.
    pub(crate) limit_name: &'static str,
}

/// What the tasks of a worker share.
pub(crate) struct Workshop {
    pub(crate) name: String,
    pub(crate) metrics: QueryMetrics,
    threads: Vec<RuntimeThread>,
    turn: AtomicUsize,
}

impl Workshop {
    fn open(config: &WorkerConfig, metrics: &Registry) -> Result<Workshop> {
        let threads = (0..config.threads).map(|number| RuntimeThread::start(&number.to_string()));
        Ok(Workshop {
            name: config.name.clone(),
            metrics: QueryMetrics::new(metrics),
            threads: threads.collect::<Result<_>>()?,
            turn: AtomicUsize::new(0),
        })
    }

    /// The thread for the next task.
    pub(crate) fn thread(&self) -> &Handle {
        &self.threads[self.turn.fetch_add(1, Ordering::Relaxed) % self.threads.len()].handle
    }
}

struct JoinedQuery {
    board: Arc<Board>,
    ended: JoinHandle<()>,
    _stopper: Stopper,
}

pub(crate) struct Worker {
    config: WorkerConfig,
    metrics: Registry,
    /// Opened for the first query.
    workshop: Option<Arc<Workshop>>,
    /// By id and revision.
    joined: BTreeMap<(String, u64), JoinedQuery>,
}

impl Worker {
    pub(crate) fn new(config: WorkerConfig, metrics: &Registry) -> Worker {
        assert!(config.threads > 0, "tasks need a thread");
        Worker {
            config,
            metrics: metrics.clone(),
            workshop: None,
            joined: BTreeMap::new(),
        }
    }

    /// Takes part in these queries unless they are paused, and in no others. Call it every
    /// [`LOOK_EVERY`].
    pub(crate) fn follow<'a>(
        &mut self,
        queries: impl Iterator<Item = &'a Arc<Definition>>,
        connector: impl Fn(&Definition) -> Connector,
    ) {
        let mut before = std::mem::take(&mut self.joined);
        for query in queries.filter(|query| query.paused.is_none()) {
            let key = (query.id.clone(), query.revision);
            let joined = match before.remove(&key) {
                Some(joined) => Ok(joined),
                None => self.join(query, connector(query)),
            };
            match joined {
                Ok(joined) => drop(self.joined.insert(key, joined)),
                Err(error) => tracing::warn!(query = query.name, %error, "a query can't start"),
            }
        }
        self.count_state();
    }

    fn join(&mut self, query: &Arc<Definition>, connector: Connector) -> Result<JoinedQuery> {
        let workshop = match &self.workshop {
            Some(workshop) => Arc::clone(workshop),
            None => Arc::new(Workshop::open(&self.config, &self.metrics)?),
        };
        self.workshop = Some(Arc::clone(&workshop));
        let (board, (stopper, stop)) = (Arc::<Board>::default(), stop_pair());
        let run = QueryRun {
            query: Arc::clone(query),
            connector,
            workshop,
            board: Arc::clone(&board),
        };
        Ok(JoinedQuery {
            board,
            ended: tokio::spawn(runner::run(run, stop)),
            _stopper: stopper,
        })
    }

    /// Updates the metrics. Above the worker's limit, the query with the most state pauses.
    fn count_state(&self) {
        let Some(workshop) = &self.workshop else {
            return;
        };
        let (mut phases, mut sizes) = ([0; 3], Vec::new());
        for joined in self.joined.values() {
            let (postings, mut size) = (joined.board.lock(), 0);
            for task in postings.tasks.values() {
                phases[task.phase as usize] += 1;
                size += task.status.state_bytes;
            }
            // A query that is about to pause frees its memory already.
            if postings.halt.is_none() {
                sizes.push((size, &joined.board));
            }
        }
        let total = sizes.iter().map(|(size, _)| size).sum();
        workshop.metrics.set_tasks(phases, total);
        let WorkerConfig {
            name,
            state_bytes_max,
            limit_name,
            ..
        } = &self.config;
        if total > *state_bytes_max
            && let Some((size, board)) = sizes.iter().max_by_key(|(size, _)| size)
        {
            board.halt(format!(
                "the state of all queries on {name} passed {limit_name}, which is {}, and this one had the most, {}; raise that limit, or add a worker",
                bytes(*state_bytes_max),
                bytes(*size),
            ));
        }
    }

    /// Commits what the tasks have done, and leaves the groups.
    pub(crate) async fn stop(self) {
        let ended: Vec<_> = self
            .joined
            .into_values()
            .map(|joined| joined.ended)
            .collect();
        for one in ended {
            let _ = one.await;
        }
    }
}
