//! Collects appends into commits. The same memory is later written to the disk and used by readers.
//!
//! An append copies its batch once, to the end of the open commit, where it can be read at once.
//! Sealing a commit pads it to whole blocks and writes its header. The next commit uses the rest of
//! the chunk, so it can be filled while the last one is written. A commit may span several chunks.
//!
//! It has no I/O and no clock.

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BatchView, set_base_offset, set_partition_leader_epoch};
use streambus_shards::{Buf, BufMut, LOG_PIECE_BYTES};

use super::WalPlace;
use super::record::{
    BLOCK_BYTES, COMMIT_HEADER_BYTES, CommitHeader, FIRST_COMMIT_POSITION, Nonce, RECORD_ALIGN,
    RECORD_HEADER_BYTES, RecordHeader, RecordKind, record_bytes,
};

/// The size of the first chunk of memory. An idle lane needs no other.
const FIRST_CHUNK_BYTES: usize = 64 << 10;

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

/// A batch in a commit, for the memtable.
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
    /// The bytes to write. Each piece has whole blocks in aligned memory.
    pub(crate) pieces: Vec<Buf>,
    pub(crate) bytes: usize,
    /// The memory that its batches use, including padding and unused rests of chunks.
    pub(crate) held_bytes: usize,
    pub(crate) records: u32,
}

/// The memory of the open commit. In this order: its header, the pieces, and the tail.
struct OpenCommit {
    /// Room for the header, directly before what follows.
    header: BufMut,
    /// Its bytes in earlier chunks. Each piece ends with a block of the commit.
    pieces: Vec<Buf>,
    /// Its bytes in the current chunk.
    tail: Buf,
    bytes: usize,
}

/// The open commit, and the rest of its chunk.
///
/// Invariants: `place` never goes back. All bytes before `place` belong to sealed commits. The
/// free part of the chunk begins as far into a block as the open commit ends.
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
    open: Option<OpenCommit>,
    chunk_bytes: usize,
    /// See [`RecordHeader::head_only`].
    head_only: bool,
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
            chunk: BufMut::with_capacity(FIRST_CHUNK_BYTES),
            unused_bytes: 0,
            open: None,
            chunk_bytes: LOG_PIECE_BYTES,
            head_only: false,
        }
    }

    /// Sets the size of the next chunks, and the format of the next batches.
    pub(crate) fn tune(&mut self, chunk_bytes: usize, head_only: bool) {
        (self.chunk_bytes, self.head_only) = (chunk_bytes, head_only);
    }

    /// The position in the file that the payload of the next record gets, if it fits.
    pub(crate) fn next_payload_position(&self) -> u64 {
        let before = self.open_bytes().max(COMMIT_HEADER_BYTES) + RECORD_HEADER_BYTES;
        self.place.position + before as u64
    }

    pub(crate) fn nonce(&self) -> Nonce {
        self.nonce
    }

    /// See [`CommitHeader::run`].
    pub(crate) fn run(&self) -> u32 {
        self.run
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
        self.open.as_ref().map_or(0, |open| open.bytes)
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
            let open = self.open_bytes();
            let after = (open + record).next_multiple_of(BLOCK_BYTES);
            let fits = self.place.position + after as u64 <= self.bounds.file_bytes
                && after <= self.bounds.commit_bytes_max;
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
    /// Returns the copy.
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
    ) -> FramedBatch {
        debug_assert!(
            !self.head_only || batch.matches_crc(),
            "a replay would refuse this batch"
        );
        let placed = self.begin_record(batch.as_bytes());
        set_base_offset(placed, base_offset);
        set_partition_leader_epoch(placed, leader_epoch);
        FramedBatch {
            slot,
            base_offset,
            last_offset: Offset(base_offset.0 + i64::from(batch.last_offset_delta())),
            max_timestamp: batch.max_timestamp(),
            bytes: self.end_record(kind, key),
        }
    }

    /// Adds a control record to the open commit. Its payload is `offset`, if it has one.
    pub(crate) fn append_control(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        offset: Option<Offset>,
    ) {
        let field = offset.map(|offset| offset.0.to_le_bytes());
        self.append_payload(kind, key, field.as_ref().map_or(&[], |bytes| bytes));
    }

    /// The same with any payload.
    pub(crate) fn append_payload(&mut self, kind: RecordKind, key: PartitionKey, payload: &[u8]) {
        assert!(!kind.is_batch(), "batches carry their payload");
        self.begin_record(payload);
        self.end_record(kind, key);
    }

    /// Reserves the header of a record, and copies its payload. Returns the copy.
    fn begin_record(&mut self, payload: &[u8]) -> &mut [u8] {
        assert!(
            self.room_for(payload.len()) == BufferRoom::Fits,
            "no room for the record"
        );
        let header = if self.open.is_none() {
            COMMIT_HEADER_BYTES
        } else {
            0
        };
        let needed = header + record_bytes(payload.len());
        if self.chunk.remaining() < needed {
            self.next_chunk(needed);
        }
        self.open.get_or_insert_with(|| OpenCommit {
            header: self.chunk.split_spare(COMMIT_HEADER_BYTES),
            pieces: Vec::new(),
            tail: self.chunk.split(),
            bytes: COMMIT_HEADER_BYTES,
        });
        self.chunk.put_zeros(RECORD_HEADER_BYTES);
        // In bulk work no checksum reads the copy, and it would only displace the next request.
        if self.head_only && self.chunk_bytes > LOG_PIECE_BYTES {
            self.chunk.extend_uncached(payload);
        } else {
            self.chunk.extend_from_slice(payload);
        }
        self.chunk
            .as_mut_slice()
            .split_at_mut(RECORD_HEADER_BYTES)
            .1
    }

    /// Continues in a chunk with `needed` free bytes. The last block of the open commit is not full
    /// yet, so it is copied there.
    fn next_chunk(&mut self, needed: usize) {
        let begun = self.open_bytes() % BLOCK_BYTES;
        self.unused_bytes += self.chunk.remaining() + begun;
        self.chunk = BufMut::pooled((begun + needed).max(self.chunk_bytes));
        let Some(open) = &mut self.open else { return };
        if open.bytes < BLOCK_BYTES {
            open.header = self.chunk.split_spare(COMMIT_HEADER_BYTES);
        }
        let whole = open.tail.len().saturating_sub(begun);
        open.pieces
            .extend((whole > 0).then(|| open.tail.slice(0..whole)));
        self.chunk.extend_from_slice(open.tail.split_at(whole).1);
        open.tail = self.chunk.split();
    }

    /// Completes the record, and returns its payload.
    fn end_record(&mut self, kind: RecordKind, key: PartitionKey) -> Buf {
        let open = self.open.as_mut().expect("a record was begun");
        let (front, payload) = self.chunk.as_mut_slice().split_at_mut(RECORD_HEADER_BYTES);
        let header = RecordHeader {
            kind,
            head_only: self.head_only && kind.is_batch(),
            payload_bytes: u32::try_from(payload.len()).expect("checked by room_for"),
            file_epoch: self.place.epoch,
            commit_id: self.place.commit_id,
            position_in_commit: u32::try_from(open.bytes).expect("commits stay below 4 GiB"),
            sequence: self.next_sequence,
            key,
            run: self.run,
        };
        front.copy_from_slice(&header.encode(self.nonce, payload));
        let payload = RECORD_HEADER_BYTES..self.chunk.len();
        self.next_sequence += 1;
        self.records += 1;
        open.take_padded(&mut self.chunk, RECORD_ALIGN)
            .slice(payload)
    }

    /// Seals the open commit. Returns `None` if it has no records.
    pub(crate) fn seal(&mut self, now_ms: i64) -> Option<SealedCommit> {
        let mut open = self.open.take()?;
        open.take_padded(&mut self.chunk, BLOCK_BYTES);
        let place = self.place;
        let length = open.bytes;
        open.header
            .extend_from_slice(&self.commit_header(length, now_ms));
        open.pieces.push(open.tail);
        let first = open.pieces.first_mut().expect("just pushed");
        *first = open.header.freeze().join(first);
        let sealed = SealedCommit {
            place,
            pieces: open.pieces,
            bytes: length,
            held_bytes: length + std::mem::take(&mut self.unused_bytes),
            records: self.records,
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

    fn commit_header(&self, length: usize, now_ms: i64) -> [u8; COMMIT_HEADER_BYTES] {
        let header = CommitHeader {
            file_epoch: self.place.epoch,
            commit_id: self.place.commit_id,
            position: self.place.position,
            length: u32::try_from(length).expect("commits stay below 4 GiB"),
            record_count: self.records,
            first_sequence: self.place.sequence,
            run: self.run,
            // A time before 1970 counts as unknown.
            sealed_ms: u64::try_from(now_ms).unwrap_or(0),
        };
        header.encode(self.nonce)
    }
}

impl OpenCommit {
    /// Adds the filled bytes of the chunk, and zeros up to a multiple of `align`. Returns both.
    fn take_padded(&mut self, chunk: &mut BufMut, align: usize) -> Buf {
        let end = self.bytes + chunk.len();
        self.bytes = end.next_multiple_of(align);
        chunk.put_zeros(self.bytes - end);
        let added = chunk.split();
        self.tail = self.tail.join(&added);
        added
    }
}
