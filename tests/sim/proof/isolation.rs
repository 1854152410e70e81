//! `read_committed` holds while the log changes under a read.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_shards::{sleep, spawn};
use streambus_tests::client::{Client, ClientConfig, ToWrite, Transactional};
use streambus_tests::cluster::{CORE_PORT, DATA_DIR};
use streambus_tests::history::Value;

use crate::rig::{Rig, TOPIC, rigged};

/// Fetches from offset 0. Returns the code, whether there are records, and the number of aborted
/// transactions.
async fn fetched(client: Rc<Client>, partition: TopicPartition) -> (ErrorCode, bool, usize) {
    let from_start = FetchPartition {
        partition: partition.index,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let fetch = FetchRequest {
        isolation_level: 1,
        max_wait_ms: 5_000,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic_id: client.log_of(&partition).unwrap().topic,
            partitions: vec![from_start].into(),
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    };
    let reply = client
        .call(client.leader(&partition), &fetch)
        .await
        .unwrap();
    let topic = reply.read().unwrap().responses.iter().next().unwrap();
    let one = topic.partitions.iter().next().unwrap();
    (
        ErrorCode::from_i16(one.error_code),
        !one.records.bytes().unwrap_or_default().is_empty(),
        one.aborted_transactions.iter().flatten().count(),
    )
}

async fn deletes_under_a_read(rig: Rc<Rig>) {
    let [deleted, kept] = [0, 1].map(|index| TopicPartition::new(TOPIC, index));
    let client = || Rc::clone(&rig.client);
    let started = Transactional::start(client(), "id", TransactionVersion::V1, 60_000);
    let mut producer = started.await.unwrap();
    let records = [&deleted, &kept].map(|to| ToWrite {
        to: to.clone(),
        value: Value {
            producer: 9,
            sequence: 0,
        },
        bytes: 100,
    });
    producer.begin().await.unwrap();
    producer.write(&records).await.unwrap();
    producer.abort().await.unwrap();
    // These push the transaction out of memory.
    assert_eq!(rig.produce(3_000, 60_000).await, 3_000);
    sleep(Duration::from_secs(5)).await;

    // On the reader's connection, the deletion would wait for the fetch.
    let admin = Client::new(vec![rig.node.bootstrap(CORE_PORT)], ClientConfig::default());
    let delete = |before| admin.delete_records(&deleted, Offset(before), &rig.recorder);
    delete(0).await.unwrap();
    let disk = rig.world.disk(rig.node.host());
    disk.slow(DATA_DIR, 2_000);
    let reading = spawn(fetched(client(), deleted.clone()));
    sleep(Duration::from_millis(10)).await;
    disk.slow(DATA_DIR, 1);
    delete(100).await.unwrap();
    assert_eq!(reading.await, (ErrorCode::OffsetOutOfRange, false, 0));
    assert_eq!(fetched(client(), kept).await, (ErrorCode::None, true, 1));
}

#[test]
fn aborted_records_stay_hidden_if_the_log_start_passes_them_during_the_read() {
    rigged(0, |rig| async move {
        rig.on_client(deletes_under_a_read(Rc::clone(&rig))).await;
    });
}
