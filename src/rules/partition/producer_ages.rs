//! Limits how long the partitions of a core remember producers, and how much memory they use.
//!
//! A partition that has forgotten a producer takes its retry for a new batch. So idle producers go
//! first, and new producers are refused before a recent one goes:
//!
//! | Memory | Then |
//! |---|---|
//! | above a quarter of the limit | producers that are idle for [`RETRY_WINDOW_MS`] are evicted |
//! | at the limit | a leader refuses the batches of new producers |
//! | above twice the limit | the oldest producers are evicted, however recent |
//!
//! Only what a core cannot refuse leads above the limit: markers, and batches that it copies.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use streambus_proto::ids::ProducerId;

use super::producers::{ForgetOutcome, PRODUCER_BYTES};

/// How long after its last append a producer may still retry. By default, Java's client gives up
/// after two minutes, and librdkafka after five.
pub const RETRY_WINDOW_MS: i64 = 15 * 60_000;
/// The most producers that one call checks, about 100 ns each.
const STEP_PRODUCERS_MAX: usize = 500;

/// The producers of all partitions of one core, the oldest first. `K` identifies a partition.
///
/// Updating this for each batch would cost as much as checking the batch. So a producer keeps its
/// old position until its turn comes, and then moves to its true one. A producer that is first and
/// has not written since its position was set is the oldest of all.
#[derive(Debug)]
pub struct ProducerAges<K> {
    /// The time and the id of each producer, ordered by time. No queue is empty. Each partition has
    /// its own, so that the partition can leave in one step.
    queues: BTreeMap<K, BinaryHeap<Reverse<(i64, i64)>>>,
    /// The first time in each queue, with its partition.
    oldest: BTreeSet<(i64, K)>,
    /// The number of producers in all queues.
    count: usize,
    producers_max: usize,
    evicted: u64,
}

impl<K: Copy + Ord> ProducerAges<K> {
    /// A queue may have room for twice as many producers.
    const EACH_BYTES: usize = PRODUCER_BYTES + 2 * size_of::<(i64, i64)>();

    /// Creates an empty list. `bytes_max` is the limit for the producers of all partitions.
    pub fn new(bytes_max: usize) -> ProducerAges<K> {
        ProducerAges {
            queues: BTreeMap::new(),
            oldest: BTreeSet::new(),
            count: 0,
            producers_max: (bytes_max / Self::EACH_BYTES).max(1),
            evicted: 0,
        }
    }

    /// Adds a producer that is new in a partition.
    pub fn entered(&mut self, partition: K, id: ProducerId, now_ms: i64) {
        let queue = self.queues.entry(partition).or_default();
        let first_ms = queue.peek().map(|Reverse((at_ms, _))| *at_ms);
        queue.push(Reverse((now_ms, id.0)));
        self.count += 1;
        if first_ms.is_none_or(|first_ms| now_ms < first_ms) {
            if let Some(first_ms) = first_ms {
                self.oldest.remove(&(first_ms, partition));
            }
            self.oldest.insert((now_ms, partition));
        }
    }

    /// Removes all producers of a partition.
    pub fn left(&mut self, partition: K) {
        if let Some(queue) = self.queues.remove(&partition)
            && let Some(Reverse((first_ms, _))) = queue.peek()
        {
            self.oldest.remove(&(*first_ms, partition));
            self.count -= queue.len();
        }
        assert_eq!(self.oldest.len(), self.queues.len());
    }

    /// Takes the first producer out of the queue that has the oldest one.
    fn pop_oldest(&mut self) -> ProducerId {
        let (_, partition) = self.oldest.pop_first().expect("the caller has seen it");
        let queue = self.queues.get_mut(&partition).expect("it has a time");
        let Reverse((_, id)) = queue.pop().expect("no queue is empty");
        self.count -= 1;
        if let Some(Reverse((next_ms, _))) = queue.peek() {
            self.oldest.insert((*next_ms, partition));
            // Otherwise each partition would keep the memory of its own peak.
            if queue.capacity() > 4 * queue.len() {
                queue.shrink_to(2 * queue.len());
            }
        } else {
            self.queues.remove(&partition);
        }
        ProducerId(id)
    }

    /// Whether a leader may accept a new producer.
    pub fn has_room(&self) -> bool {
        self.count < self.producers_max
    }

    /// Whether idle producers must make room. If so, call [`ProducerAges::forget_some`] soon.
    pub fn is_crowded(&self) -> bool {
        self.count > self.producers_max / 4
    }

    /// The time to record for a batch that is copied from another log at `now_ms`.
    ///
    /// A new replica copies the producers of days within minutes. If all of them counted as recent,
    /// its core would refuse new producers. So a crowded core goes by the batch's own timestamp.
    pub fn time_of_copy(&self, max_timestamp_ms: i64, now_ms: i64) -> i64 {
        if self.is_crowded() {
            max_timestamp_ms.clamp(now_ms - RETRY_WINDOW_MS, now_ms)
        } else {
            now_ms
        }
    }

    /// Whether a producer that was last seen at `seen_ms` must make room.
    fn must_evict(&self, seen_ms: i64, now_ms: i64) -> bool {
        let is_idle = seen_ms <= now_ms - RETRY_WINDOW_MS;
        (is_idle && self.is_crowded()) || self.count > 2 * self.producers_max
    }

    /// The memory that the producers take.
    pub fn bytes(&self) -> usize {
        self.count * Self::EACH_BYTES
    }

    /// The number of producers removed early to make room, since the start.
    pub fn evicted(&self) -> u64 {
        self.evicted
    }

    /// Removes producers that have not written since `expired_ms`, and those that must make room.
    /// `forget` makes a partition forget a producer that has not written since a given time.
    /// Returns whether there may be more to do.
    pub fn forget_some(
        &mut self,
        expired_ms: i64,
        now_ms: i64,
        mut forget: impl FnMut(K, ProducerId, i64) -> ForgetOutcome,
    ) -> bool {
        for _ in 0..STEP_PRODUCERS_MAX {
            let Some((seen_ms, partition)) = self.oldest.first().copied() else {
                return false;
            };
            let has_expired = seen_ms < expired_ms;
            if !has_expired && !self.must_evict(seen_ms, now_ms) {
                return false;
            }
            let id = self.pop_oldest();
            match forget(partition, id, seen_ms) {
                ForgetOutcome::Now => self.evicted += u64::from(!has_expired),
                ForgetOutcome::Before => {}
                ForgetOutcome::Not { seen_ms: later_ms } => {
                    // The clock may have been set back. The producer still moves behind the others.
                    let later_ms = later_ms.max(seen_ms + 1);
                    self.entered(partition, id, later_ms);
                }
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Partitions as a map from partition and producer to its last append.
    type LastAppends = BTreeMap<(u8, i64), i64>;

    fn forget(seen: &mut LastAppends, partition: u8, id: i64, idle_since_ms: i64) -> ForgetOutcome {
        match seen.get(&(partition, id)) {
            None => ForgetOutcome::Before,
            Some(seen_ms) if *seen_ms > idle_since_ms => ForgetOutcome::Not { seen_ms: *seen_ms },
            Some(_) => {
                seen.remove(&(partition, id));
                ForgetOutcome::Now
            }
        }
    }

    /// A list whose limit is this many producers.
    fn ages_for(producers: usize) -> ProducerAges<u8> {
        ProducerAges::new(producers * ProducerAges::<u8>::EACH_BYTES)
    }

    fn settle(ages: &mut ProducerAges<u8>, seen: &mut LastAppends, expired_ms: i64, now_ms: i64) {
        while ages.forget_some(expired_ms, now_ms, |partition, id, since| {
            forget(seen, partition, id.0, since)
        }) {}
    }

    /// When each producer of the tests is idle.
    const LATER_MS: i64 = 2 * RETRY_WINDOW_MS;

    #[test]
    fn the_oldest_of_all_partitions_makes_room() {
        // Proves the byte bound across partitions: the producer that has been idle longest is
        // evicted first, in any partition, although `ProducerAges` saw only each producer's first
        // batch.
        let mut ages = ages_for(12);
        let mut seen = LastAppends::new();
        for (partition, id, at) in [(0, 1, 10), (1, 2, 20), (0, 3, 30)] {
            ages.entered(partition, ProducerId(id), at);
            seen.insert((partition, id), at);
        }
        assert!(!ages.is_crowded());
        seen.insert((0, 1), 40);
        ages.entered(1, ProducerId(4), 50);
        seen.insert((1, 4), 50);
        assert!(ages.is_crowded());
        settle(&mut ages, &mut seen, 0, LATER_MS);
        let left: Vec<i64> = seen.keys().map(|(_, id)| *id).collect();
        assert_eq!((left, ages.evicted()), (vec![1, 3, 4], 1));
    }

    #[test]
    fn recent_producers_stay_up_to_twice_the_limit() {
        // The producers that have entered, how long they are idle, how many stay, and whether a
        // new one has room then.
        for (entered, idle_ms, stay, has_room) in [
            (11, RETRY_WINDOW_MS - 1, 11, true),
            (12, RETRY_WINDOW_MS - 1, 12, false),
            (24, RETRY_WINDOW_MS - 1, 24, false),
            (30, RETRY_WINDOW_MS - 1, 24, false),
            (30, RETRY_WINDOW_MS, 3, true),
            (3, RETRY_WINDOW_MS, 3, true),
        ] {
            let mut ages = ages_for(12);
            let mut seen = LastAppends::new();
            for id in 0..entered {
                ages.entered(0, ProducerId(id), 100);
                seen.insert((0, id), 100);
            }
            settle(&mut ages, &mut seen, 0, 100 + idle_ms);
            let found = (seen.len(), ages.has_room());
            assert_eq!(found, (stay, has_room), "{entered} after {idle_ms} ms");
        }
    }

    #[test]
    fn a_copied_history_leaves_room_and_displaces_no_recent_producer() {
        let mut ages = ages_for(12);
        let mut seen = LastAppends::new();
        ages.entered(0, ProducerId(0), LATER_MS - 1);
        seen.insert((0, 0), LATER_MS - 1);
        let history = (1..100).map(|id| (id, 0));
        for (id, timestamp_ms) in history.chain([(100, LATER_MS - 5), (101, i64::MAX)]) {
            let at_ms = ages.time_of_copy(timestamp_ms, LATER_MS);
            ages.entered(1, ProducerId(id), at_ms);
            seen.insert((1, id), at_ms);
            settle(&mut ages, &mut seen, 0, LATER_MS);
            assert!(ages.has_room(), "at {id}");
        }
        let left: Vec<i64> = seen.keys().map(|(_, id)| *id).collect();
        assert_eq!(left, [0, 1, 2, 3, 100, 101]);
        assert_eq!(seen[&(1, 101)], LATER_MS, "no time lies ahead");
    }

    #[test]
    fn a_partition_that_leaves_makes_room() {
        // The producers of partition 1 are the newer ones, so their turn would come last.
        let each = ProducerAges::<u8>::EACH_BYTES;
        let mut ages = ages_for(12);
        let mut seen = LastAppends::new();
        ages.entered(0, ProducerId(0), 10);
        seen.insert((0, 0), 10);
        for round in 0..5 {
            ages.entered(1, ProducerId(1), 30 + round);
            ages.entered(1, ProducerId(2), 20 + round);
            settle(&mut ages, &mut seen, 0, LATER_MS);
            ages.left(1);
            assert_eq!((ages.bytes(), ages.evicted()), (each, 0));
        }
        settle(&mut ages, &mut seen, 11, LATER_MS);
        assert_eq!((ages.bytes(), seen.len()), (0, 0));
    }

    #[test]
    fn idle_producers_expire() {
        // Proves the lifetime: by the last append, not the first, and without counting as evicted.
        let mut ages = ProducerAges::new(usize::MAX);
        let mut seen = LastAppends::new();
        for id in 0..1_000 {
            ages.entered(7, ProducerId(id), 100);
            seen.insert((7, id), if id % 2 == 0 { 100 } else { 200 });
        }
        settle(&mut ages, &mut seen, 150, LATER_MS);
        assert_eq!(seen.len(), 500);
        settle(&mut ages, &mut seen, 200, LATER_MS);
        assert_eq!(seen.len(), 500, "at the limit is not before it");
        settle(&mut ages, &mut seen, 201, LATER_MS);
        assert_eq!((seen.len(), ages.evicted()), (0, 0));
    }
}
