//! The records of a consumer group in the log, in Kafka's schemas.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_proto::coordinators::consumer_group_current_member_assignment_value::TopicPartitions;
use streambus_proto::coordinators::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use streambus_proto::coordinators::consumer_group_target_assignment_member_value::TopicPartition as TargetPartitions;
use streambus_proto::coordinators::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataKey,
    ConsumerGroupTargetAssignmentMetadataValue, GroupRecord,
};
use streambus_proto::ids::TopicId;

use super::current::{Current, HeldPartition, PartitionId, State};
use super::interests::{Interests, Matches, Subscription};
use super::member::{ClassicProfile, Profile};
use crate::groups::assign::Assignor;
use crate::groups::{MemberId, Topic, Topics, Turn};

/// The version of all values.
const VERSION: i16 = 0;

impl State {
    /// The number of the state in the log.
    pub(crate) fn number(self) -> i8 {
        match self {
            State::Stable => 0,
            State::Revoking => 1,
            State::Waiting => 2,
        }
    }

    /// An unknown state of a newer version means that the member has not reached its target.
    pub(crate) fn from_number(number: i8) -> State {
        match number {
            0 => State::Stable,
            1 => State::Revoking,
            _ => State::Waiting,
        }
    }
}

/// Writes the group's epoch and the hash of its topics.
pub(super) fn put_epoch(epoch: i32, metadata_hash: i64, turn: &mut Turn<'_>) {
    let key = ConsumerGroupMetadataKey {
        group_id: turn.id.into(),
    };
    let value = ConsumerGroupMetadataValue {
        epoch,
        metadata_hash,
    };
    turn.put(&key, &value, VERSION);
}

pub(super) fn put_target_epoch(epoch: i32, turn: &mut Turn<'_>) {
    let key = ConsumerGroupTargetAssignmentMetadataKey {
        group_id: turn.id.into(),
    };
    let value = ConsumerGroupTargetAssignmentMetadataValue {
        assignment_epoch: epoch,
        assignment_timestamp: turn.context.now_ms,
    };
    turn.put(&key, &value, VERSION);
}

pub(super) fn put_profile(member: &str, profile: &Profile, turn: &mut Turn<'_>) {
    let key = ConsumerGroupMemberMetadataKey {
        group_id: turn.id.into(),
        member_id: member.into(),
    };
    let Subscription { topics, pattern } = &*profile.subscription;
    let classic = profile.classic.as_deref().map(|classic| {
        let protocols = classic.protocols.iter();
        let protocols = protocols.map(|(name, metadata)| ClassicProtocol {
            name: (&**name).into(),
            metadata: (&**metadata).into(),
        });
        ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: protocols.collect(),
        }
    });
    let value = ConsumerGroupMemberMetadataValue {
        instance_id: profile.instance.as_deref().map(Into::into),
        rack_id: profile.rack.as_deref().map(Into::into),
        client_id: (&*profile.client_id).into(),
        client_host: (&*profile.client_host).into(),
        subscribed_topic_names: topics.iter().map(|name| (&**name).into()).collect(),
        subscribed_topic_regex: Some(pattern.as_deref().unwrap_or_default().into()),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        server_assignor: profile.assignor.map(|assignor| assignor.name().into()),
        classic_member_metadata: classic,
    };
    turn.put(&key, &value, VERSION);
}

pub(super) fn put_target(member: &str, target: &[PartitionId], turn: &mut Turn<'_>) {
    let key = ConsumerGroupTargetAssignmentMemberKey {
        group_id: turn.id.into(),
        member_id: member.into(),
    };
    let topics = target.chunk_by(|one, other| one.0 == other.0);
    let topics = topics.map(|partitions| TargetPartitions {
        topic_id: partitions[0].0,
        partitions: partitions.iter().map(|(_, partition)| *partition).collect(),
    });
    let value = ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
    };
    turn.put(&key, &value, VERSION);
}

pub(super) fn put_current(member: &str, current: &Current, turn: &mut Turn<'_>) {
    let key = ConsumerGroupCurrentMemberAssignmentKey {
        group_id: turn.id.into(),
        member_id: member.into(),
    };
    let topics = |held: &[HeldPartition]| {
        let topics = held.chunk_by(|one, other| one.partition.0 == other.partition.0);
        let topics = topics.map(|held| TopicPartitions {
            topic_id: held[0].partition.0,
            partitions: held.iter().map(|held| held.partition.1).collect(),
            assignment_epochs: Some(held.iter().map(|held| held.since).collect()),
        });
        topics.collect()
    };
    let value = ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.number(),
        assigned_partitions: topics(&current.assigned),
        partitions_pending_revocation: topics(&current.revoking),
    };
    turn.put(&key, &value, VERSION);
}

pub(super) fn put_matches(pattern: &str, matches: &Matches, turn: &mut Turn<'_>) {
    let key = ConsumerGroupRegularExpressionKey {
        group_id: turn.id.into(),
        regular_expression: pattern.into(),
    };
    let topics = matches.topics.iter().map(|name| (&**name).into());
    let value = ConsumerGroupRegularExpressionValue {
        topics: topics.collect(),
        version: matches.version.cast_signed(),
        timestamp: turn.context.now_ms,
    };
    turn.put(&key, &value, VERSION);
}

pub(super) fn delete_matches(pattern: &str, turn: &mut Turn<'_>) {
    turn.delete(&ConsumerGroupRegularExpressionKey {
        group_id: turn.id.into(),
        regular_expression: pattern.into(),
    });
}

/// Deletes all records of a member, its partitions first. Kafka reads them in this order.
pub(super) fn delete_member(member: &str, turn: &mut Turn<'_>) {
    turn.delete(&ConsumerGroupCurrentMemberAssignmentKey {
        group_id: turn.id.into(),
        member_id: member.into(),
    });
    turn.delete(&ConsumerGroupTargetAssignmentMemberKey {
        group_id: turn.id.into(),
        member_id: member.into(),
    });
    turn.delete(&ConsumerGroupMemberMetadataKey {
        group_id: turn.id.into(),
        member_id: member.into(),
    });
}

/// Deletes the records of the group itself, after those of its members.
pub(super) fn delete_group(turn: &mut Turn<'_>) {
    turn.delete(&ConsumerGroupTargetAssignmentMetadataKey {
        group_id: turn.id.into(),
    });
    turn.delete(&ConsumerGroupMetadataKey {
        group_id: turn.id.into(),
    });
}

/// The group of a record, and whether the record has a value. `None` for records of other kinds.
pub(super) fn group<'r>(record: &'r GroupRecord<'_>) -> Option<(&'r str, bool)> {
    Some(match record {
        GroupRecord::ConsumerGroupMetadata(key, value) => (&key.group_id, value.is_some()),
        GroupRecord::ConsumerGroupMemberMetadata(key, value) => (&key.group_id, value.is_some()),
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
            (&key.group_id, value.is_some())
        }
        GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
            (&key.group_id, value.is_some())
        }
        GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
            (&key.group_id, value.is_some())
        }
        GroupRecord::ConsumerGroupRegularExpression(key, value) => (&key.group_id, value.is_some()),
        _ => return None,
    })
}

/// The state of a group while its records are read. Compaction removes older records of a key, so
/// records may arrive in another order than they were written.
#[derive(Debug, Clone, Default)]
pub(super) struct ReplayedGroup {
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    pub(super) target_epoch: i32,
    /// When the target epoch was last written, in milliseconds since 1970.
    pub(super) target_written_ms: i64,
    pub(super) members: BTreeMap<MemberId, ReplayedMember>,
    /// The subscriptions. The topics have not been checked yet.
    pub(super) interests: Interests,
    pub(super) patterns: BTreeMap<Rc<str>, Matches>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct ReplayedMember {
    pub(super) profile: Option<Profile>,
    pub(super) current: Option<Current>,
    pub(super) target: Rc<[PartitionId]>,
}

impl ReplayedGroup {
    /// Applies a record of the group.
    pub(super) fn read(&mut self, record: GroupRecord<'_>) {
        match record {
            GroupRecord::ConsumerGroupMetadata(_, Some(value)) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, value) => {
                (self.target_epoch, self.target_written_ms) = value.map_or((0, 0), |value| {
                    (value.assignment_epoch, value.assignment_timestamp)
                });
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                let profile = value.map(|value| profile(&value, &mut self.interests));
                let before = std::mem::replace(&mut self.member(&key.member_id).profile, profile);
                if let Some(before) = before {
                    self.interests.remove(&before.subscription);
                }
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
                let target = value.map_or_else(Rc::default, |value| target(&value));
                self.member(&key.member_id).target = target;
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
                self.member(&key.member_id).current = value.map(|value| current(&value));
            }
            GroupRecord::ConsumerGroupRegularExpression(key, Some(value)) => {
                let topics = value.topics.iter().map(|name| (&*name).into());
                let mut topics: Vec<Rc<str>> = topics.collect();
                topics.sort_unstable();
                let matches = Matches {
                    topics: topics.into(),
                    // The topics may have changed since this was written.
                    version: 0,
                };
                let pattern = (&*key.regular_expression).into();
                self.patterns.insert(pattern, matches);
            }
            GroupRecord::ConsumerGroupRegularExpression(key, None) => {
                self.patterns.remove(&*key.regular_expression);
            }
            // Older versions of Kafka wrote the topics here instead of a hash.
            _ => {}
        }
    }

    fn member(&mut self, id: &str) -> &mut ReplayedMember {
        self.members.entry(id.into()).or_default()
    }
}

/// Stands for the topics while the log is read.
struct NoTopics;

impl Topics for NoTopics {
    fn version(&self) -> u64 {
        0
    }

    fn by_name(&self, _name: &str) -> Option<Topic<'_>> {
        None
    }

    fn by_id(&self, _id: TopicId) -> Option<Topic<'_>> {
        None
    }

    fn names_after<'a>(&'a self, _name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        Box::new(std::iter::empty())
    }
}

fn profile(value: &ConsumerGroupMemberMetadataValue<'_>, interests: &mut Interests) -> Profile {
    let owned = |name: &str| -> Rc<str> { name.into() };
    let mut topics: Vec<Rc<str>> = { value.subscribed_topic_names.iter() }
        .map(|name| owned(&name))
        .collect();
    topics.sort_unstable();
    topics.dedup();
    let pattern = value.subscribed_topic_regex.as_deref();
    let subscription = Subscription {
        topics: topics.into(),
        pattern: pattern.filter(|pattern| !pattern.is_empty()).map(owned),
    };
    let classic = value.classic_member_metadata.as_ref().map(|classic| {
        let protocols = classic.supported_protocols.iter();
        let protocols = protocols.map(|own| ((&*own.name).into(), (&*own.metadata).into()));
        Rc::new(ClassicProfile {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: protocols.collect(),
        })
    });
    Profile {
        instance: value.instance_id.as_deref().map(owned),
        rack: value.rack_id.as_deref().map(owned),
        client_id: owned(&value.client_id),
        client_host: owned(&value.client_host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.as_deref().and_then(Assignor::named),
        subscription: interests.add(subscription, &NoTopics),
        classic,
    }
}

fn target(value: &ConsumerGroupTargetAssignmentMemberValue<'_>) -> Rc<[PartitionId]> {
    let mut target: Vec<PartitionId> = Vec::new();
    for topic in &value.topic_partitions {
        let partitions = topic.partitions.iter();
        target.extend(partitions.map(|partition| (topic.topic_id, partition)));
    }
    target.sort_unstable();
    target.into()
}

fn current(value: &ConsumerGroupCurrentMemberAssignmentValue<'_>) -> Current {
    let held = |topics: &streambus_proto::wire::Array<'_, TopicPartitions<'_>>| {
        let mut all = Vec::new();
        for topic in topics {
            let epochs = topic.assignment_epochs.iter().flatten();
            // Older versions of Kafka did not write these epochs.
            let epochs = epochs.chain(std::iter::repeat(value.member_epoch));
            let partitions = topic.partitions.iter().zip(epochs);
            all.extend(partitions.map(|(partition, since)| HeldPartition {
                partition: (topic.topic_id, partition),
                since,
            }));
        }
        all.sort_unstable();
        all
    };
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: State::from_number(value.state),
        assigned: held(&value.assigned_partitions),
        revoking: held(&value.partitions_pending_revocation),
    }
}

#[cfg(test)]
impl super::ConsumerGroup {
    /// All that the log must bring back.
    pub(crate) fn stored(&self) -> impl std::fmt::Debug + PartialEq + use<> {
        let members = self.members.iter().map(|(id, member)| {
            let super::Member {
                profile,
                current,
                target,
                ..
            } = member.clone();
            (id.clone(), profile, current, target)
        });
        let patterns = self.interests.patterns();
        let patterns = patterns.map(|(pattern, matches)| {
            let topics = matches.map(|matches| matches.topics.clone());
            (pattern.clone(), topics)
        });
        (
            (self.epoch, self.metadata_hash, self.target_epoch),
            members.collect::<Vec<_>>(),
            patterns.collect::<Vec<_>>(),
        )
    }

    /// The ids of its members.
    pub(crate) fn member_ids(&self) -> Vec<MemberId> {
        self.members.keys().cloned().collect()
    }
}
