//! A circuit breaker: decides whether to call another process that has failed lately.
//!
//! It is closed while calls succeed. After several failures in a row it opens, and calls fail at
//! once. After a pause it is half-open: one call at a time may try. A failure opens it again, and
//! enough successes close it.

use std::time::Duration;

/// When a breaker opens, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BreakerSettings {
    /// The number of failures in a row that open it.
    pub failures: u32,
    /// The number of successes in a row that close it again.
    pub successes: u32,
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
    /// A call is being made, at most until this time. This many have succeeded before it.
    HalfOpen(Duration, u32),
}

impl Breaker {
    /// The state at first, and while calls succeed.
    pub const SOUND: Breaker = Breaker::Closed(0);

    /// Whether a call may be made now.
    pub fn admits(&mut self, settings: BreakerSettings, now: Duration) -> bool {
        let successes = match *self {
            Breaker::Closed(_) => return true,
            Breaker::Open(until) | Breaker::HalfOpen(until, _) if now < until => return false,
            Breaker::Open(_) => 0,
            Breaker::HalfOpen(_, successes) => successes,
        };
        *self = Breaker::HalfOpen(now + settings.call, successes);
        true
    }

    /// A call has succeeded.
    pub fn succeeded(&mut self, settings: BreakerSettings) {
        let successes = match *self {
            Breaker::Closed(_) => settings.successes,
            Breaker::Open(_) => 1,
            Breaker::HalfOpen(_, before) => before + 1,
        };
        *self = if successes < settings.successes {
            Breaker::HalfOpen(Duration::ZERO, successes)
        } else {
            Breaker::SOUND
        };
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
            successes: 2,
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
            (21, true, false, HalfOpen(at(24), 0)),
            (23, false, false, HalfOpen(at(24), 0)),
            (24, true, false, HalfOpen(at(27), 0)),
        ] {
            assert_eq!(breaker.admits(settings, at(now)), is_admitted, "at {now}");
            if fails {
                breaker.failed(settings, at(now));
            }
            assert_eq!(breaker, after, "at {now}");
        }
        // A failure between two successes begins the count again.
        for (now, succeeds, after) in [
            (30, true, HalfOpen(at(0), 1)),
            (30, false, Open(at(40))),
            (40, true, HalfOpen(at(0), 1)),
            (40, true, Closed(0)),
            (40, false, Closed(1)),
            (40, true, Closed(0)),
        ] {
            assert!(breaker.admits(settings, at(now)), "at {now}");
            if succeeds {
                breaker.succeeded(settings);
            } else {
                breaker.failed(settings, at(now));
            }
            assert_eq!(breaker, after, "at {now}");
        }
    }
}
