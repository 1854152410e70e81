//! Merges several tables, or rewrites one without its unneeded parts.
//!
//! A merge copies the list of ranges that it will replace. Then it only reads tables, which never
//! change. Changes of the partitions during the merge are applied when it is published. Until then
//! its files have temporary names. The new manifest names the new tables and no longer the old
//! ones, so after a crash either the old or the new ones are valid.
//!
//! The ranges of a partition in the inputs need not be adjacent, because a table that is not merged
//! may have a range between them. Then the ranges before and after it go to different outputs.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;
use streambus_shards::{disk, now};

use super::Lane;
use super::indexes::IndexSplit;
use super::keep::Work;
use super::reclaim::ROUND_GRACE;
use super::state::State;
use super::tables::LiveTable;
use crate::error::StorageError;
use crate::manifest::TableEntry;
use crate::memtable::MemBatch;
use crate::merge::budget;
use crate::partition::TableRange;
use crate::table::cursor::TableCursor;
use crate::table::footer::TablePart;
use crate::table::reader::Table;
use crate::table::writer::TableWriter;

/// The purpose of a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MergePurpose {
    /// To have fewer tables. This can wait.
    Merge,
    /// To free disk space, by rewriting one table without its unneeded parts.
    Rewrite,
}

/// A range of an input that is copied to an output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Piece {
    key: PartitionKey,
    /// The number of the range among those of its partition.
    nth: usize,
    /// The number of the input, and the number of the part in it.
    input: usize,
    part: usize,
    bytes: u64,
    /// Batches from this offset on are not copied.
    end: Offset,
    /// Whether only the state of the producers is needed, and no batches.
    emptied: bool,
    /// Batches before this offset are not copied.
    log_start: Offset,
    /// Whether the output gets filters for the keys.
    keyed: bool,
}

/// The output that is being written.
struct MergeOutput {
    id: u64,
    writer: TableWriter,
    pieces: VecDeque<Piece>,
    /// The position of the next batch of the first piece. `None` at the start of the piece.
    position: Option<u64>,
    /// The ranges of the current partition that were already copied.
    copied: Vec<TableRange>,
}

/// A running merge.
pub(super) struct MergeJob {
    purpose: MergePurpose,
    merges: u32,
    sequence_end: u64,
    /// The time of the last append to the inputs.
    written_ms: i64,
    inputs: Vec<TableCursor>,
    outputs: VecDeque<Vec<Piece>>,
    writing: Option<MergeOutput>,
    written: Vec<(TableEntry, Vec<TablePart>)>,
    /// New tables that no manifest names yet.
    unpublished: Vec<u64>,
}

impl MergeJob {
    /// Whether its purpose is to free disk space.
    pub(super) fn gives_back(&self) -> bool {
        self.purpose == MergePurpose::Rewrite
    }

    fn input_ids(&self) -> BTreeSet<u64> {
        self.inputs.iter().map(|input| input.table().id()).collect()
    }

    /// The input that could not be read, if that is the error.
    pub(super) fn unreadable(&self, error: &StorageError) -> Option<u64> {
        Table::unreadable(self.inputs.iter().map(TableCursor::table), error)
    }
}

impl Lane {
    /// Begins the next merge, if one is due.
    pub(super) fn begin_merge(&self) -> Option<MergeJob> {
        let state = self.state.borrow();
        if state.space.merges_rest(now()) {
            return None;
        }
        let merge = state.tables.merge_due(state.merge_budget())?;
        // A round of retention takes a table out of the queue for indexes before it deletes it.
        let is_expiring = |id: &u64| {
            let live = state.tables.get(*id).filter(|live| live.table.is_adopted());
            let since = live.and_then(|live| live.expiring_since);
            since.is_some_and(|since| since.elapsed() < ROUND_GRACE)
        };
        let must_wait = state.tables.merges_indexes() && merge.tables.iter().any(is_expiring);
        (!must_wait && self.has_room_for(merge.bytes))
            .then(|| state.merging(MergePurpose::Merge, &merge.tables, merge.merges))
    }

    /// Whether inputs and outputs fit at the same time, and the WAL still has space.
    fn has_room_for(&self, bytes: u64) -> bool {
        let needed = bytes + 2 * self.state.borrow().config.wal_file_bytes;
        disk::free_bytes(&self.dir).is_ok_and(|free| free > needed)
    }

    /// Has a table sorted if half of a partition's short runs in it were read alone for a second
    /// time. Such a reader makes a request for each run, and a sorted table spares it nearly all.
    pub(super) fn sort_if_reread(&self, table: &Table) {
        let part_bytes = table.footer.data_bytes / table.footer.parts.len() as u64;
        if table.reread_bytes.get() <= part_bytes / 2 {
            return;
        }
        table.reread_bytes.set(0);
        let mut state = self.state.borrow_mut();
        let limits = table.mean_run_bytes().zip(state.config.adoption);
        if limits.is_some_and(|(mean, rules)| mean < 2 * rules.run_bytes_min) {
            state.tables.note_reread(table.id());
            self.keeper_wake.notify_one();
        }
    }

    /// Begins to sort the next such table.
    pub(super) fn begin_sorting(&self) -> Option<Work> {
        let state = self.state.borrow();
        let live = state.tables.first_reread()?;
        let bytes = live.copied_bytes();
        if live.table.merged().is_some() {
            return Some(state.rewriting(live));
        }
        let may_write = bytes <= state.merge_budget() && !state.space.merges_rest(now());
        (may_write && self.has_room_for(bytes)).then(|| {
            let sorting = state.merging(MergePurpose::Merge, &[live.table.id()], 0);
            Work::Merge(Box::new(sorting))
        })
    }

    /// Lets merges pause after one has failed.
    pub(super) fn rest_merges(&self) {
        let mut state = self.state.borrow_mut();
        let rest = state.config.no_space_retry;
        state.space.rest_merges(now() + rest);
    }

    /// Does one step. Returns whether there are more. Abandon the merge after an error.
    pub(super) async fn merge_step(&self, merging: &mut MergeJob) -> Result<bool, StorageError> {
        if self.copy_step(merging).await? {
            return Ok(true);
        }
        self.publish(merging).await?;
        Ok(false)
    }

    /// Abandons the merge and deletes its files.
    pub(super) async fn abandon_merge(&self, merging: MergeJob) {
        let MergeJob {
            purpose,
            unpublished,
            ..
        } = merging;
        self.abandon_tables(&unpublished).await;
        if purpose == MergePurpose::Merge {
            self.rest_merges();
        }
    }

    /// Does one step of copying. Returns whether there are more.
    async fn copy_step(&self, merging: &mut MergeJob) -> Result<bool, StorageError> {
        let Some(writing) = merging.writing.as_mut() else {
            let Some(pieces) = merging.outputs.pop_front() else {
                return Ok(false);
            };
            let id = self.state.borrow_mut().tables.take_id();
            merging.unpublished.push(id);
            merging.writing = Some(self.begin_output(id, pieces).await?);
            return Ok(true);
        };
        if let Some(piece) = writing.pieces.front() {
            let input = merging.inputs.get_mut(piece.input);
            let input = input.expect("pieces name inputs of their merge");
            let range = TableRange {
                end: piece.end,
                ..TableRange::new(input.table(), piece.part)
            };
            let start = range.part().position;
            let end = start + range.batch_bytes();
            let position = writing.position.unwrap_or(start);
            if !piece.emptied {
                let copied = BatchChoice::from(piece);
                let next = copy_some(input, copied, position..end, &mut writing.writer).await?;
                assert!(next > position && next <= end, "a copy that goes nowhere");
                writing.position = (next < end).then_some(next);
                if next < end {
                    return Ok(true);
                }
            }
            let key = piece.key;
            writing.copied.push(range);
            writing.pieces.pop_front();
            if writing.pieces.front().is_none_or(|next| next.key != key) {
                let copied = std::mem::take(&mut writing.copied);
                self.take_over_notes(&mut writing.writer, key, &copied, |_| true)
                    .await?;
            }
            return Ok(true);
        }
        let MergeOutput { id, writer, .. } = merging.writing.take().expect("just looked at");
        if writer.is_empty() {
            // All of it was deleted during the merge.
            merging.unpublished.retain(|unpublished| *unpublished != id);
            drop(writer);
            self.abandon_tables(&[id]).await;
            return Ok(true);
        }
        let finished = writer.finish().await?;
        let entry = TableEntry {
            id,
            file_bytes: finished.file_bytes,
            sequence_end: merging.sequence_end,
            merges: merging.merges,
            replaced_parts: Vec::new(),
            clipped_parts: Vec::new(),
            written_ms: Some(merging.written_ms),
        };
        merging.written.push((entry, finished.parts));
        Ok(true)
    }

    async fn begin_output(&self, id: u64, pieces: Vec<Piece>) -> Result<MergeOutput, StorageError> {
        let config = self.state.borrow().config.clone();
        let bytes = pieces.iter().map(|piece| piece.bytes).sum();
        Ok(MergeOutput {
            id,
            writer: TableWriter::create(&self.dir, self.nonce, id, bytes, &config).await?,
            pieces: pieces.into(),
            position: None,
            copied: Vec::new(),
        })
    }

    /// Replaces the manifest. From then on the outputs belong to the lane, and the inputs are
    /// obsolete.
    async fn publish(&self, merging: &mut MergeJob) -> Result<(), StorageError> {
        let inputs = merging.input_ids();
        let of_inputs = |range: &TableRange| inputs.contains(&range.table.id());
        let written = std::mem::take(&mut merging.written);
        let (entries, manifest) = {
            let state = self.state.borrow();
            let clipped = |(entry, parts): (TableEntry, Vec<TablePart>)| TableEntry {
                clipped_parts: state.clips_of(&parts, of_inputs),
                ..entry
            };
            let entries: Vec<TableEntry> = written.into_iter().map(clipped).collect();
            let mut manifest = state.manifest(state.wal.floor(), &entries);
            manifest.tables.retain(|known| !inputs.contains(&known.id));
            // An input may have been deleted meanwhile.
            let still = inputs.iter().filter(|id| state.tables.contains(**id));
            manifest.obsolete.extend(still);
            (entries, manifest)
        };
        self.write_manifest(&manifest).await?;
        merging.unpublished.clear();
        let named = self.name_tables(&entries, None).await?;
        let mut state = self.state.borrow_mut();
        let written: u64 = entries.iter().map(|entry| entry.file_bytes).sum();
        match merging.purpose {
            MergePurpose::Merge => {
                state.stats.merges += 1;
                state.stats.merged_bytes += written;
            }
            MergePurpose::Rewrite => state.stats.rewritten_bytes += written,
        }
        for table in &named {
            let live = LiveTable::new(Rc::clone(table), merging.sequence_end, merging.merges);
            state.replace_ranges(&inputs, live);
        }
        for id in &inputs {
            if state
                .tables
                .get(*id)
                .is_some_and(|live| live.has_lost_index)
            {
                state.stats.damage_restored += 1;
            }
            let Some(table) = state.tables.retire(*id) else {
                continue;
            };
            for part in &table.footer.parts {
                if let Some(partition) = state.partition_mut(part.key) {
                    partition.let_go(of_inputs);
                }
            }
        }
        Ok(())
    }
}

/// Which batches of a part are copied.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchChoice {
    pub(super) key: PartitionKey,
    /// Batches before this offset are not copied.
    pub(super) log_start: Offset,
    /// Batches from this offset on are not copied.
    pub(super) end: Offset,
    /// Whether the output gets filters for the keys.
    pub(super) keyed: bool,
}

impl From<&Piece> for BatchChoice {
    fn from(piece: &Piece) -> BatchChoice {
        BatchChoice {
            key: piece.key,
            log_start: piece.log_start,
            end: piece.end,
            keyed: piece.keyed,
        }
    }
}

/// Copies batches of a part from `range.start` on, with one read. Returns the position of the next
/// batch.
pub(super) async fn copy_some(
    input: &mut TableCursor,
    copied: BatchChoice,
    range: std::ops::Range<u64>,
    writer: &mut TableWriter,
) -> Result<u64, StorageError> {
    let position = range.start;
    let bytes = input.batches_at(&range).await?;
    let mut at = 0;
    while let Some(info) = bytes.get(at..).and_then(BatchHeader::read) {
        if at + info.size_bytes > bytes.len() {
            break;
        }
        if info.last_offset() >= copied.log_start && info.base_offset < copied.end {
            let batch = MemBatch {
                base_offset: info.base_offset,
                last_offset: info.last_offset(),
                max_timestamp: info.max_timestamp,
                bytes: bytes.slice(at..at + info.size_bytes),
            };
            writer.push(copied.key, &batch, copied.keyed).await?;
        }
        at += info.size_bytes;
    }
    Ok(position + at as u64)
}

/// Assigns pieces to outputs. Each output is sorted by partition and offset.
///
/// Adjacent ranges of a partition become one range. If it has at least `own_bytes`, it gets its own
/// output. Ranges of a partition that are not adjacent go to different outputs.
fn lay_out(mut pieces: Vec<Piece>, own_bytes: u64) -> Vec<Vec<Piece>> {
    pieces.sort_unstable_by_key(|piece| (piece.key, piece.nth));
    let mut shared: Vec<Vec<Piece>> = Vec::new();
    let mut own = Vec::new();
    for partition in pieces.chunk_by(|one, next| one.key == next.key) {
        let mut apart = 0;
        for run in partition.chunk_by(|one, next| one.nth + 1 == next.nth) {
            let bytes: u64 = run.iter().map(|piece| piece.bytes).sum();
            if bytes >= own_bytes {
                own.push(run.to_vec());
                continue;
            }
            if apart == shared.len() {
                shared.push(Vec::new());
            }
            shared
                .get_mut(apart)
                .expect("just pushed")
                .extend_from_slice(run);
            apart += 1;
        }
    }
    shared.append(&mut own);
    shared
}

impl State {
    pub(super) fn merge_budget(&self) -> u64 {
        // Enough for one merge of the lowest tier. A flush writes up to twice the size of a
        // memtable.
        let burst = 2 * self.config.memtable_bytes as u64 * self.config.merge_fan_in as u64;
        let percent = self.config.merge_budget_percent;
        budget(
            self.stats.flushed_bytes + self.stats.adopted_bytes,
            self.stats.merged_bytes,
            percent,
            burst,
        )
    }

    /// Creates the rewrite of a table. A merged index is split, and then its members are rewritten.
    pub(super) fn rewriting(&self, live: &LiveTable) -> Work {
        if live.table.merged().is_some() {
            return Work::Split(Box::new(IndexSplit::of(&live.table)));
        }
        let merges = if live.table.is_adopted() {
            0
        } else {
            live.merges
        };
        let rewrite = self.merging(MergePurpose::Rewrite, &[live.table.id()], merges);
        Work::Merge(Box::new(rewrite))
    }

    /// Creates a merge of these tables with their current ranges.
    pub(super) fn merging(&self, purpose: MergePurpose, ids: &[u64], merges: u32) -> MergeJob {
        let known = |id: &u64| {
            self.tables
                .get(*id)
                .expect("tables of a plan are the lane's")
        };
        let mut pieces = Vec::new();
        for (input, live) in ids.iter().map(known).enumerate() {
            pieces.extend(self.pieces_of(input, &live.table));
        }
        let outputs = lay_out(pieces, self.config.hot_table_bytes);
        assert!(!outputs.is_empty(), "a merge of nothing");
        let ends = ids.iter().map(known).map(|live| live.sequence_end);
        let sequence_end = ends.max().expect("a merge of something");
        let times = ids.iter().map(known).map(|live| live.table.written_ms());
        let written_ms = times.max().expect("a merge of something");
        MergeJob {
            purpose,
            merges,
            sequence_end,
            written_ms,
            inputs: ids
                .iter()
                .map(known)
                .map(|live| TableCursor::new(&live.table))
                .collect(),
            outputs: outputs.into(),
            writing: None,
            written: Vec::new(),
            unpublished: Vec::new(),
        }
    }

    /// The parts of a new table whose logs were truncated during the merge, each with its new end.
    /// `replaced` selects the old ranges.
    pub(super) fn clips_of(
        &self,
        parts: &[TablePart],
        replaced: impl Fn(&TableRange) -> bool,
    ) -> Vec<(u32, Offset)> {
        let parts = (0_u32..).zip(parts);
        let clips = parts.filter_map(|(number, part)| {
            let end = self.partition(part.key)?.end_within(part, &replaced);
            (end < part.end).then_some((number, end))
        });
        clips.collect()
    }

    /// The parts of `table` that partitions still need.
    fn pieces_of(&self, input: usize, table: &Table) -> Vec<Piece> {
        let parts = table.footer.parts.iter().enumerate();
        parts
            .filter_map(|(part, entry)| {
                let partition = self.partition(entry.key)?;
                let is_this = |range: &&TableRange| range.table.id() == table.id();
                let emptied = partition.emptied.as_ref().filter(is_this);
                let known = partition.nth_range_at(entry.start);
                let known = known.filter(|(_, range)| is_this(range));
                let (nth, range) = emptied.map(|range| (0, range)).or(known)?;
                let emptied = emptied.is_some();
                Some(Piece {
                    key: entry.key,
                    nth,
                    input,
                    part,
                    bytes: if emptied {
                        0
                    } else {
                        range.batch_bytes() - range.trimmed(partition.log_start).bytes
                    },
                    end: range.end,
                    emptied,
                    log_start: partition.log_start,
                    keyed: partition.keyed,
                })
            })
            .collect()
    }

    /// Replaces the ranges of `inputs` with those of the new table. Parts that were deleted during
    /// the merge are also unneeded in the new table.
    fn replace_ranges(&mut self, inputs: &BTreeSet<u64>, mut live: LiveTable) {
        let table = Rc::clone(&live.table);
        for (at, part) in table.footer.parts.iter().enumerate() {
            let Some(partition) = self.partition_mut(part.key) else {
                continue;
            };
            let of_inputs = |range: &TableRange| inputs.contains(&range.table.id());
            let replaced = |range: &TableRange| {
                let within = range.end > part.start && range.start < part.end;
                within && of_inputs(range)
            };
            let new = TableRange {
                end: partition.end_within(part, of_inputs),
                ..TableRange::new(&table, at)
            };
            if new.end < part.end {
                live.clips
                    .insert(u32::try_from(at).expect("fewer than 2^32 parts"), new.end);
            }
            if part.index.is_empty() {
                // Only the producers are left, if a log starts and was truncated in one gap.
                let had_ranges = !partition.take_ranges(replaced).is_empty();
                if had_ranges && partition.ranges.is_empty() {
                    partition.emptied = Some(new.clone());
                    live.count_in(new.note_bytes().bytes);
                    continue;
                }
            }
            if !partition.replace(replaced, new.clone()).is_empty() {
                live.count_in(new.all_bytes().bytes);
            } else if partition.replace_emptied(of_inputs, &new).is_some() {
                live.count_in(new.note_bytes().bytes);
            }
        }
        self.tables.insert(live);
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    fn piece(index: i32, nth: usize, bytes: u64) -> Piece {
        let topic = TopicId([1; 16]);
        Piece {
            key: PartitionKey { topic, index },
            nth,
            input: nth,
            part: 0,
            bytes,
            end: Offset(i64::MAX),
            emptied: false,
            log_start: Offset(0),
            keyed: false,
        }
    }

    #[test]
    fn adjacent_ranges_join_and_others_stay_apart() {
        // Proves that outputs are sorted, that large partitions get their own, and that ranges with
        // another table between them never share an output. Their part would otherwise include
        // offsets of that table.
        let all = vec![
            piece(2, 1, 10),
            piece(1, 4, 10),
            piece(2, 0, 10),
            piece(1, 1, 10),
            piece(3, 0, 50),
            piece(3, 1, 50),
            piece(1, 3, 10),
        ];
        let numbers = |outputs: Vec<Vec<Piece>>| -> Vec<Vec<(i32, usize)>> {
            let number = |piece: &Piece| (piece.key.index, piece.nth);
            let of = |output: &Vec<Piece>| output.iter().map(number).collect();
            outputs.iter().map(of).collect()
        };
        let laid_out = numbers(lay_out(all.clone(), 100));
        let expected = [
            vec![(1, 1), (2, 0), (2, 1)],
            vec![(1, 3), (1, 4)],
            vec![(3, 0), (3, 1)],
        ];
        assert_eq!(laid_out, expected);
        assert_eq!(numbers(lay_out(all, 101)).len(), 2);
        assert!(lay_out(Vec::new(), 1).is_empty());
    }
}
