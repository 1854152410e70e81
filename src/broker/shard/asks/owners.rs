//! Splits asks about partitions by the cores that own them, and joins the answers.

use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_shards::{CoreId, spawn};
use streambus_storage::PartitionKey;

use super::Ask;
use crate::{LongWork, Shard};

/// The code for partitions of a core that has stopped because the node stops. The client then looks
/// for the leader and tries again.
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

    /// Whether the answer for a tiered partition may wait for the store or the controller. Such
    /// questions wait together.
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
                waiting.push((
                    answers.len(),
                    spawn(async move { question.answer(&shard).await }),
                ));
                answers.push(Err(CORE_ENDED));
            } else {
                answers.push(question.answer(&shard).await);
            }
        }
        for (place, answer) in waiting {
            answers[place] = answer.await;
        }
        answers
    }
}

/// The parts of an ask by owning core, each with its place in the whole.
pub(super) type ByOwner<T> = BTreeMap<CoreId, (Vec<usize>, Vec<T>)>;

/// Partitions that a core looks up before other tasks run. Each takes well under a microsecond.
pub(super) const PARTITIONS_PER_STEP: usize = 1_024;

/// Lets other tasks run after each step of partitions. `place` is the partition's place in the
/// request.
pub(super) async fn let_others_run(work: &mut LongWork, place: usize) {
    if place % PARTITIONS_PER_STEP == PARTITIONS_PER_STEP - 1 {
        work.yield_now().await;
    }
}
