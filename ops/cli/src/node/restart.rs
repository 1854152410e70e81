//! `streambus node restart-safety`.

use std::fmt::Write;

use argh::{ArgsInfo, FromArgs};
use streambus_operations::nodes::Node;
use streambus_operations::restart::RestartSafety;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::print;

use crate::connect::connect_to_all;
use crate::{CliError, json};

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
            Format::Text => to_text(&found),
            Format::Json => json::line(&found),
        };
        print(&text).map_err(CliError::Output)?;
        Ok(if self.caught_up {
            found.caught_up
        } else {
            found.safe
        })
    }
}

fn to_text(found: &RestartSafety) -> String {
    let not = |is_so| if is_so { "" } else { "not " };
    let mut text = format!(
        "node {} is {}safe to stop, and has {}caught up\n",
        found.node,
        not(found.safe),
        not(found.caught_up)
    );
    for (word, findings) in [("reason", &found.reasons), ("warning", &found.warnings)] {
        for one in findings {
            let _ = writeln!(text, "  {word}: {}", one.message);
        }
    }
    text
}
