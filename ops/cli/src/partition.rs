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
use streambus_rules::rebalance::Site;

use crate::{
    CliError, Format,
    connect::{connect_to_all, find_topic, local_broker, no_partition},
    node::{Node, no_node},
    output::{print, table},
    survey::Survey,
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
        let mut client = connect_to_all(&self.bootstrap)?;
        let topics = if self.topics.is_empty() {
            client.list_topics()?
        } else {
            let names = self.topics.iter();
            let found = names.map(|name| find_topic(&mut client, name));
            found.collect::<Result<_, _>>()?
        };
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
        let partition = find_partition(&mut client, &self.topic, self.partition)?;
        let to = wanted.map(|wanted| wanted.brokers(&Survey::take(&mut client)?, &partition.1));
        let to = to.transpose()?;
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
        let (wanted, flag) = match (self.to, self.to_node) {
            (Some(id), None) => (Holders::Brokers(vec![BrokerId(id)]), format!("--to {id}")),
            (None, Some(node)) => (Holders::Nodes(vec![node]), format!("--to-node {node}")),
            _ => {
                let message = "give either --to with a broker, or --to-node with a node";
                return Err(CliError::Refused(message.to_owned()));
            }
        };
        let mut client = connect_to_all(&self.bootstrap)?;
        let (partition, replicas) = find_partition(&mut client, &self.topic, self.partition)?;
        let leader = wanted.brokers(&Survey::take(&mut client)?, &replicas)?[0];
        if !replicas.contains(&leader) {
            return Err(CliError::Refused(format!(
                "{flag} is refused: {partition} has its replicas on {}; --to takes such a broker id, --to-node the number of its node",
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

/// Where replicas should be. Number 1 may be a core of node 0, or node 1, so the flag says which.
enum Holders {
    Brokers(Vec<BrokerId>),
    Nodes(Vec<i32>),
}

impl Holders {
    /// Their brokers, for a partition with these replicas. A replica that stays keeps its core.
    fn brokers(self, survey: &Survey, replicas: &[BrokerId]) -> Result<Vec<BrokerId>, CliError> {
        let numbers = match self {
            Holders::Nodes(numbers) => numbers,
            Holders::Brokers(brokers) => {
                let mut nodes = survey.nodes.iter();
                let own = |node: &&Node| brokers.iter().filter(|id| node.ids.contains(id)).count();
                return match nodes.find(|node| own(node) > 1) {
                    None => Ok(brokers),
                    Some(node) => Err(CliError::Refused(format!(
                        "--to {} is refused: it names node {} more than once, and a node holds one replica; --to-nodes takes node numbers",
                        ids(&brokers),
                        node.number
                    ))),
                };
            }
        };
        let loads = survey.layout.loads();
        let broker = |number: i32| {
            let node = survey.nodes.iter().position(|node| node.number == number);
            let node = node.ok_or_else(|| no_node(number))?;
            let own = replicas
                .iter()
                .find(|id| survey.nodes[node].ids.contains(id));
            let core = (0..loads[node].len()).min_by_key(|core| loads[node][*core].replicas);
            let core = core.unwrap_or(0);
            Ok(own.map_or_else(|| survey.broker(Site { node, core }), |own| *own))
        };
        numbers.into_iter().map(broker).collect()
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

/// Broker ids with commas.
pub(crate) fn ids(brokers: &[BrokerId]) -> String {
    let ids: Vec<String> = brokers.iter().map(BrokerId::to_string).collect();
    ids.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_and_brokers_are_never_confused() {
        // Node 1 has a replica on its second core, and node 0 has work on its first.
        let on = |replicas| [replicas, &[][..], &[]];
        let survey = crate::survey::tests::survey(&[2, 2], &[on(&[1_001]), on(&[0])]);
        let found = |holders: Result<Holders, CliError>| {
            let brokers = holders.and_then(|it| it.brokers(&survey, &[BrokerId(1_001)]));
            brokers.map_or_else(|error| error.to_string(), |brokers| ids(&brokers))
        };
        assert_eq!(found(nodes("1, 0").map(Holders::Nodes)), "1001,1");
        assert_eq!(found(brokers("1,1000").map(Holders::Brokers)), "1,1000");
        for (holders, part) in [
            (
                brokers("0,1").map(Holders::Brokers),
                "node 0 more than once",
            ),
            (nodes("1000").map(Holders::Nodes), "there is no node 1000"),
            (nodes("1,1").map(Holders::Nodes), "different node numbers"),
            (nodes("").map(Holders::Nodes), "different node numbers"),
        ] {
            let error = found(holders);
            assert!(error.contains(part), "{error}");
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
