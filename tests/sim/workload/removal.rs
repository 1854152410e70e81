//! The operator decommissions a node and removes it, often while another node is down. The disks
//! are discarded once the cluster has released the node, and an empty node joins in its place.

use std::time::Duration;

use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep};

use super::operator::{BROKER, MAINTENANCE};
use super::{Scene, faults};
use crate::client::{CallError, Client};
use crate::cluster::Node;

/// How long the operator waits for the replicas to move.
const MOVED_WITHIN: Duration = Duration::from_secs(4);
/// A silent node is fenced after a second. Then records are committed without it.
const FALLS_BEHIND_WITHIN: Duration = Duration::from_millis(1_500);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Call this only until a removal may have succeeded. Two founders with empty disks could found a
/// new cluster.
pub(super) async fn remove_node(
    scene: &Scene,
    client: &Client,
    number: i32,
    topics: &[Topic],
) -> Result<(), CallError> {
    let node = numbered(scene, number);
    let partners = find_partners(topics, number);
    let may_stop_one = scene.luck.held_down.get().is_none() && !partners.is_empty();
    if may_stop_one && scene.trouble.percent(75) {
        let partner = numbered(scene, *scene.trouble.one_of(&partners));
        partner.kill(Kill::Power);
        scene.luck.held_down.set(Some(partner.host()));
        sleep(FALLS_BEHIND_WITHIN).await;
    }
    let broker = number.to_string();
    // It may be refused, or get lost.
    let _ = client.set((BROKER, &broker), (MAINTENANCE, "true")).await;
    if !decommission(scene, client, number).await || scene.healed.get() {
        return client.unset((BROKER, &broker), MAINTENANCE).await;
    }
    scene.luck.retired.set(Some(node.host()));
    node.kill(Kill::Process);
    while !scene.healed.get() {
        scene.luck.has_removed.set(true);
        match client.unregister(number).await {
            Ok(()) => {
                discard_disks(scene, node);
                break;
            }
            // The node still counts as running.
            Err(CallError::Refused(ErrorCode::InvalidRequest)) => scene.luck.has_removed.set(false),
            Err(refused @ CallError::Refused(ErrorCode::PolicyViolation)) => {
                scene.luck.has_removed.set(false);
                return Err(refused);
            }
            Err(unknown) => return Err(unknown),
        }
        sleep(LOOK_EVERY).await;
    }
    Ok(())
}

fn numbered(scene: &Scene, number: i32) -> &Node {
    &scene.nodes[usize::try_from(number).expect("the number of a node")]
}

/// The nodes that share partitions with a node, once for each partition.
fn find_partners(topics: &[Topic], number: i32) -> Vec<i32> {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    let shared = partitions.filter(|it| it.replicas.iter().any(|id| id.0 == number));
    let replicas = shared.flat_map(|it| it.replicas.iter().map(|id| id.0));
    replicas.filter(|other| *other != number).collect()
}

fn discard_disks(scene: &Scene, node: &Node) {
    scene.world.note("a node was removed");
    // A repair may have taken a copy that the cluster has counted on.
    if !scene.luck.has_repairs.get() {
        scene.ledger().released(node.host().0, scene.recorder.now());
    }
    // Otherwise the finale may have started the node, which then learns of its removal.
    if !scene.healed.get() {
        faults::empty_disks(scene, node);
    }
}

/// Starts a node. One that has ended because of its removal gets empty disks first.
pub(super) fn start(scene: &Scene, node: &Node) {
    let last_words = scene.world.halted(node.host()).unwrap_or_default();
    if scene.luck.has_removed.get() && last_words.contains("was removed from the cluster") {
        faults::empty_disks(scene, node);
    }
    node.start();
}

/// Moves the replicas of a node to others. Returns whether it has none left.
async fn decommission(scene: &Scene, client: &Client, number: i32) -> bool {
    let end = now() + MOVED_WITHIN;
    let mut asked = Vec::new();
    while now() < end && !scene.healed.get() {
        let topics = client.all_topics().await.unwrap_or_default();
        let mut is_empty = !topics.is_empty();
        for topic in &topics {
            let moves = plan_moves(scene, topic, number);
            is_empty &= moves.is_empty();
            if !moves.is_empty()
                && !asked.contains(&topic.id)
                && client.try_reassign_each(&topic.name, moves).await.is_ok()
            {
                asked.push(topic.id);
            }
        }
        if is_empty {
            return true;
        }
        sleep(LOOK_EVERY).await;
    }
    false
}

/// A running node takes the place of the one that leaves. Without one, a partition has one replica
/// less, but never a single one.
fn plan_moves(scene: &Scene, topic: &Topic, leaving: i32) -> Vec<(i32, Option<Vec<i32>>)> {
    let mut moves = Vec::new();
    for partition in topic.partitions.values() {
        let mut target: Vec<i32> = partition.replicas.iter().map(|id| id.0).collect();
        if !target.contains(&leaving) {
            continue;
        }
        let others = (0..).zip(&scene.nodes);
        let others = others.filter(|(number, _)| !target.contains(number));
        let spare = others.filter(|(_, node)| node.is_alive() || target.len() <= 2);
        let spare = spare.max_by_key(|(_, node)| node.is_alive());
        target.retain(|number| *number != leaving);
        target.extend(spare.map(|(number, _)| number));
        moves.push((partition.index, Some(target)));
    }
    moves
}
