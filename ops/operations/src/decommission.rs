//! Moves all replicas away from a node, which may be down.

use std::thread::sleep;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::category::Category;
use streambus_client::retry::Retry;
use streambus_settings::units::count;

use crate::membership::{find_last_copies, set_maintenance};
use crate::mover::{LOOK_EVERY, carry_out};
use crate::nodes::Node;
use crate::survey::{Plan, Survey};
use crate::{ErrorKind, Hint, PlannedReassignment, Result, Watcher};

/// How long to wait for a silent node to answer, or to count as down.
const FENCED_WITHIN: Duration = Duration::from_secs(10);
/// How long to wait until no former replica of the node is needed. A follower that has just
/// returned needs some seconds to get into its ISRs.
const SPARED_WITHIN: Duration = Duration::from_secs(10);

/// A decommission in which every replica has found a place.
#[derive(Debug)]
pub struct DecommissionPlan {
    node: Node,
    needs_maintenance: bool,
    /// The moves, for the cluster as it was.
    pub moves: Vec<PlannedReassignment>,
}

impl DecommissionPlan {
    /// Plans, and changes nothing.
    pub fn new(client: &mut Client, node: &Node) -> Result<DecommissionPlan> {
        let survey = Survey::take(client)?;
        Ok(DecommissionPlan {
            moves: survey.named(&left(&survey, node)?),
            needs_maintenance: node.runs() && !node.is_in_maintenance(client)?,
            node: node.clone(),
        })
    }

    /// Lets the node get no new work. One that has just died counts as running for some seconds,
    /// and needs no maintenance after them.
    pub fn begin(&self, client: &mut Client) -> Result<()> {
        let retry = Retry::within(FENCED_WITHIN);
        let mut is_needed = self.needs_maintenance;
        while is_needed {
            match client.impatiently(|client| set_maintenance(client, &self.node, true)) {
                Err(error) if error.kind == ErrorKind::Unavailable => {
                    sleep(retry.pause_for(Category::Retriable).ok_or(error)?);
                }
                done => return done,
            }
            is_needed = Node::find(client, self.node.number)?.runs();
        }
        Ok(())
    }

    /// Moves the replicas after [`DecommissionPlan::begin`], and waits for that. Fails if the node
    /// is left with a former replica that may be a last copy.
    pub fn finish(&self, client: &mut Client, watcher: &mut Watcher<'_>) -> Result<()> {
        let mut waits_since = None;
        loop {
            let mut goes_on = true;
            let mut watching = |line: &str| {
                waits_since = None;
                goes_on = watcher(line);
                goes_on
            };
            // An unclean election may make a former replica a replica again.
            carry_out(client, &mut watching, |survey| left(survey, &self.node))?;
            if !goes_on {
                return Ok(());
            }
            let node = Node::find(client, self.node.number)?;
            let Some(obstacle) = find_last_copies(client, &node)? else {
                return Ok(());
            };
            if waits_since.get_or_insert_with(Instant::now).elapsed() >= SPARED_WITHIN {
                return Err(obstacle);
            }
            if !watcher("waiting until other nodes have the records of former replicas") {
                return Ok(());
            }
            sleep(LOOK_EVERY);
        }
    }
}

/// How far a decommission is. It comes from the metadata, so any node knows it.
#[derive(Debug)]
pub struct DecommissionProgress {
    /// The replicas on the node.
    pub replicas_left: usize,
    /// Whether it has no replica, but a former replica that may be a last copy.
    pub keeps_last_copies: bool,
    /// Whether it has neither, and gets none: it is in maintenance or down.
    pub is_done: bool,
    /// Whether it gets none, and some are on their way from it.
    pub is_moving: bool,
}

impl DecommissionProgress {
    /// Asks the cluster.
    pub fn of(client: &mut Client, node: &Node) -> Result<DecommissionProgress> {
        let takes_nothing = !node.runs() || node.is_in_maintenance(client)?;
        let moving = client.moving_partitions()?;
        let replicas_left = node.holdings(&crate::topics::list_stored(client)?).replicas;
        let keeps_last_copies = replicas_left == 0 && find_last_copies(client, node)?.is_some();
        Ok(DecommissionProgress {
            replicas_left,
            keeps_last_copies,
            is_done: takes_nothing && replicas_left == 0 && !keeps_last_copies,
            is_moving: takes_nothing && moving.iter().any(|one| node.is_among(&one.removing)),
        })
    }
}

/// Where the partitions of a node go. One that is on its way to a dead node gets another.
fn left(survey: &Survey, from: &Node) -> Result<Plan> {
    let leaves = |partition: usize, node: usize| {
        let partition = &survey.partitions[partition];
        let node = &survey.nodes[node];
        let never_arrives = node.brokers.is_empty() && node.is_among(&partition.awaited);
        node.number == from.number || (never_arrives && from.is_among(&partition.replicas))
    };
    let mut layout = survey.layout.clone();
    for (planned, node) in layout.nodes.iter_mut().zip(&survey.nodes) {
        planned.is_open &= node.number != from.number;
    }
    let planned = layout.replaced(leaves).map_err(|short| {
        let partition = &survey.partitions[short.partition];
        if short.lacks_room {
            let name = &partition.name;
            return ErrorKind::Conflict.because(format!("no other node has room for {name}; add a node or a disk, or delete records"));
        }
        ErrorKind::Conflict.because(format!(
            "{0} has {1} and there is no further node to take the one of node {2}; add a node first, or start one",
            partition.name,
            count(partition.target.len() as u64, "replica"),
            from.number,
        ))
        .hinting(Hint::LowerReplicas(partition.name.topic.to_string()))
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
        assert_eq!(left(&survey, &survey.nodes[1]).unwrap().moves, expected);
    }

    #[test]
    fn a_replica_needs_a_node_of_its_own() {
        // Proves the refusal if each other node has a replica already, or is down.
        let survey = survey(&[1, 1, 1, 0], &[[&[0, 1_000, 2_000], &[], &[]]]);
        let refused = left(&survey, &survey.nodes[1]).expect_err("no node is free");
        assert!(refused.to_string().contains("add a node first"));
    }
}
