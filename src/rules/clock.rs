//! Guards all that expires against jumps of the wall clock.
//!
//! The guard keeps a second time, which passes like monotonic time. While the two differ, each
//! decision takes the one that does less harm: data expires by the earlier, tokens by the later.
//! New data gets the later one, so that it is not old when the wall clock comes back.
//!
//! The second time follows a jump ahead at twice the speed of time. It follows a jump back after a
//! day, because the clock may have been wrong before.

use std::time::Duration;

/// Smaller jumps are followed without a report, because clocks are corrected every day.
const REPORTED_FROM_MS: i64 = 60_000;
/// How long a wall clock must stay behind before it counts as right.
const BEHIND_FOR: Duration = Duration::from_hours(24);

/// See the module.
#[derive(Debug, Clone, Copy)]
pub struct ClockGuard {
    looked: Duration,
    steady_ms: i64,
    /// How far the wall clock was ahead at the last look.
    ahead_ms: i64,
    behind_since: Option<Duration>,
}

impl ClockGuard {
    /// Trusts the wall clock of this moment.
    pub fn new(now: Duration, wall_ms: i64) -> ClockGuard {
        ClockGuard {
            looked: now,
            steady_ms: wall_ms,
            ahead_ms: 0,
            behind_since: None,
        }
    }

    /// Compares the two times. Call this regularly.
    pub fn look(&mut self, now: Duration, wall_ms: i64) {
        // In whole milliseconds of each, so that frequent looks lose no time.
        let before = std::mem::replace(&mut self.looked, now);
        let passed_ms = now.as_millis().saturating_sub(before.as_millis());
        let passed_ms = i64::try_from(passed_ms).unwrap_or(i64::MAX);
        let expected_ms = self.steady_ms.saturating_add(passed_ms);
        if expected_ms.saturating_sub(wall_ms) >= REPORTED_FROM_MS {
            let since = *self.behind_since.get_or_insert(now);
            let is_right = now.saturating_sub(since) >= BEHIND_FOR;
            self.steady_ms = if is_right { wall_ms } else { expected_ms };
        } else {
            self.behind_since = None;
            self.steady_ms = wall_ms.min(expected_ms.saturating_add(passed_ms));
        }
        self.ahead_ms = wall_ms.saturating_sub(self.steady_ms);
    }

    /// The time by which data expires. Call [`ClockGuard::look`] first.
    pub fn early_ms(&self) -> i64 {
        self.steady_ms.saturating_add(self.ahead_ms.min(0))
    }

    /// The time for new data, and by which tokens expire.
    pub fn late_ms(&self, wall_ms: i64) -> i64 {
        wall_ms.max(self.steady_ms)
    }

    /// How far the wall clock has jumped ahead, or back if this is negative.
    pub fn jump_ms(&self) -> Option<i64> {
        (self.ahead_ms.saturating_abs() >= REPORTED_FROM_MS).then_some(self.ahead_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_expires_by_the_earlier_time_and_tokens_by_the_later() {
        // Each row, in seconds: the time that passes, the error of the wall clock, and the errors
        // of the early and the late time.
        const YEAR: i64 = 31_536_000;
        let table = [
            (10, 0, 0, 0),
            // Small corrections are followed.
            (10, -5, -5, -5),
            (10, 5, 5, 5),
            (10, 0, 0, 0),
            // A jump ahead, at twice the speed of time.
            (10, YEAR, 10, YEAR),
            (10, YEAR, 20, YEAR),
            (10, 0, 0, 0),
            // A short jump back leaves no trace.
            (1, -YEAR, -YEAR, 0),
            (4, 0, 0, 0),
            // A lasting one counts after a day. Its end is a jump ahead then.
            (1, -YEAR, -YEAR, 0),
            (86_399, -YEAR, -YEAR, 0),
            (1, -YEAR, -YEAR, -YEAR),
            (10, 0, 10 - YEAR, 0),
        ];
        let mut now = Duration::ZERO;
        let mut true_ms = 50 * YEAR * 1_000;
        let mut guard = ClockGuard::new(now, true_ms);
        for (step, (passed, wall, early, late)) in table.into_iter().enumerate() {
            now += Duration::from_secs(passed);
            true_ms += passed.cast_signed() * 1_000;
            let wall_ms = true_ms + wall * 1_000;
            guard.look(now, wall_ms);
            let errors =
                [guard.early_ms(), guard.late_ms(wall_ms)].map(|ms| (ms - true_ms) / 1_000);
            assert_eq!(errors, [early, late], "step {step}");
            assert_eq!(guard.jump_ms().is_some(), early != late, "step {step}");
        }
        guard.look(now, i64::MAX);
        guard.look(now, i64::MIN);
        assert!(guard.early_ms() < 0);
    }
}
