//! A worker: it takes part in the queries that it is given, within its threads and its memory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use streambus_runtime::{Stopper, lock, stop_pair};
use streambus_settings::units::bytes;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::board::Board;
use crate::child::{Suspect, Trail};
use crate::connector::Connector;
use crate::definition::Definition;
use crate::error::Result;
use crate::reports::Totals;
use crate::runner::{self, QueryRun};
use crate::slices::SlicedThread;

/// How often a worker adds up the state of its tasks.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A task commits early with an output between these, depending on how many tasks there are.
const OUTPUT_BYTES: [usize; 2] = [128 << 10, 4 << 20];
/// With its input and its producer's batches, a task holds this many times its output.
const BUFFERS_A_TASK: usize = 4;
/// The tasks of one query that restore at a time. Each holds a few fetches of 4 MiB.
const RESTORING_MAX: usize = 4;

pub(crate) struct WorkerConfig {
    /// What `query describe` calls it.
    pub(crate) name: String,
    pub(crate) threads: usize,
    /// For all its tasks together.
    pub(crate) state_bytes_max: u64,
    /// The setting or flag of that limit.
    pub(crate) limit_name: &'static str,
    /// For the input and the output of all its tasks.
    pub(crate) buffer_bytes: usize,
}

/// What the tasks have done since the last look.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) records: Totals,
    pub(crate) commits: u64,
    pub(crate) restarts: u64,
    pub(crate) pauses: u64,
}

/// The result of a look, for the node's metrics.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(crate) counts: Counts,
    /// By phase.
    pub(crate) tasks: [usize; 3],
    pub(crate) state_bytes: u64,
    /// The query that takes most memory with its buffers, of the tenant that does.
    pub(crate) largest: Option<Suspect>,
}

/// What the tasks of a worker share.
pub(crate) struct Workshop {
    pub(crate) name: String,
    pub(crate) is_external: bool,
    pub(crate) tasks: AtomicUsize,
    counts: Mutex<Counts>,
    threads: Vec<SlicedThread>,
    turn: AtomicUsize,
    buffer_bytes: usize,
}

impl Workshop {
    fn open(config: &WorkerConfig, trail: Option<&Arc<Trail>>) -> Result<Workshop> {
        let start = |number| SlicedThread::start(&format!("query-{number}"), trail.cloned());
        Ok(Workshop {
            name: config.name.clone(),
            // Only a node's SQL process leaves a trail.
            is_external: trail.is_none(),
            tasks: AtomicUsize::new(0),
            counts: Mutex::default(),
            threads: (0..config.threads).map(start).collect::<Result<_>>()?,
            turn: AtomicUsize::new(0),
            buffer_bytes: config.buffer_bytes,
        })
    }

    /// The thread for the next task.
    pub(crate) fn thread(&self) -> &SlicedThread {
        &self.threads[self.turn.fetch_add(1, Ordering::Relaxed) % self.threads.len()]
    }

    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.counts)
    }

    /// With this much output, a task commits before its interval ends.
    pub(crate) fn output_bytes_max(&self) -> usize {
        let share = self.buffer_bytes / self.tasks.load(Ordering::Relaxed).max(1);
        (share / BUFFERS_A_TASK).clamp(OUTPUT_BYTES[0], OUTPUT_BYTES[1])
    }
}

struct JoinedQuery {
    query: Arc<Definition>,
    board: Arc<Board>,
    ended: JoinHandle<()>,
    _stopper: Stopper,
}

pub(crate) struct Worker {
    config: WorkerConfig,
    trail: Option<Arc<Trail>>,
    /// Opened for the first query.
    workshop: Option<Arc<Workshop>>,
    /// By id and revision.
    joined: BTreeMap<(String, u64), JoinedQuery>,
}

impl Worker {
    pub(crate) fn new(config: WorkerConfig, trail: Option<Arc<Trail>>) -> Worker {
        assert!(config.threads > 0, "tasks need a thread");
        Worker {
            config,
            trail,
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
    ) -> Figures {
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
        self.look()
    }

    fn join(&mut self, query: &Arc<Definition>, connector: Connector) -> Result<JoinedQuery> {
        let workshop = match &self.workshop {
            Some(workshop) => Arc::clone(workshop),
            None => Arc::new(Workshop::open(&self.config, self.trail.as_ref())?),
        };
        self.workshop = Some(Arc::clone(&workshop));
        let board = Arc::<Board>::default();
        let (stopper, stop) = stop_pair();
        let run = QueryRun {
            query: Arc::clone(query),
            connector,
            workshop,
            board: Arc::clone(&board),
            restoring: Semaphore::new(RESTORING_MAX),
        };
        Ok(JoinedQuery {
            query: Arc::clone(query),
            board,
            ended: tokio::spawn(runner::run(run, stop)),
            _stopper: stopper,
        })
    }

    /// Above the worker's limit of state, pauses the largest query of the tenant with the most.
    fn look(&self) -> Figures {
        let mut figures = Figures::default();
        let Some(workshop) = &self.workshop else {
            return figures;
        };
        figures.counts = std::mem::take(&mut workshop.counts());
        let mut states = Vec::new();
        let mut memories = Vec::new();
        for joined in self.joined.values() {
            let postings = joined.board.lock();
            let mut size = 0;
            for task in postings.tasks.values() {
                figures.tasks[task.counted_phase() as usize] += 1;
                size += task.status.state_bytes;
            }
            // A query that is about to pause frees its memory already.
            if postings.halt.is_none() {
                let tenant = joined.query.owner.tenant.as_deref();
                let buffers = postings.tasks.len() * BUFFERS_A_TASK * workshop.output_bytes_max();
                figures.state_bytes += size;
                states.push((tenant, size, joined));
                memories.push((tenant, size + buffers as u64, joined));
            }
        }
        figures.largest = largest(&memories).map(|(_, it)| Suspect::tasks_of(&it.query));
        let WorkerConfig {
            name,
            state_bytes_max,
            limit_name,
            ..
        } = &self.config;
        if figures.state_bytes > *state_bytes_max
            && let Some((size, joined)) = largest(&states)
        {
            joined.board.halt(format!(
                "the state of all queries on {name} passed {limit_name}, which is {}, and this one had {}, the most in the tenant that had the most; raise that limit, or add a worker",
                bytes(*state_bytes_max),
                bytes(size),
            ));
        }
        figures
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

/// Of tenants, sizes and queries: the largest query of the tenant with the largest sum. A tenant
/// cannot use small queries to push out the one large query of another tenant.
fn largest<T: Copy>(all: &[(Option<&str>, u64, T)]) -> Option<(u64, T)> {
    let mut sums = BTreeMap::<_, u64>::new();
    for (tenant, size, _) in all {
        *sums.entry(tenant).or_default() += size;
    }
    let found = all
        .iter()
        .max_by_key(|(tenant, size, _)| (sums[tenant], *size));
    found.map(|(_, size, query)| (*size, *query))
}
