//! Tells each core how long its node can be sure to lead its partitions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_control::{Leaseholder, QuorumState};
use streambus_rules::lease::Lease;
use streambus_shards::Traffic;

use super::{Ask, DiskTimes};
use crate::{Messenger, Shard};

/// Replaces a core's copy of the node's lease.
#[derive(Debug, Clone)]
pub struct RenewLease {
    lease: Lease,
    /// What the controller that granted the lease says of the voters.
    quorum: Option<Arc<QuorumState>>,
}

impl Ask for RenewLease {
    type Answer = Box<DiskTimes>;

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> Box<DiskTimes> {
        let became_cut_off = shard.lease.renew(self.lease, self.quorum);
        shard.lifecycle.cluster_changed();
        if became_cut_off {
            // The waiting produce requests fail now, so that their clients find the new leaders.
            shard.wake_writers();
        }
        let is_cut_off = shard.lease.is_cut_off();
        shard.metrics().cluster.cut_off.set(u8::from(is_cut_off));
        Box::new(DiskTimes::of(&shard.lanes, &shard.space, shard.metrics()))
    }
}

impl Leaseholder for Messenger {
    async fn renew(&self, lease: Lease, quorum: Option<Arc<QuorumState>>) -> Duration {
        let answers = self.ask_all(&RenewLease { lease, quorum }).await;
        let disks = DiskTimes::of_all(answers.into_iter().flatten());
        let times = disks.commits.into_values();
        // A node that reports each disk is slow as a whole only if all of them are.
        let reports_each = self.image.with(|image| image.disks(image.node()).is_some());
        let node_time = if reports_each {
            times.min()
        } else {
            times.max()
        };
        node_time.unwrap_or_default()
    }
}
