//! Appends the batches of a source cluster to mirrored partitions. The batches keep their offsets
//! and leader epochs.
//!
//! Each batch is appended only if the log still ends where the previous batch ended. So two writers
//! need no queue: the slower one is refused.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_broker_control::Submit;
use streambus_metadata::commands::PrepareMirror;
use streambus_metadata::tables::SkippedProducerIds;
use streambus_metadata::tables::mirror_steps::SOURCE_EPOCH_MAX;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::mirror::{MirrorState, RESET_PRODUCER};
use streambus_proto::records::{BatchView, Batches, EndTransactionMarker, RecordsError};
use streambus_shards::{Buf, Instant};
use streambus_storage::{AppendError, Lane, PartitionKey};
use streambus_telemetry::CoreMetrics;

use super::owners::{AboutPartition, CORE_ENDED, Question};
use super::{AppendRefusal, Ask, DeleteRecords};
use crate::Messenger;
use crate::append::{Appender, Goal};
use crate::error;
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::replicas::{LeaderSide, LogCuts, OFFSET_MAX};
use crate::upkeep::Space;
use crate::waiters::End;
use crate::{LongWork, Shard};

/// Batches to append, for the partitions of one core.
#[derive(Debug)]
pub struct AppendMirrored(Vec<MirroredBatches>);

/// The batches for one partition.
#[derive(Debug)]
pub struct MirroredBatches {
    /// The partition.
    pub key: PartitionKey,
    /// Where the log must end before the append. `None` appends nothing, and only asks for the
    /// [`MirrorPosition`].
    pub expected_end: Option<Offset>,
    /// The source's log start. An empty log moves there, or to the first batch if that is earlier.
    pub log_start: Option<Offset>,
    /// The records before this offset are deleted, if there is a `deadline`.
    pub trim_before: Option<Offset>,
    /// Whole batches.
    pub records: Buf,
    /// How long to wait for the commit. `None` does not wait.
    pub deadline: Option<Instant>,
}

/// The offsets of a mirrored partition.
#[derive(Debug, Clone, Copy)]
pub struct MirrorPosition {
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The leader epoch of the last batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
}

/// The outcome for one partition.
#[derive(Debug)]
pub struct MirrorOutcome {
    /// Whether all batches were appended.
    pub result: Result<(), AppendRefusal>,
    /// The partition's offsets afterwards, if this node leads it.
    pub position: Option<MirrorPosition>,
}

impl AboutPartition for MirroredBatches {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

impl Ask for AppendMirrored {
    /// In the order of the partitions.
    type Answer = Vec<MirrorOutcome>;

    async fn run(self, shard: Rc<Shard>) -> Vec<MirrorOutcome> {
        let items = self.0;
        let mirrors = &shard.writers.mirrors;
        let mut work = LongWork::default();
        let mut preparations = Preparations::default();
        let mut checked = Vec::with_capacity(items.len());
        for item in &items {
            checked.push(mirrors.check(item, &mut preparations, &mut work).await);
        }
        for command in preparations.into_commands() {
            // If this fails, the batches that needed it are refused below.
            let _ = shard.messenger.submit(command.into()).await;
        }
        // Append all before waiting for any, so that they share a commit.
        let mut goals = Vec::with_capacity(items.len());
        for (item, checked) in items.iter().zip(checked) {
            goals.push(match checked {
                Ok(()) => mirrors.append_checked(item, &mut work).await,
                Err(refusal) => Err(refusal),
            });
        }
        let mut outcomes = Vec::with_capacity(items.len());
        for (item, goal) in items.iter().zip(goals) {
            let mut result = match goal {
                Ok(goal) if item.deadline.is_some() => mirrors.await_commit(goal).await,
                other => other.map(drop),
            };
            if result.is_ok() {
                result = follow_log_start(&shard, item).await;
            }
            let position = shard
                .partitions
                .led(item.key)
                .map(|led| position_of(&led, item.key));
            if result.is_ok() && position.is_none() {
                result = Err(ErrorCode::NotLeaderOrFollower.into());
            }
            outcomes.push(MirrorOutcome { result, position });
            work.yield_if_needed().await;
        }
        outcomes
    }
}

/// Moves a mirror's log start to that of its source, if the request asks for that.
///
/// Unlike a client's `DeleteRecords`, this works on a compacted topic: the source may have had
/// another `cleanup.policy` when it deleted those records.
async fn follow_log_start(shard: &Rc<Shard>, item: &MirroredBatches) -> Result<(), AppendRefusal> {
    let (Some(start), Some(deadline)) = (item.trim_before, item.deadline) else {
        return Ok(());
    };
    let key = item.key;
    let before = start.0;
    let state = shard.partitions.led(key).map(|led| led.mirror.state);
    if state.is_some_and(|state| !state.is_mirror()) {
        return Err(ErrorCode::PolicyViolation.into());
    }
    let deletion = DeleteRecords {
        key,
        before,
        deadline,
    };
    deletion.answer(shard).await?;
    Ok(())
}

/// What the controller must do before some batches are appended: raise the partitions' leader
/// epochs to those of the batches, and reserve the source's producer ids.
#[derive(Default)]
struct Preparations(BTreeMap<TopicId, PrepareMirror>);

impl Preparations {
    fn for_topic(&mut self, id: TopicId) -> &mut PrepareMirror {
        self.0.entry(id).or_insert_with(|| PrepareMirror {
            id,
            epochs: Vec::new(),
            producers: None,
        })
    }

    fn into_commands(self) -> impl Iterator<Item = PrepareMirror> {
        self.0.into_values().map(|mut command| {
            command.epochs.sort_unstable();
            command
        })
    }
}

/// The smallest range of producer ids that contains `range`, and the ids from `first` to `last`.
fn widen(range: Option<(i64, i64)>, first: i64, last: i64) -> (i64, i64) {
    match range {
        Some((lowest, highest)) => (lowest.min(first), highest.max(last)),
        None => (first, last),
    }
}

fn position_of(led: &HostedPartition, key: PartitionKey) -> MirrorPosition {
    let log_end = led.partition.log_end();
    MirrorPosition {
        log_start: led.log_start(),
        log_end,
        last_epoch: led.tail_at(key, log_end).epoch,
        high_watermark: led.partition.high_watermark(),
        last_stable_offset: led.partition.last_stable_offset(),
    }
}

/// Checks a batch's checksum, and the base offset and leader epoch, which the checksum does not
/// cover. A marker must be readable. Other records are not validated.
fn check_batch(batch: &BatchView<'_>, from: Offset) -> Result<(), RecordsError> {
    batch.verify()?;
    if !(from.0..OFFSET_MAX).contains(&batch.base_offset().0) {
        return Err(RecordsError::Invalid("it begins before the end of the log"));
    }
    if !(0..=SOURCE_EPOCH_MAX).contains(&batch.partition_leader_epoch().0) {
        return Err(RecordsError::Invalid("leader epoch out of range"));
    }
    EndTransactionMarker::of_batch(batch).map(drop)
}

fn invalid_batch(after: Offset, why: &dyn std::fmt::Display) -> AppendRefusal {
    let message = format!("the batch for offset {after} is refused: {why}");
    AppendRefusal::new(ErrorCode::InvalidRecord, message)
}

/// The id of a batch's producer. `None` for the marker that resets all producers.
fn producer_of(batch: &BatchView<'_>) -> Option<i64> {
    let is_reset = |id| id == RESET_PRODUCER && batch.attributes().is_control();
    let producer = batch.producer_id().filter(|id| !is_reset(*id));
    producer.map(|id| id.0)
}

/// Appends a source's batches to the mirrored partitions that this core leads.
pub struct MirrorWriter {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
    space: Rc<Space>,
    metrics: Rc<CoreMetrics>,
    producers: Rc<KnownProducers>,
    appender: Rc<Appender>,
    cuts: Rc<LogCuts>,
    leader: Rc<LeaderSide>,
}

impl MirrorWriter {
    pub(crate) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        appender: &Rc<Appender>,
        cuts: &Rc<LogCuts>,
        leader: &Rc<LeaderSide>,
    ) -> MirrorWriter {
        MirrorWriter {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
            space: Rc::clone(&base.space),
            metrics: Rc::clone(&base.metrics),
            producers: Rc::clone(producers),
            appender: Rc::clone(appender),
            cuts: Rc::clone(cuts),
            leader: Rc::clone(leader),
        }
    }

    /// Checks that this core leads the partition, that its topic is mirroring, and that its log
    /// ends at `end`. Without `end`, any topic passes that producers can't write to.
    fn admit(&self, key: PartitionKey, end: Option<Offset>) -> Result<(), AppendRefusal> {
        let led = self
            .partitions
            .led(key)
            .filter(|led| self.lease.may_append(led));
        let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let state = led.mirror.state;
        if state == MirrorState::Writable || (end.is_some() && state != MirrorState::Mirroring) {
            let message = format!("the topic is {state}, and takes no mirrored batches");
            return Err(AppendRefusal::new(ErrorCode::PolicyViolation, message));
        }
        let log_end = led.partition.log_end();
        if end.is_some_and(|end| end != log_end) {
            let message = format!("the log ends at offset {log_end}");
            return Err(AppendRefusal::new(ErrorCode::OffsetOutOfRange, message));
        }
        Ok(())
    }

    /// Checks all batches for a partition, and adds what they need from the controller to
    /// `preparations`.
    async fn check(
        &self,
        item: &MirroredBatches,
        preparations: &mut Preparations,
        work: &mut LongWork,
    ) -> Result<(), AppendRefusal> {
        let key = item.key;
        work.yield_if_needed().await;
        self.admit(key, item.expected_end)?;
        let Some(mut end) = item.expected_end else {
            return Ok(());
        };
        let mut epoch_max = LeaderEpoch(0);
        let mut producer_ids = None;
        for batch in Batches::new(&item.records) {
            let batch = batch.map_err(|error| invalid_batch(end, &error))?;
            check_batch(&batch, end).map_err(|error| invalid_batch(end, &error))?;
            end = batch.next_offset();
            epoch_max = epoch_max.max(batch.partition_leader_epoch());
            if let Some(id) = producer_of(&batch) {
                producer_ids = Some(widen(producer_ids, id, id));
            }
            work.yield_if_needed().await;
        }
        let current_epoch = self.partitions.get(key).map(|hosted| hosted.role().epoch());
        if current_epoch.is_some_and(|current| current < epoch_max) {
            let command = preparations.for_topic(key.topic);
            command.epochs.push((key.index, epoch_max.0));
        }
        if let Some((first, last)) = producer_ids
            && !self.allows_producers(key, first, last)
        {
            let command = preparations.for_topic(key.topic);
            command.producers = Some(widen(command.producers, first, last));
        }
        Ok(())
    }

    /// Whether the mirror's batches may have the producer ids from `first` to `last`.
    fn allows_producers(&self, key: PartitionKey, first: i64, last: i64) -> bool {
        self.image
            .with(|image| SkippedProducerIds::allows(image, key.topic, first..=last))
    }

    /// Appends batches that have passed [`MirrorWriter::check`]. Returns the goal of their commit.
    async fn append_checked(
        &self,
        item: &MirroredBatches,
        work: &mut LongWork,
    ) -> Result<Goal, AppendRefusal> {
        let key = item.key;
        if let Some(expected) = item.expected_end {
            let mut end = self.start_empty_log(item, expected).await?;
            for batch in Batches::new(&item.records).flatten() {
                while let Some(full_lane) = self.try_append(key, end, &batch)? {
                    self.space.wait_for_room(&full_lane).await?;
                }
                end = batch.next_offset();
                work.yield_if_needed().await;
            }
            self.admit(key, Some(end))?;
        }
        let led = self.partitions.led(key);
        let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
        Ok(Goal {
            key,
            leader_epoch: led.partition.leader_epoch(),
            end: End::HighWatermark,
            offset: led.partition.log_end(),
            deadline: item.deadline,
        })
    }

    /// Moves an empty log forward to the source's log start. Returns where the log ends then.
    async fn start_empty_log(
        &self,
        item: &MirroredBatches,
        end: Offset,
    ) -> Result<Offset, AppendRefusal> {
        let first_batch = Batches::new(&item.records).flatten().next();
        let start_max = first_batch.map_or(Offset(OFFSET_MAX - 1), |batch| batch.base_offset());
        let start = item.log_start.map_or(end, |start| start.min(start_max));
        self.admit(item.key, Some(end))?;
        let log_start = self
            .partitions
            .get(item.key)
            .map(|hosted| hosted.log_start());
        let is_empty = log_start == Some(end);
        if start <= end || !is_empty {
            return Ok(end);
        }
        self.cuts.restart_led_log(item.key, start).await?;
        // Without a batch, no commit shows that the followers have moved too.
        if let Some(deadline) = item.deadline.filter(|_| item.records.is_empty()) {
            self.leader
                .await_agreement(item.key, false, deadline)
                .await?;
        }
        Ok(start)
    }

    /// Tries to append a batch to a log that ends at `end`. Returns its lane if the lane is full.
    fn try_append(
        &self,
        key: PartitionKey,
        end: Offset,
        batch: &BatchView<'_>,
    ) -> Result<Option<Rc<Lane>>, AppendRefusal> {
        self.admit(key, Some(end))?;
        let led = self.partitions.led_mut(key);
        let mut led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let is_prepared = batch.partition_leader_epoch() <= led.partition.leader_epoch()
            && producer_of(batch).is_none_or(|id| self.allows_producers(key, id, id));
        if !is_prepared {
            let message = "the controller has not answered; send the batches again".to_owned();
            return Err(AppendRefusal::new(ErrorCode::RequestTimedOut, message));
        }
        if let Some(refusal) = self.space.refusal(led.lane(), &self.metrics) {
            return Err(refusal);
        }
        if !led.has_enough_replicas() {
            return Err(ErrorCode::NotEnoughReplicas.into());
        }
        match led.lane().append_replica(key, batch) {
            Ok(ends) => assert_eq!(ends.end, batch.next_offset(), "the lane of {key}"),
            Err(AppendError::Full) => return Ok(Some(Rc::clone(led.lane()))),
            Err(back @ AppendError::EpochGoesBack { .. }) => return Err(invalid_batch(end, &back)),
            Err(other) => {
                let code = error::of_append(&other);
                return Err(AppendRefusal::new(code, other.to_string()));
            }
        }
        let marker = EndTransactionMarker::of_batch(batch).ok().flatten();
        let header = batch.header();
        let at_ms = self.producers.time_of_copy(&header);
        let is_new = led.partition.copied(&header, marker, at_ms);
        let records = batch.record_count().unsigned_abs();
        led.figures()
            .appended(batch.as_bytes().len() as u64, records.into());
        drop(led);
        if let Some(producer) = batch.producer_id().filter(|_| is_new) {
            self.producers.entered(key, producer, at_ms);
            self.producers.enforce_memory_limit();
        }
        Ok(None)
    }

    async fn await_commit(&self, goal: Goal) -> Result<(), AppendRefusal> {
        if planted::on("mirror-acknowledges-early") {
            return Ok(());
        }
        self.appender.await_goal(goal).await
    }
}

/// Appends mirrored batches to partitions on any core of this node.
pub async fn append_mirrored(
    messenger: &Messenger,
    items: Vec<MirroredBatches>,
) -> Vec<MirrorOutcome> {
    let by_owner = messenger.by_owner(items).await;
    let stopped = || MirrorOutcome {
        result: Err(CORE_ENDED.into()),
        position: None,
    };
    messenger
        .ask_owners(by_owner, AppendMirrored, stopped)
        .await
}
