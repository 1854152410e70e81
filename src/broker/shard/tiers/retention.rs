//! Retention of a tiered partition.
//!
//! The leader applies `retention.ms` and `retention.bytes` to both tiers, by advancing the log
//! start in the head. Each replica applies `local.retention.*` to its own disk.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BATCH_BYTES_MIN, BatchHeader, BatchView, Batches};
use streambus_rules::partition::custody::Proof;
use streambus_rules::tiers::LocalRetention;
use streambus_storage::{Expiry, RetentionUnit};
use streambus_tiers::Block;

use super::cache::Requester;
use super::draft::TierLeader;
use super::failure::TierFailure;
use super::keeper::TierKeeper;
use super::log::{PendingTrim, TieredLog, UploadMode};
use super::reading::{ANY_TIME, UPKEEP};
use crate::hosted::HostedPartition;

/// The most partitions of a core that search for overdue records at a time.
const SEARCHES_MAX: usize = 8;
/// The pause after a manifest could not be read, if only local retention needs it.
const VERIFY_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// The first batch that retention by age keeps.
struct FirstKeptBatch {
    /// Where the log should start.
    start: Offset,
    /// The timestamp of the batch. `None` if the whole first object has expired.
    timestamp_ms: Option<i64>,
}

impl TieredLog {
    /// Schedules the deletion of the records beyond the limits on age and size. Without the
    /// manifest in memory, all uploaded records count as one unit, which expires as a whole.
    pub(crate) fn expire(
        &self,
        led: &HostedPartition,
        limit_ms: Option<u64>,
        limit_bytes: Option<u64>,
        now_ms: i64,
    ) {
        let head = self.head();
        let unit = |end, bytes, max_timestamp| RetentionUnit {
            end,
            bytes,
            max_timestamp,
        };
        let mut uploaded = match self.current_manifest() {
            Some(known) => known
                .entries
                .iter()
                .map(|it| unit(it.end, it.bytes, it.newest_ms))
                .collect(),
            None => vec![unit(head.end, head.bytes, head.newest_ms)],
        };
        uploaded.retain(|part| part.end > head.start);
        // The local log begins after the head's end. Only a later head knows the records between.
        if !head.is_empty() && head.end < led.partition.log_start() {
            return;
        }
        let expired_end = |limits, upto| {
            led.lane()
                .expired_end(self.key(), &uploaded, limits, upto, now_ms)
        };
        // Only the limit on the size deletes records of an open transaction.
        let end_by_size = expired_end((None, limit_bytes), led.partition.high_watermark());
        let end_by_age = expired_end((limit_ms, None), led.partition.expirable_end());
        if let Some(end) = end_by_size.max(end_by_age) {
            self.delete_before(led, end);
        }
        // The store is searched only if the first records are freed. Otherwise the lane has them.
        let overdue_limit_ms = limit_ms.filter(|limit_ms| {
            let first = self.leading.first_object.borrow();
            let expiry = Expiry::new(*limit_ms, now_ms);
            led.has_freed() && first.may_be_overdue(|ms| expiry.is_overdue(ms))
        });
        self.leading.overdue_limit_ms.set(overdue_limit_ms);
    }

    /// Schedules an advance of the log start. The keeper submits it at its next visit.
    pub(crate) fn delete_before(&self, led: &HostedPartition, start: Offset) {
        if start > led.log_start() {
            let epoch = led.role().epoch();
            let trim = Some(PendingTrim { epoch, start });
            self.leading
                .pending_trim
                .update(|earlier| trim.max(earlier));
        }
    }
}

impl TierLeader {
    /// Deletes the expired records of the first object, once its oldest record is overdue. So
    /// records stay no longer in the store than on a disk, however much time an object spans.
    pub(super) async fn expire_overdue(self, limit_ms: u64) {
        let _permit = self.keeper.permits.searches.take(1, || SEARCHES_MAX).await;
        let now_ms = self.keeper.clock.early_ms();
        let history = self.log.head().first_generation;
        // A failure is logged, and the next round of retention searches again.
        let found = self.find_first_kept(Expiry::new(limit_ms, now_ms)).await;
        let (Ok(Some(kept)), Ok(led)) = (found, self.led()) else {
            return;
        };
        let topic = self.log.key().topic;
        let image = &self.keeper.image;
        // The settings may have changed during the search.
        if image.with(|image| image.age_limit_ms(topic, led.settings(), now_ms)) == Some(limit_ms)
            && self.log.head().first_generation == history
        {
            let start = kept.start.min(led.partition.expirable_end());
            self.log.delete_before(&led, start);
            if let Some(oldest_ms) = kept.timestamp_ms {
                let mut first = self.log.leading.first_object.borrow_mut();
                first.found_oldest(oldest_ms, now_ms);
            }
        }
    }

    /// Searches the first object for a batch that has not expired. `None` if there is no object, or
    /// if the manifest is not in memory.
    async fn find_first_kept(&self, expiry: Expiry) -> Result<Option<FirstKeptBatch>, TierFailure> {
        let log = &self.log;
        let head = self.log.head();
        let Some(manifest) = log.current_manifest() else {
            return Ok(None);
        };
        let start = head.start;
        let all = head.start..head.end;
        let first = || log.poll_object(&manifest.entries, &all, ANY_TIME);
        let Some(object) = log.until_ready(None, first).await? else {
            return Ok(None);
        };
        // Most searches end at the first batch header. The header alone can't be verified, so it
        // never causes a deletion.
        let name = log.folder.file(&object);
        let header = 0..BATCH_BYTES_MIN as u64;
        let header = BatchHeader::read(&log.tiers.bucket.download(&name, header).await?);
        if let Some(header) = header.filter(|it| !expiry.is_overdue(it.max_timestamp)) {
            let timestamp_ms = Some(header.max_timestamp);
            return Ok(Some(FirstKeptBatch {
                start,
                timestamp_ms,
            }));
        }
        let mut from = start;
        loop {
            let fits = |it: &Block| it.end > from && !expiry.has_expired(it.max_timestamp);
            let block = || log.poll_block_of(object, fits, Requester::waiting(UPKEEP));
            let Some(found) = log.until_ready(None, block).await? else {
                return Ok(Some(FirstKeptBatch {
                    start: object.end,
                    timestamp_ms: None,
                }));
            };
            log.release_block(UPKEEP, &found);
            let is_kept = |it: &BatchView<'_>| {
                it.next_offset() > start && !expiry.has_expired(it.max_timestamp())
            };
            if let Some(kept) = Batches::new(&found.bytes).flatten().find(is_kept) {
                return Ok(Some(FirstKeptBatch {
                    start: kept.base_offset(),
                    timestamp_ms: Some(kept.max_timestamp()),
                }));
            }
            from = found.block.end;
        }
    }
}

impl TierKeeper {
    /// Removes uploaded records from a replica's disk, as far as [`LocalRetention`] allows.
    pub(super) fn free_uploaded(&self, log: &Rc<TieredLog>, hosted: &mut HostedPartition) {
        let key = log.key();
        let lane = Rc::clone(hosted.lane());
        let mut uploaded = log.head().end;
        let mut verified = log.verified_end();
        if planted::on("tier-frees-unverified") {
            verified = uploaded;
        }
        if planted::on("tier-drops-what-waits") && self.space.is_tight(&lane) {
            uploaded = hosted.partition.log_end();
            verified = uploaded;
        }
        let local_start = hosted.partition.log_start();
        let uploaded_end = uploaded.min(hosted.synced_end());
        if uploaded_end <= local_start
            || log.head().is_empty()
            || hosted.mirror.state.is_unsettled()
        {
            return;
        }
        let size = || lane.size_bytes(key).unwrap_or(0);
        let retention = LocalRetention {
            limits: hosted.settings().local_retention(),
            uploaded_end,
            held_by_all: hosted.is_led().then(|| hosted.held_by_all()).flatten(),
            bytes_on_a_tight_disk: self.space.is_tight(&lane).then(size),
            is_leaving: log.mode.get() == UploadMode::Leaving,
            is_moving: self.image.is_moving(key),
        };
        let frees = |bytes| {
            lane.surplus_end(key, (None, Some(bytes)), uploaded_end, 0)
                .is_some()
        };
        let Some((limits, upto)) = retention.bounds(frees) else {
            return;
        };
        let surplus = |upto: Offset| {
            let end = lane.surplus_end(key, limits, upto, self.clock.early_ms());
            end.unwrap_or_default().max(log.distrusted_end().min(upto))
        };
        let mut end = surplus(upto);
        // Free only records that are in a manifest which this node has itself read from the store.
        if !Proof::Store(verified).lets_go(local_start..end) {
            log.start_verify(VERIFY_AGAIN_AFTER);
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

    /// Advances a leader's local start to the log start in the head. Followers learn it from the
    /// leader.
    pub(crate) fn follow_trim(&mut self, key: PartitionKey) {
        if self.is_led() {
            // Only committed records are deleted, so the high watermark may advance to the head's
            // start. After a restart with too small an ISR, nothing else would advance it. No
            // follower could join that ISR, because the follower has already deleted the records.
            let committed = self.tier_head().start.min(self.partition.durable_end());
            if committed > self.partition.high_watermark() {
                self.advance(key, |partition| {
                    partition.advance_high_watermark(committed);
                });
            }
            self.free_before(key, self.log_start().min(self.synced_end()));
        }
    }

    /// Advances the local start to `end`, and tells the followers.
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
