//! Takes a node out of the cluster: first its partitions, then the node.

use argh::{ArgsInfo, FromArgs};
use streambus_operations::decommission::DecommissionPlan;
use streambus_operations::membership::LastCopies;
use streambus_operations::nodes::Node;
use streambus_operations::preview::Preview;
use streambus_operations::{acls, membership};
use streambus_proto::acl::ResourceType;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::progress::printing;

use crate::CliError;
use crate::confirm::Consent;
use crate::connect::connect_to_all;

/// Move all partitions of a node to other nodes, so that it can be removed. It may be down.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "decommission")]
pub(super) struct Decommission {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Remove a node that has stopped and holds no partitions and no last copy of one.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "remove")]
pub(super) struct Remove {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// the node is gone for good: give up its former replicas, although they may be last copies
    #[argh(switch)]
    force: bool,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// the address of a broker that stays, as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Remove {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        let last_copies = LastCopies::of_force(self.force);
        let preview = || {
            // The removal itself waits for a node that has just stopped, and this check does not.
            if self.dry_run {
                let topics = streambus_operations::topics::list_stored(&mut client)?;
                membership::check_removable(&mut client, &node, &topics, last_copies)?;
            }
            Ok(Preview::of_node_removal(&mut client, &node, last_copies))
        };
        if !Consent::of(self.dry_run, self.yes).given(preview)? {
            return Ok(());
        }
        membership::remove(&mut client, &node, last_copies)?;
        eprintln!("node {} was removed from the cluster", self.node);
        Ok(())
    }
}

impl Decommission {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        let plan = DecommissionPlan::new(&mut client, &node)?;
        plan.begin(&mut client)?;
        plan.finish(&mut client, &mut printing())?;
        // A script takes success as leave to discard the node's disk.
        if !acls::sees_all(&mut client, ResourceType::Topic)? {
            return Err(CliError::Refused(format!(
                "node {} may still hold partitions of topics that the user may not describe; keep it running, and repeat this as a user who may describe all",
                self.node
            )));
        }
        eprintln!(
            "node {0} holds no partitions now; stop it, then run `streambus cluster remove {0}`",
            self.node
        );
        Ok(())
    }
}
