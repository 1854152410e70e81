//! Checkpoints of the high watermarks of replicated partitions, one file for each lane.
//!
//! Without a checkpoint, a restarted node shows no records until enough replicas are in sync again.
//! The node would also truncate committed records to match a leader that has lost them. Both cases
//! are rare, so a missing or damaged file is ignored.
//!
//! ```text
//! count u32, each: topic id, index i32, high watermark i64, leader epoch i32; CRC-32 of all this
//! ```

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::codec::{Bytes, put_key, put_many};
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_shards::sync::either;
use streambus_shards::{DiskError, File, OpenOptions, Queue, Task, disk, sleep, spawn_in};
use streambus_storage::{Lane, PartitionKey};

use crate::LongWork;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lifecycle::Lifecycle;
use crate::parts::BaseParts;

/// The default of Kafka's `replica.high.watermark.checkpoint.interval.ms`.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// The high watermark of one partition.
#[derive(Debug, PartialEq, Eq)]
struct Checkpoint {
    key: PartitionKey,
    high_watermark: Offset,
    /// The leader epoch of the last committed record. After an unclean election, another record may
    /// have its offset.
    leader_epoch: LeaderEpoch,
}

impl Checkpoint {
    /// Looks up the leader epoch. `None` if the log has no record before `high_watermark`.
    fn of(lane: &Lane, key: PartitionKey, high_watermark: Offset) -> Option<Checkpoint> {
        let mut epochs = lane.leader_epochs(key).into_iter();
        let (leader_epoch, _) = epochs.rfind(|(_, start)| *start < high_watermark)?;
        Some(Checkpoint {
            key,
            high_watermark,
            leader_epoch,
        })
    }
}

/// Reads and writes the checkpoints of one core.
pub struct Checkpoints {
    /// The tasks that write the files, one for each lane. They end when the node stops.
    tasks: RefCell<Vec<Task<()>>>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lanes: Rc<Lanes>,
    lifecycle: Rc<Lifecycle>,
}

impl Checkpoints {
    pub(crate) fn new(base: &BaseParts) -> Checkpoints {
        Checkpoints {
            tasks: RefCell::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lanes: Rc::clone(&base.lanes),
            lifecycle: Rc::clone(&base.lifecycle),
        }
    }

    /// Reads the checkpoints in the data directory, and writes new ones from then on.
    pub async fn begin(self: &Rc<Self>, directory: &Path) {
        for (lane, _) in self.lanes.working() {
            let path = directory.join(format!("HIGH-WATERMARKS-OF-LANE-{lane}"));
            let bytes = disk::read_file(&path).await.unwrap_or_default();
            for checkpoint in decode(&bytes).unwrap_or_default() {
                self.restore(&checkpoint);
            }
            let writing = spawn_in(
                Queue::Background,
                Rc::clone(self).write_periodically(lane, path),
            );
            self.tasks.borrow_mut().push(writing);
        }
    }

    /// Advances a partition's high watermark to its checkpoint, if the log still has the last
    /// committed record, with the same leader epoch.
    fn restore(&self, checkpoint: &Checkpoint) {
        let key = checkpoint.key;
        let high_watermark = checkpoint.high_watermark;
        if let Some(mut hosted) = self.partitions.get_mut(key)
            && high_watermark <= hosted.partition.durable_end()
            && Checkpoint::of(hosted.lane(), key, high_watermark).as_ref() == Some(checkpoint)
        {
            hosted.advance(key, |partition| {
                partition.advance_high_watermark(high_watermark);
            });
        }
    }

    /// Rewrites a lane's file whenever its high watermarks have changed, and once more at the stop.
    async fn write_periodically(self: Rc<Self>, number: u16, path: PathBuf) {
        let mut written = Vec::new();
        let mut is_last = false;
        // The lane's count of commits and the metadata index, at a time when the file had the log
        // end of each partition. No high watermark can move until one of the two numbers changes.
        let mut complete_at = None;
        while !is_last {
            either(sleep(CHECKPOINT_INTERVAL), self.lifecycle.stop_began()).await;
            is_last = self.lifecycle.is_stopping();
            let Some(lane) = self.lanes.get(number) else {
                return;
            };
            let state = Some((lane.stats().commits, self.image.with(|image| image.index())));
            if state == complete_at && !is_last {
                continue;
            }
            let mut current = Vec::new();
            let mut work = LongWork::default();
            let mut is_complete = true;
            for key in lane.partitions() {
                if let Some(hosted) = self.partitions.get(key).filter(|hosted| {
                    hosted.is_replicated()
                        && !hosted.is_being_cut()
                        && hosted.lane_number() == number
                }) {
                    let log = &hosted.partition;
                    let synced = log.high_watermark().min(log.durable_end());
                    is_complete &= synced == log.log_end();
                    current.extend(Checkpoint::of(lane, key, synced));
                }
                work.yield_if_needed().await;
            }
            complete_at = state.filter(|_| is_complete && current == written);
            if current == written || self.lanes.has_failed(number) {
                continue;
            }
            match overwrite_file(&path, encode(&current)).await {
                Ok(()) => written = current,
                Err(error) => {
                    tracing::warn!(%error, "the high watermarks were not written; trying again");
                }
            }
        }
    }

    /// Waits until the last checkpoints are written. Call it when the node stops.
    pub(crate) async fn finish(&self) {
        for last_checkpoint in self.tasks.take() {
            last_checkpoint.await;
        }
    }
}

/// Overwrites the file in place. Unlike a temporary file, that needs no space on a full disk.
async fn overwrite_file(path: &Path, bytes: Vec<u8>) -> Result<(), DiskError> {
    let is_new = !disk::exists(path);
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    File::open(path, options)
        .await?
        .write_synced(0, &bytes.into())
        .await?;
    match path.parent().filter(|_| is_new) {
        Some(directory) => disk::sync_dir(directory).await,
        None => Ok(()),
    }
}

fn encode(checkpoints: &[Checkpoint]) -> Vec<u8> {
    let mut out = Vec::new();
    put_many(&mut out, checkpoints.iter(), |out, one| {
        put_key(out, one.key);
        out.extend_from_slice(&one.high_watermark.0.to_le_bytes());
        out.extend_from_slice(&one.leader_epoch.0.to_le_bytes());
    });
    out.extend(crc32fast::hash(&out).to_le_bytes());
    out
}

/// `None` if the file is damaged. Ignores bytes after the checksum, which remain if a longer file
/// was overwritten.
fn decode(file: &[u8]) -> Option<Vec<Checkpoint>> {
    let mut bytes = Bytes(file);
    let checkpoints = bytes.many(|bytes| {
        Some(Checkpoint {
            key: bytes.key()?,
            high_watermark: Offset(bytes.i64()?),
            leader_epoch: LeaderEpoch(bytes.i32()?),
        })
    })?;
    let checksum = crc32fast::hash(&file[..file.len() - bytes.0.len()]);
    (bytes.u32()? == checksum).then_some(checkpoints)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Shard;
    use crate::tests::{on_a_core, uncommitted};

    async fn restarts(shard: Rc<Shard>) {
        let key = uncommitted(&shard).await;
        let directory = Path::new("/data");
        let path = Path::new("/data/HIGH-WATERMARKS-OF-LANE-0");
        let checkpoint = |offset, epoch| {
            [Checkpoint {
                key,
                high_watermark: Offset(offset),
                leader_epoch: LeaderEpoch(epoch),
            }]
        };
        let mut damaged = encode(&checkpoint(1, 3));
        *damaged.last_mut().unwrap() ^= 1;
        for (bytes, expected) in [
            (damaged, 0),
            (encode(&checkpoint(2, 3)), 0),
            (encode(&checkpoint(1, 2)), 0),
            (encode(&checkpoint(1, 3)), 1),
        ] {
            overwrite_file(path, bytes).await.unwrap();
            shard.upkeep.checkpoints.begin(directory).await;
            let hosted = shard.partitions.get(key).unwrap();
            assert_eq!(hosted.partition.high_watermark(), Offset(expected));
        }
        disk::remove_file(path).await.unwrap();
        sleep(2 * CHECKPOINT_INTERVAL).await;
        assert_eq!(
            decode(&disk::read_file(path).await.unwrap()).unwrap(),
            checkpoint(1, 3)
        );
    }

    #[test]
    fn a_checkpoint_counts_if_it_is_whole_and_lies_on_the_log() {
        on_a_core(restarts);
    }
}
