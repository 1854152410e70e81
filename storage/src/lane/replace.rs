//! Replaces adjacent ranges of partitions with the parts of a new table.
//!
//! The manifest names the new table and the parts that it replaces, so after a crash either the old
//! ranges or the new ones are valid. Replaced parts are unneeded. A table is deleted when all its
//! parts are.

use std::collections::{BTreeMap, BTreeSet};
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

/// The ranges that a part of a new table replaces.
pub(super) struct Replacement<'a> {
    pub(super) key: PartitionKey,
    /// Identifies the partition, if it is dropped and created again.
    pub(super) created_sequence: u64,
    /// Adjacent ranges, oldest first. The log start may have moved past some of them.
    pub(super) ranges: &'a [TableRange],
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

    /// Replaces the manifest. From then on the partitions use the new table, which counts as merged
    /// `merges` times. Its parts without a replacement are unneeded.
    pub(super) async fn publish_replacements(
        &self,
        replacements: &[Replacement<'_>],
        id: u64,
        written: &WrittenTable,
        merges: u32,
    ) -> Result<(), StorageError> {
        let parts: BTreeSet<_> = replacements.iter().flat_map(Replacement::parts).collect();
        let (entry, manifest) = {
            let mut state = self.state.borrow_mut();
            for (table, _) in &parts {
                state.tables.touch(*table);
            }
            let entry = TableEntry {
                merges,
                clipped_parts: state.clips_of(&written.parts, |it| parts.contains(&part_of(it))),
                ..state.replacing_entry(replacements, id, written)
            };
            let mut manifest = state.manifest(state.wal.floor(), std::slice::from_ref(&entry));
            let stored = state.tables.stored_parts(&parts);
            note_in(&mut manifest, replacements, &stored);
            (entry, manifest)
        };
        if let Err(error) = self.write_manifest(&manifest).await {
            self.abandon_after(&error, &[id]).await;
            return Err(error);
        }
        let named = self.name_tables(std::slice::from_ref(&entry), None).await?;
        let mut state = self.state.borrow_mut();
        for table in named {
            let mut live = LiveTable::new(table, entry.sequence_end, entry.merges);
            live.clips.extend(entry.clipped_parts.iter().copied());
            for replacement in replacements {
                state.install_replacement(replacement, &mut live);
            }
            state.tables.insert(live);
        }
        Ok(())
    }
}

/// The id of its table, and the number of its part.
fn part_of(range: &TableRange) -> (u64, u32) {
    let part = u32::try_from(range.part).expect("fewer than 2^32 parts");
    (range.table.id(), part)
}

impl Replacement<'_> {
    fn parts(&self) -> impl Iterator<Item = (u64, u32)> {
        self.ranges.iter().map(part_of)
    }
}

fn note_in(
    manifest: &mut Manifest,
    replacements: &[Replacement<'_>],
    parts: &BTreeSet<(u64, u32)>,
) {
    for table in &mut manifest.tables {
        let replaced = parts.range((table.id, 0)..=(table.id, u32::MAX));
        table.replaced_parts.extend(replaced.map(|(_, part)| part));
    }
    let settled = replacements.iter();
    let settled: BTreeMap<_, _> = settled
        .filter_map(|it| Some((it.key, it.settled?)))
        .collect();
    for partition in &mut manifest.partitions {
        if let Some(settled) = settled.get(&partition.key) {
            partition.cleaned_end = partition.cleaned_end.max(*settled);
        }
    }
}

impl State {
    fn replacing_entry(
        &self,
        replacements: &[Replacement<'_>],
        id: u64,
        written: &WrittenTable,
    ) -> TableEntry {
        let ranges = replacements.iter().flat_map(|it| it.ranges);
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
            merges: 0,
            replaced_parts: Vec::new(),
            clipped_parts: Vec::new(),
            written_ms: times.max(),
        }
    }

    fn install_replacement(&mut self, replacement: &Replacement<'_>, live: &mut LiveTable) {
        for (id, part) in replacement.parts() {
            self.tables.note_replaced(id, part);
        }
        let table = Rc::clone(&live.table);
        let partition = self.partition_mut(replacement.key);
        let same = partition.filter(|known| known.created_sequence == replacement.created_sequence);
        let parts: BTreeSet<_> = replacement.parts().collect();
        let picked = |range: &TableRange| parts.contains(&part_of(range));
        let mut released = ReleasedData::default();
        if let Some(partition) = same {
            let all = &table.footer.parts;
            let at = all.binary_search_by_key(&replacement.key, |part| part.key);
            let at = at.expect("the last batch of its ranges stays");
            let part = table.part(at);
            let new = TableRange {
                end: partition.end_within(part, picked),
                ..TableRange::new(&table, at)
            };
            if new.end < part.end {
                live.clips.insert(part_of(&new).1, new.end);
            }
            // The log may have been truncated meanwhile. Batches in memory after the truncation are
            // new, so they stay.
            let mut newest_first = partition.ranges.iter().rev();
            let old_end = newest_first
                .find(|range| picked(range))
                .map(|last| last.end);
            if let Some(end) = old_end.filter(|_| replacement.drops_batches) {
                released.batches = partition.mem.take_below(end);
                partition.compactions = partition.compactions.wrapping_add(1);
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
    }
}
