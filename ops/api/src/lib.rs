//! The REST API under `/api/v1`, and the [`Gate`] that logs its callers in.
//!
//! A call acts as its caller through a Kafka client inside the node, so the broker's ACLs and audit
//! log apply. The `OpenAPI` document is generated from the handlers and their types.
//!
//! | To find out | Look in |
//! |---|---|
//! | who gets through | `gate` |
//! | parameters, bodies, pages, errors | `session`, `page`, `error`, `openapi` |
//! | on which thread a call runs | `backend`, and `jobs` for work that outlasts a call |
//! | how much one tenant or user gets | `shares` |
//! | what a node knows of its own load | `reports` |
//! | a route | `routes`, and `records` for those that carry records |
//!
//! To add a route, write its handler with `#[utoipa::path]` and list it in its file's `routes`.
#![forbid(unsafe_code)]

mod backend;
mod clients;
mod error;
mod gate;
mod jobs;
mod openapi;
mod page;
mod records;
mod reports;
mod rights;
mod routes;
mod session;
mod shares;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use streambus_proto::in_process::Entry;
use streambus_runtime::{Turns, Workers};
use streambus_schemas::Catalog;
use streambus_settings::Config;
use streambus_settings::security::AuditConfig;
use streambus_streams::SqlProcess;
use streambus_telemetry::Health;
use utoipa_axum::router::OpenApiRouter;

use backend::Backend;
pub use error::ApiError;
pub use gate::scrapes::read_scrape_token;
pub use gate::{Gate, Policy};
use reports::memory::PlotMemory;
pub use reports::{ReportSources, start_reporter};

/// What all paths begin with.
const PREFIX: &str = "/api/v1";

/// What the handlers share.
struct Api {
    sql: SqlProcess,
    gate: Gate,
    backend: Arc<Backend>,
    /// For the routes that are about the whole cluster.
    all_tenants: Arc<Backend>,
    health: Arc<Health>,
    schemas: Arc<dyn Catalog>,
    audit: AuditConfig,
    /// Where a failover saves the records that it removes.
    tail_folder: PathBuf,
    document: openapi::Document,
    jobs: Arc<jobs::Jobs>,
    log: routes::log_level::LevelState,
    workers: Workers,
    writes: records::Transfers,
    reads: records::Transfers,
    streams: Turns,
    loads: PlotMemory<reports::history::Interval>,
    lags: PlotMemory<f64>,
}

type Routes = OpenApiRouter<Arc<Api>>;

/// All routes of the API, behind the gate.
pub fn router(
    settings: &Config,
    gate: &Gate,
    entry: Arc<dyn Entry>,
    health: Arc<Health>,
    schemas: Arc<dyn Catalog>,
    sql: SqlProcess,
) -> Router {
    let all = Routes::new().nest(PREFIX, routes::all().merge(records::routes()));
    let (guarded, mut described) = all.split_for_parts();
    let open = Routes::new().nest(PREFIX, routes::login::open_routes());
    let (open, also_described) = open.split_for_parts();
    described.merge(also_described);
    let workers = Workers::new(shares::THREADS);
    let [writes, reads] =
        [shares::WRITES, shares::READS].map(|limits| records::Transfers::new(&entry, limits));
    let backend = Backend::new(entry, workers.clone());
    let api = Arc::new(Api {
        sql,
        gate: gate.clone(),
        all_tenants: backend.for_all_tenants(),
        backend,
        health,
        schemas,
        audit: settings.audit.clone(),
        tail_folder: Path::new(&settings.data.dir).join("failover-tails"),
        document: openapi::Document::new(described),
        jobs: Arc::default(),
        log: routes::log_level::LevelState::new(&settings.log.level),
        workers,
        writes,
        reads,
        streams: Turns::new(shares::STREAMS),
        loads: PlotMemory::default(),
        lags: PlotMemory::default(),
    });
    let document = async |State(api): State<Arc<Api>>| {
        ([(CONTENT_TYPE, "application/json")], api.document.text())
    };
    let open = open.route(&format!("{PREFIX}/openapi.json"), get(document));
    let policy = Policy {
        is_change: |method, path| !method.is_safe() && path != "/api/v1/session",
        ..Policy::default()
    };
    let guarded = gate.guard(guarded.with_state(Arc::clone(&api)), policy);
    guarded.merge(open.with_state(api))
}
