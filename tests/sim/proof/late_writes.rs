//! A disk that holds a write for longer than its process lives.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted::plant;
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep, spawn};
use streambus_tests::history::Acks;

use crate::rig::{Rig, clustered, rigged};

const DELIVERY_MS: u64 = 20_000;
const HELD: Duration = Duration::from_secs(5);

/// Kills the node while its disk holds a commit.
async fn kill_in_a_commit(rig: &Rc<Rig>, held: Duration) {
    rig.world.disk(rig.node.host()).hold_writes(held);
    let own = Rc::clone(rig);
    let producing = spawn(async move { own.produce_with(Acks::Leader, 9, 300).await });
    sleep(Duration::from_millis(100)).await;
    rig.node.kill(Kill::Process);
    assert_eq!(producing.await, 0);
}

fn restart_before_a_late_commit(seed: u64, records_before: u32) {
    rigged(seed, move |rig| async move {
        rig.produce(records_before, DELIVERY_MS).await;
        kill_in_a_commit(&rig, HELD).await;
        assert_eq!(rig.restart().await, Ok(()));
        assert_eq!(rig.produce(12, DELIVERY_MS).await, 12);
        let held = rig.held().await;
        sleep(HELD).await;
        rig.node.kill(Kill::Process);
        let is_whole = rig.restart().await.is_ok() && rig.held().await == held;
        assert!(is_whole, "acknowledged records are overwritten");
        rig.verify().await;
    });
}

#[test]
fn a_late_commit_overwrites_nothing_in_a_new_or_a_reused_log() {
    for seed in 0..4 {
        restart_before_a_late_commit(seed, 6);
        restart_before_a_late_commit(seed, 2_000);
    }
}

#[test]
#[should_panic(expected = "acknowledged records are overwritten")]
fn a_start_that_ignores_late_writes_is_found() {
    plant(Some("ignore-late-writes"));
    restart_before_a_late_commit(0, 6);
}

#[test]
fn a_start_gives_up_on_a_disk_that_hangs_and_the_next_one_serves() {
    rigged(0, |rig| async move {
        assert_eq!(rig.produce(6, DELIVERY_MS).await, 6);
        kill_in_a_commit(&rig, Duration::from_secs(80)).await;
        rig.node.start();
        let said = rig.node.ready().await.unwrap_err();
        assert!(said.contains("/data/lane-0/wal-"), "{said}");
        assert!(said.contains("still open for writing after 60 s"), "{said}");
        assert_eq!(rig.restart().await, Ok(()));
        rig.verify().await;
    });
}

#[test]
fn a_node_of_a_cluster_waits_for_its_late_writes() {
    clustered(0, 3, |rig| async move {
        assert_eq!(rig.produce(6, DELIVERY_MS).await, 6);
        let began = now();
        rig.world.disk(rig.node.host()).hold_writes(HELD);
        let own = Rc::clone(&rig);
        let producing = spawn(async move { own.produce(30, DELIVERY_MS).await });
        sleep(Duration::from_millis(200)).await;
        rig.node.kill(Kill::Process);
        assert_eq!(rig.restart().await, Ok(()));
        assert!(began.elapsed() >= HELD);
        assert_eq!(producing.await, 30);
        rig.verify().await;
    });
}
