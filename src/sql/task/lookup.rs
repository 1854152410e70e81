//! Look-ups in a table as of event time.
//!
//! Each version of a key is stored by its time, until a later one hides it from all rows to come.
//! Its value is whether it exists, and its columns. A row waits until the table has passed its
//! time, or is idle.

use super::keyed::{Keyed, values_of};
use super::shuffle::Parcel;
use super::store::{Key, NEVER, Shelf};
use crate::plan::Join;
use crate::values::codec::{Reader, ordered};

impl Keyed<'_> {
    pub(super) fn look_up(&mut self, join: &Join, parcel: Parcel<'_>, offset: i64) -> Option<()> {
        let Parcel {
            key, time, payload, ..
        } = parcel;
        if parcel.side == 1 {
            return self.add_version(join, parcel);
        }
        if time < self.table_time() {
            return self.answer(join, key, time, payload);
        }
        let name = Shelf::Waiting.key(&[key, &ordered(time), &ordered(offset)]);
        self.store.put(&name, time, payload.to_vec());
        Some(())
    }

    fn table_time(&self) -> i64 {
        let table = self.clock.side(1);
        if table.is_idle {
            NEVER
        } else {
            table.watermark
        }
    }

    fn add_version(&mut self, join: &Join, parcel: Parcel<'_>) -> Option<()> {
        let Parcel {
            key,
            time,
            payload,
            is_deletion,
            ..
        } = parcel;
        let (prefix, name) = (
            Shelf::Right.key(&[key]),
            Shelf::Right.key(&[key, &ordered(time)]),
        );
        // Rows see a version from this much after its time.
        let lag = -join.bounds.1;
        let before = self
            .store
            .range(&prefix, &name)
            .rfind(|(other, _)| other[..] != name[..]);
        if let Some((other, value)) =
            before.map(|(other, entry)| (Key::clone(other), entry.value.clone()))
        {
            self.store.put(&other, time + lag, value);
        }
        let due = match self.store.next(&name, &prefix) {
            // It outlives the versions before it, which would otherwise show again.
            _ if is_deletion => time + lag + 1,
            Some(next) => (i64::from_be_bytes(*next.last_chunk()?) ^ i64::MIN).saturating_add(lag),
            None => NEVER,
        };
        self.store
            .put(&name, due, [&[u8::from(!is_deletion)], payload].concat());
        Some(())
    }

    fn answer(&mut self, join: &Join, key: &[u8], time: i64, columns: &[u8]) -> Option<()> {
        let last = Shelf::Right.key(&[key, &ordered(time + join.bounds.1)]);
        let version = self.store.range(&last[..=key.len()], &last).next_back();
        let version = version
            .map(|(_, entry)| entry.value.clone())
            .unwrap_or_default();
        crate::work::begin_row(version.len());
        let mut reader = Reader(&version);
        let found = (reader.byte() == Some(1)).then_some(reader.0);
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
            self.answer(join, values_of(&name, 16)?, row.due, &row.value)?;
        }
        let needed = self
            .store
            .first_due(Shelf::Waiting)
            .map_or(watermark, |due| due.min(watermark));
        while self.pop_due(Shelf::Right, needed).is_some() {}
        Some(())
    }
}
