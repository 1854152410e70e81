//! The name of a partition, as every core here uses it.

use std::cmp::Ordering;
use std::sync::Arc;

/// A topic's partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TopicPartition {
    /// The topic's name, shared by all that name it.
    pub topic: Arc<str>,
    /// The partition's number, from 0.
    pub index: i32,
}

impl TopicPartition {
    /// Names a partition.
    pub fn new(topic: impl Into<Arc<str>>, index: i32) -> Self {
        TopicPartition {
            topic: topic.into(),
            index,
        }
    }
}

impl Ord for TopicPartition {
    fn cmp(&self, other: &Self) -> Ordering {
        // Each batch is looked up many times, mostly among partitions that share their name.
        if Arc::ptr_eq(&self.topic, &other.topic) {
            return self.index.cmp(&other.index);
        }
        (&self.topic, self.index).cmp(&(&other.topic, other.index))
    }
}

impl PartialOrd for TopicPartition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
