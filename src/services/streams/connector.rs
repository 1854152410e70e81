//! Opens clients for one user, and asks the small questions that all parts have.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use streambus_client::consumer::Isolation;
use streambus_client::driver::{AsyncClient, ClientConfig, InProcess, OffsetSpec, Transport};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::Offset;
use streambus_proto::in_process::{Caller, Entry, THIS_NODE};
use streambus_telemetry::now_ms;

use crate::error::{QueryError, RefusalKind, Result};

/// How long a client waits for an answer, or for a leader. An election takes a few seconds.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// The way to the cluster, with a user's rights.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) bootstrap: String,
}

impl Connector {
    pub(crate) fn in_process(entry: &Arc<dyn Entry>, caller: Caller) -> Connector {
        Connector {
            transport: Arc::new(InProcess::new(Arc::clone(entry), caller)),
            bootstrap: format!("{THIS_NODE}:0"),
        }
    }

    pub(crate) async fn connect(&self) -> Result<AsyncClient> {
        self.connect_within(PATIENCE).await
    }

    pub(crate) async fn connect_within(&self, patience: Duration) -> Result<AsyncClient> {
        self.connect_as("streambus-query", patience).await
    }

    pub(crate) async fn connect_as(&self, id: &str, patience: Duration) -> Result<AsyncClient> {
        let mut config = ClientConfig {
            client_id: id.to_owned(),
            connect_timeout: patience,
            patience,
            ..ClientConfig::default()
        };
        config.connection.request_timeout_ms = patience.as_secs() * 1_000;
        let transport = Arc::clone(&self.transport);
        Ok(Box::pin(AsyncClient::connect(&self.bootstrap, config, transport)).await?)
    }
}

/// `None` if the topic does not exist, or the user may not see it.
pub(crate) async fn find_topic(client: &mut AsyncClient, name: &str) -> Result<Option<Topic>> {
    let view = client.metadata(Some(&[name])).await?;
    let mut topics = view.topics.into_iter();
    Ok(topics.find(|topic| &*topic.name == name && !topic.partitions.is_empty()))
}

pub(crate) async fn existing_topic(client: &mut AsyncClient, name: &str) -> Result<Topic> {
    let found = find_topic(client, name).await?;
    found.ok_or_else(|| no_topic(name))
}

pub(crate) fn no_topic(name: &str) -> QueryError {
    RefusalKind::NotFound.because(format!(
        "topic {name} does not exist, or the user may not see it; `streambus topic list` shows the topics"
    ))
}

pub(crate) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> + '_ {
    let indexes = topic.partitions.keys();
    indexes.map(|index| TopicPartition::new(Arc::clone(&topic.name), *index))
}

pub(crate) fn partition_count(topic: &Topic) -> u32 {
    u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)
}

/// An offset of each partition of a topic, in their order.
pub(crate) async fn offsets_of(
    client: &mut AsyncClient,
    topic: &Topic,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<Vec<i64>> {
    let wanted: Vec<_> = partitions_of(topic).map(|one| (one, spec)).collect();
    let found = Box::pin(client.list_offsets(&wanted, isolation)).await?;
    let offset = |(partition, _): &(TopicPartition, OffsetSpec)| {
        let offset = found.get(partition).and_then(|listed| listed.offset);
        offset.map(|it| it.0).ok_or_else(|| no_offset(partition))
    };
    wanted.iter().map(offset).collect()
}

/// The first offset of a partition, or the one behind its last record, committed or not.
pub(crate) async fn offset_of(
    client: &mut AsyncClient,
    partition: &TopicPartition,
    spec: OffsetSpec,
) -> Result<Offset> {
    let wanted = [(partition.clone(), spec)];
    let found = Box::pin(client.list_offsets(&wanted, Isolation::ReadUncommitted)).await?;
    let offset = found.values().find_map(|listed| listed.offset);
    offset.ok_or_else(|| no_offset(partition))
}

fn no_offset(partition: &TopicPartition) -> QueryError {
    RefusalKind::Unavailable.because(format!("the leader of {partition} names no offset"))
}

/// Twelve hexadecimal digits that no other query or worker has.
pub(crate) fn random_id() -> String {
    format!("{:012x}", RandomState::new().hash_one(now_ms()) >> 16)
}
