//! Reads a fixed range of partitions as one stream, in the order of the records' times. Replays and
//! captures share it.

mod clock;
mod merge;
mod pace;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use streambus_client::blocking::{BlockingConsumer, Client, FetchBounds, Offsets};
use streambus_client::consumer::{ConsumeError, ConsumerConfig, Isolation, Reset, Start};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchView, Record};

use crate::range::{Deletion, LateSearch, RecordRange, Skips, TimeFilter};
use crate::{ErrorKind, Hint, OperationError, Result};
pub use clock::{InvalidTimeUnit, TimeHeader, TimeUnit};
use merge::Merge;
pub use merge::MergedRecord;
pub use pace::Pace;

/// The read-ahead of all partitions together. [`Merge`] may hold twice as much.
const AHEAD_BYTES: usize = 32 << 20;
/// What a record takes in memory besides its bytes, and likewise each header.
const OVERHEAD_BYTES: usize = 150;
const PATIENCE: Duration = Duration::from_secs(30);
/// The pause after fetches that brought nothing.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// The committed records of some partitions, between offsets that do not move.
#[derive(Debug)]
pub struct Recording {
    /// Sorted by topic and partition, which decides between records of the same time.
    pub ranges: Vec<(TopicPartition, Range<Offset>)>,
    /// What open transactions leave out, and the deletions that were allowed.
    pub notes: Vec<String>,
    /// A reading fails if no partition advances for this long.
    pub patience: Duration,
    times: TimeFilter,
    skips: Skips,
    time_header: Option<TimeHeader>,
}

/// A partition that is not read to its end.
struct OpenSource {
    source: usize,
    position: Offset,
    is_paused: bool,
}

/// Says what a reader keeps of a record.
pub type Keep<'k, T> = dyn FnMut(&BatchView<'_>, &Record<'_>) -> T + 'k;

impl Recording {
    /// The records of a range. `starts` and `untils` have the offsets at its positions.
    ///
    /// `finish` runs the search to its end. That comes first, because a late record of one
    /// partition may be due before the records of another.
    pub fn new(
        client: &mut Client,
        range: &RecordRange,
        starts: Offsets,
        untils: &Offsets,
        time_header: Option<TimeHeader>,
        finish: impl FnOnce(&mut Client, &mut LateSearch) -> Result<()>,
    ) -> Result<Recording> {
        let (mut search, mut deletions) = range.begin_search(client, &starts, untils)?;
        finish(client, &mut search)?;
        assert!(search.is_over(), "the range would lack late records");
        deletions.extend(range.check_ends(&search)?);
        let partitions: Vec<_> = starts.keys().cloned().collect();
        let stable = client
            .end_offsets(&partitions, Isolation::ReadCommitted)
            .whole()?;
        let logs = search.logs();
        let ends = search.ends();
        let mut notes: Vec<_> = deletions.iter().map(Deletion::to_string).collect();
        let mut ranges = Vec::new();
        for (one, start) in starts {
            let start = start.max(logs[&one].start);
            let until = ends[&one];
            let end = until.min(stable[&one]);
            if end < until && start < until {
                notes.push(range.check_held_back(&one, start, end..until)?);
            }
            ranges.push((one, start.min(end)..end));
        }
        for (one, offsets) in &ranges {
            range.check_gaps(client, one, logs[one].start, offsets.clone())?;
        }
        Ok(Recording {
            ranges,
            notes,
            patience: PATIENCE,
            times: range.times(),
            skips: search.skips(),
            time_header,
        })
    }

    /// The offsets in the ranges. Compaction and transactions leave fewer records.
    pub fn offset_count(&self) -> u64 {
        let ranges = self.ranges.iter();
        ranges
            .map(|(one, it)| self.skips.count_wanted(one, it))
            .sum()
    }

    /// Passes each record to `each` in the merged order, until that breaks or `stop` is set.
    pub fn read<T>(
        &self,
        client: &mut Client,
        stop: &AtomicBool,
        keep: &mut Keep<'_, T>,
        each: &mut dyn FnMut(MergedRecord<T>) -> ControlFlow<()>,
    ) -> Result<()> {
        client.with_timeout(self.patience, |it| self.read_all(it, stop, keep, each))
    }

    fn read_all<T>(
        &self,
        client: &mut Client,
        stop: &AtomicBool,
        keep: &mut Keep<'_, T>,
        each: &mut dyn FnMut(MergedRecord<T>) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut merge = Merge::new(self.ranges.len(), AHEAD_BYTES);
        let (mut consumer, mut open) = self.open(client, merge.bytes_each());
        let mut advanced = Instant::now();
        while !stop.load(Relaxed) {
            let mut has_moved = false;
            open.retain_mut(|it| {
                let (one, range) = &self.ranges[it.source];
                let fetched = consumer.position(one).unwrap_or(it.position);
                // Reading up to a late record would hold up the pace of all partitions.
                let position = self.skips.next_wanted(one, fetched);
                if position != fetched {
                    consumer.assign(one.clone(), Start::Offset(position));
                }
                has_moved |= std::mem::replace(&mut it.position, position) != position;
                if position >= range.end {
                    consumer.unassign(one);
                    merge.end(it.source);
                }
                position < range.end
            });
            while let Some(record) = merge.pop() {
                if each(record).is_break() {
                    return Ok(());
                }
            }
            if open.is_empty() {
                break;
            } else if has_moved {
                advanced = Instant::now();
            } else if advanced.elapsed() >= self.patience {
                return Err(self.stalled(&open, consumer.trouble()));
            } else {
                std::thread::sleep(RETRY_PAUSE);
            }
            if let Err(error) = self.fetch(&mut consumer, &mut open, &mut merge, keep) {
                drop(consumer);
                return Err(self.explained(client, &open, error));
            }
        }
        Ok(())
    }

    fn open<'c>(
        &self,
        client: &'c mut Client,
        bytes_each: usize,
    ) -> (BlockingConsumer<'c>, Vec<OpenSource>) {
        let config = ConsumerConfig {
            reset: Reset::Fail,
            isolation: Isolation::ReadCommitted,
            ..ConsumerConfig::default()
        };
        // Without a wait, a poll leaves no fetch in flight. Resuming a partition would abandon such
        // a fetch with its connection.
        let bounds = FetchBounds {
            wait_ms_max: 0,
            bytes_max: 8 << 20,
            partition_bytes_max: i32::try_from(bytes_each.clamp(64 << 10, 1 << 20)).unwrap_or(0),
            ..FetchBounds::default()
        };
        let mut consumer = client.consumer(config).with_bounds(bounds);
        let mut open = Vec::new();
        for (source, (one, range)) in self.ranges.iter().enumerate() {
            consumer.assign(one.clone(), Start::Offset(range.start));
            open.push(OpenSource {
                source,
                position: range.start,
                is_paused: false,
            });
        }
        (consumer, open)
    }

    /// Fetches the partitions that run low. What does not fit is fetched again later.
    fn fetch<T>(
        &self,
        consumer: &mut BlockingConsumer<'_>,
        open: &mut [OpenSource],
        merge: &mut Merge<T>,
        keep: &mut Keep<'_, T>,
    ) -> Result<()> {
        for it in open {
            match (it.is_paused, merge.runs_low(it.source)) {
                (true, true) => consumer.resume(&self.ranges[it.source].0),
                (false, false) => consumer.pause(&self.ranges[it.source].0),
                _ => continue,
            }
            it.is_paused = !it.is_paused;
        }
        let mut cuts = BTreeMap::new();
        let mut failure = None;
        consumer.poll(&mut |one, batch, record| {
            let found = self.ranges.binary_search_by(|(known, _)| known.cmp(one));
            let source = found.expect("only these partitions are assigned");
            let is_wanted = record.offset < self.ranges[source].1.end
                && self.times.takes(record.timestamp)
                && !self.skips.hides(one, record);
            if !is_wanted || failure.is_some() {
                return;
            }
            if !merge.has_room(source) {
                cuts.entry(source).or_insert(record.offset);
                return;
            }
            match self.time_of(one, record) {
                Err(error) => failure = Some(error),
                Ok(time_ns) => merge.push(MergedRecord {
                    source,
                    offset: record.offset,
                    time_ns,
                    behind_ns: 0,
                    bytes: bytes_of(record) + (1 + record.headers.len()) * OVERHEAD_BYTES,
                    kept: keep(batch, record),
                }),
            }
        })?;
        for (source, offset) in cuts {
            consumer.assign(self.ranges[source].0.clone(), Start::Offset(offset));
        }
        failure.map_or(Ok(()), Err)
    }

    fn time_of(&self, one: &TopicPartition, record: &Record<'_>) -> Result<Option<i64>> {
        match &self.time_header {
            Some(header) => header.time_ns(one, record).map(Some),
            None => Ok((record.timestamp >= 0).then(|| record.timestamp.saturating_mul(1_000_000))),
        }
    }

    fn stalled(&self, open: &[OpenSource], trouble: Option<String>) -> OperationError {
        let awaited = open.iter().find(|it| !it.is_paused).unwrap_or(&open[0]);
        let message = format!(
            "offset {} of {} has not arrived for {} s{}",
            awaited.position,
            self.ranges[awaited.source].0,
            self.patience.as_secs(),
            trouble.map_or_default(|why| format!(": {why}"))
        );
        ErrorKind::Unavailable
            .because(message)
            .hinting(Hint::Health)
    }

    /// Names the offsets that were deleted before their turn. The client's error has no partition.
    fn explained(
        &self,
        client: &mut Client,
        open: &[OpenSource],
        error: OperationError,
    ) -> OperationError {
        let Some(ClientError::Consume(ConsumeError::OutOfRange(at))) = error.cause.as_deref()
        else {
            return error;
        };
        let suspects = open.iter().filter(|it| it.position == *at);
        let suspects: Vec<_> = suspects
            .map(|it| self.ranges[it.source].0.clone())
            .collect();
        let logs = client.log_ranges(&suspects, Isolation::ReadUncommitted);
        let mut logs = logs.partial().0.into_iter();
        let names: Vec<_> = suspects.iter().map(ToString::to_string).collect();
        match logs.find(|(_, log)| log.start > *at) {
            Some((partition, log)) => {
                let deletion = Deletion {
                    partition,
                    first: Some(*at),
                    log_start: log.start,
                };
                ErrorKind::Conflict
                    .because(format!("{deletion}; begin later, or raise the retention"))
            }
            None => ErrorKind::Conflict.because(format!(
                "{} no longer has offset {at}: its topic was deleted, or its log was cut",
                names.join(" or ")
            )),
        }
    }
}

/// The bytes of a record's key, value and headers.
pub fn bytes_of(record: &Record<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter();
    let headers: usize = headers.map(|it| it.key.len() + length(it.value)).sum();
    length(record.key) + length(record.value) + headers
}
