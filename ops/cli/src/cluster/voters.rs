//! Chooses the nodes that vote on the metadata.

use argh::{ArgsInfo, FromArgs};
use streambus_operations::membership;
use streambus_terminal::bootstrap::local_broker;

use crate::CliError;
use crate::connect::connect;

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
        set_vote(&self.bootstrap, self.node, true)?;
        eprintln!("node {} is a voter", self.node);
        Ok(())
    }
}

impl RemoveVoter {
    pub(super) fn run(&self) -> Result<(), CliError> {
        set_vote(&self.bootstrap, self.node, false)?;
        eprintln!(
            "node {0} is an observer until `streambus cluster add-voter {0}`",
            self.node
        );
        Ok(())
    }
}

fn set_vote(bootstrap: &str, node: i32, votes: bool) -> Result<(), CliError> {
    if membership::set_vote(&mut connect(bootstrap)?, node, votes, false)? {
        return Ok(());
    }
    let is = if votes {
        "a voter already"
    } else {
        "not a voter"
    };
    Err(CliError::Refused(format!("node {node} is {is}")))
}
