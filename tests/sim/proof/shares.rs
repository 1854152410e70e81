//! Share groups, one rule at a time. Virtual time lets locks, delays and retention run out.

mod cores;
mod failures;
mod logs;

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{AlterShareGroupOffsetsRequest, ProduceRequest};
use streambus_proto::records::{BatchBuilder, Codec, Header, NewRecord};
use streambus_proto::wire::Records;
use streambus_shards::sim::World;
use streambus_shards::{now, sleep, spawn, wall_ms};
use streambus_tests::checkers::shares::{ACCEPT, REJECT, RELEASE};
use streambus_tests::client::{CallError, Client, ClientConfig, ShareMember};
use streambus_tests::cluster::{CORE_PORT, NODE_PORT, Node, small_config};

use crate::rig::{Rig, TOPIC, run_rig};

const RENEW: i8 = 4;
const SECOND: Duration = Duration::from_secs(1);
const GROUP: (i8, &str) = (32, ShareMember::GROUP);
const BROKERS: (i8, &str) = (4, "");
const DONE: ErrorCode = ErrorCode::None;

/// Runs a scenario on the client's host, with one node of two cores.
fn queue(body: impl AsyncFnOnce(Rc<Rig>) + 'static) {
    let nodes = |world: &World| vec![Node::new(world, small_config, 0)];
    run_rig(0, nodes, 1, Vec::new(), |rig| from_the_start(rig, body));
}

async fn from_the_start(rig: Rc<Rig>, body: impl AsyncFnOnce(Rc<Rig>) + 'static) {
    let shared = Rc::clone(&rig);
    rig.on_client(async move {
        shared.tune(GROUP, "share.auto.offset.reset=earliest").await;
        Box::pin(body(shared)).await;
    })
    .await;
}

fn refusal<T>(result: Result<T, CallError>) -> ErrorCode {
    match result.map(drop) {
        Ok(()) => DONE,
        Err(CallError::Refused(code)) => code,
        Err(other) => panic!("{other}"),
    }
}

/// These offsets, each with a delivery count.
fn counted(offsets: impl IntoIterator<Item = i64>, count: i16) -> Vec<(i64, i16)> {
    offsets.into_iter().map(|offset| (offset, count)).collect()
}

impl Rig {
    fn connect(&self, port: u16) -> Rc<Client> {
        let alive = self.nodes().filter(|node| node.is_alive());
        Client::new(
            alive.map(|node| node.bootstrap(port)).collect(),
            ClientConfig::default(),
        )
    }

    async fn tune(&self, resource: (i8, &str), settings: &str) {
        for setting in settings.split(' ') {
            self.connect(CORE_PORT)
                .set(resource, setting.split_once('=').unwrap())
                .await
                .unwrap();
        }
    }

    /// What the core of partition 0 has counted.
    fn shared_records(&self, outcome: &str) -> u64 {
        self.sum_of(&format!(
            "streambus_share_records_total{{core=\"0\",outcome=\"{outcome}\""
        ))
    }

    async fn worker(&self, id: &str) -> Worker {
        let member = ShareMember::new(self.connect(CORE_PORT), id, TOPIC);
        let began = now();
        while let Err(error) = member.heartbeat(0).await {
            assert!(began.elapsed() < 30 * SECOND, "{error}");
            sleep(SECOND / 10).await;
        }
        member.client.refresh(&[TOPIC]).await.unwrap();
        Worker {
            member,
            partition: 0,
        }
    }

    /// Writes one compressed batch with these keys. Key `n` has a value of `n` bytes.
    pub(crate) async fn put(&self, index: i32, keys: impl IntoIterator<Item = u16>) {
        let client = self.connect(CORE_PORT);
        let name = TopicPartition::new(TOPIC, index);
        client.refresh(&[TOPIC]).await.unwrap();
        let mut batch = BatchBuilder::new(Codec::Lz4);
        for key in keys {
            let (value, headers) = (
                vec![b'v'; key.into()],
                &[Header {
                    key: b"trace",
                    value: Some(b"7"),
                }],
            );
            batch.push(&NewRecord {
                timestamp: wall_ms(),
                key: Some(&key.to_be_bytes()),
                value: Some(&value),
                headers,
            });
        }
        let batch = batch.build();
        let topic = TopicProduceData {
            topic_id: client.log_of(&name).unwrap().topic,
            partition_data: vec![PartitionProduceData {
                index,
                records: Records::Bytes(&batch),
            }]
            .into(),
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 4_000,
            topic_data: vec![topic].into(),
        };
        let reply = client.call(client.leader(&name), &request).await.unwrap();
        let topic = reply.read().unwrap().responses.iter().next().unwrap();
        assert_eq!(
            topic.partition_responses.iter().next().unwrap().error_code,
            0
        );
    }
}

/// A member that works on one partition.
struct Worker {
    member: ShareMember,
    partition: i32,
}

impl Worker {
    /// The offsets of the records that it gets, with their delivery counts.
    async fn take(&mut self, records: i32) -> Vec<(i64, i16)> {
        let reply = self
            .member
            .exchange(self.partition, &[], records)
            .await
            .unwrap();
        let records = reply.acquired.iter().filter(|one| one.has_record);
        records.map(|one| (one.place.1, one.count)).collect()
    }

    async fn says(&mut self, offsets: Range<i64>, kind: i8) -> ErrorCode {
        let said: Vec<_> = offsets
            .map(|offset| ((self.partition, offset), kind))
            .collect();
        self.member
            .exchange(self.partition, &said, 0)
            .await
            .unwrap()
            .codes[&self.partition][1]
    }

    /// The start offset and the lag.
    async fn position(&self) -> (i64, i64) {
        self.member.positions().await.unwrap()[usize::try_from(self.partition).unwrap()]
    }

    async fn reset(&self, start_offset: i64) -> ErrorCode {
        let partition = AlterShareGroupOffsetsRequestPartition {
            partition_index: self.partition,
            start_offset,
        };
        let topic = AlterShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: vec![partition].into(),
        };
        let request = AlterShareGroupOffsetsRequest {
            group_id: GROUP.1.into(),
            topics: vec![topic].into(),
        };
        ErrorCode::from_i16(
            self.member
                .ask(&request)
                .await
                .unwrap()
                .read()
                .unwrap()
                .error_code,
        )
    }
}

async fn deliveries_end(rig: Rc<Rig>) {
    rig.put(0, 0..7).await;
    let mut one = rig.worker("one").await;
    let mut two = rig.worker("two").await;
    assert_eq!(one.take(9).await, counted(0..7, 1));
    assert_eq!(one.says(0..3, ACCEPT).await, DONE);
    assert_eq!(one.position().await, (3, 4), "the start does not trail");
    sleep(20 * SECOND).await;
    for (offset, kind) in [(3, REJECT), (4, RELEASE), (5, RENEW)] {
        assert_eq!(one.says(offset..offset + 1, kind).await, DONE);
    }
    assert_eq!(two.take(9).await, [(4, 2)]);
    sleep(11 * SECOND).await;
    assert_eq!(rig.sum_of("streambus_group_lag_sum"), 3);
    assert_eq!(
        one.says(6..7, ACCEPT).await,
        ErrorCode::InvalidRecordState,
        "a late acceptance"
    );
    assert_eq!(two.take(9).await, [(6, 2)]);
    drop(one);
    assert_eq!(two.take(9).await, [(5, 2)], "a lost connection releases");
    for epoch in two.member.sessions.values_mut() {
        *epoch = -1;
    }
    assert_eq!(two.says(4..5, ACCEPT).await, DONE);
    assert_eq!(rig.sum_of("streambus_share_sessions"), 0);
    assert_eq!(two.take(9).await, counted(5..7, 3), "a close releases");

    assert_eq!(rig.sum_of("streambus_share_sessions"), 1);
    let outcomes = ["delivered", "accepted", "released", "rejected", "expired"];
    assert_eq!(
        outcomes.map(|outcome| rig.shared_records(outcome)),
        [12, 4, 4, 1, 1]
    );
}

#[test]
fn each_way_to_end_a_delivery_counts_it() {
    queue(deliveries_end);
}

#[test]
#[should_panic(expected = "a late acceptance")]
fn an_acceptance_without_a_lock_is_found() {
    streambus_planted::plant(Some("share-accepts-from-anybody"));
    queue(deliveries_end);
}

#[test]
fn partitions_that_nobody_has_fetched_have_a_lag() {
    queue(async |rig| {
        rig.put(0, 0..7).await;
        rig.put(1, 0..5).await;
        let mut one = rig.worker("one").await;
        one.take(1).await;
        assert_eq!(
            one.member.positions().await.unwrap(),
            [(0, 7), (0, 5), (0, 0)]
        );
        sleep(11 * SECOND).await;
        assert_eq!(rig.sum_of("streambus_group_lag_sum"), 12);
    });
}

#[test]
fn share_groups_have_the_brokers_settings() {
    queue(async |rig| {
        for setting in [
            ("share.record.lock.duration.ms", "2000"),
            ("share.delivery.count.limit", "11"),
            ("share.auto.offset.reset", "none"),
        ] {
            assert_eq!(
                refusal(rig.client.set(GROUP, setting).await),
                ErrorCode::InvalidConfig
            );
        }
        rig.tune(BROKERS, "group.share.min.record.lock.duration.ms=1000 group.share.partition.max.record.locks=100 group.share.max.size=1").await;
        rig.tune(GROUP, "share.record.lock.duration.ms=2000 share.heartbeat.interval.ms=7000 share.session.timeout.ms=55000 share.renew.acknowledge.enable=false").await;
        rig.tune(GROUP, "share.redelivery.delay.ms=1000 share.redelivery.delay.max.ms=1500 share.delivery.count.limit=10").await;
        rig.put(0, 0..150).await;
        let mut one = rig.worker("one").await;
        assert_eq!(one.take(500).await, counted(0..100, 1));
        assert_eq!(one.says(0..1, RENEW).await, ErrorCode::InvalidRecordState);
        assert_eq!(one.says(0..100, ACCEPT).await, DONE);
        assert_eq!(
            one.member.exchange(0, &[], 500).await.unwrap().lock_ms,
            2_000
        );
        one.member.fetch.max_wait_ms = 4_000;
        for (count, ms) in [(2, 3_000), (3, 3_500)] {
            let began = now();
            assert_eq!(one.take(500).await, counted(100..150, count));
            assert!(
                began.elapsed().as_millis().abs_diff(ms) < 50,
                "{:?}",
                began.elapsed()
            );
        }
        assert_eq!(one.member.heartbeat(0).await.unwrap(), 7_000);
        let two = ShareMember::new(rig.connect(CORE_PORT), "two", TOPIC);
        for (seconds, code) in [(54, ErrorCode::GroupMaxSizeReached), (2, DONE)] {
            sleep(seconds * SECOND).await;
            assert_eq!(refusal(two.heartbeat(0).await), code);
        }
    });
}

#[test]
fn share_sessions_follow_their_epochs_and_their_limit() {
    queue(async |rig| {
        rig.tune(BROKERS, "group.share.max.share.sessions=1").await;
        rig.put(0, 0..1).await;
        let mut one = rig.worker("one").await;
        let mut two = rig.worker("two").await;
        assert_eq!(one.take(1).await, [(0, 1)]);
        let broker = *one.member.sessions.keys().next().unwrap();
        one.member.sessions.insert(broker, 7);
        two.member.sessions.insert(broker, 1);
        assert_eq!(
            refusal(one.member.exchange(0, &[], 1).await),
            ErrorCode::InvalidShareSessionEpoch
        );
        assert_eq!(
            refusal(two.member.exchange(0, &[], 1).await),
            ErrorCode::ShareSessionNotFound
        );
        assert_eq!(
            refusal(two.member.exchange(0, &[], 1).await),
            ErrorCode::ShareSessionLimitReached
        );
        assert_eq!(one.take(1).await, []);
        assert_eq!(
            one.says(0..1, ACCEPT).await,
            DONE,
            "the new session has the locks"
        );
    });
}

#[test]
fn a_held_record_stops_no_other_member() {
    queue(async |rig| {
        let mut one = rig.worker("one").await;
        let mut two = rig.worker("two").await;
        rig.put(0, [1]).await;
        assert_eq!(one.take(1).await, [(0, 1)]);
        two.member.fetch.share_acquire_mode = 0;
        for first in (1..5_001).step_by(500) {
            rig.put(0, [1; 500]).await;
            assert_eq!(two.take(1).await, counted(first..first + 500, 1));
            assert_eq!(two.says(first..first + 500, ACCEPT).await, DONE);
        }
        assert_eq!(two.position().await, (0, 1));
    });
}

#[test]
fn waiting_members_wake_each_other() {
    // Each release ends the wait of another member, which then releases the record too.
    queue(async |rig| {
        let mut waiting = Vec::new();
        for id in ["a", "b", "c", "d", "e"] {
            let mut worker = rig.worker(id).await;
            worker.member.fetch.max_wait_ms = 4_000;
            waiting.push(spawn(async move {
                (worker.take(1).await, worker.says(0..1, RELEASE).await)
            }));
        }
        sleep(SECOND).await;
        let began = now();
        let mut got = Vec::new();
        rig.put(0, [1]).await;
        for one in waiting {
            got.extend(one.await.0);
        }
        got.sort_unstable();
        assert_eq!(got, [1, 2, 3, 4, 5].map(|count| (0, count)));
        assert!(began.elapsed() < SECOND);
        assert_eq!(rig.worker("f").await.position().await, (1, 0));
    });
}

#[test]
fn a_fetch_keeps_its_limits_over_all_cores_and_starves_no_partition() {
    queue(async |rig| {
        let mut one = rig.worker("one").await;
        one.member.client = rig.connect(NODE_PORT);
        for partition in [0, 1, 2, 0, 1, 2] {
            rig.put(partition, 0..20).await;
            one.member.exchange(partition, &[], 0).await.unwrap();
        }
        for _ in 0..3 {
            assert_eq!(one.take(5).await, counted(0..5, 1));
        }
        one.member.fetch.max_bytes = 0;
        assert_eq!(one.take(99).await, []);
        one.member.fetch.max_bytes = 1;
        assert_eq!(one.take(99).await, counted(5..20, 1));
        one.member.fetch.max_bytes = i32::MAX;
        for (min_bytes, waits) in [(100, false), (1 << 20, true)] {
            one.member.fetch.min_bytes = min_bytes;
            let began = now();
            assert_eq!(
                (one.take(1).await.len(), began.elapsed() >= SECOND / 10),
                (1, waits)
            );
        }
    });
}

#[test]
fn a_member_does_not_wait_at_an_empty_core_while_another_has_its_records() {
    queue(async |rig| {
        rig.put(0, 0..20).await;
        let mut one = rig.worker("one").await;
        one.member.fetch.max_wait_ms = 1_000;
        for (offsets, waits) in [(0..10, false), (10..20, true)] {
            one.take(10).await;
            assert_eq!(one.says(offsets, ACCEPT).await, DONE);
            let began = now();
            assert_eq!(one.member.exchange(1, &[], 10).await.unwrap().acquired, []);
            assert_eq!(began.elapsed() > SECOND / 2, waits);
        }
    });
}
