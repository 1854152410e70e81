//! Interval and window joins. A window join is an interval join on the window's end.
//!
//! A row is stored by its key, time and offset, until no row of the other side can match it. Its
//! value is whether it has matched, and its columns.

use super::emit::all_hold;
use super::keyed::Keyed;
use super::shuffle::Parcel;
use super::store::{Key, Shelf};
use crate::plan::Join;
use crate::values::codec::ordered;
use crate::work;

/// The key, the due time and the value of a stored row.
type Partner = (Key, i64, Vec<u8>);

/// How far a row has come among its partners. It is not stored, so no commit may fall in between.
pub(super) struct JoinCursor {
    next: Key,
    has_matched: bool,
}

impl Keyed<'_> {
    pub(super) fn join(&mut self, join: &Join, parcel: Parcel<'_>, offset: i64) -> Option<()> {
        let Parcel {
            side, key, payload, ..
        } = parcel;
        let time = parcel.exact_time();
        let (low, high) = join.bounds;
        let (own, other, first, last) = match side {
            0 => (Shelf::Left, Shelf::Right, time.plus(low), time.plus(high)),
            _ => (Shelf::Right, Shelf::Left, time.plus(-high), time.plus(-low)),
        };
        let from = self.timed_key(other, key, first, &[]);
        let to = self.timed_key(other, key, last, &[0xff; 8]);
        let cursor = self.joining.take();
        let mut has_matched = cursor.as_ref().is_some_and(|it| it.has_matched);
        let from = cursor.as_ref().map_or(&from[..], |it| &it.next[..]);
        let (partners, mut next) = self.partners(from, &to);
        for (name, due, mut value) in partners {
            if self.step.is_over() {
                next = Some(name);
                break;
            }
            work::begin_row(payload.len() + value.len());
            let mut sides = [Some(payload), Some(value.get(1..)?)];
            sides.swap(0, side);
            let mut row = self.joined_row(sides)?;
            match all_hold(&join.conditions, &row) {
                Ok(true) => {
                    has_matched = true;
                    self.emit(key, &mut row, false);
                    if join.is_outer && side == 1 && value[0] == 0 {
                        value[0] = 1;
                        self.store.put(&name, due, value);
                    }
                }
                Ok(false) => self.emitter.status.filtered += 1,
                Err(failure) => self.set_aside(failure.into(), key, &row),
            }
        }
        if let Some(next) = next {
            *self.joining = Some(JoinCursor { next, has_matched });
            return Some(());
        }
        let name = self.timed_key(own, key, time, &ordered(offset));
        // Due no earlier than its own time, so that it never comes out ahead of the watermark.
        self.store.put(
            &name,
            last.max(time).micros,
            [&[u8::from(has_matched)], payload].concat(),
        );
        Some(())
    }

    /// Copies as many rows as a step can take. Also returns the key of the next one.
    fn partners(&self, from: &[u8], to: &[u8]) -> (Vec<Partner>, Option<Key>) {
        let mut partners = Vec::new();
        let mut cost = 0;
        for (name, entry) in self.store.range(from, to) {
            if cost >= work::STEP_BYTES {
                return (partners, Some(Key::clone(name)));
            }
            cost += work::ROW_COST_BYTES + entry.value.len();
            partners.push((Key::clone(name), entry.due, entry.value.clone()));
        }
        (partners, None)
    }

    pub(super) fn expire_rows(&mut self, join: &Join, watermark: i64) -> Option<()> {
        while let Some((name, entry)) = self.pop_due(Shelf::Left, watermark) {
            if let (true, [0, columns @ ..]) = (join.is_outer, &entry.value[..]) {
                self.emit_joined(self.split_key(&name, 8)?.0, [Some(columns), None])?;
            }
        }
        while self.pop_due(Shelf::Right, watermark).is_some() {}
        Some(())
    }
}
