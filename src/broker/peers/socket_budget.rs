//! Counts the sockets of a node, so that they never take the descriptors that storage needs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The sockets beyond the budget for Raft and the controller. A node that has no room for more
/// links or clients still votes.
pub const CONTROL_SOCKETS: usize = 32;

/// The connections of clients and of other nodes, over all threads. It changes only when one opens
/// or closes.
#[derive(Debug)]
pub struct SocketBudget {
    open: AtomicUsize,
    most: AtomicUsize,
}

impl Default for SocketBudget {
    fn default() -> SocketBudget {
        SocketBudget {
            open: AtomicUsize::new(0),
            most: AtomicUsize::new(usize::MAX),
        }
    }
}

impl SocketBudget {
    /// Sets the budget. Until then there is none.
    pub fn limit(&self, most: usize) {
        self.most.store(most, Ordering::Relaxed);
    }

    /// Counts a socket, which may be one of `beyond` more than the budget.
    ///
    /// # Errors
    /// `QuotaExceeded`, with the remedy.
    pub fn take(self: &Arc<Self>, beyond: usize) -> io::Result<SocketPermit> {
        let most = self.most.load(Ordering::Relaxed);
        let before = self.open.fetch_add(1, Ordering::Relaxed);
        let permit = SocketPermit(Arc::clone(self));
        if before < most.saturating_add(beyond) {
            return Ok(permit);
        }
        Err(io::Error::new(
            io::ErrorKind::QuotaExceeded,
            format!(
                "the limit on open files leaves {most} for sockets, and all are in use; raise it with `ulimit -n` or LimitNOFILE"
            ),
        ))
    }
}

/// A counted socket, until it is dropped.
#[derive(Debug)]
pub struct SocketPermit(Arc<SocketBudget>);

impl Drop for SocketPermit {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_sockets_pass_a_full_budget() {
        let budget = Arc::<SocketBudget>::default();
        budget.limit(1);
        let first = budget.take(0).unwrap();
        assert!(budget.take(0).is_err());
        let control = budget.take(1).unwrap();
        assert!(budget.take(1).is_err());
        drop((first, control));
        assert!(budget.take(0).is_ok());
    }
}
