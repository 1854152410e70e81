//! Reads the time of a record from a header.

use std::str::FromStr;

use streambus_client::partition::TopicPartition;
use streambus_proto::records::Record;

use crate::{ErrorKind, Hint, Result};

/// 1973 in nanoseconds. In a coarser unit, it is after the year 5000.
const UNMISTAKABLE_NS_MIN: i64 = 100_000_000_000_000_000;

/// The unit of the times in a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeUnit {
    ns: i64,
}

/// A text is no [`TimeUnit`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected s, ms, us or ns")]
pub struct InvalidTimeUnit;

impl FromStr for TimeUnit {
    type Err = InvalidTimeUnit;

    fn from_str(text: &str) -> Result<TimeUnit, InvalidTimeUnit> {
        let ns = match text {
            "s" => 1_000_000_000,
            "ms" => 1_000_000,
            "us" | "µs" => 1_000,
            "ns" => 1,
            _ => return Err(InvalidTimeUnit),
        };
        Ok(TimeUnit { ns })
    }
}

/// The header that has the time of a record, in place of its timestamp.
#[derive(Debug, Clone)]
pub struct TimeHeader {
    name: String,
    /// Without it, only nanoseconds since 1970 are taken, which no other unit resembles.
    unit: Option<TimeUnit>,
}

impl TimeHeader {
    /// `None` without a name. Refuses a unit without a name.
    pub fn new(name: Option<&str>, unit: Option<TimeUnit>) -> Result<Option<TimeHeader>> {
        if name.is_none() && unit.is_some() {
            let why = "a unit of time is refused: no header is named to have the times";
            return Err(ErrorKind::Invalid.because(why));
        }
        Ok(name.map(|name| TimeHeader {
            name: name.to_owned(),
            unit,
        }))
    }

    pub(super) fn time_ns(&self, partition: &TopicPartition, record: &Record<'_>) -> Result<i64> {
        let name = &self.name;
        let offset = record.offset;
        let named = record.headers.iter().filter(|it| it.key == name.as_bytes());
        let Some(time) = named.last().and_then(|it| number(it.value?)) else {
            return Err(ErrorKind::Invalid.because(format!(
                "offset {offset} of {partition} has no header {name} with a time, as digits or as \
                 8 bytes (big-endian)"
            )));
        };
        self.in_ns(time).ok_or_else(|| {
            let why = match self.unit {
                Some(_) => "too large for its unit",
                None => "no time in nanoseconds since 1970",
            };
            let message = format!(
                "the header {name} at offset {offset} of {partition} is {time}, which is {why}"
            );
            let error = ErrorKind::Invalid.because(message);
            error.hinting(Hint::NameTimeUnit)
        })
    }

    fn in_ns(&self, time: i64) -> Option<i64> {
        match self.unit {
            Some(unit) => time.checked_mul(unit.ns),
            None => (time >= UNMISTAKABLE_NS_MIN).then_some(time),
        }
    }
}

/// Eight bytes that are all digits would be a time after 2079, so they count as text.
fn number(bytes: &[u8]) -> Option<i64> {
    if bytes.iter().all(u8::is_ascii_digit) {
        return str::from_utf8(bytes).ok()?.parse().ok();
    }
    Some(i64::from_be_bytes(bytes.try_into().ok()?)).filter(|time| *time >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: i64 = 1_797_604_200_000_000_001;

    #[test]
    fn a_time_is_digits_or_eight_bytes() {
        for (bytes, time) in [
            (&b"1797604200000000001"[..], Some(TIME)),
            (&TIME.to_be_bytes(), Some(TIME)),
            (b"12345678", Some(12_345_678)),
            (&(-1_i64).to_be_bytes(), None),
            (b"99999999999999999999", None),
            (b"1.5", None),
            (b"", None),
        ] {
            assert_eq!(number(bytes), time, "{bytes:?}");
        }
    }

    #[test]
    fn only_nanoseconds_since_1970_need_no_unit() {
        for (unit, time, ns) in [
            ("", TIME, Some(TIME)),
            ("", TIME / 1_000, None),
            ("us", TIME / 1_000, Some(TIME - 1)),
            ("ms", 5, Some(5_000_000)),
            ("s", 5, Some(5_000_000_000)),
            ("ns", 5, Some(5)),
            ("us", TIME, None),
        ] {
            let header = TimeHeader::new(Some("t"), unit.parse().ok()).unwrap();
            assert_eq!(header.unwrap().in_ns(time), ns, "{time} {unit}");
        }
    }
}
