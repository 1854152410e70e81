//! The records that a rewind removes from one partition.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::Value;
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{Offset, ProducerId};
use streambus_proto::records::{BatchView, ControlKind, DecompressLimits, EndTransactionMarker};

use crate::error::{MirrorError, Result};
use crate::read::{BatchReader, TransactionStarts};
use crate::tail_file::RecordLine;

/// See the module.
pub(crate) struct RewoundTail {
    /// From the first commit after the cut to the end of the log.
    pub(crate) removed: Range<Offset>,
    /// The transactions that are open where the log ends afterwards.
    pub(crate) open: TransactionStarts,
    /// The removed markers, each with whether it commits.
    markers: BTreeMap<(ProducerId, Offset), bool>,
}

fn transactional_producer(batch: &BatchView<'_>) -> Option<ProducerId> {
    let is_transactional = batch.attributes().is_transactional();
    batch.producer_id().filter(|_| is_transactional)
}

impl RewoundTail {
    /// Reads a range that begins before each transaction that is open at the cut. `None` if no
    /// transaction commits after the cut.
    pub(super) fn find(
        client: &mut Client,
        (partition, range): (&TopicPartition, Range<Offset>),
        cut: Offset,
    ) -> Result<Option<RewoundTail>> {
        let mut first_commit = None;
        let end = range.end;
        let mut open = TransactionStarts::new();
        let mut markers = BTreeMap::new();
        let mut reader = BatchReader::new(client, partition, range.start.min(end)..end);
        while let Some(batch) = reader.next_batch()? {
            let (Some(producer), offset) = (transactional_producer(&batch), batch.base_offset())
            else {
                continue;
            };
            let marker = EndTransactionMarker::of_batch(&batch).ok().flatten();
            let commits = marker.map(|marker| marker.kind == ControlKind::Commit);
            if commits == Some(true) && offset >= cut {
                first_commit.get_or_insert(offset);
            }
            match (first_commit, commits) {
                (None, None) => drop(open.entry(producer).or_insert(offset)),
                (None, Some(_)) => drop(open.remove(&producer)),
                (Some(_), Some(commits)) => drop(markers.insert((producer, offset), commits)),
                (Some(_), None) => {}
            }
        }
        Ok(first_commit.map(|start| RewoundTail {
            removed: start..end,
            open,
            markers,
        }))
    }

    /// Hands on a line for each record that readers lose: those that are removed, unless they were
    /// aborted, and the earlier ones of their transactions.
    pub(super) fn for_each_lost_record(
        &self,
        client: &mut Client,
        partition: &TopicPartition,
        line: RecordLine,
        mut emit: impl FnMut(&Value) -> Result<()>,
    ) -> Result<()> {
        let Range { start, end } = self.removed;
        let first = self.open.values().copied().fold(start, Offset::min);
        let mut reader = BatchReader::new(client, partition, first..end);
        let mut scratch = Vec::new();
        let unreadable =
            |error| MirrorError::Conflict(format!("{partition} cannot be saved: {error}"));
        while let Some(batch) = reader.next_batch()? {
            let producer = transactional_producer(&batch);
            let offset = batch.base_offset();
            let begun = producer.and_then(|id| self.open.get(&id));
            let stays = offset < start && begun.is_none_or(|first| offset < *first);
            let ending = producer.map(|id| self.markers.range((id, offset)..(id, end)).next());
            let is_aborted = matches!(ending, Some(Some((_, false))));
            if stays || is_aborted || batch.attributes().is_control() {
                continue;
            }
            // The source has accepted the batch, so only its size is bounded.
            let limits = DecompressLimits {
                ratio_max: usize::MAX,
                ..DecompressLimits::default()
            };
            for record in batch.records(&mut scratch, limits).map_err(unreadable)? {
                let mut value = line(partition, &record.map_err(unreadable)?);
                if let Some(marker) = ending {
                    value["transaction"] = marker.map_or("open", |_| "committed").into();
                }
                emit(&value)?;
            }
        }
        Ok(())
    }
}
