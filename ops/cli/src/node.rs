//! `streambus node`: shows the nodes of a cluster.

use std::ops::Range;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_client::{
    blocking::{Client, ConfigResource},
    router::{Broker, Topic},
};
use streambus_proto::ids::BrokerId;

use crate::{
    CliError, Format,
    connect::{connect_to_all, local_broker},
    output::{print, table},
};

/// The distance between the broker ids of two nodes, if each core is a broker.
const CORES_PER_NODE_MAX: i32 = 1_000;
/// The broker setting that takes work from a node.
pub const MAINTENANCE: &str = "node.maintenance";

/// The nodes of the cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "node")]
pub struct NodeCommand {
    #[argh(subcommand)]
    verb: NodeVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum NodeVerb {
    List(ListNodes),
    Describe(DescribeNode),
}

/// Show each node with its role, its state and the number of its partitions.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListNodes {
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Show a node and each partition that it has a replica of.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "describe")]
struct DescribeNode {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

const NODE_COLUMNS: [&str; 7] = [
    "node", "role", "state", "address", "rack", "leads", "copies",
];
const REPLICA_COLUMNS: [&str; 3] = ["topic", "partition", "copy"];

impl NodeCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        let text = match &self.verb {
            NodeVerb::List(list) => list.run()?,
            NodeVerb::Describe(describe) => describe.run()?,
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

impl ListNodes {
    fn run(&self) -> Result<String, CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let nodes = Node::all(&mut client)?;
        let topics = known_topics(&mut client, &nodes)?.unwrap_or_else(|| {
            eprintln!(
                "no controller answers, so states may be outdated and partitions are unknown"
            );
            Vec::new()
        });
        let mut rows = Vec::new();
        for node in nodes {
            rows.push(node.summary(&mut client, &topics)?);
        }
        Ok(match self.format {
            Format::Text => to_table(&NODE_COLUMNS, &rows),
            Format::Json => format!("{}\n", json!(rows)),
        })
    }
}

impl DescribeNode {
    fn run(&self) -> Result<String, CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let (node, topics) = (Node::find(&mut client, self.node)?, client.list_topics()?);
        let (mut summary, replicas) = (node.summary(&mut client, &topics)?, node.replicas(&topics));
        Ok(match self.format {
            Format::Text => {
                to_table(&NODE_COLUMNS, &[summary]) + "\n" + &to_table(&REPLICA_COLUMNS, &replicas)
            }
            Format::Json => {
                summary["partitions"] = json!(replicas);
                format!("{summary}\n")
            }
        })
    }
}

/// All topics. `None` without a controller: a node does not describe them then.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn known_topics(client: &mut Client, nodes: &[Node]) -> Result<Option<Vec<Topic>>, CliError> {
    let has_controller = nodes.iter().any(|node| node.role == "controller");
    Ok(has_controller.then(|| client.list_topics()).transpose()?)
}

/// The error for a node that does not exist.
pub(crate) fn no_node(number: i32) -> CliError {
    CliError::Refused(format!(
        "there is no node {number}; `streambus node list` shows the nodes"
    ))
}

fn to_table(columns: &[&str], rows: &[Value]) -> String {
    let cell = |value: &Value| match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let cells = |row: &Value| columns.iter().map(|name| cell(&row[name])).collect();
    let header = columns.join(" ").to_uppercase();
    let header: Vec<&str> = header.split(' ').collect();
    table(
        &header,
        &rows.iter().map(cells).collect::<Vec<Vec<String>>>(),
    )
}

/// A node, running or not. A listener shows it as one broker, or each of its cores as one.
#[derive(Debug, Clone)]
pub struct Node {
    /// Its number.
    pub number: i32,
    /// The ids that its brokers may have.
    pub ids: Range<BrokerId>,
    /// Its brokers. Empty if it is out of service.
    pub brokers: Vec<Broker>,
    /// "controller", "voter" or "observer".
    pub role: &'static str,
}

impl Node {
    /// All nodes, by their numbers.
    ///
    /// # Errors
    /// If the cluster does not answer, or refuses.
    pub fn all(client: &mut Client) -> Result<Vec<Node>, CliError> {
        let (quorum, cluster) = (client.describe_quorum()?, client.describe_cluster()?);
        let mut firsts = [&*quorum.voters, &*quorum.observers].concat();
        firsts.sort_unstable();
        let are_cores = firsts.iter().all(|id| id.0 % CORES_PER_NODE_MAX == 0);
        let step = if are_cores { CORES_PER_NODE_MAX } else { 1 };
        let node = |first: BrokerId| {
            let ids = first..BrokerId(first.0.saturating_add(step));
            let brokers = cluster
                .brokers
                .iter()
                .filter(|broker| ids.contains(&broker.id));
            let role = if quorum.controller == Some(first) {
                "controller"
            } else if quorum.voters.contains(&first) {
                "voter"
            } else {
                "observer"
            };
            Node {
                number: first.0 / step,
                brokers: brokers.cloned().collect(),
                ids,
                role,
            }
        };
        Ok(firsts.into_iter().map(node).collect())
    }

    /// The node with this number.
    pub(crate) fn find(client: &mut Client, number: i32) -> Result<Node, CliError> {
        let found = Node::all(client)?
            .into_iter()
            .find(|node| node.number == number);
        found.ok_or_else(|| no_node(number))
    }

    /// "running", or why it should get no work.
    ///
    /// # Errors
    /// If the cluster does not answer, or refuses.
    pub fn state(&self, client: &mut Client) -> Result<&'static str, CliError> {
        Ok(self.condition(client)?.0)
    }

    /// Its [state](Node::state), and how many of its brokers can hold replicas. A core without a
    /// lane can't.
    pub(crate) fn condition(&self, client: &mut Client) -> Result<(&'static str, usize), CliError> {
        if self.brokers.is_empty() {
            return Ok(("down", 0));
        }
        let settings = client.describe_configs_anywhere(&ConfigResource::Broker(self.ids.start))?;
        let lanes = settings.iter().find(|one| one.name == "node.lanes");
        let lanes = lanes.and_then(|one| one.value.as_ref()?.parse().ok());
        let is_set = |name| {
            settings
                .iter()
                .any(|one| one.name == name && one.value.as_deref() == Some("true"))
        };
        let mut states = [
            ("node.slow.disk", "slow-disk"),
            (MAINTENANCE, "maintenance"),
        ]
        .into_iter();
        let state = states.find(|(name, _)| is_set(*name));
        let state = state.map_or("running", |(_, state)| state);
        Ok((state, lanes.unwrap_or(self.brokers.len())))
    }

    fn summary(&self, client: &mut Client, topics: &[Topic]) -> Result<Value, CliError> {
        let (first, replicas) = (self.brokers.first(), self.replicas(topics));
        Ok(json!({
            "node": self.number,
            "role": self.role,
            "state": self.state(client)?,
            "address": first.map(|broker| format!("{}:{}", broker.host, broker.port)),
            "rack": first.and_then(|broker| broker.rack.clone()),
            "leads": replicas.iter().filter(|one| one["copy"] == "leader").count(),
            "copies": replicas.len(),
        }))
    }

    /// Whether one of these brokers is this node's.
    pub fn is_among(&self, brokers: &[BrokerId]) -> bool {
        brokers.iter().any(|id| self.ids.contains(id))
    }

    fn replicas(&self, topics: &[Topic]) -> Vec<Value> {
        let mut replicas = Vec::new();
        for topic in topics {
            for one in topic
                .partitions
                .values()
                .filter(|one| self.is_among(&one.replicas))
            {
                let replica = if self.is_among(one.leader.as_slice()) {
                    "leader"
                } else if self.is_among(&one.in_sync) {
                    "in-sync"
                } else {
                    "behind"
                };
                replicas.push(
                    json!({ "topic": &*topic.name, "partition": one.index, "copy": replica }),
                );
            }
        }
        replicas
    }
}
