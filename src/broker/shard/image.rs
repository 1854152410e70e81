//! A core's copy of the metadata, and what its parts ask of it.

use std::cell::RefCell;
use std::time::Duration;

use streambus_metadata::tables::UncleanElection;
use streambus_metadata::{Delta, NodeView, Replica};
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
    pub fn with<T>(&self, look: impl FnOnce(&NodeView) -> T) -> T {
        look(&self.0.borrow())
    }

    /// Only for `Shard::absorb`, which makes the other parts follow.
    pub(super) fn absorb(&self, delta: &Delta) {
        self.0.borrow_mut().absorb(delta);
    }

    /// Whether the replica of a partition on this node moves.
    pub(super) fn is_moving(&self, key: PartitionKey) -> bool {
        self.with(|image| image.core_move(key, image.node()).is_some())
    }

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

    /// The core that leads a partition on any node, if one does.
    pub fn leader(&self, key: PartitionKey) -> Option<RemoteCore> {
        self.with(|image| {
            let place = image.place(key).filter(|place| image.is_led(place))?;
            let cores = image.registration(place.leader)?.cores.max(1);
            Some((place.leader, place.leader_lane() % cores))
        })
    }

    /// The cores of other nodes in service that have a replica of a partition.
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

    pub(super) fn keys_of(&self, topic: TopicId) -> impl Iterator<Item = PartitionKey> {
        let count = self.with(|image| Some(image.topic_by_id(topic)?.partition_count()));
        (0..count.unwrap_or(0)).map(move |index| PartitionKey { topic, index })
    }

    /// Whether an unclean election may have dropped committed records up to one of this epoch.
    pub(super) fn may_be_dropped(&self, key: PartitionKey, epoch: Option<LeaderEpoch>) -> bool {
        let unclean = self.with(|image| UncleanElection::of(image, key));
        unclean.is_some_and(|unclean| epoch < Some(unclean))
    }

    /// A partition as its users know it.
    pub(super) fn name_of(&self, key: PartitionKey) -> String {
        self.with(|image| match image.topic_by_id(key.topic) {
            Some(topic) => format!("{}-{}", topic.name, key.index),
            None => key.to_string(),
        })
    }

    pub(super) fn is_in_sync(&self, key: PartitionKey) -> bool {
        self.with(|image| {
            let place = image
                .topic_by_id(key.topic)
                .and_then(|topic| topic.partition(key.index));
            place.is_some_and(|place| place.in_sync.contains(&image.node()))
        })
    }

    /// Whether the replica on this node is in the ISR or eligible.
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
