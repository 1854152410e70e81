//! What a comparison knows about the values that a writer can produce.

use std::collections::{BTreeSet, HashSet};
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use streambus_proto::inserted::Inserted;

use super::validate::type_of;
use super::{ALL_TYPES, JsonSchema, Logic, Node, NodeIndex, ObjectRules};
use crate::budget::Budget;
use crate::json::Json;

/// A node of either schema.
#[derive(Clone, Copy)]
pub(super) struct At<'a> {
    pub(super) schema: &'a JsonSchema,
    pub(super) index: NodeIndex,
}

impl<'a> At<'a> {
    pub(super) fn node(self) -> &'a Node {
        &self.schema.nodes[self.index]
    }

    /// Another node of the same schema.
    pub(super) fn to(self, index: NodeIndex) -> At<'a> {
        At { index, ..self }
    }

    /// Skips nodes that only hold one `$ref` or one keyword of logic.
    pub(super) fn target(mut self) -> At<'a> {
        while let ([only], 1, true) = (
            &self.all_of[..],
            self.children.len(),
            self.keywords.is_empty(),
        ) {
            self = self.to(*only);
        }
        self
    }

    pub(super) fn is_anything(self) -> bool {
        self.keywords.is_empty() && self.children.is_empty()
    }

    pub(super) fn accepts(self, value: &Json<'_>, budget: &mut Budget) -> bool {
        self.schema.check(self.index, value, budget).is_ok()
    }

    /// The nodes that apply to the property `name`.
    pub(super) fn property(
        self,
        rules: &ObjectRules,
        name: &str,
        budget: &mut Budget,
    ) -> Vec<At<'a>> {
        let mut found: Vec<_> = rules.properties.get(name).copied().into_iter().collect();
        for (pattern, node) in &rules.patterns {
            found.extend((pattern.matches(name, budget) == Ok(true)).then_some(*node));
        }
        if found.is_empty() {
            found.extend(rules.additional);
        }
        found.into_iter().map(|index| self.to(index)).collect()
    }
}

impl Deref for At<'_> {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.node()
    }
}

impl PartialEq for At<'_> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.node(), other.node())
    }
}

impl Eq for At<'_> {}

impl Hash for At<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self.node(), state);
    }
}

/// A set of values: those of these types that pass all `nodes` and none of `excluded`. Ignoring a
/// part of it only makes the set larger, so a rule may use what it understands.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Writes<'a> {
    /// With all that they name in `all_of`.
    pub(super) nodes: Vec<At<'a>>,
    pub(super) excluded: Vec<At<'a>>,
    /// The `anyOf` and `oneOf` among the nodes of which no branch is chosen yet.
    pub(super) choices: Vec<At<'a>>,
    pub(super) types: u8,
}

impl<'a> Writes<'a> {
    pub(super) fn of(nodes: impl IntoIterator<Item = At<'a>>, budget: &mut Budget) -> Writes<'a> {
        let everything = Writes {
            nodes: Vec::new(),
            excluded: Vec::new(),
            choices: Vec::new(),
            types: ALL_TYPES,
        };
        everything.and(nodes, budget)
    }

    pub(super) fn size(&self) -> usize {
        1 + self.nodes.len() + self.excluded.len()
    }

    /// The values that also pass these nodes.
    pub(super) fn and(
        &self,
        nodes: impl IntoIterator<Item = At<'a>>,
        budget: &mut Budget,
    ) -> Writes<'a> {
        let mut writes = self.clone();
        let mut open = Vec::from_iter(nodes);
        let address = |at: At<'a>| std::ptr::from_ref(at.node());
        let mut known: HashSet<_> = self.nodes.iter().copied().map(address).collect();
        _ = budget.spend(self.size());
        while let Some(at) = open.pop().filter(|_| budget.spend(1).is_ok()) {
            if at.is_anything() || !known.insert(address(at)) {
                continue;
            }
            open.extend(at.all_of.iter().map(|index| at.to(*index)));
            writes.types &= at.types;
            if let Some(values) = &at.values {
                _ = budget.spend(values.len() / 8);
                writes.types &= values
                    .values()
                    .fold(0, |types, value| types | type_of(value));
            }
            match &at.logic {
                Some(Logic::AnyOf(_) | Logic::OneOf(_)) => writes.choices.push(at),
                Some(Logic::Not(index)) => writes.excluded.push(at.to(*index)),
                _ => {}
            }
            writes.nodes.push(at);
        }
        writes
    }

    /// The values that also fail this node.
    pub(super) fn except(mut self, node: At<'a>) -> Writes<'a> {
        self.excluded.push(node);
        self
    }

    /// One set for each branch of the last open choice. Together they are this set.
    pub(super) fn split(&self, budget: &mut Budget) -> Option<Vec<Writes<'a>>> {
        let mut rest = self.clone();
        let choice = rest.choices.pop()?;
        let (branches, is_exclusive) = match &choice.logic {
            Some(Logic::AnyOf(branches)) => (branches, false),
            Some(Logic::OneOf(branches)) => (branches, true),
            _ => return None,
        };
        let mut parts = Vec::new();
        for (place, branch) in branches.iter().enumerate() {
            let mut part = rest.and([choice.to(*branch)], budget);
            if is_exclusive && budget.spend(branches.len()).is_ok() {
                let others = branches
                    .iter()
                    .enumerate()
                    .filter(|(other, _)| *other != place);
                part.excluded
                    .extend(others.map(|(_, other)| choice.to(*other)));
            }
            parts.push(part);
        }
        Some(parts)
    }

    /// All values of the set, if an `enum` or a `const` lists them.
    pub(super) fn values(&self, budget: &mut Budget) -> Option<Vec<&'a Json<'static>>> {
        let listed = self.nodes.iter().find_map(|at| at.node().values.as_ref());
        let candidates: Vec<_> = match listed {
            Some(listed) => listed.values().collect(),
            None if self.types & !(super::NULL | super::BOOLEAN) == 0 => {
                static FEW: [Json<'static>; 3] = [Json::Null, Json::Bool(false), Json::Bool(true)];
                FEW.iter().collect()
            }
            None => return None,
        };
        let is_member = |value: &&Json<'_>| {
            self.types & type_of(value) != 0
                && self.nodes.iter().all(|at| at.accepts(value, budget))
                && !self.excluded.iter().any(|at| at.accepts(value, budget))
        };
        Some(candidates.into_iter().filter(is_member).collect())
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = (At<'a>, &'a ObjectRules)> {
        self.nodes
            .iter()
            .filter_map(|at| Some((*at, at.node().objects.as_deref()?)))
    }

    pub(super) fn required(&self) -> BTreeSet<&'a str> {
        self.objects()
            .flat_map(|(_, rules)| &rules.required)
            .map(String::as_str)
            .inserted()
    }

    /// The values of the property `name`.
    pub(super) fn property(&self, name: &str, budget: &mut Budget) -> Writes<'a> {
        _ = budget.spend(self.size());
        let nodes = self
            .objects()
            .flat_map(|(at, rules)| at.property(rules, name, budget));
        Writes::of(nodes.collect::<Vec<_>>(), budget)
    }

    /// The values of the item at `place`.
    pub(super) fn item(&self, place: usize, budget: &mut Budget) -> Writes<'a> {
        _ = budget.spend(self.size());
        let nodes = self.nodes.iter().filter_map(|at| {
            let rules = at.arrays.as_ref()?;
            Some(at.to(rules.prefix.get(place).copied().or(rules.rest)?))
        });
        Writes::of(nodes, budget)
    }
}
