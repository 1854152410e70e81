//! Aggregates over some rows of a group. Senders build them, and receivers merge them.

use std::collections::BTreeSet;

use crate::plan::{Aggregate, Fold};
use crate::values::arithmetic::Arithmetic;
use crate::values::codec::{self, Reader};
use crate::values::decimal::Decimal;
use crate::values::{Failure, Value};

/// The number of values that are not NULL, and their sum, least or greatest.
#[derive(Debug, Clone, Default)]
pub(super) struct Accumulator {
    count: i64,
    value: Value<'static>,
}

impl Accumulator {
    /// Adds `count` values that fold to `value`. It cannot fail, because [`check`] has passed them.
    #[inline]
    pub(super) fn add(&mut self, fold: Fold, count: i64, value: &Value<'_>) {
        self.count = self.count.saturating_add(count);
        let replaces = match fold {
            _ if value.is_null() => false,
            Fold::Count => false,
            _ if self.value.is_null() => true,
            Fold::Min => value.order(&self.value).is_lt(),
            Fold::Max => value.order(&self.value).is_gt(),
            Fold::Sum | Fold::Avg => return self.value = sum(&self.value, value),
        };
        if replaces {
            self.value = value.view().into_owned();
        }
    }

    pub(super) fn result(&self, fold: Fold) -> Value<'_> {
        match fold {
            Fold::Count => Value::Int(self.count),
            Fold::Avg => Arithmetic::Divide
                .apply(&self.value, &Value::Int(self.count))
                .unwrap_or_default(),
            Fold::Sum | Fold::Min | Fold::Max => self.value.view(),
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

/// A sum of integers grows to 38 digits, as in DuckDB. Beyond that it becomes a double.
#[inline]
fn sum(one: &Value<'_>, two: &Value<'_>) -> Value<'static> {
    if let (Value::Int(one), Value::Int(two)) = (one, two) {
        let units = i128::from(*one) + i128::from(*two);
        return one
            .checked_add(*two)
            .map_or(Value::Decimal(Decimal { units, scale: 0 }), Value::Int);
    }
    let rough = |_| Value::Double(one.double().unwrap_or(0.0) + two.double().unwrap_or(0.0));
    Arithmetic::Add.apply(one, two).unwrap_or_else(rough)
}

/// Returns the argument of an aggregate as it is folded.
#[inline]
pub(super) fn check(fold: Fold, value: Value<'_>) -> Result<Value<'_>, Failure> {
    match (fold, &value) {
        (Fold::Sum | Fold::Avg, Value::Bool(_) | Value::Moment(_) | Value::Struct(_)) => {
            value.number()
        }
        (Fold::Sum | Fold::Avg, other) if !other.is_number() && !other.is_null() => Err(format!(
            "sum and avg take numbers, not {}; add a CAST",
            other.described()
        )),
        _ => Ok(value),
    }
}

/// Its bytes are the accumulators, and then each distinct value behind its aggregate's index.
#[derive(Debug)]
pub(super) struct Partial {
    accumulators: Vec<Accumulator>,
    distinct: BTreeSet<Vec<u8>>,
}

impl Partial {
    pub(super) fn new(aggregates: &[Aggregate]) -> Partial {
        Partial {
            accumulators: vec![Accumulator::default(); aggregates.len()],
            distinct: BTreeSet::new(),
        }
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
            if aggregate.is_distinct {
                scratch.clear();
                codec::put_count(index as u64, scratch);
                codec::put_group_key(value, scratch);
                if !self.distinct.contains(scratch) {
                    grown += scratch.len() + 1;
                    self.distinct.insert(scratch.clone());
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
        for value in &self.distinct {
            codec::put_bytes(value, out);
        }
    }
}
