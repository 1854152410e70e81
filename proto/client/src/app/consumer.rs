//! A consumer that is a stream of records. It fetches and stays in its group in the background.

mod cursor;
mod group;
mod inbox;
mod options;
mod state;
mod taker;
mod task;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use tokio::sync::{Notify, oneshot};

use super::record::ConsumedRecord;
use super::{Cluster, stopped};
use crate::consumer::{Bookmark, Consumer, Start, Truncation};
use crate::engine::group::Bookmarks;
use crate::engine::{Network, lock};
use crate::error::ClientError;
use crate::member::{GroupMetadata, Member, MemberConfig, Subscription};
use crate::partition::TopicPartition;
use crate::transactional::TransactionError;
use cursor::{ReadCursor, TakenPositions};
use group::{CommitCall, GroupPart, LAST_COMMIT_MS, fenced};
use inbox::Inbox;
pub use options::ConsumerOptions;
use options::Source;
use state::Reading;
use taker::Taker;
use task::ConsumerTask;

/// What has happened to a consumer besides records.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// It reads these partitions from now on.
    Assigned(Vec<TopicPartition>),
    /// It has handed these over to other members.
    Revoked(Vec<TopicPartition>),
    /// The group went on without it. Others may read its last records again.
    Lost(Vec<TopicPartition>),
    /// A log has lost records that were fetched. Those that replace them follow.
    Truncated(Truncation),
    /// This offset is not in the log. The consumer goes on as its `reset` says.
    Reset(TopicPartition, Offset),
    /// This topic does not exist. The consumer waits for it.
    MissingTopic(Arc<str>),
    /// The group wants these partitions back, and no further record of them comes. Commit what you
    /// have finished: they go to other members with your next call for a record or an item. Only a
    /// caller of [`StreamConsumer::next_item`] gets this.
    Revoking(Vec<TopicPartition>),
    /// All records of a partition that the last fetch knew of are returned, up to this offset. Only
    /// [`StreamConsumer::next_item`] returns this.
    End(TopicPartition, Offset),
}

/// What [`StreamConsumer::next_item`] returns.
#[derive(Debug, Clone)]
pub enum ConsumerItem {
    /// The next record.
    Record(ConsumedRecord),
    /// Something else has happened.
    Event(ConsumerEvent),
}

/// What the handle and the task of one consumer share. Lock `reading` before `inbox`.
#[derive(Debug)]
struct ConsumerHub {
    network: Network,
    options: ConsumerOptions,
    ahead_bytes_max: usize,
    reading: Mutex<Reading>,
    inbox: Mutex<Inbox>,
    /// The inbox may have events.
    has_events: AtomicBool,
    /// Wakes the task.
    wake: Notify,
    /// How often the application has asked for a record.
    polls: AtomicU64,
    /// Whether it has asked for events too, the last time.
    has_hook: AtomicBool,
    /// How many events `Revoking` it has finished.
    released: AtomicU64,
}

impl ConsumerHub {
    fn report(&self, error: ClientError) {
        tracing::warn!(%error, "a consumer cannot go on with all partitions");
        lock(&self.inbox).push(Err(error));
    }

    fn tell(&self, event: ConsumerEvent) {
        match &event {
            ConsumerEvent::Lost(_) | ConsumerEvent::Truncated(_) | ConsumerEvent::Reset(..) => {
                tracing::warn!(?event, "a consumer may skip or repeat records");
            }
            _ => tracing::info!(?event, "a consumer's partitions change"),
        }
        let mut inbox = lock(&self.inbox);
        self.has_events.store(true, Relaxed);
        inbox.tell(event);
    }
}

/// The positions of a consumer that a transaction commits.
#[derive(Debug)]
pub(super) struct TransactionPositions {
    hub: Arc<ConsumerHub>,
    /// The member at the time when it had these partitions.
    member: Option<GroupMetadata>,
    taken: TakenPositions,
}

impl TransactionPositions {
    pub(super) fn to_commit(&self) -> Option<(GroupMetadata, Bookmarks)> {
        let member = self
            .member
            .clone()
            .filter(|_| !self.taken.places.is_empty());
        Some((member?, self.taken.bookmarks()))
    }

    pub(super) fn note_commit(&self) {
        lock(&self.hub.reading).note_commit(&self.taken, true);
    }
}

/// The records of some partitions, each partition in order. The stream never ends.
///
/// It commits only records that it has returned. If you ask for no record within
/// `max.poll.interval.ms`, it leaves its group, and joins again with your next call. When it is
/// dropped, it leaves in the background.
#[derive(Debug)]
pub struct StreamConsumer {
    hub: Arc<ConsumerHub>,
    taker: Taker,
}

impl Cluster {
    /// A consumer. It begins to fetch at once.
    ///
    /// # Errors
    /// [`ClientError::Group`] if its pattern is invalid.
    pub fn consumer(&self, options: ConsumerOptions) -> Result<StreamConsumer, ClientError> {
        let network = self.network();
        let member = match &options.source {
            Source::Group(config) => Some(Member::new(config.clone(), network.transport.random())?),
            Source::Topics(_) | Source::Partitions(_) => None,
        };
        let mut reading = Reading::new(
            Consumer::new(options.reading),
            member.as_ref().map(Member::metadata),
        );
        if let Source::Partitions(starts) = &options.source {
            for (partition, start) in starts {
                reading.place(partition, Err(*start));
            }
        }
        for (partition, bookmark) in &options.bookmarks {
            reading.place(partition, Ok(bookmark.clone()));
        }
        let hub = Arc::new(ConsumerHub {
            network,
            ahead_bytes_max: options.ahead_bytes_max.max(1),
            options,
            reading: Mutex::new(reading),
            inbox: Mutex::default(),
            has_events: AtomicBool::new(false),
            wake: Notify::new(),
            polls: AtomicU64::new(0),
            has_hook: AtomicBool::new(false),
            released: AtomicU64::new(0),
        });
        let group = member.map(|member| GroupPart::new(Arc::clone(&hub), member));
        (self.spawn)(Box::pin(ConsumerTask::new(Arc::clone(&hub), group).run()));
        let taker = Taker::new(hub.options.is_manual());
        Ok(StreamConsumer { hub, taker })
    }
}

impl StreamConsumer {
    /// The next record. Dropping the future loses none, so it is safe in `select!`.
    ///
    /// # Errors
    /// [`ClientError::Refused`] or [`ClientError::Group`] if a right is missing, and
    /// [`ClientError::Consume`] if a partition cannot be read on. You may go on: the error returns
    /// while its cause lasts. A broker that is away is no error.
    pub fn recv(&mut self) -> impl Future<Output = Result<ConsumedRecord, ClientError>> + '_ {
        std::future::poll_fn(|cx| self.poll_recv(cx))
    }

    /// As [`StreamConsumer::recv`], with the events between the records. A rebalance then waits for
    /// your reaction to [`ConsumerEvent::Revoking`], and not for your commits.
    ///
    /// # Errors
    /// As [`StreamConsumer::recv`].
    pub fn next_item(&mut self) -> impl Future<Output = Result<ConsumerItem, ClientError>> + '_ {
        std::future::poll_fn(|cx| self.taker.take(&self.hub, Some(cx.waker()), true))
    }

    /// The next record, if one is here. It waits for no other task, allocates nothing, and needs
    /// no runtime on its thread.
    ///
    /// # Errors
    /// As [`StreamConsumer::recv`].
    pub fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, ClientError> {
        match self.taker.take_record(&self.hub, None) {
            Poll::Ready(taken) => taken.map(Some),
            Poll::Pending => Ok(None),
        }
    }

    fn poll_recv(&mut self, cx: &Context<'_>) -> Poll<Result<ConsumedRecord, ClientError>> {
        self.taker.take_record(&self.hub, Some(cx.waker()))
    }

    /// Commits all records that it has returned, and waits for the coordinator.
    ///
    /// # Errors
    /// [`ClientError::Group`], with `Fenced` if another member may read some of them again.
    /// [`ClientError::Refused`] if it is in no group, or after the client's patience: with
    /// `REQUEST_TIMED_OUT` the offsets may be stored, and with `COORDINATOR_NOT_AVAILABLE` they are
    /// not.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let is_manual = self.hub.options.is_manual();
        let committed = self.call(|reading| {
            let positions = reading.positions(ReadCursor::taken);
            if !is_manual {
                positions.settle();
            }
            Ok(positions)
        });
        committed.await?;
        let mut reading = lock(&self.hub.reading);
        let has_lost = std::mem::take(&mut reading.has_lost_records);
        self.check_last_record(&mut reading)?;
        if has_lost { Err(fenced()) } else { Ok(()) }
    }

    /// Fails once if the last record's partition has gone before an automatic commit could cover
    /// it.
    fn check_last_record(&self, reading: &mut Reading) -> Result<(), ClientError> {
        let is_lost = reading.lost_at_poll.take() == Some(self.hub.polls.load(Relaxed));
        if is_lost && !self.hub.options.is_manual() {
            Err(fenced())
        } else {
            Ok(())
        }
    }

    /// Commits these positions, such as [those behind records](ConsumedRecord::bookmark) that other
    /// tasks have finished. A rewind then goes there. It needs `commit_every: None`.
    ///
    /// # Errors
    /// As [`StreamConsumer::commit`]. If it does not read one of the partitions now, it commits
    /// nothing, and fails with `Fenced`.
    pub async fn commit_bookmarks(
        &mut self,
        bookmarks: BTreeMap<TopicPartition, Bookmark>,
    ) -> Result<(), ClientError> {
        let refuse = |why| {
            Err(ClientError::refused(
                "commit",
                ErrorCode::InvalidRequest,
                why,
            ))
        };
        if self.hub.options.commit_every.is_some() {
            return refuse(
                "automatic commits would replace it; set `commit_every` to `None`".to_owned(),
            );
        }
        if let Some((partition, at)) = bookmarks.iter().find(|(_, at)| at.offset().0 < 0) {
            return refuse(format!("offset {} of {partition} is negative", at.offset()));
        }
        self.call(|reading| reading.chosen(bookmarks).ok_or_else(fenced))
            .await
    }

    async fn call(
        &self,
        positions: impl FnOnce(&Reading) -> Result<TakenPositions, ClientError>,
    ) -> Result<(), ClientError> {
        let (reply, answer) = oneshot::channel();
        {
            let mut reading = lock(&self.hub.reading);
            if reading.member.is_none() {
                let why = "this consumer is in no group; store its bookmarks yourself";
                return Err(ClientError::refused(
                    "commit",
                    ErrorCode::InvalidGroupId,
                    why,
                ));
            }
            let positions = positions(&reading)?;
            let deadline_ms = self.hub.network.deadline_ms();
            reading.call = (!reading.has_stopped).then_some(CommitCall {
                positions,
                reply,
                deadline_ms,
            });
        }
        self.hub.wake.notify_one();
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    pub(super) fn positions_for_transaction(
        &self,
    ) -> Result<TransactionPositions, TransactionError> {
        if !self.hub.options.is_manual() {
            let why = "a transaction needs a consumer in a group, with `commit_every: None`";
            return Err(TransactionError::WrongState(why));
        }
        let reading = lock(&self.hub.reading);
        if reading.has_lost_records {
            return Err(TransactionError::Abortable(ErrorCode::UnknownMemberId));
        }
        let mut taken = reading.positions(ReadCursor::taken);
        let mut obsolete = taken
            .places
            .extract_if(.., |it, (_, at)| at.is_obsolete(it, &reading.router));
        if obsolete.any(|(partition, _)| !reading.partitions[&partition].is_settled()) {
            return Err(TransactionError::Abortable(ErrorCode::UnknownTopicId));
        }
        drop(obsolete);
        let hub = Arc::clone(&self.hub);
        let member = reading.member.clone();
        Ok(TransactionPositions { hub, member, taken })
    }

    /// Goes back to the last commit, as after an aborted transaction. Without one, it goes to where
    /// reading began. A seek moves neither. With automatic commits or without a group, it returns
    /// only the last record again.
    pub fn rewind(&mut self) {
        let reading = &mut *lock(&self.hub.reading);
        reading.has_lost_records = false;
        for partition in reading.own() {
            if reading.rewind(&partition, self.hub.options.is_manual()) {
                self.taker.discard(&self.hub, &partition);
            }
        }
    }

    /// Reads other topics. In a group, the partitions change with the rebalance that follows.
    ///
    /// # Errors
    /// [`ClientError::Group`] if a classic group's pattern is invalid. [`ClientError::Refused`] for
    /// a pattern without a group, and for a consumer of single partitions.
    pub fn subscribe(&mut self, subscription: Subscription) -> Result<(), ClientError> {
        let reading = &mut *lock(&self.hub.reading);
        match (&self.hub.options.source, &subscription) {
            (Source::Group(config), _) => {
                let subscription = subscription.clone();
                Member::new(
                    MemberConfig {
                        subscription,
                        ..config.clone()
                    },
                    0,
                )?;
            }
            (Source::Topics(_), Subscription::Topics(names)) => {
                let mut gone = reading.own();
                gone.retain(|it| !names.iter().any(|name| **name == *it.topic));
                reading.remove(&gone);
            }
            _ => {
                let why = "without a group, only a consumer of `of_topics` can subscribe, by names";
                return Err(ClientError::refused(
                    "subscription",
                    ErrorCode::InvalidRequest,
                    why,
                ));
            }
        }
        reading.subscription = Some(subscription);
        self.hub.wake.notify_one();
        Ok(())
    }

    /// Moves to another place in a partition that it reads. Returns whether it does.
    pub fn seek(&mut self, partition: &TopicPartition, start: Start) -> bool {
        self.reposition(partition, Err(start))
    }

    /// As [`StreamConsumer::seek`], to a position with its leader epoch.
    pub fn seek_to(&mut self, partition: &TopicPartition, bookmark: Bookmark) -> bool {
        self.reposition(partition, Ok(bookmark))
    }

    fn reposition(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) -> bool {
        let mut reading = lock(&self.hub.reading);
        let is_own = reading
            .partitions
            .get(partition)
            .is_some_and(|own| !own.is_leaving);
        if is_own {
            self.taker.discard(&self.hub, partition);
            reading.seek(partition, at);
        }
        is_own
    }

    /// Returns no more records of a partition until it is resumed, also after a rebalance. The
    /// group leaves it here.
    pub fn pause(&mut self, partition: &TopicPartition) {
        let mut reading = lock(&self.hub.reading);
        reading.paused.insert(partition.clone());
        reading.pause_or_resume(partition);
        self.taker.discard(&self.hub, partition);
        reading.refetch(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        let mut reading = lock(&self.hub.reading);
        reading.paused.remove(partition);
        reading.pause_or_resume(partition);
        self.hub.wake.notify_one();
    }

    /// The partitions that are paused, also those that other members read now.
    pub fn paused(&self) -> Vec<TopicPartition> {
        lock(&self.hub.reading).paused.iter().cloned().collect()
    }

    /// The partitions that it reads now.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        lock(&self.hub.reading).own()
    }

    /// The positions behind the records that it has returned.
    pub fn bookmarks(&self) -> BTreeMap<TopicPartition, Bookmark> {
        lock(&self.hub.reading)
            .positions(ReadCursor::taken)
            .bookmarks()
    }

    /// The offsets between those positions and the ends that the last fetches have seen.
    pub fn lags(&self) -> BTreeMap<TopicPartition, i64> {
        let reading = lock(&self.hub.reading);
        let lags = reading.partitions.iter().filter_map(|(partition, own)| {
            let lag = own.end?.0 - own.cursor.as_ref()?.taken().0;
            Some((partition.clone(), lag.max(0)))
        });
        lags.inserted()
    }

    /// Why records may be missing now, such as a broker that is away. `None`: the partitions are
    /// only quiet. It takes a second longer than `fetch.wait_ms_max` to notice a frozen broker.
    pub fn trouble(&self) -> Option<String> {
        lock(&self.hub.reading).trouble.clone()
    }

    /// Takes the last 1,000 events, the oldest first.
    pub fn take_events(&mut self) -> Vec<ConsumerEvent> {
        self.taker.take_events(&self.hub)
    }

    /// Leaves the group. With automatic commits, it first commits all records that it has returned.
    ///
    /// # Errors
    /// As [`StreamConsumer::commit`]. Both steps together end within the client's patience.
    pub async fn close(self) -> Result<(), ClientError> {
        let (reply, answer) = oneshot::channel();
        {
            let mut reading = lock(&self.hub.reading);
            if !self.hub.options.is_manual() {
                reading.positions(ReadCursor::taken).settle();
            }
            let closing = (self.hub.network.deadline_ms(), Some(reply));
            reading.closing = (!reading.has_stopped).then_some(closing);
        }
        self.hub.wake.notify_one();
        answer.await.unwrap_or_else(|_| Err(stopped()))?;
        self.check_last_record(&mut lock(&self.hub.reading))
    }
}

impl Drop for StreamConsumer {
    fn drop(&mut self) {
        let deadline_ms = self.hub.network.now_ms() + LAST_COMMIT_MS;
        lock(&self.hub.reading)
            .closing
            .get_or_insert((deadline_ms, None));
        self.hub.wake.notify_one();
    }
}

impl futures_core::Stream for StreamConsumer {
    type Item = Result<ConsumedRecord, ClientError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_recv(cx).map(Some)
    }
}
