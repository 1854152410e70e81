//! The rows of a one-off query with their types, for a writer of files.

use streambus_schemas::{Moment, TimeForm};

use crate::values::codec::{self, Reader};
use crate::values::decimal::{DIGITS_MAX, Decimal};
use crate::values::{Value, edition, json};

/// Rows of a [`crate::Local`] that [keeps types](crate::Local::keep_types), in one buffer.
#[derive(Debug, Default)]
pub struct CellRows {
    bytes: Vec<u8>,
    count: usize,
}

impl CellRows {
    /// Without rows, and with room for this many bytes.
    pub fn with_capacity(bytes: usize) -> CellRows {
        CellRows {
            bytes: Vec::with_capacity(bytes),
            count: 0,
        }
    }

    /// Adds the value of a record for [`crate::Destination::Sink`].
    pub fn push(&mut self, row: &[u8]) {
        codec::put_bytes(row, &mut self.bytes);
        self.count += 1;
    }

    /// The number of rows.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Its memory.
    pub fn bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Each row, as an object of its columns.
    pub fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        edition::enter(crate::PLAN_VERSION);
        let mut reader = Reader(&self.bytes);
        std::iter::from_fn(move || Some(Cell::plain(Value::Struct(reader.bytes()?.into()))))
    }
}

/// A row, or a value in it at any depth. The default is NULL.
#[derive(Debug, Clone, Default)]
pub struct Cell<'a> {
    value: Value<'a>,
    /// The text of a double, if that may have other digits than it prints.
    digits: Option<&'a str>,
}

/// What a [`Cell`] holds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Content<'a> {
    /// No value.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number. An interval is its microseconds.
    Int(i64),
    /// A double.
    Double(f64),
    /// Units, and how many of their digits follow the point.
    Decimal(i128, u8),
    /// A number of JSON that neither a double nor a decimal holds exactly.
    LongNumber,
    /// A text.
    Text(&'a str),
    /// Bytes.
    Bytes(&'a [u8]),
    /// A date, a timestamp or a time of day.
    Time(Moment),
    /// See [`Cell::each_item`].
    List,
    /// See [`Cell::each_member`].
    Object,
}

impl<'a> Cell<'a> {
    #[inline]
    fn new(value: Value<'a>) -> Cell<'a> {
        match value {
            Value::Json(std::borrow::Cow::Borrowed(text)) => Cell::of_json(text),
            Value::Struct(_) | Value::Elapsed(_) => Cell::plain(value.meaning().unwrap_or(value)),
            other => Cell::plain(other),
        }
    }

    #[inline]
    fn plain(value: Value<'a>) -> Cell<'a> {
        Cell {
            value,
            digits: None,
        }
    }

    /// A number that a double would round is a decimal, or else stays JSON.
    #[inline]
    fn of_json(text: &'a str) -> Cell<'a> {
        match json::parse(text) {
            Value::Double(number) if !json::is_short(text) => {
                if is_rounded(text, number) {
                    let exact = Decimal::of_json(text).map(Value::Decimal);
                    return Cell::plain(exact.unwrap_or(Value::Json(text.into())));
                }
                Cell {
                    value: Value::Double(number),
                    digits: Some(text),
                }
            }
            value => Cell::plain(value),
        }
    }

    /// What it holds.
    #[inline]
    pub fn content(&self) -> Content<'_> {
        let time = |micros: i64, form| Content::Time(Moment::new(i128::from(micros) * 1000, form));
        match &self.value {
            Value::Null => Content::Null,
            Value::Bool(value) => Content::Bool(*value),
            Value::Int(number) | Value::Interval(number) => Content::Int(*number),
            Value::Double(number) => Content::Double(*number),
            Value::Decimal(number) => Content::Decimal(number.units, number.scale),
            Value::Text(text) => Content::Text(text),
            Value::Bytes(bytes, _) => Content::Bytes(bytes),
            Value::Timestamp(micros) => time(*micros, TimeForm::Micros),
            Value::Date(micros) => time(*micros, TimeForm::Days),
            Value::Moment(moment) => Content::Time(*moment),
            Value::Elapsed(_) => unreachable!("a cell has the plain value"),
            Value::List(_) => Content::List,
            Value::Struct(_) => Content::Object,
            Value::Json(text) => match text.as_bytes().first() {
                Some(b'[') => Content::List,
                Some(b'{') => Content::Object,
                _ => Content::LongNumber,
            },
        }
    }

    /// The units and the scale of a finite number, if it has at most 38 digits. A double has the
    /// digits of its JSON, or else those that it prints.
    pub fn decimal(&self) -> Option<(i128, u8)> {
        let number = match self.value {
            Value::Int(number) => Decimal::of(number),
            Value::Double(number) => match self.digits {
                Some(text) => Decimal::of_json(text)?,
                None => Decimal::of_double(number)?,
            },
            Value::Decimal(number) => number,
            _ => return None,
        };
        Some((number.units, number.scale))
    }

    /// Visits the items of a list. `None` if it is none, or JSON that nests too deep to be read.
    pub fn each_item<'s>(&'s self, visit: &mut dyn FnMut(Cell<'s>)) -> Option<()> {
        match &self.value {
            Value::Json(text) => json::items(text, |_, it| visit(Cell::of_json(it))).map(drop),
            other => other.each_item(|it| visit(Cell::new(it))).map(drop),
        }
    }

    /// The same for the members of an object. A name may come twice.
    pub fn each_member<'s>(&'s self, visit: &mut dyn FnMut(&str, Cell<'s>)) -> Option<()> {
        match &self.value {
            Value::Json(text) => {
                json::members(text, |name, it| visit(name, Cell::of_json(it))).ok()
            }
            other => other.each_member(|name, it| visit(name, Cell::new(it))),
        }
    }

    /// The value as a result in JSON has it.
    pub fn json(&self) -> Vec<u8> {
        let mut out = Vec::new();
        json::write(&self.value, &mut out);
        out
    }

    /// The type and the beginning of the value, for a message.
    pub fn described(&self) -> String {
        self.value.described()
    }
}

/// Whether a number of JSON has other digits than the double that it was read as.
#[inline]
fn is_rounded(text: &str, number: f64) -> bool {
    // The reader makes a decimal of any other number that a double would round.
    if text.len() <= usize::from(DIGITS_MAX) && !text.bytes().any(|it| matches!(it, b'e' | b'E')) {
        return false;
    }
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        let all = mantissa.replace(['-', '.'], "");
        all.trim_matches('0').to_owned()
    };
    let given = digits(text);
    // Writers print the fewest digits that identify a double, or a fixed number of them.
    let decimals = given.len().clamp(1, 1_000) - 1;
    given != digits(&format!("{number:e}")) && given != digits(&format!("{number:.decimals$e}"))
        || number.is_infinite()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_a_double_would_round_is_no_double() {
        for (text, wanted) in [
            ("1.5e3", Content::Double(1500.0)),
            ("-0e5", Content::Double(0.0)),
            ("5e-324", Content::Double(5e-324)),
            ("1.0000000000000001e-1", Content::Double(0.1)),
            (
                "9007199254740993.5",
                Content::Decimal(90_071_992_547_409_935, 1),
            ),
            (
                "9.007199254740993e15",
                Content::Decimal(9_007_199_254_740_993, 0),
            ),
            ("1e400", Content::LongNumber),
            ("1e-400", Content::LongNumber),
            (
                "1234567890123456789012345678901234567891",
                Content::LongNumber,
            ),
        ] {
            assert_eq!(Cell::of_json(text).content(), wanted, "{text}");
        }
    }
}
