//! `write.caching`: a scenario for each of its rules, which fails with that rule's planted bug.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::versions::TransactionVersion;
use streambus_planted::plant;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_shards::sim::Kill;
use streambus_shards::{sleep, timeout};
use streambus_tests::checkers::replicas;
use streambus_tests::client::{ToWrite, Transactional};
use streambus_tests::history::{Acks, Log, Value};

use crate::rig::{PARTITIONS, Rig, TOPIC, clustered_with};

pub(crate) const ALL: [usize; 3] = [0, 1, 2];
pub(crate) const LOSSES: &str = "streambus_cluster_cache_losses_total";
const AWAITING: &str = "streambus_cluster_awaiting_replicas_partitions";
/// Longer than `cluster.restart_wait_ms`.
const SETTLED: Duration = Duration::from_secs(8);
/// Far longer than a round trip, and far shorter than a write to a disk that hangs.
pub(crate) const MOMENT: Duration = Duration::from_millis(300);

/// Runs a scenario after 30 records, which are synced.
pub(crate) fn cached<F: Future<Output = ()> + 'static>(
    seed: u64,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) {
    let configs = vec![
        ("write.caching", "true".to_owned()),
        ("min.insync.replicas", "2".to_owned()),
    ];
    clustered_with(seed, 3, configs, |rig| async move {
        rig.write(30).await;
        sleep(MOMENT).await;
        body(rig).await;
    });
}

impl Rig {
    /// Lets each write to the lanes of these nodes take 5 s or more.
    pub(crate) fn hang(&self, nodes: &[usize]) {
        for nth in nodes {
            self.world
                .disk(self.nth(*nth).host())
                .slow(self.node.lane_dir(0), 100_000);
        }
    }

    pub(crate) fn cut_power(&self, nodes: &[usize]) {
        for node in nodes.iter().map(|nth| self.nth(*nth)) {
            node.kill(Kill::Power);
            self.world.disk(node.host()).heal();
        }
    }

    pub(crate) async fn is_acknowledged_early(&self, acks: Acks) -> bool {
        timeout(MOMENT, self.produce_with(acks, 30, 30_000)).await == Ok(30)
    }

    /// Has 30 records acknowledged, which these nodes have only in memory.
    pub(crate) async fn write_unsynced(&self, nodes: &[usize]) {
        self.hang(nodes);
        assert!(self.is_acknowledged_early(Acks::All).await);
        sleep(Duration::from_millis(10)).await;
    }

    pub(crate) async fn alter(&self, setting: (&'static str, &'static str)) {
        let client = self.new_client();
        self.on_client(async move { client.configure_topic(TOPIC, setting).await })
            .await
            .unwrap();
        sleep(MOMENT).await;
    }

    pub(crate) async fn replicas_are_equal(&self) {
        sleep(SETTLED).await;
        let client = self.new_client();
        self.on_client(async move {
            let topic = client.all_topics().await.unwrap()[0].id;
            for partition in 0..PARTITIONS {
                let log = Log { topic, partition };
                let mut read = Vec::new();
                for broker in [0, 1_000, 2_000].map(BrokerId) {
                    read.push(client.read_replica(broker, log).await.unwrap());
                }
                assert_eq!(replicas::check(log, &read, false), None);
            }
        })
        .await;
    }

    /// Nodes 0 and 1 come back without the last records, and only node 2 has them on its disk.
    /// Node 2 is away, and has already said that it has crashed.
    async fn longest_log_is_away(&self) {
        self.write_unsynced(&[0, 1]).await;
        self.cut_power(&ALL);
        self.nth(1).start();
        self.nth(2).start();
        sleep(SETTLED).await;
        assert!(self.nth(2).stop().await);
        self.nth(0).start();
        sleep(2 * SETTLED).await;
    }
}

/// Declares a test of a scenario, and one that it fails with a bug.
macro_rules! rule {
    ($holds:ident, $is_found:ident, $scenario:ident, $bug:literal, $says:literal) => {
        #[test]
        fn $holds() {
            for seed in 0..2 {
                cached(seed, $scenario);
            }
        }

        #[test]
        #[should_panic(expected = $says)]
        fn $is_found() {
            plant(Some($bug));
            cached(0, $scenario);
        }
    };
}

#[test]
fn one_power_failure_loses_no_cached_record() {
    for nth in ALL {
        cached(nth as u64, move |rig| async move {
            rig.write_unsynced(&[nth]).await;
            rig.cut_power(&[nth]);
            rig.all_is_well(3).await;
            assert_eq!(rig.sum_of(LOSSES), 0);
        });
    }
}

#[test]
fn a_stop_of_all_nodes_is_no_loss() {
    cached(0, |rig| async move {
        for node in rig.nodes() {
            assert!(node.stop().await);
        }
        rig.all_is_well(3).await;
        assert_eq!(rig.sum_of(LOSSES), 0);
    });
}

#[test]
fn a_disk_that_hangs_ends_early_answers_and_holds_back_a_log_start() {
    cached(0, |rig| async move {
        rig.hang(&ALL);
        assert!(rig.is_acknowledged_early(Acks::Leader).await);
        sleep(MOMENT).await;
        assert!(!rig.is_acknowledged_early(Acks::All).await);
        let client = Rc::clone(&rig.client);
        let recorder = rig.recorder.clone();
        let deleting = async move {
            client
                .delete_records(&TopicPartition::new(TOPIC, 0), Offset(20), &recorder)
                .await
        };
        assert!(timeout(MOMENT, rig.on_client(deleting)).await.is_err());
        assert_eq!(rig.records(700).await, [(1, 30), (2, 30)]);
    });
}

async fn one_replica_is_enough(rig: Rc<Rig>) {
    rig.alter(("min.insync.replicas", "1")).await;
    rig.hang(&ALL);
    assert!(!rig.is_acknowledged_early(Acks::All).await, "too early");
}

rule!(
    a_topic_that_needs_one_replica_syncs,
    caching_on_one_replica_is_found,
    one_replica_is_enough,
    "cache-on-one-replica",
    "too early"
);

pub(crate) async fn transaction(rig: Rc<Rig>) {
    let shared = Rc::clone(&rig);
    rig.on_client(async move {
        let client = Rc::clone(&shared.client);
        let started = Transactional::start(client, "t", TransactionVersion::V1, 60_000);
        let mut producer = started.await.unwrap();
        let record = |sequence| {
            [ToWrite {
                to: TopicPartition::new(TOPIC, 0),
                value: Value {
                    producer: 99,
                    sequence,
                },
                bytes: 100,
            }]
        };
        producer.begin().await.unwrap();
        producer.write(&record(0)).await.unwrap();
        shared.hang(&[1]);
        assert!(
            timeout(MOMENT, producer.write(&record(1))).await.is_err(),
            "too early"
        );
    })
    .await;
    assert!(!rig.is_acknowledged_early(Acks::All).await, "overtaken");
}

rule!(
    a_transaction_syncs_and_later_records_wait_for_it,
    a_cached_transaction_is_found,
    transaction,
    "cache-transactions",
    "too early"
);

async fn only_the_leader_has_it(rig: Rc<Rig>) {
    rig.hang(&ALL);
    for nth in ALL {
        rig.world
            .network()
            .partition(rig.nth(nth).host(), rig.nth((nth + 1) % 3).host());
    }
    assert!(!rig.is_acknowledged_early(Acks::Leader).await, "too early");
}

rule!(
    the_memory_of_one_node_acknowledges_nothing,
    an_accepted_end_that_counts_as_durable_is_found,
    only_the_leader_has_it,
    "accepted-is-durable",
    "too early"
);

async fn turned_off_before_the_sync(rig: Rc<Rig>) {
    rig.write_unsynced(&ALL).await;
    rig.alter(("write.caching", "false")).await;
    rig.cut_power(&ALL);
    rig.start_all();
    rig.replicas_are_equal().await;
    let records = rig.records(700).await;
    assert!(
        records[0] == (1, 30) && !records.contains(&(2, 30)),
        "{records:?}"
    );
    assert_eq!(rig.sum_of(LOSSES), 3, "a silent loss");
    // Once the setting is off and all is synced, the topic is an ordinary one.
    rig.alter(("write.caching", "true")).await;
    rig.alter(("write.caching", "false")).await;
    rig.cut_power(&ALL);
    rig.start_all();
    rig.replicas_are_equal().await;
    assert_eq!(rig.sum_of(LOSSES), 0);
}

rule!(
    a_loss_is_reported_whatever_the_setting_says_now,
    a_mark_that_goes_before_the_sync_is_found,
    turned_off_before_the_sync,
    "unmark-before-the-sync",
    "a silent loss"
);

async fn two_crash_and_the_third_is_cut_off(rig: Rc<Rig>) {
    rig.write_unsynced(&[0, 1]).await;
    rig.cut_power(&[0, 1]);
    rig.world.network().black_hole(rig.nth(2).host(), true);
    rig.start_all();
    sleep(2 * SETTLED).await;
    assert_eq!(rig.produce(30, 8_000).await, 0, "led without the records");
    assert_eq!(rig.sum_of(AWAITING), 2 * 3);
    rig.world.network().black_hole(rig.nth(2).host(), false);
    rig.all_is_well(3).await;
    assert_eq!(rig.sum_of(LOSSES), 0);
}

rule!(
    crashed_replicas_wait_for_one_that_has_not_crashed,
    a_crashed_replica_that_stays_complete_is_found,
    two_crash_and_the_third_is_cut_off,
    "trust-a-lost-cache",
    "led without the records"
);

async fn the_longest_log_is_late(rig: Rc<Rig>) {
    rig.longest_log_is_away().await;
    let awaiting = rig.sum_of(AWAITING);
    rig.all_is_well(3).await;
    assert_eq!((awaiting, rig.sum_of(AWAITING)), (2 * 3, 0));
}

rule!(
    a_partition_waits_for_the_logs_of_all_replicas,
    an_election_without_all_logs_is_found,
    the_longest_log_is_late,
    "elect-without-all-logs",
    "TwoValues"
);

async fn an_operator_gives_up_the_tail(rig: Rc<Rig>) {
    rig.longest_log_is_away().await;
    rig.elect_uncleanly_at(0).await;
    rig.write(60).await;
    // Nodes count their partitions once a second.
    sleep(Duration::from_secs(2)).await;
    assert_eq!((rig.sum_of(LOSSES), rig.sum_of(AWAITING)), (3, 0));
    rig.all_serve().await;
    rig.replicas_are_equal().await;
}

rule!(
    replicas_are_equal_after_offsets_were_reused,
    offsets_that_are_reused_in_their_epoch_are_found,
    an_operator_gives_up_the_tail,
    "reuse-offsets-in-their-epoch",
    "Copies"
);
