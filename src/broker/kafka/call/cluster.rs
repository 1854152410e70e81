//! The part of the metadata that names no topic and no group.

use std::rc::Rc;

use streambus_metadata::tables::{LogPoll, MetricSubscription, SafeDefaults};
use streambus_metadata::{
    Delta, DiskState, Member, MetadataIndex, NodeFile, NodeId, NodeView, PartitionPlace,
    Registration, Replica, ShownSettings, Topic,
};
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_settings::NodeSettings;
use streambus_settings::layers::ConfigMap;

use super::Call;
use crate::host::Host;
use crate::listener::{ClusterView, View};

/// The image without its look-ups by name or id. The methods are those of [`NodeView`]. Add one
/// when a handler needs it, unless it takes or returns the name or the id of a resource.
#[derive(Clone, Copy)]
pub struct ClusterFacts<'a> {
    image: &'a NodeView,
    view: &'a View,
}

impl<H: Host> Call<H> {
    /// Reads facts about the cluster and its nodes.
    pub fn cluster<T>(&self, look: impl FnOnce(ClusterFacts<'_>) -> T) -> T {
        let view = &self.conn.view;
        self.broker
            .image(|image| look(ClusterFacts::new(image, view)))
    }

    /// The settings in which this node lacks a protection that another node has.
    pub fn own_weakness(&self) -> Option<&'static str> {
        self.broker.image(|image| image.weakness_of(image.node()))
    }

    /// Reads the brokers as the client's listener advertises them.
    pub fn routing<T>(&self, look: impl FnOnce(&ClusterView<'_>) -> T) -> T {
        self.cluster(|cluster| look(&cluster.routing()))
    }
}

impl<'a> ClusterFacts<'a> {
    /// The facts as a connection with this view sees them.
    pub fn new(image: &'a NodeView, view: &'a View) -> ClusterFacts<'a> {
        ClusterFacts { image, view }
    }

    /// The brokers as the client's listener advertises them.
    pub fn routing(self) -> ClusterView<'a> {
        self.view.of(self.image)
    }

    /// The number of replicas of a partition, without those that a reassignment adds.
    pub fn settled_replicas(self, topic: &Topic, index: i32) -> usize {
        self.image.settled_replicas(topic.id, index)
    }

    /// The lanes that replicas of a partition move to on their nodes.
    pub fn core_moves(self, topic: &Topic, index: i32) -> Vec<Replica> {
        let topic = topic.id;
        let moves = self.image.core_moves(PartitionKey { topic, index });
        moves.map(|(to, _)| to).collect()
    }

    /// What the last unclean election of a partition has given up, or nothing if it asked no
    /// replica. `None` while it waits for their answers.
    pub fn election_account(self, topic: &Topic, index: i32) -> Option<String> {
        let topic = topic.id;
        let image = self.image;
        let key = PartitionKey { topic, index };
        let account = LogPoll::describe_outcome(image, key);
        LogPoll::of(image, key)
            .is_none()
            .then(|| account.unwrap_or_default())
    }

    /// The number of partitions of which a node keeps a former replica that may be a last copy.
    pub fn last_copies_on(self, node: NodeId) -> usize {
        let settings = |topic: &Topic| self.image.topic_settings(topic);
        self.image.last_copies_on(node, settings).len()
    }

    /// Whether a partition has a leader now.
    pub fn has_leader(self, topic: &Topic, index: i32) -> bool {
        let place = self.image.place(PartitionKey {
            topic: topic.id,
            index,
        });
        place.is_some_and(|place| self.image.is_led(place))
    }

    /// The broker and the number of replicas of each lane on the disk at this position.
    pub fn own_lanes(self, disk: usize) -> Vec<(BrokerId, usize)> {
        let node = self.image.node();
        let routing = self.routing();
        let lanes = (0_u16..).zip(self.image.lane_partitions(node));
        let own = lanes.filter(|(lane, _)| usize::from(self.disk_of(*lane)) == disk);
        own.map(|(lane, count)| (routing.broker_of(node, lane), *count))
            .collect()
    }

    /// The position of the disk with this node's replica, and of the one that it moves to, or -1.
    pub fn own_replica(self, topic: &Topic, index: i32) -> Option<(i16, i16)> {
        let node = self.image.node();
        let key = PartitionKey {
            topic: topic.id,
            index,
        };
        let lane = self.image.place(key)?.lane_on(node)?;
        let next = self.image.core_move(key, node);
        Some((
            self.disk_of(lane).into(),
            next.map_or(-1, |(to, _)| self.disk_of(to).into()),
        ))
    }

    fn disk_of(self, lane: u16) -> u8 {
        let disks = self.image.disks(self.image.node());
        disks
            .and_then(|it| it.lanes.get(usize::from(lane)).copied())
            .unwrap_or(0)
    }

    /// The state of a directory of this node, and whether it is cordoned.
    pub fn own_disk(self, path: &str) -> (DiskState, bool) {
        let image = self.image;
        let node = self.image.node();
        let state = image
            .disks(node)
            .and_then(|it| Some(it.disks[it.position(path)?].state));
        (
            state.unwrap_or(DiskState::Sound),
            image.is_cordoned(node, path),
        )
    }

    /// The replication factor of a topic that waits for more nodes.
    pub fn wanted_replicas(self, topic: &Topic) -> Option<usize> {
        self.image.wanted_replicas(topic.id)
    }

    /// How many replicas of a topic sync for lack of a crash buffer, and why the first one does.
    pub fn unbuffered_replicas(self, topic: &Topic) -> Option<(usize, String)> {
        let (count, node, missing) = self.image.unbuffered_replicas(topic)?;
        let reason = format!("node {} has no crash buffer: {}", node.0, missing.reason);
        Some((count, reason))
    }

    /// The safe defaults of a topic that replace inherited values, or would without its own.
    pub fn safe_defaults(self, topic: &Topic) -> ConfigMap {
        let defaults = SafeDefaults::fallback(self.image, self.image.file(), topic);
        defaults.overrides(&self.image.layers(), &topic.configs)
    }

    /// The same for the topic that a delta creates with these settings of its own.
    pub fn new_safe_defaults(self, delta: &Delta, id: TopicId, own: &ConfigMap) -> ConfigMap {
        let defaults = self.image.safe_defaults_after(id, &delta.changes);
        defaults.overrides(&self.image.layers(), own)
    }

    /// The subscriptions to the metrics of clients, with their settings.
    pub fn subscriptions(self) -> impl Iterator<Item = (&'a String, &'a ConfigMap)> {
        let records = self.image.table::<MetricSubscription>().iter();
        records.map(|(name, it)| (name, &it.configs))
    }

    /// The cluster's id.
    pub fn cluster_id(self) -> &'a str {
        self.image.cluster_id()
    }

    /// This node.
    pub fn node(self) -> NodeId {
        self.image.node()
    }

    /// The index of the last change of the metadata.
    pub fn index(self) -> MetadataIndex {
        self.image.index()
    }

    /// The cluster version.
    pub fn version(self) -> u8 {
        self.image.version()
    }

    /// The nodes that vote.
    pub fn voters(self) -> &'a [Member] {
        self.image.voters()
    }

    /// The nodes that do not vote.
    pub fn observers(self) -> &'a [Member] {
        self.image.observers()
    }

    /// The voters and the observers.
    pub fn members(self) -> impl Iterator<Item = &'a Member> {
        self.image.members()
    }

    /// What a node has said about itself at its latest start.
    pub fn registration(self, node: NodeId) -> Option<&'a Registration> {
        self.image.registration(node)
    }

    /// Whether a node is in service.
    pub fn serves(self, node: NodeId) -> bool {
        self.image.serves(node)
    }

    /// Whether a partition has a leader.
    pub fn is_led(self, place: &PartitionPlace) -> bool {
        self.image.is_led(place)
    }

    /// The number of partitions in each lane of a node.
    pub fn lane_partitions(self, node: NodeId) -> &'a [usize] {
        self.image.lane_partitions(node)
    }

    /// This node's settings, with the changes that the metadata have.
    pub fn settings(self) -> &'a Rc<NodeSettings> {
        self.image.settings()
    }

    /// The settings with which this node has started.
    pub fn file(self) -> &'a NodeFile {
        self.image.file()
    }

    /// A node's settings, as `DescribeConfigs` shows them.
    pub fn shown_settings(self, node: NodeId) -> ShownSettings {
        self.image.shown_settings(node)
    }

    /// The number of replicas for a new topic that names none.
    pub fn usual_replication_factor(self) -> usize {
        self.image.usual_replication_factor()
    }
}
