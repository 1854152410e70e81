//! A span, a request id and a trace id for each HTTP request.

use std::time::Instant;

use axum::Router;
use axum::extract::{MatchedPath, Request};
use axum::http::HeaderValue;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use streambus_telemetry::traces::{Span, TraceContext, tracer};
use tracing::Instrument;

use crate::span_json::{millis, span_id, trace_id};

/// Profiles take as long as their caller asks.
const NEVER_SLOW: &str = "/debug/pprof/";

/// Traces the routes of a router, which must have at least one.
pub fn traced(router: Router) -> Router {
    router.route_layer(from_fn(trace))
}

async fn trace(route: MatchedPath, request: Request, next: Next) -> Response {
    let began = Instant::now();
    let route = route.as_str();
    let method = request.method().clone();
    let parent = request.headers().get("traceparent");
    let parent = parent.and_then(|header| TraceContext::parse(header.as_bytes()));
    let is_sampled = tracer().is_some_and(|tracer| tracer.samples(parent));
    let mut span = Span::of_request(format!("{method} {route}"), parent, is_sampled);
    let request_id = span_id(span.context.span_id);
    let trace_id = trace_id(span.context.trace_id);
    // At this level, the ids are in each line that the filter lets through.
    let logged = tracing::error_span!("request", request_id, trace_id);
    let mut response = next.run(request).instrument(logged).await;
    let took = began.elapsed();
    let status = response.status();
    tracing::debug!(
        request_id,
        trace_id,
        request = &*span.name,
        status = status.as_u16(),
        duration_ms = millis(took),
        "answered an HTTP request"
    );
    if let Ok(id) = HeaderValue::from_str(&request_id) {
        response.headers_mut().insert("x-request-id", id);
    }
    let Some(tracer) = tracer() else {
        return response;
    };
    span.is_slow = !route.starts_with(NEVER_SLOW) && tracer.keeps_slow(took);
    if is_sampled || span.is_slow {
        // Not the path or the query: they may hold the key of a record.
        span.text("http.request.method", method.as_str());
        span.text("http.route", route);
        span.number("http.response.status_code", status.as_u16());
        span.error = (status.is_server_error()).then(|| status.as_str().to_owned().into());
        tracer.record(span, took);
    }
    response
}
