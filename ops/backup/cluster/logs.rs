//! Reads the batches of a partition as they are stored, with gaps and markers.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_client::blocking::{Client, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};

use super::{check, patiently, unanswered};
use crate::clock::now_ms;
use crate::copier::{Bounds, Fetched};

/// The most bytes of a fetch, unless one batch has more.
const FETCH_BYTES: i32 = 4 << 20;
/// A topic counts as deleted after this many answers without it. One node may lag behind.
const ABSENCES_MAX: u32 = 20;
/// The longest pause that a quota gets.
const THROTTLE_MS_MAX: i32 = 30_000;

/// The bounds of partitions, with few requests.
pub(crate) fn bounds(
    client: &mut Client,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    let mut list = |spec| {
        let wanted: Vec<_> = partitions.iter().map(|one| (one.clone(), spec)).collect();
        client.list_offsets(&wanted, Isolation::ReadUncommitted)
    };
    // In this order, so that no start lies beyond its end.
    let (starts, ends) = (list(OffsetSpec::Earliest)?, list(OffsetSpec::Latest)?);
    let of = |partition: &TopicPartition| {
        let (log_start, high_watermark) = (
            starts.get(partition)?.offset?.0,
            ends.get(partition)?.offset?.0,
        );
        Some((
            partition.clone(),
            Bounds {
                log_start,
                high_watermark,
            },
        ))
    };
    let all = partitions
        .iter()
        .map(|one| of(one).ok_or_else(|| unanswered(&one.to_string())));
    all.collect()
}

/// The leader of a partition. `None` if the cluster has no topic with this name and id.
pub(crate) fn leader(
    client: &mut Client,
    partition: &TopicPartition,
    id: TopicId,
    is_doubtful: bool,
) -> Result<Option<BrokerId>, ClientError> {
    let is_known = |client: &Client| {
        client
            .router()
            .topic(&partition.topic)
            .is_some_and(|topic| topic.id == id)
    };
    if is_doubtful || !is_known(client) {
        client.metadata(Some(&[&partition.topic]))?;
    }
    if !is_known(client) {
        return Ok(None);
    }
    let leader = client.router().leader(partition);
    leader
        .map(Some)
        .ok_or_else(|| ClientError::GaveUp(format!("{partition} has no leader")))
}

/// Fetches at an offset. `None` if the topic has been deleted.
pub(crate) fn fetch(
    client: &mut Client,
    partition: &TopicPartition,
    id: TopicId,
    offset: i64,
) -> Result<Option<Fetched>, ClientError> {
    let (mut tries, mut absences) = (0, 0);
    patiently(client, |client| {
        tries += 1;
        let Some(leader) = leader(client, partition, id, tries > 1)? else {
            absences += 1;
            return if absences < ABSENCES_MAX {
                Err(unanswered(&partition.topic))
            } else {
                Ok(None)
            };
        };
        let (bounds, records) = match fetch_once(client, leader, partition, id, offset)? {
            Some(found) => found,
            None => (
                bounds(client, std::slice::from_ref(partition))?[partition],
                Vec::new(),
            ),
        };
        if records.is_empty() && (bounds.log_start..bounds.high_watermark).contains(&offset) {
            // To skip ahead could leave records out.
            return Err(unanswered(&format!("offset {offset} of {partition}")));
        }
        Ok(Some(Fetched {
            bounds,
            records,
            is_after_retry: tries > 1,
            now_ms: now_ms(),
        }))
    })
}

/// `None` if the offset is out of range.
fn fetch_once(
    client: &mut Client,
    leader: BrokerId,
    partition: &TopicPartition,
    id: TopicId,
    offset: i64,
) -> Result<Option<(Bounds, Vec<u8>)>, ClientError> {
    let wanted = FetchPartition {
        partition: partition.index,
        // With the epoch, a change of leader is always an error, also if the same broker leads.
        current_leader_epoch: client
            .router()
            .partition(partition)
            .map_or(-1, |one| one.leader_epoch.0),
        fetch_offset: offset,
        partition_max_bytes: FETCH_BYTES,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: (*partition.topic).into(),
        topic_id: id,
        partitions: vec![wanted].into(),
    };
    let request = FetchRequest {
        max_bytes: FETCH_BYTES,
        topics: vec![topic].into(),
        ..Default::default()
    };
    let reply = client.call(Some(leader), &request)?;
    let (answer, name) = (reply.read()?, partition.to_string());
    let throttle_ms = answer.throttle_time_ms.clamp(0, THROTTLE_MS_MAX);
    std::thread::sleep(Duration::from_millis(throttle_ms.unsigned_abs().into()));
    check(&name, answer.error_code, None)?;
    let data = answer
        .responses
        .iter()
        .find_map(|topic| topic.partitions.iter().next());
    let data = data.ok_or_else(|| unanswered(&name))?;
    if data.error_code == ErrorCode::OffsetOutOfRange.code() {
        return Ok(None);
    }
    check(&name, data.error_code, None)?;
    let bounds = Bounds {
        log_start: data.log_start_offset,
        high_watermark: data.high_watermark,
    };
    Ok(Some((
        bounds,
        data.records.bytes().unwrap_or_default().to_vec(),
    )))
}
