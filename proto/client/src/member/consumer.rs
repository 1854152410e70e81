//! The consumer protocol (KIP-848): the coordinator assigns partitions in its answers to
//! heartbeats.
//!
//! Each heartbeat has all fields. So the answer has the whole assignment, and a lost answer does no
//! harm.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions;
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::{
    Farewell, GroupError, GroupRequest, Member, MemberRequest, Membership, Protocol, Step,
    Subscription,
};
use crate::error::refusal;
use crate::partition::TopicPartition;
use crate::router::{Router, Topic};

/// The epoch with which a member leaves.
const LEAVING: i32 = -1;
/// The same for a static member, whose partitions wait for its return.
const RESTARTING: i32 = -2;

/// What a member of the consumer protocol remembers.
#[derive(Debug, Default)]
pub(super) struct ConsumerProtocol {
    /// The assignment as the coordinator sent it.
    target: Vec<(TopicId, i32)>,
    names: BTreeMap<TopicId, Arc<str>>,
    /// The router's revision that `names` was last compared with.
    compared_in: u64,
    /// Whether the assignment has topics whose names are to be looked up.
    needs_names: bool,
    /// The coordinator keeps the names or the pattern that a heartbeat leaves out.
    pub(super) has_resubscribed: bool,
}

impl ConsumerProtocol {
    pub(super) fn next(&self, base: &Membership, now_ms: u64) -> Step {
        if self.needs_names {
            return Step::LookUp(match &base.config.subscription {
                Subscription::Topics(names) => Some(names.clone()),
                Subscription::Pattern(_) => None,
            });
        }
        if now_ms < base.due_at_ms {
            return Step::Wait(base.due_at_ms);
        }
        Step::Ask(self.heartbeat(base))
    }

    pub(super) fn heartbeat(&self, base: &Membership) -> GroupRequest {
        let mut request = heartbeat(base);
        if self.has_resubscribed {
            request
                .subscribed_topic_names
                .get_or_insert_with(|| Vec::new().into());
            request.subscribed_topic_regex.get_or_insert_default();
        }
        GroupRequest::ConsumerHeartbeat(request)
    }

    pub(super) fn learn<'t>(
        &mut self,
        base: &mut Membership,
        topics: impl Iterator<Item = &'t Topic>,
    ) {
        for topic in topics {
            if self.target.iter().any(|(id, _)| *id == topic.id) {
                self.names.insert(topic.id, Arc::clone(&topic.name));
            }
        }
        self.needs_names = false;
        self.assign(base);
    }

    /// Takes back the partitions whose topics the router has seen replaced. The group may give
    /// those of the new topic to others, and stores no commit for them until then.
    pub(super) fn forget_replaced(&mut self, base: &mut Membership, router: &Router) {
        if std::mem::replace(&mut self.compared_in, router.revision()) == router.revision() {
            return;
        }
        let count = self.names.len();
        self.names
            .retain(|id, name| router.topic(name).is_none_or(|topic| topic.id == *id));
        if self.names.len() < count {
            self.assign(base);
        }
    }

    /// Assigns the partitions whose topics have a known name. A topic without one was deleted, or
    /// is new: the next heartbeat looks it up again.
    fn assign(&self, base: &mut Membership) {
        let named = self.target.iter().filter_map(|(id, index)| {
            let name = Arc::clone(self.names.get(id)?);
            Some((TopicPartition::new(name, *index), *id))
        });
        base.assign(named.collect());
    }

    fn take(
        &mut self,
        base: &mut Membership,
        answer: &ConsumerGroupHeartbeatResponse<'_>,
        now_ms: u64,
    ) {
        base.generation = answer.member_epoch;
        base.due_at_ms = now_ms + u64::try_from(answer.heartbeat_interval_ms).unwrap_or(0);
        let Some(assignment) = &answer.assignment else {
            return;
        };
        self.target.clear();
        for topic in &assignment.topic_partitions {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|partition| (topic.topic_id, partition));
            self.target.extend(partitions);
        }
        let Self { target, names, .. } = self;
        names.retain(|known, _| target.iter().any(|(id, _)| id == known));
        self.needs_names = target.iter().any(|(id, _)| !names.contains_key(id));
        self.assign(base);
    }
}

/// The last heartbeat of a member that leaves.
pub(super) fn farewell(base: &Membership) -> Farewell {
    Farewell::Consumer(ConsumerGroupHeartbeatRequest {
        group_id: base.config.group.clone().into(),
        member_id: base.id.clone().into(),
        member_epoch: base.instance_id.as_ref().map_or(LEAVING, |_| RESTARTING),
        instance_id: base.instance_id(),
        ..Default::default()
    })
}

fn heartbeat(base: &Membership) -> ConsumerGroupHeartbeatRequest<'static> {
    let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for (partition, topic) in &base.owned {
        by_topic.entry(*topic).or_default().push(partition.index);
    }
    let owned = by_topic.into_iter();
    let owned = owned.map(|(topic_id, partitions)| TopicPartitions {
        topic_id,
        partitions: partitions.into(),
    });
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: base.config.group.clone().into(),
        member_id: base.id.clone().into(),
        member_epoch: base.generation,
        instance_id: base.instance_id(),
        rebalance_timeout_ms: base.config.rebalance_timeout_ms,
        topic_partitions: Some(owned.collect()),
        ..Default::default()
    };
    match &base.config.subscription {
        Subscription::Topics(names) => {
            let names = names.iter().map(|name| name.clone().into());
            request.subscribed_topic_names = Some(names.collect());
        }
        Subscription::Pattern(pattern) => {
            request.subscribed_topic_regex = Some(pattern.clone().into());
        }
    }
    request
}

impl MemberRequest for ConsumerGroupHeartbeatRequest<'_> {
    fn report(
        member: &mut Member,
        response: &Self::Response<'_>,
        now_ms: u64,
    ) -> Result<(), GroupError> {
        let Some(refusal) = refusal(response.error_code, response.error_message.as_deref()) else {
            if let Protocol::Consumer(consumer) = &mut member.protocol {
                consumer.take(&mut member.base, response, now_ms);
            }
            return Ok(());
        };
        member.lost(now_ms);
        match refusal.code {
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
                member.base.fence();
                Ok(())
            }
            _ => Err(GroupError::of(refusal)),
        }
    }
}
