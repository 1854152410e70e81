//! How long a node can be sure that no other node has taken over its partitions.
//!
//! The controller answers a heartbeat with a grant: it will not take the node out of service until
//! one session after the heartbeat was sent. The grant counts once the node knows everything that
//! the controller had decided before (Gray and Cheriton, "Leases", 1989). All times are on the
//! node's own clock.

use std::collections::VecDeque;
use std::time::Duration;

use streambus_planted as planted;

/// How long a node works on after its lease has ended. By default the election of a controller
/// takes about a second, and producers should not notice it.
const DOUBT_MAX: Duration = Duration::from_secs(2);
/// The most grants that wait for metadata. Older ones have expired anyway.
const WAITING_MAX: usize = 64;

/// How sure a node is that it still leads its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// Others have probably taken over. The node appends nothing.
    CutOff,
    /// The node does only what other replicas must confirm, and serves records that are committed.
    InDoubt,
    /// The node may also acknowledge records alone, and say where a log ends.
    Sure,
}

/// The end of a node's lease. The default is none at all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease(Option<Duration>);

impl Lease {
    /// A lease that ends at this time.
    pub fn until(end: Duration) -> Lease {
        Lease(Some(end))
    }

    /// What the lease allows now.
    pub fn certainty(self, now: Duration) -> Certainty {
        if planted::on("lease-never-ends") && self.0.is_some() {
            return Certainty::Sure;
        }
        match self.0 {
            Some(end) if now < end => Certainty::Sure,
            Some(end) if now < end.saturating_add(DOUBT_MAX) => Certainty::InDoubt,
            _ => Certainty::CutOff,
        }
    }
}

/// The grants that a node has received.
#[derive(Debug, Default)]
pub struct Grants {
    valid: Lease,
    /// Each with the index of the metadata that it waits for.
    waiting: VecDeque<(u64, Lease)>,
}

impl Grants {
    /// The controller has granted a lease when its metadata had this index.
    pub fn granted(&mut self, index: u64, lease: Lease) {
        if self.waiting.len() == WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((index, lease));
    }

    /// The lease of a node whose cores have absorbed the metadata up to this index.
    pub fn lease(&mut self, absorbed: u64) -> Lease {
        let due = self.waiting.iter().filter(|(index, _)| *index <= absorbed);
        self.valid = due.fold(self.valid, |best, (_, lease)| best.max(*lease));
        self.waiting.retain(|(index, _)| *index > absorbed);
        self.valid
    }
}

#[cfg(test)]
mod tests {
    use super::Certainty::{CutOff, InDoubt, Sure};
    use super::*;

    #[test]
    fn a_grant_counts_once_its_metadata_is_there() {
        // Each row: a grant with its index and end, the absorbed index, the time, and the result.
        let mut grants = Grants::default();
        let table = [
            (None, 0, 0, CutOff),
            (Some((5, 1_000)), 4, 10, CutOff),
            (None, 5, 20, Sure),
            (Some((5, 500)), 5, 999, Sure),
            (Some((9, 3_500)), 8, 1_000, InDoubt),
            (None, 8, 3_000, CutOff),
            (None, 9, 3_000, Sure),
        ];
        for (step, (grant, absorbed, now_ms, expected)) in table.into_iter().enumerate() {
            if let Some((index, end_ms)) = grant {
                grants.granted(index, Lease::until(Duration::from_millis(end_ms)));
            }
            let found = grants
                .lease(absorbed)
                .certainty(Duration::from_millis(now_ms));
            assert_eq!(found, expected, "step {step}");
        }
    }
}
