//! What the first step of an append leaves for the second: a refusal, or a goal to wait for.

use std::ops::Range;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_shards::{Instant, LastingTask};
use streambus_storage::PartitionKey;

use crate::asks::{Acks, AppendItem, AppendReceipt, AppendRefusal};
use crate::hosted::HostedPartition;
use crate::waiters::End;

/// The state of a batch after the first step of its append.
#[derive(Debug)]
pub(crate) enum AppendState {
    /// The batch was refused. None of its records was appended.
    Refused(AppendRefusal),
    /// The batch is in the log. For a duplicate, the original is.
    Committing {
        /// What the partition must reach before the client gets the receipt.
        goal: Goal,
        /// The answer for the client.
        receipt: AppendReceipt,
    },
    /// As `Committing`, for a duplicate that can be answered only after a read of the log.
    Duplicate(Box<DuplicateLookup>),
}

/// A batch that its producer has sent again, and whose original must be looked up in the log: for
/// its `LogAppendTime`, or for the outcome of its transaction.
#[derive(Debug)]
pub(crate) struct DuplicateLookup {
    /// What the original waits for.
    pub(super) goal: Goal,
    /// The receipt of the original, still without its append time.
    pub(super) receipt: AppendReceipt,
    /// The producer, if the transaction of the original has ended. It may have been aborted.
    pub(super) ended_transaction_of: Option<ProducerId>,
}

/// The offset that a partition must reach before a batch or a marker is acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Goal {
    pub(crate) key: PartitionKey,
    /// The leader epoch of the append. The wait fails if this core has not led ever since, because
    /// another leader may have truncated the log.
    pub(crate) leader_epoch: LeaderEpoch,
    /// Which end of the partition must reach `offset`.
    pub(crate) end: End,
    /// The offset after the last record of the batch.
    pub(crate) offset: Offset,
    /// When to give up waiting for other nodes.
    pub(crate) deadline: Option<Instant>,
}

/// A batch whose first step has begun.
#[derive(Debug)]
pub(crate) enum AppendProgress {
    /// The batch is in the log, or refused.
    Done(AppendState),
    /// The batch waits in a line: for room in its lane, for a scan of its records, for the
    /// verification of its transaction, or behind an earlier batch. It stays in line when its
    /// client disconnects, because later batches of the same producer may follow it.
    InLine(LastingTask<AppendState>),
}

impl AppendState {
    pub(super) fn refused(code: ErrorCode, message: String) -> AppendState {
        AppendState::Refused(AppendRefusal::new(code, message))
    }
}

impl AppendProgress {
    /// Waits until the batch is in the log or refused.
    pub(crate) async fn done(self) -> AppendState {
        match self {
            AppendProgress::Done(state) => state,
            AppendProgress::InLine(task) => task.await,
        }
    }
}

impl HostedPartition {
    /// The state of a duplicate whose original has these offsets. See [`DuplicateLookup`] for
    /// `ended_transaction_of`.
    pub(super) fn duplicate_state(
        &self,
        item: &AppendItem,
        offsets: Range<Offset>,
        ended_transaction_of: Option<ProducerId>,
    ) -> AppendState {
        let receipt = AppendReceipt {
            base_offset: offsets.start,
            log_append_time_ms: -1,
            log_start: self.log_start(),
            record_count: 0,
        };
        let goal = self.goal(item, offsets.end);
        if ended_transaction_of.is_some() || self.stamps_time() {
            return AppendState::Duplicate(Box::new(DuplicateLookup {
                goal,
                receipt,
                ended_transaction_of,
            }));
        }
        AppendState::Committing { goal, receipt }
    }

    /// What a batch waits for before it is acknowledged. `offset` follows its last record.
    pub(super) fn goal(&self, item: &AppendItem, offset: Offset) -> Goal {
        Goal {
            key: item.key,
            leader_epoch: self.partition.leader_epoch(),
            end: self.acknowledged_by(item.acks),
            offset,
            deadline: match item.acks {
                // Without other replicas, the wait is only for this node's disk, and has no limit.
                Acks::All { deadline } if self.is_replicated() => deadline,
                Acks::All { .. } | Acks::Leader => None,
            },
        }
    }
}
