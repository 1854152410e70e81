//! Limits bytes per second.

use std::time::Duration;

/// The longest pause, so that a new rate soon has its effect.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A leaky bucket. Bytes pass when the earlier ones are paid for, so that a batch of any size does.
#[derive(Debug, Default)]
pub struct Throttle {
    last_bytes: u64,
    last_time: Duration,
}

impl Throttle {
    /// Lets bytes pass.
    ///
    /// # Errors
    /// How long to wait before the next try.
    pub fn take(&mut self, bytes: usize, per_second: u64, now: Duration) -> Result<(), Duration> {
        let micros = self.last_bytes.saturating_mul(1_000_000) / per_second.max(1);
        let due = self.last_time.saturating_add(Duration::from_micros(micros));
        if now < due {
            return Err(due.saturating_sub(now).min(PAUSE_MAX));
        }
        (self.last_bytes, self.last_time) = (bytes as u64, now);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_wait_for_the_earlier_ones() {
        // Each row: bytes, bytes per second, the time, and the pause, both in milliseconds.
        let mut throttle = Throttle::default();
        let table = [
            (50, 1_000, 0, None),
            (9_000, 1_000, 20, Some(30)),
            (9_000, 1_000, 50, None),
            (1, 0, 60, Some(100)),
            (1, 1_000_000, 60, None),
        ];
        for (bytes, rate, now_ms, pause_ms) in table {
            let taken = throttle.take(bytes, rate, Duration::from_millis(now_ms));
            assert_eq!(taken.err(), pause_ms.map(Duration::from_millis), "{now_ms}");
        }
    }
}
