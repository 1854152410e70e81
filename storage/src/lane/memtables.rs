//! The memtables of a lane: the active one, those that wait for their flush, and those that readers
//! still use.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::Instant;

use crate::config::LaneConfig;
use crate::memtable::{MemBatch, Memtable, PackedBytes};
use crate::partition::Partition;
use crate::wal::WalPlace;
use crate::wal::buffer::FramedBatch;
use crate::wal::placement::Placement;

/// How much is freed between two yields, in batches and in bytes. This takes about 10 µs, plus the
/// time to free a block of log memory.
const DROPPED_AT_ONCE: usize = 1_024;
const DROPPED_BYTES_AT_ONCE: usize = 1 << 20;

/// A flushed memtable that nobody has read for so long may give its memory to the cache.
pub(super) const UNREAD: Duration = Duration::from_mins(1);

/// How far appends may be ahead of a flush that they wait for.
const HEAD_START_PERCENT: usize = 12;

/// The memtables of a lane.
///
/// A memtable is first active, then frozen, and kept after its flush. Invariants: each frozen
/// memtable ends in the WAL where the next one begins, and ids ascend from the oldest kept memtable
/// to the active one.
pub(super) struct Memtables {
    active: Memtable,
    /// Oldest first.
    frozen: VecDeque<Rc<Memtable>>,
    /// Flushed memtables that stay in memory for readers, oldest first. Each has the time of its
    /// flush or its last read.
    kept: VecDeque<(Rc<Memtable>, Cell<Instant>)>,
    /// An upper bound of their memory. Some of their partitions may be deleted.
    kept_bytes: usize,
    /// The packs of all memtables. They share the limit of the flushed ones.
    packed: PackedBytes,
    /// Batches to free. There may be millions of them, so a few are freed at a time, and other
    /// tasks run in between.
    unneeded: VecDeque<VecDeque<MemBatch>>,
    /// Whether to freeze the active memtable even if it is not full.
    freeze_wanted: bool,
    /// Whether appends wait for that, because the memtable ends with its WAL file.
    is_closed: bool,
    /// How much of the oldest frozen memtable is in tables, in percent.
    flushed_percent: usize,
}

impl Memtables {
    pub(super) fn new() -> Memtables {
        Memtables {
            active: Memtable::new(1),
            frozen: VecDeque::new(),
            kept: VecDeque::new(),
            kept_bytes: 0,
            packed: PackedBytes::default(),
            unneeded: VecDeque::new(),
            freeze_wanted: false,
            is_closed: false,
            flushed_percent: 0,
        }
    }

    /// The number of the active memtable.
    pub(super) fn active_id(&self) -> u64 {
        self.active.id
    }

    /// Where the batches of the active memtable are in the WAL.
    pub(super) fn placement(&self) -> &Placement {
        &self.active.placement
    }

    pub(super) fn placement_mut(&mut self) -> &mut Placement {
        &mut self.active.placement
    }

    /// The slots of the partitions with batches in the active memtable.
    pub(super) fn active_slots(&self) -> impl Iterator<Item = usize> {
        self.active.slots.iter().copied()
    }

    /// The memtables that wait for their flush, oldest first.
    pub(super) fn frozen(&self) -> impl ExactSizeIterator<Item = &Rc<Memtable>> {
        self.frozen.iter()
    }

    /// The memory of the batches that are not in tables yet.
    pub(super) fn unflushed_bytes(&self) -> usize {
        let frozen = self.frozen.iter().map(|frozen| frozen.held_bytes);
        self.active.held_bytes + frozen.sum::<usize>()
    }

    /// The memory of the flushed memtables, and of all packs.
    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes + self.packed.get()
    }

    /// The memory of the packs, and what the flushed memtables leave for them.
    pub(super) fn pack_memory(&self, config: &LaneConfig) -> (&PackedBytes, usize) {
        let bytes_max = config.memtables_kept_bytes.saturating_sub(self.kept_bytes);
        (&self.packed, bytes_max)
    }

    /// Counts the memory of batches that are then added with [`Memtables::push`].
    pub(super) fn hold(&mut self, bytes: usize) {
        self.active.held_bytes += bytes;
    }

    /// Remembers the time of the last commit.
    pub(super) fn note_time(&mut self, now_ms: i64) {
        self.active.note_time(now_ms);
    }

    /// Adds a batch of `partition` to the active memtable.
    pub(super) fn push(&mut self, partition: &mut Partition, batch: FramedBatch) {
        self.include(partition, batch.slot);
        partition.mem.push(self.active.id, batch);
    }

    /// Has the flush of the active memtable store the partition's log end.
    pub(super) fn include(&mut self, partition: &mut Partition, slot: usize) {
        let active = &mut self.active;
        let is_known = partition.memtable.replace(active.id) == Some(active.id);
        active.count_in(slot, is_known);
    }

    /// Whether appends must wait. `open_bytes` is the size of the open commit.
    pub(super) fn are_full(&self, open_bytes: usize, config: &LaneConfig) -> bool {
        let held = self.active.held_bytes + open_bytes;
        let frozen_full = self.frozen.len() >= config.memtables_frozen_max;
        // The active memtable may grow to twice its size, because it is only frozen between two
        // commits. If flushes are behind, it grows as they proceed. Then many appends wait briefly,
        // and none waits for a whole flush.
        let percent = if frozen_full {
            (self.flushed_percent + HEAD_START_PERCENT).min(100)
        } else {
            200
        };
        self.is_closed || held * 100 >= config.memtable_bytes * percent
    }

    /// Called while the oldest frozen memtable is flushed.
    pub(super) fn note_progress(&mut self, percent: usize) {
        self.flushed_percent = percent;
    }

    /// Lets appends wait until the active memtable is frozen.
    pub(super) fn close(&mut self) {
        (self.is_closed, self.freeze_wanted) = (true, true);
    }

    /// Has the floor of the WAL move to its end, even without batches. Returns `false` if a flush
    /// is due already.
    pub(super) fn force_flush(&mut self) -> bool {
        if !self.frozen.is_empty() || (self.freeze_wanted && self.active.held_bytes > 0) {
            return false;
        }
        self.active.held_bytes += 1;
        self.freeze_wanted = true;
        true
    }

    /// Whether the flush of the oldest frozen memtable may pause after `flushed_bytes`. It must
    /// stay a quarter faster than the appends, so that it ends before the next memtable is full.
    pub(super) fn flush_is_ahead(&self, flushed_bytes: usize, config: &LaneConfig) -> bool {
        let head_start = config.memtable_bytes / 8;
        self.frozen.len() == 1
            && !self.freeze_wanted
            && self.active.held_bytes + self.active.held_bytes / 4 < flushed_bytes + head_start
    }

    /// Freezes the active memtable as soon as possible, even if it is not full.
    pub(super) fn want_freeze(&mut self) {
        self.freeze_wanted = true;
    }

    #[cfg(test)]
    pub(super) fn is_freeze_wanted(&self) -> bool {
        self.freeze_wanted
    }

    /// Whether the active memtable should be frozen now. `wal_is_full` says that appends wait for
    /// WAL files.
    pub(super) fn freeze_is_due(
        &self,
        open_bytes: usize,
        wal_is_full: bool,
        config: &LaneConfig,
    ) -> bool {
        let held = self.active.held_bytes + open_bytes;
        let room = self.frozen.len() < config.memtables_frozen_max;
        let due = held >= config.memtable_bytes || wal_is_full || self.freeze_wanted;
        room && due && held > 0
    }

    /// Freezes the active memtable, and begins the next one. `wal_end` is the place in the WAL
    /// after its batches. Returns its number.
    pub(super) fn freeze(&mut self, wal_end: WalPlace) -> u64 {
        let next = Memtable::new(self.active.id + 1);
        let mut frozen = std::mem::replace(&mut self.active, next);
        frozen.wal_end = Some(wal_end);
        let id = frozen.id;
        self.frozen.push_back(Rc::new(frozen));
        (self.is_closed, self.freeze_wanted) = (false, false);
        id
    }

    /// The newest memtable whose batches are all before `floor`. 0 if there is none.
    pub(super) fn newest_before(&self, floor: WalPlace) -> u64 {
        let before = self.frozen.iter().take_while(|memtable| {
            let end = memtable.wal_end.expect("frozen memtables know their end");
            end.commit_id <= floor.commit_id
        });
        before.last().map_or(0, |memtable| memtable.id)
    }

    /// Called when the oldest frozen memtable is in tables. Keeps it for readers.
    pub(super) fn flushed(&mut self, floor: WalPlace, now: Instant) -> Rc<Memtable> {
        let memtable = self.frozen.pop_front().expect("a memtable was flushed");
        let end = memtable.wal_end.map(|end| end.commit_id);
        assert!(end == Some(floor.commit_id), "flushed another memtable");
        self.flushed_percent = 0;
        self.kept_bytes += memtable.held_bytes;
        self.kept.push_back((Rc::clone(&memtable), Cell::new(now)));
        memtable
    }

    /// Removes the oldest flushed memtable, if they are above their memory limit.
    pub(super) fn evict(&mut self, config: &LaneConfig) -> Option<Rc<Memtable>> {
        if self.kept.is_empty() || self.kept_bytes() <= config.memtables_kept_bytes {
            return None;
        }
        Some(self.take_oldest())
    }

    /// Removes the oldest flushed memtable, if nobody reads it. So a reader also keeps the newer
    /// ones, which it reads next.
    pub(super) fn take_unread(&mut self, now: Instant) -> Option<Rc<Memtable>> {
        let (_, read) = self.kept.front()?;
        (now.since(read.get()) >= UNREAD).then(|| self.take_oldest())
    }

    fn take_oldest(&mut self) -> Rc<Memtable> {
        let (oldest, _) = self.kept.pop_front().expect("something holds the memory");
        self.kept_bytes -= oldest.held_bytes;
        oldest
    }

    /// A reader is in this flushed memtable.
    pub(super) fn note_read(&self, id: u64, now: Instant) {
        let at = self.kept.partition_point(|(kept, _)| kept.id < id);
        if let Some((_, read)) = self.kept.get(at) {
            read.set(now);
        }
    }

    /// Frees these batches later, with [`Memtables::drop_some`].
    pub(super) fn drop_later(&mut self, batches: impl IntoIterator<Item = VecDeque<MemBatch>>) {
        self.unneeded.extend(batches);
    }

    /// Frees some of the unneeded batches. Returns whether there are more.
    pub(super) fn drop_some(&mut self) -> bool {
        let mut bytes = 0;
        for _ in 0..DROPPED_AT_ONCE {
            let Some(batches) = self.unneeded.front_mut() else {
                return false;
            };
            match batches.pop_front() {
                Some(batch) => bytes += batch.bytes.len(),
                None => drop(self.unneeded.pop_front()),
            }
            if bytes >= DROPPED_BYTES_AT_ONCE {
                break;
            }
        }
        !self.unneeded.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_pauses_only_while_it_is_a_quarter_faster_than_the_appends() {
        let config = LaneConfig {
            memtable_bytes: 64 << 20,
            ..LaneConfig::default()
        };
        // Frozen memtables, MiB flushed and appended since, and whether the flush may pause.
        for (frozen, flushed, appended, expected) in [
            (1, 0, 6, true),
            (1, 0, 7, false),
            (1, 40, 38, true),
            (1, 40, 39, false),
            (2, 40, 0, false),
        ] {
            let mut memtables = Memtables::new();
            memtables.frozen = (0..frozen).map(|id| Rc::new(Memtable::new(id))).collect();
            memtables.hold(appended << 20);
            let is_ahead = |all: &Memtables| all.flush_is_ahead(flushed << 20, &config);
            assert_eq!(is_ahead(&memtables), expected, "{flushed} {appended}");
            memtables.want_freeze();
            assert!(!is_ahead(&memtables));
        }
    }
}
