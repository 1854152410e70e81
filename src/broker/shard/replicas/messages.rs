//! What a leader and a follower tell each other. Each message belongs to one leader epoch.

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::{LogTail, Overlap};
use streambus_shards::Buf;

/// A follower asks whether the leader has all of the follower's records. This takes the place of
/// Kafka's `OffsetsForLeaderEpoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The follower's log end, with the leader epoch of its last record.
    pub tail: LogTail,
    /// The committed records that the follower has. `None` if its log may have holes.
    pub committed: Option<CommittedLog>,
}

/// The records that a follower knows to be committed. The follower has all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommittedLog {
    /// The follower's log start.
    pub log_start: Offset,
    /// The follower's high watermark, with the leader epoch of the record before that offset.
    pub tail: LogTail,
}

/// What a follower tells its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicateAck {
    /// The follower wants to replicate the partition, and describes its log.
    Compare(Comparison),
    /// The follower's log start, and the end of what it has synced (or cached, with
    /// `write.caching`).
    Durable(PartitionKey, LeaderEpoch, (Offset, Offset)),
}

impl ReplicateAck {
    /// Whether the offsets are in a possible order. The follower asserts this, and the leader
    /// refuses other messages. Committed records beyond the log end would make the leader resign,
    /// and a log start beyond the end would wrongly confirm a deletion.
    pub fn is_ordered(&self) -> bool {
        match self {
            ReplicateAck::Compare(Comparison {
                tail, committed, ..
            }) => committed.is_none_or(|it| it.tail.end <= tail.end),
            ReplicateAck::Durable(_, _, (start, end)) => start <= end,
        }
    }
}

/// What a follower must know of the leader's log, besides its batches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Positions {
    /// The leader's log start, in any tier.
    pub log_start: Offset,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// Whether every replica is in the ISR.
    pub all_are_in_sync: bool,
    /// The end of the records that the whole ISR has. `None` unless the partition has slack, which
    /// lets the high watermark pass that offset.
    pub held_by_all: Option<Offset>,
}

/// What a leader tells a follower about a partition.
#[derive(Debug, Clone)]
pub struct ReplicateRequest {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The batches, or the reason why there are none.
    pub content: Content,
}

/// The body of a [`ReplicateRequest`].
#[derive(Debug, Clone)]
pub enum Content {
    /// The next batches, in order. There may be none.
    Batches {
        /// The offset up to which the leader has sent batches before.
        from: Offset,
        /// The leader's log start and high watermark.
        positions: Positions,
        /// Whole batches.
        batches: Vec<Buf>,
    },
    /// The logs diverge: the follower has records that the leader does not have.
    Differs(Overlap),
    /// Only the object store has the records before this offset. The follower restarts its log
    /// after the uploaded records.
    Tiered(Offset),
    /// This core does not lead the partition in that epoch. The follower asks again later.
    NotLed,
}
