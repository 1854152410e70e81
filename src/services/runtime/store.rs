//! A service's state in a compacted topic with one partition.
//!
//! Each node has a copy. There is no elected writer: a node decides a change on the log up to some
//! [`Position`], and its [`StoreWriter`] appends only there. If another node was faster, it decides
//! again.
//!
//! Three parties bring records: a task that waits for new ones, a request that must see the latest,
//! and the writer. Whoever comes first applies a record, and the others skip it.

mod log;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use streambus_client::driver::Transport;
use streambus_client::error::ClientError;
use streambus_client::retry::{PAUSE_MIN, Retry};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::recovery::InternalTopic;
use tokio::sync::{Mutex, Notify, RwLock, RwLockReadGuard};
use tokio::time::{Instant, sleep, timeout_at};

use crate::lock;
pub use log::TopicShape;
use log::{Chunk, LogClient};
pub use writer::{AppendOutcome, StoreWriter};

/// The pause after a failed request that nobody waits for.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(500);

/// What the records of a topic mean. Readers wait while these methods run.
pub trait StateRules: Send + Sync + 'static {
    /// The topic. Its declaration says whether backups and mirrors carry it.
    const TOPIC: InternalTopic;
    /// The name that brokers know the store's clients by.
    const CLIENT_ID: &'static str;
    /// The default is the state of an empty topic.
    type State: Default + Send + Sync;

    /// Applies the next committed records.
    fn apply(&self, state: &mut Self::State, records: &[(Offset, StoredRecord)]);

    /// The state is empty again, because the topic is new, gone or cut.
    fn cleared(&self) {}

    /// The state has been loaded, or has changed since.
    fn publish(&self, _state: &Self::State) {}
}

/// A record as the topic has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRecord {
    /// What it is about.
    pub key: Vec<u8>,
    /// `None` removes the key.
    pub value: Option<Vec<u8>>,
}

/// A place in the log. A topic that is deleted and created again has another id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// Zero if there is no topic.
    pub topic: TopicId,
    /// The next offset.
    pub offset: Offset,
}

/// The state after all records before a position.
#[derive(Debug, Default)]
pub struct Snapshot<S> {
    /// What the records amount to.
    pub state: S,
    /// Where they end.
    pub position: Position,
    /// Whether it has reached the end of the log once. Until then, it may have what was deleted
    /// long ago.
    pub is_loaded: bool,
}

/// Why the topic was not read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Nothing was changed; try again. Has the last failure, if there was one.
    #[error("{}", .0.as_ref().map_or("no answer in time".to_owned(), ToString::to_string))]
    Unavailable(Option<ClientError>),
    /// The change may or may not take effect.
    #[error(transparent)]
    InDoubt(ClientError),
    /// Nothing was changed, and another attempt would fail too.
    #[error(transparent)]
    Refused(ClientError),
}

/// The client of requests that must see the latest state. Those that wait together share a read.
struct SharedReader {
    client: LogClient,
    /// Requests with a lower ticket arrived before the last successful read began.
    served: u64,
}

/// A node's copy of the state in a topic. It connects at its first use.
pub struct Store<R: StateRules> {
    rules: R,
    transport: Arc<dyn Transport>,
    snapshot: RwLock<Snapshot<R::State>>,
    reader: Mutex<SharedReader>,
    tickets: AtomicU64,
    /// The state has every record that was committed before this time.
    current_at: std::sync::Mutex<Option<Instant>>,
    /// Wakes the task that follows the log.
    topic_found: Notify,
}

impl<R: StateRules> Store<R> {
    /// An empty copy. `transport` reaches this node in process, as the service.
    pub fn new(rules: R, transport: Arc<dyn Transport>) -> Self {
        let client = LogClient::new::<R>(&transport, Duration::ZERO);
        Store {
            rules,
            transport,
            snapshot: RwLock::default(),
            reader: Mutex::new(SharedReader { client, served: 0 }),
            tickets: AtomicU64::new(0),
            current_at: std::sync::Mutex::default(),
            topic_found: Notify::new(),
        }
    }

    /// The state as it is now. No record is applied while the guard lives.
    pub async fn read(&self) -> RwLockReadGuard<'_, Snapshot<R::State>> {
        self.snapshot.read().await
    }

    /// As [`Store::read`], on a thread that runs no futures.
    pub fn blocking_read(&self) -> RwLockReadGuard<'_, Snapshot<R::State>> {
        self.snapshot.blocking_read()
    }

    /// Where the state ends now.
    pub async fn position(&self) -> Position {
        self.read().await.position
    }

    /// Whether the state has every record that was committed longer than `age` ago.
    pub fn is_newer_than(&self, age: Duration) -> bool {
        lock(&self.current_at).is_some_and(|at| at.elapsed() < age)
    }

    /// Returns once the state has every record that was committed before this call.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`].
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), StoreError> {
        let ticket = self.tickets.fetch_add(1, Ordering::SeqCst);
        let retry = Retry::until(deadline.into_std());
        let mut last = None;
        while Instant::now() < deadline {
            let Ok(mut reader) = timeout_at(deadline, self.reader.lock()).await else {
                break;
            };
            if reader.served > ticket {
                return Ok(());
            }
            let waiting = self.tickets.load(Ordering::SeqCst);
            let began = Instant::now();
            let outcome =
                timeout_at(deadline, Box::pin(self.read_to_end(&mut reader.client))).await;
            if self.position().await.topic != TopicId::ZERO {
                self.topic_found.notify_one();
            }
            match outcome {
                Ok(Ok(true)) => {
                    reader.served = waiting;
                    *lock(&self.current_at) = Some(began);
                    return Ok(());
                }
                Ok(Ok(false)) => {}
                Ok(Err(error)) => {
                    let Some(pause) = retry.pause_after(last.insert(error)) else {
                        break;
                    };
                    // With the lock, so that many requests make no more attempts than one.
                    sleep(pause).await;
                }
                Err(_) => reader.client.disconnect(),
            }
        }
        Err(StoreError::Unavailable(last))
    }

    /// Keeps the state close to the log, with fetches that each wait this long. That is also how
    /// long a silent leader goes unnoticed. Sleeps until [`Store::catch_up`] has found the topic,
    /// and never returns.
    pub async fn follow(&self, wait: Duration) {
        let mut client = LogClient::new::<R>(&self.transport, wait);
        loop {
            while self.position().await.topic == TopicId::ZERO {
                self.topic_found.notified().await;
            }
            let before = self.position().await;
            let began = Instant::now();
            if let Err(error) = Box::pin(self.follow_once(&mut client, wait)).await {
                tracing::debug!(topic = R::TOPIC.name(), %error, "a service cannot read its state");
                sleep(FOLLOWER_PAUSE).await;
            } else if self.position().await == before {
                // A broker that stops, or lacks memory, answers at once without records.
                sleep(PAUSE_MIN.saturating_sub(began.elapsed())).await;
            }
        }
    }

    async fn follow_once(&self, client: &mut LogClient, wait: Duration) -> Result<(), ClientError> {
        let from = self.find(client).await?;
        if from.topic == TopicId::ZERO || !self.read().await.is_loaded {
            return self.read_to_end(client).await.map(drop);
        }
        self.read_on(client, from, wait).await.map(drop)
    }

    /// Returns `false` if the state was cleared meanwhile, so that the read must begin again.
    async fn read_to_end(&self, client: &mut LogClient) -> Result<bool, ClientError> {
        let mut from = self.find(client).await?;
        if from.topic == TopicId::ZERO {
            return Ok(self.set_loaded(from).await);
        }
        let mut end = client.end().await?;
        // One fetch even at the end: only a fetch names the topic's id, and notices a cut log.
        while let Some(chunk) = self.read_on(client, from, Duration::ZERO).await? {
            end = end.max(chunk.replaced_before);
            if chunk.next >= end {
                from.offset = chunk.next;
                return Ok(self.set_loaded(from).await);
            }
            if chunk.next == from.offset {
                let why = format!("its leader hands out nothing from offset {} on", chunk.next);
                return Err(ClientError::refused(
                    R::TOPIC.name(),
                    ErrorCode::OffsetNotAvailable,
                    why,
                ));
            }
            from.offset = chunk.next;
        }
        Ok(false)
    }

    /// Where to read on. Clears the state if it is of another topic than the one that exists.
    async fn find(&self, client: &mut LogClient) -> Result<Position, ClientError> {
        let from = self.position().await;
        let topic = client.find(from.topic).await?;
        if topic == from.topic {
            return Ok(from);
        }
        let start = Position {
            topic,
            offset: Offset(0),
        };
        self.clear(from, start).await;
        Ok(start)
    }

    /// Applies one fetch. `None` if the state has been cleared.
    async fn read_on(
        &self,
        client: &mut LogClient,
        from: Position,
        wait: Duration,
    ) -> Result<Option<Chunk>, ClientError> {
        match client.fetch(from, wait).await {
            Ok(chunk) => Ok(self
                .absorb(from, &chunk.records, chunk.next)
                .await
                .then_some(chunk)),
            // Records were deleted, or an unclean election has cut the log.
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                let offset = client.start().await?;
                self.clear(from, Position { offset, ..from }).await;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Drops the state, unless somebody has moved it from `stale` meanwhile.
    async fn clear(&self, stale: Position, position: Position) {
        let mut snapshot = self.snapshot.write().await;
        if snapshot.position != stale {
            return;
        }
        if stale.offset > Offset(0) {
            tracing::warn!(
                "the topic {} was deleted or cut; its service reads it again",
                R::TOPIC.name()
            );
        }
        *snapshot = Snapshot {
            position,
            ..Snapshot::default()
        };
        self.rules.cleared();
    }

    /// Applies the committed records from `from` to `next`. Returns whether the state now has them.
    async fn absorb(
        &self,
        from: Position,
        records: &[(Offset, StoredRecord)],
        next: Offset,
    ) -> bool {
        // Most fetches bring nothing new, and must not make readers wait.
        if self.position().await.has_reached(Position {
            offset: next,
            ..from
        }) {
            return true;
        }
        let mut snapshot = self.snapshot.write().await;
        if !snapshot.position.has_reached(from) {
            return false;
        }
        // A panic in the rules leaves an empty snapshot, and no half-applied record.
        let mut changed = std::mem::take(&mut *snapshot);
        let known = records.partition_point(|(offset, _)| *offset < changed.position.offset);
        self.rules.apply(&mut changed.state, &records[known..]);
        changed.position.offset = changed.position.offset.max(next);
        if changed.is_loaded {
            self.rules.publish(&changed.state);
        }
        *snapshot = changed;
        true
    }

    /// Returns whether the state has reached this end of the log.
    async fn set_loaded(&self, end: Position) -> bool {
        {
            let snapshot = self.read().await;
            if snapshot.is_loaded {
                return snapshot.position.has_reached(end);
            }
        }
        let mut snapshot = self.snapshot.write().await;
        let has_reached = snapshot.position.has_reached(end);
        if has_reached {
            snapshot.is_loaded = true;
            self.rules.publish(&snapshot.state);
        }
        has_reached
    }
}

impl Position {
    fn has_reached(self, other: Position) -> bool {
        self.topic == other.topic && self.offset >= other.offset
    }
}

#[cfg(test)]
mod tests;
