//! Share groups (KIP-932): a leader lends each record to one member, which says what became of it.

pub(crate) mod session;

use streambus_proto::records::{DecompressLimits, Record};

use crate::consumer::ConsumerConfig;
use crate::partition::TopicPartition;

/// What a member says about a record that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The work is done.
    Accept = 1,
    /// Deliver it again, unless it has reached the delivery limit.
    Release = 2,
    /// It cannot be processed. Never deliver it again.
    Reject = 3,
    /// The work goes on. Start the time of its lock anew.
    Renew = 4,
}

/// A record that this member holds.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct AcquiredRecord<'a> {
    /// Its partition.
    pub partition: &'a TopicPartition,
    /// The record.
    pub record: &'a Record<'a>,
    /// 1 for its first delivery.
    pub delivery_count: i16,
}

/// How a share consumer fetches. The isolation and the start are settings of the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareConfig {
    /// The records that it asks each leader for. A leader rounds up to whole batches.
    pub records_max: i32,
    /// Makes `records_max` a strict limit of each poll (KIP-1206). Leaders are then asked in turn,
    /// and no record is acquired between two polls.
    pub is_strict: bool,
    /// How long a poll waits for records.
    pub wait_ms_max: i32,
    /// How many bytes an answer may bring.
    pub bytes_max: i32,
    /// Bounds the decompression of a batch.
    pub limits: DecompressLimits,
}

impl Default for ShareConfig {
    fn default() -> Self {
        ShareConfig {
            records_max: 500,
            is_strict: false,
            wait_ms_max: 500,
            bytes_max: 50 << 20,
            limits: ConsumerConfig::default().limits,
        }
    }
}
