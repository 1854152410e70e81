//! The attributes of spans that requests with records share with other requests.

use streambus_proto::messages as wire;
use streambus_telemetry::traces::Span;

/// The attribute with a group's id.
pub const GROUP: &str = "messaging.consumer.group.name";
/// The attribute with a transactional id.
pub const TRANSACTION: &str = "kafka.transaction.id";

/// Names a member of a group.
pub fn member(span: &mut Span, group: &str, id: &str, instance: Option<&str>) {
    span.text_if_set(GROUP, Some(group));
    span.text_if_set("kafka.group.member.id", Some(id));
    span.text_if_set("kafka.group.instance.id", instance);
}

pub(super) fn produce(span: &mut Span, request: &wire::ProduceRequest<'_>) {
    span.number("kafka.produce.acks", request.acks);
    span.text_if_set(TRANSACTION, request.transactional_id.as_deref());
}
