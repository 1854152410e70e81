//! The files of the WAL. For small commits, a new file is filled with zeros first.
//!
//! A file that is no longer needed is renamed and reused with a new epoch. Its space is already
//! allocated and written, so a commit changes no metadata of the file system. This makes a sync 46
//! % faster than appending to a file. The old records in the file are ignored, because their
//! checksums include the old epoch.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use streambus_planted as planted;
use streambus_shards::{BufMut, DiskError, File, OpenOptions, disk, yield_if_needed};

use super::record::{BLOCK_BYTES, FileHeader, Nonce};
use crate::config::{LaneConfig, SyncMode};
use crate::error::StorageError;
use crate::names;

/// The size of a write of zeros to a new file. A commit may have to wait for one of these.
const ZEROS_BYTES: usize = 256 << 10;

/// Creates and opens the WAL files of a lane.
#[derive(Debug, Clone)]
pub(crate) struct WalFiles {
    dir: PathBuf,
    nonce: Nonce,
    file_bytes: u64,
    sync: SyncMode,
}

impl WalFiles {
    pub(crate) fn new(dir: &Path, nonce: Nonce, config: &LaneConfig) -> WalFiles {
        WalFiles {
            dir: dir.to_owned(),
            nonce,
            file_bytes: config.wal_file_bytes,
            sync: config.sync,
        }
    }

    /// The size of a new file.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub(crate) fn path(&self, epoch: u64) -> PathBuf {
        self.dir.join(names::wal(epoch))
    }

    fn options(&self) -> OpenOptions {
        let mut dsync = self.sync == SyncMode::Dsync;
        if planted::on("acknowledge-before-sync") {
            dsync = false;
        }
        OpenOptions {
            write: true,
            direct: true,
            dsync,
            ..OpenOptions::default()
        }
    }

    /// Opens the existing file of `epoch`.
    pub(crate) async fn open(&self, epoch: u64) -> Result<File, StorageError> {
        let path = self.path(epoch);
        let opened = File::open(&path, self.options()).await;
        opened.map_err(|source| StorageError::disk(&path, source))
    }

    /// Creates a new file. Writes and syncs all blocks before the file gets its name.
    pub(crate) async fn create(&self, epoch: u64) -> Result<Rc<File>, StorageError> {
        self.begin(epoch, async |_| true).await?;
        self.finish(epoch).await
    }

    /// Creates and syncs a file under a temporary name. Writes zeros for as long as `wants_zeros`
    /// agrees to more bytes. Returns whether all blocks were written.
    pub(crate) async fn begin(
        &self,
        epoch: u64,
        wants_zeros: impl AsyncFn(usize) -> bool,
    ) -> Result<bool, StorageError> {
        let unfinished = self.dir.join(names::wal_new(epoch));
        let failed = |source| StorageError::disk(&unfinished, source);
        // Without O_DSYNC, because one sync at the end is cheaper than one for each write.
        let options = OpenOptions {
            create: true,
            dsync: false,
            ..self.options()
        };
        let file = File::open(&unfinished, options).await.map_err(failed)?;
        file.allocate(self.file_bytes).await.map_err(failed)?;
        let mut zeros = BufMut::with_capacity(ZEROS_BYTES);
        zeros.put_zeros(ZEROS_BYTES);
        let zeros = zeros.freeze();
        let mut position = 0;
        while position < self.file_bytes && wants_zeros(ZEROS_BYTES).await {
            let left = self.file_bytes - position;
            let take = usize::try_from(left).map_or(ZEROS_BYTES, |left| left.min(ZEROS_BYTES));
            file.write_at(position, &zeros.slice(0..take))
                .await
                .map_err(failed)?;
            position += take as u64;
            yield_if_needed().await;
        }
        self.write_header(&file, epoch).await.map_err(failed)?;
        file.datasync().await.map_err(failed)?;
        Ok(position == self.file_bytes)
    }

    /// Gives that file its name, and opens it.
    pub(crate) async fn finish(&self, epoch: u64) -> Result<Rc<File>, StorageError> {
        let unfinished = self.dir.join(names::wal_new(epoch));
        let path = self.path(epoch);
        let failed = |source| StorageError::disk(&path, source);
        disk::rename(&unfinished, &path).await.map_err(failed)?;
        self.sync_names().await?;
        Ok(Rc::new(self.open(epoch).await?))
    }

    /// Makes the names of the files durable.
    async fn sync_names(&self) -> Result<(), StorageError> {
        if planted::on("no-directory-sync") {
            return Ok(());
        }
        let synced = disk::sync_dir(&self.dir).await;
        synced.map_err(|source| StorageError::disk(&self.dir, source))
    }

    /// Deletes a file that [`WalFiles::create`] could not complete.
    pub(crate) async fn abandon(&self, epoch: u64) {
        let path = self.dir.join(names::wal_new(epoch));
        if let Err(error) = disk::remove_file(&path).await {
            tracing::debug!(file = %path.display(), %error, "could not delete an incomplete WAL file");
        }
    }

    /// Reuses the file of `old_epoch` for `epoch`.
    pub(crate) async fn recycle(
        &self,
        old_epoch: u64,
        epoch: u64,
        file: &File,
    ) -> Result<(), StorageError> {
        assert!(old_epoch < epoch, "recycling a file into the past");
        let path = self.path(epoch);
        let failed = |source| StorageError::disk(&path, source);
        disk::rename(&self.path(old_epoch), &path)
            .await
            .map_err(failed)?;
        self.sync_names().await?;
        self.stamp(file, epoch).await
    }

    /// Writes the header of `epoch` into a file without commits of this epoch.
    pub(crate) async fn stamp(&self, file: &File, epoch: u64) -> Result<(), StorageError> {
        let path = self.path(epoch);
        let failed = |source| StorageError::disk(&path, source);
        self.write_header(file, epoch).await.map_err(failed)?;
        if self.sync == SyncMode::WriteThenSync {
            file.datasync().await.map_err(failed)?;
        }
        Ok(())
    }

    async fn write_header(&self, file: &File, epoch: u64) -> Result<(), DiskError> {
        let mut block = BufMut::with_capacity(BLOCK_BYTES);
        block.extend_from_slice(&FileHeader { epoch }.encode(self.nonce));
        let padding = BLOCK_BYTES - block.len();
        block.put_zeros(padding);
        file.write_at(0, &block.freeze()).await
    }
}
