//! The difference of two Avro times: a number that remembers its unit.
//!
//! Beside a plain number and in a result it is that number. Beside a time, an interval or a
//! difference in another unit, it is a duration.

use streambus_schemas::Moment;

use super::arithmetic::Arithmetic::{self, Add, Divide, Multiply, Quotient, Remainder, Subtract};
use super::decimal::Decimal;
use super::{Failure, Value, time};

/// A plain number above this is taken for a time, and not for a length of time.
pub(super) const LENGTH_MAX: i64 = 1 << 32;
/// The scales that mark an amount as no decimal.
const INTEGER: u8 = u8::MAX;
const DOUBLE: u8 = u8::MAX - 1;

/// Packed, so that a value has 32 bytes.
#[derive(Debug, Clone, Copy, PartialEq)]
#[repr(C, packed(8))]
pub(crate) struct Elapsed {
    bits: i128,
    scale: u8,
    pub(crate) unit: ElapsedUnit,
}

/// What a difference counts. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum ElapsedUnit {
    Days = 0,
    Millis = 1,
    Micros = 2,
    Nanos = 3,
    /// Nanoseconds from two different units. No number is the obvious one, so it is an interval.
    Mixed = 4,
    /// `d / 1000` may be a shorter duration, or the same in another unit. So it is only a number.
    Scaled = 5,
}

use ElapsedUnit::{Days, Micros, Millis, Mixed, Nanos, Scaled};

impl ElapsedUnit {
    /// Each unit at the index of its number.
    pub(super) const ALL: [ElapsedUnit; 6] = [Days, Millis, Micros, Nanos, Mixed, Scaled];

    pub(super) fn of_time(time: Moment) -> ElapsedUnit {
        let mut all = Self::ALL.into_iter();
        all.find(|it| it.nanos().map(i128::from) == time.form.unit())
            .unwrap_or(Scaled)
    }

    pub(crate) fn nanos(self) -> Option<i64> {
        match self {
            Days => Some(time::DAY * 1000),
            Millis => Some(1_000_000),
            Micros => Some(1000),
            Nanos | Mixed => Some(1),
            Scaled => None,
        }
    }

    /// Gives a plain number this unit. Any other value stays as it is.
    pub(crate) fn of(self, amount: &Value<'_>) -> Value<'static> {
        let (bits, scale) = match *amount {
            Value::Int(number) => (number.into(), INTEGER),
            Value::Double(number) => (number.to_bits().into(), DOUBLE),
            Value::Decimal(number) => (number.units, number.scale),
            _ => return amount.view().into_owned(),
        };
        Value::Elapsed(Elapsed {
            bits,
            scale,
            unit: self,
        })
    }

    /// A result that may have another unit. As a time, a plain number counts milliseconds anyway.
    fn scaled(self, amount: Value<'static>) -> Value<'static> {
        match self {
            Millis => amount,
            Mixed => Mixed.of(&amount),
            _ => Scaled.of(&amount),
        }
    }
}

impl Elapsed {
    pub(crate) fn amount(self) -> Value<'static> {
        match self.scale {
            INTEGER => Value::Int(self.bits as i64),
            DOUBLE => Value::Double(f64::from_bits(self.bits.cast_unsigned() as u64)),
            scale => Value::Decimal(Decimal {
                units: self.bits,
                scale,
            }),
        }
    }

    /// What it is in a result, and wherever its unit does not matter.
    pub(crate) fn plain(self) -> Value<'static> {
        match self.unit {
            Mixed => self
                .micros()
                .map_or(Value::Double(f64::NAN), Value::Interval),
            _ => self.amount(),
        }
    }

    pub(crate) fn nanos(self) -> Result<i128, Failure> {
        let unit = self.unit.nanos().ok_or(
            "a difference of Avro times has no known unit after * or /; cast both times to \
             TIMESTAMP before you subtract, or cast milliseconds to BIGINT",
        )?;
        let nanos = match Multiply.apply(&self.amount(), &Value::Decimal(Decimal::of(unit)))? {
            Value::Double(nanos) => nanos.is_finite().then(|| nanos.round() as i128),
            exact => exact.decimal()?.rounded(0).map(|it| it.units),
        };
        let nanos = nanos.filter(|nanos| i64::try_from(nanos / 1000).is_ok());
        nanos.ok_or_else(|| "overflow in a duration; cast to DOUBLE".to_owned())
    }

    pub(crate) fn micros(self) -> Result<i64, Failure> {
        Ok((self.nanos()? / 1000) as i64)
    }
}

impl Value<'_> {
    #[inline]
    pub(crate) fn elapsed_unit(&self) -> Option<ElapsedUnit> {
        match self {
            Value::Elapsed(length) => Some(length.unit),
            _ => None,
        }
    }
}

/// The nanoseconds of a difference and of another duration, if their units differ.
#[inline]
pub(super) fn in_one_unit(one: &Value<'_>, two: &Value<'_>) -> Option<[Value<'static>; 2]> {
    if one.elapsed_unit() == two.elapsed_unit() && one.elapsed_unit() != Some(Mixed) {
        return None;
    }
    let nanos = |value: &Value<'_>| {
        let units = match value {
            Value::Elapsed(length) if length.unit != Scaled => length.nanos().ok()?,
            Value::Interval(micros) => i128::from(*micros) * 1000,
            _ => return None,
        };
        Some(Value::Decimal(Decimal { units, scale: 0 }))
    };
    Some([nanos(one)?, nanos(two)?])
}

/// A difference and a duration or a number, as two plain numbers of one unit.
pub(crate) fn aligned(
    one: &Value<'_>,
    two: &Value<'_>,
) -> Option<(ElapsedUnit, [Value<'static>; 2])> {
    if let Some(nanos) = in_one_unit(one, two) {
        return Some((Mixed, nanos));
    }
    let unit = match (one.elapsed_unit(), two.elapsed_unit()) {
        (Some(first), Some(Scaled)) if first != Mixed => Scaled,
        (_, Some(Mixed)) => Mixed,
        (first, second) => first.or(second)?,
    };
    let amount = |value: &Value<'_>| match value {
        Value::Elapsed(length) if unit != Mixed || length.unit == Mixed => Some(length.amount()),
        Value::Text(_) | Value::Bool(_) => None,
        // Zero is the same in all units.
        other => other
            .number()
            .ok()
            .filter(|it| unit != Mixed || it.double() == Ok(0.0)),
    };
    Some((unit, [amount(one)?, amount(two)?]))
}

impl Arithmetic {
    /// `length` is one of the two sides.
    pub(super) fn with_elapsed(
        self,
        length: Elapsed,
        one: &Value<'_>,
        two: &Value<'_>,
    ) -> Result<Value<'static>, Failure> {
        let is_first = one.elapsed_unit().is_some();
        let unit = length.unit;
        let other = if is_first { two } else { one };
        let with = |own: Value<'_>| {
            if is_first {
                self.apply(&own, two)
            } else {
                self.apply(one, &own)
            }
        };
        match (self, other) {
            (_, Value::Struct(_)) if other.meaning().is_some() => {
                let meaning = other.meaning().unwrap_or_default();
                if is_first {
                    self.apply(one, &meaning)
                } else {
                    self.apply(&meaning, two)
                }
            }
            (_, Value::Date(_)) if matches!(unit, Days | Scaled) => with(length.plain()),
            (_, Value::Moment(time))
                if other.count().is_some()
                    && [Scaled, ElapsedUnit::of_time(*time)].contains(&unit) =>
            {
                with(length.plain())
            }
            (
                Add | Subtract,
                Value::Moment(_) | Value::Timestamp(_) | Value::Date(_) | Value::Text(_),
            ) => {
                let moved = with(Value::Interval(length.micros()?))?.exact_time()?;
                let rest = length.nanos()? % 1000 * if self == Add { 1 } else { -1 };
                Ok(Value::of_time(moved.plus(rest)).on_clock_of(other))
            }
            (Add | Subtract, Value::Interval(_)) => with(Value::Interval(length.micros()?)),
            (Multiply, Value::Interval(_)) => with(length.plain()),
            (Multiply, Value::Int(-1 | 1)) => Ok(unit.of(&with(length.amount())?)),
            (Multiply | Divide | Quotient, _)
                if other.is_number() && (is_first || self == Multiply) =>
            {
                Ok(unit.scaled(with(length.amount())?))
            }
            _ => {
                let Some((unit, [first, second])) = aligned(one, two).filter(|_| self != Multiply)
                else {
                    return with(length.plain());
                };
                let amount = self.apply(&first, &second)?;
                Ok(match (self, other) {
                    (Add | Subtract, Value::Int(time)) if *time > LENGTH_MAX => unit.scaled(amount),
                    (Add | Subtract | Remainder, _) => unit.of(&amount),
                    _ => amount,
                })
            }
        }
    }
}
