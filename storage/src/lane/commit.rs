//! Writes commits, one at a time. All batches that are appended while one is written go into the
//! next. The first append after a pause wakes the writer. Only batches of the crash buffer, for
//! which nobody waits, may be held back for a moment.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::disk::{ActivityUnderWay, DiskActivity};
use streambus_shards::{
    Buf, DiskError, File, Instant, log_memory_is_short, now, timeout, wall_ms, yield_if_needed,
    yield_now,
};

use super::Lane;
use super::wal::QueuedCommit;
use crate::config::SyncMode;
use crate::error::StorageError;
use crate::observer::{CommitMeasurement, LaneObserver, SlowCommit};
use crate::wal::record::closing_commit;

/// How long background work may use a core while a commit is being written.
const STRETCH: Duration = Duration::from_micros(200);
/// How long the time of a commit says something about the disk.
const MEASURE_HOLDS: Duration = Duration::from_secs(2);
/// A longer commit is counted as slow.
const SLOW_COMMIT: Duration = Duration::from_millis(10);
/// A commit of this size may be slow by itself.
const LARGE_COMMIT_BYTES: usize = 1 << 20;
/// The least time from the start of a commit to that of a small one with only buffered batches.
/// A commit takes the core for longer than a request does, and would delay most requests.
const BUFFERED_COMMITS_EVERY: Duration = Duration::from_millis(1);
/// Buffered batches of this size are worth a commit at once.
const BUFFERED_BYTES_MAX: usize = 64 << 10;

/// The task that writes the WAL. Ends when the lane has stopped, or is closed and everything is
/// written. Until then it keeps the owner alive, because it informs the owner of each commit and
/// needs its snapshots.
pub(super) async fn write_commits(lane: Rc<Lane>, _owner: Rc<dyn LaneObserver>) {
    loop {
        if lane.may_delay_commit() {
            lane.delay_commit().await;
        }
        lane.freeze_if_due();
        let next = lane.state.borrow_mut().next_commit();
        let Some(commit) = next else {
            if lane.is_ending() {
                lane.prepare_wake.notify_one();
                return;
            }
            lane.wal_wake.notified().await;
            if lane.has_buffered_batches() {
                // Their responses leave first, because the submission of a write takes a while.
                yield_now().await;
            }
            continue;
        };
        if let Err(error) = lane.write_commit(commit).await {
            lane.fail(&error);
            return;
        }
        if lane.has_stopped() {
            return;
        }
    }
}

impl Lane {
    /// Yields between two steps of background work. If a commit is being written and the work has
    /// run for [`STRETCH`], waits for the end of the commit. On a disk without FUA, a worker of the
    /// kernel syncs the commit, usually on this CPU, and the kernel does not interrupt this thread
    /// for it. `since` is the time when the work began or last waited for a commit.
    pub(super) async fn give_way(&self, since: &mut Instant) {
        if self.commit_under_way.get() && since.elapsed() >= STRETCH {
            self.durable_wake.notified().await;
            *since = now();
        } else {
            yield_if_needed().await;
        }
    }

    /// How long a commit takes at present, also if it never ends. Zero if there was none lately.
    pub fn commit_time(&self) -> Duration {
        match self.last_commit.get() {
            Some((begun, took)) if self.commit_under_way.get() => took.max(begun.elapsed()),
            Some((begun, took)) if begun.elapsed() < took + MEASURE_HOLDS => took,
            _ => Duration::ZERO,
        }
    }

    /// Whether nothing needs the next commit, because the crash buffer has all of its few records.
    fn may_delay_commit(&self) -> bool {
        let state = self.state.borrow();
        state.wal.has_only_buffered_batches()
            && state.wal.open_bytes() < BUFFERED_BYTES_MAX
            && !state.freeze_is_due()
            && !self.is_ending()
    }

    /// Waits until [`BUFFERED_COMMITS_EVERY`] has passed, or something needs the next commit.
    async fn delay_commit(&self) {
        let Some((last_begun, _)) = self.last_commit.get() else {
            return;
        };
        let left = BUFFERED_COMMITS_EVERY.saturating_sub(last_begun.elapsed());
        if left.is_zero() {
            return;
        }
        let needed = async {
            while self.may_delay_commit() {
                self.wal_wake.notified().await;
            }
        };
        // The commit follows either way.
        let _ = timeout(left, needed).await;
    }

    async fn write_commit(&self, commit: QueuedCommit) -> Result<(), StorageError> {
        let epoch = commit.place.epoch;
        let taken = now();
        let Some(file) = self.wal_file(epoch).await else {
            return Ok(()); // The lane stopped during the wait, so nothing is acknowledged.
        };
        if let Some(observer) = self.observer() {
            observer.writing(&mut commit.ends.iter().map(|(_, key, end)| (*key, *end)));
        }
        let begun = now();
        let sync = self.state.borrow().config.sync;
        self.commit_under_way.set(true);
        let before = self.last_commit.get().map(|(_, took)| took);
        self.last_commit
            .set(Some((begun, before.unwrap_or_default())));
        let outcome = write_and_sync(&file, commit.place.position, &commit.pieces, sync).await;
        self.commit_under_way.set(false);
        outcome.map_err(|source| StorageError::disk(&self.wal_files.path(epoch), source))?;
        if self.has_stopped() {
            // Another task has failed meanwhile. The owner knows, and expects nothing more.
            return Ok(());
        }
        let bytes = commit.pieces.iter().map(|piece| piece.len()).sum();
        let ended = now();
        let measured = CommitMeasurement {
            bytes,
            records: commit.records,
            sync: ended.since(begun),
            slow: (ended.since(taken) > SLOW_COMMIT).then(|| self.suspect(taken, bytes)),
        };
        self.last_commit.set(Some((begun, measured.sync)));
        self.state.borrow_mut().measured(begun, epoch, measured);
        self.acknowledge(commit, measured);
        Ok(())
    }

    /// Ends the WAL with a commit without records, so that the next start does not take damage of
    /// the last records for an interrupted write. Call this after the lane's tasks have ended.
    pub(super) async fn close_wal(&self) -> Result<(), StorageError> {
        if planted::on("stop-leaves-the-log-open") {
            return Ok(());
        }
        let (place, ready, sync) = {
            let state = self.state.borrow();
            let Some(place) = state.wal.closing_place() else {
                return Ok(());
            };
            let ready = state.wal.ring.get(place.epoch).cloned();
            (place, ready, state.config.sync)
        };
        let file = match ready {
            Some(ready) => ready.file,
            // The next start deletes a file that is not completed.
            None => self.wal_files.create(place.epoch).await?,
        };
        let commit = closing_commit(self.nonce, place, wall_ms());
        let written = write_and_sync(&file, place.position, &[commit], sync).await;
        written.map_err(|source| StorageError::disk(&self.wal_files.path(place.epoch), source))
    }

    /// Makes slow commits on this device name the activity, until the result is dropped.
    pub(super) fn during(&self, activity: DiskActivity) -> ActivityUnderWay {
        self.state.borrow().config.device.during(activity)
    }

    fn suspect(&self, since: Instant, bytes: usize) -> SlowCommit {
        match self.state.borrow().config.device.activity_since(since) {
            Some(activity) => SlowCommit::Beside(activity),
            None if bytes >= LARGE_COMMIT_BYTES => SlowCommit::Large,
            None => SlowCommit::Alone,
        }
    }

    /// Called after the sync. Updates the state, and informs the owner and all waiting calls.
    fn acknowledge(&self, commit: QueuedCommit, measured: CommitMeasurement) {
        let durable = self.state.borrow_mut().committed(commit.next, commit.ends);
        if let Some(observer) = self.observer() {
            observer.measured(measured);
            if !durable.is_empty() {
                observer.durable(&durable);
            }
        }
        self.durable_wake.notify_all();
        let state = self.state.borrow();
        if state.memtables.frozen().len() > 0 {
            self.keeper_wake.notify_one(); // It may wait until a frozen memtable is durable.
        }
        // A background task that runs after each commit would keep the core from spinning.
        if state.files_need_care() {
            self.prepare_wake.notify_one();
        }
        let (piece_bytes, pieces) = state.ready_memory();
        if log_memory_is_short(piece_bytes, pieces) {
            self.memory_wake.notify_one();
        }
    }

    /// Waits for the file of `epoch`. Returns `None` if the lane stops.
    async fn wal_file(&self, epoch: u64) -> Option<Rc<File>> {
        loop {
            if self.has_stopped() {
                return None;
            }
            let file = self.state.borrow_mut().wal.file_to_write(epoch);
            if file.is_some() {
                return file;
            }
            self.tell_if_starved();
            self.prepare_wake.notify_one();
            self.wal_ready.notified().await;
        }
    }

    /// Freezes the active memtable when it is full, with the owner's current snapshots.
    fn freeze_if_due(&self) {
        let Some(observer) = self.observer() else {
            return;
        };
        if self.is_ending() || !self.state.borrow().freeze_is_due() {
            return;
        }
        let keys = self.state.borrow_mut().active_keys();
        // Do not borrow the state here, because the owner may call the lane.
        let snapshots = keys.into_iter().map(|key| (key, observer.snapshot(key)));
        let snapshots = snapshots.collect();
        self.state.borrow_mut().freeze(snapshots);
        self.prepare_wake.notify_one();
        self.keeper_wake.notify_one();
        self.writable_wake.notify_all();
    }
}

pub(super) async fn write_and_sync(
    file: &File,
    position: u64,
    pieces: &[Buf],
    sync: SyncMode,
) -> Result<(), DiskError> {
    match (sync, pieces) {
        (SyncMode::Dsync, [bytes]) => file.write_at(position, bytes).await,
        (SyncMode::WriteThenSync, [bytes]) => file.write_synced(position, bytes).await,
        (SyncMode::Dsync, pieces) => file.write_all_at(position, pieces).await,
        (SyncMode::WriteThenSync, pieces) => {
            file.write_all_at(position, pieces).await?;
            file.datasync().await
        }
    }
}
