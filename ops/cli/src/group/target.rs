//! Parses the new position of a group, and finds the offset that it means in a partition.

use argh::FromArgValue;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

use super::Offsets;
use crate::time::{parse_datetime, parse_duration};

/// The new position of a group, in the modes of KIP-122.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// The first record.
    Earliest,
    /// After the last record.
    Latest,
    /// The committed offset; after the last record if there is none.
    Current,
    /// This offset.
    Offset(i64),
    /// This many records after the committed offset, or before it if negative.
    ShiftBy(i64),
    /// The first record with this time (milliseconds since 1970) or a later one.
    Time(i64),
    /// The first record that is at most this many milliseconds old.
    Ago(u64),
    /// The offsets in this file, in lines of `TOPIC,PARTITION,OFFSET`.
    File(String),
}

impl FromArgValue for Target {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        let target = match value.split_once(':') {
            None if value == "earliest" => Some(Self::Earliest),
            None if value == "latest" => Some(Self::Latest),
            None if value == "current" => Some(Self::Current),
            Some(("offset", text)) => {
                let offset = text.parse().ok().filter(|offset| *offset >= 0);
                offset.map(Self::Offset)
            }
            Some(("shift-by", text)) => text.parse().ok().map(Self::ShiftBy),
            Some(("datetime", text)) => parse_datetime(text).map(Self::Time),
            Some(("duration", text)) => parse_duration(text).map(Self::Ago),
            Some(("from-file", path)) if !path.is_empty() => Some(Self::File(path.to_owned())),
            _ => None,
        };
        target.ok_or_else(|| {
            "expected earliest, latest, current, offset:NUMBER, shift-by:NUMBER, \
             datetime:2026-12-18T10:30, duration:1h30m or from-file:PATH"
                .to_owned()
        })
    }
}

/// What is known of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionFacts {
    /// The offset of its first record.
    pub(super) earliest: Offset,
    /// The offset after its last record.
    pub(super) latest: Offset,
    /// The committed offset.
    pub(super) committed: Option<Offset>,
    /// The offset from the file, or of the first record with the requested time. `None` if there is
    /// no such record.
    pub(super) found: Option<Offset>,
}

impl Target {
    /// The requested offset, which may be outside the partition. `None` if it depends on a
    /// committed offset and there is none.
    pub(super) fn offset(&self, known: &PartitionFacts) -> Option<Offset> {
        Some(match self {
            Self::Earliest => known.earliest,
            Self::Latest => known.latest,
            Self::Current => known.committed.unwrap_or(known.latest),
            Self::Offset(offset) => Offset(*offset),
            Self::ShiftBy(records) => Offset(known.committed?.0.saturating_add(*records)),
            Self::Time(_) | Self::Ago(_) | Self::File(_) => known.found.unwrap_or(known.latest),
        })
    }
}

impl PartitionFacts {
    /// The nearest offset that exists in the partition.
    pub(super) fn closest(&self, offset: Offset) -> Offset {
        offset.min(self.latest).max(self.earliest)
    }
}

/// Parses lines of `TOPIC,PARTITION,OFFSET`, the format of Kafka's tool.
///
/// # Errors
/// The line number and the problem.
pub(super) fn parse_file(text: &str) -> Result<Offsets, String> {
    let mut offsets = Offsets::new();
    let lines = (1..).zip(text.lines().map(str::trim));
    for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
        let (partition, offset) = parse_line(line)
            .ok_or_else(|| format!("line {number} is {line}; expected TOPIC,PARTITION,OFFSET"))?;
        if offsets.insert(partition.clone(), offset).is_some() {
            return Err(format!("line {number} names {partition} again"));
        }
    }
    if offsets.is_empty() {
        return Err("it names no partition".to_owned());
    }
    Ok(offsets)
}

fn parse_line(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut parts = line.split(',').map(str::trim);
    let topic = parts.next().filter(|topic| !topic.is_empty())?;
    let index = parts.next()?.parse().ok().filter(|index| *index >= 0)?;
    let offset = parts.next()?.parse().ok().filter(|offset| *offset >= 0)?;
    let partition = TopicPartition::new(topic, index);
    parts
        .next()
        .is_none()
        .then_some((partition, Offset(offset)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_read() {
        // Proves: each mode has its form, and anything else is refused.
        let table = [
            ("earliest", Target::Earliest),
            ("latest", Target::Latest),
            ("current", Target::Current),
            ("offset:7", Target::Offset(7)),
            ("shift-by:-7", Target::ShiftBy(-7)),
            ("shift-by:+7", Target::ShiftBy(7)),
            ("datetime:1970-01-01T00:01:00Z", Target::Time(60_000)),
            ("duration:PT1M", Target::Ago(60_000)),
            ("from-file:a:b.csv", Target::File("a:b.csv".to_owned())),
        ];
        for (text, expected) in table {
            assert_eq!(Target::from_arg_value(text), Ok(expected), "{text}");
        }
        for wrong in [
            "",
            "newest",
            "offset:-1",
            "shift-by:",
            "datetime:noon",
            "from-file:",
        ] {
            assert!(Target::from_arg_value(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn each_target_comes_to_an_offset() {
        // Proves: the offset that each mode picks, with and without a committed offset. No mode
        // picks one outside the partition, which has the records 10 to 19.
        let known = |committed: Option<i64>, found: Option<i64>| PartitionFacts {
            earliest: Offset(10),
            latest: Offset(20),
            committed: committed.map(Offset),
            found: found.map(Offset),
        };
        let file = Target::File("f".to_owned());
        let table = [
            (Target::Earliest, Some(15), None, Some(10)),
            (Target::Latest, Some(15), None, Some(20)),
            (Target::Current, Some(15), None, Some(15)),
            (Target::Current, None, None, Some(20)),
            (Target::Current, Some(3), None, Some(10)),
            (Target::Offset(12), Some(15), None, Some(12)),
            (Target::Offset(99), None, None, Some(20)),
            (Target::ShiftBy(-2), Some(15), None, Some(13)),
            (Target::ShiftBy(2), Some(15), None, Some(17)),
            (Target::ShiftBy(i64::MIN), Some(15), None, Some(10)),
            (Target::ShiftBy(i64::MAX), Some(15), None, Some(20)),
            (Target::ShiftBy(2), None, None, None),
            (Target::Time(5), Some(15), Some(11), Some(11)),
            (Target::Ago(5), Some(15), None, Some(20)),
            (file, Some(15), Some(9), Some(10)),
        ];
        for (target, committed, found, expected) in table {
            let known = known(committed, found);
            let offset = target.offset(&known).map(|offset| known.closest(offset).0);
            assert_eq!(offset, expected, "{target:?} from {committed:?}");
        }
    }

    #[test]
    fn files_of_offsets_are_read() {
        // Proves: what is no line, or names a partition twice, is refused with its number.
        let read = |text| parse_file(text).map(|offsets| offsets.into_iter().collect::<Vec<_>>());
        let expected = vec![
            (TopicPartition::new("a", 0), Offset(5)),
            (TopicPartition::new("a", 1), Offset(6)),
        ];
        assert_eq!(read("a,1,6\n\n a, 0, 5\r\n"), Ok(expected));
        for (text, reason) in [
            ("", "it names no partition"),
            ("a,0,5\na,1", "line 2 is a,1;"),
            ("a,0,-5", "line 1 is"),
            ("a,0,5,6", "line 1 is"),
            (",0,5", "line 1 is"),
            ("a,0,5\na,0,6", "line 2 names a-0 again"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.starts_with(reason), "{text}: {error}");
        }
    }
}
