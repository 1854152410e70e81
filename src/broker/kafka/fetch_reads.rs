//! What a connection keeps from one fetch to the next, so that a reader at the tail neither
//! resolves its topic nor allocates its lists again.

use std::sync::Arc;

use streambus_broker_shard::asks::{AwaitItem, ReadItem, ReadOutcome};
use streambus_metadata::MetadataIndex;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_rules::partition::refusals::TopicRef;
use streambus_rules::views::Filter;
use streambus_storage::PartitionKey;

/// Longer lists are freed. So a connection keeps about 2 KiB at most.
const KEPT_ENTRIES_MAX: usize = 8;

/// The reads of a fetch.
#[derive(Debug, Default)]
pub(crate) struct FetchReads {
    /// For each partition of the fetch, its key or why it cannot be read.
    pub(crate) keys: Vec<Result<PartitionKey, ErrorCode>>,
    /// A read for each partition that has a key.
    pub(crate) items: Vec<ReadItem>,
    /// A result for each partition of the fetch.
    pub(crate) outcomes: Vec<ReadOutcome>,
    /// What the fetch waits for.
    pub(crate) waits: Vec<AwaitItem>,
    /// Whether one of `items` reads a view.
    pub(crate) has_views: bool,
    /// The memory for a first record of a view that is larger than any batch of its topic.
    pub(crate) view_record_bytes: usize,
    /// The topic that was resolved last.
    pub(crate) topic: Option<ReadableTopic>,
}

impl FetchReads {
    /// Drops the reads and their records.
    pub(crate) fn clear_reads(&mut self) {
        clear(&mut self.keys);
        clear(&mut self.items);
        clear(&mut self.outcomes);
        self.view_record_bytes = 0;
    }

    pub(crate) fn clear_waits(&mut self) {
        clear(&mut self.waits);
    }
}

fn clear<T>(list: &mut Vec<T>) {
    if list.capacity() > KEPT_ENTRIES_MAX {
        *list = Vec::new();
    }
    list.clear();
}

/// A topic that a connection may read.
#[derive(Debug)]
pub(crate) struct ReadableTopic {
    /// As the client has named it.
    pub(crate) name: TopicRef,
    /// The metadata with which it was resolved. Rights come from there too.
    pub(crate) index: MetadataIndex,
    /// Whether the client's id asked for the topics of all tenants then.
    pub(crate) is_for_all_tenants: bool,
    pub(crate) id: TopicId,
    pub(crate) partitions: i32,
    /// The largest batch that it accepts.
    pub(crate) batch_bytes_max: usize,
    /// The filter, if the topic is a view. The three fields above are then those of its base.
    pub(crate) filter: Option<Arc<Filter>>,
}

impl ReadableTopic {
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` if the topic has no such partition.
    pub(crate) fn partition(&self, index: i32) -> Result<PartitionKey, ErrorCode> {
        let topic = self.id;
        let exists = (0..self.partitions).contains(&index);
        let key = exists.then_some(PartitionKey { topic, index });
        key.ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}
