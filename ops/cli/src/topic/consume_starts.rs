//! Where `topic consume` begins in each partition.

use streambus_client::blocking::{LogRanges, Offsets};
use streambus_client::consumer::Start;
use streambus_client::partition::TopicPartition;
use streambus_operations::position::Position;
use streambus_operations::time::ago;
use streambus_proto::ids::Offset;

use super::span::in_file;
use crate::CliError;

pub(super) type Starts = Vec<(TopicPartition, Start)>;

/// `are_all` says that the command reads no other partitions.
pub(super) fn starts(
    from: &Position,
    partitions: &[TopicPartition],
    ranges: &LogRanges,
    are_all: bool,
) -> Result<Starts, CliError> {
    let all = |start: Start| {
        partitions
            .iter()
            .map(|name| (name.clone(), start))
            .collect()
    };
    let each = |offset: &dyn Fn(Offset, Offset) -> Offset| -> Offsets {
        ranges
            .iter()
            .map(|(name, range)| (name.clone(), offset(range.start, range.end)))
            .collect()
    };
    let at = |wanted: Offsets| starts_at(&wanted, &each(&|_, end| end), are_all);
    Ok(match from {
        Position::Earliest => all(Start::Earliest),
        Position::Latest => all(Start::Latest),
        Position::Time(ms) => all(Start::Timestamp(*ms)),
        Position::Ago(ms) => all(Start::Timestamp(ago(*ms))),
        Position::Offset(offset) => at(each(&|_, _| Offset(*offset)))?,
        Position::BeforeEnd(records) => at(each(&|first, end| Offset(end.0 - records).max(first)))?,
        Position::File(path) => at(in_file(path, partitions)?)?,
        Position::Current | Position::ShiftBy(_) => {
            return Err(CliError::Refused(
                "--from is refused: it counts from a committed offset; move the group with \
                     `streambus group seek`, and read with --group"
                    .to_owned(),
            ));
        }
    })
}

/// Where to begin to read from the `wanted` offsets. Prints the warnings of [`outside`].
fn starts_at(wanted: &Offsets, ends: &Offsets, are_all: bool) -> Result<Starts, CliError> {
    let lines = match outside(wanted, ends) {
        Err(unreached) if !are_all => vec![unreached.to_string()],
        lines => lines?,
    };
    for line in lines {
        eprintln!("{line}");
    }
    let starts = wanted.iter().map(|(name, offset)| match ends.get(name) {
        // If the partition does not reach the offset yet, wait for new records.
        Some(end) if offset > end => (name.clone(), Start::Latest),
        _ => (name.clone(), Start::Offset(*offset)),
    });
    Ok(starts.collect())
}

/// Warnings for the partitions that do not reach a start offset.
///
/// # Errors
/// If no partition reaches the offset, because there is nothing to read and it is probably a
/// mistake.
fn outside(wanted: &Offsets, ends: &Offsets) -> Result<Vec<String>, CliError> {
    let mut lines = Vec::new();
    let mut reached = false;
    for (partition, end) in ends {
        let offset = wanted.get(partition).copied().unwrap_or(*end);
        reached |= offset <= *end;
        if offset > *end {
            lines.push(format!(
                "offset {} is past the end of {partition}, which is {}",
                offset.0, end.0
            ));
        }
    }
    if !reached && !lines.is_empty() {
        return Err(CliError::Refused(lines.join("; ")));
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_outside_a_partition_is_reported() {
        // Proves: reading may start at the end offset. An offset past the end of every partition is
        // refused. One past the end of only some is reported (golden).
        let at = |offsets: [i64; 2]| -> Offsets {
            (0..)
                .zip(offsets)
                .map(|(index, offset)| (TopicPartition::new("t", index), Offset(offset)))
                .collect()
        };
        let ends = at([5, 9]);
        let reported = |offset| outside(&at([offset; 2]), &ends).map_err(|error| error.to_string());
        let past = |index: i32, end: i64, offset: i64| {
            format!("offset {offset} is past the end of t-{index}, which is {end}")
        };
        assert_eq!(reported(4), Ok(vec![]));
        assert_eq!(reported(5), Ok(vec![]));
        assert_eq!(reported(9), Ok(vec![past(0, 5, 9)]));
        assert_eq!(
            reported(10),
            Err([past(0, 5, 10), past(1, 9, 10)].join("; "))
        );
    }
}
