//! One fetch from one broker, for those who want batches as they are stored.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicId};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::messages::{FetchRequest, FetchResponse};
use streambus_proto::records::{BatchView, Batches, Record, RecordsError};

use super::{AsyncClient, FetchBounds};
use crate::consumer::{
    AbortedTransaction, CheckedPosition, ConsumeError, Consumer, ConsumerConfig, FetchedPartition,
    Isolation, Start,
};
use crate::error::{ClientError, Refusal, refusal};
use crate::partition::TopicPartition;
use crate::request::Reply;

/// From this version on, an answer names topics by their ids.
const BY_ID_FROM: i16 = 13;

/// Where to fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchPosition {
    /// The partition.
    pub partition: TopicPartition,
    /// Its topic's id. A topic of the same name that was created later is not read.
    pub topic_id: TopicId,
    /// With an epoch, every change of leader is an error, also if the same broker leads again.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The first offset that is wanted.
    pub offset: Offset,
}

impl FetchPosition {
    pub(crate) fn of((partition, offset, leadership): CheckedPosition) -> FetchPosition {
        FetchPosition {
            partition,
            topic_id: leadership.topic,
            leader_epoch: Some(leadership.epoch).filter(|epoch| epoch.0 >= 0),
            offset,
        }
    }
}

/// The partitions of a fetch whose answers are still wanted, with the ids of their topics.
pub(crate) type AskedPartitions = BTreeMap<TopicPartition, TopicId>;

pub(crate) fn asked_for(positions: &[FetchPosition]) -> AskedPartitions {
    let asked = positions.iter();
    asked
        .map(|one| (one.partition.clone(), one.topic_id))
        .inserted()
}

/// Takes the partitions that an answer has out of `asked`, and returns them with their parts.
pub(crate) fn answered<'f>(
    answer: &FetchResponse<'f>,
    asked: &mut AskedPartitions,
) -> Vec<(TopicPartition, PartitionData<'f>)> {
    let mut parts = Vec::new();
    for topic in &answer.responses {
        let is_it = |(partition, id): &(&TopicPartition, &TopicId)| match topic.topic_id {
            TopicId::ZERO => *partition.topic == *topic.topic,
            named => named == **id,
        };
        let Some((known, _)) = asked.iter().find(is_it) else {
            continue;
        };
        let known = Arc::clone(&known.topic);
        for data in &topic.partitions {
            let partition = TopicPartition::new(Arc::clone(&known), data.partition_index);
            if asked.remove(&partition).is_some() {
                parts.push((partition, data));
            }
        }
    }
    parts
}

pub(crate) type FetchReply = Arc<Reply<FetchRequest<'static>>>;

/// What a fetch brings for one partition. It shares the answer's buffer, and copies nothing.
#[derive(Debug, Clone)]
pub struct FetchedBatches {
    reply: FetchReply,
    /// The place of the batches in the reply.
    bytes: Range<usize>,
    partition: TopicPartition,
    /// The offsets that are wanted.
    pub(super) wanted: Range<Offset>,
    isolation: Isolation,
    aborted: Vec<AbortedTransaction>,
    log_start: Offset,
    end_at_least: Offset,
}

impl FetchedBatches {
    /// Their partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The batches as they came. The first may begin early, and the last may be cut short.
    pub fn as_bytes(&self) -> &[u8] {
        &self.reply.frame()[self.bytes.clone()]
    }

    /// The whole batches that have a wanted offset, with markers and aborted transactions. Their
    /// checksums are not verified.
    pub fn batches(&self) -> impl Iterator<Item = BatchView<'_>> {
        let whole = Batches::new(self.as_bytes()).map_while(Result::ok);
        whole
            .skip_while(|batch| batch.next_offset() <= self.wanted.start)
            .take_while(|batch| batch.base_offset() < self.wanted.end)
    }

    /// Hands on the wanted records that a consumer sees.
    ///
    /// # Errors
    /// [`ClientError::Consume`] for a damaged batch.
    pub fn records(
        &self,
        mut hand_on: impl FnMut(&BatchView<'_>, &Record<'_>),
    ) -> Result<(), ClientError> {
        let mut consumer = Consumer::new(ConsumerConfig {
            isolation: self.isolation,
            ..ConsumerConfig::default()
        });
        consumer.assign(self.partition.clone(), Start::Offset(self.wanted.start));
        let fetched = FetchedPartition {
            high_watermark: None,
            aborted: &self.aborted,
            records: self.as_bytes(),
        };
        consumer.fetched(&self.partition, fetched, |batch, record| {
            if record.offset < self.wanted.end {
                hand_on(batch, record);
            }
        })?;
        Ok(())
    }

    /// Where the next fetch begins.
    ///
    /// # Errors
    /// [`ClientError::Consume`] if the bytes are no batches.
    pub fn next_offset(&self) -> Result<Offset, ClientError> {
        Ok(self.end()?)
    }

    pub(super) fn end(&self) -> Result<Offset, ConsumeError> {
        let mut position = self.wanted.start;
        for (index, batch) in Batches::new(self.as_bytes()).enumerate() {
            match batch {
                Ok(batch) => position = position.max(batch.next_offset()),
                // Kafka cuts an answer at its size limit.
                Err(RecordsError::Truncated { .. }) if index > 0 => break,
                Err(error) => return Err(ConsumeError::Records { position, error }),
            }
        }
        Ok(position.min(self.wanted.end))
    }

    /// Whether offsets are missing before or within the batches, as after compaction.
    pub fn has_gaps(&self) -> bool {
        let mut next = self.wanted.start;
        for batch in Batches::new(self.as_bytes()).map_while(Result::ok) {
            if batch.base_offset() > next || batch.record_count() <= batch.last_offset_delta() {
                return true;
            }
            next = batch.next_offset();
        }
        false
    }

    /// For a committed read, the aborted transactions that reach into these batches: the producer
    /// and the first offset of each.
    pub fn aborted(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        self.aborted
            .iter()
            .map(|one| (one.producer_id, one.first_offset))
    }

    /// The first offset of the log.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The answer's high watermark, or its last stable offset for committed reads. **This is not
    /// the end**: a new leader may name an old one. [`AsyncClient::end_offset`] has the end.
    pub fn end_at_least(&self) -> Offset {
        self.end_at_least
    }
}

/// What became of one position. `None` if the broker has left it out, as it does over a quota.
pub type FetchOutcome = Option<Result<FetchedBatches, Refusal>>;

impl AsyncClient {
    /// Fetches once from a broker (`None`: the one that the client connected to). The broker fills
    /// its answer in the order of the positions, and the outcomes have that order.
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed; nothing is tried twice.
    pub async fn fetch_from(
        &mut self,
        broker: Option<BrokerId>,
        positions: &[FetchPosition],
        isolation: Isolation,
        bounds: FetchBounds,
    ) -> Result<Vec<FetchOutcome>, ClientError> {
        let request = fetch_request(positions, isolation, bounds);
        let wait_ms = bounds.wait_ms();
        let reply = Arc::new(
            self.call_waiting(broker, i16::MAX, &request, wait_ms)
                .await?,
        );
        let answer = reply.read()?;
        if let Some(link) = broker.map_or(self.first.as_mut(), |id| self.links.get_mut(&id)) {
            link.throttled(answer.throttle_time_ms);
        }
        ClientError::check("fetch", answer.error_code, None)?;
        let mut places = BTreeMap::new();
        for (place, one) in positions.iter().enumerate() {
            let topic = match reply.version() {
                BY_ID_FROM.. => (one.topic_id, ""),
                _ => (TopicId::ZERO, &*one.partition.topic),
            };
            places.insert((topic, one.partition.index), place);
        }
        let mut outcomes = vec![None; positions.len()];
        for topic in &answer.responses {
            for data in &topic.partitions {
                let key = ((topic.topic_id, &*topic.topic), data.partition_index);
                if let Some(&place) = places.get(&key) {
                    let position = (&positions[place].partition, positions[place].offset);
                    outcomes[place] = Some(batches(&reply, &data, position, isolation));
                }
            }
        }
        Ok(outcomes)
    }

    /// Fetches once from the partition's leader. `None` if the broker has left the partition out.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `OFFSET_OUT_OF_RANGE` if the offset is not in the log.
    /// Nothing is tried twice, but the next call looks for the leader again.
    pub async fn fetch(
        &mut self,
        position: &FetchPosition,
        isolation: Isolation,
        bounds: FetchBounds,
    ) -> Result<Option<FetchedBatches>, ClientError> {
        let leader = self.find_leader(&position.partition).await?;
        let positions = std::slice::from_ref(position);
        let mut outcomes = self
            .fetch_from(Some(leader), positions, isolation, bounds)
            .await?;
        outcomes.pop().flatten().transpose().map_err(|refusal| {
            self.router.suspect();
            refusal.of(position.partition.to_string())
        })
    }
}

/// A fetch without a session, in the order of the positions.
pub fn fetch_request(
    positions: &[FetchPosition],
    isolation: Isolation,
    bounds: FetchBounds,
) -> FetchRequest<'static> {
    let partition = |one: &FetchPosition| FetchPartition {
        partition: one.partition.index,
        current_leader_epoch: one.leader_epoch.map_or(-1, |epoch| epoch.0),
        fetch_offset: one.offset.0,
        partition_max_bytes: bounds.partition_bytes_max,
        ..Default::default()
    };
    let runs = positions.chunk_by(|one, next| one.partition.topic == next.partition.topic);
    let topics = runs.map(|run| FetchTopic {
        topic: run[0].partition.topic.to_string().into(),
        topic_id: run[0].topic_id,
        partitions: run.iter().map(partition).collect(),
    });
    FetchRequest {
        max_wait_ms: bounds.wait_ms_max,
        min_bytes: bounds.bytes_min,
        max_bytes: bounds.bytes_max,
        isolation_level: isolation.to_wire(),
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(super) fn batches(
    reply: &FetchReply,
    data: &PartitionData<'_>,
    (partition, offset): (&TopicPartition, Offset),
    isolation: Isolation,
) -> Result<FetchedBatches, Refusal> {
    refusal(data.error_code, None).map_or(Ok(()), Err)?;
    let records = data.records.bytes().unwrap_or_default();
    // The decoder borrows the records from the frame.
    let start = match records {
        [] => 0,
        _ => records.as_ptr().addr() - reply.frame().as_ptr().addr(),
    };
    Ok(FetchedBatches {
        reply: Arc::clone(reply),
        bytes: start..start + records.len(),
        partition: partition.clone(),
        wanted: offset..Offset(i64::MAX),
        isolation,
        aborted: aborted(data),
        log_start: Offset(data.log_start_offset),
        end_at_least: readable_until(data, isolation),
    })
}

/// Hands on the records of one partition of an answer. See [`Consumer::fetched_while`].
pub(crate) fn take_records(
    core: &mut Consumer,
    (partition, data): (&TopicPartition, &PartitionData<'_>),
    hand_on: impl FnMut(&BatchView<'_>, &Record<'_>) -> bool,
) -> Result<u64, ConsumeError> {
    let fetched = FetchedPartition {
        high_watermark: Some(readable_until(data, core.config().isolation)),
        aborted: &aborted(data),
        records: data.records.bytes().unwrap_or_default(),
    };
    core.fetched_while(partition, fetched, hand_on)
}

fn aborted(data: &PartitionData<'_>) -> Vec<AbortedTransaction> {
    let all = data.aborted_transactions.iter().flatten();
    all.map(|begun| AbortedTransaction {
        first_offset: Offset(begun.first_offset),
        producer_id: ProducerId(begun.producer_id),
    })
    .collect()
}

pub(crate) fn readable_until(data: &PartitionData<'_>, isolation: Isolation) -> Offset {
    match isolation {
        Isolation::ReadUncommitted => Offset(data.high_watermark),
        Isolation::ReadCommitted => Offset(data.last_stable_offset),
    }
}
