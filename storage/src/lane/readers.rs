//! Where the cold reads of a lane have ended. That shows how many readers share the cache, and
//! where in a stride each one goes on.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::Instant;

/// The most ends that are remembered. They take about 2 MiB.
const ENDS_MAX: usize = 16_384;
/// A reader that pauses for longer counts as a new one.
const REMEMBERED: Duration = Duration::from_mins(1);
/// A lone read this soon after a shared one probably belongs to the same consumer.
const SHARING_LASTS: Duration = Duration::from_secs(10);

/// A table, and the position of a batch in it.
pub(super) type TablePlace = (u64, u64);

/// An adopted table, and a position in its file.
#[derive(Debug, Clone, Copy)]
pub(super) struct FilePlace {
    pub(super) table: u64,
    pub(super) position: u64,
}

#[derive(Default)]
pub(super) struct ColdReaders {
    /// Each end, and whether no read has gone on from there. Other readers may still get there.
    ends: BTreeMap<(PartitionKey, Offset), (TablePlace, bool)>,
    /// The same, oldest first.
    order: VecDeque<(Instant, PartitionKey, Offset)>,
    count: usize,
    /// The ends among short runs from which a reader is expected to go on.
    file_places: BTreeMap<(PartitionKey, Offset), FilePlace>,
    last_shared: Option<Instant>,
    /// The size of each batch that was read and then did not fit its answer. A fetch of many
    /// partitions with large batches would read them all again for each one that it returns.
    too_large: BTreeMap<(PartitionKey, Offset), u64>,
}

impl ColdReaders {
    /// How many readers are expected to go on.
    pub(super) fn count(&mut self, now: Instant) -> usize {
        while let Some(&(at, key, next)) = self.order.front()
            && (self.order.len() > ENDS_MAX || now.since(at) > REMEMBERED)
        {
            self.order.pop_front();
            self.file_places.remove(&(key, next));
            let ended = self.ends.remove(&(key, next));
            self.count -= usize::from(ended.is_some_and(|(_, is_last)| is_last));
        }
        self.count
    }

    /// Where a read has ended that had all batches before `next`.
    pub(super) fn place(&self, key: PartitionKey, next: Offset) -> Option<TablePlace> {
        self.ends.get(&(key, next)).map(|(place, _)| *place)
    }

    /// The readers that wait among short runs, by partition and next offset.
    pub(super) fn file_places(&self) -> &BTreeMap<(PartitionKey, Offset), FilePlace> {
        &self.file_places
    }

    /// Counts a read that `is_shared` or not. Returns whether this one or a recent one was.
    pub(super) fn is_amid_sharing(&mut self, is_shared: bool, now: Instant) -> bool {
        self.last_shared = is_shared.then_some(now).or(self.last_shared);
        self.last_shared
            .is_some_and(|last| now.since(last) < SHARING_LASTS)
    }

    /// Adds the place in its file to an end.
    pub(super) fn note_file_place(&mut self, key: PartitionKey, next: Offset, place: FilePlace) {
        if self.ends.contains_key(&(key, next)) {
            self.file_places.insert((key, next), place);
        }
    }

    /// Whether the batch at `offset` is known to have more than `bytes`.
    pub(super) fn exceeds(&self, key: PartitionKey, offset: Offset, bytes: u64) -> bool {
        let known = self.too_large.get(&(key, offset));
        known.is_some_and(|size| *size > bytes)
    }

    pub(super) fn note_too_large(&mut self, key: PartitionKey, offset: Offset, bytes: u64) {
        if self.too_large.len() >= ENDS_MAX {
            self.too_large.pop_first();
        }
        self.too_large.insert((key, offset), bytes);
    }

    /// Counts a read of these offsets. Returns whether it began where an earlier one ended.
    pub(super) fn note(
        &mut self,
        (key, from, next): (PartitionKey, Offset, Offset),
        place: TablePlace,
        now: Instant,
    ) -> bool {
        self.too_large.remove(&(key, from));
        self.file_places.remove(&(key, from));
        match self.ends.entry((key, next)) {
            Entry::Occupied(known) => known.into_mut().0 = place,
            Entry::Vacant(new) => {
                new.insert((place, true));
                self.order.push_back((now, key, next));
                self.count += 1;
            }
        }
        let Some((_, is_last)) = self.ends.get_mut(&(key, from)) else {
            return false;
        };
        self.count -= usize::from(std::mem::take(is_last));
        true
    }
}
