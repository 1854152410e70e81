//! What a fetch asks of one partition.

use streambus_rules::partition::refusals::TopicRef;

/// A partition as the client has named it.
pub(crate) type FetchedName = (TopicRef, i32);
/// The offset and the leader epoch that the client has asked for.
pub(crate) type FetchedAt = (i64, i32);

/// A partition of a fetch: where to read and how much.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadPosition {
    /// The topic.
    pub topic: TopicRef,
    /// The partition's index in it.
    pub index: i32,
    /// First offset to read.
    pub fetch_offset: i64,
    /// At most about this many bytes.
    pub bytes_max: i32,
    /// The leader epoch the client believes in, -1 if it does not say.
    pub current_leader_epoch: i32,
    /// The epoch of the last record the client has, -1 if it does not say.
    pub last_fetched_epoch: i32,
}

impl ReadPosition {
    pub(crate) fn name(&self) -> FetchedName {
        (self.topic.clone(), self.index)
    }

    pub(crate) fn at(&self) -> FetchedAt {
        (self.fetch_offset, self.current_leader_epoch)
    }
}
