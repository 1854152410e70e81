//! Members of groups (`JoinGroup`, `SyncGroup`, `Heartbeat`, `LeaveGroup`,
//! `ConsumerGroupHeartbeat`) and administrators (`ListGroups`, `DescribeGroups`,
//! `ConsumerGroupDescribe`, `DeleteGroups`).

use std::borrow::Cow;

use streambus_broker_coordinators::requests::GroupRequest;
use streambus_broker_kafka::access::ResourceName;
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::coordinators::GROUP;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use streambus_proto::messages::delete_groups_response::DeletableGroupResult;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
    ListGroupsResponse, Message, Request, SyncGroupRequest, SyncGroupResponse,
};
use streambus_rules::groups::Answer;
use streambus_shards::sync::either;

use super::response_room::{LISTING_BYTES, ResponseRoom};
use super::together::{describe_each, together, without_repeats};

/// The most groups of one request that are handled at once.
pub(super) const GROUPS_AT_ONCE: usize = 32;

/// `JoinGroup`.
pub(crate) async fn join_group<'a>(
    call: &Call,
    request: &JoinGroupRequest<'a>,
) -> Result<JoinGroupResponse<'a>, CloseReason> {
    let asked = GroupRequest::JoinGroup(request);
    ask_until_stop(call, &request.group_id, request, asked).await
}

/// `SyncGroup`.
pub(crate) async fn sync_group<'a>(
    call: &Call,
    request: &SyncGroupRequest<'a>,
) -> Result<SyncGroupResponse<'a>, CloseReason> {
    let asked = GroupRequest::SyncGroup(request);
    ask_until_stop(call, &request.group_id, request, asked).await
}

/// `Heartbeat`.
pub(crate) async fn heartbeat(
    call: &Call,
    request: &HeartbeatRequest<'_>,
) -> Result<HeartbeatResponse, CloseReason> {
    ask(
        call,
        &request.group_id,
        request,
        GroupRequest::Heartbeat(request),
    )
    .await
}

/// `LeaveGroup`.
pub(crate) async fn leave_group<'a>(
    call: &Call,
    request: &LeaveGroupRequest<'a>,
) -> Result<LeaveGroupResponse<'a>, CloseReason> {
    ask(
        call,
        &request.group_id,
        request,
        GroupRequest::LeaveGroup(request),
    )
    .await
}

/// `ConsumerGroupHeartbeat`: the only request that members of the new protocol send (KIP-848).
pub(crate) async fn consumer_group_heartbeat<'a>(
    call: &Call,
    request: &ConsumerGroupHeartbeatRequest<'a>,
) -> Result<ConsumerGroupHeartbeatResponse<'a>, CloseReason> {
    let group = &request.group_id;
    ask(
        call,
        group,
        request,
        GroupRequest::ConsumerGroupHeartbeat(request),
    )
    .await
}

/// Passes the request to the group's coordinator. If that fails, the whole response and each of its
/// entries carry the error, and the client looks for the coordinator again.
pub(super) async fn ask<'a, R>(
    call: &Call,
    group: &str,
    request: &R,
    asked: GroupRequest<'_>,
) -> Result<R::Response, CloseReason>
where
    R: Request<'a>,
    R::Response: TryFrom<Answer, Error = Answer>,
{
    match part(call, group, asked).await {
        Ok(response) => Ok(response),
        Err(code) => call.refuse(request, code, None).await,
    }
}

/// As [`ask`], for a request that waits for other members. It does not hold up a stop of the node.
async fn ask_until_stop<'a, R>(
    call: &Call,
    group: &str,
    request: &R,
    asked: GroupRequest<'_>,
) -> Result<R::Response, CloseReason>
where
    R: Request<'a>,
    R::Response: TryFrom<Answer, Error = Answer>,
{
    let mut outcome = Err(ErrorCode::NotCoordinator);
    let answered = async { outcome = part(call, group, asked).await };
    either(answered, call.drain_began()).await;
    match outcome {
        Ok(response) => Ok(response),
        Err(code) => call.refuse(request, code, None).await,
    }
}

/// Passes a request, or the part of it about one group, to the group's coordinator.
pub(super) async fn part<T: TryFrom<Answer, Error = Answer>>(
    call: &Call,
    group: &str,
    asked: GroupRequest<'_>,
) -> Result<T, ErrorCode> {
    let answer = call.ask_group(group, asked);
    Ok(T::try_from(answer.await?).expect("the rules answer a request with its response"))
}

/// `ListGroups`.
pub(crate) async fn list_groups(
    call: &Call,
    request: &ListGroupsRequest<'_>,
) -> Result<ListGroupsResponse<'static>, CloseReason> {
    let listed = call.list_groups(request);
    let encoding = (call.version, ListGroupsResponse::FLEXIBLE_FROM);
    Ok(match listed.await {
        Ok(groups) => {
            let room = ResponseRoom::new(call);
            room.take(
                groups
                    .iter()
                    .map(|one| LISTING_BYTES + one.group_id.len())
                    .sum(),
            )?;
            ListGroupsResponse {
                error_code: call.listing_code(GROUP).into(),
                groups: Steps::default().array(encoding, groups).await?,
                ..ListGroupsResponse::default()
            }
        }
        Err(code) => ListGroupsResponse {
            error_code: code.into(),
            ..ListGroupsResponse::default()
        },
    })
}

/// `DescribeGroups`. Describes a group once, even if it is named twice.
pub(crate) async fn describe_groups<'a>(
    call: &Call,
    request: &DescribeGroupsRequest<'a>,
) -> Result<DescribeGroupsResponse<'a>, CloseReason> {
    let describe = async |id: Cow<'a, str>, room: Result<(), ErrorCode>| {
        let describe = GroupRequest::DescribeGroups(&DescribeGroupsRequest::default());
        let described = match room {
            Ok(()) => part(call, &id, describe).await,
            Err(code) => Err(code),
        };
        let mut described = described.unwrap_or_else(|code: ErrorCode| DescribedGroup {
            error_code: code.into(),
            group_id: id.clone(),
            ..DescribedGroup::default()
        });
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = call.authorized_operations(ResourceName::Group(&id));
        }
        described
    };
    let flexible_from = DescribeGroupsResponse::FLEXIBLE_FROM;
    Ok(DescribeGroupsResponse {
        groups: describe_each(call, flexible_from, &request.groups, &describe).await?,
        ..DescribeGroupsResponse::default()
    })
}

/// `ConsumerGroupDescribe`. Describes a group once, even if it is named twice.
pub(crate) async fn consumer_group_describe<'a>(
    call: &Call,
    request: &ConsumerGroupDescribeRequest<'a>,
) -> Result<ConsumerGroupDescribeResponse<'a>, CloseReason> {
    let describe = async |id: Cow<'a, str>, room: Result<(), ErrorCode>| {
        let describe = &ConsumerGroupDescribeRequest::default();
        let describe = GroupRequest::ConsumerGroupDescribe(describe);
        let described = match room {
            Ok(()) => part(call, &id, describe).await,
            Err(code) => Err(code),
        };
        let mut described = described.unwrap_or_else(|code: ErrorCode| DescribedConsumerGroup {
            error_code: code.into(),
            group_id: id.clone(),
            ..DescribedConsumerGroup::default()
        });
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = call.authorized_operations(ResourceName::Group(&id));
        }
        described
    };
    let flexible_from = ConsumerGroupDescribeResponse::FLEXIBLE_FROM;
    Ok(ConsumerGroupDescribeResponse {
        groups: describe_each(call, flexible_from, &request.group_ids, &describe).await?,
        ..ConsumerGroupDescribeResponse::default()
    })
}

/// `DeleteGroups`. Answers once for a group that is named twice, as Kafka does.
pub(crate) async fn delete_groups<'a>(
    call: &Call,
    request: &DeleteGroupsRequest<'a>,
) -> Result<DeleteGroupsResponse<'a>, CloseReason> {
    let delete = async |id: Cow<'a, str>| {
        let delete = GroupRequest::DeleteGroups(&DeleteGroupsRequest::default());
        let deleted = part(call, &id, delete).await;
        deleted.unwrap_or_else(|code: ErrorCode| DeletableGroupResult {
            group_id: id.clone(),
            error_code: code.into(),
            error_message: None,
        })
    };
    let names = without_repeats(&request.groups_names).await;
    let results = together(GROUPS_AT_ONCE, names, &delete).await;
    let encoding = (call.version, DeleteGroupsResponse::FLEXIBLE_FROM);
    Ok(DeleteGroupsResponse {
        results: Steps::default().array(encoding, results).await?,
        ..DeleteGroupsResponse::default()
    })
}
