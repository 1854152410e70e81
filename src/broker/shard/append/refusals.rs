//! Chooses the error for a refused batch, so that a producer that retries keeps its order.

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_rules::lease::Certainty;
use streambus_rules::partition::refusals::TopicRef;
use streambus_rules::partition::{Admission, BatchFacts};

use super::admission::admit_batch;
use super::{AppendState, Appender};
use crate::asks::{Acks, AppendItem, AppendOrigin, AppendRefusal};
use crate::hosted::HostedPartition;
use crate::inspect::InspectionOutcome;
use crate::validation::RETRY;

impl Appender {
    /// Whether another leader may have taken over, so that this log may lack its records. A refusal
    /// that depends on this log must then be retriable. Otherwise the producer would give up a
    /// valid batch.
    pub(super) fn may_miss_records(&self, led: &HostedPartition) -> bool {
        if planted::on("refuse-in-doubt") {
            return false;
        }
        self.lease.certainty_of(led) != Certainty::Sure
    }

    /// Refuses a batch that has not passed validation. If the refusal is retriable and the batch
    /// was the next of its producer, no later batch may take its place.
    pub(super) fn refuse_unvalidated(
        &self,
        item: &AppendItem,
        inspected: &InspectionOutcome,
        refusal: AppendRefusal,
    ) -> AppendState {
        if refusal.code == RETRY
            && let Some(facts) = inspected.facts()
            && let Some(mut led) = self.partitions.led_mut(item.key)
            && let Admission::Append { .. } =
                admit_batch(&led.partition, item.origin, &facts, usize::MAX)
        {
            return self.refuse_for_retry(&mut led, item, &facts, refusal);
        }
        AppendState::Refused(refusal)
    }

    /// Refuses a batch that its producer will send again, and reserves its place in the sequence.
    ///
    /// For example, with a producer that is new to the partition:
    ///
    /// 1. The batch with sequence 0 is refused, because the disk is full.
    /// 2. Space is freed, and the batch with sequence 5 arrives. It was already in flight.
    /// 3. An unknown producer may begin at any sequence. If the partition accepted 5, the retry of
    ///    0 would be out of order. So this records that 0 must come first.
    pub(super) fn refuse_for_retry(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        facts: &BatchFacts,
        refusal: AppendRefusal,
    ) -> AppendState {
        self.producers
            .keep_order(&mut led.partition, item.key, facts);
        let topic = TopicRef::Id(item.key.topic);
        self.refused.remember(topic, item.key.index, &item.records);
        AppendState::Refused(refusal)
    }

    /// Why the batch can't be appended now: the disk is full or hangs, or the ISR is too small.
    pub(super) fn retriable_error(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
    ) -> Option<AppendRefusal> {
        let no_space = match item.origin {
            AppendOrigin::Coordinator(_) => {
                self.space.coordinator_refusal(led.lane(), &self.metrics)
            }
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                self.space.refusal(led.lane(), &self.metrics)
            }
        };
        no_space
            .or_else(|| self.space.hang_refusal(led.lane()))
            .or_else(|| too_few_replicas_refusal(led, item.acks))
    }

    /// The refusal of a client's batch whose producer is new, while the core has no room for it.
    /// To forget a recent producer instead would let its retry be written twice.
    pub(super) fn too_many_producers_refusal(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
        facts: &BatchFacts,
    ) -> Option<AppendRefusal> {
        let is_client = !matches!(item.origin, AppendOrigin::Coordinator(_));
        let is_refused = is_client && !self.producers.have_room_for(&led.partition, facts);
        let message = "this core has no room for another idempotent producer until one has been idle for 15 minutes; send the batch again, and use fewer producers or more cores";
        is_refused.then(|| AppendRefusal::new(RETRY, message.to_owned()))
    }

    /// The refusal of a batch whose sequence is not the next one.
    pub(super) fn out_of_order_refusal(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
        expected: i32,
    ) -> AppendRefusal {
        // The previous batch may have been refused with a retriable error. This one then gets such
        // an error too. `OUT_OF_ORDER_SEQUENCE_NUMBER` would make the producer bump its epoch, and
        // in the new epoch it could repeat records that are in the log.
        let mirror_refusal = led.mirror.refusal();
        let preferred = mirror_refusal
            .or_else(|| self.retriable_error(led, item))
            .or_else(|| self.gap_refusal(item, expected))
            .or_else(|| {
                self.may_miss_records(led)
                    .then(|| self.refuse_as_not_leader(item))
            });
        preferred.unwrap_or_else(|| {
            let message = format!("the next sequence of this producer is {expected}");
            AppendRefusal::new(ErrorCode::OutOfOrderSequenceNumber, message)
        })
    }

    /// Returns `NOT_LEADER_OR_FOLLOWER`, and remembers the batch. If this core leads later, the
    /// producer's next batch must not overtake this one.
    pub(super) fn refuse_as_not_leader(&self, item: &AppendItem) -> AppendRefusal {
        let topic = TopicRef::Id(item.key.topic);
        self.refused.remember(topic, item.key.index, &item.records);
        ErrorCode::NotLeaderOrFollower.into()
    }

    /// The refusal of a batch that has overtaken an earlier batch of its producer. The error makes
    /// the client send both again, in order. See [`crate::refused::RefusedBatches`] for
    /// an example.
    pub(super) fn overtaking_refusal(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
        facts: &BatchFacts,
    ) -> Option<AppendRefusal> {
        let producer = facts.producer.as_ref()?;
        let base_sequence = producer.base_sequence?;
        if planted::on("overtake-a-refused-batch") {
            return None;
        }
        if led.partition.producers().knows(producer.producer_id) {
            return None;
        }
        let refused_here = self
            .image
            .with(|image| self.refused.awaited(image, item.key, &item.records));
        let first = item.awaited.into_iter().chain(refused_here).min()?;
        let message = format!(
            "sequence {first} of this producer was refused before the partition was here and has to come before {base_sequence}; send both again"
        );
        Some(AppendRefusal::new(ErrorCode::NotLeaderOrFollower, message))
    }

    /// The refusal of an out-of-order batch, if this core has refused the `expected` sequence. The
    /// error makes the client send both batches again.
    fn gap_refusal(&self, item: &AppendItem, expected: i32) -> Option<AppendRefusal> {
        let key = item.key;
        let refused = &self.refused;
        let was_refused = self.image.with(|image| {
            let topic = image.topic_by_id(key.topic);
            topic.is_some_and(|topic| refused.includes(topic, key.index, &item.records, expected))
        });
        let message = format!("sequence {expected} of this producer was refused; send both again");
        was_refused.then(|| AppendRefusal::new(ErrorCode::NotLeaderOrFollower, message))
    }
}

/// The refusal of a producer's batch if the topic is a mirror. Check this before the sequence:
/// otherwise the batch could count as a duplicate of a mirrored one.
pub(super) fn mirror_refusal(led: &HostedPartition) -> Option<AppendRefusal> {
    let is_mirror = led.mirror.state.is_mirror();
    is_mirror.then(|| led.mirror.refusal()).flatten()
}

/// The refusal of a batch with `acks=all` while too few replicas are in sync.
fn too_few_replicas_refusal(led: &HostedPartition, acks: Acks) -> Option<AppendRefusal> {
    let is_refused = matches!(acks, Acks::All { .. }) && !led.has_enough_replicas();
    is_refused.then(|| ErrorCode::NotEnoughReplicas.into())
}

/// See [`Admission::ReusedSequence`].
pub(super) fn reused_sequence_refusal() -> AppendRefusal {
    let message = "an earlier transaction of this producer has used this sequence; abort the transaction, and begin it again";
    AppendRefusal::new(ErrorCode::UnknownProducerId, message.to_owned())
}
