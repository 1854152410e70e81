//! The format of a WAL file: file header, commits and records. The crate's documentation describes
//! it.
//!
//! Each checksum also covers the place of the header: the file epoch, the commit id and the
//! position, and for records the sequence number. It starts from the lane's nonce. So it does not
//! match for old records in a reused file, for blocks that the disk wrote to a wrong place, or for
//! WAL bytes that a producer sends as records.

use crc32fast::Hasher;
use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BATCH_BYTES_MIN, BatchView};
use streambus_shards::{Buf, BufMut};

use super::WalPlace;
use crate::codec::{Decoder, Encoder, MalformedBytes};

// Direct I/O needs positions, lengths and memory in multiples of this, so commits are padded to it.
pub(crate) use streambus_shards::BLOCK_BYTES;
/// The size of the header of a commit.
pub(crate) const COMMIT_HEADER_BYTES: usize = 64;
/// The size of the header of a record.
pub(crate) const RECORD_HEADER_BYTES: usize = 64;
/// Records begin at multiples of this within their commit.
pub(crate) const RECORD_ALIGN: usize = 8;
/// The position of the first commit in a file, after the block with the file header.
pub(crate) const FIRST_COMMIT_POSITION: u64 = BLOCK_BYTES as u64;
/// The version of the format that this build writes. It also reads version 1, which has no batches
/// of replicas and no truncations.
pub(crate) const WAL_VERSION: u16 = 2;
const VERSION_BEFORE_REPLICAS: u16 = 1;

const FILE_MAGIC: u32 = u32::from_le_bytes(*b"SBWF");
const COMMIT_MAGIC: u32 = u32::from_le_bytes(*b"SBWC");
const RECORD_MAGIC: u16 = u16::from_le_bytes(*b"WR");
/// The position of the CRC in a header.
const CRC_POSITION: usize = 60;

const _: () = assert!(COMMIT_HEADER_BYTES.is_multiple_of(RECORD_ALIGN));
const _: () = assert!(RECORD_HEADER_BYTES.is_multiple_of(RECORD_ALIGN));
const _: () = assert!(BLOCK_BYTES > COMMIT_HEADER_BYTES + RECORD_HEADER_BYTES);

/// The flag of a record whose CRC leaves the records of its batch to the batch's own checksum.
const HEAD_ONLY: u8 = 1;

/// The bytes from the start of a record to that of the next one.
pub(crate) fn record_bytes(payload_bytes: usize) -> usize {
    (RECORD_HEADER_BYTES + payload_bytes).next_multiple_of(RECORD_ALIGN)
}

/// The header of a batch. It has all that the batch's checksum leaves out, and that checksum.
pub(crate) fn batch_head(batch: &[u8]) -> &[u8] {
    batch.get(..BATCH_BYTES_MIN).unwrap_or(batch)
}

/// Whether the bytes are a batch that matches its own checksum.
pub(crate) fn batch_is_intact(batch: &[u8]) -> bool {
    BatchView::whole(batch).is_ok_and(|batch| batch.matches_crc())
}

/// A random number of a lane. All its CRCs start from it, so they do not match for files of another
/// lane, or for bytes that a client creates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Nonce(pub(crate) u64);

impl Nonce {
    pub(crate) fn hasher(self) -> Hasher {
        let folded = (self.0 ^ (self.0 >> 32)) & u64::from(u32::MAX);
        Hasher::new_with_initial(u32::try_from(folded).expect("masked to 32 bits"))
    }
}

/// The kind of a record. The numbers are part of the file format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordKind {
    /// A record batch at the log end. The payload is the batch, with its offset and leader epoch.
    Batch = 1,
    /// A new log start. The payload is the offset.
    LogStart = 2,
    /// The partition was dropped. No payload.
    DropPartition = 3,
    /// A record batch from another node's log. There may be a gap before it.
    ReplicaBatch = 4,
    /// The log was truncated to an offset. The payload is the offset. From cluster version 4 on,
    /// the log start and the state of the producers there may follow.
    Truncate = 5,
    /// The log was reset: it is empty and begins at an offset. The payload is as above.
    Reset = 6,
}

impl RecordKind {
    pub(crate) fn is_batch(self) -> bool {
        matches!(self, RecordKind::Batch | RecordKind::ReplicaBatch)
    }

    fn of(byte: u8) -> Option<RecordKind> {
        match byte {
            1 => Some(RecordKind::Batch),
            2 => Some(RecordKind::LogStart),
            3 => Some(RecordKind::DropPartition),
            4 => Some(RecordKind::ReplicaBatch),
            5 => Some(RecordKind::Truncate),
            6 => Some(RecordKind::Reset),
            _ => None,
        }
    }
}

/// The header of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommitHeader {
    pub(crate) file_epoch: u64,
    /// The number of the commit in the lane, from 1. No number is skipped, across files and
    /// restarts.
    pub(crate) commit_id: u64,
    /// The position of the commit in its file.
    pub(crate) position: u64,
    /// The size of the commit, including header and padding. A multiple of [`BLOCK_BYTES`].
    pub(crate) length: u32,
    pub(crate) record_count: u32,
    /// The sequence number of its first record. The others follow without a gap.
    pub(crate) first_sequence: u64,
    /// A random number of each opening of the lane. If a new commit overwrites an incomplete one
    /// with the same id, blocks of both can't be mistaken for one commit.
    pub(crate) run: u32,
    /// When the commit was sealed, in ms since 1970. This is the age of records without a
    /// timestamp. 0 if an earlier build wrote the commit.
    pub(crate) sealed_ms: u64,
}

impl CommitHeader {
    pub(crate) fn encode(&self, nonce: Nonce) -> [u8; COMMIT_HEADER_BYTES] {
        assert!(
            (self.length as usize).is_multiple_of(BLOCK_BYTES) && self.length > 0,
            "unaligned commit"
        );
        assert!(
            self.position.is_multiple_of(BLOCK_BYTES as u64),
            "unaligned commit position"
        );
        let mut encoder = Encoder::with_capacity(COMMIT_HEADER_BYTES);
        encoder.u32(COMMIT_MAGIC);
        encoder.u16(WAL_VERSION);
        encoder.u16(0);
        encoder.u64(self.file_epoch);
        encoder.u64(self.commit_id);
        encoder.u64(self.position);
        encoder.u32(self.length);
        encoder.u32(self.record_count);
        encoder.u64(self.first_sequence);
        encoder.u32(self.run);
        encoder.u64(self.sealed_ms);
        with_crc(encoder, nonce)
    }

    /// Decodes the header at the start of `block`, if it belongs to `file_epoch` and `position`.
    pub(crate) fn decode(
        block: &[u8],
        nonce: Nonce,
        file_epoch: u64,
        position: u64,
    ) -> Option<CommitHeader> {
        let bytes = block.first_chunk::<COMMIT_HEADER_BYTES>()?;
        if *bytes.first_chunk::<4>()? != COMMIT_MAGIC.to_le_bytes() || !crc_holds(bytes, nonce) {
            return None;
        }
        let header = CommitHeader::fields(bytes).ok()?;
        let sound = header.file_epoch == file_epoch
            && header.position == position
            && header.length > 0
            && (header.length as usize).is_multiple_of(BLOCK_BYTES);
        sound.then_some(header)
    }

    /// The epoch in a header that is not checked yet, for a file whose name does not have it.
    pub(crate) fn claimed_epoch(block: &[u8]) -> u64 {
        CommitHeader::fields(block).map_or(0, |header| header.file_epoch)
    }

    fn fields(bytes: &[u8]) -> Result<CommitHeader, MalformedBytes> {
        let mut decoder = Decoder::new(bytes);
        decoder.u32()?;
        if !is_read(decoder.u16()?) {
            return Err(MalformedBytes);
        }
        decoder.u16()?;
        Ok(CommitHeader {
            file_epoch: decoder.u64()?,
            commit_id: decoder.u64()?,
            position: decoder.u64()?,
            length: decoder.u32()?,
            record_count: decoder.u32()?,
            first_sequence: decoder.u64()?,
            run: decoder.u32()?,
            sealed_ms: decoder.u64()?,
        })
    }
}

/// Encodes a commit without records, which closes the log at `place`. It proves to a replay that
/// the commit before it was synced.
pub(crate) fn closing_commit(nonce: Nonce, place: WalPlace, now_ms: i64) -> Buf {
    let header = CommitHeader {
        file_epoch: place.epoch,
        commit_id: place.commit_id,
        position: place.position,
        length: u32::try_from(BLOCK_BYTES).expect("a block is small"),
        record_count: 0,
        first_sequence: place.sequence,
        // It ties records to their header, and there are none.
        run: 0,
        sealed_ms: u64::try_from(now_ms).unwrap_or(0),
    };
    let mut block = BufMut::with_capacity(BLOCK_BYTES);
    block.extend_from_slice(&header.encode(nonce));
    block.put_zeros(BLOCK_BYTES - COMMIT_HEADER_BYTES);
    block.freeze()
}

/// The header of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) kind: RecordKind,
    /// Whether the CRC covers only the header of the batch. That saves a pass over its records.
    pub(crate) head_only: bool,
    /// The size of the payload, without the padding to [`RECORD_ALIGN`].
    pub(crate) payload_bytes: u32,
    pub(crate) file_epoch: u64,
    pub(crate) commit_id: u64,
    /// The position of the header in the commit.
    pub(crate) position_in_commit: u32,
    /// The number of the record in the lane, from 1. No number is skipped.
    pub(crate) sequence: u64,
    pub(crate) key: PartitionKey,
    pub(crate) run: u32,
}

impl RecordHeader {
    /// Encodes the header, with a CRC over the header and `payload`.
    pub(crate) fn encode(&self, nonce: Nonce, payload: &[u8]) -> [u8; RECORD_HEADER_BYTES] {
        assert!(
            payload.len() == self.payload_bytes as usize,
            "header of another payload"
        );
        // Use an array, because this runs for every append, and a vector would need an allocation.
        let mut bytes = [0; RECORD_HEADER_BYTES];
        let mut at = 0;
        let mut put = |field: &[u8]| {
            let end = at + field.len();
            bytes
                .get_mut(at..end)
                .expect("fields fill 60 bytes")
                .copy_from_slice(field);
            at = end;
        };
        put(&[self.kind as u8, if self.head_only { HEAD_ONLY } else { 0 }]);
        put(&RECORD_MAGIC.to_le_bytes());
        put(&self.payload_bytes.to_le_bytes());
        put(&self.file_epoch.to_le_bytes());
        put(&self.commit_id.to_le_bytes());
        put(&self.sequence.to_le_bytes());
        put(&self.key.topic.0);
        put(&self.key.index.to_le_bytes());
        put(&self.position_in_commit.to_le_bytes());
        put(&self.run.to_le_bytes());
        assert!(at == CRC_POSITION, "record header fields take {at} bytes");
        let crc = record_crc(&bytes, nonce, self.covered(payload));
        *bytes.last_chunk_mut::<4>().expect("fixed header") = crc.to_le_bytes();
        bytes
    }

    /// The part of the payload that the CRC covers.
    fn covered<'a>(&self, payload: &'a [u8]) -> &'a [u8] {
        if self.head_only {
            batch_head(payload)
        } else {
            payload
        }
    }

    fn fields(bytes: &[u8]) -> Result<RecordHeader, MalformedBytes> {
        let mut decoder = Decoder::new(bytes);
        let [kind, flags] = decoder.u16()?.to_le_bytes();
        if decoder.u16()? != RECORD_MAGIC {
            return Err(MalformedBytes);
        }
        let payload_bytes = decoder.u32()?;
        let file_epoch = decoder.u64()?;
        let commit_id = decoder.u64()?;
        let sequence = decoder.u64()?;
        let key = PartitionKey {
            topic: TopicId(decoder.uuid()?),
            index: decoder.i32()?,
        };
        let position_in_commit = decoder.u32()?;
        let run = decoder.u32()?;
        Ok(RecordHeader {
            kind: RecordKind::of(kind).ok_or(MalformedBytes)?,
            head_only: flags == HEAD_ONLY,
            payload_bytes,
            file_epoch,
            commit_id,
            position_in_commit,
            sequence,
            key,
            run,
        })
    }
}

/// A record of a valid commit. `payload` is the range of its payload in the commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecordAt {
    pub(crate) header: RecordHeader,
    pub(crate) payload: std::ops::Range<usize>,
}

/// Decodes all records of a commit.
///
/// # Errors
/// The position of the first invalid record in the commit.
pub(crate) fn read_commit(
    bytes: &[u8],
    header: &CommitHeader,
    nonce: Nonce,
) -> Result<Vec<RecordAt>, usize> {
    assert!(
        bytes.len() == header.length as usize,
        "commit of another length"
    );
    let mut records = Vec::new();
    let mut at = COMMIT_HEADER_BYTES;
    for nth in 0..u64::from(header.record_count) {
        let record = read_record(bytes, at, header, header.first_sequence + nth, nonce);
        let record = record.ok_or(at)?;
        at = record.payload.end.next_multiple_of(RECORD_ALIGN);
        records.push(record);
    }
    // Only the padding to a whole block may follow. Otherwise the commit has more records than its
    // header says.
    if at.next_multiple_of(BLOCK_BYTES) == bytes.len() {
        Ok(records)
    } else {
        Err(at)
    }
}

fn read_record(
    bytes: &[u8],
    at: usize,
    commit: &CommitHeader,
    sequence: u64,
    nonce: Nonce,
) -> Option<RecordAt> {
    let head = bytes.get(at..)?.first_chunk::<RECORD_HEADER_BYTES>()?;
    let header = RecordHeader::fields(head).ok()?;
    let start = at + RECORD_HEADER_BYTES;
    let payload = start..start.checked_add(header.payload_bytes as usize)?;
    let stored = u32::from_le_bytes(*head.last_chunk::<4>()?);
    let in_place = header.file_epoch == commit.file_epoch
        && header.commit_id == commit.commit_id
        && header.run == commit.run
        && header.position_in_commit as usize == at
        && header.sequence == sequence;
    let content = bytes.get(payload.clone())?;
    let mut holds = record_crc(head, nonce, header.covered(content)) == stored
        && (!header.head_only || batch_is_intact(content));
    if planted::on("skip-wal-crc") {
        holds = true;
    }
    (in_place && holds).then_some(RecordAt { header, payload })
}

/// The first block of a WAL file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileHeader {
    pub(crate) epoch: u64,
}

/// The result of decoding the first block of a WAL file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileHeaderRead {
    Valid(FileHeader),
    /// A valid header with a version that this build does not read.
    OtherVersion(u16),
    /// No valid header: never written, incomplete, damaged, or from another lane.
    Invalid,
}

impl FileHeader {
    pub(crate) fn encode(self, nonce: Nonce) -> [u8; COMMIT_HEADER_BYTES] {
        let mut encoder = Encoder::with_capacity(COMMIT_HEADER_BYTES);
        encoder.u32(FILE_MAGIC);
        encoder.u16(WAL_VERSION);
        encoder.u16(0);
        encoder.u64(self.epoch);
        encoder.raw(&[0; CRC_POSITION - 16]);
        with_crc(encoder, nonce)
    }

    pub(crate) fn decode(block: &[u8], nonce: Nonce) -> FileHeaderRead {
        let Some(bytes) = block.first_chunk::<COMMIT_HEADER_BYTES>() else {
            return FileHeaderRead::Invalid;
        };
        let mut decoder = Decoder::new(bytes);
        let fields = (decoder.u32(), decoder.u16(), decoder.u16(), decoder.u64());
        match fields {
            (Ok(FILE_MAGIC), Ok(version), Ok(_), Ok(epoch)) if crc_holds(bytes, nonce) => {
                if is_read(version) {
                    FileHeaderRead::Valid(FileHeader { epoch })
                } else {
                    FileHeaderRead::OtherVersion(version)
                }
            }
            _ => FileHeaderRead::Invalid,
        }
    }
}

/// Whether this build can read a version of the format.
fn is_read(version: u16) -> bool {
    (VERSION_BEFORE_REPLICAS..=WAL_VERSION).contains(&version)
}

fn with_crc(mut encoder: Encoder, nonce: Nonce) -> [u8; COMMIT_HEADER_BYTES] {
    assert!(
        encoder.len() == CRC_POSITION,
        "header fields take {} bytes",
        encoder.len()
    );
    encoder.u32(0);
    let mut bytes = [0; COMMIT_HEADER_BYTES];
    bytes.copy_from_slice(&encoder.finish());
    let crc = header_crc(&bytes, nonce);
    *bytes.last_chunk_mut::<4>().expect("fixed header") = crc.to_le_bytes();
    bytes
}

fn header_crc(bytes: &[u8; COMMIT_HEADER_BYTES], nonce: Nonce) -> u32 {
    let mut hasher = nonce.hasher();
    hasher.update(bytes.first_chunk::<CRC_POSITION>().expect("fixed header"));
    hasher.finalize()
}

fn record_crc(head: &[u8; RECORD_HEADER_BYTES], nonce: Nonce, payload: &[u8]) -> u32 {
    let mut hasher = nonce.hasher();
    hasher.update(head.first_chunk::<CRC_POSITION>().expect("fixed header"));
    hasher.update(payload);
    hasher.finalize()
}

fn crc_holds(bytes: &[u8; COMMIT_HEADER_BYTES], nonce: Nonce) -> bool {
    let stored = bytes
        .last_chunk::<4>()
        .map(|field| u32::from_le_bytes(*field));
    stored == Some(header_crc(bytes, nonce))
}
