//! The cleaning of one partition: its survey, and the pass over its ranges.

use streambus_proto::ids::Offset;
use streambus_proto::records::BatchHeader;
use streambus_shards::{Buf, now};

use super::request::CleanRequest;
use super::spill::Spill;
use crate::clean::{PassState, Remains, Survey, UndecidedSurvey};
use crate::error::StorageError;
use crate::key_hash::KeyHash;
use crate::lane::Lane;
use crate::memtable::MemBatch;
use crate::partition::{Partition, TableRange};
use crate::table::cursor::TableCursors;
use crate::table::writer::TableWriter;

/// The largest group of ranges. A cleaning needs this much additional disk space.
const GROUP_BYTES: u64 = 256 << 20;

/// A cleaning ends when this changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct LogIdentity {
    /// The partition may be dropped and created again.
    pub(super) created_sequence: u64,
    /// A record that replaced another may be truncated.
    truncations: u32,
    withdrawals: u32,
}

impl LogIdentity {
    fn of(partition: &Partition) -> LogIdentity {
        LogIdentity {
            created_sequence: partition.created_sequence,
            truncations: partition.truncations,
            withdrawals: partition.clean_withdrawals,
        }
    }
}

/// A range to clean.
struct DirtyRange {
    range: TableRange,
    /// The records that a wide survey had numbered at its end.
    numbered: Option<i64>,
}

/// How far a cleaning has come.
enum CleanStage {
    /// It surveys the new records. `may_widen` is `false` after a wide survey without a gain.
    Narrow {
        may_widen: bool,
    },
    /// It surveys all records, and must get further than the narrow survey did.
    Wide {
        narrow_end: Offset,
    },
    /// It compares the keys in the file.
    Comparing,
    Rewriting,
}

/// A running cleaning. Call [`CleanJob::end`] before it is dropped.
pub(super) struct CleanJob {
    pub(super) request: CleanRequest,
    identity: LogIdentity,
    /// Where the new records begin, and their bytes.
    dirty_start: Offset,
    dirty_bytes: u64,
    stage: CleanStage,
    survey: Survey,
    spill: Option<Spill>,
    passed: PassState,
    sources: Vec<DirtyRange>,
    /// The current source, and the position in it. `None` at its start.
    at: usize,
    position: Option<u64>,
    scratch: Vec<u8>,
}

/// Adjacent ranges of a partition that become one.
pub(super) struct Group {
    pub(super) request: CleanRequest,
    pub(super) identity: LogIdentity,
    pub(super) ranges: Vec<TableRange>,
    /// The number of the source after its last one.
    end: usize,
    /// After the last group, the partition is clean up to this offset.
    pub(super) settled: Option<Offset>,
    /// The bytes of batches that were read, and of those that remained.
    pub(super) read_bytes: u64,
    pub(super) kept_bytes: u64,
    pub(super) changed: bool,
    /// The offsets of removed markers. The list of aborted transactions does not need these.
    pub(super) markers_gone: Vec<Offset>,
}

impl Group {
    /// Whether its partition is still the same.
    pub(super) fn is_valid(&self, lane: &Lane) -> bool {
        let state = lane.state.borrow();
        let partition = state.partition(self.request.key);
        partition.map(LogIdentity::of) == Some(self.identity)
    }
}

impl CleanJob {
    /// `None` if no cleaning is due, or if it is impossible.
    pub(super) fn begin(lane: &Lane, request: CleanRequest) -> Option<CleanJob> {
        let state = lane.state.borrow();
        let partition = state.partition(request.key)?;
        let readable = |range: &TableRange| {
            let live = state.tables.get(range.table.id());
            live.is_some_and(|live| !live.unreadable && !live.is_resting())
        };
        let ranges = request.cleanable(partition);
        let is_needed = request.is_due(partition) || request.lacks_age(partition);
        if !is_needed || !ranges.iter().all(readable) {
            return None;
        }
        let sources = ranges.iter().map(|range| DirtyRange {
            range: range.clone(),
            numbered: None,
        });
        let hash = KeyHash::new(lane.nonce);
        let dirty_start = partition.dirty_start();
        Some(CleanJob {
            dirty_start,
            dirty_bytes: request.unsettled_bytes(partition, request.dirt(partition)),
            request,
            identity: LogIdentity::of(partition),
            stage: CleanStage::Narrow { may_widen: true },
            survey: Survey::new(hash, state.config.clean_keys_max, dirty_start),
            spill: None,
            passed: PassState::default(),
            sources: sources.collect(),
            at: 0,
            position: None,
            scratch: Vec::new(),
        })
    }

    /// Deletes the file of its keys, if there is one.
    pub(super) async fn end(&mut self, lane: &Lane) {
        if let Some(spill) = self.spill.take() {
            spill.remove(lane).await;
        }
    }

    /// Calls `change` if the partition is still the same.
    fn with_partition<T>(
        &self,
        lane: &Lane,
        change: impl FnOnce(&mut Partition) -> T,
    ) -> Option<T> {
        let mut state = lane.state.borrow_mut();
        let known = state.partition_mut(self.request.key)?;
        (LogIdentity::of(known) == self.identity).then(|| change(known))
    }

    pub(super) fn is_surveyed(&self) -> bool {
        matches!(self.stage, CleanStage::Rewriting)
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = &TableRange> {
        self.sources.iter().map(|source| &source.range)
    }

    /// Remembers the timestamp of the first new batch. Returns whether the cleaning is due, now
    /// that this is known.
    fn note_age(&mut self, lane: &Lane, timestamp: i64) -> bool {
        self.dirty_bytes = self.dirty_bytes.max(1);
        let is_due = self.with_partition(lane, |partition| {
            partition.first_surveyed = Some((self.dirty_start, timestamp));
            self.request.is_due(partition)
        });
        is_due == Some(true)
    }

    /// Does one step of the survey. Returns `false` if the cleaning ends here.
    pub(super) async fn survey_step(
        &mut self,
        lane: &Lane,
        cursors: &mut TableCursors,
    ) -> Result<bool, StorageError> {
        if self.with_partition(lane, |_| ()).is_none() {
            return Ok(false);
        }
        if let Some(spill) = &mut self.spill {
            let is_comparing = matches!(self.stage, CleanStage::Comparing);
            let stepped = if is_comparing {
                spill.read_step(lane, &mut self.survey).await
            } else {
                spill.write_step(lane, &mut self.survey).await
            };
            match stepped {
                Ok(true) => return Ok(true),
                Ok(false) if is_comparing => {
                    self.end(lane).await;
                    return Ok(self.begin_rewriting(lane));
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, "can't keep the keys of a compaction in a file; it takes more passes");
                    self.begin_narrow(lane).await;
                    return Ok(true);
                }
            }
        }
        if self.survey.is_done() || self.at == self.sources.len() {
            return Ok(self.end_survey(lane).await);
        }
        self.survey_some(lane, cursors).await
    }

    /// Surveys the batches of one read. Returns `false` if the first shows that no cleaning is due.
    async fn survey_some(
        &mut self,
        lane: &Lane,
        cursors: &mut TableCursors,
    ) -> Result<bool, StorageError> {
        let source = self.sources.get(self.at).expect("the caller has looked");
        let range = source.range.clone();
        let start = self.survey.end();
        let end = range.part().position + range.batch_bytes();
        let mut next = end;
        if range.end > start {
            let (_, indexed) = range.part().index_before(start);
            next = self.position.unwrap_or(indexed.position);
            let bytes = cursors.of(&range.table).batches_at(&(next..end)).await?;
            let mut at = 0;
            let mut since = now();
            while let Some((info, batch)) = batch_at(&bytes, at) {
                if info.base_offset < range.end && info.next_offset() > self.survey.end() {
                    let is_new = info.next_offset() > self.dirty_start;
                    let is_first = is_new && self.survey.end() <= self.dirty_start;
                    if is_first && !self.note_age(lane, info.max_timestamp) {
                        return Ok(false);
                    }
                    if is_new && self.request.is_too_young(info.max_timestamp) {
                        self.survey.close();
                    }
                    self.survey.take(&batch).await;
                }
                at += info.size_bytes;
                lane.give_way(&mut since).await;
                if self.survey.is_done() || self.survey.is_crowded() {
                    break;
                }
            }
            assert!(at > 0, "a survey that goes nowhere");
            next += at as u64;
        }
        let source = self.sources.get_mut(self.at).expect("as above");
        source.numbered = self.survey.numbered();
        self.go_on(next, end);
        Ok(true)
    }

    /// Continues at `position` of the source, or with the next one if that is its `end`.
    fn go_on(&mut self, position: u64, end: u64) {
        self.position = (position < end).then_some(position);
        self.at += usize::from(position == end);
    }

    /// Chooses the next stage. Returns `false` if the cleaning ends here.
    async fn end_survey(&mut self, lane: &Lane) -> bool {
        let end = self.survey.end();
        let settled = self.survey.settled_end();
        let is_more = self.ranges().last().is_some_and(|last| last.end > end);
        (self.at, self.position) = (0, None);
        match self.stage {
            CleanStage::Narrow { may_widen: true }
                if self.survey.has_no_room() && is_more && settled > self.dirty_start =>
            {
                let keys_max = lane.state.borrow().config.clean_keys_max;
                self.survey = Survey::wide(KeyHash::new(lane.nonce), keys_max);
                let bytes: u64 = self.ranges().map(TableRange::batch_bytes).sum();
                self.spill = Some(Spill::new(lane, bytes.min(GROUP_BYTES)));
                self.stage = CleanStage::Wide {
                    narrow_end: settled,
                };
            }
            CleanStage::Wide { narrow_end } if settled < narrow_end => {
                self.begin_narrow(lane).await;
            }
            CleanStage::Wide { .. } => self.stage = CleanStage::Comparing,
            _ => return self.begin_rewriting(lane),
        }
        true
    }

    /// Gives up a wide survey, and cleans as far as the keys in memory reach.
    async fn begin_narrow(&mut self, lane: &Lane) {
        self.end(lane).await;
        let keys_max = lane.state.borrow().config.clean_keys_max;
        self.survey = Survey::new(KeyHash::new(lane.nonce), keys_max, self.dirty_start);
        self.stage = CleanStage::Narrow { may_widen: false };
        (self.at, self.position) = (0, None);
    }

    /// Keeps the sources that begin before the survey's end. Returns `false` if the survey has
    /// decided nothing, because it began with an open transaction.
    fn begin_rewriting(&mut self, lane: &Lane) -> bool {
        let end = self.survey.end();
        let is_undecided = self.survey.settled_end() <= self.dirty_start;
        self.sources.retain(|source| source.range.start < end);
        self.stage = CleanStage::Rewriting;
        if is_undecided {
            // So it is not repeated over the same bytes.
            self.with_partition(lane, |partition| {
                partition.undecided = Some(UndecidedSurvey {
                    start: self.dirty_start,
                    bytes: self.dirty_bytes,
                    when: now(),
                });
            });
        }
        !is_undecided
    }

    /// The next sources to rewrite. `None` if the cleaning ends here.
    pub(super) fn next_group(&self, lane: &Lane) -> Option<Group> {
        self.with_partition(lane, |_| ())?;
        let mut ranges = Vec::new();
        let mut bytes = 0;
        for range in self.ranges().skip(self.at) {
            bytes += range.batch_bytes();
            if !ranges.is_empty() && bytes > GROUP_BYTES {
                break;
            }
            ranges.push(range.clone());
        }
        let end = self.at + ranges.len();
        (!ranges.is_empty()).then(|| Group {
            request: self.request,
            identity: self.identity,
            ranges,
            end,
            settled: (end == self.sources.len()).then(|| self.survey.settled_end()),
            read_bytes: 0,
            kept_bytes: 0,
            changed: false,
            markers_gone: Vec::new(),
        })
    }

    /// Rewrites the next batches of the group. Returns whether the group is complete.
    pub(super) async fn rewrite_step(
        &mut self,
        lane: &Lane,
        cursors: &mut TableCursors,
        group: &mut Group,
        writer: &mut TableWriter,
    ) -> Result<bool, StorageError> {
        let CleanRequest {
            key,
            policy,
            now_ms,
            ..
        } = self.request;
        let source = self.sources.get(self.at);
        let source = source.expect("groups end with the sources");
        let part = source.range.part();
        let position = self.position.unwrap_or(part.position);
        let end = part.position + source.range.batch_bytes();
        // If the log was truncated in this range, the index shows approximately where the last
        // batch is.
        let last_start = if source.range.end < part.end {
            part.index_before(Offset(source.range.end.0 - 1)).1.position
        } else {
            end - 1
        };
        let owner = lane.observer();
        let last_source = self.at + 1 == group.end;
        let cursor = cursors.of(&source.range.table);
        let bytes = cursor.batches_at(&(position..end)).await?;
        let mut at = 0;
        let mut since = now();
        while let Some((info, batch)) = batch_at(&bytes, at) {
            at += info.size_bytes;
            if info.base_offset >= source.range.end {
                continue;
            }
            let is_last = last_source && position + at as u64 > last_start;
            let owner = owner.as_deref().filter(|_| info.producer_id.is_some());
            let is_recent = owner.is_some_and(|owner| owner.is_recent_of_producer(key, &info));
            let must_stay = self.passed.begins_epoch(info.leader_epoch) || is_last || is_recent;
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
                writer.push(key, &mem_batch(kept), true).await?;
            }
            lane.give_way(&mut since).await;
        }
        assert!(at > 0, "a cleaning that goes nowhere");
        let next = position + at as u64;
        if next == end && self.survey.numbered().is_some() {
            let counted = Some(self.passed.records);
            assert!(counted == source.numbered, "two passes count differently");
        }
        self.go_on(next, end);
        Ok(self.at == group.end)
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
