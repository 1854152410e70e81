//! `streambus cluster rebalance`.

use argh::{ArgsInfo, FromArgs};
use streambus_operations::rebalance::{PlanSummary, RebalancePlan, await_moving};
use streambus_operations::results;
use streambus_rules::rebalance::Load;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, print, table};
use streambus_terminal::progress::printing;

use crate::CliError;
use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;
use crate::planned;

/// Move partitions until disks are equally full, and nodes and cores have equal work.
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
            await_moving(&mut client, &mut printing())?;
        }
        let rebalance = RebalancePlan::new(&mut client)?;
        note_hidden_topics(&mut client);
        let plan = rebalance.summary();
        let text = match self.format {
            Format::Text => to_text(&plan),
            Format::Json => to_json(&plan, self.dry_run),
        };
        print(&text).map_err(CliError::Output)?;
        for line in &plan.notes {
            eprintln!("{line}");
        }
        let moves = count(plan.moves.len() as u64, "partition");
        if plan.moves.is_empty() {
            eprintln!("nothing to move");
        } else if self.dry_run {
            eprintln!(
                "{moves} would move{}; run it without --dry-run",
                planned::copied(&plan.moves)
            );
        } else {
            rebalance.apply(&mut client, &mut printing())?;
            eprintln!("{moves} moved");
        }
        Ok(())
    }
}

fn to_text(plan: &PlanSummary) -> String {
    let nodes = plan.nodes.iter().map(|(number, cores)| {
        let [before, after] = cores.each_ref().map(|cores| Load::of_node(cores));
        vec![
            number.to_string(),
            format!("{} -> {}", before.replicas, after.replicas),
            format!("{} -> {}", before.leaders, after.leaders),
        ]
    });
    let nodes = table(&["NODE", "REPLICAS", "LEADERS"], &nodes.collect::<Vec<_>>());
    if plan.moves.is_empty() {
        return nodes;
    }
    planned::to_text(&plan.moves) + "\n" + &nodes
}

fn to_json(plan: &PlanSummary, dry_run: bool) -> String {
    planned::to_json(results::Rebalance::with_cores(plan, dry_run), &plan.moves)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use streambus_client::partition::TopicPartition;
    use streambus_operations::PlannedReassignment;
    use streambus_proto::ids::BrokerId;

    use super::*;

    #[test]
    fn a_plan_shows_its_moves_and_the_loads() {
        // Proves both forms (golden).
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
            bytes_to_copy: Some(2_048),
        };
        let plan = PlanSummary {
            moves: vec![moved],
            nodes: nodes.collect(),
            notes: Vec::new(),
        };
        let text = "TOPIC  PARTITION  FROM  TO    COPIES\nt      0          0     1000  2.0 KiB\n\n\
                    NODE  REPLICAS  LEADERS\n0     2 -> 1    2 -> 1\n1     0 -> 1    0 -> 1\n\
                    2     1 -> 1    1 -> 1\n";
        assert_eq!(to_text(&plan), text);
        let json: Value = to_json(&plan, true).parse().unwrap();
        assert_eq!(json["bytes_to_copy"], 2_048);
        let moved = json!({ "topic": "t", "partition": 0, "from": [0], "to": [1_000], "bytes_to_copy": 2_048, "directories": [] });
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
    }
}
