//! What a core does when a disk fails.
//!
//! No core writes to the disk again. The disk's replicas go offline, and their files stay as they
//! are. Core 0 then informs the controller: see `node::disk_watch`.

use std::rc::Rc;

use streambus_planted as planted;
use streambus_shards::spawn;
use streambus_storage::StorageError;

use super::Shard;
use super::asks::{CONTROLLER_CORE, LookAtDisks};

/// Handles a failed write of a lane: takes its disk offline. If that is the node's first disk,
/// the node stops instead.
pub(super) fn lane_failed(shard: &Rc<Shard>, lane: u16, error: &StorageError) {
    let lane = shard.lanes.get(lane);
    let disk = lane.map_or(0, |lane| shard.space.position_of(lane));
    if disk == 0 {
        shard.lifecycle.fail(error.to_string());
        return shard.wake_writers();
    }
    take_offline(shard, disk);
    let shard = Rc::clone(shard);
    spawn(async move {
        let stop = vec![disk];
        // The ask fails only while the node stops, and then there is nothing to report.
        let _ = shard
            .messenger
            .ask(CONTROLLER_CORE, LookAtDisks { stop })
            .await;
    })
    .detach();
}

/// Stops using a disk on this core. `disk` is its position among the node's data directories.
pub(super) fn take_offline(shard: &Shard, disk: usize) {
    if !shard.space.note_failure(disk) {
        return;
    }
    let lanes = shard.lanes.working();
    let lanes_on_disk = lanes.filter(|(_, lane)| shard.space.position_of(lane) == disk);
    for (number, lane) in lanes_on_disk.collect::<Vec<_>>() {
        if !planted::on("use-a-failed-disk") || lane.has_stopped() {
            lane.stop_writing();
            shard.lanes.note_failure(number);
        }
    }
    shard.hosting.leave_failed_lanes();
    shard.lifecycle.cluster_changed();
}
