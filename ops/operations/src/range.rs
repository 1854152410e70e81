//! The records that a reader asks for, from one position to another.
//!
//! Timestamps need not rise with offsets. So a range of time is the offsets that contain its
//! records, and a filter on each record between them.

mod deletion;
mod search;

use std::ops::Range;
use std::time::Duration;

use streambus_client::blocking::{Client, LogRanges, Offsets};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

use crate::position::Position;
use crate::seek::SeekPlan;
use crate::{ErrorKind, Hint, Result};
pub use deletion::Deletion;
pub use search::{LateSearch, Skips};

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
    margin_ms: Option<i64>,
}

impl RecordRange {
    /// `margin` says how far past a time in `until` the search for late records goes. Without one,
    /// it goes to the end, and the range is exact.
    pub fn new(
        from: &Position,
        until: Option<&Position>,
        margin: Option<Duration>,
        allows_deleted: bool,
    ) -> RecordRange {
        RecordRange {
            from: from.fixed(),
            until: until.map(Position::fixed),
            allows_deleted,
            margin_ms: margin.map(|it| i64::try_from(it.as_millis()).unwrap_or(i64::MAX)),
        }
    }

    /// Whether it ends before its start, whatever the logs have.
    pub fn is_reversed(&self) -> bool {
        match (&self.from, &self.until) {
            (Position::Offset(first), Some(Position::Offset(end)))
            | (Position::Time(first), Some(Position::Time(end))) => end < first,
            _ => false,
        }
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

    /// The same for a range from the start of the logs, if no record is left before its ends. That
    /// is unknown until the search is over.
    pub fn check_ends(&self, search: &LateSearch) -> Result<Vec<Deletion>> {
        if !search.is_over() {
            return Ok(Vec::new());
        }
        let logs = search.logs();
        let ends = search.ends();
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

    /// Prepares the search for its ends, and returns what [`Self::check_starts`] does. `starts` and
    /// `untils` have the offsets at its positions, as [`offsets_at`] returns them.
    pub fn begin_search(
        &self,
        client: &mut Client,
        starts: &Offsets,
        untils: &Offsets,
    ) -> Result<(LateSearch, Vec<Deletion>)> {
        let partitions: Vec<_> = starts.keys().cloned().collect();
        let logs = client
            .log_ranges(&partitions, Isolation::ReadUncommitted)
            .whole()?;
        let deletions = self.check_starts(client, &logs, starts)?;
        Ok((LateSearch::new(self, logs, starts, untils), deletions))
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
