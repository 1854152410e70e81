// Generated for a release. Never edit it: see ../main.rs.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use streambus_client::app::ClaimError;
use streambus_client::app::Cluster;
use streambus_client::app::ConsumedRecord;
use streambus_client::app::ConsumerEvent;
use streambus_client::app::ConsumerItem;
use streambus_client::app::ExactlyOnceProducer;
use streambus_client::app::OutgoingRecord;
use streambus_client::app::ProducerOptions;
use streambus_client::app::SharedProducer;
use streambus_client::app::SoleDelivery;
use streambus_client::app::SoleWriter;
use streambus_client::app::StreamConsumer;
use streambus_client::consumer::Bookmark;
use streambus_client::driver::ClientConfig;
use streambus_client::driver::Pending;
use streambus_client::driver::Transport;
use streambus_client::error::ClientError;
use streambus_client::member::Subscription;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::KeyHash;
use streambus_client::produce::Acks;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;

fn Revoking_0(field0: Vec<TopicPartition>) -> ConsumerEvent { ConsumerEvent::Revoking(field0) }
fn End_1(field0: TopicPartition, field1: Offset) -> ConsumerEvent { ConsumerEvent::End(field0, field1) }
fn matches_2(it: ConsumerEvent) { match it { ConsumerEvent::Assigned { .. } | ConsumerEvent::Revoked { .. } | ConsumerEvent::Lost { .. } | ConsumerEvent::Truncated { .. } | ConsumerEvent::Reset { .. } | ConsumerEvent::MissingTopic { .. } | ConsumerEvent::Revoking { .. } | ConsumerEvent::End { .. } | _ => {} } }
fn Record_3(field0: ConsumedRecord) -> ConsumerItem { ConsumerItem::Record(field0) }
fn Event_4(field0: ConsumerEvent) -> ConsumerItem { ConsumerItem::Event(field0) }
fn matches_5(it: ConsumerItem) { match it { ConsumerItem::Record { .. } | ConsumerItem::Event { .. } => {} } }
fn traits_6(it: ConsumerItem) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn next_item_7<'it>(it: &'it mut StreamConsumer) -> impl Future<Output = Result<ConsumerItem, ClientError>> + 'it { <StreamConsumer>::next_item(it) }
fn commit_bookmarks_8(it: &mut StreamConsumer, bookmarks: BTreeMap<TopicPartition, Bookmark>) -> impl Future<Output = Result<(), ClientError>> + Send { <StreamConsumer>::commit_bookmarks(it, bookmarks) }
fn subscribe_9(it: &mut StreamConsumer, subscription: Subscription) -> Result<(), ClientError> { <StreamConsumer>::subscribe(it, subscription) }
fn paused_10(it: &StreamConsumer) -> Vec<TopicPartition> { <StreamConsumer>::paused(it) }
fn Fenced_11(field0: String) -> ClaimError { ClaimError::Fenced(field0) }
fn Unclaimed_12(field0: TopicPartition) -> ClaimError { ClaimError::Unclaimed(field0) }
fn Unchecked_13(field0: TopicPartition) -> ClaimError { ClaimError::Unchecked(field0) }
fn Client_14(field0: ClientError) -> ClaimError { ClaimError::Client(field0) }
fn matches_15(it: ClaimError) { match it { ClaimError::Fenced { .. } | ClaimError::Unclaimed { .. } | ClaimError::Unchecked { .. } | ClaimError::Client { .. } | _ => {} } }
fn traits_16(it: ClaimError) -> impl From<ClientError> + Debug + Error + Send + Sync + Unpin { it }
fn fields_17(it: ProducerOptions) { let _: ProducerConfig = it.config; let _: Acks = it.acks; let _: KeyHash = it.key_hash; }
fn traits_18(it: ProducerOptions) -> impl From<ProducerConfig> + Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_19(it: SoleDelivery) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn result_20(it: &SoleDelivery) -> Option<Result<Offset, ClaimError>> { <SoleDelivery>::result(it) }
fn traits_21(it: SoleDelivery) -> impl Future { it }
fn Output_22(it: <SoleDelivery as Future>::Output) -> Result<Offset, ClaimError> { it }
fn traits_23(it: SoleWriter) -> impl Debug + Send + Sync + Unpin { it }
fn claim_24(it: &mut SoleWriter, end: Offset, record: OutgoingRecord<'_>) -> impl Future<Output = Result<(), ClaimError>> + Send { <SoleWriter>::claim(it, end, record) }
fn send_25(it: &mut SoleWriter, record: OutgoingRecord<'_>) -> impl Future<Output = Result<SoleDelivery, ClaimError>> + Send { <SoleWriter>::send(it, record) }
fn flush_26(it: &mut SoleWriter) -> impl Future<Output = Result<(), ClaimError>> + Send { <SoleWriter>::flush(it) }
fn next_offset_27(it: &SoleWriter) -> Option<Offset> { <SoleWriter>::next_offset(it) }
fn bookmark_28(it: &ConsumedRecord) -> Bookmark { <ConsumedRecord>::bookmark(it) }
fn traits_29(it: Cluster) -> impl Clone + Send + Sync + Unpin { it }
fn exactly_once_producer_with_30(it: &Cluster, id: &str, timeout: Duration, options: ProducerOptions) -> impl Future<Output = Result<ExactlyOnceProducer, ClientError>> + Send { <Cluster>::exactly_once_producer_with(it, id, timeout, options) }
fn sole_writer_31(it: &Cluster, partition: TopicPartition, config: ProducerConfig) -> impl Future<Output = Result<SoleWriter, ClaimError>> + Send { <Cluster>::sole_writer(it, partition, config) }
fn producer_with_32(it: &Cluster, options: ProducerOptions) -> SharedProducer { <Cluster>::producer_with(it, options) }
fn traits_33(it: Cluster) -> impl Debug { it }
fn connect_on_34(bootstrap: &str, config: ClientConfig, transport: Arc<dyn Transport>, spawn: impl Fn(Pending<'static, ()>) + Send + Sync + 'static) -> impl Future<Output = Result<Cluster, ClientError>> + Send { <Cluster>::connect_on(bootstrap, config, transport, spawn) }
