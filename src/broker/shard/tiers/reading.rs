//! Finds and reads records in the store.
//!
//! A `poll_` function never waits. It goes as far as the cached parts reach, requests the next
//! download, and returns `Pending`. So one fetch can wait for many partitions at once, or for none.

use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, ready};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{self, AbortedTransaction, BatchHeader};
use streambus_rules::tiers::{DownloadNeed, ReaderId};
use streambus_shards::{Buf, Instant, yield_if_needed};
use streambus_storage::{Batches, Lane, TimestampHit};
use streambus_tiers::{Block, Entry, FileId, Manifest, ObjectIndex};

use super::cache::{DownloadProgress, Downloaded, FilePart, PartKey, Requester};
use super::log::{Polled, TieredLog};

/// The least timestamp. A search for it matches every record.
pub(super) const ANY_TIME: i64 = i64::MIN;
/// The most blocks of one read, which runs without yielding.
const BLOCKS_MAX: usize = 32;
/// The most downloads ahead of a reader in one partition.
const AHEAD_MAX: usize = 64;

/// The ids of the broker's own readers. All other ids belong to connections.
pub(super) const UPKEEP: ReaderId = ReaderId(1);
const SEARCHES: ReaderId = ReaderId(2);
pub(crate) const SHARE_GROUPS: ReaderId = ReaderId(3);
pub(crate) const VIEW_TAILS: ReaderId = ReaderId(4);

/// Who reads, and how much.
#[derive(Clone, Copy)]
pub(crate) struct TierAsk {
    pub(crate) reader: ReaderId,
    pub(crate) bytes_max: usize,
    /// Whether the first batch may exceed `bytes_max`.
    pub(crate) whole_first: bool,
}

impl TierAsk {
    pub(crate) fn at_least_a_batch(reader: ReaderId, bytes_max: usize) -> TierAsk {
        TierAsk {
            reader,
            bytes_max,
            whole_first: true,
        }
    }
}

/// The result of a read. If it has no batches, `next_offset` is where the reader should continue.
#[derive(Default)]
pub(crate) struct TieredBatches {
    pub(crate) batches: Batches,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// The index of an object in memory.
pub(super) struct LoadedIndex {
    pub(super) index: Rc<ObjectIndex>,
    /// All bytes of the object, if it is so small that it was downloaded whole.
    whole: Option<Buf>,
}

/// A block in memory.
pub(super) struct LoadedBlock {
    object: Entry,
    index: Rc<ObjectIndex>,
    pub(super) block: Block,
    pub(super) bytes: Buf,
    /// The download that has the block: the block alone, or its whole object.
    download: PartKey,
    /// The offset after the records of that download.
    download_end: Offset,
}

/// The batches of a block, for a search that goes backward.
pub(crate) struct BlockBatches {
    /// The offset of the first one.
    pub(crate) start: Offset,
    pub(crate) bytes: Buf,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// The last search by timestamp that has found a record.
///
/// A client repeats its whole `ListOffsets` request if one partition times out. The blocks of all
/// its partitions may not fit into the cache together, so finished searches must not start over.
#[derive(Clone, Copy)]
pub(super) struct FinishedSearch {
    manifest: FileId,
    from: Offset,
    time_ms: i64,
    hit: TimestampHit,
}

impl FinishedSearch {
    /// Whether a search that begins at `from`, for `time_ms`, would find the same record.
    fn answers(&self, manifest: FileId, from: Offset, time_ms: i64) -> bool {
        self.manifest == manifest
            && (self.from..=self.hit.offset).contains(&from)
            && (self.time_ms..=self.hit.timestamp).contains(&time_ms)
    }
}

impl TieredLog {
    fn poll_part(
        self: &Rc<Self>,
        file: &Entry,
        part: FilePart,
        requester: Requester,
    ) -> Polled<Downloaded> {
        self.poll_download(Some(part.key(file)), || {
            match self.tiers.cache.request(self, file, part, requester)? {
                DownloadProgress::UnderWay => None,
                DownloadProgress::Done(found) => Some(found),
            }
        })
    }

    /// The entries that a page lists.
    pub(super) fn poll_page(self: &Rc<Self>, page: &Entry) -> Polled<Rc<[Entry]>> {
        let requester = Requester {
            reader: UPKEEP,
            need: DownloadNeed::Index,
        };
        self.poll_part(page, FilePart::Contents, requester)
            .map_ok(|found| match found {
                Downloaded::Page(entries) => entries,
                _ => unreachable!("no other file has the id of a page"),
            })
    }

    /// The index of an object.
    pub(super) fn poll_index(
        self: &Rc<Self>,
        object: &Entry,
        requester: Requester,
    ) -> Polled<LoadedIndex> {
        self.poll_part(object, self.tiers.cache.index_part(object), requester)
            .map_ok(|found| match found {
                Downloaded::Index(index) => LoadedIndex { index, whole: None },
                Downloaded::Whole(index, bytes) => LoadedIndex {
                    index,
                    whole: Some(bytes),
                },
                _ => unreachable!("no other file has the id of an object"),
            })
    }

    /// The first object that overlaps `offsets`, and has a timestamp of `time_ms` or later.
    pub(super) fn poll_object(
        self: &Rc<Self>,
        entries: &[Entry],
        offsets: &Range<Offset>,
        time_ms: i64,
    ) -> Polled<Option<Entry>> {
        let passed = entries.partition_point(|entry| entry.end <= offsets.start);
        let within = entries[passed..]
            .iter()
            .take_while(|entry| entry.start < offsets.end);
        for entry in within.filter(|entry| entry.max_timestamp >= time_ms && !offsets.is_empty()) {
            let mut found = Some(*entry);
            if entry.is_page() {
                let inner = ready!(self.poll_page(entry))?;
                found = ready!(self.poll_object(&inner, offsets, time_ms))?;
            }
            if found.is_some() {
                return Poll::Ready(Ok(found));
            }
        }
        Poll::Ready(Ok(None))
    }

    /// The first block of an object for which `fits` is true.
    pub(super) fn poll_block_of(
        self: &Rc<Self>,
        object: Entry,
        fits: impl Fn(&Block) -> bool,
        requester: Requester,
    ) -> Polled<Option<LoadedBlock>> {
        let LoadedIndex { index, whole } = ready!(self.poll_index(&object, requester))?;
        let Some(&block) = index.blocks.iter().find(|it| fits(it)) else {
            if whole.is_some() {
                self.tiers.cache.release(FilePart::Whole.key(&object));
            }
            return Poll::Ready(Ok(None));
        };
        let (bytes, part, download_end) = if let Some(whole) = whole {
            (
                whole.slice(block.extent.within()),
                FilePart::Whole,
                object.end,
            )
        } else {
            let part = FilePart::Block(block.extent);
            let Downloaded::Block(bytes) = ready!(self.poll_part(&object, part, requester))? else {
                unreachable!("the index is after the blocks");
            };
            (bytes, part, block.end)
        };
        Poll::Ready(Ok(Some(LoadedBlock {
            object,
            index,
            block,
            bytes,
            download: part.key(&object),
            download_end,
        })))
    }

    /// The first block that ends after `offsets.start` and has a timestamp of `time_ms` or later,
    /// in the objects that overlap `offsets`.
    fn poll_block(
        self: &Rc<Self>,
        manifest: &Manifest,
        mut offsets: Range<Offset>,
        time_ms: i64,
        requester: Requester,
    ) -> Polled<Option<LoadedBlock>> {
        while let Some(object) = ready!(self.poll_object(&manifest.entries, &offsets, time_ms))? {
            let fits = |block: &Block| block.end > offsets.start && block.max_timestamp >= time_ms;
            if let Some(found) = ready!(self.poll_block_of(object, fits, requester))? {
                return Poll::Ready(Ok(Some(found)));
            }
            offsets.start = object.end;
        }
        Poll::Ready(Ok(None))
    }

    /// Tells the cache that a search is done with a block.
    pub(super) fn release_block(&self, reader: ReaderId, found: &LoadedBlock) {
        let cache = &self.tiers.cache;
        cache.record_served(reader, found.download, found.bytes.len(), true);
    }

    /// Ready once a read at `offsets.start` would not have to wait for a download.
    pub(crate) fn poll_readable(
        self: &Rc<Self>,
        offsets: Range<Offset>,
        reader: ReaderId,
    ) -> Polled<()> {
        let manifest = ready!(self.poll_manifest(offsets.start))?;
        self.poll_block(&manifest, offsets, ANY_TIME, Requester::waiting(reader))
            .map_ok(drop)
    }

    /// Reads whole batches, from the batch that contains `offsets.start` up to `offsets.end`. Only
    /// the first block is waited for. Further blocks are added if they are in the cache.
    pub(crate) fn poll_batches(
        self: &Rc<Self>,
        offsets: Range<Offset>,
        ask: TierAsk,
    ) -> Polled<TieredBatches> {
        let manifest = ready!(self.poll_manifest(offsets.start))?;
        let mut read = TieredBatches::default();
        let mut next = offsets.start;
        for _ in 0..BLOCKS_MAX {
            let is_first = read.batches.bytes == 0;
            let requester = if is_first {
                Requester::waiting(ask.reader)
            } else {
                Requester::reading_ahead(ask.reader)
            };
            let left = ask.bytes_max.saturating_sub(read.batches.bytes);
            if !is_first && left == 0 {
                break;
            }
            let found = match self.poll_block(&manifest, next..offsets.end, ANY_TIME, requester) {
                // A later block counts only if it fits whole, because a part of it would be copied.
                Poll::Ready(Ok(Some(found))) if is_first || found.bytes.len() <= left => found,
                _ if !is_first => break,
                other => {
                    ready!(other)?;
                    break;
                }
            };
            let Some((selected, end)) = select_batches(&found.bytes, next..offsets.end, left)
            else {
                break;
            };
            if selected.len() > left && !ask.whole_first {
                read.batches.next_offset = next;
                return Poll::Ready(Ok(read));
            }
            let cache = &self.tiers.cache;
            let is_finished = end == found.download_end;
            cache.record_served(ask.reader, found.download, selected.len(), is_finished);
            if end == found.object.end {
                cache.release(FilePart::Contents.key(&found.object));
            }
            read.aborted.extend(found.index.aborted_within(next..end));
            read.batches.bytes += selected.len();
            read.batches
                .bufs
                .push(slice_or_copy(&found.bytes, selected));
            next = end;
            if end < found.block.end {
                break;
            }
        }
        // An aborted transaction that spans two objects is listed by both.
        read.aborted
            .sort_by_key(|one| (one.last_offset, one.first_offset));
        read.aborted
            .dedup_by_key(|one| (one.last_offset, one.producer_id));
        read.batches.next_offset = if read.batches.bytes == 0 {
            manifest.end.min(offsets.end)
        } else {
            next
        };
        self.read_ahead(&manifest, next..offsets.end, ask.reader);
        Poll::Ready(Ok(read))
    }

    /// Requests the bytes that the reader will soon need. Stops at the read-ahead distance, or when
    /// the cache has no room. Always returns `None`: the `Option` only lets `?` stop early.
    fn read_ahead(
        self: &Rc<Self>,
        manifest: &Manifest,
        mut offsets: Range<Offset>,
        reader: ReaderId,
    ) -> Option<()> {
        let cache = &self.tiers.cache;
        let requester = Requester::reading_ahead(reader);
        let mut left = cache.bytes_ahead(reader);
        let mut count = 0;
        // Whether the index of an earlier object is missing, so that its blocks are not requested.
        let mut has_gap = false;
        // Returns `None` to stop. A part is requested if at least half of it is within the
        // distance.
        let mut ask = |object: &Entry, part: FilePart, bytes: u64, is_allowed: bool| {
            left = left.checked_sub(bytes / 2)?.saturating_sub(bytes / 2);
            count += 1;
            if !is_allowed || count > AHEAD_MAX || self.has_failed(part.key(object)) {
                return None;
            }
            cache.request(self, object, part, requester)
        };
        while let Poll::Ready(Ok(Some(object))) =
            self.poll_object(&manifest.entries, &offsets, ANY_TIME)
        {
            match cache.index_part(&object) {
                FilePart::Whole => drop(ask(&object, FilePart::Whole, object.bytes, !has_gap)?),
                // An index counts as 0 bytes, so one index beyond the distance is requested.
                // Otherwise the blocks of that object would begin a round trip late.
                part => match ask(&object, part, 0, true)? {
                    DownloadProgress::Done(Downloaded::Index(index)) if !has_gap => {
                        let passed = index.blocks.partition_point(|it| it.end <= offsets.start);
                        for block in &index.blocks[passed..] {
                            let part = FilePart::Block(block.extent);
                            let bytes = block.extent.bytes;
                            ask(&object, part, bytes.into(), true)
                                .filter(|_| block.end < offsets.end)?;
                        }
                    }
                    // Only indexes are requested after a gap. A reader that waits at the gap would
                    // give up any later blocks. The object's bytes still count toward the distance.
                    _ => {
                        has_gap = true;
                        ask(&object, part, object.bytes, true)?;
                    }
                },
            }
            offsets.start = object.end;
        }
        None
    }

    /// The last block that has batches within `offsets`. `None` if these are deleted.
    pub(crate) async fn last_block(
        self: &Rc<Self>,
        offsets: Range<Offset>,
        deadline: Instant,
    ) -> Result<Option<BlockBatches>, ErrorCode> {
        let mut from = Offset(offsets.end.0 - 1);
        let mut last = None;
        loop {
            let head = self.head();
            let start = offsets.start.max(head.start);
            if head.is_empty() || offsets.end <= start {
                return Ok(None);
            }
            from = from.max(start);
            let poll = || {
                let manifest = ready!(self.poll_manifest(Offset(offsets.end.0 - 1)))?;
                let requester = Requester::waiting(SEARCHES);
                self.poll_block(&manifest, from..offsets.end, ANY_TIME, requester)
            };
            let found = self.until_ready(Some(deadline), poll).await?;
            let found = found.and_then(|found| {
                self.release_block(SEARCHES, &found);
                let first = BatchHeader::read(&found.bytes)?.base_offset;
                (first < offsets.end).then_some((first, found))
            });
            // Usually the first block is the result. But an earlier compaction may have left a
            // gap. The search then steps back twice as far each time, and goes forward from there.
            if let Some((first, found)) = found {
                from = found.block.end;
                last = Some(BlockBatches {
                    start: first,
                    aborted: found.index.aborted_within(first..from).collect(),
                    bytes: found.bytes,
                });
                if from >= offsets.end {
                    return Ok(last);
                }
            } else if last.is_some() || from == start {
                return Ok(last);
            } else {
                from = Offset(from.0 - (offsets.end.0 - from.0));
            }
        }
    }

    /// The first record within `offsets` that has a timestamp of `time_ms` or later.
    pub(crate) async fn find_time(
        self: &Rc<Self>,
        lane: &Lane,
        offsets: Range<Offset>,
        time_ms: i64,
        deadline: Instant,
    ) -> Result<Option<TimestampHit>, ErrorCode> {
        let head = self.head();
        let end = offsets.end;
        let manifest = FileId::of(&head);
        let from = offsets.start.max(head.start);
        let known = self.last_search.get();
        if let Some(known) = known.filter(|it| it.answers(manifest, from, time_ms)) {
            return Ok(Some(known.hit).filter(|hit| hit.offset < end));
        }
        let found = self
            .search_blocks(lane, from..end, time_ms, deadline)
            .await?;
        // If the log start has passed `from` meanwhile, the search may have skipped records. Its
        // result then does not hold for `from`.
        if let Some(hit) = found.filter(|_| self.head().start <= from) {
            self.last_search.set(Some(FinishedSearch {
                manifest,
                from,
                time_ms,
                hit,
            }));
        }
        Ok(found)
    }

    /// Does the work of [`TieredLog::find_time`], block by block.
    async fn search_blocks(
        self: &Rc<Self>,
        lane: &Lane,
        mut offsets: Range<Offset>,
        time_ms: i64,
        deadline: Instant,
    ) -> Result<Option<TimestampHit>, ErrorCode> {
        loop {
            let head = self.head();
            offsets.start = offsets.start.max(head.start);
            if offsets.is_empty() || (head.max_timestamp < time_ms && offsets.end <= head.end) {
                return Ok(None);
            }
            let poll = || {
                let manifest = ready!(self.poll_manifest(offsets.start))?;
                let requester = Requester::waiting(SEARCHES);
                self.poll_block(&manifest, offsets.clone(), time_ms, requester)
                    .map_ok(|found| (manifest.end, found))
            };
            let (end, found) = self.until_ready(Some(deadline), poll).await?;
            if let Some(found) = &found {
                self.release_block(SEARCHES, found);
            }
            for batch in found
                .iter()
                .flat_map(|it| records::Batches::new(&it.bytes))
                .flatten()
            {
                if batch.record_count() > 0
                    && batch.max_timestamp() >= time_ms
                    && batch.next_offset() > offsets.start
                {
                    let hit = lane
                        .first_record(batch.as_bytes(), offsets.start, time_ms)
                        .await;
                    if let Some(hit) = hit.map_err(|_| ErrorCode::CorruptMessage)? {
                        return Ok(Some(hit).filter(|hit| hit.offset < offsets.end));
                    }
                    yield_if_needed().await;
                }
            }
            offsets.start = found.map_or(end, |found| found.block.end);
            yield_if_needed().await;
        }
    }
}

/// Selects the batches of a block that overlap `offsets`: at least one, and then up to `bytes_max`.
/// Returns their byte range in the block, and the offset after them. `None` if no batch overlaps.
fn select_batches(
    block: &Buf,
    offsets: Range<Offset>,
    bytes_max: usize,
) -> Option<(Range<usize>, Offset)> {
    let mut selected = 0..0;
    let mut end = None;
    for batch in records::Batches::new(block).map_while(Result::ok) {
        let bytes = batch.as_bytes().len();
        if batch.next_offset() <= offsets.start {
            selected.start += bytes;
        } else if batch.base_offset() >= offsets.end
            || (end.is_some() && selected.len() + bytes > bytes_max)
        {
            break;
        } else {
            end = Some(batch.next_offset());
        }
        selected.end += bytes;
    }
    Some((selected, end?))
}

/// Slices a block if the range is at least three quarters of its memory, and copies the range
/// otherwise. A small slice would keep the whole block alive after the cache has evicted it.
fn slice_or_copy(block: &Buf, selected: Range<usize>) -> Buf {
    if selected.len() + selected.len() / 3 >= block.backing_capacity() {
        block.slice(selected)
    } else {
        block[selected].to_vec().into()
    }
}
