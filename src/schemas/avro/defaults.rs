//! Gives the records of one version the defaults of the fields that other versions have.

use std::collections::HashSet;

use super::fields::names;
use super::{AvroSchema, Field, Fields, Shape};
use crate::budget::Budget;
use crate::compatibility::COMPARE_UNITS;
use crate::{Datum, DefaultField};

impl AvroSchema {
    /// As [`crate::Schema::learn_defaults`].
    pub(crate) fn learn_defaults(&mut self, versions: &[&AvroSchema]) {
        let mut budget = Budget::of_units(COMPARE_UNITS);
        let root = self.root;
        let Some(latest) = versions.first() else {
            return;
        };
        let records = latest.records_by_name();
        for kind in &mut self.types {
            if let Some(theirs) = kind.counterpart(&records)
                && let Shape::Record(own) = &mut kind.shape
            {
                own.added = latest.defaults(theirs, &mut known_names(own), &mut budget);
            }
        }
        let Shape::Record(own) = &self.types[root].shape else {
            return;
        };
        let mut known = known_names(own);
        let mut dropped = Vec::new();
        for (place, version) in versions.iter().enumerate() {
            if let Some(theirs) = self.types[root].counterpart(&version.records_by_name()) {
                let defaults = version.defaults(theirs, &mut known, &mut budget);
                dropped.extend(defaults.into_iter().filter(|_| place > 0));
            }
        }
        self.dropped = dropped;
    }

    pub(crate) fn dropped_fields(&self) -> &[DefaultField] {
        &self.dropped
    }

    /// Those of `fields` whose names are not `known` yet. A default of null needs no member.
    fn defaults(
        &self,
        fields: &Fields,
        known: &mut HashSet<String>,
        budget: &mut Budget,
    ) -> Vec<DefaultField> {
        let mut defaults = Vec::new();
        for field in &fields.list {
            let is_new = names(field).all(|name| !known.contains(name));
            known.extend(names(field).cloned());
            if is_new
                && let Some(value) = self.default_of(field, budget)
                && value != Datum::Null
            {
                defaults.push(DefaultField {
                    name: field.name.clone(),
                    synonyms: field.synonyms.clone(),
                    value,
                });
            }
        }
        defaults
    }

    /// It passes the encoding, so that it gets the logical type of a stored value.
    fn default_of(&self, field: &Field, budget: &mut Budget) -> Option<Datum<'static>> {
        let bytes = self.encode_default(field.kind, field.default.as_ref()?, budget);
        let bytes = bytes.ok()?;
        let value = self.read_part(field.kind, &bytes, budget).ok()?;
        Some(value.into_owned())
    }
}

fn known_names(fields: &Fields) -> HashSet<String> {
    fields.list.iter().flat_map(names).cloned().collect()
}
