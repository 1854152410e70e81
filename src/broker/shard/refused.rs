//! Remembers batches that this core refused because their partition was not here. Once the
//! partition is here, these batches must be appended before later ones of their producers.

use std::cell::RefCell;

use streambus_proto::records::BatchView;
use streambus_shards::now;
use streambus_storage::PartitionKey;

use streambus_metadata::{Image, Topic};
use streambus_rules::partition::Partition;
use streambus_rules::partition::refusals::{Refusals, Sequence, TopicRef};

/// The batches that one core has refused. They keep an idempotent producer's batches in order:
///
/// 1. The batch with sequence 0 arrives before this core hosts the partition, and is refused.
/// 2. The core becomes the leader. The batch with sequence 5 arrives, which was already in flight.
/// 3. The partition does not know the producer, so it would accept any sequence. The retry of 0
///    could then never be appended.
/// 4. So 5 is refused too, and the client sends both batches again, in order.
#[derive(Default)]
pub struct RefusedBatches(RefCell<Refusals>);

impl RefusedBatches {
    /// Remembers a batch that was refused because its partition is unknown here or led elsewhere.
    pub fn remember(&self, topic: TopicRef, index: i32, records: &[u8]) {
        if let Some(batch) = sequence_of(records) {
            let mut refusals = self.0.borrow_mut();
            refusals.record(topic, index, &batch, now().since_start());
        }
    }

    /// The lowest sequence of the batch's producer that this core refused for the partition. If the
    /// partition does not know the producer, it must accept that sequence first.
    pub fn awaited(&self, image: &Image, key: PartitionKey, records: &[u8]) -> Option<i32> {
        let refusals = self.0.borrow();
        if refusals.is_empty() {
            return None;
        }
        let topic = image.topic_by_id(key.topic)?;
        let batch = sequence_of(records)?;
        refusals.awaited(
            (topic.id, &topic.name),
            key.index,
            &batch,
            now().since_start(),
        )
    }

    /// Whether this core may have refused the `expected` sequence of the batch's producer.
    pub(super) fn includes(
        &self,
        topic: &Topic,
        index: i32,
        records: &[u8],
        expected: i32,
    ) -> bool {
        let Some(batch) = sequence_of(records) else {
            return false;
        };
        let refusals = self.0.borrow();
        let id_and_name = (topic.id, &topic.name);
        let refused = refusals.span(id_and_name, index, &batch, now().since_start());
        refused.is_some_and(|sequences| sequences.contains(&expected))
    }

    /// Forgets the refusals of a topic that is deleted.
    pub(super) fn forget_topic(&self, topic: &Topic) {
        let mut refusals = self.0.borrow_mut();
        refusals.topic_deleted(topic.id, &topic.name);
    }

    /// Remembers the uncommitted batches of a partition that leaves this core. They are refused,
    /// and the client may send them again, also to a new topic of the same name.
    pub(super) fn remember_uncommitted(&self, key: PartitionKey, partition: &Partition) {
        let mut refusals = self.0.borrow_mut();
        for batch in partition
            .producers()
            .first_since(partition.high_watermark())
        {
            refusals.record(
                TopicRef::Id(key.topic),
                key.index,
                &batch,
                now().since_start(),
            );
        }
    }

    /// Forgets old refusals, whose batches no client will send again.
    pub(super) fn expire(&self) {
        self.0.borrow_mut().expire(now().since_start());
    }
}

/// Reads a batch's sequence without checking the batch. `None` if the batch has no producer.
fn sequence_of(records: &[u8]) -> Option<Sequence> {
    let (batch, _) = BatchView::split_first(records).ok()?;
    Some(Sequence {
        producer_id: batch.producer_id()?,
        producer_epoch: batch.producer_epoch(),
        base_sequence: batch.base_sequence(),
    })
}
