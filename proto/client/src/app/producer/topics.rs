//! The topics that a producer writes to, and those that it still looks for.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;

use super::outgoing::{BatchEnd, OutgoingRecord};
use crate::engine::Turn;
use crate::engine::queries::TopicNews;
use crate::error::{ClientError, Refusal};
use crate::partition::TopicPartition;
use crate::partitioner::{KeyHash, Partitioner};
use crate::router::Router;

/// A topic that was just created may be unknown to a broker for this long.
const CREATION_MS: u64 = 2_000;
/// The search for a topic ends if nobody has asked for it in this time.
const SEARCH_MS: u64 = 5_000;
/// Further unknown topics wait.
const SEARCHES_MAX: usize = 1_000;

/// A partition, with the end of its last batch.
pub(super) type Target = (TopicPartition, Option<Arc<BatchEnd>>);

#[derive(Debug)]
struct KnownTopic {
    partitioner: Partitioner,
    partitions: Vec<Target>,
    /// Records without a key stay with a partition until they have filled a batch.
    keyless: usize,
    keyless_bytes: usize,
}

#[derive(Debug)]
struct TopicSearch {
    began_ms: u64,
    asked_ms: u64,
    refusal: Option<Refusal>,
}

#[derive(Debug, Default)]
pub(super) struct TopicTable {
    known: BTreeMap<Arc<str>, KnownTopic>,
    searches: BTreeMap<Arc<str>, TopicSearch>,
    /// When the last look at the cluster began.
    looked_ms: Option<u64>,
    pub(super) key_hash: KeyHash,
    pub(super) batch_bytes: usize,
    pub(super) patience_ms: u64,
    /// Chooses where records without a key begin.
    pub(super) random: usize,
}

impl TopicTable {
    /// The partition for a record. `None` if it is not known.
    pub(super) fn choose(
        &mut self,
        record: &OutgoingRecord<'_>,
        router: &Router,
    ) -> Option<&mut Target> {
        /// About what a batch adds to a value.
        const FRAMING_BYTES: usize = 10;
        let topic = self.known.get_mut(record.topic)?;
        if let Some(index) = record.partition {
            return topic.partitions.get_mut(usize::try_from(index).ok()?);
        }
        if self.key_hash.counts(record.key) {
            return topic
                .partitions
                .get_mut(topic.partitioner.choose(record.key));
        }
        if topic.keyless_bytes == 0 || topic.keyless_bytes >= self.batch_bytes {
            let count = topic.partitions.len();
            let mut next = (1..=count).map(|step| (topic.keyless + step) % count);
            let led = next.find(|index| router.leader(&topic.partitions[*index].0).is_some());
            (topic.keyless, topic.keyless_bytes) = (led.unwrap_or(topic.keyless), 0);
        }
        topic.keyless_bytes += record.value.map_or(0, <[u8]>::len) + FRAMING_BYTES;
        topic.partitions.get_mut(topic.keyless)
    }

    /// Has a topic, or one more partition of it, looked for. Returns whether the search is new, and
    /// fails once it is hopeless. Only a look after `since_ms` proves that a topic is missing.
    pub(super) fn search(
        &mut self,
        record: &OutgoingRecord<'_>,
        (since_ms, now_ms): (u64, u64),
        trouble: impl FnOnce() -> Option<String>,
    ) -> Result<bool, ClientError> {
        let name = record.topic;
        let Some(search) = self.searches.get_mut(name) else {
            let began_ms = now_ms;
            let asked_ms = now_ms;
            let refusal = None;
            let has_room = self.searches.len() < SEARCHES_MAX;
            self.searches.extend(has_room.then(|| {
                (
                    name.into(),
                    TopicSearch {
                        began_ms,
                        asked_ms,
                        refusal,
                    },
                )
            }));
            return Ok(has_room);
        };
        search.asked_ms = now_ms;
        let waited_ms = now_ms.saturating_sub(search.began_ms);
        let since_ms = since_ms.max(search.began_ms);
        let has_looked = self.looked_ms >= Some(since_ms);
        let (code, why) = match (&search.refusal, self.known.get(name), record.partition) {
            (Some(refusal), ..)
                if has_looked && refusal.code != ErrorCode::UnknownTopicOrPartition =>
            {
                return Err(refusal.clone().of(format!("topic {name}")));
            }
            _ if waited_ms < CREATION_MS => return Ok(false),
            (Some(refusal), ..) if has_looked => (refusal.code, "create it first".to_owned()),
            (None, Some(topic), Some(index)) if has_looked => {
                let last = topic.partitions.len() - 1;
                let why = format!("it has no partition {index}; use 0 to {last}");
                (ErrorCode::UnknownTopicOrPartition, why)
            }
            _ if now_ms.saturating_sub(since_ms) < self.patience_ms.max(CREATION_MS) => {
                return Ok(false);
            }
            _ => {
                let why = trouble().unwrap_or_else(|| "no broker names its partitions".to_owned());
                return Err(ClientError::GaveUp(format!(
                    "topic {name}: {why}; the record is not taken"
                )));
            }
        };
        Err(ClientError::refused(format!("topic {name}"), code, why))
    }

    pub(super) fn keep_searching(&mut self, router: &mut Router, turn: &Turn) {
        self.searches
            .retain(|_, search| turn.now_ms < search.asked_ms + SEARCH_MS);
        if !self.searches.is_empty() {
            router.suspect();
        }
    }

    pub(super) fn names(&self) -> Vec<Arc<str>> {
        self.known
            .keys()
            .chain(self.searches.keys())
            .cloned()
            .collect()
    }

    pub(super) fn learn(&mut self, mut news: TopicNews, router: &Router) {
        self.looked_ms = Some(news.began_ms);
        self.known
            .retain(|name, _| !news.refusals.contains_key(name));
        for name in news.found {
            let count = router.topic(&name).map_or(0, |it| it.partitions.len());
            if count > 0 && self.known.get(&name).map(|it| it.partitions.len()) != Some(count) {
                let partition = |index| (TopicPartition::new(Arc::clone(&name), index), None);
                let topic = KnownTopic {
                    partitioner: Partitioner::new(count).with_hash(self.key_hash),
                    partitions: (0..).take(count).map(partition).collect(),
                    keyless: self.random % count,
                    keyless_bytes: 0,
                };
                self.searches.remove(&name);
                self.known.insert(name, topic);
            }
        }
        for (name, search) in &mut self.searches {
            search.refusal = news.refusals.remove(name);
        }
    }
}
