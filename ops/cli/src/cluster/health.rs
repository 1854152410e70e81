//! Shows whether all partitions have their leaders and replicas.

use std::thread::sleep;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_operations::acls::sees_all;
use streambus_operations::health::{HealthReport, some_of};
use streambus_operations::results::{ClusterHealth, Missing};
use streambus_operations::topics::Shortfall;
use streambus_proto::acl::ResourceType;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, print};

use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;
use crate::{CliError, json, shortfall};

/// How often `--watch` looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The protocol hides such topics. The REST API judges them with rights of its own.
const HIDDEN_TOPICS: &str =
    "only topics that the user may describe are judged; GET /api/v1/cluster/health judges all";

/// Show whether all nodes run and answer, and every partition has a leader and all its
/// replicas; the exit code is 0 if so, else 1.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "health")]
pub(super) struct Health {
    /// show it again each second, and wait for a broker that does not answer
    #[argh(switch)]
    watch: bool,
    /// with --watch: end as soon as the cluster is healthy
    #[argh(switch)]
    exit_when_healthy: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl Health {
    pub(super) fn run(&self) -> Result<bool, CliError> {
        let mut client = None;
        loop {
            let (report, shortfalls) = match self.look(&mut client) {
                // The broker may be starting.
                Err(error @ CliError::Client { .. }) if self.watch => {
                    eprintln!("{error}; trying again");
                    sleep(LOOK_EVERY);
                    continue;
                }
                report => report?,
            };
            let is_healthy = report.is_healthy();
            let text = match self.format {
                Format::Text => to_text(&report, &shortfalls),
                Format::Json => to_json(report, &shortfalls),
            };
            let is_read = print(&text).map_err(CliError::Output)?;
            if !self.watch || !is_read || (self.exit_when_healthy && is_healthy) {
                return Ok(is_healthy);
            }
            sleep(LOOK_EVERY);
        }
    }

    /// Asks the cluster. Keeps the client for the next call, unless it failed.
    fn look(&self, kept: &mut Option<Client>) -> Result<(HealthReport, Vec<Shortfall>), CliError> {
        let is_first = kept.is_none();
        let mut client = kept
            .take()
            .map_or_else(|| connect_to_all(&self.bootstrap), Ok)?;
        let (mut report, topics) = HealthReport::with_topics(&mut client)?;
        // They are shown, but are no trouble: a single node has them for good.
        let shortfalls = Shortfall::among(&mut client, &topics)?;
        report.may_lack_topics = report.silent_voters.is_none()
            && !client
                .impatiently(|client| sees_all(client, ResourceType::Topic))
                .unwrap_or(false);
        if report.may_lack_topics {
            // These nodes may have replicas of the hidden topics.
            report.nodes_removable.clear();
        }
        if is_first && report.may_lack_topics {
            note_hidden_topics(&mut client);
        }
        *kept = Some(client);
        Ok((report, shortfalls))
    }
}

/// One line of numbers, and one more for each kind of trouble.
fn to_text(report: &HealthReport, shortfalls: &[Shortfall]) -> String {
    let word = if report.is_healthy() {
        "healthy"
    } else {
        "not healthy"
    };
    if let Some(voters) = &report.silent_voters {
        return format!(
            "{word}: no controller answers\n  nodes in service: {} of {}\n  more than half of these nodes must run and reach each other: {}\n",
            report.nodes_in_service,
            report.nodes,
            some_of(voters.iter())
        );
    }
    let cause = match report.nodes_down.len() {
        0 => String::new(),
        down => format!("{} down, ", count(down as u64, "node")),
    };
    let summary = format!(
        "{word}: {cause}{}, {} without a leader, {} with replicas out of sync, {} moving\n",
        count(report.partitions as u64, "partition"),
        report.leaderless.count(),
        report.incomplete.count(),
        report.moving.count()
    );
    let troubles = [
        ("nodes down", some_of(report.nodes_down.iter())),
        (
            "stopped and empty, so ready for `streambus cluster remove`",
            some_of(report.nodes_removable.iter()),
        ),
        ("nodes with a full disk", some_of(report.full_disks.iter())),
        ("nodes with a slow disk", some_of(report.slow_disks.iter())),
        ("without a leader", report.leaderless.to_text()),
        ("with replicas out of sync", report.incomplete.to_text()),
        ("being reassigned", report.moving.to_text()),
    ];
    let troubles = troubles.iter().filter(|(_, names)| !names.is_empty());
    let lines = troubles.map(|(what, names)| format!("  {what}: {names}\n"));
    let problems = report
        .problems
        .iter()
        .chain(&report.outliers)
        .map(|(node, one)| format!("  node {node}: {}\n", plain(&one.message)));
    let lines = lines
        .chain(problems)
        .chain([shortfall::to_text(shortfalls)]);
    let scope = report
        .may_lack_topics
        .then(|| format!("  {HIDDEN_TOPICS}\n"));
    std::iter::once(summary).chain(scope).chain(lines).collect()
}

#[derive(Serialize)]
struct HealthOutput<'a> {
    #[serde(flatten)]
    health: ClusterHealth,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    waiting_for_nodes: &'a [Shortfall],
}

fn to_json(report: HealthReport, shortfalls: &[Shortfall]) -> String {
    let mut missing = Vec::new();
    if report.may_lack_topics {
        missing.push(Missing::of_hidden_topics(HIDDEN_TOPICS));
    }
    json::line(&HealthOutput {
        health: ClusterHealth::of(report).with_nodes_in_details(),
        missing,
        waiting_for_nodes: shortfalls,
    })
}

#[cfg(test)]
mod tests {
    use streambus_client::router::{Partition, Topic};
    use streambus_proto::ids::{BrokerId, LeaderEpoch, TopicId};

    use super::*;

    #[test]
    fn each_kind_of_trouble_is_counted_and_named() {
        // Proves the report of three partitions, and both forms (golden).
        let partition = |index, leader: Option<i32>, in_sync: &[i32]| Partition {
            index,
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(0),
            replicas: vec![BrokerId(0), BrokerId(1)],
            in_sync: in_sync.iter().map(|id| BrokerId(*id)).collect(),
        };
        let partitions = [
            partition(0, Some(0), &[0, 1]),
            partition(1, Some(0), &[0]),
            partition(2, None, &[1]),
        ];
        let topic = |partitions: &[Partition]| Topic {
            name: "t".into(),
            id: TopicId::ZERO,
            is_internal: false,
            view_of: None,
            partitions: partitions
                .iter()
                .map(|one| (one.index, one.clone()))
                .collect(),
        };
        let mut ill = HealthReport::of(&[topic(&partitions)]);
        ill.moving.add("t", 1);
        ill.nodes_down = (0..12).collect();
        assert_eq!(
            to_text(&ill, &[]).lines().collect::<Vec<_>>(),
            [
                "not healthy: 12 nodes down, 3 partitions, 1 without a leader, 2 with replicas out of sync, 1 moving",
                "  nodes down: 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, and 2 more",
                "  without a leader: t (2)",
                "  with replicas out of sync: t (1, 2)",
                "  being reassigned: t (1)",
            ]
        );
        assert!(to_json(ill, &[]).contains(r#""under_replicated":{"t":[1,2]}"#));
        let well = HealthReport::of(&[topic(&partitions[..1])]);
        assert_eq!(to_text(&well, &[]).lines().count(), 1);
        assert_eq!(
            to_json(well, &[]),
            concat!(
                r#"{"details":{"full_disks":[],"leaderless":{},"nodes_down":[],"nodes_removable":[],"outliers":[],"#,
                r#""problems":[],"reassigning":{},"slow_disks":[],"under_replicated":{}},"#,
                r#""full_disks":[],"has_controller":true,"healthy":true,"leaderless":0,"nodes":0,"nodes_down":[],"#,
                r#""nodes_in_service":0,"nodes_removable":[],"outliers":[],"partitions":1,"problems":[],"#,
                r#""reassigning":0,"slow_disks":[],"under_replicated":0}"#,
                "\n"
            )
        );
    }
}
