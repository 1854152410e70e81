//! The content of records. A reader computes it again, and so checks every byte.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crc_fast::{CrcAlgorithm, checksum};
use streambus_mapped::MappedFile;
use streambus_proto::records::{Codec, Header, NewRecord, Record};

use crate::error::{Context, PerfError};
use crate::shape::{Shape, ShapedRecord};
use crate::workload::{RECORD_BYTES_MAX, Workload};

const STAMP_BYTES: usize = 16;
const KEY_BYTES: usize = 16;
/// The header that holds the stamp if the value cannot: it is short, or a line of a file.
const STAMP_HEADER: &[u8] = b"perf";
/// The header that gives a record of a shape its bytes of headers.
const FILLER_HEADER: &[u8] = b"h";
/// Values are slices of a pool. This one stays in the CPU's cache.
const POOL_BYTES: usize = 128 << 10;
/// For compressed batches the pool is larger than a batch, or values would repeat in it.
const TEXT_POOL_BYTES: usize = 4 << 20;

/// Who sent a record, as which, and when it was due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) writer: u16,
    /// Below 2^48.
    pub(super) sequence: u64,
    pub(super) due_ns: u64,
}

impl Stamp {
    fn to_bytes(self) -> [u8; STAMP_BYTES] {
        let identity = u64::from(self.writer) << 48 | self.sequence;
        (u128::from(identity) << 64 | u128::from(self.due_ns)).to_be_bytes()
    }

    fn from_bytes(bytes: [u8; STAMP_BYTES]) -> Self {
        let bits = u128::from_be_bytes(bytes);
        Stamp {
            writer: (bits >> 112) as u16,
            sequence: (bits >> 64) as u64 & ((1 << 48) - 1),
            due_ns: bits as u64,
        }
    }
}

/// The lines of a file that are not empty.
#[derive(Debug)]
pub(crate) struct Lines {
    file: MappedFile,
    places: Vec<Range<usize>>,
    pub(crate) checksum: u32,
}

impl Lines {
    pub(crate) fn open(path: &Path) -> Result<Arc<Self>, PerfError> {
        let name = path.display();
        let file = File::open(path).and_then(|file| MappedFile::new(&file));
        let file = file.cannot(format_args!("map the file {name}"))?;
        let mut places = Vec::new();
        let mut start = 0;
        for line in file.split(|byte| *byte == b'\n') {
            let bytes = line.strip_suffix(b"\r").unwrap_or(line).len();
            if bytes > 0 {
                places.push(start..start + bytes);
            }
            start += line.len() + 1;
        }
        let checksum = checksum(CrcAlgorithm::Crc32Iscsi, &file) as u32;
        let lines = Lines {
            file,
            places,
            checksum,
        };
        if !(1..=RECORD_BYTES_MAX).contains(&lines.sizes().1) {
            return Err(PerfError::Usage(format!(
                "--lines {name} is refused: it needs a line, and none above 32 MiB"
            )));
        }
        Ok(Arc::new(lines))
    }

    /// The bytes of the shortest and of the longest line.
    pub(crate) fn sizes(&self) -> (u64, u64) {
        let sizes = || self.places.iter().map(|place| place.len() as u64);
        (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0))
    }
}

/// Makes and checks records. Key and value follow from the partition, the writer and the sequence.
#[derive(Debug)]
pub(super) struct Payload {
    lines: Option<Arc<Lines>>,
    shape: Option<Arc<Shape>>,
    pool: Vec<u8>,
    /// A value starts at a position of the pool that has only these bits.
    position_mask: u64,
    bytes_min: u64,
    bytes_max: u64,
    keys_each: u64,
    stamps_in_header: bool,
}

impl Payload {
    pub(super) fn new(workload: &Workload, keys_each: u64, lines: Option<Arc<Lines>>) -> Self {
        let records = &workload.records;
        let is_text = workload.codec() != Codec::None;
        let starts = if is_text { TEXT_POOL_BYTES } else { POOL_BYTES };
        let bytes = starts + records.bytes_max as usize;
        Payload {
            stamps_in_header: lines.is_some() || records.bytes_min < STAMP_BYTES as u64,
            lines,
            shape: records.shape.clone(),
            pool: match &records.shape {
                Some(shape) if shape.codec != Codec::None => {
                    diluted_pool(bytes, shape.compressed_percent)
                }
                _ => pool(bytes, is_text),
            },
            position_mask: starts as u64 - 1,
            bytes_min: records.bytes_min,
            bytes_max: records.bytes_max,
            keys_each,
        }
    }

    /// The value of a record, before a stamp replaces its first bytes.
    #[inline]
    fn value(&self, partition: u32, stamp: Stamp) -> &[u8] {
        let stream = u64::from(partition) << 16 | u64::from(stamp.writer);
        let number = stamp.sequence + stream * 7_919;
        if let Some(lines) = &self.lines {
            let place = &lines.places[(number % lines.places.len() as u64) as usize];
            return &lines.file[place.clone()];
        }
        let bytes = match self.bytes_max - self.bytes_min {
            0 => self.bytes_min,
            span => self.bytes_min + mix(number) % (span + 1),
        };
        self.slice(number, bytes as usize)
    }

    #[inline]
    fn slice(&self, number: u64, bytes: usize) -> &[u8] {
        // An odd step visits every position before it repeats one.
        let start = (number.wrapping_mul(self.bytes_max | 1) & self.position_mask) as usize;
        &self.pool[start..start + bytes]
    }

    #[inline]
    fn key(&self, partition: u32, stamp: Stamp) -> Option<[u8; KEY_BYTES]> {
        let number = stamp.sequence.checked_rem(self.keys_each)?;
        let owner = u128::from(partition) << 16 | u128::from(stamp.writer);
        Some((owner << 64 | u128::from(number)).to_be_bytes())
    }

    /// Makes a record in `scratch`, and passes it to `take`.
    #[inline]
    pub(super) fn with_record<T>(
        &self,
        partition: u32,
        stamp: Stamp,
        timestamp: i64,
        scratch: &mut Vec<u8>,
        take: impl FnOnce(&NewRecord<'_>) -> T,
    ) -> T {
        let key = self.key(partition, stamp);
        let stamped = stamp.to_bytes();
        let header = [Header {
            key: STAMP_HEADER,
            value: Some(&stamped),
        }];
        let mut value = self.value(partition, stamp);
        let mut headers = &header[..];
        if !self.stamps_in_header {
            scratch.clear();
            scratch.extend_from_slice(value);
            scratch[..STAMP_BYTES].copy_from_slice(&stamped);
            (value, headers) = (scratch, &[]);
        }
        take(&NewRecord {
            timestamp,
            key: key.as_ref().map(|key| &key[..]),
            value: Some(value),
            headers,
        })
    }

    /// The same for a shape, whose partition must have records. The stamp is in the value if that
    /// has room, and otherwise takes the place of some header bytes.
    pub(super) fn with_shaped_record<T>(
        &self,
        (partition, stamp, timestamp): (u32, Stamp, i64),
        scratch: &mut Vec<u8>,
        take: impl FnOnce(&NewRecord<'_>) -> T,
    ) -> T {
        let shaped = self.shaped(partition, stamp).expect("it has records");
        let key_bytes = shaped.key_bytes();
        let value_bytes = shaped.value_bytes();
        let number = mix(u64::from(partition) << 40 ^ stamp.sequence);
        let stamped = stamp.to_bytes();
        let key_end = key_bytes.unwrap_or(0);
        scratch.clear();
        scratch.extend_from_slice(&shaped.key.to_le_bytes());
        scratch.resize(key_end, b'k');
        scratch.extend_from_slice(self.slice(number, value_bytes.unwrap_or(0)));
        let mut headers = Vec::new();
        let mut filler_bytes = shaped.header_bytes as usize;
        if let Some(start) = scratch[key_end..].first_chunk_mut() {
            *start = stamped;
        } else {
            filler_bytes = filler_bytes.saturating_sub(STAMP_HEADER.len() + STAMP_BYTES);
            headers.push(Header {
                key: STAMP_HEADER,
                value: Some(&stamped),
            });
        }
        let filler = filler_bytes.checked_sub(FILLER_HEADER.len());
        headers.extend(filler.map(|bytes| Header {
            key: FILLER_HEADER,
            value: Some(self.slice(mix(number), bytes)),
        }));
        take(&NewRecord {
            timestamp,
            key: key_bytes.map(|_| &scratch[..key_end]),
            value: value_bytes.map(|_| &scratch[key_end..]),
            headers: &headers,
        })
    }

    fn shaped(&self, partition: u32, stamp: Stamp) -> Option<&ShapedRecord> {
        self.shape.as_ref()?.record(partition, stamp.sequence)
    }

    fn check_shaped(&self, partition: u32, record: &Record<'_>) -> Option<Stamp> {
        let in_header = || record.headers.iter().next()?.value?.first_chunk();
        let stamped = record
            .value
            .and_then(<[u8]>::first_chunk)
            .or_else(in_header);
        let stamp = Stamp::from_bytes(*stamped?);
        let scratch = &mut Vec::with_capacity(self.shaped(partition, stamp)?.bytes() as usize);
        let is_whole = self.with_shaped_record((partition, stamp, 0), scratch, |sent| {
            (sent.key, sent.value) == (record.key, record.value)
                && record.headers.iter().eq(sent.headers.iter().copied())
        });
        is_whole.then_some(stamp)
    }

    /// The stamp of a record, or `None` if the record is not as it was sent.
    #[inline]
    pub(super) fn check(&self, partition: u32, record: &Record<'_>) -> Option<Stamp> {
        if self.shape.is_some() {
            return self.check_shaped(partition, record);
        }
        let value = record.value?;
        let (stamped, skipped) = if self.stamps_in_header {
            (record.headers.iter().next()?.value?, 0)
        } else {
            (value, STAMP_BYTES)
        };
        let stamp = Stamp::from_bytes(*stamped.first_chunk()?);
        let key = self.key(partition, stamp);
        let is_whole = value[skipped..] == self.value(partition, stamp)[skipped..]
            && record.key == key.as_ref().map(|key| &key[..]);
        is_whole.then_some(stamp)
    }
}

/// A well-mixed function of a number (the last step of `SplitMix64`).
pub(crate) fn mix(number: u64) -> u64 {
    let mut bits = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

/// Random bytes, or random words of a small vocabulary, which compress as logs do.
fn pool(bytes: usize, is_text: bool) -> Vec<u8> {
    let word = |number: u64| format!("{:x} ", mix(number) >> (number % 48)).into_bytes();
    let words: Vec<_> = (0..256).map(word).collect();
    let mut pool = Vec::with_capacity(bytes + 32);
    while pool.len() < bytes {
        let random = mix(pool.len() as u64);
        if is_text {
            pool.extend_from_slice(&words[random as usize % words.len()]);
        } else {
            pool.extend_from_slice(&random.to_le_bytes());
        }
    }
    pool
}

/// Random bytes between runs of zeros, of which a codec leaves about this percentage.
fn diluted_pool(bytes: usize, percent: u8) -> Vec<u8> {
    let mut pool = pool(bytes, false);
    for block in pool.as_chunks_mut::<100>().0 {
        // A run of zeros still takes about three bytes.
        let random = if percent < 100 {
            percent.max(4) - 3
        } else {
            100
        };
        block[usize::from(random)..].fill(0);
    }
    pool
}
