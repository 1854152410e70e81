//! Deletes large files a piece at a time, so that commits hardly wait.
//!
//! A file system that discards sends the disk a command for all that it frees. Commits wait behind
//! it: 60 ms for a table of 64 MiB on a virtual disk, and retention frees dozens at once.

use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::time::Duration;

use streambus_shards::disk::DiskActivity;
use streambus_shards::{DiskError, File, Instant, OpenOptions, disk, now, sleep};

use super::Lane;
use super::state::State;
use crate::error::StorageError;
use crate::table::reader::Table;

/// The pause after a piece is this many times as long as the piece took, within these bounds.
const PAUSE_TIMES: u32 = 7;
const PAUSE_MIN: Duration = Duration::from_micros(250);
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// A disk without commits gets this many pieces at once, and the shortest pause. A load may begin
/// at any time, and its first commits wait for them.
const PIECES_WHILE_QUIET: u64 = 4;

/// A file that the stored manifest does not need.
#[derive(Debug, Clone)]
pub(super) struct DoomedFile {
    pub(super) path: PathBuf,
    /// The id of a table. It can be upgraded as long as the table is being read.
    pub(super) table: Option<(u64, Weak<Table>)>,
    pub(super) since: Instant,
}

impl DoomedFile {
    fn is_read(&self) -> bool {
        self.table
            .as_ref()
            .is_some_and(|(_, read)| read.strong_count() > 0)
    }
}

impl State {
    /// Whether a file of this size should go piece by piece.
    pub(super) fn deletes_slowly(&self, file_bytes: u64) -> bool {
        file_bytes > self.config.delete_piece_bytes && !self.is_short_of_space()
    }
}

/// The task that deletes. The next start deletes what it leaves.
pub(super) async fn delete_files(lane: Rc<Lane>) {
    while !lane.is_ending() {
        let next = lane
            .state
            .borrow()
            .doomed
            .iter()
            .find(|file| !file.is_read())
            .cloned();
        let Some(doomed) = next else {
            lane.delete_wake.notified().await;
            continue;
        };
        // What remains goes with the name, and that reports a disk that fails.
        if let Err(error) = lane.shrink(&doomed).await {
            tracing::debug!(%error, "could not shrink a file before its deletion");
        }
        if lane.is_ending() {
            return;
        }
        match lane.delete_now(&doomed).await {
            Ok(()) => lane.space_came_back(),
            Err(error) if error.is_no_space() => lane.wait_for_space(&error).await,
            Err(error) => return lane.fail(&error),
        }
    }
}

impl Lane {
    pub(super) fn delete_later(&self, doomed: DoomedFile) {
        self.state.borrow_mut().doomed.push_back(doomed);
        self.delete_wake.notify_one();
    }

    pub(super) async fn delete_now(&self, doomed: &DoomedFile) -> Result<(), StorageError> {
        let _deleting = self.during(DiskActivity::Deletion);
        match disk::remove_file(&doomed.path).await {
            // An earlier attempt has deleted it, or the other task that deletes.
            Ok(()) | Err(DiskError::NotFound { .. }) => {}
            Err(error) => return Err(StorageError::disk(&doomed.path, error)),
        }
        let mut state = self.state.borrow_mut();
        if let Some(at) = state
            .doomed
            .iter()
            .position(|known| known.path == doomed.path)
        {
            state.doomed.remove(at);
        }
        if let Some((id, _)) = doomed.table {
            self.cache.forget(id);
            state.tables.deleted(id);
        }
        Ok(())
    }

    /// Truncates the file until one piece is left, or there is no more reason to be slow.
    async fn shrink(&self, doomed: &DoomedFile) -> Result<(), DiskError> {
        let options = OpenOptions {
            write: true,
            ..OpenOptions::default()
        };
        let file = File::open(&doomed.path, options).await?;
        // An operator's hard link keeps the contents, and removing our name frees nothing.
        if file.links()? > 1 {
            return Ok(());
        }
        let mut bytes = file.len()?;
        let mut appended = self.state.borrow().stats.appended_bytes;
        // A sweep may have taken half of the deadline already.
        let patience = self.state.borrow().config.erase_deadline / 4;
        let has_time = || doomed.since.elapsed() < patience && !self.is_ending();
        while self.state.borrow().deletes_slowly(bytes) && has_time() {
            let is_quiet = !self.state.borrow().config.device.has_commits(now());
            let piece = {
                let State { stats, config, .. } = &*self.state.borrow();
                let since =
                    stats.appended_bytes - std::mem::replace(&mut appended, stats.appended_bytes);
                // Half as much again as the lane writes, however long a piece waits for the disk.
                let percent = stats.written_bytes() / (stats.appended_bytes / 150).max(1);
                let pieces = if is_quiet { PIECES_WHILE_QUIET } else { 1 };
                (config.delete_piece_bytes * pieces).max(since / 100 * percent.clamp(150, 600))
            };
            bytes = bytes.saturating_sub(piece);
            let deleting = self.during(DiskActivity::Deletion);
            let began = now();
            file.resize(bytes).await?;
            drop(deleting);
            let times = if is_quiet { 0 } else { PAUSE_TIMES };
            sleep((began.elapsed() * times).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
        Ok(())
    }
}
