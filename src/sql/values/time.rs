//! The calendar in UTC, and the texts of times. Plain numbers are microseconds.

use std::ops::Range;

use jiff::SignedDuration;
use jiff::civil::Date;

pub(crate) const SECOND: i64 = 1_000_000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;
const EPOCH: Date = Date::constant(1970, 1, 1);
/// The years 1 to 9999. Sums of a few such times cannot overflow.
pub(crate) const RANGE: Range<i64> = -719_162 * DAY..2_932_897 * DAY;
/// The longest window, bound or timeout: about 100 years.
pub(crate) const DURATION_MAX: i64 = 36_600 * DAY;

/// The units of fixed length, longest first, with their short names.
const UNITS: [(&str, &[&str], i64); 7] = [
    ("week", &["w"], 7 * DAY),
    ("day", &["d"], DAY),
    ("hour", &["h", "hr", "hrs"], HOUR),
    ("minute", &["m", "min", "mins"], MINUTE),
    ("second", &["s", "sec", "secs"], SECOND),
    ("millisecond", &["ms"], 1000),
    ("microsecond", &["us"], 1),
];

/// A time to the nanosecond. Watermarks and windows need only its microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ExactTime {
    pub(crate) micros: i64,
    /// Below 1000.
    pub(crate) nanos: u16,
}

impl ExactTime {
    pub(crate) fn of_micros(micros: i64) -> ExactTime {
        ExactTime { micros, nanos: 0 }
    }

    /// It saturates far outside of [`RANGE`].
    pub(crate) fn of_nanos(nanos: i128) -> ExactTime {
        let micros = nanos
            .div_euclid(1000)
            .clamp((i64::MIN / 2).into(), (i64::MAX / 2).into()) as i64;
        ExactTime {
            micros,
            nanos: nanos.rem_euclid(1000) as u16,
        }
    }

    pub(crate) fn in_nanos(self) -> i128 {
        i128::from(self.micros) * 1000 + i128::from(self.nanos)
    }

    pub(crate) fn plus(self, nanos: i128) -> ExactTime {
        ExactTime::of_nanos(self.in_nanos() + nanos)
    }
}

/// As [`parse`], with nanoseconds.
pub(crate) fn parse_exact(text: &str) -> Option<ExactTime> {
    let micros = parse(text)?;
    let fraction = text.split_once('.').map_or("", |parts| parts.1);
    let digits = fraction.bytes().take_while(u8::is_ascii_digit).skip(6);
    let nanos = digits
        .zip([100, 10, 1])
        .map(|(digit, worth)| u16::from(digit - b'0') * worth)
        .sum();
    Some(ExactTime { micros, nanos })
}

/// The time of a text that can be nothing else, because it begins as `2026-03-01` does.
#[inline]
pub(crate) fn spelled(text: &str) -> Option<ExactTime> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, ..] = text.as_bytes() else {
        return None;
    };
    parse_exact(text).filter(|time| RANGE.contains(&time.micros))
}

pub(crate) fn floor(micros: i64, step: i64) -> i64 {
    micros - micros.rem_euclid(step)
}

/// The year, month and day.
pub(crate) fn civil(micros: i64) -> (i64, i64, i64) {
    // A window may end after the library's last year, 9999. Dates repeat every 400 years.
    const CYCLE: i64 = 146_097 * DAY;
    let date = EPOCH + SignedDuration::from_micros(micros.rem_euclid(CYCLE));
    let year = i64::from(date.year()) + 400 * micros.div_euclid(CYCLE);
    (year, date.month().into(), date.day().into())
}

/// The start of a day. `None` if there is no such day.
pub(crate) fn midnight(year: i64, month: i64, day: i64) -> Option<i64> {
    let year = i16::try_from(year).ok().filter(|year| *year >= 1)?;
    let date = Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    Some(date.duration_since(EPOCH).as_secs() * SECOND)
}

/// The hour, minute, second and microsecond.
pub(crate) fn time_of_day(micros: i64) -> (i64, i64, i64, i64) {
    let rest = micros.rem_euclid(DAY);
    (
        rest / HOUR,
        rest / MINUTE % 60,
        rest / SECOND % 60,
        rest % SECOND,
    )
}

/// Takes one to `width` digits from the front.
pub(crate) fn take_digits(text: &mut &str, width: usize) -> Option<i64> {
    let count = text
        .bytes()
        .take(width)
        .take_while(u8::is_ascii_digit)
        .count();
    let (digits, rest) = text.split_at(count);
    *text = rest;
    digits.parse().ok()
}

fn take_after(text: &mut &str, separators: &[char], width: usize) -> Option<i64> {
    *text = text.strip_prefix(separators)?;
    take_digits(text, width)
}

/// Takes the digits after a decimal point, and drops those below a microsecond.
pub(crate) fn take_fraction(text: &mut &str) -> Option<i64> {
    let before = text.len();
    let digits = take_digits(text, 6)?;
    let micros = (before - text.len()..6).fold(digits, |digits, _| digits * 10);
    *text = text.trim_start_matches(|c: char| c.is_ascii_digit());
    Some(micros)
}

/// Takes `Z` or an offset such as `+02:00`. Returns how far the zone is ahead of UTC.
pub(crate) fn take_zone(text: &mut &str) -> Option<i64> {
    if let Some(rest) = text.strip_prefix(['Z', 'z']).or(text.strip_prefix("UTC")) {
        *text = rest;
        return Some(0);
    }
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let hours = take_after(text, &['+', '-'], 2)?;
    *text = text.strip_prefix(':').unwrap_or(text);
    Some(sign * (hours * HOUR + take_digits(text, 2).unwrap_or(0) * MINUTE))
}

/// Reads ISO 8601. A time without a zone is in UTC.
pub(crate) fn parse(mut text: &str) -> Option<i64> {
    let text = &mut text;
    let year = take_digits(text, 4)?;
    let month = take_after(text, &['-', '/'], 2)?;
    let mut micros = midnight(year, month, take_after(text, &['-', '/'], 2)?)?;
    if text.is_empty() {
        return Some(micros);
    }
    let hour = take_after(text, &['T', 't', ' '], 2).filter(|hour| *hour < 24)?;
    micros += hour * HOUR + take_after(text, &[':'], 2).filter(|minute| *minute < 60)? * MINUTE;
    if text.starts_with(':') {
        micros += take_after(text, &[':'], 2).filter(|second| *second < 60)? * SECOND;
        if let Some(rest) = text.strip_prefix('.') {
            *text = rest;
            micros += take_fraction(text)?;
        }
    }
    *text = text.trim_start();
    if !text.is_empty() {
        micros -= take_zone(text)?;
    }
    text.is_empty().then_some(micros)
}

/// The length of a unit such as `minutes`. Months and years have none.
pub(crate) fn unit(name: &str) -> Option<i64> {
    let is = |other: &str| name.eq_ignore_ascii_case(other);
    let singular = name.strip_suffix(['s', 'S']).unwrap_or(name);
    let mut units = UNITS.iter();
    let found = units.find(|(long, short, _)| {
        singular.eq_ignore_ascii_case(long) || short.iter().any(|short| is(short))
    });
    found.map(|unit| unit.2)
}

/// Reads a text such as `1 hour 30 minutes` or `500ms`.
pub(crate) fn parse_duration(text: &str) -> Option<i64> {
    let mut rest = text.trim();
    let mut total = None::<i64>;
    while !rest.is_empty() {
        let (count, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let end = after.find(|c: char| !c.is_alphabetic());
        let (name, after) = after.split_at(end.unwrap_or(after.len()));
        let micros = count.trim().parse::<f64>().ok()? * unit(name)? as f64;
        total = Some(
            total
                .unwrap_or(0)
                .checked_add(super::whole(micros.round())?)?,
        );
        rest = after;
    }
    total
}

/// A duration in its largest whole unit, up to days.
pub(crate) fn duration_words(micros: i64) -> String {
    let fits = |unit: &&(&str, &[&str], i64)| micros % unit.2 == 0 && micros != 0;
    let (name, _, length) = UNITS[1..].iter().find(fits).unwrap_or(&UNITS[4]);
    let count = micros / length;
    format!("{count} {name}{}", if count.abs() == 1 { "" } else { "s" })
}

pub(crate) fn date_text(micros: i64) -> String {
    let (year, month, day) = civil(micros);
    format!("{year:04}-{month:02}-{day:02}")
}

fn clock_text(micros: u64) -> String {
    let seconds = micros / 1_000_000;
    let fraction = micros % 1_000_000;
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let text = format!("{hours:02}:{minutes:02}:{:02}.{fraction:06}", seconds % 60);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// DuckDB's text of a timestamp.
pub(crate) fn timestamp_text(micros: i64) -> String {
    let clock = clock_text(micros.rem_euclid(DAY).unsigned_abs());
    format!("{} {clock}", date_text(micros))
}

pub(crate) fn interval_text(micros: i64) -> String {
    let sign = if micros < 0 { "-" } else { "" };
    format!("{sign}{}", clock_text(micros.unsigned_abs()))
}

/// Writes ISO 8601 in UTC, with milliseconds, or with microseconds if there are any.
pub(crate) fn write_iso(micros: i64, out: &mut Vec<u8>) {
    let (year, month, day) = civil(micros);
    let (hour, minute, second, rest) = time_of_day(micros);
    let fraction = if rest % 1000 == 0 {
        (rest / 1000, 3, b'Z')
    } else {
        (rest, 6, b'Z')
    };
    let date = [(year, 4, b'-'), (month, 2, b'-'), (day, 2, b'T')];
    let clock = [
        (hour, 2, b':'),
        (minute, 2, b':'),
        (second, 2, b'.'),
        fraction,
    ];
    for (number, width, after) in date.into_iter().chain(clock) {
        super::json::write_digits(number.unsigned_abs(), width, out);
        out.push(after);
    }
}

pub(crate) fn iso(micros: i64) -> String {
    let mut out = Vec::new();
    write_iso(micros, &mut out);
    String::from_utf8_lossy(&out).into_owned()
}
