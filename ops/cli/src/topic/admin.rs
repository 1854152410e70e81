//! Creates, changes and deletes topics.

use std::collections::{BTreeMap, BTreeSet};

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource, NewTopic};
use streambus_client::driver::RightQuery;
use streambus_client::error::ClientError;
use streambus_operations::preview::Preview;
use streambus_operations::settings::{SettingsOwner, set_without_effect, without_effect};
use streambus_operations::topics::{Shortfall, TopicEdit};
use streambus_operations::{ErrorKind, OperationError, resize, topics, views};
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_settings::topics::IN_SYNC_MIN;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::count;
use streambus_terminal::progress::printing;

use crate::cluster::config::print_notes;
use crate::confirm::Consent;
use crate::connect::{connect, pair};
use crate::{CliError, shortfall};

/// Create a topic or a view.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "create")]
pub(super) struct Create {
    /// the topic's name
    #[argh(positional)]
    name: String,
    /// how many partitions (default: the broker's)
    #[argh(option, short = 'p')]
    partitions: Option<i32>,
    /// how many replicas of each (default: the broker's, usually 3 or one on each node)
    #[argh(option, short = 'r')]
    replication_factor: Option<i16>,
    /// a setting as NAME=VALUE; may be repeated; -c and --config are the same. A view takes
    /// view.of=TOPIC and a filter, such as view.keys=A,B
    #[argh(option, short = 's')]
    set: Vec<String>,
    /// the same as --set
    #[argh(option, short = 'c', hidden_help)]
    config: Vec<String>,
    /// no error if the topic exists already
    #[argh(switch)]
    if_not_exists: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Create {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let settings = self.set.iter().chain(&self.config);
        let configs = settings.map(|text| pair("--set", text));
        let new = NewTopic {
            name: self.name.clone(),
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            configs: configs.collect::<Result<_, _>>()?,
            ..NewTopic::default()
        };
        let mut client = connect(&self.bootstrap)?;
        match topics::create(&mut client, &new, false) {
            Err(error) if self.if_not_exists && error.kind == ErrorKind::Exists => {
                eprintln!("topic {} exists already", self.name);
                return Ok(());
            }
            created => created?,
        };
        let describe = client.check_right(RightQuery {
            operation: AclOperation::Describe,
            resource_type: ResourceType::Topic,
            name: &self.name,
            is_quiet: true,
            change: None,
        });
        if describe.is_ok_and(|it| !it.is_allowed) {
            eprintln!("topic {} created; this user may not describe it", self.name);
            return Ok(());
        }
        let topic = client.wait_for_topic(&self.name)?;
        if let Some(base) = &topic.view_of {
            let partitions = count(topic.partitions.len() as u64, "partition");
            eprintln!("view {} created with the {partitions} of {base}", self.name);
            print_notes(views::closed_note(&mut client, &topic).as_slice());
            return Ok(());
        }
        let first = topic.partitions.values().next();
        let replicas = first.map_or(0, |partition| partition.replicas.len());
        // The topic exists, so a failed question about it is no failure of the command.
        let settings = client.describe_configs(&ConfigResource::Topic(self.name.clone()), false);
        let mut settings = settings.into_iter().flatten();
        let in_sync_min = settings.find(|setting| setting.name == IN_SYNC_MIN);
        let in_sync_min = in_sync_min.and_then(|setting| setting.value);
        eprintln!(
            "topic {} created with {}, replication factor {replicas}{}",
            self.name,
            count(topic.partitions.len() as u64, "partition"),
            in_sync_min.map_or_else(String::new, |value| format!(", {IN_SYNC_MIN}={value}")),
        );
        print_notes(&without_effect(new.configs.iter().map(|(name, _)| name)));
        let shortfalls = Shortfall::among(&mut client, &[topic]).unwrap_or_default();
        eprint!("{}", shortfall::to_text(&shortfalls));
        Ok(())
    }
}

/// Change a topic: add partitions, change settings or the number of replicas.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "alter")]
pub(super) struct Alter {
    /// the topic's name
    #[argh(positional)]
    name: String,
    /// the new number of partitions, more than now
    #[argh(option, short = 'p')]
    partitions: Option<i32>,
    /// the new number of replicas of each; waits until they are copied
    #[argh(option, short = 'r')]
    replication_factor: Option<i16>,
    /// a setting as NAME=VALUE; may be repeated; -c and --config are the same
    #[argh(option, short = 's')]
    set: Vec<String>,
    /// the same as --set
    #[argh(option, short = 'c', hidden_help)]
    config: Vec<String>,
    /// a setting to return to its default; may be repeated
    #[argh(option, short = 'd')]
    unset: Vec<String>,
    /// items to add to a list, as in view.keys=A,B; may be repeated
    #[argh(option)]
    add: Vec<String>,
    /// items to remove from a list, in the same form; may be repeated
    #[argh(option)]
    remove: Vec<String>,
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

impl Alter {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let set = self.set.iter().chain(&self.config).map(|text| {
            let (name, value) = pair("--set", text)?;
            Ok(ConfigChange {
                name,
                operation: ConfigOperation::Set(value),
            })
        });
        let mut changes = set.collect::<Result<Vec<_>, CliError>>()?;
        changes.extend(self.unset.iter().map(|name| ConfigChange {
            name: name.clone(),
            operation: ConfigOperation::Delete,
        }));
        let added = lists("--add", &self.add)?;
        let removed = lists("--remove", &self.remove)?;
        for name in added.keys().chain(removed.keys()).collect::<BTreeSet<_>>() {
            let add = added.get(name).map(String::as_str);
            let remove = removed.get(name).map(String::as_str);
            changes.extend(views::list_changes(name, add, remove));
        }
        if changes.is_empty() && self.partitions.is_none() && self.replication_factor.is_none() {
            return Err(CliError::Refused(
                "nothing to alter: give --partitions, --replication-factor, --set or --unset, or for a list --add or --remove"
                    .to_owned(),
            ));
        }
        let mut client = connect(&self.bootstrap)?;
        let edit = TopicEdit {
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            settings: changes,
        };
        let preview = || {
            edit.begin(&mut client, &self.name, true)?;
            let owner = SettingsOwner::Topic(&self.name);
            Ok(Preview::of_settings(&mut client, owner, &edit.settings))
        };
        if !Consent::of(self.dry_run, self.yes).given(preview)? {
            return Ok(());
        }
        edit.begin(&mut client, &self.name, false)?;
        if let Some(factor) = edit.replication_factor {
            resize::change(&mut client, &self.name, factor, &mut printing())?;
        }
        eprintln!("topic {} altered", self.name);
        print_notes(&set_without_effect(&edit.settings));
        Ok(())
    }
}

/// The items that a repeated flag gives for each list, with commas.
fn lists(flag: &str, given: &[String]) -> Result<BTreeMap<String, String>, CliError> {
    let mut lists = BTreeMap::new();
    for text in given {
        let (name, items) = pair(flag, text)?;
        let earlier = lists.remove(&name).map_or_default(|it: String| it + ",");
        lists.insert(name, earlier + &items);
    }
    Ok(lists)
}

/// Delete topics with all their records and their views.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
pub(super) struct DeleteTopics {
    /// the topics' names
    #[argh(positional)]
    names: Vec<String>,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// no error if a topic does not exist
    #[argh(switch)]
    if_exists: bool,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DeleteTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.names.is_empty() {
            return Err(CliError::Refused("name the topics to delete".to_owned()));
        }
        let mut client = connect(&self.bootstrap)?;
        if !Consent::of(self.dry_run, self.yes).given(|| self.preview(&mut client))? {
            return Ok(());
        }
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let outcomes = topics::delete(&mut client, &names)?;
        let tolerated = self.if_exists.then_some(ErrorKind::NotFound);
        check(outcomes, tolerated, |name| {
            eprintln!("topic {name} deleted");
        })
    }

    fn preview(&self, client: &mut Client) -> Result<Preview, CliError> {
        let mut found = Vec::new();
        for name in BTreeSet::from_iter(&self.names) {
            match topics::find(client, name) {
                Err(error) if self.if_exists && error.kind == ErrorKind::NotFound => {}
                topic => found.push(topic?),
            }
            check_may_delete(client, name)?;
        }
        Ok(Preview::of_topic_deletion(client, &found)?)
    }
}

/// Fails if the user may not delete a topic or its records. A dry run sends no request that would.
pub(super) fn check_may_delete(client: &mut Client, name: &str) -> Result<(), CliError> {
    let right = RightQuery {
        operation: AclOperation::Delete,
        resource_type: ResourceType::Topic,
        name,
        is_quiet: false,
        change: None,
    };
    match client.check_right(right) {
        // Kafka can't be asked.
        Ok(_) | Err(ClientError::Unsupported(_)) => Ok(()),
        Err(denied) => Err(denied.into()),
    }
}

/// Calls a function for each topic that succeeded. Then returns the first error that is not
/// tolerated.
fn check(
    outcomes: Vec<(String, Result<(), OperationError>)>,
    tolerated: Option<ErrorKind>,
    mut done: impl FnMut(&str),
) -> Result<(), CliError> {
    let mut refused = None;
    for (what, outcome) in outcomes {
        match outcome {
            Ok(()) => done(&what),
            Err(refusal) if Some(refusal.kind) == tolerated => {}
            Err(refusal) => {
                refused.get_or_insert(refusal);
            }
        }
    }
    refused.map_or(Ok(()), |error| Err(error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_refusal_is_tolerated() {
        // Proves that --if-exists ignores exactly one kind of error, and that successes are still
        // printed.
        let checked = |kind: ErrorKind, tolerated| {
            let outcomes = vec![
                ("b".to_owned(), Err(kind.because("no"))),
                ("a".to_owned(), Ok(())),
            ];
            let mut done = Vec::new();
            let result = check(outcomes, tolerated, |name| done.push(name.to_owned()));
            (result.is_ok(), done)
        };
        let tolerated = Some(ErrorKind::NotFound);
        let names = vec!["a".to_owned()];
        assert_eq!(
            checked(ErrorKind::NotFound, tolerated),
            (true, names.clone())
        );
        assert_eq!(checked(ErrorKind::NotFound, None), (false, names.clone()));
        assert_eq!(checked(ErrorKind::Forbidden, tolerated), (false, names));
    }
}
