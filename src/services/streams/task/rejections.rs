//! Notices a task that rejects nearly all its rows.

use streambus_sql::TaskStatus;

/// A verdict rests on at least this many rows. It holds until rows pass again.
const SAMPLE_ROWS: u64 = 20;

#[derive(Default)]
pub(super) struct RejectionWatch {
    /// At the last verdict: the rows that were passed on, filtered, set aside, and unwritable.
    before: [u64; 4],
    is_rejecting: bool,
}

impl RejectionWatch {
    /// Whether nine in ten of the recent rows were rejected. The counts are those since the start.
    pub(super) fn is_rejecting(&mut self, status: &TaskStatus, unwritable: u64) -> bool {
        let now = [
            // A tombstone passes even a query that can compute no row.
            status.records_out.saturating_sub(status.passed_tombstones),
            status.filtered,
            status.late + status.undecodable + status.failed,
            unwritable,
        ];
        let [passed, filtered, aside, unwritable] =
            std::array::from_fn(|at| now[at].saturating_sub(self.before[at]));
        // A strict filter must not hide that the sink takes none of the rest.
        let all = passed + aside + if unwritable > 0 { 0 } else { filtered };
        if passed + aside >= SAMPLE_ROWS
            || self.is_rejecting && passed > 0 && aside + unwritable == 0
        {
            (self.before, self.is_rejecting) = (now, 10 * (aside + unwritable) >= 9 * all);
        }
        self.is_rejecting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nearly_all_of_the_recent_rows_count() {
        let mut watch = RejectionWatch::default();
        let mut status = TaskStatus::default();
        let mut all_unwritable = 0;
        for (passed, filtered, late, unwritable, wanted) in [
            (0, 0, 3, 0, false),
            (9_000, 0, 50, 0, false),
            (1, 0, 30, 0, true),
            (0, 0, 0, 0, true),
            (1, 0, 0, 0, false),
            (0, 900, 30, 0, false),
            (30, 900, 0, 30, true),
        ] {
            status.records_out += passed;
            status.filtered += filtered;
            status.late += late;
            all_unwritable += unwritable;
            assert_eq!(
                watch.is_rejecting(&status, all_unwritable),
                wanted,
                "{status:?}"
            );
        }
    }
}
