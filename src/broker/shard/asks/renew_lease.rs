//! Tells each core how long its node can be sure to lead its partitions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_rules::lease::Lease;
use streambus_shards::Traffic;

use super::Ask;
use crate::control::{Leaseholder, QuorumState};
use crate::shard::Shard;

/// The node's lease from now on, and the controller that granted it.
#[derive(Debug, Clone)]
pub struct RenewLease(Lease, Option<Arc<QuorumState>>);

impl Ask for RenewLease {
    /// How long a commit takes on the core's slowest lane. On a full disk it takes forever.
    type Answer = Duration;

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> Duration {
        let became_cut_off = shard.lease.renew(self.0, self.1);
        shard.lifecycle.cluster_changed();
        if became_cut_off {
            // Their clients should look for the new leaders.
            shard.wake_writers();
        }
        shard
            .metrics()
            .cluster
            .cut_off
            .set(u8::from(shard.lease.is_cut_off()));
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
