//! The file that holds space for the next snapshot and log file, in case the disk fills up.

use std::path::{Path, PathBuf};
use std::time::Duration;

use streambus_shards::{DiskError, File, Instant, OpenOptions, disk, now};

use super::snapshot;
use crate::error::StorageError;

const RESERVE: &str = "RESERVE";
/// The pause after a retry that failed although the disk had free space, as with a quota. A failed
/// allocation can be slow, so not every commit may try one.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reserve of a journal.
#[derive(Debug)]
pub(super) struct Reserve {
    dir: PathBuf,
    /// The space that the file is known to hold.
    held_bytes: u64,
    /// When a retry last failed.
    failed_at: Option<Instant>,
}

impl Reserve {
    pub(super) fn in_dir(dir: &Path) -> Reserve {
        Reserve {
            dir: dir.to_owned(),
            held_bytes: 0,
            failed_at: None,
        }
    }

    /// Frees the space of the reserve.
    pub(super) async fn release(&mut self) -> Result<(), StorageError> {
        self.held_bytes = 0;
        snapshot::remove_if_there(&self.path()).await
    }

    /// Creates or resizes the reserve if there is enough space.
    pub(super) async fn keep(&mut self, bytes: u64) -> Result<(), StorageError> {
        let path = self.path();
        match self.resize(bytes).await {
            Err(DiskError::NoSpace { .. }) => {
                tracing::warn!(path = %path.display(), bytes, "no space for the journal's reserve");
                Ok(())
            }
            done => done.map_err(|source| StorageError::disk(&path, source)),
        }
    }

    /// Grows a reserve of less than `bytes` if the disk has the space. Only logs an error, because
    /// the journal works without a reserve.
    pub(super) async fn retry(&mut self, bytes: u64) {
        let missing_bytes = bytes.saturating_sub(self.held_bytes);
        if missing_bytes == 0 || self.failed_at.is_some_and(|at| at.elapsed() < RETRY_PAUSE) {
            return;
        }
        // Asking is cheap. An allocation that fails may take the last free blocks for a moment.
        if disk::free_bytes(&self.dir).is_ok_and(|free| free < missing_bytes) {
            return;
        }
        if let Err(error) = self.resize(bytes).await {
            if self.failed_at.is_none() {
                tracing::warn!(%error, bytes, "could not restore the journal's reserve");
            }
            self.failed_at = Some(now());
        }
    }

    /// Resizes the reserve. Keeps the old size if there is not enough space.
    async fn resize(&mut self, bytes: u64) -> Result<(), DiskError> {
        let options = OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        };
        let file = File::open(&self.path(), options).await?;
        let before = file.len()?;
        self.held_bytes = before;
        // Nothing is ever written to the reserve, so allocating its space is enough.
        if before > bytes {
            file.set_len(bytes)?;
        } else if let Err(error) = file.allocate(bytes).await {
            // A larger part of a reserve would only waste the remaining space.
            file.set_len(before)?;
            return Err(error);
        }
        (self.held_bytes, self.failed_at) = (bytes, None);
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.dir.join(RESERVE)
    }
}
