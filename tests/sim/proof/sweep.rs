//! A few hundred seeds of all kinds. It is a module of its own, so that `seeds` does not name it.

use crate::seeds::{judge, swept};

#[test]
#[ignore = "slow"]
fn hundreds_of_runs_keep_every_promise_and_repeat() {
    judge(swept(1));
}
