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
//!
//! A batch passes `checks`, `admission`, `write` and `commit`, in this order.

mod admission;
mod checks;
mod commit;
mod races;
mod refusals;
mod state;
mod write;

use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_rules::partition::conditions::BatchConditions;
use streambus_rules::partition::refusals::TopicRef;
use streambus_shards::sync::{Line, Place};
use streambus_shards::{now, spawn};
use streambus_storage::Lane;
use streambus_telemetry::CoreMetrics;

use super::LongWork;
use super::asks::AppendItem;
use super::commit_times::CommitTimes;
use super::hosted::Partitions;
use super::image::CoreImage;
use super::inspect::{InspectionOutcome, SoundBatch};
use super::lease::NodeLease;
use super::lifecycle::Lifecycle;
use super::parts::{BaseParts, WriterParts};
use super::producers::KnownProducers;
use super::refused::RefusedBatches;
use super::scans::Scans;
use super::upkeep::Space;
use super::validation::SchemaChecks;
pub(super) use checks::CheckedBatch;
pub(super) use state::{AppendProgress, AppendState, Goal};

/// The most small batches of one request that are scanned without a yield, in about half a
/// millisecond together. Further batches wait in the lines of their partitions.
const SCANS_AT_ONCE_MAX: usize = 5;

/// The bytes of batches that are checked and appended without a yield, in about half a millisecond.
/// Most clients send no larger requests. One batch is never split.
const STEP_BYTES: usize = 1 << 20;
/// The fixed cost of a batch, which counts towards [`STEP_BYTES`] in addition to its size.
const BATCH_OVERHEAD_BYTES: usize = 1 << 10;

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

    /// Appends the first batch in the line of its partition. Scans its records first, if
    /// `inspect` has left that undone. `conditions` are those that were read in the line.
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

    /// Remembers batches as refused if their partitions move between this node's cores:
    ///
    /// 1. This core sends the batch with sequence 0 to the old core, which may refuse it.
    /// 2. The move ends, and this core sends the batch with sequence 5 to the new core.
    /// 3. The new core has never heard of sequence 0. Only this core has seen both batches, so it
    ///    names 0 in [`AppendItem::awaited`].
    ///
    /// If the old core appends sequence 0, the partition knows the producer and ignores the entry.
    pub(super) fn remember_if_moving(&self, items: &[AppendItem]) {
        self.image.with(|image| {
            for item in items {
                if image.core_move(item.key, image.node()).is_some() {
                    let topic = TopicRef::Id(item.key.topic);
                    self.refused.remember(topic, item.key.index, &item.records);
                }
            }
        });
    }

    /// Updates the produce metrics. Refusals and duplicates do not count.
    fn count_appended(&self, items: &[AppendItem], states: &[AppendState]) {
        let metrics = &self.metrics.produce;
        for (item, state) in items.iter().zip(states) {
            if let AppendState::Committing { receipt, .. } = state
                && receipt.record_count > 0
            {
                metrics.bytes.increment(item.records.len() as u64);
                metrics.records.increment(u64::from(receipt.record_count));
                metrics.batches.increment(1);
            }
        }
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
/// refused when it is their turn. `scans_left` is as for [`crate::inspect::inspect`].
pub(super) fn begin_append(
    writers: &WriterParts,
    item: &AppendItem,
    scans_left: &mut usize,
) -> AppendProgress {
    let appender = &writers.appender;
    let checked = match appender.check_batch(item, scans_left) {
        Ok(checked) => checked,
        Err(refusal) => return AppendProgress::Done(AppendState::Refused(refusal)),
    };
    match writers.verifier.queue_if_unverified(item, checked) {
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
    writers: &WriterParts,
    items: &[AppendItem],
    turn: Option<Place>,
) -> Vec<AppendState> {
    writers.producers.enforce_memory_limit();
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
        begun.push(begin_append(writers, item, &mut scans_left));
    }
    drop(turn);
    let mut states = Vec::with_capacity(begun.len());
    for progress in begun {
        states.push(progress.done().await);
    }
    writers.appender.count_appended(items, &states);
    states
}
