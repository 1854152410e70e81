//! Decides which entries stay in a cache. It uses S3-FIFO, so that one long scan does not evict
//! everything else.
//!
//! New entries go to a small queue. At its front, an entry that was used moves to the main queue,
//! and others are evicted. The keys of evicted entries are remembered for a while. If such a key is
//! inserted again, it goes to the main queue at once. So entries that a scan reads once only pass
//! through the small queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The small queue may use one part in this many. S3-FIFO usually uses a tenth. A quarter keeps the
/// blocks that were read ahead until several readers need them.
const SMALL_SHARE: usize = 4;
/// The highest count of uses. An entry of the main queue is skipped at most this often.
const USES_MAX: u8 = 3;
/// An entry with this many uses moves from the small to the main queue.
const USES_TO_STAY: u8 = 2;
/// The most keys of evicted entries that are remembered. With entries of a megabyte, these are the
/// keys of a gigabyte.
const GHOSTS_MAX: usize = 1_024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CachePlace {
    Small,
    Main,
}

#[derive(Debug, Clone, Copy)]
struct CacheEntry {
    bytes: usize,
    uses: u8,
    place: CachePlace,
    /// Whether it was at the front without a use, and got a second chance.
    waited: bool,
}

/// The keys in the cache, within `bytes_max`. Each key in `entries` is once in the queue of its
/// place.
#[derive(Debug)]
pub(super) struct Policy<K> {
    bytes_max: usize,
    small_bytes: usize,
    main_bytes: usize,
    entries: BTreeMap<K, CacheEntry>,
    small: VecDeque<K>,
    main: VecDeque<K>,
    ghosts: VecDeque<K>,
    ghost_keys: BTreeSet<K>,
}

impl<K: Ord + Copy> Policy<K> {
    pub(super) fn new(bytes_max: usize) -> Policy<K> {
        Policy {
            bytes_max,
            small_bytes: 0,
            main_bytes: 0,
            entries: BTreeMap::new(),
            small: VecDeque::new(),
            main: VecDeque::new(),
            ghosts: VecDeque::new(),
            ghost_keys: BTreeSet::new(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.small_bytes + self.main_bytes
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Changes the limit. Returns the keys that it evicts.
    pub(super) fn resize(&mut self, bytes_max: usize) -> Vec<K> {
        self.bytes_max = bytes_max;
        self.make_room(0)
    }

    fn make_room(&mut self, bytes: usize) -> Vec<K> {
        let mut evicted = Vec::new();
        while self.bytes() + bytes > self.bytes_max {
            evicted.extend(self.evict());
        }
        evicted
    }

    /// Adds a new key without uses. Returns the keys that it evicts.
    ///
    /// # Panics
    /// If the cache has the key, or the entry is larger than the cache.
    pub(super) fn insert(&mut self, key: K, bytes: usize) -> Vec<K> {
        assert!(bytes <= self.bytes_max, "an entry larger than the cache");
        let missed = self.ghost_keys.remove(&key);
        let place = if missed {
            CachePlace::Main
        } else {
            CachePlace::Small
        };
        // Evict before the entry is in a queue, so that it can't evict itself.
        let evicted = self.make_room(bytes);
        let entry = CacheEntry {
            bytes,
            uses: 0,
            place,
            waited: false,
        };
        let before = self.entries.insert(key, entry);
        assert!(before.is_none(), "a key is cached once");
        self.enqueue(key, place, bytes);
        evicted
    }

    #[cfg(test)]
    pub(super) fn holds(&self, key: &K) -> bool {
        self.entries.contains_key(key)
    }

    /// Counts a use.
    pub(super) fn used(&mut self, key: &K) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.uses = (entry.uses + 1).min(USES_MAX);
        }
    }

    /// Removes a key that is no longer needed.
    pub(super) fn remove(&mut self, key: &K) {
        if self.entries.contains_key(key) {
            self.remove_where(|known| known == key);
        }
    }

    /// Removes keys in one pass over the queues.
    pub(super) fn remove_where(&mut self, is_unneeded: impl Fn(&K) -> bool) {
        let mut unneeded = Vec::new();
        for queue in [&mut self.small, &mut self.main] {
            unneeded.extend(queue.iter().copied().filter(&is_unneeded));
            queue.retain(|key| !is_unneeded(key));
        }
        for key in unneeded {
            let entry = self.entries.remove(&key).expect("queues name entries");
            self.count_out(entry);
        }
    }

    fn enqueue(&mut self, key: K, place: CachePlace, bytes: usize) {
        match place {
            CachePlace::Small => {
                self.small.push_back(key);
                self.small_bytes += bytes;
            }
            CachePlace::Main => {
                self.main.push_back(key);
                self.main_bytes += bytes;
            }
        }
    }

    fn count_out(&mut self, entry: CacheEntry) {
        match entry.place {
            CachePlace::Small => self.small_bytes -= entry.bytes,
            CachePlace::Main => self.main_bytes -= entry.bytes,
        }
    }

    /// Checks one entry, and returns its key if it is evicted. Otherwise the entry loses a use or
    /// its second chance, or moves to the main queue, so a loop of calls ends.
    fn evict(&mut self) -> Option<K> {
        let from_small = self.small_bytes > self.bytes_max / SMALL_SHARE || self.main.is_empty();
        let queue = if from_small {
            &mut self.small
        } else {
            &mut self.main
        };
        let key = queue.pop_front().expect("bytes without an entry");
        let entry = self.entries.get_mut(&key).expect("queues name entries");
        let old = *entry;
        match old.place {
            CachePlace::Small if old.uses >= USES_TO_STAY => {
                entry.place = CachePlace::Main;
                entry.uses = 0;
            }
            CachePlace::Small if old.uses == 0 && !old.waited => entry.waited = true,
            CachePlace::Main if old.uses > 0 => entry.uses -= 1,
            CachePlace::Small | CachePlace::Main => {
                self.entries.remove(&key);
                self.count_out(old);
                if old.place == CachePlace::Small {
                    self.remember(key);
                }
                return Some(key);
            }
        }
        let place = entry.place;
        self.count_out(old);
        self.enqueue(key, place, old.bytes);
        None
    }

    fn remember(&mut self, key: K) {
        if self.ghosts.len() == GHOSTS_MAX
            && let Some(oldest) = self.ghosts.pop_front()
        {
            self.ghost_keys.remove(&oldest);
        }
        self.ghosts.push_back(key);
        self.ghost_keys.insert(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::tests::Chance;

    /// A cache in front of a disk: reads a key, returns whether it was a hit.
    fn read(policy: &mut Policy<u64>, key: u64) -> bool {
        let hit = policy.entries.contains_key(&key);
        if !hit {
            policy.insert(key, 1);
        }
        policy.used(&key);
        hit
    }

    /// Hits of a set of 60 keys, read at random, in a cache of 100 while one scan reads through
    /// ten times its size in between: `scans` keys for each read of the set.
    fn hits_beside_a_scan(seed: u64, scans: u64) -> u64 {
        let mut policy = Policy::new(100);
        let mut chance = Chance(seed);
        for _ in 0..1_000 {
            read(&mut policy, chance.below(60));
        }
        let mut hits = 0;
        let mut scanned = 1_000;
        for _ in 0..1_000 {
            for _ in 0..scans {
                assert!(!read(&mut policy, scanned), "a scan reads what is new");
                scanned += 1;
            }
            hits += u64::from(read(&mut policy, chance.below(60)));
            assert!(policy.bytes() <= 100);
        }
        hits
    }

    #[test]
    fn a_scan_does_not_evict_what_is_read_again_and_again() {
        // Proves scan resistance: with one and with ten scanned entries for each read of a set
        // that fits, at least 95 of 100 reads of the set hit, where a FIFO or an LRU of the same
        // size falls to the share of the set that survives between two reads.
        for seed in 0..20 {
            for scans in [1, 10] {
                let hits = hits_beside_a_scan(seed, scans);
                assert!(hits >= 950, "seed {seed}, {scans} scanned: {hits} hits");
            }
        }
    }

    #[test]
    fn what_is_wanted_after_a_change_of_heart_is_taken_in() {
        // Proves that the main queue gives up blocks that are no longer read.
        let mut policy = Policy::new(100);
        for round in 0..20 {
            for key in 0..60 {
                read(&mut policy, key + round % 2);
            }
        }
        let mut hits = 0;
        for _ in 0..20 {
            hits = (1_000..1_060).filter(|key| read(&mut policy, *key)).count();
        }
        assert!(hits >= 50, "{hits} of 60");
    }

    #[test]
    fn what_was_read_ahead_waits_for_its_reader() {
        // Proves that entries without a use outlive others that had theirs and came later.
        let mut policy = Policy::new(10);
        policy.insert(1, 1);
        for key in 10..22 {
            read(&mut policy, key);
        }
        assert!(policy.entries.contains_key(&1));
    }

    #[test]
    fn what_comes_in_does_not_go_for_itself() {
        // Proves that a key which was missed stays when everything else in the cache is in use.
        let mut policy = Policy::new(8);
        let insert = |policy: &mut Policy<u64>, key| policy.insert(key, 1);
        for key in 1..=8 {
            insert(&mut policy, key);
            policy.used(&key);
            policy.used(&key);
        }
        // Until 9 is forgotten: two or three come after it.
        for key in 9..13 {
            if !policy.ghost_keys.contains(&9) {
                insert(&mut policy, key);
                (2..=7).for_each(|key| policy.used(&key));
            }
        }
        assert!(policy.ghost_keys.contains(&9), "the history leads to it");
        let evicted = insert(&mut policy, 9);
        assert!(!evicted.contains(&9) && policy.entries.contains_key(&9));
    }

    #[test]
    fn bytes_add_up_whatever_happens() {
        // Proves the accounting and the bound against a recount, over random operations, and that
        // what is taken in is there.
        for seed in 0..50 {
            let mut policy = Policy::new(1_000);
            let mut chance = Chance(seed);
            for _ in 0..2_000 {
                let key = chance.below(80);
                match chance.below(10) {
                    0 => policy.remove(&key),
                    1 => drop(policy.resize(200 + chance.below(800) as usize)),
                    2..4 => policy.used(&key),
                    _ if policy.entries.contains_key(&key) => {}
                    _ => {
                        let bytes = 1 + chance.below(120) as usize;
                        for evicted in policy.insert(key, bytes) {
                            assert!(!policy.entries.contains_key(&evicted), "seed {seed}");
                        }
                        assert!(policy.entries.contains_key(&key), "seed {seed}");
                    }
                }
                let counted: usize = policy.entries.values().map(|entry| entry.bytes).sum();
                assert!(
                    policy.bytes() == counted && counted <= policy.bytes_max,
                    "seed {seed}"
                );
                let queued = policy.small.len() + policy.main.len();
                assert_eq!(queued, policy.entries.len(), "seed {seed}");
                assert!(policy.ghosts.len() <= GHOSTS_MAX);
            }
        }
    }
}
