//! Reports how much disk space the partitions of a core use.

use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_storage::PartitionKey;

use super::Ask;
use crate::{LongWork, Shard};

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
    /// The log end offset.
    pub end: Offset,
    /// Whether this log is the copy that a move to another core or disk is filling.
    pub is_copy: bool,
    /// The rate at which producers write to the partition. 0 unless this core leads it.
    pub bytes_per_second: u64,
}

impl Ask for PartitionSizes {
    type Answer = Vec<PartitionSize>;

    async fn run(self, shard: Rc<Shard>) -> Vec<PartitionSize> {
        let mut sizes = Vec::new();
        let mut work = LongWork::default();
        for (all, is_copy) in [(&shard.partitions, false), (&shard.copies.partitions, true)] {
            for key in all.keys() {
                sizes.extend(all.get(key).map(|hosted| PartitionSize {
                    key,
                    size_bytes: hosted.lane().size_bytes(key).unwrap_or(0),
                    directory: shard.space.position_of(hosted.lane()),
                    end: hosted.partition.log_end(),
                    is_copy,
                    bytes_per_second: hosted.bytes_per_second(key),
                }));
                work.yield_if_needed().await;
            }
        }
        sizes
    }
}
