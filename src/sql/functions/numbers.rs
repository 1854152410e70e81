//! Functions of numbers, and those that choose among values.

use std::cmp::Ordering;

use super::{Body, Function, MANY, Outcome, strict, with_nulls};
use crate::values::Value;
use crate::values::arithmetic::Arithmetic;
use crate::values::collation::Collation;
use crate::values::decimal::Decimal;

pub(super) const TABLE: &[Function] = &[
    strict("-", (1, 1), |a| negate(&a[0])),
    strict("abs", (1, 1), |a| in_same_unit(a, abs)),
    strict("sign", (1, 1), |a| {
        let number = a[0].double()?;
        Ok(Value::Int(
            i64::from(number > 0.0) - i64::from(number < 0.0),
        ))
    }),
    strict("round", (1, 2), |a| in_same_unit(a, round)),
    strict("floor", (1, 1), |a| {
        in_same_unit(a, |a| to_whole(&a[0], f64::floor, i128::div_euclid))
    }),
    strict("ceil ceiling", (1, 1), |a| {
        in_same_unit(a, |a| {
            to_whole(&a[0], f64::ceil, |n, one| -(-n).div_euclid(one))
        })
    }),
    strict("trunc", (1, 1), |a| in_same_unit(a, trunc)),
    strict("mod", (2, 2), |a| Arithmetic::Remainder.apply(&a[0], &a[1])),
    strict("pow power", (2, 2), |a| {
        Ok(Value::Double(a[0].double()?.powf(a[1].double()?)))
    }),
    strict("sqrt", (1, 1), |a| real(a, f64::sqrt)),
    strict("exp", (1, 1), |a| real(a, f64::exp)),
    strict("ln", (1, 1), |a| real(a, f64::ln)),
    strict("log10 log", (1, 1), |a| real(a, f64::log10)),
    strict("log2", (1, 1), |a| real(a, f64::log2)),
    strict("sin", (1, 1), |a| real(a, f64::sin)),
    strict("cos", (1, 1), |a| real(a, f64::cos)),
    strict("tan", (1, 1), |a| real(a, f64::tan)),
    strict("asin", (1, 1), |a| real(a, f64::asin)),
    strict("acos", (1, 1), |a| real(a, f64::acos)),
    strict("atan", (1, 1), |a| real(a, f64::atan)),
    strict("atan2", (2, 2), |a| {
        Ok(Value::Double(a[0].double()?.atan2(a[1].double()?)))
    }),
    strict("radians", (1, 1), |a| real(a, f64::to_radians)),
    strict("degrees", (1, 1), |a| real(a, f64::to_degrees)),
    strict("pi", (0, 0), |_| Ok(Value::Double(std::f64::consts::PI))),
    strict("isnan", (1, 1), |a| {
        Ok(Value::Bool(a[0].double()?.is_nan()))
    }),
    strict("isfinite", (1, 1), |a| {
        Ok(Value::Bool(a[0].double()?.is_finite()))
    }),
    strict("&", (2, 2), |a| {
        Ok(Value::Int(a[0].integer()? & a[1].integer()?))
    }),
    strict("|", (2, 2), |a| {
        Ok(Value::Int(a[0].integer()? | a[1].integer()?))
    }),
    with_nulls("greatest", (1, MANY), |a| {
        extreme(a, Ordering::Greater, Collation::Text)
    }),
    with_nulls("least", (1, MANY), |a| {
        extreme(a, Ordering::Less, Collation::Text)
    }),
    with_nulls("nullif", (2, 2), |a| {
        let is_equal = !a[0].is_null() && !a[1].is_null() && a[0].compare(&a[1])?.is_eq();
        Ok(if is_equal {
            Value::Null
        } else {
            a[0].view().into_owned()
        })
    }),
];

pub(super) const NUMERIC_EXTREMES: &[Function] = &[
    with_nulls("greatest", (1, MANY), |a| {
        extreme(a, Ordering::Greater, Collation::Numeric)
    }),
    with_nulls("least", (1, MANY), |a| {
        extreme(a, Ordering::Less, Collation::Numeric)
    }),
];

/// Lets a difference of Avro times keep its unit through a function of numbers.
#[inline]
fn in_same_unit(args: &[Value<'_>], body: Body) -> Outcome {
    let Value::Elapsed(length) = args[0] else {
        return body(args);
    };
    Ok(length
        .unit
        .of(&body(&[&[length.amount()], &args[1..]].concat())?))
}

fn abs(args: &[Value<'_>]) -> Outcome {
    match args[0].number()? {
        Value::Double(number) => Ok(Value::Double(number.abs())),
        number if number.double()? < 0.0 => negate(&number),
        number => Ok(number),
    }
}

fn trunc(args: &[Value<'_>]) -> Outcome {
    match args[0] {
        Value::Int(_) | Value::Moment(_) => args[0].number(),
        _ => to_whole(&args[0], f64::trunc, |n, one| n / one),
    }
}

fn real(args: &[Value<'_>], function: fn(f64) -> f64) -> Outcome {
    Ok(Value::Double(function(args[0].double()?)))
}

fn negate(value: &Value<'_>) -> Outcome {
    Arithmetic::Multiply.apply(value, &Value::Int(-1))
}

fn to_whole(value: &Value<'_>, real: fn(f64) -> f64, exact: fn(i128, i128) -> i128) -> Outcome {
    Ok(match value.meaning().as_ref().unwrap_or(value) {
        Value::Decimal(number) => {
            let units = exact(number.units, number.one());
            Value::Decimal(Decimal { units, scale: 0 })
        }
        _ => Value::Double(real(value.double()?)),
    })
}

fn round(args: &[Value<'_>]) -> Outcome {
    let digits = args.get(1).map_or(Ok(0), Value::integer)?.clamp(-400, 400);
    match args[0].number()? {
        Value::Double(number) => {
            let factor = 10_f64.powf(digits.abs() as f64);
            let (rounded, otherwise) = if digits < 0 {
                ((number / factor).round() * factor, 0.0)
            } else {
                ((number * factor).round() / factor, number)
            };
            let is_usable = rounded.is_finite() || !number.is_finite();
            Ok(Value::Double(if is_usable { rounded } else { otherwise }))
        }
        exact => {
            let rounded = Value::Decimal(exact.decimal()?.rounded(digits).ok_or("overflow")?);
            match exact {
                Value::Int(_) => rounded.integer().map(Value::Int),
                _ => Ok(rounded),
            }
        }
    }
}

fn extreme(args: &[Value<'_>], wanted: Ordering, collation: Collation) -> Outcome {
    let mut best = &Value::Null;
    for value in args.iter().filter(|value| !value.is_null()) {
        if best.is_null() || collation.compare(value, best)? == wanted {
            best = value;
        }
    }
    // A plain bound of a difference of times counts in its unit.
    let unit = args.iter().find_map(Value::elapsed_unit);
    Ok(unit.map_or_else(|| best.view().into_owned(), |unit| unit.of(best)))
}
