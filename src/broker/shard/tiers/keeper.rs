//! Visits each tiered replica of a core in turn, and starts the jobs that are due. A visit never
//! waits for the store or the controller, so no partition delays another.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::tables::TierFolder;
use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_metadata::{Change, Delta, NodeView};
use streambus_planted as planted;
use streambus_proto::partition::PartitionKey;
use streambus_proto::recovery::InternalTopic;
use streambus_rules::partition::custody::TierExit;
use streambus_rules::tiers::{ReplayRate, TierJob, UploadLimits};
use streambus_settings::Config;
use streambus_shards::{
    CoreId, CpuContention, Queue, now, sleep, spawn, spawn_in, timeout, yield_if_needed,
};
use streambus_telemetry::{PartitionProblem, PartitionTrouble};
use streambus_tiers::ObjectStore;

use super::claims::NodeClaim;
use super::commits::HeadQueue;
use super::draft::TierLeader;
use super::log::{PendingTrim, TieredLog};
use super::permits::Permits;
use super::reconcile::HeadCheck;
use super::replica::TierStatus;
use super::{Tiers, uptime};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::replicas::LogCuts;
use crate::{CoreClock, Lifecycle, Shard, Space, gauge};

/// A visit costs about a microsecond, and a fast producer fills several objects in this time.
const VISIT_EVERY: Duration = Duration::from_millis(250);
/// How long a leader that restarts its log waits for the producer state in the manifest. After this
/// time it goes on without that state, so that an election does not depend on the store.
const PRODUCERS_WAIT: Duration = Duration::from_secs(2);
/// The longest delay of rewrites and sweeps. See [`Tiers::clean_up_after`].
const CLEAN_UP_AFTER: Duration = Duration::from_mins(10);

/// Producers stop waiting for a [`HeadCheck`] once the store has answered nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long a starting node waits for its head checks. With a fast store, producers then need no
/// retry.
const START_WAIT_MAX: Duration = Duration::from_millis(500);
const CHECK_POLL: Duration = Duration::from_millis(5);

/// Bounds the work of all leaders of a core.
#[derive(Default)]
pub(super) struct LeaderPermits {
    /// Counts the leaders that are writing to the store.
    pub(super) writers: Permits,
    /// Counts the bytes of the objects that those leaders hold in memory.
    pub(super) upload_bytes: Permits,
    /// Counts the sweeps for orphaned files.
    pub(super) sweeps: Permits,
    /// Counts the comparisons of a head with the store.
    pub(super) checks: Permits,
    /// Counts the searches for overdue records.
    pub(super) searches: Permits,
}

/// Runs tiered storage on one core. Its tasks start only once the cluster has a tiered topic.
pub struct TierKeeper {
    pub(super) tiers: Rc<Tiers>,
    pub(super) image: Rc<CoreImage>,
    pub(super) partitions: Rc<Partitions>,
    pub(super) space: Rc<Space>,
    pub(super) clock: Rc<CoreClock>,
    pub(super) lease: Rc<NodeLease>,
    pub(super) heads: HeadQueue,
    pub(super) permits: LeaderPermits,
    pub(super) claim: NodeClaim,
    core: CoreId,
    lanes: Rc<Lanes>,
    lifecycle: Rc<Lifecycle>,
    cuts: Rc<LogCuts>,
    /// The partitions that were in [`HeadCheck::Conflict`] at the last visit.
    conflicts: RefCell<Option<PartitionTrouble>>,
    is_running: Cell<bool>,
    throttles_replays: Cell<bool>,
}

impl TierKeeper {
    /// `shard` is used only to send commands to the controller.
    pub(crate) fn new(base: &BaseParts, cuts: &Rc<LogCuts>, shard: &Weak<Shard>) -> TierKeeper {
        TierKeeper {
            tiers: Rc::clone(&base.tiers),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            space: Rc::clone(&base.space),
            clock: Rc::clone(&base.clock),
            lease: Rc::clone(&base.lease),
            heads: HeadQueue::new(shard),
            permits: LeaderPermits::default(),
            claim: NodeClaim::default(),
            core: base.core,
            lanes: Rc::clone(&base.lanes),
            lifecycle: Rc::clone(&base.lifecycle),
            cuts: Rc::clone(cuts),
            conflicts: RefCell::default(),
            is_running: Cell::new(false),
            throttles_replays: Cell::new(false),
        }
    }

    /// Applies the node's settings, and connects its store. Without a store, each request fails.
    /// `lock` is the identity of the lock on the node's data directory.
    pub fn configure(
        &self,
        config: &Config,
        store: Option<&Arc<dyn ObjectStore>>,
        lock: Option<u128>,
    ) {
        let tiers = &self.tiers;
        let settings = &config.tiering;
        tiers.limits.set(UploadLimits {
            age: Duration::from_millis(settings.upload_age_ms),
            object_bytes: settings.object_bytes,
        });
        let erase_within = Duration::from_millis(config.storage.erase_deadline_ms / 2);
        tiers.clean_up_after.set(CLEAN_UP_AFTER.min(erase_within));
        tiers.cache.limit_to(settings.cache_bytes);
        self.throttles_replays.set(settings.throttle_replays);
        self.claim.lock.set(lock.unwrap_or(0));
        self.claim
            .takeover
            .set(Duration::from_millis(settings.takeover_ms));
        if let Some(store) = store {
            tiers.bucket.connect(store);
        }
    }

    /// The led partitions whose records differ from those in the store, for the health report.
    pub(crate) fn trouble(&self) -> Option<PartitionTrouble> {
        self.conflicts.borrow().clone()
    }

    /// Starts tiered storage on this core. Call this when the metadata are current.
    ///
    /// A leader refuses records until it has compared the metadata's end of its uploaded log with
    /// the object store. This waits briefly for that, so that the first producers need not retry.
    pub async fn begin(self: &Rc<Self>) {
        self.tiers.has_begun.set(true);
        self.start_if_needed();
        let keys = self.tiers.keys.borrow().clone();
        let began = now();
        for key in keys {
            let waits = || self.partitions.led(key).is_some_and(|it| it.awaits_store());
            while waits() && began.elapsed() < START_WAIT_MAX {
                sleep(CHECK_POLL).await;
            }
        }
    }

    /// Reacts to a change of the metadata. Call this after each delta.
    ///
    /// A manifest has its topic's settings and partition count. If those may have changed, the
    /// leaders compare them with their manifests again.
    pub(crate) fn absorbed(self: &Rc<Self>, delta: &Delta) {
        self.start_if_needed();
        let describes_topics = |change: &Change| {
            matches!(
                change,
                Change::TopicConfigsSet { .. }
                    | Change::PartitionsAdded { .. }
                    | Change::BrokerConfigsSet { .. }
            )
        };
        if delta.changes.iter().any(describes_topics) {
            let keys = self.tiers.keys.borrow();
            let logs = keys.iter();
            for log in logs.filter_map(|key| self.partitions.get(*key)?.tier.clone()) {
                log.leading.has_current_topic.set(false);
            }
        }
    }

    fn start_if_needed(self: &Rc<Self>) {
        let is_needed = |image: &NodeView| !image.table::<TierFolder>().is_empty();
        if self.image.with(is_needed) && self.tiers.has_begun.get() && !self.is_running.get() {
            self.is_running.set(true);
            spawn_in(Queue::Background, Rc::clone(self).run()).detach();
        }
    }

    async fn run(self: Rc<Self>) {
        let tiers = Rc::clone(&self.tiers);
        let _resuming = spawn(Rc::clone(&self).recheck_upload_right());
        let _deleting = spawn(async move { tiers.garbage.delete_when_due(&tiers.bucket).await });
        let _emptying =
            (self.core == CoreId(0)).then(|| spawn(Rc::clone(&self).empty_retired_folders()));
        let _claiming = (self.core == CoreId(0)).then(|| spawn(Rc::clone(&self).maintain_claim()));
        let contention = CpuContention::of_this_thread().filter(|_| self.throttles_replays.get());
        let _pacing = contention.map(|it| spawn(Rc::clone(&self).throttle_replays(it)));
        while !self.lifecycle.is_stopping() {
            self.visit_all().await;
            self.tiers.cache.expire();
            sleep(VISIT_EVERY.min(self.tiers.limits.get().age / 2)).await;
        }
    }

    /// Slows this core's downloads while any core that appends records has to wait for its CPU. A
    /// replay is a consumer's read of old records from the store.
    async fn throttle_replays(self: Rc<Self>, mut contention: CpuContention) {
        let bucket = &self.tiers.bucket;
        let mut rate = ReplayRate::default();
        loop {
            let began = now();
            let downloaded_before = bucket.downloaded_bytes();
            let appended_before = self.appended_bytes();
            sleep(VISIT_EVERY).await;
            let period = began.elapsed();
            let ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
            let per_second = |bytes: u64| bytes * 1_000 / ms.max(1);
            let downloaded = per_second(bucket.downloaded_bytes() - downloaded_before);
            let appended = per_second(self.appended_bytes().saturating_sub(appended_before));
            if ReplayRate::is_crowded(contention.waited(), period) && appended > 0 {
                contention.report();
            }
            rate.adapt(contention.was_reported(), downloaded, appended);
            bucket.limit_replays(rate.limit());
        }
    }

    /// The bytes that this core has appended, except to `__consumer_offsets`. A replaying consumer
    /// commits offsets, and must not be throttled for its own commits.
    fn appended_bytes(&self) -> u64 {
        let all = self.lanes.working();
        let all: u64 = all.map(|(_, lane)| lane.stats().appended_bytes).sum();
        let name = InternalTopic::OFFSETS.name();
        let offsets = self.image.with(|image| Some(image.topic(name)?.id));
        let keys = offsets.into_iter().flat_map(|id| self.image.keys_of(id));
        let of_offsets =
            keys.filter_map(|key| Some(self.partitions.get(key)?.lane().appended_bytes(key)));
        all.saturating_sub(of_offsets.sum())
    }

    /// Visits each tiered replica, and updates the metrics and the health report.
    async fn visit_all(self: &Rc<Self>) {
        let keys: Vec<PartitionKey> = self.tiers.keys.borrow().iter().copied().collect();
        let mut all = TierStatus::default();
        let mut stalled = 0_u32;
        let mut conflicts = Vec::new();
        for key in keys {
            if let Some(status) = self.visit(key) {
                if status.state == "conflict" {
                    conflicts.push(key);
                }
                all.local_bytes += status.local_bytes;
                all.remote_bytes += status.remote_bytes;
                all.waiting_bytes += status.waiting_bytes;
                all.waited = all.waited.max(status.waited);
                stalled += u32::from(status.is_stalled);
            } else {
                self.tiers.keys.borrow_mut().remove(&key);
            }
            yield_if_needed().await;
        }
        let metrics = &self.tiers.bucket.metrics.tiers;
        metrics.local_bytes.set(gauge(all.local_bytes));
        metrics.remote_bytes.set(gauge(all.remote_bytes));
        metrics.waiting_bytes.set(gauge(all.waiting_bytes));
        metrics.waiting_seconds.set(all.waited.as_secs_f64());
        metrics.stalled.set(stalled);
        let trouble = conflicts.first().map(|key| PartitionTrouble {
            kind: PartitionProblem::TierConflict,
            count: conflicts.len(),
            example: self.image.name_of(*key),
        });
        self.conflicts.replace(trouble);
    }

    /// Frees a replica's uploaded records, starts its due jobs, and returns its status. `None` if
    /// this core no longer has a tiered replica of the partition.
    fn visit(self: &Rc<Self>, key: PartitionKey) -> Option<TierStatus> {
        let mut hosted = self.partitions.get_mut(key)?;
        let log = hosted.tier.clone()?;
        if must_restart(&hosted) {
            let restart = || Rc::clone(self).restart_log(Rc::clone(&log));
            log.start_job(TierJob::Restart, restart);
        }
        if log.head_check() == HeadCheck::Awaited && !is_check_awaited(&log, &hosted) {
            log.set_head_check(HeadCheck::Deferred);
        }
        if !hosted.is_being_cut() && !hosted.is_behind_tier {
            hosted.follow_trim(key);
            self.free_uploaded(&log, &mut hosted);
        }
        if !hosted.is_led() {
            let local_bytes = hosted.lane().size_bytes(key).unwrap_or(0);
            return Some(TierStatus {
                local_bytes,
                ..TierStatus::default()
            });
        }
        let leader = TierLeader {
            keeper: Rc::clone(self),
            log,
            epoch: hosted.role().epoch(),
        };
        leader.start_due_jobs(&hosted);
        Some(self.image.with(|image| hosted.tier_status(key, image)))
    }

    /// Empties the log of a leader that lacks uploaded records, and restarts the log at the end of
    /// the uploaded records.
    async fn restart_log(self: Rc<Self>, log: Rc<TieredLog>) {
        let key = log.key();
        let mut stored = None;
        if !log.head().is_empty() {
            let verified = timeout(PRODUCERS_WAIT, log.verify()).await;
            stored = verified.ok().and_then(Result::ok);
        }
        if let Some(mut hosted) = self.partitions.get_mut(key).filter(|it| must_restart(it)) {
            let end = hosted.tier_head().settled_end();
            tracing::warn!(
                partition = self.image.name_of(key),
                log_end = hosted.partition.log_end().0,
                offset = end.0,
                "the leader's log lacks uploaded records; it goes on after them"
            );
            let (_, producers) = stored
                .filter(|(stored_end, _)| *stored_end == end)
                .unwrap_or_default();
            self.cuts.restart_at(&mut hosted, key, end, producers);
        }
    }
}

impl TierLeader {
    fn start_due_jobs(&self, led: &HostedPartition) {
        let log = &self.log;
        let leading = &self.log.leading;
        // While tiering is being turned off, this is the next change of the head.
        let exit = match self.keeper.image.with(|it| led.tier_exit(log.key(), it)) {
            // A restored head may be wrong about what the store has.
            _ if matches!(log.head_check(), HeadCheck::Conflict(_)) || led.awaits_store() => None,
            Some(TierExit::Trim(start)) => Some(HeadChange::Trim(start)),
            Some(TierExit::Release) => Some(HeadChange::release()),
            Some(TierExit::Unheard(_) | TierExit::Late(..)) | None => None,
        };
        if let Some(change) = exit {
            log.start_job(TierJob::Exit, || self.clone().submit_head_change(change));
        }
        if leading.jobs.borrow().may_begin(TierJob::Write, uptime()) {
            if self.has_work(led) {
                log.start_job(TierJob::Write, || self.clone().write_all_due());
            } else {
                log.record_write_result(Ok(()));
            }
        }
        if let Some(PendingTrim { epoch, start }) = leading.pending_trim.take() {
            let leader = TierLeader {
                epoch,
                ..self.clone()
            };
            // After a failure, the next round of retention finds the records again.
            spawn(leader.submit_head_change(HeadChange::Trim(start))).detach();
        }
        if let Some(limit_ms) = leading.overdue_limit_ms.take() {
            log.start_job(TierJob::Expire, || self.clone().expire_overdue(limit_ms));
        }
        if leading.sweep.get().is_due(uptime()) && self.is_reconciled() {
            log.start_job(TierJob::Sweep, || self.clone().sweep());
        }
    }

    /// Asks the controller for a change of the head, without a retry.
    async fn submit_head_change(self, change: HeadChange) {
        self.keeper
            .heads
            .change(&self.log, self.epoch, change)
            .await;
    }
}

/// Whether producers should still wait for the check of a head, and records since when they wait.
/// Accepting records before the check loses none of them. It only risks a conflict.
fn is_check_awaited(log: &TieredLog, hosted: &HostedPartition) -> bool {
    let awaited_since = &log.leading.awaited_since;
    if !hosted.is_led() {
        awaited_since.set(None);
        // If a follower has a record of the current epoch, its leader has stopped waiting.
        let last_epoch = || hosted.tail_at(log.key(), hosted.partition.log_end()).epoch;
        return !hosted.is_replicating() || last_epoch() != Some(hosted.role().epoch());
    }
    let since = awaited_since.get().unwrap_or_else(now);
    awaited_since.set(Some(since));
    if planted::on("tier-checks-by-the-clock") {
        return since.elapsed() < SILENCE_MAX;
    }
    log.tiers.bucket.silence_since(since) < SILENCE_MAX
        && !log.leading.jobs.borrow().keeps_failing()
}

/// Whether a leader must restart its log after the uploaded records. It waits until it may lead,
/// because another replica with a longer log may be elected before that.
fn must_restart(hosted: &HostedPartition) -> bool {
    hosted.is_behind_tier && hosted.may_lead() && !hosted.is_being_cut()
}
