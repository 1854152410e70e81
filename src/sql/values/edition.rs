//! Which plan version the values of this thread follow.
//!
//! A query of version 1 must go on building the same keys and state, so it gets no value that its
//! release lacked. Like the counters of `work.rs`, this belongs to the thread, because any
//! expression may ask. The planner and the tasks set it whenever they begin to work.

use std::cell::Cell;

thread_local! {
    static VERSION: Cell<u32> = const { Cell::new(crate::PLAN_VERSION) };
}

#[inline]
pub(crate) fn enter(plan_version: u32) {
    VERSION.set(plan_version);
}

/// Whether values keep nanoseconds, long fractions, and the types inside lists and objects.
#[inline]
pub(crate) fn is_typed() -> bool {
    VERSION.get() > 1
}

/// As [`crate::Plan::is_faithful`].
#[inline]
pub(crate) fn is_faithful() -> bool {
    VERSION.get() > 2
}

/// As [`crate::Plan::is_strict`].
#[inline]
pub(crate) fn is_strict() -> bool {
    VERSION.get() > 3
}
