//! The arithmetic operators. Integers and decimals fail on overflow; doubles follow IEEE 754.

use streambus_schemas::TimeForm;

use super::decimal::Decimal;
use super::elapsed::{ElapsedUnit, LENGTH_MAX};
use super::{Failure, Value, edition, time, whole};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    /// `/`, whose result is a double.
    Divide,
    /// `//`, which truncates if both sides are integers.
    Quotient,
    Remainder,
}

use Arithmetic::{Add, Divide, Multiply, Quotient, Remainder, Subtract};

impl Arithmetic {
    #[inline]
    pub(crate) fn apply(self, one: &Value<'_>, two: &Value<'_>) -> Result<Value<'static>, Failure> {
        let result = match (one, two) {
            (Value::Null, _) | (_, Value::Null) => Some(Value::Null),
            (Value::Int(one), Value::Int(two)) => self.integers(*one, *two),
            _ if one.is_number() && two.is_number() => self.numbers(one, two)?,
            _ => self.typed(one, two)?,
        };
        result.ok_or_else(|| {
            let divides = matches!(self, Divide | Quotient | Remainder);
            if divides && two.double() == Ok(0.0) {
                self.failure("division by zero", one, two, "divide by nullif(x, 0)")
            } else {
                self.failure("overflow", one, two, "cast to DOUBLE")
            }
        })
    }

    #[cold]
    fn failure(self, what: &str, one: &Value<'_>, two: &Value<'_>, remedy: &str) -> Failure {
        let sign = ["+", "-", "*", "/", "//", "%"][self as usize];
        let one = one.described();
        let two = two.described();
        format!("{what} in {one} {sign} {two}; {remedy}")
    }

    #[inline]
    fn integers(self, one: i64, two: i64) -> Option<Value<'static>> {
        match self {
            Add => one.checked_add(two),
            Subtract => one.checked_sub(two),
            Multiply => one.checked_mul(two),
            Divide => return Some(Value::Double(one as f64 / two as f64)),
            Quotient => one.checked_div(two),
            Remainder => (two != 0).then(|| one.wrapping_rem(two)),
        }
        .map(Value::Int)
    }

    fn numbers(self, one: &Value<'_>, two: &Value<'_>) -> Result<Option<Value<'static>>, Failure> {
        let is_exact = |value: &Value<'_>| match value {
            Value::Decimal(number) => self != Quotient || number.scale == 0,
            other => matches!(other, Value::Int(_)),
        };
        if self != Divide && is_exact(one) && is_exact(two) {
            let one = one.decimal()?;
            let two = two.decimal()?;
            let result = match self {
                Add => one.aligned(two, i128::checked_add),
                Subtract => one.aligned(two, i128::checked_sub),
                Multiply => (one.units.checked_mul(two.units))
                    .and_then(|units| Decimal::new(units, one.scale + two.scale)),
                Divide | Quotient => one.aligned(two, i128::checked_div),
                Remainder => one.aligned(two, i128::checked_rem),
            };
            return Ok(result.map(Value::Decimal));
        }
        let one = one.double()?;
        let two = two.double()?;
        Ok(Some(Value::Double(match self {
            Add => one + two,
            Subtract => one - two,
            Multiply => one * two,
            Quotient if two == 0.0 => return Ok(None),
            Divide | Quotient => one / two,
            Remainder => one % two,
        })))
    }

    /// A time that Avro counts is also its number. Adding to that number moves the time.
    fn typed(self, one: &Value<'_>, two: &Value<'_>) -> Result<Option<Value<'static>>, Failure> {
        use Value::{Int, Moment};
        if let (Value::Elapsed(length), _) | (_, Value::Elapsed(length)) = (one, two) {
            return self.with_elapsed(*length, one, two).map(Some);
        }
        match (one.meaning(), two.meaning()) {
            (Some(one), _) => return self.apply(&one, two).map(Some),
            (_, Some(two)) => return self.apply(one, &two).map(Some),
            _ => {}
        }
        let is_number = |value: &Value<'_>| value.is_number() || value.count().is_some();
        if !is_number(one) || !is_number(two) {
            return self.times(one, two);
        }
        Ok(Some(
            match (self, one, two, self.apply(&one.number()?, &two.number()?)?) {
                (Subtract, Moment(later), Moment(earlier), count)
                    if later.form.is_of_day() == earlier.form.is_of_day() =>
                {
                    if later.form == earlier.form {
                        ElapsedUnit::of_time(*later).of(&count)
                    } else {
                        let units = later.nanos - earlier.nanos;
                        ElapsedUnit::Mixed.of(&Value::Decimal(Decimal { units, scale: 0 }))
                    }
                }
                (_, Moment(first), Moment(second), _)
                    if first.form.unit() != second.form.unit() =>
                {
                    return Err(self.failure(
                        "different units",
                        one,
                        two,
                        "cast both to TIMESTAMP",
                    ));
                }
                // So large a number is a time too, and the result is a duration.
                (Subtract, Moment(time), Int(other), Int(count))
                | (Subtract, Int(other), Moment(time), Int(count))
                    if count.unsigned_abs() < other.unsigned_abs() && *other > LENGTH_MAX =>
                {
                    ElapsedUnit::of_time(*time).of(&Int(count))
                }
                (Add | Subtract, Moment(time), Int(_), Int(count))
                | (Add, Int(_), Moment(time), Int(count)) => Moment(time.with_count(count)),
                (.., number) => number,
            },
        ))
    }

    fn times(self, one: &Value<'_>, two: &Value<'_>) -> Result<Option<Value<'static>>, Failure> {
        use Value::{Date, Int, Interval, Moment, Timestamp};
        let shift = |micros: i64, by: Option<i64>| {
            let moved = if self == Add {
                micros.checked_add(by?)
            } else {
                micros.checked_sub(by?)
            };
            moved.filter(|micros| time::RANGE.contains(micros))
        };
        Ok(match (self, one, two) {
            (Add, Interval(one), Interval(two)) => one.checked_add(*two).map(Interval),
            (Subtract, Interval(one), Interval(two)) => one.checked_sub(*two).map(Interval),
            (Add | Subtract, at, Interval(by)) | (Add, Interval(by), at) => {
                let from = at.exact_time()?;
                shift(from.micros, Some(*by)).map(|micros| {
                    Value::of_time(time::ExactTime { micros, ..from }).on_clock_of(at)
                })
            }
            (Add | Subtract, Date(at), Int(days)) | (Add, Int(days), Date(at)) => {
                shift(*at, days.checked_mul(time::DAY)).map(Date)
            }
            (Subtract, Date(one), Date(two)) => Some(Int((one - two) / time::DAY)),
            (Subtract, Date(_), Moment(day)) | (Subtract, Moment(day), Date(_))
                if day.form == TimeForm::Days =>
            {
                Some(Int((one.timestamp()? - two.timestamp()?) / time::DAY))
            }
            (Subtract, Timestamp(_) | Moment(_), _) | (Subtract, _, Timestamp(_) | Moment(_)) => {
                Some(Interval(one.timestamp()? - two.timestamp()?))
            }
            (Subtract, Value::Text(later), Value::Text(earlier))
                if is_instant(later) && is_instant(earlier) =>
            {
                Some(Interval(one.timestamp()? - two.timestamp()?))
            }
            (Multiply, Interval(length), by) | (Multiply, by, Interval(length)) => {
                whole((*length as f64 * by.double()?).round()).map(Interval)
            }
            (Divide, Interval(length), by) => {
                whole((*length as f64 / by.double()?).trunc()).map(Interval)
            }
            _ => return Err(self.failure("wrong types", one, two, "add a CAST")),
        })
    }
}

/// A date alone is none, because the difference of two dates counts days.
fn is_instant(text: &str) -> bool {
    edition::is_typed() && text.contains(':') && time::spelled(text).is_some()
}
