//! The part of the metadata that names no topic and no group.

use std::rc::Rc;

use streambus_metadata::{
    Member, MetadataIndex, NodeFile, NodeId, NodeView, PartitionPlace, Registration, Replica,
    ShownSettings, Topic,
};
use streambus_proto::partition::PartitionKey;
use streambus_settings::NodeSettings;

use super::Call;
use crate::kafka::host::Host;
use crate::kafka::listener::{ClusterView, View};

/// The image without its look-ups by name or id. The methods are those of [`NodeView`]. Add one
/// when a handler needs it, unless it takes or returns the name or the id of a resource.
#[derive(Clone, Copy)]
pub(crate) struct ClusterFacts<'a> {
    image: &'a NodeView,
    view: &'a View,
}

impl<H: Host> Call<H> {
    /// Reads facts about the cluster and its nodes.
    pub(crate) fn cluster<T>(&self, look: impl FnOnce(ClusterFacts<'_>) -> T) -> T {
        let view = &self.conn.view;
        self.broker
            .image(|image| look(ClusterFacts::new(image, view)))
    }

    /// Reads the brokers as the client's listener advertises them.
    pub(crate) fn routing<T>(&self, look: impl FnOnce(&ClusterView<'_>) -> T) -> T {
        self.cluster(|cluster| look(&cluster.routing()))
    }
}

impl<'a> ClusterFacts<'a> {
    pub(crate) fn new(image: &'a NodeView, view: &'a View) -> ClusterFacts<'a> {
        ClusterFacts { image, view }
    }

    /// The brokers as the client's listener advertises them.
    pub(crate) fn routing(self) -> ClusterView<'a> {
        self.view.of(self.image)
    }

    /// The number of replicas of a partition, without those that a reassignment adds.
    pub(crate) fn settled_replicas(self, topic: &Topic, index: i32) -> usize {
        self.image.settled_replicas(topic.id, index)
    }

    /// The lanes that replicas of a partition move to on their nodes.
    pub(crate) fn core_moves(self, topic: &Topic, index: i32) -> Vec<Replica> {
        let topic = topic.id;
        let moves = self.image.core_moves(PartitionKey { topic, index });
        moves.map(|(to, _)| to).collect()
    }

    /// The replication factor of a topic that waits for more nodes.
    pub(crate) fn wanted_replicas(self, topic: &Topic) -> Option<usize> {
        self.image.wanted_replicas(topic.id)
    }

    pub(crate) fn cluster_id(self) -> &'a str {
        self.image.cluster_id()
    }

    pub(crate) fn node(self) -> NodeId {
        self.image.node()
    }

    pub(crate) fn index(self) -> MetadataIndex {
        self.image.index()
    }

    pub(crate) fn version(self) -> u8 {
        self.image.version()
    }

    pub(crate) fn voters(self) -> &'a [Member] {
        self.image.voters()
    }

    pub(crate) fn observers(self) -> &'a [Member] {
        self.image.observers()
    }

    pub(crate) fn members(self) -> impl Iterator<Item = &'a Member> {
        self.image.members()
    }

    pub(crate) fn registration(self, node: NodeId) -> Option<&'a Registration> {
        self.image.registration(node)
    }

    pub(crate) fn serves(self, node: NodeId) -> bool {
        self.image.serves(node)
    }

    pub(crate) fn is_led(self, place: &PartitionPlace) -> bool {
        self.image.is_led(place)
    }

    pub(crate) fn lane_partitions(self, node: NodeId) -> &'a [usize] {
        self.image.lane_partitions(node)
    }

    pub(crate) fn settings(self) -> &'a Rc<NodeSettings> {
        self.image.settings()
    }

    pub(crate) fn file(self) -> &'a NodeFile {
        self.image.file()
    }

    pub(crate) fn shown_settings(self, node: NodeId) -> ShownSettings {
        self.image.shown_settings(node)
    }

    pub(crate) fn usual_replication_factor(self) -> usize {
        self.image.usual_replication_factor()
    }
}
