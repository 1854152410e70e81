//! The end of a table file: the footer, with the checksums of blocks and the partitions with their
//! indexes, and the trailer, which has the position of the footer. The crate's documentation
//! describes the format.

use std::ops::Range;

use crc32fast::Hasher;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::PartitionKey;

use super::filter::{PAGE_UNIT_BYTES, PROBES_MAX, SEGMENT_ENTRIES, pages_of};
use super::notes::{Epochs, Notes};
use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::wal::record::{BLOCK_BYTES, Nonce};

/// The version of the format that this build writes. It also reads version 1, which has no filters,
/// and version 2, which has no notes.
pub(crate) const TABLE_VERSION: u16 = 3;
/// The version of adopted tables.
pub(crate) const ADOPTED_VERSION: u16 = 4;
const VERSION_BEFORE_FILTERS: u16 = 1;
const VERSION_BEFORE_NOTES: u16 = 2;
/// The size of the trailer. It has its own block at the end of the file.
pub(crate) const TRAILER_BYTES: usize = 64;

const TABLE_MAGIC: u32 = u32::from_le_bytes(*b"SBTB");
const CRC_POSITION: usize = TRAILER_BYTES - 4;
const INDEX_ENTRY_BYTES: usize = 24;
const PARTITION_BYTES_MIN: usize = 64;
const FILTER_BYTES: usize = 24;
const EPOCH_BYTES: usize = 12;

/// The position of some batches of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    /// The base offset of the batch at `position`.
    pub(crate) offset: Offset,
    /// The position in the table.
    pub(crate) position: u64,
    /// The largest timestamp of the batches before the next entry.
    pub(crate) max_timestamp: i64,
}

/// A Bloom filter for the keys in some segments of a part: see the module `filter`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyFilter {
    /// The first of its segments. The others follow.
    pub(crate) first_segment: u32,
    pub(crate) segments: u32,
    /// Its position in the table. Filters are after all parts.
    pub(crate) position: u64,
    pub(crate) bytes: u32,
    /// The number of bits for each entry.
    pub(crate) probes: u32,
}

/// A partition's contiguous part of a table.
///
/// A part without batches has an empty index, and `start` equals `end`. It only has the state of
/// the producers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TablePart {
    pub(crate) key: PartitionKey,
    /// The base offset of its first batch.
    pub(crate) start: Offset,
    /// The offset after its last batch.
    pub(crate) end: Offset,
    /// The position of its first batch.
    pub(crate) position: u64,
    /// The size of its batches.
    pub(crate) bytes: u64,
    pub(crate) max_timestamp: i64,
    /// An entry for some of the batches, always including the first, by offset.
    pub(crate) index: Vec<IndexEntry>,
    /// The filters, by segment. Segments without a filter may contain any key.
    pub(crate) filters: Vec<KeyFilter>,
    /// The positions of the filters' segments, if the index no longer shows them.
    pub(crate) segment_starts: Option<Box<[u64]>>,
    /// The leader epochs of its batches, each with its first offset. Empty in tables of earlier
    /// versions.
    pub(crate) epochs: Epochs,
    /// The notes after its batches.
    pub(crate) notes: Notes,
}

impl TablePart {
    /// The size of its batches and notes.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.bytes + self.notes.bytes()
    }

    /// The size of the batches before `end`. No batch may contain `end` after its first record.
    /// Counts a whole stride of the index if `end` is within one.
    pub(crate) fn bytes_before(&self, end: Offset) -> u64 {
        if end >= self.end {
            return self.bytes;
        }
        let (at, _) = self.index_before(Offset(end.0 - 1));
        self.stride_end(at) - self.position
    }

    /// The last index entry at or before `offset`, and its number.
    pub(crate) fn index_before(&self, offset: Offset) -> (usize, IndexEntry) {
        let after = self.index.partition_point(|entry| entry.offset <= offset);
        let at = after.saturating_sub(1);
        (
            at,
            *self
                .index
                .get(at)
                .expect("a part has at least one index entry"),
        )
    }

    /// Joins entries of the index, as long as their stride has at most `stride_bytes`.
    pub(crate) fn thin(&mut self, stride_bytes: u64) {
        let is_keyed = !self.filters.is_empty();
        if is_keyed {
            let firsts = self.index.iter().step_by(SEGMENT_ENTRIES);
            self.segment_starts = Some(firsts.map(|entry| entry.position).collect());
        }
        let mut thinned: Vec<IndexEntry> = Vec::new();
        for (at, entry) in self.index.iter().enumerate() {
            // Key compaction takes the time of the first entry for the age of the part.
            let may_join = !is_keyed || at != 1;
            match thinned.last_mut().filter(|_| may_join) {
                Some(last) if self.stride_end(at) - last.position <= stride_bytes => {
                    last.max_timestamp = last.max_timestamp.max(entry.max_timestamp);
                }
                _ => thinned.push(*entry),
            }
        }
        thinned.shrink_to_fit();
        self.index = thinned;
    }

    /// The number of segments. Each has [`SEGMENT_ENTRIES`] entries of the index on disk.
    pub(crate) fn segments(&self) -> u32 {
        let listed = self.segment_starts.as_ref().map(|starts| starts.len());
        let segments = listed.unwrap_or(self.index.len().div_ceil(SEGMENT_ENTRIES));
        u32::try_from(segments).expect("an index has fewer than 2^32 entries")
    }

    /// The range of a segment in the table.
    pub(crate) fn segment_range(&self, segment: u32) -> Range<u64> {
        if let Some(starts) = &self.segment_starts {
            let start = |at: u32| starts.get(at as usize).copied();
            let end = start(segment + 1).unwrap_or(self.position + self.bytes);
            return start(segment).expect("a segment of the part")..end;
        }
        let first = segment as usize * SEGMENT_ENTRIES;
        let start = self.index.get(first).map(|entry| entry.position);
        let start = start.expect("a segment of the part");
        let last = (first + SEGMENT_ENTRIES).min(self.index.len()) - 1;
        start..self.stride_end(last)
    }

    /// The position after the batches of index entry `at`.
    pub(crate) fn stride_end(&self, at: usize) -> u64 {
        self.index
            .get(at + 1)
            .map_or(self.position + self.bytes, |entry| entry.position)
    }
}

/// Where the run list of an adopted table is in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunListPlace {
    pub(crate) position: u64,
    pub(crate) bytes: u32,
    pub(crate) crc: u32,
}

/// The content of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Footer {
    pub(crate) id: u64,
    pub(crate) block_bytes: usize,
    /// The size of batches, notes and filters, without the padding after them.
    pub(crate) data_bytes: u64,
    /// The checksums of the blocks of `block_bytes`. The last block may be shorter.
    pub(crate) block_crcs: Vec<u32>,
    /// Sorted by partition.
    pub(crate) parts: Vec<TablePart>,
    /// Only adopted tables have one. It has their checksums. A merged index has the sums of its
    /// members' positions and sizes here.
    pub(crate) run_list: Option<RunListPlace>,
}

impl Footer {
    /// The block with this position: the least that can be read. In an adopted table, each stride
    /// of the index is a block.
    pub(crate) fn block_at(&self, position: u64) -> Range<u64> {
        let block = self.block_bytes as u64;
        let within = |all: Range<u64>| {
            let start = position - (position - all.start) % block;
            start..all.end.min(start + block)
        };
        if self.run_list.is_none() {
            return within(0..self.data_bytes);
        }
        let end = |part: &TablePart| part.position + part.stored_bytes();
        let at = self.parts.partition_point(|part| end(part) <= position);
        let part = self.parts.get(at).expect("a position within the data");
        if position >= part.position + part.bytes {
            return within(part.position + part.bytes..end(part));
        }
        let at = part
            .index
            .partition_point(|entry| entry.position <= position)
            - 1;
        part.index.get(at).expect("just found").position..part.stride_end(at)
    }

    /// The parts of a partition. Only a merged index may have more than one.
    pub(crate) fn parts_of(&self, key: PartitionKey) -> &[TablePart] {
        let first = self.parts.partition_point(|part| part.key < key);
        let end = self.parts.partition_point(|part| part.key <= key);
        self.parts.get(first..end).unwrap_or_default()
    }

    /// The size of all parts, without the filters.
    pub(crate) fn part_bytes(&self) -> u64 {
        self.parts
            .last()
            .map_or(0, |last| last.position + last.stored_bytes())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let index: usize = self.parts.iter().map(|part| part.index.len()).sum();
        let bytes = 64 + self.block_crcs.len() * 4 + self.parts.len() * 144 + index * 24;
        let mut encoder = Encoder::with_capacity(bytes);
        encoder.u64(self.id);
        encoder.count(self.block_bytes);
        encoder.u64(self.data_bytes);
        encoder.count(self.block_crcs.len());
        for crc in &self.block_crcs {
            encoder.u32(*crc);
        }
        encoder.count(self.parts.len());
        for part in &self.parts {
            encode_part(&mut encoder, part);
        }
        if let Some(list) = self.run_list {
            encoder.u64(list.position);
            encoder.u32(list.bytes);
            encoder.u32(list.crc);
        }
        encoder.finish()
    }

    /// Decodes a footer and checks that it is consistent. The caller has checked its CRC.
    pub(crate) fn decode(bytes: &[u8], version: u16) -> Result<Footer, MalformedBytes> {
        let footer = Footer::fields(bytes, version)?;
        let is_sorted = footer.parts.is_sorted_by(|one, next| one.key < next.key);
        (is_sorted && footer.agrees())
            .then_some(footer)
            .ok_or(MalformedBytes)
    }

    /// The same for the footer of a merged index, in which a partition may have several parts.
    pub(crate) fn decode_merged(bytes: &[u8]) -> Result<Footer, MalformedBytes> {
        let footer = Footer::fields(bytes, ADOPTED_VERSION)?;
        let parts = &footer.parts;
        let is_sorted =
            parts.is_sorted_by(|one, next| (one.key, one.end) <= (next.key, next.start));
        (is_sorted && parts.iter().all(|part| part.bytes > 0) && footer.agrees())
            .then_some(footer)
            .ok_or(MalformedBytes)
    }

    fn fields(bytes: &[u8], version: u16) -> Result<Footer, MalformedBytes> {
        let mut decoder = Decoder::new(bytes);
        let id = decoder.u64()?;
        let block_bytes = usize::try_from(decoder.u32()?).map_err(|_| MalformedBytes)?;
        let data_bytes = decoder.u64()?;
        let blocks = decoder.count(4)?;
        let block_crcs = (0..blocks)
            .map(|_| decoder.u32())
            .collect::<Result<Vec<_>, _>>()?;
        let parts = decoder.count(PARTITION_BYTES_MIN)?;
        let parts = (0..parts)
            .map(|_| decode_part(&mut decoder, version))
            .collect::<Result<Vec<_>, _>>()?;
        let run_list = match version {
            ADOPTED_VERSION => Some(RunListPlace {
                position: decoder.u64()?,
                bytes: decoder.u32()?,
                crc: decoder.u32()?,
            }),
            _ => None,
        };
        decoder.finish()?;
        Ok(Footer {
            id,
            block_bytes,
            data_bytes,
            block_crcs,
            parts,
            run_list,
        })
    }

    fn agrees(&self) -> bool {
        let aligned = self.block_bytes > 0 && self.block_bytes.is_multiple_of(BLOCK_BYTES);
        let is_covered = || match self.run_list {
            None => self.data_bytes.div_ceil(self.block_bytes as u64) == self.blocks(),
            Some(list) => {
                list.position.is_multiple_of(BLOCK_BYTES as u64)
                    && self.parts.iter().all(|part| part.filters.is_empty())
            }
        };
        if !aligned || !is_covered() {
            return false;
        }
        let mut end = 0;
        for part in &self.parts {
            let first = part
                .index
                .first()
                .map(|entry| (entry.offset, entry.position));
            let mut steps = part.index.iter().zip(part.index.iter().skip(1));
            let indexed = steps
                .all(|(entry, next)| entry.offset < next.offset && entry.position < next.position);
            let batches_end = part.position.checked_add(part.bytes);
            let last = part.index.last().map(|entry| entry.position);
            let has_batches = part.start < part.end
                && first == Some((part.start, part.position))
                && last < batches_end;
            let is_empty = part.start == part.end && part.bytes == 0 && part.index.is_empty();
            if part.position != end || !(has_batches || is_empty) || !indexed {
                return false;
            }
            end = match batches_end.and_then(|end| end.checked_add(part.notes.bytes())) {
                Some(end) => end,
                None => return false,
            };
        }
        self.filters_follow(end)
    }

    /// Whether the filters are consecutive from `end` to the end of the data.
    fn filters_follow(&self, mut end: u64) -> bool {
        for part in &self.parts {
            let mut segment = 0;
            for filter in &part.filters {
                let last = filter.first_segment.checked_add(filter.segments);
                let covers = filter.first_segment >= segment
                    && filter.segments > 0
                    && last.is_some_and(|last| last <= part.segments());
                let (pages, page_bytes) = pages_of(filter.bytes as usize);
                let whole = page_bytes > 0
                    && page_bytes.is_multiple_of(PAGE_UNIT_BYTES)
                    && pages * page_bytes == filter.bytes as usize;
                let probes = (1..=PROBES_MAX).contains(&filter.probes);
                if !covers || !whole || !probes || filter.position != end {
                    return false;
                }
                segment = filter.first_segment + filter.segments;
                end = match end.checked_add(u64::from(filter.bytes)) {
                    Some(end) => end,
                    None => return false,
                };
            }
        }
        end == self.data_bytes
    }

    fn blocks(&self) -> u64 {
        self.block_crcs.len() as u64
    }
}

fn encode_part(encoder: &mut Encoder, part: &TablePart) {
    encoder.raw(&part.key.topic.0);
    encoder.i32(part.key.index);
    encoder.i64(part.start.0);
    encoder.i64(part.end.0);
    encoder.u64(part.position);
    encoder.u64(part.bytes);
    encoder.i64(part.max_timestamp);
    encoder.count(part.index.len());
    for entry in &part.index {
        encoder.i64(entry.offset.0);
        encoder.u64(entry.position);
        encoder.i64(entry.max_timestamp);
    }
    encoder.count(part.filters.len());
    for filter in &part.filters {
        encoder.u32(filter.first_segment);
        encoder.u32(filter.segments);
        encoder.u64(filter.position);
        encoder.u32(filter.bytes);
        encoder.u32(filter.probes);
    }
    encoder.count(part.epochs.len());
    for (leader_epoch, start) in &part.epochs {
        encoder.i32(leader_epoch.0);
        encoder.i64(start.0);
    }
    let Notes {
        producers_at,
        producers_bytes,
        aborted_count,
    } = part.notes;
    encoder.i64(producers_at.map_or(-1, |offset| offset.0));
    encoder.u32(producers_bytes);
    encoder.u32(aborted_count);
}

fn decode_part(decoder: &mut Decoder<'_>, version: u16) -> Result<TablePart, MalformedBytes> {
    let key = PartitionKey {
        topic: TopicId(decoder.uuid()?),
        index: decoder.i32()?,
    };
    let start = Offset(decoder.i64()?);
    let end = Offset(decoder.i64()?);
    let position = decoder.u64()?;
    let bytes = decoder.u64()?;
    let max_timestamp = decoder.i64()?;
    let entries = decoder.count(INDEX_ENTRY_BYTES)?;
    let mut index = Vec::with_capacity(entries);
    for _ in 0..entries {
        let offset = Offset(decoder.i64()?);
        let position = decoder.u64()?;
        let max_timestamp = decoder.i64()?;
        index.push(IndexEntry {
            offset,
            position,
            max_timestamp,
        });
    }
    let filters = match version {
        VERSION_BEFORE_FILTERS => 0,
        _ => decoder.count(FILTER_BYTES)?,
    };
    let mut decode_filter = || -> Result<KeyFilter, MalformedBytes> {
        Ok(KeyFilter {
            first_segment: decoder.u32()?,
            segments: decoder.u32()?,
            position: decoder.u64()?,
            bytes: decoder.u32()?,
            probes: decoder.u32()?,
        })
    };
    let filters = (0..filters)
        .map(|_| decode_filter())
        .collect::<Result<Vec<_>, _>>()?;
    let mut epochs = Epochs::new();
    let mut notes = Notes::default();
    if version > VERSION_BEFORE_NOTES {
        let count = decoder.count(EPOCH_BYTES)?;
        epochs.reserve_exact(count);
        for _ in 0..count {
            epochs.push((LeaderEpoch(decoder.i32()?), Offset(decoder.i64()?)));
        }
        let producers_at = decoder.i64()?;
        notes = Notes {
            producers_at: (producers_at >= 0).then_some(Offset(producers_at)),
            producers_bytes: decoder.u32()?,
            aborted_count: decoder.u32()?,
        };
    }
    Ok(TablePart {
        key,
        start,
        end,
        position,
        bytes,
        max_timestamp,
        index,
        filters,
        segment_starts: None,
        epochs,
        notes,
    })
}

/// The trailer, in the last block of a table. It has the position and the checksum of the footer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Trailer {
    /// The version of the table's format.
    pub(crate) version: u16,
    pub(crate) id: u64,
    pub(crate) footer_position: u64,
    pub(crate) footer_bytes: u32,
    pub(crate) footer_crc: u32,
}

/// The result of decoding the last block of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrailerRead {
    Valid(Trailer),
    /// A valid trailer with a version that this build does not read.
    OtherVersion(u16),
    Invalid,
}

impl Trailer {
    pub(crate) fn encode(&self, nonce: Nonce) -> [u8; TRAILER_BYTES] {
        let mut encoder = Encoder::with_capacity(TRAILER_BYTES);
        encoder.u32(TABLE_MAGIC);
        encoder.u16(self.version);
        encoder.u16(0);
        encoder.u64(self.id);
        encoder.u64(self.footer_position);
        encoder.u32(self.footer_bytes);
        encoder.u32(self.footer_crc);
        encoder.raw(&[0; CRC_POSITION - 32]);
        let fields = encoder.finish();
        let crc = checksum(nonce, self.id, 0, &fields);
        let mut bytes = [0; TRAILER_BYTES];
        for (to, from) in bytes
            .iter_mut()
            .zip(fields.iter().chain(&crc.to_le_bytes()))
        {
            *to = *from;
        }
        bytes
    }

    pub(crate) fn decode(block: &[u8], nonce: Nonce, id: u64) -> TrailerRead {
        let Some(bytes) = block.first_chunk::<TRAILER_BYTES>() else {
            return TrailerRead::Invalid;
        };
        let (fields, stored) = bytes.split_at(CRC_POSITION);
        if checksum(nonce, id, 0, fields).to_le_bytes() != *stored {
            return TrailerRead::Invalid;
        }
        match Trailer::fields(fields) {
            Ok(trailer)
                if !(VERSION_BEFORE_FILTERS..=ADOPTED_VERSION).contains(&trailer.version) =>
            {
                TrailerRead::OtherVersion(trailer.version)
            }
            Ok(trailer) if trailer.id == id => TrailerRead::Valid(trailer),
            _ => TrailerRead::Invalid,
        }
    }

    fn fields(bytes: &[u8]) -> Result<Trailer, MalformedBytes> {
        let mut decoder = Decoder::new(bytes);
        if decoder.u32()? != TABLE_MAGIC {
            return Err(MalformedBytes);
        }
        let version = decoder.u16()?;
        decoder.u16()?;
        Ok(Trailer {
            version,
            id: decoder.u64()?,
            footer_position: decoder.u64()?,
            footer_bytes: decoder.u32()?,
            footer_crc: decoder.u32()?,
        })
    }
}

/// The checksum of `bytes` at `position` of table `id`. It includes the lane, the table, the
/// position and the length, so the same bytes in another place do not match.
pub(crate) fn checksum(nonce: Nonce, id: u64, position: u64, bytes: &[u8]) -> u32 {
    let mut running = BlockChecksum::new(nonce, id, position);
    running.update(bytes);
    running.finish()
}

/// Computes a [`checksum`] in several steps.
#[derive(Debug, Clone)]
pub(crate) struct BlockChecksum {
    hasher: Hasher,
    bytes: u64,
}

impl BlockChecksum {
    pub(crate) fn new(nonce: Nonce, id: u64, position: u64) -> BlockChecksum {
        let mut hasher = Hasher::new();
        hasher.update(&nonce.0.to_le_bytes());
        hasher.update(&id.to_le_bytes());
        hasher.update(&position.to_le_bytes());
        BlockChecksum { hasher, bytes: 0 }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn finish(mut self) -> u32 {
        self.hasher.update(&self.bytes.to_le_bytes());
        self.hasher.finalize()
    }
}
