//! The rows of one key that frames still reach, numbered in their order.
//!
//! Each row is a node on the right shelf, with its time and an accumulator for each call. Eight
//! nodes of a level fold into one of the next, so a frame of any length reads only a few. Nothing
//! is ever subtracted, so doubles do not drift. The key's group has the counters and the totals.

use super::partial::Accumulator;
use super::store::{NEVER, Shelf, Store};
use crate::plan::{Analytic, Over};
use crate::values::Value;
use crate::values::codec::{self, Reader};
use crate::values::time::ExactTime;

/// A node of level `n` has `1 << (n * LEVEL_BITS)` rows. Both numbers are part of the format.
const LEVEL_BITS: u8 = 3;
const LEVELS: u8 = 8;

pub(super) struct Series<'a> {
    over: &'a Over,
    key: &'a [u8],
    /// The numbers of the first row that is kept, and of the next row.
    first: u64,
    next: u64,
    /// How many sets of peers there were.
    dense_rank: u64,
    /// For each call whose frame begins at the first row.
    totals: Vec<Accumulator>,
}

fn width(level: u8) -> u64 {
    1 << (level * LEVEL_BITS)
}

fn is_moving(call: &Analytic) -> bool {
    matches!(
        call,
        Analytic::Rows(_, Some(_), _) | Analytic::Range(_, Some(_))
    )
}

impl<'a> Series<'a> {
    /// A key that has expired by `time` starts anew, wherever the watermark is.
    pub(super) fn load(
        store: &mut Store,
        over: &'a Over,
        key: &'a [u8],
        time: i64,
    ) -> Option<Series<'a>> {
        let mut series = Series {
            over,
            key,
            first: 0,
            next: 0,
            dense_rank: 0,
            totals: vec![Accumulator::default(); over.calls.len()],
        };
        let Some(entry) = store
            .get(&Shelf::Group.key(&[key]))
            .filter(|it| time <= it.due)
        else {
            Series::forget(store, key);
            return Some(series);
        };
        let mut reader = Reader(&entry.value);
        for counter in [&mut series.first, &mut series.next, &mut series.dense_rank] {
            *counter = reader.count().filter(|count| *count < 1 << 62)?;
        }
        for total in &mut series.totals {
            *total = Accumulator::take(&mut reader)?;
        }
        (series.first <= series.next).then_some(series)
    }

    pub(super) fn save(&self, store: &mut Store, due: i64) {
        let mut value = Vec::new();
        for counter in [self.first, self.next, self.dense_rank] {
            codec::put_count(counter, &mut value);
        }
        for total in &self.totals {
            total.put(&mut value);
        }
        store.put(&Shelf::Group.key(&[self.key]), due, value);
    }

    pub(super) fn forget(store: &mut Store, key: &[u8]) {
        store.remove_all(&Shelf::Right.key(&[key]));
    }

    /// Appends rows that are peers. Returns the results of each.
    pub(super) fn add(
        &mut self,
        store: &mut Store,
        peers: &[Vec<u8>],
    ) -> Option<Vec<Vec<Value<'static>>>> {
        let has_range = self
            .over
            .calls
            .iter()
            .any(|it| matches!(it, Analytic::Range(_, Some(_))));
        let time = if has_range {
            Reader(peers.first()?).value()?.exact_time().ok()?
        } else {
            ExactTime::default()
        };
        let rank = self.next + 1;
        self.dense_rank += 1;
        let mut all: Vec<_> = peers
            .iter()
            .map(|row| self.add_row(store, row, time, rank))
            .collect::<Option<_>>()?;
        let mut needed = self.next;
        for (index, call) in self.over.calls.iter().enumerate() {
            let folded = match *call {
                Analytic::Range(_, None) => self.totals[index].clone(),
                Analytic::Range(_, Some(length)) => {
                    let from = self.first_since(store, time.plus(-1000 * i128::from(length)))?;
                    needed = needed.min(from);
                    self.fold(store, index, from..self.next, LEVELS)?
                }
                Analytic::Rows(_, Some(rows), _) => {
                    needed = needed.min(self.next.saturating_sub(rows));
                    continue;
                }
                _ => continue,
            };
            for results in &mut all {
                results[index] = folded.result(call.fold()).into_owned();
            }
        }
        while self.first < needed && self.over.calls.iter().any(is_moving) {
            store.remove(&self.name(0, self.first))?;
            for level in (1..LEVELS).take_while(|level| self.first.is_multiple_of(width(*level))) {
                store.remove(&self.name(level, self.first));
            }
            self.first += 1;
        }
        Some(all)
    }

    /// Leaves the results of ranges open, because those include the peers that follow.
    fn add_row(
        &mut self,
        store: &mut Store,
        row: &[u8],
        time: ExactTime,
        rank: u64,
    ) -> Option<Vec<Value<'static>>> {
        let calls = &self.over.calls;
        let mut arguments = Reader(Reader(row).after(self.over.order.len())?);
        let mut own = vec![Accumulator::default(); calls.len()];
        let before = self.totals.clone();
        for (index, call) in calls.iter().enumerate() {
            let value = arguments.value()?;
            let target = if is_moving(call) {
                &mut own
            } else {
                &mut self.totals
            };
            target[index].add(call.fold(), (!value.is_null()).into(), &value);
        }
        self.next += 1;
        if calls.iter().any(is_moving) {
            self.append(store, time, own)?;
        }
        let result = |(index, call): (usize, &Analytic)| {
            Some(match *call {
                Analytic::RowNumber => Value::Int(self.next.cast_signed()),
                Analytic::Rank => Value::Int(rank.cast_signed()),
                Analytic::DenseRank => Value::Int(self.dense_rank.cast_signed()),
                Analytic::Rows(fold, None, 0) => self.totals[index].result(fold).into_owned(),
                Analytic::Rows(fold, None, _) => before[index].result(fold).into_owned(),
                Analytic::Rows(fold, Some(from), to) => {
                    let rows = (self.next - 1).saturating_sub(from)..self.next.saturating_sub(to);
                    self.fold(store, index, rows, LEVELS)?
                        .result(fold)
                        .into_owned()
                }
                Analytic::Range(..) => Value::Null,
            })
        };
        calls.iter().enumerate().map(result).collect()
    }

    /// Stores the node of the last row, and each node that it completes.
    fn append(&self, store: &mut Store, time: ExactTime, mut node: Vec<Accumulator>) -> Option<()> {
        let is_complete = |level: &u8| {
            self.next.is_multiple_of(width(*level)) && self.next - width(*level) >= self.first
        };
        for level in (0..LEVELS).take_while(is_complete) {
            let from = self.next - width(level);
            let mut value = Vec::new();
            codec::put_int(time.micros, &mut value);
            codec::put_count(time.nanos.into(), &mut value);
            for (index, accumulator) in node.iter_mut().enumerate() {
                if level > 0 {
                    *accumulator = self.fold(store, index, from..self.next, level)?;
                }
                accumulator.put(&mut value);
            }
            store.put(&self.name(level, from), NEVER, value);
        }
        Some(())
    }

    fn name(&self, level: u8, from: u64) -> Vec<u8> {
        Shelf::Right.key(&[self.key, &[level], &from.to_be_bytes()])
    }

    /// Folds the rows for one call in their order, from the widest nodes below `levels`.
    fn fold(
        &self,
        store: &Store,
        call: usize,
        mut rows: std::ops::Range<u64>,
        levels: u8,
    ) -> Option<Accumulator> {
        let mut all = Accumulator::default();
        while !rows.is_empty() {
            let fits = |level: &u8| {
                rows.start.is_multiple_of(width(*level)) && rows.start + width(*level) <= rows.end
            };
            let level = (0..levels).take_while(fits).last()?;
            let mut reader = Reader(&store.get(&self.name(level, rows.start))?.value);
            reader.exact_time()?;
            all.merge(
                self.over.calls[call].fold(),
                &std::iter::from_fn(|| Accumulator::take(&mut reader)).nth(call)?,
            );
            rows.start += width(level);
        }
        Some(all)
    }

    /// The number of the first row that is not before `time`.
    fn first_since(&self, store: &Store, time: ExactTime) -> Option<u64> {
        let mut low = self.first;
        let mut high = self.next;
        while low < high {
            let middle = low.midpoint(high);
            if Reader(&store.get(&self.name(0, middle))?.value).exact_time()? < time {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Some(low)
    }
}
