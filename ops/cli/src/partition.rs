//! `streambus partition`: where partitions are, and who leads them.

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_client::{
    blocking::{Client, Election, Outcome},
    error::ClientError,
    partition::TopicPartition,
    router::Topic,
};
use streambus_proto::{error_code::ErrorCode, ids::BrokerId};

use crate::{
    CliError, Format,
    connect::{connect, find_topic, local_broker, no_partition},
    output::{print, table},
};

/// Where partitions are, and who leads them.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "partition")]
pub struct PartitionCommand {
    #[argh(subcommand)]
    verb: PartitionVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum PartitionVerb {
    List(ListPartitions),
    Move(ReassignPartition),
    TransferLeader(TransferLeader),
}

/// List partitions with their leaders, replicas and reassignments.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListPartitions {
    /// only these topics
    #[argh(positional)]
    topics: Vec<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Move a partition to other brokers. Its old replicas stay until the new ones are complete.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "move")]
struct ReassignPartition {
    /// the topic's name
    #[argh(positional)]
    topic: String,
    /// the partition's number
    #[argh(positional)]
    partition: i32,
    /// the brokers that get the replicas, with commas, the preferred leader first
    #[argh(option)]
    to: Option<String>,
    /// cancel the reassignment that is under way
    #[argh(switch)]
    cancel: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Let another replica lead a partition, now and in future.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "transfer-leader")]
struct TransferLeader {
    /// the topic's name
    #[argh(positional)]
    topic: String,
    /// the partition's number
    #[argh(positional)]
    partition: i32,
    /// the broker that leads afterwards; it must have a replica
    #[argh(option)]
    to: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl PartitionCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            PartitionVerb::List(list) => list.run(),
            PartitionVerb::Move(wanted) => wanted.run(),
            PartitionVerb::TransferLeader(transfer) => transfer.run(),
        }
    }
}

/// `adding` returns the replicas that a reassignment adds to a partition.
fn to_json<'a>(topics: &[Topic], adding: impl Fn(&Topic, i32) -> Option<&'a [BrokerId]>) -> Value {
    let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let mut rows = Vec::new();
    for topic in topics {
        rows.extend(topic.partitions.values().map(|partition| {
            json!({
                "topic": &*topic.name,
                "partition": partition.index,
                "leader": partition.leader.map(|leader| leader.0),
                "replicas": numbers(&partition.replicas),
                "in_sync": numbers(&partition.in_sync),
                "moves_to": adding(topic, partition.index).map(numbers),
            })
        }));
    }
    rows.into()
}

impl ListPartitions {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let topics = if self.topics.is_empty() {
            client.list_topics()?
        } else {
            let names = self.topics.iter();
            let found = names.map(|name| find_topic(&mut client, name));
            found.collect::<Result<_, _>>()?
        };
        let moving = client.moving_partitions()?;
        let adding = |topic: &Topic, index| {
            let mut moving = moving.iter();
            let own = TopicPartition::new(&*topic.name, index);
            let found = moving.find(|one| one.partition == own);
            found.map(|found| &found.adding[..])
        };
        if self.format == Format::Json {
            let text = format!("{}\n", to_json(&topics, adding));
            return print(&text).map(drop).map_err(CliError::Output);
        }
        let mut rows = Vec::new();
        for topic in &topics {
            for partition in topic.partitions.values() {
                let leader = partition.leader.map(|leader| leader.to_string());
                rows.push(vec![
                    topic.name.to_string(),
                    partition.index.to_string(),
                    leader.unwrap_or_else(|| "none".to_owned()),
                    ids(&partition.replicas),
                    ids(&partition.in_sync),
                    adding(topic, partition.index).map_or_else(|| "-".to_owned(), ids),
                ]);
            }
        }
        let heads = [
            "TOPIC",
            "PARTITION",
            "LEADER",
            "REPLICAS",
            "IN-SYNC",
            "MOVES-TO",
        ];
        print(&table(&heads, &rows))
            .map(drop)
            .map_err(CliError::Output)
    }
}

impl ReassignPartition {
    fn run(&self) -> Result<(), CliError> {
        let to = match (&self.to, self.cancel) {
            (Some(text), false) => Some(brokers(text)?),
            (None, true) => None,
            _ => {
                let message = "give either --to with the brokers, or --cancel";
                return Err(CliError::Refused(message.to_owned()));
            }
        };
        let mut client = connect(&self.bootstrap)?;
        let partition = find_partition(&mut client, &self.topic, self.partition)?;
        let verb = if to.is_some() { "moves" } else { "stays" };
        check(client.move_partitions(vec![(partition.0.clone(), to)])?)?;
        eprintln!(
            "{} {verb}; `streambus partition list {}` shows where it is",
            partition.0, self.topic
        );
        Ok(())
    }
}

impl TransferLeader {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let (partition, replicas) = find_partition(&mut client, &self.topic, self.partition)?;
        let leader = BrokerId(self.to);
        if !replicas.contains(&leader) {
            return Err(CliError::Refused(format!(
                "--to {leader} is refused: {partition} has its replicas on {}",
                ids(&replicas)
            )));
        }
        // The first replica is the preferred leader.
        let others = replicas.iter().filter(|broker| **broker != leader);
        let order = std::iter::once(&leader).chain(others).copied().collect();
        check(client.move_partitions(vec![(partition.clone(), Some(order))])?)?;
        let mut elected = client.elect_leaders(vec![partition.clone()], Election::Preferred)?;
        // The controller may have been faster.
        elected.retain(|(_, outcome)| {
            !outcome
                .as_ref()
                .is_err_and(|refusal| refusal.code == ErrorCode::ElectionNotNeeded)
        });
        check(elected)?;
        eprintln!("broker {leader} leads {partition}");
        Ok(())
    }
}

fn check(outcomes: Vec<Outcome>) -> Result<(), CliError> {
    for (what, outcome) in outcomes {
        outcome.map_err(|refusal| ClientError::Refused { what, refusal })?;
    }
    Ok(())
}

/// Finds a partition and its replicas.
fn find_partition(
    client: &mut Client,
    topic: &str,
    index: i32,
) -> Result<(TopicPartition, Vec<BrokerId>), CliError> {
    let found = find_topic(client, topic)?;
    let partition = found.partitions.get(&index);
    let partition = partition.ok_or_else(|| no_partition(topic, index, found.partitions.len()))?;
    Ok((
        TopicPartition::new(topic, index),
        partition.replicas.clone(),
    ))
}

fn brokers(text: &str) -> Result<Vec<BrokerId>, CliError> {
    let ids = text.split(',').map(|id| id.trim().parse().map(BrokerId));
    ids.collect::<Result<_, _>>().map_err(|_| {
        CliError::Refused(format!(
            "--to {text} is refused: it must be broker ids with commas, for instance 0,1000"
        ))
    })
}

fn ids(brokers: &[BrokerId]) -> String {
    let ids: Vec<String> = brokers.iter().map(BrokerId::to_string).collect();
    ids.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_numbers_with_commas() {
        // Proves what is accepted, and that the error has an example.
        let ids = brokers("1000, 0").expect("two brokers");
        assert_eq!(ids, [BrokerId(1_000), BrokerId(0)]);
        for wrong in ["", "a", "1,,2"] {
            let error = brokers(wrong).expect_err(wrong).to_string();
            assert!(error.ends_with("for instance 0,1000"), "{error}");
        }
    }
}
