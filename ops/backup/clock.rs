//! The time, in milliseconds since 1970 and as text.

use std::time::{SystemTime, UNIX_EPOCH};

const DAY_MS: i64 = 86_400_000;

pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}

/// A time as `2026-12-18T10:30:00.000Z`, which `--until` reads.
pub(crate) fn datetime(ms: i64) -> String {
    // Years begin in March here, so that the leap day is the last of its year. The calendar repeats
    // after 400 years, which have 146,097 days.
    let days = ms.div_euclid(DAY_MS) + 719_468;
    let (era, day) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (year, month) = (era * 400 + year + month / 10, (month + 2) % 12 + 1);
    let ms = ms.rem_euclid(DAY_MS);
    let (hour, minute, second) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60);
    format!(
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z",
        ms % 1_000
    )
}

#[cfg(test)]
mod tests {
    use streambus_cli::time::parse_datetime;

    use super::*;

    #[test]
    fn a_printed_time_is_read_as_the_same() {
        assert_eq!(datetime(951_827_696_789), "2000-02-29T12:34:56.789Z");
        for ms in (0..50_000).map(|day| day * (DAY_MS + 1_001)) {
            assert_eq!(parse_datetime(&datetime(ms)), Some(ms));
        }
    }
}
