//! The admin HTTP server. All responses except `/metrics` are JSON, including errors.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};

use axum::{
    Json, Router,
    body::Bytes,
    extract::State as Shared,
    http::{Method, StatusCode, Uri, header, request::Parts},
    response::{IntoResponse, Response},
    routing::get,
};
use serde_json::{Value, json};
use streambus_runtime::{WorkLost, lock};
use streambus_telemetry::{Health, Registry, logs::DropCount};
use tokio::sync::OnceCell;

use crate::health_report::report;

/// The content type of Prometheus's text format, which [`Registry::render`] returns.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Decides whether a scrape gets the series that name topics, groups, tenants and links. It must
/// answer soon, also while the node does not serve.
pub type NameAccess =
    Box<dyn Fn(Parts) -> Pin<Box<dyn Future<Output = bool> + Send>> + Send + Sync>;

/// What the handlers read.
pub(crate) struct Admin {
    pub(crate) registry: Registry,
    pub(crate) health: Arc<Health>,
    pub(crate) log_lines_dropped: Option<DropCount>,
    pub(crate) name_access: Option<NameAccess>,
    /// Those without names, and those with them.
    pub(crate) scrapes: [Scrapes; 2],
}

/// The metrics of many partitions take long to render. So a worker renders them, once for all
/// scrapes that arrived before it began.
#[derive(Default)]
pub(crate) struct Scrapes {
    next: Mutex<Weak<OnceCell<Bytes>>>,
    rendering: Arc<tokio::sync::Mutex<()>>,
}

impl Scrapes {
    fn join_next(&self) -> Arc<OnceCell<Bytes>> {
        let mut next = lock(&self.next);
        let shared = next.upgrade().unwrap_or_default();
        *next = Arc::downgrade(&shared);
        shared
    }
}

/// Whether this path is answered however many calls run.
pub(crate) fn is_probe(path: &str) -> bool {
    ["/metrics", "/health", "/health/live", "/health/ready"].contains(&path)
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

async fn metrics(Shared(admin): Shared<Arc<Admin>>, request: Parts) -> Response {
    let has_names = match &admin.name_access {
        Some(decide) => decide(request).await,
        None => true,
    };
    let shared = admin.scrapes[usize::from(has_names)].join_next();
    let rendering = shared.get_or_try_init(|| async move {
        let scrapes = &admin.scrapes[usize::from(has_names)];
        let turn = Arc::clone(&scrapes.rendering).lock_owned().await;
        *lock(&scrapes.next) = Weak::new();
        let work = move || {
            let _turn = turn;
            render(&admin, has_names)
        };
        tokio::task::spawn_blocking(work).await
    });
    match rendering.await.map_err(WorkLost::from) {
        Ok(text) => ([(header::CONTENT_TYPE, METRICS_TYPE)], text.clone()).into_response(),
        Err(lost) => error(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            &lost.to_string(),
        ),
    }
}

fn render(admin: &Admin, has_names: bool) -> Bytes {
    admin.registry.set_ready(admin.health.is_ready());
    admin.registry.observe_process();
    if let Some(dropped) = &admin.log_lines_dropped {
        admin.registry.set_log_lines_dropped(dropped.get());
    }
    if has_names {
        admin.registry.render().into()
    } else {
        admin.registry.render_without_names().into()
    }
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
