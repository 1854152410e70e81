//! Conversions between types.

use std::borrow::Cow;

use streambus_schemas::{Moment, Spelling, TimeForm};

use super::decimal::Decimal;
use super::time::ExactTime;
use super::{Failure, Value, edition, json, time, whole};

/// The target of a `CAST`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Type {
    Boolean,
    /// With this many bits.
    Integer(u32),
    Float,
    Double,
    /// With a precision and a scale.
    Decimal(u8, u8),
    Text,
    Timestamp,
    TimestampNs,
    Date,
    Json,
    Uuid,
}

impl Value<'_> {
    fn unfit(&self, kind: &str) -> Failure {
        format!("cannot convert {} to {kind}", self.described())
    }

    pub(crate) fn boolean(&self) -> Result<bool, Failure> {
        match self {
            Value::Bool(value) => Ok(*value),
            Value::Text(text) => match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "yes" | "y" | "1" => Ok(true),
                "false" | "f" | "no" | "n" | "0" => Ok(false),
                _ => Err(self.unfit("BOOLEAN")),
            },
            Value::Elapsed(length) => length.plain().boolean(),
            number if number.is_number() => Ok(number.double()? != 0.0),
            _ => Err(self.unfit("BOOLEAN")),
        }
    }

    /// The value as an integer, a decimal or a double.
    pub(crate) fn number(&self) -> Result<Value<'static>, Failure> {
        match self {
            Value::Bool(value) => Some(Value::Int((*value).into())),
            Value::Text(text) => parse_number(text.trim()),
            number if number.is_number() => Some(number.view().into_owned()),
            Value::Moment(time) => time.count().map(Value::Int),
            _ => self.meaning().filter(Value::is_number),
        }
        .ok_or_else(|| self.unfit("a number"))
    }

    pub(crate) fn double(&self) -> Result<f64, Failure> {
        match self {
            Value::Double(number) => Ok(*number),
            Value::Int(number) => Ok(*number as f64),
            Value::Decimal(number) => Ok(number.double()),
            Value::Text(text) => text.trim().parse().map_err(|_| self.unfit("DOUBLE")),
            _ => self.number()?.double(),
        }
    }

    /// Doubles round half to even, and decimals away from zero.
    pub(crate) fn integer(&self) -> Result<i64, Failure> {
        match self {
            Value::Int(number) => Some(*number),
            Value::Double(number) => whole(number.round_ties_even()),
            Value::Decimal(number) => number.rounded(0).and_then(|n| { n.units }.try_into().ok()),
            _ => self.number()?.integer().ok(),
        }
        .ok_or_else(|| self.unfit("BIGINT"))
    }

    /// For a value that is not a double.
    pub(crate) fn decimal(&self) -> Result<Decimal, Failure> {
        match self.number()? {
            Value::Int(number) => Ok(Decimal::of(number)),
            Value::Decimal(number) => Ok(number),
            _ => Err(self.unfit("DECIMAL")),
        }
    }

    /// Microseconds. A number counts milliseconds, as Kafka's timestamps do.
    #[inline]
    pub(crate) fn timestamp(&self) -> Result<i64, Failure> {
        match self {
            Value::Timestamp(micros) | Value::Date(micros) => Some(*micros),
            Value::Elapsed(length) => Some(length.micros()?),
            Value::Int(millis) => millis.checked_mul(1000),
            Value::Double(_) | Value::Decimal(_) => whole((self.double()? * 1000.0).round()),
            Value::Text(text) => time::parse(text.trim()),
            Value::Moment(time) if !time.form.is_of_day() => {
                Some(ExactTime::of_nanos(time.nanos).micros)
            }
            _ => self.meaning().and_then(|it| it.timestamp().ok()),
        }
        .filter(|micros| time::RANGE.contains(micros))
        .ok_or_else(|| {
            self.unfit("TIMESTAMP, which takes ISO 8601 text or milliseconds since 1970")
        })
    }

    /// As [`Value::timestamp`], with nanoseconds.
    #[inline]
    pub(crate) fn exact_time(&self) -> Result<ExactTime, Failure> {
        let of_millis = |millis: Decimal| Some(ExactTime::of_nanos(millis.with_scale(6)?.units));
        let exact = match self {
            Value::Int(_) | Value::Timestamp(_) => None,
            _ if !edition::is_typed() => None,
            Value::Text(text) => time::parse_exact(text.trim()),
            Value::Moment(time) if !time.form.is_of_day() => Some(ExactTime::of_nanos(time.nanos)),
            Value::Elapsed(length) => Some(ExactTime::of_nanos(length.nanos()?)),
            Value::Decimal(millis) => of_millis(*millis),
            // For a time of today, a double's digits below a microsecond are noise.
            Value::Double(millis) if millis.abs() < 1e9 => {
                Decimal::of_double(*millis).and_then(of_millis)
            }
            _ => None,
        };
        let exact = exact.filter(|time| time::RANGE.contains(&time.micros));
        exact.map_or_else(|| self.timestamp().map(ExactTime::of_micros), Ok)
    }

    /// A time that was computed from the result of `AT TIME ZONE` stays on the same clock.
    pub(crate) fn on_clock_of(self, source: &Value<'_>) -> Self {
        if let Value::Moment(
            local @ Moment {
                form: TimeForm::Iso,
                is_local: true,
                ..
            },
        ) = source
            && let Ok(time) = self.exact_time()
        {
            return Value::Moment(Moment {
                nanos: time.in_nanos(),
                ..*local
            });
        }
        self
    }

    /// The timestamp of an exact time.
    pub(crate) fn of_time(time: ExactTime) -> Value<'static> {
        match time.nanos {
            0 => Value::Timestamp(time.micros),
            _ => Value::Moment(Moment::new(time.in_nanos(), TimeForm::Iso)),
        }
    }

    /// The value as `CAST(value AS VARCHAR)` prints it.
    pub(crate) fn text(&self) -> Cow<'_, str> {
        match self {
            Value::Null => "NULL".into(),
            Value::Text(text) | Value::Json(text) => Cow::Borrowed(text),
            Value::Bool(value) => value.to_string().into(),
            Value::Int(number) => number.to_string().into(),
            Value::Double(number) => double_text(*number).into(),
            Value::Decimal(number) => number.to_string().into(),
            Value::Timestamp(micros) => time::timestamp_text(*micros).into(),
            Value::Date(micros) => time::date_text(*micros).into(),
            Value::Interval(micros) => time::interval_text(*micros).into(),
            Value::Moment(time) if time.form == TimeForm::Iso => {
                let text = time.to_string().replace('T', " ");
                text.trim_end_matches(['Z', '0'])
                    .trim_end_matches('.')
                    .to_owned()
                    .into()
            }
            Value::Moment(time) => time.to_string().into(),
            Value::Elapsed(length) => length.plain().text().into_owned().into(),
            Value::Bytes(bytes, spelling) => spelling.text(bytes).into(),
            Value::List(_) | Value::Struct(_) => {
                let mut out = Vec::new();
                json::write(self, &mut out);
                String::from_utf8_lossy(&out).into_owned().into()
            }
        }
    }

    pub(crate) fn cast(self, target: Type) -> Result<Self, Failure> {
        Ok(match (target, &self) {
            (_, Value::Null) | (Type::Text, Value::Text(_)) => self,
            (Type::Boolean, _) => Value::Bool(self.boolean()?),
            (Type::Integer(bits), _) => match self.integer()? {
                number if matches!(number >> (bits - 1), 0 | -1) => Value::Int(number),
                _ => return Err(self.unfit(&format!("an integer of {bits} bits"))),
            },
            (Type::Float, _) => match self.double()? {
                number if number.is_finite() && (number as f32).is_infinite() => {
                    return Err(self.unfit("FLOAT"));
                }
                number => Value::Double((number as f32).into()),
            },
            (Type::Double, _) => Value::Double(self.double()?),
            (Type::Decimal(precision, scale), _) => {
                let number = match self.number()? {
                    Value::Double(number) if !number.is_finite() => None,
                    Value::Double(number) => {
                        let units = number * 10_i128.pow(scale.into()) as f64;
                        // A product this large has digits that the number never had.
                        let printed = (units.abs() > 1e15 && scale > 0 && edition::is_typed())
                            .then(|| Decimal::of_double(number)?.with_scale(scale));
                        printed.unwrap_or_else(|| Decimal::new(units.round() as i128, scale))
                    }
                    exact => exact.decimal()?.with_scale(scale),
                };
                let unfit = || self.unfit(&format!("DECIMAL({precision},{scale})"));
                Value::Decimal(number.filter(|n| n.fits(precision)).ok_or_else(unfit)?)
            }
            (Type::Text, _) => self.text().into_owned().into(),
            (Type::Timestamp, _) => Value::Timestamp(self.timestamp()?),
            (Type::TimestampNs, _) => Value::of_time(self.exact_time()?),
            (Type::Uuid, Value::Bytes(bytes, _)) if bytes.len() == 16 => {
                Spelling::Uuid.text(bytes).into()
            }
            (Type::Uuid, _) => Spelling::Uuid
                .text(&Spelling::uuid(&self.text()).ok_or_else(|| self.unfit("UUID"))?)
                .into(),
            (Type::Date, _) => Value::Date(time::floor(self.timestamp()?, time::DAY)),
            (Type::Json, Value::Text(text)) => json::parse_checked(text)?.into_owned(),
            (Type::Json, _) => self,
        })
    }
}

/// Reads a number as SQL writes it: one with a point is exact, one with an exponent is a double.
pub(crate) fn parse_number(text: &str) -> Option<Value<'static>> {
    let exact = text.parse().ok().map(Value::Int);
    let exact = exact.or_else(|| Decimal::parse(text).map(Value::Decimal));
    exact.or_else(|| text.parse().ok().map(Value::Double))
}

fn double_text(number: f64) -> String {
    let text = format!("{number:?}").to_ascii_lowercase();
    match text.split_once('e') {
        Some((digits, exponent)) => format!("{digits}e{:+03}", exponent.parse().unwrap_or(0)),
        None => text,
    }
}
