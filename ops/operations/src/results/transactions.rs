//! Transactional ids and their transactions.

use serde::Serialize;
use streambus_client::blocking::{ListedTransaction, OpenTransaction, TransactionDescription};
use utoipa::ToSchema;

use super::PartitionName;
use crate::int64::Int64;

/// A transactional id.
#[derive(Serialize, ToSchema)]
pub struct TransactionSummary {
    /// The transactional id.
    pub id: String,
    /// Kafka's name, such as `Ongoing` or `CompleteCommit`.
    state: String,
    /// The producer's id.
    pub producer_id: Int64,
    /// The broker that looks after it.
    coordinator: i32,
}

/// A transactional id with its current or last transaction.
#[derive(Serialize, ToSchema)]
pub struct TransactionDetails {
    #[serde(flatten)]
    summary: TransactionSummary,
    producer_epoch: i16,
    timeout_ms: i32,
    /// When the current or last transaction began, in milliseconds since 1970.
    started_ms: Option<i64>,
    /// The partitions where it has still to end.
    partitions: Vec<PartitionName>,
}

/// A transaction that is open in a partition, and that no coordinator will end.
#[derive(Serialize, ToSchema)]
pub struct Hanging {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The producer's id.
    pub producer_id: Int64,
    producer_epoch: i16,
    /// Consumers of committed records wait here.
    start_offset: Int64,
    last_write_ms: i64,
}

impl Hanging {
    /// The result for what an operation has found.
    pub fn of(open: &OpenTransaction) -> Hanging {
        Hanging {
            topic: open.partition.topic.to_string(),
            partition: open.partition.index,
            producer_id: Int64(open.producer.0),
            producer_epoch: open.epoch.0,
            start_offset: Int64(open.start.0),
            last_write_ms: open.last_write_ms,
        }
    }
}

impl TransactionSummary {
    /// The result for what an operation has found.
    pub fn of(one: &ListedTransaction) -> TransactionSummary {
        TransactionSummary {
            id: one.id.clone(),
            state: one.state.clone(),
            producer_id: Int64(one.producer.0),
            coordinator: one.coordinator.0,
        }
    }
}

impl TransactionDetails {
    /// The result for what an operation has found.
    pub fn of(found: &TransactionDescription) -> TransactionDetails {
        TransactionDetails {
            summary: TransactionSummary {
                id: found.id.clone(),
                state: found.state.clone(),
                producer_id: Int64(found.producer.0),
                coordinator: found.coordinator.0,
            },
            producer_epoch: found.epoch.0,
            timeout_ms: found.timeout_ms,
            started_ms: found.started_ms,
            partitions: found.partitions.iter().map(PartitionName::of).collect(),
        }
    }
}
