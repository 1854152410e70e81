//! Deltas: the decided changes of the metadata. The metadata log stores them, and every core
//! absorbs them.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_settings::layers::ConfigMap;

use super::image::{ConfigScope, PartitionPlace};
use super::node::{Member, NodeId, Registration};
use super::reassignments::Reassignment;
use super::tables::AnyEdit;

/// The position of a delta in the metadata log. The first is 1, and none is skipped.
#[derive(
    Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize,
)]
pub struct MetadataIndex(pub u64);

impl MetadataIndex {
    /// The next index.
    #[must_use]
    pub fn next(self) -> MetadataIndex {
        MetadataIndex(self.0 + 1)
    }
}

/// All changes of one command. They are absorbed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    /// The index of the image that the delta applies to. Usually this is `index - 1`. The distance
    /// is larger if a node has missed some deltas and catches up by a snapshot.
    pub after: MetadataIndex,
    /// The position in the log.
    pub index: MetadataIndex,
    /// The changes, in order.
    pub changes: Vec<Change>,
}

/// One changed fact. A change holds the result, not the request. So a later release with other
/// rules replays an old log to the same image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A topic was created.
    TopicCreated {
        /// The topic's name.
        name: String,
        /// The topic's id.
        id: TopicId,
        /// Its partitions by index.
        partitions: Vec<PartitionPlace>,
        /// The settings of this topic.
        configs: ConfigMap,
    },
    /// A topic was deleted.
    TopicDeleted {
        /// The topic's id.
        id: TopicId,
    },
    /// Partitions were added to a topic.
    PartitionsAdded {
        /// The topic's id.
        id: TopicId,
        /// The index of the first new partition.
        first: i32,
        /// The new partitions.
        partitions: Vec<PartitionPlace>,
    },
    /// The place of a partition has changed.
    PartitionChanged {
        /// The topic's id.
        id: TopicId,
        /// The partition's index.
        index: i32,
        /// The new place.
        place: PartitionPlace,
    },
    /// The settings of a topic were replaced.
    TopicConfigsSet {
        /// The topic's id.
        id: TopicId,
        /// All settings of the topic.
        configs: ConfigMap,
    },
    /// The broker settings of a scope were replaced.
    BrokerConfigsSet {
        /// The nodes that the settings apply to.
        scope: ConfigScope,
        /// All settings of the scope.
        configs: ConfigMap,
    },
    /// The settings of a consumer group were replaced, in cluster version 1. Later versions put a
    /// [`crate::tables::GroupConfigs`].
    GroupConfigsSet {
        /// The group's id.
        group: String,
        /// All settings of the group.
        configs: ConfigMap,
    },
    /// The set of deleted topics whose data may still be in a lane was replaced.
    DeletedTopicsSet {
        /// The ids of all these topics.
        ids: Vec<TopicId>,
    },
    /// A block of producer ids was allocated.
    ProducerIdsAllocated {
        /// The first id of the block.
        first: i64,
        /// The number of ids.
        count: u32,
    },
    /// A node has started. A node registers before it serves clients.
    NodeRegistered {
        /// The node.
        node: NodeId,
        /// What the node announced.
        registration: Registration,
    },
    /// A node was fenced or unfenced. `NodeRegistered` alone does neither.
    NodeFenced {
        /// The node.
        node: NodeId,
        /// Whether it is out of service.
        is_fenced: bool,
    },
    /// The nodes that vote on changes of the metadata were replaced.
    VotersSet {
        /// All voters.
        voters: Vec<Member>,
    },
    /// The nodes that receive the metadata without a vote were replaced.
    ObserversSet {
        /// All observers.
        observers: Vec<Member>,
    },
    /// The reassignment of a partition has begun, changed or ended.
    ReassignmentSet {
        /// The topic's id.
        id: TopicId,
        /// The partition's index.
        index: i32,
        /// The reassignment from now on. `None` if it has ended.
        reassignment: Option<Reassignment>,
    },
    /// The nodes write the formats of another version from now on.
    VersionFinalized {
        /// The version.
        version: u8,
    },
    /// A node has left the cluster.
    NodeRemoved {
        /// The node.
        node: NodeId,
    },
    /// A record was put into its table, or removed. Every new kind of fact changes this way.
    Record(AnyEdit),
}

impl Change {
    /// Gives the partition `key` a new place.
    pub(crate) fn partition_changed(key: PartitionKey, place: PartitionPlace) -> Change {
        Change::PartitionChanged {
            id: key.topic,
            index: key.index,
            place,
        }
    }
}
