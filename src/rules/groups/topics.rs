//! The topics of the cluster, as far as groups need them.

use streambus_proto::ids::{LeaderEpoch, TopicId};

/// The topics of the cluster. The driver reads them from its metadata image.
pub trait Topics {
    /// Increases with each change of any topic.
    fn version(&self) -> u64;

    /// The topic that currently has this name.
    fn by_name(&self, name: &str) -> Option<Topic<'_>>;

    /// As [`Topics::by_name`], unless that is a view. Share groups cannot read views.
    fn shareable(&self, name: &str) -> Option<Topic<'_>> {
        self.by_name(name)
    }

    /// The topic with this id, unless it was deleted.
    fn by_id(&self, id: TopicId) -> Option<Topic<'_>>;

    /// The names after this one, sorted.
    fn names_after<'a>(&'a self, name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a>;

    /// The topics that a group sees instead of these, if it belongs to a tenant.
    fn of_group<'a>(&'a self, _group: &'a str) -> Option<Box<dyn Topics + 'a>> {
        None
    }

    /// Whether a group belongs to a tenant that was deleted.
    fn is_abandoned(&self, _group: &str) -> bool {
        false
    }

    /// The current leader epoch of a partition.
    fn leader_epoch(&self, _topic: TopicId, _partition: i32) -> Option<LeaderEpoch> {
        None
    }

    /// Calls `each` with the known racks of a partition's replicas.
    fn racks(&self, _topic: TopicId, _partition: u32, _each: &mut dyn FnMut(&str)) {}
}

/// A topic that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Topic<'a> {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: &'a str,
    /// How many partitions it has.
    pub partitions: u32,
    /// Changes with the racks of its partitions' replicas. 0 if none has a rack.
    pub racks_hash: u64,
}

impl Topic<'_> {
    /// Whether the topic has a partition with this index.
    pub fn has(&self, partition: i32) -> bool {
        u32::try_from(partition).is_ok_and(|partition| partition < self.partitions)
    }
}
