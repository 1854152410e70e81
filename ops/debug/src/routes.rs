//! The routes under `/debug`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};
use streambus_http::error_response;
use streambus_profile::ProfileError;
use streambus_runtime::Service;
use streambus_settings::Config;
use streambus_telemetry::traces::{Tracer, tracer};
use tokio::sync::{Semaphore, oneshot};

use crate::export::ExportCounts;
use crate::profiles::{self, Profile};
use crate::slow::{SLOW_MAX, SlowRequests};
use crate::span_json::millis;
use crate::{flame_graph, pprof, stats, tasks, waits};

/// The admin port closes a connection after ten minutes.
const SECONDS: RangeInclusive<u32> = 1..=300;
/// Above the kernel's usual 250 ticks a second, samples would stand for more time than they say.
const HERTZ: RangeInclusive<u32> = 1..=250;
/// Each profile has a thread: one for the CPU, one for waits, and two for the heap.
const PROFILES_AT_ONCE_MAX: usize = 4;

/// What the routes read.
pub(crate) struct Debugged {
    slow: Mutex<SlowRequests>,
    slow_request_ms: u64,
    pub(crate) exports: ExportCounts,
    settings: Value,
    /// `None` if profiling is off.
    profiles: Option<Arc<Semaphore>>,
    take_longest_step: fn() -> Duration,
}

impl Debugged {
    pub(crate) fn new(
        settings: &Config,
        shown: Value,
        take_longest_step: fn() -> Duration,
    ) -> Debugged {
        let profiles = Arc::new(Semaphore::new(PROFILES_AT_ONCE_MAX));
        Debugged {
            slow: Mutex::default(),
            slow_request_ms: settings.tracing.slow_request_ms,
            exports: ExportCounts::default(),
            settings: shown,
            profiles: settings.profiling.enabled.then_some(profiles),
            take_longest_step,
        }
    }

    pub(crate) fn slow(&self) -> MutexGuard<'_, SlowRequests> {
        self.slow.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type Shared = State<Arc<Debugged>>;

/// The status, the code and the message of an error.
struct Refused(StatusCode, &'static str, String);

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        error_response(self.0, self.1, &self.2)
    }
}

fn bad_request(message: String) -> Refused {
    Refused(StatusCode::BAD_REQUEST, "bad_request", message)
}

fn profiling_off() -> Refused {
    let message = "profiling is off; start the node with profiling.enabled=true";
    Refused(StatusCode::NOT_FOUND, "not_enabled", message.into())
}

pub(crate) fn router(state: Arc<Debugged>) -> Router {
    Router::new()
        .route("/debug/slow", get(slow))
        .route("/debug/stats", get(all_stats))
        .route("/debug/settings", get(settings))
        .route("/debug/logs", get(logs))
        .route("/debug/tasks", get(all_tasks))
        .route("/debug/steps", get(longest_step))
        .route("/debug/pprof/profile", get(cpu))
        .route("/debug/pprof/heap", get(heap))
        .route("/debug/pprof/allocs", get(allocations))
        .route("/debug/pprof/block", get(waiting))
        .with_state(state)
}

/// The parameters of a query. Their values are numbers and words, so nothing is decoded.
struct Parameters<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Parameters<'a> {
    fn read(query: Option<&'a str>, known: &[&str]) -> Result<Parameters<'a>, Refused> {
        let pairs = query.unwrap_or_default().split('&');
        let pairs = pairs.filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let all: BTreeMap<_, _> = pairs.collect();
        match all.keys().find(|name| !known.contains(name)) {
            Some(name) => Err(bad_request(format!(
                "there is no parameter {name:?}; use {}",
                known.join(", ")
            ))),
            None => Ok(Parameters(all)),
        }
    }

    fn number(&self, name: &str, default: u32, range: RangeInclusive<u32>) -> Result<u32, Refused> {
        let Some(text) = self.0.get(name) else {
            return Ok(default);
        };
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| {
            let (least, most) = range.into_inner();
            bad_request(format!(
                "{name} is {text:?}; use a whole number from {least} to {most}"
            ))
        })
    }

    fn wants_flame_graph(&self) -> Result<bool, Refused> {
        match self.0.get("format").copied() {
            None | Some("pprof") => Ok(false),
            Some("svg") => Ok(true),
            Some(other) => Err(bad_request(format!(
                "format is {other:?}; use pprof or svg"
            ))),
        }
    }
}

async fn slow(State(state): Shared, RawQuery(query): RawQuery) -> Result<Json<Value>, Refused> {
    let most = u32::try_from(SLOW_MAX).unwrap_or(u32::MAX);
    let limit = Parameters::read(query.as_deref(), &["limit"])?.number("limit", 100, 1..=most)?;
    let slow = state.slow();
    Ok(Json(json!({
        "threshold_ms": state.slow_request_ms,
        "total": slow.total,
        "items": slow.latest(limit as usize),
    })))
}

async fn all_stats(State(state): Shared) -> Json<Value> {
    let exports = &state.exports;
    let dropped = tracer().map_or(0, Tracer::dropped);
    Json(json!({
        "cores": stats::cores(),
        "process": stats::process(),
        "spans": {
            "exported": exports.exported.load(Relaxed),
            "failed": exports.failed.load(Relaxed),
            "dropped": dropped + exports.dropped.load(Relaxed),
        },
    }))
}

async fn settings(State(state): Shared) -> Json<Value> {
    Json(state.settings.clone())
}

async fn logs() -> impl IntoResponse {
    let lines = String::from_utf8_lossy(&streambus_telemetry::logs::recent()).into_owned();
    ([(header::X_CONTENT_TYPE_OPTIONS, "nosniff")], lines)
}

async fn cpu(State(state): Shared, RawQuery(query): RawQuery) -> Result<Response, Refused> {
    let parameters = Parameters::read(query.as_deref(), &["seconds", "hertz", "format"])?;
    let time = Duration::from_secs(parameters.number("seconds", 30, SECONDS)?.into());
    let hertz = parameters.number("hertz", 99, HERTZ)?;
    let take = move |is_wanted: &dyn Fn() -> bool| {
        profiles::of_cpu(hertz, |so_far| so_far < time && is_wanted())
    };
    profile(&state, parameters.wants_flame_graph()?, take).await
}

async fn heap(State(state): Shared, RawQuery(query): RawQuery) -> Result<Response, Refused> {
    let parameters = Parameters::read(query.as_deref(), &["format"])?;
    let take = |_: &dyn Fn() -> bool| Ok(profiles::of_heap());
    profile(&state, parameters.wants_flame_graph()?, take).await
}

async fn allocations(State(state): Shared, RawQuery(query): RawQuery) -> Result<Response, Refused> {
    let parameters = Parameters::read(query.as_deref(), &["seconds", "format"])?;
    let time = Duration::from_secs(parameters.number("seconds", 30, SECONDS)?.into());
    let take = move |is_wanted: &dyn Fn() -> bool| {
        profiles::of_allocations(|so_far| so_far < time && is_wanted())
    };
    profile(&state, parameters.wants_flame_graph()?, take).await
}

async fn waiting(State(state): Shared, RawQuery(query): RawQuery) -> Result<Response, Refused> {
    let parameters = Parameters::read(query.as_deref(), &["seconds", "hertz", "format"])?;
    let time = Duration::from_secs(parameters.number("seconds", 30, SECONDS)?.into());
    let hertz = parameters.number("hertz", 99, HERTZ)?;
    let take = move |is_wanted: &dyn Fn() -> bool| {
        waits::profile(hertz, |so_far| so_far < time && is_wanted())
    };
    profile(&state, parameters.wants_flame_graph()?, take).await
}

async fn all_tasks(State(state): Shared) -> Result<Response, Refused> {
    on_own_thread(&state, "text/plain; charset=utf-8", |_| {
        Ok(tasks::dump().into_bytes())
    })
    .await
}

async fn longest_step(State(state): Shared) -> Result<Json<Value>, Refused> {
    state.profiles.as_ref().ok_or_else(profiling_off)?;
    let longest = (state.take_longest_step)();
    Ok(Json(json!({ "longest_step_ms": millis(longest) })))
}

async fn profile(
    state: &Debugged,
    as_flame_graph: bool,
    take: impl FnOnce(&dyn Fn() -> bool) -> Result<Profile, ProfileError> + Send + 'static,
) -> Result<Response, Refused> {
    let content_type = if as_flame_graph {
        "image/svg+xml"
    } else {
        "application/octet-stream"
    };
    let write = move |is_wanted: &dyn Fn() -> bool| {
        let profile = take(is_wanted)?;
        Ok(if as_flame_graph {
            flame_graph::draw(&profile).into_bytes()
        } else {
            pprof::encode(&profile)
        })
    };
    on_own_thread(state, content_type, write).await
}

/// Takes and writes a profile on a thread of its own. It ends early if the caller disconnects.
async fn on_own_thread(
    state: &Debugged,
    content_type: &'static str,
    write: impl FnOnce(&dyn Fn() -> bool) -> Result<Vec<u8>, ProfileError> + Send + 'static,
) -> Result<Response, Refused> {
    let profiles = state.profiles.clone().ok_or_else(profiling_off)?;
    let unavailable = |message| Refused(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message);
    let refused = |error: ProfileError| match error {
        ProfileError::Busy => Refused(StatusCode::TOO_MANY_REQUESTS, "busy", error.to_string()),
        ProfileError::Timer(_) => unavailable(error.to_string()),
    };
    let turn = profiles.try_acquire_owned();
    let turn = turn.map_err(|_| refused(ProfileError::Busy))?;
    let (done, taken) = oneshot::channel();
    let work = move || {
        let written = write(&|| !done.is_closed());
        drop(turn);
        // Nobody waits if the caller has disconnected.
        let _ = done.send(written);
    };
    let service = Service::current().expect("routes run on the thread of a service");
    let started = service.spawn("profile", work);
    started.map_err(|error| unavailable(error.to_string()))?;
    let body = taken.await;
    let body = body.map_err(|_| unavailable("the profile failed; see the log".to_owned()))?;
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
    ];
    Ok((headers, body.map_err(refused)?).into_response())
}
