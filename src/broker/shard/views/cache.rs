//! Keeps decoded batches for all views, until the memory is needed or nobody has read them for a
//! minute.
//!
//! Nothing has to invalidate an entry. Each names the version of the log that it came from, and a
//! truncation, a compaction or a new leader epoch changes that version. Retention does not, so a
//! scan checks the log start itself.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_rules::views::DecodedBatches;
use streambus_shards::{Instant, now, sleep, spawn, yield_if_needed};
use streambus_storage::PartitionKey;
use streambus_telemetry::CoreMetrics;

use super::ScanPlace;
use crate::gauge;
use crate::reader::ReplicaVersion;

/// An entry that nobody has read for this long is dropped. A fetch of a view waits half as long at
/// most, so that it still finds the batches that it has waited past.
const IDLE_MAX: Duration = Duration::from_mins(1);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// New batches join the entry before them up to this size. Otherwise each commit would be an entry,
/// and a later reader would search each by itself.
const JOINED_BYTES_MAX: usize = 512 << 10;
/// What an entry takes besides its batches.
const ENTRY_BYTES: usize = 512;

/// A partition, and the first offset of an entry.
type EntryKey = (PartitionKey, Offset);

/// Decoded batches, whose memory counts until the last reader drops them.
pub(super) struct CachedRange {
    pub(super) decoded: RefCell<DecodedBatches>,
    /// Whether the list of aborted transactions is complete, as `read_committed` needs it.
    is_settled: bool,
    charge: MemoryCharge,
}

/// A part of the cache's memory. Dropping it gives that back.
pub(super) struct MemoryCharge {
    total: Rc<Cell<usize>>,
    bytes: Cell<usize>,
}

impl MemoryCharge {
    fn set(&self, bytes: usize) {
        let before = self.bytes.replace(bytes);
        self.total.update(|total| total - before + bytes);
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

struct CacheEntry {
    range: Rc<CachedRange>,
    version: ReplicaVersion,
    /// Its key in `by_use`.
    last_use: u64,
    used_at: Instant,
}

/// The entries of a partition do not overlap.
#[derive(Default)]
struct CacheEntries {
    by_offset: BTreeMap<EntryKey, CacheEntry>,
    /// The least recently used comes first.
    by_use: BTreeMap<u64, EntryKey>,
    uses: u64,
}

impl CacheEntries {
    /// The last entry of the partition that begins before `offset`, and its end.
    fn before(&self, key: PartitionKey, offset: Offset) -> Option<(EntryKey, &CacheEntry, Offset)> {
        let (found, entry) = self.by_offset.range(..(key, offset)).next_back()?;
        let end = entry.range.decoded.borrow().offsets().end;
        (found.0 == key).then_some((*found, entry, end))
    }

    fn touch(&mut self, key: EntryKey) -> Rc<CachedRange> {
        let entry = self.by_offset.get_mut(&key).expect("the caller found it");
        self.by_use.remove(&entry.last_use);
        self.uses += 1;
        entry.last_use = self.uses;
        entry.used_at = now();
        self.by_use.insert(self.uses, key);
        Rc::clone(&entry.range)
    }

    fn remove(&mut self, key: EntryKey) {
        let entry = self.by_offset.remove(&key).expect("the caller found it");
        self.by_use.remove(&entry.last_use);
    }

    fn oldest(&self) -> Option<EntryKey> {
        self.by_use.values().next().copied()
    }
}

/// The decoded batches of one core.
pub(super) struct ViewCache {
    entries: RefCell<CacheEntries>,
    /// The memory of the entries, of evicted ones that a scan still reads, and of unfinished ones.
    bytes: Rc<Cell<usize>>,
    bytes_max: Cell<usize>,
    /// Whether the task runs that drops idle entries.
    is_swept: Cell<bool>,
    metrics: Rc<CoreMetrics>,
}

impl ViewCache {
    pub(super) fn new(metrics: &Rc<CoreMetrics>) -> ViewCache {
        ViewCache {
            entries: RefCell::default(),
            bytes: Rc::default(),
            bytes_max: Cell::new(0),
            is_swept: Cell::new(false),
            metrics: Rc::clone(metrics),
        }
    }

    /// Sets the limit, and returns the count that it applies to.
    pub(super) fn limit(&self, bytes_max: usize) -> Rc<Cell<usize>> {
        self.bytes_max.set(bytes_max);
        Rc::clone(&self.bytes)
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max.get()
    }

    /// The entry with the batch at this place.
    pub(super) fn find(&self, place: &ScanPlace) -> Option<Rc<CachedRange>> {
        let mut entries = self.entries.borrow_mut();
        let after = Offset(place.from.0.saturating_add(1));
        let (key, entry, end) = entries.before(place.key, after)?;
        let mut is_current = entry.version == place.version;
        if planted::on("filter-an-outdated-log") {
            is_current = true;
        }
        let is_complete = entry.range.is_settled || place.isolation == Isolation::ReadUncommitted;
        (place.from < end && is_current && is_complete).then(|| entries.touch(key))
    }

    /// Where the next entry after this place begins.
    pub(super) fn next_start(&self, place: &ScanPlace) -> Option<Offset> {
        let entries = self.entries.borrow();
        let mut later = entries.by_offset.range((place.key, place.from.next())..);
        let ((key, start), _) = later.next()?;
        (*key == place.key).then_some(*start)
    }

    /// An empty charge, for batches that are being decoded.
    pub(super) fn new_charge(&self) -> MemoryCharge {
        MemoryCharge {
            total: Rc::clone(&self.bytes),
            bytes: Cell::new(0),
        }
    }

    /// Counts what `decoded` takes now, and evicts entries until that fits. The last one stays, so
    /// that a batch above the limit is not decoded again for each piece of it.
    pub(super) fn charge(&self, charge: &MemoryCharge, decoded: &DecodedBatches) {
        charge.set(ENTRY_BYTES + decoded.memory_bytes());
        let mut entries = self.entries.borrow_mut();
        while self.bytes.get() > self.bytes_max.get()
            && entries.by_use.len() > 1
            && let Some(oldest) = entries.oldest()
        {
            entries.remove(oldest);
        }
        self.report();
    }

    /// Counts what a search has added to a range: its indexes.
    pub(super) fn recharge(&self, range: &CachedRange) {
        let decoded = range.decoded.borrow();
        if range.charge.bytes.get() != ENTRY_BYTES + decoded.memory_bytes() {
            self.charge(&range.charge, &decoded);
        }
    }

    /// Adds the batches at this place, and drops the entries that overlap them. Returns the entry
    /// that has them.
    pub(super) fn insert(
        self: &Rc<Self>,
        place: &ScanPlace,
        decoded: DecodedBatches,
        is_settled: bool,
        charge: MemoryCharge,
    ) -> Rc<CachedRange> {
        let offsets = decoded.offsets();
        let mut entries = self.entries.borrow_mut();
        while let Some((key, _, end)) = entries.before(place.key, offsets.end)
            && end > offsets.start
        {
            entries.remove(key);
        }
        let joined_bytes_max = JOINED_BYTES_MAX.min(self.bytes_max.get() / 8);
        let before = entries.before(place.key, offsets.start);
        let joinable = before.filter(|(_, entry, end)| {
            let bytes = entry.range.decoded.borrow().decoded_bytes() + decoded.decoded_bytes();
            *end == offsets.start
                && entry.version == place.version
                && entry.range.is_settled == is_settled
                && bytes <= joined_bytes_max
        });
        let key = if let Some((key, entry, _)) = joinable {
            entry.range.decoded.borrow_mut().append(&decoded);
            drop(charge);
            key
        } else {
            let range = CachedRange {
                decoded: RefCell::new(decoded),
                is_settled,
                charge,
            };
            let entry = CacheEntry {
                range: Rc::new(range),
                version: place.version,
                last_use: 0,
                used_at: now(),
            };
            let key = (place.key, offsets.start);
            entries.by_offset.insert(key, entry);
            key
        };
        let range = entries.touch(key);
        drop(entries);
        self.charge(&range.charge, &range.decoded.borrow());
        if !self.is_swept.replace(true) {
            spawn(Rc::clone(self).sweep()).detach();
        }
        range
    }

    /// Drops idle entries, until there are none. So a core without views has no timer for them.
    async fn sweep(self: Rc<Self>) {
        while !self.entries.borrow().by_use.is_empty() {
            sleep(SWEEP_INTERVAL).await;
            while self.drop_if_idle() {
                yield_if_needed().await;
            }
            self.report();
        }
        self.is_swept.set(false);
    }

    /// Drops the least recently used entry if it is idle. Returns whether it was.
    fn drop_if_idle(&self) -> bool {
        let mut entries = self.entries.borrow_mut();
        let is_idle = |key: &EntryKey| entries.by_offset[key].used_at.elapsed() >= IDLE_MAX;
        let Some(idle) = entries.oldest().filter(is_idle) else {
            return false;
        };
        entries.remove(idle);
        true
    }

    fn report(&self) {
        let bytes = gauge(self.bytes.get() as u64);
        self.metrics.views.cache_bytes.set(bytes);
    }
}
