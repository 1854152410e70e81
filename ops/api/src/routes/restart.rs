//! Whether a node may stop now.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_operations::nodes::Node;
use streambus_operations::restart;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::Routes;
use crate::session::{Names, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_restart_safety))
}

#[derive(Debug, Serialize, ToSchema)]
struct RestartSafety {
    node: i32,
    /// Whether there is no reason against it.
    safe: bool,
    /// Harm that waiting avoids.
    reasons: Vec<Finding>,
    /// Harm that no waiting avoids.
    warnings: Vec<Finding>,
    /// Whether the node runs and all its replicas are in sync. Wait for this after a restart.
    caught_up: bool,
    partitions: AffectedPartitions,
}

#[derive(Debug, Serialize, ToSchema)]
struct Finding {
    /// `no_controller`, `quorum`, `offline`, `under_min_isr`, `single_replica` or `no_redundancy`.
    code: &'static str,
    message: String,
}

/// The indexes of partitions, by topic.
#[derive(Debug, Serialize, ToSchema)]
struct AffectedPartitions {
    offline: BTreeMap<String, Vec<i32>>,
    under_min_isr: BTreeMap<String, Vec<i32>>,
    single_replica: BTreeMap<String, Vec<i32>>,
    no_redundancy: BTreeMap<String, Vec<i32>>,
}

/// Whether a node can stop without costing the controller, a partition, or writes with `acks=all`.
///
/// The status is 200 either way.
#[utoipa::path(get, path = "/nodes/{node}/restart-safety", tag = "nodes", responses((status = 200, body = RestartSafety)))]
async fn get_restart_safety(session: Session, Names(number): Names<i32>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let nodes = Node::all(client)?;
        let found = restart::RestartSafety::of(&mut session.seeing_all()?, &nodes, number)?;
        let shown = |one: restart::Finding| Finding {
            code: one.harm.as_str(),
            message: one.message,
        };
        Ok(RestartSafety {
            node: number,
            safe: found.is_safe(),
            reasons: found.reasons.into_iter().map(shown).collect(),
            warnings: found.warnings.into_iter().map(shown).collect(),
            caught_up: found.caught_up,
            partitions: AffectedPartitions {
                offline: found.partitions.offline.0,
                under_min_isr: found.partitions.under_min_isr.0,
                single_replica: found.partitions.single_replica.0,
                no_redundancy: found.partitions.no_redundancy.0,
            },
        })
    };
    session.run(work).await
}
