//! Gathers what the controller's plans need to know of disks and replicas.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};

use super::RemoteAsk;
use crate::control::usage::{ClusterUsage, NodeUsage, ReplicaUsage};
use crate::shard::Shard;
use crate::shard::asks::{PartitionSizes, disk_rooms};

/// Asks a node for its usage.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct WeighNode {
    /// Whether the answer lists the replicas.
    pub with_replicas: bool,
}

impl RemoteAsk for WeighNode {
    type Answer = NodeUsage;

    async fn answer(self, shard: Rc<Shard>) -> NodeUsage {
        let disks = disk_rooms(&shard).await;
        let count = disks.last_key_value().map_or(0, |(last, _)| last + 1);
        let (mut rooms, mut replicas) = (vec![0_u64; count], Vec::new());
        for core in shard.all_cores() {
            let sizes = shard.ask(core, PartitionSizes).await.unwrap_or_default();
            for size in sizes.into_iter().filter(|size| !size.is_copy) {
                if let Some(room) = rooms.get_mut(size.directory) {
                    *room += size.size_bytes;
                }
                replicas.extend(self.with_replicas.then_some(ReplicaUsage {
                    key: size.key,
                    bytes: size.size_bytes,
                    bytes_per_second: size.bytes_per_second,
                }));
            }
        }
        for (disk, it) in disks {
            let all = (rooms[disk] + it.dead_bytes).saturating_add(it.free_bytes);
            rooms[disk] = all.saturating_sub(it.min_free_bytes + it.working_bytes);
        }
        NodeUsage { rooms, replicas }
    }
}

/// The usage of the nodes in service that answer.
pub(crate) async fn cluster_usage(shard: &Rc<Shard>) -> ClusterUsage {
    let ask = WeighNode {
        with_replicas: true,
    };
    let (own, others): (_, Vec<_>) = shard.image(|image| {
        let nodes = image.nodes().map(|(node, _)| node);
        let others = nodes.filter(|node| *node != image.node() && image.serves(*node));
        (image.node(), others.collect())
    });
    let mut usage = ClusterUsage::from([(own, ask.clone().answer(Rc::clone(shard)).await)]);
    for node in others {
        usage.extend(
            shard
                .ask_core((node, 0), ask.clone())
                .await
                .map(|it| (node, it)),
        );
    }
    usage
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;
    use streambus_proto::ids::TopicId;
    use streambus_proto::partition::PartitionKey;

    use super::*;

    impl Golden for WeighNode {
        const BYTES: &'static [u8] = b"\xdc\x00\x01\x00\x00\x00\x01";

        fn sample() -> WeighNode {
            WeighNode {
                with_replicas: true,
            }
        }
    }

    impl Golden for NodeUsage {
        const BYTES: &'static [u8] = b"\x05\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\xd4\xff\xff\xff\x01\x00\x00\x00\xd4\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> NodeUsage {
            let (topic, index) = (TopicId([1; 16]), 2);
            let replica = ReplicaUsage {
                key: PartitionKey { topic, index },
                bytes: 3,
                bytes_per_second: 4,
            };
            NodeUsage {
                rooms: vec![5],
                replicas: vec![replica],
            }
        }
    }
}
