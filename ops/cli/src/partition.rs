//! `streambus partition`: where partitions are, and who leads them.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::nodes::ids;
use streambus_operations::reassignments::Holders;
use streambus_operations::results::{PartitionView, broker_numbers};
use streambus_operations::{reassignments, topics};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{print, table};

use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;
use crate::{CliError, json};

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
    /// the same as node numbers; each node uses its least loaded core
    #[argh(option)]
    to_nodes: Option<String>,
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
    to: Option<i32>,
    /// the same as a node number
    #[argh(option)]
    to_node: Option<i32>,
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

#[derive(Serialize)]
struct ListedPartition<'a> {
    topic: &'a str,
    /// Without offsets and size, so that the command waits for no leader.
    #[serde(flatten)]
    view: PartitionView,
    /// The replicas that a reassignment adds.
    moves_to: Option<Vec<i32>>,
}

/// `adding` returns the replicas that a reassignment adds to a partition.
fn to_json<'a>(topics: &[Topic], adding: impl Fn(&Topic, i32) -> Option<&'a [BrokerId]>) -> String {
    let mut rows = Vec::new();
    for topic in topics {
        rows.extend(topic.partitions.values().map(|partition| ListedPartition {
            topic: &topic.name,
            view: PartitionView::of(partition, &[]),
            moves_to: adding(topic, partition.index).map(broker_numbers),
        }));
    }
    json::line(&rows)
}

impl ListPartitions {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let topics = topics::named_or_all(&mut client, &self.topics)?;
        if self.topics.is_empty() {
            note_hidden_topics(&mut client);
        }
        let moving = match client.moving_partitions() {
            Err(ClientError::Refused { refusal, .. })
                if refusal.code == ErrorCode::ClusterAuthorizationFailed =>
            {
                eprintln!("reassignments are left out: the user may not describe the cluster");
                Vec::new()
            }
            moving => moving?,
        };
        let adding = |topic: &Topic, index| {
            let mut moving = moving.iter();
            let own = TopicPartition::new(&*topic.name, index);
            let found = moving.find(|one| one.partition == own);
            found.map(|found| &found.adding[..])
        };
        if self.format == Format::Json {
            let text = to_json(&topics, adding);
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
        let wanted = match (&self.to, &self.to_nodes, self.cancel) {
            (Some(text), None, false) => Some(Holders::Brokers(brokers(text)?)),
            (None, Some(text), false) => Some(Holders::Nodes(nodes(text)?)),
            (None, None, true) => None,
            _ => {
                let message =
                    "give either --to with the brokers, --to-nodes with the nodes, or --cancel";
                return Err(CliError::Refused(message.to_owned()));
            }
        };
        let mut client = connect_to_all(&self.bootstrap)?;
        let partition = TopicPartition::new(&*self.topic, self.partition);
        let verb = if let Some(to) = wanted {
            reassignments::begin(&mut client, vec![(partition.clone(), to)], false)?;
            "moves"
        } else {
            reassignments::cancel(&mut client, &partition, false)?;
            "stays"
        };
        eprintln!(
            "{partition} {verb}; `streambus partition list {}` shows where it is",
            self.topic
        );
        Ok(())
    }
}

impl TransferLeader {
    fn run(&self) -> Result<(), CliError> {
        let wanted = match (self.to, self.to_node) {
            (Some(id), None) => Holders::Brokers(vec![BrokerId(id)]),
            (None, Some(node)) => Holders::Nodes(vec![node]),
            _ => {
                let message = "give either --to with a broker, or --to-node with a node";
                return Err(CliError::Refused(message.to_owned()));
            }
        };
        let mut client = connect_to_all(&self.bootstrap)?;
        let partition = TopicPartition::new(&*self.topic, self.partition);
        let leader = reassignments::transfer_leader(&mut client, &partition, wanted)?;
        eprintln!("broker {leader} leads {partition}");
        Ok(())
    }
}

fn brokers(text: &str) -> Result<Vec<BrokerId>, CliError> {
    let ids = text.split(',').map(|id| id.trim().parse().map(BrokerId));
    ids.collect::<Result<_, _>>().map_err(|_| {
        CliError::Refused(format!(
            "--to {text} is refused: it must be broker ids with commas, for instance 0,1000"
        ))
    })
}

fn nodes(text: &str) -> Result<Vec<i32>, CliError> {
    let numbers = text.split(',').map(|number| number.trim().parse().ok());
    let numbers: Option<Vec<i32>> = numbers.collect();
    let differ = |all: &Vec<i32>| (1..all.len()).all(|at| !all[..at].contains(&all[at]));
    numbers.filter(differ).ok_or_else(|| {
        CliError::Refused(format!(
            "--to-nodes {text} is refused: it must be different node numbers with commas, for instance 0,1"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_different_numbers() {
        assert_eq!(nodes("1, 0").unwrap(), [1, 0]);
        for wrong in ["1,1", ""] {
            let error = nodes(wrong).unwrap_err().to_string();
            assert!(error.contains("different node numbers"), "{error}");
        }
    }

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
