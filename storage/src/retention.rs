//! Decides which offsets a partition must keep.

use streambus_proto::ids::Offset;

/// A part of a log that retention deletes as a whole: the partition's range in a table, a batch in
/// memory, or an uploaded object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionUnit {
    /// The offset after it.
    pub end: Offset,
    /// The bytes of its batches.
    pub bytes: u64,
    /// Its largest timestamp in ms. If it has none, the time when it was written. Negative if both
    /// are unknown.
    pub max_timestamp: i64,
}

/// The settings `retention.ms` and `retention.bytes`. `None` for no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) retention_ms: Option<u64>,
    pub(crate) retention_bytes: Option<u64>,
}

/// Judges timestamps by `retention.ms`. A negative timestamp is unknown, and never too old.
#[derive(Debug, Clone, Copy)]
pub struct Expiry {
    retention_ms: i64,
    now_ms: i64,
}

impl Expiry {
    /// The limit, at this time of the wall clock.
    pub fn new(retention_ms: u64, now_ms: i64) -> Expiry {
        Expiry {
            retention_ms: i64::try_from(retention_ms).unwrap_or(i64::MAX),
            now_ms,
        }
    }

    /// Whether it is older than the limit.
    pub fn has_expired(self, timestamp: i64) -> bool {
        timestamp >= 0 && self.now_ms.saturating_sub(timestamp) > self.retention_ms
    }

    /// Whether it expired more than a quarter of `retention.ms` ago. Most ranges go as a whole
    /// within that time. Deleting a part of one costs a rewrite of its table.
    pub fn is_overdue(self, timestamp: i64) -> bool {
        let now_ms = self.now_ms.saturating_sub(self.retention_ms / 4);
        Expiry { now_ms, ..self }.has_expired(timestamp)
    }
}

/// Returns the log start after retention: `log_start`, or the end of the last part that is deleted.
///
/// Like Kafka, it deletes the oldest parts first, and stops at the first part that must stay. A
/// limit on the size deletes a part only if the rest is still at least `retention.bytes`. A part of
/// unknown age stays.
pub(crate) fn log_start_after(
    log_start: Offset,
    parts: impl Iterator<Item = RetentionUnit> + Clone,
    limits: Limits,
    now_ms: i64,
) -> Offset {
    // Only add up the sizes if there is a limit. Otherwise looking at the first part is usually
    // enough.
    let mut size = limits.retention_bytes.map(|limit| {
        let all: u64 = parts.clone().map(|part| part.bytes).sum();
        (all, limit)
    });
    let mut start = log_start;
    let expiry = limits.retention_ms.map(|limit| Expiry::new(limit, now_ms));
    for part in parts {
        let too_old = expiry.is_some_and(|expiry| expiry.has_expired(part.max_timestamp));
        let too_much = size.is_some_and(|(left, limit)| left - part.bytes >= limit);
        if !too_old && !too_much {
            break;
        }
        if let Some((left, _)) = &mut size {
            *left -= part.bytes;
        }
        start = start.max(part.end);
    }
    assert!(start >= log_start, "retention moved the log start back");
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts() -> Vec<RetentionUnit> {
        let part = |end, bytes, max_timestamp| RetentionUnit {
            end: Offset(end),
            bytes,
            max_timestamp,
        };
        vec![
            part(10, 100, 1_000),
            part(20, 100, 3_000),
            part(30, 100, 2_000),
            part(40, 100, -1),
        ]
    }

    #[test]
    fn old_parts_go_oldest_first() {
        // Proves that the first part that is young enough also keeps all later parts.
        let cases = [
            (None, 0),
            (Some(0), 30),
            (Some(2_000), 10),
            (Some(1_999), 10),
        ];
        for (retention_ms, start) in cases {
            let limits = Limits {
                retention_ms,
                retention_bytes: None,
            };
            let got = log_start_after(Offset(0), parts().into_iter(), limits, 4_500);
            assert_eq!(got, Offset(start), "retention.ms {retention_ms:?}");
        }
    }

    #[test]
    fn retention_bytes_are_kept_at_least() {
        // Proves that the remaining size is never below the limit.
        let cases = [
            (400, 0),
            (301, 0),
            (300, 10),
            (250, 10),
            (100, 30),
            (1, 30),
            (0, 40),
        ];
        for (limit, start) in cases {
            let limits = Limits {
                retention_ms: None,
                retention_bytes: Some(limit),
            };
            let got = log_start_after(Offset(0), parts().into_iter(), limits, 0);
            assert_eq!(got, Offset(start), "retention.bytes {limit}");
        }
    }

    #[test]
    fn without_a_limit_on_the_size_nothing_behind_the_first_that_stays_is_looked_at() {
        // Proves that the cost does not depend on the length of the log, if nothing is deleted.
        let looks = std::cell::Cell::new(0);
        let counted = parts().into_iter().inspect(|_| looks.set(looks.get() + 1));
        let limits = Limits {
            retention_ms: Some(10_000),
            retention_bytes: None,
        };
        assert_eq!(
            log_start_after(Offset(0), counted, limits, 4_500),
            Offset(0)
        );
        assert_eq!(looks.get(), 1);
    }

    #[test]
    fn the_log_start_never_goes_back() {
        // Proves that a log start after all parts stays, and that a clock that jumps back deletes
        // nothing.
        let limits = Limits {
            retention_ms: Some(1),
            retention_bytes: Some(0),
        };
        let got = log_start_after(Offset(99), parts().into_iter(), limits, 10_000);
        assert_eq!(got, Offset(99));
        let limits = Limits {
            retention_ms: Some(1),
            retention_bytes: None,
        };
        let got = log_start_after(Offset(0), parts().into_iter(), limits, i64::MIN);
        assert_eq!(got, Offset(0));
    }
}
