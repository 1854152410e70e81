//! Turns a decided change into committed records.
//!
//! A node makes one change at a time. Between nodes, the partition's leader decides: it appends a
//! batch only at the offset on which the change was decided.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::error::ClientError;
use streambus_client::retry::{PAUSE_MIN, Retry};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use tokio::time::{Instant, sleep};

use super::log::{LogClient, TopicShape};
use super::{Position, StateRules, Store, StoreError, StoredRecord};

/// The pause while the log ends in another node's batch that is not committed yet.
const COMMIT_PAUSE: Duration = Duration::from_millis(1);
/// The node nearest to the leader wins every race. So after writing for a turn, a node pauses for
/// long enough that another one can read, decide and append.
const TURN: Duration = Duration::from_millis(250);
const TURN_PAUSE: Duration = Duration::from_millis(25);

/// What became of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum AppendOutcome {
    /// The log and the store's state have the records.
    Committed,
    /// The log has gone on without them, and the state has followed. Decide again.
    Outdated,
}

/// The changes of one node.
pub struct StoreWriter<R: StateRules> {
    store: Arc<Store<R>>,
    client: LogClient,
    turn_began: Instant,
    last_write: Instant,
}

impl<R: StateRules> StoreWriter<R> {
    /// A writer with connections of its own, so that no read waits for a commit.
    pub fn new(store: Arc<Store<R>>) -> Self {
        StoreWriter {
            client: LogClient::new::<R>(&store.transport, Duration::ZERO),
            store,
            turn_began: Instant::now(),
            last_write: Instant::now(),
        }
    }

    /// Creates the topic unless it exists, and catches up with it.
    ///
    /// # Errors
    /// [`StoreError::Refused`] or [`StoreError::Unavailable`].
    pub async fn prepare(&mut self, deadline: Instant) -> Result<TopicShape, StoreError> {
        let retry = Retry::until(deadline.into_std());
        loop {
            match Box::pin(self.client.ensure_topic()).await {
                Ok(shape) => return self.store.catch_up(deadline).await.map(|()| shape),
                Err(error) if !error.may_pass() => return Err(StoreError::Refused(error)),
                Err(error) => {
                    let pause = retry.pause_after(&error);
                    sleep(pause.ok_or(StoreError::Unavailable(Some(error)))?).await;
                }
            }
        }
    }

    /// Appends records that were decided on the state at `end`, all or none. The topic must exist.
    ///
    /// # Errors
    /// [`StoreError`], at the latest one call after the deadline.
    pub async fn append(
        &mut self,
        end: Position,
        records: &[StoredRecord],
        deadline: Instant,
    ) -> Result<AppendOutcome, StoreError> {
        assert!(!records.is_empty(), "a batch has a record");
        if end.topic == TopicId::ZERO {
            let gone = ClientError::refused(
                R::TOPIC.name(),
                ErrorCode::UnknownTopicOrPartition,
                "it was deleted",
            );
            return Err(StoreError::Unavailable(Some(gone)));
        }
        self.let_others_write().await;
        let outcome = Box::pin(self.commit(end, records, deadline)).await?;
        if outcome == AppendOutcome::Committed {
            self.last_write = Instant::now();
        }
        Ok(outcome)
    }

    async fn let_others_write(&mut self) {
        if self.last_write.elapsed() >= TURN_PAUSE {
            self.turn_began = Instant::now();
        } else if self.turn_began.elapsed() >= TURN {
            sleep(TURN_PAUSE).await;
            self.turn_began = Instant::now();
        }
    }

    /// Tries until some batch is committed at `end`. An append that is sent twice does no harm,
    /// because only one can get the offset.
    async fn commit(
        &mut self,
        end: Position,
        records: &[StoredRecord],
        deadline: Instant,
    ) -> Result<AppendOutcome, StoreError> {
        let retry = Retry::until(deadline.into_std());
        let mut doubt = None;
        while Instant::now() < deadline {
            match self.client.append(end, records).await {
                Ok(()) => {
                    let offsets = (end.offset.0..).map(Offset);
                    let records: Vec<_> = offsets.zip(records.iter().cloned()).collect();
                    let next = records.last().map_or(end.offset, |(last, _)| last.next());
                    self.store.absorb(end, &records, next).await;
                    return Ok(AppendOutcome::Committed);
                }
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {}
                Err(error) if doubt.is_none() && is_refusal(&error) => {
                    return Err(StoreError::Refused(error));
                }
                // Even after an error that lasts, the log shows what became of the batch.
                Err(error) => {
                    sleep(retry.pause_after(doubt.insert(error)).unwrap_or(PAUSE_MIN)).await;
                }
            }
            if let Err(error) = self.store.catch_up(deadline).await {
                return Err(doubt.map_or(error, StoreError::InDoubt));
            }
            let now = self.store.position().await;
            if now == end {
                sleep(COMMIT_PAUSE).await;
            } else if doubt.is_none() || now.topic != end.topic {
                return Ok(AppendOutcome::Outdated);
            } else if let Ok(chunk) = self.client.fetch(end, Duration::ZERO).await
                && chunk.next > end.offset
            {
                // If another node has written the same records, the change is made too.
                let found = chunk.records.iter().map(|(_, record)| record);
                return Ok(if found.take(records.len()).eq(records) {
                    AppendOutcome::Committed
                } else {
                    AppendOutcome::Outdated
                });
            }
        }
        Err(doubt.map_or(StoreError::Unavailable(None), StoreError::InDoubt))
    }
}

/// Whether the leader has not appended the batch, and will not.
fn is_refusal(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Unsupported(_) | ClientError::Refused { .. }
    ) && !error.may_pass()
}
