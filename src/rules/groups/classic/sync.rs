//! `SyncGroup`: the leader sends the assignment, and each member receives its part.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{SyncGroupRequest, SyncGroupResponse};

use super::members::{ClassicMember, PendingResponse};
use super::rebalance::{refuse, sync_refused};
use super::{ClassicGroup, GroupState};
use crate::groups::{Answer, Caller, Turn};

/// From this version on, a member must say which protocol it follows.
const PROTOCOL_REQUIRED_FROM: i16 = 5;

/// Whether a member says which protocol it follows, as far as it must.
pub(crate) fn names_protocol(version: i16, request: &SyncGroupRequest<'_>) -> bool {
    version < PROTOCOL_REQUIRED_FROM
        || request.protocol_type.is_some() && request.protocol_name.is_some()
}

impl ClassicGroup {
    /// Answers with the member's part of the assignment, once the leader has sent it.
    pub(crate) fn sync(
        &mut self,
        caller: &Caller<'_>,
        request: &SyncGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        let id = &*request.member_id;
        if let Err(error) = self.check_sync(request, turn.is_full) {
            turn.answer(caller.ticket, Answer::Sync(sync_refused(error)));
            return;
        }
        if let Some(member) = self.members.get_mut(id) {
            member.synced = true;
        }
        let waiting = PendingResponse::Sync {
            ticket: Some(caller.ticket),
        };
        let before = self.members.set_waiting(id, Some(waiting));
        // Answer an earlier request of the same member. Its client no longer waits for it.
        let answers = &mut turn.outcome.answers;
        refuse(before, ErrorCode::RebalanceInProgress, id, answers);
        if self.state == GroupState::Stable {
            self.answer_sync(id, ErrorCode::None, turn);
        } else if self.leader.as_deref() == Some(id) {
            self.assign(request, turn);
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest<'_>, is_full: bool) -> Result<(), ErrorCode> {
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differ = |said: Option<&str>, own: Option<&str>| {
            said.zip(own).is_some_and(|(said, own)| said != own)
        };
        if differ(
            request.protocol_type.as_deref(),
            self.protocol_type.as_deref(),
        ) || differ(request.protocol_name.as_deref(), self.protocol.as_deref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let parts = request.assignments.iter();
        let assigned: usize = parts.map(|part| part.assignment.len()).sum();
        match self.state {
            GroupState::Preparing(_) => Err(ErrorCode::RebalanceInProgress),
            _ if !self.members.may_be_assigned(assigned, is_full) => {
                Err(ErrorCode::GroupMaxSizeReached)
            }
            _ => Ok(()),
        }
    }

    /// Stores the leader's assignment and answers all members. Members that the leader left out get
    /// an empty assignment.
    fn assign(&mut self, request: &SyncGroupRequest<'_>, turn: &mut Turn<'_>) {
        let parts = request.assignments.iter();
        let mut parts: BTreeMap<_, _> = parts
            .map(|part| (part.member_id, part.assignment))
            .collect();
        self.members
            .assign(|id| parts.remove(id).unwrap_or_default().into());
        self.enter(GroupState::Stable, turn);
        self.store(turn);
        let ids: Vec<_> = self.members.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.answer_sync(&id, ErrorCode::None, turn);
        }
    }

    /// Answers a member that waits for its assignment, and restarts its session.
    pub(super) fn answer_sync(&mut self, id: &str, error: ErrorCode, turn: &mut Turn<'_>) {
        let member = self.members.get(id);
        if !member.is_some_and(ClassicMember::is_syncing) {
            return;
        }
        let waited = self.members.set_waiting(id, None);
        let Some(member) = self.members.get_mut(id) else {
            return;
        };
        member.heard(turn.context.now);
        turn.wake_by(member.session_ends);
        let Some(PendingResponse::Sync {
            ticket: Some(ticket),
        }) = waited
        else {
            return;
        };
        let response = if error == ErrorCode::None {
            let owned =
                |name: &Option<Box<str>>| name.as_deref().map(|name| name.to_owned().into());
            SyncGroupResponse {
                protocol_type: owned(&self.protocol_type),
                protocol_name: owned(&self.protocol),
                assignment: member.assignment.to_vec().into(),
                ..SyncGroupResponse::default()
            }
        } else {
            sync_refused(error)
        };
        turn.answer(ticket, Answer::Sync(response));
    }
}
