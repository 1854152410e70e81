//! The routes for a caller without a login at an address where Kafka's protocol would not serve it.
//! A route that is not listed here is closed to that caller.

use axum::extract::MatchedPath;
use axum::http::request::Parts;

use crate::{ApiError, PREFIX};

/// The routes that show the state of the cluster, as the probes and the metrics do.
const STATUS_ROUTES: &[&str] = &[
    "/whoami",
    "/session",
    "/cluster",
    "/cluster/health",
    "/cluster/load",
    "/cluster/rebalance",
    "/nodes",
    "/nodes/{node}",
    "/nodes/{node}/restart-safety",
    "/nodes/{node}/maintenance",
    "/nodes/{node}/decommission",
    "/nodes/{node}/cores/{core}/partitions",
    "/disks",
    "/reassignments",
    "/topics",
    "/topics/{topic}",
    "/topics/{topic}/partitions",
    "/topics/{topic}/partitions/{partition}",
    "/topics/{topic}/tiers",
    "/groups",
    "/groups/{group}",
    "/groups/{group}/offsets",
    "/groups/{group}/lag-history",
    "/transactions",
    "/transactions/{id}",
    "/hanging-transactions",
];

/// Marks the requests of such a caller.
#[derive(Clone, Copy)]
pub(crate) struct OnlyStatus;

/// Refuses the request unless its route shows the status.
pub(super) fn admit(request: &mut Parts) -> Result<(), ApiError> {
    let route = request.extensions.get::<MatchedPath>();
    let route = route.and_then(|route| route.as_str().strip_prefix(PREFIX));
    if !route.is_some_and(|route| STATUS_ROUTES.contains(&route)) {
        return Err(ApiError::forbidden(
            "no listener serves the default tenant at this address, so records, schemas, users, logs, settings and profiles need a login here; or set admin.anonymous = \"read\" on the node",
        ));
    }
    request.extensions.insert(OnlyStatus);
    Ok(())
}
