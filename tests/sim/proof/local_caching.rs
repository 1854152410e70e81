//! `write.caching=local`: what survives a kill, and what a lost crash buffer causes.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted::plant;
use streambus_shards::sim::{Kill, World};
use streambus_shards::sleep;
use streambus_tests::cluster::{DATA_DIR, Node};
use streambus_tests::history::Acks;

use crate::caching::{ALL, LOSSES, MOMENT, transaction};
use crate::disks::{SECOND, with_two_disks};
use crate::rig::{Rig, clustered_with, one_lane, rigged_with, run_rig};

/// Longer than a core takes to notice that its buffer is gone, or that it can have one.
const CHECKED: Duration = Duration::from_secs(2);

fn configs() -> Vec<(&'static str, String)> {
    vec![("write.caching", "local".to_owned())]
}

/// Runs a scenario on a standalone node, after 30 records that are synced.
fn alone<F: Future<Output = ()> + 'static>(body: impl FnOnce(Rc<Rig>) -> F + 'static) {
    rigged_with(0, configs(), |rig| after_synced_records(rig, body));
}

/// The same on three nodes, with this many replicas.
fn in_a_cluster<F: Future<Output = ()> + 'static>(
    replicas: i16,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) {
    clustered_with(0, replicas, configs(), |rig| {
        after_synced_records(rig, body)
    });
}

async fn after_synced_records<F: Future<Output = ()>>(
    rig: Rc<Rig>,
    body: impl FnOnce(Rc<Rig>) -> F,
) {
    rig.write(30).await;
    sleep(MOMENT).await;
    body(rig).await;
}

impl Rig {
    /// Kills the processes. Their disks drop nothing, but have not got most cached batches.
    fn kill_processes(&self) {
        for node in self.nodes() {
            node.kill(Kill::Process);
            self.world.disk(node.host()).heal();
        }
    }

    fn buffer_bytes(&self) -> usize {
        self.world.tmpfs_bytes(self.node.host())
    }

    /// Starts the standalone node, and returns how many partitions it says may have lost records.
    async fn losses_after_start(&self) -> u64 {
        self.node.start();
        self.node.ready().await.unwrap();
        self.sum_of(LOSSES)
    }

    /// The leader epoch of each partition, as a new client learns it.
    async fn leader_epochs(&self) -> Vec<i32> {
        let client = self.new_client();
        let topics = self.on_client(async move { client.all_topics().await.unwrap() });
        let topics = topics.await;
        let partitions = topics[0].partitions.values();
        partitions.map(|one| one.leader_epoch.0).collect()
    }
}

async fn killed_before_the_sync(rig: Rc<Rig>) {
    rig.write_unsynced(&[0]).await;
    rig.kill_processes();
    assert_eq!(rig.losses_after_start().await, 0);
    assert_eq!(rig.leader_epochs().await, [0; 3]);
    rig.write(30).await;
    rig.verify().await;
}

#[test]
fn a_kill_loses_no_record_of_a_standalone_node() {
    alone(killed_before_the_sync);
}

#[test]
#[should_panic(expected = "LostWrite")]
fn a_start_that_skips_the_crash_buffer_is_found() {
    plant(Some("skip-the-crash-buffer"));
    alone(|rig| async move {
        rig.write_unsynced(&[0]).await;
        rig.kill_processes();
        rig.losses_after_start().await;
        rig.verify().await;
    });
}

async fn the_buffer_is_lost(rig: Rc<Rig>) {
    rig.write_unsynced(&[0]).await;
    rig.cut_power(&[0]);
    assert_eq!(rig.losses_after_start().await, 3, "a silent loss");
    assert_eq!(rig.leader_epochs().await, [1; 3]);
    // The same holds if only the buffer is gone, as in a new container.
    sleep(MOMENT).await;
    rig.kill_processes();
    rig.world.clear_tmpfs(rig.node.host());
    assert_eq!(rig.losses_after_start().await, 3);
    assert_eq!(rig.leader_epochs().await, [2; 3]);
    rig.write(30).await;
    let records = rig.records(700).await;
    assert!(records.contains(&(1, 30)) && records.contains(&(3, 30)));
}

#[test]
fn a_missing_buffer_begins_new_leader_epochs_on_a_standalone_node() {
    alone(the_buffer_is_lost);
}

#[test]
#[should_panic(expected = "a silent loss")]
fn a_missing_buffer_that_passes_for_an_empty_one_is_found() {
    plant(Some("trust-a-missing-buffer"));
    alone(the_buffer_is_lost);
}

async fn the_disk_goes_back(rig: Rc<Rig>) {
    let disk = rig.world.disk(rig.node.host());
    let backup = disk.back_up(DATA_DIR);
    rig.write(30).await;
    sleep(MOMENT).await;
    rig.kill_processes();
    disk.restore(&backup);
    assert_eq!(rig.losses_after_start().await, 3, "the buffer fits");
    assert_eq!(rig.records(700).await, [(1, 30)]);
}

#[test]
fn an_older_copy_of_the_disk_counts_as_a_power_failure() {
    alone(the_disk_goes_back);
}

#[test]
#[should_panic(expected = "the buffer fits")]
fn a_replay_onto_another_state_is_found() {
    plant(Some("replay-onto-another-state"));
    alone(the_disk_goes_back);
}

/// Kills all nodes while node 0 has acknowledged records only in its crash buffers. It then starts
/// twice without its second disk, and once with it.
async fn a_disk_is_away_after_a_kill(rig: Rc<Rig>, others_move_on: bool) {
    let disk = rig.world.disk(rig.node.host());
    rig.move_to_disk(vec![0], SECOND).await;
    sleep(Duration::from_secs(7)).await;
    disk.slow(rig.node.lane_dir(1), 100_000);
    rig.write_unsynced(&[0]).await;
    rig.kill_processes();
    let unmounted = disk.back_up(SECOND);
    disk.lose_files(SECOND);
    rig.start_all();
    rig.node.ready().await.unwrap();
    sleep(CHECKED).await;
    assert!(rig.node.has_failed_disk() && rig.node.stop().await);
    assert_eq!(rig.restart().await, Ok(()));
    sleep(CHECKED).await;
    if others_move_on {
        rig.write(30).await;
    }
    rig.node.kill(Kill::Process);
    disk.restore(&unmounted);
    assert_eq!(rig.restart().await, Ok(()));
    sleep(Duration::from_mins(1)).await;
    assert!(
        rig.records(1_000).await.contains(&(2, 30)),
        "a needless loss"
    );
    rig.verify().await;
    assert!(rig.node.stop().await);
    assert_eq!(rig.buffer_bytes(), 0);
}

#[test]
fn a_crash_buffer_waits_for_the_disk_of_its_lane() {
    for (count, replicas) in [(1, 1), (3, 1), (3, 3)] {
        let nodes = move |world: &World| match count {
            1 => with_two_disks(vec![Node::new(world, one_lane, 0)]),
            _ => with_two_disks(Node::cluster(world, one_lane, 3)),
        };
        run_rig(0, nodes, replicas, configs(), move |rig| async move {
            if count > 1 {
                rig.move_to(&[0, 1, 2][..replicas.unsigned_abs().into()])
                    .await;
            }
            after_synced_records(rig, |rig| a_disk_is_away_after_a_kill(rig, replicas > 1)).await;
        });
    }
}

#[test]
#[should_panic(expected = "a needless loss")]
fn a_dropped_buffer_is_found() {
    plant(Some("drop-a-waiting-buffer"));
    a_crash_buffer_waits_for_the_disk_of_its_lane();
}

async fn the_tmpfs_is_emptied_and_full(rig: Rc<Rig>) {
    let host = rig.node.host();
    rig.world.fill_tmpfs(host, true);
    rig.world.clear_tmpfs(host);
    sleep(CHECKED).await;
    rig.hang(&[0]);
    assert!(!rig.is_acknowledged_early(Acks::All).await, "too early");
    rig.world.fill_tmpfs(host, false);
    rig.world.disk(host).heal();
    sleep(Duration::from_mins(1)).await;
    killed_before_the_sync(rig).await;
}

#[test]
fn a_lane_syncs_until_it_has_a_buffer_again() {
    alone(the_tmpfs_is_emptied_and_full);
}

#[test]
#[should_panic(expected = "too early")]
fn an_acknowledgement_without_a_buffer_is_found() {
    plant(Some("acknowledge-without-a-buffer"));
    alone(the_tmpfs_is_emptied_and_full);
}

#[test]
fn a_buffer_exists_only_while_a_running_node_needs_it() {
    alone(|rig| async move {
        let one_buffer = rig.buffer_bytes();
        assert!(one_buffer > 0);
        rig.kill_processes();
        rig.losses_after_start().await;
        sleep(MOMENT).await;
        assert_eq!(rig.buffer_bytes(), one_buffer);

        assert!(rig.node.stop().await);
        assert_eq!(rig.buffer_bytes(), 0);
        assert_eq!(rig.losses_after_start().await, 0);

        rig.alter(("write.caching", "false")).await;
        assert_eq!(rig.buffer_bytes(), 0);
        rig.cut_power(&[0]);
        assert_eq!(rig.losses_after_start().await, 0);
    });
}

#[test]
fn a_buffer_stays_until_the_sync_when_the_setting_goes() {
    alone(|rig| async move {
        rig.write_unsynced(&[0]).await;
        rig.alter(("write.caching", "false")).await;
        rig.kill_processes();
        assert_eq!(rig.losses_after_start().await, 0);
        rig.verify().await;
    });
}

#[test]
fn a_kill_of_all_nodes_loses_no_record() {
    for (replicas, acks) in [(3, Acks::All), (1, Acks::All), (3, Acks::Leader)] {
        in_a_cluster(replicas, move |rig| async move {
            rig.hang(&ALL);
            assert!(rig.is_acknowledged_early(acks).await);
            sleep(Duration::from_millis(10)).await;
            rig.kill_processes();
            rig.all_is_well(replicas.unsigned_abs().into()).await;
            assert_eq!(rig.sum_of(LOSSES), 0);
            assert!(rig.records(1_000).await.contains(&(2, 30)));
        });
    }
}

#[test]
fn replicas_make_up_for_one_power_failure_and_report_that_of_all() {
    in_a_cluster(3, |rig| async move {
        rig.write_unsynced(&ALL).await;
        rig.cut_power(&[0]);
        rig.kill_processes();
        rig.all_is_well(3).await;
        assert_eq!(rig.sum_of(LOSSES), 0);

        rig.write_unsynced(&ALL).await;
        rig.cut_power(&ALL);
        rig.start_all();
        rig.replicas_are_equal().await;
        assert_eq!(rig.sum_of(LOSSES), 3);
    });
}

#[test]
fn a_transaction_syncs_in_a_topic_that_caches_locally() {
    in_a_cluster(3, transaction);
}

#[test]
fn batches_of_the_other_mode_are_synced_before_local_ones_count() {
    in_a_cluster(3, |rig| async move {
        rig.alter(("min.insync.replicas", "2")).await;
        rig.alter(("write.caching", "true")).await;
        sleep(CHECKED).await;
        rig.write_unsynced(&ALL).await;
        rig.alter(("write.caching", "local")).await;
        rig.kill_processes();
        rig.start_all();
        sleep(Duration::from_mins(1)).await;
        assert_eq!(rig.sum_of(LOSSES), 3);
    });
}
