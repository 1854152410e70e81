//! Rearranges the result of the range assignor, so that members read in their own racks (KIP-881).
//!
//! Each member keeps its number of partitions of each topic. Topics with the same subscribers and
//! the same number of partitions are *co-partitioned*: partitions with the same index stay
//! together. They prefer a rack that has a replica of each of them.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::{GroupSpec, NOBODY, Progress, Work};

/// Visits all topics twice: to find the racks of co-partitioned ones, and to set their owners.
#[derive(Debug, Clone, Default)]
pub(super) struct LocalRanges {
    /// The number of visits so far.
    visits: u32,
    /// Co-partitioned topics, by their number of partitions and their subscriptions.
    families: FxHashMap<(usize, Vec<u32>), Family>,
    rearranging: RackPass,
}

#[derive(Debug, Clone)]
struct Family {
    /// For each index, the racks that have a replica of all partitions with that index.
    racks: Vec<u64>,
    /// For each index, its owner.
    owners: Option<Vec<u32>>,
}

impl LocalRanges {
    pub(super) fn step(
        &mut self,
        spec: &GroupSpec,
        owners: &mut [u32],
        work: &mut Work,
    ) -> Progress {
        while work.is_left() {
            if self.visits == 2 * spec.topic_count() {
                return Progress::Finished;
            }
            let topic = self.visits % spec.topic_count();
            let partitions = spec.partitions(topic);
            let readers = &spec.subscribed_by[topic as usize];
            let cost = 4 + readers.len() + partitions.len();
            let family = self.families.entry((partitions.len(), readers.clone()));
            let family = family.or_insert_with(|| Family {
                racks: vec![u64::MAX; partitions.len()],
                owners: None,
            });
            if self.visits < spec.topic_count() {
                for (common, own) in family.racks.iter_mut().zip(&spec.racks[partitions]) {
                    *common &= own;
                }
            } else if let Some(local) = &family.owners {
                owners[partitions].copy_from_slice(local);
            } else {
                let owners = &mut owners[partitions];
                if self.rearranging.step(spec, owners, &family.racks, work) == Progress::Unfinished
                {
                    break;
                }
                self.rearranging = RackPass::default();
                family.owners = Some(owners.to_vec());
            }
            work.done(cost);
            self.visits += 1;
        }
        Progress::Unfinished
    }
}

/// Puts the owners of one topic in another order, in three passes over its partitions. The first
/// sorts the owners by rack. In the second, each partition takes the first owner in one of its
/// racks. In the third, the remaining partitions take the remaining owners in their order.
#[derive(Debug, Clone, Default)]
struct RackPass {
    /// The number of visits of partitions so far, in all passes.
    visits: usize,
    /// The owners that are left, each once for each partition that it still gets.
    by_rack: FxHashMap<u64, VecDeque<u32>>,
}

impl RackPass {
    fn step(
        &mut self,
        spec: &GroupSpec,
        owners: &mut [u32],
        racks: &[u64],
        work: &mut Work,
    ) -> Progress {
        while self.visits < 3 * owners.len() {
            if !work.is_left() {
                return Progress::Unfinished;
            }
            let at = self.visits % owners.len();
            match self.visits / owners.len() {
                0 => {
                    let owner = spec.members.get(owners[at] as usize);
                    let own = self.by_rack.entry(owner.map_or(0, |one| one.rack));
                    own.or_default().push_back(owners[at]);
                }
                1 => owners[at] = self.take(|rack| rack & racks[at] != 0),
                _ if owners[at] == NOBODY => owners[at] = self.take(|_| true),
                _ => {}
            }
            work.done(1 + self.by_rack.len() / 4);
            self.visits += 1;
        }
        Progress::Finished
    }

    /// Takes the first owner of the racks that are allowed. [`NOBODY`] if there is none.
    fn take(&mut self, is_allowed: impl Fn(u64) -> bool) -> u32 {
        let racks = self.by_rack.iter_mut();
        let allowed = racks.filter(|(rack, left)| is_allowed(**rack) && !left.is_empty());
        let first = allowed.min_by_key(|(_, left)| left.front().copied());
        first
            .and_then(|(_, left)| left.pop_front())
            .unwrap_or(NOBODY)
    }
}
