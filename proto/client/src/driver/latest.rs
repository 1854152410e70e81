//! The latest records of many keys, and the positions to go on from. Only StreamBus serves this.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::FetchLatestRequest;
use streambus_proto::messages::fetch_latest_request::SoughtKey;
use streambus_proto::messages::fetch_latest_response::LatestOfPartition;

use super::AsyncClient;
use super::keys::KeyRecord;
use super::leaders::{LeaderQuestion, PartitionAnswers};
use super::transport::Pending;
use crate::consumer::Bookmark;
use crate::error::{ClientError, Refusal, refusal};
use crate::partition::TopicPartition;

/// The memory of a record or a header besides its bytes.
const OVERHEAD_BYTES: usize = 64;

/// Which latest records to get. Make it with one of the functions, and change the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LatestQuery {
    /// A topic that is compacted or has `key.index`, or a view of one.
    pub topic: Arc<str>,
    /// Up to 20,000 keys. `None` for all.
    pub keys: Option<Vec<Vec<u8>>>,
    /// The partitions to search. The default is all, because producers place keys in different
    /// ways.
    pub partitions: Option<Vec<i32>>,
    /// The call fails if its records take more memory. The default is 1 GiB.
    pub bytes_max: usize,
}

impl LatestQuery {
    /// These keys of a topic or a view.
    pub fn of_keys(topic: &str, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> LatestQuery {
        let keys = keys.into_iter().map(|key| key.as_ref().to_vec());
        LatestQuery {
            keys: Some(keys.collect()),
            ..LatestQuery::of_all_keys(topic)
        }
    }

    /// All keys of a topic or a view. Unless a view lists its keys, the brokers read the whole log.
    pub fn of_all_keys(topic: &str) -> LatestQuery {
        LatestQuery {
            topic: topic.into(),
            keys: None,
            partitions: None,
            bytes_max: 1 << 30,
        }
    }
}

/// What a `read_committed` consumer would know of some keys after it has read up to `bookmarks`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LatestRecords {
    /// The latest record of each key. A key is absent if it has none, or if that is a tombstone.
    /// If several partitions have a key, the latest timestamp wins, and then the lowest partition.
    pub records: BTreeMap<Vec<u8>, KeyRecord>,
    /// Where the later records of each searched partition begin. Pass these to `assign_at`, or the
    /// whole result to `ConsumerOptions::after`.
    pub bookmarks: BTreeMap<TopicPartition, Bookmark>,
    /// The id of the topic or the view.
    pub topic_id: TopicId,
    /// The topic, if all its partitions were searched.
    pub(crate) whole_topic: Option<Arc<str>>,
}

impl LatestRecords {
    /// The latest record of a key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&KeyRecord> {
        self.records.get(key.as_ref())
    }

    /// Adds the next partition, in ascending order.
    fn add(&mut self, partition: TopicPartition, found: LatestInPartition) {
        self.bookmarks.insert(partition, found.bookmark);
        for (key, record) in found.records {
            let earlier = self.records.get(&key);
            if earlier.is_none_or(|earlier| record.timestamp > earlier.timestamp) {
                self.records.insert(key, record);
            }
        }
    }
}

/// The answer for one partition, with its tombstones.
struct LatestInPartition {
    topic_id: TopicId,
    bookmark: Bookmark,
    records: Vec<(Vec<u8>, KeyRecord)>,
}

impl LatestInPartition {
    fn of(topic_id: TopicId, answer: &LatestOfPartition<'_>) -> Result<LatestInPartition, Refusal> {
        if let Some(refusal) = refusal(answer.error_code, answer.error_message.as_deref()) {
            return Err(refusal);
        }
        let records = answer.records.iter().map(|one| {
            let headers = one.headers.iter();
            let headers = headers.map(|it| (it.key.into_owned(), it.value.map(Cow::into_owned)));
            let record = KeyRecord {
                partition: answer.partition_index,
                offset: Offset(one.offset),
                timestamp: one.timestamp,
                value: one.value.as_deref().map(<[u8]>::to_vec),
                headers: headers.collect(),
            };
            (one.key.to_vec(), record)
        });
        let epoch = (answer.leader_epoch >= 0).then_some(LeaderEpoch(answer.leader_epoch));
        Ok(LatestInPartition {
            topic_id,
            bookmark: Bookmark::new(Offset(answer.next_offset), epoch).in_topic(Some(topic_id)),
            records: records.collect(),
        })
    }

    fn bytes(&self) -> usize {
        let mut bytes = 0;
        for (key, record) in &self.records {
            bytes += OVERHEAD_BYTES + key.len() + record.value.as_ref().map_or(0, Vec::len);
            for (name, value) in &record.headers {
                bytes += OVERHEAD_BYTES + name.len() + value.as_ref().map_or(0, Vec::len);
            }
        }
        bytes
    }
}

struct LatestQuestion<'q> {
    query: &'q LatestQuery,
    /// The memory of the answers so far.
    bytes: AtomicUsize,
}

impl LatestQuestion<'_> {
    /// Sends one request. A broker answers for the first partitions, as many as it likes.
    async fn ask_once(
        &self,
        client: &mut AsyncClient,
        leader: BrokerId,
        partitions: &[TopicPartition],
    ) -> Result<PartitionAnswers<LatestInPartition>, ClientError> {
        let query = self.query;
        self.check_memory()?;
        let request = FetchLatestRequest {
            topic: Cow::Borrowed(&query.topic),
            partitions: partitions.iter().map(|one| one.index).collect(),
            keys: query.keys.as_ref().map(|keys| {
                let keys = keys.iter().map(|key| Cow::Borrowed(key.as_slice()));
                keys.map(|key| SoughtKey { key }).collect()
            }),
        };
        let reply = client.call(Some(leader), &request).await?;
        let response = reply.read()?;
        let message = response.error_message.as_deref();
        ClientError::check(&*query.topic, response.error_code, message)?;
        let mut answers = Vec::new();
        for answer in response.partitions.iter().take(partitions.len()) {
            let partition = TopicPartition::new(Arc::clone(&query.topic), answer.partition_index);
            let found = LatestInPartition::of(response.topic_id, &answer);
            if let Err(refusal) = &found {
                let error = refusal.clone().of(partition.to_string());
                // The call will fail, so the other partitions are not worth their scans.
                if !error.may_pass() {
                    return Err(error);
                }
            }
            let bytes = found.as_ref().map_or(0, LatestInPartition::bytes);
            self.bytes.fetch_add(bytes, Relaxed);
            answers.push((partition, found));
        }
        Ok(answers)
    }

    fn check_memory(&self) -> Result<(), ClientError> {
        let bytes_max = self.query.bytes_max;
        if self.bytes.load(Relaxed) <= bytes_max {
            return Ok(());
        }
        let why = format!("the latest records take over {bytes_max} bytes; ask for fewer keys");
        let code = ErrorCode::RecordListTooLarge;
        Err(ClientError::refused(&*self.query.topic, code, why))
    }
}

impl LeaderQuestion for LatestQuestion<'_> {
    type Answer = LatestInPartition;

    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<LatestInPartition>, ClientError>> {
        Box::pin(async move {
            let mut answers = Vec::new();
            while answers.len() < partitions.len() {
                let rest = &partitions[answers.len()..];
                match self.ask_once(client, leader, rest).await {
                    Ok(more) if !more.is_empty() => answers.extend(more),
                    Err(error) if answers.is_empty() || !error.may_pass() => return Err(error),
                    // The next attempt asks only for the rest.
                    _ => break,
                }
            }
            Ok(answers)
        })
    }
}

impl AsyncClient {
    /// The latest committed record of each key, and where the later records begin. A consumer that
    /// goes on from there with `read_committed` misses no record and repeats none. Each partition
    /// is searched at its own moment.
    ///
    /// # Errors
    /// [`ClientError`] if any partition is not searched whole, because it might have a key.
    pub async fn latest(&mut self, query: &LatestQuery) -> Result<LatestRecords, ClientError> {
        let name = &*query.topic;
        // The known metadata may lack new partitions.
        let described = self.describe_topics(&[name]).await?.remove(name);
        let described = described.unwrap_or_else(|| Err(Refusal::left_out()));
        let topic = described.map_err(|refusal| refusal.of(format!("topic {name}")))?;
        let all = || topic.partitions.keys().copied().collect();
        let mut partitions = Vec::new();
        for index in query.partitions.clone().unwrap_or_else(all) {
            let partition = TopicPartition::new(Arc::clone(&query.topic), index);
            if !topic.partitions.contains_key(&index) {
                let why = format!("the topic has {} partitions", topic.partitions.len());
                let code = ErrorCode::UnknownTopicOrPartition;
                return Err(ClientError::refused(partition.to_string(), code, why));
            }
            partitions.push(partition);
        }
        let question = LatestQuestion {
            query,
            bytes: AtomicUsize::new(0),
        };
        let answers = self.ask_leaders(&partitions, &question).await.whole()?;
        question.check_memory()?;
        let mut latest = LatestRecords {
            records: BTreeMap::new(),
            bookmarks: BTreeMap::new(),
            topic_id: topic.id,
            whole_topic: query.partitions.is_none().then(|| Arc::clone(&query.topic)),
        };
        for (partition, found) in answers {
            if found.topic_id != topic.id {
                let why = "it was deleted and created again during the call; try again";
                return Err(ClientError::refused(name, ErrorCode::UnknownTopicId, why));
            }
            latest.add(partition, found);
        }
        latest.records.retain(|_, record| record.value.is_some());
        Ok(latest)
    }
}
