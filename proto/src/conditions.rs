//! Conditional appends: the headers with which a record asks for its offset.
//!
//! Any Kafka client can set them. Their value is the offset as decimal text.

use crate::ids::Offset;
use crate::records::Header;

/// The topic setting that says whether the headers count.
pub const APPEND_CONDITIONS: &str = "append.conditions";
/// The record is written only if it gets this offset.
pub const AT_HEADER: &str = "streambus-at";
/// The same, and only if the record before it has the same producer id.
pub const NEXT_HEADER: &str = "streambus-next";
/// The record is written at any offset, and so fences every other writer. The record has no value.
/// The header's value means nothing.
pub const TAKEOVER_HEADER: &str = "streambus-takeover";

/// The digits of the largest offset, and a sign.
const TEXT_BYTES_MAX: usize = 20;

/// A value of [`APPEND_CONDITIONS`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ConditionMode {
    /// The headers mean nothing.
    #[default]
    Off,
    /// A record with a header is checked.
    Optional,
    /// Each record needs a header.
    Required,
}

impl ConditionMode {
    /// The mode of a topic with this value, or without the setting.
    pub fn of(value: Option<&str>) -> ConditionMode {
        match value.map(str::trim) {
            Some("optional") => ConditionMode::Optional,
            Some("required") => ConditionMode::Required,
            _ => ConditionMode::Off,
        }
    }

    /// Whether the headers count.
    #[inline]
    pub fn is_on(self) -> bool {
        self != ConditionMode::Off
    }
}

/// Whether a header is a condition. It holds for one offset of one partition, so whoever copies a
/// record to another place must leave it out.
#[inline]
pub fn is_condition(name: &[u8]) -> bool {
    let conditions = [NEXT_HEADER, AT_HEADER, TAKEOVER_HEADER];
    conditions.iter().any(|known| known.as_bytes() == name)
}

/// The offset that a condition names. `None` unless its value is decimal digits that fit.
#[inline]
pub fn asked_offset(value: &[u8]) -> Option<Offset> {
    let add = |sum: i64, digit: &u8| {
        let digit = char::from(*digit).to_digit(10)?;
        sum.checked_mul(10)?.checked_add(digit.into())
    };
    let fits = (1..TEXT_BYTES_MAX).contains(&value.len());
    fits.then(|| value.iter().try_fold(0, add))?.map(Offset)
}

/// A condition for a record that is about to be sent.
#[derive(Debug, Clone, Copy)]
pub struct Condition {
    name: &'static str,
    text: [u8; TEXT_BYTES_MAX],
    /// The digits stand at the end.
    start: usize,
}

impl Condition {
    /// See [`AT_HEADER`].
    pub fn at(offset: Offset) -> Condition {
        Condition::new(AT_HEADER, offset)
    }

    /// See [`NEXT_HEADER`].
    pub fn next(offset: Offset) -> Condition {
        Condition::new(NEXT_HEADER, offset)
    }

    /// See [`TAKEOVER_HEADER`].
    pub fn takeover() -> Condition {
        Condition {
            name: TAKEOVER_HEADER,
            text: [0; TEXT_BYTES_MAX],
            start: TEXT_BYTES_MAX,
        }
    }

    fn new(name: &'static str, offset: Offset) -> Condition {
        // A sequencer does this for each record, and `write!` is slower.
        let mut text = [b'-'; TEXT_BYTES_MAX];
        let mut start = TEXT_BYTES_MAX;
        let mut rest = offset.0.unsigned_abs();
        for digit in text.iter_mut().rev() {
            (*digit, rest, start) = (b'0' + (rest % 10) as u8, rest / 10, start - 1);
            if rest == 0 {
                break;
            }
        }
        start -= usize::from(offset.0 < 0);
        Condition { name, text, start }
    }

    /// Its header.
    pub fn header(&self) -> Header<'_> {
        Header {
            key: self.name.as_bytes(),
            value: self.text.get(self.start..),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_an_offset_only_if_it_is_digits_that_fit() {
        for wrong in ["", " 1", "1\n", "+1", "-1", "1.0", "9223372036854775808"] {
            assert_eq!(asked_offset(wrong.as_bytes()), None, "{wrong:?}");
        }
        let mut dice = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let offset = Offset(dice.i64(..) >> dice.u32(..64));
            let mut text = Condition::at(offset).header().value.unwrap().to_vec();
            assert_eq!(asked_offset(&text), (offset.0 >= 0).then_some(offset));
            let place = dice.usize(..text.len());
            text[place] = dice.u8(..);
            let digits = text.iter().all(u8::is_ascii_digit).then_some(&text);
            let expected = digits.and_then(|it| String::from_utf8_lossy(it).parse().ok());
            assert_eq!(asked_offset(&text), expected.map(Offset), "{text:?}");
        }
    }
}
