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
    /// The position of its data directory among the node's.
    pub directory: usize,
}

impl Ask for PartitionSizes {
    type Answer = Vec<PartitionSize>;

    async fn run(self, shard: Rc<Shard>) -> Vec<PartitionSize> {
        let keys = shard.partitions.keys();
        let mut sizes = Vec::with_capacity(keys.len());
        let mut work = LongWork::default();
        for key in keys {
            sizes.extend(
                shard
                    .partitions
                    .get(key)
                    .filter(|_| !shard.moves.is_incoming(key))
                    .map(|hosted| PartitionSize {
                        key,
                        size_bytes: hosted.lane().size_bytes(key).unwrap_or(0),
                        directory: shard.space.position_of(hosted.lane()),
                    }),
            );
            work.yield_if_needed().await;
        }
        sizes
    }
}
