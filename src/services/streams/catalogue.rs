//! A node's copy of the stored queries.
//!
//! There is no elected writer. A node decides a change on the log up to some offset, and appends it
//! with `AppendAt`, which succeeds only at that offset. If another node was faster, it decides
//! again.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::driver::{AsyncClient, ConfigResource, FetchBounds, NewTopic, OffsetSpec};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::messages::{AppendAtRequest, CatchUpRequest};
use streambus_proto::queries::{CATALOGUE_TOPIC, REPORTS_TOPIC};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord, Record};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use crate::connector::{Connector, PATIENCE, find_topic, now_ms, offset_of};
use crate::definition::Definition;
use crate::error::{QueryError, RefusalKind, Result, check};

/// How often a change is decided again because other nodes wrote first.
const TRIES_MAX: usize = 32;

/// By key. `None` stands for a query of a later release.
pub(crate) type Stored = BTreeMap<String, Option<Arc<Definition>>>;

/// What a change does with its key.
pub(crate) enum Decision {
    Keep,
    Put(Box<Definition>),
    Remove,
}

pub(crate) struct Catalogue {
    service: Connector,
    reader: Mutex<CatalogueReader>,
    /// What was read last.
    pub(crate) stored: watch::Sender<Arc<Stored>>,
}

#[derive(Default)]
struct CatalogueReader {
    /// `None` after an error.
    client: Option<AsyncClient>,
    topic: TopicId,
    next: Offset,
    stored: Arc<Stored>,
}

impl Catalogue {
    pub(crate) fn new(service: Connector) -> Catalogue {
        Catalogue {
            service,
            reader: Mutex::default(),
            stored: watch::Sender::default(),
        }
    }

    /// All changes that were acknowledged before this call.
    pub(crate) async fn current(&self) -> Result<Arc<Stored>> {
        self.change("", |_| Ok(Decision::Keep)).await
    }

    /// Writes what `decide` makes of the current queries. Returns those.
    pub(crate) async fn change(
        &self,
        key: &str,
        decide: impl Fn(&Stored) -> Result<Decision> + Send + Sync,
    ) -> Result<Arc<Stored>> {
        let mut reader = timeout(PATIENCE, self.reader.lock())
            .await
            .map_err(|_| late())?;
        let mut client = match reader.client.take() {
            Some(client) => client,
            None => self.service.connect().await?,
        };
        for _ in 0..TRIES_MAX {
            let topic = Box::pin(reader.catch_up(&mut client)).await?;
            self.publish(&reader.stored);
            let value = match decide(&reader.stored)? {
                Decision::Keep => {
                    reader.client = Some(client);
                    return Ok(Arc::clone(&reader.stored));
                }
                Decision::Put(query) => Some(serde_json::to_vec(&query).expect("keys are text")),
                Decision::Remove => None,
            };
            let topic = topic.ok_or_else(late)?;
            if append(&mut client, &topic, reader.next, key, value.as_deref()).await? {
                let before = Arc::clone(&reader.stored);
                apply(&mut reader.stored, key.as_bytes(), value.as_deref());
                reader.next = Offset(reader.next.0 + 1);
                self.publish(&reader.stored);
                reader.client = Some(client);
                return Ok(before);
            }
        }
        Err(late())
    }

    fn publish(&self, stored: &Arc<Stored>) {
        self.stored.send_if_modified(|shown| {
            !Arc::ptr_eq(&std::mem::replace(shown, Arc::clone(stored)), stored)
        });
    }

    /// Creates the topics of the catalogue and of the reports, unless they exist.
    pub(crate) async fn prepare(&self) -> Result<()> {
        let mut client = self.service.connect().await?;
        let compact = [
            ("cleanup.policy", "compact"),
            ("unclean.leader.election.enable", "false"),
        ];
        let brief = [("cleanup.policy", "delete"), ("retention.ms", "600000")];
        for (name, configs) in [(REPORTS_TOPIC, &brief), (CATALOGUE_TOPIC, &compact)] {
            if find_topic(&mut client, name).await?.is_none() {
                create_topic(&mut client, &new_topic(name, 1, configs), false).await?;
                client.wait_for_topic(name).await?;
            }
        }
        // A user who may create any topic may have been first.
        let resource = ConfigResource::Topic(CATALOGUE_TOPIC.to_owned());
        let configs = Box::pin(client.describe_configs(&resource, false)).await?;
        let policy = configs.iter().find(|one| one.name == "cleanup.policy");
        if policy.is_some_and(|policy| policy.value.as_deref() != Some("compact")) {
            return Err(RefusalKind::Conflict.because(format!(
                "queries would expire from {CATALOGUE_TOPIC}; a super user runs `streambus topic alter {CATALOGUE_TOPIC} --set cleanup.policy=compact`"
            )));
        }
        Ok(())
    }
}

impl CatalogueReader {
    /// Reads to the end of the log. Returns the topic, if there is one.
    async fn catch_up(&mut self, client: &mut AsyncClient) -> Result<Option<Topic>> {
        let mut topic = find_topic(client, CATALOGUE_TOPIC).await?;
        if topic.is_none() {
            // Another node may have created it a moment ago.
            let reply = client.call(None, &CatchUpRequest::default()).await?;
            check("the controller", reply.read()?.error_code, None)?;
            topic = find_topic(client, CATALOGUE_TOPIC).await?;
        }
        let id = topic.as_ref().map(|topic| topic.id).unwrap_or_default();
        if id != self.topic {
            (self.topic, self.next, self.stored) = (id, Offset(0), Arc::default());
        }
        if topic.is_some() {
            let partition = TopicPartition::new(CATALOGUE_TOPIC, 0);
            let end = offset_of(client, &partition, OffsetSpec::Latest).await?;
            let stored = &mut self.stored;
            let take =
                |record: &Record<'_>| apply(stored, record.key.unwrap_or_default(), record.value);
            self.next = read_range(client, &partition, self.next..end, take).await?;
        }
        Ok(topic)
    }
}

fn apply(stored: &mut Arc<Stored>, key: &[u8], value: Option<&[u8]>) {
    let (stored, key) = (
        Arc::make_mut(stored),
        String::from_utf8_lossy(key).into_owned(),
    );
    let Some(value) = value else {
        stored.remove(&key);
        return;
    };
    let query = Definition::read(value);
    if query.is_none() {
        tracing::warn!(
            key,
            "a stored query is of a later release, so this node does not run it"
        );
    }
    stored.insert(key, query.map(Arc::new));
}

/// Hands on the committed records of a range, and perhaps some more. Returns the next offset.
pub(crate) async fn read_range(
    client: &mut AsyncClient,
    partition: &TopicPartition,
    range: std::ops::Range<Offset>,
    mut take: impl FnMut(&Record<'_>) + Send,
) -> Result<Offset> {
    let config = ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    };
    let bounds = FetchBounds {
        wait_ms_max: 100,
        ..FetchBounds::default()
    };
    let mut consumer = client.consumer(config).with_bounds(bounds);
    consumer.assign(partition.clone(), Start::Offset(range.start));
    let (mut next, mut moved) = (range.start, Instant::now());
    while next < range.end {
        Box::pin(consumer.poll(&mut |_, _, record| take(record))).await?;
        match consumer.position(partition) {
            Some(position) if position > next => (next, moved) = (position, Instant::now()),
            _ if moved.elapsed() > PATIENCE => {
                return Err(RefusalKind::Unavailable.because(format!(
                    "{partition} can't be read beyond offset {}: it has no leader, or an open transaction",
                    next.0
                )));
            }
            _ => {}
        }
        tokio::task::yield_now().await;
    }
    Ok(next)
}

/// A batch of one record with the current time.
fn batch_of(key: &str, value: Option<&[u8]>) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&NewRecord {
        timestamp: now_ms(),
        key: Some(key.as_bytes()),
        value,
        headers: &[],
    });
    batch.build()
}

/// `false` if the log does not end at `end`.
async fn append(
    client: &mut AsyncClient,
    topic: &Topic,
    end: Offset,
    key: &str,
    value: Option<&[u8]>,
) -> Result<bool> {
    let leader = client
        .router()
        .leader(&TopicPartition::new(CATALOGUE_TOPIC, 0));
    let request = AppendAtRequest {
        topic_id: topic.id,
        partition: 0,
        offset: end.0,
        timeout_ms: 8_000,
        batch: batch_of(key, value).into(),
    };
    let unknown = |error: ClientError| {
        RefusalKind::Unavailable.because(format!(
            "the change may or may not be stored ({error}); `streambus query list` shows it"
        ))
    };
    let reply = client.call(Some(leader.ok_or_else(late)?), &request).await;
    let reply = reply.map_err(unknown)?;
    let answer = reply.read()?;
    if ErrorCode::from_i16(answer.error_code) == ErrorCode::OffsetOutOfRange {
        // The other node's record may not be committed yet.
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        return Ok(false);
    }
    check(
        CATALOGUE_TOPIC,
        answer.error_code,
        answer.error_message.as_deref(),
    )
    .map_err(unknown)?;
    Ok(true)
}

fn late() -> QueryError {
    RefusalKind::Unavailable.because(format!(
        "{CATALOGUE_TOPIC}, which holds the queries, does not serve now; try again, and see `streambus cluster health`"
    ))
}

/// A topic with the cluster's default for its replicas.
pub(crate) fn new_topic(name: &str, partitions: u32, configs: &[(&str, &str)]) -> NewTopic {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    NewTopic {
        name: name.to_owned(),
        partitions: i32::try_from(partitions).ok(),
        configs: configs.iter().map(owned).collect(),
        ..NewTopic::default()
    }
}

/// Returns whether the topic is new.
pub(crate) async fn create_topic(
    client: &mut AsyncClient,
    topic: &NewTopic,
    dry_run: bool,
) -> Result<bool> {
    let creating = client.create_topics(std::slice::from_ref(topic), dry_run);
    match Box::pin(creating).await?.pop() {
        Some((_, Err(refusal))) if refusal.code == ErrorCode::TopicAlreadyExists => Ok(false),
        Some((name, Err(refusal))) => {
            let what = format!("topic {name} can't be created");
            Err(ClientError::Refused { what, refusal }.into())
        }
        _ => Ok(true),
    }
}
