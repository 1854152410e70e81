//! Ends a partition at a point in time.

use streambus_proto::records::{BatchBuilder, BatchView, Batches, DecompressLimits, RecordsError};

/// The offset at which a partition ends if it has only the records up to `until_ms`. `None` if
/// these batches have no later record.
///
/// The log ends at the first late record, also if earlier timestamps follow. So it is a log that
/// has once existed. Records before `log_start` are deleted, and do not count.
pub(super) fn end_at(
    batches: &[u8],
    log_start: i64,
    until_ms: i64,
) -> Result<Option<i64>, RecordsError> {
    let mut scratch = Vec::new();
    for batch in Batches::new(batches) {
        let batch = batch?;
        if batch.max_timestamp() <= until_ms {
            continue;
        }
        for (place, record) in batch.records(&mut scratch, limits())?.enumerate() {
            let record = record?;
            if record.timestamp > until_ms && record.offset.0 >= log_start {
                let end = if place == 0 {
                    batch.base_offset()
                } else {
                    record.offset
                };
                return Ok(Some(end.0.max(log_start)));
            }
        }
    }
    Ok(None)
}

/// The batches that a log lacks if it ends at `from` and should end at `end`. Only the batch that
/// reaches across `end` is rewritten.
pub(super) fn between(batches: &[u8], from: i64, end: i64) -> Result<Vec<u8>, RecordsError> {
    let mut selected = Vec::with_capacity(batches.len());
    for batch in Batches::new(batches) {
        let batch = batch?;
        let (base_offset, next_offset) = (batch.base_offset().0, batch.next_offset().0);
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
    let (mut builder, mut scratch) = (BatchBuilder::remaining_of(batch, None)?, Vec::new());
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
