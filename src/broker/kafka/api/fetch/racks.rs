//! Lets a consumer read from a copy in its own rack (KIP-392).

use streambus_metadata::{NodeView, Replica};
use streambus_proto::partition::PartitionKey;

use crate::shard::asks::ReadFrom;

/// The copy that serves a consumer in this rack, which is empty if the consumer names none.
pub(super) fn closest(image: &NodeView, key: PartitionKey, rack: &str) -> ReadFrom {
    if rack.is_empty() {
        return ReadFrom::Leader;
    }
    let topic = image.topic_by_id(key.topic);
    let Some(place) = topic.and_then(|topic| topic.partition(key.index)) else {
        return ReadFrom::Leader;
    };
    let is_close = |copy: &&Replica| {
        image.rack(copy.node) == Some(rack)
            && image.serves(copy.node)
            && place.in_sync.contains(&copy.node)
    };
    let close = place.replicas.iter().filter(is_close);
    match close.min_by_key(|copy| copy.node != image.node()) {
        Some(copy) if copy.node == image.node() => ReadFrom::Here,
        Some(copy) => ReadFrom::Follower(*copy),
        None => ReadFrom::Leader,
    }
}
