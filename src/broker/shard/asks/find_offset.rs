//! Finds an offset by time, or one end of a log, for `ListOffsets`.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::shard::Shard;

/// `ListOffsets`: the high watermark, or the last stable offset for `read_committed`.
pub const LATEST: i64 = -1;
/// `ListOffsets`: the log start.
pub const EARLIEST: i64 = -2;
/// `ListOffsets`: the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// `ListOffsets`: the first offset on local disk (KIP-405).
const EARLIEST_LOCAL: i64 = -4;
/// `ListOffsets`: the last offset in tiered storage (KIP-1005). There is no tiered storage.
const LATEST_TIERED: i64 = -5;
/// `ListOffsets`: the first offset that is not in tiered storage yet (KIP-1023). There is no tiered
/// storage.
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

    async fn answer(self, shard: &Rc<Shard>) -> Result<FoundOffset, ErrorCode> {
        let (reader, log_start, until, epoch) = {
            let led = shard
                .partitions
                .led_in_epoch(self.key, self.current_leader_epoch)?;
            // The log start does not depend on what is committed, but another leader may move it.
            let is_known = match self.timestamp {
                EARLIEST | EARLIEST_LOCAL => shard.lease.knows_the_start(&led),
                _ => shard.lease.knows_the_end(&led),
            };
            if !is_known {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let log_start = led.partition.log_start();
            let until = led
                .partition
                .readable_until(log_start, self.isolation)
                .map_err(|_| ErrorCode::OffsetNotAvailable)?;
            (
                led.reader(self.key),
                log_start,
                until,
                led.partition.leader_epoch(),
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
        let hit = match self.timestamp {
            LATEST => return Ok(at(until)),
            EARLIEST | EARLIEST_LOCAL => return Ok(at(log_start)),
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(none),
            // Records that are not committed yet do not count.
            MAX_TIMESTAMP => reader.find_latest_time(until).await?,
            time if time >= 0 => reader.find_time(time, until).await?,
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
