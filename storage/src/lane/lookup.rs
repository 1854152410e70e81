//! Looks up the newest record of many keys in one backward pass: first in memory, then in the
//! tables from the newest on.
//!
//! The pass skips what has none of the keys that it still seeks. In a table, the filters show that
//! (`table/filter.rs`). In memory, the notes of earlier searches do (`recent_keys.rs`). Batches
//! without either are read, so a missing filter costs time, and never hides a key.

use std::collections::BinaryHeap;
use std::ops::Range;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{AbortedTransaction, BatchView, Batches};
use streambus_shards::Buf;

use super::Lane;
use super::notes::AbortedSources;
use crate::key_hash::KeyHash;
use crate::key_scan::{
    AbortedByProducer, KeyHit, KeyScan, SearchError, SearchLimits, SearchOwner, undecodable,
};
use crate::memtable::MemBatch;
use crate::partition::{Partition, TableRange};
use crate::recent_keys::{KeyNotes, LogGeneration};
use crate::table::filter::{FilterKey, HOLE_HASH};
use crate::table::footer::KeyFilter;

/// The batches that are taken from memory at a time, unless the search skips.
const BATCHES_AT_ONCE: usize = 128;
/// Asking a filter about one key and one segment counts as this many scanned bytes.
const PROBE_BYTES: usize = 4;
/// The work of finding a key's page, as scanned bytes.
const PAGE_WORK_BYTES: usize = 256;

/// Which records a search is about.
#[derive(Debug, Clone)]
pub struct SearchScope {
    /// The partition.
    pub partition: PartitionKey,
    /// Only records at these offsets count. The end must be the current last stable offset: a
    /// cleaning may have passed an earlier one.
    pub offsets: Range<Offset>,
    /// The lane's batches before this offset are not read. The caller has better ones.
    pub trusted_from: Offset,
    /// Whether the caller has another copy of what a repair has lost. The search then skips no
    /// hole, so that [`KeySearch::oldest_empty_batch`] reports it.
    pub seeks_holes: bool,
    /// The aborted transactions that the lane's owner has not passed in a snapshot yet.
    pub newest_aborted: Vec<AbortedTransaction>,
}

/// The state of a partition at the start of a search.
#[derive(Debug, Clone, Copy)]
struct LogAtStart {
    identity: LogGeneration,
    clean_requests: u32,
    flushed_end: Offset,
}

/// A search for the newest committed record of keys, as of its start.
pub struct KeySearch<O> {
    lane: Rc<Lane>,
    scope: SearchScope,
    /// `None` if the partition was never written to.
    log: Option<LogAtStart>,
    /// Kept from the start, because a cleaning forgets the transactions whose records it removes.
    aborted_sources: AbortedSources,
    /// The aborted transactions of the batches from `aborted_from` up to `end`.
    aborted: AbortedByProducer,
    aborted_from: Offset,
    /// The batches that begin before this offset are not searched yet.
    end: Offset,
    oldest_empty_batch: Option<Offset>,
    scan: KeyScan<O>,
}

impl Lane {
    /// Begins a search. Call it in the same step in which the scope is read. Then call
    /// [`KeySearch::search_lane`].
    pub fn begin_key_search<O: SearchOwner>(
        self: &Rc<Lane>,
        scope: SearchScope,
        limits: SearchLimits,
        owner: O,
    ) -> KeySearch<O> {
        let mut state = self.state.borrow_mut();
        state.stats.key_lookups += 1;
        let partition = state.partition(scope.partition);
        // Otherwise the search's notes would cover batches that are appended later.
        let end = partition.map_or(scope.offsets.end, |it| it.log_end.min(scope.offsets.end));
        let place = (scope.partition, scope.offsets.clone());
        let turns = Rc::clone(&self.key_decompressions);
        KeySearch {
            lane: Rc::clone(self),
            log: partition.map(|known| LogAtStart {
                identity: identity(known),
                clean_requests: known.clean_requests,
                flushed_end: known.flushed_end,
            }),
            aborted_sources: partition.map_or_default(|it| AbortedSources::of(it, it.log_start)),
            aborted: AbortedByProducer::default(),
            aborted_from: end,
            end,
            oldest_empty_batch: None,
            scan: KeyScan::new(owner, place, limits, KeyHash::new(self.nonce), turns),
            scope,
        }
    }

    /// Decides whether the new tables of a partition that is not compacted get key filters. The
    /// partition need not exist yet. Not durable: call it again after a start.
    pub fn set_key_index(&self, key: PartitionKey, is_on: bool) {
        self.state.borrow_mut().partitions.set_keyed(key, is_on);
    }
}

fn identity(partition: &Partition) -> LogGeneration {
    (partition.created_sequence, partition.truncations)
}

/// The end of each key's newest noted batch, and the key's hash, in ascending order.
type NotedKeys = Vec<(Offset, u128)>;

/// The page of a filter that was read last, with its position. Sorted keys come page by page.
type LastPage = Option<(u64, Buf)>;

impl<O: SearchOwner> KeySearch<O> {
    /// Searches the lane for these keys, or for all. [`KeySearch::unsearched`] then says whether
    /// older batches are needed.
    ///
    /// # Errors
    /// See [`SearchError`].
    pub async fn search_lane(&mut self, keys: Option<&[Box<[u8]>]>) -> Result<(), SearchError> {
        if let Some(keys) = keys {
            self.scan.restrict_to(keys).await;
        }
        let Some(log) = self.log else { return Ok(()) };
        self.search_memory(log).await?;
        if self.unsearched().is_none() {
            return Ok(());
        }
        // The tables can be read as long as the ranges exist, whatever replaces them.
        let (ranges, floor) = self.tables(log)?;
        for range in ranges.iter().rev() {
            if self.scan.is_done() {
                break;
            }
            self.search_range(range, floor).await?;
        }
        self.end = self.end.min(floor);
        Ok(())
    }

    /// The offsets that may still have a sought key.
    pub fn unsearched(&self) -> Option<Range<Offset>> {
        let offsets = self.scope.offsets.start..self.end;
        (!offsets.is_empty() && !self.scan.is_done()).then_some(offsets)
    }

    /// Searches batches that the lane lacks, with their aborted transactions. They must be all
    /// that begin from `start` on and before the end of [`KeySearch::unsearched`].
    ///
    /// # Errors
    /// See [`SearchError`].
    pub async fn search_older(
        &mut self,
        start: Offset,
        batches: &[u8],
        aborted: Vec<AbortedTransaction>,
    ) -> Result<(), SearchError> {
        self.aborted = AbortedByProducer::new(aborted);
        self.aborted_from = start;
        self.scan.count(batches.len())?;
        self.search_batches(batches, start..self.end).await?;
        self.end = self.end.min(start);
        Ok(())
    }

    /// The oldest batch without records that it has passed. A repair leaves such batches.
    pub fn oldest_empty_batch(&self) -> Option<Offset> {
        self.oldest_empty_batch
    }

    /// What counts against [`SearchLimits::scanned_bytes_max`] so far.
    pub fn scanned_bytes(&self) -> usize {
        self.scan.scanned_bytes()
    }

    /// What counts against [`SearchLimits::found_bytes_max`] so far.
    pub fn found_bytes(&self) -> usize {
        self.scan.found_bytes()
    }

    /// The newest record of each key that was found, by offset. Some may be tombstones.
    pub fn into_hits(self) -> Vec<KeyHit> {
        self.scan.into_hits()
    }

    /// Reads the partition's state, if it still has the log of the search's start.
    fn with_partition<T>(
        &self,
        log: LogAtStart,
        read: impl FnOnce(&Partition) -> T,
    ) -> Result<T, SearchError> {
        let state = self.lane.state.borrow();
        let partition = state.partition(self.scope.partition);
        let same = partition.filter(|known| identity(known) == log.identity);
        same.map(read).ok_or(SearchError::LogChanged)
    }

    /// The next unflushed batches to search, the newest first. A flush may end them early.
    fn unflushed(&self, log: LogAtStart, count: usize) -> Result<Vec<MemBatch>, SearchError> {
        let floor = self.scope.offsets.start.max(self.scope.trusted_from);
        self.with_partition(log, |partition| {
            let batches = partition.mem.unflushed_before(self.end).take(count);
            let wanted = batches.take_while(|batch| batch.last_offset >= floor);
            wanted.cloned().collect()
        })
    }

    async fn search_memory(&mut self, log: LogAtStart) -> Result<(), SearchError> {
        if let Some((noted, candidates)) = self.noted_batches(log) {
            self.scan_memory(log, noted.end).await?;
            if self.end <= noted.end {
                self.follow_notes(log, noted.start, candidates).await?;
            }
        }
        self.scan_memory(log, Offset(0)).await
    }

    /// The offsets that earlier searches have noted. With them, the sought keys that occur there.
    fn noted_batches(&self, log: LogAtStart) -> Option<(Range<Offset>, NotedKeys)> {
        let recent = self.lane.recent_keys.borrow();
        let notes = recent.get(self.scope.partition, log.identity)?;
        let missing = self.scan.missing()?.iter();
        let mut candidates: NotedKeys = missing
            .filter_map(|hash| Some((notes.key_end(*hash)?, *hash)))
            .collect();
        candidates.sort_unstable();
        Some((notes.offsets(), candidates))
    }

    /// Searches each unflushed batch from `floor` on, and notes its keys for later searches.
    async fn scan_memory(&mut self, log: LogAtStart, floor: Offset) -> Result<(), SearchError> {
        let mut notes = KeyNotes::before(self.end);
        let mut batches = Vec::new().into_iter();
        while self.end > floor && !self.scan.is_done() {
            if batches.as_slice().is_empty() {
                batches = self.unflushed(log, BATCHES_AT_ONCE)?.into_iter();
            }
            let Some(batch) = batches.next() else { break };
            if batch.base_offset >= floor {
                self.search_unflushed(log, &batch, Some(&mut notes)).await?;
            } else {
                self.end = floor;
            }
            notes.reach(self.end);
        }
        let flushed_end = self.with_partition(log, |partition| partition.flushed_end)?;
        let mut recent = self.lane.recent_keys.borrow_mut();
        recent.add(self.scope.partition, log.identity, notes, flushed_end);
        Ok(())
    }

    /// Searches the noted batches from `floor` on, and skips those without a sought key.
    async fn follow_notes(
        &mut self,
        log: LogAtStart,
        floor: Offset,
        mut candidates: NotedKeys,
    ) -> Result<(), SearchError> {
        // The keys whose noted batch is behind the search. If a key's record there did not count,
        // any earlier batch may have one that does.
        let mut passed = Vec::new();
        while self.end > floor && !self.scan.is_done() {
            while let Some(&(end, hash)) = candidates.last()
                && (end > self.end || !self.scan.seeks(hash))
            {
                candidates.pop();
                passed.push(hash);
            }
            while passed.last().is_some_and(|hash| !self.scan.seeks(*hash)) {
                passed.pop();
            }
            if planted::on("latest-trusts-its-notes") {
                passed.clear();
            }
            if passed.is_empty() {
                let Some((end, _)) = candidates.last() else {
                    self.end = floor;
                    break;
                };
                self.end = *end;
            }
            let Some(batch) = self.unflushed(log, 1)?.pop() else {
                break;
            };
            self.search_unflushed(log, &batch, None).await?;
        }
        Ok(())
    }

    async fn search_unflushed(
        &mut self,
        log: LogAtStart,
        batch: &MemBatch,
        notes: Option<&mut KeyNotes>,
    ) -> Result<(), SearchError> {
        let view = BatchView::whole(&batch.bytes)
            .map_err(|source| undecodable(self.scope.partition, batch.base_offset, source))?;
        self.scan.count(batch.bytes.len())?;
        self.search_batch(&view, log.flushed_end, notes).await?;
        self.end = batch.base_offset;
        Ok(())
    }

    /// Searches one batch. If it needs more aborted transactions, those of the batches from
    /// `first` on are read too, because these come next.
    async fn search_batch(
        &mut self,
        batch: &BatchView<'_>,
        first: Offset,
        notes: Option<&mut KeyNotes>,
    ) -> Result<(), SearchError> {
        if batch.record_count() == 0 {
            self.oldest_empty_batch = Some(batch.base_offset());
        }
        if batch.attributes().is_transactional() && batch.base_offset() < self.aborted_from {
            let from = first.min(batch.base_offset());
            let to = batch.next_offset();
            let stored = self.lane.aborted_among(&self.aborted_sources, from, to);
            // Boxed, so that the future for each batch stays small.
            let mut aborted = Box::pin(stored).await?;
            let newest = self.scope.newest_aborted.iter();
            aborted.extend(newest.filter(|one| one.concerns(from, to)));
            self.aborted = AbortedByProducer::new(aborted);
            self.aborted_from = from;
        }
        self.scan.search_batch(batch, &self.aborted, notes).await
    }

    /// The ranges that are left to search, and the offset from which they have the log.
    fn tables(&self, log: LogAtStart) -> Result<(Vec<TableRange>, Offset), SearchError> {
        self.with_partition(log, |partition| {
            // A record after the search's end may have replaced one that the search must find.
            if partition.clean_requests != log.clean_requests
                && partition.flushed_end > self.scope.offsets.end
            {
                return Err(SearchError::LogChanged);
            }
            let floor = self.scope.offsets.start.max(self.scope.trusted_from);
            let floor = floor.max(partition.log_start);
            let has_batches =
                |range: &&TableRange| range.start.max(floor) < range.end.min(self.end);
            let ranges = partition.ranges.iter().filter(has_batches);
            Ok((ranges.cloned().collect(), floor))
        })?
    }

    async fn search_range(&mut self, range: &TableRange, floor: Offset) -> Result<(), SearchError> {
        let part = range.part();
        let offsets = floor..self.end.min(range.end);
        let hits_before = self.scan.hit_count();
        let mut has_read = false;
        let mut end = part.segments();
        // Filters can't list their keys.
        let has_names = self.scan.missing().is_some();
        for filter in part.filters.iter().rev().filter(|_| has_names) {
            // Segments between two filters have no filter, so they may contain any key.
            let unfiltered = filter.first_segment + filter.segments..end;
            has_read |= self.search_segments(range, unfiltered, &offsets).await?;
            has_read |= self.search_filtered(range, filter, &offsets).await?;
            end = filter.first_segment;
        }
        if planted::on("latest-skips-unindexed") {
            end = 0;
        }
        has_read |= self.search_segments(range, 0..end, &offsets).await?;
        let stats = &mut self.lane.state.borrow_mut().stats;
        stats.key_tables_asked += 1;
        stats.key_tables_read += u64::from(has_read);
        stats.key_tables_read_in_vain +=
            u64::from(has_read && self.scan.hit_count() == hits_before);
        Ok(())
    }

    /// Searches those segments of a filter that may have a sought key, the last one first. Returns
    /// whether it has read any.
    async fn search_filtered(
        &mut self,
        range: &TableRange,
        filter: &KeyFilter,
        offsets: &Range<Offset>,
    ) -> Result<bool, SearchError> {
        let mut missing: Vec<u128> = self.scan.missing().into_iter().flatten().copied().collect();
        missing.extend(self.scope.seeks_holes.then_some(HOLE_HASH));
        missing.sort_unstable();
        let mut page = None;
        // The next segment of each key. Most keys need only their last one.
        let mut candidates = BinaryHeap::new();
        for hash in missing {
            let last = self.last_segment(range, filter, hash, &mut page).await?;
            candidates.extend(last.map(|segment| (segment, hash)));
        }
        let mut searched = None;
        let mut has_read = false;
        while let Some((segment, hash)) = candidates.pop() {
            if self.seeks(hash) && searched != Some(segment) {
                searched = Some(segment);
                has_read |= self.search_segment(range, segment, offsets).await?;
            }
            if self.seeks(hash) {
                let earlier = KeyFilter {
                    segments: segment - filter.first_segment,
                    ..*filter
                };
                let next = self.last_segment(range, &earlier, hash, &mut page).await?;
                candidates.extend(next.map(|segment| (segment, hash)));
            }
        }
        Ok(has_read)
    }

    /// Whether a key is still missing. A hole matters as long as any key is.
    fn seeks(&self, hash: u128) -> bool {
        self.scan.seeks(hash) || (hash == HOLE_HASH && !self.scan.is_done())
    }

    /// The last segment of a filter that may have the key.
    async fn last_segment(
        &mut self,
        range: &TableRange,
        filter: &KeyFilter,
        hash: u128,
        last_page: &mut LastPage,
    ) -> Result<Option<u32>, SearchError> {
        let key = FilterKey::new(hash);
        let place = filter.page_range(key);
        let position = place.start;
        let page = match last_page.take() {
            Some((read, page)) if read == position => page,
            _ => self.read(range, place).await?,
        };
        let segment = filter.segments_with(key, &page).next();
        *last_page = Some((position, page));
        let passed = segment.map_or(0, |it| it - filter.first_segment);
        let bytes = (filter.segments - passed) as usize * PROBE_BYTES;
        self.scan.count(bytes)?;
        // A probe takes longer than a scan of its bytes.
        self.scan.work(PAGE_WORK_BYTES + 4 * bytes).await;
        Ok(segment)
    }

    /// Searches these segments, the last one first. Returns whether it has read any.
    async fn search_segments(
        &mut self,
        range: &TableRange,
        segments: Range<u32>,
        offsets: &Range<Offset>,
    ) -> Result<bool, SearchError> {
        let mut has_read = false;
        for segment in segments.rev() {
            if self.scan.is_done() {
                break;
            }
            has_read |= self.search_segment(range, segment, offsets).await?;
        }
        Ok(has_read)
    }

    /// Returns whether it has read the segment. It does not if that lies outside the offsets.
    async fn search_segment(
        &mut self,
        range: &TableRange,
        segment: u32,
        offsets: &Range<Offset>,
    ) -> Result<bool, SearchError> {
        let part = range.part();
        let place = part.segment_range(segment);
        let (_, first) = part.index_before(offsets.start);
        let (last, _) = part.index_before(Offset(offsets.end.0 - 1));
        if place.end <= first.position || place.start >= part.stride_end(last) {
            return Ok(false);
        }
        let bytes = self.read(range, place).await?;
        self.search_batches(&bytes, offsets.clone()).await?;
        Ok(true)
    }

    async fn read(&mut self, range: &TableRange, place: Range<u64>) -> Result<Buf, SearchError> {
        let position = place.start;
        let read = Box::pin(self.lane.cache.fetch(&range.table, place)).await;
        let bytes = read.inspect_err(|error| self.lane.note_error(error))?;
        self.lane.cache.used(&range.table, position);
        self.scan.count(bytes.len())?;
        Ok(bytes)
    }

    /// Searches those of adjacent batches that overlap the offsets, the last one first.
    async fn search_batches(
        &mut self,
        bytes: &[u8],
        offsets: Range<Offset>,
    ) -> Result<(), SearchError> {
        let mut batches = Vec::new();
        for batch in Batches::new(bytes) {
            let batch =
                batch.map_err(|source| undecodable(self.scope.partition, offsets.end, source))?;
            if batch.next_offset() > offsets.start && batch.base_offset() < offsets.end {
                batches.push(batch);
            }
        }
        let first = batches
            .first()
            .map_or(offsets.start, BatchView::base_offset);
        for batch in batches.iter().rev() {
            if self.scan.is_done() {
                break;
            }
            self.search_batch(batch, first, None).await?;
        }
        Ok(())
    }
}
