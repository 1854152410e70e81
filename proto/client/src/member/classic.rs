//! The classic protocol: members join a generation, and one of them assigns the partitions.
//!
//! Every member sends `JoinGroup` and then `SyncGroup`. The answer to the first names the leader
//! and tells it who is in the group. The leader sends the assignment with its `SyncGroup`, and the
//! answer to that has the part of each member.

use std::collections::BTreeSet;

use regex::Regex;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::leave_group_request::MemberIdentity;
use streambus_proto::messages::sync_group_request::SyncGroupRequestAssignment;
use streambus_proto::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};

use super::Partitions;
use super::assignor::{Members, Sizes, Strategy};
use super::subscription::{MemberSubscription, read_assignment, write_assignment};
use super::{
    Farewell, GroupError, GroupRequest, Member, MemberRequest, Membership, Protocol, Step,
    Subscription,
};
use crate::error::{Refusal, refusal};
use crate::router::Topic;

/// What members of such a group assign.
const PROTOCOL_TYPE: &str = "consumer";
/// The longest time between two heartbeats: Kafka's `heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL_MS_MAX: u64 = 3_000;
/// Heartbeats in the time of a session.
const HEARTBEATS_A_SESSION: u64 = 3;
/// How often the leader looks for new partitions, and members with a pattern for new topics.
const LOOK_UP_INTERVAL_MS: u64 = 30_000;

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    /// The member joins the next generation.
    Joining,
    /// The member is in a generation, and asks for its part. The leader knows the members.
    Syncing(Option<Members>),
    /// The member has its part.
    Settled,
}

/// What a member of the classic protocol remembers.
#[derive(Debug)]
pub(super) struct ClassicProtocol {
    assignor: Strategy,
    pattern: Option<Regex>,
    stage: Stage,
    is_leader: bool,
    /// The topics that the member wants to read.
    topics: Vec<String>,
    /// The topics that any member wants to read, if this one is the leader.
    group_topics: BTreeSet<String>,
    /// Those of them that exist.
    sizes: Sizes,
    /// The generation that assigned the member's partitions.
    assigned_in: i32,
    /// When to look up topics. `None` if the member does not need them.
    look_up_at_ms: Option<u64>,
}

impl ClassicProtocol {
    pub(super) fn new(
        assignor: Strategy,
        subscription: &Subscription,
    ) -> Result<ClassicProtocol, GroupError> {
        let (topics, pattern) = match subscription {
            Subscription::Topics(names) => (names.clone(), None),
            Subscription::Pattern(pattern) => {
                let compiled = Regex::new(&format!("^(?:{pattern})$"));
                let compiled = compiled.map_err(|error| {
                    GroupError::Refused(Refusal {
                        code: ErrorCode::InvalidRegularExpression,
                        message: Some(error.to_string()),
                    })
                });
                (Vec::new(), Some(compiled?))
            }
        };
        Ok(ClassicProtocol {
            assignor,
            look_up_at_ms: pattern.is_some().then_some(0),
            pattern,
            stage: Stage::Joining,
            is_leader: false,
            topics,
            group_topics: BTreeSet::new(),
            sizes: Sizes::new(),
            assigned_in: -1,
        })
    }

    pub(super) fn subscribe(
        &mut self,
        base: &mut Membership,
        subscription: &Subscription,
    ) -> Result<(), GroupError> {
        let new = ClassicProtocol::new(self.assignor, subscription)?;
        (self.topics, self.pattern, self.look_up_at_ms) =
            (new.topics, new.pattern, new.look_up_at_ms);
        self.rejoin(base);
        Ok(())
    }

    pub(super) fn is_settled(&self) -> bool {
        self.stage == Stage::Settled
    }

    /// The generation that assigned the member's partitions.
    pub(super) fn assigned_in(&self) -> i32 {
        self.assigned_in
    }

    pub(super) fn next(&self, base: &Membership, now_ms: u64) -> Step {
        if self.look_up_at_ms.is_some_and(|at| at <= now_ms) {
            return Step::LookUp(self.topics_to_look_up());
        }
        match &self.stage {
            Stage::Joining => Step::Ask(GroupRequest::Join(self.join(base))),
            Stage::Syncing(members) => {
                Step::Ask(GroupRequest::Sync(self.sync(base, members.as_ref())))
            }
            Stage::Settled if now_ms < base.due_at_ms => Step::Wait(base.due_at_ms),
            Stage::Settled => Step::Ask(GroupRequest::Heartbeat(heartbeat(base))),
        }
    }

    /// The topics that the member needs to know. `None` for all.
    fn topics_to_look_up(&self) -> Option<Vec<String>> {
        let names = || self.group_topics.iter().cloned().collect();
        self.pattern.is_none().then(names)
    }

    pub(super) fn learn<'t>(
        &mut self,
        base: &mut Membership,
        topics: impl Iterator<Item = &'t Topic>,
        now_ms: u64,
    ) {
        let mut matched = Vec::new();
        let mut sizes = Sizes::new();
        for topic in topics.filter(|topic| !topic.is_internal) {
            if self.group_topics.contains(&*topic.name) {
                let size = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                sizes.insert(topic.name.to_string(), size);
            }
            if { self.pattern.as_ref() }.is_some_and(|pattern| pattern.is_match(&topic.name)) {
                matched.push(topic.name.to_string());
            }
        }
        matched.sort_unstable();
        self.look_up_at_ms = Some(now_ms + LOOK_UP_INTERVAL_MS);
        let has_more = self.is_leader && self.sizes != sizes;
        self.sizes = sizes;
        let has_others = self.pattern.is_some() && self.topics != matched;
        // A change during a rebalance is noticed with the next look.
        if (has_more || has_others) && !matches!(self.stage, Stage::Syncing(_)) {
            self.rejoin(base);
            if has_others {
                self.topics = matched;
            }
        }
    }

    /// Joins the next generation. Members of an eager strategy give up their partitions before.
    fn rejoin(&mut self, base: &mut Membership) {
        self.stage = Stage::Joining;
        if !self.assignor.is_cooperative() {
            base.assign(Partitions::new());
        }
    }

    fn join(&self, base: &Membership) -> JoinGroupRequest<'static> {
        let subscription = MemberSubscription {
            topics: self.topics.clone(),
            owned: base.owned.keys().cloned().collect(),
            generation: self.assigned_in,
        };
        let protocol = JoinGroupRequestProtocol {
            name: self.assignor.name().into(),
            metadata: subscription.write().into(),
        };
        JoinGroupRequest {
            group_id: base.config.group.clone().into(),
            session_timeout_ms: base.config.session_timeout_ms,
            rebalance_timeout_ms: base.config.rebalance_timeout_ms,
            member_id: base.id.clone().into(),
            group_instance_id: base.instance_id(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![protocol].into(),
            ..Default::default()
        }
    }

    fn sync(&self, base: &Membership, members: Option<&Members>) -> SyncGroupRequest<'static> {
        let assignment = members.map(|members| self.assignor.assign(members, &self.sizes));
        let parts = assignment.unwrap_or_default().into_iter();
        let parts = parts.map(|(member_id, partitions)| SyncGroupRequestAssignment {
            member_id: member_id.into(),
            assignment: write_assignment(&partitions).into(),
        });
        SyncGroupRequest {
            group_id: base.config.group.clone().into(),
            generation_id: base.generation,
            member_id: base.id.clone().into(),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(self.assignor.name().into()),
            assignments: parts.collect(),
            group_instance_id: base.instance_id(),
        }
    }

    fn joined(&mut self, base: &mut Membership, answer: &JoinGroupResponse<'_>, now_ms: u64) {
        base.id = answer.member_id.to_string();
        base.generation = answer.generation_id;
        self.is_leader = answer.leader == answer.member_id;
        let mut members = Members::new();
        for member in &answer.members {
            // A member whose subscription cannot be read is assigned nothing.
            let subscription = MemberSubscription::read(&member.metadata).unwrap_or_default();
            members.insert(member.member_id.into_owned(), subscription);
        }
        let topics = members.values().flat_map(|member| &member.topics);
        self.group_topics = topics.cloned().inserted();
        let assigns = self.is_leader && !answer.skip_assignment;
        self.stage = Stage::Syncing(assigns.then_some(members));
        self.look_up_at_ms = if assigns {
            Some(now_ms)
        } else {
            self.pattern
                .is_some()
                .then_some(now_ms + LOOK_UP_INTERVAL_MS)
        };
    }

    fn synced(&mut self, base: &mut Membership, assignment: &[u8], now_ms: u64) {
        // An assignment that cannot be read is none: the leader uses another format.
        let assigned = read_assignment(assignment).unwrap_or_default().into_iter();
        base.assign(assigned.map(|name| (name, TopicId::ZERO)).collect());
        base.due_at_ms = now_ms + heartbeat_interval_ms(base);
        self.assigned_in = base.generation;
        let keeps_all = { base.owned.keys() }.all(|name| base.assigned.contains_key(name));
        self.stage = if keeps_all {
            Stage::Settled
        } else {
            // Others get what this member gives up in the next generation.
            Stage::Joining
        };
    }

    /// What a refusal means for a member that is in the group, or was.
    fn refused(&mut self, base: &mut Membership, refusal: Refusal) -> Result<(), GroupError> {
        match refusal.code {
            ErrorCode::RebalanceInProgress => self.rejoin(base),
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                if refusal.code == ErrorCode::UnknownMemberId {
                    base.id.clear();
                }
                base.fence();
                self.assigned_in = -1;
                self.stage = Stage::Joining;
            }
            _ => return Err(GroupError::of(refusal)),
        }
        Ok(())
    }
}

pub(super) fn heartbeat(base: &Membership) -> HeartbeatRequest<'static> {
    HeartbeatRequest {
        group_id: base.config.group.clone().into(),
        generation_id: base.generation,
        member_id: base.id.clone().into(),
        group_instance_id: base.instance_id(),
    }
}

fn heartbeat_interval_ms(base: &Membership) -> u64 {
    let session_ms = u64::try_from(base.config.session_timeout_ms).unwrap_or(0);
    (session_ms / HEARTBEATS_A_SESSION).min(HEARTBEAT_INTERVAL_MS_MAX)
}

/// The last request of a member that leaves.
pub(super) fn farewell(base: &Membership) -> Farewell {
    let member = MemberIdentity {
        member_id: base.id.clone().into(),
        ..Default::default()
    };
    Farewell::Classic(LeaveGroupRequest {
        group_id: base.config.group.clone().into(),
        members: vec![member].into(),
        ..Default::default()
    })
}

impl Member {
    /// The classic protocol, if the member uses it, and what else it needs.
    fn classic(&mut self) -> Option<(&mut ClassicProtocol, &mut Membership)> {
        match &mut self.protocol {
            Protocol::Classic(classic) => Some((classic, &mut self.base)),
            Protocol::Consumer(_) => None,
        }
    }

    fn refused(&mut self, refusal: Refusal, now_ms: u64) -> Result<(), GroupError> {
        if refusal.code != ErrorCode::RebalanceInProgress {
            self.lost(now_ms);
        }
        let Some((classic, base)) = self.classic() else {
            return Ok(());
        };
        classic.refused(base, refusal)
    }
}

impl MemberRequest for JoinGroupRequest<'_> {
    fn report(
        member: &mut Member,
        response: &Self::Response<'_>,
        now_ms: u64,
    ) -> Result<(), GroupError> {
        let refusal = refusal(response.error_code, None);
        if let Some(refusal) = refusal.filter(|it| it.code != ErrorCode::MemberIdRequired) {
            return member.refused(refusal, now_ms);
        }
        let Some((classic, base)) = member.classic() else {
            return Ok(());
        };
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            base.id = response.member_id.to_string();
        } else {
            classic.joined(base, response, now_ms);
        }
        Ok(())
    }
}

impl MemberRequest for SyncGroupRequest<'_> {
    fn report(
        member: &mut Member,
        response: &Self::Response<'_>,
        now_ms: u64,
    ) -> Result<(), GroupError> {
        if let Some(refusal) = refusal(response.error_code, None) {
            return member.refused(refusal, now_ms);
        }
        if let Some((classic, base)) = member.classic() {
            classic.synced(base, &response.assignment, now_ms);
        }
        Ok(())
    }
}

impl MemberRequest for HeartbeatRequest<'_> {
    fn report(
        member: &mut Member,
        response: &Self::Response<'_>,
        now_ms: u64,
    ) -> Result<(), GroupError> {
        if let Some(refusal) = refusal(response.error_code, None) {
            return member.refused(refusal, now_ms);
        }
        member.base.due_at_ms = now_ms + heartbeat_interval_ms(&member.base);
        Ok(())
    }
}
