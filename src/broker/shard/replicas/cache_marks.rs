//! Marker files for the topics whose batches are acknowledged before their sync (`write.caching`).
//!
//! A core syncs a topic's **mark** before it first acknowledges an unsynced batch, and removes the
//! mark after the last sync. So a mark that exists at a start means that the node may have lost
//! acknowledged records of that topic. Nothing else shows that: the setting may have changed since,
//! and a lost commit need not leave a torn tail in the log.
//!
//! A mark is the empty file `caching/TOPIC-CORE`, with the topic's id in hexadecimal.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_shards::sync::Line;
use streambus_shards::{CoreId, DiskError, File, OpenOptions, disk, sleep, spawn, yield_if_needed};

use crate::Messenger;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::lifecycle::Lifecycle;
use crate::parts::{BaseParts, ReplicaParts};

const DIRECTORY: &str = "caching";
/// How long to wait before a mark is tried again, if its topic has unsynced batches or the disk
/// returned an error.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Whether a replica acknowledges batches before their sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caching {
    Off,
    /// The topic wants caching, but its mark is not durable yet.
    Unmarked,
    On,
}

/// The marks of one core.
pub(crate) struct CacheMarks {
    /// Set once the controller knows of the marks of earlier starts. No mark changes before that.
    directory: OnceCell<PathBuf>,
    /// The topics whose marks are on disk.
    durable: RefCell<BTreeSet<TopicId>>,
    /// The topics that may need a mark, or may no longer need theirs.
    due: RefCell<BTreeSet<TopicId>>,
    /// The topics whose cached records a failed disk may have lost. Their marks stay.
    kept: RefCell<BTreeSet<TopicId>>,
    /// Whether the background task that updates the marks is running.
    has_task: Cell<bool>,
    /// A lock, so that the background task and the shutdown never change a mark at the same time.
    line: Rc<Line>,
    core: CoreId,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lifecycle: Rc<Lifecycle>,
}

/// The marks that earlier starts have left in a data directory.
pub struct LeftMarks {
    directory: PathBuf,
    /// The topic and the file name of each mark.
    marks: Vec<(TopicId, String)>,
}

impl LeftMarks {
    /// Lists the marks in a data directory.
    ///
    /// # Errors
    /// If the disk fails. The node must not serve then.
    pub fn of(data_dir: &Path) -> Result<LeftMarks, DiskError> {
        let directory = data_dir.join(DIRECTORY);
        let names = match disk::list(&directory) {
            Err(DiskError::NotFound { .. }) => Vec::new(),
            listed => listed?,
        };
        let marks = names
            .into_iter()
            .filter_map(|name| Some((topic_of(&name)?, name)))
            .collect();
        Ok(LeftMarks { directory, marks })
    }

    /// The topics that have a mark, each once.
    pub fn topics(&self) -> Vec<TopicId> {
        let topics: BTreeSet<TopicId> = self.marks.iter().map(|(topic, _)| *topic).collect();
        topics.into_iter().collect()
    }

    /// Removes the marks. Call this once the controller knows of them.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn remove(self) -> Result<(), DiskError> {
        for (_, name) in &self.marks {
            disk::remove_file(&self.directory.join(name)).await?;
        }
        disk::sync_dir(&self.directory).await
    }
}

fn file_name(topic: TopicId, core: u16) -> String {
    format!("{:032x}-{core}", u128::from_be_bytes(topic.0))
}

fn topic_of(name: &str) -> Option<TopicId> {
    let bits = u128::from_str_radix(name.split_once('-')?.0, 16).ok()?;
    Some(TopicId(bits.to_be_bytes()))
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
            core: base.core,
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lifecycle: Rc::clone(&base.lifecycle),
        }
    }

    fn begin(self: &Rc<Self>, data_dir: &Path) {
        self.directory.get_or_init(|| data_dir.join(DIRECTORY));
        self.update_due_marks();
    }

    /// The caching state for a replica of this topic. If the topic's mark does not match
    /// `is_wanted`, the mark becomes due. So call [`CacheMarks::update_due_marks`] afterwards.
    pub(crate) fn caching(&self, topic: TopicId, is_wanted: bool) -> Caching {
        let is_marked = self.durable.borrow().contains(&topic);
        if is_marked != is_wanted {
            self.due.borrow_mut().insert(topic);
        }
        match (is_wanted, is_marked) {
            (false, _) => Caching::Off,
            (true, false) => Caching::Unmarked,
            (true, true) => Caching::On,
        }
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

    /// Removes the marks of synced topics. Call this after the lanes are closed.
    pub(crate) async fn end_caching(&self) {
        let topics = self.durable.borrow().clone();
        for topic in topics {
            self.settle_mark(topic).await;
        }
    }

    /// Writes or removes the mark of a topic, as its replicas need. Returns `false` if that must be
    /// tried again, because of unsynced batches or a disk error.
    async fn settle_mark(&self, topic: TopicId) -> bool {
        let turn = self.line.join();
        turn.first().await;
        let mut is_wanted = self.kept.borrow().contains(&topic);
        let mut has_cached = false;
        for hosted in self
            .image
            .keys_of(topic)
            .filter_map(|key| self.partitions.get(key))
        {
            is_wanted |= hosted.caching() != Caching::Off && !self.lifecycle.is_stopping();
            has_cached |= hosted.partition.has_cached();
        }
        if planted::on("unmark-before-the-sync") {
            has_cached = false;
        }
        if is_wanted == self.durable.borrow().contains(&topic) {
            return true;
        }
        if !is_wanted && has_cached {
            return false;
        }
        let changed = self.change_mark(topic, is_wanted).await;
        if let Err(error) = &changed {
            tracing::warn!(%error, "a mark of write.caching was not changed, so its topic syncs as usual; check the disk");
        }
        changed.is_ok()
    }

    async fn change_mark(&self, topic: TopicId, is_wanted: bool) -> Result<(), DiskError> {
        let directory = self
            .directory
            .get()
            .expect("no mark changes before it is set");
        let path = directory.join(file_name(topic, self.core.0));
        if !is_wanted {
            let was_marked = self.durable.borrow_mut().remove(&topic);
            assert!(was_marked, "the mark of {topic:?} is removed twice");
            self.switch_caching(topic, false);
            disk::remove_file(&path).await?;
            return disk::sync_dir(directory).await;
        }
        disk::make_dir_all(directory).await?;
        let options = OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        };
        File::open(&path, options).await?.datasync().await?;
        disk::sync_dir(directory).await?;
        let is_new = self.durable.borrow_mut().insert(topic);
        assert!(is_new, "the mark of {topic:?} is written twice");
        self.switch_caching(topic, true);
        // The setting may have changed meanwhile.
        self.due.borrow_mut().insert(topic);
        Ok(())
    }

    fn switch_caching(&self, topic: TopicId, is_marked: bool) {
        for mut hosted in self
            .image
            .keys_of(topic)
            .filter_map(|key| self.partitions.get_mut(key))
        {
            hosted.set_marked(is_marked);
        }
    }
}

/// Begins to write marks, and to report the logs that the controller waits for after a crash. Call
/// this once the cluster has accepted this start.
pub fn begin_caching(replicas: &ReplicaParts, messenger: &Messenger, data_dir: &Path) {
    replicas.marks.begin(data_dir);
    replicas.log_reports.report_awaited_logs(messenger);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_mark_never_changes() {
        let topic = TopicId([1; 16]);
        let name = "01010101010101010101010101010101-7";
        assert_eq!(file_name(topic, 7), name);
        assert_eq!(topic_of(name), Some(topic));
        assert_eq!(topic_of("read-me"), None);
    }
}
