//! Settings of the cluster, of a node, of a topic and of a group.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, ConfigChange, ConfigEntry, ConfigOperation};
use streambus_operations::preview::Preview;
use streambus_operations::results::Setting;
use streambus_operations::settings::{SettingsOwner, set_without_effect};
use streambus_operations::views::list_changes;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::page::{Page, Paging};
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_cluster_settings, alter_cluster_settings))
        .routes(routes!(list_node_settings, alter_node_settings))
        .routes(routes!(list_topic_settings, alter_topic_settings))
        .routes(routes!(list_group_settings, alter_group_settings))
}

fn page(paging: &Paging, entries: Vec<ConfigEntry>) -> Result<Page<Setting>, ApiError> {
    let settings = entries.into_iter().map(Setting::of);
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

/// Changes a list, such as `view.keys`, and keeps what others have added or removed meanwhile.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ListEdit {
    /// Items with commas.
    add: Option<String>,
    /// Items with commas.
    remove: Option<String>,
}

/// A value, or a change of a list.
#[derive(Deserialize, ToSchema)]
#[serde(
    untagged,
    expecting = "expected a string, a number or a boolean as the value of a setting, or for a list an object with `add` or `remove`"
)]
enum SettingChange {
    Value(SettingValue),
    List(ListEdit),
}

/// A change, or null for the default.
#[derive(Deserialize, ToSchema)]
pub(super) struct SettingEdit(Option<SettingChange>);

pub(super) fn changes(
    settings: &BTreeMap<String, SettingEdit>,
) -> Result<Vec<ConfigChange>, ApiError> {
    let mut changes = Vec::new();
    for (name, edit) in settings {
        let operation = match &edit.0 {
            None => ConfigOperation::Delete,
            Some(SettingChange::Value(value)) => ConfigOperation::Set(value.text()?),
            Some(SettingChange::List(ListEdit {
                add: None,
                remove: None,
            })) => {
                return Err(ApiError::bad_request(format!(
                    "the object for {name} is empty; give `add` or `remove`"
                )));
            }
            Some(SettingChange::List(ListEdit { add, remove })) => {
                changes.extend(list_changes(name, add.as_deref(), remove.as_deref()));
                continue;
            }
        };
        changes.push(ConfigChange {
            name: name.clone(),
            operation,
        });
    }
    Ok(changes)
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
    /// A sentence for each setting that is stored, and has no effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    without_effect: Vec<String>,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

fn alter(
    client: &mut Client,
    session: &Session,
    owner: SettingsOwner<'_>,
    patch: &SettingsPatch,
) -> Result<AlteredSettings, ApiError> {
    let changes = changes(&patch.settings)?;
    Ok(AlteredSettings {
        dry_run: session.dry_run,
        without_effect: set_without_effect(&changes),
        names: owner.alter(client, changes.clone(), session.dry_run)?,
        preview: session.preview(|| Preview::of_settings(client, owner, &changes)),
    })
}

/// The settings of the cluster, over those of its first running node.
#[utoipa::path(get, path = "/cluster/settings", tag = "settings", params(Paging), responses((status = 200, body = Page<Setting>)))]
async fn list_cluster_settings(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        page(&paging, SettingsOwner::Cluster.list(client, true)?)
    };
    session.run(work).await
}

/// Change settings of all nodes while they run: all of them, or none.
#[utoipa::path(patch, path = "/cluster/settings", tag = "settings", request_body = SettingsPatch, responses((status = 200, body = AlteredSettings)))]
async fn alter_cluster_settings(session: Session, Body(patch): Body<SettingsPatch>) -> Response {
    session
        .run(move |client, session| alter(client, session, SettingsOwner::Cluster, &patch))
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
        page(&paging, SettingsOwner::Node(node).list(client, true)?)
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
        alter(client, session, SettingsOwner::Node(node), &patch)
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
        let entries = SettingsOwner::Topic(&topic).list(client, true)?;
        let mut defaults = client.inherited_configs(&topic)?;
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
        alter(client, session, SettingsOwner::Topic(&topic), &patch)
    };
    session.run(work).await
}

/// The settings of a group. It need not exist.
#[utoipa::path(get, path = "/groups/{group}/settings", tag = "settings", params(Paging), responses((status = 200, body = Page<Setting>)))]
async fn list_group_settings(
    session: Session,
    Names(id): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        page(&paging, SettingsOwner::Group(&id).list(client, true)?)
    };
    session.run(work).await
}

/// Change settings of a group. It need not exist.
#[utoipa::path(patch, path = "/groups/{group}/settings", tag = "settings", request_body = SettingsPatch, responses((status = 200, body = AlteredSettings)))]
async fn alter_group_settings(
    session: Session,
    Names(id): Names<String>,
    Body(patch): Body<SettingsPatch>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        alter(client, session, SettingsOwner::Group(&id), &patch)
    };
    session.run(work).await
}
