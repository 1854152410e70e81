//! When the records of a recording are due in a replay.

use std::time::Duration;

/// Turns recorded times into times since the start of a replay. It sums whole nanoseconds of the
/// recording, so no error adds up.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    speed: f64,
    /// In the time of the recording.
    gap_ns_max: u64,
    last_ns: Option<i64>,
    played_ns: u64,
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a float holds 104 days of nanoseconds exactly, and the casts saturate"
)]
impl Pace {
    /// At an infinite `speed`, all records are due at once. `gap_max` is in the replay's time.
    pub fn new(speed: f64, gap_max: Option<Duration>) -> Pace {
        assert!(speed > 0.0, "the speed is {speed}");
        Pace {
            speed,
            gap_ns_max: gap_max.map_or(u64::MAX, |gap| (gap.as_nanos() as f64 * speed) as u64),
            last_ns: None,
            played_ns: 0,
        }
    }

    /// When the next record is due. A record without a time follows at once.
    pub fn due_ns(&mut self, time_ns: Option<i64>) -> u64 {
        assert!(time_ns >= self.last_ns, "merged times do not go back");
        let times = time_ns.zip(self.last_ns);
        let gap_ns = times.map_or(0, |(time, last)| time.abs_diff(last));
        self.played_ns = self.played_ns.saturating_add(gap_ns.min(self.gap_ns_max));
        self.last_ns = time_ns;
        self.scaled_ns(self.played_ns)
    }

    /// How far a record stays behind the others of its partition. The limit of gaps applies, or one
    /// time in the far future would make all records after it ancient.
    pub fn behind_ns(&self, recorded_ns: u64) -> u64 {
        self.scaled_ns(recorded_ns.min(self.gap_ns_max))
    }

    fn scaled_ns(&self, recorded_ns: u64) -> u64 {
        (recorded_ns as f64 / self.speed) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_divided_by_the_speed_and_cut() {
        let times = [
            None,
            Some(500),
            Some(500),
            Some(510),
            Some(9_510),
            Some(9_530),
        ];
        for (speed, gap_ns_max, dues) in [
            (1.0, None, [0, 0, 0, 10, 9_010, 9_030]),
            (10.0, None, [0, 0, 0, 1, 901, 903]),
            (0.5, None, [0, 0, 0, 20, 18_020, 18_060]),
            (10.0, Some(5), [0, 0, 0, 1, 6, 8]),
            (1.0, Some(0), [0; 6]),
            (f64::INFINITY, Some(5), [0; 6]),
        ] {
            let mut pace = Pace::new(speed, gap_ns_max.map(Duration::from_nanos));
            assert_eq!(times.map(|time| pace.due_ns(time)), dues, "{speed}");
        }
    }

    #[test]
    fn small_gaps_add_up_exactly() {
        let mut pace = Pace::new(3.0, None);
        let dues: Vec<_> = (0..=3_000).map(|time| pace.due_ns(Some(time))).collect();
        assert_eq!(dues.last(), Some(&1_000));
    }
}
