//! Chooses the places of new partitions: round-robin over the nodes, and on each node round-robin
//! over its lanes. Each round-robin starts at the least loaded node or lane.
//!
//! Always choosing the least loaded lane would put many partitions of a new topic on one lane if
//! older topics are spread unevenly. But the load of one topic should be spread over all nodes and
//! cores.
//!
//! A replica's rank is its position in the partition's list. Replicas of rank 0 lead, and those of
//! rank 1 take over when a node fails. So the replicas of each rank are spread separately.

use std::collections::BTreeMap;

use super::NodeAvailability;
use super::image::{Image, Replica};
use super::node::NodeId;

/// On nodes with at least this many lanes, followers get the lane number of their leader. A core
/// then fetches from one core of each other node. Otherwise the number of connections would grow
/// with the square of the number of cores.
const ALIGNED_LANES_MIN: usize = 8;

/// The lane for a replica that a client has assigned to the lane `named`. Another lane of the same
/// core is chosen if that lane has a better disk.
pub(super) fn lane_of_core(image: &Image, node: NodeId, named: u16) -> u16 {
    let cores = image.registration(node).map_or(1, |it| it.cores.max(1));
    let lanes = (0_u16..).take(image.lane_partitions(node).len());
    let of_same_core = lanes.filter(|lane| lane % cores == named % cores);
    let best = of_same_core.min_by_key(|lane| (image.lane_fitness(node, *lane), *lane != named));
    best.unwrap_or(named)
}

/// Chooses places for the partitions of one command.
pub(super) struct Placement<'a> {
    image: &'a Image,
    /// The nodes in service with the best availability, and their racks. Neighbours are in
    /// different racks if possible.
    ring: Vec<(NodeId, Option<&'a str>)>,
    /// The nodes with worse availability. They get replicas only if the ring has too few nodes.
    fallback_nodes: Vec<NodeId>,
    /// The position in the ring where the next partition starts.
    next: usize,
    /// The number of partitions that this command has placed.
    placed: usize,
    lanes: BTreeMap<NodeId, LaneChooser<'a>>,
}

/// Chooses lanes of one node, round-robin. Each list is indexed by lane.
struct LaneChooser<'a> {
    /// The number of replicas before this command.
    replicas: &'a [usize],
    /// The number of replicas of rank 0 before this command.
    first_replicas: &'a [usize],
    /// How fit each lane's disk is.
    fitness: Vec<NodeAvailability>,
    /// The number of replicas that this command has added.
    given: Vec<usize>,
    /// `given`, split by rank. The outer index is the rank.
    given_by_rank: Vec<Vec<usize>>,
}

impl<'a> LaneChooser<'a> {
    fn new(replicas: &'a [usize], first_replicas: &'a [usize]) -> LaneChooser<'a> {
        LaneChooser {
            replicas,
            first_replicas,
            fitness: vec![NodeAvailability::Full; replicas.len()],
            given: vec![0; replicas.len()],
            given_by_rank: Vec::new(),
        }
    }

    /// Chooses the lane for a replica of this rank, and counts the replica there.
    fn choose(&mut self, rank: usize) -> u16 {
        let lanes = self.replicas.len();
        if self.given_by_rank.len() <= rank {
            self.given_by_rank.resize(rank + 1, vec![0; lanes]);
        }
        let of_rank = &mut self.given_by_rank[rank];
        // Of equally loaded lanes the first one wins, so the result depends on the image only.
        let lane = (0..lanes).min_by_key(|&lane| {
            let leader_count = (rank == 0).then(|| self.first_replicas[lane]);
            (
                self.fitness[lane],
                of_rank[lane],
                leader_count,
                self.given[lane],
                self.replicas[lane],
            )
        });
        let lane = lane.expect("a node has at least one lane");
        of_rank[lane] += 1;
        self.given[lane] += 1;
        u16::try_from(lane).expect("lanes are counted in 16 bits")
    }
}

impl Placement<'_> {
    /// Chooses among all registered nodes.
    pub(super) fn new(image: &Image) -> Placement<'_> {
        let mut racks: BTreeMap<Option<&str>, Vec<NodeId>> = BTreeMap::new();
        let mut lanes = BTreeMap::new();
        let mut fallback_nodes = Vec::new();
        let best = image
            .nodes()
            .map(|(node, _)| image.node_fitness(node))
            .min();
        for (node, registration) in image.nodes() {
            let mut chooser =
                LaneChooser::new(image.lane_partitions(node), image.lane_first_replicas(node));
            for (lane, fitness) in (0..).zip(&mut chooser.fitness) {
                *fitness = image.lane_fitness(node, lane);
            }
            lanes.insert(node, chooser);
            let fitness = image.node_fitness(node);
            if fitness != NodeAvailability::OutOfService && Some(fitness) == best {
                let rack = registration.rack.as_deref();
                racks.entry(rack).or_default().push(node);
            } else {
                fallback_nodes.push(node);
            }
        }
        fallback_nodes.sort_by_key(|node| image.node_fitness(*node));
        // The first node of each rack, then the second of each, and so on.
        let mut ring: Vec<(usize, Option<&str>, NodeId)> = Vec::new();
        for (rack, nodes) in racks {
            let nodes = nodes.into_iter().enumerate();
            ring.extend(nodes.map(|(nth, node)| (nth, rack, node)));
        }
        ring.sort_unstable();
        let ring: Vec<_> = ring
            .into_iter()
            .map(|(_, rack, node)| (node, rack))
            .collect();
        // Preferred leaders count first, and all replicas break a tie.
        let load = |node: NodeId| {
            let first_replicas: usize = image.lane_first_replicas(node).iter().sum();
            let replicas: usize = image.lane_partitions(node).iter().sum();
            (first_replicas, replicas)
        };
        let next = (0..ring.len()).min_by_key(|&position| load(ring[position].0));
        Placement {
            image,
            next: next.unwrap_or(0),
            placed: 0,
            ring,
            fallback_nodes,
            lanes,
        }
    }

    /// The number of nodes to choose from. 0 if none of them is in service.
    pub(super) fn nodes(&self) -> usize {
        if self.ring.is_empty() {
            0
        } else {
            self.ring.len() + self.fallback_nodes.len()
        }
    }

    /// The replicas of the next partition, in different racks if possible. The first one is on a
    /// node in service.
    ///
    /// # Panics
    /// If there are more replicas than [`Placement::nodes`].
    pub(super) fn replicas(&mut self, replication_factor: usize) -> Vec<Replica> {
        self.more_replicas(&[], replication_factor)
    }

    /// As [`Placement::replicas`], for a partition that has the `present` replicas already. Returns
    /// `count` replicas, beginning with the present ones.
    pub(super) fn more_replicas(&mut self, present: &[Replica], count: usize) -> Vec<Replica> {
        assert!(
            count <= self.nodes(),
            "{count} replicas on {} nodes",
            self.nodes()
        );
        let nodes = self.ring.len();
        // Each round of the ring gives a leader other followers, so that all nodes share the load
        // when it fails. With nodes A, B, C and two replicas:
        // 1. The first round places AB, BC, CA.
        // 2. The second round places AC, BA, CB.
        let shift = if present.is_empty() && count < nodes {
            self.placed / nodes
        } else {
            0
        };
        self.placed += 1;
        let candidates = || {
            let followers = (1..nodes).map(|step| 1 + (step - 1 + shift) % (nodes - 1));
            [0].into_iter()
                .chain(followers)
                .map(|step| self.ring[(self.next + step) % nodes])
        };
        let with_rack = |replica: &Replica| (replica.node, self.image.rack(replica.node));
        let mut chosen: Vec<(NodeId, Option<&str>)> = present.iter().map(with_rack).collect();
        // First one node of each unused rack, then all remaining nodes.
        for (node, rack) in candidates() {
            if chosen.iter().all(|(_, other)| *other != rack) {
                chosen.push((node, rack));
            }
        }
        let fallbacks = self.fallback_nodes.iter().map(|node| (*node, None));
        for (node, rack) in candidates().chain(fallbacks) {
            if chosen.iter().all(|(other, _)| *other != node) {
                chosen.push((node, rack));
            }
        }
        self.next = (self.next + 1) % nodes;
        let mut replicas = present.to_vec();
        for (rank, (node, _)) in chosen
            .into_iter()
            .enumerate()
            .take(count)
            .skip(present.len())
        {
            let aligned = replicas
                .first()
                .and_then(|first| self.aligned_lane(node, *first));
            let lane = aligned.unwrap_or_else(|| self.lane(node, rank));
            replicas.push(Replica { node, lane });
        }
        replicas
    }

    /// Gives a replica on `node` the lane number of the `first` replica. `None` unless both nodes
    /// have the same large number of lanes, and that lane of `node` is fully available.
    fn aligned_lane(&mut self, node: NodeId, first: Replica) -> Option<u16> {
        let lanes = self.image.lane_partitions(first.node).len();
        let chooser = self.lanes.get_mut(&node)?;
        let is_fit = chooser.fitness.get(usize::from(first.lane)) == Some(&NodeAvailability::Full);
        if lanes < ALIGNED_LANES_MIN || chooser.given.len() != lanes || !is_fit {
            return None;
        }
        chooser.given[usize::from(first.lane)] += 1;
        Some(first.lane)
    }

    /// The next lane of a node, for a replica of this rank.
    ///
    /// # Panics
    /// If the node is not registered.
    pub(super) fn lane(&mut self, node: NodeId, rank: usize) -> u16 {
        let chooser = self.lanes.get_mut(&node);
        chooser
            .expect("only nodes that are registered get partitions")
            .choose(rank)
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;
    use crate::{Change, Delta, PartitionPlace, Registration};

    const LANES: u16 = 6;

    fn absorb(image: &mut Image, change: Change) {
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes: vec![change],
        });
    }

    fn cluster(nodes: &[(u16, Option<&str>)]) -> Image {
        let mut image = Image::default();
        for (node, rack) in nodes {
            let registration = Registration {
                lanes: LANES,
                rack: rack.map(str::to_owned),
                ..Registration::default()
            };
            let node = NodeId(*node);
            absorb(&mut image, Change::NodeRegistered { node, registration });
        }
        image
    }

    #[test]
    fn lanes_take_turns_from_the_least_loaded_on() {
        // Proves the order of the lanes, and that the lowest of equally loaded lanes is the first.
        let lanes = |load: &[usize], count: usize| -> Vec<u16> {
            let mut chooser = LaneChooser::new(load, load);
            (0..count).map(|_| chooser.choose(0)).collect()
        };
        assert_eq!(lanes(&[0, 0, 0], 4), [0, 1, 2, 0]);
        assert_eq!(lanes(&[3, 1, 2], 4), [1, 2, 0, 1]);
        assert_eq!(lanes(&[2, 1, 1], 1), [1]);
        assert_eq!(lanes(&[7], 3), [0, 0, 0]);
    }

    #[test]
    fn replicas_are_on_different_nodes_and_racks() {
        // Proves that each node leads in turn, and that replicas are on different nodes, and in
        // different racks if possible.
        let image = cluster(&[
            (1, Some("a")),
            (2, Some("a")),
            (3, Some("b")),
            (4, Some("b")),
        ]);
        let mut placement = Placement::new(&image);
        let places: Vec<Vec<u16>> = (0..4)
            .map(|_| {
                placement
                    .replicas(3)
                    .iter()
                    .map(|replica| replica.node.0)
                    .collect()
            })
            .collect();
        assert_eq!(places, [[1, 3, 2], [3, 2, 4], [2, 4, 1], [4, 1, 3]]);
        let fenced = Change::NodeFenced {
            node: NodeId(3),
            is_fenced: true,
        };
        let mut image = image;
        absorb(&mut image, fenced);
        let replicas = Placement::new(&image).replicas(4);
        let nodes: Vec<u16> = replicas.iter().map(|replica| replica.node.0).collect();
        assert_eq!(nodes, [1, 4, 2, 3], "a node out of service comes last");
        let alone = cluster(&[(7, None)]);
        let replicas = Placement::new(&alone).replicas(1);
        assert_eq!((replicas[0].node, replicas[0].lane), (NodeId(7), 0));
    }

    #[test]
    fn each_lane_leads_as_many_partitions_as_the_others() {
        // Proves the spread of 36 partitions over 18 lanes, in topics of any size.
        for (partitions, replicas) in [(36, 3), (36, 2), (6, 3), (4, 3), (1, 3), (1, 1)] {
            let mut image = cluster(&[(0, None), (1, None), (2, None)]);
            for topic in 0..36 / partitions {
                let mut placement = Placement::new(&image);
                let place = |_| PartitionPlace::new(placement.replicas(replicas));
                let created = Change::TopicCreated {
                    name: topic.to_string(),
                    id: TopicId([topic; 16]),
                    partitions: (0..partitions).map(place).collect(),
                    configs: BTreeMap::new(),
                };
                absorb(&mut image, created);
            }
            let case = format!("topics of {partitions} partitions with {replicas} replicas");
            let mut leader_count: BTreeMap<(NodeId, u16), usize> = BTreeMap::new();
            for place in image.topics().flat_map(|topic| &topic.partitions) {
                *leader_count
                    .entry((place.leader, place.leader_lane()))
                    .or_default() += 1;
            }
            assert_eq!(
                leader_count.into_values().collect::<Vec<_>>(),
                [2; 18],
                "{case}"
            );
            let mut held = (0..3).flat_map(|node| image.lane_partitions(NodeId(node)));
            assert!(held.all(|held| held.abs_diff(2 * replicas) <= 1), "{case}");
        }
    }

    #[test]
    fn further_replicas_avoid_the_racks_of_the_present_ones() {
        let racks = ["a", "b", "c", "a"];
        let image = cluster(&[0, 1, 2, 3].map(|node| (node, Some(racks[usize::from(node)]))));
        let present = Replica {
            node: NodeId(3),
            lane: 0,
        };
        let replicas = Placement::new(&image).more_replicas(&[present], 3);
        let nodes: Vec<u16> = replicas.iter().map(|replica| replica.node.0).collect();
        assert_eq!(nodes, [3, 1, 2]);
    }
}
