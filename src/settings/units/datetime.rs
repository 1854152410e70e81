//! Points in time as people type them.

use jiff::civil::{Date, date};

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
    let ms = midnight(date)? + time - offset(zone)?;
    (ms >= 0).then_some(ms)
}

/// Parses a number with exactly this many digits and at most `max`.
fn digits(text: &str, count: usize, max: i64) -> Option<i64> {
    let is_number = text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = is_number.then(|| text.parse().ok()).flatten()?;
    (number <= max).then_some(number)
}

/// Parses `2026-12-18` to milliseconds since 1970.
fn midnight(text: &str) -> Option<i64> {
    // The library also reads other forms of this length.
    let day: Date = text
        .parse()
        .ok()
        .filter(|day: &Date| day.to_string() == text)?;
    Some(day.duration_since(date(1970, 1, 1)).as_secs() * 1_000)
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
            let hours = i64::from(hours % 24);
            let minutes = i64::from(minutes % 60);
            let expected = 951_868_800_000 - (hours * 60 + minutes) * 60_000;
            for (time, colon) in [("", ""), ("T00:00", ":"), (" 00:00:00 ", "")] {
                let text = format!("2000-03-01{time}+{hours:02}{colon}{minutes:02}");
                assert_eq!(parse_datetime(&text), Some(expected), "{text}");
            }
        });
    }
}
