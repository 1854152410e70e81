//! The cluster as a whole: who the caller is, health, upgrades and rebalancing.

use std::time::Instant;

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_operations::health::HealthReport;
use streambus_operations::nodes::Node;
use streambus_operations::rebalance::RebalancePlan;
use streambus_operations::results::{ClusterHealth, ClusterSummary, NodeVersions, Rebalance};
use streambus_operations::upgrade::{self, ClusterVersions};
use streambus_proto::acl::AclOperation;
use streambus_proto::principal::Principal;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::jobs::JobName;
use crate::rights::Right;
use crate::session::Session;
use crate::{ApiError, Routes, rights};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(whoami))
        .routes(routes!(get_cluster))
        .routes(routes!(get_cluster_health))
        .routes(routes!(get_upgrade))
        .routes(routes!(finalize_upgrade))
        .routes(routes!(get_rebalance, start_rebalance, stop_rebalance))
}

#[derive(Serialize, ToSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Identity {
    user: String,
    /// The id of the user's tenant. Null for the default tenant.
    tenant: Option<String>,
    /// Whether the caller has not logged in.
    anonymous: bool,
    /// Whether the caller may alter the cluster.
    admin: bool,
    /// Whether the caller may describe the cluster, with its nodes and its health.
    sees_cluster: bool,
    /// Whether `admin.anonymous` and `admin.console` let the caller change things. ACLs apply too.
    may_change: bool,
    /// Whether the caller is a browser, and `admin.console` is `read_only`.
    read_only: bool,
    /// Whether the call has the cookie of a session.
    has_session: bool,
    /// Whether the node has users who can log in.
    has_logins: bool,
    /// The node that answers.
    node: i32,
}

/// Who the caller is.
#[utoipa::path(get, path = "/whoami", tag = "cluster", responses((status = 200, body = Identity)))]
async fn whoami(session: Session, headers: HeaderMap) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let gate = &session.api.gate;
        let read_only = gate.is_read_only(&headers);
        Ok(Identity {
            user: session.caller.principal.name().to_owned(),
            anonymous: session.caller.principal == Principal::anonymous(),
            tenant: session.caller.principal.tenant().map(str::to_owned),
            admin: session.caller.principal.tenant().is_none()
                && !session.sees_only_status
                && Right::ADMIN.is_held(client)?,
            sees_cluster: session.caller.principal.tenant().is_none()
                && Right::on_cluster(AclOperation::Describe).is_held(client)?,
            may_change: !read_only && gate.lets_change(&session.caller),
            read_only,
            has_session: gate.cookies().find(&headers, Instant::now()).is_some(),
            has_logins: gate.has_users(),
            node: rights::this_node(client)?,
        })
    };
    session.run(work).await
}

/// The cluster's id, controller and version.
#[utoipa::path(get, path = "/cluster", tag = "cluster", responses((status = 200, body = ClusterSummary)))]
async fn get_cluster(session: Session) -> Response {
    let work = |client: &mut Client, _: &Session| {
        let nodes = Node::all(client)?;
        let this_node = rights::this_node(client)?;
        let own = Node::among(&nodes, this_node).ok();
        let cluster_id = client.router().cluster_id().unwrap_or_default();
        let mut summary = ClusterSummary::of(cluster_id, Some(&nodes));
        summary.this_node = Some(this_node);
        summary.release = Some(env!("CARGO_PKG_VERSION"));
        summary.version =
            own.and_then(|own| versions(client, std::slice::from_ref(own)).finalized());
        Ok(summary)
    };
    session.run(work).await
}

/// Whether the nodes run and the partitions have their replicas. The status is 200 either way.
#[utoipa::path(get, path = "/cluster/health", tag = "cluster", responses((status = 200, body = ClusterHealth)))]
async fn get_cluster_health(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        Right::on_cluster(AclOperation::Describe).require(client)?;
        let report = HealthReport::new(&mut session.seeing_all()?)?;
        Ok(ClusterHealth::of(report))
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct Upgrade {
    /// The cluster version.
    version: Option<i16>,
    /// Whether all nodes run, and know a newer version.
    can_finalize: bool,
    nodes: Vec<NodeVersions>,
}

/// The answers show a gap as null.
fn versions(client: &mut Client, nodes: &[Node]) -> ClusterVersions {
    client
        .impatiently(|client| ClusterVersions::gather(client, nodes))
        .partial()
        .0
}

fn progress(client: &mut Client) -> Result<Upgrade, ApiError> {
    let nodes = Node::all(client)?;
    let versions = versions(client, &nodes);
    let nodes = versions.nodes.iter().map(NodeVersions::of);
    Ok(Upgrade {
        version: versions.finalized(),
        can_finalize: versions.can_finalize(),
        nodes: nodes.collect(),
    })
}

/// How far a rolling upgrade is.
#[utoipa::path(get, path = "/cluster/upgrade", tag = "cluster", responses((status = 200, body = Upgrade)))]
async fn get_upgrade(session: Session) -> Response {
    session.run(|client, _| progress(client)).await
}

#[derive(Serialize, ToSchema)]
struct Finalized {
    dry_run: bool,
    version: i16,
}

/// Use the newest cluster version. Afterwards no node can go back.
#[utoipa::path(post, path = "/cluster/upgrade/finalize", tag = "cluster", responses((status = 200, body = Finalized)))]
async fn finalize_upgrade(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let dry_run = session.dry_run;
        let version = upgrade::finalize(client, dry_run)?;
        Ok(Finalized { dry_run, version })
    };
    session.run(work).await
}

/// Move partitions until nodes and cores are even. The node that is asked drives the moves.
#[utoipa::path(post, path = "/cluster/rebalance", tag = "cluster", responses(
    (status = 200, description = "Nothing moves.", body = Rebalance),
    (status = 202, description = "The moves begin.", body = Rebalance),
))]
async fn start_rebalance(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let jobs = &session.api.jobs;
        if !session.dry_run && jobs.state(&JobName::Rebalance).running {
            return Err(ApiError::conflict(
                "a rebalance runs; wait for its end, or stop it with DELETE /api/v1/cluster/rebalance",
            ));
        }
        let plan = RebalancePlan::new(&mut session.seeing_all()?)?;
        let answer = Rebalance::of(&plan.summary(), session.dry_run);
        if session.dry_run || answer.moves.is_empty() {
            return Ok((StatusCode::OK, answer));
        }
        rights::check_sees(client, answer.moves.iter().map(|one| &*one.topic))?;
        jobs.start(session, JobName::Rebalance, move |client, watcher| {
            plan.apply(client, watcher)
        })?;
        Ok((StatusCode::ACCEPTED, answer))
    };
    session.run_with_status(work).await
}

#[derive(Serialize, ToSchema)]
struct RebalanceProgress {
    /// Whether the node that answers drives a rebalance.
    running: bool,
    /// Why its last one failed.
    error: Option<String>,
    /// Partitions that move now.
    reassigning: usize,
    /// Partitions that a new plan would move.
    moves_left: usize,
    /// Whether nothing moves, and nothing is left to move.
    balanced: bool,
}

/// The progress of a rebalance.
#[utoipa::path(get, path = "/cluster/rebalance", tag = "cluster", responses((status = 200, body = RebalanceProgress)))]
async fn get_rebalance(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        let job = session.api.jobs.state(&JobName::Rebalance);
        Right::on_cluster(AclOperation::Describe).require(client)?;
        let moves_left = RebalancePlan::new(&mut session.seeing_all()?)?
            .summary()
            .moves
            .len();
        let reassigning = client.moving_partitions()?.len();
        Ok(RebalanceProgress {
            balanced: !job.running && reassigning + moves_left == 0,
            running: job.running,
            error: job.error,
            reassigning,
            moves_left,
        })
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct RebalanceStop {
    dry_run: bool,
    was_running: bool,
}

/// Begin no further moves of this node's rebalance. Those under way continue.
#[utoipa::path(delete, path = "/cluster/rebalance", tag = "cluster", responses((status = 200, body = RebalanceStop)))]
async fn stop_rebalance(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        let jobs = &session.api.jobs;
        let dry_run = session.dry_run;
        let was_running = jobs.state(&JobName::Rebalance).running;
        Right::ADMIN.require(client)?;
        if !dry_run {
            Right::ADMIN.require_for(client, "stop the rebalance")?;
            jobs.cancel(&JobName::Rebalance);
        }
        Ok(RebalanceStop {
            dry_run,
            was_running,
        })
    };
    session.run(work).await
}
