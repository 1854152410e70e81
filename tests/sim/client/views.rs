//! Creates views, and fetches from a view or its base at exact offsets.

use std::collections::BTreeMap;

use streambus_client::consumer::{
    AbortedTransaction, Consumer, ConsumerConfig, FetchedPartition, Isolation, Start,
};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Partition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, ProducerId};
use streambus_proto::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, FetchRequest, ProduceRequest,
};
use streambus_proto::wire::Records;

use super::{CallError, Client};
use crate::checkers::views::{ShownPartition, ShownRecord};
use crate::history::Log;

/// Kafka's number for the settings of a topic.
const TOPIC: i8 = 2;
const TIMEOUT_MS: i32 = 2_000;

/// The fields of a fetch besides its partitions.
#[derive(Debug, Clone, Copy)]
pub struct FetchTerms {
    /// Who is asked.
    pub broker: BrokerId,
    /// Whether the fetch names that broker's rack, so that a follower may answer.
    pub names_rack: bool,
    /// The leader epoch in which the broker must be, if any.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Which records are visible.
    pub isolation: Isolation,
    /// How long the broker may wait.
    pub wait_ms: i32,
    /// How many bytes it waits for.
    pub bytes_min: i32,
    /// The limit of each partition.
    pub bytes_max: i32,
}

impl FetchTerms {
    /// A large fetch from this broker that does not wait.
    pub fn at_once(broker: BrokerId) -> FetchTerms {
        FetchTerms {
            broker,
            names_rack: false,
            leader_epoch: None,
            isolation: Isolation::ReadUncommitted,
            wait_ms: 0,
            bytes_min: 1,
            bytes_max: 1 << 20,
        }
    }
}

impl Client {
    /// Creates a view, unless it exists, and learns its id.
    ///
    /// # Errors
    /// [`CallError`]: the view may exist or not.
    pub async fn create_view(
        &self,
        name: &str,
        base: &str,
        filter: &[(&str, &str)],
    ) -> Result<(), CallError> {
        let of = [("view.of", base)];
        let configs = of.iter().chain(filter);
        let configs = configs.map(|(name, value)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        });
        let view = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: configs.collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![view].into(),
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let reply = self.call(None, &request).await?;
        let created = reply.read()?.topics.iter().next().unwrap_or_default();
        match CallError::check(created.error_code) {
            Ok(()) | Err(CallError::Refused(ErrorCode::TopicAlreadyExists)) => {}
            Err(error) => return Err(error),
        }
        self.refresh(&[name, base]).await?;
        self.place(name, 0).await.map(drop)
    }

    /// The settings of a view's filter, as one broker knows them.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn view_settings(
        &self,
        broker: BrokerId,
        view: &str,
    ) -> Result<BTreeMap<String, String>, CallError> {
        let resource = DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: view.into(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource].into(),
            ..Default::default()
        };
        let reply = self.call(Some(broker), &request).await?;
        let result = reply.read()?.results.iter().next().unwrap_or_default();
        CallError::check(result.error_code)?;
        let settings = result.configs.iter();
        let of_filter = settings.filter(|setting| setting.name.starts_with("view.key"));
        let set = of_filter.filter_map(|it| Some((it.name.to_string(), it.value?.to_string())));
        Ok(set.collect())
    }

    /// The leader of a partition, its leader epoch and its replicas, by what was last heard.
    pub fn replicas_of(&self, name: &TopicPartition) -> Option<Partition> {
        let router = self.router.borrow();
        router
            .topic(&name.topic)?
            .partitions
            .get(&name.index)
            .cloned()
    }

    /// Sends one batch as it is, and waits for its commit.
    ///
    /// # Errors
    /// [`CallError`]: the batch may be stored or not.
    pub async fn produce_batch(&self, to: &TopicPartition, batch: &[u8]) -> Result<(), CallError> {
        let (leader, topic_id) = self.place(&to.topic, to.index).await?;
        let partition = PartitionProduceData {
            index: to.index,
            records: Records::Bytes(batch),
        };
        let topic = TopicProduceData {
            topic_id,
            partition_data: vec![partition].into(),
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![topic].into(),
        };
        let reply = self.call(Some(leader), &request).await?;
        let topic = reply.read()?.responses.iter().next().unwrap_or_default();
        let result = topic.partition_responses.iter().next().unwrap_or_default();
        CallError::check(result.error_code).inspect_err(|_| self.suspect())
    }

    /// Fetches once, and reads the response as a consumer does. Returns a result for each of
    /// `positions`, which is empty if the response leaves that partition out.
    ///
    /// # Errors
    /// [`CallError`].
    ///
    /// # Panics
    /// If the response has damaged batches, or other partitions.
    pub async fn fetch_at(
        &self,
        positions: &[(TopicPartition, Offset)],
        terms: FetchTerms,
    ) -> Result<Vec<ShownPartition>, CallError> {
        let unknown = || CallError::Refused(ErrorCode::UnknownTopicOrPartition);
        let logs = positions.iter().map(|(name, _)| self.log_of(name));
        let logs = logs.collect::<Option<Vec<Log>>>().ok_or_else(unknown)?;
        let topics = logs.iter().zip(positions).map(|(log, (_, offset))| {
            let partition = FetchPartition {
                partition: log.partition,
                current_leader_epoch: terms.leader_epoch.map_or(-1, |epoch| epoch.0),
                fetch_offset: offset.0,
                partition_max_bytes: terms.bytes_max,
                ..Default::default()
            };
            FetchTopic {
                topic_id: log.topic,
                partitions: vec![partition].into(),
                ..Default::default()
            }
        });
        let broker = self.router.borrow().broker(terms.broker).cloned();
        let rack = broker.and_then(|it| it.rack).filter(|_| terms.names_rack);
        let request = FetchRequest {
            isolation_level: (terms.isolation == Isolation::ReadCommitted).into(),
            max_wait_ms: terms.wait_ms,
            min_bytes: terms.bytes_min,
            rack_id: rack.unwrap_or_default().into(),
            topics: topics.collect(),
            ..Default::default()
        };
        let reply = self.call(Some(terms.broker), &request).await?;
        let answer = reply.read()?;
        CallError::check(answer.error_code)?;
        let left_out = |(_, from): &(TopicPartition, Offset)| ShownPartition {
            next: *from,
            ..ShownPartition::default()
        };
        let mut all: Vec<ShownPartition> = positions.iter().map(left_out).collect();
        for topic in &answer.responses {
            for data in &topic.partitions {
                let is_it = |log: &Log| {
                    log.topic == topic.topic_id && log.partition == data.partition_index
                };
                let place = logs.iter().position(is_it).expect("it was asked for");
                all[place] = consume(&positions[place], &data, terms.isolation);
            }
        }
        Ok(all)
    }
}

fn consume(
    (name, from): &(TopicPartition, Offset),
    data: &PartitionData<'_>,
    isolation: Isolation,
) -> ShownPartition {
    let mut consumer = Consumer::new(ConsumerConfig {
        isolation,
        ..ConsumerConfig::default()
    });
    consumer.assign(name.clone(), Start::Offset(*from));
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|one| AbortedTransaction {
        first_offset: Offset(one.first_offset),
        producer_id: ProducerId(one.producer_id),
    });
    let aborted: Vec<AbortedTransaction> = aborted.collect();
    let fetched = FetchedPartition {
        high_watermark: None,
        aborted: &aborted,
        records: data.records.bytes().unwrap_or_default(),
    };
    let mut records = BTreeMap::new();
    let taken = consumer.fetched(name, fetched, |_, record| {
        let shown = ShownRecord {
            key: record.key.unwrap_or_default().to_vec(),
            value: record.value.map(<[u8]>::to_vec),
            timestamp: record.timestamp,
        };
        records.insert(record.offset, shown);
    });
    taken.expect("a broker sends only sound batches");
    ShownPartition {
        error: ErrorCode::from_i16(data.error_code),
        log_start: Offset(data.log_start_offset),
        end: Offset(match isolation {
            Isolation::ReadUncommitted => data.high_watermark,
            Isolation::ReadCommitted => data.last_stable_offset,
        }),
        next: consumer.position(name).unwrap_or(*from),
        records,
    }
}
