//! Whether a running cluster survives the loss of a node.

use std::collections::BTreeSet;

use streambus_client::blocking::Client;
use streambus_settings::topics::IN_SYNC_MIN;

use crate::checkup::Checkup;
use crate::nodes::{Node, NodeState, known_topics};
use crate::{Result, settings};

const UNCLEAN: &str = "unclean.leader.election.enable";

/// The facts of a cluster. Each list of topics has only those that the user may describe.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct ClusterReadiness {
    /// Whether a controller answers. Without one, the topics are unknown.
    pub has_controller: bool,
    /// The nodes that vote.
    pub voters: usize,
    /// The nodes that are down, slow or in maintenance, each with its state.
    pub nodes_not_running: Vec<String>,
    /// The number of topics.
    pub topics: usize,
    /// Topics with a partition that has no leader, or a replica out of sync.
    pub out_of_sync: BTreeSet<String>,
    /// Topics with a partition of fewer than three replicas.
    pub few_replicas: BTreeSet<String>,
    /// Topics with three replicas or more that acknowledge records which only one node has.
    pub one_in_sync: BTreeSet<String>,
    /// Topics that allow unclean elections.
    pub unclean: BTreeSet<String>,
}

impl ClusterReadiness {
    /// Asks the cluster. It changes nothing.
    pub fn of(client: &mut Client) -> Result<ClusterReadiness> {
        let nodes = Node::all(client)?;
        let topics = known_topics(client, &nodes)?;
        let mut found = ClusterReadiness {
            has_controller: topics.is_some(),
            voters: nodes.iter().filter(|node| node.votes()).count(),
            ..ClusterReadiness::default()
        };
        for node in &nodes {
            let state = Checkup::of(client, node).state(node.state(client)?);
            if state != NodeState::Running.as_str() {
                let number = node.number;
                found.nodes_not_running.push(format!("{number} ({state})"));
            }
        }
        let topics = topics.unwrap_or_default();
        found.topics = topics.len();
        for topic in &topics {
            for one in topic.partitions.values() {
                if one.leader.is_none() || one.in_sync.len() < one.replicas.len() {
                    found.out_of_sync.insert(topic.name.to_string());
                }
                if one.replicas.len() < 3 {
                    found.few_replicas.insert(topic.name.to_string());
                }
            }
        }
        for (topic, set) in settings::of_topics(client, &topics, &[IN_SYNC_MIN, UNCLEAN])? {
            if set.value(IN_SYNC_MIN) == Some("1") && !found.few_replicas.contains(&topic) {
                found.one_in_sync.insert(topic.clone());
            }
            if set.value(UNCLEAN) == Some("true") {
                found.unclean.insert(topic);
            }
        }
        Ok(found)
    }
}
