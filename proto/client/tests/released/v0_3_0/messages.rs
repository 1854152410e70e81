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
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use streambus_proto::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use streambus_proto::messages::add_partitions_to_txn_response::AddPartitionsToTxnTopicResult;
use streambus_proto::messages::add_raft_voter_request::Listener;
use streambus_proto::messages::alter_configs_request::AlterConfigsResource;
use streambus_proto::messages::alter_configs_response::AlterConfigsResourceResponse;
use streambus_proto::messages::alter_mirror_link_request::LinkOption;
use streambus_proto::messages::alter_mirror_topic_request::MirrorTopicConfig;
use streambus_proto::messages::alter_partition_reassignments_request::ReassignableTopic;
use streambus_proto::messages::alter_partition_reassignments_response::ReassignableTopicResponse;
use streambus_proto::messages::alter_replica_log_dirs_request::AlterReplicaLogDir;
use streambus_proto::messages::alter_replica_log_dirs_response::AlterReplicaLogDirTopicResult;
use streambus_proto::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use streambus_proto::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponseTopic;
use streambus_proto::messages::alter_tenant_request::TenantNote;
use streambus_proto::messages::alter_tenant_request::TenantQuota;
use streambus_proto::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use streambus_proto::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use streambus_proto::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use streambus_proto::messages::api_versions_response::ApiVersion;
use streambus_proto::messages::api_versions_response::FinalizedFeatureKey;
use streambus_proto::messages::api_versions_response::SupportedFeatureKey;
use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions;
use streambus_proto::messages::consumer_group_heartbeat_response::Assignment;
use streambus_proto::messages::create_acls_request::AclCreation;
use streambus_proto::messages::create_acls_response::AclCreationResult;
use streambus_proto::messages::create_delegation_token_request::CreatableRenewers;
use streambus_proto::messages::create_partitions_request::CreatePartitionsTopic;
use streambus_proto::messages::create_partitions_response::CreatePartitionsTopicResult;
use streambus_proto::messages::create_topics_request::CreatableTopic;
use streambus_proto::messages::create_topics_response::CreatableTopicResult;
use streambus_proto::messages::delete_acls_request::DeleteAclsFilter;
use streambus_proto::messages::delete_acls_response::DeleteAclsFilterResult;
use streambus_proto::messages::delete_groups_response::DeletableGroupResult;
use streambus_proto::messages::delete_records_request::DeleteRecordsTopic;
use streambus_proto::messages::delete_records_response::DeleteRecordsTopicResult;
use streambus_proto::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use streambus_proto::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use streambus_proto::messages::delete_topics_request::DeleteTopicState;
use streambus_proto::messages::delete_topics_response::DeletableTopicResult;
use streambus_proto::messages::describe_acls_response::DescribeAclsResource;
use streambus_proto::messages::describe_client_quotas_request::ComponentData;
use streambus_proto::messages::describe_client_quotas_response::EntryData;
use streambus_proto::messages::describe_cluster_response::DescribeClusterBroker;
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_proto::messages::describe_configs_response::DescribeConfigsResult;
use streambus_proto::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use streambus_proto::messages::describe_delegation_token_response::DescribedDelegationToken;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::describe_health_response::ReportedProblem;
use streambus_proto::messages::describe_log_dirs_request::DescribableLogDirTopic;
use streambus_proto::messages::describe_log_dirs_response::DescribeLogDirsResult;
use streambus_proto::messages::describe_mirrors_response::DescribedLink;
use streambus_proto::messages::describe_mirrors_response::DescribedMirror;
use streambus_proto::messages::describe_producers_request::TopicRequest;
use streambus_proto::messages::describe_producers_response::TopicResponse;
use streambus_proto::messages::describe_quorum_request::TopicData;
use streambus_proto::messages::describe_quorum_response::Node;
use streambus_proto::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use streambus_proto::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use streambus_proto::messages::describe_tenant_use_response::QuotaUse;
use streambus_proto::messages::describe_tenants_response::DescribedTenant;
use streambus_proto::messages::describe_topic_partitions_request::Cursor;
use streambus_proto::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use streambus_proto::messages::describe_transactions_response::TransactionState;
use streambus_proto::messages::describe_user_scram_credentials_request::UserName;
use streambus_proto::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use streambus_proto::messages::elect_leaders_response::ReplicaElectionResult;
use streambus_proto::messages::export_credentials_response::ExportedUser;
use streambus_proto::messages::export_share_progress_response::ExportedTopic;
use streambus_proto::messages::fetch_request::FetchPartition;
use streambus_proto::messages::fetch_request::FetchTopic;
use streambus_proto::messages::fetch_request::ForgottenTopic;
use streambus_proto::messages::fetch_request::ReplicaState;
use streambus_proto::messages::fetch_response::FetchableTopicResponse;
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::messages::find_coordinator_response::Coordinator;
use streambus_proto::messages::import_credentials_request::ImportedCredential;
use streambus_proto::messages::import_share_progress_request::ImportedTopic;
use streambus_proto::messages::import_share_progress_response::ImportedTopicResult;
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::join_group_response::JoinGroupResponseMember;
use streambus_proto::messages::leave_group_request::MemberIdentity;
use streambus_proto::messages::leave_group_response::MemberResponse;
use streambus_proto::messages::list_config_resources_response::ConfigResource;
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_proto::messages::list_offsets_request::ListOffsetsPartition;
use streambus_proto::messages::list_offsets_request::ListOffsetsTopic;
use streambus_proto::messages::list_offsets_response::ListOffsetsPartitionResponse;
use streambus_proto::messages::list_offsets_response::ListOffsetsTopicResponse;
use streambus_proto::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use streambus_proto::messages::list_partition_reassignments_response::OngoingTopicReassignment;
use streambus_proto::messages::lookup_key_response::FoundHeader;
use streambus_proto::messages::metadata_request::MetadataRequestTopic;
use streambus_proto::messages::metadata_response::MetadataResponseBroker;
use streambus_proto::messages::metadata_response::MetadataResponsePartition;
use streambus_proto::messages::metadata_response::MetadataResponseTopic;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::messages::mirror_append_response::MirrorAppendResult;
use streambus_proto::messages::offset_commit_request::OffsetCommitRequestPartition;
use streambus_proto::messages::offset_commit_request::OffsetCommitRequestTopic;
use streambus_proto::messages::offset_commit_response::OffsetCommitResponsePartition;
use streambus_proto::messages::offset_commit_response::OffsetCommitResponseTopic;
use streambus_proto::messages::offset_delete_request::OffsetDeleteRequestTopic;
use streambus_proto::messages::offset_delete_response::OffsetDeleteResponseTopic;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestGroup;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestTopic;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestTopics;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponseGroup;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponsePartition;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponseTopic;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponseTopics;
use streambus_proto::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
use streambus_proto::messages::offset_for_leader_epoch_response::OffsetForLeaderTopicResult;
use streambus_proto::messages::produce_request::PartitionProduceData;
use streambus_proto::messages::produce_request::TopicProduceData;
use streambus_proto::messages::produce_response::NodeEndpoint;
use streambus_proto::messages::produce_response::PartitionProduceResponse;
use streambus_proto::messages::produce_response::TopicProduceResponse;
use streambus_proto::messages::share_acknowledge_request::AcknowledgeTopic;
use streambus_proto::messages::share_acknowledge_response::ShareAcknowledgeTopicResponse;
use streambus_proto::messages::share_fetch_response::ShareFetchableTopicResponse;
use streambus_proto::messages::sync_group_request::SyncGroupRequestAssignment;
use streambus_proto::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use streambus_proto::messages::txn_offset_commit_response::TxnOffsetCommitResponseTopic;
use streambus_proto::messages::update_features_request::FeatureUpdateKey;
use streambus_proto::messages::update_features_response::UpdatableFeatureResult;
use streambus_proto::messages::write_txn_markers_request::WritableTxnMarker;
use streambus_proto::messages::write_txn_markers_response::WritableTxnMarkerResult;
use streambus_proto::wire::Array;
use streambus_proto::wire::DecodeError;
use streambus_proto::wire::Element;
use streambus_proto::wire::EncodeError;
use streambus_proto::wire::Reader;
use streambus_proto::wire::Writer;

fn FetchRequest_0<'a>(cluster_id: Option<Cow<'a, str>>, replica_id: i32, replica_state: ReplicaState, max_wait_ms: i32, min_bytes: i32, max_bytes: i32, isolation_level: i8, session_id: i32, session_epoch: i32, topics: Array<'a, FetchTopic<'a>>, forgotten_topics_data: Array<'a, ForgottenTopic<'a>>, rack_id: Cow<'a, str>) -> FetchRequest<'a> { FetchRequest { cluster_id, replica_id, replica_state, max_wait_ms, min_bytes, max_bytes, isolation_level, session_id, session_epoch, topics, forgotten_topics_data, rack_id, ..Default::default() } }
fn traits_1<'a>(it: FetchRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_2<'a>(it: <FetchRequest<'a> as Request<'a>>::Response) -> FetchResponse<'a> { it }
fn OffsetCommitRequest_3<'a>(group_id: Cow<'a, str>, generation_id_or_member_epoch: i32, member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, retention_time_ms: i64, topics: Array<'a, OffsetCommitRequestTopic<'a>>) -> OffsetCommitRequest<'a> { OffsetCommitRequest { group_id, generation_id_or_member_epoch, member_id, group_instance_id, retention_time_ms, topics, ..Default::default() } }
fn traits_4<'a>(it: OffsetCommitRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_5<'a>(it: <OffsetCommitRequest<'a> as Request<'a>>::Response) -> OffsetCommitResponse<'a> { it }
fn OffsetCommitResponse_6<'a>(throttle_time_ms: i32, topics: Array<'a, OffsetCommitResponseTopic<'a>>) -> OffsetCommitResponse<'a> { OffsetCommitResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_7<'a>(it: OffsetCommitResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConsumerGroupHeartbeatRequest_8<'a>(group_id: Cow<'a, str>, member_id: Cow<'a, str>, member_epoch: i32, instance_id: Option<Cow<'a, str>>, rack_id: Option<Cow<'a, str>>, rebalance_timeout_ms: i32, subscribed_topic_names: Option<Array<'a, Cow<'a, str>>>, subscribed_topic_regex: Option<Cow<'a, str>>, server_assignor: Option<Cow<'a, str>>, topic_partitions: Option<Array<'a, TopicPartitions<'a>>>) -> ConsumerGroupHeartbeatRequest<'a> { ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, instance_id, rack_id, rebalance_timeout_ms, subscribed_topic_names, subscribed_topic_regex, server_assignor, topic_partitions, ..Default::default() } }
fn traits_9<'a>(it: ConsumerGroupHeartbeatRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_10<'a>(it: <ConsumerGroupHeartbeatRequest<'a> as Request<'a>>::Response) -> ConsumerGroupHeartbeatResponse<'a> { it }
fn JoinGroupRequest_11<'a>(group_id: Cow<'a, str>, session_timeout_ms: i32, rebalance_timeout_ms: i32, member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, protocol_type: Cow<'a, str>, protocols: Array<'a, JoinGroupRequestProtocol<'a>>, reason: Option<Cow<'a, str>>) -> JoinGroupRequest<'a> { JoinGroupRequest { group_id, session_timeout_ms, rebalance_timeout_ms, member_id, group_instance_id, protocol_type, protocols, reason, ..Default::default() } }
fn traits_12<'a>(it: JoinGroupRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_13<'a>(it: <JoinGroupRequest<'a> as Request<'a>>::Response) -> JoinGroupResponse<'a> { it }
fn SyncGroupRequest_14<'a>(group_id: Cow<'a, str>, generation_id: i32, member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, protocol_type: Option<Cow<'a, str>>, protocol_name: Option<Cow<'a, str>>, assignments: Array<'a, SyncGroupRequestAssignment<'a>>) -> SyncGroupRequest<'a> { SyncGroupRequest { group_id, generation_id, member_id, group_instance_id, protocol_type, protocol_name, assignments, ..Default::default() } }
fn traits_15<'a>(it: SyncGroupRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_16<'a>(it: <SyncGroupRequest<'a> as Request<'a>>::Response) -> SyncGroupResponse<'a> { it }
fn HeartbeatRequest_17<'a>(group_id: Cow<'a, str>, generation_id: i32, member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>) -> HeartbeatRequest<'a> { HeartbeatRequest { group_id, generation_id, member_id, group_instance_id, ..Default::default() } }
fn traits_18<'a>(it: HeartbeatRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_19<'a>(it: <HeartbeatRequest<'a> as Request<'a>>::Response) -> HeartbeatResponse { it }
fn LeaveGroupRequest_20<'a>(group_id: Cow<'a, str>, member_id: Cow<'a, str>, members: Array<'a, MemberIdentity<'a>>) -> LeaveGroupRequest<'a> { LeaveGroupRequest { group_id, member_id, members, ..Default::default() } }
fn traits_21<'a>(it: LeaveGroupRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_22<'a>(it: <LeaveGroupRequest<'a> as Request<'a>>::Response) -> LeaveGroupResponse<'a> { it }
fn ProduceRequest_23<'a>(transactional_id: Option<Cow<'a, str>>, acks: i16, timeout_ms: i32, topic_data: Array<'a, TopicProduceData<'a>>) -> ProduceRequest<'a> { ProduceRequest { transactional_id, acks, timeout_ms, topic_data, ..Default::default() } }
fn traits_24<'a>(it: ProduceRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_25<'a>(it: <ProduceRequest<'a> as Request<'a>>::Response) -> ProduceResponse<'a> { it }
fn ProduceResponse_26<'a>(responses: Array<'a, TopicProduceResponse<'a>>, throttle_time_ms: i32, node_endpoints: Array<'a, NodeEndpoint<'a>>) -> ProduceResponse<'a> { ProduceResponse { responses, throttle_time_ms, node_endpoints, ..Default::default() } }
fn traits_27<'a>(it: ProduceResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchResponse_28<'a>(throttle_time_ms: i32, error_code: i16, session_id: i32, responses: Array<'a, FetchableTopicResponse<'a>>, node_endpoints: Array<'a, streambus_proto::messages::fetch_response::NodeEndpoint<'a>>) -> FetchResponse<'a> { FetchResponse { throttle_time_ms, error_code, session_id, responses, node_endpoints, ..Default::default() } }
fn traits_29<'a>(it: FetchResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListOffsetsRequest_30<'a>(replica_id: i32, isolation_level: i8, topics: Array<'a, ListOffsetsTopic<'a>>, timeout_ms: i32) -> ListOffsetsRequest<'a> { ListOffsetsRequest { replica_id, isolation_level, topics, timeout_ms, ..Default::default() } }
fn traits_31<'a>(it: ListOffsetsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_32<'a>(it: <ListOffsetsRequest<'a> as Request<'a>>::Response) -> ListOffsetsResponse<'a> { it }
fn ListOffsetsResponse_33<'a>(throttle_time_ms: i32, topics: Array<'a, ListOffsetsTopicResponse<'a>>) -> ListOffsetsResponse<'a> { ListOffsetsResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_34<'a>(it: ListOffsetsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MetadataRequest_35<'a>(topics: Option<Array<'a, MetadataRequestTopic<'a>>>, allow_auto_topic_creation: bool, include_cluster_authorized_operations: bool, include_topic_authorized_operations: bool) -> MetadataRequest<'a> { MetadataRequest { topics, allow_auto_topic_creation, include_cluster_authorized_operations, include_topic_authorized_operations, ..Default::default() } }
fn traits_36<'a>(it: MetadataRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_37<'a>(it: <MetadataRequest<'a> as Request<'a>>::Response) -> MetadataResponse<'a> { it }
fn MetadataResponse_38<'a>(throttle_time_ms: i32, brokers: Array<'a, MetadataResponseBroker<'a>>, cluster_id: Option<Cow<'a, str>>, controller_id: i32, topics: Array<'a, MetadataResponseTopic<'a>>, cluster_authorized_operations: i32, error_code: i16) -> MetadataResponse<'a> { MetadataResponse { throttle_time_ms, brokers, cluster_id, controller_id, topics, cluster_authorized_operations, error_code, ..Default::default() } }
fn traits_39<'a>(it: MetadataResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchRequest_40<'a>(group_id: Cow<'a, str>, topics: Option<Array<'a, OffsetFetchRequestTopic<'a>>>, groups: Array<'a, OffsetFetchRequestGroup<'a>>, require_stable: bool) -> OffsetFetchRequest<'a> { OffsetFetchRequest { group_id, topics, groups, require_stable, ..Default::default() } }
fn traits_41<'a>(it: OffsetFetchRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_42<'a>(it: <OffsetFetchRequest<'a> as Request<'a>>::Response) -> OffsetFetchResponse<'a> { it }
fn OffsetFetchResponse_43<'a>(throttle_time_ms: i32, topics: Array<'a, OffsetFetchResponseTopic<'a>>, error_code: i16, groups: Array<'a, OffsetFetchResponseGroup<'a>>) -> OffsetFetchResponse<'a> { OffsetFetchResponse { throttle_time_ms, topics, error_code, groups, ..Default::default() } }
fn traits_44<'a>(it: OffsetFetchResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FindCoordinatorRequest_45<'a>(key: Cow<'a, str>, key_type: i8, coordinator_keys: Array<'a, Cow<'a, str>>) -> FindCoordinatorRequest<'a> { FindCoordinatorRequest { key, key_type, coordinator_keys, ..Default::default() } }
fn traits_46<'a>(it: FindCoordinatorRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_47<'a>(it: <FindCoordinatorRequest<'a> as Request<'a>>::Response) -> FindCoordinatorResponse<'a> { it }
fn FindCoordinatorResponse_48<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, node_id: i32, host: Cow<'a, str>, port: i32, coordinators: Array<'a, Coordinator<'a>>) -> FindCoordinatorResponse<'a> { FindCoordinatorResponse { throttle_time_ms, error_code, error_message, node_id, host, port, coordinators, ..Default::default() } }
fn traits_49<'a>(it: FindCoordinatorResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn JoinGroupResponse_50<'a>(throttle_time_ms: i32, error_code: i16, generation_id: i32, protocol_type: Option<Cow<'a, str>>, protocol_name: Option<Cow<'a, str>>, leader: Cow<'a, str>, skip_assignment: bool, member_id: Cow<'a, str>, members: Array<'a, JoinGroupResponseMember<'a>>) -> JoinGroupResponse<'a> { JoinGroupResponse { throttle_time_ms, error_code, generation_id, protocol_type, protocol_name, leader, skip_assignment, member_id, members, ..Default::default() } }
fn traits_51<'a>(it: JoinGroupResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn HeartbeatResponse_52(throttle_time_ms: i32, error_code: i16) -> HeartbeatResponse { HeartbeatResponse { throttle_time_ms, error_code, ..Default::default() } }
fn traits_53(it: HeartbeatResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_54<'a>(it: HeartbeatResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn LeaveGroupResponse_55<'a>(throttle_time_ms: i32, error_code: i16, members: Array<'a, MemberResponse<'a>>) -> LeaveGroupResponse<'a> { LeaveGroupResponse { throttle_time_ms, error_code, members, ..Default::default() } }
fn traits_56<'a>(it: LeaveGroupResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn SyncGroupResponse_57<'a>(throttle_time_ms: i32, error_code: i16, protocol_type: Option<Cow<'a, str>>, protocol_name: Option<Cow<'a, str>>, assignment: Cow<'a, [u8]>) -> SyncGroupResponse<'a> { SyncGroupResponse { throttle_time_ms, error_code, protocol_type, protocol_name, assignment, ..Default::default() } }
fn traits_58<'a>(it: SyncGroupResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeGroupsRequest_59<'a>(groups: Array<'a, Cow<'a, str>>, include_authorized_operations: bool) -> DescribeGroupsRequest<'a> { DescribeGroupsRequest { groups, include_authorized_operations, ..Default::default() } }
fn traits_60<'a>(it: DescribeGroupsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_61<'a>(it: <DescribeGroupsRequest<'a> as Request<'a>>::Response) -> DescribeGroupsResponse<'a> { it }
fn DescribeGroupsResponse_62<'a>(throttle_time_ms: i32, groups: Array<'a, DescribedGroup<'a>>) -> DescribeGroupsResponse<'a> { DescribeGroupsResponse { throttle_time_ms, groups, ..Default::default() } }
fn traits_63<'a>(it: DescribeGroupsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListGroupsRequest_64<'a>(states_filter: Array<'a, Cow<'a, str>>, types_filter: Array<'a, Cow<'a, str>>) -> ListGroupsRequest<'a> { ListGroupsRequest { states_filter, types_filter, ..Default::default() } }
fn traits_65<'a>(it: ListGroupsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_66<'a>(it: <ListGroupsRequest<'a> as Request<'a>>::Response) -> ListGroupsResponse<'a> { it }
fn ListGroupsResponse_67<'a>(throttle_time_ms: i32, error_code: i16, groups: Array<'a, ListedGroup<'a>>) -> ListGroupsResponse<'a> { ListGroupsResponse { throttle_time_ms, error_code, groups, ..Default::default() } }
fn traits_68<'a>(it: ListGroupsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn SaslHandshakeRequest_69<'a>(mechanism: Cow<'a, str>) -> SaslHandshakeRequest<'a> { SaslHandshakeRequest { mechanism, ..Default::default() } }
fn traits_70<'a>(it: SaslHandshakeRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_71<'a>(it: <SaslHandshakeRequest<'a> as Request<'a>>::Response) -> SaslHandshakeResponse<'a> { it }
fn SaslHandshakeResponse_72<'a>(error_code: i16, mechanisms: Array<'a, Cow<'a, str>>) -> SaslHandshakeResponse<'a> { SaslHandshakeResponse { error_code, mechanisms, ..Default::default() } }
fn traits_73<'a>(it: SaslHandshakeResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ApiVersionsRequest_74<'a>(client_software_name: Cow<'a, str>, client_software_version: Cow<'a, str>) -> ApiVersionsRequest<'a> { ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() } }
fn traits_75<'a>(it: ApiVersionsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_76<'a>(it: <ApiVersionsRequest<'a> as Request<'a>>::Response) -> ApiVersionsResponse<'a> { it }
fn ApiVersionsResponse_77<'a>(error_code: i16, api_keys: Array<'a, ApiVersion>, throttle_time_ms: i32, supported_features: Array<'a, SupportedFeatureKey<'a>>, finalized_features_epoch: i64, finalized_features: Array<'a, FinalizedFeatureKey<'a>>, zk_migration_ready: bool) -> ApiVersionsResponse<'a> { ApiVersionsResponse { error_code, api_keys, throttle_time_ms, supported_features, finalized_features_epoch, finalized_features, zk_migration_ready, ..Default::default() } }
fn traits_78<'a>(it: ApiVersionsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreateTopicsRequest_79<'a>(topics: Array<'a, CreatableTopic<'a>>, timeout_ms: i32, validate_only: bool) -> CreateTopicsRequest<'a> { CreateTopicsRequest { topics, timeout_ms, validate_only, ..Default::default() } }
fn traits_80<'a>(it: CreateTopicsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_81<'a>(it: <CreateTopicsRequest<'a> as Request<'a>>::Response) -> CreateTopicsResponse<'a> { it }
fn CreateTopicsResponse_82<'a>(throttle_time_ms: i32, topics: Array<'a, CreatableTopicResult<'a>>) -> CreateTopicsResponse<'a> { CreateTopicsResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_83<'a>(it: CreateTopicsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteTopicsRequest_84<'a>(topics: Array<'a, DeleteTopicState<'a>>, topic_names: Array<'a, Cow<'a, str>>, timeout_ms: i32) -> DeleteTopicsRequest<'a> { DeleteTopicsRequest { topics, topic_names, timeout_ms, ..Default::default() } }
fn traits_85<'a>(it: DeleteTopicsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_86<'a>(it: <DeleteTopicsRequest<'a> as Request<'a>>::Response) -> DeleteTopicsResponse<'a> { it }
fn DeleteTopicsResponse_87<'a>(throttle_time_ms: i32, responses: Array<'a, DeletableTopicResult<'a>>) -> DeleteTopicsResponse<'a> { DeleteTopicsResponse { throttle_time_ms, responses, ..Default::default() } }
fn traits_88<'a>(it: DeleteTopicsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteRecordsRequest_89<'a>(topics: Array<'a, DeleteRecordsTopic<'a>>, timeout_ms: i32) -> DeleteRecordsRequest<'a> { DeleteRecordsRequest { topics, timeout_ms, ..Default::default() } }
fn traits_90<'a>(it: DeleteRecordsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_91<'a>(it: <DeleteRecordsRequest<'a> as Request<'a>>::Response) -> DeleteRecordsResponse<'a> { it }
fn DeleteRecordsResponse_92<'a>(throttle_time_ms: i32, topics: Array<'a, DeleteRecordsTopicResult<'a>>) -> DeleteRecordsResponse<'a> { DeleteRecordsResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_93<'a>(it: DeleteRecordsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn InitProducerIdRequest_94<'a>(transactional_id: Option<Cow<'a, str>>, transaction_timeout_ms: i32, producer_id: i64, producer_epoch: i16, enable2_pc: bool, keep_prepared_txn: bool) -> InitProducerIdRequest<'a> { InitProducerIdRequest { transactional_id, transaction_timeout_ms, producer_id, producer_epoch, enable2_pc, keep_prepared_txn, ..Default::default() } }
fn traits_95<'a>(it: InitProducerIdRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_96<'a>(it: <InitProducerIdRequest<'a> as Request<'a>>::Response) -> InitProducerIdResponse { it }
fn InitProducerIdResponse_97(throttle_time_ms: i32, error_code: i16, producer_id: i64, producer_epoch: i16, ongoing_txn_producer_id: i64, ongoing_txn_producer_epoch: i16) -> InitProducerIdResponse { InitProducerIdResponse { throttle_time_ms, error_code, producer_id, producer_epoch, ongoing_txn_producer_id, ongoing_txn_producer_epoch, ..Default::default() } }
fn traits_98(it: InitProducerIdResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_99<'a>(it: InitProducerIdResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn OffsetForLeaderEpochRequest_100<'a>(replica_id: i32, topics: Array<'a, OffsetForLeaderTopic<'a>>) -> OffsetForLeaderEpochRequest<'a> { OffsetForLeaderEpochRequest { replica_id, topics, ..Default::default() } }
fn traits_101<'a>(it: OffsetForLeaderEpochRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_102<'a>(it: <OffsetForLeaderEpochRequest<'a> as Request<'a>>::Response) -> OffsetForLeaderEpochResponse<'a> { it }
fn OffsetForLeaderEpochResponse_103<'a>(throttle_time_ms: i32, topics: Array<'a, OffsetForLeaderTopicResult<'a>>) -> OffsetForLeaderEpochResponse<'a> { OffsetForLeaderEpochResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_104<'a>(it: OffsetForLeaderEpochResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddPartitionsToTxnRequest_105<'a>(transactions: Array<'a, AddPartitionsToTxnTransaction<'a>>, v3_and_below_transactional_id: Cow<'a, str>, v3_and_below_producer_id: i64, v3_and_below_producer_epoch: i16, v3_and_below_topics: Array<'a, AddPartitionsToTxnTopic<'a>>) -> AddPartitionsToTxnRequest<'a> { AddPartitionsToTxnRequest { transactions, v3_and_below_transactional_id, v3_and_below_producer_id, v3_and_below_producer_epoch, v3_and_below_topics, ..Default::default() } }
fn traits_106<'a>(it: AddPartitionsToTxnRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_107<'a>(it: <AddPartitionsToTxnRequest<'a> as Request<'a>>::Response) -> AddPartitionsToTxnResponse<'a> { it }
fn AddPartitionsToTxnResponse_108<'a>(throttle_time_ms: i32, error_code: i16, results_by_transaction: Array<'a, AddPartitionsToTxnResult<'a>>, results_by_topic_v3_and_below: Array<'a, AddPartitionsToTxnTopicResult<'a>>) -> AddPartitionsToTxnResponse<'a> { AddPartitionsToTxnResponse { throttle_time_ms, error_code, results_by_transaction, results_by_topic_v3_and_below, ..Default::default() } }
fn traits_109<'a>(it: AddPartitionsToTxnResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddOffsetsToTxnRequest_110<'a>(transactional_id: Cow<'a, str>, producer_id: i64, producer_epoch: i16, group_id: Cow<'a, str>) -> AddOffsetsToTxnRequest<'a> { AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id, ..Default::default() } }
fn traits_111<'a>(it: AddOffsetsToTxnRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_112<'a>(it: <AddOffsetsToTxnRequest<'a> as Request<'a>>::Response) -> AddOffsetsToTxnResponse { it }
fn AddOffsetsToTxnResponse_113(throttle_time_ms: i32, error_code: i16) -> AddOffsetsToTxnResponse { AddOffsetsToTxnResponse { throttle_time_ms, error_code, ..Default::default() } }
fn traits_114(it: AddOffsetsToTxnResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_115<'a>(it: AddOffsetsToTxnResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn EndTxnRequest_116<'a>(transactional_id: Cow<'a, str>, producer_id: i64, producer_epoch: i16, committed: bool) -> EndTxnRequest<'a> { EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() } }
fn traits_117<'a>(it: EndTxnRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_118<'a>(it: <EndTxnRequest<'a> as Request<'a>>::Response) -> EndTxnResponse { it }
fn EndTxnResponse_119(throttle_time_ms: i32, error_code: i16, producer_id: i64, producer_epoch: i16) -> EndTxnResponse { EndTxnResponse { throttle_time_ms, error_code, producer_id, producer_epoch, ..Default::default() } }
fn traits_120(it: EndTxnResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_121<'a>(it: EndTxnResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn WriteTxnMarkersRequest_122<'a>(markers: Array<'a, WritableTxnMarker<'a>>) -> WriteTxnMarkersRequest<'a> { WriteTxnMarkersRequest { markers, ..Default::default() } }
fn traits_123<'a>(it: WriteTxnMarkersRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_124<'a>(it: <WriteTxnMarkersRequest<'a> as Request<'a>>::Response) -> WriteTxnMarkersResponse<'a> { it }
fn WriteTxnMarkersResponse_125<'a>(markers: Array<'a, WritableTxnMarkerResult<'a>>) -> WriteTxnMarkersResponse<'a> { WriteTxnMarkersResponse { markers, ..Default::default() } }
fn traits_126<'a>(it: WriteTxnMarkersResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TxnOffsetCommitRequest_127<'a>(transactional_id: Cow<'a, str>, group_id: Cow<'a, str>, producer_id: i64, producer_epoch: i16, generation_id: i32, member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, topics: Array<'a, TxnOffsetCommitRequestTopic<'a>>) -> TxnOffsetCommitRequest<'a> { TxnOffsetCommitRequest { transactional_id, group_id, producer_id, producer_epoch, generation_id, member_id, group_instance_id, topics, ..Default::default() } }
fn traits_128<'a>(it: TxnOffsetCommitRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_129<'a>(it: <TxnOffsetCommitRequest<'a> as Request<'a>>::Response) -> TxnOffsetCommitResponse<'a> { it }
fn TxnOffsetCommitResponse_130<'a>(throttle_time_ms: i32, topics: Array<'a, TxnOffsetCommitResponseTopic<'a>>) -> TxnOffsetCommitResponse<'a> { TxnOffsetCommitResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_131<'a>(it: TxnOffsetCommitResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeAclsRequest_132<'a>(resource_type_filter: i8, resource_name_filter: Option<Cow<'a, str>>, pattern_type_filter: i8, principal_filter: Option<Cow<'a, str>>, host_filter: Option<Cow<'a, str>>, operation: i8, permission_type: i8) -> DescribeAclsRequest<'a> { DescribeAclsRequest { resource_type_filter, resource_name_filter, pattern_type_filter, principal_filter, host_filter, operation, permission_type, ..Default::default() } }
fn traits_133<'a>(it: DescribeAclsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_134<'a>(it: <DescribeAclsRequest<'a> as Request<'a>>::Response) -> DescribeAclsResponse<'a> { it }
fn DescribeAclsResponse_135<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, resources: Array<'a, DescribeAclsResource<'a>>) -> DescribeAclsResponse<'a> { DescribeAclsResponse { throttle_time_ms, error_code, error_message, resources, ..Default::default() } }
fn traits_136<'a>(it: DescribeAclsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreateAclsRequest_137<'a>(creations: Array<'a, AclCreation<'a>>) -> CreateAclsRequest<'a> { CreateAclsRequest { creations, ..Default::default() } }
fn traits_138<'a>(it: CreateAclsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_139<'a>(it: <CreateAclsRequest<'a> as Request<'a>>::Response) -> CreateAclsResponse<'a> { it }
fn CreateAclsResponse_140<'a>(throttle_time_ms: i32, results: Array<'a, AclCreationResult<'a>>) -> CreateAclsResponse<'a> { CreateAclsResponse { throttle_time_ms, results, ..Default::default() } }
fn traits_141<'a>(it: CreateAclsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteAclsRequest_142<'a>(filters: Array<'a, DeleteAclsFilter<'a>>) -> DeleteAclsRequest<'a> { DeleteAclsRequest { filters, ..Default::default() } }
fn traits_143<'a>(it: DeleteAclsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_144<'a>(it: <DeleteAclsRequest<'a> as Request<'a>>::Response) -> DeleteAclsResponse<'a> { it }
fn DeleteAclsResponse_145<'a>(throttle_time_ms: i32, filter_results: Array<'a, DeleteAclsFilterResult<'a>>) -> DeleteAclsResponse<'a> { DeleteAclsResponse { throttle_time_ms, filter_results, ..Default::default() } }
fn traits_146<'a>(it: DeleteAclsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeConfigsRequest_147<'a>(resources: Array<'a, DescribeConfigsResource<'a>>, include_synonyms: bool, include_documentation: bool) -> DescribeConfigsRequest<'a> { DescribeConfigsRequest { resources, include_synonyms, include_documentation, ..Default::default() } }
fn traits_148<'a>(it: DescribeConfigsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_149<'a>(it: <DescribeConfigsRequest<'a> as Request<'a>>::Response) -> DescribeConfigsResponse<'a> { it }
fn DescribeConfigsResponse_150<'a>(throttle_time_ms: i32, results: Array<'a, DescribeConfigsResult<'a>>) -> DescribeConfigsResponse<'a> { DescribeConfigsResponse { throttle_time_ms, results, ..Default::default() } }
fn traits_151<'a>(it: DescribeConfigsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterConfigsRequest_152<'a>(resources: Array<'a, AlterConfigsResource<'a>>, validate_only: bool) -> AlterConfigsRequest<'a> { AlterConfigsRequest { resources, validate_only, ..Default::default() } }
fn traits_153<'a>(it: AlterConfigsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_154<'a>(it: <AlterConfigsRequest<'a> as Request<'a>>::Response) -> AlterConfigsResponse<'a> { it }
fn AlterConfigsResponse_155<'a>(throttle_time_ms: i32, responses: Array<'a, AlterConfigsResourceResponse<'a>>) -> AlterConfigsResponse<'a> { AlterConfigsResponse { throttle_time_ms, responses, ..Default::default() } }
fn traits_156<'a>(it: AlterConfigsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterReplicaLogDirsRequest_157<'a>(dirs: Array<'a, AlterReplicaLogDir<'a>>) -> AlterReplicaLogDirsRequest<'a> { AlterReplicaLogDirsRequest { dirs, ..Default::default() } }
fn traits_158<'a>(it: AlterReplicaLogDirsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_159<'a>(it: <AlterReplicaLogDirsRequest<'a> as Request<'a>>::Response) -> AlterReplicaLogDirsResponse<'a> { it }
fn AlterReplicaLogDirsResponse_160<'a>(throttle_time_ms: i32, results: Array<'a, AlterReplicaLogDirTopicResult<'a>>) -> AlterReplicaLogDirsResponse<'a> { AlterReplicaLogDirsResponse { throttle_time_ms, results, ..Default::default() } }
fn traits_161<'a>(it: AlterReplicaLogDirsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeLogDirsRequest_162<'a>(topics: Option<Array<'a, DescribableLogDirTopic<'a>>>) -> DescribeLogDirsRequest<'a> { DescribeLogDirsRequest { topics, ..Default::default() } }
fn traits_163<'a>(it: DescribeLogDirsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_164<'a>(it: <DescribeLogDirsRequest<'a> as Request<'a>>::Response) -> DescribeLogDirsResponse<'a> { it }
fn DescribeLogDirsResponse_165<'a>(throttle_time_ms: i32, error_code: i16, results: Array<'a, DescribeLogDirsResult<'a>>) -> DescribeLogDirsResponse<'a> { DescribeLogDirsResponse { throttle_time_ms, error_code, results, ..Default::default() } }
fn traits_166<'a>(it: DescribeLogDirsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn SaslAuthenticateRequest_167<'a>(auth_bytes: Cow<'a, [u8]>) -> SaslAuthenticateRequest<'a> { SaslAuthenticateRequest { auth_bytes, ..Default::default() } }
fn traits_168<'a>(it: SaslAuthenticateRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_169<'a>(it: <SaslAuthenticateRequest<'a> as Request<'a>>::Response) -> SaslAuthenticateResponse<'a> { it }
fn SaslAuthenticateResponse_170<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, auth_bytes: Cow<'a, [u8]>, session_lifetime_ms: i64) -> SaslAuthenticateResponse<'a> { SaslAuthenticateResponse { error_code, error_message, auth_bytes, session_lifetime_ms, ..Default::default() } }
fn traits_171<'a>(it: SaslAuthenticateResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatePartitionsRequest_172<'a>(topics: Array<'a, CreatePartitionsTopic<'a>>, timeout_ms: i32, validate_only: bool) -> CreatePartitionsRequest<'a> { CreatePartitionsRequest { topics, timeout_ms, validate_only, ..Default::default() } }
fn traits_173<'a>(it: CreatePartitionsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_174<'a>(it: <CreatePartitionsRequest<'a> as Request<'a>>::Response) -> CreatePartitionsResponse<'a> { it }
fn CreatePartitionsResponse_175<'a>(throttle_time_ms: i32, results: Array<'a, CreatePartitionsTopicResult<'a>>) -> CreatePartitionsResponse<'a> { CreatePartitionsResponse { throttle_time_ms, results, ..Default::default() } }
fn traits_176<'a>(it: CreatePartitionsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreateDelegationTokenRequest_177<'a>(owner_principal_type: Option<Cow<'a, str>>, owner_principal_name: Option<Cow<'a, str>>, renewers: Array<'a, CreatableRenewers<'a>>, max_lifetime_ms: i64) -> CreateDelegationTokenRequest<'a> { CreateDelegationTokenRequest { owner_principal_type, owner_principal_name, renewers, max_lifetime_ms, ..Default::default() } }
fn traits_178<'a>(it: CreateDelegationTokenRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_179<'a>(it: <CreateDelegationTokenRequest<'a> as Request<'a>>::Response) -> CreateDelegationTokenResponse<'a> { it }
fn CreateDelegationTokenResponse_180<'a>(error_code: i16, principal_type: Cow<'a, str>, principal_name: Cow<'a, str>, token_requester_principal_type: Cow<'a, str>, token_requester_principal_name: Cow<'a, str>, issue_timestamp_ms: i64, expiry_timestamp_ms: i64, max_timestamp_ms: i64, token_id: Cow<'a, str>, hmac: Cow<'a, [u8]>, throttle_time_ms: i32) -> CreateDelegationTokenResponse<'a> { CreateDelegationTokenResponse { error_code, principal_type, principal_name, token_requester_principal_type, token_requester_principal_name, issue_timestamp_ms, expiry_timestamp_ms, max_timestamp_ms, token_id, hmac, throttle_time_ms, ..Default::default() } }
fn traits_181<'a>(it: CreateDelegationTokenResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn RenewDelegationTokenRequest_182<'a>(hmac: Cow<'a, [u8]>, renew_period_ms: i64) -> RenewDelegationTokenRequest<'a> { RenewDelegationTokenRequest { hmac, renew_period_ms, ..Default::default() } }
fn traits_183<'a>(it: RenewDelegationTokenRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_184<'a>(it: <RenewDelegationTokenRequest<'a> as Request<'a>>::Response) -> RenewDelegationTokenResponse { it }
fn RenewDelegationTokenResponse_185(error_code: i16, expiry_timestamp_ms: i64, throttle_time_ms: i32) -> RenewDelegationTokenResponse { RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms, ..Default::default() } }
fn traits_186(it: RenewDelegationTokenResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_187<'a>(it: RenewDelegationTokenResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn ExpireDelegationTokenRequest_188<'a>(hmac: Cow<'a, [u8]>, expiry_time_period_ms: i64) -> ExpireDelegationTokenRequest<'a> { ExpireDelegationTokenRequest { hmac, expiry_time_period_ms, ..Default::default() } }
fn traits_189<'a>(it: ExpireDelegationTokenRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_190<'a>(it: <ExpireDelegationTokenRequest<'a> as Request<'a>>::Response) -> ExpireDelegationTokenResponse { it }
fn ExpireDelegationTokenResponse_191(error_code: i16, expiry_timestamp_ms: i64, throttle_time_ms: i32) -> ExpireDelegationTokenResponse { ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms, ..Default::default() } }
fn traits_192(it: ExpireDelegationTokenResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_193<'a>(it: ExpireDelegationTokenResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn DescribeDelegationTokenRequest_194<'a>(owners: Option<Array<'a, DescribeDelegationTokenOwner<'a>>>) -> DescribeDelegationTokenRequest<'a> { DescribeDelegationTokenRequest { owners, ..Default::default() } }
fn traits_195<'a>(it: DescribeDelegationTokenRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_196<'a>(it: <DescribeDelegationTokenRequest<'a> as Request<'a>>::Response) -> DescribeDelegationTokenResponse<'a> { it }
fn DescribeDelegationTokenResponse_197<'a>(error_code: i16, tokens: Array<'a, DescribedDelegationToken<'a>>, throttle_time_ms: i32) -> DescribeDelegationTokenResponse<'a> { DescribeDelegationTokenResponse { error_code, tokens, throttle_time_ms, ..Default::default() } }
fn traits_198<'a>(it: DescribeDelegationTokenResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteGroupsRequest_199<'a>(groups_names: Array<'a, Cow<'a, str>>) -> DeleteGroupsRequest<'a> { DeleteGroupsRequest { groups_names, ..Default::default() } }
fn traits_200<'a>(it: DeleteGroupsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_201<'a>(it: <DeleteGroupsRequest<'a> as Request<'a>>::Response) -> DeleteGroupsResponse<'a> { it }
fn DeleteGroupsResponse_202<'a>(throttle_time_ms: i32, results: Array<'a, DeletableGroupResult<'a>>) -> DeleteGroupsResponse<'a> { DeleteGroupsResponse { throttle_time_ms, results, ..Default::default() } }
fn traits_203<'a>(it: DeleteGroupsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ElectLeadersRequest_204<'a>(election_type: i8, topic_partitions: Option<Array<'a, streambus_proto::messages::elect_leaders_request::TopicPartitions<'a>>>, timeout_ms: i32) -> ElectLeadersRequest<'a> { ElectLeadersRequest { election_type, topic_partitions, timeout_ms, ..Default::default() } }
fn traits_205<'a>(it: ElectLeadersRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_206<'a>(it: <ElectLeadersRequest<'a> as Request<'a>>::Response) -> ElectLeadersResponse<'a> { it }
fn ElectLeadersResponse_207<'a>(throttle_time_ms: i32, error_code: i16, replica_election_results: Array<'a, ReplicaElectionResult<'a>>) -> ElectLeadersResponse<'a> { ElectLeadersResponse { throttle_time_ms, error_code, replica_election_results, ..Default::default() } }
fn traits_208<'a>(it: ElectLeadersResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn IncrementalAlterConfigsRequest_209<'a>(resources: Array<'a, streambus_proto::messages::incremental_alter_configs_request::AlterConfigsResource<'a>>, validate_only: bool) -> IncrementalAlterConfigsRequest<'a> { IncrementalAlterConfigsRequest { resources, validate_only, ..Default::default() } }
fn traits_210<'a>(it: IncrementalAlterConfigsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_211<'a>(it: <IncrementalAlterConfigsRequest<'a> as Request<'a>>::Response) -> IncrementalAlterConfigsResponse<'a> { it }
fn IncrementalAlterConfigsResponse_212<'a>(throttle_time_ms: i32, responses: Array<'a, streambus_proto::messages::incremental_alter_configs_response::AlterConfigsResourceResponse<'a>>) -> IncrementalAlterConfigsResponse<'a> { IncrementalAlterConfigsResponse { throttle_time_ms, responses, ..Default::default() } }
fn traits_213<'a>(it: IncrementalAlterConfigsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterPartitionReassignmentsRequest_214<'a>(timeout_ms: i32, allow_replication_factor_change: bool, topics: Array<'a, ReassignableTopic<'a>>) -> AlterPartitionReassignmentsRequest<'a> { AlterPartitionReassignmentsRequest { timeout_ms, allow_replication_factor_change, topics, ..Default::default() } }
fn traits_215<'a>(it: AlterPartitionReassignmentsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_216<'a>(it: <AlterPartitionReassignmentsRequest<'a> as Request<'a>>::Response) -> AlterPartitionReassignmentsResponse<'a> { it }
fn AlterPartitionReassignmentsResponse_217<'a>(throttle_time_ms: i32, allow_replication_factor_change: bool, error_code: i16, error_message: Option<Cow<'a, str>>, responses: Array<'a, ReassignableTopicResponse<'a>>) -> AlterPartitionReassignmentsResponse<'a> { AlterPartitionReassignmentsResponse { throttle_time_ms, allow_replication_factor_change, error_code, error_message, responses, ..Default::default() } }
fn traits_218<'a>(it: AlterPartitionReassignmentsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListPartitionReassignmentsRequest_219<'a>(timeout_ms: i32, topics: Option<Array<'a, ListPartitionReassignmentsTopics<'a>>>) -> ListPartitionReassignmentsRequest<'a> { ListPartitionReassignmentsRequest { timeout_ms, topics, ..Default::default() } }
fn traits_220<'a>(it: ListPartitionReassignmentsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_221<'a>(it: <ListPartitionReassignmentsRequest<'a> as Request<'a>>::Response) -> ListPartitionReassignmentsResponse<'a> { it }
fn ListPartitionReassignmentsResponse_222<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, topics: Array<'a, OngoingTopicReassignment<'a>>) -> ListPartitionReassignmentsResponse<'a> { ListPartitionReassignmentsResponse { throttle_time_ms, error_code, error_message, topics, ..Default::default() } }
fn traits_223<'a>(it: ListPartitionReassignmentsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetDeleteRequest_224<'a>(group_id: Cow<'a, str>, topics: Array<'a, OffsetDeleteRequestTopic<'a>>) -> OffsetDeleteRequest<'a> { OffsetDeleteRequest { group_id, topics, ..Default::default() } }
fn traits_225<'a>(it: OffsetDeleteRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_226<'a>(it: <OffsetDeleteRequest<'a> as Request<'a>>::Response) -> OffsetDeleteResponse<'a> { it }
fn OffsetDeleteResponse_227<'a>(error_code: i16, throttle_time_ms: i32, topics: Array<'a, OffsetDeleteResponseTopic<'a>>) -> OffsetDeleteResponse<'a> { OffsetDeleteResponse { error_code, throttle_time_ms, topics, ..Default::default() } }
fn traits_228<'a>(it: OffsetDeleteResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeClientQuotasRequest_229<'a>(components: Array<'a, ComponentData<'a>>, strict: bool) -> DescribeClientQuotasRequest<'a> { DescribeClientQuotasRequest { components, strict, ..Default::default() } }
fn traits_230<'a>(it: DescribeClientQuotasRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_231<'a>(it: <DescribeClientQuotasRequest<'a> as Request<'a>>::Response) -> DescribeClientQuotasResponse<'a> { it }
fn DescribeClientQuotasResponse_232<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, entries: Option<Array<'a, EntryData<'a>>>) -> DescribeClientQuotasResponse<'a> { DescribeClientQuotasResponse { throttle_time_ms, error_code, error_message, entries, ..Default::default() } }
fn traits_233<'a>(it: DescribeClientQuotasResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterClientQuotasRequest_234<'a>(entries: Array<'a, streambus_proto::messages::alter_client_quotas_request::EntryData<'a>>, validate_only: bool) -> AlterClientQuotasRequest<'a> { AlterClientQuotasRequest { entries, validate_only, ..Default::default() } }
fn traits_235<'a>(it: AlterClientQuotasRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_236<'a>(it: <AlterClientQuotasRequest<'a> as Request<'a>>::Response) -> AlterClientQuotasResponse<'a> { it }
fn AlterClientQuotasResponse_237<'a>(throttle_time_ms: i32, entries: Array<'a, streambus_proto::messages::alter_client_quotas_response::EntryData<'a>>) -> AlterClientQuotasResponse<'a> { AlterClientQuotasResponse { throttle_time_ms, entries, ..Default::default() } }
fn traits_238<'a>(it: AlterClientQuotasResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeUserScramCredentialsRequest_239<'a>(users: Option<Array<'a, UserName<'a>>>) -> DescribeUserScramCredentialsRequest<'a> { DescribeUserScramCredentialsRequest { users, ..Default::default() } }
fn traits_240<'a>(it: DescribeUserScramCredentialsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_241<'a>(it: <DescribeUserScramCredentialsRequest<'a> as Request<'a>>::Response) -> DescribeUserScramCredentialsResponse<'a> { it }
fn DescribeUserScramCredentialsResponse_242<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, results: Array<'a, DescribeUserScramCredentialsResult<'a>>) -> DescribeUserScramCredentialsResponse<'a> { DescribeUserScramCredentialsResponse { throttle_time_ms, error_code, error_message, results, ..Default::default() } }
fn traits_243<'a>(it: DescribeUserScramCredentialsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterUserScramCredentialsRequest_244<'a>(deletions: Array<'a, ScramCredentialDeletion<'a>>, upsertions: Array<'a, ScramCredentialUpsertion<'a>>) -> AlterUserScramCredentialsRequest<'a> { AlterUserScramCredentialsRequest { deletions, upsertions, ..Default::default() } }
fn traits_245<'a>(it: AlterUserScramCredentialsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_246<'a>(it: <AlterUserScramCredentialsRequest<'a> as Request<'a>>::Response) -> AlterUserScramCredentialsResponse<'a> { it }
fn AlterUserScramCredentialsResponse_247<'a>(throttle_time_ms: i32, results: Array<'a, AlterUserScramCredentialsResult<'a>>) -> AlterUserScramCredentialsResponse<'a> { AlterUserScramCredentialsResponse { throttle_time_ms, results, ..Default::default() } }
fn traits_248<'a>(it: AlterUserScramCredentialsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeQuorumRequest_249<'a>(topics: Array<'a, TopicData<'a>>) -> DescribeQuorumRequest<'a> { DescribeQuorumRequest { topics, ..Default::default() } }
fn traits_250<'a>(it: DescribeQuorumRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_251<'a>(it: <DescribeQuorumRequest<'a> as Request<'a>>::Response) -> DescribeQuorumResponse<'a> { it }
fn DescribeQuorumResponse_252<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, topics: Array<'a, streambus_proto::messages::describe_quorum_response::TopicData<'a>>, nodes: Array<'a, Node<'a>>) -> DescribeQuorumResponse<'a> { DescribeQuorumResponse { error_code, error_message, topics, nodes, ..Default::default() } }
fn traits_253<'a>(it: DescribeQuorumResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn UpdateFeaturesRequest_254<'a>(timeout_ms: i32, feature_updates: Array<'a, FeatureUpdateKey<'a>>, validate_only: bool) -> UpdateFeaturesRequest<'a> { UpdateFeaturesRequest { timeout_ms, feature_updates, validate_only, ..Default::default() } }
fn traits_255<'a>(it: UpdateFeaturesRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_256<'a>(it: <UpdateFeaturesRequest<'a> as Request<'a>>::Response) -> UpdateFeaturesResponse<'a> { it }
fn UpdateFeaturesResponse_257<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, results: Array<'a, UpdatableFeatureResult<'a>>) -> UpdateFeaturesResponse<'a> { UpdateFeaturesResponse { throttle_time_ms, error_code, error_message, results, ..Default::default() } }
fn traits_258<'a>(it: UpdateFeaturesResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeClusterRequest_259(include_cluster_authorized_operations: bool, endpoint_type: i8, include_fenced_brokers: bool) -> DescribeClusterRequest { DescribeClusterRequest { include_cluster_authorized_operations, endpoint_type, include_fenced_brokers, ..Default::default() } }
fn traits_260(it: DescribeClusterRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_261<'a>(it: DescribeClusterRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_262<'a>(it: <DescribeClusterRequest as Request<'a>>::Response) -> DescribeClusterResponse<'a> { it }
fn DescribeClusterResponse_263<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, endpoint_type: i8, cluster_id: Cow<'a, str>, controller_id: i32, brokers: Array<'a, DescribeClusterBroker<'a>>, cluster_authorized_operations: i32) -> DescribeClusterResponse<'a> { DescribeClusterResponse { throttle_time_ms, error_code, error_message, endpoint_type, cluster_id, controller_id, brokers, cluster_authorized_operations, ..Default::default() } }
fn traits_264<'a>(it: DescribeClusterResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeProducersRequest_265<'a>(topics: Array<'a, TopicRequest<'a>>) -> DescribeProducersRequest<'a> { DescribeProducersRequest { topics, ..Default::default() } }
fn traits_266<'a>(it: DescribeProducersRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_267<'a>(it: <DescribeProducersRequest<'a> as Request<'a>>::Response) -> DescribeProducersResponse<'a> { it }
fn DescribeProducersResponse_268<'a>(throttle_time_ms: i32, topics: Array<'a, TopicResponse<'a>>) -> DescribeProducersResponse<'a> { DescribeProducersResponse { throttle_time_ms, topics, ..Default::default() } }
fn traits_269<'a>(it: DescribeProducersResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn UnregisterBrokerRequest_270(broker_id: i32) -> UnregisterBrokerRequest { UnregisterBrokerRequest { broker_id, ..Default::default() } }
fn traits_271(it: UnregisterBrokerRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_272<'a>(it: UnregisterBrokerRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_273<'a>(it: <UnregisterBrokerRequest as Request<'a>>::Response) -> UnregisterBrokerResponse<'a> { it }
fn UnregisterBrokerResponse_274<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> UnregisterBrokerResponse<'a> { UnregisterBrokerResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_275<'a>(it: UnregisterBrokerResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeTransactionsRequest_276<'a>(transactional_ids: Array<'a, Cow<'a, str>>) -> DescribeTransactionsRequest<'a> { DescribeTransactionsRequest { transactional_ids, ..Default::default() } }
fn traits_277<'a>(it: DescribeTransactionsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_278<'a>(it: <DescribeTransactionsRequest<'a> as Request<'a>>::Response) -> DescribeTransactionsResponse<'a> { it }
fn DescribeTransactionsResponse_279<'a>(throttle_time_ms: i32, transaction_states: Array<'a, TransactionState<'a>>) -> DescribeTransactionsResponse<'a> { DescribeTransactionsResponse { throttle_time_ms, transaction_states, ..Default::default() } }
fn traits_280<'a>(it: DescribeTransactionsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListTransactionsRequest_281<'a>(state_filters: Array<'a, Cow<'a, str>>, producer_id_filters: Array<'a, i64>, duration_filter: i64, transactional_id_pattern: Option<Cow<'a, str>>) -> ListTransactionsRequest<'a> { ListTransactionsRequest { state_filters, producer_id_filters, duration_filter, transactional_id_pattern, ..Default::default() } }
fn traits_282<'a>(it: ListTransactionsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_283<'a>(it: <ListTransactionsRequest<'a> as Request<'a>>::Response) -> ListTransactionsResponse<'a> { it }
fn ListTransactionsResponse_284<'a>(throttle_time_ms: i32, error_code: i16, unknown_state_filters: Array<'a, Cow<'a, str>>, transaction_states: Array<'a, streambus_proto::messages::list_transactions_response::TransactionState<'a>>) -> ListTransactionsResponse<'a> { ListTransactionsResponse { throttle_time_ms, error_code, unknown_state_filters, transaction_states, ..Default::default() } }
fn traits_285<'a>(it: ListTransactionsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConsumerGroupHeartbeatResponse_286<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, member_id: Option<Cow<'a, str>>, member_epoch: i32, heartbeat_interval_ms: i32, assignment: Option<Assignment<'a>>) -> ConsumerGroupHeartbeatResponse<'a> { ConsumerGroupHeartbeatResponse { throttle_time_ms, error_code, error_message, member_id, member_epoch, heartbeat_interval_ms, assignment, ..Default::default() } }
fn traits_287<'a>(it: ConsumerGroupHeartbeatResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConsumerGroupDescribeRequest_288<'a>(group_ids: Array<'a, Cow<'a, str>>, include_authorized_operations: bool) -> ConsumerGroupDescribeRequest<'a> { ConsumerGroupDescribeRequest { group_ids, include_authorized_operations, ..Default::default() } }
fn traits_289<'a>(it: ConsumerGroupDescribeRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_290<'a>(it: <ConsumerGroupDescribeRequest<'a> as Request<'a>>::Response) -> ConsumerGroupDescribeResponse<'a> { it }
fn ConsumerGroupDescribeResponse_291<'a>(throttle_time_ms: i32, groups: Array<'a, streambus_proto::messages::consumer_group_describe_response::DescribedGroup<'a>>) -> ConsumerGroupDescribeResponse<'a> { ConsumerGroupDescribeResponse { throttle_time_ms, groups, ..Default::default() } }
fn traits_292<'a>(it: ConsumerGroupDescribeResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn GetTelemetrySubscriptionsRequest_293(client_instance_id: TopicId) -> GetTelemetrySubscriptionsRequest { GetTelemetrySubscriptionsRequest { client_instance_id, ..Default::default() } }
fn traits_294(it: GetTelemetrySubscriptionsRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_295<'a>(it: GetTelemetrySubscriptionsRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_296<'a>(it: <GetTelemetrySubscriptionsRequest as Request<'a>>::Response) -> GetTelemetrySubscriptionsResponse<'a> { it }
fn GetTelemetrySubscriptionsResponse_297<'a>(throttle_time_ms: i32, error_code: i16, client_instance_id: TopicId, subscription_id: i32, accepted_compression_types: Array<'a, i8>, push_interval_ms: i32, telemetry_max_bytes: i32, delta_temporality: bool, requested_metrics: Array<'a, Cow<'a, str>>) -> GetTelemetrySubscriptionsResponse<'a> { GetTelemetrySubscriptionsResponse { throttle_time_ms, error_code, client_instance_id, subscription_id, accepted_compression_types, push_interval_ms, telemetry_max_bytes, delta_temporality, requested_metrics, ..Default::default() } }
fn traits_298<'a>(it: GetTelemetrySubscriptionsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PushTelemetryRequest_299<'a>(client_instance_id: TopicId, subscription_id: i32, terminating: bool, compression_type: i8, metrics: Cow<'a, [u8]>) -> PushTelemetryRequest<'a> { PushTelemetryRequest { client_instance_id, subscription_id, terminating, compression_type, metrics, ..Default::default() } }
fn traits_300<'a>(it: PushTelemetryRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_301<'a>(it: <PushTelemetryRequest<'a> as Request<'a>>::Response) -> PushTelemetryResponse { it }
fn PushTelemetryResponse_302(throttle_time_ms: i32, error_code: i16) -> PushTelemetryResponse { PushTelemetryResponse { throttle_time_ms, error_code, ..Default::default() } }
fn traits_303(it: PushTelemetryResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_304<'a>(it: PushTelemetryResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn ListConfigResourcesRequest_305<'a>(resource_types: Array<'a, i8>) -> ListConfigResourcesRequest<'a> { ListConfigResourcesRequest { resource_types, ..Default::default() } }
fn traits_306<'a>(it: ListConfigResourcesRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_307<'a>(it: <ListConfigResourcesRequest<'a> as Request<'a>>::Response) -> ListConfigResourcesResponse<'a> { it }
fn ListConfigResourcesResponse_308<'a>(throttle_time_ms: i32, error_code: i16, config_resources: Array<'a, ConfigResource<'a>>) -> ListConfigResourcesResponse<'a> { ListConfigResourcesResponse { throttle_time_ms, error_code, config_resources, ..Default::default() } }
fn traits_309<'a>(it: ListConfigResourcesResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeTopicPartitionsRequest_310<'a>(topics: Array<'a, streambus_proto::messages::describe_topic_partitions_request::TopicRequest<'a>>, response_partition_limit: i32, cursor: Option<Cursor<'a>>) -> DescribeTopicPartitionsRequest<'a> { DescribeTopicPartitionsRequest { topics, response_partition_limit, cursor, ..Default::default() } }
fn traits_311<'a>(it: DescribeTopicPartitionsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_312<'a>(it: <DescribeTopicPartitionsRequest<'a> as Request<'a>>::Response) -> DescribeTopicPartitionsResponse<'a> { it }
fn DescribeTopicPartitionsResponse_313<'a>(throttle_time_ms: i32, topics: Array<'a, DescribeTopicPartitionsResponseTopic<'a>>, next_cursor: Option<streambus_proto::messages::describe_topic_partitions_response::Cursor<'a>>) -> DescribeTopicPartitionsResponse<'a> { DescribeTopicPartitionsResponse { throttle_time_ms, topics, next_cursor, ..Default::default() } }
fn traits_314<'a>(it: DescribeTopicPartitionsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareGroupHeartbeatRequest_315<'a>(group_id: Cow<'a, str>, member_id: Cow<'a, str>, member_epoch: i32, rack_id: Option<Cow<'a, str>>, subscribed_topic_names: Option<Array<'a, Cow<'a, str>>>) -> ShareGroupHeartbeatRequest<'a> { ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, rack_id, subscribed_topic_names, ..Default::default() } }
fn traits_316<'a>(it: ShareGroupHeartbeatRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_317<'a>(it: <ShareGroupHeartbeatRequest<'a> as Request<'a>>::Response) -> ShareGroupHeartbeatResponse<'a> { it }
fn ShareGroupHeartbeatResponse_318<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, member_id: Option<Cow<'a, str>>, member_epoch: i32, heartbeat_interval_ms: i32, assignment: Option<streambus_proto::messages::share_group_heartbeat_response::Assignment<'a>>) -> ShareGroupHeartbeatResponse<'a> { ShareGroupHeartbeatResponse { throttle_time_ms, error_code, error_message, member_id, member_epoch, heartbeat_interval_ms, assignment, ..Default::default() } }
fn traits_319<'a>(it: ShareGroupHeartbeatResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareGroupDescribeRequest_320<'a>(group_ids: Array<'a, Cow<'a, str>>, include_authorized_operations: bool) -> ShareGroupDescribeRequest<'a> { ShareGroupDescribeRequest { group_ids, include_authorized_operations, ..Default::default() } }
fn traits_321<'a>(it: ShareGroupDescribeRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_322<'a>(it: <ShareGroupDescribeRequest<'a> as Request<'a>>::Response) -> ShareGroupDescribeResponse<'a> { it }
fn ShareGroupDescribeResponse_323<'a>(throttle_time_ms: i32, groups: Array<'a, streambus_proto::messages::share_group_describe_response::DescribedGroup<'a>>) -> ShareGroupDescribeResponse<'a> { ShareGroupDescribeResponse { throttle_time_ms, groups, ..Default::default() } }
fn traits_324<'a>(it: ShareGroupDescribeResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareFetchRequest_325<'a>(group_id: Option<Cow<'a, str>>, member_id: Option<Cow<'a, str>>, share_session_epoch: i32, max_wait_ms: i32, min_bytes: i32, max_bytes: i32, max_records: i32, batch_size: i32, share_acquire_mode: i8, is_renew_ack: bool, topics: Array<'a, streambus_proto::messages::share_fetch_request::FetchTopic<'a>>, forgotten_topics_data: Array<'a, streambus_proto::messages::share_fetch_request::ForgottenTopic<'a>>) -> ShareFetchRequest<'a> { ShareFetchRequest { group_id, member_id, share_session_epoch, max_wait_ms, min_bytes, max_bytes, max_records, batch_size, share_acquire_mode, is_renew_ack, topics, forgotten_topics_data, ..Default::default() } }
fn traits_326<'a>(it: ShareFetchRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_327<'a>(it: <ShareFetchRequest<'a> as Request<'a>>::Response) -> ShareFetchResponse<'a> { it }
fn ShareFetchResponse_328<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, acquisition_lock_timeout_ms: i32, responses: Array<'a, ShareFetchableTopicResponse<'a>>, node_endpoints: Array<'a, streambus_proto::messages::share_fetch_response::NodeEndpoint<'a>>) -> ShareFetchResponse<'a> { ShareFetchResponse { throttle_time_ms, error_code, error_message, acquisition_lock_timeout_ms, responses, node_endpoints, ..Default::default() } }
fn traits_329<'a>(it: ShareFetchResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareAcknowledgeRequest_330<'a>(group_id: Option<Cow<'a, str>>, member_id: Option<Cow<'a, str>>, share_session_epoch: i32, is_renew_ack: bool, topics: Array<'a, AcknowledgeTopic<'a>>) -> ShareAcknowledgeRequest<'a> { ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics, ..Default::default() } }
fn traits_331<'a>(it: ShareAcknowledgeRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_332<'a>(it: <ShareAcknowledgeRequest<'a> as Request<'a>>::Response) -> ShareAcknowledgeResponse<'a> { it }
fn ShareAcknowledgeResponse_333<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, acquisition_lock_timeout_ms: i32, responses: Array<'a, ShareAcknowledgeTopicResponse<'a>>, node_endpoints: Array<'a, streambus_proto::messages::share_acknowledge_response::NodeEndpoint<'a>>) -> ShareAcknowledgeResponse<'a> { ShareAcknowledgeResponse { throttle_time_ms, error_code, error_message, acquisition_lock_timeout_ms, responses, node_endpoints, ..Default::default() } }
fn traits_334<'a>(it: ShareAcknowledgeResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddRaftVoterRequest_335<'a>(cluster_id: Option<Cow<'a, str>>, timeout_ms: i32, voter_id: i32, voter_directory_id: TopicId, listeners: Array<'a, Listener<'a>>, ack_when_committed: bool) -> AddRaftVoterRequest<'a> { AddRaftVoterRequest { cluster_id, timeout_ms, voter_id, voter_directory_id, listeners, ack_when_committed, ..Default::default() } }
fn traits_336<'a>(it: AddRaftVoterRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_337<'a>(it: <AddRaftVoterRequest<'a> as Request<'a>>::Response) -> AddRaftVoterResponse<'a> { it }
fn AddRaftVoterResponse_338<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> AddRaftVoterResponse<'a> { AddRaftVoterResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_339<'a>(it: AddRaftVoterResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn RemoveRaftVoterRequest_340<'a>(cluster_id: Option<Cow<'a, str>>, voter_id: i32, voter_directory_id: TopicId) -> RemoveRaftVoterRequest<'a> { RemoveRaftVoterRequest { cluster_id, voter_id, voter_directory_id, ..Default::default() } }
fn traits_341<'a>(it: RemoveRaftVoterRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_342<'a>(it: <RemoveRaftVoterRequest<'a> as Request<'a>>::Response) -> RemoveRaftVoterResponse<'a> { it }
fn RemoveRaftVoterResponse_343<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> RemoveRaftVoterResponse<'a> { RemoveRaftVoterResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_344<'a>(it: RemoveRaftVoterResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeShareGroupOffsetsRequest_345<'a>(groups: Array<'a, DescribeShareGroupOffsetsRequestGroup<'a>>) -> DescribeShareGroupOffsetsRequest<'a> { DescribeShareGroupOffsetsRequest { groups, ..Default::default() } }
fn traits_346<'a>(it: DescribeShareGroupOffsetsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_347<'a>(it: <DescribeShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> DescribeShareGroupOffsetsResponse<'a> { it }
fn DescribeShareGroupOffsetsResponse_348<'a>(throttle_time_ms: i32, groups: Array<'a, DescribeShareGroupOffsetsResponseGroup<'a>>) -> DescribeShareGroupOffsetsResponse<'a> { DescribeShareGroupOffsetsResponse { throttle_time_ms, groups, ..Default::default() } }
fn traits_349<'a>(it: DescribeShareGroupOffsetsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterShareGroupOffsetsRequest_350<'a>(group_id: Cow<'a, str>, topics: Array<'a, AlterShareGroupOffsetsRequestTopic<'a>>) -> AlterShareGroupOffsetsRequest<'a> { AlterShareGroupOffsetsRequest { group_id, topics, ..Default::default() } }
fn traits_351<'a>(it: AlterShareGroupOffsetsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_352<'a>(it: <AlterShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> AlterShareGroupOffsetsResponse<'a> { it }
fn AlterShareGroupOffsetsResponse_353<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, responses: Array<'a, AlterShareGroupOffsetsResponseTopic<'a>>) -> AlterShareGroupOffsetsResponse<'a> { AlterShareGroupOffsetsResponse { throttle_time_ms, error_code, error_message, responses, ..Default::default() } }
fn traits_354<'a>(it: AlterShareGroupOffsetsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteShareGroupOffsetsRequest_355<'a>(group_id: Cow<'a, str>, topics: Array<'a, DeleteShareGroupOffsetsRequestTopic<'a>>) -> DeleteShareGroupOffsetsRequest<'a> { DeleteShareGroupOffsetsRequest { group_id, topics, ..Default::default() } }
fn traits_356<'a>(it: DeleteShareGroupOffsetsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_357<'a>(it: <DeleteShareGroupOffsetsRequest<'a> as Request<'a>>::Response) -> DeleteShareGroupOffsetsResponse<'a> { it }
fn DeleteShareGroupOffsetsResponse_358<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, responses: Array<'a, DeleteShareGroupOffsetsResponseTopic<'a>>) -> DeleteShareGroupOffsetsResponse<'a> { DeleteShareGroupOffsetsResponse { throttle_time_ms, error_code, error_message, responses, ..Default::default() } }
fn traits_359<'a>(it: DeleteShareGroupOffsetsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ExportShareProgressRequest_360<'a>(group_id: Cow<'a, str>) -> ExportShareProgressRequest<'a> { ExportShareProgressRequest { group_id, ..Default::default() } }
fn traits_361<'a>(it: ExportShareProgressRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_362<'a>(it: <ExportShareProgressRequest<'a> as Request<'a>>::Response) -> ExportShareProgressResponse<'a> { it }
fn ExportShareProgressResponse_363<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, topics: Array<'a, ExportedTopic<'a>>) -> ExportShareProgressResponse<'a> { ExportShareProgressResponse { throttle_time_ms, error_code, error_message, topics, ..Default::default() } }
fn traits_364<'a>(it: ExportShareProgressResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportShareProgressRequest_365<'a>(group_id: Cow<'a, str>, topics: Array<'a, ImportedTopic<'a>>) -> ImportShareProgressRequest<'a> { ImportShareProgressRequest { group_id, topics, ..Default::default() } }
fn traits_366<'a>(it: ImportShareProgressRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_367<'a>(it: <ImportShareProgressRequest<'a> as Request<'a>>::Response) -> ImportShareProgressResponse<'a> { it }
fn ImportShareProgressResponse_368<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, topics: Array<'a, ImportedTopicResult<'a>>) -> ImportShareProgressResponse<'a> { ImportShareProgressResponse { throttle_time_ms, error_code, error_message, topics, ..Default::default() } }
fn traits_369<'a>(it: ImportShareProgressResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LookupKeyRequest_370<'a>(topic: Cow<'a, str>, key: Cow<'a, [u8]>, partitions: Array<'a, i32>) -> LookupKeyRequest<'a> { LookupKeyRequest { topic, key, partitions, ..Default::default() } }
fn traits_371<'a>(it: LookupKeyRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_372<'a>(it: <LookupKeyRequest<'a> as Request<'a>>::Response) -> LookupKeyResponse<'a> { it }
fn LookupKeyResponse_373<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, partition: i32, offset: i64, timestamp: i64, value: Option<Cow<'a, [u8]>>, headers: Array<'a, FoundHeader<'a>>) -> LookupKeyResponse<'a> { LookupKeyResponse { throttle_time_ms, error_code, error_message, partition, offset, timestamp, value, headers, ..Default::default() } }
fn traits_374<'a>(it: LookupKeyResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AskServiceRequest_375<'a>(question: Cow<'a, [u8]>) -> AskServiceRequest<'a> { AskServiceRequest { question, ..Default::default() } }
fn traits_376<'a>(it: AskServiceRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_377<'a>(it: <AskServiceRequest<'a> as Request<'a>>::Response) -> AskServiceResponse<'a> { it }
fn AskServiceResponse_378<'a>(throttle_time_ms: i32, error_code: i16, answer: Cow<'a, [u8]>) -> AskServiceResponse<'a> { AskServiceResponse { throttle_time_ms, error_code, answer, ..Default::default() } }
fn traits_379<'a>(it: AskServiceResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CheckLoginRequest_380<'a>(proof_type: i8, user: Cow<'a, str>, proof: Cow<'a, [u8]>) -> CheckLoginRequest<'a> { CheckLoginRequest { proof_type, user, proof, ..Default::default() } }
fn traits_381<'a>(it: CheckLoginRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_382<'a>(it: <CheckLoginRequest<'a> as Request<'a>>::Response) -> CheckLoginResponse<'a> { it }
fn CheckLoginResponse_383<'a>(throttle_time_ms: i32, error_code: i16, user: Cow<'a, str>, salt: Cow<'a, [u8]>, lifetime_ms: i64, tenant: Option<Cow<'a, str>>) -> CheckLoginResponse<'a> { CheckLoginResponse { throttle_time_ms, error_code, user, salt, lifetime_ms, tenant, ..Default::default() } }
fn traits_384<'a>(it: CheckLoginResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CheckRightsRequest_385<'a>(resource_type: i8, resource_name: Cow<'a, str>, operation: i8, is_quiet: bool, change: Option<Cow<'a, str>>) -> CheckRightsRequest<'a> { CheckRightsRequest { resource_type, resource_name, operation, is_quiet, change, ..Default::default() } }
fn traits_386<'a>(it: CheckRightsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_387<'a>(it: <CheckRightsRequest<'a> as Request<'a>>::Response) -> CheckRightsResponse { it }
fn CheckRightsResponse_388(throttle_time_ms: i32, error_code: i16, node: i32, is_allowed: bool, protection: i8) -> CheckRightsResponse { CheckRightsResponse { throttle_time_ms, error_code, node, is_allowed, protection, ..Default::default() } }
fn traits_389(it: CheckRightsResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_390<'a>(it: CheckRightsResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn AppendAtRequest_391<'a>(topic_id: TopicId, partition: i32, offset: i64, timeout_ms: i32, batch: Cow<'a, [u8]>) -> AppendAtRequest<'a> { AppendAtRequest { topic_id, partition, offset, timeout_ms, batch, ..Default::default() } }
fn traits_392<'a>(it: AppendAtRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_393<'a>(it: <AppendAtRequest<'a> as Request<'a>>::Response) -> AppendAtResponse<'a> { it }
fn AppendAtResponse_394<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> AppendAtResponse<'a> { AppendAtResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_395<'a>(it: AppendAtResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CatchUpRequest_396() -> CatchUpRequest { CatchUpRequest { ..Default::default() } }
fn traits_397(it: CatchUpRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_398<'a>(it: CatchUpRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_399<'a>(it: <CatchUpRequest as Request<'a>>::Response) -> CatchUpResponse { it }
fn CatchUpResponse_400(throttle_time_ms: i32, error_code: i16) -> CatchUpResponse { CatchUpResponse { throttle_time_ms, error_code, ..Default::default() } }
fn traits_401(it: CatchUpResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_402<'a>(it: CatchUpResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn DescribeHealthRequest_403() -> DescribeHealthRequest { DescribeHealthRequest { ..Default::default() } }
fn traits_404(it: DescribeHealthRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_405<'a>(it: DescribeHealthRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_406<'a>(it: <DescribeHealthRequest as Request<'a>>::Response) -> DescribeHealthResponse<'a> { it }
fn DescribeHealthResponse_407<'a>(throttle_time_ms: i32, error_code: i16, problems: Array<'a, ReportedProblem<'a>>) -> DescribeHealthResponse<'a> { DescribeHealthResponse { throttle_time_ms, error_code, problems, ..Default::default() } }
fn traits_408<'a>(it: DescribeHealthResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AuthorizeSubjectsRequest_409<'a>(user: Cow<'a, str>, address: Cow<'a, str>, operation: i8, is_quiet: bool, subjects: Array<'a, Cow<'a, str>>, port: i32) -> AuthorizeSubjectsRequest<'a> { AuthorizeSubjectsRequest { user, address, operation, is_quiet, subjects, port, ..Default::default() } }
fn traits_410<'a>(it: AuthorizeSubjectsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_411<'a>(it: <AuthorizeSubjectsRequest<'a> as Request<'a>>::Response) -> AuthorizeSubjectsResponse<'a> { it }
fn AuthorizeSubjectsResponse_412<'a>(throttle_time_ms: i32, error_code: i16, allowed: Array<'a, i32>) -> AuthorizeSubjectsResponse<'a> { AuthorizeSubjectsResponse { throttle_time_ms, error_code, allowed, ..Default::default() } }
fn traits_413<'a>(it: AuthorizeSubjectsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LogSubjectChangeRequest_414<'a>(user: Cow<'a, str>, address: Cow<'a, str>, action: Cow<'a, str>, subject: Cow<'a, str>, result: Cow<'a, str>, error: Option<Cow<'a, str>>, details: Cow<'a, str>, port: i32) -> LogSubjectChangeRequest<'a> { LogSubjectChangeRequest { user, address, action, subject, result, error, details, port, ..Default::default() } }
fn traits_415<'a>(it: LogSubjectChangeRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_416<'a>(it: <LogSubjectChangeRequest<'a> as Request<'a>>::Response) -> LogSubjectChangeResponse { it }
fn LogSubjectChangeResponse_417(throttle_time_ms: i32, error_code: i16) -> LogSubjectChangeResponse { LogSubjectChangeResponse { throttle_time_ms, error_code, ..Default::default() } }
fn traits_418(it: LogSubjectChangeResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_419<'a>(it: LogSubjectChangeResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn PayCallRequest_420(is_new: bool, bytes_in: i64, bytes_out: i64, wait_ms_max: i32) -> PayCallRequest { PayCallRequest { is_new, bytes_in, bytes_out, wait_ms_max, ..Default::default() } }
fn traits_421(it: PayCallRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_422<'a>(it: PayCallRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_423<'a>(it: <PayCallRequest as Request<'a>>::Response) -> PayCallResponse<'a> { it }
fn PayCallResponse_424<'a>(throttle_time_ms: i32, error_code: i16, wait_ms: i32, storage_refusal: Option<Cow<'a, str>>) -> PayCallResponse<'a> { PayCallResponse { throttle_time_ms, error_code, wait_ms, storage_refusal, ..Default::default() } }
fn traits_425<'a>(it: PayCallResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LogEventRequest_426<'a>(is_denial: bool, fields: Option<Cow<'a, str>>) -> LogEventRequest<'a> { LogEventRequest { is_denial, fields, ..Default::default() } }
fn traits_427<'a>(it: LogEventRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_428<'a>(it: <LogEventRequest<'a> as Request<'a>>::Response) -> LogEventResponse { it }
fn LogEventResponse_429(throttle_time_ms: i32, error_code: i16) -> LogEventResponse { LogEventResponse { throttle_time_ms, error_code, ..Default::default() } }
fn traits_430(it: LogEventResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_431<'a>(it: LogEventResponse) -> impl Response<'a> + Message<'a> + Element<'a> { it }
fn DescribeTenantsRequest_432<'a>(id: Option<Cow<'a, str>>, after: Cow<'a, str>) -> DescribeTenantsRequest<'a> { DescribeTenantsRequest { id, after, ..Default::default() } }
fn traits_433<'a>(it: DescribeTenantsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_434<'a>(it: <DescribeTenantsRequest<'a> as Request<'a>>::Response) -> DescribeTenantsResponse<'a> { it }
fn DescribeTenantsResponse_435<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, has_more: bool, tenants: Array<'a, DescribedTenant<'a>>) -> DescribeTenantsResponse<'a> { DescribeTenantsResponse { throttle_time_ms, error_code, error_message, has_more, tenants, ..Default::default() } }
fn traits_436<'a>(it: DescribeTenantsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterTenantRequest_437<'a>(id: Cow<'a, str>, is_new: bool, validate_only: bool, name: Option<Cow<'a, str>>, status: i8, metadata: Option<Array<'a, TenantNote<'a>>>, admins: Option<Array<'a, Cow<'a, str>>>, quotas: Array<'a, TenantQuota<'a>>) -> AlterTenantRequest<'a> { AlterTenantRequest { id, is_new, validate_only, name, status, metadata, admins, quotas, ..Default::default() } }
fn traits_438<'a>(it: AlterTenantRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_439<'a>(it: <AlterTenantRequest<'a> as Request<'a>>::Response) -> AlterTenantResponse<'a> { it }
fn AlterTenantResponse_440<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> AlterTenantResponse<'a> { AlterTenantResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_441<'a>(it: AlterTenantResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteTenantRequest_442<'a>(id: Cow<'a, str>, force: bool, validate_only: bool) -> DeleteTenantRequest<'a> { DeleteTenantRequest { id, force, validate_only, ..Default::default() } }
fn traits_443<'a>(it: DeleteTenantRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_444<'a>(it: <DeleteTenantRequest<'a> as Request<'a>>::Response) -> DeleteTenantResponse<'a> { it }
fn DeleteTenantResponse_445<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> DeleteTenantResponse<'a> { DeleteTenantResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_446<'a>(it: DeleteTenantResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeTenantUseRequest_447<'a>(tenant_id: Cow<'a, str>) -> DescribeTenantUseRequest<'a> { DescribeTenantUseRequest { tenant_id, ..Default::default() } }
fn traits_448<'a>(it: DescribeTenantUseRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_449<'a>(it: <DescribeTenantUseRequest<'a> as Request<'a>>::Response) -> DescribeTenantUseResponse<'a> { it }
fn DescribeTenantUseResponse_450<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, bytes_in_per_second: i64, bytes_out_per_second: i64, throttled_ms: i64, refusals: i64, quotas: Array<'a, QuotaUse<'a>>) -> DescribeTenantUseResponse<'a> { DescribeTenantUseResponse { throttle_time_ms, error_code, error_message, bytes_in_per_second, bytes_out_per_second, throttled_ms, refusals, quotas, ..Default::default() } }
fn traits_451<'a>(it: DescribeTenantUseResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeMirrorsRequest_452<'a>(topics: Option<Array<'a, Cow<'a, str>>>, with_forks: bool, with_secrets: bool, catches_up: bool, known_index: i64) -> DescribeMirrorsRequest<'a> { DescribeMirrorsRequest { topics, with_forks, with_secrets, catches_up, known_index, ..Default::default() } }
fn traits_453<'a>(it: DescribeMirrorsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_454<'a>(it: <DescribeMirrorsRequest<'a> as Request<'a>>::Response) -> DescribeMirrorsResponse<'a> { it }
fn DescribeMirrorsResponse_455<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, index: i64, links: Array<'a, DescribedLink<'a>>, topics: Array<'a, DescribedMirror<'a>>) -> DescribeMirrorsResponse<'a> { DescribeMirrorsResponse { throttle_time_ms, error_code, error_message, index, links, topics, ..Default::default() } }
fn traits_456<'a>(it: DescribeMirrorsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterMirrorLinkRequest_457<'a>(name: Cow<'a, str>, expected_revision: i64, deletes: bool, options: Array<'a, LinkOption<'a>>, secret: Option<Cow<'a, [u8]>>, validate_only: bool) -> AlterMirrorLinkRequest<'a> { AlterMirrorLinkRequest { name, expected_revision, deletes, options, secret, validate_only, ..Default::default() } }
fn traits_458<'a>(it: AlterMirrorLinkRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_459<'a>(it: <AlterMirrorLinkRequest<'a> as Request<'a>>::Response) -> AlterMirrorLinkResponse<'a> { it }
fn AlterMirrorLinkResponse_460<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> AlterMirrorLinkResponse<'a> { AlterMirrorLinkResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_461<'a>(it: AlterMirrorLinkResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterMirrorTopicRequest_462<'a>(topic: Cow<'a, str>, action: i8, link: Cow<'a, str>, source_cluster: Cow<'a, str>, source_topic_id: TopicId, reason: Cow<'a, str>, partitions: i32, replication_factor: i16, configs: Array<'a, MirrorTopicConfig<'a>>, cut_offsets: Array<'a, i64>, leader_epoch_min: i32, validate_only: bool) -> AlterMirrorTopicRequest<'a> { AlterMirrorTopicRequest { topic, action, link, source_cluster, source_topic_id, reason, partitions, replication_factor, configs, cut_offsets, leader_epoch_min, validate_only, ..Default::default() } }
fn traits_463<'a>(it: AlterMirrorTopicRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_464<'a>(it: <AlterMirrorTopicRequest<'a> as Request<'a>>::Response) -> AlterMirrorTopicResponse<'a> { it }
fn AlterMirrorTopicResponse_465<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> AlterMirrorTopicResponse<'a> { AlterMirrorTopicResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_466<'a>(it: AlterMirrorTopicResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorAppendRequest_467<'a>(timeout_ms: i32, partitions: Array<'a, MirrorAppendPartition<'a>>) -> MirrorAppendRequest<'a> { MirrorAppendRequest { timeout_ms, partitions, ..Default::default() } }
fn traits_468<'a>(it: MirrorAppendRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_469<'a>(it: <MirrorAppendRequest<'a> as Request<'a>>::Response) -> MirrorAppendResponse<'a> { it }
fn MirrorAppendResponse_470<'a>(throttle_time_ms: i32, partitions: Array<'a, MirrorAppendResult<'a>>) -> MirrorAppendResponse<'a> { MirrorAppendResponse { throttle_time_ms, partitions, ..Default::default() } }
fn traits_471<'a>(it: MirrorAppendResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn SettleMirrorRequest_472(topic_id: TopicId, timeout_ms: i32) -> SettleMirrorRequest { SettleMirrorRequest { topic_id, timeout_ms, ..Default::default() } }
fn traits_473(it: SettleMirrorRequest) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_474<'a>(it: SettleMirrorRequest) -> impl Request<'a> + Message<'a> + Element<'a> { it }
fn Response_475<'a>(it: <SettleMirrorRequest as Request<'a>>::Response) -> SettleMirrorResponse<'a> { it }
fn SettleMirrorResponse_476<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> SettleMirrorResponse<'a> { SettleMirrorResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_477<'a>(it: SettleMirrorResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ExportCredentialsRequest_478<'a>(after: Cow<'a, str>) -> ExportCredentialsRequest<'a> { ExportCredentialsRequest { after, ..Default::default() } }
fn traits_479<'a>(it: ExportCredentialsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_480<'a>(it: <ExportCredentialsRequest<'a> as Request<'a>>::Response) -> ExportCredentialsResponse<'a> { it }
fn ExportCredentialsResponse_481<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>, users: Array<'a, ExportedUser<'a>>, has_more: bool) -> ExportCredentialsResponse<'a> { ExportCredentialsResponse { throttle_time_ms, error_code, error_message, users, has_more, ..Default::default() } }
fn traits_482<'a>(it: ExportCredentialsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportCredentialsRequest_483<'a>(name: Cow<'a, str>, credentials: Array<'a, ImportedCredential<'a>>) -> ImportCredentialsRequest<'a> { ImportCredentialsRequest { name, credentials, ..Default::default() } }
fn traits_484<'a>(it: ImportCredentialsRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_485<'a>(it: <ImportCredentialsRequest<'a> as Request<'a>>::Response) -> ImportCredentialsResponse<'a> { it }
fn ImportCredentialsResponse_486<'a>(throttle_time_ms: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> ImportCredentialsResponse<'a> { ImportCredentialsResponse { throttle_time_ms, error_code, error_message, ..Default::default() } }
fn traits_487<'a>(it: ImportCredentialsResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CallQueriesRequest_488<'a>(body: Cow<'a, [u8]>) -> CallQueriesRequest<'a> { CallQueriesRequest { body, ..Default::default() } }
fn traits_489<'a>(it: CallQueriesRequest<'a>) -> impl Request<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Response_490<'a>(it: <CallQueriesRequest<'a> as Request<'a>>::Response) -> CallQueriesResponse<'a> { it }
fn CallQueriesResponse_491<'a>(throttle_time_ms: i32, error_code: i16, body: Cow<'a, [u8]>) -> CallQueriesResponse<'a> { CallQueriesResponse { throttle_time_ms, error_code, body, ..Default::default() } }
fn traits_492<'a>(it: CallQueriesResponse<'a>) -> impl Response<'a> + Message<'a> + Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReplicaState_493(replica_id: i32, replica_epoch: i64) -> ReplicaState { ReplicaState { replica_id, replica_epoch, ..Default::default() } }
fn traits_494(it: ReplicaState) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_495<'a>(it: ReplicaState) -> impl Element<'a> { it }
fn FetchTopic_496<'a>(topic: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, FetchPartition>) -> FetchTopic<'a> { FetchTopic { topic, topic_id, partitions, ..Default::default() } }
fn traits_497<'a>(it: FetchTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ForgottenTopic_498<'a>(topic: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, i32>) -> ForgottenTopic<'a> { ForgottenTopic { topic, topic_id, partitions, ..Default::default() } }
fn traits_499<'a>(it: ForgottenTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_500() { struct Own<X>(X); impl<'a, X> Message<'a> for Own<X> where Self: Element<'a> { const KEY: i16 = panic!(); const NAME: &'static str = panic!(); const FIRST: i16 = panic!(); const LAST: i16 = panic!(); const FLEXIBLE_FROM: i16 = panic!(); } }
fn implements_501() { struct Own<X>(X); impl<'a, X> Message<'a> for Own<X> where Self: Element<'a> { const KEY: i16 = panic!(); const NAME: &'static str = panic!(); const FIRST: i16 = panic!(); const LAST: i16 = panic!(); const FLEXIBLE_FROM: i16 = panic!(); fn read(reader: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> { panic!() } fn write(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> { panic!() } } }
fn implies_502<'a>(it: impl Message<'a>) -> impl Element<'a> { it }
fn implements_503() { struct Own<X>(X); impl<'a, X> Request<'a> for Own<X> where Self: Message<'a> { type Response = HeartbeatResponse; fn refused(&self, version: i16, code: ErrorCode, message: Option<&'a str>, pause: impl AsyncFnMut()) -> impl Future<Output = Result<Self::Response, EncodeError>> { async { panic!() } } } }
fn implies_504<'a>(it: impl Request<'a>) -> impl Message<'a> { it }
fn OffsetCommitRequestTopic_505<'a>(name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, OffsetCommitRequestPartition<'a>>) -> OffsetCommitRequestTopic<'a> { OffsetCommitRequestTopic { name, topic_id, partitions, ..Default::default() } }
fn traits_506<'a>(it: OffsetCommitRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetCommitResponseTopic_507<'a>(name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, OffsetCommitResponsePartition>) -> OffsetCommitResponseTopic<'a> { OffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() } }
fn traits_508<'a>(it: OffsetCommitResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_509() { struct Own<X>(X); impl<'a, X> Response<'a> for Own<X> where Self: Message<'a> { fn set_throttle(&mut self, throttle_time_ms: i32) { panic!() } } }
fn implies_510<'a>(it: impl Response<'a>) -> impl Message<'a> { it }
fn TopicPartitions_511<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> TopicPartitions<'a> { TopicPartitions { topic_id, partitions, ..Default::default() } }
fn traits_512<'a>(it: TopicPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn JoinGroupRequestProtocol_513<'a>(name: Cow<'a, str>, metadata: Cow<'a, [u8]>) -> JoinGroupRequestProtocol<'a> { JoinGroupRequestProtocol { name, metadata, ..Default::default() } }
fn traits_514<'a>(it: JoinGroupRequestProtocol<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn SyncGroupRequestAssignment_515<'a>(member_id: Cow<'a, str>, assignment: Cow<'a, [u8]>) -> SyncGroupRequestAssignment<'a> { SyncGroupRequestAssignment { member_id, assignment, ..Default::default() } }
fn traits_516<'a>(it: SyncGroupRequestAssignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MemberIdentity_517<'a>(member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, reason: Option<Cow<'a, str>>) -> MemberIdentity<'a> { MemberIdentity { member_id, group_instance_id, reason, ..Default::default() } }
fn traits_518<'a>(it: MemberIdentity<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicProduceData_519<'a>(name: Cow<'a, str>, topic_id: TopicId, partition_data: Array<'a, PartitionProduceData<'a>>) -> TopicProduceData<'a> { TopicProduceData { name, topic_id, partition_data, ..Default::default() } }
fn traits_520<'a>(it: TopicProduceData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicProduceResponse_521<'a>(name: Cow<'a, str>, topic_id: TopicId, partition_responses: Array<'a, PartitionProduceResponse<'a>>) -> TopicProduceResponse<'a> { TopicProduceResponse { name, topic_id, partition_responses, ..Default::default() } }
fn traits_522<'a>(it: TopicProduceResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn NodeEndpoint_523<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> NodeEndpoint<'a> { NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn traits_524<'a>(it: NodeEndpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchableTopicResponse_525<'a>(topic: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, PartitionData<'a>>) -> FetchableTopicResponse<'a> { FetchableTopicResponse { topic, topic_id, partitions, ..Default::default() } }
fn traits_526<'a>(it: FetchableTopicResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn NodeEndpoint_527<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> streambus_proto::messages::fetch_response::NodeEndpoint<'a> { streambus_proto::messages::fetch_response::NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn traits_528<'a>(it: streambus_proto::messages::fetch_response::NodeEndpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListOffsetsTopic_529<'a>(name: Cow<'a, str>, partitions: Array<'a, ListOffsetsPartition>) -> ListOffsetsTopic<'a> { ListOffsetsTopic { name, partitions, ..Default::default() } }
fn traits_530<'a>(it: ListOffsetsTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListOffsetsTopicResponse_531<'a>(name: Cow<'a, str>, partitions: Array<'a, ListOffsetsPartitionResponse>) -> ListOffsetsTopicResponse<'a> { ListOffsetsTopicResponse { name, partitions, ..Default::default() } }
fn traits_532<'a>(it: ListOffsetsTopicResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MetadataRequestTopic_533<'a>(topic_id: TopicId, name: Option<Cow<'a, str>>) -> MetadataRequestTopic<'a> { MetadataRequestTopic { topic_id, name, ..Default::default() } }
fn traits_534<'a>(it: MetadataRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MetadataResponseBroker_535<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> MetadataResponseBroker<'a> { MetadataResponseBroker { node_id, host, port, rack, ..Default::default() } }
fn traits_536<'a>(it: MetadataResponseBroker<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MetadataResponseTopic_537<'a>(error_code: i16, name: Option<Cow<'a, str>>, topic_id: TopicId, is_internal: bool, partitions: Array<'a, MetadataResponsePartition<'a>>, topic_authorized_operations: i32) -> MetadataResponseTopic<'a> { MetadataResponseTopic { error_code, name, topic_id, is_internal, partitions, topic_authorized_operations, ..Default::default() } }
fn traits_538<'a>(it: MetadataResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchRequestTopic_539<'a>(name: Cow<'a, str>, partition_indexes: Array<'a, i32>) -> OffsetFetchRequestTopic<'a> { OffsetFetchRequestTopic { name, partition_indexes, ..Default::default() } }
fn traits_540<'a>(it: OffsetFetchRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchRequestGroup_541<'a>(group_id: Cow<'a, str>, member_id: Option<Cow<'a, str>>, member_epoch: i32, topics: Option<Array<'a, OffsetFetchRequestTopics<'a>>>) -> OffsetFetchRequestGroup<'a> { OffsetFetchRequestGroup { group_id, member_id, member_epoch, topics, ..Default::default() } }
fn traits_542<'a>(it: OffsetFetchRequestGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchResponseTopic_543<'a>(name: Cow<'a, str>, partitions: Array<'a, OffsetFetchResponsePartition<'a>>) -> OffsetFetchResponseTopic<'a> { OffsetFetchResponseTopic { name, partitions, ..Default::default() } }
fn traits_544<'a>(it: OffsetFetchResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchResponseGroup_545<'a>(group_id: Cow<'a, str>, topics: Array<'a, OffsetFetchResponseTopics<'a>>, error_code: i16) -> OffsetFetchResponseGroup<'a> { OffsetFetchResponseGroup { group_id, topics, error_code, ..Default::default() } }
fn traits_546<'a>(it: OffsetFetchResponseGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Coordinator_547<'a>(key: Cow<'a, str>, node_id: i32, host: Cow<'a, str>, port: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> Coordinator<'a> { Coordinator { key, node_id, host, port, error_code, error_message, ..Default::default() } }
fn traits_548<'a>(it: Coordinator<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn JoinGroupResponseMember_549<'a>(member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, metadata: Cow<'a, [u8]>) -> JoinGroupResponseMember<'a> { JoinGroupResponseMember { member_id, group_instance_id, metadata, ..Default::default() } }
