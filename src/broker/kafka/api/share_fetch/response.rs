//! The responses to `ShareFetch` and `ShareAcknowledge`.

use std::borrow::Cow;

use streambus_metadata::Refusal;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    Message, share_acknowledge_response as acknowledged, share_fetch_response as fetched,
};
use streambus_proto::wire::{ArrayBuilder, Records};

use super::ShareEntry;
use crate::api::leaders::Leaders;
use crate::call::Call;
use crate::close_reason::CloseReason;
use crate::host::Host;
use crate::request_memory::Steps;
use crate::response::{ReplyTo, Slices};

/// The partitions of a response, sorted, and the duration of locks. Or the refusal of the request.
pub(super) type ShareResult = Result<(Vec<ShareEntry>, i32), Refusal>;

/// Builds the fields that both responses have. `$partition` makes the others of a partition.
macro_rules! response {
    ($call:ident, $result:ident, $module:ident::{$response:ident, $topic:ident}, $partition:expr) => {{
        let mut response = $module::$response::default();
        let mut leaders = Leaders::new($call);
        let (mut entries, lock_ms) = $result.unwrap_or_else(|refusal| {
            response.error_code = refusal.code.into();
            response.error_message = Some(refusal.message.into());
            (Vec::new(), 0)
        });
        let flexible_from = $module::$response::FLEXIBLE_FROM;
        let mut steps = Steps::default();
        let mut topics = ArrayBuilder::new($call.version, flexible_from);
        for same in entries.chunk_by_mut(|left, right| left.key.topic == right.key.topic) {
            let topic_id = same[0].key.topic;
            let mut partitions = ArrayBuilder::new($call.version, flexible_from);
            for entry in same {
                steps.next().await;
                let (leader_id, leader_epoch) = leader(&mut leaders, entry);
                partitions.push($module::PartitionData {
                    partition_index: entry.key.index,
                    current_leader: $module::LeaderIdAndEpoch {
                        leader_id,
                        leader_epoch,
                    },
                    ..$partition(entry)
                })?;
            }
            let partitions = partitions.finish();
            topics.push_with(
                partitions.len(),
                $module::$topic {
                    topic_id,
                    partitions,
                },
            )?;
        }
        let endpoints = leaders
            .addresses()
            .into_iter()
            .map(|it| $module::NodeEndpoint {
                node_id: it.id.0,
                host: it.host.into(),
                port: it.port.into(),
                rack: it.rack.map(Into::into),
            });
        response.node_endpoints = endpoints.collect();
        response.responses = topics.finish();
        response.acquisition_lock_timeout_ms = lock_ms;
        $call.throttled(response)
    }};
}

pub(super) async fn to_fetch(
    call: &Call,
    result: ShareResult,
    reply_to: ReplyTo,
) -> Result<Slices, CloseReason> {
    let mut records = Vec::new();
    let mut partition = |entry: &mut ShareEntry| {
        let outcome = std::mem::take(&mut entry.outcome);
        let bytes = outcome.bytes();
        if bytes > 0 {
            call.metrics().topics.sent(
                entry.key.topic,
                bytes as u64,
                outcome.count().unsigned_abs(),
            );
            call.metrics().fetch.bytes.increment(bytes as u64);
            records.push(outcome.records);
        }
        let acquired = outcome
            .acquired
            .into_iter()
            .map(|(offsets, delivery_count)| fetched::AcquiredRecords {
                first_offset: offsets.start,
                last_offset: offsets.end - 1,
                delivery_count,
            });
        fetched::PartitionData {
            error_code: outcome.error.into(),
            acknowledge_error_code: outcome.acknowledge_error.into(),
            acknowledge_error_message: explained(outcome.acknowledge_error),
            records: Records::Splice(bytes),
            acquired_records: acquired.collect(),
            ..fetched::PartitionData::default()
        }
    };
    let response = response!(call, result, fetched::{ShareFetchResponse, ShareFetchableTopicResponse}, partition);
    Ok(reply_to.with_records(&response, records)?)
}

pub(super) async fn to_acknowledge(
    call: &Call,
    result: ShareResult,
    reply_to: ReplyTo,
) -> Result<Slices, CloseReason> {
    let partition = |entry: &mut ShareEntry| acknowledged::PartitionData {
        error_code: entry.outcome.acknowledge_error.into(),
        error_message: explained(entry.outcome.acknowledge_error),
        ..acknowledged::PartitionData::default()
    };
    let response = response!(call, result, acknowledged::{ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse}, partition);
    Ok(reply_to.with(&response)?)
}

/// The id and the epoch of a partition's leader, if the client must go there.
fn leader(leaders: &mut Leaders<'_, impl Host>, entry: &ShareEntry) -> (i32, i32) {
    let mut codes = [entry.outcome.error, entry.outcome.acknowledge_error].into_iter();
    if !codes
        .clone()
        .any(|code| code == ErrorCode::NotLeaderOrFollower)
    {
        return (0, 0);
    }
    let found = codes.find_map(|code| leaders.after(code, entry.key.topic.into(), entry.key.index));
    found.map_or((-1, -1), |leader| (leader.id, leader.epoch))
}

fn explained(code: ErrorCode) -> Option<Cow<'static, str>> {
    Some(Cow::Borrowed(match code {
        ErrorCode::InvalidRecordState => {
            "The member does not hold these records: their lock has expired, or the leader has changed. A renewal also needs share.renew.acknowledge.enable."
        }
        ErrorCode::InvalidRequest => {
            "Acknowledgements must ascend, and have one known type or one for each offset."
        }
        ErrorCode::RequestTimedOut => {
            "The group's coordinator has not stored the acknowledgements yet. The records may be delivered again."
        }
        _ => return None,
    }))
}
