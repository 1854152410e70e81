//! What the operators behind a shuffle share. Their methods return `None` for bytes that they
//! cannot read.

use std::collections::BTreeSet;

use super::clock::Clock;
use super::emit::{self, Emitter, Origin};
use super::join::JoinCursor;
use super::key_kinds::KeyKinds;
use super::shuffle::Parcel;
use super::status::{Culprit, Problem};
use super::store::{Entry, Key, Shelf, Store};
use super::{Mode, Output};
use crate::expr::Leaf;
use crate::plan::{Grouping, Keep, Operator, Plan, Stage};
use crate::values::Value;
use crate::values::codec::{Reader, ordered};
use crate::values::time::ExactTime;
use crate::work::{self, Step};

/// The parts of a task, for one call.
pub(super) struct Keyed<'a> {
    pub(super) plan: &'a Plan,
    pub(super) stage: &'a Stage,
    pub(super) mode: Mode,
    pub(super) store: &'a mut Store,
    pub(super) clock: &'a Clock,
    pub(super) key_kinds: &'a KeyKinds,
    /// The groups of an updating result that have changed since their last row.
    pub(super) changed: &'a mut BTreeSet<Vec<u8>>,
    pub(super) emitter: &'a mut Emitter,
    pub(super) out: &'a mut Output,
    /// Each loop over the state ends with it.
    pub(super) step: Step,
    pub(super) joining: &'a mut Option<JoinCursor>,
    pub(super) answered: &'a mut i128,
}

impl Keyed<'_> {
    /// Takes a shuffled row. Its offset orders rows with the same key and time.
    pub(super) fn accept(&mut self, parcel: Parcel<'_>, offset: i64) -> Option<()> {
        self.emitter.status.records_in += u64::from(self.joining.is_none());
        work::begin_row(0);
        let operator = &self.stage.operator;
        if parcel.time < self.clock.watermark && operator.has_deadline(parcel.side) {
            let mut problem = emit::late(operator, parcel.time, self.clock.watermark);
            problem.1 += "; time went on while its partition was idle (see idle_timeout)";
            let row = match operator {
                Operator::Aggregate(_, aggregates) => {
                    problem.1 += "; this row sums up one or more records of its group";
                    super::aggregate::results(aggregates, parcel.payload)?
                }
                _ => Reader(parcel.payload).values()?,
            };
            self.set_aside(problem, parcel.key, &row);
            return Some(());
        }
        if let Err(why) = self.key_kinds.check(parcel.side, parcel.tags) {
            self.set_aside(why.into(), parcel.key, &Reader(parcel.payload).values()?);
            return Some(());
        }
        match operator {
            Operator::Aggregate(grouping, aggregates) => {
                self.aggregate(*grouping, aggregates, parcel, offset)
            }
            Operator::Over(over) => self.hold_row(over, parcel, offset),
            Operator::Union => self.emit_joined(&[], [Some(parcel.payload), None]),
            Operator::Join(join) => self.join(join, parcel, offset),
            Operator::Lookup(join) => self.look_up(join, parcel, offset),
            Operator::Deduplicate(keep, order) => self.deduplicate(*keep, order, parcel),
            Operator::Nothing | Operator::Read(_) => None,
        }
    }

    /// A stored key that sorts by its values, its time and its tail. Plan version 1 has no
    /// nanoseconds.
    pub(super) fn timed_key(
        &self,
        on: Shelf,
        values: &[u8],
        time: ExactTime,
        tail: &[u8],
    ) -> Vec<u8> {
        let nanos = time.nanos.to_be_bytes();
        on.key(&[
            values,
            &ordered(time.micros),
            if self.plan.is_typed() { &nanos } else { &[] },
            tail,
        ])
    }

    /// The values and the time of such a key, whose tail has this length.
    pub(super) fn split_key<'k>(&self, key: &'k Key, tail: usize) -> Option<(&'k [u8], ExactTime)> {
        let rest = values_of(key, tail)?;
        let (rest, nanos) = if self.plan.is_typed() {
            rest.split_last_chunk()?
        } else {
            (rest, &[0; 2])
        };
        let (values, micros) = rest.split_last_chunk()?;
        Some((
            values,
            ExactTime {
                micros: i64::from_be_bytes(*micros) ^ i64::MIN,
                nanos: u16::from_be_bytes(*nanos),
            },
        ))
    }

    /// As [`Store::pop_due`], while the step lasts. So no loop overtakes the one before it.
    pub(super) fn pop_due(&mut self, on: Shelf, watermark: i64) -> Option<(Key, Entry)> {
        if self.step.is_over() {
            return None;
        }
        let (key, entry) = self.store.pop_due(on, watermark)?;
        work::begin_row(key.len() + entry.value.len());
        Some((key, entry))
    }

    /// Handles what is due before `watermark`.
    pub(super) fn advance(&mut self, watermark: i64) -> Option<()> {
        match &self.stage.operator {
            Operator::Aggregate(grouping, aggregates) => {
                self.close_groups(*grouping, aggregates, watermark)
            }
            Operator::Over(over) => self.analyze_rows(over, watermark),
            Operator::Union => Some(()),
            Operator::Join(join) => self.expire_rows(join, watermark),
            Operator::Lookup(join) => self.answer_rows(join, watermark),
            Operator::Deduplicate(_, order) => self.release_rows(order, watermark),
            Operator::Nothing | Operator::Read(_) => None,
        }
    }

    /// Emits the current row of each group that has changed.
    pub(super) fn emit_changes(&mut self) -> Option<()> {
        while !self.step.is_over()
            && let Some(key) = self.changed.pop_first()
        {
            let entry = self.store.get(&key)?;
            let due = entry.due;
            let mut value = entry.value.clone();
            let is_visible = u8::from(self.emit_update(&key, &value)?);
            if value[0] != is_visible {
                value[0] = is_visible;
                self.store.put(&key, due, value);
            }
        }
        Some(())
    }

    /// Emits the last row of a group that has left the store, if it is still owed.
    pub(super) fn retire(&mut self, key: &[u8], entry: &Entry) -> Option<()> {
        if self.changed.remove(key) {
            self.emit_update(key, &entry.value)?;
        }
        self.store.remove_all(&Shelf::Distinct.key(&[&key[1..]]));
        Some(())
    }

    /// A group's value begins with whether the result has a row for it, and with a time.
    fn emit_update(&mut self, key: &[u8], value: &[u8]) -> Option<bool> {
        work::begin_row(value.len());
        let mut reader = Reader(value);
        let (was_visible, _) = (reader.byte()? == 1, reader.time()?);
        let mut row = match &self.stage.operator {
            Operator::Aggregate(_, aggregates) => {
                self.group_row(aggregates, (&key[1..], &key[1..]), reader.0, (0, 0))?
            }
            Operator::Deduplicate(_, order) => {
                self.joined_row([Some(reader.after(order.len())?), None])?
            }
            _ => return None,
        };
        let is_visible = self.emit(&key[1..], &mut row, false);
        if was_visible && !is_visible {
            work::begin_row(0);
            self.emit(&key[1..], &mut row, true);
        }
        Some(is_visible)
    }

    /// A row from the columns of each side. A missing side is NULL.
    pub(super) fn joined_row<'b>(&self, sides: [Option<&'b [u8]>; 2]) -> Option<Vec<Value<'b>>> {
        let mut readers = sides.map(|side| side.map(Reader));
        // Planning numbers the columns of a side in the order of their slots.
        let value = |leaf: &Leaf| match leaf {
            Leaf::Column(side, _) => readers[*side]
                .as_mut()
                .map_or(Some(Value::Null), Reader::value),
            _ => Some(Value::Null),
        };
        self.stage.leaves.iter().map(value).collect()
    }

    pub(super) fn emit_joined(&mut self, key: &[u8], sides: [Option<&[u8]>; 2]) -> Option<()> {
        let mut row = self.joined_row(sides)?;
        self.emit(key, &mut row, false);
        Some(())
    }

    /// Returns whether the row was passed on.
    pub(super) fn emit(&mut self, key: &[u8], row: &mut [Value<'_>], is_deletion: bool) -> bool {
        let origin = Origin {
            group: Some(key),
            is_deletion,
            ..Origin::default()
        };
        let mut pass = |row: &mut [Value<'_>]| self.emitter.emit(self.plan, row, origin, self.out);
        super::unnest::each_row(self.stage, 0, row, &mut pass).unwrap_or_else(|problem| {
            self.set_aside(problem, key, row);
            false
        })
    }

    pub(super) fn set_aside(&mut self, problem: Problem, key: &[u8], row: &[Value<'_>]) {
        let keys = Reader(key).values().unwrap_or_default();
        self.emitter
            .status
            .set_aside(problem, Culprit::Row(&keys, row), self.out);
    }
}

/// The earliest time at which the state emits a row without further input.
pub(super) fn first_due(operator: &Operator, store: &Store) -> Option<i64> {
    let shelves: &[Shelf] = match operator {
        Operator::Aggregate(Grouping::Window(_) | Grouping::Session(_), _) => {
            &[Shelf::Group, Shelf::Waiting]
        }
        Operator::Over(_) => &[Shelf::Left, Shelf::Waiting],
        Operator::Join(join) if join.is_outer => &[Shelf::Left],
        Operator::Lookup(_) | Operator::Deduplicate(Keep::Earliest, _) => &[Shelf::Waiting],
        _ => &[],
    };
    shelves
        .iter()
        .filter_map(|shelf| store.first_due(*shelf))
        .min()
}

/// The values of a stored key, without its shelf and the `tail` bytes of its time and offset.
pub(super) fn values_of(key: &Key, tail: usize) -> Option<&[u8]> {
    key.get(1..key.len().checked_sub(tail)?)
}
