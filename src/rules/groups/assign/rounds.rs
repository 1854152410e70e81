//! Moves partitions from members with many to members with few.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::shares::Shares;
use super::{GroupSpec, NOBODY, Work, index};

/// The most rounds. In each round, every member may give partitions away. One round is enough if
/// all members subscribe to the same topics. Otherwise one move may make room for another, and each
/// round brings less than the one before.
const ROUNDS_MAX: u32 = 16;
/// How many partitions a member compares at first, if all are equally good to give away. So a
/// member that receives one partition each from several others gets different topics.
const DEPTH_MAX: u32 = 8;

/// Takes a partition from the member with the most, again and again, until no move makes two
/// members more equal.
#[derive(Debug, Clone, Default)]
pub(super) struct Rounds {
    number: u32,
    /// The members that have not finished this round.
    givers: BinaryHeap<Giver>,
    /// The number of partitions moved in this round.
    moved: u32,
    look: Option<Look>,
    /// The best partition that each member has found in this round.
    found: Vec<SearchMark>,
}

/// A member's load, whether this assignment gave it new partitions, and its number. The highest
/// load comes first. Among equal loads, members with new partitions come first, because giving
/// those away costs nothing.
type Giver = (u32, bool, Reverse<u32>);

/// The result of a member's search. Other members only gain partitions during a round, so
/// partitions that were rejected stay bad.
#[derive(Debug, Clone, Copy)]
struct SearchMark {
    /// The lowest cost when the member last searched all its partitions.
    cost: Cost,
    /// The last partition that was rejected, or [`NOBODY`] if the search starts at the first one.
    before: u32,
}

const NOTHING_FOUND: SearchMark = SearchMark {
    cost: Cost {
        taker_load: 0,
        leaves_owner: false,
        leaves_rack: false,
    },
    before: NOBODY,
};

/// A member's search for the best partition to give away.
#[derive(Debug, Clone)]
struct Look {
    giver: Giver,
    /// The partition to check, and the one before it.
    next: u32,
    before: u32,
    seen: u32,
    /// How many more partitions to check, even if the first is good enough.
    depth: u32,
    /// Whether the search began with the first partition.
    is_full: bool,
    best: Option<Offer>,
    /// The search ends at the first partition with at most this cost.
    good: Cost,
}

/// A partition that a member could give away.
#[derive(Debug, Clone, Copy)]
struct Offer {
    taker: u32,
    cost: Cost,
    /// The partition before it in the member's list.
    before: u32,
}

/// The disadvantages of a move, the most important first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    taker_load: u32,
    /// The member already had the partition before this assignment.
    leaves_owner: bool,
    /// The member is in the rack of a replica, and the new owner is not.
    leaves_rack: bool,
}

impl Cost {
    fn is_within(self, most: Cost) -> bool {
        self.taker_load <= most.taker_load
            && self.leaves_owner <= most.leaves_owner
            && self.leaves_rack <= most.leaves_rack
    }
}

impl Rounds {
    /// Continues the search. Returns whether there is more to do.
    pub(super) fn step(
        &mut self,
        spec: &GroupSpec,
        shares: &mut Shares,
        owners: &mut [u32],
        work: &mut Work,
    ) -> bool {
        while work.is_left() {
            let Some(mut look) = self.look.take() else {
                match self.givers.pop() {
                    Some(giver) => self.ask(giver, spec, shares),
                    None if self.is_last() => return false,
                    None => self.begin(spec, shares, work),
                }
                work.done(1);
                continue;
            };
            if !self.look_on(&mut look, spec, shares, work) {
                self.look = Some(look);
                return true;
            }
            let (load, _, Reverse(member)) = look.giver;
            // Otherwise the two members would only swap their loads. This member is not asked again
            // in this round.
            if let Some(offer) = look.best.filter(|best| best.cost.taker_load + 2 <= load) {
                let partition = shares.hand_on(member, offer.before, offer.taker);
                owners[partition as usize] = offer.taker;
                let found = &mut self.found[member as usize];
                if found.before == partition {
                    found.before = offer.before;
                }
                self.moved += 1;
                self.givers.push(giver(spec, shares, member));
            }
        }
        true
    }

    /// Whether another round would change little or nothing.
    fn is_last(&self) -> bool {
        self.number == ROUNDS_MAX || self.number > 0 && self.moved == 0
    }

    fn begin(&mut self, spec: &GroupSpec, shares: &mut Shares, work: &mut Work) {
        let fewest = shares.loads.fewest();
        let members = 0..index(spec.members.len());
        work.done(members.len() + spec.subscribed_by.len());
        shares.look_again();
        let givers = members.map(|member| giver(spec, shares, member));
        *self = Rounds {
            number: self.number + 1,
            givers: givers.filter(|(load, ..)| *load >= fewest + 2).collect(),
            moved: 0,
            look: None,
            found: vec![NOTHING_FOUND; spec.members.len()],
        };
    }

    fn ask(&mut self, asked: Giver, spec: &GroupSpec, shares: &Shares) {
        let Reverse(member) = asked.2;
        let giver = giver(spec, shares, member);
        if giver == asked {
            self.look = Some(self.begin_look(giver, shares));
        } else {
            // The member's load has changed since it was queued.
            self.givers.push(giver);
        }
    }

    /// Decides where a member continues its search.
    fn begin_look(&self, giver: Giver, shares: &Shares) -> Look {
        let (load, was_given, Reverse(member)) = giver;
        let SearchMark { cost, before } = self.found[member as usize];
        let is_full = before == NOBODY;
        // Accept any new owner whose load is at most half way between the earlier best and this
        // member. Otherwise each move to the same owner would restart the search.
        let between = u32::midpoint(cost.taker_load, load);
        Look {
            giver,
            next: shares.next(member, before),
            before,
            seen: 0,
            depth: if is_full { self.moved % DEPTH_MAX } else { 0 },
            is_full,
            best: None,
            good: Cost {
                taker_load: between.min(load.saturating_sub(2)),
                leaves_owner: cost.leaves_owner || !was_given,
                leaves_rack: cost.leaves_rack,
            },
        }
    }

    /// Searches a member's partitions. Returns whether the search has found one to give away or has
    /// reached the end.
    fn look_on(
        &mut self,
        look: &mut Look,
        spec: &GroupSpec,
        shares: &mut Shares,
        work: &mut Work,
    ) -> bool {
        let Reverse(giver) = look.giver.2;
        let rack = spec.members[giver as usize].rack;
        while work.is_left() {
            let found = &mut self.found[giver as usize];
            if look.next == NOBODY {
                found.before = NOBODY;
                if look.is_full {
                    found.cost = look.best.map_or(found.cost, |best| best.cost);
                    return true;
                }
                *look = self.begin_look(look.giver, shares);
                continue;
            }
            let is_good = |best: Offer| best.cost.is_within(look.good);
            if look.seen > look.depth && look.best.is_some_and(is_good) {
                found.before = look.before;
                return true;
            }
            let partition = look.next as usize;
            let taker = shares.taker(spec, partition, work);
            let cost = Cost {
                taker_load: taker.load,
                leaves_owner: spec.owners[partition] == giver,
                leaves_rack: taker.is_remote && spec.racks[partition] & rack != 0,
            };
            let is_better =
                |best: Offer| cost < best.cost || cost == best.cost && look.seen <= look.depth;
            if look.best.is_none_or(is_better) {
                look.best = Some(Offer {
                    taker: taker.member,
                    cost,
                    before: look.before,
                });
            }
            look.seen += 1;
            look.before = look.next;
            look.next = shares.next(giver, look.before);
        }
        false
    }
}

fn giver(spec: &GroupSpec, shares: &Shares, member: u32) -> Giver {
    // New partitions come before old ones in the list.
    let first = shares.next(member, NOBODY) as usize;
    let was_given = spec.owners.get(first).is_some_and(|owner| *owner != member);
    (shares.loads.of(member), was_given, Reverse(member))
}
