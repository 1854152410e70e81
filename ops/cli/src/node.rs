//! `streambus node`: shows the nodes of a cluster.

mod restart;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::router::Topic;
use streambus_operations::nodes;
use streambus_operations::nodes::{Node, known_topics};
use streambus_operations::results::NodeView;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, print, table};

use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;
use crate::{CliError, json};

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
    RestartSafety(restart::JudgeRestart),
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

const NODE_COLUMNS: [&str; 8] = [
    "NODE", "ROLE", "STATE", "ADDRESS", "RACK", "LEADS", "COPIES", "FREE",
];

#[derive(Serialize)]
struct DescribedNode<'a> {
    #[serde(flatten)]
    node: NodeView,
    partitions: Vec<HostedReplica<'a>>,
}

/// A partition that the node has a replica of.
#[derive(Serialize)]
struct HostedReplica<'a> {
    topic: &'a str,
    partition: i32,
    /// `leader`, `in-sync` or `behind`.
    copy: &'static str,
}

impl NodeCommand {
    /// Runs the command. Returns `false` if `restart-safety` says no.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<bool, CliError> {
        let text = match &self.verb {
            NodeVerb::List(list) => list.run()?,
            NodeVerb::Describe(describe) => describe.run()?,
            NodeVerb::RestartSafety(judge) => return judge.run(),
        };
        print(&text).map(|_| true).map_err(CliError::Output)
    }
}

impl ListNodes {
    fn run(&self) -> Result<String, CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let nodes = Node::all(&mut client)?;
        let topics = known_topics(&mut client, &nodes)?;
        if topics.is_some() {
            note_hidden_topics(&mut client);
        } else {
            eprintln!(
                "no controller answers, so states may be outdated and partitions are unknown"
            );
        }
        let mut views = Vec::new();
        for node in &nodes {
            views.push(NodeView::gather(&mut client, node, topics.as_deref())?);
        }
        Ok(match self.format {
            Format::Text => {
                let rows = nodes
                    .iter()
                    .zip(&views)
                    .map(|(node, view)| node_row(node, view));
                table(&NODE_COLUMNS, &rows.collect::<Vec<_>>())
            }
            Format::Json => json::line(&views),
        })
    }
}

impl DescribeNode {
    fn run(&self) -> Result<String, CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let nodes = Node::all(&mut client)?;
        let node = Node::among(&nodes, self.node)?;
        let topics = known_topics(&mut client, &nodes)?.ok_or_else(nodes::no_controller)?;
        note_hidden_topics(&mut client);
        let described = DescribedNode {
            node: NodeView::gather(&mut client, node, Some(&topics))?,
            partitions: replicas(node, &topics),
        };
        Ok(match self.format {
            Format::Text => to_text(node, &described),
            Format::Json => json::line(&described),
        })
    }
}

fn or_dash(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| "-".to_owned())
}

fn free_cell(free_bytes: Option<i64>) -> String {
    or_dash(
        free_bytes
            .and_then(|free| u64::try_from(free).ok())
            .map(bytes),
    )
}

/// `FREE` is the space of the disk that has the least.
fn node_row(node: &Node, view: &NodeView) -> Vec<String> {
    let first = node.brokers.first();
    vec![
        view.node.to_string(),
        view.role.to_owned(),
        view.state.to_owned(),
        or_dash(first.map(|broker| format!("{}:{}", broker.host, broker.port))),
        or_dash(view.rack.clone()),
        or_dash(view.leaders.map(|count| count.to_string())),
        or_dash(view.replicas.map(|count| count.to_string())),
        free_cell(view.disks.iter().filter_map(|disk| disk.free_bytes).min()),
    ]
}

/// The tables of the node, of its disks if it has several, and of its replicas.
fn to_text(node: &Node, described: &DescribedNode<'_>) -> String {
    let view = &described.node;
    let mut tables = vec![table(&NODE_COLUMNS, &[node_row(node, view)])];
    if view.disks.len() > 1 {
        let rows = view
            .disks
            .iter()
            .map(|disk| vec![disk.path.clone(), free_cell(disk.free_bytes)]);
        tables.push(table(&["PATH", "FREE"], &rows.collect::<Vec<_>>()));
    }
    let rows = described.partitions.iter().map(|replica| {
        vec![
            replica.topic.to_owned(),
            replica.partition.to_string(),
            replica.copy.to_owned(),
        ]
    });
    tables.push(table(
        &["TOPIC", "PARTITION", "COPY"],
        &rows.collect::<Vec<_>>(),
    ));
    tables.join("\n")
}

fn replicas<'a>(node: &Node, topics: &'a [Topic]) -> Vec<HostedReplica<'a>> {
    let mut replicas = Vec::new();
    for topic in topics {
        for one in topic
            .partitions
            .values()
            .filter(|one| node.is_among(&one.replicas))
        {
            let copy = if node.is_among(one.leader.as_slice()) {
                "leader"
            } else if node.is_among(&one.in_sync) {
                "in-sync"
            } else {
                "behind"
            };
            replicas.push(HostedReplica {
                topic: &topic.name,
                partition: one.index,
                copy,
            });
        }
    }
    replicas
}
