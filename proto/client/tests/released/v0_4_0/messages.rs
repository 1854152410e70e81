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
use streambus_proto::messages::add_raft_voter_request::Listener;
use streambus_proto::messages::alter_client_quotas_request::EntityData;
use streambus_proto::messages::alter_client_quotas_request::EntryData;
use streambus_proto::messages::alter_client_quotas_request::OpData;
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup;
use streambus_proto::messages::consumer_group_describe_response::Member;
use streambus_proto::messages::delete_groups_response::DeletableGroupResult;
use streambus_proto::messages::describe_disks_response::DescribedDisk;
use streambus_proto::messages::describe_disks_response::ReplicasOfTopic;
use streambus_proto::messages::describe_disks_response::WeighedReplica;
use streambus_proto::messages::describe_quorum_response::PartitionData;
use streambus_proto::messages::describe_quorum_response::ReplicaState;
use streambus_proto::messages::describe_quorum_response::TopicData;
use streambus_proto::messages::describe_tiers_request::TiersAsked;
use streambus_proto::messages::describe_tiers_response::PartitionTiers;
use streambus_proto::messages::describe_tiers_response::TopicTiers;
use streambus_proto::messages::describe_topic_partitions_request::TopicRequest;
use streambus_proto::messages::describe_topic_partitions_response::Cursor;
use streambus_proto::messages::fetch_request::FetchPartition;
use streambus_proto::messages::fetch_response::AbortedTransaction;
use streambus_proto::messages::fetch_response::EpochEndOffset;
use streambus_proto::messages::fetch_response::LeaderIdAndEpoch;
use streambus_proto::messages::fetch_response::NodeEndpoint;
use streambus_proto::messages::fetch_response::SnapshotId;
use streambus_proto::messages::incremental_alter_configs_request::AlterConfigsResource;
use streambus_proto::messages::incremental_alter_configs_request::AlterableConfig;
use streambus_proto::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use streambus_proto::messages::list_transactions_response::TransactionState;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::messages::share_acknowledge_request::AcknowledgementBatch;
use streambus_proto::messages::share_fetch_response::AcquiredRecords;
use streambus_proto::messages::share_group_heartbeat_response::Assignment;
use streambus_proto::messages::share_group_heartbeat_response::TopicPartitions;
use streambus_proto::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use streambus_proto::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use streambus_proto::messages::txn_offset_commit_response::TxnOffsetCommitResponsePartition;
use streambus_proto::messages::txn_offset_commit_response::TxnOffsetCommitResponseTopic;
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
fn ApiVersionsRequest_15<'a>(client_software_name: Cow<'a, str>, client_software_version: Cow<'a, str>, cluster_id: Option<Cow<'a, str>>, node_id: i32) -> ApiVersionsRequest<'a> { ApiVersionsRequest { client_software_name, client_software_version, cluster_id, node_id, ..Default::default() } }
fn Response_16<'a>(it: <ApiVersionsRequest<'a> as Request<'a>>::Response) -> ApiVersionsResponse<'a> { it }
fn Response_17<'a>(it: <CreateTopicsRequest<'a> as Request<'a>>::Response) -> CreateTopicsResponse<'a> { it }
fn Response_18<'a>(it: <DeleteTopicsRequest<'a> as Request<'a>>::Response) -> DeleteTopicsResponse<'a> { it }
fn Response_19<'a>(it: <DeleteRecordsRequest<'a> as Request<'a>>::Response) -> DeleteRecordsResponse<'a> { it }
fn Response_20<'a>(it: <InitProducerIdRequest<'a> as Request<'a>>::Response) -> InitProducerIdResponse { it }
fn Response_21<'a>(it: <OffsetForLeaderEpochRequest<'a> as Request<'a>>::Response) -> OffsetForLeaderEpochResponse<'a> { it }
fn Response_22<'a>(it: <AddPartitionsToTxnRequest<'a> as Request<'a>>::Response) -> AddPartitionsToTxnResponse<'a> { it }
fn Response_23<'a>(it: <AddOffsetsToTxnRequest<'a> as Request<'a>>::Response) -> AddOffsetsToTxnResponse { it }
fn Response_24<'a>(it: <EndTxnRequest<'a> as Request<'a>>::Response) -> EndTxnResponse { it }
fn Response_25<'a>(it: <WriteTxnMarkersRequest<'a> as Request<'a>>::Response) -> WriteTxnMarkersResponse<'a> { it }
fn Response_26<'a>(it: <TxnOffsetCommitRequest<'a> as Request<'a>>::Response) -> TxnOffsetCommitResponse<'a> { it }
fn Response_27<'a>(it: <DescribeAclsRequest<'a> as Request<'a>>::Response) -> DescribeAclsResponse<'a> { it }
fn Response_28<'a>(it: <CreateAclsRequest<'a> as Request<'a>>::Response) -> CreateAclsResponse<'a> { it }
fn Response_29<'a>(it: <DeleteAclsRequest<'a> as Request<'a>>::Response) -> DeleteAclsResponse<'a> { it }
fn Response_30<'a>(it: <DescribeConfigsRequest<'a> as Request<'a>>::Response) -> DescribeConfigsResponse<'a> { it }
fn Response_31<'a>(it: <AlterConfigsRequest<'a> as Request<'a>>::Response) -> AlterConfigsResponse<'a> { it }
fn Response_32<'a>(it: <AlterReplicaLogDirsRequest<'a> as Request<'a>>::Response) -> AlterReplicaLogDirsResponse<'a> { it }
fn Response_33<'a>(it: <DescribeLogDirsRequest<'a> as Request<'a>>::Response) -> DescribeLogDirsResponse<'a> { it }
fn Response_34<'a>(it: <SaslAuthenticateRequest<'a> as Request<'a>>::Response) -> SaslAuthenticateResponse<'a> { it }
fn Response_35<'a>(it: <CreatePartitionsRequest<'a> as Request<'a>>::Response) -> CreatePartitionsResponse<'a> { it }
fn Response_36<'a>(it: <CreateDelegationTokenRequest<'a> as Request<'a>>::Response) -> CreateDelegationTokenResponse<'a> { it }
fn Response_37<'a>(it: <RenewDelegationTokenRequest<'a> as Request<'a>>::Response) -> RenewDelegationTokenResponse { it }
fn Response_38<'a>(it: <ExpireDelegationTokenRequest<'a> as Request<'a>>::Response) -> ExpireDelegationTokenResponse { it }
fn Response_39<'a>(it: <DescribeDelegationTokenRequest<'a> as Request<'a>>::Response) -> DescribeDelegationTokenResponse<'a> { it }
fn Response_40<'a>(it: <DeleteGroupsRequest<'a> as Request<'a>>::Response) -> DeleteGroupsResponse<'a> { it }
fn Response_41<'a>(it: <ElectLeadersRequest<'a> as Request<'a>>::Response) -> ElectLeadersResponse<'a> { it }
fn Response_42<'a>(it: <IncrementalAlterConfigsRequest<'a> as Request<'a>>::Response) -> IncrementalAlterConfigsResponse<'a> { it }
fn Response_43<'a>(it: <AlterPartitionReassignmentsRequest<'a> as Request<'a>>::Response) -> AlterPartitionReassignmentsResponse<'a> { it }
fn Response_44<'a>(it: <ListPartitionReassignmentsRequest<'a> as Request<'a>>::Response) -> ListPartitionReassignmentsResponse<'a> { it }
fn Response_45<'a>(it: <OffsetDeleteRequest<'a> as Request<'a>>::Response) -> OffsetDeleteResponse<'a> { it }
fn Response_46<'a>(it: <DescribeClientQuotasRequest<'a> as Request<'a>>::Response) -> DescribeClientQuotasResponse<'a> { it }
fn Response_47<'a>(it: <AlterClientQuotasRequest<'a> as Request<'a>>::Response) -> AlterClientQuotasResponse<'a> { it }
fn Response_48<'a>(it: <DescribeUserScramCredentialsRequest<'a> as Request<'a>>::Response) -> DescribeUserScramCredentialsResponse<'a> { it }
fn Response_49<'a>(it: <AlterUserScramCredentialsRequest<'a> as Request<'a>>::Response) -> AlterUserScramCredentialsResponse<'a> { it }
fn Response_50<'a>(it: <DescribeQuorumRequest<'a> as Request<'a>>::Response) -> DescribeQuorumResponse<'a> { it }
fn Response_51<'a>(it: <UpdateFeaturesRequest<'a> as Request<'a>>::Response) -> UpdateFeaturesResponse<'a> { it }
fn Response_52<'a>(it: <DescribeClusterRequest as Request<'a>>::Response) -> DescribeClusterResponse<'a> { it }
fn Response_53<'a>(it: <DescribeProducersRequest<'a> as Request<'a>>::Response) -> DescribeProducersResponse<'a> { it }
fn Response_54<'a>(it: <UnregisterBrokerRequest as Request<'a>>::Response) -> UnregisterBrokerResponse<'a> { it }
fn Response_55<'a>(it: <DescribeTransactionsRequest<'a> as Request<'a>>::Response) -> DescribeTransactionsResponse<'a> { it }
fn Response_56<'a>(it: <ListTransactionsRequest<'a> as Request<'a>>::Response) -> ListTransactionsResponse<'a> { it }
fn Response_57<'a>(it: <ConsumerGroupDescribeRequest<'a> as Request<'a>>::Response) -> ConsumerGroupDescribeResponse<'a> { it }
fn Response_58<'a>(it: <GetTelemetrySubscriptionsRequest as Request<'a>>::Response) -> GetTelemetrySubscriptionsResponse<'a> { it }
fn Response_59<'a>(it: <PushTelemetryRequest<'a> as Request<'a>>::Response) -> PushTelemetryResponse { it }
fn Response_60<'a>(it: <ListConfigResourcesRequest<'a> as Request<'a>>::Response) -> ListConfigResourcesResponse<'a> { it }
fn Response_61<'a>(it: <DescribeTopicPartitionsRequest<'a> as Request<'a>>::Response) -> DescribeTopicPartitionsResponse<'a> { it }
fn Response_62<'a>(it: <ShareGroupHeartbeatRequest<'a> as Request<'a>>::Response) -> ShareGroupHeartbeatResponse<'a> { it }
fn Response_63<'a>(it: <ShareGroupDescribeRequest<'a> as Request<'a>>::Response) -> ShareGroupDescribeResponse<'a> { it }
fn Response_64<'a>(it: <ShareFetchRequest<'a> as Request<'a>>::Response) -> ShareFetchResponse<'a> { it }
fn Response_65<'a>(it: <ShareAcknowledgeRequest<'a> as Request<'a>>::Response) -> ShareAcknowledgeResponse<'a> { it }
fn Response_66<'a>(it: <AddRaftVoterRequest<'a> as Request<'a>>::Response) -> AddRaftVoterResponse<'a> { it }
fn Response_67<'a>(it: <RemoveRaftVoterRequest<'a> as Request<'a>>::Response) -> RemoveRaftVoterResponse<'a> { it }
fn Response_68<'a>(it: <DescribeShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> DescribeShareGroupOffsetsResponse<'a> { it }
fn Response_69<'a>(it: <AlterShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> AlterShareGroupOffsetsResponse<'a> { it }
fn Response_70<'a>(it: <DeleteShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> DeleteShareGroupOffsetsResponse<'a> { it }
fn Response_71<'a>(it: <ExportShareProgressRequest<'a> as Request<'a>>::Response) -> ExportShareProgressResponse<'a> { it }
fn Response_72<'a>(it: <ImportShareProgressRequest<'a> as Request<'a>>::Response) -> ImportShareProgressResponse<'a> { it }
fn Response_73<'a>(it: <LookupKeyRequest<'a> as Request<'a>>::Response) -> LookupKeyResponse<'a> { it }
fn Response_74<'a>(it: <AskServiceRequest<'a> as Request<'a>>::Response) -> AskServiceResponse<'a> { it }
fn Response_75<'a>(it: <CheckLoginRequest<'a> as Request<'a>>::Response) -> CheckLoginResponse<'a> { it }
fn Response_76<'a>(it: <CheckRightsRequest<'a> as Request<'a>>::Response) -> CheckRightsResponse { it }
fn Response_77<'a>(it: <AppendAtRequest<'a> as Request<'a>>::Response) -> AppendAtResponse<'a> { it }
fn Response_78<'a>(it: <CatchUpRequest as Request<'a>>::Response) -> CatchUpResponse { it }
fn DescribeTiersRequest_79<'a>(topics: Array<'a, TiersAsked<'a>>) -> DescribeTiersRequest<'a> { DescribeTiersRequest { topics, ..Default::default() } }
fn traits_80<'a>(it: DescribeTiersRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_81<'a>(it: <DescribeTiersRequest<'a> as Request<'a>>::Response) -> DescribeTiersResponse<'a> { it }
fn DescribeTiersResponse_82<'a>(throttle_time_ms: i32, topics: Array<'a, TopicTiers<'a>>) -> DescribeTiersResponse<'a> { DescribeTiersResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_83<'a>(it: DescribeTiersResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeDisksRequest_84(with_replicas: bool) -> DescribeDisksRequest { DescribeDisksRequest { with_replicas, ..Default::default() } }
fn traits_85(it: DescribeDisksRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_86<'a>(it: DescribeDisksRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_87<'a>(it: <DescribeDisksRequest as Request<'a>>::Response) -> DescribeDisksResponse<'a> { it }
fn DescribeDisksResponse_88<'a>(throttle_time_ms: i32, error_code: i16, disks: Array<'a, DescribedDisk<'a>>, topics: Array<'a, ReplicasOfTopic<'a>>) -> DescribeDisksResponse<'a> { DescribeDisksResponse { throttle_time_ms, error_code, disks, topics, ..Default::default() } }
fn traits_89<'a>(it: DescribeDisksResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_90<'a>(it: <DescribeHealthRequest as Request<'a>>::Response) -> DescribeHealthResponse<'a> { it }
fn Response_91<'a>(it: <AuthorizeSubjectsRequest<'a> as Request<'a>>::Response) -> AuthorizeSubjectsResponse<'a> { it }
fn Response_92<'a>(it: <LogSubjectChangeRequest<'a> as Request<'a>>::Response) -> LogSubjectChangeResponse { it }
fn Response_93<'a>(it: <PayCallRequest as Request<'a>>::Response) -> PayCallResponse<'a> { it }
fn Response_94<'a>(it: <LogEventRequest<'a> as Request<'a>>::Response) -> LogEventResponse { it }
fn Response_95<'a>(it: <DescribeTenantsRequest<'a> as Request<'a>>::Response) -> DescribeTenantsResponse<'a> { it }
fn Response_96<'a>(it: <AlterTenantRequest<'a> as Request<'a>>::Response) -> AlterTenantResponse<'a> { it }
fn Response_97<'a>(it: <DeleteTenantRequest<'a> as Request<'a>>::Response) -> DeleteTenantResponse<'a> { it }
fn Response_98<'a>(it: <DescribeTenantUseRequest<'a> as Request<'a>>::Response) -> DescribeTenantUseResponse<'a> { it }
fn Response_99<'a>(it: <DescribeMirrorsRequest<'a> as Request<'a>>::Response) -> DescribeMirrorsResponse<'a> { it }
fn Response_100<'a>(it: <AlterMirrorLinkRequest<'a> as Request<'a>>::Response) -> AlterMirrorLinkResponse<'a> { it }
fn Response_101<'a>(it: <AlterMirrorTopicRequest<'a> as Request<'a>>::Response) -> AlterMirrorTopicResponse<'a> { it }
fn Response_102<'a>(it: <MirrorAppendRequest<'a> as Request<'a>>::Response) -> MirrorAppendResponse<'a> { it }
fn Response_103<'a>(it: <SettleMirrorRequest as Request<'a>>::Response) -> SettleMirrorResponse<'a> { it }
fn Response_104<'a>(it: <ExportCredentialsRequest<'a> as Request<'a>>::Response) -> ExportCredentialsResponse<'a> { it }
fn Response_105<'a>(it: <ImportCredentialsRequest<'a> as Request<'a>>::Response) -> ImportCredentialsResponse<'a> { it }
fn Response_106<'a>(it: <CallQueriesRequest<'a> as Request<'a>>::Response) -> CallQueriesResponse<'a> { it }
fn implements_107() { struct Own<X>(X); impl<'a, X> Request<'a> for Own<X> where Self: Message<'a> { type Response = HeartbeatResponse; fn refused(&self, version: i16, code: ErrorCode, message: Option<&'a str>, pause: impl AsyncFnMut()) -> impl Future<Output = Result<Self::Response, EncodeError>> { async { panic!() } } } }
fn NodeEndpoint_108<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> NodeEndpoint<'a> { NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn TxnOffsetCommitRequestTopic_109<'a>(name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, TxnOffsetCommitRequestPartition<'a>>) -> TxnOffsetCommitRequestTopic<'a> { TxnOffsetCommitRequestTopic { name, topic_id, partitions, ..Default::default() } }
fn TxnOffsetCommitResponseTopic_110<'a>(name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, TxnOffsetCommitResponsePartition>) -> TxnOffsetCommitResponseTopic<'a> { TxnOffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() } }
fn DeletableGroupResult_111<'a>(group_id: Cow<'a, str>, error_code: i16, error_message: Option<Cow<'a, str>>) -> DeletableGroupResult<'a> { DeletableGroupResult { group_id, error_code, error_message, ..Default::default() } }
fn AlterConfigsResource_112<'a>(resource_type: i8, resource_name: Cow<'a, str>, configs: Array<'a, AlterableConfig<'a>>) -> AlterConfigsResource<'a> { AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() } }
fn AlterConfigsResourceResponse_113<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, resource_type: i8, resource_name: Cow<'a, str>) -> AlterConfigsResourceResponse<'a> { AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name, ..Default::default() } }
fn EntryData_114<'a>(entity: Array<'a, EntityData<'a>>, ops: Array<'a, OpData<'a>>) -> EntryData<'a> { EntryData { entity, ops, ..Default::default() } }
fn EntryData_115<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, entity: Array<'a, streambus_proto::messages::alter_client_quotas_response::EntityData<'a>>) -> streambus_proto::messages::alter_client_quotas_response::EntryData<'a> { streambus_proto::messages::alter_client_quotas_response::EntryData { error_code, error_message, entity, ..Default::default() } }
fn TopicData_116<'a>(topic_name: Cow<'a, str>, partitions: Array<'a, PartitionData<'a>>) -> TopicData<'a> { TopicData { topic_name, partitions, ..Default::default() } }
fn TransactionState_117<'a>(transactional_id: Cow<'a, str>, producer_id: i64, transaction_state: Cow<'a, str>) -> TransactionState<'a> { TransactionState { transactional_id, producer_id, transaction_state, ..Default::default() } }
fn DescribedGroup_118<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, group_epoch: i32, assignment_epoch: i32, assignor_name: Cow<'a, str>, members: Array<'a, Member<'a>>, authorized_operations: i32) -> DescribedGroup<'a> { DescribedGroup { error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, assignor_name, members, authorized_operations, ..Default::default() } }
fn TopicRequest_119<'a>(name: Cow<'a, str>) -> TopicRequest<'a> { TopicRequest { name, ..Default::default() } }
fn Cursor_120<'a>(topic_name: Cow<'a, str>, partition_index: i32) -> Cursor<'a> { Cursor { topic_name, partition_index, ..Default::default() } }
fn Assignment_121<'a>(topic_partitions: Array<'a, TopicPartitions<'a>>) -> Assignment<'a> { Assignment { topic_partitions, ..Default::default() } }
fn DescribedGroup_122<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, group_epoch: i32, assignment_epoch: i32, assignor_name: Cow<'a, str>, members: Array<'a, streambus_proto::messages::share_group_describe_response::Member<'a>>, authorized_operations: i32) -> streambus_proto::messages::share_group_describe_response::DescribedGroup<'a> { streambus_proto::messages::share_group_describe_response::DescribedGroup { error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, assignor_name, members, authorized_operations, ..Default::default() } }
fn NodeEndpoint_123<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> streambus_proto::messages::share_acknowledge_response::NodeEndpoint<'a> { streambus_proto::messages::share_acknowledge_response::NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn Listener_124<'a>(name: Cow<'a, str>, host: Cow<'a, str>, port: u16) -> Listener<'a> { Listener { name, host, port, ..Default::default() } }
fn TiersAsked_125<'a>(name: Cow<'a, str>, partition_indexes: Array<'a, i32>) -> TiersAsked<'a> { TiersAsked { name, partition_indexes, ..Default::default() } }
fn traits_126<'a>(it: TiersAsked<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicTiers_127<'a>(name: Cow<'a, str>, partitions: Array<'a, PartitionTiers<'a>>) -> TopicTiers<'a> { TopicTiers { name, partitions, ..Default::default() } }
fn traits_128<'a>(it: TopicTiers<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedDisk_129<'a>(path: Cow<'a, str>, state: Cow<'a, str>, is_cordoned: bool, brokers: Array<'a, i32>, replicas: i64, capacity_bytes: i64, free_bytes: i64, min_free_bytes: i64, live_bytes: i64, dead_bytes: i64) -> DescribedDisk<'a> { DescribedDisk { path, state, is_cordoned, brokers, replicas, capacity_bytes, free_bytes, min_free_bytes, live_bytes, dead_bytes, ..Default::default() } }
fn traits_130<'a>(it: DescribedDisk<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReplicasOfTopic_131<'a>(name: Cow<'a, str>, partitions: Array<'a, WeighedReplica>) -> ReplicasOfTopic<'a> { ReplicasOfTopic { name, partitions, ..Default::default() } }
fn traits_132<'a>(it: ReplicasOfTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorAppendPartition_133<'a>(topic_id: TopicId, partition: i32, expected_end: i64, log_start: i64, trim_before: i64, records: Records<'a>) -> MirrorAppendPartition<'a> { MirrorAppendPartition { topic_id, partition, expected_end, log_start, trim_before, records, ..Default::default() } }
fn FetchPartition_134(partition: i32, current_leader_epoch: i32, fetch_offset: i64, last_fetched_epoch: i32, log_start_offset: i64, partition_max_bytes: i32, replica_directory_id: TopicId, high_watermark: i64) -> FetchPartition { FetchPartition { partition, current_leader_epoch, fetch_offset, last_fetched_epoch, log_start_offset, partition_max_bytes, replica_directory_id, high_watermark, ..Default::default() } }
fn PartitionData_135<'a>(partition_index: i32, error_code: i16, high_watermark: i64, last_stable_offset: i64, log_start_offset: i64, diverging_epoch: EpochEndOffset, current_leader: LeaderIdAndEpoch, snapshot_id: SnapshotId, aborted_transactions: Option<Array<'a, AbortedTransaction>>, preferred_read_replica: i32, records: Records<'a>) -> streambus_proto::messages::fetch_response::PartitionData<'a> { streambus_proto::messages::fetch_response::PartitionData { partition_index, error_code, high_watermark, last_stable_offset, log_start_offset, diverging_epoch, current_leader, snapshot_id, aborted_transactions, preferred_read_replica, records, ..Default::default() } }
fn AlterableConfig_136<'a>(name: Cow<'a, str>, config_operation: i8, value: Option<Cow<'a, str>>) -> AlterableConfig<'a> { AlterableConfig { name, config_operation, value, ..Default::default() } }
fn EntityData_137<'a>(entity_type: Cow<'a, str>, entity_name: Option<Cow<'a, str>>) -> EntityData<'a> { EntityData { entity_type, entity_name, ..Default::default() } }
fn EntityData_138<'a>(entity_type: Cow<'a, str>, entity_name: Option<Cow<'a, str>>) -> streambus_proto::messages::alter_client_quotas_response::EntityData<'a> { streambus_proto::messages::alter_client_quotas_response::EntityData { entity_type, entity_name, ..Default::default() } }
fn PartitionData_139<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, leader_id: i32, leader_epoch: i32, high_watermark: i64, current_voters: Array<'a, ReplicaState>, observers: Array<'a, ReplicaState>) -> PartitionData<'a> { PartitionData { partition_index, error_code, error_message, leader_id, leader_epoch, high_watermark, current_voters, observers, ..Default::default() } }
fn TopicData_140<'a>(topic: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::describe_transactions_response::TopicData<'a> { streambus_proto::messages::describe_transactions_response::TopicData { topic, partitions, ..Default::default() } }
fn TopicPartitions_141<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions<'a> { streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions { topic_id, partitions, ..Default::default() } }
fn TopicPartitions_142<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> TopicPartitions<'a> { TopicPartitions { topic_id, partitions, ..Default::default() } }
fn Member_143<'a>(member_id: Cow<'a, str>, rack_id: Option<Cow<'a, str>>, member_epoch: i32, client_id: Cow<'a, str>, client_host: Cow<'a, str>, subscribed_topic_names: Array<'a, Cow<'a, str>>, assignment: streambus_proto::messages::share_group_describe_response::Assignment<'a>) -> streambus_proto::messages::share_group_describe_response::Member<'a> { streambus_proto::messages::share_group_describe_response::Member { member_id, rack_id, member_epoch, client_id, client_host, subscribed_topic_names, assignment, ..Default::default() } }
fn PartitionData_144<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, acknowledge_error_code: i16, acknowledge_error_message: Option<Cow<'a, str>>, current_leader: streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch, records: Records<'a>, acquired_records: Array<'a, AcquiredRecords>) -> streambus_proto::messages::share_fetch_response::PartitionData<'a> { streambus_proto::messages::share_fetch_response::PartitionData { partition_index, error_code, error_message, acknowledge_error_code, acknowledge_error_message, current_leader, records, acquired_records, ..Default::default() } }
fn PartitionData_145<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, current_leader: streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch) -> streambus_proto::messages::share_acknowledge_response::PartitionData<'a> { streambus_proto::messages::share_acknowledge_response::PartitionData { partition_index, error_code, error_message, current_leader, ..Default::default() } }
fn PartitionTiers_146<'a>(partition_index: i32, error_code: i16, state: Cow<'a, str>, problem: Option<Cow<'a, str>>, log_start: i64, local_start: i64, tiered_end: i64, high_watermark: i64, local_bytes: i64, remote_bytes: i64, waiting_bytes: i64, waiting_ms: i64) -> PartitionTiers<'a> { PartitionTiers { partition_index, error_code, state, problem, log_start, local_start, tiered_end, high_watermark, local_bytes, remote_bytes, waiting_bytes, waiting_ms, ..Default::default() } }
fn traits_147<'a>(it: PartitionTiers<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn WeighedReplica_148(partition_index: i32, disk: i16, next_disk: i16, bytes: i64, bytes_per_second: i64) -> WeighedReplica { WeighedReplica { partition_index, disk, next_disk, bytes, bytes_per_second, ..Default::default() } }
fn traits_149(it: WeighedReplica) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_150<'a>(it: WeighedReplica) -> impl Element<'a> { it }
fn EpochEndOffset_151(epoch: i32, end_offset: i64) -> EpochEndOffset { EpochEndOffset { epoch, end_offset, ..Default::default() } }
fn LeaderIdAndEpoch_152(leader_id: i32, leader_epoch: i32) -> LeaderIdAndEpoch { LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn Assignment_153<'a>(topic_partitions: Array<'a, streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a>>) -> streambus_proto::messages::consumer_group_describe_response::Assignment<'a> { streambus_proto::messages::consumer_group_describe_response::Assignment { topic_partitions, ..Default::default() } }
fn Assignment_154<'a>(topic_partitions: Array<'a, streambus_proto::messages::share_group_describe_response::TopicPartitions<'a>>) -> streambus_proto::messages::share_group_describe_response::Assignment<'a> { streambus_proto::messages::share_group_describe_response::Assignment { topic_partitions, ..Default::default() } }
fn LeaderIdAndEpoch_155(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch { streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn AcknowledgementBatch_156<'a>(first_offset: i64, last_offset: i64, acknowledge_types: Array<'a, i8>) -> AcknowledgementBatch<'a> { AcknowledgementBatch { first_offset, last_offset, acknowledge_types, ..Default::default() } }
fn LeaderIdAndEpoch_157(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch { streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn TopicPartitions_158<'a>(topic_id: TopicId, topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a> { streambus_proto::messages::consumer_group_describe_response::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() } }
fn TopicPartitions_159<'a>(topic_id: TopicId, topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::share_group_describe_response::TopicPartitions<'a> { streambus_proto::messages::share_group_describe_response::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() } }
