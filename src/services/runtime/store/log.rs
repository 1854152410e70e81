//! The calls of a store to its topic. Nothing here is tried twice.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::consumer::Isolation;
use streambus_client::driver::{
    AsyncClient, ClientConfig, ConfigOwner, FetchBounds, FetchPosition, NewTopic, Transport,
};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::in_process::THIS_NODE;
use streambus_proto::protection::STATE_TOPIC_SETTINGS;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_telemetry::now_ms;

use super::{Position, StateRules, StoredRecord};

/// After this time without an answer, a connection is given up.
const SILENCE: Duration = Duration::from_secs(5);
/// The same after the wait of a fetch.
const SILENCE_AFTER_WAIT: Duration = Duration::from_secs(2);
/// The largest batch, and the size of a fetch. Escapes can double the size of the largest schema.
const BATCH_BYTES_MAX: i32 = 4 << 20;
/// A tool that copies the topic may use transactions.
const ISOLATION: Isolation = Isolation::ReadCommitted;
const POLICY: &str = "cleanup.policy";

/// What decides whether state is safe in a topic. Somebody else may have created it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicShape {
    /// The topic's id.
    pub id: TopicId,
    /// A store reads only the first partition.
    pub partitions: usize,
    /// The topic's `cleanup.policy`, if it lets records expire.
    pub expiring_policy: Option<String>,
}

/// The result of a fetch.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) records: Vec<(Offset, StoredRecord)>,
    /// Where the next fetch begins.
    pub(super) next: Offset,
    /// What compaction has removed from these records was replaced before this offset.
    pub(super) replaced_before: Offset,
}

/// A client of the topic. It connects at its first call.
pub(super) struct LogClient {
    transport: Arc<dyn Transport>,
    config: ClientConfig,
    partition: TopicPartition,
    client: Option<AsyncClient>,
    /// The topic's id, until a call fails.
    found: Option<TopicId>,
}

impl LogClient {
    /// Its fetches wait for `wait_max` at most.
    pub(super) fn new<R: StateRules>(transport: &Arc<dyn Transport>, wait_max: Duration) -> Self {
        let mut config = ClientConfig {
            client_id: R::CLIENT_ID.to_owned(),
            connect_timeout: SILENCE,
            patience: Duration::ZERO,
            ..ClientConfig::default()
        };
        let silence = SILENCE.max(wait_max + SILENCE_AFTER_WAIT);
        config.connection.request_timeout_ms = silence.as_secs() * 1_000;
        LogClient {
            transport: Arc::clone(transport),
            config,
            partition: TopicPartition::new(R::TOPIC.name(), 0),
            client: None,
            found: None,
        }
    }

    async fn connected(&mut self) -> Result<(&mut AsyncClient, &TopicPartition), ClientError> {
        let client = if let Some(client) = self.client.take() {
            client
        } else {
            let config = self.config.clone();
            let transport = Arc::clone(&self.transport);
            Box::pin(AsyncClient::connect(
                &format!("{THIS_NODE}:0"),
                config,
                transport,
            ))
            .await?
        };
        Ok((self.client.insert(client), &self.partition))
    }

    /// Closes the connections, so that no later call waits behind one that was given up.
    pub(super) fn disconnect(&mut self) {
        (self.client, self.found) = (None, None);
    }

    async fn describe(&mut self) -> Result<Option<Topic>, ClientError> {
        let (client, partition) = self.connected().await?;
        Ok(client
            .metadata(Some(&[&partition.topic]))
            .await?
            .topics
            .pop())
    }

    /// The topic's id, or zero if it does not exist. Any other answer than `expected` holds for the
    /// whole cluster, and not only for what this node has heard.
    pub(super) async fn find(&mut self, expected: TopicId) -> Result<TopicId, ClientError> {
        if self.found == Some(expected) {
            return Ok(expected);
        }
        let mut topic = self.describe().await?;
        if topic.as_ref().is_none_or(|topic| topic.id != expected) {
            self.connected().await?.0.catch_up().await?;
            topic = self.describe().await?;
        }
        if topic
            .as_ref()
            .is_some_and(|topic| topic.partitions.is_empty())
        {
            return Err(self.unavailable("this node has no controller"));
        }
        self.found = topic.map(|topic| topic.id);
        Ok(self.found.unwrap_or_default())
    }

    /// The offset of the first record.
    pub(super) async fn start(&mut self) -> Result<Offset, ClientError> {
        let (client, partition) = self.connected().await?;
        Ok(client.log_range(partition, ISOLATION).await?.start)
    }

    /// The offset after all that was committed before this call.
    pub(super) async fn end(&mut self) -> Result<Offset, ClientError> {
        let (client, partition) = self.connected().await?;
        let end = client.end_offset(partition, ISOLATION).await;
        end.inspect_err(|_| self.found = None)
    }

    /// Reads committed records.
    pub(super) async fn fetch(
        &mut self,
        from: Position,
        wait: Duration,
    ) -> Result<Chunk, ClientError> {
        let (client, partition) = self.connected().await?;
        let position = FetchPosition {
            partition: partition.clone(),
            topic_id: from.topic,
            leader_epoch: None,
            offset: from.offset,
        };
        let bounds = FetchBounds {
            wait_ms_max: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            bytes_min: 1,
            bytes_max: BATCH_BYTES_MAX,
            partition_bytes_max: BATCH_BYTES_MAX,
        };
        let fetched = client.fetch(&position, ISOLATION, bounds).await;
        let fetched = fetched.inspect_err(|_| self.found = None)?;
        let fetched =
            fetched.ok_or_else(|| self.unavailable("its leader's answer leaves it out"))?;
        let mut chunk = Chunk {
            next: fetched.next_offset()?,
            ..Chunk::default()
        };
        if fetched.has_gaps() {
            chunk.replaced_before = fetched.end_at_least();
        }
        fetched.records(|_, record| {
            let stored = StoredRecord {
                key: record.key.unwrap_or_default().to_vec(),
                value: record.value.map(<[u8]>::to_vec),
            };
            chunk.records.push((record.offset, stored));
        })?;
        Ok(chunk)
    }

    /// Appends records as one batch. See [`AsyncClient::append_at`].
    pub(super) async fn append(
        &mut self,
        end: Position,
        records: &[StoredRecord],
    ) -> Result<(), ClientError> {
        let timestamp = now_ms();
        let mut batch = BatchBuilder::new(Codec::None);
        for record in records {
            batch.push(&NewRecord {
                timestamp,
                key: Some(&record.key),
                value: record.value.as_deref(),
                headers: &[],
            });
        }
        let (client, partition) = self.connected().await?;
        client
            .append_at(partition, end.topic, end.offset, &batch.build())
            .await
    }

    /// Creates the topic unless it exists, with the cluster's default for its replicas.
    pub(super) async fn ensure_topic(&mut self) -> Result<TopicShape, ClientError> {
        let name = Arc::clone(&self.partition.topic);
        if self.describe().await?.is_none() {
            let configs = [(POLICY, "compact")]
                .into_iter()
                .chain(STATE_TOPIC_SETTINGS);
            let topic = NewTopic {
                name: name.to_string(),
                partitions: Some(1),
                configs: configs
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .collect(),
                ..NewTopic::default()
            };
            self.connected().await?.0.ensure_topic(&topic).await?;
        }
        let (client, _) = self.connected().await?;
        let topic = client.wait_for_topic(&name).await?;
        let sets = client
            .gather_configs(ConfigOwner::Topic, &[&name], Some(&[POLICY]))
            .await?
            .whole()?;
        let policy = sets[&*name]
            .value(POLICY)
            .filter(|policy| *policy != "compact");
        Ok(TopicShape {
            id: topic.id,
            partitions: topic.partitions.len(),
            expiring_policy: policy.map(str::to_owned),
        })
    }

    fn unavailable(&self, why: &str) -> ClientError {
        ClientError::refused(&*self.partition.topic, ErrorCode::LeaderNotAvailable, why)
    }
}
