//! Topics.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking;
use streambus_client::blocking::{Client, ConfigResource};
use streambus_client::gathered::Gap;
use streambus_client::router::Topic;
use streambus_operations::acls::protection_of;
use streambus_operations::int64::Int64;
use streambus_operations::partitions::Sizes;
use streambus_operations::preview::Preview;
use streambus_operations::results::{Missing, TopicSummary};
use streambus_operations::settings::{SettingsOwner, set_without_effect, without_effect};
use streambus_operations::topics::TopicEdit;
use streambus_operations::unbuffered::caching_note;
use streambus_operations::{partitions, resize, topics, views};
use streambus_proto::acl::AclOperation;
use streambus_proto::protection::Protection;
use streambus_settings::layers::ConfigSource;
use streambus_settings::views::is_setting as is_view_setting;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::load;
use super::partitions::{extents, sizes};
use super::settings::{SettingEdit, SettingValue, changes};
use crate::jobs::JobName;
use crate::page::{Page, Paging, padded};
use crate::reports::history::TopicFigures;
use crate::rights::{Right, unless_forbidden};
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_topics, create_topic))
        .routes(routes!(get_topic, alter_topic, delete_topic))
}

fn sizes_of(client: &mut Client, topics: &[&Topic]) -> Result<(Sizes, Vec<Gap>), ApiError> {
    let names: Vec<_> = topics.iter().copied().flat_map(partitions::all).collect();
    Ok(sizes(client, &names)?.partial())
}

fn factor(topic: &Topic) -> usize {
    topic.replication_factor().unwrap_or(0)
}

type Loads = BTreeMap<String, TopicFigures>;

/// Only a few names can be protected, so the broker is asked only about those.
fn is_protected(client: &mut Client, session: &Session, topic: &Topic) -> Result<bool, ApiError> {
    Ok(
        Protection::of(&topic.name, &session.api.audit.topic).is_some()
            && protection_of(client, &topic.name)?.is_some(),
    )
}

fn is_of_service(session: &Session, topic: &str) -> bool {
    topic.starts_with("_query.") || Protection::of(topic, &session.api.audit.topic).is_some()
}

fn summary(topic: &Topic, protected: bool, sizes: &Sizes, loads: &Loads) -> TopicSummary {
    let load = loads.get(&*topic.name);
    let mut summary = TopicSummary::of(topic);
    summary.protected = Some(protected);
    summary.size_bytes = partitions::total_size(topic, sizes);
    summary.bytes_in = load.map(|it| it.bytes_in);
    summary.bytes_out = load.map(|it| it.bytes_out);
    summary.records_in = load.map(|it| it.records_in);
    summary.lag = load.and_then(|it| it.lag);
    summary
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TopicQuery {
    /// Only topics whose names contain this, in any case.
    search: Option<String>,
    /// Only the views of this topic.
    view_of: Option<String>,
    /// Whether to list the broker's own topics too.
    internal: Option<bool>,
    /// Whether to list the topics of the registry, the audit log, mirrors and queries. The default
    /// is true.
    services: Option<bool>,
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
pub(super) enum SortOrder {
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
        let all = client.list_topics()?;
        let by_load = matches!(query.sort, Some(TopicSort::Rate | TopicSort::Lag));
        let (loads, lacks) = if by_load || query.load == Some(true) {
            load::of_topics(client, session, &all)?
        } else {
            Default::default()
        };
        // The bits of a number that is not negative sort as the number does.
        let figure = |topic: &Topic, pick: fn(&TopicFigures) -> Option<f64>| {
            let figure = loads.get(&*topic.name).and_then(pick);
            padded(figure.map_or(0, |it| it.abs().to_bits() + 1)) + &topic.name
        };
        let search = query.search.unwrap_or_default().to_lowercase();
        let topics = all.iter().filter(|topic| {
            (query.internal == Some(true) || !topic.is_internal)
                && (query.services != Some(false) || !is_of_service(session, &topic.name))
                && (query.view_of.is_none() || topic.view_of.as_deref() == query.view_of.as_deref())
                && (search.is_empty() || topic.name.to_lowercase().contains(&search))
        });
        let topics: Vec<&Topic> = topics.collect();
        let by_size = query.sort == Some(TopicSort::Size);
        let (mut sizes, mut gaps) = if by_size {
            sizes_of(client, &topics)?
        } else {
            Default::default()
        };
        let key = |topic: &&Topic| match query.sort {
            None | Some(TopicSort::Name) => topic.name.to_string(),
            Some(TopicSort::Partitions) => padded(topic.partitions.len()) + &topic.name,
            Some(TopicSort::Size) => {
                padded(partitions::total_size(topic, &sizes).unwrap_or(0)) + &topic.name
            }
            Some(TopicSort::Rate) => figure(topic, |it| Some(it.bytes_in)),
            Some(TopicSort::Lag) => figure(topic, |it| it.lag),
        };
        let page = paging.in_order(topics, key, query.order == Some(SortOrder::Desc))?;
        if !by_size {
            (sizes, gaps) = sizes_of(client, &page.items)?;
        }
        let mut protected = Vec::new();
        for topic in &page.items {
            protected.extend(is_protected(client, session, topic)?.then_some(topic.id));
        }
        let mut page =
            page.map(|topic| summary(topic, protected.contains(&topic.id), &sizes, &loads));
        page.missing.extend(lacks);
        Ok(page.lacking(&gaps))
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct TopicDetails {
    #[serde(flatten)]
    summary: TopicSummary,
    /// The offsets between the starts and the ends. Compaction and transactions leave gaps in them.
    /// Null for a view.
    records: Option<Int64>,
    /// The settings of the topic itself. Null without the right to describe them.
    settings: Option<BTreeMap<String, String>>,
    /// The replication factor that it gets once the cluster has enough nodes.
    wanted_replication_factor: Option<usize>,
    /// Why records are synced although it sets `write.caching`, such as a node without a crash
    /// buffer. It is left out if there is no such reason, or `settings` is null.
    #[serde(skip_serializing_if = "Option::is_none")]
    write_caching_note: Option<String>,
    /// Why a view serves nothing. It is left out otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    view_note: Option<String>,
    /// Whether the node that answers changes its replication factor.
    resizing: bool,
    /// Why that has failed.
    resize_error: Option<String>,
    /// What its figures lack. It is left out if they are whole.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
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
        let topic = topics::find(client, &name)?;
        let loads = (with.load == Some(true))
            .then(|| load::of_topics(client, session, std::slice::from_ref(&topic)));
        let (loads, lacks) = loads.transpose()?.unwrap_or_default();
        let names = partitions::all(&topic);
        let ((ranges, sizes), gaps) = extents(client, &names)?.partial();
        let counts = names
            .iter()
            .map(|one| ranges.get(one).map(|it| it.end.0 - it.start.0));
        let mut settings = None;
        let mut wanted = None;
        let mut write_caching_note = None;
        if !session.sees_only_status
            && Right::on_topic(AclOperation::DescribeConfigs, &name).is_held(client)?
        {
            let all = client.describe_configs(&ConfigResource::Topic(name.clone()), false);
            let all = unless_forbidden(all)?;
            if !topic.is_view() {
                wanted = client.wanted_replicas(&[&name])?.remove(&name);
                write_caching_note =
                    caching_note(client, &topic, all.as_deref().unwrap_or_default())?;
            }
            settings = all.map(|all| {
                let own = all.into_iter().filter(|one| {
                    one.source == ConfigSource::Topic.code() || is_view_setting(&one.name)
                });
                own.filter_map(|one| Some((one.name, one.value?))).collect()
            });
        }
        Ok(TopicDetails {
            summary: summary(
                &topic,
                is_protected(client, session, &topic)?,
                &sizes,
                &loads,
            ),
            records: counts
                .sum::<Option<i64>>()
                .filter(|_| !topic.is_view())
                .map(Int64),
            settings,
            wanted_replication_factor: wanted,
            write_caching_note,
            view_note: views::closed_note(client, &topic),
            resizing: job.as_ref().is_some_and(|job| job.running),
            resize_error: job.and_then(|job| job.error),
            missing: gaps.iter().map(Missing::of).chain(lacks).collect(),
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
    /// Values by Kafka's names, such as `cleanup.policy`. With `view.of` and a filter, such as
    /// `view.keys`, the topic is a view. Leave out the two counts then.
    settings: Option<BTreeMap<String, SettingValue>>,
}

#[derive(Serialize, ToSchema)]
struct TopicChange {
    dry_run: bool,
    name: String,
    partitions: i32,
    replication_factor: i16,
    /// A sentence for each setting that is stored, and has no effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    without_effect: Vec<String>,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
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
        check_counts(new.partitions, new.replication_factor)?;
        let configs = new.settings.iter().flatten();
        let configs = configs.map(|(name, value)| Ok((name.clone(), value.text()?)));
        let topic = blocking::NewTopic {
            name: new.name.clone(),
            partitions: new.partitions,
            replication_factor: new.replication_factor,
            configs: configs.collect::<Result<_, ApiError>>()?,
            assignments: BTreeMap::new(),
        };
        let created = topics::create(client, &topic, session.dry_run)?;
        let answer = TopicChange {
            dry_run: session.dry_run,
            name: new.name.clone(),
            partitions: created.partitions,
            replication_factor: created.replication_factor,
            without_effect: without_effect(topic.configs.iter().map(|(name, _)| name)),
            preview: None,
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
    if resize::has_factor(client, topic, asked)? {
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
        .state(&JobName::Resize(topic.name.to_string()))
        .running
    {
        return Err(ApiError::conflict(
            "its replication factor is changing; wait until it is no longer `resizing`",
        ));
    }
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
        let topic = topics::find(client, &name)?;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let resized = new_factor(client, session, &topic, patch.replication_factor)?;
        // Also a value that changes nothing needs the right to change it.
        if patch.partitions.is_some() || patch.replication_factor != resized {
            Right::on_topic(AclOperation::Alter, &name).require(client)?;
        }
        let edit = TopicEdit {
            partitions: patch.partitions.filter(|asked| *asked != count),
            replication_factor: resized,
            settings: changes(&patch.settings.unwrap_or_default())?,
        };
        edit.begin(client, &name, session.dry_run)?;
        if let Some(factor) = resized.filter(|_| !session.dry_run) {
            let job = JobName::Resize(name.clone());
            let name = name.clone();
            let jobs = &session.api.jobs;
            jobs.start(session, job, move |client, watcher| {
                resize::change(client, &name, factor, watcher)
            })?;
        }
        let now = i16::try_from(factor(&topic)).unwrap_or(i16::MAX);
        let owner = SettingsOwner::Topic(&name);
        Ok(TopicChange {
            dry_run: session.dry_run,
            preview: session.preview(|| Preview::of_settings(client, owner, &edit.settings)),
            name,
            partitions: patch.partitions.unwrap_or(count),
            replication_factor: patch.replication_factor.unwrap_or(now),
            without_effect: set_without_effect(&edit.settings),
        })
    };
    session.run(work).await
}

/// What was deleted.
#[derive(Serialize, ToSchema)]
pub(super) struct Deleted {
    pub(super) dry_run: bool,
    pub(super) name: String,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) preview: Option<Preview>,
}

/// Delete a topic with its records and its views.
#[utoipa::path(delete, path = "/topics/{topic}", tag = "topics", responses((status = 200, body = Deleted)))]
async fn delete_topic(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let topic = topics::find(client, &name)?;
        Right::on_topic(AclOperation::Delete, &name).require(client)?;
        let preview = session
            .dry_run
            .then(|| Preview::of_topic_deletion(client, &[topic]));
        session.change(|| {
            topics::delete(client, &[&name])?
                .into_iter()
                .try_for_each(|(_, deleted)| deleted)
        })?;
        Ok(Deleted {
            dry_run: session.dry_run,
            preview: preview.transpose()?,
            name,
        })
    };
    session.run(work).await
}
