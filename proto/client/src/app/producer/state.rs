//! What the handles and the tasks of one producer share, behind one lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::NewRecord;

use super::outgoing::{BatchEnd, BatchFailure, DeliveryFuture, OutgoingRecord};
use crate::app::leaders::{LeaderPosts, TopicNews};
use crate::error::{ClientError, Refusal};
use crate::partition::TopicPartition;
use crate::partitioner::Partitioner;
use crate::producer::{AppendError, BatchId, Delivery, DeliveryError, Producer};
use crate::router::Router;

/// A topic that was just created may be unknown to a broker for this long.
const CREATION_MS: u64 = 2_000;
/// A topic that nobody has asked for in this time is no longer looked for.
const SEARCH_MS: u64 = 5_000;
/// Further unknown topics wait.
const SEARCHES_MAX: usize = 1_000;

/// What a producer has done since it began.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerStats {
    /// Records that brokers have stored.
    pub stored_records: u64,
    /// Records that were given up.
    pub failed_records: u64,
    /// Batches that had to be sent again.
    pub retries: u64,
    /// Bytes that wait now, sent or not.
    pub buffered_bytes: usize,
    /// Why the last attempt failed. `None` if something was stored since.
    pub trouble: Option<String>,
}

/// A topic whose partitions are known.
#[derive(Debug)]
struct KnownTopic {
    partitioner: Partitioner,
    /// Each with the end of its last batch.
    partitions: Vec<(TopicPartition, Option<Arc<BatchEnd>>)>,
    /// Records without a key stay with a partition until they have filled a batch.
    keyless: usize,
    keyless_bytes: usize,
}

#[derive(Debug)]
struct TopicSearch {
    began_ms: u64,
    wanted_ms: u64,
    refusal: Option<Refusal>,
}

/// One attempt to hand a record over.
#[derive(Debug, Default)]
pub(super) struct AppendAttempt {
    pub(super) now_ms: u64,
    /// A look at the cluster from before this time does not prove that a topic is missing.
    pub(super) since_ms: u64,
    /// Whom it has to wake.
    pub(super) needs_manager: bool,
    pub(super) has_begun_batch: bool,
}

#[derive(Debug)]
pub(in crate::app) struct Outbox {
    pub(in crate::app) core: Producer,
    pub(super) router: Router,
    pub(super) posts: LeaderPosts,
    topics: BTreeMap<Arc<str>, KnownTopic>,
    searches: BTreeMap<Arc<str>, TopicSearch>,
    ends: BTreeMap<BatchId, Arc<BatchEnd>>,
    /// The first batch that was given up since the last flush.
    pub(in crate::app) failure: Option<BatchFailure>,
    pub(super) stats: ProducerStats,
    pub(super) is_closed: bool,
    /// When the last look at the cluster began.
    pub(super) looked_ms: u64,
    batch_bytes: usize,
    patience_ms: u64,
}

impl Outbox {
    pub(super) fn new(core: Producer, batch_bytes: usize, patience_ms: u64) -> Outbox {
        Outbox {
            core,
            router: Router::default(),
            posts: LeaderPosts::default(),
            topics: BTreeMap::new(),
            searches: BTreeMap::new(),
            ends: BTreeMap::new(),
            failure: None,
            stats: ProducerStats::default(),
            is_closed: false,
            looked_ms: 0,
            batch_bytes,
            patience_ms,
        }
    }

    /// The partition for a record. `None` while its topic is looked for.
    pub(super) fn choose(
        &mut self,
        record: &OutgoingRecord<'_>,
        attempt: &mut AppendAttempt,
    ) -> Result<Option<usize>, ClientError> {
        if self.is_closed {
            return Err(crate::app::stopped());
        }
        let chosen = self.topics.get_mut(record.topic);
        match chosen.and_then(|topic| topic.choose(record, &self.router, self.batch_bytes)) {
            Some(index) => Ok(Some(index)),
            None => self.search(record, attempt).map(|()| None),
        }
    }

    pub(super) fn partition(&self, topic: &str, index: usize) -> TopicPartition {
        self.topics[topic].partitions[index].0.clone()
    }

    /// Takes a record. `None` if it has to wait, for room or for its topic.
    pub(super) fn append(
        &mut self,
        outgoing: &OutgoingRecord<'_>,
        record: &NewRecord<'_>,
        attempt: &mut AppendAttempt,
    ) -> Result<Option<DeliveryFuture>, ClientError> {
        let Some(index) = self.choose(outgoing, attempt)? else {
            return Ok(None);
        };
        let topic = self.topics.get_mut(outgoing.topic).expect("chosen above");
        let (partition, last) = &mut topic.partitions[index];
        let ticket = match self.core.append(partition, record, attempt.now_ms) {
            Err(AppendError::Full) => return Ok(None),
            ticket => ticket?,
        };
        if ticket.offset_delta == 0 {
            let end = Arc::new(BatchEnd::new(partition.clone()));
            self.ends.insert(ticket.batch, Arc::clone(&end));
            *last = Some(end);
            attempt.has_begun_batch = true;
            attempt.needs_manager = !self.posts.wake(self.router.leader(partition));
        }
        // The topic may have been forgotten and found again since the batch began.
        let end = last.get_or_insert_with(|| Arc::clone(&self.ends[&ticket.batch]));
        Ok(Some(DeliveryFuture::new(
            Arc::clone(end),
            ticket.offset_delta,
        )))
    }

    /// Has a topic, or one more partition of it, looked for. Fails once that is hopeless.
    fn search(
        &mut self,
        record: &OutgoingRecord<'_>,
        attempt: &mut AppendAttempt,
    ) -> Result<(), ClientError> {
        let now_ms = attempt.now_ms;
        let Some(search) = self.searches.get_mut(record.topic) else {
            if self.searches.len() < SEARCHES_MAX {
                let search = TopicSearch {
                    began_ms: now_ms,
                    wanted_ms: now_ms,
                    refusal: None,
                };
                self.searches.insert(record.topic.into(), search);
                attempt.needs_manager = true;
            }
            return Ok(());
        };
        search.wanted_ms = now_ms;
        if self.looked_ms < attempt.since_ms.max(search.began_ms) {
            return Ok(());
        }
        let (waited_ms, name) = (now_ms.saturating_sub(search.began_ms), record.topic);
        let (code, why) = match (&search.refusal, self.topics.get(name), record.partition) {
            (Some(refusal), ..) if refusal.code != ErrorCode::UnknownTopicOrPartition => {
                return Err(refusal.clone().of(format!("topic {name}")));
            }
            _ if waited_ms < CREATION_MS => return Ok(()),
            (Some(refusal), ..) => (refusal.code, "create it first".to_owned()),
            (None, Some(topic), Some(index)) => {
                let last = topic.partitions.len() - 1;
                let why = format!("it has no partition {index}; use 0 to {last}");
                (ErrorCode::UnknownTopicOrPartition, why)
            }
            _ if waited_ms < self.patience_ms => return Ok(()),
            _ => {
                let why = self
                    .stats
                    .trouble
                    .as_deref()
                    .unwrap_or("no broker names its partitions");
                return Err(ClientError::GaveUp(format!("topic {name}: {why}")));
            }
        };
        Err(ClientError::refused(format!("topic {name}"), code, why))
    }

    /// Whether something waits for news of the cluster.
    pub(super) fn lacks_leaders(&mut self, now_ms: u64) -> bool {
        let since_ms = self.looked_ms.min(now_ms);
        self.searches
            .retain(|_, search| since_ms < search.wanted_ms + SEARCH_MS);
        let mut waiting = self.core.waiting_partitions();
        !self.searches.is_empty() || waiting.any(|it| self.router.leader(it).is_none())
    }

    pub(super) fn topic_names(&self) -> Vec<Arc<str>> {
        let waiting = self.core.waiting_partitions().map(|it| &it.topic);
        let names = self
            .topics
            .keys()
            .chain(self.searches.keys())
            .chain(waiting);
        let names: std::collections::BTreeSet<_> = names.cloned().collect();
        names.into_iter().collect()
    }

    pub(super) fn learn(&mut self, (view, mut refusals): TopicNews, now_ms: u64) {
        for name in refusals.keys() {
            self.topics.remove(name);
            self.router.forget(name);
        }
        for topic in view.topics.iter().filter(|it| !it.partitions.is_empty()) {
            let count = topic.partitions.len();
            if self.topics.get(&topic.name).map(|it| it.partitions.len()) != Some(count) {
                self.topics
                    .insert(Arc::clone(&topic.name), KnownTopic::new(&topic.name, count));
                self.searches.remove(&topic.name);
            }
        }
        for (name, search) in &mut self.searches {
            search.refusal = refusals.remove(name);
        }
        self.router.learn(view, now_ms);
    }

    /// Ends the futures of these batches.
    pub(in crate::app) fn end(&mut self, ended: impl IntoIterator<Item = Delivery>) {
        for delivery in ended {
            self.end_with(delivery, None);
        }
    }

    /// Ends the futures of one batch, with the broker's words if it has refused the batch.
    pub(super) fn end_with(&mut self, delivery: Delivery, message: Option<String>) {
        let result = delivery.result.map_err(|error| BatchFailure {
            partition: delivery.partition,
            error,
            message,
        });
        let records = u64::from(delivery.record_count.unsigned_abs());
        if let Err(failure) = &result {
            self.stats.failed_records += records;
            self.failure.get_or_insert_with(|| failure.clone());
        } else {
            self.stats.stored_records += records;
        }
        if let Some(end) = self.ends.remove(&delivery.batch) {
            end.resolve(result);
        }
    }

    /// Whether all batches before this one have ended.
    pub(super) fn has_ended(&self, before: BatchId) -> bool {
        self.ends.keys().next().is_none_or(|first| *first >= before)
    }

    /// Ends all futures, because no task will.
    pub(super) fn stop(&mut self) {
        self.is_closed = true;
        for end in std::mem::take(&mut self.ends).into_values() {
            let failure = BatchFailure {
                partition: end.partition.clone(),
                error: DeliveryError::Unknown,
                message: None,
            };
            self.failure.get_or_insert_with(|| failure.clone());
            end.resolve(Err(failure));
        }
    }
}

impl KnownTopic {
    fn new(name: &Arc<str>, count: usize) -> KnownTopic {
        let partition = |index| (TopicPartition::new(Arc::clone(name), index), None);
        let random = crate::driver::group_consumer::random() % count as u128;
        KnownTopic {
            partitioner: Partitioner::new(count),
            partitions: (0..).take(count).map(partition).collect(),
            keyless: usize::try_from(random).unwrap_or(0),
            keyless_bytes: 0,
        }
    }

    fn choose(
        &mut self,
        record: &OutgoingRecord<'_>,
        router: &Router,
        batch_bytes: usize,
    ) -> Option<usize> {
        /// About what a batch adds to a value.
        const FRAMING_BYTES: usize = 10;
        let count = self.partitions.len();
        if let Some(index) = record.partition {
            return usize::try_from(index).ok().filter(|index| *index < count);
        }
        if record.key.is_some() {
            return Some(self.partitioner.choose(record.key));
        }
        if self.keyless_bytes == 0 || self.keyless_bytes >= batch_bytes {
            let mut next = (1..=count).map(|step| (self.keyless + step) % count);
            let led = next.find(|index| router.leader(&self.partitions[*index].0).is_some());
            (self.keyless, self.keyless_bytes) = (led.unwrap_or(self.keyless), 0);
        }
        self.keyless_bytes += record.value.map_or(0, <[u8]>::len) + FRAMING_BYTES;
        Some(self.keyless)
    }
}
