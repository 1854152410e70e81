//! Puts the records of several partitions into one order, by their times.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use streambus_proto::ids::Offset;

/// A record at its place in the merged order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergedRecord<T> {
    /// The place of its partition in the recording.
    pub source: usize,
    /// Its offset there.
    pub offset: Offset,
    /// The largest time in its partition up to this record, in nanoseconds since 1970. `None` while
    /// no record had a time.
    pub time_ns: Option<i64>,
    /// How far its own time lies before `time_ns`.
    pub behind_ns: u64,
    /// The memory that it takes.
    pub bytes: usize,
    /// What the reader keeps of it.
    pub kept: T,
}

struct SourceQueue<T> {
    records: VecDeque<MergedRecord<T>>,
    bytes: usize,
    time_ns: Option<i64>,
    has_ended: bool,
}

/// A record leaves only when each source that has not ended shows its next one. So the order does
/// not depend on when records arrive.
///
/// The sources share `bytes_max`. Beyond it, each still takes its even part, and at least one
/// record, because the merge may be waiting for that source. So it holds about twice `bytes_max`.
pub(super) struct Merge<T> {
    sources: Vec<SourceQueue<T>>,
    /// The time and the number of each source that has a record.
    heads: BinaryHeap<Reverse<(Option<i64>, usize)>>,
    /// The sources that have no record, and have not ended.
    awaited: usize,
    bytes: usize,
    bytes_max: usize,
}

impl<T> Merge<T> {
    pub(super) fn new(sources: usize, bytes_max: usize) -> Self {
        let empty = |_| SourceQueue {
            records: VecDeque::new(),
            bytes: 0,
            time_ns: None,
            has_ended: false,
        };
        Merge {
            sources: (0..sources).map(empty).collect(),
            heads: BinaryHeap::new(),
            awaited: sources,
            bytes: 0,
            bytes_max,
        }
    }

    /// The even part of one source.
    pub(super) fn bytes_each(&self) -> usize {
        self.bytes_max / self.sources.len().max(1)
    }

    /// Whether it is time to read more of a source.
    pub(super) fn runs_low(&self, source: usize) -> bool {
        self.sources[source].bytes <= self.bytes_each() / 2
    }

    pub(super) fn has_room(&self, source: usize) -> bool {
        self.bytes < self.bytes_max || self.sources[source].bytes <= self.bytes_each()
    }

    /// Takes the next record of a source. Its `time_ns` is still its own time.
    pub(super) fn push(&mut self, mut record: MergedRecord<T>) {
        let queue = &mut self.sources[record.source];
        assert!(!queue.has_ended, "a record after the end of its source");
        queue.time_ns = queue.time_ns.max(record.time_ns);
        let times = queue.time_ns.zip(record.time_ns);
        record.behind_ns = times.map_or(0, |(largest, own)| largest.abs_diff(own));
        record.time_ns = queue.time_ns;
        if queue.records.is_empty() {
            self.awaited -= 1;
            self.heads.push(Reverse((record.time_ns, record.source)));
        }
        queue.bytes += record.bytes;
        self.bytes += record.bytes;
        queue.records.push_back(record);
    }

    /// Records that a source has no further records.
    pub(super) fn end(&mut self, source: usize) {
        let queue = &mut self.sources[source];
        assert!(!queue.has_ended, "a source ends once");
        queue.has_ended = true;
        self.awaited -= usize::from(queue.records.is_empty());
    }

    /// `None` while a source is awaited, and after the last record.
    pub(super) fn pop(&mut self) -> Option<MergedRecord<T>> {
        if self.awaited > 0 {
            return None;
        }
        let Reverse((_, source)) = self.heads.pop()?;
        let queue = &mut self.sources[source];
        let record = queue.records.pop_front()?;
        queue.bytes -= record.bytes;
        self.bytes -= record.bytes;
        if let Some(next) = queue.records.front() {
            self.heads.push(Reverse((next.time_ns, source)));
        } else {
            // The slots of a burst would stay with each source that had one.
            queue.records = VecDeque::new();
            self.awaited += usize::from(!queue.has_ended);
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 200;
    const RECORD_BYTES_MAX: usize = 60;

    #[test]
    fn the_order_is_that_of_a_sort_however_the_records_arrive() {
        // The times tie, go back and are missing, and some sources are empty.
        for seed in 0..500 {
            let mut dice = fastrand::Rng::with_seed(seed);
            let mut unread = Vec::new();
            let mut sorted = Vec::new();
            for source in 0..=dice.usize(..6) {
                let mut records = VecDeque::new();
                let mut times = Vec::new();
                for offset in 0..i64::try_from(dice.usize(..3) * dice.usize(..30)).unwrap() {
                    let time = offset + i64::try_from(dice.usize(..9)).unwrap();
                    let time_ns = (dice.usize(..8) > 0).then_some(time);
                    times.extend(time_ns);
                    let largest = times.iter().copied().max();
                    let behind = time_ns.map_or(0, |own| largest.unwrap().abs_diff(own));
                    sorted.push((largest, source, Offset(offset), behind));
                    records.push_back(MergedRecord {
                        source,
                        offset: Offset(offset),
                        time_ns,
                        behind_ns: 0,
                        bytes: 1 + dice.usize(..RECORD_BYTES_MAX),
                        kept: (),
                    });
                }
                unread.push((source, records));
            }
            sorted.sort_unstable();
            let held_max = 2 * BYTES_MAX + (unread.len() + 1) * RECORD_BYTES_MAX;
            let mut merge = Merge::new(unread.len(), BYTES_MAX);
            let mut merged = Vec::new();
            while !unread.is_empty() {
                let is_open = |(source, _): &(usize, _)| merge.runs_low(*source);
                assert!(unread.iter().any(is_open), "seed {seed} is stuck");
                let place = dice.usize(..unread.len());
                let (source, records) = &mut unread[place];
                if records.is_empty() {
                    merge.end(unread.swap_remove(place).0);
                } else if merge.has_room(*source) {
                    merge.push(records.pop_front().unwrap());
                }
                assert!(merge.bytes <= held_max, "seed {seed}");
                while let Some(it) = merge.pop() {
                    merged.push((it.time_ns, it.source, it.offset, it.behind_ns));
                }
            }
            assert_eq!(merged, sorted, "seed {seed}");
        }
    }
}
