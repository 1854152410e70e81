//! Which plan version the values of this thread follow.
//!
//! A query of version 1 must go on building the same keys and state, so it gets no value that its
//! release lacked. Like the counters of `work.rs`, this belongs to the thread, because any
//! expression may ask. The planner and the tasks set it whenever they begin to work.

use std::cell::Cell;

thread_local! {
    static VERSION: Cell<u32> = const { Cell::new(crate::PLAN_VERSION) };
    static KEEPS_DIGITS: Cell<bool> = const { Cell::new(false) };
}

/// A task that reads a topic sets this for each record.
#[inline]
pub(crate) fn keep_digits(is_export: bool) {
    KEEPS_DIGITS.set(is_export);
}

/// Whether a row has the text of a long JSON number in place of its double. The text
/// `507608741.28179657` may be a decimal, or the double that prints as `507608741.2817966`. An
/// expression reads the double, as in any query. Only a copy and a cast to `DECIMAL` get the text.
#[inline]
pub(crate) fn keeps_digits() -> bool {
    KEEPS_DIGITS.get()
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
