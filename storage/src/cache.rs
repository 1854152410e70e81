//! A cache for blocks of tables: those that were read recently, and those that sequential readers
//! will need next.
//!
//! The unit of the cache is a span: some adjacent blocks of a table that are read and verified
//! together. A task reads the span, and finishes even if nobody waits for it any more. Several
//! readers of the same span wait for one read.
//!
//! Each read waits for its turn at the device's scheduler. Then several run at a time. Beside
//! commits they are fewer and go in small pieces, because a commit waits for the reads that the
//! device has already queued.
//!
//! The size of the cache is limited. [`Policy`] decides which spans stay, so that a consumer with a
//! long backlog does not evict the spans that others read repeatedly.

mod policy;
mod shared;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_shards::disk::{DiskActivity, DiskScheduler, DiskWork};
use streambus_shards::sync::{Line, Notify};
use streambus_shards::{BLOCK_BYTES, Buf, Queue, now, sleep, spawn_in};

use self::policy::Policy;
use crate::error::StorageError;
use crate::table::reader::Table;
use crate::table::runs::whole_runs;

/// Spans that were read ahead and not used yet may fill one part in this many of the cache.
/// More of them would evict each other.
const AHEAD_SHARE: usize = 4;
/// More than one read adds to the cache.
const NEARLY_FULL_BYTES: usize = 16 << 20;
/// How many spans are checked for a position. Spans rarely overlap.
const OVERLAPS_MAX: usize = 4;
/// The most lone reads of short runs that are remembered. They cover about 10 GiB, and take 1 MiB.
const LONE_READS_MAX: usize = 16_384;
/// Shorter runs are copied, because the pages around them would take a third more memory.
const UNCOPIED_RUN_BYTES_MIN: u64 = 3 * BLOCK_BYTES as u64;

/// How much a lane reads at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadDepth {
    spans: usize,
    /// The bytes of each that are on the device.
    window_bytes: usize,
}

/// A device of 1 GB/s works a quarter of a millisecond on this much.
pub(crate) const BESIDE_COMMITS: ReadDepth = ReadDepth {
    spans: 2,
    window_bytes: 128 << 10,
};
pub(crate) const WITHOUT_COMMITS: ReadDepth = ReadDepth {
    spans: 8,
    window_bytes: 2 << 20,
};

/// The counters of the cache.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CacheCounts {
    /// Bytes read from tables.
    pub(crate) read_bytes: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    /// The current size.
    pub(crate) bytes: u64,
}

/// A span's table, and the position of its first block.
type SpanKey = (u64, u64);

/// Blocks of a table that are in memory or being read.
struct CachedSpan {
    load: Rc<BlockLoad>,
    /// Whether it was read ahead, and nobody has asked for it since.
    is_ahead: bool,
    /// Whether it was read together with other partitions.
    is_shared: bool,
    /// The position of its last use. A use at the same or an earlier position is a new one. A use
    /// at a later position belongs to the same reader, which continues.
    last_use: Option<u64>,
}

struct BlockLoad {
    blocks: Range<u64>,
    /// Set when the read has ended: to `None` if it failed.
    pieces: OnceCell<Option<Vec<Buf>>>,
    ended: Notify,
}

struct Spans {
    by_place: BTreeMap<SpanKey, CachedSpan>,
    policy: Policy<SpanKey>,
    ahead_bytes: usize,
    counts: CacheCounts,
    /// Where consumers have read short runs alone. Also oldest first.
    lone_reads: BTreeSet<SpanKey>,
    lone_order: VecDeque<SpanKey>,
}

/// The cache of one lane.
pub(crate) struct BlockCache {
    spans: RefCell<Spans>,
    device: Arc<DiskScheduler>,
    /// The spans that wait to be read, and the number of those that are being read.
    line: Rc<Line>,
    reading: Cell<usize>,
    read_ended: Notify,
}

/// Bytes of a table that are on their way.
pub(crate) struct PendingBytes<'a> {
    cache: &'a BlockCache,
    table: &'a Table,
    range: Range<u64>,
    load: Rc<BlockLoad>,
}

impl PendingBytes<'_> {
    /// The verified bytes. They are divided only between batches.
    pub(crate) async fn pieces(self) -> Result<Vec<Buf>, StorageError> {
        while self.load.pieces.get().is_none() {
            self.load.ended.notified().await;
        }
        if let Some(Some(pieces)) = self.load.pieces.get() {
            return Ok(cut(pieces, self.load.blocks.start, &self.range));
        }
        // The read failed for all that waited for it. Read again, and return that result.
        let blocks = self.table.blocks_of(&self.range);
        let pieces = self.cache.read(self.table, &blocks).await?;
        Ok(cut(&pieces, blocks.start, &self.range))
    }

    pub(crate) async fn joined(self) -> Result<Buf, StorageError> {
        Ok(Buf::concat(&self.pieces().await?))
    }
}

impl BlockCache {
    pub(crate) fn new(bytes_max: usize, device: Arc<DiskScheduler>) -> BlockCache {
        let spans = Spans {
            by_place: BTreeMap::new(),
            policy: Policy::new(bytes_max),
            ahead_bytes: 0,
            counts: CacheCounts::default(),
            lone_reads: BTreeSet::new(),
            lone_order: VecDeque::new(),
        };
        BlockCache {
            spans: RefCell::new(spans),
            device,
            line: Rc::default(),
            reading: Cell::new(0),
            read_ended: Notify::new(),
        }
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.spans.borrow().policy.bytes_max()
    }

    /// Whether what is read ahead would evict something.
    pub(crate) fn is_nearly_full(&self) -> bool {
        let policy = &self.spans.borrow().policy;
        policy.bytes() + NEARLY_FULL_BYTES.min(policy.bytes_max() / AHEAD_SHARE)
            >= policy.bytes_max()
    }

    /// Changes its limit, and evicts what is above.
    pub(crate) fn resize(&self, bytes_max: usize) {
        let mut spans = self.spans.borrow_mut();
        for evicted in spans.policy.resize(bytes_max) {
            spans.remove(&evicted);
        }
    }

    pub(crate) fn depth(&self) -> ReadDepth {
        if self.device.has_commits(now()) {
            BESIDE_COMMITS
        } else {
            WITHOUT_COMMITS
        }
    }

    pub(crate) fn counts(&self) -> CacheCounts {
        let spans = self.spans.borrow();
        CacheCounts {
            bytes: spans.policy.bytes() as u64,
            ..spans.counts
        }
    }

    /// Returns the bytes of `range` for a look-up, verified, from memory or from the disk.
    pub(crate) async fn fetch(
        self: &Rc<Self>,
        table: &Rc<Table>,
        range: Range<u64>,
    ) -> Result<Buf, StorageError> {
        // A look-up is small, and must not queue behind the consumers of a backlog.
        self.begin(table, &range, DiskWork::CatchUp).joined().await
    }

    /// Finds the bytes of `range`, or begins to read them.
    pub(crate) fn begin<'a>(
        self: &'a Rc<Self>,
        table: &'a Rc<Table>,
        range: &Range<u64>,
        work: DiskWork,
    ) -> PendingBytes<'a> {
        let found = self.spans.borrow_mut().find(table.id(), range);
        PendingBytes {
            cache: self,
            table,
            range: range.clone(),
            load: found.unwrap_or_else(|| self.load(table, table.blocks_of(range), work, false)),
        }
    }

    /// Returns the bytes of `range`. Of an adopted table, it returns whole batches, which may end a
    /// little sooner or later. It takes what the cache has of the start, and reads on to
    /// `read_end`.
    pub(crate) async fn read_on(
        self: &Rc<Self>,
        table: &Rc<Table>,
        mut range: Range<u64>,
        read_end: u64,
        work: DiskWork,
    ) -> Result<Vec<Buf>, StorageError> {
        let runs = table.runs(&(range.start..read_end.max(range.end))).await?;
        let mut pieces = Vec::new();
        if table.is_adopted() {
            range.end = whole_runs(&runs, &range).end;
        }
        while !range.is_empty() {
            let found = self
                .spans
                .borrow_mut()
                .find(table.id(), &(range.start..range.start + 1));
            let load = found.unwrap_or_else(|| {
                let missing = range.start..read_end.max(range.end);
                let blocks = if table.is_adopted() {
                    whole_runs(&runs, &missing)
                } else {
                    table.blocks_of(&missing)
                };
                self.load(table, blocks, work, false)
            });
            let end = load.blocks.end.min(range.end);
            let pending = PendingBytes {
                cache: self,
                table,
                range: range.start..end,
                load,
            };
            pieces.extend(pending.pieces().await?);
            range.start = end;
        }
        Ok(pieces)
    }

    /// Begins to read bytes that will be needed soon. Returns whether there was room for them.
    pub(crate) fn read_ahead(
        self: &Rc<Self>,
        table: &Rc<Table>,
        range: &Range<u64>,
        work: DiskWork,
    ) -> bool {
        if self.spans.borrow().covering(table.id(), range).is_some() {
            return true;
        }
        let blocks = table.blocks_of(range);
        let ahead_bytes = self.spans.borrow().ahead_bytes + memory(&blocks);
        let has_room = ahead_bytes <= self.bytes_max() / AHEAD_SHARE;
        if has_room {
            self.load(table, blocks, work, true);
        }
        has_room
    }

    /// Counts a use of the span at `start`. Spans that were used stay longer.
    pub(crate) fn used(&self, table: &Table, start: u64) {
        self.spans
            .borrow_mut()
            .note_use(table.id(), &(start..start + 1));
    }

    /// Removes a deleted table.
    pub(crate) fn forget(&self, table: u64) {
        let mut spans = self.spans.borrow_mut();
        let of_table = spans.by_place.range((table, 0)..=(table, u64::MAX));
        let keys: Vec<SpanKey> = of_table.map(|(key, _)| *key).collect();
        if !keys.is_empty() {
            spans.policy.remove_where(|key| key.0 == table);
        }
        for key in keys {
            spans.remove(&key);
        }
    }

    /// Begins to read blocks, and caches them if they fit.
    fn load(
        self: &Rc<Self>,
        table: &Rc<Table>,
        blocks: Range<u64>,
        work: DiskWork,
        is_ahead: bool,
    ) -> Rc<BlockLoad> {
        let key = (table.id(), blocks.start);
        let bytes = memory(&blocks);
        let load = Rc::new(BlockLoad {
            blocks,
            pieces: OnceCell::new(),
            ended: Notify::new(),
        });
        if bytes <= self.bytes_max() {
            self.spans.borrow_mut().insert(key, &load, is_ahead);
        }
        let is_lone = work == DiskWork::ColdRead && table.has_short_runs();
        if is_lone && !self.spans.borrow_mut().note_lone_read(key) {
            table.reread_bytes.update(|sum| sum + bytes as u64);
        }
        let wait = self.device.charge(work, bytes as u64, now());
        let this = Rc::clone(self);
        let table = Rc::clone(table);
        let own = Rc::clone(&load);
        let loading = async move {
            let read = this.in_turn(wait, this.read(&table, &own.blocks)).await;
            if let Err(error) = &read {
                tracing::debug!(%error, "a read into the cache failed");
            }
            this.end_load(&table, &own, read.ok());
        };
        spawn_in(Queue::ColdRead, loading).detach();
        load
    }

    /// Runs `read` after `wait`, once few enough others run.
    async fn in_turn<T>(&self, wait: Duration, read: impl Future<Output = T>) -> T {
        if !wait.is_zero() {
            sleep(wait).await;
        }
        let place = self.line.join();
        place.first().await;
        while self.reading.get() >= self.depth().spans {
            self.read_ended.notified().await;
        }
        drop(place);
        self.reading.set(self.reading.get() + 1);
        let read = read.await;
        self.reading.set(self.reading.get() - 1);
        self.read_ended.notify_all();
        read
    }

    /// Wakes the readers of a load. Without `pieces`, it has failed.
    fn end_load(&self, table: &Table, load: &Rc<BlockLoad>, pieces: Option<Vec<Buf>>) {
        if pieces.is_none() {
            let key = (table.id(), load.blocks.start);
            self.spans.borrow_mut().remove_if(&key, load);
        }
        load.pieces.get_or_init(|| pieces);
        load.ended.notify_all();
    }

    async fn read(&self, table: &Table, blocks: &Range<u64>) -> Result<Vec<Buf>, StorageError> {
        let _reading = self.device.during(DiskActivity::Read);
        let pieces = table.read_pieces(blocks, self.depth().window_bytes).await?;
        self.spans.borrow_mut().counts.read_bytes += blocks.end - blocks.start;
        let mean = table.mean_run_bytes();
        if mean.is_some_and(|bytes| bytes < UNCOPIED_RUN_BYTES_MIN) {
            return Ok(vec![joined(&pieces)]);
        }
        Ok(pieces)
    }
}

impl Spans {
    /// The span that contains the whole `range`.
    fn covering(&self, table: u64, range: &Range<u64>) -> Option<SpanKey> {
        let before = self.by_place.range((table, 0)..=(table, range.start)).rev();
        let mut near = before.take(OVERLAPS_MAX);
        near.find(|(_, span)| range.end <= span.load.blocks.end)
            .map(|(key, _)| *key)
    }

    /// The read of that span, which may not have ended yet.
    fn find(&mut self, table: u64, range: &Range<u64>) -> Option<Rc<BlockLoad>> {
        let Some(key) = self.covering(table, range) else {
            self.counts.misses += 1;
            return None;
        };
        self.counts.hits += 1;
        let span = self.by_place.get_mut(&key).expect("just found");
        if std::mem::take(&mut span.is_ahead) {
            self.ahead_bytes -= memory(&span.load.blocks);
        }
        Some(Rc::clone(&span.load))
    }

    fn note_use(&mut self, table: u64, used: &Range<u64>) {
        let Some(key) = self.covering(table, used) else {
            return;
        };
        let span = self.by_place.get_mut(&key).expect("just found");
        if span
            .last_use
            .replace(used.start)
            .is_none_or(|last| used.start <= last)
        {
            self.policy.used(&key);
        }
    }

    /// Remembers a lone read of short runs. Returns whether it is the first of these.
    fn note_lone_read(&mut self, key: SpanKey) -> bool {
        if !self.lone_reads.insert(key) {
            return false;
        }
        self.lone_order.push_back(key);
        let is_full = self.lone_order.len() > LONE_READS_MAX;
        if let Some(oldest) = self.lone_order.pop_front_if(|_| is_full) {
            self.lone_reads.remove(&oldest);
        }
        true
    }

    fn insert(&mut self, key: SpanKey, load: &Rc<BlockLoad>, is_ahead: bool) -> &mut CachedSpan {
        self.remove(&key); // A shorter span that begins at the same block.
        let bytes = memory(&load.blocks);
        for evicted in self.policy.insert(key, bytes) {
            self.remove(&evicted);
        }
        self.ahead_bytes += if is_ahead { bytes } else { 0 };
        let span = CachedSpan {
            load: Rc::clone(load),
            is_ahead,
            is_shared: false,
            last_use: None,
        };
        self.by_place.entry(key).or_insert(span)
    }

    fn remove(&mut self, key: &SpanKey) {
        self.policy.remove(key);
        if let Some(unused) = self.by_place.remove(key).filter(|span| span.is_ahead) {
            self.ahead_bytes -= memory(&unused.load.blocks);
        }
    }

    fn remove_if(&mut self, key: &SpanKey, load: &Rc<BlockLoad>) {
        if self
            .by_place
            .get(key)
            .is_some_and(|span| Rc::ptr_eq(&span.load, load))
        {
            self.remove(key);
        }
    }
}

/// Reads use whole blocks of the device, and about this much memory.
fn memory(blocks: &Range<u64>) -> usize {
    let bytes = usize::try_from(blocks.end - blocks.start).expect("ranges fit memory");
    bytes.next_multiple_of(BLOCK_BYTES)
}

/// A copy of the pieces that takes no more memory than their bytes.
pub(crate) fn joined(pieces: &[Buf]) -> Buf {
    let slices: Vec<&[u8]> = pieces.iter().map(Buf::as_ref).collect();
    Buf::from(slices.concat())
}

/// The bytes of `range`, from pieces that begin at `position`.
fn cut(pieces: &[Buf], mut position: u64, range: &Range<u64>) -> Vec<Buf> {
    let mut inside = Vec::new();
    for piece in pieces {
        let end = position + piece.len() as u64;
        let at = |at: u64| usize::try_from(at.clamp(position, end) - position).expect("in a piece");
        if at(range.start) < at(range.end) {
            inside.push(piece.slice(at(range.start)..at(range.end)));
        }
        position = end;
    }
    inside
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::tests::Chance;

    #[test]
    fn every_span_that_is_kept_is_counted() {
        // Proves, over random histories, that a span has a place exactly while the policy has its
        // key: a span that the policy does not know would never be removed nor counted.
        let block = BLOCK_BYTES as u64;
        let bytes_max = 8 * BLOCK_BYTES;
        for seed in 0..50 {
            let mut chance = Chance(seed);
            let mut spans = BlockCache::new(bytes_max, Arc::default())
                .spans
                .into_inner();
            for step in 0..2_000 {
                let start = chance.below(16) * block;
                let key = (chance.below(2), start);
                match chance.below(8) {
                    0 => spans.remove(&key),
                    1..5 => spans.note_use(key.0, &(start..start + 1)),
                    _ if spans.by_place.contains_key(&key) => {}
                    _ => {
                        let blocks = start..start + (1 + chance.below(3)) * block;
                        let pieces = OnceCell::new();
                        let ended = Notify::new();
                        spans.insert(
                            key,
                            &Rc::new(BlockLoad {
                                blocks,
                                pieces,
                                ended,
                            }),
                            true,
                        );
                    }
                }
                let at = format!("seed {seed}, step {step}");
                for key in spans.by_place.keys() {
                    assert!(spans.policy.holds(key), "{at}: {key:?} is not counted");
                }
                let placed = spans
                    .by_place
                    .values()
                    .map(|span| memory(&span.load.blocks));
                assert_eq!(placed.sum::<usize>(), spans.policy.bytes(), "{at}");
                assert_eq!(spans.ahead_bytes, spans.policy.bytes(), "{at}");
            }
        }
    }
}
