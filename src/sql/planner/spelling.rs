//! Finds the fields that a lowered plan reads, and keeps those apart that differ only in case.
//!
//! A name matches a field in another case where a record lacks its own spelling. But a feed may
//! send the bid as `b` and its size as `B`, and leave one out. So a name is exact if it stands in
//! double quotes, or if the query reads it in two spellings.

use std::collections::{BTreeMap, BTreeSet};

use super::lower::expressions;
use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, FieldUse, Stage};
use crate::values::Value;

/// Each object comes before its members.
pub(super) fn fields(stages: &mut [Stage]) -> Vec<FieldUse> {
    let mut all = BTreeSet::new();
    for (index, stage) in stages.iter_mut().enumerate() {
        let (leaves, mut paths) = (stage.leaves.clone(), Vec::new());
        for expr in expressions(stage) {
            gather(expr, &leaves, &mut paths);
        }
        paths.sort();
        paths.dedup();
        for (slot, mut path) in paths {
            all.extend(path.pop().map(|name| FieldUse {
                stage: index,
                has_fallback: path.is_empty() && stage.has_fallback(slot),
                path,
                name,
            }));
        }
    }
    Vec::from_iter(all)
}

/// A slot with a field, and the names from the top of the record.
type SlotPath = (usize, Vec<String>);

/// Adds each path that the expression reads. Returns the one that it is.
fn gather(expr: &Expr, leaves: &[Leaf], paths: &mut Vec<SlotPath>) -> Option<SlotPath> {
    let own = match (expr, expr.children()) {
        (Expr::Slot(slot), _) => match &leaves[*slot] {
            Leaf::Field(name) => (*slot, vec![name.clone()]),
            _ => return None,
        },
        (Expr::Node(Op::Get, _), [object, Expr::Const(Value::Text(name))]) => {
            let (slot, mut path) = gather(object, leaves, paths)?;
            path.push(name.to_string());
            (slot, path)
        }
        (_, children) => {
            for child in children {
                gather(child, leaves, paths);
            }
            return None;
        }
    };
    paths.push(own.clone());
    Some(own)
}

/// `quoted` are the names that stand in double quotes.
pub(super) fn keep_apart(stages: &mut [Stage], fields: &[FieldUse], quoted: BTreeSet<String>) {
    let mut names: BTreeSet<_> = fields.iter().map(|it| it.name.clone()).collect();
    for expr in stages.iter_mut().flat_map(expressions) {
        each_member(expr, &mut |_, name| _ = names.insert(name.to_owned()));
    }
    let mut spellings = BTreeMap::<_, Vec<_>>::new();
    for name in names {
        spellings
            .entry(name.to_ascii_lowercase())
            .or_default()
            .push(name);
    }
    let mut exact = quoted;
    exact.extend(spellings.into_values().filter(|it| it.len() > 1).flatten());
    for expr in stages.iter_mut().flat_map(expressions) {
        each_member(expr, &mut |op, name| {
            if exact.contains(name) {
                *op = Op::Member;
            }
        });
    }
    if let Some(Exit::Sink(sink)) = stages.last_mut().map(|it| &mut it.exit) {
        sink.exact_names = exact;
    }
}

/// Visits each step to a member with a constant name, also in a list's item or in a key.
fn each_member(expr: &mut Expr, visit: &mut impl FnMut(&mut Op, &str)) {
    let Expr::Node(op, args) = expr else {
        return;
    };
    if let (Op::Get, [_, Expr::Const(Value::Text(name))]) = (&*op, &args[..]) {
        visit(op, name);
    }
    for arg in args {
        each_member(arg, visit);
    }
}
