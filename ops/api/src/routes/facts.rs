//! Questions to the cluster that several routes ask.

use std::collections::{BTreeMap, BTreeSet};

use streambus_cli::operations::{MAINTENANCE, Node, Offsets};
use streambus_client::blocking::{Client, ConfigResource, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::acl::AclOperation;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::DescribeLogDirsRequest;
use streambus_proto::messages::describe_log_dirs_request::DescribableLogDirTopic;

use crate::ApiError;
use crate::rights::Right;

/// The longest name of a topic.
const TOPIC_BYTES_MAX: usize = 249;

/// Refuses a name that the broker would not even read.
pub(crate) fn check_topic_name(name: &str) -> Result<(), ApiError> {
    let message = "the name of a topic has 249 characters at most";
    let own = streambus_proto::tenant::split(name).map_or(name, |(_, own)| own);
    (own.len() <= TOPIC_BYTES_MAX)
        .then_some(())
        .ok_or_else(|| ApiError::bad_request(message))
}

/// A topic that exists, with its current leaders.
pub(crate) fn topic(client: &mut Client, name: &str) -> Result<Topic, ApiError> {
    check_topic_name(name)?;
    let Some(topic) = client.metadata(Some(&[name]))?.topics.pop() else {
        Right::on_topic(AclOperation::Describe, name).require(client)?;
        return Err(ApiError::not_found(format!("there is no topic {name:?}")));
    };
    if topic.partitions.is_empty() {
        let message = "this node has no controller, so it does not know the topic; see /health";
        return Err(ApiError::unavailable(message));
    }
    Ok(topic)
}

/// A partition that exists.
pub(crate) fn partition(topic: &Topic, index: i32) -> Result<TopicPartition, ApiError> {
    if !topic.partitions.contains_key(&index) {
        let (name, last) = (&topic.name, topic.partitions.len() - 1);
        let message = format!("topic {name} has no partition {index}, only 0 to {last}");
        return Err(ApiError::not_found(message));
    }
    Ok(TopicPartition::new(topic.name.clone(), index))
}

/// All partitions of a topic.
pub(crate) fn partitions(topic: &Topic) -> Vec<TopicPartition> {
    let indexes = topic.partitions.keys();
    indexes
        .map(|index| TopicPartition::new(topic.name.clone(), *index))
        .collect()
}

/// All nodes. Afterwards the client knows their brokers.
pub(crate) fn nodes(client: &mut Client) -> Result<Vec<Node>, ApiError> {
    client.metadata(Some(&[]))?;
    Ok(Node::all(client)?)
}

pub(crate) fn node(client: &mut Client, number: i32) -> Result<Node, ApiError> {
    among(&nodes(client)?, number).cloned()
}

pub(crate) fn among(nodes: &[Node], number: i32) -> Result<&Node, ApiError> {
    let found = nodes.iter().find(|node| node.number == number);
    found.ok_or_else(|| ApiError::not_found(format!("there is no node {number}")))
}

/// How many replicas are on these brokers, and how many of them lead.
pub(crate) fn load(topics: &[Topic], is_own: impl Fn(&BrokerId) -> bool) -> (usize, usize) {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    let own = partitions.filter(|one| one.replicas.iter().any(&is_own));
    let leads = own.map(|one| one.leader.as_ref().is_some_and(&is_own));
    leads.fold((0, 0), |(all, led), leads| {
        (all + 1, led + usize::from(leads))
    })
}

pub(crate) fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

/// Offsets of partitions whose topics the client has just asked for. A description is wanted most
/// during an outage, so what no leader answers is left out.
pub(crate) fn offsets<'a>(
    client: &mut Client,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    spec: OffsetSpec,
) -> Offsets {
    let mut by_leader: BTreeMap<BrokerId, Vec<_>> = BTreeMap::new();
    for partition in partitions {
        if let Some(leader) = client.router().leader(partition) {
            by_leader
                .entry(leader)
                .or_default()
                .push((partition.clone(), spec));
        }
    }
    let listed = client.impatiently(|client| {
        let asked = by_leader.values();
        let listed = asked.flat_map(|some| client.list_offsets(some, Isolation::ReadUncommitted));
        listed.flatten().collect::<Vec<_>>()
    });
    let found = listed
        .into_iter()
        .filter_map(|(name, at)| Some((name, at.offset?)));
    found.collect()
}

/// The sizes of partitions on their leaders, by topic and index. It is empty for a caller who may
/// not describe the cluster, and lacks the partitions of leaders that do not answer.
pub(crate) fn sizes(
    client: &mut Client,
    topics: &[&Topic],
) -> Result<BTreeMap<String, BTreeMap<i32, i64>>, ApiError> {
    let mut sizes: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    if !Right::on_cluster(AclOperation::Describe).is_held(client)? {
        return Ok(sizes);
    }
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, BTreeSet<i32>>> = BTreeMap::new();
    for topic in topics {
        for one in topic.partitions.values() {
            if let Some(leader) = one.leader {
                let led = by_leader.entry(leader).or_default();
                led.entry(&topic.name).or_default().insert(one.index);
            }
        }
    }
    for (leader, led) in by_leader {
        // A request may name only some thousands of topics.
        let named = led.iter().map(|(name, indexes)| DescribableLogDirTopic {
            topic: (*name).into(),
            partitions: indexes.iter().copied().collect(),
        });
        let topics = (led.len() <= 1_000).then(|| named.collect());
        let request = DescribeLogDirsRequest { topics };
        // The first attempt may find a kept connection closed.
        let reply = client.call(Some(leader), &request);
        let Ok(reply) = reply.or_else(|_| client.call(Some(leader), &request)) else {
            continue;
        };
        for dir in &reply.read()?.results {
            for topic in &dir.topics {
                let Some(indexes) = led.get(&*topic.name) else {
                    continue;
                };
                let own = topic.partitions.iter();
                let own = own.filter(|one| indexes.contains(&one.partition_index));
                let own = own.map(|one| (one.partition_index, one.partition_size));
                sizes.entry(topic.name.to_string()).or_default().extend(own);
            }
        }
    }
    Ok(sizes)
}

/// Fails unless the caller sees these topics. A job acts as its caller, and would skip the others.
pub(crate) fn check_sees<'a>(
    client: &mut Client,
    topics: impl Iterator<Item = &'a str>,
) -> Result<(), ApiError> {
    let topics: BTreeSet<&str> = topics.collect();
    let mut rights = topics
        .into_iter()
        .map(|name| Right::on_topic(AclOperation::Describe, name));
    rights.try_for_each(|right| right.require(client))
}

/// Whether a node is in maintenance. Its state may say something more urgent.
pub(crate) fn is_in_maintenance(client: &mut Client, node: &Node) -> Result<bool, ApiError> {
    if node.brokers.is_empty() {
        return Ok(false);
    }
    let settings = client.describe_configs_anywhere(&ConfigResource::Broker(node.ids.start))?;
    let mut settings = settings.iter();
    Ok(settings.any(|one| one.name == MAINTENANCE && one.value.as_deref() == Some("true")))
}

/// Without a controller, no node knows where the replicas are.
pub(crate) fn no_controller() -> ApiError {
    ApiError::unavailable("no controller answers; start more than half of the voters")
}
