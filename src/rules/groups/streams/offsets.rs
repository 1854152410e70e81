//! Decides who may commit and read the offsets of a streams group.

use std::collections::BTreeSet;

use streambus_proto::error_code::ErrorCode;

use super::StreamsGroup;
use super::task::{StreamsTask, TaskRole};
use crate::groups::Turn;
use crate::groups::consumer::EPOCH_FROM;
use crate::groups::consumer::current::PartitionId;
use crate::groups::offsets::{Committer, Retention};

impl StreamsGroup {
    /// Whether offsets of these partitions may be committed. Returns the partitions to ignore. The
    /// rules are those of a consumer group, for the tasks that read the partitions.
    pub(crate) fn check_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &[PartitionId],
        turn: &Turn<'_>,
    ) -> Result<BTreeSet<PartitionId>, ErrorCode> {
        let names_member = !committer.member_id.is_empty() || committer.instance.is_some();
        let is_anonymous = committer.is_transactional && !names_member;
        if committer.generation < 0 && (self.members.is_empty() || is_anonymous) {
            return Ok(BTreeSet::new());
        }
        let member = self.members.get(committer.member_id);
        let current = &member.ok_or(ErrorCode::UnknownMemberId)?.current;
        if !committer.is_transactional && committer.version < EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let mut tasks = Vec::new();
        let mut foreign = BTreeSet::new();
        for (topic, partition) in partitions.iter().copied() {
            let name = turn.context.topics.by_id(topic).map_or("", |it| it.name);
            let readers = self.topology.readers_of(name).iter().copied();
            let active = |subtopology| {
                StreamsTask {
                    subtopology,
                    partition,
                }
                .held_as(TaskRole::Active)
            };
            let own = readers
                .map(active)
                .max_by_key(|it| current.since(*it).is_some());
            foreign.extend(
                own.filter(|it| current.since(*it).is_none())
                    .map(|_| (topic, partition)),
            );
            // A topic that no task reads is nobody's in an earlier epoch.
            tasks.push(own.unwrap_or((topic, -1)));
        }
        // The records of a transaction depend on each of its offsets.
        let fails_whole = committer.is_transactional && !foreign.is_empty();
        if fails_whole || !current.may_commit(committer.generation, &tasks) {
            return Err(committer.exact(ErrorCode::StaleMemberEpoch));
        }
        Ok(foreign)
    }

    /// Whether offsets may be read: by a member in its current epoch, or by a client that names no
    /// member.
    pub(crate) fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        let Some(id) = member.or((epoch >= 0).then_some("")) else {
            return Ok(());
        };
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        (epoch == member.current.epoch)
            .then_some(())
            .ok_or(ErrorCode::StaleMemberEpoch)
    }

    /// Since when the group has not needed its offsets.
    pub(crate) fn retention(&self) -> Retention {
        if self.members.is_empty() {
            Retention::SinceEmpty(self.empty_since_ms)
        } else {
            Retention::SinceCommit
        }
    }

    /// Whether any member consumes the topic.
    pub(crate) fn reads(&self, topic: &str) -> bool {
        !self.members.is_empty() && !self.topology.readers_of(topic).is_empty()
    }
}
