//! `StreamsGroupHeartbeat` and `StreamsGroupDescribe` (KIP-1071).

use std::borrow::Cow;

use streambus_broker_coordinators::requests::GroupRequest;
use streambus_broker_kafka::access::{Needs, Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::create_topics_request::CreatableTopic;
use streambus_proto::messages::streams_group_describe_response::DescribedGroup;
use streambus_proto::messages::{
    CreateTopicsRequest, Message, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use streambus_rules::groups::{StreamsBeat, check_streams_heartbeat};

use super::groups::part;
use super::together::describe_each;
use super::topics::create_each;

/// `StreamsGroupHeartbeat`. It creates the internal topics that the group lacks.
pub(crate) async fn heartbeat<'a>(
    call: &Call,
    request: &StreamsGroupHeartbeatRequest<'a>,
) -> Result<StreamsGroupHeartbeatResponse<'a>, CloseReason> {
    let group = &request.group_id;
    if let Err(code) = call.authorize(Operation::Read, ResourceName::Group(group)) {
        return call.refuse(request, code, None).await;
    }
    // A huge request must not be copied for another core.
    if let Err(refused) = check_streams_heartbeat(request) {
        return Ok(refused.response);
    }
    let asked = GroupRequest::StreamsGroupHeartbeat(request);
    let mut beat: Box<StreamsBeat> = match part(call, group, asked).await {
        Ok(beat) => beat,
        Err(code) => return call.refuse(request, code, None).await,
    };
    if !beat.missing.is_empty() {
        let failure = Box::pin(create(call, std::mem::take(&mut beat.missing))).await;
        beat.created(failure.as_deref());
    }
    Ok(beat.response)
}

/// Returns why the first topic that is still missing was not created.
async fn create(call: &Call, topics: Vec<CreatableTopic<'static>>) -> Option<String> {
    let mut call = call.clone();
    if let Err(code) = call.gate(Needs::ResourcesOr(Operation::Create)) {
        return Some(code.to_string());
    }
    let request = CreateTopicsRequest {
        topics: topics.into(),
        ..CreateTopicsRequest::default()
    };
    let results = create_each(&call, &request).await;
    results.into_iter().find_map(|result| {
        let code = ErrorCode::from_i16(result.error_code);
        let why = result.error_message.unwrap_or_default();
        let has_failed = !matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists);
        has_failed.then(|| format!("{}: {code} {why}", result.name))
    })
}

/// `StreamsGroupDescribe`. Describes a group once, even if it is named twice.
pub(crate) async fn describe<'a>(
    call: &Call,
    request: &StreamsGroupDescribeRequest<'a>,
) -> Result<StreamsGroupDescribeResponse<'a>, CloseReason> {
    let one = StreamsGroupDescribeRequest {
        include_topology_description: request.include_topology_description,
        ..StreamsGroupDescribeRequest::default()
    };
    let describe = async |id: Cow<'a, str>, room: Result<(), ErrorCode>| {
        let described: Result<Box<DescribedGroup<'a>>, _> = match room {
            Ok(()) => part(call, &id, GroupRequest::StreamsGroupDescribe(&one)).await,
            Err(code) => Err(code),
        };
        let mut described = described.map_or_else(
            |code| DescribedGroup {
                error_code: code.into(),
                group_id: id.clone(),
                ..DescribedGroup::default()
            },
            |described| *described,
        );
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = call.authorized_operations(ResourceName::Group(&id));
        }
        described
    };
    let flexible_from = StreamsGroupDescribeResponse::FLEXIBLE_FROM;
    Ok(StreamsGroupDescribeResponse {
        groups: describe_each(call, flexible_from, &request.group_ids, &describe).await?,
        ..StreamsGroupDescribeResponse::default()
    })
}
