//! Reads a sorted table. Each block is verified each time it is read from the disk.

use std::cell::Cell;
use std::cell::OnceCell;
use std::cell::RefCell;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::rc::Weak;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::records::BatchHeader;
use streambus_shards::disk::READ_PIECE_BYTES;
use streambus_shards::sync::Line;
use streambus_shards::{Buf, File, yield_if_needed};

use super::adopted::{RunList, rebuild};
use super::files::{TableFile, TableFiles, not_opened};
use super::footer::{ADOPTED_VERSION, Footer, TablePart, Trailer, TrailerRead, checksum};
use super::merged::MergedIndex;
use crate::error::StorageError;
use crate::manifest::TableEntry;
use crate::names;
use crate::salvage::twice;
use crate::wal::record::{BLOCK_BYTES, Nonce};

/// A table. Its file is opened for reads, and may be closed when other tables need the file
/// descriptor. Its footer stays in memory: 24 bytes for each `read_stride_bytes` of data, about 170
/// for each partition, and unless it is adopted, 4 for each `block_bytes`.
///
/// A merged index is a table too. Its batches are in the files of its members.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) footer: Footer,
    /// With the files of its members.
    pub(crate) file_bytes: u64,
    path: PathBuf,
    pub(super) nonce: Nonce,
    pub(super) written_ms: i64,
    pub(super) files: Rc<TableFiles>,
    /// The open file, if its name was deleted.
    held: OnceCell<TableFile>,
    /// Its run list, while the lane keeps that.
    run_list: RefCell<Weak<RunList>>,
    /// That list, if the one on disk is damaged.
    rebuilt: OnceCell<Rc<RunList>>,
    /// The tasks that read its runs from the disk. The first does that for all.
    pub(super) list_readers: Rc<Line>,
    merged: Option<Box<MergedIndex>>,
    /// The tables that have taken over its files. Those count as being read while this one is.
    successors: OnceCell<Vec<Rc<Table>>>,
    /// The bytes that lone consumers have read from its short runs for a second time.
    pub(crate) reread_bytes: Cell<u64>,
}

/// Whole batches of a partition from a table.
#[derive(Debug)]
pub(crate) struct TableRead {
    pub(crate) pieces: Vec<Buf>,
    /// Whether the next batch was left out because of its size.
    pub(crate) is_full: bool,
    /// The offset after the last batch.
    pub(crate) next_offset: Offset,
    /// The range of the batches in the table.
    pub(crate) range: Range<u64>,
}

/// Which batches of a part to read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchRange {
    /// The read begins with the batch that contains this offset, or the next one after it.
    pub(crate) from: Offset,
    /// All batches end at or before this offset.
    pub(crate) upto: Offset,
    /// The most bytes. One batch is always returned.
    pub(crate) max_bytes: usize,
}

impl Table {
    pub(super) fn new(
        files: &Rc<TableFiles>,
        path: PathBuf,
        nonce: Nonce,
        footer: Footer,
        file_bytes: u64,
    ) -> Table {
        Table {
            footer,
            file_bytes,
            path,
            nonce,
            written_ms: 0,
            files: Rc::clone(files),
            held: OnceCell::new(),
            run_list: RefCell::default(),
            rebuilt: OnceCell::new(),
            list_readers: Rc::default(),
            merged: None,
            successors: OnceCell::new(),
            reread_bytes: Cell::new(0),
        }
    }

    /// The table of the merged index in `path`.
    pub(crate) fn of_index(
        files: &Rc<TableFiles>,
        path: PathBuf,
        nonce: Nonce,
        footer: Footer,
        index: MergedIndex,
    ) -> Table {
        let entries = index.members.iter().map(|member| &member.entry);
        let member_bytes: u64 = entries.clone().map(|entry| entry.file_bytes).sum();
        let mut table = Table::new(files, path, nonce, footer, member_bytes + index.file_bytes);
        let written_ms = entries.filter_map(|entry| entry.written_ms).max();
        table.written_ms = written_ms.unwrap_or(0);
        table.merged = Some(Box::new(index));
        table
    }

    /// Opens a table of the manifest, and reads its footer. `now_ms` is used as its time if the
    /// manifest does not have one.
    pub(crate) async fn open(
        files: &Rc<TableFiles>,
        dir: &Path,
        nonce: Nonce,
        entry: &TableEntry,
        now_ms: i64,
        stride_bytes: u64,
    ) -> Result<Table, StorageError> {
        let path = dir.join(names::table(entry.id));
        let mut table = Table::open_in(files, path, entry.id, nonce, entry.file_bytes).await?;
        table.written_ms = entry.written_ms.unwrap_or(now_ms);
        Ok(table.thinned(stride_bytes))
    }

    /// Keeps one entry of its index for each stride.
    pub(crate) fn thinned(mut self, stride_bytes: u64) -> Table {
        for part in &mut self.footer.parts {
            part.thin(stride_bytes);
        }
        self
    }

    /// Opens a single table, which may have any name, with its whole index.
    pub(crate) async fn open_file(
        path: PathBuf,
        id: u64,
        nonce: Nonce,
        file_bytes: u64,
    ) -> Result<Table, StorageError> {
        let files = Rc::new(TableFiles::new(1, Rc::default()));
        let mut table = Table::open_in(&files, path, id, nonce, file_bytes).await?;
        table.save_run_list().await?;
        if let Some(list) = table.run_list().await? {
            list.refine(&mut table.footer);
        }
        Ok(table)
    }

    /// Opens a table. `files` manages its file.
    pub(crate) async fn open_in(
        files: &Rc<TableFiles>,
        path: PathBuf,
        id: u64,
        nonce: Nonce,
        file_bytes: u64,
    ) -> Result<Table, StorageError> {
        let failed = |source| not_opened(&path, source);
        let file = files.get(id, &path).await.map_err(failed)?;
        let found = file.len().map_err(failed)?;
        if found != file_bytes || found < 2 * BLOCK_BYTES as u64 {
            let position = found.min(file_bytes);
            return Err(StorageError::corrupt(
                &path,
                position,
                "the table has the wrong size",
            ));
        }
        let trailer = read_trailer(&file, &path, id, nonce, file_bytes).await?;
        let footer = read_footer(&file, &path, &trailer, nonce, file_bytes).await?;
        Ok(Table::new(files, path, nonce, footer, file_bytes))
    }

    /// Holds the file open for the table's readers, so that its name can be deleted. Returns
    /// whether that is possible.
    ///
    /// # Errors
    /// If the file can't be opened.
    pub(crate) async fn hold(&self) -> Result<bool, StorageError> {
        if self.held.get().is_some() {
            return Ok(true);
        }
        if self.merged.is_some() {
            // Its readers may need any of its members.
            return Ok(false);
        }
        let held = self.files.hold(self.id(), &self.path).await;
        let held = held.map_err(|source| not_opened(&self.path, source))?;
        Ok(held.is_some_and(|file| {
            // Another call may have been faster. One open file is enough.
            let _ = self.held.set(file);
            true
        }))
    }

    /// A table without a file.
    #[cfg(test)]
    pub(crate) fn without_file(footer: Footer) -> Table {
        let files = Rc::new(TableFiles::new(1, Rc::default()));
        let file_bytes = footer.data_bytes;
        Table::new(&files, PathBuf::new(), Nonce(0), footer, file_bytes)
    }

    /// Called once, when `tables` take over its files.
    pub(crate) fn hand_over(&self, tables: Vec<Rc<Table>>) {
        let is_first = self.successors.set(tables).is_ok();
        assert!(is_first, "table {} is replaced twice", self.id());
    }

    /// The time of the last append to the table, in ms since 1970.
    pub(crate) fn written_ms(&self) -> i64 {
        self.written_ms
    }

    pub(crate) fn id(&self) -> u64 {
        self.footer.id
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The file of another table of the lane, or its own.
    pub(crate) fn path_of(&self, id: u64) -> PathBuf {
        if id == self.id() {
            return self.path.clone();
        }
        self.path.with_file_name(names::table(id))
    }

    /// The id of the table that could not be read, if that is the error.
    pub(crate) fn unreadable<'a>(
        mut tables: impl Iterator<Item = &'a Rc<Table>>,
        error: &StorageError,
    ) -> Option<u64> {
        let file = error.failed_file()?;
        let has_file = |table: &&Rc<Table>| {
            table.path == file || table.member_ids().any(|id| table.path_of(id) == file)
        };
        tables.find(has_file).map(|table| table.id())
    }

    pub(crate) fn merged(&self) -> Option<&MergedIndex> {
        self.merged.as_deref()
    }

    /// The tables behind a merged index.
    pub(crate) fn member_ids(&self) -> impl Iterator<Item = u64> {
        let members = self.merged.iter().flat_map(|index| &index.members);
        members.map(|member| member.entry.id)
    }

    pub(crate) fn part(&self, at: usize) -> &TablePart {
        self.footer
            .parts
            .get(at)
            .expect("ranges name parts of their table")
    }

    /// Whether its batches are in former WAL files.
    pub(crate) fn is_adopted(&self) -> bool {
        self.footer.run_list.is_some()
    }

    /// The range of the blocks that contain `range`, which is not empty.
    pub(crate) fn blocks_of(&self, range: &Range<u64>) -> Range<u64> {
        self.block_start(range.start)..self.footer.block_at(range.end - 1).end
    }

    /// The start of the block that contains `position`.
    pub(crate) fn block_start(&self, position: u64) -> u64 {
        self.footer.block_at(position).start
    }

    /// The range of each single block in `blocks`.
    pub(crate) fn single_blocks(&self, blocks: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let from = move |start| (start < blocks.end).then(|| self.footer.block_at(start));
        std::iter::successors(from(blocks.start), move |block| from(block.end))
    }

    /// Reads whole blocks and verifies each.
    ///
    /// # Panics
    /// If `blocks` does not come from [`Table::blocks_of`].
    pub(crate) async fn read_blocks(&self, blocks: Range<u64>) -> Result<Buf, StorageError> {
        Ok(Buf::concat(
            &self.read_pieces(&blocks, READ_PIECE_BYTES / 2).await?,
        ))
    }

    /// As [`Table::read_blocks`], for work that the keeper paces.
    pub(crate) async fn scan_blocks(&self, blocks: Range<u64>) -> Result<Buf, StorageError> {
        let scanned = &self.files.scanned_bytes;
        scanned.set(scanned.get() + (blocks.end - blocks.start));
        self.read_blocks(blocks).await
    }

    /// As [`Table::read_blocks`], without a copy. Up to `window_bytes` are on the device at a time.
    pub(crate) async fn read_pieces(
        &self,
        blocks: &Range<u64>,
        window_bytes: usize,
    ) -> Result<Vec<Buf>, StorageError> {
        if self.is_adopted() {
            return self.read_whole_runs(blocks, window_bytes).await;
        }
        let whole = self.blocks_of(blocks);
        assert!(whole == *blocks, "{blocks:?} are not whole blocks");
        Ok(vec![self.read_sorted(blocks, window_bytes).await?])
    }

    async fn read_sorted(
        &self,
        blocks: &Range<u64>,
        window_bytes: usize,
    ) -> Result<Buf, StorageError> {
        let pages = blocks.start..blocks.end.next_multiple_of(BLOCK_BYTES as u64);
        let bytes = self
            .read_file(&[pages], window_bytes)
            .await?
            .slice(0..length(blocks));
        let first = length(&(0..blocks.start)) / self.footer.block_bytes;
        let crcs = self.footer.block_crcs.iter().skip(first);
        let mut position = blocks.start;
        for (block, crc) in bytes.chunks(self.footer.block_bytes).zip(crcs) {
            let mut holds = checksum(self.nonce, self.id(), position, block) == *crc;
            if planted::on("skip-table-crc") {
                holds = true;
            }
            if !holds {
                let what = "a block does not match its checksum";
                return Err(StorageError::corrupt(&self.path, position, what));
            }
            position += block.len() as u64;
            // Verifying a read of 50 MiB takes ten milliseconds.
            yield_if_needed().await;
        }
        assert!(position == blocks.end, "every block was verified");
        Ok(bytes)
    }

    async fn read_file(
        &self,
        ranges: &[Range<u64>],
        window_bytes: usize,
    ) -> Result<Buf, StorageError> {
        let read = self.files.read(self.id(), &self.path, ranges, window_bytes);
        read.await
    }

    /// The run list of an adopted table, from memory or from the disk. `None` for a sorted table.
    ///
    /// # Panics
    /// For a merged index.
    pub(crate) async fn run_list(&self) -> Result<Option<Rc<RunList>>, StorageError> {
        assert!(self.merged.is_none(), "a merged index has pages");
        let known = self.run_list.borrow().upgrade();
        let Some(place) = self.footer.run_list.filter(|_| known.is_none()) else {
            return Ok(known);
        };
        let turn = self.list_readers.join();
        turn.first().await;
        if let Some(known) = self.run_list.borrow().upgrade() {
            return Ok(Some(known));
        }
        let end = place.position + u64::from(place.bytes);
        let pages = place.position..end.next_multiple_of(BLOCK_BYTES as u64);
        let damaged = |what| StorageError::corrupt(&self.path, place.position, what);
        let pages = [pages];
        let read = match twice(|| self.read_file(&pages, READ_PIECE_BYTES)).await {
            Err(StorageError::Disk { source, .. }) if source.is_of_medium() => {
                return Err(damaged("the run list can't be read"));
            }
            read => read?,
        };
        let encoded = read.slice(0..place.bytes as usize);
        if checksum(self.nonce, self.id(), place.position, &encoded) != place.crc {
            return Err(damaged("the run list does not match its checksum"));
        }
        let list = RunList::decode(&encoded, &self.footer);
        let list = Rc::new(list.map_err(|_| damaged("the run list is not consistent"))?);
        self.run_list.replace(Rc::downgrade(&list));
        self.files.keep_run_list(Rc::clone(&list));
        Ok(Some(list))
    }

    /// Keeps the run list of an adopted table in memory if it is damaged on disk. That may read the
    /// whole file.
    ///
    /// # Errors
    /// The damage, if the list can't be rebuilt.
    pub(crate) async fn save_run_list(&self) -> Result<(), StorageError> {
        let damage = match self.run_list().await {
            Err(damage @ StorageError::Corrupt { .. }) => damage,
            other => return other.map(drop),
        };
        let file = self.files.get(self.id(), &self.path).await;
        let file = file.map_err(|source| not_opened(&self.path, source))?;
        let list = match Box::pin(rebuild(&file, &self.footer, self.nonce)).await {
            Err(source) if !source.is_of_medium() => {
                return Err(StorageError::disk(&self.path, source));
            }
            rebuilt => rebuilt.ok().flatten().ok_or(damage)?,
        };
        let list = self.rebuilt.get_or_init(|| Rc::new(list));
        self.run_list.replace(Rc::downgrade(list));
        Ok(())
    }

    /// Whether [`Table::save_run_list`] had to rebuild the list.
    pub(crate) fn has_rebuilt_run_list(&self) -> bool {
        self.rebuilt.get().is_some()
    }

    /// Selects the wanted batches from pieces with whole batches, which begin at `position`.
    /// Returns `Ok(None)` if there is no such batch before `wanted.upto`.
    ///
    /// # Errors
    /// The position of verified bytes that are no batch. This is a bug, or the table is forged.
    pub(crate) fn pick(
        pieces: &[Buf],
        mut position: u64,
        wanted: BatchRange,
    ) -> Result<Option<TableRead>, u64> {
        let mut read = TableRead {
            pieces: Vec::new(),
            is_full: false,
            next_offset: wanted.from,
            range: position..position,
        };
        for piece in pieces {
            let mut taken = 0..0;
            while let Some(rest) = piece.get(taken.end..).filter(|rest| !rest.is_empty()) {
                let info = BatchHeader::read(rest).filter(|info| info.size_bytes <= rest.len());
                let info = info.ok_or(position)?;
                let is_first = read.range.is_empty();
                read.is_full =
                    !is_first && length(&read.range) + info.size_bytes > wanted.max_bytes;
                if read.is_full || info.next_offset() > wanted.upto {
                    break;
                }
                position += info.size_bytes as u64;
                (taken.end, read.range.end) = (taken.end + info.size_bytes, position);
                if is_first && info.last_offset() < wanted.from {
                    (taken.start, read.range.start) = (taken.end, position);
                }
                read.next_offset = info.next_offset();
            }
            read.pieces
                .extend((!taken.is_empty()).then(|| piece.slice(taken.clone())));
            if taken.end < piece.len() {
                break;
            }
        }
        Ok((!read.range.is_empty()).then_some(read))
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.files.close(self.id());
        self.member_ids().for_each(|id| self.files.close(id));
    }
}

async fn read_trailer(
    file: &File,
    path: &Path,
    id: u64,
    nonce: Nonce,
    file_bytes: u64,
) -> Result<Trailer, StorageError> {
    let position = file_bytes - BLOCK_BYTES as u64;
    let failed = |source| StorageError::disk(path, source);
    let block = file.read_at(position, BLOCK_BYTES).await.map_err(failed)?;
    let damaged = |what| StorageError::corrupt(path, position, what);
    match Trailer::decode(&block, nonce, id) {
        TrailerRead::Valid(trailer) => {
            let end = trailer
                .footer_position
                .checked_add(u64::from(trailer.footer_bytes));
            let fits = end.is_some_and(|end| end <= position);
            let aligned = trailer.footer_position.is_multiple_of(BLOCK_BYTES as u64);
            if fits && aligned {
                Ok(trailer)
            } else {
                Err(damaged("the footer is outside of the file"))
            }
        }
        TrailerRead::OtherVersion(found) => Err(StorageError::OtherVersion {
            file: path.to_owned(),
            found,
            supported: ADOPTED_VERSION,
        }),
        TrailerRead::Invalid => Err(damaged("the trailer does not match its checksum")),
    }
}

async fn read_footer(
    file: &File,
    path: &Path,
    trailer: &Trailer,
    nonce: Nonce,
    file_bytes: u64,
) -> Result<Footer, StorageError> {
    let position = trailer.footer_position;
    let bytes = trailer.footer_bytes as usize;
    let aligned = bytes.next_multiple_of(BLOCK_BYTES);
    assert!(
        position + (aligned + BLOCK_BYTES) as u64 <= file_bytes,
        "checked with the trailer"
    );
    let failed = |source| StorageError::disk(path, source);
    let read = file.read_at(position, aligned).await.map_err(failed)?;
    let encoded = read.get(..bytes).unwrap_or_default();
    let damaged = |what| StorageError::corrupt(path, position, what);
    if checksum(nonce, trailer.id, position, encoded) != trailer.footer_crc {
        return Err(damaged("the footer does not match its checksum"));
    }
    let footer = Footer::decode(encoded, trailer.version);
    let footer = footer.map_err(|_| damaged("the footer is not consistent"))?;
    let list_end = footer
        .run_list
        .map_or(0, |list| list.position.saturating_add(list.bytes.into()));
    if footer.id != trailer.id || footer.data_bytes.max(list_end) > position {
        return Err(damaged("the footer belongs to another table"));
    }
    Ok(footer)
}

fn length(range: &Range<u64>) -> usize {
    usize::try_from(range.end - range.start).expect("reads fit memory")
}
