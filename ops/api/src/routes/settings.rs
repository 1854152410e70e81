//! Settings of the cluster, of a node and of a topic.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_cli::operations::{broker_name, broker_settings};
use streambus_client::blocking::{
    Client, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource,
};
use streambus_proto::messages::DescribeConfigsRequest;
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::facts;
use crate::backend::ask;
use crate::page::{Page, Paging};
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

/// The sources of values, by Kafka's numbers from 1 on.
const SOURCES: [&str; 5] = ["topic", "node", "cluster", "file", "default"];

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_cluster_settings, alter_cluster_settings))
        .routes(routes!(list_node_settings, alter_node_settings))
        .routes(routes!(list_topic_settings, alter_topic_settings))
}

#[derive(Serialize, ToSchema)]
struct Setting {
    /// Kafka's name.
    name: String,
    /// Null if it has none, or is a secret.
    value: Option<String>,
    /// For a topic, the value that it has without one of its own.
    default: Option<String>,
    /// `topic`, `node`, `cluster`, `file` or `default`.
    source: &'static str,
    /// Whether a change needs a restart.
    read_only: bool,
    sensitive: bool,
    documentation: Option<String>,
}

/// The settings of topics count in milliseconds. Some that they inherit have larger units.
fn in_ms(name: &str, value: &str) -> Option<String> {
    let unit_ms = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(value.to_owned()),
    };
    let ms = value.parse::<i64>().ok()?.saturating_mul(unit_ms);
    Some(ms.max(-1).to_string())
}

/// The values that a topic would have without its own, by their names.
fn topic_defaults(client: &mut Client, name: &str) -> Result<BTreeMap<String, String>, ApiError> {
    const TOPIC: i8 = 2;
    const FROM_TOPIC: i8 = 1;
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: [resource].into_iter().collect(),
        include_synonyms: true,
        include_documentation: false,
    };
    let (reply, mut defaults) = (ask(client, &request)?, BTreeMap::new());
    for result in &reply.read()?.results {
        for entry in &result.configs {
            let inherited = entry.synonyms.iter().find(|one| one.source != FROM_TOPIC);
            let value = match entry.config_source {
                FROM_TOPIC => inherited.and_then(|one| in_ms(&one.name, one.value.as_deref()?)),
                _ => entry.value.as_deref().map(str::to_owned),
            };
            defaults.extend(value.map(|value| (entry.name.to_string(), value)));
        }
    }
    Ok(defaults)
}

fn page(paging: &Paging, entries: Vec<ConfigEntry>) -> Result<Page<Setting>, ApiError> {
    let settings = entries.into_iter().map(|entry| {
        let source = (1..).zip(SOURCES).find(|(code, _)| *code == entry.source);
        Setting {
            name: entry.name,
            value: entry.value,
            default: None,
            source: source.map_or("default", |(_, name)| name),
            read_only: entry.read_only,
            sensitive: entry.is_sensitive,
            documentation: entry.documentation,
        }
    });
    paging.of(settings, |setting| setting.name.clone())
}

/// The value of a setting. Text may have a unit, such as `7d`.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(
    untagged,
    expecting = "expected a string, a number or a boolean as the value of a setting"
)]
pub(super) enum SettingValue {
    Text(String),
    Number(f64),
    Switch(bool),
}

impl SettingValue {
    pub(super) fn text(&self) -> Result<String, ApiError> {
        match self {
            SettingValue::Text(text) => Ok(text.clone()),
            SettingValue::Number(number) if number.abs() < 9_007_199_254_740_992.0 => {
                Ok(number.to_string())
            }
            SettingValue::Number(number) => Err(ApiError::bad_request(format!(
                "{number:e} may have been rounded; send a number above 2^53 as a string"
            ))),
            SettingValue::Switch(is_on) => Ok(is_on.to_string()),
        }
    }
}

/// A value, or null for the default.
#[derive(Deserialize, ToSchema)]
pub(super) struct SettingEdit(Option<SettingValue>);

pub(super) fn changes(
    settings: &BTreeMap<String, SettingEdit>,
) -> Result<Vec<ConfigChange>, ApiError> {
    let changes = settings.iter().map(|(name, value)| {
        let value = value.0.as_ref().map(SettingValue::text).transpose()?;
        Ok(ConfigChange {
            name: name.clone(),
            operation: value.map_or(ConfigOperation::Delete, ConfigOperation::Set),
        })
    });
    changes.collect()
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SettingsPatch {
    /// The new values. Null returns a setting to its default. Others stay as they are.
    settings: BTreeMap<String, SettingEdit>,
}

#[derive(Serialize, ToSchema)]
struct AlteredSettings {
    dry_run: bool,
    /// Kafka's names of the settings.
    names: Vec<String>,
}

fn alter(
    client: &mut Client,
    session: &Session,
    resource: &ConfigResource,
    patch: &SettingsPatch,
) -> Result<AlteredSettings, ApiError> {
    let mut changes = changes(&patch.settings)?;
    if !matches!(resource, ConfigResource::Topic(_)) {
        for change in &mut changes {
            let name = broker_name(&change.name);
            change.name = name
                .map_err(|why| ApiError::bad_request(why.to_string()))?
                .to_owned();
        }
    }
    client.alter_configs(resource, &changes, session.dry_run)?;
    Ok(AlteredSettings {
        dry_run: session.dry_run,
        names: changes.into_iter().map(|change| change.name).collect(),
    })
}

fn running_node(client: &mut Client, number: i32) -> Result<ConfigResource, ApiError> {
    let node = facts::node(client, number)?;
    let broker = node
        .brokers
        .first()
        .map(|broker| ConfigResource::Broker(broker.id));
    broker.ok_or_else(|| ApiError::conflict(format!("node {number} is down; start it first")))
}

/// The settings of the cluster, over those of its first running node.
#[utoipa::path(get, path = "/cluster/settings", tag = "settings", params(Paging), responses((status = 200, body = Page<Setting>)))]
async fn list_cluster_settings(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        client.metadata(Some(&[]))?;
        page(&paging, broker_settings(client, None, true)?)
    };
    session.run(work).await
}

/// Change settings of all nodes while they run: all of them, or none.
#[utoipa::path(patch, path = "/cluster/settings", tag = "settings", request_body = SettingsPatch, responses((status = 200, body = AlteredSettings)))]
async fn alter_cluster_settings(session: Session, Body(patch): Body<SettingsPatch>) -> Response {
    session
        .run(move |client, session| alter(client, session, &ConfigResource::AllBrokers, &patch))
        .await
}

/// The settings of a running node.
#[utoipa::path(get, path = "/nodes/{node}/settings", tag = "settings", params(Paging), responses((status = 200, body = Page<Setting>)))]
async fn list_node_settings(
    session: Session,
    Names(node): Names<i32>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let resource = running_node(client, node)?;
        page(&paging, client.describe_configs(&resource, true)?)
    };
    session.run(work).await
}

/// Change settings of one running node.
#[utoipa::path(patch, path = "/nodes/{node}/settings", tag = "settings", request_body = SettingsPatch, responses((status = 200, body = AlteredSettings)))]
async fn alter_node_settings(
    session: Session,
    Names(node): Names<i32>,
    Body(patch): Body<SettingsPatch>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let resource = running_node(client, node)?;
        alter(client, session, &resource, &patch)
    };
    session.run(work).await
}

/// The settings of a topic, with their defaults.
#[utoipa::path(get, path = "/topics/{topic}/settings", tag = "settings", params(Paging), responses((status = 200, body = Page<Setting>)))]
async fn list_topic_settings(
    session: Session,
    Names(topic): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        facts::topic(client, &topic)?;
        let mut defaults = topic_defaults(client, &topic)?;
        let entries = client.describe_configs(&ConfigResource::Topic(topic), true)?;
        let mut page = page(&paging, entries)?;
        for setting in &mut page.items {
            setting.default = defaults.remove(&setting.name);
        }
        Ok(page)
    };
    session.run(work).await
}

/// Change settings of a topic.
#[utoipa::path(patch, path = "/topics/{topic}/settings", tag = "settings", request_body = SettingsPatch, responses((status = 200, body = AlteredSettings)))]
async fn alter_topic_settings(
    session: Session,
    Names(topic): Names<String>,
    Body(patch): Body<SettingsPatch>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        facts::topic(client, &topic)?;
        alter(client, session, &ConfigResource::Topic(topic), &patch)
    };
    session.run(work).await
}
