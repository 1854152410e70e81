//! Sends the batches of a [`Producer`]: one connection to each leader, with several requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::ProduceRequest;

use super::queries::{AnyBroker, Lookout, REFRESH_EVERY_MS, TopicNews};
use super::{Line, Network, RETRY_MS, Turn};
use crate::driver::TransportError;
use crate::driver::fencing::SILENCE_MS;
use crate::error::{ClientError, Refusal};
use crate::partition::TopicPartition;
use crate::produce::{
    Acks, identity_request, invalid_reason, produce_request, refusal_of, results_of,
};
use crate::producer::{BatchId, BatchResult, Delivery, Producer, SealedBatch};
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;
use crate::router::{Broker, Router};
use crate::versions::TransactionVersion;

/// The end of a batch, with the broker's words if it has refused the batch.
pub(crate) type BatchEnding = (Delivery, Option<String>);

/// The batches of a producer, and what became of them.
#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) core: Producer,
    /// The owner takes these after each step. Those of one partition are in order.
    pub(crate) ended: Vec<BatchEnding>,
    /// Ends that wait for an earlier batch of their partition. They were in flight together.
    held: BTreeMap<TopicPartition, Vec<BatchEnding>>,
    pub(crate) retries: u64,
    /// Why the last attempt has failed, and the broker whose connection was the cause.
    pub(crate) trouble: Option<(String, Option<BrokerId>)>,
    /// The last refusal of a batch, also if the batch was sent again.
    pub(crate) last_refusal: Option<(TopicPartition, Refusal)>,
    /// What a broker said of the first record that it found invalid.
    pub(crate) first_invalid: Option<String>,
    /// Why the last request for an identity has failed.
    pub(crate) identity_failure: Option<ClientError>,
}

impl Outbox {
    pub(crate) fn new(core: Producer) -> Outbox {
        Outbox {
            core: core.beginning_alone(),
            ended: Vec::new(),
            held: BTreeMap::new(),
            retries: 0,
            trouble: None,
            last_refusal: None,
            first_invalid: None,
            identity_failure: None,
        }
    }

    pub(crate) fn end(&mut self, deliveries: Vec<Delivery>) {
        for delivery in deliveries {
            self.end_with(delivery, None);
        }
    }

    fn end_with(&mut self, delivery: Delivery, message: Option<String>) {
        let mut ends = self.held.remove(&delivery.partition).unwrap_or_default();
        let oldest = self.core.oldest(&delivery.partition);
        if ends.is_empty() && oldest.is_none_or(|oldest| delivery.batch < oldest) {
            return self.ended.push((delivery, message));
        }
        let partition = delivery.partition.clone();
        ends.push((delivery, message));
        ends.sort_unstable_by_key(|(delivery, _)| delivery.batch);
        self.held.insert(partition, ends);
    }

    /// Reports the ends that no earlier batch holds back any more.
    pub(crate) fn release(&mut self) {
        self.held.retain(|partition, ends| {
            let oldest = self.core.oldest(partition);
            let is_free = |(it, _): &mut BatchEnding| oldest.is_none_or(|oldest| it.batch < oldest);
            self.ended.extend(ends.extract_if(.., is_free));
            !ends.is_empty()
        });
    }

    /// Gives up all batches, also those in flight.
    pub(crate) fn give_up(&mut self) {
        let ended = self.core.expire_even_in_flight(0, u64::MAX);
        self.end(ended);
        self.release();
    }

    /// Takes the identity of a transaction that begins.
    pub(crate) fn adopt(&mut self, identity: Option<(ProducerId, ProducerEpoch)>) {
        if let Some((id, epoch)) = identity.filter(|_| self.core.identity() != identity) {
            let given_up = self.core.set_identity(id, epoch);
            assert!(given_up.is_empty(), "no batch is left of the last one");
        }
    }

    fn finish(&mut self, batches: &[SentBatch], outcome: BatchResult, now_ms: u64) {
        for (batch, ..) in batches {
            if let Some(delivery) = self.core.finished(*batch, outcome, now_ms) {
                self.end_with(delivery, None);
            }
        }
    }
}

type SentBatch = (BatchId, TopicPartition, TopicId);

#[derive(Debug)]
struct LeaderLine {
    line: Line,
    /// The batches of each request that has not ended, in order.
    sent: VecDeque<Vec<SentBatch>>,
}

/// The connections of a producer.
#[derive(Debug)]
pub(crate) struct Sender {
    network: Network,
    lookout: Lookout,
    identity: AnyBroker,
    identity_ms: u64,
    leaders: BTreeMap<BrokerId, LeaderLine>,
    pub(crate) acks: Acks,
    /// The transactional id of its batches, and how the cluster handles transactions.
    pub(crate) transactional: Option<(String, TransactionVersion)>,
    /// With this, records linger only while they would wait for an earlier request anyway. It is
    /// the most requests to one leader.
    eager_requests_max: Option<usize>,
}

impl Sender {
    pub(crate) fn new(network: &Network) -> Sender {
        Sender {
            network: network.clone(),
            lookout: Lookout::new(network),
            identity: AnyBroker::new(network),
            identity_ms: 0,
            leaders: BTreeMap::new(),
            acks: Acks::All,
            transactional: None,
            eager_requests_max: None,
        }
    }

    /// For an owner that takes steps all the time. It also notices new partitions.
    pub(crate) fn in_background(mut self, requests_max: usize) -> Sender {
        (self.eager_requests_max, self.lookout.every_ms) = (Some(requests_max), REFRESH_EVERY_MS);
        self
    }

    pub(crate) fn lines(&mut self) -> impl Iterator<Item = &mut Line> {
        let leaders = self.leaders.values_mut().map(|leader| &mut leader.line);
        leaders
            .chain(&mut self.lookout.any.lines)
            .chain(&mut self.identity.lines)
    }

    /// Whether batches wait for a connection, a leader or an identity that should come soon.
    pub(crate) fn is_preparing(&self, turn: &mut Turn) -> bool {
        let leaders = self
            .leaders
            .values()
            .filter(|it| it.sent.is_empty() || self.acks == Acks::None);
        let lines = leaders.map(|leader| &leader.line);
        let mut lines = lines
            .chain(&self.lookout.any.lines)
            .chain(&self.identity.lines);
        lines.any(|line| line.is_fresh(SILENCE_MS, turn))
    }

    /// With `flush`, no batch lingers. A look at the cluster also asks for `topics`.
    pub(crate) fn step(
        &mut self,
        (outbox, router): (&mut Outbox, &mut Router),
        (flush, topics): (bool, &dyn Fn() -> Vec<Arc<str>>),
        turn: &mut Turn,
    ) -> Option<TopicNews> {
        for (broker, leader) in &mut self.leaders {
            if leader.line.is_silent(turn) {
                self.lookout.doubt(router, turn);
                leader.leave_if_replaced(*broker, outbox, router);
            }
            leader.take_answers((*broker, self.acks), outbox, router, turn.now_ms);
        }
        let timeout_ms = outbox.core.config().delivery_timeout_ms;
        let expired = outbox.core.expire_even_in_flight(timeout_ms, turn.now_ms);
        outbox.end(expired);
        self.find_identity(outbox, turn);
        outbox.release();
        while self.send(outbox, router, flush, turn) {}
        turn.is_due(outbox.core.next_time_ms(turn.now_ms));
        let names = || {
            let waiting = outbox
                .core
                .waiting_partitions()
                .map(|it| Arc::clone(&it.topic));
            Vec::from_iter(waiting.chain(topics()).inserted::<BTreeSet<_>>())
        };
        self.lookout.keep_pace(outbox.core.config().retry_pause_ms);
        let news = self.lookout.refresh(router, turn, names)?;
        let news = news
            .map_err(|error| outbox.trouble = Some((error.to_string(), None)))
            .ok()?;
        outbox.core.doubt_topics(&news.new);
        self.leaders.retain(|id, leader| match router.broker(*id) {
            Some(broker) => {
                leader.line.aim(broker.address());
                true
            }
            None => !leader.sent.is_empty(),
        });
        Some(news)
    }

    fn find_identity(&mut self, outbox: &mut Outbox, turn: &mut Turn) {
        if !outbox.core.needs_identity() || !turn.is_due(self.identity_ms) {
            return;
        }
        let Some(reply) = self.identity.ask(i16::MAX, turn, identity_request) else {
            return;
        };
        let given_up = reply.and_then(|reply| {
            let answer = reply.read()?;
            ClientError::check("producer id", answer.error_code, None)?;
            let id = answer.producer_id;
            let epoch = answer.producer_epoch;
            Ok(outbox
                .core
                .set_identity(ProducerId(id), ProducerEpoch(epoch)))
        });
        match given_up {
            Ok(given_up) => outbox.end(given_up),
            Err(error) => {
                self.identity_ms = turn.now_ms + RETRY_MS;
                turn.is_due(self.identity_ms);
                outbox.trouble = Some((error.to_string(), None));
                outbox.identity_failure = Some(error);
            }
        }
    }

    /// Queues a request for each leader that has batches and room. Returns whether there was any.
    fn send(
        &mut self,
        outbox: &mut Outbox,
        router: &mut Router,
        flush: bool,
        turn: &mut Turn,
    ) -> bool {
        let now_ms = turn.now_ms;
        let pause_ms = outbox.core.config().retry_pause_ms;
        let mut lacks = false;
        let route = |partition: &TopicPartition| {
            let broker = router.leader(partition);
            lacks |= broker.is_none();
            let leader = self.leaders.entry(broker?).or_insert_with_key(|id| {
                let mut line = Line::new(&self.network, router.broker(*id).map(Broker::address));
                line.retry_pause_ms = pause_ms.clamp(1, RETRY_MS);
                let sent = VecDeque::new();
                LeaderLine { line, sent }
            });
            let has_room = self
                .eager_requests_max
                .is_none_or(|max| leader.sent.len() < max);
            let at_once = flush || self.eager_requests_max.is_some() && leader.sent.is_empty();
            (has_room && leader.line.is_ready(turn)).then_some((broker?, at_once))
        };
        let requests = outbox.core.take_requests(route, now_ms);
        if lacks {
            router.suspect();
        }
        let has_any = !requests.is_empty();
        for (broker, batches) in requests {
            self.send_request(broker, batches, router, turn);
        }
        has_any
    }

    /// The batches must be in the order of their topics, as the request has them.
    fn send_request(
        &mut self,
        broker: BrokerId,
        batches: Vec<SealedBatch>,
        router: &Router,
        turn: &mut Turn,
    ) {
        let leader = self.leaders.get_mut(&broker).expect("it was found ready");
        let (sent, bytes): (Vec<SentBatch>, Vec<_>) = (batches.into_iter())
            .map(|(batch, partition, bytes)| {
                let topic = router.topic(&partition.topic).map(|it| it.id);
                ((batch, partition, topic.unwrap_or_default()), bytes)
            })
            .unzip();
        let parts = sent
            .iter()
            .zip(&bytes)
            .map(|((_, it, topic), bytes)| (it, *topic, bytes.len()));
        let mut request = produce_request(&parts.collect::<Vec<_>>(), self.acks);
        let mut last = i16::MAX;
        if let Some((id, version)) = &self.transactional {
            (request.transactional_id, last) = (Some(id.clone().into()), version.last_of_produce());
        }
        let wait_ms = (self.acks != Acks::None).then_some(0);
        let version = leader.line.version(ApiKey::Produce, last);
        leader
            .line
            .send_with(&request, version, (bytes, wait_ms), turn);
        drop(request);
        leader.sent.push_back(sent);
    }
}

impl LeaderLine {
    /// Stops waiting for a silent broker whose partitions have other leaders now.
    fn leave_if_replaced(&mut self, broker: BrokerId, outbox: &mut Outbox, router: &Router) {
        let mut leaders = self
            .sent
            .iter()
            .flatten()
            .map(|(_, it, _)| router.leader(it));
        if leaders.any(|leader| leader.is_some_and(|leader| leader != broker)) {
            self.line.fail(TransportError::TimedOut.into());
        } else if outbox.trouble.is_none() && !outbox.core.is_idle() {
            outbox.trouble = Some((TransportError::TimedOut.to_string(), Some(broker)));
        }
    }

    fn take_answers(
        &mut self,
        (broker, acks): (BrokerId, Acks),
        outbox: &mut Outbox,
        router: &mut Router,
        now_ms: u64,
    ) {
        while let Some(answer) = self.line.take() {
            let has_failed = answer.is_err();
            let settled =
                answer.and_then(|it| self.settle(&Reply::new(it), outbox, router, now_ms));
            let Err(error) = settled else { continue };
            if !has_failed {
                self.line.reset();
            }
            outbox.trouble = Some((error.to_string(), Some(broker)));
            router.suspect();
            for batches in self.sent.drain(..) {
                outbox.retries += batches.len() as u64;
                outbox.finish(&batches, BatchResult::Lost, now_ms);
            }
        }
        if acks == Acks::None && !self.line.is_working() {
            for batches in self.sent.drain(..) {
                outbox.finish(&batches, BatchResult::Stored(None), now_ms);
                outbox.trouble = None;
            }
        }
    }

    /// Takes the answer to the oldest request.
    fn settle(
        &mut self,
        reply: &Reply<ProduceRequest<'_>>,
        outbox: &mut Outbox,
        router: &mut Router,
        now_ms: u64,
    ) -> Result<(), ClientError> {
        let results = results_of(reply, &self.sent[0])?;
        self.line.throttled(reply.read()?.throttle_time_ms);
        let sent = self.sent.pop_front().expect("indexed above");
        outbox.trouble = None;
        let mut ends = 0;
        for result in &results {
            let end = outbox.core.finished(result.batch, result.outcome, now_ms);
            let mut message = None;
            if let BatchResult::Refused(code) = result.outcome
                && code != ErrorCode::DuplicateSequenceNumber
            {
                let batch = sent
                    .iter()
                    .find(|it| it.0 == result.batch)
                    .expect("it was sent");
                if reaction(code) == Reaction::RefreshAndRetry {
                    router.heed(&batch.1, result.leader, result.leader_epoch);
                }
                if outbox.first_invalid.is_none() && end.is_some() {
                    outbox.first_invalid = invalid_reason(reply);
                }
                let why = refusal_of(reply, batch, code);
                tracing::debug!(partition = %batch.1, refusal = %why, "a batch was refused");
                outbox.trouble = Some((format!("{}: {why}", batch.1), None));
                message.clone_from(&why.message);
                outbox.last_refusal = Some((batch.1.clone(), why));
                outbox.retries += u64::from(end.is_none());
            }
            if let Some(end) = end {
                ends += 1;
                outbox.end_with(end, message);
            }
        }
        // A broker that leaves a partition out has not answered for it. The core ignores the rest.
        if ends < sent.len() {
            outbox.finish(&sent, BatchResult::Lost, now_ms);
        }
        Ok(())
    }
}
