//! Applies the remedies of the findings. After a crash during a repair, the lane can be examined
//! and repaired again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::{Buf, DiskError, File, OpenOptions, disk, rng_u64};

use super::behind::AppendedBatch;
use super::holes::{epoch_at, fill_around};
use super::logs::Logs;
use super::outcomes::TransactionRepairs;
use super::tables::{self, DamagedRange, Step, Walk};
use super::transactions::{read_aborted, read_producers};
use super::{Examination, Finding, LeaderEpochs, LostRange, Remedy, files};
use crate::config::LaneConfig;
use crate::error::StorageError;
use crate::lane::name_adopted;
use crate::lane::{free_name, write_manifest};
use crate::manifest::{Manifest, TableEntry};
use crate::memtable::MemBatch;
use crate::names;
use crate::salvage::read_around;
use crate::table::footer::TablePart;
use crate::table::reader::Table;
use crate::table::writer::TableWriter;
use crate::wal::WalPlace;
use crate::wal::record::{FIRST_COMMIT_POSITION, Nonce};

/// The bytes of one copy.
const COPY_BYTES: u64 = 1 << 20;

/// Repairs what [`super::examine`] found. Returns the findings that can't be repaired. If a file
/// could not be read, these are all findings, because that file may contain the records that seem
/// to be lost.
///
/// # Errors
/// If the disk fails. A part of the repair may be done then, so examine the lane again.
pub async fn repair(examined: Examination) -> Result<Vec<Finding>, StorageError> {
    if examined.is_unread() {
        return Ok(examined.findings);
    }
    let Examination {
        dir,
        findings,
        manifest,
        epochs,
        bad,
        logs,
        cut,
        transactions,
        ..
    } = examined;
    let Some(manifest) = manifest else {
        if findings
            .iter()
            .any(|finding| finding.remedy == Remedy::EmptyLane)
        {
            empty_lane(&dir).await?;
        }
        return Ok(Vec::new());
    };
    let floor = manifest.floor;
    let holes = Holes {
        epochs,
        logs,
        transactions,
        unchanged: TransactionRepairs::default(),
    };
    let nonce = Nonce(manifest.nonce);
    let wal_end = cut.map(|(place, behind)| behind.commits(nonce, place, &holes.appended()));
    let wal_end = Buf::from(wal_end.unwrap_or_default());
    mend_tables(&dir, manifest, &findings, &bad, &holes).await?;
    for finding in &findings {
        match finding.remedy {
            Remedy::CutWal { epoch, position } => {
                cut_wal(&dir, epoch, position, floor, &wal_end).await?;
            }
            Remedy::BlankWal { epoch, position } => {
                blank_wal(&dir, epoch, position, floor, &Buf::from(Vec::new())).await?;
            }
            Remedy::Quarantine => quarantine(&dir, &finding.file).await?,
            _ => {}
        }
    }
    let mut left = findings;
    left.retain(|finding| finding.remedy == Remedy::None);
    Ok(left)
}

/// How lost offsets are filled.
struct Holes {
    epochs: LeaderEpochs,
    logs: Logs,
    transactions: BTreeMap<PartitionKey, TransactionRepairs>,
    /// For partitions without damage.
    unchanged: TransactionRepairs,
}

impl Holes {
    fn transactions(&self, key: PartitionKey) -> &TransactionRepairs {
        self.transactions.get(&key).unwrap_or(&self.unchanged)
    }

    /// The markers that follow the logs of a WAL that is cut.
    fn appended(&self) -> Vec<AppendedBatch> {
        let mut batches = Vec::new();
        for (&key, repairs) in &self.transactions {
            let start = self.logs.end(key);
            let in_tables = epoch_at(
                &self.epochs,
                LostRange {
                    key,
                    start,
                    end: start,
                },
            );
            let leader_epoch = self.logs.last_leader_epoch(key).unwrap_or(in_tables);
            for (offset, marker) in (start.0..).zip(&repairs.appended) {
                batches.push(AppendedBatch {
                    key,
                    offset: Offset(offset),
                    leader_epoch,
                    bytes: marker.to_batch(),
                });
            }
        }
        batches
    }

    /// Creates batches for those lost offsets that the log still needs. None may reach past an
    /// offset where the WAL truncates the log.
    fn fill(&self, lost: LostRange) -> Vec<MemBatch> {
        let markers = &self.transactions(lost.key).markers;
        let lost = self.logs.needed_of(lost);
        lost.map_or_else(Vec::new, |lost| fill_around(lost, &self.epochs, markers))
    }
}

/// Rewrites damaged tables, writes a manifest with the new ones, and then moves the old ones to
/// `quarantine/`.
async fn mend_tables(
    dir: &Path,
    mut manifest: Manifest,
    findings: &[Finding],
    bad: &BTreeMap<u64, Vec<DamagedRange>>,
    holes: &Holes,
) -> Result<(), StorageError> {
    let mut rewritten = BTreeSet::new();
    let mut gone = BTreeSet::new();
    for finding in findings {
        match finding.remedy {
            Remedy::RewriteTable { id } => rewritten.insert(id),
            Remedy::DropTable { id } => gone.insert(id),
            _ => false,
        };
    }
    if rewritten.is_empty() && gone.is_empty() {
        return Ok(());
    }
    if let Some(adopted) = manifest.adopted.take() {
        name_adopted(dir, adopted).await?;
    }
    // The new manifest lists all tables itself.
    manifest.catalog = None;
    let mut tables = BTreeMap::new();
    for entry in std::mem::take(&mut manifest.tables) {
        if gone.contains(&entry.id) {
            continue;
        }
        let kept = match bad.get(&entry.id) {
            Some(bad) if rewritten.contains(&entry.id) => {
                rewrite(dir, &mut manifest, entry, bad, holes).await?
            }
            _ => Some(entry),
        };
        tables.extend(kept.map(|entry| (entry.id, entry)));
    }
    for lost in disjoint(findings) {
        let entry = fill_table(dir, &mut manifest, &lost, holes).await?;
        tables.insert(entry.id, entry);
    }
    let new: Vec<u64> = tables
        .keys()
        .copied()
        .filter(|id| !disk::exists(&dir.join(names::table(*id))))
        .collect();
    manifest.tables = tables.into_values().collect();
    manifest.generation += 1;
    write_manifest(dir, &manifest).await?;
    for id in new {
        let path = dir.join(names::table(id));
        let renamed = disk::rename(&dir.join(names::table_new(id)), &path).await;
        renamed.map_err(|source| StorageError::disk(&path, source))?;
    }
    for id in rewritten.into_iter().chain(gone) {
        let path = dir.join(names::table(id));
        if disk::exists(&path) {
            quarantine(dir, &path).await?;
        }
    }
    disk::sync_dir(dir)
        .await
        .map_err(|source| StorageError::disk(dir, source))
}

/// Groups the offsets that were lost with dropped tables, sorted by partition. Each group becomes a
/// table, so it has at most one range for each partition.
fn disjoint(findings: &[Finding]) -> Vec<Vec<LostRange>> {
    let mut groups: Vec<BTreeMap<PartitionKey, LostRange>> = Vec::new();
    let dropped = findings
        .iter()
        .filter(|finding| matches!(finding.remedy, Remedy::DropTable { .. }));
    for lost in dropped.flat_map(|finding| &finding.lost) {
        match groups
            .iter_mut()
            .find(|group| !group.contains_key(&lost.key))
        {
            Some(group) => drop(group.insert(lost.key, *lost)),
            None => groups.push(BTreeMap::from([(lost.key, *lost)])),
        }
    }
    let in_order = groups
        .into_iter()
        .map(|group| group.into_values().collect());
    in_order.collect()
}

/// The time of the newest table, if known.
fn written_ms(manifest: &Manifest) -> Option<i64> {
    let times = manifest.tables.iter().map(|table| table.written_ms);
    times.max().flatten()
}

/// Writes a table that fills the offsets of dropped ones.
async fn fill_table(
    dir: &Path,
    manifest: &mut Manifest,
    lost: &[LostRange],
    holes: &Holes,
) -> Result<TableEntry, StorageError> {
    let id = manifest.next_table_id;
    manifest.next_table_id += 1;
    let nonce = Nonce(manifest.nonce);
    let config = LaneConfig::default();
    let mut writer = TableWriter::create(dir, nonce, id, 1, &config).await?;
    for one in lost {
        for batch in holes.fill(*one) {
            writer.push(one.key, &batch, false).await?;
        }
        let begun = vec![(epoch_at(&holes.epochs, *one), one.start)];
        writer.end_part(one.key, begun, None).await?;
        let repairs = holes.transactions(one.key);
        let aborted = repairs.aborted_list(&(one.start..one.end), Vec::new());
        writer.add_aborted(&aborted).await?;
    }
    Ok(TableEntry {
        id,
        file_bytes: writer.finish().await?.file_bytes,
        // All batches in tables are before the floor.
        sequence_end: manifest.floor.sequence,
        merges: 0,
        replaced_parts: Vec::new(),
        clipped_parts: Vec::new(),
        // The batches have no records. With this time, retention deletes them together with the
        // other tables.
        written_ms: written_ms(manifest),
    })
}

/// Copies the valid and needed parts of a table into a new one. Returns `None` if there are none.
async fn rewrite(
    dir: &Path,
    manifest: &mut Manifest,
    entry: TableEntry,
    bad: &[DamagedRange],
    holes: &Holes,
) -> Result<Option<TableEntry>, StorageError> {
    let table = tables::open(dir, entry.id, manifest, entry.file_bytes).await?;
    let id = manifest.next_table_id;
    let config = LaneConfig {
        block_bytes: table.footer.block_bytes,
        ..LaneConfig::default()
    };
    let nonce = Nonce(manifest.nonce);
    let bytes = table.footer.data_bytes;
    let mut writer = None;
    for (part, end) in holes.logs.parts(&table, &entry) {
        let keyed = !part.filters.is_empty();
        let repairs = holes.transactions(part.key);
        let mut walk = Walk::new(&table, part, end, bad);
        if writer.is_none() && part.bytes == 0 {
            writer = Some(TableWriter::create(dir, nonce, id, bytes, &config).await?);
        }
        while let Some(step) = walk.next().await? {
            if writer.is_none() {
                writer = Some(TableWriter::create(dir, nonce, id, bytes, &config).await?);
            }
            let batches = match step {
                Step::Kept { info, .. } if repairs.erases(&info) => holes.fill(LostRange {
                    key: part.key,
                    start: info.base_offset,
                    end: info.next_offset(),
                }),
                Step::Kept { info, at } => vec![MemBatch {
                    base_offset: info.base_offset,
                    last_offset: info.last_offset(),
                    max_timestamp: info.max_timestamp,
                    bytes: table.read_exactly(at).await?,
                }],
                Step::Lost { from, to, .. } => {
                    let key = part.key;
                    let start = from;
                    let end = to;
                    holes.fill(LostRange { key, start, end })
                }
            };
            let writer = writer.as_mut().expect("created for the first batch");
            for batch in &batches {
                writer.push(part.key, batch, keyed).await?;
            }
        }
        if let Some(writer) = &mut writer {
            keep_notes(&table, part, end, bad, repairs, writer).await?;
        }
    }
    let Some(writer) = writer else {
        return Ok(None);
    };
    if writer.is_empty() {
        // Only the notes of empty logs were needed, and they are damaged.
        drop(writer);
        TableWriter::abandon(dir, id).await?;
        return Ok(None);
    }
    manifest.next_table_id += 1;
    let file_bytes = writer.finish().await?.file_bytes;
    Ok(Some(TableEntry {
        id,
        file_bytes,
        sequence_end: entry.sequence_end,
        merges: entry.merges,
        replaced_parts: Vec::new(),
        clipped_parts: Vec::new(),
        written_ms: entry.written_ms,
    }))
}

/// Copies the valid notes of a part up to the offset `end`, and completes its aborted list. If the
/// state of the producers is lost, opening the lane restores it from the batches.
async fn keep_notes(
    table: &Table,
    part: &TablePart,
    end: Offset,
    bad: &[DamagedRange],
    repairs: &TransactionRepairs,
    writer: &mut TableWriter,
) -> Result<(), StorageError> {
    let producers = read_producers(table, part, end, bad).await?;
    let mut epochs = part.epochs.clone();
    epochs.retain(|(_, start)| *start < end);
    if writer.end_part(part.key, epochs, producers).await? {
        let mut kept = read_aborted(table, part, bad).await?.entries;
        kept.retain(|one| one.last_offset < end);
        let aborted = repairs.aborted_list(&(part.start..end), kept);
        writer.add_aborted(&aborted).await?;
    }
    Ok(())
}

/// Ends the WAL before `position` in the file of `epoch`, and adds these `commits` there.
/// Replaces this file first, and then moves the later ones to `quarantine/`. In the other order, a
/// crash between the steps would make the damaged commit look like an incomplete last one.
async fn cut_wal(
    dir: &Path,
    epoch: u64,
    position: u64,
    floor: WalPlace,
    commits: &Buf,
) -> Result<(), StorageError> {
    blank_wal(dir, epoch, position, floor, commits).await?;
    for later in files::list(dir)?.iter().rev() {
        if matches!(later.kind, files::FileRole::Wal { epoch: other } if other > epoch) {
            quarantine(dir, &later.path).await?;
        }
    }
    Ok(())
}

/// Replaces the file of `epoch` with one that only has `commits` from `position` on. Keeps a copy
/// in `quarantine/`.
async fn blank_wal(
    dir: &Path,
    epoch: u64,
    position: u64,
    floor: WalPlace,
    commits: &Buf,
) -> Result<(), StorageError> {
    let path = dir.join(names::wal(epoch));
    let failed = |source| StorageError::disk(&path, source);
    let bytes = if disk::exists(&path) {
        files::length(&path).await?
    } else {
        position.max(FIRST_COMMIT_POSITION)
    };
    let new = dir.join(names::wal_new(epoch));
    let begins_at = if epoch == floor.epoch {
        floor.position
    } else {
        FIRST_COMMIT_POSITION
    };
    let piece = FilePart {
        bytes: position,
        length: bytes.max(position + commits.len() as u64),
        needed_from: begins_at,
        end: commits,
    };
    copy(&path, &new, piece).await.map_err(failed)?;
    // Only now, or a repair that keeps failing would fill the disk with copies.
    if disk::exists(&path) {
        let aside = free_name(&quarantine_of(dir).await?, &names::wal(epoch));
        let piece = FilePart {
            bytes,
            length: bytes,
            needed_from: bytes,
            end: &Buf::from(Vec::new()),
        };
        if let Err(error) = copy(&path, &aside, piece).await {
            // The original is still there. The first error is the one to report.
            let _ = disk::remove_file(&aside).await;
            return Err(failed(error));
        }
    }
    disk::rename(&new, &path).await.map_err(failed)?;
    disk::sync_dir(dir).await.map_err(failed)
}

/// Which part of a file is copied.
struct FilePart<'a> {
    bytes: u64,
    /// Written after these bytes.
    end: &'a Buf,
    /// The size of the copy. Its end is filled with zeros.
    length: u64,
    /// Unreadable blocks before this become zeros in the copy. Later ones are an error.
    needed_from: u64,
}

/// Copies a file, and syncs the copy.
async fn copy(from: &Path, to: &Path, what: FilePart<'_>) -> Result<(), DiskError> {
    let FilePart {
        bytes,
        length,
        needed_from,
        end,
    } = what;
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    let target = File::open(to, options).await?;
    target.set_len(0)?;
    if disk::exists(from) {
        let source = File::open(from, OpenOptions::default()).await?;
        let mut position = 0;
        while position < bytes {
            let take = usize::try_from((bytes - position).min(COPY_BYTES)).expect("a piece");
            let (piece, unreadable) = read_around(&source, position, take).await?;
            if let Some(unreadable) = unreadable.filter(|found| found.last >= needed_from) {
                return Err(unreadable.error);
            }
            target.write_at(position, &piece).await?;
            position += take as u64;
        }
    }
    // Write the zeros instead of leaving a hole, because a lane expects that the space of its WAL
    // files is allocated.
    let zeros = Buf::from(vec![0; usize::try_from(COPY_BYTES).expect("a piece")]);
    target.write_at(bytes, end).await?;
    let mut position = bytes + end.len() as u64;
    while position < length {
        let take = usize::try_from((length - position).min(COPY_BYTES)).expect("a piece");
        target.write_at(position, &zeros.slice(0..take)).await?;
        position += take as u64;
    }
    target.datasync().await?;
    match to.parent() {
        Some(parent) => disk::sync_dir(parent).await,
        None => Ok(()),
    }
}

async fn quarantine_of(dir: &Path) -> Result<PathBuf, StorageError> {
    let quarantine = dir.join(names::QUARANTINE);
    let failed = |source| StorageError::disk(&quarantine, source);
    disk::create_dir_all(&quarantine).map_err(failed)?;
    disk::sync_dir(dir).await.map_err(failed)?;
    Ok(quarantine)
}

async fn quarantine(dir: &Path, file: &Path) -> Result<(), StorageError> {
    let quarantine = quarantine_of(dir).await?;
    let failed = |source| StorageError::disk(file, source);
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let to = free_name(&quarantine, &name);
    disk::rename(file, &to).await.map_err(failed)?;
    disk::sync_dir(&quarantine).await.map_err(failed)?;
    disk::sync_dir(dir).await.map_err(failed)
}

/// Moves all files of the lane to `quarantine/`, the manifest last. In between, the lane can't be
/// opened by mistake.
async fn empty_lane(dir: &Path) -> Result<(), StorageError> {
    let mut found = files::list(dir)?;
    found.sort_by_key(|file| file.kind == files::FileRole::Manifest);
    for file in found {
        quarantine(dir, &file.path).await?;
    }
    begin(dir).await
}

/// Creates an empty lane in `dir`, in place of a lost one.
///
/// # Errors
/// If the disk fails.
pub async fn begin(dir: &Path) -> Result<(), StorageError> {
    let failed = |source| StorageError::disk(dir, source);
    disk::make_dir_all(dir).await.map_err(failed)?;
    write_manifest(dir, &Manifest::new(rng_u64()))
        .await
        .map(drop)
}
