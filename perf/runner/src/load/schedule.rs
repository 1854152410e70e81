//! When the records of an open loop are due.
//!
//! The schedule never waits for the broker. Latency counts from these times, so a stall shows in
//! every record that it delays, and not only in the one request that met it.

use crate::units::SECOND_NS;

const PERIOD_NS: f64 = SECOND_NS as f64;
/// The share of each second in which a burst's records come.
const BURST_SHARE: f64 = 0.1;

/// The times of one thread's records, in nanoseconds since the start.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    interval_ns: f64,
    /// A share of the interval, so that threads take turns.
    phase: f64,
    in_bursts: bool,
}

impl Schedule {
    pub(super) fn new(per_second: f64, phase: f64, in_bursts: bool) -> Self {
        Schedule {
            interval_ns: PERIOD_NS / per_second,
            phase,
            in_bursts,
        }
    }

    /// When the record with this number is due.
    #[inline]
    pub(super) fn time_of(&self, record: u64) -> u64 {
        let even = (record as f64 + self.phase) * self.interval_ns;
        if !self.in_bursts {
            return even as u64;
        }
        let second = (even / PERIOD_NS).floor() * PERIOD_NS;
        (second + (even - second) * BURST_SHARE) as u64
    }

    /// How many records are due at `time_ns` or earlier.
    pub(super) fn due_by(&self, time_ns: u64) -> u64 {
        let within = (time_ns % SECOND_NS) as f64;
        let even = if self.in_bursts {
            time_ns as f64 - within + (within / BURST_SHARE).min(PERIOD_NS)
        } else {
            time_ns as f64
        };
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
            let schedule = Schedule::new(rate, (seed % 7) as f64 / 7.0, seed % 2 == 0);
            let time = mix(seed + 1) % (100 * SECOND_NS);
            let due = schedule.due_by(time);
            assert!(schedule.time_of(due) > time, "seed {seed}");
            assert!(due == 0 || schedule.time_of(due - 1) <= time, "seed {seed}");
        }
    }

    #[test]
    fn a_burst_has_the_records_of_its_second() {
        let due = |in_bursts, ms: u64| Schedule::new(1e3, 0.5, in_bursts).due_by(ms * 1_000_000);
        assert_eq!([50, 999, 1_050].map(|ms| due(false, ms)), [50, 999, 1_050]);
        let in_bursts = [50, 999, 1_050].map(|ms| due(true, ms));
        assert_eq!(in_bursts, [500, 1_000, 1_500]);
    }
}
