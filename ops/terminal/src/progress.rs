//! Shows progress on standard error if it is a terminal.

use std::{
    io::{IsTerminal, stderr},
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressState, ProgressStyle};

/// How often the bar is updated.
const TICK: Duration = Duration::from_millis(100);
/// The template of a bar without a known end.
const OPEN_ENDED: &str = "{spinner} {msg}: {human_pos} records, {rate}, {elapsed}";
/// The template of a bar with a known end.
const TO_AN_END: &str = "{msg}: [{bar:30}] {human_pos}/{human_len} records, {rate}, {eta} left";

/// The same for bytes.
const BYTES_TO_AN_END: &str =
    "{msg}: [{bar:30}] {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left";

/// A progress bar on a terminal, otherwise nothing.
pub struct Progress {
    bar: Option<ProgressBar>,
    start: Instant,
}

impl Progress {
    /// Starts a bar. `records` is the expected number, if known.
    pub fn start(what: String, records: Option<u64>) -> Self {
        Self::with(what, || match records {
            Some(records) => (ProgressBar::new(records), TO_AN_END),
            None => (ProgressBar::new_spinner(), OPEN_ENDED),
        })
    }

    /// Starts a bar for `total` bytes.
    pub fn bytes(what: String, total: u64) -> Self {
        Self::with(what, || (ProgressBar::new(total), BYTES_TO_AN_END))
    }

    /// No bar, for when a person is typing.
    pub fn hidden() -> Self {
        Self {
            bar: None,
            start: Instant::now(),
        }
    }

    /// Writes a line to standard error, above the bar if there is one.
    pub fn say(&self, line: &str) {
        if let Some(bar) = &self.bar {
            bar.println(crate::output::inert(line));
        } else {
            eprintln!("{line}");
        }
    }

    /// Hides the bar during `work`, which may show a bar of its own and must not use this one.
    pub fn suspend<T>(&self, work: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(work),
            None => work(),
        }
    }

    fn with(what: String, make: impl FnOnce() -> (ProgressBar, &'static str)) -> Self {
        let bar = stderr().is_terminal().then(|| {
            let (bar, template) = make();
            if let Ok(style) = ProgressStyle::with_template(template) {
                let rate = |state: &ProgressState, out: &mut dyn std::fmt::Write| {
                    // Writing to a bar's line does not fail.
                    let _ = out.write_str(&rate(state.per_sec()));
                };
                bar.set_style(style.with_key("rate", rate));
            }
            bar.set_message(what);
            bar.enable_steady_tick(TICK);
            bar
        });
        Self {
            bar,
            start: Instant::now(),
        }
    }

    /// Adds this many records or bytes.
    pub fn advance(&self, count: u64) {
        if let Some(bar) = &self.bar {
            bar.inc(count);
        }
    }

    /// Removes the bar. Returns the total time.
    pub fn finish(&self) -> Duration {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        self.start.elapsed()
    }
}

/// Formats a rate with a sensible number of digits.
fn rate(per_second: f64) -> String {
    let decimals = usize::from(per_second < 10.0);
    format!("{per_second:.decimals$}/s")
}

/// Watches an operation to its end, and prints its progress when that changes.
pub fn printing() -> impl FnMut(&str) -> bool {
    let mut last_shown = String::new();
    move |line| {
        if line != last_shown {
            eprintln!("{line}");
            line.clone_into(&mut last_shown);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_have_figures_that_are_of_use() {
        // Proves: nobody has to read ten-thousandths of a record (golden).
        for (per_second, expected) in [
            (0.0, "0.0/s"),
            (3.217, "3.2/s"),
            (159.0785, "159/s"),
            (2_000_000.4, "2000000/s"),
        ] {
            assert_eq!(rate(per_second), expected);
        }
    }
}
