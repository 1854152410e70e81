//! What happens to a row after its operator: windows, filters, and the stage's exit.

use rustc_hash::FxHashMap;

use super::key_kinds::{KeyKinds, KeyTag, add_tags, add_unit_tags};
use super::partial::{self, Partial};
use super::shuffle::{Mark, Message, Parcel, UNKNOWN, partition_of};
use super::status::{Problem, Reason};
use super::{Destination, Output, TaskStatus, sink};
use crate::expr::Expr;
use crate::plan::{Aggregate, Analytic, Exit, Fold, Keep, Operator, Over, Plan, Shuffle, Stage};
use crate::values::time::ExactTime;
use crate::values::{Failure, Value, codec, time};
use crate::work::{self, check_row};

/// Partial aggregates leave at this size, so that no shuffle record is much larger.
const PARTIALS_BYTES_MAX: usize = 512 << 10;

/// What a row came from.
#[derive(Clone, Copy, Default)]
pub(super) struct Origin<'a> {
    /// The key of its record.
    pub(super) key: Option<&'a [u8]>,
    /// The encoded values that it was grouped or joined by.
    pub(super) group: Option<&'a [u8]>,
    pub(super) timestamp_ms: Option<i64>,
    /// It removes its key: from a table that is looked up, from the latest rows, or from the sink.
    pub(super) is_deletion: bool,
    /// Its event time, if that is known already.
    pub(super) time: Option<ExactTime>,
}

pub(super) struct Emitter {
    pub(super) status: TaskStatus,
    /// The watermark of the input partition, if the stage reads a topic.
    pub(super) late_before: i64,
    pub(super) typed: sink::TypedOutput,
    /// Without watermarks no row is late, and windows close only at the end of the input.
    pub(super) has_watermarks: bool,
    shuffle_partitions: u32,
    /// The aggregates since the last flush, in order of arrival, by their time and key.
    partials: Vec<(i64, Box<[u8]>, Partial)>,
    places: FxHashMap<Box<[u8]>, usize>,
    partials_bytes: usize,
    /// Buffers that every row uses.
    key: Vec<u8>,
    value: Vec<u8>,
    record: Vec<u8>,
    arguments: Vec<Value<'static>>,
    /// The keys of the row whose form its encoded key has lost, each behind its index.
    forms: Vec<Vec<u8>>,
    /// The tags of the row's keys, and those that all tasks of the next stage were sent.
    tags: Vec<KeyTag>,
    announced: KeyKinds,
}

impl Emitter {
    pub(super) fn new(
        status: TaskStatus,
        shuffle_partitions: u32,
        has_watermarks: bool,
    ) -> Emitter {
        Emitter {
            typed: sink::TypedOutput::default(),
            has_watermarks,
            status,
            late_before: UNKNOWN,
            shuffle_partitions,
            partials: Vec::new(),
            places: FxHashMap::default(),
            partials_bytes: 0,
            key: Vec::new(),
            value: Vec::new(),
            record: Vec::new(),
            arguments: Vec::new(),
            forms: Vec::new(),
            tags: Vec::new(),
            announced: KeyKinds::default(),
        }
    }

    /// Passes a row on, once for each of its windows. Returns whether a filter let it through.
    pub(super) fn emit(
        &mut self,
        plan: &Plan,
        row: &mut [Value<'_>],
        origin: Origin<'_>,
        out: &mut Output,
    ) -> Result<bool, Problem> {
        let stage = &plan.stages()[self.status.stage];
        let is_tombstone = origin.is_deletion && stage.target().is_none();
        let Some(windows) = stage.windows.as_ref().filter(|_| !is_tombstone) else {
            return self.pass(plan, stage, row, origin, out);
        };
        let at = match event_time(&windows.time, row) {
            Ok(at) => at.micros,
            Err(_) if !self.accepts(stage, row)? => return Ok(false),
            Err(failure) => return Err(failure.into()),
        };
        let mut start = time::floor(at, windows.slide);
        let mut result = Ok(false);
        while start + windows.size > at {
            (row[0], row[1]) = (
                Value::Timestamp(start),
                Value::Timestamp(start + windows.size),
            );
            let passed = self.pass(plan, stage, row, origin, out);
            result = result.and_then(|before| Ok(before | passed?));
            work::check()?;
            start -= windows.slide;
        }
        result
    }

    /// Applies the filters, and counts a row that they drop.
    pub(super) fn accepts(&mut self, stage: &Stage, row: &[Value<'_>]) -> Result<bool, Failure> {
        let passes = all_hold(&stage.filters, row)?;
        self.status.filtered += u64::from(!passes);
        Ok(passes)
    }

    fn pass(
        &mut self,
        plan: &Plan,
        stage: &Stage,
        row: &[Value<'_>],
        origin: Origin<'_>,
        out: &mut Output,
    ) -> Result<bool, Problem> {
        if !origin.is_deletion && !self.accepts(stage, row)? {
            return Ok(false);
        }
        match &stage.exit {
            Exit::Sink(sink) => {
                let buffers = (&mut self.key, &mut self.value);
                sink::write(
                    sink,
                    row,
                    origin,
                    (stage.operator.is_updating(), self.typed),
                    buffers,
                    out,
                )?;
            }
            Exit::Shuffle(shuffle) => self.shuffle(plan, shuffle, row, origin, out)?,
        }
        self.status.records_out += 1;
        Ok(true)
    }

    fn shuffle(
        &mut self,
        plan: &Plan,
        shuffle: &Shuffle,
        row: &[Value<'_>],
        origin: Origin<'_>,
        out: &mut Output,
    ) -> Result<(), Problem> {
        let target = &plan.stages()[shuffle.stage].operator;
        if !self.encode_key(plan, shuffle, row)? {
            return Ok(());
        }
        let ExactTime {
            micros: time,
            nanos,
        } = self.time_of(plan, shuffle, row, origin)?;
        if time < self.late_before && target.has_deadline(shuffle.side) {
            return Err(late(target, time, self.late_before));
        }
        if let Operator::Aggregate(_, aggregates) = target {
            self.key[..8].copy_from_slice(&time.to_le_bytes());
            self.combine(aggregates, shuffle, time, row)?;
            self.announce_tags(shuffle, out);
            if self.partials_bytes > PARTIALS_BYTES_MAX {
                self.flush_partials(plan, out);
            }
            return Ok(());
        }
        self.value.clear();
        let columns = match target {
            _ if !origin.is_deletion => &shuffle.columns[..],
            Operator::Lookup(join) if shuffle.side == 1 => &shuffle.columns[..join.ties],
            _ => &[],
        };
        // The operator reads the first values itself, and only carries the others.
        let operands = match target {
            Operator::Lookup(join) => join.ties,
            Operator::Deduplicate(_, order) => order.len(),
            Operator::Over(over) => over.order.len() + over.calls.len(),
            _ => 0,
        };
        for (index, column) in columns.iter().enumerate() {
            let value = if index < operands {
                checked(target, index, column.eval(row)?)?
            } else {
                column.copy(row)?
            };
            codec::put_value(&value, &mut self.value);
            check_row(self.key.len() + self.value.len())?;
        }
        work::build(self.key.len() + self.value.len())?;
        let side = shuffle.side;
        let is_deletion = origin.is_deletion;
        self.announce_tags(shuffle, out);
        let parcel = Parcel {
            side,
            time,
            nanos,
            key: &self.key[8..],
            tags: &self.tags,
            payload: &self.value,
            is_deletion,
        };
        let route = (self.status.partition, self.shuffle_partitions);
        send(
            parcel,
            (shuffle.stage, target),
            route,
            &mut self.record,
            out,
        );
        Ok(())
    }

    #[inline]
    fn announce_tags(&mut self, shuffle: &Shuffle, out: &mut Output) {
        if self.announced.learn(shuffle.side, &self.tags) {
            Message::Tags(shuffle.side, &self.tags).encode(&mut self.record);
            self.send_to_all(shuffle, out);
        }
    }

    /// Returns false for a row that a join would drop, because a key is NULL.
    #[inline]
    fn encode_key(
        &mut self,
        plan: &Plan,
        shuffle: &Shuffle,
        row: &[Value<'_>],
    ) -> Result<bool, Failure> {
        let target = &plan.stages()[shuffle.stage].operator;
        // The time comes first, so that it can be cut off the key of a partial aggregate.
        self.key.clear();
        self.key.extend([0; 8]);
        self.forms.clear();
        self.tags.clear();
        for (index, key) in shuffle.keys.iter().enumerate() {
            match (target, key.eval(row)?) {
                (Operator::Join(join) | Operator::Lookup(join), Value::Null)
                    if shuffle.side == 1 || !join.is_outer =>
                {
                    return Ok(false);
                }
                (Operator::Join(_) | Operator::Lookup(_), key) => {
                    codec::put_join_key(&key, &mut self.key);
                    if plan.is_typed() {
                        add_tags(index, &key, &mut self.tags);
                    }
                }
                (_, key) => {
                    codec::put_group_key(&key, &mut self.key);
                    self.keep_form(target, index, &key);
                    add_unit_tags(index, &key, &mut self.tags);
                    self.announced.check_units(shuffle.side, &self.tags)?;
                }
            }
            check_row(self.key.len())?;
        }
        Ok(true)
    }

    #[inline]
    fn keep_form(&mut self, target: &Operator, index: usize, key: &Value<'_>) {
        if let Operator::Aggregate(_, aggregates) = target
            && let Value::Moment(_)
            | Value::Elapsed(_)
            | Value::Bytes(..)
            | Value::List(_)
            | Value::Struct(_) = key
        {
            let mut form = Vec::new();
            codec::put_count((aggregates.len() + index) as u64, &mut form);
            codec::put_value(key, &mut form);
            self.forms.push(form);
        }
    }

    /// The time with which a row goes to the next stage.
    #[inline]
    fn time_of(
        &self,
        plan: &Plan,
        shuffle: &Shuffle,
        row: &[Value<'_>],
        origin: Origin<'_>,
    ) -> Result<ExactTime, Failure> {
        let Some(timing) = &shuffle.timing else {
            return Ok(ExactTime::default());
        };
        if let Some(end) = &timing.window_end {
            return Ok(ExactTime::of_micros(event_time(end, row)?.micros - 1));
        }
        let only_sorts = matches!(
            plan.stages()[shuffle.stage].operator,
            Operator::Deduplicate(Keep::Earliest, _) | Operator::Over(_) | Operator::Union
        );
        if only_sorts && plan.is_typed() {
            // All rows wait for the end of the input, so values of any type can order them.
            if !self.has_watermarks && plan.0.options.expiry.is_none() {
                return Ok(ExactTime::default());
            }
            check_is_time(&timing.clock.eval(row)?)?;
        }
        origin
            .time
            .map_or_else(|| event_time(&timing.clock, row), Ok)
    }

    fn combine(
        &mut self,
        aggregates: &[Aggregate],
        shuffle: &Shuffle,
        time: i64,
        row: &[Value<'_>],
    ) -> Result<(), Failure> {
        // All arguments first: a row counts in every aggregate or in none.
        let mut values = recycle(std::mem::take(&mut self.arguments));
        let mut bytes = self.key.len() + self.forms.iter().map(Vec::len).sum::<usize>();
        check_row(bytes)?;
        for (aggregate, column) in aggregates.iter().zip(&shuffle.columns) {
            let value = partial::check(aggregate.fold, column.eval(row)?)?;
            if aggregate.is_distinct {
                add_unit_tags(shuffle.keys.len() + values.len(), &value, &mut self.tags);
                self.announced.check_units(shuffle.side, &self.tags)?;
            }
            if aggregate.is_distinct || !matches!(aggregate.fold, Fold::Count) {
                bytes += value.text_bytes();
            }
            check_row(bytes + PARTIALS_BYTES_MAX)?;
            values.push(value);
        }
        work::build(bytes)?;
        let place = self.places.get(&self.key[..]).copied().unwrap_or_else(|| {
            self.places.insert(self.key[..].into(), self.partials.len());
            self.partials
                .push((time, self.key[8..].into(), Partial::new(aggregates)));
            self.partials_bytes += self.key.len() + 16 * aggregates.len();
            self.partials.len() - 1
        });
        self.partials_bytes += self.partials[place]
            .2
            .add(aggregates, &values, &mut self.value);
        for form in self.forms.drain(..) {
            self.partials_bytes += self.partials[place].2.add_form(form);
        }
        self.arguments = recycle(values);
        Ok(())
    }

    pub(super) fn flush_partials(&mut self, plan: &Plan, out: &mut Output) {
        let Some(stage) = plan.stages()[self.status.stage].target() else {
            return;
        };
        let target = (stage, &plan.stages()[stage].operator);
        for (time, key, partial) in self.partials.drain(..) {
            self.value.clear();
            partial.put(&mut self.value);
            let parcel = Parcel {
                side: 0,
                time,
                nanos: 0,
                key: &key,
                tags: &[],
                payload: &self.value,
                is_deletion: false,
            };
            send(
                parcel,
                target,
                (self.status.partition, self.shuffle_partitions),
                &mut self.record,
                out,
            );
        }
        self.places.clear();
        self.partials_bytes = 0;
    }

    /// Sends a watermark to every partition.
    pub(super) fn broadcast(&mut self, shuffle: &Shuffle, mark: Mark, out: &mut Output) {
        assert!(
            self.partials.is_empty(),
            "a watermark must not overtake rows"
        );
        Message::Mark(shuffle.side, mark).encode(&mut self.record);
        self.send_to_all(shuffle, out);
    }

    fn send_to_all(&self, shuffle: &Shuffle, out: &mut Output) {
        for partition in 0..self.shuffle_partitions {
            out.push(
                Destination::Shuffle {
                    stage: shuffle.stage,
                    partition,
                },
                None,
                Some(&self.record),
            );
        }
    }
}

/// Fails a row that `OVER` could not fold, while its record is still known.
fn checked<'a>(target: &Operator, column: usize, value: Value<'a>) -> Result<Value<'a>, Failure> {
    let Operator::Over(Over { order, calls, .. }) = target else {
        return Ok(value);
    };
    if column == 0
        && calls
            .iter()
            .any(|it| matches!(it, Analytic::Range(_, Some(_))))
    {
        return value.exact_time().map(Value::of_time);
    }
    match column
        .checked_sub(order.len())
        .and_then(|index| calls.get(index))
    {
        Some(call) => partial::check(call.fold(), value),
        None => Ok(value),
    }
}

fn send(
    parcel: Parcel<'_>,
    (stage, target): (usize, &Operator),
    (sender, partitions): (u32, u32),
    record: &mut Vec<u8>,
    out: &mut Output,
) {
    let window = if target.is_by_window() {
        parcel.time
    } else {
        0
    };
    let partition = match target {
        // The rows of a partition keep their order.
        Operator::Union => sender % partitions,
        _ => partition_of(parcel.key, window, partitions),
    };
    Message::Parcel(parcel).encode(record);
    out.push(
        Destination::Shuffle { stage, partition },
        None,
        Some(record),
    );
}

/// Whether a stage's rows are the table of a look-up.
pub(crate) fn feeds_table(plan: &Plan, stage: &Stage) -> bool {
    let Exit::Shuffle(shuffle) = &stage.exit else {
        return false;
    };
    shuffle.side == 1 && matches!(plan.stages()[shuffle.stage].operator, Operator::Lookup(_))
}

pub(super) fn all_hold(conditions: &[Expr], row: &[Value<'_>]) -> Result<bool, Failure> {
    for condition in conditions {
        if !condition.holds(row)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A small number with a fraction is a price or the like, and no watermark tells its least value.
fn check_is_time(value: &Value<'_>) -> Result<(), Failure> {
    if matches!(
        value,
        Value::Double(_) | Value::Decimal(_) | Value::Struct(_)
    ) && value.double().is_ok_and(|it| it.abs() < 1e9)
    {
        return Err(format!(
            "ORDER BY takes a stream's rows in order of time, and {} is no \
             time; for the least value write ORDER BY -x DESC, or else cast it \
             to TIMESTAMP, or to BIGINT if it is a sequence number",
            value.described()
        ));
    }
    Ok(())
}

pub(super) fn event_time(expr: &Expr, row: &[Value<'_>]) -> Result<ExactTime, Failure> {
    match expr.eval(row)? {
        Value::Null => Err("its event time is NULL or missing".to_owned()),
        value => value.exact_time().map_err(|failure| match &value {
            Value::Text(digits) if digits.parse::<i64>().is_ok() => {
                format!("event time: {failure}; cast a number that is text to BIGINT")
            }
            _ => format!("event time: {failure}"),
        }),
    }
}

pub(super) fn late(target: &Operator, at: i64, watermark: i64) -> Problem {
    let what = if target.is_by_window() {
        format!("it missed a window that ended at {}", time::iso(at + 1))
    } else {
        format!("its time is {}", time::iso(at))
    };
    let watermark = time::iso(watermark.clamp(time::RANGE.start, time::RANGE.end));
    Problem(
        Reason::Late,
        format!("{what}, and the watermark was {watermark}"),
    )
}

/// Empties a vector and changes its lifetime. The standard library keeps the allocation.
pub(super) fn recycle<'a>(mut values: Vec<Value<'_>>) -> Vec<Value<'a>> {
    values.clear();
    values.into_iter().map(|_| Value::Null).collect()
}
