//! Computes what is appended to a WAL file to make it a table. Without I/O.

use streambus_proto::partition::PartitionKey;
use streambus_proto::records::AbortedTransaction;
use streambus_shards::{BLOCK_BYTES, Buf, BufMut};

use super::{FileRun, RunList, Shadow, batches_checksum};
use crate::config::LaneConfig;
use crate::memtable::MemBatch;
use crate::table::footer::{
    ADOPTED_VERSION, Footer, IndexEntry, RunListPlace, TablePart, Trailer, checksum,
};
use crate::table::notes::{Epochs, Notes, ProducerState, encode_aborted};
use crate::table::writer::WRITE_BYTES;
use crate::wal::placement::CommitRun;
use crate::wal::record::{Nonce, record_bytes};

/// The batches of a partition in the file, with their notes.
#[derive(Clone, Copy)]
pub(crate) struct AdoptedPart<'a> {
    pub(crate) key: PartitionKey,
    /// At least one.
    pub(crate) batches: &'a [MemBatch],
    /// Where they are.
    pub(crate) runs: &'a [CommitRun],
    pub(crate) epochs: &'a Epochs,
    pub(crate) producers: Option<&'a ProducerState>,
    pub(crate) aborted: &'a [AbortedTransaction],
}

/// The end of an adopted table. Parts must be added in the order of their partitions.
pub(crate) struct AdoptedIndex {
    nonce: Nonce,
    stride_bytes: u64,
    footer: Footer,
    list: RunList,
    /// The position in the file behind the last commit.
    position: u64,
    /// The bytes from there on: how many were taken, and the others.
    taken_bytes: u64,
    appended: Vec<u8>,
    /// The producers and the aborted transactions of the last part that are not appended yet.
    notes: [Buf; 2],
}

impl AdoptedIndex {
    pub(crate) fn new(nonce: Nonce, id: u64, position: u64, config: &LaneConfig) -> AdoptedIndex {
        assert!(
            position.is_multiple_of(BLOCK_BYTES as u64),
            "within a commit"
        );
        AdoptedIndex {
            nonce,
            stride_bytes: config.read_stride_bytes,
            footer: Footer {
                id,
                block_bytes: config.block_bytes,
                data_bytes: 0,
                block_crcs: Vec::new(),
                parts: Vec::new(),
                run_list: None,
            },
            list: RunList::default(),
            position,
            taken_bytes: 0,
            appended: Vec::new(),
            notes: [Buf::empty(), Buf::empty()],
        }
    }

    /// Then call [`AdoptedIndex::next_write`] until it returns `None`.
    pub(crate) fn add(&mut self, part: AdoptedPart<'_>) {
        let ends = part.batches.first().zip(part.batches.last());
        let (first, last) = ends.expect("an adopted part has batches");
        let sorted = self
            .footer
            .parts
            .last()
            .is_none_or(|last| last.key < part.key);
        assert!(sorted, "partitions out of order in a table");
        let position = self.footer.data_bytes;
        let mut index = Vec::new();
        let mut rest = part.batches;
        for run in part.runs {
            let (batches, later) = rest.split_at(run.batches as usize);
            self.add_batches(batches, run.position.into(), &mut index);
            rest = later;
        }
        assert!(rest.is_empty(), "batches without a place in the file");
        let state = part
            .producers
            .map_or_else(Buf::empty, |state| state.bytes.clone());
        let count = |count: usize| u32::try_from(count).expect("notes stay below 4 GiB");
        let times = index.iter().map(|entry| entry.max_timestamp);
        let mut added = TablePart {
            key: part.key,
            start: first.base_offset,
            end: last.last_offset.next(),
            position,
            bytes: self.footer.data_bytes - position,
            max_timestamp: times.fold(first.max_timestamp, i64::max),
            index,
            filters: Vec::new(),
            segment_starts: None,
            epochs: part.epochs.clone(),
            notes: Notes {
                producers_at: part.producers.map(|state| state.offset),
                producers_bytes: count(state.len()),
                aborted_count: count(part.aborted.len()),
            },
        };
        added.thin(self.stride_bytes);
        self.footer.parts.push(added);
        let left = std::mem::replace(
            &mut self.notes,
            [state, encode_aborted(part.aborted).into()],
        );
        assert!(
            left.iter().all(|notes| notes.is_empty()),
            "notes are left out"
        );
    }

    /// Adds adjacent batches as runs of up to a block, so that damage costs few of them.
    fn add_batches(&mut self, batches: &[MemBatch], mut at: u64, index: &mut Vec<IndexEntry>) {
        let mut rest = batches;
        while let Some(first) = rest.first() {
            let position = self.footer.data_bytes;
            let mut bytes = 0;
            let mut count = 0;
            let mut in_file = at..at;
            for size in rest.iter().map(|batch| batch.bytes.len()) {
                if count > 0 && bytes + size > self.footer.block_bytes {
                    break;
                }
                (bytes, count, in_file.end) = (bytes + size, count + 1, at + size as u64);
                at += record_bytes(size) as u64;
            }
            assert!(in_file.end <= self.position, "a batch behind the commits");
            let (run, later) = rest.split_at(count);
            let times = run.iter().map(|batch| batch.max_timestamp);
            index.push(IndexEntry {
                offset: first.base_offset,
                position,
                max_timestamp: times.fold(first.max_timestamp, i64::max),
            });
            self.footer.data_bytes += bytes as u64;
            let run = run.iter().map(|batch| &batch.bytes);
            self.list.runs.push(FileRun {
                offset: Some(first.base_offset),
                bytes: position..self.footer.data_bytes,
                in_file,
                crc: batches_checksum(self.nonce, self.footer.id, position, run),
            });
            rest = later;
        }
    }

    /// Appends notes of the last part, and returns the next bytes of the file once they fill a
    /// write. The producers of a busy lane have many megabytes, which is too much for one step.
    pub(crate) fn next_write(&mut self) -> Option<Buf> {
        while self.appended.len() < WRITE_BYTES {
            let position = self.footer.data_bytes;
            let at = self.end();
            let first = self.appended.len();
            for notes in &mut self.notes {
                let room = first + self.footer.block_bytes - self.appended.len();
                let count = notes.len().min(room);
                self.appended.extend_from_slice(&notes.slice(0..count));
                *notes = notes.slice(count..notes.len());
            }
            let block = self.appended.get(first..).filter(|it| !it.is_empty())?;
            self.footer.data_bytes += block.len() as u64;
            self.list.runs.push(FileRun {
                offset: None,
                bytes: position..self.footer.data_bytes,
                in_file: at..self.end(),
                crc: checksum(self.nonce, self.footer.id, position, block),
            });
        }
        Some(self.take(WRITE_BYTES))
    }

    /// Takes the first appended bytes, padded to whole blocks.
    fn take(&mut self, count: usize) -> Buf {
        let mut aligned = BufMut::with_capacity(count);
        aligned.extend_from_slice(self.appended.drain(..count).as_slice());
        aligned.put_zeros(count.next_multiple_of(BLOCK_BYTES) - count);
        self.taken_bytes += count as u64;
        aligned.freeze()
    }

    /// Returns the last bytes of the file.
    pub(crate) fn finish(mut self, shadows: Vec<Shadow>) -> Buf {
        assert!(!self.footer.parts.is_empty(), "a table of nothing");
        assert!(
            self.notes.iter().all(|notes| notes.is_empty()),
            "notes are left out"
        );
        self.list.shadows = shadows;
        let (position, bytes, crc) = self.append(&self.list.encode());
        self.footer.run_list = Some(RunListPlace {
            position,
            bytes,
            crc,
        });
        let (footer_position, footer_bytes, footer_crc) = self.append(&self.footer.encode());
        let trailer = Trailer {
            version: ADOPTED_VERSION,
            id: self.footer.id,
            footer_position,
            footer_bytes,
            footer_crc,
        };
        self.append(&trailer.encode(self.nonce));
        self.take(self.appended.len())
    }

    /// Appends bytes in a new block. Returns their position, their length and their checksum.
    fn append(&mut self, bytes: &[u8]) -> (u64, u32, u32) {
        let padded = self.appended.len().next_multiple_of(BLOCK_BYTES);
        self.appended.resize(padded, 0);
        let position = self.end();
        self.appended.extend_from_slice(bytes);
        let length = u32::try_from(bytes.len()).expect("footers stay below 4 GiB");
        (
            position,
            length,
            checksum(self.nonce, self.footer.id, position, bytes),
        )
    }

    fn end(&self) -> u64 {
        self.position + self.taken_bytes + self.appended.len() as u64
    }
}
