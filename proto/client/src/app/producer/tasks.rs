//! The tasks of a producer: one that finds the leaders, and a sender for each leader.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use streambus_proto::ids::TopicId;
use streambus_proto::messages::ProduceRequest;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::ProducerHub;
use crate::app::leaders::{LONG, LeaderPost, REFRESH_EVERY_MS, RETRY, TICK, look_at};
use crate::app::lock;
use crate::driver::AsyncClient;
use crate::driver::link::Link;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::produce::{Acks, produce_request, refusal_of, results_of};
use crate::producer::{BatchId, BatchResult, Delivery, DeliveryError, ReadyBatch};
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;

/// How long a sender waits if a batch is due, but held back by an earlier one.
const HELD_BACK_MS: u64 = 20;

/// Finds leaders and the producer's identity, starts senders, and ends batches that are too old.
pub(super) struct ProducerManager {
    hub: Arc<ProducerHub>,
    client: AsyncClient,
    senders: JoinSet<()>,
    refreshed_ms: u64,
}

impl ProducerManager {
    pub(super) fn new(hub: Arc<ProducerHub>) -> ProducerManager {
        ProducerManager {
            client: hub.cluster.impatient_client(),
            hub,
            senders: JoinSet::new(),
            refreshed_ms: 0,
        }
    }

    pub(super) async fn run(mut self) {
        while self.staff() {
            let mut lacks = self.find_leaders().await;
            lacks |= self.find_identity().await;
            if !self.staff() {
                return;
            }
            self.hub.changed.notify_waiters();
            let pause = if lacks { RETRY } else { TICK };
            let _ = timeout(pause, self.hub.manage.notified()).await;
        }
    }

    /// Returns whether the producer goes on.
    fn staff(&mut self) -> bool {
        let now_ms = self.client.now_ms();
        let mut guard = lock(&self.hub.outbox);
        let outbox = &mut *guard;
        let expired = outbox.core.expire(now_ms);
        self.hub.end(outbox, expired);
        for post in outbox.posts.silent(now_ms) {
            let mut leaders = outbox
                .core
                .in_flight_to(post.broker)
                .map(|it| outbox.router.leader(it));
            if leaders.any(|leader| leader.is_some_and(|leader| leader != post.broker)) {
                post.abandon.notify_waiters();
            }
        }
        let waiting = outbox.core.waiting_partitions();
        let leaders: BTreeSet<_> = waiting.filter_map(|it| outbox.router.leader(it)).collect();
        let mut added = Vec::new();
        for leader in leaders {
            added.extend(outbox.posts.add(leader));
            outbox.posts.wake(Some(leader));
        }
        let goes_on = !(outbox.is_closed && outbox.core.is_idle());
        drop(guard);
        for post in added {
            let (hub, awaited) = (Arc::clone(&self.hub), VecDeque::new());
            self.senders
                .spawn(LeaderSender { hub, post, awaited }.run());
        }
        goes_on
    }

    /// Returns whether any were missing.
    async fn find_leaders(&mut self) -> bool {
        let now_ms = self.client.now_ms();
        let (lacks, topics) = {
            let mut outbox = lock(&self.hub.outbox);
            let lacks = outbox.lacks_leaders(now_ms);
            let is_old = now_ms >= self.refreshed_ms + REFRESH_EVERY_MS;
            if lacks || is_old || outbox.posts.doubt(now_ms) {
                outbox.router.suspect();
            }
            if !outbox.router.refresh_due(now_ms) {
                return lacks;
            }
            (lacks, outbox.topic_names())
        };
        if topics.is_empty() {
            return false;
        }
        let news = look_at(&mut self.client, &topics).await;
        self.refreshed_ms = self.client.now_ms();
        let mut outbox = lock(&self.hub.outbox);
        outbox.router.asked(now_ms);
        outbox.looked_ms = now_ms;
        match news {
            Ok(news) => outbox.learn(news, self.refreshed_ms),
            Err(error) => outbox.stats.trouble = Some(error.to_string()),
        }
        lacks
    }

    /// Returns whether it is still missing.
    async fn find_identity(&mut self) -> bool {
        if !lock(&self.hub.outbox).core.needs_identity() {
            return false;
        }
        let found = self.client.init_producer_id_within(Duration::ZERO).await;
        let mut outbox = lock(&self.hub.outbox);
        let ended = match &found {
            Ok((id, epoch)) => outbox.core.set_identity(*id, *epoch),
            Err(error) => {
                outbox.stats.trouble = Some(error.to_string());
                let Some(code) = error.code().filter(|_| !error.may_pass()) else {
                    return true;
                };
                let refused = |end: Delivery| match end.result {
                    Err(DeliveryError::Expired) => Delivery {
                        result: Err(DeliveryError::Refused(code)),
                        ..end
                    },
                    _ => end,
                };
                outbox.core.give_up().into_iter().map(refused).collect()
            }
        };
        self.hub.end(&mut outbox, ended);
        false
    }
}

impl Drop for ProducerManager {
    fn drop(&mut self) {
        lock(&self.hub.outbox).stop();
        self.hub.changed.notify_waiters();
    }
}

/// A request under way.
struct SentBatches {
    correlation_id: i32,
    silent_ms: u64,
    batches: Vec<(BatchId, TopicPartition, TopicId)>,
}

/// Sends the batches of one leader.
struct LeaderSender {
    hub: Arc<ProducerHub>,
    post: Arc<LeaderPost>,
    /// In the order sent.
    awaited: VecDeque<SentBatches>,
}

impl LeaderSender {
    async fn run(mut self) {
        let post = Arc::clone(&self.post);
        loop {
            while self.next_work_ms().is_none() {
                post.wake.notified().await;
            }
            let why = tokio::select! {
                Err(error) = self.serve() => error.to_string(),
                () = post.abandon.notified() => "it does not answer".to_owned(),
            };
            post.expect(None);
            // Brokers close idle connections.
            if !self.awaited.is_empty() || self.next_work_ms().is_some() {
                self.lose(&why);
                sleep(RETRY).await;
            }
        }
    }

    fn next_work_ms(&self) -> Option<u64> {
        let outbox = lock(&self.hub.outbox);
        outbox
            .core
            .wake_for(|it| outbox.router.leader(it) == Some(self.post.broker))
    }

    async fn serve(&mut self) -> Result<Infallible, ClientError> {
        let address = lock(&self.hub.outbox)
            .router
            .broker(self.post.broker)
            .cloned();
        let mut link = self.post.connect(&self.hub.cluster, address).await?;
        loop {
            self.hub.should_yield.store(false, Relaxed);
            while let Some(oldest) = self.awaited.front()
                && let Some(reply) = link.wait_no_longer(oldest.correlation_id)?
            {
                self.settle(&reply)?;
                link.throttled(reply.read()?.throttle_time_ms);
            }
            link.check()?;
            let has_room = self.awaited.len() < self.hub.in_flight_max;
            if has_room && self.send(&mut link).await? {
                continue;
            }
            self.post
                .expect(self.awaited.front().map(|it| it.silent_ms));
            let now_ms = self.hub.cluster.now_ms();
            let wait = match has_room.then(|| self.next_work_ms()).flatten() {
                Some(due_ms) if due_ms > now_ms => Duration::from_millis(due_ms - now_ms),
                Some(_) => Duration::from_millis(HELD_BACK_MS),
                None => LONG,
            };
            tokio::select! {
                biased;
                () = self.post.wake.notified(), if has_room => {}
                () = link.listen(wait) => {}
            }
        }
    }

    /// Sends what is due. Returns whether there was anything.
    async fn send(&mut self, link: &mut Link) -> Result<bool, ClientError> {
        let (broker, now_ms) = (self.post.broker, self.hub.cluster.now_ms());
        let (sends, ids): (Vec<ReadyBatch>, Vec<TopicId>) = {
            let outbox = &mut *lock(&self.hub.outbox);
            let leads =
                |partition: &TopicPartition| outbox.router.leader(partition) == Some(broker);
            // Records linger only while they would wait for an earlier request anyway.
            let mut sends =
                outbox
                    .core
                    .take_request((broker, leads), self.awaited.is_empty(), now_ms);
            // A request groups its batches by topic.
            sends.sort_by(|one, other| one.partition.topic.cmp(&other.partition.topic));
            let id = |send: &ReadyBatch| outbox.router.topic(&send.partition.topic).map(|it| it.id);
            let ids = sends.iter().map(|it| id(it).unwrap_or_default()).collect();
            (sends, ids)
        };
        if sends.is_empty() {
            return Ok(false);
        }
        let both = || sends.iter().zip(ids.iter().copied());
        let parts: Vec<_> = both()
            .map(|(it, id)| (&it.partition, id, it.bytes.len()))
            .collect();
        let (mut request, mut last) = (produce_request(&parts, Acks::All), i16::MAX);
        if let Some((id, version)) = &self.hub.transactional {
            (request.transactional_id, last) = (Some(id.clone().into()), version.last_of_produce());
        }
        // Before the write, because that may be abandoned.
        self.awaited.push_back(SentBatches {
            correlation_id: -1,
            silent_ms: now_ms + link.silence_ms(),
            batches: both()
                .map(|(it, id)| (it.batch, it.partition.clone(), id))
                .collect(),
        });
        self.post
            .expect(self.awaited.front().map(|it| it.silent_ms));
        let spliced: Vec<&[u8]> = sends.iter().map(|send| &*send.bytes).collect();
        let correlation_id = link.send_up_to(last, &request, &spliced).await?;
        self.awaited
            .back_mut()
            .expect("pushed above")
            .correlation_id = correlation_id;
        Ok(true)
    }

    /// Takes the answer to the oldest request.
    fn settle(&mut self, reply: &Reply<ProduceRequest<'_>>) -> Result<(), ClientError> {
        let results = results_of(reply, &self.awaited[0].batches)?;
        let sent = self.awaited.pop_front().expect("indexed above");
        let (now_ms, mut has_failed) = (self.hub.cluster.now_ms(), false);
        let outbox = &mut *lock(&self.hub.outbox);
        let mut ended = Vec::with_capacity(results.len());
        for result in &results {
            let end = outbox.core.finished(result.batch, result.outcome, now_ms);
            outbox.stats.retries += u64::from(end.is_none());
            let BatchResult::Refused(code) = result.outcome else {
                ended.extend(end);
                continue;
            };
            let mut batches = sent.batches.iter();
            let batch @ (_, partition, _) = batches
                .find(|it| it.0 == result.batch)
                .expect("it was sent");
            if reaction(code) == Reaction::RefreshAndRetry {
                outbox
                    .router
                    .heed(partition, result.leader, result.leader_epoch);
            }
            let why = refusal_of(reply, batch, code);
            (outbox.stats.trouble, has_failed) = (Some(format!("{partition}: {why}")), true);
            if let Some(end) = end {
                outbox.end_with(end, why.message);
            }
        }
        // The core ignores this for the batches that the answer has.
        for (batch, ..) in &sent.batches {
            ended.extend(outbox.core.finished(*batch, BatchResult::Lost, now_ms));
        }
        if has_failed {
            self.hub.manage.notify_one();
        } else {
            outbox.stats.trouble = None;
        }
        self.hub.end(outbox, ended);
        Ok(())
    }

    /// The connection is gone, so no request on it will be answered.
    fn lose(&mut self, why: &str) {
        let (now_ms, mut ended) = (self.hub.cluster.now_ms(), Vec::new());
        let outbox = &mut *lock(&self.hub.outbox);
        for (batch, ..) in self.awaited.drain(..).flat_map(|sent| sent.batches) {
            ended.extend(outbox.core.finished(batch, BatchResult::Lost, now_ms));
            outbox.stats.retries += 1;
        }
        outbox.stats.trouble = Some(format!("broker {}: {why}", self.post.broker));
        outbox.router.suspect();
        self.hub.end(outbox, ended);
        self.hub.manage.notify_one();
    }
}
