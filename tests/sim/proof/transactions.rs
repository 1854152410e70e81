//! A transaction that begins while the markers of the last one are written.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_planted::plant;
use streambus_shards::sleep;
use streambus_tests::client::{ToWrite, Transactional};
use streambus_tests::history::Value;

use crate::rig::{Rig, TOPIC, clustered};

fn record(partition: i32) -> ToWrite {
    ToWrite {
        to: TopicPartition::new(TOPIC, partition),
        value: Value {
            producer: 99,
            sequence: 0,
        },
        bytes: 100,
    }
}

/// All nodes lose power while the second transaction is open. The coordinator's last record has the
/// decision of the first.
async fn power_fails(rig: Rc<Rig>, version: TransactionVersion, commits: bool) {
    let shared = Rc::clone(&rig);
    let begun = rig.on_client(async move {
        let started = Transactional::start(Rc::clone(&shared.client), "t", version, 60_000);
        let mut producer = started.await.unwrap();
        producer.begin().await.unwrap();
        producer.write(&[record(0), record(1)]).await.unwrap();
        // The markers then take longer than the client's next request.
        for node in shared.nodes() {
            shared
                .world
                .disk(node.host())
                .slow(shared.node.lane_dir(0), 200);
        }
        producer.commit().await.unwrap();
        producer.begin().await.unwrap();
        producer.write(&[record(0)]).await.unwrap();
        producer
    });
    let mut producer = begun.await;
    rig.cut_power(&[0, 1, 2]);
    rig.start_all();
    rig.all_serve().await;
    sleep(Duration::from_secs(8)).await;
    let ended = rig.on_client(async move {
        if commits {
            producer.commit().await
        } else {
            producer.abort().await
        }
    });
    let has_ended = ended.await.is_ok();
    sleep(Duration::from_secs(2)).await;
    let passes = rig.read_all(0).await.unwrap();
    let ends = passes.iter().map(|pass| pass.high_watermark.0);
    let ends: Vec<i64> = ends.take(3).collect();
    assert!(
        has_ended && ends == [4, 2, 0],
        "one marker follows each record: {ends:?}"
    );
}

#[test]
fn a_transaction_that_began_beside_markers_outlives_its_coordinator() {
    for (seed, version) in (0..4).zip([TransactionVersion::V1, TransactionVersion::V2].repeat(2)) {
        clustered(seed, 3, move |rig| power_fails(rig, version, seed < 2));
    }
}

#[test]
#[should_panic(expected = "one marker follows each record")]
fn a_coordinator_that_forgets_the_next_transaction_is_found() {
    plant(Some("forget-the-next-transaction"));
    clustered(0, 3, |rig| power_fails(rig, TransactionVersion::V2, true));
}
