//! The record of a classic group in the log: its generation, members and assignments. Members that
//! are still joining are not written; they join again if the coordinator restarts.

use streambus_proto::coordinators::group_metadata_value::MemberMetadata;
use streambus_proto::coordinators::{GroupMetadataKey, GroupMetadataValue};

use super::members::{ClassicMember, Members, Protocol};
use super::{ClassicGroup, GroupState};
use crate::groups::Turn;

/// Like Kafka, write the newest version that older brokers can read (KIP-915).
const VALUE_VERSION: i16 = 3;

impl ClassicGroup {
    /// Writes the group's record. The group must not be in a rebalance.
    pub(crate) fn store(&self, turn: &mut Turn<'_>) {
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
        turn.put(&key, &value, VALUE_VERSION);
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
            let (client_id, client_host) = (&*stored.client_id, &*stored.client_host);
            let mut member = ClassicMember::new(instance, client_id, client_host, vec![protocol]);
            member.session_timeout_ms = stored.session_timeout;
            member.rebalance_timeout_ms = match stored.rebalance_timeout {
                -1 => stored.session_timeout,
                timeout => timeout,
            };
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
            }
        }
        if let Some(next) = self.deadline() {
            turn.wake_by(next);
        }
        if self.members.len() > turn.settings.max_size {
            self.begin_join_phase(turn);
        }
    }
}
