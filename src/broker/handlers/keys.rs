//! `LookupKey`, an API of our own: the newest committed record of a key in a compacted topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::LookupKeyRequest;
use streambus_proto::messages::lookup_key_response::{FoundHeader, LookupKeyResponse};
use streambus_storage::KeyHit;

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::{Call, topics};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_shard::asks::FindKey;

/// The partitions that are searched at a time. Each may hold a batch until all have answered.
const PARTITIONS_AT_ONCE: usize = 16;
/// The longest key. It is copied and hashed in one step.
const KEY_BYTES_MAX: usize = 64 << 10;

/// `LookupKey`. If several of the partitions have the key, the latest timestamp wins. The offset is
/// -1 if none has it, and the value is null for a tombstone.
pub(crate) async fn lookup_key(
    call: &Call,
    request: &LookupKeyRequest<'_>,
) -> Result<LookupKeyResponse<'static>, CloseReason> {
    Ok(match newest(call, request).await {
        Ok(None) => LookupKeyResponse::default(),
        Ok(Some((partition, hit))) => {
            let headers = hit.headers.into_iter().map(|(key, value)| FoundHeader {
                key: key.into(),
                value: value.map(Into::into),
            });
            LookupKeyResponse {
                partition,
                offset: hit.offset.0,
                timestamp: hit.timestamp,
                value: hit.value.map(Into::into),
                headers: headers.collect(),
                ..LookupKeyResponse::default()
            }
        }
        Err(code) => LookupKeyResponse {
            error_code: code.into(),
            error_message: match code {
                ErrorCode::PolicyViolation => {
                    Some("only a topic with cleanup.policy=compact has an index of keys".into())
                }
                ErrorCode::InvalidRequest => Some("a key may have 64 KiB at most".into()),
                _ => None,
            },
            ..LookupKeyResponse::default()
        },
    })
}

/// The bytes of the record, which count as fetched.
pub(crate) fn record_bytes(response: &LookupKeyResponse<'_>) -> usize {
    let headers = response.headers.iter();
    let headers = headers.map(|one| one.key.len() + one.value.as_ref().map_or(0, |it| it.len()));
    headers.sum::<usize>() + response.value.as_ref().map_or(0, |it| it.len())
}

async fn newest(
    call: &Call,
    request: &LookupKeyRequest<'_>,
) -> Result<Option<(i32, KeyHit)>, ErrorCode> {
    let topic = call.resolve(Operation::Read, &*request.topic)?;
    // Without filters, a look-up would read the whole log.
    if !call.is_compacted(&topic) {
        return Err(ErrorCode::PolicyViolation);
    }
    if request.key.len() > KEY_BYTES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    let key: Arc<[u8]> = Arc::from(&*request.key);
    let mut seen = BTreeSet::new();
    let mut questions = Vec::new();
    let mut steps = Steps::default();
    for index in &request.partitions {
        steps.next().await;
        if seen.insert(index) {
            let partition = topics::partition(&topic, index)?;
            let key = Arc::clone(&key);
            questions.push(FindKey { partition, key });
        }
    }
    let mut newest: Option<(i32, KeyHit)> = None;
    for some in questions.chunks(PARTITIONS_AT_ONCE) {
        steps.take(some.len()).await;
        for (question, hit) in some.iter().zip(call.ask_each(some.to_vec()).await) {
            let is_newer = |hit: &KeyHit| {
                let earlier = newest.as_ref();
                earlier.is_none_or(|(_, earlier)| hit.timestamp > earlier.timestamp)
            };
            if let Some(hit) = hit?.filter(is_newer) {
                newest = Some((question.partition.index, hit));
            }
        }
    }
    Ok(newest)
}
