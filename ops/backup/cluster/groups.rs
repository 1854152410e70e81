//! The committed offsets of groups. Unlike the client's calls, these keep each offset's metadata,
//! in which Kafka Streams stores its time.

use std::collections::BTreeMap;

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestGroup;
use streambus_proto::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};

use super::{check, patiently, unanswered};
use crate::manifest::SavedOffset;

/// The most offsets in one commit.
const COMMITTED_AT_ONCE: usize = 1_000;

/// The topics that matter, by their ids.
pub(crate) type TopicNames = BTreeMap<TopicId, String>;

fn coordinator(client: &mut Client, group: &str) -> Result<BrokerId, ClientError> {
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![group.into()].into(),
        ..Default::default()
    };
    let reply = client.call(None, &request)?;
    let found = reply.read()?.coordinators.iter().next();
    let found = found.ok_or_else(|| unanswered("the coordinator"))?;
    check(
        &format!("group {group:?}"),
        found.error_code,
        found.error_message.as_deref(),
    )?;
    let broker = BrokerId(found.node_id);
    if client.router().broker(broker).is_none() {
        client.metadata(Some(&[]))?;
    }
    Ok(broker)
}

/// The offsets that a group has committed for these topics.
pub(crate) fn offsets(
    client: &mut Client,
    group: &str,
    topics: &TopicNames,
) -> Result<Vec<SavedOffset>, ClientError> {
    let wanted = OffsetFetchRequestGroup {
        group_id: group.into(),
        topics: None,
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![wanted].into(),
        ..Default::default()
    };
    let what = format!("group {group:?}");
    patiently(client, |client| {
        let broker = coordinator(client, group)?;
        let reply = client.call(Some(broker), &request)?;
        let found = reply
            .read()?
            .groups
            .iter()
            .next()
            .ok_or_else(|| unanswered(&what))?;
        check(&what, found.error_code, None)?;
        let mut offsets = Vec::new();
        for topic in &found.topics {
            // Newer versions give the id, older ones the name.
            let by_name = || topics.values().find(|name| **name == topic.name);
            let Some(name) = topics.get(&topic.topic_id).or_else(by_name) else {
                continue;
            };
            for partition in &topic.partitions {
                check(&what, partition.error_code, None)?;
                offsets.push(SavedOffset {
                    topic: name.clone(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    metadata: partition.metadata.unwrap_or_default().into_owned(),
                });
            }
        }
        offsets.retain(|one| one.offset >= 0);
        offsets.sort_by(|one, other| {
            (&one.topic, one.partition).cmp(&(&other.topic, other.partition))
        });
        Ok(offsets)
    })
}

/// Commits the offsets of one topic for a group without members. They get no leader epoch: a Java
/// consumer waits forever for a leader with a higher epoch than this cluster has.
pub(crate) fn commit(
    client: &mut Client,
    group: &str,
    id: TopicId,
    offsets: &[SavedOffset],
) -> Result<(), ClientError> {
    for some in offsets.chunks(COMMITTED_AT_ONCE) {
        let partitions = some.iter().map(|one| OffsetCommitRequestPartition {
            partition_index: one.partition,
            committed_offset: one.offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(one.metadata.as_str().into()),
        });
        let topic = OffsetCommitRequestTopic {
            name: some[0].topic.as_str().into(),
            topic_id: id,
            partitions: partitions.collect(),
        };
        let request = OffsetCommitRequest {
            group_id: group.into(),
            topics: vec![topic].into(),
            ..Default::default()
        };
        patiently(client, |client| {
            let broker = coordinator(client, group)?;
            for topic in &client.call(Some(broker), &request)?.read()?.topics {
                for partition in &topic.partitions {
                    check(&format!("group {group:?}"), partition.error_code, None)?;
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}
