//! What `streambus check` asks a running cluster: whether it survives the loss of a node.

use std::collections::BTreeSet;

use streambus_client::{blocking::Client, error::ClientError};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource,
};
use streambus_settings::topics::IN_SYNC_MIN;

use crate::{
    CliError,
    connect::{connect_to_all, local_broker},
    node::{Node, known_topics},
    profile,
};

const UNCLEAN: &str = "unclean.leader.election.enable";
/// The protocol's number for a topic as a resource.
const TOPIC_RESOURCE: i8 = 2;
/// The most topics in one request.
const TOPICS_AT_ONCE: usize = 1_000;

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

/// The cluster that a command line names: by `--bootstrap`, or else by `--profile`.
pub fn named_cluster(bootstrap: Option<&str>) -> Option<String> {
    let by_profile = || profile::is_flagged().then(local_broker);
    bootstrap.map(str::to_owned).or_else(by_profile)
}

impl ClusterReadiness {
    /// Asks the cluster. It changes nothing.
    ///
    /// # Errors
    /// [`CliError`] if the cluster can't be asked, ready to be printed.
    pub fn of(bootstrap: &str) -> Result<ClusterReadiness, CliError> {
        let mut client = connect_to_all(bootstrap)?;
        let nodes = Node::all(&mut client)?;
        let topics = known_topics(&mut client, &nodes)?;
        let mut found = ClusterReadiness {
            has_controller: topics.is_some(),
            voters: nodes.iter().filter(|node| node.role != "observer").count(),
            ..ClusterReadiness::default()
        };
        for node in &nodes {
            let state = node.state(&mut client)?;
            if state != "running" {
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
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        for some in names.chunks(TOPICS_AT_ONCE) {
            found.add_settings(&mut client, some)?;
        }
        Ok(found)
    }

    fn add_settings(&mut self, client: &mut Client, topics: &[&str]) -> Result<(), CliError> {
        let resource = |name: &&str| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*name).to_owned().into(),
            configuration_keys: Some(vec![IN_SYNC_MIN.into(), UNCLEAN.into()].into()),
        };
        let request = DescribeConfigsRequest {
            resources: topics.iter().map(resource).collect(),
            ..Default::default()
        };
        let reply = client.call(None, &request)?;
        let answer = reply.read().map_err(ClientError::from)?;
        for result in &answer.results {
            let topic = &*result.resource_name;
            match ErrorCode::from_i16(result.error_code) {
                // It was deleted meanwhile.
                ErrorCode::None | ErrorCode::UnknownTopicOrPartition => {}
                code => {
                    return Err(CliError::Refused(format!(
                        "the settings of topic {topic} can't be read: {}",
                        code.name()
                    )));
                }
            }
            for setting in &result.configs {
                let list = match (&*setting.name, setting.value.as_deref()) {
                    (IN_SYNC_MIN, Some("1")) if !self.few_replicas.contains(topic) => {
                        &mut self.one_in_sync
                    }
                    (UNCLEAN, Some("true")) => &mut self.unclean,
                    _ => continue,
                };
                list.insert(topic.to_owned());
            }
        }
        Ok(())
    }
}
