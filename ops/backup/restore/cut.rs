//! Ends a partition at a point in time.

use streambus_proto::records::{BatchBuilder, BatchView, Batches, DecompressLimits, RecordsError};

/// The time to restore to.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeLimit {
    pub(super) until_ms: i64,
    /// No record of the backup was written after this time.
    pub(super) backup_ms: i64,
}

/// Finds where a partition ends if it has only the records up to a time.
///
/// The log ends at the first late record, also if earlier timestamps follow. So it is a log that
/// has once existed. A timestamp after the backup is wrong, and the next record decides for it.
#[derive(Debug, Default)]
pub(super) struct EndSearch {
    /// `None` if no record is late so far.
    pub(super) end: Option<i64>,
    /// Whether later records cannot change the end.
    pub(super) is_over: bool,
    /// The first record with a wrong timestamp that stays.
    pub(super) future: Option<i64>,
}

impl EndSearch {
    /// Takes the next batches. Records before `log_start` are deleted, and do not count.
    pub(super) fn read(
        &mut self,
        batches: &[u8],
        log_start: i64,
        limit: TimeLimit,
    ) -> Result<(), RecordsError> {
        let mut scratch = Vec::new();
        for batch in Batches::new(batches) {
            let batch = batch?;
            if batch.max_timestamp() <= limit.until_ms && self.end.is_none() {
                continue;
            }
            for (place, record) in batch.records(&mut scratch, limits())?.enumerate() {
                let record = record?;
                if record.timestamp <= limit.until_ms {
                    self.future = self.future.or(self.end.take());
                } else if record.offset.0 >= log_start {
                    let end = if place == 0 {
                        batch.base_offset()
                    } else {
                        record.offset
                    };
                    self.end.get_or_insert(end.0.max(log_start));
                    if record.timestamp <= limit.backup_ms {
                        self.is_over = true;
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

/// How many records from this offset on are not late. Markers do not count.
pub(super) fn early_records(batches: &[u8], from: i64, until_ms: i64) -> Result<u64, RecordsError> {
    let mut scratch = Vec::new();
    let mut count = 0;
    for batch in Batches::new(batches) {
        let batch = batch?;
        if batch.next_offset().0 > from && !batch.attributes().is_control() {
            for record in batch.records(&mut scratch, limits())? {
                let record = record?;
                count += u64::from(record.offset.0 >= from && record.timestamp <= until_ms);
            }
        }
    }
    Ok(count)
}

/// The batches that a log lacks if it ends at `from` and should end at `end`. Only the batch that
/// reaches across `end` is rewritten.
pub(super) fn between(batches: &[u8], from: i64, end: i64) -> Result<Vec<u8>, RecordsError> {
    let mut selected = Vec::with_capacity(batches.len());
    for batch in Batches::new(batches) {
        let batch = batch?;
        let base_offset = batch.base_offset().0;
        let next_offset = batch.next_offset().0;
        if base_offset >= end || next_offset.min(end) <= from {
            continue;
        }
        if next_offset <= end {
            selected.extend_from_slice(batch.as_bytes());
        } else {
            selected.extend(front(&batch, end)?);
        }
    }
    Ok(selected)
}

/// What a broker has stored was acceptable to it, so only the size is bounded.
pub(super) fn limits() -> DecompressLimits {
    DecompressLimits {
        ratio_max: usize::MAX,
        ..DecompressLimits::default()
    }
}

/// The part of a batch before an offset in it.
fn front(batch: &BatchView<'_>, end: i64) -> Result<Vec<u8>, RecordsError> {
    let mut builder = BatchBuilder::remaining_of(batch, None)?;
    let mut scratch = Vec::new();
    let mut next_offset = batch.base_offset().0;
    for record in batch.records(&mut scratch, limits())? {
        let record = record?;
        if record.offset.0 >= end {
            break;
        }
        if record.offset.0 < next_offset {
            return Err(RecordsError::Corrupt("records out of order"));
        }
        next_offset = record.offset.0 + 1;
        builder.push_again(&record);
    }
    let last_offset_delta = i32::try_from(end - 1 - batch.base_offset().0);
    builder.stretch_to(last_offset_delta.expect("the end is in the batch"));
    Ok(builder.build())
}

#[cfg(test)]
mod tests;
