//! The admin HTTP server. All responses except `/metrics` are JSON, including errors.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::State as Shared,
    http::{Method, StatusCode, Uri, header},
    response::{IntoResponse, Response},
    routing::get,
};
use serde_json::{Value, json};
use streambus_telemetry::{Health, LowSpace, Registry, State, Troubles, logs::DropCount};

/// The content type of Prometheus's text format, which [`Registry::render`] returns.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What the handlers read.
pub(crate) struct Admin {
    pub(crate) registry: Registry,
    pub(crate) health: Arc<Health>,
    pub(crate) log_lines_dropped: Option<DropCount>,
}

/// The server's own routes, and those that other crates have `mounted`.
pub(crate) fn router(admin: Arc<Admin>, mounted: Router) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/health", get(health))
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .method_not_allowed_fallback(wrong_method)
        .with_state(admin)
        .merge(mounted.method_not_allowed_fallback(wrong_method_for_mounted))
        .fallback(no_such_address)
}

async fn metrics(Shared(admin): Shared<Arc<Admin>>) -> Response {
    admin.registry.set_ready(admin.health.is_ready());
    if let Some(dropped) = &admin.log_lines_dropped {
        admin.registry.set_log_lines_dropped(dropped.get());
    }
    (
        [(header::CONTENT_TYPE, METRICS_TYPE)],
        admin.registry.render(),
    )
        .into_response()
}

/// The health report. The status is 200 in every state.
async fn health(Shared(admin): Shared<Arc<Admin>>) -> Json<Value> {
    Json(report(&admin.health))
}

async fn live(Shared(admin): Shared<Arc<Admin>>) -> Response {
    verdict(&admin.health, admin.health.is_live())
}

async fn ready(Shared(admin): Shared<Arc<Admin>>) -> Response {
    verdict(&admin.health, admin.health.is_ready())
}

fn verdict(health: &Health, good: bool) -> Response {
    let status = if good {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(report(health))).into_response()
}

fn report(health: &Health) -> Value {
    let Troubles { damage, low_space } = health.troubles();
    let other_cluster = health.other_cluster();
    json!({
        "state": health.state().as_str(),
        "live": health.is_live(),
        "ready": health.is_ready(),
        "reason": reason(health, low_space.as_ref())
            .or_else(|| other_cluster.as_ref().map(ToString::to_string)),
        "cores": health.cores(),
        "cores_stalled": health.stalled(),
        "degraded": damage.is_some() || low_space.is_some() || other_cluster.is_some(),
        "other_cluster": other_cluster.map(|other| json!({
            "cluster_id": other.cluster_id,
            "address": other.address,
        })),
        "damage": damage.map(|damage| json!({
            "places": damage.places,
            "file": damage.file,
            "position": damage.position,
        })),
        "low_space": low_space.map(|low| json!({
            "directory": low.directory,
            "free_bytes": low.free_bytes,
            "min_free_bytes": low.min_free_bytes,
            "resume_bytes": low.resume_bytes,
        })),
        "version": env!("CARGO_PKG_VERSION"),
    })
}

/// Why the node is not ready or refuses produce. `None` if it is ready and accepts produce.
fn reason(health: &Health, low_space: Option<&LowSpace>) -> Option<String> {
    let stalled = health.stalled();
    match health.state() {
        _ if !stalled.is_empty() => Some(format!("cores {stalled:?} do not respond")),
        State::Starting => Some("starting".to_owned()),
        State::AwaitingSeeds => Some("waiting for the nodes of cluster.seeds and their controller: check the network, and that they run".to_owned()),
        State::AwaitingController => Some("waiting for a controller: more than half of the voters must run and reach each other".to_owned()),
        State::Recovering => Some("reading the disk".to_owned()),
        State::Draining => Some("stopping: finishing requests that have begun".to_owned()),
        State::CutOff => Some("no controller answers: check the network, and that most voters run".to_owned()),
        State::Ready => low_space.map(|low| {
            format!(
                "produce is refused: {} has {} bytes free, and storage.min_free_bytes={} must stay free; produce resumes at {}: delete topics, shorten retention, or make room",
                low.directory, low.free_bytes, low.min_free_bytes, low.resume_bytes
            )
        }),
    }
}

async fn no_such_address(uri: Uri) -> Response {
    let message = format!(
        "no such address: {}; use /metrics, /health, /health/live and /health/ready",
        uri.path()
    );
    error(StatusCode::NOT_FOUND, "not_found", &message)
}

async fn wrong_method(method: Method, uri: Uri) -> Response {
    let message = format!("{} takes GET, not {method}", uri.path());
    error(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        &message,
    )
}

async fn wrong_method_for_mounted(method: Method, uri: Uri) -> Response {
    let message = format!(
        "{} does not take {method}; the header Allow lists its methods",
        uri.path()
    );
    error(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        &message,
    )
}

/// An error in the shape that all routes share. `code` is for programs, `message` for people.
pub fn error(status: StatusCode, code: &str, message: &str) -> Response {
    (
        status,
        Json(json!({ "error": { "code": code, "message": message } })),
    )
        .into_response()
}
