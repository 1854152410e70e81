//! Remembers batches that this core refused because their partition was not here. Once the
//! partition is here, these batches must be appended before later ones.

use std::cell::RefCell;

use streambus_proto::records::BatchView;
use streambus_shards::now;
use streambus_storage::PartitionKey;

use streambus_metadata::{Image, Topic};
use streambus_rules::partition::Partition;
use streambus_rules::partition::refusals::{Refusals, Sequence, TopicRef};

/// The batches that one core has refused.
#[derive(Default)]
pub struct RefusedBatches(RefCell<Refusals>);

impl RefusedBatches {
    /// Remembers a batch that was refused because its partition is unknown here or led elsewhere.
    pub fn remember(&self, topic: TopicRef, index: i32, records: &[u8]) {
        if let Some(batch) = sequence(records) {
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
        let batch = sequence(records)?;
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
        let refusals = self.0.borrow();
        let named = (topic.id, &topic.name);
        let span = |batch| refusals.span(named, index, &batch, now().since_start());
        sequence(records)
            .and_then(span)
            .is_some_and(|span| span.contains(&expected))
    }

    /// Forgets the refusals of a topic that is deleted.
    pub(super) fn forget_topic(&self, topic: &Topic) {
        let mut refusals = self.0.borrow_mut();
        refusals.topic_deleted(topic.id, &topic.name);
    }

    /// Remembers the uncommitted batches of a deleted partition. They are refused, and the client
    /// may send them again to a new partition of the same name.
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
fn sequence(records: &[u8]) -> Option<Sequence> {
    let (batch, _) = BatchView::split_first(records).ok()?;
    Some(Sequence {
        producer_id: batch.producer_id()?,
        producer_epoch: batch.producer_epoch(),
        base_sequence: batch.base_sequence(),
    })
}
