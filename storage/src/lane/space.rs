//! Disk space: what a lane does when the disk is full, and its reserve.
//!
//! Unneeded tables can only be deleted after a manifest without them is written. A table with some
//! needed records must be copied first. So a lane on a full disk could not free any space without
//! the reserve.

use streambus_planted as planted;
use streambus_shards::{DiskError, File, Instant, OpenOptions, disk, sleep};

use super::Lane;
use super::state::State;
use crate::error::StorageError;
use crate::names;

/// The least size of the reserve. It is enough for the manifest of several thousand partitions.
const RESERVE_BYTES_MIN: u64 = 1 << 20;
/// A lane reserves room for a rewrite only if its tables are this many times as large.
const TABLES_TO_RESERVE: u64 = 8;

/// What a lane knows of its disk space.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// Whether a write failed because the disk was full, and none has succeeded since.
    is_out: bool,
    /// No merge begins before this time, because one was abandoned.
    merge_after: Option<Instant>,
    /// The size of the reserve. 0 if there is none.
    reserve_bytes: u64,
    /// The size of the last manifest, which must fit into the reserve.
    manifest_bytes: u64,
}

impl Space {
    /// Whether the disk is full.
    pub(super) fn is_out(&self) -> bool {
        self.is_out
    }

    /// Lets merges begin only after this time.
    pub(super) fn rest_merges(&mut self, until: Instant) {
        self.merge_after = Some(until);
    }

    /// Whether merges must wait.
    pub(super) fn merges_rest(&self, now: Instant) -> bool {
        self.is_out || self.merge_after.is_some_and(|after| now < after)
    }

    pub(super) fn note_manifest(&mut self, bytes: u64) {
        self.manifest_bytes = bytes;
    }

    pub(super) fn manifest_bytes(&self) -> u64 {
        self.manifest_bytes
    }

    pub(super) fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }

    /// Returns the new size of the reserve, if it lacks room for a manifest and this rewrite.
    fn reserve_wanted(&self, rewrite_bytes: u64) -> Option<u64> {
        let manifest = self.manifest_bytes;
        // The next manifest may be larger, so there must be room for half as much again.
        let enough = manifest + manifest / 2 + rewrite_bytes;
        let wanted = (manifest * 2 + rewrite_bytes).max(RESERVE_BYTES_MIN);
        (self.reserve_bytes < enough.max(RESERVE_BYTES_MIN)).then_some(wanted)
    }
}

impl State {
    /// Whether freeing space comes before sparing the disk.
    pub(super) fn is_short_of_space(&self) -> bool {
        self.conditions.is_short_of_space || self.space.is_out
    }
}

impl Lane {
    /// Whether appended batches wait for disk space: the next commit needs a log file, and there is
    /// no space for one. They become durable when there is space again. The owner is informed
    /// through [`LaneObserver::starved`](crate::LaneObserver::starved).
    pub fn is_starved(&self) -> bool {
        let state = self.state.borrow();
        state.space.is_out() && state.wal.awaits_file()
    }

    /// Informs the owner if commits wait for disk space.
    pub(super) fn tell_if_starved(&self) {
        if let Some(observer) = self.observer().filter(|_| self.is_starved()) {
            observer.starved();
        }
    }

    /// Remembers that the disk is full, and waits a while. Appends that need space are refused with
    /// [`AppendError::NoSpace`](crate::AppendError::NoSpace) from now on.
    pub(super) async fn wait_for_space(&self, error: &StorageError) {
        let (turned, retry) = {
            let mut state = self.state.borrow_mut();
            let before = std::mem::replace(&mut state.space.is_out, true);
            (!before, state.config.no_space_retry)
        };
        if turned {
            tracing::warn!(dir = %self.dir.display(), %error, "the disk is full; waiting for free space");
            self.writable_wake.notify_all();
            self.tell_if_starved();
        }
        sleep(retry).await;
    }

    /// Called when a write that needs space succeeded.
    pub(super) fn space_came_back(&self) {
        if planted::on("wake-nobody-after-space") {
            return;
        }
        if std::mem::take(&mut self.state.borrow_mut().space.is_out) {
            tracing::info!(dir = %self.dir.display(), "there is free disk space again");
        }
        self.writable_wake.notify_all();
    }

    /// Creates or enlarges the reserve, if necessary and possible.
    pub(super) async fn keep_reserve(&self) {
        let Some(bytes) = self.reserve_wanted() else {
            return;
        };
        match self.make_reserve(bytes).await {
            Ok(bytes) => self.state.borrow_mut().space.reserve_bytes = bytes,
            Err(error) => {
                tracing::warn!(dir = %self.dir.display(), bytes, %error, "could not reserve disk space for the next manifest");
                // An incomplete reserve would be useless and take space.
                self.give_reserve().await;
            }
        }
    }

    /// On a disk that fills up, the reserve also gets room to rewrite one adopted table.
    fn reserve_wanted(&self) -> Option<u64> {
        let state = self.state.borrow();
        let rewrite_bytes = state.config.wal_file_bytes;
        let is_worth_it =
            state.is_disk_tight() && state.tables.file_bytes() >= TABLES_TO_RESERVE * rewrite_bytes;
        let needed = state
            .conditions
            .free_bytes_min
            .saturating_add(2 * rewrite_bytes);
        let larger = state
            .space
            .reserve_wanted(rewrite_bytes)
            .filter(|_| is_worth_it && disk::free_bytes(&self.dir).is_ok_and(|free| free > needed));
        larger.or_else(|| state.space.reserve_wanted(0))
    }

    /// Returns the size of the file, which an earlier process may have made larger.
    async fn make_reserve(&self, bytes: u64) -> Result<u64, DiskError> {
        let options = OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        };
        let file = File::open(&self.dir.join(names::RESERVE), options).await?;
        file.allocate(bytes).await?;
        file.len()
    }

    /// Deletes the reserve. Returns whether there was one.
    pub(super) async fn give_reserve(&self) -> bool {
        self.state.borrow_mut().space.reserve_bytes = 0;
        let removed = disk::remove_file(&self.dir.join(names::RESERVE)).await;
        if let Err(error) = &removed
            && !matches!(error, DiskError::NotFound { .. })
        {
            tracing::warn!(dir = %self.dir.display(), %error, "could not delete the reserve");
        }
        removed.is_ok()
    }

    /// Calls `drop_dead`. If the disk is full, deletes the reserve and calls it again.
    pub(super) async fn with_reserve<F>(
        &self,
        drop_dead: impl Fn() -> F,
    ) -> Result<(), StorageError>
    where
        F: Future<Output = Result<(), StorageError>>,
    {
        match drop_dead().await {
            Err(error) if error.is_no_space() && self.give_reserve().await => drop_dead().await?,
            done => done?,
        }
        self.keep_reserve().await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_grows_with_the_manifest() {
        // Proves when the reserve is created, when it is large enough, and when it is enlarged.
        let mut space = Space::default();
        let least = RESERVE_BYTES_MIN;
        assert_eq!(space.reserve_wanted(0), Some(least), "none yet");
        space.reserve_bytes = least;
        let cases = [(0, None), (least / 2, None), (least, Some(2 * least))];
        for (manifest, wanted) in cases {
            space.note_manifest(manifest);
            assert_eq!(
                space.reserve_wanted(0),
                wanted,
                "a manifest of {manifest} bytes"
            );
        }
        space.reserve_bytes = 2 * least;
        assert_eq!(space.reserve_wanted(0), None);
        assert_eq!(space.reserve_wanted(least), Some(3 * least));
    }
}
