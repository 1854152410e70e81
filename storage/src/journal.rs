//! A small durable log with snapshots. It stores the metadata of the cluster.
//!
//! The journal offers what Raft needs from its storage: entries with a term and an index, a hard
//! state, and snapshots. Uncommitted entries can be overwritten. A snapshot replaces the entries
//! before it. The journal does not interpret entries or snapshots.
//!
//! ```text
//! SNAPSHOT                  the state up to an entry, and where the log continues;
//!                           replaced by rename
//! wal-<epoch, 16 hex>.log   the entries after the snapshot, in commits like those of a lane's WAL
//! RESERVE                   space for the next snapshot and log file, used when the disk is full
//! *.new                     incomplete files
//! ```
//!
//! A log file is filled with zeros before it is used, so a commit needs no new space. When the file
//! is full, the owner calls [`Journal::install`] with a new snapshot, and a new log file begins. A
//! file is removed only after its replacement is durable.
//!
//! | Question | Look in |
//! |---|---|
//! | Which entries can follow each other? | `journal/entries.rs` |
//! | Which of the last commits does a restart keep? | `wal/replay.rs`, the same rule as for a lane |
//! | What are the bytes? | `journal/record.rs`, `journal/snapshot.rs` |

mod entries;
mod open;
mod record;
mod reserve;
mod snapshot;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::path::{Path, PathBuf};

use streambus_shards::{File, wall_ms};

use self::entries::Entries;
use self::record::{StagedRecords, commit_bytes, record_bytes};
use self::reserve::Reserve;
use self::snapshot::Head;
use crate::config::SyncMode;
use crate::error::StorageError;
use crate::wal::WalPlace;
use crate::wal::files::WalFiles;
use crate::wal::record::{CommitHeader, FIRST_COMMIT_POSITION, Nonce};

pub use self::entries::{Entry, EntryId, HardState};
pub use self::open::RecoveredJournal;

/// Space that files need beyond their lengths: the rest of each last block, and the directory.
const BLOCKS_REST_BYTES: u64 = 16 << 10;

/// The settings of a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalConfig {
    /// The size of new log files. It limits the size of an entry. A multiple of 4096.
    pub file_bytes: u64,
    /// How a commit is made durable.
    pub sync: SyncMode,
}

/// The result of adding a record to the next commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Room {
    /// The record was added.
    Fits,
    /// The log file is full and the record was not added. Call [`Journal::install`], then try
    /// again.
    Full,
    /// The record is larger than a log file. See [`Journal::grow_for`].
    Never,
}

/// An open journal. It belongs to one core, and one task writes to it.
#[derive(Debug)]
pub struct Journal {
    dir: PathBuf,
    label: Vec<u8>,
    config: JournalConfig,
    nonce: Nonce,
    /// A random number of each opening. It keeps parts of two commits at one position apart.
    run: u32,
    file: File,
    file_bytes: u64,
    /// Where the next commit is written.
    place: WalPlace,
    staged: StagedRecords,
    entries: Entries,
    snapshot_bytes: u64,
    reserve: Reserve,
}

impl Journal {
    /// The last entry that the snapshot includes, or that was [released](Journal::release).
    pub fn snapshot_at(&self) -> EntryId {
        self.entries.snapshot()
    }

    /// The last entry, including entries that are not written yet.
    pub fn last(&self) -> EntryId {
        self.entries.last()
    }

    /// The latest hard state.
    pub fn hard_state(&self) -> HardState {
        self.entries.hard_state()
    }

    /// The term of an entry. Also known for the last entry of the snapshot, `None` for all others.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.entries.term(index)
    }

    /// The entries with these indexes that the journal still has.
    pub fn entries(&self, indexes: Range<u64>) -> impl Iterator<Item = &Entry> {
        self.entries.range(indexes)
    }

    /// Frees the memory of the oldest entries up to the index `until`, while all take more than
    /// `kept_bytes`. They stay in the file, but count as part of the snapshot until the next start.
    /// So they must be committed, and the next snapshot must include them.
    pub fn release(&mut self, until: u64, kept_bytes: usize) {
        self.entries.release(until, kept_bytes);
    }

    /// The most bytes that an entry may have.
    pub fn entry_bytes_max(&self) -> usize {
        let room = self.config.file_bytes.min(self.file_bytes) - FIRST_COMMIT_POSITION;
        let room = usize::try_from(room).unwrap_or(usize::MAX);
        room - commit_bytes(record_bytes(0))
    }

    /// Makes the next log files large enough for an entry of this size, until the next start.
    pub fn grow_for(&mut self, entry_bytes: usize) {
        let needed = FIRST_COMMIT_POSITION + commit_bytes(record_bytes(entry_bytes)) as u64;
        self.config.file_bytes = self.config.file_bytes.max(needed.next_multiple_of(4_096));
    }

    /// Adds an entry to the next commit. It replaces an entry with the same index and all later
    /// ones.
    ///
    /// # Panics
    /// If an index is skipped, the term decreases, or a committed entry would be replaced.
    pub fn append(&mut self, entry: Entry) -> Room {
        let room = self.room_for(entry.data.len());
        if room == Room::Fits {
            self.staged.entry(&entry);
            let id = entry.id;
            let appended = self.entries.append(entry);
            assert_eq!(appended, Ok(()), "{id:?} after {:?}", self.entries.last());
        }
        room
    }

    /// Adds a hard state to the next commit.
    ///
    /// # Panics
    /// If the term or the committed index would decrease.
    pub fn set_hard_state(&mut self, state: HardState) -> Room {
        let room = self.room_for(size_of::<u64>());
        if room == Room::Fits {
            self.staged.hard_state(state);
            let set = self.entries.set_hard_state(state);
            assert_eq!(set, Ok(()), "{state:?} after {:?}", self.hard_state());
        }
        room
    }

    fn room_for(&self, payload_bytes: usize) -> Room {
        let record = record_bytes(payload_bytes);
        let next_file = self.config.file_bytes.max(self.file_bytes) - FIRST_COMMIT_POSITION;
        let staged = commit_bytes(self.staged.bytes() + record) as u64;
        if self.place.position + staged <= self.file_bytes {
            Room::Fits
        } else if commit_bytes(record) as u64 <= next_file {
            Room::Full
        } else {
            Room::Never
        }
    }

    /// Makes all added records durable. Then restores a short reserve, if the disk has space again.
    ///
    /// # Errors
    /// The process must end. A failed sync is never retried, because the state on disk is unknown.
    pub async fn commit(&mut self) -> Result<(), StorageError> {
        if self.staged.is_empty() {
            return Ok(());
        }
        let staged = std::mem::take(&mut self.staged);
        self.write_commit(staged).await?;
        self.reserve.retry(self.reserve_bytes()).await;
        Ok(())
    }

    /// Ends the log with a commit without records, so that the next start does not take damage of
    /// the last records for an interrupted write. A full file grows by one block for it. Records
    /// that wait for a commit are dropped.
    ///
    /// # Errors
    /// If the disk fails. The next start is as after a crash then.
    pub async fn close(&mut self) -> Result<(), StorageError> {
        self.write_commit(StagedRecords::default()).await
    }

    async fn write_commit(&mut self, staged: StagedRecords) -> Result<(), StorageError> {
        let header = CommitHeader {
            file_epoch: self.place.epoch,
            commit_id: self.place.commit_id,
            position: self.place.position,
            length: u32::try_from(commit_bytes(staged.bytes())).expect("files are below 4 GiB"),
            record_count: staged.count(),
            first_sequence: self.place.sequence,
            run: self.run,
            sealed_ms: u64::try_from(wall_ms()).unwrap_or(0),
        };
        let bytes = staged.seal(&header, self.nonce);
        let written = match self.config.sync {
            SyncMode::Dsync => self.file.write_at(header.position, &bytes).await,
            SyncMode::WriteThenSync => self.file.write_synced(header.position, &bytes).await,
        };
        let path = self.files().path(self.place.epoch);
        written.map_err(|source| StorageError::disk(&path, source))?;
        self.place = after(&header);
        Ok(())
    }

    /// Replaces the entries up to `at` with a snapshot, and begins a new log file. `state` returns
    /// the pieces of the snapshot; it is called again if the disk was full. Entries after `at` are
    /// kept if the journal has the entry `at`. Otherwise they belong to another history and are
    /// removed.
    ///
    /// # Errors
    /// [`StorageError::NoSpace`]: nothing has changed, except that the reserve is used up. After
    /// any other error the process must end.
    ///
    /// # Panics
    /// If records wait for a commit, or if the current snapshot is newer.
    pub async fn install<S>(
        &mut self,
        at: EntryId,
        state: impl Fn() -> S,
    ) -> Result<(), StorageError>
    where
        S: Iterator<Item = Vec<u8>>,
    {
        assert!(
            self.staged.is_empty(),
            "only what is durable goes into a snapshot"
        );
        assert!(
            at.index >= self.snapshot_at().index,
            "a snapshot of {at:?} after one of {:?}",
            self.snapshot_at()
        );
        let installed = match self.try_install(at, state()).await {
            Err(StorageError::NoSpace { .. }) => {
                self.reserve.release().await?;
                self.try_install(at, state()).await
            }
            done => done,
        };
        installed?;
        self.reserve.keep(self.reserve_bytes()).await
    }

    async fn try_install(
        &mut self,
        at: EntryId,
        state: impl Iterator<Item = Vec<u8>>,
    ) -> Result<(), StorageError> {
        let files = self.files();
        let old = files.path(self.place.epoch);
        let place = WalPlace {
            epoch: self.place.epoch + 1,
            position: FIRST_COMMIT_POSITION,
            ..self.place
        };
        let file = match files.create(place.epoch).await {
            Ok(file) => file,
            Err(error) => {
                files.abandon(place.epoch).await;
                return Err(error);
            }
        };
        let entries = self.entries.restart(at);
        let head = Head {
            floor: place,
            at,
            hard_state: entries.hard_state(),
            label: self.label.clone(),
        };
        let written = snapshot::replace(&self.dir, self.nonce, &head, state, &entries).await;
        let snapshot_bytes = match written {
            Ok(bytes) => bytes as u64,
            Err(error) => {
                // After any other error the file stays, because the new snapshot may already refer
                // to it.
                if error.is_no_space() {
                    snapshot::remove_if_there(&files.path(place.epoch)).await?;
                }
                return Err(error);
            }
        };
        // From here on, a restart begins with the new snapshot.
        self.file = std::rc::Rc::into_inner(file).expect("nobody else has it");
        self.file_bytes = self.config.file_bytes;
        self.place = place;
        self.entries = entries;
        self.snapshot_bytes = snapshot_bytes;
        // No sync is needed: if a power failure restores the file, the next start removes it.
        snapshot::remove_if_there(&old).await
    }

    /// Whether the files still have all that was committed. If not, call [`Journal::install`].
    pub async fn is_intact(&self) -> bool {
        assert!(self.staged.is_empty(), "only what is durable is verified");
        match crate::salvage::twice(|| Journal::read(&self.dir)).await {
            Ok(found) => {
                let last = found.entries.last().map_or(found.at, |entry| entry.id);
                found.cut_bytes == 0 && (last, found.hard_state) == (self.last(), self.hard_state())
            }
            Err(error) => error.is_out_of_descriptors(),
        }
    }

    fn files(&self) -> WalFiles {
        files_of(&self.dir, self.nonce, self.config)
    }

    /// The size of the next snapshot and its log file. A snapshot grows by at most the content of
    /// the log.
    fn reserve_bytes(&self) -> u64 {
        let grown = self.file_bytes + self.file_bytes / 1_024;
        self.config.file_bytes + self.snapshot_bytes + grown + BLOCKS_REST_BYTES
    }
}

/// Where the log continues after a commit.
fn after(header: &CommitHeader) -> WalPlace {
    WalPlace {
        epoch: header.file_epoch,
        position: header.position + u64::from(header.length),
        commit_id: header.commit_id + 1,
        sequence: header.first_sequence + u64::from(header.record_count),
    }
}

fn files_of(dir: &Path, nonce: Nonce, config: JournalConfig) -> WalFiles {
    let config = crate::config::LaneConfig {
        wal_file_bytes: config.file_bytes,
        sync: config.sync,
        ..crate::config::LaneConfig::default()
    };
    WalFiles::new(dir, nonce, &config)
}
