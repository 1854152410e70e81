//! Durations in flags.

use std::time::Duration;

use argh::FromArgValue;
use streambus_operations::time::parse_duration;

/// A duration in an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Age {
    pub(crate) ms: u64,
}

impl Age {
    pub(crate) fn duration(self) -> Duration {
        Duration::from_millis(self.ms)
    }
}

impl FromArgValue for Age {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        let ms = parse_duration(value);
        ms.map(|ms| Age { ms })
            .ok_or_else(|| "expected a duration such as 90s, 15m or 1h30m".to_owned())
    }
}

/// Parses a number of seconds, or a duration, which is rounded up to seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, String> {
    let with_unit = |_| Age::from_arg_value(text).map(|age| age.ms.div_ceil(1_000));
    text.parse().or_else(with_unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_seconds_or_a_duration() {
        assert_eq!(["4", "2m", "1500ms"].map(seconds), [Ok(4), Ok(120), Ok(2)]);
        assert!(seconds("soon").is_err());
    }
}
