//! Marker files for the topics whose batches are acknowledged before their sync (`write.caching`).
//!
//! A core syncs a topic's **mark** before it first acknowledges an unsynced batch, and removes the
//! mark after the last sync. So a mark that exists at a start means that the node may have lost
//! acknowledged records of that topic. Nothing else shows that: the setting may have changed since,
//! and a lost commit need not leave a torn tail in the log.
//!
//! A topic has one mark at a time on a core, for one [`CachingMode`]. So the batches of one mode
//! are synced before those of another count. `left_marks` has the names of the files.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchView;
use streambus_settings::Config;
use streambus_settings::caching::CachingMode;
use streambus_shards::sync::Line;
use streambus_shards::{CoreId, DiskError, now, sleep, spawn, yield_if_needed};

use super::crash_buffers::CrashBuffers;
use super::left_marks::{Mark, create_mark, marks_directory, remove_mark};
use crate::Messenger;
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::lifecycle::Lifecycle;
use crate::parts::{BaseParts, ReplicaParts};

/// How long to wait before a mark is tried again, if its topic has unsynced batches or the disk
/// returned an error.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Whether a replica acknowledges batches before their sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caching {
    Off,
    /// The topic wants caching, but its mark is not durable yet.
    Unmarked(CachingMode),
    On(CachingMode),
}

impl Caching {
    /// The state of a replica whose topic wants one mode, and has the mark of one.
    pub(crate) fn new(wanted: Option<CachingMode>, marked: Option<CachingMode>) -> Caching {
        match wanted {
            None => Caching::Off,
            Some(mode) if marked == wanted => Caching::On(mode),
            Some(mode) => Caching::Unmarked(mode),
        }
    }

    pub(crate) fn wanted(self) -> Option<CachingMode> {
        match self {
            Caching::Off => None,
            Caching::Unmarked(mode) | Caching::On(mode) => Some(mode),
        }
    }

    pub(crate) fn is_on(self) -> bool {
        matches!(self, Caching::On(_))
    }
}

impl HostedPartition {
    /// Lets the batch that was just appended count before its sync, if it may. The log ended at
    /// `from` before it. Call this only while caching is on.
    pub(crate) fn cache_newest(
        &mut self,
        key: PartitionKey,
        from: Offset,
        leader_epoch: LeaderEpoch,
        batch: &BatchView<'_>,
    ) {
        let needs_buffer = self.caching() == Caching::On(CachingMode::Local);
        let lane = Rc::clone(self.lane());
        let secure = || {
            let mut is_safe = !needs_buffer || lane.buffer_newest(key, from, leader_epoch, batch);
            if planted::on("acknowledge-without-a-buffer") {
                is_safe = true;
            }
            is_safe
        };
        self.partition
            .cache(from, batch, now().since_start(), secure);
    }
}

/// The marks of one core.
pub(crate) struct CacheMarks {
    /// Set once the controller knows of the marks of earlier starts. No mark changes before that.
    directory: OnceCell<PathBuf>,
    /// The topics whose marks are on disk.
    durable: RefCell<BTreeMap<TopicId, CachingMode>>,
    /// The topics that may need a mark, or may no longer need theirs.
    due: RefCell<BTreeSet<TopicId>>,
    /// The topics whose cached records a failed disk may have lost. Their marks stay.
    kept: RefCell<BTreeSet<TopicId>>,
    /// Whether the background task that updates the marks is running.
    has_task: Cell<bool>,
    /// A lock, so that the background task and the shutdown never change a mark at the same time.
    line: Rc<Line>,
    buffers: Rc<CrashBuffers>,
    core: CoreId,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lifecycle: Rc<Lifecycle>,
}

impl CacheMarks {
    pub(crate) fn new(base: &BaseParts) -> CacheMarks {
        CacheMarks {
            directory: OnceCell::default(),
            durable: RefCell::default(),
            due: RefCell::default(),
            kept: RefCell::default(),
            has_task: Cell::default(),
            line: Rc::default(),
            buffers: Rc::new(CrashBuffers::new(base)),
            core: base.core,
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lifecycle: Rc::clone(&base.lifecycle),
        }
    }

    fn begin(self: &Rc<Self>, config: &Config, controller: &Messenger) {
        let data_dir = Path::new(&config.data.dir);
        self.directory.get_or_init(|| marks_directory(data_dir));
        self.update_due_marks();
        self.buffers.begin(config, controller);
    }

    /// The caching state for a replica in this lane. If the topic's mark does not match `wanted`,
    /// the mark becomes due. So call [`CacheMarks::update_due_marks`] afterwards.
    pub(crate) fn caching(
        &self,
        key: PartitionKey,
        lane: u16,
        wanted: Option<CachingMode>,
    ) -> Caching {
        let marked = self.durable.borrow().get(&key.topic).copied();
        if marked != wanted {
            self.due.borrow_mut().insert(key.topic);
        }
        let wants_buffer = wanted == Some(CachingMode::Local);
        self.buffers.set_wanted(key, lane, wants_buffer);
        Caching::new(wanted, marked)
    }

    /// Leaves the mark of a topic for the next start.
    pub(crate) fn keep_for_next_start(&self, topic: TopicId) {
        self.kept.borrow_mut().insert(topic);
    }

    /// Writes and removes the marks that are due, in the background.
    pub(crate) fn update_due_marks(self: &Rc<Self>) {
        if self.directory.get().is_none() || self.due.borrow().is_empty() || self.has_task.get() {
            return;
        }
        self.has_task.set(true);
        let marks = Rc::clone(self);
        spawn(async move {
            while !marks.due.borrow().is_empty() && !marks.lifecycle.is_stopping() {
                let mut is_done = true;
                for topic in marks.due.take() {
                    if !marks.settle_mark(topic).await {
                        marks.due.borrow_mut().insert(topic);
                        is_done = false;
                    }
                    yield_if_needed().await;
                }
                if !is_done {
                    sleep(RETRY_AFTER).await;
                }
            }
            let had_task = marks.has_task.replace(false);
            assert!(had_task, "two tasks update the marks");
        })
        .detach();
    }

    /// Removes the marks of synced topics, and the buffers. Call this after the lanes are closed.
    pub(crate) async fn end_caching(&self) {
        let topics = self.durable.borrow().clone();
        for topic in topics.into_keys() {
            self.settle_mark(topic).await;
        }
        self.buffers.end().await;
    }

    /// Writes or removes the mark of a topic, as its replicas need. Returns `false` if that must be
    /// tried again, because of unsynced batches or a disk error.
    async fn settle_mark(&self, topic: TopicId) -> bool {
        let turn = self.line.join();
        turn.first().await;
        let marked = self.durable.borrow().get(&topic).copied();
        let mut wanted = marked.filter(|_| self.kept.borrow().contains(&topic));
        let mut has_cached = false;
        for hosted in self
            .image
            .keys_of(topic)
            .filter_map(|key| self.partitions.get(key))
        {
            if !self.lifecycle.is_stopping() {
                wanted = wanted.or(hosted.caching().wanted());
            }
            has_cached |= hosted.partition.has_cached();
        }
        if planted::on("unmark-before-the-sync") {
            has_cached = false;
        }
        let Some(mode) = marked.or(wanted).filter(|_| marked != wanted) else {
            return true;
        };
        if marked.is_some() && has_cached {
            return false;
        }
        let changed = self.change_mark(topic, mode).await;
        if wanted.is_some() {
            // The mark of another mode may be next, or the setting may have changed meanwhile.
            self.due.borrow_mut().insert(topic);
        }
        if let Err(error) = &changed {
            tracing::warn!(%error, "a mark of write.caching was not changed, so its topic syncs as usual; check the disk");
        }
        changed.is_ok()
    }

    /// Removes the mark of a topic if it has one, and otherwise writes the mark for `mode`.
    async fn change_mark(&self, topic: TopicId, mode: CachingMode) -> Result<(), DiskError> {
        let directory = self
            .directory
            .get()
            .expect("no mark changes before it is set");
        let core = self.core.0;
        let path = directory.join(Mark::Topic { topic, core, mode }.file_name());
        let removed = self.durable.borrow_mut().remove(&topic);
        if let Some(removed) = removed {
            assert_eq!(removed, mode, "{topic:?} has another mark");
            self.switch_caching(topic, None);
            return remove_mark(&path).await;
        }
        create_mark(&path).await?;
        let before = self.durable.borrow_mut().insert(topic, mode);
        assert!(before.is_none(), "the mark of {topic:?} is written twice");
        self.switch_caching(topic, Some(mode));
        Ok(())
    }

    fn switch_caching(&self, topic: TopicId, marked: Option<CachingMode>) {
        for mut hosted in self
            .image
            .keys_of(topic)
            .filter_map(|key| self.partitions.get_mut(key))
        {
            hosted.set_marked(marked);
        }
    }
}

/// Begins to write marks, and to report the logs that the controller waits for after a crash. Call
/// this once the controller knows of the marks of earlier starts, and has accepted this start.
pub fn begin_caching(replicas: &ReplicaParts, messenger: &Messenger, config: &Config) {
    replicas.marks.begin(config, messenger);
    replicas.log_reports.report_awaited_logs(messenger);
}
