//! Truncates logs. In this module, a **cut** is a truncation.
//!
//! A follower truncates where its log diverges from the leader's, or before it takes the batches of
//! a second log. A leader truncates only for a mirror.

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::{BatchView, Batches, EndTransactionMarker};
use streambus_rules::partition::Partition;
use streambus_rules::partition::life::{ReplicaState, Truncation};
use streambus_rules::partition::producers::Producers;
use streambus_shards::{sleep, spawn, yield_if_needed};
use streambus_storage::{AppendError, Lane, StorageError};
use streambus_telemetry::CoreMetrics;

use super::second_logs::{SideLog, drop_side_logs, seal, sealed};
use super::{ReplicaRole, ReplicaSources};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::reader::PartitionReader;
use crate::roles::{Observers, Role, RoleEvent};
use crate::upkeep::Space;
use crate::waiters::Waiters;

/// How long to wait before a truncation is retried, after a storage error or on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The bytes of a second log that are read at a time.
const REFILL_BYTES_MAX: usize = 256 << 10;

/// A truncation that has begun.
struct CutJob {
    key: PartitionKey,
    lane: Rc<Lane>,
    /// Identifies the replica, because the partition may leave this node and come back meanwhile.
    waiters: Rc<Waiters>,
    high_watermark: Offset,
    truncation: Truncation,
    /// The encoded producer state of the records before the log start.
    inherited_producers: Vec<u8>,
    /// Whether the truncated log then gets the batches of its second log.
    refills: bool,
}

impl CutJob {
    fn new(hosted: &HostedPartition, key: PartitionKey, truncation: Truncation) -> CutJob {
        assert_eq!(hosted.life.state(), ReplicaState::Truncating(truncation));
        CutJob {
            key,
            lane: Rc::clone(hosted.lane()),
            waiters: Rc::clone(hosted.waiters()),
            high_watermark: hosted.partition.high_watermark(),
            truncation,
            inherited_producers: freed_producers(hosted, truncation),
            refills: false,
        }
    }
}

/// Why an attempt at a [`CutJob`] has ended early.
#[derive(Debug, thiserror::Error)]
enum CutFailure {
    #[error("the partition has left its lane")]
    Left,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// Truncates the logs of one core. A replica has at most one truncation at a time, and is out of
/// service until that ends.
pub(crate) struct LogCuts {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    producers: Rc<KnownProducers>,
    observers: Rc<Observers>,
    sources: Rc<ReplicaSources>,
    space: Rc<Space>,
    metrics: Rc<CoreMetrics>,
}

impl LogCuts {
    pub(crate) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
        sources: &Rc<ReplicaSources>,
    ) -> LogCuts {
        LogCuts {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            producers: Rc::clone(producers),
            observers: Rc::clone(observers),
            sources: Rc::clone(sources),
            space: Rc::clone(&base.space),
            metrics: Rc::clone(&base.metrics),
        }
    }

    /// Truncates the log of a follower in the background.
    pub(super) fn cut_as_follower(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        truncation: Truncation,
    ) {
        assert!(
            matches!(hosted.role(), Role::Follower(..)),
            "{key} is cut while it is led"
        );
        hosted.life.begin_truncation(truncation);
        self.begin(CutJob::new(hosted, key, truncation));
    }

    /// Empties a log in the background, and restarts it at `start`, where the uploaded records end.
    /// `producers` is the encoded producer state at that offset. The replica must not lead.
    pub(crate) fn restart_at(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        start: Offset,
        producers: Vec<u8>,
    ) {
        assert!(!hosted.is_led(), "{key} is emptied while it is led");
        let truncation = Truncation::Fully(start);
        hosted.life.begin_truncation(truncation);
        self.begin(CutJob {
            inherited_producers: producers,
            ..CutJob::new(hosted, key, truncation)
        });
    }

    /// Ends a recopy in the background: truncates the log, and appends the second log to it.
    pub(super) fn replace_with_second_log(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
    ) {
        let truncation = hosted.life.finish_recopy(hosted.partition.log_start());
        self.begin(CutJob {
            refills: true,
            ..CutJob::new(hosted, key, truncation)
        });
    }

    /// Repeats [`LogCuts::replace_with_second_log`] after a restart has interrupted it.
    pub(crate) fn repeat_replacement(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        truncation: Truncation,
    ) {
        hosted.life.repeat_truncation(truncation);
        self.begin(CutJob {
            refills: true,
            ..CutJob::new(hosted, key, truncation)
        });
    }

    fn begin(self: &Rc<Self>, job: CutJob) {
        let cuts = Rc::clone(self);
        spawn(async move {
            if cuts.run(&job).await {
                cuts.end_cut(job.key);
            }
        })
        .detach();
    }

    /// Truncates a replica's log, and retries until that succeeds. Returns `false` if the replica
    /// was deleted or moved meanwhile.
    async fn run(&self, job: &CutJob) -> bool {
        while self.hosted(job).is_ok() {
            let result = self.attempt(job).await;
            match result {
                _ if self.hosted(job).is_err() => break,
                Ok(()) => return true,
                Err(failed) => {
                    tracing::error!(partition = %job.key, error = %failed, "a replica can't be truncated, and is out of service; trying again");
                    sleep(RETRY_AFTER).await;
                }
            }
        }
        false
    }

    /// The job's replica, unless that has left its lane since the job began.
    fn hosted(&self, job: &CutJob) -> Result<RefMut<'_, HostedPartition>, CutFailure> {
        let hosted = self.partitions.get_mut(job.key);
        let same = hosted.filter(|hosted| Rc::ptr_eq(hosted.waiters(), &job.waiters));
        same.ok_or(CutFailure::Left)
    }

    /// Runs all steps of a job. Each step can be repeated after a failure.
    async fn attempt(&self, job: &CutJob) -> Result<(), CutFailure> {
        let CutJob { key, lane, .. } = job;
        if job.refills && sealed(lane, *key).is_none() {
            seal(lane, *key, job.truncation).await?;
            self.hosted(job)?;
        }
        let inherited = &job.inherited_producers;
        let ends = match job.truncation {
            Truncation::To(offset) => lane.truncate_with(*key, offset, inherited).await?,
            Truncation::Fully(offset) => lane.reset_with(*key, offset, inherited).await?,
        };
        let reader = PartitionReader::new(Rc::clone(lane), *key);
        let producers = reader.producers().await?;
        self.note_truncated(&mut *self.hosted(job)?, job, ends, producers);
        if job.refills {
            // If the truncated log ends elsewhere, the second log does not continue it. The leader
            // then sends the records once more.
            if ends.end == job.truncation.offset() {
                self.refill(job).await?;
            }
            drop_side_logs(lane, *key).await?;
            // The lane writes in order, so the durable drop shows that the batches are durable too.
            let mut hosted = self.hosted(job)?;
            let log_end = hosted.partition.log_end();
            hosted.partition.durable(log_end);
        }
        Ok(())
    }

    /// Rebuilds the partition's state in memory from the truncated log.
    fn note_truncated(
        &self,
        hosted: &mut HostedPartition,
        job: &CutJob,
        ends: LogEnds,
        producers: Producers,
    ) {
        let epoch = hosted.partition.leader_epoch();
        let logged = (ends.start, ends.end);
        hosted.partition = Partition::copy(epoch, logged, job.high_watermark, producers);
        self.producers.all_entered(job.key, &hosted.partition);
        let stored = hosted.lane().snapshots_end(job.key);
        if !planted::on("cut-repeats-aborted") {
            hosted.partition.aborted_are_stored(stored);
        }
        hosted.life.note_truncated(ends.start..ends.end);
    }

    /// Appends the batches of the second log to the truncated one. After damage in the second log,
    /// the leader sends the rest.
    async fn refill(&self, job: &CutJob) -> Result<(), CutFailure> {
        let second = SideLog::Second.of(job.key);
        let reader = PartitionReader::new(Rc::clone(&job.lane), second);
        let end = job.lane.ends(second).map_or(Offset(0), |ends| ends.end);
        let mut next = Offset(0);
        while next < end {
            let read = match reader.batches(next, REFILL_BYTES_MAX, end).finish().await {
                Err(StorageError::Corrupt { .. }) => return Ok(()),
                read => read?,
            };
            for batch in read.bufs.iter().flat_map(|it| Batches::new(it)).flatten() {
                self.append(job, &batch).await?;
                yield_if_needed().await;
            }
            if read.next_offset <= next {
                break;
            }
            next = read.next_offset;
        }
        Ok(())
    }

    /// Appends one batch of the second log to the truncated log. Waits for room on the disk.
    async fn append(&self, job: &CutJob, batch: &BatchView<'_>) -> Result<(), CutFailure> {
        loop {
            self.hosted(job)?;
            // The truncated records are freed in the background, so a full disk should get room.
            if self.space.refusal(&job.lane, &self.metrics).is_some() {
                sleep(RETRY_AFTER).await;
                continue;
            }
            match job.lane.append_replica(job.key, batch) {
                Err(AppendError::Full) => job.lane.writable().await,
                appended => break appended.map(drop)?,
            }
        }
        let marker = EndTransactionMarker::of_batch(batch).ok().flatten();
        let header = batch.header();
        let at_ms = self.producers.time_of_copy(&header);
        let is_new_producer = self.hosted(job)?.partition.copied(&header, marker, at_ms);
        if let Some(producer) = batch.producer_id().filter(|_| is_new_producer) {
            self.producers.entered(job.key, producer, at_ms);
            self.producers.enforce_memory_limit();
        }
        Ok(())
    }

    /// Puts a replica back into service.
    fn end_cut(&self, key: PartitionKey) {
        let topic = self
            .image
            .with(|image| image.topic_by_id(key.topic).cloned());
        let Some(topic) = topic else { return };
        let Some(place) = topic.partition(key.index) else {
            return;
        };
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        let role = hosted.role();
        hosted.replicas = self
            .sources
            .replica_role(key, role, place, &hosted.partition);
        let assigned = hosted.replicas.assigned();
        hosted.life.end_truncation(assigned);
        self.image
            .with(|image| hosted.compare_with_tier(key, image));
        hosted.update_high_watermark(key);
        hosted.tell_replicas(key);
        let is_led = hosted.is_led();
        drop(hosted);
        // The controller may have elected this replica meanwhile.
        if is_led {
            self.observers
                .notify_role_changes(&topic.name, &[RoleEvent::BecameLeader(key, role.epoch())]);
        }
    }

    /// Removes the records from `offset` on from a log that this core leads.
    pub(crate) async fn cut_led_log(
        self: &Rc<Self>,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let cut = {
            let led = self.partitions.led(key);
            let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let mut is_compacted = led.settings().cleanup_policy.compact;
            if planted::on("cut-keeps-a-compacted-log") {
                is_compacted = false;
            }
            if led.partition.log_end() <= offset {
                return Ok(());
            } else if is_compacted {
                // A truncated record may have replaced an earlier record of its key, on any
                // replica. The rest of the log would lack that key, so all of the log goes.
                Truncation::Fully(Offset(0))
            } else if offset <= led.partition.log_start() {
                Truncation::Fully(offset)
            } else {
                Truncation::To(offset)
            }
        };
        tracing::info!(
            partition = self.image.name_of(key),
            ?cut,
            "cutting a log that becomes a mirror"
        );
        self.cut_as_leader(key, cut, false).await
    }

    /// Truncates the records that a mirror's failover gives up, from a log that this core leads. No
    /// replica has compacted those records, so the rest of the log can stay.
    pub(crate) async fn rewind_led_log(
        self: &Rc<Self>,
        key: PartitionKey,
    ) -> Result<(), ErrorCode> {
        let cut = {
            let led = self.partitions.led(key);
            let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let log_end = led.partition.log_end();
            match led.rewound(&self.image, key, log_end) {
                offset if offset == log_end => return Ok(()),
                offset if offset == led.partition.log_start() => Truncation::Fully(offset),
                offset => Truncation::To(offset),
            }
        };
        tracing::info!(
            partition = self.image.name_of(key),
            ?cut,
            "rewinding a mirror to its last whole cut"
        );
        self.cut_as_leader(key, cut, false).await
    }

    /// Lets an empty log that this core leads begin at a later offset.
    pub(crate) async fn restart_led_log(
        self: &Rc<Self>,
        key: PartitionKey,
        start: Offset,
    ) -> Result<(), ErrorCode> {
        self.cut_as_leader(key, Truncation::Fully(start), true)
            .await
    }

    /// Truncates a log that this core leads, and waits for the end of that. With `keeps_followers`,
    /// the followers keep their cursors, and learn the new log start from their next request.
    async fn cut_as_leader(
        self: &Rc<Self>,
        key: PartitionKey,
        truncation: Truncation,
        keeps_followers: bool,
    ) -> Result<(), ErrorCode> {
        let job = {
            let led = self.partitions.led_mut(key);
            // With slack, the longest log wins an election, and would bring the records back.
            let led = led.filter(|led| led.held_by_all().is_none());
            let mut led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            led.life.begin_truncation(truncation);
            CutJob {
                inherited_producers: Vec::new(),
                ..CutJob::new(&led, key, truncation)
            }
        };
        let cuts = Rc::clone(self);
        // The task finishes even if the client disconnects. Otherwise the partition would stay out
        // of service.
        let cutting = spawn(async move {
            if !cuts.run(&job).await {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            let replicas_before = cuts
                .partitions
                .get_mut(key)
                .map(|mut hosted| std::mem::replace(&mut hosted.replicas, ReplicaRole::None));
            cuts.end_cut(key);
            if let Some(ReplicaRole::Led(mut led)) = replicas_before.filter(|_| keeps_followers)
                && let Some(mut hosted) = cuts.partitions.get_mut(key)
            {
                led.note_log_restart(key, hosted.partition.log_start());
                hosted.set_replicas(ReplicaRole::Led(led));
            }
            job.waiters.wake_all();
            Ok(())
        });
        cutting.lasting().await
    }
}

/// The encoded producer state of the records that only the object store has. Those records may be
/// recent, so the replica must still recognize their producers' retries.
fn freed_producers(hosted: &HostedPartition, truncation: Truncation) -> Vec<u8> {
    let log = &hosted.partition;
    match truncation {
        Truncation::To(offset) if hosted.has_freed() => {
            log.producers().encode_before(offset.min(log.log_start()))
        }
        Truncation::To(_) | Truncation::Fully(_) => Vec::new(),
    }
}
