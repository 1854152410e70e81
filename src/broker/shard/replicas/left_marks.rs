//! The marks of `write.caching` as files, and what they tell a start.
//!
//! A mark is an empty file in `caching/` of the data directory. A clean stop leaves only those of
//! offline lanes.
//!
//! | Name | Says |
//! |---|---|
//! | `TOPIC-CORE` | acknowledged records of the topic may have been only in the process's memory |
//! | `TOPIC-CORE-local` | they may have been only in crash buffers |
//! | `lane-LANE-ID` | the lane had the crash buffer with this id |
//!
//! Ids are hexadecimal. Topics of the second kind have lost nothing if each buffer was replayed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_settings::caching::CachingMode;
use streambus_shards::{DiskError, File, OpenOptions, disk};

/// What the name of a mark says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    Topic {
        topic: TopicId,
        core: u16,
        mode: CachingMode,
    },
    Buffer {
        lane: u16,
        id: u64,
    },
}

impl Mark {
    pub(super) fn file_name(self) -> String {
        match self {
            Mark::Topic { topic, core, mode } => {
                let suffix = match mode {
                    CachingMode::Replicas => "",
                    CachingMode::Local => "-local",
                };
                format!("{:032x}-{core}{suffix}", u128::from_be_bytes(topic.0))
            }
            Mark::Buffer { lane, id } => format!("lane-{lane}-{id:016x}"),
        }
    }

    fn of(name: &str) -> Option<Mark> {
        let parts: Vec<&str> = name.split('-').collect();
        let (topic, core, mode) = match parts[..] {
            ["lane", lane, id] => {
                let lane = lane.parse().ok()?;
                let id = u64::from_str_radix(id, 16).ok()?;
                return Some(Mark::Buffer { lane, id });
            }
            [topic, core] => (topic, core, CachingMode::Replicas),
            [topic, core, "local"] => (topic, core, CachingMode::Local),
            _ => return None,
        };
        let topic = TopicId(u128::from_str_radix(topic, 16).ok()?.to_be_bytes());
        let core = core.parse().ok()?;
        Some(Mark::Topic { topic, core, mode })
    }
}

pub(super) fn marks_directory(data_dir: &Path) -> PathBuf {
    data_dir.join("caching")
}

/// Creates a mark and its directory durably.
pub(super) async fn create_mark(path: &Path) -> Result<(), DiskError> {
    let directory = path.parent().expect("a mark is in a directory");
    disk::make_dir_all(directory).await?;
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    File::open(path, options).await?.datasync().await?;
    disk::sync_dir(directory).await
}

/// Removes a mark durably, if it exists.
pub(super) async fn remove_mark(path: &Path) -> Result<(), DiskError> {
    match disk::remove_file(path).await {
        Err(DiskError::NotFound { .. }) => return Ok(()),
        removed => removed?,
    }
    disk::sync_dir(path.parent().expect("a mark is in a directory")).await
}

/// The marks that earlier starts have left in a data directory.
pub struct LeftMarks {
    directory: PathBuf,
    /// Each mark, with its file name.
    marks: Vec<(Mark, String)>,
}

impl LeftMarks {
    /// Lists the marks in a data directory.
    ///
    /// # Errors
    /// If the disk fails. The node must not serve then.
    pub fn of(data_dir: &Path) -> Result<LeftMarks, DiskError> {
        let directory = marks_directory(data_dir);
        let names = match disk::list(&directory) {
            Err(DiskError::NotFound { .. }) => Vec::new(),
            listed => listed?,
        };
        let marks = names
            .into_iter()
            .filter_map(|name| Some((Mark::of(&name)?, name)))
            .collect();
        Ok(LeftMarks { directory, marks })
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// The crash buffers: the lane, the id and the path of the mark of each.
    pub fn buffers(&self) -> impl Iterator<Item = (u16, u64, PathBuf)> {
        self.marks.iter().filter_map(|(mark, name)| match *mark {
            Mark::Buffer { lane, id } => Some((lane, id, self.directory.join(name))),
            Mark::Topic { .. } => None,
        })
    }

    /// The topics that may have lost acknowledged records, each once. `replayed` is the number of
    /// [buffers](LeftMarks::buffers) that were found and replayed.
    pub fn lost_topics(&self, replayed: usize) -> Vec<TopicId> {
        let mut has_lost_a_buffer = replayed < self.buffers().count();
        if planted::on("trust-a-missing-buffer") {
            has_lost_a_buffer = false;
        }
        let lost = self.marks.iter().filter_map(|(mark, _)| match *mark {
            Mark::Topic { topic, mode, .. } => {
                (mode == CachingMode::Replicas || has_lost_a_buffer).then_some(topic)
            }
            Mark::Buffer { .. } => None,
        });
        lost.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Removes the marks, except those of the buffers with these ids. Call this once the controller
    /// knows of the lost topics.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn remove(&self, mut kept_buffers: &[u64]) -> Result<(), DiskError> {
        if planted::on("drop-a-waiting-buffer") {
            kept_buffers = &[];
        }
        // Topics go first. Their marks must not outlast that of a buffer which is missing.
        for of_buffers in [false, true] {
            let is_due = |mark: &Mark| match mark {
                Mark::Topic { .. } => !of_buffers,
                Mark::Buffer { id, .. } => of_buffers && !kept_buffers.contains(id),
            };
            let due: Vec<_> = self.marks.iter().filter(|(mark, _)| is_due(mark)).collect();
            for (_, name) in &due {
                disk::remove_file(&self.directory.join(name)).await?;
            }
            if !due.is_empty() {
                disk::sync_dir(&self.directory).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TopicId = TopicId([1; 16]);
    const OTHER: TopicId = TopicId([2; 16]);
    const BUFFER: Mark = Mark::Buffer { lane: 3, id: 0xab };

    fn of_topic(topic: TopicId, mode: CachingMode) -> Mark {
        let core = 7;
        Mark::Topic { topic, core, mode }
    }

    #[test]
    fn the_name_of_a_mark_never_changes() {
        for (mark, name) in [
            (
                of_topic(TOPIC, CachingMode::Replicas),
                "01010101010101010101010101010101-7",
            ),
            (
                of_topic(TOPIC, CachingMode::Local),
                "01010101010101010101010101010101-7-local",
            ),
            (BUFFER, "lane-3-00000000000000ab"),
        ] {
            assert_eq!(mark.file_name(), name);
            assert_eq!(Mark::of(name), Some(mark));
        }
        for name in ["read-me", "lane-3", "", "lane-x-1", "01-7-other"] {
            assert_eq!(Mark::of(name), None, "{name}");
        }
    }

    #[test]
    fn a_local_mark_means_a_loss_only_if_a_buffer_was_not_replayed() {
        let topics = [
            of_topic(TOPIC, CachingMode::Replicas),
            of_topic(OTHER, CachingMode::Local),
        ];
        for (buffers, replayed, lost) in [(0, 0, 1), (2, 2, 1), (2, 1, 2)] {
            let marks = topics.into_iter().chain(vec![BUFFER; buffers]);
            let left = LeftMarks {
                directory: PathBuf::new(),
                marks: marks.map(|mark| (mark, mark.file_name())).collect(),
            };
            assert_eq!(left.lost_topics(replayed), [TOPIC, OTHER][..lost]);
        }
    }
}
