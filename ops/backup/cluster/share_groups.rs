//! The progress of share groups.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use streambus_client::blocking::{Client, ShareTopics};
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::share::ShareProgress;
use streambus_proto::tenant::{joined, split};

use super::groups::{TopicNames, of_group};
use crate::manifest::{SavedGroup, SavedOffset};

/// What a share group has done in these topics, without its id and its settings.
pub(crate) fn save(
    client: &mut Client,
    tenant: Option<&str>,
    group: &str,
    names: &TopicNames,
) -> Result<SavedGroup, ClientError> {
    let mut offsets = Vec::new();
    let mut topics = BTreeMap::new();
    for (name, topic) in client
        .export_share_progress(group)
        .map_err(|error| of_group(group, error))?
    {
        let name = tenant.map_or_else(|| name.clone(), |id| joined(id, &name));
        if names.contains(&name) {
            offsets.extend(
                topic
                    .partitions
                    .iter()
                    .map(|(index, progress)| SavedOffset {
                        topic: name.clone(),
                        partition: *index,
                        offset: progress.start(),
                        metadata: BASE64_STANDARD.encode(progress.encode()),
                        leader_epoch: None,
                    }),
            );
            topics.insert(name, topic.initial_partitions);
        }
    }
    Ok(SavedGroup {
        offsets,
        share_topics: Some(topics),
        ..SavedGroup::default()
    })
}

/// Adds the topics and partitions that the group lacks, and returns the number of their topics.
/// `ends` has the ends of each restored topic. Other records will get the later offsets.
pub(crate) fn add<'e>(
    client: &mut Client,
    tenant: Option<&str>,
    group: &SavedGroup,
    ends: impl Fn(&str) -> Option<&'e [i64]>,
) -> Result<usize, ClientError> {
    let own_name = |name: &str| {
        tenant
            .and(split(name))
            .map_or(name, |(_, own)| own)
            .to_owned()
    };
    let mut topics = ShareTopics::new();
    for (name, count) in group
        .share_topics
        .iter()
        .flatten()
        .filter(|(name, _)| ends(name).is_some())
    {
        topics.entry(own_name(name)).or_default().initial_partitions = *count;
    }
    for one in &group.offsets {
        let Some(end) =
            ends(&one.topic).and_then(|all| all.get(usize::try_from(one.partition).ok()?))
        else {
            continue;
        };
        // A restore to an earlier time may know only an offset.
        let mut progress = match &*one.metadata {
            "" => ShareProgress::at(one.offset),
            text => ShareProgress::decode(&BASE64_STANDARD.decode(text).unwrap_or_default())
                .ok_or_else(|| {
                    ClientError::refused(
                        format!("group {:?}", group.id),
                        ErrorCode::InvalidRequest,
                        "its progress has an unknown format; use a newer release",
                    )
                })?,
        };
        progress.truncate(*end);
        topics
            .entry(own_name(&one.topic))
            .or_default()
            .partitions
            .insert(one.partition, progress);
    }
    let named = |error| of_group(&group.id, error);
    if !topics.is_empty() {
        let present = client.export_share_progress(&group.id).map_err(named)?;
        topics.retain(|name, topic| {
            present.get(name).is_none_or(|known| {
                topic
                    .partitions
                    .retain(|index, _| !known.partitions.contains_key(index));
                !topic.partitions.is_empty()
            })
        });
    }
    if !topics.is_empty() {
        client
            .import_share_progress(&group.id, &topics)
            .map_err(named)?;
    }
    Ok(topics.len())
}
