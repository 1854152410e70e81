//! Collects appends into commits. The same memory is later written to the disk and used by readers.
//!
//! An append copies its batch once, to the end of the open commit. Sealing a commit pads it to
//! whole blocks and writes its header. Its memory is then shared by the disk write and the
//! memtable. The next commit uses the rest of the chunk, so it can be filled while the last one is
//! written.
//!
//! It has no I/O and no clock.

use std::ops::Range;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BatchView, set_base_offset, set_partition_leader_epoch};
use streambus_shards::{Buf, BufMut, LOG_PIECE_BYTES};

use super::WalPlace;
use super::record::{
    BLOCK_BYTES, COMMIT_HEADER_BYTES, CommitHeader, FIRST_COMMIT_POSITION, Nonce, RECORD_ALIGN,
    RECORD_HEADER_BYTES, RecordHeader, RecordKind,
};

/// The size of a chunk of memory.
pub(crate) const CHUNK_BYTES: usize = LOG_PIECE_BYTES;

/// A new commit uses a new chunk if less than this is left. Wasting a sixteenth of a chunk is
/// better than a sync for only a few records.
const CHUNK_REST_BYTES_MIN: usize = CHUNK_BYTES / 16;

/// The limits of the WAL.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WalBounds {
    /// The size of a WAL file. A multiple of the block size.
    pub(crate) file_bytes: u64,
    /// A commit with this many bytes takes no more records.
    pub(crate) commit_bytes_max: usize,
}

/// What must happen before a record can be added to the buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BufferRoom {
    /// Nothing. It fits into the open commit.
    Fits,
    /// The open commit must be sealed.
    Seal,
    /// The open commit, if there is one, must be sealed, and the next one must begin in a new file.
    Roll,
    /// The record is larger than a file.
    Never,
}

/// A batch of a sealed commit, for the memtable.
#[derive(Debug, Clone)]
pub(crate) struct FramedBatch {
    /// The slot of its partition.
    pub(crate) slot: usize,
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: i64,
    pub(crate) bytes: Buf,
}

/// A commit that is ready to be written.
#[derive(Debug)]
pub(crate) struct SealedCommit {
    pub(crate) place: WalPlace,
    /// The bytes to write: whole blocks in aligned memory.
    pub(crate) bytes: Buf,
    /// The memory that its batches use, including padding and unused rests of chunks.
    pub(crate) held_bytes: usize,
    pub(crate) records: u32,
    pub(crate) batches: Vec<FramedBatch>,
}

struct PendingBatch {
    slot: usize,
    base_offset: Offset,
    last_offset: Offset,
    max_timestamp: i64,
    range: Range<usize>,
}

/// The open commit, and the rest of its chunk.
///
/// Invariants: `place` never goes back. All bytes before `place` belong to sealed commits. The
/// filled part of the chunk is the open commit, so a commit is contiguous and needs one write.
pub(crate) struct WalBuffer {
    nonce: Nonce,
    run: u32,
    bounds: WalBounds,
    /// The place of the open commit.
    place: WalPlace,
    next_sequence: u64,
    records: u32,
    chunk: BufMut,
    /// Unused memory at the end of earlier chunks. The next sealed commit counts it.
    unused_bytes: usize,
    pending: Vec<PendingBatch>,
}

impl WalBuffer {
    pub(crate) fn new(nonce: Nonce, run: u32, bounds: WalBounds, place: WalPlace) -> WalBuffer {
        assert!(
            bounds.file_bytes.is_multiple_of(BLOCK_BYTES as u64),
            "unaligned WAL file size"
        );
        assert!(
            bounds.file_bytes > FIRST_COMMIT_POSITION,
            "WAL file without room"
        );
        assert!(
            place.position.is_multiple_of(BLOCK_BYTES as u64),
            "unaligned WAL place"
        );
        WalBuffer {
            nonce,
            run,
            bounds,
            place,
            next_sequence: place.sequence,
            records: 0,
            chunk: BufMut::with_capacity(CHUNK_BYTES),
            unused_bytes: 0,
            pending: Vec::new(),
        }
    }

    pub(crate) fn nonce(&self) -> Nonce {
        self.nonce
    }

    /// The size of a WAL file.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.bounds.file_bytes
    }

    /// The place of the open commit.
    pub(crate) fn place(&self) -> WalPlace {
        self.place
    }

    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    pub(crate) fn has_open_commit(&self) -> bool {
        self.records > 0
    }

    /// The size of the open commit, without the padding at its end.
    pub(crate) fn open_bytes(&self) -> usize {
        self.chunk.len()
    }

    pub(crate) fn room_for(&self, payload_bytes: usize) -> BufferRoom {
        let record = record_bytes(payload_bytes);
        let alone = (COMMIT_HEADER_BYTES + record).next_multiple_of(BLOCK_BYTES) as u64;
        if FIRST_COMMIT_POSITION + alone > self.bounds.file_bytes
            || u32::try_from(payload_bytes).is_err()
        {
            return BufferRoom::Never;
        }
        if self.records > 0 {
            let open = self.chunk.len();
            let after = (open + record).next_multiple_of(BLOCK_BYTES);
            let fits = self.place.position + after as u64 <= self.bounds.file_bytes
                && after <= self.bounds.commit_bytes_max
                && after - open <= self.chunk.remaining();
            if fits {
                return BufferRoom::Fits;
            }
            let next = self.place.position + open.next_multiple_of(BLOCK_BYTES) as u64;
            return if next + alone <= self.bounds.file_bytes {
                BufferRoom::Seal
            } else {
                BufferRoom::Roll
            };
        }
        let fits = self.place.position + alone <= self.bounds.file_bytes;
        if fits {
            BufferRoom::Fits
        } else {
            BufferRoom::Roll
        }
    }

    /// Continues in the file of the next epoch.
    ///
    /// # Panics
    /// If a commit is open, because its records contain the epoch of their file.
    pub(crate) fn roll(&mut self) {
        assert!(self.records == 0, "rolling under an open commit");
        self.place.epoch += 1;
        self.place.position = FIRST_COMMIT_POSITION;
    }

    /// Copies `batch` into the open commit, and sets its offset and leader epoch in the copy.
    /// Returns the offset after it.
    ///
    /// # Panics
    /// If [`WalBuffer::room_for`] does not return [`BufferRoom::Fits`].
    pub(crate) fn append_batch(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        slot: usize,
        (base_offset, leader_epoch): (Offset, LeaderEpoch),
        batch: &BatchView<'_>,
    ) -> Offset {
        let bytes = batch.as_bytes();
        let range = self.begin_record(bytes.len());
        self.chunk.extend_from_slice(bytes);
        let placed = self
            .chunk
            .as_mut_slice()
            .get_mut(range.clone())
            .expect("just appended");
        set_base_offset(placed, base_offset);
        set_partition_leader_epoch(placed, leader_epoch);
        let last_offset = Offset(base_offset.0 + i64::from(batch.last_offset_delta()));
        self.end_record(kind, key, range.clone());
        self.pending.push(PendingBatch {
            slot,
            base_offset,
            last_offset,
            max_timestamp: batch.max_timestamp(),
            range,
        });
        last_offset.next()
    }

    /// Adds a control record to the open commit. Its payload is `offset`, if it has one.
    pub(crate) fn append_control(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        offset: Option<Offset>,
    ) {
        assert!(!kind.is_batch(), "batches carry their payload");
        let field = offset.map(|offset| offset.0.to_le_bytes());
        let payload = field
            .as_ref()
            .map_or([].as_slice(), |bytes| bytes.as_slice());
        let range = self.begin_record(payload.len());
        self.chunk.extend_from_slice(payload);
        self.end_record(kind, key, range);
    }

    /// Reserves the header of a record. Returns the range of its payload.
    fn begin_record(&mut self, payload_bytes: usize) -> Range<usize> {
        assert!(
            self.room_for(payload_bytes) == BufferRoom::Fits,
            "no room for the record"
        );
        if self.records == 0 {
            self.begin_commit(record_bytes(payload_bytes));
        }
        let start = self.chunk.len() + RECORD_HEADER_BYTES;
        self.chunk.put_zeros(RECORD_HEADER_BYTES);
        start..start + payload_bytes
    }

    fn begin_commit(&mut self, record: usize) {
        assert!(self.chunk.is_empty(), "leftovers of a sealed commit");
        let needed = (COMMIT_HEADER_BYTES + record).next_multiple_of(BLOCK_BYTES);
        if self.chunk.remaining() < needed.max(CHUNK_REST_BYTES_MIN) {
            self.unused_bytes += self.chunk.remaining();
            self.chunk = BufMut::with_capacity(needed.max(CHUNK_BYTES));
        }
        self.chunk.put_zeros(COMMIT_HEADER_BYTES);
    }

    fn end_record(&mut self, kind: RecordKind, key: PartitionKey, payload: Range<usize>) {
        assert!(self.chunk.len() == payload.end, "payload of another length");
        let header_start = payload.start - RECORD_HEADER_BYTES;
        let header = RecordHeader {
            kind,
            payload_bytes: u32::try_from(payload.len()).expect("checked by room_for"),
            file_epoch: self.place.epoch,
            commit_id: self.place.commit_id,
            position_in_commit: u32::try_from(header_start).expect("commits stay below 4 GiB"),
            sequence: self.next_sequence,
            key,
            run: self.run,
        };
        let bytes = self.chunk.as_mut_slice();
        let (front, tail) = bytes.split_at_mut(payload.start);
        let encoded = header.encode(
            self.nonce,
            tail.get(..payload.len()).expect("just appended"),
        );
        front
            .get_mut(header_start..)
            .expect("just reserved")
            .copy_from_slice(&encoded);
        pad_to(&mut self.chunk, RECORD_ALIGN);
        self.next_sequence += 1;
        self.records += 1;
    }

    /// Seals the open commit. Returns `None` if it has no records.
    pub(crate) fn seal(&mut self, now_ms: i64) -> Option<SealedCommit> {
        if self.records == 0 {
            return None;
        }
        pad_to(&mut self.chunk, BLOCK_BYTES);
        let place = self.place;
        self.write_commit_header(now_ms);
        let bytes = self.chunk.split();
        let length = bytes.len();
        let held_bytes = length + std::mem::take(&mut self.unused_bytes);
        let batches = self
            .pending
            .drain(..)
            .map(|pending| pending.framed(&bytes))
            .collect();
        let sealed = SealedCommit {
            place,
            bytes,
            held_bytes,
            records: self.records,
            batches,
        };
        self.place = WalPlace {
            epoch: place.epoch,
            position: place.position + length as u64,
            commit_id: place.commit_id + 1,
            sequence: self.next_sequence,
        };
        assert!(
            self.place.position <= self.bounds.file_bytes,
            "commit past its file's end"
        );
        self.records = 0;
        Some(sealed)
    }

    fn write_commit_header(&mut self, now_ms: i64) {
        let header = CommitHeader {
            file_epoch: self.place.epoch,
            commit_id: self.place.commit_id,
            position: self.place.position,
            length: u32::try_from(self.chunk.len()).expect("commits stay below 4 GiB"),
            record_count: self.records,
            first_sequence: self.place.sequence,
            run: self.run,
            // A time before 1970 counts as unknown.
            sealed_ms: u64::try_from(now_ms).unwrap_or(0),
        };
        let encoded = header.encode(self.nonce);
        let front = self.chunk.as_mut_slice().get_mut(..COMMIT_HEADER_BYTES);
        let front = front.expect("reserved front");
        front.copy_from_slice(&encoded);
    }
}

impl PendingBatch {
    fn framed(self, commit: &Buf) -> FramedBatch {
        FramedBatch {
            slot: self.slot,
            base_offset: self.base_offset,
            last_offset: self.last_offset,
            max_timestamp: self.max_timestamp,
            bytes: commit.slice(self.range),
        }
    }
}

fn record_bytes(payload_bytes: usize) -> usize {
    (RECORD_HEADER_BYTES + payload_bytes).next_multiple_of(RECORD_ALIGN)
}

fn pad_to(chunk: &mut BufMut, align: usize) {
    let padding = chunk.len().next_multiple_of(align) - chunk.len();
    chunk.put_zeros(padding);
}
