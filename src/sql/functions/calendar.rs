//! Functions of time, all in UTC.

use std::fmt::Write;

use streambus_schemas::TimeForm;

use super::{Function, Outcome, size, strict};
use crate::values::time::{self, DAY, HOUR, MINUTE, SECOND};
use crate::values::{Failure, Value};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];
/// DuckDB counts weeks and buckets from Monday, 2000-01-03.
const MONDAY: i64 = 10_959 * DAY;

pub(super) const TABLE: &[Function] = &[
    strict("date_part datepart", (2, 2), |a| {
        part(&a[0].text().to_ascii_lowercase(), &a[1])
    }),
    strict("year", (1, 1), |a| part("year", &a[0])),
    strict("quarter", (1, 1), |a| part("quarter", &a[0])),
    strict("month", (1, 1), |a| part("month", &a[0])),
    strict("week", (1, 1), |a| part("week", &a[0])),
    strict("day", (1, 1), |a| part("day", &a[0])),
    strict("dayofweek", (1, 1), |a| part("dow", &a[0])),
    strict("dayofyear", (1, 1), |a| part("doy", &a[0])),
    strict("hour", (1, 1), |a| part("hour", &a[0])),
    strict("minute", (1, 1), |a| part("minute", &a[0])),
    strict("second", (1, 1), |a| part("second", &a[0])),
    strict("epoch", (1, 1), |a| part("epoch", &a[0])),
    strict("epoch_ms", (1, 1), |a| match &a[0] {
        number if number.is_number() => number.timestamp().map(Value::Timestamp),
        // Queries use this on Avro's milliseconds as on any other number.
        Value::Moment(time) if time.form == TimeForm::Millis => {
            a[0].timestamp().map(Value::Timestamp)
        }
        other => micros(other).map(|micros| Value::Int(micros / 1000 + micros % 1000 / 500)),
    }),
    strict("epoch_us", (1, 1), |a| micros(&a[0]).map(Value::Int)),
    strict("epoch_ns", (1, 1), |a| {
        let nanos = match &a[0] {
            Value::Interval(micros) => i128::from(*micros) * 1000,
            other => other.exact_time()?.in_nanos(),
        };
        nanos.try_into().map(Value::Int).map_err(|_| {
            format!(
                "{} has too many nanoseconds; use epoch_us",
                a[0].described()
            )
        })
    }),
    strict("make_timestamp_ns", (1, 1), |a| {
        Ok(Value::of_time(time::ExactTime::of_nanos(
            counted(&a[0], TimeForm::Nanos)?.into(),
        )))
    }),
    strict("to_timestamp", (1, 1), |a| {
        checked(Value::Double(a[0].double()? * SECOND as f64).integer()?)
    }),
    strict("make_timestamp", (1, 1), |a| {
        checked(counted(&a[0], TimeForm::Micros)?)
    }),
    strict("date_trunc datetrunc", (2, 2), |a| {
        let unit = a[0].text();
        let at = a[1].timestamp()?;
        let Some(months) = months_in(&unit) else {
            return bucket(&a[1], length_of(&unit)?);
        };
        let (year, month, _) = time::civil(at);
        let start = time::midnight(year, month - (month - 1) % months, 1);
        Ok(start
            .map_or(Value::Null, Value::Timestamp)
            .on_clock_of(&a[1]))
    }),
    strict("date_diff datediff", (3, 3), |a| {
        let unit = a[0].text();
        let from = a[1].timestamp()?;
        let to = a[2].timestamp()?;
        Ok(Value::Int(match months_in(&unit) {
            Some(months) => {
                let index = |(year, month, _)| (year * 12_i64 + month - 1_i64) / months;
                index(time::civil(to)) - index(time::civil(from))
            }
            None => match length_of(&unit)? {
                week if week > DAY => (to.div_euclid(DAY) - from.div_euclid(DAY)) / 7,
                length => to.div_euclid(length) - from.div_euclid(length),
            },
        }))
    }),
    strict("time_bucket", (2, 2), |a| match a[0] {
        Value::Interval(length @ 1..=time::DURATION_MAX) => bucket(&a[1], length),
        _ => Err(format!("{} is not a positive INTERVAL", a[0].described())),
    }),
    strict("strftime", (2, 2), |a| {
        format(a[0].timestamp()?, &a[1].text())
    }),
    strict("strptime", (2, 2), |a| {
        let unfit = || {
            format!(
                "{} does not fit the format {}",
                a[0].described(),
                a[1].described()
            )
        };
        checked(scan(&a[0].text(), &a[1].text()).ok_or_else(unfit)?)
    }),
];

fn checked(micros: i64) -> Outcome {
    Value::Timestamp(micros).timestamp().map(Value::Timestamp)
}

/// The number of `unit` since 1970. An Avro time has a unit of its own.
fn counted(value: &Value<'_>, unit: TimeForm) -> Result<i64, Failure> {
    match value {
        Value::Moment(time) if time.form.unit() != unit.unit() => Err(format!(
            "{} is a time in another unit; cast it to TIMESTAMP",
            value.described()
        )),
        _ => value.integer(),
    }
}

fn micros(value: &Value<'_>) -> Result<i64, Failure> {
    match value {
        Value::Interval(micros) => Ok(*micros),
        other => other.timestamp(),
    }
}

fn bucket(at: &Value<'_>, length: i64) -> Outcome {
    Ok(checked(time::floor(at.timestamp()? - MONDAY, length) + MONDAY)?.on_clock_of(at))
}

fn months_in(unit: &str) -> Option<i64> {
    match unit.to_ascii_lowercase().trim_end_matches('s') {
        "month" => Some(1),
        "quarter" => Some(3),
        "year" => Some(12),
        _ => None,
    }
}

fn length_of(unit: &str) -> Result<i64, Failure> {
    time::unit(unit).ok_or_else(|| format!("{unit:.40?} is not a unit from microsecond to year"))
}

fn weekday(at: i64) -> i64 {
    (at.div_euclid(DAY) + 4).rem_euclid(7)
}

fn day_of_year(at: i64) -> i64 {
    (at - time::midnight(time::civil(at).0, 1, 1).unwrap_or(at)) / DAY + 1
}

fn part(name: &str, value: &Value<'_>) -> Outcome {
    if name == "epoch" {
        return Ok(Value::Double(micros(value)? as f64 / SECOND as f64));
    }
    let at = match value {
        Value::Elapsed(length) => return part_of_duration(name, length.micros()?),
        Value::Moment(of_day)
            if of_day.form.is_of_day() && time::unit(name).is_some_and(|unit| unit < DAY) =>
        {
            time::ExactTime::of_nanos(of_day.nanos).micros
        }
        _ => value.timestamp()?,
    };
    let (year, month, day) = time::civil(at);
    let (hour, minute, second, micros) = time::time_of_day(at);
    Ok(Value::Int(match name.trim_end_matches('s') {
        "year" => year,
        "quarter" => (month + 2) / 3,
        "month" => month,
        // A week belongs to the year of its Thursday.
        "week" => (day_of_year(at + (3 - (weekday(at) + 6) % 7) * DAY) + 6) / 7,
        "day" => day,
        "dow" | "dayofweek" => weekday(at),
        "isodow" => (weekday(at) + 6) % 7 + 1,
        "doy" | "dayofyear" => day_of_year(at),
        "hour" => hour,
        "minute" => minute,
        "second" => second,
        "millisecond" => second * 1000 + micros / 1000,
        "microsecond" => second * SECOND + micros,
        _ => {
            return Err(format!(
                "{name:.40?} is not a part such as year, dow, hour or epoch"
            ));
        }
    }))
}

fn part_of_duration(name: &str, micros: i64) -> Outcome {
    Ok(Value::Int(match time::unit(name) {
        Some(DAY) => micros / DAY,
        Some(HOUR) => micros % DAY / HOUR,
        Some(MINUTE) => micros % HOUR / MINUTE,
        Some(unit @ ..MINUTE) => micros % MINUTE / unit,
        _ => return Err(format!("a duration has no part {name:.40?}; use epoch")),
    }))
}

fn format(at: i64, pattern: &str) -> Outcome {
    let (year, month, day) = time::civil(at);
    let (hour, minute, second, micros) = time::time_of_day(at);
    let month_name = MONTHS[size(month - 1)];
    let day_name = DAYS[size(weekday(at))];
    let mut out = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        if letter != '%' {
            out.push(letter);
            continue;
        }
        match letters.next().unwrap_or(' ') {
            'Y' => write!(out, "{year:04}"),
            'y' => write!(out, "{:02}", year % 100),
            'm' => write!(out, "{month:02}"),
            'd' => write!(out, "{day:02}"),
            'j' => write!(out, "{:03}", day_of_year(at)),
            'H' => write!(out, "{hour:02}"),
            'I' => write!(out, "{:02}", (hour + 11) % 12 + 1),
            'M' => write!(out, "{minute:02}"),
            'S' => write!(out, "{second:02}"),
            'g' => write!(out, "{:03}", micros / 1000),
            'f' => write!(out, "{micros:06}"),
            'p' => out.write_str(if hour < 12 { "AM" } else { "PM" }),
            'a' => out.write_str(&day_name[..3]),
            'A' => out.write_str(day_name),
            'b' => out.write_str(&month_name[..3]),
            'B' => out.write_str(month_name),
            '%' => out.write_char('%'),
            other => {
                return Err(format!(
                    "%{other} is not one of %Y %y %m %d %j %H %I %M %S %g %f %p %a %A %b %B"
                ));
            }
        }
        .expect("a string takes all text");
    }
    Ok(out.into())
}

fn scan(mut text: &str, pattern: &str) -> Option<i64> {
    let text = &mut text;
    let mut letters = pattern.chars();
    let mut year = 1900;
    let mut month = 1;
    let mut day = 1;
    let mut micros = 0_i64;
    let below = |text: &mut &str, bound| time::take_digits(text, 2).filter(|n| *n < bound);
    while let Some(letter) = letters.next() {
        if letter != '%' {
            *text = text.strip_prefix(letter)?;
            continue;
        }
        let mut more = 0;
        match letters.next()? {
            'Y' => year = time::take_digits(text, 4)?,
            'm' => month = below(text, 13)?,
            'd' => day = below(text, 32)?,
            'b' => {
                let (name, rest) = text.split_at_checked(3)?;
                let mut months = (1..).zip(MONTHS);
                month = months
                    .find(|month| month.1[..3].eq_ignore_ascii_case(name))?
                    .0;
                *text = rest;
            }
            'H' => more = below(text, 24)? * HOUR,
            'M' => more = below(text, 60)? * MINUTE,
            'S' => more = below(text, 60)? * SECOND,
            'f' | 'g' => more = time::take_fraction(text)?,
            'z' => more = -time::take_zone(text)?,
            _ => return None,
        }
        micros = micros.checked_add(more)?;
    }
    let at = time::midnight(year, month, day)?.checked_add(micros)?;
    text.is_empty().then_some(at)
}
