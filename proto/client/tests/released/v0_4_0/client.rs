// Generated for a release. Never edit it: see ../main.rs.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fmt::Display;
use std::ops::Range;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::path::PathBuf;
use streambus_client::consumer::Bookmark;
use streambus_client::consumer::Consumer;
use streambus_client::consumer::Truncation;
use streambus_client::error::ClientError;
use streambus_client::gathered::Part;
use streambus_client::member::Farewell;
use streambus_client::member::GroupMetadata;
use streambus_client::member::Member;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::DeliveryError;
use streambus_client::request::Request;
use streambus_client::security::Kerberos;
use streambus_client::security::KerberosCredentials;
use streambus_client::security::Login;
use streambus_client::trace::TraceContext;
use streambus_client::transactional::TransactionError;
use streambus_client::transactional::Transactions;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::ids::Offset;
use streambus_proto::messages::ConsumerGroupHeartbeatRequest;
use streambus_proto::messages::DescribeDisksRequest;
use streambus_proto::messages::DescribeDisksResponse;
use streambus_proto::messages::DescribeTiersRequest;
use streambus_proto::messages::DescribeTiersResponse;
use streambus_proto::records::Header;

fn traits_0(it: Bookmark) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_1(offset: Offset, leader_epoch: Option<LeaderEpoch>) -> Bookmark { <Bookmark>::new(offset, leader_epoch) }
fn offset_2(it: &Bookmark) -> Offset { <Bookmark>::offset(it) }
fn leader_epoch_3(it: &Bookmark) -> Option<LeaderEpoch> { <Bookmark>::leader_epoch(it) }
fn epoch_before_4(it: &Bookmark, offset: Offset) -> Option<LeaderEpoch> { <Bookmark>::epoch_before(it, offset) }
fn at_5(it: &Bookmark, offset: Offset) -> Bookmark { <Bookmark>::at(it, offset) }
fn fields_6(it: Truncation) { let _: TopicPartition = it.partition; let _: Range<Offset> = it.offsets; }
fn traits_7(it: Truncation) -> impl Display + Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn bookmark_8(it: &Consumer, partition: &TopicPartition) -> Option<Bookmark> { <Consumer>::bookmark(it, partition) }
fn assign_at_9(it: &mut Consumer, partition: TopicPartition, bookmark: Bookmark) { <Consumer>::assign_at(it, partition, bookmark) }
fn take_truncations_10(it: &mut Consumer) -> Vec<Truncation> { <Consumer>::take_truncations(it) }
fn Delivery_11(field0: DeliveryError) -> ClientError { ClientError::Delivery(field0) }
fn Broker_12(field0: BrokerId) -> Part { Part::Broker(field0) }
fn Partition_13(field0: TopicPartition) -> Part { Part::Partition(field0) }
fn Topic_14(field0: String) -> Part { Part::Topic(field0) }
fn Consumer_15(field0: ConsumerGroupHeartbeatRequest<'static>) -> Farewell { Farewell::Consumer(field0) }
fn with_instance_id_16(it: Member, instance_id: Option<String>) -> Member { <Member>::with_instance_id(it, instance_id) }
fn traits_17<'a>(it: DescribeTiersRequest<'a>) -> impl Request { it }
fn Response_18<'a, 'f>(it: <DescribeTiersRequest<'a> as Request>::Response<'f>) -> DescribeTiersResponse<'f> { it }
fn traits_19(it: DescribeDisksRequest) -> impl Request { it }
fn Response_20<'f>(it: <DescribeDisksRequest as Request>::Response<'f>) -> DescribeDisksResponse<'f> { it }
fn fields_21(it: Kerberos) { let _: KerberosCredentials = it.credentials; let _: Option<String> = it.principal; let _: Option<String> = it.service_name; }
fn traits_22(it: Kerberos) -> impl Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn Cache_23(field0: String) -> KerberosCredentials { KerberosCredentials::Cache(field0) }
fn KeytabFile_24(field0: PathBuf) -> KerberosCredentials { KerberosCredentials::KeytabFile(field0) }
fn Keytab_25(field0: Vec<u8>) -> KerberosCredentials { KerberosCredentials::Keytab(field0) }
fn matches_26(it: KerberosCredentials) { match it { KerberosCredentials::DefaultCache | KerberosCredentials::Cache { .. } | KerberosCredentials::KeytabFile { .. } | KerberosCredentials::Keytab { .. } | _ => {} } }
fn traits_27(it: KerberosCredentials) -> impl Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn kerberos_28(settings: Kerberos) -> Login { <Login>::kerberos(settings) }
fn mechanism_name_29(it: &Login) -> &'static str { <Login>::mechanism_name(it) }
fn traits_30(it: TraceContext) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_31(trace_id: u128, span_id: u64, is_sampled: bool) -> Option<TraceContext> { <TraceContext>::new(trace_id, span_id, is_sampled) }
fn begin_32(is_sampled: bool) -> TraceContext { <TraceContext>::begin(is_sampled) }
fn parse_33(traceparent: &str) -> Option<TraceContext> { <TraceContext>::parse(traceparent) }
fn from_headers_34<'h>(headers: impl IntoIterator<Item = Header<'h>>) -> Option<TraceContext> { <TraceContext>::from_headers(headers) }
fn with_state_35(it: TraceContext, state: &str) -> TraceContext { <TraceContext>::with_state(it, state) }
fn child_36(it: &TraceContext) -> TraceContext { <TraceContext>::child(it) }
fn trace_id_37(it: &TraceContext) -> u128 { <TraceContext>::trace_id(it) }
fn span_id_38(it: &TraceContext) -> u64 { <TraceContext>::span_id(it) }
fn is_sampled_39(it: &TraceContext) -> bool { <TraceContext>::is_sampled(it) }
fn parent_40<'it>(it: &'it TraceContext) -> &'it str { <TraceContext>::parent(it) }
fn state_41<'it>(it: &'it TraceContext) -> Option<&'it str> { <TraceContext>::state(it) }
fn headers_42<'it>(it: &'it TraceContext) -> impl Iterator<Item = Header<'it>> { <TraceContext>::headers(it) }
fn commit_bookmarks_43(it: &mut Transactions, group: GroupMetadata, offsets: BTreeMap<TopicPartition, Bookmark>) -> Result<(), TransactionError> { <Transactions>::commit_bookmarks(it, group, offsets) }
