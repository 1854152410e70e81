//! Measures how long tasks run without a yield. While nobody asks, that costs one load a poll.
//!
//! A poll is measured by the CPU time of its thread, so time in which other processes had the CPU
//! does not count. A hypervisor may pause a running CPU for 100 ms, and the kernel may charge that
//! to the thread too. A paused CPU gets no timer ticks, so such a poll is measured by its ticks.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::probe::{thread_cpu_time, thread_tick_time};

/// The longest time between two timer ticks.
const TICK_MAX: Duration = Duration::from_millis(10);

static MEASURED: AtomicBool = AtomicBool::new(false);
static LONGEST_NS: AtomicU64 = AtomicU64::new(0);

/// When measuring ends, counted from the first call.
static UNTIL_S: AtomicU64 = AtomicU64::new(0);
static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);

/// How long polls are measured after a call. Each then costs four system calls.
const MEASURED_FOR: Duration = Duration::from_mins(2);

/// The longest poll of any real task since the last call. Measuring then lasts two minutes.
pub fn take_longest_poll() -> Duration {
    let until = FIRST_CALL.elapsed() + MEASURED_FOR;
    UNTIL_S.store(until.as_secs(), Ordering::Relaxed);
    MEASURED.store(true, Ordering::Relaxed);
    Duration::from_nanos(LONGEST_NS.swap(0, Ordering::Relaxed))
}

/// Both CPU clocks of this thread.
#[derive(Clone, Copy)]
struct Clocks {
    charged: Duration,
    ticked: Duration,
}

impl Clocks {
    fn read() -> Clocks {
        Clocks {
            charged: thread_cpu_time(),
            ticked: thread_tick_time(),
        }
    }

    /// How long the thread has run since `began`. Ticks are inexact, so they count only if they
    /// show less than half of the charged time.
    fn since(self, began: Clocks) -> Duration {
        let charged = self.charged.saturating_sub(began.charged);
        let ticked = self.ticked.saturating_sub(began.ticked) + TICK_MAX;
        // A kernel without this clock leaves it at zero.
        let was_paused = !self.ticked.is_zero() && ticked * 2 < charged;
        if was_paused { ticked } else { charged }
    }
}

/// A poll that is being measured.
pub(crate) struct PollMeasurement(Option<Clocks>);

impl PollMeasurement {
    pub(crate) fn begin() -> PollMeasurement {
        PollMeasurement(MEASURED.load(Ordering::Relaxed).then(Clocks::read))
    }
}

impl Drop for PollMeasurement {
    fn drop(&mut self) {
        if let Some(began) = self.0 {
            let took = Clocks::read().since(began);
            let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
            LONGEST_NS.fetch_max(took, Ordering::Relaxed);
            if FIRST_CALL.elapsed().as_secs() > UNTIL_S.load(Ordering::Relaxed) {
                MEASURED.store(false, Ordering::Relaxed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clocks(charged_ms: u64, ticked_ms: u64) -> Clocks {
        Clocks {
            charged: Duration::from_millis(charged_ms),
            ticked: Duration::from_millis(ticked_ms),
        }
    }

    #[test]
    fn only_time_without_ticks_is_left_out() {
        // Proves that work counts in full with few or many ticks, and that a pause does not.
        for (charged, ticked, counted) in [(3, 0, 3), (51, 16, 51), (100, 100, 100), (97, 4, 14)] {
            let took = clocks(8 + charged, 8 + ticked).since(clocks(8, 8));
            assert_eq!(took.as_millis(), counted, "{charged} ms, {ticked} ticked");
        }
        assert_eq!(clocks(97, 0).since(clocks(0, 0)).as_millis(), 97);
    }

    #[test]
    fn real_work_counts() {
        // Proves that both clocks of this kernel advance with work.
        let began = Clocks::read();
        let work = Duration::from_millis(60);
        while Clocks::read().since(began) < work || thread_tick_time() == began.ticked {
            // Reading a CPU clock lets a busy kernel switch threads. A thread that does nothing
            // else can so miss every tick.
            let read_at = Instant::now();
            while read_at.elapsed() < TICK_MAX {}
            let charged = thread_cpu_time().saturating_sub(began.charged);
            assert!(charged < work * 10, "{charged:?} of work do not count");
        }
    }
}
