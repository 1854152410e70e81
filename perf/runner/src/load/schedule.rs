//! When the records of an open loop are due.
//!
//! The schedule never waits for the broker. Latency counts from these times, so a stall shows in
//! every record that it delays, and not only in the one request that met it.

use std::time::Duration;

use crate::units::{SECOND_NS, nanos};

/// The time within which a burst's records come.
const BURST_NS: f64 = 1e8;

/// The times of one thread's records, in nanoseconds since the start.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule<'t> {
    interval_ns: f64,
    /// A share of the interval, so that threads take turns.
    phase: f64,
    /// From one burst to the next.
    period_ns: Option<u64>,
    /// It replaces the fields above.
    captured: Option<CapturedTimes<'t>>,
}

/// The times of a shape, which repeat.
#[derive(Debug, Clone, Copy)]
pub(super) struct CapturedTimes<'t> {
    /// As `Shape::turns` returns them. There is at least one.
    pub(super) turns: &'t [(u64, usize)],
    pub(super) cycle_ns: u64,
    pub(super) stretch: f64,
}

impl CapturedTimes<'_> {
    fn time_of(&self, record: u64) -> u64 {
        let count = self.turns.len() as u64;
        let began_ns = (record / count) as f64 * self.cycle_ns as f64;
        ((began_ns + self.turns[(record % count) as usize].0 as f64) * self.stretch) as u64
    }

    fn due_by(&self, time_ns: u64) -> u64 {
        let cycles = (time_ns as f64 / self.stretch / self.cycle_ns as f64) as u64;
        let mut low = 0;
        let mut high = (cycles + 2).saturating_mul(self.turns.len() as u64);
        while low < high {
            let middle = low.midpoint(high);
            if self.time_of(middle) <= time_ns {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

impl Schedule<'_> {
    pub(super) fn new(per_second: f64, phase: f64, burst_period: Option<Duration>) -> Self {
        Schedule {
            interval_ns: SECOND_NS as f64 / per_second,
            phase,
            period_ns: burst_period.map(nanos),
            captured: None,
        }
    }

    pub(super) fn following(self, times: CapturedTimes<'_>) -> Schedule<'_> {
        Schedule {
            interval_ns: self.interval_ns,
            phase: self.phase,
            period_ns: None,
            captured: Some(times),
        }
    }

    /// When the record with this number is due.
    #[inline]
    pub(super) fn time_of(&self, record: u64) -> u64 {
        if let Some(captured) = &self.captured {
            return captured.time_of(record);
        }
        let even = (record as f64 + self.phase) * self.interval_ns;
        let Some(period) = self.period_ns.map(|period| period as f64) else {
            return even as u64;
        };
        let began = (even / period).floor() * period;
        (began + (even - began) * BURST_NS / period) as u64
    }

    /// How many records are due at `time_ns` or earlier.
    pub(super) fn due_by(&self, time_ns: u64) -> u64 {
        if let Some(captured) = &self.captured {
            return captured.due_by(time_ns);
        }
        let even = self.period_ns.map_or(time_ns as f64, |period| {
            let within = (time_ns % period) as f64;
            time_ns as f64 - within + (within / BURST_NS).min(1.0) * period as f64
        });
        // Rounding may be off by a record. `time_of` decides.
        let mut count = ((even / self.interval_ns) as u64).saturating_sub(2);
        while self.time_of(count) <= time_ns {
            count += 1;
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::payload::mix;

    #[test]
    fn a_record_is_due_exactly_from_its_time() {
        for seed in 0..2_000 {
            let rate = (1 + mix(seed) % 5_000_000) as f64 / 3.0;
            let period = (seed % 3 > 0).then(|| Duration::from_secs(seed % 3));
            let mut schedule = Schedule::new(rate, (seed % 7) as f64 / 7.0, period);
            let turns = [(0, 0), (0, 1), (mix(seed) % SECOND_NS, 0)];
            if seed % 5 == 0 {
                schedule = schedule.following(CapturedTimes {
                    turns: &turns,
                    cycle_ns: SECOND_NS,
                    stretch: 1e5 / rate,
                });
            }
            let time = mix(seed + 1) % (100 * SECOND_NS);
            let due = schedule.due_by(time);
            assert!(schedule.time_of(due) > time, "seed {seed}");
            assert!(due == 0 || schedule.time_of(due - 1) <= time, "seed {seed}");
        }
    }

    #[test]
    fn a_burst_has_the_records_of_its_period() {
        for (seconds, due) in [
            (None, [50, 999, 1_050, 2_050]),
            (Some(1), [500, 1_000, 1_500, 2_500]),
            (Some(2), [1_000, 2_000, 2_000, 3_000]),
        ] {
            let schedule = Schedule::new(1e3, 0.5, seconds.map(Duration::from_secs));
            assert_eq!(
                [50, 999, 1_050, 2_050].map(|ms| schedule.due_by(ms * 1_000_000)),
                due
            );
        }
    }
}
