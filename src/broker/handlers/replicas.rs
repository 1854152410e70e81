//! APIs about replicas: `ElectLeaders`, `AlterPartitionReassignments`,
//! `ListPartitionReassignments`, `AlterReplicaLogDirs`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::topics::partition;
use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::listener::ClusterView;
use streambus_broker_kafka::request_memory::Steps;
use streambus_metadata::commands::MoveToDisk;
use streambus_metadata::tables::views::is_a_view;
use streambus_metadata::{
    Change, Command, Election, PartitionPlace, Reassignment, Refusal, Replica, Topic,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::alter_partition_reassignments_request::ReassignablePartition;
use streambus_proto::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use streambus_proto::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use streambus_proto::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use streambus_proto::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use streambus_proto::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, Message,
};
use streambus_proto::wire::{Array, ArrayBuilder};
use streambus_shards::sleep;

use super::admin::{self, RepeatedNodes, shown};
use super::together::together;
use super::topics::code_and_message;

/// Kafka's numbers for electing the preferred replica or any live one. Version 0 has only the
/// first.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The most commands of one request that wait for the controller at the same time.
const AT_ONCE: usize = 100;
/// An unclean election waits for the poll of the replicas, which the controller ends after 3 s.
const POLL_LOOK_EVERY: Duration = Duration::from_millis(20);
const POLL_LOOKS_MAX: usize = 500;

/// `ElectLeaders`.
pub(crate) async fn elect_leaders<'a>(
    call: &Call<impl Host>,
    request: &ElectLeadersRequest<'a>,
) -> Result<ElectLeadersResponse<'a>, CloseReason> {
    if let Err(code) = call.catch_up().await {
        return call.refuse(request, code, admin::NO_CONTROLLER).await;
    }
    let election = match request.election_type {
        _ if call.version == 0 => Some(Election::Preferred),
        PREFERRED => Some(Election::Preferred),
        UNCLEAN => Some(Election::Unclean),
        _ => None,
    };
    let mut steps = Steps::default();
    let encoding = (call.version, ElectLeadersResponse::FLEXIBLE_FROM);
    let mut results = ArrayBuilder::new(encoding.0, encoding.1);
    let mut add = |topic: String, partition_result: Array<'a, PartitionResult<'a>>| {
        let topic = topic.into();
        let nested = partition_result.len();
        results.push_with(
            nested,
            ReplicaElectionResult {
                topic,
                partition_result,
            },
        )
    };
    match (&request.topic_partitions, election) {
        (Some(topics), _) => {
            for topic in topics {
                steps.next().await;
                let name = topic.topic.into_owned();
                let elected = together(AT_ONCE, topic.partitions.iter(), async |index| {
                    let outcome = if let Some(election) = election {
                        elect(call, &name, index, election).await
                    } else {
                        let message = format!("Unknown election type {}", request.election_type);
                        Err(Refusal::new(ErrorCode::InvalidRequest, message))
                    };
                    election_result(index, outcome)
                });
                let elected = steps.array(encoding, elected.await).await?;
                add(name, elected)?;
            }
        }
        // No list means all partitions. Kafka then returns only those that need an election.
        (None, Some(election)) => {
            for found in call.topics() {
                let indexes = call.cluster(|cluster| in_need(cluster, &found, election));
                steps.take(1 + found.partitions.len()).await;
                let topic = found.name.to_string();
                let elected = together(AT_ONCE, indexes, async |index| {
                    election_result(index, elect(call, &topic, index, election).await)
                });
                let elected = steps.array(encoding, elected.await).await?;
                add(topic, elected)?;
            }
        }
        (None, None) => {}
    }
    let asked = request.topic_partitions.as_ref();
    let code = if election.is_some() || asked.is_some_and(Array::is_empty) {
        ErrorCode::None
    } else {
        ErrorCode::InvalidRequest
    };
    Ok(ElectLeadersResponse {
        error_code: code.into(),
        replica_election_results: results.finish(),
        ..ElectLeadersResponse::default()
    })
}

fn election_result(
    partition_id: i32,
    outcome: Result<Option<String>, Refusal>,
) -> PartitionResult<'static> {
    let account = outcome.as_ref().ok().cloned().flatten();
    let (error_code, error_message) = code_and_message(outcome.map(drop));
    let error_message = error_message.or(account);
    PartitionResult {
        partition_id,
        error_code,
        error_message: error_message.map(Into::into),
    }
}

/// The partitions of a topic that such an election could help.
fn in_need(cluster: ClusterFacts<'_>, topic: &Topic, election: Election) -> Vec<i32> {
    let needs = |place: &PartitionPlace| match election {
        Election::Preferred => {
            place.replicas.first().map(|replica| replica.node) != Some(place.leader)
        }
        Election::Unclean => !cluster.is_led(place),
    };
    let places = (0_i32..).zip(&topic.partitions);
    let found = places.filter(|(_, place)| needs(place));
    found.map(|(index, _)| index).collect()
}

/// Returns what an unclean election has given up.
async fn elect(
    call: &Call<impl Host>,
    topic: &str,
    index: i32,
    election: Election,
) -> Result<Option<String>, Refusal> {
    let found = call.resolve(Operation::Alter, topic).map_err(|code| {
        if call.is_view(topic) {
            return is_a_view(topic);
        }
        let message = format!("No such topic as {}", shown(topic));
        Refusal::new(code, message)
    })?;
    partition(&found, index).map_err(|code| {
        let message = format!("No such partition as {}-{index}", shown(topic));
        Refusal::new(code, message)
    })?;
    let command = Command::ElectLeader {
        id: found.id,
        index,
        election,
    };
    if election == Election::Unclean {
        tracing::warn!(
            topic,
            index,
            "a client asks for an unclean election; committed records may be lost"
        );
    }
    let decided = call.submit(command).await?;
    let is_elected = |change: &Change| matches!(change, Change::PartitionChanged { .. });
    if decided.changes.iter().any(is_elected) {
        return Ok(None);
    }
    for _ in 0..POLL_LOOKS_MAX {
        match call.cluster(|it| {
            (
                it.has_leader(&found, index),
                it.election_account(&found, index),
            )
        }) {
            (true, account) => return Ok(account.filter(|text| !text.is_empty())),
            (false, Some(_)) => break,
            (false, None) => sleep(POLL_LOOK_EVERY).await,
        }
    }
    let message = "no replica has said in time what it has; try again";
    Err(Refusal::new(
        ErrorCode::EligibleLeadersNotAvailable,
        message,
    ))
}

/// `ListPartitionReassignments`.
pub(crate) async fn list_partition_reassignments(
    call: &Call<impl Host>,
    request: &ListPartitionReassignmentsRequest<'_>,
) -> Result<ListPartitionReassignmentsResponse<'static>, CloseReason> {
    let mut steps = Steps::default();
    let mut asked: Option<BTreeMap<String, BTreeSet<i32>>> = None;
    if let Some(topics) = &request.topics {
        let asked = asked.insert(BTreeMap::new());
        for topic in topics {
            steps.next().await;
            let indexes: &mut BTreeSet<i32> = asked.entry(topic.name.into_owned()).or_default();
            for index in &topic.partition_indexes {
                steps.next().await;
                indexes.insert(index);
            }
        }
    }
    let is_asked = |topic: &str, index| {
        let asked = asked.as_ref();
        asked.is_none_or(|asked| asked.get(topic).is_some_and(|asked| asked.contains(&index)))
    };
    let reassignments = call.reassignments(is_asked);
    steps.free(asked.unwrap_or_default()).await;
    let mut topics: BTreeMap<String, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for (topic, partition_index, reassignment) in reassignments {
        steps.next().await;
        let Some(place) = topic.partition(partition_index) else {
            continue;
        };
        let ongoing = call.cluster(|cluster| {
            let moves = cluster.core_moves(&topic, partition_index);
            ongoing(&cluster.routing(), place, reassignment.as_ref(), &moves)
        });
        let of_topic = topics.entry(topic.name.to_string()).or_default();
        of_topic.push(OngoingPartitionReassignment {
            partition_index,
            ..ongoing
        });
    }
    let encoding = (
        call.version,
        ListPartitionReassignmentsResponse::FLEXIBLE_FROM,
    );
    let mut listed = ArrayBuilder::new(encoding.0, encoding.1);
    for (name, partitions) in topics {
        let partitions = steps.array(encoding, partitions).await?;
        let name = name.into();
        listed.push_with(
            partitions.len(),
            OngoingTopicReassignment { name, partitions },
        )?;
    }
    Ok(ListPartitionReassignmentsResponse {
        error_message: None,
        topics: listed.finish(),
        ..ListPartitionReassignmentsResponse::default()
    })
}

/// A partition that moves. A replica that `moves` to another core adds a broker and removes one.
fn ongoing(
    routing: &ClusterView<'_>,
    place: &PartitionPlace,
    reassignment: Option<&Reassignment>,
    moves: &[Replica],
) -> OngoingPartitionReassignment<'static> {
    let mut replicas = Vec::new();
    let mut adding = Vec::new();
    let mut removing = Vec::new();
    for &Replica { node, lane } in &place.replicas {
        let to = moves
            .iter()
            .find(|to| to.node == node)
            .map_or(lane, |to| to.lane);
        let [now, then] = [lane, to].map(|lane| routing.broker_of(node, lane).0);
        let is_new = reassignment.is_some_and(|moving| moving.adding().any(|new| new == node));
        let stays = reassignment.is_none_or(|moving| moving.target.contains(&node));
        replicas.extend(stays.then_some(then));
        adding.extend((is_new || now != then).then_some(then));
        removing.extend((!stays || now != then).then_some(now));
    }
    replicas.extend(&removing);
    OngoingPartitionReassignment {
        partition_index: 0,
        replicas: replicas.into(),
        adding_replicas: adding.into(),
        removing_replicas: removing.into(),
    }
}

/// `AlterPartitionReassignments`: begins or cancels reassignments. The response does not wait for
/// their ends.
pub(crate) async fn alter_partition_reassignments<'a>(
    call: &Call<impl Host>,
    request: &AlterPartitionReassignmentsRequest<'a>,
) -> Result<AlterPartitionReassignmentsResponse<'a>, CloseReason> {
    if let Err(code) = call.catch_up().await {
        return call.refuse(request, code, admin::NO_CONTROLLER).await;
    }
    let may_resize = request.allow_replication_factor_change;
    let repeated = RepeatedNodes::default();
    let mut steps = Steps::default();
    let encoding = (
        call.version,
        AlterPartitionReassignmentsResponse::FLEXIBLE_FROM,
    );
    let mut responses = ArrayBuilder::new(encoding.0, encoding.1);
    for topic in &request.topics {
        steps.next().await;
        let name = topic.name.into_owned();
        let partitions = together(AT_ONCE, &topic.partitions, async |partition| {
            let outcome = reassign(call, &name, &partition, may_resize, &repeated).await;
            let (error_code, error_message) = code_and_message(outcome);
            ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code,
                // Kafka sends no message for a partition that is not being moved.
                error_message: error_message
                    .filter(|message| !message.is_empty())
                    .map(Into::into),
            }
        });
        let partitions = steps.array(encoding, partitions.await).await?;
        let name = name.into();
        responses.push_with(
            partitions.len(),
            ReassignableTopicResponse { name, partitions },
        )?;
    }
    repeated.warn();
    Ok(AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_resize,
        error_message: None,
        responses: responses.finish(),
        ..AlterPartitionReassignmentsResponse::default()
    })
}

async fn reassign(
    call: &Call<impl Host>,
    topic: &str,
    asked: &ReassignablePartition<'_>,
    may_resize: bool,
    repeated: &RepeatedNodes,
) -> Result<(), Refusal> {
    let index = asked.partition_index;
    let found = call.resolve(Operation::Alter, topic).map_err(|code| {
        if call.is_view(topic) {
            return is_a_view(topic);
        }
        let message = format!("Unable to find a topic named {}.", shown(topic));
        Refusal::new(code, message)
    })?;
    if found.partition(index).is_none() {
        let message = format!("Unable to find partition {}:{index}.", shown(topic));
        return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
    }
    let mut destinations = None;
    if let Some(brokers) = &asked.replicas {
        let before = call.cluster(|cluster| cluster.settled_replicas(&found, index));
        if !may_resize && before != brokers.len() {
            let message = format!(
                "The replication factor is changed from {before} to {}",
                brokers.len()
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
        }
        destinations = Some(call.routing(|routing| admin::destinations(routing, brokers))?);
    }
    let command = Command::ReassignPartition {
        id: found.id,
        index,
        destinations,
    };
    repeated.count(topic, &command);
    call.submit(command).await.map(drop)
}

/// `AlterReplicaLogDirs`: begins to move replicas of this node to other disks. The response does
/// not wait for the copies.
pub(crate) async fn alter_replica_log_dirs(
    call: &Call<impl Host>,
    request: &AlterReplicaLogDirsRequest<'_>,
) -> Result<AlterReplicaLogDirsResponse<'static>, CloseReason> {
    let mut steps = Steps::default();
    let encoding = (call.version, AlterReplicaLogDirsResponse::FLEXIBLE_FROM);
    let mut results = ArrayBuilder::new(encoding.0, encoding.1);
    for dir in &request.dirs {
        steps.next().await;
        for topic in &dir.topics {
            steps.next().await;
            let name = topic.name.into_owned();
            let partitions = together(AT_ONCE, &topic.partitions, async |partition_index| {
                let moved = move_to_disk(call, &name, partition_index, &dir.path).await;
                AlterReplicaLogDirPartitionResult {
                    partition_index,
                    error_code: moved.err().unwrap_or(ErrorCode::None).into(),
                }
            });
            let partitions = steps.array(encoding, partitions.await).await?;
            results.push_with(
                partitions.len(),
                AlterReplicaLogDirTopicResult {
                    partitions,
                    topic_name: name.into(),
                },
            )?;
        }
    }
    Ok(AlterReplicaLogDirsResponse {
        results: results.finish(),
        ..AlterReplicaLogDirsResponse::default()
    })
}

async fn move_to_disk(
    call: &Call<impl Host>,
    topic: &str,
    index: i32,
    path: &str,
) -> Result<(), ErrorCode> {
    let directories = call.config().data.directories();
    let known = directories
        .iter()
        .find(|known| Path::new(known) == Path::new(path));
    let path = (*known.ok_or(ErrorCode::LogDirNotFound)?).to_owned();
    let found = call.resolve(Operation::Alter, topic)?;
    let key = partition(&found, index)?;
    if directories.len() == 1 {
        return Ok(());
    }
    let command = call.cluster(|cluster| MoveToDisk {
        key,
        node: cluster.node(),
        path,
    });
    let moved = call.submit(command.into()).await;
    moved.map(drop).map_err(|refusal| refusal.code)
}

#[cfg(test)]
mod tests;
