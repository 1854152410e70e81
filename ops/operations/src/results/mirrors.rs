//! Links to other clusters, and switches to this cluster.

use serde::Serialize;
use streambus_mirror::{
    JobStatus, LinkReport, LinkSettings, LinkState, PartitionSwitch, ProducerAtRisk, SwitchReport,
};
use utoipa::ToSchema;

use crate::int64::Int64;
use crate::preview::Preview;

/// A link with its topics and their lag.
#[derive(Serialize, ToSchema)]
pub struct Mirror {
    /// The link's name.
    pub name: String,
    state: LinkState,
    settings: LinkSettings,
    /// How it secures its connections. The secret is never shown.
    security: Option<String>,
    /// The offsets that it lacks, by the source's last answer.
    lag_records: Option<Int64>,
    /// A failover keeps everything that the source had this long ago. Null during a first copy.
    lag_seconds: Option<i64>,
    /// Why it does not advance.
    error: Option<String>,
    /// What it leaves out, and why.
    notes: Vec<String>,
    /// The kinds of state that it never copies.
    not_carried: Vec<String>,
    /// The job that runs, or the last one.
    job: Option<JobStatus>,
    topics: Vec<MirrorTopic>,
}

#[derive(Serialize, ToSchema)]
struct MirrorTopic {
    name: String,
    /// `mirroring`, `paused`, `stopped`, `switching`, `writable`, `read-only` or `cutting`.
    state: &'static str,
    reason: Option<String>,
    partitions: i32,
    lag_records: Option<Int64>,
    lag_seconds: Option<i64>,
}

impl Mirror {
    /// The result for what an operation has found.
    pub fn of(link: LinkReport) -> Mirror {
        let topics = link.topics.into_iter().map(|topic| MirrorTopic {
            name: topic.name,
            state: topic.state,
            reason: topic.reason,
            partitions: topic.partitions,
            lag_records: topic.lag_records.map(Int64),
            lag_seconds: topic.lag_seconds,
        });
        Mirror {
            name: link.name,
            state: link.state,
            settings: link.settings,
            security: link.security,
            lag_records: link.lag_records.map(Int64),
            lag_seconds: link.lag_seconds,
            error: link.error,
            notes: link.notes,
            not_carried: link.not_carried,
            job: link.job,
            topics: topics.collect(),
        }
    }
}

/// How far each partition came before a switch to this cluster, and what is missing.
#[derive(Serialize, ToSchema)]
#[schema(as = Failover)]
pub struct MirrorSwitch {
    dry_run: bool,
    name: String,
    partitions: Vec<MirrorFork>,
    /// What is missing besides their tails.
    notes: Vec<String>,
    /// The groups whose offsets may be ahead of the records that they wrote.
    groups_at_risk: Vec<String>,
    /// The producers whose last transactions may be torn.
    producers_at_risk: Vec<MirrorProducer>,
    /// The partitions that are known to be behind those, as `TOPIC-NUMBER`.
    partitions_at_risk: Vec<String>,
    /// The kinds of state that the link never copies.
    not_carried: Vec<String>,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<Preview>,
}

#[derive(Serialize, ToSchema)]
struct MirrorFork {
    topic: String,
    partition: i32,
    /// The offset after the last mirrored batch.
    offset: Int64,
    /// The source's end, as last heard.
    source_end: Option<Int64>,
    /// The number of offsets at the front that the source still had, and the mirror no longer.
    removed: Int64,
    /// The number of copied offsets after `offset` that go, so that no transaction is torn.
    rewound: Int64,
    /// The file with their records, on the node that has answered.
    file: Option<String>,
    /// The number of open transactions, which the failover aborts.
    aborted_count: i32,
    /// All of them, while the log has their markers.
    aborted: Vec<MirrorAbort>,
}

#[derive(Serialize, ToSchema)]
struct MirrorAbort {
    producer_id: Int64,
    first_offset: Int64,
}

#[derive(Serialize, ToSchema)]
struct MirrorProducer {
    producer_id: Int64,
    /// Where its last transactions are committed.
    committed: Vec<MirrorCommits>,
}

#[derive(Serialize, ToSchema)]
struct MirrorCommits {
    topic: String,
    partition: i32,
    /// The offset of the first one's marker.
    first_marker: Int64,
    count: u32,
}

impl MirrorSwitch {
    /// The result of a failover or a promotion of the link `name`, without a `preview`.
    pub fn of(name: &str, report: SwitchReport, dry_run: bool) -> MirrorSwitch {
        let producers = report.producers_at_risk.into_iter().map(MirrorProducer::of);
        MirrorSwitch {
            dry_run,
            name: name.to_owned(),
            partitions: report.partitions.into_iter().map(MirrorFork::of).collect(),
            notes: report.notes,
            groups_at_risk: report.groups_at_risk,
            producers_at_risk: producers.collect(),
            partitions_at_risk: report.partitions_at_risk,
            not_carried: report.not_carried,
            preview: None,
        }
    }
}

impl MirrorProducer {
    fn of(producer: ProducerAtRisk) -> MirrorProducer {
        let committed = producer.committed.into_iter().map(|one| MirrorCommits {
            topic: one.topic,
            partition: one.partition,
            first_marker: Int64(one.first_marker),
            count: one.count,
        });
        MirrorProducer {
            producer_id: Int64(producer.producer_id),
            committed: committed.collect(),
        }
    }
}

impl MirrorFork {
    fn of(switch: PartitionSwitch) -> MirrorFork {
        let aborted = switch.aborted.iter().map(|one| MirrorAbort {
            producer_id: Int64(one.producer_id),
            first_offset: Int64(one.first_offset),
        });
        MirrorFork {
            aborted: aborted.collect(),
            topic: switch.topic,
            partition: switch.partition,
            offset: Int64(switch.offset),
            source_end: switch.source_end.map(Int64),
            removed: Int64(switch.removed),
            rewound: Int64(switch.rewound),
            file: switch.file.map(|path| path.display().to_string()),
            aborted_count: switch.aborted_count,
        }
    }
}
