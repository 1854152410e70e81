//! Adopted tables: WAL files that became tables, so that their batches are written only once.
//!
//! The batches stay where their commits wrote them. Behind the last commit follow the notes, a list
//! of runs, and the usual footer. All positions in the footer are those that a sorted table would
//! have, and the runs say where those bytes are in the file. So nothing outside this module reads
//! an adopted table differently. The crate's documentation describes the format.

use std::ops::Range;

use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;
use streambus_shards::{BLOCK_BYTES, Buf};

use super::footer::{BlockChecksum, Footer, IndexEntry, checksum};
use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::wal::record::{Nonce, batch_head, batch_is_intact, record_bytes};

mod index;
mod rebuild;

pub(crate) use self::index::{AdoptedIndex, AdoptedPart};
pub(crate) use self::rebuild::rebuild;

pub(super) const RUN_BYTES: usize = 28;
const SHADOW_BYTES: usize = 28;

/// Batches of one partition that are adjacent in a commit, or a block of notes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileRun {
    /// The base offset of its first batch. `None` for notes.
    pub(crate) offset: Option<Offset>,
    /// Its bytes, as positions of the table.
    pub(crate) bytes: Range<u64>,
    /// Its bytes in the file. The WAL's headers lie between its batches.
    pub(crate) in_file: Range<u64>,
    pub(crate) crc: u32,
}

impl FileRun {
    /// The blocks of the device that hold it.
    pub(crate) fn pages(&self) -> Range<u64> {
        let page = BLOCK_BYTES as u64;
        self.in_file.start / page * page..self.in_file.end.next_multiple_of(page)
    }

    /// Returns its batches, or its notes, from its bytes of the file. `None` if they are damaged.
    pub(crate) fn verified(&self, stored: &Buf, nonce: Nonce, id: u64) -> Option<Vec<Buf>> {
        if self.offset.is_none() {
            let holds = checksum(nonce, id, self.bytes.start, stored) == self.crc;
            return holds.then(|| vec![stored.clone()]);
        }
        let mut batches = Vec::new();
        let mut at = 0;
        while at < stored.len() {
            let size = BatchHeader::read(stored.get(at..)?)?.size_bytes;
            stored.get(at..at + size)?;
            batches.push(stored.slice(at..at + size));
            at += record_bytes(size);
        }
        if planted::on("skip-run-crc") {
            return Some(batches);
        }
        let bytes: u64 = batches.iter().map(|batch| batch.len() as u64).sum();
        let holds = bytes == self.bytes.end - self.bytes.start
            && batches_checksum(nonce, id, self.bytes.start, &batches) == self.crc
            && batches.iter().all(|batch| batch_is_intact(batch));
        holds.then_some(batches)
    }
}

/// The checksum of a run of batches. It covers their headers, whose own checksums cover the
/// records. So adopting a file reads none of its records.
fn batches_checksum<'a>(
    nonce: Nonce,
    id: u64,
    position: u64,
    batches: impl IntoIterator<Item = &'a Buf>,
) -> u32 {
    let mut running = BlockChecksum::new(nonce, id, position);
    for batch in batches {
        running.update(batch_head(batch));
    }
    running.finish()
}

/// A partition whose batches are in the file, but not in the table. When its records from `start`
/// on are deleted, these copies must go too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shadow {
    pub(crate) key: PartitionKey,
    pub(crate) start: Offset,
}

/// Where the bytes of an adopted table are. It is read when the table is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RunList {
    /// By position in the table, without gaps.
    pub(crate) runs: Vec<FileRun>,
    pub(crate) shadows: Vec<Shadow>,
}

impl RunList {
    /// The runs that have bytes in this range of the table.
    pub(crate) fn within(&self, bytes: &Range<u64>) -> &[FileRun] {
        let first = self
            .runs
            .partition_point(|run| run.bytes.end <= bytes.start);
        let end = self.runs.partition_point(|run| run.bytes.start < bytes.end);
        self.runs.get(first..end).unwrap_or_default()
    }

    /// Gives each run an entry of the index, so that a repair loses only the damaged runs.
    pub(crate) fn refine(&self, footer: &mut Footer) {
        for part in &mut footer.parts {
            let entry = |run: &FileRun| {
                Some(IndexEntry {
                    offset: run.offset?,
                    position: run.bytes.start,
                    max_timestamp: part.max_timestamp,
                })
            };
            let runs = self.within(&(part.position..part.position + part.bytes));
            part.index = runs.iter().filter_map(entry).collect();
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let length =
            |range: &Range<u64>| u32::try_from(range.end - range.start).expect("in a commit");
        let mut encoder = Encoder::with_capacity(8 + self.runs.len() * RUN_BYTES);
        encoder.count(self.runs.len());
        for run in &self.runs {
            encoder.i64(run.offset.map_or(-1, |offset| offset.0));
            encoder.u32(length(&run.bytes));
            encoder.u64(run.in_file.start);
            encoder.u32(length(&run.in_file));
            encoder.u32(run.crc);
        }
        encoder.count(self.shadows.len());
        for shadow in &self.shadows {
            encoder.raw(&shadow.key.topic.0);
            encoder.i32(shadow.key.index);
            encoder.i64(shadow.start.0);
        }
        encoder.finish()
    }

    /// Decodes a list, and checks that it fits its footer. The caller has checked its CRC.
    pub(crate) fn decode(bytes: &[u8], footer: &Footer) -> Result<RunList, MalformedBytes> {
        let data_end = footer.run_list.ok_or(MalformedBytes)?.position;
        let mut decoder = Decoder::new(bytes);
        let mut list = RunList::default();
        let mut position = 0;
        for _ in 0..decoder.count(RUN_BYTES)? {
            let offset = Some(Offset(decoder.i64()?)).filter(|offset| offset.0 >= 0);
            let length = u64::from(decoder.u32()?);
            let start = decoder.u64()?;
            let stored = u64::from(decoder.u32()?);
            let is_sized = stored == length || (stored > length && offset.is_some());
            let fits = position < footer.data_bytes
                && position + length <= footer.block_at(position).end
                && start.saturating_add(stored) <= data_end;
            if length == 0 || !is_sized || !fits {
                return Err(MalformedBytes);
            }
            list.runs.push(FileRun {
                offset,
                bytes: position..position + length,
                in_file: start..start + stored,
                crc: decoder.u32()?,
            });
            position += length;
        }
        for _ in 0..decoder.count(SHADOW_BYTES)? {
            let topic = TopicId(decoder.uuid()?);
            let index = decoder.i32()?;
            list.shadows.push(Shadow {
                key: PartitionKey { topic, index },
                start: Offset(decoder.i64()?),
            });
        }
        decoder.finish()?;
        (position == footer.data_bytes)
            .then_some(list)
            .ok_or(MalformedBytes)
    }
}

/// The ranges of the file to read for these runs, and where each run is in what they return. Runs
/// on adjacent pages share a range.
pub(crate) fn plan_reads<'a>(
    runs: impl IntoIterator<Item = &'a FileRun>,
) -> (Vec<Range<u64>>, Vec<Range<usize>>) {
    let mut ranges = Vec::<Range<u64>>::new();
    let mut places = Vec::new();
    let mut read_bytes = 0;
    for run in runs {
        let pages = run.pages();
        let reaches = |last: &&mut Range<u64>| {
            (last.start..=last.end).contains(&pages.start) && last.end <= pages.end
        };
        if let Some(last) = ranges.last_mut().filter(reaches) {
            read_bytes += pages.end - last.end;
            last.end = pages.end;
        } else {
            read_bytes += pages.end - pages.start;
            ranges.push(pages.clone());
        }
        let place = |at: u64| usize::try_from(read_bytes - (pages.end - at)).expect("it is read");
        places.push(place(run.in_file.start)..place(run.in_file.end));
    }
    (ranges, places)
}

#[cfg(test)]
mod tests;
