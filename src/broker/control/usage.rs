//! The disk capacity and the replica sizes that nodes report to the rebalancer.

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_metadata::NodeId;
use streambus_metadata::derived::AsPlain;
use streambus_proto::partition::PartitionKey;

/// The usage of each node in service that has answered.
pub type ClusterUsage = BTreeMap<NodeId, NodeUsage>;

/// The disks and replicas of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NodeUsage {
    /// For each disk, how many bytes of replicas it can hold in all.
    pub rooms: Vec<u64>,
    /// The node's replicas.
    pub replicas: Vec<ReplicaUsage>,
}

/// The size and the write rate of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReplicaUsage {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// The size of the replica's batches.
    pub bytes: u64,
    /// The rate at which producers write. Only the partition's leader knows it.
    pub bytes_per_second: u64,
}

#[cfg(feature = "testing")]
impl streambus_metadata::derived::Golden for NodeUsage {
    const BYTES: &'static [u8] = b"\x05\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\xd4\xff\xff\xff\x01\x00\x00\x00\xd4\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> NodeUsage {
        let topic = streambus_proto::ids::TopicId([1; 16]);
        let index = 2;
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
