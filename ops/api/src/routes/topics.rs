//! Topics.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_cli::operations::{change_factor, check_factor};
use streambus_client::blocking::{Client, ConfigResource, OffsetSpec};
use streambus_client::router::Topic;
use streambus_proto::acl::AclOperation;
use streambus_proto::messages::create_partitions_request::CreatePartitionsTopic;
use streambus_proto::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use streambus_proto::messages::{CreatePartitionsRequest, CreateTopicsRequest};
use streambus_settings::layers::ConfigSource;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::settings::{SettingEdit, SettingValue, changes};
use super::{facts, load};
use crate::error::{all_done, check_code};
use crate::int64::Int64;
use crate::jobs::JobName;
use crate::page::{Page, Paging, padded};
use crate::reports::history::TopicFigures;
use crate::rights::{Right, unless_forbidden};
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

/// How long the controller may take for a change.
const TIMEOUT_MS: i32 = 20_000;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_topics, create_topic))
        .routes(routes!(get_topic, alter_topic, delete_topic))
}

#[derive(Serialize, ToSchema)]
struct TopicSummary {
    name: String,
    /// It differs between two topics that had the same name.
    id: String,
    internal: bool,
    partitions: usize,
    /// The fewest replicas of a partition.
    replication_factor: usize,
    /// Partitions with replicas out of sync.
    under_replicated: usize,
    /// Partitions without a leader.
    leaderless: usize,
    /// Of one replica. Null if a leader does not answer, or without Describe on the cluster.
    size_bytes: Option<i64>,
    /// For each second. The rates are null unless `load` is asked for, and for topics beyond
    /// `metrics.topics_max`.
    bytes_in: Option<f64>,
    bytes_out: Option<f64>,
    records_in: Option<f64>,
    /// Of its slowest group, up to ten seconds ago. Null like the rates, and without a group.
    lag: Option<f64>,
}

type Sizes = BTreeMap<String, BTreeMap<i32, i64>>;

fn size(topic: &Topic, sizes: &Sizes) -> Option<i64> {
    let known = sizes.get(&*topic.name)?;
    (known.len() == topic.partitions.len()).then(|| known.values().sum())
}

fn factor(topic: &Topic) -> usize {
    let replicas = topic.partitions.values().map(|one| one.replicas.len());
    replicas.min().unwrap_or(0)
}

type Loads = BTreeMap<String, TopicFigures>;

fn summary(topic: &Topic, sizes: &Sizes, loads: &Loads) -> TopicSummary {
    let load = loads.get(&*topic.name);
    let all = || topic.partitions.values();
    TopicSummary {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        internal: topic.is_internal,
        partitions: topic.partitions.len(),
        replication_factor: factor(topic),
        under_replicated: all()
            .filter(|one| one.in_sync.len() < one.replicas.len())
            .count(),
        leaderless: all().filter(|one| one.leader.is_none()).count(),
        size_bytes: size(topic, sizes),
        bytes_in: load.map(|it| it.bytes_in),
        bytes_out: load.map(|it| it.bytes_out),
        records_in: load.map(|it| it.records_in),
        lag: load.and_then(|it| it.lag),
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TopicQuery {
    /// Only topics whose names contain this, in any case.
    search: Option<String>,
    /// Whether to list the broker's own topics too.
    internal: Option<bool>,
    /// Whether to ask the nodes for rates and lags. Sorting by them does that too.
    load: Option<bool>,
    #[param(inline)]
    sort: Option<TopicSort>,
    #[param(inline)]
    order: Option<SortOrder>,
}

#[derive(Deserialize, ToSchema, PartialEq)]
#[serde(rename_all = "snake_case")]
enum TopicSort {
    Name,
    Partitions,
    Size,
    Rate,
    Lag,
}

#[derive(Deserialize, ToSchema, PartialEq)]
#[serde(rename_all = "snake_case")]
enum SortOrder {
    Asc,
    Desc,
}

/// The topics that the caller may see.
#[utoipa::path(get, path = "/topics", tag = "topics", params(Paging, TopicQuery), responses((status = 200, body = Page<TopicSummary>)))]
async fn list_topics(
    session: Session,
    Params(paging): Params<Paging>,
    Params(query): Params<TopicQuery>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let by_load = matches!(query.sort, Some(TopicSort::Rate | TopicSort::Lag));
        let loads = if by_load || query.load == Some(true) {
            load::of_topics(session)?
        } else {
            Loads::new()
        };
        // The bits of a number that is not negative sort as the number does.
        let figure = |topic: &Topic, pick: fn(&TopicFigures) -> Option<f64>| {
            let figure = loads.get(&*topic.name).and_then(pick);
            padded(figure.map_or(0, |it| it.abs().to_bits() + 1)) + &topic.name
        };
        let (all, search) = (
            client.list_topics()?,
            query.search.unwrap_or_default().to_lowercase(),
        );
        let topics = all.iter().filter(|topic| {
            (query.internal == Some(true) || !topic.is_internal)
                && (search.is_empty() || topic.name.to_lowercase().contains(&search))
        });
        let topics: Vec<&Topic> = topics.collect();
        let by_size = query.sort == Some(TopicSort::Size);
        let mut sizes = if by_size {
            facts::sizes(client, &topics)?
        } else {
            Sizes::new()
        };
        let key = |topic: &&Topic| match query.sort {
            None | Some(TopicSort::Name) => topic.name.to_string(),
            Some(TopicSort::Partitions) => padded(topic.partitions.len()) + &topic.name,
            Some(TopicSort::Size) => padded(size(topic, &sizes).unwrap_or(0)) + &topic.name,
            Some(TopicSort::Rate) => figure(topic, |it| Some(it.bytes_in)),
            Some(TopicSort::Lag) => figure(topic, |it| it.lag),
        };
        let page = paging.in_order(topics, key, query.order == Some(SortOrder::Desc))?;
        if !by_size {
            sizes = facts::sizes(client, &page.items)?;
        }
        Ok(page.map(|topic| summary(topic, &sizes, &loads)))
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct TopicDetails {
    #[serde(flatten)]
    summary: TopicSummary,
    /// The offsets between the starts and the ends. Compaction and transactions leave gaps in them.
    records: Option<Int64>,
    /// The settings of the topic itself. Null without the right to describe them.
    settings: Option<BTreeMap<String, String>>,
    /// The replication factor that it gets once the cluster has enough nodes.
    wanted_replication_factor: Option<usize>,
    /// Whether the node that answers changes its replication factor.
    resizing: bool,
    /// Why that has failed.
    resize_error: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct WithLoad {
    /// Whether to ask the nodes for its rates and lag.
    load: Option<bool>,
}

/// A topic.
#[utoipa::path(get, path = "/topics/{topic}", tag = "topics", params(WithLoad), responses((status = 200, body = TopicDetails)))]
async fn get_topic(
    session: Session,
    Names(name): Names<String>,
    Params(with): Params<WithLoad>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        // Only topics of the default tenant have such jobs.
        let is_default = session.caller.principal.tenant().is_none();
        let job = is_default.then(|| session.api.jobs.state(&JobName::Resize(name.clone())));
        let topic = facts::topic(client, &name)?;
        let loads = (with.load == Some(true)).then(|| load::of_topics(session));
        let loads = loads.transpose()?.unwrap_or_default();
        let partitions = facts::partitions(&topic);
        let [starts, ends] = [OffsetSpec::Earliest, OffsetSpec::Latest]
            .map(|spec| facts::offsets(client, &partitions, spec));
        let counts = partitions
            .iter()
            .map(|one| Some(ends.get(one)?.0 - starts.get(one)?.0));
        let (mut settings, mut wanted) = (None, None);
        if Right::on_topic(AclOperation::DescribeConfigs, &name).is_held(client)? {
            wanted = client.wanted_replicas(&[&name])?.remove(&name);
            let all = client.describe_configs(&ConfigResource::Topic(name), false);
            settings = unless_forbidden(all)?.map(|all| {
                let own = all
                    .into_iter()
                    .filter(|one| one.source == ConfigSource::Topic.code());
                own.filter_map(|one| Some((one.name, one.value?))).collect()
            });
        }
        Ok(TopicDetails {
            summary: summary(&topic, &facts::sizes(client, &[&topic])?, &loads),
            records: counts.sum::<Option<i64>>().map(Int64),
            settings,
            wanted_replication_factor: wanted,
            resizing: job.as_ref().is_some_and(|job| job.running),
            resize_error: job.and_then(|job| job.error),
        })
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    #[schema(max_length = 249, pattern = "^[a-zA-Z0-9._-]+$")]
    name: String,
    /// The default is `topics.num_partitions`.
    #[schema(minimum = 1)]
    partitions: Option<i32>,
    /// The default is 3, or one replica on each node of a smaller cluster.
    #[schema(minimum = 1)]
    replication_factor: Option<i16>,
    /// Values by Kafka's names, such as `cleanup.policy`.
    settings: Option<BTreeMap<String, SettingValue>>,
}

#[derive(Serialize, ToSchema)]
struct TopicChange {
    dry_run: bool,
    name: String,
    partitions: i32,
    replication_factor: i16,
}

fn check_counts(partitions: Option<i32>, factor: Option<i16>) -> Result<(), ApiError> {
    let counts = [
        ("partitions", partitions),
        ("replication_factor", factor.map(i32::from)),
    ];
    match counts
        .into_iter()
        .find(|(_, count)| count.is_some_and(|count| count < 1))
    {
        Some((name, _)) => Err(ApiError::bad_request(format!(
            "{name} must be at least 1, or left out"
        ))),
        None => Ok(()),
    }
}

/// Create a topic.
#[utoipa::path(post, path = "/topics", tag = "topics", request_body = NewTopic, responses(
    (status = 200, description = "A dry run.", body = TopicChange),
    (status = 201, description = "The topic exists.", body = TopicChange),
))]
async fn create_topic(session: Session, Body(new): Body<NewTopic>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        facts::check_topic_name(&new.name)?;
        check_counts(new.partitions, new.replication_factor)?;
        let configs = new.settings.iter().flatten().map(|(name, value)| {
            let (name, value) = (name.as_str().into(), Some(value.text()?.into()));
            Ok(CreatableTopicConfig { name, value })
        });
        let topic = CreatableTopic {
            name: new.name.as_str().into(),
            num_partitions: new.partitions.unwrap_or(-1),
            replication_factor: new.replication_factor.unwrap_or(-1),
            configs: configs.collect::<Result<Vec<_>, ApiError>>()?.into(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic].into(),
            timeout_ms: TIMEOUT_MS,
            validate_only: session.dry_run,
        };
        // It also replaces a kept connection that was closed.
        Right::on_topic(AclOperation::Create, &new.name).require(client)?;
        let reply = client.call(None, &request)?;
        let created = reply.read()?.topics.iter().next().unwrap_or_default();
        check_code(
            &new.name,
            created.error_code,
            created.error_message.as_deref(),
        )?;
        let answer = TopicChange {
            dry_run: session.dry_run,
            name: new.name.clone(),
            partitions: created.num_partitions,
            replication_factor: created.replication_factor,
        };
        Ok((session.unless_dry(StatusCode::CREATED), answer))
    };
    session.run_with_status(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TopicPatch {
    /// The new number, which may not be smaller. Keys then go to other partitions.
    #[schema(minimum = 1)]
    partitions: Option<i32>,
    /// Replicas are added or removed after the answer; `resizing` of the topic shows that.
    #[schema(minimum = 1)]
    replication_factor: Option<i16>,
    /// The new values. Null returns a setting to its default.
    settings: Option<BTreeMap<String, SettingEdit>>,
}

fn add_partitions(
    client: &mut Client,
    name: &str,
    count: i32,
    validate_only: bool,
) -> Result<(), ApiError> {
    let topic = CreatePartitionsTopic {
        name: name.into(),
        count,
        assignments: None,
    };
    let request = CreatePartitionsRequest {
        topics: vec![topic].into(),
        timeout_ms: TIMEOUT_MS,
        validate_only,
    };
    let reply = client.call(None, &request)?;
    let result = reply.read()?.results.iter().next().unwrap_or_default();
    check_code(name, result.error_code, result.error_message.as_deref())
}

/// The replication factor, if it is a change.
fn new_factor(
    client: &mut Client,
    session: &Session,
    topic: &Topic,
    asked: Option<i16>,
) -> Result<Option<i16>, ApiError> {
    let Some(asked) = asked else {
        return Ok(None);
    };
    let (name, count) = (&*topic.name, usize::from(asked.unsigned_abs()));
    let is_so = match client.wanted_replicas(&[name])?.remove(name) {
        Some(wanted) => wanted == count,
        None => topic
            .partitions
            .values()
            .all(|one| one.replicas.len() == count),
    };
    if is_so {
        return Ok(None);
    }
    if session.caller.principal.tenant().is_some() {
        let message = "only the cluster's operator moves replicas; ask for that";
        return Err(ApiError::forbidden(message));
    }
    Right::ADMIN.require(client)?;
    if session
        .api
        .jobs
        .state(&JobName::Resize(name.to_owned()))
        .running
    {
        return Err(ApiError::conflict(
            "its replication factor is changing; wait until `resizing` is false",
        ));
    }
    check_factor(client, name, asked).map_err(|error| {
        let mut error = ApiError::from(error);
        error.message = error
            .message
            .replace("--replication-factor", "replication_factor");
        error
    })?;
    Ok(Some(asked))
}

/// Change a topic. Values that it already has are no error. All parts are checked first.
#[utoipa::path(patch, path = "/topics/{topic}", tag = "topics", request_body = TopicPatch, responses((status = 200, body = TopicChange)))]
async fn alter_topic(
    session: Session,
    Names(name): Names<String>,
    Body(patch): Body<TopicPatch>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        check_counts(patch.partitions, patch.replication_factor)?;
        let topic = facts::topic(client, &name)?;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let resized = new_factor(client, session, &topic, patch.replication_factor)?;
        // Also a value that changes nothing needs the right to change it.
        if patch.partitions.is_some() || patch.replication_factor != resized {
            Right::on_topic(AclOperation::Alter, &name).require(client)?;
        }
        let changes = changes(&patch.settings.unwrap_or_default())?;
        for validate_only in [true]
            .into_iter()
            .chain((!session.dry_run).then_some(false))
        {
            if !changes.is_empty() {
                client.alter_configs(
                    &ConfigResource::Topic(name.clone()),
                    &changes,
                    validate_only,
                )?;
            }
            if let Some(partitions) = patch.partitions.filter(|asked| *asked != count) {
                add_partitions(client, &name, partitions, validate_only)?;
            }
        }
        if let Some(factor) = resized.filter(|_| !session.dry_run) {
            let (job, name) = (JobName::Resize(name.clone()), name.clone());
            let jobs = &session.api.jobs;
            jobs.start(session, job, move |client, watcher| {
                change_factor(client, &name, factor, watcher)
            })?;
        }
        let now = i16::try_from(factor(&topic)).unwrap_or(i16::MAX);
        Ok(TopicChange {
            dry_run: session.dry_run,
            name,
            partitions: patch.partitions.unwrap_or(count),
            replication_factor: patch.replication_factor.unwrap_or(now),
        })
    };
    session.run(work).await
}

/// What was deleted.
#[derive(Serialize, ToSchema)]
pub(super) struct Deleted {
    pub(super) dry_run: bool,
    pub(super) name: String,
}

/// Delete a topic with its records.
#[utoipa::path(delete, path = "/topics/{topic}", tag = "topics", responses((status = 200, body = Deleted)))]
async fn delete_topic(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        facts::topic(client, &name)?;
        Right::on_topic(AclOperation::Delete, &name).require(client)?;
        session.change(|| all_done(client.delete_topics(&[&name])?))?;
        Ok(Deleted {
            dry_run: session.dry_run,
            name,
        })
    };
    session.run(work).await
}
