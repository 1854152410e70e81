//! Reports the space of the disks that have a core's lanes.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::Ask;
use crate::Messenger;
use crate::Shard;

/// Asks for that.
#[derive(Debug, Clone, Copy)]
pub struct DiskRooms;

/// The space of one disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskRoom {
    /// Bytes that the file system has free.
    pub free_bytes: u64,
    /// Bytes that must stay free.
    pub min_free_bytes: u64,
    /// Bytes that its lanes need besides their records: for further logs, and for a merge.
    pub working_bytes: u64,
    /// Bytes that rewrites would free.
    pub dead_bytes: u64,
}

impl Ask for DiskRooms {
    /// For each lane, the position of its disk, and what the lane knows of it.
    type Answer = Vec<(usize, DiskRoom)>;

    async fn run(self, shard: Rc<Shard>) -> Vec<(usize, DiskRoom)> {
        let lanes = shard.lanes.working();
        lanes.map(|(_, lane)| shard.space.room(lane)).collect()
    }
}

/// The space of each working disk of this node that has lanes.
pub async fn disk_rooms(messenger: &Messenger) -> BTreeMap<usize, DiskRoom> {
    let mut disks: BTreeMap<usize, DiskRoom> = BTreeMap::new();
    // A core that has stopped has no lanes.
    let lanes = messenger
        .ask_all(&DiskRooms)
        .await
        .into_iter()
        .flatten()
        .flatten();
    for (disk, room) in lanes {
        let all = disks.entry(disk).or_default();
        let dead_bytes = all.dead_bytes + room.dead_bytes;
        let working_bytes = all.working_bytes + room.working_bytes;
        *all = DiskRoom {
            working_bytes,
            dead_bytes,
            ..room
        };
    }
    disks
}
