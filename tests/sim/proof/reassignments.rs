//! Reassignments: their throttles, what they wait for, and the replicas that they leave.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep};

use crate::cluster::draw;
use crate::rig::{Rig, TOPIC, clustered, growing, with_observers};

/// Kafka's numbers for the owners of settings.
pub(crate) const OF_TOPIC: i8 = 2;
pub(crate) const OF_BROKER: i8 = 4;

impl Rig {
    /// Sets a setting of a topic or a broker.
    pub(crate) async fn set(
        &self,
        (resource_type, owner): (i8, &'static str),
        name: &str,
        value: &str,
    ) {
        let setting = AlterableConfig {
            name: name.to_owned().into(),
            config_operation: 0,
            value: Some(value.to_owned().into()),
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: owner.into(),
            configs: vec![setting].into(),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource].into(),
            validate_only: false,
        };
        let client = Rc::clone(&self.client);
        let setting = async move {
            for _ in 0..50 {
                if let Ok(reply) = client.call(None, &request).await
                    && let Ok(answer) = reply.read()
                    && answer.responses.iter().all(|one| one.error_code == 0)
                {
                    return;
                }
                sleep(Duration::from_millis(100)).await;
            }
            panic!("{request:?} is refused");
        };
        self.on_client(setting).await;
    }

    /// How many whole seconds it takes to move the topic to these nodes.
    async fn seconds_to_move(&self, nodes: &[i32]) -> u64 {
        let began = now();
        self.move_to(nodes).await;
        began.elapsed().as_secs()
    }
}

async fn throttled(rig: Rc<Rig>) {
    let usual = rig.time_to_produce().await;
    assert!(rig.node.stop().await);
    rig.node.invite();
    rig.node.configure(|config| {
        config.cluster.catch_up_bytes_per_second = 100_000;
        // The partitions stay on the first core, which must get the whole rate.
        (config.node.cores, config.data.lanes) = (2, 2);
    });
    rig.all_serve().await;
    let took = rig.seconds_to_move(&[0, 1, 2]).await;
    assert!(took < 2, "no replica is listed, and it took {took} s");
    rig.move_to(&[0]).await;
    let list = "leader.replication.throttled.replicas";
    rig.set((OF_TOPIC, TOPIC), list, "0:0,1:0,2:0").await;
    // Two more replicas of 300 KB, of which the first 100 KB need not wait.
    let took = rig.seconds_to_move(&[0, 1, 2]).await;
    assert!((5..8).contains(&took), "{took}");
    assert!(rig.time_to_produce().await < usual * 3);
    rig.verify().await;
}

#[test]
fn a_throttle_slows_a_reassignment_and_no_producer() {
    growing(0, throttled);
}

async fn throttled_follower(rig: Rc<Rig>) {
    let follower = &rig.others[2];
    follower.start();
    assert_eq!(follower.ready().await, Ok(()));
    // Each of three leaders has 2 MB.
    assert_eq!(rig.produce(6_000, 30_000).await, 6_000);
    let rate = "follower.replication.throttled.rate";
    rig.set((OF_BROKER, ""), rate, "500000").await;
    let list = "follower.replication.throttled.replicas";
    rig.set((OF_TOPIC, TOPIC), list, "*").await;
    let took = rig.seconds_to_move(&[3]).await;
    assert!((10..15).contains(&took), "{took}");
    rig.verify().await;
}

#[test]
fn a_follower_receives_its_rate_from_all_leaders_together() {
    with_observers(0, throttled_follower);
}

async fn past_a_dead_node(rig: Rc<Rig>) {
    let new = &rig.others[2];
    new.start();
    assert_eq!(new.ready().await, Ok(()));
    rig.set((OF_TOPIC, TOPIC), "min.insync.replicas", "2").await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.others[0].kill(Kill::Power);
    // Node 3 replaces node 2, and the dead node keeps its replicas.
    rig.move_to(&[0, 1, 3]).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.others[0].start();
    assert_eq!(rig.others[0].ready().await, Ok(()));
    sleep(Duration::from_secs(3)).await;
    rig.node.kill(Kill::Power);
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.verify().await;
}

#[test]
fn a_dead_node_that_keeps_its_replica_blocks_no_reassignment() {
    for seed in 0..4 {
        with_observers(seed, past_a_dead_node);
    }
}

impl Rig {
    /// How many replicas of the topic each of four nodes has in sync, and how many it leads.
    async fn shares(&self) -> Option<[(usize, usize); 4]> {
        let client = Rc::clone(&self.client);
        let topics = self.on_client(async move { client.all_topics().await });
        let mut shares = [(0, 0); 4];
        let node = |broker: &BrokerId| broker.0.unsigned_abs() as usize / 1_000;
        for partition in topics.await.ok()?[0].partitions.values() {
            for broker in &partition.in_sync {
                shares[node(broker)].0 += 1;
            }
            shares[node(&partition.leader?)].1 += 1;
        }
        Some(shares)
    }

    /// The seconds until the fourth node has two of the nine replicas, and no node leads two.
    async fn seconds_until_even(&self) -> u64 {
        let began = now();
        let is_even = |shares: [(usize, usize); 4]| {
            let replicas: usize = shares.iter().map(|share| share.0).sum();
            replicas == 9 && shares.iter().all(|share| share.0 >= 2 && share.1 <= 1)
        };
        while !self.shares().await.is_some_and(is_even) {
            assert!(
                began.elapsed() < Duration::from_secs(90),
                "{:?}",
                self.shares().await
            );
            sleep(Duration::from_millis(250)).await;
        }
        began.elapsed().as_secs()
    }
}

async fn new_node(rig: Rc<Rig>, loses_nodes: bool) {
    assert_eq!(rig.produce(3_000, 30_000).await, 3_000);
    let all = (OF_BROKER, "");
    rig.set(all, "cluster.auto.rebalance.enable", "true").await;
    rig.set(all, "cluster.rebalance.bytes.per.second", "100000")
        .await;
    rig.others[2].start();
    assert_eq!(rig.others[2].ready().await, Ok(()));
    if loses_nodes {
        // One of them is the controller, before or during the moves.
        for node in rig.nodes().take(3) {
            sleep(Duration::from_millis(draw(20_000))).await;
            node.kill(Kill::Power);
            assert_eq!(rig.produce(30, 30_000).await, 30);
            node.start();
            assert_eq!(node.ready().await, Ok(()));
        }
    }
    // It begins after 10 to 15 s. Two replicas have 2 MB, of which the last 250 KB need not wait.
    let took = rig.seconds_until_even().await;
    assert!(loses_nodes || (25..45).contains(&took), "{took}");
    assert_eq!(rig.produce(60, 30_000).await, 60);
    rig.verify().await;
    rig.same_metadata();
}

#[test]
fn a_new_node_gets_its_share_at_the_set_rate() {
    with_observers(0, |rig| new_node(rig, false));
}

#[test]
#[ignore = "slow"]
fn a_rebalance_outlives_its_controller() {
    for seed in 0..3 {
        with_observers(seed, |rig| new_node(rig, true));
    }
}

async fn compared_replicas(rig: Rc<Rig>) {
    rig.move_to(&[0, 1]).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    // The first replicas lead by then, and the followers know the high watermark.
    sleep(Duration::from_secs(7)).await;
    let client = Rc::clone(&rig.client);
    let reading = async move {
        let log = client.log_of(&TopicPartition::new(TOPIC, 0)).unwrap();
        // Each row: who is asked, the replica id, and whether it serves its records.
        for (broker, replica_id, serves) in [
            (0, -2, true),
            (1_000, -2, true),
            (1_000, -1, false),
            (2_000, -2, false),
        ] {
            let partition = FetchPartition {
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            };
            let topic = FetchTopic {
                topic_id: log.topic,
                partitions: vec![partition].into(),
                ..FetchTopic::default()
            };
            let mut request = FetchRequest {
                max_bytes: 1 << 20,
                topics: vec![topic].into(),
                ..FetchRequest::default()
            };
            request.replica_state.replica_id = replica_id;
            let reply = client.call(Some(BrokerId(broker)), &request).await.unwrap();
            let topic = reply.read().unwrap().responses.iter().next().unwrap();
            let data = topic.partitions.iter().next().unwrap();
            let bytes = data.records.bytes().unwrap_or_default().len();
            let found = (
                data.error_code == 0,
                data.high_watermark == 20,
                bytes > 20_000,
            );
            assert_eq!(found, (serves, serves, serves), "{broker} {replica_id}");
        }
    };
    rig.on_client(reading).await;
}

#[test]
fn a_tool_that_compares_replicas_reads_each_of_them() {
    clustered(0, 2, compared_replicas);
}
