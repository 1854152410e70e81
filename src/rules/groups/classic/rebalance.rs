//! Moves a group from one generation to the next.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::join_group_response::JoinGroupResponseMember;
use streambus_proto::messages::{JoinGroupResponse, SyncGroupResponse};

use super::members::{ClassicMember, PendingResponse, millis};
use super::{ClassicGroup, GroupState, InitialDelay, JoinPhase};
use crate::groups::{Answer, Answers, Turn};

impl ClassicGroup {
    /// Called after members joined, left or changed. Starts a join phase, or ends it if all members
    /// have joined.
    pub(super) fn rebalance(&mut self, turn: &mut Turn<'_>) {
        match self.state {
            GroupState::Preparing(_) => self.complete_if_all_joined(turn),
            _ => self.begin_join_phase(turn),
        }
    }

    /// Called after members may have left. `before` is the previous number of members.
    pub(super) fn after_departures(&mut self, before: usize, turn: &mut Turn<'_>) {
        if self.members.len() < before {
            self.rebalance(turn);
        } else {
            self.complete_if_all_joined(turn);
        }
    }

    /// The longest time that any member needs to finish its work before it joins again.
    fn rebalance_timeout(&self) -> Duration {
        let timeouts = self
            .members
            .iter()
            .map(|(_, member)| member.rebalance_timeout_ms);
        millis(timeouts.max().unwrap_or(0))
    }

    pub(super) fn begin_join_phase(&mut self, turn: &mut Turn<'_>) {
        if self.state == GroupState::Completing {
            self.refuse_assignment(turn);
        }
        self.sync_ends = None;
        let now = turn.context.now;
        let timeout = self.rebalance_timeout();
        let mut phase = JoinPhase {
            ends: now + timeout,
            initial: None,
        };
        if self.state == GroupState::Empty {
            let delay = turn.settings.initial_rebalance_delay;
            phase.ends = now + delay;
            phase.initial = Some(InitialDelay {
                delay,
                remaining: timeout.saturating_sub(delay),
                member_came: false,
            });
        }
        turn.wake_by(phase.ends);
        self.enter(GroupState::Preparing(phase), turn);
        self.complete_if_all_joined(turn);
    }

    /// Refuses requests that wait for this generation's assignment. Their members join again.
    fn refuse_assignment(&mut self, turn: &mut Turn<'_>) {
        let ids: Vec<_> = self.members.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.answer_sync(&id, ErrorCode::RebalanceInProgress, turn);
            if let Some(member) = self.members.get_mut(&id) {
                member.assignment = Box::default();
            }
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, turn: &mut Turn<'_>) {
        let GroupState::Preparing(phase) = self.state else {
            return;
        };
        let all_joined = self.members.len() == self.members.joining() && self.pending.is_empty();
        if all_joined && phase.initial.is_none() {
            self.complete_join_phase(turn);
        }
    }

    /// Ends the join phase if its time is up.
    pub(super) fn end_join_phase(&mut self, turn: &mut Turn<'_>) {
        let GroupState::Preparing(phase) = self.state else {
            return;
        };
        if phase.ends > turn.context.now {
            return;
        }
        match phase.initial {
            Some(initial) if initial.member_came && !initial.remaining.is_zero() => {
                let delay = turn.settings.initial_rebalance_delay.min(initial.remaining);
                let extended = JoinPhase {
                    ends: turn.context.now + delay,
                    initial: Some(InitialDelay {
                        delay,
                        remaining: initial.remaining.saturating_sub(initial.delay),
                        member_came: false,
                    }),
                };
                self.state = GroupState::Preparing(extended);
            }
            _ => self.complete_join_phase(turn),
        }
    }

    /// Starts the next generation with the members that have joined, and answers them. Static
    /// members stay in the group even if they have not joined.
    fn complete_join_phase(&mut self, turn: &mut Turn<'_>) {
        let absent = self.members.iter().filter_map(|(id, member)| {
            let stays = member.is_joining() || member.instance.is_some();
            (!stays).then(|| id.clone())
        });
        for id in absent.collect::<Vec<_>>() {
            self.remove(&id, turn);
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            // Only absent static members are left. They return, or their sessions end.
            let ends = turn.context.now + self.rebalance_timeout();
            self.state = GroupState::Preparing(JoinPhase {
                ends,
                initial: None,
            });
            turn.wake_by(ends);
            return;
        }
        self.generation = self.generation.wrapping_add(1) & i32::MAX;
        turn.outcome.has_rebalanced = true;
        self.protocol = self.members.elect_protocol().map(Box::from);
        if self.members.is_empty() {
            self.enter(GroupState::Empty, turn);
            self.store(turn);
            return;
        }
        self.enter(GroupState::Completing, turn);
        let ends = turn.context.now + self.rebalance_timeout();
        self.sync_ends = Some(ends);
        turn.wake_by(ends);
        self.announce_generation(turn);
    }

    /// Makes sure that the leader is one of the members that have joined. Returns whether any
    /// member has joined.
    fn elect_joined_leader(&mut self) -> bool {
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
        if leader.is_some_and(ClassicMember::is_joining) {
            return true;
        }
        let mut members = self.members.iter();
        let joined = members.find(|(_, member)| member.is_joining());
        let Some((id, _)) = joined else {
            return false;
        };
        self.leader = Some(id.clone());
        true
    }

    /// Answers all members that have joined, and restarts all sessions.
    fn announce_generation(&mut self, turn: &mut Turn<'_>) {
        let ids: Vec<_> = self.members.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            let waited = self.members.set_waiting(&id, None);
            if let Some(PendingResponse::Join {
                ticket: Some(ticket),
                version,
            }) = waited
            {
                let response = self.joined(&id, version);
                turn.answer(ticket, Answer::Join(response));
            }
            if let Some(member) = self.members.get_mut(&id) {
                member.is_new = false;
                member.synced = false;
                member.heard(turn.context.now);
                turn.wake_by(member.session_ends);
            }
        }
    }

    /// The response to a member that has joined. The leader's response also lists all members.
    pub(super) fn joined(&self, id: &str, version: i16) -> JoinGroupResponse<'static> {
        let leader = self.leader.as_deref().unwrap_or_default();
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members: Vec<_> = if leader == id {
            self.members
                .iter()
                .map(|(id, member)| JoinGroupResponseMember {
                    member_id: id.to_string().into(),
                    group_instance_id: member
                        .instance
                        .as_deref()
                        .map(|name| name.to_owned().into()),
                    metadata: member
                        .metadata(protocol)
                        .unwrap_or_default()
                        .to_vec()
                        .into(),
                })
                .collect()
        } else {
            Vec::new()
        };
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self
                .protocol_type
                .as_deref()
                .map(|name| name.to_owned().into()),
            protocol_name: Some(protocol.to_owned().into()),
            leader: leader.to_owned().into(),
            member_id: id.to_owned().into(),
            members: members.into(),
            ..join_refused(ErrorCode::None, "", version)
        }
    }

    /// Removes members that joined and did not ask for their assignment in time.
    pub(super) fn end_sync_phase(&mut self, turn: &mut Turn<'_>) {
        if self.sync_ends.is_none_or(|ends| ends > turn.context.now) {
            return;
        }
        self.sync_ends = None;
        let silent = self.members.iter().filter(|(_, member)| !member.synced);
        let silent: Vec<_> = silent.map(|(id, _)| id.clone()).collect();
        for id in &silent {
            self.remove(id, turn);
        }
        if !silent.is_empty() {
            self.begin_join_phase(turn);
        }
    }

    /// Refuses all waiting requests, because this core is no longer the coordinator or the group
    /// changes its kind.
    pub(crate) fn dismiss(&mut self, error: ErrorCode, answers: &mut Answers) {
        let ids: Vec<_> = self.members.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            let waited = self.members.set_waiting(&id, None);
            refuse(waited, error, &id, answers);
        }
    }

    /// Removes a member, and tells its waiting request that the member is unknown.
    pub(super) fn remove(&mut self, id: &str, turn: &mut Turn<'_>) {
        let waited = self.members.set_waiting(id, None);
        let answers = &mut turn.outcome.answers;
        refuse(waited, ErrorCode::UnknownMemberId, "", answers);
        self.members.remove(id);
        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.iter().next().map(|(id, _)| id.clone());
        }
    }
}

/// Refuses a waiting request. `member_id` is the id for the response to `JoinGroup`.
pub(super) fn refuse(
    waited: Option<PendingResponse>,
    error: ErrorCode,
    member_id: &str,
    answers: &mut Answers,
) {
    match waited {
        Some(PendingResponse::Join {
            ticket: Some(ticket),
            version,
        }) => {
            let response = join_refused(error, member_id, version);
            answers.push(ticket, Answer::Join(response));
        }
        Some(PendingResponse::Sync {
            ticket: Some(ticket),
        }) => answers.push(ticket, Answer::Sync(sync_refused(error))),
        _ => {}
    }
}

/// A response to `JoinGroup` without a generation.
pub(crate) fn join_refused(
    error: ErrorCode,
    member_id: &str,
    version: i16,
) -> JoinGroupResponse<'static> {
    JoinGroupResponse {
        error_code: error.into(),
        member_id: member_id.to_owned().into(),
        // "No protocol" is null if the version allows null, otherwise the empty string.
        protocol_name: (version < 7).then(|| "".into()),
        ..JoinGroupResponse::default()
    }
}

/// A response to `SyncGroup` without an assignment.
pub(crate) fn sync_refused(error: ErrorCode) -> SyncGroupResponse<'static> {
    SyncGroupResponse {
        error_code: error.into(),
        ..SyncGroupResponse::default()
    }
}
