// Generated for a release. Never edit it: see ../main.rs.

use std::borrow::Cow;
use std::error::Error;
use std::fmt::Debug;
use std::fmt::Display;
use std::hash::Hash;
use std::iter::FusedIterator;
use std::net::IpAddr;
use std::ops::Index;
use std::ops::IndexMut;
use std::ops::Range;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::sync::Arc;
use std::task::Context;
use std::task::Poll;
use streambus_proto::acl::Acl;
use streambus_proto::acl::AclFilter;
use streambus_proto::acl::AclOperation;
use streambus_proto::acl::PatternType;
use streambus_proto::acl::Permission;
use streambus_proto::acl::ResourceType;
use streambus_proto::api::ApiInfo;
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::ids::Offset;
use streambus_proto::ids::ProducerEpoch;
use streambus_proto::ids::ProducerId;
use streambus_proto::ids::TopicId;
use streambus_proto::in_process::Caller;
use streambus_proto::in_process::Channel;
use streambus_proto::in_process::Entry;
use streambus_proto::mirror::MirrorState;
use streambus_proto::principal::Principal;
use streambus_proto::protection::Grantors;
use streambus_proto::protection::Protection;
use streambus_proto::records::Attributes;
use streambus_proto::records::BatchHeader;
use streambus_proto::records::BatchView;
use streambus_proto::records::Codec;
use streambus_proto::records::DecompressLimits;
use streambus_proto::records::Decompressor;
use streambus_proto::records::Header;
use streambus_proto::records::Headers;
use streambus_proto::records::NewRecord;
use streambus_proto::records::Progress;
use streambus_proto::records::Record;
use streambus_proto::records::RecordIter;
use streambus_proto::records::RecordsError;
use streambus_proto::records::TimestampRange;
use streambus_proto::records::TimestampType;
use streambus_proto::share::Fate;
use streambus_proto::share::ShareProgress;
use streambus_proto::share::UnfinishedRange;
use streambus_proto::tenant::Quota;
use streambus_proto::tenant::Quotas;
use streambus_proto::tenant::TenantStatus;
use streambus_proto::wire::Array;
use streambus_proto::wire::DecodeError;
use streambus_proto::wire::Element;
use streambus_proto::wire::EncodeError;
use streambus_proto::wire::Reader;
use streambus_proto::wire::Records;
use streambus_proto::wire::Run;
use streambus_proto::wire::Splice;
use streambus_proto::wire::Writer;

fn matches_0(it: MirrorState) { match it { MirrorState::Mirroring | MirrorState::Paused | MirrorState::Stopped | MirrorState::Switching | MirrorState::Writable | MirrorState::ReadOnly | MirrorState::Cutting => {} } }
fn traits_1(it: MirrorState) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn from_code_2(code: i8) -> Option<MirrorState> { <MirrorState>::from_code(code) }
fn as_str_3(it: MirrorState) -> &'static str { <MirrorState>::as_str(it) }
fn is_mirror_4(it: MirrorState) -> bool { <MirrorState>::is_mirror(it) }
fn is_unsettled_5(it: MirrorState) -> bool { <MirrorState>::is_unsettled(it) }
fn traits_6(it: MirrorState) -> impl Display { it }
fn BrokerId_7(field0: i32) -> BrokerId { BrokerId(field0) }
fn traits_8(it: BrokerId) -> impl Display + Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Offset_9(field0: i64) -> Offset { Offset(field0) }
fn traits_10(it: Offset) -> impl Display + Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn next_11(it: Offset) -> Offset { <Offset>::next(it) }
fn ProducerId_12(field0: i64) -> ProducerId { ProducerId(field0) }
fn traits_13(it: ProducerId) -> impl Display + Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn ProducerEpoch_14(field0: i16) -> ProducerEpoch { ProducerEpoch(field0) }
fn traits_15(it: ProducerEpoch) -> impl Display + Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn LeaderEpoch_16(field0: i32) -> LeaderEpoch { LeaderEpoch(field0) }
fn traits_17(it: LeaderEpoch) -> impl Display + Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TopicId_18(field0: [u8; 16]) -> TopicId { TopicId(field0) }
fn traits_19(it: TopicId) -> impl Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ZERO_20() { let _: TopicId = <TopicId>::ZERO; }
fn parse_21(text: &str) -> Option<TopicId> { <TopicId>::parse(text) }
fn traits_22(it: TopicId) -> impl Debug + Display { it }
fn traits_23<'a>(it: TopicId) -> impl Element<'a> { it }
fn traits_24<'a>(it: BatchView<'a>) -> impl Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn split_first_25<'a>(bytes: &'a [u8]) -> Result<(BatchView<'a>, &'a [u8]), RecordsError> { <BatchView<'a>>::split_first(bytes) }
fn whole_26<'a>(bytes: &'a [u8]) -> Result<BatchView<'a>, RecordsError> { <BatchView<'a>>::whole(bytes) }
fn header_27<'a>(it: &BatchView<'a>) -> BatchHeader { <BatchView<'a>>::header(it) }
fn as_bytes_28<'a>(it: &BatchView<'a>) -> &'a [u8] { <BatchView<'a>>::as_bytes(it) }
fn body_29<'a>(it: &BatchView<'a>) -> &'a [u8] { <BatchView<'a>>::body(it) }
fn base_offset_30<'a>(it: &BatchView<'a>) -> Offset { <BatchView<'a>>::base_offset(it) }
fn last_offset_31<'a>(it: &BatchView<'a>) -> Offset { <BatchView<'a>>::last_offset(it) }
fn next_offset_32<'a>(it: &BatchView<'a>) -> Offset { <BatchView<'a>>::next_offset(it) }
fn partition_leader_epoch_33<'a>(it: &BatchView<'a>) -> LeaderEpoch { <BatchView<'a>>::partition_leader_epoch(it) }
fn crc_34<'a>(it: &BatchView<'a>) -> u32 { <BatchView<'a>>::crc(it) }
fn attributes_35<'a>(it: &BatchView<'a>) -> Attributes { <BatchView<'a>>::attributes(it) }
fn codec_36<'a>(it: &BatchView<'a>) -> Result<Codec, RecordsError> { <BatchView<'a>>::codec(it) }
fn last_offset_delta_37<'a>(it: &BatchView<'a>) -> i32 { <BatchView<'a>>::last_offset_delta(it) }
fn base_timestamp_38<'a>(it: &BatchView<'a>) -> i64 { <BatchView<'a>>::base_timestamp(it) }
fn max_timestamp_39<'a>(it: &BatchView<'a>) -> i64 { <BatchView<'a>>::max_timestamp(it) }
fn producer_id_40<'a>(it: &BatchView<'a>) -> Option<ProducerId> { <BatchView<'a>>::producer_id(it) }
fn producer_epoch_41<'a>(it: &BatchView<'a>) -> ProducerEpoch { <BatchView<'a>>::producer_epoch(it) }
fn base_sequence_42<'a>(it: &BatchView<'a>) -> i32 { <BatchView<'a>>::base_sequence(it) }
fn last_sequence_43<'a>(it: &BatchView<'a>) -> i32 { <BatchView<'a>>::last_sequence(it) }
fn record_count_44<'a>(it: &BatchView<'a>) -> i32 { <BatchView<'a>>::record_count(it) }
fn traits_45<'a>(it: BatchView<'a>) -> impl Debug { it }
fn records_46<'a, 's>(it: &BatchView<'a>, scratch: &'s mut Vec<u8>, limits: DecompressLimits) -> Result<RecordIter<'s>, RecordsError> where 'a: 's { <BatchView<'a>>::records(it, scratch, limits) }
fn decompression_47<'a>(it: &BatchView<'a>, limits: DecompressLimits) -> Result<Decompressor<'a>, RecordsError> { <BatchView<'a>>::decompression(it, limits) }
fn records_in_48<'a, 's>(it: &BatchView<'a>, payload: &'s [u8]) -> Result<RecordIter<'s>, RecordsError> { <BatchView<'a>>::records_in(it, payload) }
fn timestamp_range_49<'a>(it: &BatchView<'a>) -> Result<TimestampRange, RecordsError> { <BatchView<'a>>::timestamp_range(it) }
fn produced_50<'a>(records: &'a [u8]) -> Result<BatchView<'a>, RecordsError> { <BatchView<'a>>::produced(records) }
fn verify_51<'a>(it: &BatchView<'a>) -> Result<(), RecordsError> { <BatchView<'a>>::verify(it) }
fn matches_crc_52<'a>(it: &BatchView<'a>) -> bool { <BatchView<'a>>::matches_crc(it) }
fn Record_53<'a>(offset: Offset, offset_delta: i32, timestamp: i64, key: Option<&'a [u8]>, value: Option<&'a [u8]>, headers: Headers<'a>) -> Record<'a> { Record { offset, offset_delta, timestamp, key, value, headers } }
fn traits_54<'a>(it: Record<'a>) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_55(it: Protection) { match it { Protection::Changes | Protection::Contents | Protection::Everything => {} } }
fn traits_56(it: Protection) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn from_code_57(code: i8) -> Option<Protection> { <Protection>::from_code(code) }
fn of_58(topic: &str, audit_topic: &str) -> Option<Protection> { <Protection>::of(topic, audit_topic) }
fn grantors_59(it: Protection, operation: AclOperation) -> Grantors { <Protection>::grantors(it, operation) }
fn matches_60(it: AclOperation) { match it { AclOperation::Unknown | AclOperation::Any | AclOperation::All | AclOperation::Read | AclOperation::Write | AclOperation::Create | AclOperation::Delete | AclOperation::Alter | AclOperation::Describe | AclOperation::ClusterAction | AclOperation::DescribeConfigs | AclOperation::AlterConfigs | AclOperation::IdempotentWrite | AclOperation::CreateTokens | AclOperation::DescribeTokens | AclOperation::TwoPhaseCommit => {} } }
fn traits_61(it: AclOperation) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_62() { let _: &[AclOperation] = <AclOperation>::ALL; }
fn from_code_63(code: i8) -> AclOperation { <AclOperation>::from_code(code) }
fn code_64(it: AclOperation) -> i8 { <AclOperation>::code(it) }
fn as_str_65(it: AclOperation) -> &'static str { <AclOperation>::as_str(it) }
fn from_name_66(name: &str) -> Option<AclOperation> { <AclOperation>::from_name(name) }
fn matches_67(it: ResourceType) { match it { ResourceType::Unknown | ResourceType::Any | ResourceType::Topic | ResourceType::Group | ResourceType::Cluster | ResourceType::TransactionalId | ResourceType::DelegationToken | ResourceType::User | ResourceType::Subject => {} } }
fn traits_68(it: ResourceType) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_69() { let _: &[ResourceType] = <ResourceType>::ALL; }
fn from_code_70(code: i8) -> ResourceType { <ResourceType>::from_code(code) }
fn code_71(it: ResourceType) -> i8 { <ResourceType>::code(it) }
fn as_str_72(it: ResourceType) -> &'static str { <ResourceType>::as_str(it) }
fn from_name_73(name: &str) -> Option<ResourceType> { <ResourceType>::from_name(name) }
fn ShareProgress_74(end: i64, unfinished: Vec<UnfinishedRange>, leader_epoch_max: Option<LeaderEpoch>, epochs: Vec<(LeaderEpoch, Offset)>) -> ShareProgress { ShareProgress { end, unfinished, leader_epoch_max, epochs } }
fn traits_75(it: ShareProgress) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn at_76(offset: i64) -> ShareProgress { <ShareProgress>::at(offset) }
fn start_77(it: &ShareProgress) -> i64 { <ShareProgress>::start(it) }
fn lag_78(it: &ShareProgress, log_start: i64, log_end: i64) -> i64 { <ShareProgress>::lag(it, log_start, log_end) }
fn truncate_79(it: &mut ShareProgress, end: i64) { <ShareProgress>::truncate(it, end) }
fn identify_80(it: &mut ShareProgress, history: &[(LeaderEpoch, Offset)], current: LeaderEpoch) { <ShareProgress>::identify(it, history, current) }
fn shared_end_81(it: &ShareProgress, history: &[(LeaderEpoch, Offset)], log_end: Offset) -> i64 { <ShareProgress>::shared_end(it, history, log_end) }
fn encode_82(it: &ShareProgress) -> Vec<u8> { <ShareProgress>::encode(it) }
fn decode_83(bytes: &[u8]) -> Option<ShareProgress> { <ShareProgress>::decode(bytes) }
fn matches_84(it: TenantStatus) { match it { TenantStatus::Active | TenantStatus::Suspended | TenantStatus::Deleting => {} } }
fn traits_85(it: TenantStatus) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn from_code_86(code: i8) -> Option<TenantStatus> { <TenantStatus>::from_code(code) }
fn as_str_87(it: TenantStatus) -> &'static str { <TenantStatus>::as_str(it) }
fn matches_88(it: Quota) { match it { Quota::BytesPerSecond | Quota::RecordsPerSecond | Quota::RequestsPerSecond | Quota::StoredBytes | Quota::Connections | Quota::Topics | Quota::Partitions | Quota::Producers | Quota::Consumers | Quota::Groups | Quota::RetentionMs => {} } }
fn traits_89(it: Quota) -> impl Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_90() { let _: [Quota; 11] = <Quota>::ALL; }
fn name_91(it: Quota) -> &'static str { <Quota>::name(it) }
fn refusal_92(it: Quota, tenant: &str, limit: u64, used: u64, remedy: &str) -> String { <Quota>::refusal(it, tenant, limit, used, remedy) }
fn named_93(name: &str) -> Option<Quota> { <Quota>::named(name) }
fn Quotas_94(field0: [i64; Quota::ALL.len()]) -> Quotas { Quotas(field0) }
fn traits_95(it: Quotas) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn limit_96(it: &Quotas, quota: Quota) -> Option<u64> { <Quotas>::limit(it, quota) }
fn traits_97(it: Quotas) -> impl Index<Quota> + Default { it }
fn Output_98(it: <Quotas as Index<Quota>>::Output) -> i64 { it }
fn traits_99(it: Quotas) -> impl IndexMut<Quota> { it }
fn NewRecord_100<'a>(timestamp: i64, key: Option<&'a [u8]>, value: Option<&'a [u8]>, headers: &'a [Header<'a>]) -> NewRecord<'a> { NewRecord { timestamp, key, value, headers } }
fn traits_101<'a>(it: NewRecord<'a>) -> impl Debug + Clone + Copy + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_102() { struct Own<X>(X); impl<X> Entry for Own<X> where Self: Debug + Send + Sync { fn open(&self, caller: &Caller, host: &str, port: u16) -> Option<std::io::Result<Box<dyn Channel>>> { panic!() } } }
fn implements_103() { struct Own<X>(X); impl<X> Entry for Own<X> where Self: Debug + Send + Sync { fn open(&self, caller: &Caller, host: &str, port: u16) -> Option<std::io::Result<Box<dyn Channel>>> { panic!() } fn has_mirror_links(&self) -> bool { panic!() } } }
fn implies_104(it: impl Entry) -> impl Debug + Send + Sync { it }
fn Caller_105(principal: Principal, address: IpAddr, port: u16) -> Caller { Caller { principal, address, port } }
fn traits_106(it: Caller) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn service_107(name: &str, tenant: Option<&str>) -> Caller { <Caller>::service(name, tenant) }
fn without_port_108(it: &Caller) -> Caller { <Caller>::without_port(it) }
fn Acl_109(resource_type: ResourceType, name: String, pattern: PatternType, principal: String, host: String, operation: AclOperation, permission: Permission) -> Acl { Acl { resource_type, name, pattern, principal, host, operation, permission } }
fn traits_110(it: Acl) -> impl Debug + Clone + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn check_111(it: &Acl) -> Result<(), String> { <Acl>::check(it) }
fn covers_112(it: &Acl, name: &str) -> bool { <Acl>::covers(it, name) }
fn traits_113(it: Acl) -> impl Display { it }
fn AclFilter_114(resource_type: ResourceType, name: Option<String>, pattern: PatternType, principal: Option<String>, host: Option<String>, operation: AclOperation, permission: Permission) -> AclFilter { AclFilter { resource_type, name, pattern, principal, host, operation, permission } }
fn traits_115(it: AclFilter) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn has_unknown_116(it: &AclFilter) -> bool { <AclFilter>::has_unknown(it) }
fn selects_117(it: &AclFilter, acl: &Acl) -> bool { <AclFilter>::selects(it, acl) }
fn selects_in_request_118(it: &AclFilter, acl: &Acl) -> bool { <AclFilter>::selects_in_request(it, acl) }
fn traits_119(it: AclFilter) -> impl From<Acl> { it }
fn matches_120(it: ErrorCode) { match it { ErrorCode::UnknownServerError | ErrorCode::None | ErrorCode::OffsetOutOfRange | ErrorCode::CorruptMessage | ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidFetchSize | ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower | ErrorCode::RequestTimedOut | ErrorCode::BrokerNotAvailable | ErrorCode::ReplicaNotAvailable | ErrorCode::MessageTooLarge | ErrorCode::StaleControllerEpoch | ErrorCode::OffsetMetadataTooLarge | ErrorCode::NetworkException | ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator | ErrorCode::InvalidTopicException | ErrorCode::RecordListTooLarge | ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend | ErrorCode::InvalidRequiredAcks | ErrorCode::IllegalGeneration | ErrorCode::InconsistentGroupProtocol | ErrorCode::InvalidGroupId | ErrorCode::UnknownMemberId | ErrorCode::InvalidSessionTimeout | ErrorCode::RebalanceInProgress | ErrorCode::InvalidCommitOffsetSize | ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed | ErrorCode::InvalidTimestamp | ErrorCode::UnsupportedSaslMechanism | ErrorCode::IllegalSaslState | ErrorCode::UnsupportedVersion | ErrorCode::TopicAlreadyExists | ErrorCode::InvalidPartitions | ErrorCode::InvalidReplicationFactor | ErrorCode::InvalidReplicaAssignment | ErrorCode::InvalidConfig | ErrorCode::NotController | ErrorCode::InvalidRequest | ErrorCode::UnsupportedForMessageFormat | ErrorCode::PolicyViolation | ErrorCode::OutOfOrderSequenceNumber | ErrorCode::DuplicateSequenceNumber | ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerIdMapping | ErrorCode::InvalidTransactionTimeout | ErrorCode::ConcurrentTransactions | ErrorCode::TransactionCoordinatorFenced | ErrorCode::TransactionalIdAuthorizationFailed | ErrorCode::SecurityDisabled | ErrorCode::OperationNotAttempted | ErrorCode::KafkaStorageError | ErrorCode::LogDirNotFound | ErrorCode::SaslAuthenticationFailed | ErrorCode::UnknownProducerId | ErrorCode::ReassignmentInProgress | ErrorCode::DelegationTokenAuthDisabled | ErrorCode::DelegationTokenNotFound | ErrorCode::DelegationTokenOwnerMismatch | ErrorCode::DelegationTokenRequestNotAllowed | ErrorCode::DelegationTokenAuthorizationFailed | ErrorCode::DelegationTokenExpired | ErrorCode::InvalidPrincipalType | ErrorCode::NonEmptyGroup | ErrorCode::GroupIdNotFound | ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch | ErrorCode::ListenerNotFound | ErrorCode::TopicDeletionDisabled | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch | ErrorCode::UnsupportedCompressionType | ErrorCode::StaleBrokerEpoch | ErrorCode::OffsetNotAvailable | ErrorCode::MemberIdRequired | ErrorCode::PreferredLeaderNotAvailable | ErrorCode::GroupMaxSizeReached | ErrorCode::FencedInstanceId | ErrorCode::EligibleLeadersNotAvailable | ErrorCode::ElectionNotNeeded | ErrorCode::NoReassignmentInProgress | ErrorCode::GroupSubscribedToTopic | ErrorCode::InvalidRecord | ErrorCode::UnstableOffsetCommit | ErrorCode::ThrottlingQuotaExceeded | ErrorCode::ProducerFenced | ErrorCode::ResourceNotFound | ErrorCode::DuplicateResource | ErrorCode::UnacceptableCredential | ErrorCode::InconsistentVoterSet | ErrorCode::InvalidUpdateVersion | ErrorCode::FeatureUpdateFailed | ErrorCode::PrincipalDeserializationFailure | ErrorCode::SnapshotNotFound | ErrorCode::PositionOutOfRange | ErrorCode::UnknownTopicId | ErrorCode::DuplicateBrokerRegistration | ErrorCode::BrokerIdNotRegistered | ErrorCode::InconsistentTopicId | ErrorCode::InconsistentClusterId | ErrorCode::TransactionalIdNotFound | ErrorCode::FetchSessionTopicIdError | ErrorCode::IneligibleReplica | ErrorCode::NewLeaderElected | ErrorCode::OffsetMovedToTieredStorage | ErrorCode::FencedMemberEpoch | ErrorCode::UnreleasedInstanceId | ErrorCode::UnsupportedAssignor | ErrorCode::StaleMemberEpoch | ErrorCode::MismatchedEndpointType | ErrorCode::UnsupportedEndpointType | ErrorCode::UnknownControllerId | ErrorCode::UnknownSubscriptionId | ErrorCode::TelemetryTooLarge | ErrorCode::InvalidRegistration | ErrorCode::TransactionAbortable | ErrorCode::InvalidRecordState | ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch | ErrorCode::FencedStateEpoch | ErrorCode::InvalidVoterKey | ErrorCode::DuplicateVoter | ErrorCode::VoterNotFound | ErrorCode::InvalidRegularExpression | ErrorCode::RebootstrapRequired | ErrorCode::StreamsInvalidTopology | ErrorCode::StreamsInvalidTopologyEpoch | ErrorCode::StreamsTopologyFenced | ErrorCode::ShareSessionLimitReached | _ => {} } }
fn traits_121(it: ErrorCode) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Hash + PartialOrd + Ord + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn code_122(it: ErrorCode) -> i16 { <ErrorCode>::code(it) }
fn traits_123(it: i16) -> impl From<ErrorCode> { it }
fn traits_124(it: ErrorCode) -> impl Display { it }
const fn ALL_125() { let _: &[ErrorCode] = <ErrorCode>::ALL; }
fn from_i16_126(number: i16) -> ErrorCode { <ErrorCode>::from_i16(number) }
fn name_127(it: ErrorCode) -> &'static str { <ErrorCode>::name(it) }
fn is_retriable_128(it: ErrorCode) -> bool { <ErrorCode>::is_retriable(it) }
fn DecompressLimits_129(bytes_max: usize, ratio_max: usize, ratio_free_bytes: usize) -> DecompressLimits { DecompressLimits { bytes_max, ratio_max, ratio_free_bytes } }
fn traits_130(it: DecompressLimits) -> impl Default + Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn bytes_for_131(it: DecompressLimits, compressed: usize) -> usize { <DecompressLimits>::bytes_for(it, compressed) }
fn Corrupt_132(field0: &'static str) -> RecordsError { RecordsError::Corrupt(field0) }
fn Truncated_133(needed: usize, available: usize) -> RecordsError { RecordsError::Truncated { needed, available } }
fn UnsupportedFormat_134(magic: i8) -> RecordsError { RecordsError::UnsupportedFormat { magic } }
fn UnsupportedCompression_135(codec: u8) -> RecordsError { RecordsError::UnsupportedCompression { codec } }
fn Invalid_136(field0: &'static str) -> RecordsError { RecordsError::Invalid(field0) }
fn InvalidTimestamp_137(field0: &'static str) -> RecordsError { RecordsError::InvalidTimestamp(field0) }
fn TooLarge_138(compressed: usize, bytes_max: usize) -> RecordsError { RecordsError::TooLarge { compressed, bytes_max } }
fn matches_139(it: RecordsError) { match it { RecordsError::Corrupt { .. } | RecordsError::Truncated { .. } | RecordsError::UnsupportedFormat { .. } | RecordsError::UnsupportedCompression { .. } | RecordsError::Invalid { .. } | RecordsError::InvalidTimestamp { .. } | RecordsError::TooLarge { .. } => {} } }
fn traits_140(it: RecordsError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Truncated_141(wanted: usize, left: usize) -> DecodeError { DecodeError::Truncated { wanted, left } }
fn BadLength_142(field0: i64) -> DecodeError { DecodeError::BadLength(field0) }
fn StringTooLong_143(field0: usize) -> DecodeError { DecodeError::StringTooLong(field0) }
fn TooManyEntries_144(count: usize, left: usize) -> DecodeError { DecodeError::TooManyEntries { count, left } }
fn UnknownVersion_145(field0: i16) -> DecodeError { DecodeError::UnknownVersion(field0) }
fn Trailing_146(field0: usize) -> DecodeError { DecodeError::Trailing(field0) }
fn matches_147(it: DecodeError) { match it { DecodeError::Truncated { .. } | DecodeError::BadLength { .. } | DecodeError::VarintTooLong | DecodeError::StringTooLong { .. } | DecodeError::TooManyEntries { .. } | DecodeError::TooManyStrings | DecodeError::NotUtf8 | DecodeError::UnknownVersion { .. } | DecodeError::Trailing { .. } => {} } }
fn traits_148(it: DecodeError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn UnknownVersion_149(field0: i16) -> EncodeError { EncodeError::UnknownVersion(field0) }
fn NoSuchField_150(field: &'static str, version: i16) -> EncodeError { EncodeError::NoSuchField { field, version } }
fn Null_151(field: &'static str, version: i16) -> EncodeError { EncodeError::Null { field, version } }
fn TooLong_152(field0: usize) -> EncodeError { EncodeError::TooLong(field0) }
fn matches_153(it: EncodeError) { match it { EncodeError::UnknownVersion { .. } | EncodeError::NoSuchField { .. } | EncodeError::Null { .. } | EncodeError::TooLong { .. } => {} } }
fn traits_154(it: EncodeError) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_155(it: Codec) { match it { Codec::None | Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd => {} } }
fn traits_156(it: Codec) -> impl Debug + Clone + Copy + PartialEq + Eq + Hash + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_157() { let _: [Codec; 5] = <Codec>::ALL; }
fn from_number_158(codec: u8) -> Result<Codec, RecordsError> { <Codec>::from_number(codec) }
fn name_159(it: Codec) -> &'static str { <Codec>::name(it) }
fn from_name_160(name: &str) -> Option<Codec> { <Codec>::from_name(name) }
fn matches_161(it: ApiKey) { match it { ApiKey::Produce | ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch | ApiKey::FindCoordinator | ApiKey::JoinGroup | ApiKey::Heartbeat | ApiKey::LeaveGroup | ApiKey::SyncGroup | ApiKey::DescribeGroups | ApiKey::ListGroups | ApiKey::SaslHandshake | ApiKey::ApiVersions | ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::DeleteRecords | ApiKey::InitProducerId | ApiKey::OffsetForLeaderEpoch | ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn | ApiKey::WriteTxnMarkers | ApiKey::TxnOffsetCommit | ApiKey::DescribeAcls | ApiKey::CreateAcls | ApiKey::DeleteAcls | ApiKey::DescribeConfigs | ApiKey::AlterConfigs | ApiKey::AlterReplicaLogDirs | ApiKey::DescribeLogDirs | ApiKey::SaslAuthenticate | ApiKey::CreatePartitions | ApiKey::CreateDelegationToken | ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken | ApiKey::DescribeDelegationToken | ApiKey::DeleteGroups | ApiKey::ElectLeaders | ApiKey::IncrementalAlterConfigs | ApiKey::AlterPartitionReassignments | ApiKey::ListPartitionReassignments | ApiKey::OffsetDelete | ApiKey::DescribeClientQuotas | ApiKey::AlterClientQuotas | ApiKey::DescribeUserScramCredentials | ApiKey::AlterUserScramCredentials | ApiKey::DescribeQuorum | ApiKey::UpdateFeatures | ApiKey::DescribeCluster | ApiKey::DescribeProducers | ApiKey::UnregisterBroker | ApiKey::DescribeTransactions | ApiKey::ListTransactions | ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe | ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry | ApiKey::ListConfigResources | ApiKey::DescribeTopicPartitions | ApiKey::ShareGroupHeartbeat | ApiKey::ShareGroupDescribe | ApiKey::ShareFetch | ApiKey::ShareAcknowledge | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::DescribeShareGroupOffsets | ApiKey::AlterShareGroupOffsets | ApiKey::DeleteShareGroupOffsets | ApiKey::LookupKey | ApiKey::CheckLogin | ApiKey::CheckRights | ApiKey::PayCall | ApiKey::LogEvent | ApiKey::DescribeHealth | ApiKey::AppendAt | ApiKey::CatchUp | ApiKey::AuthorizeSubjects | ApiKey::LogSubjectChange | ApiKey::DescribeTenants | ApiKey::AlterTenant | ApiKey::DeleteTenant | ApiKey::DescribeTenantUse | ApiKey::DescribeMirrors | ApiKey::AlterMirrorLink | ApiKey::AlterMirrorTopic | ApiKey::MirrorAppend | ApiKey::SettleMirror | ApiKey::ExportCredentials | ApiKey::ImportCredentials | ApiKey::CallQueries | ApiKey::AskService | ApiKey::ExportShareProgress | ApiKey::ImportShareProgress | ApiKey::SyncShareProgress | _ => {} } }
fn traits_162(it: ApiKey) -> impl Debug + Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_163() { let _: &[ApiKey] = <ApiKey>::ALL; }
fn info_164(it: ApiKey) -> ApiInfo { <ApiKey>::info(it) }
fn is_own_165(it: ApiKey) -> bool { <ApiKey>::is_own(it) }
fn from_i16_166(key: i16) -> Option<ApiKey> { <ApiKey>::from_i16(key) }
fn request_is_flexible_167(it: ApiKey, version: i16) -> bool { <ApiKey>::request_is_flexible(it, version) }
fn response_is_flexible_168(it: ApiKey, version: i16) -> bool { <ApiKey>::response_is_flexible(it, version) }
fn traits_169(it: Writer) -> impl Debug + Default + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_170() -> Writer { <Writer>::new() }
fn clear_171(it: &mut Writer) { <Writer>::clear(it) }
fn set_flexible_172(it: &mut Writer, flexible: bool) { <Writer>::set_flexible(it, flexible) }
fn flexible_173(it: &Writer) -> bool { <Writer>::flexible(it) }
fn len_174(it: &Writer) -> usize { <Writer>::len(it) }
fn is_empty_175(it: &Writer) -> bool { <Writer>::is_empty(it) }
fn as_slice_176<'it>(it: &'it Writer) -> &'it [u8] { <Writer>::as_slice(it) }
fn total_len_177(it: &Writer) -> usize { <Writer>::total_len(it) }
fn into_parts_178(it: Writer) -> (Vec<u8>, Vec<Splice>) { <Writer>::into_parts(it) }
fn note_error_179(it: &mut Writer, code: i16) { <Writer>::note_error(it, code) }
fn errors_180<'it>(it: &'it Writer) -> &'it [(i16, u64)] { <Writer>::errors(it) }
fn patch_i32_181(it: &mut Writer, position: usize, value: i32) { <Writer>::patch_i32(it, position, value) }
fn raw_182(it: &mut Writer, bytes: &[u8]) { <Writer>::raw(it, bytes) }
fn run_183<const ROOM: usize>(it: &mut Writer, write: impl FnOnce(&mut Run<'_>)) { <Writer>::run::<ROOM>(it, write) }
fn i8_184(it: &mut Writer, value: i8) { <Writer>::i8(it, value) }
fn bool_185(it: &mut Writer, value: bool) { <Writer>::bool(it, value) }
fn i16_186(it: &mut Writer, value: i16) { <Writer>::i16(it, value) }
fn u16_187(it: &mut Writer, value: u16) { <Writer>::u16(it, value) }
fn i32_188(it: &mut Writer, value: i32) { <Writer>::i32(it, value) }
fn u32_189(it: &mut Writer, value: u32) { <Writer>::u32(it, value) }
fn i64_190(it: &mut Writer, value: i64) { <Writer>::i64(it, value) }
fn f64_191(it: &mut Writer, value: f64) { <Writer>::f64(it, value) }
fn uuid_192(it: &mut Writer, value: TopicId) { <Writer>::uuid(it, value) }
fn uvarint_193(it: &mut Writer, value: u32) { <Writer>::uvarint(it, value) }
fn string_194(it: &mut Writer, text: Option<&str>) -> Result<(), EncodeError> { <Writer>::string(it, text) }
fn bytes_195(it: &mut Writer, bytes: Option<&[u8]>) -> Result<(), EncodeError> { <Writer>::bytes(it, bytes) }
fn records_196(it: &mut Writer, records: Records<'_>) -> Result<(), EncodeError> { <Writer>::records(it, records) }
fn count_197(it: &mut Writer, count: Option<usize>) { <Writer>::count(it, count) }
fn nullable_struct_198<'a, T: Element<'a>>(it: &mut Writer, value: Option<&T>, version: i16) -> Result<(), EncodeError> { <Writer>::nullable_struct::<T>(it, value, version) }
fn tagged_199(it: &mut Writer, tag: u32, write: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Result<(), EncodeError> { <Writer>::tagged(it, tag, write) }
fn Splice_200(position: usize, len: usize, encoded: Option<(Arc<Vec<u8>>, usize)>) -> Splice { Splice { position, len, encoded } }
fn traits_201(it: Splice) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_202() { struct Own<X>(X); impl<'a, X> Element<'a> for Own<X> where Self: Sized + Clone { fn decode(reader: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> { panic!() } fn skip(reader: Reader<'a>, count: usize, version: i16) -> Result<Reader<'a>, DecodeError> { panic!() } fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> { panic!() } } }
fn implies_203<'a>(it: impl Element<'a>) -> impl Sized + Clone { it }
fn traits_204<'a>(it: bool) -> impl Element<'a> { it }
fn traits_205<'a>(it: i8) -> impl Element<'a> { it }
fn traits_206<'a>(it: i16) -> impl Element<'a> { it }
fn traits_207<'a>(it: u16) -> impl Element<'a> { it }
fn traits_208<'a>(it: i32) -> impl Element<'a> { it }
fn traits_209<'a>(it: u32) -> impl Element<'a> { it }
fn traits_210<'a>(it: i64) -> impl Element<'a> { it }
fn traits_211<'a>(it: f64) -> impl Element<'a> { it }
fn traits_212<'a>(it: Cow<'a, str>) -> impl Element<'a> { it }
fn traits_213<'a>(it: Cow<'a, [u8]>) -> impl Element<'a> { it }
fn BatchHeader_214(base_offset: Offset, last_offset_delta: i32, size_bytes: usize, leader_epoch: LeaderEpoch, crc: u32, attributes: Attributes, base_timestamp: i64, max_timestamp: i64, producer_id: Option<ProducerId>, producer_epoch: ProducerEpoch, base_sequence: i32, record_count: i32) -> BatchHeader { BatchHeader { base_offset, last_offset_delta, size_bytes, leader_epoch, crc, attributes, base_timestamp, max_timestamp, producer_id, producer_epoch, base_sequence, record_count } }
fn traits_215(it: BatchHeader) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn read_216(bytes: &[u8]) -> Option<BatchHeader> { <BatchHeader>::read(bytes) }
fn placed_217(it: BatchHeader, base_offset: Offset, leader_epoch: LeaderEpoch) -> BatchHeader { <BatchHeader>::placed(it, base_offset, leader_epoch) }
fn last_offset_218(it: &BatchHeader) -> Offset { <BatchHeader>::last_offset(it) }
fn next_offset_219(it: &BatchHeader) -> Offset { <BatchHeader>::next_offset(it) }
fn Attributes_220(field0: i16) -> Attributes { Attributes(field0) }
fn traits_221(it: Attributes) -> impl Debug + Clone + Copy + PartialEq + Eq + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn codec_222(it: Attributes) -> Result<Codec, RecordsError> { <Attributes>::codec(it) }
fn timestamp_type_223(it: Attributes) -> TimestampType { <Attributes>::timestamp_type(it) }
fn is_transactional_224(it: Attributes) -> bool { <Attributes>::is_transactional(it) }
fn is_control_225(it: Attributes) -> bool { <Attributes>::is_control(it) }
fn has_delete_horizon_226(it: Attributes) -> bool { <Attributes>::has_delete_horizon(it) }
fn traits_227<'a>(it: RecordIter<'a>) -> impl Iterator + Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Item_228<'a>(it: <RecordIter<'a> as Iterator>::Item) -> Result<Record<'a>, RecordsError> { it }
fn traits_229<'a>(it: RecordIter<'a>) -> impl FusedIterator { it }
fn traits_230<'a>(it: Decompressor<'a>) -> impl Sized + Send + Sync + Unpin { it }
fn step_231<'a>(it: &mut Decompressor<'a>, out: &mut Vec<u8>) -> Result<Progress, RecordsError> { <Decompressor<'a>>::step(it, out) }
fn TimestampRange_232(oldest: i64, newest: i64) -> TimestampRange { TimestampRange { oldest, newest } }
fn traits_233(it: TimestampRange) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn EMPTY_234() { let _: TimestampRange = <TimestampRange>::EMPTY; }
fn see_235(it: &mut TimestampRange, timestamp: i64) { <TimestampRange>::see(it, timestamp) }
fn traits_236<'a>(it: Headers<'a>) -> impl Debug + Clone + Copy + PartialEq + Eq + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn len_237<'a>(it: &Headers<'a>) -> usize { <Headers<'a>>::len(it) }
fn is_empty_238<'a>(it: &Headers<'a>) -> bool { <Headers<'a>>::is_empty(it) }
fn iter_239<'a>(it: &Headers<'a>) -> impl Iterator<Item = Header<'a>> + use<'a> { <Headers<'a>>::iter(it) }
fn matches_240(it: Grantors) { match it { Grantors::Any | Grantors::Naming | Grantors::NamingUnlessOperator | Grantors::Nobody => {} } }
fn traits_241(it: Grantors) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn UnfinishedRange_242(offsets: Range<i64>, deliveries: i16, fate: Fate) -> UnfinishedRange { UnfinishedRange { offsets, deliveries, fate } }
fn traits_243(it: UnfinishedRange) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Header_244<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> Header<'a> { Header { key, value } }
fn traits_245<'a>(it: Header<'a>) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_246() { struct Own<X>(X); impl<X> Channel for Own<X> where Self: Debug + Send { fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> { panic!() } fn poll_read(&mut self, cx: &mut Context<'_>, space: &mut [u8]) -> Poll<std::io::Result<usize>> { panic!() } } }
fn implies_247(it: impl Channel) -> impl Debug + Send { it }
fn traits_248(it: Principal) -> impl Debug + Clone + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn user_249(name: &str) -> Principal { <Principal>::user(name) }
fn service_250(name: &str) -> Principal { <Principal>::service(name) }
fn within_251(it: Principal, tenant: Option<&str>) -> Principal { <Principal>::within(it, tenant) }
fn tenant_252<'it>(it: &'it Principal) -> Option<&'it str> { <Principal>::tenant(it) }
fn is_service_253(it: &Principal) -> bool { <Principal>::is_service(it) }
fn anonymous_254() -> Principal { <Principal>::anonymous() }
fn name_255<'it>(it: &'it Principal) -> &'it str { <Principal>::name(it) }
fn traits_256(it: Principal) -> impl Display { it }
fn matches_257(it: PatternType) { match it { PatternType::Unknown | PatternType::Any | PatternType::Match | PatternType::Literal | PatternType::Prefixed => {} } }
fn traits_258(it: PatternType) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_259() { let _: &[PatternType] = <PatternType>::ALL; }
fn from_code_260(code: i8) -> PatternType { <PatternType>::from_code(code) }
fn code_261(it: PatternType) -> i8 { <PatternType>::code(it) }
fn as_str_262(it: PatternType) -> &'static str { <PatternType>::as_str(it) }
fn from_name_263(name: &str) -> Option<PatternType> { <PatternType>::from_name(name) }
fn matches_264(it: Permission) { match it { Permission::Unknown | Permission::Any | Permission::Deny | Permission::Allow => {} } }
fn traits_265(it: Permission) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_266() { let _: &[Permission] = <Permission>::ALL; }
fn from_code_267(code: i8) -> Permission { <Permission>::from_code(code) }
fn code_268(it: Permission) -> i8 { <Permission>::code(it) }
fn as_str_269(it: Permission) -> &'static str { <Permission>::as_str(it) }
fn from_name_270(name: &str) -> Option<Permission> { <Permission>::from_name(name) }
fn traits_271<'a>(it: Array<'a, i32>) -> impl Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_272<'a, T>(it: Array<'a, T>) -> impl From<Vec<T>> + Default { it }
fn traits_273<'a, T: Element<'a>>(it: Array<'a, T>) -> impl FromIterator<T> { it }
fn len_274<'a, T: Element<'a>>(it: &Array<'a, T>) -> usize { <Array<'a, T>>::len(it) }
fn is_empty_275<'a, T: Element<'a>>(it: &Array<'a, T>) -> bool { <Array<'a, T>>::is_empty(it) }
fn iter_276<'a, 'it, T: Element<'a>>(it: &'it Array<'a, T>) -> impl ExactSizeIterator<Item = T> { <Array<'a, T>>::iter(it) }
fn take_front_277<'a, T: Element<'a>>(it: &mut Array<'a, T>, count: usize) -> Array<'a, T> { <Array<'a, T>>::take_front(it, count) }
fn encode_278<'a, T: Element<'a>>(it: &Array<'a, T>, writer: &mut Writer, version: i16) -> Result<(), EncodeError> { <Array<'a, T>>::encode(it, writer, version) }
fn traits_279<'s, 'a, T: Element<'a>>(it: &'s Array<'a, T>) -> impl IntoIterator { it }
fn Item_280<'s, 'a, T: Element<'a>>(it: <&'s Array<'a, T> as IntoIterator>::Item) -> T { it }
fn IntoIter_281<'s, 'a, T: Element<'a>>(it: <&'s Array<'a, T> as IntoIterator>::IntoIter) -> impl ExactSizeIterator<Item = T> { it }
fn traits_282<'a, T: Element<'a> + PartialEq>(it: Array<'a, T>) -> impl PartialEq { it }
fn traits_283<'a, T: Element<'a> + Debug>(it: Array<'a, T>) -> impl Debug { it }
fn ApiInfo_284(name: &'static str, first: i16, last: i16, flexible_from: i16) -> ApiInfo { ApiInfo { name, first, last, flexible_from } }
fn traits_285(it: ApiInfo) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_286<'w>(it: Run<'w>) -> impl Debug + Send + Sync + Unpin + RefUnwindSafe { it }
fn i8_287<'a>(it: &mut Run<'a>, value: i8) { <Run<'a>>::i8(it, value) }
fn i16_288<'a>(it: &mut Run<'a>, value: i16) { <Run<'a>>::i16(it, value) }
fn u16_289<'a>(it: &mut Run<'a>, value: u16) { <Run<'a>>::u16(it, value) }
fn i32_290<'a>(it: &mut Run<'a>, value: i32) { <Run<'a>>::i32(it, value) }
fn u32_291<'a>(it: &mut Run<'a>, value: u32) { <Run<'a>>::u32(it, value) }
fn i64_292<'a>(it: &mut Run<'a>, value: i64) { <Run<'a>>::i64(it, value) }
fn f64_293<'a>(it: &mut Run<'a>, value: f64) { <Run<'a>>::f64(it, value) }
fn bool_294<'a>(it: &mut Run<'a>, value: bool) { <Run<'a>>::bool(it, value) }
fn uuid_295<'a>(it: &mut Run<'a>, value: TopicId) { <Run<'a>>::uuid(it, value) }
fn Bytes_296<'a>(field0: &'a [u8]) -> Records<'a> { Records::Bytes(field0) }
fn Splice_297<'a>(field0: usize) -> Records<'a> { Records::Splice(field0) }
fn matches_298<'a>(it: Records<'a>) { match it { Records::Null | Records::Bytes { .. } | Records::Splice { .. } => {} } }
fn traits_299<'a>(it: Records<'a>) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn bytes_300<'a>(it: Records<'a>) -> Option<&'a [u8]> { <Records<'a>>::bytes(it) }
fn traits_301<'a>(it: Reader<'a>) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_302<'a>(bytes: &'a [u8]) -> Reader<'a> { <Reader<'a>>::new(bytes) }
fn set_entries_left_303<'a>(it: &mut Reader<'a>, entries: usize) { <Reader<'a>>::set_entries_left(it, entries) }
fn set_strings_left_304<'a>(it: &mut Reader<'a>, strings: usize) { <Reader<'a>>::set_strings_left(it, strings) }
fn entries_left_305<'a>(it: &Reader<'a>) -> usize { <Reader<'a>>::entries_left(it) }
fn set_flexible_306<'a>(it: &mut Reader<'a>, flexible: bool) { <Reader<'a>>::set_flexible(it, flexible) }
fn flexible_307<'a>(it: &Reader<'a>) -> bool { <Reader<'a>>::flexible(it) }
fn rest_308<'a>(it: &Reader<'a>) -> &'a [u8] { <Reader<'a>>::rest(it) }
fn finish_309<'a>(it: &Reader<'a>) -> Result<(), DecodeError> { <Reader<'a>>::finish(it) }
fn take_310<'a>(it: &mut Reader<'a>, count: usize) -> Result<&'a [u8], DecodeError> { <Reader<'a>>::take(it, count) }
fn i8_311<'a>(it: &mut Reader<'a>) -> Result<i8, DecodeError> { <Reader<'a>>::i8(it) }
fn bool_312<'a>(it: &mut Reader<'a>) -> Result<bool, DecodeError> { <Reader<'a>>::bool(it) }
fn i16_313<'a>(it: &mut Reader<'a>) -> Result<i16, DecodeError> { <Reader<'a>>::i16(it) }
fn u16_314<'a>(it: &mut Reader<'a>) -> Result<u16, DecodeError> { <Reader<'a>>::u16(it) }
fn i32_315<'a>(it: &mut Reader<'a>) -> Result<i32, DecodeError> { <Reader<'a>>::i32(it) }
fn u32_316<'a>(it: &mut Reader<'a>) -> Result<u32, DecodeError> { <Reader<'a>>::u32(it) }
fn i64_317<'a>(it: &mut Reader<'a>) -> Result<i64, DecodeError> { <Reader<'a>>::i64(it) }
fn f64_318<'a>(it: &mut Reader<'a>) -> Result<f64, DecodeError> { <Reader<'a>>::f64(it) }
fn uuid_319<'a>(it: &mut Reader<'a>) -> Result<TopicId, DecodeError> { <Reader<'a>>::uuid(it) }
fn uvarint_320<'a>(it: &mut Reader<'a>) -> Result<u32, DecodeError> { <Reader<'a>>::uvarint(it) }
fn nullable_string_321<'a>(it: &mut Reader<'a>) -> Result<Option<Cow<'a, str>>, DecodeError> { <Reader<'a>>::nullable_string(it) }
fn skip_nullable_string_322<'a>(it: &mut Reader<'a>) -> Result<bool, DecodeError> { <Reader<'a>>::skip_nullable_string(it) }
fn skip_string_323<'a>(it: &mut Reader<'a>) -> Result<(), DecodeError> { <Reader<'a>>::skip_string(it) }
fn string_324<'a>(it: &mut Reader<'a>) -> Result<Cow<'a, str>, DecodeError> { <Reader<'a>>::string(it) }
fn nullable_bytes_325<'a>(it: &mut Reader<'a>) -> Result<Option<Cow<'a, [u8]>>, DecodeError> { <Reader<'a>>::nullable_bytes(it) }
fn bytes_326<'a>(it: &mut Reader<'a>) -> Result<Cow<'a, [u8]>, DecodeError> { <Reader<'a>>::bytes(it) }
fn records_327<'a>(it: &mut Reader<'a>) -> Result<Records<'a>, DecodeError> { <Reader<'a>>::records(it) }
fn nullable_array_328<'a, T: Element<'a>>(it: &mut Reader<'a>, version: i16) -> Result<Option<Array<'a, T>>, DecodeError> { <Reader<'a>>::nullable_array::<T>(it, version) }
fn array_329<'a, T: Element<'a>>(it: &mut Reader<'a>, version: i16) -> Result<Array<'a, T>, DecodeError> { <Reader<'a>>::array::<T>(it, version) }
fn skip_330<'a, T: Element<'a>>(it: &mut Reader<'a>, count: usize, version: i16) -> Result<(), DecodeError> { <Reader<'a>>::skip::<T>(it, count, version) }
fn skip_nullable_array_331<'a, T: Element<'a>>(it: &mut Reader<'a>, version: i16) -> Result<bool, DecodeError> { <Reader<'a>>::skip_nullable_array::<T>(it, version) }
fn skip_array_332<'a, T: Element<'a>>(it: &mut Reader<'a>, version: i16) -> Result<(), DecodeError> { <Reader<'a>>::skip_array::<T>(it, version) }
fn nullable_struct_333<'a, T: Element<'a>>(it: &mut Reader<'a>, version: i16) -> Result<Option<T>, DecodeError> { <Reader<'a>>::nullable_struct::<T>(it, version) }
fn skip_nullable_struct_334<'a, T: Element<'a>>(it: &mut Reader<'a>, version: i16) -> Result<(), DecodeError> { <Reader<'a>>::skip_nullable_struct::<T>(it, version) }
fn tagged_335<'a>(it: &mut Reader<'a>, field: impl FnMut(u32, &mut Reader<'a>) -> Result<bool, DecodeError>) -> Result<(), DecodeError> { <Reader<'a>>::tagged(it, field) }
fn matches_336(it: TimestampType) { match it { TimestampType::CreateTime | TimestampType::LogAppendTime => {} } }
fn traits_337(it: TimestampType) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_338(it: Progress) { match it { Progress::More | Progress::Done => {} } }
fn traits_339(it: Progress) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_340(it: Fate) { match it { Fate::Deliver | Fate::Rejected | Fate::Exhausted => {} } }
fn traits_341(it: Fate) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
