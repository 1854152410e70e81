//! A plan while it is made: the replicas so far, and the loads that follow from them.

use std::collections::{BTreeMap, VecDeque};

use rustc_hash::FxHashMap;

use super::weights::Weights;
use super::{ClusterLayout, Load, PlannedMove, Site};

/// A step takes the best of this many partitions. Comparing all would make a plan quadratic.
const CANDIDATES_MAX: usize = 32;

/// See the module. Only [`Draft::change`] changes replicas, so the loads always fit them.
pub(super) struct Draft<'a> {
    pub(super) layout: &'a ClusterLayout,
    /// The partitions that a rebalance may change. Neighbours are of different topics.
    pub(super) movable: Vec<usize>,
    /// A number for the rack of each node.
    racks: Vec<usize>,
    replicas: Vec<Vec<Site>>,
    loads: Tallies,
    pub(super) weights: Weights,
    steps: usize,
    steps_max: usize,
}

struct Tallies {
    nodes: Vec<Load>,
    cores: Vec<Vec<Load>>,
    /// By topic and node.
    topics: FxHashMap<(usize, usize), Load>,
    /// The replicas by replication factor and node.
    factors: BTreeMap<usize, Vec<usize>>,
}

impl Tallies {
    fn count(&mut self, topic: usize, replicas: &[Site], change: impl Fn(usize) -> usize) {
        let nodes = self.nodes.len();
        let of_factor = self.factors.entry(replicas.len());
        let of_factor = of_factor.or_insert_with(|| vec![0; nodes]);
        for (rank, Site { node, core, .. }) in replicas.iter().copied().enumerate() {
            of_factor[node] = change(of_factor[node]);
            let of_topic = self.topics.entry((topic, node)).or_default();
            for load in [&mut self.nodes[node], &mut self.cores[node][core], of_topic] {
                load.replicas = change(load.replicas);
                if rank == 0 {
                    load.leaders = change(load.leaders);
                }
            }
        }
    }
}

impl<'a> Draft<'a> {
    pub(super) fn new(layout: &'a ClusterLayout, steps_max: usize) -> Draft<'a> {
        let nodes = &layout.nodes;
        let partitions = &layout.partitions;
        let mut first_in_rack = BTreeMap::new();
        let racks = nodes.iter().enumerate().map(|(at, node)| match &node.rack {
            Some(rack) => *first_in_rack.entry(rack).or_insert(at),
            None => at,
        });
        let cores = nodes.iter().map(|node| vec![Load::default(); node.cores]);
        let mut loads = Tallies {
            nodes: vec![Load::default(); nodes.len()],
            cores: cores.collect(),
            topics: FxHashMap::default(),
            factors: BTreeMap::new(),
        };
        for partition in partitions {
            loads.count(partition.topic, &partition.replicas, |count| count + 1);
        }
        let mut movable: Vec<usize> = (0..partitions.len()).collect();
        movable.retain(|at| !partitions[*at].is_pinned);
        // Multiples of the golden ratio mix evenly, so any few candidates come from many topics.
        movable.sort_unstable_by_key(|at| (*at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Draft {
            layout,
            movable,
            racks: racks.collect(),
            replicas: partitions.iter().map(|it| it.replicas.clone()).collect(),
            loads,
            weights: Weights::new(layout),
            steps: 0,
            steps_max,
        }
    }

    /// Calls `improve` until it changes nothing.
    pub(super) fn repeat(&mut self, mut improve: impl FnMut(&mut Draft<'a>)) {
        while self.may_go_on() {
            let before = self.steps;
            improve(self);
            if self.steps == before {
                return;
            }
        }
    }

    pub(super) fn may_go_on(&self) -> bool {
        self.steps < self.steps_max
    }

    /// Changes the replicas of a partition, as one step.
    pub(super) fn change(&mut self, partition: usize, edit: impl FnOnce(&mut Vec<Site>)) {
        let found = &self.layout.partitions[partition];
        let replicas = &mut self.replicas[partition];
        self.loads.count(found.topic, replicas, |count| count - 1);
        self.weights.count(found, replicas, u64::saturating_sub);
        edit(replicas);
        self.loads.count(found.topic, replicas, |count| count + 1);
        self.weights.count(found, replicas, u64::saturating_add);
        self.steps += 1;
    }

    /// The partitions that have changed.
    pub(super) fn moves(self) -> Vec<PlannedMove> {
        let planned = self.replicas.into_iter().enumerate();
        let changed = planned.filter(|(at, to)| *to != self.layout.partitions[*at].replicas);
        let moves = changed.map(|(partition, to)| PlannedMove { partition, to });
        moves.collect()
    }

    pub(super) fn replicas(&self, partition: usize) -> &[Site] {
        &self.replicas[partition]
    }

    /// The place of a node in the list of a partition's replicas.
    pub(super) fn rank_on(&self, partition: usize, node: usize) -> Option<usize> {
        let mut replicas = self.replicas[partition].iter();
        replicas.position(|site| site.node == node)
    }

    /// Where a partition was on a node before the plan.
    pub(super) fn site_before(&self, partition: usize, node: usize) -> Option<Site> {
        let mut before = self.layout.partitions[partition].replicas.iter().copied();
        before.find(|site| site.node == node)
    }

    pub(super) fn is_open(&self, node: usize) -> bool {
        self.layout.nodes[node].is_open
    }

    pub(super) fn open_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.layout.nodes.len()).filter(|node| self.is_open(*node))
    }

    /// How many replicas of a partition are in the rack of `node`, without the one on `except`.
    pub(super) fn in_rack(&self, partition: usize, node: usize, except: Option<usize>) -> usize {
        let nodes = self.replicas[partition].iter().map(|site| site.node);
        let others = nodes.filter(|other| Some(*other) != except);
        let close = others.filter(|other| self.racks[*other] == self.racks[node]);
        close.count()
    }

    pub(super) fn node_load(&self, node: usize) -> Load {
        self.loads.nodes[node]
    }

    pub(super) fn core_load(&self, site: Site) -> Load {
        self.loads.cores[site.node][site.core]
    }

    /// What a node holds of the topic of this partition.
    pub(super) fn topic_load(&self, partition: usize, node: usize) -> Load {
        let key = (self.layout.partitions[partition].topic, node);
        self.loads.topics.get(&key).copied().unwrap_or_default()
    }

    /// The replication factors that partitions have.
    pub(super) fn factors(&self) -> Vec<usize> {
        self.loads.factors.keys().copied().collect()
    }

    /// The replicas on a node whose partitions have one of [`Draft::factors`].
    pub(super) fn factor_load(&self, factor: usize, node: usize) -> usize {
        self.loads.factors[&factor][node]
    }
}

/// How much more the first has than the second.
pub(super) fn surplus(first: usize, second: usize) -> isize {
    first.cast_signed() - second.cast_signed()
}

/// Takes the best of the first few partitions. Drops those without a score, and puts the others at
/// the back.
pub(super) fn take_best<S: Ord>(
    queue: &mut VecDeque<usize>,
    score: impl Fn(usize) -> Option<S>,
) -> Option<usize> {
    let mut best: Option<(S, usize)> = None;
    let mut seen = 0;
    for _ in 0..queue.len() {
        let partition = queue.pop_front()?;
        let Some(own) = score(partition) else {
            continue;
        };
        if best.as_ref().is_none_or(|(other, _)| own > *other) {
            queue.extend(best.replace((own, partition)).map(|(_, other)| other));
        } else {
            queue.push_back(partition);
        }
        seen += 1;
        if seen == CANDIDATES_MAX {
            break;
        }
    }
    best.map(|(_, partition)| partition)
}
