//! Checks a batch before it is appended.

use super::batch::BatchView;
use super::compression::Codec;
use super::error::RecordsError;
use super::record::RECORD_BYTES_MIN;

/// CRC-32C. `crc-fast` computes 48 GB/s on 1 KiB and 85 GB/s on 64 KiB, and `crc32c` 18 and 22 (one
/// core, median of nine runs).
pub(super) fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

impl<'a> BatchView<'a> {
    /// The single batch that a produce request has for a partition, after all checks that do not
    /// read its records. It is intact, and has nothing that only brokers may write.
    ///
    /// # Errors
    /// Each variant of [`RecordsError`] except `TooLarge`. Nothing of `records` may be appended.
    pub fn produced(records: &'a [u8]) -> Result<BatchView<'a>, RecordsError> {
        if records.is_empty() {
            return Err(RecordsError::Invalid("no batch"));
        }
        let (batch, rest) = BatchView::split_first(records)?;
        batch.verify()?;
        batch.check_produced()?;
        if rest.is_empty() {
            return Ok(batch);
        }
        // Since produce version 3, Kafka accepts exactly one batch. Check whether the rest is
        // another one, for the right error.
        BatchView::split_first(rest)?;
        Err(RecordsError::Invalid("more than one batch for a partition"))
    }

    /// Checks the checksum and the rules that hold for every batch: from a producer, compacted, or
    /// a marker. For batches from disk or from a leader.
    ///
    /// # Errors
    /// [`RecordsError::Corrupt`] if the checksum is wrong. [`RecordsError::Invalid`] or
    /// [`RecordsError::UnsupportedCompression`] if it is right, so the batch was written this way.
    pub fn verify(&self) -> Result<(), RecordsError> {
        if !self.matches_crc() {
            return Err(RecordsError::Corrupt("checksum mismatch"));
        }
        let codec = self.codec()?;
        if self.last_offset_delta() < 0 {
            return Err(RecordsError::Invalid("negative last offset delta"));
        }
        // Compaction may remove all records of a batch and keep its offsets.
        let count = usize::try_from(self.record_count())
            .map_err(|_| RecordsError::Invalid("negative record count"))?;
        if self.record_count() > self.last_offset_delta().saturating_add(1) {
            return Err(RecordsError::Invalid("more records than offsets"));
        }
        if codec == Codec::None && count > self.body().len() / RECORD_BYTES_MIN {
            return Err(RecordsError::Invalid("more records than bytes for them"));
        }
        Ok(())
    }

    /// Whether the batch matches its checksum.
    pub fn matches_crc(&self) -> bool {
        checksum(self.crc_covered()) == self.crc()
    }

    fn check_produced(&self) -> Result<(), RecordsError> {
        let attributes = self.attributes();
        let invalid = |rule| Err(RecordsError::Invalid(rule));
        if self.record_count() == 0 {
            return invalid("no records");
        }
        // `verify` allows fewer records than offsets, but a producer leaves no gaps.
        if i64::from(self.record_count()) != i64::from(self.last_offset_delta()) + 1 {
            return invalid("record count and last offset delta disagree");
        }
        if self.body().is_empty() {
            return invalid("records without bytes");
        }
        if attributes.is_control() {
            return invalid("control batch from a client");
        }
        if attributes.has_delete_horizon() {
            return invalid("delete horizon from a client");
        }
        match self.producer_id() {
            None if attributes.is_transactional() => {
                return invalid("transactional without a producer id");
            }
            Some(_) if self.producer_epoch().0 < 0 => return invalid("negative producer epoch"),
            Some(_) if self.base_sequence() < 0 => return invalid("negative base sequence"),
            None | Some(_) => {}
        }
        if attributes.timestamp_type() == super::TimestampType::LogAppendTime {
            return Err(RecordsError::InvalidTimestamp("append time from a client"));
        }
        Ok(())
    }
}
