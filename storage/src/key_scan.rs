//! Finds the newest record of many keys in batches that come from the newest to the oldest. Without
//! I/O: `lane/lookup.rs` chooses the batches.

use std::ops::Range;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{AbortedTransaction, BatchView, Codec, Record, RecordsError};
use streambus_shards::sync::Line;

use crate::clean::{in_place, records_in_steps};
use crate::error::StorageError;
use crate::key::{HashedMap, HashedSet};
use crate::key_hash::KeyHash;
use crate::recent_keys::KeyNotes;

/// The work between two pauses, as the bytes whose scan takes as long: about 100 µs.
const STEP_BYTES: usize = 256 << 10;
/// The work for a record or a key besides its bytes.
const RECORD_WORK_BYTES: usize = 64;
/// The work for a batch besides its records.
const BATCH_WORK_BYTES: usize = 256;
/// The memory of a hit besides its bytes, up to its place in a response.
const HIT_BYTES: usize = 192;
/// The same for each of its headers.
const HEADER_BYTES: usize = 64;
/// A scan keeps this much memory for decompressing while it waits.
const SCRATCH_BYTES_MAX: usize = 1 << 20;

/// The newest record of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyHit {
    /// The key.
    pub key: Vec<u8>,
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, in ms.
    pub timestamp: i64,
    /// Its value. `None` for a tombstone, which deletes the key.
    pub value: Option<Vec<u8>>,
    /// The names and values of its headers, up to [`SearchLimits::headers_max`].
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Who runs a search.
pub trait SearchOwner {
    /// Whether the record counts. If not, the search goes on to older records of its key.
    fn admits(&self, record: &Record<'_>) -> bool;

    /// Lets the core do its other work.
    fn pause(&mut self) -> impl Future<Output = ()>;
}

/// What a search may take.
#[derive(Debug, Clone, Copy)]
pub struct SearchLimits {
    /// The bytes of keys, batches and key filters. A compressed batch counts as decompressed.
    pub scanned_bytes_max: usize,
    /// The memory of all hits.
    pub found_bytes_max: usize,
    /// Further headers of a hit are left out.
    pub headers_max: usize,
}

/// Why a search has no result. None of these means that a key is absent.
#[derive(Debug, thiserror::Error)]
pub enum SearchError {
    /// A batch that may have a key can't be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log was truncated or dropped meanwhile, or a cleaning may have passed the search's end.
    /// Begin again.
    #[error("the log has changed during the search")]
    LogChanged,
    /// It has reached [`SearchLimits::scanned_bytes_max`].
    #[error("the search has reached its limit of scanned bytes")]
    ScanLimit,
    /// It has reached [`SearchLimits::found_bytes_max`].
    #[error("the search has reached its limit of found bytes")]
    FoundLimit,
}

/// The keys without a hit so far, by their hashes.
enum SoughtKeys {
    Named(HashedSet<u128>),
    AllExcept(HashedSet<u128>),
}

impl SoughtKeys {
    fn contains(&self, hash: u128) -> bool {
        match self {
            SoughtKeys::Named(missing) => missing.contains(&hash),
            SoughtKeys::AllExcept(found) => !found.contains(&hash),
        }
    }

    fn remove(&mut self, hash: u128) {
        match self {
            SoughtKeys::Named(missing) => missing.remove(&hash),
            SoughtKeys::AllExcept(found) => found.insert(hash),
        };
    }
}

/// Aborted transactions, sorted by producer and then by marker.
#[derive(Debug, Default)]
pub(crate) struct AbortedByProducer(Vec<AbortedTransaction>);

impl AbortedByProducer {
    pub(crate) fn new(mut aborted: Vec<AbortedTransaction>) -> AbortedByProducer {
        aborted.sort_unstable_by_key(|one| (one.producer_id, one.last_offset));
        AbortedByProducer(aborted)
    }

    fn contains(&self, batch: &BatchView<'_>) -> bool {
        if planted::on("latest-counts-aborted") {
            return false;
        }
        let producer = batch.producer_id();
        let Some(producer) = producer.filter(|_| batch.attributes().is_transactional()) else {
            return false;
        };
        let place = (producer, batch.base_offset());
        let next = self
            .0
            .partition_point(|one| (one.producer_id, one.last_offset) < place);
        self.0.get(next).is_some_and(|one| {
            one.producer_id == producer && one.concerns(batch.base_offset(), batch.next_offset())
        })
    }
}

/// The keys that a search still seeks, its hits, and what it has cost.
pub(crate) struct KeyScan<O> {
    owner: O,
    partition: PartitionKey,
    /// Only records at these offsets count.
    offsets: Range<Offset>,
    limits: SearchLimits,
    hash: KeyHash,
    /// Searches take turns to decompress, because a batch may need 64 MiB. Appends have their own
    /// queue, so they never wait here.
    decompressions: Rc<Line>,
    sought: SoughtKeys,
    hits: Vec<KeyHit>,
    found_bytes: usize,
    scanned_bytes: usize,
    /// The work since the last pause.
    step_bytes: usize,
    scratch: Vec<u8>,
}

impl<O: SearchOwner> KeyScan<O> {
    /// A scan for all keys.
    pub(crate) fn new(
        owner: O,
        (partition, offsets): (PartitionKey, Range<Offset>),
        limits: SearchLimits,
        hash: KeyHash,
        decompressions: Rc<Line>,
    ) -> KeyScan<O> {
        KeyScan {
            owner,
            partition,
            offsets,
            limits,
            hash,
            decompressions,
            sought: SoughtKeys::AllExcept(HashedSet::default()),
            hits: Vec::new(),
            found_bytes: 0,
            scanned_bytes: 0,
            step_bytes: 0,
            scratch: Vec::new(),
        }
    }

    /// Seeks only these keys. Call it before the first batch.
    pub(crate) async fn restrict_to(&mut self, keys: &[Box<[u8]>]) {
        assert!(self.hits.is_empty(), "the scan has begun");
        let mut missing = HashedSet::default();
        missing.reserve(keys.len());
        for key in keys {
            missing.insert(self.hash.of(key));
            self.scanned_bytes += key.len();
            self.work(RECORD_WORK_BYTES + key.len()).await;
        }
        self.sought = SoughtKeys::Named(missing);
    }

    /// The hashes of the keys without a hit, in no order. `None` if it seeks all keys.
    pub(crate) fn missing(&self) -> Option<&HashedSet<u128>> {
        match &self.sought {
            SoughtKeys::Named(missing) => Some(missing),
            SoughtKeys::AllExcept(_) => None,
        }
    }

    pub(crate) fn seeks(&self, hash: u128) -> bool {
        self.sought.contains(hash)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.missing().is_some_and(HashedSet::is_empty)
    }

    pub(crate) fn hit_count(&self) -> usize {
        self.hits.len()
    }

    pub(crate) fn found_bytes(&self) -> usize {
        self.found_bytes
    }

    pub(crate) fn scanned_bytes(&self) -> usize {
        self.scanned_bytes
    }

    /// The hits, by offset.
    pub(crate) fn into_hits(mut self) -> Vec<KeyHit> {
        self.hits.reverse();
        debug_assert!(self.hits.is_sorted_by_key(|hit| hit.offset));
        self.hits
    }

    /// Counts scanned bytes against the limit.
    pub(crate) fn count(&mut self, bytes: usize) -> Result<(), SearchError> {
        self.scanned_bytes = self.scanned_bytes.saturating_add(bytes);
        if self.scanned_bytes > self.limits.scanned_bytes_max {
            return Err(SearchError::ScanLimit);
        }
        Ok(())
    }

    /// Counts work, and pauses after each step.
    pub(crate) async fn work(&mut self, bytes: usize) {
        self.step_bytes += bytes;
        if self.step_bytes >= STEP_BYTES {
            self.step_bytes = 0;
            self.owner.pause().await;
        }
    }

    /// Searches a batch that is older than all before, and adds its keys to `notes`. The caller
    /// counts its stored bytes.
    pub(crate) async fn search_batch(
        &mut self,
        batch: &BatchView<'_>,
        aborted: &AbortedByProducer,
        notes: Option<&mut KeyNotes>,
    ) -> Result<(), SearchError> {
        self.work(BATCH_WORK_BYTES).await;
        if batch.attributes().is_control() || aborted.contains(batch) {
            return Ok(());
        }
        let is_compressed = batch.codec() != Ok(Codec::None);
        let turn = is_compressed.then(|| self.decompressions.join());
        if let Some(turn) = &turn {
            turn.first().await;
        }
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        let searched = self.search_records(batch, &mut scratch, notes).await;
        let counted = self.count(scratch.len().saturating_sub(batch.body().len()));
        if scratch.capacity() <= SCRATCH_BYTES_MAX {
            self.scratch = scratch;
        }
        searched.and(counted)
    }

    async fn search_records<'s>(
        &mut self,
        batch: &BatchView<'s>,
        scratch: &'s mut Vec<u8>,
        mut notes: Option<&mut KeyNotes>,
    ) -> Result<(), SearchError> {
        let partition = self.partition;
        let base_offset = batch.base_offset();
        let failed = |source| undecodable(partition, base_offset, source);
        let records = records_in_steps(batch, scratch).await.map_err(failed)?;
        // The records of a batch come from the oldest to the newest.
        let mut newest = HashedMap::default();
        for record in in_place(batch, records) {
            let record = record.map_err(failed)?;
            let key_bytes = record.key.map_or(0, <[u8]>::len);
            let value_bytes = record.value.map_or(0, <[u8]>::len);
            self.work(RECORD_WORK_BYTES * (1 + record.headers.len()) + key_bytes + value_bytes)
                .await;
            let Some(key) = record.key else { continue };
            let hash = self.hash.of(key);
            if let Some(notes) = &mut notes {
                notes.add(hash, batch.next_offset());
            }
            if self.sought.contains(hash)
                && self.offsets.contains(&record.offset)
                && self.owner.admits(&record)
            {
                newest.insert(hash, record);
                if newest.len() > self.limits.found_bytes_max / HIT_BYTES {
                    return Err(SearchError::FoundLimit);
                }
            }
        }
        if newest.is_empty() {
            return Ok(());
        }
        let mut newest: Vec<(u128, Record<'_>)> = newest.into_iter().collect();
        newest.sort_unstable_by_key(|(_, record)| record.offset);
        for (hash, record) in newest.iter().rev() {
            let bytes = self.keep(*hash, record)?;
            self.work(bytes).await;
        }
        Ok(())
    }

    /// Copies the newest record of a key. Returns the memory of the copy.
    fn keep(&mut self, hash: u128, record: &Record<'_>) -> Result<usize, SearchError> {
        let key = record.key.unwrap_or_default();
        let headers_max = self.limits.headers_max;
        let headers = || record.headers.iter().take(headers_max);
        let mut bytes = HIT_BYTES + key.len() + record.value.map_or(0, <[u8]>::len);
        for header in headers() {
            bytes += HEADER_BYTES + header.key.len() + header.value.map_or(0, <[u8]>::len);
        }
        self.found_bytes += bytes;
        if self.found_bytes > self.limits.found_bytes_max {
            return Err(SearchError::FoundLimit);
        }
        self.sought.remove(hash);
        self.hits.push(KeyHit {
            key: key.to_vec(),
            offset: record.offset,
            timestamp: record.timestamp,
            value: record.value.map(<[u8]>::to_vec),
            headers: headers()
                .map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)))
                .collect(),
        });
        Ok(bytes)
    }
}

/// The error for a batch whose records can't be read.
pub(crate) fn undecodable(
    partition: PartitionKey,
    offset: Offset,
    source: RecordsError,
) -> SearchError {
    SearchError::Storage(StorageError::Undecodable {
        partition,
        offset,
        source,
    })
}
