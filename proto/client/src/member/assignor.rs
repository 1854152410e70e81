//! How the leader of a classic group divides partitions among its members.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::inserted::Inserted;

use super::subscription::MemberSubscription;
use crate::partition::TopicPartition;

/// A strategy for the assignment of partitions in classic groups. All members must know it.
/// [`Strategy`] has these and more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Divides each topic into ranges. Members give up all partitions before each rebalance.
    Range,
    /// Moves as few partitions as possible. Members keep reading the others during a rebalance.
    CooperativeSticky,
}

/// The number of partitions of each topic.
pub(super) type Sizes = BTreeMap<String, i32>;
/// Members by their ids.
pub(super) type Members = BTreeMap<String, MemberSubscription>;
/// What each member is assigned, by its id.
pub(super) type Assignment = BTreeMap<String, Vec<TopicPartition>>;

/// As [`Assignor`], which cannot grow because programs match on it. This list may.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strategy {
    /// See [`Assignor::Range`].
    Range,
    /// Deals the partitions of all topics to the members in turn. Members give up all partitions
    /// before each rebalance.
    RoundRobin,
    /// See [`Assignor::CooperativeSticky`].
    CooperativeSticky,
}

impl From<Assignor> for Strategy {
    fn from(assignor: Assignor) -> Self {
        match assignor {
            Assignor::Range => Strategy::Range,
            Assignor::CooperativeSticky => Strategy::CooperativeSticky,
        }
    }
}

impl Assignor {
    /// Its name in the protocol.
    pub fn name(self) -> &'static str {
        Strategy::from(self).name()
    }
}

impl Strategy {
    /// Its name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Strategy::Range => "range",
            Strategy::RoundRobin => "roundrobin",
            Strategy::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Whether members keep their partitions while the group rebalances.
    pub(super) fn is_cooperative(self) -> bool {
        self == Strategy::CooperativeSticky
    }

    /// Assigns all partitions of all topics that any member wants to read.
    pub(super) fn assign(self, members: &Members, sizes: &Sizes) -> Assignment {
        match self {
            Strategy::Range => range(members, sizes),
            Strategy::RoundRobin => round_robin(members, sizes),
            Strategy::CooperativeSticky => Sticky::new(members, sizes).assign(),
        }
    }
}

/// The members that want to read each topic, in order.
fn readers<'m>(members: &'m Members, sizes: &Sizes) -> BTreeMap<&'m str, Vec<&'m str>> {
    let mut readers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (id, member) in members {
        let topics: BTreeSet<&String> = member.topics.iter().inserted();
        for topic in topics {
            if sizes.contains_key(topic) {
                readers.entry(topic).or_default().push(id);
            }
        }
    }
    readers
}

fn nothing(members: &Members) -> Assignment {
    members.keys().map(|id| (id.clone(), Vec::new())).inserted()
}

fn range(members: &Members, sizes: &Sizes) -> Assignment {
    let mut assignment = nothing(members);
    for (topic, readers) in readers(members, sizes) {
        let count = i32::try_from(readers.len()).expect("members of one group");
        let each = sizes[topic] / count;
        let more = sizes[topic] % count;
        let mut next = 0;
        for (place, reader) in (0..).zip(readers) {
            let end = next + each + i32::from(place < more);
            let own = (next..end).map(|index| TopicPartition::new(topic, index));
            assignment.entry(reader.to_owned()).or_default().extend(own);
            next = end;
        }
    }
    assignment
}

/// Each partition goes to the next member in the circle that wants its topic. The turn carries over
/// from one topic to the next, as in Kafka.
fn round_robin(members: &Members, sizes: &Sizes) -> Assignment {
    let mut assignment = nothing(members);
    let mut last = None;
    for (topic, readers) in readers(members, sizes) {
        for index in 0..sizes[topic] {
            let next = readers.partition_point(|reader| Some(*reader) <= last);
            let reader = readers[next % readers.len()];
            let own = assignment.entry(reader.to_owned()).or_default();
            own.push(TopicPartition::new(topic, index));
            last = Some(reader);
        }
    }
    assignment
}

/// A balanced assignment with few moves.
struct Sticky<'m> {
    members: &'m Members,
    readers: BTreeMap<&'m str, Vec<&'m str>>,
    /// The member that keeps each partition, unless it has too many.
    owners: BTreeMap<TopicPartition, &'m str>,
    assigned: BTreeMap<&'m str, BTreeSet<TopicPartition>>,
    /// Members by the number of their partitions, the fewest first.
    loads: BTreeSet<(usize, &'m str)>,
}

impl<'m> Sticky<'m> {
    fn new(members: &'m Members, sizes: &Sizes) -> Self {
        let readers = readers(members, sizes);
        let owners = owners(members, &readers, sizes);
        let mut assigned: BTreeMap<&str, BTreeSet<TopicPartition>> = BTreeMap::new();
        for id in members.keys() {
            assigned.insert(id, BTreeSet::new());
        }
        for (partition, owner) in &owners {
            assigned.entry(owner).or_default().insert(partition.clone());
        }
        let loads = assigned.iter().map(|(id, own)| (own.len(), *id)).collect();
        let mut sticky = Sticky {
            members,
            readers,
            owners,
            assigned,
            loads,
        };
        sticky.add_free(sizes);
        sticky.balance();
        sticky
    }

    /// Gives partitions without an owner to the members that have the fewest.
    fn add_free(&mut self, sizes: &Sizes) {
        let topics: Vec<&str> = self.readers.keys().copied().collect();
        for topic in topics {
            for index in 0..sizes[topic] {
                let partition = TopicPartition::new(topic, index);
                if !self.owners.contains_key(&partition)
                    && let Some((_, to)) = self.least_loaded(topic)
                {
                    self.change(to, |own| own.insert(partition));
                }
            }
        }
    }

    /// The member with the fewest partitions that wants to read the topic.
    fn least_loaded(&self, topic: &str) -> Option<(usize, &'m str)> {
        let readers = self.readers.get(topic)?;
        let mut loads = self.loads.iter();
        loads
            .find(|(_, id)| readers.binary_search(id).is_ok())
            .copied()
    }

    fn change(&mut self, id: &'m str, change: impl FnOnce(&mut BTreeSet<TopicPartition>) -> bool) {
        let own = self.assigned.entry(id).or_default();
        self.loads.remove(&(own.len(), id));
        change(own);
        self.loads.insert((own.len(), id));
    }

    /// Moves partitions from members with many to members with at least two fewer. Each move makes
    /// the numbers more equal, so this ends.
    fn balance(&mut self) {
        // A member that has given partitions away may have room for those of one that the pass has
        // already left. Without another pass, that move would cost the group two more rebalances.
        while self.balance_once() {}
    }

    /// Visits the members, those with the most partitions first. Returns whether any has moved.
    fn balance_once(&mut self) -> bool {
        let mut settled: BTreeSet<&str> = BTreeSet::new();
        let mut has_moved = false;
        loop {
            let mut loads = self.loads.iter().rev();
            let most = loads.find(|(_, id)| !settled.contains(id)).copied();
            let Some((load, from)) = most else {
                return has_moved;
            };
            let topics: BTreeSet<_> = { self.assigned[from].iter() }
                .map(|partition| std::sync::Arc::clone(&partition.topic))
                .inserted();
            let relief = topics.iter().find_map(|topic| {
                let (least, to) = self.least_loaded(topic)?;
                (least + 2 <= load).then_some((topic, to))
            });
            let Some((topic, to)) = relief else {
                settled.insert(from);
                continue;
            };
            let mut own = self.assigned[from].iter();
            let moved = own.rfind(|partition| partition.topic == *topic).cloned();
            let Some(moved) = moved else { return has_moved };
            has_moved = true;
            self.change(from, |own| own.remove(&moved));
            self.change(to, |own| own.insert(moved));
            // The receiver may have something for others now.
            settled.remove(to);
        }
    }

    /// The assignment without partitions that another member still reads. Their new owners get them
    /// with the next rebalance, once the old ones have given them up.
    fn assign(self) -> Assignment {
        let mut readers: BTreeMap<&TopicPartition, Vec<&str>> = BTreeMap::new();
        for (id, member) in self.members {
            for partition in &member.owned {
                readers.entry(partition).or_default().push(id);
            }
        }
        let assigned = self.assigned.into_iter().map(|(id, own)| {
            let is_free = |partition: &TopicPartition| {
                let readers = readers.get(partition);
                readers.is_none_or(|readers| readers.iter().all(|reader| *reader == id))
            };
            (id.to_owned(), own.into_iter().filter(is_free).collect())
        });
        assigned.inserted()
    }
}

/// The member that has each partition, for partitions that exist and that the member still wants.
/// Of two members that claim a partition, the one with the later generation has it.
fn owners<'m>(
    members: &'m Members,
    readers: &BTreeMap<&str, Vec<&str>>,
    sizes: &Sizes,
) -> BTreeMap<TopicPartition, &'m str> {
    let mut owners: BTreeMap<TopicPartition, (i32, Option<&str>)> = BTreeMap::new();
    for (id, member) in members {
        for partition in &member.owned {
            let reads = readers.get(&*partition.topic);
            let reads = reads.is_some_and(|readers| readers.contains(&id.as_str()));
            let exists = sizes
                .get(&*partition.topic)
                .is_some_and(|size| partition.index < *size);
            if !reads || !exists {
                continue;
            }
            let owner = owners.entry(partition.clone()).or_insert((i32::MIN, None));
            if member.generation > owner.0 {
                *owner = (member.generation, Some(id));
            } else if member.generation == owner.0 {
                // Neither can be trusted.
                owner.1 = None;
            }
        }
    }
    let owners = owners.into_iter();
    owners
        .filter_map(|(partition, (_, owner))| Some((partition, owner?)))
        .inserted()
}
