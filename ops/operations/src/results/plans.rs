//! The plans of a rebalance and of a drain.

use serde::Serialize;
use streambus_rules::rebalance::Load;
use utoipa::ToSchema;

use super::PlannedMove;
use crate::rebalance::PlanSummary;

/// The plan of a rebalance.
#[derive(Serialize, ToSchema)]
pub struct Rebalance {
    dry_run: bool,
    /// The partitions that move.
    pub moves: Vec<PlannedMove>,
    nodes: Vec<NodeBalance>,
    /// What the plan leaves alone, and why.
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct NodeBalance {
    node: i32,
    before: NodeLoad,
    after: NodeLoad,
}

#[derive(Serialize, ToSchema)]
struct NodeLoad {
    replicas: usize,
    /// Preferred leaders.
    leaders: usize,
    /// Only in [`Rebalance::with_cores`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    cores: Option<Vec<NodeLoad>>,
}

impl NodeLoad {
    fn of(load: Load) -> NodeLoad {
        NodeLoad {
            replicas: load.replicas,
            leaders: load.leaders,
            cores: None,
        }
    }
}

impl Rebalance {
    /// The result for what an operation has found.
    pub fn of(plan: &PlanSummary, dry_run: bool) -> Rebalance {
        let nodes = plan
            .nodes
            .iter()
            .map(|(node, [before, after])| NodeBalance {
                node: *node,
                before: NodeLoad::of(Load::of_node(before)),
                after: NodeLoad::of(Load::of_node(after)),
            });
        Rebalance {
            dry_run,
            moves: plan.moves.iter().map(PlannedMove::of).collect(),
            nodes: nodes.collect(),
            notes: plan.notes.clone(),
        }
    }

    /// As [`Rebalance::of`], with the load of each core too.
    pub fn with_cores(plan: &PlanSummary, dry_run: bool) -> Rebalance {
        let loads = |cores: &[Load]| cores.iter().copied().map(NodeLoad::of).collect();
        let mut result = Rebalance::of(plan, dry_run);
        for (node, (_, [before, after])) in result.nodes.iter_mut().zip(&plan.nodes) {
            node.before.cores = Some(loads(before));
            node.after.cores = Some(loads(after));
        }
        result
    }
}

/// A disk that is drained or uncordoned.
#[derive(Serialize, ToSchema)]
pub struct DiskChange {
    /// Whether nothing was changed.
    pub dry_run: bool,
    /// The node's number.
    pub node: i32,
    /// The data directory, as the node's settings name it.
    pub directory: String,
    /// The plan of a drain.
    pub moves: Vec<PlannedMove>,
}
