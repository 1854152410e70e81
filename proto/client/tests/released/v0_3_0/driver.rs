// Generated for a release. Never edit it: see ../main.rs.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Error;
use std::ops::Range;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use streambus_auth::scram::Hash;
use streambus_client::category::Category;
use streambus_client::connection::ConnectionConfig;
use streambus_client::consumer::ConsumerConfig;
use streambus_client::consumer::Isolation;
use streambus_client::consumer::Start;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::AsyncConsumer;
use streambus_client::driver::AsyncGroupConsumer;
use streambus_client::driver::AsyncProducer;
use streambus_client::driver::AsyncShareConsumer;
use streambus_client::driver::AsyncTransactionalProducer;
use streambus_client::driver::ClientConfig;
use streambus_client::driver::ClusterDescription;
use streambus_client::driver::CommittedOffset;
use streambus_client::driver::ConfigChange;
use streambus_client::driver::ConfigEntry;
use streambus_client::driver::ConfigOperation;
use streambus_client::driver::ConfigOwner;
use streambus_client::driver::ConfigResource;
use streambus_client::driver::ConfigSet;
use streambus_client::driver::CreatedTopic;
use streambus_client::driver::Election;
use streambus_client::driver::EpochEnds;
use streambus_client::driver::EpochQuery;
use streambus_client::driver::Feature;
use streambus_client::driver::FetchBounds;
use streambus_client::driver::FetchOutcome;
use streambus_client::driver::FetchPosition;
use streambus_client::driver::FetchedBatches;
use streambus_client::driver::GroupDescription;
use streambus_client::driver::GroupMember;
use streambus_client::driver::HealthProblem;
use streambus_client::driver::KeyRecord;
use streambus_client::driver::ListedGroup;
use streambus_client::driver::ListedOffset;
use streambus_client::driver::ListedTransaction;
use streambus_client::driver::LogDir;
use streambus_client::driver::LogRanges;
use streambus_client::driver::MovingPartition;
use streambus_client::driver::NewTopic;
use streambus_client::driver::OffsetSpec;
use streambus_client::driver::Offsets;
use streambus_client::driver::OpenTransaction;
use streambus_client::driver::Outcome;
use streambus_client::driver::Pending;
use streambus_client::driver::ProduceReceipt;
use streambus_client::driver::QuorumDescription;
use streambus_client::driver::QuotaEntity;
use streambus_client::driver::QuotaUse;
use streambus_client::driver::QuotaValues;
use streambus_client::driver::RangeCursor;
use streambus_client::driver::RebalanceListener;
use streambus_client::driver::ReplicaOnDisk;
use streambus_client::driver::RightDecision;
use streambus_client::driver::RightQuery;
use streambus_client::driver::Secured;
use streambus_client::driver::SharePosition;
use streambus_client::driver::SharePositions;
use streambus_client::driver::ShareTopic;
use streambus_client::driver::ShareTopics;
use streambus_client::driver::StoredCredential;
use streambus_client::driver::Stream;
use streambus_client::driver::TenantChange;
use streambus_client::driver::TenantDescription;
use streambus_client::driver::TenantUse;
use streambus_client::driver::TransactionDescription;
use streambus_client::driver::TransactionFilter;
use streambus_client::driver::Transport;
use streambus_client::driver::TransportError;
use streambus_client::driver::UserDescription;
use streambus_client::driver::fetch_request;
use streambus_client::driver::open;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::gathered::Gathered;
use streambus_client::member::GroupMetadata;
use streambus_client::member::MemberConfig;
use streambus_client::member::Strategy;
use streambus_client::mirror::MirrorChange;
use streambus_client::mirror::MirrorPosition;
use streambus_client::mirror::MirrorQuery;
use streambus_client::mirror::MirroredTopic;
use streambus_client::mirror::Mirrors;
use streambus_client::partition::TopicPartition;
use streambus_client::produce::Acks;
use streambus_client::producer::Delivery;
use streambus_client::producer::ProducerConfig;
use streambus_client::producer::Ticket;
use streambus_client::request::Reply;
use streambus_client::request::Request;
use streambus_client::router::Broker;
use streambus_client::router::ClusterView;
use streambus_client::router::Router;
use streambus_client::router::Topic;
use streambus_client::security::Login;
use streambus_client::security::Security;
use streambus_client::share::Acknowledgement;
use streambus_client::share::AcquiredRecord;
use streambus_client::share::ShareConfig;
use streambus_proto::acl::Acl;
use streambus_proto::acl::AclFilter;
use streambus_proto::acl::AclOperation;
use streambus_proto::acl::ResourceType;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::ids::Offset;
use streambus_proto::ids::ProducerEpoch;
use streambus_proto::ids::ProducerId;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::FetchRequest;
use streambus_proto::protection::Protection;
use streambus_proto::records::BatchView;
use streambus_proto::records::NewRecord;
use streambus_proto::records::Record;
use streambus_proto::share::ShareProgress;
use streambus_proto::tenant::Quota;
use streambus_proto::tenant::Quotas;
use streambus_proto::tenant::TenantStatus;

fn ClientConfig_0(client_id: String, connect_timeout: Duration, patience: Duration, connection: ConnectionConfig) -> ClientConfig { ClientConfig { client_id, connect_timeout, patience, connection } }
fn traits_1(it: ClientConfig) -> impl Default + Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ClusterDescription_2(id: String, controller: Option<BrokerId>, brokers: Vec<Broker>) -> ClusterDescription { ClusterDescription { id, controller, brokers } }
fn traits_3(it: ClusterDescription) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConfigChange_4(name: String, operation: ConfigOperation) -> ConfigChange { ConfigChange { name, operation } }
fn traits_5(it: ConfigChange) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ConfigEntry_6(name: String, value: Option<String>, source: i8, read_only: bool, is_sensitive: bool, documentation: Option<String>) -> ConfigEntry { ConfigEntry { name, value, source, read_only, is_sensitive, documentation } }
fn traits_7(it: ConfigEntry) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Set_8(field0: String) -> ConfigOperation { ConfigOperation::Set(field0) }
fn Append_9(field0: String) -> ConfigOperation { ConfigOperation::Append(field0) }
fn Subtract_10(field0: String) -> ConfigOperation { ConfigOperation::Subtract(field0) }
fn matches_11(it: ConfigOperation) { match it { ConfigOperation::Set { .. } | ConfigOperation::Delete | ConfigOperation::Append { .. } | ConfigOperation::Subtract { .. } => {} } }
fn traits_12(it: ConfigOperation) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Topic_13(field0: String) -> ConfigResource { ConfigResource::Topic(field0) }
fn Broker_14(field0: BrokerId) -> ConfigResource { ConfigResource::Broker(field0) }
fn matches_15(it: ConfigResource) { match it { ConfigResource::Topic { .. } | ConfigResource::Broker { .. } | ConfigResource::AllBrokers => {} } }
fn traits_16(it: ConfigResource) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_17(it: Election) { match it { Election::Preferred | Election::Unclean => {} } }
fn traits_18(it: Election) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Feature_19(oldest: i16, newest: i16, finalized: i16) -> Feature { Feature { oldest, newest, finalized } }
fn traits_20(it: Feature) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchBounds_21(wait_ms_max: i32, bytes_min: i32, bytes_max: i32, partition_bytes_max: i32) -> FetchBounds { FetchBounds { wait_ms_max, bytes_min, bytes_max, partition_bytes_max } }
fn traits_22(it: FetchBounds) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn GroupDescription_23(id: String, state: String, kind: &'static str, assignor: String, coordinator: BrokerId, members: Vec<GroupMember>) -> GroupDescription { GroupDescription { id, state, kind, assignor, coordinator, members } }
fn traits_24(it: GroupDescription) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn GroupMember_25(id: String, instance_id: Option<String>, client_id: String, host: String, assignment: Vec<TopicPartition>) -> GroupMember { GroupMember { id, instance_id, client_id, host, assignment } }
fn traits_26(it: GroupMember) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListedGroup_27(id: String, state: String, kind: String, protocol_type: String) -> ListedGroup { ListedGroup { id, state, kind, protocol_type } }
fn traits_28(it: ListedGroup) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListedOffset_29(offset: Option<Offset>, timestamp: Option<i64>) -> ListedOffset { ListedOffset { offset, timestamp } }
fn traits_30(it: ListedOffset) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ListedTransaction_31(id: String, state: String, producer: ProducerId, coordinator: BrokerId) -> ListedTransaction { ListedTransaction { id, state, producer, coordinator } }
fn traits_32(it: ListedTransaction) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LogDir_33(path: String, total_bytes: Option<i64>, usable_bytes: Option<i64>, replicas: Vec<ReplicaOnDisk>) -> LogDir { LogDir { path, total_bytes, usable_bytes, replicas } }
fn traits_34(it: LogDir) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn MovingPartition_35(partition: TopicPartition, adding: Vec<BrokerId>, removing: Vec<BrokerId>) -> MovingPartition { MovingPartition { partition, adding, removing } }
fn traits_36(it: MovingPartition) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn NewTopic_37(name: String, partitions: Option<i32>, replication_factor: Option<i16>, assignments: BTreeMap<i32, Vec<BrokerId>>, configs: Vec<(String, String)>) -> NewTopic { NewTopic { name, partitions, replication_factor, assignments, configs } }
fn traits_38(it: NewTopic) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Timestamp_39(field0: i64) -> OffsetSpec { OffsetSpec::Timestamp(field0) }
fn matches_40(it: OffsetSpec) { match it { OffsetSpec::Earliest | OffsetSpec::Latest | OffsetSpec::Timestamp { .. } | OffsetSpec::MaxTimestamp => {} } }
fn traits_41(it: OffsetSpec) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn OpenTransaction_42(partition: TopicPartition, producer: ProducerId, epoch: ProducerEpoch, coordinator_epoch: Option<i32>, start: Offset, last_write_ms: i64) -> OpenTransaction { OpenTransaction { partition, producer, epoch, coordinator_epoch, start, last_write_ms } }
fn traits_43(it: OpenTransaction) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Outcome_44(it: Outcome) -> (String, Result<(), Refusal>) { it }
fn ProduceReceipt_45(base_offset: Offset, log_append_time_ms: Option<i64>) -> ProduceReceipt { ProduceReceipt { base_offset, log_append_time_ms } }
fn traits_46(it: ProduceReceipt) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn QuorumDescription_47(controller: Option<BrokerId>, voters: Vec<BrokerId>, observers: Vec<BrokerId>) -> QuorumDescription { QuorumDescription { controller, voters, observers } }
fn traits_48(it: QuorumDescription) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_49() { struct Own<X>(X); impl<X> RebalanceListener for Own<X> {  } }
fn implements_50() { struct Own<X>(X); impl<X> RebalanceListener for Own<X> { fn assigned(&mut self, partitions: &[TopicPartition]) { panic!() } fn revoked(&mut self, partitions: &[TopicPartition]) -> BTreeMap<TopicPartition, Offset> { panic!() } fn lost(&mut self, partitions: &[TopicPartition]) { panic!() } } }
fn traits_51(it: ()) -> impl RebalanceListener { it }
fn ReplicaOnDisk_52(partition: TopicPartition, size_bytes: i64, offset_lag: i64) -> ReplicaOnDisk { ReplicaOnDisk { partition, size_bytes, offset_lag } }
fn traits_53(it: ReplicaOnDisk) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TransactionDescription_54(id: String, state: String, producer: ProducerId, epoch: ProducerEpoch, coordinator: BrokerId, timeout_ms: i32, started_ms: Option<i64>, partitions: Vec<TopicPartition>) -> TransactionDescription { TransactionDescription { id, state, producer, epoch, coordinator, timeout_ms, started_ms, partitions } }
fn traits_55(it: TransactionDescription) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TransactionFilter_56(states: Vec<String>, producers: Vec<ProducerId>, longer_than_ms: Option<i64>) -> TransactionFilter { TransactionFilter { states, producers, longer_than_ms } }
fn traits_57(it: TransactionFilter) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Resolve_58(host: String, cause: String) -> TransportError { TransportError::Resolve { host, cause } }
fn Connect_59(address: String, cause: Error) -> TransportError { TransportError::Connect { address, cause } }
fn Io_60(field0: Error) -> TransportError { TransportError::Io(field0) }
fn matches_61(it: TransportError) { match it { TransportError::Resolve { .. } | TransportError::Connect { .. } | TransportError::TimedOut | TransportError::Closed | TransportError::Io { .. } => {} } }
fn traits_62(it: TransportError) -> impl Debug + std::error::Error + Send + Sync + Unpin { it }
fn category_63(it: &TransportError) -> Category { <TransportError>::category(it) }
fn UserDescription_64(name: String, credentials: Vec<(Hash, u32)>) -> UserDescription { UserDescription { name, credentials } }
fn traits_65(it: UserDescription) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn CommittedOffset_66(offset: Offset, metadata: String) -> CommittedOffset { CommittedOffset { offset, metadata } }
fn traits_67(it: CommittedOffset) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_68(it: ConfigOwner) { match it { ConfigOwner::Topic | ConfigOwner::Group | ConfigOwner::Cluster | _ => {} } }
fn traits_69(it: ConfigOwner) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn source_70(it: ConfigOwner) -> i8 { <ConfigOwner>::source(it) }
fn traits_71(it: ConfigSet) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_72(owner: ConfigOwner, entries: Vec<ConfigEntry>) -> ConfigSet { <ConfigSet>::new(owner, entries) }
fn entries_73<'it>(it: &'it ConfigSet) -> &'it [ConfigEntry] { <ConfigSet>::entries(it) }
fn own_74<'it>(it: &'it ConfigSet) -> impl Iterator<Item = &'it ConfigEntry> { <ConfigSet>::own(it) }
fn value_75<'it>(it: &'it ConfigSet, name: &str) -> Option<&'it str> { <ConfigSet>::value(it, name) }
fn delete_retention_ms_76(it: &ConfigSet) -> Option<i64> { <ConfigSet>::delete_retention_ms(it) }
fn retention_ms_77(it: &ConfigSet) -> Option<i64> { <ConfigSet>::retention_ms(it) }
fn fields_78(it: CreatedTopic) { let _: i32 = it.partitions; let _: i16 = it.replication_factor; }
fn traits_79(it: CreatedTopic) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn EpochEnds_80(it: EpochEnds) -> BTreeMap<TopicPartition, (LeaderEpoch, Offset)> { it }
fn EpochQuery_81(partition: TopicPartition, current: LeaderEpoch, wanted: LeaderEpoch) -> EpochQuery { EpochQuery { partition, current, wanted } }
fn traits_82(it: EpochQuery) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn FetchOutcome_83(it: FetchOutcome) -> Option<Result<FetchedBatches, Refusal>> { it }
fn FetchPosition_84(partition: TopicPartition, topic_id: TopicId, leader_epoch: Option<LeaderEpoch>, offset: Offset) -> FetchPosition { FetchPosition { partition, topic_id, leader_epoch, offset } }
fn traits_85(it: FetchPosition) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_86(it: FetchedBatches) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn as_bytes_87<'it>(it: &'it FetchedBatches) -> &'it [u8] { <FetchedBatches>::as_bytes(it) }
fn batches_88<'it>(it: &'it FetchedBatches) -> impl Iterator<Item = BatchView<'it>> { <FetchedBatches>::batches(it) }
fn records_89(it: &FetchedBatches, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)) -> Result<(), ClientError> { <FetchedBatches>::records(it, hand_on) }
fn next_offset_90(it: &FetchedBatches) -> Result<Offset, ClientError> { <FetchedBatches>::next_offset(it) }
fn has_gaps_91(it: &FetchedBatches) -> bool { <FetchedBatches>::has_gaps(it) }
fn aborted_92(it: &FetchedBatches) -> impl Iterator<Item = (ProducerId, Offset)> { <FetchedBatches>::aborted(it) }
fn log_start_93(it: &FetchedBatches) -> Offset { <FetchedBatches>::log_start(it) }
fn end_at_least_94(it: &FetchedBatches) -> Offset { <FetchedBatches>::end_at_least(it) }
fn HealthProblem_95(code: String, is_severe: bool, message: String) -> HealthProblem { HealthProblem { code, is_severe, message } }
fn traits_96(it: HealthProblem) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fields_97(it: KeyRecord) { let _: i32 = it.partition; let _: Offset = it.offset; let _: i64 = it.timestamp; let _: Option<Vec<u8>> = it.value; let _: Vec<(Vec<u8>, Option<Vec<u8>>)> = it.headers; }
fn traits_98(it: KeyRecord) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LogRanges_99(it: LogRanges) -> BTreeMap<TopicPartition, Range<Offset>> { it }
fn Offsets_100(it: Offsets) -> BTreeMap<TopicPartition, Offset> { it }
fn QuotaEntity_101(it: QuotaEntity) -> BTreeMap<String, Option<String>> { it }
fn QuotaUse_102(name: String, limit: i64, used: i64) -> QuotaUse { QuotaUse { name, limit, used } }
fn traits_103(it: QuotaUse) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn share_104(it: &QuotaUse) -> Option<f64> { <QuotaUse>::share(it) }
fn QuotaValues_105(it: QuotaValues) -> BTreeMap<String, f64> { it }
fn traits_106(it: RangeCursor) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_107(partition: TopicPartition, range: Range<Offset>, isolation: Isolation) -> RangeCursor { <RangeCursor>::new(partition, range, isolation) }
fn following_compaction_108(it: RangeCursor) -> RangeCursor { <RangeCursor>::following_compaction(it) }
fn left_109(it: &RangeCursor) -> Range<Offset> { <RangeCursor>::left(it) }
fn fields_110(it: RightDecision) { let _: bool = it.is_allowed; let _: i32 = it.node; let _: Option<Protection> = it.protection; }
fn traits_111(it: RightDecision) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn RightQuery_112<'a>(operation: AclOperation, resource_type: ResourceType, name: &'a str, is_quiet: bool, change: Option<&'a str>) -> RightQuery<'a> { RightQuery { operation, resource_type, name, is_quiet, change } }
fn traits_113<'a>(it: RightQuery<'a>) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fields_114(it: SharePosition) { let _: Option<Offset> = it.start; let _: Option<u64> = it.lag; }
fn traits_115(it: SharePosition) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn SharePositions_116(it: SharePositions) -> BTreeMap<TopicPartition, SharePosition> { it }
fn ShareTopic_117(initial_partitions: Option<i32>, partitions: BTreeMap<i32, ShareProgress>) -> ShareTopic { ShareTopic { initial_partitions, partitions } }
fn traits_118(it: ShareTopic) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ShareTopics_119(it: ShareTopics) -> BTreeMap<String, ShareTopic> { it }
fn StoredCredential_120(mechanism: i8, iterations: i32, salt: Vec<u8>, stored_key: Vec<u8>, server_key: Vec<u8>) -> StoredCredential { StoredCredential { mechanism, iterations, salt, stored_key, server_key } }
fn traits_121(it: StoredCredential) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TenantChange_122(name: Option<String>, status: Option<TenantStatus>, metadata: Option<BTreeMap<String, String>>, admins: Option<Vec<String>>, quotas: Vec<(Quota, i64)>) -> TenantChange { TenantChange { name, status, metadata, admins, quotas } }
fn traits_123(it: TenantChange) -> impl Debug + Clone + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TenantDescription_124(id: String, name: String, status: TenantStatus, metadata: BTreeMap<String, String>, admins: Vec<String>, quotas: Quotas) -> TenantDescription { TenantDescription { id, name, status, metadata, admins, quotas } }
fn traits_125(it: TenantDescription) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fresh_126(id: &str) -> TenantDescription { <TenantDescription>::fresh(id) }
fn with_127(it: TenantDescription, change: TenantChange) -> TenantDescription { <TenantDescription>::with(it, change) }
fn TenantUse_128(quotas: Vec<QuotaUse>, bytes_in_per_second: i64, bytes_out_per_second: i64, throttled_ms: i64, refusals: i64) -> TenantUse { TenantUse { quotas, bytes_in_per_second, bytes_out_per_second, throttled_ms, refusals } }
fn traits_129(it: TenantUse) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_130<'c>(it: AsyncConsumer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn with_bounds_131<'a>(it: AsyncConsumer<'a>, bounds: FetchBounds) -> AsyncConsumer<'a> { <AsyncConsumer<'a>>::with_bounds(it, bounds) }
fn set_bounds_132<'a>(it: &mut AsyncConsumer<'a>, bounds: FetchBounds) { <AsyncConsumer<'a>>::set_bounds(it, bounds) }
fn assign_133<'a>(it: &mut AsyncConsumer<'a>, partition: TopicPartition, start: Start) { <AsyncConsumer<'a>>::assign(it, partition, start) }
fn unassign_134<'a>(it: &mut AsyncConsumer<'a>, partition: &TopicPartition) { <AsyncConsumer<'a>>::unassign(it, partition) }
fn pause_135<'a>(it: &mut AsyncConsumer<'a>, partition: &TopicPartition) { <AsyncConsumer<'a>>::pause(it, partition) }
fn resume_136<'a>(it: &mut AsyncConsumer<'a>, partition: &TopicPartition) { <AsyncConsumer<'a>>::resume(it, partition) }
fn position_137<'a>(it: &AsyncConsumer<'a>, partition: &TopicPartition) -> Option<Offset> { <AsyncConsumer<'a>>::position(it, partition) }
fn at_end_138<'a>(it: &AsyncConsumer<'a>) -> bool { <AsyncConsumer<'a>>::at_end(it) }
fn poll_139<'a>(it: &mut AsyncConsumer<'a>, hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>)) -> impl Future<Output = Result<u64, ClientError>> { <AsyncConsumer<'a>>::poll(it, hand_on) }
fn fetch_request_140(positions: &[FetchPosition], isolation: Isolation, bounds: FetchBounds) -> FetchRequest<'static> { fetch_request(positions, isolation, bounds) }
fn traits_141<'c>(it: AsyncGroupConsumer<'c, i32>) -> impl Sized + Send + Sync + Unpin { it }
fn traits_142<'a, L>(it: AsyncGroupConsumer<'a, L>) -> impl Debug { it }
fn with_listener_143<'c, L: RebalanceListener, N: RebalanceListener>(it: AsyncGroupConsumer<'c, L>, listener: N) -> AsyncGroupConsumer<'c, N> { <AsyncGroupConsumer<'c, L>>::with_listener::<N>(it, listener) }
fn with_starts_144<'c, L: RebalanceListener>(it: AsyncGroupConsumer<'c, L>, starts: impl IntoIterator<Item = (TopicPartition, Start)>) -> AsyncGroupConsumer<'c, L> { <AsyncGroupConsumer<'c, L>>::with_starts(it, starts) }
fn partitions_145<'c, 'it, L: RebalanceListener>(it: &'it AsyncGroupConsumer<'c, L>) -> impl Iterator<Item = &'it TopicPartition> { <AsyncGroupConsumer<'c, L>>::partitions(it) }
fn position_146<'c, L: RebalanceListener>(it: &AsyncGroupConsumer<'c, L>, partition: &TopicPartition) -> Option<Offset> { <AsyncGroupConsumer<'c, L>>::position(it, partition) }
fn seek_147<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, partition: &TopicPartition, start: Start) { <AsyncGroupConsumer<'c, L>>::seek(it, partition, start) }
fn pause_148<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, partition: &TopicPartition) { <AsyncGroupConsumer<'c, L>>::pause(it, partition) }
fn resume_149<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, partition: &TopicPartition) { <AsyncGroupConsumer<'c, L>>::resume(it, partition) }
fn poll_150<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>)) -> impl Future<Output = Result<u64, ClientError>> { <AsyncGroupConsumer<'c, L>>::poll(it, hand_on) }
fn stay_151<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>) -> impl Future<Output = Result<Vec<TopicPartition>, ClientError>> { <AsyncGroupConsumer<'c, L>>::stay(it) }
fn commit_152<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, offsets: &BTreeMap<TopicPartition, Offset>) -> impl Future<Output = Result<(), ClientError>> { <AsyncGroupConsumer<'c, L>>::commit(it, offsets) }
fn begin_commit_153<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, offsets: &BTreeMap<TopicPartition, Offset>) -> impl Future<Output = Result<(), ClientError>> { <AsyncGroupConsumer<'c, L>>::begin_commit(it, offsets) }
fn take_commit_results_154<'c, 'it, L: RebalanceListener>(it: &'it mut AsyncGroupConsumer<'c, L>) -> impl Iterator<Item = Result<(), ClientError>> + 'it { <AsyncGroupConsumer<'c, L>>::take_commit_results(it) }
fn metadata_155<'c, L: RebalanceListener>(it: &AsyncGroupConsumer<'c, L>) -> GroupMetadata { <AsyncGroupConsumer<'c, L>>::metadata(it) }
fn leave_156<'c, L: RebalanceListener>(it: AsyncGroupConsumer<'c, L>) -> impl Future<Output = Result<(), ClientError>> { <AsyncGroupConsumer<'c, L>>::leave(it) }
fn traits_157<'c>(it: AsyncProducer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn with_acks_158<'a>(it: AsyncProducer<'a>, acks: Acks) -> AsyncProducer<'a> { <AsyncProducer<'a>>::with_acks(it, acks) }
fn send_159<'a>(it: &mut AsyncProducer<'a>, partition: &TopicPartition, key: Option<&[u8]>, value: &[u8]) -> impl Future<Output = Result<Ticket, ClientError>> + Send { <AsyncProducer<'a>>::send(it, partition, key, value) }
fn append_160<'a>(it: &mut AsyncProducer<'a>, partition: &TopicPartition, record: &NewRecord<'_>) -> impl Future<Output = Result<Ticket, ClientError>> + Send { <AsyncProducer<'a>>::append(it, partition, record) }
fn offer_161<'a>(it: &mut AsyncProducer<'a>, partition: &TopicPartition, record: &NewRecord<'_>) -> impl Future<Output = Result<bool, ClientError>> + Send { <AsyncProducer<'a>>::offer(it, partition, record) }
fn turn_within_162<'a>(it: &mut AsyncProducer<'a>, flush: bool, wait: Duration) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncProducer<'a>>::turn_within(it, flush, wait) }
fn is_idle_163<'a>(it: &AsyncProducer<'a>) -> bool { <AsyncProducer<'a>>::is_idle(it) }
fn trouble_164<'a, 'it>(it: &'it AsyncProducer<'a>) -> Option<&'it str> { <AsyncProducer<'a>>::trouble(it) }
fn first_invalid_165<'a, 'it>(it: &'it AsyncProducer<'a>) -> Option<&'it str> { <AsyncProducer<'a>>::first_invalid(it) }
fn give_up_166<'a>(it: &mut AsyncProducer<'a>) { <AsyncProducer<'a>>::give_up(it) }
fn poll_167<'a>(it: &mut AsyncProducer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncProducer<'a>>::poll(it) }
fn flush_168<'a>(it: &mut AsyncProducer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncProducer<'a>>::flush(it) }
fn take_delivered_169<'a, 'it>(it: &'it mut AsyncProducer<'a>) -> impl Iterator<Item = Delivery> + 'it { <AsyncProducer<'a>>::take_delivered(it) }
fn in_flight_170<'a>(it: &AsyncProducer<'a>) -> usize { <AsyncProducer<'a>>::in_flight(it) }
fn traits_171(it: Secured) -> impl Debug + Send + Sync + Unpin { it }
fn new_172(inner: Arc<dyn Transport>, security: Security) -> Secured { <Secured>::new(inner, security) }
fn traits_173(it: Secured) -> impl Transport { it }
fn open_174(transport: &dyn Transport, host: &str, port: u16, timeout: Duration) -> impl Future<Output = Result<Box<dyn Stream>, ClientError>> + Send { open(transport, host, port, timeout) }
fn traits_175<'c>(it: AsyncShareConsumer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn set_config_176<'a>(it: &mut AsyncShareConsumer<'a>, config: ShareConfig) { <AsyncShareConsumer<'a>>::set_config(it, config) }
fn partitions_177<'a>(it: &AsyncShareConsumer<'a>) -> Vec<TopicPartition> { <AsyncShareConsumer<'a>>::partitions(it) }
fn accepted_178<'a>(it: &AsyncShareConsumer<'a>) -> u64 { <AsyncShareConsumer<'a>>::accepted(it) }
fn heartbeat_179<'a>(it: &mut AsyncShareConsumer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncShareConsumer<'a>>::heartbeat(it) }
fn poll_180<'a>(it: &mut AsyncShareConsumer<'a>, hand_on: &mut impl FnMut(AcquiredRecord<'_>) -> Option<Acknowledgement>) -> impl Future<Output = Result<u64, ClientError>> { <AsyncShareConsumer<'a>>::poll(it, hand_on) }
fn acknowledge_181<'a>(it: &mut AsyncShareConsumer<'a>, partition: &TopicPartition, offset: Offset, how: Acknowledgement) -> Result<(), ClientError> { <AsyncShareConsumer<'a>>::acknowledge(it, partition, offset, how) }
fn commit_182<'a>(it: &mut AsyncShareConsumer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncShareConsumer<'a>>::commit(it) }
fn leave_183<'a>(it: AsyncShareConsumer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncShareConsumer<'a>>::leave(it) }
fn traits_184<'c>(it: AsyncTransactionalProducer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn begin_185<'a>(it: &mut AsyncTransactionalProducer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::begin(it) }
fn send_186<'a>(it: &mut AsyncTransactionalProducer<'a>, partition: &TopicPartition, key: Option<&[u8]>, value: &[u8]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::send(it, partition, key, value) }
fn append_187<'a>(it: &mut AsyncTransactionalProducer<'a>, partition: &TopicPartition, record: &NewRecord<'_>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::append(it, partition, record) }
fn send_offsets_188<'a>(it: &mut AsyncTransactionalProducer<'a>, group: GroupMetadata, offsets: BTreeMap<TopicPartition, Offset>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::send_offsets(it, group, offsets) }
fn flush_189<'a>(it: &mut AsyncTransactionalProducer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::flush(it) }
fn commit_190<'a>(it: &mut AsyncTransactionalProducer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::commit(it) }
fn abort_191<'a>(it: &mut AsyncTransactionalProducer<'a>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::abort(it) }
fn is_in_doubt_192<'a>(it: &AsyncTransactionalProducer<'a>) -> bool { <AsyncTransactionalProducer<'a>>::is_in_doubt(it) }
fn Pending_193<'a, T>(it: Pending<'a, T>) -> Pin<Box<dyn Future<Output = T> + Send + 'a>> { it }
fn implements_194() { struct Own<X>(X); impl<X> Stream for Own<X> where Self: Debug + Send + Sync { fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> { panic!() } fn read<'a>(&'a mut self, space: &'a mut [u8], wait: Duration) -> Pending<'a, Result<usize, TransportError>> { panic!() } fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> { panic!() } } }
fn implies_195(it: impl Stream) -> impl Debug + Send + Sync { it }
fn implements_196() { struct Own<X>(X); impl<X> Transport for Own<X> where Self: Debug + Send + Sync { fn connect<'a>(&'a self, host: &'a str, port: u16, timeout: Duration) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> { panic!() } fn sleep(&self, time: Duration) -> Pending<'_, ()> { panic!() } } }
fn implements_197() { struct Own<X>(X); impl<X> Transport for Own<X> where Self: Debug + Send + Sync { fn connect<'a>(&'a self, host: &'a str, port: u16, timeout: Duration) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> { panic!() } fn sleep(&self, time: Duration) -> Pending<'_, ()> { panic!() } fn login(&self) -> Option<&Login> { panic!() } } }
fn implies_198(it: impl Transport) -> impl Debug + Send + Sync { it }
fn traits_199(it: AsyncClient) -> impl Debug + Send + Sync + Unpin { it }
fn create_acls_200(it: &mut AsyncClient, acls: &[Acl]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::create_acls(it, acls) }
fn describe_acls_201(it: &mut AsyncClient, filter: &AclFilter) -> impl Future<Output = Result<Vec<Acl>, ClientError>> + Send { <AsyncClient>::describe_acls(it, filter) }
fn delete_acls_202(it: &mut AsyncClient, filters: &[AclFilter]) -> impl Future<Output = Result<Vec<Acl>, ClientError>> + Send { <AsyncClient>::delete_acls(it, filters) }
fn create_topic_203(it: &mut AsyncClient, name: &str, partitions: i32, replication_factor: i16) -> impl Future<Output = Result<Topic, ClientError>> + Send { <AsyncClient>::create_topic(it, name, partitions, replication_factor) }
fn create_topics_204(it: &mut AsyncClient, topics: &[NewTopic], validate_only: bool) -> impl Future<Output = Result<Vec<Outcome>, ClientError>> + Send { <AsyncClient>::create_topics(it, topics, validate_only) }
fn add_topic_205(it: &mut AsyncClient, topic: &NewTopic, validate_only: bool) -> impl Future<Output = Result<CreatedTopic, ClientError>> + Send { <AsyncClient>::add_topic(it, topic, validate_only) }
fn ensure_topic_206(it: &mut AsyncClient, topic: &NewTopic) -> impl Future<Output = Result<bool, ClientError>> + Send { <AsyncClient>::ensure_topic(it, topic) }
fn wait_for_topic_207(it: &mut AsyncClient, name: &str) -> impl Future<Output = Result<Topic, ClientError>> + Send { <AsyncClient>::wait_for_topic(it, name) }
fn delete_topics_208(it: &mut AsyncClient, names: &[&str]) -> impl Future<Output = Result<Vec<Outcome>, ClientError>> + Send { <AsyncClient>::delete_topics(it, names) }
fn describe_topics_209(it: &mut AsyncClient, names: &[&str]) -> impl Future<Output = Result<BTreeMap<String, Result<Topic, Refusal>>, ClientError>> + Send { <AsyncClient>::describe_topics(it, names) }
fn list_topics_210(it: &mut AsyncClient) -> impl Future<Output = Result<Vec<Topic>, ClientError>> + Send { <AsyncClient>::list_topics(it) }
fn create_partitions_211(it: &mut AsyncClient, topic: &str, count: i32, assignments: &[Vec<BrokerId>]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::create_partitions(it, topic, count, assignments) }
fn grow_topic_212(it: &mut AsyncClient, topic: &str, count: i32, assignments: &[Vec<BrokerId>], validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::grow_topic(it, topic, count, assignments, validate_only) }
fn describe_cluster_213(it: &mut AsyncClient) -> impl Future<Output = Result<ClusterDescription, ClientError>> + Send { <AsyncClient>::describe_cluster(it) }
fn delete_records_214(it: &mut AsyncClient, partition: &TopicPartition, before: Offset) -> impl Future<Output = Result<Offset, ClientError>> + Send { <AsyncClient>::delete_records(it, partition, before) }
fn gather_configs_215(it: &mut AsyncClient, owner: ConfigOwner, names: &[&str], keys: Option<&[&str]>) -> impl Future<Output = Result<Gathered<BTreeMap<String, ConfigSet>>, ClientError>> + Send { <AsyncClient>::gather_configs(it, owner, names, keys) }
fn inherited_configs_216(it: &mut AsyncClient, topic: &str) -> impl Future<Output = Result<BTreeMap<String, String>, ClientError>> + Send { <AsyncClient>::inherited_configs(it, topic) }
fn configured_groups_217(it: &mut AsyncClient) -> impl Future<Output = Result<Vec<String>, ClientError>> + Send { <AsyncClient>::configured_groups(it) }
fn describe_configs_of_218(it: &mut AsyncClient, owner: ConfigOwner, name: &str, with_documentation: bool) -> impl Future<Output = Result<Vec<ConfigEntry>, ClientError>> + Send { <AsyncClient>::describe_configs_of(it, owner, name, with_documentation) }
fn alter_configs_of_219(it: &mut AsyncClient, owner: ConfigOwner, name: &str, changes: &[ConfigChange], validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::alter_configs_of(it, owner, name, changes, validate_only) }
fn describe_configs_220(it: &mut AsyncClient, resource: &ConfigResource, with_documentation: bool) -> impl Future<Output = Result<Vec<ConfigEntry>, ClientError>> + Send { <AsyncClient>::describe_configs(it, resource, with_documentation) }
fn describe_configs_anywhere_221(it: &mut AsyncClient, resource: &ConfigResource) -> impl Future<Output = Result<Vec<ConfigEntry>, ClientError>> + Send { <AsyncClient>::describe_configs_anywhere(it, resource) }
fn wanted_replicas_222(it: &mut AsyncClient, topics: &[&str]) -> impl Future<Output = Result<BTreeMap<String, usize>, ClientError>> + Send { <AsyncClient>::wanted_replicas(it, topics) }
fn alter_configs_223(it: &mut AsyncClient, resource: &ConfigResource, changes: &[ConfigChange], validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::alter_configs(it, resource, changes, validate_only) }
fn consumer_224<'it>(it: &'it mut AsyncClient, config: ConsumerConfig) -> AsyncConsumer<'it> { <AsyncClient>::consumer(it, config) }
fn export_credentials_225(it: &mut AsyncClient) -> impl Future<Output = Result<BTreeMap<String, Vec<StoredCredential>>, ClientError>> + Send { <AsyncClient>::export_credentials(it) }
fn import_credentials_226(it: &mut AsyncClient, user: &str, credentials: &[StoredCredential]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::import_credentials(it, user, credentials) }
fn gather_sizes_227(it: &mut AsyncClient, partitions: &[TopicPartition]) -> impl Future<Output = Gathered<BTreeMap<TopicPartition, i64>>> + Send { <AsyncClient>::gather_sizes(it, partitions) }
fn describe_log_dirs_228(it: &mut AsyncClient, broker: BrokerId, topic: &str, partitions: &[i32]) -> impl Future<Output = Result<Vec<LogDir>, ClientError>> + Send { <AsyncClient>::describe_log_dirs(it, broker, topic, partitions) }
fn describe_disks_229(it: &mut AsyncClient, broker: BrokerId) -> impl Future<Output = Result<Vec<LogDir>, ClientError>> + Send { <AsyncClient>::describe_disks(it, broker) }
fn epoch_ends_at_230(it: &mut AsyncClient, broker: Option<BrokerId>, queries: &[EpochQuery]) -> impl Future<Output = Result<Gathered<EpochEnds>, ClientError>> + Send { <AsyncClient>::epoch_ends_at(it, broker, queries) }
fn cluster_version_231(it: &mut AsyncClient) -> impl Future<Output = Result<Option<i16>, ClientError>> + Send { <AsyncClient>::cluster_version(it) }
fn feature_232(it: &mut AsyncClient, broker: BrokerId, name: &str) -> impl Future<Output = Result<Option<Feature>, ClientError>> + Send { <AsyncClient>::feature(it, broker, name) }
fn finalize_feature_233(it: &mut AsyncClient, name: &str, version: i16) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::finalize_feature(it, name, version) }
fn update_feature_234(it: &mut AsyncClient, name: &str, version: i16, validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::update_feature(it, name, version, validate_only) }
fn add_voter_235(it: &mut AsyncClient, broker: BrokerId) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::add_voter(it, broker) }
fn remove_voter_236(it: &mut AsyncClient, broker: BrokerId) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::remove_voter(it, broker) }
fn fetch_from_237(it: &mut AsyncClient, broker: Option<BrokerId>, positions: &[FetchPosition], isolation: Isolation, bounds: FetchBounds) -> impl Future<Output = Result<Vec<FetchOutcome>, ClientError>> + Send { <AsyncClient>::fetch_from(it, broker, positions, isolation, bounds) }
fn fetch_238(it: &mut AsyncClient, position: &FetchPosition, isolation: Isolation, bounds: FetchBounds) -> impl Future<Output = Result<Option<FetchedBatches>, ClientError>> + Send { <AsyncClient>::fetch(it, position, isolation, bounds) }
fn group_consumer_239<'it>(it: &'it mut AsyncClient, group: &str, topics: &[&str], start: Start, config: ConsumerConfig) -> AsyncGroupConsumer<'it> { <AsyncClient>::group_consumer(it, group, topics, start, config) }
fn group_member_240<'it>(it: &'it mut AsyncClient, member: MemberConfig, start: Start, config: ConsumerConfig) -> Result<AsyncGroupConsumer<'it>, ClientError> { <AsyncClient>::group_member(it, member, start, config) }
fn classic_group_member_241<'it>(it: &'it mut AsyncClient, member: MemberConfig, strategy: Strategy, start: Start, config: ConsumerConfig) -> Result<AsyncGroupConsumer<'it>, ClientError> { <AsyncClient>::classic_group_member(it, member, strategy, start, config) }
fn list_groups_242(it: &mut AsyncClient) -> impl Future<Output = Result<Vec<ListedGroup>, ClientError>> + Send { <AsyncClient>::list_groups(it) }
fn gather_groups_243(it: &mut AsyncClient) -> impl Future<Output = Result<Gathered<Vec<ListedGroup>>, ClientError>> + Send { <AsyncClient>::gather_groups(it) }
fn describe_group_244(it: &mut AsyncClient, group: &str) -> impl Future<Output = Result<GroupDescription, ClientError>> + Send { <AsyncClient>::describe_group(it, group) }
fn delete_group_245(it: &mut AsyncClient, group: &str) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::delete_group(it, group) }
fn committed_offsets_246(it: &mut AsyncClient, group: &str) -> impl Future<Output = Result<BTreeMap<TopicPartition, Offset>, ClientError>> + Send { <AsyncClient>::committed_offsets(it, group) }
fn group_commits_247(it: &mut AsyncClient, group: &str, require_stable: bool) -> impl Future<Output = Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError>> + Send { <AsyncClient>::group_commits(it, group, require_stable) }
fn set_committed_offsets_248(it: &mut AsyncClient, group: &str, offsets: &BTreeMap<TopicPartition, Offset>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::set_committed_offsets(it, group, offsets) }
fn set_group_commits_249(it: &mut AsyncClient, group: &str, commits: &[(TopicPartition, CommittedOffset)]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::set_group_commits(it, group, commits) }
fn describe_health_250(it: &mut AsyncClient, broker: BrokerId) -> impl Future<Output = Result<Vec<HealthProblem>, ClientError>> + Send { <AsyncClient>::describe_health(it, broker) }
fn lookup_key_251(it: &mut AsyncClient, topic: &str, partitions: &[i32], key: &[u8]) -> impl Future<Output = Result<Option<KeyRecord>, ClientError>> + Send { <AsyncClient>::lookup_key(it, topic, partitions, key) }
fn describe_mirrors_252(it: &mut AsyncClient, query: &MirrorQuery) -> impl Future<Output = Result<Mirrors, ClientError>> + Send { <AsyncClient>::describe_mirrors(it, query) }
fn put_mirror_link_253(it: &mut AsyncClient, name: &str, options: &BTreeMap<String, String>, secret: Option<&[u8]>, expected_revision: Option<i64>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::put_mirror_link(it, name, options, secret, expected_revision) }
fn delete_mirror_link_254(it: &mut AsyncClient, name: &str) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::delete_mirror_link(it, name) }
fn alter_mirror_255(it: &mut AsyncClient, topic: &str, change: &MirrorChange, validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::alter_mirror(it, topic, change, validate_only) }
fn settle_mirror_256(it: &mut AsyncClient, topic: &str) -> impl Future<Output = Result<MirroredTopic, ClientError>> + Send { <AsyncClient>::settle_mirror(it, topic) }
fn mirror_append_257(it: &mut AsyncClient, partition: &TopicPartition, expected_end: Offset, log_start: Option<Offset>, batches: &[u8]) -> impl Future<Output = Result<MirrorPosition, ClientError>> + Send { <AsyncClient>::mirror_append(it, partition, expected_end, log_start, batches) }
fn mirror_position_258(it: &mut AsyncClient, partition: &TopicPartition) -> impl Future<Output = Result<MirrorPosition, ClientError>> + Send { <AsyncClient>::mirror_position(it, partition) }
fn mirror_bytes_max_259(it: &mut AsyncClient) -> impl Future<Output = Result<usize, ClientError>> + Send { <AsyncClient>::mirror_bytes_max(it) }
fn list_offsets_260(it: &mut AsyncClient, wanted: &[(TopicPartition, OffsetSpec)], isolation: Isolation) -> impl Future<Output = Result<BTreeMap<TopicPartition, ListedOffset>, ClientError>> + Send { <AsyncClient>::list_offsets(it, wanted, isolation) }
fn gather_offsets_261(it: &mut AsyncClient, wanted: &[(TopicPartition, OffsetSpec)], isolation: Isolation) -> impl Future<Output = Gathered<BTreeMap<TopicPartition, ListedOffset>>> + Send { <AsyncClient>::gather_offsets(it, wanted, isolation) }
fn end_offset_262(it: &mut AsyncClient, partition: &TopicPartition, isolation: Isolation) -> impl Future<Output = Result<Offset, ClientError>> + Send { <AsyncClient>::end_offset(it, partition, isolation) }
fn end_offsets_263(it: &mut AsyncClient, partitions: &[TopicPartition], isolation: Isolation) -> impl Future<Output = Gathered<Offsets>> + Send { <AsyncClient>::end_offsets(it, partitions, isolation) }
fn start_offsets_264(it: &mut AsyncClient, partitions: &[TopicPartition]) -> impl Future<Output = Gathered<Offsets>> + Send { <AsyncClient>::start_offsets(it, partitions) }
fn log_range_265(it: &mut AsyncClient, partition: &TopicPartition, isolation: Isolation) -> impl Future<Output = Result<Range<Offset>, ClientError>> + Send { <AsyncClient>::log_range(it, partition, isolation) }
fn log_ranges_266(it: &mut AsyncClient, partitions: &[TopicPartition], isolation: Isolation) -> impl Future<Output = Gathered<LogRanges>> + Send { <AsyncClient>::log_ranges(it, partitions, isolation) }
fn log_ranges_at_267(it: &mut AsyncClient, broker: Option<BrokerId>, partitions: &[TopicPartition], isolation: Isolation) -> impl Future<Output = Result<Gathered<LogRanges>, ClientError>> + Send { <AsyncClient>::log_ranges_at(it, broker, partitions, isolation) }
fn produce_batch_268(it: &mut AsyncClient, partition: &TopicPartition, batch: &[u8], acks: Acks) -> impl Future<Output = Result<Option<ProduceReceipt>, ClientError>> + Send { <AsyncClient>::produce_batch(it, partition, batch, acks) }
fn init_producer_id_269(it: &mut AsyncClient) -> impl Future<Output = Result<(ProducerId, ProducerEpoch), ClientError>> + Send { <AsyncClient>::init_producer_id(it) }
fn producer_270<'it>(it: &'it mut AsyncClient, config: ProducerConfig) -> AsyncProducer<'it> { <AsyncClient>::producer(it, config) }
fn describe_quorum_271(it: &mut AsyncClient) -> impl Future<Output = Result<QuorumDescription, ClientError>> + Send { <AsyncClient>::describe_quorum(it) }
fn client_quotas_272(it: &mut AsyncClient) -> impl Future<Output = Result<BTreeMap<QuotaEntity, QuotaValues>, ClientError>> + Send { <AsyncClient>::client_quotas(it) }
fn alter_client_quotas_273(it: &mut AsyncClient, entity: &QuotaEntity, changes: &[(&str, Option<f64>)]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::alter_client_quotas(it, entity, changes) }
fn update_client_quotas_274(it: &mut AsyncClient, entity: &QuotaEntity, changes: &[(&str, Option<f64>)], validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::update_client_quotas(it, entity, changes, validate_only) }
fn tenant_use_275(it: &mut AsyncClient, tenant: &str) -> impl Future<Output = Result<TenantUse, ClientError>> + Send { <AsyncClient>::tenant_use(it, tenant) }
fn read_next_276(it: &mut AsyncClient, cursor: &mut RangeCursor) -> impl Future<Output = Result<Option<FetchedBatches>, ClientError>> + Send { <AsyncClient>::read_next(it, cursor) }
fn read_range_277(it: &mut AsyncClient, cursor: RangeCursor, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)) -> impl Future<Output = Result<Offset, ClientError>> { <AsyncClient>::read_range(it, cursor, hand_on) }
fn read_to_end_278(it: &mut AsyncClient, partition: &TopicPartition, isolation: Isolation, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)) -> impl Future<Output = Result<Offset, ClientError>> { <AsyncClient>::read_to_end(it, partition, isolation, hand_on) }
fn move_partitions_279(it: &mut AsyncClient, moves: Vec<(TopicPartition, Option<Vec<BrokerId>>)>) -> impl Future<Output = Result<Vec<Outcome>, ClientError>> + Send { <AsyncClient>::move_partitions(it, moves) }
fn moving_partitions_280(it: &mut AsyncClient) -> impl Future<Output = Result<Vec<MovingPartition>, ClientError>> + Send { <AsyncClient>::moving_partitions(it) }
fn elect_leaders_281(it: &mut AsyncClient, partitions: Vec<TopicPartition>, election: Election) -> impl Future<Output = Result<Vec<Outcome>, ClientError>> + Send { <AsyncClient>::elect_leaders(it, partitions, election) }
fn unregister_broker_282(it: &mut AsyncClient, broker: BrokerId) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::unregister_broker(it, broker) }
fn catch_up_283(it: &mut AsyncClient) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::catch_up(it) }
fn check_right_284(it: &mut AsyncClient, query: RightQuery<'_>) -> impl Future<Output = Result<RightDecision, ClientError>> + Send { <AsyncClient>::check_right(it, query) }
fn append_at_285(it: &mut AsyncClient, partition: &TopicPartition, topic_id: TopicId, end: Offset, batch: &[u8]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::append_at(it, partition, topic_id, end, batch) }
fn share_consumer_286<'it>(it: &'it mut AsyncClient, group: &str, topics: &[&str], config: ShareConfig) -> AsyncShareConsumer<'it> { <AsyncClient>::share_consumer(it, group, topics, config) }
fn share_positions_287(it: &mut AsyncClient, group: &str) -> impl Future<Output = Result<SharePositions, ClientError>> + Send { <AsyncClient>::share_positions(it, group) }
fn set_share_offsets_288(it: &mut AsyncClient, group: &str, offsets: &Offsets) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::set_share_offsets(it, group, offsets) }
fn delete_share_offsets_289(it: &mut AsyncClient, group: &str, topics: &[&str]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::delete_share_offsets(it, group, topics) }
fn export_share_progress_290(it: &mut AsyncClient, group: &str) -> impl Future<Output = Result<ShareTopics, ClientError>> + Send { <AsyncClient>::export_share_progress(it, group) }
fn import_share_progress_291(it: &mut AsyncClient, group: &str, topics: &ShareTopics) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::import_share_progress(it, group, topics) }
fn describe_tenants_292(it: &mut AsyncClient, id: Option<&str>) -> impl Future<Output = Result<Vec<TenantDescription>, ClientError>> + Send { <AsyncClient>::describe_tenants(it, id) }
fn alter_tenant_293(it: &mut AsyncClient, id: &str, is_new: bool, change: &TenantChange, validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::alter_tenant(it, id, is_new, change, validate_only) }
fn delete_tenant_294(it: &mut AsyncClient, id: &str, force: bool, validate_only: bool) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::delete_tenant(it, id, force, validate_only) }
fn transactional_producer_295<'it>(it: &'it mut AsyncClient, id: &str, timeout: Duration, config: ProducerConfig) -> impl Future<Output = Result<AsyncTransactionalProducer<'it>, ClientError>> + Send { <AsyncClient>::transactional_producer(it, id, timeout, config) }
fn list_transactions_296(it: &mut AsyncClient, filter: &TransactionFilter) -> impl Future<Output = Result<Vec<ListedTransaction>, ClientError>> + Send { <AsyncClient>::list_transactions(it, filter) }
fn gather_transactions_297(it: &mut AsyncClient, filter: &TransactionFilter) -> impl Future<Output = Result<Gathered<Vec<ListedTransaction>>, ClientError>> + Send { <AsyncClient>::gather_transactions(it, filter) }
fn describe_transaction_298(it: &mut AsyncClient, id: &str) -> impl Future<Output = Result<TransactionDescription, ClientError>> + Send { <AsyncClient>::describe_transaction(it, id) }
fn open_transactions_299(it: &mut AsyncClient, partitions: &[TopicPartition]) -> impl Future<Output = Result<Vec<OpenTransaction>, ClientError>> + Send { <AsyncClient>::open_transactions(it, partitions) }
fn abort_in_partition_300(it: &mut AsyncClient, open: &OpenTransaction) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::abort_in_partition(it, open) }
fn describe_users_301(it: &mut AsyncClient) -> impl Future<Output = Result<Vec<UserDescription>, ClientError>> + Send { <AsyncClient>::describe_users(it) }
fn set_password_302(it: &mut AsyncClient, user: &str, password: &str, hashes: &[Hash], iterations: u32) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::set_password(it, user, password, hashes, iterations) }
fn delete_credentials_303(it: &mut AsyncClient, user: &str, hashes: &[Hash]) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::delete_credentials(it, user, hashes) }
fn connect_304(bootstrap: &str, config: ClientConfig, transport: Arc<dyn Transport>) -> impl Future<Output = Result<AsyncClient, ClientError>> + Send { <AsyncClient>::connect(bootstrap, config, transport) }
fn sibling_305(it: &mut AsyncClient, change: impl FnOnce(&mut ClientConfig)) -> impl Future<Output = Result<AsyncClient, ClientError>> { <AsyncClient>::sibling(it, change) }
fn router_306<'it>(it: &'it AsyncClient) -> &'it Router { <AsyncClient>::router(it) }
fn now_ms_307(it: &AsyncClient) -> u64 { <AsyncClient>::now_ms(it) }
fn metadata_308(it: &mut AsyncClient, topics: Option<&[&str]>) -> impl Future<Output = Result<ClusterView, ClientError>> + Send { <AsyncClient>::metadata(it, topics) }
fn call_309<R: Request>(it: &mut AsyncClient, broker: Option<BrokerId>, request: &R) -> impl Future<Output = Result<Reply<R>, ClientError>> { <AsyncClient>::call::<R>(it, broker, request) }
fn call_repeatable_310<R: Request>(it: &mut AsyncClient, broker: Option<BrokerId>, request: &R) -> impl Future<Output = Result<Reply<R>, ClientError>> { <AsyncClient>::call_repeatable::<R>(it, broker, request) }
fn version_of_311<R: Request>(it: &mut AsyncClient, broker: Option<BrokerId>) -> impl Future<Output = Result<i16, ClientError>> + Send { <AsyncClient>::version_of::<R>(it, broker) }
fn set_patience_312(it: &mut AsyncClient, patience: Duration) -> Duration { <AsyncClient>::set_patience(it, patience) }
fn set_connect_timeout_313(it: &mut AsyncClient, timeout: Duration) -> Duration { <AsyncClient>::set_connect_timeout(it, timeout) }
fn set_request_timeout_314(it: &mut AsyncClient, timeout: Duration) -> Duration { <AsyncClient>::set_request_timeout(it, timeout) }
fn sleep_315(it: &AsyncClient, time: Duration) -> impl Future<Output = ()> + Send { <AsyncClient>::sleep(it, time) }
