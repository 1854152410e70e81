//! The rules of compatibility for objects.

use std::collections::BTreeSet;

use streambus_proto::inserted::Inserted;

use super::compare::{Findings, Proof};
use super::scalars::common;
use super::view::{At, Writes};
use super::{OBJECT, ObjectRules, STRING};
use crate::compatibility::FINDINGS_MAX;
use crate::error::{brief, extended};
use crate::{Incompatibility, Policy};

impl<'a> Proof<'a> {
    pub(super) fn objects(&mut self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        let Some(rules) = reader
            .node()
            .objects
            .as_ref()
            .filter(|_| writes.types & OBJECT != 0)
        else {
            return Vec::new();
        };
        let count = common(writes.objects().map(|(_, rules)| &rules.count));
        let names = [
            "MIN_PROPERTIES_INCREASED",
            "MAX_PROPERTIES_DECREASED",
            "properties",
        ];
        let mut found = self.counts(reader, &rules.count, &count, names);
        found.extend(self.named(reader, rules, writes));
        found.extend(self.unnamed(reader, rules, writes));
        found.extend(self.presence(reader, rules, writes));
        if let Some(node) = rules.names {
            let theirs = writes
                .objects()
                .filter_map(|(at, rules)| Some(at.to(rules.names?)));
            let mut names = Writes::of(theirs, &mut self.budget);
            names.types &= STRING;
            found.extend(self.accepts(reader.to(node), &names));
        }
        found
    }

    fn is_lenient(&self) -> bool {
        self.policy == Policy::Lenient && !self.is_exact
    }

    /// The properties that either schema declares.
    fn named(&mut self, reader: At<'a>, rules: &ObjectRules, writes: &Writes<'a>) -> Findings {
        let declared = writes
            .objects()
            .flat_map(|(_, rules)| rules.properties.keys());
        let declared: BTreeSet<_> = declared.inserted();
        let added = rules
            .properties
            .keys()
            .filter(|name| !declared.contains(name));
        let mut found = Vec::new();
        for name in declared.iter().copied().chain(added) {
            if found.len() >= FINDINGS_MAX || self.budget.spend(1).is_err() {
                break;
            }
            let values = writes.property(name, &mut self.budget);
            let is_open = values.nodes.is_empty() && !declared.contains(name);
            if is_open && self.is_lenient() {
                continue;
            }
            for node in reader.property(rules, name, &mut self.budget) {
                let reasons = self.accepts(node, &values);
                if reasons.is_empty() {
                    continue;
                }
                if is_open {
                    let after = "`, and WRITER allows any value there; set `additionalProperties` to false in both, or use the policy LENIENT";
                    let words = ["READER restricts the property `", &brief(name), after];
                    found.push(self.finding("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", node, words));
                } else if node.types == 0 {
                    let words = [
                        "WRITER allows the property `",
                        &brief(name),
                        "`, and READER does not",
                    ];
                    found.push(Incompatibility {
                        path: extended(&extended(&reader.location, "properties"), name),
                        ..self.finding("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", node, words)
                    });
                } else {
                    found.extend(reasons);
                }
            }
        }
        found
    }

    /// The properties that neither schema declares.
    fn unnamed(&mut self, reader: At<'a>, rules: &ObjectRules, writes: &Writes<'a>) -> Findings {
        let mut found = Vec::new();
        let patterns = rules
            .patterns
            .iter()
            .map(|(pattern, node)| (Some(&pattern.source), *node));
        for (source, node) in patterns.chain(rules.additional.map(|node| (None, node))) {
            let node = reader.to(node);
            // Each of the writer's nodes limits all such properties, so one proof is enough.
            let mut nearest = None;
            for (at, theirs) in writes.objects() {
                _ = self
                    .budget
                    .spend(1 + theirs.patterns.len() * (1 + rules.patterns.len() / 8));
                let mut reasons = Vec::new();
                for case in cases(source, rules, theirs) {
                    let values = Writes::of(case.map(|index| at.to(index)), &mut self.budget);
                    reasons.extend(self.accepts(node, &values));
                }
                nearest = nearest.filter(Findings::is_empty).or(Some(reasons));
            }
            let anything = Writes::of([], &mut self.budget);
            let reasons = nearest.unwrap_or_else(|| self.accepts(node, &anything));
            if !reasons.is_empty() && found.len() < FINDINGS_MAX {
                let (rule, what) = match (source, node.types) {
                    (Some(_), _) => (
                        "PATTERN_PROPERTIES_NARROWED",
                        "that properties with such names fit this schema",
                    ),
                    (None, 0) => (
                        "ADDITIONAL_PROPERTIES_REMOVED",
                        "that there are no other properties",
                    ),
                    (None, _) => (
                        "ADDITIONAL_PROPERTIES_NARROWED",
                        "that other properties fit this schema",
                    ),
                };
                found.push(self.stricter(rule, node, what));
            }
        }
        found
    }

    /// The rules about which properties an object has.
    fn presence(&mut self, reader: At<'a>, rules: &ObjectRules, writes: &Writes<'a>) -> Findings {
        let mut found = Vec::new();
        let required = writes.required();
        _ = self.budget.spend(rules.required.len() + required.len());
        for name in rules
            .required
            .iter()
            .filter(|name| !required.contains(name.as_str()))
        {
            // Readers fill in a default.
            let property = rules.properties.get(name).map(|node| reader.to(*node));
            let has_default = property.is_some_and(|at| at.has_default || at.target().has_default);
            if (self.is_exact || !has_default) && found.len() < FINDINGS_MAX {
                let demand = format!("the property `{}`", brief(name));
                found.push(Incompatibility {
                    path: extended(&reader.location, "required"),
                    ..self.stricter("REQUIRED_ATTRIBUTE_ADDED", reader, &demand)
                });
            }
        }
        for (name, others) in &rules.dependent_required {
            let theirs = || {
                writes
                    .objects()
                    .flat_map(|(_, rules)| &rules.dependent_required)
            };
            let implied = theirs()
                .filter(|(one, _)| one == name)
                .flat_map(|(_, others)| others);
            let implied: BTreeSet<_> = implied.chain([name]).map(String::as_str).inserted();
            if self.budget.spend(theirs().count() + others.len()).is_err() {
                break;
            }
            let lacking = others
                .iter()
                .find(|one| !implied.contains(one.as_str()) && !required.contains(one.as_str()));
            if let Some(other) =
                lacking.filter(|_| writes.property(name, &mut self.budget).types != 0)
            {
                let demand = format!(
                    "the property `{}` along with `{}`",
                    brief(other),
                    brief(name)
                );
                found.push(self.stricter("DEPENDENCY_ARRAY_EXTENDED", reader, &demand));
            }
        }
        for (name, node) in &rules.dependent_schemas {
            let mut implied = Vec::new();
            for (at, theirs) in writes.objects() {
                _ = self.budget.spend(theirs.dependent_schemas.len());
                let same = theirs
                    .dependent_schemas
                    .iter()
                    .filter(|(one, _)| one == name);
                implied.extend(same.map(|(_, index)| at.to(*index)));
            }
            if self.budget.is_spent() {
                break;
            }
            if writes.property(name, &mut self.budget).types != 0 {
                let mut objects = writes.and(implied, &mut self.budget);
                objects.types &= OBJECT;
                found.extend(self.accepts(reader.to(*node), &objects));
            }
        }
        found
    }
}

/// The writer's nodes that may govern an undeclared property which the reader matches with the
/// pattern `source`, or with no pattern. `None` stands for any value.
fn cases(source: Option<&String>, ours: &ObjectRules, theirs: &ObjectRules) -> Vec<Option<usize>> {
    if let Some((_, node)) = theirs
        .patterns
        .iter()
        .find(|(one, _)| Some(&one.source) == source)
    {
        return vec![Some(*node)];
    }
    let is_ours = |source: &String| ours.patterns.iter().any(|(one, _)| one.source == *source);
    let patterns = theirs
        .patterns
        .iter()
        .filter(|(one, _)| source.is_some() || !is_ours(&one.source));
    patterns
        .map(|(_, node)| Some(*node))
        .chain([theirs.additional])
        .collect()
}
