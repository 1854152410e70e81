//! The one rule for when the records of a replica may go: only with proof that they are elsewhere.
//!
//! It holds for replicas that leave a node or a lane, for cuts, and for local retention. Total
//! retention, compaction and deletions need no proof, because the user has asked for them. The same
//! holds for the losses of an unclean election, a failback or a repair.

use std::ops::Range;

use streambus_proto::ids::Offset;

/// One copy is not enough to give up another: a command and one fault would add up to a loss.
const HOLDERS_MIN: usize = 2;

/// What is known of the other copies of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// Nothing, or only what outdated metadata say.
    None,
    /// The user has deleted the records, or accepts their loss.
    GivenUp,
    /// The node has a complete replica in another lane.
    Successor,
    /// The partition has a leader.
    Replicas {
        /// The fewest replicas in service that have each committed record.
        holders: usize,
        /// How many replicas the partition should have.
        assigned: usize,
    },
    /// The leader has compared the logs, and has the same records before this offset.
    Leader(Offset),
    /// This node has read from the store that it has the records before this offset.
    Store(Offset),
}

impl Proof {
    /// Whether a log may lose these records, which are committed or may be.
    pub fn lets_go(self, records: Range<Offset>) -> bool {
        records.is_empty()
            || match self {
                Proof::None => false,
                Proof::GivenUp | Proof::Successor => true,
                Proof::Replicas { holders, assigned } => holders >= assigned.min(HOLDERS_MIN),
                Proof::Leader(end) | Proof::Store(end) => records.end <= end,
            }
    }
}

/// The next step of a partition whose tiering was turned off. The store is a copy too: it goes only
/// once each replica has all that any of them has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TierExit<N> {
    /// This replica has not said where it starts. It may have more than the others.
    Unheard(N),
    /// No disk has the records before this offset, so they are deleted.
    Trim(Offset),
    /// This replica starts at this offset, and needs the store for the records before it.
    Late(N, Offset),
    /// No replica needs the store.
    Release,
}

impl<N: Copy> TierExit<N> {
    /// `starts` has the local start of each replica.
    pub fn next(log_start: Offset, starts: &[(N, Option<Offset>)]) -> TierExit<N> {
        if let Some((node, _)) = starts.iter().find(|(_, start)| start.is_none()) {
            return TierExit::Unheard(*node);
        }
        let known = starts.iter().filter_map(|(node, at)| Some((*node, (*at)?)));
        let first = known.clone().map(|(_, start)| start).min();
        match (first, known.max_by_key(|(_, start)| *start)) {
            (Some(first), _) if first > log_start => TierExit::Trim(first),
            (_, Some((node, last))) if last > log_start => TierExit::Late(node, last),
            _ => TierExit::Release,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_go_only_with_proof() {
        let replicas = |holders, assigned| Proof::Replicas { holders, assigned };
        for (proof, end, expected) in [
            (Proof::None, 9, false),
            (Proof::None, 5, true),
            (Proof::GivenUp, 9, true),
            (Proof::Successor, 9, true),
            (replicas(1, 1), 9, true),
            (replicas(0, 1), 9, false),
            (replicas(1, 2), 9, false),
            (replicas(1, 3), 9, false),
            (replicas(2, 5), 9, true),
            (Proof::Leader(Offset(8)), 9, false),
            (Proof::Leader(Offset(9)), 9, true),
            (Proof::Store(Offset(8)), 9, false),
            (Proof::Store(Offset(9)), 9, true),
        ] {
            assert_eq!(proof.lets_go(Offset(5)..Offset(end)), expected, "{proof:?}");
        }
    }

    #[test]
    fn the_store_goes_once_each_replica_has_what_any_has() {
        // The log starts at 10.
        for (starts, expected) in [
            ([Some(30), None], TierExit::Unheard(1)),
            ([Some(30), Some(20)], TierExit::Trim(Offset(20))),
            ([Some(10), Some(30)], TierExit::Late(1, Offset(30))),
            ([Some(10), Some(5)], TierExit::Release),
        ] {
            let starts = [0, 1].map(|node| (node, starts[node].map(Offset)));
            assert_eq!(TierExit::next(Offset(10), &starts), expected);
        }
    }
}
