//! The requests that a group handles, and their encoding for other cores.

use streambus_broker_shard::asks::CoordinatorRequest;
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DeleteShareGroupOffsetsRequest, DescribeGroupsRequest, ExportShareProgressRequest,
    HeartbeatRequest, ImportShareProgressRequest, JoinGroupRequest, LeaveGroupRequest, Message,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest,
    SyncGroupRequest, SyncShareProgressRequest, TxnOffsetCommitRequest,
};
use streambus_proto::wire::{EncodeError, Reader, Writer};
use streambus_rules::groups::{Answer, Caller, Context, Groups, Outcome};

use super::groups::{Client, GroupCoordinator};

/// The first version of `OffsetFetch` that has a list of groups.
const OFFSET_FETCH_GROUPS_FROM: i16 = 8;

/// The groups, and everything that they need to handle a request.
pub(super) struct Event<'a> {
    pub(super) groups: &'a mut Groups,
    pub(super) group: &'a str,
    pub(super) caller: &'a Caller<'a>,
    pub(super) context: &'a Context<'a>,
}

/// Declares the requests, each with the call that handles it.
macro_rules! requests {
    ($($api:ident($request:ident) => |$event:ident, $asked:ident| $rule:expr;)*) => {
        /// A request about one group. A client's request with several groups becomes one of these
        /// for each group. The message is empty if the name of the group is enough.
        #[derive(Debug, Clone, Copy)]
        pub enum GroupRequest<'a> {
            $(#[doc = "See the message."] $api(&'a $request<'a>),)*
        }

        impl GroupRequest<'_> {
            /// Passes the request to the groups.
            pub(super) fn handle(&self, event: Event<'_>) -> Outcome {
                match self {
                    $(GroupRequest::$api(request) => {
                        let $event = event;
                        let $asked = *request;
                        $rule
                    })*
                }
            }

            /// Encodes the request for another core.
            pub(super) fn write(&self, group: &str, client: &Client<'_>) -> Result<CoordinatorRequest, EncodeError> {
                let message_version = match self {
                    GroupRequest::OffsetFetch(_) => client.version.max(OFFSET_FETCH_GROUPS_FROM),
                    // `DescribeShareGroupOffsets` becomes this, and has more versions.
                    GroupRequest::ExportShareProgress(_) => 0,
                    _ => client.version,
                };
                let mut writer = Writer::new();
                let api = match self {
                    $(GroupRequest::$api(request) => {
                        request.write(&mut writer, message_version)?;
                        ApiKey::$api
                    })*
                };
                Ok(client.sends(group, api, message_version, writer.as_slice()))
            }
        }

        /// Answers a request that another core has encoded.
        pub(super) async fn answer(
            groups: &GroupCoordinator,
            request: &CoordinatorRequest,
        ) -> Result<Answer, ErrorCode> {
            let client = Client::who_sent(request);
            let subject = &request.subject;
            let mut reader = Reader::new(&request.message);
            match request.api {
                $(ApiKey::$api => {
                    let asked = $request::read(&mut reader, request.message_version);
                    let asked = asked.map_err(|_| ErrorCode::InvalidRequest)?;
                    groups.call_here(subject, &client, GroupRequest::$api(&asked)).await
                })*
                _ => Err(ErrorCode::InvalidRequest),
            }
        }
    };
}

requests! {
    OffsetCommit(OffsetCommitRequest) => |event, asked| event.groups.commit_offsets(event.caller, asked, event.context);
    OffsetFetch(OffsetFetchRequest) => |event, asked| {
        let group = asked.groups.iter().next().unwrap_or_default();
        event.groups.fetch_offsets(event.caller, &group, asked.require_stable, event.context)
    };
    TxnOffsetCommit(TxnOffsetCommitRequest) => |event, asked| {
        event.groups.commit_transactional_offsets(event.caller, asked, event.context)
    };
    JoinGroup(JoinGroupRequest) => |event, asked| event.groups.join(event.caller, asked, event.context);
    Heartbeat(HeartbeatRequest) => |event, asked| event.groups.heartbeat(event.caller, asked, event.context);
    LeaveGroup(LeaveGroupRequest) => |event, asked| event.groups.leave(event.caller, asked, event.context);
    SyncGroup(SyncGroupRequest) => |event, asked| event.groups.sync(event.caller, asked, event.context);
    DescribeGroups(DescribeGroupsRequest) => |event, _asked| event.groups.describe(event.caller, event.group);
    DeleteGroups(DeleteGroupsRequest) => |event, _asked| event.groups.delete(event.caller, event.group, event.context);
    OffsetDelete(OffsetDeleteRequest) => |event, asked| event.groups.delete_offsets(event.caller, asked, event.context);
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest) => |event, asked| {
        event.groups.consumer_heartbeat(event.caller, asked, event.context)
    };
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest) => |event, _asked| {
        event.groups.describe_consumer_group(event.caller, event.group, event.context)
    };
    StreamsGroupHeartbeat(StreamsGroupHeartbeatRequest) => |event, asked| {
        event.groups.streams_heartbeat(event.caller, asked, event.context)
    };
    StreamsGroupDescribe(StreamsGroupDescribeRequest) => |event, asked| {
        event.groups.describe_streams_group((event.caller, event.group, event.context), asked)
    };
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest) => |event, asked| {
        event.groups.share_heartbeat((event.caller, event.group, event.context), asked)
    };
    ShareGroupDescribe(ShareGroupDescribeRequest) => |event, _asked| {
        event.groups.describe_share_group((event.caller, event.group, event.context))
    };
    ExportShareProgress(ExportShareProgressRequest) => |event, _asked| {
        event.groups.export_share_progress((event.caller, event.group, event.context))
    };
    ImportShareProgress(ImportShareProgressRequest) => |event, asked| {
        event.groups.import_share_progress((event.caller, event.group, event.context), asked)
    };
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest) => |event, asked| {
        event.groups.delete_share_progress((event.caller, event.group, event.context), asked)
    };
    SyncShareProgress(SyncShareProgressRequest) => |event, asked| {
        event.groups.sync_share_progress((event.caller, event.group, event.context), asked)
    };
}
