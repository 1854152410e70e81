//! Creates, changes and deletes topics.

use argh::{ArgsInfo, FromArgs};
use streambus_client::{
    blocking::{ConfigChange, ConfigOperation, ConfigResource, NewTopic, Outcome},
    error::ClientError,
};
use streambus_proto::error_code::ErrorCode;

use super::factor;
use crate::{
    CliError,
    confirm::confirm_deletion,
    connect::{connect, local_broker, pair},
    output::count,
    shortfall::Shortfalls,
};

/// The setting that says how many replicas must be in sync.
pub(super) const IN_SYNC_MIN: &str = "min.insync.replicas";

/// Create a topic.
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
    /// a setting as NAME=VALUE; may be repeated; -c and --config are the same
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
        let outcomes = client.create_topics(std::slice::from_ref(&new), false)?;
        let tolerated = self.if_not_exists.then_some(ErrorCode::TopicAlreadyExists);
        let mut made = false;
        check(outcomes, tolerated, |_| made = true)?;
        if !made {
            eprintln!("topic {} exists already", self.name);
            return Ok(());
        }
        let topic = client.wait_for_topic(&self.name)?;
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
        let shortfalls = Shortfalls::of(&mut client, &[topic]).unwrap_or_default();
        eprint!("{}", shortfalls.to_text());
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
        if changes.is_empty() && self.partitions.is_none() && self.replication_factor.is_none() {
            return Err(CliError::Refused(
                "nothing to alter: give --partitions, --replication-factor, --set or --unset"
                    .to_owned(),
            ));
        }
        let mut client = connect(&self.bootstrap)?;
        if let Some(replicas) = self.replication_factor {
            factor::check(&mut client, &self.name, replicas)?;
        }
        if !changes.is_empty() {
            client.alter_configs(&ConfigResource::Topic(self.name.clone()), &changes, false)?;
        }
        if let Some(partitions) = self.partitions {
            client.create_partitions(&self.name, partitions, &[])?;
        }
        if let Some(replicas) = self.replication_factor {
            factor::change(
                &mut client,
                &self.name,
                replicas,
                &mut crate::reassign::printing(),
            )?;
        }
        eprintln!("topic {} altered", self.name);
        Ok(())
    }
}

/// Delete topics and all their records.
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
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DeleteTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.names.is_empty() {
            return Err(CliError::Refused("name the topics to delete".to_owned()));
        }
        if !self.yes {
            confirm_deletion(&format!("{} and all records", self.names.join(", ")))?;
        }
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let outcomes = connect(&self.bootstrap)?.delete_topics(&names)?;
        let tolerated = self.if_exists.then_some(ErrorCode::UnknownTopicOrPartition);
        check(outcomes, tolerated, |name| {
            eprintln!("topic {name} deleted");
        })
    }
}

/// Calls a function for each topic that succeeded. Then returns the first error that is not
/// tolerated.
fn check(
    outcomes: Vec<Outcome>,
    tolerated: Option<ErrorCode>,
    mut done: impl FnMut(&str),
) -> Result<(), CliError> {
    let mut refused = None;
    for (what, outcome) in outcomes {
        match outcome {
            Ok(()) => done(&what),
            Err(refusal) if Some(refusal.code) == tolerated => {}
            Err(refusal) => {
                refused.get_or_insert(ClientError::Refused { what, refusal });
            }
        }
    }
    refused.map_or(Ok(()), |error| Err(error.into()))
}

#[cfg(test)]
mod tests {
    use streambus_client::error::Refusal;

    use super::*;

    #[test]
    fn only_the_named_refusal_is_tolerated() {
        // Proves that --if-not-exists ignores exactly one error code, and that successes are still
        // printed.
        let checked = |code, tolerated| {
            let refusal = Refusal {
                code,
                message: None,
            };
            let outcomes = vec![("b".to_owned(), Err(refusal)), ("a".to_owned(), Ok(()))];
            let mut done = Vec::new();
            let result = check(outcomes, tolerated, |name| done.push(name.to_owned()));
            (result.is_ok(), done)
        };
        let tolerated = Some(ErrorCode::TopicAlreadyExists);
        let names = vec!["a".to_owned()];
        assert_eq!(
            checked(ErrorCode::TopicAlreadyExists, tolerated),
            (true, names.clone())
        );
        assert_eq!(
            checked(ErrorCode::TopicAlreadyExists, None),
            (false, names.clone())
        );
        assert_eq!(
            checked(ErrorCode::InvalidPartitions, tolerated),
            (false, names)
        );
    }
}
