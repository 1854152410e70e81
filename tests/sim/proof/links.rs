//! Nodes that are half sick: broken and slow links, and partitions that lack replicas.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_planted::plant;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_shards::{now, sleep, spawn};
use streambus_telemetry::PeerTroubles;
use streambus_tests::client::{CallError, Client, ToWrite, Transactional};
use streambus_tests::history::{Recorder, Value};

use crate::majority::apart;
use crate::rig::{PARTITIONS, Rig, TOPIC};

const TWO_IN_SYNC: &[(&str, &str)] = &[("min.insync.replicas", "2")];
/// A broken link is found, and leaders have moved.
const MOVED: Duration = Duration::from_secs(8);
const INTERNAL: [&str; 2] = ["__transaction_state", "__consumer_offsets"];

impl Rig {
    fn peers(&self, nth: usize) -> PeerTroubles {
        self.nth(nth).health().unwrap().peers()
    }

    /// Whether producers of all coordinators commit two transactions each over all partitions. The
    /// second one begins only after the markers of the first.
    async fn transactions_go_on(&self) -> bool {
        let work = async |client: Rc<Client>| {
            let all = (0..PARTITIONS).map(|index| TopicPartition::new(TOPIC, index));
            client.find_leaders(&all.collect::<Vec<_>>()).await;
            for id in ["a", "b", "c", "d"] {
                let version = TransactionVersion::V1;
                let started = Transactional::start(Rc::clone(&client), id, version, 60_000);
                let mut producer = started.await.ok()?;
                for sequence in 0..2 {
                    let record = |index| ToWrite {
                        to: TopicPartition::new(TOPIC, index),
                        value: Value {
                            producer: 99,
                            sequence,
                        },
                        bytes: 100,
                    };
                    producer.begin().await.ok()?;
                    producer
                        .write(&(0..PARTITIONS).map(record).collect::<Vec<_>>())
                        .await
                        .ok()?;
                    producer.commit().await.ok()?;
                }
            }
            Some(())
        };
        let began = now();
        self.ask(work).await.is_some() && began.elapsed() < Duration::from_secs(3)
    }

    /// Makes the internal topics, and has these brokers hold them.
    async fn coordinate_on(&self, brokers: [i32; 3]) {
        self.transactions_go_on().await;
        let placing = async move |it: Rc<Client>| {
            let _ = it.find_coordinator(1).await;
            sleep(Duration::from_secs(1)).await;
            for name in INTERNAL {
                assert!(it.reassign_topic(name, 4, &brokers, 300).await);
            }
        };
        self.ask(placing).await;
        sleep(MOVED).await;
        assert!(self.transactions_go_on().await);
    }
}

/// The coordinators are on node 4, which has no replica of the topic and does not reach its leader.
async fn one_link_is_broken(rig: Rc<Rig>, is_one_way: bool) {
    rig.move_to(&[1, 2, 3]).await;
    rig.coordinate_on([4_000, 1_000, 0]).await;
    let [one, other] = [1, 4].map(|nth| rig.nth(nth).host());
    if is_one_way {
        rig.world.network().block(other, one);
    } else {
        rig.cut(1, 4);
    }
    for wait in [MOVED, Duration::from_mins(1)] {
        sleep(wait).await;
        assert!(rig.transactions_go_on().await, "blocked");
        assert_eq!(rig.leaders_of(TOPIC).await, [1; 3]);
        assert_eq!(rig.leaders_of(INTERNAL[0]).await, [0; 4]);
        assert_eq!(
            [1, 2, 4].map(|nth| rig.peers(nth).unreached),
            [vec![4], vec![], vec![1]]
        );
    }
    rig.world.network().heal_all();
    sleep(4 * MOVED).await;
    assert_eq!(rig.leaders_of(INTERNAL[0]).await, [4; 4]);
    assert_eq!(rig.peers(1), PeerTroubles::default());
}

#[test]
#[ignore = "slow"]
fn coordinators_move_away_from_a_broken_link_until_it_mends() {
    for seed in 0..2 {
        apart((seed, 4), TWO_IN_SYNC, move |rig| {
            one_link_is_broken(rig, seed == 1)
        });
    }
}

/// The leader reaches neither of its followers.
async fn one_node_is_cut_off(rig: Rc<Rig>) {
    rig.cut(1, 2);
    rig.cut(1, 3);
    sleep(MOVED).await;
    assert_eq!(rig.produce(30, 1_000).await, 30, "blocked");
    rig.mend().await;
}

#[test]
fn a_leader_that_reaches_no_follower_is_replaced() {
    // The two links are found in either order.
    for (seed, quorum) in (0..).zip(["all", "majority", "majority", "majority", "majority"]) {
        apart((seed, 3), TWO_IN_SYNC, move |rig| async move {
            let setting = ("commit.quorum", quorum);
            rig.ask(async move |it| it.configure_topic(TOPIC, setting).await)
                .await
                .unwrap();
            rig.write(30).await;
            one_node_is_cut_off(rig).await;
        });
    }
}

#[test]
fn a_leader_that_no_replica_can_replace_shrinks_its_isr_once() {
    apart((0, 3), TWO_IN_SYNC, |rig| async move {
        rig.ask(async |it| {
            it.configure_topic(TOPIC, ("commit.quorum", "majority"))
                .await
        })
        .await
        .unwrap();
        rig.write(30).await;
        for (one, other) in [(1, 2), (2, 3), (1, 3)] {
            rig.cut(one, other);
        }
        for _ in 0..10 {
            assert_eq!(rig.produce(3, 1_000).await, 0);
        }
        sleep(2 * MOVED).await;
        let changes = || rig.sum_of("streambus_cluster_isr_changes_total");
        let before = changes();
        sleep(MOVED).await;
        assert_eq!(changes(), before);
        rig.world.network().heal_all();
        sleep(2 * MOVED).await;
        rig.mend().await;
    });
}

#[test]
#[should_panic(expected = "blocked")]
fn a_controller_that_ignores_broken_links_is_found() {
    plant(Some("ignore-broken-links"));
    apart((0, 4), TWO_IN_SYNC, |rig| async move {
        // Its own followers answer, so only the coordinators' links say that it should not lead.
        rig.move_to(&[4, 0]).await;
        rig.coordinate_on([1_000, 2_000, 3_000]).await;
        (1..4).for_each(|other| rig.cut(4, other));
        sleep(MOVED).await;
        assert!(rig.transactions_go_on().await, "blocked");
    });
}

#[test]
fn a_lasting_outlier_is_named_and_stays_in_sync() {
    apart((0, 3), TWO_IN_SYNC, |rig| async move {
        rig.world
            .network()
            .slow(rig.nth(1).host(), rig.nth(2).host(), 250);
        rig.world
            .disk(rig.nth(3).host())
            .slow(rig.node.lane_dir(0), 300);
        let began = now();
        // One packet in a thousand takes seconds, and the link then counts as broken for a while.
        while began.elapsed().as_secs() < 40 || !rig.peers(1).unreached.is_empty() {
            let is_named = (1..4).any(|nth| !rig.peers(nth).outliers.is_empty());
            assert!(!is_named || began.elapsed().as_secs() >= 14, "too early");
            rig.write(3).await;
        }
        let [link, disk] = [1, 3].map(|nth| rig.peers(nth).outliers.join("; "));
        assert!(link.starts_with("its link to node 2 adds"), "{link}");
        assert!(disk.starts_with("its disk adds"), "{disk}");
        assert!(rig.peers(0).outliers.is_empty());
        assert_eq!(rig.isr_sizes().await, [3; 3]);
    });
}

#[test]
#[ignore = "slow"]
fn a_follower_that_is_always_a_little_behind_gets_into_the_isr() {
    // One late packet pauses the producer, and the follower then gets in by itself.
    let stays_behind = (0..8).any(|seed| {
        let was_behind = Rc::new(Cell::new(false));
        let noted = Rc::clone(&was_behind);
        apart((seed, 3), TWO_IN_SYNC, |rig| async move {
            assert!(rig.nth(3).stop().await);
            let [leader, follower] = [1, 3].map(|nth| rig.nth(nth).host());
            rig.world.network().slow(leader, follower, 10);
            let busy = Rc::clone(&rig);
            let load = spawn(async move { busy.write(36_000).await });
            sleep(Duration::from_millis(100)).await;
            rig.nth(3).start();
            sleep(Duration::from_secs(4)).await;
            noted.set(rig.isr_sizes().await == [2; 3]);
            if noted.get() {
                sleep(Duration::from_secs(6)).await;
                assert_eq!(rig.isr_sizes().await, [3; 3]);
                load.await;
            }
        });
        was_behind.get()
    });
    assert!(stays_behind, "it always gets in by itself");
}

#[test]
fn nothing_waits_for_replicas_that_have_left() {
    apart((0, 3), &[("min.insync.replicas", "3")], |rig| async move {
        rig.write(30).await;
        rig.coordinate_on([1_000, 2_000, 3_000]).await;
        let strict = ("min.insync.replicas", "3");
        rig.ask(async move |it| it.configure_topic(INTERNAL[1], strict).await)
            .await
            .unwrap();
        // It takes what is sent to it, and is fenced after a second.
        rig.world
            .stall(rig.nth(3).host(), 0, Duration::from_secs(20));
        let began = now();
        let asking = Rc::clone(&rig);
        let commit = spawn(async move {
            let committing = async |it: Rc<Client>| {
                let offsets = BTreeMap::from([(TopicPartition::new(TOPIC, 0), Offset(0))]);
                it.find_leaders(&offsets.keys().cloned().collect::<Vec<_>>())
                    .await;
                it.find_coordinator(1).await?;
                it.commit(1, None, &offsets, false, &Recorder::new()).await
            };
            (asking.ask(committing).await, began.elapsed())
        });
        let deleting = async |it: Rc<Client>| {
            it.delete_records(&TopicPartition::new(TOPIC, 0), Offset(5), &Recorder::new())
                .await
        };
        let producing = Rc::clone(&rig);
        let produce = spawn(async move { (producing.produce(3, 1_500).await, began.elapsed()) });
        sleep(Duration::from_millis(1_500)).await;
        let refused = rig.ask(deleting).await;
        assert!(
            matches!(
                refused,
                Err(CallError::Refused(ErrorCode::NotEnoughReplicas))
            ),
            "{refused:?}"
        );
        let (acknowledged, produced) = produce.await;
        let (commit, committed) = commit.await;
        assert!(acknowledged == 0 && commit.is_err(), "{commit:?}");
        let waited = produced.max(committed);
        assert!(
            waited < Duration::from_millis(1_900),
            "{produced:?}, {committed:?}"
        );
    });
}
