//! Spans as OTLP's `ExportTraceServiceRequest`. The structs have only the fields that we send.

use std::time::Duration;

use prost::Message;
use streambus_telemetry::traces::{AttributeValue, Span};

use super::{Exported, Resource};

const KIND_INTERNAL: i32 = 1;
const KIND_SERVER: i32 = 2;
const STATUS_ERROR: i32 = 2;

#[derive(Message)]
struct ExportRequest(#[prost(message, required, tag = "1")] ResourceSpans);

#[derive(Message)]
struct ResourceSpans {
    #[prost(message, required, tag = "1")]
    resource: ResourceAttributes,
    #[prost(message, required, tag = "2")]
    scope_spans: ScopeSpans,
}

#[derive(Message)]
struct ResourceAttributes(#[prost(message, repeated, tag = "1")] Vec<KeyValue>);

#[derive(Message)]
struct ScopeSpans {
    #[prost(message, required, tag = "1")]
    scope: Scope,
    #[prost(message, repeated, tag = "2")]
    spans: Vec<OtlpSpan>,
}

#[derive(Message)]
struct Scope(#[prost(string, tag = "1")] String);

#[derive(Message)]
struct OtlpSpan {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_nanos: u64,
    #[prost(fixed64, tag = "8")]
    end_nanos: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
    #[prost(message, repeated, tag = "13")]
    links: Vec<Link>,
    #[prost(message, optional, tag = "15")]
    status: Option<Status>,
}

#[derive(Message)]
struct Link {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
}

#[derive(Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
    #[prost(int32, tag = "3")]
    code: i32,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, required, tag = "2")]
    value: AnyValue,
}

/// One of its fields is set.
#[derive(Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
    #[prost(int64, optional, tag = "3")]
    number: Option<i64>,
}

fn key_value(key: &str, value: AttributeValue) -> KeyValue {
    let (text, number) = match value {
        AttributeValue::Text(text) => (Some(text), None),
        AttributeValue::Number(number) => (None, Some(number)),
    };
    KeyValue {
        key: key.to_owned(),
        value: AnyValue { text, number },
    }
}

fn otlp_span(one: &Exported<'_>) -> OtlpSpan {
    let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    let links = one.span.links.iter().filter(|_| !one.is_stage);
    let links = links.map(|link| Link {
        trace_id: link.trace_id.to_be_bytes().into(),
        span_id: link.span_id.to_be_bytes().into(),
    });
    let attributes = one.attributes().into_iter();
    OtlpSpan {
        trace_id: one.span.context.trace_id.to_be_bytes().into(),
        span_id: one.id.to_be_bytes().into(),
        parent_span_id: one.parent.into_iter().flat_map(u64::to_be_bytes).collect(),
        name: one.name.to_owned(),
        kind: if one.is_server() {
            KIND_SERVER
        } else {
            KIND_INTERNAL
        },
        start_nanos: nanos(one.began),
        end_nanos: nanos(one.began + one.took),
        attributes: attributes
            .map(|(key, value)| key_value(key, value))
            .collect(),
        links: links.collect(),
        status: one.error().map(|error| Status {
            message: error.to_owned(),
            code: STATUS_ERROR,
        }),
    }
}

pub(super) fn encode(resource: &Resource, spans: &[Span]) -> Vec<u8> {
    let text =
        |(key, value): &(String, String)| key_value(key, AttributeValue::Text(value.clone()));
    let spans = spans.iter().flat_map(Exported::all_of);
    let request = ExportRequest(ResourceSpans {
        resource: ResourceAttributes(resource.iter().map(text).collect()),
        scope_spans: ScopeSpans {
            scope: Scope("streambus".to_owned()),
            spans: spans.map(|one| otlp_span(&one)).collect(),
        },
    });
    request.encode_to_vec()
}
