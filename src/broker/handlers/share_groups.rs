//! The requests to the coordinator of a share group: `ShareGroupHeartbeat`, `ShareGroupDescribe`,
//! the three about its offsets, and our own two that carry its progress to backups and mirrors.

use std::borrow::Cow;
use std::collections::BTreeMap;

use streambus_broker_coordinators::requests::GroupRequest;
use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::topics::{NOWHERE, partition};
use streambus_broker_kafka::call::views::IS_A_VIEW;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use streambus_proto::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as AskedGroup;
use streambus_proto::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffsets,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};
use streambus_proto::messages::import_share_progress_request::{ImportedPartition, ImportedTopic};
use streambus_proto::messages::share_group_describe_response::DescribedGroup;
use streambus_proto::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ExportShareProgressRequest, ExportShareProgressResponse,
    ImportShareProgressRequest, ImportShareProgressResponse, Message, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use streambus_proto::share::ShareProgress;
use streambus_proto::wire::ArrayBuilder;
use streambus_storage::PartitionKey;

use super::groups::{ask, part};
use super::response_room::ResponseRoom;
use super::together::describe_each;

/// `ShareGroupHeartbeat`.
pub(crate) async fn heartbeat<'a>(
    call: &Call,
    request: &ShareGroupHeartbeatRequest<'a>,
) -> Result<ShareGroupHeartbeatResponse<'a>, CloseReason> {
    let mut steps = Steps::default();
    for name in request.subscribed_topic_names.iter().flatten() {
        steps.next().await;
        if call.is_view(&name) {
            let message =
                "a share group cannot read a view; use a consumer group, or read the base";
            return call.refuse(request, IS_A_VIEW, message).await;
        }
    }
    ask(
        call,
        &request.group_id,
        request,
        GroupRequest::ShareGroupHeartbeat(request),
    )
    .await
}

/// `DeleteShareGroupOffsets`.
pub(crate) async fn delete_offsets<'a>(
    call: &Call,
    request: &DeleteShareGroupOffsetsRequest<'a>,
) -> Result<DeleteShareGroupOffsetsResponse<'a>, CloseReason> {
    ask(
        call,
        &request.group_id,
        request,
        GroupRequest::DeleteShareGroupOffsets(request),
    )
    .await
}

/// `ExportShareProgress`.
pub(crate) async fn export_progress<'a>(
    call: &Call,
    request: &ExportShareProgressRequest<'a>,
) -> Result<ExportShareProgressResponse<'a>, CloseReason> {
    ask(
        call,
        &request.group_id,
        request,
        GroupRequest::ExportShareProgress(request),
    )
    .await
}

/// `ImportShareProgress`.
pub(crate) async fn import_progress<'a>(
    call: &Call,
    request: &ImportShareProgressRequest<'a>,
) -> Result<ImportShareProgressResponse<'a>, CloseReason> {
    // Progress covers no record above the leader epoch that this node knows, and a restore may just
    // have raised that. Without a controller, the coordinator refuses anyway.
    if call.may(Operation::Read, ResourceName::Group(&request.group_id)) && !call.is_cut_off() {
        let _ = call.catch_up().await;
    }
    ask(
        call,
        &request.group_id,
        request,
        GroupRequest::ImportShareProgress(request),
    )
    .await
}

/// `ShareGroupDescribe`. Describes a group once, even if it is named twice.
pub(crate) async fn describe<'a>(
    call: &Call,
    request: &ShareGroupDescribeRequest<'a>,
) -> Result<ShareGroupDescribeResponse<'a>, CloseReason> {
    let describe = async |id: Cow<'a, str>, room: Result<(), ErrorCode>| {
        let asked = ShareGroupDescribeRequest::default();
        let described = match room {
            Ok(()) => part(call, &id, GroupRequest::ShareGroupDescribe(&asked)).await,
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
    let flexible_from = ShareGroupDescribeResponse::FLEXIBLE_FROM;
    Ok(ShareGroupDescribeResponse {
        groups: describe_each(call, flexible_from, &request.group_ids, &describe).await?,
        ..ShareGroupDescribeResponse::default()
    })
}

/// `AlterShareGroupOffsets`.
pub(crate) async fn alter_offsets<'a>(
    call: &Call,
    request: &AlterShareGroupOffsetsRequest<'a>,
) -> Result<AlterShareGroupOffsetsResponse<'a>, CloseReason> {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| ImportedPartition {
            partition_index: one.partition_index,
            progress: ShareProgress::at(one.start_offset).encode().into(),
        });
        ImportedTopic {
            partitions: partitions.collect(),
            name: topic.topic_name,
            ..ImportedTopic::default()
        }
    });
    let import = ImportShareProgressRequest {
        group_id: request.group_id.clone(),
        topics: topics.collect(),
    };
    Steps::default().take(import.topics.len()).await;
    let imported = import_progress(call, &import).await?;
    let mut response = AlterShareGroupOffsetsResponse {
        error_code: imported.error_code,
        error_message: imported.error_message,
        ..AlterShareGroupOffsetsResponse::default()
    };
    if response.error_code == 0 {
        let topics = imported.topics.iter().map(|topic| {
            let partitions =
                topic
                    .partitions
                    .iter()
                    .map(|one| AlterShareGroupOffsetsResponsePartition {
                        partition_index: one.partition_index,
                        error_code: one.error_code,
                        error_message: reset_refusal(one.error_code).map(Into::into),
                    });
            AlterShareGroupOffsetsResponseTopic {
                topic_id: call
                    .resolve(Operation::Read, &*topic.name)
                    .map_or(TopicId::ZERO, |found| found.id),
                partitions: partitions.collect(),
                topic_name: topic.name,
            }
        });
        response.responses = Steps::default().array((call.version, 0), topics).await?;
    }
    Ok(response)
}

fn reset_refusal(code: i16) -> Option<&'static str> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => None,
        ErrorCode::InvalidRequest => Some("The start offset can't be negative."),
        ErrorCode::UnknownTopicOrPartition => Some("The topic or the partition does not exist."),
        other => Some(other.name()),
    }
}

/// `DescribeShareGroupOffsets`.
pub(crate) async fn describe_offsets<'a>(
    call: &Call,
    request: &DescribeShareGroupOffsetsRequest<'a>,
) -> Result<DescribeShareGroupOffsetsResponse<'a>, CloseReason> {
    let room = ResponseRoom::new(call);
    let mut steps = Steps::default();
    let flexible_from = DescribeShareGroupOffsetsResponse::FLEXIBLE_FROM;
    let mut groups = ArrayBuilder::new(call.version, flexible_from);
    for asked in &request.groups {
        steps.next().await;
        let topics = match room.check() {
            Ok(()) => Box::pin(offsets_of(call, &asked)).await,
            Err(code) => Err(code),
        };
        let before = groups.written_bytes();
        groups.write(&GroupOffsets {
            group_id: asked.group_id,
            error_code: topics.as_ref().err().copied().unwrap_or_default().into(),
            topics: steps
                .array((call.version, flexible_from), topics.unwrap_or_default())
                .await?,
            error_message: None,
        })?;
        room.add(groups.written_bytes() - before);
    }
    Ok(DescribeShareGroupOffsetsResponse {
        groups: groups.finish(),
        ..DescribeShareGroupOffsetsResponse::default()
    })
}

/// As in Kafka, a group that does not exist has no offsets and no error.
async fn offsets_of<'a>(
    call: &Call,
    asked: &AskedGroup<'a>,
) -> Result<Vec<TopicOffsets<'a>>, ErrorCode> {
    let export = ExportShareProgressRequest::default();
    let exported: ExportShareProgressResponse<'a> = part(
        call,
        &asked.group_id,
        GroupRequest::ExportShareProgress(&export),
    )
    .await?;
    let mut begun = BTreeMap::new();
    let mut steps = Steps::default();
    let mut named: Vec<(Cow<'a, str>, Vec<i32>)> = Vec::new();
    for topic in &exported.topics {
        let Ok(found) = call.resolve(Operation::Describe, &*topic.name) else {
            continue;
        };
        steps.take(found.partitions.len()).await;
        let key = |index| partition(&found, index).ok();
        // These have a lag before their first fetch.
        let first = if call.shares_from_the_start(&asked.group_id) {
            0
        } else {
            topic.initial_partitions
        };
        let whole = first..found.partition_count();
        begun.extend(
            whole
                .filter_map(key)
                .map(|key| (key, ShareProgress::at(0).encode().into())),
        );
        begun.extend(
            topic
                .partitions
                .iter()
                .filter_map(|one| Some((key(one.partition_index)?, one.progress))),
        );
        named.push((topic.name, (0..found.partition_count()).collect()));
    }
    if let Some(topics) = &asked.topics {
        named.clear();
        for topic in topics {
            steps.next().await;
            named.push((topic.topic_name, topic.partitions.iter().collect()));
        }
    }
    Ok(with_lags(call, named, &begun).await)
}

/// Describes partitions of these topics. `begun` has the progress of those that have any.
async fn with_lags<'a>(
    call: &Call,
    named: Vec<(Cow<'a, str>, Vec<i32>)>,
    begun: &BTreeMap<PartitionKey, Cow<'_, [u8]>>,
) -> Vec<TopicOffsets<'a>> {
    let mut steps = Steps::default();
    let bounds = call.log_bounds(begun.keys().copied().collect()).await;
    let mut topics = Vec::with_capacity(named.len());
    for (topic_name, indexes) in named {
        steps.next().await;
        let found = call.resolve(Operation::Describe, &*topic_name);
        let denial = found
            .as_ref()
            .err()
            .copied()
            .filter(|code| *code == ErrorCode::TopicAuthorizationFailed);
        let found = found.ok();
        let mut partitions = Vec::new();
        let topic_id = found.as_ref().map_or(TopicId::ZERO, |topic| topic.id);
        for index in indexes {
            steps.next().await;
            let key = found
                .as_ref()
                .and_then(|topic| partition(topic, index).ok())
                .unwrap_or(NOWHERE);
            let progress = begun
                .get(&key)
                .and_then(|bytes| ShareProgress::decode(bytes));
            let (start_offset, lag) = match (progress, bounds.get(&key)) {
                (Some(progress), Some((start, end))) => {
                    (progress.start().max(*start), progress.lag(*start, *end))
                }
                (Some(progress), None) => (progress.start(), -1),
                (None, _) => (-1, -1),
            };
            let place = found.as_ref().and_then(|topic| topic.partition(index));
            partitions.push(PartitionOffsets {
                partition_index: index,
                start_offset,
                leader_epoch: place.map_or(0, |place| place.leader_epoch.0),
                lag,
                error_code: denial.unwrap_or_default().into(),
                error_message: None,
            });
        }
        topics.push(TopicOffsets {
            topic_name,
            topic_id,
            partitions: partitions.into(),
        });
    }
    topics
}
