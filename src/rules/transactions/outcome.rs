//! The result of an event: a record to append, answers to requests, markers to write.

use std::sync::Arc;

use streambus_proto::coordinators::KeyedRecords;

use super::{BatchNumber, ProducerIdAndEpoch, Refusal, Ticket, TopicPartition};
use crate::partition::producers::TransactionEnd;

/// The answer to a request. [`Refusal::code`] returns the error code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionAnswer {
    /// The producer's id and epoch from now on. Answers `InitProducerId` and `EndTxn`; old versions
    /// of `EndTxn` omit it.
    Producer(ProducerIdAndEpoch),
    /// All requested partitions take part in the transaction.
    Added,
    /// Whether each partition takes part, in the order of the request.
    Verified(Vec<bool>),
    /// The request is refused, and nothing has changed.
    Refused(Refusal),
}

/// Markers to write, one in each of these partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkerTask {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The content of the markers.
    pub end: TransactionEnd,
    /// Whether the markers carry a new epoch: see
    /// [`Partition::admit_marker`](crate::partition::Partition::admit_marker).
    pub epoch_is_new: bool,
    /// The partitions. The driver looks up their leaders each time.
    pub partitions: Vec<TopicPartition>,
}

/// The result of a marker in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerResult {
    /// The marker is written and committed, now or earlier. Also used if the producer has a later
    /// epoch there (`INVALID_PRODUCER_EPOCH`), and if the topic was deleted. A missing leader does
    /// not mean that the topic was deleted.
    Done,
    /// The marker must be sent again: the partition has no leader or another one, or the leader did
    /// not answer or refused.
    Failed,
}

/// What the driver must do after an event.
#[derive(Debug, Default)]
pub struct TransactionOutcome {
    /// Records to append as one batch. Each outcome with records is the next batch.
    pub records: KeyedRecords,
    /// Answers to this request, and to others that waited for this event.
    pub answers: Vec<(Ticket, TransactionAnswer)>,
    /// Markers to write. The driver reports each result to
    /// [`Transactions::markers_written`](super::Transactions::markers_written).
    pub markers: Option<MarkerTask>,
    /// Send the answers and markers once this batch and all earlier ones are committed, so that a
    /// crash cannot undo what clients and partitions have seen. Batch 0 is always committed.
    pub after: BatchNumber,
    /// The transactions that the event has decided.
    pub decided: DecisionCounts,
}

/// Counts the decisions of one event, for the metrics. Requests that waited may add to it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DecisionCounts {
    /// Decisions to commit.
    pub committed: u32,
    /// Decisions to abort.
    pub aborted: u32,
    /// Those of them that a timeout has caused.
    pub timed_out: u32,
}
