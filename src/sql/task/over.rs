//! Ranks, `lag`, `lead` and moving aggregates.
//!
//! A row waits until no row before it can come. The rows of one key and one time or window are
//! then sorted, get their results, and move to the left shelf. From there they leave in steps.

use super::frames::Series;
use super::keyed::Keyed;
use super::shuffle::Parcel;
use super::store::{Entry, Key, NEVER, Shelf};
use crate::expr::Leaf;
use crate::plan::{Analytic, Over, Scope};
use crate::values::codec::{self, Reader, ordered};
use crate::values::compare::order_rows;

/// Each new row is sorted among those that are kept, so a larger top keeps all rows instead.
const PRUNED_ROWS_MAX: usize = 256;
/// The microseconds, the nanoseconds and the offset in the name of a waiting row.
const NAME_TAIL_BYTES: usize = 8 + 2 + 8;

impl Keyed<'_> {
    pub(super) fn hold_row(&mut self, over: &Over, parcel: Parcel<'_>, offset: i64) -> Option<()> {
        Reader(parcel.payload).after(over.order.len() + over.calls.len())?;
        if let Some(problem) = self.overtaken(&parcel) {
            self.set_aside(problem, parcel.key, &Reader(parcel.payload).values()?);
            return Some(());
        }
        let name = self.timed_key(
            Shelf::Waiting,
            parcel.key,
            self.place_of(&parcel),
            &ordered(offset),
        );
        self.store.put(&name, parcel.time, parcel.payload.to_vec());
        if let Some(top) = over.top.filter(|top| *top < PRUNED_ROWS_MAX) {
            self.prune(over, &name[..name.len() - 8], top);
        }
        Some(())
    }

    /// Drops the rows whose rank is beyond `top` already.
    fn prune(&mut self, over: &Over, batch: &[u8], top: usize) {
        let mut rows: Vec<_> = self.store.under(batch).take(PRUNED_ROWS_MAX).collect();
        rows.sort_by(|one, two| order_rows(&over.order, &one.1.value, &two.1.value));
        let call = over.calls[0];
        let mut kept = 0;
        let ranks = rows.chunk_by(|one, two| {
            call != Analytic::RowNumber && are_peers(over, &one.1.value, &two.1.value)
        });
        for peers in ranks.take(top) {
            if kept < top || call == Analytic::DenseRank {
                kept += peers.len();
            }
        }
        let beyond: Vec<_> = rows[kept..].iter().map(|it| Key::clone(it.0)).collect();
        for name in beyond {
            self.store.remove(&name);
            self.emitter.status.filtered += 1;
        }
    }

    pub(super) fn analyze_rows(&mut self, over: &Over, watermark: i64) -> Option<()> {
        loop {
            while let Some((name, ready)) = self.pop_due(Shelf::Left, NEVER) {
                let mut reader = Reader(&ready.value);
                let mut results: Vec<_> = over
                    .calls
                    .iter()
                    .map(|_| reader.value())
                    .collect::<Option<_>>()?;
                let mut row = self.joined_row([Some(reader.0), None])?;
                for (value, leaf) in row.iter_mut().zip(&self.stage.leaves) {
                    if let Leaf::Analytic(index) = leaf {
                        *value = std::mem::take(&mut results[*index]);
                    }
                }
                self.emit(self.split_key(&name, 8)?.0, &mut row, false);
            }
            let Some((name, first)) = self.pop_waiting(watermark, NAME_TAIL_BYTES) else {
                break;
            };
            self.analyze_batch(over, &name, first)?;
        }
        while let Some((name, _)) = self.pop_due(Shelf::Group, watermark) {
            Series::forget(self.store, &name[1..]);
        }
        while self.pop_due(Shelf::Distinct, watermark).is_some() {}
        Some(())
    }

    fn analyze_batch(&mut self, over: &Over, name: &Key, first: Entry) -> Option<()> {
        let (key, time) = self.split_key(name, 8)?;
        let mut rows = vec![first.value];
        while let Some(next) = self.store.next(name, &name[..name.len() - 8]).cloned() {
            rows.push(self.store.remove(&next)?.value);
        }
        rows.sort_by(|one, two| order_rows(&over.order, one, two));
        self.pass_number(key, &rows[0], first.due);
        if over.is_reversed {
            rows.reverse();
        }
        let mut series = Series::load(self.store, over, key, first.due)?;
        let mut places = (0..).map(|it: i64| if over.is_reversed { -it } else { it });
        for peers in rows.chunk_by(|one, two| are_peers(over, one, two)) {
            for (row, results) in peers.iter().zip(series.add(self.store, peers)?) {
                let mut ready = Vec::new();
                for result in &results {
                    codec::put_value(result, &mut ready);
                }
                ready.extend(Reader(row).after(over.order.len() + over.calls.len())?);
                let name = self.timed_key(Shelf::Left, key, time, &ordered(places.next()?));
                self.store.put(&name, first.due, ready);
            }
        }
        if over.scope != Scope::Time {
            Series::forget(self.store, key);
            return Some(());
        }
        let reach = over.calls.iter().map(|call| match call {
            Analytic::Range(_, Some(length)) => first.due + length,
            _ => NEVER,
        });
        let expiry = self
            .plan
            .0
            .options
            .expiry
            .map_or(NEVER, |expiry| first.due + expiry - 1);
        series.save(self.store, reach.max()?.min(expiry));
        Some(())
    }
}

fn are_peers(over: &Over, one: &[u8], two: &[u8]) -> bool {
    order_rows(&over.order[..over.peers], one, two).is_eq()
}
