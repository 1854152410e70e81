//! The WAL files that a start finds. Opens and reads them, and decides which to keep.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;

use streambus_shards::{Buf, DiskError, File, disk};

use crate::error::StorageError;
use crate::manifest::Manifest;
use crate::wal::files::WalFiles;
use crate::wal::record::{
    BLOCK_BYTES, FIRST_COMMIT_POSITION, FileHeader, FileHeaderRead, Nonce, WAL_VERSION,
};
use crate::wal::replay::Need;
use crate::wal::ring::RingFile;
use crate::wal::{WalPlace, missing_file};

/// The bytes of one read of the WAL. With the default settings this is larger than any commit, so
/// that a commit is not read twice.
const WINDOW_BYTES: u64 = 8 << 20;

/// The WAL files of a lane that is being opened.
pub(super) struct FoundWal {
    names: WalFiles,
    /// By epoch.
    files: BTreeMap<u64, FoundWalFile>,
    window: Window,
}

struct FoundWalFile {
    file: Rc<File>,
    bytes: u64,
}

/// The last commit of the WAL, and its place.
pub(super) struct LastCommit {
    pub(super) need: Need,
    pub(super) bytes: Buf,
}

impl FoundWal {
    /// Opens the files of these epochs. Fails if one has another version or is missing.
    pub(super) async fn open(
        names: WalFiles,
        epochs: &[u64],
        manifest: &Manifest,
    ) -> Result<FoundWal, StorageError> {
        let mut files = BTreeMap::new();
        for epoch in epochs {
            let path = names.path(*epoch);
            let failed = |source| StorageError::disk(&path, source);
            let file = Rc::new(names.open(*epoch).await?);
            let bytes = file.len().map_err(failed)?;
            if bytes >= BLOCK_BYTES as u64 {
                let block = file.read_at(0, BLOCK_BYTES).await.map_err(failed)?;
                let header = FileHeader::decode(&block, Nonce(manifest.nonce));
                if let FileHeaderRead::OtherVersion(found) = header {
                    return Err(StorageError::OtherVersion {
                        file: path,
                        found,
                        supported: WAL_VERSION,
                    });
                }
            }
            files.insert(*epoch, FoundWalFile { file, bytes });
        }
        // The first manifest is written before the first WAL file, the second after it.
        let begun = manifest.generation > 1;
        if let Some(epoch) = missing_file(&files, manifest.floor.epoch, begun) {
            let path = names.path(epoch);
            return Err(StorageError::corrupt(&path, 0, "the WAL file is missing"));
        }
        Ok(FoundWal {
            names,
            files,
            window: Window::default(),
        })
    }

    /// The sizes of the files from `epoch` on.
    pub(super) fn lengths_from(&self, epoch: u64) -> BTreeMap<u64, u64> {
        let files = self.files.range(epoch..);
        files.map(|(epoch, found)| (*epoch, found.bytes)).collect()
    }

    /// Returns the bytes of `need`, and how many bytes were read from the disk.
    pub(super) async fn read(&mut self, need: Need) -> Result<(Buf, usize), StorageError> {
        let found = self.files.get(&need.epoch);
        let found = found.expect("the replay asks for files that there are");
        let read = self.window.read(&found.file, need, found.bytes).await;
        read.map_err(|source| StorageError::disk(&self.names.path(need.epoch), source))
    }

    pub(super) fn corrupt(&self, epoch: u64, position: u64, what: &'static str) -> StorageError {
        StorageError::corrupt(&self.names.path(epoch), position, what)
    }

    /// Writes and syncs the last commit again. The previous process may have ended because its sync
    /// failed. Then the page cache may have data that is not on the disk, and a new sync would not
    /// write it. Earlier commits are durable, because a commit is only written after the one before
    /// was synced.
    pub(super) async fn write_again(&self, last: &LastCommit) -> Result<(), StorageError> {
        let LastCommit { need, bytes } = last;
        let found = self.files.get(&need.epoch);
        let file = &found.expect("it was just read from there").file;
        let written = async {
            file.write_at(need.position, bytes).await?;
            file.datasync().await
        };
        let failed = |source| StorageError::disk(&self.names.path(need.epoch), source);
        written.await.map_err(failed)
    }

    /// Prepares the files to continue the log at `place`, where it ended. Deletes those that are
    /// neither needed nor of the right size. Returns the files, and the place for the next commit:
    /// the beginning of another file, if the last one does not have the right size.
    pub(super) async fn resume(
        self,
        floor: u64,
        mut place: WalPlace,
    ) -> Result<(BTreeMap<u64, RingFile>, WalPlace), StorageError> {
        let FoundWal { names, files, .. } = self;
        let right = |found: &FoundWalFile| found.bytes == names.file_bytes();
        // A file has another size after a change of the settings, or a crash during its adoption.
        // It is read but not written.
        if files.get(&place.epoch).is_some_and(|found| !right(found)) {
            place.epoch += 1;
            place.position = FIRST_COMMIT_POSITION;
        }
        let mut kept = BTreeMap::new();
        let ready = |is_right: bool, file| RingFile {
            file,
            is_written: is_right,
            erasures: is_right.then_some(0),
        };
        for (epoch, found) in files {
            if right(&found) || (floor..place.epoch).contains(&epoch) {
                kept.insert(epoch, ready(right(&found), found.file));
                continue;
            }
            // The file is not needed: it is before the floor, or has no commits.
            drop(found);
            let path = names.path(epoch);
            let failed = |source| StorageError::disk(&path, source);
            disk::remove_file(&path).await.map_err(failed)?;
        }
        for (epoch, RingFile { file, .. }) in kept.range(place.epoch..) {
            // A crash may have prevented the new header of a renamed file, so write it again. Do
            // not change the header of a file with commits.
            if *epoch > place.epoch || place.position == FIRST_COMMIT_POSITION {
                names.stamp(file, *epoch).await?;
            }
        }
        if let Entry::Vacant(missing) = kept.entry(place.epoch) {
            missing.insert(ready(true, names.create(place.epoch).await?));
        }
        Ok((kept, place))
    }
}

/// A part of a WAL file that is in memory.
#[derive(Default)]
struct Window {
    epoch: u64,
    position: u64,
    bytes: Option<Buf>,
}

impl Window {
    /// Returns the bytes of `need`, and how many bytes were read from the disk.
    async fn read(
        &mut self,
        file: &File,
        need: Need,
        file_bytes: u64,
    ) -> Result<(Buf, usize), DiskError> {
        if let Some(bytes) = self.inside(need) {
            return Ok((bytes, 0));
        }
        let left = (file_bytes - need.position) / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
        let length = WINDOW_BYTES.max(need.length as u64).min(left);
        let length = usize::try_from(length).expect("windows fit memory");
        assert!(
            length >= need.length,
            "the replay asks for what the file has"
        );
        let read = file.read_at(need.position, length).await?;
        let fresh = read.len();
        let bytes = read.slice(0..need.length);
        *self = Window {
            epoch: need.epoch,
            position: need.position,
            bytes: Some(read),
        };
        Ok((bytes, fresh))
    }

    fn inside(&self, need: Need) -> Option<Buf> {
        let bytes = self.bytes.as_ref().filter(|_| self.epoch == need.epoch)?;
        let start = usize::try_from(need.position.checked_sub(self.position)?).ok()?;
        let end = start
            .checked_add(need.length)
            .filter(|end| *end <= bytes.len())?;
        Some(bytes.slice(start..end))
    }
}
