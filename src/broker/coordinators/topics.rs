//! The topics that coordinators store their state in, and their view of all topics.

use std::borrow::Cow;

use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant::{joined, marked_prefix, split_marked};
use streambus_rules::groups::{Topic, Topics};

use streambus_metadata::{Image, TopicOrView};

/// The topic that stores groups and committed offsets.
pub const OFFSETS_TOPIC: &str = InternalTopic::OFFSETS.name();
/// The topic that stores transactions.
pub const TRANSACTIONS_TOPIC: &str = InternalTopic::TRANSACTIONS.name();

/// The topics and views of an image that belong to one tenant, by the names that it knows.
pub(super) struct ImageTopics<'a>(&'a Image, Option<&'a str>);

impl<'a> ImageTopics<'a> {
    /// Those that the group with this stored id sees.
    pub(super) fn new(image: &'a Image, group: &'a str) -> ImageTopics<'a> {
        ImageTopics(image, split_marked(group).map(|(tenant, _)| tenant))
    }

    fn stored<'n>(&self, name: &'n str) -> Cow<'n, str> {
        self.1.map_or(name.into(), |id| joined(id, name).into())
    }

    fn own<'t>(&self, topic: TopicOrView<'t>) -> Option<Topic<'t>> {
        (topic.base.tenant() == self.1).then(|| seen(topic))
    }
}

impl Topics for ImageTopics<'_> {
    fn version(&self) -> u64 {
        self.0.index().0
    }

    fn by_name(&self, name: &str) -> Option<Topic<'_>> {
        self.own(self.0.topic_or_view(&self.stored(name))?)
    }

    fn shareable(&self, name: &str) -> Option<Topic<'_>> {
        self.own(self.0.topic(&self.stored(name))?.into())
    }

    fn by_id(&self, id: TopicId) -> Option<Topic<'_>> {
        self.own(self.0.topic_or_view_by_id(id)?)
    }

    fn names_after<'a>(&'a self, name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        let stored = self.stored(name);
        let mut behind = self.0.topics_and_views_from(&stored).peekable();
        behind.next_if(|topic| **topic.name() == *stored);
        // A tenant's topics follow each other, and those of the default tenant lie around them.
        let near = behind.take_while(|topic| self.1.is_none() || topic.base.tenant() == self.1);
        Box::new(near.filter_map(|topic| Some(self.own(topic)?.name)))
    }

    fn of_group<'a>(&'a self, group: &'a str) -> Option<Box<dyn Topics + 'a>> {
        let theirs = ImageTopics::new(self.0, group);
        (theirs.1 != self.1).then(|| Box::new(theirs) as _)
    }

    fn is_abandoned(&self, group: &str) -> bool {
        split_marked(group).is_some_and(|(id, _)| {
            let tenant = self.0.tenant(id);
            tenant.is_none_or(|tenant| !group.starts_with(&marked_prefix(id, tenant.created)))
        })
    }

    fn leader_epoch(&self, topic: TopicId, partition: i32) -> Option<LeaderEpoch> {
        let base = self.0.topic_or_view_by_id(topic)?.base;
        Some(base.partition(partition)?.leader_epoch)
    }

    fn racks(&self, topic: TopicId, partition: u32, each: &mut dyn FnMut(&str)) {
        let topic = self.0.topic_or_view_by_id(topic).map(|found| found.base);
        let place = topic.and_then(|topic| topic.partitions.get(partition as usize));
        let copies = place.into_iter().flat_map(|place| &place.replicas);
        copies
            .filter_map(|copy| self.0.rack(copy.node))
            .for_each(each);
    }
}

fn seen(topic: TopicOrView<'_>) -> Topic<'_> {
    Topic {
        id: topic.id(),
        name: topic.own_name(),
        partitions: topic.base.partition_count().unsigned_abs(),
        racks_hash: topic.base.racks_hash,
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
