//! What the fields of a schema give and take, so that a query is checked before it has a row.

use crate::TimeForm;
use crate::json::{Dialect, Json};

/// A family of values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// True or false.
    Bool,
    /// Any number.
    Number,
    /// Text or bytes.
    Text,
    /// A date or a time that JSON shows as text.
    Time,
    /// One that JSON shows as a number.
    CountedTime,
    /// An array.
    List,
    /// A record or a map.
    Record,
}

/// A field at the top of a schema.
#[derive(Debug, Clone)]
pub struct FieldOutline {
    /// Its name, and then the others that it is written by.
    pub names: Vec<String>,
    /// Whether each message must give it.
    pub is_required: bool,
    /// What it is read as, if that is always the same.
    pub gives: Option<ValueKind>,
    /// The unit of a [`ValueKind::CountedTime`].
    pub time_form: Option<TimeForm>,
    /// The kinds of which it takes at least one value. `None` if that is not known.
    pub takes: Option<Vec<ValueKind>>,
    /// Its type, for a message.
    pub type_name: String,
}

/// The fields that a JSON Schema names at its top, and whether it allows no others.
pub(crate) fn of_json_schema(text: &str) -> Option<(Vec<FieldOutline>, bool)> {
    use ValueKind::{Bool, CountedTime, List, Number, Record, Text, Time};
    // Older drafts ignore all that stands beside a reference.
    let root = Json::of_schema(text, Dialect::JsonSchema)
        .ok()
        .filter(|it| it.get("$ref").is_none())?;
    let required = root
        .get("required")
        .and_then(Json::as_strings)
        .unwrap_or_default();
    let fields = root
        .get("properties")?
        .members()
        .iter()
        .map(|(name, rule)| {
            let type_name = rule
                .get("type")
                .and_then(Json::as_str)
                .filter(|_| rule.get("$ref").is_none());
            let takes = match type_name {
                Some("boolean") => Some(vec![Bool]),
                Some("integer" | "number") => Some(vec![Number, CountedTime]),
                Some("string") => Some(vec![Text, Time]),
                Some("array") => Some(vec![List]),
                Some("object") => Some(vec![Record]),
                _ => None,
            };
            FieldOutline {
                names: vec![name.to_string()],
                is_required: required.iter().any(|one| one == name),
                gives: takes.as_ref().map(|kinds| kinds[0]),
                time_form: None,
                takes,
                type_name: type_name.unwrap_or_default().to_owned(),
            }
        });
    let is_closed = root.get("additionalProperties") == Some(&Json::Bool(false))
        && root.get("patternProperties").is_none();
    Some((fields.collect(), is_closed))
}
