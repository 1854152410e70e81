//! Remembers batches that this core refused because their partition was not here. Once the
//! partition is here, these batches must be appended before later ones.

use streambus_proto::records::BatchView;
use streambus_shards::now;
use streambus_storage::PartitionKey;

use super::Shard;
use streambus_metadata::Topic;
use streambus_rules::partition::Partition;
use streambus_rules::partition::refusals::{Sequence, TopicRef};

impl Shard {
    /// Remembers a batch that was refused because its partition is unknown here or led elsewhere.
    pub(crate) fn remember_refused(&self, topic: TopicRef, index: i32, records: &[u8]) {
        if let Some(batch) = sequence(records) {
            let mut refusals = self.producers.refusals.borrow_mut();
            refusals.record(topic, index, &batch, now().since_start());
        }
    }

    /// The lowest sequence of the batch's producer that this core refused for the partition. If the
    /// partition does not know the producer, it must accept that sequence first.
    pub(crate) fn awaited(&self, key: PartitionKey, records: &[u8]) -> Option<i32> {
        let refusals = self.producers.refusals.borrow();
        if refusals.is_empty() {
            return None;
        }
        let image = self.image.borrow();
        let topic = image.topic_by_id(key.topic)?;
        let batch = sequence(records)?;
        refusals.awaited(
            (topic.id, &topic.name),
            key.index,
            &batch,
            now().since_start(),
        )
    }

    /// Forgets the refusals of a topic that is deleted.
    pub(super) fn forget_refusals(&self, topic: &Topic) {
        let mut refusals = self.producers.refusals.borrow_mut();
        refusals.topic_deleted(topic.id, &topic.name);
    }

    /// Remembers the uncommitted batches of a deleted partition. They are refused, and the client
    /// may send them again to a new partition of the same name.
    pub(super) fn remember_uncommitted(&self, key: PartitionKey, partition: &Partition) {
        let mut refusals = self.producers.refusals.borrow_mut();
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
    pub(super) fn expire_refusals(&self) {
        self.producers
            .refusals
            .borrow_mut()
            .expire(now().since_start());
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
