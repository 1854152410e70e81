//! The settings of topics, of groups and of the cluster.

use std::collections::BTreeMap;

use streambus_client::blocking::{
    Client, ConfigChange, ConfigOperation, ConfigOwner, ConfigResource, ConfigSet,
};
use streambus_client::error::{ClientError, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_settings::recovery::{EFFECTIVE, EFFECTIVE_IF_CHOSEN};
use streambus_settings::restore_hold::RESTORE_HOLD;
use streambus_settings::topics::IN_SYNC_MIN;
use streambus_settings::{caching, tiering};

use super::is_final;
use crate::manifest::Settings;

/// What the disks keep of a tiered topic.
pub(crate) const LOCAL_RETENTION: [&str; 2] = ["local.retention.bytes", "local.retention.ms"];

/// The settings of each of these owners, by its name.
pub(crate) fn describe(
    client: &mut Client,
    owner: ConfigOwner,
    names: &[&str],
) -> Result<BTreeMap<String, ConfigSet>, ClientError> {
    client.gather_configs(owner, names, None)?.whole()
}

/// Whether the user may not see the settings of a topic. The answer is the same if it is missing.
pub(crate) fn is_denied(client: &mut Client, topic: &str) -> bool {
    let topic = ConfigResource::Topic(topic.to_owned());
    client
        .impatiently(|client| client.describe_configs(&topic, false))
        .is_err_and(|error| error.code() == Some(ErrorCode::TopicAuthorizationFailed))
}

/// The settings that were set for the owner itself, without those whose values the broker hides.
pub(crate) fn own(set: &ConfigSet) -> Settings {
    set.own()
        .filter_map(|one| Some((one.name.clone(), one.value.clone()?)))
        .inserted()
}

/// The defaults that decide which records a topic takes and keeps, and its safe
/// `min.insync.replicas`.
pub(crate) fn inherited(set: &ConfigSet) -> Settings {
    let is_tiered = set.value(tiering::ENABLE).is_some_and(caching::is_on);
    let local = LOCAL_RETENTION
        .into_iter()
        .filter(|name| is_tiered && !is_built_in(set, name));
    let has_safe_minimum = is_built_in(set, IN_SYNC_MIN) && set.value(IN_SYNC_MIN) != Some("1");
    let names = EFFECTIVE
        .into_iter()
        .chain(local)
        .chain([RESTORE_HOLD])
        .chain(has_safe_minimum.then_some(IN_SYNC_MIN))
        .chain(Some(EFFECTIVE_IF_CHOSEN).filter(|name| !is_built_in(set, name)))
        .filter(|name| set.own().all(|one| one.name != *name));
    names
        .filter_map(|name| Some((name.to_owned(), set.value(name)?.to_owned())))
        .inserted()
}

/// Whether nobody has chosen the value of this setting.
pub(crate) fn is_built_in(set: &ConfigSet, name: &str) -> bool {
    const DEFAULT_SOURCE: i8 = 5;
    set.entries()
        .iter()
        .any(|one| one.name == name && one.source == DEFAULT_SOURCE)
}

/// The groups that may have settings. Such a group need not exist.
pub(crate) fn configured_groups(client: &mut Client) -> Result<Vec<String>, ClientError> {
    match client.configured(ConfigOwner::Group) {
        // Kafka before 4.1 cannot list them.
        Err(ClientError::Unsupported(_) | ClientError::Encode(_)) => Ok(Vec::new()),
        groups => groups,
    }
}

/// Sets those of the settings that the owner has no value of its own for. Returns their count. One
/// that the cluster refuses goes to `refused`, and does not cost the owner its others.
pub(crate) fn add(
    client: &mut Client,
    (owner, name): (ConfigOwner, &str),
    settings: &Settings,
    mut refused: impl FnMut(&str, Refusal),
) -> Result<usize, ClientError> {
    match add_together(client, owner, name, settings) {
        Err(error) if is_final(&error) => {}
        added => return added,
    }
    let mut added = 0;
    for (setting, value) in settings {
        match add_together(
            client,
            owner,
            name,
            &[(setting.clone(), value.clone())].into(),
        ) {
            Err(ClientError::Refused { refusal, .. }) => refused(setting, refusal),
            one => added += one?,
        }
    }
    Ok(added)
}

fn add_together(
    client: &mut Client,
    owner: ConfigOwner,
    name: &str,
    settings: &Settings,
) -> Result<usize, ClientError> {
    if settings.is_empty() {
        return Ok(0);
    }
    let present = own(&describe(client, owner, &[name])?[name]);
    let missing = settings
        .iter()
        .filter(|(name, _)| !present.contains_key(*name));
    let changes = missing.map(|(name, value)| ConfigChange {
        name: name.clone(),
        operation: ConfigOperation::Set(value.clone()),
    });
    let changes: Vec<_> = changes.collect();
    if changes.is_empty() {
        return Ok(0);
    }
    match client.alter_configs_of(owner, name, &changes, false) {
        Err(ClientError::Refused { refusal, .. }) if name.is_empty() => Err(refusal.of("settings")),
        altered => altered.map(|()| changes.len()),
    }
}
