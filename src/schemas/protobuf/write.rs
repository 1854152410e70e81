//! Encodes values with types. Each takes the exact form that the library reads for its field.

use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Value, json};

use super::read::MessageRole;
use super::{ProtobufSchema, data_error};
use crate::budget::Budget;
use crate::datum::{bytes_of, decimal_text};
use crate::json::Json;
use crate::{DataError, Datum, FieldOutline, Moment, Named, Spelling, TimeForm, ValueKind};

impl ProtobufSchema {
    pub(crate) fn write(&self, message: &[i32], datum: &Datum<'_>) -> Result<Vec<u8>, DataError> {
        let kind = self.tables.descriptor(self.table(message)?);
        let fitted = fit(datum, &Kind::Message(kind.clone()))?;
        let body = DynamicMessage::deserialize(kind, fitted)
            .map_err(data_error)?
            .encode_to_vec();
        // The library does not look for required fields.
        self.validate(message, &body, &mut Budget::of_message(body.len())?)?;
        Ok(body)
    }

    pub(crate) fn fields(&self) -> Option<Vec<FieldOutline>> {
        let kind = self.tables.descriptor(self.table(&[]).ok()?);
        // A record may be any message of the file.
        let is_alone = self.declared.len() == 1;
        let outline = |field: FieldDescriptor| FieldOutline {
            names: vec![field.name().to_owned(), field.json_name().to_owned()],
            is_required: field.is_required(),
            gives: kinds(&field).map(|kinds| kinds[0]).filter(|_| is_alone),
            time_form: None,
            takes: kinds(&field).map(Vec::from),
            type_name: format!(
                "{}{:?}",
                if field.is_list() { "repeated " } else { "" },
                field.kind()
            ),
        };
        Some(kind.fields().map(outline).collect())
    }
}

/// What a field takes. It gives the first.
fn kinds(field: &FieldDescriptor) -> Option<&'static [ValueKind]> {
    use ValueKind::{Bool, CountedTime, List, Number, Record, Text, Time};
    Some(match field.kind() {
        _ if field.is_list() => &[List],
        Kind::Bool => &[Bool],
        Kind::String => &[Text, Time],
        Kind::Bytes => &[Text],
        Kind::Enum(_) => &[Text, Number],
        Kind::Message(kind) => match MessageRole::of(&kind) {
            MessageRole::Plain => &[Record],
            MessageRole::Timestamp => &[Time, CountedTime, Text],
            _ => return None,
        },
        _ => &[Number, CountedTime, Text],
    })
}

fn fit(datum: &Datum<'_>, kind: &Kind) -> Result<Value, DataError> {
    let fitted = match (kind, datum) {
        (_, Datum::Null) => Some(Value::Null),
        (_, Datum::List(items)) => return items.iter().map(|item| fit(item, kind)).collect(),
        (Kind::Message(message), _) => fit_message(datum, message)?,
        (Kind::Bytes, Datum::Bytes(bytes, _)) => Some(Spelling::Base64.text(bytes).into()),
        _ => datum.plain().and_then(|plain| fit_scalar(&plain, kind)),
    };
    fitted.ok_or_else(|| DataError::new(format!("expected {kind:?}, found {}", datum.describe())))
}

fn fit_scalar(plain: &Json<'_>, kind: &Kind) -> Option<Value> {
    match (plain, kind) {
        (Json::Bool(value), _) => Some((*value).into()),
        (Json::String(text), _) => Some((**text).into()),
        (Json::Number(digits), Kind::Double | Kind::Float) => {
            digits.parse::<f64>().ok().map(Value::from)
        }
        (_, Kind::String | Kind::Bytes | Kind::Bool) => None,
        _ => plain
            .as_whole::<i64>()
            .map(Value::from)
            .or_else(|| plain.as_whole::<u64>().map(Value::from)),
    }
}

fn fit_message(datum: &Datum<'_>, kind: &MessageDescriptor) -> Result<Option<Value>, DataError> {
    let time = || datum.moment().filter(|time| !time.form.is_of_day());
    let has_own_fields = |members: &[Named<'_>]| {
        matches!(datum, Datum::Record(_)) || members.len() == kind.fields().len()
    };
    Ok(match (MessageRole::of(kind), datum.members()) {
        (MessageRole::Special, _) => untyped(datum),
        (MessageRole::Wrapper, _) => kind
            .get_field(1)
            .map(|only| fit(datum, &only.kind()))
            .transpose()?,
        (MessageRole::Timestamp, _) => time().map(|time| {
            Moment::new(time.nanos, TimeForm::Protobuf)
                .to_string()
                .into()
        }),
        (role, Some(members)) if role == MessageRole::Plain || has_own_fields(members) => {
            let member = |one: &Named<'_>| {
                let fitted =
                    kind_of_member(kind, &one.name).and_then(|kind| fit(&one.value, &kind));
                Ok((
                    one.name.to_string(),
                    fitted.map_err(|error| error.within(&one.name))?,
                ))
            };
            Some(
                members
                    .iter()
                    .map(member)
                    .collect::<Result<_, DataError>>()?,
            )
        }
        (MessageRole::Plain, _) => None,
        (MessageRole::Date, _) => time()
            .and_then(Moment::date)
            .map(|it| json!({"year": it.year(), "month": it.month(), "day": it.day()})),
        (MessageRole::DecimalText, _) => datum
            .decimal()
            .map(|(units, scale)| json!({"value": decimal_text(units, scale.into())})),
        (MessageRole::DecimalBytes, _) => datum.decimal().map(|(units, scale)| {
            let digits = units.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
            let value = Spelling::Base64.text(&bytes_of(units));
            json!({"value": value, "precision": digits, "scale": scale})
        }),
    })
}

fn kind_of_member(message: &MessageDescriptor, name: &str) -> Result<Kind, DataError> {
    if message.is_map_entry() {
        return Ok(message.map_entry_value_field().kind());
    }
    let field = message
        .get_field_by_name(name)
        .or_else(|| message.get_field_by_json_name(name));
    let kind = field
        .map(|it| it.kind())
        .or_else(|| Some(message.get_extension_by_json_name(name)?.kind()));
    kind.ok_or_else(|| DataError::new("the schema has no such field"))
}

fn untyped(datum: &Datum<'_>) -> Option<Value> {
    match (datum, datum.members()) {
        (_, Some(members)) => members
            .iter()
            .map(|it| Some((it.name.to_string(), untyped(&it.value)?)))
            .collect(),
        (Datum::List(items), _) => items.iter().map(untyped).collect(),
        (Datum::Null, _) => Some(Value::Null),
        (Datum::Duration(number, _), _) => untyped(number),
        (Datum::Int(number), _) => Some((*number).into()),
        _ => fit_scalar(&datum.plain()?, &Kind::Double),
    }
}
