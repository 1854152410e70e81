//! The replicas of partitions in a cluster: they move between nodes, and in the end they are equal.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::{now, sleep};

use super::{Scene, accounts, views};
use crate::checkers::{Breach, replicas};
use crate::client::{CallError, Client};
use crate::cluster::{CORE_PORT, DATA_DIR, NODE_PORT, SECOND_DIR};
use crate::history::Log;
use crate::swarm::{has_compacted_view, has_majority};

/// The resource of the settings that all brokers share.
const CLUSTER: (i8, &str) = (4, "");

/// How long replicas may take to get into their ISRs. A node whose disk was slow waits for a
/// minute.
const AT_REST_LIMIT: Duration = Duration::from_secs(90);

/// Moves topics to other nodes and cores until the faults end, also while they are still moving.
pub(super) async fn keep_reassigning(scene: Rc<Scene>, pause: Duration) {
    let client = scene.connections_to(NODE_PORT);
    let of_cores = scene.connections_to(CORE_PORT);
    while !scene.healed.get() {
        scene.pause(pause).await;
        let mut topics = client.all_topics().await.unwrap_or_default();
        topics.retain(|topic| accounts::may_be_moved(&scene, topic));
        if topics.is_empty() {
            continue;
        }
        let topic = scene.work.one_of(&topics);
        let mut nodes: Vec<i32> = (0..).take(scene.nodes.len()).collect();
        let draw = |_| nodes.remove(scene.work.count(0, nodes.len() - 1));
        let mut count = scene.work.count(2, 3);
        if has_majority(scene.world.seed()) {
            count = scene.work.count(count, scene.nodes.len());
        }
        let to: Vec<i32> = (0..count).map(draw).collect();
        let core = |node: &i32| {
            let core = scene.work.count(0, scene.mix.node.cores - 1);
            node * 1_000 + i32::try_from(core).expect("a few")
        };
        let (client, to) = if scene.mix.node.shows_cores {
            (&of_cores, to.iter().map(core).collect())
        } else {
            (&client, to)
        };
        scene.world.note(format!("{} moves to {to:?}", topic.name));
        let partitions = i32::try_from(topic.partitions.len()).expect("a few");
        client.reassign_topic(&topic.name, partitions, &to, 1).await;
    }
}

/// Has all topics commit on a majority, and now and then on the whole ISR, until the faults end.
pub(super) async fn keep_changing_quorums(scene: Rc<Scene>) {
    let client = scene.connections_to(NODE_PORT);
    let pause = scene.work.time(100, 2_000);
    while !scene.healed.get() {
        let quorum = || {
            if scene.work.percent(80) {
                "majority"
            } else {
                "all"
            }
        };
        // They may be refused, or get lost.
        let _ = client
            .set(CLUSTER, ("internal.topics.commit.quorum", quorum()))
            .await;
        for topic in client.all_topics().await.unwrap_or_default() {
            if !topic.is_internal {
                let _ = client
                    .configure_topic(&topic.name, ("commit.quorum", quorum()))
                    .await;
            }
        }
        scene.pause(pause).await;
    }
}

/// Moves the replicas of a node to one of its disks, until the faults end.
pub(super) async fn keep_changing_disks(scene: Rc<Scene>) {
    let client = scene.connections_to(NODE_PORT);
    let pause = scene.work.time(200, 4_000);
    while !scene.healed.get() {
        scene.pause(pause).await;
        let topics = client.all_topics().await.unwrap_or_default();
        if topics.is_empty() {
            continue;
        }
        let topic = scene.work.one_of(&topics);
        let path = *scene.work.one_of(&[DATA_DIR, SECOND_DIR]);
        let node = i32::try_from(scene.work.count(0, scene.nodes.len() - 1)).expect("a few");
        scene
            .world
            .note(format!("{} moves to {path} of node {node}", topic.name));
        let partitions = topic.partitions.keys().copied().collect();
        // It may be refused, or get lost.
        let _ = client
            .move_to_disk(node, (&topic.name, partitions), path)
            .await;
    }
}

/// Waits until all replicas are in sync and equal.
pub(super) async fn at_rest(scene: &Scene, client: &Client) -> Result<(), Breach> {
    let end = now() + AT_REST_LIMIT;
    loop {
        let compared = compare(scene, client).await;
        if compared.is_ok() || now() >= end {
            for node in scene.nodes.iter().filter(|_| compared.is_err()) {
                let troubles = node.health().map(|health| health.troubles());
                scene.world.note(format!("{troubles:?}"));
            }
            return compared;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn compare(scene: &Scene, client: &Client) -> Result<(), Breach> {
    let failed = |error: CallError| Breach::liveness(format!("a replica can't be read: {error}"));
    for topic in client.all_topics().await.map_err(failed)? {
        for partition in topic.partitions.values() {
            let log = Log {
                topic: topic.id,
                partition: partition.index,
            };
            if partition.in_sync.len() < partition.replicas.len() {
                let mut found = Vec::new();
                for broker in &partition.replicas {
                    found.push(client.read_replica(*broker, log).await.map(|it| it.offsets));
                }
                let name = &topic.name;
                let what = format!("replicas of {name} are not in sync: {partition:?}, {found:?}");
                return Err(Breach::liveness(what));
            }
            let mut read = Vec::new();
            for broker in &partition.replicas {
                read.push(client.read_replica(*broker, log).await.map_err(failed)?);
            }
            let has_accounts = &*topic.name == accounts::TOPIC;
            let is_compacted = scene.recorder.with(|history| history.is_compacted(log))
                || topic.is_internal
                || has_accounts
                || (&*topic.name == views::BASE && has_compacted_view(scene.world.seed()));
            // Before cluster version 6, an old copy of a disk may bring keys back.
            if is_compacted && scene.recorder.with(|it| it.copy_of_last_run.is_none()) {
                replicas::check_keys(log, &read).map_or(Ok(()), Err)?;
            }
            replicas::check(log, &read, is_compacted).map_or(Ok(()), Err)?;
            if has_accounts {
                scene
                    .balances
                    .borrow()
                    .check(&read[0])
                    .map_or(Ok(()), Err)?;
            }
        }
    }
    Ok(())
}
