//! The time of a log line.

use std::fmt;
use std::time::{Duration, SystemTime};

use jiff::SignedDuration;
use tracing_subscriber::fmt::{format::Writer, time::FormatTime};

/// A time since 1970, shown in UTC as RFC 3339. It always has nine decimals, so lines sort as text.
pub(super) struct Timestamp(Duration);

impl Timestamp {
    pub(super) fn now() -> Timestamp {
        Timestamp(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = SignedDuration::try_from(self.0).unwrap_or(SignedDuration::MAX);
        let time = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0).saturating_add(since);
        write!(f, "{time:.9}Z")
    }
}

/// Gives each line its [`Timestamp`].
pub(super) struct LineClock;

impl FormatTime for LineClock {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        write!(line, "{}", Timestamp::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_nine_decimals() {
        for (nanos, decimals) in [(0, "000000000"), (123_456_789, "123456789")] {
            let shown = Timestamp(Duration::new(1_000_000_000, nanos)).to_string();
            assert_eq!(shown, format!("2001-09-09T01:46:40.{decimals}Z"));
        }
    }
}
