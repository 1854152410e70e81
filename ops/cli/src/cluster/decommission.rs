//! Takes a node out of the cluster: first its partitions, then the node.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use argh::{ArgsInfo, FromArgs};
use streambus_client::{blocking::Client, error::ClientError};
use streambus_proto::error_code::ErrorCode;

use super::maintenance::set_maintenance;
use crate::{
    CliError,
    connect::{connect_to_all, local_broker},
    node::Node,
    output::count,
    reassign::{Watcher, carry_out, printing},
    survey::{Move, PlannedReassignment, Survey},
};

/// How often to look whether a node has stopped.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long a node that has ended may still count as running.
const STOPS_WITHIN: Duration = Duration::from_secs(5);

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

/// Remove a node that has stopped and holds no partitions.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "remove")]
pub(super) struct Remove {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// the address of a broker that stays, as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Remove {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        let began = Instant::now();
        let mut may_be_gone = false;
        while let Err(error) = client.unregister_broker(node.ids.start) {
            let code = match &error {
                ClientError::Refused { refusal, .. } => refusal.code,
                _ => return Err(error.into()),
            };
            match code {
                // An earlier request was carried out, and its answer was lost.
                ErrorCode::BrokerIdNotRegistered if may_be_gone => break,
                ErrorCode::RequestTimedOut => may_be_gone = true,
                // A node that has just ended counts as running for a moment.
                ErrorCode::InvalidRequest => {}
                _ => return Err(error.into()),
            }
            if began.elapsed() >= STOPS_WITHIN {
                return Err(error.into());
            }
            sleep(LOOK_EVERY);
        }
        eprintln!("node {} was removed from the cluster", self.node);
        Ok(())
    }
}

impl Decommission {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        // Change nothing unless every partition finds a place.
        plan_decommission(&mut client, &node)?;
        if !node.brokers.is_empty() {
            set_maintenance(&mut client, &node, true)?;
        }
        empty_node(&mut client, &node, &mut printing())?;
        eprintln!(
            "node {0} holds no partitions now; stop it, then run `streambus cluster remove {0}`",
            self.node
        );
        Ok(())
    }
}

/// The moves that would leave a node without replicas.
///
/// # Errors
/// Also if a replica finds no place.
pub fn plan_decommission(
    client: &mut Client,
    node: &Node,
) -> Result<Vec<PlannedReassignment>, CliError> {
    let survey = Survey::take(client)?;
    Ok(survey.named(&left(&survey, node)?))
}

/// Moves all replicas away from a node, and waits for that.
///
/// # Errors
/// As for [`plan_decommission`].
pub fn empty_node(
    client: &mut Client,
    node: &Node,
    watcher: &mut Watcher<'_>,
) -> Result<(), CliError> {
    carry_out(client, watcher, |survey| left(survey, node))
}

/// Where the partitions of a node go. One that is on its way to a dead node gets another.
fn left(survey: &Survey, from: &Node) -> Result<Vec<Move>, CliError> {
    let leaves = |partition: usize, node: usize| {
        let (partition, node) = (&survey.partitions[partition], &survey.nodes[node]);
        let never_arrives = node.brokers.is_empty() && node.is_among(&partition.awaited);
        node.number == from.number || (never_arrives && from.is_among(&partition.replicas))
    };
    let mut layout = survey.layout.clone();
    for (planned, node) in layout.nodes.iter_mut().zip(&survey.nodes) {
        planned.is_open &= node.number != from.number;
    }
    let planned = layout.replaced(leaves).map_err(|short| {
        let partition = &survey.partitions[short.partition];
        CliError::Refused(format!(
            "{0} has {1} and there is no further node to take the one of node {2}; add a node first, or start one, or lower the replicas with `streambus topic alter {3} --replication-factor`",
            partition.name,
            count(partition.target.len() as u64, "replica"),
            from.number,
            partition.name.topic,
        ))
    })?;
    Ok(survey.with_waiting(survey.moves(planned), |one| from.is_among(&one.replicas)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::tests::{ids, survey};

    #[test]
    fn a_dead_node_neither_takes_replicas_nor_is_waited_for() {
        // Node 1 leaves, and node 3 is down.
        let survey = survey(
            &[2, 1, 1, 0],
            &[
                [&[1_000, 0, 3_000], &[], &[]],
                [&[0, 2_000], &[], &[]],
                // On their way to the dead node, and to a running one.
                [&[3_000, 2_000, 1_000], &[3_000], &[1_000]],
                [&[2_000, 1_000], &[2_000], &[1_000]],
                // On its way to the node that leaves.
                [&[1_000, 2_000, 0], &[1_000], &[0]],
                // Not on that node.
                [&[3_000, 0], &[3_000], &[0]],
            ],
        );
        let expected = [
            (0, ids(&[2_000, 0, 3_000])),
            (2, ids(&[1, 2_000])),
            (4, ids(&[0, 2_000])),
            (3, ids(&[2_000])),
        ];
        assert_eq!(left(&survey, &survey.nodes[1]).unwrap(), expected);
    }

    #[test]
    fn a_replica_needs_a_node_of_its_own() {
        // Proves the refusal if each other node has a replica already, or is down.
        let survey = survey(&[1, 1, 1, 0], &[[&[0, 1_000, 2_000], &[], &[]]]);
        let refused = left(&survey, &survey.nodes[1]).expect_err("no node is free");
        assert!(refused.to_string().contains("add a node first"));
    }
}
