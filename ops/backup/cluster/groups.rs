//! The committed offsets of groups. A backup names a tenant's topic `ID/NAME`, and a client within
//! that tenant only `NAME`.

use std::collections::BTreeSet;

use streambus_client::blocking::{Client, CommittedOffset, GroupPosition};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_mirror::ViewBases;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::tenant::{joined, split};

use crate::manifest::SavedOffset;

/// The topics that matter.
pub(crate) type TopicNames = BTreeSet<String>;

/// The offsets that a group has committed for these topics, by topic and partition.
pub(crate) fn offsets(
    client: &mut Client,
    tenant: Option<&str>,
    group: &str,
    topics: &TopicNames,
) -> Result<Vec<SavedOffset>, ClientError> {
    let commits = client
        .group_positions(group, false)
        .map_err(|error| of_group(group, error))?;
    let saved = commits.into_iter().map(|(partition, one)| SavedOffset {
        topic: tenant.map_or_else(
            || partition.topic.to_string(),
            |id| joined(id, &partition.topic),
        ),
        partition: partition.index,
        offset: one.commit.offset.0,
        metadata: one.commit.metadata,
        leader_epoch: one.leader_epoch.map(|epoch| epoch.0),
    });
    Ok(saved.filter(|one| topics.contains(&one.topic)).collect())
}

/// Commits offsets for a group without members, with leader epochs that fit the restored logs.
pub(crate) fn commit(
    client: &mut Client,
    tenant: Option<&str>,
    group: &str,
    offsets: &[SavedOffset],
    views: &ViewBases,
) -> Result<(), ClientError> {
    let commits = offsets.iter().map(|one| {
        let position = GroupPosition {
            commit: CommittedOffset {
                offset: Offset(one.offset),
                metadata: one.metadata.clone(),
            },
            leader_epoch: one.leader_epoch.map(LeaderEpoch),
        };
        let topic = tenant
            .and(split(&one.topic))
            .map_or(&*one.topic, |(_, own)| own);
        (TopicPartition::new(topic, one.partition), position)
    });
    let mut positions = commits.collect();
    views
        .fit_epochs(client, tenant, &mut positions)
        .and_then(|()| client.set_group_positions(group, &positions))
        .map_err(|error| of_group(group, error))
}

/// The client names a partition. Among many groups, the user needs the group.
pub(super) fn of_group(group: &str, error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { refusal, .. } => refusal.of(format!("group {group:?}")),
        other => other,
    }
}
