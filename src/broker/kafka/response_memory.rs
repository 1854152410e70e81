//! Counts the memory that the unsent responses of one core hold, and lets fetches wait for room.
//!
//! Responses shrink as they approach `limits.fetch_bytes_per_core_max`, but each has one batch at
//! least. Many slow readers can so exceed the limit. At twice the limit the memory is exhausted:
//! a fetch then gets only small batches, and waits if its next batch is larger.
//!
//! The batches that are decoded for views take their memory from the room above the limit.

use std::cell::Cell;
use std::rc::Rc;

use streambus_broker_shard::asks::Fetcher;
use streambus_settings::limits::LimitsConfig;
use streambus_settings::memory::RESPONSE_FACTOR;
use streambus_shards::sync::{Line, Notify};

/// One response gets at most this fraction of the memory that is left for responses.
const ROOM_SHARES: usize = 4;

/// The count of one core.
pub(crate) struct ResponseMemory {
    pub(crate) bytes: Cell<usize>,
    bytes_max: usize,
    /// What the decoded batches of views take.
    view_bytes: Rc<Cell<usize>>,
    /// The fetches that wait for room. Only the first one is woken.
    waiting: Rc<Line>,
    freed: Notify,
    /// The requests that build a large response while they yield. Only the first one does so.
    pub(crate) builders: Rc<Line>,
}

impl ResponseMemory {
    /// Also gives the fetcher its share for views.
    pub(crate) fn new(limits: &LimitsConfig, fetcher: &Fetcher) -> ResponseMemory {
        let bytes_max = limits.fetch_bytes_per_core_max;
        let decompressed_bytes_max = limits.decompressed_bytes_max;
        ResponseMemory {
            bytes: Cell::new(0),
            bytes_max,
            view_bytes: fetcher.limit_views(view_bytes_max(bytes_max), decompressed_bytes_max),
            waiting: Rc::default(),
            freed: Notify::new(),
            builders: Rc::default(),
        }
    }

    /// The size limit of the next response: a fraction of the room that is left, so that a few slow
    /// readers leave room for everybody else.
    pub(crate) fn next_bytes_max(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes.get()) / ROOM_SHARES
    }

    /// Whether no response may take a large batch now.
    pub(crate) fn is_exhausted(&self) -> bool {
        // One batch may exceed the limit of views. It must not stop all other fetches.
        let view_bytes = self.view_bytes.get().min(view_bytes_max(self.bytes_max));
        self.bytes.get() + view_bytes >= self.bytes_max * RESPONSE_FACTOR
    }

    /// Call this after `bytes` has fallen.
    pub(crate) fn wake_first(&self) {
        if self.freed.is_awaited() && !self.is_exhausted() {
            self.freed.notify_all();
        }
    }

    /// Waits until the memory is not exhausted, behind the fetches that wait already.
    pub(crate) async fn room(&self) {
        let place = self.waiting.join();
        place.first().await;
        while self.is_exhausted() {
            self.freed.notified().await;
        }
    }
}

/// The memory for the decoded batches of views. Responses keep their limit and a quarter more.
fn view_bytes_max(response_bytes_max: usize) -> usize {
    response_bytes_max / 4 * 3
}
