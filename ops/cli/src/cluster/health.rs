//! Shows whether all partitions have their leaders and copies.

use std::{thread::sleep, time::Duration};

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::{blocking::Client, router::Topic};

use crate::{
    CliError, Format,
    connect::{connect, local_broker},
    node::{Node, known_topics},
    output::{count, print},
};

/// How often `--watch` looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Show whether all nodes run, and every partition has a leader and all its copies;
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
            let figures = match self.look(&mut client) {
                // The broker may be starting.
                Err(error @ CliError::Client { .. }) if self.watch => {
                    eprintln!("{error}; trying again");
                    sleep(LOOK_EVERY);
                    continue;
                }
                figures => figures?,
            };
            let text = match self.format {
                Format::Text => figures.to_text(),
                Format::Json => figures.to_json(),
            };
            let is_read = print(&text).map_err(CliError::Output)?;
            let is_healthy = figures.are_healthy();
            if !self.watch || !is_read || (self.exit_when_healthy && is_healthy) {
                return Ok(is_healthy);
            }
            sleep(LOOK_EVERY);
        }
    }

    /// Asks the cluster. Keeps the client for the next call, unless it failed.
    fn look(&self, kept: &mut Option<Client>) -> Result<Figures, CliError> {
        let mut client = kept.take().map_or_else(|| connect(&self.bootstrap), Ok)?;
        let moving = client.moving_partitions()?.len();
        let nodes = Node::all(&mut client)?;
        let topics = known_topics(&mut client, &nodes)?;
        *kept = Some(client);
        Ok(Figures {
            nodes_down: nodes.iter().filter(|node| node.brokers.is_empty()).count(),
            lacks_controller: topics.is_none(),
            ..Figures::of(&topics.unwrap_or_default(), moving)
        })
    }
}

/// The state of all partitions, in numbers.
#[derive(Debug, Default, PartialEq, Eq)]
struct Figures {
    partitions: usize,
    /// Partitions that can't be written or read.
    leaderless: usize,
    /// Partitions with copies that lack records.
    incomplete: usize,
    moving: usize,
    nodes_down: usize,
    lacks_controller: bool,
}

impl Figures {
    fn of(topics: &[Topic], moving: usize) -> Figures {
        let partitions = || topics.iter().flat_map(|topic| topic.partitions.values());
        let with = |holds: &dyn Fn(&streambus_client::router::Partition) -> bool| {
            partitions().filter(|partition| holds(partition)).count()
        };
        Figures {
            partitions: partitions().count(),
            leaderless: with(&|one| one.leader.is_none()),
            incomplete: with(&|one| one.in_sync.len() < one.replicas.len()),
            moving,
            ..Figures::default()
        }
    }

    fn are_healthy(&self) -> bool {
        (self.leaderless, self.incomplete, self.moving) == (0, 0, 0)
            && self.nodes_down == 0
            && !self.lacks_controller
    }

    fn to_text(&self) -> String {
        let word = if self.are_healthy() {
            "healthy"
        } else {
            "not healthy"
        };
        let cause = match self.nodes_down {
            _ if self.lacks_controller => return format!("{word}: no controller answers\n"),
            0 => String::new(),
            down => format!("{} down, ", count(down as u64, "node")),
        };
        format!(
            "{word}: {cause}{}, {} without a leader, {} with incomplete copies, {} moving\n",
            count(self.partitions as u64, "partition"),
            self.leaderless,
            self.incomplete,
            self.moving
        )
    }

    fn to_json(&self) -> String {
        let value = json!({
            "healthy": self.are_healthy(),
            "partitions": self.partitions,
            "leaderless": self.leaderless,
            "incomplete": self.incomplete,
            "moving": self.moving,
            "nodes_down": self.nodes_down,
            "has_controller": !self.lacks_controller,
        });
        format!("{value}\n")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use streambus_client::router::Partition;
    use streambus_proto::ids::{BrokerId, LeaderEpoch, TopicId};

    use super::*;

    #[test]
    fn each_kind_of_trouble_is_counted() {
        // Proves the figures of three partitions, and both forms (golden).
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
        let ill = Figures::of(&[topic(&partitions)], 1);
        assert_eq!(
            ill.to_text(),
            "not healthy: 3 partitions, 1 without a leader, 2 with incomplete copies, 1 moving\n"
        );
        let well = Figures::of(&[topic(&partitions[..1])], 0);
        assert_eq!(
            well.to_json(),
            "{\"has_controller\":true,\"healthy\":true,\"incomplete\":0,\"leaderless\":0,\"moving\":0,\"nodes_down\":0,\"partitions\":1}\n"
        );
    }
}
