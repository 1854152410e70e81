//! Retention and a transaction that stays open.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_proto::ids::Offset;
use streambus_shards::sim::World;
use streambus_shards::sleep;
use streambus_tests::client::{Reader, ToWrite, Transactional};
use streambus_tests::cluster::Node;
use streambus_tests::history::{Recorder, Value};
use streambus_tests::store::SimStore;

use crate::rig::{Rig, TOPIC, one_lane, run_rig};

/// Kafka's number for the settings of brokers.
const BROKER: i8 = 4;
/// Longer than `retention.ms`, its quarter for overdue records, and the checks.
const EXPIRED_AFTER: Duration = Duration::from_secs(20);

/// What lets retention pass the transaction.
#[derive(Debug, Clone, Copy)]
enum Release {
    Commit,
    SizeLimit,
    LongestTimeout,
}

/// Begins a transaction with `count` records. Returns its producer and its first offset.
async fn write(rig: &Rig, id: &str, count: usize) -> (Transactional, Offset) {
    let started = Transactional::start(Rc::clone(&rig.client), id, TransactionVersion::V2, 600_000);
    let mut producer = started.await.unwrap();
    let record = ToWrite {
        to: TopicPartition::new(TOPIC, 0),
        value: Value {
            producer: 99,
            sequence: 0,
        },
        bytes: 1_000,
    };
    producer.begin().await.unwrap();
    let first_offset = producer.write(&vec![record; count]).await.unwrap();
    (producer, first_offset.unwrap())
}

async fn log_start(rig: &Rig) -> Offset {
    let partition = TopicPartition::new(TOPIC, 0);
    let reader = Reader::new(Rc::clone(&rig.client), 0, 0, Recorder::new());
    let leader = rig.client.leader(&partition).unwrap();
    let found = reader.look_up(leader, &partition, -2).await;
    found.unwrap().unwrap()
}

/// With many `later` records, the transaction shares a table with the expired records before it.
async fn hold_and_release(rig: Rc<Rig>, later: usize, release: Release) {
    write(&rig, "earlier", 20).await.0.commit().await.unwrap();
    let (mut open, first_offset) = write(&rig, "open", 5).await;
    write(&rig, "later", later).await.0.commit().await.unwrap();
    sleep(EXPIRED_AFTER).await;
    assert_eq!(log_start(&rig).await, first_offset);
    let client = &rig.client;
    match release {
        Release::Commit => open.commit().await.unwrap(),
        Release::SizeLimit => {
            let set = client.configure_topic(TOPIC, ("retention.bytes", "0"));
            set.await.unwrap();
        }
        Release::LongestTimeout => {
            let set = client.set((BROKER, ""), ("transaction.max.timeout.ms", "30000"));
            set.await.unwrap();
        }
    }
    sleep(EXPIRED_AFTER).await;
    let log_start = log_start(&rig).await;
    assert!(
        log_start.0 >= first_offset.0 + 5,
        "{release:?}: {log_start}"
    );
}

#[test]
fn retention_by_age_waits_for_an_open_transaction() {
    let releases = [Release::Commit, Release::SizeLimit, Release::LongestTimeout];
    for (seed, release) in (0..).zip(releases) {
        for (later, is_tiered) in [(1, false), (600, false), (1, true), (600, true)] {
            let nodes = move |world: &World| {
                let node = Node::new(world, one_lane, 0);
                node.configure(|config| config.topics.retention_check_interval_ms = 500);
                if is_tiered {
                    node.tier_to(&SimStore::default());
                }
                vec![node]
            };
            let configs = vec![
                ("retention.ms", "8000".to_owned()),
                ("remote.storage.enable", is_tiered.to_string()),
            ];
            run_rig(seed, nodes, 1, configs, move |rig| async move {
                let body = hold_and_release(Rc::clone(&rig), later, release);
                rig.on_client(body).await;
            });
        }
    }
}
