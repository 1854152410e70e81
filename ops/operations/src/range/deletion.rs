//! Finds the records of a range that retention, a trim or compaction has removed.

use std::fmt;
use std::ops::Range;

use streambus_client::blocking::{
    Client, ConfigOwner, LogRanges, Offsets, RangeCursor, RightQuery,
};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use crate::position::Position;
use crate::time::ago;
use crate::{ErrorKind, Hint, Result};

/// The most partitions that an error names.
const NAMED_MAX: usize = 3;
/// With this many offsets before a time, the log counts as reaching back to it. Fewer are read,
/// because they may be stray timestamps among later records.
const EARLIER_OFFSETS_MIN: i64 = 100;

/// Records that a reader has asked for, and that a partition no longer has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    /// Their partition.
    pub partition: TopicPartition,
    /// The first of them. `None` if the reader has asked for a time.
    pub first: Option<Offset>,
    /// Where the partition begins now.
    pub log_start: Offset,
}

impl Deletion {
    /// What is missing for a reader whose position `from` has come to the offsets `starts`.
    ///
    /// No broker keeps the times of deleted records. So a time counts as deleted unless an earlier
    /// record is left.
    pub fn find(from: &Position, logs: &LogRanges, starts: &Offsets) -> Vec<Deletion> {
        let of_partition = |(one, start): (&TopicPartition, &Offset)| {
            let log_start = logs.get(one)?.start;
            let first = match from {
                Position::Offset(_) | Position::File(_) if *start < log_start => Some(*start),
                _ if *start <= log_start && log_start > Offset(0) && from.time_ms()? <= ago(0) => {
                    None
                }
                _ => return None,
            };
            Some(Deletion {
                partition: one.clone(),
                first,
                log_start,
            })
        };
        starts.iter().filter_map(of_partition).collect()
    }

    /// What [`Deletion::find`] overlooks because the earlier records have stray timestamps.
    pub fn behind_strays(
        client: &mut Client,
        from: &Position,
        logs: &LogRanges,
        starts: &Offsets,
    ) -> Result<Vec<Deletion>> {
        let mut deletions = Vec::new();
        let Some(from_ms) = from.time_ms().filter(|ms| *ms <= ago(0)) else {
            return Ok(deletions);
        };
        for (one, log) in logs.iter().filter(|(_, log)| log.start > Offset(0)) {
            let is_near =
                |start: &&Offset| (1..EARLIER_OFFSETS_MIN).contains(&(start.0 - log.start.0));
            if let Some(start) = starts.get(one).filter(is_near)
                && !reaches_back(client, one, log, (*start, from_ms))?
            {
                deletions.push(Deletion {
                    partition: one.clone(),
                    first: None,
                    log_start: log.start,
                });
            }
        }
        Ok(deletions)
    }

    /// Fails if there is one.
    pub fn refuse(all: &[Deletion]) -> Result<()> {
        if all.is_empty() {
            return Ok(());
        }
        let mut parts: Vec<_> = all.iter().take(NAMED_MAX).map(Self::to_string).collect();
        if all.len() > NAMED_MAX {
            parts.push(format!("{} partitions lack records", all.len()));
        }
        let error = ErrorKind::Conflict.because(parts.join("; "));
        Err(error.hinting(Hint::AllowDeleted))
    }
}

impl fmt::Display for Deletion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partition = &self.partition;
        let last = self.log_start.0 - 1;
        match self.first {
            Some(first) => write!(out, "offsets {first} to {last} of {partition} are deleted"),
            None => write!(
                out,
                "{partition} has too few records from before that time, so its deleted offsets up \
                 to {last} may belong to the range"
            ),
        }
    }
}

/// Whether the records before `start` show that the log reaches back to `from_ms`.
fn reaches_back(
    client: &mut Client,
    partition: &TopicPartition,
    log: &Range<Offset>,
    (start, from_ms): (Offset, i64),
) -> Result<bool> {
    let offsets = log.start..log.end.min(Offset(start.0 + 1));
    let cursor = RangeCursor::new(partition.clone(), offsets, Isolation::ReadUncommitted);
    let mut earlier = Vec::new();
    let mut first_ms = from_ms;
    let read = client.read_range(cursor, |_, record| match record.timestamp {
        ..0 => {}
        time if time < from_ms => earlier.push(time),
        time => first_ms = time,
    });
    match read {
        Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => Ok(false),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(leads_up_to(&mut earlier, first_ms)),
    }
}

/// Whether the later half of these times spans at least the step from the last one to `first_ms`.
/// Steady traffic does. Strays lie close together or far apart, and then the times jump.
fn leads_up_to(earlier: &mut [i64], first_ms: i64) -> bool {
    earlier.sort_unstable();
    let later_half = &earlier[earlier.len() / 2..];
    let ends = later_half.first().zip(later_half.last());
    ends.is_some_and(|(middle, last)| last - middle >= first_ms - last)
}

/// The log in which compaction may have left gaps in a partition. A view has gaps anyway, so only
/// its base can tell. For a user who may not read the base, the base's policy decides.
pub(super) fn log_with_gaps(
    client: &mut Client,
    partition: &TopicPartition,
) -> Result<Option<TopicPartition>> {
    let name = &*partition.topic;
    let topic = client.router().topic(name);
    let Some(base) = topic.and_then(|topic| topic.view_of.clone()) else {
        return Ok(Some(partition.clone()));
    };
    let decision = client.check_right(RightQuery {
        operation: AclOperation::Read,
        resource_type: ResourceType::Topic,
        name: &base,
        is_quiet: true,
        change: None,
    })?;
    if decision.is_allowed {
        return Ok(Some(TopicPartition::new(base, partition.index)));
    }
    let (sets, _) = client
        .gather_configs(ConfigOwner::Topic, &[name], None)?
        .partial();
    if sets
        .get(name)
        .is_some_and(|set| set.delete_retention_ms().is_none())
    {
        return Ok(None);
    }
    let why = format!(
        "compaction may have removed records of the range, and view {name} does not show that"
    );
    Err(ErrorKind::Conflict.because(why).hinting(Hint::AllowDeleted))
}

/// The first of these offsets that has neither a record nor a marker.
pub(super) fn first_gap(
    client: &mut Client,
    partition: &TopicPartition,
    offsets: Range<Offset>,
) -> Result<Option<Offset>> {
    let mut next = offsets.start;
    let mut cursor = RangeCursor::new(partition.clone(), offsets, Isolation::ReadUncommitted);
    while let Some(fetched) = client.read_next(&mut cursor)? {
        let end = cursor.left().start;
        // That gap may lie outside of the range, and only the records tell.
        if fetched.has_gaps() {
            let markers = fetched.batches().filter(|it| it.attributes().is_control());
            let mut present: Vec<_> = markers.map(|it| it.base_offset()).collect();
            fetched.records(|_, record| present.push(record.offset))?;
            present.sort_unstable();
            let mut wanted = (next.0..end.0).map(Offset);
            if let Some(gap) = wanted.find(|it| present.binary_search(it).is_err()) {
                return Ok(Some(gap));
            }
        }
        next = end;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_deleted_unless_the_log_shows_otherwise() {
        let one = TopicPartition::new("t", 0);
        for (from, log, start, is_deleted) in [
            (Position::Offset(4), 5..9, 4, true),
            (Position::Offset(5), 5..9, 5, false),
            (Position::Time(7), 5..9, 5, true),
            (Position::Time(7), 5..9, 6, false),
            (Position::Time(7), 0..9, 0, false),
            (Position::Time(7), 9..9, 9, true),
            (Position::Time(i64::MAX), 9..9, 9, false),
            (Position::Earliest, 5..9, 4, false),
            (Position::BeforeEnd(99), 5..9, 5, false),
        ] {
            let logs = LogRanges::from([(one.clone(), Offset(log.start)..Offset(log.end))]);
            let starts = Offsets::from([(one.clone(), Offset(start))]);
            let found = Deletion::find(&from, &logs, &starts);
            assert_eq!(!found.is_empty(), is_deleted, "{from:?} {log:?} {start}");
        }
    }

    #[test]
    fn steady_times_lead_up_to_a_range_and_strays_do_not() {
        let table: [(&[i64], bool); 6] = [
            (&[497, 498, 499], true),
            (&[100, 300, 200, 400], true),
            (&[], false),
            (&[499], false),
            (&[0, 400], false),
            (&[90, 91, 92, 93, 94, 95], false),
        ];
        for (earlier, expected) in table {
            let leads = leads_up_to(&mut earlier.to_vec(), 500);
            assert_eq!(leads, expected, "{earlier:?}");
        }
    }
}
