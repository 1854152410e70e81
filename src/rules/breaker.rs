//! A circuit breaker: decides whether to call another process that has failed lately.
//!
//! It is closed while calls succeed. After several failures in a row it opens, and calls fail at
//! once. After a pause it is half-open: one call may try, and its result decides.

use std::time::Duration;

/// When a breaker opens, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BreakerSettings {
    /// The number of failures in a row that open it.
    pub failures: u32,
    /// How long it stays open.
    pub open: Duration,
    /// The longest time of a call. Another call may try after that, because the caller of the
    /// first may be gone.
    pub call: Duration,
}

/// The state for one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Breaker {
    /// Calls are made. The last ones, this many, have failed.
    Closed(u32),
    /// No calls are made until this time.
    Open(Duration),
    /// One call is being made, at most until this time.
    HalfOpen(Duration),
}

impl Breaker {
    /// The state at first, and after a call has succeeded.
    pub const SOUND: Breaker = Breaker::Closed(0);

    /// Whether a call may be made now.
    pub fn admits(&mut self, settings: BreakerSettings, now: Duration) -> bool {
        match *self {
            Breaker::Closed(_) => true,
            Breaker::Open(until) | Breaker::HalfOpen(until) if now < until => false,
            Breaker::Open(_) | Breaker::HalfOpen(_) => {
                *self = Breaker::HalfOpen(now + settings.call);
                true
            }
        }
    }

    /// A call has failed.
    pub fn failed(&mut self, settings: BreakerSettings, now: Duration) {
        *self = match *self {
            Breaker::Closed(failures) if failures + 1 < settings.failures => {
                Breaker::Closed(failures + 1)
            }
            _ => Breaker::Open(now + settings.open),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::Breaker::{Closed, HalfOpen, Open};
    use super::*;

    #[test]
    fn a_breaker_opens_after_failures_and_lets_one_call_try() {
        let at = Duration::from_secs;
        let settings = BreakerSettings {
            failures: 2,
            open: at(10),
            call: at(3),
        };
        let mut breaker = Breaker::SOUND;
        // Each row: the time, whether a call is admitted, whether it fails, and the state after it.
        for (now, is_admitted, fails, after) in [
            (0, true, true, Closed(1)),
            (1, true, true, Open(at(11))),
            (10, false, false, Open(at(11))),
            (11, true, true, Open(at(21))),
            (21, true, false, HalfOpen(at(24))),
            (23, false, false, HalfOpen(at(24))),
            (24, true, false, HalfOpen(at(27))),
        ] {
            assert_eq!(breaker.admits(settings, at(now)), is_admitted, "at {now}");
            if fails {
                breaker.failed(settings, at(now));
            }
            assert_eq!(breaker, after, "at {now}");
        }
    }
}
