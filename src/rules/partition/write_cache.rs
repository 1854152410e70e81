//! Decides which batches of a replica count before they are synced (`write.caching`).
//!
//! Only batches that the cache took count early. Any other one, such as a marker, leaves a gap that
//! only its sync closes. So a replica never reports an end past a batch that must be synced.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use streambus_proto::ids::Offset;

/// The most unsynced bytes of a partition that count: one commit of the default size.
const BYTES_MAX: usize = 4 << 20;
/// The most such batches. Their list takes 40 KiB.
const BATCHES_MAX: usize = 1_024;
/// Once a batch has waited this long for its sync, later ones wait for theirs.
const AGE_MAX: Duration = Duration::from_millis(100);

/// The unsynced batches that may count, in the order of their offsets.
#[derive(Debug, Default)]
pub(super) struct WriteCache {
    batches: VecDeque<CachedBatch>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedBatch {
    offsets: Range<Offset>,
    bytes: usize,
    appended: Duration,
}

impl WriteCache {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Adds the newest batch, unless the disk is too far behind or `secure` fails.
    pub(super) fn offer(
        &mut self,
        offsets: Range<Offset>,
        bytes: usize,
        now: Duration,
        secure: impl FnOnce() -> bool,
    ) {
        let oldest = self.batches.front().map_or(now, |batch| batch.appended);
        if self.bytes + bytes <= BYTES_MAX
            && self.batches.len() < BATCHES_MAX
            && now.saturating_sub(oldest) <= AGE_MAX
            && secure()
        {
            self.bytes += bytes;
            self.batches.push_back(CachedBatch {
                offsets,
                bytes,
                appended: now,
            });
        }
    }

    /// Forgets the batches before `end`.
    pub(super) fn synced(&mut self, end: Offset) {
        while let Some(first) = self
            .batches
            .front()
            .filter(|first| first.offsets.end <= end)
        {
            self.bytes -= first.bytes;
            self.batches.pop_front();
        }
    }

    /// The end of the batches that follow `end` without a gap.
    pub(super) fn reach(&self, mut end: Offset) -> Offset {
        let counted = self
            .batches
            .partition_point(|batch| batch.offsets.end <= end);
        for batch in self.batches.range(counted..) {
            if batch.offsets.start > end {
                break;
            }
            end = batch.offsets.end;
        }
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_was_not_taken_holds_back_later_ones_until_its_sync() {
        let mut cache = WriteCache::default();
        for base in 0..5 {
            let secure = || base != 2;
            cache.offer(Offset(base)..Offset(base + 1), 1, Duration::ZERO, secure);
        }
        for (durable, accepted) in [(0, 2), (2, 2), (3, 5), (6, 6)] {
            cache.synced(Offset(durable));
            assert_eq!(cache.reach(Offset(durable)), Offset(accepted));
        }
        assert!(cache.is_empty() && cache.bytes == 0);
    }

    #[test]
    fn bytes_batches_and_age_are_bounded() {
        for (bytes, pause_ms, accepted) in [(1 << 20, 0, 4), (1, 0, 1_024), (1, 10, 11)] {
            let mut cache = WriteCache::default();
            for base in 0..2_000_i64 {
                let now = Duration::from_millis(base.unsigned_abs() * pause_ms);
                cache.offer(Offset(base)..Offset(base + 1), bytes, now, || true);
            }
            assert_eq!(cache.reach(Offset(0)), Offset(accepted));
        }
    }
}
