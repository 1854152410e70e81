//! Replaces adjacent ranges of a partition with a new table.
//!
//! The manifest names the new table and the parts that it replaces, so after a crash either the old
//! ranges or the new one are valid. Replaced parts are unneeded. A table is deleted when all its
//! parts are.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;

use super::Lane;
use super::state::State;
use super::tables::LiveTable;
use crate::error::StorageError;
use crate::manifest::{Manifest, TableEntry};
use crate::partition::{ReleasedData, TableRange};
use crate::table::writer::WrittenTable;

/// The ranges that a new table replaces.
pub(super) struct Replacement<'a> {
    pub(super) key: PartitionKey,
    /// Identifies the partition, if it is dropped and created again.
    pub(super) created_sequence: u64,
    /// Adjacent ranges, oldest first. The log start may have moved past some of them.
    pub(super) ranges: &'a [TableRange],
    /// The number of merges to store for the new table.
    pub(super) merges: u32,
    /// The offset up to which the partition is compacted after this.
    pub(super) settled: Option<Offset>,
    /// Whether the new table lacks some batches of the ranges. Then they must not be read from
    /// memory either.
    pub(super) drops_batches: bool,
}

impl Lane {
    /// Whether the partition still exists, and was not created again.
    pub(super) fn is_same(&self, key: PartitionKey, created_sequence: u64) -> bool {
        let state = self.state.borrow();
        let partition = state.partition(key);
        partition.is_some_and(|known| known.created_sequence == created_sequence)
    }

    /// Replaces the manifest. From then on the partition uses the new table.
    pub(super) async fn publish_replacement(
        &self,
        replacement: &Replacement<'_>,
        id: u64,
        written: &WrittenTable,
    ) -> Result<(), StorageError> {
        let (entry, manifest) = {
            let mut state = self.state.borrow_mut();
            for (table, _) in replacement.parts() {
                state.tables.touch(table);
            }
            let entry = state.replacing_entry(replacement, id, written);
            let mut manifest = state.manifest(state.wal.floor(), std::slice::from_ref(&entry));
            replacement.note_in(&mut manifest);
            (entry, manifest)
        };
        if let Err(error) = self.write_manifest(&manifest).await {
            self.abandon_after(&error, &[id]).await;
            return Err(error);
        }
        let named = self.name_tables(std::slice::from_ref(&entry), None).await?;
        let mut state = self.state.borrow_mut();
        for table in named {
            let live = LiveTable::new(table, entry.sequence_end, entry.merges);
            state.install_replacement(replacement, live);
        }
        Ok(())
    }
}

impl Replacement<'_> {
    /// The replaced parts: each table with the number of the part.
    fn parts(&self) -> impl Iterator<Item = (u64, u32)> {
        self.ranges.iter().map(|range| {
            let part = u32::try_from(range.part).expect("fewer than 2^32 parts");
            (range.table.id(), part)
        })
    }

    fn picks(&self, range: &TableRange) -> bool {
        let is_it = |old: &TableRange| old.table.id() == range.table.id() && old.part == range.part;
        self.ranges.iter().any(is_it)
    }

    fn note_in(&self, manifest: &mut Manifest) {
        let parts: BTreeMap<u64, u32> = self.parts().collect();
        for table in &mut manifest.tables {
            table.replaced_parts.extend(parts.get(&table.id));
        }
        for partition in &mut manifest.partitions {
            if let Some(settled) = self.settled.filter(|_| partition.key == self.key) {
                partition.cleaned_end = partition.cleaned_end.max(settled);
            }
        }
    }
}

impl State {
    fn replacing_entry(
        &self,
        replacement: &Replacement<'_>,
        id: u64,
        written: &WrittenTable,
    ) -> TableEntry {
        let ranges = replacement.ranges.iter();
        let live = |range: &TableRange| self.tables.get(range.table.id());
        let ends = ranges
            .clone()
            .filter_map(live)
            .map(|live| live.sequence_end);
        let times = ranges.map(|range| range.table.written_ms());
        TableEntry {
            id,
            file_bytes: written.file_bytes,
            // If none of them exists any more, the log start has moved past them, and any value
            // works.
            sequence_end: ends.max().unwrap_or(self.wal.floor().sequence),
            merges: replacement.merges,
            replaced_parts: Vec::new(),
            clipped_parts: self.clips_of(&written.parts, |range| replacement.picks(range)),
            written_ms: times.max(),
        }
    }

    fn install_replacement(&mut self, replacement: &Replacement<'_>, mut live: LiveTable) {
        for (id, part) in replacement.parts() {
            self.tables.note_replaced(id, part);
        }
        let table = Rc::clone(&live.table);
        let partition = self.partition_mut(replacement.key);
        let same = partition.filter(|known| known.created_sequence == replacement.created_sequence);
        let picked = |range: &TableRange| replacement.picks(range);
        let mut released = ReleasedData::default();
        if let Some(partition) = same {
            let part = table.part(0);
            let new = TableRange {
                end: partition.end_within(part, picked),
                ..TableRange::new(&table, 0)
            };
            if new.end < part.end {
                live.clips.insert(0, new.end);
            }
            // The log may have been truncated meanwhile. Batches in memory after the truncation are
            // new, so they stay.
            let mut newest_first = partition.ranges.iter().rev();
            let old_end = newest_first
                .find(|range| picked(range))
                .map(|last| last.end);
            if let Some(end) = old_end.filter(|_| replacement.drops_batches) {
                released.batches = partition.mem.take_below(end);
            }
            let is_left = new.end > new.start;
            let old = if is_left {
                partition.replace(picked, new.clone())
            } else {
                partition.take_ranges(picked)
            };
            if is_left && !old.is_empty() {
                live.count_in(new.all_bytes().bytes);
            } else if let Some(emptied) = partition.replace_emptied(picked, &new) {
                live.count_in(new.note_bytes().bytes);
                released.parts.push(emptied.note_bytes());
            }
            released.parts.extend(old.iter().map(TableRange::all_bytes));
        }
        self.release(released);
        self.tables.insert(live);
    }
}
