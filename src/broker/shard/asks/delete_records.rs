//! Moves the log start of a partition forward, for `DeleteRecords`.

use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::TrimFormerReplicas;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_shards::{Instant, now, sleep, spawn, timeout};
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::error;
use crate::{Messenger, Shard};

/// The offset that means the high watermark.
const HIGH_WATERMARK: i64 = -1;
/// How often a deletion checks whether the records to delete are synced.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A log start to move.
#[derive(Debug, Clone, Copy)]
pub struct DeleteRecords {
    /// The partition.
    pub key: PartitionKey,
    /// The first offset to keep, or -1 for the high watermark.
    pub before: i64,
    /// When to give up waiting for the other replicas.
    pub deadline: Instant,
}

impl AboutPartition for DeleteRecords {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

impl Question for DeleteRecords {
    /// The new log start. It is durable on all replicas in sync before the client is answered, so
    /// it holds after a power failure and under the next leader. For former replicas, it is
    /// durable in the metadata.
    type Answer = Offset;

    fn may_wait_for_tier(&self) -> bool {
        true
    }

    async fn answer(self, shard: &Rc<Shard>) -> Result<Offset, ErrorCode> {
        let start = self.delete_from_leader(shard).await?;
        // `None` keeps waiting.
        let followers_outcome = || match shard.partitions.led_mut(self.key) {
            Some(mut led) => match led.delete_from_replicas(self.key, start) {
                true => Some(Ok(start)),
                false if led.has_enough_replicas() => None,
                false => Some(Err(ErrorCode::NotEnoughReplicas)),
            },
            None => Some(Err(ErrorCode::NotLeaderOrFollower)),
        };
        let delete_elsewhere = async {
            shard.lifecycle.watch_cluster(followers_outcome).await?;
            self.delete_from_former_replicas(&shard.messenger, start)
                .await?;
            Ok(start)
        };
        let deleted = timeout(self.deadline.since(now()), delete_elsewhere).await;
        deleted.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }
}

impl DeleteRecords {
    /// Stores the new log start in the metadata, if the partition has former replicas that need it.
    async fn delete_from_former_replicas(
        self,
        messenger: &Messenger,
        start: Offset,
    ) -> Result<(), ErrorCode> {
        let image = &messenger.image;
        let due = image.with(|image| TrimFormerReplicas::due(image, self.key, start));
        let Some(trim) = due else { return Ok(()) };
        match messenger.submit(trim.into()).await {
            Ok(_) => Ok(()),
            Err(refusal) if refusal.code == ErrorCode::NotLeaderOrFollower => Err(refusal.code),
            Err(_) => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// Moves the log start of the leader, and returns it.
    async fn delete_from_leader(self, shard: &Shard) -> Result<Offset, ErrorCode> {
        let DeleteRecords { key, before, .. } = self;
        let (lane, to, leader_epoch) = {
            let led = shard
                .partitions
                .led(key)
                .filter(|led| shard.lease.knows_the_end(led));
            let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let high_watermark = led.partition.high_watermark();
            let to = if before == HIGH_WATERMARK {
                high_watermark
            } else {
                Offset(before)
            };
            if to.0 < 0 || to > high_watermark {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            let log_start = led.log_start();
            if to <= log_start {
                return Ok(log_start);
            }
            (Rc::clone(led.lane()), to, led.partition.leader_epoch())
        };
        // The log start must not pass the synced records. With `write.caching`, the high watermark
        // may be ahead of them, so wait for the sync.
        while lane.ends(key).is_some_and(|ends| ends.durable_end < to) {
            if now() >= self.deadline {
                return Err(ErrorCode::RequestTimedOut);
            }
            sleep(SYNC_POLL_INTERVAL).await;
            if !shard
                .partitions
                .get(key)
                .is_some_and(|led| led.is_led_since(leader_epoch))
            {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        shard
            .tiers
            .trim(key, leader_epoch, to, self.deadline)
            .await?;
        let partitions = Rc::clone(&shard.partitions);
        // This runs to its end even if the client disconnects, because the lane and the partition
        // must agree on the log start.
        let deletion = spawn(async move {
            let moved = lane.set_log_start(key, to).await;
            moved.map_err(|failed| error::of_storage(&failed))?;
            let led = partitions.get_mut(key);
            let mut led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let advanced = led.partition.advance_log_start(to);
            advanced.map_err(|_| ErrorCode::OffsetOutOfRange)?;
            led.tell_positions(key);
            Ok(led.log_start().max(to))
        });
        deletion.lasting().await
    }
}
