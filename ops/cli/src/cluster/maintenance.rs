//! Takes work from a node, and gives it back.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource};

use crate::{
    CliError,
    connect::{connect_to_all, local_broker},
    node::{MAINTENANCE, Node},
    output::count,
};

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long other replicas may take to lead. The controller looks every five seconds.
const HANDS_OVER_WITHIN: Duration = Duration::from_secs(15);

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
        let (number, node) = (self.node, Node::find(&mut client, self.node)?);
        set_maintenance(&mut client, &node, true)?;
        let began = Instant::now();
        loop {
            let topics = client.list_topics()?;
            let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
            let led: Vec<_> = partitions
                .filter(|one| node.is_among(one.leader.as_slice()))
                .collect();
            if led.is_empty() {
                eprintln!(
                    "node {number} leads no partitions until `streambus cluster recommission {number}`"
                );
                return Ok(());
            }
            if led.iter().all(|one| one.replicas.len() == 1) || began.elapsed() >= HANDS_OVER_WITHIN
            {
                return Err(CliError::Refused(format!(
                    "node {number} is in maintenance, but still leads {} that no other node can take over; see `streambus node describe {number}`",
                    count(led.len() as u64, "partition")
                )));
            }
            sleep(LOOK_EVERY);
        }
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

/// Begins or ends the maintenance of a running node.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn set_maintenance(client: &mut Client, node: &Node, is_on: bool) -> Result<(), CliError> {
    if node.brokers.is_empty() {
        return Err(CliError::Refused(format!(
            "node {} is down; start it first",
            node.number
        )));
    }
    let change = ConfigChange {
        name: MAINTENANCE.to_owned(),
        operation: if is_on {
            ConfigOperation::Set("true".to_owned())
        } else {
            ConfigOperation::Delete
        },
    };
    Ok(client.alter_configs(&ConfigResource::Broker(node.ids.start), &[change], false)?)
}
