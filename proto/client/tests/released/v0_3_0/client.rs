// Generated for a release. Never edit it: see ../main.rs.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::fmt::Display;
use std::hash::Hash;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;
use streambus_auth::Mechanism;
use streambus_auth::rustls::ClientConfig;
use streambus_client::category::Category;
use streambus_client::connection::Answer;
use streambus_client::connection::Connection;
use streambus_client::connection::ConnectionConfig;
use streambus_client::connection::ConnectionError;
use streambus_client::connection::PendingRequest;
use streambus_client::consumer::AbortedTransaction;
use streambus_client::consumer::ConsumeError;
use streambus_client::consumer::Consumer;
use streambus_client::consumer::ConsumerConfig;
use streambus_client::consumer::FetchedPartition;
use streambus_client::consumer::Isolation;
use streambus_client::consumer::Lookup;
use streambus_client::consumer::Reset;
use streambus_client::consumer::Start;
use streambus_client::driver::TransportError;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::gathered::Gap;
use streambus_client::gathered::Gathered;
use streambus_client::gathered::Part;
use streambus_client::inbound::FrameError;
use streambus_client::inbound::Inbound;
use streambus_client::member::Assignor;
use streambus_client::member::COMMIT_BY_NAME_LAST;
use streambus_client::member::Farewell;
use streambus_client::member::GroupError;
use streambus_client::member::GroupMetadata;
use streambus_client::member::GroupProtocol;
use streambus_client::member::GroupRequest;
use streambus_client::member::Member;
use streambus_client::member::MemberConfig;
use streambus_client::member::MemberRequest;
use streambus_client::member::Step;
use streambus_client::member::Strategy;
use streambus_client::member::Subscription;
use streambus_client::member::commit_request;
use streambus_client::member::commit_result;
use streambus_client::mirror::ANSWER_BYTES_MAX;
use streambus_client::mirror::Fork;
use streambus_client::mirror::LinkSecret;
use streambus_client::mirror::MirrorChange;
use streambus_client::mirror::MirrorLink;
use streambus_client::mirror::MirrorPosition;
use streambus_client::mirror::MirrorQuery;
use streambus_client::mirror::MirrorSource;
use streambus_client::mirror::MirroredTopic;
use streambus_client::mirror::Mirrors;
use streambus_client::mirror::batch_runs;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::Partitioner;
use streambus_client::produce::Acks;
use streambus_client::produce::BatchAnswer;
use streambus_client::produce::in_requests;
use streambus_client::produce::produce_request;
use streambus_client::produce::results_of;
use streambus_client::producer::AppendError;
use streambus_client::producer::BatchId;
use streambus_client::producer::BatchResult;
use streambus_client::producer::Delivery;
use streambus_client::producer::DeliveryError;
use streambus_client::producer::Producer;
use streambus_client::producer::ProducerConfig;
use streambus_client::producer::ReadyBatch;
use streambus_client::producer::Ticket;
use streambus_client::reaction::Reaction;
use streambus_client::reaction::reaction;
use streambus_client::request::EncodedRequest;
use streambus_client::request::Reply;
use streambus_client::request::Request;
use streambus_client::request::encode;
use streambus_client::retry::PAUSE_MIN;
use streambus_client::retry::Retry;
use streambus_client::router::Broker;
use streambus_client::router::ClusterView;
use streambus_client::router::CoordinatorOf;
use streambus_client::router::Partition;
use streambus_client::router::Router;
use streambus_client::router::Topic;
use streambus_client::router::cluster_view;
use streambus_client::security::Login;
use streambus_client::security::Security;
use streambus_client::share::Acknowledgement;
use streambus_client::share::AcquiredRecord;
use streambus_client::share::ShareConfig;
use streambus_client::transactional::CoordinatorAnswer;
use streambus_client::transactional::CoordinatorRequest;
use streambus_client::transactional::TransactionError;
use streambus_client::transactional::TransactionRequest;
use streambus_client::transactional::Transactions;
use streambus_client::versions::TransactionVersion;
use streambus_client::versions::UnsupportedApi;
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::ids::Offset;
use streambus_proto::ids::ProducerEpoch;
use streambus_proto::ids::ProducerId;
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
use streambus_proto::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use streambus_proto::messages::describe_mirrors_response::DescribeMirrorsResponse;
use streambus_proto::messages::mirror_append_response::MirrorAppendResult;
use streambus_proto::mirror::MirrorState;
use streambus_proto::records::BatchView;
use streambus_proto::records::Codec;
use streambus_proto::records::DecompressLimits;
use streambus_proto::records::NewRecord;
use streambus_proto::records::Record;
use streambus_proto::records::RecordsError;
use streambus_proto::wire::DecodeError;
use streambus_proto::wire::EncodeError;
use streambus_proto::wire::Splice;
use streambus_proto::wire::Writer;

fn matches_0(it: Acks) { match it { Acks::None | Acks::Leader | Acks::All => {} } }
fn traits_1(it: Acks) -> impl Debug + Clone + Copy + PartialEq + Eq + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_2(it: Category) { match it { Category::Retriable | Category::Transient | Category::Fatal | Category::InvalidInput => {} } }
fn traits_3(it: Category) -> impl Debug + Clone + Copy + PartialEq + Eq + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn of_4(code: ErrorCode) -> Category { <Category>::of(code) }
fn ConnectionConfig_5(frame_bytes_max: usize, in_flight_max: usize, request_timeout_ms: u64) -> ConnectionConfig { ConnectionConfig { frame_bytes_max, in_flight_max, request_timeout_ms } }
fn traits_6(it: ConnectionConfig) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Busy_7(field0: usize) -> ConnectionError { ConnectionError::Busy(field0) }
fn Frame_8(field0: FrameError) -> ConnectionError { ConnectionError::Frame(field0) }
fn OutOfOrder_9(expected: Option<i32>, got: i32) -> ConnectionError { ConnectionError::OutOfOrder { expected, got } }
fn matches_10(it: ConnectionError) { match it { ConnectionError::Busy { .. } | ConnectionError::Frame { .. } | ConnectionError::OutOfOrder { .. } => {} } }
fn traits_11(it: ConnectionError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + From<FrameError> + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn PendingRequest_12(correlation_id: i32, api_key: i16, version: i16, deadline_ms: u64) -> PendingRequest { PendingRequest { correlation_id, api_key, version, deadline_ms } }
fn traits_13(it: PendingRequest) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Answer_14(request: PendingRequest, frame: Vec<u8>) -> Answer { Answer { request, frame } }
fn traits_15(it: Answer) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_16(it: Connection) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_17(config: ConnectionConfig) -> Connection { <Connection>::new(config) }
fn begin_18(it: &mut Connection, api_key: i16, version: i16, now_ms: u64) -> Result<i32, ConnectionError> { <Connection>::begin(it, api_key, version, now_ms) }
fn begin_within_19(it: &mut Connection, api_key: i16, version: i16, now_ms: u64, timeout_ms: u64) -> Result<i32, ConnectionError> { <Connection>::begin_within(it, api_key, version, now_ms, timeout_ms) }
fn begin_unanswered_20(it: &mut Connection) -> i32 { <Connection>::begin_unanswered(it) }
fn space_21<'it>(it: &'it mut Connection) -> &'it mut [u8] { <Connection>::space(it) }
fn arrived_22(it: &mut Connection, count: usize) { <Connection>::arrived(it, count) }
fn take_answer_23(it: &mut Connection) -> Result<Option<Answer>, ConnectionError> { <Connection>::take_answer(it) }
fn in_flight_24(it: &Connection) -> usize { <Connection>::in_flight(it) }
fn deadline_ms_25(it: &Connection) -> Option<u64> { <Connection>::deadline_ms(it) }
fn set_request_timeout_26(it: &mut Connection, timeout_ms: u64) { <Connection>::set_request_timeout(it, timeout_ms) }
fn throttled_27(it: &mut Connection, throttle_time_ms: i32, now_ms: u64) { <Connection>::throttled(it, throttle_time_ms, now_ms) }
fn Timestamp_28(field0: i64) -> Start { Start::Timestamp(field0) }
fn Offset_29(field0: Offset) -> Start { Start::Offset(field0) }
fn matches_30(it: Start) { match it { Start::Earliest | Start::Latest | Start::Timestamp { .. } | Start::Offset { .. } => {} } }
fn traits_31(it: Start) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_32(it: Reset) { match it { Reset::Earliest | Reset::Latest | Reset::Fail => {} } }
fn traits_33(it: Reset) -> impl Debug + Clone + Copy + PartialEq + Eq + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_34(it: Isolation) { match it { Isolation::ReadUncommitted | Isolation::ReadCommitted => {} } }
fn traits_35(it: Isolation) -> impl Debug + Clone + Copy + PartialEq + Eq + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConsumerConfig_36(reset: Reset, isolation: Isolation, retry_pause_ms: u64, limits: DecompressLimits) -> ConsumerConfig { ConsumerConfig { reset, isolation, retry_pause_ms, limits } }
fn traits_37(it: ConsumerConfig) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OutOfRange_38(field0: Offset) -> ConsumeError { ConsumeError::OutOfRange(field0) }
fn Refused_39(field0: ErrorCode) -> ConsumeError { ConsumeError::Refused(field0) }
fn Records_40(position: Offset, error: RecordsError) -> ConsumeError { ConsumeError::Records { position, error } }
fn matches_41(it: ConsumeError) { match it { ConsumeError::OutOfRange { .. } | ConsumeError::Refused { .. } | ConsumeError::Records { .. } => {} } }
fn traits_42(it: ConsumeError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn category_43(it: &ConsumeError) -> Category { <ConsumeError>::category(it) }
fn Lookup_44(partition: TopicPartition, timestamp: i64) -> Lookup { Lookup { partition, timestamp } }
fn traits_45(it: Lookup) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn AbortedTransaction_46(first_offset: Offset, producer_id: ProducerId) -> AbortedTransaction { AbortedTransaction { first_offset, producer_id } }
fn traits_47(it: AbortedTransaction) -> impl Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchedPartition_48<'a>(high_watermark: Option<Offset>, aborted: &'a [AbortedTransaction], records: &'a [u8]) -> FetchedPartition<'a> { FetchedPartition { high_watermark, aborted, records } }
fn traits_49<'a>(it: FetchedPartition<'a>) -> impl Debug + Clone + Copy + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_50(it: Consumer) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_51(config: ConsumerConfig) -> Consumer { <Consumer>::new(config) }
fn assign_52(it: &mut Consumer, partition: TopicPartition, start: Start) { <Consumer>::assign(it, partition, start) }
fn unassign_53(it: &mut Consumer, partition: &TopicPartition) { <Consumer>::unassign(it, partition) }
fn pause_54(it: &mut Consumer, partition: &TopicPartition) { <Consumer>::pause(it, partition) }
fn resume_55(it: &mut Consumer, partition: &TopicPartition) { <Consumer>::resume(it, partition) }
fn partitions_56<'it>(it: &'it Consumer) -> impl Iterator<Item = &'it TopicPartition> { <Consumer>::partitions(it) }
fn position_57(it: &Consumer, partition: &TopicPartition) -> Option<Offset> { <Consumer>::position(it, partition) }
fn at_end_58(it: &Consumer) -> bool { <Consumer>::at_end(it) }
fn take_lookups_59(it: &mut Consumer, leader: impl FnMut(&TopicPartition) -> Option<BrokerId>, now_ms: u64) -> BTreeMap<BrokerId, Vec<Lookup>> { <Consumer>::take_lookups(it, leader, now_ms) }
fn take_fetches_60(it: &mut Consumer, leader: impl FnMut(&TopicPartition) -> Option<BrokerId>, now_ms: u64) -> BTreeMap<BrokerId, Vec<(TopicPartition, Offset)>> { <Consumer>::take_fetches(it, leader, now_ms) }
fn found_61(it: &mut Consumer, partition: &TopicPartition, offset: Option<Offset>) { <Consumer>::found(it, partition, offset) }
fn failed_62(it: &mut Consumer, partition: &TopicPartition, code: ErrorCode, now_ms: u64) -> Result<Reaction, ConsumeError> { <Consumer>::failed(it, partition, code, now_ms) }
fn lost_63(it: &mut Consumer, partition: &TopicPartition, now_ms: u64) { <Consumer>::lost(it, partition, now_ms) }
fn fetched_64(it: &mut Consumer, partition: &TopicPartition, fetched: FetchedPartition<'_>, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)) -> Result<u64, ConsumeError> { <Consumer>::fetched(it, partition, fetched, hand_on) }
fn wake_at_ms_65(it: &Consumer) -> Option<u64> { <Consumer>::wake_at_ms(it) }
fn Refusal_66(code: ErrorCode, message: Option<String>) -> Refusal { Refusal { code, message } }
fn traits_67(it: Refusal) -> impl Debug + Clone + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn category_68(it: &Refusal) -> Category { <Refusal>::category(it) }
fn of_69(it: Refusal, what: impl Into<String>) -> ClientError { <Refusal>::of(it, what) }
fn Transport_70(field0: TransportError) -> ClientError { ClientError::Transport(field0) }
fn Protocol_71(field0: ConnectionError) -> ClientError { ClientError::Protocol(field0) }
fn Decode_72(field0: DecodeError) -> ClientError { ClientError::Decode(field0) }
fn Encode_73(field0: EncodeError) -> ClientError { ClientError::Encode(field0) }
fn Unsupported_74(field0: UnsupportedApi) -> ClientError { ClientError::Unsupported(field0) }
fn Refused_75(what: String, refusal: Refusal) -> ClientError { ClientError::Refused { what, refusal } }
fn GaveUp_76(field0: String) -> ClientError { ClientError::GaveUp(field0) }
fn Append_77(field0: AppendError) -> ClientError { ClientError::Append(field0) }
fn Delivery_78(field0: DeliveryError) -> ClientError { ClientError::Delivery(field0) }
fn Transaction_79(field0: TransactionError) -> ClientError { ClientError::Transaction(field0) }
fn Group_80(field0: GroupError) -> ClientError { ClientError::Group(field0) }
fn Consume_81(field0: ConsumeError) -> ClientError { ClientError::Consume(field0) }
fn matches_82(it: ClientError) { match it { ClientError::Transport { .. } | ClientError::Protocol { .. } | ClientError::Decode { .. } | ClientError::Encode { .. } | ClientError::Unsupported { .. } | ClientError::Refused { .. } | ClientError::GaveUp { .. } | ClientError::Append { .. } | ClientError::Delivery { .. } | ClientError::Transaction { .. } | ClientError::Group { .. } | ClientError::Consume { .. } => {} } }
fn traits_83(it: ClientError) -> impl Debug + Error + From<TransportError> + From<DecodeError> + From<EncodeError> + From<UnsupportedApi> + From<AppendError> + From<DeliveryError> + From<TransactionError> + From<GroupError> + From<ConsumeError> + Send + Sync + Unpin { it }
fn category_84(it: &ClientError) -> Category { <ClientError>::category(it) }
fn traits_85(it: ClientError) -> impl From<ConnectionError> { it }
fn check_86(what: impl Into<String>, code: i16, message: Option<&str>) -> Result<(), ClientError> { <ClientError>::check(what, code, message) }
fn refused_87(what: impl Into<String>, code: ErrorCode, why: impl Into<String>) -> ClientError { <ClientError>::refused(what, code, why) }
fn code_88(it: &ClientError) -> Option<ErrorCode> { <ClientError>::code(it) }
fn may_pass_89(it: &ClientError) -> bool { <ClientError>::may_pass(it) }
fn Broker_90(field0: BrokerId) -> Part { Part::Broker(field0) }
fn Partition_91(field0: TopicPartition) -> Part { Part::Partition(field0) }
fn Topic_92(field0: String) -> Part { Part::Topic(field0) }
fn Group_93(field0: String) -> Part { Part::Group(field0) }
fn matches_94(it: Part) { match it { Part::Broker { .. } | Part::Partition { .. } | Part::Topic { .. } | Part::Group { .. } | Part::Cluster | _ => {} } }
fn traits_95(it: Part) -> impl Display + Debug + Clone + PartialEq + Eq + PartialOrd + Ord + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Gap_96(parts: Vec<Part>, cause: ClientError) -> Gap { Gap { parts, cause } }
fn traits_97(it: Gap) -> impl Debug + Send + Sync + Unpin { it }
fn of_98(part: Part, cause: ClientError) -> Gap { <Gap>::of(part, cause) }
fn partitions_99<'it>(it: &'it Gap) -> impl Iterator<Item = &'it TopicPartition> { <Gap>::partitions(it) }
fn traits_100(it: Gap) -> impl Display { it }
fn traits_101(it: Gathered<i32>) -> impl Debug + Send + Sync + Unpin { it }
fn new_102<T>(found: T, gaps: Vec<Gap>) -> Gathered<T> { <Gathered<T>>::new(found, gaps) }
fn whole_103<T>(it: Gathered<T>) -> Result<T, ClientError> { <Gathered<T>>::whole(it) }
fn partial_104<T>(it: Gathered<T>) -> (T, Vec<Gap>) { <Gathered<T>>::partial(it) }
fn excusing_105<T>(it: Gathered<T>, code: ErrorCode) -> Gathered<T> { <Gathered<T>>::excusing(it, code) }
fn map_106<T, U>(it: Gathered<T>, convert: impl FnOnce(T) -> U) -> Gathered<U> { <Gathered<T>>::map::<U>(it, convert) }
fn Senseless_107(field0: i32) -> FrameError { FrameError::Senseless(field0) }
fn TooLarge_108(length: usize, bytes_max: usize) -> FrameError { FrameError::TooLarge { length, bytes_max } }
fn matches_109(it: FrameError) { match it { FrameError::Senseless { .. } | FrameError::TooLarge { .. } => {} } }
fn traits_110(it: FrameError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_111(it: Inbound) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_112(frame_bytes_max: usize) -> Inbound { <Inbound>::new(frame_bytes_max) }
fn space_113<'it>(it: &'it mut Inbound) -> &'it mut [u8] { <Inbound>::space(it) }
fn filled_114(it: &mut Inbound, count: usize) { <Inbound>::filled(it, count) }
fn take_frame_115(it: &mut Inbound) -> Result<Option<Vec<u8>>, FrameError> { <Inbound>::take_frame(it) }
fn matches_116(it: Assignor) { match it { Assignor::Range | Assignor::CooperativeSticky => {} } }
fn traits_117(it: Assignor) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn name_118(it: Assignor) -> &'static str { <Assignor>::name(it) }
fn matches_119(it: Strategy) { match it { Strategy::Range | Strategy::RoundRobin | Strategy::CooperativeSticky | _ => {} } }
fn traits_120(it: Strategy) -> impl From<Assignor> + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn name_121(it: Strategy) -> &'static str { <Strategy>::name(it) }
const _: i16 = COMMIT_BY_NAME_LAST;
fn commit_request_123<'a>(group: &'a GroupMetadata, offsets: &'a BTreeMap<TopicPartition, Offset>) -> OffsetCommitRequest<'a> { commit_request(group, offsets) }
fn commit_result_124(response: &OffsetCommitResponse<'_>) -> Result<(), (TopicPartition, GroupError)> { commit_result(response) }
fn Retriable_125(field0: ErrorCode) -> GroupError { GroupError::Retriable(field0) }
fn Fenced_126(field0: ErrorCode) -> GroupError { GroupError::Fenced(field0) }
fn Refused_127(field0: Refusal) -> GroupError { GroupError::Refused(field0) }
fn matches_128(it: GroupError) { match it { GroupError::Retriable { .. } | GroupError::Fenced { .. } | GroupError::Refused { .. } => {} } }
fn traits_129(it: GroupError) -> impl Debug + Clone + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn category_130(it: &GroupError) -> Category { <GroupError>::category(it) }
fn GroupMetadata_131(group: String, member_id: String, generation: i32) -> GroupMetadata { GroupMetadata { group, member_id, generation } }
fn traits_132(it: GroupMetadata) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn without_member_133(group: impl Into<String>) -> GroupMetadata { <GroupMetadata>::without_member(group) }
fn Topics_134(field0: Vec<String>) -> Subscription { Subscription::Topics(field0) }
fn Pattern_135(field0: String) -> Subscription { Subscription::Pattern(field0) }
fn matches_136(it: Subscription) { match it { Subscription::Topics { .. } | Subscription::Pattern { .. } => {} } }
fn traits_137(it: Subscription) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Classic_138(field0: Assignor) -> GroupProtocol { GroupProtocol::Classic(field0) }
fn matches_139(it: GroupProtocol) { match it { GroupProtocol::Consumer | GroupProtocol::Classic { .. } => {} } }
fn traits_140(it: GroupProtocol) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MemberConfig_141(group: String, subscription: Subscription, protocol: GroupProtocol, rebalance_timeout_ms: i32, session_timeout_ms: i32) -> MemberConfig { MemberConfig { group, subscription, protocol, rebalance_timeout_ms, session_timeout_ms } }
fn traits_142(it: MemberConfig) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_143(group: impl Into<String>, subscription: Subscription) -> MemberConfig { <MemberConfig>::new(group, subscription) }
fn Ask_144(field0: GroupRequest) -> Step { Step::Ask(field0) }
fn LookUp_145(field0: Option<Vec<String>>) -> Step { Step::LookUp(field0) }
fn Revoke_146(field0: Vec<TopicPartition>) -> Step { Step::Revoke(field0) }
fn Lose_147(field0: Vec<TopicPartition>) -> Step { Step::Lose(field0) }
fn Assign_148(field0: Vec<TopicPartition>) -> Step { Step::Assign(field0) }
fn Wait_149(field0: u64) -> Step { Step::Wait(field0) }
fn matches_150(it: Step) { match it { Step::Ask { .. } | Step::LookUp { .. } | Step::Revoke { .. } | Step::Lose { .. } | Step::Assign { .. } | Step::Wait { .. } => {} } }
fn traits_151(it: Step) -> impl Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConsumerHeartbeat_152(field0: ConsumerGroupHeartbeatRequest<'static>) -> GroupRequest { GroupRequest::ConsumerHeartbeat(field0) }
fn Join_153(field0: JoinGroupRequest<'static>) -> GroupRequest { GroupRequest::Join(field0) }
fn Sync_154(field0: SyncGroupRequest<'static>) -> GroupRequest { GroupRequest::Sync(field0) }
fn Heartbeat_155(field0: HeartbeatRequest<'static>) -> GroupRequest { GroupRequest::Heartbeat(field0) }
fn matches_156(it: GroupRequest) { match it { GroupRequest::ConsumerHeartbeat { .. } | GroupRequest::Join { .. } | GroupRequest::Sync { .. } | GroupRequest::Heartbeat { .. } => {} } }
fn traits_157(it: GroupRequest) -> impl Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn waits_for_others_158(it: &GroupRequest) -> bool { <GroupRequest>::waits_for_others(it) }
fn Consumer_159(field0: ConsumerGroupHeartbeatRequest<'static>) -> Farewell { Farewell::Consumer(field0) }
fn Classic_160(field0: LeaveGroupRequest<'static>) -> Farewell { Farewell::Classic(field0) }
fn matches_161(it: Farewell) { match it { Farewell::Consumer { .. } | Farewell::Classic { .. } => {} } }
fn traits_162(it: Farewell) -> impl Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_163() { struct Own<X>(X); impl<X> MemberRequest for Own<X> where Self: Request { fn report(member: &mut Member, response: &Self::Response<'_>, now_ms: u64) -> Result<(), GroupError> { panic!() } } }
fn implies_164(it: impl MemberRequest) -> impl Request { it }
fn traits_165<'a>(it: JoinGroupRequest<'a>) -> impl MemberRequest { it }
fn traits_166<'a>(it: SyncGroupRequest<'a>) -> impl MemberRequest { it }
fn traits_167<'a>(it: HeartbeatRequest<'a>) -> impl MemberRequest { it }
fn traits_168<'a>(it: ConsumerGroupHeartbeatRequest<'a>) -> impl MemberRequest { it }
fn traits_169(it: Member) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_170(config: MemberConfig, random: u128) -> Result<Member, GroupError> { <Member>::new(config, random) }
fn new_classic_171(config: MemberConfig, strategy: Strategy, random: u128) -> Result<Member, GroupError> { <Member>::new_classic(config, strategy, random) }
fn config_172<'it>(it: &'it Member) -> &'it MemberConfig { <Member>::config(it) }
fn group_173<'it>(it: &'it Member) -> &'it str { <Member>::group(it) }
fn metadata_174(it: &Member) -> GroupMetadata { <Member>::metadata(it) }
fn has_joined_175(it: &Member) -> bool { <Member>::has_joined(it) }
fn is_rebalancing_176(it: &Member) -> bool { <Member>::is_rebalancing(it) }
fn partitions_177<'it>(it: &'it Member) -> impl Iterator<Item = &'it TopicPartition> { <Member>::partitions(it) }
fn next_178(it: &mut Member, now_ms: u64) -> Step { <Member>::next(it, now_ms) }
fn answered_179<R: MemberRequest>(it: &mut Member, response: &R::Response<'_>, now_ms: u64) -> Result<(), GroupError> { <Member>::answered::<R>(it, response, now_ms) }
fn lost_180(it: &mut Member, now_ms: u64) { <Member>::lost(it, now_ms) }
fn hurry_181(it: &mut Member) { <Member>::hurry(it) }
fn learn_182<'t>(it: &mut Member, topics: impl Iterator<Item = &'t Topic>, now_ms: u64) { <Member>::learn(it, topics, now_ms) }
fn farewell_183(it: &Member) -> Option<Farewell> { <Member>::farewell(it) }
const _: usize = ANSWER_BYTES_MAX;
fn batch_runs_185(batches: &[u8], bytes_max: usize) -> impl Iterator<Item = &[u8]> { batch_runs(batches, bytes_max) }
fn MirrorQuery_186(topics: Option<Vec<String>>, with_forks: bool, with_secrets: bool, catches_up: bool, known_index: Option<i64>) -> MirrorQuery { MirrorQuery { topics, with_forks, with_secrets, catches_up, known_index } }
fn traits_187(it: MirrorQuery) -> impl Debug + Clone + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Mirrors_188(index: i64, links: Vec<MirrorLink>, topics: Vec<MirroredTopic>) -> Mirrors { Mirrors { index, links, topics } }
fn traits_189(it: Mirrors) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_190<'a>(it: Mirrors) -> impl From<&'a DescribeMirrorsResponse<'a>> { it }
fn LinkSecret_191(field0: Vec<u8>) -> LinkSecret { LinkSecret(field0) }
fn traits_192(it: LinkSecret) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorLink_193(name: String, revision: i64, options: BTreeMap<String, String>, has_secret: bool, secret: Option<LinkSecret>) -> MirrorLink { MirrorLink { name, revision, options, has_secret, secret } }
fn traits_194(it: MirrorLink) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirrorSource_195(link: String, cluster: String, topic_id: TopicId) -> MirrorSource { MirrorSource { link, cluster, topic_id } }
fn traits_196(it: MirrorSource) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MirroredTopic_197(name: String, id: TopicId, partition_count: i32, state: MirrorState, source: MirrorSource, reason: String, forks: Vec<Fork>) -> MirroredTopic { MirroredTopic { name, id, partition_count, state, source, reason, forks } }
fn traits_198(it: MirroredTopic) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Fork_199(partition: i32, offset: Offset, leader_epoch: Option<LeaderEpoch>, aborted_count: i32, aborted: Vec<(ProducerId, Offset)>) -> Fork { Fork { partition, offset, leader_epoch, aborted_count, aborted } }
fn traits_200(it: Fork) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Create_201(source: MirrorSource, partitions: i32, replication_factor: Option<i16>, configs: Vec<(String, String)>) -> MirrorChange { MirrorChange::Create { source, partitions, replication_factor, configs } }
fn Stop_202(field0: String) -> MirrorChange { MirrorChange::Stop(field0) }
fn Switch_203(source_epoch: Option<LeaderEpoch>) -> MirrorChange { MirrorChange::Switch { source_epoch } }
fn Freeze_204(field0: String) -> MirrorChange { MirrorChange::Freeze(field0) }
fn Cut_205(source: MirrorSource, offsets: Vec<Offset>) -> MirrorChange { MirrorChange::Cut { source, offsets } }
fn matches_206(it: MirrorChange) { match it { MirrorChange::Create { .. } | MirrorChange::Resume | MirrorChange::Pause | MirrorChange::Stop { .. } | MirrorChange::Switch { .. } | MirrorChange::Freeze { .. } | MirrorChange::Unfreeze | MirrorChange::Cut { .. } => {} } }
fn traits_207(it: MirrorChange) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn request_208(it: &MirrorChange, topic: &str, validate_only: bool) -> AlterMirrorTopicRequest<'static> { <MirrorChange>::request(it, topic, validate_only) }
fn MirrorPosition_209(log_start: Offset, log_end: Offset, last_epoch: Option<LeaderEpoch>, high_watermark: Offset, last_stable_offset: Offset) -> MirrorPosition { MirrorPosition { log_start, log_end, last_epoch, high_watermark, last_stable_offset } }
fn traits_210(it: MirrorPosition) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_211<'a>(it: MirrorPosition) -> impl From<&'a MirrorAppendResult<'a>> { it }
fn TopicPartition_212(topic: Arc<str>, index: i32) -> TopicPartition { TopicPartition { topic, index } }
fn traits_213(it: TopicPartition) -> impl Debug + Clone + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_214(topic: impl Into<Arc<str>>, index: i32) -> TopicPartition { <TopicPartition>::new(topic, index) }
fn traits_215(it: TopicPartition) -> impl Display { it }
fn traits_216(it: Partitioner) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_217(partitions: usize) -> Partitioner { <Partitioner>::new(partitions) }
fn choose_218(it: &mut Partitioner, key: Option<&[u8]>) -> usize { <Partitioner>::choose(it, key) }
fn produce_request_219<'n>(parts: &[(&'n TopicPartition, TopicId, usize)], acks: Acks) -> ProduceRequest<'n> { produce_request(parts, acks) }
fn in_requests_220(sends: Vec<ReadyBatch>) -> Vec<Vec<ReadyBatch>> { in_requests(sends) }
fn BatchAnswer_221(batch: BatchId, outcome: BatchResult, leader: BrokerId, leader_epoch: LeaderEpoch) -> BatchAnswer { BatchAnswer { batch, outcome, leader, leader_epoch } }
fn traits_222(it: BatchAnswer) -> impl Debug + Clone + Copy + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn results_of_223(reply: &Reply<ProduceRequest<'_>>, batches: &[(BatchId, TopicPartition, TopicId)]) -> Result<Vec<BatchAnswer>, DecodeError> { results_of(reply, batches) }
fn ProducerConfig_224(codec: Codec, idempotent: bool, batch_bytes_max: usize, record_bytes_max: usize, linger_ms: u64, buffered_bytes_max: usize, in_flight_max: usize, retry_pause_ms: u64, delivery_timeout_ms: u64) -> ProducerConfig { ProducerConfig { codec, idempotent, batch_bytes_max, record_bytes_max, linger_ms, buffered_bytes_max, in_flight_max, retry_pause_ms, delivery_timeout_ms } }
fn traits_225(it: ProducerConfig) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_226(it: BatchId) -> impl Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Ticket_227(batch: BatchId, offset_delta: i32) -> Ticket { Ticket { batch, offset_delta } }
fn traits_228(it: Ticket) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TooLarge_229(field0: usize) -> AppendError { AppendError::TooLarge(field0) }
fn matches_230(it: AppendError) { match it { AppendError::Full | AppendError::TooLarge { .. } => {} } }
fn traits_231(it: AppendError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn category_232(it: &AppendError) -> Category { <AppendError>::category(it) }
fn ReadyBatch_233(batch: BatchId, broker: BrokerId, partition: TopicPartition, bytes: Arc<[u8]>) -> ReadyBatch { ReadyBatch { batch, broker, partition, bytes } }
fn traits_234(it: ReadyBatch) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Stored_235(field0: Option<Offset>) -> BatchResult { BatchResult::Stored(field0) }
fn Refused_236(field0: ErrorCode) -> BatchResult { BatchResult::Refused(field0) }
fn matches_237(it: BatchResult) { match it { BatchResult::Stored { .. } | BatchResult::Refused { .. } | BatchResult::Lost => {} } }
fn traits_238(it: BatchResult) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Refused_239(field0: ErrorCode) -> DeliveryError { DeliveryError::Refused(field0) }
fn matches_240(it: DeliveryError) { match it { DeliveryError::Refused { .. } | DeliveryError::Expired | DeliveryError::Unknown => {} } }
fn traits_241(it: DeliveryError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn category_242(it: &DeliveryError) -> Category { <DeliveryError>::category(it) }
fn Delivery_243(batch: BatchId, partition: TopicPartition, record_count: i32, result: Result<Option<Offset>, DeliveryError>) -> Delivery { Delivery { batch, partition, record_count, result } }
fn traits_244(it: Delivery) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_245(it: Producer) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_246(config: ProducerConfig) -> Producer { <Producer>::new(config) }
fn transactional_247(config: ProducerConfig) -> Producer { <Producer>::transactional(config) }
fn identity_248(it: &Producer) -> Option<(ProducerId, ProducerEpoch)> { <Producer>::identity(it) }
fn needs_identity_249(it: &Producer) -> bool { <Producer>::needs_identity(it) }
fn set_identity_250(it: &mut Producer, id: ProducerId, epoch: ProducerEpoch) -> Vec<Delivery> { <Producer>::set_identity(it, id, epoch) }
fn append_251(it: &mut Producer, partition: &TopicPartition, record: &NewRecord<'_>, now_ms: u64) -> Result<Ticket, AppendError> { <Producer>::append(it, partition, record, now_ms) }
fn take_ready_252(it: &mut Producer, leader: impl FnMut(&TopicPartition) -> Option<BrokerId>, flush: bool, now_ms: u64) -> Vec<ReadyBatch> { <Producer>::take_ready(it, leader, flush, now_ms) }
fn would_overtake_253(it: &Producer, sends: &[ReadyBatch]) -> bool { <Producer>::would_overtake(it, sends) }
fn finished_254(it: &mut Producer, id: BatchId, outcome: BatchResult, now_ms: u64) -> Option<Delivery> { <Producer>::finished(it, id, outcome, now_ms) }
fn expire_255(it: &mut Producer, now_ms: u64) -> Vec<Delivery> { <Producer>::expire(it, now_ms) }
fn give_up_256(it: &mut Producer) -> Vec<Delivery> { <Producer>::give_up(it) }
fn wake_at_ms_257(it: &Producer) -> Option<u64> { <Producer>::wake_at_ms(it) }
fn buffered_bytes_258(it: &Producer) -> usize { <Producer>::buffered_bytes(it) }
fn in_flight_259(it: &Producer) -> usize { <Producer>::in_flight(it) }
fn is_idle_260(it: &Producer) -> bool { <Producer>::is_idle(it) }
fn waiting_partitions_261<'it>(it: &'it Producer) -> impl Iterator<Item = &'it TopicPartition> { <Producer>::waiting_partitions(it) }
fn matches_262(it: Reaction) { match it { Reaction::Retry | Reaction::RefreshAndRetry | Reaction::GiveUp => {} } }
fn traits_263(it: Reaction) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn reaction_264(code: ErrorCode) -> Reaction { reaction(code) }
fn implements_265() { struct Own<X>(X); impl<X> Request for Own<X> { const KEY: ApiKey = panic!(); type Response<'f> = HeartbeatResponse; fn write_body(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> { panic!() } } }
fn traits_266<'a>(it: ProduceRequest<'a>) -> impl Request { it }
fn Response_267<'a, 'f>(it: <ProduceRequest<'a> as Request>::Response<'f>) -> ProduceResponse<'f> { it }
fn traits_268<'a>(it: FetchRequest<'a>) -> impl Request { it }
fn Response_269<'a, 'f>(it: <FetchRequest<'a> as Request>::Response<'f>) -> FetchResponse<'f> { it }
fn traits_270<'a>(it: ListOffsetsRequest<'a>) -> impl Request { it }
fn Response_271<'a, 'f>(it: <ListOffsetsRequest<'a> as Request>::Response<'f>) -> ListOffsetsResponse<'f> { it }
fn traits_272<'a>(it: MetadataRequest<'a>) -> impl Request { it }
fn Response_273<'a, 'f>(it: <MetadataRequest<'a> as Request>::Response<'f>) -> MetadataResponse<'f> { it }
fn traits_274<'a>(it: OffsetCommitRequest<'a>) -> impl Request { it }
fn Response_275<'a, 'f>(it: <OffsetCommitRequest<'a> as Request>::Response<'f>) -> OffsetCommitResponse<'f> { it }
fn traits_276<'a>(it: OffsetFetchRequest<'a>) -> impl Request { it }
fn Response_277<'a, 'f>(it: <OffsetFetchRequest<'a> as Request>::Response<'f>) -> OffsetFetchResponse<'f> { it }
fn traits_278<'a>(it: FindCoordinatorRequest<'a>) -> impl Request { it }
fn Response_279<'a, 'f>(it: <FindCoordinatorRequest<'a> as Request>::Response<'f>) -> FindCoordinatorResponse<'f> { it }
fn traits_280<'a>(it: JoinGroupRequest<'a>) -> impl Request { it }
fn Response_281<'a, 'f>(it: <JoinGroupRequest<'a> as Request>::Response<'f>) -> JoinGroupResponse<'f> { it }
fn traits_282<'a>(it: HeartbeatRequest<'a>) -> impl Request { it }
fn Response_283<'a, 'f>(it: <HeartbeatRequest<'a> as Request>::Response<'f>) -> HeartbeatResponse { it }
fn traits_284<'a>(it: LeaveGroupRequest<'a>) -> impl Request { it }
fn Response_285<'a, 'f>(it: <LeaveGroupRequest<'a> as Request>::Response<'f>) -> LeaveGroupResponse<'f> { it }
fn traits_286<'a>(it: SyncGroupRequest<'a>) -> impl Request { it }
fn Response_287<'a, 'f>(it: <SyncGroupRequest<'a> as Request>::Response<'f>) -> SyncGroupResponse<'f> { it }
fn traits_288<'a>(it: DescribeGroupsRequest<'a>) -> impl Request { it }
fn Response_289<'a, 'f>(it: <DescribeGroupsRequest<'a> as Request>::Response<'f>) -> DescribeGroupsResponse<'f> { it }
fn traits_290<'a>(it: ListGroupsRequest<'a>) -> impl Request { it }
fn Response_291<'a, 'f>(it: <ListGroupsRequest<'a> as Request>::Response<'f>) -> ListGroupsResponse<'f> { it }
fn traits_292<'a>(it: SaslHandshakeRequest<'a>) -> impl Request { it }
fn Response_293<'a, 'f>(it: <SaslHandshakeRequest<'a> as Request>::Response<'f>) -> SaslHandshakeResponse<'f> { it }
fn traits_294<'a>(it: ApiVersionsRequest<'a>) -> impl Request { it }
fn Response_295<'a, 'f>(it: <ApiVersionsRequest<'a> as Request>::Response<'f>) -> ApiVersionsResponse<'f> { it }
fn traits_296<'a>(it: CreateTopicsRequest<'a>) -> impl Request { it }
fn Response_297<'a, 'f>(it: <CreateTopicsRequest<'a> as Request>::Response<'f>) -> CreateTopicsResponse<'f> { it }
fn traits_298<'a>(it: DeleteTopicsRequest<'a>) -> impl Request { it }
fn Response_299<'a, 'f>(it: <DeleteTopicsRequest<'a> as Request>::Response<'f>) -> DeleteTopicsResponse<'f> { it }
fn traits_300<'a>(it: DeleteRecordsRequest<'a>) -> impl Request { it }
fn Response_301<'a, 'f>(it: <DeleteRecordsRequest<'a> as Request>::Response<'f>) -> DeleteRecordsResponse<'f> { it }
fn traits_302<'a>(it: InitProducerIdRequest<'a>) -> impl Request { it }
fn Response_303<'a, 'f>(it: <InitProducerIdRequest<'a> as Request>::Response<'f>) -> InitProducerIdResponse { it }
fn traits_304<'a>(it: OffsetForLeaderEpochRequest<'a>) -> impl Request { it }
fn Response_305<'a, 'f>(it: <OffsetForLeaderEpochRequest<'a> as Request>::Response<'f>) -> OffsetForLeaderEpochResponse<'f> { it }
fn traits_306<'a>(it: AddPartitionsToTxnRequest<'a>) -> impl Request { it }
fn Response_307<'a, 'f>(it: <AddPartitionsToTxnRequest<'a> as Request>::Response<'f>) -> AddPartitionsToTxnResponse<'f> { it }
fn traits_308<'a>(it: AddOffsetsToTxnRequest<'a>) -> impl Request { it }
fn Response_309<'a, 'f>(it: <AddOffsetsToTxnRequest<'a> as Request>::Response<'f>) -> AddOffsetsToTxnResponse { it }
fn traits_310<'a>(it: EndTxnRequest<'a>) -> impl Request { it }
fn Response_311<'a, 'f>(it: <EndTxnRequest<'a> as Request>::Response<'f>) -> EndTxnResponse { it }
fn traits_312<'a>(it: WriteTxnMarkersRequest<'a>) -> impl Request { it }
fn Response_313<'a, 'f>(it: <WriteTxnMarkersRequest<'a> as Request>::Response<'f>) -> WriteTxnMarkersResponse<'f> { it }
fn traits_314<'a>(it: TxnOffsetCommitRequest<'a>) -> impl Request { it }
fn Response_315<'a, 'f>(it: <TxnOffsetCommitRequest<'a> as Request>::Response<'f>) -> TxnOffsetCommitResponse<'f> { it }
fn traits_316<'a>(it: DescribeAclsRequest<'a>) -> impl Request { it }
fn Response_317<'a, 'f>(it: <DescribeAclsRequest<'a> as Request>::Response<'f>) -> DescribeAclsResponse<'f> { it }
fn traits_318<'a>(it: CreateAclsRequest<'a>) -> impl Request { it }
fn Response_319<'a, 'f>(it: <CreateAclsRequest<'a> as Request>::Response<'f>) -> CreateAclsResponse<'f> { it }
fn traits_320<'a>(it: DeleteAclsRequest<'a>) -> impl Request { it }
fn Response_321<'a, 'f>(it: <DeleteAclsRequest<'a> as Request>::Response<'f>) -> DeleteAclsResponse<'f> { it }
fn traits_322<'a>(it: DescribeConfigsRequest<'a>) -> impl Request { it }
fn Response_323<'a, 'f>(it: <DescribeConfigsRequest<'a> as Request>::Response<'f>) -> DescribeConfigsResponse<'f> { it }
fn traits_324<'a>(it: AlterConfigsRequest<'a>) -> impl Request { it }
fn Response_325<'a, 'f>(it: <AlterConfigsRequest<'a> as Request>::Response<'f>) -> AlterConfigsResponse<'f> { it }
fn traits_326<'a>(it: AlterReplicaLogDirsRequest<'a>) -> impl Request { it }
fn Response_327<'a, 'f>(it: <AlterReplicaLogDirsRequest<'a> as Request>::Response<'f>) -> AlterReplicaLogDirsResponse<'f> { it }
fn traits_328<'a>(it: DescribeLogDirsRequest<'a>) -> impl Request { it }
fn Response_329<'a, 'f>(it: <DescribeLogDirsRequest<'a> as Request>::Response<'f>) -> DescribeLogDirsResponse<'f> { it }
fn traits_330<'a>(it: SaslAuthenticateRequest<'a>) -> impl Request { it }
fn Response_331<'a, 'f>(it: <SaslAuthenticateRequest<'a> as Request>::Response<'f>) -> SaslAuthenticateResponse<'f> { it }
fn traits_332<'a>(it: CreatePartitionsRequest<'a>) -> impl Request { it }
fn Response_333<'a, 'f>(it: <CreatePartitionsRequest<'a> as Request>::Response<'f>) -> CreatePartitionsResponse<'f> { it }
fn traits_334<'a>(it: CreateDelegationTokenRequest<'a>) -> impl Request { it }
fn Response_335<'a, 'f>(it: <CreateDelegationTokenRequest<'a> as Request>::Response<'f>) -> CreateDelegationTokenResponse<'f> { it }
fn traits_336<'a>(it: RenewDelegationTokenRequest<'a>) -> impl Request { it }
fn Response_337<'a, 'f>(it: <RenewDelegationTokenRequest<'a> as Request>::Response<'f>) -> RenewDelegationTokenResponse { it }
fn traits_338<'a>(it: ExpireDelegationTokenRequest<'a>) -> impl Request { it }
fn Response_339<'a, 'f>(it: <ExpireDelegationTokenRequest<'a> as Request>::Response<'f>) -> ExpireDelegationTokenResponse { it }
fn traits_340<'a>(it: DescribeDelegationTokenRequest<'a>) -> impl Request { it }
fn Response_341<'a, 'f>(it: <DescribeDelegationTokenRequest<'a> as Request>::Response<'f>) -> DescribeDelegationTokenResponse<'f> { it }
fn traits_342<'a>(it: DeleteGroupsRequest<'a>) -> impl Request { it }
fn Response_343<'a, 'f>(it: <DeleteGroupsRequest<'a> as Request>::Response<'f>) -> DeleteGroupsResponse<'f> { it }
fn traits_344<'a>(it: ElectLeadersRequest<'a>) -> impl Request { it }
fn Response_345<'a, 'f>(it: <ElectLeadersRequest<'a> as Request>::Response<'f>) -> ElectLeadersResponse<'f> { it }
fn traits_346<'a>(it: IncrementalAlterConfigsRequest<'a>) -> impl Request { it }
fn Response_347<'a, 'f>(it: <IncrementalAlterConfigsRequest<'a> as Request>::Response<'f>) -> IncrementalAlterConfigsResponse<'f> { it }
fn traits_348<'a>(it: AlterPartitionReassignmentsRequest<'a>) -> impl Request { it }
fn Response_349<'a, 'f>(it: <AlterPartitionReassignmentsRequest<'a> as Request>::Response<'f>) -> AlterPartitionReassignmentsResponse<'f> { it }
fn traits_350<'a>(it: ListPartitionReassignmentsRequest<'a>) -> impl Request { it }
fn Response_351<'a, 'f>(it: <ListPartitionReassignmentsRequest<'a> as Request>::Response<'f>) -> ListPartitionReassignmentsResponse<'f> { it }
fn traits_352<'a>(it: OffsetDeleteRequest<'a>) -> impl Request { it }
fn Response_353<'a, 'f>(it: <OffsetDeleteRequest<'a> as Request>::Response<'f>) -> OffsetDeleteResponse<'f> { it }
fn traits_354<'a>(it: DescribeClientQuotasRequest<'a>) -> impl Request { it }
fn Response_355<'a, 'f>(it: <DescribeClientQuotasRequest<'a> as Request>::Response<'f>) -> DescribeClientQuotasResponse<'f> { it }
fn traits_356<'a>(it: AlterClientQuotasRequest<'a>) -> impl Request { it }
fn Response_357<'a, 'f>(it: <AlterClientQuotasRequest<'a> as Request>::Response<'f>) -> AlterClientQuotasResponse<'f> { it }
fn traits_358<'a>(it: DescribeUserScramCredentialsRequest<'a>) -> impl Request { it }
fn Response_359<'a, 'f>(it: <DescribeUserScramCredentialsRequest<'a> as Request>::Response<'f>) -> DescribeUserScramCredentialsResponse<'f> { it }
fn traits_360<'a>(it: AlterUserScramCredentialsRequest<'a>) -> impl Request { it }
fn Response_361<'a, 'f>(it: <AlterUserScramCredentialsRequest<'a> as Request>::Response<'f>) -> AlterUserScramCredentialsResponse<'f> { it }
fn traits_362<'a>(it: DescribeQuorumRequest<'a>) -> impl Request { it }
fn Response_363<'a, 'f>(it: <DescribeQuorumRequest<'a> as Request>::Response<'f>) -> DescribeQuorumResponse<'f> { it }
fn traits_364<'a>(it: UpdateFeaturesRequest<'a>) -> impl Request { it }
fn Response_365<'a, 'f>(it: <UpdateFeaturesRequest<'a> as Request>::Response<'f>) -> UpdateFeaturesResponse<'f> { it }
fn traits_366(it: DescribeClusterRequest) -> impl Request { it }
fn Response_367<'f>(it: <DescribeClusterRequest as Request>::Response<'f>) -> DescribeClusterResponse<'f> { it }
fn traits_368<'a>(it: DescribeProducersRequest<'a>) -> impl Request { it }
fn Response_369<'a, 'f>(it: <DescribeProducersRequest<'a> as Request>::Response<'f>) -> DescribeProducersResponse<'f> { it }
fn traits_370(it: UnregisterBrokerRequest) -> impl Request { it }
fn Response_371<'f>(it: <UnregisterBrokerRequest as Request>::Response<'f>) -> UnregisterBrokerResponse<'f> { it }
fn traits_372<'a>(it: DescribeTransactionsRequest<'a>) -> impl Request { it }
fn Response_373<'a, 'f>(it: <DescribeTransactionsRequest<'a> as Request>::Response<'f>) -> DescribeTransactionsResponse<'f> { it }
fn traits_374<'a>(it: ListTransactionsRequest<'a>) -> impl Request { it }
fn Response_375<'a, 'f>(it: <ListTransactionsRequest<'a> as Request>::Response<'f>) -> ListTransactionsResponse<'f> { it }
fn traits_376<'a>(it: ConsumerGroupHeartbeatRequest<'a>) -> impl Request { it }
fn Response_377<'a, 'f>(it: <ConsumerGroupHeartbeatRequest<'a> as Request>::Response<'f>) -> ConsumerGroupHeartbeatResponse<'f> { it }
fn traits_378<'a>(it: ConsumerGroupDescribeRequest<'a>) -> impl Request { it }
fn Response_379<'a, 'f>(it: <ConsumerGroupDescribeRequest<'a> as Request>::Response<'f>) -> ConsumerGroupDescribeResponse<'f> { it }
fn traits_380(it: GetTelemetrySubscriptionsRequest) -> impl Request { it }
fn Response_381<'f>(it: <GetTelemetrySubscriptionsRequest as Request>::Response<'f>) -> GetTelemetrySubscriptionsResponse<'f> { it }
fn traits_382<'a>(it: PushTelemetryRequest<'a>) -> impl Request { it }
fn Response_383<'a, 'f>(it: <PushTelemetryRequest<'a> as Request>::Response<'f>) -> PushTelemetryResponse { it }
fn traits_384<'a>(it: ListConfigResourcesRequest<'a>) -> impl Request { it }
fn Response_385<'a, 'f>(it: <ListConfigResourcesRequest<'a> as Request>::Response<'f>) -> ListConfigResourcesResponse<'f> { it }
fn traits_386<'a>(it: DescribeTopicPartitionsRequest<'a>) -> impl Request { it }
fn Response_387<'a, 'f>(it: <DescribeTopicPartitionsRequest<'a> as Request>::Response<'f>) -> DescribeTopicPartitionsResponse<'f> { it }
fn traits_388<'a>(it: ShareGroupHeartbeatRequest<'a>) -> impl Request { it }
fn Response_389<'a, 'f>(it: <ShareGroupHeartbeatRequest<'a> as Request>::Response<'f>) -> ShareGroupHeartbeatResponse<'f> { it }
fn traits_390<'a>(it: ShareGroupDescribeRequest<'a>) -> impl Request { it }
fn Response_391<'a, 'f>(it: <ShareGroupDescribeRequest<'a> as Request>::Response<'f>) -> ShareGroupDescribeResponse<'f> { it }
fn traits_392<'a>(it: ShareFetchRequest<'a>) -> impl Request { it }
fn Response_393<'a, 'f>(it: <ShareFetchRequest<'a> as Request>::Response<'f>) -> ShareFetchResponse<'f> { it }
fn traits_394<'a>(it: ShareAcknowledgeRequest<'a>) -> impl Request { it }
fn Response_395<'a, 'f>(it: <ShareAcknowledgeRequest<'a> as Request>::Response<'f>) -> ShareAcknowledgeResponse<'f> { it }
fn traits_396<'a>(it: AddRaftVoterRequest<'a>) -> impl Request { it }
fn Response_397<'a, 'f>(it: <AddRaftVoterRequest<'a> as Request>::Response<'f>) -> AddRaftVoterResponse<'f> { it }
fn traits_398<'a>(it: RemoveRaftVoterRequest<'a>) -> impl Request { it }
fn Response_399<'a, 'f>(it: <RemoveRaftVoterRequest<'a> as Request>::Response<'f>) -> RemoveRaftVoterResponse<'f> { it }
fn traits_400<'a>(it: DescribeShareGroupOffsetsRequest<'a>) -> impl Request { it }
fn Response_401<'a, 'f>(it: <DescribeShareGroupOffsetsRequest<'a> as Request>::Response<'f>) -> DescribeShareGroupOffsetsResponse<'f> { it }
fn traits_402<'a>(it: AlterShareGroupOffsetsRequest<'a>) -> impl Request { it }
fn Response_403<'a, 'f>(it: <AlterShareGroupOffsetsRequest<'a> as Request>::Response<'f>) -> AlterShareGroupOffsetsResponse<'f> { it }
fn traits_404<'a>(it: DeleteShareGroupOffsetsRequest<'a>) -> impl Request { it }
fn Response_405<'a, 'f>(it: <DeleteShareGroupOffsetsRequest<'a> as Request>::Response<'f>) -> DeleteShareGroupOffsetsResponse<'f> { it }
fn traits_406<'a>(it: ExportShareProgressRequest<'a>) -> impl Request { it }
fn Response_407<'a, 'f>(it: <ExportShareProgressRequest<'a> as Request>::Response<'f>) -> ExportShareProgressResponse<'f> { it }
fn traits_408<'a>(it: ImportShareProgressRequest<'a>) -> impl Request { it }
fn Response_409<'a, 'f>(it: <ImportShareProgressRequest<'a> as Request>::Response<'f>) -> ImportShareProgressResponse<'f> { it }
fn traits_410<'a>(it: LookupKeyRequest<'a>) -> impl Request { it }
fn Response_411<'a, 'f>(it: <LookupKeyRequest<'a> as Request>::Response<'f>) -> LookupKeyResponse<'f> { it }
fn traits_412<'a>(it: AskServiceRequest<'a>) -> impl Request { it }
fn Response_413<'a, 'f>(it: <AskServiceRequest<'a> as Request>::Response<'f>) -> AskServiceResponse<'f> { it }
fn traits_414<'a>(it: CheckLoginRequest<'a>) -> impl Request { it }
fn Response_415<'a, 'f>(it: <CheckLoginRequest<'a> as Request>::Response<'f>) -> CheckLoginResponse<'f> { it }
fn traits_416<'a>(it: CheckRightsRequest<'a>) -> impl Request { it }
fn Response_417<'a, 'f>(it: <CheckRightsRequest<'a> as Request>::Response<'f>) -> CheckRightsResponse { it }
fn traits_418<'a>(it: AppendAtRequest<'a>) -> impl Request { it }
fn Response_419<'a, 'f>(it: <AppendAtRequest<'a> as Request>::Response<'f>) -> AppendAtResponse<'f> { it }
fn traits_420(it: CatchUpRequest) -> impl Request { it }
fn Response_421<'f>(it: <CatchUpRequest as Request>::Response<'f>) -> CatchUpResponse { it }
fn traits_422(it: DescribeHealthRequest) -> impl Request { it }
fn Response_423<'f>(it: <DescribeHealthRequest as Request>::Response<'f>) -> DescribeHealthResponse<'f> { it }
fn traits_424<'a>(it: AuthorizeSubjectsRequest<'a>) -> impl Request { it }
fn Response_425<'a, 'f>(it: <AuthorizeSubjectsRequest<'a> as Request>::Response<'f>) -> AuthorizeSubjectsResponse<'f> { it }
fn traits_426<'a>(it: LogSubjectChangeRequest<'a>) -> impl Request { it }
fn Response_427<'a, 'f>(it: <LogSubjectChangeRequest<'a> as Request>::Response<'f>) -> LogSubjectChangeResponse { it }
fn traits_428(it: PayCallRequest) -> impl Request { it }
fn Response_429<'f>(it: <PayCallRequest as Request>::Response<'f>) -> PayCallResponse<'f> { it }
fn traits_430<'a>(it: LogEventRequest<'a>) -> impl Request { it }
fn Response_431<'a, 'f>(it: <LogEventRequest<'a> as Request>::Response<'f>) -> LogEventResponse { it }
fn traits_432<'a>(it: DescribeTenantsRequest<'a>) -> impl Request { it }
fn Response_433<'a, 'f>(it: <DescribeTenantsRequest<'a> as Request>::Response<'f>) -> DescribeTenantsResponse<'f> { it }
fn traits_434<'a>(it: AlterTenantRequest<'a>) -> impl Request { it }
fn Response_435<'a, 'f>(it: <AlterTenantRequest<'a> as Request>::Response<'f>) -> AlterTenantResponse<'f> { it }
fn traits_436<'a>(it: DeleteTenantRequest<'a>) -> impl Request { it }
fn Response_437<'a, 'f>(it: <DeleteTenantRequest<'a> as Request>::Response<'f>) -> DeleteTenantResponse<'f> { it }
fn traits_438<'a>(it: DescribeTenantUseRequest<'a>) -> impl Request { it }
fn Response_439<'a, 'f>(it: <DescribeTenantUseRequest<'a> as Request>::Response<'f>) -> DescribeTenantUseResponse<'f> { it }
fn traits_440<'a>(it: DescribeMirrorsRequest<'a>) -> impl Request { it }
fn Response_441<'a, 'f>(it: <DescribeMirrorsRequest<'a> as Request>::Response<'f>) -> streambus_proto::messages::DescribeMirrorsResponse<'f> { it }
fn traits_442<'a>(it: AlterMirrorLinkRequest<'a>) -> impl Request { it }
fn Response_443<'a, 'f>(it: <AlterMirrorLinkRequest<'a> as Request>::Response<'f>) -> AlterMirrorLinkResponse<'f> { it }
fn traits_444<'a>(it: streambus_proto::messages::AlterMirrorTopicRequest<'a>) -> impl Request { it }
fn Response_445<'a, 'f>(it: <streambus_proto::messages::AlterMirrorTopicRequest<'a> as Request>::Response<'f>) -> AlterMirrorTopicResponse<'f> { it }
fn traits_446<'a>(it: MirrorAppendRequest<'a>) -> impl Request { it }
fn Response_447<'a, 'f>(it: <MirrorAppendRequest<'a> as Request>::Response<'f>) -> MirrorAppendResponse<'f> { it }
fn traits_448(it: SettleMirrorRequest) -> impl Request { it }
fn Response_449<'f>(it: <SettleMirrorRequest as Request>::Response<'f>) -> SettleMirrorResponse<'f> { it }
fn traits_450<'a>(it: ExportCredentialsRequest<'a>) -> impl Request { it }
fn Response_451<'a, 'f>(it: <ExportCredentialsRequest<'a> as Request>::Response<'f>) -> ExportCredentialsResponse<'f> { it }
fn traits_452<'a>(it: ImportCredentialsRequest<'a>) -> impl Request { it }
fn Response_453<'a, 'f>(it: <ImportCredentialsRequest<'a> as Request>::Response<'f>) -> ImportCredentialsResponse<'f> { it }
fn traits_454<'a>(it: CallQueriesRequest<'a>) -> impl Request { it }
fn Response_455<'a, 'f>(it: <CallQueriesRequest<'a> as Request>::Response<'f>) -> CallQueriesResponse<'f> { it }
fn EncodedRequest_456(bytes: Vec<u8>, splices: Vec<Splice>) -> EncodedRequest { EncodedRequest { bytes, splices } }
fn traits_457(it: EncodedRequest) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn encode_458<R: Request>(request: &R, version: i16, correlation_id: i32, client_id: &str) -> Result<EncodedRequest, EncodeError> { encode::<R>(request, version, correlation_id, client_id) }
fn traits_459(it: Reply<i32>) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_460<R: Request>(answer: Answer) -> Reply<R> { <Reply<R>>::new(answer) }
fn version_461<R: Request>(it: &Reply<R>) -> i16 { <Reply<R>>::version(it) }
fn read_462<'it, R: Request>(it: &'it Reply<R>) -> Result<R::Response<'it>, DecodeError> { <Reply<R>>::read(it) }
fn read_as_463<'it, R: Request>(it: &'it Reply<R>, version: i16) -> Result<R::Response<'it>, DecodeError> { <Reply<R>>::read_as(it, version) }
const _: Duration = PAUSE_MIN;
fn traits_465(it: Retry) -> impl Debug + Clone + Copy + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn within_466(patience: Duration) -> Retry { <Retry>::within(patience) }
fn until_467(deadline: Instant) -> Retry { <Retry>::until(deadline) }
fn pause_after_468(it: &Retry, error: &ClientError) -> Option<Duration> { <Retry>::pause_after(it, error) }
fn pause_for_469(it: &Retry, category: Category) -> Option<Duration> { <Retry>::pause_for(it, category) }
fn Broker_470(id: BrokerId, host: String, port: u16, rack: Option<String>) -> Broker { Broker { id, host, port, rack } }
fn traits_471(it: Broker) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Partition_472(index: i32, leader: Option<BrokerId>, leader_epoch: LeaderEpoch, replicas: Vec<BrokerId>, in_sync: Vec<BrokerId>) -> Partition { Partition { index, leader, leader_epoch, replicas, in_sync } }
fn traits_473(it: Partition) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Topic_474(name: Arc<str>, id: TopicId, is_internal: bool, partitions: BTreeMap<i32, Partition>) -> Topic { Topic { name, id, is_internal, partitions } }
fn traits_475(it: Topic) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ClusterView_476(cluster_id: Option<String>, controller: Option<BrokerId>, brokers: Vec<Broker>, topics: Vec<Topic>) -> ClusterView { ClusterView { cluster_id, controller, brokers, topics } }
fn traits_477(it: ClusterView) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_478(it: CoordinatorOf) { match it { CoordinatorOf::Group | CoordinatorOf::Transaction => {} } }
fn traits_479(it: CoordinatorOf) -> impl Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_480(it: Router) -> impl Default + Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn cluster_id_481<'it>(it: &'it Router) -> Option<&'it str> { <Router>::cluster_id(it) }
fn controller_482(it: &Router) -> Option<BrokerId> { <Router>::controller(it) }
fn brokers_483<'it>(it: &'it Router) -> impl Iterator<Item = &'it Broker> { <Router>::brokers(it) }
fn broker_484<'it>(it: &'it Router, id: BrokerId) -> Option<&'it Broker> { <Router>::broker(it, id) }
fn topic_485<'it>(it: &'it Router, name: &str) -> Option<&'it Topic> { <Router>::topic(it, name) }
fn topics_486<'it>(it: &'it Router) -> impl Iterator<Item = &'it Topic> { <Router>::topics(it) }
fn partition_487<'it>(it: &'it Router, name: &TopicPartition) -> Option<&'it Partition> { <Router>::partition(it, name) }
fn leader_488(it: &Router, name: &TopicPartition) -> Option<BrokerId> { <Router>::leader(it, name) }
fn coordinator_489(it: &Router, of: CoordinatorOf, id: &str) -> Option<BrokerId> { <Router>::coordinator(it, of, id) }
fn learn_coordinator_490(it: &mut Router, of: CoordinatorOf, id: &str, coordinator: BrokerId) { <Router>::learn_coordinator(it, of, id, coordinator) }
fn learn_491(it: &mut Router, view: ClusterView, now_ms: u64) { <Router>::learn(it, view, now_ms) }
fn moved_492(it: &mut Router, name: &TopicPartition, leader: BrokerId, epoch: LeaderEpoch) -> bool { <Router>::moved(it, name, leader, epoch) }
fn heed_493(it: &mut Router, name: &TopicPartition, leader: BrokerId, epoch: LeaderEpoch) -> bool { <Router>::heed(it, name, leader, epoch) }
fn forget_494(it: &mut Router, topic: &str) { <Router>::forget(it, topic) }
fn suspect_495(it: &mut Router) { <Router>::suspect(it) }
fn refresh_due_496(it: &Router, now_ms: u64) -> bool { <Router>::refresh_due(it, now_ms) }
fn refresh_at_ms_497(it: &Router) -> u64 { <Router>::refresh_at_ms(it) }
fn asked_498(it: &mut Router, now_ms: u64) { <Router>::asked(it, now_ms) }
fn cluster_view_499(answer: &streambus_proto::messages::metadata_response::MetadataResponse<'_>) -> (ClusterView, Vec<String>) { cluster_view(answer) }
fn fields_500(it: Security) { let _: Option<Arc<ClientConfig>> = it.tls; let _: Option<Login> = it.login; }
fn traits_501(it: Security) -> impl Debug + Clone + Default + Send + Sync + Unpin { it }
fn with_tls_502(it: Security, ca_file: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Security, String> { <Security>::with_tls(it, ca_file, identity) }
fn with_login_503(it: Security, login: Login) -> Security { <Security>::with_login(it, login) }
fn traits_504(it: Login) -> impl Clone + Send + Sync + Unpin { it }
fn plain_505(user: &str, password: &str) -> Login { <Login>::plain(user, password) }
fn scram_506(hash: streambus_auth::scram::Hash, user: &str, password: &str) -> Login { <Login>::scram(hash, user, password) }
fn token_507(token: impl Fn() -> Result<String, String> + Send + Sync + 'static) -> Login { <Login>::token(token) }
fn mechanism_508(it: &Login) -> Mechanism { <Login>::mechanism(it) }
fn traits_509(it: Login) -> impl Debug { it }
fn matches_510(it: Acknowledgement) { match it { Acknowledgement::Accept | Acknowledgement::Release | Acknowledgement::Reject | Acknowledgement::Renew => {} } }
fn traits_511(it: Acknowledgement) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fields_512<'a>(it: AcquiredRecord<'a>) { let _: &'a TopicPartition = it.partition; let _: &'a Record<'a> = it.record; let _: i16 = it.delivery_count; }
fn traits_513<'a>(it: AcquiredRecord<'a>) -> impl Debug + Clone + Copy + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareConfig_514(records_max: i32, is_strict: bool, wait_ms_max: i32, bytes_max: i32, limits: DecompressLimits) -> ShareConfig { ShareConfig { records_max, is_strict, wait_ms_max, bytes_max, limits } }
fn traits_515(it: ShareConfig) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Retriable_516(field0: ErrorCode) -> TransactionError { TransactionError::Retriable(field0) }
fn Abortable_517(field0: ErrorCode) -> TransactionError { TransactionError::Abortable(field0) }
fn Fatal_518(field0: ErrorCode) -> TransactionError { TransactionError::Fatal(field0) }
fn WrongState_519(field0: &'static str) -> TransactionError { TransactionError::WrongState(field0) }
fn matches_520(it: TransactionError) { match it { TransactionError::Retriable { .. } | TransactionError::Abortable { .. } | TransactionError::Fenced | TransactionError::Fatal { .. } | TransactionError::WrongState { .. } => {} } }
fn traits_521(it: TransactionError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn category_522(it: &TransactionError) -> Category { <TransactionError>::category(it) }
fn Init_523<'a>(field0: InitProducerIdRequest<'a>) -> TransactionRequest<'a> { TransactionRequest::Init(field0) }
fn AddPartitions_524<'a>(field0: AddPartitionsToTxnRequest<'a>) -> TransactionRequest<'a> { TransactionRequest::AddPartitions(field0) }
fn AddGroup_525<'a>(field0: AddOffsetsToTxnRequest<'a>) -> TransactionRequest<'a> { TransactionRequest::AddGroup(field0) }
fn CommitOffsets_526<'a>(field0: TxnOffsetCommitRequest<'a>) -> TransactionRequest<'a> { TransactionRequest::CommitOffsets(field0) }
fn End_527<'a>(field0: EndTxnRequest<'a>) -> TransactionRequest<'a> { TransactionRequest::End(field0) }
fn matches_528<'a>(it: TransactionRequest<'a>) { match it { TransactionRequest::Init { .. } | TransactionRequest::AddPartitions { .. } | TransactionRequest::AddGroup { .. } | TransactionRequest::CommitOffsets { .. } | TransactionRequest::End { .. } => {} } }
fn traits_529<'a>(it: TransactionRequest<'a>) -> impl Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CoordinatorAnswer_530(code: ErrorCode, identity: Option<(ProducerId, ProducerEpoch)>) -> CoordinatorAnswer { CoordinatorAnswer { code, identity } }
fn traits_531(it: CoordinatorAnswer) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_532() { struct Own<X>(X); impl<X> CoordinatorRequest for Own<X> where Self: Request { const V1_LAST: i16 = panic!(); fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer { panic!() } } }
fn implies_533(it: impl CoordinatorRequest) -> impl Request { it }
fn traits_534<'a>(it: InitProducerIdRequest<'a>) -> impl CoordinatorRequest { it }
fn traits_535<'a>(it: AddPartitionsToTxnRequest<'a>) -> impl CoordinatorRequest { it }
fn traits_536<'a>(it: AddOffsetsToTxnRequest<'a>) -> impl CoordinatorRequest { it }
fn traits_537<'a>(it: TxnOffsetCommitRequest<'a>) -> impl CoordinatorRequest { it }
fn traits_538<'a>(it: EndTxnRequest<'a>) -> impl CoordinatorRequest { it }
fn traits_539(it: Transactions) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_540(id: impl Into<String>, timeout_ms: i32, version: TransactionVersion) -> Transactions { <Transactions>::new(id, timeout_ms, version) }
fn id_541<'it>(it: &'it Transactions) -> &'it str { <Transactions>::id(it) }
fn version_542(it: &Transactions) -> TransactionVersion { <Transactions>::version(it) }
fn identity_543(it: &Transactions) -> Option<(ProducerId, ProducerEpoch)> { <Transactions>::identity(it) }
fn is_in_doubt_544(it: &Transactions) -> bool { <Transactions>::is_in_doubt(it) }
fn begin_545(it: &mut Transactions) -> Result<(), TransactionError> { <Transactions>::begin(it) }
fn write_to_546(it: &mut Transactions, partition: &TopicPartition) -> Result<(), TransactionError> { <Transactions>::write_to(it, partition) }
fn commit_offsets_547(it: &mut Transactions, group: GroupMetadata, offsets: BTreeMap<TopicPartition, Offset>) -> Result<(), TransactionError> { <Transactions>::commit_offsets(it, group, offsets) }
fn batch_failed_548(it: &mut Transactions, code: ErrorCode) { <Transactions>::batch_failed(it, code) }
fn lost_549(it: &mut Transactions) { <Transactions>::lost(it) }
