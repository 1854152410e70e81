//! The cluster as a whole.

use serde::Serialize;
use utoipa::ToSchema;

use crate::nodes::{self, Node};

/// A cluster with its controller, and the node that answers.
// The fields with a `value_type` are null only in a command.
#[derive(Serialize, ToSchema)]
#[schema(as = Cluster)]
pub struct ClusterSummary {
    cluster_id: String,
    /// The node that decides. Null while there is none.
    controller: Option<i32>,
    /// The node that answers.
    #[schema(value_type = i32, required = true)]
    pub this_node: Option<i32>,
    /// The number of nodes, running or not.
    #[schema(value_type = usize, required = true)]
    nodes: Option<usize>,
    /// The release of the node that answers.
    #[schema(value_type = String, required = true)]
    pub release: Option<&'static str>,
    /// The cluster version, which decides the formats.
    pub version: Option<i16>,
}

impl ClusterSummary {
    /// What the quorum says about a cluster. `nodes` is `None` if the caller cannot see the quorum.
    /// The fields that only a node knows are `None`.
    pub fn of(cluster_id: &str, nodes: Option<&[Node]>) -> ClusterSummary {
        ClusterSummary {
            cluster_id: cluster_id.to_owned(),
            controller: nodes.and_then(nodes::controller).map(|node| node.number),
            this_node: None,
            nodes: nodes.map(<[Node]>::len),
            release: None,
            version: None,
        }
    }
}
