//! Tells each core how long its node can be sure to lead its partitions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_control::{Leaseholder, QuorumState};
use streambus_rules::lease::Lease;
use streambus_shards::Traffic;

use super::{Ask, DiskTimes};
use crate::{Messenger, Shard};

/// The node's lease from now on, and the controller that granted it.
#[derive(Debug, Clone)]
pub struct RenewLease(Lease, Option<Arc<QuorumState>>);

impl Ask for RenewLease {
    type Answer = Box<DiskTimes>;

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> Box<DiskTimes> {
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
        Box::new(DiskTimes::of(&shard))
    }
}

impl Leaseholder for Messenger {
    async fn renew(&self, lease: Lease, quorum: Option<Arc<QuorumState>>) -> Duration {
        let times = self.ask_all(&RenewLease(lease, quorum)).await;
        let times = DiskTimes::of_all(times.into_iter().flatten())
            .commits
            .into_values();
        // A node that reports each disk is slow as a whole only if all of them are.
        let reports_each = self.image.with(|image| image.disks(image.node()).is_some());
        if reports_each {
            times.min()
        } else {
            times.max()
        }
        .unwrap_or_default()
    }
}
