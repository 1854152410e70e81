//! Appends batches and returns once they are committed.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_rules::partition::Verification;
use streambus_rules::partition::refusals::TopicRef;
use streambus_shards::sync::Place;
use streambus_shards::{Buf, Instant, now};
use streambus_storage::PartitionKey;
use streambus_telemetry::traces::tracer;

use super::owners::{AboutPartition, CORE_ENDED, PARTITIONS_PER_STEP};
use super::{Ask, RemoteAnswer};
use crate::CoreImage;
use crate::RefusedBatches;
use crate::append::AppendState;
use crate::{CommitStages, Shard, append};

/// Batches to append.
#[derive(Debug)]
pub struct Append(pub(crate) Vec<AppendItem>);

impl Ask for Append {
    /// In the order of the batches. Boxed, so that messages between cores stay small.
    type Answer = Box<(Vec<AppendOutcome>, CommitStages)>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        let turn = shard.writers.appender.join_remote_line();
        turn.first().await;
        let pending = append_counted(&shard, self.0, Some(turn)).await;
        Box::new(
            shard
                .writers
                .appender
                .committed_in_stages(pending, traced_now())
                .await,
        )
    }
}

/// The time, if requests are traced.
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
    /// Which replicas must have it before it is acknowledged.
    pub acks: Acks,
    /// The lowest sequence of the batch's producer that this connection's core refused earlier, if
    /// any. It must be appended first.
    pub awaited: Option<i32>,
    /// Who writes it.
    pub origin: AppendOrigin,
    /// The connection that waits if the batch must be decompressed.
    pub connection: ConnectionKey,
    /// The transactional producer that the request names, if any.
    pub writer: Option<Arc<TransactionalWriter>>,
}

/// Tells the connections of a node apart. The default is for batches of the broker itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct ConnectionKey(pub u64);

/// Which replicas of a partition must have a batch durably before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// The leader's (`acks=1`).
    Leader,
    /// All that are in sync (`acks=all`).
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

/// A refused batch. Nothing of it was appended.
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

/// Batches that were handed in on this core and on others, each with its place in the request.
pub struct PendingAppends {
    shard: Rc<Shard>,
    count: usize,
    /// When those of this core were in the log, if requests are traced.
    appended: Option<Instant>,
    here: Option<(Vec<usize>, Vec<AppendState>)>,
    remote: Vec<(Vec<usize>, RemoteAnswer<Append>)>,
}

impl PendingAppends {
    /// Whether some batches went to other cores. Those that are not in a log yet are lost if this
    /// is dropped.
    pub fn leaves_core(&self) -> bool {
        !self.remote.is_empty()
    }

    /// The batches that this core has refused at once, by their places in the request.
    pub fn refused_here(&self) -> FxHashMap<usize, &AppendRefusal> {
        let here = self.here.iter();
        let batches = here.flat_map(|(places, pending)| places.iter().zip(pending));
        let refused = batches.filter_map(|(place, pending)| match pending {
            AppendState::Refused(refusal) => Some((*place, refusal)),
            AppendState::Committing { .. } | AppendState::Repeated(_) => None,
        });
        refused.collect()
    }

    /// Bytes that this core's refusals hold until the response is written.
    pub fn refusal_bytes(&self) -> usize {
        let pending = self.here.iter().flat_map(|(_, pending)| pending);
        let bytes = |one: &AppendState| match one {
            AppendState::Refused(refusal) => {
                let named = refusal.records.iter();
                let named = named.map(|record| size_of_val(record) + record.1.len());
                refusal.message.len() + named.sum::<usize>()
            }
            AppendState::Committing { .. } | AppendState::Repeated(_) => 0,
        };
        pending.map(bytes).sum()
    }

    /// Waits until all batches are committed, or can never be.
    pub async fn committed(self) -> Vec<AppendOutcome> {
        self.committed_in_stages().await.0
    }

    /// Waits for the outcomes, and adds the stages of the commit on the core that took longest.
    pub async fn committed_in_stages(self) -> (Vec<AppendOutcome>, CommitStages) {
        let (places, pending) = self.here.unwrap_or_default();
        let (here, mut slowest) = self
            .shard
            .writers
            .appender
            .committed_in_stages(pending, self.appended)
            .await;
        if self.remote.is_empty() {
            return (here, slowest);
        }
        let unanswered = || Err(CORE_ENDED.into());
        let mut outcomes: Vec<AppendOutcome> = (0..self.count).map(|_| unanswered()).collect();
        for (place, outcome) in places.into_iter().zip(here) {
            outcomes[place] = outcome;
        }
        for (places, call) in self.remote {
            let (there, stages) = *call.await.unwrap_or_default();
            for (place, outcome) in places.into_iter().zip(there) {
                outcomes[place] = outcome;
            }
            slowest = std::cmp::max_by_key(slowest, stages, CommitStages::total);
        }
        (outcomes, slowest)
    }
}

/// Appends batches to their partitions on any core. When this returns, this core's batches are
/// in the logs in order, and the others are on their way in order.
pub async fn append(shard: &Rc<Shard>, items: Vec<AppendItem>) -> PendingAppends {
    let mut appending = PendingAppends {
        shard: Rc::clone(shard),
        count: items.len(),
        appended: None,
        here: None,
        remote: Vec::new(),
    };
    let is_here = |item: &AppendItem| shard.messenger.owner(item.key) == shard.core();
    let own = if items.len() < PARTITIONS_PER_STEP && items.iter().all(is_here) {
        (!items.is_empty()).then(|| ((0..items.len()).collect(), items))
    } else {
        let mut by_owner = shard.messenger.by_owner(items).await;
        let own = by_owner.remove(&shard.core());
        for (core, (places, items)) in by_owner {
            remember_if_moving(&shard.image, &shard.refused, &items);
            let asked = shard.messenger.send(core, Append(items)).await;
            appending.remote.push((places, asked));
        }
        own
    };
    if let Some((places, items)) = own {
        appending.here = Some((places, append_counted(shard, items, None).await));
        appending.appended = traced_now();
    }
    appending
}

/// Remembers batches for partitions that move between this node's cores. The old core may
/// refuse one while the producer's next batch goes to the new core, and only this core sees
/// both. If the old core appends it, the partition knows the producer and ignores the entry.
fn remember_if_moving(image: &CoreImage, refused: &RefusedBatches, items: &[AppendItem]) {
    image.with(|image| {
        for item in items {
            if image.core_move(item.key, image.node()).is_some() {
                let topic = TopicRef::Id(item.key.topic);
                refused.remember(topic, item.key.index, &item.records);
            }
        }
    });
}

/// Appends to this core's lanes and counts the appended batches, without refusals and
/// duplicates.
async fn append_counted(
    shard: &Rc<Shard>,
    items: Vec<AppendItem>,
    turn: Option<Place>,
) -> Vec<AppendState> {
    let pending = append::append_here(shard, &items, turn).await;
    let figures = &shard.metrics().produce;
    for (item, pending) in items.iter().zip(&pending) {
        if let AppendState::Committing { appended, .. } = pending
            && appended.record_count > 0
        {
            figures.bytes.increment(item.records.len() as u64);
            figures.records.increment(u64::from(appended.record_count));
            figures.batches.increment(1);
        }
    }
    pending
}
