//! Decides whether a replica may lead after its node has restarted.
//!
//! A disk can go back in time: somebody restores a snapshot, or the last commit is damaged. The
//! node can't see that, because a crash leaves the same files. If it led, its followers would
//! remove acknowledged records. So it first compares its log with theirs, and lets a replica lead
//! that has more.
//!
//! A replica is **complete** if it is in the ISR or eligible. Any of those may lead. Another one
//! may have a longer log and still lack committed records. So it leads only if it has committed
//! records that this replica lacks, or if this replica is known to be an older copy.
//!
//! Everything here belongs to one leader epoch.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};

use super::epochs::LogTail;

/// What a follower has said about its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ComparedLog {
    /// Tells apart the starts of its node.
    pub broker_epoch: u64,
    /// The end of its log.
    pub tail: LogTail,
    /// Its log start. `None` if it does not vouch for its records: a repair may have left holes.
    pub log_start: Option<Offset>,
    /// The offset from which the leader lacks records that the follower knows to be committed.
    pub missing_from: Option<Offset>,
}

/// The log of the replica that should lead.
#[derive(Debug, Clone, Copy)]
pub struct OwnLog {
    /// Its end.
    pub tail: LogTail,
    /// Its start.
    pub log_start: Offset,
    /// The end of the records that it knows to be committed.
    pub high_watermark: Offset,
    /// Whether its data directory is known to be an older copy.
    pub is_suspect: bool,
}

/// Another replica of the partition, as the metadata describe it.
#[derive(Debug, Clone, Copy)]
pub struct OtherReplica<N> {
    /// Its node.
    pub node: N,
    /// Whether it is in the ISR or eligible.
    pub is_complete: bool,
    /// The broker epoch of its node. `None` if that is out of service.
    pub broker_epoch: Option<u64>,
}

/// A replica that should lead instead of this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Successor<N> {
    /// Its node.
    pub node: N,
    /// The start of the node that has described its log.
    pub broker_epoch: u64,
    /// Whether this replica has lost records. Otherwise it may only lack uncommitted ones.
    pub has_lost: bool,
}

/// See the module. `N` identifies a node.
#[derive(Debug)]
pub struct LogCheck<N> {
    logs: BTreeMap<N, ComparedLog>,
    begun: Option<Duration>,
}

impl<N> Default for LogCheck<N> {
    fn default() -> LogCheck<N> {
        LogCheck {
            logs: BTreeMap::new(),
            begun: None,
        }
    }
}

impl<N: Copy + Ord> LogCheck<N> {
    /// A follower has described its log.
    pub fn compared(&mut self, node: N, log: ComparedLog) {
        self.logs.insert(node, log);
    }

    /// Forgets what followers have said. They remove records once this replica leads.
    pub fn clear(&mut self) {
        self.logs.clear();
    }

    /// How long the check has lasted, since the first call of this function.
    pub fn waited(&mut self, now: Duration) -> Duration {
        now.saturating_sub(*self.begun.get_or_insert(now))
    }

    /// The replicas to wait for: the complete ones. Without any, or for a suspect, all others.
    pub fn unheard(&self, own: OwnLog, others: &[OtherReplica<N>]) -> Vec<N> {
        let needs_all = own.is_suspect || others.iter().all(|other| !other.is_complete);
        let needed = others.iter().filter(|other| other.is_complete || needs_all);
        let unheard = needed.filter(|other| self.log_of(other).is_none());
        unheard.map(|other| other.node).collect()
    }

    /// The replica with the highest leader epoch and log end, of those that should rather lead.
    /// None does if that would cost records which are committed here.
    pub fn successor(&self, own: OwnLog, others: &[OtherReplica<N>]) -> Option<Successor<N>> {
        assert!(
            own.log_start <= own.high_watermark && own.high_watermark <= own.tail.end,
            "{own:?}"
        );
        // An empty log names no epoch, so only its end counts. Of two equal logs, that with the
        // later start knows of a deletion.
        let rank = |tail: LogTail, start: Offset| {
            let epoch = own.tail.epoch.map(|own| tail.epoch.unwrap_or(own));
            (epoch, tail.end, start)
        };
        let candidates = others.iter().filter_map(|other| {
            let log = self.log_of(other)?;
            let its_rank = rank(log.tail, log.log_start.unwrap_or(own.log_start));
            let is_trusted = other.is_complete || (own.is_suspect && log.log_start.is_some());
            let is_better = match log.missing_from {
                Some(missing) => own.high_watermark <= missing,
                None => {
                    is_trusted
                        && its_rank > rank(own.tail, own.log_start)
                        && log.tail.end >= own.high_watermark
                }
            };
            is_better.then_some((its_rank, other.node, log))
        });
        let candidates: Vec<_> = candidates.collect();
        let (_, node, log) = candidates.iter().max_by_key(|(rank, ..)| *rank)?;
        let lacks = candidates
            .iter()
            .any(|(.., one)| one.missing_from.is_some());
        Some(Successor {
            node: *node,
            broker_epoch: log.broker_epoch,
            has_lost: lacks || own.is_suspect,
        })
    }

    /// Whether enough members have answered that one of them, or this replica, has all committed
    /// records: see [`super::majority`].
    pub fn outnumbers(&self, slack: usize, members: &[OtherReplica<N>]) -> bool {
        let heard = members.iter().filter(|one| self.log_of(one).is_some());
        heard.count() >= slack
    }

    /// The replicas that count in an election for which too few members are left, as after disks
    /// have failed and come back. `None` unless all replicas have answered, and no more of them are
    /// emptied or repaired than the quorum survives.
    ///
    /// A replica whose last epoch is before `stale_before` may have stopped being a member with the
    /// uncommitted records of an earlier leader. Only an operator may let such a log win.
    pub fn stand_ins(
        &self,
        own: OwnLog,
        (slack, stale_before): (usize, Option<LeaderEpoch>),
        others: &[OtherReplica<N>],
    ) -> Option<Vec<OtherReplica<N>>> {
        let mut found = Vec::new();
        for other in others {
            let ComparedLog {
                tail, log_start, ..
            } = *self.log_of(other)?;
            let is_emptied = tail.end == Offset(0) && own.tail.end > Offset(0);
            if !other.is_complete && (log_start.is_none() || is_emptied) {
                continue;
            }
            if !other.is_complete && own.tail.epoch < tail.epoch && tail.epoch < stale_before {
                return None;
            }
            found.push(OtherReplica {
                is_complete: true,
                ..*other
            });
        }
        (found.len() >= slack).then_some(found)
    }

    /// The replicas that have not described their logs.
    pub fn silent(&self, others: &[OtherReplica<N>]) -> Vec<N> {
        let silent = others.iter().filter(|other| self.log_of(other).is_none());
        silent.map(|other| other.node).collect()
    }

    /// What a replica has said since its node's latest start.
    fn log_of(&self, replica: &OtherReplica<N>) -> Option<&ComparedLog> {
        let log = self.logs.get(&replica.node);
        log.filter(|log| Some(log.broker_epoch) == replica.broker_epoch)
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::LeaderEpoch;

    use super::*;

    fn tail((epoch, end): (i32, i64)) -> LogTail {
        LogTail {
            end: Offset(end),
            epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)),
        }
    }

    /// A log of epoch 3 that ends at 100, and is committed up to 80.
    fn own(is_suspect: bool) -> OwnLog {
        OwnLog {
            tail: tail((3, 100)),
            log_start: Offset(10),
            high_watermark: Offset(80),
            is_suspect,
        }
    }

    fn log(end: (i32, i64), log_start: Option<i64>, missing_from: Option<i64>) -> ComparedLog {
        ComparedLog {
            broker_epoch: 7,
            tail: tail(end),
            log_start: log_start.map(Offset),
            missing_from: missing_from.map(Offset),
        }
    }

    fn other(node: u16, is_complete: bool) -> OtherReplica<u16> {
        OtherReplica {
            node,
            is_complete,
            broker_epoch: Some(7),
        }
    }

    #[test]
    fn a_replica_with_more_records_leads_if_that_costs_none() {
        // Each row: the other log, whether it is complete, whether this one is suspect, and if the
        // other one leads, whether this one has lost records.
        let table = [
            (log((3, 100), Some(10), None), true, false, None),
            (log((2, 150), Some(10), None), true, false, None),
            (log((3, 101), None, None), true, false, Some(false)),
            (log((4, 90), None, None), true, false, Some(false)),
            (log((4, 79), None, None), true, false, None),
            (log((3, 100), Some(11), None), true, false, Some(false)),
            (log((-1, 0), Some(0), None), true, false, None),
            (log((-1, 120), None, None), true, false, Some(false)),
            (log((4, 150), Some(10), None), false, false, None),
            (log((4, 150), Some(10), None), false, true, Some(true)),
            (log((4, 150), None, None), false, true, None),
            (log((3, 150), Some(10), Some(100)), false, false, Some(true)),
            (log((2, 90), Some(10), Some(80)), false, false, Some(true)),
            // Both have committed records that the other one lacks.
            (log((4, 150), Some(10), Some(79)), true, false, None),
        ];
        for (row, (log, is_complete, is_suspect, expected)) in table.into_iter().enumerate() {
            let mut check = LogCheck::default();
            check.compared(1, log);
            let successor = check.successor(own(is_suspect), &[other(1, is_complete)]);
            assert_eq!(successor.map(|one| one.has_lost), expected, "row {row}");
        }
    }

    #[test]
    fn former_members_stand_in_if_all_answer_and_enough_are_whole() {
        let whole = log((3, 90), Some(10), None);
        let later = log((4, 90), Some(10), None);
        let emptied = log((-1, 0), Some(0), None);
        let repaired = log((3, 90), None, None);
        // Each row: the logs of two replicas that are no members, the epoch of the last renewal
        // without them, and how many stand in.
        for (logs, stale_before, expected) in [
            ([Some(whole), Some(later)], None, Some(2)),
            ([Some(whole), None], None, None),
            ([Some(whole), Some(emptied)], None, Some(1)),
            ([Some(repaired), Some(emptied)], None, None),
            ([Some(whole), Some(later)], Some(5), None),
            ([Some(whole), Some(later)], Some(4), Some(2)),
        ] {
            let mut check = LogCheck::default();
            for (node, log) in (1..).zip(logs).filter_map(|(node, log)| Some((node, log?))) {
                check.compared(node, log);
            }
            let terms = (1, stale_before.map(LeaderEpoch));
            let found = check.stand_ins(own(false), terms, &[other(1, false), other(2, false)]);
            assert_eq!(
                found.map(|all| all.len()),
                expected,
                "{logs:?} {stale_before:?}"
            );
        }
    }

    #[test]
    fn the_highest_epoch_and_end_leads_unless_its_node_has_restarted() {
        let mut check = LogCheck::default();
        for (node, end) in [(1, (3, 200)), (2, (4, 120)), (3, (4, 110))] {
            check.compared(node, log(end, None, None));
        }
        let mut others = [1, 2, 3].map(|node| other(node, true));
        for (broker_epoch, expected) in [(Some(7), 2), (Some(8), 3), (None, 3)] {
            others[1].broker_epoch = broker_epoch;
            let successor = check.successor(own(false), &others).unwrap();
            assert_eq!(successor.node, expected);
        }
    }

    #[test]
    fn a_check_waits_for_the_complete_replicas_or_else_for_all() {
        // Each row: which of nodes 1 and 2 are complete, whether this replica is suspect, and who
        // is waited for once node 1 has answered.
        let mut check = LogCheck::default();
        check.compared(1, log((3, 100), None, None));
        for (complete, is_suspect, expected) in [
            ([true, true], false, &[2][..]),
            ([true, false], false, &[]),
            ([true, false], true, &[2]),
            ([false, false], false, &[2]),
        ] {
            let others = [other(1, complete[0]), other(2, complete[1])];
            assert_eq!(check.unheard(own(is_suspect), &others), expected);
        }
    }
}
