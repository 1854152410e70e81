//! Chooses the nodes that vote on the metadata.

use argh::{ArgsInfo, FromArgs};

use crate::{
    CliError,
    connect::{connect, local_broker},
    node::Node,
};

/// Give a running observer a vote.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "add-voter")]
pub(super) struct AddVoter {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Make a voter an observer, also a dead one. Another observer gets the vote if one is needed.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "remove-voter")]
pub(super) struct RemoveVoter {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl AddVoter {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        client.add_voter(node.ids.start)?;
        eprintln!("node {} is a voter", self.node);
        Ok(())
    }
}

impl RemoveVoter {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        client.remove_voter(node.ids.start)?;
        eprintln!(
            "node {0} is an observer until `streambus cluster add-voter {0}`",
            self.node
        );
        Ok(())
    }
}
