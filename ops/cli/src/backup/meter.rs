//! Shows progress: a bar on a terminal, and otherwise a line now and then.

use std::io::{IsTerminal, stderr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use streambus_terminal::progress::Progress;

/// The time between two lines in a log.
const LINE_SECONDS: u64 = 10;

pub(super) struct Meter {
    bar: Progress,
    what: &'static str,
    total: u64,
    done: AtomicU64,
    lines: AtomicU64,
    began: Instant,
}

impl Meter {
    pub(super) fn records(what: &'static str, total: u64) -> Self {
        Self::new(Progress::start(what.to_owned(), Some(total)), what, total)
    }

    pub(super) fn bytes(what: &'static str, total: u64) -> Self {
        Self::new(Progress::bytes(what.to_owned(), total), what, total)
    }

    fn new(bar: Progress, what: &'static str, total: u64) -> Self {
        Meter {
            bar,
            what,
            total,
            done: AtomicU64::new(0),
            lines: AtomicU64::new(0),
            began: Instant::now(),
        }
    }

    pub(super) fn advance(&self, count: u64) {
        self.bar.advance(count);
        let done = self.done.fetch_add(count, Ordering::Relaxed) + count;
        let due = self.began.elapsed().as_secs() / LINE_SECONDS;
        if self.lines.fetch_max(due, Ordering::Relaxed) < due && !stderr().is_terminal() {
            let percent = (done.saturating_mul(100) / self.total.max(1)).min(99);
            eprintln!("{}: {percent} %", self.what);
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.bar.finish();
    }
}
