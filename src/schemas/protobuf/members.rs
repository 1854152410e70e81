//! Follows a path through the messages, in the shape that the typed decoder gives them.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::ProtobufSchema;
use super::read::MessageRole;
use crate::members::best_match;
use crate::{DeclaredMembers, PathStep};

impl ProtobufSchema {
    pub(crate) fn members_at(&self, message: &[i32], path: &[PathStep]) -> Option<DeclaredMembers> {
        let mut kind = self.tables.descriptor(self.table(message).ok()?);
        let mut steps = path.iter();
        while let Some(step) = steps.next() {
            let PathStep::Member(name) = step else {
                return None;
            };
            let field = best_match(kind.fields(), name, |field, is_it| {
                self.names_of(field).any(is_it)
            })?;
            kind = message_in(&field.kind())?;
            if field.is_map() {
                steps.next()?;
                kind = message_in(&kind.map_entry_value_field().kind())?;
            } else if field.is_list() {
                steps.next().filter(|it| **it == PathStep::Each)?;
            }
        }
        let fields = kind.fields();
        let fields = fields.map(|it| self.names_of(&it).map(str::to_owned).collect());
        let extensions = kind.extensions().map(|it| vec![it.json_name().to_owned()]);
        Some(DeclaredMembers {
            names: fields.chain(extensions).collect(),
            is_closed: true,
        })
    }

    /// Only the encoder takes a field's JSON name.
    fn names_of<'a>(&'a self, field: &'a FieldDescriptor) -> impl Iterator<Item = &'a str> {
        let synonyms = self.synonyms(field).iter().map(String::as_str);
        std::iter::once(field.name()).chain(synonyms)
    }
}

/// The message, if it is decoded as an object of its fields.
fn message_in(kind: &Kind) -> Option<MessageDescriptor> {
    use MessageRole::{Special, Timestamp, Wrapper};
    let message = kind.as_message()?;
    let is_object = !matches!(MessageRole::of(message), Special | Timestamp | Wrapper);
    is_object.then(|| message.clone())
}
