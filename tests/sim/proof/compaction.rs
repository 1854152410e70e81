//! Replicas of a compacted topic show a reader the same, and none gives up its log too early.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_planted::plant;
use streambus_proto::ids::BrokerId;
use streambus_shards::sim::{Kill, World};
use streambus_shards::sleep;
use streambus_telemetry::PartitionProblem;
use streambus_tests::checkers::accounts::Balances;
use streambus_tests::checkers::replicas::Replica;
use streambus_tests::client::{Accountant, Client};
use streambus_tests::cluster::{DATA_DIR, Node};

use crate::majority::COMPACTED;
use crate::reassignments::{OF_BROKER, OF_TOPIC};
use crate::rig::{PARTITIONS, Rig, TOPIC, one_lane, run_rig};

/// Longer than any wait of an election.
const SETTLED: Duration = Duration::from_secs(12);
/// Enough for a few passes of compaction.
const COMPACTS_WITHIN: Duration = Duration::from_millis(400);
/// The lowest index under which a lane has a second log.
const SECOND_INDEX_MIN: i32 = 0x1000_0000;
/// The same for its seal.
const SEAL_INDEX_MIN: i32 = 0x2000_0000;

/// Node 0 is the only voter, and has the internal topics. Nodes 1 and 2 have the topic, and node 3
/// is spare. Each has one lane. A `lazy` node considers compaction only every 10 s.
fn with_accounts<F: Future<Output = ()> + 'static>(
    version: u8,
    lazy: Option<usize>,
    body: impl FnOnce(Rc<Rig>, Office) -> F + 'static,
) {
    let nodes = move |world: &World| {
        let nodes = Node::cluster(world, one_lane, 4);
        for (nth, node) in nodes.iter().enumerate() {
            node.install(1, version);
            node.configure(|config| {
                config.node.rack = Some(format!("rack-{nth}"));
                config.cluster.seeds.0.truncate(1);
                config.cluster.voters = 1;
                config.storage.memtables_kept_bytes = Some(0);
                config.groups.offsets_topic_num_partitions = 1;
                config.transactions.state_log_num_partitions = 1;
                if lazy != Some(nth) {
                    config.topics.retention_check_interval_ms = 100;
                }
            });
        }
        nodes
    };
    let configs = COMPACTED.iter().map(|(name, it)| (*name, (*it).to_owned()));
    run_rig(0, nodes, 1, configs.collect(), move |rig| async move {
        let to = TopicPartition::new(TOPIC, 0);
        let mut office = Office(Some(Accountant::new(Rc::clone(&rig.client), to)));
        office.open_and_close(&rig, 1, 0).await;
        rig.all_serve().await;
        rig.move_to(&[1, 2]).await;
        let throttled = "follower.replication.throttled.replicas";
        rig.set((OF_TOPIC, TOPIC), throttled, "*").await;
        body(rig, office).await;
    });
}

/// Lets an accountant work on the client's host.
struct Office(Option<Accountant>);

impl Office {
    async fn open_and_close(&mut self, rig: &Rig, opened: usize, closed: usize) {
        let mut accountant = self.0.take().unwrap();
        let working = async move {
            // Tables end within some of these transactions, and compaction must go on there.
            for _ in 0..opened.div_ceil(10) {
                accountant.abort(2).await;
                assert!(accountant.open_and_close(opened.min(10), 0).await);
            }
            assert!(accountant.open_and_close(1, closed).await);
            accountant
        };
        self.0 = Some(rig.on_client(working).await);
    }

    /// Closes accounts, and writes on until their tombstones could be gone.
    async fn close_and_forget(&mut self, rig: &Rig, closed: usize) {
        self.open_and_close(rig, 1, closed).await;
        for _ in 0..12 {
            sleep(COMPACTS_WITHIN).await;
            self.open_and_close(rig, 8, 0).await;
        }
    }

    fn balances(&self) -> Balances {
        self.0.as_ref().unwrap().balances.clone()
    }
}

impl Rig {
    async fn replica_on(&self, nth: i32) -> Replica {
        let reading = async move |client: Rc<Client>| {
            let partition = TopicPartition::new(TOPIC, 0);
            client.find_leaders(std::slice::from_ref(&partition)).await;
            let log = client.log_of(&partition).unwrap();
            client.read_replica(BrokerId(nth * 1_000), log).await
        };
        self.ask(reading).await.unwrap()
    }

    async fn in_sync_with_accounts(&self) -> usize {
        let listing = async |client: Rc<Client>| client.all_topics().await;
        let topics = self.ask(listing).await.unwrap();
        let topic = topics.iter().find(|topic| &*topic.name == TOPIC).unwrap();
        topic.partitions[&0].in_sync.len()
    }

    async fn tombstones_on(&self, nth: i32) -> usize {
        let keys = self.replica_on(nth).await.keys;
        keys.values().filter(|value| value.is_none()).count()
    }

    async fn throttle_copies(&self, bytes_per_second: &str) {
        let rate = "follower.replication.throttled.rate";
        self.set((OF_BROKER, ""), rate, bytes_per_second).await;
    }

    async fn expect_balances(&self, nodes: &[i32], balances: &Balances) {
        for nth in nodes {
            assert_eq!(balances.check(&self.replica_on(*nth).await), None);
        }
    }

    /// Node 2 is stopped, and its disk is from before 100 of its 400 accounts were closed. Returns
    /// what that disk has.
    async fn go_back_in_time(&self, office: &mut Office) -> Balances {
        office.open_and_close(self, 400, 0).await;
        sleep(COMPACTS_WITHIN).await;
        let disk = self.world.disk(self.nth(2).host());
        let old_disk = disk.back_up(DATA_DIR);
        let old_balances = office.balances();
        office.close_and_forget(self, 100).await;
        assert_eq!(self.tombstones_on(1).await, 0);
        assert!(self.nth(2).stop().await);
        disk.restore(&old_disk);
        old_balances
    }

    async fn wipe_the_leader_and_elect(&self) {
        self.nth(1).kill(Kill::Power);
        self.world.disk(self.nth(1).host()).lose_files("/");
        sleep(SETTLED).await;
        self.elect_uncleanly_at(0).await;
        sleep(SETTLED).await;
    }
}

#[test]
fn a_tombstone_goes_once_each_replica_has_compacted_past_it() {
    with_accounts(6, Some(2), |rig, mut office| async move {
        office.open_and_close(&rig, 50, 0).await;
        office.close_and_forget(&rig, 10).await;
        assert_eq!(rig.tombstones_on(1).await, 10);
        sleep(3 * SETTLED).await;
        office.close_and_forget(&rig, 0).await;
        assert_eq!(rig.tombstones_on(1).await, 0);
        rig.expect_balances(&[1, 2], &office.balances()).await;
    });
}

/// Node 3 begins to copy from node 1, which has not compacted. Then node 2 leads.
async fn the_leader_changes_during_a_copy(rig: Rc<Rig>, mut office: Office) {
    office.open_and_close(&rig, 400, 0).await;
    office.close_and_forget(&rig, 50).await;
    rig.throttle_copies("100000").await;
    let adding = async |client: Rc<Client>| {
        let to = [1_000, 2_000, 3_000];
        client.try_reassign(TOPIC, PARTITIONS, Some(&to)).await
    };
    rig.ask(adding).await.unwrap();
    sleep(Duration::from_millis(500)).await;
    assert!(rig.nth(1).stop().await);
    rig.all_serve().await;
    rig.throttle_copies("100000000").await;
    sleep(SETTLED).await;
    rig.expect_balances(&[1, 2, 3], &office.balances()).await;
}

#[test]
fn a_copy_has_no_deleted_key_after_its_leader_has_changed() {
    // Before version 6, the copy begins anew. From then on, node 2 keeps the tombstones.
    for version in [5, 6] {
        with_accounts(version, Some(1), the_leader_changes_during_a_copy);
    }
}

#[test]
#[should_panic(expected = "Resurrected")]
fn a_copy_that_trusts_each_leader_is_found() {
    plant(Some("trust-each-leader-with-tombstones"));
    with_accounts(6, Some(1), the_leader_changes_during_a_copy);
}

#[test]
fn a_disk_from_before_removed_tombstones_is_copied_again_beside_its_old_log() {
    with_accounts(6, None, |rig, mut office| async move {
        rig.go_back_in_time(&mut office).await;
        rig.all_serve().await;
        sleep(SETTLED).await;
        assert_eq!(rig.in_sync_with_accounts().await, 2);
        rig.expect_balances(&[1, 2], &office.balances()).await;
    });
}

async fn the_leader_is_lost_during_a_recopy(rig: Rc<Rig>, mut office: Office) {
    let old_balances = rig.go_back_in_time(&mut office).await;
    rig.throttle_copies("50000").await;
    rig.all_serve().await;
    sleep(Duration::from_secs(3)).await;
    rig.wipe_the_leader_and_elect().await;
    rig.expect_balances(&[2], &old_balances).await;
}

#[test]
fn the_old_log_wins_an_election_until_the_new_one_is_whole() {
    with_accounts(6, None, the_leader_is_lost_during_a_recopy);
}

#[test]
#[should_panic(expected = "LostWrite")]
fn a_log_that_is_emptied_before_its_copy_is_found() {
    plant(Some("empty-a-log-before-its-copy"));
    with_accounts(6, None, the_leader_is_lost_during_a_recopy);
}

#[test]
fn a_sealed_second_log_outlives_a_crash_at_any_step_and_the_leader() {
    for commits in [1, 2, 3, 6] {
        with_accounts(6, None, move |rig, mut office| async move {
            rig.go_back_in_time(&mut office).await;
            let sealed_commits = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&sealed_commits);
            rig.nth(2).watch_lanes(Arc::new(move |_, _, lane, _| {
                let keys = lane.partitions();
                let is_sealed = keys.iter().any(|key| key.index >= SEAL_INDEX_MIN);
                // The seal shows before it is durable, and follows the batches of the second log.
                let second = keys.iter().filter(|key| key.index >= SECOND_INDEX_MIN);
                let mut ends = second.filter_map(|key| lane.ends(*key));
                let is_written = ends.all(|ends| ends.durable_end == ends.end);
                counted.fetch_add((is_sealed && is_written).into(), Ordering::Relaxed);
            }));
            rig.nth(2).start();
            let sealing = async {
                while sealed_commits.load(Ordering::Relaxed) <= commits {
                    sleep(Duration::from_micros(50)).await;
                }
            };
            streambus_shards::timeout(SETTLED, sealing).await.unwrap();
            println!("the crash comes {commits} commits after the seal");
            rig.nth(2).kill(Kill::Power);
            rig.nth(1).kill(Kill::Power);
            rig.nth(2).start();
            rig.wipe_the_leader_and_elect().await;
            rig.expect_balances(&[2], &office.balances()).await;
        });
    }
}

#[test]
fn health_names_a_replica_whose_two_logs_do_not_fit() {
    with_accounts(6, None, |rig, mut office| async move {
        rig.go_back_in_time(&mut office).await;
        rig.throttle_copies("1000").await;
        rig.all_serve().await;
        let disk = rig.world.disk(rig.nth(2).host());
        // `storage.min_free_bytes` is 1 MiB, and the log has 500 KB.
        disk.set_capacity("/", Some(disk.used_bytes() + (1 << 20) + 200_000));
        rig.throttle_copies("100000000").await;
        sleep(2 * SETTLED).await;
        assert_eq!(rig.troubled(PartitionProblem::NoRoomToRecopy), 1);
        assert_eq!(rig.in_sync_with_accounts().await, 1);
        disk.set_capacity("/", None);
        sleep(SETTLED).await;
        assert_eq!(rig.troubled(PartitionProblem::NoRoomToRecopy), 0);
        rig.expect_balances(&[1, 2], &office.balances()).await;
    });
}

#[test]
fn after_an_unclean_election_a_replica_gets_back_what_the_lost_records_had_replaced() {
    with_accounts(6, None, |rig, mut office| async move {
        office.open_and_close(&rig, 50, 0).await;
        let old_balances = office.balances();
        sleep(COMPACTS_WITHIN).await;
        rig.set((OF_TOPIC, TOPIC), "min.insync.replicas", "1").await;
        assert!(rig.nth(2).stop().await);
        office.close_and_forget(&rig, 10).await;
        assert!(rig.nth(1).stop().await);
        rig.nth(2).start();
        sleep(SETTLED).await;
        rig.elect_uncleanly_at(0).await;
        sleep(SETTLED).await;
        rig.all_serve().await;
        sleep(SETTLED).await;
        rig.expect_balances(&[2, 1], &old_balances).await;
    });
}
