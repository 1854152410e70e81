//! Creating, opening and reading a journal.

use std::collections::BTreeMap;
use std::path::Path;

use streambus_shards::{Buf, DiskError, File, OpenOptions, disk, rng_u64};

use super::entries::{Entries, EntryId, HardState};
use super::record::{Record, Records, StagedRecords};
use super::reserve::Reserve;
use super::snapshot::{self, Head, JournalSnapshot, SNAPSHOT};
use super::{Journal, JournalConfig, files_of};
use crate::error::StorageError;
use crate::names::{self, FileKind};
use crate::wal::record::{BLOCK_BYTES, FileHeader, FileHeaderRead, Nonce, WAL_VERSION};
use crate::wal::replay::{Need, Replay, ReplayStep, WalEnd};
use crate::wal::{WalPlace, missing_file};

/// How much is read at a time during replay.
const WINDOW_BYTES: usize = 1 << 20;

/// The content of a journal when it was opened.
#[derive(Debug)]
pub struct RecoveredJournal {
    /// The label given to [`Journal::create`].
    pub label: Vec<u8>,
    /// The last entry that the snapshot includes.
    pub at: EntryId,
    /// The pieces of the snapshot, as given to [`Journal::install`].
    pub state: Vec<Buf>,
    /// The latest hard state.
    pub hard_state: HardState,
    /// The entries after the snapshot.
    pub entries: Vec<super::Entry>,
    /// The size of an incomplete last commit. It was never acknowledged, and is ignored.
    pub cut_bytes: u64,
}

/// The content of a journal's directory.
struct JournalFiles {
    snapshot: JournalSnapshot,
    /// Where the log ends.
    end: WalEnd,
    /// The position and the bytes of the last commit.
    last_commit: Option<(Need, Buf)>,
    /// The length of each log file, by epoch.
    lengths: BTreeMap<u64, u64>,
}

impl JournalFiles {
    fn recovered(&self) -> RecoveredJournal {
        let JournalSnapshot {
            head,
            state,
            entries,
            ..
        } = &self.snapshot;
        RecoveredJournal {
            label: head.label.clone(),
            at: head.at,
            state: state.clone(),
            hard_state: entries.hard_state(),
            entries: entries
                .range(head.at.index + 1..u64::MAX)
                .cloned()
                .collect(),
            cut_bytes: self.end.cut_bytes,
        }
    }
}

impl Journal {
    /// Whether `dir` contains a journal.
    pub fn is_in(dir: &Path) -> bool {
        disk::exists(&dir.join(SNAPSHOT))
    }

    /// Creates a journal in `dir`, with a snapshot up to the entry `at`. Each opening returns
    /// `label`, which says whose journal it is. Files of an interrupted attempt are replaced.
    ///
    /// # Errors
    /// If the disk fails. `dir` contains no journal then.
    pub async fn create(
        dir: &Path,
        label: &[u8],
        config: JournalConfig,
        at: EntryId,
        state: impl Iterator<Item = Vec<u8>>,
    ) -> Result<(), StorageError> {
        let made = disk::make_dir_all(dir).await;
        made.map_err(|source| StorageError::disk(dir, source))?;
        let nonce = Nonce(rng_u64());
        let place = WalPlace::START;
        files_of(dir, nonce, config).create(place.epoch).await?;
        let head = Head {
            floor: place,
            at,
            hard_state: HardState {
                commit: at.index,
                ..HardState::default()
            },
            label: label.to_vec(),
        };
        snapshot::replace(dir, nonce, &head, state, &Entries::after(at)).await?;
        Ok(())
    }

    /// Opens the journal in `dir`. Nobody else may have it open, but others may call
    /// [`Journal::read`] at the same time.
    ///
    /// # Errors
    /// If the journal is damaged or cannot be read. Nothing is changed then.
    pub async fn open(
        dir: &Path,
        config: JournalConfig,
    ) -> Result<(Journal, RecoveredJournal), StorageError> {
        let found = find(dir).await?;
        let recovered = found.recovered();
        let JournalFiles {
            snapshot,
            end,
            last_commit,
            lengths,
        } = found;
        let files = files_of(dir, snapshot.nonce, config);
        let epoch = end.place.epoch;
        let path = files.path(epoch);
        let failed = |source| StorageError::disk(&path, source);
        let file = files.open(epoch).await?;
        if let Some((need, bytes)) = last_commit {
            // The last process may have stopped because the sync of this commit failed. Then the
            // commit may be readable without being durable, so it is written again.
            let last = files.open(need.epoch).await?;
            last.write_at(need.position, &bytes).await.map_err(failed)?;
            last.datasync().await.map_err(failed)?;
        }
        disk::sync_dir(dir).await.map_err(failed)?;
        // The snapshot replaces older files. A newer one belongs to a snapshot that was never
        // finished.
        for stale in lengths.keys().filter(|other| **other != epoch) {
            snapshot::remove_if_there(&files.path(*stale)).await?;
        }
        let mut journal = Journal {
            dir: dir.to_owned(),
            label: snapshot.head.label,
            config,
            nonce: snapshot.nonce,
            run: u32::try_from(rng_u64() >> 32).expect("32 bits are left"),
            file,
            file_bytes: lengths.get(&epoch).copied().unwrap_or(0),
            place: end.place,
            staged: StagedRecords::default(),
            entries: snapshot.entries,
            snapshot_bytes: snapshot.file_bytes as u64,
            reserve: Reserve::in_dir(dir),
        };
        journal.reserve.keep(journal.reserve_bytes()).await?;
        Ok((journal, recovered))
    }

    /// Reads the journal in `dir` without changing it.
    ///
    /// # Errors
    /// If the journal is damaged or cannot be read.
    pub async fn read(dir: &Path) -> Result<RecoveredJournal, StorageError> {
        Ok(find(dir).await?.recovered())
    }
}

async fn find(dir: &Path) -> Result<JournalFiles, StorageError> {
    let mut snapshot = snapshot::read(dir).await?;
    let floor = snapshot.head.floor;
    let lengths = lengths(dir).await?;
    if let Some(epoch) = missing_file(&lengths, floor.epoch, true) {
        let path = dir.join(names::wal(epoch));
        return Err(StorageError::corrupt(&path, 0, "the log file is missing"));
    }
    let files = lengths.range(floor.epoch..);
    let files = files.map(|(epoch, length)| (*epoch, *length)).collect();
    let mut replay = Replay::<Records>::new(snapshot.nonce, files, floor);
    let mut window = JournalWindow::default();
    let mut last_commit = None;
    while let Some(need) = replay.need() {
        let path = dir.join(names::wal(need.epoch));
        let bytes = window.read(&path, need, snapshot.nonce).await?;
        match replay.feed(&bytes) {
            ReplayStep::Nothing => {}
            ReplayStep::Commit {
                records: Records(records),
                ..
            } => {
                for record in records {
                    take(&mut snapshot.entries, record)
                        .map_err(|what| StorageError::corrupt(&path, need.position, what))?;
                }
                last_commit = Some((need, bytes));
            }
            ReplayStep::Corrupt { epoch, position } => {
                let path = dir.join(names::wal(epoch));
                let what = "a synced commit does not match its checksum, but a later one does";
                return Err(StorageError::corrupt(&path, position, what));
            }
        }
    }
    Ok(JournalFiles {
        snapshot,
        end: replay.end(),
        last_commit,
        lengths,
    })
}

fn take(entries: &mut Entries, record: Record) -> Result<(), &'static str> {
    match record {
        Record::Entry(entry) => entries.append(entry),
        Record::HardState(state) => entries.set_hard_state(state),
    }
}

/// The lengths of the log files by epoch, in whole blocks.
async fn lengths(dir: &Path) -> Result<BTreeMap<u64, u64>, StorageError> {
    let names = disk::list(dir).map_err(|source| StorageError::disk(dir, source))?;
    let mut lengths = BTreeMap::new();
    for name in names {
        if let FileKind::Wal { epoch } = FileKind::of(&name) {
            let path = dir.join(&name);
            let file = File::open(&path, OpenOptions::default()).await;
            let length = file.and_then(|file| file.len());
            let length = length.map_err(|source| StorageError::disk(&path, source))?;
            lengths.insert(epoch, length - length % BLOCK_BYTES as u64);
        }
    }
    Ok(lengths)
}

/// The part of a log file that was read last. It bypasses the page cache, which can hold bytes that
/// a failed sync did not write.
#[derive(Default)]
struct JournalWindow {
    file: Option<(u64, File)>,
    /// The position and the bytes of this part.
    piece: Option<(u64, Buf)>,
}

impl JournalWindow {
    async fn read(&mut self, path: &Path, need: Need, nonce: Nonce) -> Result<Buf, StorageError> {
        let failed = |source: DiskError| StorageError::disk(path, source);
        if self
            .file
            .as_ref()
            .is_none_or(|(epoch, _)| *epoch != need.epoch)
        {
            let options = OpenOptions {
                direct: true,
                ..OpenOptions::default()
            };
            let file = File::open(path, options).await.map_err(failed)?;
            let front = file.read_at(0, BLOCK_BYTES).await.map_err(failed)?;
            check_header(path, &front, need.epoch, nonce)?;
            self.file = Some((need.epoch, file));
            self.piece = None;
        }
        if let Some((begin, bytes)) = &self.piece
            && let Some(from) = need.position.checked_sub(*begin)
            && let Ok(from) = usize::try_from(from)
            && from + need.length <= bytes.len()
        {
            return Ok(bytes.slice(from..from + need.length));
        }
        let (_, file) = self.file.as_ref().expect("it was just opened");
        let wanted = need.length.max(WINDOW_BYTES);
        let (bytes, read) = file
            .read_up_to(need.position, wanted)
            .await
            .map_err(failed)?;
        if read < need.length {
            return Err(StorageError::corrupt(
                path,
                need.position,
                "it is cut short",
            ));
        }
        self.piece = Some((need.position, bytes.slice(0..read)));
        Ok(bytes.slice(0..need.length))
    }
}

fn check_header(path: &Path, front: &[u8], epoch: u64, nonce: Nonce) -> Result<(), StorageError> {
    match FileHeader::decode(front, nonce) {
        FileHeaderRead::Valid(header) if header.epoch == epoch => Ok(()),
        FileHeaderRead::OtherVersion(found) => Err(StorageError::OtherVersion {
            file: path.to_owned(),
            found,
            supported: WAL_VERSION,
        }),
        FileHeaderRead::Valid(_) | FileHeaderRead::Invalid => {
            let what = "its header is not that of this journal's file";
            Err(StorageError::corrupt(path, 0, what))
        }
    }
}
