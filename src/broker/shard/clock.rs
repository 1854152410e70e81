//! The wall clock of a core, behind its guard: see [`streambus_rules::clock`].

use std::cell::Cell;

use streambus_rules::clock::ClockGuard;
use streambus_shards::{now, wall_ms};

/// All that expires on a core takes its time from here.
pub struct CoreClock(Cell<ClockGuard>);

impl Default for CoreClock {
    fn default() -> CoreClock {
        CoreClock(Cell::new(ClockGuard::new(now().since_start(), wall_ms())))
    }
}

impl CoreClock {
    /// The time by which data expires.
    pub fn early_ms(&self) -> i64 {
        self.look().early_ms()
    }

    /// The time for new data, and by which tokens expire. It costs no more than the wall clock.
    pub fn late_ms(&self) -> i64 {
        self.0.get().late_ms(wall_ms())
    }

    /// See [`ClockGuard::jump_ms`].
    pub(crate) fn jump_ms(&self) -> Option<i64> {
        self.look().jump_ms()
    }

    fn look(&self) -> ClockGuard {
        let mut guard = self.0.get();
        guard.look(now().since_start(), wall_ms());
        let before = self.0.replace(guard).jump_ms();
        if let (None, Some(ahead_ms)) = (before, guard.jump_ms()) {
            tracing::warn!(
                ahead_ms,
                "the wall clock has jumped; data expires by the earlier time, and tokens by the later; correct the clock, or restart the node if it is right"
            );
        }
        guard
    }
}
