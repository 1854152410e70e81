//! Restores the owner's state of a partition's producers after a restart or a truncation. It
//! consists of the newest snapshot in a table, and the batches after it.

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BatchHeader, BatchView, EndTransactionMarker};
use streambus_shards::{Buf, spawn, yield_if_needed};

use super::Lane;
use super::open::LaneOpener;
use crate::error::StorageError;
use crate::memtable::MemBatch;
use crate::partition::{Partition, TableRange};
use crate::table::cursor::TableCursor;

/// The number of partitions that are read at the same time during a start. This is enough to keep a
/// disk busy, and limits the number of open files.
const READS_AT_ONCE: usize = 32;

/// The header of a batch that an idempotent producer wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducedBatch {
    /// The header.
    pub header: BatchHeader,
    /// The marker, if the batch ends a transaction.
    pub marker: Option<EndTransactionMarker>,
}

impl ProducedBatch {
    /// `None` if the batch is not from an idempotent producer.
    pub(crate) fn of(header: BatchHeader, bytes: &[u8]) -> Option<ProducedBatch> {
        header.producer_id?;
        let is_control = header.attributes.is_control();
        let view = BatchView::split_first(bytes).ok().filter(|_| is_control);
        let marker = view.and_then(|(view, _)| EndTransactionMarker::of_batch(&view).ok()?);
        Some(ProducedBatch { header, marker })
    }
}

/// A part of the state of a partition's producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerReplay<'a> {
    /// The owner's snapshot: see [`Snapshot::producers`](crate::Snapshot::producers).
    State {
        /// The snapshot includes all batches before this offset.
        offset: Offset,
        /// The owner's bytes.
        bytes: &'a [u8],
    },
    /// A batch after the snapshot, or any batch if there is none.
    Batch(ProducedBatch),
}

/// The newest snapshot of a partition's producers, and the ranges with later batches.
struct ProducerSource {
    table: Option<TableRange>,
    inherited: Option<(Offset, Vec<u8>)>,
    ranges: Vec<TableRange>,
}

impl ProducerSource {
    /// The caller has the batches from `unflushed_start` on, from memory or from the WAL.
    ///
    /// Ignores a snapshot if batches after it may have been deleted. One of them may have ended a
    /// transaction, which would otherwise stay open forever.
    fn of(partition: &Partition, unflushed_start: Offset) -> ProducerSource {
        let oldest = partition.ranges.first();
        let oldest = oldest.map_or(unflushed_start, |range| range.start);
        let is_usable = |offset: Offset| offset >= oldest.min(partition.log_start);
        let newest_first = partition.ranges.iter().rev().chain(&partition.emptied);
        let mut with_state =
            newest_first.filter(|range| range.producers_at().is_some_and(is_usable));
        let table = with_state.next().cloned();
        let inherited = partition.inherited.as_ref();
        let inherited = inherited.filter(|state| table.is_none() && is_usable(state.offset));
        let inherited = inherited.map(|state| (state.offset, state.bytes.clone()));
        let offset = table.as_ref().and_then(TableRange::producers_at);
        let offset = offset.or(inherited.as_ref().map(|(offset, _)| *offset));
        let offset = offset.unwrap_or_default();
        let behind = partition.ranges.iter().filter(|range| range.end > offset);
        ProducerSource {
            table,
            inherited,
            ranges: behind.cloned().collect(),
        }
    }

    /// Passes the snapshot and the later batches in tables to `see`. Returns the offset after them.
    async fn replay(self, see: &mut dyn FnMut(ProducerReplay<'_>)) -> Result<Offset, StorageError> {
        let mut known_end = Offset(0);
        let mut tell = |offset, bytes: &[u8]| {
            known_end = offset;
            see(ProducerReplay::State { offset, bytes });
        };
        if let Some(range) = &self.table
            && let Some(state) = range.table.producers(range.part()).await?
        {
            tell(state.offset, &state.bytes);
        }
        if let Some((offset, bytes)) = &self.inherited {
            tell(*offset, bytes);
        }
        for range in &self.ranges {
            see_batches(range, known_end, see).await?;
            known_end = known_end.max(range.end);
        }
        Ok(known_end)
    }
}

/// Passes the batches of producers in the range to `see`, from `from` on.
async fn see_batches(
    range: &TableRange,
    from: Offset,
    see: &mut dyn FnMut(ProducerReplay<'_>),
) -> Result<(), StorageError> {
    let part = range.part();
    let (_, entry) = part.index_before(from);
    let mut position = entry.position;
    let end = part.position + range.batch_bytes();
    let mut cursor = TableCursor::new(&range.table);
    while position < end {
        let bytes = cursor.batches_at(&(position..end)).await?;
        let mut at = 0;
        while let Some(header) = bytes.get(at..).and_then(BatchHeader::read) {
            let Some(batch) = bytes.get(at..at + header.size_bytes) else {
                break;
            };
            if (from..range.end).contains(&header.base_offset)
                && let Some(produced) = ProducedBatch::of(header, batch)
            {
                see(ProducerReplay::Batch(produced));
            }
            at += header.size_bytes;
        }
        assert!(at > 0, "a cursor returns at least one whole batch");
        position += at as u64;
        yield_if_needed().await;
    }
    Ok(())
}

impl Lane {
    /// Restores the state of the partition's producers after a truncation. Passes the newest
    /// snapshot to `see`, if the log has all batches after it, and then each later batch of a
    /// producer. The log must not change until this returns.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`], and if the disk fails or is damaged.
    pub async fn replay_producers(
        &self,
        key: PartitionKey,
        mut see: impl FnMut(ProducerReplay<'_>),
    ) -> Result<(), StorageError> {
        let (source, memory) = {
            let mut state = self.state.borrow_mut();
            // A truncation that removed nothing has left the last batches in the open commit. Their
            // append has woken the writer.
            state.seal();
            let partition = state.partition(key);
            let partition = partition.ok_or(StorageError::UnknownPartition(key))?;
            let memory: Vec<Buf> = partition.mem.iter().map(MemBatch::bytes).collect();
            let first = partition.mem.iter().next();
            let unflushed_start = first.map_or(partition.log_end, |batch| batch.base_offset);
            (ProducerSource::of(partition, unflushed_start), memory)
        };
        let replayed = source.replay(&mut see).await;
        let known_end = replayed.inspect_err(|error| self.note_error(error))?;
        for bytes in memory {
            let header = BatchHeader::read(&bytes).filter(|header| header.base_offset >= known_end);
            let produced = header.and_then(|header| ProducedBatch::of(header, &bytes));
            if let Some(produced) = produced {
                see(ProducerReplay::Batch(produced));
            }
            yield_if_needed().await;
        }
        if let Some(partition) = self.state.borrow_mut().partition_mut(key) {
            partition.producers_unseen = false;
        }
        Ok(())
    }
}

impl LaneOpener {
    /// Adds the state of the producers to each recovered partition.
    ///
    /// # Errors
    /// If a table cannot be read. The lane must not open then: without the state of its producers,
    /// a partition would forget an open transaction and show its records to `read_committed`
    /// consumers.
    pub(super) async fn find_producers(&mut self) -> Result<(), StorageError> {
        let mut tails = std::mem::take(&mut self.produced);
        let mut recovered = std::mem::take(&mut self.recovery.partitions);
        for some in recovered.chunks_mut(READS_AT_ONCE) {
            let mut reads = Vec::with_capacity(some.len());
            for found in some.iter_mut() {
                let partitions = &self.state.partitions;
                let slot = partitions.slot_of(found.key).expect("just recovered");
                let partition = partitions.in_slot(slot).expect("known slot");
                // The tail also has the batches of the WAL that are before the log start.
                let source = ProducerSource::of(partition, partition.flushed_end);
                let tail = tails.remove(&slot).unwrap_or_default();
                reads.push((found, spawn(collect(source)), tail));
            }
            for (found, read, tail) in reads {
                let (producers, behind, known_end) = read.await?;
                (found.producers, found.tail) = (producers, behind);
                let unknown = tail.into_iter();
                let unknown = unknown.filter(|batch| batch.header.base_offset >= known_end);
                found.tail.extend(unknown);
            }
        }
        self.recovery.partitions = recovered;
        Ok(())
    }
}

type ProducerHistory = (Option<(Offset, Vec<u8>)>, Vec<ProducedBatch>, Offset);

async fn collect(source: ProducerSource) -> Result<ProducerHistory, StorageError> {
    let mut state = None;
    let mut tail = Vec::new();
    let mut see = |one: ProducerReplay<'_>| match one {
        ProducerReplay::State { offset, bytes } => state = Some((offset, bytes.to_vec())),
        ProducerReplay::Batch(batch) => tail.push(batch),
    };
    let known_end = source.replay(&mut see).await?;
    Ok((state, tail, known_end))
}
