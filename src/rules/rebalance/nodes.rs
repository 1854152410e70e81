//! Decides which nodes have the replicas of a partition.

use std::collections::{BTreeMap, VecDeque};

use super::draft::{Draft, surplus, take_best};
use super::weights::Weight;
use super::{Site, TooFewNodes};

impl Draft<'_> {
    /// Moves replicas that share a rack to racks with fewer of their partition.
    pub(super) fn spread_over_racks(&mut self) {
        for partition in self.movable.clone() {
            let nodes = self.replicas(partition).iter().map(|site| site.node);
            let crowding = |node: usize| self.in_rack(partition, node, Some(node));
            let sharing = nodes.filter(|node| self.is_open(*node) && crowding(*node) > 0);
            let from = sharing.max_by_key(|node| (crowding(*node), self.node_load(*node).replicas));
            if let Some(from) = from.filter(|_| self.may_go_on())
                && let Ok(to) = self.taker(partition, Some(from))
                && self.in_rack(partition, to.node, Some(from)) < crowding(from)
            {
                self.move_replica(partition, from, to);
            }
        }
    }

    /// Evens out the replicas of each replication factor by itself, and then their sums. Only then
    /// can the leaders be even: a node with few replicas besides unreplicated ones leads too many.
    pub(super) fn even_node_replicas(&mut self) {
        for evens_sums in [false, true] {
            for factor in self.factors() {
                self.even_factor(factor, evens_sums);
            }
        }
    }

    fn even_factor(&mut self, factor: usize, evens_sums: bool) {
        let mut held = vec![VecDeque::new(); self.layout.nodes.len()];
        for partition in &self.movable {
            let replicas = self.replicas(*partition);
            for site in replicas.iter().filter(|_| replicas.len() == factor) {
                held[site.node].push_back(*partition);
            }
        }
        let mut queues: BTreeMap<(usize, usize), VecDeque<usize>> = BTreeMap::new();
        let mut nodes: Vec<usize> = self.open_nodes().collect();
        while self.may_go_on() {
            let load = |node| {
                (
                    self.factor_load(factor, node),
                    self.node_load(node).replicas,
                )
            };
            nodes.sort_by_key(|node| load(*node));
            let helps = |from: usize, to: usize| match surplus(load(from).0, load(to).0) {
                1 => evens_sums && surplus(load(from).1, load(to).1) > 1,
                more => more > 1,
            };
            let mut pairs = nodes.iter().flat_map(|to| {
                let givers = nodes.iter().rev().take_while(|from| helps(**from, *to));
                givers.map(|from| (*from, *to))
            });
            let found = pairs.find_map(|(from, to)| {
                let queue = queues.entry((from, to));
                let queue = queue.or_insert_with(|| held[from].clone());
                let partition = take_best(queue, |partition| self.gain(partition, from, to))?;
                Some((partition, from, self.site_on(partition, to)?))
            });
            let Some((partition, from, to)) = found else {
                return;
            };
            self.move_replica(partition, from, to);
        }
    }

    /// How good it is to move this partition's replica. `None` if it can't move, or if racks, disks
    /// or traffic would be worse.
    fn gain(&self, partition: usize, from: usize, to: usize) -> Option<impl Ord + use<>> {
        let rank = self.rank_on(partition, from)?;
        let in_rack = |node| self.in_rack(partition, node, Some(from));
        if self.rank_on(partition, to).is_some() || in_rack(to) > in_rack(from) {
            return None;
        }
        self.sites(partition, to)
            .find(|site| self.stays_even(partition, *site))?;
        let of_topic = |node| self.topic_load(partition, node).replicas;
        let leads_more = surplus(self.node_load(from).leaders, self.node_load(to).leaders) > 1;
        let held = self.topic_load(partition, to);
        let factor = self.replicas(partition).len();
        let wants_leader = leads_more && held.leaders * factor <= held.replicas;
        // A replica that is copied anyway costs nothing more. Then come the spread of the topic,
        // and what saves later steps.
        Some((
            self.site_before(partition, from).is_none(),
            surplus(of_topic(from), of_topic(to)).min(2),
            self.core_load(self.replicas(partition)[rank]).replicas,
            surplus(of_topic(from), of_topic(to)),
            wants_leader == (rank == 0),
        ))
    }

    /// The best place for a further replica, or for the one that is on `instead_of`.
    pub(super) fn taker(
        &self,
        partition: usize,
        instead_of: Option<usize>,
    ) -> Result<Site, TooFewNodes> {
        let free = || {
            self.open_nodes()
                .filter(|node| self.rank_on(partition, *node).is_none())
        };
        let sites = free().filter_map(|node| self.site_on(partition, node));
        let best = sites.min_by_key(|site| {
            (
                self.in_rack(partition, site.node, instead_of),
                !self.stays_in_band(Weight::Fill, partition, *site),
                self.topic_load(partition, site.node).replicas,
                self.node_load(site.node).replicas,
            )
        });
        best.ok_or_else(|| TooFewNodes {
            partition,
            lacks_room: free().next().is_some(),
        })
    }

    /// The place for a new replica on a node, if there is room. One that comes back keeps its own.
    fn site_on(&self, partition: usize, node: usize) -> Option<Site> {
        let before = self.site_before(partition, node);
        self.sites(partition, node).min_by_key(|site| {
            (
                !self.stays_in_band(Weight::Fill, partition, *site),
                !self.stays_even(partition, *site),
                Some(*site) != before,
                self.core_load(*site).replicas,
                self.fill(*site),
            )
        })
    }

    /// The best place on the same node, for a replica whose disk is not open.
    pub(super) fn other_disk(&self, partition: usize, node: usize) -> Option<Site> {
        let core = self.replicas(partition)[self.rank_on(partition, node)?].core;
        self.sites(partition, node).min_by_key(|site| {
            let is_even = self.stays_in_band(Weight::Fill, partition, *site);
            (
                !is_even,
                site.core != core,
                self.fill(*site),
                self.core_load(*site).replicas,
            )
        })
    }

    pub(super) fn move_replica(&mut self, partition: usize, from: usize, to: Site) {
        let rank = self.rank_on(partition, from).expect("the node has it");
        self.change(partition, |replicas| replicas[rank] = to);
    }

    /// Moves the replica on a node to the best other one.
    pub(super) fn replace_replica(
        &mut self,
        partition: usize,
        node: usize,
    ) -> Result<(), TooFewNodes> {
        let to = self.taker(partition, Some(node))?;
        self.move_replica(partition, node, to);
        Ok(())
    }

    /// Adds a follower on the best node.
    pub(super) fn add_replica(&mut self, partition: usize) -> Result<(), TooFewNodes> {
        let site = self.taker(partition, None)?;
        self.change(partition, |replicas| replicas.push(site));
        Ok(())
    }

    /// Removes the replica that the partition needs least.
    pub(super) fn remove_replica(&mut self, partition: usize) {
        let behind = &self.layout.partitions[partition].behind;
        let replicas = self.replicas(partition).iter().enumerate();
        let spare = replicas.max_by_key(|(rank, Site { node, .. })| {
            (
                behind.contains(node),
                self.in_rack(partition, *node, None),
                !self.is_open(*node),
                *rank > 0,
                self.topic_load(partition, *node).replicas,
                self.node_load(*node).replicas,
            )
        });
        let (rank, _) = spare.expect("a partition has a replica");
        self.change(partition, |replicas| {
            replicas.remove(rank);
        });
    }
}
