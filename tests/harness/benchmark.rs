//! Bounds on the clock's time, which a busy machine would break.
//!
//! The stage `timings` of `.ci/run` judges them. It runs each module that names this one, one test
//! at a time. Elsewhere such a test checks all but these bounds.

use std::time::Duration;

/// Its presence says that nothing else runs on the machine.
const QUIET: &str = "STREAMBUS_TEST_QUIET";

/// On a quiet machine, fails unless `took` is less than `bound`.
#[track_caller]
pub fn assert_below(took: Duration, bound: Duration) {
    if std::env::var_os(QUIET).is_some() {
        assert!(took < bound, "{took:?} is not below {bound:?}");
    }
}
