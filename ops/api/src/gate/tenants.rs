//! Which routes the users of a tenant may call. A route that is not listed here is closed to them.

use axum::extract::MatchedPath;
use axum::http::request::Parts;
use axum::{Extension, Router};
use streambus_proto::in_process::Caller;

use super::Gate;
use crate::{ApiError, PREFIX};

/// How a call pays to the quotas of its tenant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Payment {
    /// Not at all, like a login.
    Free,
    /// With the requests of its caller's Kafka client.
    ByClient,
    /// The gate charges one request, its body and its answer.
    AtGate,
}

use Payment::{AtGate, ByClient, Free};

/// The routes that show and change only what the caller's Kafka client can reach.
const OPEN: &[(&str, Payment)] = &[
    ("/whoami", ByClient),
    ("/session", Free),
    ("/topics", ByClient),
    ("/topics/{topic}", ByClient),
    ("/topics/{topic}/settings", ByClient),
    ("/topics/{topic}/partitions", ByClient),
    ("/topics/{topic}/partitions/{partition}", ByClient),
    ("/topics/{topic}/partitions/{partition}/records", ByClient),
    ("/topics/{topic}/records", ByClient),
    ("/topics/{topic}/tiers", ByClient),
    ("/topics/{topic}/tail", ByClient),
    ("/topics/{topic}/keys/{key}", ByClient),
    ("/topics/{topic}/latest", ByClient),
    ("/groups", ByClient),
    ("/groups/{group}", ByClient),
    ("/groups/{group}/lag-history", ByClient),
    ("/groups/{group}/offsets", ByClient),
    ("/groups/{group}/seek", ByClient),
    ("/groups/{group}/settings", ByClient),
    ("/clients", ByClient),
    ("/transactions", ByClient),
    ("/transactions/{id}", ByClient),
    ("/users", ByClient),
    ("/users/{user}", ByClient),
    ("/acls", ByClient),
    ("/acls/explain", ByClient),
    ("/queries", ByClient),
    ("/queries/{query}", ByClient),
    ("/queries/{query}/owner", ByClient),
    ("/queries/{query}/pause", ByClient),
    ("/queries/{query}/resume", ByClient),
    ("/queries/{query}/sql", ByClient),
    ("/sql", ByClient),
    ("/sql/stream", ByClient),
];

/// Marks the requests of a service that keeps tenants apart by itself.
#[derive(Clone, Copy)]
struct OpenToTenants;

impl Gate {
    /// Opens all routes of a guarded router to tenants. Its handlers must keep to the tenant of
    /// their [`Caller`]. The gate charges each call to that tenant's quotas.
    pub fn open_to_tenants(guarded: Router) -> Router {
        guarded.route_layer(Extension(OpenToTenants))
    }
}

/// `None` for a route that is not listed.
fn payment(route: &str) -> Option<Payment> {
    let route = route.strip_prefix(PREFIX)?;
    Some(OPEN.iter().find(|(listed, _)| *listed == route)?.1)
}

/// Whether an operator's call of this route covers the topics and users of all tenants.
pub(crate) fn covers_all_tenants(route: &str) -> bool {
    let is_of_users = |route: &str| route.starts_with("/users");
    payment(route).is_none() || route.strip_prefix(PREFIX).is_some_and(is_of_users)
}

/// Refuses a tenant's user at a route of the cluster.
pub(super) fn admit(caller: &Caller, request: &Parts) -> Result<Payment, ApiError> {
    if caller.principal.tenant().is_none() {
        return Ok(ByClient);
    }
    let route = request.extensions.get::<MatchedPath>();
    let of_service = request.extensions.get::<OpenToTenants>().map(|_| AtGate);
    of_service
        .or_else(|| payment(route?.as_str()))
        .ok_or_else(|| {
            ApiError::forbidden(
                "this belongs to the cluster, and not to a tenant; ask its operator",
            )
        })
}
