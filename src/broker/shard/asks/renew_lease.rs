//! Tells each core how long its node can be sure to lead its partitions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_rules::lease::{Certainty, Lease};
use streambus_shards::{Traffic, now};

use super::Ask;
use crate::control::{Leaseholder, QuorumState};
use crate::shard::Shard;
use crate::shard::hosted::HostedPartition;

/// The node's lease from now on, and the controller that granted it.
#[derive(Debug, Clone)]
pub struct RenewLease(Lease, Option<Arc<QuorumState>>);

impl Ask for RenewLease {
    /// How long a commit takes on the core's slowest lane. On a full disk it takes forever.
    type Answer = Duration;

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> Duration {
        let became_cut_off = shard.cluster.lease.renew(self.0, self.1);
        shard.lifecycle.cluster_changed();
        if became_cut_off {
            // Their clients should look for the new leaders.
            shard.wake_writers();
        }
        shard
            .metrics()
            .cluster
            .cut_off
            .set(u8::from(shard.is_cut_off()));
        if shard.space.is_low(shard.metrics()) {
            return Duration::MAX;
        }
        let times = shard.lanes.each().map(|lane| lane.commit_time());
        times.max().unwrap_or_default()
    }
}

impl Leaseholder for Rc<Shard> {
    async fn renew(&self, lease: Lease, quorum: Option<Arc<QuorumState>>) -> Duration {
        let times = self.ask_all(&RenewLease(lease, quorum)).await;
        times.into_iter().flatten().max().unwrap_or_default()
    }
}

impl Shard {
    /// What the controller last said of the voters. `None` if no controller answers, or if the node
    /// is alone.
    pub fn quorum(&self) -> Option<Arc<QuorumState>> {
        self.cluster.lease.quorum()
    }

    /// Whether this is a node of a cluster that no controller answers.
    pub fn is_cut_off(&self) -> bool {
        self.cluster.lease.is_cut_off()
    }

    /// Whether this node must not tell clients where partitions are, so that they ask other nodes.
    /// See [`Lease::survivor_shows_metadata`] for the exception.
    pub fn hides_metadata(&self) -> bool {
        let lease = self.cluster.lease.lease();
        self.is_cut_off() && !lease.survivor_shows_metadata(now().since_start())
    }

    /// Whether no other leader can have moved the log start of a partition.
    pub(in crate::shard) fn knows_the_start(&self, hosted: &HostedPartition) -> bool {
        self.certainty(hosted) == Certainty::Sure
            || self.cluster.lease.lease().is_survivor(now().since_start())
    }

    /// How sure this node is that it is still in service.
    pub(in crate::shard) fn node_certainty(&self) -> Certainty {
        self.cluster.lease.certainty()
    }

    /// How sure this node is of its role for a partition. Nobody can take over the only replica.
    pub(in crate::shard) fn certainty(&self, hosted: &HostedPartition) -> Certainty {
        if hosted.is_replicated() {
            self.node_certainty()
        } else {
            Certainty::Sure
        }
    }

    /// Whether no consumer can have seen more of a partition than is known to be committed here.
    pub(in crate::shard) fn knows_the_end(&self, hosted: &HostedPartition) -> bool {
        self.certainty(hosted) == Certainty::Sure && !hosted.may_lag_behind_consumers()
    }
}
