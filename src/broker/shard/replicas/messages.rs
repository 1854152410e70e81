//! What a leader and a follower tell each other. Each message belongs to one leader epoch.

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::{LogTail, Overlap};
use streambus_shards::Buf;

/// A follower's question whether its log continues the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The end of its log.
    pub tail: LogTail,
    /// What it vouches for, from cluster version 2 on.
    pub committed: Option<CommittedLog>,
}

/// The records that a follower knows to be committed. It has all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommittedLog {
    /// Its log start.
    pub log_start: Offset,
    /// Its high watermark, with the leader epoch of the record before.
    pub tail: LogTail,
}

/// What a follower tells its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicateAck {
    /// It wants to copy the partition.
    Compare(Comparison),
    /// Its log is durable, or cached, from the first of these offsets to the second.
    Durable(PartitionKey, LeaderEpoch, (Offset, Offset)),
}

impl ReplicateAck {
    /// Whether its offsets can be those of one log. The follower asserts this, and the leader
    /// refuses a report without it: committed records beyond a log's end would cost the leadership,
    /// and a start beyond the end would confirm a deletion.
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
    /// The end of what the whole ISR has, if the partition has slack.
    pub held_by_all: Option<Offset>,
}

/// What a leader tells a follower about a partition.
#[derive(Debug, Clone)]
pub struct ReplicateRequest {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// What it is about.
    pub content: Content,
}

/// See [`ReplicateRequest`].
#[derive(Debug, Clone)]
pub enum Content {
    /// The next batches, in order. There may be none.
    Batches {
        /// The offset up to which the leader has sent batches before.
        from: Offset,
        /// Where the leader's log stands.
        positions: Positions,
        /// Whole batches.
        batches: Vec<Buf>,
    },
    /// The follower has something that the leader does not have.
    Differs(Overlap),
    /// Only the store has the records before this offset. The follower begins anew after those.
    Tiered(Offset),
    /// This core does not lead the partition in that epoch. The follower asks again later.
    NotLed,
}
