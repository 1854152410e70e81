//! Moves the log start behind the records that retention deletes.
//!
//! Whole ranges go without a read. But a merge, or the refill of a replica, joins old records with
//! new ones. So the first range is searched for expired batches once they are overdue.

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BATCH_BYTES_MIN, BatchHeader};

use super::{Lane, apply};
use crate::error::StorageError;
use crate::partition::TableRange;
use crate::retention::{Expiry, Limits, RetentionUnit, log_start_after};
use crate::wal::record::RecordKind;

impl Lane {
    /// Applies the limits on age and size, `None` for no limit. Returns the new log start if it
    /// moved. Records from `upto` on are kept. It must not exceed the high watermark, because
    /// replicas may still need those.
    ///
    /// The new start is valid at once, and durable with the next commit. Tables are deleted in the
    /// background. A log start that another call moved is not returned, because it may not be
    /// durable, and that call waits for it.
    pub fn enforce_retention(
        &self,
        key: PartitionKey,
        retention_ms: Option<u64>,
        retention_bytes: Option<u64>,
        upto: Offset,
        now_ms: i64,
    ) -> Option<Offset> {
        let start = self.expired_end(key, &[], (retention_ms, retention_bytes), upto, now_ms)?;
        self.retain_from(key, start)
    }

    /// Where [`Lane::enforce_retention`] would let a log start that begins with the `uploaded`
    /// parts. Records that the lane has too count once. 0 if nothing has expired.
    pub fn expired_end(
        &self,
        key: PartitionKey,
        uploaded: &[RetentionUnit],
        (retention_ms, retention_bytes): (Option<u64>, Option<u64>),
        upto: Offset,
        now_ms: i64,
    ) -> Option<Offset> {
        let state = self.state.borrow();
        let partition = state.partition(key)?;
        let limits = Limits {
            retention_ms,
            retention_bytes,
        };
        // Records that are not durable are new, whatever their timestamps are.
        let upto = upto.min(partition.ends().durable_end);
        let mut from = uploaded.last().map_or(Offset(0), |last| last.end);
        if planted::on("tier-counts-both-copies") {
            from = Offset(0);
        }
        let held = uploaded.iter().copied().chain(partition.held(from));
        Some(log_start_after(
            Offset(0),
            held.take_while(|part| part.end <= upto),
            limits,
            now_ms,
        ))
    }

    /// The end of the records before `upto` that exceed a local retention. Only whole ranges go,
    /// so no table is rewritten for it. A timestamp in the future does not keep a record.
    pub fn surplus_end(
        &self,
        key: PartitionKey,
        (local_ms, local_bytes): (Option<u64>, Option<u64>),
        upto: Offset,
        now_ms: i64,
    ) -> Option<Offset> {
        let state = self.state.borrow();
        let partition = state.partition(key)?;
        let expiry = local_ms.map(|limit| Expiry::new(limit, now_ms));
        let mut spare = local_bytes.and_then(|limit| partition.bytes().checked_sub(limit));
        let surplus = partition
            .written(Offset(0))
            .take_while(|(part, written_ms)| {
                spare = spare.and_then(|spare| spare.checked_sub(part.bytes));
                let is_old =
                    expiry.is_some_and(|it| it.has_expired(part.max_timestamp.min(*written_ms)));
                part.end <= upto && (is_old || spare.is_some())
            });
        Some(surplus.last()?.0.end)
    }

    /// The bytes of the batches from `from` on. Within a stride of a table, that is an estimate.
    pub fn bytes_from(&self, key: PartitionKey, from: Offset) -> u64 {
        let state = self.state.borrow();
        let Some(partition) = state.partition(key) else {
            return 0;
        };
        let rest_of_stride = partition
            .range_at(from)
            .filter(|range| range.start < from)
            .map(|range| {
                let part = range.part();
                let (at, first) = part.index_before(Offset(from.0 - 1));
                let end = part
                    .index
                    .get(at + 1)
                    .map_or(part.end, |next| next.offset)
                    .0;
                let bytes =
                    (part.stride_end(at) - first.position).saturating_mul(end.abs_diff(from.0));
                bytes.div_ceil(end.abs_diff(from.min(first.offset).0).max(1))
            });
        rest_of_stride.unwrap_or(0) + partition.held(from).map(|part| part.bytes).sum::<u64>()
    }

    /// Moves the log start as [`Lane::enforce_retention`] does. Returns it if it moved.
    pub fn retain_from(&self, key: PartitionKey, start: Offset) -> Option<Offset> {
        let mut state = self.state.borrow_mut();
        if start <= state.partition(key)?.log_start {
            return None;
        }
        apply(&mut state, RecordKind::LogStart, key, Some(start)).ok()?;
        drop(state);
        self.wal_wake.notify_one();
        self.keeper_wake.notify_one();
        Some(start)
    }

    /// The end of the expired batches in the partition's first range, if they are overdue. Pass it
    /// to [`Lane::retain_from`] before the next await. Reads only when batches may be overdue.
    pub async fn overdue_end(
        &self,
        key: PartitionKey,
        retention_ms: u64,
        now_ms: i64,
    ) -> Option<Offset> {
        let expiry = Expiry::new(retention_ms, now_ms);
        let (range, start, identity) = {
            let state = self.state.borrow();
            let partition = state.partition(key)?;
            if partition.oldest_ms.is_some_and(|ms| !expiry.is_overdue(ms)) {
                return None;
            }
            let start = partition.log_start;
            let range = partition.ranges.iter().find(|range| range.end > start)?;
            let identity = (partition.created_sequence, partition.truncations);
            (range.clone(), start, identity)
        };
        let found = self.search_range(&range, start, expiry).await;
        // A range that cannot be read still expires as a whole.
        let found = found.inspect_err(|error| self.note_error(error));
        let (oldest_ms, end) = found.unwrap_or_default();
        let mut state = self.state.borrow_mut();
        let partition = state.partition_mut(key)?;
        if identity != (partition.created_sequence, partition.truncations) {
            return None;
        }
        let oldest_ms = oldest_ms.filter(|ms| (0..now_ms).contains(ms));
        partition.oldest_ms = Some(oldest_ms.unwrap_or(now_ms));
        end.filter(|end| *end <= partition.durable_end)
    }

    /// The timestamp of the batch at `start`. If that is overdue, also the end of the expired ones.
    async fn search_range(
        &self,
        range: &TableRange,
        start: Offset,
        expiry: Expiry,
    ) -> Result<(Option<i64>, Option<Offset>), StorageError> {
        let oldest = self.first_batch(range, start, |_| true).await?;
        let oldest_ms = oldest.map(|batch| batch.max_timestamp);
        if !oldest_ms.is_some_and(|ms| expiry.is_overdue(ms)) {
            return Ok((oldest_ms, None));
        }
        let kept = self.first_batch(range, start, |ms| !expiry.has_expired(ms));
        let end = kept.await?.map_or(range.end, |batch| batch.base_offset);
        Ok((oldest_ms, Some(end)))
    }

    /// The first batch with records from `start` on whose timestamp `fits`. Skips each stride of
    /// the index whose largest timestamp does not.
    async fn first_batch(
        &self,
        range: &TableRange,
        start: Offset,
        fits: impl Fn(i64) -> bool,
    ) -> Result<Option<BatchHeader>, StorageError> {
        let part = range.part();
        let is_sought = |batch: &BatchHeader| {
            batch.last_offset() >= start && batch.record_count > 0 && fits(batch.max_timestamp)
        };
        let passed = part.index.partition_point(|entry| entry.offset <= start);
        let strides = part.index.iter().enumerate().skip(passed.saturating_sub(1));
        for (at, entry) in strides.filter(|(_, entry)| fits(entry.max_timestamp)) {
            // Most searches end at the first header, which is much less to read.
            for end in [entry.position + BATCH_BYTES_MIN as u64, part.stride_end(at)] {
                let bytes = self.cache.fetch(&range.table, entry.position..end).await?;
                if let Some(batch) = headers(&bytes).find(is_sought) {
                    return Ok((batch.base_offset < range.end).then_some(batch));
                }
            }
        }
        Ok(None)
    }
}

fn headers(mut batches: &[u8]) -> impl Iterator<Item = BatchHeader> {
    std::iter::from_fn(move || {
        let header = BatchHeader::read(batches)?;
        batches = batches.get(header.size_bytes..).unwrap_or_default();
        Some(header)
    })
}
