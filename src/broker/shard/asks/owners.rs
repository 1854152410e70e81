//! Splits asks about partitions by the cores that own them, and joins the answers.

use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_shards::{CoreId, spawn};
use streambus_storage::PartitionKey;

use super::{Ask, MeshAsk};
use crate::shard::{LongWork, Shard};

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

impl Shard {
    /// The core that owns a partition. If nobody does, this core, which then returns the error.
    pub fn owner(&self, key: PartitionKey) -> CoreId {
        if self.partitions.led(key).is_some() {
            return self.core();
        }
        self.image(|image| {
            let topic = image.topic_by_id(key.topic);
            let place = topic.and_then(|topic| topic.partition(key.index));
            let lane = place.and_then(|place| place.lane_on(image.node()));
            lane.map_or(self.core(), |lane| self.core_of(lane))
        })
    }

    /// Groups the parts of an ask by owning core.
    pub(super) async fn by_owner<T: AboutPartition>(&self, parts: Vec<T>) -> ByOwner<T> {
        let mut by_owner = ByOwner::new();
        let mut work = LongWork::default();
        for (place, part) in parts.into_iter().enumerate() {
            let_others_run(&mut work, place).await;
            let (places, own) = by_owner.entry(self.owner(part.partition())).or_default();
            places.push(place);
            own.push(part);
        }
        by_owner
    }

    /// Asks all cores that own partitions at once. Returns the results in the order of the parts.
    /// `ended` gives the result for parts of a core that has stopped.
    pub(super) async fn ask_owners<T, A, O>(
        self: &Rc<Self>,
        by_owner: ByOwner<T>,
        ask: impl Fn(Vec<T>) -> A,
        ended: impl Fn() -> O,
    ) -> Vec<O>
    where
        A: MeshAsk + Ask<Answer = Vec<O>>,
    {
        let count = by_owner.values().map(|(places, _)| places.len()).sum();
        let mut outcomes: Vec<O> = (0..count).map(|_| ended()).collect();
        let mut put = |places: Vec<usize>, found: Vec<O>| {
            for (place, outcome) in places.into_iter().zip(found) {
                outcomes[place] = outcome;
            }
        };
        let (mut own, mut others) = (None, Vec::new());
        for (core, (places, parts)) in by_owner {
            if core == self.core() {
                own = Some((places, ask(parts)));
            } else {
                others.push((places, self.send(core, ask(parts)).await));
            }
        }
        if let Some((places, ask)) = own {
            put(places, ask.run(Rc::clone(self)).await);
        }
        for (places, asked) in others {
            put(places, asked.await.unwrap_or_default());
        }
        outcomes
    }

    /// Asks a question about each partition, on any core. The answers are in the order of the
    /// questions.
    pub async fn ask_each<Q: Question>(
        self: &Rc<Self>,
        questions: Vec<Q>,
    ) -> Vec<Result<Q::Answer, ErrorCode>>
    where
        Vec<Q>: MeshAsk + Ask<Answer = Vec<Result<Q::Answer, ErrorCode>>>,
    {
        let by_owner = self.by_owner(questions).await;
        self.ask_owners(by_owner, |questions| questions, || Err(CORE_ENDED))
            .await
    }
}
