//! All settings, and how to find one by name.

use std::sync::LazyLock;

use streambus_proto::conditions::APPEND_CONDITIONS;

use crate::clients::ClientsConfig;
use crate::cluster::{self, ClusterConfig};
use crate::groups::{GroupSettings, GroupsConfig};
use crate::layers::ConfigMap;
use crate::limits::LimitsConfig;
use crate::node::{
    AdminConfig, DataConfig, ListenerConfig, LogConfig, MetricsConfig, NodeConfig, ShutdownConfig,
};
use crate::queries::QueriesConfig;
use crate::registry::RegistryConfig;
use crate::security::{self, AuditConfig, SecurityConfig};
use crate::storage::StorageConfig;
use crate::tiering::{self, TieringConfig};
use crate::topics::{TopicSettings, TopicsConfig};
use crate::tracing::{ProfilingConfig, TracingConfig};
use crate::transactions::TransactionsConfig;
use crate::value::suggestion;
use crate::{
    Effect, Scope, Setting, SettingError, caching, conditions, kafka, key_index, quorum,
    restore_hold, shares, validation, views,
};

/// The tables. Rows are shown in this order in `streambus.toml`.
const TABLES: &[&[Setting]] = &[
    NodeConfig::SETTINGS,
    ClusterConfig::SETTINGS,
    DataConfig::SETTINGS,
    ListenerConfig::SETTINGS,
    StorageConfig::SETTINGS,
    TieringConfig::SETTINGS,
    LimitsConfig::SETTINGS,
    TopicsConfig::SETTINGS,
    TopicSettings::SETTINGS,
    GroupsConfig::SETTINGS,
    GroupSettings::SETTINGS,
    TransactionsConfig::SETTINGS,
    SecurityConfig::SETTINGS,
    AuditConfig::SETTINGS,
    AdminConfig::SETTINGS,
    RegistryConfig::SETTINGS,
    QueriesConfig::SETTINGS,
    MetricsConfig::SETTINGS,
    ClientsConfig::SETTINGS,
    LogConfig::SETTINGS,
    TracingConfig::SETTINGS,
    ProfilingConfig::SETTINGS,
    ShutdownConfig::SETTINGS,
    cluster::STATES,
    cluster::THROTTLES,
    validation::SETTINGS,
    caching::SETTINGS,
    conditions::SETTINGS,
    key_index::SETTINGS,
    quorum::SETTINGS,
    restore_hold::SETTINGS,
    tiering::SETTINGS,
    shares::SETTINGS,
    views::SETTINGS,
    kafka::SHOWN,
    kafka::ABSENT,
];

/// Every setting.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    TABLES.iter().copied().flatten()
}

/// Settings by one of Kafka's names.
type ByName = Vec<(&'static str, &'static Setting)>;

fn by_name(name: fn(&Setting) -> Option<&'static str>) -> ByName {
    let mut rows: ByName = all()
        .filter_map(|setting| Some((name(setting)?, setting)))
        .collect();
    rows.sort_unstable_by_key(|(name, _)| *name);
    rows
}

fn find(rows: &ByName, name: &str) -> Option<&'static Setting> {
    let place = rows.binary_search_by(|(other, _)| (*other).cmp(name));
    rows.get(place.ok()?).map(|(_, setting)| *setting)
}

static BROKERS: LazyLock<ByName> = LazyLock::new(|| by_name(Setting::broker_name));
static TOPICS: LazyLock<ByName> = LazyLock::new(|| {
    by_name(|setting| match setting.scope {
        Scope::Topic(name, _) => Some(name),
        _ => None,
    })
});
static GROUPS: LazyLock<ByName> = LazyLock::new(|| {
    by_name(|setting| match setting.scope {
        Scope::Group(name, _) => Some(name),
        _ => None,
    })
});

/// Broker settings that are listed only while they have a value. Kafka does so with throttles.
const UNLISTED: &[&str] = &[
    cluster::MAINTENANCE,
    cluster::SLOW_DISK,
    cluster::NO_VOTE,
    quorum::INTERNAL_COMMIT_QUORUM,
    security::ADMIN_USER,
    security::ALLOW_EVERYONE,
    security::SUPER_USERS,
    crate::tiering::READ_ONLY,
    "cluster.auto.rebalance.enable",
    "cluster.breaker.failures",
    "cluster.breaker.open.ms",
    "cluster.breaker.successes",
    "cluster.command.timeout.ms",
    "cluster.connect.timeout.ms",
    "cluster.heal.after.ms",
    "cluster.rebalance.bytes.per.second",
    "cluster.rebalance.interval.ms",
    "cluster.request.timeout.ms",
    "cluster.silence.timeout.ms",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "node.lanes",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "transaction.completion.wait.max.ms",
];

/// The settings that a broker lists, by name. `is_set` tells whether a name has a value.
pub fn brokers(is_set: impl Fn(&str) -> bool) -> impl Iterator<Item = &'static Setting> {
    let listed = BROKERS
        .iter()
        .filter(move |(name, _)| !UNLISTED.contains(name) || is_set(name));
    listed.map(|(_, setting)| *setting)
}

/// Finds a setting of a topic, a group or a broker. A name never means two different settings.
fn by_any_name(name: &str) -> Option<&'static Setting> {
    topic(name).or_else(|| group(name)).or_else(|| broker(name))
}

/// Why a setting of a topic, a group or a broker has no effect. `None` if it has one.
pub fn why_without_effect(name: &str) -> Option<&'static str> {
    match by_any_name(name)?.effect {
        Effect::Absent(reason) => Some(reason),
        Effect::Tested(_) => None,
    }
}

/// Kafka's topic settings, by name.
pub fn topics() -> impl ExactSizeIterator<Item = &'static Setting> {
    static KAFKAS: LazyLock<Vec<&Setting>> =
        LazyLock::new(|| of_topic(&ConfigMap::new()).collect());
    KAFKAS.iter().copied()
}

/// The settings that a topic lists, by name: Kafka's, and those of ours that it sets.
pub fn of_topic(own: &ConfigMap) -> impl Iterator<Item = &'static Setting> {
    let is_ours = |name: &str| {
        validation::is_setting(name)
            || views::is_setting(name)
            || [
                APPEND_CONDITIONS,
                caching::WRITE_CACHING,
                key_index::KEY_INDEX,
                quorum::COMMIT_QUORUM,
                restore_hold::RESTORE_HOLD,
                crate::tiering::CONFLICT_WINNER,
            ]
            .contains(&name)
    };
    let is_listed = move |name: &str| !is_ours(name) || own.contains_key(name);
    let listed = TOPICS.iter().filter(move |(name, _)| is_listed(name));
    listed.map(|(_, setting)| *setting)
}

/// The settings of a group, by name: Kafka's, and those for delays.
pub fn groups() -> impl ExactSizeIterator<Item = &'static Setting> {
    GROUPS.iter().map(|(_, setting)| *setting)
}

/// Finds one of Kafka's broker settings.
pub fn broker(name: &str) -> Option<&'static Setting> {
    find(&BROKERS, name)
}

/// Finds one of Kafka's topic settings.
pub fn topic(name: &str) -> Option<&'static Setting> {
    let internal = kafka::INTERNAL_SEGMENT_BYTES;
    find(&TOPICS, name).or((internal.own_name() == Some(name)).then_some(internal))
}

/// Finds one of Kafka's group settings.
pub fn group(name: &str) -> Option<&'static Setting> {
    find(&GROUPS, name)
}

/// Finds a setting by its place in `streambus.toml`.
pub fn in_file(section: &str, key: &str) -> Option<&'static Setting> {
    all().find(|setting| {
        setting
            .file
            .is_some_and(|file| file.section == section && file.key == key)
    })
}

/// Finds the topic setting with a name from a client.
///
/// # Errors
/// If it is unknown, with a suggestion.
pub fn known_topic(name: &str) -> Result<&'static Setting, SettingError> {
    topic(name).ok_or_else(|| unknown("topic", &TOPICS, name))
}

/// Finds the group setting with a name from a client.
///
/// # Errors
/// If it is unknown, with a suggestion.
pub fn known_group(name: &str) -> Result<&'static Setting, SettingError> {
    group(name).ok_or_else(|| unknown("group", &GROUPS, name))
}

/// Finds a broker setting that can change while the broker runs.
///
/// # Errors
/// If it is unknown, or can only be set in the file.
pub fn changeable_broker(name: &str) -> Result<&'static Setting, SettingError> {
    let setting = broker(name).ok_or_else(|| unknown("broker", &BROKERS, name))?;
    if setting.changes_while_running() {
        Ok(setting)
    } else {
        Err(SettingError::Fixed(name.to_owned()))
    }
}

fn unknown(owner: &'static str, rows: &ByName, name: &str) -> SettingError {
    SettingError::Unknown {
        owner,
        name: name.to_owned(),
        meant: suggestion(name, rows.iter().map(|(name, _)| *name)).map(String::from),
    }
}

/// Why broker settings can't change while the broker runs: Kafka's sentence, and the remedy.
pub fn fixed(names: &[&str]) -> String {
    let is_absent = |name: &&str| {
        broker(name).is_some_and(|setting| matches!(setting.effect, Effect::Absent(_)))
    };
    let remedy = if names.iter().all(is_absent) {
        "nothing here depends on what they say"
    } else {
        "set them in streambus.toml and restart"
    };
    let names = names.join(", ");
    format!("Cannot update these configs dynamically: [{names}]; {remedy}")
}

#[cfg(test)]
mod tests;
