//! The disks of a node that has several, and what follows if one of them fails.
//!
//! A node reports a failure only after all its cores have stopped using the disk. So other replicas
//! may lead at once, without waiting for a lease. A failed disk stays so until the node restarts.

use std::ops::RangeInclusive;
use std::path::Path;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::partition::PartitionKey;
use streambus_settings::cluster::CORDONED;

use super::core_moves;
use crate::{
    Change, ConfigScope, Decide, Image, NodeAvailability, NodeFile, NodeId, PartitionPlace, Record,
    Refusal, places, successors,
};

/// The maximum number of disks of a node, and of its lanes.
const DISKS_MAX: usize = 256;
/// Linux takes no longer path.
const PATH_BYTES_MAX: usize = 4_096;

/// The data directories of a node, as it has last reported them.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NodeDisks {
    /// The node's broker epoch at the time of the report.
    pub broker_epoch: u64,
    /// The disks. The first one holds the metadata log.
    pub disks: Vec<ReportedDisk>,
    /// For each lane, the position of its disk in `disks`.
    pub lanes: Vec<u8>,
}

/// One data directory.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportedDisk {
    /// The directory, as the node's settings name it.
    pub path: String,
    /// How well the disk works.
    pub state: DiskState,
}

/// How well a disk works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum DiskState {
    /// The disk takes all work.
    Sound,
    /// The disk is much slower than another disk of its node.
    Slow,
    /// The disk has no space for records, or had none a short time ago.
    Full,
    /// The disk has failed, and its lanes are offline.
    Failed,
}

impl DiskState {
    /// The word that users see.
    pub fn as_str(self) -> &'static str {
        match self {
            DiskState::Sound => "online",
            DiskState::Slow => "slow",
            DiskState::Full => "full",
            DiskState::Failed => "failed",
        }
    }

    /// How much work the replicas on such a disk should get.
    pub fn availability(self) -> NodeAvailability {
        match self {
            DiskState::Sound => NodeAvailability::Full,
            DiskState::Slow | DiskState::Full => NodeAvailability::SlowDisk,
            DiskState::Failed => NodeAvailability::OutOfService,
        }
    }
}

impl Record for NodeDisks {
    type Key = NodeId;

    fn of_node(node: NodeId) -> Option<RangeInclusive<NodeId>> {
        Some(node..=node)
    }
}

impl NodeDisks {
    /// The disk of a lane.
    pub fn of_lane(&self, lane: u16) -> Option<&ReportedDisk> {
        self.disks
            .get(usize::from(*self.lanes.get(usize::from(lane))?))
    }

    /// The position of a directory.
    pub fn position(&self, path: &str) -> Option<usize> {
        let mut disks = self.disks.iter();
        disks.position(|disk| Path::new(&disk.path) == Path::new(path))
    }

    /// The lanes on the disk at this position.
    pub fn lanes_on(&self, disk: usize) -> impl Iterator<Item = u16> {
        let lanes = (0_u16..).zip(&self.lanes);
        lanes.filter_map(move |(lane, at)| (usize::from(*at) == disk).then_some(lane))
    }

    fn has_failed(&self, lane: u16) -> bool {
        self.of_lane(lane)
            .is_some_and(|disk| disk.state == DiskState::Failed)
    }

    fn is_valid(&self) -> bool {
        let mut lanes = self.lanes.iter();
        (1..=DISKS_MAX).contains(&self.disks.len())
            && self.lanes.len() <= DISKS_MAX
            && lanes.all(|disk| usize::from(*disk) < self.disks.len())
            && self.disks.iter().all(|it| it.path.len() <= PATH_BYTES_MAX)
    }
}

impl Image {
    /// The disks of a node, if it has several.
    pub fn disks(&self, node: NodeId) -> Option<&NodeDisks> {
        self.table::<NodeDisks>().get(&node)
    }

    /// The state of a lane's disk. Always `Sound` on a node with one disk, where
    /// [`Image::availability`] reflects the disk.
    pub fn lane_state(&self, node: NodeId, lane: u16) -> DiskState {
        let disk = self.disks(node).and_then(|disks| disks.of_lane(lane));
        disk.map_or(DiskState::Sound, |disk| disk.state)
    }

    /// Whether an operator wants no new replicas in a directory (KIP-1066).
    pub fn is_cordoned(&self, node: NodeId, path: &str) -> bool {
        let configs = self.broker_configs(ConfigScope::Node(node));
        let list = configs.and_then(|configs| configs.get(CORDONED));
        let mut names = list.iter().flat_map(|list| list.split(',').map(str::trim));
        names.any(|name| name == "*" || Path::new(name) == Path::new(path))
    }

    /// How fit a lane is for a new replica, whatever the state of its node.
    pub fn lane_fitness(&self, node: NodeId, lane: u16) -> NodeAvailability {
        match self.disks(node).and_then(|disks| disks.of_lane(lane)) {
            None => NodeAvailability::Full,
            Some(disk) if self.is_cordoned(node, &disk.path) => {
                NodeAvailability::Maintenance.max(disk.state.availability())
            }
            Some(disk) => disk.state.availability(),
        }
    }

    /// Checks that a client may put a replica on a lane.
    pub(crate) fn check_lane(&self, node: NodeId, lane: u16) -> Result<(), Refusal> {
        let Some(disk) = self.disks(node).and_then(|disks| disks.of_lane(lane)) else {
            return Ok(());
        };
        let why = match disk.state {
            DiskState::Failed => "has failed",
            _ if self.is_cordoned(node, &disk.path) => "is cordoned",
            _ => return Ok(()),
        };
        let message = format!(
            "the replica would be in {} of node {}, which {why}; choose another broker or directory",
            disk.path, node.0
        );
        Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message))
    }
}

/// Checks the directories that an operator wants to cordon.
pub(crate) fn check_cordoned(image: &Image, node: NodeId, list: &str) -> Result<(), Refusal> {
    let names = list.split(',').map(str::trim);
    for name in names.filter(|name| !name.is_empty()) {
        let why = match image.disks(node) {
            None => "has reported no further data directory; if it has only one, put it into maintenance instead".to_owned(),
            Some(disks) if name == "*" || disks.position(name).is_some() => continue,
            Some(_) => format!("has no directory {name:.200}; `streambus disk list` shows them"),
        };
        let message = format!("{CORDONED}: node {} {why}", node.0);
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// A node reports its disks: before its first heartbeat, and after each change.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportDisks {
    /// The node.
    pub node: NodeId,
    /// The node's disks.
    pub disks: NodeDisks,
}

impl Decide for ReportDisks {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let node = self.node;
        let mut disks = self.disks.clone();
        if !disks.is_valid() {
            let message = format!("node {} has more than {DISKS_MAX} disks or lanes", node.0);
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let registered = image.registration(node).map(|it| it.broker_epoch);
        if registered != Some(disks.broker_epoch) {
            // The node has restarted since, and will report again.
            return Ok(Vec::new());
        }
        let before = image.disks(node);
        let same_start = before.filter(|before| before.broker_epoch == disks.broker_epoch);
        let earlier = same_start.iter().flat_map(|before| &before.disks);
        // An older report may arrive late, and must not bring a failed disk back.
        for (disk, earlier) in disks.disks.iter_mut().zip(earlier) {
            if earlier.state == DiskState::Failed {
                disk.state = DiskState::Failed;
            }
        }
        if before == Some(&disks) {
            return Ok(Vec::new());
        }
        let mut changes = vec![Change::put(node, disks.clone())];
        for (topic, index, place) in places::all(image) {
            let topic = topic.id;
            let has_failed = |lane| disks.has_failed(lane);
            let key = PartitionKey { topic, index };
            changes.extend(without_failed(image, key, place, node, has_failed));
        }
        Ok(successors::spread_leaders(image, changes))
    }
}

/// Takes the replica on a failed lane out of the ISR, and ends a move from or to such a lane. The
/// last complete replica stays, and its partition waits for the disk.
fn without_failed(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
    node: NodeId,
    has_failed: impl Fn(u16) -> bool,
) -> Vec<Change> {
    let is_lost = place.lane_on(node).is_some_and(&has_failed);
    let mut next = None;
    if is_lost {
        next = place.without_lost_replica(node, image);
    }
    if planted::on("keep-a-failed-disk-in-sync") {
        next = None;
    }
    let mut ended_move = None;
    if let Some((to, _)) = image.core_move(key, node)
        && (is_lost || has_failed(to))
    {
        let next = next.get_or_insert_with(|| place.in_next_partition_epoch());
        ended_move = core_moves::cancel_move(image, key, node, next);
    }
    let changed = next.map(|place| Change::partition_changed(key, place));
    changed.into_iter().chain(ended_move).collect()
}

#[cfg(test)]
mod tests;
