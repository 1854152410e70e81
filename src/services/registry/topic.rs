//! The Kafka requests of the registry. Nothing here is tried twice.

use std::time::{Duration, SystemTime};

use streambus_client::consumer::{
    AbortedTransaction, Consumer, ConsumerConfig, FetchedPartition, Isolation, Start,
};
use streambus_client::driver::{
    AsyncClient, ClientConfig, ConfigResource, InProcess, NewTopic, OffsetSpec,
};
use streambus_client::error::{ClientError, Refusal};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset, ProducerId, TopicId};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::messages::{AppendAtRequest, CatchUpRequest, FetchRequest};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::record::StoredRecord;

pub(crate) const TOPIC: &str = "_schemas";
/// How long a broker may wait for records, or for the replicas of a batch.
pub(crate) const WAIT_MS: i32 = 3_000;
/// After this time without an answer, a connection is given up.
const SILENCE_MS: u64 = 5_000;
/// The largest batch, and the size of a fetch. Escapes can double the size of the largest schema.
const BATCH_BYTES_MAX: i32 = 4 << 20;

/// A place in the log. A topic that is deleted and created again has another id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// Zero if there is no topic.
    pub(crate) topic: TopicId,
    pub(crate) offset: Offset,
}

/// The result of a fetch.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) records: Vec<(Offset, StoredRecord)>,
    /// Where the next fetch begins.
    pub(crate) next: Offset,
    /// Whether nothing was committed beyond it when the leader answered.
    pub(crate) is_last: bool,
}

/// Connects in the name of the registry.
pub(crate) async fn connect(transport: &InProcess) -> Result<AsyncClient, ClientError> {
    let mut config = ClientConfig {
        client_id: "streambus-registry".to_owned(),
        connect_timeout: Duration::from_millis(SILENCE_MS),
        patience: Duration::ZERO,
        ..ClientConfig::default()
    };
    config.connection.request_timeout_ms = SILENCE_MS;
    Box::pin(AsyncClient::in_process(transport.clone(), config)).await
}

/// Turns an error code in an answer into an error.
pub(crate) fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => Ok(()),
        code => Err(ClientError::Refused {
            what: what.to_owned(),
            refusal: Refusal {
                code,
                message: message.map(str::to_owned),
            },
        }),
    }
}

/// The broker's code, if the error is a refusal.
pub(crate) fn code_of(error: &ClientError) -> Option<ErrorCode> {
    match error {
        ClientError::Refused { refusal, .. } => Some(refusal.code),
        _ => None,
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

/// A client of `_schemas`. It connects at its first request.
pub(crate) struct TopicClient {
    transport: InProcess,
    client: Option<AsyncClient>,
    /// The topic and its leader, until a request fails.
    route: Option<(TopicId, BrokerId)>,
}

impl TopicClient {
    pub(crate) fn new(transport: InProcess) -> TopicClient {
        TopicClient {
            transport,
            client: None,
            route: None,
        }
    }

    async fn client(&mut self) -> Result<&mut AsyncClient, ClientError> {
        let client = match self.client.take() {
            Some(client) => client,
            None => connect(&self.transport).await?,
        };
        Ok(self.client.insert(client))
    }

    /// Closes the connections. Call it after dropping a request, whose answer may still come.
    pub(crate) fn disconnect(&mut self) {
        (self.client, self.route) = (None, None);
    }

    async fn describe(&mut self) -> Result<Option<Topic>, ClientError> {
        let view = self.client().await?.metadata(Some(&[TOPIC])).await?;
        Ok(view.topics.into_iter().next())
    }

    /// The topic's id, or zero if it does not exist. Any other answer than `expected` holds for the
    /// whole cluster, and not only for what this node has heard.
    pub(crate) async fn find(&mut self, expected: TopicId) -> Result<TopicId, ClientError> {
        if self.route.is_some_and(|(id, _)| id == expected) {
            return Ok(expected);
        }
        self.route = None;
        let mut topic = self.describe().await?;
        if topic.as_ref().is_none_or(|topic| topic.id != expected) {
            let reply = self
                .client()
                .await?
                .call(None, &CatchUpRequest::default())
                .await?;
            check("the controller", reply.read()?.error_code, None)?;
            topic = self.describe().await?;
        }
        let Some(topic) = topic else {
            return Ok(TopicId::ZERO);
        };
        let leader = topic.partitions.get(&0).and_then(|first| first.leader);
        let leader = leader.ok_or_else(|| ClientError::GaveUp(format!("{TOPIC} has no leader")))?;
        self.route = Some((topic.id, leader));
        Ok(topic.id)
    }

    /// Takes the route. Only a request that the leader has served puts it back.
    async fn take_route(&mut self, topic: TopicId) -> Result<(TopicId, BrokerId), ClientError> {
        self.find(topic).await?;
        let route = self.route.take().filter(|(id, _)| *id == topic);
        route.ok_or_else(|| ClientError::GaveUp(format!("{TOPIC} was deleted")))
    }

    /// Reads committed records. A leader that is not sure of its high watermark refuses.
    pub(crate) async fn fetch(
        &mut self,
        from: Position,
        wait_ms: i32,
    ) -> Result<Chunk, ClientError> {
        let route = self.take_route(from.topic).await?;
        let wanted = FetchPartition {
            fetch_offset: from.offset.0,
            partition_max_bytes: BATCH_BYTES_MAX,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: TOPIC.into(),
            topic_id: from.topic,
            partitions: vec![wanted].into(),
        };
        let request = FetchRequest {
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: BATCH_BYTES_MAX,
            isolation_level: 1,
            topics: vec![topic].into(),
            ..Default::default()
        };
        let reply = self.client().await?.call(Some(route.1), &request).await?;
        let answer = reply.read()?;
        check(TOPIC, answer.error_code, None)?;
        let topic = answer.responses.iter().next();
        let data = topic.and_then(|topic| topic.partitions.iter().next());
        let data = data.ok_or_else(|| ClientError::GaveUp(format!("no answer for {TOPIC}")))?;
        check(TOPIC, data.error_code, None)?;
        self.route = Some(route);
        chunk(&data, from.offset)
    }

    /// The offset of the first record.
    pub(crate) async fn log_start(&mut self) -> Result<Offset, ClientError> {
        let wanted = [(partition(), OffsetSpec::Earliest)];
        let client = self.client().await?;
        let found = Box::pin(client.list_offsets(&wanted, Isolation::ReadUncommitted)).await?;
        Ok(found.values().find_map(|it| it.offset).unwrap_or_default())
    }

    /// Appends records as one batch if the log ends at `end`, and waits until they are committed.
    /// After any error but `OFFSET_OUT_OF_RANGE`, they may be in the log anyway.
    pub(crate) async fn append(
        &mut self,
        end: Position,
        records: &[StoredRecord],
    ) -> Result<(), ClientError> {
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut batch = BatchBuilder::new(Codec::None);
        for record in records {
            batch.push(&NewRecord {
                timestamp: i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX),
                key: Some(&record.key),
                value: record.value.as_deref(),
                headers: &[],
            });
        }
        let route = self.take_route(end.topic).await?;
        let request = AppendAtRequest {
            topic_id: end.topic,
            partition: 0,
            offset: end.offset.0,
            timeout_ms: WAIT_MS,
            batch: batch.build().into(),
        };
        let reply = self.client().await?.call(Some(route.1), &request).await?;
        let answer = reply.read()?;
        let code = ErrorCode::from_i16(answer.error_code);
        if matches!(code, ErrorCode::None | ErrorCode::OffsetOutOfRange) {
            self.route = Some(route);
        }
        check(TOPIC, answer.error_code, answer.error_message.as_deref())
    }

    /// Creates the topic, with the cluster's default for its replicas. If it exists, that is fine.
    pub(crate) async fn create(&mut self) -> Result<(), ClientError> {
        let configs = [
            ("cleanup.policy", "compact".to_owned()),
            ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ];
        let topic = [NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(1),
            configs: configs.map(|(name, value)| (name.to_owned(), value)).into(),
            ..NewTopic::default()
        }];
        let outcomes = Box::pin(self.client().await?.create_topics(&topic, false)).await?;
        outcomes
            .into_iter()
            .try_for_each(|(what, outcome)| match outcome {
                Err(refusal) if refusal.code != ErrorCode::TopicAlreadyExists => {
                    Err(ClientError::Refused { what, refusal })
                }
                _ => Ok(()),
            })
    }

    /// Why schemas would not be safe in the topic that somebody else has created, with the remedy.
    pub(crate) async fn defect(&mut self) -> Result<Option<String>, ClientError> {
        let count = self
            .describe()
            .await?
            .map_or(1, |topic| topic.partitions.len());
        if count > 1 {
            return Ok(Some(format!(
                "{TOPIC} has {count} partitions, and must have one; copy its records to a new topic of that name"
            )));
        }
        let resource = ConfigResource::Topic(TOPIC.to_owned());
        let settings = Box::pin(self.client().await?.describe_configs(&resource, false)).await?;
        let policy = settings
            .into_iter()
            .find(|one| one.name == "cleanup.policy");
        let policy = policy
            .and_then(|one| one.value)
            .filter(|value| value != "compact");
        Ok(policy.map(|policy| {
            format!(
                "{TOPIC} has cleanup.policy={policy}, so schemas would expire; run `streambus topic alter {TOPIC} --set cleanup.policy=compact`"
            )
        }))
    }
}

fn chunk(data: &PartitionData<'_>, from: Offset) -> Result<Chunk, ClientError> {
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|one| AbortedTransaction {
        first_offset: Offset(one.first_offset),
        producer_id: ProducerId(one.producer_id),
    });
    let aborted: Vec<_> = aborted.collect();
    let fetched = FetchedPartition {
        high_watermark: Some(Offset(data.last_stable_offset)),
        aborted: &aborted,
        records: data.records.bytes().unwrap_or_default(),
    };
    // A tool that copies the topic may use transactions.
    let mut consumer = Consumer::new(ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    });
    let (partition, mut records) = (partition(), Vec::new());
    consumer.assign(partition.clone(), Start::Offset(from));
    consumer.fetched(&partition, fetched, |_, record| {
        let stored = StoredRecord {
            key: record.key.unwrap_or_default().to_vec(),
            value: record.value.map(<[u8]>::to_vec),
        };
        records.push((record.offset, stored));
    })?;
    Ok(Chunk {
        records,
        next: consumer.position(&partition).unwrap_or(from),
        is_last: consumer.at_end(),
    })
}
