//! Converts between classic groups and consumer groups.

use super::members::{ClassicMember, Members, Protocol};
use super::offsets::CONSUMER_PROTOCOL;
use super::{ClassicGroup, GroupState};
use crate::groups::MemberId;
use crate::groups::Turn;

/// A member that moves between the two kinds of groups.
#[derive(Debug, Clone)]
pub(crate) struct Migrant {
    pub(crate) id: MemberId,
    pub(crate) instance: Option<Box<str>>,
    pub(crate) client_id: Box<str>,
    pub(crate) client_host: Box<str>,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    /// The assignment strategies that it supports, with its metadata for each.
    pub(crate) protocols: Vec<(Box<str>, Box<[u8]>)>,
    /// The assignment from its strategy.
    pub(crate) assignment: Box<[u8]>,
}

impl ClassicGroup {
    /// Creates a classic group from these members and their assignments. If the group is not
    /// stable, its members must join again. Until they have, the log has the group without members.
    /// So after a restart of the coordinator, no member continues with an incomplete assignment.
    pub(crate) fn from_members(
        generation: i32,
        migrants: Vec<Migrant>,
        is_stable: bool,
        turn: &mut Turn<'_>,
    ) -> ClassicGroup {
        let mut members = Members::default();
        for migrant in migrants {
            let protocols = migrant.protocols.into_iter();
            let protocols = protocols.map(|(name, metadata)| Protocol { name, metadata });
            let mut member = ClassicMember::new(
                migrant.instance.as_deref(),
                &migrant.client_id,
                &migrant.client_host,
                protocols.collect(),
            );
            member.session_timeout_ms = migrant.session_timeout_ms;
            member.rebalance_timeout_ms = migrant.rebalance_timeout_ms;
            member.assignment = migrant.assignment;
            member.heard(turn.context.now);
            turn.wake_by(member.session_ends);
            members.insert(migrant.id, member);
        }
        let leader = members.iter().next().map(|(id, _)| id.clone());
        let mut empty = ClassicGroup {
            generation,
            protocol_type: Some(CONSUMER_PROTOCOL.into()),
            ..ClassicGroup::new(turn.context.now_ms)
        };
        let mut group = ClassicGroup {
            state: GroupState::Stable,
            protocol: members.elect_protocol().map(Box::from),
            leader,
            members,
            ..empty.clone()
        };
        if is_stable {
            group.store(turn);
        } else {
            empty.store(turn);
            group.begin_join_phase(turn);
        }
        group
    }

    /// The members and their generation, if they consume topics.
    pub(crate) fn migrants(&self) -> Option<(i32, Vec<Migrant>)> {
        if !self.is_consumer() {
            return None;
        }
        let members = self.members.iter().map(|(id, member)| {
            let protocols = member.protocols().iter();
            Migrant {
                id: id.clone(),
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                session_timeout_ms: member.session_timeout_ms,
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                protocols: protocols
                    .map(|own| (own.name.clone(), own.metadata.clone()))
                    .collect(),
                assignment: member.assignment.clone(),
            }
        });
        Some((self.generation, members.collect()))
    }
}
