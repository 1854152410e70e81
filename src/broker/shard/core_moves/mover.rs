//! The task that carries out the moves to this core, one after the other.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::AdvanceCoreMove;
use streambus_metadata::tables::CoreMove;
use streambus_metadata::{MetadataIndex, MoveStage, MoveStep, NodeView};
use streambus_planted as planted;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::LogTail;
use streambus_shards::sync::either;
use streambus_shards::{Instant, now, sleep, timeout, yield_if_needed};

use crate::Shard;
use crate::asks::{MoveObstacle, MovedBatches, ReadForMove};
use crate::replicas::{Content, ReplicateRequest, Source};

/// How long a handover may keep a partition from taking records. A handover needs two changes of
/// the metadata and a sync. This is half of the default time after which a follower leaves the ISR.
const HANDOVER_MAX: Duration = Duration::from_secs(5);
/// How long a move pauses after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long a move pauses while a lane or the controller is busy.
const BUSY_PAUSE: Duration = Duration::from_millis(20);
/// How long a move pauses while its lane still has the log of an earlier assignment.
const OLD_LOG_PAUSE: Duration = Duration::from_millis(250);
/// How often a handover checks whether the copy is durable.
const POLL_EVERY: Duration = Duration::from_millis(1);
/// The least time between two warnings of a core.
const WARN_EVERY: Duration = Duration::from_secs(30);

/// A move to a lane of this core, or from one.
#[derive(Clone, Copy)]
struct MoveJob {
    key: PartitionKey,
    lane: u16,
    record: CoreMove,
}

/// How far a copy is after one answer of the old core.
enum CopyProgress {
    /// The copy did not grow, or is not taking batches now.
    Stalled,
    /// The copy grew, and the replica has more records.
    Behind,
    /// The copy has all records that were durable in the replica.
    CaughtUp,
    /// The copy has synced everything, and the replica takes no more records. The index is that of
    /// the delta that began the handover.
    Complete(MetadataIndex),
}

struct Mover {
    shard: Rc<Shard>,
    /// When the last warning was logged.
    warned_at: Cell<Option<Instant>>,
}

/// Carries out moves until the node stops. Call this once the cluster has accepted this start.
pub async fn keep_moving(shard: Rc<Shard>) {
    let mover = Mover {
        shard: Rc::clone(&shard),
        warned_at: Cell::new(None),
    };
    shard.moves.has_begun.set(true);
    shard.moves.have_changed.set(true);
    let mut jobs = Vec::new();
    let mut paused_until: BTreeMap<(PartitionKey, u16), Instant> = BTreeMap::new();
    while !shard.lifecycle.is_stopping() {
        let changed = shard.moves.changed.notified();
        if shard.moves.have_changed.take() {
            jobs = mover.jobs();
        }
        paused_until.retain(|_, until| *until > now());
        // A handover never pauses, because its partition takes no records meanwhile.
        let is_due = |job: &&MoveJob| {
            job.record.stage == MoveStage::HandingOver
                || !paused_until.contains_key(&(job.key, job.lane))
        };
        let Some(job) = jobs.iter().find(is_due).copied() else {
            match paused_until.values().min() {
                Some(until) => either(changed, sleep(until.since(now()))).await,
                None => changed.await,
            }
            continue;
        };
        drop(changed);
        if let Some(pause) = mover.run_step(job).await {
            paused_until.insert((job.key, job.lane), now() + pause);
        }
        yield_if_needed().await;
    }
}

impl Mover {
    /// The moves of this core's lanes, the most urgent first.
    fn jobs(&self) -> Vec<MoveJob> {
        let mut jobs: Vec<MoveJob> = self.shard.image(|image| {
            let all = image.table::<CoreMove>().iter();
            let own = all.filter(|((_, node, lane), _)| {
                *node == image.node() && self.shard.lanes.get(*lane).is_some()
            });
            own.map(|(&(key, _, lane), &record)| MoveJob { key, lane, record })
                .collect()
        });
        jobs.sort_by_key(|job| match job.record.stage {
            MoveStage::HandingOver => 0,
            MoveStage::Dropping => 1,
            MoveStage::Copying => 2,
        });
        jobs
    }

    /// Runs the next step of a move. Returns how long the move should pause before the one after.
    async fn run_step(&self, job: MoveJob) -> Option<Duration> {
        let shard = &self.shard;
        let key = job.key;
        let is_dropping = shard.lanes.is_dropping(key, job.lane);
        match job.record.stage {
            // The controller ends the move once it learns of the failed disk.
            _ if shard.lanes.has_failed(job.lane) => {
                shard.moves.have_changed.set(true);
                None
            }
            MoveStage::HandingOver => self.hand_over(job).await,
            _ if is_dropping => Some(BUSY_PAUSE),
            _ if self.keeps_old_log(job) => Some(OLD_LOG_PAUSE),
            MoveStage::Dropping => self.submit_step(job, MoveStep::Forward).await,
            // A copy from before the restart is not trusted.
            MoveStage::Copying if shard.moves.recovered.borrow_mut().remove(&key) => {
                self.discard_copy(job)
            }
            MoveStage::Copying => match self.copy_next_batches(key).await {
                Ok(CopyProgress::Behind) => None,
                Ok(CopyProgress::Stalled) | Err(MoveObstacle::NotReady) => Some(BUSY_PAUSE),
                Ok(_) => self.submit_step(job, MoveStep::Forward).await,
                Err(MoveObstacle::Differs) => self.discard_copy(job),
                Err(MoveObstacle::Failed(reason)) => Some(self.log_failure(key, &reason)),
            },
        }
    }

    /// Whether the lane still has a log of an earlier assignment.
    fn keeps_old_log(&self, job: MoveJob) -> bool {
        let shard = &self.shard;
        let hosted = self.shard.partitions.get_mut(job.key);
        let own = hosted.filter(|hosted| hosted.lane_number() == job.lane);
        shard.hosting.former().has(job.key, job.lane)
            || own.is_some_and(|mut it| {
                let log = it.log(&shard.image, job.key);
                it.is_being_cut() || it.life.is_outdated(&log)
            })
    }

    /// Copies the last records, and asks the controller to make the copy the replica. If that fails
    /// or takes too long, asks it to put the old replica back into service.
    async fn hand_over(&self, job: MoveJob) -> Option<Duration> {
        let complete = async {
            if self.shard.moves.recovered.borrow().contains(&job.key) {
                return Err(MoveObstacle::Differs);
            }
            while self.is_current(job) {
                match self.copy_next_batches(job.key).await? {
                    CopyProgress::Complete(since) if since == job.record.since => return Ok(()),
                    CopyProgress::Behind => {}
                    _ => sleep(POLL_EVERY).await,
                }
            }
            Err(MoveObstacle::NotReady)
        };
        let pause = match timeout(HANDOVER_MAX, complete).await {
            Ok(Ok(())) => return self.submit_step(job, MoveStep::Forward).await,
            Ok(Err(MoveObstacle::Differs | MoveObstacle::NotReady)) => BUSY_PAUSE,
            Ok(Err(MoveObstacle::Failed(reason))) => self.log_failure(job.key, &reason),
            Err(_) => self.log_failure(job.key, "the disk is too slow for the last records"),
        };
        self.submit_step(job, MoveStep::Back).await;
        Some(pause)
    }

    /// Appends the next batches of the replica to its copy.
    async fn copy_next_batches(&self, key: PartitionKey) -> Result<CopyProgress, MoveObstacle> {
        let shard = &self.shard;
        let copy = shard
            .copies
            .partitions
            .get(key)
            .map(|it| Rc::clone(it.lane()));
        if copy.is_some_and(|lane| shard.space.is_nearly_full(&lane, &shard.metrics)) {
            return Err(MoveObstacle::Failed("the disk is nearly full".to_owned()));
        }
        let from = shard
            .image
            .replica_lane(key)
            .ok_or(MoveObstacle::NotReady)?;
        let from = shard.messenger.core_of(from);
        let source = Source {
            node: shard.image(NodeView::node),
            core: from.0,
            outbox: Rc::clone(&shard.moves.outbox),
        };
        // A follower takes batches only after it has asked for a log comparison. `next_ack` moves
        // the copy past that step. Its message is not needed, because `ReadForMove` has the tail.
        source.outbox.take();
        shard.copies.follower.next_ack(&source, key);
        let tail = self.copy_tail(key).ok_or(MoveObstacle::NotReady)?;
        let answer = shard
            .messenger
            .ask(from, Box::new(ReadForMove { key, tail }))
            .await;
        let mut moved = answer.unwrap_or(Err(MoveObstacle::NotReady))?;
        if let Some(producers) = moved.producers.take() {
            shard.copies.follower.restart_at(key, moved.from, producers);
            return Ok(CopyProgress::Stalled);
        }
        let hosted = shard.copies.partitions.get(key);
        let leader_epoch = hosted.map(|hosted| hosted.partition.leader_epoch());
        // If the leader epoch has changed meanwhile, the copy must pass that step again.
        shard.copies.follower.next_ack(&source, key);
        let request = ReplicateRequest {
            key,
            leader_epoch: leader_epoch.ok_or(MoveObstacle::NotReady)?,
            content: Content::Batches {
                from: moved.from,
                positions: moved.positions,
                batches: std::mem::take(&mut moved.batches),
            },
        };
        let followed = shard.copies.follower.follow(&source, request).await;
        followed.map_err(|damaged| MoveObstacle::Failed(damaged.to_string()))?;
        Ok(self.progress(key, tail, &moved))
    }

    /// The end of the copy. `None` if there is no copy, or if it is being truncated.
    fn copy_tail(&self, key: PartitionKey) -> Option<LogTail> {
        let hosted = self.shard.copies.partitions.get(key);
        let hosted = hosted.filter(|hosted| !hosted.is_being_cut())?;
        Some(hosted.tail_at(key, hosted.partition.log_end()))
    }

    /// Compares the copy with the replica. `before` is the end of the copy before the last answer.
    fn progress(&self, key: PartitionKey, before: LogTail, moved: &MovedBatches) -> CopyProgress {
        let hosted = self.shard.copies.partitions.get(key);
        let Some(hosted) = hosted.filter(|hosted| hosted.is_replicating()) else {
            return CopyProgress::Stalled;
        };
        let log = &hosted.partition;
        let mut durable_end = log.durable_end();
        if planted::on("hand-over-an-unsynced-copy") {
            durable_end = log.log_end();
        }
        let has_all = log.log_end() == moved.end
            && durable_end == moved.end
            && log.log_start() >= moved.positions.log_start;
        match moved.is_final_in {
            Some(since) if has_all => CopyProgress::Complete(since),
            _ if log.log_end() >= moved.end => CopyProgress::CaughtUp,
            _ if log.log_end() > before.end => CopyProgress::Behind,
            _ => CopyProgress::Stalled,
        }
    }

    /// Whether the metadata still have this move, in the same stage.
    fn is_current(&self, job: MoveJob) -> bool {
        let moving = self
            .shard
            .image(|image| image.core_move(job.key, image.node()));
        moving == Some((job.lane, job.record))
    }

    /// Drops a copy, so that the move starts over. This is not allowed during a handover, when the
    /// controller may be about to make the copy the replica.
    fn discard_copy(&self, job: MoveJob) -> Option<Duration> {
        assert_eq!(job.record.stage, MoveStage::Copying);
        if !self.is_current(job) {
            return None;
        }
        self.shard.hosting.give_up_copy(job.key);
        Some(BUSY_PAUSE)
    }

    /// Asks the controller to take a move one stage forward or back. Returns a pause if it refuses.
    async fn submit_step(&self, job: MoveJob, step: MoveStep) -> Option<Duration> {
        let command = AdvanceCoreMove {
            lane: (job.key, self.shard.image(NodeView::node), job.lane),
            since: job.record.since,
            step,
        };
        // After a refusal, the metadata show what to do next.
        if self.shard.messenger.submit(command.into()).await.is_err() {
            sleep(BUSY_PAUSE).await;
            return Some(BUSY_PAUSE);
        }
        None
    }

    /// Logs a failure, unless one was logged recently. Returns how long the move should pause.
    fn log_failure(&self, key: PartitionKey, reason: &str) -> Duration {
        if self
            .warned_at
            .get()
            .is_none_or(|at| at.elapsed() >= WARN_EVERY)
        {
            self.warned_at.set(Some(now()));
            let topic = self
                .shard
                .image(|image| image.topic_by_id(key.topic).cloned());
            tracing::warn!(
                topic = topic.as_ref().map(|topic| &*topic.name),
                partition = key.index,
                reason,
                "a replica can't move to another core or disk now, and stays where it is; trying again until the reassignment is cancelled"
            );
        }
        RETRY_AFTER
    }
}
