//! The committed offsets of groups.

use std::collections::BTreeSet;

use streambus_client::blocking::{Client, CommittedOffset};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

use crate::manifest::SavedOffset;

/// The topics that matter.
pub(crate) type TopicNames = BTreeSet<String>;

/// The offsets that a group has committed for these topics, by topic and partition.
pub(crate) fn offsets(
    client: &mut Client,
    group: &str,
    topics: &TopicNames,
) -> Result<Vec<SavedOffset>, ClientError> {
    let commits = client
        .group_commits(group, false)
        .map_err(|error| of_group(group, error))?;
    let chosen = commits
        .into_iter()
        .filter(|(partition, _)| topics.contains(&*partition.topic));
    let saved = chosen.map(|(partition, one)| SavedOffset {
        topic: partition.topic.to_string(),
        partition: partition.index,
        offset: one.offset.0,
        metadata: one.metadata,
    });
    Ok(saved.collect())
}

/// Commits offsets for a group without members.
pub(crate) fn commit(
    client: &mut Client,
    group: &str,
    offsets: &[SavedOffset],
) -> Result<(), ClientError> {
    let commits = offsets.iter().map(|one| {
        let committed = CommittedOffset {
            offset: Offset(one.offset),
            metadata: one.metadata.clone(),
        };
        (TopicPartition::new(&*one.topic, one.partition), committed)
    });
    client
        .set_group_commits(group, &commits.collect::<Vec<_>>())
        .map_err(|error| of_group(group, error))
}

/// The client names a partition. Among many groups, the user needs the group.
fn of_group(group: &str, error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { refusal, .. } => refusal.of(format!("group {group:?}")),
        other => other,
    }
}
