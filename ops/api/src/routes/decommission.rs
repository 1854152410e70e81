//! Moves all replicas away from a node. The progress comes from the metadata, so any node shows it.

use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_operations::decommission::{DecommissionPlan, DecommissionProgress};
use streambus_operations::membership::set_maintenance;
use streambus_operations::nodes;
use streambus_operations::nodes::Node;
use streambus_operations::results::PlannedMove;
use streambus_proto::acl::AclOperation;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::jobs::JobName;
use crate::rights::{Right, check_sees};
use crate::session::{Names, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(
        get_decommission,
        start_decommission,
        stop_decommission
    ))
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum DecommissionState {
    /// No replica is on its way from the node.
    None,
    Moving,
    /// The node holds no replica and no last copy, and gets none: it is in maintenance or down.
    Done,
}

#[derive(Serialize, ToSchema)]
struct Decommission {
    /// Only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    dry_run: Option<bool>,
    node: i32,
    state: DecommissionState,
    replicas_left: usize,
    /// Whether the node has no replica, but a former replica that may be a last copy.
    keeps_last_copies: bool,
    /// Whether the node that answers drives the moves.
    running: bool,
    /// Why that has failed.
    error: Option<String>,
    /// The plan. Only in the answer to PUT.
    #[serde(skip_serializing_if = "Option::is_none")]
    moves: Option<Vec<PlannedMove>>,
}

fn progress(session: &Session, node: &Node) -> Result<Decommission, ApiError> {
    let job = session.api.jobs.state(&JobName::Decommission(node.number));
    let DecommissionProgress {
        replicas_left,
        keeps_last_copies,
        is_done,
        is_moving,
    } = DecommissionProgress::of(&mut session.seeing_all()?, node)?;
    let state = if is_done {
        DecommissionState::Done
    } else if job.running || is_moving {
        DecommissionState::Moving
    } else {
        DecommissionState::None
    };
    Ok(Decommission {
        dry_run: None,
        node: node.number,
        state,
        replicas_left,
        keeps_last_copies,
        running: job.running,
        error: job.error,
        moves: None,
    })
}

/// The node, if the cluster has a controller. Without one, no node knows where the replicas are.
fn known_node(client: &mut Client, number: i32) -> Result<Node, ApiError> {
    let nodes = Node::all(client)?;
    nodes::controller(&nodes).ok_or_else(nodes::no_controller)?;
    Ok(Node::among(&nodes, number)?.clone())
}

/// How many replicas a node has left.
#[utoipa::path(get, path = "/nodes/{node}/decommission", tag = "nodes", responses((status = 200, body = Decommission)))]
async fn get_decommission(session: Session, Names(number): Names<i32>) -> Response {
    session
        .run(move |client, session| progress(session, &known_node(client, number)?))
        .await
}

/// Move all replicas away from a node, which may be down.
///
/// The node that is asked drives the moves, until it restarts. The call may be repeated.
#[utoipa::path(put, path = "/nodes/{node}/decommission", tag = "nodes", responses(
    (status = 200, description = "A dry run.", body = Decommission),
    (status = 202, description = "The moves begin, or continue.", body = Decommission),
))]
async fn start_decommission(session: Session, Names(number): Names<i32>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        Right::on_cluster(AclOperation::AlterConfigs).require(client)?;
        let node = known_node(client, number)?;
        let plan = DecommissionPlan::new(&mut session.seeing_all()?, &node)?;
        let moves: Vec<_> = plan.moves.iter().map(PlannedMove::of).collect();
        check_sees(client, moves.iter().map(|one| &*one.topic))?;
        if !session.dry_run {
            plan.begin(client)?;
            let jobs = &session.api.jobs;
            let name = JobName::Decommission(number);
            jobs.start(session, name, move |client, watcher| {
                plan.finish(client, watcher)
            })?;
        }
        let answer = Decommission {
            dry_run: Some(session.dry_run),
            moves: Some(moves),
            ..progress(session, &node)?
        };
        Ok((session.unless_dry(StatusCode::ACCEPTED), answer))
    };
    session.run_with_status(work).await
}

/// Stop the moves that this node drives, and give the node work again.
#[utoipa::path(delete, path = "/nodes/{node}/decommission", tag = "nodes", responses((status = 200, body = Decommission)))]
async fn stop_decommission(session: Session, Names(number): Names<i32>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        Right::on_cluster(AclOperation::AlterConfigs).require(client)?;
        let node = known_node(client, number)?;
        if !session.dry_run {
            session.api.jobs.cancel(&JobName::Decommission(number));
            if node.runs() {
                set_maintenance(client, &node, false)?;
            }
        }
        Ok(Decommission {
            dry_run: Some(session.dry_run),
            ..progress(session, &node)?
        })
    };
    session.run(work).await
}
