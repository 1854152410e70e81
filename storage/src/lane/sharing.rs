//! Lets the readers of many partitions share the reads of a file with short runs.
//!
//! A lone reader makes a request for each run, and reads the pages at both ends, which its
//! neighbours read again. So if enough readers have arrived near one place of a file, the first
//! reads a whole window of it for all. Each reader then returns its share of the window and no
//! more. That keeps them together, and few windows in the cache.
//!
//! Only the runs of known readers are read. Those that lag by up to two windows are included, so
//! that they catch up from the cache.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::disk::DiskWork;
use streambus_shards::yield_if_needed;

use super::Lane;
use super::readers::FilePlace;
use crate::partition::TableRange;
use crate::table::reader::Table;
use crate::table::runs::LocatedRun;

/// A window takes at most this part of the cache, which gives a quarter to what is read ahead.
const CACHE_WINDOWS: u64 = 8;
/// A file has at least this many windows.
const FILE_WINDOWS: u64 = 4;
/// How many windows apart readers count as near.
const NEAR_WINDOWS: u64 = 2;
/// The other tables of a flush and a catalog take ids too, so those of adjacent files may differ by
/// this much.
const ADJACENT_IDS: u64 = 4;
/// Reads are shared by this many other readers, or none. Each needs a page of a merged index.
const SHARERS: Range<usize> = 3..1_024;
/// The readers must want one part in this many of a table. Fewer have few adjacent runs.
const SHARERS_PART: u64 = 4;

/// How a reader gets the next batches of a stride.
pub(super) enum SharedRead {
    /// By a read of its own.
    Alone,
    /// From this span of the cache, which has the offsets before `end`.
    Span { bytes: Range<u64>, end: Offset },
    /// With the next window, in its next fetch.
    Later,
}

/// A cold read at a stride.
pub(super) struct ReadPosition<'a> {
    pub(super) range: &'a TableRange,
    pub(super) stride: &'a Range<u64>,
    pub(super) from: Offset,
    pub(super) work: DiskWork,
    /// Whether the read already has batches, and whether it has shared a window for them.
    pub(super) has_batches: bool,
    pub(super) has_shared: bool,
}

/// Bytes of the file of an adopted table.
struct FileWindow {
    table: u64,
    bytes: Range<u64>,
    /// The usual size of a file.
    file_bytes: u64,
}

impl FileWindow {
    fn len(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }

    fn has(&self, located: &LocatedRun) -> bool {
        let is_batches = located.run.offset.is_some();
        located.table == self.table && self.bytes.contains(&located.run.in_file.start) && is_batches
    }

    fn is_near(&self, place: FilePlace) -> bool {
        // Positions count from the start of the file before this one.
        let files_before =
            u64::from(place.table >= self.table) + u64::from(place.table > self.table);
        let position = files_before * self.file_bytes + place.position;
        let reach = NEAR_WINDOWS * self.len();
        let start = (self.file_bytes + self.bytes.start).saturating_sub(reach);
        let end = self.file_bytes + self.bytes.end + reach;
        place.table.abs_diff(self.table) <= ADJACENT_IDS && (start..end).contains(&position)
    }
}

impl Lane {
    /// Decides how a cold read goes on, and begins the shared read if it needs one.
    pub(super) async fn share_read(&self, read: ReadPosition<'_>) -> SharedRead {
        let table = &read.range.table;
        if !table.has_short_runs() || self.readers.borrow().file_places().len() < SHARERS.start {
            return SharedRead::Alone;
        }
        // The reader's own read reports an error.
        let runs = table.runs(read.stride).await.unwrap_or_default();
        let runs = runs_from(&runs, read.from);
        let Some(first) = runs.first() else {
            return SharedRead::Alone;
        };
        let cached = self.cache.span_end(table, &first.bytes());
        if !cached.is_some_and(|span| span.is_shared) {
            if read.has_shared && cached.is_none() {
                return SharedRead::Later;
            }
            let window = self.window_at(first);
            let Some(sharers) = self.sharers(read.range, &window) else {
                return SharedRead::Alone;
            };
            if cached.is_none() {
                if read.has_batches {
                    return SharedRead::Later;
                }
                self.load_window(&read, &window, sharers).await;
            }
        }
        let Some(span) = self.cache.span_end(table, &first.bytes()) else {
            return SharedRead::Alone;
        };
        let next = runs.iter().find(|run| run.position >= span.position);
        SharedRead::Span {
            bytes: first.position..span.position.min(read.stride.end),
            end: next
                .and_then(|next| next.run.offset)
                .unwrap_or(read.range.end),
        }
    }

    /// Remembers where in its file a cold read has ended, which is at `position` of `table`.
    pub(super) async fn note_file_place(
        &self,
        (key, next): (PartitionKey, Offset),
        table: &Table,
        position: u64,
    ) {
        let runs = table.runs(&(position - 1..position)).await;
        if let Some(last) = runs.unwrap_or_default().last() {
            let place = FilePlace {
                table: last.table,
                position: last.run.in_file.end,
            };
            self.readers.borrow_mut().note_file_place(key, next, place);
        }
    }

    /// The window that has a run. Its size is a power of two, so that all readers agree on its ends
    /// while the cache grows a little.
    fn window_at(&self, located: &LocatedRun) -> FileWindow {
        let config = &self.state.borrow().config;
        let file_bytes = config.wal_file_bytes.min(config.memtable_bytes as u64);
        let cache_bytes = self.cache.bytes_max() as u64;
        let bytes_max = (cache_bytes / CACHE_WINDOWS).min(file_bytes / FILE_WINDOWS);
        let bytes = 1 << bytes_max.max(1).ilog2();
        let start = located.run.in_file.start / bytes * bytes;
        FileWindow {
            table: located.table,
            bytes: start..start + bytes,
            file_bytes,
        }
    }

    /// The readers of other partitions near the window, each with its next offset. `None` if
    /// sharing with them would gain little.
    fn sharers(
        &self,
        own: &TableRange,
        window: &FileWindow,
    ) -> Option<BTreeMap<PartitionKey, Offset>> {
        let footer = &own.table.footer;
        let own_key = own.part().key;
        let mut sharers = BTreeMap::new();
        for (&(key, next), place) in self.readers.borrow().file_places() {
            let is_behind = || footer.parts_of(key).last().is_some_and(|it| next < it.end);
            if key != own_key && window.is_near(*place) && is_behind() {
                sharers.entry(key).or_insert(next);
            }
        }
        let keys = sharers.keys().chain([&own_key]);
        let wanted_bytes: u64 = keys.map(|key| bytes_of(&own.table, *key)).sum();
        // A window must have a run for most readers, or finding them costs more than it saves.
        let runs = window.len() / own.table.mean_run_bytes()?.max(1);
        let pays = SHARERS.contains(&sharers.len())
            && sharers.len() as u64 <= runs
            && wanted_bytes * SHARERS_PART >= footer.data_bytes;
        pays.then_some(sharers)
    }

    async fn load_window(
        &self,
        read: &ReadPosition<'_>,
        window: &FileWindow,
        sharers: BTreeMap<PartitionKey, Offset>,
    ) {
        let table: &Rc<Table> = &read.range.table;
        let own = runs_ahead(table, read.range.part().key, read.from, window).await;
        let mut others = Vec::with_capacity(sharers.len());
        for (key, next) in sharers {
            others.push(runs_ahead(table, key, next, window).await);
            yield_if_needed().await;
        }
        self.cache.load_together(table, own, others, read.work);
    }
}

fn bytes_of(table: &Table, key: PartitionKey) -> u64 {
    let parts = table.footer.parts_of(key);
    parts.iter().map(|part| part.bytes).sum()
}

/// The runs of batches from the one with `offset` on.
fn runs_from(runs: &[LocatedRun], offset: Offset) -> &[LocatedRun] {
    let after = runs.partition_point(|located| located.run.offset <= Some(offset));
    runs.get(after.saturating_sub(1)..).unwrap_or_default()
}

/// The runs in the window that a partition's reader at `next` needs soon.
async fn runs_ahead(
    table: &Table,
    key: PartitionKey,
    next: Offset,
    window: &FileWindow,
) -> Vec<LocatedRun> {
    let mut parts = table.footer.parts_of(key).iter();
    let Some(part) = parts.find(|part| next < part.end) else {
        return Vec::new();
    };
    // These bytes reach through the window, if the reader is near and its partition is steady.
    let windows = (table.footer.data_bytes / window.len()).max(1);
    let ahead_bytes = (NEAR_WINDOWS + 2) * bytes_of(table, key) / windows;
    let (at, entry) = part.index_before(next);
    let end = (part.stride_end(at) + ahead_bytes).min(part.position + part.bytes);
    let runs = table.runs(&(entry.position..end)).await.unwrap_or_default();
    let mut runs = runs_from(&runs, next).iter().peekable();
    while runs.next_if(|located| !window.has(located)).is_some() {}
    let inside = std::iter::from_fn(|| runs.next_if(|located| window.has(located)));
    let inside: Vec<LocatedRun> = inside.cloned().collect();
    let offset = |located: Option<&LocatedRun>| located.and_then(|it| it.run.offset);
    let first = offset(inside.first()).unwrap_or(next);
    let end = offset(runs.next()).unwrap_or(part.end);
    let lag = first.0.abs_diff(next.min(first).0);
    if lag > NEAR_WINDOWS * end.0.abs_diff(first.0) {
        return Vec::new();
    }
    inside
}
