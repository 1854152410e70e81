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

/// The end of one partition's log that a rewind removes.
pub(crate) struct RewoundTail {
    /// From the first commit after the cut to the end of the log.
    pub(crate) removed: Range<Offset>,
    /// The transactions that are open at the new end of the log.
    pub(crate) open: TransactionStarts,
    /// The removed markers by producer and offset: `true` for a commit, `false` for an abort.
    markers: BTreeMap<(ProducerId, Offset), bool>,
}

fn transactional_producer(batch: &BatchView<'_>) -> Option<ProducerId> {
    let is_transactional = batch.attributes().is_transactional();
    batch.producer_id().filter(|_| is_transactional)
}

impl RewoundTail {
    /// Finds the tail by reading `range`, which must include the start of each transaction that is
    /// open at `cut`. `None` if no transaction commits after the cut.
    pub(super) fn find(
        client: &mut Client,
        partition: &TopicPartition,
        range: Range<Offset>,
        cut: Offset,
    ) -> Result<Option<RewoundTail>> {
        let mut first_commit = None;
        let end = range.end;
        let mut open = TransactionStarts::new();
        let mut markers = BTreeMap::new();
        let mut reader = BatchReader::new(client, partition, range.start.min(end)..end);
        while let Some(batch) = reader.next_batch()? {
            let offset = batch.base_offset();
            let Some(producer) = transactional_producer(&batch) else {
                continue;
            };
            let marker = EndTransactionMarker::of_batch(&batch).ok().flatten();
            let commits = marker.map(|marker| marker.kind == ControlKind::Commit);
            if commits == Some(true) && offset >= cut {
                first_commit.get_or_insert(offset);
            }
            let is_in_tail = first_commit.is_some();
            match commits {
                Some(commits) if is_in_tail => {
                    markers.insert((producer, offset), commits);
                }
                Some(_) => {
                    open.remove(&producer);
                }
                None if is_in_tail => {}
                None => {
                    open.entry(producer).or_insert(offset);
                }
            }
        }
        Ok(first_commit.map(|start| RewoundTail {
            removed: start..end,
            open,
            markers,
        }))
    }

    /// Calls `emit` with a line for each record that consumers lose. These are the records of the
    /// tail, and the earlier records of the transactions that are open where the tail begins.
    /// Records that the source has aborted are left out.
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
            let transaction_start = producer.and_then(|id| self.open.get(&id));
            let stays = offset < start && transaction_start.is_none_or(|first| offset < *first);
            // `None` outside of a transaction. `Some(None)` if the transaction has no marker yet.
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
