//! Evens out replicas and leaders over the nodes and their cores.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_client::versions::VERSION_FEATURE;
use streambus_client::{
    blocking::{Client, Election},
    partition::TopicPartition,
};
use streambus_proto::ids::BrokerId;
use streambus_rules::rebalance::{ClusterLayout, Load};

use crate::{
    CliError, Format,
    connect::{connect_to_all, local_broker},
    output::{count, print, table},
    partition::ids,
    reassign::{Watcher, carry_out, printing},
    survey::{Move, PlannedReassignment, Survey},
};

/// Move partitions until all nodes, and the cores of each, have equally many replicas and leaders.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "rebalance")]
pub(super) struct Rebalance {
    /// show the plan, and move nothing
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl Rebalance {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        if !self.dry_run {
            // A plan can't use partitions that move. Those that need a dead node may never arrive.
            carry_out(&mut client, &mut printing(), |survey| {
                Ok(survey.with_waiting(Vec::new(), |partition| {
                    partition.has_leader && !partition.replicas.iter().any(|id| survey.is_down(*id))
                }))
            })?;
        }
        let plan = RebalancePlan::new(&mut client)?;
        let text = match self.format {
            Format::Text => plan.to_text(),
            Format::Json => format!("{}\n", plan.to_json(self.dry_run)),
        };
        print(&text).map_err(CliError::Output)?;
        for line in plan.exceptions() {
            eprintln!("{line}");
        }
        let moves = count(plan.moves.len() as u64, "partition");
        if plan.moves.is_empty() {
            eprintln!("nothing to move");
        } else if self.dry_run {
            eprintln!("{moves} would move; run it without --dry-run");
        } else {
            plan.apply(&mut client, &mut printing())?;
            eprintln!("{moves} moved");
        }
        Ok(())
    }
}

/// Whether the cluster's version has reassignments between the cores of a node.
fn may_change_cores(client: &mut Client, survey: &Survey) -> Result<bool, CliError> {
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
    moves: Vec<Move>,
    after: ClusterLayout,
}

impl RebalancePlan {
    /// Plans for the cluster as it is now.
    ///
    /// # Errors
    /// If the cluster does not answer, or refuses.
    pub fn new(client: &mut Client) -> Result<RebalancePlan, CliError> {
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

    /// The partitions that move.
    pub fn reassignments(&self) -> Vec<PlannedReassignment> {
        self.survey.named(&self.moves)
    }

    /// The number of each node, and the loads of its cores before and after.
    pub fn nodes(&self) -> impl Iterator<Item = (i32, [Vec<Load>; 2])> {
        let before = self.survey.layout.loads().into_iter();
        let loads = before.zip(self.after.loads()).map(<[_; 2]>::from);
        self.survey.nodes.iter().map(|node| node.number).zip(loads)
    }

    fn to_text(&self) -> String {
        let nodes = self.nodes().map(|(number, cores)| {
            let [before, after] = cores.map(|cores| Load::of_node(&cores));
            vec![
                number.to_string(),
                format!("{} -> {}", before.replicas, after.replicas),
                format!("{} -> {}", before.leaders, after.leaders),
            ]
        });
        let nodes = table(&["NODE", "REPLICAS", "LEADERS"], &nodes.collect::<Vec<_>>());
        let moves = self.moves.iter().map(|(at, to)| {
            let partition = &self.survey.partitions[*at];
            let TopicPartition { topic, index } = &partition.name;
            vec![
                topic.to_string(),
                index.to_string(),
                ids(&partition.target),
                ids(to),
            ]
        });
        let moves: Vec<Vec<String>> = moves.collect();
        if moves.is_empty() {
            return nodes;
        }
        table(&["TOPIC", "PARTITION", "FROM", "TO"], &moves) + "\n" + &nodes
    }

    fn to_json(&self, is_dry_run: bool) -> Value {
        let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
        let moves = self.moves.iter().map(|(at, to)| {
            let partition = &self.survey.partitions[*at];
            json!({
                "topic": &*partition.name.topic,
                "partition": partition.name.index,
                "from": numbers(&partition.target),
                "to": numbers(to),
            })
        });
        let counts = |load: &Load| json!({ "replicas": load.replicas, "leaders": load.leaders });
        let nodes = self.nodes().map(|(number, cores)| {
            let [before, after] = cores.map(|cores| {
                let mut node = counts(&Load::of_node(&cores));
                node["cores"] = cores.iter().map(counts).collect();
                node
            });
            json!({ "node": number, "before": before, "after": after })
        });
        json!({
            "dry_run": is_dry_run,
            "moves": moves.collect::<Value>(),
            "nodes": nodes.collect::<Value>(),
        })
    }

    /// What the plan leaves alone, and why.
    pub fn exceptions(&self) -> Vec<String> {
        let Survey { nodes, layout, .. } = &self.survey;
        let closed = nodes
            .iter()
            .zip(&layout.nodes)
            .filter(|(_, it)| !it.is_open);
        let mut lines: Vec<String> = closed
            .map(|(node, _)| {
                format!(
                    "node {} is left out: it takes no work; see `streambus node list`",
                    node.number
                )
            })
            .collect();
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
    ///
    /// # Errors
    /// Also if a node of the plan goes down.
    pub fn apply(&self, client: &mut Client, watcher: &mut Watcher<'_>) -> Result<(), CliError> {
        let wanted = self.moves.iter().map(|(at, to)| {
            let partition = &self.survey.partitions[*at];
            (&partition.name, (&partition.target, to))
        });
        let wanted: BTreeMap<_, _> = wanted.collect();
        carry_out(client, watcher, |now| {
            let mut left = Vec::new();
            for (at, partition) in now.partitions.iter().enumerate() {
                let Some((from, to)) = wanted.get(&partition.name).copied() else {
                    continue;
                };
                // Otherwise it has arrived, or somebody else has moved it.
                if partition.target == *if partition.is_moving { to } else { from } {
                    check_running(now, to)?;
                    left.push((at, to.clone()));
                }
            }
            Ok(left)
        })?;
        let reordered = wanted.iter().filter(|(_, (from, to))| from[0] != to[0]);
        let reordered: Vec<TopicPartition> = reordered.map(|(name, _)| (*name).clone()).collect();
        // The controller elects each preferred leader within seconds anyway, so refusals are fine.
        for some in reordered.chunks(1_000) {
            client.elect_leaders(some.to_vec(), Election::Preferred)?;
        }
        Ok(())
    }
}

/// A plan is wrong once one of its nodes is down.
fn check_running(survey: &Survey, brokers: &[BrokerId]) -> Result<(), CliError> {
    let down = brokers.iter().find(|id| survey.is_down(**id));
    let Some(node) = down.and_then(|id| survey.node_of(*id)) else {
        return Ok(());
    };
    Err(CliError::Refused(format!(
        "node {} went down, so no further partitions move; start it or decommission it, then rebalance again",
        survey.nodes[node].number
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::tests::survey;

    #[test]
    fn a_plan_shows_its_moves_and_the_loads() {
        // Proves both forms (golden). Node 2 is down.
        let on = |replicas| [replicas, &[][..], &[]];
        let survey = survey(&[1, 1, 0], &[on(&[0]), on(&[0]), on(&[2_000])]);
        let plan = RebalancePlan::of(survey);
        let text = "TOPIC  PARTITION  FROM  TO\nt      0          0     1000\n\n\
                    NODE  REPLICAS  LEADERS\n0     2 -> 1    2 -> 1\n1     0 -> 1    0 -> 1\n\
                    2     1 -> 1    1 -> 1\n";
        assert_eq!(plan.to_text(), text);
        let json = plan.to_json(true);
        let moved = json!({ "topic": "t", "partition": 0, "from": [0], "to": [1_000] });
        assert_eq!(
            (&json["dry_run"], &json["moves"]),
            (&json!(true), &json!([moved]))
        );
        let core = json!({ "replicas": 1, "leaders": 1 });
        let after = json!({ "replicas": 1, "leaders": 1, "cores": [core] });
        assert_eq!(
            (&json["nodes"][1]["node"], &json["nodes"][1]["after"]),
            (&json!(1), &after)
        );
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
