//! Reads the values of flags, and writes numbers for people.

use std::time::Duration;

use streambus_settings::units;

/// Nanoseconds in a second.
pub(crate) const SECOND_NS: u64 = 1_000_000_000;
/// Longer times are typing errors, and sums of them could overflow.
const DURATION_MAX: Duration = Duration::from_hours(24 * 7);

pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Parses `10s`, `1m30s`, `0.5ms` or `250us`. A bare number is seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let scaled = |number: &str, unit: f64| {
        Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit).ok()
    };
    scaled(text, 1.0)
        .or_else(|| scaled(text.strip_suffix("us")?, 1e-6))
        .or_else(|| scaled(text.strip_suffix("ms")?, 1e-3))
        .or_else(|| units::parse_duration(text))
        .filter(|time| *time <= DURATION_MAX)
        .ok_or_else(|| "expected a time of at most 7d, such as 10s or 5ms".to_owned())
}

/// Parses `100`, `1KiB` or `1.5GB` to bytes.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    let bytes = text.parse().ok().or_else(|| units::parse_size(text));
    bytes.ok_or_else(|| "expected a size such as 100, 1KiB or 2GB".to_owned())
}

/// Parses a size, or a range such as `100..10KiB`.
pub(crate) fn size_range(text: &str) -> Result<(u64, u64), String> {
    let (least, most) = text.split_once("..").unwrap_or((text, text));
    Ok((size(least)?, size(most)?))
}

/// Parses `5000`, `50k` or `1.5M`.
pub(crate) fn count(text: &str) -> Result<u64, String> {
    let scaled = |suffix: char, factor: f64| {
        let number = text.strip_suffix(suffix)?.parse::<f64>().ok()? * factor;
        (0.0..1e15).contains(&number).then(|| number.round() as u64)
    };
    let number = text.parse().ok();
    number
        .or_else(|| scaled('k', 1e3))
        .or_else(|| scaled('M', 1e6))
        .ok_or_else(|| "expected a number such as 5000, 50k or 1.5M".to_owned())
}

/// Parses `all` or `1` to the number on the wire.
pub(crate) fn acks(text: &str) -> Result<i16, String> {
    match text {
        "all" | "-1" => Ok(-1),
        "1" => Ok(1),
        _ => Err("expected all or 1; without acknowledgements nothing can be verified".to_owned()),
    }
}

/// Formats a figure with at least three digits that count: `1,234,567`, `12.3`, `0.0123`.
pub(crate) fn number(value: f64) -> String {
    if value == 0.0 || !value.is_finite() {
        return value.to_string();
    }
    let decimals = (2.0 - value.abs().log10().floor()).clamp(0.0, 6.0) as usize;
    let mut text = format!("{value:.decimals$}");
    let mut position = text.find('.').unwrap_or(text.len());
    while position > 3 + usize::from(value < 0.0) {
        position -= 3;
        text.insert(position, ',');
    }
    text
}

/// Formats a count: `12`, `1,234`.
pub(crate) fn whole(count: u64) -> String {
    if count < 1_000 {
        count.to_string()
    } else {
        number(count as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_take_units_and_refuse_nonsense() {
        for (text, micros) in [("2", 2_000_000), ("0.5ms", 500), ("250us", 250)] {
            assert_eq!(duration(text), Ok(Duration::from_micros(micros)), "{text}");
        }
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(size_range("100..1KiB"), Ok((100, 1_024)));
        assert_eq!(count("1.5M"), Ok(1_500_000));
        for text in ["", "-1", "nan", "inf", "1e99", "fast", "-5k", "nanM"] {
            let refused = duration(text).is_err() && size(text).is_err() && count(text).is_err();
            assert!(refused, "{text}");
        }
    }

    #[test]
    fn numbers_keep_three_digits() {
        let shown = [0.0, 0.012_34, 1.5, 12.34, 999.9, 1_234_567.8].map(number);
        assert_eq!(shown, ["0", "0.0123", "1.50", "12.3", "1,000", "1,234,568"]);
    }
}
