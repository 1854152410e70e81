//! Assigns the parts of the tables to their partitions.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::partition::PartitionKey;

use super::LaneOpener;
use super::directory::Directory;
use crate::error::StorageError;
use crate::lane::state::State;
use crate::lane::tables::LiveTable;
use crate::manifest::{Annotation, MANIFEST_VERSION, Manifest, PartitionEntry, TableEntry};
use crate::names;
use crate::partition::{Partition, TableRange};
use crate::table::reader::Table;

impl LaneOpener {
    /// Opens the merged indexes whose members are unchanged. The others stay in `directory`, which
    /// deletes them.
    pub(super) async fn indexes(
        &self,
        dir: &Path,
        directory: &mut Directory,
        manifest: &Manifest,
    ) -> Vec<Table> {
        let is_unchanged = |entry: &TableEntry| {
            let tables = &manifest.tables;
            let at = tables.binary_search_by_key(&entry.id, |known| known.id);
            if planted::on("trust-a-stale-index") {
                return at.is_ok();
            }
            at.is_ok_and(|at| tables.get(at) == Some(entry)) && directory.tables.contains(&entry.id)
        };
        let mut merged = Vec::new();
        let mut taken = BTreeSet::new();
        // An id that no manifest has seen will be given out again, or a repair has done so.
        let known = directory.indexes.range(..manifest.next_table_id);
        for id in known.rev().filter(|id| !manifest.has_table(**id)) {
            let nonce = self.state.wal.nonce();
            let table = match Table::open_merged(&self.table_files, dir, nonce, *id).await {
                Ok(table) => table,
                Err(error) => {
                    tracing::info!(%error, "a merged index is incomplete; opening its tables");
                    continue;
                }
            };
            let mut members = table.merged().into_iter().flat_map(|index| &index.members);
            if members.all(|it| is_unchanged(&it.entry) && !taken.contains(&it.entry.id)) {
                taken.extend(table.member_ids());
                drop(members);
                merged.push(table.thinned(self.state.config.read_stride_bytes));
            }
        }
        for table in &merged {
            directory.indexes.remove(&table.id());
        }
        merged
    }

    /// Opens the tables that are in no `merged` index, and adds the parts of both to the partitions
    /// in the manifest.
    pub(super) async fn tables(
        &mut self,
        dir: &Path,
        manifest: &Manifest,
        merged: Vec<Table>,
    ) -> Result<(), StorageError> {
        // Manifests of earlier builds may contain partitions that were created after the floor. If
        // they exist, they are in the WAL.
        let in_tables = |entry: &&PartitionEntry| entry.created_sequence < manifest.floor.sequence;
        for entry in manifest.partitions.iter().filter(in_tables) {
            if self.state.partition(entry.key).is_some() {
                let path = dir.join(names::MANIFEST);
                return Err(StorageError::corrupt(
                    &path,
                    0,
                    "a partition is listed twice",
                ));
            }
            let partition = Partition::from_entry(entry.clone());
            self.state.partitions.insert(partition);
        }
        let nonce = self.state.wal.nonce();
        let members: BTreeSet<u64> = merged.iter().flat_map(Table::member_ids).collect();
        let merged = merged.into_iter().map(Rc::new);
        let mut opened: Vec<LiveTable> = merged.map(|it| LiveTable::of_index(&it)).collect();
        if !opened.is_empty() {
            self.state.tables.allow_index_merges();
        }
        for entry in manifest
            .tables
            .iter()
            .filter(|it| !members.contains(&it.id))
        {
            let files = &self.table_files;
            let stride_bytes = self.state.config.read_stride_bytes;
            let table = Table::open(files, dir, nonce, entry, self.now_ms, stride_bytes).await?;
            opened.push(LiveTable::stored(Rc::new(table), entry));
        }
        let mut ranges = Vec::new();
        for live in opened {
            let table = Rc::clone(&live.table);
            for (number, at) in (0_u32..).zip(0..table.footer.parts.len()) {
                if live.replaced_parts.contains(&number) {
                    continue;
                }
                let mut range = TableRange::new(&table, at);
                if let Some(end) = live.clips.get(&number) {
                    range.end = *end;
                }
                if range.end > range.start || range.part().index.is_empty() {
                    ranges.push((live.sequence_end, range));
                }
            }
            self.state.tables.insert(live);
        }
        self.recovery.tables = manifest.tables.len();
        self.state.tables.resume_catalog(manifest.catalog.clone());
        ranges.sort_by_key(|(_, range)| (range.part().key, range.start));
        for (sequence_end, range) in ranges {
            self.take_range(sequence_end, range)?;
        }
        for entry in &manifest.partitions {
            self.take_cuts(entry);
            if manifest.version < MANIFEST_VERSION {
                self.inherit_no_producers(entry.key);
            }
        }
        let State {
            partitions, tables, ..
        } = &mut self.state;
        for partition in partitions.iter_mut() {
            partition.flushed_end = partition.log_end;
            partition.emptied.take_if(|_| !partition.ranges.is_empty());
            if let Some(emptied) = &partition.emptied {
                tables.count_in(emptied.note_bytes());
            }
        }
        Ok(())
    }

    /// If a manifest of an earlier build has no state of the producers, the partition had no
    /// producers.
    fn inherit_no_producers(&mut self, key: PartitionKey) {
        if let Some(partition) = self.state.partition_mut(key) {
            partition.inherited.get_or_insert_with(|| Annotation {
                offset: partition.log_end,
                bytes: Vec::new(),
            });
        }
    }

    /// Applies the truncations to the tables, which were written before them. The WAL also has
    /// their records.
    fn take_cuts(&mut self, entry: &PartitionEntry) {
        for cut in &entry.cuts {
            let Some(partition) = self.state.partition_mut(entry.key) else {
                return;
            };
            let log_end = partition.log_end.min(cut.offset);
            let released = partition.truncate(*cut);
            partition.log_end = log_end;
            self.state.release(released);
        }
    }

    /// Adds a range to its partition, unless the partition was dropped or created again, or its log
    /// starts later.
    fn take_range(&mut self, sequence_end: u64, range: TableRange) -> Result<(), StorageError> {
        let Some(partition) = self.state.partition_mut(range.part().key) else {
            return Ok(());
        };
        if partition.created_sequence >= sequence_end {
            return Ok(());
        }
        if range.end <= partition.log_start || range.part().index.is_empty() {
            // The ranges are in order, so the last one remains.
            partition.emptied = Some(range).filter(TableRange::has_producers);
            return Ok(());
        }
        if partition
            .ranges
            .last()
            .is_some_and(|last| last.end > range.start)
        {
            let position = range.part().position;
            let what = "two tables hold the same offsets";
            return Err(StorageError::corrupt(range.table.path(), position, what));
        }
        // Later epochs wrote records that were truncated.
        let epochs = range.part().epochs.iter();
        for (leader_epoch, start) in epochs.take_while(|(_, start)| *start < range.end) {
            partition.note_epoch(*leader_epoch, *start);
        }
        if range.part().epochs.is_empty() {
            partition.manifest_epochs_end = range.end;
        }
        partition.log_end = partition.log_end.max(range.end);
        partition.keyed |= !range.part().filters.is_empty();
        let needed = range.all_bytes();
        partition.ranges.push(range);
        self.state.tables.count_in(needed);
        Ok(())
    }
}
