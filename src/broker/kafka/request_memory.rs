//! Limits the memory that the broker uses for one request, and charges it to the connection before
//! anything is built.
//!
//! An entry is a topic, a partition or a resource, also a nested one. It takes a few bytes on the
//! wire and some hundred in memory, counting the response. Without a limit, 100 MiB of the smallest
//! entries would take tens of gigabytes. The limit is `limits.request_memory_bytes_max`. The table
//! of APIs says what an entry of each API costs.

use streambus_proto::api::ApiKey;
use streambus_proto::wire::{Array, ArrayBuilder, Element, EncodeError};

use crate::shard::LongWork;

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
/// The same for the strings of its entries, which take longer: by default 65,536.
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
pub(crate) struct RequestTooLarge {
    name: &'static str,
    body_bytes: usize,
    entry_bytes: usize,
    bytes_max: usize,
}

/// The memory limit of one request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestMemory {
    api: ApiKey,
    entry_bytes: usize,
    body_bytes: usize,
    bytes_max: usize,
    /// Bytes of the request that may be copied.
    copied_bytes: usize,
    /// The most entries that the request may have.
    pub(crate) entries_max: usize,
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
    pub(crate) fn strings_max(&self) -> usize {
        self.bytes_max / LIMIT_BYTES_PER_STRING
    }

    /// Adds text of a produce request that is copied while its partitions are sorted.
    ///
    /// # Errors
    /// [`RequestTooLarge`].
    pub(crate) fn copy(&mut self, bytes: usize) -> Result<(), RequestTooLarge> {
        self.copied_bytes += bytes * COPIES;
        if self.copied_bytes > self.bytes_max {
            return Err(self.too_large());
        }
        Ok(())
    }

    /// The memory for a request with this many entries. Each entry takes at least one byte of the
    /// request.
    pub(crate) fn cost_bytes(&self, entries: usize) -> usize {
        let entries = entries.min(self.entries_max).min(self.body_bytes);
        self.copied_bytes + entries * self.entry_bytes
    }

    /// The size at which a response ends whose length does not depend on the request's entries.
    pub(crate) fn answer_bytes_max(&self) -> usize {
        self.bytes_max / COPIES
    }

    /// The size at which a response ends whose entries are encoded as they are described.
    pub(crate) fn described_bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The refusal of the request.
    pub(crate) fn too_large(&self) -> RequestTooLarge {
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
pub(crate) struct Steps {
    taken: usize,
    work: LongWork,
}

impl Steps {
    /// Call before each entry.
    #[inline]
    pub(crate) async fn next(&mut self) {
        self.take(1).await;
    }

    /// Builds an array of a response, given its version and its first flexible version.
    pub(crate) async fn array<'a, T: Element<'a>>(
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
    pub(crate) async fn free(&mut self, entries: impl IntoIterator) {
        for _ in entries {
            self.next().await;
        }
    }

    /// Call before work that takes as long as `entries` entries.
    #[inline]
    pub(crate) async fn take(&mut self, entries: usize) {
        self.taken += entries;
        if entries > ENTRIES_OF_LONG_STEP {
            self.work.pause().await;
        } else if self.taken > ENTRIES_PER_STEP {
            self.taken = 0;
            self.work.yield_now().await;
        } else if self.taken % ENTRIES_PER_LOOK < entries {
            self.work.serve_arrivals().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::api::table::Row;

    fn row(api: ApiKey) -> &'static Row {
        Row::of(api as i16).expect("it is served")
    }

    #[test]
    fn bytes_and_entries_share_one_bound() {
        // Proves that the request's bytes reduce the memory left for its entries, and that a
        // request is refused if its bytes alone exceed the limit. In a produce request, only the
        // names count, not the records.
        let bound = |api, body| row(api).memory(body, 48 << 20);
        let entries = |api, body| bound(api, body).map(|memory| memory.entries_max).ok();
        assert_eq!(entries(ApiKey::Metadata, 0), Some(65_536));
        assert_eq!(entries(ApiKey::Metadata, 8 << 20), Some(32_768));
        assert_eq!(entries(ApiKey::Metadata, 16 << 20), Some(0));
        assert_eq!(entries(ApiKey::Metadata, (16 << 20) + 1), None);
        assert_eq!(entries(ApiKey::Produce, 100 << 20), Some(157_286));
        assert_eq!(entries(ApiKey::ListOffsets, 1 << 20), Some(262_144));
        let mut produce = bound(ApiKey::Produce, 100 << 20).unwrap();
        assert_eq!(produce.copy(15 << 20), Ok(()));
        assert_eq!(produce.cost_bytes(2), (45 << 20) + 640);
        assert_eq!(produce.copy(2 << 20), Err(produce.too_large()));
    }

    #[test]
    fn no_request_costs_more_than_its_bytes_could_name() {
        // Proves that a small request is charged little before it is read, because each entry takes
        // at least one byte.
        let memory = row(ApiKey::Metadata).memory(40, 48 << 20).unwrap();
        assert_eq!(memory.cost_bytes(usize::MAX), 3 * 40 + 40 * 768);
    }

    #[test]
    fn a_node_of_the_largest_size_can_be_asked_about() {
        // Proves that the default limit admits what stock clients ask of a full node: one
        // ListOffsets for all `limits.partitions_max` partitions, and a fetch of the largest
        // session.
        let limits = streambus_settings::limits::LimitsConfig::default();
        let entries = |api, body| {
            let memory = row(api).memory(body, limits.request_memory_bytes_max);
            memory.unwrap().entries_max
        };
        let partitions = limits.partitions_max;
        assert!(entries(ApiKey::ListOffsets, partitions * 24) > partitions + limits.topics_max);
        assert!(entries(ApiKey::Fetch, 3 << 20) > limits.fetch_session_partitions_max);
        assert!(entries(ApiKey::Metadata, limits.topics_max * 24) > limits.topics_max);
        let memory = row(ApiKey::Fetch).memory(0, limits.request_memory_bytes_max);
        assert!(memory.unwrap().strings_max() > limits.topics_max);
    }
}
