// Generated for a release. Never edit it: see ../main.rs.

use rustix::fd::BorrowedFd;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fmt::Display;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::time::Duration;
use streambus_client::consumer::Bookmark;
use streambus_client::consumer::Start;
use streambus_client::consumer::Truncation;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::AsyncConsumer;
use streambus_client::driver::AsyncGroupConsumer;
use streambus_client::driver::AsyncProducer;
use streambus_client::driver::AsyncShareConsumer;
use streambus_client::driver::AsyncTransactionalProducer;
use streambus_client::driver::CommittedOffset;
use streambus_client::driver::ConfigResource;
use streambus_client::driver::FetchBounds;
use streambus_client::driver::GroupPosition;
use streambus_client::driver::GroupPositions;
use streambus_client::driver::NodeDisk;
use streambus_client::driver::Offsets;
use streambus_client::driver::OpenTransaction;
use streambus_client::driver::Outcome;
use streambus_client::driver::Pending;
use streambus_client::driver::Readiness;
use streambus_client::driver::RebalanceListener;
use streambus_client::driver::ReplicaWeight;
use streambus_client::driver::Stream;
use streambus_client::driver::TierState;
use streambus_client::driver::TierStatus;
use streambus_client::driver::TierStatuses;
use streambus_client::driver::TransportError;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::gathered::Gathered;
use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::ids::Offset;
use streambus_proto::records::BatchView;
use streambus_proto::records::Record;

fn Topic_0(field0: String) -> ConfigResource { ConfigResource::Topic(field0) }
fn Broker_1(field0: BrokerId) -> ConfigResource { ConfigResource::Broker(field0) }
fn fields_2(it: NodeDisk) { let _: String = it.path; let _: String = it.state; let _: bool = it.is_cordoned; let _: Vec<BrokerId> = it.brokers; let _: u64 = it.replica_count; let _: u64 = it.capacity_bytes; let _: u64 = it.free_bytes; let _: u64 = it.min_free_bytes; let _: u64 = it.live_bytes; let _: u64 = it.dead_bytes; let _: Vec<ReplicaWeight> = it.replicas; }
fn traits_3(it: NodeDisk) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn fields_4(it: ReplicaWeight) { let _: TopicPartition = it.partition; let _: u64 = it.bytes; let _: u64 = it.bytes_per_second; let _: Option<usize> = it.moves_to; }
fn traits_5(it: ReplicaWeight) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn GroupPosition_6(commit: CommittedOffset, leader_epoch: Option<LeaderEpoch>) -> GroupPosition { GroupPosition { commit, leader_epoch } }
fn traits_7(it: GroupPosition) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn GroupPositions_8(it: GroupPositions) -> BTreeMap<TopicPartition, GroupPosition> { it }
fn Other_9(field0: String) -> TierState { TierState::Other(field0) }
fn matches_10(it: TierState) { match it { TierState::Off | TierState::Ok | TierState::Paused | TierState::Failing | TierState::Stalled | TierState::Other { .. } | _ => {} } }
fn traits_11(it: TierState) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn name_12<'it>(it: &'it TierState) -> &'it str { <TierState>::name(it) }
fn traits_13(it: TierState) -> impl Display { it }
fn fields_14(it: TierStatus) { let _: TierState = it.state; let _: Option<String> = it.problem; let _: Offset = it.log_start; let _: Offset = it.local_start; let _: Option<Offset> = it.tiered_end; let _: Offset = it.high_watermark; let _: u64 = it.local_bytes; let _: u64 = it.remote_bytes; let _: u64 = it.waiting_bytes; let _: u64 = it.waiting_ms; }
fn traits_15(it: TierStatus) -> impl Debug + Clone + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn TierStatuses_16(it: TierStatuses) -> BTreeMap<TopicPartition, TierStatus> { it }
fn with_bounds_17<'any>(it: AsyncConsumer<'any>, bounds: FetchBounds) -> AsyncConsumer<'any> { <AsyncConsumer<'any>>::with_bounds(it, bounds) }
fn set_bounds_18<'any>(it: &mut AsyncConsumer<'any>, bounds: FetchBounds) { <AsyncConsumer<'any>>::set_bounds(it, bounds) }
fn assign_19<'any>(it: &mut AsyncConsumer<'any>, partition: TopicPartition, start: Start) { <AsyncConsumer<'any>>::assign(it, partition, start) }
fn assign_at_20<'any>(it: &mut AsyncConsumer<'any>, partition: TopicPartition, bookmark: Bookmark) { <AsyncConsumer<'any>>::assign_at(it, partition, bookmark) }
fn unassign_21<'any>(it: &mut AsyncConsumer<'any>, partition: &TopicPartition) { <AsyncConsumer<'any>>::unassign(it, partition) }
fn pause_22<'any>(it: &mut AsyncConsumer<'any>, partition: &TopicPartition) { <AsyncConsumer<'any>>::pause(it, partition) }
fn resume_23<'any>(it: &mut AsyncConsumer<'any>, partition: &TopicPartition) { <AsyncConsumer<'any>>::resume(it, partition) }
fn position_24<'any>(it: &AsyncConsumer<'any>, partition: &TopicPartition) -> Option<Offset> { <AsyncConsumer<'any>>::position(it, partition) }
fn bookmark_25<'any>(it: &AsyncConsumer<'any>, partition: &TopicPartition) -> Option<Bookmark> { <AsyncConsumer<'any>>::bookmark(it, partition) }
fn take_truncations_26<'any>(it: &mut AsyncConsumer<'any>) -> Vec<Truncation> { <AsyncConsumer<'any>>::take_truncations(it) }
fn at_end_27<'any>(it: &AsyncConsumer<'any>) -> bool { <AsyncConsumer<'any>>::at_end(it) }
fn poll_28<'any>(it: &mut AsyncConsumer<'any>, hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>)) -> impl Future<Output = Result<u64, ClientError>> { <AsyncConsumer<'any>>::poll(it, hand_on) }
fn bookmark_29<'c, L: RebalanceListener>(it: &AsyncGroupConsumer<'c, L>, partition: &TopicPartition) -> Option<Bookmark> { <AsyncGroupConsumer<'c, L>>::bookmark(it, partition) }
fn take_truncations_30<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>) -> Vec<Truncation> { <AsyncGroupConsumer<'c, L>>::take_truncations(it) }
fn refusal_31<'a, 'it>(it: &'it AsyncProducer<'a>) -> Option<&'it (TopicPartition, Refusal)> { <AsyncProducer<'a>>::refusal(it) }
fn trouble_32<'a>(it: &AsyncShareConsumer<'a>) -> Option<String> { <AsyncShareConsumer<'a>>::trouble(it) }
fn send_bookmarks_33<'a>(it: &mut AsyncTransactionalProducer<'a>, group: GroupMetadata, bookmarks: BTreeMap<TopicPartition, Bookmark>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncTransactionalProducer<'a>>::send_bookmarks(it, group, bookmarks) }
fn last_offset_34<'a>(it: &AsyncTransactionalProducer<'a>, partition: &TopicPartition) -> Option<Offset> { <AsyncTransactionalProducer<'a>>::last_offset(it, partition) }
fn Socket_35<'s>(field0: BorrowedFd<'s>) -> Readiness<'s> { Readiness::Socket(field0) }
fn matches_36<'s>(it: Readiness<'s>) { match it { Readiness::Wakes | Readiness::Socket { .. } | Readiness::Unknown | _ => {} } }
fn traits_37<'s>(it: Readiness<'s>) -> impl Debug + Clone + Copy + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn implements_38() { struct Own<X>(X); impl<X> Stream for Own<X> where Self: Debug + Send + Sync { fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> { panic!() } fn read<'a>(&'a mut self, space: &'a mut [u8], wait: Duration) -> Pending<'a, Result<usize, TransportError>> { panic!() } fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> { panic!() } fn readiness(&self) -> Readiness<'_> { panic!() } fn set_write_timeout(&mut self, timeout: Duration) { panic!() } } }
fn group_positions_39(it: &mut AsyncClient, group: &str, require_stable: bool) -> impl Future<Output = Result<GroupPositions, ClientError>> + Send { <AsyncClient>::group_positions(it, group, require_stable) }
fn set_group_positions_40(it: &mut AsyncClient, group: &str, positions: &GroupPositions) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::set_group_positions(it, group, positions) }
fn trim_mirror_41(it: &mut AsyncClient, partition: &TopicPartition, before: Offset) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::trim_mirror(it, partition, before) }
fn node_disks_42(it: &mut AsyncClient, broker: BrokerId, with_replicas: bool) -> impl Future<Output = Result<Vec<NodeDisk>, ClientError>> + Send { <AsyncClient>::node_disks(it, broker, with_replicas) }
fn move_to_disk_43(it: &mut AsyncClient, broker: BrokerId, path: &str, partitions: Vec<TopicPartition>) -> impl Future<Output = Result<Vec<Outcome>, ClientError>> + Send { <AsyncClient>::move_to_disk(it, broker, path, partitions) }
fn fit_epochs_44(it: &mut AsyncClient, positions: &mut GroupPositions) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::fit_epochs(it, positions) }
fn seek_group_45(it: &mut AsyncClient, group: &str, offsets: &Offsets) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::seek_group(it, group, offsets) }
fn describe_tiers_46(it: &mut AsyncClient, partitions: &[TopicPartition]) -> impl Future<Output = Gathered<TierStatuses>> + Send { <AsyncClient>::describe_tiers(it, partitions) }
fn abort_in_partition_47(it: &mut AsyncClient, open: &OpenTransaction) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncClient>::abort_in_partition(it, open) }
