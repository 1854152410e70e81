//! Reports the space of the disks that have a core's lanes.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::Ask;
use crate::Messenger;
use crate::Shard;

/// Asks for the space of the disk of each of a core's lanes.
#[derive(Debug, Clone, Copy)]
pub struct DiskRooms;

/// The space of one disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskRoom {
    /// Bytes that the file system has free.
    pub free_bytes: u64,
    /// Bytes that must stay free.
    pub min_free_bytes: u64,
    /// Bytes that the disk's lanes need besides their records: for further log files and a merge.
    pub working_bytes: u64,
    /// Bytes of deleted records, which rewriting their tables would free.
    pub dead_bytes: u64,
}

impl Ask for DiskRooms {
    /// For each lane: the position of its disk, and the space as the lane sees it.
    type Answer = Vec<(usize, DiskRoom)>;

    async fn run(self, shard: Rc<Shard>) -> Vec<(usize, DiskRoom)> {
        let lanes = shard.lanes.working();
        lanes.map(|(_, lane)| shard.space.room(lane)).collect()
    }
}

/// The space of each working disk of this node that has lanes.
pub async fn disk_rooms(messenger: &Messenger) -> BTreeMap<usize, DiskRoom> {
    let mut disks: BTreeMap<usize, DiskRoom> = BTreeMap::new();
    let answers = messenger.ask_all(&DiskRooms).await;
    // A core that has stopped has no lanes.
    let of_cores = answers.into_iter().filter_map(Result::ok);
    for (disk, room) in of_cores.flatten() {
        // Each lane reports the free space of the whole disk, but only its own needs.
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
