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
use crate::manifest::{Annotation, Cut};
use crate::partition::Partition;
use crate::wal::record::RecordKind;

/// A truncation whose record is not durable yet.
#[derive(Debug)]
pub(super) struct CutUnderWay {
    key: PartitionKey,
    kind: RecordKind,
    cut: Cut,
    payload: Vec<u8>,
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
        self.truncate_with(key, offset, &[]).await
    }

    /// As [`Lane::truncate_to`], for a log whose earlier batches are uploaded. `producers` is the
    /// state at its start. The lane keeps that if it fits a commit. It needs cluster version 4.
    ///
    /// # Errors
    /// The same.
    pub async fn truncate_with(
        &self,
        key: PartitionKey,
        offset: Offset,
        producers: &[u8],
    ) -> Result<LogEnds, StorageError> {
        let ends = self.ends(key).ok_or(StorageError::UnknownPartition(key))?;
        if offset >= ends.end {
            return Ok(ends);
        }
        if offset < ends.start {
            return self.reset_with(key, offset, producers).await;
        }
        let watch = self.drop_watches.watch(key);
        let found = self.batch_start(key, offset).await;
        let start = found.inspect_err(|error| self.note_error(error))?;
        self.cut(RecordKind::Truncate, key, (start, producers), &watch)
            .await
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
        self.reset_with(key, offset, &[]).await
    }

    /// As [`Lane::reset_to`], with the `producers` of [`Lane::truncate_with`].
    ///
    /// # Errors
    /// The same.
    pub async fn reset_with(
        &self,
        key: PartitionKey,
        offset: Offset,
        producers: &[u8],
    ) -> Result<LogEnds, StorageError> {
        let watch = self.drop_watches.watch(key);
        self.cut(RecordKind::Reset, key, (offset, producers), &watch)
            .await
    }

    async fn cut(
        &self,
        kind: RecordKind,
        key: PartitionKey,
        (offset, producers): (Offset, &[u8]),
        watch: &DropWatch<'_>,
    ) -> Result<LogEnds, StorageError> {
        let sequence = loop {
            watch.check()?;
            let begun = self
                .state
                .borrow_mut()
                .begin_cut(kind, key, offset, producers);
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
        producers: &[u8],
    ) -> Result<u64, AppendError> {
        let known = self.partition(key);
        if known.is_some_and(|known| known.is_being_cut) {
            return Err(AppendError::BeingCut);
        }
        // The log may have changed during the search for the batch.
        let (start, offset) = match known {
            Some(known) if kind == RecordKind::Truncate => (
                known.log_start,
                offset.clamp(known.log_start, known.log_end),
            ),
            _ => (offset, offset),
        };
        let mut payload = [&offset.0.to_le_bytes(), &start.0.to_le_bytes(), producers].concat();
        if producers.is_empty() || payload.len() > self.config.batch_bytes_max() {
            payload.truncate(size_of::<i64>());
        }
        let sequence = self.append_control(kind, key, &payload)?;
        let (_, partition) = self.partitions.get_or_create(key, sequence);
        partition.is_being_cut = true;
        let cut = Cut { sequence, offset };
        self.wal.begin_cut(CutUnderWay {
            key,
            kind,
            cut,
            payload,
        });
        Ok(sequence)
    }

    /// Applies the truncations whose records are before this sequence number, because they are
    /// durable.
    pub(super) fn apply_cuts(&mut self, durable: u64) {
        while let Some(begun) = self.wal.take_cut(durable) {
            self.apply_cut(begun.kind, begun.key, begun.cut, &begun.payload);
        }
    }

    /// Applies a truncation, unless the partition was dropped or created again.
    pub(super) fn apply_cut(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        cut: Cut,
        payload: &[u8],
    ) {
        let known = self.partition_mut(key);
        let Some(partition) = known.filter(|known| known.created_sequence <= cut.sequence) else {
            return;
        };
        if kind == RecordKind::Truncate {
            let released = partition.truncate(cut);
            partition.inherited = inherited(payload).or(partition.inherited.take());
            self.release(released);
            return;
        }
        self.remove(key);
        let mut anew = Partition::new(key, cut.sequence);
        (anew.log_start, anew.log_end) = (cut.offset, cut.offset);
        (anew.durable_end, anew.flushed_end) = (cut.offset, cut.offset);
        (anew.producers_unseen, anew.inherited) = (true, inherited(payload));
        self.partitions.insert(anew);
    }
}

/// The state of the producers in the record of a cut, if it has one.
fn inherited(payload: &[u8]) -> Option<Annotation> {
    let (start, bytes) = payload.get(size_of::<i64>()..)?.split_first_chunk()?;
    Some(Annotation {
        offset: Offset(i64::from_le_bytes(*start)),
        bytes: bytes.to_vec(),
    })
}
