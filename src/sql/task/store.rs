//! A task's state: sorted bytes, with timers and a list of what the changelog lacks.
//!
//! Operators keep nothing else, so a restored store is a restored task. A changelog record's key is
//! the format's version and the entry's key. Its value is the entry's due time and its value.

use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};

pub(super) use super::key::Key;
use super::{Destination, Output};
use crate::values::codec::{self, Reader};
use crate::work::{self, Step};

const VERSION: u8 = 1;
/// The due time of an entry that stays.
pub(super) const NEVER: i64 = i64::MAX;
/// What an entry takes beside its key and value: two allocations, and its share of two trees.
const ENTRY_BYTES: usize = 176;

/// The first byte of a key. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Shelf {
    /// The watermarks, and the kinds of a join's keys.
    Clock = 0,
    /// A key's aggregates, or its kept row.
    Group = 1,
    /// A value that `DISTINCT` has counted, or the last sequence number of a key.
    Distinct = 2,
    /// A row that waits for its time.
    Waiting = 3,
    Left = 4,
    Right = 5,
}

impl Shelf {
    pub(super) fn key(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        key.push(self as u8);
        for part in parts {
            key.extend_from_slice(part);
        }
        key
    }
}

#[derive(Debug)]
pub(super) struct Entry {
    /// The entry is due when the watermark has passed this time.
    pub(super) due: i64,
    pub(super) value: Vec<u8>,
    is_dirty: bool,
    is_logged: bool,
}

#[derive(Debug, Default)]
pub(super) struct Store {
    entries: BTreeMap<Key, Entry>,
    /// One set for each shelf.
    timers: [BTreeSet<(i64, Key)>; 6],
    /// The entries of [`Shelf::Distinct`]. Most queries have none, and need not search it.
    distinct: usize,
    bytes: usize,
    has_changelog: bool,
    dirty: VecDeque<Key>,
    /// The removed keys that the changelog still has.
    removed: BTreeSet<Key>,
}

impl Store {
    pub(super) fn new(has_changelog: bool) -> Store {
        Store {
            has_changelog,
            ..Store::default()
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry> {
        match Key::short(key) {
            Some(short) => self.entries.get(&short),
            None => self.entries.get(key),
        }
    }

    pub(super) fn has_distinct(&self) -> bool {
        self.distinct > 0
    }

    pub(super) fn range<'a>(
        &'a self,
        first: &[u8],
        last: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a Entry)> + use<'a> {
        self.entries.range(Key::from(first)..=Key::from(last))
    }

    /// The entries that begin with `prefix`, in order.
    pub(super) fn under<'a>(
        &'a self,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (&'a Key, &'a Entry)> {
        self.entries
            .range::<[u8], _>((Included(prefix), Unbounded))
            .take_while(|it| it.0.starts_with(prefix))
    }

    /// The first entry after `key` that begins with `prefix`.
    pub(super) fn next(&self, key: &[u8], prefix: &[u8]) -> Option<&Key> {
        let (next, _) = self
            .entries
            .range::<[u8], _>((Excluded(key), Unbounded))
            .next()?;
        next.starts_with(prefix).then_some(next)
    }

    pub(super) fn put(&mut self, key: &[u8], due: i64, value: Vec<u8>) {
        self.insert(key, due, value, false);
    }

    fn insert(&mut self, key: &[u8], due: i64, mut value: Vec<u8>, is_restored: bool) {
        value.shrink_to_fit();
        self.bytes += value.len();
        let is_dirty = self.has_changelog && !is_restored;
        let timers = &mut self.timers[usize::from(key[0])];
        let (old_due, was_dirty, shared) = match self.entries.entry(Key::from(key)) {
            Occupied(found) => {
                let shared = found.key().clone();
                let entry = found.into_mut();
                self.bytes -= entry.value.len();
                let old = (entry.due, entry.is_dirty, shared);
                (entry.due, entry.value, entry.is_dirty) = (due, value, is_dirty);
                old
            }
            Vacant(place) => {
                self.bytes += key.len() + ENTRY_BYTES;
                self.distinct += usize::from(key[0] == Shelf::Distinct as u8);
                let shared = place.key().clone();
                let is_logged = self.removed.remove(&shared) || is_restored;
                place.insert(Entry {
                    due,
                    value,
                    is_dirty,
                    is_logged,
                });
                (NEVER, false, shared)
            }
        };
        if old_due != due && old_due != NEVER {
            timers.remove(&(old_due, Key::clone(&shared)));
        }
        if old_due != due && due != NEVER {
            timers.insert((due, Key::clone(&shared)));
        }
        if is_dirty && !was_dirty {
            self.dirty.push_back(shared);
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let (key, entry) = self.entries.remove_entry(&Key::from(key))?;
        self.distinct -= usize::from(key[0] == Shelf::Distinct as u8);
        self.bytes -= key.len() + entry.value.len() + ENTRY_BYTES;
        self.timers[usize::from(key[0])].remove(&(entry.due, Key::clone(&key)));
        if entry.is_logged {
            self.removed.insert(key);
        }
        Some(entry)
    }

    pub(super) fn remove_all(&mut self, prefix: &[u8]) {
        while let Some(key) = self.next(prefix, prefix).cloned() {
            self.remove(&key);
        }
    }

    pub(super) fn first_due(&self, on: Shelf) -> Option<i64> {
        self.timers[on as usize].first().map(|(due, _)| *due)
    }

    /// The entry that is due first.
    pub(super) fn peek_due(&self, on: Shelf) -> Option<(&Key, &Entry)> {
        self.entries
            .get_key_value(&self.timers[on as usize].first()?.1)
    }

    /// Removes the entry that is due first, if `watermark` has passed it.
    pub(super) fn pop_due(&mut self, on: Shelf, watermark: i64) -> Option<(Key, Entry)> {
        let (_, key) = self.timers[on as usize]
            .first()
            .filter(|(due, _)| *due < watermark)?;
        let key = Key::clone(key);
        self.remove(&key).map(|entry| (key, entry))
    }

    /// Writes what has changed since the last call, until the step is over.
    pub(super) fn log(&mut self, step: Step, out: &mut Output) {
        let mut name = vec![VERSION];
        let mut value = Vec::new();
        while !step.is_over()
            && let Some(key) = self.dirty.pop_front()
        {
            name.truncate(1);
            name.extend_from_slice(&key);
            if let Some(entry) = self.entries.get_mut(&key).filter(|entry| entry.is_dirty) {
                work::begin_row(key.len() + entry.value.len());
                (entry.is_dirty, entry.is_logged) = (false, true);
                value.clear();
                codec::put_int(entry.due, &mut value);
                value.extend_from_slice(&entry.value);
                out.push(Destination::Changelog, Some(&name), Some(&value));
            }
        }
        while !step.is_over()
            && let Some(key) = self.removed.pop_first()
        {
            work::begin_row(key.len());
            name.truncate(1);
            name.extend_from_slice(&key);
            out.push(Destination::Changelog, Some(&name), None);
        }
    }

    /// Applies a changelog record. `None` if it has another format.
    pub(super) fn restore(&mut self, name: &[u8], value: Option<&[u8]>) -> Option<()> {
        let key = name.strip_prefix(&[VERSION])?;
        key.first()
            .filter(|shelf| usize::from(**shelf) < self.timers.len())?;
        if let Some(mut reader) = value.map(Reader) {
            let due = Reader(reader.0)
                .time()
                .or(Reader(reader.0).int().filter(|due| *due == NEVER))?;
            reader.int()?;
            self.insert(key, due, reader.0.to_vec(), true);
        } else {
            self.remove(key);
            self.removed.clear();
        }
        Some(())
    }
}
