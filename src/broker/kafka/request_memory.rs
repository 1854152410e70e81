//! Limits the memory that the broker uses for one request, and charges it to the connection before
//! anything is built.
//!
//! An entry is a topic, a partition or a resource, also a nested one. It takes a few bytes on the
//! wire and some hundred in memory, counting the response. Without a limit, 100 MiB of the smallest
//! entries would take tens of gigabytes. The limit is `limits.request_memory_bytes_max`. The table
//! of APIs says what an entry of each API costs.

use std::future::poll_fn;
use std::task::Poll;

use streambus_proto::api::ApiKey;
use streambus_proto::wire::{Array, ArrayBuilder, Element, EncodeError};

use streambus_broker_shard::LongWork;

/// Entries that a handler processes before other tasks of its core run: about 100 µs.
const ENTRIES_PER_STEP: usize = 256;
/// Entries between two looks at the clock. Some entries take twenty times as long as others.
const ENTRIES_PER_LOOK: usize = 32;
/// Entries that take about 0.2 ms to decode.
const ENTRIES_OF_LONG_STEP: usize = 16_384;
/// A request is decoded in one step. So it may have only one entry per this many bytes of the
/// limit, however little memory its entries take. The default allows 262,144 entries, which take
/// about 2 ms.
const LIMIT_BYTES_PER_ENTRY: usize = 192;
/// The memory limit divided by this bounds the strings of a request's entries: by default 65,536.
/// Strings take longer to read than entries.
const LIMIT_BYTES_PER_STRING: usize = 768;

/// How many copies of a request's text exist at most: in the request's structs, in the response's
/// structs, and in the encoded response.
const COPIES: usize = 3;

/// The request is refused because its entries would take too much memory.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error(
    "a {name} request of {body_bytes} bytes would take more memory than \
     limits.request_memory_bytes_max={bytes_max}, at {COPIES} times its bytes and {entry_bytes} bytes for each \
     entry of its arrays, or it has more strings than one for each {LIMIT_BYTES_PER_STRING} bytes of this limit: \
     split it, or raise the setting"
)]
pub struct RequestTooLarge {
    name: &'static str,
    body_bytes: usize,
    entry_bytes: usize,
    bytes_max: usize,
}

/// The memory limit of one request.
#[derive(Debug, Clone, Copy)]
pub struct RequestMemory {
    api: ApiKey,
    entry_bytes: usize,
    body_bytes: usize,
    bytes_max: usize,
    /// Bytes of the request that may be copied.
    copied_bytes: usize,
    /// The most entries that the request may have.
    pub entries_max: usize,
}

impl RequestMemory {
    /// The API of the request.
    pub(crate) fn api(&self) -> ApiKey {
        self.api
    }

    /// The limit for a request of this API with `body_bytes` bytes, whose entries cost
    /// `entry_bytes` each.
    ///
    /// # Errors
    /// [`RequestTooLarge`] if its text alone would take too much.
    pub(crate) fn new(
        api: ApiKey,
        entry_bytes: usize,
        body_bytes: usize,
        bytes_max: usize,
    ) -> Result<RequestMemory, RequestTooLarge> {
        // The records of a produce request are not copied.
        let copied_bytes = match api {
            ApiKey::Produce => 0,
            ApiKey::MirrorAppend => body_bytes,
            _ => body_bytes * COPIES,
        };
        let mut memory = RequestMemory {
            api,
            entry_bytes,
            body_bytes,
            bytes_max,
            copied_bytes,
            entries_max: 0,
        };
        let left = match api {
            // A mirror must take each batch that a producer may send. Its one copy is charged.
            ApiKey::MirrorAppend => Some(bytes_max),
            _ => bytes_max.checked_sub(copied_bytes),
        };
        let fitting = left.ok_or_else(|| memory.too_large())? / entry_bytes;
        memory.entries_max = fitting.min(bytes_max / LIMIT_BYTES_PER_ENTRY);
        Ok(memory)
    }

    /// The most strings that the request's entries may have.
    pub fn strings_max(&self) -> usize {
        self.bytes_max / LIMIT_BYTES_PER_STRING
    }

    /// Adds text of a produce request that is copied while its partitions are sorted.
    ///
    /// # Errors
    /// [`RequestTooLarge`].
    pub fn copy(&mut self, bytes: usize) -> Result<(), RequestTooLarge> {
        self.copied_bytes += bytes * COPIES;
        if self.copied_bytes > self.bytes_max {
            return Err(self.too_large());
        }
        Ok(())
    }

    /// The memory for a request with this many entries. Each entry takes at least one byte of the
    /// request.
    pub fn cost_bytes(&self, entries: usize) -> usize {
        let entries = entries.min(self.entries_max).min(self.body_bytes);
        self.copied_bytes + entries * self.entry_bytes
    }

    /// The size at which a response ends whose length does not depend on the request's entries.
    pub fn answer_bytes_max(&self) -> usize {
        self.bytes_max / COPIES
    }

    /// The size at which a response ends whose entries are encoded as they are described.
    pub fn described_bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The refusal of the request.
    pub fn too_large(&self) -> RequestTooLarge {
        RequestTooLarge {
            name: self.api.info().name,
            body_bytes: self.body_bytes,
            entry_bytes: self.entry_bytes.max(LIMIT_BYTES_PER_ENTRY),
            bytes_max: self.bytes_max,
        }
    }
}

/// Lets other tasks of the core run while many entries are processed.
#[derive(Debug, Default)]
pub struct Steps {
    taken: usize,
    work: LongWork,
}

impl Steps {
    /// Call before each entry.
    #[inline]
    #[expect(
        clippy::should_implement_trait,
        reason = "it returns a future, and no item"
    )]
    pub fn next(&mut self) -> impl Future<Output = ()> {
        self.take(1)
    }

    /// Builds an array of a response, given its version and its first flexible version.
    ///
    /// # Errors
    /// If an element does not fit the version.
    pub async fn array<'a, T: Element<'a>>(
        &mut self,
        (version, flexible_from): (i16, i16),
        elements: impl IntoIterator<Item = T>,
    ) -> Result<Array<'a, T>, EncodeError> {
        let mut array = ArrayBuilder::new(version, flexible_from);
        for element in elements {
            self.next().await;
            array.push(element)?;
        }
        Ok(array.finish())
    }

    /// Drops a collection. Freeing 60,000 entries of a tree at once takes milliseconds.
    pub async fn free(&mut self, entries: impl IntoIterator) {
        for _ in entries {
            self.next().await;
        }
    }

    /// Call before work that takes as long as `entries` entries.
    #[inline]
    pub fn take(&mut self, entries: usize) -> impl Future<Output = ()> {
        self.taken += entries;
        let is_due = self.taken > ENTRIES_PER_STEP || self.taken % ENTRIES_PER_LOOK < entries;
        // An `async fn` would cost a call for each entry, because its poll is not inlined.
        let mut turn = is_due.then(move || Box::pin(self.give_turn(entries)));
        poll_fn(move |cx| match &mut turn {
            Some(turn) => turn.as_mut().poll(cx),
            None => Poll::Ready(()),
        })
    }

    async fn give_turn(&mut self, entries: usize) {
        if entries > ENTRIES_OF_LONG_STEP {
            self.work.pause().await;
        } else if self.taken > ENTRIES_PER_STEP {
            self.taken = 0;
            self.work.yield_now().await;
        } else {
            self.work.serve_arrivals().await;
        }
    }
}
