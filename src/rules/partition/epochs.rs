//! Finds the end of a leader epoch, for `OffsetForLeaderEpoch` and for followers that truncate
//! their log.

use streambus_proto::ids::{LeaderEpoch, Offset};

/// Returns the largest epoch up to `asked` in the log, and the offset where it ends. `None` for a
/// future epoch, and for -1, which means no epoch.
///
/// `history` holds each epoch with the offset of its first record, in order. The last one is the
/// current epoch, even if it has no records. For an epoch before the first one, returns `asked` and
/// the start of the history: its records are gone, so the two logs have nothing in common before
/// that offset.
pub fn epoch_end(
    asked: LeaderEpoch,
    history: &[(LeaderEpoch, Offset)],
    log_end: Offset,
) -> Option<(LeaderEpoch, Offset)> {
    debug_assert!(history.is_sorted(), "leader epochs out of order");
    let (newest, _) = history.last()?;
    if asked.0 < 0 || asked > *newest {
        return None;
    }
    let after = history.partition_point(|(epoch, _)| *epoch <= asked);
    let end = history.get(after).map_or(log_end, |(_, start)| *start);
    let known = after.checked_sub(1).and_then(|last| history.get(last));
    Some((known.map_or(asked, |(epoch, _)| *epoch), end))
}

/// The end of a follower's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogTail {
    /// The offset after the last record.
    pub end: Offset,
    /// The leader epoch of the last record. `None` if the log is empty.
    pub epoch: Option<LeaderEpoch>,
}

/// What a leader's log and a follower's log have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overlap {
    /// Everything that the follower has. It continues at its end, or at the leader's log start.
    All,
    /// Nothing that the follower has was ever, or is still, in the leader's log. The follower
    /// begins anew at this offset.
    Nothing(Offset),
    /// The follower has records that the leader has not. See [`first_foreign`].
    Until {
        /// The newest epoch that both may have.
        epoch: LeaderEpoch,
        /// Where it ends in the leader's log.
        end: Offset,
    },
}

/// Compares a follower's log with its leader's, which has this `history` and these ends.
pub fn compare(
    follower: LogTail,
    history: &[(LeaderEpoch, Offset)],
    (log_start, log_end): (Offset, Offset),
) -> Overlap {
    // An empty log can begin with the leader's first batch, which may begin before the log start.
    let skips = follower.epoch.is_none() && log_start < log_end;
    if follower.end < log_start && !skips {
        return Overlap::Nothing(log_start);
    }
    let Some(epoch) = follower.epoch else {
        return if follower.end <= log_end {
            Overlap::All
        } else {
            Overlap::Nothing(log_start)
        };
    };
    match epoch_end(epoch, history, log_end) {
        Some((known, end)) if known == epoch && follower.end <= end => Overlap::All,
        Some((epoch, end)) => Overlap::Until { epoch, end },
        None => Overlap::Until {
            epoch: history.last().map_or(epoch, |(newest, _)| *newest),
            end: log_end,
        },
    }
}

/// Lets the first epoch of a leader's `history` begin no later than what is certain: the log start,
/// and the end of what a follower has `committed`.
///
/// A copy of a compacted log may start in a gap, and so miss where the epoch before ended.
pub fn doubt_first_epoch(
    history: &mut [(LeaderEpoch, Offset)],
    log_start: Offset,
    committed: Option<Offset>,
) {
    if let Some((_, start)) = history.first_mut() {
        *start = log_start.max(committed.unwrap_or(log_start)).min(*start);
    }
}

/// Whether a log with this `history` and these ends has all records of another one, and more.
///
/// A later epoch alone does not show that. Its leader may have failed before it sent a record, and
/// the next one may have committed older records in their place.
pub fn extends(
    other: LogTail,
    history: &[(LeaderEpoch, Offset)],
    (log_start, log_end): (Offset, Offset),
) -> bool {
    // An empty log has deleted the records before its end, and they must not come back.
    let has_all = log_start >= other.end
        || (other.epoch.is_some() && compare(other, history, (log_start, log_end)) == Overlap::All);
    has_all && log_end > other.end
}

/// The first offset in a follower's log that the leader's log does not have, if the leader's has
/// `epoch` up to `end`. The follower removes everything from there on and compares again (KIP-279).
pub fn first_foreign(
    (epoch, end): (LeaderEpoch, Offset),
    history: &[(LeaderEpoch, Offset)],
    log_end: Offset,
) -> Offset {
    let own_end = epoch_end(epoch, history, log_end);
    end.min(own_end.map_or(log_end, |(_, own_end)| own_end))
}

/// The offset from which a leader lacks records that are `committed` on a follower.
///
/// Only the end of the epoch counts. A compacted log may have lost all records of an epoch.
pub fn first_missing(
    committed: LogTail,
    history: &[(LeaderEpoch, Offset)],
    log_end: Offset,
) -> Option<Offset> {
    let end = match committed.epoch {
        Some(epoch) => epoch_end(epoch, history, log_end)?.1,
        None => log_end,
    };
    (end < committed.end).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_lacks_committed_records_if_their_epoch_ends_before_them() {
        // Each row: the epoch and the end of what the follower has committed, and the result.
        let (leaders, log_end) = history(&[(1, 20), (3, 30), (5, 0)]);
        for (epoch, end, expected) in [
            (Some(1), 20, None),
            (Some(1), 21, Some(20)),
            (Some(2), 15, None),
            (Some(3), 50, None),
            (Some(4), 60, Some(50)),
            (None, 50, None),
            (None, 51, Some(50)),
        ] {
            let committed = LogTail {
                end: Offset(end),
                epoch: epoch.map(LeaderEpoch),
            };
            let missing = first_missing(committed, &leaders, log_end);
            assert_eq!(missing, expected.map(Offset), "{epoch:?} {end}");
        }
    }

    #[test]
    fn epochs_end_where_the_next_begins() {
        // Proves the rule of Kafka's epoch cache for epochs before, among, between and after the
        // known ones. Each case is (requested epoch, answer) for a log that ends at 90.
        let history = [(2, 10), (3, 40), (7, 70)].map(|(e, o)| (LeaderEpoch(e), Offset(o)));
        let table = [
            (-1, None),
            (0, Some((0, 10))),
            (1, Some((1, 10))),
            (2, Some((2, 40))),
            (3, Some((3, 70))),
            (5, Some((3, 70))),
            (7, Some((7, 90))),
            (8, None),
        ];
        for (asked, answer) in table {
            let expected = answer.map(|(epoch, end)| (LeaderEpoch(epoch), Offset(end)));
            let found = epoch_end(LeaderEpoch(asked), &history, Offset(90));
            assert_eq!(found, expected, "epoch {asked}");
        }
        assert_eq!(epoch_end(LeaderEpoch(0), &[], Offset(0)), None);
    }

    /// The epochs of a log, as pairs of an epoch and its number of records, from offset 0 on.
    type Log<'a> = &'a [(i32, i64)];

    fn history(log: Log<'_>) -> (Vec<(LeaderEpoch, Offset)>, Offset) {
        let mut end = 0;
        let epochs = log.iter().map(|(epoch, records)| {
            let start = Offset(end);
            end += records;
            (LeaderEpoch(*epoch), start)
        });
        (epochs.collect(), Offset(end))
    }

    /// Compares until both agree. Returns where the follower continues.
    fn agree(follower: Log<'_>, leader: Log<'_>, log_start: i64) -> i64 {
        let (leaders, log_end) = history(leader);
        let (mut own, mut end) = history(follower);
        for _ in 0..10 {
            let epoch = own.last().map(|(epoch, _)| *epoch);
            match compare(
                LogTail { end, epoch },
                &leaders,
                (Offset(log_start), log_end),
            ) {
                Overlap::All => return end.0,
                Overlap::Nothing(start) => {
                    own.clear();
                    end = start;
                }
                Overlap::Until { epoch, end: common } => {
                    let cut = first_foreign((epoch, common), &own, end);
                    assert!(cut < end, "it makes no progress at {end}");
                    own.retain(|(_, start)| *start < cut);
                    end = cut;
                }
            }
        }
        panic!("{follower:?} and {leader:?} never agree");
    }

    #[test]
    fn a_follower_keeps_what_its_leader_has() {
        // Proves where a follower continues. Each row: its log, the leader's log, the leader's log
        // start, and the offset. The rows with three epochs are those of KIP-279, where one
        // question is not enough.
        let table: [(Log<'_>, Log<'_>, i64, i64); 9] = [
            (&[], &[(1, 50)], 0, 0),
            (&[(1, 20)], &[(1, 50)], 0, 20),
            (&[(1, 50)], &[(1, 20), (2, 50)], 0, 20),
            (&[(1, 20), (2, 5)], &[(1, 30), (3, 10)], 0, 20),
            (&[(1, 20), (3, 5)], &[(1, 10), (2, 30), (4, 9)], 0, 10),
            (
                &[(1, 10), (2, 10), (5, 10)],
                &[(1, 10), (3, 10), (6, 1)],
                0,
                10,
            ),
            (&[(1, 20)], &[(1, 50)], 30, 30),
            (&[(7, 20)], &[(1, 10), (3, 0)], 0, 0),
            (&[(1, 90)], &[(1, 50)], 0, 50),
        ];
        for (follower, leader, log_start, expected) in table {
            let continues = agree(follower, leader, log_start);
            assert_eq!(continues, expected, "{follower:?} {leader:?}");
        }
    }

    #[test]
    fn a_follower_keeps_only_committed_records_in_a_gap_before_the_first_epoch() {
        // Each row: the epoch and the end of the follower's log, its committed end, and where it
        // must cut. The leader's log starts at 10, and its first batch is at 20.
        for (epoch, end, committed, cut) in [
            (1, 10, None, None),
            (1, 15, None, Some(10)),
            (1, 15, Some(5), Some(10)),
            (1, 20, Some(12), Some(12)),
            (1, 15, Some(15), None),
            (1, 30, Some(25), Some(20)),
            (2, 30, Some(12), None),
        ] {
            let mut history = [(LeaderEpoch(2), Offset(20))];
            doubt_first_epoch(&mut history, Offset(10), committed.map(Offset));
            let epoch = LeaderEpoch(epoch);
            let end = Offset(end);
            let tail = LogTail {
                end,
                epoch: Some(epoch),
            };
            let until = |end| Overlap::Until { epoch, end };
            assert_eq!(
                compare(tail, &history, (Offset(10), Offset(40))),
                cut.map(Offset).map_or(Overlap::All, until),
                "{tail:?} {committed:?}"
            );
        }
    }

    #[test]
    fn a_log_without_records_is_compared_by_its_end() {
        // Proves that an empty log continues unless it ends after the leader's log, or before a
        // log that is empty too.
        let history = [(LeaderEpoch(4), Offset(10))];
        let before = LogTail {
            end: Offset(9),
            epoch: None,
        };
        assert_eq!(
            compare(before, &history, (Offset(10), Offset(10))),
            Overlap::Nothing(Offset(10))
        );
        for (end, expected) in [
            (9, Overlap::All),
            (10, Overlap::All),
            (90, Overlap::All),
            (91, Overlap::Nothing(Offset(10))),
        ] {
            let tail = LogTail {
                end: Offset(end),
                epoch: None,
            };
            let found = compare(tail, &history, (Offset(10), Offset(90)));
            assert_eq!(found, expected, "{end}");
        }
    }

    #[test]
    fn a_log_extends_another_only_with_all_its_records() {
        let history =
            [(1, 5), (3, 10), (9, 20)].map(|(epoch, at)| (LeaderEpoch(epoch), Offset(at)));
        for (epoch, end, expected) in [
            (Some(1), 10, true),
            (Some(3), 19, true),
            (Some(3), 20, false),
            (Some(1), 11, false),
            (Some(2), 8, false),
            (Some(0), 4, true),
            (None, 5, true),
            (None, 6, false),
        ] {
            let other = LogTail {
                end: Offset(end),
                epoch: epoch.map(LeaderEpoch),
            };
            assert_eq!(
                extends(other, &history, (Offset(5), Offset(20))),
                expected,
                "{other:?}"
            );
        }
    }
}
