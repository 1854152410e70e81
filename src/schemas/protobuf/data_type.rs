//! The types of the values that the typed decoder gives.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::ProtobufSchema;
use super::read::MessageRole;
use crate::data_type::{DEPTH_MAX, RECORDS_MAX};
use crate::{DataType, TimeForm};

impl ProtobufSchema {
    pub(crate) fn data_type(&self, message: &str) -> DataType {
        let found = self.file.parent_pool().get_message_by_name(message);
        found.map_or(DataType::Unknown, |it| TypeWalk::default().message(&it))
    }
}

#[derive(Default)]
struct TypeWalk {
    /// The messages that enclose the current field.
    outer: Vec<MessageDescriptor>,
    /// All messages so far.
    messages: usize,
}

impl TypeWalk {
    fn message(&mut self, message: &MessageDescriptor) -> DataType {
        // A repeated field adds a list around each message.
        if 2 * self.outer.len() >= DEPTH_MAX || self.outer.contains(message) {
            return DataType::Json;
        }
        self.outer.push(message.clone());
        let found = match MessageRole::of(message) {
            MessageRole::Timestamp => DataType::instant(TimeForm::Nanos),
            MessageRole::Date => DataType::Date,
            MessageRole::Wrapper => {
                let only = message.fields().next();
                only.map_or(DataType::Unknown, |it| self.field(&it))
            }
            MessageRole::Special if matches!(message.name(), "Duration" | "FieldMask") => {
                DataType::Text
            }
            MessageRole::Special => DataType::Json,
            MessageRole::Plain if self.messages < RECORDS_MAX => {
                self.messages += 1;
                let member = |it: FieldDescriptor| (it.name().to_owned(), self.field(&it));
                DataType::Struct(message.fields().map(member).collect())
            }
            // Each decimal has a scale of its own.
            MessageRole::Plain | MessageRole::DecimalText | MessageRole::DecimalBytes => {
                DataType::Unknown
            }
        };
        self.outer.pop();
        found
    }

    fn field(&mut self, field: &FieldDescriptor) -> DataType {
        let item = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                return DataType::Map(Box::new(self.field(&entry.map_entry_value_field())));
            }
            Kind::Message(message) => self.message(&message),
            Kind::Bool => DataType::Bool,
            Kind::Uint64 | Kind::Fixed64 => DataType::Unsigned,
            Kind::Float | Kind::Double => DataType::Double,
            Kind::String | Kind::Enum(_) => DataType::Text,
            Kind::Bytes => DataType::Bytes,
            _ => DataType::Int,
        };
        if field.is_list() {
            DataType::List(Box::new(item))
        } else {
            item
        }
    }
}
