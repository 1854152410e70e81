//! Tells the stalls of a broker from those of its machine and of its disk.
//!
//! A hypervisor may stop a CPU for many milliseconds. Threads that only sleep notice that: their
//! timers ring late. Another thread notices a stalled disk: its synced writes end late. A thread
//! that waits for a busy CPU is late too, so that wait is taken out.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde::{Deserialize, Serialize};

use crate::probe::BareWriter;
use crate::units::nanos;

/// A longer wait for an acknowledgement is a stall.
pub(crate) const STALL_NS: u64 = 10_000_000;
/// A pause shows up to this much shorter than it was. Shorter sleeps would disturb the broker.
const SLEEP: Duration = Duration::from_millis(4);
const PAUSE_NS_MIN: u64 = 2_000_000;
const WATCHED_CPUS_MAX: usize = 4;
/// A thread that has just got its CPU keeps it for far longer than a reading takes.
const READINGS_MAX: usize = 100;
/// Later ones are left out.
const SPANS_MAX: usize = 10_000;

/// Waits that overlap, in nanoseconds since the start of the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    from: u64,
    until: u64,
    /// The longest single wait.
    longest: u64,
}

impl Span {
    pub(crate) fn new(from: u64, until: u64) -> Span {
        let longest = until.saturating_sub(from);
        Span {
            from,
            until,
            longest,
        }
    }
}

/// Spans in their order, without overlaps.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Spans(Vec<Span>);

/// A stall or a pause, in a report.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Stall {
    /// When it began in the window.
    seconds: f64,
    pub(crate) ms: f64,
    /// How long the machine paused during a stall.
    #[serde(skip_serializing_if = "Option::is_none")]
    paused_ms: Option<f64>,
    /// How long a bare synced write waited during a stall.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_ms: Option<f64>,
    /// For how long the records that were due had to wait too long.
    #[serde(skip)]
    pub(crate) late_ns: u64,
}

/// Whose fault a stall was, as far as the runner sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Culprit {
    Machine,
    Disk,
    Broker,
}

/// The times in which the machine and its disk stood still. `None` if they were not watched.
#[derive(Debug, Default)]
pub(crate) struct Standstills {
    pub(crate) pauses: Option<Spans>,
    pub(crate) disk: Option<Spans>,
}

impl Stall {
    /// What explains half of it. A pause of the machine also delays the bare write.
    pub(crate) fn culprit(&self) -> Culprit {
        let explains = |ms: Option<f64>| ms.is_some_and(|ms| 2.0 * ms >= self.ms);
        if explains(self.paused_ms) {
            Culprit::Machine
        } else if explains(self.disk_ms) {
            Culprit::Disk
        } else {
            Culprit::Broker
        }
    }
}

impl Spans {
    /// Adds a span that begins no earlier than the last one.
    pub(crate) fn push(&mut self, span: Span) {
        let has_room = self.0.len() < SPANS_MAX;
        match self.0.last_mut() {
            Some(last) if span.from <= last.until => {
                last.until = last.until.max(span.until);
                last.longest = last.longest.max(span.longest);
            }
            _ if has_room => self.0.push(span),
            _ => {}
        }
    }

    pub(crate) fn add(&mut self, other: Spans) {
        let mut all = std::mem::take(&mut self.0);
        all.extend(other.0);
        all.sort_by_key(|span| span.from);
        for span in all {
            self.push(span);
        }
    }

    /// Those that reach into a window which begins at `from_ns`.
    pub(crate) fn listed(&self, from_ns: u64, beside: &Standstills) -> Vec<Stall> {
        let shared_ms =
            |all: &Option<Spans>, span| Some(all.as_ref()?.overlap_ns(span) as f64 / 1e6);
        let inside = self.0.iter().filter(|span| span.until > from_ns);
        let stall = |&span: &Span| Stall {
            seconds: span.from.saturating_sub(from_ns) as f64 / 1e9,
            ms: span.longest as f64 / 1e6,
            paused_ms: shared_ms(&beside.pauses, span),
            disk_ms: shared_ms(&beside.disk, span),
            late_ns: span.until.saturating_sub(span.from.max(from_ns) + STALL_NS),
        };
        inside.map(stall).collect()
    }

    fn overlap_ns(&self, other: Span) -> u64 {
        let shared = |own: &Span| {
            own.until
                .min(other.until)
                .saturating_sub(own.from.max(other.from))
        };
        self.0.iter().map(shared).sum()
    }
}

/// Watches the first CPUs that this process may use, and perhaps a disk.
#[derive(Debug)]
pub(crate) struct PauseWatch {
    stop: Arc<AtomicBool>,
    cpus: Vec<JoinHandle<Option<Spans>>>,
    disk: Option<JoinHandle<Option<Spans>>>,
}

/// The CPUs that the calling thread may use.
pub(crate) fn own_cpus() -> Vec<usize> {
    let allowed = sched_getaffinity(None);
    let is_allowed = |cpu: &usize| allowed.is_ok_and(|set| set.is_set(*cpu));
    (0..CpuSet::MAX_CPU).filter(is_allowed).collect()
}

impl PauseWatch {
    /// `dir` is a folder on the disk to watch.
    pub(crate) fn start(origin: Instant, dir: Option<&Path>) -> PauseWatch {
        let stop = Arc::<AtomicBool>::default();
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        let cpus = own_cpus().into_iter();
        let cpus = cpus.take(WATCHED_CPUS_MAX).filter_map(|cpu| {
            let stop = Arc::clone(&stop);
            let watcher = move || {
                let mut only = CpuSet::new();
                only.set(cpu);
                sched_setaffinity(None, &only).ok()?;
                watch(origin, &stop, None)
            };
            named("perf-pauses").spawn(watcher).ok()
        });
        let cpus = cpus.collect();
        let disk = dir.and_then(|dir| {
            let stop = Arc::clone(&stop);
            let dir = dir.to_owned();
            let watcher = move || watch(origin, &stop, Some(BareWriter::create(&dir).ok()?));
            named("perf-disk").spawn(watcher).ok()
        });
        PauseWatch { stop, cpus, disk }
    }

    /// It has seen nothing if the kernel does not say how long a thread has waited for its CPU.
    pub(crate) fn finish(mut self) -> Standstills {
        self.stop.store(true, Relaxed);
        let seen = |thread: JoinHandle<Option<Spans>>| thread.join().ok()?;
        let each: Option<Vec<Spans>> = self.cpus.drain(..).map(seen).collect();
        let both = |mut all: Spans, more| {
            all.add(more);
            all
        };
        Standstills {
            pauses: each.and_then(|each| each.into_iter().reduce(both)),
            disk: self.disk.take().and_then(seen),
        }
    }
}

impl Drop for PauseWatch {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

/// Returns the times in which this thread's timer was overdue, or else the writer's write.
fn watch(origin: Instant, stop: &AtomicBool, mut writer: Option<BareWriter>) -> Option<Spans> {
    let statistics = File::open("/proc/thread-self/schedstat").ok()?;
    let queued_ns = || {
        let mut text = [0; 80];
        let length = statistics.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length])
            .ok()?
            .split(' ')
            .nth(1)?
            .parse::<u64>()
            .ok()
    };
    let read = || read_together(&queued_ns, || nanos(origin.elapsed()));
    thread::sleep(origin.saturating_duration_since(Instant::now()));
    let mut pauses = Spans::default();
    let mut before = read()?;
    while !stop.load(Relaxed) {
        thread::sleep(SLEEP);
        let mut due = before.1 + nanos(SLEEP);
        if let Some(writer) = &mut writer {
            before = read()?;
            due = before.1;
            writer.write().ok()?;
        }
        let (queued, now) = read()?;
        let rang = now.saturating_sub(queued - before.0);
        if rang >= due + PAUSE_NS_MIN {
            pauses.push(Span::new(due, rang));
        }
        before = (queued, now);
    }
    Some(pauses)
}

/// How long the thread has waited for its CPU, and the time, with no such wait between the two.
fn read_together(
    mut queued_ns: impl FnMut() -> Option<u64>,
    mut now_ns: impl FnMut() -> u64,
) -> Option<(u64, u64)> {
    for _ in 0..READINGS_MAX {
        let queued = queued_ns()?;
        let now = now_ns();
        if queued == queued_ns()? {
            return Some((queued, now));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spans(ms: &[(u64, u64)]) -> Spans {
        let mut all = Spans::default();
        for (from, until) in ms {
            all.add(Spans(vec![Span::new(from * 1_000_000, until * 1_000_000)]));
        }
        all
    }

    #[test]
    fn a_reading_is_repeated_if_the_thread_has_waited_within_it() {
        let mut queued = [5, 9, 9, 9].into_iter();
        let mut now = [100, 200].into_iter();
        let read = read_together(|| queued.next(), || now.next().unwrap());
        assert_eq!(read, Some((9, 200)));
    }

    #[test]
    fn overlapping_waits_are_one_stall_and_a_standstill_explains_only_its_own() {
        let stalls = [
            (3_000, 3_040),
            (100, 200),
            (2_000, 2_030),
            (2_020, 2_040),
            (4_000, 4_100),
        ];
        let beside = Standstills {
            pauses: Some(spans(&[(2_005, 2_025), (2_990, 3_010)])),
            disk: Some(spans(&[(2_005, 2_025), (4_004, 4_099)])),
        };
        let listed = spans(&stalls).listed(1_000_000_000, &beside);
        let expected = [
            (1.0, 30.0, 20.0, 20.0, 30),
            (2.0, 40.0, 10.0, 0.0, 30),
            (3.0, 100.0, 0.0, 95.0, 90),
        ];
        let expected = expected.map(|(seconds, ms, paused, disk, late_ms)| Stall {
            seconds,
            ms,
            paused_ms: Some(paused),
            disk_ms: Some(disk),
            late_ns: late_ms * 1_000_000,
        });
        assert_eq!(listed, expected);
        let culprits = [Culprit::Machine, Culprit::Broker, Culprit::Disk];
        assert_eq!(expected.map(|one| one.culprit()), culprits);
    }
}
