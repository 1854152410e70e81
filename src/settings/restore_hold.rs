//! The topic setting `restore.retention.hold`, which keeps retention from undoing a restore.
//!
//! Restored records keep their timestamps. The time between the backup and the restore does not
//! count towards their age. Only a restore or a link sets the value, and a client may delete it.

use std::fmt;

use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

/// The name of the setting.
pub const RESTORE_HOLD: &str = "restore.retention.hold";
/// Whatever the retention, people need this long to check a restore and to start their consumers.
pub const HOLD_MS_MIN: i64 = 86_400_000;

pub(crate) const SETTINGS: &[Setting] = &[Setting {
    file: None,
    kind: Kind::String,
    bound: Bound::TextBytes(64),
    preset: Preset::Text("0,0"),
    scope: Scope::Topic(RESTORE_HOLD, &[]),
    effect: Effect::Tested("restored_records_age_from_the_restore_until_the_hold_is_ended"),
    description: "The times of the topic's backup and of its restore. The time between them does not count towards the age of records, and retention.ms deletes nothing in the first day. A restore sets it; delete it to end that. It needs cluster version 6.",
}];

/// The value of the setting. Its times are milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreHold {
    /// When the records stopped aging.
    pub saved_ms: i64,
    /// When they began to age again.
    pub restored_ms: i64,
}

impl RestoreHold {
    /// Reads `SAVED,RESTORED`.
    pub fn parse(text: &str) -> Option<RestoreHold> {
        let time = |text: &str| text.trim().parse().ok().filter(|ms: &i64| *ms >= 0);
        let (saved, restored) = text.split_once(',')?;
        Some(RestoreHold {
            saved_ms: time(saved)?,
            restored_ms: time(restored)?,
        })
    }

    /// The hold of a restore that is still running at this time.
    #[must_use]
    pub fn renewed(self, now_ms: i64) -> RestoreHold {
        RestoreHold {
            restored_ms: self.restored_ms.max(now_ms),
            ..self
        }
    }

    /// The time that does not count towards the age of restored records.
    pub fn pause_ms(self) -> i64 {
        self.restored_ms.saturating_sub(self.saved_ms).max(0)
    }

    /// From when the hold has no effect on a topic with this limit on the age.
    pub fn end_ms(self, limit_ms: i64) -> i64 {
        self.restored_ms.saturating_add(limit_ms.max(HOLD_MS_MIN))
    }

    /// The age by timestamp at which a record reaches a limit. Records from after the restore get
    /// the longer limit too, but only while none of them has reached the plain one.
    pub fn extend(self, limit_ms: i64, now_ms: i64) -> i64 {
        if now_ms.saturating_sub(self.restored_ms) > limit_ms {
            return limit_ms;
        }
        limit_ms.saturating_add(self.pause_ms())
    }

    /// The age at which retention deletes now. `None` in the first day.
    pub fn retention_ms(self, retention_ms: i64, now_ms: i64) -> Option<i64> {
        let has_stayed = now_ms.saturating_sub(self.restored_ms) >= HOLD_MS_MIN;
        has_stayed.then(|| self.extend(retention_ms, now_ms))
    }
}

impl fmt::Display for RestoreHold {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{},{}", self.saved_ms, self.restored_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn a_record_stays_for_the_rest_of_its_time_and_at_least_a_day() {
        let hold = RestoreHold {
            saved_ms: 1_000 * HOUR,
            restored_ms: 2_000 * HOUR,
        };
        // In hours: the retention, the record's timestamp, and the first check that deletes it.
        for (retention, written, deleted) in [
            (168, 1_000, 2_169),
            (168, 900, 2_069),
            (168, 833, 2_024),
            (168, 0, 2_024),
            (168, 1_001, 2_169),
            (168, 2_010, 2_179),
            (1, 1_000, 2_024),
            (1, 2_030, 2_032),
        ] {
            let is_deleted = |now: &i64| {
                let limit_ms = hold.retention_ms(retention * HOUR, now * HOUR);
                limit_ms.is_some_and(|limit_ms| (now - written) * HOUR > limit_ms)
            };
            let first = (1_990..3_000).find(is_deleted);
            assert_eq!(first, Some(deleted), "{retention} {written}");
        }
    }

    #[test]
    fn a_value_is_two_times_and_none_shortens_retention() {
        for wrong in ["", "1", "1,", "-1,2", "1,2,3", "a,b"] {
            assert_eq!(RestoreHold::parse(wrong), None, "{wrong}");
        }
        let times = [0, 1, HOLD_MS_MIN, 1 << 41, i64::MAX];
        for (saved_ms, restored_ms) in times.into_iter().flat_map(|a| times.map(|b| (a, b))) {
            let hold = RestoreHold {
                saved_ms,
                restored_ms,
            };
            assert_eq!(RestoreHold::parse(&hold.to_string()), Some(hold));
            for (limit_ms, now_ms) in times.into_iter().flat_map(|a| times.map(|b| (a, b))) {
                assert!(hold.extend(limit_ms, now_ms) >= limit_ms, "{hold}");
            }
        }
    }
}
