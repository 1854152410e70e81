//! Bounds the work on one row, and the work of one call.
//!
//! A short text can ask for gigabytes, and one watermark can release a million rows. Work counts in
//! bytes of text, so a verdict is the same on every machine. The counters belong to the thread,
//! because every expression adds to them. Nothing carries over from one row or step to the next.

use std::cell::Cell;

use crate::values::Failure;

/// The largest row, with its key and headers. With its framing, it fits a record of 15 MiB.
pub const ROW_BYTES_MAX: usize = (15 << 20) - 1024;
/// The text that a row's expressions may build and write, in all its windows.
const BUILT_BYTES_MAX: usize = 64 << 20;
/// The text that they may look at.
const READ_BYTES_MAX: usize = 512 << 20;
/// Shorter text is not counted. The size of a plan bounds how much of it there is.
pub(crate) const COUNTED_FROM_BYTES: usize = 256;
/// A step has 64 small rows.
pub(crate) const STEP_BYTES: usize = 256 << 10;
pub(crate) const ROW_COST_BYTES: usize = STEP_BYTES / 64;

thread_local! {
    static BUILT: Cell<usize> = const { Cell::new(0) };
    static READ: Cell<usize> = const { Cell::new(0) };
    /// All work so far. It wraps.
    static DONE: Cell<usize> = const { Cell::new(0) };
}

/// The work of one call. It ends between two rows.
#[derive(Debug, Clone, Copy)]
pub struct Step(usize);

impl Step {
    /// Starts to count the work of this thread.
    #[inline]
    pub fn begin() -> Step {
        Step(DONE.get())
    }

    /// Whether the thread has since done the work of a step: 64 small rows, or fewer large ones.
    #[inline]
    pub fn is_over(self) -> bool {
        DONE.get().wrapping_sub(self.0) >= STEP_BYTES
    }
}

/// Counts a record or an entry of the state towards the step, and renews the bounds of a row.
#[inline]
pub(crate) fn begin_row(bytes: usize) {
    BUILT.set(0);
    READ.set(0);
    DONE.set(DONE.get().wrapping_add(ROW_COST_BYTES + bytes));
}

/// Counts text that the row has built.
#[inline]
pub(crate) fn build(bytes: usize) -> Result<(), Failure> {
    BUILT.set(BUILT.get().saturating_add(bytes));
    read(bytes)
}

/// Counts text that the row looks at.
#[inline]
pub(crate) fn read(bytes: usize) -> Result<(), Failure> {
    READ.set(READ.get().saturating_add(bytes));
    DONE.set(DONE.get().wrapping_add(bytes));
    check()
}

/// Fails once the row has passed a bound. Whatever goes on after a failure must call it.
#[inline]
pub(crate) fn check() -> Result<(), Failure> {
    if BUILT.get() > BUILT_BYTES_MAX {
        return Err(too_much("builds", BUILT_BYTES_MAX));
    }
    if READ.get() > READ_BYTES_MAX {
        return Err(too_much("reads", READ_BYTES_MAX));
    }
    Ok(())
}

#[cold]
fn too_much(verb: &str, bytes_max: usize) -> Failure {
    format!(
        "the query {verb} more than {} MiB of text for one row; use shorter values, or fewer \
         expressions or windows",
        bytes_max >> 20
    )
}

/// Fails if a row of this size is too large. Call it after each column.
#[inline]
pub(crate) fn check_row(bytes: usize) -> Result<(), Failure> {
    if bytes > ROW_BYTES_MAX {
        return Err(format!(
            "the row would exceed {ROW_BYTES_MAX} bytes; select fewer or shorter columns"
        ));
    }
    Ok(())
}
