//! Finds the offsets whose records are lost, and fills them.
//!
//! A hole is filled with batches without records, like those that Kafka's cleaner leaves. So
//! offsets have no gaps, the log end does not move back, no offset is assigned twice, and clients
//! skip the hole. Some of its offsets may get markers instead.

use std::collections::BTreeMap;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BatchBuilder, Codec, set_base_offset, set_partition_leader_epoch};
use streambus_shards::Buf;

use super::outcomes::NewMarker;
use super::tables::Span;
use super::{Examination, LeaderEpochs, LostRange, Remedy};
use crate::manifest::{Manifest, PartitionEntry};
use crate::memtable::MemBatch;

/// The first records of a partition in the WAL. They show where its log continues after the tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WalFirst {
    /// The log start before the first batch.
    pub(super) log_start: Offset,
    /// The base offset of the first batch, if there is one before a drop.
    pub(super) batch: Option<Offset>,
    pub(super) dropped: bool,
}

pub(super) type WalFirsts = BTreeMap<PartitionKey, WalFirst>;

/// Adds a record of the WAL. Must be called in the order of the WAL.
pub(super) fn note(
    firsts: &mut WalFirsts,
    key: PartitionKey,
    kind: crate::wal::record::RecordKind,
    offset: Option<Offset>,
) {
    use crate::wal::record::RecordKind;
    let first = firsts.entry(key).or_insert(WalFirst {
        log_start: Offset(0),
        batch: None,
        dropped: false,
    });
    if first.batch.is_some() || first.dropped {
        return;
    }
    match (kind, offset) {
        // After a truncation the log continues at its offset.
        (RecordKind::Batch | RecordKind::ReplicaBatch | RecordKind::Truncate, _) => {
            first.batch = offset;
        }
        (RecordKind::LogStart, Some(start)) => first.log_start = first.log_start.max(start),
        (RecordKind::LogStart, None) => {}
        (RecordKind::DropPartition | RecordKind::Reset, _) => first.dropped = true,
    }
}

/// Adds the lost offsets to the finding of the first table that must be dropped: those that are in
/// no other place.
pub(super) fn tell_dropped(
    examined: &mut Examination,
    manifest: &Manifest,
    spans: &[Span],
    firsts: &WalFirsts,
) {
    let drops = |remedy| matches!(remedy, Remedy::DropTable { .. });
    let first_dropped = examined
        .findings
        .iter_mut()
        .find(|finding| drops(finding.remedy));
    let Some(finding) = first_dropped else {
        return;
    };
    let mut by_key: BTreeMap<PartitionKey, Vec<(Offset, Offset)>> = BTreeMap::new();
    for span in spans {
        by_key
            .entry(span.key)
            .or_default()
            .push((span.start, span.end));
    }
    for entry in &manifest.partitions {
        let held = by_key.get(&entry.key).map_or(&[][..], Vec::as_slice);
        let gaps = gaps(entry, held, firsts.get(&entry.key));
        finding
            .lost
            .extend(gaps.into_iter().map(|(start, end)| LostRange {
                key: entry.key,
                start,
                end,
            }));
    }
}

/// The offsets of a partition that are neither in its tables, which are sorted, nor in the WAL.
/// Gaps that compaction left between two tables can't be distinguished, so they are also reported
/// and filled.
fn gaps(
    entry: &PartitionEntry,
    held: &[(Offset, Offset)],
    wal: Option<&WalFirst>,
) -> Vec<(Offset, Offset)> {
    let mut gaps = Vec::new();
    let mut next = entry.log_start;
    for (start, end) in held {
        if *start > next {
            gaps.push((next, *start));
        }
        next = next.max(*end);
    }
    let goes_on_at = match wal {
        Some(first) if first.batch.is_none() && first.dropped => return Vec::new(),
        Some(WalFirst {
            batch: Some(base),
            log_start,
            ..
        }) => {
            next = next.max(*log_start);
            Some(*base)
        }
        // Manifests of earlier builds have no log end, but the state of producers has the same
        // offset.
        _ => entry
            .log_end
            .or_else(|| Some(entry.inherited.as_ref()?.offset)),
    };
    if let Some(end) = goes_on_at.filter(|end| *end > next) {
        gaps.push((next, end));
    }
    gaps
}

/// Creates the batches for lost offsets: the `markers` among them, and empty ones for the rest.
pub(super) fn fill_around(
    lost: LostRange,
    epochs: &LeaderEpochs,
    markers: &BTreeMap<Offset, NewMarker>,
) -> Vec<MemBatch> {
    let leader_epoch = epoch_at(epochs, lost);
    let mut batches = Vec::new();
    let mut rest = lost;
    for (offset, marker) in markers.range(lost.start..lost.end) {
        let end = *offset;
        batches.extend(fill(LostRange { end, ..rest }, leader_epoch));
        let mut bytes = marker.to_batch();
        set_base_offset(&mut bytes, *offset);
        set_partition_leader_epoch(&mut bytes, leader_epoch);
        batches.push(MemBatch {
            base_offset: *offset,
            last_offset: *offset,
            max_timestamp: -1,
            bytes: Buf::from(bytes),
        });
        rest.start = offset.next();
    }
    batches.extend(fill(rest, leader_epoch));
    batches
}

/// Creates batches without records for lost offsets.
fn fill(lost: LostRange, leader_epoch: LeaderEpoch) -> Vec<MemBatch> {
    let mut batches = Vec::new();
    let mut start = lost.start;
    while start < lost.end {
        let delta = i32::try_from(lost.end.0 - 1 - start.0).unwrap_or(i32::MAX);
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_place(start, leader_epoch);
        builder.stretch_to(delta);
        let last_offset = Offset(start.0 + i64::from(delta));
        batches.push(MemBatch {
            base_offset: start,
            last_offset,
            max_timestamp: -1,
            bytes: Buf::from(builder.build()),
        });
        start = Offset(last_offset.0 + 1);
    }
    batches
}

/// The leader epoch at the first lost offset.
pub(super) fn epoch_at(epochs: &LeaderEpochs, lost: LostRange) -> LeaderEpoch {
    let before = epochs.range((lost.key, Offset(0))..=(lost.key, lost.start));
    let behind = epochs.range((lost.key, lost.start)..=(lost.key, Offset(i64::MAX)));
    let begun = before.last().or(behind.into_iter().next());
    begun.map_or(LeaderEpoch(0), |(_, epoch)| *epoch)
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;
    use streambus_proto::records::BatchHeader;

    use super::*;

    fn entry(log_start: i64, ended: Option<i64>) -> PartitionEntry {
        PartitionEntry {
            key: PartitionKey {
                topic: TopicId([1; 16]),
                index: 0,
            },
            log_start: Offset(log_start),
            log_end: ended.map(Offset),
            created_sequence: 1,
            cleaned_end: Offset(0),
            epochs: Vec::new(),
            inherited: None,
            cuts: Vec::new(),
        }
    }

    #[test]
    fn what_nobody_holds_is_a_gap() {
        // Proves the gaps before, between and after tables, and where the last one ends.
        let wal = |log_start, batch: Option<i64>, dropped| WalFirst {
            log_start: Offset(log_start),
            batch: batch.map(Offset),
            dropped,
        };
        let cases = [
            (entry(0, None), vec![(0, 10), (10, 20)], None, vec![]),
            (entry(0, None), vec![(10, 20)], None, vec![(0, 10)]),
            (
                entry(15, None),
                vec![(10, 20), (30, 40)],
                None,
                vec![(20, 30)],
            ),
            (
                entry(0, None),
                vec![(0, 10)],
                Some(wal(0, Some(25), false)),
                vec![(10, 25)],
            ),
            (
                entry(0, None),
                vec![(0, 10)],
                Some(wal(25, Some(25), false)),
                vec![],
            ),
            (
                entry(0, None),
                vec![(0, 10)],
                Some(wal(0, None, true)),
                vec![],
            ),
            (entry(0, Some(30)), vec![(0, 10)], None, vec![(10, 30)]),
            (entry(0, Some(30)), vec![], None, vec![(0, 30)]),
            (entry(0, None), vec![], None, vec![]),
        ];
        for (nth, (entry, held, first, expected)) in cases.into_iter().enumerate() {
            let offsets = |ranges: Vec<(i64, i64)>| -> Vec<(Offset, Offset)> {
                ranges
                    .into_iter()
                    .map(|(start, end)| (Offset(start), Offset(end)))
                    .collect()
            };
            let found = gaps(&entry, &offsets(held), first.as_ref());
            assert_eq!(found, offsets(expected), "case {nth}");
        }
    }

    #[test]
    fn a_hole_of_any_width_is_filled_densely() {
        // Proves that the batches have no gaps between them and reach the end, also if the hole is
        // larger than 31 bits.
        for width in [1, 2, 1 << 31, (1 << 32) + 5] {
            let lost = LostRange {
                key: entry(0, None).key,
                start: Offset(7),
                end: Offset(7 + width),
            };
            let mut next = lost.start;
            for batch in fill(lost, LeaderEpoch(0)) {
                let info = BatchHeader::read(&batch.bytes).unwrap();
                assert_eq!((info.base_offset, info.record_count), (next, 0));
                assert_eq!(
                    (info.last_offset(), info.size_bytes),
                    (batch.last_offset, batch.bytes.len())
                );
                next = info.next_offset();
            }
            assert_eq!(next, lost.end);
        }
    }
}
