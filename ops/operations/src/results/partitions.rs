//! Partitions, their reassignments and their tiers.

use serde::{Deserialize, Serialize};
use streambus_client::blocking::TierStatus;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::BrokerId;
use utoipa::ToSchema;

use crate::PlannedReassignment;
use crate::int64::Int64;

/// A partition, and its brokers before and after a move.
#[derive(Serialize, ToSchema)]
pub struct PlannedMove {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    /// Null if no node says how large it is, or if it moves already.
    bytes_to_copy: Option<u64>,
    /// Where the new replicas go, on nodes with several data directories.
    directories: Vec<PlannedDirectory>,
}

#[derive(Serialize, ToSchema)]
struct PlannedDirectory {
    broker: i32,
    directory: String,
}

impl PlannedMove {
    /// The result for what an operation has found.
    pub fn of(planned: &PlannedReassignment) -> PlannedMove {
        let directories = planned
            .directories
            .iter()
            .map(|(id, path)| PlannedDirectory {
                broker: id.0,
                directory: path.clone(),
            });
        PlannedMove {
            bytes_to_copy: planned.bytes_to_copy,
            directories: directories.collect(),
            topic: planned.partition.topic.to_string(),
            partition: planned.partition.index,
            from: broker_numbers(&planned.from),
            to: broker_numbers(&planned.to),
        }
    }
}

/// A partition of a topic.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PartitionName {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
}

impl PartitionName {
    /// The result for what an operation has found.
    pub fn of(partition: &TopicPartition) -> PartitionName {
        PartitionName {
            topic: partition.topic.to_string(),
            partition: partition.index,
        }
    }
}

/// Broker ids as the numbers of JSON.
pub fn broker_numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

/// Where a partition's records are.
#[derive(Serialize, ToSchema)]
pub struct TierView {
    partition: i32,
    /// `off`, `ok`, `paused`, `failing`, or `stalled` if an upload is overdue.
    state: String,
    /// Why it is failing or stalled, if that is known. Null for the users of a tenant.
    problem: Option<String>,
    /// The first offset in either tier.
    log_start: Int64,
    /// The first offset on the leader's disk.
    local_start: Int64,
    /// The next offset to upload. Null if the topic is not tiered.
    tiered_end: Option<Int64>,
    high_watermark: Int64,
    /// On the leader's disk. A record can be in both tiers.
    local_bytes: u64,
    /// In the store.
    remote_bytes: u64,
    /// Not uploaded yet.
    waiting_bytes: u64,
    /// How long the oldest of those bytes has waited under this leader.
    waiting_ms: u64,
}

impl TierView {
    /// The result for what an operation has found.
    pub fn of(partition: i32, one: &TierStatus) -> TierView {
        TierView {
            partition,
            state: one.state.to_string(),
            problem: one.problem.clone(),
            log_start: Int64(one.log_start.0),
            local_start: Int64(one.local_start.0),
            tiered_end: one.tiered_end.map(|end| Int64(end.0)),
            high_watermark: Int64(one.high_watermark.0),
            local_bytes: one.local_bytes,
            remote_bytes: one.remote_bytes,
            waiting_bytes: one.waiting_bytes,
            waiting_ms: one.waiting_ms,
        }
    }
}
