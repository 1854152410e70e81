//! Chooses the places of new partitions: one node after the other, and on each node one lane after
//! the other. It starts with the least loaded ones.
//!
//! Always choosing the least loaded lane would put many partitions of a new topic on one lane if
//! older topics are spread unevenly. But the load of one topic should be spread over all nodes and
//! cores.

use std::collections::BTreeMap;

use super::image::{Image, Replica};
use super::node::NodeId;

/// Chooses places for the partitions of one command.
pub(super) struct Placement<'a> {
    /// The nodes in service and their racks. Neighbours are in different racks if possible.
    ring: Vec<(NodeId, Option<&'a str>)>,
    /// The nodes with a worse standing. They get copies only if there are not enough others.
    absent: Vec<NodeId>,
    /// The position in the ring where the next partition starts.
    next: usize,
    lanes: BTreeMap<NodeId, Turn>,
}

/// Chooses one lane of a node after the other.
struct Turn {
    next: usize,
    lanes: usize,
}

impl Turn {
    fn of(lane_partitions: &[usize]) -> Turn {
        let lanes = lane_partitions.len();
        // The first one of equally loaded lanes, so that the result depends on the image only.
        let next = (0..lanes).min_by_key(|&lane| lane_partitions[lane]);
        Turn {
            next: next.expect("a node has at least one lane"),
            lanes,
        }
    }

    fn take(&mut self) -> u16 {
        let lane = self.next;
        self.next = (lane + 1) % self.lanes;
        u16::try_from(lane).expect("lanes are counted in 16 bits")
    }
}

impl Placement<'_> {
    /// Chooses among all registered nodes.
    pub(super) fn new(image: &Image) -> Placement<'_> {
        let mut racks: BTreeMap<Option<&str>, Vec<NodeId>> = BTreeMap::new();
        let (mut lanes, mut absent) = (BTreeMap::new(), Vec::new());
        let best = image.nodes().map(|(node, _)| image.standing(node)).min();
        for (node, registration) in image.nodes() {
            lanes.insert(node, Turn::of(image.lane_partitions(node)));
            if image.serves(node) && Some(image.standing(node)) == best {
                let rack = registration.rack.as_deref();
                racks.entry(rack).or_default().push(node);
            } else {
                absent.push(node);
            }
        }
        absent.sort_by_key(|node| image.standing(*node));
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
        let load = |(node, _): &(NodeId, _)| image.lane_partitions(*node).iter().sum::<usize>();
        let next = (0..ring.len()).min_by_key(|&at| load(&ring[at]));
        Placement {
            next: next.unwrap_or(0),
            ring,
            absent,
            lanes,
        }
    }

    /// The number of nodes to choose from. 0 if none of them is in service.
    pub(super) fn nodes(&self) -> usize {
        if self.ring.is_empty() {
            0
        } else {
            self.ring.len() + self.absent.len()
        }
    }

    /// The copies of the next partition, in different racks if possible. The first one is on a node
    /// in service.
    ///
    /// # Panics
    /// If there are more copies than [`Placement::nodes`].
    pub(super) fn replicas(&mut self, replication_factor: usize) -> Vec<Replica> {
        assert!(
            replication_factor <= self.nodes(),
            "{replication_factor} copies on {} nodes",
            self.nodes()
        );
        let nodes = self.ring.len();
        let from_here = || (0..nodes).map(|step| self.ring[(self.next + step) % nodes]);
        let mut chosen: Vec<(NodeId, Option<&str>)> = Vec::with_capacity(replication_factor);
        for (node, rack) in from_here() {
            if chosen.iter().all(|(_, other)| *other != rack) {
                chosen.push((node, rack));
            }
        }
        for one in from_here() {
            if !chosen.contains(&one) {
                chosen.push(one);
            }
        }
        chosen.extend(self.absent.iter().map(|node| (*node, None)));
        chosen.truncate(replication_factor);
        self.next = (self.next + 1) % nodes;
        let replica = |(node, _)| Replica {
            node,
            lane: self.lane(node),
        };
        chosen.into_iter().map(replica).collect()
    }

    /// The next lane of a node.
    ///
    /// # Panics
    /// If the node is not registered.
    pub(super) fn lane(&mut self, node: NodeId) -> u16 {
        let turn = self.lanes.get_mut(&node);
        turn.expect("only nodes that are registered get partitions")
            .take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Delta, Registration};

    fn cluster(nodes: &[(u16, Option<&str>)]) -> Image {
        let mut image = Image::default();
        for (node, rack) in nodes {
            image.absorb(&Delta {
                after: image.index(),
                index: image.index().next(),
                changes: vec![Change::NodeRegistered {
                    node: NodeId(*node),
                    registration: Registration {
                        lanes: 2,
                        rack: rack.map(str::to_owned),
                        ..Registration::default()
                    },
                }],
            });
        }
        image
    }

    #[test]
    fn lanes_take_turns_from_the_least_loaded_on() {
        // Proves the order of the lanes, and that the lowest of equally loaded lanes is the first.
        let lanes = |load: &[usize], count: usize| -> Vec<u16> {
            let mut turn = Turn::of(load);
            (0..count).map(|_| turn.take()).collect()
        };
        assert_eq!(lanes(&[0, 0, 0], 4), [0, 1, 2, 0]);
        assert_eq!(lanes(&[3, 1, 2], 4), [1, 2, 0, 1]);
        assert_eq!(lanes(&[2, 1, 1], 1), [1]);
        assert_eq!(lanes(&[7], 3), [0, 0, 0]);
    }

    #[test]
    fn copies_are_on_different_nodes_and_racks() {
        // Proves that each node leads in turn, and that copies are on different nodes, and in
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
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes: vec![fenced],
        });
        let replicas = Placement::new(&image).replicas(4);
        let nodes: Vec<u16> = replicas.iter().map(|replica| replica.node.0).collect();
        assert_eq!(nodes, [1, 4, 2, 3], "a node out of service comes last");
        let alone = cluster(&[(7, None)]);
        let replicas = Placement::new(&alone).replicas(1);
        assert_eq!((replicas[0].node, replicas[0].lane), (NodeId(7), 0));
    }
}
