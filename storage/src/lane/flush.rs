//! Writes frozen memtables into tables, and replaces the manifest.
//!
//! The order of the steps makes it safe to crash at any time:
//!
//! * Write and sync the tables under temporary names, and sync the directory. After a crash here,
//!   the old manifest is valid, the WAL still has all batches, and the temporary files are deleted.
//! * Replace the manifest. After a crash here, the new manifest names the tables, and the next
//!   start finds them under their temporary names.
//! * Rename the tables.
//! * Free the memtable and the WAL files.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::partition::PartitionKey;
use streambus_proto::records::AbortedTransaction;
use streambus_shards::{Buf, File, OpenOptions, disk, sleep, wall_ms, yield_if_needed};

use super::Lane;
use super::state::State;
use super::tables::LiveTable;
use crate::error::StorageError;
use crate::manifest::{Manifest, TableEntry};
use crate::memtable::{MemBatch, Memtable};
use crate::names;
use crate::partition::{Partition, TableRange};
use crate::table::notes::{Epochs, ProducerState};
use crate::table::reader::Table;
use crate::table::writer::{TableWriter, WrittenTable};

/// A flush that is ahead pauses after this many bytes: one write of a table.
const PAUSE_EVERY_BYTES: usize = 256 << 10;
/// The length of a pause. A flush that makes all of them writes at most 128 MiB a second.
const PAUSE: Duration = Duration::from_millis(2);

/// How far a flush has come.
#[derive(Default)]
struct FlushPace {
    flushed_bytes: usize,
    paused_at_bytes: usize,
}

/// The part of a table for one partition of the memtable.
struct Part {
    key: PartitionKey,
    keyed: bool,
    bytes: u64,
    batches: Vec<MemBatch>,
    epochs: Epochs,
    producers: Option<ProducerState>,
    aborted: Vec<AbortedTransaction>,
}

/// The oldest frozen memtable, if all of it is durable.
pub(super) fn flushable(state: &State) -> Option<Rc<Memtable>> {
    let memtable = state.memtables.frozen().next()?;
    let wal_end = memtable.wal_end.expect("frozen memtables know their end");
    (state.wal.durable().commit_id >= wal_end.commit_id).then(|| Rc::clone(memtable))
}

impl Lane {
    /// Writes a durable memtable into tables.
    pub(super) async fn flush_memtable(&self, memtable: &Memtable) -> Result<(), StorageError> {
        let parts = self.state.borrow().parts_of(memtable);
        let mut ids = Vec::new();
        let flushed = self.flush(memtable, parts, &mut ids).await;
        if let Err(error) = &flushed {
            self.abandon_after(error, &ids).await;
        }
        flushed
    }

    async fn flush(
        &self,
        memtable: &Memtable,
        parts: Vec<Part>,
        ids: &mut Vec<u64>,
    ) -> Result<(), StorageError> {
        let (mut entries, mut pace) = (Vec::new(), FlushPace::default());
        for group in self.group(parts) {
            let id = self.state.borrow_mut().tables.take_id();
            ids.push(id);
            let file_bytes = self.write_table(id, &group, &mut pace).await?.file_bytes;
            let wal_end = memtable.wal_end.expect("frozen memtables know their end");
            entries.push(TableEntry {
                id,
                file_bytes,
                sequence_end: wal_end.sequence,
                merges: 0,
                replaced_parts: Vec::new(),
                clipped_parts: Vec::new(),
                written_ms: Some(memtable.appended_ms),
            });
            self.state.borrow_mut().stats.flushed_bytes += file_bytes;
        }
        let floor = memtable.wal_end.expect("frozen memtables know their end");
        let manifest = self.state.borrow().manifest(floor, &entries);
        self.write_manifest(&manifest).await?;
        ids.clear(); // The manifest names them now, so they must not be deleted.
        let tables = self.name_tables(&entries).await?;
        self.install(&tables, &entries);
        self.state.borrow_mut().flushed(floor);
        self.space_came_back();
        self.prepare_wake.notify_one();
        self.wal_wake.notify_one();
        self.drop_unneeded().await;
        self.keep_reserve().await;
        self.remove_spare_files().await
    }

    /// Partitions with many bytes get their own table. The others share one.
    fn group(&self, parts: Vec<Part>) -> Vec<Vec<Part>> {
        let hot_bytes = self.state.borrow().config.hot_table_bytes;
        let (hot, small): (Vec<_>, Vec<_>) =
            parts.into_iter().partition(|part| part.bytes >= hot_bytes);
        let mut groups: Vec<Vec<Part>> = hot.into_iter().map(|part| vec![part]).collect();
        if !small.is_empty() {
            groups.push(small);
        }
        groups
    }

    /// Leaves the disk to commits between two writes, as long as the flush is ahead of the appends.
    /// At full speed it would fill the disk's queue, and each commit would wait in it.
    async fn pause_if_ahead(&self, pace: &mut FlushPace, bytes: usize) {
        pace.flushed_bytes += bytes;
        if pace.flushed_bytes < pace.paused_at_bytes + PAUSE_EVERY_BYTES {
            return;
        }
        pace.paused_at_bytes = pace.flushed_bytes;
        let is_ahead = {
            let state = self.state.borrow();
            let memtables = &state.memtables;
            memtables.flush_is_ahead(pace.flushed_bytes, &state.config)
        };
        if is_ahead && !self.is_ending() && !self.commit_time().is_zero() {
            sleep(PAUSE).await;
        }
    }

    async fn write_table(
        &self,
        id: u64,
        parts: &[Part],
        pace: &mut FlushPace,
    ) -> Result<WrittenTable, StorageError> {
        let config = self.state.borrow().config.clone();
        let bytes = parts.iter().map(|part| part.bytes).sum();
        let created = TableWriter::create(&self.dir, self.nonce, id, bytes, &config).await;
        let mut writer = created?;
        for part in parts {
            for batch in &part.batches {
                writer.push(part.key, batch, part.keyed).await?;
                self.pause_if_ahead(pace, batch.bytes.len()).await;
            }
            let (epochs, producers) = (part.epochs.clone(), part.producers.clone());
            if writer.end_part(part.key, epochs, producers).await? {
                writer.add_aborted(&part.aborted).await?;
            }
            yield_if_needed().await;
        }
        writer.finish().await
    }

    /// Renames the new tables to their final names, and opens them.
    ///
    /// After an error the lane must stop, because the manifest already names the tables.
    pub(super) async fn name_tables(
        &self,
        entries: &[TableEntry],
    ) -> Result<Vec<Rc<Table>>, StorageError> {
        let mut tables = Vec::with_capacity(entries.len());
        for entry in entries {
            let path = self.dir.join(names::table(entry.id));
            let failed = |source| StorageError::Disk {
                file: path.clone(),
                source,
            };
            let unnamed = self.dir.join(names::table_new(entry.id));
            disk::rename(&unnamed, &path).await.map_err(failed)?;
            let opened =
                Table::open(&self.table_files, &self.dir, self.nonce, entry, wall_ms()).await?;
            tables.push(Rc::new(opened));
        }
        Ok(tables)
    }

    /// Replaces the manifest. When this returns, a restart finds the new one.
    pub(super) async fn write_manifest(&self, manifest: &Manifest) -> Result<(), StorageError> {
        let bytes = write_manifest(&self.dir, manifest).await?;
        let mut state = self.state.borrow_mut();
        state.tables.published(manifest.generation);
        state.stats.manifest_bytes += bytes;
        state.space.note_manifest(bytes);
        Ok(())
    }

    /// Adds the parts of the new tables to their partitions.
    fn install(&self, tables: &[Rc<Table>], entries: &[TableEntry]) {
        let mut state = self.state.borrow_mut();
        for (table, entry) in tables.iter().zip(entries) {
            assert!(table.id() == entry.id, "installing another table");
            let mut live = LiveTable::new(Rc::clone(table), entry.sequence_end, 0);
            for (at, part) in table.footer.parts.iter().enumerate() {
                let created_before = entry.sequence_end;
                let partition = state.partition_mut(part.key);
                let Some(partition) =
                    partition.filter(|known| known.created_sequence < created_before)
                else {
                    continue;
                };
                let mut range = TableRange::new(table, at);
                // The log may have been truncated during the flush.
                let cuts = partition.cuts_since(entry.sequence_end);
                if let Some(end) = cuts
                    .map(|cut| cut.offset)
                    .min()
                    .filter(|end| *end < range.end)
                {
                    range.end = end;
                    live.clips
                        .insert(u32::try_from(at).expect("fewer than 2^32 parts"), end);
                    if end <= range.start {
                        continue;
                    }
                }
                let (needed, released) = partition.install(range);
                if let Some(needed) = needed {
                    live.count_in(needed.bytes);
                }
                if let Some(released) = released {
                    state.tables.count_out(released);
                }
            }
            state.tables.insert(live);
        }
    }

    /// Deletes the tables that no manifest names, if the lane continues after this error. After any
    /// other error the new manifest may already be in place and name them, and without them the
    /// lane could not open. The next start then deletes those that are not named.
    pub(super) async fn abandon_after(&self, error: &StorageError, ids: &[u64]) {
        if matches!(error, StorageError::NoSpace { .. }) {
            self.abandon_tables(ids).await;
        }
    }

    /// Deletes tables that no manifest names.
    pub(super) async fn abandon_tables(&self, ids: &[u64]) {
        self.state.borrow_mut().tables.abandon(ids);
        if let Some(error) = self.remove_abandoned().await {
            tracing::warn!(%error, "could not delete an incomplete table; it is deleted later");
        }
    }

    /// Keeps a few unneeded WAL files for reuse, and deletes the others.
    async fn remove_spare_files(&self) -> Result<(), StorageError> {
        loop {
            let surplus = {
                let mut state = self.state.borrow_mut();
                let spare_max = state.config.wal_files_spare_max;
                state.wal.take_surplus(spare_max)
            };
            let Some(epoch) = surplus else { return Ok(()) };
            let path = self.wal_files.path(epoch);
            let failed = |source| StorageError::disk(&path, source);
            disk::remove_file(&path).await.map_err(failed)?;
        }
    }
}

impl State {
    /// The parts of the memtable that its partitions still need, sorted.
    fn parts_of(&self, memtable: &Memtable) -> Vec<Part> {
        let partitions = memtable.slots.iter();
        let partitions = partitions.filter_map(|slot| self.partitions.in_slot(*slot));
        let mut parts: Vec<Part> = partitions
            .filter_map(|known| Part::of(known, memtable.id))
            .collect();
        parts.sort_unstable_by_key(|part| part.key);
        parts
    }
}

impl Part {
    /// The part of a partition. `None` if the partition needs nothing of the memtable. An empty log
    /// may still need the state of its producers.
    fn of(partition: &Partition, memtable: u64) -> Option<Part> {
        let batches = partition.mem.batches_of(memtable);
        let notes = partition
            .frozen
            .iter()
            .find(|notes| notes.memtable == memtable);
        let producers = notes.and_then(|notes| {
            let (offset, bytes) = (notes.end, notes.producers.clone()?);
            Some(ProducerState { offset, bytes })
        });
        let (first, last) = (batches.first(), batches.last());
        let Some((first, last)) = first.zip(last) else {
            // If the log has batches in other tables, those tables have the state of the producers.
            let is_needed = |state: &ProducerState| {
                !state.bytes.is_empty() && state.offset <= partition.log_start
            };
            let producers = producers.filter(is_needed);
            return producers.map(|state| Part::without_batches(partition, state));
        };
        assert!(
            partition.durable_end > last.last_offset,
            "flushing what is not durable"
        );
        let epochs = partition.epochs_of(first.base_offset..last.last_offset.next());
        let aborted = notes.map_or(&[][..], |notes| &notes.aborted);
        let needed = |one: &&AbortedTransaction| one.last_offset >= partition.log_start;
        Some(Part {
            key: partition.key,
            keyed: partition.keyed,
            bytes: batches.iter().map(|batch| batch.bytes.len() as u64).sum(),
            epochs,
            producers,
            aborted: aborted.iter().filter(needed).copied().collect(),
            batches,
        })
    }

    fn without_batches(partition: &Partition, producers: ProducerState) -> Part {
        Part {
            key: partition.key,
            keyed: partition.keyed,
            bytes: 0,
            batches: Vec::new(),
            epochs: Epochs::new(),
            producers: Some(producers),
            aborted: Vec::new(),
        }
    }
}

/// Writes `MANIFEST.new`, syncs it, and renames it to `MANIFEST`. Returns its size.
///
/// The directory is synced twice. The first sync makes the names of the new tables durable, the
/// second that of the manifest.
pub(crate) async fn write_manifest(dir: &Path, manifest: &Manifest) -> Result<u64, StorageError> {
    let encoded = manifest.encode();
    let unfinished = dir.join(names::MANIFEST_NEW);
    let failed = |source| StorageError::disk(&unfinished, source);
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    let file = File::open(&unfinished, options).await.map_err(failed)?;
    let length = encoded.len() as u64;
    file.write_at(0, &Buf::from(encoded))
        .await
        .map_err(failed)?;
    file.set_len(length).map_err(failed)?;
    file.datasync().await.map_err(failed)?;
    drop(file);
    disk::sync_dir(dir).await.map_err(failed)?;
    let path = dir.join(names::MANIFEST);
    let failed = |source| StorageError::disk(&path, source);
    disk::rename(&unfinished, &path).await.map_err(failed)?;
    // An error of this sync is never `NoSpace`, because the new manifest may already be in place.
    let failed = |source| StorageError::Disk { file: path, source };
    disk::sync_dir(dir).await.map_err(failed)?;
    Ok(length)
}
