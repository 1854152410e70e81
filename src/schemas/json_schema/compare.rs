//! Whether one JSON Schema accepts every document of another.
//!
//! The check looks for a proof, and refuses the change if it finds none. This file has the rules
//! of logic. `scalars` and `objects` have those of the types.

use std::collections::{HashMap, HashSet};

use streambus_proto::inserted::Inserted;

use super::view::{At, Writes};
use super::{JsonSchema, Logic, NodeIndex, OBJECT, ROOT, type_names};
use crate::budget::Budget;
use crate::compatibility::{COMPARE_DEPTH_MAX, COMPARE_UNITS, FINDINGS_MAX, Roles};
use crate::{Incompatibility, Policy};

/// Why a reader does not accept all values. Empty if it does.
pub(super) type Findings = Vec<Incompatibility>;

/// The claim that a node accepts a set of values, and whether exceptions are allowed in its proof.
type Claim<'a> = (At<'a>, Writes<'a>, bool);

impl JsonSchema {
    /// Why this schema does not accept all documents of `writer`.
    pub(crate) fn reads(&self, writer: &JsonSchema, roles: Roles, policy: Policy) -> Findings {
        let mut proof = Proof {
            roles,
            policy,
            is_exact: false,
            budget: Budget::of_units(COMPARE_UNITS),
            depth: 0,
            assumed: HashSet::new(),
            trail: Vec::new(),
            refuted: HashMap::new(),
            alike: HashSet::new(),
        };
        let [reader, writer] = [self, writer].map(|schema| At {
            schema,
            index: ROOT,
        });
        let documents = Writes::of([writer], &mut proof.budget);
        let found = proof.accepts(reader, &documents);
        if proof.budget.is_spent() {
            return vec![Incompatibility::too_complex("#")];
        }
        found
    }
}

pub(super) struct Proof<'a> {
    pub(super) roles: Roles,
    pub(super) policy: Policy,
    /// Whether a claim is used to show that sets are disjoint. Defaults and leniency then fail.
    pub(super) is_exact: bool,
    pub(super) budget: Budget,
    depth: usize,
    /// Claims that are proved, or are being proved. Assuming the latter ends recursion.
    assumed: HashSet<Claim<'a>>,
    /// The same in order. A failed claim takes back all that were proved under it.
    trail: Vec<Claim<'a>>,
    refuted: HashMap<Claim<'a>, Incompatibility>,
    alike: HashSet<(At<'a>, At<'a>)>,
}

impl<'a> Proof<'a> {
    /// A finding. The words `READER` and `WRITER` in `before` and `after` name the schemas, and
    /// `detail` stands between them as it is.
    pub(super) fn finding(
        &self,
        rule: &'static str,
        at: At<'_>,
        [before, detail, after]: [&str; 3],
    ) -> Incompatibility {
        let named = |text: &str| {
            text.replace("READER", self.roles.reader)
                .replace("WRITER", self.roles.writer)
        };
        Incompatibility {
            rule,
            path: at.location.clone(),
            message: format!("{}{detail}{}", named(before), named(after)),
        }
    }

    /// The finding that the reader has a keyword which the writer does not guarantee.
    pub(super) fn stricter(&self, rule: &'static str, at: At<'_>, demand: &str) -> Incompatibility {
        self.finding(
            rule,
            at,
            ["READER demands ", demand, ", and WRITER does not"],
        )
    }

    pub(super) fn accepts(&mut self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        let reader = reader.target();
        if writes.types == 0 || reader.is_anything() {
            return Vec::new();
        }
        if self.depth > COMPARE_DEPTH_MAX || self.budget.spend(8 + writes.size()).is_err() {
            self.budget.give_up("");
            return vec![Incompatibility::too_complex("#")];
        }
        let claim = (reader, writes.clone(), self.is_exact);
        if let Some(finding) = self.refuted.get(&claim) {
            return vec![finding.clone()];
        }
        if self.assumed.contains(&claim) || writes.nodes.iter().any(|at| self.is_alike(reader, *at))
        {
            return Vec::new();
        }
        let mark = self.trail.len();
        self.assumed.insert(claim.clone());
        self.trail.push(claim.clone());
        self.depth += 1;
        let found = self.prove(reader, writes);
        self.depth -= 1;
        let mut unique = Findings::new();
        for finding in found {
            if unique.len() < FINDINGS_MAX && !unique.contains(&finding) {
                unique.push(finding);
            }
        }
        if let Some(first) = unique.first() {
            for taken_back in self.trail.drain(mark..) {
                self.assumed.remove(&taken_back);
            }
            self.refuted.insert(claim, first.clone());
        }
        unique
    }

    /// Whether two nodes are written alike, with all below them.
    pub(super) fn is_alike(&mut self, one: At<'a>, other: At<'a>) -> bool {
        let mut open = vec![(one, other)];
        #[expect(clippy::mutable_key_type, reason = "`At` is hashed by its address")]
        let mut seen = HashSet::new();
        while let Some((one, other)) = open.pop() {
            let one = one.target();
            let other = other.target();
            if self.alike.contains(&(one, other)) || !seen.insert((one, other)) {
                continue;
            }
            let pairs = || one.children.iter().zip(&other.children);
            if self.budget.spend(1 + one.keywords.len() / 256).is_err()
                || one.keywords != other.keywords
                || one.children.len() != other.children.len()
                || self.budget.spend(one.children.len() / 4).is_err()
                || pairs().any(|(ours, theirs)| ours.0 != theirs.0)
            {
                return false;
            }
            open.extend(pairs().map(|(ours, theirs)| (one.to(ours.1), other.to(theirs.1))));
        }
        self.alike.extend(seen);
        true
    }

    fn prove(&mut self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        if let Some(values) = writes.values(&mut self.budget) {
            return self.values(reader, &values);
        }
        let is_choice = matches!(reader.logic, Some(Logic::AnyOf(_) | Logic::OneOf(_)));
        // Splitting multiplies the work, so first try without.
        if !is_choice || writes.choices.is_empty() {
            let found = self.whole(reader, writes);
            if found.is_empty() || writes.choices.is_empty() {
                return found;
            }
        }
        let parts = writes.split(&mut self.budget).unwrap_or_default();
        self.all(reader, &parts)
    }

    fn all(&mut self, reader: At<'a>, parts: &[Writes<'a>]) -> Findings {
        let found = parts.iter().flat_map(|part| self.accepts(reader, part));
        found.take(FINDINGS_MAX).inserted()
    }

    fn values(&mut self, reader: At<'a>, values: &[&crate::json::Json<'_>]) -> Findings {
        let Some(value) = values
            .iter()
            .find(|value| !reader.accepts(value, &mut self.budget))
        else {
            return Vec::new();
        };
        let rule = match reader.values {
            Some(_) => "ENUM_ARRAY_NARROWED",
            None => "TYPE_NARROWED",
        };
        vec![self.finding(
            rule,
            reader,
            ["WRITER allows ", &value.describe(), ", and READER does not"],
        )]
    }

    /// Proves the claim without choosing among the writer's branches.
    fn whole(&mut self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        match &reader.node().logic {
            Some(Logic::AnyOf(branches)) => return self.choice(reader, branches, false, writes),
            Some(Logic::OneOf(branches)) => return self.choice(reader, branches, true, writes),
            Some(Logic::Condition(parts)) => return self.condition(reader, *parts, writes),
            Some(Logic::Not(node)) if self.is_disjoint(reader.to(*node), writes) => {
                return Vec::new();
            }
            Some(Logic::Not(_)) => {
                return vec![self.stricter(
                    "NOT_TYPE_EXTENDED",
                    reader,
                    "that values fail this schema",
                )];
            }
            None => {}
        }
        let mut found = Vec::new();
        let lacking = writes.types & !reader.types;
        if lacking != 0 {
            let rule = if writes.types & reader.types == 0 {
                "TYPE_CHANGED"
            } else {
                "TYPE_NARROWED"
            };
            let words = [
                "WRITER allows the type ",
                &type_names(lacking),
                ", and READER does not",
            ];
            found.push(self.finding(rule, reader, words));
        } else if reader.values.is_some() {
            found.push(self.stricter("ENUM_ARRAY_NARROWED", reader, "one of a list of values"));
        }
        if reader
            .unevaluated_properties
            .or(reader.unevaluated_items)
            .is_some()
        {
            let words = [
                "a schema that combines others with `unevaluated…` must stay as it is",
                "",
                "",
            ];
            found.push(self.finding("UNEVALUATED_SCHEMA_CHANGED", reader, words));
        }
        found.extend(self.numbers(reader, writes));
        found.extend(self.strings(reader, writes));
        found.extend(self.arrays(reader, writes));
        found.extend(self.objects(reader, writes));
        for part in &reader.all_of {
            found.extend(self.accepts(reader.to(*part), writes));
            found.truncate(FINDINGS_MAX);
        }
        found
    }

    fn choice(
        &mut self,
        reader: At<'a>,
        branches: &[NodeIndex],
        is_exclusive: bool,
        writes: &Writes<'a>,
    ) -> Findings {
        if writes.types.count_ones() > 1 {
            let bits = (0..7).map(|bit| writes.types & (1 << bit));
            let parts: Vec<_> = bits
                .map(|types| Writes {
                    types,
                    ..writes.clone()
                })
                .collect();
            return self.all(reader, &parts);
        }
        let mut nearest = None::<Findings>;
        let mut overlap = None;
        for (place, branch) in branches.iter().enumerate() {
            let branch = reader.to(*branch).target();
            if self.budget.spend(1).is_err() || branch.types & writes.types == 0 {
                continue;
            }
            let found = self.accepts(branch, writes);
            if !found.is_empty() {
                nearest = nearest
                    .filter(|best| best.len() <= found.len())
                    .or(Some(found));
                continue;
            }
            if !is_exclusive || self.policy == Policy::Lenient && !self.is_exact {
                return found;
            }
            let others = branches
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != place);
            let Some(other) = others
                .map(|(_, other)| reader.to(*other))
                .find(|other| !self.is_disjoint(*other, writes))
            else {
                return found;
            };
            overlap.get_or_insert(other);
        }
        if let Some(other) = overlap {
            let words = "a value of WRITER may fit this branch and another one, which the `oneOf` of READER forbids; use `anyOf`, or give each branch a required `const` property";
            return vec![self.finding("ONE_OF_BRANCHES_OVERLAP", other, [words, "", ""])];
        }
        nearest.unwrap_or_else(|| {
            let words = [
                "WRITER allows the type ",
                &type_names(writes.types),
                ", and no branch of READER does",
            ];
            vec![self.finding("SUM_TYPE_NARROWED", reader, words)]
        })
    }

    fn condition(
        &mut self,
        reader: At<'a>,
        parts: [NodeIndex; 3],
        writes: &Writes<'a>,
    ) -> Findings {
        let [test, then, otherwise] = parts.map(|index| reader.to(index));
        let mut if_true = vec![test];
        let mut if_false = Vec::new();
        for at in &writes.nodes {
            if let Some(Logic::Condition(theirs)) = &at.logic
                && self.is_alike(test, at.to(theirs[0]))
            {
                if_true.push(at.to(theirs[1]));
                if_false.push(at.to(theirs[2]));
            }
        }
        let mut found = Vec::new();
        if !self.is_disjoint(test, writes) {
            let passing = writes.and(if_true, &mut self.budget);
            found = self.accepts(then, &passing);
        }
        if !self.exactly(test, writes) {
            let failing = writes.and(if_false, &mut self.budget).except(test);
            found.extend(self.accepts(otherwise, &failing));
        }
        found
    }

    /// Whether the node accepts all values, without the exceptions for defaults and leniency.
    pub(super) fn exactly(&mut self, reader: At<'a>, writes: &Writes<'a>) -> bool {
        let outer = std::mem::replace(&mut self.is_exact, true);
        let found = self.accepts(reader, writes);
        self.is_exact = outer;
        found.is_empty()
    }

    /// Whether no value of the set passes the node.
    pub(super) fn is_disjoint(&mut self, node: At<'a>, writes: &Writes<'a>) -> bool {
        if writes.types & node.target().types == 0
            || writes
                .excluded
                .iter()
                .any(|excluded| self.is_alike(node, *excluded))
        {
            return true;
        }
        let both = writes.and([node], &mut self.budget);
        self.is_empty(&both, 3)
    }

    /// Whether the set has no value. Looks this many levels into properties and choices.
    fn is_empty(&mut self, writes: &Writes<'a>, levels: usize) -> bool {
        if let Some(values) = writes.values(&mut self.budget) {
            return values.is_empty();
        }
        if super::scalars::is_out_of_range(writes) {
            return true;
        }
        if levels > 0 && writes.types == OBJECT {
            for name in writes.required() {
                let property = writes.property(name, &mut self.budget);
                if self.is_empty(&property, levels - 1) {
                    return true;
                }
            }
        }
        // The proof must not assume the exclusion that it is about to use.
        let rest = Writes {
            excluded: Vec::new(),
            ..writes.clone()
        };
        if writes
            .excluded
            .iter()
            .any(|excluded| self.exactly(*excluded, &rest))
        {
            return true;
        }
        let parts = writes.split(&mut self.budget).filter(|_| levels > 0);
        parts.is_some_and(|parts| parts.iter().all(|part| self.is_empty(part, levels - 1)))
    }
}
