//! Rows that a sequence number orders.
//!
//! No watermark tells that a number will not come. So such a row is due by its record's timestamp,
//! or when the input is idle. Its name in the state has the number in place of a time, and the
//! waiting rows of its key with lower numbers leave first.

use super::keyed::Keyed;
use super::shuffle::Parcel;
use super::status::{Problem, Reason};
use super::store::{Entry, Key, NEVER, Shelf};
use crate::values::codec::{self, Reader};
use crate::values::time::ExactTime;

impl Keyed<'_> {
    fn sequence_number(&self, row: &[u8]) -> Option<i64> {
        // Otherwise all rows of a key are sorted at the end of the input.
        let is_timed = self.emitter.has_watermarks || self.plan.0.options.expiry.is_some();
        (is_timed && self.plan.stages()[self.stage.inputs[0]].sends_sequences()).then_some(())?;
        Reader(row).value()?.sequence_number()
    }

    /// What orders a row among the waiting ones of its key.
    pub(super) fn place_of(&self, parcel: &Parcel<'_>) -> ExactTime {
        self.sequence_number(parcel.payload)
            .map_or(parcel.exact_time(), ExactTime::of_micros)
    }

    /// Removes the next row that may leave. Its name has `tail` bytes behind its key.
    pub(super) fn pop_waiting(&mut self, watermark: i64, tail: usize) -> Option<(Key, Entry)> {
        let (name, first) = self.store.peek_due(Shelf::Waiting)?;
        if self.sequence_number(&first.value).is_none() {
            return self.pop_due(Shelf::Waiting, watermark);
        }
        if self.step.is_over() || first.due >= watermark && !self.clock.side(0).is_idle {
            return None;
        }
        let key = name.get(..name.len().checked_sub(tail)?)?;
        let lowest = self.store.next(key, key)?.clone();
        let entry = self.store.remove(&lowest)?;
        crate::work::begin_row(entry.value.len());
        Some((lowest, entry))
    }

    /// Remembers the number of a row that leaves, until its key expires.
    pub(super) fn pass_number(&mut self, key: &[u8], row: &[u8], time: i64) {
        if let Some(number) = self.sequence_number(row) {
            let mut value = Vec::new();
            codec::put_int(number, &mut value);
            let due = self
                .plan
                .0
                .options
                .expiry
                .map_or(NEVER, |expiry| time + expiry - 1);
            self.store.put(&Shelf::Distinct.key(&[key]), due, value);
        }
    }

    /// Why a row is late, if a higher number of its key has left.
    pub(super) fn overtaken(&self, parcel: &Parcel<'_>) -> Option<Problem> {
        let number = self.sequence_number(parcel.payload)?;
        let passed = self
            .store
            .get(&Shelf::Distinct.key(&[parcel.key]))
            .filter(|it| parcel.time <= it.due)?;
        let passed = Reader(&passed.value).int().filter(|it| number < *it)?;
        Some(Problem(
            Reason::Late,
            format!(
                "its sequence number is {number}, and {passed} has come out; if the sequence \
                 begins again, add its session to PARTITION BY"
            ),
        ))
    }
}
