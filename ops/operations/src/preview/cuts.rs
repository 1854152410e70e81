//! Decides which changes of a topic's settings delete records, and which records.

use std::ops::Range;

use streambus_client::blocking::TierStatus;
use streambus_proto::ids::Offset;
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::restore_hold::{RESTORE_HOLD, RestoreHold};
use streambus_settings::tiering::{self, CONFLICT_WINNER, is_on};
use streambus_settings::topics::TopicSettings;
use streambus_settings::units::bytes;

use super::words::time;

/// The settings of a topic that [`Cut::between`] reads.
pub(super) const SETTINGS: [&str; 8] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.compaction.lag.ms",
    "delete.retention.ms",
    RESTORE_HOLD,
    tiering::ENABLE,
    CONFLICT_WINNER,
];

/// A reason for which records go that the old settings would have kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cut {
    /// Records are older than this many milliseconds.
    Age(u64),
    /// A partition has more than this many bytes.
    Size(u64),
    /// A newer record has the same key.
    Compaction,
    /// Tombstones stay for only this many milliseconds.
    Tombstones(u64),
    /// Tiering ends.
    Store,
    /// One of two histories wins.
    Conflict,
}

/// What the leader says of a partition.
pub(super) struct LogFacts {
    pub(super) range: Range<Offset>,
    /// The first record that the limit on the age keeps. `None` if it keeps none, or is unknown.
    pub(super) first_young: Option<Offset>,
    /// `None` if it is unknown.
    pub(super) tiers: Option<TierFacts>,
}

/// What the leader says of a partition's disks and store.
#[derive(Clone, Copy)]
pub(super) struct TierFacts {
    /// The size of both tiers together.
    bytes: u64,
    /// Only the store has the records before this offset.
    local_start: Offset,
    has_conflict: bool,
}

impl TierFacts {
    pub(super) fn of(status: &TierStatus) -> TierFacts {
        TierFacts {
            bytes: status.local_bytes + status.remote_bytes,
            local_start: status.local_start,
            has_conflict: status.state.name() == "conflict",
        }
    }
}

impl Cut {
    /// The cuts of a change. Both maps have all values in effect, by the names of a topic.
    pub(super) fn between(before: &ConfigMap, after: &ConfigMap) -> Vec<Cut> {
        let old = resolve(before);
        let new = resolve(after);
        let mut cuts = Vec::new();

        let limit = |settings: &TopicSettings, value: i64| {
            u64::try_from(value)
                .ok()
                .filter(|_| settings.cleanup_policy.delete)
        };
        let is_lower = |new: u64, old: Option<u64>| old.is_none_or(|old| new < old);
        let is_held = |values: &ConfigMap| {
            let hold = values
                .get(RESTORE_HOLD)
                .and_then(|it| RestoreHold::parse(it));
            hold.is_some_and(|hold| hold.restored_ms > 0)
        };
        let ends_hold = is_held(before) && !is_held(after);
        if let Some(ms) = limit(&new, new.retention_ms)
            && (ends_hold || is_lower(ms, limit(&old, old.retention_ms)))
        {
            cuts.push(Cut::Age(ms));
        }
        if let Some(size) = limit(&new, new.retention_bytes)
            && is_lower(size, limit(&old, old.retention_bytes))
        {
            cuts.push(Cut::Size(size));
        }

        if new.cleanup_policy.compact {
            let has_less_lag = new.min_compaction_lag_ms < old.min_compaction_lag_ms
                || (ends_hold && new.min_compaction_lag_ms > 0);
            if has_less_lag || !old.cleanup_policy.compact {
                cuts.push(Cut::Compaction);
            }
            if new.delete_retention_ms < old.delete_retention_ms {
                cuts.push(Cut::Tombstones(new.delete_retention_ms.unsigned_abs()));
            }
        }

        if is_on(before, tiering::ENABLE) && !is_on(after, tiering::ENABLE) {
            cuts.push(Cut::Store);
        }
        let winner = after.get(CONFLICT_WINNER);
        if winner.is_some_and(|it| it != "none") && winner != before.get(CONFLICT_WINNER) {
            cuts.push(Cut::Conflict);
        }
        cuts
    }

    /// Whether [`Cut::end`] reads [`LogFacts::tiers`].
    pub(super) fn needs_tiers(self) -> bool {
        matches!(self, Cut::Size(_) | Cut::Store | Cut::Conflict)
    }

    /// The offset from which all records stay. Where a fact is unknown, none may stay.
    pub(super) fn end(self, log: &LogFacts) -> Offset {
        let Range { start, end } = log.range;
        let found = match (self, log.tiers) {
            (Cut::Age(_), _) => log.first_young.unwrap_or(end),
            // Records differ in size, so a partition above the limit may lose any number of them.
            (Cut::Size(limit), Some(tiers)) if tiers.bytes <= limit => start,
            (Cut::Store, Some(tiers)) => tiers.local_start,
            (Cut::Conflict, Some(tiers)) if !tiers.has_conflict => start,
            _ => end,
        };
        // The facts are from different instants.
        found.min(end).max(start)
    }

    /// Why the records go.
    pub(super) fn reason(self) -> String {
        match self {
            Cut::Age(ms) => format!("retention deletes records that are older than {}", time(ms)),
            Cut::Size(limit) => format!(
                "retention deletes the oldest records of each partition above {}",
                bytes(limit)
            ),
            Cut::Compaction => "compaction keeps only the newest record of each key".to_owned(),
            Cut::Tombstones(ms) => format!(
                "compaction removes tombstones after {}, so a slower consumer misses deletions",
                time(ms)
            ),
            Cut::Store => "the end of tiering deletes the records that no disk has".to_owned(),
            Cut::Conflict => {
                "where the store and the disks differ, the records of the losing side go".to_owned()
            }
        }
    }
}

/// The typed settings of a topic, from all values in effect.
pub(super) fn resolve(values: &ConfigMap) -> TopicSettings {
    TopicSettings::resolve(&Layers::of_file(&ConfigMap::new()), values)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(line: &str) -> ConfigMap {
        let pairs = line.split_whitespace().filter_map(|it| it.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn only_stricter_settings_cut() {
        const WEEK: Cut = Cut::Age(604_800_000);
        let table: &[(&str, &str, &[Cut])] = &[
            ("", "", &[]),
            ("", "retention.ms=30", &[Cut::Age(30)]),
            ("retention.ms=30", "retention.ms=31", &[]),
            ("retention.ms=-1", "", &[WEEK]),
            ("", "retention.ms=-1", &[]),
            ("", "retention.bytes=0", &[Cut::Size(0)]),
            ("retention.bytes=9", "retention.bytes=10", &[]),
            ("", "cleanup.policy=compact", &[Cut::Compaction]),
            ("", "cleanup.policy= retention.ms=1", &[]),
            ("cleanup.policy=compact", "", &[WEEK]),
            (
                "cleanup.policy=compact retention.bytes=5",
                "cleanup.policy=compact,delete retention.bytes=5",
                &[WEEK, Cut::Size(5)],
            ),
            (
                "cleanup.policy=compact",
                "cleanup.policy=compact retention.ms=1 delete.retention.ms=2",
                &[Cut::Tombstones(2)],
            ),
            (
                "cleanup.policy=compact min.compaction.lag.ms=9",
                "cleanup.policy=compact",
                &[Cut::Compaction],
            ),
            ("min.compaction.lag.ms=9", "", &[]),
            ("restore.retention.hold=5,9", "", &[WEEK]),
            ("restore.retention.hold=0,0", "", &[]),
            ("remote.storage.enable=true", "", &[Cut::Store]),
            ("", "remote.storage.enable=true", &[]),
            ("", "remote.log.conflict.winner=disks", &[Cut::Conflict]),
            ("", "remote.log.conflict.winner=none", &[]),
        ];
        for (before, after, expected) in table {
            let cuts = Cut::between(&values(before), &values(after));
            assert_eq!(cuts, *expected, "{before} -> {after}");
        }
    }

    #[test]
    fn a_cut_ends_within_the_log_and_takes_all_if_a_fact_is_unknown() {
        let tiers = TierFacts {
            bytes: 100,
            local_start: Offset(4),
            has_conflict: false,
        };
        for (cut, first_young, tiers, expected) in [
            (Cut::Age(1), Some(5), None, 5),
            (Cut::Age(1), Some(12), None, 9),
            (Cut::Age(1), None, None, 9),
            (Cut::Size(100), None, Some(tiers), 2),
            (Cut::Size(99), None, Some(tiers), 9),
            (Cut::Size(100), None, None, 9),
            (Cut::Store, None, Some(tiers), 4),
            (Cut::Conflict, None, Some(tiers), 2),
            (Cut::Compaction, Some(5), Some(tiers), 9),
        ] {
            let log = LogFacts {
                range: Offset(2)..Offset(9),
                first_young: first_young.map(Offset),
                tiers,
            };
            assert_eq!(cut.end(&log), Offset(expected), "{cut:?}");
        }
    }
}
