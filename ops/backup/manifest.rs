//! The manifest of one backup: everything except the records, and the chunks that hold those.
//!
//! It has three lines: a header with the version and two checksums, the [`Summary`], and the
//! [`Contents`]. `ops/manual/backup-format.md` describes it. Unknown fields are refused, so that
//! an older release never restores only a part: a new field needs a new version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streambus_proto::inserted::Inserted;
use streambus_settings::views::{OF, OWNER};

use crate::digest::{is_sha256, sha256};
use crate::late_commits::LateCommits;
use crate::repository::PARTIAL;

const MAGIC: &str = "streambus-backup";
/// The newest format. A manifest is written in the oldest format that has its fields.
const VERSION: u32 = 4;
/// The header and the summary end within this many bytes, so that a list need not read more.
pub(crate) const HEAD_BYTES_MAX: u64 = 64 << 10;
/// About six million chunks.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 1 << 30;
/// A chunk ends with the batch that fills it, and that came in one answer.
const CHUNK_BYTES_MAX: u64 = streambus_client::mirror::ANSWER_BYTES_MAX as u64;

/// Settings by Kafka's names.
pub(crate) type Settings = BTreeMap<String, String>;

/// One backup.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Manifest {
    pub(crate) summary: Summary,
    pub(crate) contents: Contents,
}

/// A backup in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// It begins with the time.
    pub id: String,
    /// The cluster that it is of.
    pub cluster_id: String,
    /// The backup has every record that was committed before this time.
    pub started_ms: i64,
    /// What chose its topics, if the backup is not of the whole cluster.
    pub pattern: Option<String>,
    /// The number of its topics.
    pub topics: u64,
    /// With the markers of transactions.
    pub records: u64,
    /// The size of its batches.
    pub bytes: u64,
    /// The bytes that no earlier backup has supplied.
    pub new_bytes: u64,
    /// What the cluster had and the backup lacks, in sentences.
    pub omissions: Vec<String>,
}

/// What a restore needs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Contents {
    pub(crate) topics: Vec<SavedTopic>,
    pub(crate) groups: Vec<SavedGroup>,
    /// Those that were set for all nodes while they ran.
    pub(crate) settings: Settings,
    pub(crate) users: Vec<SavedUser>,
    pub(crate) acls: Vec<SavedAcl>,
    pub(crate) quotas: Vec<SavedQuota>,
    /// By id. Their topics and users are among those above, as `ID/NAME`.
    pub(crate) tenants: Vec<SavedTenant>,
    /// The offsets of all groups were read before this time. Format 1 lacks this and what follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offsets_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) queries: Vec<SavedQuery>,
    /// All of them. The summary has only the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) omissions: Vec<String>,
    /// From format 4 on. Only a cluster of version 6 has views.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) views: Vec<SavedView>,
}

/// A view has no records. Groups have offsets in it, as in a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedView {
    pub(crate) name: String,
    pub(crate) id: String,
    /// The name of its base, which a backup of chosen topics may lack.
    pub(crate) base: String,
    pub(crate) base_id: String,
    /// Its definition, with its owner.
    pub(crate) settings: Settings,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedQuery {
    pub(crate) name: String,
    /// Only the service of queries reads it.
    pub(crate) definition: serde_json::Value,
    pub(crate) sources: Vec<String>,
    pub(crate) outputs: Vec<String>,
    /// Why it cannot continue from this backup.
    pub(crate) flaw: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedTenant {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) is_suspended: bool,
    pub(crate) metadata: BTreeMap<String, String>,
    pub(crate) admins: Vec<String>,
    /// Only those that limit something.
    pub(crate) quotas: BTreeMap<String, i64>,
    /// Their offsets name topics as `ID/NAME`.
    pub(crate) groups: Vec<SavedGroup>,
    pub(crate) acls: Vec<SavedAcl>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedTopic {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) replication_factor: i16,
    /// Those that were set for this topic.
    pub(crate) settings: Settings,
    /// The defaults of the cluster that decided which records it took and kept. Not in format 1.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub(crate) inherited: Settings,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) delete_retention_ms: Option<i64>,
    /// By index.
    pub(crate) partitions: Vec<SavedPartition>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedPartition {
    /// The first chunk may begin earlier.
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    /// The size of the partition when it was last copied from its start.
    pub(crate) full_copy_bytes: u64,
    /// The next backup looks for this batch before it adds to the chunks.
    pub(crate) last_batch: Option<BatchMark>,
    pub(crate) chunks: Vec<Chunk>,
    /// The commits that a restore up to a time turns into aborts. No file has them.
    #[serde(skip)]
    pub(crate) late_commits: Arc<LateCommits>,
}

/// Identifies a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BatchMark {
    pub(crate) base_offset: i64,
    pub(crate) next_offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) records: i32,
    pub(crate) crc: u32,
}

/// A file with consecutive batches of one partition, as the broker sent them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Chunk {
    /// Also the file's name.
    pub(crate) sha256: String,
    pub(crate) bytes: u64,
    pub(crate) base_offset: i64,
    pub(crate) next_offset: i64,
    pub(crate) records: u64,
    pub(crate) max_timestamp: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedGroup {
    pub(crate) id: String,
    pub(crate) settings: Settings,
    /// Of a share group: the start offsets. Their metadata is the whole progress, in Base64.
    pub(crate) offsets: Vec<SavedOffset>,
    /// Only a share group has this: its topics, with their partitions when it first subscribed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) share_topics: Option<BTreeMap<String, Option<i32>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedOffset {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) metadata: String,
    /// That of the record before the offset, as the group has committed it. From format 3 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leader_epoch: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedUser {
    pub(crate) name: String,
    pub(crate) credentials: Vec<SavedCredential>,
}

/// The salt and the keys are in Base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedCredential {
    pub(crate) mechanism: i8,
    pub(crate) iterations: i32,
    pub(crate) salt: String,
    pub(crate) stored_key: String,
    pub(crate) server_key: String,
}

/// An ACL, with Kafka's numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedAcl {
    pub(crate) resource_type: i8,
    pub(crate) name: String,
    pub(crate) pattern: i8,
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: i8,
    pub(crate) permission: i8,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedQuota {
    /// Names by the type of entity. No name stands for the default.
    pub(crate) entity: BTreeMap<String, Option<String>>,
    pub(crate) values: BTreeMap<String, f64>,
}

impl Contents {
    /// The oldest format that has its fields.
    fn version(&self) -> u32 {
        let of_tenants = self.tenants.iter().flat_map(|one| &one.groups);
        let mut offsets = of_tenants.chain(&self.groups).flat_map(|one| &one.offsets);
        if !self.views.is_empty() {
            4
        } else if offsets.any(|one| one.leader_epoch.is_some()) {
            3
        } else {
            self.offsets_ms.map_or(1, |_| 2)
        }
    }

    /// The names of its topics and its views.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        let views = self.views.iter().map(|one| &one.name);
        self.topics.iter().map(|one| &one.name).chain(views)
    }

    /// The id of each of its topics and views, by name.
    pub(crate) fn ids(&self) -> BTreeMap<&String, &String> {
        let views = self.views.iter().map(|one| (&one.name, &one.id));
        let topics = self.topics.iter().map(|one| (&one.name, &one.id));
        topics.chain(views).inserted()
    }

    /// The names of the views of these topics.
    pub(crate) fn views_of(&self, bases: &BTreeSet<String>) -> Vec<String> {
        let views = self.views.iter().filter(|one| bases.contains(&one.base));
        views.map(|one| one.name.clone()).collect()
    }

    pub(crate) fn topics_by_name(&self) -> BTreeMap<&str, &SavedTopic> {
        self.topics.iter().map(|one| (&*one.name, one)).inserted()
    }

    /// The topics with records in an earlier backup whose names other topics have here.
    pub(crate) fn recreated_since<'a>(
        &'a self,
        earlier: &'a Contents,
    ) -> impl Iterator<Item = &'a SavedTopic> {
        let now = self.topics_by_name();
        earlier.topics.iter().filter(move |then| {
            then.chunks().next().is_some()
                && now.get(&*then.name).is_some_and(|it| it.id != then.id)
        })
    }
}

impl SavedTopic {
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.partitions
            .iter()
            .flat_map(|partition| &partition.chunks)
    }
}

impl SavedPartition {
    pub(crate) fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.bytes).sum()
    }

    pub(crate) fn is_sound(&self) -> bool {
        let is_sound = |chunk: &Chunk| {
            is_sha256(&chunk.sha256)
                && (1..=CHUNK_BYTES_MAX).contains(&chunk.bytes)
                && (0..chunk.next_offset).contains(&chunk.base_offset)
        };
        let end = self
            .chunks
            .last()
            .map_or(self.log_start, |last| last.next_offset);
        (0..=self.log_end).contains(&self.log_start)
            && end == self.log_end
            && self.chunks.iter().all(is_sound)
            && self
                .chunks
                .is_sorted_by(|one, next| one.next_offset <= next.base_offset)
    }
}

impl Manifest {
    /// # Errors
    /// What is too large for a reader.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        let summary = serde_json::to_string(&self.summary).map_err(|error| error.to_string())?;
        let contents = serde_json::to_string(&self.contents).map_err(|error| error.to_string())?;
        let sums = [&summary, &contents].map(|line| sha256(line.as_bytes()));
        let version = self.contents.version();
        let head = format!("{MAGIC} {version} {} {}\n{summary}\n", sums[0], sums[1]);
        if head.len() as u64 > HEAD_BYTES_MAX {
            return Err("its summary is over 64 KiB; shorten --topics".to_owned());
        }
        if (head.len() + contents.len()) as u64 >= MANIFEST_BYTES_MAX {
            return Err(
                "it is over 1 GiB; --full needs fewer chunks, and so does --topics".to_owned(),
            );
        }
        Ok(format!("{head}{contents}\n").into_bytes())
    }

    /// # Errors
    /// What is wrong with the bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Manifest, String> {
        let (summary, version, sum, rest) = decode_head(bytes)?;
        let (contents, rest): (Contents, _) = decode_line(rest, sum)?;
        if version != contents.version().to_string() {
            return Err("its contents do not fit its format".to_owned());
        }
        if !rest.is_empty() {
            return Err("bytes follow its end".to_owned());
        }
        for topic in &contents.topics {
            if topic.partitions.is_empty() || !topic.partitions.iter().all(SavedPartition::is_sound)
            {
                return Err(format!(
                    "the chunks of topic {:?} do not fit together",
                    topic.name
                ));
            }
        }
        // Without them, a restore would create a stored topic, or become the owner itself.
        let is_whole =
            |view: &&SavedView| [OF, OWNER].iter().all(|it| view.settings.contains_key(*it));
        if let Some(view) = contents.views.iter().find(|view| !is_whole(view)) {
            return Err(format!("view {:?} lacks its base or its owner", view.name));
        }
        Ok(Manifest { summary, contents })
    }
}

impl Summary {
    /// Whether it lacks partitions or groups that had no leader.
    pub fn is_partial(&self) -> bool {
        self.id.ends_with(PARTIAL)
    }

    /// Reads the summary from the first bytes of a manifest.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Summary, String> {
        decode_head(bytes).map(|(summary, ..)| summary)
    }
}

/// Returns the summary, the format, the checksum of the contents, and their bytes.
fn decode_head(bytes: &[u8]) -> Result<(Summary, &str, &str, &[u8]), String> {
    let (header, rest) = split_line(bytes)?;
    let words = str::from_utf8(header).unwrap_or_default().splitn(5, ' ');
    match words.collect::<Vec<_>>()[..] {
        [
            MAGIC,
            version @ ("1" | "2" | "3" | "4"),
            of_summary,
            of_contents,
        ] => {
            let (summary, rest) = decode_line(rest, of_summary)?;
            Ok((summary, version, of_contents, rest))
        }
        [MAGIC, version, ..] if version.parse().is_ok_and(|found: u32| found > VERSION) => {
            Err(format!(
                "it has format {version}, and this release reads format {VERSION}; use a newer release"
            ))
        }
        _ => Err("it does not begin like a manifest".to_owned()),
    }
}

fn decode_line<'a, T: DeserializeOwned>(
    bytes: &'a [u8],
    sum: &str,
) -> Result<(T, &'a [u8]), String> {
    let (line, rest) = split_line(bytes)?;
    if sha256(line) != sum {
        return Err("its checksum is wrong".to_owned());
    }
    let value = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    Ok((value, rest))
}

fn split_line(bytes: &[u8]) -> Result<(&[u8], &[u8]), String> {
    let end = bytes.iter().position(|byte| *byte == b'\n');
    let end = end.ok_or("it is cut short")?;
    Ok((&bytes[..end], &bytes[end + 1..]))
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
