//! The health of a cluster.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

use super::NodeProblem;
use crate::health::HealthReport;

/// Whether the nodes run, and the partitions have their leaders and replicas.
#[derive(Serialize, ToSchema)]
pub struct ClusterHealth {
    /// Whether all nodes run without a problem, and each partition has a leader, all its replicas,
    /// and stays.
    healthy: bool,
    has_controller: bool,
    /// The numbers of partitions are null without a controller.
    partitions: Option<usize>,
    leaderless: Option<usize>,
    under_replicated: Option<usize>,
    reassigning: Option<usize>,
    /// The number of nodes, running or not.
    nodes: usize,
    /// The number of nodes that answer.
    nodes_in_service: usize,
    /// Nodes that the controller has taken out of service. Other silent nodes are in `problems`.
    nodes_down: Vec<i32>,
    /// Those of `nodes_down` that hold nothing, so that the next step is their removal.
    nodes_removable: Vec<i32>,
    slow_disks: Vec<i32>,
    /// Nodes that refuse records for lack of space.
    full_disks: Vec<i32>,
    problems: Vec<NodeProblem>,
    /// Disks and links that have long been much slower than the others, a quorum that one rack can
    /// stop, and nodes with weaker security settings. They leave it healthy.
    outliers: Vec<NodeProblem>,
    details: HealthDetails,
}

/// The indexes of partitions, by topic.
#[derive(Serialize, ToSchema)]
struct HealthDetails {
    leaderless: BTreeMap<String, Vec<i32>>,
    under_replicated: BTreeMap<String, Vec<i32>>,
    reassigning: BTreeMap<String, Vec<i32>>,
    /// Only after [`ClusterHealth::with_nodes_in_details`].
    #[serde(flatten)]
    #[schema(ignore)]
    nodes: Option<NodeDetails>,
}

/// A copy of the lists of nodes in [`ClusterHealth`].
#[derive(Serialize)]
struct NodeDetails {
    nodes_down: Vec<i32>,
    nodes_removable: Vec<i32>,
    slow_disks: Vec<i32>,
    full_disks: Vec<i32>,
    problems: Vec<NodeProblem>,
    outliers: Vec<NodeProblem>,
}

impl ClusterHealth {
    /// The result for what an operation has found.
    pub fn of(report: HealthReport) -> ClusterHealth {
        let has_controller = report.silent_voters.is_none();
        ClusterHealth {
            healthy: report.is_healthy(),
            has_controller,
            partitions: has_controller.then_some(report.partitions),
            leaderless: has_controller.then_some(report.leaderless.count()),
            under_replicated: has_controller.then_some(report.incomplete.count()),
            reassigning: has_controller.then_some(report.moving.count()),
            nodes: report.nodes,
            nodes_in_service: report.nodes_in_service,
            nodes_down: report.nodes_down,
            nodes_removable: report.nodes_removable,
            slow_disks: report.slow_disks,
            full_disks: report.full_disks,
            problems: report.problems.into_iter().map(NodeProblem::of).collect(),
            outliers: report.outliers.into_iter().map(NodeProblem::of).collect(),
            details: HealthDetails {
                leaderless: report.leaderless.0,
                under_replicated: report.incomplete.0,
                reassigning: report.moving.0,
                nodes: None,
            },
        }
    }

    /// Lists the nodes under `details` too, where the manual of the command line says they are.
    #[must_use]
    pub fn with_nodes_in_details(mut self) -> ClusterHealth {
        self.details.nodes = Some(NodeDetails {
            nodes_down: self.nodes_down.clone(),
            nodes_removable: self.nodes_removable.clone(),
            slow_disks: self.slow_disks.clone(),
            full_disks: self.full_disks.clone(),
            problems: self.problems.clone(),
            outliers: self.outliers.clone(),
        });
        self
    }
}
