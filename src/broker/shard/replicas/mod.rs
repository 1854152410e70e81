//! The replicas of this core's partitions on other nodes.
//!
//! The core that leads a partition sends each batch to the cores that follow it, while it writes
//! the batch itself. They report what is durable there, and that decides what is committed: see
//! [`streambus_rules::partition::replicas`]. The module `replication` has the connections.
//!
//! A follower first compares its log with the leader's, and removes records that the leader does
//! not have. Everything that a leader and a follower tell each other belongs to one leader epoch.
//! After a restart, a leader first makes sure that its disk has lost nothing: see `checks`.
//! With `write.caching`, replicas report batches before their sync: see `cache_marks`.

mod awaited_logs;
mod cache_marks;
mod checks;
mod cuts;
mod damage;
mod following;
mod holes;
mod leading;
mod mirrors;
mod second_logs;
mod sources;

use std::cell::RefCell;
use std::collections::BTreeMap;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::life::{AssignedRole, FetchStep, ReplicaState};
use streambus_rules::partition::{LogTail, Overlap};
use streambus_shards::Buf;
use streambus_shards::sync::{Notified, Notify};

use super::asks::Acks;
use super::hosted::HostedPartition;
use super::waiters::End;
pub(super) use awaited_logs::LogReporter;
pub use cache_marks::LeftMarks;
pub use cache_marks::begin_caching;
pub(super) use cache_marks::{CacheMarks, Caching};
pub(super) use checks::LogChecks;
pub(super) use cuts::LogCuts;
pub use damage::DamageReports;
pub use following::{FollowerReplica, FollowerSide};
pub use holes::Holes;
pub use holes::cut_out;
pub use leading::catch_up;
pub use leading::{FollowingNode, NextRequest};
pub(super) use leading::{LeaderReplicas, LeaderSide};
pub(super) use mirrors::HostedMirror;
pub use second_logs::held_ends;
pub(super) use second_logs::{SecondLogs, SideLog, drop_side_logs, sealed};
pub(super) use sources::ReplicaSources;
pub use sources::Source;

/// Offsets of other nodes are below this, so that no sum overflows. At a billion records a second,
/// a log reaches it after 146 years.
pub const OFFSET_MAX: i64 = 1 << 62;

/// What this core knows of a partition's replicas on other nodes.
pub(super) enum ReplicaRole {
    /// There are none.
    None,
    /// This core leads the partition.
    Led(Box<LeaderReplicas>),
    /// Another node leads it.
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

/// Partitions about which there is something to tell the other end of a connection.
#[derive(Default)]
pub struct Outbox {
    keys: RefCell<Vec<PartitionKey>>,
    /// The partitions that another connection of the same node has asked for since.
    replaced: RefCell<BTreeMap<PartitionKey, LeaderEpoch>>,
    came: Notify,
}

impl Outbox {
    /// Adds a partition. The caller knows whether it is in the list already.
    pub fn push(&self, key: PartitionKey) {
        self.keys.borrow_mut().push(key);
        self.came.notify_one();
    }

    /// Wakes whoever waits for partitions.
    pub fn wake(&self) {
        self.came.notify_one();
    }

    /// Resolves when a partition was added, or [`Outbox::wake`] was called.
    pub fn came(&self) -> Notified<'_> {
        self.came.notified()
    }

    /// Waits for partitions, and takes them.
    pub async fn next(&self) -> Vec<PartitionKey> {
        loop {
            let came = self.came();
            let keys = self.take();
            if !keys.is_empty() {
                return keys;
            }
            came.await;
        }
    }

    /// Takes the partitions that are there now.
    pub fn take(&self) -> Vec<PartitionKey> {
        self.keys.take()
    }

    /// Has the follower ask again. The other connection may be one that it has given up, whose
    /// question came late. It would then wait on this one forever.
    fn replace(&self, key: PartitionKey, leader_epoch: LeaderEpoch) {
        self.replaced.borrow_mut().insert(key, leader_epoch);
        self.wake();
    }

    /// Takes what to tell the follower about those partitions.
    pub fn take_replaced(&self) -> impl Iterator<Item = ReplicateRequest> + use<> {
        let replaced = self.replaced.take().into_iter();
        replaced.map(|(key, leader_epoch)| ReplicateRequest {
            key,
            leader_epoch,
            content: Content::NotLed,
        })
    }
}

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

impl HostedPartition {
    /// The leader epochs of the log, each with its first offset. The last one is the present one,
    /// even if it has no records.
    pub(super) fn epochs(&self, key: PartitionKey) -> Vec<(LeaderEpoch, Offset)> {
        let current = self.partition.leader_epoch();
        let mut epochs = self.lane().leader_epochs(key);
        if epochs.last().is_none_or(|(newest, _)| *newest < current) {
            epochs.push((current, self.partition.log_end()));
        }
        epochs
    }

    /// Whether the ISR is large enough to accept records that all of it must have. As in
    /// Kafka, `min.insync.replicas` asks for no more replicas than there are.
    pub(super) fn has_enough_replicas(&self) -> bool {
        match &self.replicas {
            ReplicaRole::Led(led) => led.replicas.in_sync_count() >= self.in_sync_min(led),
            ReplicaRole::None | ReplicaRole::Followed(_) => true,
        }
    }

    /// The records that the slowest follower has not synced, if this replica leads.
    pub(super) fn replica_lag(&self) -> u64 {
        let ReplicaRole::Led(led) = &self.replicas else {
            return 0;
        };
        let followers = led.count.saturating_sub(1);
        led.replicas.lag(followers, self.partition.log_end())
    }

    pub(super) fn in_sync_min(&self, led: &LeaderReplicas) -> usize {
        let least = self.settings().min_insync_replicas.min(led.count);
        if planted::on("a-smaller-isr-lowers-the-quorum") {
            return least.max(
                led.majority
                    .map_or(0, |_| led.replicas.in_sync_count() / 2 + 1),
            );
        }
        least.max(led.majority.unwrap_or(0))
    }

    /// Whether this is a leader that has slack, or may want some.
    pub(super) fn may_have_slack(&self) -> bool {
        matches!(&self.replicas, ReplicaRole::Led(led) if led.majority.is_some() || led.replicas.has_slack())
    }

    /// Whether this is a leader whose slack should change.
    fn is_slack_due(&self) -> bool {
        matches!(&self.replicas, ReplicaRole::Led(led) if led.replicas.is_slack_due(self.in_sync_min(led)))
    }

    /// The end of what the whole ISR has, if that may be below the high watermark.
    pub(super) fn held_by_all(&self) -> Option<Offset> {
        match &self.replicas {
            ReplicaRole::Led(led) if led.replicas.has_slack() => {
                let held = led.replicas.held_by_all(self.partition.durable_end());
                Some(held.unwrap_or_default())
            }
            ReplicaRole::None | ReplicaRole::Led(_) => None,
            ReplicaRole::Followed(followed) => followed.leader.held_by_all,
        }
    }

    /// Whether this is a follower whose log continues its leader's.
    pub(super) fn is_replicating(&self) -> bool {
        self.life.state() == ReplicaState::Follower(FetchStep::Fetching)
    }

    /// Whether other nodes have replicas.
    pub(super) fn is_replicated(&self) -> bool {
        !matches!(self.replicas, ReplicaRole::None)
    }

    /// The end that a record must be before to be acknowledged.
    pub(super) fn acknowledged_by(&self, acks: Acks) -> End {
        match acks {
            Acks::Leader if self.is_replicated() => End::Durable,
            Acks::Leader | Acks::All { .. } => End::HighWatermark,
        }
    }

    /// Whether consumers may have seen more than is known to be committed here, because another
    /// node led the partition before (KIP-207).
    pub(super) fn may_lag_behind_consumers(&self) -> bool {
        match &self.replicas {
            ReplicaRole::Led(led) => self.partition.high_watermark() < led.replicas.epoch_start(),
            ReplicaRole::None | ReplicaRole::Followed(_) => false,
        }
    }

    /// Everything before `end` is durable on this node. Moves the high watermark as far as the
    /// other replicas allow.
    pub(super) fn durable(&mut self, key: PartitionKey, end: Offset) {
        let before = self.ends();
        self.partition.durable(end);
        let end = match self.caching() {
            Caching::On => self.partition.accepted_end(),
            Caching::Off | Caching::Unmarked => self.partition.durable_end(),
        };
        let committed = match &self.replicas {
            ReplicaRole::None => Some(end),
            // The metadata may be old, and the records of this log not those that count.
            ReplicaRole::Led(_) if !self.may_lead() => None,
            ReplicaRole::Led(led) => led.replicas.committed(end, self.in_sync_min(led)),
            ReplicaRole::Followed(followed) => Some(followed.leader.high_watermark.min(end)),
        };
        if let Some(committed) = committed {
            self.partition.advance_high_watermark(committed);
        }
        self.wake_since(key, before);
        if matches!(&self.replicas, ReplicaRole::Led(led) if led.followers_serve) {
            self.tell_positions(key);
        }
    }

    /// Whether a sync up to `end` is no news to the leader, because the batches have counted
    /// before. A new log start may have waited for that sync.
    pub(super) fn has_reported(&self, end: Offset) -> bool {
        self.caching() == Caching::On
            && self.partition.accepted_end() >= end
            && matches!(&self.replicas, ReplicaRole::Followed(followed) if followed.leader.log_start <= self.partition.log_start())
    }

    /// Looks again at what is committed, because something is new about the other replicas.
    pub(super) fn look_at_replicas(&mut self, key: PartitionKey) {
        self.durable(key, self.partition.durable_end());
    }

    /// Whether every replica is in the ISR.
    pub(super) fn all_replicas_are_in_sync(&self) -> bool {
        match &self.replicas {
            ReplicaRole::None => true,
            ReplicaRole::Led(led) => led.all_are_in_sync,
            ReplicaRole::Followed(followed) => followed.leader.all_are_in_sync,
        }
    }

    fn positions(&self) -> Positions {
        Positions {
            log_start: self.deleted_end(),
            high_watermark: self.partition.high_watermark(),
            all_are_in_sync: self.all_replicas_are_in_sync(),
            held_by_all: self.held_by_all(),
        }
    }

    /// Has the positions sent to followers that know others. New batches bring them along, but
    /// there may be none.
    pub(super) fn tell_positions(&mut self, key: PartitionKey) {
        let positions = self.positions();
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.tell_positions(key, positions);
        }
    }

    /// Keeps replicas out of the ISR that have records before `start`. Returns whether no
    /// replica that may lead has any.
    pub(super) fn delete_from_replicas(&mut self, key: PartitionKey, start: Offset) -> bool {
        self.tell_positions(key);
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.replicas.delete_before(start);
        }
        match &self.replicas {
            ReplicaRole::Led(led) => {
                led.replicas.low_watermark(start, self.in_sync_min(led)) == Some(start)
            }
            ReplicaRole::None | ReplicaRole::Followed(_) => true,
        }
    }

    /// Has the batches before `end` sent to the followers.
    pub(super) fn send_up_to(&mut self, key: PartitionKey, end: Offset) {
        let log_end = self.partition.log_end();
        assert!(end <= log_end, "{key} sends up to {end} of {log_end}");
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.send_up_to(key, end);
        }
    }

    /// Has everything sent to other nodes that they do not know about the partition.
    pub(super) fn tell_replicas(&mut self, key: PartitionKey) {
        match &mut self.replicas {
            ReplicaRole::None => {}
            ReplicaRole::Led(led) => led.send_up_to(key, self.partition.accepted_end()),
            ReplicaRole::Followed(followed) => followed.tell(key),
        }
    }
}
