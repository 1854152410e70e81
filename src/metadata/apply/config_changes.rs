//! The rules that change the settings of topics, brokers and groups.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant;
use streambus_settings::cluster::{CORDONED, MAINTENANCE, NO_VOTE, SLOW_DISK};
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::{groups, table, topics, validation};

use super::existing_topic;
use crate::alteration::{self, Alteration, Rules};
use crate::command::Refusal;
use crate::delta::Change;
use crate::image::{ConfigScope, Image, Topic};
use crate::tables::{GroupConfigs, node_disks, views};
use crate::view::NodeFile;
use crate::{conditions, dead_letters, majority, reassignments, replication, restore_holds};

pub(super) fn alter_topic_config(
    image: &Image,
    name: &str,
    alteration: &Alteration,
    file: &NodeFile,
) -> Result<Change, Refusal> {
    let topic = existing_topic(image, name)?;
    let layers = file.layers(image);
    let current = |name: &str| topic_value(&layers, Some(&topic.configs), name);
    let mut configs = alteration::altered(&topic.configs, alteration, &topic_rules(&current))?;
    views::refuse_view_settings(name, &configs)?;
    restore_holds::carry_over_hold(&topic.configs, alteration, &mut configs);
    replication::check_caching(image, &configs)?;
    conditions::check(name, &configs)?;
    let replicas = if image.asks_for_majority(topic) {
        // A cancelled reassignment may have left too few replicas for majority commits. That must
        // not block changes of other settings.
        None
    } else {
        let planned = |index| reassignments::planned_replicas(image, topic.id, index);
        (0..topic.partition_count()).map(planned).min()
    };
    majority::check_topic(&configs, replicas.unwrap_or(usize::MAX))?;
    check_stays_compacted(topic, &configs)?;
    check_validation(name, &configs)?;
    topics::check_together(&configs)?;
    Ok(Change::TopicConfigsSet {
        id: topic.id,
        configs,
    })
}

/// Checks that an internal topic stays compacted. The last record of each key is the state of a
/// group or transaction, so retention must not delete that record.
fn check_stays_compacted(topic: &Topic, configs: &ConfigMap) -> Result<(), Refusal> {
    let policy = configs.get("cleanup.policy");
    if !topic.is_internal() || policy.is_some_and(|policy| policy.trim() == "compact") {
        return Ok(());
    }
    let message = format!(
        "cleanup.policy of {} must stay compact: it keeps the state of groups or transactions",
        topic.name
    );
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}

/// Refuses the validation of the registry's own topic.
pub(super) fn check_validation(topic: &str, configs: &ConfigMap) -> Result<(), Refusal> {
    let Some(name) = configs.keys().find(|name| validation::is_setting(name)) else {
        return Ok(());
    };
    if tenant::split(topic).map_or(topic, |(_, own)| own) == "_schemas" {
        let message = format!("{name} cannot be set for {topic}: it holds the schemas themselves");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// The current value of a topic's setting.
pub(super) fn topic_value(layers: &Layers<'_>, configs: Option<&ConfigMap>, name: &str) -> String {
    table::topic(name).map_or_else(String::new, |setting| layers.effective(setting, configs).0)
}

pub(super) fn topic_rules(current: &dyn Fn(&str) -> String) -> Rules<'_> {
    Rules {
        noun: "topic",
        kind: &|name| table::known_topic(name).map(|setting| setting.kind),
        check: &topics::check,
        current,
    }
}

pub(super) fn alter_broker_config(
    image: &Image,
    scope: ConfigScope,
    alteration: &Alteration,
    file: &NodeFile,
) -> Result<Change, Refusal> {
    if let ConfigScope::Node(node) = scope
        && image.registration(node).is_none()
    {
        let message = format!("there is no node {}", node.0);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let node_only_setting = alteration
        .names_with_values()
        .find(|name| [CORDONED, MAINTENANCE, NO_VOTE, SLOW_DISK].contains(name));
    if let (ConfigScope::Cluster, Some(name)) = (scope, node_only_setting) {
        let message = format!("{name} can't hold for all nodes; set it for one broker");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let fixed: Vec<&str> = alteration
        .names_with_values()
        .filter(|name| table::broker(name).is_some_and(|found| !found.changes_while_running()))
        .collect();
    if !fixed.is_empty() {
        let message = table::fixed(&fixed);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let none = ConfigMap::new();
    let before = image.broker_configs(scope).unwrap_or(&none);
    let layers = file.layers(image);
    let current = |name: &str| {
        let setting = table::broker(name);
        let synonyms = setting.map(|setting| layers.of_broker(setting));
        let found = synonyms
            .into_iter()
            .flatten()
            .find(|synonym| synonym.name == name);
        found.map_or_else(String::new, |synonym| synonym.value)
    };
    let rules = Rules {
        noun: "broker",
        kind: &|name| table::changeable_broker(name).map(|setting| setting.kind),
        check: &|name, value| table::changeable_broker(name)?.check(name, value),
        current: &current,
    };
    let configs = alteration::altered(before, alteration, &rules)?;
    majority::check_brokers(scope, &configs)?;
    let cordoned = configs
        .get(CORDONED)
        .filter(|now| before.get(CORDONED) != Some(now));
    if let (ConfigScope::Node(node), Some(list)) = (scope, cordoned) {
        node_disks::check_cordoned(image, node, list)?;
    }
    Ok(Change::BrokerConfigsSet { scope, configs })
}

/// The maximum number of groups with settings of their own: about 20 MB of a snapshot.
const GROUPS_WITH_CONFIGS_MAX: usize = 100_000;
/// The longest id of a group with settings of its own.
const GROUP_ID_BYTES_MAX: usize = 1_024;

pub(super) fn alter_group_config(
    image: &Image,
    group: &str,
    alteration: &Alteration,
    file: &NodeFile,
) -> Result<Change, Refusal> {
    let refused = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if group.is_empty() {
        return refused("Default group resources are not allowed.".to_owned());
    }
    if group.len() > GROUP_ID_BYTES_MAX {
        return refused(format!(
            "a group's id of {} bytes is longer than {GROUP_ID_BYTES_MAX}, the most that one with settings may have",
            group.len()
        ));
    }
    let none = ConfigMap::new();
    let before = image.group_configs(group);
    let layers = file.layers(image);
    let current = |name: &str| {
        let setting = table::group(name);
        setting.map_or_else(String::new, |setting| layers.effective(setting, before).0)
    };
    let rules = Rules {
        noun: "group",
        kind: &|name| table::known_group(name).map(|setting| setting.kind),
        check: &groups::check,
        current: &current,
    };
    let configs = alteration::altered(before.unwrap_or(&none), alteration, &rules)?;
    groups::check_together(&layers, &configs)?;
    dead_letters::check_group(image, &layers, group, &configs)?;
    let is_full = image.groups_with_configs().len() >= GROUPS_WITH_CONFIGS_MAX;
    if before.is_none() && !configs.is_empty() && is_full {
        return Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!(
                "{GROUPS_WITH_CONFIGS_MAX} groups have settings of their own, which is the most; \
                 delete those of groups that are gone"
            ),
        ));
    }
    Ok(Change::Record(GroupConfigs::set(group, configs).into()))
}
