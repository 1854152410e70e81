//! Finds records in the store. A `poll_` function goes as far as the cache reaches, and begins the
//! next download. So one fetch waits for many partitions at once, or for none.

use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, ready};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{self, AbortedTransaction};
use streambus_shards::{Buf, Instant, yield_if_needed};
use streambus_storage::{Batches, Lane, TimestampHit};
use streambus_tiers::{Block, Entry, Extent, Manifest, ObjectIndex};

use super::cache::{Downloaded, Urgency};
use super::log::{Polled, TieredLog};

/// Every timestamp is this one or later.
pub(super) const ANY_TIME: i64 = i64::MIN;
/// The most blocks of one read, which is one step of the core.
const BLOCKS_MAX: usize = 32;

/// The result of a read. Without batches, the next offset is where the search should go on.
#[derive(Default)]
pub(in crate::shard) struct TieredBatches {
    pub(in crate::shard) batches: Batches,
    pub(in crate::shard) aborted: Vec<AbortedTransaction>,
}

/// A block in memory.
struct LoadedBlock {
    object: Entry,
    index: Rc<ObjectIndex>,
    block: Block,
    bytes: Buf,
}

impl TieredLog {
    fn poll_extent(
        self: &Rc<Self>,
        file: &Entry,
        extent: Extent,
        urgency: Urgency,
    ) -> Polled<Downloaded> {
        self.tiers
            .cache
            .poll(self, (file, extent), urgency)
            .unwrap_or(Poll::Pending)
    }

    pub(super) fn poll_page(
        self: &Rc<Self>,
        page: &Entry,
        urgency: Urgency,
    ) -> Polled<Rc<[Entry]>> {
        self.poll_extent(page, page.contents, urgency)
            .map_ok(|found| match found {
                Downloaded::Page(entries) => entries,
                _ => unreachable!("no other file has the id of a page"),
            })
    }

    pub(super) fn poll_index(self: &Rc<Self>, object: &Entry) -> Polled<Rc<ObjectIndex>> {
        self.poll_extent(object, object.contents, Urgency::Now)
            .map_ok(|found| match found {
                Downloaded::Index(index) => index,
                _ => unreachable!("no other file has the id of an object"),
            })
    }

    /// The first object with some of these offsets that has this timestamp or a later one.
    pub(super) fn poll_object(
        self: &Rc<Self>,
        entries: &[Entry],
        (offsets, time_ms): (&Range<Offset>, i64),
        urgency: Urgency,
    ) -> Polled<Option<Entry>> {
        let passed = entries.partition_point(|entry| entry.end <= offsets.start);
        let within = entries[passed..]
            .iter()
            .take_while(|entry| entry.start < offsets.end);
        for entry in within.filter(|entry| entry.max_timestamp >= time_ms && !offsets.is_empty()) {
            let mut found = Some(*entry);
            if entry.is_page() {
                let inner = ready!(self.poll_page(entry, urgency))?;
                found = ready!(self.poll_object(&inner, (offsets, time_ms), urgency))?;
            }
            if found.is_some() {
                return Poll::Ready(Ok(found));
            }
        }
        Poll::Ready(Ok(None))
    }

    /// The same for a block.
    fn poll_block(
        self: &Rc<Self>,
        manifest: &Manifest,
        mut offsets: Range<Offset>,
        time_ms: i64,
    ) -> Polled<Option<LoadedBlock>> {
        while let Some(object) =
            ready!(self.poll_object(&manifest.entries, (&offsets, time_ms), Urgency::Now))?
        {
            let index = ready!(self.poll_index(&object))?;
            let fits = |block: &&Block| block.end > offsets.start && block.max_timestamp >= time_ms;
            if let Some(&block) = index.blocks.iter().find(fits) {
                let Downloaded::Block(bytes) =
                    ready!(self.poll_extent(&object, block.extent, Urgency::Now))?
                else {
                    unreachable!("the index is after the blocks");
                };
                return Poll::Ready(Ok(Some(LoadedBlock {
                    object,
                    index,
                    block,
                    bytes,
                })));
            }
            offsets.start = object.end;
        }
        Poll::Ready(Ok(None))
    }

    /// Whether a read at the first of these offsets would have a result now.
    pub(in crate::shard) fn poll_readable(self: &Rc<Self>, offsets: Range<Offset>) -> Polled<()> {
        let manifest = ready!(self.poll_manifest(offsets.start))?;
        self.poll_block(&manifest, offsets, ANY_TIME).map_ok(drop)
    }

    /// Whole batches within these offsets, from the one that contains the first. They have at most
    /// `bytes_max` bytes, unless the first one is larger.
    pub(in crate::shard) fn poll_batches(
        self: &Rc<Self>,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Polled<TieredBatches> {
        let manifest = ready!(self.poll_manifest(offsets.start))?;
        let (mut read, mut next, mut window) = (TieredBatches::default(), offsets.start, 0);
        for _ in 0..BLOCKS_MAX {
            let (found, is_first) = (
                self.poll_block(&manifest, next..offsets.end, ANY_TIME),
                read.batches.bytes == 0,
            );
            let left = bytes_max.saturating_sub(read.batches.bytes);
            let LoadedBlock {
                object,
                index,
                block,
                bytes,
            } = match found {
                // A part of a block would be copied, so the next read gets all of it.
                Poll::Ready(Ok(Some(found))) if is_first || found.bytes.len() <= left => found,
                _ if !is_first => break,
                other => {
                    ready!(other)?;
                    break;
                }
            };
            window = window.max(self.tiers.cache.window(&object, block.extent));
            let Some((slice, end)) = pick(&bytes, next..offsets.end, left) else {
                break;
            };
            read.aborted.extend(index.aborted_within(next..end));
            read.batches.bytes += slice.len();
            read.batches.bufs.push(slice);
            next = end;
            if end < block.end {
                break;
            }
            self.tiers.cache.spend(&object, block.extent);
            if end == object.end {
                self.tiers.cache.spend(&object, object.contents);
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
        self.read_ahead(&manifest, next..offsets.end, window);
        Poll::Ready(Ok(read))
    }

    /// Begins downloads until `window` are ahead, or there is no room.
    fn read_ahead(
        self: &Rc<Self>,
        manifest: &Manifest,
        mut offsets: Range<Offset>,
        window: usize,
    ) -> Option<()> {
        let (cache, ahead, mut left) = (&self.tiers.cache, Urgency::Ahead(window), window);
        while let Poll::Ready(Ok(Some(object))) =
            self.poll_object(&manifest.entries, (&offsets, ANY_TIME), ahead)
        {
            // One index more than the window, or its blocks would begin a round trip late.
            let index = cache
                .poll(self, (&object, object.contents), ahead)
                .filter(|_| left > 0)?;
            if let Poll::Ready(Ok(Downloaded::Index(index))) = index {
                let passed = index
                    .blocks
                    .partition_point(|block| block.end <= offsets.start);
                for block in index.blocks[passed..].iter().take(left) {
                    // Whoever reaches the block gets its result.
                    let _ = cache
                        .poll(self, (&object, block.extent), ahead)
                        .filter(|_| block.end < offsets.end)?;
                    left -= 1;
                }
            } else {
                left = left.saturating_sub(usize::try_from(object.bytes >> 20).ok()? + 1);
            }
            offsets.start = object.end;
        }
        None
    }

    /// The first record within these offsets that has this timestamp or a later one.
    pub(in crate::shard) async fn find_time(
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
                self.poll_block(&manifest, offsets.clone(), time_ms)
                    .map_ok(|found| (manifest.end, found))
            };
            let (end, found) = self.until_ready(Some(deadline), poll).await?;
            if let Some(found) = &found {
                self.tiers.cache.spend(&found.object, found.block.extent);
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

/// The batches of a block that begin before the end of `offsets`, and the offset after them.
fn pick(block: &Buf, offsets: Range<Offset>, bytes_max: usize) -> Option<(Buf, Offset)> {
    let (mut picked, mut end) = (0..0, None);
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
    // A small slice would keep the whole block alive after the cache has counted it out.
    let is_most = picked.len() + picked.len() / 3 >= block.backing_capacity();
    Some((
        if is_most {
            block.slice(picked)
        } else {
            block[picked].to_vec().into()
        },
        end?,
    ))
}
