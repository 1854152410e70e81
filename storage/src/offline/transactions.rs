//! Reads what the damaged logs of a lane still say about their transactions, for [`Outcomes`].
//!
//! A log is read from the last snapshot of its producers before the damage, until the outcome of
//! each transaction at a hole is known.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;
use streambus_shards::{Buf, yield_if_needed};

use super::outcomes::{AbortedList, Outcomes, TransactionRepairs};
use super::tables::{self, DamagedRange, Span, Step, Walk, hits};
use super::{
    Examination, Finding, HiddenTransaction, LogOwner, LostRange, OpenTransaction, Remedy,
    note_hole, reading,
};
use crate::error::StorageError;
use crate::lane::ProducedBatch;
use crate::manifest::Manifest;
use crate::names;
use crate::salvage::twice;
use crate::table::footer::TablePart;
use crate::table::notes::ProducerState;
use crate::table::reader::Table;

/// The tables that stay open. Neighbouring partitions are mostly in the same ones.
const OPEN_TABLES_MAX: usize = 16;

/// Adds to the examination what a repair changes for transactions. `spans` are sorted.
pub(super) async fn examine(
    examined: &mut Examination,
    manifest: &Manifest,
    spans: &[Span],
    owner: &dyn LogOwner,
) {
    let mut tables = OpenTables {
        manifest,
        by_id: BTreeMap::new(),
    };
    for (key, first_hole) in examined.holes.clone() {
        let first = spans.partition_point(|span| span.key < key);
        let count = spans.partition_point(|span| span.key <= key) - first;
        let spans = spans.get(first..first + count).unwrap_or_default();
        let log = DamagedLog {
            key,
            examined,
            owner,
        };
        match log.trace(spans, first_hole, &mut tables).await {
            Ok(repairs) => note_repairs(examined, key, spans, repairs),
            Err(error) => {
                let finding = reading::finding(&examined.dir, error, Remedy::Unread);
                examined.findings.push(finding);
                return;
            }
        }
        yield_if_needed().await;
    }
}

fn note_repairs(
    examined: &mut Examination,
    key: PartitionKey,
    spans: &[Span],
    repairs: TransactionRepairs,
) {
    for (producer_id, offsets) in &repairs.hidden {
        examined.hidden.push(HiddenTransaction {
            key,
            producer_id: *producer_id,
            start: offsets.start,
            end: offsets.end,
        });
    }
    for (producer_id, offsets) in &repairs.erased {
        note_hole(&mut examined.holes, key, offsets.start);
        let overlaps = |span: &&Span| span.start < offsets.end && offsets.start < span.end;
        for span in spans.iter().filter(overlaps) {
            examined.bad.entry(span.table).or_default();
            examined.findings.push(Finding {
                file: examined.dir.join(names::table(span.table)),
                position: span.position,
                what: format!(
                    "a transaction of producer {} has lost its outcome, and no offset is free for its abort marker, so its batches are dropped",
                    producer_id.0
                ),
                remedy: Remedy::RewriteTable { id: span.table },
                lost: Vec::new(),
            });
        }
    }
    examined.transactions.insert(key, repairs);
}

/// The tables that were read last.
struct OpenTables<'a> {
    manifest: &'a Manifest,
    by_id: BTreeMap<u64, Rc<Table>>,
}

impl OpenTables<'_> {
    async fn get(&mut self, dir: &Path, span: &Span) -> Result<Rc<Table>, StorageError> {
        if let Some(table) = self.by_id.get(&span.table) {
            return Ok(Rc::clone(table));
        }
        if self.by_id.len() >= OPEN_TABLES_MAX {
            self.by_id.pop_first();
        }
        let open = || tables::open(dir, span.table, self.manifest, span.file_bytes);
        let table = Rc::new(twice(open).await?);
        self.by_id.insert(span.table, Rc::clone(&table));
        Ok(table)
    }
}

/// A stretch of a log before its WAL.
enum LogPiece<'a> {
    Table(&'a Span),
    Dropped(LostRange),
}

impl LogPiece<'_> {
    fn end(&self) -> Offset {
        match self {
            LogPiece::Table(span) => span.end,
            LogPiece::Dropped(lost) => lost.end,
        }
    }
}

/// The transactions that are open at an offset.
type OpenAt = (Offset, Vec<OpenTransaction>);

/// The log of a partition that a repair changes.
struct DamagedLog<'a> {
    key: PartitionKey,
    examined: &'a Examination,
    owner: &'a dyn LogOwner,
}

impl DamagedLog<'_> {
    async fn trace(
        &self,
        spans: &[Span],
        first_hole: Offset,
        tables: &mut OpenTables<'_>,
    ) -> Result<TransactionRepairs, StorageError> {
        let Examination { dir, logs, cut, .. } = self.examined;
        // Other replicas have other records at the offsets after the cut, in the same leader epoch.
        let is_cut =
            cut.is_some() && logs.knows_end(self.key) && !self.owner.is_replicated(self.key);
        let pieces = self.pieces(spans);
        let sound = pieces.partition_point(|piece| piece.end() <= first_hole);
        let last_damaged = pieces.iter().rposition(|piece| self.is_damaged(piece));
        if last_damaged.is_none() && !is_cut {
            return Ok(TransactionRepairs::default());
        }
        let mut outcomes = Outcomes::default();
        let mut first_read = 0;
        for (number, piece) in pieces.iter().enumerate().take(sound).rev() {
            let LogPiece::Table(span) = piece else {
                continue;
            };
            let table = tables.get(dir, span).await?;
            if let Some((offset, open)) = self.snapshot(&table, span).await?
                && offset == span.end
            {
                outcomes.add_snapshot(offset, &open);
                first_read = number + 1;
                break;
            }
        }
        for (number, piece) in pieces.iter().enumerate().skip(first_read) {
            if Some(number) > last_damaged && !is_cut && !outcomes.has_doubts() {
                return Ok(outcomes.finish(false));
            }
            match piece {
                LogPiece::Dropped(lost) => {
                    outcomes.add_hole(lost.start..lost.end, &AbortedList::unknown());
                }
                LogPiece::Table(span) => {
                    let table = tables.get(dir, span).await?;
                    self.trace_part(&table, span, &mut outcomes).await?;
                }
            }
        }
        let list = AbortedList::unknown();
        for batch in logs.transactional_tail(self.key) {
            outcomes.add_batch(batch, &list);
        }
        Ok(outcomes.finish(is_cut))
    }

    /// The log's parts in tables and its dropped offsets, in order.
    fn pieces<'a>(&self, spans: &'a [Span]) -> Vec<LogPiece<'a>> {
        let findings = self.examined.findings.iter();
        let dropped = findings.filter(|it| matches!(it.remedy, Remedy::DropTable { .. }));
        let lost = dropped.flat_map(|finding| &finding.lost);
        let lost = lost.filter(|lost| lost.key == self.key).copied();
        let mut pieces: Vec<LogPiece<'_>> = spans.iter().map(LogPiece::Table).collect();
        pieces.extend(lost.map(LogPiece::Dropped));
        pieces.sort_by_key(LogPiece::end);
        pieces
    }

    fn is_damaged(&self, piece: &LogPiece<'_>) -> bool {
        match piece {
            LogPiece::Table(span) => !self.damage_in(span).is_empty(),
            LogPiece::Dropped(_) => true,
        }
    }

    fn damage_in(&self, span: &Span) -> &[DamagedRange] {
        self.examined
            .bad
            .get(&span.table)
            .map_or(&[], Vec::as_slice)
    }

    /// The snapshot of the producers in a part, if it has a valid one.
    async fn snapshot(&self, table: &Table, span: &Span) -> Result<Option<OpenAt>, StorageError> {
        let part = table.part(span.part);
        let state = twice(|| read_producers(table, part, span.end, self.damage_in(span))).await?;
        let open_at = |state: ProducerState| {
            Some((state.offset, self.owner.open_transactions(&state.bytes)?))
        };
        Ok(state.and_then(open_at))
    }

    async fn trace_part(
        &self,
        table: &Table,
        span: &Span,
        outcomes: &mut Outcomes,
    ) -> Result<(), StorageError> {
        let part = table.part(span.part);
        let bad = self.damage_in(span);
        let list = twice(|| read_aborted(table, part, bad)).await?;
        let mut snapshot = self.snapshot(table, span).await?;
        let mut walk = Walk::new(table, part, span.end, bad);
        while let Some(step) = walk.next().await? {
            match step {
                Step::Kept { info, at } => {
                    if let Some((offset, open)) = snapshot.take_if(|it| it.0 <= info.base_offset) {
                        outcomes.add_snapshot(offset, &open);
                    }
                    // Only a marker has more to say than its header.
                    let bytes = if info.attributes.is_control() {
                        walk.bytes(at).await?
                    } else {
                        Buf::empty()
                    };
                    if let Some(batch) = transactional(info, &bytes) {
                        outcomes.add_batch(&batch, &list);
                    }
                }
                // Lost records alone leave no doubt about any outcome.
                Step::Lost {
                    may_have_marker: false,
                    ..
                } => {}
                Step::Lost { mut from, to, .. } => {
                    if let Some((offset, open)) = snapshot.take_if(|it| it.0 < to) {
                        self.add_hole(outcomes, from, offset, &list);
                        outcomes.add_snapshot(offset, &open);
                        from = from.max(offset);
                    }
                    self.add_hole(outcomes, from, to, &list);
                }
            }
            yield_if_needed().await;
        }
        if let Some((offset, open)) = snapshot {
            outcomes.add_snapshot(offset, &open);
        }
        Ok(())
    }

    /// Adds the lost offsets that the log still needs, because a repair fills only those.
    fn add_hole(&self, outcomes: &mut Outcomes, start: Offset, end: Offset, list: &AbortedList) {
        let key = self.key;
        if let Some(lost) = self.examined.logs.needed_of(LostRange { key, start, end }) {
            outcomes.add_hole(lost.start..lost.end, list);
        }
    }
}

/// The batch, if it belongs to a transaction or ends one.
pub(super) fn transactional(header: BatchHeader, bytes: &[u8]) -> Option<ProducedBatch> {
    ProducedBatch::of(header, bytes).filter(|_| header.attributes.is_transactional())
}

/// Reads the state of a part's producers, unless it is damaged or includes batches from `end` on.
pub(super) async fn read_producers(
    table: &Table,
    part: &TablePart,
    end: Offset,
    bad: &[DamagedRange],
) -> Result<Option<ProducerState>, StorageError> {
    if hits(bad, &part.producers_range()) {
        return Ok(None);
    }
    Ok(table.producers(part).await?.filter(|it| it.offset <= end))
}

/// Reads the aborted transactions of a part that are in no damaged range.
pub(super) async fn read_aborted(
    table: &Table,
    part: &TablePart,
    bad: &[DamagedRange],
) -> Result<AbortedList, StorageError> {
    let count = part.notes.aborted_count;
    let is_damaged = |number: &u32| hits(bad, &part.aborted_range(*number..number + 1));
    let mut list = AbortedList::default();
    let mut begin = 0;
    for end in (0..count).filter(is_damaged).chain([count]) {
        let valid = table.aborted(part, begin..end).await?;
        if let (Some(unknown), Some(next)) = (list.unknown.last_mut(), valid.first()) {
            unknown.end = next.last_offset;
        }
        if end < count && (begin == 0 || !valid.is_empty()) {
            let start = valid.last().map_or(part.start, |it| it.last_offset.next());
            list.unknown.push(start..part.end);
        }
        list.entries.extend(valid);
        begin = end + 1;
    }
    Ok(list)
}
