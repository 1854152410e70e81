//! The newest batches of each partition, in memory.
//!
//! A [`Memtable`] has the batches that all partitions received between two places in the WAL. It is
//! frozen and flushed as a whole. After its flush it stays in memory until the memory is needed, so
//! that consumers with a small lag need not read the disk. A [`MemLog`] has the batches of one
//! partition in all memtables.

mod packs;

use std::cell::RefCell;
use std::collections::VecDeque;

use streambus_proto::ids::Offset;
use streambus_shards::Buf;

use crate::wal::WalPlace;
use crate::wal::buffer::FramedBatch;
use crate::wal::placement::Placement;
use packs::Packs;
pub(crate) use packs::{MemRead, PackedBytes};

/// A batch in memory. It refers to the WAL's buffer and is not a copy.
#[derive(Debug, Clone)]
pub(crate) struct MemBatch {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: i64,
    pub(crate) bytes: Buf,
}

impl MemBatch {
    pub(crate) fn bytes(&self) -> Buf {
        self.bytes.clone()
    }
}

/// The memory for a batch besides its bytes. The queue doubles its size when it is full, so this is
/// two entries.
const ENTRY_BYTES: usize = 2 * size_of::<MemBatch>();

/// The batches of one partition in one memtable. There is at least one.
#[derive(Debug)]
struct Segment {
    memtable: u64,
    batches: VecDeque<MemBatch>,
    /// No batch that was ever in this segment has a larger timestamp.
    max_timestamp: i64,
    packs: RefCell<Packs>,
}

impl Segment {
    fn last_offset(&self) -> Offset {
        let last = self.batches.back().expect("a segment has batches");
        last.last_offset
    }

    fn bytes(&self) -> u64 {
        let lengths = self.batches.iter().map(|batch| batch.bytes.len() as u64);
        lengths.sum()
    }
}

/// The batches of one partition in memory, by offset. The oldest are also in tables. The others are
/// only in the WAL.
#[derive(Debug, Default)]
pub(crate) struct MemLog {
    segments: VecDeque<Segment>,
    /// The number of flushed segments. They are the oldest ones.
    flushed: usize,
    /// The bytes of the batches in the other segments.
    bytes: u64,
}

impl MemLog {
    /// The bytes of the batches that are not in a table yet.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// The batches, grouped by memtable.
    pub(crate) fn into_segments(self) -> impl Iterator<Item = VecDeque<MemBatch>> {
        self.segments.into_iter().map(|segment| segment.batches)
    }

    /// The batches that are not in a table yet.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &MemBatch> + Clone {
        let unflushed = self.segments.range(self.flushed..);
        unflushed.flat_map(|segment| segment.batches.iter())
    }

    /// Those of them that begin before `offset`, the newest first.
    pub(crate) fn unflushed_before(&self, offset: Offset) -> impl Iterator<Item = &MemBatch> {
        let unflushed = self.segments.range(self.flushed..).rev();
        unflushed.flat_map(move |segment| {
            let batches = &segment.batches;
            let end = batches.partition_point(|batch| batch.base_offset < offset);
            batches.range(..end).rev()
        })
    }

    /// For each memtable with batches that begin before `offset`, an upper bound of their
    /// timestamps.
    pub(crate) fn max_timestamps_before(&self, offset: Offset) -> impl Iterator<Item = i64> {
        let begins_before = move |segment: &&Segment| {
            let first = segment.batches.front();
            first.is_some_and(|batch| batch.base_offset < offset)
        };
        let segments = self.segments.iter().take_while(begins_before);
        segments.map(|segment| segment.max_timestamp)
    }

    /// Whether all batches from `offset` on are in memory.
    pub(crate) fn reaches(&self, offset: Offset) -> bool {
        let oldest = self
            .segments
            .front()
            .and_then(|first| first.batches.front());
        oldest.is_some_and(|batch| batch.base_offset <= offset)
    }

    /// The flushed memtable with `offset` or the next batch after it.
    pub(crate) fn flushed_memtable_at(&self, offset: Offset) -> Option<u64> {
        let newest = self.segments.get(self.flushed.checked_sub(1)?)?;
        if newest.last_offset() < offset {
            return None;
        }
        let at = self
            .segments
            .partition_point(|segment| segment.last_offset() < offset);
        Some(self.segments.get(at)?.memtable)
    }

    pub(crate) fn push(&mut self, memtable: u64, batch: FramedBatch) {
        if let Some(last) = self.segments.back() {
            assert!(
                batch.base_offset > last.last_offset() && memtable >= last.memtable,
                "batches out of order in memory"
            );
        }
        assert!(
            batch.last_offset >= batch.base_offset,
            "batch that ends before it begins"
        );
        self.bytes += batch.bytes.len() as u64;
        let batch = MemBatch {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            max_timestamp: batch.max_timestamp,
            bytes: batch.bytes,
        };
        match self.segments.back_mut() {
            Some(last) if last.memtable == memtable => {
                last.max_timestamp = last.max_timestamp.max(batch.max_timestamp);
                last.batches.push_back(batch);
            }
            _ => self.segments.push_back(Segment {
                memtable,
                max_timestamp: batch.max_timestamp,
                batches: VecDeque::from([batch]),
                packs: RefCell::default(),
            }),
        }
    }

    /// Called when all memtables up to this one are flushed.
    pub(crate) fn flushed_through(&mut self, memtable: u64) {
        while let Some(segment) = self.segments.get(self.flushed) {
            if segment.memtable > memtable {
                break;
            }
            self.count_out(segment.bytes());
            self.flushed += 1;
        }
    }

    /// Removes and returns the batches of a flushed memtable.
    pub(crate) fn take_flushed(&mut self, memtable: u64) -> Option<VecDeque<MemBatch>> {
        let oldest = self.segments.front()?;
        if self.flushed == 0 || oldest.memtable != memtable {
            return None;
        }
        self.flushed -= 1;
        let taken = self.segments.pop_front()?.batches;
        self.give_back();
        Some(taken)
    }

    /// Removes the batches that end before `offset`. Whole segments are returned, so that the
    /// caller can free them gradually. Those of a partly covered segment are freed here.
    pub(crate) fn take_below(&mut self, offset: Offset) -> Vec<VecDeque<MemBatch>> {
        let mut taken = Vec::new();
        while let Some(segment) = self.segments.front_mut() {
            if segment.last_offset() >= offset {
                let below = |batch: &MemBatch| batch.last_offset < offset;
                let count = segment.batches.partition_point(below);
                let dropped = segment.batches.drain(..count);
                let bytes = dropped.map(|batch| batch.bytes.len() as u64).sum();
                if self.flushed == 0 {
                    self.count_out(bytes);
                }
                break;
            }
            if self.flushed == 0 {
                let bytes = segment.bytes();
                self.count_out(bytes);
            }
            self.flushed = self.flushed.saturating_sub(1);
            taken.extend(self.segments.pop_front().map(|segment| segment.batches));
        }
        self.give_back();
        taken
    }

    /// Removes and returns the batches from `offset` on. No batch may contain `offset` after its
    /// first record.
    pub(crate) fn take_from(&mut self, offset: Offset) -> Vec<VecDeque<MemBatch>> {
        let mut taken = Vec::new();
        while let Some(segment) = self.segments.back_mut() {
            let before = |batch: &MemBatch| batch.base_offset < offset;
            let kept = segment.batches.partition_point(before);
            if kept == segment.batches.len() {
                break;
            }
            let gone = segment.batches.split_off(kept);
            // Other batches will get these offsets.
            segment.packs.take();
            if self.flushed < self.segments.len() {
                self.count_out(gone.iter().map(|batch| batch.bytes.len() as u64).sum());
            }
            taken.push(gone);
            if kept > 0 {
                break;
            }
            self.segments.pop_back();
            self.flushed = self.flushed.min(self.segments.len());
        }
        self.give_back();
        taken
    }

    fn count_out(&mut self, bytes: u64) {
        assert!(self.bytes >= bytes, "more memory dropped than was held");
        self.bytes -= bytes;
    }

    /// Frees the queue when it is empty. Otherwise an idle partition would keep the memory of its
    /// busiest time.
    fn give_back(&mut self) {
        if self.segments.is_empty() {
            self.segments = VecDeque::new();
        }
    }

    /// The batches from the one that contains `offset`, or the next one, on.
    pub(crate) fn batches_from(&self, offset: Offset) -> impl Iterator<Item = &MemBatch> + Clone {
        let at = self
            .segments
            .partition_point(|segment| segment.last_offset() < offset);
        let mut segments = self.segments.range(at..);
        let first = segments.next().map(|segment| {
            let below = |batch: &MemBatch| batch.last_offset < offset;
            let at = segment.batches.partition_point(below);
            segment.batches.range(at..)
        });
        let behind = segments.flat_map(|segment| segment.batches.iter());
        first.into_iter().flatten().chain(behind)
    }

    /// Passes the batches from the one that contains `offset`, or the next one, to `push`, as far
    /// as `read` allows. Each call gets whole batches, and the offset after them.
    pub(crate) fn read(
        &self,
        offset: Offset,
        mut read: MemRead<'_>,
        mut push: impl FnMut(Buf, Offset),
    ) {
        let first = self
            .segments
            .partition_point(|segment| segment.last_offset() < offset);
        for Segment { batches, packs, .. } in self.segments.range(first..) {
            let mut at = batches.partition_point(|batch| batch.last_offset < offset);
            while at < batches.len() {
                let Some((bytes, count)) = packs.borrow_mut().take(batches, at, &mut read) else {
                    return;
                };
                at += count;
                push(bytes, batches[at - 1].last_offset.next());
            }
        }
    }

    /// The batches in one memtable.
    pub(crate) fn batches_of(&self, memtable: u64) -> Vec<MemBatch> {
        let mut segments = self.segments.iter();
        let segment = segments.find(|segment| segment.memtable == memtable);
        segment.map_or_else(Vec::new, |segment| {
            segment.batches.iter().cloned().collect()
        })
    }
}

/// Batches that are flushed together. After that, their part of the WAL is no longer needed.
#[derive(Debug)]
pub(crate) struct Memtable {
    /// Memtables are numbered from 1.
    pub(crate) id: u64,
    /// The memory that its batches use, including padding of the WAL, unused rests of buffers, and
    /// queue entries.
    pub(crate) held_bytes: usize,
    /// The slots of the partitions that have batches in it, each once.
    pub(crate) slots: Vec<usize>,
    /// The place in the WAL after its batches. Known when it is frozen.
    pub(crate) wal_end: Option<WalPlace>,
    /// When its last commit was sealed, in ms since 1970. None of its batches was appended later.
    pub(crate) appended_ms: i64,
    pub(crate) placement: Placement,
}

impl Memtable {
    pub(crate) fn new(id: u64) -> Memtable {
        Memtable {
            id,
            held_bytes: 0,
            slots: Vec::new(),
            wal_end: None,
            appended_ms: 0,
            placement: Placement::default(),
        }
    }

    /// Remembers the time of an append. Ignores a clock that goes back.
    pub(crate) fn note_time(&mut self, now_ms: i64) {
        self.appended_ms = self.appended_ms.max(now_ms);
    }

    /// Counts a batch of the partition. `is_known` says whether the memtable already has batches of
    /// it.
    pub(crate) fn count_in(&mut self, slot: usize, is_known: bool) {
        assert!(self.wal_end.is_none(), "adding to a frozen memtable");
        self.held_bytes += ENTRY_BYTES;
        if !is_known {
            self.slots.push(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::tests::Chance;

    fn batch(base: i64, last: i64) -> FramedBatch {
        FramedBatch {
            slot: 0,
            base_offset: Offset(base),
            last_offset: Offset(last),
            max_timestamp: 0,
            bytes: Buf::from(vec![0; usize::try_from(last - base + 1).unwrap()]),
        }
    }

    fn bases<'a>(batches: impl Iterator<Item = &'a MemBatch>) -> Vec<i64> {
        batches.map(|batch| batch.base_offset.0).collect()
    }

    /// The reference: memtable, first and last offset of each batch, and which memtables are
    /// flushed.
    #[derive(Default)]
    struct Reference {
        batches: Vec<(u64, i64, i64)>,
        flushed: u64,
    }

    impl Reference {
        fn check(&self, log: &MemLog, seed: u64) {
            let unflushed = || {
                let all = self.batches.iter();
                all.filter(|(memtable, ..)| *memtable > self.flushed)
            };
            let expected: Vec<i64> = unflushed().map(|(_, base, _)| *base).collect();
            assert_eq!(bases(log.iter()), expected, "seed {seed}");
            let bytes: i64 = unflushed().map(|(_, base, last)| last - base + 1).sum();
            assert_eq!(log.bytes(), bytes.cast_unsigned(), "seed {seed}");
            assert_eq!(log.is_empty(), self.batches.is_empty(), "seed {seed}");
            let first = self.batches.first().map_or(i64::MAX, |(_, base, _)| *base);
            for from in (0..log_end(&self.batches) + 2).step_by(3) {
                let behind = self.batches.iter().filter(|(_, _, last)| *last >= from);
                let expected: Vec<i64> = behind.map(|(_, base, _)| *base).collect();
                assert_eq!(
                    bases(log.batches_from(Offset(from))),
                    expected,
                    "seed {seed}, from {from}"
                );
                assert_eq!(
                    log.reaches(Offset(from)),
                    first <= from,
                    "seed {seed}, from {from}"
                );
            }
        }
    }

    fn log_end(batches: &[(u64, i64, i64)]) -> i64 {
        batches.last().map_or(0, |(_, _, last)| last + 1)
    }

    #[test]
    fn a_log_over_several_memtables_is_one_log() {
        // Compares all operations with a simple list, in random order: appends with gaps, frozen,
        // flushed and freed memtables, and new log starts.
        for seed in 0..200 {
            let mut chance = Chance(seed);
            let mut log = MemLog::default();
            let mut reference = Reference::default();
            let mut memtable = 1;
            let mut end = 0_i64;
            let mut evicted = 0;
            for _ in 0..60 {
                match chance.below(8) {
                    0 => memtable += 1,
                    1 if reference.flushed + 1 < memtable => {
                        reference.flushed += 1;
                        log.flushed_through(reference.flushed);
                    }
                    2 if evicted < reference.flushed => {
                        evicted += 1;
                        let taken = log.take_flushed(evicted).unwrap_or_default();
                        let of = |known: &&(u64, i64, i64)| known.0 == evicted;
                        let count = reference.batches.iter().take_while(of).count();
                        let gone = reference.batches.drain(..count);
                        let gone: Vec<i64> = gone.map(|(_, base, _)| base).collect();
                        assert_eq!(bases(taken.iter()), gone, "seed {seed}");
                    }
                    3 => {
                        let start = chance.below(end.cast_unsigned() + 3).cast_signed();
                        log.take_below(Offset(start));
                        reference.batches.retain(|(_, _, last)| *last >= start);
                    }
                    _ => {
                        let base = end + chance.below(3).cast_signed();
                        let last = base + chance.below(4).cast_signed();
                        log.push(memtable, batch(base, last));
                        reference.batches.push((memtable, base, last));
                        end = last + 1;
                    }
                }
                reference.check(&log, seed);
            }
        }
    }
}
