//! The subscriptions of a group's members, and the state of the topics in them.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_proto::ids::TopicId;

use crate::groups::Topics;
use crate::groups::topic_users::{ANY_TOPIC, USE_BYTES};

/// The topics that a member subscribes to. Members with equal subscriptions share one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subscription {
    /// Topics by name, sorted.
    pub(super) topics: Box<[Rc<str>]>,
    /// A regular expression. All topics that match it belong to the subscription.
    pub(super) pattern: Option<Rc<str>>,
}

/// A subscription and the topics that its pattern matches.
pub(super) type ResolvedSubscription = (Rc<Subscription>, Rc<[Rc<str>]>);

/// The topics that match a regular expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Matches {
    /// The names, sorted.
    pub(super) topics: Rc<[Rc<str>]>,
    /// The version of the topics when they were compared with the expression.
    pub(super) version: u64,
}

/// The memory for one mention of a topic, and for one partition of it: in the target, in the
/// current assignment of a member, and in what is taken.
const MENTION_BYTES: usize = size_of::<Rc<str>>();
const PARTITION_BYTES: usize = 64;

/// Counts the members of each subscription, and remembers the topics as the group last saw them.
#[derive(Debug, Clone, Default)]
pub(super) struct Interests {
    /// Each subscription with its number of members.
    subscriptions: BTreeMap<Rc<Subscription>, usize>,
    /// The topics that each pattern matches. `None` until they were searched.
    patterns: BTreeMap<Rc<str>, Option<Matches>>,
    topics: BTreeMap<Rc<str>, Interest>,
    /// The memory for subscriptions and patterns, and for the assignment of the topics.
    bytes: usize,
    /// The hashes of all `topics`, combined so that their order does not matter.
    hash: u64,
    /// Whether replicas of a topic may have moved to other racks since the last target began.
    pub(super) have_replicas_moved: bool,
    /// Whether [`Interests::names`] may have got another one.
    pub(super) has_new_name: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Interest {
    /// The number of subscriptions that name the topic and of patterns that match it.
    uses: usize,
    /// `None` if the topic does not exist.
    seen: Option<TopicSnapshot>,
}

/// A topic as the group last saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TopicSnapshot {
    pub(super) id: TopicId,
    pub(super) partitions: u32,
    racks_hash: u64,
}

impl Interests {
    /// All subscriptions that have members.
    pub(super) fn subscriptions(&self) -> impl Iterator<Item = (Rc<Subscription>, Rc<[Rc<str>]>)> {
        let subscriptions = self.subscriptions.keys();
        subscriptions.map(|subscription| (subscription.clone(), self.matches(subscription)))
    }

    /// All subscribed topics that exist.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&Rc<str>, TopicSnapshot)> {
        let topics = self.topics.iter();
        topics.filter_map(|(name, interest)| Some((name, interest.seen?)))
    }

    /// All subscribed topics, also those that do not exist. A pattern adds [`ANY_TOPIC`].
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let any = (!self.patterns.is_empty()).then_some(ANY_TOPIC);
        self.topics.keys().map(|name| &**name).chain(any)
    }

    /// At least the number of [`Interests::names`].
    pub(super) fn names_max(&self) -> usize {
        self.topics.len() + self.patterns.len()
    }

    /// The memory for all subscriptions and their assignment.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether any member consumes a topic.
    pub(super) fn has(&self, name: &str) -> bool {
        self.topics.contains_key(name)
    }

    /// A hash of all subscribed topics. It changes when one is created, deleted, or gets partitions
    /// or other racks, and when the subscriptions change. It is written to the log, so every
    /// version of the software must compute the same value.
    pub(super) fn hash(&self) -> i64 {
        self.hash.cast_signed()
    }

    /// Adds a member to a subscription. Returns the shared subscription.
    pub(super) fn add(
        &mut self,
        subscription: Subscription,
        topics: &dyn Topics,
    ) -> Rc<Subscription> {
        if let Some((known, members)) = self.subscriptions.get_key_value(&subscription) {
            let known = known.clone();
            let members = members + 1;
            self.subscriptions.insert(known.clone(), members);
            return known;
        }
        let subscription = Rc::new(subscription);
        self.subscriptions.insert(subscription.clone(), 1);
        for name in &subscription.topics {
            self.read(name, topics);
        }
        if let Some(pattern) = &subscription.pattern {
            self.bytes += pattern.len();
            self.has_new_name = true;
            self.patterns.entry(pattern.clone()).or_default();
        }
        subscription
    }

    /// Removes a member from a subscription. Returns its pattern if no other member uses it.
    pub(super) fn remove(&mut self, subscription: &Rc<Subscription>) -> Option<Rc<str>> {
        let members = self.subscriptions.get_mut(subscription)?;
        *members -= 1;
        if *members > 0 {
            return None;
        }
        self.subscriptions.remove(subscription);
        for name in &subscription.topics {
            self.ignore(name);
        }
        let pattern = subscription.pattern.clone()?;
        self.bytes -= pattern.len();
        if self.is_used(&pattern) {
            return None;
        }
        let matches = self.patterns.remove(&pattern).flatten();
        for name in matches.iter().flat_map(|matches| &*matches.topics) {
            self.ignore(name);
        }
        Some(pattern)
    }

    /// Whether any member subscribes with this pattern.
    pub(super) fn is_used(&self, pattern: &str) -> bool {
        let mut subscriptions = self.subscriptions.keys();
        subscriptions.any(|subscription| subscription.pattern.as_deref() == Some(pattern))
    }

    /// All patterns and the topics that they match.
    pub(super) fn patterns(&self) -> impl Iterator<Item = (&Rc<str>, Option<&Matches>)> {
        let patterns = self.patterns.iter();
        patterns.map(|(pattern, matches)| (pattern, matches.as_ref()))
    }

    /// Sets the topics that a pattern matches. Returns whether they have changed.
    pub(super) fn set_matches(
        &mut self,
        pattern: &Rc<str>,
        matches: Matches,
        topics: &dyn Topics,
    ) -> bool {
        let Some(slot) = self.patterns.get_mut(pattern) else {
            // The pattern is no longer used.
            return false;
        };
        let names = matches.topics.clone();
        let before = slot.replace(matches);
        if before.as_ref().is_some_and(|before| before.topics == names) {
            return false;
        }
        for name in &*names {
            self.read(name, topics);
        }
        for name in before.iter().flat_map(|before| &*before.topics) {
            self.ignore(name);
        }
        true
    }

    /// Whether a subscription contains a topic.
    pub(super) fn reads(&self, subscription: &Subscription, name: &str) -> bool {
        let has = |names: &[Rc<str>]| names.binary_search_by(|own| (**own).cmp(name)).is_ok();
        has(&subscription.topics) || has(&self.matches(subscription))
    }

    /// The topics that a subscription's pattern matches.
    fn matches(&self, subscription: &Subscription) -> Rc<[Rc<str>]> {
        let pattern = subscription.pattern.as_ref();
        let matches = pattern.and_then(|pattern| self.patterns.get(pattern)?.as_ref());
        matches.map_or_else(Rc::default, |matches| matches.topics.clone())
    }

    /// Updates the state of all subscribed topics.
    pub(super) fn refresh(&mut self, topics: &dyn Topics) {
        self.hash = 0;
        for (name, interest) in &mut self.topics {
            self.bytes -= topic_bytes(name, interest.seen);
            let before = std::mem::replace(&mut interest.seen, look_up(name, topics));
            let both = before.zip(interest.seen);
            self.have_replicas_moved |=
                both.is_some_and(|(old, new)| old.racks_hash != new.racks_hash);
            self.bytes += topic_bytes(name, interest.seen);
            self.hash ^= hash(name, interest.seen);
        }
    }

    fn read(&mut self, name: &Rc<str>, topics: &dyn Topics) {
        let interest = self.topics.entry(name.clone()).or_default();
        interest.uses += 1;
        self.bytes += MENTION_BYTES + name.len();
        if interest.uses == 1 {
            self.has_new_name = true;
            interest.seen = look_up(name, topics);
            self.bytes += topic_bytes(name, interest.seen);
            self.hash ^= hash(name, interest.seen);
        }
    }

    fn ignore(&mut self, name: &Rc<str>) {
        let Some(interest) = self.topics.get_mut(name) else {
            return;
        };
        interest.uses -= 1;
        self.bytes -= MENTION_BYTES + name.len();
        if interest.uses == 0 {
            self.bytes -= topic_bytes(name, interest.seen);
            self.hash ^= hash(name, interest.seen);
            self.topics.remove(name);
        }
    }
}

fn topic_bytes(name: &str, seen: Option<TopicSnapshot>) -> usize {
    let partitions = seen.map_or(0, |seen| seen.partitions as usize);
    size_of::<(Rc<str>, Interest)>() + USE_BYTES + 2 * name.len() + partitions * PARTITION_BYTES
}

fn look_up(name: &str, topics: &dyn Topics) -> Option<TopicSnapshot> {
    let topic = topics.by_name(name)?;
    Some(TopicSnapshot {
        id: topic.id,
        partitions: topic.partitions,
        racks_hash: topic.racks_hash,
    })
}

/// A topic's part of the hash; 0 if the topic does not exist.
fn hash(name: &str, seen: Option<TopicSnapshot>) -> u64 {
    let Some(seen) = seen else {
        return 0;
    };
    let id = seen.id.0;
    let partitions = seen.partitions.to_be_bytes();
    let bytes = name.bytes().chain(id).chain(partitions);
    // FNV-1a, followed by a step that spreads each bit over the whole value.
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let hash = hash ^ seen.racks_hash;
    (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
