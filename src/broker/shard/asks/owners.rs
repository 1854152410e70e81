//! Splits asks about partitions by the cores that own them, and joins the answers.

use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_shards::{CoreId, spawn};
use streambus_storage::PartitionKey;

use super::Ask;
use crate::{LongWork, Shard};

/// The error for the partitions of a core that has stopped, because the node stops. The client then
/// looks for the leader and tries again.
pub(super) const CORE_ENDED: ErrorCode = ErrorCode::NotLeaderOrFollower;

/// The part of an ask that concerns one partition.
pub trait AboutPartition {
    /// The partition.
    fn partition(&self) -> PartitionKey;
}

/// A question about one partition. Questions about partitions of the same core travel together.
pub trait Question: AboutPartition + Send + 'static {
    /// The result.
    type Answer: Send + 'static;

    /// Whether the answer for a tiered partition may wait for the object store or the controller.
    /// Such questions are answered concurrently, the others one by one.
    fn may_wait_for_tier(&self) -> bool {
        false
    }

    /// Answers the question on the core that owns the partition.
    ///
    /// # Errors
    /// The code for the client.
    fn answer(self, shard: &Rc<Shard>) -> impl Future<Output = Result<Self::Answer, ErrorCode>>;
}

impl<Q: Question> Ask for Vec<Q> {
    type Answer = Vec<Result<Q::Answer, ErrorCode>>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        let mut answers = Vec::with_capacity(self.len());
        let mut waiting = Vec::new();
        let is_tiered = |key| {
            shard
                .partitions
                .get(key)
                .is_some_and(|it| it.tier.is_some())
        };
        for question in self {
            if question.may_wait_for_tier() && is_tiered(question.partition()) {
                let shard = Rc::clone(&shard);
                let task = spawn(async move { question.answer(&shard).await });
                waiting.push((answers.len(), task));
                // A placeholder, which the task's answer replaces below.
                answers.push(Err(CORE_ENDED));
            } else {
                answers.push(question.answer(&shard).await);
            }
        }
        for (index, task) in waiting {
            answers[index] = task.await;
        }
        answers
    }
}

/// The items of a request, grouped by the core that owns their partitions.
pub(super) type ByOwner<T> = BTreeMap<CoreId, CoreItems<T>>;

/// The items of a request that belong to one core.
pub(crate) struct CoreItems<T> {
    /// The index of each item in the whole request.
    pub(super) indexes: Vec<usize>,
    pub(super) items: Vec<T>,
}

impl<T> Default for CoreItems<T> {
    fn default() -> CoreItems<T> {
        CoreItems {
            indexes: Vec::new(),
            items: Vec::new(),
        }
    }
}

/// Moves the results of one core to their `indexes` among the results of the whole request.
pub(super) fn place_results<O>(all: &mut [O], indexes: &[usize], results: Vec<O>) {
    for (index, result) in indexes.iter().zip(results) {
        all[*index] = result;
    }
}

/// Partitions that a core looks up before other tasks run. Each takes well under a microsecond.
pub(super) const PARTITIONS_PER_STEP: usize = 1_024;

/// Yields once in every [`PARTITIONS_PER_STEP`] partitions. `index` counts those of the request.
pub(super) async fn let_others_run(work: &mut LongWork, index: usize) {
    if index % PARTITIONS_PER_STEP == PARTITIONS_PER_STEP - 1 {
        work.yield_now().await;
    }
}
