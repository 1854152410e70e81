//! The record of a classic group in the log: its generation, members and assignments. Members that
//! are still joining are not written; they join again if the coordinator restarts.

use std::time::Duration;

use streambus_proto::coordinators::group_metadata_value::MemberMetadata;
use streambus_proto::coordinators::{GroupMetadataKey, GroupMetadataValue};

use super::members::{ClassicMember, Members, Protocol, millis};
use super::{ClassicGroup, GroupState};
use crate::groups::Turn;

/// Like Kafka, write the newest version that older brokers can read (KIP-915).
const VALUE_VERSION: i16 = 3;
/// The first version with tagged fields. Kafka skips our tag for the silence of a member.
const MARKED_VERSION: i16 = 4;

/// The record that a new coordinator has read, while some of its members have not been heard.
///
/// A member that is silent for half a session gets a mark in the record. So the next coordinator
/// waits only for the other half. The mark goes when the member is heard.
#[derive(Debug, Clone)]
pub(super) struct LoadedRecord {
    group: ClassicGroup,
    /// Half of the shortest session, and when that has passed.
    half_ms: i32,
    pub(super) mark_at: Option<Duration>,
    has_marks: bool,
}

impl ClassicGroup {
    /// Writes the group's record. The group must not be in a rebalance.
    pub(crate) fn store(&mut self, turn: &mut Turn<'_>) {
        self.loaded = None;
        self.write(VALUE_VERSION, turn);
    }

    /// Writes the loaded record again if a mark comes or goes.
    pub(super) fn store_silence(&mut self, turn: &mut Turn<'_>) {
        let Some(loaded) = &mut self.loaded else {
            return;
        };
        let is_due = loaded.mark_at.take_if(|at| *at <= turn.context.now);
        if is_due.is_none() && !loaded.has_marks {
            return;
        }
        let mut is_changed = false;
        let mut has_marks = false;
        for (id, stored) in loaded.group.members.iter_mut() {
            let live = self.members.get(id);
            let silent_ms = match is_due {
                _ if live.is_some_and(|it| it.deadline() != Some(stored.session_ends)) => 0,
                Some(_) => stored.silent_ms.max(loaded.half_ms),
                None => stored.silent_ms,
            };
            is_changed |= std::mem::replace(&mut stored.silent_ms, silent_ms) != silent_ms;
            has_marks |= silent_ms > 0;
        }
        loaded.has_marks = has_marks;
        match (is_changed, has_marks) {
            (true, true) => loaded.group.write(MARKED_VERSION, turn),
            (true, false) => loaded.group.write(VALUE_VERSION, turn),
            (false, _) => {}
        }
        self.loaded
            .take_if(|it| !it.has_marks && it.mark_at.is_none());
    }

    fn write(&self, version: i16, turn: &mut Turn<'_>) {
        assert!(
            !matches!(
                self.state,
                GroupState::Preparing(_) | GroupState::Completing
            ),
            "the log keeps groups that are settled"
        );
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| MemberMetadata {
            member_id: id.to_string().into(),
            group_instance_id: member.instance.as_deref().map(Into::into),
            client_id: (&*member.client_id).into(),
            client_host: (&*member.client_host).into(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(protocol).unwrap_or_default().into(),
            assignment: (&*member.assignment).into(),
            silent_ms: member.silent_ms,
        });
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.as_deref().unwrap_or_default().into(),
            generation: self.generation,
            protocol: self.protocol.as_deref().map(Into::into),
            leader: self.leader.as_deref().map(Into::into),
            current_state_timestamp: self.state_since_ms.unwrap_or(-1),
            members: members.collect(),
        };
        let key = GroupMetadataKey {
            group: turn.id.into(),
        };
        turn.put(&key, &value, version);
    }

    /// Writes that the group was deleted.
    pub(crate) fn delete(turn: &mut Turn<'_>) {
        turn.delete(&GroupMetadataKey {
            group: turn.id.into(),
        });
    }

    /// Creates a group from its record. Sessions begin when the whole log has been read.
    pub(crate) fn from_record(value: &GroupMetadataValue<'_>) -> ClassicGroup {
        let mut members = Members::default();
        let protocol = value.protocol.as_deref();
        for stored in &value.members {
            let protocol = Protocol {
                name: protocol.unwrap_or_default().into(),
                metadata: (&*stored.subscription).into(),
            };
            let instance = stored.group_instance_id.as_deref();
            let client_id = &*stored.client_id;
            let client_host = &*stored.client_host;
            let mut member = ClassicMember::new(instance, client_id, client_host, vec![protocol]);
            member.session_timeout_ms = stored.session_timeout;
            member.rebalance_timeout_ms = match stored.rebalance_timeout {
                -1 => stored.session_timeout,
                timeout => timeout,
            };
            member.silent_ms = stored.silent_ms.min(stored.session_timeout / 2).max(0);
            member.assignment = (&*stored.assignment).into();
            if members.get(&stored.member_id).is_none() {
                members.insert((&*stored.member_id).into(), member);
            }
        }
        let named = |name: &str| (!name.is_empty()).then(|| name.into());
        ClassicGroup {
            state: if members.is_empty() {
                GroupState::Empty
            } else {
                GroupState::Stable
            },
            state_since_ms: (value.current_state_timestamp != -1)
                .then_some(value.current_state_timestamp),
            generation: value.generation,
            protocol_type: named(&value.protocol_type),
            protocol: protocol.map(Into::into),
            leader: value.leader.as_deref().map(Into::into),
            members,
            ..ClassicGroup::new(0)
        }
    }

    /// Starts the sessions of all members, after the log has been read.
    pub(crate) fn loaded(&mut self, turn: &mut Turn<'_>) {
        for (_, member) in self.members.iter_mut() {
            if member.session_ends.is_zero() {
                member.heard(turn.context.now);
                member.session_ends -= millis(member.silent_ms);
            }
        }
        let shortest = self.members.iter().map(|(_, it)| it.session_timeout_ms);
        let may_mark = self.state == GroupState::Stable;
        if let Some(half_ms) = shortest.min().filter(|_| may_mark).map(|ms| ms / 2) {
            self.loaded = Some(Box::new(LoadedRecord {
                group: self.clone(),
                half_ms,
                mark_at: Some(turn.context.now + millis(half_ms)),
                has_marks: self.members.iter().any(|(_, it)| it.silent_ms > 0),
            }));
        }
        for (_, member) in self.members.iter_mut() {
            member.silent_ms = 0;
        }
        if let Some(next) = self.deadline() {
            turn.wake_by(next);
        }
        if self.members.len() > turn.settings.max_size {
            self.begin_join_phase(turn);
        }
    }
}
