//! Shows what happens inside a node: exports its spans, and serves `/debug`.
//!
//! | To find out | Look in |
//! |---|---|
//! | how spans leave the process | `export.rs`, with a file for each format |
//! | how HTTP requests are traced | `http_spans.rs` |
//! | what `/debug` serves | `routes.rs`, `slow.rs`, `stats.rs`, `tasks.rs` |
//! | how the waits of tasks are sampled | `waits.rs` |
//! | what becomes of the metrics that clients push | `clients.rs` |
//! | how profiles are written | `profiles.rs`, `pprof.rs`, `flame_graph.rs` |
#![forbid(unsafe_code)]

mod clients;
mod export;
mod flame_graph;
mod http_spans;
mod pprof;
mod profiles;
mod routes;
mod slow;
mod span_json;
mod stats;
mod tasks;
mod waits;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use serde_json::Value;
use streambus_runtime::{Service, ThreadRefused};
use streambus_settings::Config;
use streambus_settings::tracing::{SpanExporter, SpanSampler, TracingConfig};
use streambus_telemetry::traces::{self, Sampler, TracerConfig};
use streambus_telemetry::{Registry, core_stats, task_dumps};

pub use clients::keep_client_metrics;
use export::{Exporter, SpanThreads, WrongSetting};
pub use http_spans::traced;
use routes::Debugged;
/// The binary's allocator must be this one, or heap profiles are empty.
pub use streambus_profile::SamplingAllocator;

/// Why tracing can't start.
#[derive(Debug, thiserror::Error)]
pub enum DebugError {
    /// A setting is wrong.
    #[error("{reason}")]
    Setting {
        /// Its name.
        setting: &'static str,
        /// A whole sentence, which names the setting too.
        reason: String,
    },
    /// The system refuses a thread.
    #[error(transparent)]
    Thread(#[from] ThreadRefused),
}

/// The running service. Dropping it sends the last spans.
pub struct DebugService {
    state: Arc<Debugged>,
    _threads: Option<SpanThreads>,
}

impl DebugService {
    /// Starts tracing and sampling as the settings say. Call it before the cores start. `shown` is
    /// what `/debug/settings` returns. `standard_variable` names the `OTEL_` variable behind a
    /// setting, if there is one. A platform sets these for all programs, so none may stop a node.
    ///
    /// # Errors
    /// A line that says which setting is wrong, or that a thread can't start.
    pub fn start(
        settings: &Config,
        shown: Value,
        standard_variable: &dyn Fn(&str) -> Option<String>,
        metrics: &Registry,
        take_longest_step: fn() -> std::time::Duration,
    ) -> Result<DebugService, DebugError> {
        let variables = |name: &str| std::env::var(name).ok();
        let exporter = match Exporter::new(settings, &variables) {
            Ok(exporter) => exporter,
            Err(WrongSetting(setting, reason)) => {
                let Some(variable) = standard_variable(setting) else {
                    return Err(DebugError::Setting { setting, reason });
                };
                tracing::warn!(
                    "variable {variable} is ignored, and no spans are exported: {reason}"
                );
                None
            }
        };
        core_stats::enable();
        if settings.profiling.enabled {
            streambus_profile::sample_heap();
            task_dumps::enable();
        }
        let state = Arc::new(Debugged::new(settings, shown, take_longest_step));
        let queue = tracer_config(&settings.tracing).and_then(traces::start);
        let service = Service::new("tracing", metrics);
        let threads =
            queue.map(|queue| SpanThreads::start(&service, queue, exporter, Arc::clone(&state)));
        Ok(DebugService {
            state,
            _threads: threads.transpose()?,
        })
    }

    /// Lists the latest slow requests, up to a number, as `/debug/slow` does.
    pub fn slow_requests(&self) -> Box<dyn Fn(usize) -> Vec<Value> + Send> {
        let state = Arc::clone(&self.state);
        Box::new(move |limit| state.slow().latest(limit))
    }

    /// The routes under `/debug`. The caller lets only admins use them.
    pub fn routes(&self) -> Router {
        routes::router(Arc::clone(&self.state))
    }
}

/// `None` if no span would be of use.
fn tracer_config(settings: &TracingConfig) -> Option<TracerConfig> {
    let sampler = match settings.sampler {
        _ if settings.exporter == SpanExporter::Off => Sampler::Never,
        SpanSampler::Always => Sampler::Always,
        SpanSampler::Never => Sampler::Never,
        SpanSampler::Ratio => Sampler::Ratio(settings.ratio.0),
        SpanSampler::Parent => Sampler::Parent(settings.ratio.0),
    };
    let slow_from = Some(Duration::from_millis(settings.slow_request_ms));
    let slow_from = slow_from.filter(|from| !from.is_zero());
    (sampler != Sampler::Never || slow_from.is_some()).then_some(TracerConfig {
        sampler,
        slow_from,
        per_second_max: settings.spans_per_second_max,
    })
}
