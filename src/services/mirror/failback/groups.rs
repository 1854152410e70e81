//! Moves groups back to the cut. Other records get the later offsets, and no group may skip them.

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

/// The groups that have committed an offset beyond a cut, each with the cuts of these partitions.
pub(crate) fn find_beyond_cuts(
    local: &mut Client,
    tenant: Option<&str>,
    cuts: &Offsets,
) -> Result<Vec<(ListedGroup, Offsets)>> {
    let cuts = cuts.iter().filter(|(it, _)| tenant_of(&it.topic) == tenant);
    let cuts = cuts.map(|(partition, cut)| {
        let own = split(&partition.topic).map_or(&*partition.topic, |(_, own)| own);
        (TopicPartition::new(own, partition.index), *cut)
    });
    let (cuts, mut found): (Offsets, _) = (cuts.collect(), Vec::new());
    if cuts.is_empty() {
        return Ok(found);
    }
    let mut groups = local.gather_groups()?.whole()?;
    // A query has its position in its state, and is paused instead.
    groups.retain(|group| {
        (has_only_offsets(&group.kind) || is_share_group(&group.kind)) && !is_query_state(&group.id)
    });
    for group in groups {
        let mut back = cuts.clone();
        if is_share_group(&group.kind) {
            let topics = truncated_share_progress(local, &group.id, &cuts)?;
            back.retain(|one, _| {
                topics
                    .get(&*one.topic)
                    .is_some_and(|it| it.partitions.contains_key(&one.index))
            });
        } else {
            let committed = local.committed_offsets(&group.id)?;
            back.retain(|one, cut| committed.get(one).is_some_and(|offset| *offset > *cut));
        }
        if !back.is_empty() {
            found.push((group, back));
        }
    }
    Ok(found)
}

/// The progress of a share group up to the cuts, in the partitions where it goes beyond them.
fn truncated_share_progress(
    local: &mut Client,
    group: &str,
    cuts: &Offsets,
) -> std::result::Result<ShareTopics, ClientError> {
    let mut topics = local.export_share_progress(group)?;
    topics.retain(|name, topic| {
        topic.partitions.retain(|index, progress| {
            cuts.get(&TopicPartition::new(name.as_str(), *index))
                .is_some_and(|cut| {
                    let is_beyond = progress.end > cut.0;
                    progress.truncate(cut.0);
                    is_beyond
                })
        });
        !topic.partitions.is_empty()
    });
    Ok(topics)
}

/// Sets a group's offsets once it has no members. Those that ended with their cluster are members
/// until their sessions time out.
pub(crate) fn move_back(
    local: &mut Client,
    (group, cuts): (&ListedGroup, &Offsets),
    timeout: Duration,
) -> Result<()> {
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
