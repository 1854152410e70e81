//! How long a part waits after a failure.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(100);
/// A part that fails at each start then writes four lines a minute to the log.
const LONGEST: Duration = Duration::from_secs(30);
/// After a run of this length, earlier failures no longer count.
const STABLE_AFTER: Duration = Duration::from_mins(1);

/// A pause that doubles with each failure in a row.
#[derive(Debug, Default, Clone)]
pub struct RestartPause {
    last: Duration,
}

impl RestartPause {
    /// The pause after a run that has failed after this time.
    pub fn after(&mut self, ran_for: Duration) -> Duration {
        if ran_for >= STABLE_AFTER {
            self.last = Duration::ZERO;
        }
        self.last = (self.last * 2).clamp(FIRST, LONGEST);
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_its_limit_and_a_stable_run_resets_it() {
        let mut pause = RestartPause::default();
        let runs = [0, 0, 59, 0, 0, 0, 0, 0, 0, 0, 0, 60, 0];
        let tenths = runs.map(|run| pause.after(Duration::from_secs(run)).as_millis() / 100);
        assert_eq!(tenths, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 1, 2]);
    }
}
