//! The two retentions of a tiered partition. The leader applies the total one through the head.
//! Each replica applies the local one by itself.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::Proof;
use streambus_storage::RetentionUnit;

use super::log::TieredLog;
use crate::shard::Shard;
use crate::shard::hosted::HostedPartition;

/// The pause after a manifest could not be read, if only local retention needs it.
const VERIFY_AGAIN_AFTER: Duration = Duration::from_secs(5);

impl TieredLog {
    /// Has the records deleted that exceed these limits. Without the store, the uploaded ones go
    /// once all of them have expired.
    pub(in crate::shard) fn expire(
        &self,
        led: &HostedPartition,
        limits: (Option<u64>, Option<u64>),
        now_ms: i64,
    ) {
        let head = self.head();
        let unit = |end, bytes, max_timestamp| RetentionUnit {
            end,
            bytes,
            max_timestamp,
        };
        let mut uploaded = match self.current() {
            Some(known) => known
                .entries
                .iter()
                .map(|it| unit(it.end, it.bytes, it.newest_ms))
                .collect(),
            None => vec![unit(head.end, head.bytes, head.newest_ms)],
        };
        uploaded.retain(|part| part.end > head.start);
        // Between the two is what only a later head knows.
        if !head.is_empty() && head.end < led.partition.log_start() {
            return;
        }
        let committed = led.partition.high_watermark();
        if let Some(end) = led
            .lane()
            .expired_end(self.key(), &uploaded, limits, committed, now_ms)
        {
            self.delete_before(led, end);
        }
    }

    /// Has the keeper move the log start.
    pub(in crate::shard) fn delete_before(&self, led: &HostedPartition, start: Offset) {
        if start > led.log_start() {
            let expired = &mut self.schedule.borrow_mut().expired;
            *expired = Some((led.role().epoch(), start)).max(*expired);
        }
    }

    /// Frees uploaded records beyond the local retention. A disk that fills frees half of the rest
    /// at each look.
    pub(super) fn free(self: &Rc<Self>, shard: &Shard, hosted: &mut HostedPartition) {
        let (key, lane) = (self.key(), Rc::clone(hosted.lane()));
        let (mut uploaded, mut verified) = (self.head().end, self.verified_end());
        if planted::on("tier-frees-unverified") {
            verified = uploaded;
        }
        if planted::on("tier-drops-what-waits") && shard.space.is_tight(&lane) {
            (uploaded, verified) = (hosted.partition.log_end(), hosted.partition.log_end());
        }
        let (local_start, mut upto) = (
            hosted.partition.log_start(),
            uploaded.min(hosted.synced_end()),
        );
        if upto <= local_start || self.head().is_empty() || hosted.mirror.state.is_unsettled() {
            return;
        }
        let mut limits = hosted.settings().local_retention();
        if self.schedule.borrow().is_leaving {
            limits = (None, None);
        } else if shard.space.is_tight(&lane) {
            let half = lane.size_bytes(key).unwrap_or(0) / 2;
            // The first range may be more than half.
            let frees = lane.surplus_end(key, (None, Some(half)), upto, 0).is_some();
            limits.1 = Some(limits.1.unwrap_or(half).min(if frees { half } else { 0 }));
        } else if shard.image.is_moving(key) {
            // The copy would begin again and again.
            return;
        } else if hosted.is_led() {
            upto = upto.min(hosted.held_by_all().unwrap_or(upto));
        }
        let surplus = |upto: Offset| {
            let end = lane.surplus_end(key, limits, upto, shard.clock.early_ms());
            end.unwrap_or_default().max(self.distrusted_end().min(upto))
        };
        let mut end = surplus(upto);
        if !Proof::Store(verified).lets_go(local_start..end) {
            // Its failure is logged, and the next look tries again.
            let _ = self.load(VERIFY_AGAIN_AFTER);
            end = surplus(verified.min(upto));
        }
        hosted.free_before(key, end);
    }
}

impl HostedPartition {
    /// The end of the committed records that are durable here.
    fn synced_end(&self) -> Offset {
        self.partition
            .high_watermark()
            .min(self.partition.durable_end())
    }

    /// Lets a leader delete what the head has deleted. Its followers follow it.
    pub(in crate::shard) fn follow_trim(&mut self, key: PartitionKey) {
        if self.is_led() {
            // Only committed records are deleted. After a start, a short ISR would not show that,
            // and no follower could join it, because it has those records.
            let committed = self.tier_head().start.min(self.partition.durable_end());
            if committed > self.partition.high_watermark() {
                self.advance(key, |partition| {
                    partition.advance_high_watermark(committed);
                });
            }
            self.free_before(key, self.log_start().min(self.synced_end()));
        }
    }

    fn free_before(&mut self, key: PartitionKey, end: Offset) {
        if end > self.partition.log_start() && self.lane().retain_from(key, end).is_some() {
            let moved = self.partition.advance_log_start(end);
            assert!(
                moved.is_ok(),
                "{key} frees uncommitted records before {end}"
            );
            self.tell_positions(key);
            self.tell_replicas(key);
        }
    }
}
