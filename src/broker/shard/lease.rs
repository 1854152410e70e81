//! How sure a core is that its node is still in service.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use streambus_rules::lease::{Certainty, Lease};
use streambus_shards::now;

use crate::control::QuorumState;

/// This core's copy of the node's lease.
#[derive(Default)]
pub(super) struct NodeLease {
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

    pub(super) fn lease(&self) -> Lease {
        self.lease.get()
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_cut_off.get()
    }

    /// What the controller last said of the voters, unless it no longer answers.
    pub(super) fn quorum(&self) -> Option<Arc<QuorumState>> {
        let last = self.quorum.borrow().clone();
        last.filter(|_| self.certainty() > Certainty::CutOff)
    }
}
