//! From the values of a decoder to ours, and from ours to those of an encoder.

use streambus_schemas::{Datum, Moment, Named, TimeForm};

use super::decimal::Decimal;
use super::elapsed::ElapsedUnit;
use super::{Value, codec, json, nested};

impl<'a> From<&'a Datum<'_>> for Value<'a> {
    fn from(datum: &'a Datum<'_>) -> Value<'a> {
        match datum {
            Datum::Null => Value::Null,
            Datum::Bool(value) => Value::Bool(*value),
            Datum::Int(number) => Value::Int(*number),
            Datum::Double(number) => Value::Double(*number),
            &Datum::Decimal(units, scale) => Value::Decimal(Decimal { units, scale }),
            Datum::Text(text) => Value::Text((**text).into()),
            Datum::Bytes(bytes, spelling) => Value::Bytes((**bytes).into(), *spelling),
            Datum::Time(time) if time.form == TimeForm::IsoDate => {
                Value::Date((time.nanos / 1000) as i64)
            }
            Datum::Time(time) => Value::Moment(*time),
            Datum::Duration(number, _) => ElapsedUnit::Micros.of(&(&**number).into()),
            Datum::List(items) => {
                let mut out = Vec::new();
                for item in items {
                    codec::put_value(&item.into(), &mut out);
                }
                Value::List(out.into())
            }
            Datum::Record(members) => object(&Datum::Null, members),
            Datum::Known(meaning, members) => object(meaning, members),
            Datum::Json(text) => json::parse(text),
        }
    }
}

fn object(meaning: &Datum<'_>, members: &[Named<'_>]) -> Value<'static> {
    let mut out = Vec::new();
    codec::put_value(&meaning.into(), &mut out);
    for member in members {
        nested::put_name(&member.name, member.synonyms, &mut out);
        codec::put_value(&(&member.value).into(), &mut out);
    }
    Value::Struct(out.into())
}

impl Value<'_> {
    pub(crate) fn datum(&self) -> Datum<'static> {
        let time = |micros: i64, form| Datum::Time(Moment::new(i128::from(micros) * 1000, form));
        match self {
            Value::Null => Datum::Null,
            Value::Bool(value) => Datum::Bool(*value),
            Value::Int(number) => Datum::Int(*number),
            Value::Double(number) => Datum::Double(*number),
            Value::Decimal(number) => Datum::Decimal(number.units, number.scale),
            Value::Text(_) | Value::Interval(_) => Datum::Text(self.text().into_owned().into()),
            Value::Timestamp(micros) => time(*micros, TimeForm::Iso),
            Value::Date(micros) => time(*micros, TimeForm::IsoDate),
            Value::Elapsed(length) => match (length.plain().datum(), length.nanos()) {
                (number, Ok(nanos)) => Datum::Duration(Box::new(number), nanos),
                (number, Err(_)) => number,
            },
            Value::Moment(time) => Datum::Time(*time),
            Value::Bytes(bytes, spelling) => Datum::Bytes(bytes.to_vec().into(), *spelling),
            Value::Json(_) | Value::List(_) | Value::Struct(_) => {
                let mut items = Vec::new();
                let mut members = Vec::new();
                if self.each_item(|item| items.push(item.datum())).is_some() {
                    return Datum::List(items);
                }
                self.each_member(|name, value| {
                    members.push(Named::new(name.to_owned(), value.datum()));
                });
                match self.meaning() {
                    Some(meaning) => Datum::Known(Box::new(meaning.datum()), members),
                    None => Datum::Record(members),
                }
            }
        }
    }
}
