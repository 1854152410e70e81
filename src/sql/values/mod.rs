//! Values, and DuckDB's rules for them. JSON has no schema, so a value carries its type.

#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "SQL converts between integers and doubles, and checks the range first"
)]

pub(crate) mod arithmetic;
pub(crate) mod cast;
pub(crate) mod codec;
pub(crate) mod decimal;
pub(crate) mod json;
pub(crate) mod time;

use std::borrow::Cow;
use std::cmp::Ordering;

use decimal::Decimal;

/// Why an expression has no value for one row.
pub(crate) type Failure = String;

/// A value. Text borrows from its record where it can.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) enum Value<'a> {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    Double(f64),
    Decimal(Decimal),
    Text(Cow<'a, str>),
    /// Microseconds since 1970, in UTC.
    Timestamp(i64),
    /// The timestamp of its midnight.
    Date(i64),
    /// Microseconds.
    Interval(i64),
    /// The text of a valid object or array.
    Json(Cow<'a, str>),
}

impl Value<'_> {
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// The length of its text, if it holds any.
    #[inline]
    pub(crate) fn text_bytes(&self) -> usize {
        match self {
            Value::Text(text) | Value::Json(text) => text.len(),
            _ => 0,
        }
    }

    /// A copy that borrows the text.
    #[inline]
    pub(crate) fn view(&self) -> Value<'_> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            Value::Json(text) => Value::Json(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    pub(crate) fn into_owned(self) -> Value<'static> {
        match self {
            Value::Null => Value::Null,
            Value::Bool(value) => Value::Bool(value),
            Value::Int(value) => Value::Int(value),
            Value::Double(value) => Value::Double(value),
            Value::Decimal(value) => Value::Decimal(value),
            Value::Text(text) => Value::Text(text.into_owned().into()),
            Value::Timestamp(value) => Value::Timestamp(value),
            Value::Date(value) => Value::Date(value),
            Value::Interval(value) => Value::Interval(value),
            Value::Json(text) => Value::Json(text.into_owned().into()),
        }
    }

    /// The type and the beginning of the value, for a message.
    pub(crate) fn described(&self) -> String {
        let kind = match self {
            Value::Null => return "NULL".to_owned(),
            Value::Bool(_) => "BOOLEAN",
            Value::Int(_) => "BIGINT",
            Value::Double(_) => "DOUBLE",
            Value::Decimal(_) => "DECIMAL",
            Value::Text(text) => return format!("VARCHAR {:?}", brief(text)),
            Value::Timestamp(_) => "TIMESTAMP",
            Value::Date(_) => "DATE",
            Value::Interval(_) => "INTERVAL",
            Value::Json(_) => "JSON",
        };
        format!(
            "{kind} {}",
            brief(&self.text()).replace(char::is_control, " ")
        )
    }

    pub(crate) fn is_number(&self) -> bool {
        matches!(self, Value::Int(_) | Value::Double(_) | Value::Decimal(_))
    }

    /// Compares two values that are not NULL. Text takes the type of the other side.
    #[inline]
    pub(crate) fn compare(&self, other: &Value<'_>) -> Result<Ordering, Failure> {
        use Value::{Bool, Date, Double, Int, Interval, Json, Text, Timestamp};
        Ok(match (self, other) {
            (Int(one), Int(two)) | (Interval(one), Interval(two)) => one.cmp(two),
            (Text(one) | Json(one), Text(two) | Json(two)) => one.cmp(two),
            (Timestamp(_) | Date(_), _) | (_, Timestamp(_) | Date(_)) => {
                self.timestamp()?.cmp(&other.timestamp()?)
            }
            (Bool(_), Text(_)) | (Text(_), Bool(_)) => self.boolean()?.cmp(&other.boolean()?),
            (Interval(_) | Json(_), _) | (_, Interval(_) | Json(_)) => {
                let (one, two) = (self.described(), other.described());
                return Err(format!("cannot compare {one} with {two}; cast one of them"));
            }
            _ => match (self.number()?, other.number()?) {
                (one @ Double(_), two) | (one, two @ Double(_)) => {
                    let (one, two) = (one.double()?, two.double()?);
                    // NaN equals itself, and is above every number.
                    let by_nan = || one.is_nan().cmp(&two.is_nan());
                    one.partial_cmp(&two).unwrap_or_else(by_nan)
                }
                (one, two) => one.decimal()?.compare(two.decimal()?),
            },
        })
    }

    /// An order of all values, for sorting, `MIN` and `MAX`. Types that do not compare are ranked.
    pub(crate) fn order(&self, other: &Value<'_>) -> Ordering {
        let rank = |value: &Value<'_>| match value {
            Value::Bool(_) => 0,
            Value::Int(_) | Value::Double(_) | Value::Decimal(_) => 1,
            Value::Timestamp(_) | Value::Date(_) => 2,
            Value::Interval(_) => 3,
            Value::Text(_) | Value::Json(_) => 4,
            Value::Null => 5,
        };
        let within = || match self {
            Value::Null => Ordering::Equal,
            _ => self.compare(other).unwrap_or(Ordering::Equal),
        };
        rank(self).cmp(&rank(other)).then_with(within)
    }
}

impl From<String> for Value<'_> {
    fn from(text: String) -> Self {
        Value::Text(text.into())
    }
}

/// The beginning of a text that may be long.
pub(crate) fn brief(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("{}...", &text[..end]).into(),
        None => text.into(),
    }
}

/// The integer that equals `number`, if there is one.
pub(crate) fn whole(number: f64) -> Option<i64> {
    const BOUND: f64 = 9_223_372_036_854_775_808.0;
    (number.fract() == 0.0 && (-BOUND..BOUND).contains(&number)).then_some(number as i64)
}
