//! Share groups whose leaders change, whose logs are cut, and that are reset.

use streambus_planted::plant;
use streambus_shards::sim::Kill;

use super::*;
use crate::caching::cached;
use crate::rig::{PARTITIONS, clustered, one_lane};

/// Leaves holes of each kind. They must be the same after `change`.
async fn survives(rig: &Rig, first: i64, change: impl AsyncFnOnce()) {
    rig.put(0, 0..6).await;
    let mut one = rig.worker("one").await;
    assert_eq!(one.take(5).await, counted(first..first + 5, 1));
    for (offset, kind) in [(1, ACCEPT), (2, RELEASE), (3, REJECT)] {
        assert_eq!(
            one.says(first + offset..first + offset + 1, kind).await,
            DONE
        );
    }
    change().await;
    sleep(8 * SECOND).await;
    let mut two = rig.worker("two").await;
    let expected = [(first, 1), (first + 2, 2), (first + 4, 1), (first + 5, 1)];
    assert_eq!(two.take(9).await, expected);
    let late = one.member.exchange(0, &[((0, first), ACCEPT)], 0).await;
    assert!(!late.is_ok_and(|reply| reply.codes[&0][1] == DONE));
    for (offset, _) in expected {
        assert_eq!(two.says(offset..offset + 1, ACCEPT).await, DONE);
    }
}

async fn leader(rig: &Rig) -> i32 {
    let client = rig.connect(CORE_PORT);
    client.refresh(&[TOPIC]).await.unwrap();
    client.leader(&TopicPartition::new(TOPIC, 0)).unwrap().0
}

async fn change_cores(rig: &Rig) {
    let other = 1 - leader(rig).await;
    assert!(
        rig.connect(CORE_PORT)
            .reassign_topic(TOPIC, 1, &[other], 300)
            .await
    );
}

#[test]
fn acknowledgements_survive_a_power_failure_and_moves_between_cores() {
    queue(async |rig| {
        let restart = async || {
            rig.node.kill(Kill::Power);
            rig.restart().await.unwrap();
        };
        survives(&rig, 0, restart).await;
        for first in [6, 12] {
            survives(&rig, first, async || change_cores(&rig).await).await;
        }
    });
}

#[test]
fn acknowledgements_survive_a_failover_and_a_reassignment() {
    clustered(0, 3, |rig| {
        from_the_start(rig, async |rig| {
            let node = usize::try_from(leader(&rig).await / 1_000).unwrap();
            survives(&rig, 0, async || rig.nth(node).kill(Kill::Power)).await;
            rig.start_all();
            sleep(20 * SECOND).await;
            let reassign = async || {
                let from = leader(&rig).await;
                let others = [1_000, 2_000].map(|step| (from + step) % 3_000);
                assert!(
                    rig.connect(CORE_PORT)
                        .reassign_topic(TOPIC, PARTITIONS, &others, 300)
                        .await
                );
            };
            survives(&rig, 6, reassign).await;
        })
    });
}

#[test]
fn a_moved_partition_that_stays_in_a_session_does_not_end_its_waits() {
    queue(async |rig| {
        let mut one = rig.worker("one").await;
        one.take(1).await;
        change_cores(&rig).await;
        rig.put(0, 0..1).await;
        // A member that asks one broker at a time would be sent to the new leader's record.
        (
            one.member.fetch.max_wait_ms,
            one.member.fetch.share_acquire_mode,
        ) = (1_000, 0);
        for waits in [false, true, true] {
            let began = now();
            let reply = one.member.exchange(2, &[], 1).await.unwrap();
            assert_eq!(
                (reply.codes[&0][0], reply.acquired),
                (ErrorCode::NotLeaderOrFollower, vec![])
            );
            assert_eq!(began.elapsed() >= SECOND, waits);
        }
    });
}

async fn reset(rig: Rc<Rig>) {
    rig.put(0, 0..6).await;
    let mut one = rig.worker("one").await;
    one.take(9).await;
    assert_eq!(
        (one.says(0..5, ACCEPT).await, one.reset(2).await),
        (DONE, ErrorCode::NonEmptyGroup)
    );
    one.member.heartbeat(-1).await.unwrap();
    assert_eq!(one.reset(2).await, DONE);
    assert_ne!(one.says(5..6, ACCEPT).await, DONE, "the reset is undone");
    assert_eq!(one.take(9).await, counted(2..6, 1));
    // An old session notices a reset within seconds, and a new one at once.
    assert_eq!(one.reset(2).await, DONE);
    sleep(7 * SECOND).await;
    assert_eq!(one.take(9).await, counted(2..6, 1));
    assert_eq!(one.reset(4).await, DONE);
    assert_eq!(rig.worker("two").await.take(9).await, counted(4..6, 1));
}

#[test]
fn a_reset_replaces_what_the_leader_knows() {
    queue(reset);
}

#[test]
#[should_panic(expected = "the reset is undone")]
fn a_writer_that_is_not_fenced_is_found() {
    plant(Some("share-fences-no-writer"));
    queue(reset);
}

/// An unclean election cuts accepted records, and others get their offsets.
async fn reused_offsets(rig: Rc<Rig>) {
    rig.worker("founder").await;
    rig.move_to(&[0, 1]).await;
    rig.tune((2, TOPIC), "min.insync.replicas=1").await;
    assert!(rig.nth(1).stop().await);
    sleep(5 * SECOND).await;
    rig.put(0, 0..5).await;
    let mut one = rig.worker("one").await;
    assert_eq!(
        (one.take(99).await.len(), one.says(0..15, ACCEPT).await),
        (15, DONE)
    );
    rig.nth(0).kill(Kill::Power);
    rig.nth(1).start();
    sleep(15 * SECOND).await;
    rig.elect_uncleanly_at(1).await;
    sleep(5 * SECOND).await;
    rig.put(0, 0..8).await;
    assert_eq!(
        rig.worker("two").await.take(99).await,
        counted(10..18, 1),
        "new records are skipped"
    );
}

#[test]
fn records_that_replace_lost_ones_are_delivered() {
    cached(0, |rig| from_the_start(rig, reused_offsets));
}

#[test]
#[should_panic(expected = "new records are skipped")]
fn progress_that_outlives_its_records_is_found() {
    plant(Some("share-ignores-a-cut-log"));
    cached(0, |rig| from_the_start(rig, reused_offsets));
}

#[test]
fn records_that_replace_a_lost_cache_are_delivered() {
    // The disks of the topic hang, so the group needs a node of its own.
    let nodes = |world: &World| {
        let nodes = Node::cluster(world, one_lane, 3);
        for node in &nodes {
            node.configure(|config| config.groups.offsets_topic_replication_factor = 1);
        }
        nodes
    };
    run_rig(
        0,
        nodes,
        3,
        vec![
            ("write.caching", "true".to_owned()),
            ("min.insync.replicas", "2".to_owned()),
        ],
        |rig| {
            from_the_start(rig, async |rig| {
                rig.worker("founder").await;
                rig.move_to(&[0, 1]).await;
                assert!(
                    rig.client
                        .reassign_topic("__consumer_offsets", 50, &[2_000], 300)
                        .await
                );
                rig.write(33).await;
                sleep(5 * SECOND).await;
                let mut one = rig.worker("one").await;
                assert_eq!(one.take(99).await.len(), 11);
                rig.write_unsynced(&[0, 1]).await;
                assert_eq!(
                    (one.take(99).await.len(), one.says(0..21, ACCEPT).await),
                    (10, DONE)
                );
                rig.cut_power(&[0, 1]);
                rig.start_all();
                sleep(20 * SECOND).await;
                rig.put(0, 0..15).await;
                assert_eq!(rig.worker("two").await.take(99).await.len(), 15);
                assert!(rig.sum_of("streambus_cluster_cache_losses_total") > 0);
            })
        },
    );
}
