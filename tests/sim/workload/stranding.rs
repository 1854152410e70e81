//! A partition with `min.insync.replicas=1` moves away from its leader while its follower is down.
//! Then the new leader loses its disk, so that only a former replica has the last records.
//!
//! One task writes all records of the partition, and none after the move has begun. So two disks
//! have each acknowledged record, and the unclean election of the finale must lose none.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;
use streambus_shards::sim::Kill;
use streambus_shards::{Task, now, sleep};

use super::{CREATE_TRIES, Scene, faults};
use crate::client::{Client, ProducerPlan, ProducerTask};
use crate::cluster::NODE_PORT;
use crate::history::Acks;

const TOPIC: &str = "stranded";
/// The number of its producer.
const PRODUCER: u32 = 990;
/// How long a write or a move may take, before the next attempt.
const STEP_LIMIT: Duration = Duration::from_secs(3);
/// Beyond the delivery timeout of the producer.
const FLUSH_LIMIT: Duration = Duration::from_mins(3);
const LOOK_EVERY: Duration = Duration::from_millis(20);

pub(super) async fn create(scene: &Rc<Scene>) -> bool {
    let (host, client) = scene.client();
    let recorder = scene.recorder.clone();
    let creating = async move {
        let configs = [("min.insync.replicas", "1".to_owned())];
        client
            .create_topic(TOPIC, 1, &configs, CREATE_TRIES, &recorder)
            .await
    };
    let created = scene.world.spawn_on(host, creating).await;
    let topic = created.map(|id| (TOPIC.to_owned(), id));
    scene.topics.borrow_mut().extend(topic);
    created.is_some()
}

pub(super) fn begin(scene: &Rc<Scene>) -> Task<()> {
    scene
        .world
        .spawn_on(scene.client().0, run(Rc::clone(scene)))
}

async fn run(scene: Rc<Scene>) {
    let client = scene.connections_to(NODE_PORT);
    let plan = ProducerPlan {
        number: PRODUCER,
        acks: Acks::All,
        config: ProducerConfig {
            idempotent: true,
            delivery_timeout_ms: 30_000,
            ..ProducerConfig::default()
        },
    };
    let producer = ProducerTask::new(Rc::clone(&client), plan, scene.recorder.clone());
    while !scene.healed.get() && !scene.luck.has_wiped.get() {
        scene.pause(Duration::from_millis(500)).await;
        if write(&scene, &client, &producer).await && scene.luck.held_down.get().is_none() {
            strand(&scene, &client, &producer).await;
            scene.luck.held_down.set(None);
        }
    }
    producer.flush(FLUSH_LIMIT).await;
}

/// Writes a few records. Returns whether all sends have ended.
async fn write(scene: &Scene, client: &Client, producer: &ProducerTask) -> bool {
    let partition = TopicPartition::new(TOPIC, 0);
    client.find_leaders(std::slice::from_ref(&partition)).await;
    for _ in 0..scene.work.count(1, 10) {
        producer.send(&partition, scene.work.count(8, 1_000));
    }
    producer.flush(STEP_LIMIT).await
}

/// `None` if a fault or the operator has come in between.
async fn strand(scene: &Scene, client: &Client, producer: &ProducerTask) -> Option<()> {
    let node = |number: i32| scene.nodes.get(usize::try_from(number).ok()?);
    let (leader, replicas) = find_replicas(client).await?;
    let follower = *replicas.iter().find(|number| **number != leader)?;
    let mut others = (0..).take(scene.nodes.len());
    let successor = others.find(|number| !replicas.contains(number))?;
    (!scene.healed.get()).then_some(())?;
    node(follower)?.kill(Kill::Power);
    scene.luck.held_down.set(Some(node(follower)?.host()));
    write(scene, client, producer).await.then_some(())?;
    let target = vec![successor, follower];
    client.try_reassign(TOPIC, 1, Some(&target)).await.ok()?;
    let end = now() + STEP_LIMIT;
    while find_replicas(client).await != Some((successor, target.clone())) {
        (now() < end).then_some(())?;
        sleep(LOOK_EVERY).await;
    }
    // The metadata of a client may be outdated, and the ledger is not.
    let log = client.log_of(&TopicPartition::new(TOPIC, 0))?;
    let last: Offset = scene.recorder.with(|history| {
        let own = history.sends.iter().filter(|send| send.log == log);
        own.filter_map(|send| history.promise(send)?.1).max()
    })?;
    let victim = node(successor)?;
    let has_copy = scene.ledger().has_copy(log, last, victim.host().0);
    (has_copy && !scene.healed.get()).then(|| {
        scene.world.note(format!(
            "{TOPIC} loses node {successor}, which it has moved to"
        ));
        faults::lose_disks(scene, victim);
    })
}

/// The leader and the replicas.
async fn find_replicas(client: &Client) -> Option<(i32, Vec<i32>)> {
    let topics = client.all_topics().await.ok()?;
    let topic = topics.iter().find(|topic| &*topic.name == TOPIC)?;
    let partition = topic.partitions.values().next()?;
    let replicas = partition.replicas.iter().map(|id| id.0);
    Some((partition.leader?.0, replicas.collect()))
}
