//! Evens out bytes, traffic, replicas and leaders over the nodes, their disks and their cores.

use std::collections::BTreeMap;

use streambus_client::blocking::{Client, Election};
use streambus_client::partition::TopicPartition;
use streambus_client::versions::VERSION_FEATURE;
use streambus_proto::ids::BrokerId;
use streambus_proto::inserted::Inserted;
use streambus_rules::rebalance::{ClusterLayout, Load};
use streambus_settings::units::count;

use crate::mover::carry_out;
use crate::survey::{Plan, Survey};
use crate::{ErrorKind, PlannedReassignment, Result, Watcher};

/// Waits for the partitions that move already.
pub fn await_moving(client: &mut Client, watcher: &mut Watcher<'_>) -> Result<()> {
    // A plan can't use partitions that move. Those that need a dead node may never arrive.
    carry_out(client, watcher, |survey| {
        Ok(survey.with_waiting(Plan::default(), |partition| {
            partition.has_leader && !partition.replicas.iter().any(|id| survey.is_down(*id))
        }))
    })
}

/// Whether the cluster's version has reassignments between the cores of a node.
fn may_change_cores(client: &mut Client, survey: &Survey) -> Result<bool> {
    let mut brokers = survey.nodes.iter().flat_map(|node| &node.brokers);
    let Some(broker) = brokers.next() else {
        return Ok(false);
    };
    let version = client.feature(broker.id, VERSION_FEATURE)?;
    Ok(version.is_some_and(|version| version.finalized >= 2))
}

/// The moves that make a cluster even.
pub struct RebalancePlan {
    survey: Survey,
    moves: Plan,
    after: ClusterLayout,
}

/// What a plan does.
#[derive(Debug)]
pub struct PlanSummary {
    /// The partitions that move.
    pub moves: Vec<PlannedReassignment>,
    /// The number of each node, and the loads of its cores before and after.
    pub nodes: Vec<(i32, [Vec<Load>; 2])>,
    /// What the plan leaves alone, and why.
    pub notes: Vec<String>,
}

impl RebalancePlan {
    /// Plans for the cluster as it is now.
    pub fn new(client: &mut Client) -> Result<RebalancePlan> {
        let mut survey = Survey::take(client)?;
        survey.layout.may_change_cores = may_change_cores(client, &survey)?;
        Ok(RebalancePlan::of(survey))
    }

    fn of(survey: Survey) -> RebalancePlan {
        let planned = survey.layout.rebalanced(usize::MAX);
        RebalancePlan {
            after: survey.layout.after(&planned),
            moves: survey.moves(planned),
            survey,
        }
    }

    /// What it does.
    pub fn summary(&self) -> PlanSummary {
        let before = self.survey.layout.loads().into_iter();
        let loads = before.zip(self.after.loads()).map(<[_; 2]>::from);
        let numbers = self.survey.nodes.iter().map(|node| node.number);
        PlanSummary {
            moves: self.survey.named(&self.moves),
            nodes: numbers.zip(loads).collect(),
            notes: self.exceptions(),
        }
    }

    fn exceptions(&self) -> Vec<String> {
        let Survey { nodes, layout, .. } = &self.survey;
        let closed = nodes
            .iter()
            .zip(&layout.nodes)
            .filter(|(_, it)| !it.is_open);
        let mut lines: Vec<String> = closed
            .map(|(node, _)| {
                format!(
                    "node {} is left out: it is down, slow or in maintenance",
                    node.number
                )
            })
            .collect();
        for ((node, planned), known) in nodes.iter().zip(&layout.nodes).zip(&self.survey.disks) {
            let closed = planned
                .disks
                .iter()
                .zip(known)
                .filter(|(it, _)| planned.is_open && !it.is_open);
            lines.extend(closed.map(|(_, disk)| {
                let state = if disk.is_cordoned {
                    "cordoned"
                } else {
                    &disk.state
                };
                format!(
                    "{} of node {} gets no replicas: it is {state}",
                    disk.path, node.number
                )
            }));
        }
        let pinned = layout.partitions.iter().filter(|it| it.is_pinned).count();
        if pinned > 0 {
            let pinned = count(pinned as u64, "partition");
            lines.push(format!(
                "{pinned} left out: moving already, or with a replica that is not in sync"
            ));
        }
        lines
    }

    /// Moves the partitions, and waits for that.
    pub fn apply(&self, client: &mut Client, watcher: &mut Watcher<'_>) -> Result<()> {
        let wanted = self.moves.moves.iter().map(|(at, to)| {
            let partition = &self.survey.partitions[*at];
            (
                &partition.name,
                (&partition.target, to, self.moves.directories_of(*at)),
            )
        });
        let wanted: BTreeMap<_, _> = wanted.inserted();
        carry_out(client, watcher, |now| {
            let mut left = Plan::default();
            for (at, partition) in now.partitions.iter().enumerate() {
                let Some((from, to, directories)) = wanted.get(&partition.name).copied() else {
                    continue;
                };
                let has_arrived = !partition.is_moving && now.heads_for(at, to, directories);
                // Otherwise somebody else has moved it.
                let is_ours =
                    partition.target == *to || (partition.target == *from && !partition.is_moving);
                if is_ours && !has_arrived {
                    check_running(now, to)?;
                    left.moves.push((at, to.clone()));
                    left.directories.insert(at, directories.to_vec());
                }
            }
            Ok(left)
        })?;
        let reordered = wanted.iter().filter(|(_, (from, to, _))| from[0] != to[0]);
        let reordered: Vec<TopicPartition> = reordered.map(|(name, _)| (*name).clone()).collect();
        // The controller elects each preferred leader within seconds anyway, so refusals are fine.
        for some in reordered.chunks(1_000) {
            client.elect_leaders(some.to_vec(), Election::Preferred)?;
        }
        Ok(())
    }
}

/// A plan is wrong once one of its nodes is down.
fn check_running(survey: &Survey, brokers: &[BrokerId]) -> Result<()> {
    let down = brokers.iter().find(|id| survey.is_down(**id));
    let Some(node) = down.and_then(|id| survey.node_of(*id)) else {
        return Ok(());
    };
    Err(ErrorKind::Conflict.because(format!(
        "node {} went down, so no further partitions move; start it or decommission it, then rebalance again",
        survey.nodes[node].number
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_leaves_out_a_node_that_is_down() {
        let on = |replicas| [replicas, &[][..], &[]];
        let survey = crate::survey::tests::survey(&[1, 1, 0], &[on(&[0]), on(&[0]), on(&[2_000])]);
        let plan = RebalancePlan::of(survey);
        let cores = |count| {
            vec![Load {
                replicas: count,
                leaders: count,
            }]
        };
        let nodes = (0..).zip([[2, 1], [0, 1], [1, 1]].map(|it| it.map(cores)));
        let moved = PlannedReassignment {
            partition: TopicPartition::new("t", 0),
            from: vec![BrokerId(0)],
            to: vec![BrokerId(1_000)],
            directories: Vec::new(),
            bytes_to_copy: None,
        };
        assert_eq!(plan.summary().moves, [moved]);
        assert_eq!(plan.summary().nodes, nodes.collect::<Vec<_>>());
        let exceptions = plan.exceptions();
        assert!(
            exceptions[0].starts_with("node 2 is left out"),
            "{exceptions:?}"
        );
        assert!(
            exceptions[1].starts_with("1 partition left out"),
            "{exceptions:?}"
        );
    }
}
