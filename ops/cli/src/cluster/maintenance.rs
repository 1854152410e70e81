//! Takes work from a node, and gives it back.

use argh::{ArgsInfo, FromArgs};
use streambus_operations::membership::{await_handover, set_maintenance};
use streambus_operations::nodes::Node;
use streambus_terminal::bootstrap::local_broker;

use crate::CliError;
use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;

/// Let other nodes lead the partitions of a node, also after its restart. It keeps its replicas.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "maintenance")]
pub(super) struct Maintenance {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Give a node work again after maintenance or decommission.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "recommission")]
pub(super) struct Recommission {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Maintenance {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let number = self.node;
        let node = Node::find(&mut client, self.node)?;
        set_maintenance(&mut client, &node, true)?;
        await_handover(&mut client, &node)?;
        note_hidden_topics(&mut client);
        eprintln!(
            "node {number} leads no partitions until `streambus cluster recommission {number}`"
        );
        Ok(())
    }
}

impl Recommission {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        set_maintenance(&mut client, &node, false)?;
        eprintln!(
            "node {} may lead partitions and get new ones again",
            self.node
        );
        Ok(())
    }
}
