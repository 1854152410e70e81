//! Finds the former replicas that an unclean election could use before the sixth version.

use std::rc::Rc;

use streambus_metadata::tables::LogPoll;
use streambus_proto::partition::PartitionKey;

use super::Ask;
use crate::Shard;

/// Asks for the former replicas of all partitions whose logs the controller is polling.
#[derive(Debug, Clone, Copy)]
pub struct FindFormerReplicas;

/// A former replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FoundReplica {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch of its last intact record, and the offset after it.
    pub reach: (Option<i32>, i64),
    /// Its lane.
    pub lane: u16,
}

impl Ask for FindFormerReplicas {
    type Answer = Vec<FoundReplica>;

    async fn run(self, shard: Rc<Shard>) -> Vec<FoundReplica> {
        let polled: Vec<PartitionKey> = shard.image(|image| LogPoll::open(image).collect());
        let former = shard.hosting.former();
        let found = polled.into_iter().flat_map(|key| former.electable(key));
        found.collect()
    }
}
