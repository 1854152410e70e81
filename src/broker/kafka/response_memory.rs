//! Counts the memory that the unsent responses of one core hold, and lets fetches wait for room.
//!
//! Responses shrink as they approach `limits.fetch_bytes_per_core_max`, but each has one batch at
//! least. Many slow readers can so exceed the limit. At twice the limit the memory is exhausted:
//! a fetch then gets only small batches, and waits if its next batch is larger.

use std::cell::Cell;
use std::rc::Rc;

use streambus_settings::memory::RESPONSE_FACTOR;
use streambus_shards::sync::{Line, Notify};

/// One response gets at most this fraction of the memory that is left for responses.
const ROOM_SHARES: usize = 4;

/// The count of one core.
pub(crate) struct ResponseMemory {
    pub(crate) bytes: Cell<usize>,
    bytes_max: usize,
    /// The fetches that wait for room. Only the first one is woken.
    waiting: Rc<Line>,
    freed: Notify,
}

impl ResponseMemory {
    pub(crate) fn new(bytes_max: usize) -> ResponseMemory {
        ResponseMemory {
            bytes: Cell::new(0),
            bytes_max,
            waiting: Rc::default(),
            freed: Notify::new(),
        }
    }

    /// The size limit of the next response: a fraction of the room that is left, so that a few slow
    /// readers leave room for everybody else.
    pub(crate) fn next_bytes_max(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes.get()) / ROOM_SHARES
    }

    /// Whether no response may take a large batch now.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.bytes.get() >= self.bytes_max * RESPONSE_FACTOR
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
