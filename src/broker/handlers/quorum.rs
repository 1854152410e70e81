//! `DescribeQuorum`, `AddRaftVoter`, `RemoveRaftVoter`: which node decides about metadata, and
//! which nodes vote.

use streambus_broker_control::QuorumState;
use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::Routing;
use streambus_metadata::{Command, Member, MetadataIndex, NodeId, Refusal, topic_name};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use streambus_proto::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumRequest, Message,
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use streambus_proto::wire::{ArrayBuilder, EncodeError};

use super::admin::shown;
use super::cluster::node_of;
use super::topics::code_and_message;

/// The controller of a single node never changes, so its first term is its only one.
const ONLY_TERM: u64 = 1;

/// `DescribeQuorum`.
pub(crate) async fn describe_quorum(
    call: &Call<impl Host>,
    request: &DescribeQuorumRequest<'_>,
) -> Result<DescribeQuorumResponse<'static>, CloseReason> {
    // As in Kafka, the request must name the single partition of the metadata log and nothing else.
    if !is_metadata_log(request) {
        return Ok(unknown(request, call.version).await?);
    }
    let partition = call.cluster(|cluster| describe(call, cluster));
    let voters: Vec<i32> = partition
        .current_voters
        .iter()
        .map(|voter| voter.replica_id)
        .collect();
    let brokers = call.routing(|routing| [routing.brokers(), routing.fenced_brokers()].concat());
    let nodes = brokers
        .into_iter()
        .filter(|broker| voters.contains(&broker.id.0))
        .map(|broker| Node {
            node_id: broker.id.0,
            listeners: vec![Listener {
                // Java's admin client fails on a listener name in lower case.
                name: call.conn.view.listener().to_ascii_uppercase().into(),
                host: broker.host.into(),
                port: broker.port,
            }]
            .into(),
        });
    Ok(DescribeQuorumResponse {
        topics: vec![TopicData {
            topic_name: topic_name::METADATA_LOG.into(),
            partitions: vec![partition].into(),
        }]
        .into(),
        nodes: nodes.collect(),
        ..DescribeQuorumResponse::default()
    })
}

/// `AddRaftVoter` (KIP-853). The node has joined before, so its directory and address are known.
pub(crate) async fn add_raft_voter(
    call: &Call<impl Host>,
    request: &AddRaftVoterRequest<'_>,
) -> Result<AddRaftVoterResponse<'static>, CloseReason> {
    let set = set_vote(call, request.cluster_id.as_deref(), request.voter_id, true);
    let (error_code, error_message) = code_and_message(set.await);
    Ok(AddRaftVoterResponse {
        error_code,
        error_message: error_message.map(Into::into),
        ..AddRaftVoterResponse::default()
    })
}

/// `RemoveRaftVoter` (KIP-853). The node stays an observer.
pub(crate) async fn remove_raft_voter(
    call: &Call<impl Host>,
    request: &RemoveRaftVoterRequest<'_>,
) -> Result<RemoveRaftVoterResponse<'static>, CloseReason> {
    let set = set_vote(call, request.cluster_id.as_deref(), request.voter_id, false);
    let (error_code, error_message) = code_and_message(set.await);
    Ok(RemoveRaftVoterResponse {
        error_code,
        error_message: error_message.map(Into::into),
        ..RemoveRaftVoterResponse::default()
    })
}

async fn set_vote(
    call: &Call<impl Host>,
    cluster_id: Option<&str>,
    broker: i32,
    votes: bool,
) -> Result<(), Refusal> {
    let own = call.cluster(|cluster| cluster.cluster_id().to_owned());
    if let Some(other) = cluster_id.filter(|id| *id != own) {
        let message = format!(
            "the request is for cluster {}, and this is {own}",
            shown(other)
        );
        return Err(Refusal::new(ErrorCode::InconsistentClusterId, message));
    }
    let node = node_of(call, BrokerId(broker))?;
    call.submit(Command::SetVote { node, votes })
        .await
        .map(drop)
}

/// The metadata log. A node has the id of its first broker, and -1 means unknown.
fn describe(call: &Call<impl Host>, cluster: ClusterFacts<'_>) -> PartitionData<'static> {
    let nodes =
        |members: &[Member]| -> Vec<NodeId> { members.iter().map(|one| one.node).collect() };
    let mut voters = nodes(cluster.voters());
    let mut state = call.quorum();
    if voters.is_empty() {
        voters.push(cluster.node());
        let alone = QuorumState {
            controller: cluster.node(),
            term: ONLY_TERM,
            log_ends: vec![(cluster.node(), cluster.index())],
        };
        state = Some(alone.into());
    }
    let id = |node| cluster.routing().broker_of(node, 0).0;
    let offset = |index: MetadataIndex| i64::try_from(index.0).unwrap_or(i64::MAX);
    let end_of = |node: NodeId| {
        let mut ends = state.iter().flat_map(|state| &state.log_ends);
        ends.find(|(member, _)| *member == node)
            .map(|(_, end)| *end)
    };
    let controllers_end = state.as_ref().and_then(|state| end_of(state.controller));
    let replica = |node: NodeId| {
        let end = end_of(node);
        // The controller keeps no times. It has heard from a node that serves within one session.
        let heard_ms = if cluster.serves(node) {
            call.now_ms()
        } else {
            -1
        };
        let is_caught_up = end.is_some() && end >= controllers_end;
        ReplicaState {
            replica_id: id(node),
            log_end_offset: end.map_or(-1, offset),
            last_fetch_timestamp: heard_ms,
            last_caught_up_timestamp: if is_caught_up { heard_ms } else { -1 },
            ..ReplicaState::default()
        }
    };
    PartitionData {
        leader_id: state.as_ref().map_or(-1, |state| id(state.controller)),
        leader_epoch: state
            .as_ref()
            .and_then(|state| i32::try_from(state.term).ok())
            .unwrap_or(-1),
        high_watermark: offset(cluster.index()),
        current_voters: voters.into_iter().map(replica).collect(),
        observers: nodes(cluster.observers())
            .into_iter()
            .map(replica)
            .collect(),
        ..PartitionData::default()
    }
}

fn is_metadata_log(request: &DescribeQuorumRequest<'_>) -> bool {
    let mut topics = request.topics.iter();
    let (Some(topic), None) = (topics.next(), topics.next()) else {
        return false;
    };
    let mut partitions = topic.partitions.iter();
    let only = (partitions.next(), partitions.next());
    topic.topic_name == topic_name::METADATA_LOG
        && matches!(only, (Some(partition), None) if partition.partition_index == 0)
}

async fn unknown(
    request: &DescribeQuorumRequest<'_>,
    version: i16,
) -> Result<DescribeQuorumResponse<'static>, EncodeError> {
    let flexible_from = DescribeQuorumResponse::FLEXIBLE_FROM;
    let mut steps = Steps::default();
    let mut topics = ArrayBuilder::new(version, flexible_from);
    for topic in &request.topics {
        steps.next().await;
        let partitions = topic.partitions.iter().map(|partition| PartitionData {
            partition_index: partition.partition_index,
            error_code: ErrorCode::UnknownTopicOrPartition.into(),
            error_message: Some("This server does not host this topic-partition.".into()),
            ..PartitionData::default()
        });
        let refused = TopicData {
            partitions: steps.array((version, flexible_from), partitions).await?,
            topic_name: topic.topic_name.into_owned().into(),
        };
        topics.push_with(refused.partitions.len(), refused)?;
    }
    Ok(DescribeQuorumResponse {
        topics: topics.finish(),
        ..DescribeQuorumResponse::default()
    })
}

#[cfg(test)]
mod tests {
    use streambus_proto::messages::describe_quorum_request as asked;

    use super::*;
    use streambus_broker_kafka::testing::{NOW_MS, TestHost, answered};

    fn answer(topics: &[(&'static str, &[i32])]) -> (DescribeQuorumResponse<'static>, i64) {
        let host = TestHost::new(&[("a", 1), ("b", 1)]);
        let answer = answered(describe_quorum(&host.call(2), &ask(topics)));
        let end = host.image(|image| image.index().0);
        (answer, i64::try_from(end).expect("small"))
    }

    fn ask(topics: &[(&'static str, &[i32])]) -> DescribeQuorumRequest<'static> {
        let topics = topics.iter().map(|(name, indexes)| asked::TopicData {
            topic_name: (*name).into(),
            partitions: indexes
                .iter()
                .map(|partition_index| asked::PartitionData {
                    partition_index: *partition_index,
                })
                .collect(),
        });
        DescribeQuorumRequest {
            topics: topics.collect(),
        }
    }

    #[test]
    fn the_controller_is_the_only_voter() {
        // Proves leader, voter, end of the log and the controller's address.
        let (answer, end) = answer(&[("__cluster_metadata", &[0])]);
        let topic = answer.topics.iter().next().expect("the metadata log");
        let partition = topic.partitions.iter().next().expect("its partition");
        assert_eq!((partition.error_code, partition.leader_id), (0, 0));
        assert_eq!(partition.observers.len(), 0);
        let voters: Vec<_> = partition.current_voters.iter().collect();
        let [voter] = voters.as_slice() else {
            panic!("{voters:?}");
        };
        assert!(end > 0);
        assert_eq!((partition.high_watermark, voter.log_end_offset), (end, end));
        assert_eq!(
            (voter.replica_id, voter.last_caught_up_timestamp),
            (0, NOW_MS)
        );
        let node = answer.nodes.iter().next().expect("the controller");
        let listener = node.listeners.iter().next().expect("its listener");
        assert_eq!((node.node_id, listener.port), (0, 10_092));
        assert_eq!(&*listener.name, "MAIN");
    }

    #[test]
    fn other_lists_are_refused_whole() {
        // Proves that each requested partition gets an error, and that none of them is answered.
        for (topics, expected) in [
            (&[("a", &[0][..])][..], vec![3]),
            (&[("__cluster_metadata", &[1][..])][..], vec![3]),
            (&[("__cluster_metadata", &[0, 1][..])][..], vec![3, 3]),
            (&[][..], vec![]),
        ] {
            let (answer, _) = answer(topics);
            let codes: Vec<i16> = answer
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>())
                .map(|partition| partition.error_code)
                .collect();
            assert_eq!((codes, answer.nodes.len()), (expected, 0), "{topics:?}");
        }
    }
}
