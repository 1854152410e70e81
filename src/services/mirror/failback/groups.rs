//! Moves groups back to the offsets at which logs are truncated. New records will get the later
//! offsets, and no group may skip them.

use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ListedGroup, Offsets, ShareTopics};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::recovery::{has_only_offsets, is_query_state, is_share_group};
use streambus_proto::tenant::split;

use super::WAIT_PAUSE;
use crate::error::{MirrorError, Result};
use crate::settings::tenant_of;

/// A group that has read records which a truncation removes.
pub(crate) struct GroupBeyondCuts {
    pub(crate) group: ListedGroup,
    /// The truncation offsets of the partitions in which the group has read too far.
    pub(crate) cuts: Offsets,
}

/// The groups of one tenant that have committed an offset beyond one of `cuts`, the offsets at
/// which a failback truncates the partitions. The client must see the groups of that tenant.
pub(crate) fn find_beyond_cuts(
    local: &mut Client,
    tenant: Option<&str>,
    cuts: &Offsets,
) -> Result<Vec<GroupBeyondCuts>> {
    let cuts = cuts.iter().filter(|(it, _)| tenant_of(&it.topic) == tenant);
    let cuts = cuts.map(|(partition, cut)| {
        let short_name =
            split(&partition.topic).map_or(&*partition.topic, |(_, short_name)| short_name);
        (TopicPartition::new(short_name, partition.index), *cut)
    });
    let cuts: Offsets = cuts.collect();
    let mut found = Vec::new();
    if cuts.is_empty() {
        return Ok(found);
    }
    let mut groups = local.gather_groups()?.whole()?;
    // A stored SQL query has its position in its state, and is paused instead.
    groups.retain(|group| {
        (has_only_offsets(&group.kind) || is_share_group(&group.kind)) && !is_query_state(&group.id)
    });
    for group in groups {
        let mut passed_cuts = cuts.clone();
        if is_share_group(&group.kind) {
            let topics = truncated_share_progress(local, &group.id, &cuts)?;
            passed_cuts.retain(|one, _| {
                topics
                    .get(&*one.topic)
                    .is_some_and(|it| it.partitions.contains_key(&one.index))
            });
        } else {
            let committed = local.committed_offsets(&group.id)?;
            passed_cuts.retain(|one, cut| committed.get(one).is_some_and(|offset| *offset > *cut));
        }
        if !passed_cuts.is_empty() {
            found.push(GroupBeyondCuts {
                group,
                cuts: passed_cuts,
            });
        }
    }
    Ok(found)
}

/// A share group's progress, truncated at `cuts`. Has only the partitions that were truncated.
fn truncated_share_progress(
    local: &mut Client,
    group: &str,
    cuts: &Offsets,
) -> std::result::Result<ShareTopics, ClientError> {
    let mut topics = local.export_share_progress(group)?;
    topics.retain(|name, topic| {
        topic.partitions.retain(|index, progress| {
            let Some(cut) = cuts.get(&TopicPartition::new(name.as_str(), *index)) else {
                return false;
            };
            let is_beyond = progress.end > cut.0;
            progress.truncate(cut.0);
            is_beyond
        });
        !topic.partitions.is_empty()
    });
    Ok(topics)
}

/// Moves a group back to its cuts, and waits up to `timeout` for it to have no members. Consumers
/// that died with their cluster stay members until their sessions time out.
pub(crate) fn move_back(
    local: &mut Client,
    beyond: &GroupBeyondCuts,
    timeout: Duration,
) -> Result<()> {
    let GroupBeyondCuts { group, cuts } = beyond;
    let is_share = is_share_group(&group.kind);
    let group = &group.id;
    let in_use = [ErrorCode::UnknownMemberId, ErrorCode::NonEmptyGroup].map(Some);
    let began = Instant::now();
    loop {
        let outcome = if is_share {
            truncated_share_progress(local, group, cuts)
                .and_then(|cut| local.import_share_progress(group, &cut))
        } else {
            local.seek_group(group, cuts)
        };
        let why = match outcome.map_err(MirrorError::from) {
            Ok(()) => return Ok(()),
            Err(error) if !in_use.contains(&error.code()) => error.to_string(),
            Err(_) if began.elapsed() >= timeout => "it has members here; stop them".to_owned(),
            Err(_) => {
                std::thread::sleep(WAIT_PAUSE);
                continue;
            }
        };
        return Err(MirrorError::Conflict(format!(
            "group {group:?} has read beyond the cut, and cannot move back ({why})"
        )));
    }
}
