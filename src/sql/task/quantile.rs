//! Exact quantiles, and `string_agg`. The state has each different value of a group once, with the
//! count of its rows.

use std::collections::HashSet;

use super::keyed::Keyed;
use super::store::{NEVER, Shelf};
use crate::expr::VALUE_BYTES_MAX;
use crate::values::codec::{self, Reader};
use crate::values::collation::Collation;
use crate::values::compare::{Direction, order_rows};
use crate::values::decimal::Decimal;
use crate::values::{Value, elapsed};

impl Keyed<'_> {
    pub(super) fn count_value(&mut self, name: &[u8], rows: u64) -> Option<()> {
        let before = self
            .store
            .get(name)
            .map_or(Some(0), |it| Reader(&it.value).count())?;
        let mut value = Vec::new();
        codec::put_count(before.checked_add(rows)?, &mut value);
        self.store.put(name, NEVER, value);
        Some(())
    }

    fn counted_values(&self, group: &[u8], index: usize) -> Option<Vec<(Value<'static>, i128)>> {
        let mut prefix = Shelf::Distinct.key(&[group]);
        let mut values = Vec::new();
        codec::put_count(index as u64, &mut prefix);
        for (key, entry) in self.store.under(&prefix) {
            values.push((
                Reader(&key[prefix.len()..]).value()?.into_owned(),
                i128::from(Reader(&entry.value).count()?),
            ));
        }
        crate::work::begin_row(size_of_val(&values[..]));
        Some(values)
    }

    /// It stops just beyond the bound of a text, where the next expression rejects the row.
    pub(super) fn concatenation(
        &self,
        (group, index): (&[u8], usize),
        order: &[Direction],
        skips_repeats: bool,
    ) -> Option<Value<'static>> {
        let mut lists = self.counted_values(group, index)?;
        lists.sort_by(|one, two| match (&one.0, &two.0) {
            (Value::List(one), Value::List(two)) => order_rows(order, one, two),
            (one, two) => one.order(two),
        });
        let mut all = None::<String>;
        let mut seen = HashSet::new();
        for (list, rows) in &lists {
            let [separator, text] =
                [-2, -1].map(|it| list.get(&Value::Int(it)).text().into_owned());
            let rows = if skips_repeats {
                seen.insert(text.clone()).into()
            } else {
                *rows
            };
            for _ in 0..rows {
                match &mut all {
                    Some(all) if all.len() > VALUE_BYTES_MAX => break,
                    Some(all) => all.extend([&*separator, &*text]),
                    None => all = Some(text.clone()),
                }
            }
        }
        Some(all.map_or(Value::Null, Value::from))
    }

    /// The result of the aggregate with this index in a group.
    pub(super) fn quantile(
        &self,
        (group, index): (&[u8], usize),
        fraction: Decimal,
        interpolates: bool,
        collation: Collation,
    ) -> Option<Value<'static>> {
        let mut values = self.counted_values(group, index)?;
        let mut rows = 0;
        values.sort_by(|one, two| collation.order(&one.0, &two.0));
        for (_, count) in &mut values {
            rows += *count;
            *count = rows;
        }
        let at = |place: i128| {
            values
                .iter()
                .find(|it| it.1 > place)
                .map_or(Value::Null, |it| it.0.view().into_owned())
        };
        if !interpolates || rows == 0 {
            return Some(at((rows * fraction.units - 1).max(0) / fraction.one()));
        }
        let place = (rows - 1) * fraction.units;
        let before = place / fraction.one();
        let share = Decimal {
            units: place % fraction.one(),
            ..fraction
        };
        let low = at(before);
        let high = at(before + share.units.signum());
        Some(between(&low, &high, share).unwrap_or(low))
    }
}

/// The value at this share of the way. As in DuckDB, a decimal keeps its scale.
fn between(low: &Value<'_>, high: &Value<'_>, share: Decimal) -> Option<Value<'static>> {
    // It rounds down, and no product leaves the range of its result.
    let blend = |low: i128, high: i128| {
        let distance = high.checked_sub(low)?;
        let one = share.one();
        Some(low + distance / one * share.units + distance % one * share.units / one)
    };
    Some(match (low, high) {
        (Value::Elapsed(_), _) | (_, Value::Elapsed(_)) => {
            let (unit, [low, high]) = elapsed::aligned(low, high)?;
            unit.of(&between(&low, &high, share)?)
        }
        (Value::Decimal(low), Value::Decimal(high)) => {
            let scale = low.scale.max(high.scale);
            Value::Decimal(Decimal::new(
                blend(low.with_scale(scale)?.units, high.with_scale(scale)?.units)?,
                scale,
            )?)
        }
        (Value::Interval(low), Value::Interval(high)) => {
            Value::Interval(blend((*low).into(), (*high).into())?.try_into().ok()?)
        }
        _ if low.is_number() || low.timestamp().is_err() => {
            let low = low.double().ok()?;
            let high = high.double().ok()?;
            Value::Double(if low < high {
                low * (1.0 - share.double()) + high * share.double()
            } else {
                high
            })
        }
        _ => {
            let low = low.exact_time().ok()?;
            let high = high.exact_time().ok()?;
            let tick = if low.nanos + high.nanos == 0 { 1000 } else { 1 };
            Value::of_time(low.plus(blend(0, (high.in_nanos() - low.in_nanos()) / tick)? * tick))
        }
    })
}
