//! Computes what each member should have, in short steps.

use std::collections::BTreeMap;
use std::rc::Rc;

use rustc_hash::FxHashMap;
use streambus_proto::ids::TopicId;

use super::ConsumerGroup;
use super::current::PartitionId;
use super::interests::{ResolvedSubscription, Subscription};
use super::member::Member;
use crate::groups::assign::{Assignor, Computation, GroupSpec, NOBODY, Progress, RACKS_MAX, Work};
use crate::groups::{GroupSettings, MemberId, Topics, Turn};

/// A target assignment that is being computed. If the group changes meanwhile, this target belongs
/// to an earlier epoch, and another one follows.
#[derive(Debug, Clone)]
pub(super) struct TargetComputation {
    /// The group's epoch when the computation began.
    epoch: i32,
    assignor: Assignor,
    /// The subscribed topics with their number of partitions, ordered by id.
    topics: Vec<(TopicId, u32)>,
    /// The members, in the order in which assignors see them.
    members: Vec<Subject>,
    /// The racks of the members. Empty if racks are ignored.
    racks: Vec<Rc<str>>,
    stage: Stage,
}

/// A member as it was when the computation began.
#[derive(Debug, Clone)]
struct Subject {
    id: MemberId,
    subscription: Rc<Subscription>,
    /// The index of its rack.
    rack: Option<usize>,
    /// Its previous target.
    target: Rc<[PartitionId]>,
}

#[derive(Debug, Clone)]
enum Stage {
    /// Add subscriptions to the spec.
    Subscribe(GroupSpec, Readers),
    /// Add the racks of replicas to the spec, from this topic on.
    Locate(GroupSpec, u32),
    /// Add members and their previous targets to the spec, from this member on.
    Enter(GroupSpec, usize),
    Compute(Box<Computation>),
    /// Sort the partitions into the lists of their owners.
    Sort(OwnerSort),
    /// Set the targets of members, from this member on.
    Tell(Vec<Vec<PartitionId>>, usize),
    Finished,
}

#[derive(Debug, Clone)]
struct Readers {
    /// The number of each topic.
    topics: FxHashMap<Rc<str>, u32>,
    /// The subscriptions that are not added yet.
    subscriptions: Vec<ResolvedSubscription>,
    /// The numbers of the added subscriptions, by address. Members share subscriptions.
    known: FxHashMap<*const Subscription, u32>,
}

#[derive(Debug, Clone)]
struct OwnerSort {
    owners: Vec<u32>,
    lists: Vec<Vec<PartitionId>>,
    /// The next topic, and its first partition.
    topic: usize,
    first: usize,
}

impl TargetComputation {
    /// Starts with the current state of the group.
    pub(super) fn new(group: &mut ConsumerGroup, settings: &GroupSettings) -> TargetComputation {
        let have_replicas_moved = std::mem::take(&mut group.interests.have_replicas_moved);
        let interests = &group.interests;
        let mut topics: Vec<(TopicId, u32, &Rc<str>)> = { interests.topics() }
            .map(|(name, seen)| (seen.id, seen.partitions, name))
            .collect();
        topics.sort_unstable();
        let numbers = (0..).zip(&topics);
        let readers = Readers {
            topics: numbers
                .map(|(number, (.., name))| ((*name).clone(), number))
                .collect(),
            subscriptions: interests.subscriptions().collect(),
            known: FxHashMap::default(),
        };
        let mut spec = GroupSpec::new(topics.iter().map(|(_, partitions, _)| *partitions));
        if have_replicas_moved {
            spec.replicas_have_moved();
        }
        let (members, racks) = subjects(&group.members);
        TargetComputation {
            epoch: group.epoch,
            assignor: group.assignor(settings),
            topics: topics
                .iter()
                .map(|(id, partitions, _)| (*id, *partitions))
                .collect(),
            members,
            racks,
            stage: Stage::Subscribe(spec, readers),
        }
    }

    /// A static member has restarted under another id, and takes over the old target.
    pub(super) fn rename(&mut self, old: &str, new: &MemberId) {
        if let Some(member) = self.members.iter_mut().find(|member| *member.id == *old) {
            member.id = new.clone();
        }
    }

    /// Continues the computation. Returns whether it has finished and the group has its new target.
    pub(super) fn step(
        &mut self,
        group: &mut ConsumerGroup,
        turn: &mut Turn<'_>,
        work: &mut Work,
    ) -> bool {
        while work.is_left() {
            let stage = std::mem::replace(&mut self.stage, Stage::Finished);
            self.stage = match stage {
                Stage::Subscribe(spec, readers) => self.subscribe(spec, readers, work),
                Stage::Locate(spec, next) => self.locate(spec, next, turn.context.topics, work),
                Stage::Enter(spec, next) => self.enter(spec, next, work),
                Stage::Compute(mut computation) => match computation.step(work) {
                    Progress::Unfinished => Stage::Compute(computation),
                    Progress::Finished => Stage::Sort(OwnerSort {
                        owners: computation.into_owners(),
                        lists: vec![Vec::new(); self.members.len()],
                        topic: 0,
                        first: 0,
                    }),
                },
                Stage::Sort(sorting) => self.sort(sorting, work),
                Stage::Tell(lists, next) => self.tell(lists, next, group, turn, work),
                Stage::Finished => {
                    group.set_target_epoch(self.epoch, turn);
                    return true;
                }
            };
        }
        false
    }

    fn subscribe(&self, mut spec: GroupSpec, mut readers: Readers, work: &mut Work) -> Stage {
        let Some((subscription, matches)) = readers.subscriptions.pop() else {
            for member in &self.members {
                let own = readers.known.get(&Rc::as_ptr(&member.subscription));
                let rack = member.rack.filter(|_| !self.racks.is_empty());
                spec.add_member(*own.expect("members' subscriptions are counted"), rack);
            }
            work.done(2 * self.members.len());
            return Stage::Locate(spec, 0);
        };
        let names = subscription.topics.iter().chain(&*matches);
        let topics: Vec<u32> = names
            .filter_map(|name| readers.topics.get(name).copied())
            .collect();
        work.done(4 * (1 + subscription.topics.len() + matches.len()));
        readers
            .known
            .insert(Rc::as_ptr(&subscription), spec.add_subscription(topics));
        Stage::Subscribe(spec, readers)
    }

    fn locate(
        &self,
        mut spec: GroupSpec,
        next: u32,
        topics: &dyn Topics,
        work: &mut Work,
    ) -> Stage {
        let topic = self.topics.get(next as usize);
        let Some((id, partitions)) = topic.filter(|_| !self.racks.is_empty()) else {
            return Stage::Enter(spec, 0);
        };
        work.done(4 * *partitions as usize);
        let bits = (0..*partitions).map(|partition| {
            let mut bits = 0;
            topics.racks(*id, partition, &mut |rack| {
                let known = self.racks.iter().position(|known| **known == *rack);
                bits |= known.map_or(0, |place| 1 << place);
            });
            bits
        });
        let bits: Vec<u64> = bits.collect();
        if bits.iter().any(|bits| *bits != 0) {
            spec.set_racks(next, bits.into_iter());
        }
        Stage::Locate(spec, next + 1)
    }

    fn enter(&self, mut spec: GroupSpec, next: usize, work: &mut Work) -> Stage {
        let Some(Subject { target, .. }) = self.members.get(next) else {
            work.done(4 * self.members.len());
            return Stage::Compute(Box::new(Computation::new(self.assignor, spec)));
        };
        work.done(1 + target.len());
        for partitions in target.chunk_by(|one, other| one.0 == other.0) {
            work.done(4);
            let topic = self
                .topics
                .binary_search_by_key(&partitions[0].0, |(id, _)| *id);
            // Without a topic here, it was deleted or is no longer subscribed.
            if let Ok(topic) = topic {
                let partitions = partitions.iter().map(|(_, partition)| *partition);
                spec.set_owner(topic, partitions, next);
            }
        }
        Stage::Enter(spec, next + 1)
    }

    fn sort(&self, mut sorting: OwnerSort, work: &mut Work) -> Stage {
        let Some((id, partitions)) = self.topics.get(sorting.topic) else {
            return Stage::Tell(sorting.lists, 0);
        };
        work.done(1 + *partitions as usize);
        let end = sorting.first + *partitions as usize;
        for (partition, owner) in (0..).zip(&sorting.owners[sorting.first..end]) {
            if *owner != NOBODY {
                sorting.lists[*owner as usize].push((*id, partition));
            }
        }
        sorting.topic += 1;
        sorting.first = end;
        Stage::Sort(sorting)
    }

    fn tell(
        &self,
        mut lists: Vec<Vec<PartitionId>>,
        next: usize,
        group: &mut ConsumerGroup,
        turn: &mut Turn<'_>,
        work: &mut Work,
    ) -> Stage {
        let Some(member) = self.members.get(next) else {
            return Stage::Finished;
        };
        let list = std::mem::take(&mut lists[next]);
        work.done(1 + list.len());
        if *member.target != *list {
            work.done(4 * list.len());
            group.set_target(&member.id, list.into(), turn);
        }
        Stage::Tell(lists, next + 1)
    }
}

/// The members in the order in which assignors see them, and their racks.
fn subjects(members: &BTreeMap<MemberId, Member>) -> (Vec<Subject>, Vec<Rc<str>>) {
    let mut racks: Vec<Rc<str>> = Vec::new();
    let subjects = members.iter().map(|(id, member)| {
        let rack = member.profile.rack.as_ref().map(|rack| {
            let known = racks.iter().position(|known| known == rack);
            known.unwrap_or_else(|| {
                // Keep one rack above the limit, which shows that there are too many.
                racks.truncate(RACKS_MAX);
                racks.push(rack.clone());
                racks.len() - 1
            })
        });
        let subject = Subject {
            id: id.clone(),
            subscription: member.profile.subscription.clone(),
            rack,
            target: member.target.clone(),
        };
        // Static members come first. So they keep their place in the order, and their ranges, when
        // they restart under another id.
        let instance = member.profile.instance.clone();
        (instance.is_none(), instance, subject)
    });
    let mut subjects: Vec<_> = subjects.collect();
    subjects.sort_by(|one, other| {
        let by_instance = (one.0, &one.1).cmp(&(other.0, &other.1));
        by_instance.then_with(|| one.2.id.cmp(&other.2.id))
    });
    if racks.len() > RACKS_MAX {
        racks.clear();
    }
    (
        subjects.into_iter().map(|(.., subject)| subject).collect(),
        racks,
    )
}
