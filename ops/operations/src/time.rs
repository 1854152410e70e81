//! Parses times and durations as people type them.

use streambus_settings::units;
use streambus_telemetry::now_ms;

/// Milliseconds in each unit.
const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The time this many milliseconds ago, in milliseconds since 1970.
pub fn ago(ms: u64) -> i64 {
    now_ms().saturating_sub_unsigned(ms).max(0)
}

/// Formats a duration in its two largest units, as [`parse_duration`] reads it: `1h30m`, `12s`.
pub fn duration(ms: u64) -> String {
    let units = [
        (DAY_MS, 'd'),
        (HOUR_MS, 'h'),
        (MINUTE_MS, 'm'),
        (SECOND_MS, 's'),
    ];
    let largest = units.iter().position(|(unit, _)| ms >= *unit);
    let Some(largest) = largest else {
        return "0s".to_owned();
    };
    let mut rest = ms;
    let numbers = units.iter().skip(largest).take(2).map(|(unit, letter)| {
        let number = rest / unit;
        rest %= unit;
        (number, letter)
    });
    let parts = numbers
        .filter(|(number, _)| *number > 0)
        .map(|(number, letter)| format!("{number}{letter}"));
    parts.collect::<Vec<_>>().concat()
}

/// Parses a duration as settings have it, such as `7d`, `1h30m` or `PT90S`, to milliseconds. In a
/// flag, `5M` is five minutes too.
pub fn parse_duration(text: &str) -> Option<u64> {
    let duration = units::parse_duration(&text.to_lowercase())?;
    u64::try_from(duration.as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_as_they_are_read() {
        // Proves: the text has the two largest units, omits units that are zero, and can be parsed
        // back (golden).
        for (ms, expected) in [
            (0, "0s"),
            (999, "0s"),
            (12_999, "12s"),
            (90_000, "1m30s"),
            (3_600_000, "1h"),
            (3_601_000, "1h"),
            (95_400_000, "1d2h"),
        ] {
            assert_eq!(duration(ms), expected);
            assert!(parse_duration(expected).is_some_and(|read| read <= ms));
        }
    }

    #[test]
    fn durations_are_read() {
        // Proves: both forms are understood, a month is not taken for a minute, and nonsense is
        // refused.
        let table = [
            ("7d", 7 * DAY_MS),
            ("1h30m", 90 * MINUTE_MS),
            ("P7D", 7 * DAY_MS),
            ("PT90S", 90 * SECOND_MS),
            ("P1DT2H", 26 * HOUR_MS),
            ("0s", 0),
            ("5M", 5 * MINUTE_MS),
            ("1w", 7 * DAY_MS),
            ("250ms", 250),
        ];
        for (text, expected) in table {
            assert_eq!(parse_duration(text), Some(expected), "{text}");
        }
        let wrong = [
            "",
            "P",
            "PT",
            "P1M",
            "PT1D",
            "5",
            "h",
            "1m1h",
            "1h1h",
            "-1h",
            "1y",
            "P1DT",
            "1ü",
            "99999999999999999999d",
            "999999999999999999d",
        ];
        for wrong in wrong {
            assert_eq!(parse_duration(wrong), None, "{wrong}");
        }
    }
}
