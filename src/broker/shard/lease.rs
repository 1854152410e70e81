//! How sure a core is that its node is still in service.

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
        !self.is_cut_off.replace(is_cut_off) && is_cut_off
    }

    pub(super) fn certainty(&self) -> Certainty {
        self.lease.get().certainty(now().since_start())
    }

    /// Whether this is a node of a cluster that no controller answers.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.get()
    }

    /// What the controller last said of the voters, unless it no longer answers.
    pub fn quorum(&self) -> Option<Arc<QuorumState>> {
        let last = self.quorum.borrow().clone();
        last.filter(|_| self.certainty() > Certainty::CutOff)
    }

    /// Whether this node is sure enough that it leads a partition to append to it.
    pub(super) fn may_append(&self, led: &HostedPartition) -> bool {
        self.certainty_of(led) > Certainty::CutOff && !led.awaits_store()
    }

    /// Whether this node must not tell clients where partitions are, so that they ask other nodes.
    /// See [`Lease::survivor_shows_metadata`] for the exception.
    pub fn hides_metadata(&self) -> bool {
        let lease = self.lease.get();
        self.is_cut_off() && !lease.survivor_shows_metadata(now().since_start())
    }

    /// Whether no other leader can have moved the log start of a partition.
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

    /// Whether no consumer can have seen more of a partition than is known to be committed here.
    pub(super) fn knows_the_end(&self, hosted: &HostedPartition) -> bool {
        self.certainty_of(hosted) == Certainty::Sure && !hosted.may_lag_behind_consumers()
    }
}
