//! Looks up the newest record of a key, first in memory, then in the tables from the newest on.
//!
//! The filters of a table show which of its segments may contain the key (`table/filter.rs`).
//! Batches in memory have no filter, and must be decompressed one by one. So a look-up takes longer
//! if much of the partition is not flushed yet. The size of the memtables limits this.

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{AbortedTransaction, BatchHeader, BatchView, RecordsError};
use streambus_shards::{Buf, yield_if_needed};

use super::Lane;
use crate::clean::records_in_steps;
use crate::error::StorageError;
use crate::key_hash::KeyHash;
use crate::memtable::MemBatch;
use crate::partition::TableRange;
use crate::table::filter::FilterKey;

/// The most headers of a hit. A compressed record may have millions, and each becomes a struct.
const HEADERS_MAX: usize = 1_000;

/// The newest record of a key.
#[derive(Debug, Clone)]
pub struct KeyHit {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, in ms.
    pub timestamp: i64,
    /// Its value. `None` for a tombstone, which deletes the key.
    pub value: Option<Vec<u8>>,
    /// The names and values of its first 1,000 headers.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The batch that contains it, for its producer and transaction.
    pub batch: Buf,
}

/// The parameters of a look-up.
struct Lookup<'a> {
    partition: PartitionKey,
    record_key: &'a [u8],
    from: Offset,
    upto: Offset,
    skipped: &'a [AbortedTransaction],
    scratch: Vec<u8>,
}

impl Lane {
    /// Returns the newest record with this key before `upto`. Pass the high watermark or a lower
    /// offset.
    ///
    /// Also returns records of aborted transactions that are not cleaned yet. To skip them, see
    /// [`Lane::latest_by_key_except`].
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`]; [`StorageError::Undecodable`] if a batch that may
    /// contain the key can't be decompressed; if the disk fails or is damaged.
    pub async fn latest_by_key(
        &self,
        key: PartitionKey,
        record_key: &[u8],
        upto: Offset,
    ) -> Result<Option<KeyHit>, StorageError> {
        self.latest_by_key_except(key, record_key, upto, &[]).await
    }

    /// As [`Lane::latest_by_key`], without the batches of these transactions.
    ///
    /// # Errors
    /// The same.
    pub async fn latest_by_key_except(
        &self,
        key: PartitionKey,
        record_key: &[u8],
        upto: Offset,
        skipped: &[AbortedTransaction],
    ) -> Result<Option<KeyHit>, StorageError> {
        let (lookup, memory, ranges) = self.begin_lookup(key, record_key, upto)?;
        let mut lookup = Lookup { skipped, ..lookup };
        for batch in memory.iter().rev() {
            if let Some(hit) = lookup.newest_in_batch(&batch.bytes).await? {
                return Ok(Some(hit));
            }
            yield_if_needed().await;
        }
        let filter_key = FilterKey::new(KeyHash::new(self.nonce).of(record_key));
        for range in ranges.iter().rev() {
            if let Some(hit) = self.newest_in_range(range, filter_key, &mut lookup).await? {
                return Ok(Some(hit));
            }
        }
        Ok(None)
    }

    /// Returns the current batches and ranges to search. The tables can be read as long as the
    /// ranges exist.
    fn begin_lookup<'a>(
        &self,
        key: PartitionKey,
        record_key: &'a [u8],
        upto: Offset,
    ) -> Result<(Lookup<'a>, Vec<MemBatch>, Vec<TableRange>), StorageError> {
        let mut state = self.state.borrow_mut();
        state.stats.key_lookups += 1;
        let partition = state.partition(key);
        let partition = partition.ok_or(StorageError::UnknownPartition(key))?;
        let from = partition.log_start;
        let before = |batch: &&MemBatch| batch.base_offset < upto;
        let memory = partition.mem.iter().take_while(before).cloned();
        let ranges = partition.ranges.iter().filter(|range| range.start < upto);
        let lookup = Lookup {
            partition: key,
            record_key,
            from,
            upto,
            skipped: &[],
            scratch: Vec::new(),
        };
        Ok((lookup, memory.collect(), ranges.cloned().collect()))
    }

    async fn newest_in_range(
        &self,
        range: &TableRange,
        key: FilterKey,
        lookup: &mut Lookup<'_>,
    ) -> Result<Option<KeyHit>, StorageError> {
        let segments = self.segments_with(range, key).await?;
        let mut hit = None;
        let upto = lookup.upto.min(range.end);
        for segment in &segments {
            let segment = range.part().segment_range(*segment);
            let start = segment.start;
            let bytes = self.cache.fetch(&range.table, segment).await?;
            self.cache.used(&range.table, start);
            hit = lookup.newest_in_segment(&bytes, upto).await?;
            if hit.is_some() {
                break;
            }
        }
        let mut state = self.state.borrow_mut();
        state.stats.key_tables_asked += 1;
        state.stats.key_tables_read += u64::from(!segments.is_empty());
        let in_vain = hit.is_none() && !segments.is_empty();
        state.stats.key_tables_read_in_vain += u64::from(in_vain);
        Ok(hit)
    }

    /// The segments of a range that may contain the key, the last one first.
    async fn segments_with(
        &self,
        range: &TableRange,
        key: FilterKey,
    ) -> Result<Vec<u32>, StorageError> {
        let part = range.part();
        let mut found = Vec::new();
        let mut end = part.segments();
        for filter in part.filters.iter().rev() {
            // Segments between two filters have no filter, so they may contain the key.
            found.extend((filter.first_segment + filter.segments..end).rev());
            let page = filter.page_range(key);
            let start = page.start;
            let page = self.cache.fetch(&range.table, page).await?;
            self.cache.used(&range.table, start);
            found.extend(filter.segments_with(key, &page));
            end = filter.first_segment;
        }
        found.extend((0..end).rev());
        Ok(found)
    }
}

impl Lookup<'_> {
    /// Searches the batches of a segment, the last one first.
    async fn newest_in_segment(
        &mut self,
        bytes: &Buf,
        upto: Offset,
    ) -> Result<Option<KeyHit>, StorageError> {
        let mut batches = Vec::new();
        let mut at = 0;
        while let Some(info) = bytes.get(at..).and_then(BatchHeader::read) {
            let end = (at + info.size_bytes).min(bytes.len());
            let wanted = info.last_offset() >= self.from && info.base_offset < upto;
            if wanted {
                batches.push(at..end);
            }
            at = end;
        }
        for batch in batches.into_iter().rev() {
            if let Some(hit) = self.newest_in_batch(&bytes.slice(batch)).await? {
                return Ok(Some(hit));
            }
            yield_if_needed().await;
        }
        Ok(None)
    }

    async fn newest_in_batch(&mut self, bytes: &Buf) -> Result<Option<KeyHit>, StorageError> {
        let mut scratch = std::mem::take(&mut self.scratch);
        let found = self.newest_record(bytes, &mut scratch).await;
        self.scratch = scratch;
        found.map_err(|source| StorageError::Undecodable {
            partition: self.partition,
            offset: BatchHeader::read(bytes).map_or(self.from, |info| info.base_offset),
            source,
        })
    }

    async fn newest_record(
        &self,
        bytes: &Buf,
        scratch: &mut Vec<u8>,
    ) -> Result<Option<KeyHit>, RecordsError> {
        let (batch, _) = BatchView::split_first(bytes)?;
        let is_of = |one: &AbortedTransaction| {
            batch.producer_id() == Some(one.producer_id)
                && one.concerns(batch.base_offset(), batch.next_offset())
        };
        if batch.attributes().is_control() || self.skipped.iter().any(is_of) {
            return Ok(None);
        }
        let mut newest = None;
        for record in records_in_steps(&batch, scratch).await? {
            let record = record?;
            let inside = record.offset >= self.from && record.offset < self.upto;
            if inside && record.key == Some(self.record_key) {
                newest = Some(record);
            }
        }
        Ok(newest.map(|record| KeyHit {
            offset: record.offset,
            timestamp: record.timestamp,
            value: record.value.map(<[u8]>::to_vec),
            headers: { record.headers.iter().take(HEADERS_MAX) }
                .map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)))
                .collect(),
            batch: bytes.clone(),
        }))
    }
}
