//! Values with the types that JSON lacks. Queries read and write these.
//!
//! A conversion is exact or fails: nothing here rounds a decimal or cuts a time.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::error::brief;
use crate::json::Json;
use crate::{Moment, TimeForm};

/// A decoded value. It borrows from its message and its schema where it can.
#[derive(Debug, Clone, PartialEq)]
pub enum Datum<'a> {
    /// No value.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A float or a double.
    Double(f64),
    /// Units of up to 38 digits, and how many of those follow the point.
    Decimal(i128, u8),
    /// A string, or the symbol of an enum.
    Text(Cow<'a, str>),
    /// Bytes, or a UUID.
    Bytes(Cow<'a, [u8]>, Spelling),
    /// A date or a time.
    Time(Moment),
    /// A length of time: its number, and its nanoseconds, which only a field of time takes. One
    /// that was read counts microseconds.
    Duration(Box<Datum<'a>>, i128),
    /// An array.
    List(Vec<Datum<'a>>),
    /// A record, a message or a map.
    Record(Vec<Named<'a>>),
    /// A Protobuf message that stands for a decimal or a date: that value, and the fields.
    Known(Box<Datum<'a>>, Vec<Named<'a>>),
    /// What only has a form in JSON, such as `google.protobuf.Struct`. It is read, never written.
    Json(String),
}

/// A member of a record.
#[derive(Debug, Clone, PartialEq)]
pub struct Named<'a> {
    /// Its name.
    pub name: Cow<'a, str>,
    /// Its names in other versions of the schema.
    pub synonyms: &'a [String],
    /// Its value.
    pub value: Datum<'a>,
}

/// A field that a record's version lacks, with the default of another version.
#[derive(Debug)]
pub struct DefaultField {
    /// Its name.
    pub name: String,
    /// Its aliases.
    pub synonyms: Vec<String>,
    /// Its default.
    pub value: Datum<'static>,
}

/// How bytes are shown as text. Queries store these numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Spelling {
    /// One character for each byte, as in Avro's JSON.
    Latin1 = 0,
    /// As in Protobuf's JSON.
    Base64 = 1,
    /// Hexadecimal digits in five groups.
    Uuid = 2,
}

impl Spelling {
    /// Each spelling at the index of its number.
    pub const ALL: [Spelling; 3] = [Self::Latin1, Self::Base64, Self::Uuid];

    /// The text of some bytes.
    pub fn text(self, bytes: &[u8]) -> String {
        match (self, <[u8; 16]>::try_from(bytes)) {
            (Spelling::Base64, _) => STANDARD.encode(bytes),
            (Spelling::Uuid, Ok(bytes)) => crate::Guid(bytes).to_string(),
            _ => bytes.iter().copied().map(char::from).collect(),
        }
    }

    /// The bytes of a UUID in its usual text. Its hyphens may be anywhere, or missing.
    pub fn uuid(text: &str) -> Option<[u8; 16]> {
        let digits = (text.len() <= 36).then(|| text.replace('-', ""))?;
        let uuid: uuid::fmt::Simple = digits.parse().ok()?;
        Some(uuid.into_uuid().into_bytes())
    }
}

impl<'a> Named<'a> {
    /// A member that has no other name.
    pub fn new(name: impl Into<Cow<'a, str>>, value: Datum<'a>) -> Named<'a> {
        Named {
            name: name.into(),
            synonyms: &[],
            value,
        }
    }
}

impl<'a> Datum<'a> {
    /// The double with the digits that the float prints, so that 0.1 stays 0.1.
    pub(crate) fn of_float(number: f32) -> Datum<'a> {
        Datum::Double(number.to_string().parse().unwrap_or(number.into()))
    }

    /// Its members lose their synonyms.
    pub(crate) fn into_owned(self) -> Datum<'static> {
        let owned = |members: Vec<Named<'_>>| {
            let own = |it: Named<'_>| Named::new(it.name.into_owned(), it.value.into_owned());
            members.into_iter().map(own).collect()
        };
        match self {
            Datum::Null => Datum::Null,
            Datum::Bool(value) => Datum::Bool(value),
            Datum::Int(number) => Datum::Int(number),
            Datum::Double(number) => Datum::Double(number),
            Datum::Decimal(units, scale) => Datum::Decimal(units, scale),
            Datum::Text(text) => Datum::Text(text.into_owned().into()),
            Datum::Bytes(bytes, spelling) => Datum::Bytes(bytes.into_owned().into(), spelling),
            Datum::Time(time) => Datum::Time(time),
            Datum::Duration(number, nanos) => Datum::Duration(number.into_owned().into(), nanos),
            Datum::List(items) => Datum::List(items.into_iter().map(Datum::into_owned).collect()),
            Datum::Record(members) => Datum::Record(owned(members)),
            Datum::Known(meaning, members) => {
                Datum::Known(meaning.into_owned().into(), owned(members))
            }
            Datum::Json(text) => Datum::Json(text),
        }
    }

    /// The memory that its parts take.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Datum::Text(text) => text.len(),
            Datum::Bytes(bytes, _) => bytes.len(),
            Datum::List(items) => items.iter().map(|it| size_of_val(it) + it.bytes()).sum(),
            other => {
                let members = other.members().unwrap_or_default().iter();
                members
                    .map(|it| size_of_val(it) + it.name.len() + it.value.bytes())
                    .sum()
            }
        }
    }

    /// `None` if it has more than 38 digits.
    pub(crate) fn of_units(units: i128, scale: i64) -> Option<Datum<'a>> {
        let zeros = u32::try_from(-scale).unwrap_or(0);
        let units = units.checked_mul(10_i128.checked_pow(zeros)?)?;
        let scale = u8::try_from(scale.max(0)).ok()?;
        (scale <= 38 && units.unsigned_abs() < 10_u128.pow(38))
            .then_some(Datum::Decimal(units, scale))
    }

    /// The decimal that a text spells as a JSON number.
    pub(crate) fn of_digits(text: &str) -> Option<Datum<'a>> {
        Json::of_data(text).ok()?.as_decimal()?;
        let (digits, exponent) = text
            .trim()
            .split_once(['e', 'E'])
            .unwrap_or((text.trim(), "0"));
        let scale = i64::try_from(digits.split_once('.').map_or(0, |parts| parts.1.len())).ok()?;
        Datum::of_units(
            digits.replace('.', "").parse().ok()?,
            scale - i64::from(exponent.parse::<i16>().ok()?),
        )
    }

    pub(crate) fn members(&self) -> Option<&[Named<'a>]> {
        match self {
            Datum::Record(members) | Datum::Known(_, members) => Some(members),
            _ => None,
        }
    }

    /// The units and the scale of a number, or of a text that spells one.
    pub(crate) fn decimal(&self) -> Option<(i128, u8)> {
        match self {
            Datum::Int(number) => Some(((*number).into(), 0)),
            Datum::Decimal(units, scale) => Some((*units, *scale)),
            Datum::Double(number) => Datum::of_digits(&number.to_string())?.decimal(),
            Datum::Text(text) => Datum::of_digits(text)?.decimal(),
            Datum::Known(meaning, _) | Datum::Duration(meaning, _) => meaning.decimal(),
            _ => None,
        }
    }

    /// A time, or the one that a text spells.
    pub(crate) fn moment(&self) -> Option<Moment> {
        match self {
            Datum::Time(moment) => Some(*moment),
            Datum::Text(text) => Moment::parse(text),
            Datum::Known(meaning, _) => meaning.moment(),
            _ => None,
        }
    }

    /// A value without parts, as JSON shows it.
    pub(crate) fn plain(&self) -> Option<Json<'_>> {
        Some(match self {
            Datum::Null => Json::Null,
            Datum::Bool(value) => Json::Bool(*value),
            Datum::Int(number) => Json::Number(number.to_string().into()),
            Datum::Double(number) if number.is_finite() => {
                Json::Number(format!("{number:?}").into())
            }
            Datum::Double(number) if number.is_nan() => Json::String("NaN".into()),
            Datum::Double(number) if *number < 0.0 => Json::String("-Infinity".into()),
            Datum::Double(_) => Json::String("Infinity".into()),
            Datum::Decimal(units, scale) => {
                Json::Number(decimal_text(*units, (*scale).into()).into())
            }
            Datum::Text(text) => Json::String(Cow::Borrowed(text)),
            Datum::Bytes(bytes, spelling) => Json::String(spelling.text(bytes).into()),
            Datum::Time(time) if time.form.unit().is_some() => {
                Json::Number(time.to_string().into())
            }
            Datum::Time(time) => Json::String(time.to_string().into()),
            Datum::Known(meaning, _) | Datum::Duration(meaning, _) => return meaning.plain(),
            Datum::List(_) | Datum::Record(_) | Datum::Json(_) => return None,
        })
    }

    /// The value and how to convert it, for a field that can't take it.
    pub(crate) fn describe(&self) -> String {
        match (self, self.plain()) {
            (Datum::Time(time), _) => format!(
                "the time {}; cut it with date_trunc, or count it with epoch_ms, \
                 epoch_us or epoch_ns",
                Moment::new(time.nanos, TimeForm::Iso)
            ),
            (Datum::Null, _) => "null; give it a value with coalesce".to_owned(),
            (_, Some(Json::Number(digits))) => format!(
                "{}; convert it with CAST, as in x::DECIMAL(18, 2) or x::TIMESTAMP",
                brief(&digits)
            ),
            (_, Some(plain)) => format!("{}; convert it with CAST", plain.describe()),
            (Datum::List(_), None) => "an array".to_owned(),
            (_, None) => "an object".to_owned(),
        }
    }
}

/// The number in big-endian two's complement, if it fits.
pub(crate) fn units_of(bytes: &[u8]) -> Option<i128> {
    let sign = -i128::from(bytes.first().is_some_and(|first| *first >= 0x80));
    bytes.iter().try_fold(sign, |units, byte| {
        Some(units.checked_mul(256)? | i128::from(*byte))
    })
}

/// The shortest bytes for [`units_of`].
pub(crate) fn bytes_of(units: i128) -> Vec<u8> {
    let redundant_bits = (units ^ (units >> 127)).leading_zeros() - 1;
    units.to_be_bytes()[redundant_bits as usize / 8..].to_vec()
}

pub(crate) fn decimal_text(units: i128, scale: usize) -> String {
    let digits = format!("{:0width$}", units.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    [
        if units < 0 { "-" } else { "" },
        whole,
        if scale > 0 { "." } else { "" },
        fraction,
    ]
    .concat()
}
