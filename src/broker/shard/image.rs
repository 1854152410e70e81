//! A core's copy of the metadata, and the look-ups that several parts share.

use std::cell::RefCell;
use std::time::Duration;

use streambus_metadata::tables::UncleanElection;
use streambus_metadata::{Delta, NodeId, NodeView, Replica};
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use super::remote::RemoteCore;

/// The metadata as one core has absorbed them. A borrow lasts for one call, so none spans an
/// `.await`.
pub struct CoreImage(RefCell<NodeView>);

impl CoreImage {
    pub(super) fn new(view: NodeView) -> CoreImage {
        CoreImage(RefCell::new(view))
    }

    /// Reads the metadata.
    pub fn with<T>(&self, read: impl FnOnce(&NodeView) -> T) -> T {
        read(&self.0.borrow())
    }

    /// Applies a delta. Only `Shard::absorb` may call this, because it updates the other parts too.
    pub(super) fn absorb(&self, delta: &Delta) {
        self.0.borrow_mut().absorb(delta);
    }

    /// Whether this node's replica of a partition is moving to another lane.
    pub(super) fn is_moving(&self, key: PartitionKey) -> bool {
        self.with(|image| image.core_move(key, image.node()).is_some())
    }

    /// The lane to which this node's replica of a partition is assigned.
    pub(super) fn replica_lane(&self, key: PartitionKey) -> Option<u16> {
        self.with(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            place.lane_on(image.node())
        })
    }

    /// How long another node may take to answer a request.
    pub(super) fn request_timeout(&self) -> Duration {
        let ms = self.with(|image| image.settings().cluster.request_timeout_ms);
        Duration::from_millis(ms.unsigned_abs().into())
    }

    /// The core that leads a partition, if it is on another node.
    pub(super) fn remote_leader(&self, key: PartitionKey) -> Option<RemoteCore> {
        self.with(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            let cores = image.registration(place.leader)?.cores.max(1);
            let is_remote = place.leader != image.node();
            is_remote.then(|| (place.leader, place.leader_lane() % cores))
        })
    }

    /// The core that leads a partition, on this node or another. `None` if there is no leader.
    pub fn leader(&self, key: PartitionKey) -> Option<RemoteCore> {
        self.with(|image| {
            let place = image.place(key).filter(|place| image.is_led(place))?;
            let cores = image.registration(place.leader)?.cores.max(1);
            Some((place.leader, place.leader_lane() % cores))
        })
    }

    /// The cores that host a partition's replicas on other nodes, if those replicas are in service.
    pub fn other_replicas(&self, key: PartitionKey) -> Vec<RemoteCore> {
        self.with(|image| {
            let Some(place) = image.place(key) else {
                return Vec::new();
            };
            let others = place.replicas.iter().filter(|replica| {
                replica.node != image.node() && image.replica_serves(place, replica.node)
            });
            let core = |replica: &Replica| {
                Some((
                    replica.node,
                    replica.lane % image.registration(replica.node)?.cores.max(1),
                ))
            };
            others.filter_map(core).collect()
        })
    }

    /// The nodes in service, except this one.
    pub(super) fn other_serving_nodes(&self) -> Vec<NodeId> {
        self.with(|image| {
            let nodes = image.nodes().map(|(node, _)| node);
            let others = nodes.filter(|node| *node != image.node() && image.serves(*node));
            others.collect()
        })
    }

    /// The keys of all partitions of a topic.
    pub(super) fn keys_of(&self, topic: TopicId) -> impl Iterator<Item = PartitionKey> {
        let count = self.with(|image| Some(image.topic_by_id(topic)?.partition_count()));
        (0..count.unwrap_or(0)).map(move |index| PartitionKey { topic, index })
    }

    /// Whether an unclean election may have dropped committed records of a log whose last record
    /// has the leader epoch `last_epoch`. That is so if the election came in a later epoch.
    pub(super) fn may_be_dropped(
        &self,
        key: PartitionKey,
        last_epoch: Option<LeaderEpoch>,
    ) -> bool {
        let unclean_epoch = self.with(|image| UncleanElection::of(image, key));
        unclean_epoch.is_some_and(|unclean_epoch| last_epoch < Some(unclean_epoch))
    }

    /// The name of a partition for messages, such as `orders-3`.
    pub(super) fn name_of(&self, key: PartitionKey) -> String {
        self.with(|image| match image.topic_by_id(key.topic) {
            Some(topic) => format!("{}-{}", topic.name, key.index),
            None => key.to_string(),
        })
    }

    /// Whether the replica on this node is in the ISR.
    pub(super) fn is_in_sync(&self, key: PartitionKey) -> bool {
        self.with(|image| {
            let place = image
                .topic_by_id(key.topic)
                .and_then(|topic| topic.partition(key.index));
            place.is_some_and(|place| place.in_sync.contains(&image.node()))
        })
    }

    /// Whether the replica on this node is in the ISR, or is an eligible leader replica (KIP-966).
    pub(super) fn is_complete(&self, key: PartitionKey) -> bool {
        self.with(|image| {
            let place = image.place(key);
            place.is_some_and(|place| place.is_complete_on(image.node()))
        })
    }

    /// The number of replicas of a partition, without those that a reassignment adds.
    pub(super) fn settled_replicas(&self, key: PartitionKey) -> usize {
        self.with(|image| image.settled_replicas(key.topic, key.index))
    }
}
