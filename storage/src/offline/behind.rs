//! The valid commits after a damaged one.
//!
//! A repair ends the WAL before the damage, so their batches are lost. But it writes what they
//! removed to the WAL again: truncations, resets, new log starts and deletions. Otherwise these
//! records would come back. The same commits abort the transactions whose markers may be lost.

use std::collections::BTreeMap;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchView;
use streambus_shards::{Buf, rng_u64};

use super::LostRange;
use super::logs::Logs;
use crate::wal::WalPlace;
use crate::wal::buffer::{BufferRoom, WalBounds, WalBuffer};
use crate::wal::record::{
    BLOCK_BYTES, CommitHeader, FIRST_COMMIT_POSITION, Nonce, RecordKind, closing_commit,
};

/// The size of the commits that a repair writes: about 16,000 records each.
const COMMIT_BYTES: usize = 1 << 20;

/// A batch that a repair appends to a log.
pub(super) struct AppendedBatch {
    pub(super) key: PartitionKey,
    pub(super) offset: Offset,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) bytes: Vec<u8>,
}

/// What these commits did to a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Changes {
    /// Batches that they added and did not remove again: the first offset, and the offset after the
    /// last one.
    added: Option<(Offset, Offset)>,
    /// Whether they dropped the partition, or reset it to an offset.
    emptied: Option<(RecordKind, Option<Offset>)>,
    /// The lowest truncation after that.
    truncated_to: Option<Offset>,
    /// The highest log start after that.
    log_start: Option<Offset>,
}

impl Changes {
    fn note(&mut self, kind: RecordKind, offsets: Option<(Offset, Offset)>) {
        let offset = offsets.map(|(start, _)| start);
        match (kind, offsets) {
            (RecordKind::Batch | RecordKind::ReplicaBatch, Some((start, end))) => {
                let known = self.added.get_or_insert((start, end));
                *known = (known.0.min(start), known.1.max(end));
            }
            (RecordKind::DropPartition | RecordKind::Reset, _) => {
                *self = Changes {
                    emptied: Some((kind, offset)),
                    ..Changes::default()
                };
            }
            (RecordKind::Truncate, Some((end, _))) => {
                let lowest = self.truncated_to.map_or(end, |known| known.min(end));
                self.truncated_to = Some(lowest);
                self.added = self.added.map(|(start, last)| (start, last.min(end)));
            }
            (RecordKind::LogStart, Some((start, _))) => {
                self.log_start = self.log_start.max(Some(start));
                self.added = self.added.map(|(first, end)| (first.max(start), end));
            }
            // The checksum of the record is correct, so it has its offset.
            _ => {}
        }
        self.added = self.added.filter(|(start, end)| start < end);
    }

    /// The records that remove the same again.
    fn removals(&self) -> impl Iterator<Item = (RecordKind, Option<Offset>)> {
        let of = |kind, offset: Option<Offset>| offset.map(|offset| (kind, Some(offset)));
        let truncated = of(RecordKind::Truncate, self.truncated_to);
        let started = of(RecordKind::LogStart, self.log_start);
        self.emptied.into_iter().chain(truncated).chain(started)
    }
}

/// The valid commits after a damaged one.
#[derive(Debug, Default)]
pub(super) struct LaterCommits {
    partitions: BTreeMap<PartitionKey, Changes>,
    /// The id and the first sequence number of the commits at the beginning of a file.
    first_of_files: Vec<(u64, u64)>,
}

impl LaterCommits {
    pub(super) fn note_commit(&mut self, header: &CommitHeader) {
        if header.position == FIRST_COMMIT_POSITION {
            let first = (header.commit_id, header.first_sequence);
            self.first_of_files.push(first);
        }
    }

    /// Adds a record. Must be called in the order of the WAL.
    pub(super) fn note(
        &mut self,
        key: PartitionKey,
        kind: RecordKind,
        offsets: Option<(Offset, Offset)>,
    ) {
        self.partitions.entry(key).or_default().note(kind, offsets);
    }

    /// Removes truncations to an offset after the valid log end. Nothing is left to truncate.
    pub(super) fn leave_out_later(&mut self, logs: &Logs) {
        for (key, changes) in &mut self.partitions {
            let is_later =
                |offset: &mut Offset| changes.emptied.is_some() || *offset >= logs.end(*key);
            changes.truncated_to.take_if(is_later);
        }
    }

    /// The batches that are lost with these commits.
    pub(super) fn lost(&self) -> Vec<LostRange> {
        let of = |(key, changes): (&PartitionKey, &Changes)| {
            let (start, end) = changes.added?;
            let key = *key;
            Some(LostRange { key, start, end })
        };
        self.partitions.iter().filter_map(of).collect()
    }

    /// The records that remove what these commits removed.
    pub(super) fn removals(
        &self,
    ) -> impl Iterator<Item = (PartitionKey, RecordKind, Option<Offset>)> {
        self.partitions.iter().flat_map(|(key, changes)| {
            let removals = changes.removals();
            removals.map(|(kind, offset)| (*key, kind, offset))
        })
    }

    /// Writes the removals and the `appended` batches as commits that continue the WAL at `place`,
    /// and close it. Returns their bytes.
    pub(super) fn commits(
        &self,
        nonce: Nonce,
        place: WalPlace,
        appended: &[AppendedBatch],
    ) -> Vec<u8> {
        let bounds = WalBounds {
            // The file becomes as large as necessary.
            file_bytes: u64::MAX / 2 / BLOCK_BYTES as u64 * BLOCK_BYTES as u64,
            commit_bytes_max: COMMIT_BYTES,
        };
        let run = u32::try_from(rng_u64() >> 32).expect("32 bits are left");
        let mut wal = WalBuffer::new(nonce, run, bounds, place);
        let mut bytes = Vec::new();
        let mut seal = |wal: &mut WalBuffer| {
            let sealed = wal.seal(0);
            bytes.extend(
                sealed
                    .into_iter()
                    .flat_map(|commit| Buf::concat(&commit.pieces).to_vec()),
            );
        };
        for (key, kind, offset) in self.removals() {
            if wal.room_for(size_of::<i64>()) != BufferRoom::Fits {
                seal(&mut wal);
            }
            wal.append_control(kind, key, offset);
        }
        for batch in appended {
            if wal.room_for(batch.bytes.len()) != BufferRoom::Fits {
                seal(&mut wal);
            }
            let view = BatchView::whole(&batch.bytes).expect("the repair has built it");
            let place = (batch.offset, batch.leader_epoch);
            wal.append_batch(RecordKind::ReplicaBatch, batch.key, 0, place, &view);
        }
        seal(&mut wal);
        // A later file may begin with a commit that seems to follow. If the repair is interrupted
        // before it removes this file, a start would apply that commit. Another closing commit
        // prevents this.
        let mut next = wal.place();
        loop {
            bytes.extend_from_slice(&closing_commit(nonce, next, 0));
            next.position += BLOCK_BYTES as u64;
            next.commit_id += 1;
            if !self
                .first_of_files
                .contains(&(next.commit_id, next.sequence))
            {
                return bytes;
            }
        }
    }
}
