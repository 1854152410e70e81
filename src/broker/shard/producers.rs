//! Limits how long this core remembers the producers of its partitions, and how many.

use std::cell::RefCell;
use std::rc::Rc;

use streambus_proto::ids::ProducerId;
use streambus_proto::records::BatchHeader;
use streambus_rules::partition::producer_ages::ProducerAges;
use streambus_rules::partition::producers::ForgetOutcome;
use streambus_rules::partition::{BatchFacts, Partition};
use streambus_shards::yield_if_needed;
use streambus_storage::PartitionKey;
use streambus_telemetry::CoreMetrics;

use super::clock::CoreClock;
use super::hosted::Partitions;
use super::image::CoreImage;
use super::parts::BaseParts;

/// The limit for the producers of all partitions of a core: about a million.
const PRODUCER_BYTES_MAX: usize = 256 << 20;

/// What a core knows of producers, besides the state in each partition.
pub struct KnownProducers {
    /// The producers of all partitions, ordered by age.
    ages: RefCell<ProducerAges<PartitionKey>>,
    clock: Rc<CoreClock>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
}

impl KnownProducers {
    pub(super) fn new(base: &BaseParts) -> KnownProducers {
        KnownProducers {
            ages: RefCell::new(ProducerAges::new(PRODUCER_BYTES_MAX)),
            clock: Rc::clone(&base.clock),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
        }
    }

    /// The memory for the producers of all partitions.
    pub fn bytes(&self) -> usize {
        self.ages.borrow().bytes()
    }

    /// Sets another bound. No producer may be known yet.
    #[cfg(test)]
    pub(super) fn limit_to(&self, bytes_max: usize) {
        self.ages.replace(ProducerAges::new(bytes_max));
    }

    /// The time to record for a producer's append.
    pub(super) fn now_ms(&self) -> i64 {
        self.clock.late_ms()
    }

    /// The time to record for a batch that is copied from another log.
    pub(super) fn time_of_copy(&self, batch: &BatchHeader) -> i64 {
        let ages = self.ages.borrow();
        ages.time_of_copy(batch.max_timestamp, self.now_ms())
    }

    /// Whether the batch's producer, if it has one, is in the partition or may enter it.
    pub(super) fn have_room_for(&self, partition: &Partition, batch: &BatchFacts) -> bool {
        batch.producer.is_none_or(|producer| {
            self.ages.borrow().has_room() || partition.producers().has_entry(producer.producer_id)
        })
    }

    /// Records that a partition has a new producer.
    pub(super) fn entered(&self, key: PartitionKey, id: ProducerId, at_ms: i64) {
        self.ages.borrow_mut().entered(key, id, at_ms);
    }

    /// Records the producers of a partition that is new here, or whose log was truncated.
    pub(super) fn all_entered(&self, key: PartitionKey, partition: &Partition) {
        self.left(key);
        for (id, at_ms) in partition.producers().last_appends() {
            self.entered(key, id, at_ms);
        }
    }

    /// Forgets all producers of a partition that has left this core.
    pub(super) fn left(&self, key: PartitionKey) {
        self.ages.borrow_mut().left(key);
    }

    /// Records a batch that had the right sequence but could not be appended, so that no later
    /// batch of its producer overtakes it (KAFKA-14920). Does nothing if the memory is used up.
    pub(super) fn keep_order(
        &self,
        partition: &mut Partition,
        key: PartitionKey,
        batch: &BatchFacts,
    ) {
        let now_ms = self.now_ms();
        if let Some(producer) = batch.producer
            && self.ages.borrow().has_room()
            && partition.refused(batch, now_ms)
        {
            self.entered(key, producer.producer_id, now_ms);
        }
    }

    /// Evicts the producers that must make room. One call can evict more producers than one request
    /// adds.
    pub(super) fn enforce_memory_limit(&self) {
        let is_crowded = self.ages.borrow().is_crowded();
        if is_crowded {
            self.forget_some(i64::MIN);
        }
    }

    /// Forgets producers that were idle for `producer.id.expiration.ms`.
    pub(super) async fn expire(&self, now_ms: i64) {
        let idle_ms = self
            .image
            .with(|image| image.settings().transactions.producer_id_expiration_ms);
        while self.forget_some(now_ms - i64::from(idle_ms)) {
            yield_if_needed().await;
        }
    }

    /// Forgets a bounded number of producers: those that have not written since `expired_ms`, and
    /// those that must make room. Returns whether more may be left to forget.
    fn forget_some(&self, expired_ms: i64) -> bool {
        let mut ages = self.ages.borrow_mut();
        let evicted_before = ages.evicted();
        let now_ms = self.clock.early_ms();
        let may_have_more = ages.forget_some(expired_ms, now_ms, |key, id, idle_since_ms| {
            let hosted = self.partitions.get_mut(key);
            hosted.map_or(ForgetOutcome::Before, |mut hosted| {
                let partition = &mut hosted.partition;
                partition.forget_producer(id, idle_since_ms, self.now_ms())
            })
        });
        let evicted = ages.evicted() - evicted_before;
        self.metrics.produce.producers_evicted.increment(evicted);
        may_have_more
    }
}
