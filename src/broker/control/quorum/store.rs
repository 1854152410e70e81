//! Raft's storage: the journal of the metadata.

use std::cell::{Ref, RefCell};
use std::rc::Rc;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError as Missing};
use streambus_metadata::{Image, snapshot};
use streambus_planted as planted;
use streambus_storage::StorageError;
use streambus_storage::journal::{self, EntryId, Journal, Room};

use super::raft_ids;
use crate::MetadataScrub;

/// The applied entries in memory take at most a log file's size divided by this number. That is
/// 1 MiB by default, which holds thousands of changes.
const FILE_PARTS: usize = 16;

/// The journal, with the image as of the last applied entry.
pub(super) struct Store {
    journal: Journal,
    image: Rc<RefCell<Image>>,
}

impl Store {
    pub(super) fn new(journal: Journal, image: Rc<RefCell<Image>>) -> Store {
        Store { journal, image }
    }

    /// The image as of the last applied entry.
    pub(super) fn image(&self) -> Ref<'_, Image> {
        self.image.borrow()
    }

    /// An entry that was written, unless a snapshot has replaced it.
    pub(super) fn entry(&self, index: u64) -> Option<&journal::Entry> {
        self.journal.entries(index..index.saturating_add(1)).next()
    }

    /// The most bytes that an entry may have.
    pub(super) fn entry_bytes_max(&self) -> usize {
        self.journal.entry_bytes_max()
    }

    /// Adds entries to the next write. Starts a new log file if they do not fit.
    pub(super) async fn append(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        for entry in entries {
            let entry = journal::Entry {
                id: EntryId {
                    term: entry.term,
                    index: entry.index,
                },
                data: entry.data.to_vec(),
            };
            if self.journal.append(entry.clone()) != Room::Fits {
                // The controller may have a larger `data.metadata_log_bytes` than this node.
                self.journal.grow_for(entry.data.len());
                self.roll().await?;
                let room = self.journal.append(entry);
                assert_eq!(room, Room::Fits, "the new file is large enough");
            }
        }
        Ok(())
    }

    /// Adds Raft's term, vote and commit index to the next write.
    pub(super) async fn set_hard_state(&mut self, state: &HardState) -> Result<(), StorageError> {
        let mut state = journal::HardState {
            term: state.term,
            vote: state.vote,
            commit: state.commit,
        };
        if planted::on("forget-the-vote") {
            state.vote = raft::INVALID_ID;
        }
        if self.journal.set_hard_state(state) != Room::Fits {
            self.roll().await?;
            let room = self.journal.set_hard_state(state);
            assert_eq!(room, Room::Fits, "a new file has room for some bytes");
        }
        Ok(())
    }

    /// Adds the committed index to the next write.
    pub(super) async fn set_commit(&mut self, commit: u64) -> Result<(), StorageError> {
        let state = HardState {
            commit,
            ..hard_state(&self.journal)
        };
        self.set_hard_state(&state).await
    }

    /// Makes everything durable that was added.
    pub(super) async fn commit(&mut self) -> Result<(), StorageError> {
        self.journal.commit().await
    }

    /// Frees the memory of old applied entries. A member that lacks a freed entry needs a snapshot.
    /// So nothing is freed while a member is out of service, until the log file is full.
    pub(super) fn release_applied(&mut self) {
        let image = self.image.borrow();
        if image.members().all(|member| image.serves(member.node)) {
            let kept_bytes = self.journal.entry_bytes_max() / FILE_PARTS;
            self.journal.release(image.index().0, kept_bytes);
        }
    }

    /// See [`close_journal`](crate::log::close_journal).
    pub(super) async fn close(&mut self) {
        crate::log::close_journal(&mut self.journal).await;
    }

    /// Replaces the files if the scrub is due and finds damage.
    pub(super) async fn scrub(&mut self, scrub: &mut MetadataScrub) -> Result<(), StorageError> {
        if !scrub.finds_damage(&self.journal).await {
            return Ok(());
        }
        match self.roll().await {
            // The next verification tries again.
            Err(full) if full.is_no_space() => Ok(()),
            rolled => rolled,
        }
    }

    /// Replaces the log up to the index of the image by a snapshot of the image.
    async fn roll(&mut self) -> Result<(), StorageError> {
        self.journal.commit().await?;
        let index = self.image.borrow().index().0;
        let term = self.journal.term(index);
        let term = term.expect("the journal has everything after its snapshot");
        self.install(EntryId { term, index }).await
    }

    /// Replaces the log up to `at` by a snapshot of the image. The image must be as of entry `at`.
    pub(super) async fn install(&mut self, at: EntryId) -> Result<(), StorageError> {
        let image = self.image.borrow().clone();
        assert_eq!(image.index().0, at.index, "a snapshot of another image");
        self.journal.install(at, || snapshot::pieces(&image)).await
    }

    fn members(&self) -> ConfState {
        let image = self.image.borrow();
        ConfState::from((raft_ids(image.voters()), raft_ids(image.observers())))
    }
}

fn hard_state(journal: &Journal) -> HardState {
    let journal::HardState { term, vote, commit } = journal.hard_state();
    HardState {
        term,
        vote,
        commit,
        ..HardState::default()
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(hard_state(&self.journal), self.members()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.journal.snapshot_at().index {
            return Err(Missing::Compacted.into());
        }
        let entries = self.journal.entries(low..high).map(|stored| Entry {
            term: stored.id.term,
            index: stored.id.index,
            data: stored.data.clone().into(),
            ..Entry::default()
        });
        let mut entries: Vec<Entry> = entries.collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.journal.snapshot_at().index {
            return Err(Missing::Compacted.into());
        }
        let term = self.journal.term(index);
        term.ok_or_else(|| Missing::Unavailable.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.journal.snapshot_at().index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.journal.last().index)
    }

    fn snapshot(&self, request_index: u64, _: u64) -> raft::Result<Snapshot> {
        let image = self.image.borrow();
        let index = image.index().0;
        let term = self.journal.term(index);
        let Some(term) = term.filter(|_| index >= request_index) else {
            return Err(Missing::SnapshotTemporarilyUnavailable.into());
        };
        let data: Vec<u8> = snapshot::pieces(&image).flatten().collect();
        let mut taken = Snapshot {
            data: data.into(),
            ..Snapshot::default()
        };
        let at = taken.mut_metadata();
        at.term = term;
        at.index = index;
        at.set_conf_state(self.members());
        Ok(taken)
    }
}
