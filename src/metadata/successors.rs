//! Spreads the partitions that a node stops leading over the other nodes.
//!
//! An election takes the front of the ISR, and that is often the same node for all partitions of a
//! leader. Any replica in the ISR may lead instead, because a replica that has restarted compares
//! its log with the others first.

use std::collections::BTreeMap;

use crate::{Change, Image, NodeId};

/// Up to this many elections keep the order of the ISR, as Kafka does. Operators may have chosen
/// that order, and so few partitions leave little to even out.
const IN_ORDER_MAX: usize = 3;

/// Rewrites the elections in `changes`, so that equally good nodes take turns as the new leader.
/// The election of a preferred leader stays as it is.
pub(crate) fn spread_leaders(image: &Image, mut changes: Vec<Change>) -> Vec<Change> {
    let elections = changes.iter_mut().filter_map(|change| {
        let Change::PartitionChanged { id, index, place } = change else {
            return None;
        };
        let before = image.topic_by_id(*id)?.partition(*index)?.leader;
        let passed_over = [before, place.replicas.first()?.node];
        let is_open =
            !passed_over.contains(&place.leader) && image.reassignment(*id, *index).is_none();
        is_open.then_some((place, passed_over))
    });
    let elections: Vec<_> = elections.collect();
    if elections.len() <= IN_ORDER_MAX {
        return changes;
    }
    let mut elections_won: BTreeMap<NodeId, usize> = BTreeMap::new();
    for (place, passed_over) in elections {
        let best = image.leader_rank(place, place.leader);
        let equals = place.in_sync.iter().copied().filter(|node| {
            !passed_over.contains(node)
                && image.serves(*node)
                && image.leader_rank(place, *node) == best
        });
        place.leader = equals
            .min_by_key(|node| elections_won.get(node).copied())
            .unwrap_or(place.leader);
        *elections_won.entry(place.leader).or_default() += 1;
    }
    changes
}

#[cfg(test)]
mod tests {
    use streambus_settings::cluster::MAINTENANCE;

    use crate::test_cluster::TestCluster;
    use crate::{Command, ConfigScope, Layout, NodeId};

    #[test]
    fn ranges_fence_a_node_as_one_command_does() {
        let mut cluster = TestCluster::new(5, 3, &[]);
        let layout = Layout::Auto {
            partitions: 60,
            replication_factor: 3,
        };
        cluster.create(layout, &[]).unwrap();
        let mut image = cluster.0.clone();
        let node = NodeId(0);
        let command = Command::SetFenced {
            node,
            broker_epoch: image.registration(node).unwrap().broker_epoch,
            is_fenced: true,
        };
        let file = crate::NodeFile {
            node: NodeId(1),
            settings: std::sync::Arc::default(),
            limits: crate::Limits::default(),
        };
        for first in (0..60).step_by(7) {
            assert!(image.serves(node), "before {first}");
            let delta = crate::apply_within(&image, &command, &file, first..first + 7).unwrap();
            assert!(delta.changes.len() <= 7);
            image.absorb(&delta);
        }
        cluster.fence(0, true);
        assert!(!image.serves(node));
        // Each range spreads its own elections, so only the leaders may differ.
        let places = |image: &crate::Image| image.topic("t").unwrap().partitions.clone();
        for (mut ranged, whole) in places(&image).into_iter().zip(places(&cluster.0)) {
            assert!(ranged.in_sync.contains(&ranged.leader));
            ranged.leader = whole.leader;
            assert_eq!(ranged, whole);
        }
    }

    #[test]
    fn the_survivors_share_the_partitions_of_a_node() {
        for (nodes, replication_factor, dies) in
            [(3, 3, true), (3, 3, false), (3, 2, true), (5, 3, true)]
        {
            let mut cluster = TestCluster::new(5, nodes, &[]);
            cluster
                .create(
                    Layout::Auto {
                        partitions: 60,
                        replication_factor,
                    },
                    &[],
                )
                .unwrap();
            if dies {
                cluster.fence(0, true);
            } else {
                cluster.set(ConfigScope::Node(NodeId(0)), &[(MAINTENANCE, "true")]);
                cluster.decide(&Command::BalanceLeaders).unwrap();
            }
            for node in 1..nodes {
                let places = cluster.0.topic("t").unwrap().partitions.iter();
                let led = places.filter(|place| place.leader == NodeId(node)).count();
                assert_eq!(
                    led,
                    60 / usize::from(nodes - 1),
                    "{nodes} nodes, {replication_factor} replicas"
                );
            }
            assert!(
                cluster.decide(&Command::BalanceLeaders).is_err(),
                "they stay"
            );
        }
    }
}
