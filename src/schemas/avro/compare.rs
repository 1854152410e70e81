//! Whether one Avro schema reads the data of another: the specification's schema resolution. As in
//! Avro's Java library, namespaces do not count. That library also ignores the scale of a decimal
//! and the unit of a time. Here they count, because a reader would get other values.

use std::collections::HashSet;
use std::mem::discriminant;

use super::{AvroSchema, AvroType, Fields, Shape, Symbols, TypeIndex, split_name};
use crate::budget::Budget;
use crate::compatibility::{COMPARE_DEPTH_MAX, COMPARE_UNITS, FINDINGS_MAX, Roles};
use crate::error::{brief, extended};
use crate::{Incompatibility, Policy, TimeForm};

impl AvroSchema {
    /// Why this schema cannot read all data of `writer`.
    pub(crate) fn reads(
        &self,
        writer: &AvroSchema,
        roles: Roles,
        policy: Policy,
    ) -> Vec<Incompatibility> {
        let mut resolution = Resolution {
            reader: self,
            writer,
            roles,
            policy,
            seen: HashSet::new(),
            budget: Budget::of_units(COMPARE_UNITS),
            found: Vec::new(),
        };
        resolution.compare(self.root, writer.root, "", 0);
        resolution.found
    }
}

struct Resolution<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    roles: Roles,
    policy: Policy,
    /// Pairs of named types. Each is compared once, which also ends recursion.
    seen: HashSet<(TypeIndex, TypeIndex)>,
    budget: Budget,
    found: Vec<Incompatibility>,
}

impl Resolution<'_> {
    fn report(&mut self, rule: &'static str, path: &str, message: String) {
        if self.found.len() < FINDINGS_MAX {
            let path = if path.is_empty() { "/" } else { path }.to_owned();
            self.found.push(Incompatibility {
                rule,
                path,
                message,
            });
        }
    }

    fn compare(&mut self, ours: TypeIndex, theirs: TypeIndex, path: &str, depth: usize) {
        if self.budget.is_spent() || self.found.len() >= FINDINGS_MAX {
            return;
        }
        let read = &self.reader.types[ours];
        let written = &self.writer.types[theirs];
        if read.name.is_some() && written.name.is_some() && !self.seen.insert((ours, theirs)) {
            return;
        }
        if depth > COMPARE_DEPTH_MAX || self.budget.spend(breadth(read)).is_err() {
            self.budget.give_up("");
            return self.found.push(Incompatibility::too_complex(path));
        }
        let Roles { reader, writer } = self.roles;
        let our_label = brief(read.label());
        let their_label = brief(written.label());
        match (&read.shape, &written.shape) {
            (_, Shape::Union(branches)) => {
                for branch in branches {
                    self.compare(ours, *branch, path, depth + 1);
                }
            }
            (Shape::Union(branches), _) => {
                let rank =
                    |index: &TypeIndex| Some((fit(&self.reader.types[*index], written)?, *index));
                if let Some((_, branch)) = branches.iter().filter_map(rank).min() {
                    return self.compare(branch, theirs, path, depth + 1);
                }
                let message = format!(
                    "{writer} can write `{their_label}`, which the union of {reader} lacks"
                );
                self.report("MISSING_UNION_BRANCH", path, message);
            }
            _ if fit(read, written).is_none() => {
                if discriminant(&read.shape) == discriminant(&written.shape) {
                    let message = format!(
                        "{reader} calls the type `{our_label}`, and has no alias for `{their_label}` of {writer}"
                    );
                    return self.report("NAME_MISMATCH", path, message);
                }
                let message =
                    format!("`{our_label}` in {reader} cannot read `{their_label}` of {writer}");
                self.report("TYPE_MISMATCH", path, message);
            }
            (Shape::Array(ours), Shape::Array(theirs)) => {
                self.compare(*ours, *theirs, &extended(path, "items"), depth + 1);
            }
            (Shape::Map(ours), Shape::Map(theirs)) => {
                self.compare(*ours, *theirs, &extended(path, "values"), depth + 1);
            }
            (Shape::Fixed(ours), Shape::Fixed(theirs)) if ours != theirs => {
                let message =
                    format!("`{our_label}` has {ours} bytes in {reader}, and {theirs} in {writer}");
                self.report("FIXED_SIZE_MISMATCH", path, message);
            }
            (Shape::Enum(ours), Shape::Enum(theirs)) => self.symbols(ours, theirs, path),
            (Shape::Record(ours), Shape::Record(theirs)) => self.fields(ours, theirs, path, depth),
            _ if self.policy == Policy::Strict => self.units(read, written, path),
            _ => {}
        }
    }

    /// A plain type may gain or lose a unit: its number stays what its writer meant.
    fn units(&mut self, read: &AvroType, written: &AvroType, path: &str) {
        let is_text = |kind: &AvroType| matches!(kind.shape, Shape::String);
        let text = "a string".to_owned();
        let decimal = "a decimal".to_owned();
        let (rule, ours, theirs) = match (
            read.scale().zip(written.scale()),
            read.time_form().zip(written.time_form()),
        ) {
            (Some((ours, theirs)), _) if ours != theirs => (
                "DECIMAL_SCALE_CHANGED",
                format!("the scale {ours}"),
                format!("the scale {theirs}"),
            ),
            (_, Some((ours, theirs))) if ours != theirs => {
                ("TIME_UNIT_CHANGED", unit_words(ours), unit_words(theirs))
            }
            // Avro lets a string pass for bytes, so any short text would be an amount.
            _ if read.scale().is_some() && is_text(written) => {
                ("DECIMAL_TYPE_CHANGED", decimal, text)
            }
            _ if is_text(read) && written.scale().is_some() => {
                ("DECIMAL_TYPE_CHANGED", text, decimal)
            }
            _ => return,
        };
        let Roles { reader, writer } = self.roles;
        let message = format!(
            "{reader} has {ours}, and {writer} has {theirs}, so values change; add another \
             field, or accept that with the compatibilityPolicy LENIENT"
        );
        self.report(rule, path, message);
    }

    fn symbols(&mut self, ours: &Symbols, theirs: &Symbols, path: &str) {
        if ours.default.is_some() {
            return;
        }
        let lacking = theirs
            .list
            .iter()
            .filter(|symbol| !ours.places.contains_key(*symbol));
        let lacking: Vec<_> = lacking.take(FINDINGS_MAX).map(|one| brief(one)).collect();
        if !lacking.is_empty() {
            let Roles { reader, writer } = self.roles;
            let lacking = brief(&lacking.join(", "));
            let message =
                format!("the enum of {reader} has no default, and lacks {lacking} of {writer}");
            self.report("MISSING_ENUM_SYMBOLS", path, message);
        }
    }

    fn fields(&mut self, ours: &Fields, theirs: &Fields, path: &str, depth: usize) {
        let Roles { reader, writer } = self.roles;
        let path = extended(path, "fields");
        for field in &ours.list {
            let path = extended(&path, &field.name);
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            if let Some(place) = names.find_map(|name| theirs.places.get(name)) {
                self.compare(field.kind, theirs.list[*place].kind, &path, depth + 1);
            } else if field.default.is_none() {
                let name = brief(&field.name);
                let message = format!(
                    "{reader} has the field `{name}` without a default, and {writer} lacks it"
                );
                self.report("READER_FIELD_MISSING_DEFAULT_VALUE", &path, message);
            }
        }
    }
}

fn unit_words(form: TimeForm) -> String {
    let unit = match form.unit() {
        Some(1) => "nanoseconds",
        Some(1_000) => "microseconds",
        Some(1_000_000) => "milliseconds",
        _ => "days",
    };
    let start = if form.is_of_day() { "midnight" } else { "1970" };
    format!("{unit} since {start}")
}

/// The work of comparing a type, without its parts.
fn breadth(kind: &AvroType) -> usize {
    1 + match &kind.shape {
        Shape::Union(branches) => branches.len(),
        Shape::Enum(symbols) => symbols.list.len(),
        Shape::Record(fields) => fields.list.iter().map(|one| 1 + one.aliases.len()).sum(),
        _ => 0,
    }
}

/// How well two types match, without looking at their parts. A union reads with its lowest.
fn fit(read: &AvroType, written: &AvroType) -> Option<u8> {
    if discriminant(&read.shape) != discriminant(&written.shape) {
        let is_promoted = matches!(
            (&written.shape, &read.shape),
            (Shape::Int, Shape::Long)
                | (Shape::Int | Shape::Long, Shape::Float)
                | (Shape::Int | Shape::Long | Shape::Float, Shape::Double)
                | (Shape::String, Shape::Bytes)
                | (Shape::Bytes, Shape::String)
        );
        return is_promoted.then_some(3);
    }
    match (&read.name, &written.name) {
        (Some(ours), Some(theirs)) if ours.full != theirs.full => {
            if ours.aliases.contains(&theirs.full) {
                return Some(1);
            }
            (split_name(&ours.full).1 == split_name(&theirs.full).1).then_some(2)
        }
        _ => Some(0),
    }
}
