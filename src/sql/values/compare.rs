//! How values compare and sort: by what they mean, and not by how they are written.

use std::borrow::Cow;
use std::cmp::Ordering;

use streambus_schemas::Spelling;

use super::collation::Collation;
use super::time::{self, ExactTime};
use super::{Failure, Value, edition, elapsed, nested};

impl Value<'_> {
    /// Compares two values that are not NULL. Text takes the type of the other side.
    #[inline]
    pub(crate) fn compare(&self, other: &Value<'_>) -> Result<Ordering, Failure> {
        use Value::{Int, Interval, Text};
        match (self, other) {
            (Int(one), Int(two)) | (Interval(one), Interval(two)) => Ok(one.cmp(two)),
            (Text(one), Text(two)) => {
                let as_times = match (time::spelled(one), time::spelled(two)) {
                    (None, None) => None,
                    (Some(first), Some(second)) => Some(first.cmp(&second)),
                    (Some(first), None) => beside_time(two)?.map(|second| first.cmp(&second)),
                    (None, Some(second)) => beside_time(one)?.map(|first| first.cmp(&second)),
                };
                Ok(as_times.unwrap_or_else(|| one.cmp(two)))
            }
            _ => self.compare_converted(other),
        }
    }

    fn compare_converted(&self, other: &Value<'_>) -> Result<Ordering, Failure> {
        use Value::{Bool, Bytes, Date, Double, Interval, Moment, Text, Timestamp};
        if let Some([one, two]) = elapsed::in_one_unit(self, other) {
            return one.compare(&two);
        }
        match (self.meaning(), other.meaning()) {
            (Some(one), _) => return one.compare(other),
            (_, Some(two)) => return self.compare(&two),
            _ => {}
        }
        let has_nested = self.is_nested() || other.is_nested();
        Ok(match (self, other) {
            _ if self.is_nested() && other.is_nested() => order_parts(self, other, Collation::Text),
            (Text(_), _) | (_, Text(_)) if has_nested => self.text().cmp(&other.text()),
            (Bytes(one, _), Bytes(two, _)) => one.cmp(two),
            (Bytes(_, Spelling::Uuid), Text(text)) => {
                (*self.text()).cmp(&text.to_ascii_lowercase())
            }
            (Bytes(..), Text(text)) => self.text().cmp(text),
            (Moment(one), Moment(two)) if one.form.is_of_day() == two.form.is_of_day() => {
                i128::cmp(&{ one.nanos }, &{ two.nanos })
            }
            (Moment(one), Text(text)) if one.form.is_of_day() && text.contains(':') => i128::cmp(
                &{ one.nanos },
                &Value::from(format!("1970-01-01 {text}"))
                    .exact_time()?
                    .in_nanos(),
            ),
            (Moment(_), Text(_) | Value::Int(_) | Double(_) | Value::Decimal(_))
                if self.count().is_some() && other.number().is_ok() =>
            {
                self.number()?.compare(other)?
            }
            (Timestamp(_) | Date(_) | Moment(_), _) => self.exact_time()?.cmp(&other.exact_time()?),
            (_, Timestamp(_) | Date(_) | Moment(_)) | (Text(_), Bytes(..)) => {
                other.compare(self)?.reverse()
            }
            (Bool(_), Text(_)) | (Text(_), Bool(_)) => self.boolean()?.cmp(&other.boolean()?),
            _ if has_nested || matches!((self, other), (Interval(_), _) | (_, Interval(_))) => {
                let one = self.described();
                let two = other.described();
                return Err(format!("cannot compare {one} with {two}; cast one of them"));
            }
            _ => match (self.number()?, other.number()?) {
                (one @ Double(_), two) | (one, two @ Double(_)) => {
                    let one = one.double()?;
                    let two = two.double()?;
                    // NaN equals itself, and is above every number.
                    let by_nan = || one.is_nan().cmp(&two.is_nan());
                    one.partial_cmp(&two).unwrap_or_else(by_nan)
                }
                (one, two) => one.decimal()?.compare(two.decimal()?),
            },
        })
    }

    /// An order of all values, for sorting, `MIN` and `MAX`. Types that do not compare are ranked.
    #[inline]
    pub(crate) fn order(&self, other: &Value<'_>) -> Ordering {
        match (self, other) {
            (Value::Int(one), Value::Int(two)) => one.cmp(two),
            (Value::Null, Value::Null) => Ordering::Equal,
            (Value::Text(one), Value::Text(two)) => {
                match (time::spelled(one), time::spelled(two)) {
                    (Some(first), Some(second)) => first.cmp(&second),
                    (first, second) => sortable(one, first).cmp(&sortable(two, second)),
                }
            }
            _ if elapsed::in_one_unit(self, other).is_some() => {
                self.compare(other).unwrap_or(Ordering::Equal)
            }
            _ => match (self.as_number(), other.as_number()) {
                (Some(one), Some(two)) => one.compare(&two).unwrap_or(Ordering::Equal),
                _ => self
                    .rank()
                    .cmp(&other.rank())
                    .then_with(|| self.compare(other).unwrap_or(Ordering::Equal)),
            },
        }
    }

    /// Times sort among numbers as milliseconds, because a schema may give a `long` its type later.
    pub(super) fn as_number(&self) -> Option<Value<'_>> {
        let millis = |units, scale| Some(Value::Decimal(super::Decimal { units, scale }));
        match self {
            Value::Timestamp(micros) | Value::Date(micros) => millis((*micros).into(), 3),
            Value::Moment(time) => millis(time.nanos, 6),
            Value::Elapsed(length) => Some(length.amount()),
            Value::Struct(_) => self.meaning()?.as_number().map(Value::into_owned),
            _ => self.is_number().then(|| self.view()),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Bool(_) => 0,
            _ if self.as_number().is_some() => 1,
            Value::Interval(_) => 2,
            Value::Text(_) => 3,
            Value::Bytes(..) => 4,
            Value::Null => 6,
            _ => 5,
        }
    }
}

/// The time that a text such as `2026-3-1` means when it is compared with one in ISO 8601.
fn beside_time(text: &str) -> Result<Option<ExactTime>, Failure> {
    match text.as_bytes() {
        _ if !edition::is_typed() => Ok(None),
        [_, _, b'0'..=b'9', b'0'..=b'9', b'-' | b'/', ..] => Ok(time::parse_exact(text)),
        [_, b':', ..] | [_, _, b':', ..]
            if time::parse(&format!("1970-01-01 {text}")).is_some() =>
        {
            Err(format!(
                "{text:.40?} has no date; compare it with strftime(ts, '%H:%M:%S')"
            ))
        }
        _ => Ok(None),
    }
}

/// Among other text, a time sorts by one spelling. The order would otherwise have cycles.
pub(super) fn sortable(text: &str, time: Option<ExactTime>) -> Cow<'_, str> {
    time.map_or(text.into(), |time| {
        let of_day = time.micros.rem_euclid(time::DAY);
        format!(
            "{} {of_day:011}{:03}",
            time::date_text(time.micros),
            time.nanos
        )
        .into()
    })
}

/// Lists compare item by item, and objects member by member.
pub(super) fn order_parts(one: &Value<'_>, two: &Value<'_>, collation: Collation) -> Ordering {
    let [one, two] = [one, two].map(|value| {
        let mut packed = Vec::new();
        let mut put = |part: Value<'_>| super::codec::put_value(&part, &mut packed);
        let is_object = value.each_item(&mut put).is_none();
        value.each_member(|name, value| {
            put(Value::Text(name.into()));
            put(value);
        });
        (is_object, packed)
    });
    let count = |packed| nested::items(packed).count();
    let mut orders = nested::items(&one.1)
        .zip(nested::items(&two.1))
        .map(|(one, two)| collation.order(&one, &two));
    one.0.cmp(&two.0).then_with(|| {
        orders
            .find(|order| order.is_ne())
            .unwrap_or_else(|| count(&one.1).cmp(&count(&two.1)))
    })
}

/// How one expression of `ORDER BY` sorts.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Direction {
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
    pub(crate) collation: Collation,
}

impl Direction {
    pub(crate) fn order(self, one: &Value<'_>, two: &Value<'_>) -> Ordering {
        let has_null = one.is_null() || two.is_null();
        let is_reversed = if has_null {
            self.nulls_first
        } else {
            self.is_descending
        };
        if is_reversed {
            self.collation.order(two, one)
        } else {
            self.collation.order(one, two)
        }
    }
}

/// Orders two encoded rows by their first values, one for each direction.
pub(crate) fn order_rows(directions: &[Direction], one: &[u8], two: &[u8]) -> Ordering {
    let pairs = directions
        .iter()
        .zip(nested::items(one).zip(nested::items(two)));
    let mut orders = pairs.map(|(direction, (one, two))| direction.order(&one, &two));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}
