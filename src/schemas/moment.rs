//! Dates and times, exact to the nanosecond.

use std::fmt;

use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const SECOND: i128 = 1_000_000_000;
const DAY: i128 = 86_400 * SECOND;

/// How a format writes a time. Queries store these numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeForm {
    /// ISO 8601, with 3, 6 or 9 digits after the second.
    Iso = 0,
    /// As `Iso`, but a whole second has no fraction.
    Protobuf = 1,
    /// The day alone, in ISO 8601.
    IsoDate = 2,
    /// Days since 1970.
    Days = 3,
    /// Milliseconds since 1970.
    Millis = 4,
    /// Microseconds since 1970.
    Micros = 5,
    /// Nanoseconds since 1970.
    Nanos = 6,
    /// Milliseconds since midnight.
    MillisOfDay = 7,
    /// Microseconds since midnight.
    MicrosOfDay = 8,
    /// Nanoseconds since midnight.
    NanosOfDay = 9,
}

impl TimeForm {
    /// Each form at the index of its number.
    pub const ALL: [TimeForm; 10] = [
        Self::Iso,
        Self::Protobuf,
        Self::IsoDate,
        Self::Days,
        Self::Millis,
        Self::Micros,
        Self::Nanos,
        Self::MillisOfDay,
        Self::MicrosOfDay,
        Self::NanosOfDay,
    ];

    /// The nanoseconds of the unit, if the form is a number.
    pub fn unit(self) -> Option<i128> {
        match self {
            Self::Iso | Self::Protobuf | Self::IsoDate => None,
            Self::Days => Some(DAY),
            Self::Millis | Self::MillisOfDay => Some(1_000_000),
            Self::Micros | Self::MicrosOfDay => Some(1000),
            Self::Nanos | Self::NanosOfDay => Some(1),
        }
    }

    /// Whether it is a time of day, without a date.
    pub fn is_of_day(self) -> bool {
        matches!(
            self,
            Self::MillisOfDay | Self::MicrosOfDay | Self::NanosOfDay
        )
    }
}

/// A time, and the form in which JSON shows it. Packed, so that it fits beside a tag in 32 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C, packed(8))]
pub struct Moment {
    /// Since 1970, or since midnight.
    pub nanos: i128,
    /// How it is written.
    pub form: TimeForm,
    /// Whether it is the reading of a local clock, and not UTC.
    pub is_local: bool,
}

impl Moment {
    /// A time in UTC.
    pub fn new(nanos: i128, form: TimeForm) -> Moment {
        Moment {
            nanos,
            form,
            is_local: false,
        }
    }

    /// The number that stands for it, if its form has a unit that holds it exactly.
    pub fn count(self) -> Option<i64> {
        let unit = self.form.unit().filter(|unit| self.nanos % unit == 0)?;
        (self.nanos / unit).try_into().ok()
    }

    /// Another time of the same form.
    #[must_use]
    pub fn with_count(self, count: i64) -> Moment {
        Moment {
            nanos: i128::from(count) * self.form.unit().unwrap_or(1),
            ..self
        }
    }

    /// Reads ISO 8601. A time without an offset is in UTC.
    pub(crate) fn parse(text: &str) -> Option<Moment> {
        // The library also takes digits alone, which may as well be a count.
        text.get(4..)?.strip_prefix('-')?;
        let nanos = match text.parse::<Timestamp>() {
            Ok(time) => time.as_nanosecond(),
            Err(_) => text
                .trim_end_matches('Z')
                .parse::<DateTime>()
                .ok()?
                .duration_since(EPOCH)
                .as_nanos(),
        };
        Some(Moment::new(nanos, TimeForm::Iso))
    }

    /// Reads a time such as `09:30:00.250`. It has no date and no offset.
    pub(crate) fn parse_time_of_day(text: &str, form: TimeForm) -> Option<Moment> {
        text.get(2..)?.strip_prefix(':')?;
        let time = text.parse::<Time>().ok();
        let time = time.filter(|_| !text.contains(['+', '-']))?;
        Some(Moment::new(
            time.duration_since(Time::midnight()).as_nanos(),
            form,
        ))
    }

    pub(crate) fn of_date(year: i64, month: i64, day: i64) -> Option<Moment> {
        let year = i16::try_from(year).ok().filter(|year| *year > 0)?;
        let date = Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()?;
        Some(Moment::new(
            date.duration_since(EPOCH.date()).as_nanos(),
            TimeForm::IsoDate,
        ))
    }

    /// Its day, if it is a midnight.
    pub(crate) fn date(self) -> Option<Date> {
        self.civil()
            .filter(|_| self.nanos % DAY == 0)
            .map(DateTime::date)
    }

    /// ISO 8601 for a time that its format writes as a number. `None` unless parsing the text gives
    /// the number back: outside the years 1 to 9999, or outside the day.
    pub(crate) fn to_iso(self) -> Option<String> {
        let time = self.civil().filter(|time| time.year() > 0)?;
        if self.form.is_of_day() {
            return (0..DAY)
                .contains(&{ self.nanos })
                .then(|| time.time().to_string());
        }
        let form = match self.form {
            TimeForm::Days => TimeForm::IsoDate,
            _ => TimeForm::Iso,
        };
        Some(Moment { form, ..self }.to_string())
    }

    fn civil(self) -> Option<DateTime> {
        let seconds = self.nanos / SECOND;
        let nanos = self.nanos % SECOND;
        EPOCH
            .checked_add(SignedDuration::new(
                seconds.try_into().ok()?,
                nanos.try_into().ok()?,
            ))
            .ok()
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (None, Some(time)) = (self.form.unit(), self.civil()) else {
            return (self.nanos / self.form.unit().unwrap_or(1)).fmt(formatter);
        };
        let digits = match (self.form, time.subsec_nanosecond()) {
            (TimeForm::IsoDate, _) => return time.date().fmt(formatter),
            (TimeForm::Protobuf, 0) => 0,
            (_, nanos) if nanos % 1_000_000 == 0 => 3,
            (_, nanos) if nanos % 1000 == 0 => 6,
            _ => 9,
        };
        write!(
            formatter,
            "{time:.digits$}{}",
            if self.is_local { "" } else { "Z" }
        )
    }
}
