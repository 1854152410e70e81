//! What a manifest or a page says of a file.
//!
//! ```text
//! page   "SBP1", list of entries
//! entry  level u8, generation u64, random u64, start i64, end i64, bytes u64, largest timestamp
//!        i64, time for retention i64, length u32 and CRC-32 of the index or the page
//! ```

use std::ops::Range;

use streambus_metadata::codec::{Bytes, put_many};
use streambus_planted as planted;
use streambus_proto::ids::Offset;

use crate::FileId;

const PAGE_MAGIC: [u8; 4] = *b"SBP1";
/// Offsets and sizes are below this, so that no sum overflows.
const NUMBER_MAX: i64 = 1 << 62;
/// More levels would hold more objects than there are offsets.
const LEVEL_MAX: u8 = 11;

/// A part of a file that is read and verified as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Where it begins.
    pub position: u64,
    /// Its length.
    pub bytes: u32,
    checksum: u32,
}

impl Extent {
    pub(crate) fn new(position: u64, bytes: usize, checksum: u32) -> Extent {
        let bytes = u32::try_from(bytes).expect("no batch or index has 4 GiB");
        Extent {
            position,
            bytes,
            checksum,
        }
    }

    /// Its positions.
    pub fn range(&self) -> Range<u64> {
        self.position..self.position + u64::from(self.bytes)
    }

    /// The same, in a file that is in memory.
    pub fn within(&self) -> Range<usize> {
        let start = usize::try_from(self.position).unwrap_or(usize::MAX);
        start..start.saturating_add(self.bytes as usize)
    }

    /// Whether these are the bytes that were written.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        if planted::on("tier-skips-the-checksum") {
            return true;
        }
        bytes.len() == self.bytes as usize && crc32fast::hash(bytes) == self.checksum
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.extend(self.bytes.to_le_bytes());
        out.extend(self.checksum.to_le_bytes());
    }

    pub(crate) fn take(input: &mut Bytes<'_>, position: u64) -> Option<Extent> {
        Some(Extent {
            position,
            bytes: input.u32()?,
            checksum: input.u32()?,
        })
    }
}

/// An object, or a page with further entries. There may be a gap between two entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// 0 for an object. The entries of a page are one level below it.
    pub level: u8,
    /// Its file.
    pub id: FileId,
    /// Its first offset. The first batch may begin before it, or after it.
    pub start: Offset,
    /// The offset after its last batch.
    pub end: Offset,
    /// The bytes of all its batches.
    pub bytes: u64,
    /// Their largest timestamp, or -1.
    pub max_timestamp: i64,
    /// The time for retention: that timestamp, or else the time of the upload.
    pub newest_ms: i64,
    /// The index of an object, or the whole page.
    pub contents: Extent,
}

impl Entry {
    /// Whether it is a page.
    pub fn is_page(&self) -> bool {
        self.level > 0
    }

    /// The entries of this page. `None` if the bytes are not such a page.
    pub fn decode_page(&self, bytes: &[u8]) -> Option<Vec<Entry>> {
        let mut input = Bytes(bytes.strip_prefix(&PAGE_MAGIC)?);
        let entries = take_entries(&mut input)?;
        let fits =
            entries.last()?.end == self.end && entries.iter().all(|it| it.level + 1 == self.level);
        input.end().filter(|()| fits).map(|()| entries)
    }

    /// A page with these entries of one level, and its bytes.
    pub(crate) fn page(id: FileId, entries: &[Entry]) -> (Entry, Vec<u8>) {
        let mut out = PAGE_MAGIC.to_vec();
        put_entries(&mut out, entries);
        let mut page = Entry {
            level: entries[0].level + 1,
            id,
            contents: Extent::new(0, out.len(), crc32fast::hash(&out)),
            ..entries[0]
        };
        for next in &entries[1..] {
            (page.end, page.bytes) = (next.end, page.bytes + next.bytes);
            page.max_timestamp = page.max_timestamp.max(next.max_timestamp);
            page.newest_ms = page.newest_ms.max(next.newest_ms);
        }
        (page, out)
    }

    fn take(input: &mut Bytes<'_>) -> Option<Entry> {
        let level = input.u8().filter(|it| *it <= LEVEL_MAX)?;
        let id = take_id(input)?;
        let start = take_offset(input)?;
        let end = take_offset(input)?;
        let bytes = take_number(input)?.unsigned_abs();
        Some(Entry {
            level,
            id,
            start: Some(start).filter(|start| *start < end)?,
            end,
            bytes,
            max_timestamp: input.i64()?,
            newest_ms: input.i64()?,
            contents: Extent::take(input, if level == 0 { bytes } else { 0 })?,
        })
    }
}

pub(crate) fn put_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    put_many(out, entries.iter(), |out, it| {
        out.push(it.level);
        put_id(out, it.id);
        put_numbers(
            out,
            &[
                it.start.0,
                it.end.0,
                it.bytes.cast_signed(),
                it.max_timestamp,
                it.newest_ms,
            ],
        );
        it.contents.put(out);
    });
}

pub(crate) fn take_entries(input: &mut Bytes<'_>) -> Option<Vec<Entry>> {
    let entries = input.many(Entry::take)?;
    entries
        .iter()
        .try_fold(0_u64, |sum, it| sum.checked_add(it.bytes))?;
    entries
        .is_sorted_by(|one, next| one.end <= next.start)
        .then_some(entries)
}

pub(crate) fn put_id(out: &mut Vec<u8>, id: FileId) {
    out.extend(id.generation.to_le_bytes());
    out.extend(id.random.to_le_bytes());
}

pub(crate) fn take_id(input: &mut Bytes<'_>) -> Option<FileId> {
    Some(FileId {
        generation: take_number(input)?.unsigned_abs(),
        random: input.u64()?,
    })
}

pub(crate) fn put_numbers(out: &mut Vec<u8>, numbers: &[i64]) {
    out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
}

fn take_number(input: &mut Bytes<'_>) -> Option<i64> {
    input
        .i64()
        .filter(|number| (0..NUMBER_MAX).contains(number))
}

pub(crate) fn take_offset(input: &mut Bytes<'_>) -> Option<Offset> {
    take_number(input).map(Offset)
}
