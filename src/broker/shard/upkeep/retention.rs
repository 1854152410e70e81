//! Retention: removes old records by age, size or key, one partition after the other.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_shards::{CoreId, Instant, now, sleep, wall_ms, yield_if_needed};
use streambus_storage::{CleanPolicy, PartitionKey};
use streambus_telemetry::CoreMetrics;

use crate::shard::hosted::{HostedPartition, Partitions};
use crate::shard::image::CoreImage;
use crate::shard::parts::BaseParts;
use crate::shard::producers::KnownProducers;
use crate::shard::refused::RefusedBatches;

/// How often retention by size and by key is applied. A fast producer can fill a disk within
/// minutes, and looking at a partition costs about a microsecond.
const EVERY: Duration = Duration::from_secs(10);

/// Smaller jumps of the wall clock are not logged, because clocks are corrected every day.
const LOGGED_FROM: Duration = Duration::from_mins(1);

/// The clock by which records age. It follows the wall clock, but never runs more than twice as
/// fast as time passes.
///
/// Otherwise a wall clock that jumps ahead would delete records that are not old, and they would
/// not come back once the clock is right again. A jump back is followed at once: it only keeps
/// records longer.
#[derive(Debug, Clone, Copy)]
struct RetentionClock {
    looked: Instant,
    shown_ms: i64,
    /// How far it is behind the wall clock.
    behind_ms: i64,
}

impl RetentionClock {
    /// Starts at the current wall clock.
    fn new(looked: Instant, wall_ms: i64) -> RetentionClock {
        RetentionClock {
            looked,
            shown_ms: wall_ms,
            behind_ms: 0,
        }
    }

    /// The time that decides the age of records.
    fn look(&mut self, now: Instant, wall_ms: i64) -> i64 {
        let passed = now.since(self.looked).as_millis();
        let passed_ms = i64::try_from(passed).unwrap_or(i64::MAX);
        self.looked = now;
        let soonest_ms = self.shown_ms.saturating_add(passed_ms.saturating_mul(2));
        self.shown_ms = wall_ms.min(soonest_ms);
        self.behind_ms = wall_ms.saturating_sub(self.shown_ms);
        self.shown_ms
    }

    /// Whether the wall clock is so far ahead that it should be logged.
    fn is_behind(&self) -> bool {
        self.behind_ms >= i64::try_from(LOGGED_FROM.as_millis()).unwrap_or(i64::MAX)
    }
}

/// Applies retention to the partitions of one core.
pub(crate) struct Retention {
    core: CoreId,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    metrics: Rc<CoreMetrics>,
    refused: Rc<RefusedBatches>,
    producers: Rc<KnownProducers>,
}

impl Retention {
    pub(in crate::shard) fn new(base: &BaseParts, producers: &Rc<KnownProducers>) -> Retention {
        Retention {
            core: base.core,
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            metrics: Rc::clone(&base.metrics),
            refused: Rc::clone(&base.refused),
            producers: Rc::clone(producers),
        }
    }

    /// Applies retention for as long as the core runs. Retention by age is applied every
    /// `ages_every` only, since records may be old when they come, and clients must be able to read
    /// them first (Kafka's `log.retention.check.interval.ms`).
    pub(crate) async fn run(self: Rc<Self>, ages_every: Duration) {
        let mut clock = RetentionClock::new(now(), wall_ms());
        let mut aged = now();
        loop {
            sleep(EVERY.min(ages_every)).await;
            let was_behind = clock.is_behind();
            let now_ms = clock.look(now(), wall_ms());
            if clock.is_behind() && !was_behind {
                tracing::warn!(
                    core = self.core.0,
                    ahead_ms = clock.behind_ms,
                    "the wall clock jumped ahead; retention catches up at twice the speed of time. Correct the clock, or restart if it is right"
                );
            }
            let by_age = now().since(aged) >= ages_every;
            if by_age {
                aged = now();
            }
            self.refused.expire();
            self.producers.expire(now_ms).await;
            for key in self.partitions.keys() {
                self.retain(key, now_ms, by_age);
                if by_age {
                    self.remove_overdue(key, now_ms).await;
                }
                yield_if_needed().await;
            }
            self.metrics.topics.show_log_bytes();
        }
    }

    /// Applies retention to one partition; by age only if that is due. Counts the remaining bytes.
    fn retain(&self, key: PartitionKey, now_ms: i64, by_age: bool) {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        if hosted.is_being_cut() {
            return;
        }
        clean(&hosted, key, now_ms, self.image.is_moving(key));
        if hosted.is_led() {
            remove_old(&mut hosted, key, now_ms, by_age);
            hosted.tell_positions(key);
        }
        let figures = hosted.figures();
        figures.sized(hosted.lane().size_bytes(key).unwrap_or(0));
    }

    /// Removes expired records that share their range with young ones. `None` if there are none.
    async fn remove_overdue(&self, key: PartitionKey, now_ms: i64) -> Option<()> {
        let (lane, limit_ms) = {
            let hosted = self.partitions.get(key)?;
            (Rc::clone(hosted.lane()), age_limit_ms(&hosted)?)
        };
        let end = lane.overdue_end(key, limit_ms, now_ms).await?;
        let mut led = self.partitions.get_mut(key)?;
        // The leader, the settings and the lane may have changed during the read.
        if age_limit_ms(&led) != Some(limit_ms) || !Rc::ptr_eq(led.lane(), &lane) {
            return None;
        }
        let start = lane.retain_from(key, end.min(led.partition.high_watermark()))?;
        advance_log_start(&mut led, key, start);
        led.tell_positions(key);
        Some(())
    }
}

/// The partition's `retention.ms`, if this replica deletes by age now.
fn age_limit_ms(hosted: &HostedPartition) -> Option<u64> {
    let deletes =
        hosted.is_led() && !hosted.is_being_cut() && hosted.settings().cleanup_policy.delete;
    // Negative means no limit.
    let limit_ms = u64::try_from(hosted.settings().retention_ms).ok();
    limit_ms.filter(|_| deletes)
}

/// Removes records whose key has a newer one, if the topic wants that. Each replica does this by
/// itself. A replica that `is_moving` keeps its tombstones, because its copy may lack them.
fn clean(hosted: &HostedPartition, key: PartitionKey, now_ms: i64, is_moving: bool) {
    let settings = hosted.settings();
    if !settings.cleanup_policy.compact {
        return hosted.lane().clean_no_more(key);
    }
    let policy = CleanPolicy {
        min_compaction_lag_ms: settings.min_compaction_lag_ms,
        max_compaction_lag_ms: settings.max_compaction_lag_ms,
        min_cleanable_dirty_ppm: settings.min_cleanable_dirty_ratio.0,
        delete_retention_ms: settings.delete_retention_ms,
        keeps_tombstones: is_moving || !hosted.all_replicas_are_in_sync(),
    };
    let decided = hosted.partition.last_stable_offset();
    hosted.lane().clean(key, policy, decided, now_ms);
}

/// Moves the log start behind records that are too old or too much.
fn remove_old(led: &mut HostedPartition, key: PartitionKey, now_ms: i64, by_age: bool) {
    // Without the delete policy, only compaction limits the log.
    if !led.settings().cleanup_policy.delete {
        return;
    }
    let limit_ms = age_limit_ms(led).filter(|_| by_age);
    let limit_bytes = u64::try_from(led.settings().retention_bytes).ok();
    let committed = led.partition.high_watermark();
    let start = led
        .lane()
        .enforce_retention(key, limit_ms, limit_bytes, committed, now_ms);
    if let Some(start) = start {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_age_by_the_wall_clock_but_not_by_its_jumps() {
        // Proves the rule for each kind of step: milliseconds passed, wall clock, resulting time,
        // whether it is logged.
        const HOUR_MS: i64 = 3_600_000;
        let start = now();
        let mut clock = RetentionClock::new(start, 1_000_000);
        let mut at = start;
        let table = [
            (10_000, 1_010_000, 1_010_000, false),
            // Slow and fast clocks are followed.
            (10_000, 1_015_000, 1_015_000, false),
            (10_000, 1_035_000, 1_035_000, false),
            // An hour ahead: twice the time that passed, and no more.
            (10_000, 1_045_000 + HOUR_MS, 1_055_000, true),
            (10_000, 1_055_000 + HOUR_MS, 1_075_000, true),
            // The clock is corrected: the result may go back.
            (10_000, 1_065_000, 1_065_000, false),
            // An hour back: at once.
            (10_000, 1_075_000 - HOUR_MS, 1_075_000 - HOUR_MS, false),
            // A clock that stops is followed. When it continues, the result follows at most twice
            // as fast.
            (10_000, 1_075_000 - HOUR_MS, 1_075_000 - HOUR_MS, false),
            (10_000, i64::MAX, 1_095_000 - HOUR_MS, true),
        ];
        for (step, (passed_ms, wall_ms, shown_ms, is_behind)) in table.into_iter().enumerate() {
            at = at + Duration::from_millis(passed_ms);
            assert_eq!(clock.look(at, wall_ms), shown_ms, "step {step}");
            assert_eq!(clock.is_behind(), is_behind, "step {step}");
        }
    }
}
