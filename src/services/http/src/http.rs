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
use streambus_telemetry::{Health, Registry, logs::DropCount};

use crate::health_report::report;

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
    admin.registry.observe_process();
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
    Json(report(&admin.health, &admin.registry))
}

async fn live(Shared(admin): Shared<Arc<Admin>>) -> Response {
    verdict(&admin, admin.health.is_live())
}

async fn ready(Shared(admin): Shared<Arc<Admin>>) -> Response {
    verdict(&admin, admin.health.is_ready())
}

fn verdict(admin: &Admin, good: bool) -> Response {
    let status = if good {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(report(&admin.health, &admin.registry))).into_response()
}

async fn no_such_address(uri: Uri) -> Response {
    let message = format!(
        "no such address: {}; use /metrics, /health, /health/live and /health/ready, or see /api/v1/openapi.json",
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
