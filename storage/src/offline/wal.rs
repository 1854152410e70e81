//! Reads the WAL like a start does. After damage it continues, to find the records that a repair
//! would drop.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::PathBuf;

use streambus_proto::ids::Offset;
use streambus_proto::records::BatchHeader;
use streambus_shards::{Buf, File, OpenOptions, yield_if_needed};

use super::behind::LaterCommits;
use super::files::{FileRole, FoundFile};
use super::holes::{self, WalFirsts};
use super::reading;
use super::{Examination, Finding, LanePart, Remedy};
use crate::error::StorageError;
use crate::manifest::Manifest;
use crate::names;
use crate::salvage::{UnreadableRange, read_around, twice};
use crate::wal::record::{
    BLOCK_BYTES, CommitHeader, FIRST_COMMIT_POSITION, FileHeader, FileHeaderRead, Nonce, RecordAt,
    RecordHeader, RecordKind, WAL_VERSION, read_commit,
};
use crate::wal::replay::{Need, Replay, ReplayStep};
use crate::wal::{WalPlace, missing_file};

/// The bytes of one read during the search for commits after damage.
const SEARCH_BYTES: u64 = 1 << 20;

/// The lane's WAL files from the manifest's floor on.
struct WalLog {
    nonce: Nonce,
    files: BTreeMap<u64, WalFile>,
    /// The blocks that the disk can't read, by epoch. They are replaced with zeros, so they look
    /// like damaged commits.
    unreadable: RefCell<BTreeMap<u64, UnreadableRange>>,
}

struct WalFile {
    path: PathBuf,
    file: File,
    bytes: u64,
}

pub(super) async fn examine(
    examined: &mut Examination,
    manifest: &Manifest,
    found: &[FoundFile],
    see: &mut dyn FnMut(LanePart),
) -> WalFirsts {
    let mut firsts = WalFirsts::new();
    let read = async {
        let log = WalLog::open(manifest, found).await?;
        log.examine(examined, manifest, &mut firsts, see).await
    };
    if let Err(error) = read.await {
        let finding = reading::finding(&examined.dir, error, Remedy::Unread);
        examined.findings.push(finding);
    }
    firsts
}

fn tell(need: Need, bytes: &Buf, records: &[RecordAt], see: &mut dyn FnMut(LanePart)) {
    see(LanePart::Read {
        bytes: bytes.len() as u64,
    });
    see(LanePart::Commit {
        id: records.first().map_or(0, |record| record.header.commit_id),
        epoch: need.epoch,
        position: need.position,
        bytes: bytes.len() as u64,
        records: u32::try_from(records.len()).unwrap_or(u32::MAX),
    });
    for record in records {
        let kind = match record.header.kind {
            RecordKind::Batch | RecordKind::ReplicaBatch => "batch",
            RecordKind::LogStart => "log start",
            RecordKind::DropPartition => "drop",
            RecordKind::Truncate => "truncate",
            RecordKind::Reset => "reset",
        };
        see(LanePart::Record {
            sequence: record.header.sequence,
            kind,
            key: record.header.key,
            offsets: offsets(bytes, record),
            bytes: u64::from(record.header.payload_bytes),
        });
    }
}

fn note_commit(
    examined: &mut Examination,
    firsts: &mut WalFirsts,
    bytes: &[u8],
    records: &[RecordAt],
) {
    examined.totals.commits += 1;
    examined.totals.records += records.len() as u64;

    for record in records {
        let offsets = offsets(bytes, record);
        let RecordHeader {
            key,
            kind,
            sequence,
            ..
        } = record.header;
        holes::note(firsts, key, kind, offsets.map(|(start, _)| start));
        examined.logs.note(sequence, key, kind, offsets);
        if kind.is_batch() {
            let batch = bytes.get(record.payload.clone()).unwrap_or_default();
            examined.logs.note_batch(key, batch);
        }
    }
}

fn offsets(bytes: &[u8], record: &RecordAt) -> Option<(Offset, Offset)> {
    let payload = bytes.get(record.payload.clone())?;
    match record.header.kind {
        RecordKind::Batch | RecordKind::ReplicaBatch => {
            let info = BatchHeader::read(payload)?;
            Some((info.base_offset, info.next_offset()))
        }
        RecordKind::LogStart | RecordKind::Truncate | RecordKind::Reset => {
            let start = Offset(i64::from_le_bytes(*payload.first_chunk()?));
            Some((start, start))
        }
        RecordKind::DropPartition => None,
    }
}

/// The ends of the commits in the WAL files.
struct Ends {
    /// The last file with a commit, or the first file of the WAL.
    last_epoch: u64,
    /// The position after the last commit, for each file with a commit.
    by_epoch: BTreeMap<u64, u64>,
}

impl WalLog {
    /// Opens the files and checks their versions.
    async fn open(manifest: &Manifest, found: &[FoundFile]) -> Result<WalLog, StorageError> {
        let mut log = WalLog {
            nonce: Nonce(manifest.nonce),
            files: BTreeMap::new(),
            unreadable: RefCell::default(),
        };
        for one in found {
            let FileRole::Wal { epoch } = one.kind else {
                continue;
            };
            if epoch < manifest.floor.epoch {
                continue;
            }
            let path = one.path.clone();
            let failed = |source| StorageError::disk(&path, source);
            let opened = twice(|| File::open(&path, OpenOptions::default())).await;
            let file = opened.map_err(failed)?;
            let bytes = file.len().map_err(failed)?;
            log.files.insert(epoch, WalFile { path, file, bytes });
            if bytes >= BLOCK_BYTES as u64 {
                let block = log.read_at(epoch, 0, BLOCK_BYTES).await?;
                if let FileHeaderRead::OtherVersion(found) = FileHeader::decode(&block, log.nonce) {
                    return Err(StorageError::OtherVersion {
                        file: one.path.clone(),
                        found,
                        supported: WAL_VERSION,
                    });
                }
            }
        }
        Ok(log)
    }

    /// Reads the WAL from the manifest's floor to its end.
    async fn examine(
        &self,
        examined: &mut Examination,
        manifest: &Manifest,
        firsts: &mut WalFirsts,
        see: &mut dyn FnMut(LanePart),
    ) -> Result<(), StorageError> {
        let floor = manifest.floor;
        let missing = missing_file(&self.files, floor.epoch, manifest.generation > 1);
        let there = self.files.range(..missing.unwrap_or(u64::MAX));
        let lengths = there.map(|(epoch, file)| (*epoch, file.bytes));
        let mut replay = Replay::<Vec<RecordAt>>::new(self.nonce, lengths.collect(), floor);
        let mut ends = Ends {
            last_epoch: floor.epoch,
            by_epoch: BTreeMap::from([(floor.epoch, floor.position)]),
        };
        while let Some(need) = replay.need() {
            let bytes = self.read(need).await?;
            match replay.feed(&bytes) {
                ReplayStep::Nothing => {}
                ReplayStep::Commit { records, .. } => {
                    ends.last_epoch = need.epoch;
                    let end = need.position + bytes.len() as u64;
                    ends.by_epoch.insert(need.epoch, end);
                    if !records.is_empty() {
                        tell(need, &bytes, &records, see);
                        note_commit(examined, firsts, &bytes, &records);
                    }
                }
                ReplayStep::Corrupt { epoch, position } => {
                    let what = "a synced commit does not match its checksum, but a later one does";
                    let place = WalPlace {
                        epoch,
                        position,
                        ..replay.end().place
                    };
                    self.tell_cut(examined, place, what).await?;
                    self.tell_unreadable(examined, &ends, epoch);
                    return Ok(());
                }
            }
            yield_if_needed().await;
        }
        let Some(epoch) = missing else {
            examined.totals.torn_bytes = replay.end().cut_bytes;
            self.tell_unreadable(examined, &ends, u64::MAX);
            return Ok(());
        };
        let is_floor = epoch == floor.epoch;
        let begin = if is_floor {
            floor.position
        } else {
            FIRST_COMMIT_POSITION
        };
        let place = WalPlace {
            epoch,
            position: begin,
            ..replay.end().place
        };
        let what = "the WAL file is missing";
        self.tell_cut(examined, place, what).await?;
        self.tell_unreadable(examined, &ends, epoch);
        Ok(())
    }

    /// Adds the finding that the WAL must be cut at `place`.
    async fn tell_cut(
        &self,
        examined: &mut Examination,
        place: WalPlace,
        what: &str,
    ) -> Result<(), StorageError> {
        let mut behind = self.behind(place).await?;
        behind.leave_out_later(&examined.logs);
        for (key, kind, offset) in behind.removals() {
            // The repair writes these records to the WAL.
            let offsets = offset.map(|offset| (offset, offset));
            examined.logs.note(place.sequence, key, kind, offsets);
        }
        let WalPlace {
            epoch, position, ..
        } = place;
        let mut what = what.to_owned();
        if let Some(unreadable) = self.unreadable.borrow().get(&epoch) {
            let said = reading::unreadable(&unreadable.error);
            what = format!("{what}; byte {}: {said}", unreadable.first);
        }
        let mut lost = behind.lost();
        for range in &mut lost {
            // The damaged commit has the offsets between the cut and the later commits.
            range.start = range.start.min(examined.logs.end(range.key));
        }
        examined.findings.push(Finding {
            file: examined.dir.join(names::wal(epoch)),
            position,
            what,
            remedy: Remedy::CutWal { epoch, position },
            lost,
        });
        examined.cut = Some((place, behind));
        Ok(())
    }

    /// Adds findings for files with unreadable blocks, up to the file of `end_epoch`, where the WAL
    /// is cut. These blocks are after the last valid commit of their file.
    fn tell_unreadable(&self, examined: &mut Examination, ends: &Ends, end_epoch: u64) {
        for (epoch, unreadable) in self.unreadable.borrow().range(..end_epoch) {
            let end = ends.by_epoch.get(epoch).copied();
            let position = end.unwrap_or(FIRST_COMMIT_POSITION);
            let said = reading::unreadable(&unreadable.error);
            // The ids of commits have no gaps. So if a later file has the next commit, none is
            // missing here.
            let is_passed = *epoch < ends.last_epoch || unreadable.last < position;
            let meaning = if is_passed {
                "no commit is missing there"
            } else {
                "an acknowledged commit may be lost there"
            };
            examined.findings.push(Finding {
                file: examined.dir.join(names::wal(*epoch)),
                position: unreadable.first,
                what: format!("{said}; {meaning}"),
                remedy: Remedy::BlankWal {
                    epoch: *epoch,
                    position,
                },
                lost: Vec::new(),
            });
        }
    }

    async fn read(&self, need: Need) -> Result<Buf, StorageError> {
        self.read_at(need.epoch, need.position, need.length).await
    }

    async fn read_at(&self, epoch: u64, position: u64, length: usize) -> Result<Buf, StorageError> {
        let file = self
            .files
            .get(&epoch)
            .expect("the replay only needs existing files");
        let read = read_around(&file.file, position, length).await;
        let (bytes, unreadable) = read.map_err(|source| StorageError::disk(&file.path, source))?;
        if let Some(unreadable) = unreadable {
            match self.unreadable.borrow_mut().entry(epoch) {
                Entry::Vacant(none) => drop(none.insert(unreadable)),
                Entry::Occupied(mut known) => known.get_mut().extend(unreadable),
            }
        }
        Ok(bytes)
    }

    /// The valid commits after this place.
    async fn behind(&self, place: WalPlace) -> Result<LaterCommits, StorageError> {
        let mut behind = LaterCommits::default();
        for (file_epoch, file) in self.files.range(place.epoch..) {
            let mut at = if *file_epoch == place.epoch {
                place.position
            } else {
                FIRST_COMMIT_POSITION
            };
            while file.bytes.saturating_sub(at) >= BLOCK_BYTES as u64 {
                let blocks = (file.bytes - at).min(SEARCH_BYTES) / BLOCK_BYTES as u64;
                let length = usize::try_from(blocks).expect("a search") * BLOCK_BYTES;
                let need = Need {
                    epoch: *file_epoch,
                    position: at,
                    length,
                };
                let window = self.read(need).await?;
                at = self
                    .search(file, *file_epoch, at, &window, place.commit_id, &mut behind)
                    .await?;
                yield_if_needed().await;
            }
        }
        Ok(behind)
    }

    /// Adds the commits that begin in `window`. Returns the position to continue
    /// from.
    async fn search(
        &self,
        file: &WalFile,
        epoch: u64,
        from: u64,
        window: &Buf,
        commit_id: u64,
        behind: &mut LaterCommits,
    ) -> Result<u64, StorageError> {
        let end = from + window.len() as u64;
        let mut at = from;
        while at < end {
            let start = usize::try_from(at - from).expect("within the window");
            let block = window.get(start..).unwrap_or_default();
            let header = CommitHeader::decode(block, self.nonce, epoch, at)
                .filter(|header| header.commit_id >= commit_id)
                .filter(|header| at + u64::from(header.length) <= file.bytes);
            let Some(header) = header else {
                at += BLOCK_BYTES as u64;
                continue;
            };
            let need = Need {
                epoch,
                position: at,
                length: header.length as usize,
            };
            let commit = self.read(need).await?;
            behind.note_commit(&header);
            for record in read_commit(&commit, &header, self.nonce).unwrap_or_default() {
                let RecordHeader { key, kind, .. } = record.header;
                behind.note(key, kind, offsets(&commit, &record));
            }
            at += u64::from(header.length);
        }
        Ok(at)
    }
}
