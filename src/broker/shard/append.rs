//! Appending: from a produced batch to a committed one.
//!
//! There are two steps. [`append_here`] checks each batch and gives it to its lane.
//! [`Appender::committed_in_stages`] waits for the sync that covers the batch. Many requests share
//! one sync.
//!
//! Two things can delay the first step. Each has a [`Line`], a queue that keeps batches in order:
//!
//! * A batch whose records must be scanned waits in the line of its partition.
//! * A batch whose lane is full waits in the line of the lane.
//!
//! `verify.rs` and `scans.rs` have further queues.

mod commit;
mod races;

use std::ops::{ControlFlow, Range};
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::{self, BatchView};
use streambus_proto::validation::TopicValidation;
use streambus_rules::lease::Certainty;
use streambus_rules::partition::conditions::{BatchConditions, ConditionRefusal};
use streambus_rules::partition::refusals::TopicRef;
use streambus_rules::partition::{Admission, BatchFacts, Partition, Verification};
use streambus_settings::topics::TimestampSource;
use streambus_shards::sync::{Line, Place};
use streambus_shards::{Instant, LastingTask, now, spawn, wall_ms};
use streambus_storage::{AppendError, Lane, PartitionKey};
use streambus_telemetry::CoreMetrics;

use super::asks::{Acks, AppendItem, AppendOrigin, AppendReceipt, AppendRefusal};
use super::commit_times::CommitTimes;
use super::conditions::conditions_at_once;
use super::hosted::{HostedPartition, Partitions};
use super::image::CoreImage;
use super::inspect::{
    InspectionOutcome, SoundBatch, inspect, inspect_coordinator_batch, too_large,
};
use super::lease::NodeLease;
use super::lifecycle::Lifecycle;
use super::parts::BaseParts;
use super::producers::KnownProducers;
use super::refused::RefusedBatches;
use super::replicas::Caching;
use super::scans::Scans;
use super::tenant_header::passes_at_once;
use super::upkeep::Space;
use super::validation::{RETRY, SchemaChecks};
use super::waiters::End;
use super::{LongWork, Shard, verify};
use crate::error;

/// The most small batches of one request that are scanned without a yield, in about half a
/// millisecond together. Further batches wait in the lines of their partitions.
const SCANS_AT_ONCE_MAX: usize = 5;

/// The bytes of batches that are checked and appended without a yield, in about half a millisecond.
/// Most clients send no larger requests. One batch is never split.
const STEP_BYTES: usize = 1 << 20;
/// The fixed cost of a batch, which counts towards [`STEP_BYTES`] in addition to its size.
const BATCH_OVERHEAD_BYTES: usize = 1 << 10;

/// The state of a batch after the first step of its append.
#[derive(Debug)]
pub(super) enum AppendState {
    /// The batch was refused. None of its records was appended.
    Refused(AppendRefusal),
    /// The batch is in the log. For a duplicate, the original is.
    Committing {
        /// What the partition must reach before the client gets the receipt.
        goal: Goal,
        /// The answer for the client.
        receipt: AppendReceipt,
    },
    /// As `Committing`, for a duplicate that can be answered only after a read of the log.
    Duplicate(Box<DuplicateLookup>),
}

/// A batch that its producer has sent again, and whose original must be looked up in the log: for
/// its `LogAppendTime`, or for the outcome of its transaction.
#[derive(Debug)]
pub(super) struct DuplicateLookup {
    /// What the original waits for.
    goal: Goal,
    /// The receipt of the original, still without its append time.
    receipt: AppendReceipt,
    /// The producer, if the transaction of the original has ended. It may have been aborted.
    ended_transaction_of: Option<ProducerId>,
}

/// The offset that a partition must reach before a batch or a marker is acknowledged.
#[derive(Debug, Clone, Copy)]
pub(super) struct Goal {
    pub(super) key: PartitionKey,
    /// The leader epoch of the append. The wait fails if this core has not led ever since, because
    /// another leader may have truncated the log.
    pub(super) leader_epoch: LeaderEpoch,
    /// Which end of the partition must reach `offset`.
    pub(super) end: End,
    /// The offset after the last record of the batch.
    pub(super) offset: Offset,
    /// When to give up waiting for other nodes.
    pub(super) deadline: Option<Instant>,
}

/// A batch whose first step has begun.
#[derive(Debug)]
pub(super) enum AppendProgress {
    /// The batch is in the log, or refused.
    Done(AppendState),
    /// The batch waits in a line: for room in its lane, for a scan of its records, for the
    /// verification of its transaction, or behind an earlier batch. It stays in line when its
    /// client disconnects, because later batches of the same producer may follow it.
    InLine(LastingTask<AppendState>),
}

/// A batch that has passed [`Appender::check_batch`], with the checks that remain.
pub(super) struct CheckedBatch {
    pub(super) inspected: InspectionOutcome,
    /// The checks of schemas or of the tenant that its records must still pass.
    validation: Option<Rc<TopicValidation>>,
    /// Whether the topic has `append.conditions`, and the records' headers must still be read.
    has_unread_conditions: bool,
    lane: Rc<Lane>,
    partition_line: Rc<Line>,
}

impl AppendState {
    fn refused(code: ErrorCode, message: String) -> AppendState {
        AppendState::Refused(AppendRefusal::new(code, message))
    }
}

impl AppendProgress {
    /// Waits until the batch is in the log or refused.
    pub(super) async fn done(self) -> AppendState {
        match self {
            AppendProgress::Done(state) => state,
            AppendProgress::InLine(task) => task.await,
        }
    }
}

/// Appends the batches of producers and coordinators, and waits for their commits.
pub(super) struct Appender {
    /// The queue of appends that other cores have sent. A later one must not overtake a large one.
    remote_appends: Rc<Line>,
    /// The times of recent commits, from which a traced request gets its stages.
    commit_times: CommitTimes,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
    lifecycle: Rc<Lifecycle>,
    space: Rc<Space>,
    metrics: Rc<CoreMetrics>,
    refused: Rc<RefusedBatches>,
    scans: Rc<Scans>,
    producers: Rc<KnownProducers>,
    validation: Rc<SchemaChecks>,
}

impl Appender {
    pub(super) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        validation: &Rc<SchemaChecks>,
    ) -> Appender {
        Appender {
            remote_appends: Rc::default(),
            commit_times: CommitTimes::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
            lifecycle: Rc::clone(&base.lifecycle),
            space: Rc::clone(&base.space),
            metrics: Rc::clone(&base.metrics),
            refused: Rc::clone(&base.refused),
            scans: Rc::clone(&base.scans),
            producers: Rc::clone(producers),
            validation: Rc::clone(validation),
        }
    }

    /// Appends a checked batch at once if nothing delays it. Otherwise queues the batch, and spawns
    /// a task that appends it in its turn.
    pub(super) fn append_or_queue(
        self: &Rc<Self>,
        item: &AppendItem,
        checked: CheckedBatch,
    ) -> AppendProgress {
        let CheckedBatch {
            inspected,
            validation,
            has_unread_conditions,
            lane,
            partition_line,
        } = checked;
        let appender = Rc::clone(self);
        let mut is_next_in_partition = partition_line.is_empty();
        let mut is_next_in_lane = lane.line().is_empty();
        if planted::on("overtake-the-line") {
            is_next_in_partition = true;
            is_next_in_lane = true;
        }
        match inspected {
            // The usual case: all checks are done, so only a full lane can delay the batch.
            InspectionOutcome::Sound(batch)
                if is_next_in_partition && validation.is_none() && !has_unread_conditions =>
            {
                if is_next_in_lane && let Ok(state) = self.try_append(item, &batch) {
                    return AppendProgress::Done(state);
                }
                let place = lane.line().join();
                let item = item.clone();
                let task =
                    spawn(async move { appender.append_from_line(&item, &batch, place).await });
                AppendProgress::InLine(task.lasting())
            }
            inspected => {
                let place = partition_line.join();
                let item = item.clone();
                let task = spawn(async move {
                    place.first().await;
                    // The validation is boxed, so that the tasks of other topics stay small.
                    if let Some(topic) = validation
                        && let Err(refusal) =
                            Box::pin(appender.validation.validate(&item, topic, &lane)).await
                    {
                        return appender.refuse_unvalidated(&item, &inspected, refusal);
                    }
                    let mut conditions = None;
                    if has_unread_conditions {
                        match Box::pin(appender.read_conditions(&item, &lane)).await {
                            Ok(read) => conditions = Some(read),
                            Err(refusal) => return AppendState::Refused(refusal),
                        }
                    }
                    appender
                        .scan_and_append(&item, inspected, conditions, &lane)
                        .await
                });
                AppendProgress::InLine(task.lasting())
            }
        }
    }

    /// Checks a batch for damage, and against the topic's settings. Producer epochs and sequences
    /// are checked later, in [`Appender::try_append`]. Call this once for each batch, because the
    /// checksum reads all its bytes.
    fn check_batch(
        &self,
        item: &AppendItem,
        scans_left: &mut usize,
    ) -> Result<CheckedBatch, AppendRefusal> {
        let Some(led) = self.partitions.led(item.key) else {
            return Err(self.refuse_as_not_leader(item));
        };
        if let Some(refusal) = mirror_refusal(&led) {
            return Err(refusal);
        }
        let mut inspected = match item.origin {
            AppendOrigin::Client | AppendOrigin::ClientAt(_) if led.is_internal() => {
                return Err(ErrorCode::InvalidTopicException.into());
            }
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                let file_bytes_max = led.lane().batch_bytes_max();
                inspect(
                    &item.records,
                    led.settings(),
                    file_bytes_max,
                    wall_ms(),
                    scans_left,
                )?
            }
            AppendOrigin::Coordinator(_) => {
                InspectionOutcome::Sound(inspect_coordinator_batch(&item.records)?)
            }
        };
        let mut has_unread_conditions = led.conditions.is_on();
        if has_unread_conditions {
            // Refuse a transactional batch before its verification adds the partition to the
            // transaction. Otherwise the transaction's marker would take an offset here.
            let mut is_transactional = inspected.transactional_facts().is_some();
            if planted::on("conditions-in-transactions") {
                is_transactional = false;
            }
            if is_transactional {
                return Err(ConditionRefusal::Transactional.into());
            }
            if let InspectionOutcome::Sound(batch) = &mut inspected {
                batch.conditions = conditions_at_once(&item.records);
                has_unread_conditions = batch.conditions.is_none();
            }
        }
        let validation = led.validation().cloned();
        let validation =
            validation.filter(|topic| !led.is_internal() && !passes_at_once(topic, &item.records));
        Ok(CheckedBatch {
            inspected,
            has_unread_conditions,
            validation,
            lane: Rc::clone(led.lane()),
            partition_line: Rc::clone(led.line()),
        })
    }

    /// Whether another leader may have taken over, so that this log may lack its records. A refusal
    /// that depends on this log must then be retriable. Otherwise the producer would give up a
    /// valid batch.
    fn may_miss_records(&self, led: &HostedPartition) -> bool {
        if planted::on("refuse-in-doubt") {
            return false;
        }
        self.lease.certainty_of(led) != Certainty::Sure
    }

    /// Refuses a batch that has not passed validation. If the refusal is retriable and the batch
    /// was the next of its producer, no later batch may take its place.
    fn refuse_unvalidated(
        &self,
        item: &AppendItem,
        inspected: &InspectionOutcome,
        refusal: AppendRefusal,
    ) -> AppendState {
        if refusal.code == RETRY
            && let Some(facts) = inspected.facts()
            && let Some(mut led) = self.partitions.led_mut(item.key)
            && let Admission::Append { .. } =
                admit_batch(&led.partition, item.origin, &facts, usize::MAX)
        {
            return self.refuse_for_retry(&mut led, item, &facts, refusal);
        }
        AppendState::Refused(refusal)
    }

    /// Appends the first batch in the line of its partition. Scans its records first, if
    /// [`inspect`] has left that undone. `conditions` are those that were read in the line.
    async fn scan_and_append(
        &self,
        item: &AppendItem,
        inspected: InspectionOutcome,
        conditions: Option<Box<BatchConditions>>,
        lane: &Rc<Lane>,
    ) -> AppendState {
        // The turn bounds the memory of scans, so it is held until the batch is in the log.
        let (mut batch, _scan_turn) = match inspected {
            InspectionOutcome::Sound(batch) => (batch, None),
            InspectionOutcome::NeedsScan(inspection) => {
                let scan = self.scans.scan(item.connection, &inspection, lane);
                match scan.await {
                    Ok(scanned) => scanned,
                    Err(refusal) => return AppendState::Refused(refusal),
                }
            }
        };
        batch.conditions = batch.conditions.or(conditions);
        if lane.line().is_empty()
            && let Ok(state) = self.try_append(item, &batch)
        {
            return state;
        }
        let place = lane.line().join();
        self.append_from_line(item, &batch, place).await
    }

    /// Appends a batch that has a place in the lane's line, once it is first and the lane has room.
    async fn append_from_line(
        &self,
        item: &AppendItem,
        batch: &SoundBatch,
        place: Place,
    ) -> AppendState {
        if !planted::on("overtake-the-line") {
            place.first().await;
        }
        loop {
            match self.try_append(item, batch) {
                Ok(state) => return state,
                Err(lane) => {
                    if let Err(refusal) = self.space.wait_for_room(&lane).await {
                        let led = self.partitions.led_mut(item.key);
                        return match led {
                            Some(mut led) => {
                                self.refuse_for_retry(&mut led, item, &batch.facts, refusal)
                            }
                            None => AppendState::Refused(self.refuse_as_not_leader(item)),
                        };
                    }
                }
            }
        }
    }

    /// Refuses a batch that its producer will send again, and reserves its place in the sequence.
    ///
    /// For example, with a producer that is new to the partition:
    ///
    /// 1. The batch with sequence 0 is refused, because the disk is full.
    /// 2. Space is freed, and the batch with sequence 5 arrives. It was already in flight.
    /// 3. An unknown producer may begin at any sequence. If the partition accepted 5, the retry of
    ///    0 would be out of order. So this records that 0 must come first.
    fn refuse_for_retry(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        facts: &BatchFacts,
        refusal: AppendRefusal,
    ) -> AppendState {
        self.producers
            .keep_order(&mut led.partition, item.key, facts);
        let topic = TopicRef::Id(item.key.topic);
        self.refused.remember(topic, item.key.index, &item.records);
        AppendState::Refused(refusal)
    }

    /// Checks the batch against the state of its producer, and appends it without waiting.
    ///
    /// A refusal is `Ok` too. `Err` returns the lane if that is full: wait for room, and try again.
    fn try_append(&self, item: &AppendItem, batch: &SoundBatch) -> Result<AppendState, Rc<Lane>> {
        let facts = &batch.facts;
        let led = self.partitions.led_mut(item.key);
        let Some(mut led) =
            led.filter(|led| self.lease.may_append(led) && led.is_open_to(item.origin))
        else {
            return Ok(AppendState::Refused(self.refuse_as_not_leader(item)));
        };
        if let Some(refusal) =
            mirror_refusal(&led).or_else(|| self.overtaking_refusal(&led, item, facts))
        {
            return Ok(AppendState::Refused(refusal));
        }
        // Coordinators bound the size of their own records. A refusal would cost them their state.
        let bytes_max = match item.origin {
            AppendOrigin::Coordinator(_) => usize::MAX,
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                led.settings().message_max_bytes
            }
        };
        if planted::on("check-conditions-first")
            && let Some(refused) = self.refuse_if_condition_unmet(&mut led, item, batch)
        {
            return Ok(refused);
        }
        let state = match admit_batch(&led.partition, item.origin, facts, bytes_max) {
            Admission::Append { base_offset } => {
                // Checked only here, because a duplicate is answered even if the disk has no space.
                if let Some(refusal) = self.retriable_error(&led, item) {
                    return Ok(self.refuse_for_retry(&mut led, item, facts, refusal));
                }
                return self.write(&mut led, item, batch, base_offset);
            }
            Admission::Duplicate {
                mut base_offset,
                end_offset,
            } => {
                if planted::on("retry-at-zero") {
                    base_offset = Offset(0);
                }
                led.duplicate_state(item, base_offset..end_offset, None)
            }
            Admission::DuplicateOfEnded {
                base_offset,
                end_offset,
            } => {
                let producer = facts.producer.expect("it is a duplicate").producer_id;
                led.duplicate_state(item, base_offset..end_offset, Some(producer))
            }
            Admission::ReusedSequence => AppendState::Refused(reused_sequence_refusal()),
            Admission::TooLarge => AppendState::Refused(too_large(facts.size_bytes, bytes_max)),
            Admission::OutOfOrderSequence { expected } => {
                AppendState::Refused(self.out_of_order_refusal(&led, item, expected))
            }
            Admission::FencedProducer => {
                AppendState::refused(ErrorCode::InvalidProducerEpoch, String::new())
            }
            // The batch was verified, but its transaction has ended since.
            Admission::VerifyFirst(_) => AppendState::refused(
                ErrorCode::NotEnoughReplicas,
                "the producer's transaction ended before this batch arrived; send it again"
                    .to_owned(),
            ),
            Admission::OutsideTransaction => AppendState::refused(
                ErrorCode::InvalidTxnState,
                "the producer has a transaction open here, and this batch is not part of it"
                    .to_owned(),
            ),
            Admission::HangingTransaction { start } => AppendState::refused(
                ErrorCode::NotEnoughReplicas,
                format!(
                    "a transaction of this producer that began at offset {start} was never ended; find it with `transaction find-hanging` and abort it"
                ),
            ),
        };
        Ok(state)
    }

    /// Why the batch can't be appended now: the disk is full or hangs, or the ISR is too small.
    fn retriable_error(&self, led: &HostedPartition, item: &AppendItem) -> Option<AppendRefusal> {
        let no_space = match item.origin {
            AppendOrigin::Coordinator(_) => {
                self.space.coordinator_refusal(led.lane(), &self.metrics)
            }
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                self.space.refusal(led.lane(), &self.metrics)
            }
        };
        no_space
            .or_else(|| self.space.hang_refusal(led.lane()))
            .or_else(|| too_few_replicas_refusal(led, item.acks))
    }

    /// The refusal of a batch whose sequence is not the next one.
    fn out_of_order_refusal(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
        expected: i32,
    ) -> AppendRefusal {
        // The previous batch may have been refused with a retriable error. This one then gets such
        // an error too. `OUT_OF_ORDER_SEQUENCE_NUMBER` would make the producer bump its epoch, and
        // in the new epoch it could repeat records that are in the log.
        let mirror_refusal = led.mirror.refusal();
        let preferred = mirror_refusal
            .or_else(|| self.retriable_error(led, item))
            .or_else(|| self.gap_refusal(item, expected))
            .or_else(|| {
                self.may_miss_records(led)
                    .then(|| self.refuse_as_not_leader(item))
            });
        preferred.unwrap_or_else(|| {
            let message = format!("the next sequence of this producer is {expected}");
            AppendRefusal::new(ErrorCode::OutOfOrderSequenceNumber, message)
        })
    }

    /// Writes an admitted batch to the lane, and updates the partition. First stamps the batch with
    /// `LogAppendTime` if the topic uses that, or corrects the largest timestamp in its header.
    /// `Err` returns the lane if that is full.
    fn write(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        batch: &SoundBatch,
        base_offset: Offset,
    ) -> Result<AppendState, Rc<Lane>> {
        // Checked only here, because a topic that has become read-only still answers a duplicate.
        if let Some(refusal) = led.mirror.refusal() {
            return Ok(AppendState::Refused(refusal));
        }
        let key = item.key;
        let facts = &batch.facts;
        let now_ms = self.producers.now_ms();
        if (led.conditions.is_on() || matches!(item.origin, AppendOrigin::ClientAt(_)))
            && let Some(refused) = self.refuse_if_condition_unmet(led, item, batch)
        {
            return Ok(refused);
        }
        let stamps_time = led.stamps_time();
        let mut stamped = Vec::new();
        let mut records: &[u8] = &batch.records;
        if stamps_time {
            stamped.extend_from_slice(records);
            records::set_log_append_time(&mut stamped, now_ms);
            records = &stamped;
        } else if let Some(max_timestamp) = batch.max_timestamp {
            stamped.extend_from_slice(records);
            records::set_max_timestamp(&mut stamped, max_timestamp);
            records = &stamped;
        }
        let mut leader_epoch = led.partition.leader_epoch();
        if planted::on("reuse-offsets-in-their-epoch") {
            leader_epoch = led.tail_at(key, base_offset).epoch.unwrap_or(leader_epoch);
        }
        let stored = BatchView::whole(records).expect("the batch was inspected");
        match led.lane().append(key, leader_epoch, &stored) {
            Ok(ends) => assert_eq!(
                ends.end.0 - i64::from(facts.record_count),
                base_offset.0,
                "the rules and the lane of {key} disagree on its end"
            ),
            Err(AppendError::Full) => return Err(Rc::clone(led.lane())),
            Err(other) => {
                self.producers.keep_order(&mut led.partition, key, facts);
                return Ok(AppendState::refused(
                    error::of_append(&other),
                    other.to_string(),
                ));
            }
        }
        let producer_is_new = led.partition.appended(facts, base_offset, now_ms);
        if let Some(producer) = facts.producer.filter(|_| producer_is_new) {
            self.producers.entered(key, producer.producer_id, now_ms);
        }
        if led.caching() == Caching::On {
            led.partition
                .cache(base_offset, &stored, now().since_start());
        }
        // Replicate at once: followers need not wait until the lane's running commit has ended.
        led.send_up_to(key, led.partition.log_end());
        let record_count = facts.record_count.unsigned_abs();
        led.figures()
            .appended(records.len() as u64, record_count.into());
        if planted::on("show-before-durable") {
            let log_end = led.partition.log_end();
            led.partition.durable(log_end);
            led.partition.advance_high_watermark(log_end);
        }
        Ok(AppendState::Committing {
            goal: led.goal(item, led.partition.log_end()),
            receipt: AppendReceipt {
                base_offset,
                log_append_time_ms: if stamps_time { now_ms } else { -1 },
                log_start: led.log_start(),
                record_count,
            },
        })
    }

    /// Returns `NOT_LEADER_OR_FOLLOWER`, and remembers the batch. If this core leads later, the
    /// producer's next batch must not overtake this one.
    fn refuse_as_not_leader(&self, item: &AppendItem) -> AppendRefusal {
        let topic = TopicRef::Id(item.key.topic);
        self.refused.remember(topic, item.key.index, &item.records);
        ErrorCode::NotLeaderOrFollower.into()
    }

    /// The refusal of a batch that has overtaken an earlier batch of its producer. The error makes
    /// the client send both again, in order. See [`RefusedBatches`] for an example.
    fn overtaking_refusal(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
        facts: &BatchFacts,
    ) -> Option<AppendRefusal> {
        let producer = facts.producer.as_ref()?;
        let base_sequence = producer.base_sequence?;
        if planted::on("overtake-a-refused-batch") {
            return None;
        }
        if led.partition.producers().knows(producer.producer_id) {
            return None;
        }
        let refused_here = self
            .image
            .with(|image| self.refused.awaited(image, item.key, &item.records));
        let first = item.awaited.into_iter().chain(refused_here).min()?;
        let message = format!(
            "sequence {first} of this producer was refused before the partition was here and has to come before {base_sequence}; send both again"
        );
        Some(AppendRefusal::new(ErrorCode::NotLeaderOrFollower, message))
    }

    /// The refusal of an out-of-order batch, if this core has refused the `expected` sequence. The
    /// error makes the client send both batches again.
    fn gap_refusal(&self, item: &AppendItem, expected: i32) -> Option<AppendRefusal> {
        let key = item.key;
        let refused = &self.refused;
        let was_refused = self.image.with(|image| {
            let topic = image.topic_by_id(key.topic);
            topic.is_some_and(|topic| refused.includes(topic, key.index, &item.records, expected))
        });
        let message = format!("sequence {expected} of this producer was refused; send both again");
        was_refused.then(|| AppendRefusal::new(ErrorCode::NotLeaderOrFollower, message))
    }

    /// Queues a request of another core behind the earlier ones.
    pub(super) fn join_remote_line(&self) -> Place {
        self.remote_appends.join()
    }

    /// Records a commit that has just ended, for the stages of traced requests.
    pub(super) fn trace_commit(&self, sync: Duration) {
        self.commit_times.record(now(), sync);
    }

    /// The number of connections with batches that wait for a scan.
    #[cfg(test)]
    pub(super) fn scanning_connections(&self) -> usize {
        self.scans.connections()
    }
}

/// Checks one batch and appends it, or puts it into a line. Batches of one partition are
/// appended in the order of these calls. While the disk has no space, batches in line are
/// refused when it is their turn. `scans_left` is as for [`inspect`].
pub(super) fn begin_append(
    shard: &Rc<Shard>,
    item: &AppendItem,
    scans_left: &mut usize,
) -> AppendProgress {
    let appender = &shard.writers.appender;
    let checked = match appender.check_batch(item, scans_left) {
        Ok(checked) => checked,
        Err(refusal) => return AppendProgress::Done(AppendState::Refused(refusal)),
    };
    match verify::queue_if_unverified(shard, item, checked) {
        ControlFlow::Break(queued) => queued,
        ControlFlow::Continue(checked) => appender.append_or_queue(item, checked),
    }
}

/// Appends batches to this core's partitions, in order. Returns when each is in its log or refused.
///
/// A large request yields between batches, and a later request must not overtake it then. A
/// connection ensures that by reading no request meanwhile. A request from another core holds
/// `turn`, its place in the line of [`Appender::join_remote_line`].
pub(super) async fn append_here(
    shard: &Rc<Shard>,
    items: &[AppendItem],
    turn: Option<Place>,
) -> Vec<AppendState> {
    shard.writers.producers.enforce_memory_limit();
    let mut scans_left = SCANS_AT_ONCE_MAX;
    let mut work = LongWork::default();
    let mut step_bytes = 0;
    // Every batch is appended or queued before this waits for any. So a queued batch delays no
    // other partition, and the next request can't overtake it.
    let mut begun = Vec::with_capacity(items.len());
    for item in items {
        if step_bytes > STEP_BYTES {
            work.yield_now().await;
            step_bytes = 0;
        }
        step_bytes += item.records.len() + BATCH_OVERHEAD_BYTES;
        begun.push(begin_append(shard, item, &mut scans_left));
    }
    drop(turn);
    let mut states = Vec::with_capacity(begun.len());
    for progress in begun {
        states.push(progress.done().await);
    }
    states
}

impl HostedPartition {
    /// Whether this writer may append now. A coordinator writes only in its own leader epoch,
    /// because its successor may have replayed the log already.
    fn is_open_to(&self, origin: AppendOrigin) -> bool {
        match origin {
            AppendOrigin::Coordinator(epoch) => epoch == self.partition.leader_epoch(),
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                true
            }
        }
    }

    fn stamps_time(&self) -> bool {
        self.settings().message_timestamp_type == TimestampSource::LogAppendTime
    }

    /// The state of a duplicate whose original has these offsets. See [`DuplicateLookup`] for
    /// `ended_transaction_of`.
    fn duplicate_state(
        &self,
        item: &AppendItem,
        offsets: Range<Offset>,
        ended_transaction_of: Option<ProducerId>,
    ) -> AppendState {
        let receipt = AppendReceipt {
            base_offset: offsets.start,
            log_append_time_ms: -1,
            log_start: self.log_start(),
            record_count: 0,
        };
        let goal = self.goal(item, offsets.end);
        if ended_transaction_of.is_some() || self.stamps_time() {
            return AppendState::Duplicate(Box::new(DuplicateLookup {
                goal,
                receipt,
                ended_transaction_of,
            }));
        }
        AppendState::Committing { goal, receipt }
    }

    /// What a batch waits for before it is acknowledged. `offset` follows its last record.
    fn goal(&self, item: &AppendItem, offset: Offset) -> Goal {
        Goal {
            key: item.key,
            leader_epoch: self.partition.leader_epoch(),
            end: self.acknowledged_by(item.acks),
            offset,
            deadline: match item.acks {
                // Without other replicas, the wait is only for this node's disk, and has no limit.
                Acks::All { deadline } if self.is_replicated() => deadline,
                Acks::All { .. } | Acks::Leader => None,
            },
        }
    }
}

/// The refusal of a producer's batch if the topic is a mirror. Check this before the sequence:
/// otherwise the batch could count as a duplicate of a mirrored one.
fn mirror_refusal(led: &HostedPartition) -> Option<AppendRefusal> {
    let is_mirror = led.mirror.state.is_mirror();
    is_mirror.then(|| led.mirror.refusal()).flatten()
}

/// The refusal of a batch with `acks=all` while too few replicas are in sync.
fn too_few_replicas_refusal(led: &HostedPartition, acks: Acks) -> Option<AppendRefusal> {
    let is_refused = matches!(acks, Acks::All { .. }) && !led.has_enough_replicas();
    is_refused.then(|| ErrorCode::NotEnoughReplicas.into())
}

/// Whether the partition accepts a batch, given what is known of its transaction.
fn admit_batch(
    partition: &Partition,
    origin: AppendOrigin,
    facts: &BatchFacts,
    bytes_max: usize,
) -> Admission {
    if let AppendOrigin::VerifiedClient(verified) = origin {
        return partition.admit_verified(facts, bytes_max, verified);
    }
    match partition.admit(facts, bytes_max) {
        // The batch holds offsets that a transaction commits. The group coordinator has already
        // verified that transaction.
        Admission::VerifyFirst(asked) if matches!(origin, AppendOrigin::Coordinator(_)) => {
            let verified = Verification {
                asked,
                epoch_is_new: false,
            };
            partition.admit_verified(facts, bytes_max, verified)
        }
        admission => admission,
    }
}

/// See [`Admission::ReusedSequence`].
fn reused_sequence_refusal() -> AppendRefusal {
    let message = "an earlier transaction of this producer has used this sequence; abort the transaction, and begin it again";
    AppendRefusal::new(ErrorCode::UnknownProducerId, message.to_owned())
}
