//! An object: batches as the log has them, and then their index.
//!
//! ```text
//! index    "SBI1", list of blocks, list of aborted transactions, those open at its start
//! block    end i64, largest timestamp i64, length u32, CRC-32
//! aborted  producer, first offset, offset of the marker, last stable offset there: i64 each
//! ```
//!
//! A block has its own checksum, because that of a batch omits the offset and the leader epoch.

use std::ops::Range;

use streambus_metadata::codec::{Bytes, put_many};
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::{AbortedTransaction, BatchView, RecordsError};

use crate::entry::{put_numbers, take_offset};
use crate::{Entry, Extent, FileId, OpenTransactions};

const INDEX_MAGIC: [u8; 4] = *b"SBI1";

/// Whole batches that one request downloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// The offset after the last one.
    pub end: Offset,
    /// Their largest timestamp, or -1.
    pub max_timestamp: i64,
    /// Their bytes.
    pub extent: Extent,
}

/// What an object has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectIndex {
    /// At least one, without bytes between them.
    pub blocks: Vec<Block>,
    /// Each aborted transaction that overlaps the object, even if its marker comes later. In the
    /// order of the markers.
    pub aborted: Vec<AbortedTransaction>,
    /// The transactions that are open at its start.
    pub open: OpenTransactions,
}

impl ObjectIndex {
    /// `None` if the bytes are not the index of this object.
    pub fn decode(object: &Entry, bytes: &[u8]) -> Option<ObjectIndex> {
        let mut input = Bytes(bytes.strip_prefix(&INDEX_MAGIC)?);
        let mut blocks = input.many(|input| {
            Some(Block {
                end: take_offset(input)?,
                max_timestamp: input.i64()?,
                extent: Extent::take(input, 0)?,
            })
        })?;
        let mut position = 0;
        for block in &mut blocks {
            block.extent.position = position;
            position = block.extent.range().end;
        }
        let aborted = input.many(|input| {
            Some(AbortedTransaction {
                producer_id: ProducerId(input.i64()?),
                first_offset: take_offset(input)?,
                last_offset: take_offset(input)?,
                last_stable_offset: take_offset(input)?,
            })
        })?;
        let open = OpenTransactions::take(&mut input)?;
        input.end()?;
        let fits = (position, blocks.last()?.end) == (object.bytes, object.end)
            && blocks.is_sorted_by(|one, next| one.end < next.end);
        fits.then_some(ObjectIndex {
            blocks,
            aborted,
            open,
        })
    }

    /// The aborted transactions that a consumer of these offsets must know.
    pub fn aborted_within(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = AbortedTransaction> {
        let first = self
            .aborted
            .partition_point(|it| it.last_offset < offsets.start);
        self.aborted[first..]
            .iter()
            .copied()
            .filter(move |it| it.concerns(offsets.start, offsets.end))
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend(INDEX_MAGIC);
        put_many(out, self.blocks.iter(), |out, block| {
            put_numbers(out, &[block.end.0, block.max_timestamp]);
            block.extent.put(out);
        });
        put_many(out, self.aborted.iter(), |out, it| {
            put_numbers(
                out,
                &[
                    it.producer_id.0,
                    it.first_offset.0,
                    it.last_offset.0,
                    it.last_stable_offset.0,
                ],
            );
        });
        self.open.put(out);
    }
}

/// Builds an object in memory.
pub struct ObjectWriter {
    offsets: Range<Offset>,
    bytes: Vec<u8>,
    index: ObjectIndex,
    block_bytes: usize,
    /// Of the last block.
    checksum: crc32fast::Hasher,
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// The transactions that are open at its end.
    pub(crate) open: OpenTransactions,
}

impl ObjectWriter {
    /// An object from an offset on, where these transactions are open. Only a block of one batch
    /// exceeds `block_bytes`.
    pub fn new(
        start: Offset,
        open: OpenTransactions,
        block_bytes: usize,
        capacity: usize,
    ) -> ObjectWriter {
        ObjectWriter {
            offsets: start..start,
            bytes: Vec::with_capacity(capacity),
            index: ObjectIndex {
                blocks: Vec::new(),
                aborted: Vec::new(),
                open: open.clone(),
            },
            block_bytes,
            checksum: crc32fast::Hasher::new(),
            epochs: Vec::new(),
            open,
        }
    }

    /// Its offsets so far.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// The bytes of its batches so far.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Adds the next batch.
    ///
    /// # Errors
    /// If it is damaged, or does not follow the last one.
    pub fn push(&mut self, batch: &BatchView<'_>) -> Result<(), RecordsError> {
        batch.verify()?;
        // A log may start within its first batch.
        let overlaps = !self.bytes.is_empty() && batch.base_offset() < self.offsets.end;
        if overlaps || batch.next_offset() <= self.offsets.end {
            return Err(RecordsError::Invalid("it does not follow the last batch"));
        }
        let bytes = batch.as_bytes();
        let epoch = batch.partition_leader_epoch();
        let fits = |last: &mut Block| last.extent.bytes as usize + bytes.len() <= self.block_bytes;
        let last = self.index.blocks.pop_if(fits);
        if last.is_none() {
            self.checksum.reset();
        }
        self.checksum.update(bytes);
        let before = last.map_or(0, |last| last.extent.bytes as usize);
        let position = (self.bytes.len() - before) as u64;
        self.index.blocks.push(Block {
            end: batch.next_offset(),
            max_timestamp: batch
                .max_timestamp()
                .max(last.map_or(-1, |last| last.max_timestamp)),
            extent: Extent::new(
                position,
                before + bytes.len(),
                self.checksum.clone().finalize(),
            ),
        });
        self.bytes.extend_from_slice(bytes);
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.epochs.push((epoch, batch.base_offset()));
        }
        self.open.pass(batch);
        self.offsets.end = batch.next_offset();
        Ok(())
    }

    /// The entry and the bytes of the object.
    ///
    /// # Panics
    /// Without a batch.
    pub fn finish(
        mut self,
        id: FileId,
        aborted: Vec<AbortedTransaction>,
        now_ms: i64,
    ) -> (Entry, Vec<u8>) {
        let timestamps = self.index.blocks.iter().map(|block| block.max_timestamp);
        let max_timestamp = timestamps.max().expect("an object has a batch");
        let bytes = self.bytes.len();
        self.index.aborted = aborted;
        self.index.put(&mut self.bytes);
        let index = &self.bytes[bytes..];
        let entry = Entry {
            level: 0,
            id,
            start: self.offsets.start,
            end: self.offsets.end,
            bytes: bytes as u64,
            max_timestamp,
            newest_ms: if max_timestamp < 0 {
                now_ms
            } else {
                max_timestamp
            },
            contents: Extent::new(bytes as u64, index.len(), crc32fast::hash(index)),
        };
        (entry, self.bytes)
    }
}
