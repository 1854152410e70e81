//! Decides how the transactions of a damaged log have ended. Without I/O.
//!
//! A hole may have held a marker. Without it, a transaction would stay open, or end with the next
//! marker of its producer. So a producer's batches are divided into runs at each hole, and later
//! evidence says what has become of each run:
//!
//! | Evidence | The run |
//! |---|---|
//! | an entry of the aborted list, or a snapshot of the producers, includes it | belongs to that transaction |
//! | it has ended, and the list of aborted transactions is whole at the hole | was committed |
//! | anything else | has lost its outcome, and is hidden |
//!
//! The missing markers are written into the hole. So consumers, compaction and a replay of the log
//! agree about each record.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{
    AbortedTransaction, BatchHeader, ControlKind, EndTransactionMarker,
};

use super::OpenTransaction;
use crate::lane::ProducedBatch;

/// A marker that a repair writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NewMarker {
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) kind: ControlKind,
}

impl NewMarker {
    /// Builds its batch. Like an operator's marker, it fences no producer and no coordinator.
    pub(super) fn to_batch(self) -> Vec<u8> {
        let marker = EndTransactionMarker {
            kind: self.kind,
            coordinator_epoch: 0,
            decision: None,
        };
        // Without a timestamp, it keeps no record from expiring.
        marker.to_batch(self.producer_id, self.producer_epoch, -1)
    }
}

/// What a repair changes for the transactions of one partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TransactionRepairs {
    /// The markers in holes, by offset.
    pub(super) markers: BTreeMap<Offset, NewMarker>,
    /// The markers that follow the last record, because the WAL is cut.
    pub(super) appended: Vec<NewMarker>,
    /// The offsets in which a producer's batches have lost their outcome.
    pub(super) hidden: Vec<(ProducerId, Range<Offset>)>,
    /// Those of them that are removed, because their hole has no offset left for a marker.
    pub(super) erased: Vec<(ProducerId, Range<Offset>)>,
    /// New entries of the aborted list, by the offsets of their markers.
    listed: BTreeMap<Offset, AbortedTransaction>,
    /// The markers of entries that are removed, because the whole transaction is lost.
    unlisted: BTreeSet<Offset>,
}

impl TransactionRepairs {
    /// Whether the batch is removed.
    pub(super) fn erases(&self, batch: &BatchHeader) -> bool {
        self.erased.iter().any(|(producer_id, offsets)| {
            batch.producer_id == Some(*producer_id) && offsets.contains(&batch.base_offset)
        })
    }

    /// The aborted list of the part with these `offsets`. `kept` are its readable entries.
    pub(super) fn aborted_list(
        &self,
        offsets: &Range<Offset>,
        mut kept: Vec<AbortedTransaction>,
    ) -> Vec<AbortedTransaction> {
        kept.retain(|entry| !self.unlisted.contains(&entry.last_offset));
        let added = self.listed.range(offsets.start..).map(|(_, entry)| *entry);
        kept.extend(added.take_while(|entry| entry.last_offset < offsets.end));
        kept.sort_by_key(|entry| entry.last_offset);
        // A search of the list ends at this offset, so no later entry may begin before it.
        let mut first_later = Offset(i64::MAX);
        for entry in kept.iter_mut().rev() {
            entry.last_stable_offset = entry.last_stable_offset.min(first_later);
            first_later = first_later.min(entry.first_offset);
        }
        kept
    }
}

/// The entries of an aborted list that can be read.
#[derive(Debug, Default)]
pub(super) struct AbortedList {
    /// In the order of their markers.
    pub(super) entries: Vec<AbortedTransaction>,
    /// The offsets at which the markers of the other entries may be.
    pub(super) unknown: Vec<Range<Offset>>,
}

impl AbortedList {
    /// The list of a dropped table, or of the WAL, which has none.
    pub(super) fn unknown() -> AbortedList {
        AbortedList {
            entries: Vec::new(),
            unknown: vec![Range {
                start: Offset(0),
                end: Offset(i64::MAX),
            }],
        }
    }

    fn within(&self, offsets: &Range<Offset>) -> &[AbortedTransaction] {
        let before = |offset| self.entries.partition_point(|it| it.last_offset < offset);
        let found = self.entries.get(before(offsets.start)..before(offsets.end));
        found.unwrap_or_default()
    }

    fn is_whole_at(&self, offsets: &Range<Offset>) -> bool {
        let overlaps = |it: &Range<Offset>| it.start < offsets.end && offsets.start < it.end;
        !self.unknown.iter().any(overlaps)
    }
}

/// Lost offsets.
struct Hole {
    offsets: Range<Offset>,
    /// Whether the aborted list has an entry for each abort marker that was here.
    lists_aborts: bool,
}

/// Batches of a producer that certainly belong to one transaction.
struct Run {
    producer_epoch: ProducerEpoch,
    offsets: Range<Offset>,
    /// The numbers of the holes between its last batch and the producer's next one.
    holes: Range<usize>,
}

/// Follows a log in the order of its offsets.
#[derive(Default)]
pub(super) struct Outcomes {
    /// The runs of each producer since its last known marker, oldest first.
    runs: BTreeMap<ProducerId, Vec<Run>>,
    holes: Vec<Hole>,
    repairs: TransactionRepairs,
}

impl Outcomes {
    /// Whether the outcome of a run depends on what follows.
    pub(super) fn has_doubts(&self) -> bool {
        let mut runs = self.runs.values().flatten();
        runs.any(|run| !run.holes.is_empty())
    }

    /// Adds a batch of a transaction, or a marker. `list` belongs to the table that has it.
    pub(super) fn add_batch(&mut self, batch: &ProducedBatch, list: &AbortedList) {
        let header = &batch.header;
        let Some(producer_id) = header.producer_id else {
            return;
        };
        let offsets = header.base_offset..header.next_offset();
        match batch.marker.map(|marker| marker.kind) {
            Some(ControlKind::Commit) => {
                let runs = self.runs.remove(&producer_id).unwrap_or_default();
                self.hide_unless_committed(producer_id, &runs, offsets.start);
            }
            Some(ControlKind::Abort) => self.add_abort(producer_id, &offsets, list),
            // Compaction leaves batches without records, and may remove their markers.
            _ if header.attributes.is_control() || header.record_count == 0 => {}
            _ => {
                let runs = self.runs.entry(producer_id).or_default();
                match runs.last_mut().filter(|run| run.holes.is_empty()) {
                    Some(run) => run.offsets.end = offsets.end,
                    None => runs.push(Run {
                        producer_epoch: header.producer_epoch,
                        offsets,
                        holes: 0..0,
                    }),
                }
            }
        }
    }

    /// Adds lost offsets. `list` belongs to the table that had them.
    pub(super) fn add_hole(&mut self, offsets: Range<Offset>, list: &AbortedList) {
        if offsets.is_empty() {
            return;
        }
        let number = self.holes.len();
        for run in self.runs.values_mut().filter_map(|runs| runs.last_mut()) {
            if run.holes.is_empty() {
                run.holes.start = number;
            }
            run.holes.end = number + 1;
        }
        let entries = list.within(&offsets);
        self.holes.push(Hole {
            lists_aborts: list.is_whole_at(&offsets),
            offsets,
        });
        // This also reserves their offsets.
        let markers = entries.iter().map(|entry| entry.last_offset);
        self.repairs.unlisted.extend(markers);
        for entry in entries {
            let aborted = self.end_runs_before(entry.producer_id, entry.first_offset);
            if let Some(run) = aborted.last() {
                let marker = run.marker(entry.producer_id, ControlKind::Abort);
                self.repairs.unlisted.remove(&entry.last_offset);
                self.repairs.markers.insert(entry.last_offset, marker);
            }
        }
    }

    /// Adds a snapshot of the producers: exactly these transactions are `open` at `offset`.
    pub(super) fn add_snapshot(&mut self, offset: Offset, open: &[OpenTransaction]) {
        let mut firsts: BTreeMap<ProducerId, Offset> = BTreeMap::new();
        firsts.extend(self.runs.keys().map(|producer_id| (*producer_id, offset)));
        firsts.extend(open.iter().map(|it| (it.producer_id, it.first_offset)));
        for (producer_id, first_offset) in firsts {
            self.end_runs_before(producer_id, first_offset);
        }
        for transaction in open {
            let run = Run {
                producer_epoch: transaction.producer_epoch,
                offsets: transaction.first_offset..offset,
                holes: 0..0,
            };
            self.runs.insert(transaction.producer_id, vec![run]);
        }
    }

    /// Ends the log. If it `is_cut`, the markers of its open transactions may be lost.
    pub(super) fn finish(mut self, is_cut: bool) -> TransactionRepairs {
        for (producer_id, runs) in std::mem::take(&mut self.runs) {
            let open = self.hide_before_holes(producer_id, &runs);
            if let Some(run) = open.filter(|_| is_cut) {
                let marker = run.marker(producer_id, ControlKind::Abort);
                self.repairs.appended.push(marker);
                self.repairs.hidden.push((producer_id, run.offsets.clone()));
            }
        }
        self.repairs.hidden.sort_by_key(|(_, it)| it.start);
        self.repairs
    }

    fn add_abort(&mut self, producer_id: ProducerId, marker: &Range<Offset>, list: &AbortedList) {
        if let Some(entry) = list.within(marker).first() {
            self.end_runs_before(producer_id, entry.first_offset);
            return;
        }
        if list.is_whole_at(marker) {
            // The marker has ended a transaction without records in this partition.
            self.end_runs_before(producer_id, marker.start);
            return;
        }
        let runs = self.runs.remove(&producer_id).unwrap_or_default();
        if let Some(run) = self.hide_before_holes(producer_id, &runs) {
            let others = self.runs.values().filter_map(|runs| runs.first());
            let first_open = others.map(|run| run.offsets.start).min();
            let entry = AbortedTransaction {
                producer_id,
                first_offset: run.offsets.start,
                last_offset: marker.start,
                last_stable_offset: first_open.unwrap_or(marker.end),
            };
            self.repairs.listed.insert(marker.start, entry);
        }
    }

    /// Takes all runs of a producer whose current transaction begins at `first_offset`, and returns
    /// the runs of that transaction. The earlier ones have ended in holes.
    fn end_runs_before(&mut self, producer_id: ProducerId, first_offset: Offset) -> Vec<Run> {
        let mut ended = self.runs.remove(&producer_id).unwrap_or_default();
        let current = ended.split_off(ended.partition_point(|it| it.offsets.start < first_offset));
        self.hide_unless_committed(producer_id, &ended, first_offset);
        if let Some(run) = ended.last().filter(|run| self.lists_aborts_after(run))
            && let Some(offset) = self.free_offset(run.holes.clone(), first_offset)
        {
            let marker = run.marker(producer_id, ControlKind::Commit);
            self.repairs.markers.insert(offset, marker);
        }
        current
    }

    /// Hides each run that an unlisted abort may have ended. That includes all runs before such a
    /// one, because they may belong to the same transaction.
    fn hide_unless_committed(&mut self, producer_id: ProducerId, runs: &[Run], before: Offset) {
        let last_unknown = runs.iter().rposition(|run| !self.lists_aborts_after(run));
        for run in runs.iter().take(last_unknown.map_or(0, |last| last + 1)) {
            self.hide(producer_id, run, before);
        }
    }

    /// Hides each run that a hole follows. Returns the last run if none follows it.
    fn hide_before_holes<'a>(
        &mut self,
        producer_id: ProducerId,
        runs: &'a [Run],
    ) -> Option<&'a Run> {
        for run in runs.iter().filter(|run| !run.holes.is_empty()) {
            self.hide(producer_id, run, Offset(i64::MAX));
        }
        runs.last().filter(|run| run.holes.is_empty())
    }

    /// Aborts a run in its first hole. The marker must be `before` the producer's next transaction,
    /// or a consumer would take it for the end of that one.
    fn hide(&mut self, producer_id: ProducerId, run: &Run, before: Offset) {
        self.repairs.hidden.push((producer_id, run.offsets.clone()));
        let Some(offset) = self.free_offset(run.holes.start..run.holes.start + 1, before) else {
            self.repairs.erased.push((producer_id, run.offsets.clone()));
            return;
        };
        let entry = AbortedTransaction {
            producer_id,
            first_offset: run.offsets.start,
            last_offset: offset,
            // Other transactions may be hidden later, and they may begin at any offset.
            last_stable_offset: Offset(0),
        };
        self.repairs.listed.insert(offset, entry);
        let marker = run.marker(producer_id, ControlKind::Abort);
        self.repairs.markers.insert(offset, marker);
    }

    fn lists_aborts_after(&self, run: &Run) -> bool {
        let holes = self.holes.get(run.holes.clone()).unwrap_or_default();
        holes.iter().all(|hole| hole.lists_aborts)
    }

    /// The first offset in the holes with these numbers that has no marker.
    fn free_offset(&self, holes: Range<usize>, before: Offset) -> Option<Offset> {
        let holes = self.holes.get(holes)?.iter();
        let offsets = holes.flat_map(|hole| hole.offsets.start.0..hole.offsets.end.min(before).0);
        offsets.map(Offset).find(|offset| {
            !self.repairs.markers.contains_key(offset) && !self.repairs.unlisted.contains(offset)
        })
    }
}

impl Run {
    fn marker(&self, producer_id: ProducerId, kind: ControlKind) -> NewMarker {
        NewMarker {
            producer_id,
            producer_epoch: self.producer_epoch,
            kind,
        }
    }
}
