//! Restores a damaged block of a table from other replicas of its partitions.
//!
//! Replicas have the same batches, byte for byte, and the index says where they belong. The block
//! is written only if it then matches its checksum, so a replica that differs does no harm.
//!
//! Only batches can be restored, and only while another replica has them unchanged. Other damage
//! needs a repair of the stopped lane.

use std::ops::Range;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;
use streambus_shards::{Buf, BufMut, DiskError, File, OpenOptions};

use super::Lane;
use crate::error::StorageError;
use crate::salvage::read_around;
use crate::table::footer::{TablePart, checksum};
use crate::table::reader::Table;
use crate::wal::record::BLOCK_BYTES;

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
        let length = within_memory(block.end - block.start);
        let read = read_around(&file, block.start, length.next_multiple_of(BLOCK_BYTES)).await;
        let found = read.map_err(failed)?.0.slice(0..length);
        let mut bytes = found.to_vec();
        let parts = table.footer.parts.iter();
        let mut strides = parts.flat_map(|part| strides_in(part, &block));
        while !self.matches(&table, block.start, &bytes) {
            let Some(stride) = strides.next() else {
                return Ok(false);
            };
            if let Some((at, batches)) = stride.fetch(&block, &mut copy).await {
                // An earlier stride may have replaced sound bytes with those of another epoch.
                let mut alone = found.to_vec();
                alone.splice(at..at + batches.len(), batches.clone());
                bytes.splice(at..at + batches.len(), batches);
                if self.matches(&table, block.start, &alone) {
                    bytes = alone;
                }
            }
        }
        write(&file, block.start, &bytes).await.map_err(failed)?;
        table.read_blocks(block.clone()).await?;
        self.note_sound(&table, &block);
        self.state.borrow_mut().stats.damage_restored += 1;
        Ok(true)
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
        let (mut offset, mut position) = (self.offset, self.bytes.start);
        let (mut batches, mut found) = (Buf::from(Vec::new()), Vec::new());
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
