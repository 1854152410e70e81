//! A position in a partition, where a group or a reader begins.

use std::str::FromStr;

use streambus_proto::ids::Offset;
use streambus_settings::units::parse_datetime;

use crate::time::{ago, parse_duration};

/// A position: the modes of KIP-122, and the short forms of kcat and rpk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// The first record.
    Earliest,
    /// After the last record.
    Latest,
    /// The committed offset; after the last record if there is none.
    Current,
    /// This offset.
    Offset(i64),
    /// This many offsets before the end.
    BeforeEnd(i64),
    /// This many records after the committed offset, or before it if negative.
    ShiftBy(i64),
    /// The first record with this time (milliseconds since 1970) or a later one.
    Time(i64),
    /// The first record that is at most this many milliseconds old.
    Ago(u64),
    /// The offsets in this file, in lines of `TOPIC,PARTITION,OFFSET`.
    File(String),
}

/// A text is no [`Position`]. The message lists the forms that one may have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected start, end, an offset, -5 (before the end), -1h30m (before now), 2026-12-18, \
     2026-12-18T10:30+0200, timestamp:MILLISECONDS, from-file:PATH, or, to move a group, \
     current or shift-by:5"
)]
pub struct InvalidPosition;

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(value: &str) -> Result<Self, InvalidPosition> {
        let value = value.trim();
        let position = match value.split_once(':') {
            Some(("offset", text)) => text.parse().ok().filter(|at| *at >= 0).map(Self::Offset),
            Some(("shift-by", text)) => text.parse().ok().map(Self::ShiftBy),
            Some(("timestamp", text)) => digits(text).map(Self::Time),
            Some(("datetime", text)) => parse_datetime(text).map(Self::Time),
            Some(("duration", text)) => parse_duration(text).map(Self::Ago),
            Some(("from-file", path)) if !path.is_empty() => Some(Self::File(path.to_owned())),
            _ => Self::short(value),
        };
        position.ok_or(InvalidPosition)
    }
}

/// What is known of a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionFacts {
    /// The offset of its first record.
    pub(crate) earliest: Offset,
    /// The offset after its last record.
    pub(crate) latest: Offset,
    /// The committed offset.
    pub(crate) committed: Option<Offset>,
    /// The offset from the file, or of the first record with the requested time. `None` if there is
    /// no such record.
    pub(crate) found: Option<Offset>,
}

impl Position {
    /// Its time in milliseconds since 1970, if it is one.
    pub fn time_ms(&self) -> Option<i64> {
        match self {
            Self::Time(ms) => Some(*ms),
            Self::Ago(ms) => Some(ago(*ms)),
            _ => None,
        }
    }

    /// The same position, with a time that no longer counts from now.
    pub(crate) fn fixed(&self) -> Position {
        self.time_ms().map_or_else(|| self.clone(), Self::Time)
    }

    /// A form without a prefix. `+5` is none: it may count from the start or from the committed
    /// offset.
    fn short(text: &str) -> Option<Self> {
        match (text.to_ascii_lowercase().as_str(), text.strip_prefix('-')) {
            ("earliest" | "start" | "beginning", _) => Some(Self::Earliest),
            ("latest" | "end", _) => Some(Self::Latest),
            ("current", _) => Some(Self::Current),
            (_, Some(back)) => {
                let time = || parse_duration(back).map(Self::Ago);
                digits(back).map(Self::BeforeEnd).or_else(time)
            }
            (_, None) => {
                let time = || parse_datetime(text).map(Self::Time);
                digits(text).map(Self::Offset).or_else(time)
            }
        }
    }

    /// The requested offset, which may be outside the partition. `None` if it depends on a
    /// committed offset and there is none.
    pub(crate) fn offset(&self, known: &PartitionFacts) -> Option<Offset> {
        Some(match self {
            Self::Earliest => known.earliest,
            Self::Latest => known.latest,
            Self::Current => known.committed.unwrap_or(known.latest),
            Self::Offset(offset) => Offset(*offset),
            Self::BeforeEnd(records) => known.closest(Offset(known.latest.0 - records)),
            Self::ShiftBy(records) => Offset(known.committed?.0.saturating_add(*records)),
            Self::Time(_) | Self::Ago(_) | Self::File(_) => known.found.unwrap_or(known.latest),
        })
    }
}

impl PartitionFacts {
    /// The nearest offset that exists in the partition.
    pub(crate) fn closest(&self, offset: Offset) -> Offset {
        offset.min(self.latest).max(self.earliest)
    }
}

/// Parses a number without a sign.
fn digits(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| !text.starts_with(['+', '-']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_read() {
        // Proves: each mode has its form, and anything else is refused.
        let table = [
            ("earliest", Position::Earliest),
            ("latest", Position::Latest),
            ("current", Position::Current),
            ("start", Position::Earliest),
            ("END", Position::Latest),
            ("7", Position::Offset(7)),
            ("-5", Position::BeforeEnd(5)),
            ("-1m", Position::Ago(60_000)),
            ("1970-01-02", Position::Time(86_400_000)),
            ("1970-01-01T02:01+0200", Position::Time(60_000)),
            ("timestamp:9", Position::Time(9)),
            ("offset:7", Position::Offset(7)),
            ("shift-by:-7", Position::ShiftBy(-7)),
            ("shift-by:+7", Position::ShiftBy(7)),
            ("datetime:1970-01-01T00:01:00Z", Position::Time(60_000)),
            ("duration:PT1M", Position::Ago(60_000)),
            ("from-file:a:b.csv", Position::File("a:b.csv".to_owned())),
        ];
        for (text, expected) in table {
            assert_eq!(Position::from_str(text), Ok(expected), "{text}");
        }
        for wrong in [
            "",
            "newest",
            "+5",
            "--5",
            "1h",
            "offset",
            "timestamp:noon",
            "offset:-1",
            "shift-by:",
            "datetime:noon",
            "from-file:",
        ] {
            assert!(Position::from_str(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn any_bytes_are_refused_or_come_to_an_offset_in_the_partition() {
        let known = PartitionFacts {
            earliest: Offset(10),
            latest: Offset(20),
            committed: Some(Offset(15)),
            found: None,
        };
        let samples = ["-9223372036854775807", "shift-by:-9", "2026-12-18 10:30+02"];
        streambus_shards::sim::mutated(&samples.map(Vec::from), |bytes| {
            if let Ok(position) = Position::from_str(&String::from_utf8_lossy(bytes)) {
                let offset = known.closest(position.offset(&known).unwrap());
                assert!((10..=20).contains(&offset.0));
            }
        });
    }

    #[test]
    fn each_position_comes_to_an_offset() {
        // Proves: the offset that each mode picks, with and without a committed offset. No mode
        // picks one outside the partition, which has the records 10 to 19.
        let known = |committed: Option<i64>, found: Option<i64>| PartitionFacts {
            earliest: Offset(10),
            latest: Offset(20),
            committed: committed.map(Offset),
            found: found.map(Offset),
        };
        let file = Position::File("f".to_owned());
        let table = [
            (Position::Earliest, Some(15), None, Some(10)),
            (Position::Latest, Some(15), None, Some(20)),
            (Position::Current, Some(15), None, Some(15)),
            (Position::Current, None, None, Some(20)),
            (Position::Current, Some(3), None, Some(10)),
            (Position::Offset(12), Some(15), None, Some(12)),
            (Position::Offset(99), None, None, Some(20)),
            (Position::BeforeEnd(3), Some(15), None, Some(17)),
            (Position::BeforeEnd(i64::MAX), None, None, Some(10)),
            (Position::ShiftBy(-2), Some(15), None, Some(13)),
            (Position::ShiftBy(2), Some(15), None, Some(17)),
            (Position::ShiftBy(i64::MIN), Some(15), None, Some(10)),
            (Position::ShiftBy(i64::MAX), Some(15), None, Some(20)),
            (Position::ShiftBy(2), None, None, None),
            (Position::Time(5), Some(15), Some(11), Some(11)),
            (Position::Ago(5), Some(15), None, Some(20)),
            (file, Some(15), Some(9), Some(10)),
        ];
        for (position, committed, found, expected) in table {
            let known = known(committed, found);
            let offset = position
                .offset(&known)
                .map(|offset| known.closest(offset).0);
            assert_eq!(offset, expected, "{position:?} from {committed:?}");
        }
    }
}
