//! Decides who may commit and read the offsets of a consumer group.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use streambus_proto::error_code::ErrorCode;

use super::ConsumerGroup;
use super::current::PartitionId;
use super::member::Member;
use crate::groups::offsets::{Committer, Retention};

/// From this version on, `OffsetCommit` has the member's epoch.
pub(crate) const EPOCH_FROM: i16 = 9;

impl ConsumerGroup {
    /// Whether offsets of these partitions may be committed. Returns the partitions to ignore.
    ///
    /// Applications commit a whole map of offsets, with partitions that have gone to other members.
    /// Kafka accepts that from a member in its epoch, and so do we. But the other members' offsets
    /// stay as they are. A transaction fails whole, because its records depend on every offset.
    pub(crate) fn check_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &[PartitionId],
    ) -> Result<BTreeSet<PartitionId>, ErrorCode> {
        let names_member = !committer.member_id.is_empty() || committer.instance.is_some();
        if committer.generation < 0 {
            // An administrator or a client that manages its partitions itself names no member.
            // Neither do transactions of old clients.
            let is_anonymous = committer.is_transactional && !names_member;
            if self.is_empty() || is_anonymous {
                return Ok(BTreeSet::new());
            }
        }
        let member = self.members.get(committer.member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        let is_classic = member.profile.classic.is_some();
        if !committer.is_transactional && !is_classic && committer.version < EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let stale = if is_classic {
            ErrorCode::IllegalGeneration
        } else {
            committer.exact(ErrorCode::StaleMemberEpoch)
        };
        if !member.current.may_commit(committer.generation, partitions) {
            return Err(stale);
        }
        let foreign = self.foreign(member, partitions);
        if !committer.is_transactional {
            return Ok(foreign);
        }
        // A member may stay in its epoch while it gives up one partition after another, and a
        // commit may arrive late. So a partition without an owner may have had one in between.
        let is_behind = member.current.epoch < self.target_epoch;
        let has_passed_on =
            |(topic, index): &PartitionId| is_behind || self.taken.of(*topic).contains(*index);
        if foreign.iter().any(has_passed_on) {
            return Err(stale);
        }
        Ok(BTreeSet::new())
    }

    /// Those of these partitions that the group assigns, and that the member does not have.
    fn foreign(&self, member: &Member, partitions: &[PartitionId]) -> BTreeSet<PartitionId> {
        let shared = LazyCell::new(|| {
            let topics = self.interests.topics();
            topics.map(|(_, seen)| seen.id).collect::<BTreeSet<_>>()
        });
        let is_assigned = |(topic, index): &PartitionId| {
            self.taken.of(*topic).contains(*index) || shared.contains(topic)
        };
        let others = partitions.iter().copied();
        let others = others.filter(|one| member.current.since(*one).is_none());
        others.filter(is_assigned).collect()
    }

    /// Whether offsets may be read: by a member in its current epoch, or by a client that names no
    /// member.
    pub(crate) fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        let Some(id) = member.or((epoch >= 0).then_some("")) else {
            return Ok(());
        };
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if epoch == member.current.epoch {
            Ok(())
        } else if member.profile.classic.is_some() {
            Err(ErrorCode::IllegalGeneration)
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// Since when the group has not needed its offsets.
    pub(crate) fn retention(&self) -> Retention {
        if self.is_empty() {
            Retention::SinceEmpty(self.empty_since_ms)
        } else {
            Retention::SinceCommit
        }
    }

    /// Whether any member consumes the topic.
    pub(crate) fn reads(&self, topic: &str) -> bool {
        self.interests.has(topic)
    }
}
