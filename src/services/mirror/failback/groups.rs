//! Moves groups back to the offsets at which logs are truncated. New records will get the later
//! offsets, and no group may skip them.

use std::time::{Duration, Instant};

use streambus_client::blocking::{
    Client, CommittedOffset, GroupPosition, ListedGroup, Offsets, ShareTopics,
};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::recovery::{has_only_offsets, is_query_state, is_share_group};
use streambus_proto::tenant::split;

use super::WAIT_PAUSE;
use crate::error::{MirrorError, Result};
use crate::settings::tenant_of;
use crate::views::ViewBases;

/// A group that has read records which a truncation removes.
pub(crate) struct GroupBeyondCuts<'a> {
    pub(crate) group: ListedGroup,
    tenant: Option<&'a str>,
    views: &'a ViewBases,
    /// The truncation offsets of the partitions in which the group has read too far.
    pub(crate) cuts: Offsets,
}

/// The groups of one tenant that have committed an offset beyond one of `cuts`, the offsets at
/// which a failback truncates the partitions. The client must see the groups of that tenant. An
/// offset in a view counts like one in its base.
pub(crate) fn find_beyond_cuts<'a>(
    local: &mut Client,
    tenant: Option<&'a str>,
    cuts: &Offsets,
    views: &'a ViewBases,
) -> Result<Vec<GroupBeyondCuts<'a>>> {
    let cut_of = |read: &TopicPartition| cuts.get(&views.log_of(tenant, read)).copied();
    let own_cuts = cuts.iter().filter(|(it, _)| tenant_of(&it.topic) == tenant);
    let own_cuts = own_cuts.map(|(partition, cut)| {
        let short_name =
            split(&partition.topic).map_or(&*partition.topic, |(_, short_name)| short_name);
        (TopicPartition::new(short_name, partition.index), *cut)
    });
    let own_cuts: Offsets = own_cuts.collect();
    let mut found = Vec::new();
    if own_cuts.is_empty() {
        return Ok(found);
    }
    let mut groups = local.gather_groups()?.whole()?;
    // A stored SQL query has its position in its state, and is paused instead.
    groups.retain(|group| {
        (has_only_offsets(&group.kind) || is_share_group(&group.kind)) && !is_query_state(&group.id)
    });
    for group in groups {
        let mut passed_cuts = Offsets::new();
        if is_share_group(&group.kind) {
            let topics = truncated_share_progress(local, &group.id, &own_cuts)?;
            passed_cuts.clone_from(&own_cuts);
            passed_cuts.retain(|one, _| {
                topics
                    .get(&*one.topic)
                    .is_some_and(|it| it.partitions.contains_key(&one.index))
            });
        } else {
            for (read, offset) in local.committed_offsets(&group.id)? {
                if let Some(cut) = cut_of(&read).filter(|cut| offset > *cut) {
                    passed_cuts.insert(read, cut);
                }
            }
        }
        if !passed_cuts.is_empty() {
            found.push(GroupBeyondCuts {
                group,
                tenant,
                views,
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
    beyond: &GroupBeyondCuts<'_>,
    timeout: Duration,
) -> Result<()> {
    let GroupBeyondCuts { group, cuts, .. } = beyond;
    let is_share = is_share_group(&group.kind);
    let group = &group.id;
    let in_use = [ErrorCode::UnknownMemberId, ErrorCode::NonEmptyGroup].map(Some);
    let began = Instant::now();
    loop {
        let outcome = if is_share {
            truncated_share_progress(local, group, cuts)
                .and_then(|cut| local.import_share_progress(group, &cut))
        } else {
            commit_cuts(local, beyond)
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

fn commit_cuts(local: &mut Client, beyond: &GroupBeyondCuts<'_>) -> Result<(), ClientError> {
    let positions = beyond.cuts.iter().map(|(partition, cut)| {
        let position = GroupPosition {
            commit: CommittedOffset {
                offset: *cut,
                metadata: String::new(),
            },
            leader_epoch: None,
        };
        (partition.clone(), position)
    });
    let mut positions = positions.collect();
    beyond
        .views
        .fit_epochs(local, beyond.tenant, &mut positions)?;
    local.set_group_positions(&beyond.group.id, &positions)
}
