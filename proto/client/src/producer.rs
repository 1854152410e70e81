//! What a producer remembers: batches by partition, in the order their records came, each with
//! the sequence number under which the broker knows it however often it is sent.
//!
//! Nothing here waits or sends. The owner calls [`Producer::append`], sends what
//! [`Producer::take_ready`] hands out, and reports each answer to [`Producer::finished`].
//!
//! Order and duplicates: a batch gets its sequence when it is first handed out and keeps it in
//! every retry, so the broker tells a retry from a new batch. A retry goes alone: nothing else of
//! its partition is in flight beside it. A batch that is given up concerns only its own partition,
//! unless it belongs to a transaction. What may be stored is never sent under another identity.

mod queue;

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
use queue::{Batch, Content, Queue, SequenceGap};

/// A request takes no further batch once it has this size. Brokers accept 100 MiB.
const REQUEST_BYTES: usize = 4 << 20;
/// After this long without a batch, a leader may have forgotten the producer.
const REMEMBERED_MS: u64 = 60_000;
/// A batch takes no records after this part of its delivery timeout, which they would share.
const OPEN_PARTS: u64 = 10;

/// How a producer collects and retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerConfig {
    /// How batches are compressed.
    pub codec: Codec,
    /// Whether batches carry an identity and sequences, so that retries make no duplicates.
    pub idempotent: bool,
    /// A batch is closed before it passes this, uncompressed. A larger record goes alone.
    pub batch_bytes_max: usize,
    /// Records larger than this are refused: a broker's `message.max.bytes` would refuse them.
    pub record_bytes_max: usize,
    /// How long a batch waits for more records.
    pub linger_ms: u64,
    /// Bytes kept at most, sent or not; beyond them `append` refuses.
    pub buffered_bytes_max: usize,
    /// Batches of a partition in flight at most. A broker remembers five of an identity.
    pub in_flight_max: usize,
    /// The pause before a retry.
    pub retry_pause_ms: u64,
    /// How long after its first record a batch is given up.
    pub delivery_timeout_ms: u64,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        ProducerConfig {
            codec: Codec::None,
            idempotent: true,
            batch_bytes_max: 128 << 10,
            record_bytes_max: 1 << 20,
            linger_ms: 5,
            buffered_bytes_max: 32 << 20,
            in_flight_max: 5,
            retry_pause_ms: 100,
            delivery_timeout_ms: 120_000,
        }
    }
}

/// A batch, for as long as this producer knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId(u64);

/// Where a record went: its batch, and its place there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    /// The batch, which one [`Delivery`] will name.
    pub batch: BatchId,
    /// The record's offset is the batch's base offset plus this.
    pub offset_delta: i32,
}

/// Why a record was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The buffer is full: send, wait for answers, try again.
    #[error("the producer's buffer is full")]
    Full,
    /// The record is larger than any broker takes by default.
    #[error("record of {0} bytes is too large")]
    TooLarge(usize),
}

/// A batch to be sent now.
#[derive(Debug, Clone)]
pub struct ReadyBatch {
    /// To name in [`Producer::finished`].
    pub batch: BatchId,
    /// The leader to send it to.
    pub broker: BrokerId,
    /// The partition it is for.
    pub partition: TopicPartition,
    /// The batch's bytes.
    pub bytes: Arc<[u8]>,
}

/// What came of a batch that was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchResult {
    /// The broker has it, from this offset on (`None` if the broker was not asked to answer).
    Stored(Option<Offset>),
    /// The broker said no.
    Refused(ErrorCode),
    /// No answer came: it may be stored or not.
    Lost,
}

/// Why a batch was given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// The broker refused it for good: it is not stored.
    #[error("refused: {0}")]
    Refused(ErrorCode),
    /// Time ran out before it was sent: it is not stored.
    #[error("not sent in time")]
    Expired,
    /// No answer has settled it, and it cannot be sent again: it may be stored.
    #[error("no final answer came: it may be stored or not")]
    Unknown,
}

/// The end of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// The batch.
    pub batch: BatchId,
    /// Where it was going.
    pub partition: TopicPartition,
    /// Records in it.
    pub record_count: i32,
    /// Offset of its first record (`None` if the broker did not say), or why there is none.
    pub result: Result<Option<Offset>, DeliveryError>,
}

/// A batch that was handed out, with its partition and its bytes.
pub(crate) type SealedBatch = (BatchId, TopicPartition, Arc<Vec<u8>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Identity {
    /// Batches carry none.
    NotUsed,
    /// Wanted, once nothing is in flight any more.
    Wanted,
    Held(ProducerId, ProducerEpoch),
}

/// Collects records into batches and sees each batch through. Single-threaded; bounded by
/// `buffered_bytes_max`.
#[derive(Debug)]
pub struct Producer {
    config: ProducerConfig,
    is_transactional: bool,
    /// Whether a partition's first batch under an id goes alone.
    begins_alone: bool,
    last_id: Option<ProducerId>,
    identity: Identity,
    /// The partitions that have batches.
    queues: BTreeMap<TopicPartition, Queue>,
    /// The others. They keep their sequences, and cost no time.
    resting: BTreeMap<TopicPartition, Queue>,
    /// Where each batch is, and when it began; as many as there are batches.
    partitions: BTreeMap<BatchId, (TopicPartition, u64)>,
    next_batch: u64,
    buffered_bytes: usize,
    in_flight: usize,
    /// Whether a batch has left a gap since the producer was last idle.
    may_have_gap: bool,
}

impl Producer {
    /// A producer that holds nothing yet.
    pub fn new(config: ProducerConfig) -> Self {
        Producer {
            config,
            is_transactional: false,
            begins_alone: false,
            last_id: None,
            identity: if config.idempotent {
                Identity::Wanted
            } else {
                Identity::NotUsed
            },
            queues: BTreeMap::new(),
            resting: BTreeMap::new(),
            partitions: BTreeMap::new(),
            next_batch: 0,
            buffered_bytes: 0,
            in_flight: 0,
            may_have_gap: false,
        }
    }

    /// A producer of batches that belong to transactions. It needs the identity of
    /// [`Transactions`](crate::transactional::Transactions).
    pub fn transactional(config: ProducerConfig) -> Self {
        Producer {
            is_transactional: true,
            identity: Identity::Wanted,
            ..Producer::new(config)
        }
    }

    /// Lets the first batch of each partition go alone, so that none can overtake it.
    pub(crate) fn beginning_alone(mut self) -> Self {
        self.begins_alone = self.identity != Identity::NotUsed;
        self
    }

    pub(crate) fn config(&self) -> &ProducerConfig {
        &self.config
    }

    /// The identity that it was given, if there is one. Outside of transactions, a partition goes
    /// on in a later epoch after one of its batches was given up.
    pub fn identity(&self) -> Option<(ProducerId, ProducerEpoch)> {
        match self.identity {
            Identity::Held(id, epoch) => Some((id, epoch)),
            Identity::NotUsed | Identity::Wanted => None,
        }
    }

    /// Whether an identity must be asked for (`InitProducerId`) before anything is sent.
    pub fn needs_identity(&self) -> bool {
        !self.is_transactional && self.identity == Identity::Wanted && self.in_flight == 0
    }

    /// Takes the identity that a broker gave. Sequences start again: batches sent under an earlier
    /// identity whose fate is unknown are given up, the others get new sequences.
    pub fn set_identity(&mut self, id: ProducerId, epoch: ProducerEpoch) -> Vec<Delivery> {
        assert_eq!(
            self.in_flight, 0,
            "an identity changes only while nothing is in flight"
        );
        let batches = self.queues.values().flat_map(|queue| &queue.batches);
        let doubtful: Vec<_> = batches
            .filter(|it| it.maybe_stored)
            .map(|it| it.id)
            .collect();
        let end = |id| {
            let (partition, place) = self.find(id)?;
            self.end(&partition, place, Err(DeliveryError::Unknown))
        };
        let given_up = doubtful.into_iter().filter_map(end).collect();
        self.identity = Identity::Held(id, epoch);
        let is_new = self.last_id.replace(id) != Some(id);
        for queue in self.queues.values_mut().chain(self.resting.values_mut()) {
            queue.is_unproven |= is_new && self.begins_alone;
            queue.begin_anew(0);
        }
        given_up
    }

    /// These topics are new, so their leaders do not know the producer.
    pub(crate) fn doubt_topics(&mut self, topics: &[Arc<str>]) {
        for topic in topics {
            let [first, last] = [0, i32::MAX].map(|it| TopicPartition::new(Arc::clone(topic), it));
            let resting = self.resting.range_mut(&first..=&last);
            for (_, queue) in self.queues.range_mut(&first..=&last).chain(resting) {
                queue.is_unproven = self.begins_alone;
            }
        }
    }

    /// Takes a record.
    ///
    /// # Errors
    /// [`AppendError::Full`]: wait for deliveries. [`AppendError::TooLarge`]: never.
    pub fn append(
        &mut self,
        partition: &TopicPartition,
        record: &NewRecord<'_>,
        now_ms: u64,
    ) -> Result<Ticket, AppendError> {
        let alone = BatchBuilder::new(self.config.codec).len_with(record);
        self.check_room(alone)?;
        let config = &self.config;
        let open_ms = config
            .linger_ms
            .max(config.delivery_timeout_ms / OPEN_PARTS);
        let has_room = |batch: &&mut Batch| {
            matches!(&batch.content, Content::Open(open) if open.len_with(record) <= config.batch_bytes_max)
                && now_ms.saturating_sub(batch.created_ms) <= open_ms
        };
        let last = self
            .queues
            .get_mut(partition)
            .and_then(|it| it.batches.back_mut());
        let batch = if let Some(batch) = last.filter(has_room) {
            batch
        } else {
            let mut builder = BatchBuilder::new(config.codec);
            if self.is_transactional {
                builder.set_transactional();
            }
            self.begin_batch(partition, Content::Open(builder), now_ms)
        };
        let Content::Open(builder) = &mut batch.content else {
            unreachable!("the last batch is open: it had room or was just made")
        };
        let ticket = Ticket {
            batch: batch.id,
            offset_delta: builder.record_count(),
        };
        builder.push(record);
        let added = builder.len() - batch.buffered_bytes;
        (batch.buffered_bytes, batch.record_count) = (builder.len(), builder.record_count());
        self.buffered_bytes += added;
        Ok(ticket)
    }

    /// Takes the records of a builder as one batch, and empties the builder.
    pub(crate) fn append_batch(
        &mut self,
        partition: &TopicPartition,
        builder: &mut BatchBuilder,
        now_ms: u64,
    ) -> Result<BatchId, AppendError> {
        let bytes = builder.len();
        let record_count = builder.record_count();
        self.check_room(bytes)?;
        self.buffered_bytes += bytes;
        let batch = self.begin_batch(partition, Content::Built(builder.build()), now_ms);
        (batch.buffered_bytes, batch.record_count) = (bytes, record_count);
        Ok(batch.id)
    }

    fn check_room(&self, bytes: usize) -> Result<(), AppendError> {
        // A record above the buffer's size would wait for room forever.
        if bytes
            > self
                .config
                .record_bytes_max
                .min(self.config.buffered_bytes_max)
        {
            return Err(AppendError::TooLarge(bytes));
        }
        let has_room = self.buffered_bytes + bytes <= self.config.buffered_bytes_max;
        has_room.then_some(()).ok_or(AppendError::Full)
    }

    fn begin_batch(
        &mut self,
        partition: &TopicPartition,
        content: Content,
        now_ms: u64,
    ) -> &mut Batch {
        let id = BatchId(self.next_batch);
        self.next_batch += 1;
        self.partitions.insert(id, (partition.clone(), now_ms));
        let queue = self.queues.entry(partition.clone()).or_insert_with(|| {
            let rested = self.resting.remove(partition);
            let is_known = rested
                .as_ref()
                .is_some_and(|it| now_ms < it.used_ms + REMEMBERED_MS);
            let mut queue = rested.unwrap_or_default();
            queue.is_unproven |= self.begins_alone && !is_known;
            queue
        });
        queue.close_last();
        queue.used_ms = now_ms;
        queue.batches.push_back(Batch::new(id, content, now_ms));
        queue.batches.back_mut().expect("pushed above")
    }

    /// Hands out what is to be sent now: full batches, those that waited `linger_ms`, retries after
    /// their pause; with `flush` all. Each is in flight until [`Producer::finished`]. `leader` says
    /// who leads a partition; batches of a partition without one stay, and so do those of one with
    /// a new leader while the earlier one has not answered.
    pub fn take_ready(
        &mut self,
        mut leader: impl FnMut(&TopicPartition) -> Option<BrokerId>,
        flush: bool,
        now_ms: u64,
    ) -> Vec<ReadyBatch> {
        if self.identity == Identity::Wanted {
            return Vec::new();
        }
        let identity = self.identity();
        let mut sends = Vec::new();
        for (partition, queue) in self.queues.iter_mut().filter(|(_, it)| it.has_unsent()) {
            let Some(broker) = leader(partition) else {
                continue;
            };
            while let Some(place) = queue.next(&self.config, (broker, flush), now_ms) {
                let (batch, bytes) = queue.send(place, broker, identity);
                sends.push(ReadyBatch {
                    batch,
                    broker,
                    partition: partition.clone(),
                    bytes: bytes[..].into(),
                });
            }
        }
        self.in_flight += sends.len();
        sends
    }

    /// Hands out one request for each leader: at most one batch of a partition, in the order of the
    /// partitions. `route` names a leader that has room, and whether its batches go at once.
    pub(crate) fn take_requests(
        &mut self,
        mut route: impl FnMut(&TopicPartition) -> Option<(BrokerId, bool)>,
        now_ms: u64,
    ) -> Vec<(BrokerId, Vec<SealedBatch>)> {
        if self.has_sent_all() {
            return Vec::new();
        }
        let identity = self.identity();
        let mut due = Vec::<(BrokerId, Vec<_>)>::new();
        for (partition, queue) in self.queues.iter_mut().filter(|(_, it)| it.has_unsent()) {
            if let Some(route) = route(partition).filter(|_| self.identity != Identity::Wanted)
                && let Some(place) = queue.next(&self.config, route, now_ms)
            {
                match due.binary_search_by_key(&route.0, |(broker, _)| *broker) {
                    Ok(at) => due[at].1.push((partition, queue, place)),
                    Err(at) => due.insert(at, (route.0, vec![(partition, queue, place)])),
                }
            }
        }
        let request = |(broker, mut due): (BrokerId, Vec<(&TopicPartition, &mut Queue, usize)>)| {
            let size =
                |(_, queue, place): &(_, &mut Queue, usize)| queue.batches[*place].buffered_bytes;
            if due.iter().map(size).sum::<usize>() > REQUEST_BYTES {
                due.sort_unstable_by_key(|(_, queue, place)| queue.batches[*place].id);
                let mut bytes = 0;
                due.retain(|one| {
                    bytes += size(one);
                    bytes - size(one) < REQUEST_BYTES
                });
                due.sort_unstable_by_key(|(partition, ..)| *partition);
            }
            self.in_flight += due.len();
            let batches = due.into_iter().map(|(partition, queue, place)| {
                let (batch, bytes) = queue.send(place, broker, identity);
                (batch, partition.clone(), bytes)
            });
            (broker, batches.collect())
        };
        due.into_iter().map(request).collect()
    }

    /// Ends the linger of all batches. Returns an id above all of theirs.
    pub(crate) fn close_batches(&mut self) -> BatchId {
        self.queues.values_mut().for_each(Queue::close_last);
        BatchId(self.next_batch)
    }

    /// The first batch of a partition that has not ended.
    pub(crate) fn oldest(&self, partition: &TopicPartition) -> Option<BatchId> {
        Some(self.queues.get(partition)?.batches.front()?.id)
    }

    /// Whether a batch before one of these has failed since they were handed out. Ask this after
    /// any wait, and report them as lost instead of sending them: a partition that does not know
    /// the producer yet would accept them first.
    pub fn would_overtake(&self, sends: &[ReadyBatch]) -> bool {
        sends.iter().any(|send| {
            let queue = self.queues.get(&send.partition);
            let batches = queue.into_iter().flat_map(|queue| &queue.batches);
            batches
                .take_while(|batch| batch.id != send.batch)
                .any(|batch| batch.in_flight.is_none() && batch.gap == SequenceGap::None)
        })
    }

    /// Takes the outcome of a sending. Returns the batch's end, if this is it; else the batch
    /// will be handed out again. The caller refreshes its metadata if the outcome asks for it:
    /// see [`crate::reaction::Reaction`].
    pub fn finished(&mut self, id: BatchId, outcome: BatchResult, now_ms: u64) -> Option<Delivery> {
        let (partition, place) = self.find(id)?;
        let queue = self.queues.get_mut(&partition)?;
        let batch = &mut queue.batches[place];
        batch.in_flight.take()?;
        self.in_flight -= 1;
        let retry = match outcome {
            BatchResult::Stored(offset) => return self.end(&partition, place, Ok(offset)),
            BatchResult::Lost => {
                batch.maybe_stored = true;
                // Without an identity a retry can store it twice: that is what was asked for.
                true
            }
            BatchResult::Refused(ErrorCode::DuplicateSequenceNumber) => {
                return self.end(&partition, place, Ok(None));
            }
            BatchResult::Refused(ErrorCode::OutOfOrderSequenceNumber)
                if batch.gap != SequenceGap::None =>
            {
                batch.maybe_stored &= batch.gap == SequenceGap::Possible;
                queue.leave_gap(place);
                self.may_have_gap = true;
                return None;
            }
            // Out of order behind a batch that is to be retried, or that has ended the identity.
            BatchResult::Refused(ErrorCode::OutOfOrderSequenceNumber) => {
                place > 0 || self.identity == Identity::Wanted
            }
            BatchResult::Refused(code) => {
                batch.maybe_stored |= may_be_stored(code);
                match reaction(code) {
                    Reaction::Retry | Reaction::RefreshAndRetry => true,
                    Reaction::GiveUp => false,
                }
            }
        };
        if retry {
            queue.paused_until_ms = now_ms + self.config.retry_pause_ms;
            return None;
        }
        let BatchResult::Refused(code) = outcome else {
            return None;
        };
        if matches!(
            code,
            ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced
        ) {
            self.lose_identity();
        }
        self.fail(&partition, place, DeliveryError::Refused(code))
    }

    fn find(&self, id: BatchId) -> Option<(TopicPartition, usize)> {
        let (partition, _) = self.partitions.get(&id)?;
        let mut batches = self.queues.get(partition)?.batches.iter();
        Some((partition.clone(), batches.position(|batch| batch.id == id)?))
    }

    /// Gives a batch up. If an earlier sending may have got through, the error is `Unknown`.
    fn fail(
        &mut self,
        partition: &TopicPartition,
        place: usize,
        error: DeliveryError,
    ) -> Option<Delivery> {
        let identity = self.identity();
        let queue = self.queues.get_mut(partition)?;
        let batch = &queue.batches[place];
        let error = if batch.maybe_stored {
            DeliveryError::Unknown
        } else {
            error
        };
        if let Some((_, epoch)) = identity.filter(|_| batch.is_sealed()) {
            if self.is_transactional || epoch.0.saturating_add(queue.epochs_spent) >= i16::MAX - 1 {
                self.lose_identity();
            } else {
                queue.leave_gap(place);
                self.may_have_gap = true;
            }
        }
        self.end(partition, place, Err(error))
    }

    /// Gives up what has waited longer than `delivery_timeout_ms` and is not in flight, and what
    /// may be stored and cannot be sent again. Call it after each round of answers.
    pub fn expire(&mut self, now_ms: u64) -> Vec<Delivery> {
        self.give_up_older(self.config.delivery_timeout_ms, now_ms)
    }

    /// As [`Producer::expire`], with this timeout. The answers to its batches are not awaited.
    pub(crate) fn expire_even_in_flight(&mut self, timeout_ms: u64, now_ms: u64) -> Vec<Delivery> {
        // Each turn comes here, so it must not visit all partitions.
        self.may_have_gap &= !self.is_idle();
        let age_ms = self.oldest_ms().map(|it| now_ms.saturating_sub(it));
        if !self.may_have_gap && age_ms < Some(timeout_ms) {
            return Vec::new();
        }
        for queue in self.queues.values_mut() {
            for batch in queue
                .batches
                .iter_mut()
                .take_while(|it| it.is_older(timeout_ms, now_ms))
            {
                if batch.in_flight.take().is_some() {
                    batch.maybe_stored = true;
                    self.in_flight -= 1;
                }
            }
        }
        self.give_up_older(timeout_ms, now_ms)
    }

    fn give_up_older(&mut self, timeout_ms: u64, now_ms: u64) -> Vec<Delivery> {
        let overdue = |queue: &Queue| queue.overdue(timeout_ms, now_ms);
        let queues = self
            .queues
            .iter()
            .filter(|(_, queue)| overdue(queue).is_some());
        let mut deliveries = Vec::new();
        for partition in queues.map(|(it, _)| it.clone()).collect::<Vec<_>>() {
            while let Some(place) = self.queues.get(&partition).and_then(overdue) {
                deliveries.extend(self.fail(&partition, place, DeliveryError::Expired));
            }
        }
        deliveries
    }

    /// Gives up everything that is not in flight, however long it has waited.
    pub fn give_up(&mut self) -> Vec<Delivery> {
        self.give_up_older(0, u64::MAX)
    }

    /// When to call [`Producer::take_ready`] or [`Producer::expire`] next if no answer comes
    /// before; `None` if nothing waits.
    pub fn wake_at_ms(&self) -> Option<u64> {
        let waiting = self.queues.values().filter_map(|queue| {
            let batch = queue.batches.iter().find(|it| it.in_flight.is_none())?;
            let due = match batch.content {
                Content::Open(_) => batch.created_ms.saturating_add(self.config.linger_ms),
                _ => 0,
            };
            Some(due.max(queue.paused_until_ms).min(self.deadline_of(batch)))
        });
        waiting.min()
    }

    fn deadline_of(&self, batch: &Batch) -> u64 {
        batch
            .created_ms
            .saturating_add(self.config.delivery_timeout_ms)
    }

    /// When the oldest batch is given up.
    pub(crate) fn deadline_ms(&self) -> u64 {
        let oldest_ms = self.oldest_ms().unwrap_or(u64::MAX);
        oldest_ms.saturating_add(self.config.delivery_timeout_ms)
    }

    fn oldest_ms(&self) -> Option<u64> {
        Some(self.partitions.first_key_value()?.1.1)
    }

    /// Whether a batch of this partition is full, and was not sent.
    pub(crate) fn has_full_batch(&self, partition: &TopicPartition) -> bool {
        let queue = self.queues.get(partition);
        let before_last = queue.and_then(|it| it.batches.iter().rev().nth(1));
        before_last.is_some_and(|batch| !batch.is_sealed())
    }

    fn has_sent_all(&self) -> bool {
        self.in_flight == self.partitions.len()
    }

    /// The next time after `now_ms` at which a pause, a linger or a batch ends.
    pub(crate) fn next_time_ms(&self, now_ms: u64) -> u64 {
        if self.has_sent_all() {
            return self.deadline_ms();
        }
        let times = self.queues.values().flat_map(|queue| {
            let open = queue
                .batches
                .back()
                .filter(|it| matches!(it.content, Content::Open(_)));
            let lingered = open.map_or(0, |it| it.created_ms.saturating_add(self.config.linger_ms));
            [queue.paused_until_ms, lingered]
        });
        times
            .filter(|at_ms| *at_ms > now_ms)
            .fold(self.deadline_ms(), u64::min)
    }

    /// Bytes held, sent or not.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Batches whose answer is awaited.
    pub fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Whether all that was appended was delivered or given up.
    pub fn is_idle(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The partitions that hold something, for whoever keeps the metadata fresh.
    pub fn waiting_partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.queues.keys()
    }

    fn lose_identity(&mut self) {
        if self.identity != Identity::NotUsed {
            self.identity = Identity::Wanted;
        }
    }

    fn end(
        &mut self,
        partition: &TopicPartition,
        place: usize,
        result: Result<Option<Offset>, DeliveryError>,
    ) -> Option<Delivery> {
        let queue = self.queues.get_mut(partition)?;
        queue.is_unproven &= result.is_err();
        let batch = queue.batches.remove(place)?;
        if queue.batches.is_empty() {
            self.resting.extend(self.queues.remove_entry(partition));
        }
        self.buffered_bytes -= batch.buffered_bytes;
        Some(Delivery {
            batch: batch.id,
            partition: self.partitions.remove(&batch.id)?.0,
            record_count: batch.record_count,
            result,
        })
    }
}

/// Whether a broker that answers with this error may have appended the batch: it stopped waiting
/// for followers or for its disk, it lost the leadership, or the topic was deleted meanwhile.
fn may_be_stored(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RequestTimedOut
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::KafkaStorageError
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
    )
}

#[cfg(test)]
mod tests;
