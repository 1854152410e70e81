//! Decides which commits of the WAL are valid after a restart. Without I/O.
//!
//! A commit is only written after the previous one was synced. So only the last commit may be
//! incomplete after a crash, with any of its sectors missing. This gives two rules for a commit
//! with a wrong checksum:
//!
//! * If there is no later commit, a crash interrupted its write. It was not acknowledged, so it is
//!   removed, and its size is reported.
//! * If there is a header of a later commit anywhere after it, it was synced before. So synced
//!   bytes are damaged, and the lane must not open.
//!
//! A clean stop closes the log with a commit without records. So the second rule then covers every
//! commit with records. After a crash, damage of the last commit looks like an interrupted write.
//!
//! The caller reads the bytes that [`Replay::need`] names, and passes them to [`Replay::feed`]. So
//! these rules can be tested without files.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::ops::Bound::{Excluded, Unbounded};

use streambus_planted as planted;

use super::WalPlace;
use super::record::{
    BLOCK_BYTES, CommitHeader, FIRST_COMMIT_POSITION, Nonce, RecordAt, read_commit,
};

/// The size of a read during the search for later commits.
const SEARCH_BYTES: u64 = 1 << 20;

/// The records of a commit. Lanes and journals have different records in the same kind of commits,
/// so the rules of this module apply to both.
pub(crate) trait Contents: Sized {
    /// Decodes the records of a commit. Returns `None` if its checksum is wrong.
    fn read(bytes: &[u8], header: &CommitHeader, nonce: Nonce) -> Option<Self>;
}

impl Contents for Vec<RecordAt> {
    fn read(bytes: &[u8], header: &CommitHeader, nonce: Nonce) -> Option<Self> {
        read_commit(bytes, header, nonce).ok()
    }
}

/// The bytes that the replay needs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Need {
    pub(crate) epoch: u64,
    pub(crate) position: u64,
    pub(crate) length: usize,
}

/// The content of the bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReplayStep<C> {
    /// A valid commit. The positions of its records refer to the given bytes.
    Commit {
        records: C,
        /// See [`CommitHeader::sealed_ms`].
        sealed_ms: u64,
    },
    /// Nothing to apply. Call [`Replay::need`] again.
    Nothing,
    /// A synced commit is damaged, in the file of this epoch at this position.
    Corrupt { epoch: u64, position: u64 },
}

/// How the WAL ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WalEnd {
    /// The place for the next commit.
    pub(crate) place: WalPlace,
    /// The size of an incomplete last commit. 0 if there was none.
    pub(crate) cut_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReplayState {
    /// The next commit header is expected here.
    Header {
        epoch: u64,
        position: u64,
    },
    /// The header of the expected commit was found. Its records must be checked.
    Body {
        position: u64,
        header: CommitHeader,
    },
    /// The search for later commits continues here.
    Search {
        epoch: u64,
        position: u64,
    },
    Ended,
}

/// The replay of a log, from the place in the manifest or the snapshot to its end.
#[derive(Debug)]
pub(crate) struct Replay<C> {
    nonce: Nonce,
    /// The size of each file, by epoch.
    files: BTreeMap<u64, u64>,
    /// The place of the next expected commit.
    next: WalPlace,
    state: ReplayState,
    /// The first place without a valid commit, during the search for later ones.
    bad: Option<(u64, u64)>,
    cut_bytes: u64,
    contents: PhantomData<C>,
}

impl<C: Contents> Replay<C> {
    /// Begins at `floor`. `files` has the sizes of all WAL files, by epoch.
    pub(crate) fn new(nonce: Nonce, files: BTreeMap<u64, u64>, floor: WalPlace) -> Replay<C> {
        let state = ReplayState::Header {
            epoch: floor.epoch,
            position: floor.position,
        };
        Replay {
            nonce,
            files,
            next: floor,
            state,
            bad: None,
            cut_bytes: 0,
            contents: PhantomData,
        }
    }

    /// The bytes to pass to [`Replay::feed`] next. `None` at the end.
    pub(crate) fn need(&mut self) -> Option<Need> {
        loop {
            let (epoch, position) = match self.state {
                ReplayState::Header { epoch, position }
                | ReplayState::Search { epoch, position } => (epoch, position),
                ReplayState::Body { position, header } => {
                    let length = header.length as usize;
                    return Some(Need {
                        epoch: header.file_epoch,
                        position,
                        length,
                    });
                }
                ReplayState::Ended => return None,
            };
            let file_bytes = self.files.get(&epoch).copied().unwrap_or(0);
            let left = file_bytes.saturating_sub(position) / BLOCK_BYTES as u64;
            if left == 0 {
                self.enter_file_after(epoch);
                continue;
            }
            let blocks = match self.state {
                ReplayState::Header { .. } => 1,
                _ => left.min(SEARCH_BYTES / BLOCK_BYTES as u64),
            };
            let length = usize::try_from(blocks).expect("at most SEARCH_BYTES") * BLOCK_BYTES;
            return Some(Need {
                epoch,
                position,
                length,
            });
        }
    }

    /// Checks the bytes that [`Replay::need`] has named.
    ///
    /// # Panics
    /// If the bytes have another length.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> ReplayStep<C> {
        let need = self.need().expect("feeding a replay that asks for nothing");
        assert!(
            bytes.len() == need.length,
            "fed {} bytes of {}",
            bytes.len(),
            need.length
        );
        match self.state {
            ReplayState::Header { epoch, position } => self.feed_header(epoch, position, bytes),
            ReplayState::Body { position, header } => self.feed_body(position, &header, bytes),
            ReplayState::Search { epoch, position } => self.feed_search(epoch, position, bytes),
            ReplayState::Ended => ReplayStep::Nothing,
        }
    }

    /// The end of the log.
    ///
    /// # Panics
    /// If the replay has not reached the end.
    pub(crate) fn end(&self) -> WalEnd {
        assert!(
            self.state == ReplayState::Ended,
            "the replay is not at its end"
        );
        WalEnd {
            place: self.next,
            cut_bytes: self.cut_bytes,
        }
    }

    fn feed_header(&mut self, epoch: u64, position: u64, block: &[u8]) -> ReplayStep<C> {
        let header = CommitHeader::decode(block, self.nonce, epoch, position);
        match header {
            Some(header) if header.commit_id > self.next.commit_id => self.corrupt(epoch, position),
            Some(header) if self.continues(&header) => {
                self.state = ReplayState::Body { position, header };
                ReplayStep::Nothing
            }
            _ => self.search_from(epoch, position, 0),
        }
    }

    /// Whether this is the next commit, and is completely in its file.
    fn continues(&self, header: &CommitHeader) -> bool {
        let file_bytes = self.files.get(&header.file_epoch).copied().unwrap_or(0);
        header.commit_id == self.next.commit_id
            && header.first_sequence == self.next.sequence
            && header.position + u64::from(header.length) <= file_bytes
    }

    fn feed_body(&mut self, position: u64, header: &CommitHeader, bytes: &[u8]) -> ReplayStep<C> {
        let epoch = header.file_epoch;
        match C::read(bytes, header, self.nonce) {
            Some(records) => {
                self.next = WalPlace {
                    epoch,
                    position: position + u64::from(header.length),
                    commit_id: header.commit_id + 1,
                    sequence: header.first_sequence + u64::from(header.record_count),
                };
                self.bad = None;
                self.cut_bytes = 0;
                self.state = ReplayState::Header {
                    epoch,
                    position: self.next.position,
                };
                ReplayStep::Commit {
                    records,
                    sealed_ms: header.sealed_ms,
                }
            }
            None => self.search_from(epoch, position, u64::from(header.length)),
        }
    }

    /// Begins the search for later commits, because there is no valid commit at `position`.
    fn search_from(&mut self, epoch: u64, position: u64, torn_bytes: u64) -> ReplayStep<C> {
        self.bad.get_or_insert((epoch, position));
        self.cut_bytes += torn_bytes;
        self.state = ReplayState::Search {
            epoch,
            position: position + BLOCK_BYTES as u64,
        };
        ReplayStep::Nothing
    }

    fn feed_search(&mut self, epoch: u64, position: u64, bytes: &[u8]) -> ReplayStep<C> {
        let mut at = position;
        for block in bytes.chunks(BLOCK_BYTES) {
            let header = CommitHeader::decode(block, self.nonce, epoch, at);
            if header.is_some_and(|header| header.commit_id > self.next.commit_id) {
                return self.corrupt(epoch, at);
            }
            at += block.len() as u64;
        }
        self.state = ReplayState::Search {
            epoch,
            position: at,
        };
        ReplayStep::Nothing
    }

    fn corrupt(&mut self, epoch: u64, position: u64) -> ReplayStep<C> {
        let (epoch, position) = self.bad.unwrap_or((epoch, position));
        self.state = ReplayState::Ended;
        if planted::on("cut-corrupt-middle") {
            return ReplayStep::Nothing;
        }
        ReplayStep::Corrupt { epoch, position }
    }

    /// Continues with the next file. It may begin with the expected commit, because that did not
    /// fit into this file, or because it replaced an incomplete commit at the end of this file.
    fn enter_file_after(&mut self, epoch: u64) {
        let next = self
            .files
            .range((Excluded(epoch), Unbounded))
            .next()
            .map(|(epoch, _)| *epoch);
        self.state = match next {
            Some(epoch) => ReplayState::Header {
                epoch,
                position: FIRST_COMMIT_POSITION,
            },
            None => ReplayState::Ended,
        };
    }
}
