//! Writes commits, one at a time. All batches that are appended while one is written go into the
//! next. There is no timer: the first append after a pause wakes the writer.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::{
    DiskError, File, Instant, log_memory_is_short, now, stock_log_memory, yield_if_needed,
};

use super::Lane;
use super::wal::QueuedCommit;
use crate::config::SyncMode;
use crate::error::StorageError;
use crate::observer::{CommitMeasurement, LaneObserver};

/// How long background work may use a core while a commit is being written.
const STRETCH: Duration = Duration::from_micros(200);
/// How long the time of a commit says something about the disk.
const MEASURE_HOLDS: Duration = Duration::from_secs(2);
/// The number of buffers that are prepared for commits on each core. A fast disk writes this much
/// in a few milliseconds.
const READY_PIECES: usize = 16;

/// The task that writes the WAL. Ends when the lane has stopped, or is closed and everything is
/// written. Until then it keeps the owner alive, because it informs the owner of each commit and
/// needs its snapshots.
pub(super) async fn write_commits(lane: Rc<Lane>, _owner: Rc<dyn LaneObserver>) {
    loop {
        lane.freeze_if_due();
        let next = lane.state.borrow_mut().next_commit();
        let Some(commit) = next else {
            if lane.is_ending() {
                lane.prepare_wake.notify_one();
                return;
            }
            lane.wal_wake.notified().await;
            continue;
        };
        if let Err(error) = lane.write_commit(commit).await {
            lane.fail(&error);
            return;
        }
        if lane.is_stopped() {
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

    async fn write_commit(&self, commit: QueuedCommit) -> Result<(), StorageError> {
        let epoch = commit.place.epoch;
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
        let outcome = write_and_sync(&file, &commit, sync).await;
        self.commit_under_way.set(false);
        outcome.map_err(|source| StorageError::disk(&self.wal_files.path(epoch), source))?;
        if self.is_stopped() {
            // Another task has failed meanwhile. The owner knows, and expects nothing more.
            return Ok(());
        }
        let measured = CommitMeasurement {
            bytes: commit.bytes.len(),
            records: commit.records,
            sync: begun.elapsed(),
        };
        self.last_commit.set(Some((begun, measured.sync)));
        self.acknowledge(commit, measured);
        Ok(())
    }

    /// Called after the sync. Updates the state, and informs the owner and all waiting calls.
    fn acknowledge(&self, commit: QueuedCommit, measured: CommitMeasurement) {
        let durable = {
            let mut state = self.state.borrow_mut();
            let counters = &mut state.stats;
            counters.commits += 1;
            counters.commit_bytes += measured.bytes as u64;
            counters.commit_records += u64::from(measured.records);
            counters.sync_ns += u64::try_from(measured.sync.as_nanos()).unwrap_or(u64::MAX);
            state.committed(commit.next, commit.ends)
        };
        self.cache.note_commit();
        if let Some(observer) = self.observer() {
            observer.measured(measured);
            if !durable.is_empty() {
                observer.durable(&durable);
            }
        }
        self.durable_wake.notify_all();
        if self.state.borrow().memtables.frozen().len() > 0 {
            self.keeper_wake.notify_one(); // It may wait until a frozen memtable is durable.
        }
        self.prepare_wake.notify_one();
        if log_memory_is_short(READY_PIECES) {
            self.memory_wake.notify_one();
        }
    }

    /// Waits for the file of `epoch`. Returns `None` if the lane stops.
    async fn wal_file(&self, epoch: u64) -> Option<Rc<File>> {
        loop {
            if self.is_stopped() {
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
        self.keeper_wake.notify_one();
        self.writable_wake.notify_all();
    }
}

async fn write_and_sync(
    file: &File,
    commit: &QueuedCommit,
    sync: SyncMode,
) -> Result<(), DiskError> {
    let (position, bytes) = (commit.place.position, &commit.bytes);
    match sync {
        SyncMode::Dsync => file.write_at(position, bytes).await,
        SyncMode::WriteThenSync => file.write_synced(position, bytes).await,
    }
}

/// Prepares the next WAL file while the current one fills.
pub(super) async fn keep_files_ready(lane: Rc<Lane>) {
    loop {
        let missing = lane.state.borrow().wal.missing_epoch();
        // A closing lane may still need a file for its last commits.
        let wanted = missing.filter(|epoch| !lane.is_ending() || lane.commits_wait_for(*epoch));
        let Some(epoch) = wanted else {
            let is_written = lane.state.borrow().wal.is_written();
            if lane.is_stopped() || (lane.is_ending() && is_written) {
                return;
            }
            lane.prepare_wake.notified().await;
            continue;
        };
        if let Err(error) = lane.make_ready(epoch).await {
            lane.fail(&error);
            return;
        }
    }
}

/// Prepares memory for the next commits, so that an append need not wait for the kernel to provide
/// it.
pub(super) async fn keep_memory_ready(lane: Rc<Lane>) {
    while !lane.is_ending() {
        stock_log_memory(READY_PIECES).await;
        lane.memory_wake.notified().await;
    }
}

impl Lane {
    fn commits_wait_for(&self, epoch: u64) -> bool {
        let state = self.state.borrow();
        !self.is_stopped() && !state.wal.is_written() && state.wal.place().epoch >= epoch
    }

    /// Reuses or creates a file for `epoch`. Waits while the disk is full.
    async fn make_ready(&self, epoch: u64) -> Result<(), StorageError> {
        loop {
            match self.obtain_file(epoch).await {
                Ok(file) => {
                    self.state.borrow_mut().wal.add_file(epoch, file);
                    self.space_came_back();
                    self.wal_ready.notify_all();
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

    async fn obtain_file(&self, epoch: u64) -> Result<Rc<File>, StorageError> {
        let spare = self.state.borrow_mut().wal.take_spare(epoch);
        match spare {
            Some((old_epoch, file)) => self.wal_files.recycle(old_epoch, epoch, file).await,
            None => self.wal_files.create(epoch).await,
        }
    }
}
