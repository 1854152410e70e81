//! Shows and changes the settings of a group.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::ConfigOperation;
use streambus_operations::settings::SettingsOwner;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::print;
use streambus_terminal::usage::closest;

use crate::CliError;
use crate::cluster::config::{alter, pairs, shown};
use crate::confirm::Consent;
use crate::connect::connect;

/// The settings of a group, which need not exist yet.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "config")]
pub(super) struct GroupConfig {
    #[argh(subcommand)]
    verb: GroupConfigVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum GroupConfigVerb {
    Get(GetGroupSettings),
    Set(SetGroupSettings),
    Unset(UnsetGroupSettings),
}

/// Show the settings of a group, and where their values come from.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "get")]
struct GetGroupSettings {
    /// the group's id
    #[argh(positional)]
    group: String,
    /// the settings' names (default: all)
    #[argh(positional)]
    names: Vec<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Change settings of a group: all of them, or none.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "set")]
struct SetGroupSettings {
    /// the group's id
    #[argh(positional)]
    group: String,
    /// the settings as NAME=VALUE, for instance share.auto.offset.reset=earliest
    #[argh(positional)]
    settings: Vec<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Return settings of a group to the values of the cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "unset")]
struct UnsetGroupSettings {
    /// the group's id
    #[argh(positional)]
    group: String,
    /// the settings' names
    #[argh(positional)]
    names: Vec<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl GroupConfig {
    pub(super) fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            GroupConfigVerb::Get(get) => get.run(),
            GroupConfigVerb::Set(set) => {
                let changes = pairs(&set.settings)?
                    .into_iter()
                    .map(|(name, value)| (name, ConfigOperation::Set(value)));
                alter(
                    &set.bootstrap,
                    SettingsOwner::Group(&set.group),
                    changes,
                    Consent::NEEDLESS,
                )
            }
            GroupConfigVerb::Unset(unset) => {
                let changes = unset
                    .names
                    .iter()
                    .map(|name| (name.clone(), ConfigOperation::Delete));
                alter(
                    &unset.bootstrap,
                    SettingsOwner::Group(&unset.group),
                    changes,
                    Consent::NEEDLESS,
                )
            }
        }
    }
}

impl GetGroupSettings {
    fn run(&self) -> Result<(), CliError> {
        let mut entries =
            SettingsOwner::Group(&self.group).list(&mut connect(&self.bootstrap)?, false)?;
        let known: Vec<String> = entries.iter().map(|entry| entry.name.clone()).collect();
        if let Some(name) = self.names.iter().find(|name| !known.contains(name)) {
            let remedy = closest(name, &known).map_or_else(
                || "name none to see all".to_owned(),
                |near| format!("did you mean {near}?"),
            );
            return Err(CliError::Refused(format!(
                "groups have no setting {name:?}; {remedy}"
            )));
        }
        entries.retain(|entry| self.names.is_empty() || self.names.contains(&entry.name));
        print(&shown(&entries, self.format))
            .map(drop)
            .map_err(CliError::Output)
    }
}
