//! The topics that coordinators store their state in, and their view of all topics.

use streambus_proto::ids::TopicId;
use streambus_rules::groups::{Topic, Topics};

use streambus_metadata::Image;

/// The topic that stores groups and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic that stores transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The topics of an image.
pub(super) struct ImageTopics<'a>(pub(super) &'a Image);

impl Topics for ImageTopics<'_> {
    fn version(&self) -> u64 {
        self.0.index().0
    }

    fn by_name(&self, name: &str) -> Option<Topic<'_>> {
        self.0.topic(name).map(|topic| seen(topic))
    }

    fn by_id(&self, id: TopicId) -> Option<Topic<'_>> {
        self.0.topic_by_id(id).map(|topic| seen(topic))
    }

    fn names_after<'a>(&'a self, name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        let behind = self.0.topics_behind(name);
        Box::new(behind.map(|topic| &*topic.name))
    }

    fn racks(&self, topic: TopicId, partition: u32, each: &mut dyn FnMut(&str)) {
        let topic = self.0.topic_by_id(topic);
        let place = topic.and_then(|topic| topic.partitions.get(partition as usize));
        let copies = place.into_iter().flat_map(|place| &place.replicas);
        copies
            .filter_map(|copy| self.0.rack(copy.node))
            .for_each(each);
    }
}

fn seen(topic: &streambus_metadata::Topic) -> Topic<'_> {
    Topic {
        id: topic.id,
        name: &topic.name,
        partitions: topic.partition_count().unsigned_abs(),
        racks_hash: topic.racks_hash,
    }
}

/// The partition that stores a group or a transactional id. It is chosen by Java's hash of the
/// text, as in Kafka, so that a topic copied from Kafka can be used.
pub fn partition_of(subject: &str, partitions: i32) -> i32 {
    let hash = subject.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    // Like Kafka's `Utils.abs`: the smallest integer has no positive counterpart and becomes 0.
    let hash = if hash == i32::MIN { 0 } else { hash.abs() };
    hash % partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_hash_as_in_kafka() {
        // Proves the partitions that Java's String.hashCode and Utils.abs give.
        for (subject, partition) in [
            ("", 0),
            ("a", 47),
            ("my-group", 12),
            ("hello", 22),
            ("ü", 2),
            // Its hash is the smallest integer.
            ("polygenelubricants", 0),
        ] {
            assert_eq!(partition_of(subject, 50), partition, "{subject}");
        }
    }
}
