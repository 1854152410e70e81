//! Checks a JSON value against a schema. `format` is an annotation, and is not checked.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use super::{
    ARRAY, ArrayRules, BOOLEAN, FRACTION, INTEGER, JsonSchema, Logic, NULL, Node, NodeIndex,
    NumberRules, OBJECT, ObjectRules, ROOT, STRING, StringRules, type_names,
};
use crate::DataError;
use crate::budget::Budget;
use crate::error::brief;
use crate::json::{Decimal, Json, Member};

/// How many subschemas may be open at once. A level of the data takes one to four.
const OPEN_NODES_MAX: usize = 400;

impl JsonSchema {
    /// Parses and validates a message.
    pub(crate) fn read<'t>(
        &self,
        body: &'t [u8],
        budget: &mut Budget,
    ) -> Result<Json<'t>, DataError> {
        budget.spend(body.len() / 8)?;
        let text = str::from_utf8(body).map_err(|_| DataError::new("the JSON is not UTF-8"))?;
        let value = Json::of_data(text)?;
        self.check(ROOT, &value, budget)?;
        Ok(value)
    }

    pub(super) fn check(
        &self,
        node: NodeIndex,
        value: &Json<'_>,
        budget: &mut Budget,
    ) -> Result<(), DataError> {
        let mut judge = Judge {
            nodes: &self.nodes,
            budget,
            open_nodes: 0,
            is_quiet: false,
        };
        judge.node(node, value, &mut [])
    }
}

struct Judge<'a> {
    nodes: &'a [Node],
    budget: &'a mut Budget,
    open_nodes: usize,
    /// Whether a failure only selects a branch, so that nobody reads its reason.
    is_quiet: bool,
}

/// The parameter `seen` has a flag for each member or item of the value, which is set once a
/// subschema has evaluated it. It is empty unless an `unevaluated…` keyword needs to know.
impl Judge<'_> {
    fn demand(&self, holds: bool, reason: impl FnOnce() -> String) -> Result<(), DataError> {
        match (holds, self.is_quiet) {
            (true, _) => Ok(()),
            (false, true) => Err(DataError::new(String::new())),
            (false, false) => Err(DataError::new(reason())),
        }
    }

    fn node(
        &mut self,
        index: NodeIndex,
        value: &Json<'_>,
        seen: &mut [bool],
    ) -> Result<(), DataError> {
        self.budget.spend(1)?;
        if self.open_nodes == OPEN_NODES_MAX {
            return Err(self
                .budget
                .give_up("the message and its schema are nested too deeply"));
        }
        let node = &self.nodes[index];
        self.open_nodes += 1;
        let verdict = match (value, node.unevaluated_properties, node.unevaluated_items) {
            (Json::Object(_), Some(rest), _) | (Json::Array(_), _, Some(rest)) => {
                seen.fill(true);
                self.with_unevaluated(node, rest, value)
            }
            _ => self.parts(node, value, seen),
        };
        self.open_nodes -= 1;
        verdict
    }

    fn part(
        &mut self,
        index: NodeIndex,
        value: &Json<'_>,
        step: impl std::fmt::Display,
    ) -> Result<(), DataError> {
        let verdict = self.node(index, value, &mut []);
        verdict.map_err(|error| {
            if self.is_quiet {
                error
            } else {
                error.within(step)
            }
        })
    }

    /// Whether the value passes. An error means that the work has ended.
    fn passes(
        &mut self,
        index: NodeIndex,
        value: &Json<'_>,
        seen: &mut [bool],
    ) -> Result<bool, DataError> {
        self.budget.spend(seen.len() / 16)?;
        let mut marked = seen.to_vec();
        let outer = std::mem::replace(&mut self.is_quiet, true);
        let verdict = self.node(index, value, &mut marked);
        self.is_quiet = outer;
        match verdict {
            Ok(()) => seen.copy_from_slice(&marked),
            Err(error) if self.budget.is_spent() => return Err(error),
            Err(_) => return Ok(false),
        }
        Ok(true)
    }

    fn with_unevaluated(
        &mut self,
        node: &Node,
        rest: NodeIndex,
        value: &Json<'_>,
    ) -> Result<(), DataError> {
        let members = value.members();
        let items = value.as_array().unwrap_or_default();
        self.budget.spend(members.len() + items.len())?;
        let mut seen = vec![false; members.len() + items.len()];
        self.parts(node, value, &mut seen)?;
        for ((name, member), _) in members.iter().zip(&seen).filter(|(_, seen)| !**seen) {
            self.part(rest, member, name)?;
        }
        for (place, item) in items.iter().enumerate().filter(|(place, _)| !seen[*place]) {
            self.part(rest, item, place)?;
        }
        Ok(())
    }

    fn parts(&mut self, node: &Node, value: &Json<'_>, seen: &mut [bool]) -> Result<(), DataError> {
        self.own_value(node, value)?;
        match (value, &node.arrays, &node.objects) {
            (Json::Array(items), Some(rules), _) => self.array(rules, items, seen)?,
            (Json::Object(members), _, Some(rules)) => {
                self.members(rules, members, seen)?;
                self.presence(rules, value, seen)?;
            }
            _ => {}
        }
        for part in &node.all_of {
            self.node(*part, value, seen)?;
        }
        node.logic
            .as_ref()
            .map_or(Ok(()), |logic| self.logic(logic, value, seen))
    }

    /// The checks that need no subschema.
    fn own_value(&mut self, node: &Node, value: &Json<'_>) -> Result<(), DataError> {
        if let Json::Number(text) = value {
            self.budget.spend(text.len() / 8)?;
        }
        self.demand(node.types & type_of(value) != 0, || match node.types {
            0 => "the schema allows no value here".to_owned(),
            types => format!("expected {}, found {}", type_names(types), value.describe()),
        })?;
        if let Some(values) = &node.values {
            let fingerprint = value.fingerprint();
            self.budget.spend(2 + fingerprint.len() / 4)?;
            self.demand(values.contains_key(&fingerprint), || {
                let some: Vec<_> = values.values().take(10).map(Json::describe).collect();
                let more = if values.len() > some.len() {
                    ", …"
                } else {
                    ""
                };
                format!(
                    "expected one of {}{more}, found {}",
                    some.join(", "),
                    value.describe()
                )
            })?;
        }
        match (value, &node.numbers, &node.strings) {
            (Json::Number(text), Some(rules), _) => self.number(rules, Decimal::of(text)),
            (Json::String(text), _, Some(rules)) => self.string(rules, text),
            _ => Ok(()),
        }
    }

    fn number(&self, rules: &NumberRules, number: Decimal) -> Result<(), DataError> {
        for limit in &rules.minimums {
            let holds = number > limit.value || number == limit.value && !limit.is_exclusive;
            let words = if limit.is_exclusive {
                "more than"
            } else {
                "at least"
            };
            self.demand(holds, || {
                format!("expected {words} {}, found {number}", limit.value)
            })?;
        }
        for limit in &rules.maximums {
            let holds = number < limit.value || number == limit.value && !limit.is_exclusive;
            let words = if limit.is_exclusive {
                "less than"
            } else {
                "at most"
            };
            self.demand(holds, || {
                format!("expected {words} {}, found {number}", limit.value)
            })?;
        }
        rules.multiple_of.map_or(Ok(()), |step| {
            let reason = || format!("expected a multiple of {step}, found {number}");
            self.demand(number.is_multiple_of(step), reason)
        })
    }

    fn string(&mut self, rules: &StringRules, text: &str) -> Result<(), DataError> {
        self.budget.spend(text.len() / 32)?;
        self.count(&rules.length, text.chars().count(), "characters")?;
        let Some(pattern) = &rules.pattern else {
            return Ok(());
        };
        let holds = pattern.matches(text, self.budget)?;
        self.demand(holds, || {
            format!(
                "\"{}\" does not match `{}`",
                brief(text),
                brief(&pattern.source)
            )
        })
    }

    fn count(
        &self,
        range: &RangeInclusive<usize>,
        count: usize,
        what: &str,
    ) -> Result<(), DataError> {
        let least = *range.start();
        let most = *range.end();
        self.demand(count >= least, || {
            format!("expected at least {least} {what}, found {count}")
        })?;
        self.demand(count <= most, || {
            format!("expected at most {most} {what}, found {count}")
        })
    }

    fn array(
        &mut self,
        rules: &ArrayRules,
        items: &[Json<'_>],
        seen: &mut [bool],
    ) -> Result<(), DataError> {
        self.count(&rules.count, items.len(), "items")?;
        for (place, item) in items.iter().enumerate() {
            let Some(node) = rules.prefix.get(place).copied().or(rules.rest) else {
                break;
            };
            self.part(node, item, place)?;
            mark(seen, place);
        }
        if let Some((node, range)) = &rules.contains {
            let mut count = 0;
            for (place, item) in items.iter().enumerate() {
                if self.passes(*node, item, &mut [])? {
                    count += 1;
                    mark(seen, place);
                }
            }
            self.count(range, count, "items that fit `contains`")?;
        }
        if rules.is_unique {
            let mut earlier = HashSet::new();
            for (place, item) in items.iter().enumerate() {
                let fingerprint = item.fingerprint();
                self.budget.spend(4 + fingerprint.len() / 4)?;
                self.demand(earlier.insert(fingerprint), || {
                    format!("item {place} is not unique")
                })?;
            }
        }
        Ok(())
    }

    fn members(
        &mut self,
        rules: &ObjectRules,
        members: &[Member<'_>],
        seen: &mut [bool],
    ) -> Result<(), DataError> {
        self.budget.spend(members.len())?;
        self.count(&rules.count, members.len(), "properties")?;
        for (place, (name, value)) in members.iter().enumerate() {
            if let Some(node) = rules.names {
                self.part(node, &Json::String((&**name).into()), name)?;
            }
            let mut is_evaluated = false;
            if let Some(node) = rules.properties.get(&**name) {
                self.part(*node, value, name)?;
                is_evaluated = true;
            }
            for (pattern, node) in &rules.patterns {
                if pattern.matches(name, self.budget)? {
                    self.part(*node, value, name)?;
                    is_evaluated = true;
                }
            }
            if let (Some(node), false) = (rules.additional, is_evaluated) {
                let reason = || format!("the schema has no property `{}`", brief(name));
                self.demand(self.nodes[node].types != 0, reason)?;
                self.part(node, value, name)?;
            }
            if is_evaluated || rules.additional.is_some() {
                mark(seen, place);
            }
        }
        Ok(())
    }

    /// The rules about which properties an object has.
    fn presence(
        &mut self,
        rules: &ObjectRules,
        object: &Json<'_>,
        seen: &mut [bool],
    ) -> Result<(), DataError> {
        let members = object.members();
        // Searching a few names is faster than hashing them.
        let names: Option<HashSet<&str>> = (members.len() > 32 && rules.required.len() > 4)
            .then(|| members.iter().map(|(name, _)| &**name).collect());
        let units = if names.is_some() {
            1
        } else {
            1 + members.len() / 8
        };
        let has = |name: &str, budget: &mut Budget| {
            budget.spend(units)?;
            Ok(names
                .as_ref()
                .map_or_else(|| object.get(name).is_some(), |all| all.contains(name)))
        };
        let mut needed = vec![&rules.required];
        for (name, others) in &rules.dependent_required {
            needed.extend(has(name, self.budget)?.then_some(others));
        }
        for name in needed.into_iter().flatten() {
            let holds: Result<bool, DataError> = has(name, self.budget);
            self.demand(holds?, || {
                format!("the required property `{}` is missing", brief(name))
            })?;
        }
        for (name, node) in &rules.dependent_schemas {
            if has(name, self.budget)? {
                self.node(*node, object, seen)?;
            }
        }
        Ok(())
    }

    fn logic(
        &mut self,
        logic: &Logic,
        value: &Json<'_>,
        seen: &mut [bool],
    ) -> Result<(), DataError> {
        let (branches, is_exclusive) = match logic {
            Logic::AnyOf(branches) => (branches, false),
            Logic::OneOf(branches) => (branches, true),
            Logic::Not(node) => {
                let passes = self.passes(*node, value, &mut [])?;
                return self.demand(!passes, || format!("`not` forbids {}", value.describe()));
            }
            Logic::Condition([test, then, otherwise]) => {
                let next = if self.passes(*test, value, seen)? {
                    then
                } else {
                    otherwise
                };
                return self.node(*next, value, seen);
            }
        };
        let mut count = 0;
        for branch in branches {
            count += usize::from(self.passes(*branch, value, seen)?);
            if count > 0 && !is_exclusive && seen.is_empty() {
                break;
            }
        }
        // If only one branch takes this type, its reason says the most.
        let mut near = branches
            .iter()
            .filter(|one| self.nodes[**one].types & type_of(value) != 0);
        if let (0, false, Some(branch), None) = (count, self.is_quiet, near.next(), near.next()) {
            self.node(*branch, value, seen)?;
        }
        self.demand(count == 1 || count > 1 && !is_exclusive, || {
            let keyword = if is_exclusive { "oneOf" } else { "anyOf" };
            format!(
                "{} fits {count} of the {} branches of `{keyword}`",
                value.describe(),
                branches.len()
            )
        })
    }
}

fn mark(seen: &mut [bool], place: usize) {
    if let Some(flag) = seen.get_mut(place) {
        *flag = true;
    }
}

pub(super) fn type_of(value: &Json<'_>) -> u8 {
    match value {
        Json::Null => NULL,
        Json::Bool(_) => BOOLEAN,
        Json::Object(_) => OBJECT,
        Json::Array(_) => ARRAY,
        Json::String(_) => STRING,
        Json::Number(text) => {
            let is_plain = text
                .bytes()
                .all(|byte| byte.is_ascii_digit() || byte == b'-');
            if is_plain || Decimal::of(text).is_whole() {
                INTEGER
            } else {
                FRACTION
            }
        }
    }
}
