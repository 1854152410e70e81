//! Keeps track of how many partitions each member has, and who has the fewest.

use super::takers::is_by_rack;
use super::{GroupSpec, index};

/// The load of every member, where a load is the number of its partitions. Members are grouped into
/// pools, and each pool is ordered by load.
///
/// A load changes by one at a time, in constant time: the member swaps places with the last member
/// of the same load, and the border between the two loads moves by one.
#[derive(Debug, Clone)]
pub(super) struct Loads {
    members: Vec<MemberLoad>,
    pools: Vec<Pool>,
    /// The pools of each subscription, as a range of `pools`.
    by_subscription: Vec<(u32, u32)>,
}

#[derive(Debug, Clone, Copy)]
struct MemberLoad {
    pool: u32,
    load: u32,
    /// The member's position in its pool's order.
    place: u32,
}

/// Members with the same subscription in the same rack. A partition that suits one of them suits
/// all.
#[derive(Debug, Clone)]
pub(super) struct Pool {
    pub(super) rack: u64,
    /// The members, ordered by load, the smallest first.
    order: Vec<u32>,
    /// `ends[load]` is the number of members with at most this load.
    ends: Vec<u32>,
}

impl Loads {
    /// The loads before any partition is assigned.
    pub(super) fn new(spec: &GroupSpec) -> Loads {
        let by_rack = is_by_rack(spec);
        let key = |number: &u32| {
            let member = &spec.members[*number as usize];
            (member.subscription, if by_rack { member.rack } else { 0 })
        };
        // The last member of the smallest load gets the next partition. So put the first member
        // last.
        let mut numbers: Vec<u32> = (0..index(spec.members.len())).rev().collect();
        numbers.sort_by_key(key);

        let mut loads = Loads {
            members: vec![
                MemberLoad {
                    pool: 0,
                    load: 0,
                    place: 0
                };
                spec.members.len()
            ],
            pools: Vec::new(),
            by_subscription: vec![(0, 0); spec.subscriptions.len()],
        };
        for order in numbers.chunk_by(|one, other| key(one) == key(other)) {
            let pool = index(loads.pools.len());
            let (subscription, rack) = key(&order[0]);
            let range = &mut loads.by_subscription[subscription as usize];
            if range.0 == range.1 {
                range.0 = pool;
            }
            range.1 = pool + 1;
            for (place, member) in order.iter().enumerate() {
                loads.members[*member as usize] = MemberLoad {
                    pool,
                    load: 0,
                    place: index(place),
                };
            }
            loads.pools.push(Pool {
                rack,
                order: order.to_vec(),
                ends: vec![index(order.len())],
            });
        }
        loads
    }

    pub(super) fn of(&self, member: u32) -> u32 {
        self.members[member as usize].load
    }

    /// The pools of a subscription. Empty if it has no members.
    pub(super) fn pools(&self, subscription: u32) -> &[Pool] {
        let (start, end) = self.by_subscription[subscription as usize];
        &self.pools[start as usize..end as usize]
    }

    /// The number of members with this subscription.
    pub(super) fn subscribers(&self, subscription: u32) -> u32 {
        let pools = self.pools(subscription).iter();
        pools.map(|pool| index(pool.order.len())).sum()
    }

    /// The smallest load of all members.
    pub(super) fn fewest(&self) -> u32 {
        let pools = self.pools.iter();
        pools.map(|pool| self.least(pool)).min().unwrap_or(0)
    }

    /// The smallest load in the pool.
    pub(super) fn least(&self, pool: &Pool) -> u32 {
        self.of(pool.order[0])
    }

    /// The member of the pool that gets the next partition. Members with the smallest load take
    /// turns.
    pub(super) fn next(&self, pool: &Pool) -> u32 {
        let end = pool.ends[self.least(pool) as usize];
        pool.order[end as usize - 1]
    }

    /// Adds one partition to a member's load.
    pub(super) fn raise(&mut self, member: u32) {
        let MemberLoad { pool, load, .. } = self.members[member as usize];
        let pool = &mut self.pools[pool as usize];
        let end = &mut pool.ends[load as usize];
        *end -= 1;
        let last = *end;
        if pool.ends.len() == load as usize + 1 {
            pool.ends.push(index(pool.order.len()));
        }
        self.place(member, last, load + 1);
    }

    /// Removes one partition from a member's load, which must not be 0.
    pub(super) fn lower(&mut self, member: u32) {
        let MemberLoad { pool, load, .. } = self.members[member as usize];
        let pool = &mut self.pools[pool as usize];
        let end = &mut pool.ends[load as usize - 1];
        *end += 1;
        let first = *end - 1;
        self.place(member, first, load - 1);
    }

    /// Swaps a member with the one at `place` of its pool.
    fn place(&mut self, member: u32, place: u32, load: u32) {
        let own = &mut self.members[member as usize];
        let left = own.place;
        own.place = place;
        own.load = load;
        let order = &mut self.pools[own.pool as usize].order;
        let other = order[place as usize];
        order.swap(left as usize, place as usize);
        if other != member {
            self.members[other as usize].place = left;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_stay_in_order_of_their_partitions() {
        // Proves the order after any sequence of single changes, and that equals take turns.
        let mut spec = GroupSpec::new([1].into_iter());
        let subscription = spec.add_subscription(vec![0]);
        for _ in 0..5 {
            spec.add_member(subscription, None);
        }
        let mut loads = Loads::new(&spec);
        let mut given = Vec::new();
        for _ in 0..10 {
            let member = loads.next(&loads.pools[0]);
            loads.raise(member);
            given.push(member);
        }
        assert_eq!(given, [0, 1, 2, 3, 4, 0, 1, 2, 3, 4]);

        let mut expected = [2_u32; 5];
        for step in 0..1_000_u32 {
            let member = (step * 7 + step / 3) % 5;
            if step % 3 != 0 && expected[member as usize] > 0 {
                loads.lower(member);
                expected[member as usize] -= 1;
            } else {
                loads.raise(member);
                expected[member as usize] += 1;
            }
            let pool = &loads.pools[0];
            let ordered: Vec<u32> = pool.order.iter().map(|member| loads.of(*member)).collect();
            assert!(ordered.is_sorted(), "{ordered:?}");
            for (member, load) in (0..).zip(expected) {
                assert_eq!(loads.of(member), load);
            }
            assert_eq!(loads.of(loads.next(pool)), ordered[0]);
        }
    }
}
