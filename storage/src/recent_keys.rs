//! Remembers the newest batch of each key that searches have passed in memory. Without I/O.
//!
//! Batches in memory have no key filter. Without these notes, each search for a rare key, or for a
//! key of another partition, would read them all. Only searches write the notes, so appends pay
//! nothing. A note may name a batch without its key: that costs a read, and hides no record.

use std::ops::Range;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;

use crate::key::{HashedMap, PartitionMap};

/// The most keys of a partition's notes. Merging this many takes about half a millisecond.
const KEYS_MAX: usize = 1 << 15;
/// The most keys of a lane's notes. They take up to 5 MiB.
const LANE_KEYS_MAX: usize = 1 << 17;
/// The memory of notes without a key, in keys.
const EMPTY_NOTES_KEYS: usize = 8;

/// Differs between two logs of a partition that may have other records at the same offsets: the
/// sequence number of its creation, and the number of its truncations.
pub(crate) type LogGeneration = (u64, u32);

/// The keys of the batches that begin within some offsets.
#[derive(Debug)]
pub(crate) struct KeyNotes {
    offsets: Range<Offset>,
    /// The offset after each key's newest batch, by the lower half of the key's hash.
    newest: HashedMap<u64, Offset>,
    /// Whether a key was left out. The offsets then grow no more.
    is_full: bool,
}

#[expect(clippy::cast_possible_truncation, reason = "half a hash is enough")]
fn short(hash: u128) -> u64 {
    hash as u64
}

impl KeyNotes {
    /// Empty notes for a search that goes back from `end`.
    pub(crate) fn before(end: Offset) -> KeyNotes {
        KeyNotes {
            offsets: end..end,
            newest: HashedMap::default(),
            is_full: false,
        }
    }

    /// Adds a key of the batch that ends at `end`. Batches must come from the newest to the oldest.
    pub(crate) fn add(&mut self, hash: u128, end: Offset) {
        if self.newest.len() < KEYS_MAX {
            self.newest.entry(short(hash)).or_insert(end);
        } else {
            self.is_full = true;
        }
    }

    /// Called when the keys of all batches from `start` on were added.
    pub(crate) fn reach(&mut self, start: Offset) {
        assert!(start <= self.offsets.start, "notes grow backward");
        if !self.is_full {
            self.offsets.start = start;
        }
    }

    /// The base offsets of the batches whose keys are all known.
    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// The offset after the newest of these batches that may have the key.
    pub(crate) fn key_end(&self, hash: u128) -> Option<Offset> {
        let noted = self.newest.get(&short(hash)).copied();
        noted.filter(|end| *end > self.offsets.start)
    }

    fn length(&self) -> i64 {
        self.offsets.end.0 - self.offsets.start.0
    }

    fn weight(&self) -> usize {
        self.newest.len() + EMPTY_NOTES_KEYS
    }

    /// Combines two notes of one log. If offsets lie between them, only one of them stays.
    fn merge(mut self, mut new: KeyNotes, flushed_end: Offset) -> KeyNotes {
        if self.offsets.end < new.offsets.start || new.offsets.end < self.offsets.start {
            // A search can't extend notes across a table, because it reads only parts of one.
            let is_better = self.offsets.end >= flushed_end && self.length() > new.length();
            return if is_better { self } else { new };
        }
        if self.newest.len() < new.newest.len() {
            std::mem::swap(&mut self, &mut new);
        }
        for (hash, end) in new.newest {
            let newest = self.newest.entry(hash).or_insert(end);
            *newest = end.max(*newest);
        }
        self.offsets.start = self.offsets.start.min(new.offsets.start);
        self.offsets.end = self.offsets.end.max(new.offsets.end);
        self
    }
}

/// The notes of a lane's partitions.
#[derive(Debug, Default)]
pub(crate) struct RecentKeys {
    partitions: PartitionMap<(LogGeneration, KeyNotes)>,
    /// The sum of their weights.
    weight: usize,
}

impl RecentKeys {
    /// The notes of a partition, if they are of this log.
    pub(crate) fn get(&self, key: PartitionKey, log: LogGeneration) -> Option<&KeyNotes> {
        let (noted_log, notes) = self.partitions.get(&key)?;
        (*noted_log == log).then_some(notes)
    }

    /// Adds the notes of a search. Notes beyond a limit are dropped, and later searches write new
    /// ones.
    pub(crate) fn add(
        &mut self,
        key: PartitionKey,
        log: LogGeneration,
        mut notes: KeyNotes,
        flushed_end: Offset,
    ) {
        if notes.offsets.is_empty() {
            return;
        }
        if let Some((noted_log, known)) = self.partitions.remove(&key) {
            self.weight -= known.weight();
            if noted_log == log {
                notes = known.merge(notes, flushed_end);
            }
        }
        if notes.newest.len() > KEYS_MAX {
            return;
        }
        if self.weight + notes.weight() > LANE_KEYS_MAX {
            *self = RecentKeys::default();
        }
        self.weight += notes.weight();
        self.partitions.insert(key, (log, notes));
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    const LOG: LogGeneration = (1, 0);

    fn partition(index: i32) -> PartitionKey {
        let topic = TopicId([7; 16]);
        PartitionKey { topic, index }
    }

    /// The notes of batches with one record each, whose key is its offset modulo `keys`.
    fn notes(offsets: Range<i64>, keys: i64) -> KeyNotes {
        let mut notes = KeyNotes::before(Offset(offsets.end));
        for offset in offsets.rev() {
            notes.add((offset % keys) as u128, Offset(offset + 1));
            notes.reach(Offset(offset));
        }
        notes
    }

    #[test]
    fn notes_are_joined_only_without_a_gap() {
        // The known notes, the new ones, the flushed end, and the offsets that stay.
        for (known, new, flushed_end, stay) in [
            (0..20, 20..23, 0, 0..23),
            (20..23, 0..20, 0, 0..23),
            (0..20, 5..12, 0, 0..20),
            (0..20, 21..23, 0, 0..20),
            (0..20, 21..23, 21, 21..23),
            (0..2, 3..23, 0, 3..23),
        ] {
            let mut recent = RecentKeys::default();
            for offsets in [known, new] {
                recent.add(partition(0), LOG, notes(offsets, 5), Offset(flushed_end));
            }
            let merged = recent.get(partition(0), LOG).unwrap();
            assert_eq!(merged.offsets(), Offset(stay.start)..Offset(stay.end));
            for key in 0..6 {
                let newest = stay.clone().rfind(|offset| offset % 5 == key);
                let end = newest.map(|offset| Offset(offset + 1));
                assert_eq!(merged.key_end(key as u128), end);
            }
            assert!(recent.get(partition(0), (1, 1)).is_none());
        }
    }

    #[test]
    fn notes_stay_within_their_limits_and_claim_no_key_that_they_lack() {
        let end = 2 * KEYS_MAX as i64;
        let full = notes(0..end, i64::MAX);
        assert_eq!(full.offsets(), Offset(end / 2)..Offset(end));
        let mut recent = RecentKeys::default();
        recent.add(partition(0), LOG, full, Offset(0));
        recent.add(partition(0), LOG, notes(end..end + 1, i64::MAX), Offset(0));
        assert!(recent.get(partition(0), LOG).is_none());
        for index in 0..9 {
            recent.add(partition(index), LOG, notes(0..20_000, i64::MAX), Offset(0));
            assert!(recent.weight <= LANE_KEYS_MAX);
            assert!(recent.get(partition(index), LOG).is_some());
        }
    }
}
