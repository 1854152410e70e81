//! What a tenant uses of its quotas.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_operations::tenants;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::Routes;
use crate::session::{Names, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_tenant_stats))
}

#[derive(Serialize, ToSchema)]
struct TenantStats {
    id: String,
    /// Each quota, by its name. Rates are averages of the last seconds.
    quotas: BTreeMap<String, QuotaStats>,
    bytes_in_per_second: i64,
    bytes_out_per_second: i64,
    /// The pauses of its connections. This and `refusals` begin again when another node counts.
    throttled_ms: i64,
    /// Refusals for stored bytes, connections, producers, consumers and groups.
    refusals: i64,
}

#[derive(Serialize, ToSchema)]
struct QuotaStats {
    /// -1 is unlimited.
    limit: i64,
    /// For `bytes_per_second`, the larger of the two directions.
    used: i64,
    /// `used` divided by `limit`, which may exceed 1. Null without a limit.
    share: Option<f64>,
}

/// A tenant's use and share of each quota, in the whole cluster.
#[utoipa::path(get, path = "/tenants/{id}/stats", tag = "tenants", responses((status = 200, body = TenantStats)))]
async fn get_tenant_stats(session: Session, Names(id): Names<String>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let used = tenants::stats(client, &id)?;
        let quotas = used.quotas.into_iter().map(|quota| {
            let stats = QuotaStats {
                limit: quota.limit,
                used: quota.used,
                share: quota.share(),
            };
            (quota.name, stats)
        });
        Ok(TenantStats {
            id,
            quotas: quotas.collect(),
            bytes_in_per_second: used.bytes_in_per_second,
            bytes_out_per_second: used.bytes_out_per_second,
            throttled_ms: used.throttled_ms,
            refusals: used.refusals,
        })
    };
    session.run(work).await
}
