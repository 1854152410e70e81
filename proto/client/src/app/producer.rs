//! A producer that many tasks share, and that sends in the background.

mod outgoing;
mod sole;
mod state;
mod task;
mod topics;
mod waiting;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use tokio::sync::Notify;

use super::{Cluster, try_lock};
use crate::driver::fencing::SILENCE_MS;
use crate::engine::sender::{Outbox, Sender};
use crate::engine::{Network, lock, millis};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::partitioner::KeyHash;
use crate::produce::Acks;
use crate::producer::{Producer, ProducerConfig};
use crate::versions::TransactionVersion;
pub use outgoing::{DeliveryFuture, OutgoingRecord, Receipt};
pub use sole::{ClaimError, SoleDelivery, SoleWriter};
pub use state::ProducerStats;
use state::{AppendAttempt, Intake};
use task::ProducerTask;

/// The settings of a producer. Begin with the default, or with a [`ProducerConfig`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerOptions {
    /// How it collects and retries.
    pub config: ProducerConfig,
    /// Who must have a batch. Other than [`Acks::All`] turns idempotence off, so a retry may store
    /// a record twice or out of order. Transactions always use [`Acks::All`].
    pub acks: Acks,
    /// How a key chooses its partition.
    pub key_hash: KeyHash,
}

impl From<ProducerConfig> for ProducerOptions {
    fn from(config: ProducerConfig) -> ProducerOptions {
        ProducerOptions {
            config,
            ..ProducerOptions::default()
        }
    }
}

/// What the handles and the task of one producer share.
#[derive(Debug)]
pub(super) struct ProducerHub {
    pub(super) network: Network,
    pub(super) intake: Mutex<Intake>,
    /// Batches have ended.
    has_ended: Notify,
    /// Wakes the task.
    wake: Notify,
}

/// A send's place among those that wait for its topic.
struct SendTicket<'a>(&'a ProducerHub, (&'a str, u64));

impl Drop for SendTicket<'_> {
    fn drop(&mut self) {
        lock(&self.0.intake)
            .waiting
            .leave(self.1, self.0.network.now_ms());
    }
}

impl ProducerHub {
    /// Waits until batches have ended so that `holds`.
    pub(super) async fn until(&self, holds: impl Fn(&Intake) -> bool) {
        loop {
            let has_ended = pin!(self.has_ended.notified());
            if holds(&lock(&self.intake)) {
                return;
            }
            has_ended.await;
        }
    }

    /// Gives up the batches of an aborted transaction. Returns whether their identity still holds.
    pub(super) fn give_up(&self, even_in_flight: bool) -> bool {
        let intake = &mut *lock(&self.intake);
        if even_in_flight {
            intake.outbox.give_up();
        } else {
            let unsent = intake.outbox.core.give_up();
            intake.outbox.end(unsent);
        }
        intake.end_batches();
        intake.failure = None;
        intake.outbox.core.identity().is_some()
    }

    fn attempt(&self, since_ms: Option<u64>) -> AppendAttempt<'_> {
        let now_ms = self.network.now_ms();
        AppendAttempt {
            now_ms,
            since_ms: since_ms.unwrap_or(now_ms),
            wake: &self.wake,
        }
    }

    /// Repeats `work` in the ticket's turn, until it has a result.
    async fn in_turn<T>(
        &self,
        ticket: SendTicket<'_>,
        mut work: impl FnMut(&mut Intake, AppendAttempt<'_>) -> Result<Option<T>, ClientError>,
    ) -> Result<T, ClientError> {
        let since_ms = self.network.now_ms();
        poll_fn(|cx| {
            let attempt = self.attempt(Some(since_ms));
            let mut intake = lock(&self.intake);
            if !intake.waiting.poll(ticket.1, cx.waker(), attempt.now_ms)? {
                return Poll::Pending;
            }
            work(&mut intake, attempt)
                .transpose()
                .map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Closes the producer when its last handle is dropped.
#[derive(Debug)]
struct ProducerOwner(Arc<ProducerHub>);

impl Drop for ProducerOwner {
    fn drop(&mut self) {
        lock(&self.0.intake).is_closed = true;
        self.0.wake.notify_one();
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
        self.producer_with(config.into())
    }

    /// As [`Cluster::producer`], with other acknowledgements or another hash of keys.
    pub fn producer_with(&self, options: ProducerOptions) -> SharedProducer {
        self.start_producer(self.network(), options, None)
    }

    pub(super) fn start_producer(
        &self,
        network: Network,
        ProducerOptions {
            mut config,
            acks,
            key_hash,
        }: ProducerOptions,
        transactional: Option<(String, TransactionVersion)>,
    ) -> SharedProducer {
        config.in_flight_max = config.in_flight_max.max(1);
        let mut sender = Sender::new(&network).in_background(config.in_flight_max);
        let core = if transactional.is_some() {
            Producer::transactional(config)
        } else {
            (sender.acks, config.idempotent) = (acks, config.idempotent && acks == Acks::All);
            Producer::new(config)
        };
        sender.transactional = transactional;
        let mut intake = Intake::new(Outbox::new(core));
        let patience_ms = millis(network.config.patience);
        intake.waiting.patience_ms = patience_ms.max(30 * SILENCE_MS);
        let topics = &mut intake.topics;
        (topics.key_hash, topics.batch_bytes, topics.patience_ms) =
            (key_hash, config.batch_bytes_max, patience_ms);
        topics.random = usize::try_from(network.transport.random() % (1 << 31)).unwrap_or(0);
        let hub = Arc::new(ProducerHub {
            network,
            intake: Mutex::new(intake),
            has_ended: Notify::new(),
            wake: Notify::new(),
        });
        let owner = ProducerOwner(Arc::clone(&hub));
        (self.spawn)(Box::pin(ProducerTask { hub, sender }.run()));
        SharedProducer(Arc::new(owner))
    }
}

impl SharedProducer {
    pub(super) fn hub(&self) -> &ProducerHub {
        &self.0.0
    }

    /// Takes a record, and returns the future of its delivery. It waits while the buffer is full,
    /// and for the partitions of a new topic. If you drop it before, the record is not taken.
    ///
    /// The sends of a topic keep the order of their first polls. So poll or drop each that you have
    /// begun: later ones wait for it.
    ///
    /// # Errors
    /// [`ClientError::Append`] if the record is too large. [`ClientError::Refused`] if the topic or
    /// the partition does not exist, or may not be seen. [`ClientError::GaveUp`] after a close, or
    /// if no broker names the topic's partitions within the client's patience.
    pub async fn send(&self, record: OutgoingRecord<'_>) -> Result<DeliveryFuture, ClientError> {
        let hub = self.hub();
        let (ticket, yields) = {
            let attempt = hub.attempt(None);
            let mut intake = lock(&hub.intake);
            // The task may need this thread. A record after a pause does not wait for that.
            let yields = intake
                .due_since_ms
                .is_some_and(|since_ms| since_ms + 1 < attempt.now_ms);
            if !yields
                && !intake.waiting.has(record.topic)
                && let Some(delivery) = intake.append(&record, attempt)?
            {
                return Ok(delivery);
            }
            (intake.waiting.join(record.topic, attempt.now_ms), yields)
        };
        let ticket = SendTicket(hub, (record.topic, ticket));
        // Boxed, because the caller moves this future for each record.
        Box::pin(async move {
            if yields {
                tokio::task::yield_now().await;
            }
            hub.in_turn(ticket, |intake, attempt| intake.append(&record, attempt))
                .await
        })
        .await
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
        let intake = try_lock(&hub.intake).filter(|it| !it.waiting.has(record.topic));
        intake.map_or(Ok(None), |mut intake| {
            intake.append(&record, hub.attempt(Some(0)))
        })
    }

    /// Chooses the partition that [`SharedProducer::send`] would.
    pub(super) async fn partition_for(
        &self,
        record: &OutgoingRecord<'_>,
    ) -> Result<TopicPartition, ClientError> {
        let hub = self.hub();
        let ticket = lock(&hub.intake)
            .waiting
            .join(record.topic, hub.network.now_ms());
        let ticket = SendTicket(hub, (record.topic, ticket));
        hub.in_turn(ticket, |intake, attempt| intake.choose(record, attempt))
            .await
    }

    /// Waits until each record that was taken before is stored or given up.
    ///
    /// # Errors
    /// As the [`DeliveryFuture`] of the first record that was given up since the last flush of any
    /// clone.
    pub async fn flush(&self) -> Result<(), ClientError> {
        self.drain().await;
        let failure = lock(&self.hub().intake).failure.take();
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    pub(super) async fn drain(&self) {
        let next = lock(&self.hub().intake).outbox.core.close_batches();
        self.hub().wake.notify_one();
        self.hub().until(|intake| intake.has_ended(next)).await;
    }

    /// Flushes. From now on, all clones refuse records.
    ///
    /// # Errors
    /// As [`SharedProducer::flush`].
    pub async fn close(self) -> Result<(), ClientError> {
        lock(&self.hub().intake).is_closed = true;
        self.flush().await
    }

    /// Its counters.
    pub fn stats(&self) -> ProducerStats {
        lock(&self.hub().intake).stats()
    }
}
