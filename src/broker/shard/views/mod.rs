//! Serves fetches of views from the partitions of this core. `streambus_rules::views` decides what
//! they return; this module gets the batches, shares them, and keeps the core free for producers.
//!
//! | To find out | Look in |
//! |---|---|
//! | what one fetch scans and returns | `scan` |
//! | how stored batches get decoded | `load` |
//! | how long they stay decoded | `cache` |
//! | how a fetch waits without waking for hidden records | `tail` |
//!
//! None of this uses the queues in which produced batches are decompressed.

mod cache;
mod load;
mod scan;
mod tail;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::ids::Offset;
use streambus_proto::records::DecompressLimits;
use streambus_rules::partition::Isolation;
use streambus_rules::tiers::ReaderId;
use streambus_rules::views::{Effort, Filter};
use streambus_shards::sync::Line;
use streambus_storage::PartitionKey;
use streambus_telemetry::CoreMetrics;

use crate::LongWork;
use crate::asks::Fetcher;
use crate::reader::ReplicaVersion;
use cache::ViewCache;
use load::Loads;
use tail::Tails;

/// The work between two yields: about 100 µs.
const EFFORT_PER_TURN: usize = 2_000;

/// What a read or a wait needs to know of a view.
#[derive(Debug, Clone)]
pub struct ViewRead {
    /// The filter, as it was when the fetch last resolved the view.
    pub filter: Arc<Filter>,
    /// How many bytes of batches and decompressed records the fetch may scan on one core.
    pub scan_bytes_max: usize,
    /// The memory that the fetch has reserved for a first record above its size limit.
    pub first_bytes_max: usize,
}

/// What the read of a view has cost and found.
#[derive(Debug, Clone, Copy, Default)]
pub struct ViewCounts {
    /// The size as stored of the batches that were scanned, or loaded for that if those are more.
    pub scanned_bytes: usize,
    /// The size of the markers among the returned batches. A consumer does not wait for those.
    pub marker_bytes: usize,
    /// How many records have matched.
    pub record_count: usize,
    /// What the fetch must reserve to get its first record. 0 if it has reserved enough.
    pub unreserved_bytes: usize,
}

/// What one task has done for views on this core, in all its partitions.
#[derive(Debug, Default)]
pub(crate) struct ViewWork {
    effort: Effort,
    /// The bytes of batches and decompressed records that it has scanned.
    scanned_bytes: usize,
    /// The stored bytes that it has read for its current partition, because the cache lacked them.
    loaded_bytes: usize,
}

/// Where a scan is, and in which log.
#[derive(Clone, Copy)]
struct ScanPlace {
    key: PartitionKey,
    version: ReplicaVersion,
    from: Offset,
    isolation: Isolation,
    reader: ReaderId,
    /// The most stored bytes that one load reads for it.
    load_bytes_max: usize,
}

/// What the reads of all views share on one core.
pub(crate) struct ViewReads {
    cache: Rc<ViewCache>,
    loads: Loads,
    tails: Tails,
    /// The tasks that have used up a turn.
    turns: Rc<Line>,
    /// The work of all these tasks together. The first in `turns` has it.
    work: Cell<LongWork>,
    metrics: Rc<CoreMetrics>,
}

impl ViewReads {
    pub(crate) fn new(metrics: &Rc<CoreMetrics>) -> ViewReads {
        ViewReads {
            cache: Rc::new(ViewCache::new(metrics)),
            loads: Loads::default(),
            tails: Tails::default(),
            turns: Rc::default(),
            work: Cell::default(),
            metrics: Rc::clone(metrics),
        }
    }

    /// Yields if the task has worked for a whole turn. Such tasks yield one at a time. So a
    /// producer waits for one turn, however many views are being scanned.
    async fn pace(&self, effort: &mut Effort) {
        if effort.0 < EFFORT_PER_TURN {
            return;
        }
        effort.0 = 0;
        let turn = self.turns.join();
        turn.first().await;
        let mut work = self.work.take();
        work.yield_now().await;
        self.work.set(work);
    }
}

impl Fetcher {
    /// Sets how much memory the decoded batches of views may take, and the most bytes that one
    /// batch may decompress to. Returns the count of the memory that they take.
    pub fn limit_views(&self, cache_bytes: usize, decompressed_bytes: usize) -> Rc<Cell<usize>> {
        self.views.loads.limit(DecompressLimits {
            bytes_max: decompressed_bytes,
            ..DecompressLimits::default()
        });
        self.views.cache.limit(cache_bytes)
    }
}
