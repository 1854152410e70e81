//! Planted bugs: deliberate mistakes that prove that the simulator's checkers find them.
//!
//! A planted bug is one line of code behind [`on`]. It is active only if the feature `planted` is
//! enabled and the thread has selected the bug with [`plant`]. Only tests enable the feature;
//! `tests/manual/planted-bugs.md` lists the bugs. In a release [`on`] is the constant `false`, and
//! the compiler removes the bug.

#![forbid(unsafe_code)]

#[cfg(feature = "planted")]
use std::cell::Cell;

#[cfg(feature = "planted")]
thread_local! {
    static PLANTED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Selects the bug of this thread, or none.
#[cfg(feature = "planted")]
pub fn plant(bug: Option<&'static str>) {
    PLANTED.set(bug);
}

/// Whether this bug is active on this thread.
#[cfg(feature = "planted")]
pub fn on(bug: &str) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always false without the feature `planted`.
#[cfg(not(feature = "planted"))]
#[inline]
#[must_use]
pub const fn on(_bug: &str) -> bool {
    false
}
