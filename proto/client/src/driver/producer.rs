//! Producing through a [`Producer`]: many batches and requests at a time.

use std::collections::VecDeque;
use std::time::Duration;

use streambus_proto::records::{BatchBuilder, NewRecord};

use super::{AsyncClient, Pending, RETRY_PAUSE};
use crate::engine::sender::{Outbox, Sender};
use crate::engine::{Line, Network, TICK, Turn, millis};
use crate::error::{ClientError, Refusal};
use crate::partition::TopicPartition;
use crate::produce::Acks;
use crate::producer::{
    AppendError, BatchId, Delivery, DeliveryError, Producer, ProducerConfig, Ticket,
};

/// Produces through a [`Producer`]: batches form as records come, several requests are under way
/// to each broker, failures are retried. Dropping it gives up what was not flushed.
#[derive(Debug)]
pub struct AsyncProducer<'c> {
    client: &'c mut AsyncClient,
    network: Network,
    pub(super) outbox: Outbox,
    pub(super) sender: Sender,
    /// When to look again for what is due.
    dispatch_at_ms: u64,
    /// Since when it has lacked an identity.
    nameless_ms: Option<u64>,
    /// Ends of batches that the caller has not taken.
    delivered: VecDeque<Delivery>,
    /// The first batch that was given up, until the caller has heard of it.
    failure: Option<(BatchId, DeliveryError)>,
    /// The details of the last `failure` that was a refusal.
    refusal: Option<(TopicPartition, Refusal)>,
}

/// Ends of batches kept for a caller that does not take them; the oldest go first.
const DELIVERED_MAX: usize = 100_000;

impl AsyncClient {
    /// A producer that collects records into batches and retries them.
    pub fn producer(&mut self, config: ProducerConfig) -> AsyncProducer<'_> {
        self.produce_through(Producer::new(config))
    }

    pub(super) fn produce_through(&mut self, core: Producer) -> AsyncProducer<'_> {
        let network = self.network();
        AsyncProducer {
            client: self,
            outbox: Outbox::new(core),
            sender: Sender::new(&network),
            network,
            dispatch_at_ms: 0,
            nameless_ms: None,
            delivered: VecDeque::new(),
            failure: None,
            refusal: None,
        }
    }
}

impl AsyncProducer<'_> {
    /// Who must have a batch. Other than [`Acks::All`] needs a producer that is not idempotent.
    #[must_use]
    pub fn with_acks(mut self, acks: Acks) -> Self {
        self.sender.acks = acks;
        self
    }

    /// Takes a record with the current time; see [`AsyncProducer::append`].
    ///
    /// # Errors
    /// As [`AsyncProducer::append`].
    pub async fn send(
        &mut self,
        partition: &TopicPartition,
        key: Option<&[u8]>,
        value: &[u8],
    ) -> Result<Ticket, ClientError> {
        let timestamp = wall_ms();
        self.append(
            partition,
            &NewRecord {
                timestamp,
                key,
                value: Some(value),
                headers: &[],
            },
        )
        .await
    }

    /// Takes a record, and sends what is due. Waits only while the buffer is full.
    ///
    /// # Errors
    /// [`ClientError::Append`] if the record is too large; errors of the cluster if the buffer
    /// stays full because of them.
    pub async fn append(
        &mut self,
        partition: &TopicPartition,
        record: &NewRecord<'_>,
    ) -> Result<Ticket, ClientError> {
        loop {
            let now_ms = self.client.now_ms();
            match self.outbox.core.append(partition, record, now_ms) {
                Ok(ticket) => {
                    if self.is_due(partition, ticket, now_ms) {
                        self.turn(false, Duration::ZERO, true).await?;
                    }
                    return Ok(ticket);
                }
                Err(AppendError::Full) => self.turn(true, TICK, true).await?,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Whether a batch may be due after this record. Looking for one visits every partition.
    fn is_due(&self, partition: &TopicPartition, ticket: Ticket, now_ms: u64) -> bool {
        let core = &self.outbox.core;
        let is_ready = || core.config().linger_ms == 0 || core.has_full_batch(partition);
        now_ms >= self.dispatch_at_ms || ticket.offset_delta == 0 && is_ready()
    }

    /// Buffers a record without waiting. Returns `false` if the buffer is full;
    /// [`AsyncProducer::turn_within`] makes room.
    ///
    /// # Errors
    /// As [`AsyncProducer::turn_within`].
    pub async fn offer(
        &mut self,
        partition: &TopicPartition,
        record: &NewRecord<'_>,
    ) -> Result<bool, ClientError> {
        let now_ms = self.client.now_ms();
        match self.outbox.core.append(partition, record, now_ms) {
            Ok(ticket) => {
                if self.is_due(partition, ticket, now_ms) {
                    self.turn(false, Duration::ZERO, false).await?;
                }
                Ok(true)
            }
            Err(AppendError::Full) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Buffers the records of `builder` as one batch, for a caller that shapes its own. It empties
    /// the builder, and the next turn sends the batch. `None` if the buffer is full.
    ///
    /// # Errors
    /// [`ClientError::Append`] if the batch is above `record_bytes_max`.
    ///
    /// # Panics
    /// If the builder is empty.
    pub fn offer_batch(
        &mut self,
        partition: &TopicPartition,
        builder: &mut BatchBuilder,
    ) -> Result<Option<BatchId>, ClientError> {
        assert!(!builder.is_empty(), "a batch has a record");
        match self
            .outbox
            .core
            .append_batch(partition, builder, self.network.now_ms())
        {
            Err(AppendError::Full) => Ok(None),
            batch => Ok(Some(batch?)),
        }
    }

    /// Sends the batches that are due (all of them with `flush`) and reads answers. Waits up to
    /// about `wait` for an answer, and up to a second for a new connection.
    /// An unreachable or silent broker is not an error: batches wait, and
    /// [`AsyncProducer::trouble`] says why.
    ///
    /// # Errors
    /// What a later try does not mend: a request that the broker does not know or does not allow.
    pub async fn turn_within(&mut self, flush: bool, wait: Duration) -> Result<(), ClientError> {
        self.turn(flush, wait, false).await
    }

    /// Whether all that was taken is stored or given up.
    pub fn is_idle(&self) -> bool {
        self.outbox.core.is_idle()
    }

    /// Why the last attempt to store records failed; `None` if something was stored since.
    pub fn trouble(&self) -> Option<&str> {
        self.outbox.trouble.as_ref().map(|(why, _)| why.as_str())
    }

    /// How often a batch had to be sent again.
    pub fn retries(&self) -> u64 {
        self.outbox.retries
    }

    /// The broker's reason for the first `INVALID_RECORD` or `POLICY_VIOLATION`, if it gave one.
    pub fn first_invalid(&self) -> Option<&str> {
        self.outbox.first_invalid.as_deref()
    }

    /// The partition and the broker's words, after a flush has failed with
    /// [`DeliveryError::Refused`].
    pub fn refusal(&self) -> Option<&(TopicPartition, Refusal)> {
        self.refusal.as_ref()
    }

    /// The last refusal of any batch, also of one that was sent again.
    pub fn last_refusal(&self) -> Option<&(TopicPartition, Refusal)> {
        self.outbox.last_refusal.as_ref()
    }

    /// Gives up everything that is not stored, sent or not.
    pub fn give_up(&mut self) {
        self.outbox.give_up();
        self.take_ended();
    }

    /// Sends what is due and takes the answers that have come, without waiting for any.
    /// [`AsyncProducer::append`] does so often enough while records come.
    ///
    /// # Errors
    /// As [`AsyncProducer::append`].
    pub async fn poll(&mut self) -> Result<(), ClientError> {
        self.turn(false, Duration::ZERO, true).await
    }

    /// Sends everything and waits until each batch was stored or given up. Ends that were not
    /// taken with [`AsyncProducer::take_delivered`] stay there.
    ///
    /// # Errors
    /// [`ClientError::Delivery`] of the first batch that was given up since the last call.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        while !self.outbox.core.is_idle() {
            self.turn(true, TICK, true).await?;
        }
        let failure = self.failure.take();
        failure.map_or(Ok(()), |(_, error)| Err(error.into()))
    }

    /// Takes the ends of batches known so far. A flush does not repeat the failures among them.
    pub fn take_delivered(&mut self) -> impl Iterator<Item = Delivery> + '_ {
        let is_taken = |batch: BatchId| self.delivered.iter().any(|end| end.batch == batch);
        self.failure.take_if(|(batch, _)| is_taken(*batch));
        self.delivered.drain(..)
    }

    /// Batches under way.
    pub fn in_flight(&self) -> usize {
        self.outbox.core.in_flight()
    }

    /// Sends what is due, and waits at most `wait` for news. With `gives_up`, it fails once it has
    /// lacked an identity for the client's patience.
    ///
    /// It is boxed, because the callers move their futures for each record.
    pub(super) fn turn(
        &mut self,
        flush: bool,
        mut wait: Duration,
        gives_up: bool,
    ) -> Pending<'_, Result<(), ClientError>> {
        Box::pin(async move {
            loop {
                let (mut turn, has_ended) = self.step(flush);
                self.check_identity(turn.now_ms, gives_up)?;
                let is_preparing = self.sender.is_preparing(&mut turn);
                if has_ended {
                    wait = Duration::ZERO;
                }
                let is_last = wait.is_zero() && !is_preparing;
                if !is_preparing {
                    turn.wait_at_most(std::mem::take(&mut wait));
                }
                if self.in_flight() == 0 {
                    turn.wait_at_most(RETRY_PAUSE);
                }
                if !turn.is_again() || self.sender.lines().any(|line| line.is_working()) {
                    let lines = self.sender.lines().collect();
                    self.network.exchange(lines, turn).await;
                }
                if is_last && !self.sender.is_preparing(&mut self.network.turn()) {
                    return Ok(());
                }
            }
        })
    }

    /// Also returns whether a batch has ended.
    fn step(&mut self, flush: bool) -> (Turn, bool) {
        self.sender.lines().for_each(Line::collect);
        let mut turn = self.network.turn();
        self.dispatch_at_ms = turn.now_ms + self.outbox.core.config().linger_ms.max(1);
        let state = (&mut self.outbox, &mut self.client.router);
        self.sender.step(state, (flush, &Vec::new), &mut turn);
        turn.stall_until(self.outbox.core.deadline_ms());
        (turn, self.take_ended())
    }

    fn check_identity(&mut self, now_ms: u64, gives_up: bool) -> Result<(), ClientError> {
        let since_ms = self.nameless_ms.unwrap_or(now_ms);
        self.nameless_ms = self.outbox.core.needs_identity().then_some(since_ms);
        let is_over = gives_up && now_ms - since_ms >= millis(self.network.config.patience);
        match self.outbox.identity_failure.take() {
            Some(error) if is_over || !error.may_pass() && !error.ends_connection() => {
                self.nameless_ms = None;
                Err(error)
            }
            _ => Ok(()),
        }
    }

    fn take_ended(&mut self) -> bool {
        let mut ended = std::mem::take(&mut self.outbox.ended);
        let has_any = !ended.is_empty();
        for (end, message) in ended.drain(..) {
            if let (Err(DeliveryError::Refused(code)), None) = (end.result, self.failure) {
                self.refusal = Some((end.partition.clone(), Refusal { code, message }));
            }
            self.delivered([end]);
        }
        self.outbox.ended = ended;
        has_any
    }

    pub(crate) fn delivered(&mut self, ended: impl IntoIterator<Item = Delivery>) {
        for end in ended {
            self.failure = self.failure.or(end.result.err().map(|it| (end.batch, it)));
            self.delivered.push_back(end);
        }
        while self.delivered.len() > DELIVERED_MAX {
            self.delivered.pop_front();
        }
    }
}

/// Milliseconds since 1970, for the timestamps of records.
pub(crate) fn wall_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}
