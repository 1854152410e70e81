//! Whether a node may stop now.

use axum::response::Response;
use streambus_client::blocking::Client;
use streambus_operations::nodes::Node;
use streambus_operations::restart::RestartSafety;
use utoipa_axum::routes;

use crate::Routes;
use crate::session::{Names, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_restart_safety))
}

/// Whether a node can stop without costing the controller, a partition, or writes with `acks=all`.
///
/// The status is 200 either way.
#[utoipa::path(get, path = "/nodes/{node}/restart-safety", tag = "nodes", responses((status = 200, body = RestartSafety)))]
async fn get_restart_safety(session: Session, Names(number): Names<i32>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let nodes = Node::all(client)?;
        Ok(RestartSafety::of(
            &mut session.seeing_all()?,
            &nodes,
            number,
        )?)
    };
    session.run(work).await
}
