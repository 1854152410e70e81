//! Finds an offset by time, or one end of a log, for `ListOffsets`.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_shards::now;
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::Shard;

/// `ListOffsets`: the high watermark, or the last stable offset for `read_committed`.
pub const LATEST: i64 = -1;
/// `ListOffsets`: the log start.
pub const EARLIEST: i64 = -2;
/// `ListOffsets`: the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// `ListOffsets`: the first offset on local disk (KIP-405).
const EARLIEST_LOCAL: i64 = -4;
/// `ListOffsets`: the last offset in tiered storage (KIP-1005).
const LATEST_TIERED: i64 = -5;
/// `ListOffsets`: the first offset that is not in tiered storage yet (KIP-1023).
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A partition and what to find in it.
#[derive(Debug, Clone, Copy)]
pub struct FindOffset {
    /// The partition.
    pub key: PartitionKey,
    /// A time in milliseconds, or one of the special values (-1 latest, -2 earliest, -3 largest
    /// timestamp, -4 earliest local, -5 latest tiered).
    pub timestamp: i64,
    /// Whether uncommitted transactions are visible to the client.
    pub isolation: Isolation,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
    /// How long a search may wait for the store. `None` for the setting.
    pub wait: Option<Duration>,
}

/// An offset with its record's timestamp, or -1 if there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset.
    pub offset: i64,
    /// The timestamp in milliseconds.
    pub timestamp: i64,
    /// The leader epoch of the record.
    pub leader_epoch: i32,
}

impl AboutPartition for FindOffset {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

impl Question for FindOffset {
    type Answer = FoundOffset;

    fn may_wait_for_tier(&self) -> bool {
        self.timestamp >= 0 || self.timestamp == MAX_TIMESTAMP
    }

    async fn answer(self, shard: &Rc<Shard>) -> Result<FoundOffset, ErrorCode> {
        let (reader, (log_start, local_start), until, epoch, head) = {
            let led = shard
                .partitions
                .led_in_epoch(self.key, self.current_leader_epoch)?;
            // The log start does not depend on what is committed, but another leader may move it.
            let is_known = match self.timestamp {
                EARLIEST | EARLIEST_LOCAL => shard.lease.knows_the_start(&led),
                _ => shard.lease.knows_the_end(&led),
            };
            let log_start = led.log_start();
            let local_start = led.partition.log_start();
            // The disk may still have records that the head has deleted.
            if !is_known || (local_start < log_start && self.may_wait_for_tier()) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let until = led
                .partition
                .readable_until(local_start, self.isolation)
                .map_err(|_| ErrorCode::OffsetNotAvailable)?;
            (
                led.reader(self.key),
                (log_start, local_start.max(log_start)),
                until.max(log_start),
                led.partition.leader_epoch(),
                led.tier.as_ref().map(|tier| tier.head()),
            )
        };
        let at = |offset: Offset| FoundOffset {
            offset: offset.0,
            timestamp: -1,
            leader_epoch: epoch.0,
        };
        let none = FoundOffset {
            offset: -1,
            timestamp: -1,
            leader_epoch: -1,
        };
        let setting =
            || shard.image(|image| image.settings().tiering.search_timeout_ms.unsigned_abs());
        let deadline = || {
            now()
                + self
                    .wait
                    .unwrap_or_else(|| Duration::from_millis(setting().min(u32::MAX.into())))
        };
        let hit = match self.timestamp {
            LATEST => return Ok(at(until)),
            EARLIEST => return Ok(at(log_start)),
            EARLIEST_LOCAL => return Ok(at(local_start)),
            EARLIEST_PENDING_UPLOAD => return Ok(head.map_or(none, |it| at(it.end.max(log_start)))),
            LATEST_TIERED => {
                return Ok(head
                    .filter(|it| !it.is_empty())
                    .map_or(none, |it| FoundOffset {
                        leader_epoch: it.last_epoch.unwrap_or(epoch).0,
                        ..at(Offset(it.end.0 - 1))
                    }));
            }
            // Records that are not committed yet do not count.
            MAX_TIMESTAMP => reader.find_latest_time(until, deadline()).await?,
            time if time >= 0 => reader.find_time(time, until, deadline()).await?,
            // A later version of the protocol may define this value.
            _ => return Err(ErrorCode::UnsupportedVersion),
        };
        Ok(hit.map_or(none, |found| FoundOffset {
            offset: found.offset.0,
            timestamp: found.timestamp,
            leader_epoch: found.leader_epoch.0,
        }))
    }
}
