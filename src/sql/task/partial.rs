//! Aggregates over some rows of a group. Senders build them, and receivers merge them.

use std::collections::BTreeMap;

use crate::plan::{Aggregate, Fold};
use crate::values::arithmetic::Arithmetic;
use crate::values::codec::{self, Reader};
use crate::values::compare::order_rows;
use crate::values::decimal::Decimal;
use crate::values::elapsed::ElapsedUnit;
use crate::values::{Failure, Value, elapsed, nested};

/// The number of values that are not NULL, and what they fold to.
#[derive(Debug, Clone, Default)]
pub(super) struct Accumulator {
    count: i64,
    value: Value<'static>,
}

impl Accumulator {
    /// Adds `count` values that fold to `value`. It cannot fail, because [`check`] has passed them.
    #[inline]
    pub(super) fn add(&mut self, fold: Fold, count: i64, value: &Value<'_>) {
        let before = self.count;
        self.count = self.count.saturating_add(count);
        let replaces = match fold {
            _ if value.is_null() => false,
            Fold::Count | Fold::Quantile { .. } | Fold::Concatenation { .. } => false,
            _ if self.value.is_null() => true,
            Fold::Min(collation) => collation.strict_order(value, &self.value).is_lt(),
            Fold::Max(collation) => collation.strict_order(value, &self.value).is_gt(),
            Fold::Edge { is_last } => is_last,
            Fold::Pick(order) => match (value, &self.value) {
                (Value::List(new), Value::List(old)) => order_rows(&order, new, old).is_lt(),
                _ => false,
            },
            Fold::Spread { .. } => {
                return self.value = pooled((before, &self.value), (count, value));
            }
            Fold::Correlation => {
                return self.value = pooled_pairs((before, &self.value), (count, value));
            }
            Fold::Sum | Fold::Avg => return self.value = sum(&self.value, value),
        };
        if replaces {
            self.value = value.view().into_owned();
        }
    }

    pub(super) fn result(&self, fold: Fold) -> Value<'_> {
        match fold {
            Fold::Count => Value::Int(self.count),
            Fold::Avg => {
                let mean = Arithmetic::Divide.apply(&amount(&self.value), &Value::Int(self.count));
                in_unit(self.value.elapsed_unit(), mean.unwrap_or_default())
            }
            Fold::Sum
            | Fold::Min(_)
            | Fold::Max(_)
            | Fold::Quantile { .. }
            | Fold::Concatenation { .. } => self.value.view(),
            Fold::Correlation if self.count == 0 => Value::Null,
            Fold::Correlation => {
                let [_, _, of_x, of_y, of_both] = pair_moments(&self.value);
                Value::Double((of_both / (of_x.sqrt() * of_y.sqrt())).clamp(-1.0, 1.0))
            }
            Fold::Pick(_) | Fold::Edge { .. } => self.value.view().get(&Value::Int(-1)),
            Fold::Spread { is_sample, .. } if self.count <= i64::from(is_sample) => Value::Null,
            Fold::Spread { is_sample, is_root } => {
                let (mean, squares) = moments(&self.value);
                let variance = squares / double(&Value::Int(self.count - i64::from(is_sample)));
                if is_root {
                    in_unit(mean.elapsed_unit(), Value::Double(variance.sqrt()))
                } else {
                    Value::Double(variance)
                }
            }
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        codec::put_int(self.count, out);
        codec::put_value(&self.value, out);
    }

    pub(super) fn take(reader: &mut Reader<'_>) -> Option<Accumulator> {
        Some(Accumulator {
            count: reader.int()?,
            value: reader.value()?.into_owned(),
        })
    }

    pub(super) fn merge(&mut self, fold: Fold, other: &Accumulator) {
        self.add(fold, other.count, &other.value);
    }
}

/// A number, without the unit that a difference of Avro times has.
fn amount<'a>(value: &'a Value<'_>) -> Value<'a> {
    match value {
        Value::Elapsed(length) => length.amount(),
        other => other.view(),
    }
}

fn in_unit(unit: Option<ElapsedUnit>, number: Value<'static>) -> Value<'static> {
    unit.map(|unit| unit.of(&number)).unwrap_or(number)
}

fn double(value: &Value<'_>) -> f64 {
    amount(value).double().unwrap_or(f64::NAN)
}

/// The mean, and the sum of squared distances from it. One number is its own mean.
fn moments<'a>(value: &'a Value<'_>) -> (Value<'a>, f64) {
    let item = |place| value.view().get(&Value::Int(place));
    match value {
        Value::List(_) => (item(1), double(&item(2))),
        number => (number.view(), 0.0),
    }
}

/// Chan's formula. A plain sum of squares would lose the spread of large prices that are close.
fn pooled(one: (i64, &Value<'_>), two: (i64, &Value<'_>)) -> Value<'static> {
    let [count, added] = [one.0, two.0].map(|it| double(&Value::Int(it)));
    let sides = [moments(one.1), moments(two.1)];
    let unit = elapsed::aligned(&sides[0].0, &sides[1].0).map(|it| it.0);
    let [(mean, squares), (other_mean, other_squares)] = sides.map(|(mean, squares)| {
        let own = mean
            .elapsed_unit()
            .filter(|_| unit == Some(ElapsedUnit::Mixed));
        let factor = own
            .and_then(ElapsedUnit::nanos)
            .map_or(1.0, |it| double(&Value::Int(it)));
        (double(&mean) * factor, squares * factor * factor)
    });
    let distance = other_mean - mean;
    let share = added / (count + added);
    nested::list(&[
        in_unit(unit, Value::Double(mean + distance * share)),
        Value::Double(squares + other_squares + distance * distance * count * share),
    ])
}

/// The means of x and y, the sums of their squared distances, and the sum of the products of those
/// distances. One pair is its own means.
fn pair_moments(list: &Value<'_>) -> [f64; 5] {
    [1, 2, 3, 4, 5].map(|place| match list.get(&Value::Int(place)) {
        Value::Double(number) => number,
        _ => 0.0,
    })
}

/// As [`pooled`], for pairs.
fn pooled_pairs(one: (i64, &Value<'_>), two: (i64, &Value<'_>)) -> Value<'static> {
    let [count, added] = [one.0, two.0].map(|it| double(&Value::Int(it)));
    let old = pair_moments(one.1);
    let new = pair_moments(two.1);
    let share = added / (count + added);
    let x = new[0] - old[0];
    let y = new[1] - old[1];
    let sum = |place: usize, product: f64| old[place] + new[place] + product * count * share;
    let all = [
        old[0] + x * share,
        old[1] + y * share,
        sum(2, x * x),
        sum(3, y * y),
        sum(4, x * y),
    ];
    nested::list(&all.map(Value::Double))
}

/// A sum of integers grows to 38 digits, as in DuckDB. Beyond that it becomes a double.
#[inline]
fn sum(one: &Value<'_>, two: &Value<'_>) -> Value<'static> {
    if let (Value::Int(one), Value::Int(two)) = (one, two) {
        let units = i128::from(*one) + i128::from(*two);
        return one
            .checked_add(*two)
            .map_or(Value::Decimal(Decimal { units, scale: 0 }), Value::Int);
    }
    if let (Value::Elapsed(_), _) | (_, Value::Elapsed(_)) = (one, two)
        && let Some((unit, [one, two])) = elapsed::aligned(one, two)
    {
        return unit.of(&sum(&one, &two));
    }
    let rough =
        |_| Value::Double(one.double().unwrap_or(f64::NAN) + two.double().unwrap_or(f64::NAN));
    Arithmetic::Add.apply(one, two).unwrap_or_else(rough)
}

/// Returns the argument of an aggregate as it is folded.
#[inline]
pub(super) fn check(fold: Fold, value: Value<'_>) -> Result<Value<'_>, Failure> {
    match (fold, &value) {
        (_, Value::Elapsed(_)) => Ok(value),
        (Fold::Correlation, Value::List(pair)) if nested::items(pair).any(|it| it.is_null()) => {
            Ok(Value::Null)
        }
        (Fold::Sum | Fold::Avg, Value::Bool(_) | Value::Moment(_) | Value::Struct(_)) => {
            value.number()
        }
        (Fold::Sum | Fold::Avg, other) if !other.is_number() && !other.is_null() => Err(format!(
            "sum and avg take numbers, not {}; add a CAST",
            other.described()
        )),
        (Fold::Spread { .. }, other) if !other.is_null() => other.double().map(Value::Double),
        (
            Fold::Quantile {
                interpolates: true, ..
            },
            Value::Text(_),
        ) => Err(format!(
            "median and quantile_cont take numbers or times, not {}; add a \
             CAST, or use quantile_disc",
            value.described()
        )),
        (Fold::Quantile { .. }, _) => Ok(value.meaning().unwrap_or(value)),
        _ => Ok(value),
    }
}

/// Its bytes are the accumulators, and then each distinct value behind its aggregate's index. For
/// a quantile, the number of its rows follows.
#[derive(Debug)]
pub(super) struct Partial {
    accumulators: Vec<Accumulator>,
    distinct: BTreeMap<Vec<u8>, u64>,
}

impl Partial {
    pub(super) fn new(aggregates: &[Aggregate]) -> Partial {
        Partial {
            accumulators: vec![Accumulator::default(); aggregates.len()],
            distinct: BTreeMap::new(),
        }
    }

    /// Adds how a key was written, as a distinct value. Returns the bytes that it has grown by.
    pub(super) fn add_form(&mut self, form: Vec<u8>) -> usize {
        let bytes = form.len();
        self.distinct.insert(form, 0).map_or(bytes, |_| 0)
    }

    /// Adds one row. Returns the bytes that it has grown by, roughly.
    pub(super) fn add(
        &mut self,
        aggregates: &[Aggregate],
        values: &[Value<'_>],
        scratch: &mut Vec<u8>,
    ) -> usize {
        let mut grown = 0;
        for (index, (aggregate, value)) in aggregates.iter().zip(values).enumerate() {
            if value.is_null() {
                continue;
            }
            if aggregate.keeps_values() {
                scratch.clear();
                codec::put_count(index as u64, scratch);
                let keeps_form =
                    matches!(aggregate.fold, Fold::Min(_) | Fold::Max(_)) && !value.is_number();
                if aggregate.is_distinct && !keeps_form {
                    match (aggregate.fold, value) {
                        (Fold::Sum | Fold::Avg, Value::Elapsed(length))
                            if length.unit == ElapsedUnit::Mixed =>
                        {
                            codec::put_value(value, scratch);
                        }
                        (fold, Value::Elapsed(length)) => {
                            // The key is a plain number, so a zero tells the sum its unit.
                            self.accumulators[index].add(fold, 0, &length.unit.of(&Value::Int(0)));
                            codec::put_group_key(value, scratch);
                        }
                        _ => codec::put_group_key(value, scratch),
                    }
                } else {
                    codec::put_value(value, scratch);
                }
                let rows = u64::from(!aggregate.is_distinct);
                if let Some(count) = self.distinct.get_mut(scratch) {
                    *count += rows;
                } else {
                    grown += scratch.len() + 2;
                    self.distinct.insert(scratch.clone(), rows);
                }
            } else {
                if aggregate.fold != Fold::Count {
                    grown += value.text_bytes();
                }
                self.accumulators[index].add(aggregate.fold, 1, value);
            }
        }
        grown
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for accumulator in &self.accumulators {
            accumulator.put(out);
        }
        for (value, rows) in &self.distinct {
            codec::put_bytes(value, out);
            if *rows > 0 {
                codec::put_count(*rows, out);
            }
        }
    }
}
