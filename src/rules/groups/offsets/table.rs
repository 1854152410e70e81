//! A compact table of offsets by topic and partition. Most groups have many partitions of few
//! topics.

use std::collections::BTreeMap;

use super::CommittedOffset;
use crate::groups::topic_users::USE_BYTES;

/// Offsets, ordered by topic and partition. Every topic has at least one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OffsetTable {
    topics: BTreeMap<Box<str>, Vec<(i32, CommittedOffset)>>,
    /// The total of [`topic_bytes`] and [`CommittedOffset::bytes`].
    bytes: usize,
    len: usize,
}

/// The memory for a topic, without its offsets.
fn topic_bytes(name: &str) -> usize {
    size_of::<(Box<str>, Vec<(i32, CommittedOffset)>)>() + USE_BYTES + 2 * name.len()
}

impl OffsetTable {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// The number of offsets.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The number of topics.
    pub(super) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// The memory that the table takes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        let partitions = self.topics.get(topic)?;
        let place = partitions.binary_search_by_key(&partition, |(number, _)| *number);
        place.ok().map(|place| &partitions[place].1)
    }

    pub(super) fn put(&mut self, topic: &str, partition: i32, committed: CommittedOffset) {
        self.bytes += committed.bytes();
        let partitions = if let Some(partitions) = self.topics.get_mut(topic) {
            partitions
        } else {
            self.bytes += topic_bytes(topic);
            self.topics.entry(topic.into()).or_default()
        };
        match partitions.binary_search_by_key(&partition, |(number, _)| *number) {
            Ok(place) => {
                let before = std::mem::replace(&mut partitions[place].1, committed);
                self.bytes -= before.bytes();
            }
            Err(place) => {
                // Most topics have one partition, and a vector would allocate room for four.
                if partitions.is_empty() {
                    partitions.reserve_exact(1);
                }
                partitions.insert(place, (partition, committed));
                self.len += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) {
        let Some(partitions) = self.topics.get_mut(topic) else {
            return;
        };
        if let Ok(place) = partitions.binary_search_by_key(&partition, |(number, _)| *number) {
            let (_, removed) = partitions.remove(place);
            self.bytes -= removed.bytes();
            self.len -= 1;
        }
        if partitions.is_empty() {
            self.topics.remove(topic);
            self.bytes -= topic_bytes(topic);
        }
    }

    /// Removes all offsets for which `keep` returns `false`.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&str, i32, &CommittedOffset) -> bool) {
        let bytes = &mut self.bytes;
        self.topics.retain(|topic, partitions| {
            partitions.retain(|(partition, committed)| {
                let keeps = keep(topic, *partition, committed);
                if !keeps {
                    *bytes -= committed.bytes();
                    self.len -= 1;
                }
                keeps
            });
            if partitions.is_empty() {
                *bytes -= topic_bytes(topic);
            }
            !partitions.is_empty()
        });
    }

    /// Each topic with its partitions.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &[(i32, CommittedOffset)])> {
        let topics = self.topics.iter();
        topics.map(|(topic, partitions)| (&**topic, partitions.as_slice()))
    }

    /// Each offset with its topic and partition.
    pub(super) fn into_entries(self) -> impl Iterator<Item = (Box<str>, i32, CommittedOffset)> {
        self.topics.into_iter().flat_map(|(topic, partitions)| {
            let partitions = partitions.into_iter();
            partitions.map(move |(number, committed)| (topic.clone(), number, committed))
        })
    }
}
