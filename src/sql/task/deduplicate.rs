//! Keeps one row for each key: the first to arrive, the earliest, or the latest.

use super::keyed::{Keyed, values_of};
use super::shuffle::Parcel;
use super::status::{Problem, Reason};
use super::store::{NEVER, Shelf};
use crate::plan::Keep;
use crate::values::codec::{self, Reader, ordered};
use crate::values::compare::{Direction, order_rows};

impl Keyed<'_> {
    pub(super) fn deduplicate(
        &mut self,
        keep: Keep,
        order: &[Direction],
        parcel: Parcel<'_>,
    ) -> Option<()> {
        let Parcel {
            key, time, payload, ..
        } = parcel;
        if parcel.is_deletion {
            return (keep == Keep::Latest).then(|| self.delete_latest(order, key))?;
        }
        Reader(payload).after(order.len())?;
        match keep {
            Keep::FirstToArrive => self.pass_once(order, key, time, payload),
            Keep::Latest => self.keep_latest(order, key, time, payload),
            Keep::Earliest => {
                let name = Shelf::Waiting.key(&[key, &ordered(self.place_of(&parcel).micros)]);
                if self.is_known(key, time) {
                    return self.pass_once(order, key, time, payload);
                }
                let rival = self.store.get(&name);
                self.emitter.status.filtered += u64::from(rival.is_some());
                if rival.is_none_or(|it| order_rows(order, payload, &it.value).is_lt()) {
                    self.store.put(&name, time, payload.to_vec());
                }
                Some(())
            }
        }
    }

    fn is_known(&self, key: &[u8], time: i64) -> bool {
        self.store
            .get(&Shelf::Group.key(&[key]))
            .is_some_and(|entry| time <= entry.due)
    }

    fn due_after(&self, time: i64) -> i64 {
        self.plan
            .0
            .options
            .expiry
            .map_or(NEVER, |expiry| time + expiry - 1)
    }

    /// The state keeps the values that the row was ordered by, to notice one that should have won.
    fn pass_once(&mut self, order: &[Direction], key: &[u8], time: i64, row: &[u8]) -> Option<()> {
        let name = Shelf::Group.key(&[key]);
        let columns = Reader(row).after(order.len())?;
        let Some(kept) = self.store.get(&name).filter(|entry| time <= entry.due) else {
            self.store.put(
                &name,
                self.due_after(time),
                row[..row.len() - columns.len()].to_vec(),
            );
            return self.emit_joined(key, [Some(columns), None]);
        };
        if order_rows(&order[..order.len().min(1)], row, &kept.value).is_lt() {
            let why = "a later row of its key came out while the input was idle; raise \
                idle_timeout, or for the least value write ORDER BY -x DESC";
            self.set_aside(
                Problem(Reason::Late, why.to_owned()),
                key,
                &Reader(columns).values()?,
            );
        } else {
            self.emitter.status.filtered += 1;
        }
        Some(())
    }

    fn keep_latest(
        &mut self,
        order: &[Direction],
        key: &[u8],
        time: i64,
        columns: &[u8],
    ) -> Option<()> {
        let name = Shelf::Group.key(&[key]);
        let mut value = vec![0];
        if let Some(entry) = self.store.get(&name) {
            let mut old = Reader(&entry.value);
            value[0] = old.byte()?;
            let is_older = time < old.time()?;
            // A row after the expiry starts anew, wherever the watermark is.
            let loses = if order.is_empty() {
                is_older
            } else {
                time <= entry.due && order_rows(order, columns, old.0).is_gt()
            };
            if loses {
                self.emitter.status.filtered += 1;
                return Some(());
            }
        }
        codec::put_int(time, &mut value);
        value.extend_from_slice(columns);
        self.store.put(&name, self.due_after(time), value);
        self.changed.insert(name);
        Some(())
    }

    fn delete_latest(&mut self, order: &[Direction], key: &[u8]) -> Option<()> {
        let name = Shelf::Group.key(&[key]);
        self.changed.remove(&name);
        if let Some(entry) = self.store.remove(&name) {
            let mut kept = Reader(&entry.value);
            let (was_visible, _) = (kept.byte()? == 1, kept.time()?);
            if was_visible {
                let mut row = self.joined_row([Some(kept.after(order.len())?), None])?;
                self.emit(key, &mut row, true);
            }
        } else if self.plan.0.options.expiry.is_some() {
            // The sink may have a row of this key, which the state has forgotten.
            self.emitter.status.skipped_tombstones += 1;
        }
        Some(())
    }

    /// When all input is idle, no earlier row is expected, so the waiting ones need not stay.
    pub(super) fn release_rows(&mut self, order: &[Direction], watermark: i64) -> Option<()> {
        let complete = if self.clock.side(0).is_idle {
            NEVER
        } else {
            watermark
        };
        while let Some((name, row)) = self.pop_waiting(complete, 8) {
            self.pass_once(order, values_of(&name, 8)?, row.due, &row.value)?;
        }
        while let Some((name, entry)) = self.pop_due(Shelf::Group, watermark) {
            self.retire(&name, &entry)?;
        }
        Some(())
    }
}
