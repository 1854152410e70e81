//! Commits of offsets, for a member or for nobody.

use std::collections::BTreeMap;

use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::{GroupError, GroupMetadata};
use crate::consumer::Bookmark;
use crate::error::refusal;
use crate::partition::TopicPartition;

/// The last version of `OffsetCommit` that names topics, and does not identify them.
pub const COMMIT_BY_NAME_LAST: i16 = 9;

/// The request that commits offsets: of each partition the next one to be read. Send it in no later
/// version than [`COMMIT_BY_NAME_LAST`].
pub fn commit_request<'a>(
    group: &'a GroupMetadata,
    offsets: &'a BTreeMap<TopicPartition, Offset>,
) -> OffsetCommitRequest<'a> {
    let offsets = offsets
        .iter()
        .map(|(partition, offset)| (partition, *offset, None, None));
    request(group, offsets)
}

/// As [`commit_request`], with leader epochs and the ids of topics.
pub(crate) fn bookmarks_request<'a>(
    group: &'a GroupMetadata,
    bookmarks: &'a BTreeMap<TopicPartition, Bookmark>,
) -> OffsetCommitRequest<'a> {
    let offsets = bookmarks.iter();
    let offsets = offsets
        .map(|(partition, it)| (partition, it.offset(), it.committed_epoch(), it.topic_id()));
    request(group, offsets)
}

fn request<'a>(
    group: &'a GroupMetadata,
    offsets: impl Iterator<
        Item = (
            &'a TopicPartition,
            Offset,
            Option<LeaderEpoch>,
            Option<TopicId>,
        ),
    >,
) -> OffsetCommitRequest<'a> {
    let mut by_topic: BTreeMap<_, Vec<OffsetCommitRequestPartition<'_>>> = BTreeMap::new();
    for (partition, offset, epoch, id) in offsets {
        let committed = OffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: offset.0,
            committed_leader_epoch: epoch.map_or(-1, |epoch| epoch.0),
            committed_metadata: Some("".into()),
        };
        let topic = by_topic.entry((&*partition.topic, id)).or_default();
        topic.push(committed);
    }
    let topics = by_topic.into_iter();
    let topics = topics.map(|((name, id), partitions)| OffsetCommitRequestTopic {
        name: name.into(),
        topic_id: id.unwrap_or_default(),
        partitions: partitions.into(),
    });
    OffsetCommitRequest {
        group_id: group.group.as_str().into(),
        member_id: group.member_id.as_str().into(),
        generation_id_or_member_epoch: group.generation,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// The result of a commit.
///
/// # Errors
/// The partition whose offset was refused first, and why. Others may be committed.
pub fn commit_result(
    response: &OffsetCommitResponse<'_>,
) -> Result<(), (TopicPartition, GroupError)> {
    for topic in &response.topics {
        for partition in &topic.partitions {
            if let Some(refusal) = refusal(partition.error_code, None) {
                let name = TopicPartition::new(&*topic.name, partition.partition_index);
                return Err((name, GroupError::of(refusal)));
            }
        }
    }
    Ok(())
}
