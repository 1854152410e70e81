//! Prepares files and memory for the WAL, so that commits wait for neither.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::disk::{DiskActivity, DiskWork};
use streambus_shards::{
    BULK_PIECE_BYTES, LOG_PIECE_BYTES, log_memory_is_short, now, sleep, stock_log_memory,
};

use super::Lane;
use super::state::State;
use crate::error::StorageError;
use crate::wal::WalPlace;
use crate::wal::ring::RingFile;

/// How long a lane keeps an unfit file, after the disk had no space for another one.
const REPLACE_RETRY: Duration = Duration::from_mins(1);
/// Pieces for bulk work are used only if a memtable has this many. The rest of a piece is wasted.
const BULK_PIECES_MIN: usize = 8;

/// Prepares the next WAL file while the current one fills.
pub(super) async fn keep_files_ready(lane: Rc<Lane>) {
    let mut replace_after = None;
    loop {
        let (missing, next, is_unfit) = {
            let wal = &lane.state.borrow().wal;
            let next = wal.place().epoch + 1;
            (wal.missing_epoch(), next, wal.ring.is_unfit(next))
        };
        // A closing lane may still need a file for its last commits.
        let missing = missing.filter(|epoch| !lane.is_ending() || lane.commits_wait_for(*epoch));
        let done = if let Some(epoch) = missing {
            lane.make_ready(epoch).await
        } else if lane.has_stopped() || (lane.is_ending() && lane.state.borrow().wal.is_written()) {
            return;
        } else if is_unfit && !lane.is_ending() && replace_after.is_none_or(|at| at <= now()) {
            match lane.replace_file(next).await {
                Err(error) if error.is_no_space() => {
                    replace_after = Some(now() + REPLACE_RETRY);
                    lane.wal_files.abandon(next).await;
                    Ok(())
                }
                done => done,
            }
        } else {
            if !lane.is_ending() && lane.state.borrow_mut().leave_unfit_files() {
                lane.wal_wake.notify_one();
            } else {
                lane.prepare_wake.notified().await;
            }
            Ok(())
        };
        if let Err(error) = done {
            return lane.fail(&error);
        }
    }
}

/// Prepares memory for the next commits, so that an append need not wait for the kernel to provide
/// it. A lane that has not used up a piece yet prepares none.
pub(super) async fn keep_memory_ready(lane: Rc<Lane>) {
    while !lane.is_ending() {
        let (piece_bytes, pieces) = lane.state.borrow().ready_memory();
        if log_memory_is_short(piece_bytes, pieces) {
            let _stocking = lane.during(DiskActivity::Memory);
            stock_log_memory(piece_bytes, pieces).await;
        }
        lane.memory_wake.notified().await;
    }
}

impl State {
    /// The size of the next pieces of log memory, and how many should be ready. A fast disk writes
    /// them in a few milliseconds.
    pub(super) fn ready_memory(&self) -> (usize, usize) {
        let has_room = self.config.memtable_bytes >= BULK_PIECES_MIN * BULK_PIECE_BYTES;
        if self.wal.ring.load.has_large_commits() && has_room {
            return (BULK_PIECE_BYTES, 4);
        }
        let used = self.stats.commit_bytes / LOG_PIECE_BYTES as u64;
        (LOG_PIECE_BYTES, used.min(16) as usize)
    }

    /// Whether the WAL has files to create, to replace or to leave.
    pub(super) fn files_need_care(&self) -> bool {
        let ring = &self.wal.ring;
        let epoch = self.wal.place().epoch;
        self.wal.missing_epoch().is_some() || ring.is_unfit(epoch) || ring.is_unfit(epoch + 1)
    }

    /// Continues in the next file if that is better, and has stale files flushed. Returns whether
    /// it did either.
    fn leave_unfit_files(&mut self) -> bool {
        let ring = &self.wal.ring;
        let epoch = self.wal.place().epoch;
        if ring.is_unfit(epoch) && !ring.is_unfit(epoch + 1) && self.wal.can_roll() {
            self.seal();
            self.wal.roll();
            return true;
        }
        let floor = self.wal.floor().epoch;
        floor < epoch && ring.is_stale(floor) && self.memtables.force_flush()
    }
}

impl Lane {
    fn commits_wait_for(&self, epoch: u64) -> bool {
        let state = self.state.borrow();
        !self.has_stopped() && !state.wal.is_written() && state.wal.place().epoch >= epoch
    }

    /// Reuses or creates a file for `epoch`. Waits while the disk is full.
    async fn make_ready(&self, epoch: u64) -> Result<(), StorageError> {
        loop {
            match self.replace_file(epoch).await {
                Ok(()) => {
                    self.space_came_back();
                    return Ok(());
                }
                Err(error) if error.is_no_space() && !self.is_ending() => {
                    self.wal_files.abandon(epoch).await;
                    self.wait_for_space(&error).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reuses or creates a file for `epoch`. It replaces one without commits, if there is one.
    async fn replace_file(&self, epoch: u64) -> Result<(), StorageError> {
        let _preparing = self.during(DiskActivity::LogFile);
        let spare = self.state.borrow_mut().wal.take_spare(epoch);
        let ready = if let Some((old_epoch, spare)) = spare {
            self.state.borrow_mut().wal.ring.take(epoch);
            self.wal_files
                .recycle(old_epoch, epoch, &spare.file)
                .await?;
            spare
        } else {
            let zeros = async |bytes| self.wants_zeros(epoch, bytes).await;
            let is_written = self.wal_files.begin(epoch, zeros).await?;
            if !self.state.borrow_mut().wal.vacate(epoch) {
                self.wal_files.abandon(epoch).await;
                return Ok(());
            }
            let file = self.wal_files.finish(epoch).await?;
            RingFile {
                file,
                is_written,
                erasures: Some(self.state.borrow().wal.ring.erasures()),
            }
        };
        self.state.borrow_mut().wal.ring.add(epoch, ready);
        self.wal_ready.notify_all();
        Ok(())
    }

    /// Waits for the turn of more zeros for the file of `epoch`. Returns whether it needs them.
    async fn wants_zeros(&self, epoch: u64, bytes: usize) -> bool {
        let wait = {
            let State { wal, config, .. } = &*self.state.borrow();
            if wal.ring.load.is_bulk() {
                return false;
            }
            let place = wal.place();
            // A new lane should be done with this before its clients come.
            let is_new = place.epoch == WalPlace::START.epoch;
            let has_time =
                !is_new && place.epoch < epoch && place.position < config.wal_file_bytes / 2;
            let work = if has_time && !self.is_ending() {
                DiskWork::Flush
            } else {
                DiskWork::Urgent
            };
            config.device.charge(work, bytes as u64, now())
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
        self.state.borrow_mut().stats.zeroed_bytes += bytes as u64;
        true
    }
}
