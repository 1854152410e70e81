//! Tells the stalls of a broker from the pauses of its machine.
//!
//! A hypervisor may stop a CPU for many milliseconds. Threads that only sleep notice that: their
//! timers ring late. A thread that waits for a busy CPU is late too, so that wait is taken out.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde::{Deserialize, Serialize};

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
}

impl Stall {
    /// Whether pauses explain half of it.
    pub(crate) fn is_in_pause(&self) -> bool {
        self.paused_ms.is_some_and(|paused| 2.0 * paused >= self.ms)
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
    pub(crate) fn listed(&self, from_ns: u64, pauses: Option<&Spans>) -> Vec<Stall> {
        let inside = self.0.iter().filter(|span| span.until > from_ns);
        let stall = |span: &Span| Stall {
            seconds: span.from.saturating_sub(from_ns) as f64 / 1e9,
            ms: span.longest as f64 / 1e6,
            paused_ms: pauses.map(|all| all.overlap_ns(span) as f64 / 1e6),
        };
        inside.map(stall).collect()
    }

    fn overlap_ns(&self, other: &Span) -> u64 {
        let shared = |own: &Span| {
            own.until
                .min(other.until)
                .saturating_sub(own.from.max(other.from))
        };
        self.0.iter().map(shared).sum()
    }
}

/// Watches the first CPUs that this process may use.
#[derive(Debug)]
pub(crate) struct PauseWatch {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Option<Spans>>>,
}

impl PauseWatch {
    pub(crate) fn start(origin: Instant) -> PauseWatch {
        let (stop, allowed) = (Arc::<AtomicBool>::default(), sched_getaffinity(None));
        let cpus = (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_ok_and(|set| set.is_set(*cpu)));
        let threads = cpus.take(WATCHED_CPUS_MAX).filter_map(|cpu| {
            let (stop, thread) = (
                Arc::clone(&stop),
                thread::Builder::new().name("perf-pauses".to_owned()),
            );
            thread.spawn(move || watch(cpu, origin, &stop)).ok()
        });
        let threads = threads.collect();
        PauseWatch { stop, threads }
    }

    /// `None` if the kernel does not say how long a thread has waited for its CPU.
    pub(crate) fn finish(mut self) -> Option<Spans> {
        self.stop.store(true, Relaxed);
        let mut threads = self.threads.drain(..).map(|thread| thread.join().ok()?);
        let mut all = threads.next()??;
        for pauses in threads {
            all.add(pauses?);
        }
        Some(all)
    }
}

impl Drop for PauseWatch {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

fn watch(cpu: usize, origin: Instant, stop: &AtomicBool) -> Option<Spans> {
    let mut only = CpuSet::new();
    only.set(cpu);
    sched_setaffinity(None, &only).ok()?;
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
    let (mut pauses, mut before) = (Spans::default(), read()?);
    while !stop.load(Relaxed) {
        thread::sleep(SLEEP);
        let (queued, now) = read()?;
        let (due, rang) = (
            before.1 + nanos(SLEEP),
            now.saturating_sub(queued - before.0),
        );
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
        let (queued, now) = (queued_ns()?, now_ns());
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
        let (mut queued, mut now) = ([5, 9, 9, 9].into_iter(), [100, 200].into_iter());
        let read = read_together(|| queued.next(), || now.next().unwrap());
        assert_eq!(read, Some((9, 200)));
    }

    #[test]
    fn overlapping_waits_are_one_stall_and_a_pause_explains_only_its_own() {
        let stalls = spans(&[(3_000, 3_040), (100, 200), (2_000, 2_030), (2_020, 2_040)]);
        let pauses = spans(&[(2_005, 2_025), (2_990, 3_010)]);
        let listed = stalls.listed(1_000_000_000, Some(&pauses));
        let expected = [(1.0, 30.0, 20.0), (2.0, 40.0, 10.0)].map(|(seconds, ms, paused)| Stall {
            seconds,
            ms,
            paused_ms: Some(paused),
        });
        assert_eq!(listed, expected);
        assert!(listed[0].is_in_pause() && !listed[1].is_in_pause());
    }
}
