//! A token bucket that may go into debt.

use std::time::Duration;

/// A debt of more seconds than this is forgiven, so that one mistake does not last for days.
const DEBT_SECONDS_MAX: f64 = 600.0;

/// Fills at a rate, up to a burst.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct QuotaBucket {
    /// Tokens for each second. Above zero.
    rate: f64,
    burst_seconds: f64,
    /// The tokens at the time `at`.
    balance: f64,
    at: Duration,
}

impl QuotaBucket {
    pub(super) fn full(rate: f64, burst_seconds: f64, now: Duration) -> QuotaBucket {
        assert!(rate > 0.0, "a debt can be paid at a rate of {rate}");
        QuotaBucket {
            rate,
            burst_seconds,
            balance: rate * burst_seconds,
            at: now,
        }
    }

    pub(super) fn balance(&self, now: Duration) -> f64 {
        let earned = now.saturating_sub(self.at).as_secs_f64() * self.rate;
        (self.balance + earned).min(self.rate * self.burst_seconds)
    }

    pub(super) fn set(&mut self, rate: f64, balance: f64, now: Duration) {
        assert!(rate > 0.0, "a debt can be paid at a rate of {rate}");
        self.rate = rate;
        self.balance = balance.max(-rate * DEBT_SECONDS_MAX);
        self.at = now;
    }

    pub(super) fn take(&mut self, tokens: f64, now: Duration) {
        self.set(self.rate, self.balance(now) - tokens, now);
    }

    /// Takes tokens that were spent some time since the last change. What was earned meanwhile pays
    /// for them, also above the burst. That covers `late` at most.
    pub(super) fn take_late(&mut self, tokens: f64, late: Duration, now: Duration) {
        let then = now.saturating_sub(late).max(self.at);
        self.take(tokens, then);
    }

    /// The time until the debt is paid.
    pub(super) fn delay(&self, now: Duration) -> Duration {
        let debt = -self.balance(now);
        Duration::try_from_secs_f64(debt / self.rate).unwrap_or_default()
    }
}
