//! The coordinator's part of a share group (KIP-932): its members, and its stored progress.
//!
//! Several members may read a partition, so a new assignment holds at once and is not stored. The
//! leaders of the partitions lend the records (see [`crate::shares`]), and store their progress
//! here. So one log orders each acknowledgement with a reset or the deletion of the group.

mod assign;
mod members;
mod progress;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use streambus_proto::coordinators::{
    ShareEpochKey, ShareEpochValue, ShareRecord, ShareTopicKey, ShareTopicValue,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_proto::share::GROUP_TYPE;

use super::consumer::MemberRefusal;
use super::{MemberId, Topic, Turn};
use members::{AssignmentBasis, ShareMember};
use progress::StoredPartition;

/// The most topics that a group knows.
const TOPICS_MAX: usize = 1_000;
/// The most memory for one of them, with its name.
const TOPIC_BYTES: usize = 320;

/// A share group.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShareGroup {
    /// Counts the assignments.
    epoch: i32,
    members: BTreeMap<MemberId, ShareMember>,
    /// Each topic as it was when the group first subscribed to it.
    topics: BTreeMap<Rc<str>, ShareTopicValue>,
    partitions: BTreeMap<(TopicId, i32), StoredPartition>,
    /// Those of them that a leader must open, for their dead letters or for a deferred start.
    awaiting_leaders: BTreeSet<(TopicId, i32)>,
    /// Whether `partitions` has got another topic.
    has_new_topic: bool,
    basis: AssignmentBasis,
    /// The memory of `members` and `partitions`.
    bytes: usize,
}

impl ShareGroup {
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn knows(&self, member: &str) -> bool {
        self.members.contains_key(member)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.basis.assigned_bytes + self.topics.len() * TOPIC_BYTES
    }

    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    pub(crate) fn listed(&self, id: &str) -> ListedGroup<'static> {
        ListedGroup {
            group_id: id.to_owned().into(),
            protocol_type: GROUP_TYPE.into(),
            group_state: self.state_name().into(),
            group_type: GROUP_TYPE.into(),
        }
    }

    /// Deletes all records of the group.
    pub(crate) fn delete(&self, turn: &mut Turn<'_>) {
        for id in self.members.keys() {
            turn.delete(&members::key(turn.id, id));
        }
        for partition in self.partitions.keys() {
            turn.delete(&progress::key(turn.id, *partition));
        }
        for name in self.topics.keys() {
            turn.delete(&topic_key(turn.id, name));
        }
        turn.delete(&ShareEpochKey {
            group_id: turn.id.into(),
        });
    }

    fn store_epoch(&self, turn: &mut Turn<'_>) {
        let key = ShareEpochKey {
            group_id: turn.id.into(),
        };
        turn.put(&key, &ShareEpochValue { epoch: self.epoch }, 0);
    }

    /// Applies a record. After compaction, they come in any order.
    fn replay(&mut self, record: ShareRecord<'_>) {
        match record {
            ShareRecord::Epoch(_, value) => self.epoch = value.unwrap_or_default().epoch,
            ShareRecord::Member(key, value) => {
                self.set_member(&key.member_id, value.as_ref().map(ShareMember::of));
            }
            ShareRecord::Topic(key, Some(value)) => {
                self.topics.insert(key.topic.into(), value);
            }
            ShareRecord::Topic(key, None) => {
                self.topics.remove(&*key.topic);
            }
            ShareRecord::Partition(key, value) => self.set_partition(
                (key.topic_id, key.partition),
                value.map(StoredPartition::of),
            ),
        }
    }

    /// The number of partitions that are older than the group's subscription. All records of the
    /// others are new to the group. `None` if it does not know the topic.
    fn initial_partitions(&self, topic: &Topic<'_>) -> Option<i32> {
        let first = self.topics.get(topic.name)?;
        Some(if first.topic_id == topic.id {
            first.initial_partitions
        } else {
            0
        })
    }

    /// Checks that the group may know these topics too. At the limit, it forgets those that do not
    /// exist and have no subscriber.
    fn make_room(&mut self, names: &[Rc<str>], turn: &mut Turn<'_>) -> Result<(), MemberRefusal> {
        let fits = |group: &ShareGroup| {
            let new = names
                .iter()
                .filter(|name| !group.topics.contains_key(*name));
            group.topics.len() + new.count() <= TOPICS_MAX
        };
        if names.len() <= TOPICS_MAX && !fits(self) {
            self.topics.retain(|name, _| {
                let stays = turn.context.topics.shareable(name).is_some()
                    || self.members.values().any(|member| member.reads(name));
                if !stays {
                    turn.delete(&topic_key(turn.id, name));
                }
                stays
            });
        }
        if fits(self) {
            return Ok(());
        }
        let message = format!(
            "A share group can't have more than {TOPICS_MAX} topics: delete its offsets of unused ones."
        );
        Err(MemberRefusal::new(ErrorCode::InvalidRequest, message))
    }

    /// Records a topic as it is now, unless the group knows it. A restored group brings its own
    /// number of initial partitions.
    fn learn_topic(&mut self, name: &str, initial_partitions: Option<i32>, turn: &mut Turn<'_>) {
        let topic = turn.context.topics.shareable(name);
        let value = ShareTopicValue {
            topic_id: topic.map_or(TopicId::ZERO, |topic| topic.id),
            initial_partitions: initial_partitions
                .unwrap_or(topic.map_or(0, |topic| topic.partitions.cast_signed())),
        };
        if self
            .topics
            .get(name)
            .is_none_or(|known| initial_partitions.is_some() && *known != value)
        {
            turn.put(&topic_key(turn.id, name), &value, 0);
            self.topics.insert(name.into(), value);
        }
    }
}

fn topic_key<'a>(group: &'a str, topic: &'a str) -> ShareTopicKey<'a> {
    ShareTopicKey {
        group_id: group.into(),
        topic: topic.into(),
    }
}
