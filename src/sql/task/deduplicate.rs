//! Keeps one row for each key: the first to arrive, the earliest, or the latest.

use super::keyed::{Keyed, values_of};
use super::shuffle::Parcel;
use super::store::{NEVER, Shelf};
use crate::plan::Keep;
use crate::values::codec::{self, Reader, ordered};

impl Keyed<'_> {
    pub(super) fn deduplicate(&mut self, keep: Keep, parcel: Parcel<'_>) -> Option<()> {
        let Parcel {
            key, time, payload, ..
        } = parcel;
        match keep {
            Keep::FirstToArrive => self.pass_once(key, time, payload),
            Keep::Latest => self.keep_latest(key, time, payload),
            Keep::Earliest => {
                let name = Shelf::Waiting.key(&[key, &ordered(time)]);
                if self.is_known(key, time) || self.store.get(&name).is_some() {
                    self.emitter.status.filtered += 1;
                } else {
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

    fn pass_once(&mut self, key: &[u8], time: i64, columns: &[u8]) -> Option<()> {
        if self.is_known(key, time) {
            self.emitter.status.filtered += 1;
            return Some(());
        }
        self.store
            .put(&Shelf::Group.key(&[key]), self.due_after(time), Vec::new());
        self.emit_joined(key, [Some(columns), None])
    }

    fn keep_latest(&mut self, key: &[u8], time: i64, columns: &[u8]) -> Option<()> {
        let name = Shelf::Group.key(&[key]);
        let mut value = vec![0];
        if let Some(entry) = self.store.get(&name) {
            let mut old = Reader(&entry.value);
            value[0] = old.byte()?;
            if time < old.time()? {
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

    /// When all input is idle, no earlier row is expected, so the waiting ones need not stay.
    pub(super) fn release_rows(&mut self, watermark: i64) -> Option<()> {
        let complete = if self.clock.side(0).is_idle {
            NEVER
        } else {
            watermark
        };
        while let Some((name, row)) = self.pop_due(Shelf::Waiting, complete) {
            self.pass_once(values_of(&name, 8)?, row.due, &row.value)?;
        }
        while let Some((name, entry)) = self.pop_due(Shelf::Group, watermark) {
            self.retire(&name, &entry)?;
        }
        Some(())
    }
}
