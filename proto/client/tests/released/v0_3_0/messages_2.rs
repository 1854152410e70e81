// Generated for a release. Never edit it: see ../main.rs.

use std::borrow::Cow;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use streambus_proto::messages::add_partitions_to_txn_response::AddPartitionsToTxnPartitionResult;
use streambus_proto::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use streambus_proto::messages::add_partitions_to_txn_response::AddPartitionsToTxnTopicResult;
use streambus_proto::messages::alter_client_quotas_request::OpData;
use streambus_proto::messages::alter_configs_request::AlterConfigsResource;
use streambus_proto::messages::alter_configs_request::AlterableConfig;
use streambus_proto::messages::alter_configs_response::AlterConfigsResourceResponse;
use streambus_proto::messages::alter_mirror_link_request::LinkOption;
use streambus_proto::messages::alter_mirror_topic_request::MirrorTopicConfig;
use streambus_proto::messages::alter_partition_reassignments_request::ReassignablePartition;
use streambus_proto::messages::alter_partition_reassignments_request::ReassignableTopic;
use streambus_proto::messages::alter_partition_reassignments_response::ReassignablePartitionResponse;
use streambus_proto::messages::alter_partition_reassignments_response::ReassignableTopicResponse;
use streambus_proto::messages::alter_replica_log_dirs_request::AlterReplicaLogDir;
use streambus_proto::messages::alter_replica_log_dirs_request::AlterReplicaLogDirTopic;
use streambus_proto::messages::alter_replica_log_dirs_response::AlterReplicaLogDirPartitionResult;
use streambus_proto::messages::alter_replica_log_dirs_response::AlterReplicaLogDirTopicResult;
use streambus_proto::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition;
use streambus_proto::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use streambus_proto::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponsePartition;
use streambus_proto::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponseTopic;
use streambus_proto::messages::alter_tenant_request::TenantNote;
use streambus_proto::messages::alter_tenant_request::TenantQuota;
use streambus_proto::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use streambus_proto::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use streambus_proto::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use streambus_proto::messages::api_versions_response::ApiVersion;
use streambus_proto::messages::api_versions_response::FinalizedFeatureKey;
use streambus_proto::messages::api_versions_response::SupportedFeatureKey;
use streambus_proto::messages::consumer_group_describe_response::Member;
use streambus_proto::messages::consumer_group_heartbeat_response::Assignment;
use streambus_proto::messages::create_acls_request::AclCreation;
use streambus_proto::messages::create_acls_response::AclCreationResult;
use streambus_proto::messages::create_delegation_token_request::CreatableRenewers;
use streambus_proto::messages::create_partitions_request::CreatePartitionsAssignment;
use streambus_proto::messages::create_partitions_request::CreatePartitionsTopic;
use streambus_proto::messages::create_partitions_response::CreatePartitionsTopicResult;
use streambus_proto::messages::create_topics_request::CreatableReplicaAssignment;
use streambus_proto::messages::create_topics_request::CreatableTopic;
use streambus_proto::messages::create_topics_request::CreatableTopicConfig;
use streambus_proto::messages::create_topics_response::CreatableTopicConfigs;
use streambus_proto::messages::create_topics_response::CreatableTopicResult;
use streambus_proto::messages::delete_acls_request::DeleteAclsFilter;
use streambus_proto::messages::delete_acls_response::DeleteAclsFilterResult;
use streambus_proto::messages::delete_acls_response::DeleteAclsMatchingAcl;
use streambus_proto::messages::delete_groups_response::DeletableGroupResult;
use streambus_proto::messages::delete_records_request::DeleteRecordsPartition;
use streambus_proto::messages::delete_records_request::DeleteRecordsTopic;
use streambus_proto::messages::delete_records_response::DeleteRecordsPartitionResult;
use streambus_proto::messages::delete_records_response::DeleteRecordsTopicResult;
use streambus_proto::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use streambus_proto::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use streambus_proto::messages::delete_topics_request::DeleteTopicState;
use streambus_proto::messages::delete_topics_response::DeletableTopicResult;
use streambus_proto::messages::describe_acls_response::AclDescription;
use streambus_proto::messages::describe_acls_response::DescribeAclsResource;
use streambus_proto::messages::describe_client_quotas_request::ComponentData;
use streambus_proto::messages::describe_client_quotas_response::EntityData;
use streambus_proto::messages::describe_client_quotas_response::EntryData;
use streambus_proto::messages::describe_client_quotas_response::ValueData;
use streambus_proto::messages::describe_cluster_response::DescribeClusterBroker;
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_proto::messages::describe_configs_response::DescribeConfigsResourceResult;
use streambus_proto::messages::describe_configs_response::DescribeConfigsResult;
use streambus_proto::messages::describe_configs_response::DescribeConfigsSynonym;
use streambus_proto::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use streambus_proto::messages::describe_delegation_token_response::DescribedDelegationToken;
use streambus_proto::messages::describe_delegation_token_response::DescribedDelegationTokenRenewer;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::describe_groups_response::DescribedGroupMember;
use streambus_proto::messages::describe_health_response::ReportedProblem;
use streambus_proto::messages::describe_log_dirs_request::DescribableLogDirTopic;
use streambus_proto::messages::describe_log_dirs_response::DescribeLogDirsPartition;
use streambus_proto::messages::describe_log_dirs_response::DescribeLogDirsResult;
use streambus_proto::messages::describe_log_dirs_response::DescribeLogDirsTopic;
use streambus_proto::messages::describe_mirrors_response::DescribedAbort;
use streambus_proto::messages::describe_mirrors_response::DescribedFork;
use streambus_proto::messages::describe_mirrors_response::DescribedLink;
use streambus_proto::messages::describe_mirrors_response::DescribedLinkOption;
use streambus_proto::messages::describe_mirrors_response::DescribedMirror;
use streambus_proto::messages::describe_producers_request::TopicRequest;
use streambus_proto::messages::describe_producers_response::PartitionResponse;
use streambus_proto::messages::describe_producers_response::ProducerState;
use streambus_proto::messages::describe_producers_response::TopicResponse;
use streambus_proto::messages::describe_quorum_request::PartitionData;
use streambus_proto::messages::describe_quorum_request::TopicData;
use streambus_proto::messages::describe_quorum_response::Listener;
use streambus_proto::messages::describe_quorum_response::Node;
use streambus_proto::messages::describe_quorum_response::ReplicaState;
use streambus_proto::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use streambus_proto::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic;
use streambus_proto::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use streambus_proto::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use streambus_proto::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseTopic;
use streambus_proto::messages::describe_tenant_use_response::QuotaUse;
use streambus_proto::messages::describe_tenants_response::DescribedNote;
use streambus_proto::messages::describe_tenants_response::DescribedTenant;
use streambus_proto::messages::describe_topic_partitions_request::Cursor;
use streambus_proto::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition;
use streambus_proto::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use streambus_proto::messages::describe_transactions_response::TransactionState;
use streambus_proto::messages::describe_user_scram_credentials_request::UserName;
use streambus_proto::messages::describe_user_scram_credentials_response::CredentialInfo;
use streambus_proto::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use streambus_proto::messages::elect_leaders_request::TopicPartitions;
use streambus_proto::messages::elect_leaders_response::PartitionResult;
use streambus_proto::messages::elect_leaders_response::ReplicaElectionResult;
use streambus_proto::messages::export_credentials_response::ExportedCredential;
use streambus_proto::messages::export_credentials_response::ExportedUser;
use streambus_proto::messages::export_share_progress_response::ExportedPartition;
use streambus_proto::messages::export_share_progress_response::ExportedTopic;
use streambus_proto::messages::fetch_response::AbortedTransaction;
use streambus_proto::messages::fetch_response::SnapshotId;
use streambus_proto::messages::import_credentials_request::ImportedCredential;
use streambus_proto::messages::import_share_progress_request::ImportedPartition;
use streambus_proto::messages::import_share_progress_request::ImportedTopic;
use streambus_proto::messages::import_share_progress_response::ImportedPartitionResult;
use streambus_proto::messages::import_share_progress_response::ImportedTopicResult;
use streambus_proto::messages::join_group_response::JoinGroupResponseMember;
use streambus_proto::messages::leave_group_response::MemberResponse;
use streambus_proto::messages::list_config_resources_response::ConfigResource;
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_proto::messages::list_offsets_request::ListOffsetsPartition;
use streambus_proto::messages::list_offsets_response::ListOffsetsPartitionResponse;
use streambus_proto::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use streambus_proto::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use streambus_proto::messages::list_partition_reassignments_response::OngoingTopicReassignment;
use streambus_proto::messages::lookup_key_response::FoundHeader;
use streambus_proto::messages::metadata_response::MetadataResponsePartition;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::messages::mirror_append_response::MirrorAppendResult;
use streambus_proto::messages::offset_commit_request::OffsetCommitRequestPartition;
use streambus_proto::messages::offset_commit_response::OffsetCommitResponsePartition;
use streambus_proto::messages::offset_delete_request::OffsetDeleteRequestPartition;
use streambus_proto::messages::offset_delete_request::OffsetDeleteRequestTopic;
use streambus_proto::messages::offset_delete_response::OffsetDeleteResponsePartition;
use streambus_proto::messages::offset_delete_response::OffsetDeleteResponseTopic;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestTopics;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponsePartition;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponseTopics;
use streambus_proto::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use streambus_proto::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
use streambus_proto::messages::offset_for_leader_epoch_response::EpochEndOffset;
use streambus_proto::messages::offset_for_leader_epoch_response::OffsetForLeaderTopicResult;
use streambus_proto::messages::produce_request::PartitionProduceData;
use streambus_proto::messages::produce_response::BatchIndexAndErrorMessage;
use streambus_proto::messages::produce_response::LeaderIdAndEpoch;
use streambus_proto::messages::produce_response::PartitionProduceResponse;
use streambus_proto::messages::share_acknowledge_request::AcknowledgePartition;
use streambus_proto::messages::share_acknowledge_request::AcknowledgeTopic;
use streambus_proto::messages::share_acknowledge_response::ShareAcknowledgeTopicResponse;
use streambus_proto::messages::share_fetch_request::AcknowledgementBatch;
use streambus_proto::messages::share_fetch_request::FetchPartition;
use streambus_proto::messages::share_fetch_request::FetchTopic;
use streambus_proto::messages::share_fetch_request::ForgottenTopic;
use streambus_proto::messages::share_fetch_response::AcquiredRecords;
use streambus_proto::messages::share_fetch_response::NodeEndpoint;
use streambus_proto::messages::share_fetch_response::ShareFetchableTopicResponse;
use streambus_proto::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use streambus_proto::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use streambus_proto::messages::txn_offset_commit_response::TxnOffsetCommitResponsePartition;
use streambus_proto::messages::txn_offset_commit_response::TxnOffsetCommitResponseTopic;
use streambus_proto::messages::update_features_request::FeatureUpdateKey;
use streambus_proto::messages::update_features_response::UpdatableFeatureResult;
use streambus_proto::messages::write_txn_markers_request::WritableTxnMarker;
use streambus_proto::messages::write_txn_markers_request::WritableTxnMarkerTopic;
use streambus_proto::messages::write_txn_markers_response::WritableTxnMarkerPartitionResult;
use streambus_proto::messages::write_txn_markers_response::WritableTxnMarkerResult;
use streambus_proto::messages::write_txn_markers_response::WritableTxnMarkerTopicResult;
use streambus_proto::wire::Array;
use streambus_proto::wire::Element;
use streambus_proto::wire::Records;

fn traits_0<'a>(it: JoinGroupResponseMember<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MemberResponse_1<'a>(member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, error_code: i16) -> MemberResponse<'a> { MemberResponse { member_id, group_instance_id, error_code, ..Default::default() } }
fn traits_2<'a>(it: MemberResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedGroup_3<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, protocol_type: Cow<'a, str>, protocol_data: Cow<'a, str>, members: Array<'a, DescribedGroupMember<'a>>, authorized_operations: i32) -> DescribedGroup<'a> { DescribedGroup { error_code, error_message, group_id, group_state, protocol_type, protocol_data, members, authorized_operations, ..Default::default() } }
fn traits_4<'a>(it: DescribedGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListedGroup_5<'a>(group_id: Cow<'a, str>, protocol_type: Cow<'a, str>, group_state: Cow<'a, str>, group_type: Cow<'a, str>) -> ListedGroup<'a> { ListedGroup { group_id, protocol_type, group_state, group_type, ..Default::default() } }
fn traits_6<'a>(it: ListedGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ApiVersion_7(api_key: i16, min_version: i16, max_version: i16) -> ApiVersion { ApiVersion { api_key, min_version, max_version, ..Default::default() } }
fn traits_8(it: ApiVersion) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_9<'a>(it: ApiVersion) -> impl Element<'a> { it }
fn SupportedFeatureKey_10<'a>(name: Cow<'a, str>, min_version: i16, max_version: i16) -> SupportedFeatureKey<'a> { SupportedFeatureKey { name, min_version, max_version, ..Default::default() } }
fn traits_11<'a>(it: SupportedFeatureKey<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FinalizedFeatureKey_12<'a>(name: Cow<'a, str>, max_version_level: i16, min_version_level: i16) -> FinalizedFeatureKey<'a> { FinalizedFeatureKey { name, max_version_level, min_version_level, ..Default::default() } }
fn traits_13<'a>(it: FinalizedFeatureKey<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatableTopic_14<'a>(name: Cow<'a, str>, num_partitions: i32, replication_factor: i16, assignments: Array<'a, CreatableReplicaAssignment<'a>>, configs: Array<'a, CreatableTopicConfig<'a>>) -> CreatableTopic<'a> { CreatableTopic { name, num_partitions, replication_factor, assignments, configs, ..Default::default() } }
fn traits_15<'a>(it: CreatableTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatableTopicResult_16<'a>(name: Cow<'a, str>, topic_id: TopicId, error_code: i16, error_message: Option<Cow<'a, str>>, topic_config_error_code: i16, num_partitions: i32, replication_factor: i16, configs: Option<Array<'a, CreatableTopicConfigs<'a>>>) -> CreatableTopicResult<'a> { CreatableTopicResult { name, topic_id, error_code, error_message, topic_config_error_code, num_partitions, replication_factor, configs, ..Default::default() } }
fn traits_17<'a>(it: CreatableTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteTopicState_18<'a>(name: Option<Cow<'a, str>>, topic_id: TopicId) -> DeleteTopicState<'a> { DeleteTopicState { name, topic_id, ..Default::default() } }
fn traits_19<'a>(it: DeleteTopicState<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeletableTopicResult_20<'a>(name: Option<Cow<'a, str>>, topic_id: TopicId, error_code: i16, error_message: Option<Cow<'a, str>>) -> DeletableTopicResult<'a> { DeletableTopicResult { name, topic_id, error_code, error_message, ..Default::default() } }
fn traits_21<'a>(it: DeletableTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteRecordsTopic_22<'a>(name: Cow<'a, str>, partitions: Array<'a, DeleteRecordsPartition>) -> DeleteRecordsTopic<'a> { DeleteRecordsTopic { name, partitions, ..Default::default() } }
fn traits_23<'a>(it: DeleteRecordsTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteRecordsTopicResult_24<'a>(name: Cow<'a, str>, partitions: Array<'a, DeleteRecordsPartitionResult>) -> DeleteRecordsTopicResult<'a> { DeleteRecordsTopicResult { name, partitions, ..Default::default() } }
fn traits_25<'a>(it: DeleteRecordsTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetForLeaderTopic_26<'a>(topic: Cow<'a, str>, partitions: Array<'a, OffsetForLeaderPartition>) -> OffsetForLeaderTopic<'a> { OffsetForLeaderTopic { topic, partitions, ..Default::default() } }
fn traits_27<'a>(it: OffsetForLeaderTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetForLeaderTopicResult_28<'a>(topic: Cow<'a, str>, partitions: Array<'a, EpochEndOffset>) -> OffsetForLeaderTopicResult<'a> { OffsetForLeaderTopicResult { topic, partitions, ..Default::default() } }
fn traits_29<'a>(it: OffsetForLeaderTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddPartitionsToTxnTransaction_30<'a>(transactional_id: Cow<'a, str>, producer_id: i64, producer_epoch: i16, verify_only: bool, topics: Array<'a, AddPartitionsToTxnTopic<'a>>) -> AddPartitionsToTxnTransaction<'a> { AddPartitionsToTxnTransaction { transactional_id, producer_id, producer_epoch, verify_only, topics, ..Default::default() } }
fn traits_31<'a>(it: AddPartitionsToTxnTransaction<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddPartitionsToTxnTopic_32<'a>(name: Cow<'a, str>, partitions: Array<'a, i32>) -> AddPartitionsToTxnTopic<'a> { AddPartitionsToTxnTopic { name, partitions, ..Default::default() } }
fn traits_33<'a>(it: AddPartitionsToTxnTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddPartitionsToTxnResult_34<'a>(transactional_id: Cow<'a, str>, topic_results: Array<'a, AddPartitionsToTxnTopicResult<'a>>) -> AddPartitionsToTxnResult<'a> { AddPartitionsToTxnResult { transactional_id, topic_results, ..Default::default() } }
fn traits_35<'a>(it: AddPartitionsToTxnResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AddPartitionsToTxnTopicResult_36<'a>(name: Cow<'a, str>, results_by_partition: Array<'a, AddPartitionsToTxnPartitionResult>) -> AddPartitionsToTxnTopicResult<'a> { AddPartitionsToTxnTopicResult { name, results_by_partition, ..Default::default() } }
fn traits_37<'a>(it: AddPartitionsToTxnTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn WritableTxnMarker_38<'a>(producer_id: i64, producer_epoch: i16, transaction_result: bool, topics: Array<'a, WritableTxnMarkerTopic<'a>>, coordinator_epoch: i32, transaction_version: i8) -> WritableTxnMarker<'a> { WritableTxnMarker { producer_id, producer_epoch, transaction_result, topics, coordinator_epoch, transaction_version, ..Default::default() } }
fn traits_39<'a>(it: WritableTxnMarker<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn WritableTxnMarkerResult_40<'a>(producer_id: i64, topics: Array<'a, WritableTxnMarkerTopicResult<'a>>) -> WritableTxnMarkerResult<'a> { WritableTxnMarkerResult { producer_id, topics, ..Default::default() } }
fn traits_41<'a>(it: WritableTxnMarkerResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TxnOffsetCommitRequestTopic_42<'a>(name: Cow<'a, str>, partitions: Array<'a, TxnOffsetCommitRequestPartition<'a>>) -> TxnOffsetCommitRequestTopic<'a> { TxnOffsetCommitRequestTopic { name, partitions, ..Default::default() } }
fn traits_43<'a>(it: TxnOffsetCommitRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TxnOffsetCommitResponseTopic_44<'a>(name: Cow<'a, str>, partitions: Array<'a, TxnOffsetCommitResponsePartition>) -> TxnOffsetCommitResponseTopic<'a> { TxnOffsetCommitResponseTopic { name, partitions, ..Default::default() } }
fn traits_45<'a>(it: TxnOffsetCommitResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeAclsResource_46<'a>(resource_type: i8, resource_name: Cow<'a, str>, pattern_type: i8, acls: Array<'a, AclDescription<'a>>) -> DescribeAclsResource<'a> { DescribeAclsResource { resource_type, resource_name, pattern_type, acls, ..Default::default() } }
fn traits_47<'a>(it: DescribeAclsResource<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AclCreation_48<'a>(resource_type: i8, resource_name: Cow<'a, str>, resource_pattern_type: i8, principal: Cow<'a, str>, host: Cow<'a, str>, operation: i8, permission_type: i8) -> AclCreation<'a> { AclCreation { resource_type, resource_name, resource_pattern_type, principal, host, operation, permission_type, ..Default::default() } }
fn traits_49<'a>(it: AclCreation<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AclCreationResult_50<'a>(error_code: i16, error_message: Option<Cow<'a, str>>) -> AclCreationResult<'a> { AclCreationResult { error_code, error_message, ..Default::default() } }
fn traits_51<'a>(it: AclCreationResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteAclsFilter_52<'a>(resource_type_filter: i8, resource_name_filter: Option<Cow<'a, str>>, pattern_type_filter: i8, principal_filter: Option<Cow<'a, str>>, host_filter: Option<Cow<'a, str>>, operation: i8, permission_type: i8) -> DeleteAclsFilter<'a> { DeleteAclsFilter { resource_type_filter, resource_name_filter, pattern_type_filter, principal_filter, host_filter, operation, permission_type, ..Default::default() } }
fn traits_53<'a>(it: DeleteAclsFilter<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteAclsFilterResult_54<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, matching_acls: Array<'a, DeleteAclsMatchingAcl<'a>>) -> DeleteAclsFilterResult<'a> { DeleteAclsFilterResult { error_code, error_message, matching_acls, ..Default::default() } }
fn traits_55<'a>(it: DeleteAclsFilterResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeConfigsResource_56<'a>(resource_type: i8, resource_name: Cow<'a, str>, configuration_keys: Option<Array<'a, Cow<'a, str>>>) -> DescribeConfigsResource<'a> { DescribeConfigsResource { resource_type, resource_name, configuration_keys, ..Default::default() } }
fn traits_57<'a>(it: DescribeConfigsResource<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeConfigsResult_58<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, resource_type: i8, resource_name: Cow<'a, str>, configs: Array<'a, DescribeConfigsResourceResult<'a>>) -> DescribeConfigsResult<'a> { DescribeConfigsResult { error_code, error_message, resource_type, resource_name, configs, ..Default::default() } }
fn traits_59<'a>(it: DescribeConfigsResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterConfigsResource_60<'a>(resource_type: i8, resource_name: Cow<'a, str>, configs: Array<'a, AlterableConfig<'a>>) -> AlterConfigsResource<'a> { AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() } }
fn traits_61<'a>(it: AlterConfigsResource<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterConfigsResourceResponse_62<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, resource_type: i8, resource_name: Cow<'a, str>) -> AlterConfigsResourceResponse<'a> { AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name, ..Default::default() } }
fn traits_63<'a>(it: AlterConfigsResourceResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterReplicaLogDir_64<'a>(path: Cow<'a, str>, topics: Array<'a, AlterReplicaLogDirTopic<'a>>) -> AlterReplicaLogDir<'a> { AlterReplicaLogDir { path, topics, ..Default::default() } }
fn traits_65<'a>(it: AlterReplicaLogDir<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterReplicaLogDirTopicResult_66<'a>(topic_name: Cow<'a, str>, partitions: Array<'a, AlterReplicaLogDirPartitionResult>) -> AlterReplicaLogDirTopicResult<'a> { AlterReplicaLogDirTopicResult { topic_name, partitions, ..Default::default() } }
fn traits_67<'a>(it: AlterReplicaLogDirTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribableLogDirTopic_68<'a>(topic: Cow<'a, str>, partitions: Array<'a, i32>) -> DescribableLogDirTopic<'a> { DescribableLogDirTopic { topic, partitions, ..Default::default() } }
fn traits_69<'a>(it: DescribableLogDirTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeLogDirsResult_70<'a>(error_code: i16, log_dir: Cow<'a, str>, topics: Array<'a, DescribeLogDirsTopic<'a>>, total_bytes: i64, usable_bytes: i64, is_cordoned: bool) -> DescribeLogDirsResult<'a> { DescribeLogDirsResult { error_code, log_dir, topics, total_bytes, usable_bytes, is_cordoned, ..Default::default() } }
fn traits_71<'a>(it: DescribeLogDirsResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatePartitionsTopic_72<'a>(name: Cow<'a, str>, count: i32, assignments: Option<Array<'a, CreatePartitionsAssignment<'a>>>) -> CreatePartitionsTopic<'a> { CreatePartitionsTopic { name, count, assignments, ..Default::default() } }
fn traits_73<'a>(it: CreatePartitionsTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatePartitionsTopicResult_74<'a>(name: Cow<'a, str>, error_code: i16, error_message: Option<Cow<'a, str>>) -> CreatePartitionsTopicResult<'a> { CreatePartitionsTopicResult { name, error_code, error_message, ..Default::default() } }
fn traits_75<'a>(it: CreatePartitionsTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatableRenewers_76<'a>(principal_type: Cow<'a, str>, principal_name: Cow<'a, str>) -> CreatableRenewers<'a> { CreatableRenewers { principal_type, principal_name, ..Default::default() } }
fn traits_77<'a>(it: CreatableRenewers<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeDelegationTokenOwner_78<'a>(principal_type: Cow<'a, str>, principal_name: Cow<'a, str>) -> DescribeDelegationTokenOwner<'a> { DescribeDelegationTokenOwner { principal_type, principal_name, ..Default::default() } }
fn traits_79<'a>(it: DescribeDelegationTokenOwner<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedDelegationToken_80<'a>(principal_type: Cow<'a, str>, principal_name: Cow<'a, str>, token_requester_principal_type: Cow<'a, str>, token_requester_principal_name: Cow<'a, str>, issue_timestamp: i64, expiry_timestamp: i64, max_timestamp: i64, token_id: Cow<'a, str>, hmac: Cow<'a, [u8]>, renewers: Array<'a, DescribedDelegationTokenRenewer<'a>>) -> DescribedDelegationToken<'a> { DescribedDelegationToken { principal_type, principal_name, token_requester_principal_type, token_requester_principal_name, issue_timestamp, expiry_timestamp, max_timestamp, token_id, hmac, renewers, ..Default::default() } }
fn traits_81<'a>(it: DescribedDelegationToken<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeletableGroupResult_82<'a>(group_id: Cow<'a, str>, error_code: i16) -> DeletableGroupResult<'a> { DeletableGroupResult { group_id, error_code, ..Default::default() } }
fn traits_83<'a>(it: DeletableGroupResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicPartitions_84<'a>(topic: Cow<'a, str>, partitions: Array<'a, i32>) -> TopicPartitions<'a> { TopicPartitions { topic, partitions, ..Default::default() } }
fn traits_85<'a>(it: TopicPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReplicaElectionResult_86<'a>(topic: Cow<'a, str>, partition_result: Array<'a, PartitionResult<'a>>) -> ReplicaElectionResult<'a> { ReplicaElectionResult { topic, partition_result, ..Default::default() } }
fn traits_87<'a>(it: ReplicaElectionResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterConfigsResource_88<'a>(resource_type: i8, resource_name: Cow<'a, str>, configs: Array<'a, streambus_proto::messages::incremental_alter_configs_request::AlterableConfig<'a>>) -> streambus_proto::messages::incremental_alter_configs_request::AlterConfigsResource<'a> { streambus_proto::messages::incremental_alter_configs_request::AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() } }
fn traits_89<'a>(it: streambus_proto::messages::incremental_alter_configs_request::AlterConfigsResource<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterConfigsResourceResponse_90<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, resource_type: i8, resource_name: Cow<'a, str>) -> streambus_proto::messages::incremental_alter_configs_response::AlterConfigsResourceResponse<'a> { streambus_proto::messages::incremental_alter_configs_response::AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name, ..Default::default() } }
fn traits_91<'a>(it: streambus_proto::messages::incremental_alter_configs_response::AlterConfigsResourceResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReassignableTopic_92<'a>(name: Cow<'a, str>, partitions: Array<'a, ReassignablePartition<'a>>) -> ReassignableTopic<'a> { ReassignableTopic { name, partitions, ..Default::default() } }
fn traits_93<'a>(it: ReassignableTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReassignableTopicResponse_94<'a>(name: Cow<'a, str>, partitions: Array<'a, ReassignablePartitionResponse<'a>>) -> ReassignableTopicResponse<'a> { ReassignableTopicResponse { name, partitions, ..Default::default() } }
fn traits_95<'a>(it: ReassignableTopicResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListPartitionReassignmentsTopics_96<'a>(name: Cow<'a, str>, partition_indexes: Array<'a, i32>) -> ListPartitionReassignmentsTopics<'a> { ListPartitionReassignmentsTopics { name, partition_indexes, ..Default::default() } }
fn traits_97<'a>(it: ListPartitionReassignmentsTopics<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OngoingTopicReassignment_98<'a>(name: Cow<'a, str>, partitions: Array<'a, OngoingPartitionReassignment<'a>>) -> OngoingTopicReassignment<'a> { OngoingTopicReassignment { name, partitions, ..Default::default() } }
fn traits_99<'a>(it: OngoingTopicReassignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetDeleteRequestTopic_100<'a>(name: Cow<'a, str>, partitions: Array<'a, OffsetDeleteRequestPartition>) -> OffsetDeleteRequestTopic<'a> { OffsetDeleteRequestTopic { name, partitions, ..Default::default() } }
fn traits_101<'a>(it: OffsetDeleteRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetDeleteResponseTopic_102<'a>(name: Cow<'a, str>, partitions: Array<'a, OffsetDeleteResponsePartition>) -> OffsetDeleteResponseTopic<'a> { OffsetDeleteResponseTopic { name, partitions, ..Default::default() } }
fn traits_103<'a>(it: OffsetDeleteResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ComponentData_104<'a>(entity_type: Cow<'a, str>, match_type: i8, r#match: Option<Cow<'a, str>>) -> ComponentData<'a> { ComponentData { entity_type, match_type, r#match, ..Default::default() } }
fn traits_105<'a>(it: ComponentData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EntryData_106<'a>(entity: Array<'a, EntityData<'a>>, values: Array<'a, ValueData<'a>>) -> EntryData<'a> { EntryData { entity, values, ..Default::default() } }
fn traits_107<'a>(it: EntryData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EntryData_108<'a>(entity: Array<'a, streambus_proto::messages::alter_client_quotas_request::EntityData<'a>>, ops: Array<'a, OpData<'a>>) -> streambus_proto::messages::alter_client_quotas_request::EntryData<'a> { streambus_proto::messages::alter_client_quotas_request::EntryData { entity, ops, ..Default::default() } }
fn traits_109<'a>(it: streambus_proto::messages::alter_client_quotas_request::EntryData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EntryData_110<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, entity: Array<'a, streambus_proto::messages::alter_client_quotas_response::EntityData<'a>>) -> streambus_proto::messages::alter_client_quotas_response::EntryData<'a> { streambus_proto::messages::alter_client_quotas_response::EntryData { error_code, error_message, entity, ..Default::default() } }
fn traits_111<'a>(it: streambus_proto::messages::alter_client_quotas_response::EntryData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn UserName_112<'a>(name: Cow<'a, str>) -> UserName<'a> { UserName { name, ..Default::default() } }
fn traits_113<'a>(it: UserName<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeUserScramCredentialsResult_114<'a>(user: Cow<'a, str>, error_code: i16, error_message: Option<Cow<'a, str>>, credential_infos: Array<'a, CredentialInfo>) -> DescribeUserScramCredentialsResult<'a> { DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos, ..Default::default() } }
fn traits_115<'a>(it: DescribeUserScramCredentialsResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ScramCredentialDeletion_116<'a>(name: Cow<'a, str>, mechanism: i8) -> ScramCredentialDeletion<'a> { ScramCredentialDeletion { name, mechanism, ..Default::default() } }
fn traits_117<'a>(it: ScramCredentialDeletion<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ScramCredentialUpsertion_118<'a>(name: Cow<'a, str>, mechanism: i8, iterations: i32, salt: Cow<'a, [u8]>, salted_password: Cow<'a, [u8]>) -> ScramCredentialUpsertion<'a> { ScramCredentialUpsertion { name, mechanism, iterations, salt, salted_password, ..Default::default() } }
fn traits_119<'a>(it: ScramCredentialUpsertion<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterUserScramCredentialsResult_120<'a>(user: Cow<'a, str>, error_code: i16, error_message: Option<Cow<'a, str>>) -> AlterUserScramCredentialsResult<'a> { AlterUserScramCredentialsResult { user, error_code, error_message, ..Default::default() } }
fn traits_121<'a>(it: AlterUserScramCredentialsResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicData_122<'a>(topic_name: Cow<'a, str>, partitions: Array<'a, PartitionData>) -> TopicData<'a> { TopicData { topic_name, partitions, ..Default::default() } }
fn traits_123<'a>(it: TopicData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicData_124<'a>(topic_name: Cow<'a, str>, partitions: Array<'a, streambus_proto::messages::describe_quorum_response::PartitionData<'a>>) -> streambus_proto::messages::describe_quorum_response::TopicData<'a> { streambus_proto::messages::describe_quorum_response::TopicData { topic_name, partitions, ..Default::default() } }
fn traits_125<'a>(it: streambus_proto::messages::describe_quorum_response::TopicData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Node_126<'a>(node_id: i32, listeners: Array<'a, Listener<'a>>) -> Node<'a> { Node { node_id, listeners, ..Default::default() } }
fn traits_127<'a>(it: Node<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FeatureUpdateKey_128<'a>(feature: Cow<'a, str>, max_version_level: i16, allow_downgrade: bool, upgrade_type: i8) -> FeatureUpdateKey<'a> { FeatureUpdateKey { feature, max_version_level, allow_downgrade, upgrade_type, ..Default::default() } }
fn traits_129<'a>(it: FeatureUpdateKey<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn UpdatableFeatureResult_130<'a>(feature: Cow<'a, str>, error_code: i16, error_message: Option<Cow<'a, str>>) -> UpdatableFeatureResult<'a> { UpdatableFeatureResult { feature, error_code, error_message, ..Default::default() } }
fn traits_131<'a>(it: UpdatableFeatureResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeClusterBroker_132<'a>(broker_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>, is_fenced: bool) -> DescribeClusterBroker<'a> { DescribeClusterBroker { broker_id, host, port, rack, is_fenced, ..Default::default() } }
fn traits_133<'a>(it: DescribeClusterBroker<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicRequest_134<'a>(name: Cow<'a, str>, partition_indexes: Array<'a, i32>) -> TopicRequest<'a> { TopicRequest { name, partition_indexes, ..Default::default() } }
fn traits_135<'a>(it: TopicRequest<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicResponse_136<'a>(name: Cow<'a, str>, partitions: Array<'a, PartitionResponse<'a>>) -> TopicResponse<'a> { TopicResponse { name, partitions, ..Default::default() } }
fn traits_137<'a>(it: TopicResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TransactionState_138<'a>(error_code: i16, transactional_id: Cow<'a, str>, transaction_state: Cow<'a, str>, transaction_timeout_ms: i32, transaction_start_time_ms: i64, producer_id: i64, producer_epoch: i16, topics: Array<'a, streambus_proto::messages::describe_transactions_response::TopicData<'a>>) -> TransactionState<'a> { TransactionState { error_code, transactional_id, transaction_state, transaction_timeout_ms, transaction_start_time_ms, producer_id, producer_epoch, topics, ..Default::default() } }
fn traits_139<'a>(it: TransactionState<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TransactionState_140<'a>(transactional_id: Cow<'a, str>, producer_id: i64, transaction_state: Cow<'a, str>) -> streambus_proto::messages::list_transactions_response::TransactionState<'a> { streambus_proto::messages::list_transactions_response::TransactionState { transactional_id, producer_id, transaction_state, ..Default::default() } }
fn traits_141<'a>(it: streambus_proto::messages::list_transactions_response::TransactionState<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Assignment_142<'a>(topic_partitions: Array<'a, streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions<'a>>) -> Assignment<'a> { Assignment { topic_partitions, ..Default::default() } }
fn traits_143<'a>(it: Assignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedGroup_144<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, group_epoch: i32, assignment_epoch: i32, assignor_name: Cow<'a, str>, members: Array<'a, Member<'a>>, authorized_operations: i32) -> streambus_proto::messages::consumer_group_describe_response::DescribedGroup<'a> { streambus_proto::messages::consumer_group_describe_response::DescribedGroup { error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, assignor_name, members, authorized_operations, ..Default::default() } }
fn traits_145<'a>(it: streambus_proto::messages::consumer_group_describe_response::DescribedGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConfigResource_146<'a>(resource_name: Cow<'a, str>, resource_type: i8) -> ConfigResource<'a> { ConfigResource { resource_name, resource_type, ..Default::default() } }
fn traits_147<'a>(it: ConfigResource<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicRequest_148<'a>(name: Cow<'a, str>) -> streambus_proto::messages::describe_topic_partitions_request::TopicRequest<'a> { streambus_proto::messages::describe_topic_partitions_request::TopicRequest { name, ..Default::default() } }
fn traits_149<'a>(it: streambus_proto::messages::describe_topic_partitions_request::TopicRequest<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Cursor_150<'a>(topic_name: Cow<'a, str>, partition_index: i32) -> Cursor<'a> { Cursor { topic_name, partition_index, ..Default::default() } }
fn traits_151<'a>(it: Cursor<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeTopicPartitionsResponseTopic_152<'a>(error_code: i16, name: Option<Cow<'a, str>>, topic_id: TopicId, is_internal: bool, partitions: Array<'a, DescribeTopicPartitionsResponsePartition<'a>>, topic_authorized_operations: i32) -> DescribeTopicPartitionsResponseTopic<'a> { DescribeTopicPartitionsResponseTopic { error_code, name, topic_id, is_internal, partitions, topic_authorized_operations, ..Default::default() } }
fn traits_153<'a>(it: DescribeTopicPartitionsResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Cursor_154<'a>(topic_name: Cow<'a, str>, partition_index: i32) -> streambus_proto::messages::describe_topic_partitions_response::Cursor<'a> { streambus_proto::messages::describe_topic_partitions_response::Cursor { topic_name, partition_index, ..Default::default() } }
fn traits_155<'a>(it: streambus_proto::messages::describe_topic_partitions_response::Cursor<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Assignment_156<'a>(topic_partitions: Array<'a, streambus_proto::messages::share_group_heartbeat_response::TopicPartitions<'a>>) -> streambus_proto::messages::share_group_heartbeat_response::Assignment<'a> { streambus_proto::messages::share_group_heartbeat_response::Assignment { topic_partitions, ..Default::default() } }
fn traits_157<'a>(it: streambus_proto::messages::share_group_heartbeat_response::Assignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedGroup_158<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, group_id: Cow<'a, str>, group_state: Cow<'a, str>, group_epoch: i32, assignment_epoch: i32, assignor_name: Cow<'a, str>, members: Array<'a, streambus_proto::messages::share_group_describe_response::Member<'a>>, authorized_operations: i32) -> streambus_proto::messages::share_group_describe_response::DescribedGroup<'a> { streambus_proto::messages::share_group_describe_response::DescribedGroup { error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, assignor_name, members, authorized_operations, ..Default::default() } }
fn traits_159<'a>(it: streambus_proto::messages::share_group_describe_response::DescribedGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchTopic_160<'a>(topic_id: TopicId, partitions: Array<'a, FetchPartition<'a>>) -> FetchTopic<'a> { FetchTopic { topic_id, partitions, ..Default::default() } }
fn traits_161<'a>(it: FetchTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ForgottenTopic_162<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> ForgottenTopic<'a> { ForgottenTopic { topic_id, partitions, ..Default::default() } }
fn traits_163<'a>(it: ForgottenTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareFetchableTopicResponse_164<'a>(topic_id: TopicId, partitions: Array<'a, streambus_proto::messages::share_fetch_response::PartitionData<'a>>) -> ShareFetchableTopicResponse<'a> { ShareFetchableTopicResponse { topic_id, partitions, ..Default::default() } }
fn traits_165<'a>(it: ShareFetchableTopicResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn NodeEndpoint_166<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> NodeEndpoint<'a> { NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn traits_167<'a>(it: NodeEndpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AcknowledgeTopic_168<'a>(topic_id: TopicId, partitions: Array<'a, AcknowledgePartition<'a>>) -> AcknowledgeTopic<'a> { AcknowledgeTopic { topic_id, partitions, ..Default::default() } }
fn traits_169<'a>(it: AcknowledgeTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareAcknowledgeTopicResponse_170<'a>(topic_id: TopicId, partitions: Array<'a, streambus_proto::messages::share_acknowledge_response::PartitionData<'a>>) -> ShareAcknowledgeTopicResponse<'a> { ShareAcknowledgeTopicResponse { topic_id, partitions, ..Default::default() } }
fn traits_171<'a>(it: ShareAcknowledgeTopicResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn NodeEndpoint_172<'a>(node_id: i32, host: Cow<'a, str>, port: i32, rack: Option<Cow<'a, str>>) -> streambus_proto::messages::share_acknowledge_response::NodeEndpoint<'a> { streambus_proto::messages::share_acknowledge_response::NodeEndpoint { node_id, host, port, rack, ..Default::default() } }
fn traits_173<'a>(it: streambus_proto::messages::share_acknowledge_response::NodeEndpoint<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Listener_174<'a>(name: Cow<'a, str>, host: Cow<'a, str>, port: u16) -> streambus_proto::messages::add_raft_voter_request::Listener<'a> { streambus_proto::messages::add_raft_voter_request::Listener { name, host, port, ..Default::default() } }
fn traits_175<'a>(it: streambus_proto::messages::add_raft_voter_request::Listener<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeShareGroupOffsetsRequestGroup_176<'a>(group_id: Cow<'a, str>, topics: Option<Array<'a, DescribeShareGroupOffsetsRequestTopic<'a>>>) -> DescribeShareGroupOffsetsRequestGroup<'a> { DescribeShareGroupOffsetsRequestGroup { group_id, topics, ..Default::default() } }
fn traits_177<'a>(it: DescribeShareGroupOffsetsRequestGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeShareGroupOffsetsResponseGroup_178<'a>(group_id: Cow<'a, str>, topics: Array<'a, DescribeShareGroupOffsetsResponseTopic<'a>>, error_code: i16, error_message: Option<Cow<'a, str>>) -> DescribeShareGroupOffsetsResponseGroup<'a> { DescribeShareGroupOffsetsResponseGroup { group_id, topics, error_code, error_message, ..Default::default() } }
fn traits_179<'a>(it: DescribeShareGroupOffsetsResponseGroup<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterShareGroupOffsetsRequestTopic_180<'a>(topic_name: Cow<'a, str>, partitions: Array<'a, AlterShareGroupOffsetsRequestPartition>) -> AlterShareGroupOffsetsRequestTopic<'a> { AlterShareGroupOffsetsRequestTopic { topic_name, partitions, ..Default::default() } }
fn traits_181<'a>(it: AlterShareGroupOffsetsRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterShareGroupOffsetsResponseTopic_182<'a>(topic_name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, AlterShareGroupOffsetsResponsePartition<'a>>) -> AlterShareGroupOffsetsResponseTopic<'a> { AlterShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions, ..Default::default() } }
fn traits_183<'a>(it: AlterShareGroupOffsetsResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteShareGroupOffsetsRequestTopic_184<'a>(topic_name: Cow<'a, str>) -> DeleteShareGroupOffsetsRequestTopic<'a> { DeleteShareGroupOffsetsRequestTopic { topic_name, ..Default::default() } }
fn traits_185<'a>(it: DeleteShareGroupOffsetsRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteShareGroupOffsetsResponseTopic_186<'a>(topic_name: Cow<'a, str>, topic_id: TopicId, error_code: i16, error_message: Option<Cow<'a, str>>) -> DeleteShareGroupOffsetsResponseTopic<'a> { DeleteShareGroupOffsetsResponseTopic { topic_name, topic_id, error_code, error_message, ..Default::default() } }
fn traits_187<'a>(it: DeleteShareGroupOffsetsResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ExportedTopic_188<'a>(name: Cow<'a, str>, initial_partitions: i32, partitions: Array<'a, ExportedPartition<'a>>) -> ExportedTopic<'a> { ExportedTopic { name, initial_partitions, partitions, ..Default::default() } }
fn traits_189<'a>(it: ExportedTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportedTopic_190<'a>(name: Cow<'a, str>, initial_partitions: i32, partitions: Array<'a, ImportedPartition<'a>>) -> ImportedTopic<'a> { ImportedTopic { name, initial_partitions, partitions, ..Default::default() } }
fn traits_191<'a>(it: ImportedTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportedTopicResult_192<'a>(name: Cow<'a, str>, partitions: Array<'a, ImportedPartitionResult>) -> ImportedTopicResult<'a> { ImportedTopicResult { name, partitions, ..Default::default() } }
fn traits_193<'a>(it: ImportedTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FoundHeader_194<'a>(key: Cow<'a, [u8]>, value: Option<Cow<'a, [u8]>>) -> FoundHeader<'a> { FoundHeader { key, value, ..Default::default() } }
fn traits_195<'a>(it: FoundHeader<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReportedProblem_196<'a>(code: Cow<'a, str>, is_severe: bool, message: Cow<'a, str>) -> ReportedProblem<'a> { ReportedProblem { code, is_severe, message, ..Default::default() } }
fn traits_197<'a>(it: ReportedProblem<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedTenant_198<'a>(id: Cow<'a, str>, name: Cow<'a, str>, status: i8, metadata: Array<'a, DescribedNote<'a>>, admins: Array<'a, Cow<'a, str>>, quotas: Array<'a, i64>) -> DescribedTenant<'a> { DescribedTenant { id, name, status, metadata, admins, quotas, ..Default::default() } }
fn traits_199<'a>(it: DescribedTenant<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TenantNote_200<'a>(key: Cow<'a, str>, value: Cow<'a, str>) -> TenantNote<'a> { TenantNote { key, value, ..Default::default() } }
fn traits_201<'a>(it: TenantNote<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TenantQuota_202<'a>(name: Cow<'a, str>, value: i64) -> TenantQuota<'a> { TenantQuota { name, value, ..Default::default() } }
fn traits_203<'a>(it: TenantQuota<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn QuotaUse_204<'a>(name: Cow<'a, str>, limit: i64, used: i64) -> QuotaUse<'a> { QuotaUse { name, limit, used, ..Default::default() } }
fn traits_205<'a>(it: QuotaUse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedLink_206<'a>(name: Cow<'a, str>, revision: i64, options: Array<'a, DescribedLinkOption<'a>>, has_secret: bool, secret: Option<Cow<'a, [u8]>>) -> DescribedLink<'a> { DescribedLink { name, revision, options, has_secret, secret, ..Default::default() } }
fn traits_207<'a>(it: DescribedLink<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedMirror_208<'a>(name: Cow<'a, str>, topic_id: TopicId, partition_count: i32, state: i8, link: Cow<'a, str>, source_cluster: Cow<'a, str>, source_topic_id: TopicId, reason: Cow<'a, str>, forks: Array<'a, DescribedFork<'a>>) -> DescribedMirror<'a> { DescribedMirror { name, topic_id, partition_count, state, link, source_cluster, source_topic_id, reason, forks, ..Default::default() } }
fn traits_209<'a>(it: DescribedMirror<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LinkOption_210<'a>(name: Cow<'a, str>, value: Cow<'a, str>) -> LinkOption<'a> { LinkOption { name, value, ..Default::default() } }
fn traits_211<'a>(it: LinkOption<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorTopicConfig_212<'a>(name: Cow<'a, str>, value: Cow<'a, str>) -> MirrorTopicConfig<'a> { MirrorTopicConfig { name, value, ..Default::default() } }
fn traits_213<'a>(it: MirrorTopicConfig<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorAppendPartition_214<'a>(topic_id: TopicId, partition: i32, expected_end: i64, log_start: i64, records: Records<'a>) -> MirrorAppendPartition<'a> { MirrorAppendPartition { topic_id, partition, expected_end, log_start, records, ..Default::default() } }
fn traits_215<'a>(it: MirrorAppendPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorAppendResult_216<'a>(topic_id: TopicId, partition: i32, error_code: i16, error_message: Option<Cow<'a, str>>, log_start: i64, log_end: i64, last_epoch: i32, high_watermark: i64, last_stable_offset: i64) -> MirrorAppendResult<'a> { MirrorAppendResult { topic_id, partition, error_code, error_message, log_start, log_end, last_epoch, high_watermark, last_stable_offset, ..Default::default() } }
fn traits_217<'a>(it: MirrorAppendResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ExportedUser_218<'a>(name: Cow<'a, str>, credentials: Array<'a, ExportedCredential<'a>>) -> ExportedUser<'a> { ExportedUser { name, credentials, ..Default::default() } }
fn traits_219<'a>(it: ExportedUser<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportedCredential_220<'a>(mechanism: i8, iterations: i32, salt: Cow<'a, [u8]>, stored_key: Cow<'a, [u8]>, server_key: Cow<'a, [u8]>) -> ImportedCredential<'a> { ImportedCredential { mechanism, iterations, salt, stored_key, server_key, ..Default::default() } }
fn traits_221<'a>(it: ImportedCredential<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchPartition_222(partition: i32, current_leader_epoch: i32, fetch_offset: i64, last_fetched_epoch: i32, log_start_offset: i64, partition_max_bytes: i32, replica_directory_id: TopicId, high_watermark: i64) -> streambus_proto::messages::fetch_request::FetchPartition { streambus_proto::messages::fetch_request::FetchPartition { partition, current_leader_epoch, fetch_offset, last_fetched_epoch, log_start_offset, partition_max_bytes, replica_directory_id, high_watermark, ..Default::default() } }
fn traits_223(it: streambus_proto::messages::fetch_request::FetchPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_224<'a>(it: streambus_proto::messages::fetch_request::FetchPartition) -> impl Element<'a> { it }
fn OffsetCommitRequestPartition_225<'a>(partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, committed_metadata: Option<Cow<'a, str>>) -> OffsetCommitRequestPartition<'a> { OffsetCommitRequestPartition { partition_index, committed_offset, committed_leader_epoch, committed_metadata, ..Default::default() } }
fn traits_226<'a>(it: OffsetCommitRequestPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetCommitResponsePartition_227(partition_index: i32, error_code: i16) -> OffsetCommitResponsePartition { OffsetCommitResponsePartition { partition_index, error_code, ..Default::default() } }
fn traits_228(it: OffsetCommitResponsePartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_229<'a>(it: OffsetCommitResponsePartition) -> impl Element<'a> { it }
fn PartitionProduceData_230<'a>(index: i32, records: Records<'a>) -> PartitionProduceData<'a> { PartitionProduceData { index, records, ..Default::default() } }
fn traits_231<'a>(it: PartitionProduceData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PartitionProduceResponse_232<'a>(index: i32, error_code: i16, base_offset: i64, log_append_time_ms: i64, log_start_offset: i64, record_errors: Array<'a, BatchIndexAndErrorMessage<'a>>, error_message: Option<Cow<'a, str>>, current_leader: LeaderIdAndEpoch) -> PartitionProduceResponse<'a> { PartitionProduceResponse { index, error_code, base_offset, log_append_time_ms, log_start_offset, record_errors, error_message, current_leader, ..Default::default() } }
fn traits_233<'a>(it: PartitionProduceResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PartitionData_234<'a>(partition_index: i32, error_code: i16, high_watermark: i64, last_stable_offset: i64, log_start_offset: i64, diverging_epoch: streambus_proto::messages::fetch_response::EpochEndOffset, current_leader: streambus_proto::messages::fetch_response::LeaderIdAndEpoch, snapshot_id: SnapshotId, aborted_transactions: Option<Array<'a, AbortedTransaction>>, preferred_read_replica: i32, records: Records<'a>) -> streambus_proto::messages::fetch_response::PartitionData<'a> { streambus_proto::messages::fetch_response::PartitionData { partition_index, error_code, high_watermark, last_stable_offset, log_start_offset, diverging_epoch, current_leader, snapshot_id, aborted_transactions, preferred_read_replica, records, ..Default::default() } }
fn traits_235<'a>(it: streambus_proto::messages::fetch_response::PartitionData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListOffsetsPartition_236(partition_index: i32, current_leader_epoch: i32, timestamp: i64) -> ListOffsetsPartition { ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() } }
fn traits_237(it: ListOffsetsPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_238<'a>(it: ListOffsetsPartition) -> impl Element<'a> { it }
fn ListOffsetsPartitionResponse_239(partition_index: i32, error_code: i16, timestamp: i64, offset: i64, leader_epoch: i32) -> ListOffsetsPartitionResponse { ListOffsetsPartitionResponse { partition_index, error_code, timestamp, offset, leader_epoch, ..Default::default() } }
fn traits_240(it: ListOffsetsPartitionResponse) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_241<'a>(it: ListOffsetsPartitionResponse) -> impl Element<'a> { it }
fn MetadataResponsePartition_242<'a>(error_code: i16, partition_index: i32, leader_id: i32, leader_epoch: i32, replica_nodes: Array<'a, i32>, isr_nodes: Array<'a, i32>, offline_replicas: Array<'a, i32>) -> MetadataResponsePartition<'a> { MetadataResponsePartition { error_code, partition_index, leader_id, leader_epoch, replica_nodes, isr_nodes, offline_replicas, ..Default::default() } }
fn traits_243<'a>(it: MetadataResponsePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchRequestTopics_244<'a>(name: Cow<'a, str>, topic_id: TopicId, partition_indexes: Array<'a, i32>) -> OffsetFetchRequestTopics<'a> { OffsetFetchRequestTopics { name, topic_id, partition_indexes, ..Default::default() } }
fn traits_245<'a>(it: OffsetFetchRequestTopics<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchResponsePartition_246<'a>(partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, metadata: Option<Cow<'a, str>>, error_code: i16) -> OffsetFetchResponsePartition<'a> { OffsetFetchResponsePartition { partition_index, committed_offset, committed_leader_epoch, metadata, error_code, ..Default::default() } }
fn traits_247<'a>(it: OffsetFetchResponsePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetFetchResponseTopics_248<'a>(name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, OffsetFetchResponsePartitions<'a>>) -> OffsetFetchResponseTopics<'a> { OffsetFetchResponseTopics { name, topic_id, partitions, ..Default::default() } }
fn traits_249<'a>(it: OffsetFetchResponseTopics<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedGroupMember_250<'a>(member_id: Cow<'a, str>, group_instance_id: Option<Cow<'a, str>>, client_id: Cow<'a, str>, client_host: Cow<'a, str>, member_metadata: Cow<'a, [u8]>, member_assignment: Cow<'a, [u8]>) -> DescribedGroupMember<'a> { DescribedGroupMember { member_id, group_instance_id, client_id, client_host, member_metadata, member_assignment, ..Default::default() } }
fn traits_251<'a>(it: DescribedGroupMember<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatableReplicaAssignment_252<'a>(partition_index: i32, broker_ids: Array<'a, i32>) -> CreatableReplicaAssignment<'a> { CreatableReplicaAssignment { partition_index, broker_ids, ..Default::default() } }
fn traits_253<'a>(it: CreatableReplicaAssignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatableTopicConfig_254<'a>(name: Cow<'a, str>, value: Option<Cow<'a, str>>) -> CreatableTopicConfig<'a> { CreatableTopicConfig { name, value, ..Default::default() } }
fn traits_255<'a>(it: CreatableTopicConfig<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatableTopicConfigs_256<'a>(name: Cow<'a, str>, value: Option<Cow<'a, str>>, read_only: bool, config_source: i8, is_sensitive: bool) -> CreatableTopicConfigs<'a> { CreatableTopicConfigs { name, value, read_only, config_source, is_sensitive, ..Default::default() } }
fn traits_257<'a>(it: CreatableTopicConfigs<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteRecordsPartition_258(partition_index: i32, offset: i64) -> DeleteRecordsPartition { DeleteRecordsPartition { partition_index, offset, ..Default::default() } }
fn traits_259(it: DeleteRecordsPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_260<'a>(it: DeleteRecordsPartition) -> impl Element<'a> { it }
fn DeleteRecordsPartitionResult_261(partition_index: i32, low_watermark: i64, error_code: i16) -> DeleteRecordsPartitionResult { DeleteRecordsPartitionResult { partition_index, low_watermark, error_code, ..Default::default() } }
fn traits_262(it: DeleteRecordsPartitionResult) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_263<'a>(it: DeleteRecordsPartitionResult) -> impl Element<'a> { it }
fn OffsetForLeaderPartition_264(partition: i32, current_leader_epoch: i32, leader_epoch: i32) -> OffsetForLeaderPartition { OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch, ..Default::default() } }
fn traits_265(it: OffsetForLeaderPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_266<'a>(it: OffsetForLeaderPartition) -> impl Element<'a> { it }
fn EpochEndOffset_267(error_code: i16, partition: i32, leader_epoch: i32, end_offset: i64) -> EpochEndOffset { EpochEndOffset { error_code, partition, leader_epoch, end_offset, ..Default::default() } }
fn traits_268(it: EpochEndOffset) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_269<'a>(it: EpochEndOffset) -> impl Element<'a> { it }
fn AddPartitionsToTxnPartitionResult_270(partition_index: i32, partition_error_code: i16) -> AddPartitionsToTxnPartitionResult { AddPartitionsToTxnPartitionResult { partition_index, partition_error_code, ..Default::default() } }
fn traits_271(it: AddPartitionsToTxnPartitionResult) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_272<'a>(it: AddPartitionsToTxnPartitionResult) -> impl Element<'a> { it }
fn WritableTxnMarkerTopic_273<'a>(name: Cow<'a, str>, partition_indexes: Array<'a, i32>) -> WritableTxnMarkerTopic<'a> { WritableTxnMarkerTopic { name, partition_indexes, ..Default::default() } }
fn traits_274<'a>(it: WritableTxnMarkerTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn WritableTxnMarkerTopicResult_275<'a>(name: Cow<'a, str>, partitions: Array<'a, WritableTxnMarkerPartitionResult>) -> WritableTxnMarkerTopicResult<'a> { WritableTxnMarkerTopicResult { name, partitions, ..Default::default() } }
fn traits_276<'a>(it: WritableTxnMarkerTopicResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TxnOffsetCommitRequestPartition_277<'a>(partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, committed_metadata: Option<Cow<'a, str>>) -> TxnOffsetCommitRequestPartition<'a> { TxnOffsetCommitRequestPartition { partition_index, committed_offset, committed_leader_epoch, committed_metadata, ..Default::default() } }
fn traits_278<'a>(it: TxnOffsetCommitRequestPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TxnOffsetCommitResponsePartition_279(partition_index: i32, error_code: i16) -> TxnOffsetCommitResponsePartition { TxnOffsetCommitResponsePartition { partition_index, error_code, ..Default::default() } }
fn traits_280(it: TxnOffsetCommitResponsePartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_281<'a>(it: TxnOffsetCommitResponsePartition) -> impl Element<'a> { it }
fn AclDescription_282<'a>(principal: Cow<'a, str>, host: Cow<'a, str>, operation: i8, permission_type: i8) -> AclDescription<'a> { AclDescription { principal, host, operation, permission_type, ..Default::default() } }
fn traits_283<'a>(it: AclDescription<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DeleteAclsMatchingAcl_284<'a>(error_code: i16, error_message: Option<Cow<'a, str>>, resource_type: i8, resource_name: Cow<'a, str>, pattern_type: i8, principal: Cow<'a, str>, host: Cow<'a, str>, operation: i8, permission_type: i8) -> DeleteAclsMatchingAcl<'a> { DeleteAclsMatchingAcl { error_code, error_message, resource_type, resource_name, pattern_type, principal, host, operation, permission_type, ..Default::default() } }
fn traits_285<'a>(it: DeleteAclsMatchingAcl<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeConfigsResourceResult_286<'a>(name: Cow<'a, str>, value: Option<Cow<'a, str>>, read_only: bool, config_source: i8, is_sensitive: bool, synonyms: Array<'a, DescribeConfigsSynonym<'a>>, config_type: i8, documentation: Option<Cow<'a, str>>) -> DescribeConfigsResourceResult<'a> { DescribeConfigsResourceResult { name, value, read_only, config_source, is_sensitive, synonyms, config_type, documentation, ..Default::default() } }
fn traits_287<'a>(it: DescribeConfigsResourceResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterableConfig_288<'a>(name: Cow<'a, str>, value: Option<Cow<'a, str>>) -> AlterableConfig<'a> { AlterableConfig { name, value, ..Default::default() } }
fn traits_289<'a>(it: AlterableConfig<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterReplicaLogDirTopic_290<'a>(name: Cow<'a, str>, partitions: Array<'a, i32>) -> AlterReplicaLogDirTopic<'a> { AlterReplicaLogDirTopic { name, partitions, ..Default::default() } }
fn traits_291<'a>(it: AlterReplicaLogDirTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterReplicaLogDirPartitionResult_292(partition_index: i32, error_code: i16) -> AlterReplicaLogDirPartitionResult { AlterReplicaLogDirPartitionResult { partition_index, error_code, ..Default::default() } }
fn traits_293(it: AlterReplicaLogDirPartitionResult) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_294<'a>(it: AlterReplicaLogDirPartitionResult) -> impl Element<'a> { it }
fn DescribeLogDirsTopic_295<'a>(name: Cow<'a, str>, partitions: Array<'a, DescribeLogDirsPartition>) -> DescribeLogDirsTopic<'a> { DescribeLogDirsTopic { name, partitions, ..Default::default() } }
fn traits_296<'a>(it: DescribeLogDirsTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CreatePartitionsAssignment_297<'a>(broker_ids: Array<'a, i32>) -> CreatePartitionsAssignment<'a> { CreatePartitionsAssignment { broker_ids, ..Default::default() } }
fn traits_298<'a>(it: CreatePartitionsAssignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedDelegationTokenRenewer_299<'a>(principal_type: Cow<'a, str>, principal_name: Cow<'a, str>) -> DescribedDelegationTokenRenewer<'a> { DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() } }
fn traits_300<'a>(it: DescribedDelegationTokenRenewer<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PartitionResult_301<'a>(partition_id: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> PartitionResult<'a> { PartitionResult { partition_id, error_code, error_message, ..Default::default() } }
fn traits_302<'a>(it: PartitionResult<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterableConfig_303<'a>(name: Cow<'a, str>, config_operation: i8, value: Option<Cow<'a, str>>) -> streambus_proto::messages::incremental_alter_configs_request::AlterableConfig<'a> { streambus_proto::messages::incremental_alter_configs_request::AlterableConfig { name, config_operation, value, ..Default::default() } }
fn traits_304<'a>(it: streambus_proto::messages::incremental_alter_configs_request::AlterableConfig<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReassignablePartition_305<'a>(partition_index: i32, replicas: Option<Array<'a, i32>>) -> ReassignablePartition<'a> { ReassignablePartition { partition_index, replicas, ..Default::default() } }
fn traits_306<'a>(it: ReassignablePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ReassignablePartitionResponse_307<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> ReassignablePartitionResponse<'a> { ReassignablePartitionResponse { partition_index, error_code, error_message, ..Default::default() } }
fn traits_308<'a>(it: ReassignablePartitionResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OngoingPartitionReassignment_309<'a>(partition_index: i32, replicas: Array<'a, i32>, adding_replicas: Array<'a, i32>, removing_replicas: Array<'a, i32>) -> OngoingPartitionReassignment<'a> { OngoingPartitionReassignment { partition_index, replicas, adding_replicas, removing_replicas, ..Default::default() } }
fn traits_310<'a>(it: OngoingPartitionReassignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OffsetDeleteRequestPartition_311(partition_index: i32) -> OffsetDeleteRequestPartition { OffsetDeleteRequestPartition { partition_index, ..Default::default() } }
fn traits_312(it: OffsetDeleteRequestPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_313<'a>(it: OffsetDeleteRequestPartition) -> impl Element<'a> { it }
fn OffsetDeleteResponsePartition_314(partition_index: i32, error_code: i16) -> OffsetDeleteResponsePartition { OffsetDeleteResponsePartition { partition_index, error_code, ..Default::default() } }
fn traits_315(it: OffsetDeleteResponsePartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_316<'a>(it: OffsetDeleteResponsePartition) -> impl Element<'a> { it }
fn EntityData_317<'a>(entity_type: Cow<'a, str>, entity_name: Option<Cow<'a, str>>) -> EntityData<'a> { EntityData { entity_type, entity_name, ..Default::default() } }
fn traits_318<'a>(it: EntityData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ValueData_319<'a>(key: Cow<'a, str>, value: f64) -> ValueData<'a> { ValueData { key, value, ..Default::default() } }
fn traits_320<'a>(it: ValueData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EntityData_321<'a>(entity_type: Cow<'a, str>, entity_name: Option<Cow<'a, str>>) -> streambus_proto::messages::alter_client_quotas_request::EntityData<'a> { streambus_proto::messages::alter_client_quotas_request::EntityData { entity_type, entity_name, ..Default::default() } }
fn traits_322<'a>(it: streambus_proto::messages::alter_client_quotas_request::EntityData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OpData_323<'a>(key: Cow<'a, str>, value: f64, remove: bool) -> OpData<'a> { OpData { key, value, remove, ..Default::default() } }
fn traits_324<'a>(it: OpData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EntityData_325<'a>(entity_type: Cow<'a, str>, entity_name: Option<Cow<'a, str>>) -> streambus_proto::messages::alter_client_quotas_response::EntityData<'a> { streambus_proto::messages::alter_client_quotas_response::EntityData { entity_type, entity_name, ..Default::default() } }
fn traits_326<'a>(it: streambus_proto::messages::alter_client_quotas_response::EntityData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CredentialInfo_327(mechanism: i8, iterations: i32) -> CredentialInfo { CredentialInfo { mechanism, iterations, ..Default::default() } }
fn traits_328(it: CredentialInfo) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_329<'a>(it: CredentialInfo) -> impl Element<'a> { it }
fn PartitionData_330(partition_index: i32) -> PartitionData { PartitionData { partition_index, ..Default::default() } }
fn traits_331(it: PartitionData) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_332<'a>(it: PartitionData) -> impl Element<'a> { it }
fn PartitionData_333<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, leader_id: i32, leader_epoch: i32, high_watermark: i64, current_voters: Array<'a, ReplicaState>, observers: Array<'a, ReplicaState>) -> streambus_proto::messages::describe_quorum_response::PartitionData<'a> { streambus_proto::messages::describe_quorum_response::PartitionData { partition_index, error_code, error_message, leader_id, leader_epoch, high_watermark, current_voters, observers, ..Default::default() } }
fn traits_334<'a>(it: streambus_proto::messages::describe_quorum_response::PartitionData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Listener_335<'a>(name: Cow<'a, str>, host: Cow<'a, str>, port: u16) -> Listener<'a> { Listener { name, host, port, ..Default::default() } }
fn traits_336<'a>(it: Listener<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PartitionResponse_337<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, active_producers: Array<'a, ProducerState>) -> PartitionResponse<'a> { PartitionResponse { partition_index, error_code, error_message, active_producers, ..Default::default() } }
fn traits_338<'a>(it: PartitionResponse<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicData_339<'a>(topic: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::describe_transactions_response::TopicData<'a> { streambus_proto::messages::describe_transactions_response::TopicData { topic, partitions, ..Default::default() } }
fn traits_340<'a>(it: streambus_proto::messages::describe_transactions_response::TopicData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicPartitions_341<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions<'a> { streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions { topic_id, partitions, ..Default::default() } }
fn traits_342<'a>(it: streambus_proto::messages::consumer_group_heartbeat_response::TopicPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Member_343<'a>(member_id: Cow<'a, str>, instance_id: Option<Cow<'a, str>>, rack_id: Option<Cow<'a, str>>, member_epoch: i32, client_id: Cow<'a, str>, client_host: Cow<'a, str>, subscribed_topic_names: Array<'a, Cow<'a, str>>, subscribed_topic_regex: Option<Cow<'a, str>>, assignment: streambus_proto::messages::consumer_group_describe_response::Assignment<'a>, target_assignment: streambus_proto::messages::consumer_group_describe_response::Assignment<'a>, member_type: i8) -> Member<'a> { Member { member_id, instance_id, rack_id, member_epoch, client_id, client_host, subscribed_topic_names, subscribed_topic_regex, assignment, target_assignment, member_type, ..Default::default() } }
fn traits_344<'a>(it: Member<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeTopicPartitionsResponsePartition_345<'a>(error_code: i16, partition_index: i32, leader_id: i32, leader_epoch: i32, replica_nodes: Array<'a, i32>, isr_nodes: Array<'a, i32>, eligible_leader_replicas: Option<Array<'a, i32>>, last_known_elr: Option<Array<'a, i32>>, offline_replicas: Array<'a, i32>) -> DescribeTopicPartitionsResponsePartition<'a> { DescribeTopicPartitionsResponsePartition { error_code, partition_index, leader_id, leader_epoch, replica_nodes, isr_nodes, eligible_leader_replicas, last_known_elr, offline_replicas, ..Default::default() } }
fn traits_346<'a>(it: DescribeTopicPartitionsResponsePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicPartitions_347<'a>(topic_id: TopicId, partitions: Array<'a, i32>) -> streambus_proto::messages::share_group_heartbeat_response::TopicPartitions<'a> { streambus_proto::messages::share_group_heartbeat_response::TopicPartitions { topic_id, partitions, ..Default::default() } }
fn traits_348<'a>(it: streambus_proto::messages::share_group_heartbeat_response::TopicPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Member_349<'a>(member_id: Cow<'a, str>, rack_id: Option<Cow<'a, str>>, member_epoch: i32, client_id: Cow<'a, str>, client_host: Cow<'a, str>, subscribed_topic_names: Array<'a, Cow<'a, str>>, assignment: streambus_proto::messages::share_group_describe_response::Assignment<'a>) -> streambus_proto::messages::share_group_describe_response::Member<'a> { streambus_proto::messages::share_group_describe_response::Member { member_id, rack_id, member_epoch, client_id, client_host, subscribed_topic_names, assignment, ..Default::default() } }
fn traits_350<'a>(it: streambus_proto::messages::share_group_describe_response::Member<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchPartition_351<'a>(partition_index: i32, partition_max_bytes: i32, acknowledgement_batches: Array<'a, AcknowledgementBatch<'a>>) -> FetchPartition<'a> { FetchPartition { partition_index, partition_max_bytes, acknowledgement_batches, ..Default::default() } }
fn traits_352<'a>(it: FetchPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PartitionData_353<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, acknowledge_error_code: i16, acknowledge_error_message: Option<Cow<'a, str>>, current_leader: streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch, records: Records<'a>, acquired_records: Array<'a, AcquiredRecords>) -> streambus_proto::messages::share_fetch_response::PartitionData<'a> { streambus_proto::messages::share_fetch_response::PartitionData { partition_index, error_code, error_message, acknowledge_error_code, acknowledge_error_message, current_leader, records, acquired_records, ..Default::default() } }
fn traits_354<'a>(it: streambus_proto::messages::share_fetch_response::PartitionData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AcknowledgePartition_355<'a>(partition_index: i32, acknowledgement_batches: Array<'a, streambus_proto::messages::share_acknowledge_request::AcknowledgementBatch<'a>>) -> AcknowledgePartition<'a> { AcknowledgePartition { partition_index, acknowledgement_batches, ..Default::default() } }
fn traits_356<'a>(it: AcknowledgePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PartitionData_357<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>, current_leader: streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch) -> streambus_proto::messages::share_acknowledge_response::PartitionData<'a> { streambus_proto::messages::share_acknowledge_response::PartitionData { partition_index, error_code, error_message, current_leader, ..Default::default() } }
fn traits_358<'a>(it: streambus_proto::messages::share_acknowledge_response::PartitionData<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeShareGroupOffsetsRequestTopic_359<'a>(topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> DescribeShareGroupOffsetsRequestTopic<'a> { DescribeShareGroupOffsetsRequestTopic { topic_name, partitions, ..Default::default() } }
fn traits_360<'a>(it: DescribeShareGroupOffsetsRequestTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeShareGroupOffsetsResponseTopic_361<'a>(topic_name: Cow<'a, str>, topic_id: TopicId, partitions: Array<'a, DescribeShareGroupOffsetsResponsePartition<'a>>) -> DescribeShareGroupOffsetsResponseTopic<'a> { DescribeShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions, ..Default::default() } }
fn traits_362<'a>(it: DescribeShareGroupOffsetsResponseTopic<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AlterShareGroupOffsetsRequestPartition_363(partition_index: i32, start_offset: i64) -> AlterShareGroupOffsetsRequestPartition { AlterShareGroupOffsetsRequestPartition { partition_index, start_offset, ..Default::default() } }
fn traits_364(it: AlterShareGroupOffsetsRequestPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_365<'a>(it: AlterShareGroupOffsetsRequestPartition) -> impl Element<'a> { it }
fn AlterShareGroupOffsetsResponsePartition_366<'a>(partition_index: i32, error_code: i16, error_message: Option<Cow<'a, str>>) -> AlterShareGroupOffsetsResponsePartition<'a> { AlterShareGroupOffsetsResponsePartition { partition_index, error_code, error_message, ..Default::default() } }
fn traits_367<'a>(it: AlterShareGroupOffsetsResponsePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ExportedPartition_368<'a>(partition_index: i32, progress: Cow<'a, [u8]>) -> ExportedPartition<'a> { ExportedPartition { partition_index, progress, ..Default::default() } }
fn traits_369<'a>(it: ExportedPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportedPartition_370<'a>(partition_index: i32, progress: Cow<'a, [u8]>) -> ImportedPartition<'a> { ImportedPartition { partition_index, progress, ..Default::default() } }
fn traits_371<'a>(it: ImportedPartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ImportedPartitionResult_372(partition_index: i32, error_code: i16) -> ImportedPartitionResult { ImportedPartitionResult { partition_index, error_code, ..Default::default() } }
fn traits_373(it: ImportedPartitionResult) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_374<'a>(it: ImportedPartitionResult) -> impl Element<'a> { it }
fn DescribedNote_375<'a>(key: Cow<'a, str>, value: Cow<'a, str>) -> DescribedNote<'a> { DescribedNote { key, value, ..Default::default() } }
fn traits_376<'a>(it: DescribedNote<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedLinkOption_377<'a>(name: Cow<'a, str>, value: Cow<'a, str>) -> DescribedLinkOption<'a> { DescribedLinkOption { name, value, ..Default::default() } }
fn traits_378<'a>(it: DescribedLinkOption<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedFork_379<'a>(partition: i32, offset: i64, leader_epoch: i32, aborted_count: i32, aborted: Array<'a, DescribedAbort>) -> DescribedFork<'a> { DescribedFork { partition, offset, leader_epoch, aborted_count, aborted, ..Default::default() } }
fn traits_380<'a>(it: DescribedFork<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ExportedCredential_381<'a>(mechanism: i8, iterations: i32, salt: Cow<'a, [u8]>, stored_key: Cow<'a, [u8]>, server_key: Cow<'a, [u8]>) -> ExportedCredential<'a> { ExportedCredential { mechanism, iterations, salt, stored_key, server_key, ..Default::default() } }
fn traits_382<'a>(it: ExportedCredential<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn BatchIndexAndErrorMessage_383<'a>(batch_index: i32, batch_index_error_message: Option<Cow<'a, str>>) -> BatchIndexAndErrorMessage<'a> { BatchIndexAndErrorMessage { batch_index, batch_index_error_message, ..Default::default() } }
fn traits_384<'a>(it: BatchIndexAndErrorMessage<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LeaderIdAndEpoch_385(leader_id: i32, leader_epoch: i32) -> LeaderIdAndEpoch { LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn traits_386(it: LeaderIdAndEpoch) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_387<'a>(it: LeaderIdAndEpoch) -> impl Element<'a> { it }
fn EpochEndOffset_388(epoch: i32, end_offset: i64) -> streambus_proto::messages::fetch_response::EpochEndOffset { streambus_proto::messages::fetch_response::EpochEndOffset { epoch, end_offset, ..Default::default() } }
fn traits_389(it: streambus_proto::messages::fetch_response::EpochEndOffset) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_390<'a>(it: streambus_proto::messages::fetch_response::EpochEndOffset) -> impl Element<'a> { it }
fn LeaderIdAndEpoch_391(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::fetch_response::LeaderIdAndEpoch { streambus_proto::messages::fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn traits_392(it: streambus_proto::messages::fetch_response::LeaderIdAndEpoch) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_393<'a>(it: streambus_proto::messages::fetch_response::LeaderIdAndEpoch) -> impl Element<'a> { it }
fn SnapshotId_394(end_offset: i64, epoch: i32) -> SnapshotId { SnapshotId { end_offset, epoch, ..Default::default() } }
fn traits_395(it: SnapshotId) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_396<'a>(it: SnapshotId) -> impl Element<'a> { it }
fn AbortedTransaction_397(producer_id: i64, first_offset: i64) -> AbortedTransaction { AbortedTransaction { producer_id, first_offset, ..Default::default() } }
fn traits_398(it: AbortedTransaction) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_399<'a>(it: AbortedTransaction) -> impl Element<'a> { it }
fn OffsetFetchResponsePartitions_400<'a>(partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, metadata: Option<Cow<'a, str>>, error_code: i16) -> OffsetFetchResponsePartitions<'a> { OffsetFetchResponsePartitions { partition_index, committed_offset, committed_leader_epoch, metadata, error_code, ..Default::default() } }
fn traits_401<'a>(it: OffsetFetchResponsePartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn WritableTxnMarkerPartitionResult_402(partition_index: i32, error_code: i16) -> WritableTxnMarkerPartitionResult { WritableTxnMarkerPartitionResult { partition_index, error_code, ..Default::default() } }
fn traits_403(it: WritableTxnMarkerPartitionResult) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_404<'a>(it: WritableTxnMarkerPartitionResult) -> impl Element<'a> { it }
fn DescribeConfigsSynonym_405<'a>(name: Cow<'a, str>, value: Option<Cow<'a, str>>, source: i8) -> DescribeConfigsSynonym<'a> { DescribeConfigsSynonym { name, value, source, ..Default::default() } }
fn traits_406<'a>(it: DescribeConfigsSynonym<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribeLogDirsPartition_407(partition_index: i32, partition_size: i64, offset_lag: i64, is_future_key: bool) -> DescribeLogDirsPartition { DescribeLogDirsPartition { partition_index, partition_size, offset_lag, is_future_key, ..Default::default() } }
fn traits_408(it: DescribeLogDirsPartition) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_409<'a>(it: DescribeLogDirsPartition) -> impl Element<'a> { it }
fn ReplicaState_410(replica_id: i32, replica_directory_id: TopicId, log_end_offset: i64, last_fetch_timestamp: i64, last_caught_up_timestamp: i64) -> ReplicaState { ReplicaState { replica_id, replica_directory_id, log_end_offset, last_fetch_timestamp, last_caught_up_timestamp, ..Default::default() } }
fn traits_411(it: ReplicaState) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_412<'a>(it: ReplicaState) -> impl Element<'a> { it }
fn ProducerState_413(producer_id: i64, producer_epoch: i32, last_sequence: i32, last_timestamp: i64, coordinator_epoch: i32, current_txn_start_offset: i64) -> ProducerState { ProducerState { producer_id, producer_epoch, last_sequence, last_timestamp, coordinator_epoch, current_txn_start_offset, ..Default::default() } }
fn traits_414(it: ProducerState) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_415<'a>(it: ProducerState) -> impl Element<'a> { it }
fn Assignment_416<'a>(topic_partitions: Array<'a, streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a>>) -> streambus_proto::messages::consumer_group_describe_response::Assignment<'a> { streambus_proto::messages::consumer_group_describe_response::Assignment { topic_partitions, ..Default::default() } }
fn traits_417<'a>(it: streambus_proto::messages::consumer_group_describe_response::Assignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Assignment_418<'a>(topic_partitions: Array<'a, streambus_proto::messages::share_group_describe_response::TopicPartitions<'a>>) -> streambus_proto::messages::share_group_describe_response::Assignment<'a> { streambus_proto::messages::share_group_describe_response::Assignment { topic_partitions, ..Default::default() } }
fn traits_419<'a>(it: streambus_proto::messages::share_group_describe_response::Assignment<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AcknowledgementBatch_420<'a>(first_offset: i64, last_offset: i64, acknowledge_types: Array<'a, i8>) -> AcknowledgementBatch<'a> { AcknowledgementBatch { first_offset, last_offset, acknowledge_types, ..Default::default() } }
fn traits_421<'a>(it: AcknowledgementBatch<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LeaderIdAndEpoch_422(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch { streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn traits_423(it: streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_424<'a>(it: streambus_proto::messages::share_fetch_response::LeaderIdAndEpoch) -> impl Element<'a> { it }
fn AcquiredRecords_425(first_offset: i64, last_offset: i64, delivery_count: i16) -> AcquiredRecords { AcquiredRecords { first_offset, last_offset, delivery_count, ..Default::default() } }
fn traits_426(it: AcquiredRecords) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_427<'a>(it: AcquiredRecords) -> impl Element<'a> { it }
fn AcknowledgementBatch_428<'a>(first_offset: i64, last_offset: i64, acknowledge_types: Array<'a, i8>) -> streambus_proto::messages::share_acknowledge_request::AcknowledgementBatch<'a> { streambus_proto::messages::share_acknowledge_request::AcknowledgementBatch { first_offset, last_offset, acknowledge_types, ..Default::default() } }
fn traits_429<'a>(it: streambus_proto::messages::share_acknowledge_request::AcknowledgementBatch<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LeaderIdAndEpoch_430(leader_id: i32, leader_epoch: i32) -> streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch { streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() } }
fn traits_431(it: streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_432<'a>(it: streambus_proto::messages::share_acknowledge_response::LeaderIdAndEpoch) -> impl Element<'a> { it }
fn DescribeShareGroupOffsetsResponsePartition_433<'a>(partition_index: i32, start_offset: i64, leader_epoch: i32, lag: i64, error_code: i16, error_message: Option<Cow<'a, str>>) -> DescribeShareGroupOffsetsResponsePartition<'a> { DescribeShareGroupOffsetsResponsePartition { partition_index, start_offset, leader_epoch, lag, error_code, error_message, ..Default::default() } }
fn traits_434<'a>(it: DescribeShareGroupOffsetsResponsePartition<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn DescribedAbort_435(producer_id: i64, first_offset: i64) -> DescribedAbort { DescribedAbort { producer_id, first_offset, ..Default::default() } }
fn traits_436(it: DescribedAbort) -> impl Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_437<'a>(it: DescribedAbort) -> impl Element<'a> { it }
fn TopicPartitions_438<'a>(topic_id: TopicId, topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a> { streambus_proto::messages::consumer_group_describe_response::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() } }
fn traits_439<'a>(it: streambus_proto::messages::consumer_group_describe_response::TopicPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicPartitions_440<'a>(topic_id: TopicId, topic_name: Cow<'a, str>, partitions: Array<'a, i32>) -> streambus_proto::messages::share_group_describe_response::TopicPartitions<'a> { streambus_proto::messages::share_group_describe_response::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() } }
fn traits_441<'a>(it: streambus_proto::messages::share_group_describe_response::TopicPartitions<'a>) -> impl Element<'a> + Default + Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
