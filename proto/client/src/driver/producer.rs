//! Producing through a [`Producer`]: many batches and requests at a time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::ProduceRequest;
use streambus_proto::records::NewRecord;

use super::fencing::SILENCE_MS;
use super::link::await_any;
use super::{AsyncClient, RETRY_PAUSE};
use crate::error::{ClientError, Refusal};
use crate::partition::TopicPartition;
use crate::produce::{Acks, invalid_reason, produce_request, refusal_of, results_of};
use crate::producer::{
    AppendError, BatchId, BatchResult, Delivery, DeliveryError, Producer, ProducerConfig,
    ReadyBatch, Ticket,
};
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;
use crate::transactional::Transactions;
use crate::versions::TransactionVersion;

/// A request under way and the batches in it.
#[derive(Debug)]
struct AwaitedBatches {
    broker: BrokerId,
    /// That of its link.
    serial: u64,
    correlation_id: i32,
    /// When to ask whether its broker still leads.
    doubted_ms: u64,
    batches: Vec<(BatchId, TopicPartition, TopicId)>,
}

/// Produces through a [`Producer`]: batches form as records come, several requests are under way
/// to each broker, failures are retried. Dropping it gives up what was not flushed.
#[derive(Debug)]
pub struct AsyncProducer<'c> {
    pub(super) client: &'c mut AsyncClient,
    pub(super) core: Producer,
    /// The transactional id of its batches, if they belong to transactions, and how the cluster
    /// handles those.
    transactional: Option<(String, TransactionVersion)>,
    acks: Acks,
    linger_ms: u64,
    /// When to look again for what is due.
    dispatch_at_ms: u64,
    /// In the order sent.
    awaited: VecDeque<AwaitedBatches>,
    /// Ends of batches that the caller has not taken.
    delivered: VecDeque<Delivery>,
    /// The first batch that was given up, until the caller has heard of it.
    failure: Option<(BatchId, DeliveryError)>,
    /// Why nothing was stored lately, in words.
    trouble: Option<String>,
    /// What the broker said of the first record that it found invalid.
    first_invalid: Option<String>,
    /// The details of the last `failure` that was a refusal.
    refusal: Option<(TopicPartition, Refusal)>,
}

/// Requests under way to all brokers together, at most.
const REQUESTS_IN_FLIGHT_MAX: usize = 32;
/// Ends of batches kept for a caller that does not take them; the oldest go first.
const DELIVERED_MAX: usize = 100_000;
/// How long a producer waits for answers before it looks for other work, such as a retry.
const TURN_WAIT: Duration = Duration::from_millis(100);

impl AsyncClient {
    /// A producer that collects records into batches and retries them.
    pub fn producer(&mut self, config: ProducerConfig) -> AsyncProducer<'_> {
        AsyncProducer {
            client: self,
            core: Producer::new(config).beginning_alone(),
            transactional: None,
            acks: Acks::All,
            linger_ms: config.linger_ms.max(1),
            dispatch_at_ms: 0,
            awaited: VecDeque::new(),
            delivered: VecDeque::new(),
            failure: None,
            trouble: None,
            first_invalid: None,
            refusal: None,
        }
    }
}

impl AsyncProducer<'_> {
    /// Makes its batches part of transactions, whose owner sets the identity.
    pub(super) fn in_transactions(mut self, config: ProducerConfig, of: &Transactions) -> Self {
        self.core = Producer::transactional(config).beginning_alone();
        self.transactional = Some((of.id().to_owned(), of.version()));
        self
    }

    /// Who must have a batch. Other than [`Acks::All`] needs a producer that is not idempotent.
    #[must_use]
    pub fn with_acks(mut self, acks: Acks) -> Self {
        self.acks = acks;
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
            match self.core.append(partition, record, now_ms) {
                Ok(ticket) => {
                    // A batch was begun, so the one before it is full; or the linger time passed.
                    // Not for each record: looking for what is due visits every partition.
                    if ticket.offset_delta == 0 || now_ms >= self.dispatch_at_ms {
                        // Boxed, because the caller moves this future for each record.
                        Box::pin(self.poll()).await?;
                    }
                    return Ok(ticket);
                }
                Err(AppendError::Full) => Box::pin(self.turn(true)).await?,
                Err(error) => return Err(error.into()),
            }
        }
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
        match self.core.append(partition, record, now_ms) {
            Ok(ticket) => {
                if ticket.offset_delta == 0 || now_ms >= self.dispatch_at_ms {
                    Box::pin(self.turn_within(false, Duration::ZERO)).await?;
                }
                Ok(true)
            }
            Err(AppendError::Full) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends the batches that are due (all of them with `flush`) and reads answers. Waits up to
    /// about `wait` for an answer, and up to the client's `connect_timeout` for a new connection.
    /// An unreachable or silent broker is not an error: batches wait, and
    /// [`AsyncProducer::trouble`] says why.
    ///
    /// # Errors
    /// What a later try does not mend: a request that the broker does not know or does not allow.
    pub async fn turn_within(&mut self, flush: bool, wait: Duration) -> Result<(), ClientError> {
        self.take_answer_within(Duration::ZERO).await;
        if self.awaited.len() < REQUESTS_IN_FLIGHT_MAX
            && let Err(error) = self.dispatch(flush, Duration::ZERO).await
        {
            let passes = match &error {
                ClientError::Refused { refusal, .. } => reaction(refusal.code) != Reaction::GiveUp,
                error => error.ends_connection() || matches!(error, ClientError::GaveUp(_)),
            };
            if !passes {
                return Err(error);
            }
            self.trouble = Some(error.to_string());
        }
        if wait.is_zero() {
            // Nothing to wait for.
        } else if self.awaited.is_empty() {
            self.client.sleep(wait.min(RETRY_PAUSE)).await;
        } else {
            self.take_answer_within(wait).await;
        }
        let expired = self.core.expire(self.client.now_ms());
        self.delivered(expired);
        Ok(())
    }

    /// Whether all that was taken is stored or given up.
    pub fn is_idle(&self) -> bool {
        self.core.is_idle()
    }

    /// Why the last attempt to store records failed; `None` if something was stored since.
    pub fn trouble(&self) -> Option<&str> {
        self.trouble.as_deref()
    }

    /// The broker's reason for the first `INVALID_RECORD` or `POLICY_VIOLATION`, if it gave one.
    pub fn first_invalid(&self) -> Option<&str> {
        self.first_invalid.as_deref()
    }

    /// The partition and the broker's words, after a flush has failed with
    /// [`DeliveryError::Refused`].
    pub fn refusal(&self) -> Option<&(TopicPartition, Refusal)> {
        self.refusal.as_ref()
    }

    /// Gives up everything that is not stored, sent or not.
    pub fn give_up(&mut self) {
        for awaited in std::mem::take(&mut self.awaited) {
            self.finish(&awaited.batches, BatchResult::Lost);
        }
        let ended = self.core.give_up();
        self.delivered(ended);
    }

    /// Sends what is due and takes the answers that have come, without waiting for any.
    /// [`AsyncProducer::append`] does so often enough while records come.
    ///
    /// # Errors
    /// As [`AsyncProducer::append`].
    pub async fn poll(&mut self) -> Result<(), ClientError> {
        self.take_answer_within(Duration::ZERO).await;
        if self.awaited.len() < REQUESTS_IN_FLIGHT_MAX {
            self.dispatch(false, self.client.config.patience).await?;
        }
        let expired = self.core.expire(self.client.now_ms());
        self.delivered(expired);
        Ok(())
    }

    /// Sends everything and waits until each batch was stored or given up. Ends that were not
    /// taken with [`AsyncProducer::take_delivered`] stay there.
    ///
    /// # Errors
    /// [`ClientError::Delivery`] of the first batch that was given up since the last call.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        while !self.core.is_idle() {
            self.turn(true).await?;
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
        self.core.in_flight()
    }

    /// Sends what is due and takes one answer, or passes the time until something is due.
    pub(super) async fn turn(&mut self, flush: bool) -> Result<(), ClientError> {
        self.dispatch(flush, self.client.config.patience).await?;
        if !self.awaited.is_empty() {
            self.take_answer_within(TURN_WAIT).await;
        } else if !self.core.is_idle() {
            // Nothing under way and nothing due: a retry's pause, or no leader.
            self.client.sleep(RETRY_PAUSE).await;
        }
        let expired = self.core.expire(self.client.now_ms());
        self.delivered(expired);
        Ok(())
    }

    /// Sends what is due. An identity, if one is needed, is asked for as long as `patience`.
    async fn dispatch(&mut self, flush: bool, patience: Duration) -> Result<(), ClientError> {
        self.dispatch_at_ms = self.client.now_ms() + self.linger_ms;
        if self.core.needs_identity() {
            let (id, epoch) = self.client.init_producer_id_within(patience).await?;
            let given_up = self.core.set_identity(id, epoch);
            self.delivered(given_up);
        }
        let now_ms = self.client.now_ms();
        let router = &self.client.router;
        let mut leaderless = false;
        let sends = self.core.take_ready(
            |partition| {
                let leader = router.leader(partition);
                leaderless |= leader.is_none();
                leader
            },
            flush,
            now_ms,
        );
        if leaderless || self.client.router.refresh_due(now_ms) {
            let waiting: Vec<TopicPartition> = self.core.waiting_partitions().cloned().collect();
            // Not reaching anyone is no news to a producer that retries: batches expire.
            if let Err(error) = self.client.find_leaders(&waiting).await {
                self.trouble = Some(error.to_string());
            }
        }
        let mut by_broker: BTreeMap<BrokerId, Vec<ReadyBatch>> = BTreeMap::new();
        for send in sends {
            by_broker.entry(send.broker).or_default().push(send);
        }
        for (broker, sends) in by_broker {
            self.send_to(broker, sends).await;
        }
        Ok(())
    }

    /// Sends batches to a broker: one of a partition in each request, as the protocol has it.
    async fn send_to(&mut self, broker: BrokerId, mut sends: Vec<ReadyBatch>) {
        while !sends.is_empty() {
            let mut taken: Vec<ReadyBatch> = Vec::new();
            let mut rest = Vec::new();
            for send in sends {
                if taken.iter().any(|other| other.partition == send.partition) {
                    rest.push(send);
                } else {
                    taken.push(send);
                }
            }
            if !self.send_request(broker, &taken).await {
                // On a new connection what follows would overtake what was lost with the old one.
                for send in rest {
                    let ended =
                        self.core
                            .finished(send.batch, BatchResult::Lost, self.client.now_ms());
                    self.delivered(ended);
                }
                return;
            }
            sends = rest;
        }
    }

    /// Sends a request; returns whether it went out.
    async fn send_request(&mut self, broker: BrokerId, sends: &[ReadyBatch]) -> bool {
        let with_ids = sends
            .iter()
            .map(|send| (send, self.client.topic_id(&send.partition)));
        let batches: Vec<_> = with_ids
            .map(|(send, id)| (send.batch, send.partition.clone(), id))
            .collect();
        let parts: Vec<_> = sends
            .iter()
            .zip(&batches)
            .map(|(send, (_, _, id))| (&send.partition, *id, send.bytes.len()))
            .collect();
        // A broker reads the parts in the order of the request, which groups them by topic.
        let mut request = produce_request(&parts, self.acks);
        let mut last = i16::MAX;
        if let Some((id, version)) = &self.transactional {
            request.transactional_id = Some(id.clone().into());
            last = version.last_of_produce();
        }
        let mut in_order: Vec<&ReadyBatch> = sends.iter().collect();
        in_order.sort_by(|a, b| a.partition.topic.cmp(&b.partition.topic));
        let spliced: Vec<&[u8]> = in_order.iter().map(|send| &*send.bytes).collect();
        let acks = self.acks;
        // Room for this request: the connection bounds what is under way.
        while self.awaited.len() >= REQUESTS_IN_FLIGHT_MAX {
            self.take_answer_within(TURN_WAIT).await;
        }
        // Another call may have dropped the link, with the requests that went over it.
        let earlier = self.awaited.iter().find(|it| it.broker == broker);
        if earlier.is_some_and(|it| !self.client.has_link(broker, it.serial)) {
            self.lose(broker);
        }
        if self.core.would_overtake(sends) {
            self.finish(&batches, BatchResult::Lost);
            return false;
        }
        let sent = on_link!(self.client, Some(broker), |link| {
            if acks == Acks::None {
                return link
                    .send_unanswered(&request, &spliced)
                    .await
                    .map(|()| None);
            }
            let correlation_id = link.send_up_to(last, &request, &spliced).await?;
            Ok(Some((correlation_id, link.serial(), link.silence_ms())))
        });
        match sent {
            Ok(Some((correlation_id, serial, silence_ms))) => {
                self.awaited.push_back(AwaitedBatches {
                    broker,
                    serial,
                    correlation_id,
                    doubted_ms: self.client.now_ms() + silence_ms,
                    batches,
                });
                true
            }
            Ok(None) => {
                self.finish(&batches, BatchResult::Stored(None));
                true
            }
            Err(error) => {
                self.trouble = Some(error.to_string());
                self.finish(&batches, BatchResult::Lost);
                self.lose(broker);
                false
            }
        }
    }

    /// Takes the answers that have come. Without any, it waits for the first, at most `wait`.
    async fn take_answer_within(&mut self, wait: Duration) {
        if !self.take_arrived() && !wait.is_zero() {
            let is_awaited = |broker: BrokerId| self.awaited.iter().any(|it| it.broker == broker);
            let links = self.client.links.iter_mut();
            let links = links.filter_map(|(broker, link)| is_awaited(*broker).then_some(link));
            await_any(links.collect(), wait).await;
            self.take_arrived();
        }
        let now_ms = self.client.now_ms();
        if self.awaited.iter().any(|it| it.doubted_ms <= now_ms) {
            Box::pin(self.leave_silent(now_ms)).await;
        }
    }

    /// Stops waiting for silent brokers whose partitions have other leaders now.
    async fn leave_silent(&mut self, now_ms: u64) {
        let mut doubted = Vec::new();
        for awaited in self.awaited.iter_mut().filter(|it| it.doubted_ms <= now_ms) {
            awaited.doubted_ms = now_ms + SILENCE_MS;
            let partitions = awaited.batches.iter().map(|(_, it, _)| it.clone());
            doubted.extend(partitions.map(|partition| (awaited.broker, partition)));
        }
        let waiting: Vec<TopicPartition> = self.core.waiting_partitions().cloned().collect();
        self.client.router.suspect();
        // Without news, the requests wait for their timeouts.
        let _ = self.client.find_leaders(&waiting).await;
        self.take_arrived();
        for (broker, partition) in doubted {
            let has_moved = self
                .client
                .router
                .leader(&partition)
                .is_some_and(|it| it != broker);
            if has_moved && self.awaited.iter().any(|it| it.broker == broker) {
                self.lose(broker);
            }
        }
    }

    /// Takes the answers that have come already. Returns whether there were any.
    fn take_arrived(&mut self) -> bool {
        // Brokers from which nothing more has come.
        let mut silent: Vec<BrokerId> = Vec::new();
        let (mut place, before) = (0, self.awaited.len());
        while let Some(awaited) = self.awaited.get(place) {
            let (broker, id) = (awaited.broker, awaited.correlation_id);
            if silent.contains(&broker) {
                place += 1;
                continue;
            }
            let Some(reply) = self.client.arrived(broker, awaited.serial, id).transpose() else {
                silent.push(broker);
                continue;
            };
            if let Some(awaited) = self.awaited.remove(place) {
                self.settle(awaited, reply);
            }
            // A lost connection takes others out of the queue: begin again.
            place = 0;
        }
        self.awaited.len() < before
    }

    /// Tells the core what came of the batches of a request.
    fn settle(
        &mut self,
        awaited: AwaitedBatches,
        reply: Result<Reply<ProduceRequest<'_>>, ClientError>,
    ) {
        let AwaitedBatches {
            broker, batches, ..
        } = awaited;
        if let Some(answer) = reply.as_ref().ok().and_then(|reply| reply.read().ok()) {
            self.client.throttled(broker, answer.throttle_time_ms);
        }
        if let (Ok(reply), None) = (&reply, &self.first_invalid) {
            self.first_invalid = invalid_reason(reply);
        }
        let answered = reply.and_then(|reply| Ok((results_of(&reply, &batches)?, reply)));
        let (results, reply) = match answered {
            Ok(answered) => answered,
            Err(error) => {
                self.trouble = Some(error.to_string());
                self.finish(&batches, BatchResult::Lost);
                self.lose(broker);
                return;
            }
        };
        let mut unanswered = batches.clone();
        for result in results {
            unanswered.retain(|(id, _, _)| *id != result.batch);
            let Some(batch @ (_, partition, _)) =
                batches.iter().find(|(id, _, _)| *id == result.batch)
            else {
                continue;
            };
            self.trouble = match result.outcome {
                BatchResult::Refused(code) => Some(format!("{partition}: {code}")),
                BatchResult::Stored(_) | BatchResult::Lost => None,
            };
            if let BatchResult::Refused(code) = result.outcome
                && reaction(code) == Reaction::RefreshAndRetry
            {
                self.client
                    .router
                    .heed(partition, result.leader, result.leader_epoch);
            }
            let now_ms = self.client.now_ms();
            let ended = self.core.finished(result.batch, result.outcome, now_ms);
            if let Some(Err(DeliveryError::Refused(code))) = ended.as_ref().map(|it| it.result)
                && self.failure.is_none()
            {
                self.refusal = Some((partition.clone(), refusal_of(&reply, batch, code)));
            }
            self.delivered(ended);
        }
        // A broker that leaves a partition out of its answer has not answered for it.
        self.finish(&unanswered, BatchResult::Lost);
    }

    /// A connection is gone: none of what was sent over it will be answered.
    fn lose(&mut self, broker: BrokerId) {
        let (lost, kept) = std::mem::take(&mut self.awaited)
            .into_iter()
            .partition::<VecDeque<_>, _>(|awaited| awaited.broker == broker);
        self.awaited = kept;
        self.client.drop_link(Some(broker));
        for awaited in lost {
            self.finish(&awaited.batches, BatchResult::Lost);
        }
    }

    fn finish(&mut self, batches: &[(BatchId, TopicPartition, TopicId)], outcome: BatchResult) {
        let now_ms = self.client.now_ms();
        for (batch, _, _) in batches {
            let ended = self.core.finished(*batch, outcome, now_ms);
            self.delivered(ended);
        }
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
