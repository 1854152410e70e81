//! Finds the member that gets the next partition of a topic.

use super::loads::Loads;
use super::{GroupSpec, Work};

/// With more subscriptions than this, racks are ignored. Checking each rack of each subscription
/// for each partition would take too long.
const RACK_SUBSCRIPTIONS_MAX: usize = 16;

/// A member that may get a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Taker {
    pub(super) member: u32,
    pub(super) load: u32,
    /// Whether no replica is in its rack.
    pub(super) is_remote: bool,
}

/// Finds the subscriber of a topic with the fewest partitions, without checking every subscription
/// each time.
#[derive(Debug, Clone)]
pub(super) struct Takers {
    topics: Vec<Cursor>,
    by_rack: bool,
}

/// A position in the subscriptions to a topic. The members of all subscriptions before `next` have
/// more than `load` partitions. Loads only grow, so each subscription is checked once per load.
#[derive(Debug, Clone, Copy, Default)]
struct Cursor {
    next: usize,
    load: u32,
}

impl Takers {
    pub(super) fn new(spec: &GroupSpec) -> Takers {
        Takers {
            topics: vec![Cursor::default(); spec.subscribed_by.len()],
            by_rack: is_by_rack(spec),
        }
    }

    /// Restarts the search, because some members now have fewer partitions.
    pub(super) fn look_again(&mut self) {
        self.topics.fill(Cursor::default());
    }

    /// The subscriber with the fewest partitions. With `local_first`, one in the rack of a replica
    /// if there is any. `None` if there are no subscribers.
    pub(super) fn next(
        &mut self,
        spec: &GroupSpec,
        loads: &Loads,
        (topic, partition): (u32, usize),
        local_first: bool,
        work: &mut Work,
    ) -> Option<Taker> {
        let subscriptions = &spec.subscribed_by[topic as usize];
        if self.by_rack {
            let pools = subscriptions.iter().map(|own| loads.pools(*own));
            work.done(pools.clone().map(<[_]>::len).sum());
            let pools = pools.flatten();
            let takers = pools.map(|pool| Taker {
                member: loads.next(pool),
                load: loads.least(pool),
                is_remote: spec.racks[partition] & pool.rack == 0,
            });
            return takers
                .min_by_key(|taker| (local_first && taker.is_remote, taker.load, taker.is_remote));
        }
        let turn = &mut self.topics[topic as usize];
        loop {
            work.done(1);
            let Some(subscription) = subscriptions.get(turn.next) else {
                let all = subscriptions.iter().flat_map(|own| loads.pools(*own));
                turn.load = all.map(|pool| loads.least(pool)).min()?;
                turn.next = 0;
                work.done(subscriptions.len());
                continue;
            };
            let pool = loads.pools(*subscription).first();
            if let Some(pool) = pool.filter(|pool| loads.least(pool) <= turn.load) {
                return Some(Taker {
                    member: loads.next(pool),
                    load: loads.least(pool),
                    is_remote: false,
                });
            }
            turn.next += 1;
        }
    }
}

/// Whether racks influence the assignment.
pub(super) fn is_by_rack(spec: &GroupSpec) -> bool {
    !spec.racks.is_empty() && spec.subscriptions.len() <= RACK_SUBSCRIPTIONS_MAX
}
