//! Spans in the JSON of Zipkin's API, version 2. It has no links, and all tags are texts.

use std::time::Duration;

use serde_json::{Map, Value, json};
use streambus_telemetry::traces::{AttributeValue, Span};

use super::{Exported, Resource};
use crate::span_json::{span_id, trace_id};

fn zipkin_span(resource: &Resource, one: &Exported<'_>) -> Value {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let own = one
        .attributes()
        .into_iter()
        .map(|(key, value)| match value {
            AttributeValue::Text(text) => (key.to_owned(), text),
            AttributeValue::Number(number) => (key.to_owned(), number.to_string()),
        });
    let of_node = resource[1..].iter().filter(|_| !one.is_stage).cloned();
    let error = one.error().map(|error| ("error".into(), error.into()));
    let tags = own.chain(of_node).chain(error);
    let mut span = json!({
        "traceId": trace_id(one.span.context.trace_id),
        "id": span_id(one.id),
        "name": one.name,
        "timestamp": micros(one.began),
        // Zipkin takes 0 for a span that has not ended.
        "duration": micros(one.took).max(1),
        "localEndpoint": { "serviceName": resource[0].1 },
        "tags": tags.map(|(key, value)| (key, json!(value))).collect::<Map<_, _>>(),
    });
    if let Some(parent) = one.parent {
        span["parentId"] = span_id(parent).into();
    }
    if one.is_server() {
        span["kind"] = "SERVER".into();
    }
    span
}

pub(super) fn encode(resource: &Resource, spans: &[Span]) -> Vec<u8> {
    let spans = spans.iter().flat_map(Exported::all_of);
    let spans = spans.map(|one| zipkin_span(resource, &one));
    Value::Array(spans.collect()).to_string().into_bytes()
}
