//! Gathers what the controller's plans need to know of disks and replicas.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_broker_control::usage::{ClusterUsage, NodeUsage, ReplicaUsage};

use super::RemoteAsk;
use crate::Messenger;
use crate::Shard;
use crate::asks::{PartitionSizes, disk_rooms};

/// Asks a node for its usage.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct WeighNode {
    /// Whether the answer lists the replicas.
    pub with_replicas: bool,
}

impl RemoteAsk for WeighNode {
    type Answer = NodeUsage;

    async fn answer(self, shard: Rc<Shard>) -> NodeUsage {
        let disks = disk_rooms(&shard.messenger).await;
        let count = disks.last_key_value().map_or(0, |(last, _)| last + 1);
        let mut rooms = vec![0_u64; count];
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
pub async fn cluster_usage(messenger: &Messenger) -> ClusterUsage {
    let ask = WeighNode {
        with_replicas: true,
    };
    let (own, others): (_, Vec<_>) = messenger.image.with(|image| {
        let nodes = image.nodes().map(|(node, _)| node);
        let others = nodes.filter(|node| *node != image.node() && image.serves(*node));
        (image.node(), others.collect())
    });
    let mut usage = ClusterUsage::new();
    usage.extend(
        messenger
            .ask_at(None, ask.clone())
            .await
            .map(|answer| (own, answer)),
    );
    for node in others {
        usage.extend(
            messenger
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
