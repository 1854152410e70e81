//! An operator, who gives commands at any moment, does not always wait for the answer, and has bad
//! luck right afterwards.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::BrokerId;
use streambus_shards::sim::Kill;
use streambus_shards::{sleep, timeout};

use super::{Scene, accounts, faults, removal};
use crate::client::{CallError, Client};
use crate::cluster::{DATA_DIR, NODE_PORT, Node, SECOND_DIR};
use crate::commands::{DRAWN, Operation};
use crate::swarm::{
    FaultKind, forgets_quickly, has_calm_detours, has_share_group, has_tiers, removes_a_node,
    strands,
};

/// Kafka's number for the settings of brokers.
pub(super) const BROKER: i8 = 4;
const CORDONED: &str = "cordoned.log.dirs";
pub(super) const MAINTENANCE: &str = "node.maintenance";
const RATE: &str = "follower.replication.throttled.rate";
/// The most partitions of a topic.
const PARTITIONS_MAX: usize = 6;

/// Gives commands until the faults end. Each seed leaves some kinds out.
pub(super) async fn run(scene: Rc<Scene>) {
    let drawn = DRAWN.iter().flat_map(|(_, operations)| *operations);
    // A removal needs a cluster without some faults, so the seed's number decides that one.
    let drawn = drawn.filter(|operation| **operation != Operation::Remove);
    let mut known: Vec<Operation> = drawn.filter(|_| scene.work.percent(50)).copied().collect();
    known.extend([Operation::Reassign, Operation::Drain, Operation::Tier]);
    // Only then a node can miss a detour, and keep keys that were deleted meanwhile.
    if forgets_quickly(scene.world.seed()) {
        known.extend([Operation::Detour; 4]);
    }
    let is_calm = has_calm_detours(scene.world.seed());
    if is_calm {
        known.extend([Operation::Detour; 20]);
    }
    if removes_a_node(scene.world.seed()) {
        known.extend(vec![Operation::Remove; known.len()]);
    }
    known.retain(|operation| is_possible(&scene, *operation));
    let pause = scene.work.time(100, 1_000);
    let mut client = scene.connections_to(NODE_PORT);
    let mut is_abandoned = false;
    while !scene.healed.get() {
        scene.pause(pause).await;
        // The client tries another node after each failure.
        let mut topics = Vec::new();
        while topics.is_empty() && !scene.healed.get() {
            topics = client.all_topics().await.unwrap_or_default();
            sleep(Duration::from_millis(1)).await;
        }
        if scene.healed.get() {
            break;
        }
        topics.retain(|topic| accounts::may_be_moved(&scene, topic));
        let is_urgent = scene.nodes.iter().any(Node::has_failed_disk) && scene.work.percent(60);
        let operation = if is_urgent {
            Operation::Drain
        } else {
            *scene.work.one_of(&known)
        };
        let patience = match operation {
            Operation::Detour if is_calm => Duration::from_secs(10),
            Operation::Remove => Duration::from_secs(10),
            Operation::Detour => scene.work.time(1_000, 6_000),
            _ if scene.work.percent(15) => scene.work.time(0, 10),
            _ => Duration::from_secs(1),
        };
        let done = timeout(patience, operate(&scene, &client, operation, &topics)).await;
        scene
            .world
            .note(format!("{operation:?} ends with {done:?}"));
        if matches!(operation, Operation::Detour | Operation::Remove) {
            scene.luck.held_down.set(None);
            scene.luck.retired.set(None);
        }
        if scene.luck.has_removed.get() {
            known.retain(|operation| *operation != Operation::Remove);
        }
        is_abandoned = done.is_err();
        if is_abandoned {
            client = scene.connections_to(NODE_PORT);
        }
    }
    // Replicas that are cordoned or throttled for good would never be in sync.
    let undo = async || {
        while put_back(&scene, &client).await.is_err() && !scene.over.get() {
            sleep(client.config().retry_pause).await;
        }
    };
    undo().await;
    // The last command may still be on its way to the controller.
    if is_abandoned {
        sleep(Duration::from_secs(1)).await;
        undo().await;
    }
}

fn is_possible(scene: &Scene, operation: Operation) -> bool {
    match operation {
        Operation::Drain => scene.mix.node.has_two_disks,
        Operation::Tier => has_tiers(scene.world.seed()),
        // Only one node may crash with `write.caching`.
        Operation::Detour => !scene.mix.caches,
        // A wiped or restored voter must leave a majority.
        Operation::Vote => {
            !scene.mix.restores
                && !scene.mix.faults.kinds.contains(&FaultKind::Wipe)
                && !strands(scene.world.seed())
        }
        _ => true,
    }
}

async fn put_back(scene: &Scene, client: &Client) -> Result<(), CallError> {
    client.unset((BROKER, ""), RATE).await?;
    for node in 0..scene.nodes.len() {
        for name in [MAINTENANCE, CORDONED] {
            client.unset((BROKER, &node.to_string()), name).await?;
        }
    }
    Ok(())
}

/// Each may be refused, or get lost.
async fn operate(
    scene: &Scene,
    client: &Client,
    operation: Operation,
    topics: &[Topic],
) -> Result<(), CallError> {
    let dice = &scene.work;
    let of_users: Vec<Topic> = topics
        .iter()
        .filter(|it| !it.is_internal)
        .cloned()
        .collect();
    if of_users.is_empty() {
        return Ok(());
    }
    let topic = dice.one_of(if dice.percent(75) { &of_users } else { topics });
    let name = &*topic.name;
    let partitions = i32::try_from(topic.partitions.len()).expect("a few");
    let node = i32::try_from(dice.count(0, scene.nodes.len() - 1)).expect("a few");
    let broker = node.to_string();
    let flag = *dice.one_of(&["true", "false"]);
    scene
        .world
        .note(format!("{operation:?}: {name}, node {node}, {flag}"));
    match operation {
        Operation::Reassign => {
            let to = destinations(scene);
            scene.world.note(format!("{name} moves to {to:?}"));
            client.try_reassign(name, partitions, Some(&to)).await?;
        }
        Operation::Cancel => client.try_reassign(name, partitions, None).await?,
        Operation::Drain => {
            return drain(scene, client, node, (topics, topic)).await;
        }
        Operation::Uncordon => client.unset((BROKER, &broker), CORDONED).await?,
        Operation::Maintenance => client.set((BROKER, &broker), (MAINTENANCE, flag)).await?,
        Operation::ElectPreferred => client.elect(false).await?,
        Operation::Vote => client.set_vote(BrokerId(node), flag == "true").await?,
        Operation::Heal => {
            let after = *dice.one_of(&["0", "1", "1000"]);
            client
                .set((BROKER, ""), ("cluster.heal.after.ms", after))
                .await?;
        }
        Operation::Rebalance => {
            client
                .set((BROKER, ""), ("cluster.rebalance.interval.ms", "1000"))
                .await?;
        }
        Operation::Throttle => {
            client
                .set((BROKER, ""), (RATE, *dice.one_of(&["10000", "200000"])))
                .await?;
            client
                .configure_topic(name, ("follower.replication.throttled.replicas", "*"))
                .await?;
        }
        Operation::Tier => tier(scene, client, topic).await?,
        Operation::AddPartition => add_partition(scene, client, topic).await?,
        Operation::ConfigureGroup => client.configure_group(name, flag == "true").await?,
        Operation::Remove => return removal::remove_node(scene, client, node, &of_users).await,
        Operation::Detour => return detour(scene, client, topic).await,
    }
    if scene.trouble.percent(30) {
        faults::aim_at_leader(scene, topic, false);
    }
    Ok(())
}

/// The nodes of a reassignment. Half of them are away from the nodes that are down.
fn destinations(scene: &Scene) -> Vec<i32> {
    let spares_the_dead = scene.work.percent(50);
    let mut nodes = Vec::new();
    for (number, node) in (0..).zip(&scene.nodes) {
        nodes.insert(scene.work.count(0, nodes.len()), (number, node.is_alive()));
    }
    nodes.sort_by_key(|(_, is_alive)| spares_the_dead && !is_alive);
    let count = *scene.work.one_of(&[2, 2, 3, 3, 4]);
    nodes.iter().take(count).map(|(node, _)| *node).collect()
}

/// Switches a node off for a repair, moves a topic off it, and puts the topic back before the node
/// runs again.
async fn detour(scene: &Scene, client: &Client, topic: &Topic) -> Result<(), CallError> {
    let replicas = topic
        .partitions
        .values()
        .take(1)
        .flat_map(|it| &it.replicas);
    let before: Vec<i32> = replicas.map(|id| id.0).collect();
    let away = *scene.work.one_of(&before);
    let partitions = topic.partitions.len();
    let node = usize::try_from(away)
        .ok()
        .and_then(|at| scene.nodes.get(at));
    let Some(node) = node.filter(|_| scene.luck.held_down.get().is_none()) else {
        return Ok(());
    };
    node.kill(Kill::Power);
    scene.luck.held_down.set(Some(node.host()));
    let others = (0..).take(scene.nodes.len()).filter(|node| *node != away);
    let others: Vec<i32> = others.take(before.len()).collect();
    let partitions = i32::try_from(partitions).expect("a few");
    client
        .reassign_topic(&topic.name, partitions, &others, 50)
        .await;
    scene.pause(Duration::from_secs(2)).await;
    if forgets_quickly(scene.world.seed()) {
        // These fill the log of the metadata, and leave no record.
        for turn in 0..40 {
            client
                .configure_group(&"g".repeat(1_000), turn % 2 == 0)
                .await?;
        }
    }
    client
        .try_reassign(&topic.name, partitions, Some(&before))
        .await?;
    scene.pause(Duration::from_secs(1)).await;
    Ok(())
}

/// What `streambus disk drain` asks for. A disk that has failed comes first.
async fn drain(
    scene: &Scene,
    client: &Client,
    any: i32,
    (topics, last): (&[Topic], &Topic),
) -> Result<(), CallError> {
    let failed = (0..).zip(&scene.nodes).find(|(_, it)| it.has_failed_disk());
    let (node, [from, to]) = match failed {
        Some((node, _)) => (node, [SECOND_DIR, DATA_DIR]),
        None => (
            any,
            *scene
                .work
                .one_of(&[[SECOND_DIR, DATA_DIR], [DATA_DIR, SECOND_DIR]]),
        ),
    };
    scene
        .world
        .note(format!("{from} of node {node} is drained"));
    if scene.work.percent(50) {
        client
            .set((BROKER, &node.to_string()), (CORDONED, from))
            .await?;
    }
    for topic in topics.iter().filter(|it| it.id != last.id).chain([last]) {
        let partitions = topic.partitions.keys().copied().collect();
        client
            .move_to_disk(node, (&topic.name, partitions), to)
            .await?;
    }
    let mut led = last.clone();
    led.partitions
        .retain(|_, it| it.replicas.contains(&BrokerId(node)) && it.leader != Some(BrokerId(node)));
    if scene.trouble.percent(70) {
        faults::aim_at_leader(scene, &led, failed.is_some());
    }
    Ok(())
}

/// Turns the tiering of a topic off or on, or pauses its uploads.
async fn tier(scene: &Scene, client: &Client, topic: &Topic) -> Result<(), CallError> {
    let setting = *scene.work.one_of(&[
        ("remote.storage.enable", "false"),
        ("remote.storage.enable", "false"),
        ("remote.storage.enable", "true"),
        ("remote.log.copy.disable", "true"),
        ("remote.log.copy.disable", "false"),
    ]);
    // The checkers of transactions and of share groups need all records.
    let is_shared = has_share_group(scene.world.seed()) && &*topic.name == "stays-0";
    let is_known = scene.recorder.with(|history| {
        let known = history.topics.get_mut(&topic.id).filter(|_| !is_shared);
        known.map(|it| it.may_leave_tier |= setting == ("remote.storage.enable", "false"))
    });
    if is_known.is_none() {
        return Ok(());
    }
    scene.world.note(format!("{} gets {setting:?}", topic.name));
    client
        .configure_topic(&topic.name, ("remote.log.delete.on.disable", "true"))
        .await?;
    client.configure_topic(&topic.name, setting).await
}

async fn add_partition(scene: &Scene, client: &Client, topic: &Topic) -> Result<(), CallError> {
    // Groups expect the partitions that were drawn.
    let is_read = scene.mix.has_members || has_share_group(scene.world.seed());
    if is_read || !topic.name.starts_with("stays-") || topic.partitions.len() >= PARTITIONS_MAX {
        return Ok(());
    }
    let index = i32::try_from(topic.partitions.len()).expect("a few");
    client.create_partitions(&topic.name, index + 1).await?;
    let added = TopicPartition::new(&*topic.name, index);
    scene.partitions.borrow_mut().push(added);
    scene.recorder.with(|history| {
        history
            .topics
            .entry(topic.id)
            .and_modify(|it| it.partitions = index + 1);
    });
    Ok(())
}
