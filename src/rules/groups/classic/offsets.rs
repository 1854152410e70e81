//! Decides who may commit and delete the offsets of a classic group, and how long the group needs
//! them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::wire::{Array, DecodeError, Reader};

use super::{ClassicGroup, GroupState};
use crate::groups::Turn;
use crate::groups::offsets::{Committer, Retention};

/// The protocol type of groups that consume topics. Groups of other types, such as those of Kafka
/// Connect and schema registries, assign things of their own.
pub(crate) const CONSUMER_PROTOCOL: &str = "consumer";

impl ClassicGroup {
    /// Whether a member, or a client without membership, may commit offsets. Extends the member's
    /// session.
    pub(crate) fn check_commit(
        &mut self,
        committer: &Committer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let Committer {
            member_id,
            instance,
            generation,
            is_transactional,
            ..
        } = *committer;
        let names_member = generation >= 0 || !member_id.is_empty() || instance.is_some();
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        if names_member {
            self.check_member(member_id, instance)?;
            if generation != self.generation {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !is_transactional {
            return Err(ErrorCode::UnknownMemberId);
        }
        if is_transactional {
            return Ok(());
        }
        if self.state == GroupState::Completing {
            // The member knows the new generation, but not its assignment yet.
            return Err(ErrorCode::RebalanceInProgress);
        }
        if let Some(member) = self.members.get_mut(member_id) {
            member.heard(turn.context.now);
        }
        Ok(())
    }

    /// Whether single offsets may be deleted.
    pub(crate) fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        if self.is_empty() || self.is_consumer() {
            Ok(())
        } else {
            // The broker does not know what such members consume.
            Err(ErrorCode::NonEmptyGroup)
        }
    }

    pub(super) fn is_consumer(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL)
    }

    /// Removes the topics that a member consumes, or might: not all members say what they consume.
    pub(crate) fn retain_unread(&self, topics: &mut BTreeSet<Box<str>>) {
        if !self.is_consumer() {
            return;
        }
        let protocol = self.protocol.as_deref().unwrap_or_default();
        for (_, member) in self.members.iter() {
            if topics.is_empty() {
                return;
            }
            let Some(Ok(names)) = member.metadata(protocol).map(subscribed) else {
                topics.clear();
                return;
            };
            for name in &names {
                topics.remove(&*name);
            }
        }
    }

    pub(crate) fn retention(&self) -> Retention {
        match (self.state, self.state_since_ms) {
            _ if self.protocol_type.is_none() => Retention::SinceCommit,
            (GroupState::Empty, Some(since)) => Retention::SinceEmpty(since),
            (GroupState::Empty, None) => Retention::SinceCommit,
            (GroupState::Stable, _) if self.is_consumer() => Retention::SinceCommit,
            _ => Retention::Needed,
        }
    }
}

/// The topics in a consumer's metadata. All versions begin with the version and the topics.
fn subscribed(metadata: &[u8]) -> Result<Array<'_, Cow<'_, str>>, DecodeError> {
    let mut reader = Reader::new(metadata);
    reader.i16()?;
    reader.array(0)
}
