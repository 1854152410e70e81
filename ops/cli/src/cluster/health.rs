//! Shows whether all partitions have their leaders and replicas.

use std::{collections::BTreeMap, thread::sleep, time::Duration};

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::{blocking::Client, router::Topic};

use crate::{
    CliError, Format,
    connect::{connect_to_all, local_broker},
    node::{Node, known_topics},
    output::{count, print},
    shortfall::Shortfalls,
};

/// How often `--watch` looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The most nodes, topics or partitions of a topic that a line names. JSON has all.
const SHOWN_MAX: usize = 10;

/// Show whether all nodes run, and every partition has a leader and all its replicas;
/// the exit code is 0 if so, else 1.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "health")]
pub(super) struct Health {
    /// show it again each second, and wait for a broker that does not answer
    #[argh(switch)]
    watch: bool,
    /// with --watch: end as soon as the cluster is healthy
    #[argh(switch)]
    exit_when_healthy: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl Health {
    pub(super) fn run(&self) -> Result<bool, CliError> {
        let mut client = None;
        loop {
            let report = match self.look(&mut client) {
                // The broker may be starting.
                Err(error @ CliError::Client { .. }) if self.watch => {
                    eprintln!("{error}; trying again");
                    sleep(LOOK_EVERY);
                    continue;
                }
                report => report?,
            };
            let text = match self.format {
                Format::Text => report.to_text(),
                Format::Json => report.to_json(),
            };
            let is_read = print(&text).map_err(CliError::Output)?;
            let is_healthy = report.is_healthy();
            if !self.watch || !is_read || (self.exit_when_healthy && is_healthy) {
                return Ok(is_healthy);
            }
            sleep(LOOK_EVERY);
        }
    }

    /// Asks the cluster. Keeps the client for the next call, unless it failed.
    fn look(&self, kept: &mut Option<Client>) -> Result<HealthReport, CliError> {
        let mut client = kept
            .take()
            .map_or_else(|| connect_to_all(&self.bootstrap), Ok)?;
        let (mut report, topics) = HealthReport::with_topics(&mut client)?;
        report.shortfalls = Shortfalls::of(&mut client, &topics)?;
        *kept = Some(client);
        Ok(report)
    }
}

/// The indexes of some partitions, by topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PartitionList(pub BTreeMap<String, Vec<i32>>);

impl PartitionList {
    /// Adds a partition.
    pub fn add(&mut self, topic: &str, index: i32) {
        self.0.entry(topic.to_owned()).or_default().push(index);
    }

    /// The number of partitions.
    pub fn count(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    /// The first of them, for people.
    pub fn to_text(&self) -> String {
        let topics = self.0.iter();
        some_of(topics.map(|(topic, indexes)| format!("{topic} ({})", some_of(indexes.iter()))))
    }
}

/// The first items, with commas, and the number of the others.
fn some_of(items: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = items.len().saturating_sub(SHOWN_MAX);
    let shown = items.take(SHOWN_MAX).map(|item| item.to_string());
    let rest = (more > 0).then(|| format!("and {more} more"));
    shown.chain(rest).collect::<Vec<_>>().join(", ")
}

/// What is wrong with the nodes and partitions.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// The number of partitions.
    pub partitions: usize,
    /// Partitions that can't be written or read.
    pub leaderless: PartitionList,
    /// Partitions with replicas that lack records.
    pub incomplete: PartitionList,
    /// Partitions that are being reassigned.
    pub moving: PartitionList,
    /// Nodes that are out of service.
    pub nodes_down: Vec<i32>,
    /// Nodes whose replicas have left ISRs because of their disks.
    pub slow_disks: Vec<i32>,
    /// The voters, if no controller answers.
    pub silent_voters: Option<Vec<i32>>,
    /// They are shown, but are no trouble: a single node has them for good.
    shortfalls: Shortfalls,
}

impl HealthReport {
    /// Asks the cluster.
    ///
    /// # Errors
    /// If the cluster does not answer, or refuses.
    pub fn new(client: &mut Client) -> Result<HealthReport, CliError> {
        Ok(HealthReport::with_topics(client)?.0)
    }

    fn with_topics(client: &mut Client) -> Result<(HealthReport, Vec<Topic>), CliError> {
        let moving = client.moving_partitions()?;
        let nodes = Node::all(client)?;
        let topics = known_topics(client, &nodes)?;
        let mut report = HealthReport::of(topics.as_deref().unwrap_or_default());
        for one in &moving {
            report.moving.add(&one.partition.topic, one.partition.index);
        }
        for node in &nodes {
            if node.brokers.is_empty() {
                report.nodes_down.push(node.number);
            } else if report.incomplete.count() > 0 && node.state(client)? == "slow-disk" {
                report.slow_disks.push(node.number);
            }
        }
        if topics.is_none() {
            let voters = nodes.iter().filter(|node| node.role == "voter");
            report.silent_voters = Some(voters.map(|node| node.number).collect());
        }
        Ok((report, topics.unwrap_or_default()))
    }

    fn of(topics: &[Topic]) -> HealthReport {
        let mut report = HealthReport::default();
        for topic in topics {
            report.partitions += topic.partitions.len();
            for one in topic.partitions.values() {
                if one.leader.is_none() {
                    report.leaderless.add(&topic.name, one.index);
                }
                if one.in_sync.len() < one.replicas.len() {
                    report.incomplete.add(&topic.name, one.index);
                }
            }
        }
        report
    }

    /// Whether nothing is wrong.
    pub fn is_healthy(&self) -> bool {
        let lists = [&self.leaderless, &self.incomplete, &self.moving];
        lists.iter().all(|list| list.count() == 0)
            && self.nodes_down.is_empty()
            && self.silent_voters.is_none()
    }

    /// One line of numbers, and one more for each kind of trouble.
    fn to_text(&self) -> String {
        let word = if self.is_healthy() {
            "healthy"
        } else {
            "not healthy"
        };
        if let Some(voters) = &self.silent_voters {
            return format!(
                "{word}: no controller answers\n  more than half of these nodes must run and reach each other: {}\n",
                some_of(voters.iter())
            );
        }
        let cause = match self.nodes_down.len() {
            0 => String::new(),
            down => format!("{} down, ", count(down as u64, "node")),
        };
        let summary = format!(
            "{word}: {cause}{}, {} without a leader, {} with replicas out of sync, {} moving\n",
            count(self.partitions as u64, "partition"),
            self.leaderless.count(),
            self.incomplete.count(),
            self.moving.count()
        );
        let troubles = [
            ("nodes down", some_of(self.nodes_down.iter())),
            (
                "nodes with a full or slow disk",
                some_of(self.slow_disks.iter()),
            ),
            ("without a leader", self.leaderless.to_text()),
            ("with replicas out of sync", self.incomplete.to_text()),
            ("being reassigned", self.moving.to_text()),
        ];
        let troubles = troubles.iter().filter(|(_, names)| !names.is_empty());
        let lines = troubles.map(|(what, names)| format!("  {what}: {names}\n"));
        let lines = lines.chain([self.shortfalls.to_text()]);
        std::iter::once(summary).chain(lines).collect()
    }

    fn to_json(&self) -> String {
        let mut value = json!({
            "healthy": self.is_healthy(),
            "partitions": self.partitions,
            "leaderless": self.leaderless.count(),
            "incomplete": self.incomplete.count(),
            "moving": self.moving.count(),
            "nodes_down": self.nodes_down.len(),
            "has_controller": self.silent_voters.is_none(),
            "details": {
                "leaderless": self.leaderless.0,
                "incomplete": self.incomplete.0,
                "moving": self.moving.0,
                "nodes_down": self.nodes_down,
                "slow_disks": self.slow_disks,
            },
        });
        self.shortfalls.add_to(&mut value);
        format!("{value}\n")
    }
}

#[cfg(test)]
mod tests {
    use streambus_client::router::Partition;
    use streambus_proto::ids::{BrokerId, LeaderEpoch, TopicId};

    use super::*;

    #[test]
    fn each_kind_of_trouble_is_counted_and_named() {
        // Proves the report of three partitions, and both forms (golden).
        let partition = |index, leader: Option<i32>, in_sync: &[i32]| Partition {
            index,
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(0),
            replicas: vec![BrokerId(0), BrokerId(1)],
            in_sync: in_sync.iter().map(|id| BrokerId(*id)).collect(),
        };
        let partitions = [
            partition(0, Some(0), &[0, 1]),
            partition(1, Some(0), &[0]),
            partition(2, None, &[1]),
        ];
        let topic = |partitions: &[Partition]| Topic {
            name: "t".into(),
            id: TopicId::ZERO,
            is_internal: false,
            partitions: partitions
                .iter()
                .map(|one| (one.index, one.clone()))
                .collect::<BTreeMap<_, _>>(),
        };
        let mut ill = HealthReport::of(&[topic(&partitions)]);
        ill.moving.add("t", 1);
        ill.nodes_down = (0..12).collect();
        assert_eq!(
            ill.to_text().lines().collect::<Vec<_>>(),
            [
                "not healthy: 12 nodes down, 3 partitions, 1 without a leader, 2 with replicas out of sync, 1 moving",
                "  nodes down: 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, and 2 more",
                "  without a leader: t (2)",
                "  with replicas out of sync: t (1, 2)",
                "  being reassigned: t (1)",
            ]
        );
        assert!(ill.to_json().contains(r#""incomplete":{"t":[1,2]}"#));
        let well = HealthReport::of(&[topic(&partitions[..1])]);
        assert_eq!(well.to_text().lines().count(), 1);
        assert_eq!(
            well.to_json(),
            concat!(
                r#"{"details":{"incomplete":{},"leaderless":{},"moving":{},"nodes_down":[],"slow_disks":[]},"#,
                r#""has_controller":true,"healthy":true,"incomplete":0,"leaderless":0,"moving":0,"nodes_down":0,"partitions":1}"#,
                "\n"
            )
        );
    }
}
