//! Advances the high watermark of a hosted partition, and queues messages to its other replicas.
//! The rules are in [`streambus_rules::partition::replicas`].

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::life::{FetchStep, ReplicaState};

use super::{Caching, LeaderReplicas, Positions, ReplicaRole};
use crate::asks::Acks;
use crate::hosted::HostedPartition;
use crate::waiters::End;

impl HostedPartition {
    /// The leader epochs of the log, each with its first offset, like Kafka's leader epoch cache.
    /// The last entry is the current epoch, even if that has no records.
    pub(crate) fn epochs(&self, key: PartitionKey) -> Vec<(LeaderEpoch, Offset)> {
        let current = self.partition.leader_epoch();
        let mut epochs = self.lane().leader_epochs(key);
        if epochs.last().is_none_or(|(newest, _)| *newest < current) {
            epochs.push((current, self.partition.log_end()));
        }
        epochs
    }

    /// Whether the ISR is large enough to accept records with `acks=all`. As in Kafka,
    /// `min.insync.replicas` is capped at the number of replicas.
    pub(crate) fn has_enough_replicas(&self) -> bool {
        match &self.replicas {
            ReplicaRole::Led(led) => led.replicas.in_sync_count() >= self.in_sync_min(led),
            ReplicaRole::None | ReplicaRole::Followed(_) => true,
        }
    }

    /// The number of records that the slowest follower has not synced. 0 unless this replica leads.
    pub(crate) fn replica_lag(&self) -> u64 {
        let ReplicaRole::Led(led) = &self.replicas else {
            return 0;
        };
        let followers = led.count.saturating_sub(1);
        led.replicas.lag(followers, self.partition.log_end())
    }

    /// The smallest ISR that can commit: `min.insync.replicas`, and at least a majority of the
    /// replicas if the topic uses majority commits.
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

    /// Whether this replica leads, and the topic uses majority commits or the partition still has
    /// slack. The slack is the number of in-sync replicas that a commit may leave out.
    pub(crate) fn may_have_slack(&self) -> bool {
        matches!(&self.replicas, ReplicaRole::Led(led) if led.majority.is_some() || led.replicas.has_slack())
    }

    /// Whether this is a leader whose slack should change.
    pub(super) fn is_slack_due(&self) -> bool {
        matches!(&self.replicas, ReplicaRole::Led(led) if led.replicas.is_slack_due(self.in_sync_min(led)))
    }

    /// The end of the records that the whole ISR has. `None` without slack, because the ISR then
    /// has everything below the high watermark.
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

    /// Whether this is a follower that has compared its log, and now appends the leader's batches.
    pub(crate) fn is_replicating(&self) -> bool {
        self.life.state() == ReplicaState::Follower(FetchStep::Fetching)
    }

    /// Whether other nodes have replicas.
    pub(crate) fn is_replicated(&self) -> bool {
        !matches!(self.replicas, ReplicaRole::None)
    }

    /// Which end of the log must pass a record before the producer gets its acknowledgement.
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

    /// Records that everything before `end` is durable on this node. Advances the high watermark as
    /// far as the other replicas allow, and wakes the requests that waited for it.
    pub(crate) fn durable(&mut self, key: PartitionKey, end: Offset) {
        let before = self.ends();
        self.partition.durable(end);
        let end = match self.caching() {
            Caching::On(_) => self.partition.accepted_end(),
            Caching::Off | Caching::Unmarked(_) => self.partition.durable_end(),
        };
        let committed = match &self.replicas {
            ReplicaRole::None => Some(end),
            // Until the log check ends, the metadata may be stale and another log may win.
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

    /// Whether a follower need not report a sync up to `end`, because it reported those batches
    /// when it cached them. Always `false` while a new log start may be waiting for that sync.
    pub(crate) fn has_reported(&self, end: Offset) -> bool {
        self.caching().is_on()
            && self.partition.accepted_end() >= end
            && matches!(&self.replicas, ReplicaRole::Followed(followed) if followed.leader.log_start <= self.partition.log_start())
    }

    /// Recomputes the high watermark. Call this when the state of other replicas has changed.
    pub(crate) fn update_high_watermark(&mut self, key: PartitionKey) {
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

    /// Queues the current log start and high watermark for the followers that lack them. Requests
    /// with batches carry these positions too, but no new batch may come.
    pub(crate) fn tell_positions(&mut self, key: PartitionKey) {
        let positions = self.positions();
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.tell_positions(key, positions);
        }
    }

    /// Asks the followers to delete the records before `start`, and keeps those that have not out
    /// of the ISR. Returns whether every replica that can be elected has deleted the records.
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

    /// Queues the batches before `end` for the followers, if this replica leads.
    pub(crate) fn send_up_to(&mut self, key: PartitionKey, end: Offset) {
        let log_end = self.partition.log_end();
        assert!(end <= log_end, "{key} sends up to {end} of {log_end}");
        if let ReplicaRole::Led(led) = &mut self.replicas {
            led.send_up_to(key, end);
        }
    }

    /// Queues pending messages: a leader's accepted batches for its followers, or a follower's
    /// report for its leader.
    pub(crate) fn tell_replicas(&mut self, key: PartitionKey) {
        match &mut self.replicas {
            ReplicaRole::None => {}
            ReplicaRole::Led(led) => led.send_up_to(key, self.partition.accepted_end()),
            ReplicaRole::Followed(followed) => followed.enqueue(key),
        }
    }
}
