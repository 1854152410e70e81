//! The wall clock of a core, guarded against jumps: see [`streambus_rules::clock`].

use std::cell::Cell;

use streambus_rules::clock::ClockGuard;
use streambus_shards::{now, wall_ms};

/// The time source for everything that expires on a core. After a jump of the wall clock there are
/// two candidate times, an early and a late one. Each use takes the one that does less harm.
pub struct CoreClock(Cell<ClockGuard>);

impl Default for CoreClock {
    fn default() -> CoreClock {
        CoreClock(Cell::new(ClockGuard::new(now().since_start(), wall_ms())))
    }
}

impl CoreClock {
    /// The earlier time. Data expires by it, so that a jump ahead deletes nothing too soon.
    pub fn early_ms(&self) -> i64 {
        self.update_guard().early_ms()
    }

    /// The later time, which stamps new data and expires tokens. As cheap as the wall clock.
    pub fn late_ms(&self) -> i64 {
        self.0.get().late_ms(wall_ms())
    }

    /// See [`ClockGuard::jump_ms`].
    pub(crate) fn jump_ms(&self) -> Option<i64> {
        self.update_guard().jump_ms()
    }

    /// Gives the guard the current time, and logs a warning when it first detects a jump.
    fn update_guard(&self) -> ClockGuard {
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
