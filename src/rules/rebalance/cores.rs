//! Evens out the cores of each node by moving replicas between them.

use std::collections::{BTreeMap, VecDeque};

use super::draft::{Draft, surplus};
use super::{Load, Site};

impl Draft<'_> {
    /// Moves leaders until the cores lead equally many, then followers until they hold equally
    /// many. Without `moves_old`, only replicas move that are new on their node.
    pub(super) fn even_cores(&mut self, moves_old: bool) {
        for are_leaders in [true, false] {
            let mut held: BTreeMap<usize, Vec<VecDeque<usize>>> = BTreeMap::new();
            for partition in self.movable.iter().copied() {
                for (rank, site) in self.replicas(partition).iter().enumerate() {
                    let is_copied = self.site_before(partition, site.node) != Some(*site);
                    if (rank == 0) != are_leaders || !(is_copied || moves_old) {
                        continue;
                    }
                    let cores = || vec![VecDeque::new(); self.layout.nodes[site.node].cores];
                    let queue = &mut held.entry(site.node).or_insert_with(cores)[site.core];
                    if is_copied {
                        queue.push_front(partition);
                    } else {
                        queue.push_back(partition);
                    }
                }
            }
            for (node, cores) in held {
                if self.is_open(node) {
                    self.even_cores_of(node, cores, are_leaders);
                }
            }
        }
    }

    /// `held` has the partitions that each core may give, the cheapest first.
    fn even_cores_of(&mut self, node: usize, mut held: Vec<VecDeque<usize>>, are_leaders: bool) {
        let mut takers: Vec<usize> = (0..held.len()).collect();
        while self.may_go_on() {
            let load = |core: &usize| {
                let Load { replicas, leaders } = self.core_load(Site::on(node, *core));
                (if are_leaders { leaders } else { replicas }, replicas)
            };
            let givers = (0..held.len()).filter(|core| !held[*core].is_empty());
            let pair = givers
                .max_by_key(load)
                .zip(takers.iter().copied().min_by_key(load));
            let helps = |(from, to): &(usize, usize)| surplus(load(from).0, load(to).0) > 1;
            let Some((from, to)) = pair.filter(helps) else {
                return;
            };
            let found = held[from].iter().enumerate().find_map(|(at, partition)| {
                let sites = self.sites(*partition, node).filter(|site| site.core == to);
                let even = sites.filter(|site| self.stays_even(*partition, *site));
                Some((at, *partition, even.min_by_key(|site| self.fill(*site))?))
            });
            match found {
                Some((at, partition, site)) => {
                    held[from].remove(at);
                    self.move_replica(partition, node, site);
                }
                None => takers.retain(|core| *core != to),
            }
        }
    }
}
