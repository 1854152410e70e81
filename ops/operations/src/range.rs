//! The records that a reader asks for, from one position to another.
//!
//! Timestamps need not rise with offsets. So a range of time is the offsets that contain its
//! records, and a filter on each record between them.

mod deletion;

use std::ops::Range;
use std::time::Duration;

use streambus_client::blocking::{Client, LogRanges, Offsets, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

use crate::position::Position;
use crate::seek::SeekPlan;
use crate::{ErrorKind, Hint, Result};
pub use deletion::Deletion;

/// The default of `message.timestamp.after.max.ms`. Under it, a record that is stamped this long
/// after a range was also written after the range.
const MARGIN: Duration = Duration::from_hours(1);
/// The search for an end stops after this many records in a row beyond the margin. Fewer may be
/// stray timestamps, which recorded data can have at any distance.
const BEYOND_RECORDS_MAX: u32 = 1_000;

/// The timestamps that a reader wants, in milliseconds since 1970. The default takes all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeFilter {
    /// The first that it takes.
    pub from_ms: Option<i64>,
    /// The first that is too late.
    pub until_ms: Option<i64>,
}

impl TimeFilter {
    /// A record without a timestamp is taken, because it belongs to the records around it.
    pub fn takes(self, timestamp: i64) -> bool {
        timestamp < 0
            || self.from_ms.is_none_or(|from| from <= timestamp)
                && self.until_ms.is_none_or(|until| timestamp < until)
    }
}

/// Two positions, whose times no longer move with the clock.
#[derive(Debug, Clone)]
pub struct RecordRange {
    /// Where it begins.
    pub from: Position,
    /// `None` for the current end.
    pub until: Option<Position>,
    /// Whether to read the rest if some of its records are deleted.
    pub allows_deleted: bool,
    margin_ms: i64,
}

impl RecordRange {
    /// `margin` says how far past a time in `until` the search for late records goes.
    pub fn new(
        from: &Position,
        until: Option<&Position>,
        margin: Option<Duration>,
        allows_deleted: bool,
    ) -> Result<RecordRange> {
        let range = RecordRange {
            from: from.fixed(),
            until: until.map(Position::fixed),
            allows_deleted,
            margin_ms: i64::try_from(margin.unwrap_or(MARGIN).as_millis()).unwrap_or(i64::MAX),
        };
        let reversed = match (&range.from, &range.until) {
            (Position::Offset(first), Some(Position::Offset(end)))
            | (Position::Time(first), Some(Position::Time(end))) => {
                (end < first).then_some((first, end))
            }
            _ => None,
        };
        if let Some((first, end)) = reversed {
            return Err(ErrorKind::Invalid.because(format!(
                "the range is refused: it ends at {end}, before its start at {first}"
            )));
        }
        if margin.is_some() && range.times().until_ms.is_none() {
            let why = "a margin is refused: the range does not end at a time";
            return Err(ErrorKind::Invalid.because(why));
        }
        Ok(range)
    }

    /// Selects its records among those between its offsets.
    pub fn times(&self) -> TimeFilter {
        TimeFilter {
            from_ms: self.from.time_ms(),
            until_ms: self.until.as_ref().and_then(Position::time_ms),
        }
    }

    /// Whether its end is the same whenever it is read.
    pub fn has_fixed_end(&self) -> bool {
        matches!(
            self.until,
            Some(Position::Offset(_) | Position::Time(_) | Position::File(_))
        )
    }

    /// Whether a recording of it must have no gap from compaction. A span of time stands for the
    /// traffic of that time, and other ranges for what the log has.
    pub fn refuses_gaps(&self) -> bool {
        !self.allows_deleted && self.times() != TimeFilter::default()
    }

    /// Fails if records from `starts` on are deleted, unless that is allowed. Then it returns them.
    pub fn check_starts(
        &self,
        client: &mut Client,
        logs: &LogRanges,
        starts: &Offsets,
    ) -> Result<Vec<Deletion>> {
        let mut deletions = Deletion::find(&self.from, logs, starts);
        deletions.extend(Deletion::behind_strays(client, &self.from, logs, starts)?);
        self.allowed(deletions)
    }

    /// The same for a range from the start of the logs, if no record is left before its `ends`.
    pub fn check_ends(&self, logs: &LogRanges, ends: &Offsets) -> Result<Vec<Deletion>> {
        let has_records = logs.iter().any(|(one, log)| log.start < ends[one]);
        if self.from != Position::Earliest || !self.has_fixed_end() || has_records {
            return Ok(Vec::new());
        }
        let shortened = logs.iter().filter(|(one, _)| ends[*one] > Offset(0));
        let deletions = shortened.map(|(one, log)| Deletion {
            partition: one.clone(),
            first: self.times().until_ms.is_none().then_some(Offset(0)),
            log_start: log.start,
        });
        self.allowed(deletions.collect())
    }

    fn allowed(&self, deletions: Vec<Deletion>) -> Result<Vec<Deletion>> {
        if !self.allows_deleted {
            Deletion::refuse(&deletions)?;
        }
        Ok(deletions)
    }

    /// Says that an open transaction holds back these offsets. Fails if that shortens a range with
    /// a fixed end. Any other range is what is committed now.
    pub fn check_held_back(
        &self,
        partition: &TopicPartition,
        start: Offset,
        held: Range<Offset>,
    ) -> Result<String> {
        let note = held_back(partition, held.start, held.end);
        if self.has_fixed_end() && start < held.end {
            let why = format!("{note}; try again when it has ended, or end the range earlier");
            return Err(ErrorKind::Conflict.because(why));
        }
        Ok(note)
    }

    /// Fails if compaction has removed some of its `offsets`, and [`Self::refuses_gaps`]. That
    /// reads them all, because a topic keeps its gaps after a change of its policy, and so does a
    /// copy of it.
    pub fn check_gaps(
        &self,
        client: &mut Client,
        partition: &TopicPartition,
        log_start: Offset,
        mut offsets: Range<Offset>,
    ) -> Result<()> {
        if !self.refuses_gaps() {
            return Ok(());
        }
        let Some(partition) = &deletion::log_with_gaps(client, partition)? else {
            return Ok(());
        };
        // A time finds the first record that is left. Those just before it may be the range's too.
        if self.times().from_ms.is_some() {
            offsets.start = Offset(offsets.start.0 - 1).max(log_start);
        }
        let Some(gap) = deletion::first_gap(client, partition, offsets)? else {
            return Ok(());
        };
        let why = format!(
            "compaction has removed records of {partition} from offset {gap} on, which may belong \
             to the range"
        );
        Err(ErrorKind::Conflict.because(why).hinting(Hint::AllowDeleted))
    }

    /// The offset after its last record in each partition. `untils` has the offsets at `until`, as
    /// [`offsets_at`] returns them. For a time, this reads on to find the records that came late.
    pub fn ends(&self, client: &mut Client, logs: &LogRanges, untils: &Offsets) -> Result<Offsets> {
        let mut ends = Offsets::new();
        for (one, log) in logs {
            let mut end = untils.get(one).map_or(log.end, |at| log.end.min(*at));
            if let Some(until_ms) = self.times().until_ms {
                let rest = end.max(log.start)..log.end;
                let search = EndSearch::new(end, until_ms, self.margin_ms);
                end = search.run(client, one, rest)?;
            }
            ends.insert(one.clone(), end);
        }
        Ok(ends)
    }
}

/// The offset of each partition at a position that needs no group and no file. A number may be
/// outside of the partition. A time gives the first record that is not earlier.
pub fn offsets_at(
    client: &mut Client,
    chosen: &[TopicPartition],
    at: &Position,
) -> Result<Offsets> {
    if let Position::Offset(offset) = at {
        let each = |one: &TopicPartition| (one.clone(), Offset(*offset));
        return Ok(chosen.iter().map(each).collect());
    }
    Ok(SeekPlan::at(client, chosen.to_vec(), at, &Offsets::new())?.offsets())
}

/// Says which offsets wait for an open transaction.
pub fn held_back(partition: &TopicPartition, stable: Offset, end: Offset) -> String {
    format!("an open transaction holds back {partition} from offset {stable} to {end}")
}

/// Finds the last record before a time, among those that follow the first later one.
#[derive(Debug)]
struct EndSearch {
    end: Offset,
    until_ms: i64,
    /// The time at which the margin ends.
    beyond_ms: i64,
    /// How many of the last records were beyond the margin.
    beyond_records: u32,
}

impl EndSearch {
    fn new(end: Offset, until_ms: i64, margin_ms: i64) -> EndSearch {
        EndSearch {
            end,
            until_ms,
            beyond_ms: until_ms.saturating_add(margin_ms),
            beyond_records: 0,
        }
    }

    fn is_over(&self) -> bool {
        self.beyond_records == BEYOND_RECORDS_MAX
    }

    /// It ignores records after the search is over, so the size of a fetch changes no result.
    fn take(&mut self, offset: Offset, timestamp: i64) {
        if self.is_over() || timestamp < 0 {
            return;
        }
        if timestamp < self.until_ms {
            self.end = Offset(offset.0 + 1);
        }
        if timestamp < self.beyond_ms {
            self.beyond_records = 0;
        } else {
            self.beyond_records += 1;
        }
    }

    /// Open transactions count too, so that the reader can say that they hold records back.
    fn run(
        mut self,
        client: &mut Client,
        partition: &TopicPartition,
        rest: Range<Offset>,
    ) -> Result<Offset> {
        let cursor = RangeCursor::new(partition.clone(), rest, Isolation::ReadUncommitted);
        let mut cursor = cursor.beginning_small();
        while !self.is_over()
            && let Some(fetched) = client.read_next(&mut cursor)?
        {
            fetched.records(|_, record| self.take(record.offset, record.timestamp))?;
        }
        Ok(self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_run_beyond_the_margin_ends_the_search() {
        // The range ends at 100, and the margin at 110. A row has runs of (timestamp, records).
        let table: [(&[(i64, usize)], i64); 6] = [
            (&[(100, 5)], 0),
            (&[(i64::MAX, 1), (99, 2), (100, 1)], 3),
            (&[(109, 5_000), (0, 1)], 5_001),
            (&[(110, 999), (105, 1), (110, 999), (99, 1)], 2_000),
            (&[(110, 1_000), (99, 1)], 0),
            (&[(110, 1), (-1, 2_000), (99, 1), (-1, 1)], 2_002),
        ];
        for (runs, end) in table {
            let mut search = EndSearch::new(Offset(0), 100, 10);
            let times = runs.iter().flat_map(|(time, count)| vec![*time; *count]);
            for (offset, timestamp) in (0..).zip(times) {
                search.take(Offset(offset), timestamp);
            }
            assert_eq!(search.end, Offset(end), "{runs:?}");
        }
    }
}
