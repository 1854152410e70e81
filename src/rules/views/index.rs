//! Finds the few records of a block that a filter may match, by the hashes of their keys or
//! headers. All views of a topic share these indexes, so none of them passes over all records.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rustc_hash::FxHasher;
use streambus_proto::records::Record;

/// The records of one index. Searching or indexing a block is one step, of about 100 µs.
pub(super) const BLOCK_RECORDS: usize = 2_048;
/// A hash has this many bits for its bucket, and 16 for its tag.
const BUCKET_BITS: u32 = 10;
const BUCKETS: usize = 1 << BUCKET_BITS;
const TAG_BITS: u32 = u16::BITS;
/// The end of a chain.
const NO_RECORD: u16 = u16::MAX;
const _: () = assert!(BLOCK_RECORDS < NO_RECORD as usize);

/// The hash of entries that every probe finds: markers, and records that repeat the header.
pub(super) const ALWAYS: u32 = 0;
/// The hash of records without a value in the column.
const ABSENT: u32 = 1 << TAG_BITS;

/// The part of each record that an index hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Column {
    /// The whole key.
    Key,
    /// This many bytes at the start of the key.
    KeyStart(usize),
    /// The value of the header with this name.
    Header(Arc<[u8]>),
}

impl Column {
    pub(super) fn hash_of(&self, record: &Record<'_>) -> u32 {
        let value = match self {
            Column::Key => record.key,
            Column::KeyStart(bytes) => record.key.and_then(|key| key.get(..*bytes)),
            Column::Header(name) => {
                let mut named = record.headers.iter().filter(|it| *it.key == **name);
                let first = named.next();
                if named.next().is_some() {
                    return ALWAYS;
                }
                first.and_then(|header| header.value)
            }
        };
        value.map_or(ABSENT, hash)
    }
}

/// Equal hashes only cost time: each record that an index finds is compared with the filter.
fn hash(bytes: &[u8]) -> u32 {
    let mut hasher = FxHasher::default();
    hasher.write(bytes);
    let kept = hasher.finish() & ((1 << (BUCKET_BITS + TAG_BITS)) - 1);
    u32::try_from(kept).expect("fewer than 32 bits")
}

fn bucket(hash: u32) -> usize {
    (hash >> TAG_BITS) as usize
}

fn tag(hash: u32) -> u16 {
    (hash & 0xffff) as u16
}

/// The values that a filter looks for in one column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Probe {
    pub(super) column: Column,
    /// Sorted, so that the hashes of a bucket follow each other.
    hashes: Vec<u32>,
}

impl Probe {
    pub(super) fn new<'v>(column: Column, values: impl Iterator<Item = &'v [u8]>) -> Probe {
        let mut hashes: Vec<u32> = values.map(hash).chain([ALWAYS]).collect();
        hashes.sort_unstable();
        hashes.dedup();
        Probe { column, hashes }
    }

    pub(super) fn hash_count(&self) -> usize {
        self.hashes.len()
    }
}

/// A record in the chain of its bucket.
#[derive(Clone, Copy, Debug)]
struct ChainLink {
    tag: u16,
    /// The record before it in this bucket.
    previous: u16,
}

/// A hash table of one column, over the first records of a block. It grows with the block.
#[derive(Debug)]
pub(super) struct BlockIndex {
    pub(super) column: Column,
    /// The last record of each bucket.
    heads: Vec<u16>,
    /// One for each record.
    links: Vec<ChainLink>,
}

impl BlockIndex {
    pub(super) fn new(column: Column) -> BlockIndex {
        BlockIndex {
            column,
            heads: vec![NO_RECORD; BUCKETS],
            links: Vec::new(),
        }
    }

    /// How many records of the block it has.
    pub(super) fn record_count(&self) -> usize {
        self.links.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let name_bytes = match &self.column {
            Column::Header(name) => name.len(),
            Column::Key | Column::KeyStart(_) => 0,
        };
        let link_bytes = self.links.capacity() * size_of::<ChainLink>();
        size_of::<BlockIndex>() + size_of_val(&*self.heads) + link_bytes + name_bytes
    }

    /// Adds the next record of the block.
    pub(super) fn push(&mut self, hash: u32) {
        assert!(self.links.len() < BLOCK_RECORDS, "a block is full");
        let number = u16::try_from(self.links.len()).expect("below the size of a block");
        self.links.push(ChainLink {
            tag: tag(hash),
            previous: std::mem::replace(&mut self.heads[bucket(hash)], number),
        });
    }

    /// Reports the records among `records` that have one of the probe's hashes, in no order. Each
    /// chain is walked once, so keys that were made to collide cost one pass over the block.
    pub(super) fn find(&self, probe: &Probe, records: &Range<usize>, mut found: impl FnMut(usize)) {
        let share_a_bucket = |one: &u32, other: &u32| bucket(*one) == bucket(*other);
        for hashes in probe.hashes.chunk_by(share_a_bucket) {
            let mut number = usize::from(self.heads[bucket(hashes[0])]);
            while let Some(link) = self.links.get(number).filter(|_| number >= records.start) {
                let has_tag = hashes.binary_search_by_key(&link.tag, |hash| tag(*hash));
                if has_tag.is_ok() && number < records.end {
                    found(number);
                }
                number = link.previous.into();
            }
        }
    }
}
