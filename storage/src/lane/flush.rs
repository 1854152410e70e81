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

use streambus_planted as planted;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::AbortedTransaction;
use streambus_shards::disk::{DiskActivity, DiskWork};
use streambus_shards::now;
use streambus_shards::{Buf, File, OpenOptions, disk, sleep, wall_ms, yield_if_needed};

use super::Lane;
use super::delete::DoomedFile;
use super::state::State;
use super::tables::LiveTable;
use crate::error::StorageError;
use crate::manifest::AdoptedFile;
use crate::manifest::{Manifest, TableEntry};
use crate::memtable::{MemBatch, Memtable};
use crate::names;
use crate::observer::ProducerBytes;
use crate::partition::{Partition, TableRange};
use crate::table::notes::{Epochs, ProducerState};
use crate::table::reader::Table;
use crate::table::writer::{TableWriter, WrittenTable};

/// A flush takes a turn at the disk for this many bytes: one write of a table.
const TURN_BYTES: usize = 256 << 10;

/// How far a flush has come.
#[derive(Default)]
struct FlushPace {
    all_bytes: usize,
    flushed_bytes: usize,
    charged: usize,
}

/// The part of a table for one partition of the memtable.
pub(super) struct Part {
    pub(super) slot: usize,
    pub(super) key: PartitionKey,
    pub(super) keyed: bool,
    pub(super) bytes: u64,
    pub(super) batches: Vec<MemBatch>,
    pub(super) epochs: Epochs,
    pub(super) producers: Option<ProducerState>,
    pub(super) aborted: Vec<AbortedTransaction>,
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
        let _flushing = self.during(DiskActivity::Flush);
        for slot in &memtable.slots {
            while self.state.borrow_mut().encode_producers(*slot, memtable.id) {
                yield_if_needed().await;
            }
        }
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
        mut parts: Vec<Part>,
        ids: &mut Vec<u64>,
    ) -> Result<(), StorageError> {
        let wal_end = memtable.wal_end.expect("frozen memtables know their end");
        let floor = self.state.borrow().wal.ring.skip_ends(wal_end);
        let adoption = self
            .state
            .borrow_mut()
            .adoption(memtable, floor, &mut parts);
        let entry = |id, file_bytes, merges| TableEntry {
            id,
            file_bytes,
            sequence_end: floor.sequence,
            merges,
            replaced_parts: Vec::new(),
            clipped_parts: Vec::new(),
            written_ms: Some(memtable.appended_ms),
        };
        let mut entries = Vec::new();
        let mut pace = FlushPace::default();
        let all_bytes: u64 = parts.iter().map(|part| part.bytes).sum();
        pace.all_bytes = usize::try_from(all_bytes).expect("they are in memory");
        for group in self.group(parts) {
            let id = self.state.borrow_mut().tables.take_id();
            ids.push(id);
            let file_bytes = self.write_table(id, &group, &mut pace).await?.file_bytes;
            entries.push(entry(id, file_bytes, 0));
            self.state.borrow_mut().stats.flushed_bytes += file_bytes;
        }
        self.note_progress(100);
        let mut adopted = None;
        if let Some(adoption) = adoption {
            let table = self.state.borrow_mut().tables.take_id();
            let epoch = adoption.epoch;
            let file_bytes = self.write_index(table, memtable, &adoption).await?;
            entries.push(entry(table, file_bytes, adoption.merges));
            adopted = Some(AdoptedFile { table, epoch });
        }
        let mut manifest = self.state.borrow().manifest(floor, &entries);
        if !planted::on("forget-the-adopted-name") {
            manifest.adopted = adopted;
        }
        self.write_manifest(&manifest).await?;
        ids.clear(); // The manifest names them now, so they must not be deleted.
        let tables = self.name_tables(&entries, adopted).await?;
        // Only together with the floor. A file that is missing above it would be created again.
        self.state
            .borrow_mut()
            .wal
            .give_away(adopted.map(|file| file.epoch));
        self.install(&tables, &entries);
        self.state.borrow_mut().flushed(floor, now());
        self.size_cache(false);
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
        let bytes = pace.flushed_bytes - pace.charged;
        if bytes < TURN_BYTES {
            return;
        }
        pace.charged = pace.flushed_bytes;
        self.note_progress(pace.flushed_bytes * 100 / pace.all_bytes);
        let wait = {
            let State {
                memtables, config, ..
            } = &*self.state.borrow();
            let is_ahead = memtables.flush_is_ahead(pace.flushed_bytes, config);
            let work = if is_ahead && !self.is_ending() {
                DiskWork::Flush
            } else {
                DiskWork::Urgent
            };
            config.device.charge(work, bytes as u64, now())
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }

    fn note_progress(&self, percent: usize) {
        self.state.borrow_mut().memtables.note_progress(percent);
        if planted::on("wake-nobody-after-space") {
            return;
        }
        self.writable_wake.notify_all();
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
            writer.is_awaited = self.state.borrow().memtables.frozen().count() > 1;
            for batch in &part.batches {
                writer.push(part.key, batch, part.keyed).await?;
                self.pause_if_ahead(pace, batch.bytes.len()).await;
            }
            let epochs = part.epochs.clone();
            let producers = part.producers.clone();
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
        adopted: Option<AdoptedFile>,
    ) -> Result<Vec<Rc<Table>>, StorageError> {
        let files = &self.table_files;
        let stride_bytes = self.state.borrow().config.read_stride_bytes;
        let mut tables = Vec::with_capacity(entries.len());
        for entry in entries {
            let path = self.dir.join(names::table(entry.id));
            let failed = |source| StorageError::Disk {
                file: path.clone(),
                source,
            };
            let unnamed = self.dir.join(match adopted {
                Some(file) if file.table == entry.id => names::wal(file.epoch),
                _ => names::table_new(entry.id),
            });
            disk::rename(&unnamed, &path).await.map_err(failed)?;
            let opened =
                Table::open(files, &self.dir, self.nonce, entry, wall_ms(), stride_bytes).await?;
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

    /// Replaces the manifest with one of the current state.
    pub(super) async fn rewrite_manifest(&self) -> Result<(), StorageError> {
        let manifest = {
            let state = self.state.borrow();
            state.manifest(state.wal.floor(), &[])
        };
        self.write_manifest(&manifest).await
    }

    /// Adds the parts of the new tables to their partitions.
    fn install(&self, tables: &[Rc<Table>], entries: &[TableEntry]) {
        let mut state = self.state.borrow_mut();
        for (table, entry) in tables.iter().zip(entries) {
            assert!(table.id() == entry.id, "installing another table");
            let mut live = LiveTable::new(Rc::clone(table), entry.sequence_end, entry.merges);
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
    pub(super) async fn remove_spare_files(&self) -> Result<(), StorageError> {
        loop {
            let surplus = {
                let mut state = self.state.borrow_mut();
                // On a full disk, the next file can only be a spare one.
                let frees_all =
                    state.conditions.is_short_of_space && state.wal.missing_epoch().is_none();
                let kept = if frees_all {
                    0
                } else {
                    state.config.wal_files_spare_max
                };
                let floor = state.wal.floor().epoch;
                state.wal.ring.take_surplus(floor, kept)
            };
            let Some(epoch) = surplus else { return Ok(()) };
            let doomed = DoomedFile {
                path: self.wal_files.path(epoch),
                table: None,
                since: now(),
            };
            if self
                .state
                .borrow()
                .deletes_slowly(self.wal_files.file_bytes())
            {
                self.delete_later(doomed);
            } else {
                self.delete_now(&doomed).await?;
            }
        }
    }
}

impl State {
    /// Encodes some producers of a partition's snapshot. Returns `false` if none were left.
    fn encode_producers(&mut self, slot: usize, memtable: u64) -> bool {
        let partition = self.partitions.in_slot_mut(slot);
        let mut frozen = partition.into_iter().flat_map(|known| &mut known.frozen);
        let notes = frozen.find(|notes| notes.memtable == memtable);
        let producers = notes.and_then(|notes| notes.producers.as_mut());
        producers.is_some_and(ProducerBytes::step)
    }

    /// The parts of the memtable that its partitions still need, sorted.
    fn parts_of(&self, memtable: &Memtable) -> Vec<Part> {
        let part = |slot: &usize| Part::of(*slot, self.partitions.in_slot(*slot)?, memtable.id);
        let mut parts: Vec<Part> = memtable.slots.iter().filter_map(part).collect();
        parts.sort_unstable_by_key(|part| part.key);
        parts
    }
}

impl Part {
    /// The part of a partition. `None` if the partition needs nothing of the memtable. An empty log
    /// may still need the state of its producers.
    fn of(slot: usize, partition: &Partition, memtable: u64) -> Option<Part> {
        let batches = partition.mem.batches_of(memtable);
        let notes = partition
            .frozen
            .iter()
            .find(|notes| notes.memtable == memtable);
        let producers = notes.and_then(|notes| {
            let offset = notes.end;
            let bytes = notes.producers.as_ref()?.bytes();
            Some(ProducerState { offset, bytes })
        });
        let first = batches.first();
        let last = batches.last();
        let Some((first, last)) = first.zip(last) else {
            // If the log has batches in other tables, those tables have the state of the producers.
            let is_needed = |state: &ProducerState| {
                !state.bytes.is_empty() && state.offset <= partition.log_start
            };
            let producers = producers.filter(is_needed);
            return producers.map(|state| Part::without_batches(slot, partition, state));
        };
        assert!(
            partition.durable_end > last.last_offset,
            "flushing what is not durable"
        );
        let epochs = partition.epochs_of(first.base_offset..last.last_offset.next());
        let aborted = notes.map_or(&[][..], |notes| &notes.aborted);
        let needed = |one: &&AbortedTransaction| one.last_offset >= partition.log_start;
        Some(Part {
            slot,
            key: partition.key,
            keyed: partition.keyed,
            bytes: batches.iter().map(|batch| batch.bytes.len() as u64).sum(),
            epochs,
            producers,
            aborted: aborted.iter().filter(needed).copied().collect(),
            batches,
        })
    }

    fn without_batches(slot: usize, partition: &Partition, producers: ProducerState) -> Part {
        Part {
            slot,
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

/// Writes and syncs a whole file. Returns its size.
pub(super) async fn write_synced(path: &Path, bytes: Vec<u8>) -> Result<u64, StorageError> {
    let failed = |source| StorageError::disk(path, source);
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    let file = File::open(path, options).await.map_err(failed)?;
    let length = bytes.len() as u64;
    file.write_at(0, &Buf::from(bytes)).await.map_err(failed)?;
    file.resize(length).await.map_err(failed)?;
    file.datasync().await.map_err(failed)?;
    Ok(length)
}

/// Writes `MANIFEST.new`, syncs it, and renames it to `MANIFEST`. Returns its size.
///
/// The directory is synced twice. The first sync makes the names of the new tables durable, the
/// second that of the manifest.
pub(crate) async fn write_manifest(dir: &Path, manifest: &Manifest) -> Result<u64, StorageError> {
    let unfinished = dir.join(names::MANIFEST_NEW);
    let failed = |source| StorageError::disk(&unfinished, source);
    let length = write_synced(&unfinished, manifest.encode()).await?;
    disk::sync_dir(dir).await.map_err(failed)?;
    let path = dir.join(names::MANIFEST);
    let failed = |source| StorageError::disk(&path, source);
    disk::rename(&unfinished, &path).await.map_err(failed)?;
    // An error of this sync is never `NoSpace`, because the new manifest may already be in place.
    let failed = |source| StorageError::Disk { file: path, source };
    disk::sync_dir(dir).await.map_err(failed)?;
    Ok(length)
}
