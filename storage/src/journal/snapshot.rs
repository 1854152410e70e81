//! The snapshot file: the state up to an entry, the entries after it, and where the log continues.
//!
//! ```text
//! front    magic "SBJS" u32, version u16, 0 u16, nonce u64
//! chunk    kind u8, 0 0 0, bytes u32, number u32, crc u32, bytes
//!          the crc starts from the nonce and covers the fields before it and the bytes
//!          1 head: floor (file epoch u64, position u64, commit id u64, sequence u64),
//!                  term u64, index u64, hard state (term u64, vote u64, commit u64), label
//!          2 state: a piece of the owner's state
//!          3 entry: term u64, index u64, data
//!          4 end: empty; a file without it is incomplete
//! ```
//!
//! The file is synced before it is renamed to its final name. Bytes that do not verify are damage.

use std::path::{Path, PathBuf};

use streambus_shards::{Buf, DiskError, File, OpenOptions, disk, yield_if_needed};

use super::entries::{Entries, Entry, EntryId, HardState};
use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::error::StorageError;
use crate::wal::WalPlace;
use crate::wal::record::Nonce;

/// The name of the snapshot file.
pub(super) const SNAPSHOT: &str = "SNAPSHOT";
/// The name of a snapshot file that is not complete yet.
pub(super) const SNAPSHOT_NEW: &str = "SNAPSHOT.new";

const MAGIC: u32 = u32::from_le_bytes(*b"SBJS");
/// The only version that this build writes and reads. It covers the commits of the log, too.
const VERSION: u16 = 1;
const FRONT_BYTES: usize = 16;
const CHUNK_HEADER_BYTES: usize = 16;
/// Small chunks are collected and written together, about this many bytes at a time.
const WRITE_BYTES: usize = 256 << 10;

const HEAD: u8 = 1;
const STATE: u8 = 2;
const ENTRY: u8 = 3;
const END: u8 = 4;

/// The first chunk of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Head {
    /// Where the log continues.
    pub(super) floor: WalPlace,
    /// The last entry that the state includes.
    pub(super) at: EntryId,
    pub(super) hard_state: HardState,
    /// The owner's label, see [`super::Journal::create`].
    pub(super) label: Vec<u8>,
}

/// The content of a snapshot file.
#[derive(Debug)]
pub(super) struct JournalSnapshot {
    pub(super) nonce: Nonce,
    pub(super) head: Head,
    pub(super) state: Vec<Buf>,
    pub(super) entries: Entries,
    pub(super) file_bytes: usize,
}

fn chunk_crc(nonce: Nonce, fields: &[u8], data: &[u8]) -> u32 {
    let mut hasher = nonce.hasher();
    hasher.update(fields);
    hasher.update(data);
    hasher.finalize()
}

/// Writes a snapshot chunk by chunk.
struct Writer {
    file: File,
    path: PathBuf,
    nonce: Nonce,
    position: u64,
    number: u32,
    pending: Vec<u8>,
}

impl Writer {
    async fn create(path: PathBuf, nonce: Nonce) -> Result<Writer, StorageError> {
        let failed = |source| StorageError::disk(&path, source);
        // An interrupted attempt may have left a file.
        remove_if_there(&path).await?;
        let options = OpenOptions {
            write: true,
            create_new: true,
            ..OpenOptions::default()
        };
        let file = File::open(&path, options).await.map_err(failed)?;
        let mut front = Encoder::with_capacity(FRONT_BYTES);
        front.u32(MAGIC);
        front.u16(VERSION);
        front.u16(0);
        front.u64(nonce.0);
        Ok(Writer {
            file,
            path,
            nonce,
            position: 0,
            number: 0,
            pending: front.finish(),
        })
    }

    async fn chunk(&mut self, kind: u8, data: &[u8]) -> Result<(), StorageError> {
        let mut fields = Encoder::with_capacity(CHUNK_HEADER_BYTES);
        fields.raw(&[kind, 0, 0, 0]);
        fields.count(data.len());
        fields.u32(self.number);
        let fields = fields.finish();
        let crc = chunk_crc(self.nonce, &fields, data);
        self.pending.extend_from_slice(&fields);
        self.pending.extend_from_slice(&crc.to_le_bytes());
        self.pending.extend_from_slice(data);
        self.number += 1;
        if self.pending.len() >= WRITE_BYTES {
            self.write().await?;
        }
        yield_if_needed().await;
        Ok(())
    }

    async fn write(&mut self) -> Result<(), StorageError> {
        let bytes = Buf::from(std::mem::take(&mut self.pending));
        let written = self.file.write_at(self.position, &bytes).await;
        written.map_err(|source| StorageError::disk(&self.path, source))?;
        self.position += bytes.len() as u64;
        Ok(())
    }

    async fn finish(mut self) -> Result<usize, StorageError> {
        self.chunk(END, &[]).await?;
        self.write().await?;
        let synced = self.file.datasync().await;
        synced.map_err(|source| StorageError::disk(&self.path, source))?;
        Ok(usize::try_from(self.position).expect("it came from memory"))
    }
}

/// Writes a new snapshot and replaces the current one. Returns its size.
///
/// # Errors
/// After [`StorageError::NoSpace`] the current snapshot is unchanged. After any other error the
/// journal must not be used.
pub(super) async fn replace(
    dir: &Path,
    nonce: Nonce,
    head: &Head,
    state: impl Iterator<Item = Vec<u8>>,
    entries: &Entries,
) -> Result<usize, StorageError> {
    let making = dir.join(SNAPSHOT_NEW);
    let written = async {
        let mut writer = Writer::create(making.clone(), nonce).await?;
        writer.chunk(HEAD, &encode_head(head)).await?;
        for piece in state {
            writer.chunk(STATE, &piece).await?;
        }
        for entry in entries.range(head.at.index + 1..u64::MAX) {
            writer.chunk(ENTRY, &encode_entry(entry)).await?;
        }
        writer.finish().await
    };
    let bytes = match written.await {
        Ok(bytes) => bytes,
        Err(error) => {
            // Free the space of the incomplete file. The first error is the one to report.
            let _ = disk::remove_file(&making).await;
            return Err(error);
        }
    };
    let path = dir.join(SNAPSHOT);
    let renamed = disk::rename(&making, &path).await;
    renamed.map_err(|source| StorageError::disk(&path, source))?;
    // Any error is fatal now, even a full disk, because the new snapshot may already be durable.
    let synced = disk::sync_dir(dir).await;
    synced.map_err(|source| StorageError::Disk { file: path, source })?;
    Ok(bytes)
}

pub(super) async fn remove_if_there(path: &Path) -> Result<(), StorageError> {
    match disk::remove_file(path).await {
        Err(DiskError::NotFound { .. }) => Ok(()),
        done => done.map_err(|source| StorageError::disk(path, source)),
    }
}

fn encode_head(head: &Head) -> Vec<u8> {
    let Head {
        floor,
        at,
        hard_state,
        label,
    } = head;
    let mut out = Encoder::default();
    for field in [
        floor.epoch,
        floor.position,
        floor.commit_id,
        floor.sequence,
        at.term,
        at.index,
        hard_state.term,
        hard_state.vote,
        hard_state.commit,
    ] {
        out.u64(field);
    }
    out.raw(label);
    out.finish()
}

fn decode_head(data: &[u8]) -> Result<Head, MalformedBytes> {
    let mut data = Decoder::new(data);
    Ok(Head {
        floor: WalPlace {
            epoch: data.u64()?,
            position: data.u64()?,
            commit_id: data.u64()?,
            sequence: data.u64()?,
        },
        at: EntryId {
            term: data.u64()?,
            index: data.u64()?,
        },
        hard_state: HardState {
            term: data.u64()?,
            vote: data.u64()?,
            commit: data.u64()?,
        },
        label: data.raw(data.left())?.to_vec(),
    })
}

fn encode_entry(entry: &Entry) -> Vec<u8> {
    let mut out = Encoder::with_capacity(16 + entry.data.len());
    out.u64(entry.id.term);
    out.u64(entry.id.index);
    out.raw(&entry.data);
    out.finish()
}

fn decode_entry(data: &[u8]) -> Result<Entry, MalformedBytes> {
    let mut data = Decoder::new(data);
    Ok(Entry {
        id: EntryId {
            term: data.u64()?,
            index: data.u64()?,
        },
        data: data.raw(data.left())?.to_vec(),
    })
}

/// Reads the snapshot of a journal.
///
/// # Errors
/// If the file is damaged, has another version, or cannot be read.
pub(super) async fn read(dir: &Path) -> Result<JournalSnapshot, StorageError> {
    let path = dir.join(SNAPSHOT);
    let bytes = disk::read_whole(&path).await;
    let bytes = bytes.map_err(|source| StorageError::disk(&path, source))?;
    decode(&bytes).map_err(|fault| match fault {
        Fault::OtherVersion(found) => StorageError::OtherVersion {
            file: path,
            found,
            supported: VERSION,
        },
        Fault::Corrupt(position, what) => StorageError::corrupt(&path, position as u64, what),
    })
}

#[derive(Debug, PartialEq, Eq)]
enum Fault {
    OtherVersion(u16),
    Corrupt(usize, &'static str),
}

fn decode(bytes: &Buf) -> Result<JournalSnapshot, Fault> {
    let mut front = Decoder::new(bytes);
    let (nonce, version) = match (front.u32(), front.u16(), front.u16(), front.u64()) {
        (Ok(MAGIC), Ok(version), Ok(0), Ok(nonce)) => (Nonce(nonce), version),
        _ => return Err(Fault::Corrupt(0, "it does not begin as a snapshot")),
    };
    if version != VERSION {
        return Err(Fault::OtherVersion(version));
    }
    let mut found: Option<JournalSnapshot> = None;
    let mut position = FRONT_BYTES;
    for number in 0.. {
        let corrupt = |what| Fault::Corrupt(position, what);
        let (kind, data) = chunk_at(bytes, position, number, nonce)
            .ok_or_else(|| corrupt("a chunk does not match its checksum"))?;
        let malformed = |_| corrupt("a chunk is malformed");
        let next = data.end;
        let content = bytes.get(data.clone()).unwrap_or_default();
        match (kind, &mut found) {
            (HEAD, None) => {
                let head = decode_head(content).map_err(malformed)?;
                let mut entries = Entries::after(head.at);
                entries.set_hard_state(head.hard_state).map_err(corrupt)?;
                found = Some(JournalSnapshot {
                    nonce,
                    head,
                    state: Vec::new(),
                    entries,
                    file_bytes: bytes.len(),
                });
            }
            (STATE, Some(snapshot)) => snapshot.state.push(bytes.slice(data)),
            (ENTRY, Some(snapshot)) => {
                let entry = decode_entry(content).map_err(malformed)?;
                snapshot.entries.restore(entry).map_err(corrupt)?;
            }
            (END, Some(_)) if next == bytes.len() => break,
            _ => return Err(corrupt("a chunk is in the wrong place")),
        }
        position = next;
    }
    found.ok_or(Fault::Corrupt(FRONT_BYTES, "it has no head"))
}

/// The chunk at `position`, if it has this number and a correct checksum.
fn chunk_at(
    bytes: &[u8],
    position: usize,
    number: u32,
    nonce: Nonce,
) -> Option<(u8, std::ops::Range<usize>)> {
    let fields = bytes.get(position..)?.get(..CHUNK_HEADER_BYTES)?;
    let (covered, crc) = fields.split_at_checked(CHUNK_HEADER_BYTES - 4)?;
    let mut decoder = Decoder::new(covered);
    let kind = *decoder.raw(4).ok()?.first()?;
    let length = usize::try_from(decoder.u32().ok()?).ok()?;
    let start = position + CHUNK_HEADER_BYTES;
    let data = start..start.checked_add(length)?;
    let content = bytes.get(data.clone())?;
    let holds =
        decoder.u32().ok()? == number && crc == chunk_crc(nonce, covered, content).to_le_bytes();
    holds.then_some((kind, data))
}

#[cfg(test)]
pub(super) fn no_bytes_break_it(bytes: &[u8]) -> bool {
    decode(&Buf::from(bytes.to_vec())).is_ok()
}
