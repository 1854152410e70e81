//! Finds records in the store. A `poll_` function goes as far as the cache reaches, and asks for
//! the next download. So one fetch waits for many partitions at once, or for none.

use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, ready};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{self, AbortedTransaction};
use streambus_rules::tiers::{DownloadNeed, ReaderId};
use streambus_shards::{Buf, Instant, yield_if_needed};
use streambus_storage::{Batches, Lane, TimestampHit};
use streambus_tiers::{Block, Entry, FileId, Manifest, ObjectIndex};

use super::cache::{Downloaded, FilePart, PartKey};
use super::log::{Polled, TieredLog};

/// Every timestamp is this one or later.
pub(super) const ANY_TIME: i64 = i64::MIN;
/// The most blocks of one read, which is one step of the core.
const BLOCKS_MAX: usize = 32;
/// The most downloads ahead of a reader in one partition.
const AHEAD_MAX: usize = 64;

/// The readers that are no connections.
pub(super) const UPKEEP: ReaderId = ReaderId(1);
const SEARCHES: ReaderId = ReaderId(2);
pub(crate) const SHARE_GROUPS: ReaderId = ReaderId(3);

/// Who reads, and how much.
#[derive(Clone, Copy)]
pub(crate) struct TierAsk {
    pub(crate) reader: ReaderId,
    pub(crate) bytes_max: usize,
    /// Whether the first batch may exceed that.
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

/// The result of a read. Without batches, the next offset is where the search should go on.
#[derive(Default)]
pub(crate) struct TieredBatches {
    pub(crate) batches: Batches,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// A block in memory.
pub(super) struct LoadedBlock {
    object: Entry,
    index: Rc<ObjectIndex>,
    pub(super) block: Block,
    pub(super) bytes: Buf,
    /// The download that has it, and the offset after that.
    source: (PartKey, Offset),
}

/// The last search by time that has found a record. A client that asks for many partitions repeats
/// all of them if one is late, and their blocks need not fit into the cache together.
#[derive(Clone, Copy)]
pub(super) struct FinishedSearch {
    manifest: FileId,
    from: Offset,
    time_ms: i64,
    hit: TimestampHit,
}

impl FinishedSearch {
    /// Whether a search from there, for that time, has the same result.
    fn answers(&self, manifest: FileId, from: Offset, time_ms: i64) -> bool {
        self.manifest == manifest
            && (self.from..=self.hit.offset).contains(&from)
            && (self.time_ms..=self.hit.timestamp).contains(&time_ms)
    }
}

type Asker = (ReaderId, DownloadNeed);

impl TieredLog {
    fn poll_part(
        self: &Rc<Self>,
        file: &Entry,
        part: FilePart,
        asker: Asker,
    ) -> Polled<Downloaded> {
        self.poll_download(Some(part.key(file)), || {
            self.tiers.cache.request(self, (file, part), asker)?
        })
    }

    pub(super) fn poll_page(self: &Rc<Self>, page: &Entry) -> Polled<Rc<[Entry]>> {
        self.poll_part(page, FilePart::Contents, (UPKEEP, DownloadNeed::Index))
            .map_ok(|found| match found {
                Downloaded::Page(entries) => entries,
                _ => unreachable!("no other file has the id of a page"),
            })
    }

    /// The index of an object, and all bytes of a small one.
    pub(super) fn poll_index(
        self: &Rc<Self>,
        object: &Entry,
        asker: Asker,
    ) -> Polled<(Rc<ObjectIndex>, Option<Buf>)> {
        self.poll_part(object, self.tiers.cache.index_part(object), asker)
            .map_ok(|found| match found {
                Downloaded::Index(index) => (index, None),
                Downloaded::Whole(index, bytes) => (index, Some(bytes)),
                _ => unreachable!("no other file has the id of an object"),
            })
    }

    /// The first object with some of these offsets that has this timestamp or a later one.
    pub(super) fn poll_object(
        self: &Rc<Self>,
        entries: &[Entry],
        (offsets, time_ms): (&Range<Offset>, i64),
    ) -> Polled<Option<Entry>> {
        let passed = entries.partition_point(|entry| entry.end <= offsets.start);
        let within = entries[passed..]
            .iter()
            .take_while(|entry| entry.start < offsets.end);
        for entry in within.filter(|entry| entry.max_timestamp >= time_ms && !offsets.is_empty()) {
            let mut found = Some(*entry);
            if entry.is_page() {
                let inner = ready!(self.poll_page(entry))?;
                found = ready!(self.poll_object(&inner, (offsets, time_ms)))?;
            }
            if found.is_some() {
                return Poll::Ready(Ok(found));
            }
        }
        Poll::Ready(Ok(None))
    }

    /// The first block of an object that `fits`.
    pub(super) fn poll_block_of(
        self: &Rc<Self>,
        object: Entry,
        fits: impl Fn(&Block) -> bool,
        asker: Asker,
    ) -> Polled<Option<LoadedBlock>> {
        let (index, whole) = ready!(self.poll_index(&object, asker))?;
        let Some(&block) = index.blocks.iter().find(|it| fits(it)) else {
            if whole.is_some() {
                self.tiers.cache.pass(FilePart::Whole.key(&object));
            }
            return Poll::Ready(Ok(None));
        };
        let (bytes, source) = if let Some(whole) = whole {
            let source = (FilePart::Whole.key(&object), object.end);
            (whole.slice(block.extent.within()), source)
        } else {
            let part = FilePart::Block(block.extent);
            let Downloaded::Block(bytes) = ready!(self.poll_part(&object, part, asker))? else {
                unreachable!("the index is after the blocks");
            };
            (bytes, (part.key(&object), block.end))
        };
        Poll::Ready(Ok(Some(LoadedBlock {
            object,
            index,
            block,
            bytes,
            source,
        })))
    }

    /// As [`TieredLog::poll_object`], for a block.
    fn poll_block(
        self: &Rc<Self>,
        manifest: &Manifest,
        (mut offsets, time_ms): (Range<Offset>, i64),
        asker: Asker,
    ) -> Polled<Option<LoadedBlock>> {
        while let Some(object) = ready!(self.poll_object(&manifest.entries, (&offsets, time_ms)))? {
            let fits = |block: &Block| block.end > offsets.start && block.max_timestamp >= time_ms;
            if let Some(found) = ready!(self.poll_block_of(object, fits, asker))? {
                return Poll::Ready(Ok(Some(found)));
            }
            offsets.start = object.end;
        }
        Poll::Ready(Ok(None))
    }

    /// A search has got what it needs of a block.
    pub(super) fn searched(&self, reader: ReaderId, found: &LoadedBlock) {
        let taken = (found.bytes.len(), true);
        self.tiers.cache.served(reader, found.source.0, taken);
    }

    /// Whether a read at the first of these offsets would have a result now.
    pub(crate) fn poll_readable(
        self: &Rc<Self>,
        offsets: Range<Offset>,
        reader: ReaderId,
    ) -> Polled<()> {
        let manifest = ready!(self.poll_manifest(offsets.start))?;
        self.poll_block(
            &manifest,
            (offsets, ANY_TIME),
            (reader, DownloadNeed::Block),
        )
        .map_ok(drop)
    }

    /// Whole batches within these offsets, from the one that contains the first.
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
            let need = [DownloadNeed::Ahead, DownloadNeed::Block][usize::from(is_first)];
            let sought = (next..offsets.end, ANY_TIME);
            let left = ask.bytes_max.saturating_sub(read.batches.bytes);
            if !is_first && left == 0 {
                break;
            }
            let found = match self.poll_block(&manifest, sought, (ask.reader, need)) {
                // A part of a block would be copied, so the next read gets all of it.
                Poll::Ready(Ok(Some(found))) if is_first || found.bytes.len() <= left => found,
                _ if !is_first => break,
                other => {
                    ready!(other)?;
                    break;
                }
            };
            let Some((picked, end)) = pick(&found.bytes, next..offsets.end, left) else {
                break;
            };
            if picked.len() > left && !ask.whole_first {
                read.batches.next_offset = next;
                return Poll::Ready(Ok(read));
            }
            let cache = &self.tiers.cache;
            let (key, source_end) = found.source;
            cache.served(ask.reader, key, (picked.len(), end == source_end));
            if end == found.object.end {
                cache.pass(FilePart::Contents.key(&found.object));
            }
            read.aborted.extend(found.index.aborted_within(next..end));
            read.batches.bytes += picked.len();
            read.batches.bufs.push(detached(&found.bytes, picked));
            next = end;
            if end < found.block.end {
                break;
            }
        }
        // Two objects list a transaction that overlaps both.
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

    /// Asks for as many bytes as the reader will soon take, until the cache refuses.
    fn read_ahead(
        self: &Rc<Self>,
        manifest: &Manifest,
        mut offsets: Range<Offset>,
        reader: ReaderId,
    ) -> Option<()> {
        let cache = &self.tiers.cache;
        let asker = (reader, DownloadNeed::Ahead);
        let mut left = cache.bytes_ahead(reader);
        let mut count = 0;
        let mut has_gap = false;
        // A part counts if most of it is within the distance.
        let mut ask = |object: &Entry, part: FilePart, bytes: u64, is_begun: bool| {
            left = left.checked_sub(bytes / 2)?.saturating_sub(bytes / 2);
            count += 1;
            let is_asked = is_begun && count <= AHEAD_MAX && !self.has_failed(part.key(object));
            is_asked.then(|| cache.request(self, (object, part), asker))?
        };
        while let Poll::Ready(Ok(Some(object))) =
            self.poll_object(&manifest.entries, (&offsets, ANY_TIME))
        {
            match cache.index_part(&object) {
                FilePart::Whole => drop(ask(&object, FilePart::Whole, object.bytes, !has_gap)?),
                // One index more than the distance, or its blocks would begin a round trip late.
                part => match ask(&object, part, 0, true)? {
                    Some(Downloaded::Index(index)) if !has_gap => {
                        let passed = index.blocks.partition_point(|it| it.end <= offsets.start);
                        for block in &index.blocks[passed..] {
                            let part = FilePart::Block(block.extent);
                            let bytes = block.extent.bytes;
                            ask(&object, part, bytes.into(), true)
                                .filter(|_| block.end < offsets.end)?;
                        }
                    }
                    // A reader that waits at a gap would give up the blocks behind it.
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

    /// The first record within these offsets that has this timestamp or a later one.
    pub(crate) async fn find_time(
        self: &Rc<Self>,
        lane: &Lane,
        (offsets, time_ms): (Range<Offset>, i64),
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
        let found = self.search(lane, (from..end, time_ms), deadline).await?;
        // A search skips the records that are deleted meanwhile.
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

    async fn search(
        self: &Rc<Self>,
        lane: &Lane,
        (mut offsets, time_ms): (Range<Offset>, i64),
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
                let asker = (SEARCHES, DownloadNeed::Block);
                self.poll_block(&manifest, (offsets.clone(), time_ms), asker)
                    .map_ok(|found| (manifest.end, found))
            };
            let (end, found) = self.until_ready(Some(deadline), poll).await?;
            if let Some(found) = &found {
                self.searched(SEARCHES, found);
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

/// Where a block has the batches that begin before the end of `offsets`, and the offset after them.
fn pick(block: &Buf, offsets: Range<Offset>, bytes_max: usize) -> Option<(Range<usize>, Offset)> {
    let mut picked = 0..0;
    let mut end = None;
    for batch in records::Batches::new(block).map_while(Result::ok) {
        let bytes = batch.as_bytes().len();
        if batch.next_offset() <= offsets.start {
            picked.start += bytes;
        } else if batch.base_offset() >= offsets.end
            || (end.is_some() && picked.len() + bytes > bytes_max)
        {
            break;
        } else {
            end = Some(batch.next_offset());
        }
        picked.end += bytes;
    }
    Some((picked, end?))
}

/// A small slice would keep the whole block alive after the cache has counted it out.
fn detached(block: &Buf, picked: Range<usize>) -> Buf {
    if picked.len() + picked.len() / 3 >= block.backing_capacity() {
        block.slice(picked)
    } else {
        block[picked].to_vec().into()
    }
}
