//! Gathers the capacity of disks and the size and load of replicas, for the controller's plans.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_broker_control::usage::{ClusterUsage, NodeUsage, ReplicaUsage};
use streambus_metadata::NodeView;

use super::RemoteAsk;
use crate::Messenger;
use crate::Shard;
use crate::asks::{PartitionSizes, disk_rooms};

/// Asks a node for the capacity of its disks, and optionally for the size and load of its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct WeighNode {
    /// Whether the answer lists the replicas.
    pub with_replicas: bool,
}

impl RemoteAsk for WeighNode {
    type Answer = NodeUsage;

    async fn answer(self, shard: Rc<Shard>) -> NodeUsage {
        let disks = disk_rooms(&shard.messenger).await;
        let disk_count = disks.last_key_value().map_or(0, |(last, _)| last + 1);
        // First the bytes of the replicas on each disk, and in the end the disk's capacity.
        let mut rooms = vec![0_u64; disk_count];
        let mut replicas = Vec::new();
        for core in shard.messenger.all_cores() {
            let sizes = shard
                .messenger
                .ask(core, PartitionSizes)
                .await
                .unwrap_or_default();
            for size in sizes.into_iter().filter(|size| !size.is_copy) {
                if let Some(room) = rooms.get_mut(size.directory) {
                    *room += size.size_bytes;
                }
                if self.with_replicas {
                    replicas.push(ReplicaUsage {
                        key: size.key,
                        bytes: size.size_bytes,
                        bytes_per_second: size.bytes_per_second,
                    });
                }
            }
        }
        for (disk, space) in disks {
            let usable = (rooms[disk] + space.dead_bytes).saturating_add(space.free_bytes);
            let reserved = space.min_free_bytes + space.working_bytes;
            rooms[disk] = usable.saturating_sub(reserved);
        }
        NodeUsage { rooms, replicas }
    }
}

/// The usage of the nodes in service that answer.
pub async fn cluster_usage(messenger: &Messenger) -> ClusterUsage {
    let ask = WeighNode {
        with_replicas: true,
    };
    let own = messenger.image.with(NodeView::node);
    let others = messenger.image.other_serving_nodes();
    let mut usage = ClusterUsage::new();
    if let Some(answer) = messenger.ask_at(None, ask.clone()).await {
        usage.insert(own, answer);
    }
    for node in others {
        if let Some(answer) = messenger.ask_core((node, 0), ask.clone()).await {
            usage.insert(node, answer);
        }
    }
    usage
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for WeighNode {
        const BYTES: &'static [u8] = b"\xdc\x00\x01\x00\x00\x00\x01";

        fn sample() -> WeighNode {
            WeighNode {
                with_replicas: true,
            }
        }
    }
}
