//! Follows the offsets that groups commit at the source.

use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ListedGroup, Offsets};
use streambus_client::gathered::Gathered;
use streambus_client::mirror::MirrorState;
use streambus_proto::error_code::ErrorCode;

use super::{Follower, Survey};
use crate::error::{MirrorError, Result};

/// The time for groups in one round. The next round goes on with the next group.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// What became of a group's offsets.
#[derive(PartialEq, Eq)]
pub(super) enum GroupCopy {
    /// It reads none of the topics.
    Unrelated,
    Equal,
    /// It has members in this cluster, and only they may commit.
    InUse,
}

impl Follower {
    /// The groups at the source that the link selects.
    pub(super) fn source_groups(&mut self) -> Result<Gathered<Vec<ListedGroup>>> {
        if self.link.settings.groups.trim().is_empty() {
            return Ok(Gathered::new(Vec::new(), Vec::new()));
        }
        let groups = self.source.client()?.impatiently(Client::gather_groups)?;
        let is_selected = |group: &ListedGroup| {
            self.link.selection.groups.matches(&group.id) && group.kind != "share"
        };
        Ok(groups.map(|all| all.into_iter().filter(is_selected).collect()))
    }

    /// Returns notes.
    pub(super) fn follow_groups(&mut self, survey: &Survey) -> Result<Vec<String>> {
        if self.groups.is_empty() {
            let (groups, gaps) = self.source_groups()?.partial();
            self.groups = groups.into_iter().map(|group| group.id).collect();
            let unlisted = |gap| format!("the source does not list the groups of {gap}");
            self.note("coordinators", gaps.iter().map(unlisted).collect());
        }
        let (began, mut notes) = (Instant::now(), Vec::new());
        while began.elapsed() < ROUND_TIME
            && let Some(group) = self.groups.pop_front()
        {
            match self.copy_group(&group, &survey.local_ends) {
                Ok(GroupCopy::InUse) => notes.push(in_use(&group)),
                Ok(_) => {}
                Err(error) => notes.push(format!(
                    "the offsets of group {group:?} do not follow: {error}"
                )),
            }
        }
        Ok(notes)
    }

    /// Copies a group's offsets in these partitions. None goes beyond the partition's end here:
    /// after a failover, other records get the later offsets, and the group must not skip them.
    pub(super) fn copy_group(&mut self, group: &str, local_ends: &Offsets) -> Result<GroupCopy> {
        let committed = self.source.client()?.committed_offsets(group)?;
        let clamped = committed.into_iter().filter_map(|(partition, offset)| {
            let end = *local_ends.get(&partition)?;
            Some((partition, offset.min(end)))
        });
        let mut wanted: Offsets = clamped.collect();
        if wanted.is_empty() {
            return Ok(GroupCopy::Unrelated);
        }
        let local = self.local.client()?;
        let known = local.committed_offsets(group)?;
        // A failover may have come since the round began.
        let topics = self.link.topics();
        let has_switched = |name: &str| {
            let place = topics.binary_search_by(|topic| topic.name.as_str().cmp(name));
            place.is_ok_and(|at| {
                !topics[at].state.is_mirror() || topics[at].state == MirrorState::Switching
            })
        };
        wanted.retain(|partition, offset| {
            known.get(partition) != Some(offset) && !has_switched(&partition.topic)
        });
        if self.link.is_over() {
            return Err(MirrorError::Conflict("the link has changed".to_owned()));
        }
        if wanted.is_empty() {
            return Ok(GroupCopy::Equal);
        }
        match local
            .set_committed_offsets(group, &wanted)
            .map_err(MirrorError::from)
        {
            Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => Ok(GroupCopy::InUse),
            outcome => outcome.map(|()| GroupCopy::Equal),
        }
    }
}

pub(super) fn in_use(group: &str) -> String {
    format!("group {group:?} keeps its own offsets, because it has members in this cluster")
}
