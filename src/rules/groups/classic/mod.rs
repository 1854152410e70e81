//! Groups of the classic protocol, whose members assign the partitions among themselves.
//!
//! A rebalance has two phases. First all members join (`JoinGroup`) and learn the generation and
//! the leader. Then the leader computes the assignment, and every member gets its part
//! (`SyncGroup`). Sources: Kafka's protocol guide, KIP-62, KIP-345 (static members), KIP-394 (a
//! member first gets an id), KIP-814 (a returning static leader skips the assignment).

mod convert;
mod describe;
mod join;
mod leave;
mod members;
mod offsets;
mod rebalance;
mod record;
mod sync;

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{HeartbeatRequest, HeartbeatResponse};

use super::{Answer, Caller, Turn};
use crate::groups::MemberId;
use members::Members;
use record::LoadedRecord;

pub(crate) use convert::Migrant;
pub(crate) use join::{
    ID_REQUIRED_FROM, PROTOCOLS_MAX, has_long_name, new_member_id, offers_protocols,
};
pub(crate) use leave::{answer_leave, leave_refused};
pub(crate) use members::{BYTES_MAX, millis};
pub(crate) use offsets::CONSUMER_PROTOCOL;
pub(crate) use rebalance::{join_refused, sync_refused};
pub(crate) use sync::names_protocol;

/// The memory for an id that was given out, with the longest name.
const PENDING_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupState {
    /// The group has no members. It is kept for its offsets.
    Empty,
    /// Members are joining, until all have joined or the time is up.
    Preparing(JoinPhase),
    /// All members know the generation. The leader is computing the assignment.
    Completing,
    /// The assignment is known, and members have it or can ask for it.
    Stable,
}

/// The phase in which members may join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct JoinPhase {
    ends: Duration,
    /// For a group that was empty: wait for further members, even when all known ones have joined.
    initial: Option<InitialDelay>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct InitialDelay {
    /// The length of the current delay.
    delay: Duration,
    /// By how much the delay may still be extended.
    remaining: Duration,
    /// Whether a member joined during this delay, which extends it.
    member_came: bool,
}

/// One classic group.
#[derive(Debug, Clone)]
pub(crate) struct ClassicGroup {
    state: GroupState,
    /// When the group entered this state, by the wall clock. Old records do not have it.
    state_since_ms: Option<i64>,
    generation: i32,
    /// The type of what the group assigns. `None` if the group only stores offsets.
    protocol_type: Option<Box<str>>,
    /// The assignment strategy of this generation.
    protocol: Option<Box<str>>,
    leader: Option<MemberId>,
    members: Members,
    /// Ids that were given out but not used yet, with their expiry.
    pending: BTreeMap<MemberId, Duration>,
    /// By when all members must have asked for their assignment.
    sync_ends: Option<Duration>,
    loaded: Option<Box<LoadedRecord>>,
}

impl ClassicGroup {
    /// A group without members, which may store offsets.
    pub(crate) fn new(now_ms: i64) -> ClassicGroup {
        ClassicGroup {
            state: GroupState::Empty,
            state_since_ms: Some(now_ms),
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: Members::default(),
            pending: BTreeMap::new(),
            sync_ends: None,
            loaded: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state == GroupState::Empty
    }

    /// The memory that the members take.
    pub(crate) fn bytes(&self) -> usize {
        self.members.bytes() + self.pending.len() * PENDING_BYTES
    }

    /// Whether the group has no members and none are joining.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_empty() && self.pending.is_empty()
    }

    fn enter(&mut self, state: GroupState, turn: &Turn<'_>) {
        self.state = state;
        self.state_since_ms = Some(turn.context.now_ms);
    }

    /// Answers a member's heartbeat, and extends its session.
    pub(crate) fn heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &HeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        let instance = request.group_instance_id.as_deref();
        let error = match self.check_member(&request.member_id, instance) {
            Err(error) => error,
            Ok(()) if request.generation_id != self.generation => ErrorCode::IllegalGeneration,
            Ok(()) => {
                if let Some(member) = self.members.get_mut(&request.member_id) {
                    member.heard(turn.context.now);
                }
                match self.state {
                    GroupState::Preparing(_) => ErrorCode::RebalanceInProgress,
                    _ => ErrorCode::None,
                }
            }
        };
        self.store_silence(turn);
        let response = HeartbeatResponse {
            error_code: error.into(),
            ..HeartbeatResponse::default()
        };
        turn.answer(caller.ticket, Answer::Heartbeat(response));
    }

    /// Checks that a request comes from a member of this group, and from the newest one of its
    /// instance.
    fn check_member(&self, id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        let member = self.members.get(id);
        let Some(instance) = instance else {
            return member.map(|_| ()).ok_or(ErrorCode::UnknownMemberId);
        };
        if member.is_some_and(|member| member.instance.as_deref() == Some(instance)) {
            return Ok(());
        }
        match self.members.of_instance(instance) {
            Some(_) => Err(ErrorCode::FencedInstanceId),
            None => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// The next time at which a session or a phase ends.
    fn deadline(&self) -> Option<Duration> {
        let phase = match self.state {
            GroupState::Preparing(phase) => Some(phase.ends),
            _ => self.sync_ends,
        };
        let sessions = self
            .members
            .iter()
            .filter_map(|(_, member)| member.deadline());
        let pending = self.pending.values().copied();
        let ends = phase.into_iter().chain(sessions).chain(pending);
        ends.chain(self.loaded.as_ref().and_then(|it| it.mark_at))
            .min()
    }

    /// Ends the sessions and phases whose time is up.
    pub(crate) fn elapsed(&mut self, turn: &mut Turn<'_>) {
        let now = turn.context.now;
        let before = self.members.len();
        self.store_silence(turn);
        self.pending.retain(|_, ends| *ends > now);
        let lost = self.members.iter().filter_map(|(id, member)| {
            let ends = member.deadline()?;
            (ends <= now).then(|| id.clone())
        });
        for id in lost.collect::<Vec<_>>() {
            self.remove(&id, turn);
        }
        self.after_departures(before, turn);
        self.end_join_phase(turn);
        self.end_sync_phase(turn);
        if let Some(next) = self.deadline() {
            turn.wake_by(next);
        }
    }

    /// Forgets a request whose client has disconnected.
    pub(crate) fn forget(&mut self, ticket: super::Ticket) {
        self.members.forget(ticket);
    }
}
