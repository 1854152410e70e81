//! The partitions and offsets that a command line names.

use std::str::FromStr;

use streambus_client::blocking::{Client, Offsets};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::partitions;
use streambus_operations::position::{InvalidPosition, Position};
use streambus_operations::range::{self, Deletion, RecordRange};
use streambus_terminal::range::PositionFlag;

use crate::{CliError, offsets_file};

/// A position, or two with a colon between them, as rpk writes a range.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) first: PositionFlag,
    pub(super) until: Option<PositionFlag>,
}

impl Span {
    pub(super) const ALL: Span = Span {
        first: PositionFlag::START,
        until: None,
    };
}

impl FromStr for Span {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Span, InvalidPosition> {
        let single = text.parse().map(|first| Span { first, until: None });
        single.or_else(|why: InvalidPosition| {
            // A time has colons of its own, so a mistyped one must not pass for a range.
            let side = |side: &str, open| match side {
                "" => Some(open),
                _ => side
                    .parse::<PositionFlag>()
                    .ok()
                    .filter(|it| !matches!(it.position, Position::Time(_))),
            };
            let range = text.split_once(':').and_then(|(first, until)| {
                Some(Span {
                    first: side(first, PositionFlag::START)?,
                    until: Some(side(until, PositionFlag::END)?),
                })
            });
            range.ok_or(why)
        })
    }
}

/// These partitions of a topic, or all if none is named.
pub(super) fn chosen_partitions(
    topic: &Topic,
    indexes: &[i32],
) -> Result<Vec<TopicPartition>, CliError> {
    for index in indexes {
        partitions::find(topic, *index)?;
    }
    let mut all = partitions::all(topic);
    all.retain(|one| indexes.is_empty() || indexes.contains(&one.index));
    Ok(all)
}

/// The offset of each partition at the position of this flag. A number may be outside of it.
pub(super) fn offsets_at(
    client: &mut Client,
    chosen: &[TopicPartition],
    position: &Position,
    flag: &str,
) -> Result<Offsets, CliError> {
    match position {
        Position::Current | Position::ShiftBy(_) => Err(CliError::Refused(format!(
            "{flag} is refused: it counts from a committed offset; give an offset or a time"
        ))),
        Position::File(path) => in_file(path, chosen),
        _ => Ok(range::offsets_at(client, chosen, position)?),
    }
}

/// The offsets at the start of a range, and those at its `until`.
pub(crate) fn bounds_at(
    client: &mut Client,
    chosen: &[TopicPartition],
    range: &RecordRange,
) -> Result<(Offsets, Offsets), CliError> {
    let starts = offsets_at(client, chosen, &range.from, "--from")?;
    Ok((starts, untils_at(client, chosen, range)?))
}

/// The offsets at the `until` of a range. Empty if it has none.
pub(super) fn untils_at(
    client: &mut Client,
    chosen: &[TopicPartition],
    range: &RecordRange,
) -> Result<Offsets, CliError> {
    match &range.until {
        Some(until) => offsets_at(client, chosen, until, "--until"),
        None => Ok(Offsets::new()),
    }
}

/// Names the deletions that `--allow-deleted` has accepted.
pub(crate) fn note_deletions(deletions: &[Deletion]) {
    for deletion in deletions {
        eprintln!("note: {deletion}");
    }
}

/// The offsets of these partitions in a file. It may name others too.
pub(super) fn in_file(path: &str, chosen: &[TopicPartition]) -> Result<Offsets, CliError> {
    let mut all = offsets_file::read(path)?;
    let lacks = |one: &TopicPartition| {
        CliError::Refused(format!(
            "{path} has no offset of {one}; add one, or choose partitions of {} with --partition",
            one.topic
        ))
    };
    chosen
        .iter()
        .map(|one| all.remove_entry(one).ok_or_else(|| lacks(one)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::Position::{BeforeEnd, Earliest, Latest, Offset};
    use super::*;

    #[test]
    fn a_range_differs_from_a_position_with_a_colon() {
        for (text, first, until) in [
            ("offset:5", Offset(5), None),
            ("2:5", Offset(2), Some(Offset(5))),
            (":end", Earliest, Some(Latest)),
            ("-9:-2", BeforeEnd(9), Some(BeforeEnd(2))),
        ] {
            let span: Span = text.parse().unwrap();
            assert_eq!(span.first.position, first);
            assert_eq!(span.until.map(|it| it.position), until);
        }
        for wrong in ["", "1:2:3", "a:5", "2026-12-18T10:99", "2026-12-18:10"] {
            assert!(wrong.parse::<Span>().is_err(), "{wrong}");
        }
    }
}
