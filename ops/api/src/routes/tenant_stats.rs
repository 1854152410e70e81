//! What a tenant uses of its quotas.

use axum::response::Response;
use streambus_client::blocking::Client;
use streambus_operations::results::TenantStats;
use streambus_operations::tenants;
use utoipa_axum::routes;

use crate::Routes;
use crate::session::{Names, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_tenant_stats))
}

/// A tenant's use and share of each quota, in the whole cluster.
#[utoipa::path(get, path = "/tenants/{id}/stats", tag = "tenants", responses((status = 200, body = TenantStats)))]
async fn get_tenant_stats(session: Session, Names(id): Names<String>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let used = tenants::stats(client, &id)?;
        Ok(TenantStats::of(id, used))
    };
    session.run(work).await
}
