//! Finds the groups that use a topic, so that a change of the topic visits no other group.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;

use streambus_proto::tenant::{joined, split_marked};

use super::Entry;

/// A group with a regular expression counts as a user of this name, which no topic has.
pub(super) const ANY_TOPIC: &str = "";
/// The memory for one topic of one group, without the name. A node of a tree may be half empty.
pub(super) const USE_BYTES: usize = 2 * size_of::<(Rc<str>, Rc<str>)>() + size_of::<Rc<str>>();

/// The groups of each topic: those with offsets, progress or a subscription of the consumer
/// protocol. A group may stay listed after it has stopped using a topic, but is never missing.
#[derive(Debug, Default)]
pub(super) struct TopicUsers {
    /// The stored name of a topic, and the id of a group. Has one pair for each of `Entry::topics`.
    pairs: BTreeSet<(Rc<str>, Rc<str>)>,
}

impl TopicUsers {
    /// The first group of a topic whose id is greater than `after`.
    pub(super) fn next(&self, topic: &Rc<str>, after: Option<&Rc<str>>) -> Option<&Rc<str>> {
        let from = match after {
            Some(id) => Bound::Excluded((topic.clone(), id.clone())),
            None => Bound::Included((topic.clone(), Rc::default())),
        };
        let (found, id) = self.pairs.range((from, Bound::Unbounded)).next()?;
        (found == topic).then_some(id)
    }

    /// Lists a group for one more topic, which has the name that the group knows.
    pub(super) fn add(&mut self, entry: &mut Entry, topic: &str) {
        let topic = stored_name(&entry.id, topic);
        if self.pairs.insert((topic.clone(), entry.id.clone())) {
            entry.topics.push(topic);
        }
    }

    /// Follows an event of a group. This reads the group's topics only if it has a new one, or is
    /// listed for more than it can have. So heartbeats and commits pay nothing.
    pub(super) fn follow(&mut self, entry: &mut Entry) {
        let has_new_offsets = entry.offsets.take_new_topic();
        let has_new_topic = entry.group.take_new_topic() || has_new_offsets;
        let count_max = entry.offsets.topic_count_max() + entry.group.topic_count_max();
        if !has_new_topic && entry.topics.len() <= count_max {
            return;
        }
        let names: BTreeSet<&str> = entry.offsets.topics().chain(entry.group.topics()).collect();
        // The prefix of a tenant keeps their order.
        let names = names.into_iter().map(|name| stored_name(&entry.id, name));
        let mut names: Vec<Rc<str>> = names.collect();
        let mut is_listed = vec![false; names.len()];
        for old in std::mem::take(&mut entry.topics) {
            match names.binary_search(&old) {
                Ok(place) => (names[place], is_listed[place]) = (old, true),
                Err(_) => assert!(self.pairs.remove(&(old, entry.id.clone()))),
            }
        }
        for (name, _) in names.iter().zip(is_listed).filter(|(_, is)| !is) {
            assert!(self.pairs.insert((name.clone(), entry.id.clone())));
        }
        entry.topics = names;
    }

    /// Removes a group that no longer exists.
    pub(super) fn remove(&mut self, entry: Entry) {
        for topic in entry.topics {
            assert!(self.pairs.remove(&(topic, entry.id.clone())));
        }
    }

    /// The number of pairs of topic and group.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.pairs.len()
    }
}

/// The stored name of the topic that a group knows by this name.
pub(super) fn stored_name(group: &str, topic: &str) -> Rc<str> {
    match split_marked(group) {
        Some((tenant, _)) => joined(tenant, topic).into(),
        None => topic.into(),
    }
}
