//! Durations and sizes as people write them: `7d`, `1h30m`, `10GiB`.
//!
//! The name of a setting says its unit. A value with a unit becomes a plain number where it is
//! read, so the metadata, other nodes and Kafka's tools see only plain numbers.

mod datetime;

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

use crate::value::Kind;
pub use datetime::parse_datetime;

const MILLISECOND_US: u128 = 1_000;
const SECOND_US: u128 = 1_000 * MILLISECOND_US;
const MINUTE_US: u128 = 60 * SECOND_US;
const HOUR_US: u128 = 60 * MINUTE_US;
const DAY_US: u128 = 24 * HOUR_US;

/// The words for each unit of time, largest first. Months and years have no fixed length.
const TIME_WORDS: [(&[&str], u128); 7] = [
    (&["w", "week", "weeks"], 7 * DAY_US),
    (&["d", "day", "days"], DAY_US),
    (&["h", "hr", "hrs", "hour", "hours"], HOUR_US),
    (&["m", "min", "mins", "minute", "minutes"], MINUTE_US),
    (&["s", "sec", "secs", "second", "seconds"], SECOND_US),
    (&["ms"], MILLISECOND_US),
    (&["us", "µs"], 1),
];

/// The unit in which a setting counts.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A time, in steps of this many microseconds.
    Time(u128),
    /// Bytes.
    Bytes,
    /// Bytes each second.
    BytesPerSecond,
}

impl Unit {
    /// The unit that a setting's name says, in `streambus.toml` or in Kafka.
    pub fn of(name: &str) -> Option<Unit> {
        let has = |word| name.split(['.', '_']).any(|part| part == word);
        // Kafka does not name the unit of its throttles.
        if name.ends_with("throttled.rate") || has("bytes") && has("second") {
            return Some(Unit::BytesPerSecond);
        }
        let units = [
            ("bytes", Unit::Bytes),
            ("us", Unit::Time(1)),
            ("ms", Unit::Time(MILLISECOND_US)),
            ("seconds", Unit::Time(SECOND_US)),
            ("minutes", Unit::Time(MINUTE_US)),
            ("hours", Unit::Time(HOUR_US)),
        ];
        let found = units.into_iter().find(|(word, _)| has(word));
        found.map(|(_, unit)| unit)
    }

    /// How to write a value with a unit, for an error.
    pub fn example(self) -> &'static str {
        match self {
            Unit::Time(_) => "a duration such as 500ms, 1h30m or 7d",
            Unit::Bytes => "a size such as 512MiB or 10GB",
            Unit::BytesPerSecond => "a rate such as 50MiB/s",
        }
    }

    /// A text with a unit, counted in this one. `None` if it is no whole number of steps.
    fn count(self, text: &str) -> Option<u128> {
        match self {
            Unit::Time(step) => {
                let us = parse_duration(text)?.as_micros();
                us.is_multiple_of(step).then(|| us / step)
            }
            Unit::Bytes => parse_size(text).map(u128::from),
            Unit::BytesPerSecond => Unit::Bytes.count(text.strip_suffix("/s").unwrap_or(text)),
        }
    }
}

/// A value of the setting `name` as it is stored: a number without a unit. Any other value is
/// returned as it is, for the setting to accept or refuse.
pub fn plain(name: &str, kind: Kind, value: &str) -> String {
    let text = value.trim();
    let converted = if kind.is_whole_number() {
        let count = Unit::of(name).and_then(|unit| unit.count(text));
        count.map(|count| count.to_string())
    } else if kind == Kind::Double {
        // Java reads `0.5d` and `0.5f`, so Kafka accepts them.
        let number = text.strip_suffix(['d', 'D', 'f', 'F']);
        let number = number.filter(|number| number.parse::<f64>().is_ok());
        number.map(str::to_owned)
    } else {
        None
    };
    converted.unwrap_or_else(|| value.to_owned())
}

/// Parses `10GiB`, `10Gi` (both in steps of 1,024), `1.5 GB` (in steps of 1,000) or `512B`. Refuses
/// `10G`, which means the first in Java and the second in Kubernetes.
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, word, "") = split_term(&text)? else {
        return None;
    };
    let factor = if matches!(word, "b" | "byte" | "bytes") {
        1
    } else {
        let (prefix, rest) = word.split_at_checked(1)?;
        let power = u32::try_from("kmgtp".find(prefix)? + 1).ok()?;
        match rest {
            "i" | "ib" => 1_024_u128.pow(power),
            "b" => 1_000_u128.pow(power),
            _ => return None,
        }
    };
    u64::try_from(times(number, factor)?).ok()
}

/// Parses `7d`, `1h30m`, `1.5 hours` or `250ms`, or ISO 8601: `P7D`, `PT1H30M`. Refuses `6M`, which
/// may mean months.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    if matches!(split_term(text), Some((_, "M", ""))) {
        return None;
    }
    if text.starts_with(['P', 'p']) {
        return parse_iso_duration(text);
    }
    let us = sum_time_terms(&text.to_ascii_lowercase())?;
    let seconds = Duration::from_secs(u64::try_from(us / SECOND_US).ok()?);
    seconds.checked_add(Duration::from_micros(u64::try_from(us % SECOND_US).ok()?))
}

/// Parses a duration of ISO 8601 without a sign. Months and years have no fixed length, and are
/// refused.
fn parse_iso_duration(text: &str) -> Option<Duration> {
    if text.starts_with(['+', '-']) {
        return None;
    }
    let span = SpanParser::new().parse_span(text).ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.try_into().ok()
}

/// Adds up numbers with units of time, in microseconds. Larger units come first, and each occurs at
/// most once. jiff reads such texts too, but refuses a fraction of a day, as in `1.5d`.
fn sum_time_terms(mut text: &str) -> Option<u128> {
    let mut units = TIME_WORDS.iter();
    let mut total = 0_u128;
    loop {
        let (number, word, rest) = split_term(text)?;
        let (_, us) = units.find(|(words, _)| words.contains(&word))?;
        total = total.checked_add(times(number, *us)?)?;
        if rest.is_empty() {
            return Some(total);
        }
        text = rest;
    }
}

/// Splits off a number and the word after it. Returns both and the rest.
fn split_term(text: &str) -> Option<(&str, &str, &str)> {
    let is_in_number = |letter: char| letter.is_ascii_digit() || matches!(letter, '.' | '_');
    let (number, rest) = text.split_at(text.find(|letter| !is_in_number(letter))?);
    let rest = rest.trim_start();
    let end = rest.find(|letter: char| !letter.is_alphabetic());
    let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
    Some((number, word, rest.trim_start()))
}

/// Multiplies a decimal number and rounds down. A float would change large numbers.
fn times(number: &str, factor: u128) -> Option<u128> {
    let number = number.replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    Some(digits.checked_mul(factor)? / scale)
}

/// Formats a number of things: "1 record", "2 records".
pub fn count(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

/// Formats a number of bytes: "512 B", "1.5 MiB".
pub fn bytes(number: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if number < 1_024 {
        return format!("{number} B");
    }
    // Covers 2^10 to 2^64. Tenths of a unit computed with 128 bits are exact enough.
    let place = (number.ilog2() / 10 - 1) as usize;
    let unit = 1_u128 << (10 * (place + 1));
    let tenths = u128::from(number) * 10 / unit;
    format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[place])
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::mutated;

    use super::*;
    use crate::table;

    #[test]
    fn a_value_with_a_unit_becomes_a_plain_number() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention_ms", " 1h 30min ", "5400000"),
            ("retention.ms", "1.5 Hours", "5400000"),
            ("retention.ms", "2w", "1209600000"),
            ("retention.ms", "P1DT2H", "93600000"),
            ("retention.ms", "PT6M", "360000"),
            ("retention.ms", "p1w", "604800000"),
            ("retention.ms", "PT0.5S", "500"),
            ("retention.ms", "1.5d", "129600000"),
            ("spin_us", "1ms", "1000"),
            ("offsets.retention.minutes", "7d", "10080"),
            ("retention.bytes", "10GiB", "10737418240"),
            ("retention.bytes", "10Gi", "10737418240"),
            ("retention.bytes", "10 gb", "10000000000"),
            ("request_bytes_max", "1.5MiB", "1572864"),
            ("request_bytes_max", "1_024B", "1024"),
            ("leader.replication.throttled.rate", "50MiB/s", "52428800"),
            ("scrub_bytes_per_second", "8MiB", "8388608"),
        ] {
            assert_eq!(plain(name, Kind::Long, value), expected, "{name}={value}");
        }
        assert_eq!(plain("ratio", Kind::Double, "0.5d"), "0.5");
        assert_eq!(plain("retention.ms", Kind::String, "7d"), "7d");
    }

    #[test]
    fn what_is_unclear_or_of_another_unit_is_left_to_be_refused() {
        let durations = [
            "", "5", "-1", "d", "-7d", "6M", "1y", "1mo", "P", "PT", "P1M", "PT1D", "P1DT", "1m1h",
            "1h1h", "1,5h", "1.2.3h", "10GiB", "500us", "1ü", "P1.5D", "-PT1H",
        ];
        let sizes = ["10G", "7d", "1GiB/s", "1GiB 1MiB", "1ib", "99999999PiB"];
        let cases = [
            ("retention.ms", &durations[..]),
            ("retention.bytes", &sizes),
            ("offsets.retention.minutes", &["90s"]),
            ("flush.messages", &["1KB", "1s"]),
        ];
        for (name, values) in cases {
            for value in values {
                assert_eq!(plain(name, Kind::Long, value), *value, "{name}");
            }
        }
    }

    #[test]
    fn every_name_of_a_setting_counts_in_the_same_unit() {
        for setting in table::all() {
            let Some(file) = setting.file else { continue };
            for name in setting.own_name().into_iter().chain(setting.broker_name()) {
                assert_eq!(Unit::of(name), Unit::of(file.key), "{name}");
            }
        }
    }

    #[test]
    fn any_bytes_become_a_plain_number_or_stay() {
        // Proves that a conversion never panics, and that converting twice changes nothing.
        let samples = ["1d2h3m4.5s", "P1DT2H", "99999999999999999999w", "1.5 GiB/s"];
        mutated(&samples.map(Vec::from), |bytes| {
            let text = String::from_utf8_lossy(bytes);
            for name in ["retention.ms", "scrub_bytes_per_second"] {
                let stored = plain(name, Kind::Long, &text);
                assert!(stored == text || stored.parse::<u128>().is_ok());
                assert_eq!(plain(name, Kind::Long, &stored), stored);
            }
        });
    }

    #[test]
    fn any_bytes_as_numbers_are_read_back() {
        mutated(&[vec![1, 2, 3, 4, 5]], |bytes| {
            let at = |index: usize| u64::from(bytes.get(index).copied().unwrap_or(0));
            let text = format!("{}d{}h {}m{}s{}ms", at(0), at(1), at(2), at(3), at(4));
            let ms = (((at(0) * 24 + at(1)) * 60 + at(2)) * 60 + at(3)) * 1_000 + at(4);
            assert_eq!(parse_duration(&text), Some(Duration::from_millis(ms)));
            let size = parse_size(&format!("{}.5 GiB", at(0)));
            assert_eq!(size, Some((at(0) << 30) + (1 << 29)));
        });
    }
}
