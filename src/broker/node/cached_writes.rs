//! Recovers the records that the last process acknowledged before their sync (`write.caching`).
//!
//! 1. Each core replays the crash buffers of its lanes, when it opens them.
//! 2. The controller learns of the topics that may have lost records, and begins new leader epochs.
//! 3. The marks and the buffers are removed. Only then does the node serve.
//!
//! The buffer of a lane whose disk is away counts as lost in step 2, because it may not last until
//! the disk is back. But it stays, with its mark, for the first start that opens the lane. Nothing
//! writes to the lane before that, so the replay is the same as if the last commits had ended.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use streambus_broker_shard::replicas::LeftMarks;
use streambus_metadata::commands::LoseCache;
use streambus_metadata::{Command, NodeId};
use streambus_settings::Config;
use streambus_shards::{DiskError, SurvivingMemory, disk, sleep};
use streambus_storage::{Lane, Recovery, StorageError};

/// The most topics in one request to the controller.
const TOPICS_MAX: usize = 1_000;
/// How often a core looks whether another has finished the last two steps.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// What the last process has left. All threads of a start share this.
pub(super) struct CachedWrites {
    marks: LeftMarks,
    tmpfs: Option<PathBuf>,
    /// The number of crash buffers that the cores have replayed.
    replayed: AtomicUsize,
    /// For each lane with a buffer, whether it is open and needs the buffer no more.
    opened_lanes: BTreeMap<u16, AtomicBool>,
    is_settled: AtomicBool,
}

impl CachedWrites {
    pub(super) fn find(config: &Config) -> Result<CachedWrites, DiskError> {
        let marks = LeftMarks::of(Path::new(&config.data.dir))?;
        let lanes = marks
            .buffers()
            .map(|(lane, ..)| (lane, AtomicBool::new(false)));
        let opened_lanes = lanes.collect();
        Ok(CachedWrites {
            opened_lanes,
            is_settled: AtomicBool::new(marks.is_empty()),
            marks,
            tmpfs: config.storage.crash_buffer_dir.as_ref().map(PathBuf::from),
            replayed: AtomicUsize::new(0),
        })
    }

    /// Replays the crash buffer of a lane that was just opened, if it had one.
    pub(super) async fn replay(
        &self,
        number: u16,
        mut opened: (Rc<Lane>, Recovery),
    ) -> Result<(Rc<Lane>, Recovery), StorageError> {
        for (_, id, mark) in self.marks.buffers().filter(|(lane, ..)| *lane == number) {
            // The records may be there, so an error must not pass for a missing buffer.
            let found = SurvivingMemory::find(self.tmpfs.as_deref(), id, &mark);
            let found = found.map_err(|error| {
                let source = disk::failure(&mark, "the replay", std::io::Error::other(error));
                StorageError::Disk { file: mark, source }
            })?;
            let Some(memory) = found else {
                tracing::warn!(
                    lane = number,
                    "the crash buffer of a lane is gone, as after a power failure"
                );
                continue;
            };
            let (lane, recovery) = opened;
            let replay = Box::pin(lane.replay_crash_buffer(recovery, memory));
            let (lane, recovery, batches) = replay.await?;
            opened = (lane, recovery);
            if let Some(batches) = batches {
                self.replayed.fetch_add(1, Ordering::AcqRel);
                tracing::info!(lane = number, batches, "replayed a crash buffer");
            } else {
                tracing::warn!(
                    lane = number,
                    "the crash buffer of a lane is damaged or belongs to another state of the lane, so it is not replayed"
                );
            }
        }
        if let Some(is_open) = self.opened_lanes.get(&number) {
            is_open.store(true, Ordering::Release);
        }
        Ok(opened)
    }

    /// The ids of the buffers that still exist, and whose lanes this start has not opened.
    fn waiting_buffers(&self) -> Vec<u64> {
        let mut waiting = Vec::new();
        for (lane, id, mark) in self.marks.buffers() {
            let is_gone = || {
                let found = SurvivingMemory::find(self.tmpfs.as_deref(), id, &mark);
                matches!(found, Ok(None))
            };
            if !self.opened_lanes[&lane].load(Ordering::Acquire) && !is_gone() {
                tracing::warn!(
                    lane,
                    "the crash buffer of an offline lane is kept; to get its records, start the node with the disk before the machine restarts"
                );
                waiting.push(id);
            }
        }
        waiting
    }

    /// Reports the topics that may have lost records, and removes what the last process has left.
    /// Call this once all lanes are open, and before any core writes marks of its own.
    pub(super) async fn settle(
        &self,
        node: NodeId,
        submit: impl AsyncFn(Command) -> Result<(), String>,
    ) -> Result<(), String> {
        let topics = self
            .marks
            .lost_topics(self.replayed.load(Ordering::Acquire));
        if !topics.is_empty() {
            tracing::warn!(
                topics = topics.len(),
                "the node has crashed, so its replicas of topics with write.caching may lack records; they copy those from other replicas, if there are any"
            );
        }
        for topics in topics.chunks(TOPICS_MAX).map(<[_]>::to_vec) {
            submit(LoseCache { node, topics }.into()).await?;
        }
        let removed = self.marks.remove(&self.waiting_buffers()).await;
        removed.map_err(|error| format!("{error}; check the disk, and start the node again"))?;
        // These are the buffers of this node, and those of nodes whose directories were deleted.
        SurvivingMemory::remove_orphans(self.tmpfs.as_deref());
        self.is_settled.store(true, Ordering::Release);
        Ok(())
    }

    /// Waits until [`CachedWrites::settle`] has ended, if there were marks.
    pub(super) async fn settled(&self) {
        while !self.is_settled.load(Ordering::Acquire) {
            sleep(POLL_INTERVAL).await;
        }
    }
}
