//! Follows a path through the subschemas. A name counts if any branch declares it.

use std::collections::BTreeSet;

use super::{JsonSchema, Logic, Node, NodeIndex, OBJECT, ROOT};
use crate::members::best_match;
use crate::{DeclaredMembers, PathStep};

impl JsonSchema {
    pub(crate) fn members_at(&self, path: &[PathStep]) -> Option<DeclaredMembers> {
        let mut nodes = self.with_branches(vec![ROOT]);
        // An open object may hold anything under a name that another branch declares.
        let mut is_closed = self.are_closed(&nodes);
        for step in path {
            nodes = self.with_branches(nodes.iter().flat_map(|it| parts(it, step)).collect());
            is_closed &= self.are_closed(&nodes);
        }
        let rules = nodes.iter().filter_map(|it| it.objects.as_ref());
        let names = rules.flat_map(|it| it.properties.keys());
        let names: Vec<_> = names.map(|it| vec![it.clone()]).collect();
        (!names.is_empty()).then_some(DeclaredMembers { names, is_closed })
    }

    /// These nodes, and all that describe the same value.
    fn with_branches(&self, mut waiting: Vec<NodeIndex>) -> Vec<&Node> {
        let mut seen = BTreeSet::new();
        while let Some(index) = waiting.pop() {
            let node = &self.nodes[index];
            if !matches!(node.logic, Some(Logic::Not(_))) && seen.insert(index) {
                waiting.extend(node.in_place());
            }
        }
        seen.into_iter().map(|it| &self.nodes[it]).collect()
    }

    /// Whether none of them lets an object have a member that it does not declare.
    fn are_closed(&self, nodes: &[&Node]) -> bool {
        nodes.iter().all(|node| match &node.objects {
            _ if node.types & OBJECT == 0 => true,
            Some(rules) => {
                let is_false = |index: NodeIndex| self.nodes[index].types == 0;
                rules.patterns.is_empty() && rules.additional.is_some_and(is_false)
            }
            None => !node.in_place().is_empty(),
        })
    }
}

fn parts(node: &Node, step: &PathStep) -> Vec<NodeIndex> {
    let mut parts = Vec::new();
    if let (Some(rules), PathStep::Each) = (&node.arrays, step) {
        parts.extend(rules.prefix.iter().chain(&rules.rest));
    }
    let Some(rules) = &node.objects else {
        return parts;
    };
    if let PathStep::Member(name) = step
        && let Some(found) = best_match(rules.properties.iter(), name, |one, is_it| is_it(one.0))
    {
        return vec![*found.1];
    }
    if *step == PathStep::Each {
        parts.extend(rules.properties.values());
    }
    parts.extend(rules.patterns.iter().map(|it| it.1).chain(rules.additional));
    parts
}
