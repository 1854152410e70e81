//! Tests what a slow commit names as its suspect.

use std::sync::Arc;
use std::time::Duration;

use streambus_shards::disk::DiskActivity;
use streambus_shards::sim::{self, DiskFaults, Simulation};
use streambus_shards::sleep;

use super::adopting::until;
use super::*;
use crate::observer::SlowCommit;

/// Commits a batch, and returns how that was judged.
async fn judged(lane: &Lane, owner: &Owner, bytes: usize) -> Option<SlowCommit> {
    let end = append(lane, key(0), &batch(1, 5, &vec![7; bytes])).await;
    durable(lane, key(0), end).await;
    owner.last_commit.get().unwrap().slow
}

async fn on_a_slow_disk(disk: DiskFaults) {
    let config = LaneConfig {
        wal_file_bytes: 4 << 20,
        memtable_bytes: 4 << 20,
        ..small()
    };
    let device = Arc::clone(&config.device);
    let neighbour = LaneConfig { device, ..small() };
    let (lane, owner, _) = started(Path::new("/data/lane"), config).await;
    let (other, ..) = started(Path::new("/data/other"), neighbour).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(judged(&lane, &owner, 100).await, None);
    disk.slow("/data", 10_000);
    assert_eq!(judged(&lane, &owner, 100).await, Some(SlowCommit::Alone));
    assert_eq!(
        judged(&lane, &owner, 1 << 20).await,
        Some(SlowCommit::Large)
    );

    append(&other, key(1), &batch(1, 5, &vec![7; 70_000])).await;
    until(|| other.ends(key(1)).unwrap().durable_end.0 == 1).await;
    let flush = SlowCommit::Beside(DiskActivity::Flush);
    assert_eq!(judged(&lane, &owner, 100).await, Some(flush));
    disk.slow("/data", 1);
    until(|| other.stats().flushes == 1).await;

    other.drop_partition(key(1)).await.unwrap();
    disk.slow("/data", 10_000);
    let deletion = SlowCommit::Beside(DiskActivity::Deletion);
    assert_eq!(judged(&lane, &owner, 100).await, Some(deletion));
    sleep(Duration::from_mins(10)).await;
    assert_eq!(judged(&lane, &owner, 100).await, Some(SlowCommit::Alone));
}

#[test]
fn a_slow_commit_names_what_any_lane_of_its_device_did() {
    let report = sim::run(Simulation::new(1), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        let disk = world.disk(host);
        disk.create_dir_all("/data");
        world.boot(host);
        world.spawn_on(host, on_a_slow_disk(disk)).await;
    });
    assert_eq!(report.result, Ok(()));
}
