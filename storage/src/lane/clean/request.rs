//! Decides whether a partition is due for cleaning, from what its indexes show.

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::{Instant, now};

use crate::clean::{CleanPolicy, Dirt};
use crate::partition::{Partition, TableRange};

/// A request to clean a partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CleanRequest {
    pub(super) key: PartitionKey,
    pub(super) policy: CleanPolicy,
    pub(super) upto: Offset,
    /// The time of the request, by the owner's clock and by the core's clock.
    pub(super) now_ms: i64,
    pub(super) asked: Instant,
}

impl CleanRequest {
    /// Updates the time, because the request may have waited for hours.
    pub(super) fn as_of_now(self) -> CleanRequest {
        let asked = now();
        let waited_ms = i64::try_from(asked.since(self.asked).as_millis()).unwrap_or(i64::MAX);
        CleanRequest {
            now_ms: self.now_ms.saturating_add(waited_ms),
            asked,
            ..self
        }
    }

    /// The ranges, oldest first, whose records are all decided.
    pub(super) fn cleanable<'a>(&self, partition: &'a Partition) -> &'a [TableRange] {
        let count = partition
            .ranges
            .partition_point(|range| range.end <= self.upto);
        partition.ranges.get(..count).unwrap_or_default()
    }

    pub(super) fn is_too_young(&self, timestamp: i64) -> bool {
        timestamp > self.policy.youngest(self.now_ms)
    }

    /// Whether the first new batch must be read, to learn when it passes the maximum lag.
    pub(super) fn lacks_age(&self, partition: &Partition) -> bool {
        let last = self.cleanable(partition).last();
        self.policy.max_compaction_lag_ms < i64::MAX
            && last.is_some_and(|last| last.end > partition.dirty_start())
            && first_dirty_timestamp(partition).is_none()
    }

    /// Whether batches that are only in memory are past the maximum lag.
    pub(super) fn is_overdue_in_memory(&self, partition: &Partition) -> bool {
        let mut memory = partition.mem.iter();
        memory.next().is_some_and(|oldest| {
            oldest.last_offset < self.upto
                && self.policy.is_overdue(oldest.max_timestamp, self.now_ms)
        })
    }

    pub(super) fn is_due(&self, partition: &Partition) -> bool {
        let dirt = self.dirt(partition);
        let start = partition.dirty_start();
        let bytes = self.unsettled_bytes(partition, dirt);
        let undecided = partition.undecided;
        let in_vain = undecided.is_some_and(|known| known.bars(start, bytes, now()));
        !in_vain && self.policy.is_due(dirt, self.now_ms)
    }

    /// Estimates the bytes after the last cleaning. Without a minimum lag, `dirt` also counts the
    /// clean front of the range in which that cleaning has ended.
    pub(super) fn unsettled_bytes(&self, partition: &Partition, dirt: Dirt) -> u64 {
        let start = partition.dirty_start();
        let mut ranges = self.cleanable(partition).iter();
        let split = ranges.find(|range| range.start < start && start < range.end);
        let Some(range) = split.filter(|_| self.policy.min_compaction_lag_ms <= 0) else {
            return dirt.dirty_bytes;
        };
        // The index in memory is too coarse for this.
        let offset_bytes = range.batch_bytes() / range.end.0.abs_diff(range.start.0);
        let front_bytes = offset_bytes * start.0.abs_diff(range.start.0);
        dirt.dirty_bytes.saturating_sub(front_bytes)
    }

    pub(super) fn dirt(&self, partition: &Partition) -> Dirt {
        let mut dirt = Dirt::default();
        let first = first_dirty_timestamp(partition);
        if first.is_some_and(|timestamp| self.is_too_young(timestamp)) {
            return dirt;
        }
        for range in self.cleanable(partition) {
            let part = range.part();
            let bytes = range.batch_bytes();
            if range.end <= partition.cleaned_end || part.index.is_empty() {
                dirt.clean_bytes += bytes;
                continue;
            }
            // With a minimum lag, most cleanings end within a range. Without one, only a full
            // survey does. The whole range then counts as new, so that the cleaning goes on.
            let has_lag = self.policy.min_compaction_lag_ms > 0;
            let start = if has_lag {
                partition.dirty_start()
            } else {
                part.start
            };
            let (at, from) = part.index_before(start);
            let young = self.is_too_young(part.max_timestamp).then(|| {
                let mut entries = part.index.iter().skip(at);
                entries.find(|entry| self.is_too_young(entry.max_timestamp))
            });
            let young = young.flatten().filter(|entry| entry.offset < range.end);
            let end = young.map_or(part.position + bytes, |entry| entry.position);
            dirt.clean_bytes += from.position - part.position;
            dirt.dirty_bytes += end.saturating_sub(from.position);
            dirt.see_timestamp(from.max_timestamp);
            if let Some(timestamp) = first {
                // That batch is old enough, also if others of its index entry are not.
                dirt.dirty_bytes = dirt.dirty_bytes.max(1);
                dirt.see_timestamp(timestamp);
            }
            if young.is_some() {
                break;
            }
        }
        dirt
    }
}

/// The timestamp of the first batch that was not cleaned yet, if a survey has read it.
fn first_dirty_timestamp(partition: &Partition) -> Option<i64> {
    let (start, timestamp) = partition.first_surveyed?;
    (start == partition.dirty_start()).then_some(timestamp)
}
