//! Moves the high watermark of a hosted partition, and has the other replicas informed. The rules
//! are in [`streambus_rules::partition::replicas`].

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::life::{FetchStep, ReplicaState};

use super::{Caching, LeaderReplicas, Positions, ReplicaRole};
use crate::asks::Acks;
use crate::hosted::HostedPartition;
use crate::waiters::End;

impl HostedPartition {
    /// The leader epochs of the log, each with its first offset. The last one is the present one,
    /// even if it has no records.
    pub(crate) fn epochs(&self, key: PartitionKey) -> Vec<(LeaderEpoch, Offset)> {
        let current = self.partition.leader_epoch();
        let mut epochs = self.lane().leader_epochs(key);
        if epochs.last().is_none_or(|(newest, _)| *newest < current) {
            epochs.push((current, self.partition.log_end()));
        }
        epochs
    }

    /// Whether the ISR is large enough to accept records that all of it must have. As in
    /// Kafka, `min.insync.replicas` asks for no more replicas than there are.
    pub(crate) fn has_enough_replicas(&self) -> bool {
        match &self.replicas {
            ReplicaRole::Led(led) => led.replicas.in_sync_count() >= self.in_sync_min(led),
            ReplicaRole::None | ReplicaRole::Followed(_) => true,
        }
    }

    /// The records that the slowest follower has not synced, if this replica leads.
    pub(crate) fn replica_lag(&self) -> u64 {
        let ReplicaRole::Led(led) = &self.replicas else {
            return 0;
        };
        let followers = led.count.saturating_sub(1);
        led.replicas.lag(followers, self.partition.log_end())
    }

    pub(crate) fn in_sync_min(&self, led: &LeaderReplicas) -> usize {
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
    pub(crate) fn may_have_slack(&self) -> bool {
        matches!(&self.replicas, ReplicaRole::Led(led) if led.majority.is_some() || led.replicas.has_slack())
    }

    /// Whether this is a leader whose slack should change.
    pub(super) fn is_slack_due(&self) -> bool {
        matches!(&self.replicas, ReplicaRole::Led(led) if led.replicas.is_slack_due(self.in_sync_min(led)))
    }

    /// The end of what the whole ISR has, if that may be below the high watermark.
    pub(crate) fn held_by_all(&self) -> Option<Offset> {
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
    pub(crate) fn is_replicating(&self) -> bool {
        self.life.state() == ReplicaState::Follower(FetchStep::Fetching)
    }

    /// Whether other nodes have replicas.
    pub(crate) fn is_replicated(&self) -> bool {
        !matches!(self.replicas, ReplicaRole::None)
    }

    /// The end that a record must be before to be acknowledged.
    pub(crate) fn acknowledged_by(&self, acks: Acks) -> End {
        match acks {
            Acks::Leader if self.is_replicated() => End::Durable,
            Acks::Leader | Acks::All { .. } => End::HighWatermark,
        }
    }

    /// Whether consumers may have seen more than is known to be committed here, because another
    /// node led the partition before (KIP-207).
    pub(crate) fn may_lag_behind_consumers(&self) -> bool {
        match &self.replicas {
            ReplicaRole::Led(led) => self.partition.high_watermark() < led.replicas.epoch_start(),
            ReplicaRole::None | ReplicaRole::Followed(_) => false,
        }
    }

    /// Everything before `end` is durable on this node. Moves the high watermark as far as the
    /// other replicas allow.
    pub(crate) fn durable(&mut self, key: PartitionKey, end: Offset) {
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
    pub(crate) fn has_reported(&self, end: Offset) -> bool {
        self.caching() == Caching::On
            && self.partition.accepted_end() >= end
            && matches!(&self.replicas, ReplicaRole::Followed(followed) if followed.leader.log_start <= self.partition.log_start())
    }

    /// Looks again at what is committed, because something is new about the other replicas.
    pub(crate) fn look_at_replicas(&mut self, key: PartitionKey) {
        self.durable(key, self.partition.durable_end());
    }

    /// Whether every replica is in the ISR.
    pub(crate) fn all_replicas_are_in_sync(&self) -> bool {
        match &self.replicas {
            ReplicaRole::None => true,
            ReplicaRole::Led(led) => led.all_are_in_sync,
            ReplicaRole::Followed(followed) => followed.leader.all_are_in_sync,
        }
    }

    pub(super) fn positions(&self) -> Positions {
        Positions {
            log_start: self.deleted_end(),
            high_watermark: self.partition.high_watermark(),
            all_are_in_sync: self.all_replicas_are_in_sync(),
            held_by_all: self.held_by_all(),
        }
    }

    /// Has the positions sent to followers that know others. New batches bring them along, but
    /// there may be none.
    pub(crate) fn tell_positions(&mut self, key: PartitionKey) {
        let positions = self.positions();
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.tell_positions(key, positions);
        }
    }

    /// Keeps replicas out of the ISR that have records before `start`. Returns whether no
    /// replica that may lead has any.
    pub(crate) fn delete_from_replicas(&mut self, key: PartitionKey, start: Offset) -> bool {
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
    pub(crate) fn send_up_to(&mut self, key: PartitionKey, end: Offset) {
        let log_end = self.partition.log_end();
        assert!(end <= log_end, "{key} sends up to {end} of {log_end}");
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.send_up_to(key, end);
        }
    }

    /// Has everything sent to other nodes that they do not know about the partition.
    pub(crate) fn tell_replicas(&mut self, key: PartitionKey) {
        match &mut self.replicas {
            ReplicaRole::None => {}
            ReplicaRole::Led(led) => led.send_up_to(key, self.partition.accepted_end()),
            ReplicaRole::Followed(followed) => followed.tell(key),
        }
    }
}
