//! Nodes and their cores; maintenance, votes and removal.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_operations::membership::set_maintenance;
use streambus_operations::nodes::{Node, known_topics};
use streambus_operations::preview::Preview;
use streambus_operations::results::NodeView;
use streambus_operations::{membership, nodes};
use streambus_proto::acl::AclOperation;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::{Page, Paging, padded};
use crate::rights::Right;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_nodes))
        .routes(routes!(get_node, remove_node))
        .routes(routes!(get_maintenance, begin_maintenance, end_maintenance))
        .routes(routes!(add_voter, remove_voter))
}

/// The nodes, a client that sees all, and all topics unless there is no controller.
type Survey = (Vec<Node>, Client, Option<Vec<Topic>>);

/// It needs the caller's right to describe the cluster.
fn survey(client: &mut Client, session: &Session) -> Result<Survey, ApiError> {
    let nodes = Node::all(client)?;
    let mut all = session.seeing_all()?;
    let topics = known_topics(&mut all, &nodes)?;
    Ok((nodes, all, topics))
}

/// The nodes, running or not. Without a controller, their states may be outdated.
#[utoipa::path(get, path = "/nodes", tag = "nodes", params(Paging), responses((status = 200, body = Page<NodeView>)))]
async fn list_nodes(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let (nodes, mut all, topics) = survey(client, session)?;
        let page = paging.of(nodes, |node| padded(node.number))?;
        let views = page
            .items
            .iter()
            .map(|node| NodeView::gather(&mut all, node, topics.as_deref()));
        Ok(page.with(views.collect::<Result<_, _>>()?))
    };
    session.run(work).await
}

/// A node and its cores.
#[utoipa::path(get, path = "/nodes/{node}", tag = "nodes", responses((status = 200, body = NodeView)))]
async fn get_node(session: Session, Names(number): Names<i32>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let (nodes, mut all, topics) = survey(client, session)?;
        let node = Node::among(&nodes, number)?;
        Ok(NodeView::gather(&mut all, node, topics.as_deref())?)
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct RemovedNode {
    dry_run: bool,
    node: i32,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct NodeRemoval {
    /// Whether the node is gone for good. Gives up its former replicas, which may be last copies.
    force: Option<bool>,
}

/// Remove a node that has stopped, and holds no replica and no last copy.
#[utoipa::path(delete, path = "/nodes/{node}", tag = "nodes", params(NodeRemoval), responses((status = 200, body = RemovedNode)))]
async fn remove_node(
    session: Session,
    Names(number): Names<i32>,
    Params(removal): Params<NodeRemoval>,
) -> Response {
    let last_copies = membership::LastCopies::of_force(removal.force == Some(true));
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let (nodes, _, topics) = survey(client, session)?;
        let topics = topics.ok_or_else(nodes::no_controller)?;
        let node = Node::among(&nodes, number)?;
        membership::check_removable(client, node, &topics, last_copies)?;
        session.change(|| membership::remove(client, node, last_copies))?;
        Ok(RemovedNode {
            dry_run: session.dry_run,
            node: number,
            preview: session.preview(|| Preview::of_node_removal(client, node, last_copies)),
        })
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct Maintenance {
    /// Only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    dry_run: Option<bool>,
    node: i32,
    #[serde(rename = "maintenance")]
    is_on: bool,
    /// The partitions that it still leads. Those with one replica stay.
    leaders: usize,
}

async fn maintenance(session: Session, number: i32, wanted: Option<bool>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let (nodes, mut all, topics) = survey(client, session)?;
        let node = Node::among(&nodes, number)?;
        let topics = topics.ok_or_else(nodes::no_controller)?;
        let is_on = if let Some(is_on) = wanted {
            Right::on_cluster(AclOperation::AlterConfigs).require(client)?;
            node.check_runs()?;
            session.change(|| set_maintenance(client, node, is_on))?;
            is_on
        } else {
            node.is_in_maintenance(&mut all)?
        };
        Ok(Maintenance {
            dry_run: wanted.map(|_| session.dry_run),
            node: number,
            is_on,
            leaders: node.holdings(&topics).leaders,
        })
    };
    session.run(work).await
}

/// Whether a node is in maintenance, and how many partitions it still leads.
#[utoipa::path(get, path = "/nodes/{node}/maintenance", tag = "nodes", responses((status = 200, body = Maintenance)))]
async fn get_maintenance(session: Session, Names(node): Names<i32>) -> Response {
    maintenance(session, node, None).await
}

/// Let other nodes lead the partitions of a node, also after its restart.
#[utoipa::path(put, path = "/nodes/{node}/maintenance", tag = "nodes", responses((status = 200, body = Maintenance)))]
async fn begin_maintenance(session: Session, Names(node): Names<i32>) -> Response {
    maintenance(session, node, Some(true)).await
}

/// Give a node work again.
#[utoipa::path(delete, path = "/nodes/{node}/maintenance", tag = "nodes", responses((status = 200, body = Maintenance)))]
async fn end_maintenance(session: Session, Names(node): Names<i32>) -> Response {
    maintenance(session, node, Some(false)).await
}

#[derive(Serialize, ToSchema)]
struct Vote {
    dry_run: bool,
    node: i32,
    voter: bool,
}

async fn set_vote(session: Session, number: i32, voter: bool) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        membership::set_vote(client, number, voter, session.dry_run)?;
        Ok(Vote {
            dry_run: session.dry_run,
            node: number,
            voter,
        })
    };
    session.run(work).await
}

/// Give a running node a vote on the metadata.
#[utoipa::path(put, path = "/nodes/{node}/voter", tag = "nodes", responses((status = 200, body = Vote)))]
async fn add_voter(session: Session, Names(node): Names<i32>) -> Response {
    set_vote(session, node, true).await
}

/// Make a node an observer, also a dead one.
#[utoipa::path(delete, path = "/nodes/{node}/voter", tag = "nodes", responses((status = 200, body = Vote)))]
async fn remove_voter(session: Session, Names(node): Names<i32>) -> Response {
    set_vote(session, node, false).await
}
