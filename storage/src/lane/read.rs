//! Reads batches from memory and from tables.
//!
//! While the cache has room for two strides of each reader, a cold read takes whole strides, and
//! reads ahead. With more readers, those would leave the cache before they are used. Each read
//! then takes what its fetch needs, or its reader's share of the cache. Readers of short runs may
//! share their reads instead: see `sharing.rs`.

use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BATCH_BYTES_MIN, BatchHeader};
use streambus_shards::disk::DiskWork;
use streambus_shards::{Buf, now};

use super::Lane;
use super::sharing::{ReadPosition, SharedRead};
use super::state::State;
use crate::cache::joined;
use crate::error::StorageError;
use crate::memtable::MemRead;
use crate::partition::{Partition, TableRange};
use crate::table::reader::{BatchRange, Table, TableRead};

/// How many full strides are read ahead of a sequential reader, and how many small ones at most.
const STRIDES_AHEAD: u64 = 3;
const STRIDES_AHEAD_MAX: usize = 32;
/// How much of a stride is read at a time to find a new reader's first batch.
const SEARCH_BYTES: u64 = 128 << 10;

/// Whole batches of a partition, in order.
///
/// The slices keep the whole buffers alive that contain them. A caller that keeps them for long
/// must count `Buf::backing_capacity`, not their length.
#[derive(Debug, Clone, Default)]
pub struct Batches {
    /// Their bytes, ready to be sent.
    pub bufs: Vec<Buf>,
    /// The number of bytes in `bufs`.
    pub bytes: usize,
    /// The offset after the last batch, or the requested offset if there is none.
    pub next_offset: Offset,
}

impl Batches {
    fn none_at(offset: Offset) -> Batches {
        Batches {
            bufs: Vec::new(),
            bytes: 0,
            next_offset: offset,
        }
    }

    fn push(&mut self, bytes: Buf, next_offset: Offset) {
        assert!(next_offset > self.next_offset, "a read that goes back");
        self.bytes += bytes.len();
        self.bufs.push(bytes);
        self.next_offset = next_offset;
    }

    /// Adds batches from memory, from the one at `from` on, up to `upto` and `max_bytes`. Always
    /// adds a batch if there is none yet.
    fn push_from_memory(
        &mut self,
        state: &State,
        partition: &Partition,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
    ) {
        let (packed, packed_bytes_max) = state.memtables.pack_memory(&state.config);
        let read = MemRead {
            upto,
            bytes_max: max_bytes,
            bytes: self.bytes,
            packed,
            packed_bytes_max,
        };
        let push = |bytes, next_offset| self.push(bytes, next_offset);
        partition.mem.read(from, read, push);
    }
}

/// Identifies the batches of a log. While it stays equal, a read at an offset returns the same
/// batch, unless the log start has passed that. It is not durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogVersion {
    lane: u64,
    created_sequence: u64,
    truncations: u32,
    compactions: u32,
}

/// The result of a read, or how to continue it.
pub enum ReadPlan {
    /// All batches were in memory.
    Ready(Batches),
    /// It needs the disk.
    Cold(ColdRead),
}

/// A read that needs the disk.
pub struct ColdRead {
    lane: Rc<Lane>,
    key: PartitionKey,
    from: Offset,
    max_bytes: usize,
    upto: Offset,
    work: DiskWork,
    /// Whether a first batch above `max_bytes` is returned.
    whole_first: bool,
}

/// The batches between two entries of a table's index.
struct ReadStride {
    range: TableRange,
    bytes: Range<u64>,
    /// The offset of its first batch, and that from which the next stride has the log.
    start: Offset,
    end: Offset,
    /// Whether it is only the part of a stride that a shared read has put into the cache.
    is_shared: bool,
}

impl ReadStride {
    /// The stride with `offset` or the next batch after it. `None` if that is in memory.
    fn at(partition: &Partition, offset: Offset) -> Option<ReadStride> {
        let range = partition
            .range_at(offset)
            .filter(|_| !partition.mem.reaches(offset))?;
        let part = range.part();
        let (at, entry) = part.index_before(offset);
        let next = part.index.get(at + 1);
        Some(ReadStride {
            bytes: entry.position..part.stride_end(at),
            start: entry.offset,
            end: next.map_or(range.end, |next| next.offset.min(range.end)),
            range: range.clone(),
            is_shared: false,
        })
    }

    fn len(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }
}

impl Lane {
    /// Reads whole batches, from the one that contains `from` on, or the first one after it.
    /// Returns at most `max_bytes`, but always one batch. All batches end before `upto`.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`], or [`StorageError::OffsetOutOfRange`] if `from` is not
    /// between the log start and the log end.
    pub fn read(
        self: &Rc<Lane>,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
    ) -> Result<ReadPlan, StorageError> {
        let state = self.state.borrow();
        let partition = state.readable(key, from)?;
        let mut batches = Batches::none_at(from);
        if from >= upto {
            return Ok(ReadPlan::Ready(batches));
        }
        if !partition.mem.reaches(from) && partition.range_at(from).is_some() {
            let lane = Rc::clone(self);
            return Ok(ReadPlan::Cold(ColdRead {
                lane,
                key,
                from,
                max_bytes,
                upto,
                work: DiskWork::ColdRead,
                whole_first: true,
            }));
        }
        if let Some(memtable) = partition.mem.flushed_memtable_at(from) {
            state.memtables.note_read(memtable, now());
        }
        let kept_bytes = state.memtables.kept_bytes();
        batches.push_from_memory(&state, partition, from, max_bytes, upto);
        let has_packed = state.memtables.kept_bytes() > kept_bytes;
        drop(state);
        if has_packed {
            // The cache may have borrowed that memory.
            self.size_cache(false);
        }
        Ok(ReadPlan::Ready(batches))
    }

    /// Lends the cache the memory that flushed memtables leave. With `for_reader`, a full cache
    /// also gets that of the oldest one, if nobody reads it.
    pub(super) fn size_cache(&self, for_reader: bool) {
        let state = &mut *self.state.borrow_mut();
        if state.config.cache_bytes == 0 {
            return;
        }
        if for_reader
            && self.cache.is_nearly_full()
            && let Some(unread) = state.memtables.take_unread(now())
        {
            state.drop_kept(&unread);
            self.keeper_wake.notify_one();
        }
        let config = &state.config;
        let spare = config
            .memtables_kept_bytes
            .saturating_sub(state.memtables.kept_bytes());
        self.cache.resize(config.cache_bytes.saturating_add(spare));
    }

    /// How much a reader may take at a time. `None` if the cache has room for whole strides.
    fn reader_share(&self) -> Option<u64> {
        let readers = self.readers.borrow_mut().count(now()).max(1);
        let share = (self.cache.bytes_max() / readers) as u64;
        // The cache promises only a quarter of its size to what is read once.
        (share < 2 * self.state.borrow().config.read_stride_bytes).then_some(share / 4)
    }

    /// The version of a partition's log. `None` if the lane does not have the partition.
    pub fn log_version(&self, key: PartitionKey) -> Option<LogVersion> {
        let state = self.state.borrow();
        state.partition(key).map(|partition| LogVersion {
            lane: self.id(),
            created_sequence: partition.created_sequence,
            truncations: partition.truncations,
            compactions: partition.compactions,
        })
    }

    /// Whether a read at `from` needs no disk.
    pub fn is_in_memory(&self, key: PartitionKey, from: Offset) -> bool {
        let state = self.state.borrow();
        let partition = state.partition(key);
        partition.is_some_and(|partition| partition.mem.reaches(from))
    }

    /// The bytes of the batches from `from` up to `upto`, which must both be between batches.
    /// Counts only batches in memory, because the caller asks about new ones. Zero if the partition
    /// does not exist.
    pub fn bytes_between(&self, key: PartitionKey, from: Offset, upto: Offset) -> usize {
        let state = self.state.borrow();
        let Some(partition) = state.partition(key) else {
            return 0;
        };
        let batches = partition.mem.batches_from(from);
        let inside = batches.take_while(|batch| batch.base_offset < upto);
        inside.map(|batch| batch.bytes.len()).sum()
    }
}

impl ColdRead {
    /// Marks it as a read for a replica, which has a share of the disk beside consumers.
    #[must_use]
    pub fn for_replica(self) -> ColdRead {
        ColdRead {
            work: DiskWork::CatchUp,
            ..self
        }
    }

    /// Without `whole_first`, it returns nothing if the first batch is too large. If the caller
    /// dropped that batch instead, the cache would take the next read for another consumer's.
    #[must_use]
    pub fn whole_first(self, whole_first: bool) -> ColdRead {
        ColdRead {
            whole_first,
            ..self
        }
    }

    /// Reads the batches.
    ///
    /// # Errors
    /// If the partition was deleted, the disk fails, or the bytes are damaged. Damaged bytes are
    /// never returned.
    pub async fn read(self) -> Result<Batches, StorageError> {
        let mut batches = Batches::none_at(self.from);
        // The futures of callers then stay small.
        let read: Pin<Box<dyn Future<Output = _>>> = Box::pin(self.read_into(&mut batches));
        if let Err(error) = read.await {
            self.lane.note_error(&error);
            // After some batches, the next read reports the error.
            if batches.bytes == 0 {
                return Err(error);
            }
        }
        Ok(batches)
    }

    async fn read_into(&self, batches: &mut Batches) -> Result<(), StorageError> {
        let readers = &self.lane.readers;
        let room = self.max_bytes as u64;
        if !self.whole_first && readers.borrow().exceeds(self.key, self.from, room) {
            return Ok(());
        }
        self.lane.size_cache(true);
        let mut next = self.from;
        let mut is_sequential = false;
        let is_known = readers.borrow().place(self.key, self.from).is_some();
        let mut has_shared = false;
        let mut last_read = None;
        let share = self.lane.reader_share();
        while next < self.upto {
            let mut stride = {
                let state = self.lane.state.borrow();
                let partition = state.readable(self.key, next)?;
                let Some(stride) = ReadStride::at(partition, next) else {
                    batches.push_from_memory(&state, partition, next, self.max_bytes, self.upto);
                    return Ok(());
                };
                stride
            };
            let position = ReadPosition {
                range: &stride.range,
                stride: &stride.bytes,
                from: next,
                work: self.work,
                has_batches: batches.bytes > 0,
                has_shared: has_shared && batches.bytes > 0,
            };
            let shared = self.lane.share_read(position).await;
            has_shared |= !matches!(shared, SharedRead::Alone);
            match shared {
                SharedRead::Alone => {}
                SharedRead::Span { bytes, end } => {
                    stride.bytes = bytes;
                    stride.end = stride.end.min(end);
                    stride.is_shared = true;
                }
                SharedRead::Later => break,
            }
            let left = self.max_bytes.saturating_sub(batches.bytes);
            // The rest of a stride may leave the cache before the next read. So that read gets all
            // of it.
            if batches.bytes > 0 && stride.len() > left as u64 {
                break;
            }
            let read = self.read_stride(&stride, next, left, share).await?;
            next = stride.end;
            // Compaction and truncation leave gaps.
            let Some(read) = read else { continue };
            let bytes = read.range.end - read.range.start;
            if !self.whole_first && bytes > left as u64 {
                let at = batches.next_offset;
                readers.borrow_mut().note_too_large(self.key, at, bytes);
                break;
            }
            let table = &stride.range.table;
            let offsets = (self.key, batches.next_offset, read.next_offset);
            self.lane.cache.used(table, read.range.start);
            is_sequential |=
                self.lane
                    .readers
                    .borrow_mut()
                    .note(offsets, (table.id(), read.range.end), now());
            is_sequential |= read.range.start == stride.range.part().position;
            assert!(
                read.next_offset > batches.next_offset,
                "a read that goes back"
            );
            batches.next_offset = read.next_offset;
            batches.bytes += read.pieces.iter().map(|piece| piece.len()).sum::<usize>();
            batches.bufs.extend(unpinned(read.pieces));
            last_read = Some((Rc::clone(table), read.range.end));
            // A consumer of many partitions reads alone too, in its first fetch and for some
            // partitions that run ahead. That is no reason to sort.
            if readers.borrow_mut().is_amid_sharing(has_shared, now()) {
                table.reread_bytes.set(0);
            } else if is_known {
                self.lane.sort_if_reread(table);
            }
            if read.is_full {
                break;
            }
        }
        if let Some((table, position)) = last_read.filter(|(table, _)| table.has_short_runs()) {
            let end = (self.key, batches.next_offset);
            self.lane.note_file_place(end, &table, position).await;
        }
        if is_sequential && share.is_none() && !has_shared {
            let ahead = STRIDES_AHEAD * self.lane.state.borrow().config.read_stride_bytes;
            self.read_ahead(next, ahead.max(2 * batches.bytes as u64));
        }
        Ok(())
    }

    async fn read_stride(
        &self,
        stride: &ReadStride,
        from: Offset,
        max_bytes: usize,
        share: Option<u64>,
    ) -> Result<Option<TableRead>, StorageError> {
        let table = &stride.range.table;
        let pieces = if let Some(share) = share.filter(|_| !stride.is_shared) {
            self.read_within(stride, from, max_bytes as u64, share)
                .await
        } else {
            let pending = self.lane.cache.begin(table, &stride.bytes, self.work);
            if !stride.is_shared {
                self.read_ahead(stride.end, (max_bytes as u64).saturating_sub(stride.len()));
            }
            pending
                .pieces()
                .await
                .map(|all| (all, stride.bytes.clone()))
        };
        if matches!(&pieces, Err(StorageError::Disk { source, .. }) if source.is_of_medium()) {
            Box::pin(self.lane.find_unreadable(table, &stride.bytes)).await;
        }
        let mut end = stride.range.end;
        if planted::on("clip-too-late") {
            end = end.next();
        }
        let wanted = BatchRange {
            from,
            upto: self.upto.min(end),
            max_bytes,
        };
        let (pieces, bytes) = match pieces {
            Ok(pieces) => pieces,
            Err(error) => {
                self.lane.note_error(&error);
                return Box::pin(self.read_beside_damage(stride, wanted))
                    .await
                    .map(Some)
                    .ok_or(error);
            }
        };
        let read = Table::pick(&pieces, bytes.start, wanted).map_err(|position| {
            let what = "there is no batch where the index names one";
            StorageError::corrupt(table.path(), position, what)
        })?;
        Ok(read.map(|read| TableRead {
            is_full: read.is_full || bytes.end < stride.bytes.end,
            ..read
        }))
    }

    /// Reads about `least` bytes of a stride, with the batch at or after `from`. What the cache
    /// lacks is read up to `share` bytes. Returns whole batches, and where they are in the table.
    async fn read_within(
        &self,
        stride: &ReadStride,
        from: Offset,
        least: u64,
        share: u64,
    ) -> Result<(Vec<Buf>, Range<u64>), StorageError> {
        let table = &stride.range.table;
        let all = &stride.bytes;
        let known = self.lane.readers.borrow().place(self.key, from);
        let known = known.filter(|(id, position)| *id == table.id() && all.contains(position));
        let mut start = known.map_or(all.start, |(_, position)| position);
        let must_search = known.is_none() && from > stride.start;
        let mut least = least.max(BATCH_BYTES_MIN as u64) + u64::from(must_search) * SEARCH_BYTES;
        loop {
            let until = |bytes| all.end.min(start.saturating_add(bytes));
            let needed = start..until(least);
            let read_end = until(least.max(share));
            let mut pieces = self
                .lane
                .cache
                .read_on(table, needed, read_end, self.work)
                .await?;
            let read: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
            if !table.is_adopted() {
                pieces = vec![Buf::concat(&pieces)];
            }
            if start + read == all.end {
                return Ok((pieces, start..all.end));
            }
            let first = pieces.first().and_then(|piece| BatchHeader::read(piece));
            match cut_to_batches(&mut pieces) {
                Some((cut, next)) if next > from => return Ok((pieces, start..start + read - cut)),
                Some((cut, _)) => start += read - cut,
                // Without a header, the whole stride shows the caller what is wrong.
                None => least = first.map_or(all.end, |first| first.size_bytes as u64),
            }
        }
    }

    /// Reads the first wanted batches of a damaged stride, if those are sound. The index on disk
    /// has shorter strides.
    async fn read_beside_damage(
        &self,
        stride: &ReadStride,
        wanted: BatchRange,
    ) -> Option<TableRead> {
        let known = &stride.range.table;
        let nonce = self.lane.nonce;
        let table = Table::open_file(known.path().to_owned(), known.id(), nonce, known.file_bytes);
        let table = table.await.ok()?;
        let part = table.part(stride.range.part);
        // The first of them may end with a gap.
        let entries = part
            .index
            .iter()
            .enumerate()
            .skip(part.index_before(wanted.from).0);
        for (at, entry) in entries.take(2) {
            let bytes = table
                .read_exactly(entry.position..part.stride_end(at))
                .await
                .ok()?;
            if let Some(read) = Table::pick(&[bytes], entry.position, wanted).ok()? {
                return Some(TableRead {
                    is_full: true,
                    ..read
                });
            }
        }
        None
    }

    /// Begins to read the strides from `from` on that fit into `bytes`.
    fn read_ahead(&self, mut from: Offset, mut bytes: u64) {
        let state = self.lane.state.borrow();
        let partition = state.partition(self.key);
        for _ in 0..STRIDES_AHEAD_MAX {
            let stride = partition.and_then(|partition| ReadStride::at(partition, from));
            let Some(stride) = stride.filter(|next| from < self.upto && next.len() <= bytes) else {
                return;
            };
            if !self
                .lane
                .cache
                .read_ahead(&stride.range.table, &stride.bytes, self.work)
            {
                return;
            }
            (from, bytes) = (stride.end, bytes - stride.len());
        }
    }
}

/// Cuts a batch that is incomplete off the last piece. Returns the bytes that it has cut, and the
/// offset after the last batch. `None` if that piece has no whole batch.
fn cut_to_batches(pieces: &mut [Buf]) -> Option<(u64, Offset)> {
    let last = pieces.last_mut()?;
    let mut end = 0;
    let mut next = None;
    while let Some(info) = last.get(end..).and_then(BatchHeader::read)
        && info.size_bytes <= last.len() - end
    {
        (end, next) = (end + info.size_bytes, Some(info.next_offset()));
    }
    let cut = (last.len() - end) as u64;
    *last = last.slice(0..end);
    Some((cut, next?))
}

/// Copies pieces that are less than three quarters of the buffer that they share. Otherwise a
/// response with many small batches would keep a whole stride for each, even after the cache has
/// freed it.
fn unpinned(pieces: Vec<Buf>) -> Vec<Buf> {
    let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
    if bytes + bytes / 3 >= pieces.first().map_or(0, Buf::backing_capacity) {
        return pieces;
    }
    vec![joined(&pieces)]
}

impl State {
    /// Returns the partition, if `offset` is within its log.
    fn readable(&self, key: PartitionKey, offset: Offset) -> Result<&Partition, StorageError> {
        let partition = self
            .partition(key)
            .ok_or(StorageError::UnknownPartition(key))?;
        let Partition {
            log_start, log_end, ..
        } = *partition;
        if offset < log_start || offset > log_end {
            return Err(StorageError::OffsetOutOfRange {
                offset,
                log_start,
                log_end,
            });
        }
        Ok(partition)
    }
}
