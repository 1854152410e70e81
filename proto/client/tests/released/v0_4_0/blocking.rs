// Generated for a release. Never edit it: see ../main.rs.

use std::collections::BTreeMap;
use streambus_client::blocking::BlockingConsumer;
use streambus_client::blocking::BlockingProducer;
use streambus_client::blocking::Client;
use streambus_client::blocking::GroupConsumer;
use streambus_client::blocking::ShareConsumer;
use streambus_client::blocking::TransactionalProducer;
use streambus_client::consumer::Bookmark;
use streambus_client::consumer::Truncation;
use streambus_client::driver::GroupPositions;
use streambus_client::driver::NodeDisk;
use streambus_client::driver::Offsets;
use streambus_client::driver::OpenTransaction;
use streambus_client::driver::Outcome;
use streambus_client::driver::TierStatuses;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::gathered::Gathered;
use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::Offset;

fn assign_at_0<'a>(it: &mut BlockingConsumer<'a>, partition: TopicPartition, bookmark: Bookmark) { <BlockingConsumer<'a>>::assign_at(it, partition, bookmark) }
fn bookmark_1<'a>(it: &BlockingConsumer<'a>, partition: &TopicPartition) -> Option<Bookmark> { <BlockingConsumer<'a>>::bookmark(it, partition) }
fn take_truncations_2<'a>(it: &mut BlockingConsumer<'a>) -> Vec<Truncation> { <BlockingConsumer<'a>>::take_truncations(it) }
fn bookmark_3<'c>(it: &GroupConsumer<'c>, partition: &TopicPartition) -> Option<Bookmark> { <GroupConsumer<'c>>::bookmark(it, partition) }
fn take_truncations_4<'c>(it: &mut GroupConsumer<'c>) -> Vec<Truncation> { <GroupConsumer<'c>>::take_truncations(it) }
fn refusal_5<'a, 'it>(it: &'it BlockingProducer<'a>) -> Option<&'it (TopicPartition, Refusal)> { <BlockingProducer<'a>>::refusal(it) }
fn send_bookmarks_6<'a>(it: &mut TransactionalProducer<'a>, group: GroupMetadata, bookmarks: BTreeMap<TopicPartition, Bookmark>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::send_bookmarks(it, group, bookmarks) }
fn trouble_7<'a>(it: &ShareConsumer<'a>) -> Option<String> { <ShareConsumer<'a>>::trouble(it) }
fn trim_mirror_8(it: &mut Client, partition: &TopicPartition, before: Offset) -> Result<(), ClientError> { <Client>::trim_mirror(it, partition, before) }
fn abort_in_partition_9(it: &mut Client, open: &OpenTransaction) -> Result<(), ClientError> { <Client>::abort_in_partition(it, open) }
fn group_positions_10(it: &mut Client, group: &str, require_stable: bool) -> Result<GroupPositions, ClientError> { <Client>::group_positions(it, group, require_stable) }
fn fit_epochs_11(it: &mut Client, positions: &mut GroupPositions) -> Result<(), ClientError> { <Client>::fit_epochs(it, positions) }
fn set_group_positions_12(it: &mut Client, group: &str, positions: &GroupPositions) -> Result<(), ClientError> { <Client>::set_group_positions(it, group, positions) }
fn seek_group_13(it: &mut Client, group: &str, offsets: &Offsets) -> Result<(), ClientError> { <Client>::seek_group(it, group, offsets) }
fn describe_tiers_14(it: &mut Client, partitions: &[TopicPartition]) -> Gathered<TierStatuses> { <Client>::describe_tiers(it, partitions) }
fn node_disks_15(it: &mut Client, broker: BrokerId, with_replicas: bool) -> Result<Vec<NodeDisk>, ClientError> { <Client>::node_disks(it, broker, with_replicas) }
fn move_to_disk_16(it: &mut Client, broker: BrokerId, path: &str, partitions: Vec<TopicPartition>) -> Result<Vec<Outcome>, ClientError> { <Client>::move_to_disk(it, broker, path, partitions) }
