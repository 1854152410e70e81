//! Who has ended the SQL process, and what follows for them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use streambus_settings::units::bytes;

use super::Suspect;

/// A slice takes milliseconds. After this much time and CPU time, the node ends the process.
const STALL: Duration = Duration::from_secs(10);
/// The thread that has the socket runs no SQL. If it is silent this long, the process hangs.
pub(super) const SILENCE: Duration = Duration::from_secs(20);
/// The allocation that fails may be a small one of a query that is not at fault.
const STRIKES_MAX: usize = 3;
const STRIKE_COUNTS_FOR: Duration = Duration::from_hours(1);
/// A ban doubles from the first to the second. It is forgotten that long after its end.
const BANS: [Duration; 2] = [Duration::from_mins(1), Duration::from_hours(1)];

/// Why the process has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cause {
    /// With its limit.
    Memory(u64),
    Stack,
    Stall(Suspect),
    /// It hangs without using the CPU, for example after SIGSTOP.
    Silence,
    /// A fault of its own, with the signal.
    Fault(i32),
    /// Somebody has killed it, or it could not start. With its exit status.
    Outside(String),
}

impl fmt::Display for Cause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("the SQL process ")?;
        match self {
            Cause::Memory(limit) => write!(out, "ran out of its {} of memory", bytes(*limit)),
            Cause::Stack => write!(out, "overflowed its stack"),
            Cause::Stall(_) => write!(out, "spent {} s on one row or plan", STALL.as_secs()),
            Cause::Silence => write!(out, "did not answer for {} s", SILENCE.as_secs()),
            Cause::Fault(signal) => write!(out, "crashed with signal {signal}"),
            Cause::Outside(status) => write!(out, "ended with {status}"),
        }
    }
}

/// The end of one process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Crash {
    pub(super) cause: Cause,
    pub(super) culprit: Option<Suspect>,
    /// Whether several were at work. The next process then runs one at a time.
    pub(super) is_unclear: bool,
}

impl Crash {
    /// `largest` is the stored query with the most memory, of the tenant with the most.
    pub(super) fn new(
        cause: Cause,
        running: &BTreeSet<Suspect>,
        largest: Option<Suspect>,
    ) -> Crash {
        let (culprit, is_unclear) = match (&cause, running.len()) {
            (Cause::Outside(_) | Cause::Silence, _) => (None, false),
            (Cause::Stall(suspect), _) => (Some(*suspect), false),
            (Cause::Memory(_), 0) => (largest, false),
            (_, 0 | 1) => (running.first().copied(), false),
            _ => (None, true),
        };
        Crash {
            cause,
            culprit,
            is_unclear,
        }
    }
}

/// Notices a slice that does not end. A process that gets no CPU is not at fault.
#[derive(Default)]
pub(super) struct StallWatch {
    /// The oldest open slice, and both times when it was first seen.
    seen: Option<(u64, Instant, Duration)>,
}

impl StallWatch {
    pub(super) fn is_stalled(&mut self, slice: u64, now: Instant, cpu: Duration) -> bool {
        self.seen.take_if(|seen| seen.0 != slice);
        let (_, since, cpu_then) = *self.seen.get_or_insert((slice, now, cpu));
        (now - since).min(cpu.saturating_sub(cpu_then)) >= STALL
    }
}

/// The recent crashes that one stored query has caused.
#[derive(Default)]
pub(super) struct Strikes(Vec<Instant>);

impl Strikes {
    /// Returns whether the query must pause.
    pub(super) fn add(&mut self, cause: &Cause, now: Instant) -> bool {
        self.0.retain(|at| now - *at < STRIKE_COUNTS_FOR);
        self.0.push(now);
        self.0.len() >= STRIKES_MAX || matches!(cause, Cause::Stall(_))
    }
}

/// Whose calls are refused for now, so that a client that retries does not keep the process down.
/// The pauses between starts bound their number.
#[derive(Default)]
pub(super) struct Bans(BTreeMap<Suspect, (Instant, Duration)>);

impl Bans {
    pub(super) fn add(&mut self, culprit: Suspect, now: Instant) {
        self.0.retain(|_, (end, _)| now < *end + BANS[1]);
        let last = self.0.get(&culprit);
        let length = last.map_or(BANS[0], |(_, length)| BANS[1].min(*length * 2));
        self.0.insert(culprit, (now + length, length));
    }

    pub(super) fn left(&self, suspect: Suspect, now: Instant) -> Option<Duration> {
        self.0.get(&suspect)?.0.checked_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Suspect = Suspect(1);
    const B: Suspect = Suspect(2);
    const LARGEST: Suspect = Suspect(3);

    #[test]
    fn only_a_lone_suspect_is_blamed() {
        for (cause, running, culprit, is_unclear) in [
            (Cause::Memory(1), &[A][..], Some(A), false),
            (Cause::Memory(1), &[], Some(LARGEST), false),
            (Cause::Memory(1), &[A, B], None, true),
            (Cause::Stack, &[B], Some(B), false),
            (Cause::Fault(11), &[], None, false),
            (Cause::Stall(B), &[A, B], Some(B), false),
            (Cause::Outside(String::new()), &[A], None, false),
        ] {
            let crash = Crash::new(cause, &running.iter().copied().collect(), Some(LARGEST));
            assert_eq!(
                (crash.culprit, crash.is_unclear),
                (culprit, is_unclear),
                "{crash:?}"
            );
        }
    }

    #[test]
    fn a_stall_takes_time_and_cpu_time_in_one_slice() {
        let mut watch = StallWatch::default();
        let began = Instant::now();
        for (slice, wall, cpu, is_stalled) in [
            (1, 0, 50, false),
            (1, 99, 51, false),
            (2, 100, 70, false),
            (2, 101, 90, false),
            (2, 110, 99, true),
        ] {
            let [wall, cpu] = [wall, cpu].map(Duration::from_secs);
            assert_eq!(
                watch.is_stalled(slice, began + wall, cpu),
                is_stalled,
                "{wall:?}"
            );
        }
    }

    #[test]
    fn strikes_and_bans_add_up_and_expire() {
        let began = Instant::now();
        let at = |minutes| began + Duration::from_mins(minutes);
        let mut strikes = Strikes::default();
        let mut bans = Bans::default();
        let pauses = [0, 30, 70, 80].map(|minutes| strikes.add(&Cause::Stack, at(minutes)));
        assert_eq!(pauses, [false, false, false, true]);
        assert!(Strikes::default().add(&Cause::Stall(A), began));
        for (minutes, length) in [(0, 1), (2, 2), (5, 4), (99, 1)] {
            assert_eq!(bans.left(A, at(minutes)), None);
            bans.add(A, at(minutes));
            assert_eq!(bans.left(A, at(minutes)), Some(Duration::from_mins(length)));
            assert_eq!(bans.left(B, at(minutes)), None);
        }
    }
}
