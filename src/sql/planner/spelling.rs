//! Keeps the fields of a lowered plan apart that differ only in case.
//!
//! A name matches a field in another case where a record lacks its own spelling. But a feed may
//! send the bid as `b` and its size as `B`, and leave one out. So a name is exact if it stands in
//! double quotes, or if the query reads it in two spellings.

use std::collections::{BTreeMap, BTreeSet};

use super::lower::expressions;
use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, Stage};
use crate::values::Value;

/// `quoted` are the names that stand in double quotes.
pub(super) fn keep_apart(stages: &mut [Stage], quoted: BTreeSet<String>) {
    let mut names = BTreeSet::new();
    for leaf in stages.iter().flat_map(|it| &it.leaves) {
        if let Leaf::Field(name) = leaf {
            names.insert(name.clone());
        }
    }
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
