//! The names of the files. The crate's documentation shows them.

use std::fmt;

use streambus_metadata::tables::TierHead;
use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};

use crate::Entry;

/// The folder with the file that says whose the prefix is.
pub const CLUSTERS: &str = "clusters";

/// That file.
pub fn marker_of(cluster_id: &str) -> String {
    format!("{CLUSTERS}/{}", as_name(cluster_id))
}

/// An operator may choose any text as the id of a cluster. The result is its own name again.
fn as_name(cluster_id: &str) -> String {
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => char::from(byte).to_string(),
        _ => format!("_{byte:02x}"),
    };
    cluster_id.bytes().map(letter).collect()
}

/// Identifies a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId {
    /// Only a manifest of this generation can be the first that names the file.
    pub generation: u64,
    /// Tells attempts apart, because a write that was given up can land later.
    pub random: u64,
}

impl FileId {
    /// The manifest that a head names.
    pub fn of(head: &TierHead) -> FileId {
        FileId {
            generation: head.generation,
            random: head.manifest,
        }
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut random = self.random;
        if planted::on("tier-reuses-names") {
            random = 0;
        }
        write!(out, "{:012}-{random:016x}", self.generation)
    }
}

/// The files of a topic, from the time when its tiering was turned on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicFolder {
    cluster: String,
    /// The topic.
    pub topic: TopicId,
    /// A later folder of the cluster has a higher one.
    pub era: u64,
}

impl TopicFolder {
    /// See the fields.
    pub fn new(cluster_id: &str, topic: TopicId, era: u64) -> TopicFolder {
        TopicFolder {
            cluster: as_name(cluster_id),
            topic,
            era,
        }
    }

    /// The folder with the manifests of all topics.
    pub fn all_manifests(cluster_id: &str) -> String {
        format!("{}/manifests", as_name(cluster_id))
    }

    /// The folder of its manifests, and that of the other files. Delete them in this order, so
    /// that no manifest names a missing file.
    pub fn folders(&self) -> [String; 2] {
        let TopicFolder {
            cluster,
            topic,
            era,
        } = self;
        ["manifests", "data"].map(|kind| format!("{cluster}/{kind}/{topic}.{era}"))
    }
}

/// The files of a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionFolder {
    /// Those of its topic.
    pub topic: TopicFolder,
    /// Its index.
    pub index: i32,
}

impl PartitionFolder {
    /// As [`TopicFolder::folders`].
    pub fn folders(&self) -> [String; 2] {
        self.topic
            .folders()
            .map(|folder| format!("{folder}/{}", self.index))
    }

    /// The name of a manifest.
    pub fn manifest(&self, id: FileId) -> String {
        format!("{}/{id}", self.folders()[0])
    }

    /// The name of an object or a page.
    pub fn file(&self, entry: &Entry) -> String {
        format!("{}/{:020}-{}", self.folders()[1], entry.end.0, entry.id)
    }
}

/// What its name says of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedFile {
    /// Its partition.
    pub folder: PartitionFolder,
    /// Its id.
    pub id: FileId,
    /// The end of its offsets. `None` for a manifest.
    pub end: Option<Offset>,
    /// Whether a write to a folder has left it, or still writes it.
    pub is_unfinished: bool,
}

impl ListedFile {
    /// `None` if no broker has made the name.
    pub fn parse(name: &str) -> Option<ListedFile> {
        let [cluster, kind, topic, index, file] = name.split('/').collect::<Vec<_>>()[..] else {
            return None;
        };
        let unfinished = file
            .strip_prefix('.')
            .filter(|rest| rest.ends_with(".unfinished"));
        let file = unfinished
            .and_then(|rest| rest.split('.').next())
            .unwrap_or(file);
        let (end, id) = match (kind, file.split_once('-')?) {
            ("manifests", _) => (None, file),
            ("data", (end, id)) => (Some(Offset(end.parse().ok()?)), id),
            _ => return None,
        };
        let (topic, era) = topic.split_once('.')?;
        let (generation, random) = id.split_once('-')?;
        Some(ListedFile {
            folder: PartitionFolder {
                topic: TopicFolder::new(cluster, TopicId::parse(topic)?, era.parse().ok()?),
                index: index.parse().ok()?,
            },
            id: FileId {
                generation: generation.parse().ok()?,
                random: u64::from_str_radix(random, 16).ok()?,
            },
            end,
            is_unfinished: unfinished.is_some(),
        })
    }
}
