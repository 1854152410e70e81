//! The description of a consumer group for administrators.

use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use streambus_proto::messages::list_groups_response::ListedGroup;

use super::ConsumerGroup;
use super::current::PartitionId;
use super::member::Member;
use crate::groups::{MemberId, Topics, Turn};

/// Values for the protocol that a member uses.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

impl ConsumerGroup {
    /// The group's state, in Kafka's words.
    pub(crate) fn state_name(&self) -> &'static str {
        let mut members = self.members.values();
        if self.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if members.all(|member| member.current.is_settled(self.target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(crate) fn listed(&self, id: &str) -> ListedGroup<'static> {
        ListedGroup {
            group_id: id.to_owned().into(),
            protocol_type: "consumer".into(),
            group_state: self.state_name().into(),
            group_type: "consumer".into(),
        }
    }

    /// The group with its members, their partitions and their target partitions.
    pub(crate) fn consumer_described(&self, id: &str, turn: &Turn<'_>) -> DescribedGroup<'static> {
        let members = self.members.iter();
        DescribedGroup {
            group_id: id.to_owned().into(),
            group_state: self.state_name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            assignor_name: self.assignor(turn.settings).name().into(),
            members: members
                .map(|(id, member)| described(id, member, turn.context.topics))
                .collect(),
            ..DescribedGroup::default()
        }
    }
}

fn described(id: &MemberId, member: &Member, topics: &dyn Topics) -> DescribedMember<'static> {
    let profile = &member.profile;
    let owned =
        |name: &Option<std::rc::Rc<str>>| name.as_deref().map(|name| name.to_owned().into());
    let current = &member.current;
    // Include partitions that a member is giving up, because it may still use them.
    let held = current.assigned.iter().chain(&current.revoking);
    let mut held: Vec<PartitionId> = held.map(|held| held.partition).collect();
    held.sort_unstable();
    let names = profile.subscription.topics.iter();
    let pattern = profile.subscription.pattern.as_deref().unwrap_or_default();
    DescribedMember {
        member_id: id.to_string().into(),
        instance_id: owned(&profile.instance),
        rack_id: owned(&profile.rack),
        member_epoch: current.epoch,
        client_id: profile.client_id.to_string().into(),
        client_host: profile.client_host.to_string().into(),
        subscribed_topic_names: names.map(|name| name.to_string().into()).collect(),
        subscribed_topic_regex: Some(pattern.to_owned().into()),
        assignment: assignment(&held, topics),
        target_assignment: assignment(&member.target, topics),
        member_type: if profile.classic.is_some() {
            CLASSIC_MEMBER
        } else {
            CONSUMER_MEMBER
        },
    }
}

/// Leaves out deleted topics, which have no name.
fn assignment(partitions: &[PartitionId], topics: &dyn Topics) -> Assignment<'static> {
    let by_topic = partitions.chunk_by(|one, other| one.0 == other.0);
    let by_topic = by_topic.filter_map(|partitions| {
        let id: TopicId = partitions[0].0;
        Some(TopicPartitions {
            topic_id: id,
            topic_name: topics.by_id(id)?.name.to_owned().into(),
            partitions: partitions.iter().map(|(_, partition)| *partition).collect(),
        })
    });
    Assignment {
        topic_partitions: by_topic.collect(),
    }
}
