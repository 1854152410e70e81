//! What the writer encodes: JSON, or values with types.

use std::borrow::Cow;

use super::{AvroType, Shape};
use crate::datum::decimal_text;
use crate::json::Json;
use crate::{ConnectType, Datum, Moment, Spelling, TimeForm};

pub(super) trait Input: Sized {
    /// Whether a field that it lacks is null, as in a row of a query.
    const OMITS_NULLS: bool = false;

    fn entries(&self) -> Option<Vec<(&str, &Self)>>;
    fn items(&self) -> Option<&[Self]>;
    /// The exact value in the units of `kind`, if it has no parts.
    fn scalar(&self, kind: &AvroType) -> Option<Json<'_>>;
    /// For a message.
    fn words(&self) -> String;
}

impl Input for Json<'_> {
    fn entries(&self) -> Option<Vec<(&str, &Self)>> {
        let members = self.members().iter().map(|(name, value)| (&**name, value));
        matches!(self, Json::Object(_)).then(|| members.collect())
    }

    fn items(&self) -> Option<&[Self]> {
        self.as_array()
    }

    fn scalar(&self, _: &AvroType) -> Option<Json<'_>> {
        match self {
            Json::Array(_) | Json::Object(_) => None,
            Json::String(text) => Some(Json::String(Cow::Borrowed(text))),
            other => Some(other.clone()),
        }
    }

    fn words(&self) -> String {
        self.describe()
    }
}

impl Input for Datum<'_> {
    const OMITS_NULLS: bool = true;

    fn entries(&self) -> Option<Vec<(&str, &Self)>> {
        Some(
            self.members()?
                .iter()
                .map(|it| (&*it.name, &it.value))
                .collect(),
        )
    }

    fn items(&self) -> Option<&[Self]> {
        match self {
            Datum::List(items) => Some(items),
            _ => None,
        }
    }

    fn scalar(&self, kind: &AvroType) -> Option<Json<'_>> {
        if let Some(epoch) = kind.epoch {
            return Some(Json::Number(count(self, epoch.form)?.to_string().into()));
        }
        if let (Some(ConnectType::Duration), Datum::Duration(..)) = (kind.connect, self) {
            return Some(Json::Number(
                count(self, TimeForm::Micros)?.to_string().into(),
            ));
        }
        if kind.decimal.is_some() {
            let (units, scale) = self.decimal()?;
            return Some(Json::Number(decimal_text(units, scale.into()).into()));
        }
        let text = match (&kind.shape, self) {
            (Shape::Bytes | Shape::Fixed(_), Datum::Bytes(bytes, _)) => {
                Spelling::Latin1.text(bytes)
            }
            (Shape::Fixed(16), Datum::Text(text)) if kind.is_uuid() => {
                Spelling::Latin1.text(&Spelling::uuid(text)?)
            }
            (Shape::String, Datum::Bytes(bytes, _)) if kind.is_uuid() => {
                (bytes.len() == 16).then(|| Spelling::Uuid.text(bytes))?
            }
            _ => return self.plain(),
        };
        Some(Json::String(text.into()))
    }

    fn words(&self) -> String {
        self.describe()
    }
}

/// A time in the unit of `form`. A plain number has that unit already.
pub(super) fn count(datum: &Datum<'_>, form: TimeForm) -> Option<i64> {
    if let (Datum::Text(text), true) = (datum, form.is_of_day()) {
        return Moment::parse_time_of_day(text, form)?.count();
    }
    if let Datum::Duration(_, nanos) = datum {
        return Moment::new(*nanos, form).count();
    }
    if let Some(time) = datum.moment() {
        return Moment::new(time.nanos, form)
            .count()
            .filter(|_| time.form.is_of_day() == form.is_of_day());
    }
    let count = datum.plain()?.as_whole()?;
    // Such a number is a time of today in a coarser unit, and would land in 1970.
    let doubtful = match form {
        TimeForm::Micros => 10_i64.pow(12)..10_i64.pow(13),
        TimeForm::Nanos => 10_i64.pow(12)..10_i64.pow(16),
        _ => return Some(count),
    };
    (!doubtful.contains(&count)).then_some(count)
}
