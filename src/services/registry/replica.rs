//! A node's copy of the state, and how it follows the log.
//!
//! Three parties bring records: a task that waits for new ones, a request that must see the latest,
//! and the writer. Whoever comes first applies a record, and the others skip it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use streambus_client::driver::InProcess;
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_telemetry::SchemaMetrics;
use tokio::sync::{Mutex, Notify, RwLock};
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::{Code, RegistryError, Result};
use crate::state::State;
use crate::topic::{Chunk, Position, TOPIC, TopicClient, WAIT_MS, code_of};

/// The pause after a failed request, while somebody waits.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The same while nobody waits.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(500);
/// For this long after a fetch that reached the end of the log was sent, a node answers for known
/// ids without another. A hard delete is acknowledged this much later, so no node answers after it.
pub(crate) const LEASE: Duration = Duration::from_millis(50);
/// The most unreadable records that are logged in one reading of the log.
const WARNINGS_MAX: usize = 10;

/// The state after all records before a position.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) state: State,
    pub(crate) position: Position,
    /// Whether it has reached the end of the log once. Before, it may have what was deleted long
    /// ago.
    pub(crate) is_loaded: bool,
    skipped: usize,
}

/// The client of requests that must see the latest state. Those that wait together share a fetch.
struct Catcher {
    client: TopicClient,
    /// Requests with a lower ticket arrived before the last successful fetch was sent.
    served: u64,
}

pub(crate) struct Replica {
    pub(crate) snapshot: RwLock<Snapshot>,
    pub(crate) metrics: Arc<SchemaMetrics>,
    /// Whether the metrics show its size: only that of the default tenant.
    shows_size: bool,
    /// Grows when a version is deleted or the state is dropped. The cores read it.
    pub(crate) deletions: Arc<AtomicU64>,
    catcher: Mutex<Catcher>,
    tickets: AtomicU64,
    lease_end: std::sync::Mutex<Instant>,
    /// Wakes the task that follows the log.
    topic_found: Notify,
}

/// The error of a request whose time is over. `last` is its last failure.
pub(crate) fn late(last: Option<&ClientError>, consequence: &str) -> RegistryError {
    let why = last.map_or_else(|| "no answer in time".to_owned(), ToString::to_string);
    Code::Timeout.because(format!(
        "The topic {TOPIC} is not available ({why}){consequence}; try again, and see `streambus cluster health`"
    ))
}

impl Replica {
    pub(crate) fn new(
        transport: InProcess,
        (metrics, shows_size): (Arc<SchemaMetrics>, bool),
        deletions: Arc<AtomicU64>,
    ) -> Replica {
        let client = TopicClient::new(transport);
        Replica {
            snapshot: RwLock::default(),
            metrics,
            shows_size,
            deletions,
            catcher: Mutex::new(Catcher { client, served: 0 }),
            tickets: AtomicU64::new(0),
            lease_end: Instant::now().into(),
            topic_found: Notify::new(),
        }
    }

    pub(crate) async fn position(&self) -> Position {
        self.snapshot.read().await.position
    }

    fn lease_end(&self) -> std::sync::MutexGuard<'_, Instant> {
        self.lease_end
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the state has every record that was committed more than [`LEASE`] ago.
    pub(crate) fn is_recent(&self) -> bool {
        Instant::now() < *self.lease_end()
    }

    /// Returns once the state has every record that was committed before this call. The future
    /// must not be dropped.
    pub(crate) async fn catch_up(&self, deadline: Instant) -> Result<()> {
        let ticket = self.tickets.fetch_add(1, Ordering::SeqCst);
        let mut last = None;
        while Instant::now() < deadline {
            let Ok(mut catcher) = timeout_at(deadline, self.catcher.lock()).await else {
                break;
            };
            if catcher.served > ticket {
                return Ok(());
            }
            let (waiting, sent) = (self.tickets.load(Ordering::SeqCst), Instant::now());
            let reading = async {
                while !self.read_on(&mut catcher.client, 0).await? {}
                Ok(())
            };
            let outcome = timeout_at(deadline, Box::pin(reading)).await;
            if self.position().await.topic != TopicId::ZERO {
                self.topic_found.notify_one();
            }
            match outcome {
                Ok(Ok(())) => {
                    catcher.served = waiting;
                    *self.lease_end() = sent + LEASE;
                    return Ok(());
                }
                Ok(Err(error)) => {
                    last = Some(error);
                    // With the lock, so that many requests make no more attempts than one.
                    sleep(RETRY_PAUSE).await;
                }
                Err(_) => catcher.client.disconnect(),
            }
        }
        Err(late(last.as_ref(), ""))
    }

    /// Keeps the state close to the log, so that deletes reach this node unasked. Sleeps until a
    /// request has found the topic.
    pub(crate) async fn follow(&self, mut client: TopicClient) {
        loop {
            while self.position().await.topic == TopicId::ZERO {
                self.topic_found.notified().await;
            }
            let (before, began) = (self.position().await, Instant::now());
            if let Err(error) = Box::pin(self.read_on(&mut client, WAIT_MS)).await {
                tracing::debug!(%error, "the schema registry cannot read its topic");
                sleep(FOLLOWER_PAUSE).await;
            } else if self.position().await == before {
                // A broker that stops, or lacks memory, answers at once without records.
                sleep(RETRY_PAUSE.saturating_sub(began.elapsed())).await;
            }
        }
    }

    /// Applies one fetch. Returns whether the state has all that was committed when it was sent.
    async fn read_on(&self, client: &mut TopicClient, wait_ms: i32) -> Result<bool, ClientError> {
        let from = self.position().await;
        let topic = client.find(from.topic).await?;
        if topic != from.topic {
            self.begin_again(from, topic, Offset(0)).await;
            return Ok(false);
        }
        if topic == TopicId::ZERO {
            return Ok(true);
        }
        match client.fetch(from, wait_ms).await {
            Ok(chunk) => Ok(self.absorb(from, &chunk).await && chunk.is_last),
            // Records were deleted, or an unclean election has cut the log.
            Err(error) if code_of(&error) == Some(ErrorCode::OffsetOutOfRange) => {
                self.begin_again(from, topic, client.log_start().await?)
                    .await;
                Err(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Drops the state, unless somebody has moved it from `stale` meanwhile.
    async fn begin_again(&self, stale: Position, topic: TopicId, offset: Offset) {
        let mut snapshot = self.snapshot.write().await;
        if snapshot.position != stale {
            return;
        }
        if stale.offset > Offset(0) {
            tracing::warn!(
                "the topic {TOPIC} was deleted or cut; the schema registry reads it again"
            );
        }
        *snapshot = Snapshot {
            position: Position { topic, offset },
            ..Snapshot::default()
        };
        self.deletions.fetch_add(1, Ordering::Release);
        self.show_size(&snapshot.state);
    }

    /// Applies the committed records that follow `from`. Returns whether the state now has them.
    pub(crate) async fn absorb(&self, from: Position, chunk: &Chunk) -> bool {
        let fits = |at: Position| at.topic == from.topic && at.offset >= from.offset;
        {
            // Most fetches bring nothing new, and must not make readers wait.
            let snapshot = self.snapshot.read().await;
            if snapshot.is_loaded && snapshot.position.offset >= chunk.next {
                return fits(snapshot.position);
            }
        }
        let mut snapshot = self.snapshot.write().await;
        if !fits(snapshot.position) {
            return false;
        }
        let (first, deletions) = (snapshot.position.offset, snapshot.state.deletions());
        for (offset, record) in chunk.records.iter().filter(|(offset, _)| *offset >= first) {
            let Err(reason) = snapshot.state.apply(record) else {
                continue;
            };
            self.metrics.skipped.increment(1);
            snapshot.skipped += 1;
            if snapshot.skipped <= WARNINGS_MAX {
                let reason = crate::error::short(&reason);
                tracing::warn!(
                    offset = offset.0,
                    reason,
                    "the schema registry skips a record of {TOPIC}"
                );
            }
        }
        snapshot.position.offset = first.max(chunk.next);
        snapshot.is_loaded |= chunk.is_last;
        let state = &snapshot.state;
        self.deletions
            .fetch_add(state.deletions() - deletions, Ordering::Release);
        self.show_size(state);
        true
    }

    fn show_size(&self, state: &State) {
        if self.shows_size {
            self.metrics
                .set_size(state.subject_count(), state.version_count());
        }
    }
}
