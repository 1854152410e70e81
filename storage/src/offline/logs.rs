//! What the manifest and the WAL say about each log: which records in tables it still needs, and
//! where it ends.

use std::collections::BTreeMap;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;

use super::LostRange;
use super::transactions::transactional;
use crate::lane::ProducedBatch;
use crate::manifest::{Cut, Manifest, PartitionEntry, TableEntry};
use crate::table::footer::TablePart;
use crate::table::reader::Table;
use crate::wal::record::RecordKind;

/// The log of a partition.
#[derive(Debug)]
struct Log {
    /// Earlier tables belong to a dropped partition with the same key.
    created_sequence: u64,
    /// The offsets that it needs of the records in tables.
    needed: (Offset, Offset),
    end: Offset,
    /// The truncations in the manifest. Their records are in the WAL.
    cuts: Vec<Cut>,
    /// Whether the manifest has the log end. If not, an earlier build wrote it. Then only the
    /// tables show where the log continues in the WAL, so it needs all of them.
    knows_end: bool,
    /// Its batches of transactions and its markers in the WAL.
    transactional_tail: Vec<ProducedBatch>,
    /// The leader epoch of its last batch in the WAL.
    leader_epoch: Option<LeaderEpoch>,
}

impl Log {
    /// A log that a record of the WAL creates.
    fn new(created_sequence: u64) -> Log {
        Log {
            created_sequence,
            needed: (Offset(0), Offset(0)),
            end: Offset(0),
            cuts: Vec::new(),
            knows_end: true,
            transactional_tail: Vec::new(),
            leader_epoch: None,
        }
    }

    /// Adds a record of the WAL, like a start does.
    fn note(&mut self, sequence: u64, kind: RecordKind, offsets: Option<(Offset, Offset)>) {
        let (first, next) = offsets.unwrap_or_default();
        match kind {
            RecordKind::Batch | RecordKind::ReplicaBatch => {
                let is_cut = |cut: &Cut| cut.sequence >= sequence && next > cut.offset;
                if !self.cuts.iter().any(is_cut) {
                    self.end = next;
                }
            }
            RecordKind::LogStart => {
                self.end = self.end.max(first);
                self.need_only(first, Offset(i64::MAX));
            }
            RecordKind::Truncate => {
                self.end = first;
                self.need_only(Offset(0), first);
                self.transactional_tail
                    .retain(|batch| batch.header.base_offset < first);
            }
            RecordKind::Reset | RecordKind::DropPartition => {
                self.end = first;
                self.cuts.clear();
                self.transactional_tail.clear();
                self.leader_epoch = None;
                self.need_only(Offset(0), Offset(0));
            }
        }
    }

    fn need_only(&mut self, start: Offset, end: Offset) {
        if self.knows_end {
            self.needed = (self.needed.0.max(start), self.needed.1.min(end));
        }
    }
}

impl From<&PartitionEntry> for Log {
    fn from(entry: &PartitionEntry) -> Log {
        let cuts = entry.cuts.iter().map(|cut| cut.offset);
        let cut = cuts.fold(Offset(i64::MAX), Offset::min);
        Log {
            created_sequence: entry.created_sequence,
            needed: (entry.log_start, cut),
            end: entry.log_end.unwrap_or_default().min(cut),
            cuts: entry.cuts.clone(),
            knows_end: entry.log_end.is_some(),
            transactional_tail: Vec::new(),
            leader_epoch: None,
        }
    }
}

/// The logs of a lane.
#[derive(Debug, Default)]
pub(super) struct Logs(BTreeMap<PartitionKey, Log>);

impl Logs {
    pub(super) fn of(manifest: &Manifest) -> Logs {
        let partitions = manifest.partitions.iter();
        Logs(partitions.map(|entry| (entry.key, entry.into())).collect())
    }

    /// Adds a record of the WAL. Must be called in the order of the WAL.
    pub(super) fn note(
        &mut self,
        sequence: u64,
        key: PartitionKey,
        kind: RecordKind,
        offsets: Option<(Offset, Offset)>,
    ) {
        let log = self.0.entry(key).or_insert_with(|| Log::new(sequence));
        log.note(sequence, kind, offsets);
    }

    /// Adds the content of the batch that was just passed to [`Logs::note`].
    pub(super) fn note_batch(&mut self, key: PartitionKey, batch: &[u8]) {
        // A batch that did not move the log end is truncated later.
        if let (Some(log), Some(header)) = (self.0.get_mut(&key), BatchHeader::read(batch))
            && log.end == header.next_offset()
        {
            log.leader_epoch = Some(header.leader_epoch);
            log.transactional_tail.extend(transactional(header, batch));
        }
    }

    /// The partition's batches of transactions and its markers in the WAL.
    pub(super) fn transactional_tail(&self, key: PartitionKey) -> &[ProducedBatch] {
        self.0.get(&key).map_or(&[], |log| &log.transactional_tail)
    }

    /// The leader epoch of the partition's last batch in the WAL.
    pub(super) fn last_leader_epoch(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        self.0.get(&key)?.leader_epoch
    }

    /// Whether [`Logs::end`] is exact.
    pub(super) fn knows_end(&self, key: PartitionKey) -> bool {
        self.0.get(&key).is_some_and(|log| log.knows_end)
    }

    /// All partitions with their log ends.
    pub(super) fn ends(&self) -> impl Iterator<Item = (PartitionKey, Offset)> {
        self.0.iter().map(|(key, log)| (*key, log.end))
    }

    /// The log end. Zero for unknown partitions.
    pub(super) fn end(&self, key: PartitionKey) -> Offset {
        self.0.get(&key).map_or(Offset(0), |log| log.end)
    }

    /// The parts of a table that are still needed, each with its valid end. Leaves out replaced
    /// parts and truncated records.
    pub(super) fn parts<'a>(
        &'a self,
        table: &'a Table,
        entry: &'a TableEntry,
    ) -> impl Iterator<Item = (&'a TablePart, Offset)> {
        let parts = (0_u32..).zip(&table.footer.parts);
        parts.filter_map(|(number, part)| {
            let log = self.0.get(&part.key)?;
            let replaced = entry.replaced_parts.contains(&number);
            if replaced || log.created_sequence >= entry.sequence_end {
                return None;
            }
            let mut clips = entry.clipped_parts.iter();
            let clip = clips.find(|(clipped, _)| *clipped == number);
            let end = clip.map_or(part.end, |(_, end)| part.end.min(*end));
            let end = end.min(log.needed.1);
            (end > part.start || part.index.is_empty()).then_some((part, end))
        })
    }

    /// The needed part of the records that are lost with a table.
    pub(super) fn needed_of(&self, lost: LostRange) -> Option<LostRange> {
        let (start, end) = self.0.get(&lost.key)?.needed;
        let needed = LostRange {
            key: lost.key,
            start: lost.start.max(start),
            end: lost.end.min(end),
        };
        (needed.start < needed.end).then_some(needed)
    }
}
