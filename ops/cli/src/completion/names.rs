//! The names of topics and groups, for a shell that waits.

use std::ffi::OsString;
use std::sync::mpsc::channel;

use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::profile;

use crate::CliError;
use crate::arguments::CommandLine;
use crate::connect::{BRIEF_PATIENCE, connect_briefly};

#[derive(Clone, Copy, Debug)]
pub(super) enum NameKind {
    Topic,
    Group,
}

impl NameKind {
    /// What the next word names.
    pub(super) fn after(line: &CommandLine<'_>) -> Option<NameKind> {
        let takes_names = !line.command.positionals.is_empty();
        match (line.open_flag.map(|flag| flag.long), &line.path[..]) {
            (Some("--topic"), _) => Some(NameKind::Topic),
            (Some("--group" | "--share-group"), _) => Some(NameKind::Group),
            (None, ["topic" | "partition" | "tier", verb]) if takes_names && *verb != "create" => {
                Some(NameKind::Topic)
            }
            (None, ["group", _, ..]) if takes_names => Some(NameKind::Group),
            _ => None,
        }
    }

    fn ask(self, bootstrap: &str) -> Result<Vec<String>, CliError> {
        let mut client = connect_briefly(bootstrap)?;
        Ok(match self {
            NameKind::Topic => client
                .list_topics()?
                .iter()
                .map(|topic| topic.name.to_string())
                .collect(),
            NameKind::Group => {
                let (groups, _) = client
                    .impatiently(streambus_client::blocking::Client::gather_groups)?
                    .partial();
                groups.into_iter().map(|group| group.id).collect()
            }
        })
    }
}

/// None if the cluster of these arguments does not answer soon.
pub(super) fn of_cluster(kind: NameKind, arguments: &[String]) -> Vec<String> {
    profile::take_flag(&mut arguments.iter().map(OsString::from).collect());
    let flag = arguments
        .windows(2)
        .find(|pair| matches!(&*pair[0], "-b" | "--bootstrap"));
    let bootstrap = flag.map_or_else(local_broker, |pair| pair[1].clone());
    let (found, waiting) = channel();
    std::thread::spawn(move || found.send(kind.ask(&bootstrap).unwrap_or_default()));
    let mut names = waiting.recv_timeout(BRIEF_PATIENCE).unwrap_or_default();
    // Any client can name a group, and bash puts a candidate on the line without quotes.
    let is_plain = |letter: char| letter.is_alphanumeric() || "._-/".contains(letter);
    names.retain(|name| !name.starts_with('-') && name.chars().all(is_plain));
    names
}
