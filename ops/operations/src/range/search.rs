//! Finds the records of a range of time that follow a later record.
//!
//! No index has the oldest timestamp of a part of a log, so the search reads to the end. A topic's
//! settings cannot spare that: they may have changed since a record was stored, a mirror or a
//! restore keeps the original times, and with `LogAppendTime` a new leader's clock may be behind.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use streambus_client::blocking::{Client, FetchedBatches, LogRanges, Offsets, RangeCursor};
use streambus_client::consumer::{ConsumeError, ConsumerConfig, Isolation};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchView, Record, RecordsError, TimestampType};

use super::{Deletion, RecordRange, TimeFilter};
use crate::Result;

/// With a margin, the search stops after this many records in a row beyond it. Fewer may be stray
/// timestamps, which recorded data can have at any distance.
const BEYOND_RECORDS_MAX: u32 = 1_000;
/// A shorter run of other records is not worth a fetch of its own.
const SKIP_OFFSETS_MIN: i64 = 1_000;
/// The most skips of one partition, which take 16 KB. Readers filter any further runs.
const SKIPS_MAX: usize = 1_000;

/// Long runs of offsets inside a range that have none of its records, sorted in each partition.
#[derive(Debug, Clone, Default)]
pub struct Skips(BTreeMap<TopicPartition, Vec<Range<Offset>>>);

impl Skips {
    /// The first offset from this one on that is not skipped.
    pub fn next_wanted(&self, partition: &TopicPartition, offset: Offset) -> Offset {
        let skips = self.0.get(partition);
        skips.map_or(offset, |skips| next_wanted(skips, offset))
    }

    /// Whether a record without a timestamp lies among records that are not in the range.
    pub fn hides(&self, partition: &TopicPartition, record: &Record<'_>) -> bool {
        record.timestamp < 0 && self.next_wanted(partition, record.offset) != record.offset
    }

    /// The last run of each partition that has any. A record of the range follows it.
    pub fn last_runs(&self) -> impl Iterator<Item = (&TopicPartition, &Range<Offset>)> {
        let all = self.0.iter();
        all.filter_map(|(one, runs)| Some((one, runs.last()?)))
    }

    /// How many of these offsets are not skipped.
    pub fn count_wanted(&self, partition: &TopicPartition, offsets: &Range<Offset>) -> u64 {
        let skips = self.0.get(partition).into_iter().flatten();
        let overlaps = skips.map(|it| it.start.max(offsets.start)..it.end.min(offsets.end));
        length(offsets) - overlaps.map(|it| length(&it)).sum::<u64>()
    }
}

fn next_wanted(skips: &[Range<Offset>], offset: Offset) -> Offset {
    let skip = skips.get(skips.partition_point(|it| it.end <= offset));
    skip.filter(|it| it.start <= offset)
        .map_or(offset, |it| it.end)
}

fn length(offsets: &Range<Offset>) -> u64 {
    u64::try_from(offsets.end.0 - offsets.start.0).unwrap_or(0)
}

/// Finds where a range ends in each partition, one fetch at a time. It is over from the start
/// unless the range ends at a time.
#[derive(Debug)]
pub struct LateSearch {
    logs: LogRanges,
    allows_deleted: bool,
    partitions: BTreeMap<TopicPartition, PartitionSearch>,
    /// The partitions that are left take turns, so that none delays the records of the others.
    cursors: VecDeque<(TopicPartition, RangeCursor)>,
    scratch: Vec<u8>,
}

impl LateSearch {
    /// `untils` has the offsets at the range's `until`, as [`super::offsets_at`] returns them. The
    /// search leaves out what lies before `starts`. Both may lack partitions.
    pub fn new(range: &RecordRange, logs: LogRanges, starts: &Offsets, untils: &Offsets) -> Self {
        let times = range.times();
        let mut partitions = BTreeMap::new();
        let mut cursors = VecDeque::new();
        for (one, log) in &logs {
            let end = untils.get(one).map_or(log.end, |at| log.end.min(*at));
            let start = starts.get(one).map_or(log.start, |at| log.start.max(*at));
            let rest = end.max(start)..log.end;
            let search = PartitionSearch::new(times, range.margin_ms, end, rest.start);
            partitions.insert(one.clone(), search);
            if times.until_ms.is_some() && !rest.is_empty() {
                cursors.push_back((one.clone(), cursor(one, rest)));
            }
        }
        LateSearch {
            logs,
            allows_deleted: range.allows_deleted,
            partitions,
            cursors,
            scratch: Vec::new(),
        }
    }

    /// The offsets that the partitions had at its start.
    pub fn logs(&self) -> &LogRanges {
        &self.logs
    }

    /// Whether [`Self::ends`] are final.
    pub fn is_over(&self) -> bool {
        self.cursors.is_empty()
    }

    /// How many offsets it has yet to read, at most.
    pub fn offsets_left(&self) -> u64 {
        self.cursors.iter().map(|(_, it)| length(&it.left())).sum()
    }

    /// The offset after the last record of the range that it knows, in each partition.
    pub fn ends(&self) -> Offsets {
        let all = self.partitions.iter();
        all.map(|(one, it)| (one.clone(), it.end)).collect()
    }

    /// What readers need not fetch before those ends.
    pub fn skips(&self) -> Skips {
        let all = self.partitions.iter();
        let some = all.filter(|(_, it)| !it.skips.is_empty());
        let skips = some.map(|(one, it)| (one.clone(), it.skips.clone()));
        Skips(skips.collect())
    }

    /// Whether [`Self::take_found`] has offsets.
    pub fn has_found(&self) -> bool {
        self.partitions.values().any(|it| it.taken < it.end)
    }

    /// The offsets that the range has gained since the last call. Each partition has an entry,
    /// which may be empty.
    pub fn take_found(&mut self) -> LogRanges {
        let all = self.partitions.iter_mut();
        all.map(|(one, it)| (one.clone(), it.take_found()))
            .collect()
    }

    /// Searches a partition no further. The caller must report it as missing.
    pub fn leave_out(&mut self, partition: &TopicPartition) {
        self.cursors.retain(|(one, _)| one != partition);
    }

    /// Fetches once from the partition whose turn it is. After an error, the search is not over.
    pub fn step(&mut self, client: &mut Client) -> Result<()> {
        let Some((one, reader)) = self.cursors.front_mut() else {
            return Ok(());
        };
        let search = self.partitions.get_mut(one).expect("each has a search");
        let left = reader.left();
        match client.read_next(reader) {
            Ok(fetched) => {
                for batch in fetched.iter().flat_map(FetchedBatches::batches) {
                    let position = batch.base_offset();
                    search
                        .read(&batch, &left, &mut self.scratch)
                        .map_err(|error| ConsumeError::Records { position, error })
                        .map_err(ClientError::Consume)?;
                }
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                let log_start = client.log_range(one, Isolation::ReadUncommitted)?.start;
                if log_start <= left.start {
                    return Err(error.into());
                }
                if !self.allows_deleted {
                    Deletion::refuse(&[Deletion {
                        partition: one.clone(),
                        first: Some(left.start),
                        log_start,
                    }])?;
                }
                *reader = cursor(one, log_start..left.end);
            }
            Err(error) => return Err(error.into()),
        }
        if search.is_past_margin() || reader.left().is_empty() {
            self.cursors.pop_front();
        } else {
            self.cursors.rotate_left(1);
        }
        Ok(())
    }
}

/// Open transactions count too, so that the reader can say that they hold records back.
fn cursor(partition: &TopicPartition, offsets: Range<Offset>) -> RangeCursor {
    RangeCursor::new(partition.clone(), offsets, Isolation::ReadUncommitted).beginning_small()
}

/// Follows the timestamps of one partition.
#[derive(Debug)]
struct PartitionSearch {
    times: TimeFilter,
    /// The time at which the margin ends, if there is one.
    beyond_ms: Option<i64>,
    /// How many of the last records were beyond the margin.
    beyond_records: u32,
    /// The offset after the last record of the range so far.
    end: Offset,
    /// Where the next result of `take_found` begins.
    taken: Offset,
    skips: Vec<Range<Offset>>,
}

impl PartitionSearch {
    /// The search begins at `first`, which is not before `end`.
    fn new(times: TimeFilter, margin_ms: Option<i64>, end: Offset, first: Offset) -> Self {
        let limits = times.until_ms.zip(margin_ms);
        PartitionSearch {
            times,
            beyond_ms: limits.map(|(until, margin)| until.saturating_add(margin)),
            beyond_records: 0,
            end,
            taken: first,
            skips: Vec::new(),
        }
    }

    fn is_past_margin(&self) -> bool {
        self.beyond_records >= BEYOND_RECORDS_MAX
    }

    /// It ignores records past the margin, so the size of a fetch changes no result.
    fn read(
        &mut self,
        batch: &BatchView<'_>,
        wanted: &Range<Offset>,
        scratch: &mut Vec<u8>,
    ) -> Result<(), RecordsError> {
        batch.verify()?;
        if self.is_past_margin() || batch.attributes().is_control() {
            return Ok(());
        }
        if self.header_excludes(batch) {
            self.count(batch.max_timestamp(), batch.record_count().unsigned_abs());
            return Ok(());
        }
        for record in batch.records(scratch, ConsumerConfig::default().limits)? {
            let record = record?;
            if wanted.contains(&record.offset) {
                self.take(record.offset, record.timestamp);
            }
        }
        Ok(())
    }

    /// Whether the header shows that no record is in the range. It has the newest timestamp, but
    /// not the oldest. Some producers leave the newest unset.
    fn header_excludes(&self, batch: &BatchView<'_>) -> bool {
        let newest = batch.max_timestamp();
        let is_plausible = (0..=newest).contains(&batch.base_timestamp());
        match batch.attributes().timestamp_type() {
            TimestampType::LogAppendTime => !self.times.takes(newest),
            TimestampType::CreateTime => {
                is_plausible && self.times.from_ms.is_some_and(|from| newest < from)
            }
        }
    }

    fn take(&mut self, offset: Offset, timestamp: i64) {
        if self.is_past_margin() || timestamp < 0 {
            return;
        }
        self.count(timestamp, 1);
        if self.times.takes(timestamp) {
            let others = self.end.max(self.taken)..offset;
            if others.end.0 - others.start.0 >= SKIP_OFFSETS_MIN && self.skips.len() < SKIPS_MAX {
                self.skips.push(others);
            }
            self.end = Offset(offset.0 + 1);
        }
    }

    fn count(&mut self, timestamp: i64, records: u32) {
        if self.beyond_ms.is_some_and(|beyond| timestamp >= beyond) {
            self.beyond_records = self.beyond_records.saturating_add(records);
        } else {
            self.beyond_records = 0;
        }
    }

    fn take_found(&mut self) -> Range<Offset> {
        let start = next_wanted(&self.skips, self.taken);
        self.taken = self.taken.max(self.end);
        start..self.taken
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::records::{BatchBuilder, Codec, NewRecord, set_log_append_time};

    use super::*;

    const TIMES: TimeFilter = TimeFilter {
        from_ms: Some(50),
        until_ms: Some(100),
    };

    /// A timestamp, and how many records in a row have it.
    type Run = (i64, usize);

    fn searched(margin_ms: Option<i64>, runs: &[Run]) -> PartitionSearch {
        let mut search = PartitionSearch::new(TIMES, margin_ms, Offset(0), Offset(0));
        let times = runs.iter().flat_map(|(time, count)| vec![*time; *count]);
        for (offset, timestamp) in (0..).zip(times) {
            search.take(Offset(offset), timestamp);
        }
        search
    }

    #[test]
    fn only_a_long_run_beyond_a_margin_ends_the_search() {
        // A row has the end with a margin of 10, and the end without one.
        let table: [(&[Run], [i64; 2]); 7] = [
            (&[(100, 5)], [0, 0]),
            (&[(100, 5), (49, 1)], [0, 0]),
            (&[(i64::MAX, 1), (99, 2), (100, 1)], [3, 3]),
            (&[(109, 5_000), (50, 1)], [5_001, 5_001]),
            (&[(110, 999), (105, 1), (110, 999), (99, 1)], [2_000, 2_000]),
            (&[(110, 1_000), (99, 1)], [0, 1_001]),
            (&[(110, 1), (-1, 2_000), (99, 1), (-1, 1)], [2_002, 2_002]),
        ];
        for (runs, ends) in table {
            let found = [Some(10), None].map(|margin_ms| searched(margin_ms, runs).end.0);
            assert_eq!(found, ends, "{runs:?}");
        }
    }

    #[test]
    fn long_runs_of_other_records_are_skipped() {
        let runs = [
            (100, 1_000),
            (99, 1),
            (100, 999),
            (99, 1),
            (0, 1_000),
            (99, 1),
        ];
        let mut search = searched(None, &runs);
        assert_eq!(search.take_found(), Offset(1_000)..Offset(3_002));
        assert!(search.take_found().is_empty());
        let one = TopicPartition::new("t", 0);
        let skips = Skips([(one.clone(), search.skips)].into());
        let next =
            [0, 999, 1_000, 2_000, 2_001, 3_001].map(|at| skips.next_wanted(&one, Offset(at)).0);
        assert_eq!(next, [1_000, 1_000, 1_000, 2_000, 3_001, 3_001]);
        assert_eq!(
            skips.count_wanted(&one, &(Offset(500)..Offset(3_002))),
            1_002
        );
    }

    #[test]
    fn a_header_excludes_only_batches_without_a_record_of_the_range() {
        let search = searched(None, &[]);
        for (times, appended_ms, is_excluded) in [
            ([10, 49], None, true),
            ([10, 50], None, false),
            ([200, 99], None, false),
            ([200, 300], None, false),
            ([60, 70], Some(100), true),
            ([200, 300], Some(99), false),
        ] {
            let mut builder = BatchBuilder::new(Codec::None);
            for timestamp in times {
                builder.push(&NewRecord {
                    timestamp,
                    key: None,
                    value: None,
                    headers: &[],
                });
            }
            let mut bytes = builder.build();
            if let Some(ms) = appended_ms {
                set_log_append_time(&mut bytes, ms);
            }
            let batch = BatchView::whole(&bytes).unwrap();
            assert_eq!(search.header_excludes(&batch), is_excluded, "{times:?}");
        }
    }
}
