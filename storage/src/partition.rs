//! The state of a partition in its lane: which tables and memtables have its offsets.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::{AbortedTransaction, BatchView};

use crate::clean::UndecidedSurvey;
use crate::error::AppendError;
use crate::manifest::{Annotation, Cut, PartitionEntry};
use crate::memtable::{MemBatch, MemLog};
use crate::observer::ProducerBytes;
use crate::retention::RetentionUnit;
use crate::table::footer::TablePart;
use crate::table::notes::Epochs;
use crate::table::reader::Table;

/// The part of a table that belongs to the partition.
#[derive(Debug, Clone)]
pub(crate) struct TableRange {
    pub(crate) table: Rc<Table>,
    /// The number of the part in the table's footer.
    pub(crate) part: usize,
    pub(crate) start: Offset,
    /// If the log was truncated within the part, this is before the part's own end.
    pub(crate) end: Offset,
    /// Whether the part has aborted transactions. Copied from the table, because each
    /// `read_committed` fetch checks many ranges.
    pub(crate) has_aborted: bool,
}

impl TableRange {
    pub(crate) fn new(table: &Rc<Table>, part: usize) -> TableRange {
        let TablePart {
            start, end, notes, ..
        } = *table.part(part);
        TableRange {
            table: Rc::clone(table),
            part,
            start,
            end,
            has_aborted: notes.aborted_count > 0,
        }
    }

    pub(crate) fn part(&self) -> &TablePart {
        self.table.part(self.part)
    }

    /// The bytes of its batches. See [`TablePart::bytes_before`].
    pub(crate) fn batch_bytes(&self) -> u64 {
        self.part().bytes_before(self.end)
    }

    /// The offset of the table's snapshot of producers, if it has one that is still valid.
    pub(crate) fn producers_at(&self) -> Option<Offset> {
        let noted = self.part().notes.producers_at;
        if planted::on("keep-a-younger-snapshot") {
            return noted;
        }
        noted.filter(|at| *at <= self.end)
    }

    /// Whether that snapshot has producers.
    pub(crate) fn has_producers(&self) -> bool {
        self.producers_at().is_some() && self.part().notes.producers_bytes > 0
    }

    /// Describes that the part is only valid before `end`.
    fn clipped(&self, end: Offset) -> Clip {
        Clip {
            table: self.table.id(),
            part: u32::try_from(self.part).expect("fewer than 2^32 parts"),
            end,
        }
    }

    /// The bytes that are needed as long as its batches are: batches and notes.
    pub(crate) fn all_bytes(&self) -> PartBytes {
        PartBytes {
            table: self.table.id(),
            part: self.part,
            bytes: self.batch_bytes() + self.part().notes.bytes(),
        }
    }

    /// The bytes of the whole strides before a log start within the part.
    pub(crate) fn trimmed(&self, log_start: Offset) -> PartBytes {
        let part = self.part();
        let is_within = self.start < log_start && log_start < self.end && !part.index.is_empty();
        let first = is_within.then(|| part.index_before(log_start).1.position);
        PartBytes {
            table: self.table.id(),
            part: self.part,
            bytes: first.map_or(0, |position| position - part.position),
        }
    }

    /// What retention deletes as a whole, from `from` on: the range, or each stride of a merged
    /// index, whose tables are deleted one by one. Bytes before `from` do not count.
    fn units(&self, from: Offset) -> impl Iterator<Item = RetentionUnit> + Clone {
        let part = self.part();
        let passed = if self.start < from {
            part.bytes_before(from)
        } else {
            0
        };
        let is_merged = self.table.merged().is_some();
        let whole = (!is_merged).then(|| RetentionUnit {
            end: self.end,
            bytes: self.batch_bytes() - passed,
            max_timestamp: part.max_timestamp,
        });
        let entries = is_merged.then(|| {
            let (first, _) = part.index_before(from);
            part.index.iter().enumerate().skip(first)
        });
        let entries = entries.into_iter().flatten();
        let valid = entries.take_while(|(_, entry)| entry.offset < self.end);
        let strides = valid.map(move |(at, entry)| {
            let next = part.index.get(at + 1);
            RetentionUnit {
                end: next.map_or(self.end, |next| next.offset.min(self.end)),
                bytes: part.stride_end(at) - entry.position.max(part.position + passed),
                max_timestamp: entry.max_timestamp,
            }
        });
        whole.into_iter().chain(strides)
    }

    /// The bytes that are needed when the log is empty: only the notes.
    pub(crate) fn note_bytes(&self) -> PartBytes {
        PartBytes {
            table: self.table.id(),
            part: self.part,
            bytes: self.part().notes.bytes(),
        }
    }
}

/// Data that is no longer needed.
#[derive(Debug, Default)]
pub(crate) struct ReleasedData {
    pub(crate) parts: Vec<PartBytes>,
    /// One of these parts, with the bytes that are still needed.
    pub(crate) still_needed: Option<PartBytes>,
    /// Parts that were truncated.
    pub(crate) clips: Vec<Clip>,
    pub(crate) batches: Vec<VecDeque<MemBatch>>,
}

/// A part of a table whose log was truncated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Clip {
    pub(crate) table: u64,
    pub(crate) part: u32,
    /// The part is only valid before this offset. Nothing is, if this is not after the part's
    /// start.
    pub(crate) end: Offset,
}

/// The size of a part of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartBytes {
    pub(crate) table: u64,
    pub(crate) part: usize,
    pub(crate) bytes: u64,
}

/// The owner's snapshot from when a memtable was frozen, until a table has it.
#[derive(Debug)]
pub(crate) struct FrozenNotes {
    pub(crate) memtable: u64,
    /// The log end at that time.
    pub(crate) end: Offset,
    /// The state of producers at that end. `None` if the log was truncated later.
    pub(crate) producers: Option<ProducerBytes>,
    /// In the order of their markers, which are in the memtable.
    pub(crate) aborted: Vec<AbortedTransaction>,
}

impl FrozenNotes {
    fn replace(&self, inherited: &Annotation) -> bool {
        self.producers.is_some() && self.end >= inherited.offset
    }
}

/// The state of a partition.
///
/// Invariants: `log_start ≤ log_end`; `durable_end ≤ log_end`; `ranges` are in ascending order and
/// end before the first unflushed batch in `mem`; `epochs` ascend in both fields; `frozen` is in
/// ascending order.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) key: PartitionKey,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) durable_end: Offset,
    /// See [`PartitionEntry::created_sequence`].
    pub(crate) created_sequence: u64,
    pub(crate) epochs: Epochs,
    pub(crate) ranges: Vec<TableRange>,
    /// The last range of a log that is now empty. It is kept for the state of the producers.
    pub(crate) emptied: Option<TableRange>,
    pub(crate) mem: MemLog,
    pub(crate) frozen: VecDeque<FrozenNotes>,
    /// The log end when the last flushed memtable was frozen.
    pub(crate) flushed_end: Offset,
    /// The state of producers from a cut or a manifest of version 3, until a table has a newer one.
    pub(crate) inherited: Option<Annotation>,
    /// Truncations whose records may be in the WAL after the floor, by sequence number. A later one
    /// always has a higher offset. Otherwise it replaces the earlier one.
    pub(crate) cuts: Vec<Cut>,
    /// The number of truncations since the lane was opened.
    pub(crate) truncations: u32,
    /// How often compaction has removed records since then.
    pub(crate) compactions: u32,
    /// How often the owner has said since then that it must not be cleaned.
    pub(crate) clean_withdrawals: u32,
    /// How often the owner has said since then how far it may be cleaned.
    pub(crate) clean_requests: u32,
    /// The bytes of the batches that were appended since then.
    pub(crate) appended_bytes: u64,
    /// Whether the owner's state of the producers may be too new, because the log was truncated and
    /// the owner has not read the producers since.
    pub(crate) producers_unseen: bool,
    /// Whether the record of a truncation is being written. Until it is durable, the log start and
    /// the log end do not change.
    pub(crate) is_being_cut: bool,
    /// The leader epochs before this offset are in the manifest, because tables of version 2 do not
    /// have them.
    pub(crate) manifest_epochs_end: Offset,
    /// See [`PartitionEntry::cleaned_end`].
    pub(crate) cleaned_end: Offset,
    /// The last survey without a result. Not durable, so it is repeated after a restart.
    pub(crate) undecided: Option<UndecidedSurvey>,
    /// The start of the last survey, and the timestamp of its first batch. An index has only the
    /// newest timestamp of many batches. Not durable.
    pub(crate) first_surveyed: Option<(Offset, i64)>,
    /// The timestamp of the first batch when retention last read it. Not durable.
    pub(crate) oldest_ms: Option<i64>,
    /// Whether new tables get filters for the keys. Not durable: it is set if the tables have
    /// filters, or when the owner has the partition cleaned or asks for a key index.
    pub(crate) keyed: bool,
    /// The time of the last append, in ms since 1970. It is the age of batches in memory without a
    /// timestamp.
    pub(crate) appended_ms: i64,
    /// The memtable of its last batch.
    pub(crate) memtable: Option<u64>,
    /// The commit of its last batch, and the partition's index in the list of that commit's ends.
    pub(crate) commit: Option<(u64, usize)>,
}

impl Partition {
    pub(crate) fn new(key: PartitionKey, created_sequence: u64) -> Partition {
        Partition {
            key,
            log_start: Offset(0),
            log_end: Offset(0),
            durable_end: Offset(0),
            created_sequence,
            epochs: Vec::new(),
            ranges: Vec::new(),
            emptied: None,
            mem: MemLog::default(),
            frozen: VecDeque::new(),
            flushed_end: Offset(0),
            inherited: None,
            cuts: Vec::new(),
            truncations: 0,
            compactions: 0,
            clean_withdrawals: 0,
            clean_requests: 0,
            appended_bytes: 0,
            producers_unseen: false,
            is_being_cut: false,
            manifest_epochs_end: Offset(0),
            cleaned_end: Offset(0),
            undecided: None,
            first_surveyed: None,
            oldest_ms: None,
            keyed: false,
            appended_ms: 0,
            memtable: None,
            commit: None,
        }
    }

    pub(crate) fn from_entry(entry: PartitionEntry) -> Partition {
        let mut partition = Partition::new(entry.key, entry.created_sequence);
        partition.log_start = entry.log_start;
        partition.epochs = entry.epochs;
        partition.inherited = entry.inherited;
        partition.cleaned_end = entry.cleaned_end;
        partition.flushed_end = entry.log_end.unwrap_or_default();
        partition.log_end = partition.flushed_end;
        partition
    }

    pub(crate) fn ends(&self) -> LogEnds {
        LogEnds {
            start: self.log_start,
            // A log start after the end leaves an empty log, which has nothing to lose.
            durable_end: self.durable_end.max(self.log_start),
            end: self.log_end,
        }
    }

    /// Remembers the time of an append. Ignores a clock that goes back.
    pub(crate) fn note_time(&mut self, now_ms: i64) {
        self.appended_ms = self.appended_ms.max(now_ms);
    }

    /// The deleted bytes at the front of its first range.
    pub(crate) fn trimmed(&self) -> Option<PartBytes> {
        let trimmed = self.ranges.first()?.trimmed(self.log_start);
        (trimmed.bytes > 0).then_some(trimmed)
    }

    /// The offset from which the next survey begins.
    pub(crate) fn dirty_start(&self) -> Offset {
        self.cleaned_end.max(self.log_start)
    }

    /// Its entry in a manifest with this floor, when the memtables up to `flushed` are in tables.
    pub(crate) fn entry(&self, floor_sequence: u64, flushed: u64) -> PartitionEntry {
        let in_tables = self
            .frozen
            .iter()
            .take_while(|notes| notes.memtable <= flushed);
        let newest = in_tables.clone().last();
        let log_end = newest.map_or(self.flushed_end, |notes| notes.end);
        let unrecorded_end = if self.ranges.is_empty() {
            log_end
        } else {
            self.manifest_epochs_end.min(log_end)
        };
        let unrecorded = self
            .epochs
            .partition_point(|(_, start)| *start < unrecorded_end);
        PartitionEntry {
            key: self.key,
            log_start: self.log_start,
            log_end: Some(log_end),
            created_sequence: self.created_sequence,
            cleaned_end: self.cleaned_end,
            epochs: self.epochs.iter().take(unrecorded).copied().collect(),
            inherited: self
                .inherited
                .clone()
                .filter(|state| !in_tables.clone().any(|notes| notes.replace(state))),
            cuts: self.cuts_since(floor_sequence).copied().collect(),
        }
    }

    /// Called after a restart, if the WAL ends before the sequence number `end`. Returns whether it
    /// has lost the record of a truncation that the manifest includes.
    ///
    /// This happens if its last commit was damaged, or if a repair cut it. New records get the same
    /// sequence numbers as the lost ones. The next restart must not take them for truncated ones.
    pub(crate) fn move_cuts_before(&mut self, end: u64) -> bool {
        let mut has_lost_one = false;
        for cut in self.cuts.iter_mut().filter(|cut| cut.sequence >= end) {
            cut.sequence = end - 1;
            has_lost_one = true;
        }
        has_lost_one
    }

    /// The truncations whose records have this sequence number or a later one.
    pub(crate) fn cuts_since(&self, sequence: u64) -> impl Iterator<Item = &Cut> {
        self.cuts.iter().filter(move |cut| cut.sequence >= sequence)
    }

    /// The leader epochs of these offsets. The first one has its true start.
    pub(crate) fn epochs_of(&self, offsets: Range<Offset>) -> Epochs {
        let behind_first = self
            .epochs
            .partition_point(|(_, start)| *start <= offsets.start);
        let end = self
            .epochs
            .partition_point(|(_, start)| *start < offsets.end);
        let first = behind_first.saturating_sub(1).min(end);
        self.epochs.get(first..end).unwrap_or_default().to_vec()
    }

    /// Remembers that `leader_epoch` begins at `start`. Removes earlier epochs that begin at or
    /// after `start`, because they have no records.
    pub(crate) fn note_epoch(&mut self, leader_epoch: LeaderEpoch, start: Offset) {
        if self
            .epochs
            .last()
            .is_some_and(|(last, _)| *last >= leader_epoch)
        {
            return;
        }
        while self.epochs.last().is_some_and(|(_, begun)| *begun >= start) {
            self.epochs.pop();
        }
        self.epochs.push((leader_epoch, start));
        assert!(self.epochs.is_sorted(), "leader epochs out of order");
    }

    /// The place of a batch from another node's log. It is the same as there. Compaction may have
    /// left a gap before it.
    pub(crate) fn place_of_replica(
        &self,
        batch: &BatchView<'_>,
    ) -> Result<(Offset, LeaderEpoch), AppendError> {
        let base_offset = batch.base_offset();
        let leader_epoch = batch.partition_leader_epoch();
        let newest = self.epochs.last().map(|(newest, _)| *newest);
        if let Some(newest) = newest.filter(|newest| *newest > leader_epoch) {
            return Err(AppendError::EpochGoesBack {
                leader_epoch,
                newest,
            });
        }
        if base_offset < self.log_end {
            return Err(AppendError::Overlaps {
                base_offset,
                log_end: self.log_end,
            });
        }
        Ok((base_offset, leader_epoch))
    }

    /// Moves the log start up and removes everything before it. A start after the log end leaves an
    /// empty log that begins there.
    pub(crate) fn move_log_start(&mut self, offset: Offset) -> ReleasedData {
        if offset <= self.log_start {
            return ReleasedData::default();
        }
        self.log_start = offset;
        self.log_end = self.log_end.max(offset);
        let batches = self.mem.take_below(offset);
        let dead = self.ranges.partition_point(|range| range.end <= offset);
        let mut dead: Vec<TableRange> = self.ranges.drain(..dead).collect();
        let parts = dead.iter().map(TableRange::all_bytes).collect();
        let mut still_needed = None;
        if self.ranges.is_empty() {
            let last = dead.pop_if(|last| last.has_producers());
            still_needed = last.as_ref().map(TableRange::note_bytes);
            self.emptied = last.or(self.emptied.take());
        }
        while self
            .epochs
            .get(1)
            .is_some_and(|(_, start)| *start <= offset)
        {
            self.epochs.remove(0);
        }
        assert!(self.log_start <= self.log_end, "log start past the end");
        ReleasedData {
            parts,
            still_needed,
            clips: Vec::new(),
            batches,
        }
    }

    /// Removes everything from the cut's offset on. No batch may contain that offset after its
    /// first record.
    pub(crate) fn truncate(&mut self, cut: Cut) -> ReleasedData {
        // After a restart, the manifest may already include later truncations. Those that the WAL
        // has lost share a sequence number with its last record: see `move_cuts_before`.
        let includes = |other: &Cut| {
            *other != cut && other.sequence >= cut.sequence && other.offset <= cut.offset
        };
        if self.cuts.iter().any(includes) {
            return ReleasedData::default();
        }
        let offset = cut.offset;
        // The log start may be within a batch. Then the whole batch is removed.
        let is_empty = offset <= self.log_start;
        let mut released = ReleasedData {
            batches: self
                .mem
                .take_from(if is_empty { Offset(0) } else { offset }),
            ..ReleasedData::default()
        };
        while let Some(range) = self
            .ranges
            .pop_if(|range| range.start >= offset || is_empty)
        {
            released.parts.push(range.all_bytes());
            released.clips.push(range.clipped(range.start));
        }
        if let Some(last) = self.ranges.last_mut().filter(|last| last.end > offset) {
            released.parts.push(last.all_bytes());
            last.end = offset;
            released.still_needed = Some(last.all_bytes());
            released.clips.push(last.clipped(offset));
        }
        while self
            .epochs
            .last()
            .is_some_and(|(_, begun)| *begun >= offset)
        {
            self.epochs.pop();
        }
        for notes in self.frozen.iter_mut().filter(|notes| notes.end > offset) {
            (notes.end, notes.producers) = (offset, None);
            notes.aborted.retain(|one| one.last_offset < offset);
        }
        self.inherited.take_if(|state| state.offset > offset);
        self.log_end = offset;
        self.durable_end = self.durable_end.min(offset);
        self.flushed_end = self.flushed_end.min(offset);
        self.cleaned_end = self.cleaned_end.min(offset);
        self.undecided = None;
        self.first_surveyed = None;
        self.cuts.retain(|other| {
            other.sequence > cut.sequence || other.offset < offset && other.sequence < cut.sequence
        });
        self.cuts.push(cut);
        self.cuts.sort_unstable_by_key(|cut| cut.sequence);
        self.truncations += 1;
        (self.is_being_cut, self.producers_unseen) = (false, true);
        released
    }

    /// Adds a range of a new table after a flush. Returns its needed bytes, and those of the range
    /// that it replaces.
    pub(crate) fn install(&mut self, range: TableRange) -> (Option<PartBytes>, Option<PartBytes>) {
        let after_last = self
            .ranges
            .last()
            .is_none_or(|last| last.end <= range.start);
        assert!(after_last, "table ranges out of order");
        let released = self.emptied.take().map(|emptied| emptied.note_bytes());
        let needed = if range.end > self.log_start && !range.part().index.is_empty() {
            let bytes = range.all_bytes();
            self.ranges.push(range);
            Some(bytes)
        } else {
            self.emptied = Some(range).filter(TableRange::has_producers);
            self.emptied.as_ref().map(TableRange::note_bytes)
        };
        (needed, released)
    }

    /// Called when a memtable is flushed. Its WAL records are before `floor_sequence`.
    pub(crate) fn flushed(&mut self, memtable: u64, floor_sequence: u64) {
        self.mem.flushed_through(memtable);
        self.cuts.retain(|cut| cut.sequence >= floor_sequence);
        while let Some(notes) = self
            .frozen
            .front()
            .filter(|notes| notes.memtable <= memtable)
        {
            self.flushed_end = notes.end;
            self.inherited.take_if(|state| notes.replace(state));
            self.frozen.pop_front();
        }
    }

    /// The range that contains `offset`, or the next one after it.
    pub(crate) fn range_at(&self, offset: Offset) -> Option<&TableRange> {
        self.nth_range_at(offset).map(|(_, range)| range)
    }

    /// This range with its number.
    pub(crate) fn nth_range_at(&self, offset: Offset) -> Option<(usize, &TableRange)> {
        let at = self.ranges.partition_point(|range| range.end <= offset);
        Some((at, self.ranges.get(at)?))
    }

    /// The end of the valid offsets in a new part, which was copied from the ranges that `replaced`
    /// selects. It may be before the part's end, if the log was truncated during the copy.
    pub(crate) fn end_within(
        &self,
        part: &TablePart,
        replaced: impl Fn(&TableRange) -> bool,
    ) -> Offset {
        if let Some(emptied) = self.emptied.as_ref().filter(|range| replaced(range)) {
            // It was the last range, so anything after it was truncated.
            return emptied.end.clamp(part.start, part.end);
        }
        let inside = |range: &&TableRange| {
            replaced(range) && range.end > part.start && range.start < part.end
        };
        let last = self.ranges.iter().rev().find(inside);
        last.map_or(part.start, |last| last.end.min(part.end))
    }

    /// Replaces the ranges that `replaced` selects with `new`, and returns them. They must be
    /// adjacent. Does nothing if there are none.
    pub(crate) fn replace(
        &mut self,
        replaced: impl Fn(&TableRange) -> bool,
        new: TableRange,
    ) -> Vec<TableRange> {
        let Some(first) = self.ranges.iter().position(&replaced) else {
            return Vec::new();
        };
        let count = self
            .ranges
            .iter()
            .skip(first)
            .take_while(|range| replaced(range))
            .count();
        let start = new.start;
        let end = new.end;
        let old = self.ranges.splice(first..first + count, [new]).collect();
        let behind = self.ranges.get(first + 1);
        assert!(
            behind.is_none_or(|next| next.start >= end && !replaced(next)),
            "a new range reaches into the next"
        );
        let before = first.checked_sub(1).and_then(|at| self.ranges.get(at));
        assert!(
            before.is_none_or(|before| before.end <= start),
            "a new range reaches into the one before"
        );
        old
    }

    /// Removes the ranges that `gone` selects. Their tables were rewritten, and nothing of these
    /// ranges was left to write. This happens if a log was truncated at a gap.
    pub(crate) fn let_go(&mut self, gone: impl Fn(&TableRange) -> bool) {
        self.ranges.retain(|range| !gone(range));
        self.emptied.take_if(|range| gone(range));
    }

    /// Removes and returns the ranges that `gone` selects.
    pub(crate) fn take_ranges(&mut self, gone: impl Fn(&TableRange) -> bool) -> Vec<TableRange> {
        self.ranges.extract_if(.., |range| gone(range)).collect()
    }

    /// Replaces the range that an empty log has kept with `new`, if `replaced` selects it and both
    /// have the same snapshot of producers. Returns the old range.
    pub(crate) fn replace_emptied(
        &mut self,
        replaced: impl Fn(&TableRange) -> bool,
        new: &TableRange,
    ) -> Option<TableRange> {
        let old = self.emptied.as_mut()?;
        let same = replaced(old) && old.producers_at() == new.producers_at();
        same.then(|| std::mem::replace(old, new.clone()))
    }

    /// The bytes of all batches, in tables and in memory.
    pub(crate) fn bytes(&self) -> u64 {
        let tables: u64 = self.ranges.iter().map(TableRange::batch_bytes).sum();
        tables + self.mem.bytes()
    }

    /// The parts of the log for retention, oldest first. As in Kafka, batches without a timestamp
    /// have the age of their file: that of the last batch in the memtable that was flushed to it.
    /// In memory they have the age of the partition's last batch.
    pub(crate) fn held(&self, from: Offset) -> impl Iterator<Item = RetentionUnit> + Clone {
        self.written(from).map(|(unit, _)| unit)
    }

    /// The same, each with the time when it was written. Bytes before `from` never count.
    pub(crate) fn written(
        &self,
        from: Offset,
    ) -> impl Iterator<Item = (RetentionUnit, i64)> + Clone {
        let unit = |end, bytes, timestamp, written_ms| {
            let max_timestamp = or_else(timestamp, written_ms);
            (
                RetentionUnit {
                    end,
                    bytes,
                    max_timestamp,
                },
                written_ms,
            )
        };
        let passed = self.ranges.partition_point(|range| range.end <= from);
        let tables = self.ranges.iter().skip(passed).flat_map(move |range| {
            let written_ms = range.table.written_ms();
            let units = range.units(from);
            units.map(move |it| unit(it.end, it.bytes, it.max_timestamp, written_ms))
        });
        let memory = self
            .mem
            .iter()
            .skip_while(move |batch| batch.last_offset < from);
        tables.chain(memory.map(move |batch| {
            unit(
                batch.last_offset.next(),
                batch.bytes.len() as u64,
                batch.max_timestamp,
                self.appended_ms,
            )
        }))
    }
}

/// The largest timestamp, or `written_ms` if there is none.
fn or_else(max_timestamp: i64, written_ms: i64) -> i64 {
    if max_timestamp < 0 {
        written_ms
    } else {
        max_timestamp
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    fn partition() -> Partition {
        let key = PartitionKey {
            topic: TopicId([1; 16]),
            index: 0,
        };
        Partition::new(key, 1)
    }

    #[test]
    fn an_epoch_that_wrote_nothing_is_replaced() {
        // Proves that the history has each epoch once, and no epoch without records.
        let mut partition = partition();
        for (epoch, start) in [(1, 0), (3, 10), (3, 15), (5, 20), (6, 20)] {
            partition.note_epoch(LeaderEpoch(epoch), Offset(start));
        }
        let history = [(1, 0), (3, 10), (6, 20)];
        let history = history.map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start)));
        assert_eq!(partition.epochs, history);
    }

    #[test]
    fn a_log_start_beyond_the_end_empties_the_log() {
        // Proves that a start after the end leaves an empty log there, and that the start never
        // goes back.
        let mut partition = partition();
        partition.log_end = Offset(10);
        assert!(partition.move_log_start(Offset(50)).parts.is_empty());
        assert_eq!(
            (partition.log_start, partition.log_end),
            (Offset(50), Offset(50))
        );
        partition.move_log_start(Offset(20));
        assert_eq!(partition.log_start, Offset(50));
    }
}
