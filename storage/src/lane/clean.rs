//! Cleans partitions: reads the new records of a partition, and then rewrites its ranges without
//! the records that newer ones replaced.
//!
//! The ranges are written in groups. Each group becomes a table, and is published like a merge: the
//! manifest names the new table and the parts that it replaces, so after a crash either the old
//! ranges or the new one are valid. If the partition is dropped or created again, the cleaning
//! ends. Batches that are only in memory are not cleaned, like Kafka's active segment.

mod request;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{AbortedTransaction, BatchHeader};
use streambus_shards::{Buf, now};

pub(crate) use self::request::CleanRequest;

use super::Lane;
use super::replace::Replacement;
use crate::clean::{CleanPolicy, PassState, Remains, Survey, UndecidedSurvey};
use crate::error::StorageError;
use crate::key_hash::KeyHash;
use crate::memtable::MemBatch;
use crate::partition::{Partition, TableRange};
use crate::table::cursor::TableCursor;
use crate::table::writer::TableWriter;

/// The largest group of ranges. A cleaning needs this much additional disk space.
const GROUP_BYTES: u64 = 256 << 20;
/// The most partitions that can wait to be cleaned. Further requests are refused, and must be
/// repeated.
const WAITING_MAX: usize = 1_024;

/// A range to clean.
struct DirtyRange {
    cursor: TableCursor,
    range: TableRange,
}

/// A running cleaning.
pub(super) struct CleanJob {
    request: CleanRequest,
    /// Identifies the partition, if it is dropped and created again.
    created_sequence: u64,
    /// The partition's number of truncations. After another one, the cleaning ends, because a
    /// record that replaced another may have been truncated.
    truncations: u32,
    /// The bytes that the survey reads.
    dirty_bytes: u64,
    survey: Survey,
    passed: PassState,
    surveyed: bool,
    sources: Vec<DirtyRange>,
    /// The current source, and the position in it. `None` at its start.
    at: usize,
    position: Option<u64>,
    group: Option<Group>,
    scratch: Vec<u8>,
}

/// Adjacent sources that become one range.
struct Group {
    id: u64,
    writer: TableWriter,
    first: usize,
    /// The number of the source after its last one.
    end: usize,
    /// The bytes of batches that were read, and of those that remained.
    read_bytes: u64,
    kept_bytes: u64,
    changed: bool,
    /// The offsets of removed markers. The list of aborted transactions no longer needs these.
    markers_gone: Vec<Offset>,
}

impl Lane {
    /// Compacts the partition by key in the background, if that is due according to `policy`.
    /// Returns whether that is due and the partition is in the queue. Does not change records from
    /// `upto` on, nor those that are only in memory. If such records have been in memory for longer
    /// than the maximum lag, they are flushed, so that the next call can clean them.
    ///
    /// A later call for the same partition replaces the request. If the queue is full, the call
    /// returns `false`. Call it again later.
    ///
    /// `upto` must not be after the last stable offset, because only decided records may replace
    /// others.
    pub fn clean(&self, key: PartitionKey, policy: CleanPolicy, upto: Offset, now_ms: i64) -> bool {
        let mut state = self.state.borrow_mut();
        let Some(partition) = state.partition_mut(key) else {
            return false;
        };
        partition.keyed = true;
        let request = CleanRequest {
            key,
            policy,
            upto: upto.min(partition.durable_end),
            now_ms,
            asked: now(),
        };
        let due = request.is_due(partition);
        let is_wanted = due || request.lacks_age(partition);
        let overdue = !due && request.is_overdue_in_memory(partition);
        if overdue && state.memtables.frozen().len() == 0 {
            state.memtables.want_freeze();
            self.wal_wake.notify_one();
        }
        if let Some(waiting) = state.cleans.iter_mut().find(|waiting| waiting.key == key) {
            *waiting = request;
            return due;
        }
        let waits = is_wanted && state.cleans.len() < WAITING_MAX;
        if waits {
            state.cleans.push_back(request);
            drop(state);
            self.keeper_wake.notify_one();
        }
        waits && due
    }

    /// Removes the partition from the queue. A running cleaning continues.
    pub fn clean_no_more(&self, key: PartitionKey) {
        let mut state = self.state.borrow_mut();
        // Most partitions are never compacted. Do not search the queue for those.
        if state.partition(key).is_some_and(|known| known.keyed) {
            state.cleans.retain(|waiting| waiting.key != key);
        }
    }

    /// The offset up to which the partition was compacted. Before it, each key has one record,
    /// except records that could not be cleaned.
    pub fn cleaned_end(&self, key: PartitionKey) -> Option<Offset> {
        Some(self.state.borrow().partition(key)?.cleaned_end)
    }

    /// Begins to clean the next partition in the queue.
    pub(super) fn begin_cleaning(&self) -> Option<CleanJob> {
        let mut state = self.state.borrow_mut();
        while let Some(request) = state.cleans.pop_front() {
            let request = request.as_of_now();
            let Some(partition) = state.partition(request.key) else {
                continue;
            };
            let readable = |range: &TableRange| {
                let live = state.tables.get(range.table.id());
                live.is_some_and(|live| !live.unreadable)
            };
            let ranges = request.cleanable(partition);
            let is_wanted = request.is_due(partition) || request.lacks_age(partition);
            if !is_wanted || !ranges.iter().all(readable) {
                continue;
            }
            let sources = ranges.iter().map(|range| DirtyRange {
                cursor: TableCursor::new(&range.table),
                range: range.clone(),
            });
            let start = partition.dirty_start();
            let hash = KeyHash::new(self.nonce);
            return Some(CleanJob {
                dirty_bytes: request.dirt(partition).dirty_bytes,
                request,
                created_sequence: partition.created_sequence,
                truncations: partition.truncations,
                survey: Survey::new(hash, state.config.clean_keys_max, start),
                passed: PassState::default(),
                surveyed: false,
                sources: sources.collect(),
                at: 0,
                position: None,
                group: None,
                scratch: Vec::new(),
            });
        }
        None
    }

    /// Does one step. Returns whether there are more. Abandon the cleaning after an error.
    pub(super) async fn clean_step(&self, cleaning: &mut CleanJob) -> Result<bool, StorageError> {
        if !cleaning.surveyed {
            if !cleaning.survey_step(self).await? {
                return Ok(false);
            }
            if cleaning.surveyed && cleaning.sources.is_empty() {
                self.note_undecided(cleaning);
            }
            return Ok(true);
        }
        if cleaning.group.is_none() {
            if cleaning.at == cleaning.sources.len() || !self.is_there(cleaning) {
                return Ok(false);
            }
            cleaning.group = Some(self.begin_group(cleaning).await?);
        }
        if cleaning.rewrite_step(self).await? {
            let group = cleaning.group.take().expect("it was just rewritten");
            self.end_group(cleaning, group).await?;
        }
        Ok(true)
    }

    /// Abandons the cleaning. Published groups stay, and the unfinished one is deleted.
    pub(super) async fn abandon_cleaning(&self, cleaning: CleanJob) {
        if let Some(group) = cleaning.group {
            self.abandon_tables(&[group.id]).await;
        }
    }

    /// Remembers the timestamp of the survey's first batch. Returns whether the cleaning is due,
    /// now that this is known.
    fn note_age(&self, cleaning: &mut CleanJob, timestamp: i64) -> bool {
        let mut state = self.state.borrow_mut();
        let partition = state.partition_mut(cleaning.request.key);
        let Some(partition) = partition.filter(|known| cleaning.is_of(known)) else {
            return false;
        };
        partition.first_surveyed = Some((cleaning.survey.start(), timestamp));
        cleaning.dirty_bytes = cleaning.dirty_bytes.max(1);
        cleaning.request.is_due(partition)
    }

    /// Remembers that the survey ended in an open transaction, so that it is not repeated over the
    /// same bytes.
    fn note_undecided(&self, cleaning: &CleanJob) {
        let mut state = self.state.borrow_mut();
        let partition = state.partition_mut(cleaning.request.key);
        if let Some(partition) = partition.filter(|known| cleaning.is_of(known)) {
            partition.undecided = Some(UndecidedSurvey {
                start: cleaning.survey.start(),
                bytes: cleaning.dirty_bytes,
                when: now(),
            });
        }
    }

    /// Whether the partition still exists, and was not truncated.
    fn is_there(&self, cleaning: &CleanJob) -> bool {
        let state = self.state.borrow();
        let partition = state.partition(cleaning.request.key);
        partition.is_some_and(|known| cleaning.is_of(known))
    }

    async fn begin_group(&self, cleaning: &CleanJob) -> Result<Group, StorageError> {
        let (first, mut end, mut bytes) = (cleaning.at, cleaning.at, 0);
        for source in cleaning.sources.iter().skip(first) {
            let more = source.range.batch_bytes();
            if end > first && bytes + more > GROUP_BYTES {
                break;
            }
            (end, bytes) = (end + 1, bytes + more);
        }
        let id = self.state.borrow_mut().tables.take_id();
        let config = self.state.borrow().config.clone();
        let created = TableWriter::create(&self.dir, self.nonce, id, bytes, &config).await;
        if created.is_err() {
            self.abandon_tables(&[id]).await;
        }
        Ok(Group {
            id,
            writer: created?,
            first,
            end,
            read_bytes: 0,
            kept_bytes: 0,
            changed: false,
            markers_gone: Vec::new(),
        })
    }

    /// Publishes the group if records were removed. After the last group, updates the offset up to
    /// which the partition is clean.
    async fn end_group(&self, cleaning: &CleanJob, group: Group) -> Result<(), StorageError> {
        let Group { id, changed, .. } = group;
        let last = group.end == cleaning.sources.len();
        let settled = last.then(|| cleaning.survey.settled_end());
        if changed && self.is_there(cleaning) {
            let removed = group.read_bytes - group.kept_bytes.min(group.read_bytes);
            let sources = cleaning.sources.get(group.first..group.end);
            let replaced: Vec<TableRange> = sources
                .unwrap_or_default()
                .iter()
                .map(|source| source.range.clone())
                .collect();
            let mut writer = group.writer;
            let gone = &group.markers_gone;
            let needed = |one: &AbortedTransaction| gone.binary_search(&one.last_offset).is_err();
            let key = cleaning.request.key;
            let noted = self
                .take_over_notes(&mut writer, key, &replaced, needed)
                .await;
            let finished = match noted {
                Ok(()) => writer.finish().await,
                Err(error) => Err(error),
            };
            if finished.is_err() {
                self.abandon_tables(&[id]).await;
            }
            let written = finished?;
            let replacement = Replacement {
                key: cleaning.request.key,
                created_sequence: cleaning.created_sequence,
                ranges: &replaced,
                merges: 0,
                settled,
                // Removed records must not be read from memory either.
                drops_batches: true,
            };
            self.publish_replacement(&replacement, id, &written).await?;
            let mut state = self.state.borrow_mut();
            state.stats.cleaned_bytes += written.file_bytes;
            state.stats.cleaned_away_bytes += removed;
        } else {
            drop(group.writer);
            self.abandon_tables(&[id]).await;
        }
        let mut state = self.state.borrow_mut();
        if last {
            state.stats.cleanings += 1;
        }
        let partition = state.partition_mut(cleaning.request.key);
        let same = partition.filter(|known| cleaning.is_of(known));
        if let (Some(partition), Some(settled)) = (same, settled) {
            // This is only durable with the next manifest. If it is lost, the partition is cleaned
            // once more.
            partition.cleaned_end = partition.cleaned_end.max(settled);
        }
        Ok(())
    }
}

impl CleanJob {
    fn is_of(&self, partition: &Partition) -> bool {
        let known = (partition.created_sequence, partition.truncations);
        known == (self.created_sequence, self.truncations)
    }

    /// The number of ranges with data in memory.
    #[cfg(test)]
    pub(super) fn windows(&self) -> usize {
        let cursors = self.sources.iter().map(|source| &source.cursor);
        cursors.filter(|cursor| cursor.has_window()).count()
    }

    /// The table that could not be read, if that is the error.
    pub(super) fn unreadable(&self, error: &StorageError) -> Option<u64> {
        let (StorageError::Corrupt { file, .. } | StorageError::Disk { file, .. }) = error else {
            return None;
        };
        let mut tables = self.sources.iter().map(|source| &source.range.table);
        let table = tables.find(|table| table.path() == file)?;
        Some(table.id())
    }

    /// Surveys the next new batches. At the end of the survey, keeps only the sources that begin
    /// before its end. Returns `false` if the first batch shows that no cleaning is due.
    async fn survey_step(&mut self, lane: &Lane) -> Result<bool, StorageError> {
        let (start, is_done) = (self.survey.end(), self.survey.is_done());
        let Some(source) = self.sources.get_mut(self.at).filter(|_| !is_done) else {
            self.end_survey();
            return Ok(true);
        };
        let range_end = source.range.end;
        if range_end <= start {
            self.pass_source();
            return Ok(true);
        }
        let part = source.range.part();
        let end = part.position + source.range.batch_bytes();
        let (_, indexed) = part.index_before(start);
        let position = self.position.unwrap_or(indexed.position);
        let bytes = source.cursor.batches_at(&(position..end)).await?;
        let (mut at, mut since) = (0, now());
        while let Some((info, batch)) = batch_at(&bytes, at) {
            if self.survey.is_done() {
                self.end_survey();
                return Ok(true);
            }
            if info.base_offset < range_end && info.next_offset() > self.survey.end() {
                let is_first = self.survey.end() == self.survey.start();
                if is_first && !lane.note_age(self, info.max_timestamp) {
                    return Ok(false);
                }
                if self.request.is_too_young(info.max_timestamp) {
                    self.survey.close();
                }
                self.survey.take(&batch).await;
            }
            at += info.size_bytes;
            lane.give_way(&mut since).await;
        }
        assert!(at > 0, "a survey that goes nowhere");
        let next = position + at as u64;
        self.position = Some(next);
        if next == end {
            self.pass_source();
        }
        Ok(true)
    }

    /// Continues with the next source. Frees the memory of this one, because there may be
    /// thousands.
    fn pass_source(&mut self) {
        if let Some(source) = self.sources.get_mut(self.at) {
            source.cursor.forget();
        }
        (self.at, self.position) = (self.at + 1, None);
    }

    fn end_survey(&mut self) {
        let end = self.survey.end();
        let settled = self.survey.settled_end();
        let begun = self.survey.start();
        self.pass_source();
        self.sources.retain(|source| source.range.start < end);
        if settled <= begun {
            // The survey began with an open transaction, so nothing can be cleaned.
            self.sources.clear();
        }
        (self.surveyed, self.at) = (true, 0);
    }

    /// Rewrites the next batches of the group. Returns whether the group is complete.
    async fn rewrite_step(&mut self, lane: &Lane) -> Result<bool, StorageError> {
        let group = self.group.as_mut().expect("a group was begun");
        let CleanRequest {
            key,
            policy,
            now_ms,
            ..
        } = self.request;
        let source = self.sources.get_mut(self.at);
        let source = source.expect("groups end with the sources");
        let part = source.range.part();
        let (position, end) = (
            self.position.unwrap_or(part.position),
            part.position + source.range.batch_bytes(),
        );
        // If the log was truncated in this range, the index shows approximately where the last
        // batch is.
        let last_start = if source.range.end < part.end {
            part.index_before(Offset(source.range.end.0 - 1)).1.position
        } else {
            end - 1
        };
        let observer = lane.observer();
        let observer = observer.as_deref();
        let last_source = self.at + 1 == group.end;
        let bytes = source.cursor.batches_at(&(position..end)).await?;
        let (mut at, mut since) = (0, now());
        while let Some((info, batch)) = batch_at(&bytes, at) {
            at += info.size_bytes;
            if info.base_offset >= source.range.end {
                continue;
            }
            let is_last = last_source && position + at as u64 > last_start;
            let must_stay = is_last
                || info.producer_id.is_some()
                    && observer.is_some_and(|owner| owner.is_recent_of_producer(key, &info));
            let remains = self.survey.remains(
                &batch,
                &policy,
                now_ms,
                must_stay,
                &mut self.scratch,
                &mut self.passed,
            );
            let remains = remains.await;
            group.read_bytes += info.size_bytes as u64;
            group.changed |= remains != Remains::Whole;
            let kept = match remains {
                Remains::Whole => Some(batch),
                Remains::Part(rest) => Some(Buf::from(rest)),
                Remains::Nothing => {
                    if info.attributes.is_control() {
                        group.markers_gone.push(info.base_offset);
                    }
                    None
                }
            };
            if let Some(kept) = kept {
                group.kept_bytes += kept.len() as u64;
                group.writer.push(key, &mem_batch(kept), true).await?;
            }
            lane.give_way(&mut since).await;
        }
        assert!(at > 0, "a cleaning that goes nowhere");
        let next = position + at as u64;
        self.position = Some(next);
        let group_end = group.end;
        if next == end {
            self.pass_source();
        }
        Ok(self.at == group_end)
    }
}

/// The batch at `at`, if it is complete.
fn batch_at(bytes: &Buf, at: usize) -> Option<(BatchHeader, Buf)> {
    let info = bytes.get(at..).and_then(BatchHeader::read)?;
    let end = at
        .checked_add(info.size_bytes)
        .filter(|end| *end <= bytes.len())?;
    Some((info, bytes.slice(at..end)))
}

fn mem_batch(bytes: Buf) -> MemBatch {
    let info = BatchHeader::read(&bytes).expect("a batch remains a batch");
    MemBatch {
        base_offset: info.base_offset,
        last_offset: info.last_offset(),
        max_timestamp: info.max_timestamp,
        bytes,
    }
}
