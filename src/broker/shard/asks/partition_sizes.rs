//! Reports how much disk space the partitions of a core use.

use std::rc::Rc;

use streambus_storage::PartitionKey;

use super::Ask;
use crate::shard::{LongWork, Shard};

/// Asks for the sizes of all partitions.
#[derive(Debug, Clone, Copy)]
pub struct PartitionSizes;

/// The disk space of one partition.
#[derive(Debug, Clone, Copy)]
pub struct PartitionSize {
    /// The partition.
    pub key: PartitionKey,
    /// Bytes of its batches.
    pub size_bytes: u64,
}

impl Ask for PartitionSizes {
    type Answer = Vec<PartitionSize>;

    async fn run(self, shard: Rc<Shard>) -> Vec<PartitionSize> {
        let keys = shard.partitions.keys();
        let mut sizes = Vec::with_capacity(keys.len());
        let mut work = LongWork::default();
        for key in keys {
            let size_bytes = shard
                .partitions
                .get(key)
                .filter(|_| !shard.is_incoming(key))
                .map(|hosted| hosted.lane.size_bytes(key));
            sizes.extend(size_bytes.map(|bytes| PartitionSize {
                key,
                size_bytes: bytes.unwrap_or(0),
            }));
            work.yield_if_needed().await;
        }
        sizes
    }
}
