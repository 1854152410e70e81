//! Retention: removes old records by age, size or key, one partition after the other.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_shards::{now, sleep, yield_if_needed};
use streambus_storage::{CleanPolicy, PartitionKey};
use streambus_telemetry::CoreMetrics;

use crate::clock::CoreClock;
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::refused::RefusedBatches;

/// How often retention by size and by key is applied. A fast producer can fill a disk within
/// minutes, and checking a partition costs about a microsecond.
pub(super) const RETENTION_INTERVAL: Duration = Duration::from_secs(10);

/// The least difference between the clock's early and late time that counts as a clock jump. The
/// early time is read at the start of a pass, so a smaller difference is only the pass's duration.
const JUMP_MS_MIN: i64 = 60_000;

/// Applies retention to the partitions of one core.
pub struct Retention {
    clock: Rc<CoreClock>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
    refused: Rc<RefusedBatches>,
    producers: Rc<KnownProducers>,
}

impl Retention {
    pub(crate) fn new(base: &BaseParts, producers: &Rc<KnownProducers>) -> Retention {
        Retention {
            clock: Rc::clone(&base.clock),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
            refused: Rc::clone(&base.refused),
            producers: Rc::clone(producers),
        }
    }

    /// Applies retention for as long as the core runs.
    ///
    /// Retention by age runs only once in `age_check_interval`, which is Kafka's
    /// `log.retention.check.interval.ms`. Records may already be old when they are produced, and
    /// clients must be able to read them first.
    pub async fn run(self: Rc<Self>, age_check_interval: Duration) {
        let mut last_age_check = now();
        loop {
            sleep(RETENTION_INTERVAL.min(age_check_interval)).await;
            let now_ms = self.clock.early_ms();
            let by_age = now().since(last_age_check) >= age_check_interval;
            if by_age {
                last_age_check = now();
            }
            self.refused.expire();
            self.producers.expire(now_ms).await;
            for key in self.partitions.keys() {
                self.apply_to_partition(key, now_ms, by_age);
                if by_age {
                    self.remove_overdue(key, now_ms).await;
                }
                yield_if_needed().await;
            }
            self.metrics.topics.show_log_bytes();
        }
    }

    /// Applies compaction and retention to one partition, and updates the metric of its size.
    /// Retention by age applies only if `by_age` is set.
    fn apply_to_partition(&self, key: PartitionKey, now_ms: i64, by_age: bool) {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        if hosted.is_being_cut() {
            return;
        }
        let late_ms = self.clock.late_ms();
        update_compaction(&hosted, key, now_ms, late_ms, &self.image);
        if hosted.is_led() {
            self.watch_transactions(&mut hosted);
            let limit_ms = age_limit_ms(&hosted, key, &self.image, now_ms);
            enforce_retention_limits(&mut hosted, key, now_ms, limit_ms.filter(|_| by_age));
            hosted.tell_positions(key);
            hosted.note_traffic(key);
        }
        let figures = hosted.figures();
        figures.sized(hosted.lane().size_bytes(key).unwrap_or(0));
    }

    /// Lets retention by age pass transactions that are open beyond the longest allowed timeout.
    fn watch_transactions(&self, led: &mut HostedPartition) {
        let timeout_max_ms = self
            .image
            .with(|image| image.settings().transactions.max_timeout_ms);
        let timeout_max = Duration::from_millis(timeout_max_ms.unsigned_abs().into());
        led.partition
            .watch_transactions(timeout_max, now().since_start());
    }

    /// Removes overdue records that share a stored range with unexpired ones, which
    /// [`enforce_retention_limits`] therefore leaves. Reads the log. `None` if it removes nothing.
    async fn remove_overdue(&self, key: PartitionKey, now_ms: i64) -> Option<()> {
        let (lane, limit_ms) = {
            let hosted = self.partitions.get(key)?;
            let limit_ms = age_limit_ms(&hosted, key, &self.image, now_ms)?;
            (Rc::clone(hosted.lane()), limit_ms)
        };
        let end = lane.overdue_end(key, limit_ms, now_ms).await?;
        let mut led = self.partitions.get_mut(key)?;
        // The leader, the settings and the lane may have changed during the read.
        if age_limit_ms(&led, key, &self.image, now_ms) != Some(limit_ms)
            || !Rc::ptr_eq(led.lane(), &lane)
        {
            return None;
        }
        let end = end.min(led.partition.expirable_end());
        if let Some(tier) = &led.tier {
            // Earlier records in the store may be younger.
            return (!led.has_freed()).then(|| tier.delete_before(&led, end));
        }
        let start = lane.retain_from(key, end)?;
        advance_log_start(&mut led, key, start);
        led.tell_positions(key);
        Some(())
    }
}

/// The age at which records of the partition expire, if this replica deletes by age now.
fn age_limit_ms(
    hosted: &HostedPartition,
    key: PartitionKey,
    image: &CoreImage,
    now_ms: i64,
) -> Option<u64> {
    if !hosted.is_led() || hosted.is_being_cut() {
        return None;
    }
    image.with(|image| image.age_limit_ms(key.topic, hosted.settings(), now_ms))
}

/// Gives the lane a partition's compaction policy, and the offset up to which it may compact. Stops
/// compaction if the topic is not compacted. Each replica compacts by itself.
///
/// `now_ms` and `late_ms` are the clock's early and late time, which differ after a clock jump.
fn update_compaction(
    hosted: &HostedPartition,
    key: PartitionKey,
    now_ms: i64,
    late_ms: i64,
    image: &CoreImage,
) {
    let settings = hosted.settings();
    if !settings.cleanup_policy.compact {
        return hosted.lane().clean_no_more(key);
    }
    let jump_ms = Some(late_ms.saturating_sub(now_ms)).filter(|ms| *ms >= JUMP_MS_MIN);
    let jump_ms = jump_ms.unwrap_or(0);
    // The copy that a move is making, or a replica that is out of sync, may lack any tombstone.
    let keeps_tombstones = image.is_moving(key) || !hosted.all_replicas_are_in_sync();
    let mut limit = image.with(|image| image.removable_tombstones_end(key));
    if planted::on("trust-each-leader-with-tombstones") {
        limit = None;
    }
    if planted::on("clean-ahead-of-the-slowest") {
        limit = None;
    }
    let removable_end = if keeps_tombstones {
        Offset(0)
    } else {
        limit.unwrap_or(Offset(i64::MAX))
    };
    let mut lag_ms = settings.min_compaction_lag_ms;
    if lag_ms > 0
        && let Some(hold) = image.with(|image| image.restore_hold(key.topic, now_ms))
    {
        lag_ms = hold.extend(lag_ms, now_ms);
    }
    let policy = CleanPolicy {
        min_compaction_lag_ms: lag_ms,
        max_compaction_lag_ms: settings.max_compaction_lag_ms.max(lag_ms),
        min_cleanable_dirty_ppm: settings.min_cleanable_dirty_ratio.0,
        // If the clock was set back and is then corrected, tombstones must not expire early.
        delete_retention_ms: settings.delete_retention_ms.saturating_add(jump_ms),
        removable_tombstones_end: removable_end,
    };
    let mut compactable_end = hosted.irrevocable_end(image, key);
    // A follower that lags within the ISR must still get each tombstone and marker.
    if !planted::on("clean-ahead-of-the-slowest") && !keeps_tombstones {
        compactable_end = compactable_end.min(hosted.held_by_all().unwrap_or(compactable_end));
    }
    hosted.lane().clean(key, policy, compactable_end, now_ms);
}

/// Advances the log start past the records beyond `retention.ms` or `retention.bytes`. Only the
/// limit on the size deletes records of an open transaction, because that limit protects the disk.
fn enforce_retention_limits(
    led: &mut HostedPartition,
    key: PartitionKey,
    now_ms: i64,
    limit_ms: Option<u64>,
) {
    // Without the delete policy, only compaction limits the log.
    if !led.settings().cleanup_policy.delete {
        return;
    }
    let limit_bytes = u64::try_from(led.settings().retention_bytes).ok();
    if let Some(tier) = &led.tier {
        return tier.expire(led, limit_ms, limit_bytes, now_ms);
    }
    let lane = led.lane();
    let committed = led.partition.high_watermark();
    let expirable = led.partition.expirable_end();
    let start_by_size =
        limit_bytes.and_then(|_| lane.enforce_retention(key, None, limit_bytes, committed, now_ms));
    let start_by_age =
        limit_ms.and_then(|_| lane.enforce_retention(key, limit_ms, None, expirable, now_ms));
    if let Some(start) = start_by_size.max(start_by_age) {
        advance_log_start(led, key, start);
    }
}

fn advance_log_start(led: &mut HostedPartition, key: PartitionKey, start: Offset) {
    let moved = led.partition.advance_log_start(start);
    assert!(
        moved.is_ok(),
        "retention of {key} stops at what is committed, {start}"
    );
}
