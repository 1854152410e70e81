//! Cores as brokers: what tools build from the listed brokers works.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::router::Partition;
use streambus_proto::ids::Offset;
use streambus_proto::messages::MetadataRequest;
use streambus_settings::Config;
use streambus_settings::node::Advertise;
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep, spawn};
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{CORE_PORT, DATA_DIR, Node};

use crate::cluster::draw;
use crate::rig::{PARTITIONS, Rig, TOPIC, clustered, growing, rigged};

const SETTLE_LIMIT: Duration = Duration::from_mins(1);

fn two_cores(config: &mut Config) {
    (config.node.cores, config.data.lanes) = (2, 4);
}

impl Rig {
    /// Starts a node again with other settings.
    pub(crate) async fn reconfigure(&self, node: &Node, change: fn(&mut Config)) {
        assert!(node.stop().await);
        node.configure(change);
        node.start();
        assert_eq!(node.ready().await, Ok(()));
    }

    /// The brokers that a node lists.
    async fn listed_by(&self, node: &Node) -> Vec<i32> {
        let client = Client::new(vec![node.bootstrap(CORE_PORT)], ClientConfig::default());
        let asking = async move {
            let reply = client
                .call(None, &MetadataRequest::default())
                .await
                .unwrap();
            let brokers = reply.read().unwrap().brokers;
            brokers.iter().map(|broker| broker.node_id).collect()
        };
        self.on_client(asking).await
    }

    /// Waits until all partitions of a topic are like this.
    async fn settled(&self, name: &'static str, is_right: impl Fn(&Partition) -> bool + 'static) {
        let client = Rc::clone(&self.client);
        let waiting = async move {
            let end = now() + SETTLE_LIMIT;
            loop {
                let topics = client.all_topics().await.unwrap_or_default();
                let topic = topics.iter().find(|topic| &*topic.name == name);
                if topic.is_some_and(|topic| topic.partitions.values().all(&is_right)) {
                    return;
                }
                assert!(now() < end, "{topic:?}");
                sleep(Duration::from_millis(100)).await;
            }
        };
        self.on_client(waiting).await;
    }

    /// Moves the topic to these brokers, and waits until it is there.
    async fn move_to_brokers(&self, brokers: Vec<i32>) {
        let client = Rc::clone(&self.client);
        let to = brokers.clone();
        let moved = async move { client.reassign_topic(TOPIC, PARTITIONS, &to, 1_000).await };
        assert!(self.on_client(moved).await, "the partitions move");
        let has_arrived = move |partition: &Partition| {
            partition.replicas.iter().map(|id| &id.0).eq(&brokers)
                && partition.in_sync.len() == brokers.len()
        };
        self.settled(TOPIC, has_arrived).await;
    }

    /// Any core of each node.
    fn some_cores(&self) -> Vec<i32> {
        let nodes = (0..).step_by(1_000).take(self.nodes().count());
        nodes.map(|first| first + i32::from(draw(2) == 0)).collect()
    }
}

/// Starts a node that was killed, now and then with one core.
async fn revive(node: &Node) {
    if draw(4) == 0 {
        node.configure(|config| config.node.cores = 1);
        node.start();
        match node.ready().await {
            Ok(()) => sleep(Duration::from_millis(draw(50))).await,
            Err(reason) => assert!(reason.contains("its earlier node.cores"), "{reason}"),
        }
        if node.is_alive() {
            node.kill(Kill::Power);
        }
        node.configure(two_cores);
    }
    node.start();
    assert_eq!(node.ready().await, Ok(()));
}

async fn moves_with_crashes(rig: Rc<Rig>) {
    for node in rig.nodes() {
        rig.reconfigure(node, two_cores).await;
    }
    // More than a memtable, so that a copy is read from tables too.
    assert_eq!(rig.produce(600, 30_000).await, 600);
    let over = Rc::new(Cell::new(false));
    let working = Rc::clone(&rig);
    let is_over = Rc::clone(&over);
    let work = spawn(async move {
        while !is_over.get() {
            working.produce(30, 20_000).await;
        }
    });
    let nodes: Vec<&Node> = rig.nodes().collect();
    for _ in 0..8 {
        let client = Rc::clone(&rig.client);
        let to = rig.some_cores();
        let to = (draw(6) > 0).then_some(to);
        let asking = async move { client.try_reassign(TOPIC, PARTITIONS, to.as_deref()).await };
        // A node may not know yet how many cores another one has now.
        let _ = rig.on_client(asking).await;
        sleep(Duration::from_micros(draw(60_000))).await;
        if draw(3) > 0 {
            let node = nodes[usize::try_from(draw(nodes.len() as u64)).unwrap()];
            node.kill(if draw(2) == 0 {
                Kill::Power
            } else {
                Kill::Process
            });
            revive(node).await;
        }
    }
    over.set(true);
    work.await;
    rig.move_to_brokers(rig.some_cores()).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    // Every replica has the records, and no lane has what keeps its node from starting.
    for node in nodes {
        node.kill(Kill::Power);
        revive(node).await;
    }
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn the_only_replica_moves_between_cores_and_survives_crashes() {
    for seed in 0..30 {
        rigged(seed, moves_with_crashes);
    }
}

#[test]
#[ignore = "slow"]
fn replicas_of_a_cluster_move_between_cores_and_survive_crashes() {
    // In seed 319, a reader asks a leader that has just started.
    for seed in (0..20).chain([319]) {
        clustered(seed, 3, moves_with_crashes);
    }
}

#[test]
fn a_move_between_cores_keeps_the_log_start() {
    // Partition 0 begins within a batch, and partition 1 is empty behind its deleted records.
    rigged(0, |rig| async move {
        rig.reconfigure(&rig.node, two_cores).await;
        assert_eq!(rig.produce(300, 30_000).await, 300);
        for (index, before) in [(0, 37), (1, 100)] {
            let client = Rc::clone(&rig.client);
            let recorder = rig.recorder.clone();
            let partition = TopicPartition::new(TOPIC, index);
            let cut = async move {
                client
                    .delete_records(&partition, Offset(before), &recorder)
                    .await
            };
            assert_eq!(rig.on_client(cut).await.ok(), Some(Offset(before)));
        }
        rig.move_to_brokers(vec![1]).await;
        rig.node.kill(Kill::Power);
        assert_eq!(rig.restart().await, Ok(()));
        assert_eq!(rig.produce(3, 30_000).await, 3);
        assert_eq!(rig.held().await, 303 - 137);
        rig.verify().await;
    });
}

#[test]
fn a_move_between_cores_waits_for_space_and_loses_nothing() {
    rigged(0, |rig| async move {
        rig.reconfigure(&rig.node, two_cores).await;
        rig.move_to_brokers(vec![0]).await;
        assert_eq!(rig.produce(300, 30_000).await, 300);
        let disk = rig.world.disk(rig.node.host());
        disk.set_capacity(DATA_DIR, Some(1 << 20));
        sleep(Duration::from_secs(1)).await;
        let client = Rc::clone(&rig.client);
        let asking = async move { client.try_reassign(TOPIC, PARTITIONS, Some(&[1])).await };
        rig.on_client(asking).await.unwrap();
        sleep(SETTLE_LIMIT).await;
        let is_on = |core| move |one: &Partition| one.replicas.iter().map(|id| id.0).eq([core]);
        rig.settled(TOPIC, is_on(0)).await;
        assert_eq!(rig.held().await, 300);

        disk.set_capacity(DATA_DIR, None);
        rig.settled(TOPIC, is_on(1)).await;
        assert_eq!(rig.produce(30, 30_000).await, 30);
        rig.node.kill(Kill::Power);
        assert_eq!(rig.restart().await, Ok(()));
        rig.verify().await;
    });
}

#[test]
fn a_topic_gets_the_rest_of_its_replicas_when_nodes_join() {
    growing(0, |rig| async move {
        let three = |config: &mut Config| (config.node.cores, config.data.lanes) = (3, 3);
        rig.reconfigure(&rig.node, three).await;
        let config = ClientConfig {
            replication_factor: 3,
            ..ClientConfig::default()
        };
        let client = Client::new(vec![rig.node.bootstrap(CORE_PORT)], config);
        let recorder = rig.recorder.clone();
        let created = async move { client.create_topic("schemas", 2, &[], 5, &recorder).await };
        assert!(rig.on_client(created).await.is_some());
        rig.settled("schemas", |one| one.replicas.len() == 1).await;
        assert!(rig.node.stop().await);
        rig.node.invite();
        rig.all_serve().await;
        rig.settled("schemas", |one| one.in_sync.len() == 3).await;
        rig.settled(TOPIC, |one| one.replicas.len() == 1).await;
    });
}

#[test]
fn a_stopped_node_is_unlisted_at_once_and_a_failed_one_later() {
    clustered(0, 3, |rig| async move {
        assert!(rig.others[1].stop().await);
        sleep(Duration::from_millis(200)).await;
        assert_eq!(rig.listed_by(&rig.node).await, [0, 1_000]);
        rig.all_serve().await;
        rig.others[1].kill(Kill::Power);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(rig.listed_by(&rig.node).await, [0, 1_000, 2_000]);
    });
}

#[test]
fn clients_work_while_advertise_changes_node_by_node() {
    clustered(0, 1, |rig| async move {
        let as_one = |config: &mut Config| {
            config.listeners.get_mut("core").unwrap().advertise = Advertise::Node;
        };
        let mixed = [0, 1_000, 2_000];
        for (changed, brokers) in rig.nodes().zip([mixed, mixed, [0, 1, 2]]) {
            rig.reconfigure(changed, as_one).await;
            assert_eq!(rig.produce(30, 30_000).await, 30);
            for node in rig.nodes() {
                assert_eq!(rig.listed_by(node).await, brokers);
            }
        }
        rig.verify().await;
    });
}
