//! Manual replica assignments: the brokers that a client chose, and the nodes that they stand for.
//!
//! A client that sees each core as a broker may name two cores of one node. Two replicas never
//! share a node, so the controller replaces the second core by another node.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;

use super::availability::NodeAvailability;
use super::command::Refusal;
use super::image::{Image, Replica};
use super::node::{CLUSTER_ENDPOINT, NodeId};
use super::placement::Placement;
use super::reassignments::Destination;

/// The most brokers that a listener shows for a node. 0 if the node is not registered.
pub(super) fn brokers_of(image: &Image, node: NodeId) -> usize {
    image.registration(node).map_or(0, |registration| {
        let listeners = registration.listeners.iter();
        let for_clients = listeners.filter(|endpoint| endpoint.name != CLUSTER_ENDPOINT);
        for_clients.fold(1, |most, endpoint| most.max(endpoint.core_ports.len()))
    })
}

/// Checks that a client can have chosen these places from the listed brokers.
pub(super) fn check(image: &Image, destinations: &[Destination]) -> Result<(), Refusal> {
    let wrong = |what: String| {
        let message = format!("The manual partition assignment includes {what}.");
        Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message))
    };
    if destinations.is_empty() {
        return wrong("an empty replica list".to_owned());
    }
    let mut times_named: BTreeMap<NodeId, usize> = BTreeMap::new();
    for Destination { node, lanes } in destinations {
        let number = node.0;
        let brokers = brokers_of(image, *node);
        let times = times_named.entry(*node).or_default();
        *times += 1;
        if brokers == 0 {
            return wrong(format!("node {number}, but no such node is registered"));
        }
        if *times > brokers {
            return wrong(format!("a broker of node {number} more than once"));
        }
        let lane_count = image.lane_partitions(*node).len();
        if let Some(lane) = lanes.iter().find(|lane| usize::from(**lane) >= lane_count) {
            return wrong(format!("node {number}, which has no lane {lane}"));
        }
    }
    Ok(())
}

/// Replaces each repeated node of `asked` by another node, or drops it if no node is left.
///
/// A node of the `present` replicas is the first choice, so that the same plan has the same result
/// when a client submits it again.
pub(super) fn on_distinct_nodes(
    image: &Image,
    placement: &mut Placement<'_>,
    asked: &[Destination],
    present: &[Replica],
) -> Vec<Destination> {
    // First the distinct nodes of `asked`, whose lanes are not used, and then the substitutes.
    let mut taken: Vec<Replica> = Vec::new();
    let has = |taken: &[Replica], node| taken.iter().any(|one| one.node == node);
    for &Destination { node, .. } in asked {
        if !has(&taken, node) {
            taken.push(Replica { node, lane: 0 });
        }
    }
    let distinct_asked = taken.len();
    for replica in present {
        let is_fit = image.availability(replica.node) == NodeAvailability::Full;
        if is_fit && taken.len() < asked.len() && !has(&taken, replica.node) {
            taken.push(*replica);
        }
    }
    let count = asked.len().min(placement.nodes());
    if taken.len() < count {
        taken = placement.more_replicas(&taken, count);
    }
    let mut substitutes = taken[distinct_asked..]
        .iter()
        .map(|&Replica { node, lane }| {
            let is_present = has(present, node);
            let lanes = if is_present { Vec::new() } else { vec![lane] };
            Destination { node, lanes }
        });
    let mut distinct: Vec<Destination> = Vec::new();
    for destination in asked {
        if distinct.iter().all(|other| other.node != destination.node) {
            distinct.push(destination.clone());
        } else {
            distinct.extend(substitutes.next());
        }
    }
    distinct
}

#[cfg(test)]
mod tests {
    use crate::test_cluster::{ID, TestCluster, assigned};

    #[test]
    fn a_plan_keeps_its_cores_and_gets_a_node_for_each_replica() {
        // Proves it for a new topic and for a reassignment. Each row: the nodes, the plan, the
        // brokers of the replicas, and the stored factor.
        for (nodes, plan, expected, wanted) in [
            (3, &[1, 1_001, 2_001][..], &[1, 1_001, 2_001][..], None),
            (3, &[1, 0, 1_001], &[1, 2_000, 1_001], None),
            (3, &[1_000, 1_001, 1], &[1_000, 2_000, 1], None),
            (2, &[1, 0, 1_001], &[1, 1_001], Some(3)),
            (1, &[1, 0], &[1], Some(2)),
        ] {
            let mut created = TestCluster::new(5, nodes, &[]);
            created.create(assigned(plan), &[]).unwrap();
            let mut moved = TestCluster::new(5, nodes, &[]);
            moved.create(assigned(&[1]), &[]).unwrap();
            moved.reassign(plan).unwrap();
            for mut cluster in [created, moved] {
                assert_eq!(cluster.brokers(), expected, "{plan:?}");
                assert_eq!(cluster.0.wanted_replicas(ID), wanted, "{plan:?}");
                cluster.add(7);
                if wanted.is_none() {
                    let before = cluster.place().clone();
                    cluster.reassign(plan).unwrap();
                    assert_eq!(*cluster.place(), before, "{plan:?} again");
                }
            }
        }
    }

    #[test]
    fn a_plan_that_no_list_of_brokers_gives_is_refused() {
        for (plan, part) in [
            (&[][..], "an empty replica list"),
            (&[0, 1, 1], "a broker of node 0 more than once"),
            (&[9_000], "node 9, but no such node"),
            (&[2], "node 0, which has no lane 2"),
        ] {
            let mut cluster = TestCluster::new(5, 3, &[]);
            let refusal = cluster.create(assigned(plan), &[]).unwrap_err();
            assert!(refusal.message.contains(part), "{refusal}");
            cluster.create(assigned(&[0]), &[]).unwrap();
            assert_eq!(cluster.reassign(plan), Err(refusal));
        }
    }
}
