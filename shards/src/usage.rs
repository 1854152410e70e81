//! What the calling thread has used so far: CPU time, and bytes over TCP.

use std::cell::Cell;
use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::heartbeat::Counts;
use crate::probe::thread_cpu_time;
use crate::sim::world;

thread_local! {
    static SPUN_NS: Cell<u64> = const { Cell::new(0) };
    static RECEIVED_BYTES: Cell<u64> = const { Cell::new(0) };
    static SENT_BYTES: Cell<u64> = const { Cell::new(0) };
}

/// What a thread has used since its start. All of it is 0 in a simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadUsage {
    /// CPU time, in the kernel too.
    pub cpu: Duration,
    /// The time in which it had no work and looked for some instead of sleeping.
    pub spun: Duration,
    /// Bytes read from sockets, before TLS is removed.
    pub received_bytes: u64,
    /// Bytes written to sockets, after TLS is added.
    pub sent_bytes: u64,
}

impl ThreadUsage {
    /// The usage of the calling thread. This takes one system call.
    pub fn now() -> ThreadUsage {
        if world::current().is_some() {
            return ThreadUsage::default();
        }
        ThreadUsage {
            cpu: thread_cpu_time(),
            spun: Duration::from_nanos(SPUN_NS.get()),
            received_bytes: RECEIVED_BYTES.get(),
            sent_bytes: SENT_BYTES.get(),
        }
    }

    /// The CPU time for work since `before`. Spinning is measured by the clock, so it exceeds the
    /// CPU time if the thread lost its CPU meanwhile. Short intervals keep that error small.
    pub fn busy_since(&self, before: &ThreadUsage) -> Duration {
        let spun = self.spun.saturating_sub(before.spun);
        self.cpu.saturating_sub(before.cpu).saturating_sub(spun)
    }
}

/// How often threads of this process have reported that they wait too long for a CPU.
static CONTENTION_REPORTS: AtomicU64 = AtomicU64::new(0);

/// How long one thread waits for a CPU, and whether any thread has found that too long.
pub struct CpuContention {
    schedstat: File,
    waited: Duration,
    reports: u64,
}

impl CpuContention {
    /// `None` in a simulation, or if the kernel does not count the waits.
    pub fn of_this_thread() -> Option<CpuContention> {
        let is_real = world::current().is_none();
        let schedstat = is_real.then(|| File::open("/proc/thread-self/schedstat"))?;
        let mut contention = CpuContention {
            schedstat: schedstat.ok()?,
            waited: Duration::ZERO,
            reports: CONTENTION_REPORTS.load(Relaxed),
        };
        contention.waited();
        Some(contention)
    }

    /// The time since the last call in which the thread was ready, and had no CPU.
    pub fn waited(&mut self) -> Duration {
        let total = Counts::read(&self.schedstat).map_or(self.waited, |it| it.waited);
        total.saturating_sub(std::mem::replace(&mut self.waited, total))
    }

    /// Tells all threads that this one waits too long.
    pub fn report(&self) {
        CONTENTION_REPORTS.fetch_add(1, Relaxed);
    }

    /// Whether any thread has reported since the last call.
    pub fn was_reported(&mut self) -> bool {
        let reports = CONTENTION_REPORTS.load(Relaxed);
        std::mem::replace(&mut self.reports, reports) != reports
    }
}

/// Counts time in which this thread only looked for work.
pub(crate) fn spun(time: Duration) {
    let nanos = u64::try_from(time.as_nanos()).unwrap_or(0);
    SPUN_NS.set(SPUN_NS.get().wrapping_add(nanos));
}

/// Counts bytes that were read from a socket.
pub(crate) fn received(bytes: usize) {
    RECEIVED_BYTES.set(RECEIVED_BYTES.get().wrapping_add(bytes as u64));
}

/// Counts bytes that were written to a socket.
pub(crate) fn sent(bytes: usize) {
    SENT_BYTES.set(SENT_BYTES.get().wrapping_add(bytes as u64));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spinning_is_not_busy() {
        let usage = |cpu_ms, spun_ms| ThreadUsage {
            cpu: Duration::from_millis(cpu_ms),
            spun: Duration::from_millis(spun_ms),
            ..ThreadUsage::default()
        };
        for (cpu_ms, spun_ms, busy_ms) in [(150, 20, 50), (150, 60, 10), (150, 90, 0)] {
            let busy = usage(cpu_ms, spun_ms).busy_since(&usage(100, 20));
            assert_eq!(busy.as_millis(), busy_ms, "{cpu_ms} ms, {spun_ms} ms spun");
        }
    }
}
