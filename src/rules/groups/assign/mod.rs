//! Decides which member of a consumer group gets which partition (KIP-848).
//!
//! Fill a [`GroupSpec`], start a [`Computation`], and call [`Computation::step`] until it has
//! finished. Each step is short, so that the core can serve others in between. The result depends
//! only on the spec, not on the number of steps.

mod loads;
mod local_ranges;
mod range;
mod rounds;
mod shares;
mod swaps;
mod takers;
mod uniform;

#[cfg(test)]
mod tests;

use local_ranges::LocalRanges;
use range::Range;
use swaps::Swaps;
use uniform::Uniform;

/// Stands for "no owner" where a member's number is expected.
pub const NOBODY: u32 = u32::MAX;

/// The most racks that are distinguished. If there are more, racks are ignored.
pub const RACKS_MAX: usize = 64;

/// A budget of work for one step, counted in partitions: 5 to 35 ns each.
#[derive(Debug)]
pub struct Work(u32);

impl Work {
    /// The budget of one step: at most 0.3 ms.
    pub fn for_a_step() -> Work {
        Work(8_192)
    }

    /// A budget of this many partitions.
    pub fn new(partitions: u32) -> Work {
        Work(partitions)
    }

    /// Whether any budget is left.
    pub fn is_left(&self) -> bool {
        self.0 > 0
    }

    /// Subtracts finished work from the budget.
    pub fn done(&mut self, partitions: usize) {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        self.0 = self.0.saturating_sub(partitions);
    }
}

/// How partitions are distributed over the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Distributes partitions as evenly as the subscriptions allow, and moves as few as possible.
    /// Prefers members in the rack of a replica.
    Uniform,
    /// Gives each member a contiguous range of each topic, in the order of the members. Members
    /// with the same subscription get the same partition numbers of topics of equal size.
    Range,
}

impl Assignor {
    /// All assignors, the default first.
    pub const ALL: [Assignor; 2] = [Assignor::Uniform, Assignor::Range];

    /// The name that clients use.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Finds an assignor by the name that clients use.
    pub fn named(name: &str) -> Option<Assignor> {
        Assignor::ALL
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }
}

/// A group as assignors see it. Topics, subscriptions and members are numbered from 0. Partitions
/// are numbered across all topics.
#[derive(Debug, Clone)]
pub struct GroupSpec {
    /// The number of each topic's first partition, followed by the total number of partitions.
    firsts: Vec<u32>,
    /// The topics of each subscription.
    subscriptions: Vec<Vec<u32>>,
    /// The subscriptions to each topic.
    subscribed_by: Vec<Vec<u32>>,
    members: Vec<MemberSpec>,
    /// The current owner of each partition, or [`NOBODY`].
    owners: Vec<u32>,
    /// The racks of each partition's replicas, one bit per rack. Empty if racks are ignored.
    racks: Vec<u64>,
    /// Whether replicas may have moved to other racks since the owners got their partitions.
    have_replicas_moved: bool,
}

#[derive(Debug, Clone, Copy)]
struct MemberSpec {
    subscription: u32,
    /// The bit of the member's rack, or 0.
    rack: u64,
}

impl GroupSpec {
    /// A group without members. `partition_counts` has one entry for each topic that a member
    /// subscribes to.
    pub fn new(partition_counts: impl Iterator<Item = u32>) -> GroupSpec {
        let mut firsts = vec![0];
        let mut end = 0;
        for count in partition_counts {
            end += count;
            firsts.push(end);
        }
        assert!(end < NOBODY, "{end} partitions in one group");
        GroupSpec {
            subscribed_by: vec![Vec::new(); firsts.len() - 1],
            firsts,
            subscriptions: Vec::new(),
            members: Vec::new(),
            owners: vec![NOBODY; end as usize],
            racks: Vec::new(),
            have_replicas_moved: false,
        }
    }

    /// Adds a subscription to these topics. Returns its number.
    pub fn add_subscription(&mut self, mut topics: Vec<u32>) -> u32 {
        topics.sort_unstable();
        topics.dedup();
        let number = index(self.subscriptions.len());
        for topic in &topics {
            self.subscribed_by[*topic as usize].push(number);
        }
        self.subscriptions.push(topics);
        number
    }

    /// Adds a member. Returns its number. Between equal members, the one added first is preferred.
    ///
    /// `rack` is below [`RACKS_MAX`].
    pub fn add_member(&mut self, subscription: u32, rack: Option<usize>) -> u32 {
        assert!((subscription as usize) < self.subscriptions.len());
        let rack = rack.map_or(0, |rack| 1 << rack);
        self.members.push(MemberSpec { subscription, rack });
        index(self.members.len() - 1)
    }

    /// Sets the racks of a topic's replicas, one bit per rack for each partition.
    pub fn set_racks(&mut self, topic: u32, racks: impl Iterator<Item = u64>) {
        self.racks.resize(self.owners.len(), 0);
        let partitions = self.partitions(topic);
        for (own, racks) in self.racks[partitions].iter_mut().zip(racks) {
            *own = racks;
        }
    }

    /// Says that replicas may have moved to other racks. The uniform assignor then moves partitions
    /// for their racks too, not only for balance.
    pub fn replicas_have_moved(&mut self) {
        self.have_replicas_moved = true;
    }

    /// Sets the current owner of some partitions of a topic. Ignores partitions that no longer
    /// exist and topics that the member does not subscribe to.
    pub fn set_owner(
        &mut self,
        topic: usize,
        partitions: impl Iterator<Item = i32>,
        member: usize,
    ) {
        let own = self.members[member].subscription as usize;
        let topic = index(topic);
        let member = index(member);
        if self.subscriptions[own].binary_search(&topic).is_err() {
            return;
        }
        let places = self.partitions(topic);
        for partition in partitions {
            let partition = usize::try_from(partition).unwrap_or(usize::MAX);
            if partition < places.len() {
                self.owners[places.start + partition] = member;
            }
        }
    }

    /// The numbers of a topic's partitions.
    fn partitions(&self, topic: u32) -> std::ops::Range<usize> {
        let topic = topic as usize;
        self.firsts[topic] as usize..self.firsts[topic + 1] as usize
    }

    fn topic_count(&self) -> u32 {
        index(self.subscribed_by.len())
    }
}

/// An assignment that is being computed.
#[derive(Debug, Clone)]
pub struct Computation {
    spec: GroupSpec,
    /// The new owner of each partition, or [`NOBODY`].
    owners: Vec<u32>,
    method: Method,
}

#[derive(Debug, Clone)]
enum Method {
    Uniform(Box<Uniform>),
    Range(Range),
    /// Follows `Uniform` if replicas have moved.
    Swaps(Swaps),
    /// Follows `Range` if there are racks.
    LocalRanges(LocalRanges),
    Finished,
}

/// Whether a computation needs further steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// More steps are needed.
    Unfinished,
    /// The result is complete.
    Finished,
}

impl Computation {
    /// Starts to assign the partitions of a group.
    pub fn new(assignor: Assignor, spec: GroupSpec) -> Computation {
        let method = match assignor {
            Assignor::Uniform => Method::Uniform(Box::new(Uniform::new(&spec))),
            Assignor::Range => Method::Range(Range::new(&spec)),
        };
        Computation {
            owners: vec![NOBODY; spec.owners.len()],
            spec,
            method,
        }
    }

    /// Continues until the budget is used up.
    pub fn step(&mut self, work: &mut Work) -> Progress {
        let spec = &self.spec;
        let owners = &mut self.owners;
        let progress = match &mut self.method {
            Method::Uniform(uniform) => uniform.step(spec, owners, work),
            Method::Range(range) => range.step(spec, owners, work),
            Method::Swaps(swaps) => swaps.step(spec, owners, work),
            Method::LocalRanges(ranges) => ranges.step(spec, owners, work),
            Method::Finished => Progress::Finished,
        };
        if progress == Progress::Unfinished {
            return progress;
        }
        self.method = match self.method {
            _ if spec.racks.is_empty() => Method::Finished,
            Method::Uniform(_) if spec.have_replicas_moved => Method::Swaps(Swaps::default()),
            Method::Range(_) => Method::LocalRanges(LocalRanges::default()),
            _ => Method::Finished,
        };
        match self.method {
            Method::Finished => Progress::Finished,
            _ => Progress::Unfinished,
        }
    }

    /// The new owner of each partition, or [`NOBODY`] if no member subscribes to the topic.
    ///
    /// # Panics
    /// If the last step did not finish.
    pub fn into_owners(self) -> Vec<u32> {
        let finished = matches!(self.method, Method::Finished);
        assert!(finished, "taken before it was finished");
        self.owners
    }
}

/// Each rack of a set, as its bit.
fn racks_in(mut racks: u64) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let lowest = 1_u64.checked_shl(racks.trailing_zeros())?;
        racks ^= lowest;
        Some(lowest)
    })
}

/// Converts a number of partitions, topics or members, which are all below [`NOBODY`].
fn index(number: usize) -> u32 {
    u32::try_from(number).expect("partitions, topics and members of one group fit 32 bits")
}
