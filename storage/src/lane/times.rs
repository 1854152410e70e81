//! Looks up records by time: the first one at or after a timestamp, and the latest one.
//!
//! The index of a table has an upper bound of the timestamps of each stride, which shows where to
//! search. Only the records themselves show whether there is a match: cleaning removes records, the
//! log start may be within a batch, and a producer may send a header with a wrong timestamp.

use std::ops::Range;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{
    BatchHeader, BatchView, Codec, DecompressLimits, OffsetAndTimestamp, Progress, RecordsError,
    TimestampSearch,
};
use streambus_shards::{Buf, yield_if_needed};

use super::Lane;
use crate::error::StorageError;
use crate::memtable::MemBatch;
use crate::partition::{Partition, TableRange};

/// The number of batches in memory that are checked between two yields: about 50 µs.
pub(super) const BATCHES_AT_ONCE: usize = 8_192;

/// The result of a look-up by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampHit {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, in ms.
    pub timestamp: i64,
    /// The leader epoch in which it was appended.
    pub leader_epoch: LeaderEpoch,
}

impl TimestampHit {
    /// The first record with the largest timestamp, which is at most `bound`. `search` returns the
    /// first record with a timestamp or a later one.
    ///
    /// # Errors
    /// Those of `search`.
    pub async fn latest<E>(
        bound: i64,
        search: impl AsyncFn(i64) -> Result<Option<TimestampHit>, E>,
    ) -> Result<Option<TimestampHit>, E> {
        // This is a binary search for the largest timestamp for which a record exists. It begins
        // with the upper bound, which is nearly always the result.
        let mut low = 0;
        let mut high = bound;
        let mut sought = high;
        let mut latest = None;
        while low <= high {
            match search(sought).await? {
                Some(hit) => {
                    latest = Some(hit);
                    // No record is later. End here, because `high + 1` could overflow.
                    if hit.timestamp >= high {
                        break;
                    }
                    low = hit.timestamp + 1;
                }
                None => high = sought - 1,
            }
            sought = low.midpoint(high);
        }
        Ok(latest)
    }
}

/// A batch that may contain the record, according to its header.
#[derive(Debug, Clone)]
pub(super) struct BatchHit {
    pub(super) base_offset: Offset,
    /// The offset after the batch.
    pub(super) next_offset: Offset,
    pub(super) batch: Buf,
}

impl Lane {
    /// Returns the first record before `upto` whose timestamp is `timestamp` or later. Pass the
    /// high watermark or a lower offset.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`]; [`StorageError::Undecodable`] if a batch that may
    /// contain the record can't be decompressed; if the disk fails or is damaged.
    pub async fn offset_for_timestamp(
        &self,
        key: PartitionKey,
        timestamp: i64,
        upto: Offset,
    ) -> Result<Option<TimestampHit>, StorageError> {
        let mut from = Offset(0);
        while let Some(hit) = self.batch_at_or_after(key, from, timestamp).await? {
            if hit.base_offset >= upto {
                break;
            }
            // It may have moved during the read.
            let log_start = || {
                let known = self.ends(key).map(|ends| ends.start);
                known.ok_or(StorageError::UnknownPartition(key))
            };
            let found = self.first_record(&hit.batch, log_start()?, timestamp).await;
            let found = found.map_err(|source| StorageError::Undecodable {
                partition: key,
                offset: hit.base_offset,
                source,
            })?;
            if let Some(found) = found
                && found.offset < log_start()?
            {
                // The log start moved past it during the decompression.
                continue;
            }
            if found.is_some() {
                return Ok(found.filter(|found| found.offset < upto));
            }
            from = hit.next_offset;
            yield_if_needed().await;
        }
        Ok(None)
    }

    /// Returns the first record before `upto` that has the largest timestamp. `None` if no record
    /// has one.
    ///
    /// # Errors
    /// Like [`Lane::offset_for_timestamp`].
    pub async fn offset_of_max_timestamp(
        &self,
        key: PartitionKey,
        upto: Offset,
    ) -> Result<Option<TimestampHit>, StorageError> {
        let search = async |sought| self.offset_for_timestamp(key, sought, upto).await;
        TimestampHit::latest(self.max_timestamp_bound(key, upto), search).await
    }

    /// An upper bound of the timestamps before `upto`. Negative if no record has one.
    pub fn max_timestamp_bound(&self, key: PartitionKey, upto: Offset) -> i64 {
        let state = self.state.borrow();
        let Some(partition) = state.partition(key) else {
            return -1;
        };
        let ranges = partition.ranges.iter();
        let tables = ranges.map(|range| range.part().max_timestamp);
        let memory = partition.mem.max_timestamps_before(upto);
        tables.chain(memory).max().unwrap_or(-1)
    }

    /// The first batch from `from` on that has a record at or after `timestamp`, according to its
    /// header.
    pub(super) async fn batch_at_or_after(
        &self,
        key: PartitionKey,
        mut from: Offset,
        timestamp: i64,
    ) -> Result<Option<BatchHit>, StorageError> {
        // Ignore batches that are appended during the search. Otherwise it might never end.
        let end = self.ends(key).map(|ends| ends.end);
        let end = end.ok_or(StorageError::UnknownPartition(key))?;
        loop {
            yield_if_needed().await;
            let range = {
                let state = self.state.borrow();
                let partition = state.partition(key);
                let partition = partition.ok_or(StorageError::UnknownPartition(key))?;
                // It may have moved during the read of a table.
                from = from.max(partition.log_start);
                let after = partition.ranges.iter().filter(|range| range.end > from);
                let mut late = after.filter(|range| range.part().max_timestamp >= timestamp);
                match late.next() {
                    Some(range) if !partition.mem.reaches(from.max(range.start)) => range.clone(),
                    Some(range) => {
                        let found = hit_in_kept(partition, range, from, timestamp);
                        if found.is_some() {
                            return Ok(found);
                        }
                        from = range.end;
                        continue;
                    }
                    None => {
                        let flushed_end = partition.ranges.last().map_or(from, |range| range.end);
                        let unflushed = from.max(flushed_end)..end.min(partition.log_end);
                        let batches = batches_within(partition, unflushed);
                        let mut last = None;
                        for batch in batches.take(BATCHES_AT_ONCE) {
                            if batch.max_timestamp >= timestamp {
                                return Ok(Some(BatchHit::from(batch)));
                            }
                            last = Some(batch.last_offset);
                        }
                        let Some(last) = last else {
                            return Ok(None);
                        };
                        from = last.next();
                        continue;
                    }
                }
            };
            let found = self.hit_in_table(&range, from, timestamp).await;
            let found = found.inspect_err(|error| self.note_error(error))?;
            if found.is_some() {
                return Ok(found);
            }
            from = range.end;
        }
    }

    /// Searches the records of a batch from `from` on. Decompresses it in steps. Only one batch of
    /// the core is decompressed at a time, to limit the memory.
    ///
    /// # Errors
    /// If its records can't be decoded.
    pub async fn first_record(
        &self,
        batch: &[u8],
        from: Offset,
        timestamp: i64,
    ) -> Result<Option<TimestampHit>, RecordsError> {
        let (batch, _) = BatchView::split_first(batch)?;
        let turn = (batch.codec()? != Codec::None).then(|| self.decompressions().join());
        if let Some(turn) = &turn {
            turn.first().await;
        }
        // A topic stores most batches unread, however well they compress. Only the size is limited.
        let limits = DecompressLimits {
            ratio_max: usize::MAX,
            ..DecompressLimits::default()
        };
        let mut search = TimestampSearch::new(&batch, from, timestamp, limits)?;
        while search.step()? == Progress::More {
            yield_if_needed().await;
        }
        let of_log = |found: OffsetAndTimestamp| TimestampHit {
            offset: found.offset,
            timestamp: found.timestamp,
            leader_epoch: batch.partition_leader_epoch(),
        };
        Ok(search.found().map(of_log))
    }

    async fn hit_in_table(
        &self,
        range: &TableRange,
        from: Offset,
        timestamp: i64,
    ) -> Result<Option<BatchHit>, StorageError> {
        let part = range.part();
        let (first, _) = part.index_before(from);
        for (at, entry) in part.index.iter().enumerate().skip(first) {
            if entry.max_timestamp < timestamp {
                continue;
            }
            let stride = entry.position..part.stride_end(at);
            let bytes = self.cache.fetch(&range.table, stride).await?;
            self.cache.used(&range.table, entry.position);
            let mut position = 0;
            while let Some(info) = bytes.get(position..).and_then(BatchHeader::read) {
                let end = (position + info.size_bytes).min(bytes.len());
                if info.base_offset >= range.end {
                    return Ok(None); // The log was truncated here.
                }
                let late = info.record_count > 0 && info.max_timestamp >= timestamp;
                if late && info.last_offset() >= from {
                    return Ok(Some(BatchHit {
                        base_offset: info.base_offset,
                        next_offset: info.next_offset(),
                        batch: bytes.slice(position..end),
                    }));
                }
                position = end;
            }
        }
        Ok(None)
    }
}

/// Searches a range that is also in memory. Uses the index of its table.
fn hit_in_kept(
    partition: &Partition,
    range: &TableRange,
    from: Offset,
    timestamp: i64,
) -> Option<BatchHit> {
    let part = range.part();
    let (first, _) = part.index_before(from);
    let entries = part.index.iter().enumerate().skip(first);
    let mut late = entries.filter(|(_, entry)| entry.max_timestamp >= timestamp);
    late.find_map(|(at, entry)| {
        // After a truncation, the offsets from the range's end on belong to other batches.
        let next = part.index.get(at + 1);
        let end = next.map_or(range.end, |next| next.offset.min(range.end));
        memory_hit(partition, from.max(entry.offset)..end, timestamp)
    })
}

/// Searches the batches of one stride in memory. The length of a stride limits their number.
fn memory_hit(partition: &Partition, offsets: Range<Offset>, timestamp: i64) -> Option<BatchHit> {
    let mut batches = batches_within(partition, offsets);
    let batch = batches.find(|batch| batch.max_timestamp >= timestamp)?;
    Some(BatchHit::from(batch))
}

/// The batches in memory that contain these offsets.
fn batches_within(
    partition: &Partition,
    offsets: Range<Offset>,
) -> impl Iterator<Item = &MemBatch> {
    let batches = partition.mem.batches_from(offsets.start);
    batches.take_while(move |batch| batch.base_offset < offsets.end)
}

impl From<&MemBatch> for BatchHit {
    fn from(batch: &MemBatch) -> BatchHit {
        BatchHit {
            base_offset: batch.base_offset,
            next_offset: batch.last_offset.next(),
            batch: batch.bytes.clone(),
        }
    }
}
