//! What a table stores for a partition besides its batches: leader epochs, the state of its
//! producers, and aborted transactions.
//!
//! The epochs are in the footer. The rest is after the part's batches, and is only read when it is
//! needed.

use std::ops::Range;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::AbortedTransaction;
use streambus_shards::Buf;

use super::footer::TablePart;
use super::reader::Table;
use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::error::StorageError;

/// The size of an aborted transaction: four numbers.
pub(crate) const ABORTED_BYTES: usize = 32;

/// Leader epochs, each with its first offset.
pub(crate) type Epochs = Vec<(LeaderEpoch, Offset)>;

/// The notes after the batches of a part: the state of its producers, and then its aborted
/// transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Notes {
    /// The offset up to which the state of the producers includes all batches. `None` if the table
    /// does not have this state.
    pub(crate) producers_at: Option<Offset>,
    /// The size of this state. 0 if there were no producers.
    pub(crate) producers_bytes: u32,
    /// The number of aborted transactions whose markers are in the part.
    pub(crate) aborted_count: u32,
}

impl Notes {
    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.producers_bytes) + u64::from(self.aborted_count) * ABORTED_BYTES as u64
    }
}

/// The owner's state of a partition's producers. This crate does not interpret the bytes.
#[derive(Debug, Clone)]
pub(crate) struct ProducerState {
    /// The state includes all batches before this offset.
    pub(crate) offset: Offset,
    pub(crate) bytes: Buf,
}

pub(crate) fn encode_aborted(transactions: &[AbortedTransaction]) -> Vec<u8> {
    let mut encoder = Encoder::with_capacity(transactions.len() * ABORTED_BYTES);
    for one in transactions {
        encoder.i64(one.producer_id.0);
        encoder.i64(one.first_offset.0);
        encoder.i64(one.last_offset.0);
        encoder.i64(one.last_stable_offset.0);
    }
    encoder.finish()
}

/// Decodes the bytes of whole transactions from [`encode_aborted`].
pub(crate) fn decode_aborted(bytes: &[u8]) -> impl Iterator<Item = AbortedTransaction> {
    let decode = |entry: &[u8]| -> Result<AbortedTransaction, MalformedBytes> {
        let mut decoder = Decoder::new(entry);
        Ok(AbortedTransaction {
            producer_id: ProducerId(decoder.i64()?),
            first_offset: Offset(decoder.i64()?),
            last_offset: Offset(decoder.i64()?),
            last_stable_offset: Offset(decoder.i64()?),
        })
    };
    let (entries, _) = bytes.as_chunks::<ABORTED_BYTES>();
    entries.iter().filter_map(move |entry| decode(entry).ok())
}

impl TablePart {
    /// The position of the state of the producers.
    pub(crate) fn producers_range(&self) -> Range<u64> {
        let start = self.position + self.bytes;
        start..start + u64::from(self.notes.producers_bytes)
    }

    /// The position of the aborted transactions with these numbers.
    pub(crate) fn aborted_range(&self, numbers: Range<u32>) -> Range<u64> {
        assert!(
            numbers.end <= self.notes.aborted_count,
            "aborted transactions that are not there"
        );
        let first = self.producers_range().end;
        let at = |number: u32| first + u64::from(number) * ABORTED_BYTES as u64;
        at(numbers.start)..at(numbers.end)
    }
}

impl Table {
    /// Reads the state of a part's producers, if the table has it.
    pub(crate) async fn producers(
        &self,
        part: &TablePart,
    ) -> Result<Option<ProducerState>, StorageError> {
        let Some(offset) = part.notes.producers_at else {
            return Ok(None);
        };
        let bytes = self.read_exactly(part.producers_range()).await?;
        Ok(Some(ProducerState { offset, bytes }))
    }

    /// Reads the aborted transactions of a part with these numbers.
    pub(crate) async fn aborted(
        &self,
        part: &TablePart,
        numbers: Range<u32>,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let bytes = self.read_exactly(part.aborted_range(numbers)).await?;
        Ok(decode_aborted(&bytes).collect())
    }

    /// Reads these bytes, and verifies the blocks that contain them.
    pub(crate) async fn read_exactly(&self, range: Range<u64>) -> Result<Buf, StorageError> {
        if range.is_empty() {
            return Ok(Buf::empty());
        }
        let blocks = self.blocks_of(&range);
        let start = usize::try_from(range.start - blocks.start).expect("within a block");
        let length = usize::try_from(range.end - range.start).expect("notes fit memory");
        let bytes = self.read_blocks(blocks).await?;
        Ok(bytes.slice(start..start + length))
    }
}
