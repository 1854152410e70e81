//! Merged indexes: several adopted tables that the lane sees as one table, without a copy.
//!
//! Each partition of a table takes memory. A merge of the tables would free it, but writes all
//! batches again. A merged index has the footer that such a merge would write, and a list of runs
//! that points into the unchanged tables, its members. Only the footer stays in memory. The list is
//! read page by page, and the runs of a partition are adjacent in it.
//!
//! The file is derived from the members, and no manifest names it. It also has a copy of each
//! member's footer, so damage of either one costs nothing. `builder` computes the file, and
//! `reader` reads it. The crate's documentation describes the format.

use std::cell::OnceCell;
use std::ops::Range;

use streambus_proto::ids::Offset;

use super::adopted::FileRun;
use super::footer::{Footer, checksum};
use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::manifest::TableEntry;
use crate::merge::INDEX_MEMBERS_MAX;
use crate::wal::record::{BLOCK_BYTES, Nonce};

mod builder;
mod reader;
mod remainder;

pub(crate) use self::builder::IndexBuilder;
pub(crate) use self::reader::PageCache;

const MAGIC: u32 = u32::from_le_bytes(*b"SBIX");
/// The version of the format. It needs cluster version 6.
const VERSION: u16 = 1;
const MEMBER_BYTES: usize = 64;
const RUN_BYTES: usize = 32;
/// A page is one block: a count, the runs, and a checksum.
const PAGE_RUNS: usize = (BLOCK_BYTES - 8) / RUN_BYTES;
const PAGE_CRC_POSITION: usize = BLOCK_BYTES - 4;
const _: () = assert!(INDEX_MEMBERS_MAX <= u64::BITS as usize);

/// Bytes of the file that begin with a block, and their checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct IndexSection {
    position: u64,
    bytes: u32,
    crc: u32,
}

impl IndexSection {
    fn encode(self, encoder: &mut Encoder) {
        encoder.u64(self.position);
        encoder.u32(self.bytes);
        encoder.u32(self.crc);
    }

    /// Decodes a section that ends within the first `end` bytes of the file.
    fn decode(decoder: &mut Decoder<'_>, end: u64) -> Result<IndexSection, MalformedBytes> {
        let section = IndexSection {
            position: decoder.u64()?,
            bytes: decoder.u32()?,
            crc: decoder.u32()?,
        };
        let fits = section.position.saturating_add(section.bytes.into()) <= end;
        let is_aligned = section.position.is_multiple_of(BLOCK_BYTES as u64);
        (fits && is_aligned && section.bytes > 0)
            .then_some(section)
            .ok_or(MalformedBytes)
    }

    fn blocks(self) -> Range<u64> {
        let end = self.position + u64::from(self.bytes);
        self.position..end.next_multiple_of(BLOCK_BYTES as u64)
    }
}

/// An adopted table that is read through a merged index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IndexMember {
    /// Its entry in the manifest when the index was written. No part was replaced or truncated.
    pub(crate) entry: TableEntry,
    /// As in its footer.
    pub(crate) data_bytes: u64,
    pub(crate) block_bytes: u32,
    /// The copy of its footer.
    footer: IndexSection,
}

impl IndexMember {
    fn encode(&self, encoder: &mut Encoder) {
        encoder.u64(self.entry.id);
        encoder.u64(self.entry.file_bytes);
        encoder.u64(self.entry.sequence_end);
        encoder.u32(self.entry.merges);
        encoder.i64(self.entry.written_ms.unwrap_or(-1));
        encoder.u64(self.data_bytes);
        encoder.u32(self.block_bytes);
        self.footer.encode(encoder);
    }

    fn decode(decoder: &mut Decoder<'_>, index_bytes: u64) -> Result<IndexMember, MalformedBytes> {
        let member = IndexMember {
            entry: TableEntry {
                id: decoder.u64()?,
                file_bytes: decoder.u64()?,
                sequence_end: decoder.u64()?,
                merges: decoder.u32()?,
                written_ms: Some(decoder.i64()?).filter(|time| *time >= 0),
                replaced_parts: Vec::new(),
                clipped_parts: Vec::new(),
            },
            data_bytes: decoder.u64()?,
            block_bytes: decoder.u32()?,
            footer: IndexSection::decode(decoder, index_bytes)?,
        };
        let file_bytes = member.entry.file_bytes;
        let is_sized = member.data_bytes < file_bytes && u32::try_from(file_bytes).is_ok();
        (is_sized && member.block_bytes > 0)
            .then_some(member)
            .ok_or(MalformedBytes)
    }
}

/// A [`FileRun`] of a member, whose file has less than 4 GiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemberRun {
    /// -1 for notes.
    offset: i64,
    /// The number of the member.
    member: u32,
    position: u32,
    bytes: u32,
    file_position: u32,
    file_bytes: u32,
    crc: u32,
}

impl MemberRun {
    fn new(member: u32, run: &FileRun) -> MemberRun {
        let narrow = |number: u64| u32::try_from(number).expect("members stay below 4 GiB");
        MemberRun {
            offset: run.offset.map_or(-1, |offset| offset.0),
            member,
            position: narrow(run.bytes.start),
            bytes: narrow(run.bytes.end - run.bytes.start),
            file_position: narrow(run.in_file.start),
            file_bytes: narrow(run.in_file.end - run.in_file.start),
            crc: run.crc,
        }
    }

    fn in_member(self) -> FileRun {
        let range = |start: u32, bytes: u32| u64::from(start)..u64::from(start) + u64::from(bytes);
        FileRun {
            offset: (self.offset >= 0).then_some(Offset(self.offset)),
            bytes: range(self.position, self.bytes),
            in_file: range(self.file_position, self.file_bytes),
            crc: self.crc,
        }
    }
}

/// What a merged table keeps in memory besides its footer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct MergedIndex {
    /// Oldest first.
    pub(crate) members: Vec<IndexMember>,
    /// The size of the index's own file.
    pub(crate) file_bytes: u64,
    /// For each part of the footer, a bit for each member with a part in it.
    part_members: Vec<u64>,
    /// The position of the first page in the file.
    pages_position: u64,
    /// For each page, the position of its first run in the table.
    page_starts: Vec<u64>,
    /// The runs of all pages, if one of those is damaged on disk.
    rebuilt: OnceCell<Vec<MemberRun>>,
}

impl MergedIndex {
    /// The parts of a member: the number of the merged part that has each, and its own number.
    pub(crate) fn parts_of(&self, member: usize) -> impl Iterator<Item = (u32, u32)> {
        let merged = (0_u32..).zip(&self.part_members);
        let merged = merged.filter(move |(_, members)| (**members >> member) & 1 == 1);
        merged.map(|(number, _)| number).zip(0_u32..)
    }

    fn encode_head(&self, footer: &Footer) -> Vec<u8> {
        let footer = footer.encode();
        let mut encoder = Encoder::with_capacity(footer.len() + BLOCK_BYTES);
        encoder.count(self.members.len());
        for member in &self.members {
            member.encode(&mut encoder);
        }
        encoder.u64(self.pages_position);
        for numbers in [&self.page_starts, &self.part_members] {
            encoder.count(numbers.len());
            for number in numbers {
                encoder.u64(*number);
            }
        }
        encoder.raw(&footer);
        encoder.finish()
    }

    /// Decodes the head of a file, and checks that it is consistent. The caller has checked its
    /// CRC.
    fn decode_head(bytes: &[u8], file_bytes: u64) -> Result<(MergedIndex, Footer), MalformedBytes> {
        let numbers = |decoder: &mut Decoder<'_>| -> Result<Vec<u64>, MalformedBytes> {
            (0..decoder.count(8)?).map(|_| decoder.u64()).collect()
        };
        let mut decoder = Decoder::new(bytes);
        let members = 0..decoder.count(MEMBER_BYTES)?;
        let members = members.map(|_| IndexMember::decode(&mut decoder, file_bytes));
        let index = MergedIndex {
            members: members.collect::<Result<_, _>>()?,
            file_bytes,
            pages_position: decoder.u64()?,
            page_starts: numbers(&mut decoder)?,
            part_members: numbers(&mut decoder)?,
            rebuilt: OnceCell::new(),
        };
        let footer = Footer::decode_merged(decoder.raw(decoder.left())?)?;
        index
            .agrees(&footer)
            .then_some((index, footer))
            .ok_or(MalformedBytes)
    }

    fn agrees(&self, footer: &Footer) -> bool {
        let count = self.members.len();
        let ids = self.members.iter().map(|member| member.entry.id);
        let has_members = (1..=INDEX_MEMBERS_MAX).contains(&count)
            && ids.is_sorted_by(|one, next| one < next)
            && self.part_members.len() == footer.parts.len();
        let is_known = |members: &u64| *members > 0 && (members.ilog2() as usize) < count;
        let pages_bytes = (self.page_starts.len() * BLOCK_BYTES) as u64;
        let has_pages = self.page_starts.first() == Some(&0)
            && self.page_starts.is_sorted_by(|one, next| one < next)
            && self.page_starts.last() < Some(&footer.data_bytes)
            && self.pages_position.is_multiple_of(BLOCK_BYTES as u64)
            && self.pages_position.saturating_add(pages_bytes) <= self.file_bytes;
        has_members && has_pages && self.part_members.iter().all(is_known)
    }

    /// The bytes of the table that a page locates.
    fn page_bytes(&self, page: usize, footer: &Footer) -> Range<u64> {
        let start = |page: usize| self.page_starts.get(page).copied();
        start(page).expect("a page of the index")..start(page + 1).unwrap_or(footer.data_bytes)
    }

    /// Decodes a page, and checks its CRC and that its runs lie in the members.
    fn decode_page(
        &self,
        block: &[u8],
        page: usize,
        footer: &Footer,
        nonce: Nonce,
    ) -> Result<Vec<MemberRun>, MalformedBytes> {
        let located = self.page_bytes(page, footer);
        let (fields, crc) = block
            .split_at_checked(PAGE_CRC_POSITION)
            .ok_or(MalformedBytes)?;
        if checksum(nonce, footer.id, located.start, fields).to_le_bytes() != *crc {
            return Err(MalformedBytes);
        }
        let mut decoder = Decoder::new(fields);
        let mut runs = Vec::with_capacity(PAGE_RUNS);
        for _ in 0..decoder.count(RUN_BYTES)? {
            let run = MemberRun {
                offset: decoder.i64()?,
                member: decoder.u32()?,
                position: decoder.u32()?,
                bytes: decoder.u32()?,
                file_position: decoder.u32()?,
                file_bytes: decoder.u32()?,
                crc: decoder.u32()?,
            };
            let member = self.members.get(run.member as usize);
            let fits = member.is_some_and(|it| run.in_member().in_file.end <= it.entry.file_bytes);
            if !fits || run.bytes == 0 || run.file_bytes < run.bytes {
                return Err(MalformedBytes);
            }
            runs.push(run);
        }
        (run_bytes(&runs) == located.end - located.start)
            .then_some(runs)
            .ok_or(MalformedBytes)
    }
}

fn run_bytes(runs: &[MemberRun]) -> u64 {
    runs.iter().map(|run| u64::from(run.bytes)).sum()
}

/// Encodes the page of index `id` whose first run is at `position` of the table.
fn encode_page(runs: &[MemberRun], nonce: Nonce, id: u64, position: u64) -> Vec<u8> {
    assert!(runs.len() <= PAGE_RUNS, "more runs than fit a page");
    let mut encoder = Encoder::with_capacity(BLOCK_BYTES);
    encoder.count(runs.len());
    for run in runs {
        encoder.i64(run.offset);
        encoder.u32(run.member);
        encoder.u32(run.position);
        encoder.u32(run.bytes);
        encoder.u32(run.file_position);
        encoder.u32(run.file_bytes);
        encoder.u32(run.crc);
    }
    let mut page = encoder.finish();
    page.resize(PAGE_CRC_POSITION, 0);
    let crc = checksum(nonce, id, position, &page);
    page.extend_from_slice(&crc.to_le_bytes());
    page
}

fn encode_trailer(head: IndexSection) -> Vec<u8> {
    let mut encoder = Encoder::with_capacity(BLOCK_BYTES);
    encoder.u32(MAGIC);
    encoder.u16(VERSION);
    encoder.u16(0);
    head.encode(&mut encoder);
    encoder.finish()
}

/// The place of the head, from the last block of a file. The CRC of the head verifies that place.
fn decode_trailer(block: &[u8], file_bytes: u64) -> Result<IndexSection, MalformedBytes> {
    let mut decoder = Decoder::new(block);
    if (decoder.u32()?, decoder.u16()?, decoder.u16()?) != (MAGIC, VERSION, 0) {
        return Err(MalformedBytes);
    }
    IndexSection::decode(&mut decoder, file_bytes)
}

#[cfg(test)]
mod tests;
