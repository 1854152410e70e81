//! What the service last observed of a link.
//!
//! The status is the newest record with the link's name as its key, in the compacted topic
//! `_mirrors`. So every client can read it, and so can the next node to follow the link. The names
//! of the fields are part of the stored format.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Acks, Client, NewTopic, RightQuery};
use streambus_client::consumer::Isolation;
use streambus_client::mirror::MirroredTopic;
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_proto::recovery::InternalTopic;
use utoipa::ToSchema;

use crate::cut::LinkCut;
use crate::error::Result;
use crate::options::{Job, JobKind};
use crate::requests::now_ms;

pub(crate) const STATUS_TOPIC: &str = InternalTopic::MIRRORS.name();

/// The state of a link at one time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LinkStatus {
    /// The link's creation time, which distinguishes it from an earlier link of the same name.
    pub(crate) created_ms: i64,
    /// The link's revision in the round that wrote this status.
    pub(crate) revision: i64,
    /// When that round began.
    pub(crate) checked_ms: i64,
    pub(crate) is_source_down: bool,
    /// Why the link does not advance.
    pub(crate) error: Option<String>,
    /// What the link leaves out, and why.
    pub(crate) notes: Vec<String>,
    pub(crate) topics: BTreeMap<String, TopicStatus>,
    /// The job that runs, or the last one.
    pub(crate) job: Option<JobStatus>,
    /// The groups that may have written records which the mirror lacks, each with the time when its
    /// offsets were last copied.
    pub(crate) groups_ahead: BTreeMap<String, i64>,
    /// The source's address and its cluster id, stored as a JSON array.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<(String, String)>,
    /// The last whole cut. Both clusters need version 6 for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cut: Option<LinkCut>,
    /// The newest cut, if it was not whole yet. It may have become whole by the time of a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_cut: Option<LinkCut>,
}

impl LinkStatus {
    /// The time of the cut that a failover would rewind a topic to. `None` if the topic has no
    /// transactions, or is in no whole cut.
    pub(crate) fn rewind_time_ms(&self, topic: &MirroredTopic) -> Option<i64> {
        let whole = self
            .cut
            .as_ref()
            .filter(|cut| cut.topic_cut(topic).is_some())?;
        let newest = self.next_cut.as_ref().unwrap_or(whole).topic_cut(topic)?;
        (!newest.transactional.is_empty()).then_some(whole.taken_ms)
    }
}

/// The state of one mirror. The maps and sets are by partition index.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicStatus {
    /// The source's high watermarks, as last heard.
    pub(crate) source_ends: BTreeMap<i32, i64>,
    /// The highest leader epoch at the source.
    pub(crate) source_epoch: i32,
    pub(crate) lag_records: i64,
    /// The mirror has all that the source had at this time.
    pub(crate) reached_ms: i64,
    /// The local topic id. A topic that is deleted and copied again has another id.
    pub(crate) id: String,
    /// The partitions that are empty here and began at offset 0 at the source. Their copy must
    /// begin at offset 0 too.
    pub(crate) awaited: BTreeSet<i32>,
    /// Why the topic has stopped. A switch removes the reason from the metadata.
    pub(crate) stop: Option<String>,
    /// The partitions that have never caught up.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) first_copies: BTreeSet<i32>,
    /// The offsets that first copies have skipped.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) skipped: BTreeMap<i32, Range<i64>>,
    /// The old offsets that the source still has, and the mirror no longer has.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) removed: BTreeMap<i32, Range<i64>>,
    /// The source's ends at the last time up to which the link has copied all its partitions.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) whole_ends: BTreeMap<i32, i64>,
    /// Whether the topic has never caught up. `reached_ms` is then only the time when it began.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_first_copy: bool,
}

/// What the first copy of a partition has skipped. The partition's leader stores this in the status
/// topic before it skips, and the link's follower copies it into the status.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SkippedOffsets {
    /// The local topic id.
    pub(crate) id: String,
    pub(crate) offsets: Range<i64>,
}

impl SkippedOffsets {
    pub(crate) fn key(link: &str, partition: &TopicPartition) -> String {
        format!("{link}/skipped/{}/{}", partition.topic, partition.index)
    }

    /// The skipped offsets of a partition whose topic has this id.
    pub(crate) fn read(client: &mut Client, key: &str, id: &str) -> Result<Option<Range<i64>>> {
        let own = read::<SkippedOffsets>(client, key)?.filter(|skip| skip.id == id);
        Ok(own.map(|skip| skip.offsets))
    }
}

/// The progress or the result of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobStatus {
    /// The job's id.
    pub id: i64,
    /// What the job does.
    pub kind: JobKind,
    /// Whether the job has ended, and how.
    pub state: JobState,
    /// What the job waits for, or its result.
    pub message: String,
    /// What an operator should know besides.
    pub notes: Vec<String>,
    /// The result of `verify` for each topic.
    pub topics: Vec<TopicVerdict>,
    /// When the job ended, in milliseconds since 1970. The result describes that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<i64>,
}

impl JobStatus {
    pub(crate) fn started(job: &Job) -> JobStatus {
        JobStatus {
            id: job.id,
            kind: job.kind,
            state: JobState::Running,
            message: "it begins".to_owned(),
            notes: Vec::new(),
            topics: Vec::new(),
            ended_ms: None,
        }
    }
}

/// The state of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// The job works or waits.
    Running,
    /// The job has succeeded.
    Done,
    /// The job has failed, or has found a difference.
    Failed,
}

/// The result of comparing a mirror with its source topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicVerdict {
    /// The topic's name.
    pub name: String,
    /// `batches`, `keys` for a compacted topic, or `definitions` for a view.
    pub unit: String,
    /// How many batches or keys were compared.
    pub compared: u64,
    /// The hash of the compared batches or keys at the source.
    pub source_hash: String,
    /// The hash of the compared batches or keys in the mirror.
    pub mirror_hash: String,
    /// The first difference.
    pub difference: Option<String>,
    /// What could not be compared.
    #[serde(default)]
    pub notes: Vec<String>,
}

fn status_partition() -> TopicPartition {
    TopicPartition::new(STATUS_TOPIC, 0)
}

/// Whether the node of an in-process client leads the status topic, and so follows all links.
/// Creates the topic if it does not exist.
pub(crate) fn leads_status_topic(client: &mut Client) -> Result<bool> {
    if client.metadata(Some(&[STATUS_TOPIC]))?.topics.is_empty() {
        let configs = [
            ("cleanup.policy", "compact"),
            ("max.message.bytes", "16777216"),
            ("segment.bytes", "16777216"),
            ("segment.ms", "3600000"),
        ];
        let topic = NewTopic {
            name: STATUS_TOPIC.to_owned(),
            partitions: Some(1),
            configs: configs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            ..NewTopic::default()
        };
        client.ensure_topic(&topic)?;
    }
    let range = client.log_ranges_at(None, &[status_partition()], Isolation::ReadUncommitted)?;
    Ok(range.whole().is_ok())
}

/// The newest value of a key in the status topic. `None` if there is none, or it cannot be parsed.
pub(crate) fn read<T: DeserializeOwned>(client: &mut Client, key: &str) -> Result<Option<T>> {
    if client.metadata(Some(&[STATUS_TOPIC]))?.topics.is_empty() {
        return Ok(None);
    }
    // A failover reads this too, and must not wait long for it.
    let found =
        client.impatiently(|client| client.lookup_key(STATUS_TOPIC, &[0], key.as_bytes()))?;
    Ok(found.and_then(|record| serde_json::from_slice(&record.value?).ok()))
}

/// Whether the user may not read the status topic. To such a user, no link seems to have a status.
pub(crate) fn is_read_denied(client: &mut Client) -> bool {
    let decision = client.check_right(RightQuery {
        operation: AclOperation::Read,
        resource_type: ResourceType::Topic,
        name: STATUS_TOPIC,
        is_quiet: true,
        change: None,
    });
    decision.is_ok_and(|it| !it.is_allowed)
}

/// The status of a link. Ignores the status of an earlier link of the same name.
pub(crate) fn read_link_status(
    client: &mut Client,
    name: &str,
    created_ms: i64,
) -> Result<Option<LinkStatus>> {
    Ok(read::<LinkStatus>(client, name)?.filter(|status| status.created_ms == created_ms))
}

/// Stores a value as JSON in the status topic, and waits for all in-sync replicas.
pub(crate) fn write(client: &mut Client, key: &str, value: &impl Serialize) -> Result<()> {
    let mut batch = BatchBuilder::new(Codec::Lz4);
    batch.push(&NewRecord {
        timestamp: now_ms(),
        key: Some(key.as_bytes()),
        value: Some(serde_json::json!(value).to_string().as_bytes()),
        headers: &[],
    });
    client.produce_batch(&status_partition(), &batch.build(), Acks::All)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_kept<T: Serialize + DeserializeOwned>(golden: &str) {
        let read: T = serde_json::from_str(golden).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), golden);
    }

    #[test]
    fn a_status_keeps_its_bytes_with_and_without_the_fields_of_version_4() {
        let front = concat!(
            r#"{"created_ms":1,"revision":2,"checked_ms":3,"is_source_down":false,"error":null,"#,
            r#""notes":[],"topics":{"t":{"source_ends":{"0":9},"source_epoch":0,"lag_records":1,"#,
            r#""reached_ms":3,"id":"i","awaited":[],"stop":null"#
        );
        let of_topic = concat!(
            r#","first_copies":[0],"skipped":{"0":{"start":1,"end":2}},"#,
            r#""removed":{"0":{"start":2,"end":4}},"whole_ends":{"0":5}"#
        );
        let back = r#"}},"job":null,"groups_ahead":{}"#;
        assert_kept::<LinkStatus>(&[front, back, "}"].concat());
        assert_kept::<LinkStatus>(&[front, of_topic, back, r#","source":["a:1","c"]}"#].concat());
        assert_kept::<SkippedOffsets>(r#"{"id":"i","offsets":{"start":1,"end":2}}"#);
        assert_eq!(
            SkippedOffsets::key("dr", &TopicPartition::new("t", 0)),
            "dr/skipped/t/0"
        );
    }
}
