//! Replicas that leave a lane or a node, and come back: no step takes the last copy.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted::plant;
use streambus_proto::ids::Offset;
use streambus_shards::sim::{Kill, World};
use streambus_shards::sleep;
use streambus_telemetry::PartitionProblem;
use streambus_tests::cluster::{DATA_DIR, Node};

use crate::disks::{SECOND, with_two_disks};
use crate::majority::{COMPACTED, apart};
use crate::reassignments::{OF_BROKER, OF_TOPIC};
use crate::rig::{PARTITIONS, Rig, TOPIC, one_lane, run_rig};

/// Longer than any wait of an election.
const SETTLED: Duration = Duration::from_secs(12);

impl Rig {
    /// How many partitions have a problem, by the health of each node.
    pub(crate) fn troubled(&self, kind: PartitionProblem) -> usize {
        let running = self.nodes().filter(|node| node.is_alive());
        let troubles = running.flat_map(|node| node.health().unwrap().troubles().partitions);
        troubles
            .filter(|it| it.kind == kind)
            .map(|it| it.count)
            .sum()
    }
}

/// The second disk of node 0 has failed, and its replicas get other lanes. Node 1 has the only
/// other ones, and fills them slowly.
fn while_a_failed_disk_is_drained<F: Future<Output = ()> + 'static>(
    version: u8,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) {
    let nodes = move |world: &World| {
        let nodes = with_two_disks(Node::cluster(world, one_lane, 3));
        for node in &nodes {
            node.install(1, version);
        }
        nodes
    };
    let configs = vec![("min.insync.replicas", "2".to_owned())];
    run_rig(0, nodes, 2, configs, |rig| async move {
        rig.move_to(&[1, 0]).await;
        rig.move_to_disk(vec![0, 1, 2], SECOND).await;
        rig.write(900).await;
        rig.set(
            (OF_BROKER, ""),
            "follower.replication.throttled.rate",
            "1000",
        )
        .await;
        rig.set(
            (OF_TOPIC, TOPIC),
            "follower.replication.throttled.replicas",
            "*",
        )
        .await;
        sleep(SETTLED).await;
        rig.world.disk(rig.node.host()).fail_syncs(SECOND, 1);
        rig.produce(3, 1_000).await;
        rig.move_to_disk(vec![0, 1, 2], DATA_DIR).await;
        body(rig).await;
    });
}

async fn the_source_is_lost(rig: Rc<Rig>) {
    rig.cut_power(&[0, 1]);
    rig.world.disk(rig.nth(1).host()).lose_files("/");
    assert_eq!(rig.restart().await, Ok(()));
    sleep(SETTLED).await;
    assert_eq!(
        rig.troubled(PartitionProblem::FormerReplica),
        3,
        "the copies are gone"
    );
    assert_eq!(rig.leaders().await, [-1; 3]);
    rig.set(
        (OF_BROKER, ""),
        "follower.replication.throttled.rate",
        "100000000",
    )
    .await;
    rig.elect_uncleanly_at(2).await;
    sleep(SETTLED).await;
    rig.all_is_well(2).await;
    assert_eq!(rig.troubled(PartitionProblem::FormerReplica), 0);
}

#[test]
fn a_drained_disk_that_returns_has_the_last_copy_for_an_election() {
    for version in [5, 6] {
        while_a_failed_disk_is_drained(version, the_source_is_lost);
    }
}

#[test]
#[should_panic(expected = "the copies are gone")]
fn a_replica_that_goes_without_proof_is_found() {
    plant(Some("drop-a-replica-without-proof"));
    while_a_failed_disk_is_drained(4, the_source_is_lost);
}

#[test]
fn a_former_replica_goes_by_itself_once_its_successor_is_whole() {
    while_a_failed_disk_is_drained(4, |rig| async move {
        // The lane must open at each start, although the metadata give it no partition.
        for _ in 0..2 {
            rig.node.kill(Kill::Power);
            assert_eq!(rig.restart().await, Ok(()));
        }
        sleep(Duration::from_secs(3)).await;
        assert!(rig.troubled(PartitionProblem::FormerReplica) > 0);
        rig.set(
            (OF_BROKER, ""),
            "follower.replication.throttled.rate",
            "100000000",
        )
        .await;
        sleep(5 * SETTLED).await;
        assert_eq!(rig.troubled(PartitionProblem::FormerReplica), 0);
        assert_eq!(rig.disks().await, [(0, vec![0, 1, 2]), (0, vec![])]);
        rig.all_is_well(2).await;
    });
}

/// Node 3 misses that its replicas have left and come back, and the others remove tombstones.
async fn a_snapshot_hides_a_removal(rig: Rc<Rig>) {
    rig.write(300).await;
    assert!(rig.nth(3).stop().await);
    rig.move_to(&[1, 2]).await;
    for count in [90, 3, 3, 3, 3] {
        rig.write(count).await;
        sleep(Duration::from_millis(300)).await;
    }
    // Otherwise the records would still come from memory.
    rig.cut_power(&[1, 2]);
    for nth in [1, 2] {
        rig.nth(nth).start();
    }
    sleep(SETTLED).await;
    let back = async |it: Rc<streambus_tests::client::Client>| {
        it.try_reassign(TOPIC, PARTITIONS, Some(&[3_000, 1_000, 2_000]))
            .await
    };
    rig.ask(back).await.unwrap();
    // A snapshot names new settings before new places.
    rig.set((OF_TOPIC, TOPIC), "retention.ms", "86400000").await;
    for is_set in [true, false] {
        let groups = (0..200).map(|number| format!("{number:01000}"));
        rig.configure_groups(groups.collect(), is_set).await;
    }
    rig.all_serve().await;
    sleep(SETTLED).await;
    rig.move_to(&[3]).await;
    let mut passes = rig.read_all(900).await.unwrap();
    // The first records are compacted away, and the logs start before them.
    for pass in &mut passes {
        pass.log_start = Offset(0);
    }
    rig.recorder.with(|history| history.passes.extend(passes));
    assert_eq!(rig.breaches(), []);
}

#[test]
fn a_log_of_an_earlier_assignment_begins_anew() {
    apart((0, 3), COMPACTED, a_snapshot_hides_a_removal);
}

#[test]
#[should_panic(expected = "Resurrected")]
fn a_continued_log_of_an_earlier_assignment_is_found() {
    plant(Some("continue-an-earlier-log"));
    apart((0, 3), COMPACTED, a_snapshot_hides_a_removal);
}

#[test]
fn a_majority_leads_again_once_its_disks_are_back() {
    let nodes = |world: &World| with_two_disks(Node::cluster(world, one_lane, 3));
    let configs = vec![("commit.quorum", "majority".to_owned())];
    run_rig(0, nodes, 3, configs, |rig| async move {
        for node in 0..3 {
            let moved = async move |it: Rc<streambus_tests::client::Client>| {
                it.all_topics().await?;
                it.move_to_disk(node * 1_000, (TOPIC, vec![0, 1, 2]), SECOND)
                    .await
            };
            assert_eq!(rig.ask(moved).await.unwrap(), [0; 3]);
        }
        sleep(SETTLED).await;
        rig.write(60).await;
        rig.cut_power(&[0, 1, 2]);
        let disks = [0, 1].map(|nth| rig.world.disk(rig.nth(nth).host()));
        for disk in &disks {
            disk.fail_reads(SECOND, 1_000_000);
        }
        rig.start_all();
        rig.all_serve().await;
        sleep(SETTLED).await;
        assert_eq!(rig.troubled(PartitionProblem::Election), 3);
        for (nth, disk) in disks.iter().enumerate() {
            assert!(rig.nth(nth).stop().await);
            disk.heal();
            rig.all_serve().await;
            sleep(Duration::from_secs(5)).await;
        }
        rig.all_is_well(3).await;
    });
}

#[test]
fn the_checker_finds_the_deletion_of_a_last_copy() {
    use streambus_tests::checkers::custody::Ledger;
    use streambus_tests::history::Log;

    crate::rig::rigged(0, |rig| async move {
        rig.write(30).await;
        let log: Log = rig.recorder.with(|history| history.sends[0].log);
        let has = |from, to| BTreeMap::from([(log, Offset(from)..Offset(to))]);
        // Each row: what another disk has, where the store ends, and whether records are lost.
        for (other, stored, is_lost) in [
            ((0, 10), 0, false),
            ((0, 9), 0, true),
            ((4, 10), 4, false),
            ((4, 10), 3, true),
        ] {
            let mut ledger = Ledger::default();
            ledger.opened((1, 0), has(0, 12));
            ledger.opened((2, 0), has(other.0, other.1));
            ledger.stored(log, 1, Offset(0)..Offset(stored));
            ledger.committed((1, 0), BTreeMap::new(), rig.recorder.now());
            let found = rig.recorder.with(|history| ledger.check(history));
            assert_eq!(found.is_some(), is_lost, "{other:?} {stored}");
        }
    });
}
