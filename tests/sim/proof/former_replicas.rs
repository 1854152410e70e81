//! Unclean elections, removals and deletions see the former replicas of a node.

use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_planted::plant;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_shards::sim::World;
use streambus_shards::sleep;
use streambus_telemetry::PartitionProblem;
use streambus_tests::checkers::Rule;
use streambus_tests::checkers::custody::Ledger;
use streambus_tests::client::CallError;
use streambus_tests::cluster::{DATA_DIR, Node};
use streambus_tests::history::Log;

use crate::reassignments::OF_TOPIC;
use crate::rig::{PARTITIONS, Rig, TOPIC, one_lane, run_rig};

/// Longer than any wait of an election.
const SETTLED: Duration = Duration::from_secs(12);
/// The observers of [`stranded`].
const FORMER: usize = 3;
const BEHIND: usize = 4;
const LEADER: usize = 5;

type SharedLedger = Arc<Mutex<Ledger>>;

/// Each partition has 20 records. [`BEHIND`] has stopped after the first 10. Then the other
/// replicas have moved from [`FORMER`] to [`LEADER`].
fn stranded<F: Future<Output = ()> + 'static>(
    body: impl FnOnce(Rc<Rig>, SharedLedger) -> F + 'static,
) {
    let ledger = SharedLedger::default();
    let shared = Arc::clone(&ledger);
    let nodes = move |world: &World| {
        let nodes = Node::cluster(world, one_lane, 6);
        for node in &nodes {
            node.configure(|config| config.cluster.seeds.0.truncate(3));
            node.account_to(Arc::clone(&shared));
        }
        nodes
    };
    let configs = vec![("min.insync.replicas", "1".to_owned())];
    run_rig(0, nodes, 2, configs, |rig| async move {
        rig.all_serve().await;
        rig.move_to(&[3, 4]).await;
        rig.write(30).await;
        assert!(rig.nth(BEHIND).stop().await);
        rig.write(30).await;
        rig.move_to(&[5, 4]).await;
        sleep(Duration::from_secs(2)).await;
        assert_eq!(rig.troubled(PartitionProblem::FormerReplica), 3);
        body(rig, ledger).await;
    });
}

impl Rig {
    async fn wipe_the_leader(&self) {
        self.cut_power(&[LEADER]);
        let disk = self.world.disk(self.nth(LEADER).host());
        disk.lose_files(DATA_DIR);
        sleep(SETTLED).await;
    }

    pub(crate) async fn start_and_await(&self, nth: usize) {
        self.nth(nth).start();
        assert_eq!(self.nth(nth).ready().await, Ok(()));
    }

    fn first_log(&self) -> Log {
        let first = self.client.log_of(&TopicPartition::new(TOPIC, 0));
        first.unwrap()
    }

    /// The offsets of the first partition on all disks except the leader's.
    fn offsets_beside_the_leader(&self, ledger: &SharedLedger) -> Vec<i64> {
        let ledger = ledger.lock().unwrap();
        let leader = self.nth(LEADER).host().0;
        let is_kept = |offset: &i64| ledger.has_copy(self.first_log(), Offset(*offset), leader);
        (10..20).filter(is_kept).collect()
    }

    async fn trim_first_partition(&self, before: i64) {
        let client = Rc::clone(&self.client);
        let recorder = self.recorder.clone();
        let trimming = async move {
            let partition = TopicPartition::new(TOPIC, 0);
            client.refresh(&[TOPIC]).await?;
            client
                .delete_records(&partition, Offset(before), &recorder)
                .await
        };
        self.on_client(trimming).await.unwrap();
    }

    async fn all_return_to_their_places(&self) {
        sleep(SETTLED).await;
        self.all_serve().await;
        sleep(SETTLED).await;
        self.all_is_well(2).await;
        assert_eq!(self.leaders_of(TOPIC).await, [5; PARTITIONS as usize]);
        assert_eq!(self.troubled(PartitionProblem::FormerReplica), 0);
    }
}

async fn an_operator_elects(rig: Rc<Rig>, _: SharedLedger) {
    rig.wipe_the_leader().await;
    rig.start_and_await(BEHIND).await;
    sleep(SETTLED).await;
    assert_eq!(rig.leaders_of(TOPIC).await, [-1; 3], "a clean election");
    rig.elect_uncleanly_at(0).await;
    rig.all_return_to_their_places().await;
}

#[test]
fn an_unclean_election_takes_a_former_replica_with_more_records() {
    stranded(an_operator_elects);
}

#[test]
#[should_panic(expected = "TwoValues")]
fn an_election_without_former_replicas_is_found() {
    plant(Some("elect-without-former-replicas"));
    stranded(an_operator_elects);
}

#[test]
fn the_topics_setting_elects_a_restarted_former_replica_while_no_replica_runs() {
    stranded(|rig, _| async move {
        rig.cut_power(&[FORMER]);
        rig.wipe_the_leader().await;
        rig.set((OF_TOPIC, TOPIC), "unclean.leader.election.enable", "true")
            .await;
        rig.start_and_await(FORMER).await;
        sleep(SETTLED).await;
        assert_eq!(rig.leaders_of(TOPIC).await, [3; 3]);
        rig.all_return_to_their_places().await;
    });
}

async fn the_node_is_removed(rig: Rc<Rig>, _: SharedLedger) {
    assert!(rig.nth(FORMER).stop().await);
    sleep(SETTLED).await;
    let remove = async || rig.ask(async |client| client.unregister(3_000).await).await;
    let refused = remove().await;
    let is_refused = matches!(refused, Err(CallError::Refused(ErrorCode::PolicyViolation)));
    assert!(is_refused, "the node is released: {refused:?}");
    // The node need not return, once two others have its records.
    rig.start_and_await(BEHIND).await;
    sleep(SETTLED).await;
    remove().await.unwrap();
    rig.verify().await;
}

#[test]
fn the_checker_finds_a_removal_that_leaves_one_copy() {
    for (is_spared, expected) in [(false, Some(Rule::LastCopy)), (true, None)] {
        stranded(move |rig, ledger| async move {
            rig.cut_power(&[FORMER]);
            if is_spared {
                rig.start_and_await(BEHIND).await;
                sleep(SETTLED).await;
            }
            let mut ledger = ledger.lock().unwrap();
            ledger.released(rig.nth(FORMER).host().0, rig.recorder.now());
            let found = rig.recorder.with(|history| ledger.check(history));
            assert_eq!(found.map(|breach| breach.rule), expected);
        });
    }
}

#[test]
fn a_node_is_removed_only_once_its_former_replicas_can_be_spared() {
    stranded(the_node_is_removed);
}

#[test]
#[should_panic(expected = "the node is released")]
fn a_removal_with_a_last_copy_is_found() {
    plant(Some("remove-a-node-with-a-last-copy"));
    stranded(the_node_is_removed);
}

/// The node is down during the trim, and no leader is left to tell it afterwards.
async fn a_trim_is_missed(rig: Rc<Rig>, ledger: SharedLedger) {
    rig.cut_power(&[FORMER]);
    rig.trim_first_partition(15).await;
    rig.wipe_the_leader().await;
    rig.start_and_await(FORMER).await;
    sleep(Duration::from_secs(1)).await;
    let kept = rig.offsets_beside_the_leader(&ledger);
    assert_eq!(kept, [15, 16, 17, 18, 19], "deleted records stay");
    rig.elect_uncleanly_at(0).await;
    rig.all_return_to_their_places().await;
}

#[test]
fn a_trim_reaches_a_former_replica_whose_node_was_down() {
    stranded(a_trim_is_missed);
}

#[test]
#[should_panic(expected = "deleted records stay")]
fn a_former_replica_that_ignores_a_trim_is_found() {
    plant(Some("trim-no-former-replica"));
    stranded(a_trim_is_missed);
}

#[test]
fn a_former_replica_goes_once_its_records_are_deleted_or_have_expired() {
    stranded(|rig, ledger| async move {
        rig.write(30).await;
        rig.trim_first_partition(25).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(rig.offsets_beside_the_leader(&ledger), [0_i64; 0]);
        sleep(Duration::from_secs(2)).await;
        assert_eq!(rig.troubled(PartitionProblem::FormerReplica), 2);
        rig.set((OF_TOPIC, TOPIC), "retention.ms", "1").await;
        sleep(3 * SETTLED).await;
        assert_eq!(rig.troubled(PartitionProblem::FormerReplica), 0);
        // The controller has learned that the logs are gone.
        assert!(rig.nth(FORMER).stop().await);
        sleep(SETTLED).await;
        let removed = rig.ask(async |client| client.unregister(3_000).await);
        removed.await.unwrap();
    });
}
