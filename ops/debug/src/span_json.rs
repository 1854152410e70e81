//! A span as `/debug/slow` and the exporter `stdout` show it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Map, Value, json};
use streambus_telemetry::audit::rfc_3339;
use streambus_telemetry::traces::{AttributeValue, Span};

pub(crate) fn trace_id(id: u128) -> String {
    format!("{id:032x}")
}

pub(crate) fn span_id(id: u64) -> String {
    format!("{id:016x}")
}

/// Milliseconds, exact to a microsecond.
pub(crate) fn millis(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}

pub(crate) fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// When a span began, since 1970.
pub(crate) fn began(span: &Span) -> Duration {
    since_1970(span.ended).saturating_sub(span.took)
}

pub(crate) fn span_json(span: &Span) -> Value {
    let attributes = span.attributes.iter().map(|(key, value)| {
        let value = match value {
            AttributeValue::Text(text) => json!(text),
            AttributeValue::Number(number) => json!(number),
        };
        ((*key).to_owned(), value)
    });
    let stages = span.stages.iter();
    let stages = stages.map(|(name, took)| json!({ "name": name, "duration_ms": millis(*took) }));
    let links = span.links.iter().map(
        |link| json!({ "trace_id": trace_id(link.trace_id), "span_id": span_id(link.span_id) }),
    );
    json!({
        "name": span.name,
        "time": rfc_3339(i64::try_from(began(span).as_millis()).unwrap_or(0)),
        "duration_ms": millis(span.took),
        "trace_id": trace_id(span.context.trace_id),
        "span_id": span_id(span.context.span_id),
        "parent_span_id": span.parent.map(span_id),
        "links": links.collect::<Vec<_>>(),
        "slow": span.is_slow,
        "error": span.error,
        "stages": stages.collect::<Vec<_>>(),
        "attributes": attributes.collect::<Map<_, _>>(),
    })
}
