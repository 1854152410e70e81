//! A lane: a directory with a WAL and tables, and its memtables. It runs on one core.
//!
//! Calls that only use memory are synchronous, such as appends and reads of memtables. Calls that
//! wait for the disk are async.
//!
//! A lane has six tasks. One in `commit` writes commits, and two in `prepare` get files and
//! memory ready. The fourth is `keep`, which does one thing at a time, in this order:
//! `flush` writes frozen memtables into tables, `collect` deletes tables and WAL files that are no
//! longer needed, `clean` compacts partitions by key, and `indexes`, `merge` and `gather`
//! combine tables. The fifth is `scrub`, which verifies tables. The sixth is `delete`, which frees
//! large files piece by piece.

mod adopt;
mod buffering;
mod catalog;
mod clean;
mod collect;
mod commit;
mod cut;
mod delete;
mod drops;
mod erase;
mod flush;
mod gather;
mod indexes;
mod keep;
mod lookup;
mod memtables;
mod mend;
mod merge;
mod notes;
mod open;
mod partitions;
mod prepare;
mod producers;
mod read;
mod readers;
mod reclaim;
mod replace;
mod restore;
mod retention;
mod scrub;
mod sharing;
mod space;
mod state;
mod tables;
mod tend;
mod times;
mod wal;

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::BatchView;
use streambus_shards::sync::{Line, Notify};
use streambus_shards::{Instant, Queue, Task, spawn_in};

pub(crate) use self::catalog::read_catalog;
use self::drops::DropWatches;
pub(crate) use self::flush::write_manifest;
pub use self::lookup::{KeySearch, SearchScope};
pub use self::open::{RecoveredPartition, Recovery};
pub(crate) use self::open::{free_name, name_adopted};
pub use self::producers::{ProducedBatch, ProducerReplay};
pub use self::read::{Batches, ColdRead, LogVersion, ReadPlan};
use self::readers::ColdReaders;
pub use self::restore::DamagedBlock;
use self::state::{State, Status};
pub use self::tend::LaneConditions;
pub use self::times::TimestampHit;
use crate::cache::BlockCache;
use crate::error::{AppendError, StorageError};
use crate::observer::LaneObserver;
use crate::recent_keys::RecentKeys;
use crate::stats::LaneStats;
use crate::table::files::TableFiles;
use crate::wal::files::WalFiles;
use crate::wal::record::{Nonce, RecordKind};

/// A lane. Open it with [`Lane::open`], then call [`Lane::start`].
pub struct Lane {
    dir: PathBuf,
    nonce: Nonce,
    wal_files: WalFiles,
    state: RefCell<State>,
    readers: RefCell<ColdReaders>,
    /// The owner. This reference is weak, because the owner usually has a reference to the lane.
    /// The task that writes commits keeps the owner alive until the lane ends.
    observer: RefCell<Option<Weak<dyn LaneObserver>>>,
    /// Wakes the WAL writer when there is something to write or to freeze.
    wal_wake: Notify,
    /// Wakes the WAL writer when a new file is ready.
    wal_ready: Notify,
    /// Wakes the task that prepares WAL files.
    prepare_wake: Notify,
    /// Wakes the task that prepares memory for commits.
    memory_wake: Notify,
    /// Wakes the task `keep` when a memtable is frozen, a table can be deleted, or the lane closes.
    keeper_wake: Rc<Notify>,
    /// Wakes the task `delete`.
    delete_wake: Notify,
    /// Wakes the scrub when the lane closes.
    scrub_wake: Notify,
    /// Wakes calls that wait until something is durable.
    durable_wake: Notify,
    /// Whether a commit is being written. `durable_wake` is notified when it ends.
    commit_under_way: Cell<bool>,
    /// When the last commit began, and how long the last completed one took.
    last_commit: Cell<Option<(Instant, Duration)>>,
    /// Wakes callers that were refused with [`AppendError::Full`], when there may be room or the
    /// disk is full.
    writable_wake: Notify,
    /// The order in which these callers wait.
    line: Rc<Line>,
    /// See [`Lane::decompressions`].
    decompressions: RefCell<Rc<Line>>,
    /// The queue for searches of keys that decompress a batch.
    key_decompressions: Rc<Line>,
    recent_keys: RefCell<RecentKeys>,
    drop_watches: DropWatches,
    tasks: RefCell<Vec<Task<()>>>,
    cache: Rc<BlockCache>,
    table_files: Rc<TableFiles>,
}

impl Lane {
    /// Starts the tasks. Earlier appends are only in memory until then.
    ///
    /// # Panics
    /// If the lane was already started.
    pub fn start(self: &Rc<Lane>, observer: Rc<dyn LaneObserver>) {
        let before = self.observer.replace(Some(Rc::downgrade(&observer)));
        assert!(before.is_none(), "the lane was already started");
        let mut tasks = vec![
            spawn_in(
                Queue::Foreground,
                commit::write_commits(Rc::clone(self), observer),
            ),
            spawn_in(
                Queue::Background,
                prepare::keep_files_ready(Rc::clone(self)),
            ),
            spawn_in(
                Queue::Background,
                prepare::keep_memory_ready(Rc::clone(self)),
            ),
            spawn_in(Queue::Background, keep::keep(Rc::clone(self))),
            spawn_in(Queue::Background, delete::delete_files(Rc::clone(self))),
        ];
        if let Some(pace) = self.state.borrow().config.scrub_pace() {
            tasks.push(spawn_in(Queue::Scrub, scrub::scrub(Rc::clone(self), pace)));
        }
        self.tasks.replace(tasks);
    }

    /// Appends a batch at the log's end. The lane copies it once and writes its offset and leader
    /// epoch into the copy. It must match its checksum. It can be read at once. Do not show it to
    /// clients or acknowledge it before [`LaneObserver::durable`] reports it. The first append
    /// creates the partition.
    ///
    /// # Errors
    /// See [`AppendError`]; nothing of the batch was kept.
    pub fn append(
        &self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        batch: &BatchView<'_>,
    ) -> Result<LogEnds, AppendError> {
        self.append_as(key, Some(leader_epoch), batch)
    }

    /// Appends a batch of a partition that another node leads. The batch keeps its base offset and
    /// leader epoch. There may be a gap before it, as in a compacted log. Otherwise like
    /// [`Lane::append`].
    ///
    /// # Errors
    /// See [`AppendError`]; nothing of the batch was kept.
    pub fn append_replica(
        &self,
        key: PartitionKey,
        batch: &BatchView<'_>,
    ) -> Result<LogEnds, AppendError> {
        self.append_as(key, None, batch)
    }

    fn append_as(
        &self,
        key: PartitionKey,
        leader_epoch: Option<LeaderEpoch>,
        batch: &BatchView<'_>,
    ) -> Result<LogEnds, AppendError> {
        let appended = self.state.borrow_mut().append(key, leader_epoch, batch);
        // Also if the append was refused: the writer may have to freeze a memtable before there is
        // room.
        self.wal_wake.notify_one();
        appended
    }

    /// Waits until an append that was refused with [`AppendError::Full`] should be tried again.
    /// Then either there is room, or the append fails with another error.
    pub async fn writable(&self) {
        self.turned(|state| state.is_writable() || state.space.is_out())
            .await;
    }

    /// Waits until the state is as `wanted`, or the lane stops. Checks again when
    /// [`Lane::writable_wake`] is notified.
    async fn turned(&self, wanted: impl Fn(&State) -> bool) {
        loop {
            {
                let state = self.state.borrow();
                if wanted(&state) || state.status != Status::Running {
                    return;
                }
            }
            self.writable_wake.notified().await;
        }
    }

    /// The largest batch that the lane accepts.
    pub fn batch_bytes_max(&self) -> usize {
        self.state.borrow().config.batch_bytes_max()
    }

    /// The queue for appends that were refused with [`AppendError::Full`]. It prevents later
    /// batches from overtaking them.
    pub fn line(&self) -> &Rc<Line> {
        &self.line
    }

    /// The queue for calls that decompress a batch in steps: appends of large batches, and
    /// look-ups by time. Only one of them runs at a time, because each may need 128 MiB of memory.
    pub fn decompressions(&self) -> Rc<Line> {
        Rc::clone(&self.decompressions.borrow())
    }

    /// Uses the queue of another lane on this core, so that more lanes need no more memory.
    pub fn share_decompressions(&self, other: &Lane) {
        self.decompressions.replace(other.decompressions());
    }

    /// A random number that was drawn when the lane was created.
    pub fn id(&self) -> u64 {
        self.nonce.0
    }

    /// The partitions that the lane has.
    pub fn partitions(&self) -> Vec<PartitionKey> {
        let state = self.state.borrow();
        let partitions = state.partitions.iter();
        partitions.map(|partition| partition.key).collect()
    }

    /// The start and the ends of the partition's log. `None` if the lane does not have the
    /// partition.
    pub fn ends(&self, key: PartitionKey) -> Option<LogEnds> {
        Some(self.state.borrow().partition(key)?.ends())
    }

    /// The end of what is in tables and frozen memtables. The lane has the aborted transactions
    /// whose markers are before it.
    pub fn snapshots_end(&self, key: PartitionKey) -> Offset {
        let state = self.state.borrow();
        state.partition(key).map_or(Offset(0), |partition| {
            let frozen = partition.frozen.iter().map(|notes| notes.end);
            frozen.fold(partition.flushed_end, Offset::max)
        })
    }

    /// The size of the partition's batches. A batch on disk and in memory counts once.
    pub fn size_bytes(&self, key: PartitionKey) -> Option<u64> {
        Some(self.state.borrow().partition(key)?.bytes())
    }

    /// The bytes that were appended to the partition since the lane was opened.
    pub fn appended_bytes(&self, key: PartitionKey) -> u64 {
        let state = self.state.borrow();
        state
            .partition(key)
            .map_or(0, |partition| partition.appended_bytes)
    }

    /// The leader epochs of the partition's records, in order, each with its first offset.
    pub fn leader_epochs(&self, key: PartitionKey) -> Vec<(LeaderEpoch, Offset)> {
        let state = self.state.borrow();
        let partition = state.partition(key);
        partition.map_or_else(Vec::new, |partition| partition.epochs.clone())
    }

    /// Moves the partition's log start up to `offset`, durably. If `offset` is after the log end,
    /// the log becomes empty and begins there. Creates the partition if it is unknown.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`] if the partition is dropped while this waits for its
    /// turn; if the lane stops before this is durable.
    pub async fn set_log_start(
        &self,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<(), StorageError> {
        let watch = self.drop_watches.watch(key);
        let control = self.control(RecordKind::LogStart, key, Some(offset), || watch.check());
        let sequence = control.await?;
        if planted::on("log-start-before-durable") {
            return Ok(());
        }
        self.wait_durable(sequence).await
    }

    /// Deletes the partition, durably. Its disk space is freed later, when a background task
    /// deletes or rewrites its tables. If the process ends before this returns, a part of the
    /// partition may remain. Call this again then.
    ///
    /// # Errors
    /// If the lane stops before this is durable.
    pub async fn drop_partition(&self, key: PartitionKey) -> Result<(), StorageError> {
        self.state.borrow_mut().partitions.forget_keyed(key);
        if self.state.borrow().partition(key).is_none() {
            // A waiting call may be about to create it.
            self.drop_watches.dropped(key);
            return Ok(());
        }
        let control = self.control(RecordKind::DropPartition, key, None, || Ok(()));
        let sequence = control.await?;
        self.drop_watches.dropped(key);
        self.wait_durable(sequence).await
    }

    /// The bytes of the lane's files on disk.
    pub fn disk_usage(&self) -> u64 {
        let stats = self.stats();
        stats.table_bytes + stats.wal_bytes
    }

    /// The lane's counters.
    pub fn stats(&self) -> LaneStats {
        let state = self.state.borrow();
        let held = state.memtables.unflushed_bytes() + state.wal.open_bytes();
        let wal_files = state.wal.ring.len() as u64;
        let cache = self.cache.counts();
        LaneStats {
            memtable_bytes: held as u64,
            memtables_frozen: state.memtables.frozen().len() as u64,
            memtables_kept_bytes: state.memtables.kept_bytes() as u64,
            tables: state.tables.len() as u64,
            table_bytes: state.tables.file_bytes(),
            dead_bytes: state.tables.waste_bytes(),
            wal_files,
            wal_bytes: wal_files * state.config.wal_file_bytes,
            partitions: state.partitions.len() as u64,
            table_read_bytes: cache.read_bytes,
            device_reads: self.table_files.requests.get(),
            device_read_bytes: self.table_files.requested_bytes.get(),
            cache_hits: cache.hits,
            cache_misses: cache.misses,
            cache_bytes: cache.bytes,
            damaged: state.damage.len() as u64,
            ..state.stats
        }
    }

    /// Writes all appended batches, ends the lane's tasks, and closes the WAL. Memtables are not
    /// flushed. The next start reads them from the WAL.
    ///
    /// # Errors
    /// If the lane has already stopped, or the disk fails. The next start is as after a crash then.
    pub async fn close(&self) -> Result<(), StorageError> {
        {
            let mut state = self.state.borrow_mut();
            if state.status == Status::Running {
                state.status = Status::Closing;
            }
        }
        self.wake_all();
        let tasks = self.tasks.take();
        for task in tasks {
            task.await;
        }
        if self.has_stopped() {
            return Err(self.stopped_error());
        }
        self.state.borrow_mut().status = Status::Stopped("closed".to_owned());
        self.retire_crash_buffer();
        Box::pin(self.close_wal()).await
    }

    /// Appends a control record and applies it. Waits until there is room. Before each attempt,
    /// `check` may end the call.
    async fn control(
        &self,
        kind: RecordKind,
        key: PartitionKey,
        offset: Option<Offset>,
        check: impl Fn() -> Result<(), StorageError>,
    ) -> Result<u64, StorageError> {
        loop {
            check()?;
            let applied = apply(&mut self.state.borrow_mut(), kind, key, offset);
            self.wal_wake.notify_one();
            match applied {
                Ok(sequence) => {
                    self.keeper_wake.notify_one();
                    return Ok(sequence);
                }
                Err(error) => self.wait_to_control(error).await?,
            }
        }
    }

    /// Waits until a control record that was refused with `error` can be tried again.
    async fn wait_to_control(&self, error: AppendError) -> Result<(), StorageError> {
        match error {
            // Control records free disk space, so they wait for it, whereas batches are refused.
            AppendError::Full | AppendError::NoSpace => self.turned(State::is_writable).await,
            AppendError::BeingCut => self.durable_wake.notified().await,
            _ => return Err(self.stopped_error()),
        }
        Ok(())
    }

    async fn wait_durable(&self, sequence: u64) -> Result<(), StorageError> {
        loop {
            {
                let state = self.state.borrow();
                if state.wal.durable().sequence > sequence {
                    return Ok(());
                }
                if let Status::Stopped(reason) = &state.status {
                    return Err(StorageError::Stopped {
                        reason: reason.clone(),
                    });
                }
            }
            self.durable_wake.notified().await;
        }
    }

    fn stopped_error(&self) -> StorageError {
        let reason = match &self.state.borrow().status {
            Status::Stopped(reason) => reason.clone(),
            Status::Closing | Status::Running => "closing".to_owned(),
        };
        StorageError::Stopped { reason }
    }

    /// Stops the lane after a failed write. A retry would not be safe, so nothing is written from
    /// now on.
    fn fail(&self, error: &StorageError) {
        {
            let mut state = self.state.borrow_mut();
            if matches!(state.status, Status::Stopped(_)) {
                return;
            }
            state.status = Status::Stopped(error.to_string());
        }
        tracing::error!(dir = %self.dir.display(), %error, "a lane stopped");
        if let Some(observer) = self.observer() {
            observer.failed(error);
        }
        self.wake_all();
    }

    /// Writes nothing more, because the disk has failed in another lane. The owner is not informed.
    pub fn stop_writing(&self) {
        if !self.has_stopped() {
            self.state.borrow_mut().status = Status::Stopped("its disk has failed".to_owned());
            self.wake_all();
        }
    }

    fn observer(&self) -> Option<Rc<dyn LaneObserver>> {
        self.observer.borrow().as_ref()?.upgrade()
    }

    fn wake_all(&self) {
        let all = [
            &self.wal_wake,
            &self.wal_ready,
            &self.prepare_wake,
            &self.memory_wake,
            &self.keeper_wake,
            &self.delete_wake,
            &self.scrub_wake,
            &self.durable_wake,
            &self.writable_wake,
        ];
        for notify in all {
            notify.notify_one();
            notify.notify_all();
        }
    }

    fn is_ending(&self) -> bool {
        self.state.borrow().status != Status::Running
    }

    /// Whether the lane has failed, or was closed.
    pub fn has_stopped(&self) -> bool {
        matches!(self.state.borrow().status, Status::Stopped(_))
    }
}

/// Adds a control record to the WAL buffer and applies it to the state.
fn apply(
    state: &mut State,
    kind: RecordKind,
    key: PartitionKey,
    offset: Option<Offset>,
) -> Result<u64, AppendError> {
    let is_being_cut = state.partition(key).is_some_and(|known| known.is_being_cut);
    if kind == RecordKind::LogStart && is_being_cut {
        return Err(AppendError::BeingCut);
    }
    let field = offset.map(|offset| offset.0.to_le_bytes());
    let sequence = state.append_control(kind, key, field.as_ref().map_or(&[], |bytes| bytes))?;
    match (kind, offset) {
        (RecordKind::LogStart, Some(offset)) => state.apply_log_start(key, offset, sequence),
        (RecordKind::DropPartition, None) => {
            state.remove(key);
        }
        _ => unreachable!("a log start has an offset, and a drop has none"),
    }
    Ok(sequence)
}
