//! The entries after the snapshot, in memory, and the rules for their order.

use std::collections::VecDeque;
use std::ops::Range;

/// The position of an entry in Raft's log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EntryId {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The number of the entry. The first is 1, and none is skipped.
    pub index: u64,
}

/// One entry of the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its position.
    pub id: EntryId,
    /// Its content, which the journal does not interpret.
    pub data: Vec<u8>,
}

impl Entry {
    /// The memory that it takes.
    fn bytes(&self) -> usize {
        size_of::<Entry>() + self.data.len()
    }
}

/// The state that a Raft node must remember besides its entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest known term.
    pub term: u64,
    /// The node that got the vote in this term. 0 means none.
    pub vote: u64,
    /// The last committed index that was known when this was written.
    pub commit: u64,
}

/// The entries after a snapshot. No index is skipped, and terms never decrease.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Entries {
    /// The last entry that the snapshot includes, or that was released.
    snapshot: EntryId,
    list: VecDeque<Entry>,
    /// The total of [`Entry::bytes`] in `list`.
    bytes: usize,
    hard_state: HardState,
}

impl Entries {
    pub(super) fn after(snapshot: EntryId) -> Entries {
        Entries {
            snapshot,
            ..Entries::default()
        }
    }

    pub(super) fn snapshot(&self) -> EntryId {
        self.snapshot
    }

    pub(super) fn last(&self) -> EntryId {
        self.list.back().map_or(self.snapshot, |entry| entry.id)
    }

    pub(super) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The term of an entry, or of the last entry of the snapshot.
    pub(super) fn term(&self, index: u64) -> Option<u64> {
        if index == self.snapshot.index {
            return Some(self.snapshot.term);
        }
        self.at(index).map(|entry| entry.id.term)
    }

    fn at(&self, index: u64) -> Option<&Entry> {
        let place = index.checked_sub(self.snapshot.index + 1)?;
        self.list.get(usize::try_from(place).ok()?)
    }

    /// The entries with these indexes, up to the first missing one.
    pub(super) fn range(&self, indexes: Range<u64>) -> impl Iterator<Item = &Entry> {
        indexes.map_while(|index| self.at(index))
    }

    /// Adds an entry. It replaces an entry with the same index and all later ones.
    ///
    /// # Errors
    /// If the entry cannot follow the others.
    pub(super) fn append(&mut self, entry: Entry) -> Result<(), &'static str> {
        let EntryId { term, index } = entry.id;
        if index <= self.hard_state.commit.max(self.snapshot.index) {
            return Err("an entry takes the place of a committed one");
        }
        if index > self.last().index + 1 {
            return Err("entries are missing before this one");
        }
        if self.term(index - 1).is_some_and(|before| before > term) {
            return Err("an entry has an older term than the one before it");
        }
        let kept = index - self.snapshot.index - 1;
        let kept = usize::try_from(kept).expect("entries are in memory");
        self.bytes -= self.list.drain(kept..).map(|it| it.bytes()).sum::<usize>();
        self.push(entry);
        Ok(())
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += entry.bytes();
        self.list.push_back(entry);
    }

    /// Removes the oldest entries up to the index `until`, while all take more than `kept_bytes`.
    pub(super) fn release(&mut self, until: u64, kept_bytes: usize) {
        while self.bytes > kept_bytes
            && let Some(entry) = self.list.pop_front_if(|entry| entry.id.index <= until)
        {
            self.bytes -= entry.bytes();
            self.snapshot = entry.id;
        }
        if self.list.capacity() > 4 * self.list.len() {
            self.list.shrink_to(2 * self.list.len());
        }
    }

    /// Adds an entry that is stored in a snapshot file. Unlike in `append`, it may be committed.
    ///
    /// # Errors
    /// If the entry does not follow the last one.
    pub(super) fn restore(&mut self, entry: Entry) -> Result<(), &'static str> {
        if entry.id.index != self.last().index + 1 || entry.id.term < self.last().term {
            return Err("an entry does not follow the one before it");
        }
        self.push(entry);
        Ok(())
    }

    /// Replaces the hard state.
    ///
    /// # Errors
    /// If the term or the committed index would decrease.
    pub(super) fn set_hard_state(&mut self, state: HardState) -> Result<(), &'static str> {
        let before = self.hard_state;
        if state.term < before.term || state.commit < before.commit {
            return Err("the hard state goes back");
        }
        self.hard_state = state;
        Ok(())
    }

    /// The entries after installing a snapshot up to `snapshot`. Later entries are kept only if the
    /// journal has the same entry `snapshot`. Otherwise they belong to another history.
    pub(super) fn restart(&self, snapshot: EntryId) -> Entries {
        let same = self.term(snapshot.index) == Some(snapshot.term);
        let kept = self.range(snapshot.index + 1..u64::MAX).filter(|_| same);
        let list: VecDeque<Entry> = kept.cloned().collect();
        Entries {
            snapshot,
            bytes: list.iter().map(Entry::bytes).sum(),
            list,
            hard_state: HardState {
                commit: self.hard_state.commit.max(snapshot.index),
                ..self.hard_state
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64) -> Entry {
        Entry {
            id: EntryId { term, index },
            data: vec![u8::try_from(index).expect("small")],
        }
    }

    fn terms(entries: &Entries) -> Vec<(u64, u64)> {
        let all = entries.range(entries.snapshot().index + 1..u64::MAX);
        all.map(|entry| (entry.id.index, entry.id.term)).collect()
    }

    #[test]
    fn released_entries_are_like_those_of_a_snapshot() {
        let mut entries = Entries::default();
        let each = entry(1, 1).bytes();
        for (term, index) in [(1, 1), (1, 2), (2, 3), (2, 4), (2, 5), (3, 4), (3, 5)] {
            entries.append(entry(term, index)).expect("it follows");
        }
        for (until, kept, first) in [(5, 5, 1), (5, 4, 2), (3, 0, 4), (3, 0, 4)] {
            entries.release(until, kept * each);
            assert_eq!(terms(&entries)[0].0, first, "{kept} up to {until}");
        }
        assert_eq!((entries.term(2), entries.term(3)), (None, Some(2)));
        assert!(entries.append(entry(3, 3)).is_err());
        entries.release(5, 0);
        assert_eq!((entries.last(), entries.bytes), (entry(3, 5).id, 0));
    }

    #[test]
    fn a_suffix_is_overwritten_and_what_is_committed_is_not() {
        // Proves that uncommitted entries can be replaced, and that each rule of order is enforced.
        let mut entries = Entries::after(EntryId { term: 1, index: 4 });
        for (term, index) in [(1, 5), (1, 6), (2, 7), (3, 6)] {
            entries.append(entry(term, index)).expect("it follows");
        }
        assert_eq!(terms(&entries), [(5, 1), (6, 3)]);
        assert_eq!(entries.term(4), Some(1));
        assert_eq!(entries.term(7), None);
        let commit = HardState {
            term: 3,
            vote: 2,
            commit: 5,
        };
        entries.set_hard_state(commit).expect("it rises");
        for (term, index, part) in [
            (3, 8, "missing"),
            (2, 7, "older term"),
            (3, 5, "committed"),
            (3, 4, "committed"),
        ] {
            let refused = entries.append(entry(term, index)).expect_err(part);
            assert!(refused.contains(part), "{refused}");
        }
        let back = HardState {
            commit: 4,
            ..commit
        };
        assert!(entries.set_hard_state(back).is_err());
        assert_eq!(entries.hard_state(), commit);
    }

    #[test]
    fn a_snapshot_keeps_the_entries_after_it_only_of_its_own_history() {
        // Proves that a snapshot removes older entries, and all entries of another history.
        let mut entries = Entries::default();
        for index in 1..=5 {
            entries.append(entry(1, index)).expect("it follows");
        }
        let trimmed = entries.restart(EntryId { term: 1, index: 3 });
        assert_eq!(terms(&trimmed), [(4, 1), (5, 1)]);
        assert_eq!(trimmed.hard_state().commit, 3);
        assert_eq!(terms(&entries.restart(EntryId { term: 2, index: 3 })), []);
        let ahead = entries.restart(EntryId { term: 2, index: 9 });
        assert_eq!((terms(&ahead), ahead.last().index), (vec![], 9));
    }
}
