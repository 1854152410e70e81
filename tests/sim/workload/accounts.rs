//! A compacted topic with transactions and tombstones. It gets new replicas all the time, and their
//! leader changes while they copy.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::router::{Partition, Topic};
use streambus_shards::{Task, sleep};

use super::{CREATE_TRIES, Scene, faults};
use crate::client::{Accountant, CallError, Client};
use crate::cluster::NODE_PORT;
use crate::history::Recorder;
use crate::swarm::{compaction_interval_ms, has_accounts, has_late_refill};

pub(super) const TOPIC: &str = "accounts";
/// The settings that all brokers share.
const CLUSTER: (i8, &str) = (4, "");
const RATE: &str = "follower.replication.throttled.rate";
/// About this many accounts are open at a time.
const OPEN_ACCOUNTS: usize = 60;
/// Bounds the memory and the time of a seed.
const TRANSACTIONS_MAX: usize = 250;

pub(super) async fn create(scene: &Rc<Scene>) -> bool {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let creating = async move {
        let configs = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", *shared.work.one_of(&["0", "300"])),
            ("max.compaction.lag.ms", "100"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("follower.replication.throttled.replicas", "*"),
        ];
        let configs = configs.map(|(name, value)| (name, value.to_owned()));
        let unwatched = Recorder::new();
        let id = client.create_topic(TOPIC, 1, &configs, CREATE_TRIES, &unwatched);
        let created = id.await.map(|id| (TOPIC.to_owned(), id));
        let is_created = created.is_some();
        shared.topics.borrow_mut().extend(created);
        is_created
    };
    scene.world.spawn_on(host, creating).await
}

/// Starts the writer and the operator of the topic, if the seed has it.
pub(super) fn begin(scene: &Rc<Scene>) -> Vec<Task<()>> {
    if !has_accounts(scene.world.seed()) {
        return Vec::new();
    }
    let (host, client) = scene.client();
    let writing = keep_writing(Rc::clone(scene), client);
    let refilling = keep_refilling(Rc::clone(scene));
    vec![
        scene.world.spawn_on(host, writing),
        scene.world.spawn_on(scene.client().0, refilling),
    ]
}

/// Lets a late refill begin before the faults and commands do. Nearly each of them takes a replica
/// out of the ISR, and then no replica removes a tombstone.
pub(super) async fn await_late_refill(scene: &Scene) {
    if has_late_refill(scene.world.seed()) {
        sleep(Duration::from_secs(6)).await;
        await_stops(scene).await;
    }
}

/// Whether other tasks may move a topic.
pub(super) fn may_be_moved(scene: &Scene, topic: &Topic) -> bool {
    &*topic.name != TOPIC || !has_late_refill(scene.world.seed())
}

/// Waits until no node is half stopped. The end of a seed can start only one that has ended.
pub(super) async fn await_stops(scene: &Scene) {
    while scene.is_stopping_a_leader.get() {
        sleep(Duration::from_millis(10)).await;
    }
}

async fn keep_writing(scene: Rc<Scene>, client: Rc<Client>) {
    let mut accountant = Accountant::new(client, TopicPartition::new(TOPIC, 0));
    for _ in (0..TRANSACTIONS_MAX).take_while(|_| !scene.over.get()) {
        let count = scene.work.count(1, 12);
        if scene.work.percent(20) {
            accountant.abort(count).await;
        } else if scene.work.percent(20) && !accountant.open.is_empty() {
            let account = *scene.work.one_of(&accountant.open);
            let entry = accountant.change(Some(account));
            accountant.commit(&[entry]).await;
        } else {
            let closed = accountant.open.len().saturating_sub(OPEN_ACCOUNTS);
            accountant.open_and_close(count, closed).await;
        }
        scene.pause(Duration::from_millis(60)).await;
    }
    scene.balances.replace(accountant.balances);
}

async fn keep_refilling(scene: Rc<Scene>) {
    let client = scene.connections_to(NODE_PORT);
    // Each step may be refused, or get lost.
    let _ = let_the_slowest_lead(&scene, &client).await;
    if has_late_refill(scene.world.seed()) {
        // The lazy leader first compacts after 10 s. Its follower has removed tombstones before.
        sleep(scene.work.time(2_500, 5_000)).await;
        let _ = refill(&scene, &client).await;
    } else {
        loop {
            sleep(scene.work.time(1_000, 4_000)).await;
            if scene.healed.get() {
                break;
            }
            let _ = refill(&scene, &client).await;
        }
    }
    while client.unset(CLUSTER, RATE).await.is_err() && !scene.over.get() {
        sleep(client.config().retry_pause).await;
    }
}

/// Leaves the topic on the two nodes whose compaction differs most.
async fn let_the_slowest_lead(scene: &Scene, client: &Client) -> Result<(), CallError> {
    let mut nodes: Vec<usize> = (0..scene.nodes.len()).collect();
    nodes.sort_by_key(|node| compaction_interval_ms(scene.world.seed(), *node));
    let pair = [nodes[nodes.len() - 1], nodes[0]].map(|node| i32::try_from(node).expect("a few"));
    client.reassign_topic(TOPIC, 1, &pair, 20).await;
    client.elect(false).await
}

/// Adds a replica slowly, and stops the leader meanwhile. With three replicas, removes one instead.
async fn refill(scene: &Scene, client: &Client) -> Result<(), CallError> {
    let topics = client.all_topics().await?;
    let topic = topics.iter().find(|topic| &*topic.name == TOPIC);
    let partition = topic.and_then(|topic| topic.partitions.get(&0));
    let is_in_sync = |one: &&Partition| one.in_sync.len() == one.replicas.len();
    let Some(partition) = partition.filter(is_in_sync) else {
        return client.unset(CLUSTER, RATE).await;
    };
    let mut nodes: Vec<i32> = partition.replicas.iter().map(|id| id.0).collect();
    if nodes.len() > 2 {
        // The newest stays, so that the checkers see it.
        nodes.remove(scene.work.count(0, nodes.len() - 2));
        return client.try_reassign(TOPIC, 1, Some(&nodes)).await;
    }
    let all = (0..).take(scene.nodes.len());
    let spare: Vec<i32> = all.filter(|node| !nodes.contains(node)).collect();
    nodes.push(*scene.work.one_of(&spare));
    client.set(CLUSTER, (RATE, "100000")).await?;
    client.try_reassign(TOPIC, 1, Some(&nodes)).await?;
    scene.pause(Duration::from_secs(1)).await;
    let leader = partition.leader.and_then(|id| usize::try_from(id.0).ok());
    if let Some(leader) = leader.filter(|_| !scene.healed.get()) {
        scene.is_stopping_a_leader.set(true);
        faults::stop(&scene.nodes[leader]).await;
        scene.is_stopping_a_leader.set(false);
    }
    Ok(())
}
