//! The metrics that clients push.

use axum::response::Response;
use serde::Deserialize;
use streambus_client::blocking::Client;
use streambus_operations::client_metrics;
use streambus_operations::results::ClientReports;
use utoipa::IntoParams;
use utoipa_axum::routes;

use crate::Routes;
use crate::page::checked_limit;
use crate::session::{Params, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(list_clients))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ClientQuery {
    /// Only clients whose `client.id` contains this.
    search: Option<String>,
    /// Only the client with this instance id, with all its metrics.
    instance_id: Option<String>,
    /// The most items. The default is 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// The clients that push their metrics, the slowest first, and where each loses its time.
#[utoipa::path(get, path = "/clients", tag = "clients", params(ClientQuery), responses((status = 200, body = ClientReports)))]
async fn list_clients(session: Session, Params(query): Params<ClientQuery>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let limit = checked_limit(query.limit)?.try_into().unwrap_or(u16::MAX);
        let search = query.search.unwrap_or_default();
        let id = query.instance_id;
        // The result names its gaps.
        let (reports, _) =
            client_metrics::slowest(client, &search, id.as_deref(), limit)?.partial();
        Ok(reports)
    };
    session.run(work).await
}
