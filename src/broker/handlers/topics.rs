//! `CreateTopics`, `DeleteTopics`, `CreatePartitions`.

use std::collections::BTreeSet;

use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::views::Resolved;
use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::Routing;
use streambus_metadata::tables::ViewDefinition;
use streambus_metadata::{Change, Command, Delta, Layout, ManualPartition, Refusal, topic_name};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::Message;
use streambus_proto::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use streambus_proto::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use streambus_proto::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use streambus_proto::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use streambus_proto::messages::delete_topics_request::DeleteTopicsRequest;
use streambus_proto::messages::delete_topics_response::{
    DeletableTopicResult, DeleteTopicsResponse,
};
use streambus_proto::wire::ArrayBuilder;
use streambus_settings::layers::{ConfigMap, ConfigSource};
use streambus_settings::{Setting, table};

use super::admin::{
    self, RepeatedNodes, STEPS_OF_A_COMMAND, carry_out, check_settings, duplicates, repeats, shown,
    submit_all,
};
use super::configs::views::own_settings;

/// The most topics per response whose settings are included, about 3 KiB each. Clients can request
/// the others.
const CONFIGS_ANSWERED_MAX: usize = 1_000;

/// `CreateTopics`. Each topic succeeds or fails on its own; the results are in the order of the
/// request.
pub(crate) async fn create_topics(
    call: &Call<impl Host>,
    request: &CreateTopicsRequest<'_>,
) -> Result<CreateTopicsResponse<'static>, CloseReason> {
    let encoding = (call.version, CreateTopicsResponse::FLEXIBLE_FROM);
    let results = create_each(call, request).await;
    Ok(CreateTopicsResponse {
        topics: Steps::default().array(encoding, results).await?,
        ..CreateTopicsResponse::default()
    })
}

/// Creates topics with the rights and quotas of the caller.
pub(super) async fn create_each(
    call: &Call<impl Host>,
    request: &CreateTopicsRequest<'_>,
) -> Vec<CreatableTopicResult<'static>> {
    let twice: BTreeSet<String> =
        duplicates(request.topics.iter().map(|topic| topic.name.into_owned())).await;
    let mut steps = Steps::default();
    let mut results = Vec::with_capacity(request.topics.len());
    let mut commands = Vec::new();
    let mut places = Vec::new();
    let repeated = RepeatedNodes::default();
    let mut has_caught_up = false;
    let mut answered = BTreeSet::new();
    for topic in &request.topics {
        steps.take(1 + topic.configs.len()).await;
        // A name that occurs twice gets one result, as in Kafka.
        if twice.contains(&*topic.name) && !answered.insert(topic.name.clone().into_owned()) {
            continue;
        }
        let command = if twice.contains(&*topic.name) {
            let message = "Duplicate topic name.";
            Err(Refusal::new(ErrorCode::InvalidRequest, message))
        } else if let Err(code) =
            call.authorize(Operation::Create, ResourceName::Topic(&topic.name))
        {
            Err(call.denial(code))
        } else if topic_name::is_reserved(&topic.name) {
            Err(reserved(&topic.name))
        } else {
            let is_too_wide = || unlisted(call, topic.replication_factor).is_some();
            if is_too_wide() && !std::mem::replace(&mut has_caught_up, true) {
                // A node may just have joined. Without a controller, the command fails anyway.
                let _ = call.catch_up().await;
            }
            creation(call, &topic).await
        };
        match command {
            Ok(command) => {
                repeated.count(&topic.name, &command);
                places.push(results.len());
                results.push(named(&topic.name));
                commands.push(command);
            }
            Err(refusal) => results.push(refused_topic(named(&topic.name), refusal)),
        }
    }
    let decisions = if request.validate_only {
        dry_run_all(call, commands).await
    } else {
        repeated.warn();
        submit_all(call, commands).await
    };
    let mut with_configs = 0;
    for (place, decision) in places.into_iter().zip(decisions) {
        steps.take(STEPS_OF_A_COMMAND).await;
        let result = std::mem::take(&mut results[place]);
        results[place] = match decision {
            Ok(delta) => {
                with_configs += 1;
                let with_configs = with_configs <= CONFIGS_ANSWERED_MAX;
                created(call, result, &delta, request.validate_only, with_configs)
            }
            Err(refusal) => refused_topic(result, refusal),
        };
    }
    results
}

/// What the controller would decide.
async fn dry_run_all(
    call: &Call<impl Host>,
    commands: Vec<Command>,
) -> Vec<streambus_metadata::Decision> {
    let mut decisions = Vec::with_capacity(commands.len());
    let mut steps = Steps::default();
    for command in commands {
        steps.take(STEPS_OF_A_COMMAND).await;
        decisions.push(call.dry_run(&command).map(std::sync::Arc::new));
    }
    decisions
}

fn named(name: &str) -> CreatableTopicResult<'static> {
    CreatableTopicResult {
        name: name.to_owned().into(),
        error_message: None,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new().into()),
        ..CreatableTopicResult::default()
    }
}

fn refused_topic(
    result: CreatableTopicResult<'static>,
    refusal: Refusal,
) -> CreatableTopicResult<'static> {
    CreatableTopicResult {
        error_code: refusal.code.into(),
        error_message: Some(refusal.message.into()),
        ..result
    }
}

/// The command that creates a topic. First checks Kafka's rules on which fields exclude each other.
async fn creation(call: &Call<impl Host>, topic: &CreatableTopic<'_>) -> Result<Command, Refusal> {
    check_settings(topic.configs.len())?;
    let layout = if topic.assignments.is_empty() {
        Layout::Auto {
            partitions: topic.num_partitions,
            replication_factor: topic.replication_factor,
        }
    } else {
        let excluded = |what| {
            let message = format!(
                "A manual partition assignment was specified, but {what} was not set to -1."
            );
            Err(Refusal::new(ErrorCode::InvalidRequest, message))
        };
        if topic.replication_factor != -1 {
            return excluded("replication factor");
        }
        if topic.num_partitions != -1 {
            return excluded("numPartitions");
        }
        Layout::Manual(assigned(call, topic).await?)
    };
    let configs = topic.configs.iter();
    let configs = configs.map(|config| {
        (
            config.name.into_owned(),
            config.value.map(std::borrow::Cow::into_owned),
        )
    });
    let command = Command::CreateTopic {
        name: topic.name.clone().into_owned(),
        id: call.draw_topic_id(),
        layout,
        configs: configs.collect(),
    };
    // The controller counts the brokers of the listener with the most. Its refusals come first.
    let refusal =
        unlisted(call, topic.replication_factor).filter(|_| call.dry_run(&command).is_ok());
    refusal.map_or(Ok(command), Err)
}

/// The refusal of a factor above the number of brokers that the client sees.
fn unlisted(call: &Call<impl Host>, factor: i16) -> Option<Refusal> {
    let factor = usize::try_from(factor).ok().filter(|factor| *factor > 1)?;
    let brokers = call.routing(|routing| routing.broker_count());
    (factor > brokers).then(|| Refusal::too_few_brokers(factor, brokers))
}

/// The manual assignments of a new topic, by partition index. The indexes must run from 0 without
/// gaps.
async fn assigned(
    call: &Call<impl Host>,
    topic: &CreatableTopic<'_>,
) -> Result<Vec<ManualPartition>, Refusal> {
    let wrong = |message: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, message);
    let mut assignments: Vec<_> = topic.assignments.iter().collect();
    assignments.sort_by_key(|assignment| assignment.partition_index);
    let mut partitions = Vec::with_capacity(assignments.len());
    let mut steps = Steps::default();
    for (turn, assignment) in assignments.iter().enumerate() {
        steps.take(1 + assignment.broker_ids.len()).await;
        let index = assignment.partition_index;
        let repeated = turn > 0 && assignments[turn - 1].partition_index == index;
        if repeated {
            return Err(wrong(format!(
                "Found multiple manual partition assignments for partition {index}"
            )));
        }
        if usize::try_from(index) != Ok(turn) {
            return Err(wrong(
                "partitions should be a consecutive 0-based integer sequence".into(),
            ));
        }
        let brokers = assignment.broker_ids.iter();
        let place = |cluster: ClusterFacts<'_>| admin::manual_partition(cluster, brokers, turn);
        partitions.push(call.cluster(place)?);
    }
    Ok(partitions)
}

/// The details of a created topic, which version 5 and later return.
fn created(
    call: &Call<impl Host>,
    result: CreatableTopicResult<'static>,
    delta: &Delta,
    validate_only: bool,
    with_configs: bool,
) -> CreatableTopicResult<'static> {
    let view = delta.edits::<ViewDefinition>().next();
    let base = view.and_then(|edit| call.resolve(Operation::Describe, edit.key.0).ok());
    let (id, partitions) = match (delta.changes.first(), view, &base) {
        (Some(Change::TopicCreated { id, partitions, .. }), ..) => (id, partitions),
        (_, Some(edit), Some(base)) => (&edit.key.1, &base.partitions),
        _ => return result,
    };
    let topic_id = if validate_only { TopicId::ZERO } else { *id };
    if !call.may(
        Operation::DescribeConfigs,
        ResourceName::Topic(&result.name),
    ) {
        return CreatableTopicResult {
            topic_id,
            topic_config_error_code: ErrorCode::TopicAuthorizationFailed.into(),
            ..result
        };
    }
    let definition = view.and_then(|edit| edit.record.as_ref());
    let configs = match (delta.changes.first(), definition.zip(base.as_ref())) {
        (Some(Change::TopicCreated { configs, .. }), _) if with_configs => {
            call.cluster(|cluster| {
                let safe_defaults = cluster.new_safe_defaults(delta, *id, configs);
                topic_configs(cluster, configs, &safe_defaults)
            })
        }
        (_, Some((view, base))) if with_configs => view_configs(own_settings(&view.configs, base)),
        _ => Vec::new(),
    };
    let replicas = partitions.first().map_or(0, |place| place.replicas.len());
    CreatableTopicResult {
        topic_id,
        num_partitions: i32::try_from(partitions.len()).unwrap_or(-1),
        replication_factor: i16::try_from(replicas).unwrap_or(-1),
        configs: Some(configs.into()),
        ..result
    }
}

fn topic_configs(
    cluster: ClusterFacts<'_>,
    configs: &ConfigMap,
    safe_defaults: &ConfigMap,
) -> Vec<CreatableTopicConfigs<'static>> {
    let shown = cluster.shown_settings(cluster.node());
    let layers = shown.over(&cluster.file().settings);
    let entry = |setting: &'static Setting| {
        let name = setting.own_name().unwrap_or_default();
        let (value, source) = match safe_defaults.get(name) {
            Some(safe) if !configs.contains_key(name) => (safe.clone(), ConfigSource::Default),
            _ => layers.effective(setting, Some(configs)),
        };
        CreatableTopicConfigs {
            name: name.into(),
            value: Some(value.into()),
            config_source: source.code(),
            ..CreatableTopicConfigs::default()
        }
    };
    table::of_topic(configs).map(entry).collect()
}

fn view_configs(own: ConfigMap) -> Vec<CreatableTopicConfigs<'static>> {
    let entry = |(name, value): (String, String)| CreatableTopicConfigs {
        name: name.into(),
        value: Some(value.into()),
        config_source: ConfigSource::Topic.code(),
        ..CreatableTopicConfigs::default()
    };
    own.into_iter().map(entry).collect()
}

/// The refusal to create a topic whose name belongs to the broker.
fn reserved(name: &str) -> Refusal {
    if topic_name::is_internal(name) {
        let message = format!("the broker creates {name} itself, with its own settings");
        return Refusal::new(ErrorCode::InvalidConfig, message);
    }
    let message = format!("Creation of internal topic {name} is prohibited.");
    Refusal::new(ErrorCode::InvalidRequest, message)
}

/// `DeleteTopics`, by name or, from version 6 on, by id.
pub(crate) async fn delete_topics<'a>(
    call: &Call<impl Host>,
    request: &DeleteTopicsRequest<'a>,
) -> Result<DeleteTopicsResponse<'a>, CloseReason> {
    if let Err(code) = call.catch_up().await {
        return call.refuse(request, code, admin::NO_CONTROLLER).await;
    }
    let version = call.version;
    let mut steps = Steps::default();
    let mut wanted: Vec<(Option<String>, TopicId)> = Vec::new();
    if version >= 6 {
        for topic in &request.topics {
            steps.next().await;
            wanted.push((topic.name.map(std::borrow::Cow::into_owned), topic.topic_id));
        }
    } else {
        for name in &request.topic_names {
            steps.next().await;
            wanted.push((Some(name.into_owned()), TopicId::ZERO));
        }
    }
    let found = identified(call, &wanted).await;
    steps.free(wanted).await;
    let mut responses = ArrayBuilder::new(version, DeleteTopicsResponse::FLEXIBLE_FROM);
    for (DeletionEntry { result, is_view }, outcome) in carry_out(call, found).await {
        steps.next().await;
        responses.push(match outcome {
            Ok(()) => result,
            // The request may have deleted its base, and the view with it.
            Err(refusal) if is_view && refusal.code == ErrorCode::UnknownTopicId => result,
            Err(refusal) => refused_deletion(result, refusal, version),
        })?;
    }
    Ok(DeleteTopicsResponse {
        responses: responses.finish(),
        ..DeleteTopicsResponse::default()
    })
}

fn refused_deletion(
    result: DeletableTopicResult<'static>,
    refusal: Refusal,
    version: i16,
) -> DeletableTopicResult<'static> {
    // Clients before version 3 do not know the error code for disabled deletion.
    let code = match refusal.code {
        ErrorCode::TopicDeletionDisabled if version < 3 => ErrorCode::InvalidRequest,
        code => code,
    };
    DeletableTopicResult {
        error_code: code.into(),
        error_message: Some(refusal.message.into()),
        ..result
    }
}

/// A topic that a request deletes.
struct DeletionEntry {
    result: DeletableTopicResult<'static>,
    is_view: bool,
}

/// The command that deletes each topic. Refuses topics that are named twice, by name, id or both.
async fn identified(
    call: &Call<impl Host>,
    wanted: &[(Option<String>, TopicId)],
) -> Vec<(DeletionEntry, Result<Option<Command>, Refusal>)> {
    let names_twice = duplicates(wanted.iter().filter_map(|(name, _)| name.as_deref())).await;
    let ids = || {
        wanted
            .iter()
            .map(|(_, id)| *id)
            .filter(|id| *id != TopicId::ZERO)
    };
    let (by_id, ids_twice) = repeats(ids()).await;
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let resolve = |name: Option<&str>, id: TopicId| match name {
        Some(_) if id != TopicId::ZERO => {
            invalid("You may not specify both topic name and topic id.")
        }
        None if id == TopicId::ZERO => invalid("Neither topic name nor id were specified."),
        Some(name) if names_twice.contains(name) => invalid("Duplicate topic name."),
        None if ids_twice.contains(&id) => invalid("Duplicate topic id."),
        Some(name) => match call.resolve_to_delete(name.into()) {
            Ok(topic) if by_id.contains(&topic.id()) => {
                invalid("The provided topic name maps to an ID that was already supplied.")
            }
            Ok(topic) => Ok(topic),
            Err(code @ ErrorCode::TopicAuthorizationFailed) => Err(call.denial(code)),
            Err(code) => {
                let message = format!("The topic '{}' does not exist.", shown(name));
                Err(Refusal::new(code, message))
            }
        },
        None => call
            .resolve_to_delete(id.into())
            .map_err(|code| match code {
                ErrorCode::TopicAuthorizationFailed => call.denial(code),
                _ => Refusal::new(code, "This server does not host this topic ID."),
            }),
    };
    let one = |name: &Option<String>, id: TopicId| {
        let topic = resolve(name.as_deref(), id);
        let found = topic.as_ref().ok();
        let result = DeletableTopicResult {
            name: name
                .clone()
                .or_else(|| found.map(|topic| call.resolved_name(topic).to_owned()))
                .map(Into::into),
            topic_id: if call.version >= 6 {
                found.map_or(id, Resolved::id)
            } else {
                TopicId::ZERO
            },
            error_message: None,
            ..DeletableTopicResult::default()
        };
        let is_view = found.is_some_and(|found| found.view().is_some());
        let command = topic.map(|topic| Some(Command::DeleteTopic { id: topic.id() }));
        (DeletionEntry { result, is_view }, command)
    };
    let mut steps = Steps::default();
    let mut found = Vec::with_capacity(wanted.len());
    for (name, id) in wanted {
        steps.next().await;
        found.push(one(name, *id));
    }
    found
}

/// `CreatePartitions`. Each topic succeeds or fails on its own; the results are in the order of the
/// request.
pub(crate) async fn create_partitions(
    call: &Call<impl Host>,
    request: &CreatePartitionsRequest<'_>,
) -> Result<CreatePartitionsResponse<'static>, CloseReason> {
    let twice: BTreeSet<String> =
        duplicates(request.topics.iter().map(|topic| topic.name.into_owned())).await;
    let repeated = RepeatedNodes::default();
    let growth = async |topic: &CreatePartitionsTopic<'_>| {
        if twice.contains(&*topic.name) {
            return Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "Duplicate topic in request.",
            ));
        }
        let allowed = call.authorize(Operation::Alter, ResourceName::Topic(&topic.name));
        allowed.map_err(|code| call.denial(code))?;
        let command = growth(call, topic).await?;
        if request.validate_only {
            call.dry_run(&command)?;
            return Ok(None);
        }
        repeated.count(&topic.name, &command);
        Ok(Some(command))
    };
    let mut answered = BTreeSet::new();
    let mut steps = Steps::default();
    let mut judged = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        steps.take(STEPS_OF_A_COMMAND).await;
        if twice.contains(&*topic.name) && !answered.insert(topic.name.clone().into_owned()) {
            continue;
        }
        judged.push((topic.name.clone().into_owned(), growth(&topic).await));
    }
    repeated.warn();
    let flexible_from = CreatePartitionsResponse::FLEXIBLE_FROM;
    let mut results = ArrayBuilder::new(call.version, flexible_from);
    for (name, outcome) in carry_out(call, judged).await {
        steps.next().await;
        let (error_code, error_message) = code_and_message(outcome);
        results.push(CreatePartitionsTopicResult {
            name: name.into(),
            error_code,
            error_message: error_message.map(Into::into),
        })?;
    }
    Ok(CreatePartitionsResponse {
        results: results.finish(),
        ..CreatePartitionsResponse::default()
    })
}

/// The error code and message of a result. Success has no message.
pub(super) fn code_and_message(outcome: Result<(), Refusal>) -> (i16, Option<String>) {
    match outcome {
        Ok(()) => (ErrorCode::None.into(), None),
        Err(refusal) => (refusal.code.into(), Some(refusal.message)),
    }
}

async fn growth(
    call: &Call<impl Host>,
    topic: &CreatePartitionsTopic<'_>,
) -> Result<Command, Refusal> {
    let mut manual = None;
    if let Some(assignments) = &topic.assignments {
        let mut steps = Steps::default();
        let mut partitions = Vec::with_capacity(assignments.len());
        for (turn, assignment) in assignments.iter().enumerate() {
            steps.take(1 + assignment.broker_ids.len()).await;
            let brokers = assignment.broker_ids.iter();
            let place = |cluster: ClusterFacts<'_>| admin::manual_partition(cluster, brokers, turn);
            partitions.push(call.cluster(place)?);
        }
        manual = Some(partitions);
    }
    Ok(Command::CreatePartitions {
        topic: topic.name.clone().into_owned(),
        count: topic.count,
        manual,
    })
}

#[cfg(test)]
mod tests;
