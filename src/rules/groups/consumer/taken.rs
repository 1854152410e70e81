//! Keeps track of which partitions the members of a group have.

use rustc_hash::FxHashMap;
use streambus_proto::ids::TopicId;

use super::current::{Current, HeldPartition, PartitionId};

/// All partitions that members have, including those that they are giving up. A partition in here
/// is not assigned to another member, so two members never have the same one.
#[derive(Debug, Clone, Default)]
pub(crate) struct TakenPartitions(FxHashMap<TopicId, Partitions>);

/// A set of a topic's partitions, one bit each.
#[derive(Debug, Clone, Default)]
pub(crate) struct Partitions(Vec<u64>);

impl TakenPartitions {
    /// The partitions of one topic.
    pub(crate) fn of(&self, topic: TopicId) -> &Partitions {
        const NONE: &Partitions = &Partitions(Vec::new());
        self.0.get(&topic).unwrap_or(NONE)
    }

    /// Adds one partition.
    pub(crate) fn insert(&mut self, (topic, partition): PartitionId) {
        self.0.entry(topic).or_default().insert(partition);
    }

    /// Adds all partitions of a member.
    ///
    /// # Panics
    /// If another member has one of them.
    pub(crate) fn take(&mut self, current: &Current) {
        self.each(current, |partitions, held| {
            let was_free = partitions.insert(held.partition.1);
            assert!(was_free, "{held:?} belongs to another member");
        });
    }

    /// Adds a member's partitions from the log. Returns those that another member already has.
    pub(crate) fn take_free(&mut self, current: &mut Current) {
        let is_free = |held: &HeldPartition| {
            let (topic, partition) = held.partition;
            !self.of(topic).contains(partition)
        };
        current.assigned.retain(is_free);
        current.revoking.retain(is_free);
        self.take(current);
    }

    /// Removes all partitions of a member.
    pub(crate) fn free(&mut self, current: &Current) {
        self.each(current, |partitions, held| {
            partitions.remove(held.partition.1);
        });
    }

    fn each(&mut self, current: &Current, mut act: impl FnMut(&mut Partitions, &HeldPartition)) {
        for list in [&current.assigned, &current.revoking] {
            for topic in list.chunk_by(|one, other| one.partition.0 == other.partition.0) {
                let id = topic[0].partition.0;
                let partitions = self.0.entry(id).or_default();
                for held in topic {
                    act(partitions, held);
                }
                if partitions.0.iter().all(|word| *word == 0) {
                    self.0.remove(&id);
                }
            }
        }
    }
}

impl Partitions {
    pub(crate) fn contains(&self, partition: i32) -> bool {
        let (word, bit) = place(partition);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Adds a partition. Returns whether it was new.
    fn insert(&mut self, partition: i32) -> bool {
        let (word, bit) = place(partition);
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        let word = &mut self.0[word];
        let was_free = *word & bit == 0;
        *word |= bit;
        was_free
    }

    fn remove(&mut self, partition: i32) {
        let (word, bit) = place(partition);
        if let Some(word) = self.0.get_mut(word) {
            *word &= !bit;
        }
    }
}

fn place(partition: i32) -> (usize, u64) {
    let partition = partition.cast_unsigned();
    (
        (partition / u64::BITS) as usize,
        1 << (partition % u64::BITS),
    )
}
