//! Decodes Protobuf with its types, in the shape that its JSON has.

use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};

use super::{ProtobufSchema, data_error, json_of};
use crate::budget::Budget;
use crate::datum::units_of;
use crate::{DataError, Datum, Moment, Named, Spelling, TimeForm};

/// What a message stands for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum MessageRole {
    Plain,
    Timestamp,
    /// Its field 1, which may be absent.
    Wrapper,
    /// JSON of a form of its own.
    Special,
    Date,
    DecimalText,
    DecimalBytes,
}

impl MessageRole {
    pub(super) fn of(kind: &MessageDescriptor) -> MessageRole {
        match (kind.package_name(), kind.name()) {
            ("google.protobuf", "Timestamp") => Self::Timestamp,
            (
                "google.protobuf",
                "Any" | "Duration" | "FieldMask" | "ListValue" | "Struct" | "Value",
            ) => Self::Special,
            ("google.protobuf", name) if name.ends_with("Value") && kind.fields().len() == 1 => {
                Self::Wrapper
            }
            ("google.type", "Date") => Self::Date,
            ("google.type", "Decimal") => Self::DecimalText,
            ("confluent.type", "Decimal") => Self::DecimalBytes,
            _ => Self::Plain,
        }
    }
}

impl ProtobufSchema {
    pub(crate) fn learn_names(&mut self, other: &ProtobufSchema) {
        for own in self.file.parent_pool().all_messages() {
            let Some(theirs) = other
                .file
                .parent_pool()
                .get_message_by_name(own.full_name())
            else {
                continue;
            };
            for renamed in theirs
                .fields()
                .filter(|it| own.get_field_by_name(it.name()).is_none())
            {
                if let Some(field) = own.get_field(renamed.number()) {
                    let names = self
                        .synonyms
                        .entry(field.full_name().to_owned())
                        .or_default();
                    names.retain(|name| name != renamed.name());
                    names.push(renamed.name().to_owned());
                }
            }
        }
    }

    pub(super) fn synonyms(&self, field: &FieldDescriptor) -> &[String] {
        self.synonyms
            .get(field.full_name())
            .map_or(&[], Vec::as_slice)
    }

    pub(crate) fn read(
        &self,
        table: usize,
        body: &[u8],
        wanted: &dyn Fn(&str) -> bool,
        budget: &mut Budget,
    ) -> Result<Datum<'_>, DataError> {
        self.tables.validate(table, body, budget)?;
        budget.check_tree()?;
        let kind = self.tables.descriptor(table);
        let is_plain = MessageRole::of(&kind) == MessageRole::Plain;
        let wanted = |field: &FieldDescriptor| {
            !is_plain
                || wanted(field.name())
                || self.synonyms(field).iter().any(|name| wanted(name))
        };
        // A later member of a `oneof` clears an earlier one.
        let keeps = |number| {
            kind.get_field(number)
                .is_none_or(|it| wanted(&it) || it.containing_oneof().is_some())
        };
        let body = self.tables.only(body, keeps)?;
        self.of_message(
            &DynamicMessage::decode(kind, &body[..]).map_err(data_error)?,
            &wanted,
            budget,
        )
    }

    fn of_message(
        &self,
        message: &DynamicMessage,
        wanted: &dyn Fn(&FieldDescriptor) -> bool,
        budget: &mut Budget,
    ) -> Result<Datum<'_>, DataError> {
        let kind = message.descriptor();
        let mut members = Vec::new();
        let role = MessageRole::of(&kind);
        if role == MessageRole::Special {
            let json = json_of(message, false)?;
            return budget.build(json.len()).map(|()| Datum::Json(json));
        }
        for field in kind
            .fields()
            .filter(|it| wanted(it) && (!it.supports_presence() || message.has_field(it)))
        {
            let synonyms = self.synonyms(&field);
            budget.build(field.name().len() + synonyms.iter().map(String::len).sum::<usize>())?;
            let value = self.of_value(&message.get_field(&field), &field.kind(), budget);
            let value = value.map_err(|error| error.within(field.name()))?;
            members.push(Named {
                name: field.name().to_owned().into(),
                synonyms,
                value,
            });
        }
        for (field, value) in message.extensions() {
            budget.build(field.json_name().len())?;
            members.push(Named::new(
                field.json_name().to_owned(),
                self.of_value(value, &field.kind(), budget)?,
            ));
        }
        Ok(match (role, meaning(role, &members)) {
            (MessageRole::Wrapper, _) => members.pop().map_or(Datum::Null, |only| only.value),
            (MessageRole::Timestamp, time) => {
                time.ok_or_else(|| DataError::new("the timestamp is outside the years 1 to 9999"))?
            }
            (_, Some(meaning)) => Datum::Known(Box::new(meaning), members),
            (_, None) => Datum::Record(members),
        })
    }

    fn of_value(
        &self,
        value: &Value,
        kind: &Kind,
        budget: &mut Budget,
    ) -> Result<Datum<'_>, DataError> {
        budget.build(0)?;
        Ok(match value {
            Value::Bool(value) => Datum::Bool(*value),
            Value::I32(number) => Datum::Int((*number).into()),
            Value::U32(number) => Datum::Int((*number).into()),
            Value::I64(number) => Datum::Int(*number),
            Value::U64(number) => {
                i64::try_from(*number).map_or(Datum::Decimal((*number).into(), 0), Datum::Int)
            }
            Value::F32(number) => Datum::of_float(*number),
            Value::F64(number) => Datum::Double(*number),
            Value::String(text) => Datum::Text(text.clone().into()),
            Value::Bytes(bytes) => Datum::Bytes(bytes.to_vec().into(), Spelling::Base64),
            Value::EnumNumber(number) => {
                match kind.as_enum().and_then(|it| it.get_value(*number)) {
                    Some(symbol) if symbol.full_name() == "google.protobuf.NULL_VALUE" => {
                        Datum::Null
                    }
                    Some(symbol) => {
                        budget.build(symbol.name().len())?;
                        Datum::Text(symbol.name().to_owned().into())
                    }
                    None => Datum::Int((*number).into()),
                }
            }
            Value::Message(message) => self.of_message(message, &|_| true, budget)?,
            Value::List(items) => {
                let items = items.iter().map(|item| self.of_value(item, kind, budget));
                Datum::List(items.collect::<Result<_, _>>()?)
            }
            Value::Map(map) => {
                let kind = kind
                    .as_message()
                    .map_or(Kind::Bytes, |it| it.map_entry_value_field().kind());
                let mut members = Vec::new();
                for (key, value) in map {
                    let name = match key {
                        MapKey::String(text) => text.clone(),
                        other => Value::from(other.clone()).to_string(),
                    };
                    members.push(Named::new(name, self.of_value(value, &kind, budget)?));
                }
                // The library's order is random, and equal maps must give equal keys.
                members.sort_by(|one, two| one.name.cmp(&two.name));
                Datum::Record(members)
            }
        })
    }
}

fn meaning(role: MessageRole, members: &[Named<'_>]) -> Option<Datum<'static>> {
    let int = |place: usize| match members.get(place)?.value {
        Datum::Int(number) => Some(number),
        _ => None,
    };
    match (role, &members.first()?.value) {
        (MessageRole::Timestamp, Datum::Int(seconds @ -62_135_596_800..253_402_300_800)) => {
            let nanos = i128::from(*seconds) * 1_000_000_000 + i128::from(int(1)?);
            Some(Datum::Time(Moment::new(nanos, TimeForm::Protobuf)))
        }
        (MessageRole::Date, _) => Moment::of_date(int(0)?, int(1)?, int(2)?).map(Datum::Time),
        (MessageRole::DecimalText, Datum::Text(text)) => Datum::of_digits(text),
        (MessageRole::DecimalBytes, Datum::Bytes(bytes, _)) => {
            Datum::of_units(units_of(bytes)?, int(2)?)
        }
        _ => None,
    }
}
