//! Restores a damaged block of a table from other replicas of its partitions.
//!
//! Replicas have the same batches, byte for byte, and the index says where they belong. The block
//! is written only if it then matches its checksum, so a replica that differs does no harm.
//!
//! Only batches can be restored, and only while another replica has them unchanged. Other damage
//! needs a repair of the stopped lane.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;
use streambus_shards::{Buf, BufMut, DiskError, File, OpenOptions};

use super::Lane;
use crate::error::StorageError;
use crate::salvage::read_around;
use crate::table::adopted::FileRun;
use crate::table::footer::{TablePart, checksum};
use crate::table::reader::Table;
use crate::wal::record::BLOCK_BYTES;
use crate::wal::record::record_bytes;

/// A block of a table that can't be read, or does not match its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DamagedBlock {
    table: u64,
    position: u64,
}

/// The batches between two entries of a table's index.
struct Stride {
    key: PartitionKey,
    offset: Offset,
    bytes: Range<u64>,
}

impl Lane {
    /// The blocks that are known to be damaged. There are at most 1,024.
    pub fn damaged_blocks(&self) -> Vec<DamagedBlock> {
        let state = self.state.borrow();
        let places = state.damage.places();
        let is_data = |(table, position): &(u64, u64)| {
            let live = state.tables.get(*table);
            live.is_some_and(|live| *position < live.table.footer.data_bytes)
        };
        places
            .filter(is_data)
            .map(|(table, position)| DamagedBlock { table, position })
            .collect()
    }

    /// The partitions with records in these blocks, or in a table whose index can't be rebuilt.
    /// A cut at the offset removes them, and reads nothing that is damaged.
    pub fn lost_from(&self, blocks: &[DamagedBlock]) -> BTreeMap<PartitionKey, Offset> {
        let state = self.state.borrow();
        let mut lost = BTreeMap::new();
        let places = blocks.iter().map(|block| (block.table, block.position));
        let places = places.chain(state.with_lost_index());
        for (key, start) in places.flat_map(|place| state.ranges_at(place)) {
            let first = lost.entry(key).or_insert(start);
            *first = start.min(*first);
        }
        lost
    }

    /// Tries to restore a block. Returns whether it is sound now. `replica` returns some whole
    /// batches of another replica of a partition, from an offset on.
    ///
    /// # Errors
    /// If the disk fails. The block still counts as damaged then.
    pub async fn restore(
        &self,
        damaged: DamagedBlock,
        mut copy: impl AsyncFnMut(PartitionKey, Offset) -> Option<Buf>,
    ) -> Result<bool, StorageError> {
        let Some(table) = self.table(damaged.table) else {
            return Ok(false);
        };
        let block = table.blocks_of(&(damaged.position..damaged.position + 1));
        let failed = |source| StorageError::disk(table.path(), source);
        let options = OpenOptions {
            write: true,
            direct: true,
            ..OpenOptions::default()
        };
        let file = File::open(table.path(), options).await.map_err(failed)?;
        if let Some(list) = table.run_list().await? {
            let mut are_sound = true;
            for run in list.within(&block) {
                let restored = self.restore_run(&table, &file, run, &mut copy).await;
                are_sound &= restored.map_err(failed)?;
            }
            if !are_sound {
                return Ok(false);
            }
        } else {
            // The index on disk has shorter strides, so the replica needs fewer of the batches.
            let path = table.path().to_owned();
            let whole = Table::open_file(path, table.id(), self.nonce, table.file_bytes).await;
            let restoring =
                self.restore_block(whole.as_ref().unwrap_or(&table), &file, &block, copy);
            if !restoring.await.map_err(failed)? {
                return Ok(false);
            }
        }
        table.read_blocks(block.clone()).await?;
        self.note_sound(&table, &block);
        self.state.borrow_mut().stats.damage_restored += 1;
        Ok(true)
    }

    /// Restores a run of an adopted table, unless it is sound. The WAL's headers between its
    /// batches differ from node to node, but nothing reads them any more.
    async fn restore_run(
        &self,
        table: &Table,
        file: &File,
        run: &FileRun,
        copy: &mut impl AsyncFnMut(PartitionKey, Offset) -> Option<Buf>,
    ) -> Result<bool, DiskError> {
        let pages = run.pages();
        let place = |position: u64| within_memory(position - pages.start);
        let is_sound = |bytes: &Buf| {
            let stored = bytes.slice(place(run.in_file.start)..place(run.in_file.end));
            run.verified(&stored, self.nonce, table.id()).is_some()
        };
        let (found, unreadable) = read_around(file, pages.start, place(pages.end)).await?;
        if unreadable.is_none() && is_sound(&found) {
            return Ok(true);
        }
        let part = table
            .footer
            .parts
            .iter()
            .rfind(|part| part.position <= run.bytes.start);
        let Some((key, offset)) = part.map(|part| part.key).zip(run.offset) else {
            return Ok(false);
        };
        let stride = Stride {
            key,
            offset,
            bytes: run.bytes.clone(),
        };
        let Some((_, batches)) = stride.fetch(&run.bytes, copy).await else {
            return Ok(false);
        };
        let mut bytes = found.to_vec();
        let mut at = place(run.in_file.start);
        for batch in streambus_proto::records::Batches::new(&batches).map_while(Result::ok) {
            let batch = batch.as_bytes();
            let Some(room) = bytes.get_mut(at..at + batch.len()) else {
                return Ok(false);
            };
            room.copy_from_slice(batch);
            at += record_bytes(batch.len());
        }
        let bytes = Buf::from(bytes);
        if !is_sound(&bytes) {
            return Ok(false);
        }
        write(file, pages.start, &bytes).await.map(|()| true)
    }

    async fn restore_block(
        &self,
        table: &Table,
        file: &File,
        block: &Range<u64>,
        mut copy: impl AsyncFnMut(PartitionKey, Offset) -> Option<Buf>,
    ) -> Result<bool, DiskError> {
        let length = within_memory(block.end - block.start);
        let read = read_around(file, block.start, length.next_multiple_of(BLOCK_BYTES)).await;
        let found = read?.0.slice(0..length);
        let mut bytes = found.to_vec();
        let parts = table.footer.parts.iter();
        let mut strides = parts.flat_map(|part| strides_in(part, block));
        while !self.matches(table, block.start, &bytes) {
            let Some(stride) = strides.next() else {
                return Ok(false);
            };
            if let Some((at, batches)) = stride.fetch(block, &mut copy).await {
                // An earlier stride may have replaced sound bytes with those of another epoch.
                let mut alone = found.to_vec();
                alone.splice(at..at + batches.len(), batches.clone());
                bytes.splice(at..at + batches.len(), batches);
                if self.matches(table, block.start, &alone) {
                    bytes = alone;
                }
            }
        }
        write(file, block.start, &bytes).await.map(|()| true)
    }

    fn matches(&self, table: &Table, position: u64, block: &[u8]) -> bool {
        let number = within_memory(position / table.footer.block_bytes as u64);
        table.footer.block_crcs.get(number)
            == Some(&checksum(self.nonce, table.id(), position, block))
    }
}

/// The strides of a part that have bytes in a block.
fn strides_in(part: &TablePart, block: &Range<u64>) -> impl Iterator<Item = Stride> {
    let first = part
        .index
        .partition_point(|entry| entry.position <= block.start);
    let entries = part.index.iter().enumerate().skip(first.saturating_sub(1));
    let strides = entries.map(|(at, entry)| Stride {
        key: part.key,
        offset: entry.offset,
        bytes: entry.position..part.stride_end(at),
    });
    strides
        .take_while(|stride| stride.bytes.start < block.end)
        .filter(|stride| stride.bytes.end > block.start)
}

impl Stride {
    /// The bytes of the stride that are in `block`, and their place there. `None` if the batches of
    /// the replica have other offsets or sizes, for example because it was compacted.
    async fn fetch(
        &self,
        block: &Range<u64>,
        copy: &mut impl AsyncFnMut(PartitionKey, Offset) -> Option<Buf>,
    ) -> Option<(usize, Vec<u8>)> {
        let mut offset = self.offset;
        let mut position = self.bytes.start;
        let mut batches = Buf::from(Vec::new());
        let mut found = Vec::new();
        while position < self.bytes.end {
            if batches.is_empty() {
                batches = copy(self.key, offset).await?;
            }
            let header = BatchHeader::read(&batches)?;
            if position == self.bytes.start && header.base_offset != self.offset {
                return None;
            }
            let batch = batches.get(..header.size_bytes)?;
            let end = position + batch.len() as u64;
            let in_batch = |at: u64| within_memory(at.clamp(position, end) - position);
            found.extend_from_slice(batch.get(in_batch(block.start)..in_batch(block.end))?);
            batches = batches.slice(header.size_bytes..batches.len());
            (offset, position) = (header.next_offset(), end);
        }
        let at = within_memory(self.bytes.start.saturating_sub(block.start));
        (position == self.bytes.end).then_some((at, found))
    }
}

/// The last block of a table may be short. Zeros follow it.
async fn write(file: &File, position: u64, block: &[u8]) -> Result<(), DiskError> {
    let length = block.len().next_multiple_of(BLOCK_BYTES);
    let mut aligned = BufMut::with_capacity(length);
    aligned.extend_from_slice(block);
    aligned.put_zeros(length - block.len());
    file.write_at(position, &aligned.freeze()).await?;
    file.datasync().await
}

fn within_memory(bytes: u64) -> usize {
    usize::try_from(bytes).expect("blocks and batches fit the memory")
}
