//! A producer that many tasks share, and that sends in the background.

mod outgoing;
mod state;
mod tasks;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use streambus_proto::records::NewRecord;
use tokio::sync::Notify;

use super::{Cluster, lock, millis, try_lock};
use crate::driver::producer::wall_ms;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::producer::{Delivery, Producer, ProducerConfig};
use crate::versions::TransactionVersion;
pub use outgoing::{DeliveryFuture, OutgoingRecord, Receipt};
pub use state::ProducerStats;
use state::{AppendAttempt, Outbox};
use tasks::ProducerManager;

/// What the handles and the tasks of one producer share.
#[derive(Debug)]
pub(super) struct ProducerHub {
    cluster: Cluster,
    pub(super) outbox: Mutex<Outbox>,
    /// Batches have ended, or topics were looked up.
    changed: Notify,
    /// Wakes the manager.
    manage: Notify,
    /// A sender on the caller's thread needs a turn. Its turn clears this, so a record after a
    /// pause does not wait for a round of the runtime.
    should_yield: AtomicBool,
    in_flight_max: usize,
    transactional: Option<(String, TransactionVersion)>,
}

impl ProducerHub {
    fn end(&self, outbox: &mut Outbox, ended: Vec<Delivery>) {
        outbox.end(ended);
        // Only the abort of the transaction brings a new identity, so nothing else can be sent.
        if self.transactional.is_some() && outbox.core.identity().is_none() {
            let rest = outbox.core.give_up();
            outbox.end(rest);
        }
        self.changed.notify_waiters();
    }

    /// Repeats `attempt` after each change, until it has a result.
    pub(super) async fn until<T>(&self, mut attempt: impl FnMut(&mut Outbox) -> Option<T>) -> T {
        loop {
            let changed = pin!(self.changed.notified());
            let result = attempt(&mut lock(&self.outbox));
            match result {
                Some(result) => return result,
                None => changed.await,
            }
        }
    }

    fn append(
        &self,
        outbox: &mut Outbox,
        outgoing: &OutgoingRecord<'_>,
        since_ms: u64,
    ) -> Result<Option<DeliveryFuture>, ClientError> {
        let record = NewRecord {
            timestamp: outgoing.timestamp.unwrap_or_else(wall_ms),
            key: outgoing.key,
            value: outgoing.value,
            headers: &outgoing.all_headers(),
        };
        self.attempt(since_ms, |attempt| {
            outbox.append(outgoing, &record, attempt)
        })
    }

    fn attempt<T>(&self, since_ms: u64, work: impl FnOnce(&mut AppendAttempt) -> T) -> T {
        let now_ms = self.cluster.now_ms();
        let mut attempt = AppendAttempt {
            now_ms,
            since_ms,
            ..AppendAttempt::default()
        };
        let outcome = work(&mut attempt);
        if attempt.needs_manager {
            self.manage.notify_one();
        }
        if attempt.has_begun_batch {
            self.should_yield.store(true, Relaxed);
        }
        outcome
    }
}

/// Closes the producer when its last handle is dropped.
#[derive(Debug)]
struct ProducerOwner(Arc<ProducerHub>);

impl Drop for ProducerOwner {
    fn drop(&mut self) {
        lock(&self.0.outbox).is_closed = true;
    }
}

/// Sends records in the background, each once and in order within its partition. Clone it for
/// other tasks. After the last clone is dropped, it still sends what it has.
#[derive(Debug, Clone)]
pub struct SharedProducer(Arc<ProducerOwner>);

impl Cluster {
    /// A producer for any topic. A record lingers only while an earlier request to its leader is
    /// under way.
    pub fn producer(&self, config: ProducerConfig) -> SharedProducer {
        self.start_producer(config, None)
    }

    pub(super) fn start_producer(
        &self,
        mut config: ProducerConfig,
        transactional: Option<(String, TransactionVersion)>,
    ) -> SharedProducer {
        // A larger record would wait for room forever.
        config.record_bytes_max = config.record_bytes_max.min(config.buffered_bytes_max);
        let requests_max = self.seed.config.connection.in_flight_max;
        config.in_flight_max = config.in_flight_max.min(requests_max).max(1);
        let core = match transactional {
            Some(_) => Producer::transactional(config),
            None => Producer::new(config),
        };
        let patience_ms = millis(self.seed.config.patience);
        let hub = Arc::new(ProducerHub {
            cluster: self.clone(),
            outbox: Mutex::new(Outbox::new(
                core.beginning_alone(),
                config.batch_bytes_max,
                patience_ms,
            )),
            changed: Notify::new(),
            manage: Notify::new(),
            should_yield: AtomicBool::new(false),
            in_flight_max: config.in_flight_max,
            transactional,
        });
        self.runtime
            .spawn(ProducerManager::new(Arc::clone(&hub)).run());
        SharedProducer(Arc::new(ProducerOwner(hub)))
    }
}

impl SharedProducer {
    pub(super) fn hub(&self) -> &ProducerHub {
        &self.0.0
    }

    /// Takes a record, and returns the future of its delivery. It waits while the buffer is full,
    /// and for the partitions of a new topic. If you drop it before, the record is not taken.
    ///
    /// # Errors
    /// [`ClientError::Append`] if the record is too large. [`ClientError::Refused`] if the topic or
    /// the partition does not exist, or may not be seen. [`ClientError::GaveUp`] after a close.
    pub async fn send(&self, record: OutgoingRecord<'_>) -> Result<DeliveryFuture, ClientError> {
        let hub = self.hub();
        if hub.should_yield.load(Relaxed) {
            hub.should_yield.store(false, Relaxed);
            tokio::task::yield_now().await;
        }
        if let Some(delivery) = hub.append(&mut lock(&hub.outbox), &record, u64::MAX)? {
            return Ok(delivery);
        }
        let since_ms = hub.cluster.now_ms();
        // Boxed, because the caller moves this future for each record.
        Box::pin(hub.until(|outbox| hub.append(outbox, &record, since_ms).transpose())).await
    }

    /// As [`SharedProducer::send`], but it waits for no other task, and needs no runtime.
    /// `None`: try again.
    ///
    /// # Errors
    /// As [`SharedProducer::send`].
    pub fn try_send(
        &self,
        record: OutgoingRecord<'_>,
    ) -> Result<Option<DeliveryFuture>, ClientError> {
        let hub = self.hub();
        try_lock(&hub.outbox).map_or(Ok(None), |mut outbox| hub.append(&mut outbox, &record, 0))
    }

    /// Chooses the partition that [`SharedProducer::send`] would.
    pub(super) async fn partition_for(
        &self,
        record: &OutgoingRecord<'_>,
    ) -> Result<TopicPartition, ClientError> {
        let hub = self.hub();
        let since_ms = hub.cluster.now_ms();
        let choose = |outbox: &mut Outbox| {
            let index = hub.attempt(since_ms, |attempt| outbox.choose(record, attempt));
            Some(
                index
                    .transpose()?
                    .map(|index| outbox.partition(record.topic, index)),
            )
        };
        hub.until(choose).await
    }

    /// Waits until each record that was taken before is stored or given up.
    ///
    /// # Errors
    /// As the [`DeliveryFuture`] of the first record that was given up since the last flush of any
    /// clone.
    pub async fn flush(&self) -> Result<(), ClientError> {
        self.drain().await;
        let failure = lock(&self.hub().outbox).failure.take();
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    pub(super) async fn drain(&self) {
        let next = {
            let mut outbox = lock(&self.hub().outbox);
            if outbox.core.is_idle() {
                return;
            }
            outbox.posts.wake_all();
            outbox.core.close_batches()
        };
        self.hub()
            .until(|outbox| outbox.has_ended(next).then_some(()))
            .await;
    }

    /// Flushes. From now on, all clones refuse records.
    ///
    /// # Errors
    /// As [`SharedProducer::flush`].
    pub async fn close(self) -> Result<(), ClientError> {
        lock(&self.hub().outbox).is_closed = true;
        self.flush().await
    }

    /// Its counters.
    pub fn stats(&self) -> ProducerStats {
        let outbox = lock(&self.hub().outbox);
        ProducerStats {
            buffered_bytes: outbox.core.buffered_bytes(),
            ..outbox.stats.clone()
        }
    }
}
