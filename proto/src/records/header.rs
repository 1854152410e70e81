//! A copy of a batch's header.

use super::batch::{Attributes, BATCH_BYTES_MIN, BatchView, batch_bytes};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// The header of a batch, for code that has no access to the whole batch or keeps the header
/// longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record. The value from a producer has no meaning.
    pub base_offset: Offset,
    /// Last offset minus base offset. Compaction removes records but keeps their offsets.
    pub last_offset_delta: i32,
    /// The size of the whole batch with its header.
    pub size_bytes: usize,
    /// Epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// The CRC-32C in the header, which covers everything from the attributes on.
    pub crc: u32,
    /// The attributes field.
    pub attributes: Attributes,
    /// The timestamp that the records' timestamp deltas refer to, in milliseconds since 1970.
    pub base_timestamp: i64,
    /// The largest timestamp of the records, in milliseconds since 1970, or -1 if there is none.
    pub max_timestamp: i64,
    /// The producer's id. `None` if the producer is not idempotent.
    pub producer_id: Option<ProducerId>,
    /// The producer's epoch. Has no meaning without a producer id.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the first record. Has no meaning without a producer id.
    pub base_sequence: i32,
    /// The number of records according to the header.
    pub record_count: i32,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`, which may end before the batch does. `None` if
    /// this cannot be the start of a batch.
    pub fn read(bytes: &[u8]) -> Option<BatchHeader> {
        let fields = bytes.first_chunk::<BATCH_BYTES_MIN>()?;
        let size_bytes = batch_bytes(fields).ok()?;
        let header = BatchHeader {
            size_bytes,
            ..BatchView::of_header(fields).header()
        };
        let last = header
            .base_offset
            .0
            .checked_add(header.last_offset_delta.into());
        let in_a_log = header.base_offset.0 >= 0 && header.last_offset_delta >= 0;
        (in_a_log && last.is_some_and(|last| last < i64::MAX)).then_some(header)
    }

    /// The same header with another offset and leader epoch.
    #[must_use]
    pub fn placed(self, base_offset: Offset, leader_epoch: LeaderEpoch) -> BatchHeader {
        BatchHeader {
            base_offset,
            leader_epoch,
            ..self
        }
    }

    /// Offset of the last record.
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0 + i64::from(self.last_offset_delta))
    }

    /// The offset after the batch.
    pub fn next_offset(&self) -> Offset {
        self.last_offset().next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{
        BatchBuilder, Codec, NewRecord, set_base_offset, set_partition_leader_epoch,
    };

    fn batch() -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(7), ProducerEpoch(2), 9);
        for timestamp in [1_000, 3_000, 2_000] {
            builder.push(&NewRecord {
                timestamp,
                value: Some(b"value"),
                ..NewRecord::default()
            });
        }
        builder.build()
    }

    #[test]
    fn a_header_says_what_its_batch_says() {
        // Proves that a header read from the front of a batch equals the header of the whole batch,
        // including the base offset and the leader epoch.
        let mut bytes = batch();
        set_base_offset(&mut bytes, Offset(40));
        set_partition_leader_epoch(&mut bytes, LeaderEpoch(3));
        let header = BatchHeader::read(&bytes[..BATCH_BYTES_MIN]).unwrap();
        let (view, _) = BatchView::split_first(&bytes).unwrap();
        assert_eq!(header, view.header());
        assert_eq!(header.size_bytes, bytes.len());
        assert_eq!(
            (header.last_offset(), header.next_offset()),
            (Offset(42), Offset(43))
        );
        assert_eq!((header.max_timestamp, header.record_count), (3_000, 3));
        assert_eq!(
            (header.producer_id, header.base_sequence),
            (Some(ProducerId(7)), 9)
        );
        let unplaced = BatchHeader::read(&batch()).unwrap();
        assert_eq!(unplaced.placed(Offset(40), LeaderEpoch(3)), header);
    }

    #[test]
    fn bytes_that_begin_no_batch_of_a_log_are_refused() {
        // Proves that short, old, negative and overflowing headers are refused and no panic.
        let sound = batch();
        assert!(BatchHeader::read(&sound[..BATCH_BYTES_MIN - 1]).is_none());
        let cases: [(usize, &[u8]); 5] = [
            (16, &[1]),
            (8, &[0xff; 4]),
            (8, &[0, 0, 0, 48]),
            (23, &[0xff; 4]),
            (0, &[0xff; 8]),
        ];
        for (at, field) in cases {
            let mut bytes = sound.clone();
            bytes[at..at + field.len()].copy_from_slice(field);
            assert!(BatchHeader::read(&bytes).is_none(), "{field:?} at {at}");
        }
        let mut overflow = sound;
        overflow[0..8].copy_from_slice(&(i64::MAX - 2).to_be_bytes());
        assert!(BatchHeader::read(&overflow).is_none());
    }
}
