//! Where a share group begins, which records it skips, and its dead letters.

use streambus_client::versions::TransactionVersion;
use streambus_planted::plant;
use streambus_proto::ids::Offset;
use streambus_proto::messages::CreatePartitionsRequest;
use streambus_proto::messages::create_partitions_request::CreatePartitionsTopic;
use streambus_shards::sim::Kill;
use streambus_tests::client::{ToWrite, Transactional};
use streambus_tests::history::Value;

use super::*;

#[test]
fn only_records_from_before_the_subscription_are_skipped() {
    queue(async |rig| {
        rig.tune(GROUP, "share.auto.offset.reset=latest").await;
        rig.put(0, 0..5).await;
        let mut one = rig.worker("one").await;
        assert_eq!(one.position().await, (5, 0));
        assert_eq!((one.take(9).await, one.position().await), (vec![], (5, 0)));
        let topic = CreatePartitionsTopic {
            name: TOPIC.into(),
            count: 4,
            assignments: None,
        };
        let more = CreatePartitionsRequest {
            topics: vec![topic].into(),
            timeout_ms: 1_000,
            validate_only: false,
        };
        rig.client.call(None, &more).await.unwrap();
        rig.put(3, 0..2).await;
        let mut two = Worker {
            partition: 3,
            ..rig.worker("two").await
        };
        assert_eq!(
            (two.position().await, two.take(9).await),
            ((0, 2), counted(0..2, 1)),
            "an added partition"
        );
        let id = rig
            .client
            .log_of(&TopicPartition::new(TOPIC, 0))
            .unwrap()
            .topic;
        assert!(rig.client.delete_topic(TOPIC, id, 9, &rig.recorder).await);
        rig.client
            .create_topic(TOPIC, 1, &[], 9, &rig.recorder)
            .await
            .unwrap();
        rig.put(0, 0..7).await;
        assert_eq!(
            rig.worker("three").await.take(9).await,
            counted(0..7, 1),
            "a topic that was created again"
        );
    });
}

#[test]
fn a_group_begins_a_duration_ago_and_passes_deleted_records() {
    queue(async |rig| {
        rig.tune(GROUP, "share.auto.offset.reset=by_duration:PT5S")
            .await;
        rig.put(0, 0..3).await;
        sleep(10 * SECOND).await;
        rig.put(0, 3..9).await;
        let mut one = rig.worker("one").await;
        assert_eq!(one.take(2).await, counted(3..5, 1));
        assert_eq!(one.says(4..5, RELEASE).await, DONE);
        rig.client
            .delete_records(&TopicPartition::new(TOPIC, 0), Offset(7), &rig.recorder)
            .await
            .unwrap();
        assert_eq!(
            (one.position().await, one.take(9).await),
            ((7, 2), counted(7..9, 1))
        );
        assert_eq!(one.says(3..4, ACCEPT).await, DONE);
    });
}

#[test]
fn the_holes_of_a_compacted_topic_leave_no_lag() {
    queue(async |rig| {
        rig.tune(
            (2, TOPIC),
            "cleanup.policy=compact max.compaction.lag.ms=1000",
        )
        .await;
        for keys in [1..2, 2..5, 1..2, 1..2, 3..4] {
            rig.put(0, keys).await;
        }
        sleep(60 * SECOND).await;
        let mut one = rig.worker("one").await;
        assert_eq!(one.take(9).await, counted([1, 3, 5, 6], 1));
        for (offsets, kind) in [(1..2, ACCEPT), (2..3, 0), (3..4, ACCEPT), (5..7, ACCEPT)] {
            assert_eq!(one.says(offsets, kind).await, DONE);
        }
        assert_eq!(one.position().await, (7, 0));
    });
}

#[test]
fn markers_are_skipped_and_read_committed_gets_no_aborted_or_open_records() {
    for (level, early, late) in [
        ("read_committed", vec![2], vec![6]),
        ("read_uncommitted", vec![0, 2, 4, 6], vec![]),
    ] {
        queue(async move |rig| {
            rig.tune(GROUP, &format!("share.isolation.level={level}"))
                .await;
            let mut producer =
                Transactional::start(Rc::clone(&rig.client), "t", TransactionVersion::V1, 60_000)
                    .await
                    .unwrap();
            for sequence in 0..4 {
                let record = ToWrite {
                    to: TopicPartition::new(TOPIC, 0),
                    value: Value {
                        producer: 9,
                        sequence,
                    },
                    bytes: 100,
                };
                producer.begin().await.unwrap();
                producer.write(&[record]).await.unwrap();
                match sequence {
                    0 | 2 => producer.abort().await.unwrap(),
                    1 => producer.commit().await.unwrap(),
                    _ => {}
                }
            }
            let mut one = rig.worker("one").await;
            assert_eq!(one.take(9).await, counted(early.clone(), 1));
            producer.commit().await.unwrap();
            assert_eq!(one.take(9).await, counted(late.clone(), 1));
            for offset in early.into_iter().chain(late) {
                assert_eq!(one.says(offset..offset + 1, ACCEPT).await, DONE);
            }
            assert_eq!(one.position().await, (8, 0));
        });
    }
}

async fn choose_the_target(rig: &Rig) {
    let target = async |name| {
        refusal(
            rig.client
                .set(GROUP, ("errors.deadletterqueue.topic.name", name))
                .await,
        )
    };
    assert_eq!(target("dlq.rows").await, ErrorCode::InvalidConfig);
    rig.tune(BROKERS, "errors.deadletterqueue.auto.create.topics.enable=true errors.deadletterqueue.topic.name.prefix=r").await;
    for name in ["dlq.rows", TOPIC, "r/other"] {
        assert_eq!(target(name).await, ErrorCode::InvalidConfig, "{name}");
    }
    assert_eq!(target("rest").await, DONE);
}

async fn dead_letters(rig: Rc<Rig>) {
    choose_the_target(&rig).await;
    rig.put(0, [1, 2, 5_000, 4]).await;
    let mut one = rig.worker("one").await;
    one.take(9).await;
    assert_eq!(one.says(0..1, REJECT).await, DONE);
    sleep(SECOND).await;
    rig.tune(
        GROUP,
        "errors.deadletterqueue.copy.record.enable=true share.delivery.count.limit=2",
    )
    .await;
    rig.tune(
        (2, "rest"),
        "errors.deadletterqueue.group.enable=false max.message.bytes=1000",
    )
    .await;
    assert_eq!(
        (one.says(1..3, REJECT).await, one.says(3..4, RELEASE).await),
        (DONE, DONE)
    );
    assert_eq!(
        (one.take(9).await, one.says(3..4, RELEASE).await),
        (vec![(3, 2)], DONE)
    );
    sleep(SECOND).await;
    assert_eq!(
        (
            rig.shared_records("exhausted"),
            rig.sum_of("streambus_share_dead_letters_total")
        ),
        (1, 1)
    );
    assert_eq!(
        one.position().await,
        (1, 3),
        "records wait for their letters"
    );
    assert!(rig.sum_of("streambus_share_dead_letter_failures_total") > 0);
    rig.node.kill(Kill::Power);
    rig.restart().await.unwrap();
    rig.tune((2, "rest"), "errors.deadletterqueue.group.enable=true")
        .await;
    // No member fetches any more.
    sleep(12 * SECOND).await;
    let two = rig.worker("two").await;
    assert_eq!(two.position().await, (4, 0));
    let letters = two
        .member
        .client
        .plain_records("rest", 0)
        .await
        .unwrap()
        .into_values();
    let shown = letters.map(|it| {
        format!(
            "{:?} {}",
            it.value.map(|value| value.len()),
            it.headers.into_values().collect::<Vec<_>>().join("|")
        )
    });
    let expected = [
        "None 1|workers|a member rejected the record|0|0|rows",
        "Some(2) 1|workers|a member rejected the record|1|0|rows|7",
        "None 1|workers|a member rejected the record; not copied: it exceeds max.message.bytes of this topic|2|0|rows",
        "Some(4) 2|workers|the record reached the delivery limit|3|0|rows|7",
    ];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
}

#[test]
fn rejected_and_exhausted_records_become_dead_letters() {
    queue(dead_letters);
}

#[test]
#[should_panic(expected = "records wait for their letters")]
fn a_record_that_is_archived_without_its_letter_is_found() {
    plant(Some("share-archives-before-the-letter"));
    queue(dead_letters);
}

#[test]
fn gaps_get_no_letters_and_a_compacted_topic_takes_none() {
    queue(async |rig| {
        let compacted = "cleanup.policy=compact max.compaction.lag.ms=1000 errors.deadletterqueue.group.enable=true";
        rig.tune((2, TOPIC), compacted).await;
        choose_the_target(&rig).await;
        rig.tune(GROUP, "share.delivery.count.limit=2").await;
        rig.put(0, [1, 2, 2, 3]).await;
        sleep(60 * SECOND).await;
        for id in ["a", "b", "c", "d", "e"] {
            rig.worker(id).await.take(9).await;
            sleep(SECOND).await;
        }
        let letters = rig.client.plain_records("rest", 0).await.unwrap();
        let offsets = letters
            .values()
            .map(|letter| &letter.headers["__dlq.errors.offset"]);
        assert_eq!(offsets.collect::<Vec<_>>(), ["0", "2", "3"]);
        assert_eq!(rig.worker("f").await.position().await, (4, 0));
    });
}
