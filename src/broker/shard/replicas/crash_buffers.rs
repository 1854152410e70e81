//! Gives a lane a crash buffer for as long as it has replicas with `write.caching=local`.
//!
//! The mark of a buffer is durable before the buffer takes a batch, and is removed after its last
//! batch is synced. So a start knows each buffer that it must find: see `left_marks`. A lane
//! without a buffer syncs, and the core tells the controller why.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::ReportBuffer;
use streambus_metadata::tables::MissingBuffer;
use streambus_metadata::tables::missing_buffers::REASON_CHARS_MAX;
use streambus_proto::partition::PartitionKey;
use streambus_settings::Config;
use streambus_shards::sync::{Line, Notify, either};
use streambus_shards::{
    DiskError, SurvivalError, SurvivingMemory, disk, rng_u64, sleep, spawn, timeout,
};
use streambus_storage::Lane;

use super::left_marks::{Mark, create_mark, marks_directory, remove_mark};
use crate::Messenger;
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lifecycle::Lifecycle;
use crate::parts::BaseParts;

/// How often a core checks that its buffers still exist, and tries to get those that it lacks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The crash buffers of one core's lanes.
pub(crate) struct CrashBuffers {
    /// Set once the marks of earlier starts are gone. No buffer is created before that.
    plan: OnceCell<BufferPlan>,
    /// The replicas that want a buffer, by lane. No set is empty.
    wanted: RefCell<BTreeMap<u16, BTreeSet<PartitionKey>>>,
    /// The marks of the lanes that have a buffer.
    marks: RefCell<BTreeMap<u16, PathBuf>>,
    /// The lanes that want a buffer and have failed to get one.
    missing: RefCell<BTreeMap<u16, MissingBuffer>>,
    /// Whether the background task that updates the buffers is running.
    has_task: Cell<bool>,
    lanes_changed: Notify,
    /// A lock, so that the background task and the shutdown never change a buffer at the same time.
    line: Rc<Line>,
    image: Rc<CoreImage>,
    lanes: Rc<Lanes>,
    lifecycle: Rc<Lifecycle>,
}

/// How a core creates buffers.
struct BufferPlan {
    marks_directory: PathBuf,
    tmpfs: Option<PathBuf>,
    bytes: usize,
    controller: Messenger,
}

/// Why a lane gets no buffer.
#[derive(Debug, thiserror::Error)]
enum BufferObstacle {
    #[error("storage.crash_buffer_bytes is 0")]
    TurnedOff,
    #[error("{0}; set storage.crash_buffer_dir to a tmpfs with room that outlasts the process")]
    NoMemory(#[from] SurvivalError),
    /// Without the error's path, which is new at each attempt.
    #[error("its mark can't be written to the data directory; check the disk and its free space")]
    NoMark(#[from] DiskError),
}

impl CrashBuffers {
    pub(super) fn new(base: &BaseParts) -> CrashBuffers {
        CrashBuffers {
            plan: OnceCell::default(),
            wanted: RefCell::default(),
            marks: RefCell::default(),
            missing: RefCell::default(),
            has_task: Cell::default(),
            lanes_changed: Notify::default(),
            line: Rc::default(),
            image: Rc::clone(&base.image),
            lanes: Rc::clone(&base.lanes),
            lifecycle: Rc::clone(&base.lifecycle),
        }
    }

    pub(super) fn begin(self: &Rc<Self>, config: &Config, controller: &Messenger) {
        self.plan.get_or_init(|| BufferPlan {
            marks_directory: marks_directory(config.data.dir.as_ref()),
            tmpfs: config.storage.crash_buffer_dir.as_ref().map(PathBuf::from),
            bytes: config.storage.crash_buffer_bytes,
            controller: controller.clone(),
        });
        self.update_soon();
    }

    /// Records whether a replica in this lane wants a buffer.
    pub(super) fn set_wanted(self: &Rc<Self>, key: PartitionKey, lane: u16, is_wanted: bool) {
        let mut wanted = self.wanted.borrow_mut();
        let was_wanted = wanted.contains_key(&lane);
        if is_wanted {
            wanted.entry(lane).or_default().insert(key);
        } else if let Some(keys) = wanted.get_mut(&lane)
            && keys.remove(&key)
            && keys.is_empty()
        {
            wanted.remove(&lane);
        }
        let has_changed = wanted.contains_key(&lane) != was_wanted;
        drop(wanted);
        if has_changed {
            self.update_soon();
        }
    }

    /// Wakes the background task, or starts it. The task ends when no lane wants or has a buffer.
    fn update_soon(self: &Rc<Self>) {
        if self.has_task.get() {
            return self.lanes_changed.notify_one();
        }
        if self.plan.get().is_none() || self.is_idle() {
            return;
        }
        self.has_task.set(true);
        let buffers = Rc::clone(self);
        spawn(async move {
            while !buffers.is_idle() && !buffers.lifecycle.is_stopping() {
                buffers.settle_all().await;
                buffers.report().await;
                either(sleep(CHECK_INTERVAL), buffers.lanes_changed.notified()).await;
            }
            buffers.has_task.set(false);
        })
        .detach();
    }

    /// The buffer of a failed lane stays for the next start.
    fn is_idle(&self) -> bool {
        let marks = self.marks.borrow();
        self.wanted.borrow().is_empty() && marks.keys().all(|lane| self.lanes.has_failed(*lane))
    }

    /// Frees the buffers whose batches are synced. Call this after the lanes are closed.
    pub(super) async fn end(&self) {
        if self.has_task.get() || !self.marks.borrow().is_empty() {
            self.settle_all().await;
        }
    }

    async fn settle_all(&self) {
        let turn = self.line.join();
        turn.first().await;
        for (number, lane) in self.lanes.working() {
            let is_wanted =
                self.wanted.borrow().contains_key(&number) && !self.lifecycle.is_stopping();
            if is_wanted && lane.has_crash_buffer() {
                continue;
            }
            // A buffer whose file was deleted is replaced, because it protects nothing.
            let has_none = self.release(number, lane).await;
            if is_wanted && has_none {
                let created = self.create(number, lane).await;
                self.note_outcome(number, created);
            }
        }
    }

    /// Frees the buffer of a lane, if it has one. Returns `false` while that has unsynced batches.
    async fn release(&self, number: u16, lane: &Lane) -> bool {
        if !self.marks.borrow().contains_key(&number) {
            return true;
        }
        let Some(memory) = lane.release_crash_buffer() else {
            return false;
        };
        let mark = self.marks.borrow_mut().remove(&number);
        if let Err(error) = remove_mark(&mark.expect("checked above")).await {
            tracing::warn!(%error, "the mark of a crash buffer stays, so a crash would count as a power failure; check the disk");
        }
        memory.remove().await;
        true
    }

    async fn create(&self, number: u16, lane: &Lane) -> Result<(), BufferObstacle> {
        let plan = self
            .plan
            .get()
            .expect("nothing is wanted of a core without it");
        if plan.bytes == 0 {
            return Err(BufferObstacle::TurnedOff);
        }
        let id = rng_u64();
        let name = Mark::Buffer { lane: number, id }.file_name();
        let mark = plan.marks_directory.join(name);
        if !disk::exists(&plan.marks_directory) {
            disk::make_dir_all(&plan.marks_directory).await?;
        }
        let memory = SurvivingMemory::create(plan.tmpfs.as_deref(), id, &mark, plan.bytes).await?;
        // The buffer gets its header first. Otherwise a crash in between would look like a loss.
        lane.attach_crash_buffer(memory);
        self.marks.borrow_mut().insert(number, mark.clone());
        if let Err(error) = create_mark(&mark).await {
            self.release(number, lane).await;
            return Err(error.into());
        }
        lane.open_crash_buffer();
        Ok(())
    }

    /// Remembers why a lane has no buffer, and logs each new reason.
    fn note_outcome(&self, lane: u16, created: Result<(), BufferObstacle>) {
        let mut missing = self.missing.borrow_mut();
        let Err(obstacle) = created else {
            missing.remove(&lane);
            return;
        };
        let reason: String = obstacle
            .to_string()
            .chars()
            .take(REASON_CHARS_MAX)
            .collect();
        if missing
            .get(&lane)
            .is_none_or(|known| known.reason != reason)
        {
            tracing::warn!(
                lane,
                reason,
                "a lane has no crash buffer, so its topics with write.caching=local sync as usual"
            );
            missing.insert(lane, MissingBuffer { reason });
        }
    }

    /// Tells the controller what it does not know of the lanes that want a buffer.
    async fn report(&self) {
        let plan = self.plan.get().expect("no task runs without it");
        let lanes: Vec<u16> = self.wanted.borrow().keys().copied().collect();
        for number in lanes {
            let missing = self.missing.borrow().get(&number).cloned();
            let news = self.image.with(|image| {
                let lane = (image.node(), number);
                let is_known = image.table::<MissingBuffer>().get(&lane) == missing.as_ref();
                (!is_known).then_some(ReportBuffer { lane, missing })
            });
            if let Some(report) = news {
                // The next round reports again, if need be. It must come soon even without a
                // controller, because it also notices deleted buffers.
                let _ = timeout(CHECK_INTERVAL, plan.controller.submit(report.into())).await;
            }
        }
    }
}
