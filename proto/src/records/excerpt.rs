//! Writes a batch with some records of another one, without encoding them again.

use super::batch::{Attributes, BATCH_BYTES_MIN, BatchView, LENGTH_PREFIX_BYTES, at};
use super::patch::{put, set_crc};

/// An uncompressed batch that is being written at the end of a buffer.
///
/// It has the base offset, the timestamps, the producer and the flags of the original. So the
/// deltas in the copied records keep their meaning. It ends with its last record.
#[derive(Debug)]
pub struct BatchExcerpt {
    /// Its position in the buffer.
    start: usize,
    attributes: Attributes,
    record_count: i32,
    last_offset_delta: i32,
}

impl BatchExcerpt {
    /// Begins an excerpt of `original` at the end of `out`.
    pub fn begin(original: &BatchView<'_>, out: &mut Vec<u8>) -> BatchExcerpt {
        let start = out.len();
        let header = original.as_bytes().get(..BATCH_BYTES_MIN);
        out.extend_from_slice(header.unwrap_or_default());
        BatchExcerpt {
            start,
            attributes: Attributes(original.attributes().0 & !Attributes::CODEC),
            record_count: 0,
            last_offset_delta: -1,
        }
    }

    /// Adds a record of the original: its bytes with their length, and its offset delta.
    ///
    /// # Panics
    /// If the offset delta is not above the last one.
    pub fn push(&mut self, record: &[u8], offset_delta: i32, out: &mut Vec<u8>) {
        assert!(
            offset_delta > self.last_offset_delta,
            "offset deltas only grow"
        );
        out.extend_from_slice(record);
        self.record_count += 1;
        self.last_offset_delta = offset_delta;
    }

    /// Completes the batch. If it has all records and offsets of the original, the original takes
    /// its place, unless that is larger.
    ///
    /// # Panics
    /// If the batch exceeds 2^31 bytes.
    pub fn finish(self, original: &BatchView<'_>, out: &mut Vec<u8>) {
        let is_whole = self.record_count == original.record_count()
            && self.last_offset_delta == original.last_offset_delta();
        if is_whole && original.as_bytes().len() <= out.len() - self.start {
            out.truncate(self.start);
            out.extend_from_slice(original.as_bytes());
            return;
        }
        let batch = out.get_mut(self.start..).unwrap_or_default();
        let length = i32::try_from(batch.len() - LENGTH_PREFIX_BYTES).expect("below 2^31 bytes");
        put::<{ at::BATCH_LENGTH }, 4>(batch, length.to_be_bytes());
        put::<{ at::ATTRIBUTES }, 2>(batch, self.attributes.0.to_be_bytes());
        put::<{ at::LAST_OFFSET_DELTA }, 4>(batch, self.last_offset_delta.to_be_bytes());
        put::<{ at::RECORD_COUNT }, 4>(batch, self.record_count.to_be_bytes());
        set_crc(batch);
    }
}
