//! The second log of a replica that recopies: see [`streambus_rules::partition::life`].
//!
//! A replica that must copy records again writes them to a second log first. That log is in the
//! replica's lane, under a key that no partition has. The first log stays the replica meanwhile, so
//! it can win an election. These steps survive a crash:
//!
//! 1. The follower appends its leader's batches to the second log. A restart discards that log.
//! 2. Once the second log has each committed record, an empty third log, the **seal**, is written.
//!    The seal's key and log start name the truncation. From here on, a restart repeats step 3.
//! 3. The first log is truncated, and gets the batches of the second.
//! 4. The seal is dropped, and then the second log.
//!
//! Lanes have such keys from cluster version 6 on.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_rules::partition::life::{FetchStep, ReplicaState, Truncation};
use streambus_shards::spawn;
use streambus_storage::{Lane, StorageError};
use streambus_telemetry::{PartitionProblem, PartitionTrouble};

use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::parts::BaseParts;
use crate::upkeep::Space;

/// The bits of a key's index that hold the partition number. The next two bits hold a [`SideLog`].
const INDEX_BITS: u32 = 28;

/// A log in a lane that belongs to a partition, and is not its replica.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SideLog {
    Second = 1,
    /// The seal of [`Truncation::To`].
    SealOfEnd = 2,
    /// The seal of [`Truncation::Fully`].
    SealOfAll = 3,
}

impl SideLog {
    /// The key of this log of a partition.
    pub(crate) fn of(self, key: PartitionKey) -> PartitionKey {
        assert!(key.index >> INDEX_BITS == 0, "{key} is no partition");
        let index = key.index | (self as i32) << INDEX_BITS;
        PartitionKey { index, ..key }
    }

    /// The partition that a side log belongs to. `None` if the key is not that of a side log.
    pub(crate) fn owner(key: PartitionKey) -> Option<PartitionKey> {
        let index = key.index & ((1 << INDEX_BITS) - 1);
        (index != key.index).then_some(PartitionKey { index, ..key })
    }
}

/// The truncation that a partition's seal names. `None` if the partition has no sealed second log.
pub(crate) fn sealed(lane: &Lane, key: PartitionKey) -> Option<Truncation> {
    let offset = |seal: SideLog| lane.ends(seal.of(key)).map(|ends| ends.start);
    let of_end = offset(SideLog::SealOfEnd).map(Truncation::To);
    of_end.or_else(|| offset(SideLog::SealOfAll).map(Truncation::Fully))
}

/// The start and end of the records that a lane has of a partition. A sealed second log counts as
/// if it had already replaced the truncated records. `None` for the key of a side log.
pub fn held_ends(lane: &Lane, key: PartitionKey) -> Option<LogEnds> {
    let first = lane.ends(key).filter(|_| SideLog::owner(key).is_none())?;
    let second = sealed(lane, key).zip(lane.ends(SideLog::Second.of(key)));
    let (start, rest) = match second {
        Some((Truncation::To(_), second)) => (first.start, second),
        Some((Truncation::Fully(start), second)) => (start, second),
        None => (first.start, first),
    };
    Some(LogEnds { start, ..rest })
}

/// Seals the second log. The lane writes in order, so its batches are then durable too.
pub(super) async fn seal(
    lane: &Lane,
    key: PartitionKey,
    truncation: Truncation,
) -> Result<(), StorageError> {
    let seal = match truncation {
        Truncation::To(_) => SideLog::SealOfEnd,
        Truncation::Fully(_) => SideLog::SealOfAll,
    };
    let sealing = lane.reset_to(seal.of(key), truncation.offset());
    sealing.await.map(drop)
}

/// Drops the seal and the second log of a partition, durably.
pub(crate) async fn drop_side_logs(lane: &Lane, key: PartitionKey) -> Result<(), StorageError> {
    for log in [SideLog::SealOfEnd, SideLog::SealOfAll, SideLog::Second] {
        lane.drop_partition(log.of(key)).await?;
    }
    Ok(())
}

/// Makes room for the second logs of one core, and discards those that were not finished.
pub(crate) struct SecondLogs {
    /// The replicas that wait for free space, with the bytes that each needs.
    waiting: RefCell<BTreeMap<PartitionKey, u64>>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lanes: Rc<Lanes>,
    space: Rc<Space>,
}

impl SecondLogs {
    pub(crate) fn new(base: &BaseParts) -> SecondLogs {
        SecondLogs {
            waiting: RefCell::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lanes: Rc::clone(&base.lanes),
            space: Rc::clone(&base.space),
        }
    }

    /// Drops a partition's second log from lane `number` in the background, unless it is sealed.
    /// Returns `true` only if no second log is left there, so that a new one can begin at once.
    pub(crate) fn discard(&self, key: PartitionKey, number: u16) -> bool {
        let second = SideLog::Second.of(key);
        let Some(lane) = self.lanes.get(number).cloned() else {
            return false;
        };
        if self.lanes.is_dropping(second, number) || sealed(&lane, key).is_some() {
            return false;
        }
        if lane.ends(second).is_none() {
            return true;
        }
        let lanes = Rc::clone(&self.lanes);
        lanes.begin_dropping(second, number);
        spawn(async move {
            // The drop fails only if the lane has stopped. The next start then discards the log.
            if lane.drop_partition(second).await.is_ok() {
                lanes.dropped(second, number);
            }
        })
        .detach();
        false
    }

    /// Whether the disk has room for `bytes`, and for as much as an earlier attempt needed.
    /// If not, the replica is recorded as waiting, and appears in the health report.
    pub(super) fn has_room(&self, hosted: &HostedPartition, key: PartitionKey, bytes: u64) -> bool {
        let mut waiting = self.waiting.borrow_mut();
        let needed = waiting.remove(&key).unwrap_or(0).max(bytes);
        let (_, room) = self.space.room(hosted.lane());
        let has_room = room.free_bytes >= room.min_free_bytes.saturating_add(needed);
        if !has_room {
            waiting.insert(key, needed);
        }
        has_room
    }

    /// Records that a recopy has run out of space. The next attempt waits for this many free bytes.
    pub(super) fn await_room(&self, key: PartitionKey, bytes: u64) {
        self.waiting.borrow_mut().insert(key, bytes);
    }

    /// Whether a replica waits for free space.
    pub(super) fn is_waiting(&self, key: PartitionKey) -> bool {
        self.waiting.borrow().contains_key(&key)
    }

    /// The replicas that wait for free space, for the health report.
    pub(crate) fn trouble(&self) -> Option<PartitionTrouble> {
        let mut waiting = self.waiting.borrow_mut();
        waiting.retain(|key, _| {
            let state = self.partitions.get(*key).map(|hosted| hosted.life.state());
            matches!(state, Some(ReplicaState::Follower(step)) if step != FetchStep::Fetching)
        });
        let (key, bytes) = waiting.first_key_value()?;
        let directory = self.space.directory_of(self.partitions.get(*key)?.lane());
        let name = self.image.name_of(*key);
        Some(PartitionTrouble {
            kind: PartitionProblem::NoRoomToRecopy,
            count: waiting.len(),
            example: format!("{name}, which needs {bytes} free bytes in {directory}"),
        })
    }
}

/// Estimates the bytes that a truncation removes. A second log needs about as many.
pub(super) fn removed_bytes(lane: &Lane, key: PartitionKey, truncation: Truncation) -> u64 {
    let from = match truncation {
        Truncation::To(offset) => offset,
        Truncation::Fully(_) => Offset(0),
    };
    let ends = lane.ends(key).unwrap_or_default();
    let offsets_from = |from: Offset| u128::from(ends.end.0.abs_diff(from.0));
    let removed = offsets_from(from.clamp(ends.start, ends.end));
    let bytes = u128::from(lane.size_bytes(key).unwrap_or(0)) * removed;
    let bytes = bytes.checked_div(offsets_from(ends.start)).unwrap_or(0);
    u64::try_from(bytes).expect("a share of the size")
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    #[test]
    fn the_keys_of_side_logs_are_a_stored_format() {
        let topic = TopicId([1; 16]);
        let key = PartitionKey { topic, index: 5 };
        assert_eq!(SideLog::owner(key), None);
        for (log, index) in [
            (SideLog::Second, 0x1000_0005),
            (SideLog::SealOfEnd, 0x2000_0005),
            (SideLog::SealOfAll, 0x3000_0005),
        ] {
            assert_eq!(log.of(key), PartitionKey { topic, index });
            assert_eq!(SideLog::owner(log.of(key)), Some(key));
        }
    }
}
