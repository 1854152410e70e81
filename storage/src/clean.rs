//! Key compaction, called cleaning here: decides which records of a partition are removed. Without
//! I/O.
//!
//! A [`Survey`] reads the records since the last cleaning and finds the newest offset of each key.
//! Then a second pass over all batches from the log start removes the older records of these keys.
//! Offsets do not change, so there are gaps. A batch keeps its base offset, last offset delta and
//! producer.
//!
//! If the keys do not fit in memory, a wide survey reads the whole log instead, and numbers its
//! records. Its owner moves keys to a file whenever memory is full, and at the end returns them
//! class by class. What remains in memory is one bit for each record.
//!
//! Records are removed only if that is certainly right. Records of an open transaction do not
//! replace older ones. A batch that can't be decompressed within the limits does not change. The
//! tombstones after it stay too, because they may delete its records. `clean/markers.rs` decides
//! about markers.

mod keys;
mod markers;

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::records::{
    BatchBuilder, BatchView, Codec, ControlKind, DecompressLimits, EndTransactionMarker, Progress,
    Record, RecordIter, RecordsError,
};
use streambus_shards::{Instant, yield_if_needed};

pub(crate) use self::keys::CLASSES;
use self::keys::{NewestKeys, ReplacedRecords};
pub(crate) use self::markers::PassState;
use crate::key_hash::KeyHash;

/// The largest decompressed batch that is cleaned. Larger ones do not change. A lane needs several
/// times this memory for such a batch: the survey, the rewriting and the table's filters each
/// decompress it, and the remaining records are in memory both compressed and not. All of this is
/// done in steps.
pub(crate) const LIMITS: DecompressLimits = DecompressLimits {
    bytes_max: 64 << 20,
    ratio_max: 1_000,
    ratio_free_bytes: 4 << 20,
};

/// The most records of a wide survey, plus those of one batch. Their bits take 32 MiB.
const WIDE_RECORDS_MAX: i64 = 1 << 28;

/// The number of records between two yields: about 100 µs.
const RECORDS_A_YIELD: usize = 2_048;

/// The records of a batch, decompressed in steps into `scratch`, which is cleared first.
///
/// # Errors
/// Like [`BatchView::records`].
pub(crate) async fn records_in_steps<'s>(
    batch: &BatchView<'s>,
    scratch: &'s mut Vec<u8>,
) -> Result<RecordIter<'s>, RecordsError> {
    if batch.codec()? == Codec::None {
        return batch.records(scratch, LIMITS);
    }
    scratch.clear();
    let mut decompression = batch.decompression(LIMITS)?;
    while decompression.step(scratch)? == Progress::More {
        yield_if_needed().await;
    }
    batch.records_in(scratch)
}

/// Yields after every [`RECORDS_A_YIELD`] records.
async fn after_record(number: usize) {
    if number % RECORDS_A_YIELD == RECORDS_A_YIELD - 1 {
        yield_if_needed().await;
    }
}

/// Calls `see` with the key of each record. Markers have no keys.
///
/// # Errors
/// If the batch can't be decompressed within the limits. Some keys may be missing then.
pub(crate) async fn for_each_key(
    bytes: &[u8],
    scratch: &mut Vec<u8>,
    mut see: impl FnMut(&[u8]),
) -> Result<(), RecordsError> {
    let (batch, _) = BatchView::split_first(bytes)?;
    if batch.attributes().is_control() {
        return Ok(());
    }
    for (number, record) in records_in_steps(&batch, scratch).await?.enumerate() {
        if let Some(key) = record?.key {
            see(key);
        }
        after_record(number).await;
    }
    Ok(())
}

/// The records of a batch. Ends with an error at the first record whose offset is not higher than
/// the one before, or is after the batch's end.
///
/// Batches are stored as the producer sent them, and nothing checks the records on a topic without
/// compaction. So the offsets must be checked before they are used.
pub(crate) fn in_place<'a>(
    batch: &BatchView<'_>,
    records: RecordIter<'a>,
) -> impl Iterator<Item = Result<Record<'a>, RecordsError>> {
    let mut before = -1;
    let last = batch.last_offset_delta();
    records.map(move |record| {
        let record = record?;
        if record.offset_delta <= before || record.offset_delta > last {
            let what = "offset deltas do not rise within the batch";
            return Err(RecordsError::Corrupt(what));
        }
        before = record.offset_delta;
        Ok(record)
    })
}

/// The settings of a topic for compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanPolicy {
    /// Younger records are not cleaned (`min.compaction.lag.ms`). 0 for no limit.
    pub min_compaction_lag_ms: i64,
    /// The partition is cleaned if it has an older record that was not cleaned yet
    /// (`max.compaction.lag.ms`).
    pub max_compaction_lag_ms: i64,
    /// Otherwise it is cleaned if more than this share of the log is new, in millionths
    /// (`min.cleanable.dirty.ratio`).
    pub min_cleanable_dirty_ppm: u32,
    /// How long a tombstone stays after its first cleaning (`delete.retention.ms`).
    pub delete_retention_ms: i64,
    /// Tombstones and markers from this offset on stay longer: other replicas may need them.
    pub removable_tombstones_end: Offset,
}

/// How much of a partition can be cleaned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Dirt {
    /// Bytes that were already cleaned.
    pub(crate) clean_bytes: u64,
    /// Newer bytes that may be cleaned.
    pub(crate) dirty_bytes: u64,
    /// The oldest first timestamp of their ranges, in ms.
    pub(crate) oldest_timestamp: Option<i64>,
}

impl Dirt {
    /// Adds the first timestamp of a range. Batches without a timestamp have no age.
    pub(crate) fn see_timestamp(&mut self, timestamp: i64) {
        if timestamp > 0 {
            let oldest = self.oldest_timestamp.unwrap_or(timestamp);
            self.oldest_timestamp = Some(oldest.min(timestamp));
        }
    }
}

impl CleanPolicy {
    /// Whether to clean the partition now.
    pub(crate) fn is_due(&self, dirt: Dirt, now_ms: i64) -> bool {
        let Dirt {
            clean_bytes,
            dirty_bytes,
            oldest_timestamp,
        } = dirt;
        if dirty_bytes == 0 {
            return false;
        }
        if oldest_timestamp.is_some_and(|timestamp| self.is_overdue(timestamp, now_ms)) {
            return true;
        }
        let all = u128::from(clean_bytes) + u128::from(dirty_bytes);
        u128::from(dirty_bytes) * 1_000_000 > all * u128::from(self.min_cleanable_dirty_ppm)
    }

    /// Whether a record with this timestamp must be cleaned now.
    pub(crate) fn is_overdue(&self, timestamp: i64, now_ms: i64) -> bool {
        timestamp > 0 && now_ms.saturating_sub(timestamp) > self.max_compaction_lag_ms.max(0)
    }

    /// Records with a later timestamp are too young to be cleaned. Without a lag no record is too
    /// young. Otherwise a producer whose clock is ahead could prevent compaction.
    pub(crate) fn youngest(&self, now_ms: i64) -> i64 {
        match self.min_compaction_lag_ms {
            ..=0 => i64::MAX,
            lag => now_ms.saturating_sub(lag),
        }
    }
}

/// How long a survey without a result is not repeated, unless there are twice as many bytes.
const UNDECIDED_REST: Duration = Duration::from_hours(1);

/// A survey without a result, because it began with a transaction whose end was not found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UndecidedSurvey {
    pub(crate) start: Offset,
    pub(crate) bytes: u64,
    pub(crate) when: Instant,
}

impl UndecidedSurvey {
    /// Whether a survey of `bytes` from `start` on must wait.
    ///
    /// A survey of the same bytes would again find the transaction undecided. Usually the
    /// transaction ends in the bytes that follow. If it never ends, each survey covers twice as
    /// many bytes as the last, so all surveys together read at most twice what was written. Once an
    /// hour a survey is allowed after any new bytes, because the transaction may end in them.
    pub(crate) fn bars(&self, start: Offset, bytes: u64, now: Instant) -> bool {
        let rested = now.since(self.when) >= UNDECIDED_REST;
        let may = bytes >= 2 * self.bytes || bytes > self.bytes && rested;
        start == self.start && !may
    }
}

/// What remains of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Remains {
    /// The whole batch, unchanged.
    Whole,
    /// A smaller batch.
    Part(Vec<u8>),
    Nothing,
}

/// The records of a transaction whose end was not found yet.
#[derive(Debug)]
struct UndecidedRecords {
    first: Offset,
    keys: Vec<(u128, i64)>,
}

/// The newest record of each key in a part of the log. It has at most `keys_max` keys, plus those
/// of one batch. A wide one has as many again of undecided transactions.
///
/// A full survey adds no more keys. It continues until it knows how the transactions of its records
/// ended. Otherwise a transaction with more records than the survey has room for would block
/// cleaning forever.
pub(crate) struct Survey {
    hash: KeyHash,
    keys_max: usize,
    /// The place of a record is its offset, or in a wide survey its number.
    newest: NewestKeys,
    /// Only a wide survey has this.
    replaced: Option<ReplacedRecords>,
    /// The records that it has read.
    records: i64,
    pending: BTreeMap<i64, UndecidedRecords>,
    pending_keys: usize,
    /// The aborted transactions by producer: the first offset, and the offset of the marker.
    aborted: BTreeMap<i64, Vec<(Offset, Offset)>>,
    aborted_count: usize,
    start: Offset,
    end: Offset,
    is_full: bool,
    /// Whether that is for lack of room, and not because it was closed.
    has_no_room: bool,
    scratch: Vec<u8>,
}

impl Survey {
    /// Creates a survey of the log from `start` on.
    pub(crate) fn new(hash: KeyHash, keys_max: usize, start: Offset) -> Survey {
        Survey {
            hash,
            keys_max,
            newest: NewestKeys::new(),
            replaced: None,
            records: 0,
            pending: BTreeMap::new(),
            pending_keys: 0,
            aborted: BTreeMap::new(),
            aborted_count: 0,
            start,
            end: start,
            is_full: false,
            has_no_room: false,
            scratch: Vec::new(),
        }
    }

    /// Creates a wide survey. It must get each batch of the log, from the first one on.
    pub(crate) fn wide(hash: KeyHash, keys_max: usize) -> Survey {
        Survey {
            replaced: Some(ReplacedRecords::default()),
            ..Survey::new(hash, keys_max, Offset(0))
        }
    }

    /// Whether it has ended early for lack of room.
    pub(crate) fn has_no_room(&self) -> bool {
        self.has_no_room
    }

    /// Whether a wide survey must give its keys away before it takes another batch.
    pub(crate) fn is_crowded(&self) -> bool {
        self.replaced.is_some() && !self.is_full && self.newest.len() >= self.keys_max
    }

    /// Moves the keys of a class out of a wide survey.
    pub(crate) fn give_keys(&mut self, class: usize, out: &mut Vec<u8>) {
        self.newest.encode(class, out);
    }

    /// Takes keys back, after the last batch.
    pub(crate) fn take_keys(&mut self, bytes: &[u8]) {
        for (hash, number) in keys::decode(bytes) {
            self.note(hash, number);
        }
    }

    /// Called when all keys of the class are back.
    pub(crate) fn end_class(&mut self, class: usize) {
        self.newest.forget(class);
    }

    /// The records that a wide survey has numbered so far.
    pub(crate) fn numbered(&self) -> Option<i64> {
        self.replaced.as_ref().map(|_| self.records)
    }

    fn note(&mut self, hash: u128, place: i64) {
        if let Some(older) = self.newest.insert(hash, place)
            && let Some(replaced) = &mut self.replaced
        {
            replaced.insert(older);
        }
    }

    /// Whether a newer record has the key of this one, which is at `number` in its pass.
    fn is_replaced(&self, key: &[u8], offset: Offset, number: i64) -> bool {
        if let Some(replaced) = &self.replaced {
            return replaced.contains(number);
        }
        let known = self.newest.get(self.hash.of(key));
        if planted::on("clean-the-newest") && known == Some(offset.0) {
            return true;
        }
        known.is_some_and(|newest| newest > offset.0)
    }

    /// Whether the survey needs no more batches.
    pub(crate) fn is_done(&self) -> bool {
        self.is_full && self.pending.is_empty()
    }

    /// Adds no more keys, as if it were full.
    pub(crate) fn close(&mut self) {
        self.is_full = true;
    }

    /// The offset after the last batch of the survey.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// The offset up to which all transactions have ended. The next survey begins here.
    pub(crate) fn settled_end(&self) -> Offset {
        let firsts = self.pending.values().map(|pending| pending.first);
        firsts.fold(self.end, Offset::min)
    }

    /// Adds the next batch.
    pub(crate) async fn take(&mut self, bytes: &[u8]) {
        let Ok((batch, _)) = BatchView::split_first(bytes) else {
            return;
        };
        if self.is_full {
            if batch.attributes().is_control() {
                self.take_marker(&batch).await;
            }
            return;
        }
        assert!(
            batch.base_offset() >= self.end || batch.next_offset() > self.end,
            "a survey that goes back"
        );
        self.end = batch.next_offset();
        if batch.attributes().is_control() {
            self.take_marker(&batch).await;
            return;
        }
        let mut scratch = std::mem::take(&mut self.scratch);
        // A batch that can't be read stays in the log, and its keys are ignored.
        let _ = self.take_records(&batch, &mut scratch).await;
        self.scratch = scratch;
        let held = self.pending_keys + self.aborted_count;
        self.has_no_room = match self.replaced {
            Some(_) => held >= self.keys_max || self.records >= WIDE_RECORDS_MAX,
            None => held + self.newest.len() >= self.keys_max,
        };
        self.is_full = self.has_no_room;
    }

    async fn take_records(
        &mut self,
        batch: &BatchView<'_>,
        scratch: &mut Vec<u8>,
    ) -> Result<(), RecordsError> {
        let producer = batch.producer_id();
        let transaction = producer.filter(|_| batch.attributes().is_transactional());
        let records = records_in_steps(batch, scratch).await?;
        for (number, record) in in_place(batch, records.clone()).enumerate() {
            record?;
            after_record(number).await;
        }
        for (number, record) in records.enumerate() {
            after_record(number).await;
            let record = record?;
            let place = self.numbered().unwrap_or(record.offset.0);
            self.records += 1;
            let Some(key) = record.key else { continue };
            let hash = self.hash.of(key);
            if record.offset < self.start {
                continue;
            }
            if let Some(producer) = transaction {
                let begun = || UndecidedRecords {
                    first: batch.base_offset(),
                    keys: Vec::new(),
                };
                let pending = self.pending.entry(producer.0).or_insert_with(begun);
                pending.keys.push((hash, place));
                self.pending_keys += 1;
            } else {
                if planted::on("tombstones-replace-nothing") && record.value.is_none() {
                    continue;
                }
                self.note(hash, place);
            }
        }
        Ok(())
    }

    async fn take_marker(&mut self, batch: &BatchView<'_>) {
        let marker = EndTransactionMarker::of_batch(batch).ok().flatten();
        let (Some(marker), Some(producer)) = (marker, batch.producer_id()) else {
            return;
        };
        let Some(ended) = self.pending.remove(&producer.0) else {
            return;
        };
        self.pending_keys -= ended.keys.len();
        match marker.kind {
            ControlKind::Commit => {
                for (number, (hash, place)) in ended.keys.into_iter().enumerate() {
                    self.note(hash, place);
                    after_record(number).await;
                }
            }
            ControlKind::Abort | ControlKind::Other(_) => {
                let aborted = self.aborted.entry(producer.0).or_default();
                aborted.push((ended.first, batch.base_offset()));
                self.aborted_count += 1;
            }
        }
    }

    fn was_aborted(&self, batch: &BatchView<'_>) -> bool {
        let producer = batch.producer_id();
        let transaction = producer.filter(|_| batch.attributes().is_transactional());
        let aborted = transaction.and_then(|producer| self.aborted.get(&producer.0));
        let offset = batch.base_offset();
        aborted.is_some_and(|all| {
            let next = all.get(all.partition_point(|(_, marker)| *marker <= offset));
            next.is_some_and(|(first, _)| *first <= offset)
        })
    }

    /// Returns what remains of a batch. A pass calls this for all batches in order, from the log
    /// start on. A batch that `must_stay` keeps at least its header, which may show where the log
    /// ends, or where a leader epoch begins.
    pub(crate) async fn remains(
        &self,
        bytes: &[u8],
        policy: &CleanPolicy,
        now_ms: i64,
        must_stay: bool,
        scratch: &mut Vec<u8>,
        passed: &mut PassState,
    ) -> Remains {
        let Ok((batch, _)) = BatchView::split_first(bytes) else {
            passed.left_unread = true;
            return Remains::Whole;
        };
        if batch.base_offset() >= self.end {
            return Remains::Whole;
        }
        let remains = if batch.attributes().is_control() {
            passed.marker(&batch, policy, now_ms, must_stay)
        } else {
            passed.see(&batch);
            let rebuilt = self.rebuild(&batch, policy, now_ms, must_stay, scratch, passed);
            let rebuilt = rebuilt.await;
            passed.left_unread |= rebuilt.is_err();
            rebuilt
        };
        remains.unwrap_or(Remains::Whole)
    }

    async fn rebuild(
        &self,
        batch: &BatchView<'_>,
        policy: &CleanPolicy,
        now_ms: i64,
        must_stay: bool,
        scratch: &mut Vec<u8>,
        passed: &mut PassState,
    ) -> Result<Remains, RecordsError> {
        let aborted = self.was_aborted(batch);
        let horizon = batch
            .attributes()
            .has_delete_horizon()
            .then(|| batch.base_timestamp());
        // The tombstone of an undecided transaction has not removed the records before it.
        let is_decided = !batch.attributes().is_transactional()
            || batch.producer_id().is_none_or(|producer| {
                let pending = self.pending.get(&producer.0);
                pending.is_none_or(|pending| batch.base_offset() < pending.first)
            });
        let expired = !passed.left_unread
            && is_decided
            && batch.next_offset() <= policy.removable_tombstones_end
            && horizon.is_some_and(|horizon| now_ms >= horizon);
        let first = passed.records;
        let stays = |nth: usize, record: &Record<'_>| {
            let number = first + i64::try_from(nth).expect("fewer than 2^31 records");
            let is_newest = |key| !self.is_replaced(key, record.offset, number);
            record.key.is_some_and(is_newest) && !aborted && !(expired && record.value.is_none())
        };
        let mut count = 0;
        let mut kept = 0;
        let mut tombstones = 0;
        let records = records_in_steps(batch, scratch).await?;
        for (number, record) in in_place(batch, records.clone()).enumerate() {
            after_record(number).await;
            let record = record?;
            count += 1;
            if stays(number, &record) {
                kept += 1;
                tombstones += i32::from(record.value.is_none());
            }
        }
        passed.records += count;
        if kept == 0 && !must_stay {
            return Ok(Remains::Nothing);
        }
        let to_come = (tombstones > 0 && horizon.is_none())
            .then(|| now_ms.saturating_add(policy.delete_retention_ms));
        // Release 0.2 left empty batches compressed, which the builder mends.
        let is_unreadable = kept == 0 && batch.codec()? != streambus_proto::records::Codec::None;
        if kept == batch.record_count() && to_come.is_none() && !is_unreadable {
            return Ok(Remains::Whole);
        }
        let mut builder = BatchBuilder::remaining_of(batch, to_come)?;
        for (number, record) in records.enumerate() {
            after_record(number).await;
            let record = record?;
            if stays(number, &record) {
                builder.push_again(&record);
            }
        }
        builder.stretch_to(batch.last_offset_delta());
        let mut build = builder.build_in_steps();
        while build.step() == Progress::More {
            yield_if_needed().await;
        }
        Ok(Remains::Part(build.finish()))
    }
}

#[cfg(test)]
mod tests;
