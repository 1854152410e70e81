//! How long the records of a partition have waited for their upload.

use std::ops::Range;
use std::time::Duration;

use streambus_proto::ids::Offset;

/// With more, records in the middle count as older than they are.
const MARKS_MAX: usize = 16;

/// Ends of the log, each with the time when it was first seen. Timestamps would not do: a producer
/// chooses them.
#[derive(Debug, Default)]
pub struct Backlog(Vec<(Offset, Duration)>);

impl Backlog {
    /// These offsets wait now. Returns how long the first one has.
    pub fn look(&mut self, waiting: Range<Offset>, now: Duration) -> Option<Duration> {
        let marks = &mut self.0;
        marks.retain(|(end, _)| waiting.start < *end && *end <= waiting.end);
        if marks.last().map_or(waiting.start, |last| last.0) < waiting.end {
            marks.push((waiting.end, now));
        }
        if marks.len() > MARKS_MAX {
            let closest =
                (1..MARKS_MAX).min_by_key(|at| marks[at + 1].1.saturating_sub(marks[at - 1].1))?;
            marks[closest - 1].0 = marks.remove(closest).0;
        }
        Some(now.saturating_sub(marks.first()?.1))
    }
}
