//! Aggregates by window, by session, and without end.
//!
//! A group's key is its values, and for a window also its time. Its value is a flag, the time of
//! its first row, and the accumulators. Each distinct value is an entry of its own, so that a
//! commit logs only the new ones. Rows of sessions wait until the watermark passes them. They are
//! then taken in order of time, so two sessions never need to merge.
//!
//! Equal times and bytes of different schemas have one key. How they were written is kept like
//! distinct values, with the indexes after those of the aggregates. The result shows the least.

use super::Mode;
use super::keyed::{Keyed, values_of};
use super::partial::Accumulator;
use super::shuffle::Parcel;
use super::store::{Entry, NEVER, Shelf};
use crate::expr::Leaf;
use crate::plan::{Aggregate, Fold, Grouping};
use crate::values::Value;
use crate::values::codec::{self, Reader, ordered};

impl Keyed<'_> {
    pub(super) fn aggregate(
        &mut self,
        grouping: Grouping,
        aggregates: &[Aggregate],
        parcel: Parcel<'_>,
        offset: i64,
    ) -> Option<()> {
        let Parcel {
            key, time, payload, ..
        } = parcel;
        match grouping {
            Grouping::Window(_) => {
                let key = Shelf::Group.key(&[key, &ordered(time)]);
                self.merge(aggregates, &key, (time, time), payload)
            }
            Grouping::Session(_) => {
                let key = Shelf::Waiting.key(&[key, &ordered(time), &ordered(offset)]);
                self.store.put(&key, time, payload.to_vec());
                Some(())
            }
            Grouping::Running => {
                let key = Shelf::Group.key(&[key]);
                let mut due = NEVER;
                if let Some(expiry) = self.plan.0.options.expiry {
                    self.close_before(grouping, aggregates, &key, time)?;
                    due = time + expiry - 1;
                }
                let entries = self.store.len();
                self.merge(aggregates, &key, (time, due), payload)?;
                // A bounded query emits its changes only at its end. Until then, each group that
                // the store had before is among them.
                if self.mode != Mode::Bounded || self.store.len() > entries {
                    self.changed.insert(key);
                }
                Some(())
            }
        }
    }

    pub(super) fn close_groups(
        &mut self,
        grouping: Grouping,
        aggregates: &[Aggregate],
        watermark: i64,
    ) -> Option<()> {
        if let Grouping::Session(gap) = grouping {
            while let Some((key, row)) = self.pop_due(Shelf::Waiting, watermark) {
                let key = Shelf::Group.key(&[values_of(&key, 16)?]);
                self.close_before(grouping, aggregates, &key, row.due)?;
                self.merge(aggregates, &key, (row.due, row.due + gap), &row.value)?;
            }
        }
        while let Some((key, entry)) = self.pop_due(Shelf::Group, watermark) {
            self.close(grouping, aggregates, &key, &entry)?;
        }
        Some(())
    }

    /// A row that comes after its group's end starts a new group, wherever the watermark is.
    fn close_before(
        &mut self,
        grouping: Grouping,
        aggregates: &[Aggregate],
        key: &[u8],
        time: i64,
    ) -> Option<()> {
        if self.store.get(key).is_some_and(|entry| entry.due < time) {
            let entry = self.store.remove(key)?;
            self.close(grouping, aggregates, key, &entry)?;
        }
        Some(())
    }

    fn close(
        &mut self,
        grouping: Grouping,
        aggregates: &[Aggregate],
        key: &[u8],
        entry: &Entry,
    ) -> Option<()> {
        let mut reader = Reader(&entry.value);
        let (_, first) = (reader.byte()?, reader.time()?);
        let (tail, bounds) = match grouping {
            Grouping::Window(size) => (8, (first + 1 - size, first + 1)),
            Grouping::Session(_) => (0, (first, entry.due)),
            Grouping::Running => return self.retire(key, entry),
        };
        let values = key.get(1..key.len().checked_sub(tail)?)?;
        let mut row = self.group_row(aggregates, (&key[1..], values), reader.0, bounds)?;
        self.emit(values, &mut row, false);
        if self.store.has_distinct() {
            self.store.remove_all(&Shelf::Distinct.key(&[&key[1..]]));
        }
        Some(())
    }

    /// Adds a partial aggregate to a group, and makes the group due no earlier than `due`.
    fn merge(
        &mut self,
        aggregates: &[Aggregate],
        key: &[u8],
        (time, due): (i64, i64),
        partial: &[u8],
    ) -> Option<()> {
        let mut partial = Reader(partial);
        let mut all = accumulators(aggregates, &mut partial)?;
        let mut flag = 0;
        let mut first = time;
        let mut due = due;
        if let Some(entry) = self.store.get(key) {
            let mut old = Reader(&entry.value);
            (flag, first, due) = (old.byte()?, old.time()?, due.max(entry.due));
            for (new, aggregate) in all.iter_mut().zip(aggregates) {
                new.merge(aggregate.fold, &Accumulator::take(&mut old)?);
            }
        }
        while !partial.0.is_empty() {
            let bytes = partial.bytes()?;
            let name = Shelf::Distinct.key(&[&key[1..], bytes]);
            let mut reader = Reader(bytes);
            let index = usize::try_from(reader.count()?).ok()?;
            if index >= aggregates.len() {
                if self.store.get(&name).is_none() {
                    self.store.put(&name, NEVER, Vec::new());
                }
            } else if !aggregates[index].is_distinct {
                self.count_value(&name, partial.count()?)?;
            } else if self.store.get(&name).is_none() {
                all.get_mut(index)?
                    .add(aggregates[index].fold, 1, &reader.value()?);
                self.store.put(&name, NEVER, Vec::new());
            }
        }
        let mut value = Vec::with_capacity(16 + 12 * all.len());
        value.push(flag);
        codec::put_int(first, &mut value);
        for accumulator in &all {
            accumulator.put(&mut value);
        }
        self.store.put(key, due, value);
        Some(())
    }

    pub(super) fn group_row<'b>(
        &self,
        aggregates: &[Aggregate],
        (name, key): (&[u8], &'b [u8]),
        state: &[u8],
        (start, end): (i64, i64),
    ) -> Option<Vec<Value<'b>>> {
        let mut keys = Reader(key).values()?;
        let mut results = results(aggregates, state)?;
        for (index, aggregate) in aggregates.iter().enumerate() {
            if let Fold::Quantile {
                fraction,
                interpolates,
                collation,
            } = aggregate.fold
            {
                results[index] = self.quantile((name, index), fraction, interpolates, collation)?;
            } else if let Fold::Concatenation {
                order,
                skips_repeats,
            } = &aggregate.fold
            {
                results[index] = self.concatenation((name, index), order, *skips_repeats)?;
            }
        }
        let with_forms = keys.iter_mut().filter(|_| self.store.has_distinct());
        for (index, key) in (aggregates.len() as u64..).zip(with_forms) {
            let mut prefix = Shelf::Distinct.key(&[name]);
            codec::put_count(index, &mut prefix);
            if let Some(form) = self.store.next(&prefix, &prefix) {
                *key = Reader(&form[prefix.len()..]).value()?.into_owned();
            }
        }
        let value = |leaf: &Leaf| match leaf {
            Leaf::GroupKey(index) => keys.get_mut(*index).map(std::mem::take),
            Leaf::Aggregate(index) => results.get_mut(*index).map(std::mem::take),
            Leaf::GroupStart => Some(Value::Timestamp(start)),
            Leaf::GroupEnd => Some(Value::Timestamp(end)),
            _ => Some(Value::Null),
        };
        self.stage.leaves.iter().map(value).collect()
    }

    /// Emits the row that an aggregate without keys has for no input.
    pub(super) fn emit_empty_group(&mut self, aggregates: &[Aggregate]) -> Option<()> {
        let mut state = Vec::new();
        super::partial::Partial::new(aggregates).put(&mut state);
        let mut row = self.group_row(aggregates, (&[], &[]), &state, (0, 0))?;
        self.emit(&[], &mut row, false);
        Some(())
    }
}

fn accumulators(aggregates: &[Aggregate], reader: &mut Reader<'_>) -> Option<Vec<Accumulator>> {
    aggregates
        .iter()
        .map(|_| Accumulator::take(reader))
        .collect()
}

pub(super) fn results(aggregates: &[Aggregate], state: &[u8]) -> Option<Vec<Value<'static>>> {
    let mut reader = Reader(state);
    let result = |aggregate: &Aggregate| {
        Some(
            Accumulator::take(&mut reader)?
                .result(aggregate.fold)
                .into_owned(),
        )
    };
    aggregates.iter().map(result).collect()
}
