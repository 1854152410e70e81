//! Truncates logs. A replica does this if its leader does not have the end of its log.
//!
//! A truncation is a record in the WAL. It takes effect when this record is durable. Until then the
//! log accepts no appends, and its start does not move. After that, the records never come back: a
//! restart finds the record of the truncation, or a manifest that includes it.

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::BatchHeader;

use super::Lane;
use super::drops::DropWatch;
use super::state::State;
use crate::error::{AppendError, StorageError};
use crate::manifest::Cut;
use crate::partition::Partition;
use crate::wal::record::RecordKind;

/// A truncation whose record is not durable yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct CutUnderWay {
    key: PartitionKey,
    kind: RecordKind,
    cut: Cut,
}

impl CutUnderWay {
    /// The sequence number of its record.
    pub(super) fn sequence(&self) -> u64 {
        self.cut.sequence
    }
}

impl Lane {
    /// Removes the records from `offset` on, durably. If `offset` is within a batch, removes the
    /// whole batch. An offset before the log start resets the log, like [`Lane::reset_to`].
    ///
    /// Call [`Lane::replay_producers`] after this. Until then the lane does not store the state of
    /// the partition's producers.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`]; if the disk fails or is damaged; if the lane stops
    /// before this is durable.
    pub async fn truncate_to(
        &self,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<LogEnds, StorageError> {
        let ends = self.ends(key).ok_or(StorageError::UnknownPartition(key))?;
        if offset >= ends.end {
            return Ok(ends);
        }
        if offset < ends.start {
            return self.reset_to(key, offset).await;
        }
        let watch = self.drop_watches.watch(key);
        let found = self.batch_start(key, offset).await;
        let start = found.inspect_err(|error| self.note_error(error))?;
        self.cut(RecordKind::Truncate, key, start, &watch).await
    }

    /// Removes all records and producers of the partition, durably. Its log is then empty and
    /// begins at `offset`. Creates the partition if it is unknown. Call [`Lane::replay_producers`]
    /// after this.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`] if the partition is dropped meanwhile; if the lane stops
    /// before this is durable.
    pub async fn reset_to(
        &self,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<LogEnds, StorageError> {
        let watch = self.drop_watches.watch(key);
        self.cut(RecordKind::Reset, key, offset, &watch).await
    }

    async fn cut(
        &self,
        kind: RecordKind,
        key: PartitionKey,
        offset: Offset,
        watch: &DropWatch<'_>,
    ) -> Result<LogEnds, StorageError> {
        let sequence = loop {
            watch.check()?;
            let begun = self.state.borrow_mut().begin_cut(kind, key, offset);
            self.wal_wake.notify_one();
            match begun {
                Ok(sequence) => break sequence,
                Err(error) => self.wait_to_control(error).await?,
            }
        };
        if planted::on("truncate-before-durable") {
            self.state.borrow_mut().apply_cuts(sequence + 1);
        } else {
            self.wait_durable(sequence).await?;
        }
        self.keeper_wake.notify_one();
        self.ends(key).ok_or(StorageError::UnknownPartition(key))
    }

    /// The first offset of the batch that contains `offset`, or `offset` if there is none.
    async fn batch_start(&self, key: PartitionKey, offset: Offset) -> Result<Offset, StorageError> {
        let range = {
            let state = self.state.borrow();
            let partition = state.partition(key);
            let partition = partition.ok_or(StorageError::UnknownPartition(key))?;
            let range = partition
                .range_at(offset)
                .filter(|range| range.start < offset);
            let Some(range) = range.filter(|_| !partition.mem.reaches(offset)) else {
                let batch = partition.mem.batches_from(offset).next();
                return Ok(batch.map_or(offset, |batch| batch.base_offset.min(offset)));
            };
            range.clone()
        };
        let part = range.part();
        let (at, entry) = part.index_before(offset);
        let stride = entry.position..part.stride_end(at);
        let bytes = self.cache.fetch(&range.table, stride).await?;
        let mut position = 0;
        while let Some(header) = bytes.get(position..).and_then(BatchHeader::read) {
            if header.last_offset() >= offset {
                return Ok(header.base_offset.min(offset));
            }
            position += header.size_bytes;
        }
        Ok(offset)
    }
}

impl State {
    /// Adds the record of a truncation to the WAL buffer. Returns its sequence number.
    fn begin_cut(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<u64, AppendError> {
        let known = self.partition(key);
        if known.is_some_and(|known| known.is_being_cut) {
            return Err(AppendError::BeingCut);
        }
        // The log may have changed during the search for the batch.
        let offset = match known {
            Some(known) if kind == RecordKind::Truncate => {
                offset.clamp(known.log_start, known.log_end)
            }
            _ => offset,
        };
        let sequence = self.append_control(kind, key, Some(offset))?;
        let (_, partition) = self.partitions.get_or_create(key, sequence);
        partition.is_being_cut = true;
        let cut = Cut { sequence, offset };
        self.wal.begin_cut(CutUnderWay { key, kind, cut });
        Ok(sequence)
    }

    /// Applies the truncations whose records are before this sequence number, because they are
    /// durable.
    pub(super) fn apply_cuts(&mut self, durable: u64) {
        while let Some(begun) = self.wal.take_cut(durable) {
            self.apply_cut(begun.kind, begun.key, begun.cut);
        }
    }

    /// Applies a truncation, unless the partition was dropped or created again.
    pub(super) fn apply_cut(&mut self, kind: RecordKind, key: PartitionKey, cut: Cut) {
        let known = self.partition_mut(key);
        let Some(partition) = known.filter(|known| known.created_sequence <= cut.sequence) else {
            return;
        };
        if kind == RecordKind::Truncate {
            let released = partition.truncate(cut);
            self.release(released);
            return;
        }
        self.remove(key);
        let mut anew = Partition::new(key, cut.sequence);
        (anew.log_start, anew.log_end) = (cut.offset, cut.offset);
        (anew.durable_end, anew.flushed_end) = (cut.offset, cut.offset);
        anew.producers_unseen = true;
        self.partitions.insert(anew);
    }
}
