//! The names of fields across versions, and the kinds of their values.

use std::collections::HashMap;

use super::write::expectation;
use super::{AvroSchema, AvroType, Field, Fields, Shape, split_name};
use crate::{FieldOutline, ValueKind};

impl AvroSchema {
    pub(crate) fn fields(&self) -> Option<Vec<FieldOutline>> {
        let Shape::Record(fields) = &self.types[self.root].shape else {
            return None;
        };
        Some(
            fields
                .list
                .iter()
                .map(|field| self.outline(field))
                .collect(),
        )
    }

    fn outline(&self, field: &Field) -> FieldOutline {
        let mut kind = &self.types[field.kind];
        let mut wrapped = None;
        if let Shape::Union(branches) = &kind.shape
            && self.is_optional(branches)
        {
            let mut kinds = branches.iter().map(|branch| &self.types[*branch]);
            kind = kinds
                .find(|it| !matches!(it.shape, Shape::Null))
                .unwrap_or(kind);
            // An object may name the branch.
            wrapped = Some(ValueKind::Record);
        }
        FieldOutline {
            names: names(field).cloned().collect(),
            is_required: field.default.is_none(),
            gives: kinds(kind).map(|kinds| kinds[0]),
            time_form: kind.epoch.map(|it| it.form),
            takes: kinds(kind).map(|kinds| kinds.iter().copied().chain(wrapped).collect()),
            type_name: expectation(kind),
        }
    }

    pub(crate) fn learn_names(&mut self, other: &AvroSchema) {
        let records = other.records_by_name();
        for kind in &mut self.types {
            if let Some(theirs) = kind.counterpart(&records)
                && let Shape::Record(fields) = &mut kind.shape
            {
                fields.learn_names(theirs);
            }
        }
    }

    pub(super) fn records_by_name(&self) -> HashMap<&str, &Fields> {
        let mut records = HashMap::new();
        for kind in &self.types {
            if let (Shape::Record(fields), Some(name)) = (&kind.shape, &kind.name) {
                for full in name.aliases.iter().chain([&name.full]) {
                    records.insert(full.as_str(), &**fields);
                    records.entry(split_name(full).1).or_insert(&**fields);
                }
            }
        }
        records
    }
}

impl AvroType {
    /// The same record in another version. As in Avro's resolution, the namespace may differ.
    pub(super) fn counterpart<'a>(
        &self,
        records: &HashMap<&str, &'a Fields>,
    ) -> Option<&'a Fields> {
        let full = &*self.name.as_ref()?.full;
        records
            .get(full)
            .or(records.get(split_name(full).1))
            .copied()
    }
}

impl Fields {
    fn learn_names(&mut self, other: &Fields) {
        let known = self.list.iter().enumerate();
        let known: HashMap<_, _> = known
            .flat_map(|(place, field)| names(field).map(move |name| (name.clone(), place)))
            .collect();
        for field in &other.list {
            if let Some(place) = names(field).find_map(|name| known.get(name)) {
                let new = names(field).filter(|name| !known.contains_key(*name));
                self.list[*place].synonyms.extend(new.cloned());
            }
        }
    }
}

pub(super) fn names(field: &Field) -> impl Iterator<Item = &String> {
    std::iter::once(&field.name).chain(&field.synonyms)
}

/// What a type takes. It gives the first.
fn kinds(kind: &AvroType) -> Option<&'static [ValueKind]> {
    use ValueKind::{Bool, CountedTime, List, Number, Record, Text, Time};
    Some(match kind.shape {
        _ if kind.epoch.is_some() => &[CountedTime, Time, Number, Text],
        _ if kind.decimal.is_some() => &[Number, Text],
        Shape::Null | Shape::Union(_) => return None,
        Shape::Boolean => &[Bool],
        Shape::Int | Shape::Long | Shape::Float | Shape::Double => &[Number, CountedTime],
        Shape::String => &[Text, Time],
        Shape::Bytes | Shape::Fixed(_) | Shape::Enum(_) => &[Text],
        Shape::Array(_) => &[List],
        Shape::Map(_) | Shape::Record(_) => &[Record],
    })
}
