//! Appends to partitions, on whichever core they are. A partition's key comes from
//! [`topics::partition`](super::topics::partition), and so from a topic that was resolved.

use streambus_broker_shard::asks::{self, AppendItem, PendingAppends};
use streambus_metadata::topic_name;
use streambus_proto::error_code::ErrorCode;
use streambus_rules::partition::refusals::TopicRef;
use streambus_storage::{CommitMeasurement, PartitionKey};

use super::Call;
use super::topics::TopicName;

/// Appends the batches of one request.
#[derive(Clone, Copy)]
pub struct Writes<'c> {
    call: &'c Call,
}

impl Call {
    /// The way to the logs for a request that stores records.
    pub fn writes(&self) -> Writes<'_> {
        Writes { call: self }
    }
}

impl Writes<'_> {
    /// Appends batches in their order.
    pub fn append(self, items: Vec<AppendItem>) -> impl Future<Output = PendingAppends> {
        let shard = &self.call.broker.shard;
        asks::append(&shard.writers, &shard.messenger, items)
    }

    /// The sequence of an earlier batch of this producer that was refused and must come first.
    pub(crate) fn awaited_sequence(self, key: PartitionKey, records: &[u8]) -> Option<i32> {
        self.call
            .broker
            .shard
            .image(|image| self.call.broker.shard.refused.awaited(image, key, records))
    }

    /// Remembers a batch that was refused with `code`, so that no later batch of its producer is
    /// appended first. Ignores names that no topic can have, and clients that may not write.
    pub(crate) fn remember_refused(
        self,
        code: ErrorCode,
        topic: TopicName<'_>,
        index: i32,
        records: &[u8],
    ) {
        let topic = match topic {
            _ if code == ErrorCode::TopicAuthorizationFailed => return,
            // It would hold up a producer of that tenant.
            TopicName::Id(id) if self.call.is_of_another_tenant(id) => return,
            TopicName::Id(id) => TopicRef::Id(id),
            TopicName::Name(name) if topic_name::check(name).is_ok() => {
                TopicRef::Name((&*self.call.stored_name(name)).into())
            }
            TopicName::Name(_) => return,
        };
        self.call
            .broker
            .shard
            .refused
            .remember(topic, index, records);
    }

    /// Measurements of the last commit of this core.
    pub(crate) fn last_commit(self) -> Option<CommitMeasurement> {
        self.call.broker.shard.upkeep.figures.last_commit()
    }
}
