//! A consumer that is a stream of records. It fetches and stays in its group in the background.

mod cursor;
mod fetcher;
mod group;
mod manager;
mod options;
mod session;
mod state;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinHandle};

use super::record::{Chunk, ConsumedRecord};
use super::{Cluster, lock, stopped, try_lock};
use crate::consumer::{Bookmark, ConsumeError, Consumer, Start, Truncation};
use crate::driver::group_consumer::random;
use crate::error::{ClientError, Refusal};
use crate::member::Member;
use crate::partition::TopicPartition;
use crate::transactional::TransactionError;
use cursor::ReadCursor;
pub(super) use cursor::TakenPositions;
use group::{CommitCall, GroupTask, fenced};
use manager::ConsumerManager;
pub use options::ConsumerOptions;
use options::Source;
use state::{Inbox, Reading, ReadyChunk};

/// After this many records, the other tasks of the thread get a turn.
const POLLS_PER_TURN: u64 = 128;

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
}

/// What the handle and the tasks of one consumer share. Lock `reading` before `inbox`.
#[derive(Debug)]
struct ConsumerHub {
    cluster: Cluster,
    options: ConsumerOptions,
    ahead_bytes_max: usize,
    reading: Mutex<Reading>,
    inbox: Mutex<Inbox>,
    /// The inbox has room again.
    room: Notify,
    /// Wakes the manager.
    manage: Notify,
    /// How often the application has asked for a record.
    polls: AtomicU64,
}

impl ConsumerHub {
    /// As [`ConsumerHub::report`], and a refusal names its partition.
    fn report_for(&self, partition: &TopicPartition, outcome: Result<(), ClientError>) {
        self.report(outcome.map_err(|error| {
            match error {
                ClientError::Consume(ConsumeError::Refused(code)) => Refusal {
                    code,
                    message: None,
                }
                .of(partition.to_string()),
                other => other,
            }
        }));
    }

    fn report(&self, outcome: Result<(), ClientError>) {
        if let Err(error) = outcome {
            lock(&self.inbox).push(Err(error));
        }
    }
}

/// The chunk whose records the application is taking.
#[derive(Debug)]
struct OpenChunk {
    chunk: Arc<Chunk>,
    cursor: Arc<ReadCursor>,
    /// Its epochs, until the cursor has them.
    epochs: Option<Bookmark>,
    end: Offset,
    next: usize,
}

enum Polled {
    Record(ConsumedRecord),
    Failure(ClientError),
    Empty,
    /// A task holds a lock for a moment.
    Busy,
}

#[derive(Debug)]
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

type GroupHandle = (
    mpsc::Sender<CommitCall>,
    JoinHandle<Result<(), ClientError>>,
);

/// The records of some partitions, each partition in order. The stream never ends.
///
/// It commits only records that it has returned. If you ask for no record within
/// `max.poll.interval.ms`, it leaves its group, and joins again with your next call. When it is
/// dropped, it leaves in the background.
#[derive(Debug)]
pub struct StreamConsumer {
    hub: Arc<ConsumerHub>,
    open: Option<OpenChunk>,
    polls: u64,
    is_manual: bool,
    group: Option<GroupHandle>,
    _manager: AbortOnDrop,
}

impl Cluster {
    /// A consumer. It begins to fetch at once.
    ///
    /// # Errors
    /// [`ClientError::Group`] if its pattern is invalid.
    pub fn consumer(&self, options: ConsumerOptions) -> Result<StreamConsumer, ClientError> {
        let member = match &options.source {
            Source::Group(config) => {
                let member = Member::new(config.clone(), random())?;
                Some(member.with_instance_id(options.instance_id.clone()))
            }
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
        let hub = Arc::new(ConsumerHub {
            cluster: self.clone(),
            ahead_bytes_max: options.ahead_bytes_max.max(1),
            options,
            reading: Mutex::new(reading),
            inbox: Mutex::default(),
            room: Notify::new(),
            manage: Notify::new(),
            polls: AtomicU64::new(0),
        });
        let manager = self
            .runtime
            .spawn(ConsumerManager::new(Arc::clone(&hub)).run());
        let group = member.map(|member| {
            let (calls, called) = mpsc::channel(1);
            (
                calls,
                self.runtime
                    .spawn(GroupTask::new(Arc::clone(&hub), member).run(called)),
            )
        });
        Ok(StreamConsumer {
            is_manual: hub.options.is_manual(),
            hub,
            open: None,
            polls: 0,
            group,
            _manager: AbortOnDrop(manager.abort_handle()),
        })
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

    /// The next record, if one is here. It waits for no other task, allocates nothing, and needs
    /// no runtime on its thread.
    ///
    /// # Errors
    /// As [`StreamConsumer::recv`].
    pub fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, ClientError> {
        match self.take(None) {
            Polled::Record(record) => Ok(Some(record)),
            Polled::Failure(error) => Err(error),
            Polled::Empty | Polled::Busy => Ok(None),
        }
    }

    fn poll_recv(&mut self, cx: &Context<'_>) -> Poll<Result<ConsumedRecord, ClientError>> {
        match self.take(Some(cx.waker())) {
            Polled::Record(record) => return Poll::Ready(Ok(record)),
            Polled::Failure(error) => return Poll::Ready(Err(error)),
            Polled::Busy => cx.waker().wake_by_ref(),
            Polled::Empty => {}
        }
        Poll::Pending
    }

    fn take(&mut self, waker: Option<&Waker>) -> Polled {
        self.polls += 1;
        self.hub.polls.store(self.polls, Relaxed);
        // Heartbeats may need this thread, and a full inbox never makes it wait.
        if waker.is_some() && self.polls.is_multiple_of(POLLS_PER_TURN) {
            return Polled::Busy;
        }
        loop {
            if let Some(open) = &mut self.open {
                if !self.is_manual {
                    open.cursor.settle(open.cursor.taken());
                }
                if let Some(polled) = open.take() {
                    return polled;
                }
                self.open = None;
            }
            let Some(mut inbox) = try_lock(&self.hub.inbox) else {
                return Polled::Busy;
            };
            let was_full = inbox.bytes >= self.hub.ahead_bytes_max;
            let item = inbox.pop();
            let has_room = was_full && inbox.bytes < self.hub.ahead_bytes_max;
            let ReadyChunk {
                chunk, cursor, end, ..
            } = match item {
                Some(Ok(ready)) => ready,
                Some(Err(error)) => return Polled::Failure(error),
                None if inbox.has_stopped => return Polled::Failure(stopped()),
                None => {
                    inbox.waker = waker.cloned();
                    return Polled::Empty;
                }
            };
            drop(inbox);
            if has_room {
                self.hub.room.notify_waiters();
            }
            self.open = Some(OpenChunk {
                chunk,
                cursor,
                end: end.offset(),
                epochs: Some(end),
                next: 0,
            });
        }
    }

    /// Commits all records that it has returned, and waits for the coordinator.
    ///
    /// # Errors
    /// [`ClientError::Group`], with `Fenced` if another member may read some of them again.
    /// [`ClientError::Refused`] if it is in no group.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let Some((calls, _)) = &self.group else {
            let why = "this consumer is in no group; store its bookmarks yourself";
            return Err(ClientError::refused(
                "commit",
                ErrorCode::InvalidGroupId,
                why,
            ));
        };
        let began_ms = self.hub.cluster.now_ms();
        let positions = lock(&self.hub.reading).positions(ReadCursor::taken);
        if !self.is_manual {
            positions.settle();
        }
        let (reply, answer) = oneshot::channel();
        let call = CommitCall {
            positions,
            reply,
            began_ms,
        };
        calls.send(call).await.map_err(|_| stopped())?;
        let committed = answer.await.unwrap_or_else(|_| Err(stopped()));
        let has_lost = std::mem::take(&mut lock(&self.hub.reading).has_lost_records);
        committed.and(if has_lost { Err(fenced()) } else { Ok(()) })
    }

    pub(super) fn positions_for_transaction(&self) -> Result<TakenPositions, TransactionError> {
        if !self.is_manual {
            let why = "a transaction needs a consumer in a group, with `commit_every: None`";
            return Err(TransactionError::WrongState(why));
        }
        let reading = lock(&self.hub.reading);
        if reading.has_lost_records {
            return Err(TransactionError::Abortable(ErrorCode::UnknownMemberId));
        }
        Ok(reading.positions(ReadCursor::taken))
    }

    /// Goes back to the last commit, as after an aborted transaction. With automatic commits, it
    /// returns only the last record again.
    pub fn rewind(&mut self) {
        let hub = Arc::clone(&self.hub);
        let reading = &mut *lock(&hub.reading);
        reading.has_lost_records = false;
        for (partition, (cursor, _)) in reading.positions(ReadCursor::taken).places {
            if !cursor.is_settled() {
                cursor.rewind();
                self.discard(&partition);
                reading.refetch(&partition);
            }
        }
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
        let hub = Arc::clone(&self.hub);
        let mut reading = lock(&hub.reading);
        let is_own = reading
            .partitions
            .get(partition)
            .is_some_and(|own| !own.is_leaving);
        if is_own {
            self.discard(partition);
            reading.place(partition, at);
        }
        is_own
    }

    /// Returns no more records of a partition until it is resumed. The group leaves it here.
    pub fn pause(&mut self, partition: &TopicPartition) {
        let hub = Arc::clone(&self.hub);
        let mut reading = lock(&hub.reading);
        reading.hold(partition, |own| own.is_paused = true);
        self.discard(partition);
        reading.refetch(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        lock(&self.hub.reading).hold(partition, |own| own.is_paused = false);
        self.hub.manage.notify_one();
    }

    /// Forgets what was fetched ahead of a partition.
    fn discard(&mut self, partition: &TopicPartition) {
        if let Some(open) = self
            .open
            .as_mut()
            .filter(|it| it.chunk.partition == *partition)
        {
            (open.next, open.epochs) = (open.chunk.len(), None);
        }
        lock(&self.hub.inbox).discard(partition);
        self.hub.room.notify_waiters();
        self.hub.manage.notify_one();
    }

    /// The partitions that it reads now.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        lock(&self.hub.reading).partitions.keys().cloned().collect()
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
        lags.collect()
    }

    /// Why records may be missing now, such as a broker that is away. `None`: the partitions are
    /// only quiet. It takes a second longer than `fetch.wait_ms_max` to notice a frozen broker.
    pub fn trouble(&self) -> Option<String> {
        lock(&self.hub.reading).trouble(self.hub.cluster.now_ms())
    }

    /// Takes the last 1,000 events, the oldest first.
    pub fn take_events(&mut self) -> Vec<ConsumerEvent> {
        lock(&self.hub.reading).events.drain(..).collect()
    }

    /// Leaves the group. With automatic commits, it first commits all records that it has returned.
    ///
    /// # Errors
    /// As [`StreamConsumer::commit`].
    pub async fn close(mut self) -> Result<(), ClientError> {
        let commits = self.group.is_some() && !self.is_manual;
        let committed = if commits { self.commit().await } else { Ok(()) };
        let Some((calls, task)) = self.group.take() else {
            return Ok(());
        };
        drop(calls);
        committed.and(task.await.unwrap_or_else(|_| Err(stopped())))
    }
}

impl OpenChunk {
    /// `None` once it is used up, or its partition is gone.
    fn take(&mut self) -> Option<Polled> {
        if self.epochs.is_some() {
            if self.cursor.is_closed() {
                return None;
            }
            let Some(mut epochs) = try_lock(&self.cursor.epochs) else {
                return Some(Polled::Busy);
            };
            *epochs = self.epochs.take()?;
            if self.chunk.len() == 0 {
                self.cursor.pass(self.end);
            }
        }
        let index = self.next;
        let behind = match self.chunk.len().checked_sub(index + 1)? {
            // Markers and aborted records may follow the last record.
            0 => self.end,
            _ => Offset(self.chunk.offset(index).0 + 1),
        };
        self.next += 1;
        self.cursor.take(behind).then(|| {
            let chunk = Arc::clone(&self.chunk);
            Polled::Record(ConsumedRecord { chunk, index })
        })
    }
}

impl futures_core::Stream for StreamConsumer {
    type Item = Result<ConsumedRecord, ClientError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_recv(cx).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::records::{Headers, Record};

    use super::*;

    /// The records 10 to 1,009, and a marker behind them.
    fn open_chunk() -> OpenChunk {
        let mut chunk = Chunk::new(TopicPartition::new("t", 0), None);
        for offset in (10..1_010).map(Offset) {
            let (key, value, headers) = (None, Some(&b"v"[..]), Headers::default());
            chunk.push(&Record {
                offset,
                offset_delta: 0,
                timestamp: 0,
                key,
                value,
                headers,
            });
        }
        OpenChunk {
            chunk: Arc::new(chunk),
            cursor: ReadCursor::at(Bookmark::new(Offset(10), None)),
            epochs: Some(Bookmark::new(Offset(1_011), None)),
            end: Offset(1_011),
            next: 0,
        }
    }

    #[test]
    fn taking_a_record_allocates_nothing() {
        let (mut open, mut count) = (open_chunk(), 0);
        let allocations = allocation_counter::measure(|| {
            while let Some(Polled::Record(record)) = open.take() {
                count += record.value().unwrap().len();
            }
        });
        assert_eq!((count, allocations.count_total), (1_000, 0));
        assert_eq!(open.cursor.taken(), Offset(1_011));
    }

    #[test]
    fn a_rewind_after_a_cut_goes_back_to_the_cut() {
        let cursor = ReadCursor::at(Bookmark::new(Offset(100), None));
        assert!(cursor.take(Offset(150)));
        cursor.pass(Offset(80));
        assert!(cursor.take(Offset(90)));
        cursor.rewind();
        assert_eq!(cursor.taken(), Offset(80));
    }

    #[test]
    fn no_record_leaves_a_closed_partition() {
        let mut open = open_chunk();
        assert!(open.take().is_some());
        open.cursor.close();
        assert!(open.take().is_none());
        assert_eq!(
            (open.cursor.taken(), open.cursor.is_settled()),
            (Offset(11), false)
        );
        open.cursor.rewind();
        assert!(open.cursor.is_closed() && open.cursor.is_settled());
    }
}
