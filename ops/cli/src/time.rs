//! Parses times and durations as people type them.

use std::time::{SystemTime, UNIX_EPOCH};

use argh::FromArgValue;
use streambus_settings::units;

/// Milliseconds in each unit.
const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Days from 0000-03-01 to 1970-01-01 in the Gregorian calendar.
const DAYS_TO_1970: i64 = 719_468;

/// A duration in an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Age {
    pub(crate) ms: u64,
}

impl FromArgValue for Age {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        let ms = parse_duration(value);
        ms.map(|ms| Age { ms })
            .ok_or_else(|| "expected a duration such as 90s, 15m or 1h30m".to_owned())
    }
}

/// The time this many milliseconds ago, in milliseconds since 1970.
pub(crate) fn ago(ms: u64) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
    i64::try_from(now_ms.saturating_sub(ms)).unwrap_or(i64::MAX)
}

/// Formats a duration in its two largest units, as [`parse_duration`] reads it: `1h30m`, `12s`.
pub(crate) fn duration(ms: u64) -> String {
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

/// Parses `2026-12-18` or `2026-12-18T10:30` to milliseconds since 1970. Accepts seconds and
/// fractions, and a zone such as `Z`, `+02:00` or `+0200`. Without a zone the time is UTC, as for
/// Kafka's tools.
pub fn parse_datetime(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_uppercase();
    let (date, rest) = text.split_at_checked("2026-12-18".len())?;
    let zone_start = rest.find(['Z', 'U', '+', '-']).unwrap_or(rest.len());
    let (time, zone) = rest.split_at(zone_start);
    let time = match time.trim_end() {
        "" => 0,
        time => time_of_day(time.strip_prefix(['T', ' '])?)?,
    };
    let ms = day(date)? * i64::try_from(DAY_MS).ok()? + time - offset(zone)?;
    (ms >= 0).then_some(ms)
}

/// Parses a number with exactly this many digits and at most `max`.
fn digits(text: &str, count: usize, max: i64) -> Option<i64> {
    let is_number = text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = is_number.then(|| text.parse().ok()).flatten()?;
    (number <= max).then_some(number)
}

/// Parses a date to days since 1970-01-01.
fn day(text: &str) -> Option<i64> {
    let mut parts = text.split('-');
    let year = digits(parts.next()?, 4, 9_999)?;
    let month = digits(parts.next()?, 2, 12)?;
    let day = digits(parts.next()?, 2, days_in(year, month)?)?;
    if parts.next().is_some() || day == 0 {
        return None;
    }
    // In years that begin in March, the leap day comes last, and the lengths of months follow a
    // simple pattern.
    let (year, month) = if month > 2 {
        (year, month - 3)
    } else {
        (year - 1, month + 9)
    };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    Some(365 * year + leap_days + (153 * month + 2) / 5 + day - 1 - DAYS_TO_1970)
}

fn days_in(year: i64, month: i64) -> Option<i64> {
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    match month {
        1 | 3 | 5 | 7 | 8 | 10 | 12 => Some(31),
        4 | 6 | 9 | 11 => Some(30),
        2 => Some(if is_leap { 29 } else { 28 }),
        _ => None,
    }
}

/// Parses `10:30`, `10:30:15` or `10:30:15.250` to milliseconds.
fn time_of_day(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let mut parts = whole.split(':');
    let hours = digits(parts.next()?, 2, 23)?;
    let minutes = digits(parts.next()?, 2, 59)?;
    let seconds = parts.next();
    let is_fraction = fraction.bytes().all(|byte| byte.is_ascii_digit());
    if parts.next().is_some() || !is_fraction || !fraction.is_empty() && seconds.is_none() {
        return None;
    }
    let seconds = seconds.map_or(Some(0), |text| digits(text, 2, 59))?;
    // Records have no more than milliseconds.
    let known = fraction.get(..fraction.len().min(3))?;
    let ms = digits(&format!("{known:0<3}"), 3, 999)?;
    Some(((hours * 60 + minutes) * 60 + seconds) * 1_000 + ms)
}

/// Parses a zone to the milliseconds by which it is ahead of UTC.
fn offset(zone: &str) -> Option<i64> {
    let (sign, ahead) = match zone.split_at_checked(1) {
        Some(("+", ahead)) => (1, ahead),
        Some(("-", behind)) => (-1, behind),
        _ => return matches!(zone, "" | "Z" | "UTC").then_some(0),
    };
    let (hours, minutes) = ahead.split_at_checked(2)?;
    let minutes = match minutes {
        "" => ":00".to_owned(),
        minutes if minutes.starts_with(':') => minutes.to_owned(),
        minutes => format!(":{minutes}"),
    };
    Some(sign * time_of_day(&format!("{hours}{minutes}"))?)
}

/// Parses a duration as settings have it, such as `7d`, `1h30m` or `PT90S`, to milliseconds. In a
/// flag, `5M` is five minutes too.
pub(crate) fn parse_duration(text: &str) -> Option<u64> {
    let duration = units::parse_duration(&text.to_lowercase())?;
    u64::try_from(duration.as_millis()).ok()
}

/// Parses a number of seconds, or a duration, which is rounded up to seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, String> {
    let with_unit = |_| Age::from_arg_value(text).map(|age| age.ms.div_ceil(SECOND_MS));
    text.parse().or_else(with_unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_in_time_are_read() {
        // Proves: leap days, fractions and zones are handled, and invalid times are refused.
        // `date -d TEXT +%s` agrees.
        let table = [
            ("1970-01-01T00:00", 0),
            ("2000-02-29T12:00:00Z", 951_825_600_000),
            ("2000-03-01 00:00", 951_868_800_000),
            ("2000-03-01", 951_868_800_000),
            ("2000-03-01+0200", 951_861_600_000),
            ("2000-03-01 00:00:00 +0200", 951_861_600_000),
            ("2000-03-01t00:00:00,000-02", 951_876_000_000),
            ("2000-03-01 00:00 UTC", 951_868_800_000),
            ("2026-12-18T10:30:15.25", 1_797_589_815_250),
            ("2026-12-18T10:30:15.2509+02:00", 1_797_582_615_250),
            ("2026-12-18T10:30:15-00:30", 1_797_591_615_000),
        ];
        for (text, expected) in table {
            assert_eq!(parse_datetime(text), Some(expected), "{text}");
        }
        for wrong in [
            "",
            "noon",
            "2026-12-18T",
            "12/01/2026",
            "2026-12-18T10:30 CET",
            "2026-12-18T10:30+200",
            "2026-02-29T00:00",
            "2026-13-01T00:00",
            "2026-12-00T00:00",
            "2026-12-18T24:00",
            "2026-12-18T10",
            "2026-12-18T10:30.5",
            "2026-12-18T10:30Zulu",
            "2026-12-18T10:30+2",
            "+026-12-18T10:30",
            "2026-12-18T10:30:15.ü",
            "2026-12-18T10:30:15.250s",
            "1969-12-31T23:59",
        ] {
            assert_eq!(parse_datetime(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn any_bytes_as_a_zone_shift_the_time_alike_in_each_spelling() {
        let sample = b"2026-12-18T10:30:15.25+02:00".to_vec();
        streambus_shards::sim::mutated(&[sample], |bytes| {
            assert!(parse_datetime(&String::from_utf8_lossy(bytes)).is_none_or(|ms| ms >= 0));
            let [hours, minutes, ..] = bytes[..] else {
                return;
            };
            let (hours, minutes) = (i64::from(hours % 24), i64::from(minutes % 60));
            let expected = 951_868_800_000 - (hours * 60 + minutes) * 60_000;
            for (time, colon) in [("", ""), ("T00:00", ":"), (" 00:00:00 ", "")] {
                let text = format!("2000-03-01{time}+{hours:02}{colon}{minutes:02}");
                assert_eq!(parse_datetime(&text), Some(expected), "{text}");
            }
        });
    }

    #[test]
    fn a_timeout_is_seconds_or_a_duration() {
        assert_eq!(["4", "2m", "1500ms"].map(seconds), [Ok(4), Ok(120), Ok(2)]);
        assert!(seconds("soon").is_err());
    }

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
