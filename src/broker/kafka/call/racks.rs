//! Lets a consumer read from a replica in its own rack (KIP-392).

use streambus_metadata::{NodeView, Replica};
use streambus_proto::partition::PartitionKey;

use streambus_broker_shard::asks::ReadFrom;

/// The replica that serves a consumer in this rack, which is empty if the consumer names none.
pub(super) fn closest(image: &NodeView, key: PartitionKey, rack: &str) -> ReadFrom {
    if rack.is_empty() {
        return ReadFrom::Leader;
    }
    let topic = image.topic_by_id(key.topic);
    let Some(place) = topic.and_then(|topic| topic.partition(key.index)) else {
        return ReadFrom::Leader;
    };
    let is_close = |replica: &&Replica| {
        image.rack(replica.node) == Some(rack)
            && image.replica_serves(place, replica.node)
            && place.in_sync.contains(&replica.node)
    };
    let close = place.replicas.iter().filter(is_close);
    match close.min_by_key(|replica| replica.node != image.node()) {
        Some(replica) if replica.node == image.node() => ReadFrom::Here,
        Some(replica) => ReadFrom::Follower(*replica),
        None => ReadFrom::Leader,
    }
}
