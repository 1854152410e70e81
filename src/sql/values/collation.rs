//! The order of text that may be a number, because many feeds put their prices in quotes.
//!
//! "Numbers by value, all else by letters" has cycles: `9` < `10` < `1a` < `9`. So each text that
//! begins with a digit from 1 to 9 sorts first by the length of its first word. That puts numbers
//! in order, and ids of one width, such as hashes, keep the order of their letters.

use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};

use super::compare::{order_parts, sortable};
use super::{Failure, Value, time};

/// How an expression orders text. `planner/collate.rs` chooses it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) enum Collation {
    /// After a cast to `VARCHAR`, and in plan version 1.
    #[default]
    Text,
    Numeric,
}

/// Where a value sorts in [`Collation::Numeric`]. Digits come with the length of their first word.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey<'a> {
    Bool,
    TextBelowDigits,
    Negative(Reverse<(usize, Cow<'a, str>)>),
    Digits((usize, Cow<'a, str>)),
    Other,
}

impl Collation {
    /// As [`Value::order`].
    #[inline]
    pub(crate) fn order(self, one: &Value<'_>, two: &Value<'_>) -> Ordering {
        if self == Collation::Text || one.is_number() && two.is_number() {
            one.order(two)
        } else {
            order_numeric(one, two)
        }
    }

    /// Ends ties such as `1.5` and `1.50`, so that no result depends on the order of reading.
    #[inline]
    pub(crate) fn strict_order(self, one: &Value<'_>, two: &Value<'_>) -> Ordering {
        self.order(one, two).then_with(|| one.order(two))
    }

    /// As [`Value::compare`]. One pair has no cycles, so any text but two numbers goes by letters.
    #[inline]
    pub(crate) fn compare(self, one: &Value<'_>, two: &Value<'_>) -> Result<Ordering, Failure> {
        match (self, one, two) {
            (Collation::Numeric, Value::Text(first), Value::Text(second)) => {
                let by_value = || Some(number_key(first)?.cmp(&number_key(second)?));
                by_value().map_or_else(|| one.compare(two), Ok)
            }
            _ if has_parts(one) && has_parts(two) => Ok(order_parts(one, two, self)),
            _ => one.compare(two),
        }
    }
}

/// `day < '2025'` may as well ask for a prefix, so digits alone must agree in both orders.
pub(crate) fn check_quoted_bound(one: &str, two: &str, by_value: Ordering) -> Result<(), Failure> {
    if one.cmp(two) == by_value || !is_digits(one) || !is_digits(two) {
        return Ok(());
    }
    Err(format!(
        "{:?} and {:?} have another order as text than as numbers; write the constant \
         without quotes, or cast the field to VARCHAR",
        super::brief(one),
        super::brief(two)
    ))
}

#[inline]
fn has_parts(value: &Value<'_>) -> bool {
    value.is_nested() && value.meaning().is_none()
}

fn order_numeric(one: &Value<'_>, two: &Value<'_>) -> Ordering {
    match (one, two) {
        (Value::Text(first), Value::Text(second)) => {
            if let Some((first, second)) = time::spelled(first).zip(time::spelled(second)) {
                return first.cmp(&second);
            }
        }
        (Value::Text(_), _) | (_, Value::Text(_)) => {}
        _ if has_parts(one) && has_parts(two) => return order_parts(one, two, Collation::Numeric),
        _ => return one.order(two),
    }
    match (sort_key(one), sort_key(two)) {
        (first @ (SortKey::Negative(_) | SortKey::Digits(_)), second) => first.cmp(&second),
        (first, second) => first.cmp(&second).then_with(|| one.order(two)),
    }
}

fn sort_key<'a>(value: &'a Value<'_>) -> SortKey<'a> {
    match value {
        Value::Bool(_) => SortKey::Bool,
        Value::Text(text) => match text.bytes().next() {
            Some(b':'..) => SortKey::Other,
            Some(b'0'..) => number_key(text)
                .unwrap_or_else(|| signed(false, sortable(text, time::spelled(text)))),
            _ => number_key(text).unwrap_or(SortKey::TextBelowDigits),
        },
        other => match other.as_number() {
            Some(Value::Double(number)) => double_key(number),
            Some(exact) => {
                let text = exact.text();
                let digits = shortest(text.trim_start_matches('-')).to_owned();
                signed(text.starts_with('-'), digits.into())
            }
            None => SortKey::Other,
        },
    }
}

/// `None` for any other text, also for ids such as `007` and `1e5`.
fn number_key(text: &str) -> Option<SortKey<'_>> {
    // Protobuf writes a duration as its seconds and this letter.
    let text = text.strip_suffix('s').unwrap_or(text);
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (whole, rest) = digits.split_at(digits.bytes().take_while(u8::is_ascii_digit).count());
    match (whole.as_bytes(), rest.strip_prefix('.')) {
        ([], None) => None,
        ([b'0', _, ..], None) if digits == text => None,
        ([b'0'] | [b'1'..=b'9', ..], fraction) if fraction.map_or(rest.is_empty(), is_digits) => {
            Some(signed(text.starts_with('-'), shortest(digits).into()))
        }
        _ if text.contains(['.', '-', '+']) => text.parse().ok().map(double_key),
        _ => None,
    }
}

fn double_key(number: f64) -> SortKey<'static> {
    match (number.is_finite(), number < 0.0) {
        (true, is_negative) => signed(is_negative, number.abs().to_string().into()),
        (false, true) => SortKey::Negative(Reverse((usize::MAX, "".into()))),
        (false, false) => SortKey::Digits((usize::MAX - usize::from(!number.is_nan()), "".into())),
    }
}

fn signed(is_negative: bool, digits: Cow<'_, str>) -> SortKey<'_> {
    let word = digits.bytes().take_while(u8::is_ascii_alphanumeric);
    let length = if digits.starts_with('0') {
        0
    } else {
        word.count()
    };
    if is_negative && digits != "0" {
        SortKey::Negative(Reverse((length, digits)))
    } else {
        SortKey::Digits((length, digits))
    }
}

/// Without zeros at the end of its fraction.
fn shortest(digits: &str) -> &str {
    if digits.contains('.') {
        digits.trim_end_matches('0').trim_end_matches('.')
    } else {
        digits
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}
