//! The slow requests of all nodes.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use streambus_client::blocking::Client;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::Routes;
use crate::page::checked_limit;
use crate::reports::{Question, ask_all};
use crate::rights::Right;
use crate::session::{Params, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(list_slow_requests))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Latest {
    /// The most items. The default is 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
struct SlowRequests {
    /// The newest first.
    items: Vec<SlowRequest>,
    /// The nodes that have not answered.
    silent_nodes: Vec<i32>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct SlowRequest {
    #[serde(default)]
    #[schema(required = true)]
    node: i32,
    /// The API, or the work of the node.
    name: String,
    /// When it began, in RFC 3339.
    time: String,
    duration_ms: f64,
    error: Option<String>,
    stages: Vec<SlowStage>,
    /// Its client, its topic and more.
    attributes: BTreeMap<String, Value>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct SlowStage {
    name: String,
    duration_ms: f64,
}

/// The latest requests that took `tracing.slow_request_ms` or longer. It is only for admins.
#[utoipa::path(get, path = "/slow-requests", tag = "nodes", params(Latest), responses((status = 200, body = SlowRequests)))]
async fn list_slow_requests(session: Session, Params(latest): Params<Latest>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let limit = checked_limit(latest.limit)?;
        let answers = ask_all::<Vec<SlowRequest>>(session, &Question::SlowRequests { limit })?;
        let items = answers
            .by_node
            .into_iter()
            .flat_map(|(node, all)| all.into_iter().map(move |one| SlowRequest { node, ..one }));
        let mut items: Vec<SlowRequest> = items.collect();
        items.sort_by(|one, other| other.time.cmp(&one.time));
        items.truncate(limit);
        Ok(SlowRequests {
            items,
            silent_nodes: answers.silent_nodes,
        })
    };
    session.run(work).await
}
