//! Identifies a partition, and the ends of its log.

use std::fmt;

use crate::ids::{Offset, TopicId};

/// A partition of a topic. Ordered by topic, then by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionKey {
    /// The topic's id. A topic that is deleted and created again has another id.
    pub topic: TopicId,
    /// The partition's index in its topic, starting at 0.
    pub index: i32,
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = u128::from_be_bytes(self.topic.0);
        write!(formatter, "{topic:032x}-{}", self.index)
    }
}

/// The ends of a partition's log on one node.
///
/// Order: `start ≤ durable_end ≤ end`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogEnds {
    /// The first offset.
    pub start: Offset,
    /// The offset after the last record that is durable on this node.
    pub durable_end: Offset,
    /// The offset after the last record, durable or not. The next record gets this offset.
    pub end: Offset,
}
