//! Replicates the partitions of this core, as their leader or as a follower.
//!
//! Unlike in Kafka, followers do not fetch. A follower asks once whether its log matches the
//! leader's. The leader then pushes batches, and the follower reports what it has synced.
//!
//! [`streambus_rules::partition::life`] has the states of a replica, and decides the transitions.
//! This module carries them out. The sockets and the encoding are in the crate `replication`.
//!
//! | Part | Job |
//! |---|---|
//! | `messages`, `outbox`, `sources` | what a leader and a follower tell each other, within one leader epoch |
//! | `leading`, `commits` | a leader sends each batch while it writes it; reports of followers move the high watermark |
//! | `following` | a follower compares its log with the leader's, and appends batches |
//! | `cuts`, `second_logs`, `mirrors` | a log is truncated, or replaced by a new copy |
//! | `checks`, `awaited_logs` | logs are compared before one of them leads |
//! | `holes`, `damage`, `left_marks` | what a log may have lost: by a repair, by corruption, or with `write.caching` |
//! | `cache_marks`, `crash_buffers` | what a replica needs before it acknowledges unsynced batches |

mod awaited_logs;
mod cache_marks;
mod checks;
mod commits;
mod crash_buffers;
mod cuts;
mod damage;
mod following;
mod holes;
mod leading;
mod left_marks;
mod messages;
mod mirrors;
mod outbox;
mod second_logs;
mod sources;

use streambus_rules::partition::life::AssignedRole;

pub(super) use awaited_logs::LogReporter;
pub use cache_marks::begin_caching;
pub(super) use cache_marks::{CacheMarks, Caching};
pub(super) use checks::LogChecks;
pub(super) use cuts::LogCuts;
pub use damage::DamageReports;
pub use following::{FollowerReplica, FollowerSide};
pub use holes::Holes;
pub use holes::recopy_holes;
pub use leading::catch_up;
pub use leading::{FollowingNode, NextRequest};
pub(super) use leading::{LeaderReplicas, LeaderSide};
pub use left_marks::LeftMarks;
pub use messages::{CommittedLog, Comparison, Content, Positions, ReplicateAck, ReplicateRequest};
pub(super) use mirrors::HostedMirror;
pub use outbox::Outbox;
pub use second_logs::held_ends;
pub(super) use second_logs::{SecondLogs, SideLog, drop_side_logs, sealed};
pub(super) use sources::ReplicaSources;
pub use sources::Source;

/// Offsets that other nodes send must be below this, so that no sum overflows. At a billion records
/// a second, a log reaches this offset after 146 years.
pub const OFFSET_MAX: i64 = 1 << 62;

/// What this core knows of a partition's replicas on other nodes.
pub(super) enum ReplicaRole {
    /// The partition has no other replica.
    None,
    /// This core leads the partition.
    Led(Box<LeaderReplicas>),
    /// This core follows the partition's leader.
    Followed(FollowerReplica),
}

impl ReplicaRole {
    pub(super) fn assigned(&self) -> AssignedRole {
        match self {
            ReplicaRole::None | ReplicaRole::Led(_) => AssignedRole::Leader,
            ReplicaRole::Followed(_) => AssignedRole::Follower,
        }
    }
}
