//! Partitions, their reassignments and their tiers.

use serde::{Deserialize, Serialize};
use streambus_client::blocking::TierStatus;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Partition;
use streambus_proto::ids::BrokerId;
use utoipa::ToSchema;

use crate::PlannedReassignment;
use crate::int64::Int64;
use crate::nodes::Node;
use crate::preview::Preview;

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

/// A partition with its replicas, its offsets and its size.
#[derive(Serialize, ToSchema)]
pub struct PartitionView {
    partition: i32,
    /// The broker that leads it.
    leader: Option<i32>,
    leader_epoch: i32,
    /// The preferred leader is the first.
    replicas: Vec<ReplicaView>,
    /// The offset of its first record. Null if no leader answers.
    pub start_offset: Option<Int64>,
    /// The offset after its last committed record.
    pub end_offset: Option<Int64>,
    /// On the leader's disk, without what only the store has. Null without Describe on the cluster.
    pub size_bytes: Option<i64>,
}

#[derive(Serialize, ToSchema)]
struct ReplicaView {
    broker: i32,
    /// Null without Describe on the cluster.
    node: Option<i32>,
    core: Option<i32>,
    in_sync: bool,
}

impl PartitionView {
    /// What the metadata says about a partition, without offsets and size. A replica has a `node`
    /// and a `core` only if its node is among `nodes`.
    pub fn of(partition: &Partition, nodes: &[Node]) -> PartitionView {
        let replicas = partition.replicas.iter().map(|id| {
            let node = nodes.iter().find(|node| node.ids.contains(id));
            ReplicaView {
                broker: id.0,
                node: node.map(|node| node.number),
                core: node.map(|node| id.0 - node.ids.start.0),
                in_sync: partition.in_sync.contains(id),
            }
        });
        PartitionView {
            partition: partition.index,
            leader: partition.leader.map(|id| id.0),
            leader_epoch: partition.leader_epoch.0,
            replicas: replicas.collect(),
            start_offset: None,
            end_offset: None,
            size_bytes: None,
        }
    }
}

/// A partition whose oldest records were deleted.
#[derive(Serialize, ToSchema)]
pub struct Trimmed {
    /// Whether the deletion was only checked.
    pub dry_run: bool,
    /// The offset of the first record that stays.
    pub start_offset: Int64,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<Preview>,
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
