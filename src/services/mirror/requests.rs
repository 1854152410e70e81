//! Requests about many partitions or topics at once, where one that fails spoils no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use streambus_client::blocking::{Client, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset};
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_proto::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use streambus_proto::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use streambus_proto::messages::{
    DescribeConfigsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest,
};

use crate::error::{Result, check};

const TOPICS_AT_ONCE: usize = 200;
/// The protocol's number for a topic as the owner of settings.
const TOPIC_RESOURCE: i8 = 2;

pub(crate) type Offsets = BTreeMap<TopicPartition, Offset>;
/// The settings of a topic, each with its value and the protocol's number for its origin.
pub(crate) type TopicConfigs = BTreeMap<String, (String, i8)>;

pub(crate) const STARTS: (OffsetSpec, Isolation) =
    (OffsetSpec::Earliest, Isolation::ReadUncommitted);
pub(crate) const ENDS: (OffsetSpec, Isolation) = (OffsetSpec::Latest, Isolation::ReadUncommitted);
pub(crate) const STABLE_ENDS: (OffsetSpec, Isolation) =
    (OffsetSpec::Latest, Isolation::ReadCommitted);

pub(crate) fn now_ms() -> i64 {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX)
}

pub(crate) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> + '_ {
    let name = |index: &i32| TopicPartition::new(Arc::clone(&topic.name), *index);
    topic.partitions.keys().map(name)
}

fn by_topic<'p, T>(
    items: impl Iterator<Item = (&'p TopicPartition, T)>,
) -> BTreeMap<&'p str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (partition, item) in items {
        topics.entry(&partition.topic).or_default().push(item);
    }
    topics
}

/// Asks one broker for starts or ends. Partitions that it refuses are left out.
pub(crate) fn offsets_at(
    client: &mut Client,
    broker: Option<BrokerId>,
    partitions: &[TopicPartition],
    (which, isolation): (OffsetSpec, Isolation),
) -> Result<Offsets> {
    let asked = partitions.iter().map(|partition| {
        let one = ListOffsetsPartition {
            partition_index: partition.index,
            timestamp: if which == OffsetSpec::Earliest {
                -2
            } else {
                -1
            },
            ..Default::default()
        };
        (partition, one)
    });
    let topics = by_topic(asked)
        .into_iter()
        .map(|(name, partitions)| ListOffsetsTopic {
            name: name.into(),
            partitions: partitions.into(),
        });
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: i8::from(isolation == Isolation::ReadCommitted),
        topics: topics.collect(),
        ..Default::default()
    };
    let reply = client.call(broker, &request)?;
    let mut found = Offsets::new();
    for topic in &reply.read()?.topics {
        let name: Arc<str> = Arc::from(&*topic.name);
        for one in topic
            .partitions
            .iter()
            .filter(|one| one.error_code == 0 && one.offset >= 0)
        {
            let partition = TopicPartition::new(Arc::clone(&name), one.partition_index);
            found.insert(partition, Offset(one.offset));
        }
    }
    Ok(found)
}

/// Asks the leaders that the client knows. Partitions without an answer are left out.
pub(crate) fn offsets(
    client: &mut Client,
    partitions: &[TopicPartition],
    question: (OffsetSpec, Isolation),
) -> Offsets {
    let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for partition in partitions {
        if let Some(leader) = client.router().leader(partition) {
            by_leader.entry(leader).or_default().push(partition.clone());
        }
    }
    let ask = |(leader, some): (BrokerId, Vec<TopicPartition>)| {
        offsets_at(client, Some(leader), &some, question).unwrap_or_default()
    };
    by_leader.into_iter().flat_map(ask).collect()
}

/// Asks one broker where epochs end. Each question has the leader's epoch, then the one to find.
pub(crate) fn epoch_ends(
    client: &mut Client,
    broker: Option<BrokerId>,
    questions: &[(TopicPartition, LeaderEpoch, LeaderEpoch)],
) -> Result<BTreeMap<TopicPartition, Result<(LeaderEpoch, Offset)>>> {
    let asked = questions.iter().map(|(partition, current, last)| {
        let one = OffsetForLeaderPartition {
            partition: partition.index,
            current_leader_epoch: current.0,
            leader_epoch: last.0,
        };
        (partition, one)
    });
    let topics = by_topic(asked)
        .into_iter()
        .map(|(name, partitions)| OffsetForLeaderTopic {
            topic: name.into(),
            partitions: partitions.into(),
        });
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.collect(),
    };
    let reply = client.call(broker, &request)?;
    let mut found = BTreeMap::new();
    for topic in &reply.read()?.topics {
        for one in &topic.partitions {
            let partition = TopicPartition::new(&*topic.topic, one.partition);
            let end = (LeaderEpoch(one.leader_epoch), Offset(one.end_offset));
            let checked = check(&partition.to_string(), one.error_code, None);
            found.insert(partition, checked.map(|()| end));
        }
    }
    Ok(found)
}

/// The settings of topics.
pub(crate) fn configs(
    client: &mut Client,
    topics: &[&str],
) -> Result<BTreeMap<String, Result<TopicConfigs>>> {
    let mut found = BTreeMap::new();
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let resources = some.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*name).into(),
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        };
        let reply = client.call(None, &request)?;
        for result in &reply.read()?.results {
            let all = result.configs.iter().filter_map(|one| {
                Some((
                    one.name.into_owned(),
                    (one.value?.into_owned(), one.config_source),
                ))
            });
            let checked = check(
                "its settings",
                result.error_code,
                result.error_message.as_deref(),
            );
            found.insert(
                result.resource_name.to_string(),
                checked.map(|()| all.collect()),
            );
        }
    }
    Ok(found)
}

/// For how long a topic keeps tombstones. `None` if it is not compacted.
pub(crate) fn tombstone_ms(configs: &TopicConfigs) -> Option<i64> {
    configs
        .get("cleanup.policy")
        .filter(|(policy, _)| policy.contains("compact"))?;
    configs.get("delete.retention.ms")?.0.parse().ok()
}
