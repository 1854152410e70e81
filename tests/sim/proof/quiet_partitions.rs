//! A fetch skips quiet partitions, and still misses nothing that happens to them.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use streambus_shards::sim::World;
use streambus_shards::{now, sleep, spawn};
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{NODE_PORT, Node, small_config};

use crate::rig::{PARTITIONS, Rig, TOPIC, run_rig};

const MOMENT: Duration = Duration::from_millis(100);
const QUIET: &str = "quiet";
const CORES: u16 = 8;

/// Follows the rig's topic and one with a partition on each core, through the node's listener.
struct Follower {
    client: Rc<Client>,
    request: FetchRequest<'static>,
    /// The positions that the next request names.
    named: BTreeMap<TopicPartition, i64>,
}

#[derive(Default)]
struct Fetched {
    /// The partitions of the rig's topic that had records.
    busy: Vec<i32>,
    errors: Vec<ErrorCode>,
    log_start_max: i64,
    partitions: usize,
}

impl Follower {
    async fn fetch(&mut self) -> Fetched {
        let id = |name: &TopicPartition| self.client.log_of(name).unwrap().topic;
        let topics = self.named.iter().map(|(name, offset)| {
            let one = FetchPartition {
                partition: name.index,
                fetch_offset: *offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            };
            FetchTopic {
                topic_id: id(name),
                partitions: vec![one].into(),
                ..Default::default()
            }
        });
        self.request.topics = topics.collect();
        let broker = self.client.leader(&TopicPartition::new(TOPIC, 0));
        let reply = self.client.call(broker, &self.request).await.unwrap();
        let response = reply.read().unwrap();
        let mut fetched = Fetched::default();
        assert_eq!(response.error_code, 0);
        if response.session_id != 0 {
            self.request.session_id = response.session_id;
            self.request.session_epoch += 1;
            self.named.clear();
        }
        for topic in &response.responses {
            for one in &topic.partitions {
                fetched.partitions += 1;
                fetched.log_start_max = fetched.log_start_max.max(one.log_start_offset);
                fetched
                    .errors
                    .extend((one.error_code != 0).then(|| ErrorCode::from_i16(one.error_code)));
                if one.records.bytes().is_some_and(|bytes| !bytes.is_empty()) {
                    fetched.busy.push(one.partition_index);
                    self.named.insert(
                        TopicPartition::new(TOPIC, one.partition_index),
                        one.high_watermark,
                    );
                }
            }
        }
        fetched.busy.sort_unstable();
        fetched
    }
}

/// Runs a scenario with a consumer that has read one record of each partition of the rig's topic.
fn following(
    (has_session, is_librdkafka): (bool, bool),
    body: impl AsyncFnOnce(Rc<Rig>, Follower) + 'static,
) {
    let nodes = |world: &World| {
        let node = Node::new(world, small_config, 0);
        node.configure(|config| config.node.cores = CORES.into());
        vec![node]
    };
    let scenario = async move |rig: Rc<Rig>| {
        let config = ClientConfig {
            is_librdkafka,
            ..ClientConfig::default()
        };
        let client = Client::new(vec![rig.node.bootstrap(NODE_PORT)], config);
        client
            .create_topic(QUIET, CORES.into(), &[], 9, &rig.recorder)
            .await
            .unwrap();
        client.refresh(&[TOPIC, QUIET]).await.unwrap();
        let all =
            |topic, count| (0..count).map(move |index| (TopicPartition::new(topic, index), 0));
        let mut follower = Follower {
            client,
            request: FetchRequest {
                max_wait_ms: 500,
                min_bytes: 1,
                session_epoch: i32::from(has_session) - 1,
                ..Default::default()
            },
            named: all(TOPIC, PARTITIONS)
                .chain(all(QUIET, CORES.into()))
                .collect(),
        };
        for partition in [2, 1, 0] {
            rig.put(partition, [1]).await;
            assert_eq!(follower.fetch().await.busy, [partition]);
        }
        Box::pin(body(rig, follower)).await;
    };
    run_rig(0, nodes, 1, Vec::new(), async |rig| {
        rig.on_client(scenario(Rc::clone(&rig))).await;
    });
}

fn for_both_kinds(body: impl AsyncFnOnce(Rc<Rig>, Follower) + Copy + 'static) {
    following((true, false), body);
    following((false, true), body);
}

#[test]
fn a_fetch_asks_only_the_cores_whose_partitions_have_changed() {
    for_both_kinds(async |rig, mut follower| {
        let hops = async || {
            sleep(20 * MOMENT).await;
            rig.sum_of("streambus_mesh_hops_total")
        };
        let before = hops().await;
        for _ in 0..100 {
            rig.put(0, [1]).await;
            assert_eq!(follower.fetch().await.busy, [0]);
        }
        let hops = hops().await - before;
        assert!((1..300).contains(&hops), "{hops}, and asking all takes 700");
    });
}

#[test]
fn a_record_in_a_quiet_partition_ends_the_wait() {
    for_both_kinds(async |rig, mut follower| {
        for partition in [1, 2, 0, 2, 2, 1].repeat(4) {
            let shared = Rc::clone(&rig);
            let written = spawn(async move {
                sleep(MOMENT).await;
                shared.put(partition, [1]).await;
                now()
            });
            assert_eq!(follower.fetch().await.busy, [partition]);
            assert!(written.await.elapsed() < MOMENT / 10);
        }
    });
}

#[test]
fn a_seek_a_new_log_start_and_a_deletion_show_beside_a_busy_partition() {
    for_both_kinds(async |rig, mut follower| {
        let second = TopicPartition::new(TOPIC, 1);
        follower.named.insert(second.clone(), 0);
        let mut beside_a_record = async || {
            rig.put(0, [1]).await;
            follower.fetch().await
        };
        assert_eq!(beside_a_record().await.busy, [0, 1]);
        assert_eq!(beside_a_record().await.busy, [0]);
        rig.client.refresh(&[TOPIC, QUIET]).await.unwrap();
        rig.client
            .delete_records(&second, Offset(1), &rig.recorder)
            .await
            .unwrap();
        let deleted = now();
        while beside_a_record().await.log_start_max == 0 {
            assert!(deleted.elapsed() < 11 * MOMENT);
        }
        let id = rig
            .client
            .log_of(&TopicPartition::new(QUIET, 0))
            .unwrap()
            .topic;
        assert!(rig.client.delete_topic(QUIET, id, 9, &rig.recorder).await);
        assert_eq!(
            beside_a_record().await.errors,
            [ErrorCode::UnknownTopicId; CORES as usize]
        );
    });
}

#[test]
fn without_a_session_only_librdkafka_gets_a_part_and_only_beside_records() {
    for (is_librdkafka, beside_records) in [(true, 1), (false, 11)] {
        following((false, is_librdkafka), async move |rig, mut follower| {
            rig.put(0, [1]).await;
            assert!(
                (beside_records..beside_records + 2).contains(&follower.fetch().await.partitions)
            );
            assert_eq!(follower.fetch().await.partitions, 11);
        });
    }
}
