//! Which routes the users of a tenant may call. A route that is not listed here is closed to them.

use axum::extract::MatchedPath;
use axum::http::request::Parts;
use axum::{Extension, Router};
use streambus_proto::in_process::Caller;

use super::Gate;
use crate::{ApiError, PREFIX};

/// The routes that show and change only what the caller's Kafka client can reach.
const OPEN: &[&str] = &[
    "/whoami",
    "/session",
    "/topics",
    "/topics/{topic}",
    "/topics/{topic}/settings",
    "/topics/{topic}/partitions",
    "/topics/{topic}/partitions/{partition}",
    "/topics/{topic}/partitions/{partition}/records",
    "/topics/{topic}/records",
    "/topics/{topic}/tail",
    "/topics/{topic}/keys/{key}",
    "/groups",
    "/groups/{group}",
    "/groups/{group}/lag-history",
    "/groups/{group}/offsets",
    "/groups/{group}/seek",
    "/transactions",
    "/transactions/{id}",
    "/users",
    "/users/{user}",
    "/acls",
    "/acls/explain",
    "/queries",
    "/queries/{query}",
    "/queries/{query}/pause",
    "/queries/{query}/resume",
    "/sql",
    "/sql/stream",
];

/// Marks the requests of a service that keeps tenants apart by itself.
#[derive(Clone, Copy)]
struct OpenToTenants;

impl Gate {
    /// Opens all routes of a guarded router to tenants. Its handlers must keep to the tenant of
    /// their [`Caller`].
    pub fn open_to_tenants(guarded: Router) -> Router {
        guarded.route_layer(Extension(OpenToTenants))
    }
}

fn is_listed(route: &str) -> bool {
    let route = route.strip_prefix(PREFIX);
    route.is_some_and(|route| OPEN.contains(&route))
}

/// Whether an operator's call of this route covers the topics and users of all tenants.
pub(crate) fn covers_all_tenants(route: &str) -> bool {
    let is_of_users = |route: &str| route.starts_with("/users");
    !is_listed(route) || route.strip_prefix(PREFIX).is_some_and(is_of_users)
}

/// Refuses a tenant's user at a route of the cluster.
pub(super) fn admit(caller: Caller, request: &Parts) -> Result<Caller, ApiError> {
    let route = request.extensions.get::<MatchedPath>();
    let is_open = request.extensions.get::<OpenToTenants>().is_some()
        || route.is_some_and(|route| is_listed(route.as_str()));
    if is_open || caller.principal.tenant().is_none() {
        return Ok(caller);
    }
    Err(ApiError::forbidden(
        "this belongs to the cluster, and not to a tenant; ask its operator",
    ))
}
