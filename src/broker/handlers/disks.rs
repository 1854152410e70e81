//! `DescribeDisks`: the disks of a node, and what its replicas weigh. Plans need more of that than
//! `DescribeLogDirs` has.

use std::collections::BTreeMap;
use std::path::Path;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_metadata::DiskState;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::describe_disks_response::{
    DescribedDisk, ReplicasOfTopic, WeighedReplica,
};
use streambus_proto::messages::{DescribeDisksRequest, DescribeDisksResponse, Message};
use streambus_proto::wire::ArrayBuilder;
use streambus_shards::disk;

use super::log_dirs::{PARTITION_BYTES, signed};
use super::response_room::ResponseRoom;

/// `DescribeDisks`. Any broker of a node answers for the whole node.
pub(crate) async fn describe_disks(
    call: &Call,
    request: &DescribeDisksRequest,
) -> Result<DescribeDisksResponse<'static>, CloseReason> {
    let room = ResponseRoom::new(call);
    let mut steps = Steps::default();
    let mut topics: BTreeMap<TopicId, BTreeMap<i32, WeighedReplica>> = BTreeMap::new();
    let mut disks = disks(call).await;
    for core in call.all_cores() {
        let sizes = call.partition_sizes(core).await;
        room.take(sizes.len() * PARTITION_BYTES)?;
        for size in sizes {
            steps.next().await;
            if !size.is_copy {
                disks[size.directory].live_bytes += signed(size.size_bytes);
                let replica = topics
                    .entry(size.key.topic)
                    .or_default()
                    .entry(size.key.index);
                let replica = replica.or_default();
                replica.bytes = signed(size.size_bytes);
                replica.bytes_per_second = signed(size.bytes_per_second);
            }
        }
    }
    let encoding = (call.version, DescribeDisksResponse::FLEXIBLE_FROM);
    let mut listed = ArrayBuilder::new(encoding.0, encoding.1);
    // The metadata also have the replicas on a failed disk.
    for topic in call.topics().into_iter().filter(|_| request.with_replicas) {
        steps.take(1 + topic.partitions.len()).await;
        let weights = topics.remove(&topic.id).unwrap_or_default();
        let own = (0..topic.partition_count()).filter_map(|partition_index| {
            let (disk, next_disk) = call.cluster(|it| it.own_replica(&topic, partition_index))?;
            let weight = weights.get(&partition_index).cloned().unwrap_or_default();
            Some(WeighedReplica {
                partition_index,
                disk,
                next_disk,
                ..weight
            })
        });
        let own: Vec<WeighedReplica> = own.collect();
        if !own.is_empty() {
            let name = topic.name.to_string().into();
            let partitions = steps.array(encoding, own).await?;
            listed.push_with(partitions.len(), ReplicasOfTopic { name, partitions })?;
        }
    }
    Ok(DescribeDisksResponse {
        disks: disks.into(),
        topics: listed.finish(),
        ..DescribeDisksResponse::default()
    })
}

async fn disks(call: &Call) -> Vec<DescribedDisk<'static>> {
    let rooms = call.disk_rooms().await;
    let min_free_bytes = call.config().storage.min_free_bytes;
    let directories = call.config().data.directories().into_iter().enumerate();
    let described = directories.map(|(nth, path)| {
        let (mut state, is_cordoned) = call.cluster(|cluster| cluster.own_disk(path));
        let space = (state != DiskState::Failed).then(|| disk::space(Path::new(path)).ok());
        let (capacity, free) = space.flatten().unwrap_or_default();
        if capacity > 0 && free < min_free_bytes {
            state = DiskState::Full;
        }
        let lanes = call.cluster(|cluster| cluster.own_lanes(nth));
        let brokers = lanes.iter().map(|(broker, _)| broker.0);
        DescribedDisk {
            path: path.to_owned().into(),
            state: state.as_str().into(),
            is_cordoned,
            brokers: brokers.collect(),
            replicas: signed(lanes.iter().map(|(_, count)| *count as u64).sum()),
            capacity_bytes: signed(capacity),
            free_bytes: signed(free),
            min_free_bytes: signed(
                min_free_bytes + rooms.get(&nth).map_or(0, |it| it.working_bytes),
            ),
            dead_bytes: signed(rooms.get(&nth).map_or(0, |room| room.dead_bytes)),
            live_bytes: 0,
        }
    });
    described.collect()
}
