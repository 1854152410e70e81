//! Applies the records of the WAL, from the manifest's floor to its end.

use streambus_proto::ids::Offset;
use streambus_proto::records::BatchHeader;
use streambus_shards::Buf;

use super::LaneOpener;
use super::wal::{FoundWal, LastCommit};
use crate::error::StorageError;
use crate::lane::producers::ProducedBatch;
use crate::manifest::Cut;
use crate::wal::WalPlace;
use crate::wal::buffer::FramedBatch;
use crate::wal::record::{RecordAt, RecordHeader, RecordKind};
use crate::wal::replay::{Replay, ReplayStep, WalEnd};

impl LaneOpener {
    /// Reads the WAL to its end and applies its records. Also returns the last commit.
    pub(super) async fn replay(
        &mut self,
        wal: &mut FoundWal,
        floor: WalPlace,
    ) -> Result<(WalEnd, Option<LastCommit>), StorageError> {
        let nonce = self.state.wal.nonce();
        let mut replay = Replay::<Vec<RecordAt>>::new(nonce, wal.lengths_from(floor.epoch), floor);
        let mut last = None;
        while let Some(need) = replay.need() {
            let (bytes, fresh) = wal.read(need).await?;
            self.state.memtables.hold(fresh);
            self.recovery.scanned_bytes += fresh as u64;
            match replay.feed(&bytes) {
                ReplayStep::Nothing => {}
                ReplayStep::Commit { records, .. } if records.is_empty() => {
                    // The time of a stop says nothing about the age of records.
                    self.state.wal.note_replayed(None);
                    last = Some(LastCommit { need, bytes });
                }
                ReplayStep::Commit { records, sealed_ms } => {
                    let run = records.first().map(|record| record.header.run);
                    self.state.wal.note_replayed(run);
                    self.note_time(sealed_ms);
                    self.recovery.replayed_commits += 1;
                    let rules = self.state.bulk_rules();
                    self.state
                        .wal
                        .ring
                        .load
                        .note_size(bytes.len() as u64, rules);
                    self.recovery.replayed_bytes += bytes.len() as u64;
                    for record in &records {
                        self.apply_record(&bytes, record).map_err(|what| {
                            let position = need.position + record.payload.start as u64;
                            wal.corrupt(need.epoch, position, what)
                        })?;
                    }
                    last = Some(LastCommit { need, bytes });
                }
                ReplayStep::Corrupt { epoch, position } => {
                    let what = "a synced commit does not match its checksum, but a later one does";
                    return Err(wal.corrupt(epoch, position, what));
                }
            }
        }
        Ok((replay.end(), last))
    }

    /// Sets the time of the following records.
    fn note_time(&mut self, sealed_ms: u64) {
        let known = i64::try_from(sealed_ms).ok().filter(|time| *time > 0);
        self.commit_ms = known.unwrap_or(self.now_ms);
        self.state.memtables.note_time(self.commit_ms);
    }

    fn apply_record(&mut self, bytes: &Buf, record: &RecordAt) -> Result<(), &'static str> {
        let header = record.header;
        let known = self.state.partition(header.key);
        if known.is_some_and(|partition| header.sequence < partition.created_sequence) {
            return Ok(()); // The record belongs to a dropped partition with the same key.
        }
        match header.kind {
            RecordKind::Batch | RecordKind::ReplicaBatch => {
                let batch = bytes.slice(record.payload.clone());
                self.apply_batch(&header, &batch)
            }
            RecordKind::LogStart => {
                let offset = offset_in(bytes, record)?;
                self.state
                    .apply_log_start(header.key, offset, header.sequence);
                Ok(())
            }
            RecordKind::Truncate | RecordKind::Reset => {
                let cut = Cut {
                    sequence: header.sequence,
                    offset: offset_in(bytes, record)?,
                };
                let partitions = &mut self.state.partitions;
                let (slot, _) = partitions.get_or_create(header.key, header.sequence);
                if let Some(produced) = self.produced.get_mut(&slot) {
                    produced.retain(|batch| batch.header.base_offset < cut.offset);
                }
                let payload = bytes.get(record.payload.clone()).unwrap_or_default();
                self.state.apply_cut(header.kind, header.key, cut, payload);
                Ok(())
            }
            RecordKind::DropPartition => {
                self.state.remove(header.key);
                Ok(())
            }
        }
    }

    fn apply_batch(&mut self, record: &RecordHeader, bytes: &Buf) -> Result<(), &'static str> {
        let RecordHeader {
            kind,
            key,
            sequence,
            ..
        } = *record;
        let info = BatchHeader::read(bytes).filter(|info| info.size_bytes == bytes.len());
        let info = info.ok_or("a batch record without a batch")?;
        let floor = self.state.wal.floor().sequence;
        let (slot, partition) = self.state.partitions.get_or_create(key, sequence);
        let is_cut = |cut: &Cut| info.next_offset() > cut.offset;
        if partition.cuts_since(sequence).any(is_cut) {
            // The batch was truncated later. If the cut is in a gap before it, the log end is
            // still beyond that of the tables.
            self.state.memtables.include(partition, slot);
            return Ok(());
        }
        // Offsets have no gaps, with two exceptions: a log start that moved past the log end, and a
        // partition that a later record drops, which the manifest no longer names.
        let empty = partition.ranges.is_empty() && partition.mem.is_empty();
        let follows = info.base_offset == partition.log_end;
        let below_start = info.base_offset > partition.log_end
            && info.base_offset <= partition.log_start.max(partition.log_end);
        let unknown = empty && partition.created_sequence >= floor;
        let may_leave_out =
            kind == RecordKind::ReplicaBatch && info.base_offset > partition.log_end;
        if !follows && !below_start && !unknown && !may_leave_out {
            return Err("a batch's offset does not follow the one before");
        }
        partition.note_epoch(info.leader_epoch, info.base_offset);
        partition.log_end = info.next_offset();
        let produced = ProducedBatch::of(info, bytes);
        let batch = FramedBatch {
            slot,
            base_offset: info.base_offset,
            last_offset: info.last_offset(),
            max_timestamp: info.max_timestamp,
            bytes: bytes.clone(),
        };
        partition.note_time(self.commit_ms);
        self.state.memtables.push(partition, batch);
        if let Some(produced) = produced {
            self.produced.entry(slot).or_default().push(produced);
        }
        Ok(())
    }
}

/// The payload of a control record.
fn offset_in(bytes: &Buf, record: &RecordAt) -> Result<Offset, &'static str> {
    let payload = bytes.get(record.payload.clone());
    let field = payload.and_then(<[u8]>::first_chunk);
    let offset = field.map(|field| Offset(i64::from_le_bytes(*field)));
    let valid = offset.filter(|offset| offset.0 >= 0);
    valid.ok_or("a control record without an offset")
}
