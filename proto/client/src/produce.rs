//! A Produce request of several batches, and what its answer says of each.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::produce_response::TopicProduceResponse;
use streambus_proto::messages::{InitProducerIdRequest, ProduceRequest};
use streambus_proto::wire::{DecodeError, Records};

use crate::error::Refusal;
use crate::partition::TopicPartition;
use crate::producer::{BatchId, BatchResult};
use crate::request::Reply;

/// Who must have a batch before the broker answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// Nobody: there is no answer, and nothing is known.
    None,
    /// The leader.
    Leader,
    /// Every replica that is in sync.
    #[default]
    All,
}

impl Acks {
    pub(crate) fn to_wire(self) -> i16 {
        match self {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

/// How long a broker may wait for its followers.
const REPLICATION_TIMEOUT_MS: i32 = 30_000;

/// A request of batches to one broker: each part a partition, its topic's id and its batch's
/// length. Topics by id or by name: each version takes its own.
pub fn produce_request<'n>(
    parts: &[(&'n TopicPartition, TopicId, usize)],
    acks: Acks,
) -> ProduceRequest<'n> {
    let mut topics: Vec<(&'n str, TopicId, Vec<PartitionProduceData<'n>>)> = Vec::with_capacity(1);
    for (partition, topic_id, bytes) in parts {
        let found = topics.binary_search_by_key(&&*partition.topic, |(name, ..)| *name);
        let place = found.unwrap_or_else(|place| {
            topics.insert(place, (&partition.topic, *topic_id, Vec::new()));
            place
        });
        let data = &mut topics[place].2;
        data.push(PartitionProduceData {
            index: partition.index,
            records: Records::Splice(*bytes),
        });
    }
    let topic_data = topics
        .into_iter()
        .map(|(name, topic_id, data)| TopicProduceData {
            name: name.into(),
            topic_id,
            partition_data: data.into(),
        });
    ProduceRequest {
        transactional_id: None,
        acks: acks.to_wire(),
        timeout_ms: REPLICATION_TIMEOUT_MS,
        topic_data: topic_data.collect(),
    }
}

/// Asks for the identity of a producer without transactions.
pub(crate) fn identity_request() -> InitProducerIdRequest<'static> {
    InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    }
}

/// What came of one batch of a request.
#[derive(Debug, Clone, Copy)]
pub struct BatchAnswer {
    /// Which batch.
    pub batch: BatchId,
    /// What the broker says of it.
    pub outcome: BatchResult,
    /// The current leader, if a refusal names it; otherwise negative.
    pub leader: BrokerId,
    /// Its epoch.
    pub leader_epoch: LeaderEpoch,
}

/// The broker's words for the first batch of an answer that has an invalid record, or that a quota
/// has refused.
pub(crate) fn invalid_reason(reply: &Reply<ProduceRequest<'_>>) -> Option<String> {
    let answer = reply.read().ok()?;
    answer.responses.iter().find_map(|topic| {
        let mut results = topic.partition_responses.iter();
        let codes = [ErrorCode::InvalidRecord, ErrorCode::PolicyViolation].map(ErrorCode::code);
        let result = results.find(|one| codes.contains(&one.error_code))?;
        let record = result.record_errors.iter().next();
        let reason = record.and_then(|record| record.batch_index_error_message);
        Some(reason.or(result.error_message)?.into_owned())
    })
}

/// The refusal of a batch, with the broker's words for the batch and for its first bad record.
pub(crate) fn refusal_of(
    reply: &Reply<ProduceRequest<'_>>,
    batch: &(BatchId, TopicPartition, TopicId),
    code: ErrorCode,
) -> Refusal {
    let words = |topic: TopicProduceResponse<'_>| {
        let mut results = topic.partition_responses.iter();
        let result = results
            .find(|one| find_batch(std::slice::from_ref(batch), &topic, one.index).is_some())?;
        let record = result.record_errors.iter().next();
        match (
            result.error_message,
            record.and_then(|it| it.batch_index_error_message),
        ) {
            (Some(all), Some(one)) if !all.contains(&*one) => Some(format!("{all} ({one})")),
            (all, one) => Some(all.or(one)?.into_owned()),
        }
    };
    let message = reply
        .read()
        .ok()
        .and_then(|answer| answer.responses.iter().find_map(words));
    Refusal { code, message }
}

/// Returns the result of each batch in a produce answer. A batch that the answer omits gets no
/// result.
///
/// # Errors
/// [`DecodeError`]: close the connection.
pub fn results_of(
    reply: &Reply<ProduceRequest<'_>>,
    batches: &[(BatchId, TopicPartition, TopicId)],
) -> Result<Vec<BatchAnswer>, DecodeError> {
    let answer = reply.read()?;
    let mut results = Vec::with_capacity(batches.len());
    for topic in &answer.responses {
        for result in &topic.partition_responses {
            // Brokers mostly answer in the order of the request.
            let (earlier, later) = batches.split_at(results.len().min(batches.len()));
            let find = |some| find_batch(some, &topic, result.index);
            let Some(batch) = find(later).or_else(|| find(earlier)) else {
                continue;
            };
            results.push(BatchAnswer {
                batch,
                outcome: match ErrorCode::from_i16(result.error_code) {
                    ErrorCode::None => BatchResult::Stored(Some(Offset(result.base_offset))),
                    code => BatchResult::Refused(code),
                },
                leader: BrokerId(result.current_leader.leader_id),
                leader_epoch: LeaderEpoch(result.current_leader.leader_epoch),
            });
        }
    }
    Ok(results)
}

/// Answers name topics as the request did: by id since version 13.
fn find_batch(
    batches: &[(BatchId, TopicPartition, TopicId)],
    topic: &TopicProduceResponse<'_>,
    index: i32,
) -> Option<BatchId> {
    let by_id = topic.topic_id != TopicId::ZERO;
    let found = batches.iter().find(|(_, partition, id)| {
        let same_topic = if by_id {
            *id == topic.topic_id
        } else {
            *partition.topic == *topic.name
        };
        same_topic && partition.index == index
    });
    found.map(|(batch, _, _)| *batch)
}
