//! Consecutive batches of a partition, decoded once for all its views.

use std::num::NonZeroU32;
use std::ops::Range;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::records::{
    AbortedTransaction, BATCH_BYTES_MIN, BatchView, Codec, DecompressLimits, Decompressor,
    Progress, Record, RecordsError, STEP_BYTES,
};

use super::filter::Filter;
use super::index::{ALWAYS, BLOCK_RECORDS, BlockIndex, Probe};

/// The most indexes of one block. Filters that need another one compare each record.
const INDEXES_MAX: usize = 6;
/// Comparing a record costs as much as looking up this many hashes.
const HASHES_PER_RECORD: usize = 4;
/// What a record takes besides its bytes: its entry, a link in each index, and spare capacity.
const RECORD_MEMORY_BYTES: usize = 64;
/// This many records are always allowed in a batch. An uncompressed batch of 1 MiB has fewer.
const RECORDS_ALLOWED: usize = 150_000;
/// The most headers of a record. Reading a record walks all of them, and cannot be interrupted.
const HEADERS_MAX: usize = 10_000;

/// Counts work, in units of about 50 ns. The caller yields when enough has come together. A clock
/// would stand still in a simulation, so that other tasks would never run between the steps.
#[derive(Debug, Default)]
pub struct Effort(pub usize);

impl Effort {
    /// The units for the start of a decompressor.
    const DECOMPRESSOR: usize = 200;
    const DECOMPRESSED_BYTES_PER_UNIT: usize = 32;
    const COPIED_BYTES_PER_UNIT: usize = 128;
    const HEADERS_PER_UNIT: usize = 4;
    /// A step ends once it has taken this much. A block of ordinary records fits.
    const STEP_MAX: usize = 2 * BLOCK_RECORDS;

    fn count_record(&mut self, record: &Record<'_>) {
        self.0 += 1 + record.headers.len() / Effort::HEADERS_PER_UNIT;
    }

    pub(super) fn count_copy(&mut self, bytes: usize) {
        self.0 += 1 + bytes / Effort::COPIED_BYTES_PER_UNIT;
    }
}

#[derive(Clone, Copy, Debug)]
struct BatchEntry {
    next_offset: Offset,
    /// Where the batch begins in `bytes`.
    position: u32,
    first_record: u32,
    /// The size as stored of this batch and all before it.
    stored_end: u32,
}

/// A record, or a whole control batch.
#[derive(Clone, Copy, Debug)]
struct RecordEntry {
    /// Where the record begins in `bytes`. `None` for a control batch.
    position: Option<NonZeroU32>,
    batch: u32,
    offset_delta: i32,
}

/// All batches of a range of offsets, with their records decompressed and checked.
///
/// Batches and records are only added at the end, so their numbers stay valid.
#[derive(Debug)]
pub struct DecodedBatches {
    /// The first offset of the range. Compaction may have left a gap before the first batch.
    start: Offset,
    /// Each batch as stored. A compressed one is followed by its decompressed records.
    bytes: Vec<u8>,
    batches: Vec<BatchEntry>,
    records: Vec<RecordEntry>,
    /// For each block of `records`, the indexes that filters have needed.
    indexes: Vec<Vec<BlockIndex>>,
    index_bytes: usize,
    /// The aborted transactions with records in the range. One may be listed several times.
    aborted: Vec<AbortedTransaction>,
    has_transactions: bool,
}

/// The part of some [`DecodedBatches`] that one reader scans.
#[derive(Clone, Debug)]
pub struct ScanWindow {
    /// The first offset that the reader wants.
    pub(super) from: Offset,
    pub(super) batches: Range<usize>,
    /// The records that are not scanned yet.
    records: Range<usize>,
    /// The offset after its last batch.
    pub end: Offset,
    /// The size of its batches as stored, and of their decompressed records.
    pub decoded_bytes: usize,
}

impl ScanWindow {
    /// Whether all its records are scanned.
    pub fn is_scanned(&self) -> bool {
        self.records.is_empty()
    }
}

/// A record that a filter matches, or a control batch.
#[derive(Clone, Debug)]
pub struct MatchedRecord {
    pub(super) batch: usize,
    pub(super) offset_delta: i32,
    /// The record's place among the decoded bytes. `None` for a control batch.
    pub(super) bytes: Option<Range<usize>>,
}

impl MatchedRecord {
    /// The most bytes that it adds to a response, or 0 for a control batch.
    pub fn counted_bytes(&self) -> usize {
        let bytes = self.bytes.as_ref();
        bytes.map_or(0, |bytes| BATCH_BYTES_MIN + bytes.len())
    }
}

/// Lists that a search fills, kept so that later searches allocate nothing.
#[derive(Debug, Default)]
pub struct SearchResults {
    candidates: Vec<usize>,
    /// What the last search has found, in the order of the log.
    pub found: Vec<MatchedRecord>,
}

/// What has come of a search in an index.
#[derive(PartialEq, Eq)]
enum IndexSearch {
    /// The candidates are known.
    Done,
    /// The index needs a further step.
    Unfinished,
    /// Each record must be compared.
    Unindexed,
}

impl DecodedBatches {
    /// No batches yet. The range begins at `start`, and will have about `bytes` bytes.
    pub fn new(start: Offset, bytes: usize) -> DecodedBatches {
        DecodedBatches {
            start,
            bytes: Vec::with_capacity(bytes),
            batches: Vec::new(),
            records: Vec::new(),
            indexes: Vec::new(),
            index_bytes: 0,
            aborted: Vec::new(),
            has_transactions: false,
        }
    }

    /// The offsets of which it has all batches.
    pub fn offsets(&self) -> Range<Offset> {
        self.start..self.batches.last().map_or(self.start, |it| it.next_offset)
    }

    /// Whether a batch belongs to a transaction.
    pub fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    /// The size of the batches as stored, and of their decompressed records.
    pub fn decoded_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// All memory that it holds.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.capacity()
            + self.batches.capacity() * size_of::<BatchEntry>()
            + self.records.capacity() * size_of::<RecordEntry>()
            + self.aborted.capacity() * size_of::<AbortedTransaction>()
            + self.index_bytes
    }

    /// Call this after the last batch, with the aborted transactions that reach into the range.
    pub fn finish(&mut self, aborted: Vec<AbortedTransaction>) {
        self.aborted = aborted;
        self.bytes.shrink_to_fit();
        self.batches.shrink_to_fit();
        self.records.shrink_to_fit();
    }

    /// Adds the batches that follow these.
    ///
    /// # Panics
    /// If `later` does not begin where these end.
    pub fn append(&mut self, later: &DecodedBatches) {
        assert_eq!(self.offsets().end, later.start, "ranges with a gap");
        let bytes = narrow(self.bytes.len());
        let batches = narrow(self.batches.len());
        let records = narrow(self.records.len());
        let stored = self.batches.last().map_or(0, |last| last.stored_end);
        self.bytes.extend_from_slice(&later.bytes);
        self.batches
            .extend(later.batches.iter().map(|it| BatchEntry {
                next_offset: it.next_offset,
                position: it.position + bytes,
                first_record: it.first_record + records,
                stored_end: it.stored_end + stored,
            }));
        self.records
            .extend(later.records.iter().map(|it| RecordEntry {
                position: it.position.map(|position| position.saturating_add(bytes)),
                batch: it.batch + batches,
                offset_delta: it.offset_delta,
            }));
        self.aborted.extend_from_slice(&later.aborted);
        self.has_transactions |= later.has_transactions;
    }

    /// The records from `from` on, in the batches that end before `until`. Has at most `bytes_max`
    /// decoded bytes, unless the first batch is larger. `None` if there is no such batch.
    pub fn window(&self, from: Offset, until: Offset, bytes_max: usize) -> Option<ScanWindow> {
        let first = self.batches.partition_point(|it| it.next_offset <= from);
        let later = &self.batches[first..];
        let visible = &later[..later.partition_point(|it| it.next_offset <= until)];
        let position = visible.first()?.position as usize;
        let mut end = first + visible.len();
        if self.position_of(end) - position > bytes_max {
            let begun = visible.partition_point(|it| it.position as usize - position <= bytes_max);
            end = first + (begun - 1).max(1);
        }
        let of_first = self.first_record_of(first)..self.first_record_of(first + 1);
        let first_delta = from.0 - self.batch(first).base_offset().0;
        let skipped = self.records[of_first.clone()].partition_point(|it| {
            it.position.is_some() && i64::from(it.offset_delta) < first_delta
        });
        Some(ScanWindow {
            from,
            batches: first..end,
            records: of_first.start + skipped..self.first_record_of(end),
            end: self.batches[end - 1].next_offset,
            decoded_bytes: self.position_of(end) - position,
        })
    }

    /// Scans the next records of the window, at most one block. Replaces `matches.found` with those
    /// that the filter matches, and with the control batches among them.
    pub fn search(
        &mut self,
        window: &mut ScanWindow,
        filter: &Filter,
        matches: &mut SearchResults,
        effort: &mut Effort,
    ) {
        let block = window.records.start / BLOCK_RECORDS;
        let end = window.records.end.min((block + 1) * BLOCK_RECORDS);
        let records = window.records.start..end;
        let SearchResults { candidates, found } = matches;
        candidates.clear();
        found.clear();
        let hashes: usize = filter.probes().iter().map(Probe::hash_count).sum();
        let mut indexed = IndexSearch::Unindexed;
        if hashes < records.len() * HASHES_PER_RECORD {
            for probe in filter.probes() {
                indexed = self.look_up(probe, &records, candidates, effort);
                if indexed != IndexSearch::Done {
                    break;
                }
            }
        }
        match indexed {
            IndexSearch::Unfinished => return,
            IndexSearch::Done => {
                candidates.sort_unstable();
                candidates.dedup();
            }
            IndexSearch::Unindexed => {
                candidates.clear();
                candidates.extend(records);
            }
        }
        window.records.start = end;
        effort.0 += 1;
        // The caller copies what is found, so that counts for the length of the step too.
        let mut effort_max = effort.0 + Effort::STEP_MAX;
        for number in candidates.iter().copied() {
            if effort.0 >= effort_max {
                window.records.start = number;
                return;
            }
            let entry = self.records[number];
            let read = entry.read(&self.bytes, effort);
            effort.0 += 1;
            let bytes = match read {
                Some((record, bytes)) if filter.matches(&record) => Some(bytes),
                Some(_) => continue,
                None => None,
            };
            if planted::on("hide-the-markers-of-a-view") && bytes.is_none() {
                continue;
            }
            let record = MatchedRecord {
                batch: entry.batch as usize,
                offset_delta: entry.offset_delta,
                bytes,
            };
            let copy = record.counted_bytes() / Effort::COPIED_BYTES_PER_UNIT;
            effort_max = effort_max.saturating_sub(copy);
            found.push(record);
        }
    }

    /// Adds the records that the probe finds to `candidates`. `records` are within one block.
    fn look_up(
        &mut self,
        probe: &Probe,
        records: &Range<usize>,
        candidates: &mut Vec<usize>,
        effort: &mut Effort,
    ) -> IndexSearch {
        let block = records.start / BLOCK_RECORDS;
        let first = block * BLOCK_RECORDS;
        if self.indexes.len() <= block {
            self.indexes.resize_with(block + 1, Vec::new);
        }
        let indexes = &mut self.indexes[block];
        let known = indexes.iter().position(|it| it.column == probe.column);
        let number = known.unwrap_or(indexes.len());
        if number == INDEXES_MAX {
            return IndexSearch::Unindexed;
        }
        let bytes_before = known.map_or(0, |number| indexes[number].memory_bytes());
        if known.is_none() {
            indexes.push(BlockIndex::new(probe.column.clone()));
        }
        let index = &mut indexes[number];
        let missing = self.records.get(first + index.record_count()..records.end);
        let effort_max = effort.0 + Effort::STEP_MAX;
        for entry in missing.unwrap_or_default() {
            let read = entry.read(&self.bytes, effort);
            index.push(read.map_or(ALWAYS, |(record, _)| probe.column.hash_of(&record)));
            if effort.0 >= effort_max {
                break;
            }
        }
        self.index_bytes += index.memory_bytes() - bytes_before;
        if first + index.record_count() < records.end {
            return IndexSearch::Unfinished;
        }
        effort.0 += probe.hash_count();
        let within = records.start - first..records.end - first;
        index.find(probe, &within, |number| candidates.push(first + number));
        IndexSearch::Done
    }

    /// A batch as stored.
    pub(super) fn batch(&self, number: usize) -> BatchView<'_> {
        let split = BatchView::split_first(&self.bytes[self.position_of(number)..]);
        split.expect("a whole batch was copied there").0
    }

    pub(super) fn record_bytes(&self, bytes: Range<usize>) -> &[u8] {
        &self.bytes[bytes]
    }

    /// The size as stored of these batches.
    pub(super) fn stored_bytes(&self, batches: &Range<usize>) -> usize {
        let before = |number: usize| self.batches[..number].last().map_or(0, |it| it.stored_end);
        (before(batches.end) - before(batches.start)) as usize
    }

    pub(super) fn aborted(&self) -> &[AbortedTransaction] {
        &self.aborted
    }

    fn position_of(&self, batch: usize) -> usize {
        let entry = self.batches.get(batch);
        entry.map_or(self.bytes.len(), |it| it.position as usize)
    }

    fn first_record_of(&self, batch: usize) -> usize {
        let entry = self.batches.get(batch);
        entry.map_or(self.records.len(), |it| it.first_record as usize)
    }
}

impl RecordEntry {
    /// The record and its place in `bytes`. `None` for a control batch.
    fn read<'b>(self, bytes: &'b [u8], effort: &mut Effort) -> Option<(Record<'b>, Range<usize>)> {
        let position = self.position?.get() as usize;
        let split = Record::split_first(&bytes[position..], HEADERS_MAX);
        let (record, rest) = split.expect("it was checked when its batch was decoded");
        effort.count_record(&record);
        Some((record, position..bytes.len() - rest.len()))
    }
}

fn narrow(number: usize) -> u32 {
    u32::try_from(number).expect("a batch is below 2 GiB, and only small ranges get a further one")
}

/// Adds one batch to some [`DecodedBatches`], in steps.
pub struct BatchDecoder<'a> {
    batch: BatchView<'a>,
    /// The sizes of `bytes` and `records` before this batch.
    position: usize,
    first_record: usize,
    uncopied: &'a [u8],
    /// `None` if there is nothing more to decompress.
    decompressor: Option<Decompressor<'a>>,
    /// Where the next record begins in `bytes`.
    next_position: usize,
    records_left: usize,
    last_offset_delta: i32,
}

impl<'a> BatchDecoder<'a> {
    /// Checks the header and the checksum of the batch that follows those of `decoded`.
    ///
    /// # Errors
    /// If the batch is damaged, or would take more memory than `limits` allow.
    pub fn new(
        batch: BatchView<'a>,
        limits: DecompressLimits,
        decoded: &DecodedBatches,
        effort: &mut Effort,
    ) -> Result<BatchDecoder<'a>, RecordsError> {
        batch.verify()?;
        let stored = batch.as_bytes();
        let record_count = batch.record_count().unsigned_abs() as usize;
        if record_count > RECORDS_ALLOWED.max(limits.bytes_max / RECORD_MEMORY_BYTES) {
            return Err(RecordsError::TooLarge {
                compressed: stored.len(),
                bytes_max: limits.bytes_max,
            });
        }
        let is_plain = batch.codec()? == Codec::None || batch.body().is_empty();
        let position = decoded.bytes.len();
        let mut begun = BatchDecoder {
            batch,
            position,
            first_record: decoded.records.len(),
            uncopied: stored,
            decompressor: None,
            next_position: position + BATCH_BYTES_MIN,
            records_left: record_count,
            last_offset_delta: -1,
        };
        if !is_plain && !batch.attributes().is_control() {
            begun.decompressor = Some(batch.decompression(limits)?);
            begun.next_position = position + stored.len();
            effort.0 += Effort::DECOMPRESSOR;
        }
        Ok(begun)
    }

    /// Does the next step. After [`Progress::Done`], `decoded` has the batch.
    ///
    /// # Errors
    /// If the records cannot be read, or exceed the limits. `decoded` is then as it was before this
    /// batch.
    pub fn step(
        &mut self,
        decoded: &mut DecodedBatches,
        effort: &mut Effort,
    ) -> Result<Progress, RecordsError> {
        let progress = self.advance(decoded, effort);
        match progress {
            Ok(Progress::More) => {}
            Ok(Progress::Done) => {
                let stored = decoded.batches.last().map_or(0, |last| last.stored_end);
                decoded.start = decoded.start.min(self.batch.base_offset());
                decoded.has_transactions |= self.batch.attributes().is_transactional();
                decoded.batches.push(BatchEntry {
                    next_offset: self.batch.next_offset(),
                    position: narrow(self.position),
                    first_record: narrow(self.first_record),
                    stored_end: stored + narrow(self.batch.as_bytes().len()),
                });
            }
            Err(_) => {
                decoded.bytes.truncate(self.position);
                decoded.records.truncate(self.first_record);
            }
        }
        progress
    }

    /// Copies the batch, then decompresses it, and then lists its records.
    fn advance(
        &mut self,
        decoded: &mut DecodedBatches,
        effort: &mut Effort,
    ) -> Result<Progress, RecordsError> {
        let (now, later) = self.uncopied.split_at(self.uncopied.len().min(STEP_BYTES));
        decoded.bytes.extend_from_slice(now);
        effort.count_copy(now.len());
        self.uncopied = later;
        if !later.is_empty() {
            return Ok(Progress::More);
        }
        if let Some(decompressor) = &mut self.decompressor {
            let bytes_before = decoded.bytes.len();
            if decompressor.step(&mut decoded.bytes)? == Progress::More {
                effort.0 += STEP_BYTES / Effort::DECOMPRESSED_BYTES_PER_UNIT;
                return Ok(Progress::More);
            }
            effort.0 += (decoded.bytes.len() - bytes_before) / Effort::DECOMPRESSED_BYTES_PER_UNIT;
            self.decompressor = None;
        }
        if self.batch.attributes().is_control() {
            decoded.records.push(RecordEntry {
                position: None,
                batch: narrow(decoded.batches.len()),
                offset_delta: self.batch.last_offset_delta(),
            });
            return Ok(Progress::Done);
        }
        self.list_records(decoded, effort)
    }

    fn list_records(
        &mut self,
        decoded: &mut DecodedBatches,
        effort: &mut Effort,
    ) -> Result<Progress, RecordsError> {
        let batch = narrow(decoded.batches.len());
        let effort_max = effort.0 + Effort::STEP_MAX;
        let last_allowed = self.batch.last_offset_delta();
        while self.records_left > 0 && effort.0 < effort_max {
            let unread = &decoded.bytes[self.next_position..];
            let (record, rest) = Record::split_first(unread, HEADERS_MAX)?;
            effort.count_record(&record);
            self.records_left -= 1;
            let offset_delta = record.offset_delta;
            if offset_delta <= self.last_offset_delta || offset_delta > last_allowed {
                return Err(RecordsError::Invalid("offsets of records out of order"));
            }
            decoded.records.push(RecordEntry {
                position: NonZeroU32::new(narrow(self.next_position)),
                batch,
                offset_delta,
            });
            self.last_offset_delta = offset_delta;
            self.next_position = decoded.bytes.len() - rest.len();
        }
        if self.records_left > 0 {
            return Ok(Progress::More);
        }
        if self.next_position < decoded.bytes.len() {
            return Err(RecordsError::Corrupt("bytes after the last record"));
        }
        Ok(Progress::Done)
    }
}
