// Generated for a release. Never edit it: see ../main.rs.

use futures_core::Stream;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use streambus_client::app::Cluster;
use streambus_client::app::ConsumedRecord;
use streambus_client::app::ConsumerEvent;
use streambus_client::app::ConsumerOptions;
use streambus_client::app::DeliveryFuture;
use streambus_client::app::ExactlyOnceProducer;
use streambus_client::app::Job;
use streambus_client::app::JobStream;
use streambus_client::app::OutgoingRecord;
use streambus_client::app::ProducerStats;
use streambus_client::app::Receipt;
use streambus_client::app::SharedProducer;
use streambus_client::app::StreamConsumer;
use streambus_client::consumer::Bookmark;
use streambus_client::consumer::ConsumerConfig;
use streambus_client::consumer::Start;
use streambus_client::consumer::Truncation;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::ClientConfig;
use streambus_client::driver::FetchBounds;
use streambus_client::driver::Transport;
use streambus_client::error::ClientError;
use streambus_client::member::MemberConfig;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::security::Security;
use streambus_client::share::ShareConfig;
use streambus_client::trace::TraceContext;
use streambus_proto::ids::Offset;
use streambus_proto::records::Header;

fn Assigned_0(field0: Vec<TopicPartition>) -> ConsumerEvent { ConsumerEvent::Assigned(field0) }
fn Revoked_1(field0: Vec<TopicPartition>) -> ConsumerEvent { ConsumerEvent::Revoked(field0) }
fn Lost_2(field0: Vec<TopicPartition>) -> ConsumerEvent { ConsumerEvent::Lost(field0) }
fn Truncated_3(field0: Truncation) -> ConsumerEvent { ConsumerEvent::Truncated(field0) }
fn Reset_4(field0: TopicPartition, field1: Offset) -> ConsumerEvent { ConsumerEvent::Reset(field0, field1) }
fn MissingTopic_5(field0: Arc<str>) -> ConsumerEvent { ConsumerEvent::MissingTopic(field0) }
fn matches_6(it: ConsumerEvent) { match it { ConsumerEvent::Assigned { .. } | ConsumerEvent::Revoked { .. } | ConsumerEvent::Lost { .. } | ConsumerEvent::Truncated { .. } | ConsumerEvent::Reset { .. } | ConsumerEvent::MissingTopic { .. } | _ => {} } }
fn traits_7(it: ConsumerEvent) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fields_8(it: ConsumerOptions) { let _: Start = it.start; let _: ConsumerConfig = it.reading; let _: FetchBounds = it.fetch; let _: usize = it.ahead_bytes_max; let _: Option<Duration> = it.commit_every; let _: Option<String> = it.instance_id; let _: Option<String> = it.rack; }
fn traits_9(it: ConsumerOptions) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn in_group_10(group: &str, topics: &[&str]) -> ConsumerOptions { <ConsumerOptions>::in_group(group, topics) }
fn as_member_11(member: MemberConfig) -> ConsumerOptions { <ConsumerOptions>::as_member(member) }
fn of_topics_12(topics: &[&str]) -> ConsumerOptions { <ConsumerOptions>::of_topics(topics) }
fn of_partitions_13(starts: impl IntoIterator<Item = (TopicPartition, Start)>) -> ConsumerOptions { <ConsumerOptions>::of_partitions(starts) }
fn traits_14(it: StreamConsumer) -> impl Debug + Send + Sync + Unpin { it }
fn recv_15<'it>(it: &'it mut StreamConsumer) -> impl Future<Output = Result<ConsumedRecord, ClientError>> + 'it { <StreamConsumer>::recv(it) }
fn try_recv_16(it: &mut StreamConsumer) -> Result<Option<ConsumedRecord>, ClientError> { <StreamConsumer>::try_recv(it) }
fn commit_17(it: &mut StreamConsumer) -> impl Future<Output = Result<(), ClientError>> + Send { <StreamConsumer>::commit(it) }
fn rewind_18(it: &mut StreamConsumer) { <StreamConsumer>::rewind(it) }
fn seek_19(it: &mut StreamConsumer, partition: &TopicPartition, start: Start) -> bool { <StreamConsumer>::seek(it, partition, start) }
fn seek_to_20(it: &mut StreamConsumer, partition: &TopicPartition, bookmark: Bookmark) -> bool { <StreamConsumer>::seek_to(it, partition, bookmark) }
fn pause_21(it: &mut StreamConsumer, partition: &TopicPartition) { <StreamConsumer>::pause(it, partition) }
fn resume_22(it: &mut StreamConsumer, partition: &TopicPartition) { <StreamConsumer>::resume(it, partition) }
fn partitions_23(it: &StreamConsumer) -> Vec<TopicPartition> { <StreamConsumer>::partitions(it) }
fn bookmarks_24(it: &StreamConsumer) -> BTreeMap<TopicPartition, Bookmark> { <StreamConsumer>::bookmarks(it) }
fn lags_25(it: &StreamConsumer) -> BTreeMap<TopicPartition, i64> { <StreamConsumer>::lags(it) }
fn trouble_26(it: &StreamConsumer) -> Option<String> { <StreamConsumer>::trouble(it) }
fn take_events_27(it: &mut StreamConsumer) -> Vec<ConsumerEvent> { <StreamConsumer>::take_events(it) }
fn close_28(it: StreamConsumer) -> impl Future<Output = Result<(), ClientError>> + Send { <StreamConsumer>::close(it) }
fn traits_29(it: StreamConsumer) -> impl Stream { it }
fn Item_30(it: <StreamConsumer as Stream>::Item) -> Result<ConsumedRecord, ClientError> { it }
fn traits_31(it: ExactlyOnceProducer) -> impl Debug + Send + Sync + Unpin { it }
fn begin_32(it: &mut ExactlyOnceProducer) -> impl Future<Output = Result<(), ClientError>> + Send { <ExactlyOnceProducer>::begin(it) }
fn send_33(it: &mut ExactlyOnceProducer, record: OutgoingRecord<'_>) -> impl Future<Output = Result<DeliveryFuture, ClientError>> + Send { <ExactlyOnceProducer>::send(it, record) }
fn send_positions_34(it: &mut ExactlyOnceProducer, consumer: &StreamConsumer) -> impl Future<Output = Result<(), ClientError>> + Send { <ExactlyOnceProducer>::send_positions(it, consumer) }
fn commit_35(it: &mut ExactlyOnceProducer) -> impl Future<Output = Result<(), ClientError>> + Send { <ExactlyOnceProducer>::commit(it) }
fn abort_36(it: &mut ExactlyOnceProducer) -> impl Future<Output = Result<(), ClientError>> + Send { <ExactlyOnceProducer>::abort(it) }
fn is_in_doubt_37(it: &ExactlyOnceProducer) -> bool { <ExactlyOnceProducer>::is_in_doubt(it) }
fn stats_38(it: &ExactlyOnceProducer) -> ProducerStats { <ExactlyOnceProducer>::stats(it) }
fn traits_39(it: Job) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn record_40<'it>(it: &'it Job) -> &'it ConsumedRecord { <Job>::record(it) }
fn delivery_count_41(it: &Job) -> i16 { <Job>::delivery_count(it) }
fn accept_42(it: Job) { <Job>::accept(it) }
fn reject_43(it: Job) { <Job>::reject(it) }
fn renew_44(it: &Job) { <Job>::renew(it) }
fn traits_45(it: JobStream) -> impl Debug + Send + Sync + Unpin { it }
fn recv_46(it: &mut JobStream) -> impl Future<Output = Result<Job, ClientError>> + Send { <JobStream>::recv(it) }
fn try_recv_47(it: &mut JobStream) -> Result<Option<Job>, ClientError> { <JobStream>::try_recv(it) }
fn trouble_48(it: &JobStream) -> Option<String> { <JobStream>::trouble(it) }
fn commit_49(it: &mut JobStream) -> impl Future<Output = Result<(), ClientError>> + Send { <JobStream>::commit(it) }
fn close_50(it: JobStream) -> impl Future<Output = Result<(), ClientError>> + Send { <JobStream>::close(it) }
fn traits_51(it: JobStream) -> impl Stream { it }
fn Item_52(it: <JobStream as Stream>::Item) -> Result<Job, ClientError> { it }
fn traits_53(it: DeliveryFuture) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn result_54(it: &DeliveryFuture) -> Option<Result<Receipt, ClientError>> { <DeliveryFuture>::result(it) }
fn traits_55(it: DeliveryFuture) -> impl Future { it }
fn Output_56(it: <DeliveryFuture as Future>::Output) -> Result<Receipt, ClientError> { it }
fn traits_57<'a>(it: OutgoingRecord<'a>) -> impl Debug + Clone + Copy + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn to_58<'a>(topic: &'a str) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::to(topic) }
fn key_59<'a>(it: OutgoingRecord<'a>, key: &'a (impl AsRef<[u8]> + ?Sized)) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::key(it, key) }
fn value_60<'a>(it: OutgoingRecord<'a>, value: &'a (impl AsRef<[u8]> + ?Sized)) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::value(it, value) }
fn partition_61<'a>(it: OutgoingRecord<'a>, index: i32) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::partition(it, index) }
fn timestamp_62<'a>(it: OutgoingRecord<'a>, timestamp: i64) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::timestamp(it, timestamp) }
fn headers_63<'a>(it: OutgoingRecord<'a>, headers: &'a [Header<'a>]) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::headers(it, headers) }
fn trace_64<'a>(it: OutgoingRecord<'a>, context: &'a TraceContext) -> OutgoingRecord<'a> { <OutgoingRecord<'a>>::trace(it, context) }
fn fields_65(it: ProducerStats) { let _: u64 = it.stored_records; let _: u64 = it.failed_records; let _: u64 = it.retries; let _: usize = it.buffered_bytes; let _: Option<String> = it.trouble; }
fn traits_66(it: ProducerStats) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fields_67(it: Receipt) { let _: TopicPartition = it.partition; let _: Option<Offset> = it.offset; }
fn traits_68(it: Receipt) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_69(it: SharedProducer) -> impl Debug + Clone + Send + Sync + Unpin { it }
fn send_70(it: &SharedProducer, record: OutgoingRecord<'_>) -> impl Future<Output = Result<DeliveryFuture, ClientError>> + Send { <SharedProducer>::send(it, record) }
fn try_send_71(it: &SharedProducer, record: OutgoingRecord<'_>) -> Result<Option<DeliveryFuture>, ClientError> { <SharedProducer>::try_send(it, record) }
fn flush_72(it: &SharedProducer) -> impl Future<Output = Result<(), ClientError>> + Send { <SharedProducer>::flush(it) }
fn close_73(it: SharedProducer) -> impl Future<Output = Result<(), ClientError>> + Send { <SharedProducer>::close(it) }
fn stats_74(it: &SharedProducer) -> ProducerStats { <SharedProducer>::stats(it) }
fn traits_75(it: ConsumedRecord) -> impl Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn partition_76<'it>(it: &'it ConsumedRecord) -> &'it TopicPartition { <ConsumedRecord>::partition(it) }
fn offset_77(it: &ConsumedRecord) -> Offset { <ConsumedRecord>::offset(it) }
fn timestamp_78(it: &ConsumedRecord) -> i64 { <ConsumedRecord>::timestamp(it) }
fn key_79<'it>(it: &'it ConsumedRecord) -> Option<&'it [u8]> { <ConsumedRecord>::key(it) }
fn value_80<'it>(it: &'it ConsumedRecord) -> Option<&'it [u8]> { <ConsumedRecord>::value(it) }
fn headers_81<'it>(it: &'it ConsumedRecord) -> impl Iterator<Item = Header<'it>> { <ConsumedRecord>::headers(it) }
fn trace_context_82(it: &ConsumedRecord) -> Option<TraceContext> { <ConsumedRecord>::trace_context(it) }
fn traits_83(it: ConsumedRecord) -> impl Debug { it }
fn traits_84(it: Cluster) -> impl Debug + Clone + Send + Sync + Unpin { it }
fn consumer_85(it: &Cluster, options: ConsumerOptions) -> Result<StreamConsumer, ClientError> { <Cluster>::consumer(it, options) }
fn exactly_once_producer_86(it: &Cluster, id: &str, timeout: Duration, config: ProducerConfig) -> impl Future<Output = Result<ExactlyOnceProducer, ClientError>> + Send { <Cluster>::exactly_once_producer(it, id, timeout, config) }
fn jobs_87(it: &Cluster, group: &str, topics: &[&str], config: ShareConfig) -> JobStream { <Cluster>::jobs(it, group, topics, config) }
fn producer_88(it: &Cluster, config: ProducerConfig) -> SharedProducer { <Cluster>::producer(it, config) }
fn connect_89(bootstrap: &str) -> impl Future<Output = Result<Cluster, ClientError>> + Send { <Cluster>::connect(bootstrap) }
fn connect_with_90(bootstrap: &str, config: ClientConfig, security: Security) -> impl Future<Output = Result<Cluster, ClientError>> + Send { <Cluster>::connect_with(bootstrap, config, security) }
fn connect_over_91(bootstrap: &str, config: ClientConfig, transport: Arc<dyn Transport>) -> impl Future<Output = Result<Cluster, ClientError>> + Send { <Cluster>::connect_over(bootstrap, config, transport) }
fn client_92(it: &Cluster) -> AsyncClient { <Cluster>::client(it) }
