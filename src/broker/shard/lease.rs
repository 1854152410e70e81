//! Decides what a core may still do as a leader, given its node's lease from the controller.
//!
//! While the lease is valid, no other node can take over a partition. After the lease ends, the
//! node is first in doubt and then **cut off**: see [`Certainty`].

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use streambus_broker_control::QuorumState;
use streambus_rules::lease::{Certainty, Lease};
use streambus_shards::now;

use super::hosted::HostedPartition;

/// This core's copy of the node's lease.
#[derive(Default)]
pub struct NodeLease {
    lease: Cell<Lease>,
    quorum: RefCell<Option<Arc<QuorumState>>>,
    /// Whether the node was cut off at the last renewal.
    is_cut_off: Cell<bool>,
}

impl NodeLease {
    /// Replaces the lease. Returns whether the node is cut off now, and was not before.
    pub(super) fn renew(&self, lease: Lease, quorum: Option<Arc<QuorumState>>) -> bool {
        self.quorum.replace(quorum);
        self.lease.set(lease);
        let is_cut_off = self.certainty() == Certainty::CutOff;
        let was_cut_off = self.is_cut_off.replace(is_cut_off);
        is_cut_off && !was_cut_off
    }

    pub(super) fn certainty(&self) -> Certainty {
        self.lease.get().certainty(now().since_start())
    }

    /// Whether this node had lost contact with its cluster's controller at the last renewal.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.get()
    }

    /// The state of the Raft quorum that the controller last sent. `None` if the node is cut off.
    pub fn quorum(&self) -> Option<Arc<QuorumState>> {
        let last = self.quorum.borrow().clone();
        last.filter(|_| self.certainty() > Certainty::CutOff)
    }

    /// Whether the leader of a partition may append: the node is not cut off, and the partition
    /// does not wait for a comparison with the object store.
    pub(super) fn may_append(&self, led: &HostedPartition) -> bool {
        self.certainty_of(led) > Certainty::CutOff && !led.awaits_store()
    }

    /// Whether this node must withhold partition metadata, so that clients ask other nodes.
    /// See [`Lease::survivor_shows_metadata`] for the exception.
    pub fn hides_metadata(&self) -> bool {
        let lease = self.lease.get();
        self.is_cut_off() && !lease.survivor_shows_metadata(now().since_start())
    }

    /// Whether the log start known here is current, because no other leader can have moved it.
    pub(super) fn knows_the_start(&self, hosted: &HostedPartition) -> bool {
        self.certainty_of(hosted) == Certainty::Sure
            || self.lease.get().is_survivor(now().since_start())
    }

    /// How sure this node is of its role for a partition. Nobody can take over the only replica.
    pub(super) fn certainty_of(&self, hosted: &HostedPartition) -> Certainty {
        if hosted.is_replicated() {
            self.certainty()
        } else {
            Certainty::Sure
        }
    }

    /// Whether the high watermark known here is current, so that no consumer can have seen a higher
    /// one from another leader.
    pub(super) fn knows_the_end(&self, hosted: &HostedPartition) -> bool {
        self.certainty_of(hosted) == Certainty::Sure && !hosted.may_lag_behind_consumers()
    }
}
