//! Look-ups in a table as of event time.
//!
//! Each version of a key is stored by its time, until a later one hides it from all rows to come.
//! Its value is whether it exists, what breaks a tie, and its columns. A row waits until the table
//! has passed its time, or is idle.

use super::keyed::Keyed;
use super::shuffle::Parcel;
use super::store::{Key, NEVER, Shelf};
use crate::plan::Join;
use crate::values::codec::{Reader, ordered};
use crate::values::compare::{Direction, order_rows};
use crate::values::time::ExactTime;

impl Keyed<'_> {
    pub(super) fn look_up(&mut self, join: &Join, parcel: Parcel<'_>, offset: i64) -> Option<()> {
        let Parcel { key, payload, .. } = parcel;
        let time = parcel.exact_time();
        if parcel.side == 1 {
            return self.add_version(join, parcel);
        }
        // A row with a shifted time waits for the table to pass that time.
        let due = time.plus(join.bounds.1.max(0)).micros;
        if due < self.table_time() {
            return self.answer(join, key, time, payload);
        }
        let name = self.timed_key(Shelf::Waiting, key, time, &ordered(offset));
        self.store.put(&name, due, payload.to_vec());
        Some(())
    }

    fn table_time(&self) -> i64 {
        let table = self.clock.table();
        if table.is_idle {
            NEVER
        } else {
            table.watermark
        }
    }

    fn add_version(&mut self, join: &Join, parcel: Parcel<'_>) -> Option<()> {
        let Parcel {
            key,
            payload,
            is_deletion,
            ..
        } = parcel;
        let time = parcel.exact_time();
        let prefix = Shelf::Right.key(&[key]);
        let name = self.timed_key(Shelf::Right, key, time, &[]);
        Reader(payload).after(join.ties)?;
        if let Some(rival) = self.store.get(&name) {
            let order = vec![Direction::default(); join.ties];
            if order_rows(&order, payload, rival.value.get(1..)?).is_lt() {
                return Some(());
            }
        }
        self.emitter.status.overtaken += u64::from(time.in_nanos() <= *self.answered);
        // Rows see a version from this much after its time.
        let lag = -join.bounds.1;
        let before = self
            .store
            .range(&prefix, &name)
            .rfind(|(other, _)| other[..] != name[..]);
        if let Some((other, value)) =
            before.map(|(other, entry)| (Key::clone(other), entry.value.clone()))
        {
            self.store.put(&other, time.plus(lag).micros, value);
        }
        let due = match self.store.next(&name, &prefix) {
            // It outlives the versions before it, which would otherwise show again.
            _ if is_deletion => time.plus(lag).micros + 1,
            Some(next) => self.split_key(next, 0)?.1.plus(lag).micros,
            None => NEVER,
        };
        self.store
            .put(&name, due, [&[u8::from(!is_deletion)], payload].concat());
        Some(())
    }

    fn answer(&mut self, join: &Join, key: &[u8], time: ExactTime, columns: &[u8]) -> Option<()> {
        let as_of = time.plus(join.bounds.1);
        *self.answered = as_of.in_nanos().max(*self.answered);
        let last = self.timed_key(Shelf::Right, key, as_of, &[]);
        let version = self.store.range(&last[..=key.len()], &last).next_back();
        let version = version.map_or_default(|(_, entry)| entry.value.clone());
        crate::work::begin_row(version.len());
        let mut reader = Reader(&version);
        let found = match reader.byte() {
            Some(1) => Some(reader.after(join.ties)?),
            _ => None,
        };
        if found.is_none() && !join.is_outer {
            self.emitter.status.filtered += 1;
            return Some(());
        }
        self.emit_joined(key, [Some(columns), found])
    }

    pub(super) fn answer_rows(&mut self, join: &Join, watermark: i64) -> Option<()> {
        let table_time = if watermark == NEVER {
            NEVER
        } else {
            self.table_time()
        };
        while let Some((name, row)) = self.pop_due(Shelf::Waiting, table_time) {
            let (key, time) = self.split_key(&name, 8)?;
            self.answer(join, key, time, &row.value)?;
        }
        let mut needed = self
            .store
            .first_due(Shelf::Waiting)
            .map_or(watermark, |due| {
                ExactTime::of_micros(due)
                    .plus(-join.bounds.1.max(0))
                    .micros
                    .min(watermark)
            });
        if self.plan.is_strict() {
            // A tombstone must hide the versions that a slower partition of the table still sends.
            let lag = ExactTime::of_nanos(-join.bounds.1).micros;
            needed = needed.min(table_time.saturating_add(lag));
        }
        while self.pop_due(Shelf::Right, needed).is_some() {}
        Some(())
    }
}
