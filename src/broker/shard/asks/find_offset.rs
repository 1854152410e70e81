//! Finds an offset by time, or one end of a log, for `ListOffsets`.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::tables::TierHead;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_rules::partition::Isolation;
use streambus_shards::{Instant, now};
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::Shard;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::lease::NodeLease;
use crate::reader::PartitionReader;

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
    /// timestamp, -4 earliest local, -5 latest tiered, -6 earliest pending upload).
    pub timestamp: i64,
    /// Whether uncommitted transactions are visible to the client.
    pub isolation: Isolation,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
    /// How long a search may wait for tiered storage. `None` for the node's setting.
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

/// The offsets of a partition at the moment of a question.
struct LogBounds {
    reader: PartitionReader,
    log_start: Offset,
    /// The first offset on the local disk.
    local_start: Offset,
    /// The high watermark, or the last stable offset for `read_committed`.
    until: Offset,
    leader_epoch: LeaderEpoch,
    /// Which records are in tiered storage, if the topic is tiered.
    head: Option<TierHead>,
}

impl FindOffset {
    /// Reads the partition's offsets. Fails if another leader may have moved the one that is asked
    /// for.
    fn bounds(&self, partitions: &Partitions, lease: &NodeLease) -> Result<LogBounds, ErrorCode> {
        let led = partitions.led_in_epoch(self.key, self.current_leader_epoch)?;
        // The log start does not depend on what is committed, but another leader may move it.
        let is_known = match self.timestamp {
            EARLIEST | EARLIEST_LOCAL => lease.knows_the_start(&led),
            _ => lease.knows_the_end(&led),
        };
        let log_start = led.log_start();
        let local_start = led.partition.log_start();
        // The disk may still have records that tiered storage has deleted. A search by time must
        // not find those.
        if !is_known || (local_start < log_start && self.may_wait_for_tier()) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let until = led
            .partition
            .readable_until(local_start, self.isolation)
            .map_err(|_| ErrorCode::OffsetNotAvailable)?;
        Ok(LogBounds {
            reader: led.reader(self.key),
            log_start,
            local_start: local_start.max(log_start),
            until: until.max(log_start),
            leader_epoch: led.partition.leader_epoch(),
            head: led.tier.as_ref().map(|tier| tier.head()),
        })
    }

    /// When a search that begins now stops waiting for tiered storage.
    fn search_deadline(&self, image: &CoreImage) -> Instant {
        self.wait
            .map_or_else(|| tier_deadline(image), |wait| now() + wait)
    }
}

/// When a search that begins now stops waiting for tiered storage, by the node's setting.
pub(super) fn tier_deadline(image: &CoreImage) -> Instant {
    let wait_ms = image.with(|image| image.settings().tiering.search_timeout_ms);
    now() + Duration::from_millis(wait_ms.unsigned_abs().min(u32::MAX.into()))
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
        let LogBounds {
            reader,
            log_start,
            local_start,
            until,
            leader_epoch,
            head,
        } = self.bounds(&shard.partitions, &shard.lease)?;
        let at = |offset: Offset| FoundOffset {
            offset: offset.0,
            timestamp: -1,
            leader_epoch: leader_epoch.0,
        };
        let none = FoundOffset {
            offset: -1,
            timestamp: -1,
            leader_epoch: -1,
        };
        let deadline = || self.search_deadline(&shard.image);
        let hit = match self.timestamp {
            LATEST => return Ok(at(until)),
            EARLIEST => return Ok(at(log_start)),
            EARLIEST_LOCAL => return Ok(at(local_start)),
            EARLIEST_PENDING_UPLOAD => return Ok(head.map_or(none, |it| at(it.end.max(log_start)))),
            LATEST_TIERED => {
                let Some(head) = head.filter(|head| !head.is_empty()) else {
                    return Ok(none);
                };
                return Ok(FoundOffset {
                    leader_epoch: head.last_epoch.unwrap_or(leader_epoch).0,
                    ..at(Offset(head.end.0 - 1))
                });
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
