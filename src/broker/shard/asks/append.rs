//! Appends batches and returns once they are committed.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_rules::partition::Verification;
use streambus_shards::{Buf, Instant, now};
use streambus_storage::PartitionKey;
use streambus_telemetry::traces::tracer;

use super::owners::{AboutPartition, CORE_ENDED, CoreItems, PARTITIONS_PER_STEP, place_results};
use super::{Ask, Messenger, RemoteAnswer};
use crate::append::{AppendState, Appender};
use crate::parts::WriterParts;
use crate::{CommitStages, Shard, append};

/// Batches to append.
#[derive(Debug)]
pub struct Append(pub(crate) Vec<AppendItem>);

impl Ask for Append {
    /// In the order of the batches. Boxed, so that messages between cores stay small.
    type Answer = Box<(Vec<AppendOutcome>, CommitStages)>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        let appender = &shard.writers.appender;
        let turn = appender.join_remote_line();
        turn.first().await;
        let states = append::append_here(&shard.writers, &self.0, Some(turn)).await;
        // The batches hold their request's memory, which is not needed until the commit.
        drop(self);
        Box::new(appender.committed_in_stages(states, traced_now()).await)
    }
}

/// The current time, or `None` if requests are not traced.
fn traced_now() -> Option<Instant> {
    tracer().map(|_| now())
}

/// One batch for one partition.
#[derive(Debug, Clone)]
pub struct AppendItem {
    /// The partition.
    pub key: PartitionKey,
    /// The batch as produced.
    pub records: Buf,
    /// Which replicas must have the batch before it is acknowledged.
    pub acks: Acks,
    /// The lowest sequence of this producer that the connection's core has refused, if any. That
    /// batch must be appended first: see `RefusedBatches`.
    pub awaited: Option<i32>,
    /// Who writes the batch.
    pub origin: AppendOrigin,
    /// The connection that sent the batch. Connections take turns to have batches decompressed.
    pub connection: ConnectionKey,
    /// The transactional producer that the request names, if any.
    pub writer: Option<Arc<TransactionalWriter>>,
}

/// Identifies a connection within a node. The default is for batches of the broker itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct ConnectionKey(pub u64);

/// Which replicas of a partition must have a batch durably before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// Only the leader (`acks=1`).
    Leader,
    /// All in-sync replicas (`acks=all`).
    All {
        /// When the client is answered even if other nodes have not confirmed the batch. `None` to
        /// wait for as long as this core leads the partition.
        deadline: Option<Instant>,
    },
}

/// The transaction that a batch may belong to, according to its request.
#[derive(Debug, PartialEq, Eq)]
pub struct TransactionalWriter {
    /// The producer's transactional id.
    pub transactional_id: Box<str>,
    /// The version of `Produce`. It decides which error codes the client understands.
    pub produce_version: i16,
}

/// Who writes a batch. This decides what the batch may contain and which topics accept it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client: records only, and not to the broker's own topics.
    Client,
    /// A client, whose batch is appended only if it gets this offset.
    ClientAt(Offset),
    /// A client, whose transaction the coordinator has verified.
    VerifiedClient(Verification),
    /// A coordinator of this cluster, which may write to any topic. Its records are not checked.
    /// They are appended only in this leader epoch.
    Coordinator(LeaderEpoch),
}

/// The result of an [`AppendItem`].
pub type AppendOutcome = Result<AppendReceipt, AppendRefusal>;

/// A committed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendReceipt {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The broker's time if the topic stamps it on records, else -1.
    pub log_append_time_ms: i64,
    /// The partition's log start.
    pub log_start: Offset,
    /// Records that were appended; 0 for a duplicate.
    pub record_count: u32,
}

/// Why a batch is not acknowledged. Nothing was appended, unless the wait for the commit failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendRefusal {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What happened, with which value, and the remedy. Empty if the code says it all.
    pub message: String,
    /// The records that caused the refusal, by their index in the batch, with the reason. Bounded,
    /// so that they fit a response.
    pub records: Vec<(i32, Cow<'static, str>)>,
}

impl AppendRefusal {
    /// The whole batch is refused for one reason.
    pub fn new(code: ErrorCode, message: String) -> AppendRefusal {
        AppendRefusal {
            code,
            message,
            records: Vec::new(),
        }
    }
}

impl From<ErrorCode> for AppendRefusal {
    fn from(code: ErrorCode) -> AppendRefusal {
        AppendRefusal::new(code, String::new())
    }
}

impl AboutPartition for AppendItem {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

/// The batches of one request while they wait for their commits, on this core and on others.
pub struct PendingAppends {
    appender: Rc<Appender>,
    /// The number of batches in the request.
    count: usize,
    /// When this core's batches were in the log, if requests are traced.
    appended: Option<Instant>,
    /// The states of this core's batches.
    here: CoreItems<AppendState>,
    remote: Vec<RemoteAppends>,
}

/// The batches of a request that went to one other core.
struct RemoteAppends {
    /// The index of each batch in the request.
    indexes: Vec<usize>,
    answer: RemoteAnswer<Append>,
}

impl PendingAppends {
    /// Whether some batches went to other cores. Dropping `self` loses any of them that is not in
    /// a log yet.
    pub fn leaves_core(&self) -> bool {
        !self.remote.is_empty()
    }

    /// The refusals that this core has made before any commit, by the batch's index in the request.
    pub fn refused_here(&self) -> FxHashMap<usize, &AppendRefusal> {
        let batches = self.here.indexes.iter().zip(&self.here.items);
        let refused = batches.filter_map(|(index, state)| match state {
            AppendState::Refused(refusal) => Some((*index, refusal)),
            AppendState::Committing { .. } | AppendState::Duplicate(_) => None,
        });
        refused.collect()
    }

    /// Bytes that this core's refusals hold until the response is written.
    pub fn refusal_bytes(&self) -> usize {
        let bytes = |state: &AppendState| match state {
            AppendState::Refused(refusal) => {
                let records = refusal.records.iter();
                let records = records.map(|record| size_of_val(record) + record.1.len());
                refusal.message.len() + records.sum::<usize>()
            }
            AppendState::Committing { .. } | AppendState::Duplicate(_) => 0,
        };
        self.here.items.iter().map(bytes).sum()
    }

    /// Waits until all batches are committed, or can never be.
    pub async fn committed(self) -> Vec<AppendOutcome> {
        self.committed_in_stages().await.0
    }

    /// As [`PendingAppends::committed`]. Also returns the stages of the commit on the slowest core.
    pub async fn committed_in_stages(self) -> (Vec<AppendOutcome>, CommitStages) {
        let (local_outcomes, mut slowest) = self
            .appender
            .committed_in_stages(self.here.items, self.appended)
            .await;
        if self.remote.is_empty() {
            return (local_outcomes, slowest);
        }
        let unanswered = || Err(CORE_ENDED.into());
        let mut outcomes: Vec<AppendOutcome> = (0..self.count).map(|_| unanswered()).collect();
        place_results(&mut outcomes, &self.here.indexes, local_outcomes);
        for RemoteAppends { indexes, answer } in self.remote {
            let (remote_outcomes, stages) = *answer.await.unwrap_or_default();
            place_results(&mut outcomes, &indexes, remote_outcomes);
            slowest = std::cmp::max_by_key(slowest, stages, CommitStages::total);
        }
        (outcomes, slowest)
    }
}

/// Appends batches to their partitions on any core. When this returns, this core's batches are
/// in the logs in order, and the others are on their way in order.
pub async fn append(
    writers: &WriterParts,
    messenger: &Messenger,
    items: Vec<AppendItem>,
) -> PendingAppends {
    let mut appending = PendingAppends {
        appender: Rc::clone(&writers.appender),
        count: items.len(),
        appended: None,
        here: CoreItems::default(),
        remote: Vec::new(),
    };
    let is_here = |item: &AppendItem| messenger.owner(item.key) == messenger.core();
    // A small request for this core alone is the usual case, and needs no grouping.
    let local = if items.len() < PARTITIONS_PER_STEP && items.iter().all(is_here) {
        let indexes = (0..items.len()).collect();
        CoreItems { indexes, items }
    } else {
        let mut by_owner = messenger.by_owner(items).await;
        let local = by_owner.remove(&messenger.core()).unwrap_or_default();
        for (core, CoreItems { indexes, items }) in by_owner {
            writers.appender.remember_if_moving(&items);
            let answer = messenger.send(core, Append(items)).await;
            appending.remote.push(RemoteAppends { indexes, answer });
        }
        local
    };
    if !local.items.is_empty() {
        appending.here.indexes = local.indexes;
        appending.here.items = append::append_here(writers, &local.items, None).await;
        appending.appended = traced_now();
    }
    appending
}
