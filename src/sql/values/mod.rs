//! Values, and DuckDB's rules for them. JSON has no schema, so a value carries its type.

#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "SQL converts between integers and doubles, and checks the range first"
)]

pub(crate) mod arithmetic;
pub(crate) mod cast;
pub(crate) mod codec;
pub(crate) mod collation;
pub(crate) mod compare;
pub(crate) mod connect;
mod datum;
pub(crate) mod decimal;
pub(crate) mod edition;
pub(crate) mod elapsed;
pub(crate) mod json;
pub(crate) mod nested;
pub(crate) mod time;

use std::borrow::Cow;

use decimal::Decimal;
use streambus_schemas::{Moment, Spelling, TimeForm};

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
    /// A time of a schema, or one with nanoseconds. One that Avro counts is also that number.
    Moment(Moment),
    /// The difference of two Avro times.
    Elapsed(elapsed::Elapsed),
    Bytes(Cow<'a, [u8]>, Spelling),
    /// An array with typed items. `nested.rs` has its bytes.
    List(Cow<'a, [u8]>),
    /// An object with typed members.
    Struct(Cow<'a, [u8]>),
}

impl Value<'_> {
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// The length of its text or bytes, if it holds any.
    #[inline]
    pub(crate) fn text_bytes(&self) -> usize {
        match self {
            Value::Text(text) | Value::Json(text) => text.len(),
            Value::Bytes(bytes, _) | Value::List(bytes) | Value::Struct(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// A copy that borrows the text.
    #[inline]
    pub(crate) fn view(&self) -> Value<'_> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            Value::Json(text) => Value::Json(Cow::Borrowed(text)),
            Value::Bytes(bytes, spelling) => Value::Bytes(Cow::Borrowed(bytes), *spelling),
            Value::List(bytes) => Value::List(Cow::Borrowed(bytes)),
            Value::Struct(bytes) => Value::Struct(Cow::Borrowed(bytes)),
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
            Value::Moment(time) => Value::Moment(time),
            Value::Elapsed(length) => Value::Elapsed(length),
            Value::Bytes(bytes, spelling) => Value::Bytes(bytes.into_owned().into(), spelling),
            Value::List(bytes) => Value::List(bytes.into_owned().into()),
            Value::Struct(bytes) => Value::Struct(bytes.into_owned().into()),
        }
    }

    /// The name of its type in SQL.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Value::Null => "NULL",
            Value::Bool(_) => "BOOLEAN",
            Value::Int(_) => "BIGINT",
            Value::Double(_) => "DOUBLE",
            Value::Decimal(_) => "DECIMAL",
            Value::Text(_) => "VARCHAR",
            Value::Moment(time) if time.form == TimeForm::Days => "DATE",
            Value::Moment(time) if time.form.is_of_day() => "TIME",
            Value::Timestamp(_) | Value::Moment(_) => "TIMESTAMP",
            Value::Bytes(..) => "BLOB",
            Value::Date(_) => "DATE",
            Value::Elapsed(_) | Value::Interval(_) => "INTERVAL",
            Value::Json(_) | Value::List(_) | Value::Struct(_) => "JSON",
        }
    }

    /// The type and the beginning of the value, for a message.
    pub(crate) fn described(&self) -> String {
        let kind = match self {
            Value::Null => return "NULL".to_owned(),
            Value::Elapsed(length) => return length.plain().described(),
            Value::Text(text) => return format!("VARCHAR {:?}", brief(text)),
            other => other.type_name(),
        };
        format!(
            "{kind} {}",
            brief(&self.text()).replace(char::is_control, " ")
        )
    }

    pub(crate) fn is_number(&self) -> bool {
        matches!(self, Value::Int(_) | Value::Double(_) | Value::Decimal(_))
    }

    /// A whole number that would be a time before 1973, and so is a place in a sequence.
    #[inline]
    pub(crate) fn sequence_number(&self) -> Option<i64> {
        match self {
            Value::Int(number @ ..100_000_000_000) => Some(*number),
            _ => None,
        }
    }

    /// The number that Avro has for a time.
    pub(crate) fn count(&self) -> Option<i64> {
        match self {
            Value::Moment(time) => time.count(),
            _ => None,
        }
    }

    /// Whether it holds memory of its own.
    pub(crate) fn is_built(&self) -> bool {
        use Cow::Owned;
        use Value::{Bytes, Json, List, Struct, Text};
        matches!(
            self,
            Text(Owned(_))
                | Json(Owned(_))
                | Bytes(Owned(_), _)
                | List(Owned(_))
                | Struct(Owned(_))
        )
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
