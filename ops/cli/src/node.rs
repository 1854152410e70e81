//! `streambus node`: shows the nodes of a cluster.

mod restart;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_operations::checkup::Checkup;
use streambus_operations::nodes;
use streambus_operations::nodes::{Node, known_topics};
use streambus_operations::results::DiskView;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, print, table};

use crate::CliError;
use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;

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
    "node", "role", "state", "address", "rack", "leads", "copies", "free",
];
const REPLICA_COLUMNS: [&str; 3] = ["topic", "partition", "copy"];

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
        let mut rows = Vec::new();
        for node in nodes {
            rows.push(summary(&mut client, &node, topics.as_deref())?);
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
        let nodes = Node::all(&mut client)?;
        let node = Node::among(&nodes, self.node)?;
        let topics = known_topics(&mut client, &nodes)?.ok_or_else(nodes::no_controller)?;
        note_hidden_topics(&mut client);
        let mut summary = summary(&mut client, node, Some(&topics))?;
        let replicas = replicas(node, &topics);
        Ok(match self.format {
            Format::Text => {
                let several = summary["disks"].as_array().filter(|disks| disks.len() > 1);
                let disks =
                    several.map_or_default(|disks| to_table(&["path", "free"], disks) + "\n");
                to_table(&NODE_COLUMNS, &[summary])
                    + "\n"
                    + &disks
                    + &to_table(&REPLICA_COLUMNS, &replicas)
            }
            Format::Json => {
                summary["partitions"] = json!(replicas);
                format!("{summary}\n")
            }
        })
    }
}

fn to_table(columns: &[&str], rows: &[Value]) -> String {
    let cell = |value: &Value| match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let named = |row: &Value, name: &str| match row["free_bytes"].as_u64() {
        Some(free) if name == "free" => bytes(free),
        _ => cell(&row[name]),
    };
    let cells = |row: &Value| columns.iter().map(|name| named(row, name)).collect();
    let header = columns.join(" ").to_uppercase();
    let header: Vec<&str> = header.split(' ').collect();
    table(
        &header,
        &rows.iter().map(cells).collect::<Vec<Vec<String>>>(),
    )
}

/// Without a controller, the topics are unknown.
fn summary(client: &mut Client, node: &Node, topics: Option<&[Topic]>) -> Result<Value, CliError> {
    let first = node.brokers.first();
    let held = topics.map(|all| node.holdings(all));
    let checkup = Checkup::with_disks(client, node);
    let disks = checkup.disks.iter().cloned().map(DiskView::of);
    Ok(json!({
        "node": node.number,
        "role": node.role.as_str(),
        "state": checkup.state(node.state(client)?),
        "free_bytes": checkup.free_bytes(),
        "disks": disks.collect::<Vec<_>>(),
        "address": first.map(|broker| format!("{}:{}", broker.host, broker.port)),
        "rack": first.and_then(|broker| broker.rack.clone()),
        "leads": held.map(|it| it.leaders),
        "copies": held.map(|it| it.replicas),
    }))
}

fn replicas(node: &Node, topics: &[Topic]) -> Vec<Value> {
    let mut replicas = Vec::new();
    for topic in topics {
        for one in topic
            .partitions
            .values()
            .filter(|one| node.is_among(&one.replicas))
        {
            let replica = if node.is_among(one.leader.as_slice()) {
                "leader"
            } else if node.is_among(&one.in_sync) {
                "in-sync"
            } else {
                "behind"
            };
            replicas
                .push(json!({ "topic": &*topic.name, "partition": one.index, "copy": replica }));
        }
    }
    replicas
}
