//! Shows and changes the settings that hold for the whole cluster, or for one node.

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::{
    blocking::{Client, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource},
    error::ClientError,
};
use streambus_settings::{Setting, layers::ConfigSource, table};

use crate::{
    CliError, Format,
    connect::{connect, local_broker, pair},
    node::Node,
    output::{print, table},
    parse::closest,
};

/// The settings of the running cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "config")]
pub(super) struct ClusterConfig {
    #[argh(subcommand)]
    verb: ClusterConfigVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum ClusterConfigVerb {
    Get(GetSettings),
    Set(SetSettings),
    Unset(UnsetSettings),
}

/// Show settings, and where their values come from.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "get")]
struct GetSettings {
    /// the settings, by their names in Kafka or in streambus.toml (default: all that are set)
    #[argh(positional)]
    names: Vec<String>,
    /// also show the settings that have their defaults
    #[argh(switch, short = 'a')]
    all: bool,
    /// show what holds for this node
    #[argh(option)]
    node: Option<i32>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Change settings while the cluster runs: all of them, or none.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "set")]
struct SetSettings {
    /// the settings as NAME=VALUE, for instance log.retention.ms=7d
    #[argh(positional)]
    settings: Vec<String>,
    /// only for this node
    #[argh(option)]
    node: Option<i32>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Return settings to their values in streambus.toml, or to their defaults.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "unset")]
struct UnsetSettings {
    /// the settings' names
    #[argh(positional)]
    names: Vec<String>,
    /// only the values of this node
    #[argh(option)]
    node: Option<i32>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ClusterConfig {
    pub(super) fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            ClusterConfigVerb::Get(get) => get.run(),
            ClusterConfigVerb::Set(set) => {
                let pairs = pairs(&set.settings)?.into_iter();
                let changes = pairs.map(|(name, value)| (name, ConfigOperation::Set(value)));
                alter(&set.bootstrap, set.node, changes)
            }
            ClusterConfigVerb::Unset(unset) => {
                let names = unset.names.iter().cloned();
                let changes = names.map(|name| (name, ConfigOperation::Delete));
                alter(&unset.bootstrap, unset.node, changes)
            }
        }
    }
}

impl GetSettings {
    fn run(&self) -> Result<(), CliError> {
        let mut entries = entries(&mut connect(&self.bootstrap)?, self.node, false)?;
        if !self.names.is_empty() {
            let named = self.names.iter().map(|name| find(&entries, name));
            entries = named.collect::<Result<_, _>>()?;
        } else if !self.all {
            entries.retain(|entry| entry.source != ConfigSource::Default.code());
        }
        let text = shown(&entries, self.format);
        print(&text).map(drop).map_err(CliError::Output)
    }
}

/// The settings of a node. Without one: those of the cluster, over those of the first running node.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn entries(
    client: &mut Client,
    node: Option<i32>,
    with_documentation: bool,
) -> Result<Vec<ConfigEntry>, CliError> {
    let nodes = match node {
        Some(number) => vec![Node::find(client, number)?],
        None => Node::all(client)?,
    };
    let Some(broker) = nodes.iter().find_map(|node| node.brokers.first()) else {
        return Err(CliError::Refused(
            "the node does not run; `streambus node list` shows those that do".to_owned(),
        ));
    };
    let mut entries =
        client.describe_configs(&ConfigResource::Broker(broker.id), with_documentation)?;
    if node.is_none() {
        for shared in client.describe_configs(&ConfigResource::AllBrokers, with_documentation)? {
            entries.retain(|entry| entry.name != shared.name);
            entries.push(shared);
        }
    }
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

/// One setting. A broker lists some only while they have a value, and leaves some without the value
/// that holds: `log.retention.ms` has its default under another name.
fn find(entries: &[ConfigEntry], name: &str) -> Result<ConfigEntry, CliError> {
    let name = broker_name(name)?;
    let listed = entries.iter().find(|entry| entry.name == name);
    let unset = table::broker(name).map(|setting| ConfigEntry {
        name: name.to_owned(),
        value: setting.default_text().map(Into::into),
        source: ConfigSource::Default.code(),
        read_only: !setting.changes_while_running(),
        is_sensitive: false,
        documentation: None,
    });
    let with_value = listed.filter(|entry| entry.value.is_some() || entry.is_sensitive);
    let found = with_value.cloned().or(unset).or_else(|| listed.cloned());
    found.ok_or_else(|| {
        let known: Vec<String> = entries.iter().map(|entry| entry.name.clone()).collect();
        let remedy = closest(name, &known).map_or_else(
            || "`streambus cluster config get --all` shows all".to_owned(),
            |near| format!("did you mean {near}?"),
        );
        CliError::Refused(format!("there is no setting {name:?}; {remedy}"))
    })
}

/// Kafka's name of a broker setting, for that name, the name in `streambus.toml`, or the name of
/// the topic setting that it is the default of. An unknown name stays: the broker may be newer.
///
/// # Errors
/// If the setting is not one of brokers.
pub fn broker_name(name: &str) -> Result<&str, CliError> {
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
        Some(None) if in_file().is_some() => Err(CliError::Refused(format!(
            "{name} is only in streambus.toml; `streambus config show` on a node shows it"
        ))),
        Some(None) => Err(CliError::Refused(format!(
            "{name} belongs to a topic; `streambus topic alter` sets it"
        ))),
    }
}

/// Reads `NAME=VALUE ...`, or one `NAME VALUE` as in rpk.
fn pairs(words: &[String]) -> Result<Vec<(String, String)>, CliError> {
    match words {
        [name, value] if !name.contains('=') && !value.contains('=') => {
            Ok(vec![(name.clone(), value.clone())])
        }
        _ => words.iter().map(|word| pair("setting", word)).collect(),
    }
}

fn alter(
    bootstrap: &str,
    node: Option<i32>,
    changes: impl Iterator<Item = (String, ConfigOperation)>,
) -> Result<(), CliError> {
    let changes = changes.map(|(name, operation)| {
        let name = broker_name(&name)?.to_owned();
        Ok(ConfigChange { name, operation })
    });
    let changes = changes.collect::<Result<Vec<_>, CliError>>()?;
    if changes.is_empty() {
        return Err(CliError::Refused("name the settings to change".to_owned()));
    }
    let mut client = connect(bootstrap)?;
    let (resource, whose) = match node {
        Some(number) => {
            let first = Node::find(&mut client, number)?.ids.start;
            (ConfigResource::Broker(first), format!("node {number}"))
        }
        None => (ConfigResource::AllBrokers, "the cluster".to_owned()),
    };
    match client.alter_configs(&resource, &changes, false) {
        // Kafka's name for the cluster is empty, and that for a node is a broker id.
        Err(ClientError::Refused { refusal, .. }) => {
            let what = whose;
            return Err(ClientError::Refused { what, refusal }.into());
        }
        altered => altered?,
    }
    let names: Vec<&str> = changes.iter().map(|change| &*change.name).collect();
    eprintln!("{} changed for {whose}", names.join(", "));
    Ok(())
}

fn set_by(entry: &ConfigEntry) -> &'static str {
    let sources = [
        (ConfigSource::Broker, "node"),
        (ConfigSource::Cluster, "cluster"),
        (ConfigSource::Static, "file"),
    ];
    let found = sources.iter().find(|(one, _)| one.code() == entry.source);
    found.map_or("default", |(_, word)| word)
}

fn shown(entries: &[ConfigEntry], format: Format) -> String {
    match format {
        Format::Text => {
            let rows = entries.iter().map(|entry| {
                let value = entry.value.as_deref().unwrap_or("-").escape_debug();
                vec![entry.name.clone(), value.to_string(), set_by(entry).into()]
            });
            table(&["SETTING", "VALUE", "SET BY"], &rows.collect::<Vec<_>>())
        }
        Format::Json => {
            let rows = entries.iter().map(|entry| {
                json!({
                    "name": entry.name,
                    "value": entry.value,
                    "set_by": set_by(entry),
                    "read_only": entry.read_only,
                })
            });
            format!("{}\n", json!(rows.collect::<Vec<_>>()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_found_by_each_of_its_names() {
        for name in ["log.retention.ms", "topics.retention_ms", "retention.ms"] {
            assert_eq!(broker_name(name).unwrap(), "log.retention.ms");
        }
        assert_eq!(broker_name("of.a.newer.one").unwrap(), "of.a.newer.one");
        for (name, remedy) in [
            ("storage.cache_bytes", "`streambus config show`"),
            ("remote.storage.enable", "`streambus topic alter`"),
        ] {
            assert!(broker_name(name).unwrap_err().to_string().contains(remedy));
        }
    }

    #[test]
    fn a_setting_without_a_value_is_shown_with_its_default() {
        let entries = [find(&[], "retention.ms").unwrap()];
        assert_eq!(
            shown(&entries, Format::Text),
            "SETTING           VALUE      SET BY\nlog.retention.ms  604800000  default\n"
        );
        let unknown = find(&entries, "log.retenton.ms").unwrap_err().to_string();
        assert!(unknown.ends_with("did you mean log.retention.ms?"));
    }
}
