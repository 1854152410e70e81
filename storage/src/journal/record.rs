//! The bytes of a journal's commits. They have the same headers as the commits of a lane's WAL, so
//! a restart treats both alike.

use streambus_shards::{Buf, BufMut};

use super::entries::{Entry, EntryId, HardState};
use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::wal::record::{BLOCK_BYTES, COMMIT_HEADER_BYTES, CommitHeader, Nonce};
use crate::wal::replay::Contents;

/// The checksum of all records, and four zeros.
const BODY_HEADER_BYTES: usize = 8;
/// Kind, length, term and index.
const RECORD_HEADER_BYTES: usize = 24;
/// Records begin at multiples of this.
const RECORD_ALIGN: usize = 8;

const ENTRY: u8 = 1;
const HARD_STATE: u8 = 2;

/// A record of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Record {
    Entry(Entry),
    HardState(HardState),
}

/// The records of one commit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Records(pub(super) Vec<Record>);

/// The size of a commit whose records take `records_bytes`.
pub(super) fn commit_bytes(records_bytes: usize) -> usize {
    (COMMIT_HEADER_BYTES + BODY_HEADER_BYTES + records_bytes).next_multiple_of(BLOCK_BYTES)
}

/// The size of a record.
pub(super) fn record_bytes(payload_bytes: usize) -> usize {
    (RECORD_HEADER_BYTES + payload_bytes).next_multiple_of(RECORD_ALIGN)
}

/// The records of the next commit.
#[derive(Debug, Default)]
pub(super) struct StagedRecords {
    bytes: Encoder,
    count: u32,
}

impl StagedRecords {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn entry(&mut self, entry: &Entry) {
        self.record(ENTRY, entry.id, &entry.data);
    }

    pub(super) fn hard_state(&mut self, state: HardState) {
        let at = EntryId {
            term: state.term,
            index: state.commit,
        };
        self.record(HARD_STATE, at, &state.vote.to_le_bytes());
    }

    fn record(&mut self, kind: u8, at: EntryId, payload: &[u8]) {
        let end = self.bytes.len() + record_bytes(payload.len());
        self.bytes.raw(&[kind, 0, 0, 0]);
        self.bytes.count(payload.len());
        self.bytes.u64(at.term);
        self.bytes.u64(at.index);
        self.bytes.raw(payload);
        while self.bytes.len() < end {
            self.bytes.raw(&[0]);
        }
        self.count += 1;
    }

    /// The bytes of the commit.
    pub(super) fn seal(self, header: &CommitHeader, nonce: Nonce) -> Buf {
        assert!(
            header.length as usize == commit_bytes(self.bytes.len())
                && header.record_count == self.count,
            "the header is of another commit"
        );
        let records = self.bytes.finish();
        let header = header.encode(nonce);
        let mut bytes = BufMut::with_capacity(commit_bytes(records.len()));
        bytes.extend_from_slice(&header);
        bytes.extend_from_slice(&body_crc(&header, &records, nonce).to_le_bytes());
        bytes.put_zeros(BODY_HEADER_BYTES - 4);
        bytes.extend_from_slice(&records);
        let padding = commit_bytes(records.len()) - bytes.len();
        bytes.put_zeros(padding);
        bytes.freeze()
    }
}

/// The checksum of the records. It includes the header, so it is only valid for this file, position
/// and process.
fn body_crc(header: &[u8], records: &[u8], nonce: Nonce) -> u32 {
    let mut hasher = nonce.hasher();
    hasher.update(header);
    hasher.update(records);
    hasher.finalize()
}

impl Contents for Records {
    fn read(bytes: &[u8], header: &CommitHeader, nonce: Nonce) -> Option<Records> {
        let (head, body) = bytes.split_at_checked(COMMIT_HEADER_BYTES)?;
        let mut body = Decoder::new(body);
        let crc = body.u32().ok()?;
        body.u32().ok()?;
        let begin = body.clone();
        let mut records = Vec::new();
        for _ in 0..header.record_count {
            records.push(read_record(&mut body).ok()?);
        }
        let records_bytes = begin.left() - body.left();
        let covered = begin.clone().raw(records_bytes).ok()?;
        let whole = commit_bytes(records_bytes) == bytes.len();
        (whole && crc == body_crc(head, covered, nonce)).then_some(Records(records))
    }
}

fn read_record(body: &mut Decoder<'_>) -> Result<Record, MalformedBytes> {
    let kind = body.raw(4)?.first().copied();
    let payload_bytes = usize::try_from(body.u32()?).map_err(|_| MalformedBytes)?;
    let at = EntryId {
        term: body.u64()?,
        index: body.u64()?,
    };
    let payload = body.raw(payload_bytes)?;
    body.raw(record_bytes(payload_bytes) - RECORD_HEADER_BYTES - payload_bytes)?;
    match kind {
        Some(ENTRY) => Ok(Record::Entry(Entry {
            id: at,
            data: payload.to_vec(),
        })),
        Some(HARD_STATE) => Ok(Record::HardState(HardState {
            term: at.term,
            vote: Decoder::new(payload).u64()?,
            commit: at.index,
        })),
        _ => Err(MalformedBytes),
    }
}
