//! Shows and changes the settings that hold for the whole cluster, or for one node.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{ConfigChange, ConfigEntry, ConfigOperation};
use streambus_operations::preview::Preview;
use streambus_operations::results::Setting;
use streambus_operations::settings::{SettingsOwner, broker_name, set_by, set_without_effect};
use streambus_settings::layers::ConfigSource;
use streambus_settings::table;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{plain, print, table};
use streambus_terminal::usage::closest;

use crate::confirm::Consent;
use crate::connect::{connect, connect_to_all, pair};
use crate::{CliError, json};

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
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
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
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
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
                alter(
                    &set.bootstrap,
                    owner(set.node),
                    changes,
                    Consent::of(set.dry_run, set.yes),
                )
            }
            ClusterConfigVerb::Unset(unset) => {
                let names = unset.names.iter().cloned();
                let changes = names.map(|name| (name, ConfigOperation::Delete));
                alter(
                    &unset.bootstrap,
                    owner(unset.node),
                    changes,
                    Consent::of(unset.dry_run, unset.yes),
                )
            }
        }
    }
}

impl GetSettings {
    fn run(&self) -> Result<(), CliError> {
        let mut entries = owner(self.node).list(&mut connect(&self.bootstrap)?, false)?;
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

fn owner(node: Option<i32>) -> SettingsOwner<'static> {
    node.map_or(SettingsOwner::Cluster, SettingsOwner::Node)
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

/// Reads `NAME=VALUE ...`, or one `NAME VALUE` as in rpk.
pub(crate) fn pairs(words: &[String]) -> Result<Vec<(String, String)>, CliError> {
    match words {
        [name, value] if !name.contains('=') && !value.contains('=') => {
            Ok(vec![(name.clone(), value.clone())])
        }
        _ => words.iter().map(|word| pair("setting", word)).collect(),
    }
}

pub(crate) fn alter(
    bootstrap: &str,
    owner: SettingsOwner<'_>,
    changes: impl Iterator<Item = (String, ConfigOperation)>,
    consent: Consent,
) -> Result<(), CliError> {
    let changes: Vec<_> = changes
        .map(|(name, operation)| ConfigChange { name, operation })
        .collect();
    if changes.is_empty() {
        return Err(CliError::Refused("name the settings to change".to_owned()));
    }
    let preview = || {
        // The defaults also hold for the topics of tenants.
        let client = &mut connect_to_all(bootstrap)?;
        owner.alter(client, changes.clone(), true)?;
        Ok(Preview::of_settings(client, owner, &changes))
    };
    if !consent.given(preview)? {
        return Ok(());
    }
    let notes = set_without_effect(&changes);
    let names = owner.alter(&mut connect(bootstrap)?, changes, false)?;
    eprintln!("{} changed for {owner}", names.join(", "));
    print_notes(&notes);
    Ok(())
}

pub(crate) fn print_notes(notes: &[String]) {
    for note in notes {
        eprintln!("note: {}", plain(note));
    }
}

pub(crate) fn shown(entries: &[ConfigEntry], format: Format) -> String {
    match format {
        Format::Text => {
            let rows = entries.iter().map(|entry| {
                let value = entry.value.as_deref().unwrap_or("-").escape_debug();
                vec![entry.name.clone(), value.to_string(), set_by(entry).into()]
            });
            table(&["SETTING", "VALUE", "SET BY"], &rows.collect::<Vec<_>>())
        }
        Format::Json => json::array(entries.iter().cloned().map(Setting::of)),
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
            assert!(
                CliError::from(broker_name(name).unwrap_err())
                    .to_string()
                    .contains(remedy)
            );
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
