//! The operator that reads a topic. It keeps the partition's event time.

use super::decoder::Decoder;
use super::emit::{self, Emitter, Origin, recycle};
use super::name_watch::NameWatch;
use super::shuffle::UNKNOWN;
use super::status::{Culprit, Problem, Reason};
use super::{Output, Record};
use crate::expr::Leaf;
use crate::lineage::Tombstones;
use crate::plan::{Options, Plan, Stage};
use crate::values::{Failure, Value, edition, time};
use crate::work;

/// How often an idle partition's time moves with the clock.
const STEP: i64 = time::SECOND;

/// The time of a partition whose records do not tell it, because several writers share it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeHold {
    /// No record that follows is more than the lateness before this, in microseconds.
    pub time: i64,
    /// Whether the writers have nothing more to write.
    pub may_idle: bool,
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) decoder: Decoder,
    pub(super) names: NameWatch,
    tombstones: Tombstones,
    hold: Option<TimeHold>,
    /// With a hold, this may be ahead of `newest`.
    pub(super) newest_read: i64,
    /// The latest event time of the partition.
    pub(super) newest: i64,
    /// The record that has it, unless that came before a restore.
    newest_offset: Option<i64>,
    /// Since when it has been at the end of its partition without a record.
    quiet_since_ms: Option<i64>,
    row: Vec<Value<'static>>,
}

impl Source {
    pub(super) fn new(plan: &Plan, index: usize) -> Source {
        let stage = &plan.stages()[index];
        let decoder = Decoder::new(plan, stage);
        Source {
            names: NameWatch::new(plan, index, &decoder),
            tombstones: plan.tombstones(stage),
            hold: None,
            newest_read: UNKNOWN,
            decoder,
            newest: UNKNOWN,
            newest_offset: None,
            quiet_since_ms: None,
            row: Vec::new(),
        }
    }

    pub(super) fn hold_time(&mut self, hold: Option<TimeHold>) {
        self.hold = hold;
        if let Some(hold) = hold {
            (self.newest, self.newest_offset) = (self.newest.max(hold.time), None);
        }
    }

    pub(super) fn process(
        &mut self,
        plan: &Plan,
        record: &Record<'_>,
        now_ms: i64,
        emitter: &mut Emitter,
        out: &mut Output,
    ) {
        self.quiet_since_ms = None;
        if let Some(hold) = &mut self.hold {
            hold.may_idle = false;
        }
        work::begin_row(record.value.map_or(0, <[u8]>::len));
        edition::keep_digits(emitter.typed.cells);
        emitter.status.records_in += 1;
        if let Err(problem) = self.take(plan, record, now_ms, emitter, out) {
            if let (Reason::Late, Some(offset)) = (problem.0, self.newest_offset) {
                emitter.status.made_late = Some((offset, self.newest.div_euclid(1000)));
            }
            let topic = plan.stages()[emitter.status.stage]
                .topic()
                .unwrap_or_default();
            emitter
                .status
                .set_aside(problem, Culprit::Record(topic, record), out);
        }
    }

    fn take(
        &mut self,
        plan: &Plan,
        record: &Record<'_>,
        now_ms: i64,
        emitter: &mut Emitter,
        out: &mut Output,
    ) -> Result<(), Problem> {
        let stage = &plan.stages()[emitter.status.stage];
        let is_deletion = record.value.is_none() && self.tombstones != Tombstones::Read;
        if is_deletion && self.tombstones == Tombstones::Skipped {
            emitter.status.skipped_tombstones += u64::from(record.key.is_some());
            emitter.status.filtered += 1;
            return Ok(());
        }
        let undecodable = |why| Problem(Reason::Undecodable, why);
        let contents = self.decoder.decode(record).map_err(undecodable)?;
        let mut row = recycle(std::mem::take(&mut self.row));
        let from = (record, emitter.status.partition);
        self.decoder
            .fill(stage, from, &contents, &mut row)
            .map_err(undecodable)?;
        self.names
            .look(plan, &self.decoder, &row, record.value.is_some());
        if is_deletion
            && !emit::feeds_table(plan, stage)
            && (record.key.is_none() || !self.deletes(stage, &row, emitter))
        {
            emitter.status.filtered += 1;
            return Ok(());
        }
        let mut pass = |row: &mut [Value<'_>]| {
            let time = stage
                .timing()
                .and_then(|timing| emit::event_time(&timing.clock, row).ok());
            if let Some(time) = time.filter(|_| emitter.has_watermarks).map(|it| it.micros) {
                check_ahead(plan, record, time, now_ms).inspect_err(|_| {
                    emitter.status.too_far_ahead = Some((record.offset, time.div_euclid(1000)));
                })?;
                emitter.late_before = self.newest.saturating_sub(plan.0.options.lateness());
                self.newest_read = self.newest_read.max(time);
                if time > self.newest && self.hold.is_none() {
                    (self.newest, self.newest_offset) = (time, Some(record.offset));
                }
            }
            // A tombstone has no fields, so its own timestamp tells when it deletes.
            let time = time.or_else(|| {
                is_deletion.then(|| Value::Int(record.timestamp_ms).exact_time().ok())?
            });
            let timestamp_ms = Some(record.timestamp_ms).filter(|millis| *millis >= 0);
            let origin = Origin {
                key: record.key,
                group: None,
                timestamp_ms,
                is_deletion,
                time,
            };
            emitter.emit(plan, row, origin, out)
        };
        let result = if is_deletion {
            pass(&mut row)
        } else {
            super::unnest::each_row(stage, 0, &mut row, &mut pass)
        };
        self.row = recycle(row);
        match result {
            Ok(true) if is_deletion => emitter.status.passed_tombstones += 1,
            Ok(false) if record.value.is_none() => emitter.status.skipped_tombstones += 1,
            _ => {}
        }
        result.map(drop)
    }

    /// Only the conditions on its key apply to a tombstone. The row that it deletes may have passed
    /// any other.
    fn deletes(&self, stage: &Stage, row: &[Value<'_>], emitter: &mut Emitter) -> bool {
        if let Tombstones::PassedIfWhole(slot) = self.tombstones {
            let mut members = row[slot].length().unwrap_or(0);
            row[slot].each_member(|_, _| members += 1);
            if members == 0 || members > stage.keys().len() {
                emitter.status.skipped_tombstones += 1;
                return false;
            }
        }
        let varies = |leaf: &Leaf| !matches!(leaf, Leaf::Key | Leaf::Partition);
        stage
            .filters
            .iter()
            .all(|it| stage.reads(it, &varies) || it.holds(row) != Ok(false))
    }

    /// The watermark to send, and whether the partition is idle.
    pub(super) fn tick(&mut self, options: &Options, now_ms: i64, is_at_end: bool) -> (i64, bool) {
        self.quiet_since_ms = is_at_end.then(|| self.quiet_since_ms.unwrap_or(now_ms).min(now_ms));
        let quiet = self
            .quiet_since_ms
            .filter(|_| self.hold.is_none_or(|it| it.may_idle))
            .map(|since| now_ms.saturating_sub(since).saturating_mul(1000));
        let drift = quiet.filter(|quiet| options.close_after.is_some_and(|after| *quiet >= after));
        let watermark = match drift {
            Some(quiet) if self.newest != UNKNOWN => {
                self.newest.saturating_add(time::floor(quiet, STEP) + 1)
            }
            _ => self.newest.saturating_sub(options.lateness()),
        };
        let is_idle = drift.is_some() || quiet.is_some_and(|quiet| quiet >= options.idle_timeout());
        (watermark, is_idle)
    }
}

/// One record far ahead would make all that follow it late. Its own timestamp tells when it was
/// written, so a backfill refuses it as a live query does.
#[inline]
pub(super) fn check_ahead(
    plan: &Plan,
    record: &Record<'_>,
    time: i64,
    now_ms: i64,
) -> Result<(), Failure> {
    let (what, written_ms) = if plan.is_typed() && (1..now_ms).contains(&record.timestamp_ms) {
        ("the record's timestamp", record.timestamp_ms)
    } else {
        ("the clock", now_ms)
    };
    if time.saturating_sub(written_ms.saturating_mul(1000)) <= plan.ahead_max() {
        return Ok(());
    }
    let time = time::iso(time);
    let limit = time::duration_words(plan.ahead_max());
    Err(format!(
        "its time {time} is more than {limit} ahead of {what}; correct it, or raise ahead_max"
    ))
}
