// Generated for a release. Never edit it: see ../main.rs.

use std::borrow::Cow;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::AddOffsetsToTxnRequest;
use streambus_proto::messages::AddOffsetsToTxnResponse;
use streambus_proto::messages::AddPartitionsToTxnRequest;
use streambus_proto::messages::AddPartitionsToTxnResponse;
use streambus_proto::messages::AddRaftVoterRequest;
use streambus_proto::messages::AddRaftVoterResponse;
use streambus_proto::messages::AlterClientQuotasRequest;
use streambus_proto::messages::AlterClientQuotasResponse;
use streambus_proto::messages::AlterConfigsRequest;
use streambus_proto::messages::AlterConfigsResponse;
use streambus_proto::messages::AlterMirrorLinkRequest;
use streambus_proto::messages::AlterMirrorLinkResponse;
use streambus_proto::messages::AlterMirrorTopicRequest;
use streambus_proto::messages::AlterMirrorTopicResponse;
use streambus_proto::messages::AlterPartitionReassignmentsRequest;
use streambus_proto::messages::AlterPartitionReassignmentsResponse;
use streambus_proto::messages::AlterReplicaLogDirsRequest;
use streambus_proto::messages::AlterReplicaLogDirsResponse;
use streambus_proto::messages::AlterShareGroupOffsetsRequest;
use streambus_proto::messages::AlterShareGroupOffsetsResponse;
use streambus_proto::messages::AlterTenantRequest;
use streambus_proto::messages::AlterTenantResponse;
use streambus_proto::messages::AlterUserScramCredentialsRequest;
use streambus_proto::messages::AlterUserScramCredentialsResponse;
use streambus_proto::messages::ApiVersionsRequest;
use streambus_proto::messages::ApiVersionsResponse;
use streambus_proto::messages::AppendAtRequest;
use streambus_proto::messages::AppendAtResponse;
use streambus_proto::messages::AskServiceRequest;
use streambus_proto::messages::AskServiceResponse;
use streambus_proto::messages::AuthorizeSubjectsRequest;
use streambus_proto::messages::AuthorizeSubjectsResponse;
use streambus_proto::messages::CallQueriesRequest;
use streambus_proto::messages::CallQueriesResponse;
use streambus_proto::messages::CatchUpRequest;
use streambus_proto::messages::CatchUpResponse;
use streambus_proto::messages::CheckLoginRequest;
use streambus_proto::messages::CheckLoginResponse;
use streambus_proto::messages::CheckRightsRequest;
use streambus_proto::messages::CheckRightsResponse;
use streambus_proto::messages::ConsumerGroupDescribeRequest;
use streambus_proto::messages::ConsumerGroupDescribeResponse;
use streambus_proto::messages::ConsumerGroupHeartbeatRequest;
use streambus_proto::messages::ConsumerGroupHeartbeatResponse;
use streambus_proto::messages::CreateAclsRequest;
use streambus_proto::messages::CreateAclsResponse;
use streambus_proto::messages::CreateDelegationTokenRequest;
use streambus_proto::messages::CreateDelegationTokenResponse;
use streambus_proto::messages::CreatePartitionsRequest;
use streambus_proto::messages::CreatePartitionsResponse;
use streambus_proto::messages::CreateTopicsRequest;
use streambus_proto::messages::CreateTopicsResponse;
use streambus_proto::messages::DeleteAclsRequest;
use streambus_proto::messages::DeleteAclsResponse;
use streambus_proto::messages::DeleteGroupsRequest;
use streambus_proto::messages::DeleteGroupsResponse;
use streambus_proto::messages::DeleteRecordsRequest;
use streambus_proto::messages::DeleteRecordsResponse;
use streambus_proto::messages::DeleteShareGroupOffsetsRequest;
use streambus_proto::messages::DeleteShareGroupOffsetsResponse;
use streambus_proto::messages::DeleteTenantRequest;
use streambus_proto::messages::DeleteTenantResponse;
use streambus_proto::messages::DeleteTopicsRequest;
use streambus_proto::messages::DeleteTopicsResponse;
use streambus_proto::messages::DescribeAclsRequest;
use streambus_proto::messages::DescribeAclsResponse;
use streambus_proto::messages::DescribeClientQuotasRequest;
use streambus_proto::messages::DescribeClientQuotasResponse;
use streambus_proto::messages::DescribeClientsRequest;
use streambus_proto::messages::DescribeClientsResponse;
use streambus_proto::messages::DescribeClusterRequest;
use streambus_proto::messages::DescribeClusterResponse;
use streambus_proto::messages::DescribeConfigsRequest;
use streambus_proto::messages::DescribeConfigsResponse;
use streambus_proto::messages::DescribeDelegationTokenRequest;
use streambus_proto::messages::DescribeDelegationTokenResponse;
use streambus_proto::messages::DescribeDisksRequest;
use streambus_proto::messages::DescribeDisksResponse;
use streambus_proto::messages::DescribeGroupsRequest;
use streambus_proto::messages::DescribeGroupsResponse;
use streambus_proto::messages::DescribeHealthRequest;
use streambus_proto::messages::DescribeHealthResponse;
use streambus_proto::messages::DescribeLogDirsRequest;
use streambus_proto::messages::DescribeLogDirsResponse;
use streambus_proto::messages::DescribeMirrorsRequest;
use streambus_proto::messages::DescribeMirrorsResponse;
use streambus_proto::messages::DescribeProducersRequest;
use streambus_proto::messages::DescribeProducersResponse;
use streambus_proto::messages::DescribeQuorumRequest;
use streambus_proto::messages::DescribeQuorumResponse;
use streambus_proto::messages::DescribeShareGroupOffsetsRequest;
use streambus_proto::messages::DescribeShareGroupOffsetsResponse;
use streambus_proto::messages::DescribeTenantUseRequest;
use streambus_proto::messages::DescribeTenantUseResponse;
use streambus_proto::messages::DescribeTenantsRequest;
use streambus_proto::messages::DescribeTenantsResponse;
use streambus_proto::messages::DescribeTiersRequest;
use streambus_proto::messages::DescribeTiersResponse;
use streambus_proto::messages::DescribeTopicPartitionsRequest;
use streambus_proto::messages::DescribeTopicPartitionsResponse;
use streambus_proto::messages::DescribeTransactionsRequest;
use streambus_proto::messages::DescribeTransactionsResponse;
use streambus_proto::messages::DescribeUserScramCredentialsRequest;
use streambus_proto::messages::DescribeUserScramCredentialsResponse;
use streambus_proto::messages::ElectLeadersRequest;
use streambus_proto::messages::ElectLeadersResponse;
use streambus_proto::messages::EndTxnRequest;
use streambus_proto::messages::EndTxnResponse;
use streambus_proto::messages::ExpireDelegationTokenRequest;
use streambus_proto::messages::ExpireDelegationTokenResponse;
use streambus_proto::messages::ExportCredentialsRequest;
use streambus_proto::messages::ExportCredentialsResponse;
use streambus_proto::messages::ExportShareProgressRequest;
use streambus_proto::messages::ExportShareProgressResponse;
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::FetchResponse;
use streambus_proto::messages::FindCoordinatorRequest;
use streambus_proto::messages::FindCoordinatorResponse;
use streambus_proto::messages::GetTelemetrySubscriptionsRequest;
use streambus_proto::messages::GetTelemetrySubscriptionsResponse;
use streambus_proto::messages::HeartbeatRequest;
use streambus_proto::messages::HeartbeatResponse;
use streambus_proto::messages::ImportCredentialsRequest;
use streambus_proto::messages::ImportCredentialsResponse;
use streambus_proto::messages::ImportShareProgressRequest;
use streambus_proto::messages::ImportShareProgressResponse;
use streambus_proto::messages::IncrementalAlterConfigsRequest;
use streambus_proto::messages::IncrementalAlterConfigsResponse;
use streambus_proto::messages::InitProducerIdRequest;
use streambus_proto::messages::InitProducerIdResponse;
use streambus_proto::messages::JoinGroupRequest;
use streambus_proto::messages::JoinGroupResponse;
use streambus_proto::messages::LeaveGroupRequest;
use streambus_proto::messages::LeaveGroupResponse;
use streambus_proto::messages::ListConfigResourcesRequest;
use streambus_proto::messages::ListConfigResourcesResponse;
use streambus_proto::messages::ListGroupsRequest;
use streambus_proto::messages::ListGroupsResponse;
use streambus_proto::messages::ListOffsetsRequest;
use streambus_proto::messages::ListOffsetsResponse;
use streambus_proto::messages::ListPartitionReassignmentsRequest;
use streambus_proto::messages::ListPartitionReassignmentsResponse;
use streambus_proto::messages::ListTransactionsRequest;
use streambus_proto::messages::ListTransactionsResponse;
use streambus_proto::messages::LogEventRequest;
use streambus_proto::messages::LogEventResponse;
use streambus_proto::messages::LogSubjectChangeRequest;
use streambus_proto::messages::LogSubjectChangeResponse;
use streambus_proto::messages::LookupKeyRequest;
use streambus_proto::messages::LookupKeyResponse;
use streambus_proto::messages::Message;
use streambus_proto::messages::MetadataRequest;
use streambus_proto::messages::MetadataResponse;
use streambus_proto::messages::MirrorAppendRequest;
use streambus_proto::messages::MirrorAppendResponse;
use streambus_proto::messages::OffsetCommitRequest;
use streambus_proto::messages::OffsetCommitResponse;
use streambus_proto::messages::OffsetDeleteRequest;
use streambus_proto::messages::OffsetDeleteResponse;
use streambus_proto::messages::OffsetFetchRequest;
use streambus_proto::messages::OffsetFetchResponse;
use streambus_proto::messages::OffsetForLeaderEpochRequest;
use streambus_proto::messages::OffsetForLeaderEpochResponse;
use streambus_proto::messages::PayCallRequest;
use streambus_proto::messages::PayCallResponse;
use streambus_proto::messages::ProduceRequest;
use streambus_proto::messages::ProduceResponse;
use streambus_proto::messages::PushTelemetryRequest;
use streambus_proto::messages::PushTelemetryResponse;
use streambus_proto::messages::RemoveRaftVoterRequest;
use streambus_proto::messages::RemoveRaftVoterResponse;
use streambus_proto::messages::RenewDelegationTokenRequest;
use streambus_proto::messages::RenewDelegationTokenResponse;
use streambus_proto::messages::Request;
use streambus_proto::messages::Response;
use streambus_proto::messages::SaslAuthenticateRequest;
use streambus_proto::messages::SaslAuthenticateResponse;
use streambus_proto::messages::SaslHandshakeRequest;
use streambus_proto::messages::SaslHandshakeResponse;
use streambus_proto::messages::SettleMirrorRequest;
use streambus_proto::messages::SettleMirrorResponse;
use streambus_proto::messages::ShareAcknowledgeRequest;
use streambus_proto::messages::ShareAcknowledgeResponse;
use streambus_proto::messages::ShareFetchRequest;
use streambus_proto::messages::ShareFetchResponse;
use streambus_proto::messages::ShareGroupDescribeRequest;
use streambus_proto::messages::ShareGroupDescribeResponse;
use streambus_proto::messages::ShareGroupHeartbeatRequest;
use streambus_proto::messages::ShareGroupHeartbeatResponse;
use streambus_proto::messages::StreamsGroupDescribeRequest;
use streambus_proto::messages::StreamsGroupDescribeResponse;
use streambus_proto::messages::StreamsGroupHeartbeatRequest;
use streambus_proto::messages::StreamsGroupHeartbeatResponse;
use streambus_proto::messages::SyncGroupRequest;
use streambus_proto::messages::SyncGroupResponse;
use streambus_proto::messages::TxnOffsetCommitRequest;
use streambus_proto::messages::TxnOffsetCommitResponse;
use streambus_proto::messages::UnregisterBrokerRequest;
use streambus_proto::messages::UnregisterBrokerResponse;
use streambus_proto::messages::UpdateFeaturesRequest;
use streambus_proto::messages::UpdateFeaturesResponse;
use streambus_proto::messages::WriteTxnMarkersRequest;
use streambus_proto::messages::WriteTxnMarkersResponse;
use streambus_proto::messages::alter_client_quotas_response::EntityData;
use streambus_proto::messages::alter_client_quotas_response::EntryData;
use streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions;
use streambus_proto::messages::describe_transactions_response::TopicData;
use streambus_proto::messages::fetch_response::AbortedTransaction;
use streambus_proto::messages::fetch_response::EpochEndOffset;
use streambus_proto::messages::fetch_response::LeaderIdAndEpoch;
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::messages::fetch_response::SnapshotId;
use streambus_proto::messages::share_acknowledge_response::NodeEndpoint;
use streambus_proto::messages::share_fetch_response::AcquiredRecords;
use streambus_proto::messages::streams_group_describe_response::Assignment;
use streambus_proto::messages::streams_group_describe_response::DescribedGroup;
use streambus_proto::messages::streams_group_describe_response::Member;
use streambus_proto::messages::streams_group_describe_response::TopologyDescription;
use streambus_proto::messages::streams_group_describe_response::TopologyDescriptionGlobalStore;
use streambus_proto::messages::streams_group_describe_response::TopologyDescriptionNode;
use streambus_proto::messages::streams_group_describe_response::TopologyDescriptionSubtopology;
use streambus_proto::messages::streams_group_heartbeat_request::CopartitionGroup;
use streambus_proto::messages::streams_group_heartbeat_request::Endpoint;
use streambus_proto::messages::streams_group_heartbeat_request::KeyValue;
use streambus_proto::messages::streams_group_heartbeat_request::Subtopology;
use streambus_proto::messages::streams_group_heartbeat_request::TaskIds;
use streambus_proto::messages::streams_group_heartbeat_request::TaskOffset;
use streambus_proto::messages::streams_group_heartbeat_request::TopicInfo;
use streambus_proto::messages::streams_group_heartbeat_request::Topology;
use streambus_proto::messages::streams_group_heartbeat_response::EndpointToPartitions;
use streambus_proto::messages::streams_group_heartbeat_response::Status;
use streambus_proto::messages::streams_group_heartbeat_response::TopicPartition;
use streambus_proto::wire::Array;
use streambus_proto::wire::Element;
use streambus_proto::wire::EncodeError;
use streambus_proto::wire::Records;

fn Response_0<'a>(it: <FetchRequest<'a> as Request<'a>>::Response) -> FetchResponse<'a> { it }
fn Response_1<'a>(it: <OffsetCommitRequest<'a> as Request<'a>>::Response) -> OffsetCommitResponse<'a> { it }
fn Response_2<'a>(it: <ConsumerGroupHeartbeatRequest<'a> as Request<'a>>::Response) -> ConsumerGroupHeartbeatResponse<'a> { it }
fn Response_3<'a>(it: <JoinGroupRequest<'a> as Request<'a>>::Response) -> JoinGroupResponse<'a> { it }
fn Response_4<'a>(it: <SyncGroupRequest<'a> as Request<'a>>::Response) -> SyncGroupResponse<'a> { it }
fn Response_5<'a>(it: <HeartbeatRequest<'a> as Request<'a>>::Response) -> HeartbeatResponse { it }
fn Response_6<'a>(it: <LeaveGroupRequest<'a> as Request<'a>>::Response) -> LeaveGroupResponse<'a> { it }
fn Response_7<'a>(it: <ProduceRequest<'a> as Request<'a>>::Response) -> ProduceResponse<'a> { it }
fn Response_8<'a>(it: <ListOffsetsRequest<'a> as Request<'a>>::Response) -> ListOffsetsResponse<'a> { it }
fn Response_9<'a>(it: <MetadataRequest<'a> as Request<'a>>::Response) -> MetadataResponse<'a> { it }
fn Response_10<'a>(it: <OffsetFetchRequest<'a> as Request<'a>>::Response) -> OffsetFetchResponse<'a> { it }
fn Response_11<'a>(it: <FindCoordinatorRequest<'a> as Request<'a>>::Response) -> FindCoordinatorResponse<'a> { it }
fn Response_12<'a>(it: <DescribeGroupsRequest<'a> as Request<'a>>::Response) -> DescribeGroupsResponse<'a> { it }
fn Response_13<'a>(it: <ListGroupsRequest<'a> as Request<'a>>::Response) -> ListGroupsResponse<'a> { it }
fn Response_14<'a>(it: <SaslHandshakeRequest<'a> as Request<'a>>::Response) -> SaslHandshakeResponse<'a> { it }
fn Response_15<'a>(it: <ApiVersionsRequest<'a> as Request<'a>>::Response) -> ApiVersionsResponse<'a> { it }
fn Response_16<'a>(it: <CreateTopicsRequest<'a> as Request<'a>>::Response) -> CreateTopicsResponse<'a> { it }
fn Response_17<'a>(it: <DeleteTopicsRequest<'a> as Request<'a>>::Response) -> DeleteTopicsResponse<'a> { it }
fn Response_18<'a>(it: <DeleteRecordsRequest<'a> as Request<'a>>::Response) -> DeleteRecordsResponse<'a> { it }
fn Response_19<'a>(it: <InitProducerIdRequest<'a> as Request<'a>>::Response) -> InitProducerIdResponse { it }
fn Response_20<'a>(it: <OffsetForLeaderEpochRequest<'a> as Request<'a>>::Response) -> OffsetForLeaderEpochResponse<'a> { it }
fn Response_21<'a>(it: <AddPartitionsToTxnRequest<'a> as Request<'a>>::Response) -> AddPartitionsToTxnResponse<'a> { it }
fn Response_22<'a>(it: <AddOffsetsToTxnRequest<'a> as Request<'a>>::Response) -> AddOffsetsToTxnResponse { it }
fn Response_23<'a>(it: <EndTxnRequest<'a> as Request<'a>>::Response) -> EndTxnResponse { it }
fn Response_24<'a>(it: <WriteTxnMarkersRequest<'a> as Request<'a>>::Response) -> WriteTxnMarkersResponse<'a> { it }
fn Response_25<'a>(it: <TxnOffsetCommitRequest<'a> as Request<'a>>::Response) -> TxnOffsetCommitResponse<'a> { it }
fn Response_26<'a>(it: <DescribeAclsRequest<'a> as Request<'a>>::Response) -> DescribeAclsResponse<'a> { it }
fn Response_27<'a>(it: <CreateAclsRequest<'a> as Request<'a>>::Response) -> CreateAclsResponse<'a> { it }
fn Response_28<'a>(it: <DeleteAclsRequest<'a> as Request<'a>>::Response) -> DeleteAclsResponse<'a> { it }
fn Response_29<'a>(it: <DescribeConfigsRequest<'a> as Request<'a>>::Response) -> DescribeConfigsResponse<'a> { it }
fn Response_30<'a>(it: <AlterConfigsRequest<'a> as Request<'a>>::Response) -> AlterConfigsResponse<'a> { it }
fn Response_31<'a>(it: <AlterReplicaLogDirsRequest<'a> as Request<'a>>::Response) -> AlterReplicaLogDirsResponse<'a> { it }
fn Response_32<'a>(it: <DescribeLogDirsRequest<'a> as Request<'a>>::Response) -> DescribeLogDirsResponse<'a> { it }
fn Response_33<'a>(it: <SaslAuthenticateRequest<'a> as Request<'a>>::Response) -> SaslAuthenticateResponse<'a> { it }
fn Response_34<'a>(it: <CreatePartitionsRequest<'a> as Request<'a>>::Response) -> CreatePartitionsResponse<'a> { it }
fn Response_35<'a>(it: <CreateDelegationTokenRequest<'a> as Request<'a>>::Response) -> CreateDelegationTokenResponse<'a> { it }
fn Response_36<'a>(it: <RenewDelegationTokenRequest<'a> as Request<'a>>::Response) -> RenewDelegationTokenResponse { it }
fn Response_37<'a>(it: <ExpireDelegationTokenRequest<'a> as Request<'a>>::Response) -> ExpireDelegationTokenResponse { it }
fn Response_38<'a>(it: <DescribeDelegationTokenRequest<'a> as Request<'a>>::Response) -> DescribeDelegationTokenResponse<'a> { it }
fn Response_39<'a>(it: <DeleteGroupsRequest<'a> as Request<'a>>::Response) -> DeleteGroupsResponse<'a> { it }
fn Response_40<'a>(it: <ElectLeadersRequest<'a> as Request<'a>>::Response) -> ElectLeadersResponse<'a> { it }
fn Response_41<'a>(it: <IncrementalAlterConfigsRequest<'a> as Request<'a>>::Response) -> IncrementalAlterConfigsResponse<'a> { it }
fn Response_42<'a>(it: <AlterPartitionReassignmentsRequest<'a> as Request<'a>>::Response) -> AlterPartitionReassignmentsResponse<'a> { it }
fn Response_43<'a>(it: <ListPartitionReassignmentsRequest<'a> as Request<'a>>::Response) -> ListPartitionReassignmentsResponse<'a> { it }
fn Response_44<'a>(it: <OffsetDeleteRequest<'a> as Request<'a>>::Response) -> OffsetDeleteResponse<'a> { it }
fn Response_45<'a>(it: <DescribeClientQuotasRequest<'a> as Request<'a>>::Response) -> DescribeClientQuotasResponse<'a> { it }
fn Response_46<'a>(it: <AlterClientQuotasRequest<'a> as Request<'a>>::Response) -> AlterClientQuotasResponse<'a> { it }
fn Response_47<'a>(it: <DescribeUserScramCredentialsRequest<'a> as Request<'a>>::Response) -> DescribeUserScramCredentialsResponse<'a> { it }
fn Response_48<'a>(it: <AlterUserScramCredentialsRequest<'a> as Request<'a>>::Response) -> AlterUserScramCredentialsResponse<'a> { it }
fn Response_49<'a>(it: <DescribeQuorumRequest<'a> as Request<'a>>::Response) -> DescribeQuorumResponse<'a> { it }
fn Response_50<'a>(it: <UpdateFeaturesRequest<'a> as Request<'a>>::Response) -> UpdateFeaturesResponse<'a> { it }
fn Response_51<'a>(it: <DescribeClusterRequest as Request<'a>>::Response) -> DescribeClusterResponse<'a> { it }
fn Response_52<'a>(it: <DescribeProducersRequest<'a> as Request<'a>>::Response) -> DescribeProducersResponse<'a> { it }
fn Response_53<'a>(it: <UnregisterBrokerRequest as Request<'a>>::Response) -> UnregisterBrokerResponse<'a> { it }
fn Response_54<'a>(it: <DescribeTransactionsRequest<'a> as Request<'a>>::Response) -> DescribeTransactionsResponse<'a> { it }
fn Response_55<'a>(it: <ListTransactionsRequest<'a> as Request<'a>>::Response) -> ListTransactionsResponse<'a> { it }
fn Response_56<'a>(it: <ConsumerGroupDescribeRequest<'a> as Request<'a>>::Response) -> ConsumerGroupDescribeResponse<'a> { it }
fn Response_57<'a>(it: <GetTelemetrySubscriptionsRequest as Request<'a>>::Response) -> GetTelemetrySubscriptionsResponse<'a> { it }
fn Response_58<'a>(it: <PushTelemetryRequest<'a> as Request<'a>>::Response) -> PushTelemetryResponse { it }
fn Response_59<'a>(it: <ListConfigResourcesRequest<'a> as Request<'a>>::Response) -> ListConfigResourcesResponse<'a> { it }
fn Response_60<'a>(it: <DescribeTopicPartitionsRequest<'a> as Request<'a>>::Response) -> DescribeTopicPartitionsResponse<'a> { it }
fn Response_61<'a>(it: <ShareGroupHeartbeatRequest<'a> as Request<'a>>::Response) -> ShareGroupHeartbeatResponse<'a> { it }
fn StreamsGroupHeartbeatRequest_62<'a>(group_id: Cow<'a, str>, member_id: Cow<'a, str>, member_epoch: i32, endpoint_information_epoch: i32, instance_id: Option<Cow<'a, str>>, rack_id: Option<Cow<'a, str>>, rebalance_timeout_ms: i32, topology: Option<Topology<'a>>, active_tasks: Option<Array<'a, TaskIds<'a>>>, standby_tasks: Option<Array<'a, TaskIds<'a>>>, warmup_tasks: Option<Array<'a, TaskIds<'a>>>, process_id: Option<Cow<'a, str>>, user_endpoint: Option<Endpoint<'a>>, client_tags: Option<Array<'a, KeyValue<'a>>>, task_offsets: Option<Array<'a, TaskOffset<'a>>>, task_end_offsets: Option<Array<'a, TaskOffset<'a>>>, shutdown_application: bool) -> StreamsGroupHeartbeatRequest<'a> { StreamsGroupHeartbeatRequest { group_id, member_id, member_epoch, endpoint_information_epoch, instance_id, rack_id, rebalance_timeout_ms, topology, active_tasks, standby_tasks, warmup_tasks, process_id, user_endpoint, client_tags, task_offsets, task_end_offsets, shutdown_application, ..Default::default() } }
fn traits_63<'a>(it: StreamsGroupHeartbeatRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_64<'a>(it: <StreamsGroupHeartbeatRequest<'a> as Request<'a>>::Response) -> StreamsGroupHeartbeatResponse<'a> { it }
fn StreamsGroupHeartbeatResponse_65<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, member_id: Cow<'a, str>, member_epoch: i32, heartbeat_interval_ms: i32, acceptable_recovery_lag_legacy: i32, task_offset_interval_ms: i32, acceptable_recovery_lag: i64, status: Option<Array<'a, Status<'a>>>, active_tasks: Option<Array<'a, streambus_proto::messages::streams_group_heartbeat_response::TaskIds<'a>>>, standby_tasks: Option<Array<'a, streambus_proto::messages::streams_group_heartbeat_response::TaskIds<'a>>>, warmup_tasks: Option<Array<'a, streambus_proto::messages::streams_group_heartbeat_response::TaskIds<'a>>>, topology_description_required: bool, endpoint_information_epoch: i32, partitions_by_user_endpoint: Option<Array<'a, EndpointToPartitions<'a>>>) -> StreamsGroupHeartbeatResponse<'a> { StreamsGroupHeartbeatResponse { throttle_time_ms, error_code, error_message, member_id, member_epoch, heartbeat_interval_ms, acceptable_recovery_lag_legacy, task_offset_interval_ms, acceptable_recovery_lag, status, active_tasks, standby_tasks, warmup_tasks, topology_description_required, endpoint_information_epoch, partitions_by_user_endpoint, ..Default::default() } }
fn traits_66<'a>(it: StreamsGroupHeartbeatResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn StreamsGroupDescribeRequest_67<'a>(group_ids: Array<'a, Cow<'a, str>>, include_authorized_operations: bool, include_topology_description: bool) -> StreamsGroupDescribeRequest<'a> { StreamsGroupDescribeRequest { group_ids, include_authorized_operations, include_topology_description, ..Default::default() } }
fn traits_68<'a>(it: StreamsGroupDescribeRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_69<'a>(it: <StreamsGroupDescribeRequest<'a> as Request<'a>>::Response) -> StreamsGroupDescribeResponse<'a> { it }
fn StreamsGroupDescribeResponse_70<'a>(throttle_time_ms: i32, groups: Array<'a, DescribedGroup<'a>>) -> StreamsGroupDescribeResponse<'a> { StreamsGroupDescribeResponse { throttle_time_ms, groups, ..Default::default() } }
fn traits_71<'a>(it: StreamsGroupDescribeResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_72<'a>(it: <ShareGroupDescribeRequest<'a> as Request<'a>>::Response) -> ShareGroupDescribeResponse<'a> { it }
fn Response_73<'a>(it: <ShareFetchRequest<'a> as Request<'a>>::Response) -> ShareFetchResponse<'a> { it }
fn Response_74<'a>(it: <ShareAcknowledgeRequest<'a> as Request<'a>>::Response) -> ShareAcknowledgeResponse<'a> { it }
fn Response_75<'a>(it: <AddRaftVoterRequest<'a> as Request<'a>>::Response) -> AddRaftVoterResponse<'a> { it }
fn Response_76<'a>(it: <RemoveRaftVoterRequest<'a> as Request<'a>>::Response) -> RemoveRaftVoterResponse<'a> { it }
fn Response_77<'a>(it: <DescribeShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> DescribeShareGroupOffsetsResponse<'a> { it }
fn Response_78<'a>(it: <AlterShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> AlterShareGroupOffsetsResponse<'a> { it }
fn Response_79<'a>(it: <DeleteShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> DeleteShareGroupOffsetsResponse<'a> { it }
fn Response_80<'a>(it: <ExportShareProgressRequest<'a> as Request<'a>>::Response) -> ExportShareProgressResponse<'a> { it }
fn Response_81<'a>(it: <ImportShareProgressRequest<'a> as Request<'a>>::Response) -> ImportShareProgressResponse<'a> { it }
fn Response_82<'a>(it: <LookupKeyRequest<'a> as Request<'a>>::Response) -> LookupKeyResponse<'a> { it }
fn Response_83<'a>(it: <AskServiceRequest<'a> as Request<'a>>::Response) -> AskServiceResponse<'a> { it }
fn Response_84<'a>(it: <CheckLoginRequest<'a> as Request<'a>>::Response) -> CheckLoginResponse<'a> { it }
fn Response_85<'a>(it: <CheckRightsRequest<'a> as Request<'a>>::Response) -> CheckRightsResponse { it }
fn Response_86<'a>(it: <AppendAtRequest<'a> as Request<'a>>::Response) -> AppendAtResponse<'a> { it }
fn Response_87<'a>(it: <CatchUpRequest as Request<'a>>::Response) -> CatchUpResponse { it }
fn Response_88<'a>(it: <DescribeTiersRequest<'a> as Request<'a>>::Response) -> DescribeTiersResponse<'a> { it }
fn DescribeClientsRequest_89<'a>(search: Cow<'a, str>, instance_id: Cow<'a, str>, limit: i32) -> DescribeClientsRequest<'a> { DescribeClientsRequest { search, instance_id, limit, ..Default::default() } }
fn traits_90<'a>(it: DescribeClientsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_91<'a>(it: <DescribeClientsRequest<'a> as Request<'a>>::Response) -> DescribeClientsResponse<'a> { it }
fn DescribeClientsResponse_92<'a>(throttle_time_ms: i32, error_code: i16, node: i32, brokers: Array<'a, i32>, fenced_nodes: Array<'a, i32>, reports: Cow<'a, [u8]>) -> DescribeClientsResponse<'a> { DescribeClientsResponse { throttle_time_ms, error_code, node, brokers, fenced_nodes, reports, ..Default::default() } }
fn traits_93<'a>(it: DescribeClientsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_94<'a>(it: <DescribeDisksRequest as Request<'a>>::Response) -> DescribeDisksResponse<'a> { it }
fn Response_95<'a>(it: <DescribeHealthRequest as Request<'a>>::Response) -> DescribeHealthResponse<'a> { it }
fn Response_96<'a>(it: <AuthorizeSubjectsRequest<'a> as Request<'a>>::Response) -> AuthorizeSubjectsResponse<'a> { it }
fn Response_97<'a>(it: <LogSubjectChangeRequest<'a> as Request<'a>>::Response) -> LogSubjectChangeResponse { it }
fn Response_98<'a>(it: <PayCallRequest as Request<'a>>::Response) -> PayCallResponse<'a> { it }
fn Response_99<'a>(it: <LogEventRequest<'a> as Request<'a>>::Response) -> LogEventResponse { it }
fn Response_100<'a>(it: <DescribeTenantsRequest<'a> as Request<'a>>::Response) -> DescribeTenantsResponse<'a> { it }
fn Response_101<'a>(it: <AlterTenantRequest<'a> as Request<'a>>::Response) -> AlterTenantResponse<'a> { it }
fn Response_102<'a>(it: <DeleteTenantRequest<'a> as Request<'a>>::Response) -> DeleteTenantResponse<'a> { it }
fn Response_103<'a>(it: <DescribeTenantUseRequest<'a> as Request<'a>>::Response) -> DescribeTenantUseResponse<'a> { it }
fn Response_104<'a>(it: <DescribeMirrorsRequest<'a> as Request<'a>>::Response) -> DescribeMirrorsResponse<'a> { it }
fn Response_105<'a>(it: <AlterMirrorLinkRequest<'a> as Request<'a>>::Response) -> AlterMirrorLinkResponse<'a> { it }
fn Response_106<'a>(it: <AlterMirrorTopicRequest<'a> as Request<'a>>::Response) -> AlterMirrorTopicResponse<'a> { it }
fn Response_107<'a>(it: <MirrorAppendRequest<'a> as Request<'a>>::Response) -> MirrorAppendResponse<'a> { it }
fn Response_108<'a>(it: <SettleMirrorRequest as Request<'a>>::Response) -> SettleMirrorResponse<'a> { it }
fn Response_109<'a>(it: <ExportCredentialsRequest<'a> as Request<'a>>::Response) -> ExportCredentialsResponse<'a> { it }
fn Response_110<'a>(it: <ImportCredentialsRequest<'a> as Request<'a>>::Response) -> ImportCredentialsResponse<'a> { it }
fn Response_111<'a>(it: <CallQueriesRequest<'a> as Request<'a>>::Response) -> CallQueriesResponse<'a> { it }
fn implements_112() { struct Own<X>(X); impl<'a, X> Request<'a> for Own<X> where Self: Message<'a> { type Response = HeartbeatResponse; fn refused(&self, version: i16, code: ErrorCode, message: Option<&'a str>, pause: impl AsyncFnMut()) -> impl Future<Output = Result<Self::Response, EncodeError>> { async { panic!() } } } }
fn EntryData_113<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, entity: Array<'a, EntityData<'a>>) -> EntryData<'a> { EntryData { error_code, error_message, entity, ..Default::default() } }
fn Topology_114<'a>(epoch: i32, subtopologies: Array<'a, Subtopology<'a>>) -> Topology<'a> { Topology { epoch, subtopologies, ..Default::default() } }
fn traits_115<'a>(it: Topology<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TaskIds_116<'a>(subtopology_id: Cow<'a, str>, partitions: Array<'a, i32>) -> TaskIds<'a> { TaskIds { subtopology_id, partitions, ..Default::default() } }
fn traits_117<'a>(it: TaskIds<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Endpoint_118<'a>(host: Cow<'a, str>, port: u16) -> Endpoint<'a> { Endpoint { host, port, ..Default::default() } }
fn traits_119<'a>(it: Endpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn KeyValue_120<'a>(key: Cow<'a, str>, value: Cow<'a, str>) -> KeyValue<'a> { KeyValue { key, value, ..Default::default() } }
fn traits_121<'a>(it: KeyValue<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TaskOffset_122<'a>(subtopology_id: Cow<'a, str>, partition: i32, offset: i64) -> TaskOffset<'a> { TaskOffset { subtopology_id, partition, offset, ..Default::default() } }
fn traits_123<'a>(it: TaskOffset<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Status_124<'a>(status_code: i8, status_detail: Cow<'a, str>) -> Status<'a> { Status { status_code, status_detail, ..Default::default() } }
fn traits_125<'a>(it: Status<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TaskIds_126<'a>(subtopology_id: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::streams_group_heartbeat_response::TaskIds<'a> { streambus_proto::messages::streams_group_heartbeat_response::TaskIds { subtopology_id, partitions, ..Default::default() } }
fn traits_127<'a>(it: streambus_proto::messages::streams_group_heartbeat_response::TaskIds<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EndpointToPartitions_128<'a>(user_endpoint: streambus_proto::messages::streams_group_heartbeat_response::Endpoint<'a>, active_partitions: Array<'a, TopicPartition<'a>>, standby_partitions: Array<'a, TopicPartition<'a>>) -> EndpointToPartitions<'a> { EndpointToPartitions { user_endpoint, active_partitions, standby_partitions, ..Default::default() } }
fn traits_129<'a>(it: EndpointToPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedGroup_130<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, group_epoch: i32, assignment_epoch: i32, topology: Option<streambus_proto::messages::streams_group_describe_response::Topology<'a>>, members: Array<'a, Member<'a>>, authorized_operations: i32, topology_description: Option<TopologyDescription<'a>>, topology_description_status: i8, assignor_name: Option<Cow<'a, str>>) -> DescribedGroup<'a> { DescribedGroup { error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, topology, members, authorized_operations, topology_description, topology_description_status, assignor_name, ..Default::default() } }
fn traits_131<'a>(it: DescribedGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedGroup_132<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, group_epoch: i32, assignment_epoch: i32, assignor_name: Cow<'a, str>, members: Array<'a, streambus_proto::messages::share_group_describe_response::Member<'a>>, authorized_operations: i32) -> streambus_proto::messages::share_group_describe_response::DescribedGroup<'a> { streambus_proto::messages::share_group_describe_response::DescribedGroup { error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, assignor_name, members, authorized_operations, ..Default::default() } }
fn NodeEndpoint_133<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> NodeEndpoint<'a> { NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn PartitionData_134<'a>(partition_index: i32, error_code: i16, high_watermark: i64, last_stable_offset: i64, log_start_offset: i64, diverging_epoch: EpochEndOffset, current_leader: LeaderIdAndEpoch, snapshot_id: SnapshotId, aborted_transactions: Option<Array<'a, AbortedTransaction>>, preferred_read_replica: i32, records: Records<'a>) -> PartitionData<'a> { PartitionData { partition_index, error_code, high_watermark, last_stable_offset, log_start_offset, diverging_epoch, current_leader, snapshot_id, aborted_transactions, preferred_read_replica, records, ..Default::default() } }
fn EntityData_135<'a>(entity_type: Cow<'a, str>, entity_name: Option<Cow<'a, str>>) -> EntityData<'a> { EntityData { entity_type, entity_name, ..Default::default() } }
fn TopicData_136<'a>(topic: Cow<'a, str>, partitions: Array<'a, i32>) -> TopicData<'a> { TopicData { topic, partitions, ..Default::default() } }
fn TopicPartitions_137<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> TopicPartitions<'a> { TopicPartitions { topic_id, partitions, ..Default::default() } }
fn Subtopology_138<'a>(subtopology_id: Cow<'a, str>, source_topics: Array<'a, Cow<'a, str>>, source_topic_regex: Array<'a, Cow<'a, str>>, state_changelog_topics: Array<'a, TopicInfo<'a>>, repartition_sink_topics: Array<'a, Cow<'a, str>>, repartition_source_topics: Array<'a, TopicInfo<'a>>, copartition_groups: Array<'a, CopartitionGroup<'a>>) -> Subtopology<'a> { Subtopology { subtopology_id, source_topics, source_topic_regex, state_changelog_topics, repartition_sink_topics, repartition_source_topics, copartition_groups, ..Default::default() } }
fn traits_139<'a>(it: Subtopology<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Endpoint_140<'a>(host: Cow<'a, str>, port: u16) -> streambus_proto::messages::streams_group_heartbeat_response::Endpoint<'a> { streambus_proto::messages::streams_group_heartbeat_response::Endpoint { host, port, ..Default::default() } }
fn traits_141<'a>(it: streambus_proto::messages::streams_group_heartbeat_response::Endpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicPartition_142<'a>(topic: Cow<'a, str>, partitions: Array<'a, i32>) -> TopicPartition<'a> { TopicPartition { topic, partitions, ..Default::default() } }
fn traits_143<'a>(it: TopicPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Topology_144<'a>(epoch: i32, subtopologies: Option<Array<'a, streambus_proto::messages::streams_group_describe_response::Subtopology<'a>>>) -> streambus_proto::messages::streams_group_describe_response::Topology<'a> { streambus_proto::messages::streams_group_describe_response::Topology { epoch, subtopologies, ..Default::default() } }
fn traits_145<'a>(it: streambus_proto::messages::streams_group_describe_response::Topology<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Member_146<'a>(member_id: Cow<'a, str>, member_epoch: i32, instance_id: Option<Cow<'a, str>>, rack_id: Option<Cow<'a, str>>, client_id: Cow<'a, str>, client_host: Cow<'a, str>, topology_epoch: i32, process_id: Cow<'a, str>, user_endpoint: Option<streambus_proto::messages::streams_group_describe_response::Endpoint<'a>>, client_tags: Array<'a, streambus_proto::messages::streams_group_describe_response::KeyValue<'a>>, task_offsets: Array<'a, streambus_proto::messages::streams_group_describe_response::TaskOffset<'a>>, task_end_offsets: Array<'a, streambus_proto::messages::streams_group_describe_response::TaskOffset<'a>>, assignment: Assignment<'a>, target_assignment: Assignment<'a>, is_classic: bool) -> Member<'a> { Member { member_id, member_epoch, instance_id, rack_id, client_id, client_host, topology_epoch, process_id, user_endpoint, client_tags, task_offsets, task_end_offsets, assignment, target_assignment, is_classic, ..Default::default() } }
fn traits_147<'a>(it: Member<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopologyDescription_148<'a>(subtopologies: Array<'a, TopologyDescriptionSubtopology<'a>>, global_stores: Array<'a, TopologyDescriptionGlobalStore<'a>>) -> TopologyDescription<'a> { TopologyDescription { subtopologies, global_stores, ..Default::default() } }
fn traits_149<'a>(it: TopologyDescription<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Member_150<'a>(member_id: Cow<'a, str>, rack_id: Option<Cow<'a, str>>, member_epoch: i32, client_id: Cow<'a, str>, client_host: Cow<'a, str>, subscribed_topic_names: Array<'a, Cow<'a, str>>, assignment: streambus_proto::messages::share_group_describe_response::Assignment<'a>) -> streambus_proto::messages::share_group_describe_response::Member<'a> { streambus_proto::messages::share_group_describe_response::Member { member_id, rack_id, member_epoch, client_id, client_host, subscribed_topic_names, assignment, ..Default::default() } }
fn PartitionData_151<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, acknowledge_error_code: i16, acknowledge_error_message: Option<Cow<'a, str>>, current_leader: streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch, records: Records<'a>, acquired_records: Array<'a, AcquiredRecords>) -> streambus_proto::messages::share_fetch_response::PartitionData<'a> { streambus_proto::messages::share_fetch_response::PartitionData { partition_index, error_code, error_message, acknowledge_error_code, acknowledge_error_message, current_leader, records, acquired_records, ..Default::default() } }
fn PartitionData_152<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, current_leader: streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch) -> streambus_proto::messages::share_acknowledge_response::PartitionData<'a> { streambus_proto::messages::share_acknowledge_response::PartitionData { partition_index, error_code, error_message, current_leader, ..Default::default() } }
fn Assignment_153<'a>(topic_partitions: Array<'a, streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a>>) -> streambus_proto::messages::consumer_group_describe_response::Assignment<'a> { streambus_proto::messages::consumer_group_describe_response::Assignment { topic_partitions, ..Default::default() } }
fn TopicInfo_154<'a>(name: Cow<'a, str>, partitions: i32, replication_factor: i16, topic_configs: Array<'a, KeyValue<'a>>) -> TopicInfo<'a> { TopicInfo { name, partitions, replication_factor, topic_configs, ..Default::default() } }
fn traits_155<'a>(it: TopicInfo<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CopartitionGroup_156<'a>(source_topics: Array<'a, i16>, source_topic_regex: Array<'a, i16>, repartition_source_topics: Array<'a, i16>) -> CopartitionGroup<'a> { CopartitionGroup { source_topics, source_topic_regex, repartition_source_topics, ..Default::default() } }
fn traits_157<'a>(it: CopartitionGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Subtopology_158<'a>(subtopology_id: Cow<'a, str>, source_topics: Array<'a, Cow<'a, str>>, repartition_sink_topics: Array<'a, Cow<'a, str>>, state_changelog_topics: Array<'a, streambus_proto::messages::streams_group_describe_response::TopicInfo<'a>>, repartition_source_topics: Array<'a, streambus_proto::messages::streams_group_describe_response::TopicInfo<'a>>) -> streambus_proto::messages::streams_group_describe_response::Subtopology<'a> { streambus_proto::messages::streams_group_describe_response::Subtopology { subtopology_id, source_topics, repartition_sink_topics, state_changelog_topics, repartition_source_topics, ..Default::default() } }
fn traits_159<'a>(it: streambus_proto::messages::streams_group_describe_response::Subtopology<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Endpoint_160<'a>(host: Cow<'a, str>, port: u16) -> streambus_proto::messages::streams_group_describe_response::Endpoint<'a> { streambus_proto::messages::streams_group_describe_response::Endpoint { host, port, ..Default::default() } }
fn traits_161<'a>(it: streambus_proto::messages::streams_group_describe_response::Endpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn KeyValue_162<'a>(key: Cow<'a, str>, value: Cow<'a, str>) -> streambus_proto::messages::streams_group_describe_response::KeyValue<'a> { streambus_proto::messages::streams_group_describe_response::KeyValue { key, value, ..Default::default() } }
fn traits_163<'a>(it: streambus_proto::messages::streams_group_describe_response::KeyValue<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TaskOffset_164<'a>(subtopology_id: Cow<'a, str>, partition: i32, offset: i64) -> streambus_proto::messages::streams_group_describe_response::TaskOffset<'a> { streambus_proto::messages::streams_group_describe_response::TaskOffset { subtopology_id, partition, offset, ..Default::default() } }
fn traits_165<'a>(it: streambus_proto::messages::streams_group_describe_response::TaskOffset<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Assignment_166<'a>(active_tasks: Array<'a, streambus_proto::messages::streams_group_describe_response::TaskIds<'a>>, standby_tasks: Array<'a, streambus_proto::messages::streams_group_describe_response::TaskIds<'a>>, warmup_tasks: Array<'a, streambus_proto::messages::streams_group_describe_response::TaskIds<'a>>) -> Assignment<'a> { Assignment { active_tasks, standby_tasks, warmup_tasks, ..Default::default() } }
fn traits_167<'a>(it: Assignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopologyDescriptionSubtopology_168<'a>(subtopology_id: Cow<'a, str>, nodes: Array<'a, TopologyDescriptionNode<'a>>) -> TopologyDescriptionSubtopology<'a> { TopologyDescriptionSubtopology { subtopology_id, nodes, ..Default::default() } }
fn traits_169<'a>(it: TopologyDescriptionSubtopology<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopologyDescriptionGlobalStore_170<'a>(source: TopologyDescriptionNode<'a>, processor: TopologyDescriptionNode<'a>) -> TopologyDescriptionGlobalStore<'a> { TopologyDescriptionGlobalStore { source, processor, ..Default::default() } }
fn traits_171<'a>(it: TopologyDescriptionGlobalStore<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Assignment_172<'a>(topic_partitions: Array<'a, streambus_proto::messages::share_group_describe_response::TopicPartitions<'a>>) -> streambus_proto::messages::share_group_describe_response::Assignment<'a> { streambus_proto::messages::share_group_describe_response::Assignment { topic_partitions, ..Default::default() } }
fn LeaderIdAndEpoch_173(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch { streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn LeaderIdAndEpoch_174(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch { streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn TopicPartitions_175<'a>(topic_id: TopicId, topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a> { streambus_proto::messages::consumer_group_describe_response::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() } }
fn TopicInfo_176<'a>(name: Cow<'a, str>, partitions: i32, replication_factor: i16, topic_configs: Array<'a, streambus_proto::messages::streams_group_describe_response::KeyValue<'a>>) -> streambus_proto::messages::streams_group_describe_response::TopicInfo<'a> { streambus_proto::messages::streams_group_describe_response::TopicInfo { name, partitions, replication_factor, topic_configs, ..Default::default() } }
fn traits_177<'a>(it: streambus_proto::messages::streams_group_describe_response::TopicInfo<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TaskIds_178<'a>(subtopology_id: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::streams_group_describe_response::TaskIds<'a> { streambus_proto::messages::streams_group_describe_response::TaskIds { subtopology_id, partitions, ..Default::default() } }
fn traits_179<'a>(it: streambus_proto::messages::streams_group_describe_response::TaskIds<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopologyDescriptionNode_180<'a>(name: Cow<'a, str>, node_type: i8, source_topics: Array<'a, Cow<'a, str>>, sink_topic: Option<Cow<'a, str>>, stores: Array<'a, Cow<'a, str>>, successors: Array<'a, Cow<'a, str>>) -> TopologyDescriptionNode<'a> { TopologyDescriptionNode { name, node_type, source_topics, sink_topic, stores, successors, ..Default::default() } }
fn traits_181<'a>(it: TopologyDescriptionNode<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicPartitions_182<'a>(topic_id: TopicId, topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::share_group_describe_response::TopicPartitions<'a> { streambus_proto::messages::share_group_describe_response::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() } }
