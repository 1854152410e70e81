//! Copies of adjacent small batches of a partition, so that a read gets them as one slice.
//!
//! Small batches lie apart in the log's memory, and a slice for each costs far more than a copy.
//! The first reader gets a copy of its own. The copy of the second reader is kept as a **pack**,
//! and later readers share it. So batches that are read once take no further memory.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_shards::{Buf, BufMut};

use super::MemBatch;

/// This many adjacent batches below this size are copied.
const SMALL_BATCHES_MIN: usize = 8;
const SMALL_BATCH_BYTES: usize = 1 << 10;
/// The largest copy. A response keeps a whole pack allocated, as it does a piece of the log.
const COPY_BYTES_MAX: usize = 1 << 20;

/// The memory of all packs of a lane.
pub(crate) type PackedBytes = Rc<Cell<usize>>;

/// A read from memory: its limits, and its progress.
pub(crate) struct MemRead<'a> {
    /// All batches end before this offset.
    pub(crate) upto: Offset,
    /// Only a first batch may exceed it.
    pub(crate) bytes_max: usize,
    /// What the read has so far.
    pub(crate) bytes: usize,
    pub(crate) packed: &'a PackedBytes,
    /// No pack is made that would take `packed` above this.
    pub(crate) packed_bytes_max: usize,
}

impl MemRead<'_> {
    /// Whether the read has room for `bytes` more, which end at `last_offset`.
    fn fits(&self, last_offset: Offset, bytes: usize) -> bool {
        last_offset < self.upto && self.bytes + bytes <= self.bytes_max
    }
}

/// The packs of one segment.
#[derive(Debug, Default)]
pub(super) struct Packs {
    /// By offset. They do not overlap.
    packs: Vec<Pack>,
    /// The offset after the last batch that was copied.
    copied_end: Offset,
}

#[derive(Debug)]
struct Pack {
    bytes: Buf,
    /// The last offset of its first batch.
    first: Offset,
    /// For each batch, its last offset and the position after it.
    ends: Vec<(Offset, usize)>,
    packed: PackedBytes,
}

impl Packs {
    /// Takes the batch at the index `at`, and those after it that can share its slice. Returns them
    /// and their number, or `None` if the read has no room for the first.
    pub(super) fn take(
        &mut self,
        batches: &VecDeque<MemBatch>,
        at: usize,
        read: &mut MemRead<'_>,
    ) -> Option<(Buf, usize)> {
        let first = &batches[at];
        let is_first = read.bytes == 0 && first.last_offset < read.upto;
        if !is_first && !read.fits(first.last_offset, first.bytes.len()) {
            return None;
        }
        let may_share = first.bytes.len() < SMALL_BATCH_BYTES && at + 1 < batches.len();
        let shared = may_share.then(|| self.take_small(batches, at, read));
        let taken = shared.flatten().unwrap_or_else(|| (first.bytes(), 1));
        read.bytes += taken.0.len();
        Some(taken)
    }

    /// `None` if there are too few small batches for a copy.
    fn take_small(
        &mut self,
        batches: &VecDeque<MemBatch>,
        at: usize,
        read: &MemRead<'_>,
    ) -> Option<(Buf, usize)> {
        let first = batches[at].last_offset;
        let place = self.packs.partition_point(|it| it.last_offset() < first);
        let next = self.packs.get(place);
        if let Some(pack) = next.filter(|pack| pack.first <= first) {
            return Some(pack.slice(first, read));
        }
        let packed_from = next.map(|pack| pack.first);
        let mut count = 0;
        let mut bytes = 0;
        for batch in batches.range(at..) {
            let more = bytes + batch.bytes.len();
            if batch.bytes.len() >= SMALL_BATCH_BYTES
                || more > COPY_BYTES_MAX
                || !read.fits(batch.last_offset, more)
                || packed_from == Some(batch.last_offset)
            {
                break;
            }
            count += 1;
            bytes = more;
        }
        if count < SMALL_BATCHES_MIN {
            return None;
        }
        let run = batches.range(at..at + count);
        let was_read = first < self.copied_end;
        let end = batches[at + count - 1].last_offset.next();
        self.copied_end = self.copied_end.max(end);
        if was_read && read.packed.get() + Pack::cost(bytes, count) <= read.packed_bytes_max {
            let pack = self
                .packs
                .insert_mut(place, Pack::new(run, bytes, read.packed));
            return Some((pack.bytes.clone(), count));
        }
        let mut copy = BufMut::pooled(bytes);
        run.for_each(|batch| copy.extend_from_slice(&batch.bytes));
        Some((copy.freeze(), count))
    }
}

impl Pack {
    /// The memory of a pack of `count` batches with `bytes` in all.
    fn cost(bytes: usize, count: usize) -> usize {
        bytes + count * size_of::<(Offset, usize)>() + 2 * size_of::<Pack>()
    }

    fn new<'a>(
        batches: impl ExactSizeIterator<Item = &'a MemBatch>,
        bytes: usize,
        packed: &PackedBytes,
    ) -> Pack {
        packed.update(|all| all + Pack::cost(bytes, batches.len()));
        let mut copy = Vec::with_capacity(bytes);
        let ends = batches.map(|batch| {
            copy.extend_from_slice(&batch.bytes);
            (batch.last_offset, copy.len())
        });
        let ends: Vec<_> = ends.collect();
        Pack {
            first: ends.first().expect("a pack has batches").0,
            ends,
            bytes: Buf::from(copy),
            packed: Rc::clone(packed),
        }
    }

    fn last_offset(&self) -> Offset {
        self.ends.last().expect("a pack has batches").0
    }

    /// The batch whose last offset is `first`, and those after it that fit the read. Also returns
    /// their number.
    fn slice(&self, first: Offset, read: &MemRead<'_>) -> (Buf, usize) {
        let at = self.ends.partition_point(|(last, _)| *last < first);
        let (before, rest) = self.ends.split_at(at);
        let (own, after) = rest.split_first().expect("the pack has the batch");
        assert_eq!(own.0, first, "a pack of other batches");
        let start = before.last().map_or(0, |(_, end)| *end);
        let count = after.partition_point(|(last, end)| read.fits(*last, end - start));
        let (_, end) = after.split_at(count).0.last().unwrap_or(own);
        (self.bytes.slice(start..*end), 1 + count)
    }
}

impl Drop for Pack {
    fn drop(&mut self) {
        let cost = Pack::cost(self.bytes.len(), self.ends.len());
        self.packed.update(|all| all - cost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memtable::MemLog;
    use crate::wal::buffer::FramedBatch;
    use crate::wal::tests::Chance;

    const PACKED_BYTES_MAX: usize = 6_000;

    /// What a read must return, batch by batch, and the offset after it.
    fn expected(log: &MemLog, from: Offset, read: &MemRead<'_>) -> (Vec<u8>, Offset) {
        let mut bytes = Vec::new();
        let mut next = from;
        for batch in log.batches_from(from) {
            let is_full = !bytes.is_empty() && bytes.len() + batch.bytes.len() > read.bytes_max;
            if is_full || batch.last_offset >= read.upto {
                break;
            }
            bytes.extend_from_slice(&batch.bytes);
            next = batch.last_offset.next();
        }
        (bytes, next)
    }

    #[test]
    fn packs_change_no_read_and_keep_to_their_memory() {
        // Proves it for random reads between appends, new memtables, new starts and truncations.
        let mut peak = 0;
        for seed in 0..100 {
            let mut chance = Chance(seed);
            let mut draw = |bound: i64| chance.below(bound.cast_unsigned()).cast_signed();
            let size = |number: i64| usize::try_from(number).unwrap();
            let packed = PackedBytes::default();
            let mut log = MemLog::default();
            let mut memtable = 1;
            let mut end = 0;
            for step in 0..=u8::MAX {
                match draw(40) {
                    0 => memtable += 1,
                    1 => drop(log.take_below(Offset(draw(end + 1)))),
                    2 => {
                        let cut = log.batches_from(Offset(draw(end + 1))).next();
                        end = cut.map_or(end, |batch| batch.base_offset.0);
                        log.take_from(Offset(end));
                    }
                    3..15 => {
                        for _ in 0..draw(12) {
                            let bytes = if draw(30) == 0 { 1_024 } else { 1 + draw(60) };
                            let base = end + draw(2);
                            end = base + 1 + draw(3);
                            let batch = FramedBatch {
                                slot: 0,
                                base_offset: Offset(base),
                                last_offset: Offset(end - 1),
                                max_timestamp: 0,
                                bytes: Buf::from(vec![step; size(bytes)]),
                            };
                            log.push(memtable, batch);
                        }
                    }
                    _ => {
                        let from = Offset(draw(end + 1));
                        let read = MemRead {
                            upto: Offset(draw(2 * end + 1)),
                            bytes_max: size(draw(3_000)),
                            bytes: 0,
                            packed: &packed,
                            packed_bytes_max: PACKED_BYTES_MAX,
                        };
                        let expected = expected(&log, from, &read);
                        let mut found = (Vec::new(), from);
                        log.read(from, read, |bytes, next| {
                            found.0.extend_from_slice(&bytes);
                            found.1 = next;
                        });
                        assert_eq!(found, expected, "seed {seed}, step {step}");
                        peak = peak.max(packed.get());
                    }
                }
            }
            drop(log);
            assert_eq!(packed.get(), 0, "seed {seed}");
        }
        assert!((PACKED_BYTES_MAX / 2..=PACKED_BYTES_MAX).contains(&peak));
    }
}
