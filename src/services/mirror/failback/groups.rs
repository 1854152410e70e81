//! Moves groups back to the cut. Other records get the later offsets, and no group may skip them.

use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, Offsets};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::recovery::{has_only_offsets, is_query_state};
use streambus_proto::tenant::split;

use super::{Tail, WAIT_PAUSE};
use crate::error::{MirrorError, Result};
use crate::settings::tenant_of;

/// The groups that have committed an offset beyond a cut, each with the cuts of these partitions.
pub(crate) fn beyond(
    local: &mut Client,
    tenant: Option<&str>,
    tails: &[Tail],
) -> Result<Vec<(String, Offsets)>> {
    let cuts = tails
        .iter()
        .filter(|tail| tail.cut < tail.end && tenant_of(&tail.topic) == tenant)
        .map(|tail| {
            let partition = TopicPartition::new(
                split(&tail.topic).map_or(&*tail.topic, |(_, own)| own),
                tail.partition,
            );
            (partition, Offset(tail.cut))
        });
    let (cuts, mut found): (Offsets, _) = (cuts.collect(), Vec::new());
    if cuts.is_empty() {
        return Ok(found);
    }
    let mut groups = local.gather_groups()?.whole()?;
    // A query has its position in its state, and is paused instead.
    groups.retain(|group| has_only_offsets(&group.kind) && !is_query_state(&group.id));
    for group in groups {
        let committed = local.committed_offsets(&group.id)?.into_iter();
        let back = committed.filter_map(|(partition, offset)| {
            let cut = *cuts.get(&partition)?;
            (offset > cut).then_some((partition, cut))
        });
        let back: Offsets = back.collect();
        if !back.is_empty() {
            found.push((group.id, back));
        }
    }
    Ok(found)
}

/// Sets a group's offsets once it has no members. Those that ended with their cluster are members
/// until their sessions time out.
pub(crate) fn move_back(
    local: &mut Client,
    (group, cuts): (&str, &Offsets),
    timeout: Duration,
) -> Result<()> {
    let began = Instant::now();
    loop {
        let outcome = local.set_committed_offsets(group, cuts);
        let why = match outcome.map_err(MirrorError::from) {
            Ok(()) => return Ok(()),
            Err(error) if error.code() != Some(ErrorCode::UnknownMemberId) => error.to_string(),
            Err(_) if began.elapsed() >= timeout => "it has members here; stop them".to_owned(),
            Err(_) => {
                std::thread::sleep(WAIT_PAUSE);
                continue;
            }
        };
        return Err(MirrorError::Conflict(format!(
            "group {group:?} has read beyond the cut, and cannot move back ({why}); the topics stay read-only and uncut until you run this again"
        )));
    }
}
