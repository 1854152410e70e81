//! Shows the cluster's brokers.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::ClusterDescription;
use streambus_operations::nodes::{Node, Role};
use streambus_operations::results::ClusterSummary;
use streambus_proto::ids::BrokerId;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{print, table};

use crate::connect::connect;
use crate::{CliError, json};

/// Show the cluster's id, its brokers and its controller.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "info")]
pub(super) struct Info {
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl Info {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let described = client.describe_cluster()?;
        // Every user may list the brokers. The quorum needs a right, and an older Kafka has none.
        let nodes = client.impatiently(Node::all).ok();
        let text = match self.format {
            Format::Text => to_text(&described, nodes.as_deref()),
            Format::Json => to_json(&described, nodes.as_deref()),
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

/// The first broker of the node that is the controller. Kafka's metadata name a controller too, but
/// that is only a broker which takes admin requests.
fn controller(nodes: Option<&[Node]>) -> Option<BrokerId> {
    let node = nodes?.iter().find(|node| node.role == Role::Controller)?;
    node.brokers.first().map(|broker| broker.id)
}

fn to_text(cluster: &ClusterDescription, nodes: Option<&[Node]>) -> String {
    let rows: Vec<_> = cluster
        .brokers
        .iter()
        .map(|broker| {
            let role = if Some(broker.id) == controller(nodes) {
                "controller"
            } else {
                ""
            };
            vec![
                broker.id.to_string(),
                format!("{}:{}", broker.host, broker.port),
                broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
                role.to_owned(),
            ]
        })
        .collect();
    format!(
        "cluster {}\n{}",
        cluster.id,
        table(&["BROKER", "ADDRESS", "RACK", "ROLE"], &rows)
    )
}

#[derive(Serialize)]
struct InfoOutput<'a> {
    #[serde(flatten)]
    cluster: ClusterSummary,
    brokers: Vec<ListedBroker<'a>>,
}

#[derive(Serialize)]
struct ListedBroker<'a> {
    id: i32,
    host: &'a str,
    port: u16,
    rack: Option<&'a str>,
    /// Whether this is the first broker of the controller's node.
    controller: bool,
}

fn to_json(cluster: &ClusterDescription, nodes: Option<&[Node]>) -> String {
    let brokers = cluster.brokers.iter().map(|broker| ListedBroker {
        id: broker.id.0,
        host: &broker.host,
        port: broker.port,
        rack: broker.rack.as_deref(),
        controller: Some(broker.id) == controller(nodes),
    });
    json::line(&InfoOutput {
        cluster: ClusterSummary::of(&cluster.id, nodes),
        brokers: brokers.collect(),
    })
}

#[cfg(test)]
mod tests {
    use streambus_client::router::Broker;

    use super::*;

    fn cluster() -> ClusterDescription {
        let broker = |id: i32, rack: Option<&str>| Broker {
            id: BrokerId(id),
            host: "127.0.0.1".to_owned(),
            port: 10_092,
            rack: rack.map(str::to_owned),
        };
        ClusterDescription {
            id: "c1".to_owned(),
            controller: Some(BrokerId(1)),
            brokers: vec![broker(0, None), broker(1, Some("a"))],
        }
    }

    #[test]
    fn the_cluster_is_shown_for_people_and_programs() {
        // Proves: both forms name every broker, and the quorum's controller (golden).
        let nodes = [Node {
            number: 0,
            ids: BrokerId(0)..BrokerId(1_000),
            brokers: cluster().brokers,
            role: Role::Controller,
        }];
        assert_eq!(
            to_text(&cluster(), Some(&nodes)),
            "cluster c1\nBROKER  ADDRESS          RACK  ROLE\n\
             0       127.0.0.1:10092  -     controller\n1       127.0.0.1:10092  a\n"
        );
        assert!(!to_text(&cluster(), None).contains("controller"));
        assert_eq!(
            to_json(&cluster(), Some(&nodes)),
            "{\"brokers\":[\
             {\"controller\":true,\"host\":\"127.0.0.1\",\"id\":0,\"port\":10092,\"rack\":null},\
             {\"controller\":false,\"host\":\"127.0.0.1\",\"id\":1,\"port\":10092,\"rack\":\"a\"}],\
             \"cluster_id\":\"c1\",\"controller\":0,\"nodes\":1,\"release\":null,\
             \"this_node\":null,\"version\":null}\n"
        );
    }
}
