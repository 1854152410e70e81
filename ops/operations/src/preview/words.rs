//! Values and lists as people read them.

use streambus_settings::units::{Unit, bytes, count};

/// The most names in one sentence. It counts the others.
const NAMED_MAX: usize = 10;

/// `a, b, c`, or `a, b and 7 more`.
pub(super) fn listed(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(NAMED_MAX);
    let first: Vec<String> = first.map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// An exact time, such as `30 ms` or `1 day 12 hours`.
pub(super) fn time(mut ms: u64) -> String {
    let units = [
        (86_400_000, "day"),
        (3_600_000, "hour"),
        (60_000, "minute"),
        (1_000, "second"),
    ];
    let mut terms = Vec::new();
    for (unit_ms, noun) in units {
        if ms >= unit_ms {
            terms.push(count(ms / unit_ms, noun));
            ms %= unit_ms;
        }
    }
    if ms > 0 || terms.is_empty() {
        terms.push(format!("{ms} ms"));
    }
    terms.join(" ")
}

/// The plain number of a setting with its unit. `None` for any other value.
pub(super) fn value(name: &str, plain: &str) -> Option<String> {
    let unit = Unit::of(name)?;
    let number = plain.trim().parse::<i64>().ok()?;
    if number == i64::MAX || (number == -1 && name.contains("retention")) {
        return Some("unlimited".to_owned());
    }
    let number = u64::try_from(number).ok()?;
    match unit {
        Unit::Time(step_us) => {
            let factor = u64::try_from(step_us / 1_000).ok().filter(|ms| *ms > 0)?;
            Some(time(number.checked_mul(factor)?))
        }
        Unit::Bytes => Some(bytes(number)),
        Unit::BytesPerSecond => Some(format!("{}/s", bytes(number))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_gets_the_unit_of_its_setting() {
        for (name, plain, expected) in [
            ("retention.ms", "30", Some("30 ms")),
            ("retention.ms", "0", Some("0 ms")),
            ("retention.ms", "129600000", Some("1 day 12 hours")),
            ("retention.ms", "61001", Some("1 minute 1 second 1 ms")),
            ("retention.ms", "-1", Some("unlimited")),
            ("local.retention.ms", "-2", None),
            ("offsets.retention.minutes", "30", Some("30 minutes")),
            ("retention.bytes", "30", Some("30 B")),
            ("retention.bytes", "1572864", Some("1.5 MiB")),
            ("min.insync.replicas", "2", None),
        ] {
            assert_eq!(value(name, plain).as_deref(), expected, "{name}={plain}");
        }
    }

    #[test]
    fn a_long_list_counts_the_rest() {
        assert_eq!(listed(1..3), "1, 2");
        assert!(listed(1..=12).ends_with("9, 10 and 2 more"));
    }
}
