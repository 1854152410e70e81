//! `streambus node restart-safety`.

use std::fmt::Write;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_operations::nodes::Node;
use streambus_operations::restart::{Finding, RestartSafety};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::print;

use crate::CliError;
use crate::connect::connect_to_all;

/// Say whether a node can stop without costing the controller, a partition, or writes with
/// acks=all. Exits with 1 if not.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "restart-safety")]
pub(super) struct JudgeRestart {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// after a restart: exit with 1 unless the node runs and all its replicas are in sync
    #[argh(switch)]
    caught_up: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl JudgeRestart {
    pub(super) fn run(&self) -> Result<bool, CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let nodes = Node::all(&mut client)?;
        let found = RestartSafety::of(&mut client, &nodes, self.node)?;
        let text = match self.format {
            Format::Text => to_text(self.node, &found),
            Format::Json => format!("{}\n", to_json(self.node, &found)),
        };
        print(&text).map_err(CliError::Output)?;
        Ok(if self.caught_up {
            found.caught_up
        } else {
            found.is_safe()
        })
    }
}

fn to_text(node: i32, found: &RestartSafety) -> String {
    let not = |is_so| if is_so { "" } else { "not " };
    let mut text = format!(
        "node {node} is {}safe to stop, and has {}caught up\n",
        not(found.is_safe()),
        not(found.caught_up)
    );
    for (word, findings) in [("reason", &found.reasons), ("warning", &found.warnings)] {
        for one in findings {
            let _ = writeln!(text, "  {word}: {}", one.message);
        }
    }
    text
}

/// The shape of the REST API's answer.
fn to_json(node: i32, found: &RestartSafety) -> Value {
    let finding = |one: &Finding| json!({ "code": one.harm.as_str(), "message": one.message });
    json!({
        "node": node,
        "safe": found.is_safe(),
        "reasons": found.reasons.iter().map(finding).collect::<Value>(),
        "warnings": found.warnings.iter().map(finding).collect::<Value>(),
        "caught_up": found.caught_up,
        "partitions": {
            "offline": found.partitions.offline.0,
            "under_min_isr": found.partitions.under_min_isr.0,
            "single_replica": found.partitions.single_replica.0,
            "no_redundancy": found.partitions.no_redundancy.0,
        },
    })
}
