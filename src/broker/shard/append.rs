//! Appending: from a produced batch to a committed one.
//!
//! There are two steps. [`append_here`] checks each batch and gives it to its lane.
//! [`Appender::committed`] waits for the sync that covers it; many requests share one sync.
//!
//! Two things can delay the first step, and each has a queue that keeps batches in order. A batch
//! whose records must be scanned waits in the line of its partition. A batch that finds its lane
//! full waits in the line of the lane. Further queues are in `verify.rs` and `scans.rs`.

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
use super::inspect::{InspectionOutcome, SoundBatch, coordinated, inspect, too_large};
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

/// The most small batches of one request that are decompressed at once, about half a millisecond
/// for all. Further ones wait in line.
const SCANS_AT_ONCE_MAX: usize = 5;

/// The bytes of batches that are checked and appended without a yield, in about half a millisecond.
/// Most clients send no larger requests. One batch is never split.
const STEP_BYTES: usize = 1 << 20;
/// What a batch costs besides its bytes, counted as bytes.
const BATCH_BYTES: usize = 1 << 10;

/// The state of a batch after it was handed in.
#[derive(Debug)]
pub(super) enum AppendState {
    /// Refused; nothing of it was appended.
    Refused(AppendRefusal),
    /// In the log.
    Committing {
        /// When the answer is valid.
        goal: Goal,
        /// The answer for the client.
        appended: AppendReceipt,
    },
    /// As `Committing`, for a repeated batch whose answer needs a look at the log.
    Repeated(Box<Repetition>),
}

/// The goal and the answer of an original, and its producer if its transaction has ended.
type Repetition = (Goal, AppendReceipt, Option<ProducerId>);

/// What a partition must reach before something in its log is acknowledged.
#[derive(Debug, Clone, Copy)]
pub(super) struct Goal {
    pub(super) key: PartitionKey,
    /// The epoch under which this core leads the partition. Another leader may cut the log.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) end: End,
    pub(super) offset: Offset,
    /// When to give up waiting for other nodes.
    pub(super) deadline: Option<Instant>,
}

/// A batch that was handed in.
#[derive(Debug)]
pub(super) enum AppendProgress {
    /// It is in the log, or refused.
    Done(AppendState),
    /// It waits in a line: its lane is full, or its records or those of an earlier batch are being
    /// scanned. It stays in line when its client disconnects, because later batches of the same
    /// producer may follow it.
    InLine(LastingTask<AppendState>),
}

/// A batch that passed the first checks, its lane, and the line of its partition.
pub(super) struct CheckedBatch {
    pub(super) inspected: InspectionOutcome,
    /// What its records must still pass.
    validation: Option<Rc<TopicValidation>>,
    /// Whether the conditions of its records must still be read.
    lacks_conditions: bool,
    lane: Rc<Lane>,
    line: Rc<Line>,
}

impl AppendState {
    fn refused(code: ErrorCode, message: String) -> AppendState {
        AppendState::Refused(AppendRefusal::new(code, message))
    }
}

impl AppendProgress {
    /// Resolves once it is in the log or refused.
    pub(super) async fn done(self) -> AppendState {
        match self {
            AppendProgress::Done(pending) => pending,
            AppendProgress::InLine(task) => task.await,
        }
    }
}

/// Appends the batches of producers and coordinators, and waits for their commits.
pub(super) struct Appender {
    /// The queue of appends that other cores have sent. A later one must not overtake a large one.
    remote_appends: Rc<Line>,
    /// For the stages of traced requests.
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

    /// Appends a batch that passed the first checks, or puts it into a line.
    pub(super) fn begin_judged(
        self: &Rc<Self>,
        item: &AppendItem,
        judged: CheckedBatch,
    ) -> AppendProgress {
        let CheckedBatch {
            inspected,
            validation,
            lacks_conditions,
            lane,
            line,
        } = judged;
        let appender = Rc::clone(self);
        let mut is_next = line.is_empty();
        let mut lane_is_free = lane.line().is_empty();
        if planted::on("overtake-the-line") {
            (is_next, lane_is_free) = (true, true);
        }
        match inspected {
            InspectionOutcome::Sound(batch)
                if is_next && validation.is_none() && !lacks_conditions =>
            {
                if lane_is_free && let Ok(pending) = self.try_append(item, &batch) {
                    return AppendProgress::Done(pending);
                }
                let place = lane.line().join();
                let item = item.clone();
                let turn =
                    spawn(async move { appender.append_from_line(&item, &batch, place).await });
                AppendProgress::InLine(turn.lasting())
            }
            inspected => {
                let place = line.join();
                let item = item.clone();
                let turn = spawn(async move {
                    place.first().await;
                    // Boxed, so that the batches of other topics do not carry its state.
                    if let Some(topic) = validation
                        && let Err(refusal) =
                            Box::pin(appender.validation.validate(&item, topic, &lane)).await
                    {
                        return appender.not_validated(&item, &inspected, refusal);
                    }
                    let mut conditions = None;
                    if lacks_conditions {
                        match Box::pin(appender.read_conditions(&item, &lane)).await {
                            Ok(read) => conditions = Some(read),
                            Err(refusal) => return AppendState::Refused(refusal),
                        }
                    }
                    let looked = (inspected, conditions);
                    appender.append_after_look(&item, looked, &lane).await
                });
                AppendProgress::InLine(turn.lasting())
            }
        }
    }

    /// Checks the batch by itself and against the topic's settings. Called once a batch, since it
    /// reads all of its bytes.
    fn judge(
        &self,
        item: &AppendItem,
        scans_left: &mut usize,
    ) -> Result<CheckedBatch, AppendRefusal> {
        let Some(led) = self.partitions.led(item.key) else {
            return Err(self.not_led(item));
        };
        if let Some(refusal) = mirror_refusal(&led) {
            return Err(refusal);
        }
        let mut inspected = match item.origin {
            AppendOrigin::Client | AppendOrigin::ClientAt(_) if led.is_internal() => {
                return Err(ErrorCode::InvalidTopicException.into());
            }
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                let fits = led.lane().batch_bytes_max();
                inspect(&item.records, led.settings(), fits, wall_ms(), scans_left)?
            }
            AppendOrigin::Coordinator(_) => InspectionOutcome::Sound(coordinated(&item.records)?),
        };
        let mut lacks_conditions = led.conditions.is_on();
        if lacks_conditions {
            // Before the coordinator hears of the partition: its marker would take an offset.
            let mut is_transactional = inspected.transactional().is_some();
            if planted::on("conditions-in-transactions") {
                is_transactional = false;
            }
            if is_transactional {
                return Err(ConditionRefusal::Transactional.into());
            }
            if let InspectionOutcome::Sound(batch) = &mut inspected {
                batch.conditions = conditions_at_once(&item.records);
                lacks_conditions = batch.conditions.is_none();
            }
        }
        Ok(CheckedBatch {
            inspected,
            lacks_conditions,
            validation: { led.validation().cloned() }
                .filter(|topic| !led.is_internal() && !passes_at_once(topic, &item.records)),
            lane: Rc::clone(led.lane()),
            line: Rc::clone(led.line()),
        })
    }

    /// Whether another leader may have taken over. Then a refusal that rests on this log must not
    /// be final: its producer would give up a sound batch.
    fn may_miss_records(&self, led: &HostedPartition) -> bool {
        if planted::on("refuse-in-doubt") {
            return false;
        }
        self.lease.certainty_of(led) != Certainty::Sure
    }

    /// Refuses a batch that has not passed validation. If its producer will send it again, no later
    /// batch may take its place.
    fn not_validated(
        &self,
        item: &AppendItem,
        inspected: &InspectionOutcome,
        refusal: AppendRefusal,
    ) -> AppendState {
        if refusal.code == RETRY
            && let Some(facts) = inspected.facts()
            && let Some(mut led) = self.partitions.led_mut(item.key)
            && let Admission::Append { .. } =
                admission(&led.partition, item.origin, &facts, usize::MAX)
        {
            return self.put_off(&mut led, item, &facts, refusal);
        }
        AppendState::Refused(refusal)
    }

    /// Appends the first batch in the line of its partition, after a scan of its records if that is
    /// needed.
    async fn append_after_look(
        &self,
        item: &AppendItem,
        (inspected, conditions): (InspectionOutcome, Option<Box<BatchConditions>>),
        lane: &Rc<Lane>,
    ) -> AppendState {
        let (mut batch, _turn) = match inspected {
            InspectionOutcome::Sound(batch) => (batch, None),
            InspectionOutcome::Unseen(inspection) => {
                let scan = self.scans.scan(item.connection, &inspection, lane);
                match scan.await {
                    Ok(scanned) => scanned,
                    Err(refusal) => return AppendState::Refused(refusal),
                }
            }
        };
        batch.conditions = batch.conditions.or(conditions);
        if lane.line().is_empty()
            && let Ok(pending) = self.try_append(item, &batch)
        {
            return pending;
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
                Ok(pending) => return pending,
                Err(lane) => {
                    if let Err(refusal) = self.space.wait_for_room(&lane).await {
                        let led = self.partitions.led_mut(item.key);
                        return match led {
                            Some(mut led) => self.put_off(&mut led, item, &batch.facts, refusal),
                            None => AppendState::Refused(self.not_led(item)),
                        };
                    }
                }
            }
        }
    }

    /// Refuses a batch that its producer will send again. No later one may take its place.
    fn put_off(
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

    /// Tries to append a batch. Returns its lane if the lane is full.
    fn try_append(&self, item: &AppendItem, batch: &SoundBatch) -> Result<AppendState, Rc<Lane>> {
        let facts = &batch.facts;
        let led = self.partitions.led_mut(item.key);
        let Some(mut led) =
            led.filter(|led| self.lease.may_append(led) && led.is_open_to(item.origin))
        else {
            return Ok(AppendState::Refused(self.not_led(item)));
        };
        if let Some(refusal) = mirror_refusal(&led).or_else(|| self.overtakes(&led, item, facts)) {
            return Ok(AppendState::Refused(refusal));
        }
        // The rules of coordinators bound their records. A refused one would cost them their state.
        let bytes_max = match item.origin {
            AppendOrigin::Coordinator(_) => usize::MAX,
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                led.settings().message_max_bytes
            }
        };
        if planted::on("check-conditions-first")
            && let Some(refused) = self.unmet_condition(&mut led, item, batch)
        {
            return Ok(refused);
        }
        let pending = match admission(&led.partition, item.origin, facts, bytes_max) {
            Admission::Append { base_offset } => {
                // Checked only here, because a duplicate is answered even if the disk has no space.
                if let Some(refusal) = self.retriable_error(&led, item) {
                    return Ok(self.put_off(&mut led, item, facts, refusal));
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
                led.original(item, base_offset..end_offset, None)
            }
            Admission::DuplicateOfEnded {
                base_offset,
                end_offset,
            } => {
                let producer = facts.producer.expect("it is a duplicate").producer_id;
                led.original(item, base_offset..end_offset, Some(producer))
            }
            Admission::ReusedSequence => AppendState::Refused(reused_sequence()),
            Admission::TooLarge => AppendState::Refused(too_large(facts.size_bytes, bytes_max)),
            Admission::OutOfOrderSequence { expected } => {
                AppendState::Refused(self.out_of_order(&led, item, expected))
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
        Ok(pending)
    }

    /// Why the batch cannot be appended now, if its client should send it again.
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
            .or_else(|| lacks_replicas(led, item.acks))
    }

    /// The refusal of a batch whose sequence is not the next one.
    fn out_of_order(
        &self,
        led: &HostedPartition,
        item: &AppendItem,
        expected: i32,
    ) -> AppendRefusal {
        // If the batch before was refused for a reason that passes, this one is too. A wrong
        // sequence would make the producer begin a new epoch, in which it may repeat records that
        // are in the log.
        let passing = { led.mirror.refusal() }
            .or_else(|| self.retriable_error(led, item))
            .or_else(|| self.follows_refused(item, expected))
            .or_else(|| self.may_miss_records(led).then(|| self.not_led(item)));
        passing.unwrap_or_else(|| {
            let message = format!("the next sequence of this producer is {expected}");
            AppendRefusal::new(ErrorCode::OutOfOrderSequenceNumber, message)
        })
    }

    /// Appends a batch. Stamps the append time first if the topic wants it, or the largest
    /// timestamp if the header is wrong.
    fn write(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        batch: &SoundBatch,
        base_offset: Offset,
    ) -> Result<AppendState, Rc<Lane>> {
        // Only here, because a topic that became read-only still answers a duplicate.
        if let Some(refusal) = led.mirror.refusal() {
            return Ok(AppendState::Refused(refusal));
        }
        let key = item.key;
        let facts = &batch.facts;
        let now_ms = self.producers.now_ms();
        if (led.conditions.is_on() || matches!(item.origin, AppendOrigin::ClientAt(_)))
            && let Some(refused) = self.unmet_condition(led, item, batch)
        {
            return Ok(refused);
        }
        let stamps_time = led.stamps_time();
        let mut replica = Vec::new();
        let mut records: &[u8] = &batch.records;
        if stamps_time {
            replica.extend_from_slice(records);
            records::set_log_append_time(&mut replica, now_ms);
            records = &replica;
        } else if let Some(max_timestamp) = batch.max_timestamp {
            replica.extend_from_slice(records);
            records::set_max_timestamp(&mut replica, max_timestamp);
            records = &replica;
        }
        let mut leader_epoch = led.partition.leader_epoch();
        if planted::on("reuse-offsets-in-their-epoch") {
            leader_epoch = led.tail_at(key, base_offset).epoch.unwrap_or(leader_epoch);
        }
        let stored = BatchView::whole(records).expect("it was looked at before");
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
        // Followers need not wait for the commit before this one.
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
            appended: AppendReceipt {
                base_offset,
                log_append_time_ms: if stamps_time { now_ms } else { -1 },
                log_start: led.log_start(),
                record_count,
            },
        })
    }

    /// The refusal of a batch whose partition this core does not lead.
    fn not_led(&self, item: &AppendItem) -> AppendRefusal {
        let topic = TopicRef::Id(item.key.topic);
        self.refused.remember(topic, item.key.index, &item.records);
        ErrorCode::NotLeaderOrFollower.into()
    }

    /// The refusal of a batch that has overtaken an earlier one of its producer: that one was
    /// refused before the partition was here. The error makes the client send both again, in order.
    fn overtakes(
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
        let here = self
            .image
            .with(|image| self.refused.awaited(image, item.key, &item.records));
        let first = item.awaited.into_iter().chain(here).min()?;
        let message = format!(
            "sequence {first} of this producer was refused before the partition was here and has to come before {base_sequence}; send both again"
        );
        Some(AppendRefusal::new(ErrorCode::NotLeaderOrFollower, message))
    }

    /// The refusal of a batch whose producer has to send a refused one again first.
    fn follows_refused(&self, item: &AppendItem, expected: i32) -> Option<AppendRefusal> {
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
/// refused when it is their turn.
pub(super) fn begin_append(
    shard: &Rc<Shard>,
    item: &AppendItem,
    scans_left: &mut usize,
) -> AppendProgress {
    let judged = match shard.writers.appender.judge(item, scans_left) {
        Ok(judged) => judged,
        Err(refusal) => return AppendProgress::Done(AppendState::Refused(refusal)),
    };
    match verify::verify_first(shard, item, judged) {
        ControlFlow::Break(begun) => begun,
        ControlFlow::Continue(judged) => shard.writers.appender.begin_judged(item, judged),
    }
}

/// Appends batches of this core's partitions, in order. Returns when each is in its log or
/// refused. A large request yields in between, so later ones must wait: a connection reads none
/// meanwhile, and those from other cores wait for `turn`.
pub(super) async fn append_here(
    shard: &Rc<Shard>,
    items: &[AppendItem],
    turn: Option<Place>,
) -> Vec<AppendState> {
    // All take their place in a line before this waits for any of them. So a batch that waits
    // delays no other partition, and the next request can't overtake it.
    shard.writers.producers.enforce_memory_limit();
    let mut scans_left = SCANS_AT_ONCE_MAX;
    let mut work = LongWork::default();
    let mut bytes = 0;
    let mut begun = Vec::with_capacity(items.len());
    for item in items {
        if bytes > STEP_BYTES {
            work.yield_now().await;
            bytes = 0;
        }
        bytes += item.records.len() + BATCH_BYTES;
        begun.push(begin_append(shard, item, &mut scans_left));
    }
    drop(turn);
    let mut pending = Vec::with_capacity(begun.len());
    for one in begun {
        pending.push(one.done().await);
    }
    pending
}

impl HostedPartition {
    /// A coordinator writes only in its own epoch. The next one may have read the log already.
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

    /// The state of the duplicate of the batch at these offsets. See [`Repetition`] for `ended`.
    fn original(
        &self,
        item: &AppendItem,
        offsets: Range<Offset>,
        ended: Option<ProducerId>,
    ) -> AppendState {
        let appended = AppendReceipt {
            base_offset: offsets.start,
            log_append_time_ms: -1,
            log_start: self.log_start(),
            record_count: 0,
        };
        let goal = self.goal(item, offsets.end);
        if ended.is_some() || self.stamps_time() {
            return AppendState::Repeated(Box::new((goal, appended, ended)));
        }
        AppendState::Committing { goal, appended }
    }

    /// What a batch of the log waits for that ends before `offset`.
    fn goal(&self, item: &AppendItem, offset: Offset) -> Goal {
        Goal {
            key: item.key,
            leader_epoch: self.partition.leader_epoch(),
            end: self.acknowledged_by(item.acks),
            offset,
            deadline: match item.acks {
                // A node that is alone waits for its own disk, however long that takes.
                Acks::All { deadline } if self.is_replicated() => deadline,
                Acks::All { .. } | Acks::Leader => None,
            },
        }
    }
}

/// The refusal of a producer's batch for a mirror. It must not count as a duplicate of a mirrored
/// batch.
fn mirror_refusal(led: &HostedPartition) -> Option<AppendRefusal> {
    let is_mirror = led.mirror.state.is_mirror();
    is_mirror.then(|| led.mirror.refusal()).flatten()
}

/// The refusal of a batch that too few replicas would have.
fn lacks_replicas(led: &HostedPartition, acks: Acks) -> Option<AppendRefusal> {
    let is_refused = matches!(acks, Acks::All { .. }) && !led.has_enough_replicas();
    is_refused.then(|| ErrorCode::NotEnoughReplicas.into())
}

/// Whether the partition accepts a batch, given what is known of its transaction.
fn admission(
    partition: &Partition,
    origin: AppendOrigin,
    facts: &BatchFacts,
    bytes_max: usize,
) -> Admission {
    if let AppendOrigin::VerifiedClient(verified) = origin {
        return partition.admit_verified(facts, bytes_max, verified);
    }
    match partition.admit(facts, bytes_max) {
        // Offsets committed in a transaction. The coordinator of the group had the transaction
        // verified before.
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
fn reused_sequence() -> AppendRefusal {
    let message = "an earlier transaction of this producer has used this sequence; abort the transaction, and begin it again";
    AppendRefusal::new(ErrorCode::UnknownProducerId, message.to_owned())
}
