//! Reads the file of a merged index. Where it is damaged, the members have the same.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use streambus_shards::disk::READ_PIECE_BYTES;
use streambus_shards::{Buf, yield_if_needed};

use super::{
    IndexBuilder, IndexMember, IndexSection, MemberRun, MergedIndex, PAGE_RUNS, decode_trailer,
    run_bytes,
};
use crate::error::StorageError;
use crate::names;
use crate::salvage::twice;
use crate::table::files::TableFiles;
use crate::table::footer::{ADOPTED_VERSION, Footer, checksum};
use crate::table::reader::Table;
use crate::table::runs::LocatedRun;
use crate::wal::record::{BLOCK_BYTES, Nonce};

/// The most pages in memory: 8 MiB. A reader needs one or two.
const PAGES_KEPT_MAX: usize = 2_048;
/// The pages that one read verifies: 256 KiB.
const PAGES_VERIFIED_AT_ONCE: usize = 64;

/// The pages of a lane's merged indexes that were read last, by the index's id and their number.
#[derive(Debug, Default)]
pub(crate) struct PageCache {
    pages: BTreeMap<(u64, usize), Rc<[MemberRun]>>,
    oldest_first: VecDeque<(u64, usize)>,
}

impl PageCache {
    fn insert(&mut self, key: (u64, usize), runs: Rc<[MemberRun]>) {
        if self.pages.insert(key, runs).is_none() {
            self.oldest_first.push_back(key);
        }
        let is_full = self.pages.len() > PAGES_KEPT_MAX;
        if let Some(oldest) = self.oldest_first.pop_front_if(|_| is_full) {
            self.pages.remove(&oldest);
        }
    }
}

/// The file of a merged index.
#[derive(Clone, Copy)]
struct IndexFile<'a> {
    files: &'a Rc<TableFiles>,
    path: &'a Path,
    id: u64,
    nonce: Nonce,
}

impl IndexFile<'_> {
    fn damaged(self, position: u64) -> StorageError {
        StorageError::corrupt(self.path, position, "the merged index is not valid")
    }

    async fn read(self, blocks: Range<u64>) -> Result<Buf, StorageError> {
        let blocks = [blocks];
        twice(|| {
            self.files
                .read(self.id, self.path, &blocks, READ_PIECE_BYTES)
        })
        .await
    }

    async fn section(self, section: IndexSection) -> Result<Buf, StorageError> {
        let blocks = self.read(section.blocks()).await?;
        let bytes = blocks.slice(0..section.bytes as usize);
        let holds = checksum(self.nonce, self.id, section.position, &bytes) == section.crc;
        holds
            .then_some(bytes)
            .ok_or_else(|| self.damaged(section.position))
    }

    async fn head(self) -> Result<(MergedIndex, Footer), StorageError> {
        let file = self.files.get(self.id, self.path).await;
        let file_bytes = file.and_then(|file| file.len());
        let file_bytes = file_bytes.map_err(|source| StorageError::disk(self.path, source))?;
        let position = file_bytes.checked_sub(BLOCK_BYTES as u64);
        let position = position.filter(|position| position.is_multiple_of(BLOCK_BYTES as u64));
        let position = position.ok_or_else(|| self.damaged(file_bytes))?;
        let trailer = self.read(position..file_bytes).await?;
        let head = decode_trailer(&trailer, file_bytes).map_err(|_| self.damaged(position))?;
        let decoded = MergedIndex::decode_head(&self.section(head).await?, file_bytes);
        let own = decoded.ok().filter(|(_, footer)| footer.id == self.id);
        own.ok_or_else(|| self.damaged(head.position))
    }

    async fn footer_of(self, member: &IndexMember) -> Result<Footer, StorageError> {
        let footer = Footer::decode(&self.section(member.footer).await?, ADOPTED_VERSION);
        let own = footer.ok().filter(|footer| footer.id == member.entry.id);
        own.ok_or_else(|| self.damaged(member.footer.position))
    }
}

impl Table {
    /// Opens the merged index `id` as a table. Reads nothing of its members.
    pub(crate) async fn open_merged(
        files: &Rc<TableFiles>,
        dir: &Path,
        nonce: Nonce,
        id: u64,
    ) -> Result<Table, StorageError> {
        let path = dir.join(names::index(id));
        let file = IndexFile {
            files,
            path: &path,
            id,
            nonce,
        };
        let (index, footer) = file.head().await.inspect_err(|_| files.close(id))?;
        Ok(Table::of_index(files, path, nonce, footer, index))
    }

    fn index_file(&self) -> IndexFile<'_> {
        IndexFile {
            files: &self.files,
            path: self.path(),
            id: self.id(),
            nonce: self.nonce,
        }
    }

    /// Opens a member of its index as a table of its own.
    pub(crate) async fn open_member(&self, member: &IndexMember) -> Result<Table, StorageError> {
        let id = member.entry.id;
        let file_bytes = member.entry.file_bytes;
        let path = self.path_of(id);
        let mut table = match self.index_file().footer_of(member).await {
            Ok(footer) => Table::new(&self.files, path, self.nonce, footer, file_bytes),
            Err(error) => {
                self.note_unusable(error)?;
                Table::open_in(&self.files, path, id, self.nonce, file_bytes).await?
            }
        };
        table.written_ms = member.entry.written_ms.unwrap_or(self.written_ms);
        Ok(table)
    }

    /// Has the keeper replace the index after a failed read, or returns an error that is no damage.
    fn note_unusable(&self, error: StorageError) -> Result<(), StorageError> {
        if error.is_out_of_descriptors() {
            return Err(error);
        }
        tracing::debug!(%error, "a merged index can't be read; reading its tables");
        self.files.note_damaged_index(self.id());
        Ok(())
    }

    /// The runs of its index that have bytes in this range of the table.
    pub(in crate::table) async fn merged_runs(
        &self,
        index: &MergedIndex,
        bytes: &Range<u64>,
    ) -> Result<Vec<LocatedRun>, StorageError> {
        if index.is_remainder() {
            return Err(Box::pin(self.remainder_error(index)).await);
        }
        let starts = &index.page_starts;
        let first = starts.partition_point(|start| *start <= bytes.start) - 1;
        let end = starts.partition_point(|start| *start < bytes.end);
        let mut found = Vec::new();
        for page in first..end {
            let mut position = index.page_bytes(page, &self.footer).start;
            for run in self.page(index, page).await?.iter() {
                let next = position + u64::from(run.bytes);
                if position < bytes.end && bytes.start < next {
                    let member = index.members.get(run.member as usize);
                    found.push(LocatedRun {
                        position,
                        table: member.expect("pages name members").entry.id,
                        run: run.in_member(),
                    });
                }
                position = next;
            }
        }
        Ok(found)
    }

    async fn page(
        &self,
        index: &MergedIndex,
        page: usize,
    ) -> Result<Rc<[MemberRun]>, StorageError> {
        let key = (self.id(), page);
        if let Some(runs) = self.files.pages.borrow().pages.get(&key) {
            return Ok(Rc::clone(runs));
        }
        let mut runs = None;
        if index.rebuilt.get().is_none() {
            match self.read_pages(index, page..page + 1).await {
                Ok(mut pages) => runs = pages.pop(),
                Err(error) => self.note_unusable(error)?,
            }
        }
        let runs: Rc<[MemberRun]> = if let Some(runs) = runs {
            runs.into()
        } else {
            let all = Box::pin(self.rebuilt_runs(index)).await?;
            let runs = all.chunks(PAGE_RUNS).nth(page);
            runs.expect("they were compared with the pages").into()
        };
        self.files.pages.borrow_mut().insert(key, Rc::clone(&runs));
        Ok(runs)
    }

    async fn read_pages(
        &self,
        index: &MergedIndex,
        pages: Range<usize>,
    ) -> Result<Vec<Vec<MemberRun>>, StorageError> {
        let position = |page: usize| index.pages_position + (page * BLOCK_BYTES) as u64;
        let file = self.index_file();
        let blocks = file
            .read(position(pages.start)..position(pages.end))
            .await?;
        let decode = |(page, block)| {
            let runs = index.decode_page(block, page, &self.footer, self.nonce);
            runs.map_err(|_| file.damaged(position(page)))
        };
        pages.zip(blocks.chunks(BLOCK_BYTES)).map(decode).collect()
    }

    /// The runs of all pages, from the members. They stay in memory until the index is split.
    async fn rebuilt_runs<'a>(
        &self,
        index: &'a MergedIndex,
    ) -> Result<&'a [MemberRun], StorageError> {
        let turn = self.list_readers.join();
        turn.first().await;
        if let Some(runs) = index.rebuilt.get() {
            return Ok(runs);
        }
        let mut builder = IndexBuilder::new(self.nonce, self.id(), u64::MAX);
        for member in &index.members {
            let table = self.open_member(member).await?;
            table.save_run_list().await?;
            let list = table.run_list().await?.expect("members are adopted");
            builder.add(member.entry.clone(), &table.footer, &list);
            yield_if_needed().await;
        }
        let runs = builder.into_runs();
        let sizes = (0..index.page_starts.len()).map(|page| {
            let bytes = index.page_bytes(page, &self.footer);
            bytes.end - bytes.start
        });
        if !sizes.eq(runs.chunks(PAGE_RUNS).map(run_bytes)) {
            return Err(self.index_file().damaged(0));
        }
        Ok(index.rebuilt.get_or_init(|| runs))
    }

    /// Reads the whole file of its index, and has the keeper replace it if it is damaged.
    pub(crate) async fn verify_index(&self, index: &MergedIndex) {
        // An open file would hide that its name is gone.
        self.files.close(self.id());
        let verified = async {
            let file = self.index_file();
            file.head().await?;
            for member in &index.members {
                file.footer_of(member).await?;
            }
            self.verify_pages(index).await
        };
        // Without a file descriptor, the next pass checks it.
        let _ = verified.await.or_else(|error| self.note_unusable(error));
    }

    async fn verify_pages(&self, index: &MergedIndex) -> Result<(), StorageError> {
        let count = index.page_starts.len();
        for first in (0..count).step_by(PAGES_VERIFIED_AT_ONCE) {
            let end = count.min(first + PAGES_VERIFIED_AT_ONCE);
            self.read_pages(index, first..end).await?;
        }
        Ok(())
    }

    /// Whether reads find each run of its index without opening a member.
    pub(crate) async fn locates_all_runs(&self, index: &MergedIndex) -> bool {
        !index.is_remainder()
            && (index.rebuilt.get().is_some() || self.verify_pages(index).await.is_ok())
    }
}
