//! Members of the classic protocol in a consumer group. They exist while the clients of a group are
//! upgraded one after another (KIP-848, "online migration").
//!
//! Such a member joins and asks for its assignment as usual. The broker answers at once from the
//! group's target assignment. When the member must give up partitions or can get more, its
//! heartbeat tells it to join again.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::leave_group_request::MemberIdentity;
use streambus_proto::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};

use super::ConsumerGroup;
use super::current::State;
use super::heartbeat::Sender;
use super::member::{ClassicProfile, Member};
use super::protocol::{ClassicSubscription, write_assignment};
use crate::groups::classic::{
    BYTES_MAX, CONSUMER_PROTOCOL, ID_REQUIRED_FROM, PROTOCOLS_MAX, answer_leave, join_refused,
    millis, new_member_id,
};
use crate::groups::{Caller, MemberId, Turn};

/// The largest subscription of a classic member, which is read in one step. 50,000 owned partitions
/// take 200 KB.
const METADATA_BYTES_MAX: usize = 1 << 20;

impl ConsumerGroup {
    /// `JoinGroup`.
    pub(crate) fn join(
        &mut self,
        caller: &Caller<'_>,
        request: &JoinGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> JoinGroupResponse<'static> {
        let refused = |error, id: &str| join_refused(error, id, caller.version);
        let said = match self.check_join(caller, request, turn) {
            Ok(said) => said,
            Err(error) => return refused(error, &request.member_id),
        };
        let sender = match self.joiner(caller, request, !said.owned.is_empty()) {
            Ok(sender) => sender,
            Err((error, id)) => return refused(error, &id),
        };
        let id = self.enter(sender, turn);
        let topics = said.topics.iter().map(|name| name.as_str().into());
        let subscription = self.subscription(&id, Some(topics.collect()), Some(""));
        let resubscribed = self.set_profile(&id, subscription, turn, |profile| {
            let instance = request.group_instance_id.as_deref();
            profile.instance = instance.map(Into::into).or(profile.instance.take());
            profile.rack = said.rack.as_deref().map(Into::into).or(profile.rack.take());
            // Version 0 has no separate timeout for rebalances.
            profile.rebalance_timeout_ms = match request.rebalance_timeout_ms {
                -1 => request.session_timeout_ms,
                timeout => timeout,
            };
            profile.set_client(caller);
            let protocols = request.protocols.iter().take(PROTOCOLS_MAX);
            let protocols = protocols.map(|own| ((&*own.name).into(), (&*own.metadata).into()));
            profile.classic = Some(Rc::new(ClassicProfile {
                session_timeout_ms: request.session_timeout_ms,
                protocols: protocols.collect(),
            }));
        });
        self.go_on(turn);
        self.reconcile(&id, Some(&said.owned), resubscribed, turn);
        self.keep_session(&id, turn);
        let member = self.members.get_mut(&id).expect("it has just joined");
        let ends = turn.context.now + millis(member.profile.rebalance_timeout_ms);
        member.deadlines.join = None;
        member.deadlines.sync = Some(ends);
        turn.wake_by(ends);
        JoinGroupResponse {
            generation_id: member.current.epoch,
            protocol_type: Some(CONSUMER_PROTOCOL.into()),
            protocol_name: Some(member.strategy().to_owned().into()),
            // No member leads, because the broker assigns.
            ..join_refused(ErrorCode::None, &id, caller.version)
        }
    }

    /// Whether a classic member may join this group. Returns its metadata.
    fn check_join(
        &self,
        caller: &Caller<'_>,
        request: &JoinGroupRequest<'_>,
        turn: &Turn<'_>,
    ) -> Result<ClassicSubscription, ErrorCode> {
        let settings = turn.settings;
        let known = self.members.get(&*request.member_id);
        let protocols = || request.protocols.iter().take(PROTOCOLS_MAX);
        let offered = protocols().map(|own| own.name.len() + own.metadata.len());
        let bytes = caller.client_id.len() + offered.sum::<usize>();
        let growth = bytes.saturating_sub(known.map_or(0, |member| member.profile.bytes()));
        // The group may become a classic one, which writes all members into one record.
        let is_full = turn.is_full || self.profile_bytes + growth > BYTES_MAX;
        if known.is_none() && self.members.len() >= settings.consumer_max_size
            || is_full && growth > 0
            || protocols().any(|own| own.metadata.len() > METADATA_BYTES_MAX)
        {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let all_support = |strategy: &str| {
            let mut members = self.members.values();
            members.all(|member| {
                let classic = member.profile.classic.as_ref();
                classic.is_none_or(|own| own.protocols.iter().any(|(name, _)| **name == *strategy))
            })
        };
        let is_supported = protocols().any(|own| all_support(&own.name));
        let is_allowed = settings.consumer_migration_policy.allows_classic_members();
        if !is_allowed || request.protocol_type != CONSUMER_PROTOCOL || !is_supported {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // A member sends the same subscription with each strategy, so read the first.
        let first = request.protocols.iter().next();
        let metadata = first.map_or_default(|own| own.metadata);
        let said = ClassicSubscription::read(&metadata, turn.context.topics);
        said.map_err(|_| ErrorCode::InconsistentGroupProtocol)
    }

    /// Finds or creates the member of a classic client. An error includes the member id for the
    /// response.
    ///
    /// The group does not remember the ids that it has offered. An unknown id with partitions is
    /// that of a removed member, which must learn that it has lost them. So a client that has
    /// partitions and no id enters at once, without an offer.
    fn joiner(
        &self,
        caller: &Caller<'_>,
        request: &JoinGroupRequest<'_>,
        has_partitions: bool,
    ) -> Result<Sender, (ErrorCode, MemberId)> {
        let id = &*request.member_id;
        let known = self.members.get_key_value(id).map(|(id, _)| id);
        let Some(instance) = request.group_instance_id.as_deref() else {
            let new = || new_member_id(caller.client_id, caller.random);
            return match known {
                Some(id) => Ok(Sender::Known(id.clone())),
                None if has_partitions && id.is_empty() => Ok(Sender::New(new())),
                None if has_partitions => Err((ErrorCode::UnknownMemberId, id.into())),
                None if !id.is_empty() => Ok(Sender::New(id.into())),
                None if caller.version >= ID_REQUIRED_FROM => {
                    Err((ErrorCode::MemberIdRequired, new()))
                }
                None => Ok(Sender::New(new())),
            };
        };
        match self.instances.get(instance) {
            Some(owner) if id.is_empty() => Ok(Sender::Returned {
                old: owner.clone(),
                id: new_member_id(instance, caller.random),
            }),
            Some(owner) if **owner == *id => Ok(Sender::Known(owner.clone())),
            Some(_) => Err((ErrorCode::FencedInstanceId, id.into())),
            None if id.is_empty() => Ok(Sender::New(new_member_id(instance, caller.random))),
            None => Err((ErrorCode::UnknownMemberId, id.into())),
        }
    }

    /// `SyncGroup`.
    pub(crate) fn sync(
        &mut self,
        request: &SyncGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<SyncGroupResponse<'static>, ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let id = self.classic_member(&request.member_id, instance, request.generation_id)?;
        let member = &self.members[&id];
        let differs = |said: Option<&str>, own: &str| said.is_some_and(|said| said != own);
        if differs(request.protocol_type.as_deref(), CONSUMER_PROTOCOL)
            || differs(request.protocol_name.as_deref(), member.strategy())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let current = &member.current;
        if self.target_epoch > current.epoch && current.state != State::Revoking {
            self.ask_to_join(&id, turn);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let partitions = current.assigned.iter().map(|held| held.partition);
        let partitions: Vec<_> = partitions.collect();
        let assignment = write_assignment(member.metadata(), &partitions, turn.context.topics);
        self.keep_session(&id, turn);
        if let Some(member) = self.members.get_mut(&id) {
            member.deadlines.sync = None;
        }
        let owned = |name: &Option<std::borrow::Cow<'_, str>>| {
            name.as_deref().map(|name| name.to_owned().into())
        };
        Ok(SyncGroupResponse {
            protocol_type: owned(&request.protocol_type),
            protocol_name: owned(&request.protocol_name),
            assignment: assignment.into(),
            ..SyncGroupResponse::default()
        })
    }

    /// `Heartbeat`. Tells a member to join again if its assignment must change.
    pub(crate) fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let id = self.classic_member(&request.member_id, instance, request.generation_id)?;
        self.keep_session(&id, turn);
        let member = &self.members[&id];
        let may_get_all = || {
            let mut missing = member.target.iter().filter(|partition| {
                let assigned = &member.current.assigned;
                assigned
                    .binary_search_by_key(*partition, |held| held.partition)
                    .is_err()
            });
            missing.all(|partition| !self.taken.of(partition.0).contains(partition.1))
        };
        let has_to_join = self.target_epoch > member.current.epoch
            || match member.current.state {
                State::Stable => false,
                State::Revoking => true,
                State::Waiting => may_get_all(),
            };
        if has_to_join {
            self.ask_to_join(&id, turn);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// The member that sent a classic request, if it is in the current generation.
    fn classic_member(
        &self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<MemberId, ErrorCode> {
        if let Some(instance) = instance {
            let owner = self.instances.get(instance);
            let owner = owner.ok_or(ErrorCode::UnknownMemberId)?;
            if **owner != *id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        let known = self.members.get_key_value(id);
        let classic = known.filter(|(_, member)| member.profile.classic.is_some());
        let (id, member) = classic.ok_or(ErrorCode::UnknownMemberId)?;
        if generation != member.current.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(id.clone())
    }

    /// Tells a member to join again. It has its rebalance timeout to do so.
    fn ask_to_join(&mut self, id: &str, turn: &mut Turn<'_>) {
        if let Some(member) = self.members.get_mut(id) {
            let ends = turn.context.now + millis(member.profile.rebalance_timeout_ms);
            let ends = *member.deadlines.join.get_or_insert(ends);
            turn.wake_by(ends);
        }
    }

    /// `LeaveGroup`. Administrators use it to remove members of the new protocol too.
    pub(crate) fn leave(
        &mut self,
        caller: &Caller<'_>,
        request: &LeaveGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> LeaveGroupResponse<'static> {
        let mut leaving = Vec::new();
        let response = answer_leave(caller.version, request, |member| {
            match self.leaver(member) {
                Ok(id) => {
                    leaving.push(id);
                    ErrorCode::None
                }
                Err(error) => error,
            }
        });
        self.remove(&leaving, turn);
        self.go_on(turn);
        response
    }

    fn leaver(&self, member: &MemberIdentity<'_>) -> Result<MemberId, ErrorCode> {
        let id = &*member.member_id;
        let found = match member.group_instance_id.as_deref() {
            None => self.members.get_key_value(id).map(|(id, _)| id),
            Some(instance) => match self.instances.get(instance) {
                Some(owner) if !id.is_empty() && **owner != *id => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                owner => owner,
            },
        };
        found.cloned().ok_or(ErrorCode::UnknownMemberId)
    }
}

impl Member {
    /// The first strategy that a classic member supports, which counts as its choice.
    fn strategy(&self) -> &str {
        let first = self
            .profile
            .classic
            .as_ref()
            .and_then(|own| own.protocols.first());
        first.map_or("", |(name, _)| name)
    }

    fn metadata(&self) -> &[u8] {
        let first = self
            .profile
            .classic
            .as_ref()
            .and_then(|own| own.protocols.first());
        first.map_or(&[], |(_, metadata)| metadata)
    }
}
