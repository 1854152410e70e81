//! What the span of a request says about its group or its transaction.
//!
//! The table of APIs calls these functions only for a request that is sampled or slow. Of a list,
//! they name the first entry. They never read metadata or assignments, which are the client's data.

use streambus_broker_kafka::api::attributes::{GROUP, TRANSACTION, member};
use streambus_broker_kafka::trace::producer;
use streambus_proto::messages as wire;
use streambus_telemetry::traces::Span;

const GENERATION: &str = "kafka.group.generation";

/// The kinds of key in `FindCoordinator`.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

pub(crate) fn find_coordinator<R>(
    span: &mut Span,
    request: &wire::FindCoordinatorRequest<'_>,
    _: &R,
) {
    let first = request.coordinator_keys.iter().next();
    let key = Some(first.as_deref().unwrap_or(&request.key));
    match request.key_type {
        GROUP_KEY => span.text_if_set(GROUP, key),
        TRANSACTION_KEY => span.text_if_set(TRANSACTION, key),
        _ => {}
    }
}

pub(crate) fn join_group(
    span: &mut Span,
    request: &wire::JoinGroupRequest<'_>,
    response: &wire::JoinGroupResponse<'_>,
) {
    // A new member learns its id from the response.
    let given = Some(&*response.member_id).filter(|id| !id.is_empty());
    let instance = request.group_instance_id.as_deref();
    member(
        span,
        &request.group_id,
        given.unwrap_or(&request.member_id),
        instance,
    );
    span.number_if_set(GENERATION, response.generation_id);
    span.text_if_set("kafka.group.protocol.type", Some(&request.protocol_type));
    span.text_if_set(
        "kafka.group.protocol.name",
        response.protocol_name.as_deref(),
    );
}

pub(crate) fn sync_group<R>(span: &mut Span, request: &wire::SyncGroupRequest<'_>, _: &R) {
    let instance = request.group_instance_id.as_deref();
    member(span, &request.group_id, &request.member_id, instance);
    span.number_if_set(GENERATION, request.generation_id);
}

pub(crate) fn heartbeat<R>(span: &mut Span, request: &wire::HeartbeatRequest<'_>, _: &R) {
    let instance = request.group_instance_id.as_deref();
    member(span, &request.group_id, &request.member_id, instance);
    span.number_if_set(GENERATION, request.generation_id);
}

pub(crate) fn leave_group<R>(span: &mut Span, request: &wire::LeaveGroupRequest<'_>, _: &R) {
    let group = &request.group_id;
    match request.members.iter().next() {
        Some(first) => member(
            span,
            group,
            &first.member_id,
            first.group_instance_id.as_deref(),
        ),
        None => member(span, group, &request.member_id, None),
    }
}

pub(crate) fn consumer_heartbeat(
    span: &mut Span,
    request: &wire::ConsumerGroupHeartbeatRequest<'_>,
    response: &wire::ConsumerGroupHeartbeatResponse<'_>,
) {
    let id = response.member_id.as_deref().unwrap_or(&request.member_id);
    member(span, &request.group_id, id, request.instance_id.as_deref());
    span.number_if_set(GENERATION, request.member_epoch);
}

pub(crate) fn share_heartbeat<R>(
    span: &mut Span,
    request: &wire::ShareGroupHeartbeatRequest<'_>,
    _: &R,
) {
    member(span, &request.group_id, &request.member_id, None);
    span.number_if_set(GENERATION, request.member_epoch);
}

pub(crate) fn offset_commit<R>(span: &mut Span, request: &wire::OffsetCommitRequest<'_>, _: &R) {
    let instance = request.group_instance_id.as_deref();
    member(span, &request.group_id, &request.member_id, instance);
    span.number_if_set(GENERATION, request.generation_id_or_member_epoch);
}

pub(crate) fn offset_fetch<R>(span: &mut Span, request: &wire::OffsetFetchRequest<'_>, _: &R) {
    let first = request.groups.iter().next().map(|group| group.group_id);
    span.text_if_set(GROUP, Some(first.as_deref().unwrap_or(&request.group_id)));
}

fn transaction(span: &mut Span, id: &str, producer_id: i64, producer_epoch: i16) {
    span.text_if_set(TRANSACTION, Some(id));
    producer(span, producer_id, producer_epoch);
}

pub(crate) fn init_producer_id(
    span: &mut Span,
    request: &wire::InitProducerIdRequest<'_>,
    response: &wire::InitProducerIdResponse,
) {
    producer(span, response.producer_id, response.producer_epoch);
    if let Some(id) = &request.transactional_id {
        span.text(TRANSACTION, id);
        span.number(
            "kafka.transaction.timeout_ms",
            request.transaction_timeout_ms,
        );
    }
}

pub(crate) fn add_partitions<R>(
    span: &mut Span,
    request: &wire::AddPartitionsToTxnRequest<'_>,
    _: &R,
) {
    let old_id = &request.v3_and_below_transactional_id;
    if let Some(first) = request.transactions.iter().next() {
        transaction(
            span,
            &first.transactional_id,
            first.producer_id,
            first.producer_epoch,
        );
    } else if !old_id.is_empty() {
        let epoch = request.v3_and_below_producer_epoch;
        transaction(span, old_id, request.v3_and_below_producer_id, epoch);
    }
}

pub(crate) fn add_offsets<R>(span: &mut Span, request: &wire::AddOffsetsToTxnRequest<'_>, _: &R) {
    let id = &request.transactional_id;
    transaction(span, id, request.producer_id, request.producer_epoch);
    span.text_if_set(GROUP, Some(&request.group_id));
}

pub(crate) fn txn_offset_commit<R>(
    span: &mut Span,
    request: &wire::TxnOffsetCommitRequest<'_>,
    _: &R,
) {
    let id = &request.transactional_id;
    transaction(span, id, request.producer_id, request.producer_epoch);
    let instance = request.group_instance_id.as_deref();
    member(span, &request.group_id, &request.member_id, instance);
    span.number_if_set(GENERATION, request.generation_id);
}

pub(crate) fn end_txn<R>(span: &mut Span, request: &wire::EndTxnRequest<'_>, _: &R) {
    let id = &request.transactional_id;
    transaction(span, id, request.producer_id, request.producer_epoch);
    let decision = if request.committed { "commit" } else { "abort" };
    span.text("kafka.transaction.decision", decision);
}
