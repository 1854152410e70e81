//! Whether all nodes run, and all partitions have their leaders and replicas.

use std::collections::BTreeMap;

use serde::Serialize;
use streambus_client::blocking::{Client, HealthProblem};
use streambus_client::router::Topic;

use crate::Result;
use crate::checkup::Checkup;
use crate::membership::is_removable;
use crate::nodes::{Node, NodeState, Role, known_topics};

/// The most nodes, topics or partitions of a topic that a line names.
const SHOWN_MAX: usize = 10;

/// The indexes of some partitions, by topic.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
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
pub fn some_of(items: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = items.len().saturating_sub(SHOWN_MAX);
    let shown = items.take(SHOWN_MAX).map(|item| item.to_string());
    let rest = (more > 0).then(|| format!("and {more} more"));
    shown.chain(rest).collect::<Vec<_>>().join(", ")
}

/// A rack whose loss would stop the quorum of a cluster with several racks, with its first voter.
fn crowded_rack(nodes: &[Node]) -> Option<(i32, HealthProblem)> {
    fn rack(node: &Node) -> Option<&str> {
        node.brokers.first()?.rack.as_deref()
    }
    let voters: Vec<&Node> = nodes.iter().filter(|node| node.votes()).collect();
    voters.iter().find_map(|first| {
        let name = rack(first)?;
        let here = voters.iter().filter(|node| rack(node) == Some(name));
        let here: Vec<i32> = here.map(|node| node.number).collect();
        let has_others = nodes.iter().filter_map(rack).any(|other| other != name);
        (has_others && 2 * here.len() >= voters.len()).then(|| {
            let message = format!(
                "rack {name} has {} of {} voters ({}), so its loss stops the cluster; spread the votes over three racks",
                here.len(),
                voters.len(),
                some_of(here.iter())
            );
            let code = "quorum_rack".to_owned();
            let is_severe = false;
            (first.number, HealthProblem { code, is_severe, message })
        })
    })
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
    /// The number of nodes, running or not.
    pub nodes: usize,
    /// The number of nodes that answer. Without a controller, no dead node gets into `nodes_down`.
    pub nodes_in_service: usize,
    /// Nodes that are out of service.
    pub nodes_down: Vec<i32>,
    /// Those of `nodes_down` that hold nothing, so that the next step is their removal.
    pub nodes_removable: Vec<i32>,
    /// Nodes that the controller spares, because their disks are slow.
    pub slow_disks: Vec<i32>,
    /// Nodes that refuse records for lack of space.
    pub full_disks: Vec<i32>,
    /// What nodes in service say of themselves, and those that do not answer.
    pub problems: Vec<(i32, HealthProblem)>,
    /// Disks and links that have long been much slower than the others, a quorum that one rack can
    /// stop, and nodes with weaker security settings. They leave it healthy.
    pub outliers: Vec<(i32, HealthProblem)>,
    /// The voters, if no controller answers.
    pub silent_voters: Option<Vec<i32>>,
    /// Whether there may be topics that the client does not see. They are not judged.
    pub may_lack_topics: bool,
}

impl HealthReport {
    /// Asks the cluster.
    pub fn new(client: &mut Client) -> Result<HealthReport> {
        Ok(HealthReport::with_topics(client)?.0)
    }

    /// Also returns the topics that it has judged.
    pub fn with_topics(client: &mut Client) -> Result<(HealthReport, Vec<Topic>)> {
        let moving = client.moving_partitions()?;
        let nodes = Node::all(client)?;
        let topics = known_topics(client, &nodes)?;
        let mut report = HealthReport::of(topics.as_deref().unwrap_or_default());
        for one in &moving {
            report.moving.add(&one.partition.topic, one.partition.index);
        }
        report.nodes = nodes.len();
        for node in &nodes {
            let checkup = Checkup::of(client, node);
            report.nodes_in_service += usize::from(node.runs() && !checkup.is_silent());
            if is_removable(client, node, topics.as_deref()) {
                report.nodes_removable.push(node.number);
            }
            if !node.runs() {
                report.nodes_down.push(node.number);
            } else if checkup.has_full_disk() {
                report.full_disks.push(node.number);
            } else if report.incomplete.count() > 0 && node.state(client)? == NodeState::SlowDisk {
                report.slow_disks.push(node.number);
            }
            let outliers = checkup.outliers.into_iter();
            report
                .outliers
                .extend(outliers.map(|one| (node.number, one)));
            report
                .problems
                .extend(checkup.problems.into_iter().map(|one| (node.number, one)));
        }
        report.outliers.extend(crowded_rack(&nodes));
        if topics.is_none() {
            let voters = nodes.iter().filter(|node| node.role == Role::Voter);
            report.silent_voters = Some(voters.map(|node| node.number).collect());
        }
        Ok((report, topics.unwrap_or_default()))
    }

    /// Judges only the partitions of these topics.
    pub fn of(topics: &[Topic]) -> HealthReport {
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
            && self.problems.is_empty()
            && self.silent_voters.is_none()
    }
}

#[cfg(test)]
mod tests {
    use streambus_client::router::Broker;
    use streambus_proto::ids::BrokerId;

    use super::*;

    #[test]
    fn a_quorum_that_one_rack_can_stop_is_named() {
        // Each letter is the rack of a node, in upper case for an observer.
        for (racks, expected) in [
            ("abc", None),
            ("aaa", None),
            ("aabbc", None),
            ("abaC", Some("rack a has 2 of 3 voters (0, 2)")),
            ("abbc", Some("rack b has 2 of 4 voters (1, 2)")),
            ("aaaB", Some("rack a has 3 of 3 voters (0, 1, 2)")),
        ] {
            let nodes = (0..).zip(racks.chars()).map(|(number, rack)| Node {
                number,
                ids: BrokerId(number)..BrokerId(number + 1),
                brokers: vec![Broker {
                    id: BrokerId(number),
                    host: String::new(),
                    port: 1,
                    rack: Some(rack.to_lowercase().to_string()),
                }],
                role: [Role::Voter, Role::Observer][usize::from(rack.is_uppercase())],
            });
            let found = crowded_rack(&nodes.collect::<Vec<_>>());
            let said = found
                .as_ref()
                .and_then(|it| it.1.message.split(", so").next());
            assert_eq!(said, expected, "{racks}");
        }
    }
}
