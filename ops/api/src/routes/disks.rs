//! Shows the disks of the nodes, and empties one.

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_operations::disks::{self, ChosenDisk};
use streambus_operations::results::{Disk, DiskChange, PlannedMove};
use streambus_proto::acl::AclOperation;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::Routes;
use crate::jobs::JobName;
use crate::rights::{Right, check_sees};
use crate::session::{Body, Names, Session};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_disks))
        .routes(routes!(drain_disk))
        .routes(routes!(uncordon_disk))
}

#[derive(Serialize, ToSchema)]
struct DiskList {
    disks: Vec<ListedDisk>,
    /// The nodes whose disks are not listed, because they are down or do not answer.
    missing_nodes: Vec<i32>,
}

#[derive(Serialize, ToSchema)]
struct ListedDisk {
    #[serde(flatten)]
    disk: Disk,
    /// Whether the node that answers drives its drain.
    draining: bool,
    /// Why that has failed.
    error: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NamedDisk {
    /// As the node's settings name it.
    directory: String,
}

/// The data directories of all nodes.
#[utoipa::path(get, path = "/disks", tag = "nodes", responses((status = 200, body = DiskList)))]
async fn list_disks(session: Session) -> Response {
    let work = |client: &mut Client, session: &Session| {
        Right::on_cluster(AclOperation::Describe).require(client)?;
        let found = disks::list(client)?;
        let disks = found.disks.into_iter().map(|(node, disk)| {
            let job = session
                .api
                .jobs
                .state(&JobName::Drain(node, disk.path.clone()));
            ListedDisk {
                disk: Disk::of(node, disk),
                draining: job.running,
                error: job.error,
            }
        });
        Ok(DiskList {
            disks: disks.collect(),
            missing_nodes: found.missing.iter().map(|(node, _)| *node).collect(),
        })
    };
    session.run(work).await
}

/// Cordon a disk, and move all its replicas away.
///
/// The node that is asked drives the moves, until it restarts. The call may be repeated.
#[utoipa::path(post, path = "/nodes/{node}/disks/drain", tag = "nodes", request_body = NamedDisk, responses(
    (status = 200, description = "A dry run.", body = DiskChange),
    (status = 202, description = "The moves begin, or continue.", body = DiskChange),
))]
async fn drain_disk(
    session: Session,
    Names(node): Names<i32>,
    Body(named): Body<NamedDisk>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        Right::on_cluster(AclOperation::AlterConfigs).require(client)?;
        let disk = ChosenDisk::find(client, node, &named.directory)?;
        let plan = disk.plan(&mut session.seeing_all()?)?;
        let (moves, directory): (Vec<_>, _) = (
            plan.iter().map(PlannedMove::of).collect(),
            disk.disk().path.clone(),
        );
        check_sees(client, moves.iter().map(|one| &*one.topic))?;
        let dry_run = session.dry_run;
        if !dry_run {
            disk.set_cordoned(client, true)?;
            let jobs = &session.api.jobs;
            let name = JobName::Drain(node, directory.clone());
            jobs.start(session, name, move |client, watcher| {
                disk.drain(client, watcher)
            })?;
        }
        let answer = DiskChange {
            dry_run,
            node,
            directory,
            moves,
        };
        Ok((session.unless_dry(StatusCode::ACCEPTED), answer))
    };
    session.run_with_status(work).await
}

/// Stop the drain that this node drives, and let the disk get new replicas again.
#[utoipa::path(post, path = "/nodes/{node}/disks/uncordon", tag = "nodes", request_body = NamedDisk, responses((status = 200, body = DiskChange)))]
async fn uncordon_disk(
    session: Session,
    Names(node): Names<i32>,
    Body(named): Body<NamedDisk>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        Right::on_cluster(AclOperation::AlterConfigs).require(client)?;
        let disk = ChosenDisk::find(client, node, &named.directory)?;
        let dry_run = session.dry_run;
        let directory = disk.disk().path.clone();
        if !dry_run {
            session
                .api
                .jobs
                .cancel(&JobName::Drain(node, directory.clone()));
            disk.set_cordoned(client, false)?;
        }
        Ok(DiskChange {
            dry_run,
            node,
            directory,
            moves: Vec::new(),
        })
    };
    session.run(work).await
}
