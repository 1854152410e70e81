//! Reads a replica for the core that it moves to. See [`crate::core_moves`].

use std::rc::Rc;

use streambus_metadata::{MetadataIndex, MoveStage};
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::{LogTail, Overlap, compare};
use streambus_shards::Buf;

use super::Ask;
use crate::Shard;
use crate::reader::BatchRead;
use crate::replicas::Positions;

/// The most bytes of batches in one answer. Both cores serve their clients between two answers.
const BYTES_MAX: usize = 1 << 20;

/// Asks for the batches that follow the end of a copy.
#[derive(Debug)]
pub struct ReadForMove {
    /// The partition.
    pub key: PartitionKey,
    /// The end of the copy.
    pub tail: LogTail,
}

/// The next part of a replica.
#[derive(Debug)]
pub struct MovedBatches {
    /// Where the batches were read.
    pub from: Offset,
    /// Whole batches, in order.
    pub batches: Vec<Buf>,
    /// The replica's log start and high watermark.
    pub positions: Positions,
    /// The encoded producer state at the local log start. Set if the copy must begin there, and the
    /// earlier records are only in tiered storage.
    pub producers: Option<Vec<u8>>,
    /// The replica's durable end.
    pub end: Offset,
    /// Set if `end` is final, because the replica is being handed over and takes no more records.
    /// It is the metadata index at which that handover began.
    pub is_final_in: Option<MetadataIndex>,
}

/// Why a copy gets no batches.
#[derive(Debug)]
pub enum MoveObstacle {
    /// The copy has records that the replica no longer has.
    Differs,
    /// The replica is being truncated, repaired or checked, or its core has not begun to serve.
    NotReady,
    /// The reason why the replica can't be read, or the copy can't be written.
    Failed(String),
}

impl Ask for Box<ReadForMove> {
    type Answer = Result<Box<MovedBatches>, MoveObstacle>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        let (mut moved, read) = plan_move(&shard, &self)?;
        let Some(read) = read else {
            return Ok(moved);
        };
        moved.batches = read.finish().await.map_err(failed)?.bufs;
        if moved.batches.is_empty() {
            return Err(failed("the last batches of the replica are missing"));
        }
        Ok(moved)
    }
}

fn failed(reason: impl std::fmt::Display) -> MoveObstacle {
    MoveObstacle::Failed(reason.to_string())
}

/// Checks that the copy continues the replica's log. Returns the answer without its batches, and
/// the read that brings them, if there are any.
fn plan_move(
    shard: &Shard,
    ask: &ReadForMove,
) -> Result<(Box<MovedBatches>, Option<BatchRead>), MoveObstacle> {
    let ReadForMove { key, tail } = *ask;
    let moving = shard.image(|image| image.core_move(key, image.node()));
    let hosted = shard.partitions.get_mut(key);
    let hosted = hosted.filter(|hosted| !hosted.is_being_cut() && shard.moves.has_begun());
    let (Some((_, record)), Some(mut hosted)) = (moving, hosted) else {
        return Err(MoveObstacle::NotReady);
    };
    // The copy would inherit the replica's holes, and no comparison of logs would show them.
    let facts = hosted.log(&shard.image, key);
    if hosted.life.has_defect(&facts) {
        return Err(MoveObstacle::NotReady);
    }
    // The disk may have been restored from a backup. The new core would lead without checking that.
    if !hosted.is_proven() && shard.image.settled_replicas(key) > 1 {
        return Err(MoveObstacle::NotReady);
    }
    let log = &hosted.partition;
    let log_start = log.log_start();
    let log_end = log.log_end();
    let end = log.durable_end();
    let continues = || compare(tail, &hosted.epochs(key), (log_start, log_end)) == Overlap::All;
    if tail.end > log_end || (tail.epoch.is_some() && !continues()) {
        return Err(MoveObstacle::Differs);
    }
    let from = tail.end.max(log_start);
    let read = (from < end).then(|| hosted.reader(key).batches(from, BYTES_MAX, end));
    let is_final = record.stage == MoveStage::HandingOver && end == log_end;
    let moved = MovedBatches {
        from,
        batches: Vec::new(),
        positions: Positions {
            log_start,
            high_watermark: log.high_watermark(),
            // The copy then removes no tombstones.
            all_are_in_sync: false,
            held_by_all: None,
        },
        producers: (hosted.has_freed() && tail.end < log_start)
            .then(|| log.producers().encode_before(log_start)),
        end,
        is_final_in: is_final.then_some(record.since),
    };
    Ok((Box::new(moved), read))
}
