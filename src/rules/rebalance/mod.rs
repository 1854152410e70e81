//! Plans reassignments: to even out nodes and cores, to empty a node, or for another number of
//! replicas. The command line and the controller use the same plans.
//!
//! A rebalance takes these steps until none finds anything to do. So a second one moves nothing.
//!
//! | Step | Look in |
//! |---|---|
//! | spread each partition over racks | `nodes.rs` |
//! | relieve the fullest disks, then the busiest cores | `weights.rs` |
//! | even out the replicas of nodes | `nodes.rs` |
//! | even out the leaders of nodes and cores by the order of replicas, which copies nothing | `leaders.rs` |
//! | even out what is left between the cores of a node | `cores.rs` |
//!
//! No step undoes what an earlier one has reached, and each lowers the highest loads. So they end.
//! No plan overfills a disk whose size is known.

mod cores;
mod draft;
mod leaders;
mod nodes;
#[cfg(test)]
mod tests;
mod weights;

use draft::Draft;
use weights::Weight;

/// A node, as far as a plan needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayoutNode {
    /// Its rack. A node without one is a rack of its own.
    pub rack: Option<String>,
    /// The number of its cores; at least one.
    pub cores: usize,
    /// Whether it takes work. A rebalance leaves the replicas of any other node alone.
    pub is_open: bool,
    /// Its disks. Empty if they are not known: then it has room for everything.
    pub disks: Vec<LayoutDisk>,
}

/// A disk, as far as a plan needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayoutDisk {
    /// How many bytes of replicas it can hold in all, beside what else is on it.
    pub room_bytes: u64,
    /// The cores that have a lane on it.
    pub cores: Vec<usize>,
    /// Whether it takes new replicas.
    pub is_open: bool,
}

/// Where a replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site {
    /// An index into [`ClusterLayout::nodes`].
    pub node: usize,
    /// A core of that node.
    pub core: usize,
    /// A disk of that node; 0 if they are not known.
    pub disk: usize,
}

impl Site {
    /// A core, with the first disk.
    pub fn on(node: usize, core: usize) -> Site {
        Site {
            node,
            core,
            disk: 0,
        }
    }

    fn shares_disk(self, other: Site) -> bool {
        (self.node, self.disk) == (other.node, other.disk)
    }
}

/// A partition, as far as a plan needs it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LayoutPartition {
    /// A number that all partitions of its topic have.
    pub topic: usize,
    /// Its replicas, on different nodes; at least one. The first is the preferred leader. During a
    /// reassignment, its target.
    pub replicas: Vec<Site>,
    /// The nodes whose replicas are not in sync.
    pub behind: Vec<usize>,
    /// Whether a rebalance leaves it alone.
    pub is_pinned: bool,
    /// The size of one replica.
    pub bytes: u64,
    /// What producers write to it.
    pub bytes_per_second: u64,
}

/// The replicas of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterLayout {
    /// All nodes.
    pub nodes: Vec<LayoutNode>,
    /// All partitions.
    pub partitions: Vec<LayoutPartition>,
    /// Whether a replica can move to another core of its node.
    pub may_change_cores: bool,
}

/// A reassignment that a plan wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedMove {
    /// An index into [`ClusterLayout::partitions`].
    pub partition: usize,
    /// The replicas afterwards.
    pub to: Vec<Site>,
}

/// A partition needs a further replica, and each open node has one already, or no room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooFewNodes {
    /// An index into [`ClusterLayout::partitions`].
    pub partition: usize,
    /// Whether a node could take it if it had more room.
    pub lacks_room: bool,
}

impl ClusterLayout {
    /// The reassignments that even out replicas and leaders. After about `steps_max` steps the plan
    /// ends early, which bounds its time. The next plan goes on from there.
    pub fn rebalanced(&self, steps_max: usize) -> Vec<PlannedMove> {
        let mut draft = Draft::new(self, steps_max);
        draft.repeat(|draft| {
            draft.repeat(|draft| {
                draft.spread_over_racks();
                draft.relieve(Weight::Fill);
                draft.relieve(Weight::Traffic);
                draft.even_node_replicas();
            });
            draft.repeat(|draft| {
                draft.even_node_leaders();
                // Cheapest first: replicas that are copied anyway, then no copies, then others.
                draft.even_cores(false);
                draft.even_core_leaders();
                draft.even_cores(self.may_change_cores);
            });
        });
        draft.moves()
    }

    /// The reassignments that give each partition of a topic this many replicas.
    ///
    /// # Errors
    /// [`TooFewNodes`].
    ///
    /// # Panics
    /// If `factor` is 0.
    pub fn resized(&self, topic: usize, factor: usize) -> Result<Vec<PlannedMove>, TooFewNodes> {
        assert!(factor > 0, "a partition has a replica");
        let mut draft = Draft::new(self, usize::MAX);
        let partitions = self.partitions.iter().enumerate();
        for (partition, found) in partitions.filter(|(_, found)| found.topic == topic) {
            for _ in found.replicas.len()..factor {
                draft.add_replica(partition)?;
            }
            for _ in factor..found.replicas.len() {
                draft.remove_replica(partition);
            }
        }
        Ok(draft.moves())
    }

    /// The reassignments that replace each replica that `leaves`. It gets a partition and a node.
    ///
    /// # Errors
    /// [`TooFewNodes`].
    pub fn replaced(
        &self,
        leaves: impl Fn(usize, usize) -> bool,
    ) -> Result<Vec<PlannedMove>, TooFewNodes> {
        let mut draft = Draft::new(self, usize::MAX);
        for (partition, found) in self.partitions.iter().enumerate() {
            let nodes = found.replicas.iter().map(|site| site.node);
            for node in nodes.filter(|node| leaves(partition, *node)) {
                draft.replace_replica(partition, node)?;
            }
        }
        Ok(draft.moves())
    }

    /// The reassignments that take the replicas from a disk that is not open: to other disks of
    /// their node if those have room, or else to other nodes.
    ///
    /// # Errors
    /// [`TooFewNodes`].
    pub fn drained(&self, node: usize, disk: usize) -> Result<Vec<PlannedMove>, TooFewNodes> {
        let mut draft = Draft::new(self, usize::MAX);
        let drained = Site {
            node,
            core: 0,
            disk,
        };
        let mut own: Vec<_> = self.partitions.iter().enumerate().collect();
        own.retain(|(_, it)| it.replicas.iter().any(|site| site.shares_disk(drained)));
        // Small ones still find a gap at the end.
        own.sort_by_key(|(_, it)| std::cmp::Reverse(it.bytes));
        for (partition, _) in own {
            match draft.other_disk(partition, node) {
                Some(to) => draft.move_replica(partition, node, to),
                None => draft
                    .replace_replica(partition, node)
                    .map_err(|short| TooFewNodes {
                        lacks_room: true,
                        ..short
                    })?,
            }
        }
        Ok(draft.moves())
    }

    /// The reassignments that replace these replicas, as far as there are places. Each is a
    /// partition and a node that is not open, or whose disk is not.
    pub fn healed(&self, lost: &[(usize, usize)]) -> Vec<PlannedMove> {
        let mut draft = Draft::new(self, usize::MAX);
        for &(partition, node) in lost {
            let crowding = |site: &Site| draft.in_rack(partition, site.node, Some(node));
            // On another node, the old replica stays until the new one is in sync.
            let other = draft.taker(partition, Some(node)).ok();
            let own = draft
                .other_disk(partition, node)
                .filter(|_| draft.is_open(node));
            if let Some(to) = other.into_iter().chain(own).min_by_key(crowding) {
                draft.move_replica(partition, node, to);
            }
        }
        draft.moves()
    }

    /// How many bytes a reassignment copies.
    pub fn bytes_to_copy(&self, planned: &PlannedMove) -> u64 {
        let before = &self.partitions[planned.partition];
        let new = planned
            .to
            .iter()
            .filter(|site| !before.replicas.contains(site));
        before.bytes.saturating_mul(new.count() as u64)
    }

    /// The layout after these reassignments.
    #[must_use]
    pub fn after(&self, moves: &[PlannedMove]) -> ClusterLayout {
        let mut after = self.clone();
        for PlannedMove { partition, to } in moves {
            after.partitions[*partition].replicas.clone_from(to);
        }
        after
    }

    /// The load of each core of each node.
    pub fn loads(&self) -> Vec<Vec<Load>> {
        let cores = |node: &LayoutNode| vec![Load::default(); node.cores];
        let mut loads: Vec<Vec<Load>> = self.nodes.iter().map(cores).collect();
        for partition in &self.partitions {
            for (rank, site) in partition.replicas.iter().enumerate() {
                let load = &mut loads[site.node][site.core];
                load.replicas += 1;
                load.leaders += usize::from(rank == 0);
            }
        }
        loads
    }
}

/// What a core or a node holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// The number of replicas.
    pub replicas: usize,
    /// The number of preferred leaders among them.
    pub leaders: usize,
}

impl Load {
    /// The load of a node with these cores.
    pub fn of_node(cores: &[Load]) -> Load {
        Load {
            replicas: cores.iter().map(|core| core.replicas).sum(),
            leaders: cores.iter().map(|core| core.leaders).sum(),
        }
    }
}
