//! The answer of `DESCRIBE`: the fields of some rows, and their types.

use std::collections::{BTreeSet, HashMap};

use serde_json::json;
use streambus_schemas::Schema;

use crate::values::Value;

pub(crate) const COLUMNS: [&str; 3] = ["column_name", "column_type", "not_null"];
/// Deeper objects are shown as one field.
const DEPTH_MAX: usize = 4;
/// What a field takes beside its name.
const FIELD_BYTES: usize = 320;

#[derive(Default)]
pub(crate) struct RowShape {
    /// In the order in which they were found.
    fields: Vec<FieldShape>,
    places: HashMap<String, usize>,
    pub(crate) bytes: usize,
}

#[derive(Default)]
struct FieldShape {
    path: String,
    /// The schema's words, for a field without a value.
    declared: Option<String>,
    types: BTreeSet<&'static str>,
    values: u64,
}

impl RowShape {
    pub(crate) fn declare(&mut self, schema: &Schema) {
        for field in schema.fields().into_iter().flat_map(|it| it.0) {
            self.field(&field.names[0]).declared = Some(field.type_name);
        }
    }

    fn field(&mut self, path: &str) -> &mut FieldShape {
        let place = *self
            .places
            .entry(path.to_owned())
            .or_insert(self.fields.len());
        if place == self.fields.len() {
            self.bytes += FIELD_BYTES + 2 * path.len();
            self.fields.push(FieldShape {
                path: path.to_owned(),
                ..FieldShape::default()
            });
        }
        &mut self.fields[place]
    }

    pub(crate) fn add(&mut self, prefix: &str, depth: usize, object: &Value<'_>) {
        object.each_member(|name, value| {
            let path = format!("{prefix}{}", crate::values::brief(name));
            let value = value
                .meaning()
                .filter(|_| value.is_nested())
                .unwrap_or(value);
            let field = self.field(&path);
            field.values += u64::from(!value.is_null());
            field.types.extend(match value {
                Value::Null => None,
                _ if value.length().is_some() => Some("LIST"),
                _ if value.is_nested() => Some("STRUCT"),
                _ => Some(value.type_name()),
            });
            if value.is_nested() && depth + 1 < DEPTH_MAX {
                self.add(&(path + "."), depth + 1, &value);
            }
        });
    }

    /// A JSON object for each field.
    pub(crate) fn into_rows(self) -> impl DoubleEndedIterator<Item = Vec<u8>> {
        self.fields.into_iter().map(|field| {
            let seen = (field.values > 0).then(|| Vec::from_iter(field.types).join(" or "));
            let [name, kind, values] = COLUMNS;
            let row =
                json!({name: field.path, kind: seen.or(field.declared), values: field.values});
            row.to_string().into_bytes()
        })
    }
}
