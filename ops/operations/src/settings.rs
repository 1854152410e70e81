//! Settings of the cluster, of a node, of a topic and of a group.

use std::collections::BTreeMap;
use std::fmt;

use streambus_client::blocking::{
    Client, ConfigChange, ConfigEntry, ConfigOperation, ConfigOwner, ConfigResource, ConfigSet,
};
use streambus_client::error::ClientError;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_settings::layers::ConfigSource;
use streambus_settings::{Setting, table};

use crate::nodes::Node;
use crate::{ErrorKind, Hint, Result, topics, views};

/// Whose settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingsOwner<'a> {
    /// All nodes together.
    Cluster,
    /// The node with this number.
    Node(i32),
    /// The topic with this name.
    Topic(&'a str),
    /// The group with this id. It need not exist.
    Group(&'a str),
}

impl fmt::Display for SettingsOwner<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => out.write_str("the cluster"),
            Self::Node(number) => write!(out, "node {number}"),
            Self::Topic(name) => write!(out, "topic {name}"),
            Self::Group(id) => write!(out, "group {id:?}"),
        }
    }
}

impl SettingsOwner<'_> {
    /// The settings in effect, by name. Those of the cluster lie over those of its first running
    /// node.
    pub fn list(self, client: &mut Client, with_documentation: bool) -> Result<Vec<ConfigEntry>> {
        if let Self::Group(id) = self {
            return Ok(client.describe_configs_of(ConfigOwner::Group, id, with_documentation)?);
        }
        let mut layers = vec![self.resource(client)?];
        if self == Self::Cluster {
            let first = Node::all(client)?.into_iter().find(Node::runs);
            let none = || {
                ErrorKind::Conflict
                    .because("no node runs")
                    .hinting(Hint::ListNodes)
            };
            layers.insert(0, ConfigResource::Broker(first.ok_or_else(none)?.ids.start));
        }
        let mut by_name = BTreeMap::new();
        for layer in &layers {
            let entries = client.describe_configs(layer, with_documentation)?;
            by_name.extend(entries.into_iter().map(|it| (it.name.clone(), it)));
        }
        Ok(by_name.into_values().collect())
    }

    /// Makes all changes, or none. Returns Kafka's names of the settings.
    pub fn alter(
        self,
        client: &mut Client,
        mut changes: Vec<ConfigChange>,
        dry_run: bool,
    ) -> Result<Vec<String>> {
        if matches!(self, Self::Cluster | Self::Node(_)) {
            for change in &mut changes {
                change.name = broker_name(&change.name)?.to_owned();
            }
        }
        if let Self::Topic(name) = self {
            views::check_changes(client, name, &changes)?;
        }
        let altered = if let Self::Group(id) = self {
            client.alter_configs_of(ConfigOwner::Group, id, &changes, dry_run)
        } else {
            let resource = self.resource(client)?;
            client.alter_configs(&resource, &changes, dry_run)
        };
        match altered {
            Ok(()) => {
                changes.dedup_by(|one, other| one.name == other.name);
                Ok(changes.into_iter().map(|change| change.name).collect())
            }
            // Kafka's name for the cluster is empty, and that for a node is a broker id.
            Err(ClientError::Refused { refusal, .. }) => Err(refusal.of(self.to_string()).into()),
            Err(error) => Err(error.into()),
        }
    }

    fn resource(self, client: &mut Client) -> Result<ConfigResource> {
        Ok(match self {
            Self::Cluster => ConfigResource::AllBrokers,
            Self::Group(_) => unreachable!("the client has other calls for groups"),
            Self::Node(number) => {
                let node = Node::find(client, number)?;
                node.check_runs()?;
                ConfigResource::Broker(node.ids.start)
            }
            Self::Topic(name) => match topics::find(client, name) {
                // The rights on a topic's settings do not include that to describe the topic.
                Err(error) if error.kind != ErrorKind::Forbidden => return Err(error),
                _ => ConfigResource::Topic(name.to_owned()),
            },
        })
    }
}

/// A sentence for each of these settings that is stored, and has no effect.
pub fn without_effect<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let sentences = names.filter_map(|name| {
        let reason = table::why_without_effect(name)
            .or_else(|| table::why_without_effect(broker_name(name).ok()?))?;
        Some(format!("{name} is stored, and has no effect: {reason}"))
    });
    sentences.collect()
}

/// As [`without_effect`], for the settings that get a value.
pub fn set_without_effect(changes: &[ConfigChange]) -> Vec<String> {
    let set = changes
        .iter()
        .filter(|it| !matches!(it.operation, ConfigOperation::Delete));
    without_effect(set.map(|it| &it.name))
}

/// Where a value comes from: `topic`, `group`, `node`, `cluster`, `file` or `default`.
pub fn set_by(entry: &ConfigEntry) -> &'static str {
    let sources = [
        (ConfigSource::Topic, "topic"),
        (ConfigSource::Group, "group"),
        (ConfigSource::Broker, "node"),
        (ConfigSource::Cluster, "cluster"),
        (ConfigSource::Static, "file"),
    ];
    let found = sources.iter().find(|(one, _)| one.code() == entry.source);
    found.map_or("default", |(_, word)| word)
}

/// Some settings of all these topics, except those that were deleted meanwhile.
pub(crate) fn of_topics(
    client: &mut Client,
    topics: &[Topic],
    keys: &[&str],
) -> Result<BTreeMap<String, ConfigSet>> {
    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    let sets = client.gather_configs(ConfigOwner::Topic, &names, Some(keys))?;
    // The broker calls a missing topic of a tenant invalid, for the slash in its name.
    let sets = sets.excusing(ErrorCode::InvalidTopicException);
    Ok(sets.excusing(ErrorCode::UnknownTopicOrPartition).whole()?)
}

/// Kafka's name of a broker setting, for that name, the name in `streambus.toml`, or the name of
/// the topic setting that it is the default of. An unknown name stays: the broker may be newer.
pub fn broker_name(name: &str) -> Result<&str> {
    let in_file = || {
        let (section, key) = name.split_once('.')?;
        table::in_file(section, key)
    };
    let setting = table::broker(name).or_else(in_file);
    match setting
        .or_else(|| table::topic(name))
        .map(Setting::broker_name)
    {
        None => Ok(name),
        Some(Some(known)) => Ok(known),
        Some(None) if in_file().is_some() => Err(ErrorKind::Invalid
            .because(format!("{name} is only in streambus.toml"))
            .hinting(Hint::ShowFile)),
        Some(None) => Err(ErrorKind::Invalid
            .because(format!("{name} belongs to a topic"))
            .hinting(Hint::AlterTopic)),
    }
}
