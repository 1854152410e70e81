//! What a core does when a disk fails.
//!
//! Nothing is written to the disk again, by any core. Its replicas are no longer hosted, and their
//! files stay as they are. Core 0 then tells the controller: see `node::disk_watch`.

use std::rc::Rc;

use streambus_metadata::FOURTH_VERSION;
use streambus_planted as planted;
use streambus_shards::spawn;
use streambus_storage::StorageError;

use super::Shard;
use super::asks::{CONTROLLER_CORE, LookAtDisks};

/// A write of a lane has failed. The node stops if it can't go on without that disk.
pub(super) fn lane_failed(shard: &Rc<Shard>, lane: u16, error: &StorageError) {
    let lane = shard.lanes.get(lane);
    let disk = lane.map_or(0, |lane| shard.space.position_of(lane));
    if disk == 0 || shard.image(|image| image.version()) < FOURTH_VERSION {
        shard.lifecycle.fail(error.to_string());
        return shard.wake_writers();
    }
    take_offline(shard, disk);
    let shard = Rc::clone(shard);
    spawn(async move {
        let stop = vec![disk];
        // A node that stops has nothing to report.
        let _ = shard
            .messenger
            .ask(CONTROLLER_CORE, LookAtDisks { stop })
            .await;
    })
    .detach();
}

/// Stops using the disk at this position among the node's directories.
pub(super) fn take_offline(shard: &Shard, disk: usize) {
    if !shard.space.note_failure(disk) {
        return;
    }
    let lanes = shard.lanes.working();
    let own = lanes.filter(|(_, lane)| shard.space.position_of(lane) == disk);
    for (number, lane) in own.collect::<Vec<_>>() {
        if !planted::on("use-a-failed-disk") || lane.has_stopped() {
            lane.stop_writing();
            shard.lanes.note_failure(number);
        }
    }
    shard.hosting.leave_failed_lanes();
    shard.lifecycle.cluster_changed();
}
