//! Lists and deletes groups.

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::blocking::ListedGroup;
use streambus_operations::groups::GroupFilter;
use streambus_operations::{ErrorKind, groups};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{plain, print, table};

use crate::confirm::confirm_deletion;
use crate::connect::connect;
use crate::{CliError, gaps};

/// Show all groups.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(super) struct ListGroups {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ListGroups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let (groups, gaps) = GroupFilter::default().list(client)?.partial();
        print(&listed(&groups, self.format)).map_err(CliError::Output)?;
        gaps::check(&gaps)
    }
}

fn listed(groups: &[ListedGroup], format: Format) -> String {
    match format {
        Format::Text => {
            let rows = groups
                .iter()
                .map(|group| vec![group.id.clone(), group.state.clone(), group.kind.clone()]);
            table(&["GROUP", "STATE", "TYPE"], &rows.collect::<Vec<_>>())
        }
        Format::Json => {
            let rows = groups.iter().map(|group| {
                json!({
                    "id": group.id,
                    "state": group.state,
                    "type": group.kind,
                    "protocol_type": group.protocol_type,
                })
            });
            format!("{}\n", json!(rows.collect::<Vec<_>>()))
        }
    }
}

/// Delete groups that have no members, with their committed offsets.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
pub(super) struct DeleteGroups {
    /// the groups' ids
    #[argh(positional)]
    groups: Vec<String>,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// no error if one is not there
    #[argh(switch)]
    if_exists: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DeleteGroups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.groups.is_empty() {
            return Err(CliError::Refused("name the groups to delete".to_owned()));
        }
        if !self.yes {
            confirm_deletion(&format!("{} and all offsets", self.groups.join(", ")))?;
        }
        let mut client = connect(&self.bootstrap)?;
        let mut refused = None;
        for group in &self.groups {
            match groups::delete(&mut client, group, false) {
                Ok(()) => eprintln!("group {} deleted", plain(group)),
                Err(error) if self.if_exists && error.kind == ErrorKind::NotFound => {}
                // Without a broker, each of the others would wait in turn.
                Err(error) if error.cause.as_ref().is_some_and(|it| it.code().is_none()) => {
                    return Err(error.into());
                }
                Err(error) => {
                    refused.get_or_insert(error.into());
                }
            }
        }
        refused.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_listed() {
        // Proves: both forms hold id, state and type (golden).
        let group = ListedGroup {
            id: "billing".to_owned(),
            state: "Stable".to_owned(),
            kind: "classic".to_owned(),
            protocol_type: "consumer".to_owned(),
        };
        let groups = [group];
        assert_eq!(
            listed(&groups, Format::Text),
            "GROUP    STATE   TYPE\nbilling  Stable  classic\n"
        );
        assert_eq!(
            listed(&groups, Format::Json),
            "[{\"id\":\"billing\",\"protocol_type\":\"consumer\",\"state\":\"Stable\",\"type\":\"classic\"}]\n"
        );
    }
}
